/* run.c - what a seed does: servers found a cluster, then go through some scenarios.
 *
 * A scenario has one or more rounds, and harms the store or the name of one server at most. It
 * begins at a quiet point, so the others have everything.
 */
#include <stdio.h>
#include <string.h>

#include "js/stream/stream.h"
#include "ringbus/check.h"
#include "world.h"

#define SCENARIO_COUNT 2u /* of a seed */
#define STEP_NS (10 * MS) /* between steps of the workload */
#define ROUND_NS (4 * SECOND)
#define SILENCE_NS (10 * SECOND) /* after it a source starts over */
#define HEAL_NS (40 * SECOND)    /* within it the cluster is healthy */
#define STAYS_NS (2 * SECOND)    /* and remains so */
#define FAULT_PERMILLE 15u       /* of steps */
#define REGROWTH_EVERY 11u       /* seeds */
#define RESHARD_EVERY 7u
#define FIRST_CREATE_NS (200 * MS)
#define BURST_COUNT 100u

typedef void (*scenario)(struct world *w);

static const struct load everything = { true, true, true, true, true };
static const struct load messages_only = { .publishes = true };

/* ---- rounds ---- */

static void live(struct world *w, uint64_t ns, struct load load, bool faults)
{
    w->load = load;
    for (uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns && !w->seed.failed;) {
        if (faults && seed_chance(&w->seed, FAULT_PERMILLE)) {
            fault_any(w);
        }
        if (faults && w->edge.link != EDGE_NONE && seed_chance(&w->seed, FAULT_PERMILLE / 2)) {
            edge_fault(w);
        }
        if (faults && w->bucket != NULL && seed_chance(&w->seed, FAULT_PERMILLE)) {
            bucket_fault(w);
        }
        workload_step(w);
        sim_hosts_run(&w->hosts, STEP_NS);
    }
}

static void forget_deleted(struct world *w)
{
    for (uint32_t i = 0; i < w->stream_count; i++) {
        struct stream *stream = &w->streams[i];
        if (stream->state == STREAM_DELETED) {
            stream->state = STREAM_GONE;
            stream->closed_count = stream->message_count;
        }
    }
}

/* Ends a round at a quiet point, with the links as they are. */
static void settle(struct world *w)
{
    uint64_t begin_ns = w->now_ns, healthy_ns = w->now_ns;
    /* Busy streams are moved, and the manifest that follows a move would make them busy for ever. */
    for (uint32_t i = 0; w->bucket != NULL && i < w->server_count; i++) {
        w->servers[i].node.streams_stay = true;
    }
    while (w->now_ns < healthy_ns + STAYS_NS && !w->seed.failed) {
        live(w, 5 * STEP_NS, (struct load){ 0 }, false);
        const char *why = check_unhealthy(w);
        healthy_ns = why == NULL ? healthy_ns : w->now_ns;
        if (why != NULL && w->now_ns > begin_ns + HEAL_NS + w->edge.patience_ns) {
            seed_fail(&w->seed, "%llu s after the last fault %s", HEAL_NS / SECOND, why);
        }
    }
    if (w->seed.failed) {
        return;
    }
    check_replicas(w);
    forget_deleted(w);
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

static bool has_only_replica(struct world *w, uint32_t server)
{
    for (uint32_t i = 0; i < w->stream_count; i++) {
        if (w->streams[i].state == STREAM_LIVE && check_only_replica(w, &w->streams[i]) == server) {
            return true;
        }
    }
    return false;
}

/* Most often one that has the only replica of a stream. */
static uint32_t server_at_risk(struct world *w)
{
    uint32_t first = some_server(w), count = seed_chance(&w->seed, 300) ? 0 : w->server_count;
    for (uint32_t i = 0; i < count; i++) {
        if (has_only_replica(w, (first + i) % count)) {
            return (first + i) % count;
        }
    }
    return first;
}

static void crashes_and_cuts(struct world *w)
{
    live(w, 2 * ROUND_NS, everything, true);
    (void)heal(w);
}

static void other_shards(struct world *w)
{
    for (uint32_t i = 0; i < 4; i++) {
        live(w, ROUND_NS / 4, everything, false);
        fault_reshard(w, some_server(w));
    }
    live(w, ROUND_NS / 2, everything, true);
    (void)heal(w);
}

/* The target has a dead letter, and the consumer has not noted that. Chance seldom hits this moment. */
static void letter_in_doubt(struct world *w)
{
    uint64_t letter_count = w->settings.letter_count;
    w->load = messages_only;
    for (uint64_t ns = 0; ns < ROUND_NS && w->settings.letter_count == letter_count; ns += MS) {
        if (ns % STEP_NS == 0) {
            workload_step(w);
        }
        sim_hosts_run(&w->hosts, MS);
    }
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_stream *jobs = check_replica(w, i, "JOBS");
        if (jobs != NULL && rb_js_stream_leads(jobs)) {
            sim_host_fault(&w->hosts, i, FAULT_POWER_LOSS, SECOND);
        }
    }
    live(w, ROUND_NS, messages_only, true);
    (void)heal(w);
}

static void lost_disk(struct world *w)
{
    fault_set_back(w, some_server(w), FAULT_LOST_DISK);
    /* The meta leader may still count on that server. */
    for (uint32_t i = 0; i < w->server_count; i++) {
        workload_create(w, 1);
    }
    live(w, ROUND_NS, everything, true);
    heal_after_loss(w);
}

/* The backup is of a running server, and comes back a round later. */
static void old_backup(struct world *w)
{
    struct load load = everything;
    uint32_t server = server_at_risk(w);
    live(w, seed_below(&w->seed, 1000) * MS, messages_only, true);
    fault_back_up(w, server);
    live(w, ROUND_NS, load, seed_chance(&w->seed, 500));
    if (!heal(w)) {
        return;
    }
    load.regrows = false; /* regrowth_on_backup() */
    fault_set_back(w, server, FAULT_OLD_BACKUP);
    live(w, ROUND_NS, load, seed_chance(&w->seed, 700));
    heal_after_loss(w);
}

/* Streams leave a server after its backup, and return while it catches up from that on a slow disk. */
static void regrowth_on_backup(struct world *w)
{
    uint32_t server = some_server(w);
    fault_back_up(w, server);
    workload_scale_all(w, 1);
    live(w, SECOND, messages_only, false);
    /* A stop trims the meta log, and a snapshot takes longer than its entries. */
    for (uint32_t i = 0; i < w->server_count; i++) {
        sim_host_fault(&w->hosts, i, FAULT_STOP, 0);
    }
    if (!heal(w)) {
        return;
    }
    w->hosts.disk_delay_ns = 10 * MS;
    fault_set_back(w, server, FAULT_OLD_BACKUP);
    w->servers[server].node.start_ns = 0;
    live(w, seed_below(&w->seed, 1000) * MS, messages_only, false);
    workload_scale_all(w, 3);
    heal_after_loss(w);
}

/* Servers that crash may meet the clone first. Clients use it, too. A copy that starts while its original is away
 * cannot be told from an old backup, so other faults begin later. */
static void clone_beside(struct world *w)
{
    uint32_t original = server_at_risk(w);
    fault_clone(w, original);
    live(w, ROUND_NS, everything, false);
    if (seed_chance(&w->seed, 500)) { /* long enough for all to accept the clone */
        sim_host_take_down(&w->hosts, original, FAULT_KILL);
        live(w, 2 * ROUND_NS, messages_only, false);
        w->servers[original].node.start_ns = 0;
    }
    live(w, 2 * ROUND_NS, everything, true);
    sim_host_take_down(&w->hosts, w->server_count, FAULT_KILL);
    (void)heal(w);
}

/* One server or two are started under another name, which they refuse; then under their own. */
static void misnamed_servers(struct world *w)
{
    uint32_t first = server_at_risk(w), count = 1 + seed_below(&w->seed, 2);
    char names[2][sizeof(w->servers[0].name)];
    for (uint32_t i = 0; i < count; i++) {
        struct server *server = &w->servers[(first + i) % w->server_count];
        memcpy(names[i], server->name, sizeof(names[i]));
        fault_rename(w, server, NULL);
        server->node.misnamed = true;
        live(w, ROUND_NS / 2, messages_only, seed_chance(&w->seed, 500));
        faults_heal(w);
    }
    for (uint32_t i = 0; i < count; i++) {
        fault_rename(w, &w->servers[(first + i) % w->server_count], names[i]);
    }
    live(w, ROUND_NS / 2, messages_only, seed_chance(&w->seed, 500));
    (void)heal(w);
}

/* As docs/operations.md says: evacuate, stop, remove, start empty under the new name. */
static void renamed_server(struct world *w)
{
    uint32_t index = server_at_risk(w);
    struct server *server = &w->servers[index];
    char body[48];
    (void)snprintf(body, sizeof(body), "{\"peer\":\"%s\"}", server->name);
    client_request(w, 0, "$JS.API.SERVER.EVACUATE", REQUEST_ADMIN, 0, 0, body);
    live(w, ROUND_NS, messages_only, false);
    settle(w);
    if (has_only_replica(w, index)) {
        seed_fail(&w->seed, "n%u is not evacuated", index);
    }
    if (w->bucket != NULL) {
        objects_lose_disk(w, index, false);
    }
    sim_host_take_down(&w->hosts, server->node.index, FAULT_STOP);
    live(w, ROUND_NS / 2, messages_only, false);
    if (index != 0) { /* the admin is a client of the first server */
        client_request(w, 0, "$JS.API.SERVER.REMOVE", REQUEST_ADMIN, 0, 0, body);
    }
    live(w, seed_below(&w->seed, 2000) * MS, messages_only, false);
    sim_hosts_make_disks(&w->hosts, server->node.disks, NULL);
    fault_rename(w, server, NULL);
    live(w, ROUND_NS, messages_only, false);
    if (index == 0) {
        client_request(w, 0, "$JS.API.SERVER.REMOVE", REQUEST_ADMIN, 0, 0, body);
    }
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
    sim_hosts_run(&w->hosts, limit_ns);
    uint32_t acked = (uint32_t)(w->totals->acked - before);
    if (acked != BURST_COUNT) {
        seed_fail(&w->seed, "%s acknowledges %u of %u messages in %llu s on slow links",
                  stream->name, acked, BURST_COUNT, limit_ns / SECOND);
    }
}

/* The cluster has to get healthy while the links are still slow. */
static void slow_links(struct world *w)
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
    for (uint32_t i = 0; i < w->stream_count; i++) {
        if (w->streams[i].state == STREAM_LIVE && w->streams[i].replicas == 3 && !w->seed.failed) {
            publish_burst(w, &w->streams[i], bytes_per_s);
            (void)heal(w);
            break;
        }
    }
    faults_heal(w);
}

/* ---- an upgrade ---- */

static void replace_program(struct world *w, uint32_t server, bool is_new)
{
    sim_host_take_down(&w->hosts, server, sim_fault_draw_end(&w->seed));
    seed_trace(&w->seed, "n%u runs the %s release", server, is_new ? "new" : "old");
    w->servers[server].node.stays_unraised = !is_new;
    w->servers[server].node.start_ns = w->now_ns + seed_below(&w->seed, 500) * MS;
}

/* One server after the other gets the new release, and the first goes back once. The cluster was never raised before. */
static void upgrade(struct world *w)
{
    const uint32_t last = some_server(w);
    replace_program(w, last, true);
    live(w, ROUND_NS / 2, everything, true);
    replace_program(w, last, false);
    (void)heal(w);
    for (uint32_t i = 1; i < w->server_count; i++) {
        replace_program(w, (last + i) % w->server_count, true);
        live(w, ROUND_NS / 4, everything, true);
    }
    replace_program(w, last, true);
    faults_heal(w);
    live(w, ROUND_NS / 4, everything, true);
    for (uint32_t i = 0; i < 3; i++) {
        fault_any(w);
        live(w, seed_below(&w->seed, 500) * MS, everything, true);
    }
    (void)heal(w);
}

/* ---- scenarios with an edge ---- */

/* The edge may store more than it had, before its hub hears of it. */
static void edge_goes_back(struct world *w)
{
    if (seed_chance(&w->seed, 500)) { /* the backup then has much that the hub gets later */
        edge_cut(w);
    }
    live(w, seed_below(&w->seed, 2000) * MS, messages_only, false);
    edge_back_up(w);
    faults_heal(w);
    live(w, seed_below(&w->seed, 4000) * MS, messages_only, seed_chance(&w->seed, 300));
    if (seed_chance(&w->seed, 500)) {
        edge_cut(w);
    }
    edge_set_back(w, seed_chance(&w->seed, 400));
    live(w, seed_below(&w->seed, 8000) * MS, messages_only, seed_chance(&w->seed, 300));
    w->servers[w->server_count].node.behind_ns = 0;
    (void)heal(w);
}

static void target_refuses(struct world *w)
{
    copies_refuse(w, 1 + seed_below(&w->seed, REFUSAL_COUNT - 1));
    live(w, ROUND_NS, messages_only, false);
    live(w, ROUND_NS / 2, (struct load){ 0 }, false);
    copies_check_refusal(w);
    live(w, ROUND_NS / 2, messages_only, seed_chance(&w->seed, 500));
    if (seed_chance(&w->seed, 300)) {
        edge_set_back(w, true);
        live(w, 2 * ROUND_NS, messages_only, false);
    }
    faults_heal(w);
    live(w, ROUND_NS, (struct load){ 0 }, false); /* so that no earlier update is on its way */
    copies_refuse(w, 0);
    (void)heal(w);
}

/* Each origin has more than the line carries while a source waits for a sign. Sources that start over
 * meanwhile throw away one window each, and no more. */
static void slow_line(struct world *w)
{
    const uint64_t bytes_per_s = 30000, count = 25;
    const uint64_t line_ns = SECOND * 3 * count * BODY_BYTES_MAX / bytes_per_s;
    fault_slow_links(w, w->server_count, bytes_per_s, 20 * MS);
    copies_burst(w, count);
    live(w, 2 * line_ns + SILENCE_NS, (struct load){ 0 }, false);
    w->edge.patience_ns = 3 * line_ns; /* source.c, invariant 3 */
    const char *why = ledger_unsettled(w);
    if (why != NULL) {
        seed_fail(&w->seed, "after twice the time that the line needs %s", why);
    }
    (void)heal(w);
}

/* ---- scenarios with a bucket ---- */

/* Servers that stay up get further with their uploads, rewrites and deletions. */
static void bucket_alone_fails(struct world *w)
{
    for (uint32_t i = 0; i < 12; i++) {
        bucket_fault(w);
        live(w, ROUND_NS / 4, everything, false);
    }
    (void)heal(w);
}

/* The bucket comes back to quiet streams with many objects to upload. */
static void backlog(struct world *w)
{
    bucket_cut(w);
    live(w, 3 * ROUND_NS, messages_only, false);
    live(w, ROUND_NS, (struct load){ 0 }, false);
    (void)heal(w);
}

/* Streams are deleted while their only replica is away, and their names are used again. No request waits on these links. */
static void replaced_while_away(struct world *w)
{
    const uint32_t server = server_at_risk(w);
    sim_host_take_down(&w->hosts, server, sim_fault_draw_end(&w->seed));
    for (struct stream *stream = w->streams; stream < w->streams + w->stream_count; stream++) {
        if (stream->state == STREAM_LIVE && stream->holders == 1u << server) {
            workload_delete(w, stream);
        }
    }
    live(w, 4 * ROUND_NS, (struct load){ 0 }, false);
    forget_deleted(w);
    for (uint32_t i = 0; i < 3; i++) {
        workload_create(w, 1);
    }
    live(w, ROUND_NS, messages_only, false);
    (void)heal(w);
}

static bool is_in_bucket(const struct stream *stream)
{
    return stream->state == STREAM_LIVE && stream->local != NULL;
}

static bool has_replica(const struct world *w, const struct stream *stream)
{
    bool has = false;
    for (uint32_t i = 0; i < w->server_count; i++) {
        has |= check_replica(w, i, stream->name) != NULL;
    }
    return has;
}

/* The workload rests meanwhile. The quiet point that follows compares the replicas with all that was acknowledged. */
static void recover(struct world *w, struct stream *stream)
{
    char body[RB_BUCKET_NAME_MAX + 32];
    (void)snprintf(body, sizeof(body), "{\"manifest\":\"%s\"}", objects_newest_manifest(w, stream));
    for (uint32_t i = 0; i < 20 && !w->seed.failed && !has_replica(w, stream); i++) {
        client_request(w, 0, "$JS.API.META.RECOVER", REQUEST_ADMIN, 0, 0, body);
        for (uint32_t step = 0; step < 20; step++) {
            sim_hosts_run(&w->hosts, SECOND / 20);
        }
    }
    stream->state = STREAM_LIVE;
}

static void deleted_by_accident(struct world *w)
{
    struct stream *stream = w->streams;
    while (stream < w->streams + w->stream_count && !is_in_bucket(stream)) {
        stream++;
    }
    if (stream == w->streams + w->stream_count) {
        return;
    }
    workload_delete(w, stream);
    live(w, ROUND_NS / 2, (struct load){ 0 }, false);
    recover(w, stream);
    live(w, ROUND_NS / 2, messages_only, false);
    settle(w);
}

static void all_disks_lost(struct world *w)
{
    for (struct stream *stream = w->streams; stream < w->streams + w->stream_count; stream++) {
        stream->state =
            is_in_bucket(stream) || stream->state == STREAM_GONE ? stream->state : STREAM_DELETED;
    }
    forget_deleted(w);
    objects_lose_all(w);
    for (uint32_t i = 0; i < w->server_count; i++) {
        sim_host_take_down(&w->hosts, i, FAULT_POWER_LOSS);
        sim_hosts_make_disks(&w->hosts, w->servers[i].node.disks, NULL);
    }
    faults_heal(w);
    for (struct stream *stream = w->streams; stream < w->streams + w->stream_count; stream++) {
        if (is_in_bucket(stream)) {
            recover(w, stream);
        }
    }
    live(w, ROUND_NS / 2, messages_only, false);
    settle(w);
}

static void finish_bucket(struct world *w)
{
    objects_await_late_writes(w);
    settle(w);
    const scenario losses[] = { deleted_by_accident, all_disks_lost, all_disks_lost };
    for (uint32_t i = 0; i < _Countof(losses) && w->seed.number % 4 == 1 && !w->seed.failed; i++) {
        losses[i](w);
    }
    if (w->totals->evicted == 0 || w->totals->downloads == 0) {
        seed_fail(&w->seed, "no message was evicted and read from the bucket");
    }
}

/* ---- the run ---- */

/* A new group waits for no timer, though its servers have yet to connect their lanes. */
static void create_first(struct world *w)
{
    if (!heal(w)) {
        return;
    }
    workload_create(w, 3);
    sim_hosts_run(&w->hosts, FIRST_CREATE_NS);
    if (w->is_fast && w->streams[0].state != STREAM_LIVE) {
        seed_fail(&w->seed, "the first stream is not created within %llu ms", FIRST_CREATE_NS / MS);
    }
}

static void run(struct world *w, uint64_t number)
{
    static const scenario usual[] = {
        crashes_and_cuts, lost_disk,        old_backup,     old_backup,
        clone_beside,     misnamed_servers, renamed_server, slow_links,
    };
    static const scenario with_edge[] = { crashes_and_cuts, lost_disk,      edge_goes_back,
                                          edge_goes_back,   target_refuses, slow_line };
    if (seed_chance(&w->seed, 500)) {
        create_first(w);
    } else {
        workload_create(w, 3);
    }
    workload_create(w, 1);
    live(w, ROUND_NS, everything, seed_chance(&w->seed, 300));
    if (heal(w) && seed_has_upgrade(number)) {
        upgrade(w);
    } else if (!w->seed.failed && w->devices != NULL) {
        devices_scenario(w, number);
        (void)heal(w);
    }
    for (uint32_t i = w->devices != NULL || seed_has_upgrade(number);
         i < SCENARIO_COUNT && !w->seed.failed; i++) {
        scenario drawn = usual[seed_below(&w->seed, sizeof(usual) / sizeof(usual[0]))];
        drawn = number % REGROWTH_EVERY == REGROWTH_EVERY - 1 ? regrowth_on_backup : drawn;
        drawn = i == 0 && w->settings.on && number % 2 == 1 ? letter_in_doubt : drawn;
        drawn = i == 0 && number % RESHARD_EVERY == 0 ? other_shards : drawn;
        /* A copy of a store must not share its prefix. */
        drawn = w->bucket != NULL && drawn == clone_beside ? bucket_alone_fails : drawn;
        drawn = w->bucket != NULL && i == 1 && number % 5 == 4 ? replaced_while_away : drawn;
        drawn = w->bucket != NULL && i == 1 && number % 10 == 7 ? backlog : drawn;
        if (w->edge.link != EDGE_NONE) {
            drawn = with_edge[seed_below(&w->seed, sizeof(with_edge) / sizeof(with_edge[0]))];
        }
        drawn(w);
    }
    if (w->devices != NULL) {
        devices_end(w);
    }
    if (w->bucket != NULL) {
        finish_bucket(w);
    }
    system_end(w);
}

static void run_uploads(struct world *w)
{
    if (heal(w)) {
        uploads_scenario(w);
    }
    system_end(w);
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
    w->is_fast = net.delay_max_ns < MS && w->disk_delay_ns < MS;
    /* The name decides whether the account shares its home with the meta group. */
    (void)snprintf(w->account, sizeof(w->account), "A%u", seed_below(seed, 10));
}

static void run_seed(struct world *w)
{
    const uint64_t number = w->seed.number;
    w->seed.now_ns = &w->now_ns;

    draw_plan(w);
    w->settings.on = seed_has_settings(number) || (seed_has_upgrade(number) && number % 3 == 0);
    w->settings.retention = (uint32_t)(number % 3);
    w->settings.letters = ledger_target(w, "LETTERS");
    edge_plan(w, number);
    if (number / 1000000 == 3 || (seed_has_upgrade(number) && number % 3 == 1)) {
        devices_begin(w);
    }
    if (seed_has_bucket(number)) {
        bucket_begin(w);
    }
    system_begin(w);
    if (w->edge.link != EDGE_NONE) {
        edge_begin(w);
    }
    if (seed_has_uploads(number)) {
        run_uploads(w);
    } else {
        run(w, number);
    }
    if (!w->seed.failed) {
        rb_sim_net_destroy(w->net);
    }
    if (w->bucket != NULL) {
        bucket_end(w);
    }
}

SWEEP_MAIN(world, run_seed, 0)
