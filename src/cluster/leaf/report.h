/* report.h - a shard's leaf node connections and the node's remotes, for monitoring. */
#pragma once

#include "base/map.h"
#include "core/conn/conn.h"

struct rb_leafs;
struct rb_leaf_table;

/** A connection that has finished its handshake. Slices live as long as the connection. */
struct rb_leaf_report {
    /** With account, identity, addresses, round trip time, counters and subscriptions. */
    const struct rb_conn *conn;
    struct rb_slice name, server_id, cluster, domain, version; /* of the other side */
    struct rb_slice remote_account, compression;
    bool dialled, spoke, isolated;
};

/** `conn->type` is one of RB_TYPE_LEAF. */
struct rb_leaf_report rb_leaf_report_of(const struct rb_conn *conn);
/**
 * Begins a walk through the shard's connections. rb_map_walk_next returns each as a struct rb_conn,
 * perhaps twice.
 */
void rb_leafs_walk_begin(struct rb_leafs *leafs, struct rb_map_walk *walk);

/**
 * True if the remote with that key has a connection. Else `why` has the last reason, or is empty.
 * Any thread.
 */
bool rb_leaf_table_is_connected(struct rb_leaf_table *table, uint64_t key, char why[160]);
