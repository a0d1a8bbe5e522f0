/* stall.h - a receiver that falls behind slows the publishers that feed it, and consumers wait for it (decision 0005).
 *
 *   receiver:   behind -> closes a gate, names each feeder (feeders.h) -> has caught up, or ends -> opens it
 *   publisher:  named at a paced gate: is read at the floor; at any other: is not read (gates.h)
 *
 * 1. A client is behind from 3/4 of max_pending, or sooner when its shard's memory is short. Its
 *    gate is paced, so a client that has stopped cannot stop a subject.
 * 2. A link is not given up because it is slow, so its gate stops publishers: from
 *    ROUTE_BEHIND_BYTES while its sends end, which keeps the delay of other messages short, and
 *    from 3/4 of its limit. In between, a link that stands still counts as a client.
 * 3. A link carries the messages of strangers, so a receiver holds only the feeders behind it. The whole link waits only
 *    when it fills a route or gateway beyond max_pending. Routes and gateways are then only paced, so two servers
 *    cannot wait for each other.
 * 4. A receiver closes a gate only for a publisher that no other gate holds: a fan-out takes one.
 * 5. What a publisher had sent before it was named does not count against the receiver's limit:
 *    the mail between shards, and a link, can hold more than a quarter of max_pending.
 * 6. Thousands of receivers can use memory up before any of them is behind. So under urgent pressure
 *    (buffers.h) all publishers are paced, for the moment that it takes to close some.
 * 7. Messages with a window have a gate of their own, and only they count for it. So they need not wait until a flood of
 *    other messages ends. They do not count against the receiver's limit.
 */
#pragma once

#include "core/conn/conn.h"

/**
 * Call for a receiver with more than a little output, after `msg` was added to it. `sub`: by which a client gets it; else
 * NULL.
 */
void rb_stall_feeder(struct rb_conn *receiver, const struct rb_msg *msg, const struct rb_sub *sub);
/** Counts `bytes` that were just added to the output, of messages with a window. */
void rb_stall_count_window(struct rb_conn *receiver, size_t bytes);
/** Holds the window of `msg` if the receiver has enough of such messages. */
void rb_stall_hold_window(struct rb_conn *receiver, const struct rb_msg *msg);
/** Counts a send of `bytes` that has ended. */
void rb_stall_sent(struct rb_conn *receiver, uint64_t bytes);
/** True for a vital link whose sends end, and that can stop those who fill it. It is not closed to free memory. */
bool rb_stall_spares(const struct rb_conn *receiver);
/** Opens the gates of a receiver that has caught up, stands still, or ends. */
void rb_stall_review(struct rb_conn *receiver);
/**
 * True if the publisher is paced and has used up the floor; core->conn_room->gated is then tried again after a
 * pause. Else counts `bytes` more.
 */
bool rb_stall_paces(struct rb_conn *publisher, size_t bytes);

/** As rb_conn_written(), for output that is a message. `sub`: as above. */
static inline void rb_conn_written_msg(struct rb_conn *conn, const struct rb_msg *msg,
                                       const struct rb_sub *sub)
{
    if (rb_conn_has_little(conn)) {
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_FLUSH);
    } else {
        rb_stall_feeder(conn, msg, sub);
        rb_conn_written(conn);
    }
}
