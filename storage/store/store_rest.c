/* store_rest.c - lets small stores that nobody uses rest (storage/index/rest.h).
 *
 *   every ROUND_NS: each store in turn --index unused since the round before--> its page rests,
 *                                                                                and its open block
 *
 * 1. Only a poll lets memory rest, when no slice points into it (store_inside.h, invariant 3).
 * 2. A block rests only while it waits for more records: nothing of it is lent to the disk. Its
 *    bytes are reached through rb_store_block_bytes(), which wakes it.
 * 3. No timer begins a round: the first poll that finds it due does.
 * 4. No budget can refuse a store that wakes. So while memory is short, rounds follow each other.
 */
#include "storage/store/store_inside.h"

#define ROUND_NS UINT64_C(4000000000)
#define SHORT_ROUND_NS UINT64_C(100000)
#define SHORT_PARTS 8u /* of the budget */
#define LOOKS_MAX 256u /* stores in a poll */
#define RESTS_MAX 16u  /* of which so many may begin to rest, some 20 us each */

static void rest_tail(struct rb_msgstore *store)
{
    struct store_block *block = store->open == NULL ? NULL : store->open->tail;
    /* The largest blocks are the disk driver's memory. */
    if (block != NULL && block->rest == NULL && block->state == BLOCK_OPEN &&
        block->cap % RB_REST_ALIGN == 0 && block->cap < STORE_BLOCK_BYTES) {
        block->rest = rb_rest_begin(store->home->budget, block->bytes, block->used, block->cap);
    }
}

void rb_msgstore_home_rest_soon(struct rb_msgstore_home *home)
{
    home->round_ns = 0;
}

void rb_store_rest(struct rb_msgstore_home *home)
{
    if (rb_list_empty(&home->unseen)) {
        uint64_t now_ns = rb_env_now(home->env);
        const bool is_short = rb_budget_is_short(home->budget, SHORT_PARTS);
        if (now_ns + (is_short ? ROUND_NS - SHORT_ROUND_NS : 0) < home->round_ns) {
            return;
        }
        home->round_ns = now_ns + ROUND_NS;
        rb_list_splice(&home->unseen, &home->seen);
    }
    for (uint32_t looks = 0, rests = 0;
         looks < LOOKS_MAX && rests < RESTS_MAX && !rb_list_empty(&home->unseen); looks++) {
        struct rb_list *link = rb_list_pop(&home->unseen);
        struct rb_msgstore *store = RB_CONTAINER(link, struct rb_msgstore, round_link);
        rb_list_append(&home->seen, link);
        if (store->state == STORE_READY && rb_index_rest(store->index)) {
            rest_tail(store);
            rests++;
        }
    }
}
