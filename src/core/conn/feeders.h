/* feeders.h - holds back the feeder of a message: a client of this server, a consumer, or either of them behind a
 * link (decision 0005).
 *
 *   receiver's shard:  closes a gate -> names the feeder -----------------------------> opens the gate, wakes shards
 *   feeder's shard:    a client:       its input waits (gates.h)
 *                      a consumer:     its window is full                               its window opens
 *                      behind a link:  HOLD tells the peer (cluster/link/holds.h)       HOLD ends that
 *
 * 1. A message names its feeder by origin.cid and origin.feeder (msg.h). Ids are salted hashes, so no peer can choose
 *    the id of another's feeder.
 * 2. The feeder's shard holds it back while the receiver's gate is closed. It reads the gate itself and counts no
 *    notices, so a lost notice cannot hold a feeder for ever.
 * 3. If several receivers hold one feeder, its shard watches the gate of the one that has been behind for longest.
 *    Whenever any gate of the node opens, the other receivers name the feeder again.
 * 4. A peer lets a feeder go on unless this server repeats the HOLD.
 * 5. A full window that moves to another shard goes on waiting for its gate.
 */
#pragma once

#include "base/duration.h"
#include "core/conn/state.h"
#include "core/core.h"
#include "proto/route.h"

#define RB_HOLDS_OF_LINK_MAX 4096u /* in each direction */
#define RB_HOLD_REPEAT_NS (RB_SECOND_NS / 2)
#define RB_HOLD_EXPIRY_NS (2 * RB_SECOND_NS)

/** The gate of a receiver, or of a peer's hold. Begins zeroed. */
struct rb_gate {
    uint64_t ticket;   /* 0: it is open */
    uint64_t shards;   /* with feeders that it has named */
    uint64_t since_ns; /* for invariant 3; may stay 0 */
};

/** Bounds the messages that a consumer or a batched get has under way to one receiver. */
struct rb_window {
    struct rb_list link; /* not empty while it is full */
    void (*opened)(void *ctx);
    void *ctx;
    uint64_t ticket; /* of the gate that holds it, while it moves; else 0 */
    uint32_t feeder; /* for the origin of its messages */
};

/** A link whose peer names feeders. Begins zeroed. */
struct rb_feeder_link {
    struct rb_conn *conn; /* NULL: it has named none */
    uint32_t held_count;
};

void rb_feeders_init(struct rb_core *core);
/** Call after all links and windows have ended. */
void rb_feeders_deinit(struct rb_core *core);
/** Returns the id of an origin's feeder, without flags; 0: nothing can hold it back. */
uint32_t rb_feeders_id(struct rb_core *core, const struct rb_origin *origin);

/* Receivers */

/**
 * Names the feeder of `msg` at `gate`, which is closed for that unless another gate holds the feeder. Without
 * origin.feeder, that is the connection which brought the message. True: it was named now.
 */
bool rb_feeders_hold(struct rb_core *core, struct rb_gate *gate, enum rb_hold hold,
                     const struct rb_origin *origin);
/** True if the feeder was held back already when it published `msg`. */
bool rb_feeders_were_slowed(const struct rb_core *core, const struct rb_msg *msg);
/** Opens a gate, unless it is open. */
void rb_feeders_release(struct rb_core *core, struct rb_gate *gate);

/* The feeder's shard */

/** Takes a notice of another shard (rb_core_shards.hold). */
void rb_feeders_notice(struct rb_core *core, const struct rb_feeder_notice *notice);
/** Lets the feeders go on whose gates have opened. */
void rb_feeders_review(struct rb_core *core);
/** Lets receivers hold the feeders behind `conn`. Without memory they cannot. */
void rb_feeders_add_link(struct rb_feeder_link *link, struct rb_conn *conn);
void rb_feeders_remove_link(struct rb_feeder_link *link);

/**
 * Begins a window towards the client that has sent `request`, or else towards `subject` of an account. `request` may be
 * NULL. Windows towards the same client fill together.
 */
void rb_window_init(struct rb_window *window, struct rb_account *account,
                    const struct rb_origin *request, struct rb_slice subject);
/** Ends a wait for the window. */
static inline void rb_window_cancel(struct rb_window *window)
{
    rb_list_remove(&window->link);
}
/** Invariant 5: takes the window out of its shard. */
void rb_window_leave(struct rb_core *core, struct rb_window *window);
/** Invariant 5: call on the new shard, before rb_window_is_full(). Does nothing for a window that has not left. */
void rb_window_arrive(struct rb_core *core, struct rb_window *window);
/** The slow part of rb_window_is_full(). */
bool rb_window_wait(struct rb_core *core, struct rb_window *window);
/** True if the consumer must wait for the receiver. The core calls `opened` when it may go on. */
static inline bool rb_window_is_full(struct rb_core *core, struct rb_window *window)
{
    return core->conn_room->feeders.held.count > 0 && rb_window_wait(core, window);
}
/** True if rb_window_is_full() has found it full, and it has not opened since. */
static inline bool rb_window_waits(const struct rb_window *window)
{
    return !rb_list_empty(&window->link);
}
