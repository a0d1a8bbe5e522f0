/* Commands as bytes: each member stands in the slot where docs/internals/ondisk.md has it, and where earlier releases read it. */
#include <string.h>

#include "js/group/command.h"
#include "test.h"

struct slots {
    uint8_t flags;
    uint64_t time, seq, value;
    const char *name, *subject, *text;
    uint32_t header_len;
};

static uint8_t bytes[256];

static struct rb_slice bytes_of(struct slots slots)
{
    struct rb_writer out = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u16(&out, slots.flags);
    rb_write_u16(&out, (uint16_t)strlen(slots.name));
    rb_write_u32(&out, slots.header_len);
    rb_write_u64(&out, slots.time);
    rb_write_u64(&out, slots.seq);
    rb_write_u64(&out, slots.value);
    rb_write_u32(&out, (uint32_t)strlen(slots.text));
    rb_write_slice(&out, rb_slice_text(slots.name));
    rb_write_slice(&out, rb_slice_text(slots.subject));
    rb_write_slice(&out, rb_slice_text(slots.text));
    return rb_slice_of(bytes, rb_writer_len(&out));
}

/* The command has these bytes, and so has the one that is decoded from them. */
static void expect_slots(struct rb_command command, struct slots slots)
{
    const struct rb_slice wanted = bytes_of(slots);
    for (int round = 0; round < 2; round++) {
        uint8_t found[sizeof(bytes)] = { 0 };
        assert_int_equal(rb_command_bytes(&command), wanted.len);
        rb_command_encode(&command, found);
        assert_memory_equal(found, wanted.ptr, wanted.len);
        assert_int_equal(rb_command_decode(command.type, wanted, &command), RB_OK);
    }
}

#define COMMAND(name, ...) ((struct rb_command){ .type = RB_COMMAND_##name, __VA_ARGS__ })
#define SLOTS(...) ((struct slots){ __VA_ARGS__ })
#define MESSAGE .time_ns = 9, .subject = RB_S("s"), .payload = RB_S("head-body"), .header_len = 4
#define CONSUMER .name = RB_S("c"), .id = 5, .epoch = 6

TEST(messages_keep_their_slots)
{
    expect_slots(COMMAND(PUBLISH, .publish = { MESSAGE, .flags = RB_PUBLISH_FAST, .chained = true,
                                               .total_bytes_max = 7, .previous_index = 3 }),
                 SLOTS(128, 9, 0x700000001, 3, "", "s", "head-body", 4));
    expect_slots(
        COMMAND(PUBLISH, .publish = { MESSAGE, .flags = RB_PUBLISH_KEEP_SEQ | RB_PUBLISH_SOURCED,
                                      .seq = UINT64_MAX, .total_bytes_max = 7, .expected_seq = 3,
                                      .origin = RB_S("o") }),
        SLOTS(6, 9, UINT64_MAX, 3, "o", "s", "head-body", 4));
    expect_slots(
        COMMAND(PUBLISH, .publish = { MESSAGE, .flags = RB_PUBLISH_MARKER, .schedule_seq = 3 }),
        SLOTS(8, 9, 0, 3, "", "s", "head-body", 4));
    expect_slots(
        COMMAND(
            LETTER,
            .letter = { { MESSAGE }, .sender = 0x3837363534333231, .number = 2, .previous = 1 }),
        SLOTS(0, 9, 2, 1, "12345678", "s", "head-body", 4));
    expect_slots(
        COMMAND(LETTER, .letter = { .sender = 0x3837363534333231, .stamp = 0x6867666564636261 }),
        SLOTS(0, 0, 0, 0, "12345678abcdefgh", "", ""));
    expect_slots(COMMAND(BATCH, .batch = { .time_ns = 9, .messages = RB_S("m") }),
                 SLOTS(0, 9, 0, 0, "", "", "m"));
    expect_slots(
        COMMAND(
            BATCH_PART,
            .batch_part = { .time_ns = 9, .parts_before = 2, .last = true, .bytes = RB_S("m") }),
        SLOTS(0, 9, 2, 1, "", "", "m"));
}

TEST(commands_of_streams_keep_their_slots)
{
    expect_slots(COMMAND(DELETE, .deletion = { .time_ns = 9,
                                               .seq = 3,
                                               .erase = true,
                                               .previous_seq = 2,
                                               .previous_total = RB_S("t"),
                                               .previous_sources = RB_S("s") }),
                 SLOTS(1, 9, 3, 2, "", "s", "t"));
    expect_slots(
        COMMAND(PURGE,
                .purge = { .time_ns = 9, .filter = RB_S("f"), .below_seq = 3, .keep_count = 2 }),
        SLOTS(0, 9, 3, 2, "", "", "f"));
    expect_slots(
        COMMAND(CONFIG, .config = { .time_ns = 9, .json = RB_S("j"), .limits_as_discard = true }),
        SLOTS(1, 9, 0, 0, "", "", "j"));
    expect_slots(COMMAND(CONFIG, .config.starts_ttl = true), SLOTS(2, 0, 0, 0, "", "", ""));
    expect_slots(
        COMMAND(EXPIRE, .expire = { .time_ns = 9, .count_max = UINT64_MAX, .forgets_ids = true }),
        SLOTS(1, 9, 0, UINT64_MAX, "", "", ""));
    expect_slots(COMMAND(SKIP, .skip = { .time_ns = 9, .seq = 3 }), SLOTS(0, 9, 3, 0, "", "", ""));
    expect_slots(COMMAND(EPOCH, .epoch.id = UINT32_MAX), SLOTS(0, 0, 0, UINT32_MAX, "", "", ""));
    expect_slots(COMMAND(VERSION, .version = { 5 }), SLOTS(0, 0, 0, 5, "", "", ""));
}

TEST(a_log_of_an_earlier_version_has_an_epoch_as_a_skip)
{
    struct rb_command command;
    assert_int_equal(rb_command_decode(13, bytes_of(SLOTS(0, 0, 0, 7, "", "", "")), &command),
                     RB_OK);
    assert_true(command.type == RB_COMMAND_EPOCH && command.epoch.id == 7);
    expect_slots(
        COMMAND(
            SEQUENCED,
            .letter = { { MESSAGE }, .sender = 0x3837363534333231, .number = 2, .previous = 1 }),
        SLOTS(0, 9, 2, 1, "12345678", "s", "head-body", 4));
}

TEST(a_later_version_and_an_epoch_without_id_are_refused)
{
    struct rb_command command;
    assert_int_equal(rb_command_decode(18,
                                       bytes_of(SLOTS(0, 0, 0, RB_PROTOCOL_NEWEST + 1, "", "", "")),
                                       &command),
                     RB_ERR_CORRUPT);
    assert_int_equal(rb_command_decode(19, bytes_of(SLOTS(0, 0, 0, 0, "", "", "")), &command),
                     RB_ERR_CORRUPT);
}

TEST(origins_keep_their_bytes)
{
    uint8_t name[UINT8_MAX];
    struct rb_command_publish source = { .flags = RB_PUBLISH_SOURCED };
    struct rb_command_publish mirror = { .flags = RB_PUBLISH_SOURCED | RB_PUBLISH_KEEP_SEQ };
    struct rb_command_origin origin = { RB_S("id"), 0x3837363534333231, 0x6867666564636261, true,
                                        RB_S("e") };
    assert_true(rb_publish_origin(&source).has_epochs &&
                rb_publish_origin(&source).epochs.len == 0);
    rb_publish_set_origin(&source, &origin, name);
    assert_true(rb_slice_equal(source.origin, RB_S("12345678abcdefgh\0e")));
    assert_int_equal(rb_publish_origin(&source).message_ns, origin.message_ns);
    assert_true(rb_slice_equal(rb_publish_origin(&source).epochs, RB_S("e")));
    rb_publish_set_origin(&mirror, &origin, name);
    assert_true(rb_slice_equal(mirror.origin, RB_S("id\0e")));
    assert_true(rb_slice_equal(rb_publish_origin(&mirror).identity, RB_S("id")));
    origin.has_epochs = false;
    rb_publish_set_origin(&mirror, &origin, name);
    assert_false(rb_publish_origin(&mirror).has_epochs);
}

TEST(commands_of_consumers_keep_their_slots)
{
    const uint64_t both = 0x500000006;
    expect_slots(COMMAND(CONSUMER, .consumer = { .created_ns = 9,
                                                 .name = RB_S("c"),
                                                 .json = RB_S("j"),
                                                 .state = RB_S("s"),
                                                 .consumers_max = 3,
                                                 .action = 2,
                                                 .many_filters = true }),
                 SLOTS(1, 9, 3, 2, "c", "s", "j"));
    expect_slots(COMMAND(CONSUMER, .consumer.shares = true), SLOTS(2, 0, 0, 0, "", "", ""));
    expect_slots(COMMAND(CONSUMER_DELETE, .to_consumer = { CONSUMER, .time_ns = 9 }),
                 SLOTS(0, 9, 0, both, "c", "", ""));
    expect_slots(COMMAND(DELIVERED, .to_consumer = { CONSUMER, .progress = RB_S("p") }),
                 SLOTS(0, 0, 0, both, "c", "", "p"));
    expect_slots(COMMAND(DELIVERED_BY_KEY, .to_consumer = { CONSUMER, .progress = RB_S("p") }),
                 SLOTS(0, 0, 0, both, "c", "", "p"));
    expect_slots(COMMAND(ACKED, .to_consumer = { CONSUMER, .progress = RB_S("p") }),
                 SLOTS(0, 0, 0, both, "c", "", "p"));
    expect_slots(COMMAND(PAUSE, .to_consumer = { CONSUMER, .time_ns = 9, .pause_until_ns = 3 }),
                 SLOTS(0, 3, 0, both, "c", "", ""));
    expect_slots(COMMAND(RESET, .to_consumer = { CONSUMER, .reset_seq = 3 }),
                 SLOTS(0, 0, 3, both, "c", "", ""));
    expect_slots(
        COMMAND(DEAD,
                .to_consumer = { CONSUMER, .time_ns = 9,
                                 .dead = { .seq = 3, .terminated = true, .reason = RB_S("r") } }),
        SLOTS(1, 9, 3, both, "c", "", "r"));
}

TEST(malformed_commands_are_refused)
{
    struct rb_command command;
    const struct rb_slice whole = bytes_of(SLOTS(0, 1, 0, 0, "name", "", "head-body", 4));
    for (size_t cut = 0; cut < whole.len; cut++) {
        assert_int_equal(rb_command_decode(RB_COMMAND_PUBLISH, rb_slice_of(bytes, cut), &command),
                         RB_ERR_CORRUPT);
    }
    assert_int_equal(rb_command_decode(0, whole, &command), RB_ERR_CORRUPT);
    assert_int_equal(rb_command_decode(99, whole, &command), RB_ERR_CORRUPT);
    assert_int_equal(rb_command_decode(RB_COMMAND_LETTER, whole, &command), RB_ERR_CORRUPT);
    for (size_t at = 1; at <= 4; at++) { /* as_memory, the name's length, reserved, header_len */
        assert_int_equal(rb_command_decode(RB_COMMAND_PUBLISH, whole, &command), RB_OK);
        bytes[at] += 6;
        assert_int_equal(rb_command_decode(RB_COMMAND_PUBLISH, whole, &command), RB_ERR_CORRUPT);
        bytes[at] -= 6;
    }
}
