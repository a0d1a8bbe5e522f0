/* cluster.h - one shard's part of a cluster: its routes to other servers, and the interest and
 * messages on them (docs/cluster.md).
 *
 * A peer is a destination like another shard (core/sublist/dests.h): every shard's sublists have the
 * interest of each peer; a message for one goes to the shard that has the peer's route, and is
 * written there. Messages from a peer reach this node's clients only.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "cluster/members/members.h"
#include "cluster/members/options.h"
#include "core/core.h"

struct rb_cluster;

/**
 * Makes a shard's part of the cluster and sets core->cluster. Call after rb_core_init, if the
 * server has a cluster. RB_ERR_MEMORY.
 */
RB_MUST_CHECK enum rb_err rb_cluster_create(struct rb_core *core, struct rb_members *members,
                                            struct rb_cluster **ret_cluster);
/** Call after all routes have ended. */
void rb_cluster_destroy(struct rb_cluster *cluster); /* NULL is allowed */
/**
 * Handles changes made by other shards; call before events are stepped. Dials once the listener is
 * bound (rb_members_set_listener).
 */
void rb_cluster_turn(struct rb_cluster *cluster);
/** True if rb_cluster_turn has something to do. */
bool rb_cluster_due(const struct rb_cluster *cluster);
/** Puts the cluster's addresses into the INFO of new core->options. */
void rb_cluster_put_urls(struct rb_cluster *cluster);
/** Takes over new core->settings. */
void rb_cluster_changed(struct rb_cluster *cluster);
/** Routes end; nothing is dialled any more. */
void rb_cluster_stop(struct rb_cluster *cluster);
/** That is done: no route is left. */
bool rb_cluster_stopped(const struct rb_cluster *cluster);
