/* dests.h - destinations of a message besides the clients of its shard: other shards of the node,
 * and peers, the other servers of its cluster.
 *
 * Destinations are numbered: shards from 0 on, peers from RB_DEST_PEERS on. Each gets a message at
 * most once, with the queue groups in which it must choose a member.
 */
#pragma once

#include <stdint.h>

#include "ringbus/bounds.h"

#define RB_DEST_PEERS 64u
#define RB_DESTS_MAX (RB_DEST_PEERS + RB_PEERS_MAX)

_Static_assert(RB_SHARDS_MAX <= RB_DEST_PEERS && RB_PEERS_MAX <= 64, "a set is two words");

/** A set of destinations. */
struct rb_dests {
    uint64_t shards, peers;
};

static inline bool rb_dests_any(struct rb_dests dests)
{
    return (dests.shards | dests.peers) != 0;
}

static inline struct rb_dests rb_dests_one(uint32_t dest)
{
    return dest < RB_DEST_PEERS
               ? (struct rb_dests){ .shards = UINT64_C(1) << dest }
               : (struct rb_dests){ .peers = UINT64_C(1) << (dest - RB_DEST_PEERS) };
}

static inline struct rb_dests rb_dests_both(struct rb_dests a, struct rb_dests b)
{
    return (struct rb_dests){ a.shards | b.shards, a.peers | b.peers };
}

static inline struct rb_dests rb_dests_without(struct rb_dests a, struct rb_dests b)
{
    return (struct rb_dests){ a.shards & ~b.shards, a.peers & ~b.peers };
}

static inline bool rb_dests_equal(struct rb_dests a, struct rb_dests b)
{
    return a.shards == b.shards && a.peers == b.peers;
}
