

#include "cluster/members/dedicated.h"
#include "test.h"

static struct rb_dedicated dedicated;

static int setup(void **state)
{
    (void)state;
    dedicated = (struct rb_dedicated){ .lock = PTHREAD_MUTEX_INITIALIZER };
    return 0;
}

TEST_FIXTURE(setup, NULL);

TEST(keeps_an_accounts_slot)
{
    const uint32_t first[] = { 5, 0 }, second[] = { 9, 0 };
    (void)state;
    assert_int_equal(rb_dedicated_configure(&dedicated, first, 2), 3);
    assert_int_equal(rb_dedicated_configure(&dedicated, first, 2), 0);
    assert_int_equal(rb_dedicated_configure(&dedicated, second, 2), 4); /* the others are not new */
    assert_int_equal(rb_dedicated_take(&dedicated, 0), 2);
    assert_int_equal(rb_dedicated_first(&dedicated, 4), 9);
    assert_int_equal(rb_dedicated_find(&dedicated, 3, 0), 2);
    assert_int_equal(rb_dedicated_find(&dedicated, 1, 0), 0);
    assert_int_equal(rb_dedicated_find(&dedicated, UINT64_MAX, 77), 0);
}

/* The slots of accounts that have no route any more go to others; those in use never do. */
TEST(gives_unused_slots_away)
{
    uint32_t accounts[RB_ROUTE_PINNED_MAX];
    (void)state;
    for (uint32_t i = 0; i < RB_ROUTE_PINNED_MAX; i++) {
        accounts[i] = i;
    }
    (void)rb_dedicated_configure(&dedicated, accounts, RB_ROUTE_PINNED_MAX);
    assert_int_equal(rb_dedicated_take(&dedicated, 100), 0);
    assert_int_equal(rb_dedicated_configure(&dedicated, accounts, 60), 0);
    rb_dedicated_begin(&dedicated, 3, UINT64_C(7) << 60);
    assert_int_equal(rb_dedicated_take(&dedicated, 100), UINT64_C(1) << 63);
    rb_dedicated_begin(&dedicated, 3, UINT64_C(15) << 60);
    assert_int_equal(rb_dedicated_take(&dedicated, 101), 0);
    const uint32_t others[] = { 101, 59 }; /* the last of before stays where it is */
    assert_int_equal(rb_dedicated_configure(&dedicated, others, 2), 0);
    rb_dedicated_begin(&dedicated, 3, 0);
    (void)rb_dedicated_configure(&dedicated, others, 2);
    assert_int_not_equal(rb_dedicated_take(&dedicated, 101), 0);
    assert_int_equal(rb_dedicated_take(&dedicated, 59), UINT64_C(1) << 59);
}
