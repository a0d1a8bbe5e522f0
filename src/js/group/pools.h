/* pools.h - memory blocks for waiting commands, waiting answers and message ids. Freed blocks are
 * kept by size class for reuse, so steady traffic allocates nothing per message. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/mem.h"

#define RB_JS_POOL_CLASSES 11 /* 64 bytes to 64 KiB; rb_block_take() keeps larger ones */
/** Limit for the free blocks kept per class, in bytes. */
#define RB_JS_POOL_KEEP (4u << 20)

struct rb_js_pools {
    struct rb_budget *budget;
    /** Has the free blocks, if this one only counts one owner's blocks in its part of the budget; else NULL. */
    struct rb_js_pools *whole;
    void *free[RB_JS_POOL_CLASSES];
    uint32_t free_count[RB_JS_POOL_CLASSES];
    uint64_t used_count, allocations; /* blocks given out; calls of the allocator */
};

void rb_js_pools_init(struct rb_js_pools *pools, struct rb_budget *budget);
/** Call when every block was given back. */
void rb_js_pools_deinit(struct rb_js_pools *pools);
/** Frees at most `count` free blocks. True: more may be left. */
bool rb_js_pools_trim(struct rb_js_pools *pools, uint32_t count);
/** A block of at least `bytes`, not zeroed, 16-byte aligned; NULL: the budget is spent. */
void *rb_js_pools_take(struct rb_js_pools *pools, size_t bytes);
/** Returns a block; `bytes` as in rb_js_pools_take(). */
void rb_js_pools_give(struct rb_js_pools *pools, void *block, size_t bytes);
