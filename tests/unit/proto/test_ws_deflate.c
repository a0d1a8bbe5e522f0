/* test_ws_deflate.c - compressed WebSocket messages: read at every split, bounded, and written. */
#include "proto/ws.h"

#include "test.h"
#include "ws_rig.h"

TEST_FIXTURE(ws_rig_setup, ws_rig_teardown);

/* `text` deflated, as one message would carry it. */
static struct rb_buf *deflated(struct fixture *f, struct rb_slice text)
{
    struct rb_buf *buf = rb_ws_deflate(f->deflater, &f->pool, &text, 1);
    assert_non_null(buf);
    return buf;
}

TEST(compressed_messages_are_read)
{
    struct fixture *f = *state;
    struct rb_slice text = RB_S("CONNECT {}\r\nPING\r\nPING\r\nPING\r\nPING\r\nPING\r\n");
    struct rb_buf *buf = deflated(f, text);
    add_frame(f, 0xc2, buf->data, buf->len);
    assert_read(f, "D", (const char *)text.ptr);
    /* In fragments, with control frames and empty frames between, twice. */
    for (int i = 0; i < 2; i++) {
        add_frame(f, 0x41, buf->data, 3);
        add_text(f, 0x89, "p");
        add_frame(f, 0x00, buf->data + 3, 0);
        add_frame(f, 0x00, buf->data + 3, buf->len - 4);
        add_frame(f, 0x80, buf->data + buf->len - 1, 1);
        add_text(f, 0x82, "\r\n");
    }
    rb_buf_release(buf);
    f->blocks_max = 0;
    read_pieces(f, f->wire_len, 1);
    assert_int_equal(f->data_len, 2 * text.len + 4);
    assert_memory_equal(f->data, text.ptr, text.len);
    assert_memory_equal(f->data + text.len + 2, text.ptr, text.len);
    assert_true(f->blocks_max <= 2);
    for (size_t first = 1; first < f->wire_len; first++) {
        read_pieces(f, first, 1);
        assert_int_equal(f->data_len, 2 * text.len + 4);
        assert_memory_equal(f->data + text.len + 2, text.ptr, text.len);
        assert_int_equal(f->pool.used_count, 0);
    }
}

/* RFC 7692 7.2.3: the examples. */
TEST(examples_of_the_rfc)
{
    struct fixture *f = *state;
    add_text(f, 0xc1, "\xf2\x48\xcd\xc9\xc9\x07");
    f->wire_len = 0;
    add_frame(f, 0xc1, "\xf2\x48\xcd\xc9\xc9\x07\x00", 7);
    assert_read(f, "D", "Hello");
    add_frame(f, 0x41, "\xf2\x48\xcd", 3);
    add_frame(f, 0x80, "\xc9\xc9\x07\x00", 4);
    assert_read(f, "D", "Hello");
    add_frame(f, 0xc1, "\x00\x05\x00\xfa\xff\x48\x65\x6c\x6c\x6f\x00", 11); /* stored */
    assert_read(f, "D", "Hello");
    add_frame(f, 0xc1, "\xf3\x48\xcd\xc9\xc9\x07\x00\x00", 8); /* its block is marked the last */
    add_frame(f, 0xc1, "\xf3\x48\xcd\xc9\xc9\x07\x00", 7);     /* and nothing behind it */
    assert_read(f, "D", "HelloHello");
    add_frame(f, 0xc1, "\xf2\x48\x05\x00\x00\x00\xff\xff\xca\xc9\xc9\x07\x00", 13); /* two blocks */
    assert_read(f, "D", "Hello");
    add_frame(f, 0xc1, "\x00", 1); /* an empty message */
    add_frame(f, 0xc1, "", 0);
    add_text(f, 0x82, "x");
    assert_read(f, "D", "x");
}

TEST(broken_compression_is_refused)
{
    struct fixture *f = *state;
    struct rb_slice text = RB_S("abcdefghijklmnopqrstuvwxyz abcdefghijklmnopqrstuvwxyz");
    struct rb_buf *buf = deflated(f, text);
    add_frame(f, 0xc2, "\xff\xff\xff\xff", 4);
    assert_broken(f, "B", RB_WS_BAD_DATA, "invalid compressed data");
    size_t refused = 0;
    for (uint32_t len = 1; len < buf->len; len++) { /* cut short: never taken for the whole */
        f->wire_len = 0;
        add_frame(f, 0xc2, buf->data, len);
        read_pieces(f, 1000, 1000);
        refused += f->fail_code == RB_WS_BAD_DATA;
        assert_true(f->fail_code == RB_WS_BAD_DATA || f->data_len <= text.len);
        assert_int_equal(f->pool.used_count, 1);
    }
    assert_true(refused > buf->len / 2);
    rb_buf_release(buf);
    f->wire_len = 0;
    /* A distance beyond the start of the message: what went before is not to be seen. */
    add_frame(f, 0xc1, "\xf2\x48\xcd\xc9\xc9\x07\x00", 7);
    add_frame(f, 0xc1, "\xf2\x00\x11\x00\x00", 5); /* RFC 7692 7.2.3.3: needs the first message */
    assert_broken(f, "DB", RB_WS_BAD_DATA, "invalid compressed data");
}

static struct rb_buf *repeated(struct fixture *f, size_t len)
{
    struct rb_slice slices[64];
    static uint8_t zeros[65536];
    uint32_t count = 0;
    for (; len > 0; len -= slices[count - 1].len) {
        assert_true(count < 64);
        slices[count++] = rb_slice_of(zeros, len < sizeof(zeros) ? len : sizeof(zeros));
    }
    struct rb_buf *buf = rb_ws_deflate(f->deflater, &f->pool, slices, count);
    assert_non_null(buf);
    return buf;
}

TEST(inflated_messages_are_bounded)
{
    struct fixture *f = *state;
    for (size_t len = LIMIT - 1; len <= LIMIT + 2; len++) {
        struct rb_buf *buf = repeated(f, len);
        f->wire_len = 0;
        add_frame(f, 0x42, buf->data, buf->len / 2);
        add_frame(f, 0x80, buf->data + buf->len / 2, buf->len - buf->len / 2);
        rb_buf_release(buf);
        read_pieces(f, 50, 3);
        assert_int_equal(f->fail_code, len <= LIMIT ? 0 : RB_WS_TOO_BIG);
        assert_true(f->data_len == len || (len > LIMIT && f->data_len <= LIMIT));
    }
    assert_string_equal(f->fail_text, "maximum payload exceeded");
}

/* 4 MiB from 4 KiB: refused at the limit, in two blocks. */
TEST(bombs_cost_two_blocks)
{
    struct fixture *f = *state;
    struct rb_buf *buf = repeated(f, 4 << 20);
    assert_true(buf->len < 20000);
    add_frame(f, 0xc2, buf->data, buf->len);
    rb_buf_release(buf);
    f->blocks_max = 0;
    rb_bufpool_trim(&f->pool, 0);
    read_pieces(f, f->wire_len, 1);
    assert_int_equal(f->fail_code, RB_WS_TOO_BIG);
    assert_true(f->data_len <= LIMIT);
    assert_int_equal(f->blocks_max, 2);
    assert_true(f->budget.used_bytes < 70000);
}

TEST(compressed_bytes_are_bounded)
{
    struct fixture *f = *state;
    f->options.message_max = 100;
    static uint8_t zeros[200];
    add_frame(f, 0xc2, zeros, 101); /* known from its head */
    f->wire_len = 8;
    read_pieces(f, 3, 1);
    assert_int_equal(f->fail_code, RB_WS_TOO_BIG);
    f->wire_len = 0;
    add_frame(f, 0x42, "\x00\x00\x00\xff\xff\x00\x00\x00\xff\xff", 10); /* empty blocks */
    for (int i = 0; i < 8; i++) {
        add_frame(f, 0x00, "\x00\x00\x00\xff\xff\x00\x00\x00\xff\xff", 10);
    }
    add_frame(f, 0x00,
              "\x00\x04\x00\xfb\xff"
              "1234"
              "\x00",
              10); /* a stored one: 100 in all */
    size_t len = f->wire_len;
    add_frame(f, 0x80, "", 0);
    read_pieces(f, 3, 5);
    assert_int_equal(f->fail_code, 0);
    f->wire_len = len;
    add_frame(f, 0x80, "\x00", 1);
    read_pieces(f, 3, 5);
    assert_int_equal(f->fail_code, RB_WS_TOO_BIG);
    f->wire_len = 0; /* a huge length does not wrap around */
    add_frame_of(f, 0xc2, "", 0, 8, true);
    memset(f->wire + 2, 0x7f, 1);
    memset(f->wire + 3, 0xff, 7);
    assert_broken(f, "B", RB_WS_TOO_BIG, "maximum payload exceeded");
}

TEST(refused_memory_ends_the_connection)
{
    struct fixture *f = *state;
    struct rb_buf *buf = deflated(f, RB_S("abcdefghijklmnopqrstuvwxyz"));
    add_frame(f, 0xc2, buf->data, buf->len);
    rb_buf_release(buf);
    rb_bufpool_trim(&f->pool, 0);
    for (uint64_t limit = 1; limit < 70000; limit += 34000) { /* no block, one block; both */
        f->budget.limit_bytes = limit;
        read_pieces(f, f->wire_len, 1);
        assert_int_equal(f->fail_code, limit < 66000 ? RB_WS_INTERNAL : 0);
        assert_int_equal(f->pool.used_count, 0);
        rb_bufpool_trim(&f->pool, 0);
    }
    f->budget.limit_bytes = 100;
    assert_null(rb_ws_deflate(f->deflater, &f->pool, &RB_S("abc"), 1));
    f->budget.limit_bytes = 0;
}

TEST(what_was_deflated_is_read)
{
    struct fixture *f = *state;
    static uint8_t bytes[300000];
    uint32_t random = 7;
    for (size_t i = 0; i < sizeof(bytes); i++) {
        random = random * 1664525 + 1013904223;
        bytes[i] = i % 3000 < 1500 ? (uint8_t)(random >> 24) : (uint8_t)"PUB a.b "[i % 8];
    }
    f->options.message_max = sizeof(bytes) + 1000;
    static const size_t lens[] = { 0, 1, 64, 100, 1023, 8192, 8193, 32768, 100000, 300000 };
    for (size_t i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
        size_t third = lens[i] / 3;
        struct rb_slice slices[] = { rb_slice_of(bytes, third), rb_slice_of(NULL, 0),
                                     rb_slice_of(bytes + third, lens[i] - third) };
        struct rb_buf *buf = rb_ws_deflate(f->deflater, &f->pool, slices, 3);
        assert_non_null(buf);
        assert_true(buf->len > 0 && buf->len <= buf->cap);
        f->wire_len = 0;
        add_frame(f, 0xc2, buf->data, buf->len);
        rb_buf_release(buf);
        read_pieces(f, 5000, 777);
        assert_int_equal(f->fail_code, 0);
        assert_int_equal(f->data_len, lens[i]);
        assert_memory_equal(f->data, bytes, lens[i]);
    }
    assert_null(rb_ws_deflate(f->deflater, &f->pool, &(struct rb_slice){ bytes, 1ull << 40 }, 1));
}

TEST(small_results_lie_in_small_blocks)
{
    struct fixture *f = *state;
    struct rb_buf *buf = repeated(f, 100000);
    assert_true(buf->len < 1024 && buf->cap == 1024);
    rb_buf_release(buf);
}
