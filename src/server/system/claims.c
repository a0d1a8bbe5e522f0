/* claims.c - the resolver's subjects in the system account, on shard 0.
 *
 * Answers come to "$SYS._INBOX.<server id>.<kind>.<expected answers>.<account>", so the shard keeps
 * no state for a request.
 */
#include "server/system/events_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/deliver/deliver.h"
#include "core/deliver/way.h"
#include "proto/subject.h"
#include "server/node/node.h"
#include "server/system/events_docs.h"
#include "server/system/services.h"

#define CLAIMS_SUBJECT_MAX 256
#define FULL (1u << RB_RESOLVER_FULL)
#define FILES (FULL | 1u << RB_RESOLVER_CACHE)
#define ALL UINT32_MAX

/* The first of a kind is the one that this server sends. */
static const struct claims_definition {
    enum rb_claims_kind kind;
    uint32_t types;              /* bits of the resolvers that take it */
    const char *before, *behind; /* the account's token; `behind` NULL: the subject has none */
} definitions[] = {
    { RB_CLAIMS_UPDATE, ALL, "$SYS.REQ.ACCOUNT.", ".CLAIMS.UPDATE" },
    { RB_CLAIMS_UPDATE, ALL, "$SYS.ACCOUNT.", ".CLAIMS.UPDATE" },
    { RB_CLAIMS_UPDATE, FILES, "$SYS.REQ.CLAIMS.UPDATE" },
    { RB_CLAIMS_DELETE, FILES, "$SYS.REQ.CLAIMS.DELETE" },
    { RB_CLAIMS_LIST, FILES, "$SYS.REQ.CLAIMS.LIST" },
    { RB_CLAIMS_PACK, FULL, "$SYS.REQ.CLAIMS.PACK" },
    { RB_CLAIMS_COMPARE, FULL, "$SYS.REQ.CLAIMS.COMPARE" },
    { RB_CLAIMS_PULL, FULL, "$SYS.REQ.CLAIMS.PULL.", "" },
    { RB_CLAIMS_LOOKUP, FULL, "$SYS.REQ.ACCOUNT.", ".CLAIMS.LOOKUP" },
    { RB_CLAIMS_DELETED, FILES, "$SYS.REQ.ACCOUNT.", ".CLAIMS.DELETED" },
    { RB_CLAIMS_LOAD, ALL, "$SYS.REQ.ACCOUNT.", ".CLAIMS.LOAD" },
};
#define DEFINITIONS (sizeof(definitions) / sizeof(definitions[0]))

/* Of the kinds of requests that have answers. */
static const struct claims_answer {
    enum rb_claims_kind request, kind;
    const char *word;
} answers[] = {
    { RB_CLAIMS_LOOKUP, RB_CLAIMS_LOOKUP_ANSWER, "LOOKUP" },
    { RB_CLAIMS_PACK, RB_CLAIMS_PACK_ANSWER, "PACK" },
    { RB_CLAIMS_PULL, RB_CLAIMS_PACK_ANSWER, "PULL" },
    { RB_CLAIMS_COMPARE, RB_CLAIMS_COMPARE_ANSWER, "COMPARE" },
    { RB_CLAIMS_LOAD, RB_CLAIMS_LOAD_ANSWER, "LOAD" },
};
#define ANSWERS (sizeof(answers) / sizeof(answers[0]))

struct listener {
    struct rb_internal_sub internal; /* listens if it has `take` */
    const struct claims_definition *definition;
    struct rb_resolver *resolver;
};

struct rb_claims {
    struct rb_resolver *resolver;
    enum rb_resolver_type type;
    struct listener listeners[DEFINITIONS];
    struct rb_inbox inbox;
};

static struct rb_slice subject_of(const struct claims_definition *definition,
                                  struct rb_slice account, char text[CLAIMS_SUBJECT_MAX])
{
    (void)snprintf(text, CLAIMS_SUBJECT_MAX, "%s%.*s%s", definition->before,
                   definition->behind == NULL ? 0 : RB_S_ARG(account),
                   definition->behind == NULL ? "" : definition->behind);
    return rb_slice_text(text);
}

/* To the resolver */

static bool on_claims_request(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    const struct listener *listener = ctx;
    const struct claims_definition *definition = listener->definition;
    struct rb_claims_msg request = { .kind = definition->kind,
                                     .reply = msg->reply,
                                     .body = rb_msg_body(msg) };
    if (definition->behind != NULL) {
        size_t before = strlen(definition->before);
        request.account = rb_slice_of(msg->subject.ptr + before,
                                      msg->subject.len - before - strlen(definition->behind));
    }
    rb_resolver_take(listener->resolver, &request);
    return true;
}

static bool on_claims_answer(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    const struct rb_claims *claims = ctx;
    struct rb_slice word, expected_count;
    uint64_t count = 0;
    (void)rb_slice_next_part(&tag, '.', &word);
    (void)rb_slice_next_part(&tag, '.', &expected_count);
    for (size_t i = 0; i < ANSWERS && rb_slice_decimal(expected_count, 6, &count); i++) {
        bool expected = answers[i].request == RB_CLAIMS_LOAD || (FILES & 1u << claims->type) != 0;
        if (expected && rb_slice_equal(word, rb_slice_text(answers[i].word))) {
            rb_resolver_take(
                claims->resolver,
                &(struct rb_claims_msg){ .kind = answers[i].kind,
                                         .account = tag,
                                         .body = rb_msg_body(msg),
                                         .answer_count = count > 0 ? (uint32_t)count : 1 });
        }
    }
    return true;
}

static enum rb_err listen_for_claims(struct rb_events *events, struct listener *listener)
{
    char subject[CLAIMS_SUBJECT_MAX];
    const struct rb_slice token = listener->definition->kind == RB_CLAIMS_PULL
                                      ? rb_slice_text(events->shared->server_id)
                                      : RB_S("*");
    listener->internal = (struct rb_internal_sub){
        .take = on_claims_request,
        .ctx = listener,
        .queue = listener->definition->kind == RB_CLAIMS_PACK ? RB_S("responder") : RB_S(""),
    };
    enum rb_err err = rb_account_listen(
        events->system, subject_of(listener->definition, token, subject), &listener->internal);
    listener->internal.take = err == RB_OK ? on_claims_request : NULL;
    return err;
}

enum rb_err rb_claims_listen(struct rb_events *events)
{
    struct rb_resolver *resolver = rb_services_resolver(events->shared->services);
    bool shares_jetstream = events->shared->jetstream != NULL && events->shared->members != NULL;

    if (resolver == NULL) {
        return RB_OK;
    }
    struct rb_claims *claims = events->claims = calloc(1, sizeof(*claims));
    if (claims == NULL) {
        return RB_ERR_MEMORY;
    }
    claims->resolver = resolver;
    claims->type = events->core->settings->lists->resolver->type;
    enum rb_err err = rb_inbox_open(&claims->inbox, events->system, on_claims_answer, claims,
                                    "$SYS._INBOX.%s.*.*.*", events->shared->server_id)
                          ? RB_OK
                          : RB_ERR_MEMORY;
    for (size_t i = 0; i < DEFINITIONS && err == RB_OK; i++) {
        claims->listeners[i] =
            (struct listener){ .definition = &definitions[i], .resolver = resolver };
        if ((definitions[i].types & 1u << claims->type) != 0 &&
            (definitions[i].kind != RB_CLAIMS_LOAD || shares_jetstream)) {
            err = listen_for_claims(events, &claims->listeners[i]);
        }
    }
    return err;
}

void rb_claims_greet(const struct rb_events *events)
{
    if (events->claims != NULL) {
        rb_resolver_greet(events->claims->resolver);
    }
}

/* From the resolver */

/* A full resolver answers its own LOOKUP, too. So may a client of this server. */
static uint32_t own_answer_count(const struct rb_events *events, struct rb_slice subject)
{
    const bool own = events->claims->type == RB_RESOLVER_FULL;
    const struct rb_match *match = rb_account_match(events->system, subject, NULL);
    const bool clients =
        match != NULL &&
        (match->plain_count + match->group_count > own ||
         (match->remote.shards & ~(UINT64_C(1) << events->core->options.shard_index)) != 0);
    return (uint32_t)__builtin_popcountll(events->core->cluster.live) +
           rb_far_conns_foreign_count(events->far) + own + clients;
}

/* A queue group prefers its own cluster, and nats-server answers no COMPARE. A message that counts as
 * a hub's takes no route, so this second PACK reaches a member behind a leaf link or a gateway. */
static void ask_beyond(struct rb_events *events, const char *subject, struct rb_slice reply,
                       struct rb_slice hash)
{
    const struct rb_core *core = events->core;
    const struct rb_msg msg = { .subject = rb_slice_text(subject),
                                .reply = reply,
                                .payload = hash,
                                .published_ns = core->now_ns };
    struct rb_way way = { .from = RB_FROM_HUB, .all_groups = true };
    if (core->cluster.live != 0 && rb_events_reach_beyond(events)) {
        (void)rb_deliver_on_way(events->system, &msg, &way);
    }
}

static void ask_resolvers(struct rb_shard *shard, const struct rb_claims_msg *msg)
{
    struct rb_events *events = rb_shard_events(shard);
    char subject[CLAIMS_SUBJECT_MAX], tag[RB_INBOX_TAG_MAX];
    uint8_t bytes[RB_INBOX_REPLY_MAX];
    struct rb_slice reply = RB_S("");
    const struct claims_answer *answer = NULL;
    if (msg->kind == RB_CLAIMS_COMPARE && !rb_events_reach_beyond(events)) {
        return;
    }
    for (size_t i = 0; i < ANSWERS; i++) {
        answer = answers[i].request == msg->kind ? &answers[i] : answer;
    }
    struct listener *own = events->claims == NULL ? NULL : events->claims->listeners;
    while (own != NULL && own->definition->kind != msg->kind) {
        own++;
    }
    if (own != NULL && answer != NULL) {
        (void)snprintf(tag, sizeof(tag), "%s.%u.%.*s", answer->word,
                       own_answer_count(events, subject_of(own->definition, msg->account, subject)),
                       RB_S_ARG(msg->account.len > 0 ? msg->account : RB_S("_")));
        reply = rb_inbox_reply(&events->claims->inbox, rb_slice_text(tag), bytes);
    }
    /* A queue group prefers the member on this server, so that one leaves for the moment. */
    bool leaves = own != NULL && msg->kind == RB_CLAIMS_PACK;
    if (leaves && own->internal.take != NULL) {
        rb_account_unlisten(events->system, &own->internal);
    }
    bool heard =
        own != NULL &&
        rb_account_request(events->system, subject_of(own->definition, msg->account, subject),
                           reply, 0, msg->body);
    if (leaves && heard) {
        ask_beyond(events, subject, reply, msg->body);
    }
    if (leaves && listen_for_claims(events, own) != RB_OK) {
        rb_log_err(events->core->log,
                   "memory budget spent: the resolver answers no PACK until its next interval");
    }
    if (!heard && answer != NULL) {
        rb_resolver_take(rb_services_resolver(events->shared->services),
                         &(struct rb_claims_msg){ .kind = answer->kind, .account = msg->account });
    }
}

static void write_server(struct rb_node *node, struct rb_out *json)
{
    const struct rb_event_origin origin = { rb_node_shared(node), rb_node_settings_hold(node) };
    struct rb_env env;
    rb_env_init_system(&env);
    rb_event_server(json, &origin, env.wall_ns(env.ctx));
    rb_core_settings_release(origin.settings);
}

const struct rb_resolver_host rb_claims_host = { write_server, ask_resolvers };
