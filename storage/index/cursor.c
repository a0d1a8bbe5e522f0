/* cursor.c - a position in the messages that match some filters.
 *
 *   known range [from, to]: `found` has all sequences in it that matched when the range was built,
 *   ascending
 *
 * 1. Sequences are appended at the end and never used again, and a message's subject never changes.
 *    So found sequences stay right, except that messages may be removed: each is looked up before
 *    it is returned. Only messages after `to` are unknown.
 * 2. After the range, some messages are checked one by one, which is best if many match or few are
 *    new. If none of these matches, a walk over the matching leaves makes their next BATCH
 *    sequences the range. Both are exact; a walk skips long stretches without matches.
 * 3. The verdict on a leaf is valid until the handle of any leaf becomes invalid (index->epoch). A
 *    hint is such a verdict.
 * 4. If the filters match as many messages as exist, and each is counted once, all messages so far
 *    match, and always will.
 * 5. The walk may run in slices (rb_index_cursor_find): its position is a subject, and its range
 *    ends with the last message that existed when it began.
 * 6. Without memory for a range, answers are still right (rb_index_first).
 */
#include <stdlib.h>
#include <string.h>

#include "base/steps.h"
#include "storage/index/index_inside.h"
#include "storage/index/postings.h"

#define BATCH 4096u           /* sequences kept of one walk; twice as many while it runs */
#define VERDICTS 64u          /* the bits of a word */
#define CURSOR_LOOK_MIN 8u    /* messages checked before the leaves are walked */
#define CURSOR_LOOK_MAX 4096u /* at most */
#define LOOK_FIRST 128u /* while the cost of a walk is unknown; a slice must have more steps */
#define PLAIN_MAX 4u    /* limit for filters that are counted with every query */
#define SORT_STEPS 512u /* cost of sorting a batch */
#define PAUSED UINT64_MAX
#define LOOK_COST 4u /* checking a message costs as much as walking so many leaves */

/* Invariant 3. */
struct leaf_verdicts {
    uint64_t epoch;
    uint64_t matches; /* a bit for each of `leaves` */
    uint32_t leaves[VERDICTS];
};

struct rb_index_cursor {
    struct rb_index *index;
    struct rb_slice *filters; /* and their bytes behind them */
    size_t filters_bytes;
    uint32_t filter_count; /* 0: everything */
    struct rb_filters all; /* the same, for looking up subjects */
    bool plain;            /* few, and rb_index_is_plain */
    bool starred;          /* a filter has a `*` */
    uint64_t all_to;       /* every message up to here matches */
    /* the known range; none when to < from */
    uint64_t from, to;
    uint64_t *found; /* 2 * BATCH; NULL: not needed so far */
    uint32_t found_count, at;
    /* leaves and messages that the last walk visited; 0: no walk yet */
    uint64_t walk_places, walk_messages;
    /* a walk in slices: its range, and its position */
    bool walking;
    uint32_t walk_filter;
    uint64_t walk_from, walk_end;
    struct rb_msgstore_subjects *walk_at;
    /* before the first walk: from rb_index_estimate, which checks each filter */
    uint64_t guess_leaves, guess_messages;
    uint32_t guess_uses; /* how often this estimate is still used */
    struct leaf_verdicts verdicts;
};

enum rb_err rb_index_cursor_create(struct rb_index *index, const struct rb_slice *filters,
                                   uint32_t count, struct rb_index_cursor **ret_cursor)
{
    struct rb_budget *budget = index->pages.budget;
    struct rb_index_cursor *cursor = rb_alloc(budget, sizeof(*cursor));
    if (cursor == NULL) {
        return RB_ERR_MEMORY;
    }
    cursor->index = index;
    cursor->from = 1;
    if (!rb_index_is_everything(filters, count)) {
        size_t bytes = count * sizeof(*filters);
        for (uint32_t i = 0; i < count; i++) {
            bytes += filters[i].len;
        }
        cursor->filters = rb_alloc(budget, bytes);
        if (cursor->filters == NULL) {
            rb_free(budget, cursor, sizeof(*cursor));
            return RB_ERR_MEMORY;
        }
        cursor->filters_bytes = bytes;
        cursor->filter_count = count;
        uint8_t *at = (uint8_t *)(cursor->filters + count);
        for (uint32_t i = 0; i < count; i++) {
            memcpy(at, filters[i].ptr, filters[i].len);
            cursor->filters[i] = rb_slice_of(at, filters[i].len);
            at += filters[i].len;
        }
        cursor->all = rb_filters_begin(index, cursor->filters, count);
        for (uint32_t i = 0; i < count; i++) {
            cursor->starred |= !rb_filter_is_plain(filters[i]);
        }
        cursor->plain = count <= PLAIN_MAX && rb_index_is_plain(&cursor->all);
    }
    *ret_cursor = cursor;
    return RB_OK;
}

void rb_index_cursor_destroy(struct rb_index_cursor *cursor)
{
    if (cursor == NULL) {
        return;
    }
    struct rb_budget *budget = cursor->index->pages.budget;
    rb_filters_end(cursor->index, &cursor->all);
    rb_free(budget, cursor->found, 2 * BATCH * sizeof(*cursor->found));
    rb_free(budget, cursor->walk_at, sizeof(*cursor->walk_at));
    rb_free(budget, cursor->filters, cursor->filters_bytes);
    rb_free(budget, cursor, sizeof(*cursor));
}

static uint32_t verdict_place(uint32_t leaf)
{
    return (leaf * 2654435761u >> 16) % VERDICTS;
}

static void note_verdict(struct rb_index_cursor *cursor, uint32_t leaf, bool matches)
{
    struct leaf_verdicts *const verdicts = &cursor->verdicts;
    const uint32_t at = verdict_place(leaf);
    if (verdicts->epoch != cursor->index->epoch) {
        *verdicts = (struct leaf_verdicts){ .epoch = cursor->index->epoch };
    }
    verdicts->leaves[at] = leaf;
    verdicts->matches = (verdicts->matches & ~(UINT64_C(1) << at)) | (uint64_t)matches << at;
}

static bool leaf_matches(struct rb_index_cursor *cursor, uint32_t leaf)
{
    const struct leaf_verdicts *const verdicts = &cursor->verdicts;
    const uint32_t at = verdict_place(leaf);
    if (verdicts->leaves[at] != leaf || verdicts->epoch != cursor->index->epoch) {
        note_verdict(cursor, leaf, rb_index_leaf_matches(cursor->index, &cursor->all, leaf));
    }
    return (verdicts->matches >> at & 1) != 0;
}

void rb_index_cursor_hint(struct rb_index_cursor *cursor, uint64_t seq)
{
    if (cursor->filter_count == 0) {
        return;
    }
    const struct rb_index *index = cursor->index;
    RB_PAGES_ENTER(&index->pages)
    const struct rb_sequences_entry *entry = rb_sequences_find(&index->pages, &index->table, seq);
    if (entry != NULL) {
        note_verdict(cursor, entry->leaf, true);
    }
}

/* ---- the walk ---- */

static int compare_sequences(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

static void sort_found(struct rb_index_cursor *cursor)
{
    uint64_t *found = cursor->found;
    bool sorted = true;
    for (uint32_t i = 1; i < cursor->found_count && sorted; i++) {
        sorted = found[i - 1] < found[i];
    }
    if (sorted) {
        return;
    }
    qsort(found, cursor->found_count, sizeof(*found), compare_sequences);
    uint32_t kept = 0;
    /* two filters may have found the same message */
    for (uint32_t i = 0; i < cursor->found_count; i++) {
        if (kept == 0 || found[kept - 1] != found[i]) {
            found[kept++] = found[i];
        }
    }
    cursor->found_count = kept;
}

/* If there are too many sequences, keeps the first BATCH. Returns the new end of the known
 * range. */
static uint64_t keep_first(struct rb_index_cursor *cursor, uint64_t end)
{
    sort_found(cursor);
    if (cursor->found_count > BATCH) {
        end = cursor->found[BATCH];
        cursor->found_count = BATCH;
    }
    return end;
}

/* Adds the leaf's sequences in from..end - 1; returns the new end. */
static uint64_t take_leaf(struct rb_index_cursor *cursor, uint32_t leaf, uint64_t from,
                          uint64_t end)
{
    const struct rb_pages *pages = &cursor->index->pages;
    struct rb_subjects_leaf l;
    rb_subjects_leaf(pages, leaf, &l);
    cursor->walk_messages += l.count;
    while (l.first < end && l.last >= from) {
        uint64_t *out = cursor->found + cursor->found_count;
        uint32_t room = 2 * BATCH - cursor->found_count;
        uint32_t count = 0;
        if (l.count > 2) {
            count = rb_postings_copy(pages, l.postings, from, end, out, room);
        } else {
            if (l.first >= from) {
                out[count++] = l.first;
            }
            if (l.count == 2 && l.last < end && count < room) {
                out[count++] = l.last;
            }
        }
        cursor->found_count += count;
        if (count < room) {
            break;
        }
        from = out[count - 1] + 1;
        end = keep_first(cursor, end);
    }
    return end;
}

static bool begin_walk(struct rb_index_cursor *cursor, uint64_t from)
{
    struct rb_budget *budget = cursor->index->pages.budget;
    if (cursor->found == NULL) {
        cursor->found = rb_alloc(budget, 2 * BATCH * sizeof(*cursor->found));
    }
    if (cursor->walk_at == NULL) {
        cursor->walk_at = rb_alloc(budget, sizeof(*cursor->walk_at));
    }
    if (cursor->found == NULL || cursor->walk_at == NULL) {
        return false;
    }
    cursor->from = 1; /* nothing is known until the walk is over */
    cursor->to = 0;
    cursor->found_count = cursor->at = 0;
    cursor->walk_at->begun = false;
    cursor->walk_filter = 0;
    cursor->walk_from = from;
    cursor->walk_end = cursor->index->table.last + 1;
    cursor->walk_places = cursor->walk_messages = 1;
    cursor->walking = true;
    return true;
}

/* Adds the leaves of one filter. False: the steps are used up. */
static bool walk_filter(struct rb_index_cursor *cursor, uint32_t *steps)
{
    const struct rb_index *index = cursor->index;
    struct rb_msgstore_subjects *at = cursor->walk_at;
    struct rb_filter_walk walk;
    rb_filter_walk_begin(&walk, &index->pages, index->subjects.root,
                         cursor->filters[cursor->walk_filter]);
    if (at->begun) {
        rb_filter_walk_seek(&walk, rb_slice_of(at->last, at->last_len), true);
    }
    walk.steps = steps;
    uint32_t leaf;
    while ((leaf = rb_filter_walk_next(&walk, NULL)) != 0) {
        uint32_t before = cursor->found_count;
        cursor->walk_end = take_leaf(cursor, leaf, cursor->walk_from, cursor->walk_end);
        if (cursor->found_count < before) { /* the sequences were sorted */
            *steps = *steps < SORT_STEPS ? 0 : *steps - SORT_STEPS;
        }
    }
    at->begun = walk.paused;
    if (walk.paused) {
        at->last_len = (uint32_t)rb_filter_walk_place(&walk, at->last).len;
    }
    return !walk.paused;
}

/* Continues to build the range from the leaves. False: the steps are used up. */
static bool go_on_walking(struct rb_index_cursor *cursor, uint32_t *steps)
{
    uint32_t begun = *steps;
    bool walked = true;
    while (walked && cursor->walk_filter < cursor->filter_count) {
        walked = walk_filter(cursor, steps);
        cursor->walk_filter += walked;
    }
    cursor->walk_places += begun - *steps;
    if (walked) {
        uint64_t end = keep_first(cursor, cursor->walk_end);
        cursor->from = cursor->walk_from;
        cursor->to = end - 1;
        cursor->walking = false;
    }
    return walked;
}

/* ---- going on ---- */

/* Index of the first found sequence >= from, at `low` or after it. */
static uint32_t found_place(const struct rb_index_cursor *cursor, uint32_t low, uint64_t from)
{
    uint32_t high = cursor->found_count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (cursor->found[middle] < from) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

uint32_t rb_index_cursor_known(const struct rb_index_cursor *cursor, uint64_t from, uint64_t *out,
                               uint32_t max)
{
    if (cursor->found_count == 0 || from < cursor->from || from > cursor->to) {
        return 0;
    }
    uint32_t at = found_place(cursor, 0, from);
    uint32_t count = cursor->found_count - at;
    count = count < max ? count : max;
    memcpy(out, cursor->found + at, count * sizeof(*out));
    return count;
}

/* First found sequence >= from that still exists; 0: none. */
static uint64_t next_found(struct rb_index_cursor *cursor, uint64_t from)
{
    const struct rb_index *index = cursor->index;
    if (cursor->at > 0 && cursor->found[cursor->at - 1] >= from) {
        cursor->at = 0; /* the caller went back */
    }
    if (cursor->at + 1 < cursor->found_count && cursor->found[cursor->at + 1] < from) {
        cursor->at = found_place(cursor, cursor->at + 1, from);
    }
    for (; cursor->at < cursor->found_count; cursor->at++) {
        uint64_t seq = cursor->found[cursor->at];
        if (seq >= from && rb_sequences_has(&index->pages, &index->table, seq)) {
            return seq;
        }
    }
    return 0;
}

enum looked { LOOKED, NONE_SO_FAR, OUT_OF_STEPS };

/* Checks up to `limit` messages from `from` on. LOOKED: *ret_seq matches, or is 0 if there are no
 * more messages. Otherwise *ret_seq is the next one to check. */
static enum looked look(struct rb_index_cursor *cursor, uint64_t from, uint64_t limit,
                        uint32_t *steps, uint64_t *ret_seq)
{
    const struct rb_index *index = cursor->index;
    uint64_t seq = rb_sequences_next(&index->pages, &index->table, from);
    enum looked looked = LOOKED;
    for (; seq != 0; limit--) {
        if (limit == 0 || *steps == 0) {
            looked = limit == 0 ? NONE_SO_FAR : OUT_OF_STEPS;
            break;
        }
        (*steps)--;
        uint32_t leaf = rb_sequences_find(&index->pages, &index->table, seq)->leaf;
        if (leaf_matches(cursor, leaf)) {
            break;
        }
        seq = rb_sequences_next(&index->pages, &index->table, seq + 1);
    }
    *ret_seq = seq;
    return looked;
}

/* Number of messages to check before the leaves are walked; 0: none matches at all. `ahead`: at
 * most so many are left. */
static uint64_t look_limit(struct rb_index_cursor *cursor, uint64_t ahead)
{
    const struct rb_index *index = cursor->index;
    uint64_t leaves = cursor->walk_places;
    uint64_t messages = cursor->walk_messages;
    if (leaves == 0 && cursor->starred) { /* an estimate would be a walk */
        return ahead < LOOK_FIRST ? ahead + 1 : LOOK_FIRST;
    }
    if (leaves == 0) {
        if (cursor->guess_uses == 0) {
            cursor->guess_messages = rb_index_estimate(index, cursor->filters, cursor->filter_count,
                                                       &cursor->guess_leaves);
            if (cursor->guess_messages == 0) {
                return 0;
            }
            cursor->guess_uses = cursor->filter_count;
        }
        cursor->guess_uses--;
        messages = cursor->guess_messages;
        leaves = cursor->guess_leaves;
    }
    if (ahead <= leaves / LOOK_COST) {
        return ahead + 1;
    }
    /* Cost per matching message: checking the messages around it, or its share of a walk. */
    uint64_t batch = messages < BATCH ? messages : BATCH;
    if (LOOK_COST * (index->table.count / messages + 1) * batch > leaves) {
        return CURSOR_LOOK_MIN;
    }
    return leaves / LOOK_COST > CURSOR_LOOK_MAX ? CURSOR_LOOK_MAX
                                                : leaves / LOOK_COST + CURSOR_LOOK_MIN;
}

/* The next message if all match (invariant 4); 0: not known this way. */
static uint64_t next_of_all(struct rb_index_cursor *cursor, uint64_t from)
{
    const struct rb_index *index = cursor->index;
    uint64_t leaves;
    if (!cursor->plain || rb_index_estimate(index, cursor->filters, cursor->filter_count,
                                            &leaves) != index->table.count) {
        return 0;
    }
    cursor->all_to = index->table.last;
    return rb_sequences_next(&index->pages, &index->table, from);
}

/* Prepares the filters, then checks some messages, or continues a walk. False: the steps are used
 * up; otherwise *ret_seq is the next message. */
static bool search(struct rb_index_cursor *cursor, uint64_t begin, uint64_t from, uint32_t *steps,
                   uint64_t *ret_seq)
{
    const struct rb_index *index = cursor->index;
    if (!rb_filters_ready(index, &cursor->all, steps)) {
        return false;
    }
    if (!cursor->walking || from < cursor->walk_from) {
        cursor->walking = false;
        uint64_t limit = look_limit(cursor, index->table.last - from + 1);
        enum looked looked = limit == 0 ? LOOKED : look(cursor, from, limit, steps, ret_seq);
        if (looked != NONE_SO_FAR) {
            /* No message from the caller's start up to here matches; the next call checks the
             * matching one again. */
            cursor->from = begin;
            cursor->to = *ret_seq == 0 ? index->table.last : *ret_seq - 1;
            cursor->found_count = cursor->at = 0;
            return looked == LOOKED;
        }
        if (!begin_walk(cursor, from)) {
            *ret_seq = rb_index_first(index, cursor->filters, cursor->filter_count, from);
            return true;
        }
    }
    if (!go_on_walking(cursor, steps)) {
        return false;
    }
    *ret_seq = next_found(cursor, from);
    /* otherwise messages were added since the walk began */
    return *ret_seq != 0 || cursor->to >= index->table.last;
}

/* The next message, 0: none; or PAUSED. */
static uint64_t find_next(struct rb_index_cursor *cursor, uint64_t from, uint32_t *steps)
{
    const struct rb_index *index = cursor->index;
    if (cursor->filter_count == 0) {
        return rb_sequences_next(&index->pages, &index->table, from);
    }
    if (from <= cursor->all_to) {
        uint64_t seq = rb_sequences_next(&index->pages, &index->table, from);
        if (seq != 0 && seq <= cursor->all_to) {
            return seq;
        }
    }
    uint64_t begin = from;
    if (from >= cursor->from && from <= cursor->to) {
        uint64_t seq = next_found(cursor, from);
        if (seq != 0) {
            return seq;
        }
        from = cursor->to + 1;
    }
    if (from > index->table.last) {
        return 0;
    }
    uint64_t seq = next_of_all(cursor, from);
    if (seq != 0) {
        return seq;
    }
    return search(cursor, begin, from, steps, &seq) ? seq : PAUSED;
}

bool rb_index_cursor_find(struct rb_index_cursor *cursor, uint64_t from, uint32_t *steps,
                          uint64_t *ret_seq)
{
    *ret_seq = 0;
    RB_PAGES_ENTER(&cursor->index->pages, true)
    uint64_t seq;
    do {
        seq = find_next(cursor, from, steps);
    } while (seq == PAUSED && *steps > 0);
    *ret_seq = seq == PAUSED ? 0 : seq;
    return seq != PAUSED;
}

uint64_t rb_index_cursor_next(struct rb_index_cursor *cursor, uint64_t from)
{
    uint32_t steps;
    uint64_t seq;
    bool found;
    do {
        steps = UINT32_MAX;
        found = rb_index_cursor_find(cursor, from, &steps, &seq);
        rb_steps_take(UINT32_MAX - steps);
    } while (!found);
    return seq;
}
