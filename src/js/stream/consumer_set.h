/* consumer_set.h - the consumers of a stream, and what they share. The rooms applied, delivery and consumer change it. */
#pragma once

#include "base/map.h"
#include "js/js.h"

/** A walk over the messages that consumers may need no more. */
struct rb_js_release_walk {
    struct rb_js_consumer *consumer; /* its filters changed, or it `leaves`; NULL: any */
    bool leaves;
    struct rb_msgstore_cursor *cursor; /* over the messages to check; NULL: all */
    struct rb_msgstore_cursor *former; /* of the consumer's filters before the command; or NULL */
    uint64_t at, removed;
};

/** Removed messages of which consumers have yet to hear (consumer/removals.c). */
struct rb_js_removals {
    struct rb_js_gone *gone;
    uint32_t gone_count, gone_cap;
    bool gone_all;          /* too many for `gone`: all consumers recount */
    bool purged;            /* by a purge, which also moves their places */
    bool gone_whole;        /* yet `gone` has all that the purge has removed: they subtract those */
    bool wants_subjects;    /* the store reports subjects of removed messages */
    uint32_t needed_at;     /* among the filters of a subject: the last that needed a message */
    struct rb_list *looked; /* next consumer to recount, while that is done in slices */
    const struct rb_js_consumer *acking; /* its ack removes messages, of which it is not told */
    struct rb_js_release_walk release;   /* of the command under way */
};

struct rb_js_consumer_set {
    struct rb_list all; /* struct rb_js_consumer.of_stream; rb_js_consumers_sort() */
    bool is_unsorted;   /* `all` is not in the order of names */
    struct rb_map by_name;
    uint32_t count;         /* without direct ones */
    uint32_t ordered_count; /* consumers with order per key */
    /* By tier: the consumers with a number of replicas of their own; those that the ledger counts. */
    uint32_t tiered_counts[RB_JS_TIERS], led_counts[RB_JS_TIERS];
    struct rb_js_consumer *uncounted; /* still needs rb_js_consumer_count(); may be NULL */
    struct rb_list proposed;          /* consumer/create.c: proposed, and not yet applied */
    struct rb_js_coming
        *coming; /* consumer/filters.c: the consumer being created or changed; may be NULL */
    uint32_t next_id;
    struct rb_sublist
        *filters; /* of struct rb_js_filter, plain: finds the consumers that match a message */
    struct rb_js_overlaps *overlaps; /* consumer/overlaps.c; NULL: not collected */
    struct rb_js_removals removals;
    bool rests;   /* rb_js_consumers_rest() */
    bool is_deaf; /* rb_js_stream_overhear() */
    /* consumer/meta_copy.c: the next consumer to restore (SIZE_MAX: none is left), and the command of the last one */
    size_t restore_at;
    uint64_t restore_index;
};
