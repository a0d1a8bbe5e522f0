/* sweep.c - what a consumer makes of messages that the stream stored or removed, and which
 * ones it still needs.
 */
#include "js/consumer/consumer_inside.h"

void rb_js_consumer_stored(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    if (!in->opened || seq < in->next_seq) {
        return; /* rb_js_consumer_opened() will count it, or the message is before the start */
    }
    in->pending++;
    rb_msgstore_cursor_hint(in->cursor, seq);
    if (rb_js_consumer_could_run(consumer)) {
        rb_js_consumer_ready(consumer);
    }
}

void rb_js_consumer_removed(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    if (in->starts.logged_left > 0 && rb_js_starts_remove(&in->starts, seq)) {
        in->pending -= in->pending > 0;
        return;
    }
    if (seq >= in->next_seq) {
        in->pending -= in->pending > 0;
        return;
    }
    (void)rb_js_spent_remove(&in->unacked.spent, seq);
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&in->unacked, seq);
    if (entry != NULL) {
        rb_js_consumer_lost(consumer, entry);
    }
}

/* Drops unacked messages that the store no longer has. False: again with the next slice. */
static bool drop_unacked(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_unacked_entry *entry;
    while ((entry = rb_js_unacked_from(&in->unacked, in->sweep.seq + 1)) != NULL) {
        if ((*steps)-- == 0) {
            *steps = 0;
            return false;
        }
        rb_js_steps_take(consumer->stream, 1);
        in->sweep.seq = entry->seq;
        if (!rb_msgstore_has(consumer->stream->store, entry->seq)) {
            rb_js_consumer_drop(consumer, entry);
        }
    }
    return true;
}

static bool drop_spent(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    const struct rb_js_spent *spent;
    while ((spent = rb_js_spent_from(&in->unacked.spent, in->sweep.seq + 1)) != NULL) {
        if ((*steps)-- == 0) {
            *steps = 0;
            return false;
        }
        rb_js_steps_take(consumer->stream, 1);
        in->sweep.seq = spent->seq;
        if (!rb_msgstore_has(consumer->stream->store, spent->seq)) {
            (void)rb_js_spent_remove(&in->unacked.spent, in->sweep.seq);
        }
    }
    return true;
}

static bool drop_starts(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    uint64_t seq;
    while ((seq = rb_js_starts_each_logged(&in->starts, &in->sweep.at)) != 0) {
        rb_js_steps_take(consumer->stream, 1);
        if (!rb_msgstore_has(consumer->stream->store, seq)) {
            (void)rb_js_starts_remove(&in->starts, seq);
        }
        if ((*steps)-- == 0) {
            *steps = 0;
            return false;
        }
    }
    return true;
}

/* Begins to drop removed messages. No delivery happens until that is done and everything is counted
 * anew. */
static void begin_sweep(struct rb_js_consumer *consumer, uint64_t first_seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    in->next_seq = in->next_seq < first_seq ? first_seq : in->next_seq;
    rb_js_consumer_recount(consumer);
    in->sweep = (struct rb_js_sweep){ .part = 1 };
}

/* Moves positions to the stream's beginning. `starts`: first deliveries that are left. */
static void not_before(struct rb_js_consumer_position *delivered,
                       struct rb_js_consumer_position *floor, uint32_t starts, uint64_t first_seq)
{
    if (starts == 0 && delivered->stream_seq + 1 < first_seq) {
        delivered->stream_seq = first_seq - 1;
    }
    if (floor->stream_seq + 1 < first_seq) {
        floor->stream_seq = first_seq - 1;
    }
}

bool rb_js_consumer_purged(struct rb_js_consumer *consumer, bool moves, uint32_t *steps)
{
    static bool (*const parts[])(struct rb_js_consumer *consumer,
                                 uint32_t *steps) = { NULL, drop_unacked, drop_spent, drop_starts,
                                                      rb_js_consumer_count };
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_msgstore_state state;
    rb_msgstore_state(consumer->stream->store, &state);
    if (in->sweep.part == 0) {
        begin_sweep(consumer, state.first_seq);
    }
    for (; in->sweep.part <= 4; in->sweep.part++, in->sweep.seq = 0) {
        if (!parts[in->sweep.part](consumer, steps)) {
            return false;
        }
    }
    in->sweep.part = 0;
    if (moves) {
        not_before(&consumer->delivered, &consumer->ack_floor, in->starts.left, state.first_seq);
        not_before(&in->applied.delivered, &in->applied.ack_floor, in->starts.logged_left,
                   state.first_seq);
        rb_js_consumer_move_floor(consumer, 0, true);
    }
    if (in->opened) {
        rb_js_consumer_ready(consumer);
    }
    return true;
}

bool rb_js_consumer_holds(const struct rb_js_consumer *consumer, uint64_t seq)
{
    const struct rb_js_unacked_table *table = &consumer->inside->unacked;
    const struct rb_js_unacked_entry *entry = rb_js_unacked_find(table, seq);
    return (entry != NULL && rb_js_unacked_logged(entry) > 0) ||
           rb_js_spent_has(&table->spent, seq);
}

bool rb_js_consumer_needs(const struct rb_js_consumer *consumer, uint64_t seq)
{
    const struct rb_js_consumer_inside *in = consumer->inside;
    return seq >= in->applied.next_seq ||
           (in->starts.logged_left > 0 && rb_js_starts_has(&in->starts, seq)) ||
           rb_js_consumer_holds(consumer, seq) ||
           (in->order != NULL && rb_js_held_has(consumer, seq));
}
