/* filters.h - the new configuration of a consumer, while its filters are compared and added in slices. */
#pragma once

#include "base/subject_set.h"
#include "js/applied/shared.h"

/** More filters than these are compared only when their command is applied, in slices. */
#define RB_JS_FILTERS_MANY 512u

static inline bool rb_js_filters_are_many(const struct rb_js_consumer_config *config)
{
    return config->filter_subjects.count > RB_JS_FILTERS_MANY;
}

/** The filters of a configuration while they are added to the stream's. */
struct rb_js_filters {
    struct rb_js_stream *stream;
    const struct rb_slice *subjects; /* one ">" when there are none */
    uint32_t count;
    bool repeat;  /* one filter contains another */
    bool shared;  /* another consumer may get the same messages */
    bool refused; /* memory for `added` was refused */
    /* the consumer that has them, if consumers of mirrors and sources may share messages; else NULL */
    const struct rb_js_consumer_config *sharer;
    struct rb_js_filter *added;
    /* private to filters.c: progress of each part */
    struct rb_subject_set set;
    uint32_t in_set, compared, added_count, other_at;
    struct rb_list *other;
};

/** The new configuration of a consumer that a command creates or changes. */
struct rb_js_coming {
    struct rb_arena *arena; /* NULL: a consumer took it */
    struct rb_js_consumer_config *config;
    struct rb_js_filters filters;
    bool allowed; /* all checks passed; the filters are yet to be added */
};

/** Begins with the filters of `config`, which must stay valid until the end. */
void rb_js_filters_begin(struct rb_js_filters *filters, struct rb_js_stream *stream,
                         const struct rb_js_consumer_config *config);
/** Frees `slots` filters, of which the first `count` are among the stream's. */
void rb_js_filters_drop(struct rb_js_stream *stream, struct rb_js_filter *added, uint32_t count,
                        uint32_t slots);
/** Removes `added` from the stream's filters, unless a consumer took it. */
void rb_js_filters_end(struct rb_js_filters *filters);
/** Determines `repeat`. False: call again with the next slice. */
bool rb_js_filters_compare(struct rb_js_filters *filters, uint32_t *steps);
/** Determines `shared`, ignoring `except`. False: call again with the next slice. */
bool rb_js_filters_compare_others(struct rb_js_filters *filters,
                                  const struct rb_js_consumer *except, uint32_t *steps);
/** Allocates `added` and adds it to the stream's filters, or sets `refused`. False: call again with the next slice. */
bool rb_js_filters_add(struct rb_js_filters *filters, uint32_t *steps);
/** Fills a zeroed `coming`. RB_ERR_MEMORY, RB_ERR_CORRUPT: its arena is still to be destroyed. */
enum rb_err rb_js_coming_read(struct rb_js_coming *coming, struct rb_js_stream *stream,
                              struct rb_slice json);

/* overlaps.c */
/** Call when the consumer has got its filters, and before it loses them. */
void rb_js_overlaps_add(const struct rb_js_consumer *consumer);
void rb_js_overlaps_remove(const struct rb_js_consumer *consumer);
/** True if `shared` is certainly false. False: the filters must be compared with each consumer's. */
bool rb_js_overlaps_none(const struct rb_js_filters *filters, const struct rb_js_consumer *except);
