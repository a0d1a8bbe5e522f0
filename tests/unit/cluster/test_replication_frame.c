/* test_lane_frame.c - frames come back as they were sent, cut anywhere; anything else is refused. */
#include <stdlib.h>

#include "cluster/replication/frame.h"
#include "core/replication.h"
#include "test.h"

#define HEAD RB_FRAME_HEAD_BYTES

struct fixture {
    struct rb_budget budget;
    struct rb_bufpool pool;
    struct rb_frame_reader reader;
    uint8_t *bytes; /* as sent */
    size_t len;
    uint64_t count;
};

static int setup(void **state)
{
    static struct fixture f;
    f = (struct fixture){ 0 };
    rb_bufpool_init(&f.pool, &f.budget);
    rb_frame_reader_init(&f.reader, &f.pool);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    rb_frame_reader_deinit(&f->reader);
    rb_bufpool_deinit(&f->pool);
    free(f->bytes);
    return f->budget.used_bytes == 0 ? 0 : -1;
}

TEST_FIXTURE(setup, teardown);

static uint8_t byte_of(size_t frame, size_t at)
{
    return (uint8_t)(frame * 31 + at * 7 + at / 256);
}

static uint8_t *put_frame(struct fixture *f, enum rb_frame_kind kind, uint32_t home, uint32_t len)
{
    f->bytes = realloc(f->bytes, f->len + HEAD + len);
    assert_non_null(f->bytes);
    uint8_t *frame = f->bytes + f->len;
    for (uint32_t i = 0; i < len; i++) {
        frame[HEAD + i] = byte_of(f->count, i);
    }
    rb_frame_seal(frame, len, kind, home, f->count++);
    f->len += HEAD + len;
    return frame;
}

/* A piece of input in a block of its own size, so that ASan finds a read beyond it. */
static enum rb_frame_read read_piece(struct fixture *f, size_t from, size_t len,
                                     uint8_t **ret_piece, struct rb_slice *input,
                                     struct rb_frame *frame)
{
    *ret_piece = malloc(len == 0 ? 1 : len);
    assert_non_null(*ret_piece);
    memcpy(*ret_piece, f->bytes + from, len);
    *input = rb_slice_of(*ret_piece, len);
    return rb_frame_read(&f->reader, input, frame);
}

static void expect_frame(const struct rb_frame *frame, size_t number, uint32_t len)
{
    assert_int_equal(frame->body.len, len);
    for (uint32_t i = 0; i < len; i++) {
        assert_int_equal(frame->body.ptr[i], byte_of(number, i));
    }
}

TEST(every_cut)
{
    static const uint32_t lens[] = { 0, 1, 40, 3 };
    struct fixture *f = *state;
    struct rb_frame frame;
    for (uint32_t i = 0; i < 4; i++) {
        (void)put_frame(f, i == 0 ? RB_FRAME_PING : RB_FRAME_DATA, i * 20, lens[i]);
    }
    for (size_t a = 0; a <= f->len; a++) {
        for (size_t b = a; b <= f->len; b++) {
            const size_t cuts[] = { 0, a, b, f->len };
            uint32_t got = 0;
            rb_frame_reader_init(&f->reader, &f->pool);
            for (uint32_t i = 0; i < 3; i++) {
                uint8_t *piece;
                struct rb_slice input;
                enum rb_frame_read result =
                    read_piece(f, cuts[i], cuts[i + 1] - cuts[i], &piece, &input, &frame);
                for (; result == RB_FRAME_READ_ONE; got++) {
                    assert_int_equal(frame.kind, got == 0 ? RB_FRAME_PING : RB_FRAME_DATA);
                    assert_int_equal(frame.home, got * 20);
                    expect_frame(&frame, got, lens[got]);
                    result = rb_frame_read(&f->reader, &input, &frame);
                }
                assert_int_equal(result, RB_FRAME_READ_MORE);
                assert_int_equal(input.len, 0);
                free(piece);
            }
            assert_int_equal(got, 4);
            assert_int_equal(f->pool.used_count, 0);
        }
    }
}

TEST(longest)
{
    struct fixture *f = *state;
    struct rb_frame frame;
    enum rb_frame_read result = RB_FRAME_READ_MORE;
    (void)put_frame(f, RB_FRAME_DATA, 63, RB_REPLICATION_FRAME_MAX);
    for (size_t at = 0; at < f->len; at += 32768) {
        size_t len = f->len - at < 32768 ? f->len - at : 32768;
        struct rb_slice input = rb_slice_of(f->bytes + at, len);
        assert_int_equal(result, RB_FRAME_READ_MORE);
        result = rb_frame_read(&f->reader, &input, &frame);
    }
    assert_int_equal(result, RB_FRAME_READ_ONE);
    expect_frame(&frame, 0, RB_REPLICATION_FRAME_MAX);
}

/* Any flipped bit: nothing is returned, now or later. */
TEST(every_flipped_bit)
{
    struct fixture *f = *state;
    struct rb_frame frame;
    (void)put_frame(f, RB_FRAME_DATA, 2, 20);
    size_t first = f->len;
    (void)put_frame(f, RB_FRAME_DATA, 2, 5);
    for (size_t bit = 0; bit < first * 8; bit++) {
        rb_frame_reader_init(&f->reader, &f->pool);
        f->bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
        struct rb_slice input = rb_slice_of(f->bytes, f->len);
        enum rb_frame_read result = rb_frame_read(&f->reader, &input, &frame);
        /* A greater length waits for bytes; those that come will not fit the checksum. */
        assert_true(result == RB_FRAME_READ_BROKEN ||
                    (result == RB_FRAME_READ_MORE && bit / 8 < 12));
        assert_true((result == RB_FRAME_READ_BROKEN) == (f->reader.wrong != NULL));
        if (result == RB_FRAME_READ_BROKEN) {
            assert_int_equal(rb_frame_read(&f->reader, &input, &frame), RB_FRAME_READ_BROKEN);
        }
        rb_frame_reader_deinit(&f->reader);
        f->bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
}

static void expect_broken(struct fixture *f, size_t from, size_t len, const char *why)
{
    struct rb_frame frame;
    struct rb_slice input = rb_slice_of(f->bytes + from, len);
    assert_int_equal(rb_frame_read(&f->reader, &input, &frame), RB_FRAME_READ_BROKEN);
    assert_string_equal(f->reader.wrong, why);
    rb_frame_reader_deinit(&f->reader);
    rb_frame_reader_init(&f->reader, &f->pool);
}

/* The head alone is enough: nothing is collected for it. */
TEST(wrong_heads)
{
    struct fixture *f = *state;
    uint8_t *frame = put_frame(f, RB_FRAME_DATA, 0, 0);
    frame[12] = RB_FRAME_VERSION + 1;
    expect_broken(f, 0, HEAD, "unknown version");
    frame[12] = RB_FRAME_VERSION;
    uint32_t len = RB_REPLICATION_FRAME_MAX + 1;
    memcpy(frame + 8, &len, sizeof(len));
    expect_broken(f, 0, HEAD, "longer than allowed");
    f->len = f->count = 0;
    (void)put_frame(f, RB_FRAME_LOGIN + 1, 0, 0);
    expect_broken(f, 0, HEAD, "unknown kind");
}

TEST(missing_and_repeated)
{
    struct fixture *f = *state;
    struct rb_frame frame;
    for (uint32_t i = 0; i < 3; i++) {
        (void)put_frame(f, RB_FRAME_DATA, 0, 8);
    }
    size_t each = f->len / 3;
    expect_broken(f, each, each, "wrong checksum"); /* the first is missing */
    struct rb_slice input = rb_slice_of(f->bytes, each);
    assert_int_equal(rb_frame_read(&f->reader, &input, &frame), RB_FRAME_READ_ONE);
    expect_broken(f, 0, each, "wrong checksum"); /* it comes again */
}

TEST(memory_refused)
{
    struct fixture *f = *state;
    struct rb_frame frame;
    (void)put_frame(f, RB_FRAME_DATA, 0, 200000);
    f->budget.limit_bytes = 100000;
    struct rb_slice input = rb_slice_of(f->bytes, 100);
    assert_int_equal(rb_frame_read(&f->reader, &input, &frame), RB_FRAME_READ_MEMORY);
    assert_int_equal(f->pool.used_count, 0);
}
