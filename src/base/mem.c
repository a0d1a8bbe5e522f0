/* mem.c - memory that is counted, or taken all at once.
 *
 * 1. `used_bytes` of a budget is exactly what its users hold; giving back more is a broken rule.
 *    With a limit, used_bytes <= limit_bytes, unless the limit was lowered meanwhile.
 * 2. Arena: a list of blocks; only the first one is filled. A piece too large for a fresh block
 *    gets a block of its own behind the first, which goes on being filled.
 *
 *      arena -> [ first: used ...... | free ] -> [ full ] -> [ large ] -> ...
 *
 * 3. Pool: slabs are linked by their own headers, so free objects may be poisoned wholly. Objects
 *    of a new slab are handed out in ascending order, released ones last in, first out: they are
 *    still cached.
 * 4. Fifo: a ring of `cap` places, `len` of them in use from `head` on.
 */
#include "ringbus/mem.h"

#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/slab.h"
#include "ringbus/budget.h"

#define ALIGN 16

static size_t align_up(size_t bytes)
{
    rb_assert(bytes <= SIZE_MAX - ALIGN);
    return (bytes + ALIGN - 1) / ALIGN * ALIGN;
}

void rb_mem_discard(void *ptr, size_t bytes)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE), skip = (page - (uintptr_t)ptr % page) % page;
    if (bytes >= skip + page) {
        (void)madvise((uint8_t *)ptr + skip, (bytes - skip) / page * page, MADV_DONTNEED);
    }
}

bool rb_budget_take(struct rb_budget *budget, uint64_t bytes)
{
    if (budget == NULL) {
        return true;
    }
    if (budget->whole != NULL && !rb_budget_take(budget->whole, bytes)) {
        return false;
    }
    if (budget->of_pages) {
        return rb_budget_take_for_page(budget->pool, bytes);
    }
    uint64_t limit = budget->limit_bytes == 0 ? UINT64_MAX : budget->limit_bytes;
    if ((budget->used_bytes > limit || bytes > limit - budget->used_bytes) &&
        !rb_budget_borrow(budget, bytes)) {
        budget->refused_count++;
        return false;
    }
    budget->used_bytes += bytes;
    return true;
}

void rb_budget_give(struct rb_budget *budget, uint64_t bytes)
{
    if (budget == NULL) {
        return;
    }
    if (budget->of_pages) {
        rb_budget_give_for_page(budget->pool, bytes);
        return;
    }
    for (; budget != NULL; budget = budget->whole) {
        rb_assert(bytes <= budget->used_bytes); /* invariant 1 */
        budget->used_bytes -= bytes;
    }
}

void rb_budget_force(struct rb_budget *budget, uint64_t bytes)
{
    for (; budget != NULL; budget = budget->whole) {
        budget->used_bytes += bytes;
    }
}

void rb_budget_adopt(struct rb_budget *budget, uint64_t bytes)
{
    if (!rb_budget_take(budget, bytes)) {
        rb_budget_force(budget, bytes);
    }
}

void rb_budget_set_whole(struct rb_budget *part, struct rb_budget *whole)
{
    rb_budget_give(part->whole, part->used_bytes);
    rb_budget_adopt(whole, part->used_bytes);
    part->whole = whole;
}

void *rb_alloc(struct rb_budget *budget, size_t bytes)
{
    if (!rb_budget_take(budget, bytes)) {
        return NULL;
    }
    void *ptr = calloc(1, bytes == 0 ? 1 : bytes);
    if (ptr == NULL) {
        rb_budget_give(budget, bytes);
    }
    return ptr;
}

void *rb_alloc_forced(struct rb_budget *budget, size_t bytes)
{
    void *const ptr = rb_alloc(NULL, bytes);
    rb_budget_force(budget, ptr == NULL ? 0 : bytes);
    return ptr;
}

void rb_free(struct rb_budget *budget, void *ptr, size_t bytes)
{
    if (ptr != NULL) {
        free(ptr);
        rb_budget_give(budget, bytes);
    }
}

void rb_slice_free(struct rb_budget *budget, struct rb_slice *owned)
{
    rb_free(budget, (void *)(uintptr_t)owned->ptr, owned->len);
    *owned = (struct rb_slice){ NULL, 0 };
}

bool rb_slice_set(struct rb_budget *budget, struct rb_slice *owned, struct rb_slice text)
{
    uint8_t *copy = text.len == 0 ? NULL : rb_alloc(budget, text.len);
    if (copy != NULL) {
        memcpy(copy, text.ptr, text.len);
    } else if (text.len > 0) {
        return false;
    }
    rb_slice_free(budget, owned);
    *owned = rb_slice_of(copy, text.len);
    return true;
}

void *rb_realloc(struct rb_budget *budget, void *ptr, size_t old_bytes, size_t new_bytes)
{
    rb_assert(ptr != NULL || old_bytes == 0);
    bool grows = new_bytes > old_bytes;
    if (grows && !rb_budget_take(budget, new_bytes - old_bytes)) {
        return NULL;
    }
    void *moved = realloc(ptr, new_bytes == 0 ? 1 : new_bytes);
    if (moved == NULL) {
        if (grows) {
            rb_budget_give(budget, new_bytes - old_bytes);
        }
        return NULL;
    }
    if (!grows) {
        rb_budget_give(budget, old_bytes - new_bytes);
    }
    return moved;
}

bool rb_grow(struct rb_budget *budget, void *items_address, uint32_t *cap, size_t item_bytes,
             uint32_t first)
{
    uint32_t count = *cap == 0 ? first : 2 * *cap;
    void *items;
    memcpy((void *)&items, items_address, sizeof(items));
    items = count <= *cap ? NULL : rb_realloc(budget, items, *cap * item_bytes, count * item_bytes);
    if (items != NULL) {
        memcpy(items_address, (void *)&items, sizeof(items));
        *cap = count;
    }
    return items != NULL;
}

bool rb_grow_to(struct rb_budget *budget, void *items_address, uint32_t *cap, size_t item_bytes,
                uint32_t first, uint32_t index)
{
    while (*cap <= index) {
        uint32_t before = *cap;
        uint8_t *items;
        if (!rb_grow(budget, items_address, cap, item_bytes, first)) {
            return false;
        }
        memcpy((void *)&items, items_address, sizeof(items));
        memset(items + before * item_bytes, 0, (*cap - before) * item_bytes);
    }
    return true;
}

struct arena_block {
    struct arena_block *next;
    size_t cap; /* bytes of data */
    _Alignas(ALIGN) uint8_t data[];
};

struct rb_arena {
    struct arena_block *first;
    size_t block_bytes;
    size_t used_bytes; /* of the first block */
    struct rb_budget *budget;
    size_t charged_bytes;
};

static struct arena_block *create_arena_block(size_t cap)
{
    size_t bytes;
    if (ckd_add(&bytes, sizeof(struct arena_block), cap)) {
        return NULL;
    }
    struct arena_block *block = calloc(1, bytes);
    if (block != NULL) {
        block->cap = cap;
    }
    return block;
}

enum rb_err rb_arena_create(size_t block_bytes, struct rb_arena **ret_arena)
{
    rb_assert(block_bytes > 0);
    struct rb_arena *arena = calloc(1, sizeof(*arena));
    if (arena == NULL) {
        return RB_ERR_MEMORY;
    }
    arena->block_bytes = align_up(block_bytes);
    *ret_arena = arena;
    return RB_OK;
}

void rb_arena_destroy(struct rb_arena *arena)
{
    if (arena == NULL) {
        return;
    }
    struct arena_block *block = arena->first;
    while (block != NULL) {
        struct arena_block *next = block->next;
        free(block);
        block = next;
    }
    rb_budget_give(arena->budget, arena->charged_bytes);
    free(arena);
}

size_t rb_arena_charge(struct rb_arena *arena, struct rb_budget *budget)
{
    rb_assert(arena->budget == NULL);
    arena->budget = budget;
    arena->charged_bytes = sizeof(*arena);
    for (const struct arena_block *block = arena->first; block != NULL; block = block->next) {
        arena->charged_bytes += sizeof(*block) + block->cap;
    }
    rb_budget_force(budget, arena->charged_bytes);
    return arena->charged_bytes;
}

void *rb_arena_take(struct rb_arena *arena, size_t bytes)
{
    size_t needed = align_up(bytes == 0 ? 1 : bytes);
    struct arena_block *first = arena->first;
    if (first != NULL && needed <= first->cap - arena->used_bytes) {
        void *piece = first->data + arena->used_bytes;
        arena->used_bytes += needed;
        return piece;
    }
    bool large = needed > arena->block_bytes;
    struct arena_block *block = create_arena_block(large ? needed : arena->block_bytes);
    if (block == NULL) {
        return NULL;
    }
    if (large && first != NULL) { /* invariant 2 */
        block->next = first->next;
        first->next = block;
    } else {
        block->next = first;
        arena->first = block;
        arena->used_bytes = needed;
    }
    return block->data;
}

char *rb_arena_copy(struct rb_arena *arena, struct rb_slice text)
{
    char *copy = rb_arena_take(arena, text.len + 1);
    if (copy != NULL && text.len > 0) {
        memcpy(copy, text.ptr, text.len);
    }
    return copy;
}

static size_t slab_bytes(const struct rb_pool *pool)
{
    return sizeof(struct rb_slab) + pool->object_bytes * pool->slab_objects;
}

void rb_pool_init(struct rb_pool *pool, struct rb_budget *budget, size_t object_bytes,
                  size_t slab_objects)
{
    rb_assert(object_bytes > 0 && slab_objects > 0);
    size_t rounded = align_up(object_bytes);
    rb_assert(slab_objects <= (SIZE_MAX - sizeof(struct rb_slab)) / rounded);
    *pool = (struct rb_pool){
        .budget = budget,
        .object_bytes = rounded,
        .slab_objects = slab_objects,
    };
}

void rb_pool_deinit(struct rb_pool *pool)
{
    rb_assert(pool->used_count == 0);
    rb_slab_sweep_cancel(&pool->sweep);
    struct rb_slab *slab = pool->slabs;
    while (slab != NULL) {
        struct rb_slab *next = slab->next;
        rb_mem_unpoison(slab, slab_bytes(pool));
        rb_free(pool->budget, slab, slab_bytes(pool));
        slab = next;
    }
    pool->slabs = pool->free = NULL;
    pool->total_count = 0;
}

static bool add_slab(struct rb_pool *pool, struct rb_slab *slab)
{
    if (slab == NULL) {
        return false;
    }
    *slab = (struct rb_slab){ .next = pool->slabs, .bytes = slab_bytes(pool) };
    pool->full_count = pool->used_count;
    pool->slabs = slab;
    for (size_t i = pool->slab_objects; i > 0; i--) {
        void *object = (uint8_t *)(slab + 1) + (i - 1) * pool->object_bytes;
        *(void **)object = pool->free;
        pool->free = object;
        rb_mem_poison(object, pool->object_bytes);
    }
    pool->total_count += pool->slab_objects;
    return true;
}

bool rb_pool_grow(struct rb_pool *pool)
{
    return add_slab(pool, rb_alloc(pool->budget, slab_bytes(pool)));
}

void *rb_pool_acquire_forced(struct rb_pool *pool)
{
    return pool->free != NULL || add_slab(pool, rb_alloc_forced(pool->budget, slab_bytes(pool)))
               ? rb_pool_acquire(pool)
               : NULL;
}

bool rb_pool_trim(struct rb_pool *pool, uint32_t steps)
{
    if (pool->sweep == NULL && rb_slab_sweep_pays(pool->used_count, pool->full_count)) {
        pool->full_count = pool->used_count;
        pool->sweep = rb_slab_sweep_begin(
            &(struct rb_slab_owner){ .budget = pool->budget,
                                     .slabs = &pool->slabs,
                                     .slab_count = pool->total_count / pool->slab_objects,
                                     .slab_bytes_max = slab_bytes(pool),
                                     .free = &pool->free,
                                     .list_count = 1,
                                     .step_bytes = pool->object_bytes });
    }
    pool->total_count -=
        rb_slab_sweep_some(&pool->sweep, steps) / slab_bytes(pool) * pool->slab_objects;
    return pool->sweep != NULL;
}
