/* trends.h - the last hour of each stream and consumer of a server, in bounded memory.
 *
 * One thread adds reports, and any thread reads.
 */
#pragma once

#include "json/write.h"
#include "server/collect/report.h"

#define RB_TRENDS_SPAN_MS UINT64_C(3600000)

struct rb_trends;

/** It keeps at most `max_bytes`. NULL: no memory. */
struct rb_trends *rb_trends_create(uint64_t max_bytes);
/** NULL is allowed. */
void rb_trends_destroy(struct rb_trends *trends);
/** Samples each stream and consumer of a report that lists them all, and forgets the others. */
void rb_trends_add(struct rb_trends *trends, const struct rb_report *report, uint64_t now_ns);

/**
 * Writes the member "history": "age_ms" and an array for each figure, the oldest value first; null: it was not known here.
 * Where a follower knew only an upper bound of "pending", "pending_at_most" has it.
 * Writes nothing for an item without samples, or if `trends` is NULL.
 */
void rb_trends_write(struct rb_trends *trends, const struct rb_report_js_item *item,
                     uint64_t now_ns, struct rb_out *json);

/** The steady growth of a consumer's backlog. */
struct rb_backlog_growth {
    uint64_t messages; /* 0: it does not grow steadily */
    uint64_t span_ms;
};
/** As of the last report. `trends` may be NULL. */
struct rb_backlog_growth rb_trends_growth(struct rb_trends *trends,
                                          const struct rb_report_js_item *item);
