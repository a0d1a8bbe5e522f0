/* redeliver.c - the leader queues refused and overdue messages for redelivery, or gives them up. */
#include "js/delivery/delivery_inside.h"

#define OVERDUE_MAX 1024u /* messages queued in one turn; more than a consumer delivers */

void rb_js_consumer_restart_ack_wait(struct rb_js_consumer *consumer,
                                     struct rb_js_unacked_entry *entry)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    rb_js_unacked_touch(&consumer->applied.unacked, entry, consumer->config, js->wall_ns);
    rb_js_consumer_arm(consumer, js->now_ns + rb_js_ack_wait_ns(consumer->config, entry->count));
}

/* Gives up a message that was delivered max_deliver times. False: refused for now. */
static bool give_up(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    uint64_t seq = entry->seq;
    uint32_t count = entry->count;
    if (!(consumer->dead_letter_stream.len > 0
              ? rb_js_dead_propose(consumer, entry, false, RB_S(""))
              : rb_js_consumer_spend(consumer, entry))) {
        return false;
    }
    rb_js_consumer_advise(consumer, "ADVISORY.CONSUMER.MAX_DELIVERIES",
                          "io.nats.jetstream.advisory.v1.max_deliver",
                          &(struct rb_js_advisory_facts){
                              .numbers = { { "stream_seq", seq }, { "deliveries", count } } });
    return true;
}

static bool may_deliver_again(const struct rb_js_consumer *consumer,
                              const struct rb_js_unacked_entry *entry)
{
    int64_t max = consumer->config->max_deliver;
    return max <= 0 || (int64_t)entry->count < max;
}

void rb_js_consumer_queue_again(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    bool again = may_deliver_again(consumer, entry);
    if (rb_js_unacked_removed(entry)) {
        rb_js_consumer_done_with(consumer, entry->seq);
    } else if (again && rb_js_unacked_queue(&consumer->applied.unacked, entry->seq)) {
        entry->flags |= RB_JS_UNACKED_QUEUED;
        rb_js_consumer_ready(consumer);
        /* memory was refused: the message waits once more */
    } else if (again || !give_up(consumer, entry)) {
        rb_js_consumer_restart_ack_wait(consumer, entry);
    }
}

bool rb_js_consumer_give_up_queued(struct rb_js_consumer *consumer,
                                   struct rb_js_unacked_entry *first)
{
    if (may_deliver_again(consumer, first)) {
        return false;
    }
    rb_js_unacked_queue_pop(&consumer->applied.unacked);
    first->flags = (uint8_t)(first->flags & ~RB_JS_UNACKED_QUEUED);
    rb_js_consumer_queue_again(consumer, first);
    return true;
}

void rb_js_consumer_expire_all(struct rb_js_consumer *consumer)
{
    consumer->applied.unacked.queue_len = 0; /* those that it has must not overtake older ones */
    consumer->leader->again_from = 1;
    rb_js_consumer_arm(consumer, rb_js_consumer_js(consumer)->now_ns);
}

/* Continues with expiring all unacked messages. False: the rest follows in the next turn. */
static bool expire_some(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_unacked_entry *entry;
    uint32_t before = consumer->applied.unacked.queue_len, count = 0;
    while (count < OVERDUE_MAX &&
           (entry = rb_js_unacked_from(&consumer->applied.unacked, leader->again_from)) != NULL) {
        rb_js_steps_take(consumer->stream, 1);
        leader->again_from = entry->seq + 1;
        if ((entry->flags & (RB_JS_UNACKED_ACKING | RB_JS_UNACKED_DEAD)) == 0) {
            rb_js_consumer_queue_again(consumer, entry);
        }
        count++;
    }
    rb_js_unacked_queue_sort(&consumer->applied.unacked,
                             consumer->applied.unacked.queue_len - before);
    if (count < OVERDUE_MAX) {
        leader->again_from = 0;
        rb_js_consumer_ready(consumer);
    }
    return leader->again_from == 0;
}

uint64_t rb_js_consumer_overdue(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    struct rb_js *js = rb_js_consumer_js(consumer);
    uint64_t due_ns = UINT64_MAX;
    uint32_t queued = 0;
    if (consumer->leader->again_from != 0 && !expire_some(consumer)) {
        return js->now_ns;
    }
    if (consumer->config->ack_wait == 0 || consumer->config->ack_policy == RB_JS_ACK_FLOW_CONTROL) {
        return UINT64_MAX;
    }
    struct rb_js_unacked_entry *entry;
    for (uint32_t count = 0; (entry = rb_js_unacked_overdue(&applied->unacked, consumer->config,
                                                            js->wall_ns, &due_ns)) != NULL;) {
        rb_js_steps_take(consumer->stream, 1);
        if ((entry->flags & RB_JS_UNACKED_ACKING) != 0) {
            /* The ack is on its way to the disk. If the log refuses it, the ack wait runs again.
             * That must not end within this loop, also with a backoff of 0. */
            rb_js_unacked_touch(&applied->unacked, entry, consumer->config, js->wall_ns + 1);
            continue;
        }
        if ((entry->flags & RB_JS_UNACKED_DEAD) == 0 || rb_js_dead_overdue(consumer, entry)) {
            uint32_t before = applied->unacked.queue_len;
            entry->flags = (uint8_t)(entry->flags & ~RB_JS_UNACKED_QUEUED);
            rb_js_consumer_queue_again(consumer, entry);
            queued += applied->unacked.queue_len - before;
        }
        if (++count == OVERDUE_MAX) {
            due_ns = js->wall_ns; /* the rest with the next turn */
            break;
        }
    }
    rb_js_unacked_queue_sort(&applied->unacked, queued);
    if (due_ns == UINT64_MAX) {
        return UINT64_MAX;
    }
    return js->now_ns + (due_ns > js->wall_ns ? due_ns - js->wall_ns : 0);
}
