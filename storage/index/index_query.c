/* index_query.c - queries by subject: one subject, the next, the number of matches, the first and
 * the last match.
 *
 * 1. A subtree of which every subject matches is counted by its root (subjects.c, invariant 3).
 * 2. A message that matches several filters counts once: a leaf is taken under the first filter
 *    that it matches.
 * 3. If there are fewer messages than matching leaves, messages are checked one by one; otherwise
 *    the matching leaves are walked.
 */
#include "base/steps.h"
#include "storage/index/index_inside.h"

#define FILTERS_FEW 8u /* filters compared one by one */
#define REACH_FILTERS_MAX 256u
#define LOOK_MIN 16u   /* messages checked before the tree is walked */
#define LOOK_MAX 2048u /* at most */
#define LOOK_COST 4u   /* checking a message costs as much as walking so many leaves */

bool rb_index_is_everything(const struct rb_slice *filters, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (rb_filter_everything(filters[i])) {
            return true;
        }
    }
    return count == 0;
}

struct rb_filters rb_filters_begin(const struct rb_index *index, const struct rb_slice *items,
                                   uint32_t count)
{
    struct rb_budget *budget = index->pages.budget;
    struct rb_filters filters = { items, count, NULL, count };
    if (count > FILTERS_FEW) {
        filters.set = rb_alloc(budget, sizeof(*filters.set));
    }
    if (filters.set != NULL) {
        rb_subject_set_init(filters.set, budget);
        filters.in_set = 0;
    }
    return filters;
}

bool rb_filters_go_on(const struct rb_index *index, struct rb_filters *filters, uint32_t *steps)
{
    for (; filters->in_set < filters->count; filters->in_set++, (*steps)--) {
        if (*steps == 0) {
            return false;
        }
        if (!rb_subject_set_add(filters->set, filters->items[filters->in_set])) {
            rb_filters_end(index, filters);
            filters->in_set = filters->count;
            break;
        }
    }
    return true;
}

static struct rb_filters all_filters(const struct rb_index *index, const struct rb_slice *items,
                                     uint32_t count)
{
    struct rb_filters filters = rb_filters_begin(index, items, count);
    uint32_t steps = UINT32_MAX;
    (void)rb_filters_ready(index, &filters, &steps);
    return filters;
}

void rb_filters_end(const struct rb_index *index, struct rb_filters *filters)
{
    if (filters->set != NULL) {
        rb_subject_set_deinit(filters->set);
        rb_free(index->pages.budget, filters->set, sizeof(*filters->set));
        filters->set = NULL;
    }
}

bool rb_index_earlier_matches(const struct rb_index *index, const struct rb_filters *filters,
                              uint32_t count, uint32_t leaf)
{
    uint8_t name[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_subjects_name(&index->pages, leaf, name);
    if (filters->set != NULL && count == filters->count) {
        return rb_subject_set_overlaps(filters->set, subject, 1) > 0;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (rb_filter_matches(filters->items[i], subject)) {
            return true;
        }
    }
    return false;
}

bool rb_index_leaf_matches(const struct rb_index *index, const struct rb_filters *filters,
                           uint32_t leaf)
{
    return rb_index_earlier_matches(index, filters, filters->count, leaf);
}

bool rb_index_overlaps_earlier(const struct rb_filters *filters, uint32_t at)
{
    if (filters->set != NULL) {
        return rb_subject_set_overlaps(filters->set, filters->items[at], 2) > 1;
    }
    for (uint32_t i = 0; i < at; i++) {
        if (rb_filter_overlap(filters->items[i], filters->items[at])) {
            return true;
        }
    }
    return false;
}

bool rb_index_is_plain(const struct rb_filters *filters)
{
    for (uint32_t i = 0; i < filters->count; i++) {
        if (!rb_filter_is_plain(filters->items[i]) || rb_index_overlaps_earlier(filters, i)) {
            return false;
        }
    }
    return true;
}

static uint64_t count_filter(const struct rb_index *index, struct rb_slice filter)
{
    struct rb_filter_walk walk;
    rb_filter_walk_begin(&walk, &index->pages, index->subjects.root, filter);
    uint64_t sum = 0;
    uint64_t messages;
    while (rb_filter_walk_next(&walk, &messages) != 0) {
        sum += messages;
    }
    return sum;
}

uint64_t rb_index_estimate(const struct rb_index *index, const struct rb_slice *filters,
                           uint32_t count, uint64_t *ret_leaves)
{
    uint64_t sum = 0;
    uint64_t leaves = 0;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t messages = count_filter(index, filters[i]);
        sum += messages;
        leaves += rb_filter_is_literal(filters[i]) ? 1 : messages;
    }
    *ret_leaves = leaves < index->subjects.count ? leaves : index->subjects.count;
    return sum;
}

uint64_t rb_index_reach(const struct rb_index *index, const struct rb_slice *filters,
                        uint32_t count)
{
    const uint64_t all = index->subjects.count;
    uint64_t sum = count > REACH_FILTERS_MAX ? all : 0;
    for (uint32_t i = 0; i < count && sum < all; i++) {
        uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
        sum += rb_filter_is_literal(filters[i])
                   ? 1
                   : count_filter(index, rb_filter_widen(filters[i], bytes));
    }
    return sum < all ? sum : all;
}

uint64_t rb_index_subjects_near(const struct rb_index *index, struct rb_slice filter)
{
    RB_PAGES_ENTER(&index->pages, 0)
    return rb_index_reach(index, &filter, 1);
}

bool rb_index_subject(const struct rb_index *index, struct rb_slice subject,
                      struct rb_msgstore_subject *ret_subject)
{
    RB_PAGES_ENTER(&index->pages, false)
    uint32_t leaf = rb_subjects_find(&index->pages, &index->subjects, subject);
    if (leaf == 0) {
        return false;
    }
    struct rb_subjects_leaf l;
    rb_subjects_leaf(&index->pages, leaf, &l);
    *ret_subject = (struct rb_msgstore_subject){ subject, l.count, l.first, l.last };
    return true;
}

static enum rb_msgstore_walk list_subjects(const struct rb_index *index, struct rb_slice filter,
                                           struct rb_msgstore_subjects *at, uint32_t *steps,
                                           struct rb_msgstore_subject *ret_subjects, uint32_t max,
                                           uint32_t *ret_count, uint8_t *names)
{
    struct rb_filter_walk walk;
    rb_filter_walk_begin(&walk, &index->pages, index->subjects.root, filter);
    if (at->begun) {
        rb_filter_walk_seek(&walk, rb_slice_of(at->last, at->last_len), at->paused);
    }
    walk.steps = steps;
    uint32_t count = 0, last = 0;
    size_t names_len = 0;
    for (uint32_t leaf; count < max && (leaf = rb_filter_walk_next(&walk, NULL)) != 0; count++) {
        struct rb_subjects_leaf l;
        rb_subjects_leaf(&index->pages, leaf, &l);
        ret_subjects[count] = (struct rb_msgstore_subject){ .count = l.count,
                                                            .first_seq = l.first,
                                                            .last_seq = l.last };
        last = leaf;
        if (names != NULL) {
            ret_subjects[count].subject = rb_subjects_name(&index->pages, leaf, names + names_len);
            names_len += ret_subjects[count].subject.len;
            max = names_len + RB_MSGSTORE_SUBJECT_MAX > RB_MSGSTORE_NAMES_BYTES ? count + 1 : max;
        }
    }
    *ret_count = count;
    if (count < max && !walk.paused) {
        return RB_MSGSTORE_END;
    }
    at->begun = true;
    at->paused = walk.paused;
    at->last_len = (uint32_t)(walk.paused ? rb_filter_walk_place(&walk, at->last)
                                          : rb_subjects_name(&index->pages, last, at->last))
                       .len;
    return walk.paused ? RB_MSGSTORE_PAUSED : RB_MSGSTORE_FOUND;
}

enum rb_msgstore_walk rb_index_list_subjects(const struct rb_index *index, struct rb_slice filter,
                                             struct rb_msgstore_subjects *at, uint32_t *steps,
                                             struct rb_msgstore_subject *ret_subjects, uint32_t max,
                                             uint32_t *ret_count, uint8_t *names)
{
    *ret_count = 0;
    RB_PAGES_ENTER(&index->pages, RB_MSGSTORE_END)
    return list_subjects(index, filter, at, steps, ret_subjects, max, ret_count, names);
}

enum rb_msgstore_walk rb_index_walk_subjects(const struct rb_index *index, struct rb_slice filter,
                                             struct rb_msgstore_subjects *at, uint32_t *steps,
                                             struct rb_msgstore_subject *ret_subject)
{
    uint32_t count;
    enum rb_msgstore_walk found =
        rb_index_list_subjects(index, filter, at, steps, ret_subject, 1, &count, NULL);
    if (found == RB_MSGSTORE_FOUND) {
        ret_subject->subject = rb_slice_of(at->last, at->last_len);
    }
    return found;
}

uint64_t rb_index_subject_count(const struct rb_index *index, struct rb_slice filter)
{
    RB_PAGES_ENTER(&index->pages, 0)
    if (rb_filter_everything(filter)) {
        return index->subjects.count;
    }
    struct rb_filter_walk walk;
    rb_filter_walk_begin(&walk, &index->pages, index->subjects.root, filter);
    uint64_t count = 0;
    while (rb_filter_walk_next(&walk, NULL) != 0) {
        count++;
    }
    return count;
}

/* ---- counting ---- */

/* Counts matching messages with sequence >= from by leaves; UINT64_MAX: there were more than
 * `leaves_max` leaves. */
static uint64_t count_leaves(const struct rb_index *index, const struct rb_filters *filters,
                             uint64_t from, uint64_t leaves_max)
{
    uint64_t sum = 0;
    uint64_t leaves = 0;
    for (uint32_t i = 0; i < filters->count; i++) {
        bool shared = rb_index_overlaps_earlier(filters, i);
        if (from == 0 && !shared) {
            sum += count_filter(index, filters->items[i]);
            continue;
        }
        struct rb_filter_walk walk;
        rb_filter_walk_begin(&walk, &index->pages, index->subjects.root, filters->items[i]);
        uint32_t leaf;
        while ((leaf = rb_filter_walk_next(&walk, NULL)) != 0) {
            if (leaves++ == leaves_max) {
                return UINT64_MAX;
            }
            struct rb_subjects_leaf l;
            rb_subjects_leaf(&index->pages, leaf, &l);
            if (from <= l.last && !(shared && rb_index_earlier_matches(index, filters, i, leaf))) {
                sum += l.count - rb_subjects_below(&index->pages, leaf, from);
            }
        }
    }
    return sum;
}

/* Counts matching messages in from..to one by one. */
static uint64_t count_messages(const struct rb_index *index, const struct rb_filters *filters,
                               uint64_t from, uint64_t to)
{
    uint64_t sum = 0;
    uint64_t seq = rb_sequences_next(&index->pages, &index->table, from);
    while (seq != 0 && seq <= to) {
        rb_steps_take(1);
        rb_pages_breathe(&index->pages);
        uint32_t leaf = rb_sequences_find(&index->pages, &index->table, seq)->leaf;
        sum += rb_index_leaf_matches(index, filters, leaf);
        seq = rb_sequences_next(&index->pages, &index->table, seq + 1);
    }
    return sum;
}

/* Counts matching messages from `from` on; `below`: number of messages before `from`. */
static uint64_t count_from(const struct rb_index *index, const struct rb_filters *filters,
                           uint64_t from, uint64_t below)
{
    const struct rb_sequences *table = &index->table;
    uint64_t rest = table->count - below;
    if (below == 0) {
        return count_leaves(index, filters, 0, UINT64_MAX);
    }
    if (rb_index_is_plain(filters)) {
        uint64_t leaves;
        uint64_t matching = rb_index_estimate(index, filters->items, filters->count, &leaves);
        if (matching == 0 || matching == table->count) {
            return matching == 0 ? 0 : rest;
        }
    }
    uint64_t fewer = rest < below ? rest : below;
    uint64_t sum = count_leaves(index, filters, from, fewer * LOOK_COST);
    if (sum != UINT64_MAX) {
        return sum;
    }
    if (rest <= below) {
        return count_messages(index, filters, from, table->last);
    }
    return count_leaves(index, filters, 0, UINT64_MAX) -
           count_messages(index, filters, table->first, from - 1);
}

uint64_t rb_index_count(const struct rb_index *index, const struct rb_slice *filters,
                        uint32_t count, uint64_t from)
{
    RB_PAGES_ENTER(&index->pages, 0)
    const struct rb_sequences *table = &index->table;
    if (table->count == 0 || from > table->last) {
        return 0;
    }
    uint64_t below = rb_sequences_below(&index->pages, table, from);
    if (below == table->count || rb_index_is_everything(filters, count)) {
        return table->count - below;
    }
    struct rb_filters all = all_filters(index, filters, count);
    uint64_t sum = count_from(index, &all, from, below);
    rb_filters_end(index, &all);
    return sum;
}

/* ---- first and last ---- */

/* Number of messages to check before the leaves are walked: so many that some are expected to
 * match. */
static uint64_t look_at(const struct rb_index *index, uint64_t most, uint64_t leaves)
{
    uint64_t expected = LOOK_COST * (index->table.count / most + 1);
    uint64_t limit = expected < LOOK_MIN ? LOOK_MIN : expected;
    limit = limit > LOOK_MAX ? LOOK_MAX : limit;
    return limit < leaves ? limit : leaves;
}

static uint64_t last_of_leaves(const struct rb_index *index, const struct rb_slice *filters,
                               uint32_t count, uint64_t up_to)
{
    uint64_t best = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct rb_filter_walk walk;
        rb_filter_walk_begin(&walk, &index->pages, index->subjects.root, filters[i]);
        uint32_t leaf;
        while ((leaf = rb_filter_walk_next(&walk, NULL)) != 0) {
            struct rb_subjects_leaf l;
            rb_subjects_leaf(&index->pages, leaf, &l);
            if (l.last <= best || l.first > up_to) {
                continue;
            }
            uint64_t seq = rb_subjects_prev(&index->pages, leaf, up_to);
            best = seq > best ? seq : best;
        }
    }
    return best;
}

uint64_t rb_index_last(const struct rb_index *index, const struct rb_slice *filters, uint32_t count,
                       uint64_t up_to)
{
    RB_PAGES_ENTER(&index->pages, 0)
    if (rb_index_is_everything(filters, count)) {
        return rb_sequences_prev(&index->pages, &index->table, up_to);
    }
    uint64_t leaves;
    uint64_t most = rb_index_estimate(index, filters, count, &leaves);
    if (most == 0) {
        return 0;
    }
    uint64_t seq = rb_sequences_prev(&index->pages, &index->table, up_to);
    struct rb_filters all = all_filters(index, filters, count);
    bool found = false;
    for (uint64_t left = look_at(index, most, leaves); left > 0 && seq != 0; left--) {
        uint32_t leaf = rb_sequences_find(&index->pages, &index->table, seq)->leaf;
        found = rb_index_leaf_matches(index, &all, leaf);
        if (found) {
            break;
        }
        seq = rb_sequences_prev(&index->pages, &index->table, seq - 1);
    }
    rb_filters_end(index, &all);
    return found || seq == 0 ? seq : last_of_leaves(index, filters, count, seq);
}

static uint64_t first_of_leaves(const struct rb_index *index, const struct rb_slice *filters,
                                uint32_t count, uint64_t from)
{
    uint64_t best = UINT64_MAX;
    for (uint32_t i = 0; i < count; i++) {
        struct rb_filter_walk walk;
        rb_filter_walk_begin(&walk, &index->pages, index->subjects.root, filters[i]);
        uint32_t leaf;
        while ((leaf = rb_filter_walk_next(&walk, NULL)) != 0) {
            struct rb_subjects_leaf l;
            rb_subjects_leaf(&index->pages, leaf, &l);
            if (l.first >= best || l.last < from) {
                continue;
            }
            uint64_t seq = rb_subjects_next(&index->pages, leaf, from);
            best = seq < best ? seq : best;
        }
    }
    return best == UINT64_MAX ? 0 : best;
}

uint64_t rb_index_first(const struct rb_index *index, const struct rb_slice *filters,
                        uint32_t count, uint64_t from)
{
    RB_PAGES_ENTER(&index->pages, 0)
    if (rb_index_is_everything(filters, count)) {
        return rb_sequences_next(&index->pages, &index->table, from);
    }
    uint64_t leaves;
    uint64_t most = rb_index_estimate(index, filters, count, &leaves);
    if (most == 0) {
        return 0;
    }
    uint64_t seq = rb_sequences_next(&index->pages, &index->table, from);
    struct rb_filters all = all_filters(index, filters, count);
    bool found = false;
    for (uint64_t left = look_at(index, most, leaves); left > 0 && seq != 0; left--) {
        uint32_t leaf = rb_sequences_find(&index->pages, &index->table, seq)->leaf;
        found = rb_index_leaf_matches(index, &all, leaf);
        if (found) {
            break;
        }
        seq = rb_sequences_next(&index->pages, &index->table, seq + 1);
    }
    rb_filters_end(index, &all);
    return found || seq == 0 ? seq : first_of_leaves(index, filters, count, seq);
}
