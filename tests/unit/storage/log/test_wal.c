/* test_wal.c - the log over the simulated disk: entries, states, order, reads, and bounds. */
#include <stdlib.h>

#include "log_rig.h"
#include "test.h"
#include "wal_rig.h"

TEST_FIXTURE(wal_rig_setup, wal_rig_teardown);

static void expect_gone(struct fixture *f, uint64_t group, uint64_t index)
{
    size_t got = 0;
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_ENTRY, group, 0, index, f->found, sizeof(f->found), &got, NULL),
        RB_ERR_MISSING);
}

TEST(entries_are_read_back)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 20, 128);
    append_some(f, 2, 1, 3, 0);
    append_some(f, 1, 21, 25, 9000);
    assert_int_equal(f->rig.written_count, 28);
    for (int round = 0; round < 2; round++) {
        expect_entry(f, 1, 1, 128);
        expect_entry(f, 1, 20, 128);
        expect_entry(f, 1, 25, 9000);
        expect_entry(f, 2, 3, 0);
        expect_gone(f, 1, 26);
        expect_gone(f, 3, 1);
        reopen(f);
    }
}

TEST(several_entries_come_with_one_read)
{
    struct fixture *f = *state;
    struct rb_wal_record records[16];
    append_some(f, 1, 1, 20, 100);
    struct rb_wal_read read = { .len = 16384, .records = records, .record_max = 16 };
    read.bytes = rb_disk_alloc(f->rig.disk, read.len);
    assert_int_equal(rb_wal_read_entries(f->rig.log, &read, 1, 3), RB_OK);
    while (read.in_flight) {
        rig_turn(&f->rig);
    }
    assert_int_equal(read.err, RB_OK);
    assert_int_equal(read.record_count, 16);
    for (uint32_t i = 0; i < 16; i++) {
        assert_int_equal(records[i].index, 3 + i);
        assert_int_equal(records[i].type, 3);
        assert_memory_equal(records[i].body.ptr, body_of(f, 1, 3 + i, 100).ptr, 100);
    }
    rb_disk_free(f->rig.disk, read.bytes, read.len);
}

/* A long buffer is no reason to read what the caller has no room to be told about. */
TEST(a_read_fetches_what_it_can_give)
{
    struct fixture *f = *state;
    struct rb_wal_record records[3];
    append_some(f, 1, 1, 200, 100);
    struct rb_wal_read read = { .len = 64 * RB_DISK_ALIGN, .records = records, .record_max = 3 };
    read.bytes = rb_disk_alloc(f->rig.disk, read.len);
    for (uint64_t index = 1; index <= 200; index += 3) {
        assert_int_equal(rb_wal_read_entries(f->rig.log, &read, 1, index), RB_OK);
        assert_in_range(read.op.len, RB_DISK_ALIGN, 3 * RB_DISK_ALIGN);
        while (read.in_flight) {
            rig_turn(&f->rig);
        }
        assert_int_equal(read.err, RB_OK);
        assert_int_equal(read.record_count, index == 199 ? 2 : 3);
        for (uint32_t i = 0; i < read.record_count; i++) {
            assert_int_equal(records[i].index, index + i);
        }
    }
    rb_disk_free(f->rig.disk, read.bytes, read.len);
}

TEST(wrong_calls_are_refused)
{
    struct fixture *f = *state;
    struct rb_wal *log = f->rig.log;
    struct rb_wal_write write = { 0 };
    append_some(f, 1, 1, 5, 10);
    assert_int_equal(append(f, 1, 1, 5, 10), RB_ERR_INVALID);
    assert_int_equal(append(f, 1, 1, 7, 10), RB_ERR_INVALID);
    assert_int_equal(append(f, 9, 1, 2, 10), RB_ERR_INVALID);
    assert_int_equal(
        rb_wal_append(log, &write, 1, 1, 6, 3, rb_slice_of(f->body, RB_WAL_BODY_MAX + 1)),
        RB_ERR_INVALID);
    assert_int_equal(rb_wal_truncate(log, &write, 1, 6), RB_ERR_INVALID);
    assert_int_equal(rb_wal_truncate(log, &write, 1, 0), RB_ERR_INVALID);
    assert_int_equal(rb_wal_drop_prefix(log, &write, 1, 0, 1), RB_ERR_INVALID);
    assert_int_equal(rb_wal_drop_group(log, &write, 2), RB_ERR_MISSING);
    assert_int_equal(rb_wal_remove_state(log, &write, 1, 1, 1), RB_ERR_MISSING);
    assert_false(write.in_flight);
    assert_int_equal(append(f, 1, 1, 6, 16384 - 128 - 40), RB_OK);
    rig_settle(&f->rig);
    expect_entry(f, 1, 6, 16384 - 128 - 40);
}

TEST(what_was_cut_does_not_come_back)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 10, 50);
    append_some(f, 2, 1, 10, 50);
    append_some(f, 3, 1, 10, 50);
    assert_int_equal(rb_wal_truncate(f->rig.log, next_write(f), 1, 6), RB_OK);
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 2, 4, 1), RB_OK);
    assert_int_equal(rb_wal_drop_group(f->rig.log, next_write(f), 3), RB_OK);
    rig_settle(&f->rig);
    for (int round = 0; round < 2; round++) {
        assert_int_equal(info_of(f, 1).last, 5);
        expect_gone(f, 1, 6);
        expect_entry(f, 1, 5, 50);
        assert_int_equal(info_of(f, 2).base, 4);
        assert_int_equal(info_of(f, 2).base_term, 1);
        expect_gone(f, 2, 4);
        expect_entry(f, 2, 5, 50);
        struct rb_wal_group_info info;
        assert_false(rb_wal_group(f->rig.log, 3, &info));
        reopen(f);
    }
    append_some(f, 1, 6, 6, 70);
    append_some(f, 3, 1, 1, 70);
    reopen(f);
    expect_entry(f, 1, 6, 70);
    expect_entry(f, 3, 1, 70);
    assert_int_equal(info_of(f, 3).last, 1);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(terms_are_known_without_reading)
{
    struct fixture *f = *state;
    uint64_t term = 0;
    for (uint64_t i = 1; i <= 30; i++) {
        assert_int_equal(append(f, 1, i / 10 + 1, i, 8), RB_OK);
    }
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, 12, 2), RB_OK);
    rig_settle(&f->rig);
    for (int round = 0; round < 2; round++) {
        for (uint64_t i = 12; i <= 30; i++) {
            assert_int_equal(rb_wal_term(f->rig.log, 1, i, &term), RB_OK);
            assert_int_equal(term, i / 10 + 1);
        }
        assert_int_equal(rb_wal_term(f->rig.log, 1, 11, &term), RB_ERR_MISSING);
        assert_int_equal(rb_wal_term(f->rig.log, 1, 31, &term), RB_ERR_MISSING);
        reopen(f);
    }
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, 100, 9), RB_OK);
    assert_int_equal(append(f, 1, 9, 101, 8), RB_OK);
    rig_settle(&f->rig);
    reopen(f);
    assert_int_equal(info_of(f, 1).base_term, 9);
    assert_int_equal(info_of(f, 1).last, 101);
}

TEST(the_newest_state_counts)
{
    struct fixture *f = *state;
    size_t len = 0;
    for (uint64_t round = 1; round <= 3; round++) {
        for (uint64_t key = 0; key < 10; key++) {
            assert_int_equal(
                rb_wal_put_state(f->rig.log, next_write(f), 5, 2, key, body_of(f, key, round, 30)),
                RB_OK);
        }
    }
    assert_int_equal(rb_wal_remove_state(f->rig.log, next_write(f), 5, 2, 9), RB_OK);
    rig_settle(&f->rig);
    for (int round = 0; round < 2; round++) {
        struct rb_wal_state_at at = { 0 };
        uint32_t count = 0;
        while (rb_wal_state_next(f->rig.log, 5, &at)) {
            assert_int_equal(at.type, 2);
            assert_int_equal(at.body_bytes, 32);
            assert_int_equal(rig_read(&f->rig, RB_WAL_STATE, 5, 2, at.key, f->found,
                                      sizeof(f->found), &len, NULL),
                             RB_OK);
            assert_memory_equal(f->found, body_of(f, at.key, 3, 30).ptr, 30);
            count++;
        }
        assert_int_equal(count, 9);
        assert_int_equal(info_of(f, 5).state_count, 9);
        reopen(f);
    }
}

TEST(no_acknowledgement_before_the_write)
{
    struct fixture *f = *state;
    append_some(f, 2, 1, 1, 128); /* so that the log has its files */
    while (rig_turn(&f->rig)) {
    }
    f->rig.written_count = 0;
    rb_sim_disk_hold(f->rig.disk, true);
    uint32_t accepted = 0;
    for (uint64_t i = 1; i <= 2000; i++) {
        enum rb_err err = append(f, 1, 1, i, 128);
        if (err == RB_ERR_FULL) {
            break;
        }
        assert_int_equal(err, RB_OK);
        accepted++;
        rig_turn(&f->rig);
    }
    for (int i = 0; i < 1000; i++) {
        f->rig.now_ns += 1000000;
        rig_turn(&f->rig);
    }
    assert_true(accepted > 90);
    assert_int_equal(f->rig.written_count + f->rig.failed_count, 0);
    assert_int_equal(stats_of(f).waiting, accepted);
    assert_true(stats_of(f).oldest_write_ns > 0);
    size_t len = 0;
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_ENTRY, 1, 0, 1, f->found, sizeof(f->found), &len, NULL),
        RB_ERR_BUSY);
    rb_sim_disk_hold(f->rig.disk, false);
    rig_settle(&f->rig);
    assert_int_equal(f->rig.written_count, accepted);
}

TEST(writes_that_may_wait_share_a_batch)
{
    struct fixture *f = *state;
    struct rb_wal *log = f->rig.log;
    struct rb_wal_write writes[5] = { { .may_wait = true },
                                      { .may_wait = true },
                                      { .may_wait = true },
                                      { 0 },
                                      { .may_wait = true } };
    append_some(f, 2, 1, 1, 128);
    while (rig_turn(&f->rig)) {
    }
    const uint64_t batches = stats_of(f).batches, due_ns = f->rig.now_ns + RB_WAL_WAIT_NS;
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(rb_wal_append(log, &writes[i], 1, 1, i + 1, 3, RB_S("ack")), RB_OK);
        rb_wal_flush_awaited(log);
        assert_int_equal(stats_of(f).batches, batches);
        assert_int_equal(rb_wal_due(log), due_ns); /* a later write does not put it off */
        f->rig.now_ns += RB_WAL_WAIT_NS / 2;
    }
    rb_wal_flush_awaited(log);
    assert_int_equal(stats_of(f).batches, batches + 1);

    for (uint32_t i = 2; i < 4; i++) {
        assert_int_equal(rb_wal_append(log, &writes[i], 1, 1, i + 1, 3, RB_S("job")), RB_OK);
        rb_wal_flush_awaited(log);
        assert_int_equal(stats_of(f).batches, batches + (writes[i].may_wait ? 1 : 2));
    }
    rig_settle(&f->rig);
    assert_int_equal(rb_wal_append(log, &writes[4], 1, 1, 5, 3, RB_S("ack")), RB_OK);
    rb_wal_flush(log);
    assert_int_equal(stats_of(f).batches, batches + 3);
    rig_settle(&f->rig);
}

static uint32_t order_next;

static void in_order(struct rig *rig, struct rb_wal_write *write, enum rb_err err)
{
    assert_int_equal(write->tag, order_next);
    order_next++;
}

TEST(acknowledgements_come_in_order)
{
    struct fixture *f = *state;
    order_next = 0;
    f->rig.on_written = in_order;
    uint64_t index[4] = { 0 };
    for (uint32_t i = 0; i < 1000; i++) {
        struct rb_wal_write *write = next_write(f);
        write->tag = i;
        uint64_t group = i % 3 + 1;
        while (rb_wal_append(f->rig.log, write, group, 1, index[group] + 1, 0, RB_S("x")) !=
               RB_OK) {
            rig_turn(&f->rig);
        }
        index[group]++;
        if (i % 5 == 0) {
            rig_turn(&f->rig);
        }
    }
    rig_settle(&f->rig);
    assert_int_equal(order_next, 1000);
}

TEST(a_failed_write_stops_the_log)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 5, 64);
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_WRITE, RB_ERR_IO);
    assert_int_equal(append(f, 1, 1, 6, 64), RB_OK);
    assert_int_equal(append(f, 1, 1, 7, 64), RB_OK);
    rig_settle(&f->rig);
    assert_true(f->rig.stopped);
    assert_int_equal(f->rig.stopped_err, RB_ERR_IO);
    assert_int_equal(f->rig.written_count, 5);
    assert_int_equal(f->rig.failed_count, 2);
    assert_int_equal(append(f, 1, 1, 8, 64), RB_ERR_IO);
    expect_entry(f, 1, 5, 64);
    size_t len = 0;
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_ENTRY, 1, 0, 6, f->found, sizeof(f->found), &len, NULL),
        RB_ERR_IO);
    reopen(f);
    expect_entry(f, 1, 5, 64);
    assert_false(f->rig.stopped);
}

TEST(options_are_checked)
{
    struct fixture *f = *state;
    struct rb_wal *log = NULL;
    struct rb_wal_options bad = f->rig.options;
    bad.file_bytes = 10000;
    assert_int_equal(rb_wal_create(&bad, &log), RB_ERR_INVALID);
    bad = f->rig.options;
    bad.batch_bytes = 4096;
    assert_int_equal(rb_wal_create(&bad, &log), RB_ERR_INVALID);
    bad = f->rig.options;
    bad.writes_max = 17;
    assert_int_equal(rb_wal_create(&bad, &log), RB_ERR_INVALID);
    bad = f->rig.options;
    bad.files_max = 3;
    assert_int_equal(rb_wal_create(&bad, &log), RB_ERR_INVALID);
}

TEST(memory_is_bounded)
{
    struct fixture *f = *state;
    uint64_t index = 2;
    enum rb_err err = RB_OK;
    append_some(f, 1, 1, 1, 1); /* makes the group */
    f->rig.budget.limit_bytes = f->rig.budget.used_bytes + 2048;
    while (err == RB_OK || err == RB_ERR_FULL) {
        f->write_count = 0;
        err = append(f, 1, 1, index, 1);
        index += err == RB_OK;
        rig_turn(&f->rig);
        rig_settle(&f->rig);
    }
    assert_int_equal(err, RB_ERR_MEMORY);
    assert_true(index > 100);
    assert_int_equal(info_of(f, 1).last, index - 1);
    f->rig.budget.limit_bytes = 0;
    assert_int_equal(append(f, 1, 1, index, 1), RB_OK);
    rig_settle(&f->rig);
    expect_entry(f, 1, index, 1);
}

/* Opening reads the log once, a piece ahead of the one that is checked, and files that wait for
 * their use once. */
TEST_WITH(opening_reads_the_log_once, NULL, NULL)
{
    struct fixture *f = calloc(1, sizeof(*f));
    rig_init_sim(&f->rig, 23);
    rig_small(&f->rig);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    append_some(f, 1, 1, 150, 3000);
    uint64_t written = stats_of(f).bytes;
    uint32_t files = stats_of(f).file_count;
    rig_cut(&f->rig, true);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    struct rb_wal_stats stats = stats_of(f);
    assert_true(stats.scanned_bytes >= written);
    assert_true(stats.scanned_bytes <= written + files * f->rig.options.file_bytes);
    for (uint64_t i = 1; i <= 150; i++) {
        expect_entry(f, 1, i, 3000);
    }
    void *fixture = f;
    wal_rig_teardown(&fixture);
}

/* Records that come during a write leave with the next one; both writes are counted. */
TEST_WITH(writes_are_measured, NULL, NULL)
{
    struct fixture *f = calloc(1, sizeof(*f));
    struct rb_wal_metrics *metrics = calloc(1, sizeof(*metrics));
    rig_init_sim(&f->rig, 29);
    f->rig.options.metrics = metrics;
    assert_int_equal(rig_open(&f->rig), RB_OK);
    uint64_t before = rb_counter_get(&metrics->write_ns.count);
    append_some(f, 1, 1, 30, 50);
    assert_int_equal(rb_counter_get(&metrics->write_ns.count), before + 1);
    assert_in_range(rb_histogram_quantile(&metrics->write_ns, 1.0), 10000, 300000);
    assert_int_equal(rb_histogram_quantile(&metrics->batch_records, 1.0),
                     rb_histogram_bound(rb_histogram_index(30)));
    void *fixture = f;
    wal_rig_teardown(&fixture);
    free(metrics);
}
