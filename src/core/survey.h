/* survey.h - which streams and connections make a shard's load, and which of them talk to each other.
 *
 * A shard surveys for one period before it gives work away (docs/internals/balance.md). At all other times its
 * survey is NULL, and each of the inline functions costs one comparison. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "core/move.h"

#define RB_SURVEY_ITEMS_MAX 1024u
#define RB_SURVEY_SLOTS (2 * RB_SURVEY_ITEMS_MAX)
#define RB_SURVEY_NONE UINT32_MAX

struct rb_conn;
struct rb_js_stream;

/** Finds the value that most votes name. Source: Boyer and Moore, "MJRTY". */
struct rb_majority {
    uint32_t value, lead, count;
};

struct rb_survey_item {
    void *object; /* NULL: it has ended, or left the shard */
    enum rb_move_kind kind;
    uint64_t work; /* a guess at nanoseconds, of which only the proportions count */
    /* Of a connection. */
    struct rb_majority partner; /* the item of a stream that it feeds, or of its publisher */
    struct rb_majority source;  /* the shard from which its messages come */
};

/** A zeroed one is empty. Items are in the order of their first work, whatever their addresses. */
struct rb_survey {
    uint32_t count;
    uint16_t slots[RB_SURVEY_SLOTS];                      /* an item's index plus 1 */
    struct rb_survey_item items[RB_SURVEY_ITEMS_MAX + 1]; /* the last has all that found no room */
};

/** The value that two thirds of at least `count_min` votes have named; else RB_SURVEY_NONE. */
uint32_t rb_majority_value(const struct rb_majority *majority, uint32_t count_min);
/** Call before a stream or connection is freed or leaves. `survey` may be NULL. */
void rb_survey_forget(struct rb_survey *survey, const void *object);

void rb_survey_add_input(struct rb_survey *survey, struct rb_conn *conn, size_t bytes);
void rb_survey_add_output(struct rb_survey *survey, struct rb_conn *conn, size_t bytes,
                          struct rb_conn *publisher, uint32_t source_shard);
void rb_survey_add_step(struct rb_survey *survey, struct rb_js_stream *stream, size_t bytes,
                        struct rb_conn *feeder);

/** A connection has received bytes. */
static inline void rb_survey_input(struct rb_survey *survey, struct rb_conn *conn, size_t bytes)
{
    if (__builtin_expect(survey != NULL, 0)) {
        rb_survey_add_input(survey, conn, bytes);
    }
}

/** It gets the first message of a send of about `bytes`. `publisher`: of this shard, or NULL. */
static inline void rb_survey_output(struct rb_survey *survey, struct rb_conn *conn, size_t bytes,
                                    struct rb_conn *publisher, uint32_t source_shard)
{
    if (__builtin_expect(survey != NULL, 0)) {
        rb_survey_add_output(survey, conn, bytes, publisher, source_shard);
    }
}

/** A stream takes or delivers a message, or applies a command. `feeder`: of this shard, or NULL. */
static inline void rb_survey_step(struct rb_survey *survey, struct rb_js_stream *stream,
                                  size_t bytes, struct rb_conn *feeder)
{
    if (__builtin_expect(survey != NULL, 0)) {
        rb_survey_add_step(survey, stream, bytes, feeder);
    }
}
