/* spent.c - messages that reached max_deliver (spent.h).
 *
 * 1. No block is empty. The last item of a block is below the first one of the next.
 * 2. A full block is split in the middle, unless the new item is the last of all: then it begins a
 *    new block.
 */
#include "js/applied/spent.h"

#include <string.h>

#define ITEMS 255u
#define BLOCKS_FIRST 4u

struct rb_js_spent_block {
    uint32_t len;
    struct rb_js_spent items[ITEMS];
};

void rb_js_spent_init(struct rb_js_spent_set *set, struct rb_budget *budget)
{
    *set = (struct rb_js_spent_set){ .budget = budget };
}

void rb_js_spent_clear(struct rb_js_spent_set *set)
{
    for (uint32_t i = 0; i < set->block_count; i++) {
        rb_free(set->budget, set->blocks[i], sizeof(struct rb_js_spent_block));
    }
    rb_free(set->budget, set->blocks, set->block_cap * sizeof(struct rb_js_spent_block *));
    rb_js_spent_init(set, set->budget);
}

/* The first block whose last item is at or above `seq`; block_count: none. */
static uint32_t find_block(const struct rb_js_spent_set *set, uint64_t seq)
{
    uint32_t low = 0, high = set->block_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        const struct rb_js_spent_block *block = set->blocks[middle];
        if (block->items[block->len - 1].seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static uint32_t find_item(const struct rb_js_spent_block *block, uint64_t seq)
{
    uint32_t low = 0, high = block->len;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (block->items[middle].seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

const struct rb_js_spent *rb_js_spent_from(const struct rb_js_spent_set *set, uint64_t seq)
{
    uint32_t at = find_block(set, seq);
    return at == set->block_count ? NULL : &set->blocks[at]->items[find_item(set->blocks[at], seq)];
}

/* Inserts an empty block before block `at`; NULL: memory refused. */
static struct rb_js_spent_block *insert_block(struct rb_js_spent_set *set, uint32_t at)
{
    if (set->block_count == set->block_cap &&
        !RB_GROW(set->budget, set->blocks, set->block_cap, BLOCKS_FIRST)) {
        return NULL;
    }
    struct rb_js_spent_block *block = rb_alloc(set->budget, sizeof(*block));
    if (block == NULL) {
        return NULL;
    }
    memmove(&set->blocks[at + 1], &set->blocks[at],
            (set->block_count - at) * sizeof(struct rb_js_spent_block *));
    set->blocks[at] = block;
    set->block_count++;
    return block;
}

/* Moves the upper half of block `at` into a new one behind it. */
static bool split(struct rb_js_spent_set *set, uint32_t at)
{
    struct rb_js_spent_block *upper = insert_block(set, at + 1);
    if (upper == NULL) {
        return false;
    }
    struct rb_js_spent_block *block = set->blocks[at];
    uint32_t half = block->len / 2;
    upper->len = block->len - half;
    memcpy(upper->items, &block->items[half], upper->len * sizeof(struct rb_js_spent));
    block->len = half;
    return true;
}

bool rb_js_spent_put(struct rb_js_spent_set *set, uint64_t seq, uint32_t count)
{
    uint32_t at = find_block(set, seq);
    if (at == set->block_count) { /* above all others */
        if ((at == 0 || set->blocks[at - 1]->len == ITEMS) && insert_block(set, at) == NULL) {
            return false;
        }
        at = set->block_count - 1;
    }
    uint32_t item = find_item(set->blocks[at], seq);
    if (item < set->blocks[at]->len && set->blocks[at]->items[item].seq == seq) {
        set->blocks[at]->items[item].count = count;
        return true;
    }
    if (set->blocks[at]->len == ITEMS) {
        if (!split(set, at)) {
            return false;
        }
        if (item > set->blocks[at]->len) {
            item -= set->blocks[at++]->len;
        }
    }
    struct rb_js_spent_block *block = set->blocks[at];
    memmove(&block->items[item + 1], &block->items[item],
            (block->len - item) * sizeof(struct rb_js_spent));
    block->items[item] = (struct rb_js_spent){ seq, count };
    block->len++;
    set->count++;
    return true;
}

bool rb_js_spent_remove(struct rb_js_spent_set *set, uint64_t seq)
{
    uint32_t at = find_block(set, seq);
    if (at == set->block_count) {
        return false;
    }
    struct rb_js_spent_block *block = set->blocks[at];
    uint32_t item = find_item(block, seq);
    if (block->items[item].seq != seq) {
        return false;
    }
    block->len--;
    memmove(&block->items[item], &block->items[item + 1],
            (block->len - item) * sizeof(struct rb_js_spent));
    set->count--;
    if (set->count == 0) {
        rb_js_spent_clear(set);
    } else if (block->len == 0) {
        rb_free(set->budget, block, sizeof(*block));
        set->block_count--;
        memmove(&set->blocks[at], &set->blocks[at + 1],
                (set->block_count - at) * sizeof(struct rb_js_spent_block *));
    }
    return true;
}
