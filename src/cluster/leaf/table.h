/* table.h - what all shards of a node must know of its leaf node connections.
 *
 * A lock guards it. Shards take it when a connection comes or goes, never for a message.
 */
#pragma once

#include "base/list.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

struct rb_leaf_table;

/** `wake` wakes a shard from any thread. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_leaf_table_create(void (*wake)(void *ctx, uint32_t shard), void *ctx,
                                               struct rb_leaf_table **ret_table);
void rb_leaf_table_destroy(struct rb_leaf_table *table); /* NULL is allowed */

/** A connection in the table. Embedded in it; only the table changes it between join and leave. */
struct rb_leaf_seat {
    uint32_t account, shard;
    struct rb_slice origin;
    /** With these two an accepted connection replaces an older one; `name` empty: it does not. */
    struct rb_slice name, remote_account;
    bool spoke;
    struct rb_leaf_seat *next; /* with the same account and origin */
    struct rb_list replaced;   /* in its shard's list, once a newer connection has come */
};

enum rb_leaf_join {
    RB_LEAF_JOINED,
    RB_LEAF_REPLACES, /* joined; the shard of the older connection is woken */
    RB_LEAF_LOOP,     /* this server is hub and spoke of that origin */
    RB_LEAF_NO_MEMORY,
};

enum rb_leaf_join rb_leaf_table_join(struct rb_leaf_table *table, struct rb_leaf_seat *seat);
void rb_leaf_table_leave(struct rb_leaf_table *table, struct rb_leaf_seat *seat);
/** True if a connection of the shard was replaced. Takes no lock. */
bool rb_leaf_table_has_replaced(const struct rb_leaf_table *table, uint32_t shard);
/** Returns each of them once; NULL: there is no further one. */
struct rb_leaf_seat *rb_leaf_table_take_replaced(struct rb_leaf_table *table, uint32_t shard);

/** Notes why a remote has no connection; `why` NULL: it has one. */
void rb_leaf_table_set_remote(struct rb_leaf_table *table, uint64_t key, const char *why);
void rb_leaf_table_remove_remote(struct rb_leaf_table *table, uint64_t key);

/** Remembers a server whose JetStream would be harmed (domain.c); the last few are kept. */
void rb_leaf_table_bar(struct rb_leaf_table *table, struct rb_slice server_id);
bool rb_leaf_table_is_barred(struct rb_leaf_table *table, struct rb_slice server_id);
