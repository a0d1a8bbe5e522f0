/* runs.h - a counted tree over blocks of ascending sequences. Blocks are added at its right end and
 * removed anywhere.
 *
 *   inner node: level, entries { first sequence or block (a lower bound), messages below, handle }
 *   level 1 points to blocks
 *
 * The table of sequences and the postings of subjects use it. Since it grows at its right edge
 * only, nodes left of that edge were full once. Removals leave gaps; empty nodes are freed.
 */
#pragma once

#include "storage/index/pages.h"

#define RB_RUNS_LEVELS_MAX 8u

struct rb_runs_entry {
    uint64_t key;
    uint32_t count;
    uint32_t child;
};

struct rb_runs_node {
    uint8_t level; /* at the same offset as that of a chunk, which is 0 */
    uint8_t pad;
    uint16_t count, cap;
    uint16_t pad2;
    uint64_t pad3;
    struct rb_runs_entry entries[];
};

/* Path to a block: node and entry of each level, the root first. */
struct rb_runs_path {
    uint32_t node[RB_RUNS_LEVELS_MAX];
    uint16_t at[RB_RUNS_LEVELS_MAX];
    uint32_t levels; /* 0: no block */
};

/** Levels of the tree under `root`. A push needs at most one allocation more than that. */
uint32_t rb_runs_levels(const struct rb_pages *pages, uint32_t root);
/**
 * Appends a block; `root` 0: creates the tree. Returns the new root. Room for levels + 1
 * allocations was reserved.
 */
uint32_t rb_runs_push(struct rb_pages *pages, uint32_t root, struct rb_runs_entry entry);
/** Finds the block with exactly this key; 0: none. `root` may be 0. */
uint32_t rb_runs_find(const struct rb_pages *pages, uint32_t root, uint64_t key);
/** The first node or block on that way whose page is only on disk; 0: none. Reads no page. */
uint32_t rb_runs_first_away(const struct rb_pages *pages, uint32_t root, uint64_t key);
/**
 * Moves to the last block whose key is at most `key`, else (false) to the first block. `root` is
 * not 0.
 */
bool rb_runs_seek(const struct rb_pages *pages, uint32_t root, uint64_t key,
                  struct rb_runs_path *ret_path);
void rb_runs_first(const struct rb_pages *pages, uint32_t root, struct rb_runs_path *ret_path);
void rb_runs_last(const struct rb_pages *pages, uint32_t root, struct rb_runs_path *ret_path);
/** Moves to the neighbour; false: there is none, and the path is unchanged. */
bool rb_runs_next(const struct rb_pages *pages, struct rb_runs_path *path);
bool rb_runs_prev(const struct rb_pages *pages, struct rb_runs_path *path);
static inline const struct rb_runs_entry *rb_runs_entry(const struct rb_pages *pages,
                                                        const struct rb_runs_path *path)
{
    const struct rb_runs_node *node = rb_pages_at(pages, path->node[path->levels - 1]);
    return &node->entries[path->at[path->levels - 1]];
}
/** Messages in the blocks before this one. */
uint64_t rb_runs_before(const struct rb_pages *pages, const struct rb_runs_path *path);
/** Adds to the counts along the path. */
void rb_runs_add(struct rb_pages *pages, const struct rb_runs_path *path, uint32_t difference);
/** Replaces the block of the entry. */
void rb_runs_replace(struct rb_pages *pages, const struct rb_runs_path *path, uint32_t child);
/**
 * Removes the block (its count is 0, the caller frees it). Returns the new root, 0 if it was the
 * last block.
 */
uint32_t rb_runs_drop(struct rb_pages *pages, uint32_t root, const struct rb_runs_path *path);
