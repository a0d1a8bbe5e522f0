/* run.c - what a seed does: servers found a cluster, then go through some scenarios.
 *
 * A scenario has one or more rounds, and harms the store or the name of one server at most. It
 * begins at a quiet point, so the others have everything.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "world.h"

#define SCENARIO_COUNT 2u /* of a seed */
#define STEP_NS (10 * MS) /* between steps of the workload */
#define ROUND_NS (4 * SECOND)
#define HEAL_NS (40 * SECOND) /* within it the cluster is healthy */
#define STAYS_NS (2 * SECOND) /* and remains so */
#define FAULT_PERMILLE 15u    /* of steps */
#define REGROWTH_EVERY 11u    /* seeds */
#define BURST_COUNT 100u

/** Forms of the scenarios that the server does not withstand; only --open-faults runs them. */
enum form {
    OPEN_DELETE_AFTER_BACKUP,
    OPEN_CREATE_ON_LOST_DISK,
    OPEN_CLONE_AMONG_CRASHES,
    OPEN_RENAME_ONLY_REPLICA,
    OPEN_RENAME_TWO,
    OPEN_BURST_ON_SLOW_LINKS,
    OPEN_COUNT,
    USUAL_FORM = OPEN_COUNT,
};

typedef void (*scenario)(struct world *w, enum form form);

static const struct load everything = { true, true, true, true, true, true };
static const struct load messages_only = { .publishes = true };

/* ---- rounds ---- */

static void live(struct world *w, uint64_t ns, struct load load, bool faults)
{
    w->load = load;
    for (uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns && !w->seed.failed;) {
        if (faults && seed_chance(&w->seed, FAULT_PERMILLE)) {
            fault_any(w);
        }
        workload_step(w);
        servers_run(w, STEP_NS);
    }
}

/* Ends a round at a quiet point, with the links as they are. */
static void settle(struct world *w)
{
    uint64_t begin_ns = w->now_ns, healthy_ns = w->now_ns;
    while (w->now_ns < healthy_ns + STAYS_NS && !w->seed.failed) {
        live(w, 5 * STEP_NS, (struct load){ 0 }, false);
        const char *why = check_unhealthy(w);
        healthy_ns = why == NULL ? healthy_ns : w->now_ns;
        if (why != NULL && w->now_ns > begin_ns + HEAL_NS) {
            seed_fail(&w->seed, "%llu s after the last fault %s", HEAL_NS / SECOND, why);
        }
    }
    if (w->seed.failed) {
        return;
    }
    check_replicas(w);
    for (uint32_t i = 0; i < w->stream_count; i++) {
        struct stream *stream = &w->streams[i];
        if (stream->state == STREAM_DELETED) {
            stream->state = STREAM_GONE;
            stream->closed_count = stream->message_count;
        }
    }
    uint64_t took_ns = healthy_ns - begin_ns;
    w->totals->heal_ns = took_ns > w->totals->heal_ns ? took_ns : w->totals->heal_ns;
    seed_trace(&w->seed, "round %u ends: healthy after %llu ms", w->round, took_ns / MS);
    w->round++;
}

/* False: the seed has failed. */
static bool heal(struct world *w)
{
    faults_heal(w);
    settle(w);
    return !w->seed.failed;
}

/* Clients try their lost streams on a whole cluster, before they delete them. */
static void heal_after_loss(struct world *w)
{
    faults_heal(w);
    live(w, ROUND_NS / 2, messages_only, false);
    settle(w);
}

/* ---- scenarios ---- */

static uint32_t some_server(struct world *w)
{
    return seed_below(&w->seed, w->server_count);
}

/* A server that has, or has not, the only replica of some stream; NO_SERVER: there is none. */
static uint32_t server_with_only_replica(struct world *w, bool has)
{
    uint32_t holders = 0, first = some_server(w);
    for (uint32_t i = 0; i < w->stream_count; i++) {
        const struct stream *stream = &w->streams[i];
        uint32_t holder = stream->state == STREAM_LIVE ? check_only_replica(w, stream) : NO_SERVER;
        holders |= holder == NO_SERVER ? 0 : 1u << holder;
    }
    for (uint32_t i = 0; i < w->server_count; i++) {
        uint32_t server = (first + i) % w->server_count;
        if (((holders >> server & 1) != 0) == has) {
            return server;
        }
    }
    return NO_SERVER;
}

/* Most often one that has the only replica of a stream. */
static uint32_t server_at_risk(struct world *w)
{
    uint32_t server = server_with_only_replica(w, true);
    return server == NO_SERVER || seed_chance(&w->seed, 300) ? some_server(w) : server;
}

static void crashes_and_cuts(struct world *w, enum form form)
{
    live(w, 2 * ROUND_NS, everything, true);
    (void)heal(w);
}

static void lost_disk(struct world *w, enum form form)
{
    struct load load = everything;
    load.creates_single = form == OPEN_CREATE_ON_LOST_DISK;
    fault_lose_disk(w, some_server(w));
    /* The meta leader may still count on that server. */
    for (uint32_t i = 0; i < w->server_count && load.creates_single; i++) {
        workload_create(w, 1);
    }
    live(w, ROUND_NS, load, true);
    heal_after_loss(w);
}

/* The backup is of a running server, and comes back a round later. */
static void old_backup(struct world *w, enum form form)
{
    struct load load = everything;
    uint32_t server = server_at_risk(w);
    live(w, seed_below(&w->seed, 1000) * MS, messages_only, true);
    fault_back_up(w, server);
    load.deletes = form == OPEN_DELETE_AFTER_BACKUP;
    live(w, ROUND_NS, load, seed_chance(&w->seed, 500));
    if (!heal(w)) {
        return;
    }
    load.creates_single = false; /* as after a lost disk */
    load.regrows = false;        /* regrowth_on_backup() */
    fault_restore(w, server);
    live(w, ROUND_NS, load, seed_chance(&w->seed, 700));
    heal_after_loss(w);
}

/* Streams leave a server after its backup, and return while it catches up from that on a slow disk. */
static void regrowth_on_backup(struct world *w, enum form form)
{
    uint32_t server = some_server(w);
    fault_back_up(w, server);
    workload_scale_all(w, 1);
    live(w, SECOND, messages_only, false);
    /* A stop trims the meta log, and a snapshot takes longer than its entries. */
    for (uint32_t i = 0; i < w->server_count; i++) {
        server_end(w, &w->servers[i], FAULT_STOP, 0);
    }
    if (!heal(w)) {
        return;
    }
    w->disk_delay_ns = 10 * MS;
    fault_restore(w, server);
    w->servers[server].node.start_ns = 0;
    live(w, seed_below(&w->seed, 1000) * MS, messages_only, false);
    workload_scale_all(w, 3);
    heal_after_loss(w);
}

/* Servers that stay connected to the original refuse the clone. Clients use it, too. */
static void clone_beside(struct world *w, enum form form)
{
    bool crashes = form == OPEN_CLONE_AMONG_CRASHES;
    fault_clone(w, server_at_risk(w));
    live(w, crashes ? 3 * ROUND_NS : ROUND_NS, everything, crashes);
    server_take_down(w, &w->servers[w->server_count], FAULT_KILL);
    (void)heal(w);
}

/* A server runs under another name, then under its own; the admin removes the other name. */
static void renamed_server(struct world *w, enum form form)
{
    char name[16];
    uint32_t count = form == OPEN_RENAME_TWO ? 2 : 1;
    uint32_t first = server_with_only_replica(w, form == OPEN_RENAME_ONLY_REPLICA);
    if (first == NO_SERVER) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(name, sizeof(name), "other%u", w->renamed_count++);
        fault_rename(w, (first + i) % w->server_count, name);
        w->totals->faults[FAULT_RENAME]++;
        live(w, ROUND_NS, messages_only, seed_chance(&w->seed, 500));
        faults_heal(w);
    }
    for (uint32_t i = 0; i < count; i++) {
        uint32_t server = (first + i) % w->server_count;
        (void)snprintf(name, sizeof(name), "n%u", server);
        fault_rename(w, server, name);
    }
    live(w, ROUND_NS / 2, messages_only, seed_chance(&w->seed, 500));
    (void)heal(w);
}

/* Large messages, each sent once, may take twice as long as one link needs for them. */
static void publish_burst(struct world *w, struct stream *stream, uint64_t bytes_per_s)
{
    uint64_t limit_ns = 2 * SECOND * BURST_COUNT * BODY_BYTES_MAX / bytes_per_s + 2 * SECOND;
    uint64_t before = w->totals->acked;
    for (uint32_t i = 0; i < BURST_COUNT; i++) {
        workload_publish(w, stream, BODY_BYTES_MAX);
    }
    servers_run(w, limit_ns);
    uint32_t acked = (uint32_t)(w->totals->acked - before);
    if (acked != BURST_COUNT) {
        seed_fail(&w->seed, "%s acknowledges %u of %u messages in %llu s on slow links",
                  stream->name, acked, BURST_COUNT, limit_ns / SECOND);
    }
}

/* The cluster has to get healthy while the links are still slow. */
static void slow_links(struct world *w, enum form form)
{
    uint64_t bytes_per_s = 200000 + seed_below(&w->seed, 300000);
    uint64_t delay_ns = (10 + seed_below(&w->seed, 70)) * MS;
    uint32_t only = seed_chance(&w->seed, 500) ? NO_SERVER : some_server(w);
    for (uint32_t i = 0; i < w->server_count; i++) {
        if (only == NO_SERVER || only == i) {
            fault_slow_links(w, i, bytes_per_s, delay_ns);
        }
    }
    live(w, ROUND_NS, everything, false);
    settle(w);
    for (uint32_t i = 0; i < w->stream_count && form == OPEN_BURST_ON_SLOW_LINKS; i++) {
        if (w->streams[i].state == STREAM_LIVE && w->streams[i].replicas == 3 && !w->seed.failed) {
            publish_burst(w, &w->streams[i], bytes_per_s);
            (void)heal(w);
            break;
        }
    }
    faults_heal(w);
}

/* ---- the run ---- */

static void run(struct world *w, uint64_t number, enum form form)
{
    static const scenario usual[] = {
        crashes_and_cuts, lost_disk,      old_backup, old_backup,
        clone_beside,     renamed_server, slow_links,
    };
    static const scenario open[OPEN_COUNT] = {
        [OPEN_DELETE_AFTER_BACKUP] = old_backup,   [OPEN_CREATE_ON_LOST_DISK] = lost_disk,
        [OPEN_CLONE_AMONG_CRASHES] = clone_beside, [OPEN_RENAME_ONLY_REPLICA] = renamed_server,
        [OPEN_RENAME_TWO] = renamed_server,        [OPEN_BURST_ON_SLOW_LINKS] = slow_links,
    };
    workload_create(w, 3);
    workload_create(w, 1);
    live(w, ROUND_NS, everything, seed_chance(&w->seed, 300));
    (void)heal(w);
    for (uint32_t i = 0; i < SCENARIO_COUNT && !w->seed.failed; i++) {
        scenario drawn = usual[seed_below(&w->seed, sizeof(usual) / sizeof(usual[0]))];
        drawn = number % REGROWTH_EVERY == REGROWTH_EVERY - 1 ? regrowth_on_backup : drawn;
        (form == USUAL_FORM ? drawn : open[form])(w, form);
    }
    servers_end(w);
}

static void draw_plan(struct world *w)
{
    struct seed *seed = &w->seed;
    struct rb_sim_net_options net = { .seed = rb_env_random(&seed->draw),
                                      .window_bytes = 256 * 1024,
                                      .recv_bytes_max = 65536 };
    net.delay_max_ns = seed_chance(seed, 300) ? 5 * MS : MS / 5;
    net.split_permille = net.short_write_permille = seed_chance(seed, 300) ? 50 : 0;
    enum rb_err err = rb_sim_net_create(&net, &w->net);
    rb_assert(err == RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    w->server_count = seed_chance(seed, 200) ? 5 : 3;
    w->disk_delay_ns = seed_chance(seed, 300) ? 10 * MS : MS / 5;
    /* The name decides whether the account shares its home with the meta group. */
    (void)snprintf(w->account, sizeof(w->account), "A%u", seed_below(seed, 10));
}

bool run_seed(uint64_t number, bool trace, bool open_faults, struct totals *totals,
              uint64_t *ret_digest, char failure[256])
{
    static struct world world;
    struct world *w = &world;
    memset(w, 0, sizeof(*w));
    seed_begin(&w->seed, number, trace, failure, &w->now_ns);

    w->totals = totals;
    draw_plan(w);
    servers_begin(w, number);
    run(w, number, open_faults ? (enum form)(number % OPEN_COUNT) : USUAL_FORM);
    *ret_digest = w->seed.digest;
    if (w->seed.failed) {
        return false;
    }
    disks_destroy(w->backup);
    rb_sim_net_destroy(w->net);
    return true;
}
