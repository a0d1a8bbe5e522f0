/* routes.c - the topology of one cluster: each node has routes to each other one. */
#include "world.h"

void topology_draw(struct world *w)
{
    w->plan.node_count = 3 + seed_below(&w->seed, 3);
    w->plan.lanes = w->seed.number % 4 == 3;
}

bool topology_is_hurt(const struct world *w, uint32_t from, uint32_t to)
{
    return w->hurt[from][to];
}

bool topology_may_reorder(const struct world *w, uint32_t from, uint32_t to)
{
    return false;
}

void node_write_config(const struct node *node, char *config)
{
    node_write_cluster(node, 0, node->world->plan.node_count, config);
}

void node_trace_links(const struct node *node)
{
    for (uint32_t i = 0; i < node->world->plan.node_count; i++) {
        if (i != node->index) {
            node_trace_routes(node, &node->world->nodes[i]);
        }
    }
}

bool node_whole(const struct node *node)
{
    const struct world *w = node->world;
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        const struct node *other = &w->nodes[i];
        if (other != node && other->state == NODE_UP && !node_is_joined(node, other)) {
            return false;
        }
    }
    return node->reload == NULL;
}
