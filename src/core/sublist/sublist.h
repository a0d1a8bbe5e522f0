/* sublist.h - finds the receivers of a subject on one shard: its own subscriptions, and the interest
 * of others, which lies in the account's interest table or is copied into the list.
 *
 * Literal subjects are in a hash map, wildcards in a token trie; match results are cached and
 * invalidated per affected subject (docs/internals/shards.md, "Match cache").
 */
#pragma once

#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "core/sublist/dests.h"
#include "core/sublist/interest.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_sublist;
struct rb_sub_node;

/** Embedded in a subscription by its owner; only the sublist changes it while it is in the list. */
struct rb_sub_ref {
    struct rb_sub_node *node; /* lowest bit set: a queue group instead; NULL once removed */
    uint32_t index;           /* in the node's (or its group's) array */
};

/** Interest of a destination in one queue name. */
struct rb_peer_weight {
    uint32_t dest, weight;
};

/** Stands in a match for leaf nodes that only the table knows. Its `ref.node` is NULL. */
struct rb_far_ref {
    struct rb_sub_ref ref;
    struct rb_slice origin;
    uint32_t weight;
    uint8_t dest, flags;
};

struct rb_match_group {
    struct rb_slice queue;    /* valid as long as the match */
    struct rb_sub_ref **subs; /* local members */
    uint32_t sub_count;
    struct rb_peer_weight *remotes;
    uint32_t remote_count;
    uint32_t weight; /* local members plus remote weights */
};

/** Valid until the next change of the sublist (tried, even if refused) or the next match. */
struct rb_match {
    struct rb_sub_ref **plain;
    uint32_t plain_count;
    uint32_t group_count;
    struct rb_match_group *groups;
    struct rb_dests remote; /* with a plain subscription that matches */
};

/** Effect of a change on the account's interest table, which changes only if `tell` is set. */
struct rb_interest_change {
    bool tell;       /* plain: first came or last went; queue: the weight changed */
    uint32_t weight; /* local members now (plain: 1 or 0) */
};

[[nodiscard]] enum rb_err rb_sublist_create(struct rb_budget *budget, uint32_t shard_count,
                                            struct rb_sublist **ret_sublist);
void rb_sublist_destroy(struct rb_sublist *sublist);
/**
 * Matches take other destinations from the keys of that kind in `table`, and not from
 * rb_sublist_remote. Call before the first match. No other call looks at the table.
 */
void rb_sublist_use_table(struct rb_sublist *sublist, struct rb_interest_user *user,
                          const struct rb_interest_table *table, enum rb_interest_kind kind);
/** While `own`, matches take no queue groups from the table. */
void rb_sublist_use_own_groups(struct rb_sublist *sublist, bool own);

/**
 * Adds a subscription. `subject` must be valid (rb_subject_valid_sub); `queue` is empty for a plain
 * one. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_sublist_add(struct rb_sublist *sublist, struct rb_slice subject,
                                         struct rb_slice queue, struct rb_sub_ref *ref,
                                         struct rb_interest_change *ret_change);
/** Subject and queue of a subscription that is in the list; borrowed until it is removed. */
struct rb_slice rb_sublist_subject(const struct rb_sub_ref *ref);
struct rb_slice rb_sublist_queue(const struct rb_sub_ref *ref);
/**
 * Removes a subscription. Subject and queue in *ret_ stay readable until the next call on the
 * sublist.
 */
void rb_sublist_remove(struct rb_sublist *sublist, struct rb_sub_ref *ref,
                       struct rb_interest_change *ret_change);
/**
 * Sets the interest of destination `dest`: weight 0 withdraws. Plain interest has weight 1.
 * RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_sublist_remote(struct rb_sublist *sublist, struct rb_slice subject,
                                            struct rb_slice queue, uint32_t dest, uint32_t weight);
/** Returns the interest of `dest` in a subject, as rb_sublist_remote set it. */
uint32_t rb_sublist_dest_weight(struct rb_sublist *sublist, struct rb_slice subject,
                                struct rb_slice queue, uint32_t dest);
/** Returns the subscriptions to exactly this subject and queue; valid until the next change. */
struct rb_sub_ref **rb_sublist_refs(struct rb_sublist *sublist, struct rb_slice subject,
                                    struct rb_slice queue, uint32_t *ret_count);

/** Counts the members of a queue group on other servers; for a plain subject, those servers. */
uint32_t rb_sublist_peers_weight(struct rb_sublist *sublist, struct rb_slice subject,
                                 struct rb_slice queue);
/**
 * Returns the interest of this node, all shards together: members of a queue group; for a plain
 * subject the number of shards with a subscription. Peers don't count.
 */
uint32_t rb_sublist_node_weight(struct rb_sublist *sublist, struct rb_slice subject,
                                struct rb_slice queue);
/**
 * Returns the receivers of a message on literal `subject`. Never NULL; no receivers for a subject
 * with an empty token.
 * Errors: none. A spent budget only means that the result is not cached; when the allocator itself
 * refuses scratch memory the process ends (an assertion).
 */
const struct rb_match *rb_sublist_match(struct rb_sublist *sublist, struct rb_slice subject);

/**
 * Kept by a caller that tends to repeat a subject (one per publisher), zeroed at first. Names a
 * place in the cache, which is checked like any other: an outdated or foreign hint is harmless.
 */
struct rb_match_hint {
    uint32_t slot;
};
/** Like rb_sublist_match(), without hashing when `hint` is right. Sets `hint` for the next time. */
const struct rb_match *rb_sublist_match_hinted(struct rb_sublist *sublist, struct rb_slice subject,
                                               struct rb_match_hint *hint);

/** True if it has no subscription and no interest, and nobody walks through it. */
bool rb_sublist_is_unused(const struct rb_sublist *sublist);

/** Lets an unused list give back the memory that it keeps for later. Counts as a change. */
void rb_sublist_trim(struct rb_sublist *sublist);
/** Frees the memory of removed subscriptions, in about `steps` steps. True: call again. */
bool rb_sublist_sweep(struct rb_sublist *sublist, uint32_t steps);

/** Counts for monitoring and checks. */
struct rb_sublist_stats {
    uint64_t sub_count, node_count, insert_count, remove_count, match_count, cache_hit_count,
        cache_count;
};
void rb_sublist_stats(const struct rb_sublist *sublist, struct rb_sublist_stats *ret_stats);

/**
 * Counts the receivers (plain ones, and a group as one) of the results in the cache: the most, the
 * sum, and the number of results.
 */
void rb_sublist_fanout(const struct rb_sublist *sublist, uint32_t *ret_max, uint64_t *ret_sum,
                       uint64_t *ret_count);

/**
 * Visits every (subject, queue): local members and the weight of each destination (RB_DESTS_MAX of
 * them).
 */
typedef void (*rb_sublist_visit)(void *ctx, struct rb_slice subject, struct rb_slice queue,
                                 uint32_t local, const uint32_t *remote_weight);
void rb_sublist_each(const struct rb_sublist *sublist, rb_sublist_visit visit, void *ctx);

/**
 * A walk over every subject in slices, while the list changes. A subject that exists from begin to
 * end is seen at least once, one that is added or removed meanwhile may be seen. Embedded in its
 * owner.
 */
struct rb_sublist_walk {
    struct rb_list link; /* of the sublist's */
    struct rb_sublist *sublist;
    struct rb_map_walk at;
    uint8_t part; /* literal subjects, the trie's root, its levels */
};
void rb_sublist_walk_begin(struct rb_sublist_walk *walk, struct rb_sublist *sublist);
/**
 * Visits at most `*steps` subjects and subtracts them from `*steps`. `visit` may change the list.
 * False: the walk has visited all and ended.
 */
bool rb_sublist_walk_on(struct rb_sublist_walk *walk, rb_sublist_visit visit, void *ctx,
                        uint32_t *steps);
/** Ends the walk early; harmless after its end. */
void rb_sublist_walk_end(struct rb_sublist_walk *walk);
