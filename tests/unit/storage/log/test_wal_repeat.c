/* test_wal_repeat.c - a log that repeats failed writes: it acknowledges nothing meanwhile, loses nothing,
 * and stops when its owner gives up. */
#include "log_rig.h"
#include "test.h"
#include "wal_rig.h"

TEST_FIXTURE(wal_rig_setup, wal_rig_teardown);

static void let_fail(struct fixture *f, bool fails)
{
    struct rb_sim_disk_options disk = { .delay_min_ns = 10000,
                                        .delay_max_ns = 100000,
                                        .write_fail_permille = fails ? 1000 : 0 };
    rb_sim_disk_set(f->rig.disk, &disk);
}

static void take_turns(struct fixture *f, uint32_t count)
{
    for (; count > 0; count--) {
        assert_true(rig_turn(&f->rig));
    }
}

/* Entries 1 to 5 are durable; the writes of 6 and 7 have failed several times. */
static void begin_failure(struct fixture *f)
{
    rb_wal_repeat_failed(f->rig.log, true);
    append_some(f, 1, 1, 5, 64);
    let_fail(f, true);
    for (uint64_t index = 6; index <= 7; index++) {
        assert_int_equal(append(f, 1, 1, index, 64), RB_OK);
        take_turns(f, 20);
    }
    assert_int_equal(stats_of(f).failure, RB_ERR_IO);
    assert_int_equal(f->rig.written_count, 5);
    assert_int_equal(f->rig.failed_count, 0);
    assert_false(f->rig.stopped);
}

TEST(goes_on_when_the_disk_does)
{
    struct fixture *f = *state;
    begin_failure(f);
    expect_entry(f, 1, 5, 64);
    let_fail(f, false);
    rig_settle(&f->rig);
    assert_int_equal(f->rig.written_count, 7);
    append_some(f, 1, 8, 60, 3000);
    assert_int_equal(stats_of(f).failure, RB_OK);
    rig_cut(&f->rig, true);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    for (uint64_t index = 1; index <= 60; index++) {
        expect_entry(f, 1, index, index <= 7 ? 64 : 3000);
    }
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(later_writes_wait_for_the_failed_one)
{
    struct fixture *f = *state;
    rb_wal_repeat_failed(f->rig.log, true);
    append_some(f, 1, 1, 5, 64);
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_WRITE, RB_ERR_IO);
    assert_int_equal(append(f, 1, 1, 6, 64), RB_OK);
    while (stats_of(f).failure == RB_OK) {
        take_turns(f, 1);
    }
    assert_false(stats_of(f).full);
    assert_int_equal(append(f, 1, 1, 7, 64), RB_OK);
    while (stats_of(f).failure != RB_OK) {
        assert_int_equal(f->rig.written_count, 5);
        take_turns(f, 1);
    }
    rig_settle(&f->rig);
    assert_int_equal(f->rig.written_count, 7);
}

TEST(a_power_cut_meanwhile_loses_nothing_durable)
{
    struct fixture *f = *state;
    begin_failure(f);
    rig_cut(&f->rig, true);
    let_fail(f, false);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    expect_entry(f, 1, 5, 64);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(giving_up_stops_it)
{
    struct fixture *f = *state;
    begin_failure(f);
    rb_wal_repeat_failed(f->rig.log, false);
    rig_settle(&f->rig);
    assert_true(f->rig.stopped);
    assert_int_equal(f->rig.stopped_err, RB_ERR_IO);
    assert_int_equal(f->rig.failed_count, 2);
    assert_int_equal(append(f, 1, 1, 8, 64), RB_ERR_IO);
}

TEST(closing_does_not_wait_for_the_disk)
{
    struct fixture *f = *state;
    begin_failure(f);
    rig_close(&f->rig);
    assert_int_equal(f->rig.failed_count, 2);
    let_fail(f, false);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    expect_entry(f, 1, 5, 64);
}

/* Writes entries that fill several files; returns the next index. */
static uint64_t fill_files(struct fixture *f, uint64_t index, bool *ret_failed)
{
    for (uint64_t last = index + 19; index <= last && !f->rig.stopped;) {
        enum rb_err err = append(f, 1, 1, index, 4000);
        index += err == RB_OK;
        f->write_count -= err != RB_OK;
        (void)rig_turn(&f->rig);
        *ret_failed = *ret_failed || stats_of(f).failure != RB_OK;
    }
    rig_settle(&f->rig);
    return index;
}

TEST(operations_on_files_are_repeated_but_a_sync)
{
    struct fixture *f = *state;
    static const enum rb_disk_kind kinds[] = { RB_DISK_OPEN, RB_DISK_PREALLOCATE, RB_DISK_RENAME };
    uint64_t index = 1;
    bool failed = false;
    rb_wal_repeat_failed(f->rig.log, true);
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        failed = false;
        for (int n = 0; n < 2 && !failed; n++) { /* the first fault may hit the marker */
            rb_sim_disk_fail_next(f->rig.disk, kinds[i], RB_ERR_IO);
            index = fill_files(f, index, &failed);
        }
        assert_true(failed);
        assert_false(f->rig.stopped);
        while (stats_of(f).failure != RB_OK) {
            take_turns(f, 1);
        }
    }
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_SYNC_DIRECTORY, RB_ERR_IO);
    (void)fill_files(f, index, &failed);
    assert_true(f->rig.stopped);
    reopen(f);
    expect_entry(f, 1, index - 1, 4000);
}
