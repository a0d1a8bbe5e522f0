/* index_inside.h - declarations shared by the files of the index. Only storage/index includes
 * it. */
#pragma once

#include "base/subject_set.h"
#include "storage/index/filter.h"
#include "storage/index/sequences.h"

/* The former pages of a cleared index. */
struct rb_index_past {
    struct rb_index_past *next;
    struct rb_pages pages;
};

struct rb_index {
    struct rb_pages pages;
    struct rb_index_past *past; /* pages to be freed (index_clear.c) */
    /* index_clear.c: has the same messages, up to its last sequence; NULL: none is being built */
    struct rb_index *heir;
    struct rb_sequences table;
    struct rb_subjects subjects;
    uint64_t message_bytes;       /* sum of the messages' sizes */
    uint64_t epoch;               /* how often handles of leaves became invalid */
    uint64_t first_seq, first_us; /* time of a message that was requested: that of the first one */
    uint32_t loaded_from;         /* pages below this, except the first, stayed on disk */
};

/**
 * The filters of a query or a cursor. A long list is also kept as a set, because checking each
 * filter would take too long.
 */
struct rb_filters {
    const struct rb_slice *items;
    uint32_t count;
    struct rb_subject_set *set; /* NULL: few, or memory was refused */
    uint32_t in_set;            /* `count` without a set */
};
/**
 * Begins with `items`, whose bytes must stay valid until the end. No other call is allowed before
 * rb_filters_ready() returns true.
 */
struct rb_filters rb_filters_begin(const struct rb_index *index, const struct rb_slice *items,
                                   uint32_t count);
bool rb_filters_go_on(const struct rb_index *index, struct rb_filters *filters, uint32_t *steps);
/** Adds further filters to the set. False: the steps are used up. */
static inline bool rb_filters_ready(const struct rb_index *index, struct rb_filters *filters,
                                    uint32_t *steps)
{
    return filters->in_set == filters->count || rb_filters_go_on(index, filters, steps);
}
void rb_filters_end(const struct rb_index *index, struct rb_filters *filters);

/** The frozen region; if there is none, the one in use. */
struct rb_pages *rb_index_frozen(const struct rb_index *index);
void rb_index_past_free(struct rb_index *index);

/** True if a filter matches everything, or there are no filters. */
bool rb_index_is_everything(const struct rb_slice *filters, uint32_t count);
/**
 * Estimates the number of matching messages, cheaply: counts a message once per matching filter,
 * and is no less than the number of matching leaves.
 */
uint64_t rb_index_estimate(const struct rb_index *index, const struct rb_slice *filters,
                           uint32_t count, uint64_t *ret_leaves);
/** An upper bound on the leaves that walks for the filters visit, from the inner nodes alone. */
uint64_t rb_index_reach(const struct rb_index *index, const struct rb_slice *filters,
                        uint32_t count);
/**
 * True if no subject matches two filters and counting matches is cheap, because no filter has a
 * `*`.
 */
bool rb_index_is_plain(const struct rb_filters *filters);
/** True if the subject of this leaf matches one of the filters. */
bool rb_index_leaf_matches(const struct rb_index *index, const struct rb_filters *filters,
                           uint32_t leaf);
/** The same for one of the first `count` filters. */
bool rb_index_earlier_matches(const struct rb_index *index, const struct rb_filters *filters,
                              uint32_t count, uint32_t leaf);
/** True if the filter may match subjects of an earlier one. */
bool rb_index_overlaps_earlier(const struct rb_filters *filters, uint32_t at);
