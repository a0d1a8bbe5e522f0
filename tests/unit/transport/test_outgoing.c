/* The bytes of a send that the kernel has not taken yet. */
#include "test.h"
#include "transport/outgoing.h"

TEST_WITH(a_send_begins_though_the_budget_is_spent, NULL, NULL)
{
    struct rb_budget budget = { .limit_bytes = 1 };
    struct rb_gather_pools pools;
    struct rb_outgoing out;
    const struct rb_slice slices[] = { RB_S("PI"), RB_S("NG") };
    rb_gather_pools_init(&pools, &budget);
    assert_int_equal(rb_outgoing_set(&out, &pools, slices, 2), RB_OK);
    assert_true(rb_outgoing_advance(&out, 3));
    assert_false(rb_outgoing_advance(&out, 1));
    rb_outgoing_clear(&out, &pools);
    rb_gather_pools_deinit(&pools);
    assert_int_equal(budget.used_bytes, 0);
}
