/* progress.c - writes and reads ranges of sequences (progress.h). */
#include "js/applied/progress.h"

#include <stdckdint.h>

#include "base/number.h"
#include "base/varint.h"

#define RANGES_FIRST 64
#define RANGES_KEPT 4096

void rb_js_ranges_deinit(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    rb_free(budget, ranges->bytes, ranges->cap);
    *ranges = (struct rb_js_ranges){ 0 };
}

void rb_js_ranges_clear(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    if (ranges->cap > RANGES_KEPT) {
        rb_js_ranges_deinit(ranges, budget);
        return;
    }
    ranges->len = 0;
    ranges->previous = ranges->open_seq = ranges->open_len = 0;
}

bool rb_js_ranges_reserve(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    return ranges->cap - ranges->len >= 3 * RB_VARINT_MAX ||
           RB_GROW(budget, ranges->bytes, ranges->cap, RANGES_FIRST);
}

static bool has_count(enum rb_js_range_op op)
{
    return op == RB_JS_RANGE_SPENT || op == RB_JS_RANGE_AGAIN;
}

bool rb_js_ranges_end(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    if (ranges->open_len == 0) {
        return true;
    }
    if (!rb_js_ranges_reserve(ranges, budget)) {
        return false;
    }
    uint8_t *at = ranges->bytes + ranges->len;
    at = rb_varint_put(at, rb_zigzag(ranges->open_seq - (ranges->previous + 1)));
    at = rb_varint_put(at, ranges->open_len << 2 | ranges->open_op);
    if (has_count(ranges->open_op)) {
        at = rb_varint_put(at, ranges->open_count);
    }
    ranges->len = (uint32_t)(at - ranges->bytes);
    ranges->previous = ranges->open_seq + ranges->open_len - 1;
    ranges->open_len = 0;
    return true;
}

bool rb_js_ranges_add(struct rb_js_ranges *ranges, struct rb_budget *budget, enum rb_js_range_op op,
                      uint64_t seq, uint64_t count)
{
    if (ranges->open_len > 0 && ranges->open_op == op && op != RB_JS_RANGE_ALL &&
        ranges->open_seq + ranges->open_len == seq &&
        (!has_count(op) || ranges->open_count == count)) {
        ranges->open_len++;
        return true;
    }
    if (op == RB_JS_RANGE_ALL && ranges->open_len > 0 && ranges->open_op == op) {
        ranges->open_seq = rb_max(seq, ranges->open_seq);
        return true; /* the later ack includes the earlier one */
    }
    if (!rb_js_ranges_end(ranges, budget) || ranges->len > UINT32_MAX / 4) {
        return false;
    }
    ranges->open_op = (uint8_t)op;
    ranges->open_seq = seq;
    ranges->open_len = 1;
    ranges->open_count = count;
    return true;
}

bool rb_js_ranges_next(struct rb_reader *reader, struct rb_js_range *range)
{
    if (reader->at == reader->end) {
        return false;
    }
    range->seq =
        (range->len == 0 ? 1 : range->seq + range->len) + rb_unzigzag(rb_read_varint(reader));
    const uint64_t head = rb_read_varint(reader);
    range->op = (enum rb_js_range_op)(head & 3);
    range->len = head >> 2;
    uint64_t end;
    range->count = has_count(range->op) ? rb_read_varint(reader) : 1;
    return rb_reader_ok(reader) && range->seq != 0 && range->len != 0 &&
           !ckd_add(&end, range->seq, range->len) && range->count != 0 &&
           range->count <= UINT32_MAX;
}
