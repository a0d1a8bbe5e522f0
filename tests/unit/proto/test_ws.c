/* test_ws.c - WebSocket frames: the rules, at every split, and frames that are written. */
#include "proto/ws.h"

#include <stdio.h>

#include "test.h"
#include "ws_rig.h"

TEST_FIXTURE(ws_rig_setup, ws_rig_teardown);

/* ---------------------------------------------------------------- plain frames */

TEST(messages_are_read)
{
    struct fixture *f = *state;
    add_text(f, 0x82, "PING\r\n");
    assert_read(f, "D", "PING\r\n");
    add_text(f, 0x81, "text is as good");
    assert_read(f, "D", "text is as good");
    add_text(f, 0x82, "one ");
    add_text(f, 0x82, "");
    add_text(f, 0x81, "two");
    assert_read(f, "D", "one two");
    assert_read(f, "", "");
}

TEST(fragments_and_controls_between)
{
    struct fixture *f = *state;
    add_text(f, 0x02, "ab");
    add_text(f, 0x89, "hey");
    add_text(f, 0x00, "");
    add_text(f, 0x8a, "");
    add_text(f, 0x00, "cdefghijklmnop");
    add_text(f, 0x80, "q");
    add_text(f, 0x82, "r");
    assert_read(f, "DPheyOD", "abcdefghijklmnopqr");
}

TEST(lengths_at_the_borders)
{
    static const size_t lens[] = { 0, 1, 7, 8, 9, 125, 126, 127, 65535, 65536, 70000 };
    struct fixture *f = *state;
    static uint8_t bytes[70000];
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = (uint8_t)(i * 7 + i / 251);
    }
    for (size_t i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
        for (size_t piece = 1; piece < 20; piece++) {
            f->wire_len = 0;
            add_frame(f, 0x82, bytes, lens[i]);
            read_pieces(f, piece * 3, piece == 19 ? 100000 : piece * piece * piece);
            assert_int_equal(f->data_len, lens[i]);
            assert_memory_equal(f->data, bytes, lens[i]);
            assert_string_equal(f->events, lens[i] == 0 ? "" : "D");
        }
    }
    f->wire_len = 0; /* longer forms than needed: taken, as nats-server does */
    add_frame_of(f, 0x82, "abc", 3, 2, true);
    add_frame_of(f, 0x82, "def", 3, 8, true);
    assert_read(f, "D", "abcdef");
}

/* Data of plain messages is never copied, and a message of any length holds nothing. */
TEST(data_lies_in_the_input)
{
    struct fixture *f = *state;
    struct rb_ws_reader reader;
    struct rb_slice data;
    uint16_t code;
    rb_ws_reader_init(&reader, &f->options);
    add_frame_of(f, 0x82, "", 0, 8, true);
    memset(f->wire + 2, 0x3f, 8); /* 4.5e18 bytes */
    memcpy(f->wire + f->wire_len, "0123456789", 10);
    uint8_t *in = f->wire;
    size_t in_len = f->wire_len + 10;
    assert_int_equal(rb_ws_read(&reader, &in, &in_len, &data, &code), RB_WS_DATA);
    assert_ptr_equal(data.ptr, f->wire + f->wire_len);
    assert_int_equal(data.len, 10);
    assert_int_equal(data.ptr[9], '9' ^ test_mask[1]);
    assert_int_equal(rb_ws_read(&reader, &in, &in_len, &data, &code), RB_WS_MORE);
    assert_int_equal(f->pool.used_count, 0);
    rb_ws_reader_deinit(&reader);
}

TEST(unmasked_frames_where_agreed)
{
    struct fixture *f = *state;
    add_frame_of(f, 0x82, "abc", 3, 0, false);
    assert_broken(f, "B", RB_WS_PROTOCOL, "mask bit missing");
    f->options.masked = false;
    add_frame_of(f, 0x82, "abc", 3, 0, false);
    add_frame_of(f, 0x89, "x", 1, 0, false);
    add_text(f, 0x82, "masked all the same");
    assert_read(f, "DPxD", "abcmasked all the same");
}

TEST(every_broken_rule_has_its_code)
{
    struct fixture *f = *state;
    static const struct {
        uint8_t first;
        const char *text;
    } starts[] = {
        { 0xa2, "RSV2 and RSV3 must be clear" },
        { 0x92, "RSV2 and RSV3 must be clear" },
        { 0xb9, "RSV2 and RSV3 must be clear" },
        { 0x83, "unknown opcode 3" },
        { 0x87, "unknown opcode 7" },
        { 0x8b, "unknown opcode 11" },
        { 0x8f, "unknown opcode 15" },
        { 0x80, "invalid continuation frame" },
        { 0x00, "invalid continuation frame" },
        { 0x09, "control frame does not have final bit set" },
        { 0x08, "control frame does not have final bit set" },
        { 0xc9, "control frame must not be compressed" },
        { 0xc8, "control frame must not be compressed" },
    };
    for (size_t i = 0; i < sizeof(starts) / sizeof(starts[0]); i++) {
        add_text(f, starts[i].first, "x");
        assert_broken(f, "B", RB_WS_PROTOCOL, starts[i].text);
    }
    add_text(f, 0x02, "abc");
    add_text(f, 0x82, "def");
    assert_broken(f, "DB", RB_WS_PROTOCOL,
                  "new message started before final frame for previous message was received");
    add_text(f, 0x82, "abc");
    add_text(f, 0x80, "def");
    assert_broken(f, "DB", RB_WS_PROTOCOL, "invalid continuation frame");
    add_text(f, 0x42, "");
    add_text(f, 0xc0, "def");
    assert_broken(f, "B", RB_WS_PROTOCOL, "invalid continuation frame");
    add_frame_of(f, 0x82, "", 0, 8, true);
    f->wire[2] = 0x80;
    assert_broken(f, "B", RB_WS_PROTOCOL, "invalid 64-bit payload length");
    f->options.deflate = false;
    add_text(f, 0xc2, "abc");
    assert_broken(f, "B", RB_WS_PROTOCOL,
                  "compressed frame received without negotiated permessage-deflate");
}

/* ---------------------------------------------------------------- control frames */

TEST(control_frames_have_125_bytes)
{
    struct fixture *f = *state;
    char body[127] = "P", long_body[127];
    memset(long_body, 'x', sizeof(long_body));
    memset(body + 1, 'x', 125);
    body[126] = '\0';
    add_frame(f, 0x89, long_body, 125);
    assert_read(f, body, "");
    add_frame(f, 0x89, long_body, 126);
    assert_broken(f, "B", RB_WS_PROTOCOL,
                  "control frame length bigger than maximum allowed of 125 bytes");
    add_frame_of(f, 0x8a, "x", 1, 8, true);
    assert_broken(f, "B", RB_WS_PROTOCOL,
                  "control frame length bigger than maximum allowed of 125 bytes");
}

TEST(close_codes_are_checked)
{
    struct fixture *f = *state;
    char text[64];
    for (unsigned code = 0; code < 65536; code += code < 1020 || code > 4990 ? 1 : 7) {
        uint8_t body[2] = { (uint8_t)(code >> 8), (uint8_t)code };
        bool good = (code >= 1000 && code < 1004) || (code > 1006 && code < 1015) ||
                    (code >= 3000 && code < 5000);
        add_frame(f, 0x88, body, 2);
        read_pieces(f, 100, 1);
        f->wire_len = 0;
        snprintf(text, sizeof(text), "invalid close status code %u", code);
        assert_int_equal(f->close_code, good ? code : 0);
        assert_int_equal(f->fail_code, good ? 0 : RB_WS_PROTOCOL);
        assert_string_equal(f->fail_text, good ? "" : text);
        if (code > 6000) {
            code += 997;
        }
    }
}

TEST(close_frames_are_read)
{
    struct fixture *f = *state;
    add_text(f, 0x88, "");
    read_pieces(f, 6, 1);
    assert_int_equal(f->close_code, RB_WS_NO_STATUS);
    assert_read(f, "C", "");
    add_text(f, 0x88,
             "\x03\xe8"
             "bye \xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80");
    assert_read(f, "Cbye \xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80", "");
    assert_int_equal(f->close_code, RB_WS_NORMAL);
    add_text(f, 0x42, ""); /* in the middle of a message; all that follows is dropped */
    add_text(f, 0x88, "\x03\xe9");
    add_text(f, 0x82, "late");
    add_text(f, 0xff, "late");
    assert_read(f, "C", "");
    assert_int_equal(f->close_code, RB_WS_GOING_AWAY);
    add_text(f, 0x88, "\x03");
    assert_broken(f, "B", RB_WS_PROTOCOL, "close frame payload cannot be 1 byte");
    static const char *const reasons[] = {
        "\xff",
        "\x80",
        "a\xc3",
        "\xc0\x80",
        "\xe0\x80\x80",
        "\xed\xa0\x80",
        "\xf0\x80\x80\x80",
        "\xf4\x90\x80\x80",
        "\xf5\x80\x80\x80",
        "\xe2\x82",
        "\xe2\x28\xa1",
    };
    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++) {
        char body[16] = "\x03\xe8";
        strcat(body, reasons[i]);
        add_text(f, 0x88, body);
        assert_broken(f, "B", RB_WS_BAD_DATA, "invalid utf8 body in close frame");
    }
}

/* ---------------------------------------------------------------- writing */

TEST(headers_are_written)
{
    struct fixture *f = *state;
    uint8_t out[RB_WS_HEADER_MAX];
    assert_int_equal(rb_ws_header(out, RB_WS_OP_BINARY, true, true, false, 125, NULL), 2);
    assert_memory_equal(out, "\x82\x7d", 2);
    assert_int_equal(rb_ws_header(out, RB_WS_OP_BINARY, true, false, true, 126, NULL), 4);
    assert_memory_equal(out, "\x42\x7e\x00\x7e", 4);
    assert_int_equal(rb_ws_header(out, RB_WS_OP_BINARY, false, true, true, 65535, NULL), 4);
    assert_memory_equal(out, "\x80\x7e\xff\xff", 4);
    assert_int_equal(rb_ws_header(out, RB_WS_OP_TEXT, true, true, false, 65536, test_mask), 14);
    assert_memory_equal(out, "\x81\xff\x00\x00\x00\x00\x00\x01\x00\x00\x11\x82\x53\xf4", 14);
    static const uint64_t lens[] = { 0, 125, 126, 65535, 65536, 300000 };
    for (size_t i = 0; i < 6; i++) { /* the reader agrees */
        f->wire_len = rb_ws_header(f->wire, RB_WS_OP_BINARY, true, true, false, lens[i], test_mask);
        for (size_t k = 0; k < lens[i]; k++) {
            f->wire[f->wire_len++] = (uint8_t)('z' ^ test_mask[k % 4]);
        }
        add_text(f, 0x8a, "end");
        read_pieces(f, 1, 4000);
        assert_int_equal(f->data_len, lens[i]);
        assert_true(lens[i] == 0 || (f->data[0] == 'z' && f->data[lens[i] - 1] == 'z'));
        assert_string_equal(f->events, lens[i] == 0 ? "Oend" : "DOend");
    }
}

TEST_WITH(control_frames_are_written, NULL, NULL)
{
    uint8_t out[RB_WS_HEADER_MAX + 125];
    char body[200];
    memset(body, 'x', sizeof(body));
    assert_int_equal(rb_ws_control(out, RB_WS_OP_PONG, 0, RB_S("hey")), 5);
    assert_memory_equal(out, "\x8a\x03hey", 5);
    assert_int_equal(rb_ws_control(out, RB_WS_OP_PING, 0, rb_slice_of(NULL, 0)), 2);
    assert_memory_equal(out, "\x89\x00", 2);
    assert_int_equal(rb_ws_control(out, RB_WS_OP_PONG, 0, rb_slice_of(body, 200)), 127);
    assert_int_equal(out[1], 125);
    assert_int_equal(rb_ws_control(out, RB_WS_OP_CLOSE, 0, RB_S("not seen")), 2);
    assert_memory_equal(out, "\x88\x00", 2);
    assert_int_equal(rb_ws_control(out, RB_WS_OP_CLOSE, 1008, RB_S("Authentication Failure")), 26);
    assert_memory_equal(out,
                        "\x88\x18\x03\xf0"
                        "Authentication Failure",
                        26);
    assert_int_equal(rb_ws_control(out, RB_WS_OP_CLOSE, 1000, rb_slice_of(body, 123)), 127);
    assert_int_equal(out[126], 'x');
    assert_int_equal(rb_ws_control(out, RB_WS_OP_CLOSE, 1000, rb_slice_of(body, 124)), 127);
    assert_memory_equal(out + 122, "xx...", 5);
    memcpy(body + 118, "\xe2\x82\xac", 3); /* not inside a character */
    assert_int_equal(rb_ws_control(out, RB_WS_OP_CLOSE, 1000, rb_slice_of(body, 200)), 125);
    assert_memory_equal(out + 120, "xx...", 5);
}
