/* pools.c - memory blocks by size class (pools.h). A free block's first pointer links it to the
 * next one. */
#include "js/group/pools.h"

#include "ringbus/check.h"

#define SMALLEST 64u
/* The largest class fits a command with a chunk of an object, 128 KiB. Taking such a block from the
 * system costs more than copying it. */
#define LARGEST (132u << 10)

static size_t bytes_of(uint32_t class)
{
    return class + 1 < RB_JS_POOL_CLASSES ? (size_t)SMALLEST << class : LARGEST;
}

void rb_js_pools_init(struct rb_js_pools *pools, struct rb_budget *budget)
{
    *pools = (struct rb_js_pools){ .budget = budget };
}

static void *pop_free(struct rb_js_pools *pools, uint32_t class)
{
    void *block = pools->free[class];
    rb_mem_unpoison(block, bytes_of(class));
    pools->free[class] = *(void **)block;
    pools->free_count[class]--;
    return block;
}

static void free_beyond(struct rb_js_pools *pools, uint32_t class, uint32_t keep_count)
{
    while (pools->free_count[class] > keep_count) {
        rb_free(pools->budget, pop_free(pools, class), bytes_of(class));
    }
}

void rb_js_pools_deinit(struct rb_js_pools *pools)
{
    rb_assert(pools->used_count == 0);
    for (uint32_t i = 0; i < RB_JS_POOL_CLASSES; i++) {
        free_beyond(pools, i, 0);
    }
}

void rb_js_pools_trim(struct rb_js_pools *pools)
{
    if (!pools->busy) {
        free_beyond(pools, RB_JS_POOL_CLASSES - 1, RB_JS_POOL_KEEP / LARGEST);
    }
    pools->busy = false;
}

/* The class for a size; RB_JS_POOL_CLASSES: larger than all. */
static uint32_t class_of(size_t bytes)
{
    uint32_t class = 0;
    while (class < RB_JS_POOL_CLASSES && bytes_of(class) < bytes) {
        class ++;
    }
    return class;
}

void *rb_js_pools_take(struct rb_js_pools *pools, size_t bytes)
{
    uint32_t class = class_of(bytes);
    pools->busy = pools->busy || class == RB_JS_POOL_CLASSES - 1;
    if (class < RB_JS_POOL_CLASSES && pools->free[class] != NULL) {
        pools->used_count++;
        return pop_free(pools, class);
    }
    size_t real = class < RB_JS_POOL_CLASSES ? bytes_of(class) : bytes;
    void *block = rb_alloc(pools->budget, real);
    if (block != NULL) {
        pools->used_count++;
        pools->allocations++;
    }
    return block;
}

/* Free blocks are not kept while the budget is short of memory. */
static bool is_tight(const struct rb_budget *budget)
{
    return budget != NULL && budget->limit_bytes > 0 &&
           budget->used_bytes > budget->limit_bytes / 4 * 3;
}

void rb_js_pools_give(struct rb_js_pools *pools, void *block, size_t bytes)
{
    uint32_t class = class_of(bytes);
    rb_assert(pools->used_count > 0);
    pools->used_count--;
    size_t real = class < RB_JS_POOL_CLASSES ? bytes_of(class) : bytes;
    size_t keep = real == LARGEST ? RB_JS_POOL_KEEP_BUSY : RB_JS_POOL_KEEP;
    if (class == RB_JS_POOL_CLASSES || pools->free_count[class] >= keep / real ||
        is_tight(pools->budget)) {
        rb_free(pools->budget, block, real);
        return;
    }
    *(void **)block = pools->free[class];
    pools->free[class] = block;
    pools->free_count[class]++;
    rb_mem_poison(block, real);
}
