/* home.c - a home: its log on a simulated disk, its turn, its end and its next start. */
#include "ringbus/check.h"
#include "homes.h"

static uint64_t clock_of(void *ctx)
{
    const struct home *home = ctx;
    return home->clock_ns + home->world->now_ns / 1000 * home->rate;
}

static void entropy(void *ctx, void *out, size_t len)
{
    struct home *home = ctx;
    for (size_t i = 0; i < len; i++) {
        ((uint8_t *)out)[i] = (uint8_t)rb_env_random(&home->env);
    }
}

void home_new_disk(struct home *home)
{
    struct rb_sim_disk_options options = { .seed = rb_env_random(&home->env),
                                           .now_ns = clock_of,
                                           .clock_ctx = home,
                                           .delay_min_ns = 20000,
                                           .delay_max_ns = 400000 };
    home->disk_options = options;
    enum rb_err err = rb_sim_disk_create(&options, &home->disk);
    rb_assert(err == RB_OK);
}

void home_begin(struct world *world, uint32_t number)
{
    struct home *home = &world->homes[number];
    home->world = world;
    home->node = number + 1;
    home->clock_ns = 1000000000 + seed_below(&world->seed, 2000000000);
    home->rate = 950 + seed_below(&world->seed, 100);
    home->incarnation = 1;
    world->lanes.seed = &world->seed;
    world->lanes.watch = voters_check_sent;
    home->replication = js_lanes_add(&world->lanes, home->node, NULL, &home->due);
    world->lanes.end[number].peers = &home->peers;
    rb_env_seed(&home->env, rb_env_random(&world->seed.draw));
    home->env.now_ns = home->env.wall_ns = clock_of;
    home->env.entropy = entropy;
    home->env.ctx = home;
    home_new_disk(home);
    home_start(home);
}

void home_start(struct home *home)
{
    uint32_t batch = home->world->large ? 2u << 20 : 16u << 10;
    struct rb_wal_options options = { .disk = home->disk,
                                      .budget = &home->budget,
                                      .env = &home->env,
                                      .directory = "log",
                                      .batch_bytes = batch,
                                      .file_bytes = 16 * batch,
                                      .files_max = 64,
                                      .retry_ns = 50000000 };
    enum rb_err err = rb_wal_create(&options, &home->log);
    rb_assert(err == RB_OK);
    rb_js_pools_init(&home->pools, &home->budget);
    rb_list_init(&home->ready);
    home->up = true;
    home->opened = home->damaged = false;
    home->crash_at = UINT64_MAX;
    home->due = 0;
}

static void log_line(void *ctx, enum rb_log_level level, const char *message)
{
    struct home *home = ctx;
    seed_trace(&home->world->seed, "home %llu says: %s", (unsigned long long)home->node, message);
}

static void opened(struct home *home)
{
    struct world *world = home->world;
    home->text_log = (struct rb_log){ .fd = -1, .sink = log_line, .sink_ctx = home };
    const struct rb_js_relay_options relay = { .home_count = 1 };
    enum rb_err err = rb_js_relay_create(&relay, &home->relay);
    rb_assert(err == RB_OK);
    struct rb_js_peers_options options = {
        .relay = home->relay,
        .replication = home->replication,
        .log = home->log,
        .disk = home->disk,
        .budget = &home->budget,
        .pools = &home->pools,
        .env = &home->env,
        .text_log = &home->text_log,
        .node = home->node,
        .cluster = 77,
        .incarnation = home->incarnation,
        .heartbeat_ns = 20000000,
        .election_ns = 200000000,
        .tail_bytes = 100000,
    };
    err = rb_js_peers_create(&options, &home->peers);
    rb_assert(err == RB_OK);
    rb_wal_repeat_failed(home->log, seed_chance(&world->seed, 700));
    home->opened = true;
    for (uint32_t i = 0; i < world->group_count; i++) {
        group_make(home, i);
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        js_lanes_join(&world->lanes, (uint32_t)home->node - 1, i);
    }
}

static void take_event(struct home *home, const struct rb_wal_event *event)
{
    struct world *world = home->world;
    switch (event->kind) {
    case RB_WAL_OPENED:
        if (event->err != RB_OK) {
            if (home->disk_options.write_fail_permille == 0) {
                seed_fail(&world->seed, "the log of home %llu does not open: %s",
                          (unsigned long long)home->node, rb_err_text(event->err));
            }
            home->crash_at = world->now_ns; /* and it tries again */
            return;
        }
        opened(home);
        break;
    case RB_WAL_WRITTEN:
        if (event->write->tag == RB_JS_WRITE_ENTRY) {
            rb_js_group_written(event->write);
        }
        break;
    case RB_WAL_WAS_READ:
        rb_js_peers_was_read(home->peers, event->read);
        break;
    case RB_WAL_STOPPED:
        for (uint32_t i = 0; i < world->group_count; i++) {
            rb_js_group_stop(&home->groups[i].group, RB_ERR_IO);
        }
        home->crash_at = world->now_ns + seed_below(&world->seed, 1000000000);
        break;
    case RB_WAL_ROOM:
        for (uint32_t i = 0; i < world->group_count; i++) {
            rb_js_group_retry(&home->groups[i].group);
        }
        break;
    case RB_WAL_DAMAGED:
        home->damaged = true;
        break;
    case RB_WAL_CLOSED:
        break;
    }
}

static uint64_t min_due(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* The home's clock is its own: its times are looked at again after a millisecond at most. */
static void set_due(struct home *home)
{
    uint64_t own = min_due(rb_sim_disk_due(home->disk), rb_wal_due(home->log));
    own = home->opened ? min_due(own, rb_js_peers_due(home->peers)) : own;
    uint64_t now = clock_of(home);
    uint64_t wait = own <= now ? 0 : (own - now) * 1000 / home->rate;
    home->due = home->world->now_ns + (wait > 1000000 ? 1000000 : wait);
}

void home_turn(struct home *home)
{
    struct rb_disk_op **ops;
    struct rb_wal_event *events;
    uint32_t count = rb_disk_poll(home->disk, 0, &ops);
    for (uint32_t i = 0; i < count; i++) {
        rb_wal_complete(home->log, ops[i]);
    }
    count = rb_wal_poll(home->log, &events);
    for (uint32_t i = 0; i < count && !home->world->seed.failed; i++) {
        take_event(home, &events[i]);
    }
    if (home->opened) {
        js_lanes_deliver(&home->world->lanes, (uint32_t)home->node - 1);
        for (uint32_t i = 0; i < home->world->group_count; i++) {
            group_turn(&home->groups[i]);
        }
        struct rb_list alone;
        rb_list_init(&alone);
        rb_list_splice(&alone, &home->ready);
        for (struct rb_list *link; (link = rb_list_pop(&alone)) != NULL;) {
            rb_js_group_turn(RB_CONTAINER(link, struct rb_js_group, link));
        }
        rb_js_peers_turn(home->peers);
        if (home->damaged && rb_js_peers_settled(home->peers)) {
            home->damaged = false;
            rb_wal_damage_handled(home->log);
        }
    }
    rb_wal_flush(home->log);
    set_due(home);
}

void home_crash(struct home *home, bool power)
{
    struct world *world = home->world;
    sim_fault_note(&world->seed, power ? FAULT_POWER_LOSS : FAULT_KILL, "home %u",
                   (uint32_t)home->node);
    for (uint32_t i = 0; i < world->home_count; i++) {
        js_lanes_break(&world->lanes, (uint32_t)home->node - 1, i, true);
        world->lanes.heard_at[i][home->node - 1] = 0;
    }
    if (power) {
        rb_sim_disk_cut(home->disk);
    } else {
        rb_sim_disk_kill(home->disk);
    }
    for (uint32_t i = 0; i < world->group_count; i++) {
        group_forget(&home->groups[i]);
    }
    if (home->peers != NULL) {
        struct rb_js_peers_stats stats;
        rb_js_peers_stats(home->peers, &stats);
        world->totals->log_reads += stats.reads;
        if (stats.frames_refused > 0) {
            seed_fail(&world->seed, "home %llu refused frames", (unsigned long long)home->node);
        }
        rb_js_peers_destroy(home->peers);
        rb_js_relay_destroy(home->relay);
        home->peers = NULL;
        home->relay = NULL;
    }
    rb_js_pools_deinit(&home->pools);
    rb_wal_destroy(home->log);
    home->log = NULL;
    if (home->budget.used_bytes != 0) {
        seed_fail(&world->seed, "home %llu leaves %llu bytes behind",
                  (unsigned long long)home->node, (unsigned long long)home->budget.used_bytes);
    }
    home->up = home->opened = false;
    home->up_at = world->now_ns + 1 + rb_env_random(&world->seed.draw) % 1500000000;
}

void home_end(struct home *home)
{
    if (home->up) {
        home_crash(home, true);
    }
    rb_disk_destroy(home->disk);
}

void home_faults(struct home *home, bool on)
{
    struct seed *seed = &home->world->seed;
    struct rb_sim_disk_options *options = &home->disk_options;
    options->delay_max_ns = 400000;
    options->capacity_bytes = options->write_fail_permille = 0;
    seed_trace(seed, "the disk of home %u changes", (uint32_t)home->node);
    sim_disk_fault(seed, home->disk, options, FAULT_NONE, 0);
    if (on && seed_chance(seed, 300)) {
        sim_disk_fault(seed, home->disk, options, FAULT_SLOW_DISK, 1 + seed_below(seed, 50000000));
    } else if (on && seed_chance(seed, 300)) {
        sim_disk_fault(seed, home->disk, options, FAULT_FULL_DISK, 1); /* no new files */
    } else if (on && seed_chance(seed, 200)) {
        sim_disk_fault(seed, home->disk, options, FAULT_HUNG_DISK, 0);
    } else if (on && seed_chance(seed, 100)) {
        sim_disk_fault(seed, home->disk, options, FAULT_FAILING_WRITES, 5);
    }
}

void homes_run(struct world *world)
{
    uint64_t end = world->now_ns + MS;
    while (world->now_ns < end && !world->seed.failed) {
        uint64_t next = end;
        for (uint32_t i = 0; i < world->home_count && !world->seed.failed; i++) {
            struct home *home = &world->homes[i];
            if (!home->up && world->now_ns >= home->up_at) {
                home_start(home);
            }
            if (home->up && world->now_ns >= home->crash_at) {
                home_crash(home, true);
            }
            if (!home->up || world->now_ns < home->paused_until) {
                continue;
            }
            uint64_t heard = home->opened ? js_lanes_due(&world->lanes, i) : UINT64_MAX;
            if (world->now_ns >= home->due || world->now_ns >= heard) {
                home_turn(home);
                heard = home->opened ? js_lanes_due(&world->lanes, i) : UINT64_MAX;
            }
            next = home->due < next ? home->due : next;
            next = heard < next ? heard : next;
        }
        world->now_ns = next <= world->now_ns ? world->now_ns + 10000 : next;
    }
    world->now_ns = end;
}
