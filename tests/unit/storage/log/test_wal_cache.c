/* test_wal_cache.c - groups that were written in turns read their entries one after the other, as replicas do after a start. */
#include <stdio.h>

#include "log_rig.h"
#include "test.h"
#include "wal_rig.h"

#define GROUPS 200u
#define ENTRIES 20u
#define BODY_BYTES 300u
#define LOG_BYTES (GROUPS * ENTRIES * (BODY_BYTES + 48))
#define READ_BYTES (256u << 10)

TEST_FIXTURE(wal_rig_setup, wal_rig_teardown);

static void write_in_turns(struct fixture *f)
{
    f->rig.options.file_bytes = 1u << 20;
    f->rig.options.batch_bytes = 128u << 10;
    reopen(f);
    for (uint64_t index = 1; index <= ENTRIES; index++) {
        for (uint64_t group = 1; group <= GROUPS; group++) {
            while (append(f, group, 1, index, BODY_BYTES) != RB_OK) {
                assert_true(rig_turn(&f->rig));
            }
        }
        rig_settle(&f->rig);
    }
    reopen(f);
}

/* Returns how many entries are damaged. */
static uint32_t read_all(struct fixture *f)
{
    struct rb_wal_record records[ENTRIES];
    struct rb_wal_read read = { .bytes = rb_disk_alloc(f->rig.disk, READ_BYTES),
                                .len = READ_BYTES,
                                .records = records,
                                .record_max = ENTRIES };
    uint32_t damaged_count = 0;
    for (uint64_t group = 1; group <= GROUPS; group++) {
        for (uint64_t index = 1; index <= ENTRIES;) {
            assert_int_equal(rb_wal_read_entries(f->rig.log, &read, group, index), RB_OK);
            while (read.in_flight) {
                (void)rig_turn(&f->rig);
            }
            if (read.err != RB_OK) {
                assert_int_equal(read.err, RB_ERR_CORRUPT);
                damaged_count++;
                index++;
            }
            for (uint32_t i = 0; i < read.record_count; i++) {
                assert_true(
                    rb_slice_equal(records[i].body, body_of(f, group, index++, BODY_BYTES)));
            }
        }
    }
    rb_disk_free(f->rig.disk, read.bytes, READ_BYTES);
    return damaged_count;
}

TEST(the_log_is_read_once_and_the_memory_returns)
{
    struct fixture *const f = *state;
    write_in_turns(f);
    const uint64_t before_bytes = f->rig.budget.used_bytes;
    assert_int_equal(read_all(f), 0);
    assert_in_range(stats_of(f).read_bytes, LOG_BYTES / 2, 2 * LOG_BYTES);
    while (rig_turn(&f->rig)) {
    }
    assert_in_range(f->rig.budget.used_bytes, 1, before_bytes + RB_DISK_ALIGN);
}

TEST(without_memory_an_entry_costs_its_blocks)
{
    struct fixture *const f = *state;
    write_in_turns(f);
    f->rig.budget.limit_bytes = f->rig.budget.used_bytes + READ_BYTES;
    assert_int_equal(read_all(f), 0);
    assert_in_range(stats_of(f).read_bytes, 1, LOG_BYTES + GROUPS * ENTRIES * RB_DISK_ALIGN);
    assert_int_equal(f->rig.budget.refused_count, 0);
}

TEST(a_failed_range_costs_no_entry_and_damage_only_its_own)
{
    struct fixture *const f = *state;
    write_in_turns(f);
    const uint64_t position = rb_wal_position(f->rig.log, 7, ENTRIES);
    char name[64];
    snprintf(name, sizeof(name), "%s/%016x.wal", f->rig.options.directory,
             (unsigned)(position >> 32));
    assert_true(rb_sim_disk_flip(f->rig.disk, name, (uint32_t)position + 100, 1));
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_READ, RB_ERR_IO);
    assert_int_equal(read_all(f), 1);
    assert_int_equal(f->rig.damage_count, 1);
}
