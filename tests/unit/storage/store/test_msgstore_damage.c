/* test_msgstore_damage.c - stores with damaged bodies, headers, pages and segments. */
#include <stdio.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "msgstore_rig.h"
#include "store_rig.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

/* ---- damage ---- */

TEST(damaged_body_is_named_and_refused)
{
    struct fixture *f = *state;
    struct rb_message found;
    open_store(f, DIRECTORY);
    append_many(f, 1, 100, 1000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    store_rig_close(&f->rig, f->store);
    assert_true(rb_sim_disk_flip(f->rig.disk, DIRECTORY "/0000000000000001.seg", 50000, 4));
    open_store(f, DIRECTORY);
    uint32_t bad = 0;
    uint64_t which = 0;
    for (uint64_t seq = 1; seq <= 100; seq++) {
        enum rb_err err = store_rig_get(&f->rig, f->store, seq, &found);
        assert_true(err == RB_OK || err == RB_ERR_CORRUPT);
        bad += err == RB_ERR_CORRUPT;
        which = err == RB_ERR_CORRUPT ? seq : which;
    }
    assert_int_equal(bad, 1);
    store_rig_turn(&f->rig);
    assert_int_equal(f->rig.damage_count, 1);
    char text[64];
    snprintf(text, sizeof(text), DIRECTORY "/0000000000000001.seg: message %llu at",
             (unsigned long long)which);
    assert_true(store_rig_damage_named(&f->rig, text));
    assert_int_equal(store_rig_get(&f->rig, f->store, which, &found), RB_ERR_CORRUPT);
    store_rig_turn(&f->rig);
    assert_int_equal(f->rig.damage_count, 1); /* once */
}

/* Two checkpoints; the newest is in `newest`. */
static void make_two(struct fixture *f)
{
    open_store(f, DIRECTORY);
    append_many(f, 1, 50, 100);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 10, RB_S("ten")), RB_OK);
    append_many(f, 51, 80, 100);
    assert_true(rb_msgstore_remove(f->store, 3, false));
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 20, RB_S("twenty")), RB_OK);
    store_rig_close(&f->rig, f->store);
}

TEST(the_other_checkpoint_takes_over)
{
    struct fixture *f = *state;
    struct rb_slice blob;
    make_two(f);
    const char *newest = DIRECTORY "/0.ckpt"; /* the first went to 1, after the founding one in 0 */
    assert_true(rb_sim_disk_flip(f->rig.disk, newest, 8192 + 100, 1));
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgstore_restored(f->store, &blob), 10);
    assert_true(rb_slice_equal(blob, RB_S("ten")));
    store_rig_turn(&f->rig);
    assert_true(store_rig_damage_named(&f->rig, "0.ckpt"));
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, DIRECTORY "/0.ckpt.damaged1", NULL));
    check_many(f, 1, 50, 100);
    append_many(f, 51, 60, 300); /* in another file than those that were lost */
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 15, RB_S("")), RB_OK);
    reopen_store(f);
    check_many(f, 1, 50, 100);
    check_many(f, 51, 60, 300);
}

TEST(one_copy_of_a_header_is_enough)
{
    struct fixture *f = *state;
    struct rb_slice blob;
    make_two(f);
    assert_true(rb_sim_disk_flip(f->rig.disk, DIRECTORY "/0.ckpt", 20, 1));
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgstore_restored(f->store, &blob), 20);
}

TEST(segments_are_scanned_without_checkpoints)
{
    struct fixture *f = *state;
    struct rb_slice blob;
    make_two(f);
    assert_true(rb_sim_disk_unlink(f->rig.disk, DIRECTORY "/0.ckpt"));
    assert_true(rb_sim_disk_unlink(f->rig.disk, DIRECTORY "/1.ckpt"));
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgstore_restored(f->store, &blob), 0);
    store_rig_turn(&f->rig);
    assert_true(
        store_rig_damage_named(&f->rig, "80 messages, up to 80")); /* removed messages are back */
    check_many(f, 1, 80, 100);
    append_many(f, 81, 90, 100);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 30, RB_S("")), RB_OK);
    reopen_store(f);
    check_many(f, 1, 90, 100);
}

TEST(pages_that_are_bad_leave_the_table)
{
    struct fixture *f = *state;
    struct rb_slice blob;
    make_two(f);
    assert_true(rb_sim_disk_flip(f->rig.disk, DIRECTORY "/0.ckpt", 8192 + 100, 1));
    assert_true(rb_sim_disk_flip(f->rig.disk, DIRECTORY "/1.ckpt", 8192 + 100, 1));
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgstore_restored(f->store, &blob), 20);
    assert_true(rb_slice_equal(blob, RB_S("twenty")));
    store_rig_turn(&f->rig);
    assert_true(store_rig_damage_named(&f->rig, "built again"));
    check_many(f, 1, 80, 100);
}

/* ---- files that do not open ---- */

/* The first segment's file is closed afterwards. */
static void make_segments(struct fixture *f)
{
    f->rig.options.segment_bytes = 1u << 20;
    store_rig_cut(&f->rig, false);
    open_store(f, DIRECTORY);
    append_many(f, 1, 50, 60000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
}

/* Reads message 1 while each opening fails, for that many turns at most. */
static enum rb_err get_without_files(struct fixture *f, enum rb_err err, uint32_t turns)
{
    struct rb_msgstore_wait wait = { .owner = &f->rig };
    struct rb_message found;
    enum rb_err got = RB_ERR_BUSY;
    for (uint32_t i = 0; i < turns && got == RB_ERR_BUSY; i++) {
        rb_sim_disk_fail_next(f->rig.disk, RB_DISK_OPEN, err);
        got = wait.waiting ? RB_ERR_BUSY : rb_msgstore_get(f->store, 1, &wait, &found);
        store_rig_turn(&f->rig);
    }
    rb_msgstore_forget(&wait);
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_OPEN, RB_OK);
    return got;
}

TEST(a_read_waits_for_descriptors)
{
    struct fixture *f = *state;
    make_segments(f);
    assert_int_equal(get_without_files(f, RB_ERR_LIMIT, 2000), RB_ERR_BUSY);
    assert_int_equal(get_without_files(f, RB_ERR_MEMORY, 2000), RB_ERR_BUSY);
    assert_in_range(rb_msgstore_home_due(f->rig.home), 0, f->rig.now_ns + 100000000);
    check_many(f, 1, 50, 60000);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(a_file_that_does_not_open_is_named)
{
    struct fixture *f = *state;
    make_segments(f);
    assert_int_equal(get_without_files(f, RB_ERR_IO, 2000), RB_ERR_CORRUPT);
    assert_true(store_rig_damage_named(&f->rig, "0000000000000001.seg: the file cannot be opened"));
    check(f, 50, 60000);
    reopen_store(f);
    check_many(f, 1, 50, 60000);
}

TEST(a_file_that_goes_is_named)
{
    struct fixture *f = *state;
    make_segments(f);
    assert_true(rb_sim_disk_unlink(f->rig.disk, DIRECTORY "/0000000000000001.seg"));
    assert_int_equal(get_without_files(f, RB_OK, 2000), RB_ERR_CORRUPT);
    assert_true(store_rig_damage_named(&f->rig, "0000000000000001.seg: the file is missing"));
    assert_true(rb_msgstore_lacks(f->store));
    check(f, 50, 60000);
}

/* Each opening of a file fails once, in turn. The store opens whole, or not at all. */
TEST(a_scan_without_descriptors_loses_nothing)
{
    struct fixture *f = *state;
    make_two(f);
    assert_true(rb_sim_disk_flip(f->rig.disk, DIRECTORY "/0.ckpt", 8192 + 100, 1));
    assert_true(rb_sim_disk_flip(f->rig.disk, DIRECTORY "/1.ckpt", 8192 + 100, 1));
    f->rig.opened_err = RB_ERR_LIMIT;
    for (uint32_t fails_at = 0; f->rig.opened_err != RB_OK; fails_at++) {
        const struct rb_msgstore_options options = { .owner = &f->rig, .directory = DIRECTORY };
        f->rig.opened = false;
        assert_int_equal(rb_msgstore_open(f->rig.home, &options, &f->store), RB_OK);
        for (uint32_t turn = 0; !f->rig.opened; turn++) {
            rb_sim_disk_fail_next(f->rig.disk, RB_DISK_OPEN,
                                  turn == fails_at ? RB_ERR_LIMIT : RB_OK);
            store_rig_turn(&f->rig);
        }
        rb_sim_disk_fail_next(f->rig.disk, RB_DISK_OPEN, RB_OK);
    }
    check_many(f, 4, 80, 100);
}
