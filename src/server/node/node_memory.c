/* node_memory.c - the node's memory budget, and the thread that fits it to the machine.
 *
 * The kernel cannot reclaim the caches of the shards. So while they hold anything, this thread reads
 * how much memory is available, the more often the less there is, and sets their limit. It also has
 * the C library return freed memory that other shards need: each thread has an arena of its own.
 * A container's limit can change without notice, so the thread reads that at least every two seconds.
 */
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
#endif

#include "base/number.h"
#include "base/machine.h"
#include "base/thread.h"
#include "server/node/node_inside.h"

#define BYTES_PER_NS 4       /* how fast another program may take memory */
#define KEPT_BLOCK_PARTS 16u /* of the budget, which does not count them */
/* The history of streams and consumers takes this part of the budget, beside it. */
#define TRENDS_PARTS 256u
#define TRENDS_BYTES_MAX (UINT64_C(32) << 20)
#define UNCOUNTED_BYTES (UINT64_C(48) << 20)
#define SHARD_UNCOUNTED_BYTES (UINT64_C(6) << 20) /* of a busy one: rings, buffers, mail */
#define BUDGET_BYTES_MIN (UINT64_C(1) << 20)
#define PERIOD_MIN_NS INT64_C(20000000)
#define PERIOD_MAX_NS INT64_C(1000000000)

/* Returns 3/4 of the memory that the budget can count. The rest is for the program, thread stacks
 * and the kernel's buffers, which a container counts too. The default number of shards follows the
 * budget; a configured one lowers it. */
static uint64_t budget_for(struct rb_log *log, uint64_t memory, uint32_t configured_shards)
{
    const uint64_t of_shards = configured_shards * SHARD_UNCOUNTED_BYTES;
    const uint64_t uncounted = rb_max(rb_min(memory / 4, UNCOUNTED_BYTES), of_shards);
    if (of_shards > memory / 2) {
        rb_log_wrn(log,
                   "%u busy shards need %llu MiB beside memory_budget, and the server has %llu "
                   "MiB: lower \"shards\", or the system may kill the server",
                   configured_shards, (unsigned long long)(of_shards >> 20),
                   (unsigned long long)(memory >> 20));
    }
    return rb_max((memory - rb_min(uncounted, memory / 2)) / 4 * 3, BUDGET_BYTES_MIN);
}

uint64_t rb_node_default_budget(struct rb_log *log, uint32_t configured_shards)
{
    return budget_for(log, rb_machine_memory(""), configured_shards);
}

/* False: the shards have yet to take their part. */
static bool follow_limit(struct node_memory *memory)
{
    struct rb_budget_pool *const pool = &memory->pool;
    const uint64_t bytes = rb_machine_memory("");
    if (bytes != pool->memory_bytes) {
        pool->memory_bytes = bytes;
        if (!memory->is_configured) { /* the number of shards stays */
            memory->budget_bytes = budget_for(memory->log, bytes, pool->options.shard_count);
            rb_block_keep_at_most(memory->budget_bytes / KEPT_BLOCK_PARTS);
        }
        rb_log_inf(memory->log, "The server has %llu MiB of memory now, and a budget of %llu MiB",
                   (unsigned long long)(bytes >> 20),
                   (unsigned long long)(memory->budget_bytes >> 20));
        for (uint32_t i = 0; i < pool->options.shard_count; i++) {
            rb_budget_wake(pool, i);
        }
    }
    return rb_budget_pool_resize(pool, memory->budget_bytes);
}

/* Returns the time until the next look. */
static int64_t look(struct rb_budget_pool *pool)
{
#ifdef __GLIBC__
    if (rb_budget_pool_take_trim(pool)) {
        (void)malloc_trim(0);
    }
#else
    (void)rb_budget_pool_take_trim(pool);
#endif
    const int64_t spare = rb_machine_spare("");
    rb_budget_pool_allow(pool, spare > 0 ? spare / 2 : spare); /* other servers see the same */
    const int64_t period_ns = spare / BYTES_PER_NS;
    return period_ns < PERIOD_MIN_NS   ? PERIOD_MIN_NS
           : period_ns > PERIOD_MAX_NS ? PERIOD_MAX_NS
                                       : period_ns;
}

static void *watch(void *arg)
{
    struct node_memory *const memory = arg;
    (void)pthread_setname_np(pthread_self(), "memory");
    pthread_mutex_lock(&memory->lock);
    for (bool settled = true; !memory->ends;) {
        if (rb_budget_pool_rests(&memory->pool) && settled && !memory->asked) {
            const struct timespec next = rb_cond_deadline(PERIOD_MAX_NS);
            (void)pthread_cond_timedwait(&memory->changed, &memory->lock, &next);
        }
        memory->asked = false;
        /* Also if the caches are empty again: the limit that emptied them may be out of date. */
        pthread_mutex_unlock(&memory->lock);
        settled = follow_limit(memory);
        const int64_t period_ns = look(&memory->pool);
        const struct timespec until = rb_cond_deadline(settled ? period_ns : PERIOD_MIN_NS);
        pthread_mutex_lock(&memory->lock);
        if (!memory->ends) {
            (void)pthread_cond_timedwait(&memory->changed, &memory->lock, &until);
        }
    }
    pthread_mutex_unlock(&memory->lock);
    return NULL;
}

void rb_node_memory_look(struct node_memory *memory)
{
    pthread_mutex_lock(&memory->lock);
    memory->asked = true;
    pthread_cond_signal(&memory->changed);
    pthread_mutex_unlock(&memory->lock);
}

static void notify(void *ctx)
{
    rb_node_memory_look(((struct rb_node *)ctx)->memory);
}

enum rb_err rb_node_memory_create(struct rb_node *node, uint64_t budget_bytes)
{
    struct node_memory *const memory = aligned_alloc(_Alignof(struct node_memory), sizeof(*memory));
    if (memory == NULL) {
        return RB_ERR_MEMORY;
    }
    const struct rb_budget_pool_options options = { .total_bytes = budget_bytes,
                                                    .shard_count = node->shared.shard_count,
                                                    .wake = node->shared.wake,
                                                    .notify = notify,
                                                    .ctx = node,
                                                    .shortages = &node->shortages };
    rb_budget_pool_init(&memory->pool, &options);
    rb_block_keep_at_most(budget_bytes / KEPT_BLOCK_PARTS);
    (void)pthread_mutex_init(&memory->lock, NULL);
    rb_cond_init(&memory->changed);
    memory->ends = memory->asked = false;
    memory->log = node->log;
    memory->is_configured = node->current->config.memory_budget_bytes != 0;
    memory->budget_bytes = budget_bytes;
    memory->pool.memory_bytes = rb_machine_memory("");
    node->memory = memory;
    node->trends = rb_trends_create(rb_min(budget_bytes / TRENDS_PARTS, TRENDS_BYTES_MAX));
    memory->watches = rb_thread_start(&memory->thread, watch, memory);
    return !memory->watches ? RB_ERR_LIMIT : node->trends == NULL ? RB_ERR_MEMORY : RB_OK;
}

struct rb_trends *rb_node_trends(struct rb_node *node)
{
    return node->trends;
}

struct rb_budget *rb_node_page_budget(struct rb_node *node)
{
    return &node->memory->pool.pages;
}

void rb_node_memory_stop(struct node_memory *memory)
{
    if (memory != NULL && memory->watches) {
        pthread_mutex_lock(&memory->lock);
        memory->ends = true;
        pthread_cond_signal(&memory->changed);
        pthread_mutex_unlock(&memory->lock);
        (void)pthread_join(memory->thread, NULL);
    }
}

void rb_node_memory_destroy(struct node_memory *memory)
{
    if (memory != NULL) {
        (void)pthread_mutex_destroy(&memory->lock);
        (void)pthread_cond_destroy(&memory->changed);
        free(memory);
    }
}
