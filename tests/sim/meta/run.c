/* run.c - a seed: servers found a cluster under faults; then everything heals, and all have the same. */
#include <stdlib.h>
#include <string.h>

#include "js/replica/replica.h"
#include "js/stream/stream.h"
#include "log_pages.h"
#include "sim/drivers/disk.h"
#include "world.h"

#define FAULTS_MS 6000u
#define SPARED_PAGES 8u
#define WIPES_MAX 2u
#define HEAL_MS 4000u
#define REST_MS 60000u /* servers that are emptied take replicas anew one by one, seconds apart */

static struct server *some_server(struct world *world)
{
    struct server *leader = seed_chance(&world->seed, 400) ? servers_leader(&world->servers) : NULL;
    return leader != NULL ? leader
                          : &world->servers.server[seed_below(&world->seed, world->servers.count)];
}

static const struct rb_js_stream *stream_of(const struct server *server)
{
    return !server->serves || server->rig.js->accounts.hidden == NULL
               ? NULL
               : rb_js_stream_find(server->rig.js->accounts.hidden, RB_S(RB_JS_META_STREAM));
}

/* True if all vote, and have all that this one has: then a majority has everything without it. */
static bool may_be_wiped(struct world *world, const struct server *server)
{
    const struct rb_js_stream *own = stream_of(server);
    for (uint32_t i = 0; i < world->servers.count; i++) {
        const struct server *other = &world->servers.server[i];
        const struct rb_js_stream *stream = stream_of(other);
        if (own == NULL || stream == NULL || other->closing ||
            stream->group.applied < own->group.applied ||
            !rb_js_group_status(&stream->group).voter) {
            return false;
        }
    }
    return own != NULL;
}

/* In half of the cases somebody has given the server up, and it joins like a new one. */
static void wipe(struct world *world, struct server *server)
{
    struct server *leader = servers_leader(&world->servers);
    if (leader != NULL && leader != server && seed_chance(&world->seed, 500)) {
        server_wake(leader);
        js_rig_begin(&leader->rig);
        enum rb_err err = rb_js_meta_remove(leader->rig.js, server->node);
        seed_trace(&world->seed, "%s is removed: %s", server->name, rb_err_text(err));
        world->totals->removed += err == RB_OK;
    }
    sim_js_fault(server, FAULT_LOST_DISK);
    world->wiped++;
}

/* Overwrites some runs of pages. The last ones of a file stay, since damage there is a torn write. */
static void damage_file(struct world *world, uint8_t *bytes, uint64_t size)
{
    uint32_t pages = log_pages_used(bytes, size);
    pages = pages > SPARED_PAGES ? pages - SPARED_PAGES : 0;
    for (uint32_t runs = 1 + seed_below(&world->seed, 3); runs > 0 && pages > 0; runs--) {
        uint32_t from = seed_below(&world->seed, pages);
        uint32_t count =
            1 + seed_below(&world->seed, seed_chance(&world->seed, 500) ? 1 : pages - from);
        log_pages_damage(bytes, from, count);
        sim_fault_note(&world->seed, FAULT_DAMAGE, "%u pages from %u of %u", count, from, pages);
    }
}

static void damage_log(struct world *world, struct server *server)
{
    const char *name;
    sim_js_fault(server, FAULT_POWER_LOSS);
    for (uint32_t i = 0; (name = rb_sim_disk_name(server->rig.disk, i)) != NULL; i++) {
        uint64_t size;
        uint8_t *bytes = rb_sim_disk_bytes(server->rig.disk, name, &size);
        if (bytes != NULL && strncmp(name, "log/", 4) == 0) {
            damage_file(world, bytes, size);
        }
    }
    world->wiped++;
}

static void back_up(struct world *world, struct server *server)
{
    sim_js_fault(server, FAULT_POWER_LOSS);
    seed_trace(&world->seed, "%s is backed up", server->name);
    disk_copy_take(&world->backup, server->rig.disk);
    world->backed_up = server;
}

static void restore(struct world *world, struct server *server)
{
    sim_js_fault(server, FAULT_POWER_LOSS);
    sim_fault_note(&world->seed, FAULT_OLD_BACKUP, "%s", server->name);
    disk_copy_put_back(&world->backup, server->rig.disk);
    world->wiped = WIPES_MAX;
}

/* Its streams go to others, one by one. */
static void empty(struct world *world, struct server *server)
{
    struct server *leader = servers_leader(&world->servers);
    if (leader != NULL) {
        server_wake(leader);
        js_rig_begin(&leader->rig);
        enum rb_err err = rb_js_meta_empty(leader->rig.js, server->node);
        seed_trace(&world->seed, "%s is to be emptied: %s", server->name, rb_err_text(err));
        world->totals->emptied += err == RB_OK;
    }
}

/* An emptied server takes no replica until it restarts, or the operator asks for that. */
static void readmit_all(struct world *world)
{
    struct server *const leader = servers_leader(&world->servers);
    for (uint32_t i = 0; i < world->servers.count && leader != nullptr; i++) {
        server_wake(leader);
        js_rig_begin(&leader->rig);
        (void)rb_js_meta_readmit(leader->rig.js,
                                 world->servers.server[i].node); /* it is repeated */
    }
}

static void break_servers(struct world *world)
{
    struct seed *seed = &world->seed;
    struct server *server = some_server(world);
    if (seed_chance(seed, 2)) {
        sim_js_fault(server, FAULT_PAUSE);
    }
    if (server->up && seed_chance(seed, 1)) {
        sim_js_fault(server, FAULT_HUNG_DISK);
    }
    if (seed_chance(seed, 1)) {
        sim_js_fault(server, FAULT_STOP);
    }
    if (server->up && seed_chance(seed, 2)) {
        sim_js_fault(server, sim_fault_draw_crash(seed));
    }
    if (world->restores && world->backed_up == NULL && seed_chance(seed, 10)) {
        back_up(world, server);
    }
    if (world->wiped < WIPES_MAX && (!world->restores || world->backed_up == server) &&
        seed_chance(seed, world->restores ? 20 : 5) && may_be_wiped(world, server) &&
        user_may_wipe(world, server)) {
        (world->restores ? restore : world->damages ? damage_log : wipe)(world, server);
    }
    if (seed_chance(seed, 3)) {
        empty(world, server);
    }
    if (seed_below(seed, 4000) == 0) {
        sim_js_fault(server, FAULT_BLACKOUT);
    }
}

static uint32_t victim(void *world)
{
    return some_server(world)->number;
}

static const struct js_lanes_faults lane_faults = {
    .one_way_cut = 4, .cut = 3, .heal = 5, .breaks = 3, .victim = victim
};

static void run_for(struct world *world, uint64_t ms, bool broken)
{
    for (uint64_t i = 0; i < ms && !world->seed.failed; i++) {
        if (broken && seed_chance(&world->seed, world->trouble)) {
            js_lanes_hurt(&world->servers.lanes, &lane_faults, world);
            break_servers(world);
        }
        client_turn(world);
        user_turn(world);
        lister_turn(world);
        servers_run(&world->servers);
    }
}

/* Any routes over which each server reaches the first one, and it all of them or none. */
static void draw_routes(struct world *world)
{
    struct servers *servers = &world->servers;
    for (uint32_t i = 0; i < servers->count; i++) {
        servers->routes[i] = seed_below(&world->seed, 1u << servers->count) | 1u;
    }
    servers->routes[0] = seed_chance(&world->seed, 500) ? 0 : (1u << servers->count) - 1;
}

static void run_faults(struct world *world, uint64_t seed)
{
    world->alone = seed_chance(&world->seed, 500) ? 400 : 0;
    world->moves = seed % 4 == 3;
    world->damages = seed % 4 == 0;
    world->restores = seed % 8 == 6;
    world->alone = world->restores ? 0 : world->alone;
    world->hurries = seed % 7 >= 5;
    user_begin(world);
    world->servers.lanes.delay_max_ns = seed_chance(&world->seed, 200) ? 20 * MS : MS;
    run_for(world, FAULTS_MS, true);
    sim_js_heal(&world->servers);
    run_for(world, HEAL_MS, false);
    world->silent = true;
    for (uint32_t i = 0; i < REST_MS && !check_rest(world) && !world->seed.failed; i++) {
        if (i % 1000 == 0) {
            readmit_all(world);
        }
        run_for(world, 1, false);
    }
    if (!world->seed.failed) {
        check_end(world);
    }
}

static void run_seed(struct world *world)
{
    world->seed.now_ns = &world->servers.now_ns;
    world->busy = 50 + seed_below(&world->seed, 300);
    world->trouble = seed_chance(&world->seed, 500) ? 1000 : 200;
    world->servers.turned = check_turn;
    world->servers.ctx = world;
    world->servers.begin_max_ms = seed_chance(&world->seed, 500) ? 3000 : 0;
    servers_begin(&world->servers, &world->seed, seed_chance(&world->seed, 700) ? 3 : 5);
    if (seed_chance(&world->seed, 500)) {
        draw_routes(world);
    }
    if (world->seed.number % 5 == 4) {
        returns_run(world);
    } else {
        run_faults(world, world->seed.number);
    }
    servers_end(&world->servers);
    disk_copy_free(&world->backup);
}

SWEEP_MAIN(world, run_seed, 0)
