/* test_budget.c - shards that share one memory budget. */
#include "ringbus/budget.h"

#include <pthread.h>

#include "ringbus/buf.h"
#include "test.h"

#define MIB (UINT64_C(1) << 20)
#define SECOND UINT64_C(1000000000)
#define NOW (1000 * SECOND)

static struct rb_budget_pool pool;
static struct rb_budget budgets[RB_SHARDS_MAX];
static struct rb_budget_user users[RB_SHARDS_MAX];
static uint32_t wakes[RB_SHARDS_MAX], notices;

static void wake(void *ctx, uint32_t shard)
{
    wakes[shard]++;
}

static void notify(void *ctx)
{
    notices++;
}

static void begin(uint64_t total_bytes, uint32_t count)
{
    const struct rb_budget_pool_options options = {
        .total_bytes = total_bytes, .shard_count = count, .wake = wake, .notify = notify
    };
    rb_budget_pool_init(&pool, &options);
    notices = 0;
    for (uint32_t i = 0; i < count; i++) {
        rb_budget_join(&budgets[i], &pool, i);
        rb_budget_add_user(&budgets[i], &users[i]);
        wakes[i] = 0;
    }
}

static uint64_t take_all(struct rb_budget *budget, uint64_t piece)
{
    const uint64_t before = budget->used_bytes;
    while (rb_budget_take(budget, piece)) {
    }
    return budget->used_bytes - before;
}

static void resize(uint64_t total_bytes)
{
    for (uint32_t round = 0; round < 3; round++) {
        assert_true(rb_budget_pool_resize(&pool, total_bytes) || round == 0);
        for (uint32_t i = 0; i < pool.options.shard_count; i++) {
            rb_budget_settle(&budgets[i], NOW);
        }
    }
}

TEST(another_total_holds_like_one_from_the_start)
{
    static const uint64_t totals[][2] = { { 1024 * MIB, 128 * MIB }, { 128 * MIB, 1024 * MIB } };
    for (uint32_t i = 0; i < 2; i++) {
        begin(totals[i][1], 4);
        rb_budget_reserve(&budgets[0]);
        const uint64_t expected = take_all(&budgets[0], MIB);
        begin(totals[i][0], 4);
        rb_budget_reserve(&budgets[0]);
        resize(totals[i][1]);
        assert_int_equal(rb_budget_total(&budgets[0]), totals[i][1]);
        assert_int_equal(take_all(&budgets[0], MIB), expected);
        assert_true(wakes[3] > 0);
    }
}

TEST(a_total_below_the_use_stops_growth_and_follows_the_use_down)
{
    begin(1024 * MIB, 4);
    rb_budget_reserve(&budgets[0]);
    assert_true(rb_budget_take(&budgets[0], 400 * MIB));
    resize(128 * MIB);
    assert_in_range(rb_budget_total(&budgets[0]), 400 * MIB, 500 * MIB);
    assert_false(rb_budget_has_room(&budgets[0], 8));
    const uint64_t total = rb_budget_total(&budgets[0]);
    assert_true(rb_budget_take(&budgets[0], 10 * MIB)); /* accepted work goes on */
    resize(128 * MIB);
    assert_int_equal(rb_budget_total(&budgets[0]), total);
    rb_budget_give(&budgets[0], 400 * MIB);
    resize(128 * MIB);
    assert_int_equal(rb_budget_total(&budgets[0]), 128 * MIB);
}

static void cache(struct rb_budget *budget, uint64_t bytes, uint64_t rank)
{
    if (bytes > budget->cache_bytes) {
        assert_true(rb_budget_take(budget, bytes - budget->cache_bytes));
    } else {
        rb_budget_give(budget, budget->cache_bytes - bytes);
    }
    rb_budget_set_cache(budget, &users[budget->shard], bytes, rank);
    rb_budget_settle(budget, NOW);
}

TEST(one_shard_gets_all_but_the_floors)
{
    for (uint32_t count = 1; count <= RB_SHARDS_MAX; count *= 2) {
        for (uint64_t total = MIB; total <= 65536 * MIB; total *= 256) {
            begin(total, count);
            uint64_t sum = take_all(&budgets[0], total / 1024);
            assert_true(sum >= total / 4 * 3);
            for (uint32_t i = 1; i < count; i++) {
                assert_int_equal(take_all(&budgets[i], pool.floor_bytes / 4), pool.floor_bytes);
                sum += pool.floor_bytes;
            }
            assert_in_range(sum, total - total / 1024, total);
            assert_false(rb_budget_take(&budgets[0], UINT64_MAX));
        }
    }
}

TEST(freed_memory_goes_to_another_shard)
{
    begin(1024 * MIB, 8);
    const uint64_t first = take_all(&budgets[0], MIB);
    rb_budget_settle(&budgets[1], NOW);
    assert_true(rb_budget_is_short(&budgets[1], 4));
    assert_true(rb_budget_has_room(&budgets[1], 8)); /* by its floor */
    assert_false(rb_budget_has_room(&budgets[0], 8));
    assert_true(rb_budget_scale(&budgets[1]) < 128 * MIB / 2);
    rb_budget_give(&budgets[0], first);
    rb_budget_settle(&budgets[0], NOW);
    assert_true(rb_budget_scale(&budgets[0]) > 128 * MIB * 2);
    assert_false(rb_budget_pool_take_trim(&pool));
    assert_int_equal(take_all(&budgets[1], MIB), first);
    assert_int_equal(notices, 1);
    assert_true(rb_budget_pool_take_trim(&pool));
    assert_true(rb_budget_pool_rests(&pool));
}

TEST(small_changes_leave_the_pool_alone)
{
    begin(1024 * MIB, 8);
    assert_true(rb_budget_take(&budgets[0], 100 * MIB));
    const uint64_t lent = pool.lent_bytes, held = pool.held_bytes;
    for (int i = 0; i < 100; i++) {
        assert_true(rb_budget_take(&budgets[0], 100000));
        rb_budget_settle(&budgets[0], NOW);
        assert_true(pool.lent_bytes == lent && pool.held_bytes == held);
        rb_budget_give(&budgets[0], 100000);
        rb_budget_settle(&budgets[0], NOW);
    }
}

TEST(free_lists_borrow_nothing)
{
    struct rb_bufpool bufs;
    struct rb_buf *held[128];
    begin(256 * MIB, 64);
    rb_bufpool_init(&bufs, &budgets[0]);
    for (int i = 0; i < 128; i++) {
        held[i] = rb_buf_acquire(&bufs, 32768);
        assert_non_null(held[i]);
    }
    for (int i = 0; i < 128; i++) {
        rb_buf_release(held[i]);
    }
    rb_budget_settle(&budgets[0], NOW);
    assert_int_equal(pool.lent_bytes, 0);
    rb_bufpool_deinit(&bufs);
}

TEST(each_shard_keeps_its_reserve)
{
    begin(1024 * MIB, 8);
    rb_budget_reserve(&budgets[0]);
    rb_budget_reserve(&budgets[1]);
    (void)take_all(&budgets[0], 4096);
    rb_budget_open(&budgets[0], true);
    assert_true(take_all(&budgets[0], 4096) > 16 * MIB); /* and the pool's */
    rb_budget_open(&budgets[0], false);
    assert_int_equal(take_all(&budgets[1], 4096), 16 * MIB);
    rb_budget_open(&budgets[1], true);
    assert_int_equal(take_all(&budgets[1], 4096), 16 * MIB);
    rb_budget_open(&budgets[1], false);

    /* A shard that has used its reserve fills it before another one can take the memory. */
    rb_budget_give(&budgets[0], 200 * MIB);
    rb_budget_settle(&budgets[0], NOW);
    rb_budget_settle(&budgets[1], NOW);
    (void)take_all(&budgets[0], 4096);
    rb_budget_open(&budgets[1], true);
    assert_true(budgets[1].limit_bytes - budgets[1].used_bytes >= 16 * MIB);
}

TEST(a_sleeping_cache_refuses_nobody)
{
    begin(1024 * MIB, 8);
    cache(&budgets[0], 400 * MIB, NOW - 2 * SECOND);
    cache(&budgets[1], 400 * MIB, NOW - 100 * SECOND);
    assert_int_equal(notices, 1);
    assert_true(rb_budget_take(&budgets[2], 90 * MIB));
    assert_int_equal(wakes[0] + wakes[1], 0);
    assert_true(rb_budget_take(&budgets[2], 10 * MIB));
    assert_true(rb_budget_take(&budgets[2], 10 * MIB));
    assert_true(wakes[0] == 0 && wakes[1] == 1);
    rb_budget_settle(&budgets[0], NOW);
    rb_budget_settle(&budgets[1], NOW);
    assert_false(rb_budget_sheds(&budgets[0], NOW - 2 * SECOND));
    assert_true(rb_budget_sheds(&budgets[1], NOW - 100 * SECOND));
    assert_in_range(budgets[1].shed_bytes, 14 * MIB, 17 * MIB);

    assert_true(rb_budget_take(&budgets[2], 40 * MIB)); /* the oldest one lags */
    rb_budget_settle(&budgets[0], NOW);
    assert_true(rb_budget_sheds(&budgets[0], NOW));
    assert_false(rb_budget_sheds(&budgets[0], NOW + SECOND));
    assert_true(take_all(&budgets[2], MIB) >= 640 * MIB);
    assert_int_equal(wakes[0], 1);
    rb_budget_settle(&budgets[0], NOW);
    assert_true(rb_budget_sheds(&budgets[0], NOW + 600 * SECOND));
}

TEST(the_machine_limits_the_caches)
{
    begin(1024 * MIB, 2);
    assert_true(rb_budget_pool_rests(&pool));
    cache(&budgets[1], 400 * MIB, NOW);
    assert_false(rb_budget_pool_rests(&pool));
    rb_budget_pool_allow(&pool, 0);
    assert_int_equal(wakes[1], 0);
    rb_budget_pool_allow(&pool, -(int64_t)(20 * MIB));
    assert_true(wakes[0] == 0 && wakes[1] == 1);
    rb_budget_settle(&budgets[1], NOW);
    assert_in_range(budgets[1].shed_bytes, 20 * MIB, 22 * MIB);
    cache(&budgets[1], 380 * MIB, NOW);
    assert_false(rb_budget_sheds(&budgets[1], 0));
}

TEST(indexes_share_their_limit)
{
    begin(1024 * MIB, 8);
    assert_int_equal(rb_budget_index_limit(&budgets[0], &users[0], 80 * MIB, 80 * MIB), 80 * MIB);
    assert_in_range(rb_budget_index_limit(&budgets[1], &users[1], 80 * MIB, 0), 10 * MIB,
                    10 * MIB + 1);
    assert_int_equal(wakes[0], 0);
    (void)rb_budget_index_limit(&budgets[1], &users[1], 80 * MIB, 5 * MIB);
    assert_int_equal(wakes[0], 1);
    assert_int_equal(rb_budget_index_limit(&budgets[0], &users[0], 80 * MIB, 80 * MIB), 75 * MIB);
}

/* After a start with fewer shards, one shard has several homes. */
TEST(users_of_one_shard_add_up)
{
    struct rb_budget_user other;
    begin(1024 * MIB, 2);
    rb_budget_add_user(&budgets[0], &other);
    rb_budget_reserve(&budgets[0]);
    rb_budget_reserve(&budgets[0]);
    assert_int_equal(budgets[0].limit_bytes, 64 * MIB);
    assert_true(rb_budget_take(&budgets[0], 30 * MIB));
    rb_budget_set_cache(&budgets[0], &other, 10 * MIB, 1);
    rb_budget_set_cache(&budgets[0], &users[0], 20 * MIB, 2);
    assert_true(budgets[0].cache_bytes == 30 * MIB && pool.parts[0].rank == 1);
    (void)rb_budget_index_limit(&budgets[0], &other, 80 * MIB, 50 * MIB);
    assert_int_equal(rb_budget_index_limit(&budgets[0], &users[0], 80 * MIB, 0), 30 * MIB);
    rb_budget_remove_user(&budgets[0], &other);
    assert_true(budgets[0].cache_bytes == 20 * MIB && pool.parts[0].rank == 2);
    assert_int_equal(rb_budget_index_limit(&budgets[0], &users[0], 80 * MIB, 0), 80 * MIB);
}

static _Atomic uint64_t all_bytes;
static _Atomic bool exceeded;

static void *churn(void *arg)
{
    struct rb_budget *budget = arg;
    for (uint64_t i = 0; i < 20000; i++) {
        const uint64_t bytes = (i * 7919 % 64 + 1) * 4096;
        if (rb_budget_take(budget, bytes) && (all_bytes += bytes) > 16 * MIB) {
            exceeded = true;
        }
        if (i % 100 == 99) {
            all_bytes -= budget->used_bytes;
            rb_budget_give(budget, budget->used_bytes);
            rb_budget_settle(budget, NOW);
        }
    }
    return NULL;
}

TEST(threads_stay_within_the_budget)
{
    pthread_t threads[4];
    begin(16 * MIB, 4);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, churn, &budgets[i]), 0);
    }
    for (int i = 0; i < 4; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_false(exceeded);
    assert_true(pool.lent_bytes == 0 && pool.held_bytes == 0);
}

TEST(pages_borrow_what_is_ample_and_have_a_floor)
{
    uint64_t bytes = 0;
    begin(128 * MIB, 1);
    while (rb_budget_take(&pool.pages, MIB)) {
        bytes += MIB;
    }
    assert_int_equal(bytes, (8 + 72) * MIB);
    assert_int_equal(take_all(&budgets[0], MIB), (128 - 72) * MIB);
    rb_budget_give(&pool.pages, bytes);
    assert_int_equal(take_all(&budgets[0], MIB), 72 * MIB);
    assert_true(rb_budget_take(&pool.pages, 8 * MIB));
    assert_false(rb_budget_take(&pool.pages, 1));
}
