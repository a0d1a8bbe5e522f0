/* Frames between homes: what was written is read, and nothing else is. */
#include <string.h>

#include "js/group/command.h"
#include "js/replica/bundle.h"
#include "js/replica/frame.h"
#include "test.h"

static struct rb_js_message message;
static uint8_t bytes[4096];

/* A frame with an APPEND of `type` and an answer. */
static size_t make_frame(uint8_t type, uint32_t entry_count)
{
    uint8_t body[64];
    struct rb_command command = {
        .type = RB_COMMAND_PUBLISH,
        .publish = { .payload = RB_S("text") },
    };
    rb_command_encode(&command, body);
    struct rb_writer writer =
        rb_writer_over(bytes + RB_JS_FRAME_HEAD_BYTES, sizeof(bytes) - RB_JS_FRAME_HEAD_BYTES);
    struct rb_raft_message append = { .kind = RB_RAFT_APPEND,
                                      .from = { 1, 11 },
                                      .to = { 2, 22 },
                                      .term = 7,
                                      .index = 30,
                                      .log_term = 6,
                                      .commit_index = 29,
                                      .entry_count = entry_count };
    rb_js_message_write(&writer, 99, &append);
    rb_js_message_write_entry(&writer, 7, type, rb_slice_of(body, rb_command_bytes(&command)));
    struct rb_raft_message answer = { .kind = RB_RAFT_HEARTBEAT_ANSWER,
                                      .round = 5,
                                      .received_index = 31,
                                      .quiet = true,
                                      .granted = true };
    rb_js_message_write(&writer, 100, &answer);
    struct rb_js_frame frame = {
        .cluster = 1,
        .session = 2,
        .found = 3,
        .durable = 4,
        .known = 5,
        .known_session = 6,
        .log = 7,
        .known_log = 8,
        .wall_ns = UINT64_C(1800000000751000000),
        .payload = rb_slice_of(bytes + RB_JS_FRAME_HEAD_BYTES, rb_writer_len(&writer)),
    };
    rb_js_frame_write(&frame, bytes);
    return RB_JS_FRAME_HEAD_BYTES + frame.payload.len;
}

TEST(gives_back_what_was_written)
{
    struct rb_js_frame frame;
    size_t len = make_frame(RB_COMMAND_PUBLISH, 1);
    assert_int_equal(rb_js_frame_read(rb_slice_of(bytes, len), &frame), RB_OK);
    assert_int_equal(frame.cluster, 1);
    assert_int_equal(frame.session, 2);
    assert_int_equal(frame.durable, 4);
    assert_int_equal(frame.found, 3);
    assert_int_equal(frame.known, 5);
    assert_int_equal(frame.known_session, 6);
    assert_int_equal(frame.log, 7);
    assert_int_equal(frame.known_log, 8);
    assert_int_equal(frame.wall_ns, UINT64_C(1800000000750000000));
    assert_true(!frame.anew);
    struct rb_reader reader = rb_reader_over(frame.payload);
    assert_int_equal(rb_js_message_read(&reader, &message), RB_OK);
    assert_int_equal(message.group, 99);
    assert_int_equal(message.raft.from.incarnation, 11);
    assert_int_equal(message.raft.to.incarnation, 22);
    assert_int_equal(message.raft.index, 30);
    assert_int_equal(message.raft.entry_count, 1);
    assert_int_equal(message.entries[0].term, 7);
    assert_int_equal(message.types[0], RB_COMMAND_PUBLISH);
    assert_int_equal(rb_js_message_read(&reader, &message), RB_OK);
    assert_int_equal(message.raft.kind, RB_RAFT_HEARTBEAT_ANSWER);
    assert_int_equal(message.raft.received_index, 31);
    assert_true(message.raft.quiet && message.raft.granted && !message.raft.transfer);
    assert_ptr_equal(reader.at, reader.end);
}

TEST(refuses_each_flipped_bit)
{
    struct rb_js_frame frame;
    size_t len = make_frame(RB_COMMAND_PUBLISH, 1);
    for (size_t i = 0; i < len * 8; i++) {
        bytes[i / 8] ^= (uint8_t)(1 << i % 8);
        assert_int_not_equal(rb_js_frame_read(rb_slice_of(bytes, len), &frame), RB_OK);
        bytes[i / 8] ^= (uint8_t)(1 << i % 8);
    }
    for (size_t i = 0; i < len; i++) {
        assert_int_equal(rb_js_frame_read(rb_slice_of(bytes, i), &frame), RB_ERR_CORRUPT);
    }
    assert_int_equal(rb_js_frame_read(rb_slice_of(bytes, len), &frame), RB_OK);
}

/* This server could not apply it, and must not put it into its log. */
TEST(refuses_a_frame_of_a_release_that_is_too_old)
{
    struct rb_js_frame frame;
    const size_t len = make_frame(RB_COMMAND_PUBLISH, 1);
    bytes[14] &= 127; /* the flag that 0.4.0 has brought */
    struct rb_writer sum = rb_writer_over(bytes, 8);
    rb_write_u64(&sum, rb_slice_hash(rb_slice_of(bytes + 8, RB_JS_FRAME_HEAD_BYTES - 8)));
    assert_int_equal(rb_js_frame_read(rb_slice_of(bytes, len), &frame), RB_ERR_STALE);
}

TEST(refuses_an_unknown_command)
{
    struct rb_js_frame frame;
    size_t len = make_frame(200, 1);
    assert_int_equal(rb_js_frame_read(rb_slice_of(bytes, len), &frame), RB_OK);
    struct rb_reader reader = rb_reader_over(frame.payload);
    assert_int_equal(rb_js_message_read(&reader, &message), RB_ERR_CORRUPT);
}

TEST(refuses_more_entries_than_there_are)
{
    struct rb_js_frame frame;
    for (uint32_t count = 2; count != 0; count *= 2) {
        size_t len = make_frame(RB_COMMAND_PUBLISH, count);
        assert_int_equal(rb_js_frame_read(rb_slice_of(bytes, len), &frame), RB_OK);
        struct rb_reader reader = rb_reader_over(frame.payload);
        assert_int_equal(rb_js_message_read(&reader, &message), RB_ERR_CORRUPT);
    }
}

static size_t make_bundle(void)
{
    const struct rb_js_pulse pulse = { 1, 2, { [0] = 3, [RB_JS_SUMS - 1] = 4 }, 5, 6, 7, 8 };
    const struct rb_js_parcel parcel = { 63, 9, RB_CHANNEL_NOTES, RB_JS_HASTE_BUSY, RB_S("note") };
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_js_bundle_write_head(&writer, &pulse);
    rb_js_bundle_write_parcel(&writer, &parcel);
    return rb_writer_len(&writer);
}

static enum rb_err read_bundle(size_t len, struct rb_js_pulse *pulse, struct rb_js_parcel *parcel)
{
    struct rb_reader reader = rb_reader_over(rb_slice_of(bytes, len));
    enum rb_err err = rb_js_bundle_read_head(&reader, pulse);
    return err == RB_OK ? rb_js_bundle_read_parcel(&reader, parcel) : err;
}

TEST(a_bundle_gives_back_what_was_written)
{
    const struct rb_js_pulse written = { 1, 2, { [0] = 3, [RB_JS_SUMS - 1] = 4 }, 5, 6, 7, 8 };
    struct rb_js_pulse pulse;
    struct rb_js_parcel parcel = { 0 };
    assert_false(rb_js_is_bundle(rb_slice_of(bytes, make_frame(RB_COMMAND_PUBLISH, 1))));
    const size_t len = make_bundle();
    assert_int_equal(len, RB_JS_BUNDLE_HEAD_BYTES + RB_JS_PARCEL_HEAD_BYTES + 4);
    assert_int_equal(read_bundle(len, &pulse, &parcel), RB_OK);
    assert_memory_equal(&pulse, &written, sizeof(pulse));
    assert_true(parcel.from == 63 && parcel.to == 9 && parcel.channel == RB_CHANNEL_NOTES &&
                parcel.haste == RB_JS_HASTE_BUSY && rb_slice_equal(parcel.frame, RB_S("note")));
}

TEST(refuses_a_short_bundle_and_unknown_values)
{
    static const uint8_t wrong[][2] = {
        { 0, 64 }, { 1, 64 }, { 2, RB_CHANNEL_SNAPSHOTS }, { 2, RB_CHANNEL_COUNT }, { 3, 3 },
        { 4, 5 },  { 7, 255 }
    };
    struct rb_js_pulse pulse;
    struct rb_js_parcel parcel;
    const size_t len = make_bundle();
    for (size_t i = 0; i < len; i++) {
        assert_int_equal(read_bundle(i, &pulse, &parcel), RB_ERR_CORRUPT);
    }
    bytes[12] = 2;
    assert_int_equal(read_bundle(len, &pulse, &parcel), RB_ERR_UNSUPPORTED);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        (void)make_bundle();
        bytes[RB_JS_BUNDLE_HEAD_BYTES + wrong[i][0]] = wrong[i][1];
        assert_int_equal(read_bundle(len, &pulse, &parcel), RB_ERR_CORRUPT);
    }
}
