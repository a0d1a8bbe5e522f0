/* test_msgstore_mend.c - damaged messages whose text comes back from another copy of the store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "msgstore_rig.h"
#include "ringbus/msgmend.h"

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

static void text_comes_back(void **state)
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
static void power_cut_takes_it_back(void **state)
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

static void other_messages_are_refused(void **state)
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

static void nobody_has_it(void **state)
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

static void removed_meanwhile(void **state)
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
static void compaction_waits(void **state)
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(text_comes_back, msgstore_rig_setup, msgstore_rig_teardown),
        cmocka_unit_test_setup_teardown(power_cut_takes_it_back, msgstore_rig_setup,
                                        msgstore_rig_teardown),
        cmocka_unit_test_setup_teardown(other_messages_are_refused, msgstore_rig_setup,
                                        msgstore_rig_teardown),
        cmocka_unit_test_setup_teardown(nobody_has_it, msgstore_rig_setup, msgstore_rig_teardown),
        cmocka_unit_test_setup_teardown(removed_meanwhile, msgstore_rig_setup,
                                        msgstore_rig_teardown),
        cmocka_unit_test_setup_teardown(compaction_waits, msgstore_rig_setup,
                                        msgstore_rig_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
