/* duration.h - durations in nanoseconds, and as Go writes and reads them: "1m0s", "1.5h". */
#pragma once

#include "ringbus/slice.h"

#define RB_SECOND_NS INT64_C(1000000000)

#define RB_DURATION_TEXT_MAX 40
/** Returns `out`, with a text such as "1h2m3.5s", "250ms" or "0s". */
const char *rb_duration_text(int64_t ns, char out[RB_DURATION_TEXT_MAX]);

/**
 * Reads a sign and then numbers with units (ns us ms s m h), or "0". False: the text is malformed
 * or the duration too long, and `problem` says so in Go's words.
 */
bool rb_duration_read(struct rb_slice text, int64_t *ret_ns, char *problem, size_t problem_cap);

static inline bool rb_duration_parse(struct rb_slice text, int64_t *ret_ns)
{
    return rb_duration_read(text, ret_ns, NULL, 0);
}
