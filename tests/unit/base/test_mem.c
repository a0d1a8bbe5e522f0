/* test_mem.c - budgets, counted memory, arenas, pools and counted blocks. */
#include "ringbus/mem.h"

#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ringbus/buf.h"
#include "test.h"

#ifdef RB_MEM_POISONS
#define USABLE_WHEN_FREE false
#else
#define USABLE_WHEN_FREE true
#endif

/* Runs `act` in a child process; true when a broken rule ended it. */
static bool aborts(void (*act)(void *), void *arg)
{
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        close(STDERR_FILENO);
        signal(SIGABRT, SIG_DFL);
        act(arg);
        _exit(0);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

TEST(budget_refuses_at_its_limit)
{
    struct rb_budget budget = { .limit_bytes = 100 };
    assert_true(rb_budget_take(&budget, 60));
    assert_false(rb_budget_take(&budget, 41));
    assert_false(rb_budget_take(&budget, UINT64_MAX));
    assert_int_equal(budget.used_bytes, 60);
    assert_int_equal(budget.refused_count, 2);
    assert_true(rb_budget_take(&budget, 40));
    assert_true(rb_budget_take(&budget, 0));
    rb_budget_give(&budget, 100);
    assert_int_equal(budget.used_bytes, 0);

    budget.limit_bytes = 0;
    assert_true(rb_budget_take(&budget, UINT64_MAX / 2));
    assert_true(rb_budget_take(NULL, UINT64_MAX));
    rb_budget_give(NULL, 5);
}

/* A limit may be lowered below what is used; then nothing more is given, and nothing wraps. */
TEST(budget_survives_a_lower_limit)
{
    struct rb_budget budget = { .limit_bytes = 100 };
    assert_true(rb_budget_take(&budget, 90));
    budget.limit_bytes = 50;
    assert_false(rb_budget_take(&budget, 1));
    rb_budget_give(&budget, 45);
    assert_true(rb_budget_take(&budget, 5));
}

static void give_too_much(void *arg)
{
    rb_budget_give(arg, 2);
}

TEST(budget_asserts_what_is_given_back)
{
    struct rb_budget budget = { .used_bytes = 1 };
    assert_true(aborts(give_too_much, &budget));
}

TEST(counted_memory_is_zeroed_and_counted)
{
    struct rb_budget budget = { .limit_bytes = 1000 };
    uint8_t *ptr = rb_alloc(&budget, 400);
    assert_non_null(ptr);
    for (int i = 0; i < 400; i++) {
        assert_int_equal(ptr[i], 0);
    }
    assert_null(rb_alloc(&budget, 601));
    memset(ptr, 7, 400);
    uint8_t *same = rb_realloc(&budget, ptr, 400, 1001);
    assert_null(same); /* refused: the old block is as it was */
    assert_int_equal(ptr[399], 7);
    assert_int_equal(budget.used_bytes, 400);
    ptr = rb_realloc(&budget, ptr, 400, 1000);
    assert_non_null(ptr);
    assert_int_equal(ptr[399], 7);
    assert_int_equal(budget.used_bytes, 1000);
    ptr = rb_realloc(&budget, ptr, 1000, 10);
    assert_non_null(ptr);
    assert_int_equal(ptr[9], 7);
    assert_int_equal(budget.used_bytes, 10);
    rb_free(&budget, NULL, 0);
    rb_free(&budget, ptr, 10);
    assert_int_equal(budget.used_bytes, 0);
    assert_int_equal(budget.refused_count, 2);
    ptr = rb_alloc(NULL, 0);
    assert_non_null(ptr);
    rb_free(NULL, ptr, 0);
}

#ifndef RB_MEM_POISONS /* the sanitizer's allocator ends the program instead of refusing */
/* What the allocator itself refuses must not stay counted. */
TEST(counted_memory_survives_a_refusing_allocator)
{
    struct rb_budget budget = { .limit_bytes = 0 };
    volatile size_t absurd = SIZE_MAX / 2 + 1; /* hidden from the compiler, which would warn */
    assert_null(rb_alloc(&budget, absurd));
    assert_null(rb_realloc(&budget, NULL, 0, absurd));
    assert_int_equal(budget.used_bytes, 0);
    assert_int_equal(budget.refused_count, 0);
}
#endif

TEST(arena_pieces_are_aligned_zeroed_and_apart)
{
    struct rb_arena *arena;
    assert_int_equal(rb_arena_create(256, &arena), RB_OK);
    uint8_t *pieces[200];
    size_t sizes[200];
    for (size_t i = 0; i < 200; i++) {
        sizes[i] = i % 50 == 49 ? 5000 : i % 7 == 0 ? 0 : i % 90;
        pieces[i] = rb_arena_take(arena, sizes[i]);
        assert_non_null(pieces[i]);
        assert_int_equal((uintptr_t)pieces[i] % 16, 0);
        for (size_t j = 0; j < sizes[i]; j++) {
            assert_int_equal(pieces[i][j], 0);
        }
        memset(pieces[i], (int)i, sizes[i]);
    }
    for (size_t i = 0; i < 200; i++) {
        for (size_t j = 0; j < sizes[i]; j++) {
            assert_int_equal(pieces[i][j], (uint8_t)i);
        }
    }
    rb_arena_destroy(arena);
    rb_arena_destroy(NULL);
}

/* A large piece must not push out the block being filled. */
TEST(arena_keeps_filling_behind_a_large_piece)
{
    struct rb_arena *arena;
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    uint8_t *first = rb_arena_take(arena, 16);
    uint8_t *large = rb_arena_take(arena, 100000);
    uint8_t *second = rb_arena_take(arena, 16);
    assert_non_null(first);
    assert_non_null(large);
    assert_ptr_equal(second, first + 16);
    memset(large, 1, 100000);
    assert_int_equal(second[0], 0);
    rb_arena_destroy(arena);
}

TEST(pool_reuses_what_was_released)
{
    struct rb_budget budget = { .limit_bytes = 4096 };
    struct rb_pool pool;
    rb_pool_init(&pool, &budget, 100, 4);
    assert_int_equal(budget.used_bytes, 0);
    uint8_t *objects[8];
    for (int i = 0; i < 8; i++) {
        objects[i] = rb_pool_acquire(&pool);
        assert_non_null(objects[i]);
        assert_int_equal((uintptr_t)objects[i] % 16, 0);
        memset(objects[i], i, 100);
    }
    assert_ptr_equal(objects[1], objects[0] + 112); /* ascending within a slab */
    for (int i = 0; i < 8; i++) {
        assert_int_equal(objects[i][0], i);
        assert_int_equal(objects[i][99], i);
    }
    assert_int_equal(pool.used_count, 8);
    assert_int_equal(pool.total_count, 8);
    uint64_t used_bytes = budget.used_bytes;
    rb_pool_release(&pool, objects[3]);
    rb_pool_release(&pool, objects[5]);
    assert_ptr_equal(rb_pool_acquire(&pool), objects[5]);
    assert_int_equal(objects[5][99], 5); /* as it was left */
    assert_ptr_equal(rb_pool_acquire(&pool), objects[3]);
    assert_int_equal(budget.used_bytes, used_bytes);
    for (int i = 0; i < 8; i++) {
        rb_pool_release(&pool, objects[i]);
    }
    rb_pool_deinit(&pool);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(pool_stops_at_the_budget)
{
    struct rb_budget budget = { .limit_bytes = 16 + 4 * 64 };
    struct rb_pool pool;
    rb_pool_init(&pool, &budget, 64, 4);
    void *objects[4];
    for (int i = 0; i < 4; i++) {
        objects[i] = rb_pool_acquire(&pool);
        assert_non_null(objects[i]);
    }
    assert_null(rb_pool_acquire(&pool));
    assert_int_equal(budget.refused_count, 1);
    assert_int_equal(pool.used_count, 4);
    rb_pool_release(&pool, objects[2]);
    assert_ptr_equal(rb_pool_acquire(&pool), objects[2]);
    for (int i = 0; i < 4; i++) {
        rb_pool_release(&pool, objects[i]);
    }
    rb_pool_deinit(&pool);
}

static void deinit_pool(void *arg)
{
    rb_pool_deinit(arg);
}

TEST(pool_asserts_that_all_came_back)
{
    struct rb_pool pool;
    rb_pool_init(&pool, NULL, 8, 2);
    void *object = rb_pool_acquire(&pool);
    assert_non_null(object);
    assert_true(aborts(deinit_pool, &pool));
    rb_pool_release(&pool, object);
    assert_int_equal(rb_mem_usable(object), USABLE_WHEN_FREE);
    rb_pool_deinit(&pool);
}

TEST(bufs_come_in_classes)
{
    static const struct {
        uint32_t wanted, cap, class_index;
    } cases[] = {
        { 0, 1024, 0 },
        { 1024, 1024, 0 },
        { 1025, 4096, 1 },
        { 4096, 4096, 1 },
        { 4097, 32768, 2 },
        { 32769, 132 << 10, 3 },
        { 132 << 10, 132 << 10, 3 },
        { (132 << 10) + 1, (132 << 10) + 1, RB_BUF_CLASSES },
    };
    struct rb_budget budget = { .limit_bytes = 0 };
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, &budget);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rb_buf *buf = rb_buf_acquire(&pool, cases[i].wanted);
        assert_non_null(buf);
        assert_int_equal(buf->cap, cases[i].cap);
        assert_int_equal(buf->class_index, cases[i].class_index);
        assert_int_equal(buf->len, 0);
        assert_int_equal(buf->ref_count, 1);
        assert_null(buf->next);
        memset(buf->data, 0xaa, buf->cap);
        assert_int_equal(pool.used_count, 1);
        assert_int_equal(pool.used_bytes, buf->cap);
        rb_buf_release(buf);
        assert_int_equal(pool.used_bytes, 0);
    }
    assert_int_equal(pool.free_count[0], 1);
    assert_int_equal(pool.free_count[3], 1);
    rb_bufpool_deinit(&pool);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(buf_lives_until_its_last_count)
{
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, NULL);
    struct rb_buf *buf = rb_buf_acquire(&pool, 10);
    assert_non_null(buf);
    rb_buf_hold(buf);
    buf->len = 5;
    rb_buf_release(buf);
    assert_int_equal(pool.used_count, 1);
    assert_int_equal(pool.free_count[0], 0);
    rb_buf_release(buf);
    assert_int_equal(pool.used_count, 0);
    assert_int_equal(pool.free_count[0], 1);
    assert_int_equal(rb_mem_usable(buf->data), USABLE_WHEN_FREE);
    struct rb_buf *again = rb_buf_acquire(&pool, 10);
    assert_ptr_equal(again, buf);
    assert_int_equal(again->len, 0);
    rb_buf_release(again);
    rb_bufpool_deinit(&pool);
}

TEST(a_second_pool_makes_only_the_bufs_that_the_first_refuses)
{
    struct rb_budget budget = { .limit_bytes = 2000 }, reserve = { .limit_bytes = 2000 };
    struct rb_bufpool first, second = { .budget = &reserve, .first = &first };
    rb_bufpool_init(&first, &budget);
    struct rb_buf *one = rb_buf_acquire(&second, 10), *two = rb_buf_acquire(&second, 10);
    assert_ptr_equal(one->pool, &first);
    assert_ptr_equal(two->pool, &second);
    assert_null(rb_buf_acquire(&second, 10));
    rb_buf_release(one);
    rb_buf_release(two);
    assert_int_equal(reserve.used_bytes, 0);
    rb_bufpool_deinit(&first);
}

TEST(bufs_beyond_the_cache_are_freed)
{
    struct rb_budget budget = { .limit_bytes = 0 };
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, &budget);
    pool.free_count_max[1] = 2;
    struct rb_buf *bufs[5];
    for (int i = 0; i < 5; i++) {
        bufs[i] = rb_buf_acquire(&pool, 4000);
        assert_non_null(bufs[i]);
    }
    uint64_t one_bytes = budget.used_bytes / 5;
    assert_true(one_bytes >= 4096);
    for (int i = 0; i < 5; i++) {
        rb_buf_release(bufs[i]);
    }
    assert_int_equal(pool.free_count[1], 2);
    assert_int_equal(budget.used_bytes, 2 * one_bytes);
    rb_bufpool_trim(&pool, 2 * one_bytes);
    assert_int_equal(pool.free_count[1], 2);
    rb_bufpool_trim(&pool, 2 * one_bytes - 1);
    assert_int_equal(pool.free_count[1], 1);
    rb_bufpool_deinit(&pool);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(trim_frees_the_largest_first)
{
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, NULL);
    struct rb_buf *small = rb_buf_acquire(&pool, 1);
    struct rb_buf *large = rb_buf_acquire(&pool, 100000);
    assert_true(small != NULL && large != NULL);
    rb_buf_release(small);
    rb_buf_release(large);
    rb_bufpool_trim(&pool, 10000);
    assert_int_equal(pool.free_count[3], 0);
    assert_int_equal(pool.free_count[0], 1);
    rb_bufpool_deinit(&pool);
}

/* Cached blocks of another size must not be the reason of a refusal. */
TEST(budget_pressure_empties_the_cache)
{
    struct rb_budget budget = { .limit_bytes = 140000 };
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, &budget);
    struct rb_buf *large = rb_buf_acquire(&pool, 132 << 10);
    assert_non_null(large);
    assert_null(rb_buf_acquire(&pool, 32768));
    assert_int_equal(budget.refused_count, 1);
    assert_int_equal(pool.used_count, 1);
    rb_buf_release(large);
    assert_int_equal(pool.free_count[3], 1);
    struct rb_buf *medium = rb_buf_acquire(&pool, 32768);
    assert_non_null(medium);
    assert_int_equal(pool.free_count[3], 0);
    assert_int_equal(budget.refused_count, 1);
    rb_buf_release(medium);
    rb_bufpool_deinit(&pool);
    assert_int_equal(budget.used_bytes, 0);
}

/* Two pools refer to the same bytes; each counts them, and the last one frees them. */
TEST(common_bytes_live_until_the_last_block)
{
    struct rb_budget near_budget = { .limit_bytes = 100000 }, far_budget = { 0 };
    struct rb_bufpool near, far;
    static uint8_t bytes[40000];
    memset(bytes, 'x', sizeof(bytes));
    rb_bufpool_init(&near, &near_budget);
    rb_bufpool_init(&far, &far_budget);
    struct rb_buf *buf = rb_buf_common(&near, rb_slice_of(bytes, sizeof(bytes)));
    struct rb_buf *other = rb_buf_export_common(buf);
    rb_buf_free_exported(rb_buf_export_common(buf)); /* mail that nobody took */
    rb_buf_adopt(&far, other);
    assert_ptr_equal(other->data, buf->data);
    assert_int_equal(other->len, sizeof(bytes));
    assert_true(near_budget.used_bytes >= sizeof(bytes) && far_budget.used_bytes >= sizeof(bytes));
    struct rb_buf *second = rb_buf_common(&near, rb_slice_of(bytes, sizeof(bytes)));
    assert_null(rb_buf_common(&near, rb_slice_of(bytes, sizeof(bytes)))); /* the budget is spent */
    rb_buf_release(second);
    rb_buf_release(buf);
    assert_int_equal(near_budget.used_bytes, 0);
    assert_memory_equal(other->data, bytes, sizeof(bytes));
    rb_buf_release(other);
    assert_int_equal(far_budget.used_bytes, 0);
    rb_bufpool_deinit(&near);
    rb_bufpool_deinit(&far);
}

static void deinit_bufpool(void *arg)
{
    rb_bufpool_deinit(arg);
}

TEST(bufpool_asserts_that_all_came_back)
{
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, NULL);
    struct rb_buf *buf = rb_buf_acquire(&pool, 1);
    assert_non_null(buf);
    assert_true(aborts(deinit_bufpool, &pool));
    rb_buf_release(buf);
    rb_bufpool_deinit(&pool);
}

TEST(large_blocks_are_kept_for_a_second_or_two)
{
    const uint64_t second = 1000000000;
    rb_block_free_kept();
    uint8_t *first = rb_block_take(270000), *other = rb_block_take(400000);
    assert_int_equal((uintptr_t)first % RB_BLOCK_ALIGN, 0);
    memset(first, 1, 270000);
    rb_block_give(first, 270000);
    rb_block_give(other, 400000);
    assert_int_equal(rb_block_trim(10 * second), second);
    assert_ptr_equal(rb_block_take(280000), first);
    memset(first, 1, 280000);
    rb_block_give(first, 280000);
    assert_int_equal(rb_block_trim(10 * second + 1), second - 1);
    assert_int_equal(rb_block_trim(11 * second), second);
    assert_int_equal(rb_block_kept_bytes(), 288 << 10);
    (void)rb_block_trim(12 * second);
    assert_int_equal(rb_block_trim(12 * second), -1);
}

TEST(large_blocks_are_kept_within_a_limit)
{
    void *blocks[80];
    for (int i = 0; i < 80; i++) {
        blocks[i] = rb_block_take(1 << 20);
    }
    for (int i = 0; i < 80; i++) {
        rb_block_give(blocks[i], 1 << 20);
    }
    assert_int_equal(rb_block_kept_bytes(), 64 << 20);
    rb_block_free_kept();
    assert_int_equal(rb_block_kept_bytes(), 0);
}

TEST(large_blocks_begin_on_a_cache_line)
{
    struct rb_budget budget = { 0 };
    struct rb_bufpool pool;
    rb_bufpool_init(&pool, &budget);
    struct rb_buf *buf = rb_buf_acquire(&pool, 128 << 10);
    struct rb_common *common = rb_common_create(256 << 10);
    assert_int_equal((uintptr_t)buf->data % 64, 0);
    assert_int_equal((uintptr_t)common->data % 64, 0);
    rb_common_release(common);
    rb_buf_release(buf);
    rb_bufpool_deinit(&pool);
    rb_block_free_kept();
}

TEST(trim_frees_unused_slabs_while_the_pool_is_in_use)
{
    enum { COUNT = 1000, PER_SLAB = 10 };
    static void *objects[COUNT];
    for (uint32_t slices = 0; slices < 500; slices += 7) { /* deinit comes in each stage */
        struct rb_budget budget = { 0 };
        struct rb_pool pool;
        rb_pool_init(&pool, &budget, 48, PER_SLAB);
        for (uint32_t i = 0; i < COUNT; i++) {
            objects[i] = rb_pool_acquire(&pool);
        }
        for (uint32_t i = 1; i < COUNT; i++) {
            rb_pool_release(&pool, objects[i * 7 % COUNT]);
        }
        for (uint32_t i = 0; i < slices && rb_pool_trim(&pool, 7); i++) {
            rb_pool_release(&pool, rb_pool_acquire(&pool));
        }
        assert_true(slices < 450 || pool.total_count == 2 * (size_t)PER_SLAB);
        rb_pool_release(&pool, objects[0]);
        rb_pool_deinit(&pool);
        assert_int_equal(budget.used_bytes, 0);
    }
}
