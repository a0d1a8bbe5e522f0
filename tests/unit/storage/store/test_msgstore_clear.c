/* test_msgstore_clear.c - all messages of a store go at once, but for the newest few; and
 * a sparse index is built anew. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "msgstore_rig.h"
#include "ringbus/msgstore.h"
#include "ringbus/msgtidy.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

#define MANY 50000u

/* Each message has a subject of its own. */
static void append_own(struct fixture *f, uint64_t from, uint64_t to)
{
    char subject[32];
    for (uint64_t seq = from; seq <= to; seq++) {
        int len = snprintf(subject, sizeof(subject), "s.%llu", (unsigned long long)seq);
        struct rb_message message = { .seq = seq,
                                      .time_ns = seq * 1000,
                                      .subject = rb_slice_of(subject, (size_t)len),
                                      .payload = RB_S("0123456789") };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
    }
}

/* The store has from..to and nothing else, each with its subject and body. */
static void check_whole(struct fixture *f, uint64_t from, uint64_t to)
{
    char subject[32];
    struct rb_msgstore_state s;
    struct rb_msgstore_subject of;
    struct rb_message found;
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.messages, to + 1 - from);
    assert_int_equal(s.subjects, s.messages);
    assert_int_equal(s.first_seq, from);
    assert_int_equal(s.last_seq, to);
    assert_int_equal(s.first_ns, s.messages == 0 ? 0 : from * 1000);
    assert_int_equal(s.last_ns, to * 1000);
    assert_int_equal(rb_msgstore_next(f->store, 1), s.messages == 0 ? 0 : from);
    assert_false(rb_msgstore_subject(f->store, RB_S("s.1"), &of) && from > 1);
    for (uint64_t seq = from; seq <= to; seq += 1 + (to - from) / 100) {
        snprintf(subject, sizeof(subject), "s.%llu", (unsigned long long)seq);
        assert_int_equal(store_rig_get(&f->rig, f->store, seq, &found), RB_OK);
        assert_true(rb_slice_equal(found.subject, rb_slice_text(subject)));
        assert_true(rb_slice_equal(found.payload, RB_S("0123456789")));
        assert_true(rb_msgstore_subject(f->store, rb_slice_text(subject), &of));
        assert_int_equal(of.last_seq, seq);
    }
}

static void settle(struct fixture *f)
{
    for (int i = 0; i < 200; i++) {
        store_rig_turn(&f->rig);
    }
}

static void goes_on(struct fixture *f)
{
    uint64_t removed;
    append_own(f, 1, MANY);
    uint64_t full = f->rig.budget.used_bytes;
    assert_int_equal(rb_msgstore_clear(f->store, 10, &removed), RB_OK);
    assert_int_equal(removed, MANY - 10);
    check_whole(f, MANY - 9, MANY);
    append_own(f, MANY + 1, MANY + 100);
    check_whole(f, MANY - 9, MANY + 100);
    assert_int_equal(rb_msgstore_clear(f->store, 0, &removed), RB_OK);
    assert_int_equal(removed, 110);
    check_whole(f, MANY + 101, MANY + 100);
    settle(f);
    assert_true(f->rig.budget.used_bytes < full / 2);
    append_own(f, MANY + 101, 2 * MANY);
    check_whole(f, MANY + 101, 2 * MANY);
}

TEST(in_memory_it_goes_on)
{
    struct fixture *f = *state;
    open_store(f, NULL);
    goes_on(f);
}

TEST(in_files_it_goes_on_and_is_found_again)
{
    struct fixture *f = *state;
    open_store(f, "stream");
    goes_on(f);
    uint64_t removed;
    for (uint64_t index = 1; index <= 3; index++) { /* both files, then the first one once more */
        assert_int_equal(rb_msgstore_clear(f->store, 1000, &removed), RB_OK);
        append_own(f, (index + 1) * MANY + 1, (index + 2) * MANY);
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, RB_S("")), RB_OK);
        store_rig_cut(&f->rig, true);
        open_store(f, "stream");
        check_whole(f, (index + 1) * MANY + 1 - 1000, (index + 2) * MANY);
    }
}

/* A checkpoint has what was there when it was asked for, though all of it goes before the first page is written. */
TEST(checkpoint_under_way_keeps_what_it_had)
{
    struct fixture *f = *state;
    uint64_t removed;
    open_store(f, "stream");
    append_own(f, 1, MANY);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    append_own(f, MANY + 1, 2 * MANY);
    f->rig.checkpointed = false;
    assert_int_equal(rb_msgstore_checkpoint(f->store, 2, RB_S("")), RB_OK);
    assert_int_equal(rb_msgstore_clear(f->store, 5, &removed), RB_OK);
    append_own(f, 2 * MANY + 1, 2 * MANY + 50);
    assert_int_equal(rb_msgstore_clear(f->store, 3, &removed), RB_OK);
    assert_true(store_rig_until(&f->rig, &f->rig.checkpointed, 10000));
    assert_int_equal(f->rig.checkpoint_err, RB_OK);
    settle(f);
    check_whole(f, 2 * MANY + 48, 2 * MANY + 50);
    store_rig_cut(&f->rig, true);
    open_store(f, "stream");
    check_whole(f, 1, 2 * MANY);
}

/* Giving memory back takes time: no turn does much of it. */
TEST(memory_comes_back_in_parts)
{
    struct fixture *f = *state;
    uint64_t removed;
    open_store(f, NULL);
    append_own(f, 1, 20 * MANY);
    uint64_t before = f->rig.budget.used_bytes, most = 0;
    assert_int_equal(rb_msgstore_clear(f->store, 0, &removed), RB_OK);
    for (int i = 0; i < 200; i++) {
        uint64_t used = f->rig.budget.used_bytes;
        store_rig_turn(&f->rig);
        most = used - f->rig.budget.used_bytes > most ? used - f->rig.budget.used_bytes : most;
    }
    assert_true(f->rig.budget.used_bytes < before / 20);
    assert_in_range(most, 1, before / 8);
}

static uint64_t disk_bytes(struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats.disk_bytes;
}

/* Meanwhile messages come, go and move, before and behind the place of the copying. */
TEST(a_sparse_index_is_built_anew_while_it_changes)
{
    struct fixture *f = *state;
    uint64_t first = MANY / 2 - 4000, last = MANY / 2, moved, turns = 0;
    open_store(f, "stream");
    append_own(f, 1, last);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("")), RB_OK);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, RB_S("")), RB_OK);
    const uint64_t full_bytes = disk_bytes(f);
    for (uint64_t seq = 1; seq < first; seq++) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
    }
    assert_in_range(rb_msgtidy_waste(f->store, &moved), full_bytes / 2, full_bytes);
    for (rb_msgtidy_begin(f->store); rb_msgtidy_works(f->store); turns++) {
        assert_true(turns < 1000);
        store_rig_turn(&f->rig);
        assert_true(rb_msgstore_remove(f->store, first++, false));
        last++;
        append_own(f, last, last);
    }
    assert_true(turns >= 3);
    check_whole(f, first, last);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 3, RB_S("")), RB_OK);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 4, RB_S("")), RB_OK);
    settle(f);
    assert_in_range(disk_bytes(f), 1, full_bytes / 4);
    assert_int_equal(rb_msgtidy_waste(f->store, &moved), 0);
    store_rig_cut(&f->rig, true);
    open_store(f, "stream");
    check_whole(f, first, last);
    assert_int_equal(f->rig.damage_count, 0);
}
