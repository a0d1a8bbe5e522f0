/* sites.c - the topology of gateways and leaf nodes: its configuration, and whether all links are up. */
#include "sites.h"

#include <stdio.h>

#include "cluster/leaf/options.h"
#include "cluster/leaf/report.h"
#include "cluster/members/gateway_table.h"

uint32_t site_of(const struct plan *plan, uint32_t node)
{
    uint32_t site = 0;
    while (node >= plan->sites[site].first + plan->sites[site].count) {
        site++;
    }
    return site;
}

bool site_is_below(const struct plan *plan, uint32_t site, uint32_t top)
{
    while (site != top && plan->sites[site].hub != site) {
        site = plan->sites[site].hub;
    }
    return site == top;
}

void topology_draw(struct world *w)
{
    struct plan *plan = &w->plan;
    plan->site_count = 2 + seed_below(&w->seed, SITES_MAX - 1);
    plan->gateway_count =
        seed_chance(&w->seed, 400) ? 1 : 2 + seed_below(&w->seed, plan->site_count - 1);
    for (uint32_t i = 0; i < plan->site_count; i++) {
        struct site *site = &plan->sites[i];
        uint32_t room = NODES_MAX - plan->node_count - (plan->site_count - i - 1);
        site->first = plan->node_count;
        site->count = 1 + seed_below(&w->seed, room < 3 ? room : 3);
        site->hub = i < plan->gateway_count ? i : seed_below(&w->seed, i);
        site->clustered = site->count > 1 || seed_chance(&w->seed, 300);
        site->dialled = site->hub != i && site->count == 1 && plan->sites[site->hub].count == 1 &&
                        seed_chance(&w->seed, 400);
        plan->node_count += site->count;
        seed_trace(&w->seed, "site %u has n%u to n%u, and the hub %u%s", i, site->first,
                   plan->node_count - 1, site->hub, site->dialled ? ", which dials" : "");
    }
}

/* ---- what may be missing ---- */

static bool is_on_way(const struct plan *plan, uint32_t site, uint32_t from, uint32_t to)
{
    bool up = site_is_below(plan, from, site), down = site_is_below(plan, to, site);
    for (uint32_t i = 0; up && down && i < plan->site_count; i++) {
        if (i != site && plan->sites[i].hub == site && site_is_below(plan, from, i) &&
            site_is_below(plan, to, i)) {
            return false;
        }
    }
    return up || down;
}

bool topology_is_hurt(const struct world *w, uint32_t from, uint32_t to)
{
    const struct plan *plan = &w->plan;
    uint32_t begin = site_of(plan, from), end = site_of(plan, to);
    for (uint32_t a = 0; begin != end && a < plan->node_count; a++) {
        for (uint32_t b = 0; b < plan->node_count; b++) {
            if (w->hurt[a][b] && is_on_way(plan, site_of(plan, a), begin, end) &&
                is_on_way(plan, site_of(plan, b), begin, end)) {
                return true;
            }
        }
    }
    return w->hurt[from][to];
}

/* A link may return to another node while the first one still has messages. */
bool topology_may_reorder(const struct world *w, uint32_t from, uint32_t to)
{
    return site_of(&w->plan, from) != site_of(&w->plan, to) && topology_is_hurt(w, from, to);
}

/* ---- configuration ---- */

/* In a star a node is told of one other node only, and hears of the rest. */
static void write_urls(char *config, const struct plan *plan, const struct site *site,
                       const char *login, uint32_t port)
{
    SIM_APPEND(config, "urls ");
    sim_append_urls(config, site->first, plan->star ? 1 : site->count, login, port);
}

static void write_gateway(char *config, const struct node *node, const struct site *site)
{
    const struct plan *plan = &node->world->plan;
    SIM_APPEND(config, "system_account: SYS\n");
    SIM_APPEND(config,
               "gateway { name: c%u, listen: \"10.0.0.%u:%u\", connect_retries: 1000, gateways [",
               site->first, node->index + 1, GATEWAY_PORT);
    for (uint32_t i = 0; i < (plan->star ? 1 : plan->gateway_count); i++) {
        SIM_APPEND(config, " { name: c%u, ", plan->sites[i].first);
        write_urls(config, plan, &plan->sites[i], "", GATEWAY_PORT);
        SIM_APPEND(config, " },");
    }
    SIM_APPEND(config, " ] }\n");
}

static void write_remotes(char *config, const struct node *node, const struct site *site, bool hub)
{
    for (uint32_t i = 0; i < ACCOUNTS; i++) {
        char login[32];
        (void)snprintf(login, sizeof(login), "u%u:secret@", i);
        SIM_APPEND(config, " { account: A%u, hub: %s, compression: %s, ", i, hub ? "true" : "false",
                   node->world->terms[node->index].compression);
        write_urls(config, &node->world->plan, site, login, LEAF_PORT);
        SIM_APPEND(config, " },");
    }
}

void node_write_config(const struct node *node, char *config)
{
    const struct plan *plan = &node->world->plan;
    uint32_t own = site_of(plan, node->index);
    const struct site *site = &plan->sites[own];
    if (site->clustered) {
        node_write_cluster(node, site->first, site->count, config);
    }
    SIM_APPEND(config, "ping_interval: %llums\n", (unsigned long long)(plan->ping_ns / MS));
    if (own < plan->gateway_count && plan->gateway_count > 1) {
        write_gateway(config, node, site);
    }
    SIM_APPEND(config, "leafnodes { listen: \"10.0.0.%u:%u\", compression: %s, remotes [",
               node->index + 1, LEAF_PORT, node->world->terms[node->index].compression);
    if (site->hub != own && !site->dialled) {
        write_remotes(config, node, &plan->sites[site->hub], false);
    }
    for (uint32_t i = 0; i < plan->site_count; i++) {
        if (plan->sites[i].hub == own && plan->sites[i].dialled) {
            write_remotes(config, node, &plan->sites[i], true);
        }
    }
    SIM_APPEND(config, " ] }\n");
}

/* ---- links ---- */

static uint32_t count_gateways(const struct node *node)
{
    uint32_t count = 0;
    for (uint32_t i = 0; node->shared.gateway_table != NULL && i < RB_GATEWAYS_MAX; i++) {
        count += rb_gateway_table_get(node->shared.gateway_table, i).outbound.cid != 0;
    }
    return count;
}

static bool has_links(const struct node *node, bool trace)
{
    const struct world *w = node->world;
    const struct site *site = &w->plan.sites[site_of(&w->plan, node->index)];
    const struct rb_leaf_options *leaf = node->shared.settings->leaf;
    bool whole =
        node->shared.gateway_table == NULL || count_gateways(node) == w->plan.gateway_count - 1;
    if (trace) {
        seed_trace(node->seed, "n%u has dialled %u clusters", node->index, count_gateways(node));
    }
    for (uint32_t i = 0; i < leaf->remote_count; i++) {
        char why[160];
        bool connected =
            rb_leaf_table_is_connected(node->shared.leaf_table, leaf->remotes[i].key, why);
        if (trace && !connected) {
            seed_trace(node->seed, "n%u lacks remote %u: %s", node->index, i, why);
        }
        whole &= connected;
    }
    for (uint32_t i = site->first; i < site->first + site->count; i++) {
        if (i != node->index && w->nodes[i].state == NODE_UP &&
            !node_is_joined(node, &w->nodes[i])) {
            whole = false;
            if (trace) {
                node_trace_routes(node, &w->nodes[i]);
            }
        }
    }
    return whole;
}

bool node_whole(const struct node *node)
{
    return node->reload == NULL && has_links(node, false);
}

void node_trace_links(const struct node *node)
{
    (void)has_links(node, true);
}
