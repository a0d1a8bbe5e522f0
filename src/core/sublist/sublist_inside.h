/* sublist_inside.h - shared by the files of the sublist: its nodes and groups, its memory, its
 * cache. */
#pragma once

#include "base/slab.h"
#include "base/list.h"
#include "base/map.h"
#include "core/sublist/interest_inside.h"
#include "core/sublist/sublist.h"
#include "proto/subject.h"
#include "ringbus/bounds.h"
#include "ringbus/check.h"

#define CLASS_STEP 16 /* sizes of small blocks */
#define CLASS_BYTES_MAX 256
#define CLASSES (CLASS_BYTES_MAX / CLASS_STEP)
#define CHUNK_BYTES_MIN 448 /* enough for an idle account */
#define CHUNK_BYTES_MAX 4080
#define IDLE_BYTES 65536 /* of chunks that an empty list may keep */
#define IDLE_CHUNKS 256  /* given back with one change */

#define CACHE_SETS_MIN 16 /* of CACHE_WAYS entries each */
#define CACHE_SETS_MAX 1024
#define CACHE_WAYS 4
#define CACHE_BYTES_MAX (16u << 20) /* one entry may be larger, then it is alone */
#define ENTRY_BYTES_MAX (1u << 30)
#define STAMPS_PER_SET 4
#define SCRATCH_KEEP_BYTES 65536

#define SUBJECT_BYTES_MAX ((1u << 28) - 1)

enum node_kind { NODE_NONE, NODE_ONE, NODE_SHARDS, NODE_PEERS, NODE_GROUPS, NODE_BODY };

/** Subscriptions: none or one inline (cap 0), or an array. */
struct refs {
    union {
        struct rb_sub_ref *one;
        struct rb_sub_ref **many;
    };
    uint32_t count, cap;
};

struct group {
    struct rb_sub_node *node;
    struct group *next, *prev; /* of the same node */
    struct refs refs;
    union {
        struct rb_peer_weight one; /* remote_cap 0 */
        struct rb_peer_weight *many;
    } remotes;
    uint16_t remote_count, remote_cap;
    uint32_t queue_len;
    uint8_t queue[];
};

struct body {
    struct refs plain;
    struct group *groups;
    struct rb_dests remote;
};

struct rb_sub_node {
    union {
        struct rb_sub_ref *one;
        uint64_t shards, peers; /* with plain interest */
        struct group *groups;
        struct body *body;
    };
    uint32_t kind : 3, wildcard : 1, subject_len : 28;
    uint8_t subject[];
};

struct level {
    struct level *parent, *star;
    struct rb_sub_node *full, *end;
    uint64_t id;          /* never used again; with a token the key of an edge */
    uint32_t child_count; /* edges, without star */
    uint32_t token_len;
    uint8_t token[];
};

/** Keys of maps whose items are found by more than one text: a slice over this struct. */
struct edge_key {
    uint64_t level_id;
    struct rb_slice token;
};
struct group_key {
    struct rb_slice subject, queue;
};

struct entry {
    struct rb_match match;
    uint64_t epoch;       /* of the wildcards when it was last found valid */
    uint64_t stamp;       /* sum of its counters */
    struct stamps stamps; /* of the interest table */
    uint32_t bytes, subject_len;
    uint16_t first, second; /* which counters */
    uint8_t used;           /* since the clock hand passed */
    uint8_t subject[];      /* then the arrays of the match */
};

struct cache_set {
    uint32_t tag[CACHE_WAYS];
    uint32_t missed[2]; /* tags of subjects looked up once (invariant 6) */
    uint32_t hand, missed_hand;
    struct entry *entry[CACHE_WAYS];
};
_Static_assert(sizeof(struct cache_set) == 64, "a set is a cache line");

struct cache {
    const struct rb_interest_common *common; /* NULL: the list has no table */
    uint64_t epoch;                          /* changes of wildcards */
    uint64_t all;                            /* changes of those with a wildcard as first token */
    /** Others: by the literal token 1, by tokens 1 and 2; STAMPS_PER_SET times set_count. */
    uint64_t *first, *second;
    uint64_t bytes, count;
    uint32_t hand;       /* next slot to give way when bytes run out */
    uint32_t set_count;  /* a power of two; 0: nothing was matched yet */
    uint32_t pushed_out; /* entries in use that gave way to others since the cache has this size */
    struct cache_set *sets;
    void *block; /* holds the sets and both arrays */
};

/** A growing block that keeps no content; not counted when the budget refuses it. */
struct scratch {
    struct rb_budget *budget;
    void *ptr;
    size_t bytes;
};

/** Small blocks (invariant 7). A free one begins with a pointer to the next of its class. */
struct heap {
    struct rb_slab *chunks, *idle; /* idle: of the time before the list was empty */
    uint8_t *at;                   /* free bytes of the first chunk */
    uint32_t left;
    uint32_t used_count;
    uint32_t full_count; /* used_count at the last new chunk or sweep */
    uint64_t bytes;
    struct rb_slab_sweep *sweep;
    void *free[CLASSES];
};

struct visit {
    const struct level *level;
    size_t offset; /* of the token to match next; beyond the subject at its end */
};

/** State for wildcards, made with the first one. */
struct trie {
    struct rb_map edges;
    uint64_t last_level_id;
    struct visit *stack; /* stack_cap is more than the tokens of any wildcard subject here */
    size_t stack_cap;
    struct level root; /* last: a level ends with its token */
};

struct rb_sublist {
    struct rb_budget *budget;
    uint32_t shard_count;
    struct rb_map literals, groups;
    struct trie *trie;             /* NULL: there was no wildcard yet */
    struct rb_sub_node *dead_node; /* invariant 8 */
    struct group *dead_group;
    const struct rb_interest_table *table; /* NULL: none */
    struct rb_interest_user *user;
    uint8_t kind;
    bool own_groups;
    struct scratch found, found_groups, result;
    struct rb_sublist_stats stats;
    struct heap heap;
    struct cache cache;
    struct rb_list walks; /* struct rb_sublist_walk.link */
};

/* ---- small functions ---- */

static inline struct rb_slice node_subject(const struct rb_sub_node *node)
{
    return rb_slice_of(node->subject, node->subject_len);
}

static inline struct rb_slice group_queue(const struct group *group)
{
    return rb_slice_of(group->queue, group->queue_len);
}

static inline size_t node_bytes(size_t subject_len)
{
    size_t bytes = offsetof(struct rb_sub_node, subject) + subject_len;
    return bytes < sizeof(struct rb_sub_node) ? sizeof(struct rb_sub_node) : bytes;
}

static inline size_t group_bytes(size_t queue_len)
{
    size_t bytes = offsetof(struct group, queue) + queue_len;
    return bytes < sizeof(struct group) ? sizeof(struct group) : bytes;
}

static inline size_t level_bytes(size_t token_len)
{
    return sizeof(struct level) + token_len;
}

static inline struct rb_slice key_of(const void *key, size_t bytes)
{
    return rb_slice_of(key, bytes);
}

/** The token that begins at `offset`; empty at the end of the subject. */
static inline struct rb_slice token_at(struct rb_slice subject, size_t offset)
{
    if (offset >= subject.len) {
        return rb_slice_of(NULL, 0);
    }
    const uint8_t *begin = subject.ptr + offset;
    const uint8_t *dot = memchr(begin, '.', subject.len - offset);
    return rb_slice_of(begin, dot == NULL ? subject.len - offset : (size_t)(dot - begin));
}

static inline struct rb_sub_ref **refs_array(const struct refs *refs)
{
    return refs->cap == 0 ? (struct rb_sub_ref **)&refs->one : refs->many;
}

static inline size_t refs_bytes(uint32_t cap)
{
    return cap * sizeof(struct rb_sub_ref *);
}

static inline struct group *node_groups(const struct rb_sub_node *node)
{
    return node->kind == NODE_GROUPS ? node->groups
           : node->kind == NODE_BODY ? node->body->groups
                                     : NULL;
}

/** Destinations with plain interest. */
static inline struct rb_dests node_remote(const struct rb_sub_node *node)
{
    switch (node->kind) {
    case NODE_SHARDS:
        return (struct rb_dests){ .shards = node->shards };
    case NODE_PEERS:
        return (struct rb_dests){ .peers = node->peers };
    case NODE_BODY:
        return node->body->remote;
    default:
        return (struct rb_dests){ 0 };
    }
}

/** The plain subscriptions and their number. */
static inline struct rb_sub_ref **node_plain(const struct rb_sub_node *node, uint32_t *ret_count)
{
    if (node->kind == NODE_ONE) {
        *ret_count = 1;
        return (struct rb_sub_ref **)&node->one;
    }
    *ret_count = node->kind == NODE_BODY ? node->body->plain.count : 0;
    return *ret_count == 0 ? NULL : refs_array(&node->body->plain);
}

static inline bool group_empty(const struct group *group)
{
    return group->refs.count == 0 && group->remote_count == 0;
}

static inline struct rb_peer_weight *group_remotes(const struct group *group)
{
    return group->remote_cap == 0 ? (struct rb_peer_weight *)&group->remotes.one
                                  : group->remotes.many;
}

/* ---- heap.c: small blocks (invariant 7), and scratch that keeps no content ---- */

/** Gives back at most `count` chunks that the list does not use. */
void rb_sublist_free_idle(struct rb_sublist *sublist, uint32_t count);
/** Resets the heap; the caller has given back all blocks. */
void rb_sublist_empty_heap(struct rb_sublist *sublist);
/** Returns a block, not zeroed. NULL when the budget is spent. */
void *rb_sublist_take(struct rb_sublist *sublist, size_t bytes);
void rb_sublist_give(struct rb_sublist *sublist, void *ptr, size_t bytes);
/**
 * Copies the content that fits both sizes. On failure returns NULL and leaves the old block
 * unchanged.
 */
void *rb_sublist_resize(struct rb_sublist *sublist, void *ptr, size_t old_bytes, size_t new_bytes);
void rb_sublist_free_scratch(struct scratch *scratch);
/**
 * Makes room for `bytes` and keeps the first `keep_bytes`. Matching cannot fail, so neither can
 * this.
 */
void *rb_sublist_reserve(struct rb_sublist *sublist, struct scratch *scratch, size_t bytes,
                         size_t keep_bytes);

/* ---- nodes.c: the nodes of subjects, their subscriptions and their place in the trie
 * ---- */

bool rb_sublist_node_equal(const void *item, struct rb_slice key);
uint64_t rb_sublist_node_hash(const void *item);
uint64_t rb_sublist_edge_hash(uint64_t level_id, struct rb_slice token);
bool rb_sublist_group_equal(const void *item, struct rb_slice key);
uint64_t rb_sublist_group_hash(const void *item);
bool rb_sublist_has_empty_token(struct rb_slice subject);
bool rb_sublist_refs_push(struct rb_sublist *sublist, struct refs *refs, struct rb_sub_ref *ref);
/** Removes `ref`; gives room back with some delay. Cannot fail. */
void rb_sublist_refs_pull(struct rb_sublist *sublist, struct refs *refs,
                          const struct rb_sub_ref *ref);
void rb_sublist_refs_free(struct rb_sublist *sublist, struct refs *refs);
bool rb_sublist_add_plain(struct rb_sublist *sublist, struct rb_sub_node *node,
                          struct rb_sub_ref *ref);
void rb_sublist_remove_plain(struct rb_sublist *sublist, struct rb_sub_node *node,
                             const struct rb_sub_ref *ref);
bool rb_sublist_set_node_remote(struct rb_sublist *sublist, struct rb_sub_node *node,
                                struct rb_dests remote);
struct level *rb_sublist_find_child(const struct rb_sublist *sublist, const struct level *level,
                                    struct rb_slice token, uint64_t hash);
struct rb_sub_node *rb_sublist_find_node(struct rb_sublist *sublist, struct rb_slice subject,
                                         bool wildcard);
/** Makes an empty node: the caller adds something to it, or drops it. */
struct rb_sub_node *rb_sublist_make_node(struct rb_sublist *sublist, struct rb_slice subject,
                                         bool wildcard);
/** Unlinks an empty node; the caller frees its memory. */
void rb_sublist_unlink_node(struct rb_sublist *sublist, struct rb_sub_node *node);
void rb_sublist_drop_if_empty(struct rb_sublist *sublist, struct rb_sub_node *node);
struct group *rb_sublist_find_group(const struct rb_sublist *sublist, struct rb_slice subject,
                                    struct rb_slice queue);
/** Makes an empty group on `node`: the caller gives it a member or weight, or drops it. */
struct group *rb_sublist_make_group(struct rb_sublist *sublist, struct rb_sub_node *node,
                                    struct rb_slice queue);
/**
 * Unlinks an empty group from its node, which may be empty then; the caller frees the group's
 * memory.
 */
void rb_sublist_unlink_group(struct rb_sublist *sublist, struct group *group);
void rb_sublist_drop_group_if_empty(struct rb_sublist *sublist, struct group *group);
bool rb_sublist_set_group_remote(struct rb_sublist *sublist, struct group *group, uint32_t dest,
                                 uint32_t weight);

/* ---- result.c ---- */

struct finder {
    struct rb_sublist *sublist;
    struct rb_sub_node **nodes; /* with plain subscriptions; in sublist->found */
    struct part *parts;         /* in sublist->found_groups */
    size_t node_count, part_count;
    uint32_t plain_count, part_sources;
    struct rb_dests remote;
    struct stamps stamps;
    bool reads; /* in the table */
    /** Numbers of elements that an entry needs beyond its header and subject. */
    struct layout {
        size_t groups, far_refs, subs, remotes, text;
    } layout;
};
/** Finds the receivers, and returns the bytes of their entry. rb_sublist_fill must follow. */
size_t rb_sublist_find(struct rb_sublist *sublist, struct rb_slice subject, uint64_t hash,
                       struct finder *finder);
void rb_sublist_fill(const struct finder *finder, struct rb_slice subject, struct entry *entry);

/* ---- match.c: the cache ---- */

void rb_sublist_bump_stamps(struct cache *cache, struct rb_slice subject);
void rb_sublist_flush_cache(struct rb_sublist *sublist);
/** Drops the entry of `subject`, which may be cached anew; true if there was one. */
bool rb_sublist_drop_entry(struct rb_sublist *sublist, uint64_t hash, struct rb_slice subject);
void rb_sublist_deinit_cache(struct rb_sublist *sublist);

/* ---- sublist.c ---- */

/**
 * Calls the visitor for the plain interest of a node and for each of its queue groups. The visitor
 * may remove the entry that it is shown; the texts belong to the list and may be freed with the
 * entry.
 */
void rb_sublist_visit_node(const struct rb_sub_node *node, rb_sublist_visit visit, void *ctx);
