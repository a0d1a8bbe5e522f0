/* times.c - the log's view of when an unacked message is delivered again.
 *
 * An entry's `logged_ns` is one of these:
 *   a time                  its ack wait began then, with a delivery or a +WPI
 *   RB_JS_DUE_AT | a time   a NAK has put it off until then
 *   RB_JS_DUE_AT            it went to a deliver subject that the consumer has no more
 *
 * 1. A leader limits the first kind to its own clock, since another server's may be ahead. Releases up to 0.3.0 do that
 *    to all three, so they read this state and only lose the delays.
 * 2. A leader does not deliver while a new deliver subject is proposed. So the deliveries that stand before that
 *    command in the log are exactly those to the former subject.
 */
#include "base/varint.h"
#include "js/applied/progress.h"
#include "js/applied/shared.h"

void rb_js_times_put(struct rb_out *times, const struct rb_js_unacked_entry *entry,
                     uint64_t logged_ns)
{
    uint8_t bytes[3 * RB_VARINT_MAX], *at = bytes;
    at = rb_varint_put(at, entry->seq);
    at = rb_varint_put(at, entry->count);
    at = rb_varint_put(at, logged_ns);
    rb_out_put(times, rb_slice_of(bytes, (size_t)(at - bytes)));
}

void rb_js_times_apply(struct rb_js_consumer *consumer, struct rb_reader *reader)
{
    (void)rb_read_slice(reader, RB_JS_TIMES_HEAD_NUMBERS);
    while (rb_reader_ok(reader) && reader->at != reader->end) {
        const uint64_t seq = rb_read_varint(reader), count = rb_read_varint(reader);
        const uint64_t logged_ns = rb_read_varint(reader);
        struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
        if (rb_reader_ok(reader) && entry != NULL && rb_js_unacked_logged(entry) == count) {
            entry->logged_ns = logged_ns;
        }
    }
}

void rb_js_times_moved(struct rb_js_consumer *consumer)
{
    const struct rb_js_unacked_table *table = &consumer->applied.unacked;
    for (struct rb_js_unacked_entry *entry = rb_js_unacked_first(table); entry != NULL;
         entry = rb_js_unacked_after(table, entry)) {
        entry->logged_ns = RB_JS_DUE_AT;
    }
}

uint64_t rb_js_times_start(const struct rb_js_consumer *consumer,
                           const struct rb_js_unacked_entry *entry)
{
    const uint64_t wall_ns = rb_js_consumer_js(consumer)->wall_ns;
    const uint64_t time_ns = entry->logged_ns & ~RB_JS_DUE_AT;
    if ((entry->logged_ns & RB_JS_DUE_AT) == 0) {
        return time_ns < wall_ns ? time_ns : wall_ns; /* invariant 1 */
    }
    return (time_ns > wall_ns && !rb_js_unacked_removed(entry) ? time_ns : wall_ns) -
           rb_js_ack_wait_ns(consumer->config, entry->count);
}
