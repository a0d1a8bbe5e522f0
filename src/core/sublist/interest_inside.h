/* interest_inside.h - shared by the files of the interest table, and by the match that reads it.
 *
 *   slots --> node SHARDS, PEERS   a set of destinations with plain interest in the subject
 *         --> node GROUPS --> node ITEM --> node ITEM   keys with a queue, and their weights
 *         --> node ORIGINS --> node ITEM                the same for keys with only an origin
 *         --> node ITEM                                 also by the hash of its whole key
 *         --> node LEVEL           counts the wildcards that go on behind some leading tokens
 *
 * Only the atomic fields of a node change once a slot has it.
 */
#pragma once

#include "core/sublist/interest.h"
#include "core/sublist/sublist.h"

enum node_part { PART_SHARDS, PART_PEERS, PART_ORIGINS, PART_GROUPS, PART_ITEM, PART_LEVEL };

/* The word of a level has two counts: of wildcards whose next token is literal, and of those where it is `*` or `>`. */
#define LEVEL_LITERAL UINT64_C(1)
#define LEVEL_WILD (UINT64_C(1) << 32)

struct shared_node {
    /** A set; the first item; a struct weights or, with the lowest bit, one weight; two counts. */
    _Atomic uint64_t word;
    uint32_t hash;
    uint32_t kind : 3, part : 3, len : 26;
    uint8_t text[]; /* the subject, or a struct item */
};

struct item {
    _Atomic uint64_t next;    /* a node */
    _Atomic uint64_t *before; /* the word that points to this item; writers only */
    struct shared_node *head;
    uint32_t queue_len;
    uint16_t origin_len;
    uint8_t flags;
    uint8_t text[];
};

/** Replaced as a whole. */
struct weights {
    uint32_t count;
    struct rb_peer_weight items[];
};

static inline struct shared_node *node_at(uint64_t word)
{
    return (struct shared_node *)(uintptr_t)word;
}

static inline struct item *item_of(const struct shared_node *node)
{
    return (struct item *)(uintptr_t)node->text;
}

static inline struct rb_slice shared_subject(const struct shared_node *node)
{
    return rb_slice_of(node->text, node->len);
}

static inline struct rb_slice item_queue(const struct item *item)
{
    return rb_slice_of(item->text, item->queue_len);
}

static inline struct rb_slice item_origin(const struct item *item)
{
    return rb_slice_of(item->text + item->queue_len, item->origin_len);
}

/** Returns the weights in an item's `word`, perhaps in `one`. */
static inline const struct rb_peer_weight *weights_in(uint64_t word, struct rb_peer_weight *one,
                                                      uint32_t *ret_count)
{
    if (word == 0 || word % 2 == 1) {
        *one = (struct rb_peer_weight){ (uint32_t)word >> 1, (uint32_t)(word >> 32) };
        *ret_count = word != 0;
        return one;
    }
    const struct weights *weights = (const struct weights *)(uintptr_t)word;
    *ret_count = weights->count;
    return weights->items;
}

/* ---- interest_memory.c ---- */

/** Nodes stay readable between these two, which may nest. */
void rb_interest_read_begin(struct rb_interest_user *user);
void rb_interest_read_end(struct rb_interest_user *user);
/** Returns a zeroed block; NULL: refused, which a `forced` one never is. */
void *rb_interest_take(struct rb_interest_user *user, size_t bytes, bool forced);
/** Frees a block that readers can reach no more, once those that have it are done. */
void rb_interest_give(struct rb_interest_user *user, void *block, size_t bytes);

/* ---- interest_slots.c: nodes by their hash. `wildcard` chooses one of the table's two maps ---- */

/** False: memory refused. */
bool rb_interest_insert(struct rb_interest_user *user, struct rb_interest_table *table,
                        bool wildcard, struct shared_node *node);
void rb_interest_remove(struct rb_interest_user *user, struct rb_interest_table *table,
                        bool wildcard, const struct shared_node *node);
/** Visits the nodes of a few slots. Returns the next cursor, which is 0 at first and at the end. */
uint32_t rb_interest_scan(const struct rb_interest_table *table, bool wildcard, uint32_t cursor,
                          void (*visit)(void *ctx, struct shared_node *node), void *ctx);
/** Visits each node once, for the last time, and frees the slots. */
void rb_interest_free_slots(struct rb_interest_table *table, bool wildcard,
                            void (*visit)(struct shared_node *node));

/* ---- interest_match.c ---- */

#define ROOT_HASH UINT64_C(0)
/** The hash of leading tokens with one more. Nodes keep the upper half of a hash. */
uint64_t rb_interest_hash_on(uint64_t hash, struct rb_slice token);

/** Invariant 3 of interest.h. */
struct stamps {
    uint16_t at[4];
    uint32_t sum;
};

static inline uint32_t stamps_sum(const struct rb_interest_common *common, const uint16_t at[4])
{
    return atomic_load(&common->stamps[at[0]]) + atomic_load(&common->stamps[at[1]]) +
           atomic_load(&common->stamps[at[2]]) + atomic_load(&common->stamps[at[3]]);
}

/** `hash`, here and below: rb_slice_hash() of a literal subject. */
struct stamps rb_interest_stamps(const struct rb_interest_common *common,
                                 const struct rb_interest_table *table, struct rb_slice subject,
                                 uint64_t hash);
/** Raises the stamp that a change of `subject` concerns. */
void rb_interest_stamp(struct rb_interest_common *common, const struct rb_interest_table *table,
                       struct rb_slice subject, bool wildcard, uint64_t hash);

struct branch {
    uint64_t hash;
    size_t offset;
    uint64_t counts; /* of its level */
};

struct interest_search {
    const struct rb_interest_table *table;
    uint32_t kind;
    enum node_part last_part; /* ORIGINS or GROUPS */
    uint64_t own_shard;       /* as a bit; subjects that it alone wants are not found */
    struct rb_slice subject;
    uint64_t hash;
    struct branch *stack; /* room for one more than the subject has tokens */
    void (*found)(void *ctx, const struct shared_node *node);
    void *ctx;
};
/** Finds the nodes of a kind, up to `last_part`, that match; call in a read. */
void rb_interest_search(const struct interest_search *search);
