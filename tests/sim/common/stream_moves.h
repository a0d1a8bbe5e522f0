/* stream_moves.h - moves the streams of a simulated server between its shards, at random. */
#pragma once

#include "node.h"

/** Call before a shard's turn. It acts in the seeds that move clients, while the stream's log grows. */
void node_move_streams(struct node *node, uint32_t shard);
/** True while some stream may be in none of the server's homes. */
bool node_streams_move(const struct node *node);
