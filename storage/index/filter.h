/* filter.h - matches subjects against a filter with wildcards: one subject, byte by byte, and as a
 * walk over the tree of subjects. */
#pragma once

#include "storage/index/subjects.h"

/* Position in a filter: twice the offset of the next byte, plus 1 if the wildcard there has matched
 * a byte. */
typedef uint32_t rb_filter_state;
#define RB_FILTER_DEAD UINT32_MAX

/** True for filters that match everything: empty, or ">". */
bool rb_filter_everything(struct rb_slice filter);
/** True if the filter has no wildcard. */
bool rb_filter_is_literal(struct rb_slice filter);
/** True if the only wildcard is a `>`: the matching subjects are one subtree. */
bool rb_filter_is_plain(struct rb_slice filter);
/** The filter with a `>` from its first wildcard on; may use out[RB_MSGSTORE_SUBJECT_MAX]. */
struct rb_slice rb_filter_widen(struct rb_slice filter, uint8_t *out);
/**
 * Advances by some bytes of a subject. RB_FILTER_DEAD: no subject with this beginning matches.
 * Begin with 0.
 */
rb_filter_state rb_filter_step(struct rb_slice filter, rb_filter_state state, const uint8_t *bytes,
                               size_t len);
/** True if a subject that ends here matches. */
bool rb_filter_accepts(struct rb_slice filter, rb_filter_state state);
/** True if every continuation of the subject matches. */
bool rb_filter_open(struct rb_slice filter, rb_filter_state state);
bool rb_filter_matches(struct rb_slice filter, struct rb_slice subject);
/** True if a subject may match both filters; false only if there is certainly none. */
bool rb_filter_overlap(struct rb_slice a, struct rb_slice b);

#define RB_FILTER_WALK_MAX (RB_MSGSTORE_SUBJECT_MAX + 2)

/* A walk over the matching leaves, in byte order of their subjects. The struct is large and is on
 * the caller's stack. */
struct rb_filter_walk {
    const struct rb_pages *pages;
    struct rb_slice filter;
    uint32_t *steps; /* nodes that it may still visit; NULL: no limit */
    bool paused;     /* stopped because `steps` was used up */
    uint64_t loads;  /* pages read from disk by the last step (home->loads) */
    uint32_t depth;
    struct rb_filter_place {
        uint32_t node;
        uint16_t at; /* 0: the node's end comes next; else 1 + index of the next key */
        uint16_t pad;
        rb_filter_state state;
    } places[RB_FILTER_WALK_MAX];
};

/** Moves `place` behind the next child of its node that could match, and returns that; 0: none. */
uint32_t rb_filter_next_child(struct rb_slice filter, struct rb_filter_place *place,
                              const struct rb_subjects_node *node);
void rb_filter_walk_begin(struct rb_filter_walk *walk, const struct rb_pages *pages, uint32_t root,
                          struct rb_slice filter);
/** Moves behind the subject `to`, or (inclusive) to it; `to` need not exist. */
void rb_filter_walk_seek(struct rb_filter_walk *walk, struct rb_slice to, bool inclusive);
/**
 * The subject at which a paused walk continues, for an inclusive seek; in
 * out[RB_MSGSTORE_SUBJECT_MAX].
 */
struct rb_slice rb_filter_walk_place(const struct rb_filter_walk *walk, uint8_t *out);
/**
 * Returns the next leaf; 0: no more, or paused. With ret_messages, a node whose subjects all match
 * is returned in place of its leaves; *ret_messages is the number of messages of the node or leaf.
 */
uint32_t rb_filter_walk_next(struct rb_filter_walk *walk, uint64_t *ret_messages);
