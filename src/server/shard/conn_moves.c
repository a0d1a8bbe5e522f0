/* conn_moves.c - see conn_moves.h; core/cut.h has the stages.
 *
 * 1. A shard works on a stage only in a turn that has begun with it. So it has taken all mail that
 *    was published before the stage began.
 * 2. A shard publishes its mail before it takes on or sets another phase.
 * 3. A fence is passed when each shard has begun a turn with the phase. One that sleeps without mail
 *    is not woken: it reads the phase before it does anything.
 * 4. Source and target run no task and begin no stop during a batch, and have applied the same
 *    settings. So no client escapes a reload, a revocation or an order.
 */
#include "server/shard/conn_moves.h"

#include "ringbus/check.h"
#include "core/client/migrate.h"
#include "js/calls.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/shard_inside.h"

#define BATCH_CONNS 64u
#define BATCH_OUTPUT_BYTES (1u << 20) /* of a turn, as their last sends suggest */
#define MOVE_TURN_SUBS 1024u
#define MOVE_TURN_BYTES (1u << 20)
#define MOVE_PAUSE_NS UINT64_C(30000000)     /* for a send to end, and awaited answers to come */
#define MOVE_PREPARE_NS UINT64_C(200000000)  /* from the pause on; then the target refuses */
#define MOVE_RETRY_NS UINT64_C(1000000)      /* while another batch or a hold is in the way */
#define MOVE_BACKOFF_NS UINT64_C(2000000000) /* for a client that has not come to rest */

struct rb_move_batch {
    uint64_t start_ns;
    uint64_t fenced;       /* shards that have yet to pass the fence */
    uint32_t change_count; /* of the source */
    uint32_t count, at;    /* `at`: the next migration of a stage that takes several turns */
    struct rb_migration migrations[BATCH_CONNS];
};

static struct rb_conn_moves *moves_of(const struct rb_shard *shard)
{
    return &shard->options.shared->conn_moves;
}

/* Phases */

static bool has_fence(uint64_t phase)
{
    return rb_cut_stage(phase) == RB_CUT_PAUSING || rb_cut_stage(phase) == RB_CUT_CUT;
}

static uint32_t actor_of(uint64_t phase)
{
    return rb_cut_stage(phase) == RB_CUT_PREPARING || rb_cut_stage(phase) == RB_CUT_ARRIVING
               ? rb_cut_target(phase)
               : rb_cut_source(phase);
}

void rb_conn_moves_follow(struct rb_shard *shard, uint64_t phase)
{
    if (phase > shard->core.cut.phase) {
        rb_shard_publish_mail(shard); /* invariant 2 */
        shard->core.cut.phase = shard->core.cut.mail_phase = phase;
        shard->options.shared->mail->boxes[shard->index].phase = phase;
    }
}

bool rb_conn_moves_begin_turn(struct rb_shard *shard)
{
    const uint64_t phase = atomic_load(&moves_of(shard)->phase);
    if (phase == shard->moves.begun) {
        return false;
    }
    rb_conn_moves_follow(shard, phase);
    shard->moves.begun = phase;
    atomic_store(&moves_of(shard)->begun[shard->index], phase);
    if (has_fence(phase)) {
        rb_transport_wake(shard->core.transport, rb_cut_source(phase));
    }
    return true;
}

/* Invariant 3. */
static void raise_fence(struct rb_shard *shard, struct rb_move_batch *batch)
{
    batch->fenced = 0;
    for (uint32_t i = 0; i < shard->count; i++) {
        if (!rb_mail_is_idle(shard->options.shared->mail, i)) {
            batch->fenced |= UINT64_C(1) << i;
            rb_transport_wake(shard->core.transport, i);
        }
    }
}

static bool is_fence_passed(const struct rb_shard *shard, struct rb_move_batch *batch)
{
    while (batch->fenced != 0 &&
           atomic_load(&moves_of(shard)->begun[__builtin_ctzll(batch->fenced)]) ==
               shard->core.cut.phase) {
        batch->fenced &= batch->fenced - 1;
    }
    return batch->fenced == 0;
}

static void set_stage(struct rb_shard *shard, struct rb_move_batch *batch, enum rb_cut_stage stage)
{
    const uint64_t before = shard->core.cut.phase;
    const uint64_t phase = rb_cut_phase(rb_cut_batch(before) + (stage == RB_CUT_IDLE), stage,
                                        rb_cut_source(before), rb_cut_target(before));
    batch->at = 0;
    rb_conn_moves_follow(shard, phase);
    atomic_store(&moves_of(shard)->phase, phase);
    if (has_fence(phase)) {
        raise_fence(shard, batch);
    } else {
        rb_transport_wake(shard->core.transport, actor_of(phase));
    }
    if (stage == RB_CUT_IDLE) {
        rb_transport_wake(shard->core.transport, rb_cut_target(phase));
        rb_free(shard->core.budget, batch, sizeof(*batch));
        /* Other shards get their turn. */
        rb_wheel_arm(&shard->core.wheel, &shard->moves.timer, shard->core.now_ns + MOVE_RETRY_NS);
    }
}

/* A batch that is under way changes the phase by itself. */
static uint64_t make_cut(void *ctx)
{
    _Atomic uint64_t *const phase = &moves_of(ctx)->phase;
    const uint64_t before =
        atomic_fetch_add(phase, 0); /* unlike a load, it publishes the interest */
    uint64_t idle = before;
    if (rb_cut_stage(before) == RB_CUT_IDLE) {
        (void)atomic_compare_exchange_strong(
            phase, &idle, rb_cut_phase(rb_cut_batch(before) + 1, RB_CUT_IDLE, 0, 0));
    }
    return before + 1;
}

/* Invariant 3. */
static bool is_past(void *ctx, uint64_t phase)
{
    const struct rb_shard *const shard = ctx;
    bool past = shard->moves.begun >= phase;
    for (uint32_t i = 0; shard->moves.begun >= phase && i < shard->count; i++) {
        if (atomic_load(&moves_of(shard)->begun[i]) < phase &&
            !rb_mail_is_idle(shard->options.shared->mail, i)) {
            rb_transport_wake(shard->core.transport, i);
            past = false;
        }
    }
    return past;
}

bool rb_conn_moves_involve(const struct rb_shard *shard)
{
    const uint64_t phase = atomic_load(&moves_of(shard)->phase);
    return rb_cut_stage(phase) != RB_CUT_IDLE &&
           (rb_cut_source(phase) == shard->index || rb_cut_target(phase) == shard->index);
}

bool rb_conn_moves_defer_tasks(struct rb_shard *shard)
{
    const bool defers = rb_conn_moves_involve(shard);
    if (defers != shard->moves.defers_tasks) {
        shard->moves.defers_tasks = defers;
        (defers ? rb_conn_moves_hold : rb_conn_moves_release)(moves_of(shard));
    }
    return defers;
}

/* The beginning of a batch */

static bool node_stops(const struct rb_shard *shard)
{
    return atomic_load(&shard->options.shared->stopping) != 0;
}

bool rb_shard_conn_can_move(const struct rb_conn *conn)
{
    return conn->move.state == RB_CONN_STAYS && conn->core->now_ns >= conn->client.stays_until_ns &&
           rb_migrate_is_possible(conn);
}

bool rb_shard_move_conn(struct rb_shard *shard, struct rb_conn *conn, uint32_t to,
                        enum rb_move_reason reason)
{
    rb_assert(conn->core == &shard->core && to < shard->count);
    if (to == shard->index || node_stops(shard) || !rb_shard_conn_can_move(conn)) {
        return false;
    }
    conn->move.state = RB_CONN_QUEUED;
    conn->move.reason = reason;
    rb_list_append(&shard->moves.queued[to], &conn->move.link);
    shard->moves.targets |= UINT64_C(1) << to;
    return true;
}

bool rb_shard_moves_conns(const struct rb_shard *shard)
{
    return shard->moves.targets != 0 || rb_conn_moves_involve(shard);
}

/* Pauses the first clients that wait for `to`. Without a batch it gives them up. */
static void fill_batch(struct rb_shard *shard, struct rb_move_batch *batch, uint32_t to)
{
    struct rb_list *const queued = &shard->moves.queued[to];
    uint64_t bytes = 0, subs = 0;
    for (uint32_t i = 0; i < BATCH_CONNS && !rb_list_empty(queued); i++) {
        struct rb_conn *const conn = RB_CONTAINER(queued->next, struct rb_conn, move.link);
        bytes += conn->flushed_bytes + rb_conn_pending(conn);
        subs += conn->subs.count;
        if (i > 0 && (bytes > BATCH_OUTPUT_BYTES || subs > MOVE_TURN_SUBS)) {
            break;
        }
        rb_list_remove(&conn->move.link);
        if (batch != NULL && rb_migrate_is_possible(conn)) {
            rb_migrate_pause(&batch->migrations[batch->count++], conn);
        } else {
            conn->move.state = RB_CONN_STAYS;
            rb_counter_add(&shard->core.stats.moves[RB_MOVE_CONN].given_up, 1);
        }
    }
    if (rb_list_empty(queued)) {
        shard->moves.targets &= ~(UINT64_C(1) << to);
    }
}

static bool begin_batch(struct rb_shard *shard)
{
    struct rb_core *const core = &shard->core;
    struct rb_conn_moves *const moves = moves_of(shard);
    uint64_t idle = atomic_load(&moves->phase);
    rb_wheel_arm(&core->wheel, &shard->moves.timer, core->now_ns + MOVE_RETRY_NS);
    if (rb_cut_stage(idle) != RB_CUT_IDLE || atomic_load(&moves->hold_count) > 0) {
        return false;
    }
    const uint64_t later = shard->moves.targets & ~UINT64_C(1) << shard->moves.last_target;
    const uint32_t to = (uint32_t)__builtin_ctzll(later != 0 ? later : shard->moves.targets);
    const uint64_t phase = rb_cut_phase(rb_cut_batch(idle), RB_CUT_PAUSING, shard->index, to);
    struct rb_move_batch *const batch =
        node_stops(shard) ? NULL : rb_alloc(core->budget, sizeof(*batch));
    if (batch == NULL) {
        fill_batch(shard, NULL, to);
        return true;
    }
    rb_shard_publish_mail(shard); /* invariant 2 */
    if (!atomic_compare_exchange_strong(&moves->phase, &idle, phase)) {
        rb_free(core->budget, batch, sizeof(*batch));
        return false;
    }
    rb_conn_moves_follow(shard, phase);
    moves->batch = batch;
    batch->start_ns = core->now_ns;
    batch->change_count = shard->core.change_count;
    shard->moves.last_target = to;
    if (atomic_load(&moves->hold_count) == 0) { /* the tasks of a later hold see the phase */
        fill_batch(shard, batch, to);
    }
    rb_wheel_arm(&core->wheel, &shard->moves.timer, core->now_ns + MOVE_PAUSE_NS);
    raise_fence(shard, batch);
    return true;
}

/* The stages. Each function returns the next one, or its own. */

/* Another migration takes the place. */
static void give_up_move(struct rb_shard *shard, struct rb_move_batch *batch, uint32_t at)
{
    rb_migrate_stay(&batch->migrations[at]);
    rb_counter_add(&shard->core.stats.moves[RB_MOVE_CONN].given_up, 1);
    batch->migrations[at] = batch->migrations[--batch->count];
}

static enum rb_cut_stage step_pausing(struct rb_shard *shard, struct rb_move_batch *batch)
{
    const uint64_t now_ns = shard->core.now_ns;
    const bool late = now_ns >= batch->start_ns + MOVE_PAUSE_NS;
    const bool passed = is_fence_passed(shard, batch);
    bool all_rest = true;
    for (uint32_t i = batch->count; i-- > 0;) {
        const enum rb_err err = rb_migrate_offer(&batch->migrations[i]);
        if (err == RB_ERR_BUSY && !late) {
            all_rest = false;
        } else if (err != RB_OK || (late && !passed)) {
            batch->migrations[i].original->client.stays_until_ns =
                err == RB_ERR_BUSY || err == RB_ERR_LIMIT ? now_ns + MOVE_BACKOFF_NS : 0;
            give_up_move(shard, batch, i);
        }
    }
    return batch->count == 0 ? RB_CUT_IDLE : all_rest && passed ? RB_CUT_PREPARING : RB_CUT_PAUSING;
}

static enum rb_cut_stage step_preparing(struct rb_shard *shard, struct rb_move_batch *batch,
                                        uint32_t *steps)
{
    const bool refuses = batch->change_count != shard->core.change_count || node_stops(shard) ||
                         shard->core.now_ns >= batch->start_ns + MOVE_PREPARE_NS;
    for (; batch->at < batch->count; batch->at++) {
        batch->migrations[batch->at].refused |= refuses;
        if (!rb_migrate_prepare(&batch->migrations[batch->at], &shard->core, steps)) {
            return RB_CUT_PREPARING;
        }
    }
    return RB_CUT_PREPARED;
}

static enum rb_cut_stage step_prepared(struct rb_shard *shard, struct rb_move_batch *batch)
{
    for (uint32_t i = batch->count; i-- > 0;) {
        if (batch->migrations[i].refused) {
            give_up_move(shard, batch, i);
        }
    }
    return batch->count == 0 ? RB_CUT_IDLE : RB_CUT_CUT;
}

static enum rb_cut_stage step_departing(struct rb_shard *shard, struct rb_move_batch *batch)
{
    if (shard->jetstream != NULL) { /* else requests through the target could overtake them */
        rb_js_calls_pass_on(rb_jetstream_part_js(shard->jetstream, 0));
    }
    for (uint32_t i = 0; i < batch->count; i++) {
        rb_migrate_depart(&batch->migrations[i]);
    }
    return RB_CUT_ARRIVING;
}

static enum rb_cut_stage step_arriving(struct rb_move_batch *batch, uint32_t *steps)
{
    for (uint64_t bytes = 0; batch->at < batch->count; batch->at++) {
        if (bytes >= MOVE_TURN_BYTES) {
            *steps = 0;
            return RB_CUT_ARRIVING;
        }
        bytes += rb_migrate_arrive(&batch->migrations[batch->at]);
    }
    return RB_CUT_CLEARING;
}

static enum rb_cut_stage step_clearing(struct rb_shard *shard, struct rb_move_batch *batch,
                                       uint32_t *steps)
{
    for (; batch->at < batch->count; batch->at++) {
        struct rb_migration *const migration = &batch->migrations[batch->at];
        if (!rb_migrate_clear(migration, steps)) {
            return RB_CUT_CLEARING;
        }
        rb_counter_add(&shard->core.stats.moves[RB_MOVE_CONN].done[migration->state.move.reason],
                       1);
    }
    return RB_CUT_IDLE;
}

static enum rb_cut_stage step_stage(struct rb_shard *shard, struct rb_move_batch *batch,
                                    uint32_t *steps)
{
    switch (rb_cut_stage(shard->moves.begun)) {
    case RB_CUT_PAUSING:
        return step_pausing(shard, batch);
    case RB_CUT_PREPARING:
        return step_preparing(shard, batch, steps);
    case RB_CUT_PREPARED:
        return step_prepared(shard, batch);
    case RB_CUT_CUT:
        return is_fence_passed(shard, batch) ? RB_CUT_DEPARTING : RB_CUT_CUT;
    case RB_CUT_DEPARTING:
        return step_departing(shard, batch);
    case RB_CUT_ARRIVING:
        return step_arriving(batch, steps);
    case RB_CUT_CLEARING:
        return step_clearing(shard, batch, steps);
    case RB_CUT_IDLE:
        break;
    }
    rb_unreachable("a batch is under way");
}

bool rb_conn_moves_step(struct rb_shard *shard)
{
    const uint64_t phase = shard->moves.begun; /* invariant 1 */
    if (rb_cut_stage(phase) == RB_CUT_IDLE || actor_of(phase) != shard->index) {
        return shard->moves.targets != 0 && !rb_timer_armed(&shard->moves.timer) &&
               begin_batch(shard);
    }
    struct rb_move_batch *const batch = moves_of(shard)->batch;
    uint32_t steps = MOVE_TURN_SUBS;
    const enum rb_cut_stage next = step_stage(shard, batch, &steps);
    if (next != rb_cut_stage(phase)) {
        set_stage(shard, batch, next);
    } else if (steps == 0) {
        rb_transport_wake(shard->core.transport, shard->index);
    }
    return next != rb_cut_stage(phase) || steps < MOVE_TURN_SUBS;
}

/* The timer only causes a turn. */
static void fire_moves(struct rb_core *core, struct rb_timer *timer)
{
}

void rb_conn_moves_init(struct rb_shard *shard)
{
    for (uint32_t i = 0; i < shard->count; i++) {
        rb_list_init(&shard->moves.queued[i]);
    }
    shard->core.shards.cut = make_cut;
    shard->core.shards.is_past = is_past;
    rb_timer_init(&shard->moves.timer, RB_TIMER_CONN_MOVES);
    shard->core.on_timer[RB_TIMER_CONN_MOVES] = fire_moves;
}
