/* test_postings.c - the sequences of one subject against an array of them: appended, removed from every side, asked for. */
#include <stdlib.h>
#include <string.h>

#include "storage/index/chunks.h"
#include "storage/index/postings.h"
#include "test.h"

#define SEQS_MAX 20000u

struct fixture {
    struct rb_pages pages;
    uint32_t root;
    uint64_t seqs[SEQS_MAX]; /* what is there, ascending */
    uint32_t count;
    uint64_t last, random;
};

static uint64_t random_below(struct fixture *f, uint64_t n)
{
    f->random ^= f->random << 13;
    f->random ^= f->random >> 7;
    f->random ^= f->random << 17;
    return f->random % n;
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    assert_int_equal(rb_pages_init(&f->pages, NULL), RB_OK);
    f->random = 20261218;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    rb_pages_deinit(&f->pages);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void append(struct fixture *f, uint64_t seq)
{
    assert_true(f->count < SEQS_MAX);
    uint32_t needs = rb_postings_needs(&f->pages, f->root, seq);
    assert_int_equal(rb_pages_reserve(&f->pages, needs), RB_OK);
    f->root = rb_postings_append(&f->pages, f->root, seq);
    f->seqs[f->count++] = f->last = seq;
}

static void remove_at(struct fixture *f, uint32_t at)
{
    f->root = rb_postings_remove(&f->pages, f->root, f->seqs[at]);
    memmove(&f->seqs[at], &f->seqs[at + 1], (--f->count - at) * sizeof(f->seqs[0]));
}

/* How many are below `seq`. */
static uint32_t below(const struct fixture *f, uint64_t seq)
{
    uint32_t low = 0, high = f->count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (f->seqs[middle] < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void check_at(struct fixture *f, uint64_t seq)
{
    enum { COPIED = 700 };
    static uint64_t out[COPIED];
    uint32_t at = below(f, seq);
    bool there = at < f->count && f->seqs[at] == seq;
    assert_int_equal(rb_postings_next(&f->pages, f->root, seq), at < f->count ? f->seqs[at] : 0);
    assert_int_equal(rb_postings_prev(&f->pages, f->root, seq), there    ? seq
                                                                : at > 0 ? f->seqs[at - 1]
                                                                         : 0);
    assert_int_equal(rb_postings_below(&f->pages, f->root, f->count, seq), at);
    if (f->count == 0) {
        return;
    }
    uint32_t max = (uint32_t)random_below(f, COPIED + 1);
    uint64_t end = random_below(f, 2) == 0 ? UINT64_MAX : seq + random_below(f, 1000);
    uint32_t wanted = below(f, end) - at;
    wanted = wanted < max ? wanted : max;
    assert_int_equal(rb_postings_copy(&f->pages, f->root, seq, end, out, max), wanted);
    assert_memory_equal(out, f->seqs + at, wanted * sizeof(out[0]));
}

static void check(struct fixture *f)
{
    check_at(f, 1);
    check_at(f, f->last);
    check_at(f, f->last + 1);
    assert_int_equal(rb_postings_prev(&f->pages, f->root, UINT64_MAX),
                     f->count == 0 ? 0 : f->seqs[f->count - 1]);
    for (uint32_t i = 0; i < 8 && f->count > 0; i++) {
        check_at(f, f->seqs[random_below(f, f->count)] + random_below(f, 3) - 1);
    }
}

/* Nothing of it is left in the pages. */
static void free_all(struct fixture *f)
{
    rb_postings_free(&f->pages, f->root);
    uint32_t frames = f->pages.roots.fresh_end - f->pages.roots.fresh + f->pages.roots.free_count;
    assert_int_equal(frames, (f->pages.page_count - f->pages.hole_count) * RB_PAGES_FRAMES - 1);
    f->root = f->count = 0;
}

/* Growing, shrinking from the begin, from the end and out of the middle, so that each form becomes each other one. */
TEST(as_an_array)
{
    struct fixture *f = *state;
    for (uint32_t round = 0; round < 400; round++) {
        uint64_t step = random_below(f, 20) == 0 ? UINT64_C(1) << 31 : 1 + random_below(f, 5);
        uint32_t more = (uint32_t)random_below(f, random_below(f, 4) == 0 ? 3000 : 90);
        for (uint32_t i = 0; i < more && f->count < SEQS_MAX; i++) {
            append(f, f->last + 1 + random_below(f, step));
        }
        check(f);
        uint32_t side = (uint32_t)random_below(f, 4);
        uint32_t less = (uint32_t)random_below(f, f->count + 1);
        less = random_below(f, 3) == 0 ? less : less % 100;
        for (uint32_t i = 0; i < less; i++) {
            remove_at(f, side == 0   ? 0
                         : side == 1 ? f->count - 1
                                     : (uint32_t)random_below(f, f->count));
        }
        assert_int_equal(f->root == 0, f->count == 0);
        check(f);
        uint32_t before = f->root; /* what is not there cannot go */
        f->root = rb_postings_remove(&f->pages, f->root, f->last + 1);
        assert_int_equal(f->root, before);
    }
    free_all(f);
}

/* One comes, one goes: the memory stays that of what is there. */
TEST(a_window)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 1000; i++) {
        append(f, f->last + 3);
    }
    uint32_t pages = f->pages.page_count;
    for (uint32_t i = 0; i < 100000; i++) {
        append(f, f->last + 3);
        remove_at(f, 0);
    }
    check(f);
    assert_true(f->pages.page_count <= pages + 1);
    free_all(f);
}

/* A subject has no postings before its third message. Then three sequences come at once, which may be billions apart. */
TEST(three_far_apart)
{
    struct fixture *f = *state;
    const struct rb_pages_roots *roots = &f->pages.roots;
    uint32_t needs = rb_postings_needs(&f->pages, 0, 3);
    assert_int_equal(rb_pages_reserve(&f->pages, needs), RB_OK);
    uint32_t fresh = roots->fresh; /* no frame is in use: each kind of block takes one */
    for (uint64_t i = 1; i <= 3; i++) {
        f->last = i << 33;
        f->root = rb_postings_append(&f->pages, f->root, f->last);
        f->seqs[f->count++] = f->last;
    }
    assert_in_range(roots->fresh - fresh, 3, needs);
    check(f);
    free_all(f);
}

/* An append to a subject with many messages changes its tail and nothing else, but for one in 56. */
TEST(appends_leave_the_body_alone)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 10000; i++) {
        append(f, f->last + 1000);
    }
    uint32_t moves = 0;
    for (uint32_t i = 0; i < 560; i++) {
        moves += rb_postings_needs(&f->pages, f->root, f->last + 1000) > 0;
        append(f, f->last + 1000);
    }
    assert_int_equal(moves, 10);
    free_all(f);
}

/* Older servers wrote chunks of any length and runs without a tail. */
TEST(roots_without_a_tail)
{
    struct fixture *f = *state;
    for (uint32_t chunks = 1; chunks <= 3; chunks++) {
        for (uint32_t i = 0; i < chunks; i++) {
            assert_int_equal(rb_pages_reserve(&f->pages, 8), RB_OK);
            uint32_t handle = rb_chunk_create(&f->pages, f->last + 1, RB_CHUNK_MAX);
            struct rb_chunk *chunk = rb_pages_edit(&f->pages, handle);
            for (uint32_t at = 0; at < RB_CHUNK_MAX; at++) {
                chunk->deltas[at] = at;
                chunk->count++;
                f->seqs[f->count++] = ++f->last;
            }
            if (i == 0) {
                f->root = handle;
                continue;
            }
            f->root = rb_chunks_add(&f->pages, f->root, chunk);
            rb_pages_give(&f->pages, handle);
        }
        check(f);
        for (uint32_t i = 0; i < 200; i++) {
            append(f, f->last + 1);
        }
        check(f);
        for (uint32_t i = 0; i < 300; i++) {
            remove_at(f, f->count - 1);
        }
        check(f);
        free_all(f);
    }
}
