/* queues.c - which of the deliveries that wait is next, and what time does to them.
 *
 * 1. Subscriptions take turns. But when a session resumes, its own consumers' messages leave in the order of the
 *    stream, until those that were waiting have come. A consumer that brings nothing for a tick holds up no other.
 * 2. JetStream gives a shared subscription's message to another member after ack_wait. While the client works through
 *    its messages, the session renews that time. When the client has stopped, it gives back those that wait.
 */
#include "mqtt/session/session.h"

#include "base/steps.h"
#include "core/conn/stall.h"

#define PUMP_MAX 512u   /* deliveries of one call */
#define RENEW_MAX 2048u /* likewise */
#define TICK_NS (1000 * RB_MQTT_MS_NS)

static uint64_t ack_wait_ns(const struct rb_mqtt_session *session)
{
    return rb_mqtt_ack_wait_ns(rb_mqtt_options(session->mqtt->core));
}

void rb_mqtt_queues_watch(struct rb_mqtt_session *session)
{
    struct rb_core *core = session->mqtt->core;
    if (!rb_timer_armed(&session->queue_timer.timer)) {
        const uint64_t part_ns = ack_wait_ns(session) / 4;
        rb_wheel_arm(&core->wheel, &session->queue_timer.timer,
                     core->now_ns + (part_ns < TICK_NS ? part_ns : TICK_NS));
    }
}

/* Invariant 1 */

/* Twice the sequence of its next stored message; one more if that has yet to come. UINT64_MAX: it has none. */
static uint64_t rank_of(const struct rb_mqtt_sub *sub)
{
    if (sub->group.len > 0) {
        return UINT64_MAX;
    }
    if (!rb_list_empty(&sub->queue)) {
        return 2 * RB_CONTAINER(sub->queue.next, struct rb_mqtt_delivery, link)->seq;
    }
    return rb_mqtt_sub_awaits(sub) ? 2 * (sub->consumer->last_seq + 1) + 1 : UINT64_MAX;
}

/* Returns the sequence up to which the subscription with the lowest rank may send, and sets that one. */
static uint64_t find_first(const struct rb_mqtt_session *session, struct rb_mqtt_sub **ret_first)
{
    uint64_t lowest = UINT64_MAX, second = UINT64_MAX;
    RB_LIST_EACH (struct rb_mqtt_sub, sub, &session->backlog, backlog_link) {
        const uint64_t rank = rank_of(sub);
        if (rank < lowest) {
            second = lowest;
            lowest = rank;
            *ret_first = sub;
        } else if (rank < second) {
            second = rank;
        }
    }
    return second == UINT64_MAX ? UINT64_MAX : second / 2;
}

static void merge(struct rb_mqtt_session *session, uint32_t *left)
{
    const uint32_t search_steps = (uint32_t)rb_list_count(&session->backlog) / 64;
    for (uint32_t before = 0; *left > 0 && *left != before;) {
        struct rb_mqtt_sub *first = NULL;
        const uint64_t last_seq = find_first(session, &first);
        if (last_seq == UINT64_MAX) { /* one is left at most */
            session->merges = false;
            rb_mqtt_wake(session);
            return;
        }
        before = *left;
        if (!rb_mqtt_drain(first, last_seq, left)) {
            return;
        }
        *left -= *left == before || *left < search_steps ? 0 : search_steps;
    }
    rb_mqtt_queues_watch(session);
}

static void pump(struct rb_mqtt_session *session)
{
    uint32_t left = PUMP_MAX;
    if (!session->accepted ||
        (rb_list_empty(&session->backlog) && rb_list_empty(&session->outbox) && !session->merges)) {
        return;
    }
    const bool was_due = rb_mqtt_retained_due(session);
    rb_mqtt_flush_outbox(session, &left);
    RB_LIST_EACH_SAFE (struct rb_mqtt_sub, sub, &session->backlog, backlog_link) {
        const uint32_t before = left;
        if (!rb_mqtt_drain(sub, session->merges && sub->group.len == 0 ? 0 : UINT64_MAX, &left)) {
            if (left != before) { /* the others are next */
                rb_list_remove(&sub->backlog_link);
                rb_list_append(&session->backlog, &sub->backlog_link);
            }
            break;
        }
    }
    if (session->merges) {
        merge(session, &left);
    }
    rb_steps_take(PUMP_MAX - left);
    if (left == 0 || (!was_due && rb_mqtt_retained_due(session))) {
        rb_mqtt_wake(session);
    }
}

void rb_mqtt_pump(struct rb_mqtt_session *session)
{
    pump(session);
    if (rb_mqtt_is_open(session)) {
        rb_stall_review(session->conn);
    }
}

/* Invariant 2 */

static bool is_shared(const struct rb_mqtt_delivery *delivery)
{
    return delivery->sub != NULL && delivery->sub->group.len > 0 && !delivery->acked;
}

/* True: the list has a delivery of a shared subscription. */
static bool renew(struct rb_mqtt_session *session, struct rb_list *list, uint32_t *left)
{
    const bool stopped = session->mqtt->core->now_ns >= session->progress_ns + ack_wait_ns(session);
    bool found = false;
    RB_LIST_EACH_SAFE (struct rb_mqtt_delivery, delivery, list, link) {
        /* A client of 3.1.1 is to get one again that it does not acknowledge. */
        const bool sent = delivery->state == RB_MQTT_SENT;
        if (!is_shared(delivery) || (sent && (stopped || session->version != RB_MQTT_V5))) {
            continue;
        }
        found = true;
        if (*left == 0 || delivery->renewal == session->renewal) {
            continue;
        }
        --*left;
        delivery->renewal = session->renewal;
        if (stopped) {
            rb_mqtt_delivery_put_back(delivery, false);
        } else {
            rb_mqtt_delivery_tell(delivery, RB_S("+WPI"));
        }
    }
    return found;
}

void rb_mqtt_queues_step(struct rb_mqtt_session *session)
{
    const uint64_t now_ns = session->mqtt->core->now_ns;
    uint32_t left = RENEW_MAX;
    if (!session->ticked || !rb_mqtt_is_open(session)) {
        return;
    }
    if (now_ns >= session->renewal_ns) {
        session->renewal_ns = now_ns + ack_wait_ns(session) / 4;
        session->renewal++;
    }
    bool goes_on = renew(session, &session->flights, &left);
    goes_on |= renew(session, &session->outbox, &left);
    RB_LIST_EACH (struct rb_mqtt_sub, sub, &session->backlog, backlog_link) {
        goes_on |= sub->group.len > 0 && renew(session, &sub->queue, &left);
    }
    rb_steps_take(RENEW_MAX - left);
    session->ticked = left == 0;
    if (session->ticked) {
        rb_mqtt_wake(session);
    } else if (goes_on) {
        rb_mqtt_queues_watch(session);
    }
}

void rb_mqtt_queues_tick(struct rb_mqtt_timer *timer)
{
    struct rb_mqtt_session *session = RB_CONTAINER(timer, struct rb_mqtt_session, queue_timer);
    RB_LIST_EACH (struct rb_mqtt_sub, sub, &session->backlog, backlog_link) {
        if (session->accepted && !session->arrived && rb_list_empty(&sub->queue) &&
            rb_mqtt_sub_awaits(sub)) {
            sub->consumer->awaited = 0;
        }
    }
    session->arrived = false;
    session->ticked = true;
    rb_mqtt_wake(session);
}
