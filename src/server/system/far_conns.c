/* far_conns.c - counts an account's connections and leaf nodes on other servers, which its limits
 * include.
 *
 * 1. Each server tells the others whenever an account's number changes, and each 30 s. Shard 0
 *    keeps the last number of every server; their sum is in rb_account_record, where all shards see
 *    it when a client logs in.
 * 2. A new server gets all numbers and is asked about accounts with a limit, twice: the first time
 *    its interest may still be under way. All servers are asked when a reload added an account.
 * 3. A server that left, or is in lame duck mode, counts as if it had none.
 * 4. Two servers may accept the last client of an account at the same time. Then both end theirs,
 *    as nats-server does: a client that reconnects finds room.
 * 5. Servers of the cluster are known by their routes. A foreign one, whose events come through a
 *    gateway or a leaf node, is known until its SHUTDOWN, or until it has been silent for SILENT_NS.
 * 6. In operator mode a server loads each account that its cluster reports, so that the number is
 *    right at the first login here. Foreign servers are asked when an account is loaded.
 * 7. A leaf node link translates the account in a report. When its binding changes, the next report
 *    takes the number away from the account for which it has counted.
 */
#include "server/system/events_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/members/members.h"
#include "json/doc.h"
#include "proto/subject.h"
#include "server/node/node.h"
#include "core/client/orders.h"

#define GREET_NS (UINT64_C(250) * 1000 * 1000)
#define GREET_AGAIN_NS (UINT64_C(2) * 1000 * 1000 * 1000)
#define SILENT_NS (UINT64_C(90) * 1000 * 1000 * 1000)
#define FOREIGN_MAX 1024
#define SUBJECT_MAX 4096
#define CONNS_MAX INT32_MAX /* of an account on one server: larger numbers are invalid */

struct far_count {
    uint32_t conns, leafnodes;
    uint64_t source; /* a hash of the account's name on that server */
};

struct far_server {
    struct far_server *next;
    char id[RB_MEMBER_TEXT_MAX];
    bool lame_duck;
    uint64_t until_ns; /* of a foreign server (invariant 5); 0: it is one of the cluster */
    uint32_t cap;
    struct far_count *counts; /* by the slot of the account, which is held while it has some */
};

struct rb_far_conns {
    struct rb_internal_sub conns, lame_duck, statsz, shutdown;
    struct rb_inbox inbox;
    struct far_server *servers;
    uint64_t live; /* peers that were greeted */
    uint32_t greetings, foreign_count;
};

/* Servers */

static void set_count(struct rb_account *account, struct far_count *count, struct far_count now)
{
    struct rb_account_record *record = account->record;
    struct far_count before = *count;
    *count = now;
    atomic_fetch_add(&record->far_conns, (int64_t)now.conns - before.conns);
    atomic_fetch_add(&record->far_leafnodes, (int64_t)now.leafnodes - before.leafnodes);
    atomic_fetch_add(&record->far_servers, (now.conns > 0) - (before.conns > 0));
    if (now.conns + now.leafnodes > 0) {
        (void)rb_account_hold(account);
    }
    if (before.conns + before.leafnodes > 0) {
        rb_account_release(account);
    }
}

static void drop_conns(struct rb_events *events, struct far_server *server)
{
    for (uint32_t slot = 0; slot < server->cap; slot++) {
        if (server->counts[slot].conns + server->counts[slot].leafnodes > 0) {
            set_count(events->core->accounts[slot], &server->counts[slot], (struct far_count){ 0 });
        }
    }
}

static bool is_member(const struct rb_events *events, struct rb_slice id)
{
    return events->shared->members != NULL && rb_members_has(events->shared->members, id);
}

static struct far_server *find_server(struct rb_far_conns *far, struct rb_slice id)
{
    struct far_server *server = far->servers;
    while (server != NULL && !rb_slice_equal(rb_slice_text(server->id), id)) {
        server = server->next;
    }
    return server;
}

/* Makes this server known to a new foreign one soon. */
static void greet_foreign(struct rb_events *events)
{
    events->far->foreign_count++;
    rb_claims_greet(events);
    rb_wheel_arm(&events->core->wheel, &events->statsz_timer, events->core->now_ns);
    rb_far_conns_account(events);
}

/* Finds or adds a server. NULL: neither foreign nor of the cluster, too many, or no memory. */
static struct far_server *need_server(struct rb_events *events, struct rb_slice id, bool foreign)
{
    struct rb_far_conns *far = events->far;
    struct far_server *server = find_server(far, id);
    if (server == NULL) {
        bool admitted = foreign
                            ? far->foreign_count < FOREIGN_MAX && id.len > 0 &&
                                  id.len < RB_MEMBER_TEXT_MAX && memchr(id.ptr, 0, id.len) == NULL
                            : is_member(events, id);
        server = admitted ? calloc(1, sizeof(*server)) : NULL;
        if (server == NULL) {
            return NULL;
        }
        (void)snprintf(server->id, sizeof(server->id), "%.*s", RB_S_ARG(id));
        server->next = far->servers;
        far->servers = server;
    }
    if (foreign && server->until_ns == 0) {
        greet_foreign(events);
    }
    if (foreign) {
        server->until_ns = events->core->now_ns + SILENT_NS;
    }
    return server;
}

static struct far_count *count_of(struct far_server *server, uint32_t account)
{
    if (account >= server->cap) {
        uint32_t cap = account + 16;
        struct far_count *grown = realloc(server->counts, cap * sizeof(*grown));
        if (grown == NULL) {
            return NULL;
        }
        memset(grown + server->cap, 0, (cap - server->cap) * sizeof(*grown));
        server->counts = grown;
        server->cap = cap;
    }
    return &server->counts[account];
}

static void forget_gone(struct rb_events *events)
{
    for (struct far_server **at = &events->far->servers; *at != NULL;) {
        struct far_server *server = *at;
        if (server->until_ns != 0 ? events->core->now_ns < server->until_ns
                                  : is_member(events, rb_slice_text(server->id))) {
            at = &server->next;
            continue;
        }
        drop_conns(events, server);
        events->far->foreign_count -= server->until_ns != 0;
        *at = server->next;
        free(server->counts);
        free(server);
    }
}

uint32_t rb_far_conns_foreign_count(const struct rb_far_conns *far)
{
    return far == NULL ? 0 : far->foreign_count;
}

/* Messages from other servers */

static void shed(struct rb_shard *shard, struct rb_task *task)
{
    rb_order_shed_accounts(rb_shard_core(shard));
    free(task);
}

/* Makes every shard look for accounts beyond their limit. */
static void shed_all(struct rb_events *events)
{
    for (uint32_t i = 0; i < events->shared->shard_count; i++) {
        struct rb_task *task = events->shared->node == NULL ? NULL : calloc(1, sizeof(*task));
        if (task != NULL) {
            task->run = shed;
            if (!rb_node_post(events->shared->node, i, task)) {
                free(task);
            }
        }
    }
}

struct report {
    struct rb_slice id, cluster, account;
    struct rb_slice source; /* the sender's name for the account; empty: the same */
    int64_t conns, leafnodes;
};

/* Invariant 7. */
static void drop_source(struct rb_events *events, struct far_server *server, uint64_t source)
{
    for (uint32_t slot = 0; slot < server->cap; slot++) {
        if (server->counts[slot].source == source) {
            set_count(events->core->accounts[slot], &server->counts[slot], (struct far_count){ 0 });
        }
    }
}

static void take_count(struct rb_events *events, struct far_server *server,
                       const struct report *report)
{
    const struct rb_slice name = report->account;
    const int64_t conns = report->conns, leafnodes = report->leafnodes;
    const uint64_t source = rb_slice_hash(report->source.len > 0 ? report->source : name) | 1;
    struct rb_core *core = events->core;
    struct rb_account *account = name.len == 0 ? NULL : rb_account_find(core, name);
    if (account == NULL && core->settings->policy->trust != NULL && server->until_ns == 0 &&
        rb_nkey_is_id(name, RB_NKEY_ACCOUNT)) {
        account = rb_account_named(core, name, RB_ACCOUNTS_MAX); /* invariant 6 */
    }
    struct far_count *count = account == NULL || server->lame_duck
                                  ? NULL
                                  : count_of(server, rb_account_slot(account->id));
    if (server->until_ns != 0 &&
        (count == NULL ? report->source.len > 0 : count->source != source)) {
        drop_source(events, server, source);
    }
    if (count == NULL || conns < 0 || conns > CONNS_MAX || leafnodes < 0 || leafnodes > CONNS_MAX) {
        return;
    }
    bool more = conns > count->conns;
    set_count(account, count, (struct far_count){ (uint32_t)conns, (uint32_t)leafnodes, source });
    if (more && rb_account_excess(account) > 0) {
        shed_all(events);
    }
}

static bool is_of_other_server(const struct rb_msg *msg)
{
    return msg->origin.kind != RB_ORIGIN_SERVER && msg->origin.kind != RB_ORIGIN_CLIENT;
}

#define DOC struct report
static const struct rb_doc_field server_fields[] = {
    RB_DOC_FIELD("id", STRING, 0, id),
    RB_DOC_FIELD("cluster", STRING, 0, cluster),
};
static const struct rb_doc_type server_type = RB_DOC_TYPE("ServerInfo", DOC, server_fields);
static const struct rb_doc_field report_fields[] = {
    { "server", RB_DOC_INLINE, .type = &server_type }, RB_DOC_FIELD("acc", STRING, 0, account),
    RB_DOC_FIELD("ringbus_acc", STRING, 0, source),    RB_DOC_FIELD("conns", INT, 0, conns),
    RB_DOC_FIELD("leafnodes", INT, 0, leafnodes),
};
static const struct rb_doc_type report_type = RB_DOC_TYPE("AccountNumConns", DOC, report_fields);

/* Takes the connections of an account, or a STATSZ, which has no account. */
static bool take_report(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_events *events = ctx;
    struct report report = { 0 };
    if (!is_of_other_server(msg)) {
        return false;
    }
    struct rb_arena *const texts = rb_doc_parse(&report_type, rb_msg_body(msg), &report);
    if (texts != NULL && report.id.len > 0) {
        struct rb_cluster_name own = rb_event_cluster(RB_ORIGIN(events));
        bool foreign =
            rb_events_reach_beyond(events) && !is_member(events, report.id) &&
            (own.text[0] == 0 || !rb_slice_equal(report.cluster, rb_slice_text(own.text)));
        struct far_server *sender = need_server(events, report.id, foreign);
        if (sender != NULL) {
            take_count(events, sender, &report);
        }
    }
    rb_arena_destroy(texts);
    return true;
}

/* Returns the sender of "$SYS.SERVER.<id>.X"; NULL: this server, or an unknown one. */
static struct far_server *sender_of(struct rb_events *events, const struct rb_msg *msg)
{
    const struct rb_slice id = rb_subject_token(msg->subject, 3);
    return is_of_other_server(msg) ? need_server(events, id, false) : NULL;
}

static bool take_lame_duck(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct far_server *server = sender_of(ctx, msg);
    if (server != NULL) {
        server->lame_duck = true;
        drop_conns(ctx, server);
    }
    return server != NULL;
}

static bool take_shutdown(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct far_server *server = sender_of(ctx, msg);
    if (server != NULL && server->until_ns != 0) {
        server->until_ns = 1;
        forget_gone(ctx);
    }
    return server != NULL;
}

/* Messages to other servers */

void rb_far_conns_ask(struct rb_events *events, struct rb_account *account)
{
    char subject[SUBJECT_MAX];
    int len =
        snprintf(subject, sizeof(subject), "$SYS.REQ.ACCOUNT.%.*s.CONNS", RB_S_ARG(account->name));
    struct rb_slice at = rb_slice_of(subject, len < 0 ? 0 : (size_t)len);
    if (len <= 0 || len >= SUBJECT_MAX ||
        (account->policy->limits.connections < 0 && account->policy->limits.leafnodes < 0) ||
        !rb_subject_valid(at) || rb_subject_has_wildcard(at)) {
        return;
    }
    (void)rb_inbox_ask(&events->far->inbox, RB_S(""),
                       (struct rb_msg){ .subject = at, .payload = RB_S("") });
}

bool rb_far_conns_greeting(struct rb_events *events)
{
    struct rb_far_conns *far = events->far;
    struct rb_core *core = events->core;
    if (far == NULL) {
        return false;
    }
    forget_gone(events);
    if (far->greetings == 0) {
        return false;
    }
    if (--far->greetings > 0) {
        rb_wheel_arm(&core->wheel, &events->accounts_timer, core->now_ns + GREET_AGAIN_NS);
    }
    return true;
}

void rb_far_conns_account(struct rb_events *events)
{
    if (events->far != NULL &&
        (events->core->cluster.live != 0 || events->far->foreign_count > 0) &&
        events->far->greetings == 0) {
        events->far->greetings = 1;
        rb_wheel_arm(&events->core->wheel, &events->accounts_timer,
                     events->core->now_ns + GREET_NS);
    }
}

void rb_far_conns_peers(void *ctx)
{
    struct rb_events *const events = ctx;
    struct rb_far_conns *far = events->far;
    struct rb_core *core = events->core;
    if (far == NULL) {
        return;
    }
    forget_gone(events);
    if ((core->cluster.live & ~far->live) != 0) {
        far->greetings = 2;
        rb_claims_greet(events);
        rb_wheel_arm(&core->wheel, &events->accounts_timer, core->now_ns + GREET_NS);
    }
    far->live = core->cluster.live;
}

/* Assembly */

static enum rb_err listen_to(struct rb_events *events, struct rb_internal_sub *internal,
                             rb_internal_take take, const char *subject)
{
    *internal = (struct rb_internal_sub){ .take = take, .ctx = events };
    return rb_account_listen(events->system, rb_slice_text(subject), internal);
}

static bool on_conns_answer(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    return take_report(NULL, ctx, msg);
}

enum rb_err rb_far_conns_begin(struct rb_events *events)
{
    if (!rb_events_reach_others(events) || events->core->options.shard_index != 0) {
        return RB_OK;
    }
    struct rb_far_conns *far = events->far = calloc(1, sizeof(*far));
    if (far == NULL) {
        return RB_ERR_MEMORY;
    }

    enum rb_err err = listen_to(events, &far->conns, take_report, "$SYS.SERVER.ACCOUNT.*.CONNS");
    if (err == RB_OK && !rb_inbox_open(&far->inbox, events->system, on_conns_answer, events,
                                       "$SYS._INBOX_.%s", events->shared->server_id)) {
        err = RB_ERR_MEMORY;
    }
    if (err == RB_OK) {
        err = listen_to(events, &far->lame_duck, take_lame_duck, "$SYS.SERVER.*.LAMEDUCK");
    }
    if (err == RB_OK && rb_events_reach_beyond(events)) {
        err = listen_to(events, &far->statsz, take_report, "$SYS.SERVER.*.STATSZ");
    }
    if (err == RB_OK && rb_events_reach_beyond(events)) {
        err = listen_to(events, &far->shutdown, take_shutdown, "$SYS.SERVER.*.SHUTDOWN");
    }
    return err;
}

void rb_far_conns_free(struct rb_far_conns *far)
{
    while (far != NULL && far->servers != NULL) {
        struct far_server *server = far->servers;
        far->servers = server->next;
        free(server->counts);
        free(server);
    }
    free(far);
}
