/* orders.h - actions on connections by a reload, lame duck mode or an administrator. Call in a task
 * on the thread of their shard. */
#pragma once

#include <stdint.h>

#include "core/core.h"

/**
 * Ends `count` connections of this shard in slices, but none once the node has no more than
 * `limit`: `maximum connections exceeded`.
 */
void rb_order_shed(struct rb_core *core, int64_t limit, uint64_t count);
/**
 * Ends the newest connections of accounts beyond their limit, in slices: `maximum account active
 * connections exceeded`.
 */
void rb_order_shed_accounts(struct rb_core *core);
/** Adds ldm to INFO from this call on, and sends it to the clients. */
void rb_order_lame_duck(struct rb_core *core);
/**
 * Makes other servers choose no members of queue groups here where they have some themselves;
 * messages under way still find them.
 */
void rb_order_relieve(struct rb_core *core);
/** Ends the oldest connection, without an -ERR. False: there is none. */
bool rb_order_end_one(struct rb_core *core);
/**
 * Ends all connections when the server stops, in slices, without an -ERR, and at once those that
 * still arrive.
 */
void rb_order_end_all(struct rb_core *core);

enum rb_order_result {
    RB_ORDER_UNKNOWN, /* no client with that id here */
    RB_ORDER_DONE,
    RB_ORDER_UNABLE, /* the client cannot be told (protocol 0, or it has not seen its first PONG) */
};
/** Ends one client ("Kicked"). */
enum rb_order_result rb_order_kick(struct rb_core *core, uint64_t cid);
/** Asks one client to connect to another server: INFO with ldm. */
enum rb_order_result rb_order_send_away(struct rb_core *core, uint64_t cid);
