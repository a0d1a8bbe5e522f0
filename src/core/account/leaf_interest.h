/* leaf_interest.h - what the leaf nodes of an account want: those of this shard, of other shards,
 * and of other servers of the cluster (docs/internals/leafnodes.md).
 *
 *   sublist: (subject, queue) --> entry (origin, destination) --> subscriptions, if on this shard
 *
 * 1. Every shard has every entry. So the shard on which a message enters knows all that decides who
 *    may get it, and the shard of a connection all that the other side must be told.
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
    /* The last deliveries that have written to the connection: directly, and through `import`. */
    uint64_t delivery, imported;
    const struct rb_stream_import *import;
};

/** The new weight of an entry of another shard or a peer. */
struct rb_leaf_change {
    struct rb_slice subject, queue;
    struct rb_slice origin; /* empty, with weight 0: every origin of `dest` */
    uint32_t weight;
    uint8_t dest, flags;
};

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

/** Applies a change on this shard. */
void rb_leaf_interest_apply(struct rb_account *account, const struct rb_leaf_change *change);
/** Returns the entries of exactly this subject and queue; valid until the next change. */
struct rb_sub_ref **rb_leaf_interest_entries(const struct rb_account *account,
                                             struct rb_slice subject, struct rb_slice queue,
                                             uint32_t *ret_count);
/** Returns the entry of another destination that is like `entry` in all else; NULL: none. */
const struct rb_leaf_entry *rb_leaf_interest_sibling(const struct rb_account *account,
                                                     const struct rb_leaf_entry *entry,
                                                     uint32_t dest);

/* For the files of this room */

/** Adds a subscription of a leaf node connection, or a shadow of one. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_leaf_interest_add(struct rb_account *account, struct rb_slice subject,
                                               struct rb_slice queue, struct rb_sub *sub);
/** Gives it another weight; 0 removes it. */
void rb_leaf_interest_weigh(struct rb_account *account, struct rb_sub *sub, uint32_t weight);
/** True if there is no entry, origin or walk. */
bool rb_leaf_interest_is_unused(const struct rb_account *account);
void rb_leaf_interest_free(struct rb_account *account);
