/* memory.c - lwIP's memory, from pools that count against the budget of the thread's shard.
 *
 * It stands in for lwIP's memp.c, whose counters cannot be thread-local. Objects of one type have a
 * pool; other blocks have their class of size in front. At the end all of them are back, or the
 * pools' assertions say so.
 */
#include "lwip/etharp.h"
#include "lwip/memp.h"
#include "lwip/mld6.h"
#include "lwip/priv/nd6_priv.h"
#include "lwip/priv/tcp_priv.h"
#include "ringbus/check.h"
#include "transport/dpdk/stack.h"

#define CLASS_COUNT 9 /* up to 16 KiB: more than the longest frame */
#define CLASS_FIRST_BYTES 64
#define SLAB_BYTES 65536
#define BLOCK_HEAD_BYTES 8

static const size_t type_bytes[MEMP_MAX] = {
#define LWIP_MEMPOOL(name, count, bytes, text) LWIP_MEM_ALIGN_SIZE(bytes),
#include "lwip/priv/memp_std.h"
};

static _Thread_local struct rb_pool types[MEMP_MAX], classes[CLASS_COUNT];

void *memp_malloc(memp_t type)
{
    /* lwIP 2.1 leaves this limit to its own pools. */
    const bool full = type == MEMP_ND6_QUEUE && types[type].used_count >= MEMP_NUM_ND6_QUEUE;
    return full ? NULL : rb_pool_acquire(&types[type]);
}

void memp_free(memp_t type, void *mem)
{
    if (mem != NULL) {
        rb_pool_release(&types[type], mem);
    }
}

void *rb_lwip_alloc(size_t bytes)
{
    uint32_t index = 0;
    while (bytes + BLOCK_HEAD_BYTES > (size_t)CLASS_FIRST_BYTES << index) {
        index++;
    }
    rb_assert(index < CLASS_COUNT);
    uint8_t *block = rb_pool_acquire(&classes[index]);
    if (block == NULL) {
        return NULL;
    }
    *(uint64_t *)block = index;
    return block + BLOCK_HEAD_BYTES;
}

void rb_lwip_free(void *memory)
{
    uint8_t *block = (uint8_t *)memory - BLOCK_HEAD_BYTES;
    uint64_t index = *(uint64_t *)block;
    rb_assert(index < CLASS_COUNT);
    rb_pool_release(&classes[index], block);
}

void rb_dpdk_memory_count(struct rb_port_stats *stats)
{
    stats->segments_used = (uint32_t)types[MEMP_TCP_SEG].used_count;
    stats->pbufs_used += (uint32_t)types[MEMP_PBUF].used_count;
    for (uint32_t i = 0; i < CLASS_COUNT; i++) {
        stats->pbufs_used += (uint32_t)classes[i].used_count;
    }
}

static void init_pool(struct rb_pool *pool, struct rb_budget *budget, size_t bytes)
{
    rb_pool_init(pool, budget, bytes, bytes < SLAB_BYTES ? SLAB_BYTES / bytes : 1);
}

void rb_dpdk_memory_start(struct rb_budget *budget)
{
    for (uint32_t i = 0; i < MEMP_MAX; i++) {
        init_pool(&types[i], budget, type_bytes[i]);
    }
    for (uint32_t i = 0; i < CLASS_COUNT; i++) {
        init_pool(&classes[i], budget, (size_t)CLASS_FIRST_BYTES << i);
    }
}

void rb_dpdk_memory_stop(void)
{
    for (uint32_t i = 0; i < MEMP_MAX; i++) {
        rb_pool_deinit(&types[i]);
    }
    for (uint32_t i = 0; i < CLASS_COUNT; i++) {
        rb_pool_deinit(&classes[i]);
    }
}
