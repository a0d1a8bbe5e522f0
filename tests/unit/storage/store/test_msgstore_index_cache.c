/* test_msgstore_index_cache.c - with room to spare, an index keeps its subjects and the pages that
 * are in use, not all of its messages. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "storage/index/index.h"
#include "storage/store/checkpoint.h"
#include "store_rig.h"
#include "test.h"

#define COUNT 300000u /* 6 MiB of index */
#define PAGE_MESSAGES 3200u
#define CHECKPOINT_MESSAGES 50000u
#define CACHE_BYTES (8 * RB_PAGE_BYTES)
/* The cache, the pages with subjects, and the unused part of a huge page. */
#define HELD_BYTES (3u << 20)
#define SECOND_NS UINT64_C(1000000000)

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint64_t subjects, last, checkpoints;
};

static void reopen(struct fixture *f)
{
    if (f->store != NULL) {
        store_rig_close(&f->rig, f->store);
    }
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 11);
    f->rig.options.index_cache_bytes = CACHE_BYTES;
    f->subjects = 10;
    reopen(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    if (f->store != NULL) {
        store_rig_close(&f->rig, f->store);
    }
    assert_int_equal(rb_sim_disk_open_count(f->rig.disk), 0);
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static struct rb_msgstore_home_stats stats_of(struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats;
}

static struct rb_slice subject_of(const struct fixture *f, uint64_t seq, char *out)
{
    return rb_slice_of(out,
                       (size_t)sprintf(out, "s.%llu", (unsigned long long)(seq % f->subjects)));
}

/* Takes turns for as long as the home asks for them. */
static void rest(struct fixture *f)
{
    store_rig_settle(&f->rig);
    for (int i = 0; rb_msgstore_home_due(f->rig.home) <= f->rig.now_ns; i++) {
        assert_true(i < 1000);
        store_rig_turn(&f->rig);
    }
}

static void checkpoint(struct fixture *f)
{
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, ++f->checkpoints, RB_S("")), RB_OK);
}

static void fill(struct fixture *f, uint64_t count)
{
    char text[32];
    for (uint64_t end = f->last + count; f->last < end;) {
        uint64_t seq = ++f->last;
        struct rb_message message = { .seq = seq,
                                      .time_ns = seq * 1000,
                                      .subject = subject_of(f, seq, text),
                                      .payload = rb_slice_of(&seq, sizeof(seq)) };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
        if (seq % CHECKPOINT_MESSAGES == 0) {
            checkpoint(f);
        }
    }
    checkpoint(f);
    checkpoint(f);
    rest(f);
}

static void check_message(struct fixture *f, uint64_t seq)
{
    struct rb_message message;
    assert_int_equal(store_rig_get(&f->rig, f->store, seq, &message), RB_OK);
    assert_memory_equal(message.payload.ptr, &seq, sizeof(seq));
}

/* Gets a message of every page; returns the number of pages that were read. */
static uint64_t scan(struct fixture *f)
{
    uint64_t before = stats_of(f).index_loads;
    for (uint64_t seq = 1; seq <= f->last; seq += PAGE_MESSAGES / 2) {
        check_message(f, seq);
    }
    rest(f);
    return stats_of(f).index_loads - before;
}

/* No option is set. The budget counts all memory of the home, whatever the statistics say. */
TEST(by_default_memory_does_not_follow_the_messages)
{
    struct fixture *f = *state;
    f->rig.options.index_cache_bytes = 0;
    f->rig.options.cache_bytes = 1;
    reopen(f);
    fill(f, 1000000);
    uint64_t before = f->rig.budget.used_bytes;
    fill(f, 500000); /* 10 MiB of index */
    assert_true(f->rig.budget.used_bytes < before + (3u << 20));
    assert_true(stats_of(f).index_bytes < (16u << 20) + 2 * HELD_BYTES);
    reopen(f);
    assert_true(stats_of(f).index_bytes < 2 * HELD_BYTES); /* before a turn could drop a page */
    uint64_t loads = stats_of(f).index_loads;
    struct rb_msgstore_subject subject;
    assert_true(rb_msgstore_subject(f->store, RB_S("s.3"), &subject));
    assert_int_equal(subject.count, f->last / f->subjects);
    assert_int_equal(stats_of(f).index_loads, loads);
    assert_true(scan(f) > 300);
    assert_true(stats_of(f).index_bytes < (16u << 20) + 2 * HELD_BYTES);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(a_given_limit_is_used_in_full)
{
    struct fixture *f = *state;
    f->rig.options.index_cache_bytes = 0;
    f->rig.options.index_bytes = 64u << 20;
    reopen(f);
    fill(f, 1000000);
    assert_int_equal(stats_of(f).index_drops, 0);
    reopen(f);
    assert_int_equal(scan(f), 0);
}

/* As in a key-value store; the index is too large to be kept whole at its opening. */
TEST(subjects_stay_in_memory)
{
    struct fixture *f = *state;
    char text[32];
    struct rb_msgstore_subject subject;
    f->subjects = UINT64_MAX;
    fill(f, 2 * COUNT);
    assert_true(stats_of(f).index_bytes > RB_INDEX_FOLLOWED_PAGES * RB_PAGE_BYTES);
    for (int round = 0; round < 2; round++) {
        for (uint64_t seq = 1; seq <= f->last; seq += 97) {
            assert_true(rb_msgstore_subject(f->store, subject_of(f, seq, text), &subject));
            assert_int_equal(subject.last_seq, seq);
        }
        assert_int_equal(stats_of(f).index_loads, 0);
        reopen(f);
        rest(f);
    }
}

TEST(pages_that_readers_needed_stay)
{
    struct fixture *f = *state;
    fill(f, COUNT);
    assert_true(stats_of(f).index_bytes < HELD_BYTES);
    assert_true(scan(f) > 50);
    assert_true(scan(f) < 5);
    assert_true(stats_of(f).index_bytes > HELD_BYTES);
    f->rig.options.cache_bytes = 1;
    reopen(f);
    (void)scan(f);
    assert_true(stats_of(f).index_bytes < HELD_BYTES);
}

TEST(gets_do_not_stop_the_shard)
{
    struct fixture *f = *state;
    struct rb_msgstore_ahead ahead = { 0 };
    uint64_t seqs[6];
    fill(f, COUNT);
    struct rb_msgstore_home_stats before = stats_of(f);
    for (uint64_t seq = 1; seq <= COUNT; seq += 1000) {
        assert_true(rb_msgstore_has(f->store, seq));
        assert_int_equal(rb_msgstore_next(f->store, seq), seq);
    }
    assert_int_equal(stats_of(f).index_loads, before.index_loads);
    for (uint32_t i = 0; i < 6; i++) {
        seqs[i] = (uint64_t)(i + 3) * 2 * PAGE_MESSAGES;
    }
    rb_msgstore_read_ahead(f->store, &ahead, seqs, 6);
    rest(f);
    assert_true(stats_of(f).index_loads > before.index_loads);
    assert_true(scan(f) > 50);
    assert_int_equal(stats_of(f).index_stalls, before.index_stalls);
}

TEST(a_slice_pays_for_the_pages_it_reads)
{
    struct fixture *f = *state;
    uint32_t steps = 0;
    fill(f, COUNT);
    rb_msgstore_charge(f->store, &steps);
    uint64_t before = stats_of(f).index_stalls, seq = 1;
    for (steps = 512; steps > 0; seq += PAGE_MESSAGES) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
        rb_msgstore_charge(f->store, &steps);
    }
    assert_in_range(stats_of(f).index_stalls - before, 8, 12);
    for (uint64_t at = 0; at <= COUNT + 1; at++) {
        bool gone = at == 0 || at > COUNT || (at < seq && at % PAGE_MESSAGES == 1);
        assert_int_equal(rb_msgstore_has(f->store, at), !gone);
    }
}

/* Begins a get that waits for a page of the index; returns its sequence. */
static uint64_t wait_for_page(struct fixture *f, struct rb_msgstore_wait *wait)
{
    struct rb_message message;
    uint64_t seq = COUNT / 3;
    assert_int_equal(rb_msgstore_get(f->store, seq, wait, &message), RB_ERR_BUSY);
    assert_true(wait->waiting);
    return seq;
}

TEST(a_fetch_is_overtaken)
{
    struct fixture *f = *state;
    struct rb_msgstore_wait wait = { 0 };
    struct rb_message message;
    uint64_t removed;
    fill(f, COUNT);
    uint64_t seq = wait_for_page(f, &wait), stalls = stats_of(f).index_stalls;
    assert_true(rb_msgstore_remove(f->store, seq, false));
    assert_true(stats_of(f).index_stalls > stalls);
    fill(f, COUNT / 2); /* the page leaves again, changed */
    assert_false(wait.waiting);
    assert_int_equal(store_rig_get(&f->rig, f->store, seq, &message), RB_ERR_MISSING);
    assert_int_equal(rb_msgstore_get(f->store, seq / 2, &wait, &message), RB_ERR_BUSY);
    assert_int_equal(rb_msgstore_clear(f->store, 1, &removed), RB_OK);
    fill(f, COUNT);
    assert_int_equal(store_rig_get(&f->rig, f->store, seq / 2, &message), RB_ERR_MISSING);
    check_message(f, f->last - COUNT / 2);
    assert_true(stats_of(f).index_bytes < HELD_BYTES);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(a_fetch_outlives_its_get_and_its_store)
{
    struct fixture *f = *state;
    struct rb_msgstore_wait wait = { 0 };
    fill(f, COUNT);
    uint32_t loaded = f->rig.loaded_count;
    (void)wait_for_page(f, &wait);
    rb_msgstore_forget(&wait);
    (void)wait_for_page(f, &wait);
    reopen(f);
    assert_false(wait.waiting);
    assert_int_equal(f->rig.loaded_count, loaded);
    rest(f);
    (void)wait_for_page(f, &wait);
    store_rig_turn(&f->rig);
    store_rig_cut(&f->rig, true); /* checks that all memory is returned */
    f->store = NULL;
}

TEST(a_fetch_of_a_bad_copy_takes_the_other)
{
    struct fixture *f = *state;
    uint64_t size = 0;
    fill(f, COUNT);
    assert_int_equal(f->checkpoints % 2, 0); /* the founding one is in 0.ckpt, too */
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, "stream/0.ckpt", &size));
    for (uint64_t at = CHECKPOINT_PAGES_AT + 4000; at < size; at += RB_PAGE_BYTES) {
        rb_sim_disk_flip(f->rig.disk, "stream/0.ckpt", at, 1);
    }
    assert_true(scan(f) > 50);
    assert_true(store_rig_damage_named(&f->rig, "stream/0.ckpt: page "));
    assert_false(f->rig.lost);
}
