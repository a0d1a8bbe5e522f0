/* starts.h - first deliveries of a consumer with deliver policy last_per_subject: the last
 * message of each subject, by sequence.
 *
 *   seqs:  [ passed ... logged_at ... sent ... at: next ... some are gone ... count )
 *
 * The leader delivers before the log has the delivery, so the list has two positions; all but the
 * leader use both at once.
 *
 * The list has an entry for each subject of the stream. A full stream removes a message with each
 * publish, which only marks the entry. The list is made and sorted in slices.
 */
#pragma once

#include <stdint.h>

#include "ringbus/mem.h"

struct rb_js_starts {
    struct rb_budget *budget;
    uint64_t *seqs; /* highest bit set: the message is gone */
    uint32_t at, count, cap;
    uint32_t left;                   /* entries from `at` on, without those that are gone */
    uint32_t logged_at, logged_left; /* the same according to applied commands */
};

void rb_js_starts_init(struct rb_js_starts *starts, struct rb_budget *budget);
void rb_js_starts_clear(struct rb_js_starts *starts);

/* Making the list: add sequences in any order, then sort. */

/** False: memory refused. */
bool rb_js_starts_add(struct rb_js_starts *starts, uint64_t seq);
/** Compares two uint64_t for qsort(). */
int rb_js_compare_seqs(const void *a, const void *b);
/** Progress of sorting; zeroed at first. */
struct rb_js_starts_sort {
    struct rb_js_starts_offsets *offsets;
    uint64_t *to;   /* output of a pass */
    uint64_t bits;  /* bits set in any sequence */
    uint32_t shift; /* position of the digit that the pass sorts by */
    uint32_t counted, moved, joined, kept;
    bool summed;
};
enum rb_js_starts_sorted { RB_JS_STARTS_SORTED, RB_JS_STARTS_MORE, RB_JS_STARTS_MEMORY };
/** Continues sorting, and removes duplicates at the end. */
enum rb_js_starts_sorted rb_js_starts_sort(struct rb_js_starts *starts,
                                           struct rb_js_starts_sort *sort, uint32_t steps);
/** Abandons the sorting. */
void rb_js_starts_sort_end(struct rb_js_starts *starts, struct rb_js_starts_sort *sort);

/* Using it */

/** The first sequence that is left; 0: none. */
static inline uint64_t rb_js_starts_next(const struct rb_js_starts *starts)
{
    return starts->left == 0 ? 0 : starts->seqs[starts->at];
}
/** Passes all sequences up to `seq`, which were sent. */
void rb_js_starts_pass(struct rb_js_starts *starts, uint64_t seq);
/** The same for the log, and thus in any case. */
void rb_js_starts_log(struct rb_js_starts *starts, uint64_t seq);
/** Returns to what the log has: sent sequences are left again. */
void rb_js_starts_follow(struct rb_js_starts *starts);
/** True if the log has no delivery of this sequence. */
bool rb_js_starts_has(const struct rb_js_starts *starts, uint64_t seq);
/** Removes a message that is gone. False: it was not left to be sent. */
bool rb_js_starts_remove(struct rb_js_starts *starts, uint64_t seq);
/** Walks the sequences that are left to be sent: `at` is 0 first. 0: no more. */
uint64_t rb_js_starts_each(const struct rb_js_starts *starts, uint32_t *at);
/** The same for those that the log has no delivery of. */
uint64_t rb_js_starts_each_logged(const struct rb_js_starts *starts, uint32_t *at);
