/* pools.c - memory blocks by size class (pools.h). A free block's first pointer links it to the
 * next one. */
#include "js/group/pools.h"

#include "ringbus/budget.h"
#include "ringbus/check.h"

#define SMALLEST 64u
#define KEEP_PARTS 16u

static size_t bytes_of(uint32_t class)
{
    return (size_t)SMALLEST << class;
}

static void free_block(struct rb_js_pools *pools, void *block, size_t bytes)
{
    rb_block_give(block, bytes);
    rb_budget_give(pools->budget, bytes);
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

void rb_js_pools_deinit(struct rb_js_pools *pools)
{
    rb_assert(pools->used_count == 0);
    (void)rb_js_pools_trim(pools, UINT32_MAX);
}

bool rb_js_pools_trim(struct rb_js_pools *pools, uint32_t count)
{
    for (uint32_t i = 0; i < RB_JS_POOL_CLASSES; i++) {
        for (; pools->free_count[i] > 0 && count > 0; count--) {
            free_block(pools, pop_free(pools, i), bytes_of(i));
        }
    }
    return count == 0;
}

/* The class for a size; RB_JS_POOL_CLASSES: larger than all. */
static uint32_t class_of(size_t bytes)
{
    uint32_t class = 0;
    while (class < RB_JS_POOL_CLASSES && bytes_of(class) < bytes) {
        class++;
    }
    return class;
}

static void *take_block(struct rb_js_pools *pools, size_t bytes)
{
    uint32_t class = class_of(bytes);
    if (class < RB_JS_POOL_CLASSES && pools->free[class] != NULL) {
        return pop_free(pools, class);
    }
    size_t real = class < RB_JS_POOL_CLASSES ? bytes_of(class) : bytes;
    if (!rb_budget_take(pools->budget, real)) {
        return NULL;
    }
    void *block = rb_block_take(real);
    if (block == NULL) {
        rb_budget_give(pools->budget, real);
        return NULL;
    }
    pools->allocations++;
    return block;
}

/* Free blocks fit into the shard's floor, because an idle shard must not hold what others need. */
static uint64_t keep_bytes(const struct rb_budget *budget)
{
    const uint64_t part = budget == NULL || budget->pool == NULL
                              ? UINT64_MAX
                              : budget->pool->floor_bytes / KEEP_PARTS;
    return rb_budget_is_short(budget, 4) ? 0 : part < RB_JS_POOL_KEEP ? part : RB_JS_POOL_KEEP;
}

static void give_block(struct rb_js_pools *pools, void *block, size_t bytes)
{
    uint32_t class = class_of(bytes);
    size_t real = class < RB_JS_POOL_CLASSES ? bytes_of(class) : bytes;
    if (class == RB_JS_POOL_CLASSES ||
        (pools->free_count[class] + 1) * real > keep_bytes(pools->budget)) {
        free_block(pools, block, real);
        return;
    }
    *(void **)block = pools->free[class];
    pools->free[class] = block;
    pools->free_count[class]++;
    rb_mem_poison(block, real);
}

static size_t counted_bytes(size_t bytes)
{
    const uint32_t class = class_of(bytes);
    return class < RB_JS_POOL_CLASSES ? bytes_of(class) : bytes;
}

/* The whole budget counts free blocks too, so only the part changes with these two. */
void *rb_js_pools_take(struct rb_js_pools *pools, size_t bytes)
{
    void *const block = take_block(pools->whole != NULL ? pools->whole : pools, bytes);
    pools->used_count += block != NULL;
    if (pools->whole != NULL && block != NULL) {
        pools->budget->used_bytes += counted_bytes(bytes);
    }
    return block;
}

void rb_js_pools_give(struct rb_js_pools *pools, void *block, size_t bytes)
{
    rb_assert(pools->used_count > 0);
    pools->used_count--;
    if (pools->whole != NULL) {
        pools->budget->used_bytes -= counted_bytes(bytes);
    }
    give_block(pools->whole != NULL ? pools->whole : pools, block, bytes);
}
