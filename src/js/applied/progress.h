/* progress.h - the text of the commands DELIVERED and ACKED.
 *
 * Numbers are varints (base/varint.h). Each *range* of sequences is:
 *   signed  first sequence - (last sequence of the range before + 1), 0 before the first
 *   number  length << 2 | op
 *   number  deliveries so far, for ops AGAIN and SPENT
 *
 * DELIVERED  u8 1, u8 kind
 *   kind 0   number: first consumer sequence; number: time, ns; ranges of ONE (new) and AGAIN
 *   kind 1   the position only: numbers consumer sequence, stream sequence, time
 *   kind 2   all that a checkpoint has of a consumer (saved.c), from `delivered` on; a
 *            version that does not know this kind reads the position, which is first
 *   kind 3   three zeroes, which such a version reads as an old position; then for each NAK or +WPI numbers: sequence,
 *            deliveries so far, time (times.c)
 * DELIVERED_BY_KEY  u8 1; numbers: next_seq before it, stream sequence of the leader's ack floor; then as
 *            kind 0, with HELD among the ranges
 * ACKED      u8 1, number: time; ranges of ONE, ALL (everything up to it), SPENT
 */
#pragma once

#include "ringbus/mem.h"
#include "ringbus/slice.h"

#define RB_JS_PROGRESS_VERSION 1
enum { RB_JS_KIND_RANGES, RB_JS_KIND_POSITION, RB_JS_KIND_STATE, RB_JS_KIND_TIMES };
/** Zeroes before the times in their command. */
#define RB_JS_TIMES_HEAD_NUMBERS 3u

enum rb_js_range_op { RB_JS_RANGE_ONE, RB_JS_RANGE_ALL, RB_JS_RANGE_SPENT, RB_JS_RANGE_AGAIN };

/** In deliveries, which have no SPENT: passed and held back (delivery/order.h). */
#define RB_JS_RANGE_HELD RB_JS_RANGE_SPENT

struct rb_js_range {
    enum rb_js_range_op op;
    uint64_t seq, len, count;
};

/**
 * Body of a command under construction: DELIVERED or ACKED of this turn. Successive sequences are
 * joined into ranges.
 */
struct rb_js_ranges {
    uint8_t *bytes;
    uint32_t len, cap;
    uint64_t previous;           /* last sequence written */
    uint64_t open_seq, open_len; /* the open range, not written yet */
    uint64_t open_count;
    uint8_t open_op;
};

/** True if nothing was added. */
static inline bool rb_js_ranges_empty(const struct rb_js_ranges *ranges)
{
    return ranges->len == 0 && ranges->open_len == 0;
}

void rb_js_ranges_deinit(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** Empties the list; keeps its memory unless that is large. */
void rb_js_ranges_clear(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** Reserves memory for the next rb_js_ranges_add(). False: refused. */
bool rb_js_ranges_reserve(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** Writes the open range; the list is then complete in bytes[0..len). False: memory refused. */
bool rb_js_ranges_end(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** Adds a sequence to the list. False: memory refused, nothing was added. */
bool rb_js_ranges_add(struct rb_js_ranges *ranges, struct rb_budget *budget, enum rb_js_range_op op,
                      uint64_t seq, uint64_t count);
/** Replaces `range`, which is zeroed at first, by the next one. False: none follows, or it is damaged. */
bool rb_js_ranges_next(struct rb_reader *reader, struct rb_js_range *range);
