/* sites.c - the servers of the sites: their configurations, turns and ends. */
#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"
#include "server/jetstream/jetstream.h"
#include "storage/disk/sim.h"
#include "world.h"

#define IDLE_NS (50 * MS) /* between turns that only the timers of connections may need */
#define NOWHERE_PORT 9
#define APPEND(config, ...)                                                                        \
    (void)snprintf((config) + strlen(config), CONFIG_BYTES - strlen(config), __VA_ARGS__)

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

static uint64_t disk_now(void *ctx)
{
    return ((const struct world *)ctx)->now_ns;
}

static void drop_disks(struct node *node)
{
    for (uint32_t i = 0; i < SHARDS_MAX && node->disks[i] != NULL; i++) {
        rb_disk_destroy(node->disks[i]);
        node->disks[i] = NULL;
    }
}

void server_wipe(struct world *w, uint32_t server)
{
    struct node *node = &w->servers[server];
    drop_disks(node);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        const struct rb_sim_disk_options options = { .seed = rb_env_random(&w->seed.draw),
                                                     .now_ns = disk_now,
                                                     .clock_ctx = w,
                                                     .delay_max_ns = MS };
        const enum rb_err err = rb_sim_disk_create(&options, &node->disks[i]);
        rb_assert(err == RB_OK);
    }
    rb_sim_disk_join(node->disks, SHARDS_MAX);
}

void sites_add(struct world *w, uint32_t size, uint32_t hub)
{
    w->sites[w->site_count] = (struct site){ .first = w->server_count,
                                             .size = size,
                                             .hub = hub,
                                             .replicas = size < 3 ? size : 3,
                                             .place = w->site_count };
    w->totals->servers += size;
    w->totals->edges += hub != w->site_count ? size : 0;
    w->site_count++;
    for (uint32_t i = 0; i < size; i++, w->server_count++) {
        w->servers[w->server_count] =
            (struct node){ .world = w,
                           .seed = &w->seed,
                           .net = w->net,
                           .whole_slices = w->turn_ns > MS,
                           .index = w->server_count,
                           .shard_count = size > 3 ? 1 : 1 + seed_below(&w->seed, 3),
                           .start_ns = w->now_ns + seed_below(&w->seed, 1000) * MS };
        server_wipe(w, w->server_count);
    }
}

uint32_t site_of(const struct world *w, uint32_t server)
{
    uint32_t site = 0;
    while (server >= w->sites[site].first + w->sites[site].size) {
        site++;
    }
    return site;
}

/* ---- configurations ---- */

static void append_urls(char *config, const struct site *site, const char *login, uint32_t port)
{
    APPEND(config, "[");
    for (uint32_t i = 0; i < site->size && i < 3; i++) {
        APPEND(config, " \"nats://%s10.0.0.%u:%u\",", login, site->first + i + 1, port);
    }
    APPEND(config, " ]");
}

static void append_gateways(char *config, const struct world *w, uint32_t server)
{
    APPEND(config, "gateway { name: c%u, port: %u, advertise: \"10.0.0.%u:%u\", gateways [",
           site_of(w, server), GATEWAY_PORT, server + 1,
           w->reachable ? GATEWAY_PORT : NOWHERE_PORT);
    for (uint32_t i = 0; i < w->hub_count; i++) {
        APPEND(config, " { name: c%u, urls ", i);
        append_urls(config, &w->sites[i], "", GATEWAY_PORT);
        APPEND(config, " },");
    }
    APPEND(config, " ], ping_interval: 2s }\n");
}

static void start(struct world *w, struct node *node)
{
    const uint32_t number = site_of(w, node->index);
    const struct site *site = &w->sites[number];
    char config[CONFIG_BYTES] = "";
    APPEND(config,
           "server_name: n%u\n"
           "jetstream { domain: all, max_memory_store: 1GB, max_file_store: 1GB%s }\n"
           "accounts { APP { jetstream: enabled, users [{ user: user, password: secret }] }\n"
           "           SYS { users [{ user: admin, password: secret }] } }\n"
           "system_account: SYS\n"
           "cluster { name: c%u",
           node->index, site->size == 1 ? ", extension_hint: will_extend" : "", number);
    if (site->size > 1) {
        APPEND(config, ", listen: \"10.0.0.%u:%u\", pool_size: -1, ping_interval: 2s, routes ",
               node->index + 1, ROUTE_PORT);
        append_urls(config, site, "", ROUTE_PORT);
    }
    APPEND(config, " }\nleafnodes { ping_interval: 2s, ");
    if (site->hub == number) {
        APPEND(config, "listen: \"10.0.0.%u:%u\", compression: off }\n", node->index + 1,
               LEAF_PORT);
    } else {
        APPEND(config, "remotes [{ account: APP, urls ");
        append_urls(config, &w->sites[site->hub], "user:secret@", LEAF_PORT);
        APPEND(config, " }, { account: SYS, urls ");
        append_urls(config, &w->sites[site->hub], "admin:secret@", LEAF_PORT);
        APPEND(config, " }] }\n");
    }
    if (site->hub == number && w->hub_count > 1) {
        append_gateways(config, w, node->index);
    }
    w->due_ns[node->index] = 0;
    (void)node_start(node, config);
}

/* ---- turns ---- */

/* Returns the time of the server's next turn. */
static uint64_t turn(struct world *w, struct node *node)
{
    uint64_t *const due_ns = &w->due_ns[node->index];
    if (node->state == NODE_DOWN && w->now_ns >= node->start_ns) {
        start(w, node);
    }
    if (node->state == NODE_DOWN || w->now_ns < node->paused_until_ns) {
        return node->state == NODE_DOWN ? node->start_ns : node->paused_until_ns;
    }
    if (w->now_ns < *due_ns && !node_ready(node)) {
        return *due_ns;
    }
    node->woken = false;
    *due_ns = w->now_ns + (node_turn(node) || node->woken ? 0 : IDLE_NS);
    for (uint32_t i = 0; i < node->shard_count && node->parts[i] != NULL; i++) {
        *due_ns = earlier(*due_ns, rb_jetstream_part_due(node->parts[i]));
        *due_ns = earlier(*due_ns, rb_sim_disk_due(node->disks[i]));
    }
    return *due_ns;
}

void sites_run(struct world *w, uint64_t ns)
{
    for (const uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns && !w->seed.failed;) {
        uint64_t next_ns = end_ns;
        for (uint32_t i = 0; i < w->server_count && !w->seed.failed; i++) {
            next_ns = earlier(next_ns, turn(w, &w->servers[i]));
        }
        next_ns = clients_turn(w) ? w->now_ns : earlier(next_ns, rb_sim_net_due(w->net));
        next_ns = next_ns > w->now_ns + w->turn_ns ? next_ns : w->now_ns + w->turn_ns;
        w->now_ns = rb_sim_net_leap(w->net, next_ns - w->now_ns);
    }
}

/* ---- faults, and the end ---- */

void sites_link(struct world *w, uint32_t site, struct rb_sim_link link)
{
    for (uint32_t i = 0; i < w->sites[site].size; i++) {
        for (uint32_t other = 0; other < w->server_count; other++) {
            if (site_of(w, other) != site) {
                rb_sim_net_set_link(w->net, w->sites[site].first + i, other, link);
                rb_sim_net_set_link(w->net, other, w->sites[site].first + i, link);
            }
        }
    }
}

void server_crash(struct world *w, uint32_t server, bool lost_power, uint64_t down_ns)
{
    struct node *node = &w->servers[server];
    if (node->state != NODE_UP) {
        return;
    }
    seed_trace(&w->seed, "n%u %s", server, lost_power ? "loses power" : "is killed");
    for (uint32_t other = 0; other < w->server_count; other++) {
        rb_sim_net_break(w->net, server, other);
    }
    node->start_ns = w->now_ns + down_ns;
    w->due_ns[server] = 0;
    node_crash(node, lost_power);
}

void sites_end(struct world *w)
{
    for (uint32_t i = 0; i < w->server_count; i++) {
        w->servers[i].start_ns = UINT64_MAX;
        w->due_ns[i] = 0;
        node_end(&w->servers[i]);
    }
    const uint64_t end_ns = w->now_ns + 30 * SECOND;
    for (uint32_t i = 0; i < w->server_count && !w->seed.failed; i++) {
        while (w->servers[i].state != NODE_DOWN && !w->seed.failed) {
            sites_run(w, 10 * MS);
            if (w->now_ns > end_ns) {
                seed_fail(&w->seed, "n%u does not end", i);
            }
        }
    }
    for (uint32_t i = 0; i < w->server_count && !w->seed.failed; i++) {
        sim_client_close(&w->sites[site_of(w, i)].client, true);
        drop_disks(&w->servers[i]);
    }
}
