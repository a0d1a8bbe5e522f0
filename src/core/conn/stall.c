/* stall.c - see stall.h. */
#include "core/conn/stall.h"

#include "base/number.h"
#include "core/conn/buffers.h"
#include "core/conn/state.h"
#include "core/gates.h"
#include "proto/subject.h"

/* nats-server's floor: one read of 64 KiB, then 10 ms of waiting. */
#define FLOOR_BYTES (64u << 10)
#define FLOOR_NS UINT64_C(10000000)
#define MAIL_BYTES (UINT64_C(2) * RB_MAIL_BYTES_MAX) /* what a turn takes, and what follows it */
#define ROUTE_BEHIND_BYTES (8u << 20)
#define LINK_ALLOWANCE_BYTES (64u << 20) /* output, socket buffers and mail of a few servers */
#define WINDOW_BYTES (1u << 20)
#define WINDOWS_ALLOWANCE_BYTES (512u << 20) /* each consumer overshoots the window a little */
#define LINE_BYTES 32                        /* of a message's line, beside its subjects */
#define ROUTE_STILL_NS UINT64_C(750000000)   /* for one send of at most RB_CONN_SEND_BYTES */

static bool stands_still(const struct rb_conn *conn)
{
    return conn->sending && conn->core->now_ns - conn->send_started_ns >= ROUTE_STILL_NS;
}

static bool takes_short_memory(const struct rb_conn *receiver, uint64_t pending)
{
    const struct rb_core *const core = receiver->core;
    return (core->buffers.pressure != RB_PRESSURE_NONE && receiver->sending) ||
           (rb_budget_is_short(core->budget, 4) && pending > rb_budget_left(core->budget) / 16);
}

/* Invariants 1 and 2, if `pending` bytes waited for the receiver. */
static enum rb_hold hold_for(const struct rb_conn *receiver, uint64_t pending)
{
    const struct rb_core *core = receiver->core;
    bool behind = pending > core->options.max_pending / 4 * 3 ||
                  (pending > RB_UNKNOWN_PENDING_MAX && takes_short_memory(receiver, pending));
    if ((receiver->client.type & RB_TYPE_LINK) != 0 &&
        (stands_still(receiver) ? pending > receiver->client.kind->pending_max(receiver) / 4 * 3
                                : behind || pending > ROUTE_BEHIND_BYTES)) {
        return RB_HOLD_STOP;
    }
    return behind ? RB_HOLD_PACE : RB_HOLD_NONE;
}

/* The write timer calls rb_stall_review(), and finds its own deadline again. */
static void review_when_still(struct rb_conn *route)
{
    struct rb_core *core = route->core;
    uint64_t deadline_ns = rb_conn_write_deadline(route);
    if (!stands_still(route) && deadline_ns > ROUTE_STILL_NS) {
        rb_wheel_arm(&core->wheel, &route->write_timer,
                     (route->sending ? route->send_started_ns : core->now_ns) + ROUTE_STILL_NS);
    }
}

/* Windows (invariant 7) */

static uint64_t window_max_bytes(const struct rb_conn *receiver)
{
    return rb_min(WINDOW_BYTES, receiver->core->options.max_pending / 4);
}

static uint64_t window_level(const struct rb_conn *receiver)
{
    return receiver->stall.window_bytes + (receiver->client.kind->queued_bytes == NULL
                                               ? 0
                                               : receiver->client.kind->queued_bytes(receiver));
}

void rb_stall_count_window(struct rb_conn *receiver, size_t bytes)
{
    struct rb_stall *const stall = &receiver->stall;
    stall->window_end = (uint32_t)rb_min(rb_conn_pending(receiver), UINT32_MAX);
    stall->window_bytes = (uint32_t)rb_min(rb_min(stall->window_bytes + bytes, stall->window_end),
                                           WINDOWS_ALLOWANCE_BYTES);
}

void rb_stall_hold_window(struct rb_conn *receiver, const struct rb_msg *msg)
{
    struct rb_gate *const gate = &receiver->stall.window_gate;
    if (rb_msg_has_window(msg) && window_level(receiver) > window_max_bytes(receiver)) {
        gate->since_ns = rb_or_default(gate->since_ns, receiver->core->now_ns);
        (void)rb_feeders_hold(receiver->core, gate, RB_HOLD_STOP, &msg->origin);
    }
}

/* The output does not say which of its bytes have a window, so they are taken to be the last ones before window_end. */
void rb_stall_sent(struct rb_conn *receiver, uint64_t bytes)
{
    struct rb_stall *const stall = &receiver->stall;
    stall->unheld_bytes -= (uint32_t)rb_min(stall->unheld_bytes, bytes);
    if (stall->window_end > 0) {
        stall->window_end = (uint32_t)rb_min(stall->window_end - rb_min(bytes, stall->window_end),
                                             rb_conn_pending(receiver));
        stall->window_bytes = (uint32_t)rb_min(stall->window_bytes, stall->window_end);
    }
}

/* A client that watches all inboxes or subjects would slow the consumers of others. A worker with a wildcard in its inbox
 * has published a pull. */
static bool only_watches(const struct rb_sub *sub)
{
    const struct rb_slice subject = rb_sublist_subject(&sub->ref);
    return (sub->conn->client.in_msgs == 0 || subject.ptr[0] == '>' || subject.ptr[0] == '*') &&
           rb_subject_has_wildcard(subject);
}

/* Publishers */

void rb_stall_review(struct rb_conn *receiver)
{
    struct rb_stall *const stall = &receiver->stall;
    if (stall->window_gate.since_ns != 0 &&
        (!rb_conn_open(receiver) || window_level(receiver) <= window_max_bytes(receiver) / 2)) {
        rb_feeders_release(receiver->core, &stall->window_gate);
        stall->window_gate.since_ns = 0;
    }
    if (stall->gate.ticket == 0 && stall->excused_bytes == 0) {
        return;
    }
    /* With a margin, or each send would open the gate. */
    const uint64_t pending = rb_conn_pending(receiver);
    const enum rb_hold hold =
        rb_conn_open(receiver) ? hold_for(receiver, pending + pending / 4) : RB_HOLD_NONE;
    if (hold == RB_HOLD_NONE) {
        stall->excused_bytes = 0;
    }
    if (stall->gate.ticket == 0) {
        return;
    }
    if (hold != (rb_gates_is_paced(stall->gate.ticket) ? RB_HOLD_PACE : RB_HOLD_STOP)) {
        /* The next message closes another, if the receiver is still behind. */
        rb_feeders_release(receiver->core, &stall->gate);
    } else if (hold == RB_HOLD_STOP) {
        review_when_still(receiver);
    }
}

static void name_publisher(struct rb_conn *receiver, enum rb_hold hold,
                           const struct rb_origin *origin)
{
    struct rb_stall *const stall = &receiver->stall;
    const uint64_t ticket = stall->gate.ticket;
    stall->count += rb_feeders_hold(receiver->core, &stall->gate, hold, origin);
    if (hold == RB_HOLD_STOP && stall->gate.ticket != ticket) {
        review_when_still(receiver);
    }
}

/* Invariant 3. Paces the connection of `origin`, unless the receiver's gate stops clients. */
static void pace_link(struct rb_conn *receiver, const struct rb_origin *origin)
{
    if (receiver->stall.gate.ticket == 0 || rb_gates_is_paced(receiver->stall.gate.ticket)) {
        name_publisher(receiver, RB_HOLD_PACE, origin);
    }
}

/* Invariant 3. */
static void hold_link(struct rb_conn *receiver, enum rb_hold hold, const struct rb_msg *msg)
{
    const struct rb_origin link = { .cid = msg->origin.cid, .shard = msg->origin.shard };
    if (msg->origin.kind == RB_ORIGIN_LEAF) {
        name_publisher(receiver, hold, &link);
    } else if (msg->origin.kind == RB_ORIGIN_GATEWAY) {
        pace_link(receiver, &link);
    }
}

/* Invariant 5. */
static void excuse(struct rb_conn *receiver, const struct rb_msg *msg, uint64_t pending)
{
    const struct rb_core_options *const options = &receiver->core->options;
    const uint64_t behind = receiver->client.kind->pending_max(receiver) / 4 * 3;
    const uint64_t most = options->shard_count * (MAIL_BYTES + options->max_payload) +
                          (msg->origin.feeder != 0 ? LINK_ALLOWANCE_BYTES : 0);
    if (pending > behind) {
        receiver->stall.excused_bytes =
            rb_max(receiver->stall.excused_bytes, rb_min(pending - behind, most));
    }
}

static size_t message_bytes(const struct rb_msg *msg)
{
    return msg->subject.len + msg->shown.len + msg->reply.len + msg->payload.len + LINE_BYTES;
}

void rb_stall_feeder(struct rb_conn *receiver, const struct rb_msg *msg, const struct rb_sub *sub)
{
    const struct rb_core *const core = receiver->core;
    const bool to_link = (receiver->client.type & RB_TYPE_LINK) != 0;
    if (core->gates == NULL || !(to_link || receiver->client.connected)) {
        return; /* a peer that has not logged in holds nobody */
    }
    if (rb_msg_has_window(msg) && (sub == NULL || !only_watches(sub))) {
        rb_stall_count_window(receiver, message_bytes(msg));
        rb_stall_hold_window(receiver, msg);
    }
    const bool has_feeder = msg->origin.kind == RB_ORIGIN_CLIENT || msg->origin.feeder != 0;
    if (!rb_msg_has_window(msg) && (!has_feeder || core->options.no_fast_producer_stall)) {
        receiver->stall.unheld_bytes =
            (uint32_t)rb_min(receiver->stall.unheld_bytes + message_bytes(msg), UINT32_MAX);
    }
    const uint64_t pending = rb_conn_pending(receiver);
    const enum rb_hold hold = hold_for(receiver, pending);
    if (hold == RB_HOLD_NONE || core->options.no_fast_producer_stall) {
        return;
    }
    if ((receiver->client.type & (RB_TYPE_ROUTE | RB_TYPE_GATEWAY)) != 0 &&
        pending > core->options.max_pending) {
        hold_link(receiver, hold, msg);
    }
    if (!rb_msg_has_window(msg) && has_feeder) {
        name_publisher(receiver, hold, &msg->origin);
        if (!rb_feeders_were_slowed(core, msg)) {
            excuse(receiver, msg, pending);
        }
    }
}

bool rb_stall_spares(const struct rb_conn *receiver)
{
    return receiver->client.vital && !stands_still(receiver) &&
           receiver->stall.unheld_bytes <= RB_CONN_SEND_BYTES;
}

bool rb_stall_paces(struct rb_conn *publisher, size_t bytes)
{
    struct rb_core *core = publisher->core;
    uint64_t *free_ns = &publisher->client.free_ns;
    if (rb_gates_ask_paced(core->gates, publisher->client.cid) == 0 &&
        (rb_buffers_are_ample(core) || rb_buffers_pressure(core) < RB_PRESSURE_URGENT)) {
        *free_ns = 0;
        return false;
    }
    if (*free_ns >= core->now_ns + FLOOR_NS) {
        if (!rb_timer_armed(&core->conn_room->pace_timer)) {
            rb_wheel_arm(&core->wheel, &core->conn_room->pace_timer, core->now_ns + FLOOR_NS / 2);
        }
        return true;
    }
    *free_ns = (*free_ns > core->now_ns ? *free_ns : core->now_ns) + bytes * FLOOR_NS / FLOOR_BYTES;
    return false;
}
