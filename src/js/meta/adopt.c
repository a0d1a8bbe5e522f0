/* adopt.c - streams that a server had before it belonged to the cluster.
 *
 *   a stream that no record names --OWNED--> the home that validates --record: its only replica is there--> carried out
 *   its name or a subject is taken --> offline, with its files; the log and an advisory say so
 *
 * 1. Streams are looked at when all records are known here. Those that the cluster has deleted are removed (listed.c).
 *    Others with a number belonged to a group of the cluster, and stay as they are.
 * 2. The account's home on both servers compares the stream with those of the cluster: the first one to see what others
 *    have proposed, the second one because of what is not decided yet.
 * 3. After a take-over clients wait for the records, so rounds and offers follow each other faster.
 * 4. A note may be lost. Streams without a record are told of in each round. */
#include <string.h>

#include "core/account/bindings.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign_inside.h"
#include "js/meta/claims.h"
#include "js/meta/meta_inside.h"
#include "js/meta/place.h"
#include "js/replica/peers.h"

#define LOOKED_MAX 1000u
#define ADOPT_ARENA_BYTES 4096
#define ROUND_NS UINT64_C(5000000000)
#define NEXT_NS UINT64_C(20000000) /* between two streams that are offered */
#define HURRY 50u

/* A server offers a stream as its configuration with one more member, which release 0.5.0 ignores. */
struct stream_offer {
    struct rb_js_stream_config config;
    struct rb_slice holders; /* as in struct rb_js_life */
};
static const struct rb_doc_field offer_fields[] = {
    { nullptr, RB_DOC_INLINE, 0, offsetof(struct stream_offer, config), nullptr,
      &rb_js_stream_config_type },
    { "holders", RB_DOC_STRING, RB_DOC_OMIT, offsetof(struct stream_offer, holders) },
};
static const struct rb_doc_type offer_type =
    RB_DOC_TYPE("StreamOffer", struct stream_offer, offer_fields);

/* ---- the cluster's streams ---- */

/* Without memory the answer is `unknown`. */
static bool overlaps_assigned(struct rb_js_account *account,
                              const struct rb_js_stream_config *config, bool unknown)
{
    struct rb_js_claimed claimed;
    return rb_js_claims_compare(account, config, NULL, &claimed) ? claimed.overlap : unknown;
}

void rb_js_conflict(struct rb_js_stream *stream, const char *why)
{
    struct rb_js *js = stream->account->js;
    struct rb_out members;
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        return;
    }
    rb_js_stream_go_offline(stream, why);
    rb_out_init(&members, js->budget);
    rb_json_set_string(&members, "server", js->settings->server_name);
    rb_json_set_string(&members, "account", stream->account->ledger->name);
    rb_json_set_string(&members, "stream", stream->name);
    rb_json_set_text(&members, "reason", why);
    if (!members.failed) {
        rb_js_advise_system(js, RB_S("$JS.EVENT.ADVISORY.SERVER.STREAM_CONFLICT"),
                            RB_S("io.ringbus.jetstream.advisory.v1.stream_conflict"),
                            rb_out_slice(&members));
    }
    rb_out_deinit(&members);
}

/* ---- the home that validates ---- */

/* A stream of a nats-server cluster has more replicas. If there are too few servers now, replace.c adds them later. */
static void add_members(const struct rb_js_account *account, struct rb_js_meta_record *doc,
                        struct rb_slice items[RB_JS_MEMBERS_MAX])
{
    const struct rb_js *const js = account->js;
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    const struct rb_js_placement_request place = { .config = &doc->config,
                                                   .account = account,
                                                   .cluster = rb_js_cluster_of(
                                                       servers, doc, js->settings->cluster),
                                                   .keep = &doc->members,
                                                   .replicas_max = js->settings->replicas_max,
                                                   .unique_tag = js->settings->unique_tag };
    struct rb_doc_strings members = { items, 0 };
    struct rb_js_error ignored;
    if (doc->config.num_replicas > 1 && doc->config.num_replicas <= RB_JS_MEMBERS_MAX &&
        rb_js_place(&place, servers->items, servers->count, &members, &ignored) &&
        rb_js_is_among(&members, doc->preferred)) {
        doc->members = members;
    }
}

/* Servers with a spare copy (lifecycle/spare.h) get the replicas, as they had them under nats-server. */
static void add_holders(const struct rb_js *js, struct rb_js_meta_record *doc,
                        struct rb_slice holders)
{
    struct rb_reader reader = rb_reader_over(holders);
    for (uint32_t i = 0; i < RB_JS_HOLDERS_MAX && doc->members.count < doc->config.num_replicas;
         i++) {
        const struct rb_js_server *const server =
            rb_js_server_numbered(rb_js_meta_servers(js), rb_read_u64(&reader));
        if (server != nullptr && server->member && !server->empties &&
            !rb_js_is_among(&doc->members, rb_slice_text(server->name))) {
            rb_doc_own_items(&doc->members)[doc->members.count++] = rb_slice_text(server->name);
        }
    }
}

/* An error is not told: the other home asks again. */
static void propose_adoption(struct rb_js_account *account, struct rb_arena *arena,
                             struct rb_js_meta_record *doc, uint64_t node, struct rb_slice holders)
{
    const struct rb_js_server *server =
        rb_js_server_numbered(rb_js_meta_servers(account->js), node);
    if (server != NULL && server->member && server->home_count > 0) {
        struct rb_slice names[1 + RB_JS_HOLDERS_MAX] = { rb_slice_text(server->name) };
        doc->members = (struct rb_doc_strings){ names, 1 };
        doc->preferred = names[0];
        doc->first = rb_js_first_members(arena, account->ledger->name, &doc->members, server, 1);
        struct rb_slice items[RB_JS_MEMBERS_MAX];
        add_holders(account->js, doc, holders);
        add_members(account, doc, items);
        if (doc->first.len > 0) {
            (void)rb_js_meta_propose(account, doc, NULL);
        }
    }
}

void rb_js_adopt_take(struct rb_js_account *account, uint64_t node, uint64_t created_ns,
                      struct rb_slice json)
{
    struct stream_offer offer;
    char text[RB_DOC_ERROR_MAX];
    struct rb_arena *arena;
    if (rb_arena_create(ADOPT_ARENA_BYTES, &arena) != RB_OK) {
        return;
    }
    struct rb_js_meta_record *doc = rb_arena_take(arena, sizeof(*doc));
    if (doc != NULL && rb_doc_read(arena, &offer_type, json, false, &offer, text) &&
        rb_js_assignment_find(account, offer.config.name) == NULL &&
        !overlaps_assigned(account, &offer.config, true)) {
        rb_doc_init(&rb_js_meta_record_type, doc);
        doc->created = created_ns;
        doc->config = offer.config;
        propose_adoption(account, arena, doc, node, offer.holders);
    }
    rb_arena_destroy(arena);
}

/* ---- the home that has the stream ---- */

static bool is_unknown(struct rb_js_stream *stream, struct rb_slice server)
{
    if (stream->phase != RB_JS_STREAM_SERVING || rb_js_stream_group_number(stream) != 0) {
        return false;
    }
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    return assignment == NULL || (assignment->doc->deleted &&
                                  !rb_js_assignment_drops(assignment, server, stream->created_ns));
}

static void take_conflict(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_stream *stream = rb_js_stream_find(call->account, call->body);
    if (stream != NULL && !js->closing && is_unknown(stream, js->settings->server_name)) {
        rb_js_conflict(stream, "a stream of the cluster has one of its subjects");
    }
}

/* In the account's home. The body is an offer. */
static void on_stream_offer(struct rb_js *js, struct rb_js_call *call)
{
    struct stream_offer offer;
    const struct rb_js_stream_config *const config = &offer.config;
    rb_doc_init(&offer_type, &offer);
    call->arena = rb_doc_parse(&offer_type, call->body, &offer);
    if (js->closing || !js->meta->current || call->arena == nullptr ||
        rb_js_assignment_find(call->account, config->name) != NULL) {
        return;
    }
    const struct rb_js_call conflict = { .take = take_conflict,
                                         .to = call->from,
                                         .account_name = call->account_name,
                                         .body = config->name };
    if (overlaps_assigned(call->account, config, false)) {
        (void)rb_js_call_send(js, &conflict);
    } else {
        rb_js_report_owned(call->account, call->number, call->body);
    }
}

/* A stream from before the cluster has the local name of its account, which a hub may use for another. */
static bool check_adopted_account(struct rb_js_stream *stream)
{
    const struct rb_js_account *const account = stream->account;
    const bool same = rb_slice_equal(account->account->name, account->ledger->name);
    if (!same && !rb_binding_is_awaited(account->js->core, account->ledger->name)) {
        rb_js_conflict(stream, "its account is not bound to one of the same name at the hub");
    }
    return same;
}

static void offer_stream(struct rb_js_meta *meta, struct rb_js_stream *stream)
{
    if (!check_adopted_account(stream)) {
        return;
    }
    struct rb_js_call call = rb_js_call_to_account(stream->account, on_stream_offer);
    struct rb_out config;
    rb_out_init(&config, meta->js->budget);
    rb_doc_write(&config, &offer_type,
                 &(struct stream_offer){ *stream->config, rb_slice_text(stream->life->holders) });
    call.number = stream->created_ns;
    call.body = rb_out_slice(&config);
    if (!config.failed) {
        (void)rb_js_call_send(meta->js, &call);
    }
    rb_out_deinit(&config);
}

static void removed(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    RB_CONTAINER(change, struct rb_js_adopts, change)->removing = false;
}

/* With a record of its name, that record's duty does this. */
static bool has_come_back(const struct rb_js_stream *stream)
{
    return stream->phase != RB_JS_STREAM_OPENING &&
           rb_js_assignment_any(stream->account, stream->name) == NULL &&
           rb_js_listed_no_more(stream);
}

static void keep_place(struct rb_js_adopts *own, const struct rb_js_stream *stream)
{
    own->name_len = (uint32_t)stream->name.len;
    memcpy(own->name, stream->name.ptr, stream->name.len);
}

/* Some streams of an account. False: the next one's turn has come. */
static bool scan_account(struct rb_js_meta *meta, struct rb_js_account *account, uint32_t *left)
{
    struct rb_js_adopts *own = &meta->adopts;
    struct rb_slice server = meta->js->settings->server_name;
    struct rb_js_stream *stream =
        account->hidden || !account->enabled
            ? NULL
            : rb_js_stream_after(account, rb_slice_of(own->name, own->name_len));
    while (stream != NULL && *left > 0) {
        (*left)--;
        keep_place(own, stream);
        const struct rb_js_assignment *assignment = rb_js_assignment_any(account, stream->name);
        if (assignment != NULL) {
            rb_js_listed_note(assignment);
        }
        if (has_come_back(stream)) {
            own->due_ns = meta->js->now_ns + NEXT_NS;
            own->removing = true;
            own->change = (struct rb_js_change){ .done = removed };
            rb_js_assign_remove(stream, false, RB_JS_WAS_DELETED, &own->change);
            return true;
        }
        own->all_listed &= assignment == NULL || assignment->version != 0;
        if (is_unknown(stream, server) && !rb_js_listed_no_more(stream)) {
            own->all_listed = false;
            own->due_ns =
                meta->js->now_ns + NEXT_NS / (meta->js->assigning->awaits_records ? HURRY : 1);
            offer_stream(meta, stream);
            return true;
        }
        stream = stream->link.next == &account->streams
                     ? NULL
                     : RB_CONTAINER(stream->link.next, struct rb_js_stream, link);
    }
    return stream != NULL;
}

void rb_js_adopt_turn(struct rb_js_meta *meta)
{
    struct rb_js_adopts *own = &meta->adopts;
    uint32_t left = LOOKED_MAX;
    if (meta->js->assigning->awaits_records && own->due_ns > meta->js->now_ns + ROUND_NS / HURRY) {
        own->due_ns = meta->js->now_ns + ROUND_NS / HURRY;
    }
    if (!meta->current || !rb_list_empty(&meta->untold) || meta->js->now_ns < own->due_ns) {
        return;
    }
    own->due_ns = meta->js->now_ns + (own->removing ? NEXT_NS : 0);
    while (left > 0 && own->due_ns <= meta->js->now_ns) {
        if (own->account == NULL) {
            own->account = meta->js->accounts.all.next;
            own->all_listed = meta->js->assigning->awaits_records;
        }
        if (own->account == &meta->js->accounts.all) { /* a round is over */
            own->account = NULL;
            meta->js->assigning->awaits_records &= !own->all_listed;
            own->due_ns =
                meta->js->now_ns + ROUND_NS / (meta->js->assigning->awaits_records ? HURRY : 1);
        } else if (!scan_account(meta, RB_CONTAINER(own->account, struct rb_js_account, link),
                                 &left)) {
            own->account = own->account->next;
            own->name_len = 0;
            left -= left > 0;
        }
    }
}

/* A home with replicas has turns often enough (replica/relay_home.c). */
uint64_t rb_js_adopt_due(const struct rb_js_meta *meta)
{
    const struct rb_js_home_facts *facts = &meta->ticks.facts;
    const bool needs_timer = meta->adopts.account != NULL || meta->js->assigning->awaits_records ||
                             (facts->streams > 0 && facts->replicas == 0) ||
                             meta->js->now_ns < meta->ticks.until_ns;
    return meta->current && needs_timer ? meta->adopts.due_ns : UINT64_MAX;
}
