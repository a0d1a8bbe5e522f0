/* settle.c - effects of acks: on the table of unacked messages, the ack floor, and the
 * stream, which may remove the message.
 *
 * An ACKED command moves the applied positions and those that clients see. Acks of a volatile
 * consumer move only the latter, since no command follows them.
 */
#include "base/number.h"
#include "js/applied/held.h"
#include "js/applied/letters.h"
#include "js/applied/progress.h"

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
        floor->stream_seq = rb_max(next.stream_seq, floor->stream_seq);
    }
}

void rb_js_consumer_move_floor(struct rb_js_consumer *consumer, uint64_t consumer_seq, bool logged)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    if (applied->held != NULL) { /* the leader finds the floor, and logs it with its deliveries */
        if (logged && applied->unacked.logged == 0 && applied->held->keys.held == 0) {
            applied->ack_floor.consumer_seq = applied->delivered.consumer_seq;
            applied->ack_floor.stream_seq = applied->delivered.stream_seq;
        }
        consumer->ack_floor = consumer->opened ? consumer->ack_floor : applied->ack_floor;
        return;
    }
    move(&consumer->ack_floor, &consumer->delivered, rb_js_unacked_first(&applied->unacked),
         consumer_seq);
    if (logged) {
        move(&applied->ack_floor, &applied->delivered,
             rb_js_unacked_first_logged(&applied->unacked), consumer_seq);
    }
}

void rb_js_consumer_end_unacked(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                                bool settled)
{
    const bool dead = (entry->flags & RB_JS_UNACKED_DEAD) != 0;
    if (consumer->opened &&
        (dead || consumer->applied.held != NULL || rb_js_unacked_removed(entry))) {
        consumer->on_unacked_end(consumer, entry, settled);
    }
    if (dead) {
        rb_js_dead_remove(consumer, rb_js_dead_find(consumer, entry->seq));
    }
    if (settled || !rb_js_unacked_removed(entry)) {
        rb_js_unacked_drop(&consumer->applied.unacked, entry);
    }
}

static void settle_one(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry != NULL) {
        uint64_t consumer_seq = entry->consumer_seq;
        bool logged = rb_js_unacked_logged(entry) > 0;
        rb_js_consumer_end_unacked(consumer, entry, true);
        rb_js_consumer_move_floor(consumer, consumer_seq, logged);
    } else if (!rb_js_spent_remove(&consumer->applied.unacked.spent, seq)) {
        return;
    }
    rb_js_stream_acked(consumer->stream, consumer, seq);
}

/* Settles all messages up to `seq`. False: there are more than `steps` allowed; the effect so far
 * stays. */
static bool settle_all(struct rb_js_consumer *consumer, uint64_t seq, bool logged, uint32_t *steps)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    struct rb_js_consumer_position *floors[] = { &consumer->ack_floor, &applied->ack_floor };
    struct rb_js_unacked_entry *entry;
    const struct rb_js_spent *spent;
    uint64_t consumer_seq = 0, acked = 0;
    for (; (entry = rb_js_unacked_first(&applied->unacked)) != NULL && entry->seq <= seq &&
           *steps > 0;
         (*steps)--) {
        rb_js_steps_take(consumer->stream, 1);
        acked = entry->seq;
        consumer_seq = rb_max(entry->consumer_seq, consumer_seq);
        rb_js_unacked_drop(&applied->unacked, entry);
        rb_js_stream_acked(consumer->stream, consumer, acked);
    }
    for (; (spent = rb_js_spent_from(&applied->unacked.spent, 0)) != NULL && spent->seq <= seq &&
           *steps > 0;
         (*steps)--) {
        uint64_t given_up = spent->seq;
        rb_js_steps_take(consumer->stream, 1);
        (void)rb_js_spent_remove(&applied->unacked.spent, given_up);
        rb_js_stream_acked(consumer->stream, consumer, given_up);
    }
    bool done = (entry == NULL || entry->seq > seq) && (spent == NULL || spent->seq > seq);
    acked = done ? seq : acked;
    for (int i = 0; i <= (int)logged; i++) {
        struct rb_js_consumer_position *floor = floors[i];
        if (acked > floor->stream_seq) {
            floor->stream_seq = acked;
            floor->consumer_seq = rb_max(consumer_seq, floor->consumer_seq);
        }
        if (done && (i == 0 ? entry : rb_js_unacked_first_logged(&applied->unacked)) == NULL) {
            /* also past redeliveries */
            move(floor, i == 0 ? &consumer->delivered : &applied->delivered, NULL, 0);
        }
    }
    return done;
}

static void settle_spent(struct rb_js_consumer *consumer, uint64_t seq, uint32_t count)
{
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry == NULL) {
        return;
    }
    if (!rb_js_unacked_removed(entry) &&
        !rb_js_spent_put(&consumer->applied.unacked.spent, seq, count)) {
        rb_js_consumer_go_offline(consumer);
        return;
    }
    rb_js_consumer_end_unacked(consumer, entry, true);
}

enum rb_js_settled rb_js_consumer_settle(struct rb_js_consumer *consumer,
                                         const struct rb_js_range *range, uint64_t time_ns,
                                         bool logged, uint32_t *steps)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    uint64_t last = range->seq + range->len - 1;
    if (logged && last > applied->delivered.stream_seq) { /* the log has lost the delivery */
        rb_js_applied_adopt(consumer, last + 1, time_ns);
    }
    const struct rb_js_consumer_position *delivered =
        logged ? &applied->delivered : &consumer->delivered;
    if (last > delivered->stream_seq) {
        if (range->seq > delivered->stream_seq) {
            return RB_JS_SETTLED_NONE;
        }
        last = delivered->stream_seq;
    }
    for (uint64_t seq = range->seq; seq <= last; seq++) {
        switch (range->op) {
        case RB_JS_RANGE_ALL:
            if (!settle_all(consumer, seq, logged, steps)) {
                return RB_JS_SETTLED_PART;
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
    return RB_JS_SETTLED;
}

void rb_js_consumer_drop(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    const uint64_t consumer_seq = entry->consumer_seq;
    const bool logged = rb_js_unacked_logged(entry) > 0, stays = rb_js_unacked_removed(entry);
    rb_js_consumer_end_unacked(consumer, entry, false);
    if (stays) {
        return;
    }
    rb_js_consumer_move_floor(consumer, consumer_seq, logged);
    /* The removal counts as an ack at the command's time. */
    const int64_t time_ns = (int64_t)consumer->stream->clock_ns;
    struct rb_js_consumer_position *floors[] = { &consumer->ack_floor,
                                                 &consumer->applied.ack_floor };
    for (int i = 0; i <= (int)logged; i++) {
        floors[i]->last_ns = time_ns > floors[i]->last_ns ? time_ns : floors[i]->last_ns;
    }
}
