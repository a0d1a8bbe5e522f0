/* cluster.h - one shard's part of a cluster: its routes and its replication links, which share the
 * cluster's port (docs/internals/cluster.md). */
#pragma once

#include "cluster/replication/replicator.h"
#include "cluster/route/routes.h"

/** Others may read the reports of both parts, on the shard's thread. */
struct rb_cluster {
    struct rb_routes routes;
    struct rb_replicator replicator;
};

/**
 * Makes a shard's part of the cluster and sets core->cluster. Call after rb_core_init, if the
 * server has a cluster. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_cluster_create(struct rb_core *core, struct rb_members *members,
                                            struct rb_cluster **ret_cluster);
/** Call after all links have ended. */
void rb_cluster_destroy(struct rb_cluster *cluster); /* NULL is allowed */
/**
 * Handles changes made by other shards; call before events are stepped. Dials once the listener is
 * bound (rb_members_set_listener).
 */
void rb_cluster_turn(struct rb_cluster *cluster);
/** Call when the core has new settings. */
void rb_cluster_changed(struct rb_cluster *cluster);
/** True if rb_cluster_turn has something to do. */
bool rb_cluster_due(const struct rb_cluster *cluster);
/** Links end; nothing is dialled any more. */
void rb_cluster_stop(struct rb_cluster *cluster);
/** That is done: no link is left. */
bool rb_cluster_stopped(const struct rb_cluster *cluster);
