/* plan.c - chooses the moves: again and again, from the fullest server to the emptiest that can take one of its replicas.
 *
 * 1. A move needs a gap of two, so each makes the counts more even, and the search ends.
 * 2. Streams with several replicas come first, and count alone, since leads can only spread as those do. Single replicas
 *    then even out the sums.
 */
#include "js/rebalance/rebalance_inside.h"

constexpr uint32_t PLAN_STEPS = 50'000; /* each looks at a stream, or at a pair of servers */

static void reset_candidates(struct rb_js_rebalance *run)
{
    const uint32_t count = run->cursor.head.server_count;
    for (uint32_t i = 0; i < count * count; i++) {
        const bool is_near = run->servers[i / count].cluster == run->servers[i % count].cluster;
        run->search.candidates[i] = is_near ? run->streams : nullptr;
    }
}

bool rb_js_rebalance_plan_begin(struct rb_js_rebalance *run)
{
    const size_t count = run->cursor.head.server_count;
    run->search = (struct rebalance_search){
        .candidates = rb_arena_take(run->arena, count * count * sizeof(*run->search.candidates))
    };
    if (run->search.candidates == nullptr) {
        return false;
    }
    reset_candidates(run);
    return true;
}

static uint32_t load_of(const struct rb_js_rebalance *run, uint32_t server)
{
    return run->search.takes_singles ? run->servers[server].planned
                                     : run->servers[server].planned_several;
}

/* The place in `candidates`; UINT32_MAX: no pair is left. */
static uint32_t choose_pair(const struct rb_js_rebalance *run)
{
    const uint32_t count = run->cursor.head.server_count;
    uint32_t best = UINT32_MAX, best_from = 0, best_to = 0;
    for (uint32_t i = 0; i < count * count; i++) {
        const uint32_t from = load_of(run, i / count), to = load_of(run, i % count);
        if (run->search.candidates[i] != nullptr && from >= to + 2 &&
            (from > best_from || (from == best_from && to < best_to))) {
            best = i;
            best_from = from;
            best_to = to;
        }
    }
    return best;
}

static bool can_move(const struct rb_js_rebalance *run, const struct rebalance_stream *stream,
                     uint32_t from, uint32_t to)
{
    if (stream->facts.has_several == run->search.takes_singles || !set_has(stream->planned, from) ||
        set_has(stream->planned, to) || !set_has(stream->facts.allowed, to)) {
        return false;
    }
    const uint32_t zone = run->servers[to].zone;
    bool is_free = !stream->facts.needs_zones || zone != UINT32_MAX;
    for (uint32_t i = 0; stream->facts.needs_zones && i < run->cursor.head.server_count; i++) {
        is_free &= i == from || !set_has(stream->planned, i) || run->servers[i].zone != zone;
    }
    return is_free;
}

static void plan_move(struct rb_js_rebalance *run, struct rebalance_stream *stream, uint32_t from,
                      uint32_t to)
{
    set_flip(&stream->planned, from);
    set_flip(&stream->planned, to);
    run->servers[from].planned--;
    run->servers[to].planned++;
    run->servers[from].planned_several -= stream->facts.has_several;
    run->servers[to].planned_several += stream->facts.has_several;
}

bool rb_js_rebalance_plan_step(struct rb_js_rebalance *run)
{
    const uint32_t count = run->cursor.head.server_count;
    for (uint32_t steps = 0; steps < PLAN_STEPS; steps += count * count) {
        const uint32_t pair = choose_pair(run);
        if (pair == UINT32_MAX && run->search.takes_singles) {
            return true;
        }
        if (pair == UINT32_MAX) {
            run->search.takes_singles = true;
            reset_candidates(run);
            continue;
        }
        bool has_moved = false;
        struct rebalance_stream **const next = &run->search.candidates[pair];
        for (; *next != nullptr && !has_moved && steps < PLAN_STEPS; *next = (*next)->next) {
            steps++;
            has_moved = can_move(run, *next, pair / count, pair % count);
            if (has_moved) {
                plan_move(run, *next, pair / count, pair % count);
            }
        }
    }
    return false;
}
