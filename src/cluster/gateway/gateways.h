/* gateways.h - one shard's connections to other clusters (docs/internals/gateways.md). */
#pragma once

#include "core/core.h"

struct rb_gateway_table;
struct rb_gateways;
struct rb_replicator;

/**
 * Makes a shard's part and sets core->gateways. Call after rb_core_init, if the server has a
 * gateway block. `replicator` NULL: it has no cluster block. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_gateways_create(struct rb_core *core, struct rb_gateway_table *table,
                                             struct rb_replicator *replicator,
                                             struct rb_gateways **ret_gateways);
/** Call after all connections have ended. */
void rb_gateways_destroy(struct rb_gateways *gateways); /* NULL is allowed */
/** True if rb_gateways_turn has something to do. */
bool rb_gateways_due(const struct rb_gateways *gateways);
/** Handles changes made by other shards. Dials once core->options.gateway_port is set. */
void rb_gateways_turn(struct rb_gateways *gateways);
/** The shard has applied new settings. */
void rb_gateways_changed(struct rb_gateways *gateways);
/** Connections end; nothing is dialled any more. */
void rb_gateways_stop(struct rb_gateways *gateways);
/** That is done: no connection is left. */
bool rb_gateways_stopped(const struct rb_gateways *gateways);
