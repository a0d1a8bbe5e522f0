/* balance.c - a shard measures its load, places new connections, and gives work away (docs/internals/balance.md).
 *
 *   measures --busy, or light beside others--> surveys for a period --> plans --> begins the moves, in slices
 *       ^--------------------------------------------- rests -------------------------'
 *
 * 1. A period ends in a turn that has come for other work. Only a survey and its moves set a timer.
 * 2. A shard claims those to which it gives work, and itself, until their loads show the moves. A claimed shard
 *    neither gives nor gets other work.
 * 3. A stream's move takes a turn for each operation of the disk, and a flood makes turns long. So the shard takes few
 *    publishes in a turn while streams leave, and their feeders follow only afterwards. */
#include "server/shard/shard_inside.h"

#include "base/duration.h"
#include "base/number.h"
#include "cluster/cluster.h"
#include "js/home/home.h"
#include "ringbus/budget.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/plan.h"

#define HEAT_PERIODS 8u    /* a shorter burst ends before a move would pay */
#define HURRIED_PERIODS 2u /* just after a move that has not been enough */
#define HURRIED_NS (2 * RB_SECOND_NS)
#define CLAIM_NS (2 * RB_LOAD_PERIOD_NS)
#define CROWDED_NS (5 * RB_SECOND_NS)
#define REST_NS RB_SECOND_NS
#define FAILURES_MAX 8u       /* each doubles the rest */
#define EVENTS_MIN 8u         /* in a period: fewer cost less than a move */
#define LIGHT_STREAMS_MAX 16u /* that gather at once */
#define SHARD_CLIENTS 1024u   /* as many as a shard can slow publishers for (core/gates.h) */
#define SHARD_LINKS 32u       /* all of a cluster of three */
#define TURN_PUBLISHES 256u
#define LOOK_NS UINT64_C(5000000)
#define MOVE_STEPS 64u

struct rb_shard_round {
    struct rb_survey survey;
    struct rb_plan plan;
    enum rb_move_reason reason;
    uint32_t next; /* runs through the items once for each kind */
};

/* ---- new connections ---- */

static uint32_t count_clients(const struct rb_shard *shard, uint32_t index)
{
    const struct rb_core_stats *const stats = atomic_load(&shard->options.shared->stats[index]);
    return stats == NULL ? 0 : (uint32_t)rb_counter_get(&stats->conns);
}

static uint32_t place_in_turn(void *ctx)
{
    struct rb_shard *const shard = ctx;
    /* Each shard has a floor of the budget, and a reserve for operators. */
    return rb_budget_is_ample(shard->core.budget)
               ? shard->balance.placed_count++ % shard->core.loads->core_count
               : UINT32_MAX;
}

/* Connections that are too short for a move may be what keeps shard 0 busy. */
static uint32_t place_client(void *ctx)
{
    const struct rb_shard *const shard = ctx;
    const struct rb_loads *const loads = shard->core.loads;
    const uint64_t now_ns = rb_env_now(shard->core.env);
    uint32_t counts[RB_SHARDS_MAX];
    if (rb_loads_crowded(loads, 0, now_ns) || !rb_budget_is_ample(shard->core.budget)) {
        return place_in_turn(ctx);
    }
    for (uint32_t i = 0; i < loads->core_count; i++) {
        counts[i] = count_clients(shard, i);
    }
    return rb_loads_place(loads, counts, SHARD_CLIENTS, now_ns);
}

static uint32_t place_route(void *ctx)
{
    const struct rb_shard *const shard = ctx;
    const struct rb_core *const core = &shard->core;
    const bool has_room = core->unclosed_count < count_clients(shard, shard->index) + SHARD_LINKS;
    return has_room && rb_routes_stay_together(core) &&
                   rb_loads_peak(core->loads, shard->index, rb_env_now(core->env)) < RB_LOAD_BUSY
               ? shard->index
               : place_in_turn(ctx);
}

void rb_shard_place_accepted(struct rb_shard *shard, uint32_t type,
                             struct rb_listen_options *options)
{
    if (shard->core.loads != NULL) {
        options->place_ctx = shard;
        options->place = type == RB_TYPE_STANDARD || type == RB_TYPE_WEBSOCKET ? place_client
                         : type == RB_TYPE_ROUTE                               ? place_route
                                                                               : place_in_turn;
    }
}

/* ---- moves ---- */

static struct rb_js *home_of(const struct rb_shard *shard)
{
    return shard->jetstream == NULL ? NULL : rb_jetstream_part_js(shard->jetstream, 0);
}

static bool may_give(const struct rb_shard *shard)
{
    return !shard->stopping && !shard->core.lame_duck;
}

static bool is_movable(const struct rb_survey_item *item)
{
    return item->object != NULL &&
           (item->kind == RB_MOVE_STREAM ? rb_js_stream_can_move(item->object)
                                         : rb_shard_conn_can_move(item->object));
}

static void end_round(struct rb_shard *shard)
{
    rb_wheel_disarm(&shard->core.wheel, &shard->balance.timer);
    rb_free(shard->core.budget, shard->balance.round, sizeof(struct rb_shard_round));
    shard->balance.round = NULL;
    shard->core.survey = NULL;
    shard->core.publish_weight = 0;
}

static bool moves_streams(const struct rb_shard *shard)
{
    const struct rb_js *const js = home_of(shard);
    return js != NULL && rb_js_moves_under_way(js) > 0;
}

/* The feeders of a stream that has stayed stay, too. */
static void begin_move(struct rb_shard *shard, const struct rb_shard_round *round, uint32_t index)
{
    const struct rb_plan_item *const item = &round->plan.items[index];
    const struct rb_survey_item *const head = &round->survey.items[item->head];
    void *const object = round->survey.items[index].object;
    if (object != NULL && item->kind == RB_MOVE_STREAM) {
        (void)rb_js_stream_move(object, item->to, round->reason);
    } else if (object != NULL && (head->kind == RB_MOVE_CONN || head->object == NULL)) {
        (void)rb_shard_move_conn(shard, object, item->to, round->reason);
    }
}

/* Invariant 3. */
static bool begin_moves(struct rb_chore *chore, uint32_t steps)
{
    struct rb_shard *const shard = RB_CONTAINER(chore, struct rb_shard, balance.chore);
    struct rb_core *const core = &shard->core;
    struct rb_shard_round *const round = shard->balance.round;
    const uint32_t count = round->plan.item_count;
    for (uint32_t taken = 0; round->next < RB_MOVE_KINDS * count && may_give(shard);
         round->next++) {
        const struct rb_plan_item *const item = &round->plan.items[round->next % count];
        if (round->next == count && moves_streams(shard)) {
            core->publish_weight = RB_TURN_DELIVERIES / TURN_PUBLISHES;
            rb_wheel_arm(&core->wheel, &shard->balance.timer, core->now_ns + LOOK_NS);
            return false;
        }
        if (taken >= steps) {
            return true;
        }
        if (item->kind == round->next / count && item->to != shard->index) {
            begin_move(shard, round, round->next % count);
            taken += MOVE_STEPS;
        }
    }
    end_round(shard);
    return false;
}

/* Invariant 2. */
static void claim(const struct rb_shard *shard)
{
    for (uint64_t rest = shard->balance.claimed; rest != 0; rest &= rest - 1) {
        shard->core.loads->shards[__builtin_ctzll(rest)].claimed_until_ns =
            shard->core.now_ns + CLAIM_NS;
    }
}

/* ---- the plan ---- */

static void describe_shards(const struct rb_shard *shard, struct rb_plan *plan)
{
    const struct rb_loads *const loads = shard->core.loads;
    const uint64_t now_ns = shard->core.now_ns;
    const struct rb_js *const js = home_of(shard);
    const uint32_t streams_max = rb_js_catalog_home_max(shard->core.descriptors);
    plan->self = shard->index;
    plan->shard_count = loads->core_count;
    for (uint32_t i = 0; i < shard->count; i++) {
        struct rb_plan_shard *const other = &plan->shards[i];
        other->load = rb_loads_now(loads, i, now_ns);
        other->peak = rb_loads_peak(loads, i, now_ns);
        other->crowded = rb_loads_crowded(loads, i, now_ns);
        other->claimed = now_ns < loads->shards[i].claimed_until_ns;
        other->room[RB_MOVE_CONN] =
            SHARD_CLIENTS - (uint32_t)rb_min(count_clients(shard, i), SHARD_CLIENTS);
        const uint32_t streams = js == NULL ? 0 : rb_js_catalog_count(&js->homes->catalog, i);
        other->room[RB_MOVE_STREAM] =
            (uint32_t)rb_min(streams_max - rb_min(streams, streams_max), LIGHT_STREAMS_MAX);
    }
}

static void describe_items(const struct rb_survey *survey, struct rb_plan *plan)
{
    plan->item_count = survey->count;
    plan->other_work = survey->items[RB_SURVEY_ITEMS_MAX].work;
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct rb_survey_item *const item = &survey->items[i];
        plan->items[i] =
            (struct rb_plan_item){ .kind = item->kind,
                                   .movable = is_movable(item),
                                   .work = item->work,
                                   .partner = rb_majority_value(&item->partner, 1),
                                   .source = rb_majority_value(&item->source, EVENTS_MIN) };
    }
}

/* False: nothing is to move. */
static bool make_plan(struct rb_shard *shard, uint32_t ways)
{
    struct rb_shard_balance *const self = &shard->balance;
    struct rb_loads *const loads = shard->core.loads;
    struct rb_plan *const plan = &self->round->plan;
    describe_shards(shard, plan);
    describe_items(&self->round->survey, plan);
    plan->ways = ways;
    plan->clears = (shard->index == 0) == (self->failures % 2 == 0); /* else the others try */
    self->round->reason = rb_plan_make(plan);
    for (uint32_t i = 0; i < plan->item_count; i++) {
        const uint32_t to = plan->items[i].to;
        if (to != shard->index) {
            self->claimed |= UINT64_C(1) << to | UINT64_C(1) << shard->index;
            if (ways > 0) {
                loads->shards[to].crowded_until_ns = shard->core.now_ns + CROWDED_NS;
            }
            if (ways == 0 || plan->shards[to].load >= RB_PLAN_IDLE) {
                loads->shards[to].refilled_ns = shard->core.now_ns;
            }
        }
    }
    if (self->claimed != 0 && ways > 0) {
        rb_loads_relieve(loads, shard->index, shard->core.now_ns);
    }
    claim(shard);
    return self->claimed != 0;
}

static void end_survey(struct rb_shard *shard, uint32_t ways)
{
    struct rb_shard_balance *const self = &shard->balance;
    struct rb_core *const core = &shard->core;
    if (atomic_flag_test_and_set(&core->loads->planning)) {
        rb_wheel_arm(&core->wheel, &self->timer, self->due_ns);
        return;
    }
    const bool claimed = core->now_ns < core->loads->shards[shard->index].claimed_until_ns;
    const bool moves = !claimed && make_plan(shard, ways);
    atomic_flag_clear(&core->loads->planning);
    if (moves) {
        rb_chores_add(&core->chores, &self->chore);
    } else {
        self->rest_until_ns[ways > 0] = claimed ? 0 : core->now_ns + REST_NS;
        end_round(shard);
    }
}

static void begin_survey(struct rb_shard *shard)
{
    struct rb_shard_balance *const self = &shard->balance;
    struct rb_core *const core = &shard->core;
    self->round =
        rb_budget_is_ample(core->budget) ? rb_alloc(core->budget, sizeof(*self->round)) : NULL;
    if (self->round != NULL) {
        core->survey = &self->round->survey;
        rb_wheel_arm(&core->wheel, &self->timer, self->due_ns);
    }
}

/* Keeps the claims while moves are under way, and rests longer each time that moves were given up and none has ended. */
static void watch_moves(struct rb_shard *shard)
{
    struct rb_shard_balance *const self = &shard->balance;
    if (self->claimed != 0 && (self->round != NULL || rb_shard_moves_conns(shard))) {
        claim(shard);
        return;
    }
    self->claimed = 0;
    bool fails = false, succeeds = false;
    for (enum rb_move_kind kind = 0; kind < RB_MOVE_KINDS; kind++) {
        const struct rb_move_stats *const stats = &shard->core.stats.moves[kind];
        const uint64_t given_up = rb_counter_get(&stats->given_up);
        uint64_t done = 0;
        for (enum rb_move_reason reason = 0; reason < RB_MOVE_REASONS; reason++) {
            done += rb_counter_get(&stats->done[reason]);
        }
        succeeds |= done != self->done[kind];
        fails |= done == self->done[kind] && given_up != self->given_up[kind];
        self->done[kind] = done;
        self->given_up[kind] = given_up;
    }
    if (fails) {
        self->rest_until_ns[false] = self->rest_until_ns[true] =
            shard->core.now_ns + (RB_LOAD_PERIOD_NS << rb_min(self->failures++, FAILURES_MAX));
    } else if (succeeds) {
        self->failures = 0;
    }
}

/* ---- the period ---- */

/* The part of its time that the shard has run. Time in which other threads had its core does not count. */
static uint32_t measure(struct rb_shard *shard, uint64_t elapsed_ns)
{
    struct rb_shard_balance *const self = &shard->balance;
    const struct rb_env *const env = shard->core.env;
    const uint64_t cpu_ns = env->cpu_ns == NULL ? self->turns_ns : env->cpu_ns(env->ctx);
    const uint64_t ran_ns = cpu_ns - self->cpu_ns;
    const uint64_t queued_ns =
        env->queued_ns != NULL && ran_ns > elapsed_ns / 20 ? env->queued_ns(env->ctx) : 0;
    const uint64_t lost_ns = queued_ns == 0 || self->queued_ns == 0
                                 ? 0
                                 : rb_min(queued_ns - self->queued_ns, elapsed_ns - 1);
    self->cpu_ns = cpu_ns;
    self->queued_ns = queued_ns;
    return (uint32_t)rb_min(ran_ns * RB_LOAD_FULL / (elapsed_ns - lost_ns), RB_LOAD_FULL);
}

/* True if the shard may have work that belongs elsewhere. Shard 0 has none unless it gets mail. */
static bool is_lively(struct rb_shard *shard, uint64_t periods)
{
    const uint32_t events = shard->index == 0
                                ? (uint32_t)rb_counter_get(&shard->core.stats.mail_records)
                                : shard->core.turn;
    const bool lively = events - shard->balance.events >= EVENTS_MIN * periods;
    shard->balance.events = events;
    return lively;
}

void rb_shard_end_period(struct rb_shard *shard)
{
    struct rb_shard_balance *const self = &shard->balance;
    struct rb_core *const core = &shard->core;
    struct rb_shard_load *const own = &core->loads->shards[shard->index];
    const uint64_t now_ns = core->now_ns, elapsed_ns = now_ns - self->due_ns + RB_LOAD_PERIOD_NS;
    const uint64_t periods = elapsed_ns / RB_LOAD_PERIOD_NS, claimed_ns = own->claimed_until_ns;
    const uint32_t load = measure(shard, elapsed_ns);
    const bool busy = load >= RB_LOAD_BUSY, lively = is_lively(shard, periods);
    const bool hurried = claimed_ns != 0 && now_ns < claimed_ns + HURRIED_NS;
    const uint32_t needed = hurried ? HURRIED_PERIODS : HEAT_PERIODS;
    rb_loads_publish(core->loads, shard->index, load, now_ns);
    self->due_ns = now_ns + RB_LOAD_PERIOD_NS;
    self->heat = (uint32_t)(busy ? rb_min(self->heat + 1, HEAT_PERIODS)
                                 : self->heat - rb_min(self->heat, periods));
    const bool hot = busy && self->heat >= needed;
    if (hot) {
        own->crowded_until_ns = now_ns + CROWDED_NS;
    }
    watch_moves(shard);
    if (self->claimed != 0) {
        return;
    }
    if (self->round != NULL) {
        end_survey(shard, !hot ? 0 : hurried ? 4 : 2);
    }
    if (self->round == NULL && may_give(shard) && self->due_ns >= claimed_ns &&
        now_ns >= self->rest_until_ns[busy] && (busy ? self->heat + 1 >= needed : lively)) {
        begin_survey(shard);
    }
}

/* The end of a survey needs only the turn. */
static void resume_round(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_shard_balance *const self = RB_CONTAINER(timer, struct rb_shard_balance, timer);
    if (self->claimed != 0) {
        rb_chores_add(&core->chores, &self->chore);
    }
}

void rb_shard_balance_init(struct rb_shard *shard)
{
    struct rb_shard_balance *const self = &shard->balance;
    rb_timer_init(&self->timer, RB_TIMER_SURVEY);
    rb_chore_init(&self->chore, "giving work to other shards", begin_moves);
    shard->core.on_timer[RB_TIMER_SURVEY] = resume_round;
    self->due_ns =
        shard->core.loads == NULL ? UINT64_MAX : rb_env_now(shard->core.env) + RB_LOAD_PERIOD_NS;
}

void rb_shard_balance_deinit(struct rb_shard *shard)
{
    if (shard->balance.round != NULL) {
        rb_chore_cancel(&shard->balance.chore);
        end_round(shard);
    }
}
