/* order.h - order per key: a consumer has at most one unacked message of each key.
 *
 *   stream   a1 b1 a2 a3 c1 a4 | b2 ...      a1 is unacked, so the consumer passes a2, a3 and a4, and *holds* them
 *                              next_seq
 *
 * Like all of a consumer, that has two views. `logged` is what commands say: the keys with held messages
 * (held.c). `own` is the leader's, and also has the keys with an unacked message (order.c). */
#pragma once

#include "js/consumer/keys.h"
#include "js/consumer/unacked.h"

/** Keys in the leader's view, whatever max_ack_pending allows; they are saved and freed within a turn. */
#define RB_JS_KEYS_MAX 65536u

struct rb_js_consumer;

struct rb_js_order {
    uint64_t tokens;
    struct rb_js_keys logged, own;
    struct rb_msgstore_cursor *cursor; /* for held messages; NULL: not needed yet */
    uint64_t recount_seq;              /* `logged` is being counted from here on; 0: it is not */
    uint32_t applied_steps;            /* since the stream last let other work go first */

    bool open;                /* `own` is complete */
    uint64_t opened_seq;      /* until then: it has the unacked messages up to this */
    struct rb_list *copied;   /* and the keys of `logged` up to this; NULL: none */
    struct rb_js_heap ready;  /* keys without an unacked message: rb_js_key_first() or less, hash */
    struct rb_js_key *chosen; /* of the message that rb_js_order_next() gave last */
    struct rb_js_key *unsent; /* the same, if it was added for that message, until that is sent */
    struct {
        uint64_t number, begin, at;
    } search;
    uint32_t steps; /* left in this run */
};

/* held.c */

/** Makes, keeps or frees consumer->inside->order; `tokens` 0: none. False: memory refused. */
bool rb_js_order_configure(struct rb_js_consumer *consumer, uint64_t tokens);
/** Forgets both views. */
void rb_js_order_clear(struct rb_js_consumer *consumer);
/** The key of a stored message. False: it is gone. */
bool rb_js_order_hash(const struct rb_js_consumer *consumer, uint64_t seq, uint64_t *ret_hash);
/** As rb_msgstore_cursor_find() with the consumer's filters; takes a step at least. */
bool rb_js_order_find(struct rb_js_consumer *consumer, uint64_t from, uint32_t *steps,
                      uint64_t *ret_seq);
/** Applies the holding of `count` messages from `seq` on. */
void rb_js_held_add(struct rb_js_consumer *consumer, uint64_t seq, uint64_t count);
/** Applies a first delivery. */
void rb_js_held_delivered(struct rb_js_consumer *consumer, uint64_t seq);
/** True if the log says that this message, which is below its next_seq, is held. */
bool rb_js_held_has(const struct rb_js_consumer *consumer, uint64_t seq);
/** Call when the store may lack held messages unnoticed: rb_js_held_count() counts them anew. */
void rb_js_held_doubt(struct rb_js_consumer *consumer);
/** False: call again with the next slice. */
bool rb_js_held_count(struct rb_js_consumer *consumer, uint32_t *steps);

/* order.c */

/** Makes the leader's view from what commands say, if it has none. False: call again with the next slice. */
bool rb_js_order_open(struct rb_js_consumer *consumer, uint32_t *steps);
void rb_js_order_shut(struct rb_js_consumer *consumer);
/** Gives a run its steps, and moves the ack floor. */
void rb_js_order_begin(struct rb_js_consumer *consumer);
/** The oldest message that may be delivered for the first time; 0: none, or none was found in this run. */
uint64_t rb_js_order_next(struct rb_js_consumer *consumer);
/** That message was sent. Call it before next_seq moves. */
void rb_js_order_delivered(struct rb_js_consumer *consumer, uint64_t seq);
/** Call before an entry leaves the table of unacked messages: its key goes on. */
void rb_js_order_settled(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry);
/** The consumer sequence of an entry of any consumer, also if its message was just removed. 0: not known. */
uint64_t rb_js_order_first_delivery(const struct rb_js_consumer *consumer,
                                    const struct rb_js_unacked_entry *entry);
/** The leader's part of rb_js_order_removed(). */
void rb_js_order_forget(struct rb_js_consumer *consumer, uint64_t seq, uint64_t hash);
/** True if each message that is left waits for an earlier one of its key. */
bool rb_js_order_blocked(const struct rb_js_consumer *consumer);
/** Brings the consumer sequence of the ack floor up to date, which takes a step for each unacked message. */
void rb_js_order_show_floor(struct rb_js_consumer *consumer);
