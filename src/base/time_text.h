/* time_text.h - times in the form of RFC 3339, as Go reads and writes them. */
#pragma once

#include "ringbus/slice.h"

/** Go's zero time: the beginning of the year 1. */
#define RB_ZERO_TIME INT64_MIN
#define RB_TIME_ERROR_MAX 160
#define RB_TIME_TEXT_MAX 40

/**
 * Gives nanoseconds since 1970. Years outside 1677..2262 become the nearest time that fits, but for
 * the zero time. False: `error` says what is wrong, in Go's words.
 */
bool rb_time_parse(struct rb_slice text, int64_t *ret_ns, char error[RB_TIME_ERROR_MAX]);

/**
 * Returns `out`, with the time in the zone that is `offset_s` east of UTC. The fraction of the
 * second has no zeros at its end. The two earliest values give the zero time.
 */
const char *rb_time_text(int64_t ns, int32_t offset_s, char out[RB_TIME_TEXT_MAX]);
