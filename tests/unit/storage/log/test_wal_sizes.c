/* test_wal_sizes.c - the log's files grow and shrink with the rate of writes. */
#include <stdlib.h>
#include <string.h>

#include "log_rig.h"
#include "storage/log/format.h"
#include "test.h"
#include "wal_rig.h"

#define SMALL (UINT64_C(64) << 10)
#define LARGE (UINT64_C(1) << 20)

static int setup_elastic(void **state)
{
    struct fixture *const f = calloc(1, sizeof(*f));
    rig_init_sim(&f->rig, 7);
    f->rig.options.file_bytes = LARGE;
    f->rig.options.file_bytes_min = SMALL;
    f->rig.options.files_max = 64;
    assert_int_equal(rig_open(&f->rig), RB_OK);
    *state = f;
    return 0;
}

TEST_FIXTURE(setup_elastic, wal_rig_teardown);

static void rest(struct fixture *f)
{
    for (uint32_t turns = 0; rig_turn(&f->rig); turns++) {
        assert_true(turns < 10000);
    }
}

/* Takes turns until the disk has nothing to do; no timer fires. */
static void finish_files(struct fixture *f)
{
    while (rb_sim_disk_in_flight(f->rig.disk) > 0) {
        rig_turn(&f->rig);
    }
}

/* Sums up the log's files on the disk. */
static uint64_t disk_bytes(struct fixture *f, uint64_t *ret_largest)
{
    uint64_t sum = 0, largest = 0, size;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(f->rig.disk, i)) != NULL; i++) {
        if (rb_sim_disk_bytes(f->rig.disk, name, &size) != NULL) {
            sum += size;
            largest = size > largest ? size : largest;
        }
    }
    if (ret_largest != NULL) {
        *ret_largest = largest;
    }
    return sum;
}

static uint64_t largest_file(struct fixture *f)
{
    uint64_t bytes;
    (void)disk_bytes(f, &bytes);
    return bytes;
}

/* What releases up to 0.3.0 take for a truncated file: an unused one that is newer than all used ones,
 * and has another size than the newest of those. */
static bool has_odd_unused_file(struct fixture *f)
{
    uint64_t used_bytes = 0, size;
    bool odd = false;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(f->rig.disk, i)) != NULL; i++) {
        struct wal_batch_header header;
        const uint8_t *const bytes = rb_sim_disk_bytes(f->rig.disk, name, &size);
        if (strstr(name, ".wal") == NULL) {
            continue;
        }
        const bool used =
            rb_wal_decode_header(rb_slice_of(bytes, WAL_HEADER_BYTES), &header) == RB_OK &&
            header.serial == strtoull(strrchr(name, '/') + 1, NULL, 16);
        used_bytes = used ? size : used_bytes;
        odd = !used && (odd || size != used_bytes);
    }
    return odd;
}

static void put_state(struct fixture *f, uint64_t group, uint64_t key, size_t len)
{
    enum rb_err err;
    while ((err = rb_wal_put_state(f->rig.log, next_write(f), group, 1, key,
                                   body_of(f, group, 0, len))) == RB_ERR_FULL) {
        f->write_count--;
        assert_true(rig_turn(&f->rig));
    }
    assert_int_equal(err, RB_OK);
}

static void drop_through(struct fixture *f, uint64_t index)
{
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, index, 1), RB_OK);
    rig_settle(&f->rig);
}

TEST(a_few_states_take_one_small_file)
{
    struct fixture *const f = *state;
    put_state(f, 1, 5, 100);
    rest(f);
    assert_int_equal(disk_bytes(f, NULL), SMALL);
    put_state(f, 2, 5, 100); /* a second group needs the reserve */
    rest(f);
    assert_int_equal(disk_bytes(f, NULL), 3 * SMALL);
}

TEST(a_burst_grows_the_files_and_a_pause_shrinks_them)
{
    struct fixture *const f = *state;
    put_state(f, 2, 5, 100);
    append_some(f, 1, 1, 400, 4000);
    finish_files(f);
    assert_int_equal(largest_file(f), LARGE);
    assert_false(has_odd_unused_file(f));
    drop_through(f, 400);
    rest(f);
    assert_int_equal(disk_bytes(f, NULL), 3 * SMALL);
    assert_int_equal(stats_of(f).file_bytes, 3 * SMALL);
    assert_false(has_odd_unused_file(f));
    rig_cut(&f->rig, true);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_int_equal(f->rig.damage_count, 0);
    assert_int_equal(info_of(f, 1).base, 400);
    assert_int_equal(info_of(f, 2).state_count, 1);
}

TEST(small_batches_do_not_get_the_largest_files)
{
    struct fixture *const f = *state;
    f->rig.options.file_bytes = 16 * LARGE;
    reopen(f);
    for (uint64_t index = 1; index <= 2500; index++) {
        f->write_count = 0;
        append_some(f, 1, index, index, 100);
    }
    finish_files(f);
    assert_int_equal(largest_file(f), 4 * LARGE);
}

TEST_WITH(a_close_leaves_no_unused_file_of_a_new_size, NULL, NULL)
{
    for (uint32_t turns = 0; turns < 12; turns++) {
        struct fixture *f;
        setup_elastic((void **)&f);
        append_some(f, 1, 1, 17, 4000);
        for (uint32_t i = 0; i < turns; i++) {
            rig_turn(&f->rig);
        }
        rig_close(&f->rig);
        assert_false(has_odd_unused_file(f));
        wal_rig_teardown((void **)&f);
    }
}

/* As in a store of an earlier release. */
TEST(files_above_the_largest_size_go)
{
    struct fixture *const f = *state;
    const struct rb_wal_options elastic = f->rig.options;
    f->rig.options.file_bytes = f->rig.options.file_bytes_min = 2 * LARGE;
    reopen(f);
    put_state(f, 2, 5, 100);
    append_some(f, 1, 1, 10, 4000);
    rest(f);
    assert_int_equal(largest_file(f), 2 * LARGE);
    f->rig.options = elastic;
    reopen(f);
    expect_entry(f, 1, 10, 4000);
    drop_through(f, 10);
    rest(f);
    assert_int_equal(disk_bytes(f, NULL), 3 * SMALL);
    assert_int_equal(f->rig.damage_count, 0);
}

/* Each operation takes a millisecond, and a large file would take four for its zeroes. */
TEST(a_waiting_writer_gets_a_file_without_zeroes)
{
    struct fixture *const f = *state;
    static uint8_t body[LARGE / 4 - 1000];
    const uint64_t delay_ns = 1000000, begin_ns = f->rig.now_ns;
    rb_sim_disk_set(f->rig.disk, &(struct rb_sim_disk_options){ .delay_min_ns = delay_ns,
                                                                .delay_max_ns = delay_ns });
    while (rb_wal_append(f->rig.log, &f->writes[0], 1, 1, 1, 3, rb_slice_of(body, sizeof(body))) !=
           RB_OK) {
        assert_true(rig_turn(&f->rig));
    }
    assert_int_equal(largest_file(f), LARGE);
    /* six operations for that file, and as many for the next one and for a spare */
    assert_in_range(f->rig.now_ns - begin_ns, 6 * delay_ns, 15 * delay_ns);
}

/* The name of a file of a new size takes three operations, and one more file would take six. */
TEST(a_change_of_size_holds_a_writer_for_one_file_only)
{
    struct fixture *const f = *state;
    const uint64_t delay_ns = 100'000;
    uint64_t longest_ns = 0;
    put_state(f, 1, 5, 100);
    put_state(f, 2, 5, 100);
    rest(f);
    rb_sim_disk_set(f->rig.disk, &(struct rb_sim_disk_options){ .delay_min_ns = delay_ns,
                                                                .delay_max_ns = delay_ns });
    for (uint64_t index = 1; index <= 200; index++) {
        const uint64_t begin_ns = f->rig.now_ns;
        f->write_count = 0;
        f->rig.room = false;
        if (append(f, 1, 1, index, 100) == RB_ERR_FULL) {
            while (!f->rig.room) {
                assert_true(rig_turn(&f->rig));
            }
            append_some(f, 1, index, index, 100);
        }
        rig_settle(&f->rig);
        longest_ns = f->rig.now_ns - begin_ns > longest_ns ? f->rig.now_ns - begin_ns : longest_ns;
    }
    assert_int_equal(largest_file(f), LARGE);
    assert_in_range(longest_ns, delay_ns, 4 * delay_ns);
}

TEST(a_disk_without_room_for_larger_files_keeps_the_small_ones)
{
    struct fixture *const f = *state;
    for (uint64_t files = 5; files <= 17; files += 4) {
        rb_sim_disk_set(f->rig.disk,
                        &(struct rb_sim_disk_options){ .capacity_bytes = files * SMALL });
        const uint64_t first = files == 5 ? 1 : info_of(f, 1).last + 1;
        for (uint64_t i = first; i < first + 200; i++) {
            append_some(f, 1, i, i, 3000);
            finish_files(f);
            drop_through(f, i);
            finish_files(f);
        }
        rest(f);
        assert_false(stats_of(f).full);
    }
}

TEST(a_long_entry_takes_a_smaller_file_on_a_disk_with_little_room)
{
    struct fixture *const f = *state;
    static uint8_t body[2 * SMALL];
    const struct rb_slice entry = rb_slice_of(body, sizeof(body));
    struct rb_space space = { .free_bytes = 2 * SMALL };
    struct rb_space_share share = { .space = &space, .known = true };
    rb_wal_share_space(f->rig.log, &share);
    append_some(f, 1, 1, 1, 100);
    enum rb_err err;
    while ((err = rb_wal_append(f->rig.log, &f->writes[1], 1, 1, 2, 3, entry)) == RB_ERR_FULL) {
        assert_false(space.refused);
        rig_turn(&f->rig);
    }
    assert_int_equal(err, RB_ERR_SPACE);
    assert_true(space.refused);
    space.free_bytes = 6 * SMALL;
    while (rb_wal_append(f->rig.log, &f->writes[1], 1, 1, 2, 3, entry) != RB_OK) {
        assert_true(rig_turn(&f->rig));
    }
    assert_int_equal(largest_file(f), 4 * SMALL);
    rig_close(&f->rig);
}

TEST(files_grow_beyond_the_owners_bound_as_soon_as_that_ends)
{
    struct fixture *const f = *state;
    struct rb_space_share share = { .log_file_bytes_max = 2 * SMALL };
    rb_wal_share_space(f->rig.log, &share);
    append_some(f, 1, 1, 200, 4000);
    finish_files(f);
    assert_int_equal(largest_file(f), 2 * SMALL);
    share.log_file_bytes_max = 0;
    append_some(f, 1, 201, 202, 4000);
    finish_files(f);
    assert_true(largest_file(f) > 2 * SMALL);
    rig_close(&f->rig);
}

/* 64 files of the smallest size would be used up after 1,024 blocks. */
TEST(a_slow_log_that_frees_nothing_grows)
{
    struct fixture *const f = *state;
    for (uint64_t i = 1; i <= 1500; i++) {
        f->rig.now_ns += UINT64_C(90000000);
        append_some(f, 1, i, i, 100);
        finish_files(f);
        assert_true(i > 200 || largest_file(f) == SMALL);
    }
    assert_in_range(stats_of(f).file_count, 16, 40);
}

TEST(the_owner_keeps_files_large)
{
    struct fixture *const f = *state;
    struct rb_space_share share = { .log_file_bytes = 4 * SMALL };
    rb_wal_share_space(f->rig.log, &share);
    append_some(f, 1, 1, 1, 100);
    drop_through(f, 1);
    rest(f);
    assert_int_equal(disk_bytes(f, NULL), 12 * SMALL);
    share.log_file_bytes = 0;
    rest(f);
    assert_int_equal(disk_bytes(f, NULL), 3 * SMALL);
    rig_close(&f->rig);
}

TEST(copied_states_share_blocks_but_not_with_their_twins)
{
    struct fixture *const f = *state;
    struct rb_wal_record record;
    struct rb_wal_read read = { .bytes = rb_disk_alloc(f->rig.disk, rb_wal_read_bytes(40)),
                                .len = rb_wal_read_bytes(40),
                                .records = &record,
                                .record_max = 1 };
    for (uint64_t i = 0; i < 200; i++) {
        put_state(f, 1 + i / 2, i % 2, 40);
    }
    reopen(f);
    rest(f);
    assert_int_equal(stats_of(f).carried, 200);
    assert_in_range(stats_of(f).batches, 1, 8);
    for (uint64_t group = 1; group <= 100; group++) {
        uint64_t from[2], end[2];
        for (uint64_t key = 0; key < 2; key++) {
            assert_int_equal(rb_wal_read_state(f->rig.log, &read, group, 1, key), RB_OK);
            rest(f);
            assert_int_equal(read.err, RB_OK);
            from[key] = read.op.offset;
            end[key] = read.op.offset + read.op.len;
        }
        assert_true(end[0] <= from[1] || end[1] <= from[0]);
    }
    rb_disk_free(f->rig.disk, read.bytes, read.len);
}

TEST(states_of_several_files_come_to_rest)
{
    struct fixture *const f = *state;
    for (uint64_t i = 0; i < 100; i++) {
        put_state(f, 1 + i, 5, 5000);
    }
    rest(f);
    assert_in_range(disk_bytes(f, NULL), 500000, 6 * 500000);
}

/* Each change of size begins a file with a seal. An opening must not free such a file before its successor. */
TEST_WITH(a_crash_in_an_opening_misses_no_file_without_records, NULL, NULL)
{
    for (uint32_t turns = 0; turns < 40; turns++) {
        struct fixture *f;
        struct rb_space_share share = { 0 };
        setup_elastic((void **)&f);
        rb_wal_share_space(f->rig.log, &share);
        append_some(f, 1, 1, 1, 100);
        for (uint64_t i = 1; i <= 3; i++) {
            share.log_file_bytes = i % 2 * 2 * SMALL;
            rest(f);
        }
        rig_close(&f->rig);
        rig_create(&f->rig);
        for (uint32_t i = 0; i < turns; i++) {
            rig_turn(&f->rig);
        }
        rig_cut(&f->rig, false);
        assert_int_equal(rig_open(&f->rig), RB_OK);
        assert_int_equal(f->rig.damage_count, 0);
        wal_rig_teardown((void **)&f);
    }
}
