/* archive_state.c - o.dat of nats-server. Numbers are varints:
 *
 *   22, 2; ack floor and last delivery, each as the consumer's and the stream's sequence;
 *   number of pending messages; if there are some, a time in seconds, and for each both sequences
 *     less those of the floor, and its age at that time;
 *   number of redelivered messages; for each its sequence less that of the floor, and how often
 */
#include "js/archive/archive_state.h"

#include <inttypes.h>

#include "js/archive/uvarint.h"

#define SECOND_NS INT64_C(1000000000)

bool rb_archive_state_write(struct rb_out *out, struct rb_slice state)
{
    if (state.len < 2 || state.ptr[0] != RB_ARCHIVE_STATE_MAGIC ||
        state.ptr[1] != RB_ARCHIVE_STATE_VERSION) {
        return false;
    }
    struct rb_uvarints numbers = { rb_slice_of(state.ptr + 2, state.len - 2), true };
    uint64_t floor_consumer = rb_uvarints_next(&numbers), floor_stream = rb_uvarints_next(&numbers);
    uint64_t delivered_consumer = rb_uvarints_next(&numbers),
             delivered_stream = rb_uvarints_next(&numbers);
    rb_out_printf(out,
                  "{\"delivered\":{\"consumer_seq\":%" PRIu64 ",\"stream_seq\":%" PRIu64
                  "},\"ack_floor\":{\"consumer_seq\":%" PRIu64 ",\"stream_seq\":%" PRIu64 "}",
                  delivered_consumer, delivered_stream, floor_consumer, floor_stream);
    uint64_t count = rb_uvarints_next(&numbers);
    int64_t newest_s = count > 0 ? rb_uvarints_signed(&numbers) : 0;
    rb_out_put(out, RB_S(",\"pending\":{"));
    for (uint64_t i = 0; i < count && numbers.good && !out->failed; i++) {
        uint64_t seq = rb_uvarints_next(&numbers) + floor_stream;
        uint64_t consumer_seq = rb_uvarints_next(&numbers) + floor_consumer;
        int64_t age_s = rb_uvarints_signed(&numbers);
        int64_t time_ns = 0;
        numbers.good = numbers.good && !__builtin_sub_overflow(newest_s, age_s, &time_ns) &&
                       !__builtin_mul_overflow(time_ns, SECOND_NS, &time_ns);
        rb_out_printf(out, "%s\"%" PRIu64 "\":{\"Sequence\":%" PRIu64 ",\"Timestamp\":%" PRId64 "}",
                      i == 0 ? "" : ",", seq, consumer_seq, time_ns);
    }
    rb_out_put(out, RB_S("},\"redelivered\":{"));
    count = rb_uvarints_next(&numbers);
    for (uint64_t i = 0; i < count && numbers.good && !out->failed; i++) {
        uint64_t seq = rb_uvarints_next(&numbers) + floor_stream,
                 times = rb_uvarints_next(&numbers);
        rb_out_printf(out, "%s\"%" PRIu64 "\":%" PRIu64, i == 0 ? "" : ",", seq, times);
    }
    rb_out_put(out, RB_S("}}"));
    return numbers.good;
}
