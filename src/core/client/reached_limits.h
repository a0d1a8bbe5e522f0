/* reached_limits.h - the limits of connections at which a shard has lately refused some, for findings. */
#pragma once

#include <stdint.h>

struct rb_account;
struct rb_core;

constexpr uint32_t RB_REACHED_LIMITS_MAX = 16;

enum rb_refusing_limit : uint8_t { RB_REFUSES_CLIENTS, RB_REFUSES_LEAF_NODES };

/** Longer names are cut. */
struct rb_reached_limit {
    uint64_t until_ns; /* monotonic; the note counts until then */
    int64_t max;
    enum rb_refusing_limit limit;
    char account[128], label[128]; /* empty: the limit is the server's */
};

/** Zeroed, it is empty. */
struct rb_reached_limits {
    struct rb_reached_limit notes[RB_REACHED_LIMITS_MAX];
};

/** Renews the note of the same limit, or else replaces the oldest. */
void rb_reached_limits_add(struct rb_reached_limits *refusals, const struct rb_reached_limit *note);
/** Notes one refusal on this shard. `account` nullptr: the limit is the server's. */
void rb_reached_limits_note(struct rb_core *core, const struct rb_account *account,
                            enum rb_refusing_limit limit, int64_t max);
const struct rb_reached_limits *rb_reached_limits_of(const struct rb_core *core);
