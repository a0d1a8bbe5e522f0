/* test_s2_pack.c - what is compressed comes back, messages get clearly smaller, and streams of other writers are read. */
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "proto/s2.h"
#include "test.h"

struct fixture {
    struct rb_budget budget;
    struct rb_s2_packer *packer;
    struct rb_s2_reader reader;
    uint32_t random;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_int_equal(rb_s2_packer_create(&f->budget, &f->packer), RB_OK);
    rb_s2_reader_init(&f->reader, &f->budget);
    assert_int_equal(rb_s2_feed(&f->reader, RB_S("\xff\x06\x00\x00S2sTwO")), RB_OK);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    rb_s2_packer_destroy(f->packer);
    rb_s2_reader_deinit(&f->reader);
    assert_int_equal(f->budget.used_bytes, 0);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static uint32_t draw(struct fixture *f, uint32_t below)
{
    f->random = f->random * 1664525 + 1013904223;
    return (uint32_t)((uint64_t)f->random * below >> 32);
}

/* Packs into a block of exactly the promised size and reads it again; returns the packed length. */
static size_t check_pack(struct fixture *f, enum rb_s2_level level, const struct rb_slice *slices,
                         uint32_t slice_count, struct rb_slice whole)
{
    uint8_t *out = malloc(whole.len + RB_S2_WRITE_EXTRA);
    size_t len = rb_s2_pack(f->packer, level, slices, slice_count, out);
    assert_in_range(len, RB_S2_WRITE_EXTRA + 1, whole.len + RB_S2_WRITE_EXTRA);
    assert_int_equal(rb_s2_feed(&f->reader, rb_slice_of(out, len)), RB_OK);
    free(out);
    struct rb_slice block;
    assert_int_equal(rb_s2_read(&f->reader, &block), RB_S2_BLOCK);
    assert_int_equal(block.len, whole.len);
    assert_memory_equal(block.ptr, whole.ptr, whole.len);
    return len;
}

static size_t check_all(struct fixture *f, struct rb_slice data)
{
    size_t sum = 0;
    for (enum rb_s2_level level = RB_S2_UNCOMPRESSED; level <= RB_S2_BEST; level++) {
        uint8_t *copy = malloc(data.len); /* for the sanitizer: no byte behind it */
        memcpy(copy, data.ptr, data.len);
        struct rb_slice slice = rb_slice_of(copy, data.len);
        sum += check_pack(f, level, &slice, 1, data);
        free(copy);
    }
    return sum;
}

/* Bytes with repeats of random lengths and distances between random ones. */
static void fill(struct fixture *f, uint8_t *data, size_t len, uint32_t literal_max,
                 uint32_t repeat_max)
{
    for (size_t at = 0; at < len;) {
        uint32_t fresh = draw(f, literal_max) + (at == 0);
        for (; fresh > 0 && at < len; fresh--) {
            data[at++] = (uint8_t)draw(f, 256);
        }
        size_t from = at == 0 ? 0 : draw(f, (uint32_t)at);
        for (uint32_t n = draw(f, repeat_max); n > 0 && at < len; n--) {
            data[at++] = data[from++];
        }
    }
}

TEST(every_length_comes_back)
{
    struct fixture *f = *state;
    static uint8_t data[RB_S2_WRITE_MAX];
    memset(data, 'a', sizeof(data));
    for (size_t len = 1; len < 700; len++) {
        (void)check_all(f, rb_slice_of(data, len));
    }
    assert_true(check_all(f, rb_slice_of(data, sizeof(data))) < sizeof(data) + 200);
    for (size_t len = 1; len < 300; len++) {
        fill(f, data, len, 4, 30);
        (void)check_all(f, rb_slice_of(data, len));
    }
}

TEST(every_kind_of_repeat_comes_back)
{
    static const uint32_t literals[] = { 2, 20, 100, 1000 };
    static const uint32_t repeats[] = { 6, 40, 400, 30000 };
    struct fixture *f = *state;
    static uint8_t data[RB_S2_WRITE_MAX];
    for (int round = 0; round < 160; round++) {
        fill(f, data, sizeof(data), literals[round & 3], repeats[round >> 2 & 3]);
        size_t len = round % 3 == 0 ? sizeof(data) : 1 + draw(f, sizeof(data));
        (void)check_all(f, rb_slice_of(data, len));
    }
}

/* Random bytes are stored: not one byte more than the chunk's head is added. */
TEST(random_bytes_do_not_grow)
{
    struct fixture *f = *state;
    static uint8_t data[30000];
    for (size_t i = 0; i < sizeof(data); i++) {
        data[i] = (uint8_t)draw(f, 256);
    }
    assert_int_equal(check_all(f, rb_slice_of(data, sizeof(data))),
                     4 * (sizeof(data) + RB_S2_WRITE_EXTRA));
}

static size_t fill_messages(struct fixture *f, char *out, size_t cap)
{
    static const char *const sites[] = { "berlin", "paris", "oslo" };
    size_t len = 0;
    while (cap - len > 400) {
        char body[256];
        int body_len =
            snprintf(body, sizeof(body),
                     "{\"id\":\"%08x%08x\",\"device\":\"sensor-%u\",\"temperature\":%u.%u,"
                     "\"status\":\"ok\",\"location\":{\"site\":\"%s\",\"rack\":%u}}",
                     draw(f, UINT32_MAX), draw(f, UINT32_MAX), draw(f, 5000), 15 + draw(f, 12),
                     draw(f, 100), sites[draw(f, 3)], draw(f, 40));
        len += (size_t)snprintf(out + len, cap - len, "RMSG $G telemetry.eu.%s.%u %d\r\n%s\r\n",
                                sites[draw(f, 3)], draw(f, 5000), body_len, body);
    }
    return len;
}

TEST(messages_get_clearly_smaller)
{
    struct fixture *f = *state;
    static char text[RB_S2_WRITE_MAX];
    struct rb_slice data = rb_slice_of(text, fill_messages(f, text, sizeof(text)));
    size_t fast = check_pack(f, RB_S2_FAST, &data, 1, data);
    size_t better = check_pack(f, RB_S2_BETTER, &data, 1, data);
    size_t best = check_pack(f, RB_S2_BEST, &data, 1, data);
    assert_true(fast < data.len * 35 / 100);
    assert_true(better < fast);
    assert_true(best < better);
    data.len = 1000; /* a flush of a few messages */
    assert_true(check_pack(f, RB_S2_FAST, &data, 1, data) < 650);
}

TEST(slices_make_one_block)
{
    struct fixture *f = *state;
    const struct rb_slice slices[] = { RB_S("RMSG $G a.b 12\r\n"),
                                       { NULL, 0 },
                                       RB_S("hello, hello"),
                                       RB_S("\r\nRMSG $G a.b 12\r\n"),
                                       RB_S("hello, hello\r\n") };
    const struct rb_slice whole =
        RB_S("RMSG $G a.b 12\r\nhello, hello\r\nRMSG $G a.b 12\r\nhello, hello\r\n");
    assert_true(check_pack(f, RB_S2_FAST, slices, 5, whole) < whole.len);
}

/* Places in the tables count on from block to block, and begin anew after 4 GiB. */
TEST(tables_last_for_more_than_four_gib)
{
    struct fixture *f = *state;
    static uint8_t data[RB_S2_WRITE_MAX], out[RB_S2_WRITE_MAX + RB_S2_WRITE_EXTRA];
    struct rb_slice slice = rb_slice_of(data, sizeof(data));
    fill(f, data, sizeof(data), 20, 40);
    for (uint32_t i = 0; i < 65520; i++) {
        (void)rb_s2_pack(f->packer, RB_S2_UNCOMPRESSED, &slice, 1, out);
    }
    for (uint32_t i = 0; i < 20; i++) {
        (void)check_all(f, slice);
    }
}

/* ---- other writers ---- */

static void put_chunk(uint8_t *out, uint8_t type, size_t len, struct rb_slice decoded)
{
    uint32_t crc = rb_crc32c(0, decoded);
    struct rb_writer writer = rb_writer_over(out, 8);
    rb_write_u32(&writer, (uint32_t)(len + 4) << 8 | type);
    rb_write_u32(&writer, (crc >> 15 | crc << 17) + 0xa282ead8u);
}

static void expect_block(struct fixture *f, size_t len, uint8_t byte)
{
    struct rb_slice block;
    assert_int_equal(rb_s2_read(&f->reader, &block), RB_S2_BLOCK);
    assert_int_equal(block.len, len);
    assert_int_equal(block.ptr[0], byte);
    assert_int_equal(block.ptr[len - 1], byte);
}

/* nats-server begins a new stream with each flush; Snappy's writers have another identifier. */
TEST(streams_follow_each_other)
{
    struct fixture *f = *state;
    struct rb_slice text = RB_S("aaaaaaaa");
    uint8_t chunk[64];
    for (int round = 0; round < 3; round++) {
        memcpy(chunk, round == 1 ? "\xff\x06\x00\x00sNaPpY" : "\xff\x06\x00\x00S2sTwO", 10);
        memcpy(chunk + 18,
               "\x08\x00"
               "a\x0d\x01",
               5); /* a literal, then 7 bytes from one back */
        put_chunk(chunk + 10, 0, 5, text);
        assert_int_equal(rb_s2_feed(&f->reader, rb_slice_of(chunk, 23)), RB_OK);
        expect_block(f, 8, 'a');
    }
}

TEST(blocks_of_four_mib_are_read)
{
    struct fixture *f = *state;
    uint8_t *chunk = malloc(RB_S2_BLOCK_MAX + 8);
    memset(chunk + 8, 'x', RB_S2_BLOCK_MAX);
    struct rb_slice data = rb_slice_of(chunk + 8, RB_S2_BLOCK_MAX);
    put_chunk(chunk, 1, data.len, data);
    assert_int_equal(rb_s2_feed(&f->reader, rb_slice_of(chunk, data.len + 8)), RB_OK);
    expect_block(f, RB_S2_BLOCK_MAX, 'x');
    /* 4 MiB out of 13 bytes: a literal, one copy of four bytes, a repeat with a length of 24 bits. */
    static const uint8_t packed[] = { 0x80, 0x80, 0x80, 0x02, 0x00, 'x', 0x01,
                                      0x01, 0x1d, 0x00, 0xf7, 0xff, 0x3e };
    uint8_t small[8 + sizeof(packed)];
    put_chunk(small, 0, sizeof(packed), data);
    memcpy(small + 8, packed, sizeof(packed));
    assert_int_equal(rb_s2_feed(&f->reader, rb_slice_of(small, sizeof(small))), RB_OK);
    expect_block(f, RB_S2_BLOCK_MAX, 'x');
    small[8] = 0x81; /* one byte more */
    assert_int_equal(rb_s2_feed(&f->reader, rb_slice_of(small, sizeof(small))), RB_OK);
    assert_int_equal(rb_s2_read(&f->reader, &data), RB_S2_BAD);
    assert_string_equal(f->reader.why, "block is too long");
    free(chunk);
}

TEST(a_reader_falls_back_when_its_budget_is_spent)
{
    static const uint8_t data[5000];
    struct fixture *f = *state;
    static struct rb_budget fallback = { .limit_bytes = 1 << 20 };
    const uint64_t used = f->budget.used_bytes - f->reader.in_cap;
    f->budget.limit_bytes = f->budget.used_bytes;
    assert_int_equal(rb_s2_keep(&f->reader, rb_slice_of(data, sizeof(data))), RB_ERR_MEMORY);
    f->reader.fallback = &fallback;
    assert_int_equal(rb_s2_keep(&f->reader, rb_slice_of(data, sizeof(data))), RB_OK);
    assert_int_equal(f->budget.used_bytes, used);
    assert_int_equal(fallback.used_bytes, f->reader.in_cap);
    rb_s2_reader_deinit(&f->reader);
    assert_int_equal(fallback.used_bytes, 0);
}

TEST(an_idle_reader_holds_no_memory)
{
    static uint8_t data[5000], chunk[sizeof(data) + RB_S2_WRITE_EXTRA], scratch[100];
    struct fixture *f = *state;
    struct rb_slice block, large = rb_slice_of(data, sizeof(data));
    assert_int_equal(rb_s2_read(&f->reader, &block), RB_S2_MORE);
    size_t len = rb_s2_pack(f->packer, RB_S2_FAST, &large, 1, chunk);
    struct rb_slice piece = rb_slice_of(chunk, 6);
    assert_int_equal(rb_s2_take(&f->reader, &piece, scratch, sizeof(scratch), &block), RB_S2_MORE);
    piece = rb_slice_of(chunk + 6, len - 6);
    assert_int_equal(rb_s2_take(&f->reader, &piece, scratch, sizeof(scratch), &block), RB_S2_BLOCK);
    assert_true(rb_slice_equal(block, large));
    uint64_t held = f->reader.in_cap + f->reader.out_cap, used = f->budget.used_bytes;
    assert_true(held > sizeof(data));
    piece = rb_slice_of(chunk, rb_s2_pack(f->packer, RB_S2_FAST, &RB_S("PING\r\n"), 1, chunk));
    assert_int_equal(rb_s2_take(&f->reader, &piece, scratch, sizeof(scratch), &block), RB_S2_BLOCK);
    assert_true(rb_slice_equal(block, RB_S("PING\r\n")));
    assert_int_equal(f->budget.used_bytes, used - held);
}
