/* run.c - a seed: some seconds of faults, then everything heals, and all replicas become equal. */
#include <stdlib.h>
#include <string.h>

#include "homes.h"
#include "js/snapshot/snapshots.h"
#include "ringbus/check.h"

#define FAULTS_MS 4000u
#define HEAL_MS 3000u
#define REST_MS 2000u
#define MUTE_MS 1000u
#define DELETE_MS 500u

static struct home *some_home(struct world *world)
{
    return &world->homes[seed_below(&world->seed, world->home_count)];
}

static struct home *the_leader(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        if (home_leads(&world->homes[i])) {
            return &world->homes[i];
        }
    }
    return some_home(world);
}

static void break_homes(struct world *world)
{
    struct home *home = seed_chance(&world->seed, 500) ? the_leader(world) : some_home(world);
    if (seed_chance(&world->seed, 2)) {
        home->paused_until = world->now_ns + seed_below(&world->seed, 600) * MS;
        world->totals->pauses++;
    }
    if (!home->up) {
        return;
    }
    if (seed_chance(&world->seed, 1)) {
        home_hold_disk(home, world->now_ns + 1 + seed_below(&world->seed, 1500) * MS);
        world->totals->stuck_disks++;
    }
    if (seed_chance(&world->seed, 1)) {
        home_close(home);
    }
    /* a snapshot takes some ms, and may end at any step */
    bool copies =
        home->rig.js->snapshots != NULL && rb_js_snapshots_due(home->rig.js) != UINT64_MAX;
    if (seed_chance(&world->seed, copies ? 100 : 2)) {
        world->totals->crashes_in_snapshots += copies;
        home_crash(home, seed_chance(&world->seed, 600));
    }
    if (seed_below(&world->seed, 4000) == 0) {
        seed_trace(&world->seed, "the power goes");
        for (uint32_t i = 0; i < world->home_count; i++) {
            if (world->homes[i].up) {
                home_crash(&world->homes[i], true);
            }
        }
    }
}

static void break_lanes(struct world *world)
{
    uint32_t a = seed_below(&world->seed, world->home_count);
    uint32_t b = seed_below(&world->seed, world->home_count);
    if (seed_chance(&world->seed, 4)) {
        world->lanes.cut[a][b] = !world->lanes.cut[a][b];
    }
    if (seed_chance(&world->seed, 3)) {
        a = the_leader(world)->number;
        for (uint32_t i = 0; i < world->home_count; i++) {
            world->lanes.cut[a][i] = world->lanes.cut[i][a] = true; /* alone */
        }
    }
    if (seed_chance(&world->seed, 5)) {
        memset(world->lanes.cut, 0, sizeof(world->lanes.cut));
    }
    if (a != b && seed_chance(&world->seed, 3)) {
        homes_break(world, a, b, seed_chance(&world->seed, 500));
    }
    if (seed_chance(&world->seed, 20)) {
        js_lanes_join(&world->lanes, a, b);
    }
}

static void heal(struct world *world)
{
    seed_trace(&world->seed, "all heals");
    memset(world->lanes.cut, 0, sizeof(world->lanes.cut));
    for (uint32_t i = 0; i < world->home_count; i++) {
        struct home *home = &world->homes[i];
        home->paused_until = 0;
        home->up_at = home->up ? 0 : world->now_ns;
        home_hold_disk(home, 0);
        for (uint32_t other = 0; other < i; other++) {
            js_lanes_join(&world->lanes, i, other);
        }
    }
}

static void run_for(struct world *world, uint64_t ms, bool broken)
{
    for (uint64_t i = 0; i < ms && !world->seed.failed; i++) {
        if (broken && world->wipes && world->wiped < 3 && seed_chance(&world->seed, 20)) {
            home_wipe(some_home(world));
        }
        if (broken && world->harms && seed_chance(&world->seed, 150)) {
            home_harm(some_home(world));
        }
        if (broken && seed_chance(&world->seed, world->trouble)) {
            break_lanes(world);
            break_homes(world);
        }
        if (seed_chance(&world->seed, 10)) {
            home_checkpoint(some_home(world));
        }
        decide_turn(world);
        client_turn(world);
        homes_run(world);
    }
}

static bool has_leader(const struct world *world)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        if (home_leads(&world->homes[i])) {
            return true;
        }
    }
    return false;
}

/* All homes restart, and hear of no record for a while: nothing may be deleted because of that. */
static void forget_records(struct world *world)
{
    uint32_t leaders = 0;
    world->mute = true;
    for (uint32_t i = 0; i < world->home_count; i++) {
        home_crash(&world->homes[i], seed_chance(&world->seed, 500));
        world->homes[i].up_at = world->now_ns;
    }
    run_for(world, MUTE_MS, false);
    for (uint32_t i = 0; i < HEAL_MS && !has_leader(world) && !world->seed.failed; i++) {
        run_for(world, 1, false); /* votes may be split several times */
    }
    for (uint32_t i = 0; i < world->home_count && !world->seed.failed; i++) {
        leaders += home_leads(&world->homes[i]);
        if (is_member(world, i) && world->homes[i].stream == NULL) {
            seed_fail(&world->seed, "home %u has no replica, because no record came", i);
        }
    }
    if (!world->seed.failed && leaders != 1) {
        seed_fail(&world->seed, "%u homes lead while no record comes", leaders);
    }
    world->mute = false;
}

static void run_seed(struct world *world)
{
    const uint64_t seed = world->seed.number;
    world->now_ns = MS;
    world->seed.now_ns = &world->now_ns;
    world->home_count = seed_chance(&world->seed, 750) ? 3 : 5;
    world->lanes.seed = &world->seed;
    world->lanes.delay_max_ns = seed_chance(&world->seed, 200) ? 20 * MS : MS;
    world->stages = seed % 3 == 0;
    world->settings = seed_has_settings(seed);
    world->erases = seed % 4 == 1;
    world->queue = seed_chance(&world->seed, 300);
    world->noisy = seed_chance(&world->seed, 600) || world->settings;
    world->wipes = seed_chance(&world->seed, 400);
    world->busy = 50 + seed_below(&world->seed, 300);
    world->trouble = seed_chance(&world->seed, 500) ? 1000 : 200;
    world->slow_ns = seed % 10 != 5 ? 0 : world->busy % 2 == 1 ? 2 * MS : 12 * MS;
    world->stride = 1 + seed_below(&world->seed, 30);
    world->harms = !world->wipes && seed_chance(&world->seed, 700);
    world->decides = seed_chance(&world->seed, 400);
    if (world->decides) {
        world->harms = false;
        world->home_count = 5;
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        home_begin(world, i);
        if (world->decides && seed_chance(&world->seed, 200)) {
            home_crash(&world->homes[i], true); /* it hears of the stream when that has changed */
        }
    }
    run_for(world, 1000, false);
    run_for(world, FAULTS_MS, true);
    heal(world);
    run_for(world, HEAL_MS, false);
    world->ends = true;
    run_for(world, REST_MS, false);
    for (uint32_t i = 0; i < REST_MS && !check_rest(world) && !world->seed.failed; i++) {
        run_for(world, 1, false);
    }
    if (!world->seed.failed && !decide_rest(world)) {
        seed_fail(&world->seed, "a decision is not carried out although all has healed");
    }
    if (!world->seed.failed) {
        check_end(world);
    }
    if (!world->seed.failed) {
        check_bodies(world);
    }
    if (!world->seed.failed && world->erases) {
        erase_check(world);
    }
    if (!world->seed.failed && world->decides) {
        forget_records(world);
        decide_delete(world);
        run_for(world, DELETE_MS, false);
        if (!world->seed.failed) {
            decide_check_deleted(world);
        }
    }
    if (world->seed.failed) {
        decide_show(world);
    }
    seed_stir(&world->seed, world->applied);
    for (uint32_t i = 0; i < world->home_count; i++) {
        home_end(&world->homes[i]);
    }
}

SWEEP_MAIN(world, run_seed, 0)
