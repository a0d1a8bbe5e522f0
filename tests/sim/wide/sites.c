/* sites.c - the servers of the sites: their configurations and links. */
#include "world.h"

#define NOWHERE_PORT 9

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
        struct node *node = &w->servers[w->server_count];
        sim_hosts_add(&w->hosts, node);
        node->whole_slices = w->hosts.turn_ns > MS;
        node->shard_count = size > 3 ? 1 : 1 + seed_below(&w->seed, 3);
        node->start_ns = w->now_ns + seed_below(&w->seed, 1000) * MS;
        sim_hosts_make_disks(&w->hosts, node->disks, NULL);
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
    sim_append_urls(config, site->first, site->size < 3 ? site->size : 3, login, port);
}

static void append_gateways(char *config, const struct world *w, uint32_t server)
{
    SIM_APPEND(config, "gateway { name: c%u, port: %u, advertise: \"10.0.0.%u:%u\", gateways [",
               site_of(w, server), GATEWAY_PORT, server + 1,
               w->reachable ? GATEWAY_PORT : NOWHERE_PORT);
    for (uint32_t i = 0; i < w->hub_count; i++) {
        SIM_APPEND(config, " { name: c%u, urls ", i);
        append_urls(config, &w->sites[i], "", GATEWAY_PORT);
        SIM_APPEND(config, " },");
    }
    SIM_APPEND(config, " ], ping_interval: 2s }\n");
}

void sites_configure(struct world *w, struct node *node, char config[CONFIG_BYTES])
{
    const uint32_t number = site_of(w, node->index);
    const struct site *site = &w->sites[number];
    SIM_APPEND(config,
               "server_name: n%u\n"
               "jetstream { domain: all, max_memory_store: 1GB, max_file_store: 1GB%s }\n"
               "accounts { APP { jetstream: enabled, users [{ user: user, password: secret }] }\n"
               "           SYS { users [{ user: admin, password: secret }] } }\n"
               "system_account: SYS\n"
               "cluster { name: c%u",
               node->index, site->size == 1 ? ", extension_hint: will_extend" : "", number);
    if (site->size > 1) {
        SIM_APPEND(config, ", listen: \"10.0.0.%u:%u\", pool_size: -1, ping_interval: 2s, routes ",
                   node->index + 1, ROUTE_PORT);
        append_urls(config, site, "", ROUTE_PORT);
    }
    SIM_APPEND(config, " }\nleafnodes { ping_interval: 2s, ");
    if (site->hub == number) {
        SIM_APPEND(config, "listen: \"10.0.0.%u:%u\", compression: off }\n", node->index + 1,
                   LEAF_PORT);
    } else {
        SIM_APPEND(config, "remotes [{ account: APP, urls ");
        append_urls(config, &w->sites[site->hub], "user:secret@", LEAF_PORT);
        SIM_APPEND(config, " }, { account: SYS, urls ");
        append_urls(config, &w->sites[site->hub], "admin:secret@", LEAF_PORT);
        SIM_APPEND(config, " }] }\n");
    }
    if (site->hub == number && w->hub_count > 1) {
        append_gateways(config, w, node->index);
    }
}

/* ---- faults, and the end ---- */

void sites_link(struct world *w, uint32_t site, struct rb_sim_link link)
{
    const uint32_t first = w->sites[site].first, end = first + w->sites[site].size;
    for (uint32_t i = first; i < end; i++) {
        sim_links_set(&w->hosts, i, 0, first, link);
        sim_links_set(&w->hosts, i, end, w->server_count - end, link);
    }
}

void sites_end(struct world *w)
{
    for (uint32_t i = 0; i < w->server_count; i++) {
        w->servers[i].start_ns = UINT64_MAX;
        w->servers[i].turn_ns = 0;
        node_end(&w->servers[i]);
    }
    const uint64_t end_ns = w->now_ns + 30 * SECOND;
    sim_hosts_end(&w->hosts);
    if (w->now_ns > end_ns) {
        seed_fail(&w->seed, "the servers do not end in time");
    }
    for (uint32_t i = 0; i < w->site_count; i++) {
        sim_client_close(&w->sites[i].client, true);
    }
}
