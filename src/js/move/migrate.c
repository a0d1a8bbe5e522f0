/* migrate.c - queues migrations, and takes each from step to step and from home to home (migrate.h). */
#include "js/move/migrate.h"

#include "base/duration.h"
#include "base/number.h"
#include "js/move/move.h"
#include "js/lifecycle/lifecycle.h"

static constexpr uint32_t MIGRATIONS_MAX = 16u; /* that a home has begun */
static constexpr uint64_t PREPARATION_NS = 10 * RB_SECOND_NS;
static constexpr uint64_t LOOK_NS =
    UINT64_C(2000000); /* at a step that waits, although most waits end with an event */
static constexpr uint64_t HURRIED_LOOK_NS = UINT64_C(50000);

void rb_js_moving_init(struct rb_js *js, const struct rb_js_move_host *host)
{
    struct rb_js_migrations *const own = &js->moving->migrations;
    js->moving->host = host;
    rb_list_init(&js->moving->moves.begun);
    rb_list_init(&js->moving->arrivals);
    rb_list_init(&own->queued);
    rb_list_init(&own->begun);
    rb_list_init(&own->here);
    own->due_ns = UINT64_MAX;
}

bool rb_js_stream_can_move(const struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    const bool has_rested =
        stream->life->migration == nullptr && js->now_ns >= stream->life->stays_until_ns;
    return has_rested && stream->account->enabled && rb_js_stream_is_movable(stream) &&
           rb_js_migration_suits(js, !stream->in_memory);
}

uint32_t rb_js_moves_under_way(const struct rb_js *js)
{
    return js->moving->migrations.count;
}

static void take_migration(struct rb_js *js, struct rb_js_call *call)
{
    rb_list_append(&js->moving->migrations.here, &call->link);
}

/* Frees a migration in its source, where it is counted. */
static void free_migration(struct rb_js_migration *m)
{
    struct rb_js *const js = m->source_account->js;
    struct rb_js_migrations *const own = &js->moving->migrations;
    if (m->work != nullptr) {
        rb_js_hold_deinit(&m->work->at_source);
        rb_js_hold_deinit(&m->work->at_end);
        rb_js_copy_end(js, &m->work->copy);
        rb_arena_destroy(m->work->rehoming.arena);
        rb_free(js->budget, m->work, sizeof(*m->work));
        own->begun_count--;
    }
    struct rb_js_stream *const stream = rb_js_migration_stream(m, m->source_account);
    if (stream != nullptr) {
        stream->life->migration = nullptr;
    }
    rb_list_remove(&m->link);
    rb_js_account_release(m->source_account);
    rb_free(js->budget, m, sizeof(*m) + m->name.len);
    own->count--;
    js->homes->migration_count--;
}

bool rb_js_stream_move(struct rb_js_stream *stream, uint32_t home, enum rb_move_reason reason)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_migrations *const own = &js->moving->migrations;
    const bool able = home != js->options.home && !rb_js_home_retires(js->homes, home) &&
                      rb_js_stream_can_move(stream);
    struct rb_js_migration *const m =
        able ? rb_alloc(js->budget, sizeof(*m) + stream->name.len) : nullptr;
    if (m == nullptr) {
        return false;
    }
    struct rb_writer name = rb_writer_over(m + 1, stream->name.len);
    *m = (struct rb_js_migration){
        .call = { .take = take_migration },
        .source = js->options.home,
        .target = home,
        .account_home = rb_js_account_home(js->homes, stream->account->ledger->name),
        .reason = reason,
        .source_account = stream->account,
        .source_stores = js->store_home,
        .has_files = !stream->in_memory,
        .account_name = stream->account->ledger->name,
        .name = rb_js_copy_into(&name, stream->name),
    };
    rb_js_account_hold(stream->account);
    rb_list_append(&own->queued, &m->link);
    stream->life->migration = m;
    own->count++;
    own->due_ns = 0;
    js->homes->givers[m->source] = js;
    js->homes->migration_count++; /* before begin_migration() looks whether a home closes */
    return true;
}

static void end_migration(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_move_stats *const stats = &js->core->stats.moves[RB_MOVE_STREAM];
    rb_counter_add(m->moved ? &stats->done[m->reason] : &stats->given_up, 1);
    free_migration(m);
}

static void begin_migration(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_migrations *const own = &js->moving->migrations;
    if (js->homes->closes || (m->work = rb_alloc(js->budget, sizeof(*m->work))) == nullptr) {
        end_migration(js, m);
        return;
    }
    m->deadline_ns = js->now_ns + PREPARATION_NS;
    own->begun_count++;
    rb_list_append(&own->begun, &m->link);
    rb_list_append(&own->here, &m->call.link);
}

/* Returns the home that takes a step at `place`. */
static uint32_t home_at(const struct rb_js_migration *m, enum rb_js_migration_place place)
{
    switch (place) {
    case RB_JS_AT_SOURCE:
        break;
    case RB_JS_AT_TARGET:
        return m->target;
    case RB_JS_AT_END:
        return m->moved ? m->target : m->source;
    case RB_JS_AT_ACCOUNT:
        return m->account_home;
    case RB_JS_AT_SHARDS:
        return (uint32_t)__builtin_ctzll(m->through_shards);
    }
    return m->source;
}

/* Takes steps until one waits, or is another home's. True: it has come further. */
static bool run_steps(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_migrations *const own = &js->moving->migrations;
    for (const uint32_t first = m->step;;) {
        const struct rb_js_migration_step *const step = &rb_js_migration_steps[m->step];
        if (step->is_due != nullptr ? !step->is_due(m) : m->err != RB_OK) {
            m->step++;
            continue;
        }
        m->call.to = home_at(m, step->place);
        if (m->call.to != js->options.home || m->yields) {
            m->yields = false;
            rb_js_call_lend(js, &m->call);
            return true;
        }
        if (step->run == nullptr) {
            end_migration(js, m);
            return true;
        }
        const enum rb_err err = step->run(js, m);
        if (err == RB_ERR_BUSY || err == RB_ERR_FULL) {
            own->due_ns =
                rb_min(own->due_ns, js->now_ns + (step->hurries ? HURRIED_LOOK_NS : LOOK_NS));
            rb_list_append(&own->here, &m->call.link);
            return m->step != first;
        }
        if (err != RB_OK && m->err == RB_OK) {
            m->err = err;
            rb_log_dbg(js->text_log,
                       RB_JS_STREAM_TEXT " does not move from shard %u to shard %u: %s in step %u",
                       RB_S_ARG(m->name), RB_S_ARG(m->account_name), m->source, m->target,
                       rb_err_text(err), m->step);
        }
        m->step += step->place != RB_JS_AT_SHARDS;
        m->step_ns = 0;
    }
}

bool rb_js_migrations_turn(struct rb_js *js)
{
    struct rb_js_migrations *const own = &js->moving->migrations;
    if (own->due_ns == UINT64_MAX && rb_list_empty(&own->here)) {
        return false;
    }
    struct rb_pass pass = rb_js_pass(js);
    struct rb_list now;
    bool worked = false;
    own->due_ns = UINT64_MAX;
    rb_list_init(&now);
    rb_list_splice(&now, &own->here);
    while (!rb_list_empty(&now) && !js->core->mail_tight && rb_pass_goes_on(&pass)) {
        worked |= run_steps(js, RB_CONTAINER(rb_list_pop(&now), struct rb_js_migration, call.link));
    }
    own->due_ns = rb_list_empty(&now) ? own->due_ns : 0;
    rb_list_splice(&now, &own->here);
    rb_list_splice(&own->here, &now);
    while (own->begun_count < MIGRATIONS_MAX && !rb_list_empty(&own->queued)) {
        begin_migration(js, RB_CONTAINER(rb_list_pop(&own->queued), struct rb_js_migration, link));
        own->due_ns = 0;
        worked = true;
    }
    return worked;
}

uint64_t rb_js_migrations_due(const struct rb_js *js)
{
    return js->moving->migrations.due_ns;
}

bool rb_js_migrations_close(struct rb_js *js)
{
    js->homes->closes = true;
    return js->homes->migration_count == 0;
}

/* Ends a migration at once, from any step. A stream that is between homes goes back to its source. */
static void abandon_migration(struct rb_js_migration *m)
{
    struct rb_js_migration_work *const work = m->work;
    rb_list_remove(&m->call.link);
    if (work->transit.stream != nullptr) {
        rb_js_migration_uncount(m);
        const bool reserved = rb_js_transit_reserve(m->source_account);
        rb_assert(reserved);
        work->transit.group = work->copy.group;
        rb_js_stream_arrive(&work->transit, m->source_account, m->source_stores);
    }
    struct rb_js_account *const account =
        work->at_end.account != nullptr ? work->at_end.account : m->source_account;
    struct rb_js_stream *const stream = rb_js_migration_stream(m, account);
    if (stream != nullptr) {
        stream->subs.divert = nullptr;
    }
    if (work->pause.account != nullptr) {
        rb_js_pause_abandon(&work->pause);
    }
    if (m->target_account != nullptr) {
        rb_js_account_release(m->target_account);
    }
    free_migration(m);
}

void rb_js_migrations_abandon(struct rb_js *js)
{
    for (uint32_t i = 0; js->homes->migration_count > 0; i++) {
        if (js->homes->givers[i] != nullptr) {
            struct rb_js_migrations *const own = &js->homes->givers[i]->moving->migrations;
            RB_LIST_EACH_SAFE (struct rb_js_migration, m, &own->begun, link) {
                abandon_migration(m);
            }
            RB_LIST_EACH_SAFE (struct rb_js_migration, m, &own->queued, link) {
                free_migration(m);
            }
        }
    }
}

static void stop_migration(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (cause == RB_JS_STOP_FOR_GOOD && stream->subs.divert != nullptr) {
        stream->subs.divert = nullptr; /* the migration will not find the stream any more */
        stream->life->location->moving = false;
    }
}

const struct rb_js_stream_part rb_js_migration_part = {
    .stop = stop_migration,
};
