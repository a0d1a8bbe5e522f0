/* mem.h - arenas for start-up, pools for objects, and the budget they count against. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ringbus/check.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

#if defined(__SANITIZE_ADDRESS__)
#define RB_MEM_POISONS 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define RB_MEM_POISONS 1
#endif
#endif
#ifdef RB_MEM_POISONS
#include <sanitizer/asan_interface.h>
#endif

/** In address-sanitizer builds touching these bytes is reported from now on; otherwise nothing. */
static inline void rb_mem_poison(void *ptr, size_t bytes)
{
#ifdef RB_MEM_POISONS
    ASAN_POISON_MEMORY_REGION(ptr, bytes);
#endif
}

static inline void rb_mem_unpoison(void *ptr, size_t bytes)
{
#ifdef RB_MEM_POISONS
    ASAN_UNPOISON_MEMORY_REGION(ptr, bytes);
#endif
}

/** False for bytes that were poisoned; always true in other builds. */
static inline bool rb_mem_usable(const void *ptr)
{
#ifdef RB_MEM_POISONS
    return !__asan_address_is_poisoned((const char *)ptr);
#else
    return true;
#endif
}

struct rb_budget_pool;

/** Lets the system have the whole pages among these bytes, whose content is lost. */
void rb_mem_discard(void *ptr, size_t bytes);

/** Bytes that a shard may hold. Not thread-safe: one per shard. limit_bytes 0 means no limit. */
struct rb_budget {
    uint64_t limit_bytes, used_bytes, refused_count;
    /** Of a part, which only tells how much of that budget one owner holds; else NULL. */
    struct rb_budget *whole;
    /* The rest belongs to budget.h. */
    struct rb_budget_pool *pool; /* lends what is beyond the limit; NULL: none */
    uint32_t shard, open_count;
    bool of_pages; /* it is the `pages` of its pool, and the other fields are unused */
    uint64_t reserve_bytes, borrowed_bytes, cache_bytes;
    uint64_t spare_bytes;           /* what the pool could lend, when the shard last looked */
    uint64_t reach_bytes;           /* the floor and the whole pool */
    uint64_t shed_bytes, shed_rank; /* the cache is to evict so much, up to that rank */
};

/** Counts `bytes`; false (and one more refusal) when the budget is spent. `budget` may be NULL. */
bool rb_budget_take(struct rb_budget *budget, uint64_t bytes);
void rb_budget_give(struct rb_budget *budget, uint64_t bytes);
/** Counts them whatever the limit says: for the little that must be there to go on at all. */
void rb_budget_force(struct rb_budget *budget, uint64_t bytes);
/** Counts bytes that come from another shard: it borrows for them if it can, and never refuses. */
void rb_budget_adopt(struct rb_budget *budget, uint64_t bytes);
/** Counts what `part` holds in `whole` instead of its former one; NULL: nowhere, between two shards. */
void rb_budget_set_whole(struct rb_budget *part, struct rb_budget *whole);

/** Bytes that may still be counted; `budget` has a limit. */
static inline uint64_t rb_budget_left(const struct rb_budget *budget)
{
    const uint64_t most = budget->limit_bytes + budget->spare_bytes;
    return budget->used_bytes < most ? most - budget->used_bytes : 0;
}
/** True if less than one of so many `parts` is left. `budget` may be NULL. */
static inline bool rb_budget_is_short(const struct rb_budget *budget, uint32_t parts)
{
    return budget != NULL &&
           rb_budget_left(budget) <
               (budget->pool == NULL ? budget->limit_bytes : budget->reach_bytes) / parts;
}

/** Zeroed heap memory counted against `budget` (may be NULL). NULL when refused. */
void *rb_alloc(struct rb_budget *budget, size_t bytes);
/** As rb_alloc, by rb_budget_force. NULL only when the system refuses. */
void *rb_alloc_forced(struct rb_budget *budget, size_t bytes);
/** `bytes` must be what rb_alloc got. `ptr` may be NULL. */
void rb_free(struct rb_budget *budget, void *ptr, size_t bytes);
/** Grows or shrinks; keeps the old block on failure. New bytes are not zeroed. */
void *rb_realloc(struct rb_budget *budget, void *ptr, size_t old_bytes, size_t new_bytes);

/* Blocks for messages, for any thread; their users count them against their budgets. The process keeps up to 64 MiB of large blocks that were given back. */

#define RB_BLOCK_ALIGN 4096u
/** True for the sizes that are kept. Such blocks are aligned to RB_BLOCK_ALIGN, others as by malloc. */
static inline bool rb_block_is_large(size_t bytes)
{
    return bytes >= (96u << 10) && bytes <= (4u << 20);
}
/** Not zeroed. NULL: no memory. */
void *rb_block_take(size_t bytes);
/** `bytes` must be what rb_block_take got. `block` may be NULL. */
void rb_block_give(void *block, size_t bytes);
/** Frees some blocks that nobody has taken for a second or two. Returns the nanoseconds until the next call is due; -1: none is kept. */
int64_t rb_block_trim(uint64_t now_ns);
/** Lowers what the process keeps. */
void rb_block_keep_at_most(uint64_t bytes);
void rb_block_free_kept(void);
size_t rb_block_kept_bytes(void);
/** Replaces the allocated `*owned` by a copy of `text`. False: refused, and nothing has changed. */
bool rb_slice_set(struct rb_budget *budget, struct rb_slice *owned, struct rb_slice text);
/** Frees such a copy, and leaves an empty slice. */
void rb_slice_free(struct rb_budget *budget, struct rb_slice *owned);
/** Doubles the array `items` of `cap` items, or makes one of `first`. False: refused, and nothing has changed. */
#define RB_GROW(budget, items, cap, first)                                                         \
    rb_grow(budget, (void *)&(items), &(cap), sizeof(*(items)), first)
bool rb_grow(struct rb_budget *budget, void *items_address, uint32_t *cap, size_t item_bytes,
             uint32_t first);
/** Doubles a table until it has the item `index`, and zeroes the new items. False: refused. */
#define RB_GROW_TO(budget, items, cap, first, index)                                               \
    rb_grow_to(budget, (void *)&(items), &(cap), sizeof(*(items)), first, index)
bool rb_grow_to(struct rb_budget *budget, void *items_address, uint32_t *cap, size_t item_bytes,
                uint32_t first, uint32_t index);

/** Start-up and scratch memory: taken piece by piece, given back all at once. */
struct rb_arena;
[[nodiscard]] enum rb_err rb_arena_create(size_t block_bytes, struct rb_arena **ret_arena);
void rb_arena_destroy(struct rb_arena *arena);
/** Counts what an arena that lasts has now against `budget`, until its end, and returns that. Cannot fail. */
size_t rb_arena_charge(struct rb_arena *arena, struct rb_budget *budget);
/** Zeroed, 16-byte aligned; NULL when the allocator refuses. */
void *rb_arena_take(struct rb_arena *arena, size_t bytes);
/** A copy of `text` with a NUL behind it; NULL when the allocator refuses. */
char *rb_arena_copy(struct rb_arena *arena, struct rb_slice text);

/** Equal 16-byte aligned objects, carved from slabs that stay until a trim. An object keeps its
 * bytes from release to acquire, but for the first pointer's worth. Free ones are poisoned in
 * sanitizer builds. */
struct rb_pool {
    struct rb_budget *budget;
    void *free;
    struct rb_slab *slabs;
    size_t object_bytes, slab_objects; /* object_bytes rounded up to 16 */
    size_t used_count, total_count;
    size_t full_count;           /* used_count at the last new slab or sweep */
    struct rb_slab_sweep *sweep; /* NULL: none is under way */
};

/** `slab_objects` objects are allocated at a time. Nothing is allocated yet. */
void rb_pool_init(struct rb_pool *pool, struct rb_budget *budget, size_t object_bytes,
                  size_t slab_objects);
/** Frees the slabs; asserts that every object was released. */
void rb_pool_deinit(struct rb_pool *pool);
/** Frees unused slabs, if many objects were released, in about `steps` steps. True: call again. */
bool rb_pool_trim(struct rb_pool *pool, uint32_t steps);
/** Adds a slab; for rb_pool_acquire only. */
bool rb_pool_grow(struct rb_pool *pool);
/** As rb_pool_acquire, by rb_budget_force. NULL only when the system refuses. */
void *rb_pool_acquire_forced(struct rb_pool *pool);

/** Not zeroed. NULL when the budget is spent. */
static inline void *rb_pool_acquire(struct rb_pool *pool)
{
    if (pool->free == NULL && !rb_pool_grow(pool)) {
        return NULL;
    }
    void *object = pool->free;
    rb_mem_unpoison(object, pool->object_bytes);
    pool->free = *(void **)object;
    pool->used_count++;
    return object;
}

static inline void rb_pool_release(struct rb_pool *pool, void *object)
{
    rb_assert(pool->used_count > 0);
    rb_assert_slow(rb_mem_usable(object)); /* else it was released before */
    *(void **)object = pool->free;
    pool->free = object;
    pool->used_count--;
    rb_mem_poison(object, pool->object_bytes);
}
