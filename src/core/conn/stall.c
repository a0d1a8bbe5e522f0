/* stall.c - see stall.h. */
#include "core/conn/stall.h"

#include "core/conn/buffers.h"
#include "core/gates.h"

/* nats-server's floor: one read of 64 KiB, then 10 ms of waiting. */
#define FLOOR_BYTES (64u << 10)
#define FLOOR_NS UINT64_C(10000000)
#define MAIL_BYTES ((uint64_t)RB_MAIL_BLOCKS_MAX * RB_MAIL_BLOCK_BYTES + RB_MAIL_LARGE_BYTES_MAX)
#define ROUTE_BEHIND_BYTES (8u << 20)
#define ROUTE_STILL_NS UINT64_C(750000000) /* for one send of at most RB_CONN_SEND_BYTES */

enum hold { HOLD_NONE, HOLD_PACE, HOLD_STOP };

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
static enum hold hold_for(const struct rb_conn *receiver, uint64_t pending)
{
    const struct rb_core *core = receiver->core;
    bool behind = pending > core->options.max_pending / 4 * 3 ||
                  (pending > RB_UNKNOWN_PENDING_MAX && takes_short_memory(receiver, pending));
    if ((receiver->type & RB_TYPE_LINK) != 0 &&
        (stands_still(receiver) ? pending > receiver->kind->pending_max(receiver) / 4 * 3
                                : behind || pending > ROUTE_BEHIND_BYTES)) {
        return HOLD_STOP;
    }
    return behind ? HOLD_PACE : HOLD_NONE;
}

static void open_gate(struct rb_conn *receiver)
{
    struct rb_core *core = receiver->core;
    struct rb_stall *stall = &receiver->stall;
    rb_gates_open(core->gates, stall->ticket);
    for (uint32_t shard = 0; shard < core->options.shard_count; shard++) {
        if (shard != core->options.shard_index && (stall->shards >> shard & 1) != 0) {
            rb_transport_wake(core->transport, shard);
        }
    }
    stall->ticket = stall->shards = 0;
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

void rb_stall_review(struct rb_conn *receiver)
{
    struct rb_stall *stall = &receiver->stall;
    if (stall->ticket == 0 && stall->excused_bytes == 0) {
        return;
    }
    /* With a margin, or each send would open the gate. */
    uint64_t pending = rb_conn_pending(receiver);
    enum hold hold = rb_conn_open(receiver) ? hold_for(receiver, pending + pending / 4) : HOLD_NONE;
    if (hold == HOLD_NONE) {
        stall->excused_bytes = 0;
    }
    if (stall->ticket == 0) {
        return;
    }
    if (hold != (rb_gates_is_paced(stall->ticket) ? HOLD_PACE : HOLD_STOP)) {
        open_gate(receiver); /* the next message closes another, if the receiver is still behind */
    } else if (hold == HOLD_STOP) {
        review_when_still(receiver);
    }
}

static void name_publisher(struct rb_conn *receiver, enum hold hold, uint32_t shard, uint64_t cid)
{
    struct rb_core *core = receiver->core;
    struct rb_stall *stall = &receiver->stall;
    if (stall->ticket != 0 && rb_gates_is_paced(stall->ticket) != (hold == HOLD_PACE)) {
        open_gate(receiver);
    }
    if (stall->ticket == 0) {
        stall->ticket = hold == HOLD_PACE
                            ? rb_gates_close_paced(core->gates, core->options.shard_index)
                            : rb_gates_close(core->gates, core->options.shard_index);
        if (stall->ticket == 0) {
            return; /* the next message tries again */
        }
        if (hold == HOLD_STOP) {
            review_when_still(receiver);
        }
    }
    rb_gates_name(core->gates, stall->ticket, shard, cid);
    rb_gates_set_named_ns(core->gates, cid, rb_env_now(core->env));
    stall->shards |= UINT64_C(1) << shard;
    stall->count++;
}

/* Invariant 5. */
static void excuse(struct rb_conn *receiver, uint64_t pending)
{
    uint64_t behind = receiver->kind->pending_max(receiver) / 4 * 3;
    const struct rb_core_options *options = &receiver->core->options;
    uint64_t most = options->shard_count * (MAIL_BYTES + options->max_payload);
    if (pending > behind + receiver->stall.excused_bytes) {
        receiver->stall.excused_bytes = pending - behind < most ? pending - behind : most;
    }
}

void rb_stall_publisher(struct rb_conn *receiver, const struct rb_msg *msg)
{
    struct rb_core *core = receiver->core;
    uint64_t pending = rb_conn_pending(receiver);
    enum hold hold = hold_for(receiver, pending);
    if (hold == HOLD_NONE || core->options.no_fast_producer_stall || core->gates == NULL) {
        return;
    }
    uint64_t cid = msg->origin.cid;
    bool to_link = (receiver->type & RB_TYPE_LINK) != 0;
    if (cid == 0 || (receiver->type == RB_TYPE_ROUTE && rb_msg_is_routed(msg)) ||
        !(to_link || receiver->connected)) {
        return; /* the server's own message; one that is passed on; a peer that has not logged in */
    }
    if (to_link &&
        (msg->origin.kind >= RB_ORIGIN_ROUTE || cid == receiver->cid)) { /* invariant 3 */
        if (pending <= core->options.max_pending / 4 * 3 ||
            (receiver->stall.ticket != 0 && !rb_gates_is_paced(receiver->stall.ticket))) {
            return; /* not as far behind as a client may be; the gate that stops clients stays */
        }
        hold = HOLD_PACE;
    }
    uint32_t shard = msg->origin.shard;
    uint64_t held = hold == HOLD_PACE ? rb_gates_ask_paced(core->gates, cid)
                                      : rb_gates_ask(core->gates, shard, cid);
    if (held == 0) {
        name_publisher(receiver, hold, shard, cid);
    }
    if (msg->published_ns <= rb_gates_named_ns(core->gates, cid)) {
        excuse(receiver, pending);
    }
}

bool rb_stall_paces(struct rb_conn *publisher, size_t bytes)
{
    struct rb_core *core = publisher->core;
    uint64_t *free_ns = &publisher->stall.free_ns;
    if (rb_gates_ask_paced(core->gates, publisher->cid) == 0 &&
        (rb_buffers_are_ample(core) || rb_buffers_pressure(core) < RB_PRESSURE_URGENT)) {
        *free_ns = 0;
        return false;
    }
    if (*free_ns >= core->now_ns + FLOOR_NS) {
        if (!rb_timer_armed(&core->pace_timer)) {
            rb_wheel_arm(&core->wheel, &core->pace_timer, core->now_ns + FLOOR_NS / 2);
        }
        return true;
    }
    *free_ns = (*free_ns > core->now_ns ? *free_ns : core->now_ns) + bytes * FLOOR_NS / FLOOR_BYTES;
    return false;
}
