/* starts.c - first deliveries with last_per_subject (starts.h).
 *
 * 1. Unless `left` is 0, seqs[at] is not gone; the same holds for the logged position, which is
 *    never ahead. With 0 logged as left there is no memory either.
 * 2. Radix sort: one pass per digit, from the lowest on, counts the sequences with each value of
 *    the digit, then moves them to the other array in that order. A million sequences have two
 *    digits.
 */
#include "js/applied/starts.h"

#include <stdlib.h>
#include <string.h>

#define GONE (UINT64_C(1) << 63)
#define CAP_FIRST 64u
#define FEW 512u /* sorted at once */
#define DIGIT_BITS 11u
#define DIGITS (1u << DIGIT_BITS)
#define STEP_ITEMS 64u /* items per step; they take less than a microsecond */

/* For each value of a digit: the number of items with it, then the offset of the next such item. */
struct rb_js_starts_offsets {
    uint32_t of[DIGITS];
};

void rb_js_starts_init(struct rb_js_starts *starts, struct rb_budget *budget)
{
    *starts = (struct rb_js_starts){ .budget = budget };
}

void rb_js_starts_clear(struct rb_js_starts *starts)
{
    rb_free(starts->budget, starts->seqs, starts->cap * sizeof(uint64_t));
    rb_js_starts_init(starts, starts->budget);
}

bool rb_js_starts_add(struct rb_js_starts *starts, uint64_t seq)
{
    if (starts->count == starts->cap &&
        !RB_GROW(starts->budget, starts->seqs, starts->cap, CAP_FIRST)) {
        return false;
    }
    starts->seqs[starts->count++] = seq;
    starts->left++;
    starts->logged_left++;
    return true;
}

int rb_js_compare_seqs(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

static uint32_t digit_of(uint64_t seq, uint32_t shift)
{
    return (uint32_t)(seq >> shift) & (DIGITS - 1);
}

static void sum_up(struct rb_js_starts_sort *sort)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; i < DIGITS; i++) {
        uint32_t count = sort->offsets->of[i];
        sort->offsets->of[i] = sum;
        sum += count;
    }
    sort->summed = true;
}

static void end_pass(struct rb_js_starts *starts, struct rb_js_starts_sort *sort)
{
    uint64_t *from = starts->seqs;
    starts->seqs = sort->to;
    sort->to = from;
    sort->counted = sort->moved = 0;
    sort->summed = false;
    sort->shift += DIGIT_BITS;
    memset(sort->offsets, 0, sizeof(*sort->offsets));
}

/* Continues the pass. False: `items` are used up. */
static bool do_pass(struct rb_js_starts *starts, struct rb_js_starts_sort *sort, uint64_t *items)
{
    for (; sort->counted < starts->count; sort->counted++, (*items)--) {
        if (*items == 0) {
            return false;
        }
        uint64_t seq = starts->seqs[sort->counted];
        sort->bits |= seq;
        sort->offsets->of[digit_of(seq, sort->shift)]++;
    }
    if (!sort->summed) {
        sum_up(sort);
    }
    for (; sort->moved < starts->count; sort->moved++, (*items)--) {
        if (*items == 0) {
            return false;
        }
        uint64_t seq = starts->seqs[sort->moved];
        sort->to[sort->offsets->of[digit_of(seq, sort->shift)]++] = seq;
    }
    end_pass(starts, sort);
    return true;
}

/* Removes duplicates, which overlapping filters cause. False: `items` are used up. */
static bool join_equal(struct rb_js_starts *starts, struct rb_js_starts_sort *sort, uint64_t items)
{
    for (; sort->joined < starts->count; sort->joined++, items--) {
        if (items == 0) {
            return false;
        }
        uint64_t seq = starts->seqs[sort->joined];
        if (sort->kept == 0 || starts->seqs[sort->kept - 1] != seq) {
            starts->seqs[sort->kept++] = seq;
        }
    }
    starts->count = starts->left = starts->logged_left = sort->kept;
    return true;
}

enum rb_js_starts_sorted rb_js_starts_sort(struct rb_js_starts *starts,
                                           struct rb_js_starts_sort *sort, uint32_t steps)
{
    uint64_t items = (uint64_t)steps * STEP_ITEMS;
    if (starts->count <= FEW) {
        if (starts->count > 0 && sort->joined == 0) {
            qsort(starts->seqs, starts->count, sizeof(uint64_t), rb_js_compare_seqs);
        }
    } else if (sort->offsets == NULL) {
        sort->offsets = rb_alloc(starts->budget, sizeof(*sort->offsets));
        /* Not zeroed, since that takes 5 ms for a million items. */
        sort->to = rb_realloc(starts->budget, NULL, 0, starts->cap * sizeof(uint64_t));
        if (sort->offsets == NULL || sort->to == NULL) {
            return RB_JS_STARTS_MEMORY;
        }
    }
    while (sort->offsets != NULL &&
           (sort->shift == 0 || (sort->shift < 64 && sort->bits >> sort->shift != 0))) {
        if (!do_pass(starts, sort, &items)) {
            return RB_JS_STARTS_MORE;
        }
    }
    if (!join_equal(starts, sort, items)) {
        return RB_JS_STARTS_MORE;
    }
    rb_js_starts_sort_end(starts, sort);
    return RB_JS_STARTS_SORTED;
}

void rb_js_starts_sort_end(struct rb_js_starts *starts, struct rb_js_starts_sort *sort)
{
    rb_free(starts->budget, sort->to, sort->to == NULL ? 0 : starts->cap * sizeof(uint64_t));
    rb_free(starts->budget, sort->offsets, sizeof(*sort->offsets));
    sort->to = NULL;
    sort->offsets = NULL;
}

/* Keeps invariant 1. */
static void skip_gone(struct rb_js_starts *starts)
{
    if (starts->logged_left == 0) {
        rb_js_starts_clear(starts);
        return;
    }
    while ((starts->seqs[starts->logged_at] & GONE) != 0) {
        starts->logged_at++;
    }
    while (starts->left > 0 && (starts->seqs[starts->at] & GONE) != 0) {
        starts->at++;
    }
}

void rb_js_starts_pass(struct rb_js_starts *starts, uint64_t seq)
{
    while (starts->left > 0 && starts->seqs[starts->at] <= seq) {
        starts->at++;
        starts->left--;
        skip_gone(starts);
    }
}

void rb_js_starts_log(struct rb_js_starts *starts, uint64_t seq)
{
    rb_js_starts_pass(starts, seq);
    while (starts->logged_left > 0 && starts->seqs[starts->logged_at] <= seq) {
        starts->logged_at++;
        starts->logged_left--;
        skip_gone(starts);
    }
}

void rb_js_starts_follow(struct rb_js_starts *starts)
{
    starts->at = starts->logged_at;
    starts->left = starts->logged_left;
}

/* Index of a sequence; UINT32_MAX: not in the list. */
static uint32_t find(const struct rb_js_starts *starts, uint64_t seq)
{
    uint32_t low = starts->logged_at, high = starts->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if ((starts->seqs[middle] & ~GONE) < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < starts->count && starts->seqs[low] == seq ? low : UINT32_MAX;
}

bool rb_js_starts_has(const struct rb_js_starts *starts, uint64_t seq)
{
    return find(starts, seq) != UINT32_MAX;
}

bool rb_js_starts_remove(struct rb_js_starts *starts, uint64_t seq)
{
    uint32_t at = find(starts, seq);
    if (at == UINT32_MAX) {
        return false;
    }
    bool unsent = at >= starts->at && starts->left > 0;
    starts->seqs[at] |= GONE;
    starts->left -= unsent;
    starts->logged_left--;
    skip_gone(starts);
    return unsent;
}

static uint64_t each_start(const struct rb_js_starts *starts, uint32_t from, uint32_t *at)
{
    *at = *at < from ? from : *at;
    while (*at < starts->count) {
        uint64_t seq = starts->seqs[(*at)++];
        if ((seq & GONE) == 0) {
            return seq;
        }
    }
    return 0;
}

uint64_t rb_js_starts_each(const struct rb_js_starts *starts, uint32_t *at)
{
    return starts->left == 0 ? 0 : each_start(starts, starts->at, at);
}

uint64_t rb_js_starts_each_logged(const struct rb_js_starts *starts, uint32_t *at)
{
    return each_start(starts, starts->logged_at, at);
}
