/* hosts.c - see hosts.h. */
#include "hosts.h"

#include "base/number.h"
#include "client.h"
#include "client_moves.h"
#include "disk_copy.h"
#include "ringbus/check.h"
#include "server/jetstream/jetstream.h"

#define IDLE_NS (50 * MS) /* between turns that only the timers of connections may need */
#define BUSY_NS (3 * SECOND)
#define END_NS (30 * SECOND)

/* ---- links ---- */

static void set_link(struct sim_hosts *hosts, uint32_t from, uint32_t to, struct rb_sim_link link)
{
    hosts->links[from][to] = link;
    link.cut |= hosts->nodes[from]->unreachable || hosts->nodes[to]->unreachable;
    rb_sim_net_set_link(hosts->net, from, to, link);
}

static void note_link(struct sim_hosts *hosts, struct rb_sim_link link, enum sim_fault cut,
                      const char *which)
{
    if (link.cut) {
        sim_fault_note(hosts->seed, cut, "%s", which);
    } else if (link.delay_ns > 0 || link.bytes_per_s > 0) {
        sim_fault_note(hosts->seed, FAULT_SLOW_LINK, "%s, %llu bytes/s, %llu ms late", which,
                       (unsigned long long)link.bytes_per_s, link.delay_ns / MS);
    }
}

void sim_link_set(struct sim_hosts *hosts, uint32_t from, uint32_t to, struct rb_sim_link link)
{
    note_link(hosts, link, FAULT_ONE_WAY_CUT, SIM_TEXT("n%u to n%u", from, to));
    set_link(hosts, from, to, link);
}

void sim_links_set(struct sim_hosts *hosts, uint32_t host, uint32_t first, uint32_t count,
                   struct rb_sim_link link)
{
    for (uint32_t other = first; other < first + count; other++) {
        note_link(hosts, link, FAULT_CUT, SIM_TEXT("n%u and n%u", host, other));
        set_link(hosts, host, other, link);
        set_link(hosts, other, host, link);
    }
}

void sim_links_break(struct sim_hosts *hosts, uint32_t host, uint32_t first, uint32_t count)
{
    for (uint32_t other = first; other < first + count; other++) {
        sim_fault_note(hosts->seed, FAULT_BREAK, "n%u and n%u", host, other);
        rb_sim_net_break(hosts->net, host, other);
    }
}

void sim_links_heal(struct sim_hosts *hosts)
{
    sim_fault_note(hosts->seed, FAULT_NONE, "all links");
    for (uint32_t i = 0; i < hosts->count * hosts->count; i++) {
        set_link(hosts, i / hosts->count, i % hosts->count, SIM_LINK_WHOLE);
    }
}

/* `resets`: the other ends of its connections learn that those are gone. */
static void set_reachable(struct sim_hosts *hosts, uint32_t host, bool reachable, bool resets)
{
    hosts->nodes[host]->unreachable = !reachable;
    for (uint32_t other = 0; other < hosts->count; other++) {
        if (resets) {
            rb_sim_net_break(hosts->net, host, other);
        }
        set_link(hosts, host, other, hosts->links[host][other]);
        set_link(hosts, other, host, hosts->links[other][host]);
    }
}

/* ---- disks ---- */

static uint64_t disk_now(void *seed)
{
    return *((const struct seed *)seed)->now_ns;
}

static void destroy_disks(struct rb_disk *disks[SHARDS_MAX])
{
    for (uint32_t i = 0; i < SHARDS_MAX && disks[i] != NULL; i++) {
        rb_disk_destroy(disks[i]);
        disks[i] = NULL;
    }
}

/* Completes the operation that was just started on a disk without delay. */
static void complete(struct rb_disk *disk, enum rb_err started)
{
    struct rb_disk_op **ops;
    uint32_t count = rb_disk_poll(disk, 0, &ops);
    rb_assert(started == RB_OK && count == 1 && ops[0]->err == RB_OK);
}

/* Names are sorted, so a directory comes after its parent. */
static void copy_directories(struct rb_disk *from, struct rb_disk *to)
{
    struct rb_disk_op op = { 0 };
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(from, i)) != NULL; i++) {
        uint64_t size = UINT64_MAX; /* only a file changes it */
        (void)rb_sim_disk_bytes(from, name, &size);
        if (size == UINT64_MAX) {
            complete(to, rb_disk_make_directory(to, &op, name));
        }
    }
    complete(to, rb_disk_sync_directory(to, &op, "."));
    for (uint32_t i = 0; (name = rb_sim_disk_name(to, i)) != NULL; i++) {
        complete(to, rb_disk_sync_directory(to, &op, name));
    }
}

void sim_hosts_make_disks(struct sim_hosts *hosts, struct rb_disk **disks,
                          struct rb_disk *const *from)
{
    destroy_disks(disks);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        struct rb_sim_disk_options options = { .seed = rb_env_random(&hosts->seed->draw),
                                               .now_ns = disk_now,
                                               .clock_ctx = hosts->seed };
        enum rb_err err = rb_sim_disk_create(&options, &disks[i]);
        rb_assert(err == RB_OK);
    }
    rb_sim_disk_join(disks, SHARDS_MAX);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        const struct rb_sim_disk_options delays = { .delay_min_ns = hosts->disk_delay_ns / 10,
                                                    .delay_max_ns = hosts->disk_delay_ns };
        if (from != NULL) {
            struct disk_copy files;
            copy_directories(from[i], disks[i]);
            disk_copy_take(&files, from[i]);
            disk_copy_put_back(&files, disks[i]);
            disk_copy_free(&files);
        }
        rb_sim_disk_set(disks[i], &delays);
    }
}

void sim_host_back_up(struct sim_hosts *hosts, uint32_t host)
{
    seed_trace(hosts->seed, "n%u is backed up", host);
    sim_hosts_make_disks(hosts, hosts->backup, hosts->nodes[host]->disks);
}

void sim_host_hang_disks(struct sim_hosts *hosts, uint32_t host, bool hang)
{
    sim_fault_note(hosts->seed, hang ? FAULT_HUNG_DISK : FAULT_NONE, "n%u", host);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        rb_sim_disk_hold(hosts->nodes[host]->disks[i], hang);
    }
    hosts->nodes[host]->turn_ns = 0;
}

/* ---- starts and turns ---- */

void sim_append_urls(char *config, uint32_t first, uint32_t count, const char *login, uint32_t port)
{
    SIM_APPEND(config, "[");
    for (uint32_t i = first; i < first + count; i++) {
        SIM_APPEND(config, " \"nats://%s10.0.0.%u:%u\",", login, i + 1, port);
    }
    SIM_APPEND(config, " ]");
}

/* One shard after the other is busy for a while, in half of the seeds. */
static uint64_t feign_cpu_ns(void *ctx)
{
    const struct node *const node = ctx;
    const uint64_t round_ns = SHARDS_MAX * BUSY_NS,
                   ns = *node->seed->now_ns + node->turning * BUSY_NS;
    return node->seed_number % 4 < 2 ? ns / round_ns * BUSY_NS + rb_min(ns % round_ns, BUSY_NS) : 0;
}

void sim_hosts_add(struct sim_hosts *hosts, struct node *node)
{
    node->world = hosts->world;
    node->seed = hosts->seed;
    node->net = hosts->net;
    node->seed_number = hosts->seed->number;
    node->index = hosts->count;
    if (node->seed_number / 10000 % 10 == 5) { /* 50,000 to 59,999, in each range */
        node->core_count = SHARDS_MAX;
        node->cpu_ns = feign_cpu_ns;
    }
    hosts->nodes[hosts->count++] = node;
}

static void start(struct sim_hosts *hosts, struct node *node)
{
    char config[CONFIG_BYTES] = "";
    hosts->configure(hosts->world, node, config);
    if (node->unreachable) {
        set_reachable(hosts, node->index, true, true);
    }
    if (node->next_shard_count != 0) {
        node->shard_count = node->next_shard_count;
        node->next_shard_count = 0;
    }
    node->turn_ns = 0;
    node->start_ns = UINT64_MAX; /* a start that is refused is not repeated */
    (void)node_start(node, config);
}

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

static uint64_t idle_until(const struct sim_hosts *hosts, const struct node *node)
{
    uint64_t due_ns = *hosts->now_ns + (node_clients_move(node) ? MS : IDLE_NS);
    for (uint32_t i = 0; i < node->shard_count && node->parts[i] != NULL; i++) {
        due_ns = earlier(due_ns, rb_jetstream_part_due(node->parts[i]));
    }
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        due_ns = earlier(due_ns, rb_sim_disk_due(node->disks[i]));
    }
    return due_ns;
}

/* Returns the time of the server's next turn. */
static uint64_t turn(struct sim_hosts *hosts, struct node *node)
{
    if (node->state == NODE_DOWN && *hosts->now_ns >= node->start_ns) {
        start(hosts, node);
    }
    if (node->state == NODE_DOWN) {
        return node->start_ns;
    }
    if (*hosts->now_ns < node->paused_until_ns) {
        return node->paused_until_ns;
    }
    if (*hosts->now_ns >= node->turn_ns || node_ready(node)) {
        node->woken = false;
        node->turn_ns = node_turn(node) || node->woken ? *hosts->now_ns : idle_until(hosts, node);
    }
    if (node->misnamed && node->listens) {
        seed_fail(hosts->seed, "n%u starts under the name %s", node->index,
                  node->shared.server_name);
    }
    return node->turn_ns;
}

void sim_hosts_run(struct sim_hosts *hosts, uint64_t ns)
{
    uint64_t *const now_ns = hosts->now_ns;
    for (const uint64_t end_ns = *now_ns + ns; *now_ns < end_ns && !hosts->seed->failed;) {
        uint64_t next_ns = end_ns;
        const uint32_t first = seed_below(hosts->seed, hosts->count);
        for (uint32_t i = 0; i < hosts->count && !hosts->seed->failed; i++) {
            next_ns = earlier(next_ns, turn(hosts, hosts->nodes[(first + i) % hosts->count]));
        }
        next_ns = hosts->clients_turn(hosts->world) ? *now_ns
                                                    : earlier(next_ns, rb_sim_net_due(hosts->net));
        next_ns = next_ns > *now_ns + hosts->turn_ns ? next_ns : *now_ns + hosts->turn_ns;
        while (*now_ns < next_ns) {
            *now_ns = (hosts->leaps ? rb_sim_net_leap : rb_sim_net_advance)(hosts->net,
                                                                            next_ns - *now_ns);
        }
    }
}

/* ---- faults of a server ---- */

/* Its peers hear of a kill at once, and of a power loss when it starts again. */
static void end(struct sim_hosts *hosts, struct node *node, enum sim_fault how, uint64_t start_ns)
{
    node->start_ns = start_ns;
    node->turn_ns = 0;
    if (node->state == NODE_DOWN) {
        return;
    }
    if (how == FAULT_STOP) {
        node_end(node);
        return;
    }
    if (node->client != NULL) {
        sim_client_close(node->client, true);
    }
    set_reachable(hosts, node->index, false, how == FAULT_KILL);
    node_crash(node, how == FAULT_POWER_LOSS);
}

void sim_host_fault(struct sim_hosts *hosts, uint32_t host, enum sim_fault fault, uint64_t ns)
{
    struct node *node = hosts->nodes[host];
    const uint64_t until_ns = ns == UINT64_MAX ? ns : *hosts->seed->now_ns + ns;
    sim_fault_note(hosts->seed, fault, "n%u%s", host,
                   ns == 0 || ns == UINT64_MAX ? "" : SIM_TEXT(" for %llu ms", ns / MS));
    switch (fault) {
    case FAULT_NONE:
        node->paused_until_ns = node->start_ns = 0;
        memset(node->stalled_until_ns, 0, sizeof(node->stalled_until_ns));
        break;
    case FAULT_KILL:
    case FAULT_POWER_LOSS:
    case FAULT_STOP:
        end(hosts, node, fault, until_ns);
        break;
    case FAULT_PAUSE:
        node->paused_until_ns = until_ns;
        break;
    case FAULT_RESHARD:
        node->next_shard_count = 1 + seed_below(hosts->seed, SHARDS_MAX);
        break;
    case FAULT_LOST_DISK:
    case FAULT_OLD_BACKUP:
        sim_hosts_make_disks(hosts, node->disks, fault == FAULT_OLD_BACKUP ? hosts->backup : NULL);
        break;
    default:
        rb_unreachable("not a fault of one server");
    }
}

void sim_host_stall(struct sim_hosts *hosts, uint32_t host, uint32_t shard, uint64_t ns)
{
    sim_fault_note(hosts->seed, FAULT_STALL, "%u of n%u for %llu ms", shard, host, ns / MS);
    hosts->nodes[host]->stalled_until_ns[shard] = *hosts->seed->now_ns + ns;
}

static void await_down(struct sim_hosts *hosts, const struct node *node)
{
    const uint64_t end_ns = *hosts->now_ns + END_NS;
    while (node->state != NODE_DOWN && !hosts->seed->failed) {
        sim_hosts_run(hosts, MS);
        if (*hosts->now_ns > end_ns) {
            seed_fail(hosts->seed, "n%u does not end", node->index);
        }
    }
}

void sim_host_take_down(struct sim_hosts *hosts, uint32_t host, enum sim_fault how)
{
    sim_host_fault(hosts, host, how, UINT64_MAX);
    await_down(hosts, hosts->nodes[host]);
}

void sim_hosts_end(struct sim_hosts *hosts)
{
    for (uint32_t i = 0; i < hosts->count && !hosts->seed->failed; i++) {
        end(hosts, hosts->nodes[i], FAULT_STOP, UINT64_MAX);
        await_down(hosts, hosts->nodes[i]);
    }
    for (uint32_t i = 0; i < hosts->count && !hosts->seed->failed; i++) {
        destroy_disks(hosts->nodes[i]->disks);
    }
    destroy_disks(hosts->backup);
}
