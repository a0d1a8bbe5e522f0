/* client_moves.h - moves the clients of a simulated server between its shards, at random. */
#pragma once

#include "node.h"

/** True for the seeds that do: in each range, those that end in 90,000 to 99,999. */
static inline bool seed_moves_clients(uint64_t number)
{
    return number % 100000 >= 90000;
}

/** Call before a shard's turn. Moves follow the traffic, so a server without any comes to rest. */
void node_move_clients(struct node *node, uint32_t shard);
bool node_clients_move(const struct node *node);
