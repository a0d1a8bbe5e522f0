/* client_moves.c - see client_moves.h. */
#include "client_moves.h"

#include "core/conn/conn.h"

void node_move_clients(struct node *node, uint32_t shard)
{
    if (!seed_moves_clients(node->seed_number)) {
        return;
    }
    struct rb_core *const core = rb_shard_core(node->shards[shard]);
    const uint64_t msgs =
        rb_counter_get(&core->stats.in_msgs) + rb_counter_get(&core->stats.out_msgs);
    const uint64_t done = rb_counter_get(&core->stats.moves[RB_MOVE_CONN].done[RB_MOVE_BUSY]);
    struct node_moves *const seen = &node->client_moves[shard];
    for (; seen->done < done; seen->done++) {
        sim_fault_note(node->seed, FAULT_CLIENT_MOVE, "from shard %u of n%u", shard, node->index);
    }
    const bool busy = seen->msgs != msgs;
    *seen = (struct node_moves){ msgs, done };
    if (!busy || !seed_chance(node->seed, node->seed_number % 3 == 0 ? 50 : 500)) {
        return;
    }
    const uint32_t to = seed_below(node->seed, node->shard_count);
    RB_LIST_EACH (struct rb_conn, conn, &core->conns, link_all) {
        if (seed_chance(node->seed, 500) &&
            rb_shard_move_conn(node->shards[shard], conn, to, RB_MOVE_BUSY)) {
            seed_trace(node->seed, "n%u: cid %llu is to move from shard %u to %u", node->index,
                       (unsigned long long)conn->client.cid, shard, to);
        }
    }
}

bool node_clients_move(const struct node *node)
{
    bool moves = false;
    for (uint32_t i = 0; node->state != NODE_DOWN && i < node->shard_count; i++) {
        moves |= rb_shard_moves_conns(node->shards[i]);
    }
    return moves;
}
