/* move.h - what the moves of streams and connections between shards have in common (docs/internals/balance.md). */
#pragma once

#include "ringbus/metric.h"

enum rb_move_kind { RB_MOVE_STREAM, RB_MOVE_CONN, RB_MOVE_KINDS };

enum rb_move_reason : uint8_t {
    RB_MOVE_BUSY,  /* its shard has more work than a core should carry */
    RB_MOVE_LIGHT, /* another working shard has time for it */
    RB_MOVE_NEAR,  /* most of its messages go to, or come from, the other shard */
    RB_MOVE_REASONS
};

/** The shard that gives a stream or connection away counts the move when it has ended. */
struct rb_move_stats {
    struct rb_counter done[RB_MOVE_REASONS], given_up;
};
