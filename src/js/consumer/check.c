/* check.c - the rules of a consumer's state. With slow checks they are asserted around each step. */
#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "ringbus/check.h"

#ifdef RB_SLOW_CHECKS

void rb_js_check_consumer(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_applied *applied = &consumer->applied;
    const struct rb_js_consumer_leader *leader = consumer->leader;
    rb_assert(rb_js_consumer_find(consumer->stream, consumer->name) == consumer);
    rb_assert(consumer->life->config == consumer->config && consumer->cursor != NULL);
    rb_assert(consumer->filter_count == 0 || consumer->filter_count == consumer->subject_count);
    rb_assert((leader->order == NULL) == (applied->held == NULL));
    rb_assert(leader->order == NULL || consumer->stream->consumers.ordered_count > 0);
    rb_assert(consumer->ack_floor.consumer_seq <= consumer->delivered.consumer_seq);
    rb_assert(applied->ack_floor.consumer_seq <= applied->delivered.consumer_seq);
    rb_assert(applied->unacked.acking <= applied->unacked.live &&
              applied->unacked.logged <= applied->unacked.live);
    rb_assert((leader->waiting == 0) == rb_list_empty(&leader->pulls));
    rb_assert(leader->outbox.again_count <= leader->outbox.count);
    if (!consumer->opened) { /* invariant 4 of delivery/leader.h */
        rb_assert(rb_list_empty(&leader->pulls) && leader->outbox.count == 0);
        rb_assert(!rb_timer_armed(&leader->alarm.timer));
        rb_assert(leader->batch == NULL && leader->flow == NULL && leader->pin == NULL &&
                  leader->watch == NULL);
        rb_assert(!leader->running && !leader->doomed && !leader->uncounted);
    }
}

#endif
