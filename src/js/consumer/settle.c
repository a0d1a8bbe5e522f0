/* settle.c - effects of acks: on the table of unacked messages, the ack floor, and the
 * stream, which may remove the message.
 *
 * An ACKED command changes the leader's view and the state that commands made. Acks of a volatile
 * consumer change only the view, since no command follows them.
 */
#include "js/consumer/consumer_inside.h"

/* `first`: the first message that still waits for its ack, or NULL. */
static void move(struct rb_js_consumer_position *floor,
                 const struct rb_js_consumer_position *delivered,
                 const struct rb_js_unacked_entry *first, uint64_t consumer_seq)
{
    struct rb_js_consumer_position next = *delivered;
    if (first != NULL && consumer_seq != 0 && consumer_seq != floor->consumer_seq + 1) {
        return;
    }
    if (first != NULL) {
        next.consumer_seq = first->consumer_seq - 1;
        next.stream_seq = first->seq - 1;
    }
    if (next.consumer_seq > floor->consumer_seq) {
        floor->consumer_seq = next.consumer_seq;
        floor->stream_seq =
            next.stream_seq > floor->stream_seq ? next.stream_seq : floor->stream_seq;
    }
}

void rb_js_consumer_move_floor(struct rb_js_consumer *consumer, uint64_t consumer_seq, bool logged)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    if (in->order != NULL) { /* the leader finds the floor, and logs it with its deliveries */
        if (logged && in->unacked.logged == 0 && in->order->logged.held == 0) {
            in->applied.ack_floor.consumer_seq = in->applied.delivered.consumer_seq;
            in->applied.ack_floor.stream_seq = in->applied.delivered.stream_seq;
        }
        consumer->ack_floor = in->opened ? consumer->ack_floor : in->applied.ack_floor;
        return;
    }
    move(&consumer->ack_floor, &consumer->delivered, rb_js_unacked_first(&in->unacked),
         consumer_seq);
    if (logged) {
        move(&in->applied.ack_floor, &in->applied.delivered,
             rb_js_unacked_first_logged(&in->unacked), consumer_seq);
    }
}

/* The message waits for no ack any more. */
static void drop_settled(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    if (consumer->inside->order != NULL) {
        rb_js_order_settled(consumer, entry);
    }
    rb_js_dead_end(consumer, entry, true);
    rb_js_unacked_drop(&consumer->inside->unacked, entry);
}

static void settle_one(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&in->unacked, seq);
    if (entry != NULL) {
        uint64_t consumer_seq = entry->consumer_seq;
        bool logged = rb_js_unacked_logged(entry) > 0;
        drop_settled(consumer, entry);
        rb_js_consumer_move_floor(consumer, consumer_seq, logged);
    } else if (!rb_js_spent_remove(&in->unacked.spent, seq)) {
        return;
    }
    rb_js_stream_acked(consumer->stream, consumer, seq);
}

/* Settles all messages up to `seq`. False: there are more than `steps` allowed; the effect so far
 * stays. */
static bool settle_all(struct rb_js_consumer *consumer, uint64_t seq, bool logged, uint32_t *steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_consumer_position *floors[] = { &consumer->ack_floor, &in->applied.ack_floor };
    struct rb_js_unacked_entry *entry;
    const struct rb_js_spent *spent;
    uint64_t consumer_seq = 0, acked = 0;
    for (; (entry = rb_js_unacked_first(&in->unacked)) != NULL && entry->seq <= seq && *steps > 0;
         (*steps)--) {
        rb_js_steps_take(consumer->stream, 1);
        acked = entry->seq;
        consumer_seq = entry->consumer_seq > consumer_seq ? entry->consumer_seq : consumer_seq;
        rb_js_unacked_drop(&in->unacked, entry);
        rb_js_stream_acked(consumer->stream, consumer, acked);
    }
    for (; (spent = rb_js_spent_from(&in->unacked.spent, 0)) != NULL && spent->seq <= seq &&
           *steps > 0;
         (*steps)--) {
        uint64_t given_up = spent->seq;
        rb_js_steps_take(consumer->stream, 1);
        (void)rb_js_spent_remove(&in->unacked.spent, given_up);
        rb_js_stream_acked(consumer->stream, consumer, given_up);
    }
    bool done = (entry == NULL || entry->seq > seq) && (spent == NULL || spent->seq > seq);
    acked = done ? seq : acked;
    for (int i = 0; i <= (int)logged; i++) {
        struct rb_js_consumer_position *floor = floors[i];
        if (acked > floor->stream_seq) {
            floor->stream_seq = acked;
            floor->consumer_seq =
                consumer_seq > floor->consumer_seq ? consumer_seq : floor->consumer_seq;
        }
        if (done && (i == 0 ? entry : rb_js_unacked_first_logged(&in->unacked)) == NULL) {
            /* also past redeliveries */
            move(floor, i == 0 ? &consumer->delivered : &in->applied.delivered, NULL, 0);
        }
    }
    return done;
}

static void settle_spent(struct rb_js_consumer *consumer, uint64_t seq, uint32_t count)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&in->unacked, seq);
    if (entry == NULL) {
        return;
    }
    if (!rb_js_unacked_removed(entry) && !rb_js_spent_put(&in->unacked.spent, seq, count)) {
        rb_js_consumer_go_offline(consumer);
        return;
    }
    drop_settled(consumer, entry);
}

bool rb_js_consumer_settle(struct rb_js_consumer *consumer, const struct rb_js_range *range,
                           uint64_t time_ns, bool logged, uint32_t *steps)
{
    struct rb_js_consumer_applied *applied = &consumer->inside->applied;
    uint64_t last = range->seq + range->len - 1;
    if (logged && last > applied->delivered.stream_seq) { /* the log has lost the delivery */
        rb_js_applied_adopt(consumer, last + 1, time_ns);
    }
    const struct rb_js_consumer_position *delivered =
        logged ? &applied->delivered : &consumer->delivered;
    if (last > delivered->stream_seq) {
        if (range->seq > delivered->stream_seq) {
            return true; /* an ack of messages that this consumer never delivered */
        }
        last = delivered->stream_seq;
    }
    for (uint64_t seq = range->seq; seq <= last; seq++) {
        switch (range->op) {
        case RB_JS_RANGE_ALL:
            if (!settle_all(consumer, seq, logged, steps)) {
                return false;
            }
            break;
        case RB_JS_RANGE_SPENT:
            settle_spent(consumer, seq, (uint32_t)range->count);
            break;
        default:
            settle_one(consumer, seq);
            break;
        }
    }
    if (range->op != RB_JS_RANGE_SPENT) {
        consumer->ack_floor.last_ns = (int64_t)time_ns;
        applied->ack_floor.last_ns = logged ? (int64_t)time_ns : applied->ack_floor.last_ns;
    }
    consumer->inside->silent |= !logged;
    if (consumer->inside->opened && rb_js_consumer_could_run(consumer)) {
        rb_js_consumer_ready(consumer);
    }
    return true;
}

/* The key waits for the worker that has the removed message. If none has it, the leader ends the ack wait. */
static void keep_for_key(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    const bool idle =
        (entry->flags & (RB_JS_UNACKED_QUEUED | RB_JS_UNACKED_DELAYED | RB_JS_UNACKED_DEAD)) != 0;
    rb_js_dead_end(consumer, entry, false);
    if (idle && consumer->inside->opened) {
        rb_js_unacked_touch(&consumer->inside->unacked, entry, consumer->config,
                            js->wall_ns - rb_js_pending_wait_ns(consumer->config, entry->count));
        rb_js_consumer_arm(consumer, js->now_ns);
    }
}

void rb_js_consumer_drop(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    if (rb_js_unacked_removed(entry)) {
        keep_for_key(consumer, entry);
        return;
    }
    uint64_t consumer_seq = entry->consumer_seq;
    bool logged = rb_js_unacked_logged(entry) > 0;
    rb_js_dead_end(consumer, entry, false);
    rb_js_unacked_drop(&consumer->inside->unacked, entry);
    rb_js_consumer_move_floor(consumer, consumer_seq, logged);
    rb_js_consumer_floor_touched(consumer, logged);
}
