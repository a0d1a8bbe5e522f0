/* block.c - large blocks of memory, kept for a moment for the next user (mem.h).
 *
 * The allocator maps and unmaps each large block, and the faults of its pages cost several times as
 * much as copying a message into it. One shard often takes a block that another one gives, so the
 * process has one list. Its lock costs little beside the copy. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/list.h"
#include "ringbus/mem.h"

#define KEPT_BYTES_MAX (64u << 20)
#define TRIM_BYTES_MAX (4u << 20) /* at a time */
#define ROUND_NS UINT64_C(1000000000)
#define TRIM_PAUSE_NS 1000000

/** The beginning of a block that is kept. */
struct cached_block {
    struct rb_list link;
    size_t bytes;
    uint64_t round;            /* in which it was given */
    struct cached_block *next; /* once it is dropped */
};

static struct {
    pthread_mutex_t lock;
    struct rb_list blocks; /* the newest first */
    _Atomic size_t bytes;
    _Atomic uint64_t trim_ns;
    uint64_t round, round_end_ns, bytes_max;
} cache = { .lock = PTHREAD_MUTEX_INITIALIZER,
            .blocks = { &cache.blocks, &cache.blocks },
            .bytes_max = KEPT_BYTES_MAX };

/* Eight sizes for each power of two. */
static size_t round_up(size_t bytes)
{
    size_t step = (size_t)1 << (60 - __builtin_clzll(bytes));
    return (bytes + step - 1) & ~(step - 1);
}

static void *unlink_kept(struct cached_block *kept)
{
    rb_list_remove(&kept->link);
    cache.bytes -= kept->bytes;
    rb_mem_unpoison(kept, kept->bytes);
    return kept;
}

static struct cached_block *oldest(void)
{
    return rb_list_empty(&cache.blocks)
               ? NULL
               : RB_CONTAINER(cache.blocks.prev, struct cached_block, link);
}

static void drop_oldest(struct cached_block **dropped)
{
    struct cached_block *kept = unlink_kept(oldest());
    kept->next = *dropped;
    *dropped = kept;
}

/* Freeing unmaps the pages, and other shards must not wait for that. */
static void unlock_and_free(struct cached_block *dropped)
{
    (void)pthread_mutex_unlock(&cache.lock);
    for (struct cached_block *next; dropped != NULL; dropped = next) {
        next = dropped->next;
        free(dropped);
    }
}

void *rb_block_take(size_t bytes)
{
    if (!rb_block_is_large(bytes)) {
        return malloc(bytes);
    }
    size_t rounded = round_up(bytes);
    void *block = NULL;
    (void)pthread_mutex_lock(&cache.lock);
    RB_LIST_EACH (struct cached_block, kept, &cache.blocks, link) {
        if (kept->bytes == rounded) {
            block = unlink_kept(kept);
            break;
        }
    }
    (void)pthread_mutex_unlock(&cache.lock);
    if (block == NULL && posix_memalign(&block, RB_BLOCK_ALIGN, rounded) != 0) {
        return NULL;
    }
    rb_mem_poison((uint8_t *)block + bytes, rounded - bytes);
    return block;
}

void rb_block_give(void *block, size_t bytes)
{
    if (block == NULL || !rb_block_is_large(bytes)) {
        free(block);
        return;
    }
    struct cached_block *kept = block;
    kept->bytes = round_up(bytes);
    rb_mem_poison(kept + 1, kept->bytes - sizeof(*kept));
    (void)pthread_mutex_lock(&cache.lock);
    kept->round = cache.round;
    rb_list_prepend(&cache.blocks, &kept->link);
    cache.bytes += kept->bytes;
    struct cached_block *surplus = NULL;
    while (cache.bytes > cache.bytes_max) {
        drop_oldest(&surplus);
    }
    unlock_and_free(surplus);
}

int64_t rb_block_trim(uint64_t now_ns)
{
    if (cache.bytes == 0) {
        return -1;
    }
    uint64_t trim_ns = cache.trim_ns;
    if (now_ns < trim_ns) {
        return (int64_t)(trim_ns - now_ns);
    }
    (void)pthread_mutex_lock(&cache.lock);
    if (now_ns >= cache.round_end_ns) {
        cache.round++;
        cache.round_end_ns = now_ns + ROUND_NS;
    }
    size_t freed = 0;
    struct cached_block *surplus = NULL;
    for (const struct cached_block *kept;
         freed < TRIM_BYTES_MAX && (kept = oldest()) != NULL && kept->round + 1 < cache.round;) {
        freed += kept->bytes;
        drop_oldest(&surplus);
    }
    trim_ns = freed < TRIM_BYTES_MAX ? cache.round_end_ns : now_ns + TRIM_PAUSE_NS;
    cache.trim_ns = trim_ns;
    unlock_and_free(surplus);
    return (int64_t)(trim_ns - now_ns);
}

void rb_block_keep_at_most(uint64_t bytes)
{
    (void)pthread_mutex_lock(&cache.lock);
    cache.bytes_max = bytes < KEPT_BYTES_MAX ? bytes : KEPT_BYTES_MAX;
    (void)pthread_mutex_unlock(&cache.lock);
}

void rb_block_free_kept(void)
{
    struct cached_block *surplus = NULL;
    (void)pthread_mutex_lock(&cache.lock);
    while (oldest() != NULL) {
        drop_oldest(&surplus);
    }
    unlock_and_free(surplus);
}

size_t rb_block_kept_bytes(void)
{
    return cache.bytes;
}
