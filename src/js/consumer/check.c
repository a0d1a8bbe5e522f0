/* check.c - the rules of a consumer's state. With slow checks they are asserted around each step. */
#include "js/consumer/consumer_inside.h"
#include "ringbus/check.h"

#ifdef RB_SLOW_CHECKS

/* Invariant 1 of life.c. */
static void check_shut(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_inside *const in = consumer->inside;
    rb_assert(rb_list_empty(&in->pulls) && in->outbox.count == 0);
    rb_assert(!rb_timer_armed(&in->alarm.timer));
    rb_assert(in->batch == NULL && in->flow == NULL && in->pin == NULL && in->watch == NULL);
    rb_assert(!in->running && !in->doomed && !in->uncounted);
}

void rb_js_check_consumer(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_inside *const in = consumer->inside;
    rb_assert(rb_js_consumer_find(consumer->stream, consumer->name) == consumer);
    rb_assert(in->config == consumer->config && in->cursor != NULL);
    rb_assert(in->filter_count == 0 || in->filter_count == in->filter_slots);
    rb_assert(in->order == NULL || consumer->stream->ordered_count > 0);
    rb_assert(consumer->ack_floor.consumer_seq <= consumer->delivered.consumer_seq);
    rb_assert(in->applied.ack_floor.consumer_seq <= in->applied.delivered.consumer_seq);
    rb_assert(in->unacked.acking <= in->unacked.live && in->unacked.logged <= in->unacked.live);
    rb_assert((in->waiting == 0) == rb_list_empty(&in->pulls));
    rb_assert(in->outbox.again_count <= in->outbox.count);
    if (!in->opened) {
        check_shut(consumer);
    }
}

#endif
