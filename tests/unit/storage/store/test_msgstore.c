/* test_msgstore.c - message stores: in memory, in files, the space they take, and loads that
 * wait. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "msgstore_rig.h"
#include "store_rig.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

TEST(memory_store_keeps_and_forgets)
{
    struct fixture *f = *state;
    struct rb_msgstore_state s;
    struct rb_message found;
    open_store(f, NULL);
    append_many(f, 1, 5000, 300);
    check_many(f, 1, 5000, 300);
    assert_true(rb_msgstore_remove(f->store, 17, true));
    assert_false(rb_msgstore_remove(f->store, 17, false));
    assert_int_equal(rb_msgstore_get(f->store, 17, NULL, &found), RB_ERR_MISSING);
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.messages, 4999);
    assert_int_equal(s.bytes, 4999 * (3 + 300 + 16));
    assert_int_equal(s.deleted, 1);
    assert_int_equal(rb_msgstore_checkpoint(f->store, 1, RB_S("")), RB_ERR_INVALID);
    assert_int_equal(rb_msgstore_purge_below(f->store, 4001), 3999);
    check_many(f, 4001, 5000, 300);
    store_rig_close(&f->rig, f->store);
    f->store = NULL;
}

/* The memory of a memory store shrinks with its messages, whichever are removed. */
TEST(memory_follows_what_lives)
{
    struct fixture *f = *state;
    open_store(f, NULL);
    append_many(f, 1, 20000, 400);
    uint64_t full = f->rig.budget.used_bytes;
    for (uint64_t seq = 1; seq <= 20000; seq++) {
        if (seq % 16 != 0) {
            assert_true(rb_msgstore_remove(f->store, seq, false));
        }
    }
    for (int i = 0; i < 100; i++) {
        store_rig_turn(&f->rig);
    }
    assert_true(f->rig.budget.used_bytes < full / 4);
    for (uint64_t seq = 16; seq <= 20000; seq += 16) {
        check(f, seq, 400);
    }
    assert_int_equal(store_rig_purge(f->store, RB_S(">"), 0, 0), 1250);
    store_rig_turn(&f->rig);
    store_rig_turn(&f->rig);
}

static uint64_t writes_of_400_kb(struct fixture *f, const char *directory, bool disk_keeps_up)
{
    struct rb_msgstore_home_stats before, after;
    open_store(f, directory);
    rb_msgstore_home_stats(f->rig.home, &before);
    for (uint64_t seq = 1; seq <= 400; seq++) {
        append_many(f, seq, seq, 1000);
        if (disk_keeps_up || seq == 400) {
            store_rig_settle(&f->rig);
        }
    }
    rb_msgstore_home_stats(f->rig.home, &after);
    check_many(f, 1, 400, 1000);
    store_rig_close(&f->rig, f->store);
    f->store = NULL;
    return after.writes - before.writes;
}

TEST(small_store_has_large_blocks_only_while_the_disk_lags)
{
    struct fixture *f = *state;
    open_store(f, "neighbour");
    append_many(f, 1, 1, 1000);
    struct rb_msgstore *neighbour = f->store;
    assert_in_range(writes_of_400_kb(f, "fast", true), 20, 30);
    assert_in_range(writes_of_400_kb(f, "slow", false), 4, 6);
    f->store = neighbour;
}

TEST(file_store_is_found_again)
{
    struct fixture *f = *state;
    struct rb_slice blob;
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgstore_restored(f->store, &blob), 0);
    append_many(f, 1, 3000, 500);
    assert_true(rb_msgstore_remove(f->store, 5, false));
    rb_msgstore_skip(f->store, 3005);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 42, RB_S("blob")), RB_OK);
    assert_int_equal(rb_msgstore_durable_index(f->store), 0);
    append_many(f, 3006, 4000, 500); /* these are not in the checkpoint */
    store_rig_settle(&f->rig);
    store_rig_cut(&f->rig, true);
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgstore_restored(f->store, &blob), 42);
    assert_true(rb_slice_equal(blob, RB_S("blob")));
    struct rb_msgstore_state s;
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.messages, 2999);
    assert_int_equal(s.last_seq, 3005);
    check_many(f, 1, 4, 500);
    check_many(f, 6, 3000, 500);
    assert_int_equal(f->rig.damage_count, 0);
    append_many(f, 3006, 4000, 200); /* again, and other ones */
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 50, RB_S("")), RB_OK);
    assert_int_equal(rb_msgstore_durable_index(f->store), 42);
    store_rig_close(&f->rig, f->store);
    open_store(f, DIRECTORY);
    check_many(f, 6, 3000, 500);
    check_many(f, 3006, 4000, 200);
    assert_int_equal(f->rig.damage_count, 0);
}

/* ---- space ---- */

static uint64_t files_bytes(struct fixture *f)
{
    uint64_t sum = 0;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(f->rig.disk, i)) != NULL; i++) {
        uint64_t size = 0;
        sum += rb_sim_disk_bytes(f->rig.disk, name, &size) == NULL ? 0 : size;
    }
    return sum;
}

TEST(files_follow_what_lives)
{
    struct fixture *f = *state;
    f->rig.options.segment_bytes = 1 << 20;
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    open_store(f, DIRECTORY);
    append_many(f, 1, 8000, 1000);
    store_rig_settle(&f->rig);
    uint64_t full = files_bytes(f);
    for (uint64_t seq = 1; seq <= 8000; seq++) {
        if (seq % 10 != 0) {
            assert_true(rb_msgstore_remove(f->store, seq, false));
        }
    }
    for (uint64_t i = 1; i <= 3; i++) {
        store_rig_settle(&f->rig);
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, i, RB_S("")), RB_OK);
    }
    store_rig_settle(&f->rig);
    assert_true(files_bytes(f) < full / 3);
    reopen_store(f);
    for (uint64_t seq = 10; seq <= 8000; seq += 10) {
        check(f, seq, 1000);
    }
}

TEST(erased_bodies_leave_the_disk)
{
    struct fixture *f = *state;
    open_store(f, DIRECTORY);
    append_many(f, 1, 20, 100);
    struct rb_message secret = {
        .seq = 21, .time_ns = 5, .subject = RB_S("a"), .payload = RB_S("the secret body")
    };
    assert_int_equal(rb_msgstore_append(f->store, &secret), RB_OK);
    append_many(f, 22, 40, 100);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    assert_true(store_rig_on_disk(&f->rig, "the secret body"));
    assert_true(rb_msgstore_remove(f->store, 21, true));
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, RB_S("")), RB_OK);
    assert_false(store_rig_on_disk(&f->rig, "the secret body"));
    reopen_store(f);
    check_many(f, 1, 20, 100);
    check_many(f, 22, 40, 100);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(full_disk_holds_back_and_goes_on)
{
    struct fixture *f = *state;
    struct rb_sim_disk_options small = { .delay_min_ns = 1000,
                                         .delay_max_ns = 2000,
                                         .capacity_bytes = 1 << 20 };
    open_store(f, DIRECTORY);
    append_many(f, 1, 100, 1000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    rb_sim_disk_set(f->rig.disk, &small);
    append_many(f, 101, 4000, 1000);
    for (int i = 0; i < 2000 && !rb_msgstore_home_pressure(f->rig.home); i++) {
        store_rig_turn(&f->rig);
    }
    assert_true(rb_msgstore_home_pressure(f->rig.home));
    check_many(f, 1, 4000, 1000);
    small.capacity_bytes = 0;
    rb_sim_disk_set(f->rig.disk, &small);
    /* Woken by completions and by its own due time alone. */
    uint64_t began_ns = f->rig.now_ns;
    for (int i = 0; i < 100000 && rb_msgstore_home_pressure(f->rig.home); i++) {
        uint64_t due = rb_msgstore_home_due(f->rig.home), disk = rb_sim_disk_due(f->rig.disk);
        due = disk < due ? disk : due;
        assert_true(due != UINT64_MAX);
        f->rig.now_ns = due > f->rig.now_ns ? due : f->rig.now_ns;
        store_rig_turn(&f->rig);
    }
    assert_true(f->rig.now_ns - began_ns < UINT64_C(1000000000));
    store_rig_settle(&f->rig);
    assert_true(rb_msgstore_home_due(f->rig.home) > f->rig.now_ns + UINT64_C(1000000000));
    assert_false(rb_msgstore_home_pressure(f->rig.home));
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, RB_S("")), RB_OK);
    reopen_store(f);
    check_many(f, 1, 4000, 1000);
}

TEST(failed_checkpoint_can_be_tried_again)
{
    struct fixture *f = *state;
    enum rb_disk_kind kinds[] = { RB_DISK_SYNC, RB_DISK_WRITE, RB_DISK_OPEN,
                                  RB_DISK_SYNC_DIRECTORY };
    open_store(f, DIRECTORY);
    uint64_t index = 1;
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        append_many(f, i * 100 + 1, i * 100 + 100, 100);
        store_rig_settle(&f->rig);
        rb_sim_disk_fail_next(f->rig.disk, kinds[i], RB_ERR_IO);
        enum rb_err err = store_rig_checkpoint(&f->rig, f->store, index++, RB_S(""));
        for (int tries = 0; err != RB_OK && tries < 10; tries++) {
            assert_int_equal(err, RB_ERR_IO);
            store_rig_settle(&f->rig);
            err = store_rig_checkpoint(&f->rig, f->store, index++, RB_S(""));
        }
        assert_int_equal(err, RB_OK);
    }
    store_rig_cut(&f->rig, true);
    open_store(f, DIRECTORY);
    check_many(f, 1, 400, 100);
}

TEST(small_checkpoints_are_cheap)
{
    struct fixture *f = *state;
    open_store(f, DIRECTORY);
    append_many(f, 1, 5, 100);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, RB_S("")), RB_OK);
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    assert_true(stats.disk_bytes < 160 << 10);
    assert_true(rb_msgstore_checkpoint_bytes(f->store) < 64 << 10);
}

TEST(destroy_leaves_nothing)
{
    struct fixture *f = *state;
    open_store(f, DIRECTORY);
    append_many(f, 1, 500, 1000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    append_many(f, 501, 900, 1000);
    store_rig_destroy_store(&f->rig, f->store);
    f->store = NULL;
    assert_null(rb_sim_disk_name(f->rig.disk, 0));
    store_rig_cut(&f->rig, true);
    assert_null(rb_sim_disk_name(f->rig.disk, 0));
}

/* ---- waiting ---- */

TEST(waits_end_once_or_not_at_all)
{
    struct fixture *f = *state;
    struct rb_msgstore_wait first = { 0 }, second = { 0 };
    struct rb_message found;
    open_store(f, DIRECTORY);
    append_many(f, 1, 100, 1000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
    assert_int_equal(rb_msgstore_get(f->store, 5, NULL, &found), RB_ERR_BUSY);
    assert_int_equal(rb_msgstore_get(f->store, 50, &first, &found), RB_ERR_BUSY);
    assert_int_equal(rb_msgstore_get(f->store, 50, &second, &found), RB_ERR_BUSY);
    assert_int_equal(rb_msgstore_get(f->store, 51, &first, &found), RB_ERR_BUSY);
    rb_msgstore_forget(&second);
    rb_msgstore_forget(&second);
    store_rig_settle(&f->rig);
    assert_int_equal(f->rig.loaded_count, 1);
    assert_ptr_equal(f->rig.loaded, &first);
    assert_false(first.waiting);
    assert_int_equal(rb_msgstore_get(f->store, 50, NULL, &found), RB_OK);
    assert_int_equal(rb_msgstore_get(f->store, 1, &first, &found), RB_ERR_BUSY);
    store_rig_close(&f->rig, f->store);
    f->store = NULL;
    assert_int_equal(f->rig.loaded_count, 1);
    assert_false(first.waiting);
}

static uint64_t loads_of(struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats.loads;
}

/* One message in many costs a page each, all of them read at once, and drives nothing out of the
 * cache. */
TEST(few_among_many_are_read_in_pages)
{
    struct fixture *f = *state;
    struct rb_msgstore_ahead ahead = { 0 };
    struct rb_message found;
    uint64_t seqs[20], again[20];
    open_store(f, DIRECTORY);
    append_many(f, 1, 20000, 200);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
    for (uint64_t i = 0; i < 20; i++) {
        seqs[i] = 9500 + i * 500;
        again[i] = 9000 + i;
    }
    assert_int_equal(rb_msgstore_get(f->store, seqs[0], NULL, &found), RB_ERR_BUSY);
    uint64_t loads = loads_of(f);
    rb_msgstore_read_ahead(f->store, &ahead, seqs, 20);
    rb_msgstore_read_ahead(f->store, &ahead, seqs, 20); /* they are on their way */
    store_rig_settle(&f->rig);
    assert_int_equal(loads_of(f) - loads, 20);
    for (uint64_t i = 0; i < 20; i++) {
        assert_int_equal(rb_msgstore_get(f->store, seqs[i], NULL, &found), RB_OK);
        assert_int_equal(found.seq, seqs[i]);
    }
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    assert_true(stats.cache_bytes <= 20 * 8192);
    /* Many of one block are worth all of it, also for somebody who went back. */
    rb_msgstore_read_ahead(f->store, &ahead, again, 20);
    store_rig_settle(&f->rig);
    assert_int_equal(loads_of(f) - loads, 21);
    assert_int_equal(rb_msgstore_get(f->store, 9019, NULL, &found), RB_OK);
}

/* Reading ahead is bounded: other bodies are read when a consumer asks for them. */
TEST(reading_ahead_has_a_bound)
{
    struct fixture *f = *state;
    struct rb_msgstore_ahead ahead = { 0 };
    uint64_t seqs[100];
    f->rig.options.cache_bytes = 1u << 20;
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    open_store(f, DIRECTORY);
    append_many(f, 1, 10000, 2000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
    for (uint64_t i = 0; i < 100; i++) {
        seqs[i] = 50 + i * 99;
    }
    uint64_t loads = loads_of(f);
    rb_msgstore_read_ahead(f->store, &ahead, seqs, 100);
    store_rig_settle(&f->rig);
    assert_in_range(loads_of(f) - loads, 8, 24);
    for (uint64_t i = 0; i < 100; i++) {
        check(f, seqs[i], 2000);
    }
}

static uint64_t cached_of(const struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats.cache_bytes;
}

/* Written bodies stay in memory for consumers that follow; after a few seconds only those that were
 * asked for. */
TEST(written_leaves_when_nobody_asks)
{
    struct fixture *f = *state;
    open_store(f, DIRECTORY);
    append_many(f, 1, 4000, 1000); /* 16 blocks */
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    uint64_t loads = loads_of(f);
    check(f, 1000, 1000);
    assert_int_equal(loads_of(f), loads);
    assert_true(cached_of(f) > 3u << 20);
    store_rig_settle(&f->rig);
    uint64_t due_ns = rb_msgstore_home_due(f->rig.home);
    assert_in_range(due_ns - f->rig.now_ns, 1, UINT64_C(5000000000));
    f->rig.now_ns = due_ns;
    store_rig_turn(&f->rig);
    assert_in_range(cached_of(f), 1, 2 * (256u << 10)); /* and the last one, which is not full */
    check(f, 1000, 1000);
    assert_int_equal(loads_of(f), loads);
    for (int i = 0; i < 10 && rb_msgstore_home_due(f->rig.home) == f->rig.now_ns; i++) {
        store_rig_turn(&f->rig); /* gives their memory back */
    }
    assert_int_equal(rb_msgstore_home_due(f->rig.home), UINT64_MAX);
}

/* With headers a message counts for more than it takes; the last one of a block must be found all
 * the same. */
TEST(last_of_a_full_block_is_found)
{
    struct fixture *f = *state;
    static uint8_t payload[4096 - 40 - 7]; /* with its record one page */
    open_store(f, DIRECTORY);
    for (uint64_t seq = 1; seq <= 300; seq++) {
        struct rb_message message = { .seq = seq,
                                      .time_ns = 1000 * seq,
                                      .subject = RB_S("headers"),
                                      .payload = rb_slice_of(payload, sizeof(payload)),
                                      .header_len = 12 };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
    }
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
    for (uint64_t seq = 300; seq > 0; seq--) {
        struct rb_message found;
        assert_int_equal(store_rig_get(&f->rig, f->store, seq, &found), RB_OK);
        assert_int_equal(found.seq, seq);
    }
}

/* A consumer that reads one block after the other must not wait for another turn between them. */
TEST(reads_begin_with_the_flush)
{
    struct fixture *f = *state;
    struct rb_msgstore_wait wait = { 0 };
    struct rb_message found;
    open_store(f, DIRECTORY);
    append_many(f, 1, 100, 1000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
    assert_int_equal(rb_msgstore_get(f->store, 50, &wait, &found), RB_ERR_BUSY);
    assert_true(rb_sim_disk_due(f->rig.disk) == UINT64_MAX);
    rb_msgstore_home_flush(f->rig.home);
    assert_true(rb_sim_disk_due(f->rig.disk) != UINT64_MAX);
    store_rig_settle(&f->rig);
    assert_ptr_equal(f->rig.loaded, &wait);
}

struct gone {
    uint64_t seq, bytes;
    char subject[32];
    uint32_t count;
};

static void note_gone(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject)
{
    struct gone *gone = owner;
    gone->seq = seq;
    gone->bytes = bytes;
    gone->count++;
    snprintf(gone->subject, sizeof(gone->subject), "%.*s", RB_S_ARG(subject));
}

TEST(who_owns_it_hears_what_goes)
{
    struct fixture *f = *state;
    struct gone gone = { 0 };
    struct rb_msgstore_options options = { .owner = &gone, .removed = note_gone };
    assert_int_equal(rb_msgstore_open(f->rig.home, &options, &f->store), RB_OK);
    store_rig_turn(&f->rig);
    append_many(f, 1, 40, 10);
    assert_true(rb_msgstore_remove(f->store, 7, false));
    assert_int_equal(gone.seq, 7);
    assert_int_equal(gone.bytes, 3 + 10 + 16);
    assert_string_equal(gone.subject, "");
    rb_msgstore_want_subjects(f->store, true);
    assert_int_equal(store_rig_purge(f->store, RB_S("s.3"), 0, 1), 3); /* 3, 13, 23 of 3..33 */
    assert_int_equal(gone.seq, 23);
    assert_string_equal(gone.subject, "s.3");
    assert_int_equal(store_rig_purge(f->store, RB_S("*.4"), 20, 0), 2);
    assert_int_equal(rb_msgstore_purge_below(f->store, 100), 34);
    assert_int_equal(gone.count, 40);
    struct rb_msgstore_state s;
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.first_seq, 100);
    assert_int_equal(s.last_seq, 99);
    assert_int_equal(append_one(f, 99, 10), RB_ERR_INVALID); /* used up */
    struct rb_message late = { .seq = 100, .subject = RB_S("x"), .header_len = 5 };
    assert_int_equal(rb_msgstore_append(f->store, &late),
                     RB_ERR_INVALID); /* longer than the payload */
}

TEST(many_small_stores)
{
    struct fixture *f = *state;
    struct rb_msgstore *stores[100];
    char name[32];
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof(name), "small-%d", i);
        open_store(f, name);
        stores[i] = f->store;
        append_many(f, 1, 3, 50);
    }
    for (int i = 0; i < 100; i++) {
        assert_int_equal(rb_msgstore_checkpoint(stores[i], 1, RB_S("")), RB_OK);
    }
    f->rig.checkpoint_count = 0;
    for (int i = 0; i < 100000 && f->rig.checkpoint_count < 100; i++) {
        store_rig_turn(&f->rig);
    }
    assert_int_equal(f->rig.checkpoint_count, 100);
    for (int i = 0; i < 100; i++) {
        store_rig_close(&f->rig, stores[i]);
    }
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof(name), "small-%d", i);
        open_store(f, name);
        check_many(f, 1, 3, 50);
        store_rig_close(&f->rig, f->store);
    }
    f->store = NULL;
}

TEST(budget_refuses_and_nothing_happens)
{
    struct fixture *f = *state;
    open_store(f, NULL);
    append_many(f, 1, 100, 1000);
    f->rig.budget.limit_bytes = f->rig.budget.used_bytes;
    uint64_t seq = 101;
    enum rb_err err;
    while ((err = append_one(f, seq, 1000)) == RB_OK && seq < 10000) {
        seq++;
    }
    assert_int_equal(err, RB_ERR_MEMORY);
    struct rb_msgstore_state s;
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.last_seq, seq - 1);
    f->rig.budget.limit_bytes = 0;
    append_many(f, seq, seq + 100, 1000);
    check_many(f, 1, seq + 100, 1000);
}

TEST(large_messages)
{
    struct fixture *f = *state;
    open_store(f, DIRECTORY);
    for (uint64_t seq = 1; seq <= 60; seq++) {
        assert_int_equal(append_one(f, seq, seq % 2 == 0 ? 70000 : 100), RB_OK);
    }
    uint8_t *body = malloc(RB_MSGSTORE_BYTES_MAX);
    assert_non_null(body);
    memset(body, 'x', RB_MSGSTORE_BYTES_MAX);
    struct rb_message huge = { .seq = 61,
                               .subject = RB_S("huge"),
                               .payload = rb_slice_of(body, RB_MSGSTORE_BYTES_MAX - 4) };
    assert_int_equal(rb_msgstore_append(f->store, &huge), RB_OK);
    huge.seq = 62;
    huge.payload.len++;
    assert_int_equal(rb_msgstore_append(f->store, &huge), RB_ERR_INVALID);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    reopen_store(f);
    for (uint64_t seq = 1; seq <= 60; seq++) {
        check(f, seq, seq % 2 == 0 ? 70000 : 100);
    }
    struct rb_message found;
    assert_int_equal(store_rig_get(&f->rig, f->store, 61, &found), RB_OK);
    assert_int_equal(found.payload.len, RB_MSGSTORE_BYTES_MAX - 4);
    assert_memory_equal(found.payload.ptr, body, RB_MSGSTORE_BYTES_MAX - 4);
    free(body);
}
