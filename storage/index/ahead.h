/* ahead.h - reads the blocks of a long walk ahead in the order of their pages, while the index is larger than its memory.
 *
 * The tree's blocks lie in the order in which they were made, so a walk by subject would read a page for almost each. */
#pragma once

#include "storage/index/pages.h"

struct rb_filter_walk;

[[gnu::cold]] const void *rb_ahead_find(const struct rb_pages *pages, uint32_t handle);

/**
 * As rb_pages_at() for a block of the tree, but a copy that was read ahead spares the read of its page. So the pointer
 * does not show later changes.
 */
static inline const void *rb_ahead_peek(const struct rb_pages *pages, uint32_t handle)
{
    const uint8_t *const bytes = pages->page[handle >> 13].bytes;
    return __builtin_expect(bytes == nullptr, 0) ? rb_ahead_find(pages, handle)
                                                 : bytes + (size_t)(handle & 8191) * 8;
}

/**
 * Call before a walk in slices takes `child`, whose page is away. True: this was a step of reading ahead, the walk's
 * pointers are void, and it asks again. `skips_open`: the walk enters no subtree that matches as a whole.
 */
[[gnu::cold]] bool rb_ahead_step(const struct rb_filter_walk *walk, uint32_t child,
                                 bool skips_open);
/** Call before a page with these bytes leaves memory. */
void rb_ahead_keep(struct rb_pages *pages, uint32_t page, const uint8_t *bytes);
/** Frees the copies, unless a walk has used them since the last call. */
void rb_ahead_age(struct rb_pages *pages);
void rb_ahead_end(struct rb_pages *pages);
