/* history.h - the server's counters of the last five minutes, with which the dashboard's graphs
 * begin. One thread adds samples and reads them. */
#pragma once

#include <stdint.h>

#include "json/write.h"

#define RB_HISTORY_PERIOD_NS UINT64_C(2000000000)
#define RB_HISTORY_SAMPLES 151u /* 150 periods */

/** Sums over all shards at one moment. Traffic is that of clients, as in the dashboard's tables. */
struct rb_history_sample {
    uint64_t at_ns; /* of the monotonic clock */
    uint64_t in_msgs, out_msgs, in_bytes, out_bytes;
    uint64_t js_published, js_delivered;
    uint64_t conns;
};

/** A ring; zeroed, it is empty. */
struct rb_history {
    struct rb_history_sample samples[RB_HISTORY_SAMPLES];
    uint64_t added;
};

/** Adds a sample that is not older than the others. In a full ring it replaces the oldest. */
void rb_history_add(struct rb_history *history, const struct rb_history_sample *sample);
/**
 * Writes an object with one array per counter, oldest value first. Array "age_ms" says how long
 * before the newest sample each was taken; "span_ms" is the time that a full ring covers.
 */
void rb_history_write(const struct rb_history *history, struct rb_out *json);
