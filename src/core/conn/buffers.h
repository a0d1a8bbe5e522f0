/* buffers.h - when output and unfinished input use memory up, slows or closes those who hold them.
 *
 * 1. The pressure compares the buffers of all shards, also those in the kernel (sockets.h), with what
 *    is free in the pool. So buffers may take most of what streams leave, and never all of it.
 * 2. A shard watches connections that have had much traffic, until they hold nothing. A pass visits
 *    them, the more often the higher the pressure.
 * 3. A connection's weight is its bytes times how long they have not moved. Each shard publishes its
 *    highest, and closes only connections with half the highest of all shards. So one that takes
 *    or sends its messages promptly outlasts those that do not, also if they are many and small.
 * 4. A client whose message has arrived waits only for the shard. That message may grow, and the
 *    shard closes such clients only while many of them wait, on all shards together.
 * 5. While buffers are a small part of the budget, others have used it up. A message may then take
 *    as long to arrive as under RB_PRESSURE_CLOSES, since closing its client would free little.
 * 6. A vital link carries the messages of strangers, so a flood must not close it: neither for its output
 *    (rb_stall_spares), nor for input that waits for the shard. When the budget refuses it a block, it gets one
 *    from a reserve beside the budget, since a debt would take the reserve for applying.
 */
#pragma once

#include "core/conn/conn.h"

enum rb_pressure : uint8_t {
    RB_PRESSURE_NONE,
    RB_PRESSURE_SLOWS,  /* buffers have half: receivers that lag slow their publishers (stall.h) */
    RB_PRESSURE_CLOSES, /* three quarters: large messages wait, and the heaviest are closed */
    RB_PRESSURE_URGENT, /* seven eighths: also if they have stood still only for a moment */
};

void rb_buffers_init(struct rb_core *core);
void rb_buffers_watch(struct rb_conn *conn);
/** The connection is about to be freed. */
void rb_buffers_forget(struct rb_conn *conn);
/** Also tells the other shards what this one holds. */
enum rb_pressure rb_buffers_pressure(struct rb_core *core);
/** True if the connection must not add to its unfinished message; core->conn_room->gated is then tried again. */
bool rb_buffers_hold_input(struct rb_conn *conn);
/** Schedules the next pass. Call at the end of a turn in which rb_buffers_are_watched(). */
void rb_buffers_end_turn(struct rb_core *core);

/** The pool for the connection's input and output. */
static inline struct rb_bufpool *rb_buffers_pool(const struct rb_conn *conn)
{
    return conn->client.vital ? &conn->core->buffers.link_bufs : &conn->core->bufs;
}

static inline bool rb_buffers_are_watched(const struct rb_core *core)
{
    return core->buffers.watched_count > 0;
}

/** A quick answer. True: there is no pressure. */
static inline bool rb_buffers_are_ample(const struct rb_core *core)
{
    return core->buffers.ample_bytes == 0 || core->budget->spare_bytes >= core->buffers.ample_bytes;
}
