/* collect_routes.c - copies the routes of one shard, and the interest of their peers, into a
 * report.
 *
 * Interest belongs to a peer in the interest tables, not to a route: it is counted on the route that the
 * account's messages take.
 */
#include <stdlib.h>

#include "base/steps.h"
#include "cluster/cluster.h"
#include "core/account/share.h"
#include "core/conn/conn.h"
#include "server/collect/report.h"
#include "server/shard/closed.h"
#include "server/shard/shard.h"

#define SUBS_FIRST 64
#define LINE_MAX_BYTES 8192

struct rb_route_collect {
    uint32_t first;        /* of this shard, in report->routes */
    uint64_t after;        /* cid of the last copied route */
    bool listed;           /* all routes are copied: the interest of their peers follows */
    uint32_t account_at;   /* id of the next account */
    struct rb_account *in; /* the account whose subjects are being walked through */
    struct rb_interest_walk walk;
};

/* False: there is no further route. */
static bool copy_route(const struct rb_cluster *cluster, struct rb_report *report,
                       struct rb_route_collect *collect)
{
    struct rb_route_report figures;
    if (!rb_routes_report(&cluster->routes, collect->after, &figures)) {
        return false;
    }
    collect->after = figures.conn->client.cid;
    struct rb_report_route *out = rb_report_add_route(report);
    if (out != NULL) {
        rb_conn_describe(figures.conn, &out->conn);
        out->conn.sub_count = 0;
        out->conn.account_name = out->conn.user = out->conn.proxy_key = (struct rb_slice){ 0 };
        out->peer_id = rb_report_text(report, figures.peer_id);
        out->peer_name = rb_report_text(report, figures.peer_name);
        out->account = rb_report_text(report, figures.account);
        out->compression = rb_report_text(report, figures.compression);
        out->import_json = rb_report_text(report, figures.import_json);
        out->export_json = rb_report_text(report, figures.export_json);
        out->slot = figures.slot;
        out->dialled = figures.dialled;
        out->configured = figures.configured;
    }
    return true;
}

/* Returns the entry to which all shards add; NULL: memory was refused. */
static struct rb_report_lane *find_lane(struct rb_report *report, uint32_t number,
                                        const struct rb_channel_report *figures)
{
    for (uint32_t i = 0; i < report->lane_count; i++) {
        struct rb_report_lane *lane = &report->lanes[i];
        if (lane->number == number && rb_slice_equal(lane->peer_id, figures->peer_id)) {
            return lane;
        }
    }
    struct rb_report_lane *lane = rb_report_add_lane(report);
    if (lane != NULL) {
        lane->number = number;
        lane->lane = figures->channel;
        lane->peer_id = rb_report_text(report, figures->peer_id);
        lane->peer_name = rb_report_text(report, figures->peer_name);
    }
    return lane;
}

/* Adds this shard's frames: three entries per server at most. */
static void add_lanes(const struct rb_cluster *cluster, struct rb_report *report)
{
    struct rb_channel_report figures;
    for (uint32_t at = 0; rb_replicator_report(&cluster->replicator, &at, &figures);) {
        struct rb_report_lane *lane = find_lane(report, at, &figures);
        if (lane == NULL) {
            return;
        }
        lane->conn_count += figures.connected;
        lane->pending_bytes += figures.pending_bytes;
        lane->rtt_ns = figures.rtt_ns > lane->rtt_ns ? figures.rtt_ns : lane->rtt_ns;
        lane->in_frames += figures.stats.in_frames;
        lane->in_bytes += figures.stats.in_bytes;
        lane->out_frames += figures.stats.out_frames;
        lane->out_bytes += figures.stats.out_bytes;
        lane->refused += figures.stats.refused;
    }
}

struct route_visit {
    const struct rb_cluster *cluster;
    struct rb_report *report;
    const struct rb_route_collect *collect;
};

/* Makes nats-server's name for a subscription of another server. */
static struct rb_slice make_sid(struct rb_report *report, const struct rb_report_route *route,
                                struct rb_slice account, struct rb_slice subject,
                                struct rb_slice queue)
{
    uint8_t text[LINE_MAX_BYTES];
    struct rb_writer out = rb_writer_over(text, sizeof(text));
    rb_write_slice(&out, RB_S("R "));
    if (route->account.len == 0) {
        rb_write_slice(&out, account);
        rb_write_u8(&out, ' ');
    }
    rb_write_slice(&out, subject);
    if (queue.len > 0) {
        rb_write_u8(&out, ' ');
        rb_write_slice(&out, queue);
    }
    return out.ok ? rb_report_text(report, rb_slice_of(text, rb_writer_len(&out)))
                  : (struct rb_slice){ 0 };
}

static void add_sub(const struct route_visit *visit, struct rb_report_route *route,
                    struct rb_slice subject, struct rb_slice queue)
{
    struct rb_report *report = visit->report;
    const struct rb_account *account = visit->collect->in;
    if (!report->request.route_subs) {
        route->conn.sub_count++;
        return;
    }
    if (!rb_report_count(report, sizeof(*route->conn.subs))) {
        return;
    }
    if (route->conn.sub_count == route->sub_cap) {
        uint32_t cap = route->sub_cap == 0 ? SUBS_FIRST : 2 * route->sub_cap;
        struct rb_report_sub *grown = realloc(route->conn.subs, cap * sizeof(*grown));
        if (grown == NULL) {
            report->incomplete = true;
            return;
        }
        route->conn.subs = grown;
        route->sub_cap = cap;
    }
    route->conn.subs[route->conn.sub_count++] = (struct rb_report_sub){
        .subject = rb_report_text(report, subject),
        .queue = rb_report_text(report, queue),
        .sid = make_sid(report, route, account->name, subject, queue),
        .cid = route->conn.cid,
        .account = account->id,
    };
}

static void visit_interest(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    const struct route_visit *visit = ctx;
    struct rb_report *report = visit->report;
    const uint64_t live = key->kind == RB_OF_CLUSTER ? visit->collect->in->core->cluster.live : 0;
    for (uint64_t rest = dests.peers & live; rest != 0; rest &= rest - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        uint64_t cid = rb_routes_cid(&visit->cluster->routes, peer, visit->collect->in);
        for (uint32_t i = visit->collect->first; cid != 0 && i < report->route_count; i++) {
            if (report->routes[i].conn.cid == cid) {
                add_sub(visit, &report->routes[i], key->subject, key->queue);
            }
        }
    }
}

/* Finds the next account with subscriptions. False: there is none. */
static bool next_account(const struct rb_core *core, struct rb_route_collect *collect)
{
    while (collect->account_at < core->account_cap) {
        struct rb_account *account = core->accounts[collect->account_at++];
        if (account != NULL && account->took_peers) {
            collect->in = account;
            return true;
        }
    }
    return false;
}

bool rb_shard_report_routes(void *shard, struct rb_report *report,
                            struct rb_route_collect **ret_collect, uint32_t *steps)
{
    const struct rb_cluster *cluster = rb_shard_cluster(shard);
    struct rb_route_collect *collect = *ret_collect;
    if (cluster == NULL) {
        return false;
    }
    if (collect == NULL) {
        collect = *ret_collect = rb_report_take(report, sizeof(*collect));
        if (collect == NULL) {
            return false;
        }
        collect->first = report->route_count;
        add_lanes(cluster, report);
    }
    while (!report->incomplete && *steps > 0) {
        uint32_t before = *steps;
        if (!collect->listed) {
            collect->listed = !copy_route(cluster, report, collect);
            (*steps)--;
        } else if (collect->in != NULL) {
            struct route_visit visit = { cluster, report, collect };
            if (!rb_account_walk_table(collect->in, &collect->walk, visit_interest, &visit,
                                       steps)) {
                collect->in = NULL;
            }
        } else if (collect->first == report->route_count ||
                   !next_account(rb_shard_core(shard), collect)) {
            return false;
        }
        rb_steps_take(before - *steps);
    }
    return true;
}
