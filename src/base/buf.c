/* buf.c - counted blocks of bytes in four sizes, cached per shard.
 *
 * 1. The budget counts every block that exists, held or cached; used_count and used_bytes count
 *    those held.
 * 2. A free list of a class keeps at most free_count_max blocks; what is released beyond goes to
 *    the allocator, so a burst of large payloads does not stay.
 * 3. When the budget has no room, cached blocks are freed before a new one is refused.
 * 4. Blocks above the largest class are exact and not cached here (class_index is RB_BUF_CLASSES).
 *    While memory is short, so are new ones that would leave most of a large class unused.
 * 5. The data of a cached block is poisoned in sanitizer builds.
 * 6. Blocks of class RB_BUF_COMMON are only a head; their bytes lie in a struct rb_common, which counts these heads.
 */
#include "ringbus/buf.h"

#include <stdlib.h>

#include "ringbus/budget.h"
#include "ringbus/check.h"

/* The largest takes a chunk of an object, 128 KiB, with the line before it. */
static const uint32_t class_caps[RB_BUF_CLASSES] = { 1024, 4096, 32768, 132 << 10 };
static const uint32_t free_count_defaults[RB_BUF_CLASSES] = { 256, 256, 128, 16 };
/* With a lower floor the free lists are shorter: an idle shard must not hold what others need. */
#define FULL_FLOOR_BYTES (UINT64_C(32) << 20)

_Static_assert(sizeof(struct rb_buf) <= RB_BUF_HEAD_BYTES, "the bytes lie behind it");

static uint64_t block_bytes(uint32_t cap)
{
    return RB_BUF_HEAD_BYTES + (uint64_t)cap;
}

static uint32_t class_for(uint32_t cap_min)
{
    uint32_t class_index = 0;
    while (class_index < RB_BUF_CLASSES && class_caps[class_index] < cap_min) {
        class_index++;
    }
    return class_index;
}

void rb_bufpool_init(struct rb_bufpool *pool, struct rb_budget *budget)
{
    *pool = (struct rb_bufpool){ .budget = budget };
    const bool small =
        budget != NULL && budget->pool != NULL && budget->pool->floor_bytes < FULL_FLOOR_BYTES;
    const uint64_t floor = small ? budget->pool->floor_bytes : FULL_FLOOR_BYTES;
    for (uint32_t i = 0; i < RB_BUF_CLASSES; i++) {
        pool->free_count_max[i] = (uint32_t)(free_count_defaults[i] * floor / FULL_FLOOR_BYTES);
    }
}

void rb_bufpool_deinit(struct rb_bufpool *pool)
{
    rb_assert(pool->used_count == 0 && pool->used_bytes == 0);
    rb_bufpool_trim(pool, 0);
}

static struct rb_buf *pop_free(struct rb_bufpool *pool, uint32_t class_index)
{
    struct rb_buf *buf = pool->free[class_index];
    pool->free[class_index] = buf->next;
    pool->free_count[class_index]--;
    rb_mem_unpoison(buf->data, buf->cap);
    return buf;
}

/* Of a block that is in no pool. */
static void free_memory(struct rb_buf *buf)
{
    if (buf->class_index == RB_BUF_COMMON) {
        rb_common_release(buf->common);
        free(buf);
    } else {
        rb_block_give(buf, block_bytes(buf->cap));
    }
}

static void destroy_block(struct rb_bufpool *pool, struct rb_buf *buf)
{
    uint64_t bytes = block_bytes(buf->cap);
    free_memory(buf);
    rb_budget_give(pool->budget, bytes);
}

void rb_bufpool_trim(struct rb_bufpool *pool, uint64_t keep_bytes)
{
    uint64_t cached_bytes = 0;
    for (uint32_t i = 0; i < RB_BUF_CLASSES; i++) {
        cached_bytes += pool->free_count[i] * block_bytes(class_caps[i]);
    }
    for (uint32_t i = RB_BUF_CLASSES; i > 0; i--) { /* the largest first: they give most back */
        while (cached_bytes > keep_bytes && pool->free[i - 1] != NULL) {
            destroy_block(pool, pop_free(pool, i - 1));
            cached_bytes -= block_bytes(class_caps[i - 1]);
        }
    }
}

/* Invariant 3. */
static bool take_budget(struct rb_bufpool *pool, uint64_t bytes)
{
    struct rb_budget *budget = pool->budget;
    if (budget != NULL && budget->limit_bytes != 0 && bytes > rb_budget_left(budget)) {
        rb_bufpool_trim(pool, 0);
    }
    return rb_budget_take(budget, bytes);
}

/* A new block, uninitialised but for its fixed fields. */
static struct rb_buf *create_block(struct rb_bufpool *pool, uint32_t class_index, uint32_t cap)
{
    uint64_t bytes = block_bytes(cap);
    if (!take_budget(pool, bytes)) {
        return NULL;
    }
    struct rb_buf *buf = rb_block_take(bytes);
    if (buf == NULL) {
        rb_budget_give(pool->budget, bytes);
        return NULL;
    }
    buf->pool = pool;
    buf->cap = cap;
    buf->class_index = class_index;
    buf->data = (uint8_t *)buf + RB_BUF_HEAD_BYTES;
    return buf;
}

/* Invariant 4. */
static bool wastes_short_memory(const struct rb_budget *budget, uint32_t class_index,
                                uint32_t cap_min)
{
    return class_index < RB_BUF_CLASSES && cap_min > class_caps[1] &&
           cap_min < class_caps[class_index] / 2 && budget != NULL && budget->pool != NULL &&
           rb_budget_is_short(budget, 2);
}

struct rb_buf *rb_buf_acquire(struct rb_bufpool *pool, uint32_t cap_min)
{
    uint32_t class_index = class_for(cap_min);
    struct rb_buf *buf;
    if (class_index < RB_BUF_CLASSES && pool->free[class_index] != NULL) {
        buf = pop_free(pool, class_index);
    } else if (pool->first != NULL && (buf = rb_buf_acquire(pool->first, cap_min)) != NULL) {
        return buf;
    } else {
        class_index =
            wastes_short_memory(pool->budget, class_index, cap_min) ? RB_BUF_CLASSES : class_index;
        uint32_t cap = class_index < RB_BUF_CLASSES ? class_caps[class_index] : cap_min;
        buf = create_block(pool, class_index, cap);
        if (buf == NULL) {
            return NULL;
        }
    }
    buf->next = NULL;
    buf->ref_count = 1;
    buf->len = 0;
    pool->used_count++;
    pool->used_bytes += buf->cap;
    return buf;
}

void rb_buf_free(struct rb_buf *buf)
{
    struct rb_bufpool *pool = buf->pool;
    uint32_t class_index = buf->class_index;
    rb_assert(buf->ref_count == 0 && pool->used_count > 0);
    pool->used_count--;
    pool->used_bytes -= buf->cap;
    if (class_index >= RB_BUF_CLASSES ||
        pool->free_count[class_index] >= pool->free_count_max[class_index]) {
        destroy_block(pool, buf);
        return;
    }
    buf->next = pool->free[class_index];
    pool->free[class_index] = buf;
    pool->free_count[class_index]++;
    rb_mem_poison(buf->data, buf->cap);
}

void rb_buf_export(struct rb_buf *buf)
{
    struct rb_bufpool *pool = buf->pool;
    rb_assert(buf->ref_count == 1 && pool->used_count > 0);
    pool->used_count--;
    pool->used_bytes -= buf->cap;
    rb_budget_give(pool->budget, block_bytes(buf->cap));
    buf->pool = NULL;
}

void rb_buf_adopt(struct rb_bufpool *pool, struct rb_buf *buf)
{
    rb_assert(buf->pool == NULL && buf->ref_count == 1);
    if (pool->budget != NULL) {
        pool->budget->used_bytes += block_bytes(buf->cap); /* it is here, whatever the limit says */
    }
    pool->used_count++;
    pool->used_bytes += buf->cap;
    buf->pool = pool;
}

void rb_buf_free_exported(struct rb_buf *buf)
{
    rb_assert(buf->pool == NULL);
    free_memory(buf);
}

struct rb_common *rb_common_create(size_t bytes)
{
    struct rb_common *common = rb_block_take(sizeof(*common) + bytes);
    if (common != NULL) {
        atomic_init(&common->ref_count, 1);
        common->bytes = bytes;
    }
    return common;
}

void rb_common_release(struct rb_common *common)
{
    if (atomic_fetch_sub_explicit(&common->ref_count, 1, memory_order_acq_rel) == 1) {
        rb_block_give(common, sizeof(*common) + common->bytes);
    }
}

/* A head for `bytes` of `common`, in no pool; NULL: no memory, and `common` has no further count. */
static struct rb_buf *make_head(struct rb_common *common, struct rb_slice bytes)
{
    struct rb_buf *buf = malloc(sizeof(*buf));
    if (buf == NULL) {
        return NULL;
    }
    *buf = (struct rb_buf){ .ref_count = 1,
                            .len = (uint32_t)bytes.len,
                            .cap = (uint32_t)bytes.len,
                            .class_index = RB_BUF_COMMON,
                            .data = common->data + (bytes.ptr - common->data),
                            .common = common };
    atomic_fetch_add_explicit(&common->ref_count, 1, memory_order_relaxed);
    return buf;
}

struct rb_buf *rb_buf_refer(struct rb_bufpool *pool, struct rb_common *common,
                            struct rb_slice bytes)
{
    uint64_t need = block_bytes((uint32_t)bytes.len);
    if (!take_budget(pool, need)) {
        return NULL;
    }
    struct rb_buf *buf = make_head(common, bytes);
    if (buf == NULL) {
        rb_budget_give(pool->budget, need);
        return NULL;
    }
    buf->pool = pool;
    pool->used_count++;
    pool->used_bytes += buf->cap;
    return buf;
}

struct rb_buf *rb_buf_common(struct rb_bufpool *pool, struct rb_slice bytes)
{
    struct rb_common *common = rb_common_create(bytes.len);
    if (common == NULL) {
        return NULL;
    }
    struct rb_buf *buf = rb_buf_refer(pool, common, rb_slice_of(common->data, bytes.len));
    if (buf != NULL) {
        memcpy(buf->data, bytes.ptr, bytes.len);
    }
    rb_common_release(common);
    return buf;
}

struct rb_buf *rb_buf_export_common(const struct rb_buf *buf)
{
    rb_assert(buf->class_index == RB_BUF_COMMON);
    return make_head(buf->common, rb_slice_of(buf->data, buf->cap));
}
