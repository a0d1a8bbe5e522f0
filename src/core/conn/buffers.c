/* buffers.c - see buffers.h. */
#include "core/conn/buffers.h"

#include "base/number.h"
#include "base/steps.h"
#include "core/conn/codec.h"
#include "core/conn/sockets.h"
#include "core/conn/stall.h"
#include "core/conn/state.h"

#define MILLISECOND_NS UINT64_C(1000000)
#define REST_NS (1000 * MILLISECOND_NS)
#define DELAYED_ACK_NS (200 * MILLISECOND_NS) /* the kernel keeps delivered bytes for so long */
/* While memory is free, buffers below the budget divided by this slow no publisher. */
#define HARMLESS_PARTS 32u
#define CLOSES_FACTOR 3u
#define URGENT_FACTOR 7u
#define EXCUSED_PARTS 16u /* of the weight of a link, and of input that the shard holds back */
#define GROWTH_FACTOR 4u  /* of an unfinished message, at one time */
#define LARGE_INPUT_BYTES (32u << 10)
#define UNDER_WAY_BYTES (4u << 20)
#define LINK_RESERVE_PARTS 8u /* of the budget: so much input fits into the floors of all shards */
#define LINK_RESERVE_BYTES_MIN (4u << 20)
#define VISIT_STEPS 4u

static const struct {
    uint64_t pause_ns; /* between passes */
    uint64_t still_ns; /* before a connection may be closed */
} by_pressure[] = {
    [RB_PRESSURE_NONE] = { REST_NS, UINT64_MAX },
    [RB_PRESSURE_SLOWS] = { 50 * MILLISECOND_NS, UINT64_MAX },
    [RB_PRESSURE_CLOSES] = { 10 * MILLISECOND_NS, 250 * MILLISECOND_NS },
    [RB_PRESSURE_URGENT] = { MILLISECOND_NS, 20 * MILLISECOND_NS },
};

static struct rb_budget_part *budget_part(const struct rb_core *core)
{
    return &core->budget->pool->parts[core->budget->shard];
}

static void tell_buffers(const struct rb_core *core)
{
    struct rb_budget_pool *const pool = core->budget->pool;
    const uint64_t told = budget_part(core)->buffer_bytes;
    const uint64_t blocks = core->bufs.used_bytes + core->buffers.link_bufs.used_bytes;
    const uint64_t bytes = rb_buffers_are_watched(core) ? blocks + core->buffers.other_bytes : 0;
    if (rb_max(told, bytes) - rb_min(told, bytes) >= pool->chunk_bytes ||
        (told == 0) != (bytes == 0)) {
        budget_part(core)->buffer_bytes = bytes;
        pool->buffer_bytes += bytes - told;
    }
}

/* Input that the driver or the mail has already taken needs room, whoever is slowed from now on. */
static uint64_t spare_for_buffers(const struct rb_core *core)
{
    const uint64_t under_way = rb_min(core->budget->pool->buffer_bytes / 4, UNDER_WAY_BYTES);
    return core->budget->spare_bytes -
           rb_min(core->budget->spare_bytes, under_way + core->buffers.uncharged_bytes);
}

enum rb_pressure rb_buffers_pressure(struct rb_core *core)
{
    tell_buffers(core);
    if (rb_buffers_are_ample(core)) {
        return RB_PRESSURE_NONE;
    }
    const uint64_t bytes = core->budget->pool->buffer_bytes, spare = spare_for_buffers(core);
    const uint64_t harmless =
        rb_min(rb_budget_total(core->budget) / HARMLESS_PARTS, rb_budget_left(core->budget));
    return bytes <= rb_max(spare, harmless) ? RB_PRESSURE_NONE
           : bytes <= CLOSES_FACTOR * spare ? RB_PRESSURE_SLOWS
           : bytes <= URGENT_FACTOR * spare ? RB_PRESSURE_CLOSES
                                            : RB_PRESSURE_URGENT;
}

void rb_buffers_watch(struct rb_conn *conn)
{
    struct rb_buffers *const buffers = &conn->core->buffers;
    if (rb_list_empty(&conn->buffers.link) && buffers->ample_bytes > 0) {
        rb_list_append(&buffers->watched, &conn->buffers.link);
        buffers->watched_count++;
    }
}

static void unwatch(struct rb_conn *conn)
{
    struct rb_core *const core = conn->core;
    rb_list_remove(&conn->buffers.link);
    if (--core->buffers.watched_count == 0) {
        rb_wheel_disarm(&core->wheel, &core->buffers.timer);
        budget_part(core)->weight = core->buffers.weight = 0;
        budget_part(core)->waiting_bytes = 0;
        core->buffers.pressure = RB_PRESSURE_NONE;
        tell_buffers(core);
    }
}

void rb_buffers_forget(struct rb_conn *conn)
{
    rb_sockets_remove(conn);
    if (!rb_list_empty(&conn->buffers.link)) {
        unwatch(conn);
    }
}

static struct rb_unfinished unfinished_of(const struct rb_conn *conn)
{
    return conn->client.kind->unfinished == NULL || !rb_conn_open(conn)
               ? (struct rb_unfinished){ 0 }
               : conn->client.kind->unfinished(conn);
}

/* What the client has sent and the shard has not parsed, as memory. */
static uint64_t queued_input(const struct rb_conn *conn)
{
    uint64_t bytes = conn->buffers.receive_bytes;
    for (const struct rb_buf *buf = conn->held_head; buf != NULL; buf = buf->next) {
        bytes += buf->cap;
    }
    return bytes;
}

/* Invariant 4. */
static bool waits_for_shard(const struct rb_conn *conn)
{
    return queued_input(conn) > unfinished_of(conn).missing_bytes;
}

bool rb_buffers_hold_input(struct rb_conn *conn)
{
    struct rb_core *const core = conn->core;
    const struct rb_unfinished input = unfinished_of(conn);
    const uint64_t if_all_grew =
        input.bytes * GROWTH_FACTOR * core->buffers.watched_count * core->options.shard_count;
    if (!input.grows || if_all_grew <= core->budget->spare_bytes ||
        input.bytes < LARGE_INPUT_BYTES || rb_buffers_pressure(core) < RB_PRESSURE_CLOSES ||
        waits_for_shard(conn)) {
        return false;
    }
    if (!rb_timer_armed(&core->conn_room->pace_timer)) {
        rb_wheel_arm(&core->wheel, &core->conn_room->pace_timer,
                     core->now_ns + by_pressure[RB_PRESSURE_CLOSES].pause_ns);
    }
    return true;
}

/* The pass */

struct backlog {
    uint64_t bytes, still_ns;
};

static uint64_t weight_of(struct backlog backlog)
{
    return (backlog.bytes >> 10) * (backlog.still_ns / MILLISECOND_NS);
}

/* A send that has only just begun weighs nothing, nor does output that waits for the shard. */
static struct backlog output_backlog(const struct rb_conn *conn)
{
    const uint64_t pending = rb_conn_pending(conn);
    const uint64_t age_ns = conn->core->now_ns - conn->send_started_ns;
    return (struct backlog){ .bytes = pending + conn->buffers.send_bytes,
                             .still_ns = rb_stall_spares(conn) ? 0
                                         : conn->sending       ? age_ns
                                         : pending == 0 ? age_ns - rb_min(age_ns, DELAYED_ACK_NS)
                                                        : 0 };
}

/* A large window is no fault of the client, and has its own limit. */
static struct backlog input_backlog(struct rb_conn *conn)
{
    struct rb_conn_buffers *const own = &conn->buffers;
    const uint64_t bytes = unfinished_of(conn).bytes + rb_codec_input_bytes(conn->client.codec) +
                           rb_min(queued_input(conn), RB_SOCKET_WINDOW_MIN);
    if (own->input_ns <= conn->client.last_in_ns) {
        own->input_ns = conn->core->now_ns;
    }
    const uint64_t still_ns = conn->core->now_ns - own->input_ns;
    own->input_ns = bytes == 0 ? 0 : own->input_ns;
    return (struct backlog){ .bytes = bytes, .still_ns = still_ns };
}

/* True while this pass has freed less than the shard's part of what ends RB_PRESSURE_CLOSES. */
static bool frees_more(const struct rb_core *core)
{
    const uint64_t freed = core->buffers.freed_bytes * core->options.shard_count;
    return core->budget->pool->buffer_bytes >
           freed + CLOSES_FACTOR * (spare_for_buffers(core) + freed);
}

static uint64_t weigh_input(const struct rb_conn *conn, struct backlog input)
{
    struct rb_buffers *const buffers = &conn->core->buffers;
    if (waits_for_shard(conn)) { /* invariants 4 and 6 */
        if (conn->client.vital) {
            return 0;
        }
        buffers->waiting_bytes += input.bytes;
        if (buffers->waiting_bytes <= buffers->waiting_bytes_max) {
            return 0;
        }
    }
    return weight_of(input) / (conn->credit ? 1 : EXCUSED_PARTS);
}

/* Invariant 5. */
static uint64_t patience_ns(struct rb_core *core, bool receives)
{
    const enum rb_pressure pressure = rb_buffers_pressure(core);
    const bool are_few =
        core->budget->pool->buffer_bytes <= rb_budget_total(core->budget) / HARMLESS_PARTS;
    return by_pressure[!receives && are_few ? rb_min(pressure, RB_PRESSURE_CLOSES) : pressure]
        .still_ns;
}

static void visit_watched(struct rb_conn *conn)
{
    struct rb_core *const core = conn->core;
    struct rb_buffers *const buffers = &core->buffers;
    const bool in_kernel =
        rb_sockets_measure(conn, core->now_ns - conn->client.last_in_ns >= REST_NS);
    const struct backlog output = output_backlog(conn), input = input_backlog(conn);
    const uint64_t input_weight = weigh_input(conn, input);
    const bool receives = weight_of(output) >= input_weight;
    const struct backlog worse = receives ? output : input;
    const uint64_t weight = rb_max(weight_of(output), input_weight) /
                            ((conn->client.type & RB_TYPE_LINK) != 0 ? EXCUSED_PARTS : 1);
    if (!in_kernel && output.bytes + input.bytes == 0 && conn->credit) {
        unwatch(conn);
    }
    if (!rb_conn_open(conn)) {
        buffers->freed_bytes += conn->drop_output ? output.bytes : 0; /* in one of the next turns */
        return;
    }
    buffers->weight = rb_max(buffers->weight, weight);
    if (weight <= buffers->closing_weight || !frees_more(core) ||
        worse.still_ns < patience_ns(core, receives)) {
        return;
    }
    buffers->freed_bytes += output.bytes + input.bytes;
    if (receives) {
        rb_conn_end_slow(conn, output.bytes);
    } else {
        rb_conn_log(conn, RB_LOG_INF,
                    "%llu bytes of unfinished input take the rest of memory_budget",
                    (unsigned long long)input.bytes);
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
}

static bool visit_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *const core = RB_CONTAINER(chore, struct rb_core, buffers.pass);
    for (uint32_t left = steps / VISIT_STEPS + 1; left > 0; left--) {
        struct rb_list *const link = rb_list_pop(&core->buffers.due);
        if (link == NULL) {
            budget_part(core)->weight = core->buffers.weight;
            budget_part(core)->waiting_bytes = core->buffers.waiting_bytes;
            return false;
        }
        rb_steps_take(VISIT_STEPS);
        rb_list_append(&core->buffers.watched, link);
        visit_watched(RB_CONTAINER(link, struct rb_conn, buffers.link));
    }
    return true;
}

/* Invariant 3. Under pressure the other shards must make their passes, though they may sleep. */
static void begin_pass(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_buffers *const buffers = &core->buffers;
    struct rb_budget_pool *const pool = core->budget->pool;
    const uint64_t harmless = rb_budget_total(core->budget) / HARMLESS_PARTS;
    uint64_t highest = 0, others_bytes = 0;
    for (uint32_t i = 0; buffers->pressure != RB_PRESSURE_NONE && i < pool->options.shard_count;
         i++) {
        highest = rb_max(highest, pool->parts[i].weight);
        if (i != core->budget->shard && pool->parts[i].buffer_bytes > 0) {
            others_bytes += pool->parts[i].waiting_bytes;
            rb_budget_wake(pool, i);
        }
    }
    buffers->closing_weight = highest == 0 ? UINT64_MAX : highest / 2;
    buffers->waiting_bytes_max =
        rb_max(harmless / core->options.shard_count, harmless - rb_min(harmless, others_bytes));
    buffers->weight = buffers->freed_bytes = buffers->waiting_bytes = 0;
    rb_list_splice(&buffers->due, &buffers->watched);
    rb_chores_add(&core->chores, &buffers->pass);
}

void rb_buffers_end_turn(struct rb_core *core)
{
    struct rb_buffers *const buffers = &core->buffers;
    const enum rb_pressure pressure = rb_buffers_pressure(core);
    const bool rises = pressure > buffers->pressure;
    if (!rb_chore_waits(&buffers->pass) && (rises || !rb_timer_armed(&buffers->timer))) {
        buffers->pressure = pressure;
        rb_wheel_arm(&core->wheel, &buffers->timer,
                     core->now_ns + (rises ? 0 : by_pressure[pressure].pause_ns));
    }
}

void rb_buffers_init(struct rb_core *core)
{
    struct rb_buffers *const buffers = &core->buffers;
    const struct rb_budget_pool *const pool = core->budget == NULL ? NULL : core->budget->pool;
    *buffers = (struct rb_buffers){ .grain_bytes = UINT32_MAX,
                                    .ample_bytes = pool == NULL ? 0 : pool->lendable_bytes / 2 };
    buffers->link_budget.limit_bytes = rb_max(
        pool == NULL ? 0 : pool->options.total_bytes / LINK_RESERVE_PARTS, LINK_RESERVE_BYTES_MIN);
    buffers->link_bufs =
        (struct rb_bufpool){ .budget = &buffers->link_budget, .first = &core->bufs };
    rb_list_init(&buffers->watched);
    rb_list_init(&buffers->due);
    rb_timer_init(&buffers->timer, RB_TIMER_BUFFERS);
    rb_chore_init(&buffers->pass, "measuring the buffers of connections", visit_some);
    core->on_timer[RB_TIMER_BUFFERS] = begin_pass;
}
