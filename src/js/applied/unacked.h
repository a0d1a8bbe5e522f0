/* unacked.h - messages that a consumer delivered and that wait for an ack, by stream
 * sequence, and the search for overdue ones.
 *
 * First deliveries ascend, so the table is an array in that order: an ack finds its entry by
 * calculation if sequences are dense, else by binary search. First deliveries that nothing touched
 * since are in order of time as well; a mark walks along them. Messages that were delivered again,
 * refused with a delay or prolonged are in a heap by time. So the search visits only overdue
 * messages and one that is not.
 *
 * The leader delivers before the log has the delivery. So an entry has two views: `count` and
 * `time_ns` are the leader's own, and the logged ones are what applied commands say, equal on each
 * replica. Entries that the log does not have yet are the last ones, except with order per key, where a
 * first delivery may be below earlier ones.
 */
#pragma once

#include <stdint.h>

#include "js/applied/spent.h"
#include "js/doc/config.h"
#include "js/stream/heap.h"
#include "ringbus/mem.h"

enum rb_js_unacked_flags {
    RB_JS_UNACKED_GONE = 1,     /* acked; the entry is reused later */
    RB_JS_UNACKED_ODD = 2,      /* the time is in the heap */
    RB_JS_UNACKED_QUEUED = 4,   /* overdue or refused: waits for redelivery */
    RB_JS_UNACKED_ACKING = 8,   /* an ack was proposed; no redelivery meanwhile */
    RB_JS_UNACKED_DEAD = 16,    /* it is a dead letter (letters.h); no redelivery either */
    RB_JS_UNACKED_DELAYED = 32, /* a NAK has put it off */
    /* Where this server has delivered it (js/delivery/ack_owner.h): */
    RB_JS_UNACKED_NEAR = 64, /* to a client of this cluster or super-cluster */
    RB_JS_UNACKED_FAR = 128, /* across a leaf node link */
};
struct rb_js_unacked_entry {
    uint64_t seq, consumer_seq; /* of the stream; of the message's first delivery */
    uint64_t time_ns;           /* wall; of the last delivery, moved by a delay */
    uint64_t logged_ns;         /* the same in the log (times.c) */
    uint32_t count;             /* deliveries */
    uint32_t unlogged : 24;     /* of these, not in the log yet */
    uint32_t flags : 8;
};
/**
 * With order per key, an entry outlives its message until the worker answers or the ack wait ends. `consumer_seq` then
 * has this bit and the hash of the key. Releases up to 0.3.0 read that as a message which the store has lost.
 */
#define RB_JS_REMOVED_KEY (UINT64_C(1) << 63)
static inline bool rb_js_unacked_removed(const struct rb_js_unacked_entry *entry)
{
    return (entry->consumer_seq & RB_JS_REMOVED_KEY) != 0;
}
/** In the time of an unacked message: the other bits say when it is due, not when its ack wait began. */
#define RB_JS_DUE_AT (UINT64_C(1) << 63)
static inline uint64_t rb_js_due_at(uint64_t due_ns)
{
    return due_ns < RB_JS_DUE_AT ? RB_JS_DUE_AT | due_ns : UINT64_MAX;
}
/** Ack wait of a message after so many deliveries. */
uint64_t rb_js_ack_wait_ns(const struct rb_js_consumer_config *config, uint32_t count);

struct rb_js_unacked_table {
    struct rb_budget *budget;
    uint64_t *state_bytes; /* of its stream, in which half of `entries` counts; may be NULL */
    struct rb_js_unacked_entry *entries;
    uint32_t begin, end, cap;
    uint32_t live;   /* entries without GONE */
    uint32_t logged; /* of these, known to the log */
    uint32_t again;  /* of these, delivered more than once */
    uint32_t acking; /* of these, with ACKING */
    uint32_t walked; /* entries before this were checked, or are ODD */
    struct rb_js_heap heap;
    bool heap_short; /* memory was refused: to be rebuilt at the next search */
    struct rb_js_spent_set spent;
    uint64_t *queue; /* ring of sequences that wait for redelivery */
    uint32_t queue_head, queue_len, queue_cap;
};

void rb_js_unacked_init(struct rb_js_unacked_table *table, struct rb_budget *budget);
/** Forgets everything, and frees its memory. */
void rb_js_unacked_clear(struct rb_js_unacked_table *table);
/** NULL: not in the table. Valid until the next add. */
struct rb_js_unacked_entry *rb_js_unacked_find(const struct rb_js_unacked_table *table,
                                               uint64_t seq);
/** Makes space for one more entry; false: memory refused. */
bool rb_js_unacked_reserve(struct rb_js_unacked_table *table);
/** The bytes that this would add to a table that has entries. */
static inline uint64_t rb_js_unacked_growth(const struct rb_js_unacked_table *table)
{
    return table->end == table->cap && table->live > table->cap / 2
               ? table->cap * sizeof(*table->entries)
               : 0;
}
/**
 * Adds a message that the log does not have yet. Space was reserved. If `seq` is not above all others, call
 * rb_js_unacked_touch() or rb_js_unacked_reorder() before the next search.
 */
struct rb_js_unacked_entry *rb_js_unacked_add(struct rb_js_unacked_table *table, uint64_t seq,
                                              uint64_t consumer_seq, uint64_t time_ns,
                                              uint32_t count);
/** The log has `count` deliveries of the message, the last one at `time_ns`. */
void rb_js_unacked_log(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry,
                       uint32_t count, uint64_t time_ns);
/** Deliveries that the log has; 0: none. */
static inline uint32_t rb_js_unacked_logged(const struct rb_js_unacked_entry *entry)
{
    return entry->count - entry->unlogged;
}
/** The logged entry with the lowest sequence; NULL: none. Not with order per key. */
const struct rb_js_unacked_entry *
rb_js_unacked_first_logged(const struct rb_js_unacked_table *table);
/**
 * Forgets what the log does not have: deliveries, delays, marks. Call rb_js_unacked_reorder()
 * before the next search.
 */
void rb_js_unacked_follow(struct rb_js_unacked_table *table);
/**
 * True if no entry waits in order of time; then the timer may be armed for a later entry than the
 * next that is added.
 */
static inline bool rb_js_unacked_walked(const struct rb_js_unacked_table *table)
{
    return table->walked == table->end;
}
void rb_js_unacked_drop(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry);
/** The entry with the lowest sequence; NULL: none. */
struct rb_js_unacked_entry *rb_js_unacked_first(const struct rb_js_unacked_table *table);
/** The first entry at or above `seq`; NULL: none. */
struct rb_js_unacked_entry *rb_js_unacked_from(const struct rb_js_unacked_table *table,
                                               uint64_t seq);
/** The entry after `entry`; NULL: none. */
struct rb_js_unacked_entry *rb_js_unacked_after(const struct rb_js_unacked_table *table,
                                                const struct rb_js_unacked_entry *entry);
/** Counts deliveries that the log does not have yet. */
void rb_js_unacked_redelivered(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry,
                               uint32_t count);
/** Restarts the ack wait of an entry at `time_ns` (wall). */
void rb_js_unacked_touch(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry,
                         const struct rb_js_consumer_config *config, uint64_t time_ns);
/**
 * Returns an entry that is overdue at `wall_ns`, after setting QUEUED. NULL: none, and *ret_due_ns
 * is the time when one will be (wall; UINT64_MAX: never).
 */
struct rb_js_unacked_entry *rb_js_unacked_overdue(struct rb_js_unacked_table *table,
                                                  const struct rb_js_consumer_config *config,
                                                  uint64_t wall_ns, uint64_t *ret_due_ns);
/**
 * Call after ack waits changed (configuration) or entries were loaded: finds the order of time
 * anew.
 */
void rb_js_unacked_reorder(struct rb_js_unacked_table *table);

/** Queues a message for redelivery, after the others. False: memory refused. */
bool rb_js_unacked_queue(struct rb_js_unacked_table *table, uint64_t seq);
/** Sorts the last `count` sequences of the queue. */
void rb_js_unacked_queue_sort(struct rb_js_unacked_table *table, uint32_t count);
/**
 * The next queued message that is still unacked and not being acked; it stays at the head of the
 * queue. NULL: none.
 */
struct rb_js_unacked_entry *rb_js_unacked_queue_peek(struct rb_js_unacked_table *table);
void rb_js_unacked_queue_pop(struct rb_js_unacked_table *table);
