/* routes.c - the routes of the simulated nodes: their configuration, and whether all are there. */
#include <stdio.h>

#include "cluster/members/members.h"
#include "world.h"

static bool dials(const struct plan *plan, uint32_t from, uint32_t to)
{
    return from != to && (plan->star ? to == 0 : plan->both_ways || to < from);
}

void node_write_config(const struct node *node, char *out, size_t cap)
{
    const struct plan *plan = &node->world->plan;
    const struct terms *terms = &node->world->terms[node->index];
    size_t len = (size_t)snprintf(out, cap, "server_name: n%u\naccounts {", node->index);
    for (uint32_t i = 0; i < ACCOUNTS; i++) {
        len += (size_t)snprintf(out + len, cap - len,
                                " A%u { users [{ user: u%u, password: secret }] },", i, i);
    }
    len +=
        (size_t)snprintf(out + len, cap - len,
                         " }\ncluster { name: sim, port: %u, pool_size: %d, ping_interval: "
                         "%llums, connect_retries: 1000, compression: %s, accounts: [%s], routes [",
                         ROUTE_PORT, terms->pool_size, (unsigned long long)(plan->ping_ns / MS),
                         terms->compression, terms->pinned ? "A1" : "");
    for (uint32_t i = 0; i < plan->node_count; i++) {
        if (dials(plan, node->index, i)) {
            len += (size_t)snprintf(out + len, cap - len, " \"nats-route://10.0.0.%u:%u\",", i + 1,
                                    ROUTE_PORT);
        }
    }
    snprintf(out + len, cap - len, " ] }\n");
}

void node_cut_off(struct node *node, bool cut)
{
    for (uint32_t i = 0; i < node->world->plan.node_count; i++) {
        if (i != node->index) {
            struct rb_sim_link link = { .cut = cut };
            rb_sim_net_set_link(node->world->net, node->index, i, link);
            rb_sim_net_set_link(node->world->net, i, node->index, link);
        }
    }
}

static struct rb_members *members_of(const struct node *node, const struct node *other,
                                     uint32_t *ret_peer)
{
    *ret_peer = rb_members_peer(node->shared.members, rb_slice_text(other->shared.server_id));
    return node->shared.members;
}

uint32_t node_route_count(const struct node *node, const struct node *other)
{
    uint32_t peer, count = 0;
    struct rb_members *members = members_of(node, other, &peer);
    for (uint32_t i = 0; peer < RB_PEERS_MAX && i < RB_ROUTE_SLOTS_MAX; i++) {
        count += rb_members_shard(members, peer, i) != RB_NO_SHARD;
    }
    return count;
}

/* Has it all routes to another node: those that accounts share, and one for each that is alone? */
static bool is_joined(const struct node *node, const struct node *other)
{
    const struct terms *terms = node->world->terms;
    int32_t a = terms[node->index].pool_size, b = terms[other->index].pool_size;
    uint32_t peer;
    struct rb_members *members = members_of(node, other, &peer);
    if (peer == RB_PEERS_MAX) {
        return false;
    }
    bool pooled = a > 0 && b > 0;
    uint32_t pool = !pooled ? 1 : (uint32_t)(a > b ? a : b);
    const struct rb_dedicated_peer *accounts = &rb_members_dedicated(members)->peers[peer];
    uint64_t alone = atomic_load(&accounts->active);
    bool moves = (atomic_load(&accounts->wanted) | atomic_load(&accounts->asked) |
                  atomic_load(&accounts->moving)) != 0;
    return !moves && pooled == (alone != 0) && /* the system account is */
           node_route_count(node, other) == pool + (uint32_t)__builtin_popcountll(alone);
}

void node_trace_routes(const struct node *node)
{
    struct world *w = node->world;
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        uint32_t peer;
        struct rb_members *members = members_of(node, &w->nodes[i], &peer);
        const struct rb_dedicated_peer *accounts =
            &rb_members_dedicated(members)->peers[peer % RB_PEERS_MAX];
        if (i != node->index && peer < RB_PEERS_MAX) {
            seed_trace(&w->seed,
                       "n%u has %u routes to n%u (pool %u); alone %llx, asked %llx, moving %llx, "
                       "wanted %llx",
                       node->index, node_route_count(node, &w->nodes[i]), i,
                       rb_members_pool(members, peer).size,
                       (unsigned long long)atomic_load(&accounts->active),
                       (unsigned long long)atomic_load(&accounts->asked),
                       (unsigned long long)atomic_load(&accounts->moving),
                       (unsigned long long)atomic_load(&accounts->wanted));
        } else if (i != node->index) {
            seed_trace(&w->seed, "n%u has no route to n%u", node->index, i);
        }
    }
}

bool node_whole(const struct node *node)
{
    const struct world *w = node->world;
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        const struct node *other = &w->nodes[i];
        if (other != node && other->state == NODE_UP && !is_joined(node, other)) {
            return false;
        }
    }
    return node->reload == NULL;
}
