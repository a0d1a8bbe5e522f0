/* test_msgstore_pin.c - what a pin costs, and its limits. The simulator of stores checks what it reads. */
#include "msgstore_rig.h"
#include "ringbus/msgpin.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

#define COUNT 100u
#define LEN 60000u

static struct rb_msgpin *pin_half_removed(struct fixture *f, const char *directory)
{
    struct rb_msgpin *pin;
    open_store(f, directory);
    append_many(f, 1, COUNT, LEN);
    assert_int_equal(rb_msgpin_create(f->store, true, &pin), RB_OK);
    assert_int_equal(rb_msgstore_purge_below(f->store, COUNT / 2 + 1), COUNT / 2);
    store_rig_settle(&f->rig);
    return pin;
}

TEST(reading_frees_what_was_kept)
{
    struct fixture *f = *state;
    struct rb_msgpin *const pin = pin_half_removed(f, NULL);
    const uint64_t used_bytes = f->rig.budget.used_bytes;
    struct rb_message message;
    for (uint64_t seq = 1; seq <= COUNT; seq++) {
        assert_int_equal(rb_msgpin_next(pin, NULL, &message), RB_OK);
        assert_int_equal(message.seq, seq);
        store_rig_turn(&f->rig);
    }
    assert_int_equal(rb_msgpin_next(pin, NULL, &message), RB_ERR_MISSING);
    assert_false(rb_msgpin_broken(pin));
    assert_true(f->rig.budget.used_bytes < used_bytes - COUNT / 3 * LEN);
    rb_msgpin_destroy(pin);
}

TEST(pin_lets_go_when_memory_is_short)
{
    struct fixture *f = *state;
    struct rb_msgpin *const pin = pin_half_removed(f, NULL);
    struct rb_message message;
    f->rig.budget.limit_bytes = f->rig.budget.used_bytes + LEN;
    assert_true(rb_msgstore_remove(f->store, COUNT, false));
    assert_true(rb_msgpin_broken(pin));
    assert_int_equal(rb_msgpin_next(pin, NULL, &message), RB_OK);
    assert_int_equal(message.seq, COUNT / 2 + 1);
    rb_msgpin_destroy(pin);
}

TEST(pin_may_outlive_its_store)
{
    struct fixture *f = *state;
    struct rb_msgpin *const pin = pin_half_removed(f, DIRECTORY);
    reopen_store(f);
    rb_msgpin_destroy(pin);
}
