/* scan.c - queries over all matching messages or subjects, answered in slices.
 *
 *   filters ready, BEGIN --> MESSAGES: one by one --> DONE
 *                       `--> LEAVES: filter by filter, in byte order of the subjects --> DONE
 *
 * The store may change between two slices. So the scan keeps a subject (`at`) and a sequence
 * (`seq`) as positions, never a handle. A message that exists all the time counts once; the first
 * or last match that is returned still exists at the end.
 *
 * The Nth newest match may lie far back. Then the walk of the leaves keeps the newest sequences in a heap.
 */
#include "ringbus/check.h"
#include "storage/index/index_inside.h"

#define LOOK_COST 4u        /* checking a message costs as much as walking so many leaves */
#define SCAN_LOOK_MAX 2048u /* messages checked before the leaves are walked */

enum scan_stage { BEGIN, MESSAGES, LEAVES, DONE };

struct rb_index_scan {
    const struct rb_index *index;
    enum rb_msgstore_question question;
    enum scan_stage stage;
    struct rb_filters filters; /* items: with their bytes behind them */
    size_t items_bytes;
    uint64_t bound, answer;
    uint64_t seq;    /* the next message to check; 0: none */
    uint64_t left;   /* number of messages still to check */
    uint32_t filter; /* filter whose leaves are being walked */
    bool whole;      /* all messages count: a node may stand for its leaves */
    struct rb_msgstore_subjects at;
    /* Of RB_MSGSTORE_NTH_LAST: */
    uint64_t *newest; /* a min-heap of `wanted` sequences, in which 0 is a free place */
    size_t newest_bytes;
    uint64_t wanted; /* matches that the check of messages has not found */
};

enum rb_err rb_index_scan_create(const struct rb_index *index, enum rb_msgstore_question question,
                                 const struct rb_slice *filters, uint32_t count, uint64_t bound,
                                 struct rb_index_scan **ret_scan)
{
    struct rb_budget *budget = index->pages.budget;
    struct rb_index_scan *scan = rb_alloc(budget, sizeof(*scan));
    if (scan == NULL) {
        return RB_ERR_MEMORY;
    }
    scan->index = index;
    scan->question = question;
    scan->bound = bound;
    size_t bytes = count * sizeof(*filters);
    for (uint32_t i = 0; i < count; i++) {
        bytes += filters[i].len;
    }
    if (question == RB_MSGSTORE_NTH_LAST) {
        rb_assert(bound > 0 && bound <= UINT32_MAX);
        scan->wanted = bound;
        scan->bound = index->table.last;
        scan->newest_bytes = bound * sizeof(*scan->newest);
        scan->newest = rb_alloc(budget, scan->newest_bytes);
    }
    struct rb_slice *items =
        scan->wanted > 0 && scan->newest == nullptr ? nullptr : rb_alloc(budget, bytes);
    if (items == NULL) {
        rb_free(budget, scan->newest, scan->newest_bytes);
        rb_free(budget, scan, sizeof(*scan));
        return RB_ERR_MEMORY;
    }
    uint8_t *at = (uint8_t *)(items + count);
    for (uint32_t i = 0; i < count; i++) {
        items[i] = rb_slice_of(at, filters[i].len);
        if (filters[i].len > 0) {
            memcpy(at, filters[i].ptr, filters[i].len);
        }
        at += filters[i].len;
    }
    scan->items_bytes = bytes;
    scan->filters = rb_filters_begin(index, items, count);
    *ret_scan = scan;
    return RB_OK;
}

void rb_index_scan_destroy(struct rb_index_scan *scan)
{
    if (scan == NULL) {
        return;
    }
    struct rb_budget *budget = scan->index->pages.budget;
    rb_filters_end(scan->index, &scan->filters);
    rb_free(budget, (void *)(uintptr_t)scan->filters.items, scan->items_bytes);
    rb_free(budget, scan->newest, scan->newest_bytes);
    rb_free(budget, scan, sizeof(*scan));
}

static void done(struct rb_index_scan *scan, uint64_t answer)
{
    scan->stage = DONE;
    scan->answer = answer;
}

static bool goes_back(const struct rb_index_scan *scan)
{
    return scan->question == RB_MSGSTORE_LAST || scan->question == RB_MSGSTORE_NTH_LAST;
}

static uint64_t next_seq(const struct rb_index_scan *scan, uint64_t seq)
{
    const struct rb_index *index = scan->index;
    return goes_back(scan) ? rb_sequences_prev(&index->pages, &index->table, seq)
                           : rb_sequences_next(&index->pages, &index->table, seq);
}

/* True if the inner nodes of the tree show that one filter matches all messages. */
static bool matches_all(const struct rb_index_scan *scan)
{
    uint64_t leaves;
    return scan->filters.count == 1 && rb_index_is_plain(&scan->filters) &&
           rb_index_estimate(scan->index, scan->filters.items, 1, &leaves) ==
               scan->index->table.count;
}

static void begin(struct rb_index_scan *scan)
{
    const struct rb_index *index = scan->index;
    const struct rb_sequences *table = &index->table;
    bool everything = rb_index_is_everything(scan->filters.items, scan->filters.count);
    scan->stage = MESSAGES;
    if (scan->question == RB_MSGSTORE_SUBJECTS) {
        scan->stage = LEAVES;
        if (everything) {
            done(scan, index->subjects.count);
        }
        return;
    }
    const uint64_t leaves = rb_index_reach(index, scan->filters.items, scan->filters.count);
    scan->seq = next_seq(scan, scan->bound);
    if (scan->question == RB_MSGSTORE_NTH_LAST) {
        scan->left = scan->wanted + leaves / LOOK_COST;
        return;
    }
    if (scan->question != RB_MSGSTORE_COUNT) {
        scan->left = leaves < SCAN_LOOK_MAX ? leaves : SCAN_LOOK_MAX;
        if (everything || scan->seq == 0) {
            done(scan, scan->seq);
        }
        return;
    }
    uint64_t below = scan->bound > table->last
                         ? table->count
                         : rb_sequences_below(&index->pages, table, scan->bound);
    uint64_t rest = table->count - below;
    scan->left = UINT64_MAX;
    scan->whole = below == 0;
    if (everything || rest == 0 || matches_all(scan)) {
        done(scan, rest);
    } else if (below == 0 || rest > leaves / LOOK_COST) {
        scan->stage = LEAVES;
    }
}

/* True: that message is the answer. */
static bool take_match(struct rb_index_scan *scan, uint64_t seq)
{
    if (scan->question == RB_MSGSTORE_COUNT) {
        scan->answer++;
        return false;
    }
    scan->answer = seq;
    return scan->question != RB_MSGSTORE_NTH_LAST || --scan->wanted == 0;
}

static void look_at_messages(struct rb_index_scan *scan, uint32_t *steps)
{
    const struct rb_index *index = scan->index;
    const bool everything = rb_index_is_everything(scan->filters.items, scan->filters.count);
    for (; *steps > 0 && scan->seq != 0; (*steps)--) {
        if (scan->left-- == 0) {
            scan->stage = LEAVES;
            scan->bound = scan->seq;
            return;
        }
        rb_pages_breathe(&index->pages);
        /* the message may have been removed since the last slice */
        uint64_t seq = next_seq(scan, scan->seq);
        if (seq != 0) {
            uint32_t leaf = rb_sequences_find(&index->pages, &index->table, seq)->leaf;
            if ((everything || rb_index_leaf_matches(index, &scan->filters, leaf)) &&
                take_match(scan, seq)) {
                done(scan, seq);
                return;
            }
            seq = goes_back(scan) ? seq - 1 : seq + 1;
            seq = seq == 0 ? 0 : next_seq(scan, seq);
        }
        scan->seq = seq;
    }
    if (scan->seq == 0) {
        done(scan, scan->answer);
    }
}

/* Puts `seq` in the place of the heap's oldest. */
static void replace_oldest(struct rb_index_scan *scan, uint64_t seq)
{
    uint64_t *const heap = scan->newest;
    uint64_t at = 0;
    for (uint64_t child = 1; child < scan->wanted; child = 2 * at + 1) {
        child += child + 1 < scan->wanted && heap[child + 1] < heap[child];
        if (heap[child] >= seq) {
            break;
        }
        heap[at] = heap[child];
        at = child;
    }
    heap[at] = seq;
}

static void keep_newest(struct rb_index_scan *scan, uint32_t leaf, uint32_t *steps)
{
    const struct rb_pages *const pages = &scan->index->pages;
    for (uint64_t seq = rb_subjects_prev(pages, leaf, scan->bound); seq > scan->newest[0];
         seq = rb_subjects_prev(pages, leaf, seq - 1)) {
        replace_oldest(scan, seq);
        *steps -= *steps > 0;
    }
}

static void scan_leaf(struct rb_index_scan *scan, uint32_t leaf, bool shared, uint32_t *steps)
{
    const struct rb_pages *pages = &scan->index->pages;
    struct rb_subjects_leaf l;
    rb_subjects_leaf(pages, leaf, &l);
    uint64_t seq;
    switch (scan->question) {
    case RB_MSGSTORE_SUBJECTS:
        scan->answer +=
            !(shared && rb_index_earlier_matches(scan->index, &scan->filters, scan->filter, leaf));
        break;
    case RB_MSGSTORE_COUNT:
        if (scan->bound <= l.last &&
            !(shared &&
              rb_index_earlier_matches(scan->index, &scan->filters, scan->filter, leaf))) {
            scan->answer += l.count - rb_subjects_below(pages, leaf, scan->bound);
        }
        break;
    case RB_MSGSTORE_FIRST:
        if (l.last >= scan->bound && (scan->answer == 0 || l.first < scan->answer)) {
            seq = rb_subjects_next(pages, leaf, scan->bound);
            scan->answer = scan->answer == 0 || seq < scan->answer ? seq : scan->answer;
        }
        break;
    case RB_MSGSTORE_LAST:
        if (l.first <= scan->bound && l.last > scan->answer) {
            seq = rb_subjects_prev(pages, leaf, scan->bound);
            scan->answer = seq > scan->answer ? seq : scan->answer;
        }
        break;
    case RB_MSGSTORE_NTH_LAST:
        if (l.first <= scan->bound && l.last > scan->newest[0] &&
            !(shared &&
              rb_index_earlier_matches(scan->index, &scan->filters, scan->filter, leaf))) {
            keep_newest(scan, leaf, steps);
        }
        break;
    }
}

/* Walks the leaves of the present filter. True: all were visited. */
static bool scan_filter(struct rb_index_scan *scan, uint32_t *steps)
{
    const struct rb_index *index = scan->index;
    struct rb_filter_walk walk;
    bool counts = scan->question != RB_MSGSTORE_FIRST && scan->question != RB_MSGSTORE_LAST;
    bool shared = counts && rb_index_overlaps_earlier(&scan->filters, scan->filter);
    bool whole = scan->whole && !shared;
    rb_filter_walk_begin(&walk, &index->pages, index->subjects.root,
                         scan->filters.items[scan->filter]);
    if (scan->at.begun) {
        rb_filter_walk_seek(&walk, rb_slice_of(scan->at.last, scan->at.last_len), true);
    }
    walk.steps = steps;
    uint64_t messages;
    uint32_t leaf;
    while ((leaf = rb_filter_walk_next(&walk, whole ? &messages : NULL)) != 0) {
        if (whole) {
            scan->answer += messages;
        } else {
            scan_leaf(scan, leaf, shared, steps);
        }
    }
    if (walk.paused) {
        scan->at.last_len = (uint32_t)rb_filter_walk_place(&walk, scan->at.last).len;
        scan->at.begun = true;
        return false;
    }
    scan->at.begun = false;
    return true;
}

static void walk_leaves(struct rb_index_scan *scan, uint32_t *steps)
{
    const struct rb_index *index = scan->index;
    while (scan->filter < scan->filters.count) {
        if (*steps == 0 || !scan_filter(scan, steps)) {
            return;
        }
        (*steps) -= *steps > 0;
        scan->filter++;
    }
    bool finds = scan->question == RB_MSGSTORE_FIRST || scan->question == RB_MSGSTORE_LAST;
    if (finds && scan->answer != 0 &&
        rb_sequences_find(&index->pages, &index->table, scan->answer) == NULL) {
        scan->answer = scan->filter = 0; /* the match was removed meanwhile: starts again */
        return;
    }
    for (uint64_t i = 0; i < scan->wanted; i++) {
        const uint64_t seq = scan->newest[i];
        scan->answer = seq != 0 && (scan->answer == 0 || seq < scan->answer) ? seq : scan->answer;
    }
    done(scan, scan->answer);
}

bool rb_index_scan(struct rb_index_scan *scan, uint32_t *steps, uint64_t *ret_answer)
{
    *ret_answer = 0;
    RB_PAGES_ENTER(&scan->index->pages, true)
    if (!rb_filters_ready(scan->index, &scan->filters, steps)) {
        return false;
    }
    if (scan->stage == BEGIN) {
        begin(scan);
    }
    while (scan->stage != DONE && *steps > 0) {
        if (scan->stage == MESSAGES) {
            look_at_messages(scan, steps);
        } else {
            walk_leaves(scan, steps);
        }
    }
    *ret_answer = scan->stage == DONE ? scan->answer : 0;
    return scan->stage == DONE;
}
