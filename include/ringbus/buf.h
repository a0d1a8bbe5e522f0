/* buf.h - counted blocks of bytes from a shard's own pool. Counts are plain: one owner thread. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "ringbus/check.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_bufpool;

/** Puts the data of a large block on a cache line. On some processors the kernel copies unaligned data much more slowly. */
#define RB_BUF_HEAD_BYTES 64

/** Bytes that several threads can read. The last one to release its count frees them. */
struct rb_common {
    _Atomic uint32_t ref_count;
    size_t bytes;
    uint8_t unused[RB_BUF_HEAD_BYTES - 16];
    _Alignas(16) uint8_t data[];
};

/** A counted block of `cap` bytes. `len` is the owner's to use. */
struct rb_buf {
    struct rb_bufpool *pool;
    struct rb_buf *next; /* free list, or the owner's chain */
    uint32_t ref_count;
    uint32_t len, cap;
    uint32_t class_index;     /* RB_BUF_CLASSES: not pooled; RB_BUF_COMMON */
    uint8_t *data;            /* behind this struct, or in `common` */
    struct rb_common *common; /* of RB_BUF_COMMON, with a count */
};

#define RB_BUF_CLASSES 4 /* 1 KiB, 4 KiB, 32 KiB, 132 KiB; larger ones come from the allocator */
#define RB_BUF_COMMON (RB_BUF_CLASSES + 1)

struct rb_bufpool {
    struct rb_budget *budget;
    /** This pool makes only the blocks that `first` refuses. May be NULL. */
    struct rb_bufpool *first;
    struct rb_buf *free[RB_BUF_CLASSES];
    uint32_t free_count[RB_BUF_CLASSES];
    uint32_t free_count_max[RB_BUF_CLASSES]; /* above it a released block goes to the allocator */
    uint64_t used_count;                     /* blocks with a count */
    uint64_t used_bytes;                     /* their `cap`s */
};

void rb_bufpool_init(struct rb_bufpool *pool, struct rb_budget *budget);
/** Frees the cached blocks; asserts that none is held. */
void rb_bufpool_deinit(struct rb_bufpool *pool);
/** Frees cached blocks beyond `keep_bytes` in all; called when a shard goes idle. */
void rb_bufpool_trim(struct rb_bufpool *pool, uint64_t keep_bytes);

/** One count, len 0, cap >= `cap_min`. NULL when the budget is spent even without cached blocks. */
struct rb_buf *rb_buf_acquire(struct rb_bufpool *pool, uint32_t cap_min);
/** Takes a block whose last count has gone; for rb_buf_release only. */
void rb_buf_free(struct rb_buf *buf);

static inline void rb_buf_hold(struct rb_buf *buf)
{
    rb_assert_slow(buf->ref_count > 0);
    buf->ref_count++;
}

static inline void rb_buf_release(struct rb_buf *buf)
{
    rb_assert_slow(buf->ref_count > 0);
    if (--buf->ref_count == 0) {
        rb_buf_free(buf);
    }
}

/**
 * Takes a block with one count out of its pool, for another thread. That thread's pool adopts the
 * block, or rb_buf_free_exported frees it.
 */
void rb_buf_export(struct rb_buf *buf);
/** Makes an exported block one of `pool`'s, counted even beyond the budget: the memory is there. */
void rb_buf_adopt(struct rb_bufpool *pool, struct rb_buf *buf);
void rb_buf_free_exported(struct rb_buf *buf);

/** One count; no budget counts it. NULL: no memory. */
struct rb_common *rb_common_create(size_t bytes);
void rb_common_release(struct rb_common *common);
/** For one who has a count. False: nobody else has, and the bytes may be written. */
static inline bool rb_common_is_shared(struct rb_common *common)
{
    return atomic_load_explicit(&common->ref_count, memory_order_acquire) > 1;
}

/**
 * A block for `bytes`, which lie in `common`; it adds a count. The pool counts the block as if it
 * were a copy. One count. NULL as rb_buf_acquire.
 */
struct rb_buf *rb_buf_refer(struct rb_bufpool *pool, struct rb_common *common,
                            struct rb_slice bytes);
/**
 * A copy of `bytes` that several threads can read: each has a block of its own that refers to it, and the last one frees it. The pool of
 * each counts it as if it were a copy. One count. NULL as rb_buf_acquire.
 */
struct rb_buf *rb_buf_common(struct rb_bufpool *pool, struct rb_slice bytes);
/** An exported block with the same bytes as `buf`, which is of class RB_BUF_COMMON, for another thread. NULL: no memory. */
struct rb_buf *rb_buf_export_common(const struct rb_buf *buf);
