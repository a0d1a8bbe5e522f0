/* collect_routes.c - copies the routes of one shard, and the interest of their peers, into a
 * snapshot.
 *
 * Interest belongs to a peer in the sublists, not to a route: it is counted on the route that the
 * account's messages take.
 */
#include <stdlib.h>

#include "base/steps.h"
#include "cluster/cluster.h"
#include "core/account/account.h"
#include "core/conn/conn.h"
#include "server/collect/report.h"
#include "server/shard/closed.h"
#include "server/shard/shard.h"

#define SUBS_FIRST 64
#define LINE_MAX_BYTES 8192

struct rb_route_collect {
    uint32_t first;        /* of this shard, in snapshot->routes */
    uint64_t after;        /* cid of the last copied route */
    bool listed;           /* all routes are copied: the interest of their peers follows */
    uint32_t account_at;   /* id of the next account */
    struct rb_account *in; /* the account whose subjects are being walked through */
    struct rb_sublist_walk walk;
};

/* False: there is no further route. */
static bool copy_route(const struct rb_cluster *cluster, struct rb_snapshot *snapshot,
                       struct rb_route_collect *collect)
{
    struct rb_route_report report;
    if (!rb_routes_report(&cluster->routes, collect->after, &report)) {
        return false;
    }
    collect->after = report.conn->cid;
    struct rb_route_snapshot *out = rb_snapshot_route(snapshot);
    if (out != NULL) {
        rb_conn_describe(report.conn, &out->conn);
        out->conn.sub_count = 0;
        out->conn.account_name = out->conn.user = out->conn.proxy_key = (struct rb_slice){ 0 };
        out->peer_id = rb_snapshot_text(snapshot, report.peer_id);
        out->peer_name = rb_snapshot_text(snapshot, report.peer_name);
        out->account = rb_snapshot_text(snapshot, report.account);
        out->compression = rb_snapshot_text(snapshot, report.compression);
        out->slot = report.slot;
        out->dialled = report.dialled;
        out->configured = report.configured;
    }
    return true;
}

/* Returns the entry to which all shards add; NULL: memory was refused. */
static struct rb_lane_snapshot *find_lane(struct rb_snapshot *snapshot, uint32_t number,
                                          const struct rb_channel_report *report)
{
    for (uint32_t i = 0; i < snapshot->lane_count; i++) {
        struct rb_lane_snapshot *lane = &snapshot->lanes[i];
        if (lane->number == number && rb_slice_equal(lane->peer_id, report->peer_id)) {
            return lane;
        }
    }
    struct rb_lane_snapshot *lane = rb_snapshot_lane(snapshot);
    if (lane != NULL) {
        lane->number = number;
        lane->lane = report->channel;
        lane->peer_id = rb_snapshot_text(snapshot, report->peer_id);
        lane->peer_name = rb_snapshot_text(snapshot, report->peer_name);
    }
    return lane;
}

/* Adds this shard's frames: three entries per server at most. */
static void add_lanes(const struct rb_cluster *cluster, struct rb_snapshot *snapshot)
{
    struct rb_channel_report report;
    for (uint32_t at = 0; rb_replicator_report(&cluster->replicator, &at, &report);) {
        struct rb_lane_snapshot *lane = find_lane(snapshot, at, &report);
        if (lane == NULL) {
            return;
        }
        lane->conn_count += report.connected;
        lane->pending_bytes += report.pending_bytes;
        lane->rtt_ns = report.rtt_ns > lane->rtt_ns ? report.rtt_ns : lane->rtt_ns;
        lane->in_frames += report.stats.in_frames;
        lane->in_bytes += report.stats.in_bytes;
        lane->out_frames += report.stats.out_frames;
        lane->out_bytes += report.stats.out_bytes;
        lane->refused += report.stats.refused;
    }
}

struct visit {
    const struct rb_cluster *cluster;
    struct rb_snapshot *snapshot;
    const struct rb_route_collect *collect;
};

/* Makes nats-server's name for a subscription of another server. */
static struct rb_slice make_sid(struct rb_snapshot *snapshot, const struct rb_route_snapshot *route,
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
    return out.ok ? rb_snapshot_text(snapshot, rb_slice_of(text, rb_writer_len(&out)))
                  : (struct rb_slice){ 0 };
}

static void add_sub(const struct visit *visit, struct rb_route_snapshot *route,
                    struct rb_slice subject, struct rb_slice queue)
{
    struct rb_snapshot *snapshot = visit->snapshot;
    const struct rb_account *account = visit->collect->in;
    if (!snapshot->request.route_subs) {
        route->conn.sub_count++;
        return;
    }
    if (route->conn.sub_count == route->sub_cap) {
        uint32_t cap = route->sub_cap == 0 ? SUBS_FIRST : 2 * route->sub_cap;
        struct rb_sub_snapshot *grown = realloc(route->conn.subs, cap * sizeof(*grown));
        if (grown == NULL) {
            snapshot->incomplete = true;
            return;
        }
        route->conn.subs = grown;
        route->sub_cap = cap;
    }
    route->conn.subs[route->conn.sub_count++] = (struct rb_sub_snapshot){
        .subject = rb_snapshot_text(snapshot, subject),
        .queue = rb_snapshot_text(snapshot, queue),
        .sid = make_sid(snapshot, route, account->name, subject, queue),
        .cid = route->conn.cid,
        .account = account->id,
    };
}

static void visit_interest(void *ctx, struct rb_slice subject, struct rb_slice queue,
                           uint32_t local, const uint32_t *remote_weight)
{
    const struct visit *visit = ctx;
    struct rb_snapshot *snapshot = visit->snapshot;
    (void)local;
    for (uint64_t rest = visit->collect->in->core->cluster.live; rest != 0; rest &= rest - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        uint64_t cid = remote_weight[RB_DEST_PEERS + peer] == 0
                           ? 0
                           : rb_routes_cid(&visit->cluster->routes, peer, visit->collect->in);
        for (uint32_t i = visit->collect->first; cid != 0 && i < snapshot->route_count; i++) {
            if (snapshot->routes[i].conn.cid == cid) {
                add_sub(visit, &snapshot->routes[i], subject, queue);
            }
        }
    }
}

/* Finds the next account with subscriptions. False: there is none. */
static bool next_account(const struct rb_core *core, struct rb_route_collect *collect)
{
    while (collect->account_at < core->account_cap) {
        struct rb_account *account = core->accounts[collect->account_at++];
        if (account != NULL && account->sublist != NULL && account->name.len > 0) {
            collect->in = account;
            rb_sublist_walk_begin(&collect->walk, account->sublist);
            return true;
        }
    }
    return false;
}

bool rb_shard_snapshot_routes(void *shard, struct rb_snapshot *snapshot,
                              struct rb_route_collect **ret_collect, uint32_t *steps)
{
    const struct rb_cluster *cluster = rb_shard_cluster(shard);
    struct rb_route_collect *collect = *ret_collect;
    if (cluster == NULL) {
        return false;
    }
    if (collect == NULL) {
        collect = *ret_collect = calloc(1, sizeof(*collect));
        if (collect == NULL) {
            snapshot->incomplete = true;
            return false;
        }
        collect->first = snapshot->route_count;
        add_lanes(cluster, snapshot);
    }
    while (!snapshot->incomplete && *steps > 0) {
        uint32_t before = *steps;
        if (!collect->listed) {
            collect->listed = !copy_route(cluster, snapshot, collect);
            (*steps)--;
        } else if (collect->in != NULL) {
            struct visit visit = { cluster, snapshot, collect };
            if (!rb_sublist_walk_on(&collect->walk, visit_interest, &visit, steps)) {
                collect->in = NULL;
            }
        } else if (collect->first == snapshot->route_count ||
                   !next_account(rb_shard_core(shard), collect)) {
            return false;
        }
        rb_steps_take(before - *steps);
    }
    return true;
}

void rb_shard_snapshot_routes_end(struct rb_route_collect *collect)
{
    if (collect != NULL) {
        rb_sublist_walk_end(&collect->walk);
        free(collect);
    }
}
