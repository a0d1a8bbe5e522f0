/* order.h - order per key: a consumer has at most one unacked message of each key.
 *
 *   stream   a1 b1 a2 a3 c1 a4 | b2 ...      a1 is unacked, so the consumer passes a2, a3 and a4, and *holds* them
 *                              next_seq
 *
 * Commands say which keys have held messages (applied/held.h). The leader's `own` also has those with an unacked message. */
#pragma once

#include "js/applied/held.h"

/** Keys in the leader's view, whatever max_ack_pending allows; they are saved and freed within a turn. */
#define RB_JS_KEYS_MAX 65536u

struct rb_js_order {
    struct rb_js_keys own;
    bool open;                /* `own` is complete */
    uint64_t opened_seq;      /* until then: it has the unacked messages up to this */
    struct rb_list *copied;   /* and the applied keys up to this; NULL: none */
    struct rb_js_heap ready;  /* keys without an unacked message: rb_js_key_first() or less, hash */
    struct rb_js_key *chosen; /* of the message that rb_js_order_next() gave last */
    struct rb_js_key *unsent; /* the same, if it was added for that message, until that is sent */
    struct {
        uint64_t number, begin, at;
    } search;
    uint32_t steps; /* left in this run */
};

/** Makes the leader's view from what commands say, if it has none. False: call again with the next slice. */
bool rb_js_order_open(struct rb_js_consumer *consumer, uint32_t *steps);
void rb_js_order_shut(struct rb_js_consumer *consumer);
/** Forgets both views. */
void rb_js_order_clear(struct rb_js_consumer *consumer);
/** Gives a run its steps, and moves the ack floor. */
void rb_js_order_begin(struct rb_js_consumer *consumer);
/** Brings the consumer sequence of the ack floor up to date, which takes a step for each unacked message. */
void rb_js_order_show_floor(struct rb_js_consumer *consumer);
/** The oldest message that may be delivered for the first time; 0: none, or none was found in this run. */
uint64_t rb_js_order_next(struct rb_js_consumer *consumer);
/** That message was sent. Call it before next_seq moves. */
void rb_js_order_delivered(struct rb_js_consumer *consumer, uint64_t seq);
/** True if each message that is left waits for an earlier one of its key. */
bool rb_js_order_blocked(const struct rb_js_consumer *consumer);
/** Call before an entry leaves the table of unacked messages: its key goes on. */
void rb_js_order_settled(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry);
/** The leader's part of rb_js_held_removed(), which follows. */
void rb_js_order_forget(struct rb_js_consumer *consumer, uint64_t seq, uint64_t hash);
/** The consumer sequence of an entry of any consumer, also if its message was just removed. 0: not known. */
uint64_t rb_js_order_first_delivery(const struct rb_js_consumer *consumer,
                                    const struct rb_js_unacked_entry *entry);
