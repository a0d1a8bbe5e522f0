/* test_msgstore_mend.c - damaged messages whose text comes back from another copy of the store. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "msgstore_rig.h"
#include "ringbus/msgmend.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

#define FIRST_FILE DIRECTORY "/0000000000000001.seg"

struct copy {
    struct rb_message message;
    uint8_t subject[32], payload[4096];
};

static void copy_of(struct fixture *f, uint64_t seq, struct copy *copy)
{
    assert_int_equal(store_rig_get(&f->rig, f->store, seq, &copy->message), RB_OK);
    memcpy(copy->subject, copy->message.subject.ptr, copy->message.subject.len);
    memcpy(copy->payload, copy->message.payload.ptr, copy->message.payload.len);
    copy->message.subject.ptr = copy->subject;
    copy->message.payload.ptr = copy->payload;
}

/* Fills a store, and damages some message, which is returned with its text. */
static uint64_t damage(struct fixture *f, struct copy *copy)
{
    struct rb_message found;
    uint64_t bad = 0;
    open_store(f, DIRECTORY);
    append_many(f, 1, 100, 1000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    store_rig_close(&f->rig, f->store);
    assert_true(rb_sim_disk_flip(f->rig.disk, FIRST_FILE, 50000, 4));
    open_store(f, DIRECTORY);
    for (uint64_t seq = 1; seq <= 100; seq++) {
        bad = store_rig_get(&f->rig, f->store, seq, &found) == RB_ERR_CORRUPT ? seq : bad;
    }
    assert_true(bad > 0);
    assert_int_equal(rb_msgmend_next(f->store, 1), 0);
    store_rig_close(&f->rig, f->store);
    assert_true(rb_sim_disk_flip(f->rig.disk, FIRST_FILE, 50000, 4));
    open_store(f, DIRECTORY);
    copy_of(f, bad, copy);
    store_rig_close(&f->rig, f->store);
    assert_true(rb_sim_disk_flip(f->rig.disk, FIRST_FILE, 50000, 4));
    open_store(f, DIRECTORY);
    rb_msgmend_offer(f->store, true);
    return bad;
}

/* Asks for the message until its damage is found, and the reader waits. */
static void wait_for_text(struct fixture *f, uint64_t seq, struct rb_msgstore_wait *wait)
{
    struct rb_message found;
    for (int i = 0; i < 100 && rb_msgmend_next(f->store, 1) == 0; i++) {
        assert_int_equal(rb_msgstore_get(f->store, seq, wait, &found), RB_ERR_BUSY);
        store_rig_turn(&f->rig);
    }
    assert_int_equal(rb_msgmend_next(f->store, 1), seq);
    assert_int_equal(rb_msgmend_next(f->store, seq + 1), 0);
    assert_int_equal(rb_msgstore_get(f->store, seq, wait, &found), RB_ERR_BUSY);
    store_rig_settle(&f->rig);
    assert_true(wait->waiting);
}

TEST(text_comes_back)
{
    struct fixture *f = *state;
    struct copy *copy = calloc(1, sizeof(*copy));
    struct rb_msgstore_wait wait = { 0 };
    uint64_t bad = damage(f, copy);
    wait_for_text(f, bad, &wait);
    assert_int_equal(rb_msgmend_put(f->store, &copy->message), RB_OK);
    assert_int_equal(rb_msgmend_put(f->store, &copy->message), RB_ERR_MISSING);
    assert_int_equal(rb_msgmend_next(f->store, 1), 0);
    store_rig_settle(&f->rig);
    assert_false(wait.waiting);
    check_many(f, 1, 100, 1000);

    /* it is in another file, which a checkpoint makes durable */
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, RB_S("")), RB_OK);
    reopen_store(f);
    check_many(f, 1, 100, 1000);
    append_many(f, 101, 110, 1000);
    check_many(f, 1, 110, 1000);
    free(copy);
}

/* A power cut before the next checkpoint: the damage is as it was. */
TEST(power_cut_takes_it_back)
{
    struct fixture *f = *state;
    struct copy *copy = calloc(1, sizeof(*copy));
    struct rb_msgstore_wait wait = { 0 };
    uint64_t bad = damage(f, copy);
    wait_for_text(f, bad, &wait);
    assert_int_equal(rb_msgmend_put(f->store, &copy->message), RB_OK);
    store_rig_settle(&f->rig);
    store_rig_cut(&f->rig, true);
    open_store(f, DIRECTORY);
    rb_msgmend_offer(f->store, true);
    wait = (struct rb_msgstore_wait){ 0 };
    wait_for_text(f, bad, &wait);
    rb_msgstore_forget(&wait);
    free(copy);
}

TEST(other_messages_are_refused)
{
    struct fixture *f = *state;
    struct copy *copy = calloc(1, sizeof(*copy));
    struct rb_msgstore_wait wait = { 0 };
    uint64_t bad = damage(f, copy);
    wait_for_text(f, bad, &wait);
    struct rb_message other = copy->message;
    other.seq++;
    assert_int_equal(rb_msgmend_put(f->store, &other), RB_ERR_MISSING);
    other = copy->message;
    other.subject = RB_S("s.x");
    assert_int_equal(rb_msgmend_put(f->store, &other), RB_ERR_INVALID);
    other = copy->message;
    other.time_ns += 1000;
    assert_int_equal(rb_msgmend_put(f->store, &other), RB_ERR_INVALID);
    other = copy->message;
    other.payload.len--;
    assert_int_equal(rb_msgmend_put(f->store, &other), RB_ERR_INVALID);
    rb_msgstore_forget(&wait);
    free(copy);
}

TEST(nobody_has_it)
{
    struct fixture *f = *state;
    struct copy *copy = calloc(1, sizeof(*copy));
    struct rb_msgstore_wait wait = { 0 };
    struct rb_message found;
    uint64_t bad = damage(f, copy);
    wait_for_text(f, bad, &wait);
    rb_msgmend_give_up(f->store, bad);
    store_rig_settle(&f->rig);
    assert_false(wait.waiting);
    assert_int_equal(rb_msgmend_next(f->store, 1), 0);
    assert_int_equal(rb_msgstore_get(f->store, bad, &wait, &found), RB_ERR_CORRUPT);
    assert_int_equal(rb_msgmend_put(f->store, &copy->message), RB_ERR_MISSING);
    free(copy);
}

TEST(removed_meanwhile)
{
    struct fixture *f = *state;
    struct copy *copy = calloc(1, sizeof(*copy));
    struct rb_msgstore_wait wait = { 0 };
    struct rb_message found;
    uint64_t bad = damage(f, copy);
    wait_for_text(f, bad, &wait);
    assert_true(rb_msgstore_remove(f->store, bad, false));
    store_rig_settle(&f->rig);
    assert_false(wait.waiting);
    assert_int_equal(rb_msgstore_get(f->store, bad, &wait, &found), RB_ERR_MISSING);
    assert_int_equal(rb_msgmend_next(f->store, 1), 0);
    assert_int_equal(rb_msgmend_put(f->store, &copy->message), RB_ERR_MISSING);
    free(copy);
}

/* Compaction finds the damage: it waits for the text, instead of writing a message without one. */
TEST(compaction_waits)
{
    struct fixture *f = *state;
    struct copy *copy = calloc(1, sizeof(*copy));
    f->rig.options.segment_bytes = 1 << 20;
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    uint64_t bad = damage(f, copy);
    append_many(f, 101, 1000, 4000);
    for (uint64_t seq = 1; seq <= 500; seq++) { /* the first file is nearly empty then */
        if (seq != bad && seq != 20) {
            assert_true(rb_msgstore_remove(f->store, seq, true));
        }
    }
    store_rig_settle(&f->rig);
    assert_int_equal(rb_msgmend_next(f->store, 1), bad);
    assert_int_equal(rb_msgmend_put(f->store, &copy->message), RB_OK);
    store_rig_settle(&f->rig);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, RB_S("")), RB_OK);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 3, RB_S("")), RB_OK);
    store_rig_settle(&f->rig);
    assert_null(rb_sim_disk_bytes(f->rig.disk, FIRST_FILE, NULL));
    reopen_store(f);
    check(f, bad, 1000);
    free(copy);
}
