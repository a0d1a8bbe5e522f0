/* sweep.c - after many messages were removed at once, a consumer drops them from its tables, in slices. */
#include "js/applied/shared.h"

/* Drops unacked messages that the store no longer has. False: again with the next slice. */
static bool drop_unacked(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_unacked_entry *entry;
    while ((entry = rb_js_unacked_from(&consumer->applied.unacked,
                                       consumer->applied.sweep.seq + 1)) != NULL) {
        if (!rb_js_count_step(consumer->stream, steps)) {
            return false;
        }
        consumer->applied.sweep.seq = entry->seq;
        if (!rb_msgstore_has(consumer->stream->store, entry->seq)) {
            rb_js_consumer_drop(consumer, entry);
        }
    }
    return true;
}

static bool drop_spent(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    const struct rb_js_spent *spent;
    while ((spent = rb_js_spent_from(&applied->unacked.spent, applied->sweep.seq + 1)) != NULL) {
        if (!rb_js_count_step(consumer->stream, steps)) {
            return false;
        }
        applied->sweep.seq = spent->seq;
        if (!rb_msgstore_has(consumer->stream->store, spent->seq)) {
            (void)rb_js_spent_remove(&applied->unacked.spent, applied->sweep.seq);
        }
    }
    return true;
}

static bool drop_starts(struct rb_js_consumer *consumer, uint32_t *steps)
{
    uint64_t seq;
    while ((seq = rb_js_starts_each_logged(&consumer->applied.starts,
                                           &consumer->applied.sweep.at)) != 0) {
        rb_js_steps_take(consumer->stream, 1);
        if (!rb_msgstore_has(consumer->stream->store, seq)) {
            (void)rb_js_starts_remove(&consumer->applied.starts, seq);
        }
        if ((*steps)-- == 0) {
            *steps = 0;
            return false;
        }
    }
    return true;
}

bool rb_js_applied_sweep(struct rb_js_consumer *consumer, uint32_t *steps)
{
    static bool (*const parts[])(struct rb_js_consumer *consumer,
                                 uint32_t *steps) = { drop_unacked, drop_spent, drop_starts };
    for (struct rb_js_sweep *sweep = &consumer->applied.sweep; sweep->part <= 3;
         sweep->part++, sweep->seq = 0) {
        if (!parts[sweep->part - 1](consumer, steps)) {
            return false;
        }
    }
    return true;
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

void rb_js_applied_purge(struct rb_js_consumer *consumer, uint64_t first_seq)
{
    not_before(&consumer->delivered, &consumer->ack_floor, consumer->applied.starts.left,
               first_seq);
    not_before(&consumer->applied.delivered, &consumer->applied.ack_floor,
               consumer->applied.starts.logged_left, first_seq);
    rb_js_consumer_move_floor(consumer, 0, true);
}
