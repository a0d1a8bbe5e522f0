/* leaf_interest.h - what the leaf nodes of an account want: those of this shard, of other shards,
 * and of other servers of the cluster (docs/internals/leafnodes.md).
 *
 *   sublist: (subject, queue) --> entry (origin, destination) --> subscriptions, if on this shard
 *
 * 1. The interest table has all entries (share.h). A shard has its own, and a copy of the others while
 *    it has leaf nodes of the account. Its queue groups are matched in a whole copy, since a match
 *    copies what it takes from the table, and a hub's groups may have thousands of entries.
 * 2. An origin is the cluster of a leaf node. Nothing from an origin returns to it, neither
 *    messages nor interest. A leaf node without a cluster is an origin of its own.
 * 3. A shadow in an exporting account has an origin that no connection there has.
 */
#pragma once

#include "core/account/account.h"

/** Larger weights that another server announces count as this one, so that sums cannot overflow. */
#define RB_LEAF_WEIGHT_MAX 65535u

struct rb_leaf_origin {
    uint32_t ref_count, len;
    struct rb_list conns; /* of this shard; the leaf nodes' to use */
    uint8_t name[];
};

enum {
    RB_LEAF_SPOKE = 1,    /* of a hub: this server is the spoke, and tells its cluster nothing */
    RB_LEAF_IMPORTED = 2, /* of shadows */
    RB_LEAF_ISOLATED = 4, /* of isolated connections; not known of other servers' */
};

struct rb_leaf_entry {
    struct rb_sub_ref ref;
    struct rb_leaf_origin *origin;
    struct rb_sub *members; /* by next_member; NULL: `dest` is not this shard */
    uint32_t weight;        /* of all members; 0 only while the end of the entry is announced */
    uint8_t dest, flags;
};

struct rb_leaf_interest {
    struct rb_sublist *sublist;
    struct rb_map entries, origins;
    struct rb_match_hint hint;
    bool whole;  /* invariant 1 */
    void *conns; /* this shard's, in the leaf nodes' own form; NULL: none */
};

/** What the core knows of a leaf node connection; conn->leaf points to it. */
struct rb_leaf_end {
    struct rb_leaf_origin *origin;
    struct rb_slice shadow_origin; /* invariant 3 */
    struct rb_slice name;          /* of the other server */
    bool spoke;                    /* this side is */
    bool isolated;                 /* it gets neither interest nor messages of other leaf nodes */
    bool traces;                   /* the other server traces messages itself */
    bool takes_marks; /* it keeps RB_MSG_QUEUES_ONLY from plain subscribers, and counts passes */
    /* The last deliveries that have written to the connection: directly, and through `import`. */
    uint64_t delivery, imported;
    const struct rb_stream_import *import;
};

static inline bool rb_leaf_key_is_plain(const struct rb_interest_key *key)
{
    return key->kind == RB_OF_LEAFS && key->queue.len == 0;
}

/** Takes a count on an origin of the account. NULL: memory refused. */
struct rb_leaf_origin *rb_leaf_origin_hold(struct rb_account *account, struct rb_slice name);
void rb_leaf_origin_release(struct rb_account *account, struct rb_leaf_origin *origin);

static inline struct rb_slice rb_leaf_origin_name(const struct rb_leaf_origin *origin)
{
    return rb_slice_of(origin->name, origin->len);
}

static inline struct rb_leaf_entry *rb_leaf_entry_of(struct rb_sub_ref *ref)
{
    return RB_CONTAINER(ref, struct rb_leaf_entry, ref);
}

/**
 * Matches among all leaf nodes; NULL: none has interest in the account. The references are read by
 * rb_leaf_seen.
 */
const struct rb_match *rb_leaf_interest_match(struct rb_account *account, struct rb_slice subject);

/** An entry of a match. */
struct rb_leaf_seen {
    struct rb_slice origin;
    struct rb_sub *members;
    uint32_t weight; /* 0: it is a copy, for which the match has the table's entry */
    uint8_t dest, flags;
};

static inline struct rb_leaf_seen rb_leaf_seen(const struct rb_account *account,
                                               struct rb_sub_ref *ref, bool in_group)
{
    if (ref->node == NULL) {
        const struct rb_far_ref *far = RB_CONTAINER(ref, const struct rb_far_ref, ref);
        return (struct rb_leaf_seen){ far->origin, NULL, far->weight, far->dest, far->flags };
    }
    const struct rb_leaf_entry *entry = rb_leaf_entry_of(ref);
    const bool counts = entry->members != NULL || (in_group && account->leaf_interest->whole);
    return (struct rb_leaf_seen){ rb_leaf_origin_name(entry->origin), entry->members,
                                  counts ? entry->weight : 0, entry->dest, entry->flags };
}

/** Returns this shard's entries and copies of exactly this subject and queue; valid until the next change. */
struct rb_sub_ref **rb_leaf_interest_entries(const struct rb_account *account,
                                             struct rb_slice subject, struct rb_slice queue,
                                             uint32_t *ret_count);

/* For the files of this room */

/** Adds a subscription of a leaf node connection, or a shadow of one. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_leaf_interest_add(struct rb_account *account, struct rb_slice subject,
                                               struct rb_slice queue, struct rb_sub *sub);
/** Gives it another weight; 0 removes it. */
void rb_leaf_interest_weigh(struct rb_account *account, struct rb_sub *sub, uint32_t weight);
/** Sets the weight of a copy. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_leaf_interest_copy(struct rb_account *account,
                                                const struct rb_interest_key *key, uint32_t dest,
                                                uint32_t weight);
void rb_leaf_interest_set_whole(struct rb_account *account, bool whole);
/** True if there is no entry, origin or walk. */
bool rb_leaf_interest_is_unused(const struct rb_account *account);
void rb_leaf_interest_free(struct rb_account *account);
