/* run.c - a seed: some seconds of faults, then everything heals: each group takes commands again in
 * bounded time, its members become equal, and it goes quiet. */
#include <string.h>

#include "homes.h"

#define FAULTS_MS 6000u
#define HEAL_MS 6000u
#define REST_MS 3000u
#define SEED_GROUPS_MAX 10u

static struct home *some_home(struct world *world)
{
    return &world->homes[seed_below(&world->seed, world->home_count)];
}

static const struct js_lanes_faults lane_faults = {
    .one_way_cut = 6, .cut = 4, .heal = 4, .breaks = 4, .join = 20
};

static void break_homes(struct world *world)
{
    struct home *home = some_home(world);
    if (seed_chance(&world->seed, 2)) {
        home->paused_until = world->now_ns + seed_below(&world->seed, 600) * MS;
        sim_fault_note(&world->seed, FAULT_PAUSE, "home %u", (uint32_t)home->node);
    }
    if (seed_chance(&world->seed, 3)) {
        home_faults(home, true);
    }
    if (seed_chance(&world->seed, 5)) {
        home_faults(home, false);
    }
    if (seed_chance(&world->seed, 3) && home->up && world->hurt == NULL) {
        home_crash(home, seed_chance(&world->seed, 600));
    }
    if (seed_chance(&world->seed, 1) && world->hurt == NULL) {
        sim_fault_note(&world->seed, FAULT_BLACKOUT, "most homes");
        for (uint32_t i = 0; i < world->home_count; i++) {
            if (world->homes[i].up && seed_chance(&world->seed, 800)) {
                home_crash(&world->homes[i], true);
            }
        }
    }
}

static void work(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count * world->group_count; i++) {
        struct home *home = &world->homes[i % world->home_count];
        struct group *group = &home->groups[i / world->home_count];
        if (!group_leads(group) || world->now_ns < home->paused_until) {
            continue;
        }
        if (seed_chance(&world->seed, world->busy)) {
            for (uint32_t n = 1 + seed_below(&world->seed, 4); n > 0; n--) {
                group_propose(group);
            }
            home->due = 0;
        }
        if (seed_chance(&world->seed, 10)) {
            group_read(group);
            home->due = 0;
        }
        if (seed_chance(&world->seed, 20)) {
            change_members(world, group);
        }
        if (seed_chance(&world->seed, 1)) {
            (void)rb_js_replica_move(&group->group,
                                     seed_chance(&world->seed, 500) ? 0 : some_home(world)->node);
        }
    }
}

static void heal(struct world *world)
{
    seed_trace(&world->seed, "all heals");
    world->healed = true;
    world->plot_stage = 0;
    world->lanes.delay_max_ns = MS;
    memset(world->lanes.cut, 0, sizeof(world->lanes.cut));
    for (uint32_t i = 0; i < world->home_count; i++) {
        struct home *home = &world->homes[i];
        home->paused_until = 0;
        home->up_at = home->up ? 0 : world->now_ns;
        home_faults(home, false);
    }
    js_lanes_join_all(&world->lanes);
}

/* ---------------------------------------------------------------- the end */

static void check_group(struct world *world, uint32_t number, uint64_t before)
{
    if (world->acknowledged[number] <= before) {
        seed_fail(&world->seed, "group %u takes no commands although all has healed", number);
        return;
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        const struct group *group = &world->homes[i].groups[number];
        struct rb_js_group_status status = rb_js_group_status(&group->group);
        if (!group->made || group->group.applied != group->group.last ||
            group->state.sum != world->sums[number][world->applied[number]] || !status.voter) {
            seed_fail(&world->seed,
                      "group %u at home %u has applied %llu of %llu (%llu elsewhere), voter %d",
                      number, i + 1, (unsigned long long)group->group.applied,
                      (unsigned long long)group->group.last,
                      (unsigned long long)world->applied[number], status.voter);
            return;
        }
        if (!status.quiet) {
            seed_fail(&world->seed, "group %u at home %u is not quiet although nothing happens",
                      number, i + 1);
            return;
        }
        world->totals->quiet++;
    }
}

static void run_for(struct world *world, uint64_t ms, bool broken, bool busy)
{
    for (uint64_t i = 0; i < ms && !world->seed.failed; i++) {
        bool plot = plot_goes_on(world);
        if (broken && !plot && seed_chance(&world->seed, world->trouble)) {
            js_lanes_hurt(&world->lanes, &lane_faults, world);
            break_homes(world);
        }
        if (broken && !plot && seed_chance(&world->seed, 30)) {
            hurt_something(world);
        }
        if (busy) {
            work(world);
        }
        homes_run(world);
    }
}

static void begin(struct world *world)
{
    world->home_count = seed_chance(&world->seed, 700) ? 3 : 5;
    world->group_count = 1 + seed_below(&world->seed, SEED_GROUPS_MAX);
    world->lanes.delay_max_ns = seed_chance(&world->seed, 200) ? 30 * MS : MS;
    world->busy = 5 + seed_below(&world->seed, seed_chance(&world->seed, 200) ? 200 : 40);
    world->trouble = seed_chance(&world->seed, 500) ? 1000 : 200;
    world->large = seed_chance(&world->seed, 50);
    world->body_max = world->large ? 1500000 : 8000;
    world->busy = world->large ? 5 : world->busy;
    world->group_count = world->large ? 2 : world->group_count;
    for (uint32_t i = 0; i < world->home_count; i++) {
        home_begin(world, i);
    }
}

static void run_seed(struct world *world)
{
    uint64_t before[GROUPS_MAX];
    world->now_ns = MS;
    world->seed.now_ns = &world->now_ns;
    begin(world);
    run_for(world, 500, false, true);
    run_for(world, FAULTS_MS, true, true);
    heal(world);
    memcpy(before, world->acknowledged, sizeof(before));
    run_for(world, HEAL_MS, false, true);
    run_for(world, REST_MS, false, false);
    for (uint32_t i = 0; i < world->group_count && !world->seed.failed; i++) {
        check_group(world, i, before[i]);
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        home_end(&world->homes[i]);
    }
    drop_backup(world);
}

SWEEP_MAIN(world, run_seed, 0)
