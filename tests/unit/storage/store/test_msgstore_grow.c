/* test_msgstore_grow.c - files of segments that are longer than what is in them (storage/store/store_grow.c). */
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "store_rig.h"
#include "test.h"

#define DIRECTORY "stream"
#define FIRST DIRECTORY "/0000000000000001.seg"
#define SECOND DIRECTORY "/0000000000000002.seg"
#define BODY_BYTES 60000u

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint8_t body[BODY_BYTES];
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 11);
    assert_int_equal(store_rig_open(&f->rig, DIRECTORY, &f->store), RB_OK);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    store_rig_close(&f->rig, f->store);
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void append(struct fixture *f, uint64_t from, uint64_t to)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        memset(f->body, (int)(seq % 251) + 1, BODY_BYTES);
        struct rb_message message = { .seq = seq,
                                      .time_ns = seq * 1000,
                                      .subject = RB_S("chunk"),
                                      .payload = rb_slice_of(f->body, BODY_BYTES) };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
        store_rig_turn(&f->rig);
    }
}

static void check(struct fixture *f, uint64_t from, uint64_t to)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        struct rb_message found;
        assert_int_equal(store_rig_get(&f->rig, f->store, seq, &found), RB_OK);
        assert_int_equal(found.payload.len, BODY_BYTES);
        assert_int_equal(found.payload.ptr[0], seq % 251 + 1);
        assert_int_equal(found.payload.ptr[BODY_BYTES - 1], seq % 251 + 1);
    }
}

static void checkpoint(struct fixture *f, uint64_t index)
{
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, RB_S("")), RB_OK);
}

static void reopen(struct fixture *f, bool power)
{
    store_rig_cut(&f->rig, power);
    assert_int_equal(store_rig_open(&f->rig, DIRECTORY, &f->store), RB_OK);
}

static uint64_t size_of(struct fixture *f, const char *name)
{
    uint64_t size = 0;
    return rb_sim_disk_bytes(f->rig.disk, name, &size) == NULL ? 0 : size;
}

static uint64_t free_bytes(struct fixture *f)
{
    struct rb_disk_op op = { 0 };
    struct rb_disk_op **ops;
    assert_int_equal(rb_disk_space(f->rig.disk, &op), RB_OK);
    while (op.in_flight) {
        f->rig.now_ns += 1000000;
        (void)rb_disk_poll(f->rig.disk, 0, &ops);
    }
    return op.size;
}

/* The file is ahead of the writes, and only what was written counts, here and on the disk. */
TEST(holes_take_nothing)
{
    struct fixture *f = *state;
    struct rb_msgstore_home_stats stats;
    append(f, 1, 50);
    checkpoint(f, 1);
    uint64_t written = 50 * BODY_BYTES;
    assert_in_range(size_of(f, FIRST), written + (256 << 10), 2 * written + (512 << 10));
    rb_msgstore_home_stats(f->rig.home, &stats);
    assert_in_range(stats.disk_bytes, written, written * 11 / 10);
    assert_in_range(UINT64_MAX - free_bytes(f), written, written * 11 / 10);
}

TEST(small_files_fit)
{
    struct fixture *f = *state;
    append(f, 1, 2);
    checkpoint(f, 1);
    assert_in_range(size_of(f, FIRST), 2 * BODY_BYTES, 2 * BODY_BYTES + 3 * RB_DISK_ALIGN);
}

/* After a crash what the checkpoint does not know is cut off, and the file goes on. */
static void goes_on_after(struct fixture *f, bool power)
{
    append(f, 1, 50);
    checkpoint(f, 1);
    append(f, 51, 80);
    store_rig_settle(&f->rig);
    reopen(f, power);
    assert_in_range(size_of(f, FIRST), 50 * BODY_BYTES, 51 * BODY_BYTES);
    append(f, 51, 120);
    checkpoint(f, 2);
    assert_int_equal(size_of(f, SECOND), 0);
    reopen(f, power);
    check(f, 1, 120);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(goes_on_after_a_kill)
{
    goes_on_after(*state, false);
}

TEST(goes_on_after_a_power_cut)
{
    goes_on_after(*state, true);
}

/* With a damaged checkpoint the part behind the older one's end may be all there is of some messages: nobody cuts it. */
TEST(nothing_is_cut_in_doubt)
{
    struct fixture *f = *state;
    append(f, 1, 50);
    checkpoint(f, 1);
    append(f, 51, 80);
    checkpoint(f, 2);
    store_rig_close(&f->rig, f->store);
    uint64_t size = size_of(f, FIRST);
    const char *newest = DIRECTORY "/0.ckpt"; /* the first one of a store is that of nothing */
    assert_true(rb_sim_disk_flip(f->rig.disk, newest, 8, 1));
    assert_true(rb_sim_disk_flip(f->rig.disk, newest, 4096 + 8, 1));
    assert_int_equal(store_rig_open(&f->rig, DIRECTORY, &f->store), RB_OK);
    assert_true(f->rig.damage_count > 0);
    append(f, 51, 60);
    checkpoint(f, 3);
    assert_int_equal(size_of(f, FIRST), size);
    assert_true(size_of(f, SECOND) > 0);
    check(f, 1, 60);
}

/* A file that cannot grow ahead is written to all the same. */
TEST(without_growing)
{
    struct fixture *f = *state;
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_RESIZE, RB_ERR_SPACE);
    append(f, 1, 50);
    checkpoint(f, 1);
    assert_in_range(size_of(f, FIRST), 50 * BODY_BYTES, 51 * BODY_BYTES);
    reopen(f, true);
    check(f, 1, 50);
}
