/* conn.c - the life of a connection, of a client or another server, from its start to CLOSED.
 *
 * 1. The state changes in set_state() only; rb_conn_want_end() requests an end and
 *    rb_conn_effects() carries it out, never in the middle of a delivery, so match results stay
 *    valid.
 * 2. While core->mail_tight, no operation is parsed: input waits in held_* and the transport's
 *    receive credit is withdrawn. Held input is at most the bytes that the transport had already
 *    taken.
 * 3. A connection is freed after CLOSED came, every subscription was withdrawn, and no helper
 *    thread holds a job of it.
 * 4. While a verdict is awaited (auth_wait), or a gate is closed for its client (gates.h), input is
 *    held in the same way. Output continues.
 * 5. Differences between clients and routes are in their struct rb_conn_kind; everything here is
 *    the same for both.
 */
#include "core/conn/conn.h"

#include <stdio.h>

#include "base/steps.h"
#include "core/gates.h"
#include "core/client/client_inside.h"
#include "core/conn/codec.h"
#include "core/account/perms.h"
#include "core/deliver/service.h"
#include "core/conn/stall.h"
#include "core/deliver/trace.h"
#include "core/conn/visit.h"
#include "core/conn/wire_log.h"
#include "proto/ws.h"
#include "ringbus/check.h"
#include "tls/tls.h"

#define LAST_WORD_NS UINT64_C(1000000000)
#define TURN_OUTPUT_BYTES (16 << 20) /* a few ms; later, the cache has lost what a fan-out shares */
#define SEND_CROWDED_BYTES (256u << 10) /* of one send, while CROWD_COUNT others are postponed */
#define CROWD_COUNT 64u
#define LARGE_OUTPUT_BYTES 4096       /* of one connection: less is sent at once */
#define MUCH_OUTPUT_BYTES (640 << 10) /* more than the runs of a turn */
#define END_STEPS 10                  /* for the last output of a connection and its removal */
#define LEAVE_STEPS 64 /* subscriptions of one ended connection before the next has its turn */

const char *rb_close_reason_text(enum rb_close_reason reason)
{
    static const char *const text[] = {
        [RB_CLOSE_NONE] = "Unknown State",
        [RB_CLOSE_CLIENT] = "Client Closed",
        [RB_CLOSE_AUTH_TIMEOUT] = "Authentication Timeout",
        [RB_CLOSE_AUTH] = "Authentication Failure",
        [RB_CLOSE_SLOW_PENDING] = "Slow Consumer (Pending Bytes)",
        [RB_CLOSE_SLOW_DEADLINE] = "Slow Consumer (Write Deadline)",
        [RB_CLOSE_WRITE] = "Write Error",
        [RB_CLOSE_READ] = "Read Error",
        [RB_CLOSE_PARSE] = "Parse Error",
        [RB_CLOSE_STALE] = "Stale Connection",
        [RB_CLOSE_PROTOCOL] = "Protocol Violation",
        [RB_CLOSE_BAD_VERSION] = "Bad Client Protocol Version",
        [RB_CLOSE_MAX_CONNS] = "Maximum Connections Exceeded",
        [RB_CLOSE_MAX_PAYLOAD] = "Maximum Message Payload Exceeded",
        [RB_CLOSE_MAX_CONTROL_LINE] = "Maximum Control Line Exceeded",
        [RB_CLOSE_SHUTDOWN] = "Server Shutdown",
        [RB_CLOSE_HEADERS] = "Message Header Violation",
        [RB_CLOSE_NO_RESPONDERS] = "No Responders Requires Headers",
        [RB_CLOSE_MEMORY] = "Memory Budget Spent",
        [RB_CLOSE_TLS] = "TLS Handshake Failure",
        [RB_CLOSE_ACCOUNT_CONNS] = "Maximum Account Connections Exceeded",
        [RB_CLOSE_MAX_SUBS] = "Maximum Subscriptions Exceeded",
        [RB_CLOSE_KICKED] = "Kicked",
        [RB_CLOSE_MISSING_ACCOUNT] = "Missing Account",
        [RB_CLOSE_PROXY_REQUIRED] = "Proxy Required",
        [RB_CLOSE_PROXY_NOT_TRUSTED] = "Proxy Not Trusted",
        [RB_CLOSE_DUPLICATE_ROUTE] = "Duplicate Route",
        [RB_CLOSE_ROUTE_REMOVED] = "Route Removed",
        [RB_CLOSE_CLUSTER_NAME] = "Cluster Name Conflict",
        [RB_CLOSE_DUPLICATE_NAME] = "Duplicate Server Name",
        [RB_CLOSE_WRONG_PORT] = "Incorrect Port",
    };
    return text[reason];
}

static bool sub_equal(const void *item, struct rb_slice key)
{
    const struct rb_sub *sub = item;
    return rb_slice_equal(rb_slice_of(sub->sid, sub->sid_len), key);
}

static uint64_t sub_hash(const void *item)
{
    const struct rb_sub *sub = item;
    return rb_slice_hash(rb_slice_of(sub->sid, sub->sid_len));
}

void rb_conn_init(struct rb_conn *conn, struct rb_core *core, const struct rb_conn_kind *kind,
                  struct rb_conn_id id, const struct rb_addr *peer)
{
    memset(conn, 0, sizeof(*conn));
    conn->core = core;
    conn->kind = kind;
    conn->id = id;
    conn->peer = *peer;
    conn->credit = true;
    conn->cid = 1 + atomic_fetch_add_explicit(core->next_cid, 1, memory_order_relaxed);
    conn->last_in_ns = core->now_ns;
    conn->start_wall_ns = core->env->wall_ns(core->env->ctx);
    rb_effect_init(&conn->effect);
    rb_list_init(&conn->link_all);
    rb_list_init(&conn->stalled_link);
    rb_list_init(&conn->account_link);
    rb_list_init(&conn->checking_link);
    rb_timer_init(&conn->timer, RB_TIMER_CONN);
    rb_timer_init(&conn->write_timer, RB_TIMER_WRITE);
    rb_map_init(&conn->subs, core->budget, 0, sub_equal, sub_hash);
}

void rb_conn_log(struct rb_conn *conn, enum rb_log_level level, const char *format, ...)
{
    level = conn->quiet && level < RB_LOG_DBG ? RB_LOG_DBG : level;
    if (!rb_log_enabled(conn->core->log, level)) {
        return;
    }
    char small[1024], addr[RB_ADDR_TEXT_MAX];
    char *text = small, *large = NULL;
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    int len = vsnprintf(small, sizeof(small), format, args);
    va_end(args);
    if (len >= (int)sizeof(small)) { /* the line is cut if memory is refused */
        large = rb_alloc(conn->core->budget, (size_t)len + 1);
        if (large != NULL) {
            (void)vsnprintf(large, (size_t)len + 1, format, again);
            text = large;
        }
    }
    va_end(again);
    rb_log_line(conn->core->log, level, "%s - %s:%llu - %s%s%s", rb_addr_format(&conn->peer, addr),
                conn->type == RB_TYPE_WEBSOCKET ? "wid"
                : conn->type == RB_TYPE_ROUTE   ? "rid"
                                                : "cid",
                (unsigned long long)conn->cid, conn->label == NULL ? "" : conn->label,
                conn->label == NULL ? "" : " - ", text);
    if (large != NULL) {
        rb_free(conn->core->budget, large, (size_t)len + 1);
    }
}

/* Ending */

void rb_conn_want_end(struct rb_conn *conn, enum rb_close_reason reason, bool drop_output)
{
    if (conn->end_reason == RB_CLOSE_NONE) {
        conn->end_reason = (uint8_t)reason;
    }
    conn->drop_output |= drop_output;
    rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
}

bool rb_conn_ends_later(struct rb_conn *conn)
{
    conn->done = conn->held_head != NULL || rb_link_busy(conn->link);
    return conn->done;
}

void rb_conn_free_sub(struct rb_core *core, struct rb_sub *sub)
{
    if (rb_visits_keep(core, sub)) {
        return;
    }
    if (sub->sid_len <= RB_SUB_SID_INLINE) {
        rb_pool_release(&core->sub_pool, sub);
    } else {
        rb_free(core->budget, sub, sizeof(*sub) + sub->sid_len);
    }
}

void rb_conn_unsubscribe(struct rb_conn *conn, struct rb_sub *sub)
{
    struct rb_core *core = conn->core;
    if (conn->end_reason != RB_CLOSE_SHUTDOWN) {
        rb_wire_log_unsubscribed(conn, rb_slice_of(sub->sid, sub->sid_len));
    }
    conn->unchecked -= rb_conn_unchecked(conn, sub);
    rb_account_unsubscribe(conn->account, sub);
    bool found = rb_map_remove(&conn->subs, sub_hash(sub), sub);
    rb_assert(found);
    rb_counter_sub(&core->stats.subs, 1);
    atomic_fetch_sub_explicit(&conn->account->shared->subs, 1, memory_order_relaxed);
    rb_conn_free_sub(core, sub);
}

bool rb_conn_drop_subs(struct rb_conn *conn, uint32_t count)
{
    while (conn->subs.count > 0 && count > 0 && !conn->core->mail_tight) {
        struct rb_sub *sub = rb_map_next(&conn->subs, &conn->sub_at);
        if (sub == NULL) {
            conn->sub_at = 0; /* removals moved other subscriptions to places already passed */
            continue;
        }
        rb_steps_take(1);
        rb_conn_unsubscribe(conn, sub);
        conn->sub_at--; /* another subscription may have moved there */
        count--;
    }
    return conn->subs.count == 0;
}

static void free_conn(struct rb_conn *conn)
{
    rb_assert(conn->subs.count == 0 && !conn->sending && conn->held_head == NULL);
    rb_map_deinit(&conn->subs);
    rb_effect_cancel(&conn->effect);
    if (conn->kind->free != NULL) {
        conn->kind->free(conn);
    }
    rb_list_remove(&conn->link_all);
    rb_list_remove(&conn->stalled_link);
    rb_link_free(conn);
    conn->kind->release(conn);
}

static void set_state(struct rb_conn *conn, enum rb_conn_state state)
{
    rb_assert(state >= conn->state);
    conn->state = (uint8_t)state;
}

static void begin_end(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_steps_take(END_STEPS);
    set_state(conn, RB_CONN_ENDING);
    rb_wheel_disarm(&core->wheel, &conn->timer);
    if (conn->type != RB_TYPE_ROUTE) { /* the route's own line names the server */
        rb_conn_log(conn, RB_LOG_DBG, "%s connection closed: %s",
                    conn->type == RB_TYPE_WEBSOCKET ? "Websocket" : "Client",
                    rb_close_reason_text((enum rb_close_reason)conn->end_reason));
    }
    rb_conn_drop_held(conn);
    rb_stall_review(conn);
    rb_list_remove(&conn->stalled_link);
    conn->kind->end(conn);
    rb_link_finish(conn);
    if (!conn->failed && !conn->drop_output) {
        if (conn->credit) {
            conn->credit = false;
            rb_transport_credit(core->transport, conn->id, false);
        }
        rb_wheel_arm(&core->wheel, &conn->timer, core->now_ns + LAST_WORD_NS);
    }
}

static void begin_close(struct rb_conn *conn)
{
    set_state(conn, RB_CONN_CLOSING);
    rb_wheel_disarm(&conn->core->wheel, &conn->timer);
    rb_wheel_disarm(&conn->core->wheel, &conn->write_timer);
    enum rb_err err = rb_transport_close(conn->core->transport, conn->id);
    rb_assert(err == RB_OK);
}

/* Takes one step towards the end; called until the connection is gone. */
static void step_end(struct rb_conn *conn)
{
    if (conn->state < RB_CONN_ENDING) {
        begin_end(conn);
    }
    if (conn->state == RB_CONN_ENDING) {
        if (conn->failed || conn->drop_output || rb_conn_pending(conn) == 0) {
            begin_close(conn);
        } else {
            rb_conn_flush(conn, RB_CONN_SEND_BYTES);
        }
    }
    if (conn->subs.count > 0) {
        rb_list_remove(&conn->stalled_link);
        rb_list_append(&conn->core->leaving, &conn->stalled_link);
        if (conn->core->interest_behind == 0) {
            rb_chores_add(&conn->core->chores, &conn->core->leave);
        }
        return;
    }
    if (conn->closed && conn->auth_wait == NULL && !rb_link_busy(conn->link)) {
        free_conn(conn);
    }
}

/* Chore: ended connections take turns. They get no messages any more, so only the other shards and
 * the monitor see that their subscriptions are still there. */
bool rb_conn_leave_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_core, leave);
    while (steps > 0 && !rb_list_empty(&core->leaving)) {
        if (core->mail_tight || core->interest_behind != 0) {
            rb_core_hold_interest(core); /* interest_behind restarts the chore at its end */
            return false;
        }
        struct rb_list *link = rb_list_pop(&core->leaving);
        struct rb_conn *conn = RB_CONTAINER(link, struct rb_conn, stalled_link);
        uint32_t part = steps < LEAVE_STEPS ? steps : LEAVE_STEPS;
        steps -= part;
        if (rb_conn_drop_subs(conn, part)) {
            rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_END);
        } else {
            rb_list_append(&core->leaving, link);
        }
    }
    return !rb_list_empty(&core->leaving);
}

/* Events */

static void finish_send(struct rb_conn *conn, enum rb_err err)
{
    rb_conn_sent(conn);
    rb_stall_review(conn);
    if (conn->queued_ns != 0) {
        rb_histogram_add(&conn->core->stats.delivery_ns, conn->core->now_ns - conn->queued_ns);
        conn->queued_ns = 0;
    }
    if (err != RB_OK) {
        conn->failed = true;
        rb_conn_want_end(conn, RB_CLOSE_WRITE, true);
    } else if (conn->end_reason != RB_CLOSE_NONE) {
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
    } else if (rb_conn_pending(conn) > 0) {
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_FLUSH);
    }
    if (conn->kind->sent != NULL && rb_conn_open(conn)) {
        conn->kind->sent(conn);
    }
}

void rb_conn_event(struct rb_core *core, const struct rb_event *event)
{
    struct rb_conn *conn = event->user;
    if (event->kind == RB_EVENT_ACCEPTED) {
        if (rb_core_listener_type(core, event->listener) == RB_TYPE_ROUTE) {
            core->cluster.accept(core->cluster.ctx, event);
        } else {
            rb_client_accept(core, event);
        }
        return;
    }
    if (conn == NULL) {
        return; /* refused on arrival: only its CLOSED was still to come */
    }
    switch (event->kind) {
    case RB_EVENT_RECEIVED:
        rb_conn_take_input(conn, event);
        break;
    case RB_EVENT_SENT:
        finish_send(conn, event->err);
        break;
    case RB_EVENT_FAILED:
        conn->failed = event->err != RB_OK;
        if (conn->failed || !rb_conn_ends_later(conn)) {
            rb_conn_want_end(conn, conn->failed ? RB_CLOSE_READ : RB_CLOSE_CLIENT, conn->failed);
        }
        break;
    case RB_EVENT_CLOSED:
        conn->closed = true;
        rb_conn_drop_output(conn);
        rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_END);
        break;
    case RB_EVENT_CONNECTED:
        conn->kind->connected(conn, &event->local);
        break;
    case RB_EVENT_ACCEPTED:
    case RB_EVENT_ACCEPT_FAILED:
        rb_unreachable("an open connection does not get this event");
    }
}

void rb_conn_job(struct rb_core *core, struct rb_job *job)
{
    if (job->kind == RB_JOB_CLUSTER) {
        core->cluster.job(job);
    } else if (job->kind == RB_JOB_TLS) {
        rb_link_job(core, job);
    } else {
        rb_conn_verdict(core, job);
    }
}

/* Timers */

static void fire_main(struct rb_conn *conn)
{
    if (conn->state == RB_CONN_ENDING) {
        conn->drop_output = true; /* the last output was not taken in time */
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
    } else if (!rb_link_timer(conn)) {
        conn->kind->timer(conn);
    }
}

/* Checks the write deadline while a send is under way. */
static void fire_write(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (!conn->sending) {
        return; /* the next send arms it again */
    }
    uint64_t deadline_ns = rb_conn_write_deadline(conn);
    uint64_t due = conn->send_started_ns + deadline_ns;
    if (due > core->now_ns) {
        rb_wheel_arm(&core->wheel, &conn->write_timer, due);
        rb_stall_review(conn);
        return;
    }
    conn->kind->stuck(conn);
    if (rb_conn_open(conn)) {
        rb_wheel_arm(&core->wheel, &conn->write_timer, core->now_ns + deadline_ns);
    }
}

void rb_conn_timer(struct rb_core *core, struct rb_timer *timer)
{
    switch (timer->kind) {
    case RB_TIMER_CONN:
        fire_main(RB_CONTAINER(timer, struct rb_conn, timer));
        break;
    case RB_TIMER_WRITE:
        fire_write(RB_CONTAINER(timer, struct rb_conn, write_timer));
        break;
    case RB_TIMER_RESPONSE:
        rb_service_timer(core, timer);
        break;
    case RB_TIMER_LOG:
        rb_core_say_skipped(core);
        break;
    case RB_TIMER_PACE:
        rb_list_splice(&core->stalled, &core->gated);
        break;
    case RB_TIMER_CLUSTER:
    case RB_TIMER_LANE:
        core->cluster.timer(timer);
        break;
    case RB_TIMER_TRACE:
        rb_trace_timer(core, timer);
        break;
    default:
        core->hooks.timer(core->hooks.ctx, timer);
        break;
    }
}

/* True if a send is left for a later turn. The kernel copies the bytes while this thread waits, so
 * some of much output is postponed: short answers to others need not wait for all of it. Connections
 * that have much share the size of one send in a turn. */
static bool sends_later(const struct rb_conn *conn, uint32_t send_bytes, uint64_t *turn_bytes)
{
    uint64_t pending = rb_conn_pending(conn);
    uint64_t most = pending >= MUCH_OUTPUT_BYTES ? send_bytes : TURN_OUTPUT_BYTES;
    if (pending >= LARGE_OUTPUT_BYTES && *turn_bytes >= most) {
        return true;
    }
    *turn_bytes += pending;
    return false;
}

void rb_conn_effects(struct rb_core *core)
{
    uint64_t turn_bytes = 0;
    uint32_t send_bytes =
        core->postponed_count >= CROWD_COUNT ? SEND_CROWDED_BYTES : RB_CONN_SEND_BYTES;
    core->postponed_count = 0;
    struct rb_effects now; /* requests made meanwhile wait for the next turn */
    rb_effects_init(&now);
    for (struct rb_list *link; (link = rb_list_pop(&core->effects.wanted)) != NULL;) {
        rb_list_append(&now.wanted, link);
    }
    uint32_t bits;
    for (struct rb_effect *effect; (effect = rb_effects_next(&now, &bits)) != NULL;) {
        struct rb_conn *conn = RB_CONTAINER(effect, struct rb_conn, effect);
        if ((bits & RB_CONN_WANT_END) != 0) {
            step_end(conn);
        } else if (!conn->sending && sends_later(conn, send_bytes, &turn_bytes)) {
            rb_effects_want(&core->effects, effect, bits);
            core->postponed_count++;
        } else {
            rb_conn_flush(conn, send_bytes);
        }
    }
}
