/* chore.h - long work of a shard, done in slices between the events of its clients.
 *
 *   rb_chores_add() -> waiting -> run() once per round, a slice each time -> run() says that it is done
 *
 * A shard's thread serves all its clients, so no request may hold it for more than 10 ms. Work
 * whose length depends on what is stored, or on what a user sends, becomes a chore: embedded in its
 * owner, with the place from which the next slice goes on.
 *
 * 1. Chores take turns; together they get RB_CHORE_TURN_NS of each turn of the shard, or
 *    `turn_steps`, whichever ends first.
 * 2. A step is one message, subject, subscription or list item: about a microsecond at most.
 * 3. Results never depend on where slices end: the simulators choose their lengths at random.
 */
#pragma once

#include <stdint.h>

#include "base/laps.h"
#include "base/list.h"
#include "ringbus/env.h"

#define RB_CHORE_TURN_NS 250000u
#define RB_CHORE_TURN_STEPS 16384u
#define RB_CHORE_SLICE_STEPS 512u

struct rb_chore {
    struct rb_list link;
    /** Does at most `steps` steps. True: there is more to do. False: done; the chore's memory may
     * be gone. */
    bool (*run)(struct rb_chore *chore, uint32_t steps);
    const char *name; /* for the log: "purging a stream" */
};

struct rb_chores {
    struct rb_list waiting;
    uint32_t turn_steps, slice_steps; /* set by simulators to cut slices short */
};

void rb_chores_init(struct rb_chores *chores);
void rb_chore_init(struct rb_chore *chore, const char *name,
                   bool (*run)(struct rb_chore *chore, uint32_t steps));
/** For simulators: slices of a few steps, their number by `seed`. */
static inline void rb_chores_cut_short(struct rb_chores *chores, uint64_t seed)
{
    chores->slice_steps = 1 + (uint32_t)(seed % 7);
    chores->turn_steps = chores->slice_steps * (1 + (uint32_t)(seed % 3));
}
/**
 * Bounds a pass over a list of owners that have work (streams, groups, stores, timers) as a slice
 * bounds a chore: by a count, and by RB_PASS_NS. The owners that it does not reach stay at the
 * front of their list, and the next turn comes at once.
 */
struct rb_pass {
    struct rb_env *env;
    uint32_t left;
    uint64_t end_ns; /* 0: no owner had its turn yet */
};
#define RB_PASS_NS 1000000u

static inline struct rb_pass rb_pass_of(struct rb_env *env, uint32_t count)
{
    return (struct rb_pass){ .env = env, .left = count };
}

/** Ask before each owner. The first one always may. */
static inline bool rb_pass_goes_on(struct rb_pass *pass)
{
    uint64_t now_ns = rb_env_now(pass->env);
    pass->end_ns = pass->end_ns == 0 ? now_ns + RB_PASS_NS : pass->end_ns;
    bool more = pass->left > 0 && now_ns < pass->end_ns;
    pass->left -= more;
    return more;
}

/**
 * The next owner of `now`, which was taken from `list` when the pass began. NULL: the pass is over,
 * and the rest of `now` is back in `list`, before the owners that were added meanwhile.
 */
static inline struct rb_list *rb_pass_next(struct rb_pass *pass, struct rb_list *now,
                                           struct rb_list *list)
{
    if (rb_list_empty(now) || rb_pass_goes_on(pass)) {
        return rb_list_pop(now);
    }
    rb_list_splice(now, list);
    rb_list_splice(list, now);
    return NULL;
}

/** Harmless when the chore waits already. */
void rb_chores_add(struct rb_chores *chores, struct rb_chore *chore);
/** The chore is not run any more. Harmless when it does not wait; not allowed from its own
 * run(). */
void rb_chore_cancel(struct rb_chore *chore);
/** Once a turn. True: a chore ran. `laps` hears of each slice. */
bool rb_chores_run(struct rb_chores *chores, struct rb_env *env, struct rb_laps *laps);

static inline bool rb_chore_waits(const struct rb_chore *chore)
{
    return !rb_list_empty(&chore->link);
}

/** A chore waits for the next turn, which should come at once. */
static inline bool rb_chores_wait(const struct rb_chores *chores)
{
    return !rb_list_empty(&chores->waiting);
}
