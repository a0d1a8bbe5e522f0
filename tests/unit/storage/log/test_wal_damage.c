/* test_wal_damage.c - damaged, missing and half-written files of a log. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

#include "log_rig.h"
#include "test.h"
#include "wal_rig.h"

TEST_FIXTURE(wal_rig_setup, wal_rig_teardown);

/* The name of the file with the lowest serial. */
static const char *first_file(struct fixture *f)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(f->rig.disk, i)) != NULL; i++) {
        if (strstr(name, ".wal") != NULL) {
            return name;
        }
    }
    fail();
    return NULL;
}

TEST(damage_in_the_middle_is_named)
{
    struct fixture *f = *state;
    size_t len = 0;
    for (uint64_t i = 1; i <= 8; i++) {
        append_some(f, i % 2 + 1, (i + 1) / 2, (i + 1) / 2, 100);
    }
    rig_close(&f->rig);
    /* the first batch only opens the log; the entries are in the blocks 1 to 8 */
    assert_true(rb_sim_disk_flip(f->rig.disk, first_file(f), 3 * 4096 + 200, 0x10));
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_int_equal(f->rig.damage_count, 1);
    assert_int_equal(f->rig.damages[0].offset, 3 * 4096);
    assert_int_equal(f->rig.damages[0].batches, 1);
    assert_string_equal(f->rig.damages[0].file, "0000000000000001.wal");
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000001.wal.damaged", NULL));
    assert_int_equal(info_of(f, 2).last, 4);
    assert_int_equal(info_of(f, 2).lost_count, 1);
    assert_true(info_of(f, 2).damaged);
    assert_false(info_of(f, 1).damaged);
    assert_false(info_of(f, 1).in_doubt);
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_ENTRY, 2, 0, 2, f->found, sizeof(f->found), &len, NULL),
        RB_ERR_CORRUPT);
    expect_entry(f, 2, 1, 100);
    expect_entry(f, 2, 3, 100);
    expect_entry(f, 1, 4, 100);
    reopen(f); /* named again as long as it is there */
    assert_int_equal(f->rig.damage_count, 1);
    assert_int_equal(rb_wal_drop_group(f->rig.log, next_write(f), 1), RB_OK);
    assert_int_equal(rb_wal_drop_group(f->rig.log, next_write(f), 2), RB_OK);
    append_some(f, 3, 1, 20, 3000);
    assert_null(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000001.wal.aside", NULL));
    rb_wal_damage_handled(f->rig.log);
    append_some(f, 3, 21, 100, 3000);
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000001.wal.aside", NULL));
}

/* Group 2 has one record, before the damage; the entries 1 to 5 of group 1 are in the blocks 2 to 6. */
static void zero_block(struct fixture *f, size_t block)
{
    append_some(f, 2, 1, 1, 100);
    for (uint64_t i = 1; i <= 5; i++) {
        append_some(f, 1, i, i, 100);
    }
    append_some(f, 3, 1, 1, 100);
    rig_close(&f->rig);
    memset(rb_sim_disk_bytes(f->rig.disk, first_file(f), NULL) + block * 4096, 0, 4096);
    assert_int_equal(rig_open(&f->rig), RB_OK);
}

TEST(a_claimed_loss_leaves_no_doubt)
{
    struct fixture *f = *state;
    zero_block(f, 4);
    assert_int_equal(info_of(f, 1).lost_count, 1);
    assert_false(info_of(f, 1).forgot);
    assert_false(info_of(f, 2).in_doubt);
}

/* No later record of its group misses the last one, so it may be of any group that has none later. */
TEST(an_unclaimed_loss_leaves_doubt)
{
    struct fixture *f = *state;
    zero_block(f, 6);
    assert_true(info_of(f, 1).in_doubt && info_of(f, 2).in_doubt);
    assert_false(info_of(f, 3).in_doubt);
}

/* A flipped bit in the group's field of a last record leaves nothing in doubt. */
TEST(a_flipped_bit_in_a_header_is_found)
{
    struct fixture *f = *state;
    append_some(f, 2, 1, 1, 100);
    append_some(f, 1, 1, 1, 100);
    append_some(f, 1, 2, 2, 100);
    append_some(f, 3, 1, 1, 100);
    rig_close(&f->rig);
    assert_true(rb_sim_disk_flip(f->rig.disk, first_file(f), 3 * 4096 + 128 + 16, 0x40));
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_int_equal(info_of(f, 1).last, 2);
    assert_int_equal(info_of(f, 1).lost_count, 1);
    assert_false(info_of(f, 1).forgot || info_of(f, 1).in_doubt || info_of(f, 2).in_doubt);
}

TEST(a_damaged_header_loses_its_batch_only)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 5; i++) {
        append_some(f, 1, i, i, 100);
    }
    rig_close(&f->rig);
    assert_true(rb_sim_disk_flip(f->rig.disk, first_file(f), 2 * 4096 + 50, 1));
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_int_equal(f->rig.damage_count, 1);
    expect_entry(f, 1, 2, 100); /* the record itself is whole */
    expect_entry(f, 1, 5, 100);
    assert_int_equal(info_of(f, 1).lost_count, 0);
}

/* A disk may give back zeroes for a block, which look like a file that waits for its use. */
TEST(a_lost_first_block_loses_its_batch_only)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 5; i++) {
        append_some(f, 1, i, i, 100);
    }
    rig_close(&f->rig);
    memset(rb_sim_disk_bytes(f->rig.disk, first_file(f), NULL), 0, 4096);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_int_equal(f->rig.damage_count, 1);
    assert_int_equal(f->rig.damages[0].offset, 0);
    for (uint64_t i = 1; i <= 5; i++) {
        expect_entry(f, 1, i, 100);
    }
}

TEST(damage_found_by_a_read_is_named)
{
    struct fixture *f = *state;
    size_t len = 0;
    for (uint64_t i = 1; i <= 5; i++) {
        append_some(f, 1, i, i, 100);
    }
    assert_true(rb_sim_disk_flip(f->rig.disk, first_file(f), 3 * 4096 + 200, 0x10));
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_ENTRY, 1, 0, 3, f->found, sizeof(f->found), &len, NULL),
        RB_ERR_CORRUPT);
    assert_int_equal(f->rig.damage_count, 1);
    assert_int_equal(f->rig.damages[0].offset, 3 * 4096 + 128);
    assert_int_equal(info_of(f, 1).lost_count, 1);
    expect_entry(f, 1, 4, 100);
    for (int i = 0; i < 10; i++) {
        rig_turn(&f->rig);
    }
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000001.wal.damaged", NULL));
}

TEST(a_missing_file_is_named)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 60, 3000);
    rig_close(&f->rig);
    assert_true(rb_sim_disk_unlink(f->rig.disk, "wal/0000000000000002.wal"));
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_true(f->rig.damage_count >= 1);
    assert_true(info_of(f, 1).damaged);
    assert_true(info_of(f, 1).lost_count > 5);
    assert_int_equal(info_of(f, 1).last, 60);
    expect_entry(f, 1, 1, 3000);
    expect_entry(f, 1, 60, 3000);
}

/* Removes the log's files from this serial on. */
static void lose_from(struct fixture *f, uint32_t serial)
{
    for (; serial < 30; serial++) {
        char name[40];
        snprintf(name, sizeof(name), "wal/%016x.wal", serial);
        (void)rb_sim_disk_unlink(f->rig.disk, name);
    }
}

/* Returns the serial of the file that the opening misses; 0: it names no damage. */
static uint64_t open_and_miss(struct fixture *f)
{
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_int_equal(stats_of(f).damages, f->rig.damage_count);
    assert_in_range(f->rig.damage_count, 0, 1);
    assert_true(f->rig.damage_count == 0 || f->rig.damages[0].missing_serial != 0);
    return f->rig.damage_count == 0 ? 0 : f->rig.damages[0].missing_serial;
}

/* File 1 has the entries 1 to 3, and file 2 the fourth. */
static void write_two_files(struct fixture *f)
{
    append_some(f, 1, 1, 3, 100);
    rig_close(&f->rig);
    lose_from(f, 2); /* they are unused */
    assert_int_equal(open_and_miss(f), 0);
    append_some(f, 1, 4, 4, 100);
}

TEST(a_missing_newest_file_is_named_until_that_is_handled)
{
    struct fixture *f = *state;
    write_two_files(f);
    rig_close(&f->rig);
    assert_true(rb_sim_disk_unlink(f->rig.disk, "wal/0000000000000002.wal"));
    assert_int_equal(open_and_miss(f), 2);
    assert_int_equal(info_of(f, 1).last, 3);
    assert_true(info_of(f, 1).in_doubt);
    for (uint64_t i = 1; i <= 60; i++) { /* files could be reused meanwhile */
        append_some(f, 2, i, i, 3000);
        assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 2, i, 1), RB_OK);
    }
    rig_close(&f->rig);
    assert_int_equal(open_and_miss(f), 2);
    rb_wal_damage_handled(f->rig.log);
    rig_close(&f->rig);
    assert_int_equal(open_and_miss(f), 0);
    expect_entry(f, 1, 3, 100);
}

TEST(the_loss_of_all_files_is_named)
{
    struct fixture *f = *state;
    write_two_files(f);
    rig_close(&f->rig);
    lose_from(f, 1);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(open_and_miss(f), 2);
        rig_close(&f->rig);
    }
    assert_int_equal(open_and_miss(f), 2);
    rb_wal_damage_handled(f->rig.log);
    rig_close(&f->rig);
    assert_int_equal(open_and_miss(f), 0);
}

static void lose_marker(struct fixture *f)
{
    char name[RB_DISK_NAME_MAX + 1];
    snprintf(name, sizeof(name), "%s", rb_sim_disk_name(f->rig.disk, 1));
    assert_non_null(strstr(name, ".newest-"));
    assert_true(rb_sim_disk_unlink(f->rig.disk, name));
}

/* Returns the serial of the file that has this entry. */
static uint32_t file_of_entry(struct fixture *f, const char *text)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(f->rig.disk, i)) != NULL; i++) {
        uint64_t size = 0;
        const uint8_t *const bytes = rb_sim_disk_bytes(f->rig.disk, name, &size);
        if (size > 0 && memmem(bytes, size, text, strlen(text)) != NULL) {
            return (uint32_t)strtoul(name + strlen("wal/"), NULL, 16);
        }
    }
    fail();
    return 0;
}

/* The cut comes in the turn of the acknowledgement, in the first file and in each of the next ones. */
TEST_WITH(a_file_is_missed_from_its_first_acknowledgement_on, NULL, NULL)
{
    for (uint32_t run = 0; run < 80; run++) {
        struct fixture *const f = calloc(1, sizeof(*f));
        const uint64_t last = 1 + run / 2;
        rig_init_sim(&f->rig, 2000 + run);
        assert_int_equal(rig_open(&f->rig), RB_OK);
        append_some(f, 1, 1, last - 1, 3000);
        static const char text[3000] = "the last entry";
        const struct rb_wal_record record = { .kind = RB_WAL_ENTRY,
                                              .group = 1,
                                              .term = 1,
                                              .index = last,
                                              .body = rb_slice_of(text, sizeof(text)) };
        struct rb_wal_write *const write = next_write(f);
        while (f->rig.log->ops->write(f->rig.log, write, &record) != RB_OK) {
            assert_true(rig_turn(&f->rig));
        }
        while (f->rig.written_count < last) {
            assert_true(rig_turn(&f->rig));
        }
        rig_cut(&f->rig, run % 2 == 0);
        const uint32_t serial = file_of_entry(f, text);
        lose_from(f, serial);
        for (int i = 0; i < 2; i++) {
            assert_true(open_and_miss(f) != 0);
            rig_cut(&f->rig, true);
        }
        rig_deinit(&f->rig);
        free(f);
    }
}

/* Release 0.3.0 reuses the prepared file under a later name, and leaves the marker alone. */
TEST(a_marker_that_stayed_behind_raises_no_alarm)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 3, 100);
    while (rig_turn(&f->rig)) {
    }
    rig_cut(&f->rig, false);
    char before[RB_DISK_NAME_MAX + 1];
    snprintf(before, sizeof(before), "%s", rb_sim_disk_name(f->rig.disk, 1));
    assert_string_equal(before + strlen(before) - 17, "-0000000000000002");
    (void)rb_sim_disk_unlink(f->rig.disk, "wal/0000000000000003.wal");
    assert_int_equal(open_and_miss(f), 0);
    append_some(f, 1, 4, 4, 100);
    rig_close(&f->rig);
    assert_null(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000002.wal", NULL));
    lose_marker(f);
    rb_sim_disk_plant(f->rig.disk, before, "", 0);
    assert_int_equal(open_and_miss(f), 0);
    rig_close(&f->rig);
    lose_from(f, 2);
    assert_true(open_and_miss(f) > 2);
}

TEST(a_missing_marker_is_named_until_that_is_handled)
{
    struct fixture *f = *state;
    write_two_files(f);
    rig_close(&f->rig);
    lose_from(f, 2);
    lose_marker(f);
    const uint64_t first = open_and_miss(f);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(f->rig.damages[0].file, "0000000000000000.newest-*");
        assert_true(first != 0 && info_of(f, 1).in_doubt);
        rig_cut(&f->rig, false);
        assert_int_equal(open_and_miss(f), first);
    }
    rb_wal_damage_handled(f->rig.log);
    rig_close(&f->rig);
    assert_int_equal(open_and_miss(f), 0);
    rig_close(&f->rig);
    lose_marker(f);
    assert_true(open_and_miss(f) > first); /* the owner can tell the two losses apart */
}

TEST(a_file_waits_for_a_marker_without_room)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 3, 100);
    rig_close(&f->rig);
    lose_from(f, 2);
    lose_marker(f);
    rb_sim_disk_plant(f->rig.disk, "wal/0000000000000000.newest-0000000000000001", "", 0);
    rig_create(&f->rig);
    while (rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000002.wal", NULL) == NULL) {
        assert_true(rig_turn(&f->rig));
    }
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_RENAME, RB_ERR_SPACE);
    while (!f->rig.opened) {
        assert_true(rig_turn(&f->rig));
    }
    assert_true(stats_of(f).full);
    assert_int_equal(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000002.wal", NULL)[0], 0);
    while (rig_turn(&f->rig)) {
    }
    append_some(f, 1, 4, 40, 3000);
    assert_false(stats_of(f).full || stats_of(f).stopped);
    rig_cut(&f->rig, true);
    lose_from(f, 2);
    assert_true(open_and_miss(f) != 0);
}

TEST(a_later_version_is_refused)
{
    struct fixture *f = *state;
    append_some(f, 1, 1, 3, 100);
    rig_close(&f->rig);
    uint64_t size = 0;
    uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, first_file(f), &size);
    bytes[4] = 2;
    uint64_t checksum = XXH3_64bits_withSeed(bytes, 120, UINT64_C(0x52696E674275734C));
    memcpy(bytes + 120, &checksum, 8);
    assert_int_equal(rig_open(&f->rig), RB_ERR_UNSUPPORTED);
}

TEST_WITH(crashes_at_every_step_keep_what_was_acknowledged, NULL, NULL)
{
    for (uint32_t step = 0; step < 150; step++) {
        struct fixture *f = calloc(1, sizeof(*f));
        rig_init_sim(&f->rig, 1000 + step);
        rig_create(&f->rig);
        uint64_t appended = 0;
        for (uint32_t i = 0; i < step; i++) {
            rig_turn(&f->rig);
            if (f->rig.opened && append(f, 1, 1, appended + 1, 700) == RB_OK) {
                appended++;
            }
        }
        uint64_t acknowledged = f->rig.written_count;
        rig_cut(&f->rig, step % 2 == 0);
        assert_int_equal(rig_open(&f->rig), RB_OK);
        assert_int_equal(f->rig.damage_count, 0);
        struct rb_wal_group_info info = { 0 };
        (void)rb_wal_group(f->rig.log, 1, &info);
        assert_in_range(info.last, acknowledged, appended);
        for (uint64_t i = 1; i <= info.last; i++) {
            expect_entry(f, 1, i, 700);
        }
        rig_close(&f->rig);
        rig_deinit(&f->rig);
        free(f);
    }
}

/* No header is left that says whose file it is, but the marker names it. */
TEST(an_overwritten_file_is_named_and_kept)
{
    struct fixture *f = *state;
    size_t len = 0;
    append_some(f, 1, 1, 3, 100);
    rig_close(&f->rig);
    uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, first_file(f), &len);
    memset(bytes, 0xab, len);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    assert_true(f->rig.damage_count > 0);
    assert_string_equal(f->rig.damages[0].file, "0000000000000001.wal");
    reopen(f);
    assert_true(f->rig.damage_count > 0);
    rb_wal_damage_handled(f->rig.log);
    append_some(f, 3, 1, 100, 3000);
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, "wal/0000000000000001.wal.aside", NULL));
    reopen(f);
    assert_int_equal(f->rig.damage_count, 0);
    expect_entry(f, 3, 100, 3000);
}
