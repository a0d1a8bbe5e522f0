/* report.h - one shard's routes for monitoring. Call on its thread; slices live as long as the
 * route. */
#pragma once

#include "cluster/cluster.h"

struct rb_account;
struct rb_conn;

struct rb_route_report {
    const struct rb_conn *conn;
    struct rb_slice peer_id, peer_name;
    struct rb_slice account; /* the only account of the route; empty: all accounts of its slot */
    struct rb_slice compression;
    uint32_t slot;   /* among the routes to this peer */
    bool dialled;    /* by this server */
    bool configured; /* one of `routes` */
};

/** Frames and their bytes, without heads, since the other server came. */
struct rb_lane_figures {
    uint64_t in_frames, in_bytes, out_frames, out_bytes;
    uint64_t refused; /* times that too much waited */
};

/** One kind of frames exchanged with another server (core/replication.h). */
struct rb_lane_report {
    struct rb_slice peer_id, peer_name;
    uint32_t lane;                  /* enum rb_channel */
    bool connected;                 /* this shard has a connection for what it sends */
    uint64_t pending_bytes, rtt_ns; /* of that connection */
    struct rb_lane_figures figures;
};
/** "votes", "entries", "snapshots" or "notes". */
const char *rb_channel_name(uint32_t lane);
/** Fills in the next one; *at begins at 0. False: there is none. */
bool rb_cluster_next_lane(const struct rb_cluster *cluster, uint32_t *at,
                          struct rb_lane_report *ret_report);

/** Finds the registered route with the lowest cid above `after`. False: there is none. */
bool rb_cluster_next_route(const struct rb_cluster *cluster, uint64_t after,
                           struct rb_route_report *ret_report);
/** Returns the cid of the route that messages of `account` take to `peer`; 0: not on this shard. */
uint64_t rb_cluster_route_of(const struct rb_cluster *cluster, uint32_t peer,
                             const struct rb_account *account);
