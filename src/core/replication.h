/* replication.h - frames between the homes of different servers of a cluster, for consensus
 * (docs/internals/cluster.md).
 *
 * A home is a shard of a server. While it sends frames to a server, it has a replication link to it for each
 * channel, so that a heartbeat never waits behind entries, nor entries behind a snapshot. A link keeps
 * the order of its frames; frames may be lost when it breaks, never in the middle of a link that
 * goes on. Where no link can be made, a tunnel stands in for it.
 * src/cluster implements the replication links; src/js uses them.
 */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/slice.h"

/** Longest frame without its header. */
#define RB_REPLICATION_FRAME_MAX (1u << 20)

/** A link of another home than home 0 is closed when it has carried nothing for so long. */
#define RB_REPLICATION_IDLE_NS UINT64_C(10000000000)

enum rb_channel {
    RB_CHANNEL_VOTES, /* heartbeats, votes, and answers of all kinds */
    RB_CHANNEL_ENTRIES,
    RB_CHANNEL_SNAPSHOTS,
    RB_CHANNEL_NOTES, /* requests, answers and facts that belong to no group */
    RB_CHANNEL_COUNT
};

/** A home of another server. `node` is the server's number: the 8 letters and digits that
 * nats-server makes of a server's name, too, as bytes of a little-endian number. */
struct rb_home_id {
    uint64_t node;
    uint32_t home;
};

struct rb_replication {
    void *ctx;
    /**
     * Sends `parts` as one frame; they are copied.
     * RB_ERR_FULL: too much waits on this link; room() follows. RB_ERR_STALE: the other server is
     * not connected; if it is known, the link is being made, and room() follows. RB_ERR_LIMIT:
     * longer than RB_REPLICATION_FRAME_MAX. RB_ERR_MEMORY.
     */
    enum rb_err (*send)(void *ctx, struct rb_home_id to, enum rb_channel channel,
                        const struct rb_slice *parts, uint32_t part_count);
};

/** What the user of the replication links on this shard is told, in the shard's turn. */
struct rb_replication_user {
    void *ctx;
    /** Takes a frame; `frame` is borrowed. */
    void (*take)(void *ctx, struct rb_home_id from, enum rb_channel channel, struct rb_slice frame);
    /** A link that was full has room, or one that was being made is there. */
    void (*room)(void *ctx, struct rb_home_id to, enum rb_channel channel);
    /** A server has come (`home_count` shards) or gone (0). */
    void (*changed)(void *ctx, uint64_t node, uint32_t home_count);
};
