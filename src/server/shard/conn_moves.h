/* conn_moves.h - moves clients between the shards of a node, a batch at a time (core/cut.h). */
#pragma once

#include <stdatomic.h>

#include "core/core.h"

struct rb_shard;

/** What the shards of a node share. Zeroed at first. */
struct rb_conn_moves {
    uint8_t gap[56]; /* every turn reads `phase` */
    _Atomic uint64_t phase;
    _Atomic uint32_t hold_count;
    struct rb_move_batch *batch;           /* belongs to the shard that ends the stage */
    _Atomic uint64_t begun[RB_SHARDS_MAX]; /* the phase with which each has begun a turn */
};

/** One shard's part. */
struct rb_shard_moves {
    struct rb_list queued[RB_SHARDS_MAX]; /* connections, by their target */
    uint64_t targets;                     /* those lists that may have some */
    uint64_t begun;
    uint32_t last_target;
    bool defers_tasks; /* it has a hold until it runs them */
    struct rb_timer timer;
};

/**
 * Lets no batch begin until the release; any thread. Tasks that are posted meanwhile find each client
 * on exactly one shard.
 */
static inline void rb_conn_moves_hold(struct rb_conn_moves *moves)
{
    atomic_fetch_add(&moves->hold_count, 1);
}

static inline void rb_conn_moves_release(struct rb_conn_moves *moves)
{
    atomic_fetch_sub(&moves->hold_count, 1);
}

void rb_conn_moves_init(struct rb_shard *shard);
/** Call before a turn handles any message. True: the phase is new. */
bool rb_conn_moves_begin_turn(struct rb_shard *shard);
/** Lets the shard work by `phase`, if that is later than its own. Not during a delivery. */
void rb_conn_moves_follow(struct rb_shard *shard, uint64_t phase);
/** Call once in a turn, after its mail and events. True: there was work. */
bool rb_conn_moves_step(struct rb_shard *shard);
/** True while the shard is the source or target of a batch. */
bool rb_conn_moves_involve(const struct rb_shard *shard);
/** Call when tasks wait. True: they must wait until the batch has ended, which wakes the shard. */
bool rb_conn_moves_defer_tasks(struct rb_shard *shard);
