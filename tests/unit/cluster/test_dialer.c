/* test_dialer.c - dialers on a shard without memory. */
#include "cluster/link/dialer.h"
#include "test.h"

#define TOO_MANY 4096

TEST(a_spent_budget_has_dialers_for_a_cluster_but_not_without_end)
{
    static struct rb_budget budget = { .limit_bytes = 1 };
    static struct rb_core core = { .budget = &budget };
    static struct rb_dialer *dialers[TOO_MANY];
    const struct rb_dialer_kind kind = { .bytes = sizeof(struct rb_dialer) };
    struct rb_link_port port = { .core = &core };
    uint32_t count = 0;
    rb_wheel_init(&core.wheel, 0);
    while (count < TOO_MANY && (dialers[count] = rb_dialer_acquire(&port, &kind)) != NULL) {
        count++;
    }
    assert_in_range(count, 4 * RB_PEERS_MAX, TOO_MANY - 1);
    assert_int_equal(budget.used_bytes, count * kind.bytes);
    while (count > 0) {
        rb_dialer_end(dialers[--count]);
    }
    assert_int_equal(budget.used_bytes, 0);
}
