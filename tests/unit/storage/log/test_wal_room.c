/* test_wal_room.c - a log or a disk without room: refusals, waiting writes, and files in use
 * again. */
#include <string.h>

#include "log_rig.h"
#include "test.h"
#include "wal_rig.h"

TEST_FIXTURE(wal_rig_setup, wal_rig_teardown);

/* Files go round: the space of what is dropped is used again, and states move on. */
TEST(files_are_reused)
{
    struct fixture *f = *state;
    size_t len = 0;
    assert_int_equal(rb_wal_put_state(f->rig.log, next_write(f), 7, 1, 42, RB_S("vote")), RB_OK);
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 8, 99, 4), RB_OK);
    rig_settle(&f->rig);
    for (uint64_t i = 1; i <= 1500; i++) {
        f->write_count = 0;
        append_some(f, 1, i, i, 3000);
        if (i % 10 == 0) {
            assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, i - 5, 1), RB_OK);
            rig_settle(&f->rig);
        }
        if (i % 400 == 0) {
            reopen(f);
        }
    }
    assert_true(stats_of(f).recycled > 10);
    assert_true(stats_of(f).carried > 5);
    assert_true(stats_of(f).file_count <= 8);
    assert_int_equal(
        rig_read(&f->rig, RB_WAL_STATE, 7, 1, 42, f->found, sizeof(f->found), &len, NULL), RB_OK);
    assert_memory_equal(f->found, "vote", 4);
    reopen(f);
    assert_int_equal(info_of(f, 8).base, 99);
    assert_int_equal(info_of(f, 8).base_term, 4);
    assert_int_equal(info_of(f, 1).base, 1495);
    assert_int_equal(info_of(f, 1).last, 1500);
    expect_entry(f, 1, 1496, 3000);
    assert_int_equal(f->rig.damage_count, 0);
}

/* Files that become free in a burst serve the next one, and go when the log calms down. */
TEST(a_busy_log_makes_no_file_twice)
{
    struct fixture *f = *state;
    uint64_t created = 0;
    for (uint64_t i = 1; i <= 240; i++) {
        f->write_count = 0;
        append_some(f, 1, i, i, 3000);
        if (i % 80 == 0) {
            assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, i, 1), RB_OK);
            rig_settle(&f->rig);
            created = created == 0 ? stats_of(f).created : created;
        }
    }
    assert_in_range(stats_of(f).created, 6, created + 1);
    for (uint32_t turn = 0; turn < 1000 && rig_turn(&f->rig); turn++) {
    }
    assert_in_range(stats_of(f).file_count, 3, 4);
    reopen(f);
    assert_int_equal(info_of(f, 1).base, 240);
    assert_int_equal(f->rig.damage_count, 0);
}

static void set_disk_delay(struct fixture *f, uint64_t delay_ns)
{
    struct rb_sim_disk_options options = { .delay_min_ns = delay_ns, .delay_max_ns = delay_ns };
    rb_sim_disk_set(f->rig.disk, &options);
}

/* A log that turns busy keeps more spares, but not the file that it is removing: the end of the
 * removal would drop the next file, which has live records. */
TEST(a_file_being_removed_is_no_spare)
{
    struct fixture *f = *state;
    const uint64_t per_file = 20, dead = 4 * per_file, calm_last = 8 * per_file;
    const uint64_t last = calm_last + per_file;
    append_some(f, 1, 1, calm_last - per_file, 3000);
    f->rig.now_ns += UINT64_C(2000000000);
    append_some(f, 1, calm_last - per_file + 1, calm_last, 3000); /* begins one file, calmly */
    while (rig_turn(&f->rig)) {
    }
    set_disk_delay(f, 1000000);
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, dead, 1), RB_OK);
    rig_settle(&f->rig);
    assert_int_equal(rb_sim_disk_in_flight(f->rig.disk), 1); /* the removal */
    uint64_t recycled = stats_of(f).recycled, removed_ns = rb_sim_disk_due(f->rig.disk);

    set_disk_delay(f, 10000);
    append_some(f, 1, calm_last + 1, last, 3000); /* begins another within a second */
    assert_true(f->rig.now_ns < removed_ns);
    while (rig_turn(&f->rig)) {
    }
    assert_true(stats_of(f).recycled > recycled); /* only a busy log keeps further spares */
    append_some(f, 1, last + 1, last + 1, 3000);  /* a batch names the oldest file that counts */

    reopen(f);
    assert_int_equal(f->rig.damage_count, 0);
    for (uint64_t i = dead + 1; i <= last + 1; i++) {
        expect_entry(f, 1, i, 3000);
    }
}

/* Appends from `i` on until there is no space; the next index. */
static uint64_t fill(struct fixture *f, uint64_t i)
{
    enum rb_err err = RB_OK;
    for (int turn = 0; turn < 1000 && err != RB_ERR_SPACE; turn++) {
        f->write_count = 0;
        err = append(f, 1, 1, i, 4000);
        i += err == RB_OK;
        rig_settle(&f->rig);
        rig_turn(&f->rig);
    }
    assert_int_equal(err, RB_ERR_SPACE);
    return i;
}

TEST(a_full_log_refuses_entries_and_resumes)
{
    struct fixture *f = *state;
    uint64_t i = fill(f, 1);
    assert_true(i > 90);
    assert_true(stats_of(f).full);
    uint64_t group = 0;
    assert_int_equal(rb_wal_pinned_by(f->rig.log, &group, 1), 1);
    assert_int_equal(group, 1);
    expect_entry(f, 1, i - 1, 4000);
    reopen(f); /* also in this state */
    i = fill(f, i);
    f->rig.room = false;
    assert_int_equal(rb_wal_drop_prefix(f->rig.log, next_write(f), 1, i - 1, 1), RB_OK);
    rig_settle(&f->rig);
    assert_true(rig_until(&f->rig, &f->rig.room, 1000));
    append_some(f, 1, i, i + 10, 4000);
    expect_entry(f, 1, i + 10, 4000);
}

TEST(a_full_disk_refuses_entries_and_resumes)
{
    struct fixture *f = *state;
    struct rb_sim_disk_options disk = { .capacity_bytes = 5 * 65536 + 4096,
                                        .delay_min_ns = 10000,
                                        .delay_max_ns = 100000 };
    rb_sim_disk_set(f->rig.disk, &disk);
    uint64_t i = fill(f, 1);
    assert_int_equal(rb_wal_put_state(f->rig.log, next_write(f), 2, 1, 1, RB_S("acks")), RB_OK);
    rig_settle(&f->rig);
    assert_int_equal(f->rig.failed_count, 0);
    rig_cut(&f->rig, true);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    expect_entry(f, 1, i - 1, 4000);
    i = fill(f, i);
    uint64_t urgent =
        0; /* records that may give space back are still taken: 16 KiB, each a block */
    while (urgent < 10000 &&
           rb_wal_append_urgent(f->rig.log, next_write(f), 1, 1, i, 1, RB_S("a delete")) == RB_OK) {
        f->write_count = 0;
        rig_settle(&f->rig);
        urgent++;
        i++;
    }
    assert_true(urgent >= 2 && urgent < 10000);
    assert_int_equal(rb_wal_put_state(f->rig.log, next_write(f), 2, 1, 1, RB_S("acks")), RB_OK);
    rig_settle(&f->rig);
    f->rig.room = false;
    disk.capacity_bytes = 0;
    rb_sim_disk_set(f->rig.disk, &disk);
    assert_true(rig_until(&f->rig, &f->rig.room, 1000));
    append_some(f, 1, i, i + 40, 4000);
    assert_false(f->rig.stopped);
}

static void resume(struct fixture *f)
{
    f->rig.room = false;
    rb_sim_disk_set(f->rig.disk, &(struct rb_sim_disk_options){ 0 });
    assert_true(rig_until(&f->rig, &f->rig.room, 1000));
    rig_settle(&f->rig);
    assert_false(f->rig.stopped);
}

/* Where a write needs free room inside a file, too, what was accepted waits for room, and the log
 * does not stop. */
TEST(a_write_without_room_waits)
{
    struct fixture *f = *state;
    struct rb_sim_disk_options disk = { .capacity_bytes = 4096,
                                        .copies_on_write = true,
                                        .delay_min_ns = 10000,
                                        .delay_max_ns = 100000 };
    append_some(f, 1, 1, 9, 4000);
    uint64_t written = f->rig.written_count;
    rb_sim_disk_set(f->rig.disk, &disk);
    assert_int_equal(rb_wal_append(f->rig.log, next_write(f), 1, 1, 10, 1, RB_S("waits")), RB_OK);
    for (uint32_t i = 0; i < 50; i++) {
        (void)rig_turn(&f->rig);
    }
    assert_int_equal(f->rig.written_count, written);
    assert_true(stats_of(f).full);
    assert_int_equal(rb_wal_append(f->rig.log, next_write(f), 1, 1, 11, 1, RB_S("x")),
                     RB_ERR_SPACE);
    resume(f);
    assert_int_equal(f->rig.written_count, written + 1);
    append_some(f, 1, 11, 19, 4000);
    rig_cut(&f->rig, true);
    /* The log opens on such a disk as well. */
    rb_sim_disk_set(f->rig.disk, &disk);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    expect_entry(f, 1, 19, 4000);
    assert_int_equal(rb_wal_append(f->rig.log, next_write(f), 1, 1, 20, 1, RB_S("x")),
                     RB_ERR_SPACE);
    resume(f);
    append_some(f, 1, 20, 29, 4000);
    rig_cut(&f->rig, true);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    expect_entry(f, 1, 29, 4000);
}

/* Some file systems need room for a new name as well. */
TEST(a_name_without_room_waits)
{
    struct fixture *f = *state;
    static const enum rb_disk_kind kinds[] = { RB_DISK_RENAME, RB_DISK_SYNC_DIRECTORY };
    uint64_t next = 1;
    for (uint32_t i = 0; i < 2; i++) {
        rb_sim_disk_fail_next(f->rig.disk, kinds[i], RB_ERR_SPACE);
        /* The log goes on to other files meanwhile. */
        for (uint32_t files = 0; files < 3; files++) {
            uint64_t last = next + 15;
            for (; next <= last; next++) {
                enum rb_err err;
                while ((err = append(f, 1, 1, next, 4000)) == RB_ERR_FULL || err == RB_ERR_SPACE) {
                    f->write_count--;
                    assert_true(rig_turn(&f->rig));
                }
                assert_int_equal(err, RB_OK);
            }
            rig_settle(&f->rig);
        }
        assert_false(f->rig.stopped);
        assert_int_equal(f->rig.failed_count, 0);
    }
    rig_cut(&f->rig, true);
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_RENAME, RB_ERR_SPACE);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    expect_entry(f, 1, next - 1, 4000);
}

static bool turn_comes(struct fixture *f)
{
    return rb_sim_disk_due(f->rig.disk) != UINT64_MAX || rb_wal_due(f->rig.log) != UINT64_MAX;
}

/* A log that was opened on a full disk comes to rest. A refused writer then has nothing in flight,
 * so the files must ask for the next turn. */
TEST(who_is_refused_gets_a_turn)
{
    struct fixture *f = *state;
    struct rb_sim_disk_options disk = { .capacity_bytes = 5 * 65536 + 4096 };
    rb_sim_disk_set(f->rig.disk, &disk);
    enum rb_err err = RB_OK;
    uint64_t i = 1;
    for (uint32_t life = 0; life < 10 && err == RB_OK;
         life++) { /* each uses up what the last one kept for it */
        i = fill(f, i);
        while (rb_wal_append_urgent(f->rig.log, next_write(f), 1, 1, i, 1, RB_S("a delete")) ==
               RB_OK) {
            f->write_count = 0;
            rig_settle(&f->rig);
            i++;
        }
        f->write_count = 0;
        rig_cut(&f->rig, true);
        assert_int_equal(rig_open(&f->rig), RB_OK);
        for (uint32_t turn = 0; turn < 1000 && turn_comes(f); turn++) {
            (void)rig_turn(&f->rig);
        }
        assert_false(turn_comes(f));
        err = append(f, 1, 1, i, 4000);
        if (err == RB_OK) {
            rig_settle(&f->rig);
            i++;
        }
    }
    assert_int_not_equal(err, RB_OK);
    f->write_count = 0;
    rb_wal_flush(f->rig.log);
    assert_true(turn_comes(f));
    disk.capacity_bytes = 0;
    rb_sim_disk_set(f->rig.disk, &disk);
    assert_true(rig_until(&f->rig, &f->rig.room, 1000));
    append_some(f, 1, i, i + 40, 4000);
}

/* The owner reads the log first, and has the disk for itself until the first write. */
TEST(makes_no_file_before_a_write)
{
    struct fixture *f = *state;
    while (rig_turn(&f->rig)) {
    }
    assert_int_equal(stats_of(f).created, 1); /* the one that it writes to */
    assert_int_equal(append(f, 1, 1, 1, 10), RB_OK);
    while (rig_turn(&f->rig)) {
    }
    assert_int_equal(stats_of(f).created, 3); /* the next one, and a spare */
    rig_cut(&f->rig, false);
    assert_int_equal(rig_open(&f->rig), RB_OK);
    while (rig_turn(&f->rig)) {
    }
    assert_int_equal(stats_of(f).created, 0);
    expect_entry(f, 1, 1, 10);
}

#define LONG_BYTES 200000u /* three files */

static enum rb_err append_long(struct fixture *f, uint64_t index)
{
    static uint8_t body[LONG_BYTES];
    memset(body, 'L', sizeof(body));
    enum rb_err err = RB_ERR_FULL;
    for (uint32_t i = 0; i < 1000 && err == RB_ERR_FULL; i++) {
        err = rb_wal_append(f->rig.log, next_write(f), 1, 1, index, 3,
                            rb_slice_of(body, sizeof(body)));
        rig_turn(&f->rig);
    }
    return err;
}

/* The next opening has larger files, as after max_payload was raised. */
TEST(a_record_may_be_longer_than_a_file)
{
    struct fixture *f = *state;
    static uint8_t found[LONG_BYTES];
    size_t len = 0;
    append_some(f, 1, 1, 3, 100);
    assert_int_equal(append_long(f, 4), RB_OK);
    append_some(f, 1, 5, 5, 100);
    while (rig_turn(&f->rig)) {
    }
    f->rig.options.file_bytes *= 8;
    reopen(f);
    assert_int_equal(f->rig.damage_count, 0);
    assert_int_equal(rig_read(&f->rig, RB_WAL_ENTRY, 1, 0, 4, found, sizeof(found), &len, NULL),
                     RB_OK);
    assert_true(len == LONG_BYTES && found[0] == 'L' && found[len - 1] == 'L');
    expect_entry(f, 1, 5, 100);
}

TEST(a_disk_without_room_for_a_long_record_takes_others)
{
    struct fixture *f = *state;
    struct rb_sim_disk_options disk = { .delay_min_ns = 10000,
                                        .delay_max_ns = 100000,
                                        .capacity_bytes = 6 * f->rig.options.file_bytes };
    rb_sim_disk_set(f->rig.disk, &disk);
    append_some(f, 1, 1, 1, 100);
    assert_int_equal(append_long(f, 2), RB_ERR_SPACE);
    append_some(f, 1, 2, 20, 3000);
    disk.capacity_bytes = 0;
    rb_sim_disk_set(f->rig.disk, &disk);
    f->rig.room = false;
    assert_true(rig_until(&f->rig, &f->rig.room, 1000));
    assert_int_equal(append_long(f, 21), RB_OK);
}
