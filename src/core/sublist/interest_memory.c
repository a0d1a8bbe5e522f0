/* interest_memory.c - the memory of the interest tables: whose budget counts it, and when it is freed.
 *
 * 1. The shard that takes a block counts it. One that frees more than it has counted leaves the
 *    rest in `spare_bytes`, by which the others lower their counts.
 * 2. Removed blocks wait in batches. Closing a batch raises the epoch, so a reader that has begun
 *    since can hold none of its blocks.
 */
#include "core/sublist/interest_inside.h"

#include <stdlib.h>

#define BATCH_BLOCKS 124
#define LARGE_BYTES 4096 /* such a block does not wait for others */

struct rb_removed {
    struct rb_removed *next;
    uint64_t epoch;
    uint32_t count;
    void *blocks[BATCH_BLOCKS];
};

void rb_interest_user_init(struct rb_interest_user *user, struct rb_interest_common *common,
                           struct rb_budget *budget, uint32_t shard)
{
    *user = (struct rb_interest_user){ .common = common, .budget = budget, .shard = shard };
    uint32_t count = atomic_load(&common->user_count);
    while (count <= shard &&
           !atomic_compare_exchange_weak(&common->user_count, &count, shard + 1)) {
    }
}

void rb_interest_read_begin(struct rb_interest_user *user)
{
    struct rb_interest_common *common = user->common;
    if (user->read_depth++ == 0) {
        atomic_store(&common->readers[user->shard].epoch, atomic_load(&common->epoch) + 1);
    }
}

void rb_interest_read_end(struct rb_interest_user *user)
{
    if (--user->read_depth == 0) {
        atomic_store_explicit(&user->common->readers[user->shard].epoch, 0, memory_order_release);
    }
}

void *rb_interest_take(struct rb_interest_user *user, size_t bytes, bool forced)
{
    if (forced) {
        rb_budget_force(user->budget, bytes);
    } else if (!rb_budget_take(user->budget, bytes)) {
        return NULL;
    }
    void *block = calloc(1, bytes);
    rb_assert(block != NULL || !forced);
    if (block == NULL) {
        rb_budget_give(user->budget, bytes);
        return NULL;
    }
    user->held_bytes += bytes;
    return block;
}

/* Lowers the shard's count by at most `bytes`; returns the rest. */
static uint64_t release(struct rb_interest_user *user, uint64_t bytes)
{
    const uint64_t own = bytes < user->held_bytes ? bytes : user->held_bytes;
    rb_budget_give(user->budget, own);
    user->held_bytes -= own;
    return bytes - own;
}

static void close_batch(struct rb_interest_user *user)
{
    struct rb_removed *batch = user->open;
    batch->epoch = atomic_fetch_add(&user->common->epoch, 1) + 1;
    *(user->oldest == NULL ? &user->oldest : &user->newest->next) = batch;
    user->newest = batch;
    user->open = NULL;
}

/* Invariant 2. */
static void free_batches(struct rb_interest_user *user)
{
    const struct rb_interest_common *common = user->common;
    uint64_t first = UINT64_MAX;
    for (uint32_t i = atomic_load(&common->user_count); i-- > 0;) {
        const uint64_t epoch = atomic_load(&common->readers[i].epoch);
        first = epoch != 0 && epoch < first ? epoch : first;
    }
    while (user->oldest != NULL && user->oldest->epoch < first) {
        struct rb_removed *batch = user->oldest;
        user->oldest = batch->next;
        for (uint32_t i = 0; i < batch->count; i++) {
            free(batch->blocks[i]);
        }
        free(batch);
    }
}

void rb_interest_give(struct rb_interest_user *user, void *block, size_t bytes)
{
    const uint64_t rest = release(user, bytes);
    if (rest > 0) {
        atomic_fetch_add(&user->common->spare_bytes, rest);
    }
    if (user->open == NULL) {
        user->open = calloc(1, sizeof(*user->open));
        rb_assert(user->open != NULL);
    }
    user->open->blocks[user->open->count++] = block;
    if (user->open->count == BATCH_BLOCKS || bytes >= LARGE_BYTES) {
        close_batch(user);
    }
}

void rb_interest_user_tidy(struct rb_interest_user *user)
{
    struct rb_interest_common *common = user->common;
    if (user->held_bytes > 0 && atomic_load(&common->spare_bytes) > 0) {
        atomic_fetch_add(&common->spare_bytes,
                         release(user, atomic_exchange(&common->spare_bytes, 0)));
    }
    if (user->oldest != NULL) {
        free_batches(user);
    }
}

void rb_interest_user_deinit(struct rb_interest_user *user)
{
    if (user->open != NULL) {
        close_batch(user);
    }
    while (user->oldest != NULL) {
        free_batches(user);
    }
    (void)release(user, user->held_bytes);
}
