/* pool.c - the routes between two simulated nodes: their configuration, and whether all are there. */
#include "cluster/members/members.h"
#include "world.h"

static bool dials(const struct plan *plan, uint32_t from, uint32_t to)
{
    return from != to && (plan->star ? to == 0 : plan->both_ways || to < from);
}

void node_write_cluster(const struct node *node, uint32_t first, uint32_t count, char *config)
{
    const struct plan *plan = &node->world->plan;
    const struct terms *terms = &node->world->terms[node->index];
    SIM_APPEND(config,
               "cluster { name: c%u, port: %u, pool_size: %d, ping_interval: "
               "%llums, connect_retries: 1000, compression: %s, accounts: [%s], routes [",
               first, ROUTE_PORT, terms->pool_size, (unsigned long long)(plan->ping_ns / MS),
               terms->compression, terms->pinned ? "A1" : "");
    for (uint32_t i = 0; i < count; i++) {
        if (dials(plan, node->index - first, i)) {
            SIM_APPEND(config, " \"nats-route://10.0.0.%u:%u\",", first + i + 1, ROUTE_PORT);
        }
    }
    SIM_APPEND(config, " ] }\n");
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

/* Those that accounts share, and one for each account that is alone. */
bool node_is_joined(const struct node *node, const struct node *other)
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

void node_trace_routes(const struct node *node, const struct node *other)
{
    uint32_t peer;
    struct rb_members *members = members_of(node, other, &peer);
    if (peer == RB_PEERS_MAX) {
        seed_trace(node->seed, "n%u has no route to n%u", node->index, other->index);
        return;
    }
    const struct rb_dedicated_peer *accounts = &rb_members_dedicated(members)->peers[peer];
    seed_trace(
        node->seed,
        "n%u has %u routes to n%u (pool %u); alone %llx, asked %llx, moving %llx, wanted %llx",
        node->index, node_route_count(node, other), other->index,
        rb_members_pool(members, peer).size, (unsigned long long)atomic_load(&accounts->active),
        (unsigned long long)atomic_load(&accounts->asked),
        (unsigned long long)atomic_load(&accounts->moving),
        (unsigned long long)atomic_load(&accounts->wanted));
}
