/* gaps.c - a set of sequences as ranges. Ranges come in any order, and merge before the array grows. */
#include <stdlib.h>

#include "js/natsstore/natsstore_inside.h"

static int by_first(const void *a, const void *b)
{
    const uint64_t left = ((const struct rb_natsstore_gap *)a)->first;
    const uint64_t right = ((const struct rb_natsstore_gap *)b)->first;
    return (left > right) - (left < right);
}

/* True: `gap` has grown by that range, which does not begin before it. */
static bool extend(struct rb_natsstore_gap *gap, uint64_t first, uint64_t last)
{
    if (first < gap->first || first - 1 > gap->last) {
        return false;
    }
    gap->last = last > gap->last ? last : gap->last;
    return true;
}

void rb_natsstore_gaps_sort(struct rb_natsstore_gaps *gaps)
{
    uint32_t kept = 0;
    if (gaps->count > 1) {
        qsort(gaps->items, gaps->count, sizeof(*gaps->items), by_first);
    }
    for (uint32_t i = 0; i < gaps->count; i++) {
        const struct rb_natsstore_gap gap = gaps->items[i];
        if (kept == 0 || !extend(&gaps->items[kept - 1], gap.first, gap.last)) {
            gaps->items[kept++] = gap;
        }
    }
    gaps->count = kept;
}

void rb_natsstore_gaps_add(struct rb_natsstore_gaps *gaps, uint64_t first, uint64_t last)
{
    if (first == 0 || first > last || gaps->failed ||
        (gaps->count > 0 && extend(&gaps->items[gaps->count - 1], first, last))) {
        return;
    }
    if (gaps->count == gaps->cap) {
        rb_natsstore_gaps_sort(gaps);
        gaps->failed = gaps->count >= gaps->cap / 2 && !RB_GROW(NULL, gaps->items, gaps->cap, 64);
    }
    if (!gaps->failed) {
        gaps->items[gaps->count++] = (struct rb_natsstore_gap){ first, last };
    }
}

void rb_natsstore_gaps_join(struct rb_natsstore_gaps *gaps, const struct rb_natsstore_gaps *more)
{
    for (uint32_t i = 0; i < more->count; i++) {
        rb_natsstore_gaps_add(gaps, more->items[i].first, more->items[i].last);
    }
}

uint64_t rb_natsstore_gaps_count(struct rb_natsstore_gaps *gaps, uint64_t first, uint64_t last)
{
    uint64_t count = 0;
    while (gaps->at < gaps->count && gaps->items[gaps->at].last < first) {
        gaps->at++;
    }
    for (uint32_t i = gaps->at; i < gaps->count && gaps->items[i].first <= last; i++) {
        const struct rb_natsstore_gap gap = gaps->items[i];
        count += (gap.last < last ? gap.last : last) - (gap.first > first ? gap.first : first) + 1;
    }
    return count;
}

void rb_natsstore_gaps_deinit(struct rb_natsstore_gaps *gaps)
{
    rb_free(NULL, gaps->items, gaps->cap * sizeof(*gaps->items));
}
