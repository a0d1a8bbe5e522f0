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
 * 4. While a verdict is awaited, or a gate is closed for its client (gates.h), input is
 *    held in the same way. Output continues.
 * 5. Differences between clients and routes are in their struct rb_conn_kind; everything here is
 *    the same for both.
 * 6. A send costs far more than a delivery, so a turn begins only so many. The others are deferred to the next turns,
 *    where new ones go first. A wide message's receivers are deferred at once (RB_TURN_SENDS).
 */
#include "core/conn/conn.h"

#include "base/number.h"
#include "base/steps.h"
#include "core/conn/buffers.h"
#include "core/conn/codec.h"
#include "core/conn/refusals.h"
#include "core/conn/sockets.h"
#include "core/conn/stall.h"
#include "core/conn/state.h"
#include "core/conn/throttle.h"
#include "core/conn/visit.h"
#include "ringbus/check.h"

#define LAST_WORD_NS UINT64_C(1000000000)
#define TURN_OUTPUT_BYTES (16 << 20) /* a few ms; later, the cache has lost what a fan-out shares */
#define SEND_CROWDED_BYTES (256u << 10) /* of one send, while CROWD_COUNT others are postponed */
#define CROWD_COUNT 64u
#define LARGE_OUTPUT_BYTES 4096       /* of one connection: less is sent at once */
#define MUCH_OUTPUT_BYTES (640 << 10) /* more than the shared blocks of a turn */
#define END_STEPS 10                  /* for the last output of a connection and its removal */
#define SEND_DELIVERIES 64            /* of a turn allow one more send, so that sends keep up */
#define TURN_ENDS 32                  /* connections whose end begins in one turn */
#define LEAVE_STEPS 64 /* subscriptions of one ended connection before the next has its turn */

void rb_conn_init(struct rb_conn *conn, struct rb_core *core, const struct rb_conn_kind *kind,
                  struct rb_conn_id id, const struct rb_addr *peer)
{
    memset(conn, 0, sizeof(*conn));
    conn->client.kind = kind;
    conn->client.peer = *peer;
    conn->credit = true;
    conn->client.cid = 1 + atomic_fetch_add_explicit(core->next_cid, 1, memory_order_relaxed);
    conn->client.last_in_ns = conn->client.active_ns = core->now_ns;
    conn->client.start_wall_ns = core->env->wall_ns(core->env->ctx);
    rb_conn_attach(conn, core, id);
}

void rb_conn_attach(struct rb_conn *conn, struct rb_core *core, struct rb_conn_id id)
{
    core->unclosed_count++;
    conn->core = core;
    conn->id = id;
    rb_effect_init(&conn->effect);
    rb_list_init(&conn->link_all);
    rb_list_init(&conn->stalled_link);
    rb_list_init(&conn->account_link);
    rb_list_init(&conn->checking_link);
    rb_list_init(&conn->reserved_link);
    rb_list_init(&conn->buffers.link);
    rb_list_init(&conn->move.link);
    rb_list_init(&conn->awaited);
    rb_sockets_add(conn);
    rb_timer_init(&conn->timer, RB_TIMER_CONN);
    rb_timer_init(&conn->write_timer, RB_TIMER_WRITE);
    rb_conn_init_subs(conn);
}

void rb_conn_count_bytes(const struct rb_conn *conn, bool counts, uint64_t bytes)
{
    (counts ? rb_budget_force : rb_budget_give)(conn->core->budget, bytes);
}

void rb_conn_count_map(const struct rb_conn *conn, bool counts, struct rb_map *map)
{
    const uint64_t slots = (uint64_t)map->cap + (map->old_slots == NULL ? 0 : map->old_cap);
    rb_conn_count_bytes(conn, counts, slots * sizeof(*map->slots));
    map->budget = conn->core->budget;
}

/* Ending */

/* True if the connection goes on with what its client has sent before it closed. An MQTT client need
 * not wait for answers, and one that a rate limit holds back cannot know how far the server has read. */
static bool outlasts_failure(struct rb_conn *conn, enum rb_close_reason reason)
{
    const bool throttled = conn->leaf == NULL && rb_throttle_was_held(conn, RB_THROTTLE_PAUSE_NS);
    if (throttled && reason == RB_CLOSE_WRITE) {
        return true; /* its socket may have more, and FAILED follows that */
    }
    if ((throttled || conn->mqtt != NULL) && conn->held_head != NULL &&
        (reason == RB_CLOSE_READ || reason == RB_CLOSE_WRITE)) {
        conn->done = true;
        return true;
    }
    return false;
}

void rb_conn_want_end(struct rb_conn *conn, enum rb_close_reason reason, bool drop_output)
{
    if (conn->failed && rb_conn_open(conn) && outlasts_failure(conn, reason)) {
        return;
    }
    if (conn->client.end_reason == RB_CLOSE_NONE) {
        conn->client.end_reason = reason;
    }
    conn->drop_output |= drop_output;
    rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
}

bool rb_conn_ends_later(struct rb_conn *conn)
{
    conn->done = conn->held_head != NULL || rb_codec_busy(conn->client.codec);
    return conn->done;
}

void rb_conn_free(struct rb_conn *conn)
{
    rb_assert(conn->subs.count == 0 && !conn->sending && conn->held_head == NULL);
    rb_map_deinit(&conn->subs);
    rb_effect_cancel(&conn->effect);
    rb_refusals_drop(conn);
    rb_buffers_forget(conn);
    if (conn->client.kind->free != NULL) {
        conn->client.kind->free(conn);
    }
    rb_list_remove(&conn->link_all);
    rb_list_remove(&conn->stalled_link);
    rb_list_remove(&conn->awaited);
    if (conn->move.state == RB_CONN_QUEUED) {
        rb_list_remove(&conn->move.link);
        rb_counter_add(&conn->core->stats.moves[RB_MOVE_CONN].given_up, 1);
    }
    rb_codec_free(conn);
    rb_survey_forget(conn->core->survey, conn);
    conn->client.kind->release(conn);
}

static void set_state(struct rb_conn *conn, enum rb_conn_state state)
{
    rb_assert(state >= conn->client.state);
    conn->client.state = state;
}

static void begin_end(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_steps_take(END_STEPS);
    set_state(conn, RB_CONN_ENDING);
    if (conn->client.end_reason == RB_CLOSE_MEMORY) {
        rb_conn_report_memory(conn, conn->mqtt != NULL ? RB_GROWTH_SESSIONS : RB_GROWTH_CONNECTIONS,
                              "is closed");
    }
    rb_wheel_disarm(&core->wheel, &conn->timer);
    rb_conn_drop_held(conn);
    rb_stall_review(conn);
    rb_list_remove(&conn->stalled_link);
    rb_conn_cancel_login(conn);
    conn->client.kind->end(conn);
    rb_throttle_drop(conn);
    rb_codec_finish(conn);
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
    /* The kernel would keep the output of a stopped peer for minutes, outside the budget. */
    if (conn->drop_output && conn->buffers.send_bytes > 0 &&
        conn->client.end_reason != RB_CLOSE_SHUTDOWN) {
        rb_transport_limit(conn->core->transport, conn->id, RB_SOCKET_CLOSED, 0);
    }
    enum rb_err err = rb_transport_close(conn->core->transport, conn->id);
    rb_assert(err == RB_OK);
}

/* Takes one step towards the end; called until the connection is gone. */
static void step_end(struct rb_conn *conn)
{
    if (conn->client.state < RB_CONN_ENDING) {
        begin_end(conn);
    }
    if (conn->client.state == RB_CONN_ENDING) {
        if (conn->failed || conn->drop_output || rb_conn_pending(conn) == 0) {
            begin_close(conn);
        } else {
            rb_conn_flush(conn, RB_CONN_SEND_BYTES);
        }
    }
    if (conn->subs.count > 0) {
        rb_list_remove(&conn->stalled_link);
        rb_list_append(&conn->core->conn_room->leaving, &conn->stalled_link);
        if (conn->core->interest_behind == 0) {
            rb_chores_add(&conn->core->chores, &conn->core->conn_room->leave);
        }
        return;
    }
    if (conn->closed && !rb_codec_busy(conn->client.codec)) {
        rb_conn_free(conn);
    }
}

/* Chore: ended connections take turns. They get no messages any more, so only the other shards and
 * the monitor see that their subscriptions are still there. */
static bool leave_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_conn_room, leave)->core;
    if (core->exits) {
        return false;
    }
    while (steps > 0 && !rb_list_empty(&core->conn_room->leaving)) {
        if (core->mail_tight || core->interest_behind != 0) {
            rb_core_hold_interest(core); /* interest_behind restarts the chore at its end */
            return false;
        }
        struct rb_list *link = rb_list_pop(&core->conn_room->leaving);
        struct rb_conn *conn = RB_CONTAINER(link, struct rb_conn, stalled_link);
        uint32_t part = steps < LEAVE_STEPS ? steps : LEAVE_STEPS;
        steps -= part;
        if (rb_conn_drop_subs(conn, part)) {
            rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_END);
        } else {
            rb_list_append(&core->conn_room->leaving, link);
        }
    }
    return !rb_list_empty(&core->conn_room->leaving);
}

/* Events */

static void finish_send(struct rb_conn *conn, enum rb_err err)
{
    const uint64_t bytes = conn->send_bytes;
    rb_conn_sent(conn);
    rb_stall_sent(conn, bytes);
    rb_stall_review(conn);
    if (conn->queued_ns != 0) {
        rb_histogram_add(&conn->core->stats.delivery_ns, conn->core->now_ns - conn->queued_ns);
        conn->queued_ns = 0;
    }
    if (err != RB_OK) {
        conn->failed = true;
        rb_conn_want_end(conn, RB_CLOSE_WRITE, true);
    } else if (conn->client.end_reason != RB_CLOSE_NONE) {
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
    } else if (rb_conn_pending(conn) > 0) {
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_FLUSH);
    }
    if (conn->client.kind->sent != NULL && rb_conn_open(conn)) {
        conn->client.kind->sent(conn);
    }
}

bool rb_conn_only_sent(const struct rb_event *event)
{
    const struct rb_conn *const conn = event->kind == RB_EVENT_SENT ? event->user : nullptr;
    return conn != nullptr && conn->stall.gate.ticket == 0 &&
           conn->stall.window_gate.since_ns == 0 && !rb_buffers_are_watched(conn->core);
}

void rb_conn_event(struct rb_core *core, const struct rb_event *event)
{
    struct rb_conn *conn = event->user;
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
        core->unclosed_count--;
        conn->closed = true;
        rb_conn_drop_output(conn);
        rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_END);
        break;
    case RB_EVENT_CONNECTED:
        conn->client.kind->connected(conn, &event->local);
        break;
    case RB_EVENT_ACCEPTED:
    case RB_EVENT_ACCEPT_FAILED:
        rb_unreachable("an open connection does not get this event");
    }
}

/* Timers */

static void fire_main(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_conn *conn = RB_CONTAINER(timer, struct rb_conn, timer);
    if (conn->client.state == RB_CONN_ENDING) {
        conn->drop_output = true; /* the last output was not taken in time */
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
    } else if (!rb_codec_timer(conn)) {
        conn->client.kind->timer(conn);
    }
}

/* Checks the write deadline while a send is under way. */
static void fire_write(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_conn *conn = RB_CONTAINER(timer, struct rb_conn, write_timer);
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
    conn->client.kind->stuck(conn);
    if (rb_conn_open(conn)) {
        rb_wheel_arm(&core->wheel, &conn->write_timer, core->now_ns + deadline_ns);
    }
}

static void end_pause(struct rb_core *core, struct rb_timer *timer)
{
    rb_list_splice(&core->stalled, &core->conn_room->gated);
}

void rb_conns_init(struct rb_core *core)
{
    rb_list_init(&core->conns);
    rb_list_init(&core->stalled);
    rb_list_init(&core->conn_room->watermark.links);
    rb_list_init(&core->conn_room->behind);
    rb_list_init(&core->conn_room->gated);
    rb_list_init(&core->conn_room->leaving);
    rb_list_init(&core->conn_room->reserved);
    rb_buffers_init(core);
    rb_feeders_init(core);
    rb_chore_init(&core->conn_room->leave, "withdrawing subscriptions of clients that left",
                  leave_some);
    rb_timer_init(&core->conn_room->pace_timer, RB_TIMER_PACE);
    core->on_timer[RB_TIMER_CONN] = fire_main;
    core->on_timer[RB_TIMER_WRITE] = fire_write;
    core->on_timer[RB_TIMER_PACE] = end_pause;
    rb_visits_init(core);
    rb_throttles_init(core);
    rb_conn_init_logins(core);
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

/* For a client that outlasts its failure. Its queue groups have other members, who still read. */
static void discard_output(struct rb_conn *conn)
{
    rb_conn_drop_output(conn);
    if (conn->mqtt == NULL) {
        (void)rb_conn_drop_subs(conn, LEAVE_STEPS);
    }
}

struct effects_turn {
    uint64_t bytes;
    uint32_t send_bytes_max, send_count, end_count;
};

static void carry_out(struct rb_conn *conn, uint32_t bits, struct effects_turn *turn)
{
    struct rb_core *const core = conn->core;
    const bool ends = (bits & RB_CONN_WANT_END) != 0 && !rb_conn_is_moving(conn);
    if (ends && conn->client.state < RB_CONN_ENDING && ++turn->end_count > TURN_ENDS) {
        rb_effects_want(&core->effects, &conn->effect, bits); /* others' events go first */
    } else if (ends) {
        step_end(conn);
    } else if (conn->failed && !conn->sending && rb_conn_open(conn)) {
        discard_output(conn);
    } else if (!conn->sending && sends_later(conn, turn->send_bytes_max, &turn->bytes)) {
        rb_effects_want(&core->effects, &conn->effect, bits);
        core->conn_room->postponed_count++;
    } else {
        turn->send_count += !conn->sending;
        rb_conn_flush(conn, turn->send_bytes_max);
    }
}

/* Invariant 6. A link, or a client that has just asked, is never deferred for the sends of others. */
static bool may_defer(const struct rb_conn *conn, uint32_t bits)
{
    return bits == RB_CONN_WANT_FLUSH && !conn->client.vital &&
           conn->client.last_in_ns != conn->core->now_ns;
}

void rb_conn_effects(struct rb_core *core)
{
    const bool is_crowded = core->conn_room->postponed_count >= CROWD_COUNT;
    const uint32_t send_count_max = RB_TURN_SENDS + core->delivered / SEND_DELIVERIES;
    struct effects_turn turn = { .send_bytes_max =
                                     is_crowded ? SEND_CROWDED_BYTES : RB_CONN_SEND_BYTES };
    struct rb_list now; /* requests made meanwhile wait for the next turn */
    struct rb_effect *effect;
    uint32_t bits;
    core->conn_room->postponed_count = 0;
    rb_list_init(&now);
    rb_list_splice(&now, &core->effects.wanted);
    while ((effect = rb_effects_next(&now, &bits)) != nullptr) {
        struct rb_conn *const conn = RB_CONTAINER(effect, struct rb_conn, effect);
        if (turn.send_count >= send_count_max && may_defer(conn, bits)) {
            rb_effects_defer(&core->effects, effect, bits);
        } else {
            carry_out(conn, bits, &turn);
        }
    }
    turn.send_count =
        rb_min(turn.send_count, send_count_max / 2); /* the deferred ones go on in any case */
    while (turn.send_count < send_count_max &&
           (effect = rb_effects_next(&core->effects.deferred, &bits)) != nullptr) {
        carry_out(RB_CONTAINER(effect, struct rb_conn, effect), bits, &turn);
    }
    if (rb_buffers_are_watched(core)) {
        rb_buffers_end_turn(core);
    }
}
