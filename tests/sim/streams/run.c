/* run.c - a seed: some seconds of faults, then everything heals, and all replicas become equal. */
#include "homes.h"
#include "js/snapshot/snapshots.h"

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
        sim_js_fault(home->server, FAULT_PAUSE);
    }
    if (!home->server->up) {
        return;
    }
    if (seed_chance(&world->seed, 1)) {
        sim_js_fault(home->server, FAULT_HUNG_DISK);
    }
    if (seed_chance(&world->seed, 1)) {
        sim_js_fault(home->server, FAULT_STOP);
    }
    /* a snapshot takes some ms, and may end at any step */
    bool copies =
        home->rig->js->snapshots != NULL && rb_js_snapshots_due(home->rig->js) != UINT64_MAX;
    if (seed_chance(&world->seed, copies ? 100 : 2)) {
        world->totals->crashes_in_snapshots += copies;
        sim_js_fault(home->server, sim_fault_draw_crash(&world->seed));
    }
    if (seed_below(&world->seed, 4000) == 0) {
        sim_js_fault(home->server, FAULT_BLACKOUT);
    }
}

static uint32_t victim(void *world)
{
    return the_leader(world)->number;
}

static const struct js_lanes_faults lane_faults = {
    .one_way_cut = 4, .cut = 3, .heal = 5, .breaks = 3, .join = 20, .victim = victim
};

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
            js_lanes_hurt(&world->all.lanes, &lane_faults, world);
            break_homes(world);
        }
        if (seed_chance(&world->seed, 10)) {
            home_checkpoint(some_home(world));
        }
        decide_turn(world);
        client_turn(world);
        servers_run(&world->all);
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
        sim_js_fault(&world->all.server[i],
                     seed_chance(&world->seed, 500) ? FAULT_POWER_LOSS : FAULT_KILL);
        server_start(&world->all.server[i]);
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
    world->all.now_ns = MS;
    world->seed.now_ns = &world->all.now_ns;
    world->home_count = seed_chance(&world->seed, 750) ? 3 : 5;
    world->all.lanes.delay_max_ns = seed_chance(&world->seed, 200) ? 20 * MS : MS;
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
    homes_begin(world);
    run_for(world, 1000, false);
    run_for(world, FAULTS_MS, true);
    sim_js_heal(&world->all);
    js_lanes_join_all(&world->all.lanes);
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
    servers_end(&world->all);
}

SWEEP_MAIN(world, run_seed, 0)
