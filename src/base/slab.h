/* slab.h - frees the slabs whose objects are all in free lists, in slices.
 *
 * An object does not know its slab, which keeps it small and its release quick. So a sweep takes the
 * slabs and lists from their owner, counts the free bytes of each slab, and returns what has to stay.
 * The owner may take and release objects meanwhile.
 */
#pragma once

#include "ringbus/mem.h"

#define RB_SLAB_LISTS_MAX 16

/** The head of a block of rb_alloc, whose rest is cut into objects. */
struct rb_slab {
    _Alignas(16) struct rb_slab *next;
    size_t bytes; /* with the head */
};

/** The pointers are lent until the sweep ends. */
struct rb_slab_owner {
    struct rb_budget *budget;
    struct rb_slab **slabs;
    size_t slab_count, slab_bytes_max; /* the count may be an estimate */
    /* List i links poisoned objects of (i + 1) * step_bytes by their first words. */
    void **free;
    size_t list_count, step_bytes;
};

/** True if an eighth of `full_count` objects has been released. */
static inline bool rb_slab_sweep_pays(size_t used_count, size_t full_count)
{
    return used_count < full_count - full_count / 8;
}

/** Takes nothing from the budget, which may be spent. NULL: no memory. */
struct rb_slab_sweep *rb_slab_sweep_begin(const struct rb_slab_owner *owner);
/** Returns the bytes that it has freed. `*sweep` may be NULL, and is so at the end. */
size_t rb_slab_sweep_some(struct rb_slab_sweep **sweep, uint32_t steps);
/** Returns the slabs, but not their free objects, to an owner that is about to free them all. */
void rb_slab_sweep_cancel(struct rb_slab_sweep **sweep);
