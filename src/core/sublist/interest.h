/* interest.h - the interest table of an account: what all shards, peers, leaf nodes and other
 * clusters want. The shards share it (docs/internals/shards.md, "Interest").
 *
 * 1. Writers take the table's lock; readers take none. A change is visible when its call returns.
 * 2. What a writer removes is freed when no shard is in a read that began before.
 * 3. A change raises a counter, its stamp. A match stays valid while the four stamps of its subject
 *    are unchanged: that of the subject, and those of wildcards with 0, 1 and 2 leading tokens.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "core/sublist/dests.h"
#include "ringbus/mem.h"

enum rb_interest_kind : uint8_t {
    RB_OF_CLUSTER,  /* subscriptions on shards and peers */
    RB_OF_GATEWAYS, /* of other clusters: number n stands as peer n */
    RB_OF_LEAFS,    /* of the leaf nodes of shards and peers */
    /* No match or walk has these: */
    RB_OF_WATCHERS, /* shards that want to hear of changes of a literal subject */
    RB_OF_REPLIES,  /* reply subjects that a gateway has mapped; the origin is their prefix */
    RB_INTEREST_KINDS
};

/** Each destination has a weight for a key. Without queue and origin that is 0 or 1. */
struct rb_interest_key {
    struct rb_slice subject, queue;
    struct rb_slice origin; /* of leaf nodes, never empty there */
    enum rb_interest_kind kind;
    uint8_t flags; /* of leaf nodes */
};

#define RB_LITERAL_STAMPS 4096u
#define RB_WILDCARD_STAMPS 1024u

/** What the tables of a node have in common. Zeroed at first. */
struct rb_interest_common {
    _Atomic uint32_t stamps[RB_LITERAL_STAMPS + RB_WILDCARD_STAMPS];
    _Atomic uint64_t epoch;       /* counts the batches of removed blocks */
    _Atomic uint64_t spare_bytes; /* freed by other shards than those whose budgets count them */
    _Atomic uint32_t user_count;
    struct {
        uint8_t gap[56];
        _Atomic uint64_t epoch; /* one more than when its read began; 0: it does not read */
    } readers[RB_SHARDS_MAX + 1];
};

/** One shard's access to all tables. */
struct rb_interest_user {
    struct rb_interest_common *common;
    struct rb_budget *budget;
    uint32_t shard, read_depth;
    uint64_t held_bytes; /* of the budget */
    struct rb_removed *open, *oldest, *newest;
};

/** Embedded in the account's record. Gaps keep what readers load away from what writers store. */
struct rb_interest_table {
    pthread_mutex_t lock;
    /** Shards that keep a copy; those whose copy has the plain keys of leaf nodes. Under the lock. */
    uint64_t followers, leaf_followers;
    uint32_t counts[RB_INTEREST_KINDS];
    _Atomic uint32_t routed_count; /* keys that routes have announced, once for each peer */
    struct rb_interest_fill {
        uint32_t node_count, used_count, moved_count;
    } fills[2];
    uint8_t gap[56];
    _Atomic(struct rb_interest_slots *) slots[2]; /* of literal subjects, of wildcards */
    _Atomic uint32_t kinds;                       /* that have keys, as bits */
    uint32_t salt;
    uint8_t end_gap[56];
};

void rb_interest_user_init(struct rb_interest_user *user, struct rb_interest_common *common,
                           struct rb_budget *budget, uint32_t shard);
/** Waits for the reads that other shards have begun. */
void rb_interest_user_deinit(struct rb_interest_user *user);
/** Frees what the shard has removed and nobody reads; call once a turn. */
void rb_interest_user_tidy(struct rb_interest_user *user);

/** `table` is zeroed. `salt` keeps its stamps apart from those of other tables. */
void rb_interest_init(struct rb_interest_table *table, uint32_t salt);
void rb_interest_deinit(struct rb_interest_table *table);

static inline bool rb_interest_has_kind(const struct rb_interest_table *table, uint32_t kind)
{
    return (atomic_load(&table->kinds) >> kind & 1) != 0;
}

/** The weights of a key. */
struct rb_interest_sum {
    struct rb_dests dests; /* with a weight */
    uint32_t of_shards, of_peers;
    uint32_t of_dest; /* of the destination that the caller has named */
};

/**
 * Sets the weight of `dest`; 0 withdraws. The caller holds the lock.
 * Of a key without queue and origin, `ret_before` has only the shards or the peers, as `dest` is.
 * Errors: RB_ERR_MEMORY, only where `ret_before` is empty; then nothing has changed.
 */
[[nodiscard]] enum rb_err rb_interest_set(struct rb_interest_user *user,
                                          struct rb_interest_table *table,
                                          const struct rb_interest_key *key, uint32_t dest,
                                          uint32_t weight, struct rb_interest_sum *ret_before);
struct rb_interest_sum rb_interest_get(struct rb_interest_user *user,
                                       const struct rb_interest_table *table,
                                       const struct rb_interest_key *key, uint32_t dest);
/** Counts, up to 2, the keys of leaf nodes with that subject and queue that have none of `but_flags`. */
uint32_t rb_interest_count_leafs(struct rb_interest_user *user,
                                 const struct rb_interest_table *table, struct rb_slice subject,
                                 struct rb_slice queue, uint8_t but_flags);

/** Copies `len` bytes of the origin of the subject's newest key in RB_OF_REPLIES. False: it has none. */
bool rb_interest_reply_prefix(struct rb_interest_user *user, const struct rb_interest_table *table,
                              struct rb_slice subject, uint8_t *out, size_t len);

/** Zeroed at first. Needs no end. */
struct rb_interest_walk {
    uint32_t cursor, part;
};
/** May change the table; the texts stay valid for the call. A key's shards and peers may come in two calls. */
typedef void (*rb_interest_visit)(void *ctx, const struct rb_interest_key *key,
                                  struct rb_dests dests);
/**
 * Visits about `*steps` keys and subtracts them. A key that exists from begin to end is seen at
 * least once. False: the walk has ended, and is zeroed.
 */
bool rb_interest_walk_on(struct rb_interest_user *user, const struct rb_interest_table *table,
                         struct rb_interest_walk *walk, rb_interest_visit visit, void *ctx,
                         uint32_t *steps);
