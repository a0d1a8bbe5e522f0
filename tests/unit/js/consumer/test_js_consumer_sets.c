/* Messages that consumers keep track of: those that were given up, and the last one of each
 * subject. */
#include <stdlib.h>

#include "js/applied/spent.h"
#include "js/applied/starts.h"
#include "test.h"

#define RANGE 3000u

static uint64_t random_state;

static uint32_t below(uint32_t limit)
{
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)(random_state >> 33) % limit;
}

static void check_spent(const struct rb_js_spent_set *set, const uint32_t counts[RANGE])
{
    uint32_t count = 0;
    uint64_t seq = 0;
    for (uint32_t i = 0; i < RANGE; i++) {
        if (counts[i] != 0) {
            const struct rb_js_spent *spent = rb_js_spent_from(set, seq + 1);
            assert_non_null(spent);
            assert_int_equal(spent->seq, i);
            assert_int_equal(spent->count, counts[i]);
            seq = i;
            count++;
        }
        assert_int_equal(rb_js_spent_has(set, i), counts[i] != 0);
    }
    assert_null(rb_js_spent_from(set, seq + 1));
    assert_int_equal(set->count, count);
}

TEST(given_up_ones_are_found)
{
    struct rb_budget budget = { 0 };
    struct rb_js_spent_set set;
    uint32_t counts[RANGE] = { 0 };
    rb_js_spent_init(&set, &budget);
    for (uint32_t round = 0; round < 60; round++) {
        for (uint32_t i = 0; i < 500; i++) {
            uint32_t seq = 1 + below(RANGE - 1);
            if (below(100) < (round % 20) * 5) {
                assert_int_equal(rb_js_spent_remove(&set, seq), counts[seq] != 0);
                counts[seq] = 0;
            } else {
                counts[seq] = 1 + below(9);
                assert_true(rb_js_spent_put(&set, seq, counts[seq]));
            }
        }
        check_spent(&set, counts);
    }
    rb_js_spent_clear(&set);
    assert_int_equal(budget.used_bytes, 0);
}

/* Each change takes about as long as with few of them: with a plain array this test runs for
 * minutes. */
TEST(a_million_given_up_cost_no_more)
{
    struct rb_budget budget = { 0 };
    struct rb_js_spent_set set;
    rb_js_spent_init(&set, &budget);
    for (uint64_t seq = 1; seq <= 1000000; seq++) {
        assert_true(rb_js_spent_put(&set, 2 * seq, 1));
    }
    for (uint64_t seq = 1; seq <= 200000; seq++) {
        assert_true(rb_js_spent_remove(&set, 2 * seq));
        assert_true(rb_js_spent_put(&set, 1000001 + 2 * seq, 1));
    }
    assert_int_equal(set.count, 1000000);
    rb_js_spent_clear(&set);
    assert_int_equal(budget.used_bytes, 0);
}

/* Sorted in slices of any length, as qsort would. */
TEST(starts_are_sorted)
{
    static const uint32_t counts[] = { 0, 1, 2, 511, 512, 513, 1024, 5000, 70000 };
    struct rb_budget budget = { 0 };
    for (uint32_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        struct rb_js_starts starts;
        struct rb_js_starts_sort sort = { 0 };
        enum rb_js_starts_sorted sorted;
        uint32_t slices = 0, range = counts[i] / 2 + 1;
        uint8_t *there = calloc(range + 1, 1);
        uint64_t base = i % 2 == 0 ? 0 : UINT64_C(1) << 62; /* of an old stream */
        rb_js_starts_init(&starts, &budget);
        for (uint32_t at = 0; at < counts[i]; at++) {
            uint32_t seq = 1 + below(range);
            there[seq] = 1;
            assert_true(rb_js_starts_add(&starts, base + seq));
        }
        while ((sorted = rb_js_starts_sort(&starts, &sort, 1 + below(30))) == RB_JS_STARTS_MORE) {
            slices++;
        }
        assert_int_equal(sorted, RB_JS_STARTS_SORTED);
        assert_true(counts[i] < 5000 || slices > 5);
        for (uint32_t seq = 1; seq <= range; seq++) {
            if (there[seq] != 0) {
                assert_int_equal(rb_js_starts_next(&starts), base + seq);
                rb_js_starts_pass(&starts, base + seq);
            }
        }
        assert_int_equal(rb_js_starts_next(&starts), 0);
        rb_js_starts_log(&starts, base + range);
        assert_int_equal(budget.used_bytes, 0);
        free(there);
    }
}

TEST(starts_may_go)
{
    struct rb_budget budget = { 0 };
    struct rb_js_starts starts;
    uint32_t at = 0, count = 0;
    rb_js_starts_init(&starts, &budget);
    for (uint64_t seq = 1; seq <= 300000; seq++) {
        assert_true(rb_js_starts_add(&starts, seq));
    }
    for (uint64_t seq = 1; seq <= 300000;
         seq += 1 + (seq > 150000)) { /* the first half, then each second */
        assert_true(rb_js_starts_remove(&starts, seq));
        assert_false(rb_js_starts_remove(&starts, seq));
    }
    assert_int_equal(starts.left, 75000);
    assert_int_equal(rb_js_starts_next(&starts), 150002);
    assert_false(rb_js_starts_has(&starts, 150003));
    for (uint64_t seq; (seq = rb_js_starts_each(&starts, &at)) != 0; count++) {
        assert_int_equal(seq % 2, 0);
    }
    assert_int_equal(count, 75000);
    rb_js_starts_pass(&starts, 299999);
    assert_int_equal(rb_js_starts_next(&starts), 300000);
    rb_js_starts_clear(&starts);
    assert_int_equal(budget.used_bytes, 0);
}

/* What was sent is left again when another leader begins; what the log has is not. */
TEST(starts_have_two_places)
{
    struct rb_budget budget = { 0 };
    struct rb_js_starts starts;
    uint32_t at = 0;
    rb_js_starts_init(&starts, &budget);
    for (uint64_t seq = 1; seq <= 10; seq++) {
        assert_true(rb_js_starts_add(&starts, seq));
    }
    rb_js_starts_pass(&starts, 6);
    rb_js_starts_log(&starts, 2);
    assert_int_equal(rb_js_starts_next(&starts), 7);
    assert_false(rb_js_starts_has(&starts, 2));
    assert_true(rb_js_starts_has(&starts, 3));
    assert_false(rb_js_starts_remove(&starts, 3)); /* sent already */
    assert_true(rb_js_starts_remove(&starts, 7));
    assert_int_equal(rb_js_starts_next(&starts), 8);
    assert_int_equal(rb_js_starts_each_logged(&starts, &at), 4);
    rb_js_starts_follow(&starts);
    assert_int_equal(starts.left, 6);
    assert_int_equal(rb_js_starts_next(&starts), 4);
    rb_js_starts_log(&starts, 10);
    assert_int_equal(budget.used_bytes, 0);
}
