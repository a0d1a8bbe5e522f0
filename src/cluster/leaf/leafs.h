/* leafs.h - one shard's leaf node connections, accepted and dialled (docs/internals/leafnodes.md). */
#pragma once

#include "cluster/leaf/table.h"
#include "core/core.h"

struct rb_leafs;
struct rb_members;

/**
 * Makes a shard's part, sets core->leafs and dials; call when the settings have leaf options. `members`
 * NULL: there is no cluster. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_leafs_create(struct rb_core *core, struct rb_leaf_table *table,
                                          struct rb_members *members, struct rb_leafs **ret_leafs);
/** Call after all connections have ended. */
void rb_leafs_destroy(struct rb_leafs *leafs); /* NULL is allowed */

/** True if rb_leafs_turn has something to do. */
bool rb_leafs_due(const struct rb_leafs *leafs);
/** Handles changes made by other shards; call before events are stepped. */
void rb_leafs_turn(struct rb_leafs *leafs);
/** Applies new core->settings. */
void rb_leafs_changed(struct rb_leafs *leafs);
/** Call at an edge when the shard has new bindings (core/account/bindings.h). */
void rb_leafs_rebind(struct rb_leafs *leafs);

/** Connections end; nothing is dialled any more. */
void rb_leafs_stop(struct rb_leafs *leafs);
/** That is done. */
bool rb_leafs_stopped(const struct rb_leafs *leafs);
