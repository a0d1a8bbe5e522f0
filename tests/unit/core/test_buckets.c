/* The token buckets of rate limits, and their table. */
#include "core/token_buckets.h"

#include "test.h"

#define SECOND RB_TOKEN_BUCKET_BURST_NS
#define MILLI (SECOND / 1000)
#define NOW (100 * SECOND)

static uint64_t wait_for(struct rb_token_bucket *bucket, uint64_t now_ns, uint64_t cost_ns)
{
    return rb_token_bucket_pay(bucket, now_ns, cost_ns, 0).ready_ns - now_ns;
}

TEST(one_second_passes_at_once_and_the_rest_in_order)
{
    struct rb_token_bucket bucket = { 0 };
    for (uint64_t now_ns = NOW; now_ns <= 2 * NOW; now_ns += NOW) { /* idle time saves up no more */
        for (uint32_t i = 0; i < 3; i++) {
            assert_int_equal(wait_for(&bucket, now_ns, rb_token_bucket_cost_ns(3, 1)), 0);
        }
        assert_in_range(wait_for(&bucket, now_ns, MILLI), MILLI - 1, MILLI);
        assert_in_range(wait_for(&bucket, now_ns, MILLI), 2 * MILLI - 1, 2 * MILLI);
    }
}

TEST(a_cost_above_the_burst_passes_and_is_paid_off)
{
    struct rb_token_bucket bucket = { 0 };
    assert_int_equal(wait_for(&bucket, NOW, 5 * SECOND), 0);
    assert_int_equal(wait_for(&bucket, NOW, MILLI), 4 * SECOND + MILLI);
    assert_int_equal(wait_for(&bucket, NOW, 5 * SECOND), 5 * SECOND + MILLI);
}

TEST(only_a_payer_that_waits_gets_a_turn_and_it_may_give_that_back)
{
    struct rb_token_bucket bucket = { 0 };
    assert_int_equal(rb_token_bucket_pay(&bucket, NOW, MILLI, 10 * MILLI).paid_ns, MILLI);
    assert_int_equal(wait_for(&bucket, NOW, SECOND - MILLI), 0);
    const struct rb_payment payment = rb_token_bucket_pay(&bucket, NOW, MILLI, 10 * MILLI);
    assert_int_equal(payment.ready_ns, NOW + MILLI);
    assert_int_equal(payment.paid_ns, 10 * MILLI);
    rb_token_bucket_refund(&bucket, 6 * MILLI);
    assert_int_equal(wait_for(&bucket, NOW, MILLI), 5 * MILLI);
}

TEST(a_higher_rate_shortens_the_debt_and_a_lower_one_leaves_it)
{
    struct rb_token_bucket bucket = { 0 };
    rb_token_bucket_set_rate(&bucket, NOW, 100);
    assert_int_equal(wait_for(&bucket, NOW, 9 * SECOND), 0);
    rb_token_bucket_set_rate(&bucket, NOW, 400);
    assert_int_equal(wait_for(&bucket, NOW, 0), 2 * SECOND);
    rb_token_bucket_set_rate(&bucket, NOW, 400);
    rb_token_bucket_set_rate(&bucket, NOW, 1);
    assert_int_equal(wait_for(&bucket, NOW, 0), 2 * SECOND);
}

TEST(the_largest_debts_do_not_wrap_around)
{
    struct rb_token_bucket bucket = { 0 };
    (void)wait_for(&bucket, NOW, rb_token_bucket_cost_ns(1, UINT32_MAX));
    for (uint32_t i = 0; i < 100; i++) {
        assert_true(wait_for(&bucket, NOW, rb_token_bucket_cost_ns(1, UINT32_MAX)) >
                    1000000 * SECOND);
    }
}

#define THREADS 4
#define PAYMENTS 100000

static void *pay_often(void *bucket)
{
    for (uint32_t i = 0; i < PAYMENTS; i++) {
        (void)wait_for(bucket, NOW, MILLI);
    }
    return NULL;
}

TEST(no_payment_of_several_threads_is_lost)
{
    struct rb_token_bucket bucket = { 0 };
    pthread_t threads[THREADS];
    for (uint32_t i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, pay_often, &bucket), 0);
    }
    for (uint32_t i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_int_equal(wait_for(&bucket, NOW, 0), MILLI * THREADS * PAYMENTS - SECOND);
}

/* Logs in, pays and leaves. Returns the wait. */
static uint64_t visit(struct rb_token_bucket_table *table, struct rb_token_bucket_owner owner,
                      uint64_t now_ns, uint64_t cost_ns)
{
    struct rb_token_buckets *const buckets = rb_token_buckets_acquire(table, &owner);
    assert_non_null(buckets);
    const uint64_t wait_ns = wait_for(&buckets->of[RB_RATE_BYTES], now_ns, cost_ns);
    rb_token_buckets_release(table, buckets, now_ns);
    return wait_ns;
}

TEST(an_owner_keeps_its_buckets_until_they_are_full)
{
    const struct rb_token_bucket_owner owners[] = {
        { 2, true, RB_S("ann") }, { 3, true, RB_S("ann") }, { 2, true, RB_S("bob") },
        { 2, true, RB_S("") },    { 2, false, RB_S("") },
    };
    struct rb_token_bucket_table table;
    rb_token_bucket_table_init(&table);
    for (uint64_t wait_ns = 0; wait_ns <= SECOND; wait_ns += SECOND) {
        for (uint32_t i = 0; i < 5; i++) {
            assert_int_equal(visit(&table, owners[i], NOW, SECOND), wait_ns);
        }
    }
    assert_int_equal(table.owners.count, 5);
    (void)visit(&table, owners[0], NOW + 2 * SECOND, 0);
    (void)visit(&table, owners[0], NOW + 2 * SECOND, 0);
    assert_int_equal(table.owners.count, 0);
    rb_token_bucket_table_deinit(&table);
}

TEST(owners_that_leave_in_debt_are_bounded)
{
    struct rb_token_bucket_table table;
    rb_token_bucket_table_init(&table);
    for (uint32_t i = 0; i < RB_BUCKETS_IDLE_MAX + 100; i++) {
        (void)visit(&table, (struct rb_token_bucket_owner){ 2, true, rb_slice_of(&i, sizeof(i)) },
                    NOW, SECOND);
    }
    assert_int_equal(table.owners.count, RB_BUCKETS_IDLE_MAX);
    rb_token_bucket_table_deinit(&table);
}
