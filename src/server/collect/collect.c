/* collect.c - copies the state of one shard into a report (report.h), in slices. */
#include <string.h>

#include "base/steps.h"
#include "cluster/leaf/report.h"
#include "core/account/account.h"
#include "core/account/records.h"
#include "core/conn/conn.h"
#include "core/conn/codec.h"
#include "core/conn/throttle.h"
#include "core/conn/visit.h"
#include "jwt/user.h"
#include "server/shard/closed.h"
#include "server/shard/shard.h"
#include "server/collect/report.h"
#include "tls/tls.h"

/* Connections */

static void copy_certs(struct rb_report *report, const struct rb_conn *conn,
                       struct rb_report_conn *out)
{
    const struct rb_tls_peer *peer = rb_codec_peer(conn->client.codec);
    if (peer == NULL || peer->cert_count == 0) {
        return;
    }
    out->certs = rb_report_take(report, peer->cert_count * sizeof(*out->certs));
    if (out->certs == NULL) {
        return;
    }
    out->cert_count = peer->cert_count;
    for (uint32_t i = 0; i < peer->cert_count; i++) {
        out->certs[i].subject = rb_report_text(report, peer->certs[i].subject);
        memcpy(out->certs[i].spki_sha256, peer->certs[i].spki_sha256,
               sizeof(out->certs[i].spki_sha256));
        memcpy(out->certs[i].cert_sha256, peer->certs[i].cert_sha256,
               sizeof(out->certs[i].cert_sha256));
    }
}

static void copy_sub(struct rb_report *report, const struct rb_sub *sub, struct rb_report_sub *out)
{
    *out =
        (struct rb_report_sub){ .subject = rb_report_text(report, rb_sublist_subject(&sub->ref)),
                                .queue = rb_report_text(report, rb_sublist_queue(&sub->ref)),
                                .sid = rb_report_text(report, rb_slice_of(sub->sid, sub->sid_len)),
                                .cid = sub->conn->client.cid,
                                .msgs = sub->delivered,
                                .max = (sub->flags & RB_SUB_LEAF) != 0 ? 0 : sub->max,
                                .account = sub->conn->account->id };
}

static void keep_texts(struct rb_report *report, struct rb_report_conn *out)
{
    struct rb_slice *texts[] = RB_REPORT_CONN_TEXTS(out);
    out->jwt.len = report->request.conn_auth ? out->jwt.len : 0;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        *texts[i] = rb_report_text(report, *texts[i]);
    }
}

static bool wanted(const struct rb_report_request *request, uint64_t cid, uint32_t account)
{
    return (request->cid == 0 || request->cid == cid) &&
           (request->conn_account < 0 || request->conn_account == (int64_t)account);
}

/* Returns the entry's connection, which is not filled in yet; NULL: no memory. */
static struct rb_report_conn *add_leaf(struct rb_report *report, const struct rb_conn *conn)
{
    struct rb_leaf_report figures = rb_leaf_report_of(conn);
    struct rb_report_leaf *out = rb_report_add_leaf(report);
    if (out == NULL) {
        return NULL;
    }
    out->name = rb_report_text(report, figures.name);
    out->compression = rb_report_text(report, figures.compression);
    out->spoke = figures.spoke;
    out->isolated = figures.isolated;
    return &out->conn;
}

/* Returns the number of copied subscriptions. */
static uint32_t copy_closed(struct rb_report *report, const struct rb_closed_conn *entry)
{
    struct rb_report_conn *out = rb_report_add_conn(report);
    if (out == NULL) {
        return 0;
    }
    *out = entry->conn;
    keep_texts(report, out);
    out->subs = NULL;
    if (!report->request.conn_subs || entry->conn.sub_count == 0) {
        return 0;
    }
    out->subs = rb_report_take(report, out->sub_count * sizeof(*out->subs));
    if (out->subs == NULL) {
        out->sub_count = 0;
        return 0;
    }
    for (uint32_t k = 0; k < out->sub_count; k++) {
        out->subs[k] = entry->conn.subs[k];
        out->subs[k].subject = rb_report_text(report, entry->conn.subs[k].subject);
        out->subs[k].queue = rb_report_text(report, entry->conn.subs[k].queue);
        out->subs[k].sid = rb_report_text(report, entry->conn.subs[k].sid);
    }
    return out->sub_count;
}

/* Accounts and subscriptions */

static void copy_account(struct rb_report *report, const struct rb_account *account)
{
    struct rb_report_account *out = rb_report_add_account(report);
    if (out == NULL) {
        return;
    }
    *out = (struct rb_report_account){
        .id = account->id,
        .conns = rb_counter_get(&account->conn_count),
        .stats.subs = rb_counter_get(&account->sub_count),
        .stats.in_msgs = rb_counter_get(&account->in_msgs),
        .stats.in_bytes = rb_counter_get(&account->in_bytes),
        .stats.out_msgs = rb_counter_get(&account->out_msgs),
        .stats.out_bytes = rb_counter_get(&account->out_bytes),
        .stats.slow_consumers = rb_counter_get(&account->slow_consumers),
    };
    rb_traffic_add(&out->stats.routes, &account->routes);
    rb_traffic_add(&out->stats.leafs, &account->leafs);
    rb_traffic_add(&out->stats.gateways, &account->gateways);
    for (uint32_t i = 0; i < RB_RATE_LIMITS; i++) {
        out->throttled_ns[i] = rb_counter_get(&account->throttled_ns[i]);
    }
    if (account->core->options.shard_index == 0) { /* the record counts those of all shards */
        out->leafnodes = (uint64_t)atomic_load(&account->record->leafnodes);
        out->stats.subs += atomic_load(&account->record->interest.routed_count);
    }
    if (account->sublist == NULL) {
        return;
    }
    struct rb_sublist_stats stats;
    rb_sublist_stats(account->sublist, &stats);
    out->cache_count = stats.cache_count;
    out->insert_count = stats.insert_count;
    out->remove_count = stats.remove_count;
    out->match_count = stats.match_count;
    out->cache_hit_count = stats.cache_hit_count;
    rb_sublist_fanout(account->sublist, &out->max_fanout, &out->fanout_sum, &out->fanout_count);
}

/* Collects in slices. Each step_x() does a piece of its stage and counts its steps; a finished
 * stage sets the next one. */

enum collect_stage { OPEN, LEAFS, CLOSED, ACCOUNTS, JETSTREAM, ROUTES, GATEWAYS, SUBS, DONE };

#define LEAF_SLOTS 16   /* of their table, looked at in one step */
#define ACCOUNT_STEPS 8 /* includes counting its matcher's results */

struct rb_collect {
    enum collect_stage stage;
    struct rb_visit visit;
    bool in_conn;                /* the subscriptions of a connection are being copied: */
    struct rb_report_conn *conn; /* its array does not grow meanwhile */
    struct rb_map_walk leafs;
    uint64_t closed_at; /* number of the next closed connection, see closed.h */
    uint32_t account_at;
    struct rb_js_collect *js;
    struct rb_route_collect *routes;
    struct rb_gateway_collect *gateways;
};

static void begin_stage(struct rb_core *core, struct rb_collect *collect, enum collect_stage stage)
{
    rb_visit_end(core, &collect->visit);
    collect->stage = stage;
    if (stage == OPEN || stage == LEAFS || stage == SUBS) {
        rb_visit_begin(core, &collect->visit);
    }
}

static void begin_leafs(void *shard, const struct rb_report *report, struct rb_collect *collect)
{
    bool any = report->request.leafs && rb_shard_leafs(shard) != NULL;
    begin_stage(rb_shard_core(shard), collect, any ? LEAFS : CLOSED);
    if (any) {
        rb_leafs_walk_begin(rb_shard_leafs(shard), &collect->leafs);
    }
}

static bool begin_subs(struct rb_report *report, struct rb_collect *collect,
                       const struct rb_conn *conn, struct rb_report_conn *out)
{
    out->sub_count = 0;
    out->subs = rb_report_take(report, conn->subs.count * sizeof(*out->subs));
    if (out->subs == NULL || !rb_visit_subs(&collect->visit, conn)) {
        report->incomplete = true;
        return false;
    }
    collect->conn = out;
    return true;
}

/* Returns the number of steps. */
static uint32_t copy_open(struct rb_report *report, struct rb_collect *collect,
                          const struct rb_conn *conn)
{
    /* One that is about to end is not among the closed ones yet, and a list of all must have it. */
    const bool is_open = (report->request.conns & RB_CONNS_CLOSED) != 0
                             ? conn->client.state < RB_CONN_ENDING
                             : rb_conn_open(conn);
    if (!is_open || !wanted(&report->request, conn->client.cid, conn->account->id)) {
        return 1;
    }
    const bool is_listed =
        rb_throttle_report_of(conn).held && report->conn_count < RB_REPORT_HELD_MAX;
    if (report->request.conn_sum && collect->stage == OPEN && !is_listed) {
        struct rb_report_conn one = { 0 };
        rb_conn_describe(conn, &one);
        rb_report_sum_conn(&report->conn_sum, &one);
        return 1;
    }
    struct rb_report_conn *out =
        collect->stage == LEAFS ? add_leaf(report, conn) : rb_report_add_conn(report);
    if (out == NULL) {
        return 1;
    }
    rb_conn_describe(conn, out);
    keep_texts(report, out);
    if (report->request.conn_auth) {
        copy_certs(report, conn, out);
    }
    if (report->request.conn_subs && conn->subs.count > 0 && !report->incomplete) {
        collect->in_conn = begin_subs(report, collect, conn, out);
    }
    return 2;
}

static uint32_t step_conn_subs(struct rb_report *report, struct rb_collect *collect)
{
    const struct rb_sub *sub = rb_visit_sub(&collect->visit);
    if (sub != NULL) {
        copy_sub(report, sub, &collect->conn->subs[collect->conn->sub_count++]);
    }
    collect->in_conn = sub != NULL;
    return 1;
}

static uint32_t step_open(void *shard, struct rb_report *report, struct rb_collect *collect)
{
    const struct rb_conn *conn = (report->request.conns & RB_CONNS_OPEN) == 0
                                     ? NULL
                                     : rb_visit_conn(rb_shard_core(shard), &collect->visit);
    if (conn != NULL) {
        return copy_open(report, collect, conn);
    }
    begin_leafs(shard, report, collect);
    return 1;
}

static uint32_t step_leafs(struct rb_core *core, struct rb_report *report,
                           struct rb_collect *collect)
{
    uint32_t left = LEAF_SLOTS;
    const struct rb_conn *conn = rb_map_walk_next(&collect->leafs, &left);
    if (conn != NULL) {
        return copy_open(report, collect, conn);
    }
    if (left > 0) {
        begin_stage(core, collect, CLOSED);
    }
    return 1;
}

static uint32_t step_closed(struct rb_core *core, struct rb_report *report,
                            struct rb_collect *collect, const struct rb_closed *closed)
{
    uint64_t first = closed->total - closed->count + 1;
    if (collect->closed_at < first) {
        collect->closed_at = first;
    }
    if ((report->request.conns & RB_CONNS_CLOSED) == 0 || collect->closed_at > closed->total) {
        begin_stage(core, collect, ACCOUNTS);
        return 1;
    }
    const struct rb_closed_conn *entry =
        rb_closed_at(closed, (uint32_t)(collect->closed_at++ - first));
    return wanted(&report->request, entry->conn.cid, entry->conn.account)
               ? 2 + copy_closed(report, entry)
               : 1;
}

static uint32_t step_accounts(struct rb_core *core, struct rb_report *report,
                              struct rb_collect *collect)
{
    if (!report->request.accounts || collect->account_at >= core->account_cap) {
        begin_stage(core, collect, JETSTREAM);
        return 1;
    }
    const struct rb_account *account = core->accounts[collect->account_at++];
    if (account == NULL || account->policy == NULL) {
        return 1;
    }
    copy_account(report, account);
    return ACCOUNT_STEPS;
}

static uint32_t step_subs(struct rb_core *core, struct rb_report *report,
                          struct rb_collect *collect)
{
    const struct rb_report_request *request = &report->request;
    const struct rb_sub *sub = collect->in_conn ? rb_visit_sub(&collect->visit) : NULL;
    if (sub != NULL) {
        struct rb_report_sub *out = rb_report_add_sub(report);
        if (out != NULL) {
            copy_sub(report, sub, out);
        }
        return 1;
    }
    const struct rb_conn *conn = request->subs ? rb_visit_conn(core, &collect->visit) : NULL;
    if (conn == NULL) {
        begin_stage(core, collect, DONE);
    } else if (request->sub_account < 0 || request->sub_account == (int64_t)conn->account->id) {
        collect->in_conn = rb_visit_subs(&collect->visit, conn);
        report->incomplete |= !collect->in_conn;
    }
    return 1;
}

/* Copies the addresses for clients, which are the same on every shard. */
static void copy_urls(struct rb_report *report, const struct rb_info *info,
                      struct rb_report_url *out)
{
    if (out->count > 0 || info->connect_urls.count == 0) {
        return;
    }
    out->list = rb_report_take(report, info->connect_urls.count * sizeof(*out->list));
    for (uint32_t i = 0; out->list != NULL && i < info->connect_urls.count; i++) {
        out->list[out->count++] = rb_report_text(report, info->connect_urls.items[i]);
    }
}

static void copy_refusals(struct rb_report *report, const struct rb_core *core)
{
    const struct rb_reached_limits *const own = rb_reached_limits_of(core);
    for (uint32_t i = 0; i < RB_REACHED_LIMITS_MAX; i++) {
        if (own->notes[i].until_ns <= core->now_ns) {
            continue;
        }
        if (report->refusals == nullptr) {
            report->refusals = rb_report_take(report, sizeof(*report->refusals));
        }
        if (report->refusals != nullptr) {
            rb_reached_limits_add(report->refusals, &own->notes[i]);
        }
    }
}

/* Collects until `steps` are used up or all is done. */
static void go_on(void *shard, struct rb_report *report, struct rb_collect *collect, uint32_t steps)
{
    struct rb_core *core = rb_shard_core(shard);
    while (steps > 0 && collect->stage != DONE && !report->incomplete) {
        uint32_t taken = 0;
        switch (collect->stage) {
        case OPEN:
            taken = collect->in_conn ? step_conn_subs(report, collect)
                                     : step_open(shard, report, collect);
            break;
        case LEAFS:
            taken = collect->in_conn ? step_conn_subs(report, collect)
                                     : step_leafs(core, report, collect);
            break;
        case CLOSED:
            taken = step_closed(core, report, collect, rb_shard_closed(shard));
            break;
        case ACCOUNTS:
            taken = step_accounts(core, report, collect);
            break;
        case JETSTREAM:
            if (!report->request.js || !rb_shard_report_js(shard, report, &collect->js, &steps)) {
                begin_stage(core, collect, ROUTES);
            }
            break;
        case ROUTES:
            if (!report->request.routes ||
                !rb_shard_report_routes(shard, report, &collect->routes, &steps)) {
                begin_stage(core, collect, GATEWAYS);
            }
            break;
        case GATEWAYS:
            if (!report->request.gateways ||
                !rb_shard_report_gateways(shard, report, &collect->gateways, &steps)) {
                begin_stage(core, collect, SUBS);
            }
            break;
        case SUBS:
            taken = step_subs(core, report, collect);
            break;
        case DONE:
            break;
        }
        rb_steps_take(taken);
        steps = steps > taken ? steps - taken : 0;
    }
}

bool rb_shard_report(void *shard, void *arg, uint32_t steps)
{
    struct rb_report *report = arg;
    struct rb_core *core = rb_shard_core(shard);
    struct rb_collect *collect = report->collect;
    if (collect == NULL) {
        collect = report->collect = rb_report_take(report, sizeof(*collect));
        if (collect == NULL) {
            return false;
        }
        if (report->request.urls) {
            copy_urls(report, &core->options.info, &report->urls);
            copy_urls(report, &core->options.ws_info, &report->ws_urls);
        }
        if (report->request.refusals) {
            copy_refusals(report, core);
        }
        begin_stage(core, collect, OPEN);
    }
    report->incomplete |= steps == 0;
    go_on(shard, report, collect, steps);
    if (collect->stage != DONE && !report->incomplete) {
        return true;
    }
    rb_visit_end(core, &collect->visit);
    rb_map_walk_end(&collect->leafs);
    report->collect = NULL;
    return false;
}
