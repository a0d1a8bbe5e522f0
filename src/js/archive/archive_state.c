/* archive_state.c - o.dat of nats-server. Numbers are varints:
 *
 *   22, 2; ack floor and last delivery, each as the consumer's and the stream's sequence;
 *   number of pending messages; if there are some, a time in seconds, and for each both sequences
 *     less those of the floor, and its age at that time;
 *   number of redelivered messages; for each its sequence less that of the floor, and how often
 */
#include "js/archive/archive_state.h"

#include <inttypes.h>
#include <stdckdint.h>

#include "base/duration.h"
#include "base/varint.h"

bool rb_archive_state_write(struct rb_out *out, struct rb_slice state)
{
    if (state.len < 2 || state.ptr[0] != RB_ARCHIVE_STATE_MAGIC ||
        state.ptr[1] != RB_ARCHIVE_STATE_VERSION) {
        return false;
    }
    struct rb_reader numbers = rb_reader_over(rb_slice_of(state.ptr + 2, state.len - 2));
    uint64_t floor_consumer = rb_read_varint(&numbers), floor_stream = rb_read_varint(&numbers);
    uint64_t delivered_consumer = rb_read_varint(&numbers),
             delivered_stream = rb_read_varint(&numbers);
    rb_json_object(out);
    rb_json_set_object(out, "delivered");
    rb_json_set_uint(out, "consumer_seq", delivered_consumer);
    rb_json_set_uint(out, "stream_seq", delivered_stream);
    rb_json_object_end(out);
    rb_json_set_object(out, "ack_floor");
    rb_json_set_uint(out, "consumer_seq", floor_consumer);
    rb_json_set_uint(out, "stream_seq", floor_stream);
    rb_json_object_end(out);
    uint64_t count = rb_read_varint(&numbers);
    int64_t newest_s = count > 0 ? rb_read_signed_varint(&numbers) : 0;
    rb_json_set_object(out, "pending");
    for (uint64_t i = 0; i < count && numbers.ok && !out->failed; i++) {
        uint64_t seq = rb_read_varint(&numbers) + floor_stream;
        uint64_t consumer_seq = rb_read_varint(&numbers) + floor_consumer;
        int64_t age_s = rb_read_signed_varint(&numbers);
        int64_t time_ns = 0;
        numbers.ok = numbers.ok && !ckd_sub(&time_ns, newest_s, age_s) &&
                     !ckd_mul(&time_ns, time_ns, RB_SECOND_NS);
        rb_json_key_uint(out, seq);
        rb_json_object(out);
        rb_json_set_uint(out, "Sequence", consumer_seq);
        rb_json_set_int(out, "Timestamp", time_ns);
        rb_json_object_end(out);
    }
    rb_json_object_end(out);
    rb_json_set_object(out, "redelivered");
    count = rb_read_varint(&numbers);
    for (uint64_t i = 0; i < count && numbers.ok && !out->failed; i++) {
        uint64_t seq = rb_read_varint(&numbers) + floor_stream, times = rb_read_varint(&numbers);
        rb_json_key_uint(out, seq);
        rb_json_uint(out, times);
    }
    rb_json_object_end(out);
    rb_json_object_end(out);
    return numbers.ok;
}
