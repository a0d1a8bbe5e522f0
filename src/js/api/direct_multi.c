/* direct_multi.c - last messages of many subjects (direct_multi.h). Filters may overlap, so the
 * result is sorted and duplicates are removed whenever it is full. */
#include "js/api/direct_multi.h"

#include <stdlib.h>
#include <string.h>

struct rb_js_multi {
    struct rb_budget *budget;
    size_t bytes; /* of this allocation */
    uint64_t up_to_seq;
    uint32_t filter_count, filter; /* the filter being walked */
    struct rb_msgstore_subjects at;
    uint32_t count;
    uint64_t seqs[2 * RB_JS_MULTI_MAX + 1];
    struct rb_slice filters[]; /* then their text */
};

struct rb_js_multi *rb_js_multi_create(struct rb_budget *budget, const struct rb_slice *filters,
                                       uint32_t filter_count, uint64_t up_to_seq)
{
    size_t text_bytes = 0;
    for (uint32_t i = 0; i < filter_count; i++) {
        text_bytes += filters[i].len;
    }
    size_t bytes = sizeof(struct rb_js_multi) + filter_count * sizeof(struct rb_slice) + text_bytes;
    struct rb_js_multi *multi = rb_alloc(budget, bytes);
    if (multi == NULL) {
        return NULL;
    }
    multi->budget = budget;
    multi->bytes = bytes;
    multi->up_to_seq = up_to_seq;
    multi->filter_count = filter_count;
    struct rb_writer out = rb_writer_over(&multi->filters[filter_count], text_bytes);
    for (uint32_t i = 0; i < filter_count; i++) {
        multi->filters[i] = rb_slice_of(out.at, filters[i].len);
        rb_write_slice(&out, filters[i]);
    }
    return multi;
}

void rb_js_multi_destroy(struct rb_js_multi *multi)
{
    if (multi != NULL) {
        rb_free(multi->budget, multi, multi->bytes);
    }
}

static int compare_seqs(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

static void compact(struct rb_js_multi *multi)
{
    uint32_t kept = 0;
    qsort(multi->seqs, multi->count, sizeof(*multi->seqs), compare_seqs);
    for (uint32_t i = 0; i < multi->count; i++) {
        if (kept == 0 || multi->seqs[kept - 1] != multi->seqs[i]) {
            multi->seqs[kept++] = multi->seqs[i];
        }
    }
    multi->count = kept;
}

/* False: too many. */
static bool add_last(struct rb_js_multi *multi, const struct rb_msgstore *store,
                     const struct rb_msgstore_subject *subject)
{
    uint64_t seq = subject->last_seq;
    if (seq > multi->up_to_seq) {
        seq = rb_msgstore_last(store, &subject->subject, 1, multi->up_to_seq);
    }
    if (seq > 0) {
        multi->seqs[multi->count++] = seq;
    }
    if (multi->count > 2 * RB_JS_MULTI_MAX) {
        compact(multi);
    }
    return multi->count <= 2 * RB_JS_MULTI_MAX;
}

enum rb_js_multi_result rb_js_multi_go_on(struct rb_js_multi *multi,
                                          const struct rb_msgstore *store, uint32_t steps)
{
    struct rb_msgstore_subject subject;
    while (multi->filter < multi->filter_count) {
        struct rb_slice filter = multi->filters[multi->filter];
        enum rb_msgstore_walk found =
            filter.len == 0 /* the store treats an empty filter as "all subjects" */
                ? RB_MSGSTORE_END
                : rb_msgstore_walk_subjects(store, filter, &multi->at, &steps, &subject);
        if (found == RB_MSGSTORE_PAUSED) {
            return RB_JS_MULTI_MORE;
        }
        if (found == RB_MSGSTORE_FOUND) {
            if (!add_last(multi, store, &subject)) {
                return RB_JS_MULTI_TOO_MANY;
            }
            continue;
        }
        multi->filter++;
        multi->at = (struct rb_msgstore_subjects){ .begun = false };
        if (steps == 0) {
            return RB_JS_MULTI_MORE;
        }
        steps--;
    }
    compact(multi);
    return multi->count > RB_JS_MULTI_MAX ? RB_JS_MULTI_TOO_MANY : RB_JS_MULTI_DONE;
}

const uint64_t *rb_js_multi_seqs(const struct rb_js_multi *multi, uint32_t *ret_count)
{
    *ret_count = multi->count;
    return multi->seqs;
}
