/* test_msgstore_index.c - an index with less memory than pages: they leave, come back, are damaged, are lost. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "ringbus/msgstore.h"
#include "storage/index/index.h"
#include "storage/store/checkpoint.h"
#include "store_rig.h"
#include "test.h"

#define COUNT 30000u
#define LIMIT (6 * RB_PAGE_BYTES)
/* What is there for the moment: pages of one call, huge ones not used yet, tables. */
#define SLACK (3u << 20)

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 11);
    f->rig.options.index_bytes = LIMIT;
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    if (f->store != NULL) {
        store_rig_close(&f->rig, f->store);
    }
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

/* Message `seq` has a subject of its own, spread over the whole tree. */
static struct rb_slice subject_of(uint64_t seq, char *out)
{
    int len = sprintf(out, "own.%llu.%llu", (unsigned long long)(seq * 7919 % 997),
                      (unsigned long long)seq);
    return rb_slice_of(out, (size_t)len);
}

static enum rb_err append(struct fixture *f, uint64_t seq)
{
    char text[64];
    struct rb_message message = {
        .seq = seq, .time_ns = seq * 1000, .subject = subject_of(seq, text), .payload = RB_S("body")
    };
    return rb_msgstore_append(f->store, &message);
}

static void append_many(struct fixture *f, uint64_t from, uint64_t to)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        assert_int_equal(append(f, seq), RB_OK);
    }
}

static void checkpoint(struct fixture *f, uint64_t index)
{
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, RB_S("blob")), RB_OK);
}

static struct rb_msgstore_home_stats stats_of(struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats;
}

/* Fills the store, and lets its pages go. */
static void fill(struct fixture *f)
{
    append_many(f, 1, COUNT);
    checkpoint(f, 1);
    checkpoint(f, 2);
    store_rig_settle(&f->rig);
    assert_true(stats_of(f).index_drops > 8);
    assert_true(stats_of(f).index_bytes < LIMIT + SLACK);
}

static void check_message(struct fixture *f, uint64_t seq)
{
    char text[64];
    uint8_t name[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_msgstore_subject subject;
    struct rb_msgstore_entry entry;
    assert_true(rb_msgstore_subject(f->store, subject_of(seq, text), &subject));
    assert_int_equal(subject.last_seq, seq);
    assert_true(rb_msgstore_find(f->store, seq, &entry));
    assert_int_equal(entry.time_ns, seq * 1000);
    assert_true(rb_slice_equal(rb_msgstore_subject_of(f->store, seq, name), subject_of(seq, text)));
}

/* Whatever is asked for is answered as if all of it were there, and a question about everything does not bring everything back. */
TEST(pages_leave_and_come_back)
{
    struct fixture *f = *state;
    fill(f);
    for (uint64_t seq = 1; seq <= COUNT; seq += 977) {
        check_message(f, seq);
    }
    assert_true(stats_of(f).index_loads > 0);
    struct rb_slice odd = RB_S("own.*.*");
    assert_int_equal(rb_msgstore_subject_count(f->store, odd), COUNT);
    assert_int_equal(rb_msgstore_count(f->store, &odd, 1, COUNT / 2 + 1), COUNT / 2);
    assert_true(stats_of(f).index_bytes < LIMIT + SLACK);
    struct rb_msgstore_subjects at = { 0 };
    struct rb_msgstore_subject subject;
    uint32_t seen = 0;
    while (rb_msgstore_walk_subjects(f->store, RB_S(">"), &at, NULL, &subject) ==
           RB_MSGSTORE_FOUND) {
        seen++;
    }
    assert_int_equal(seen, COUNT);
    assert_true(stats_of(f).index_bytes < LIMIT + SLACK);
    assert_int_equal(f->rig.damage_count, 0);
}

static uint64_t sequence_in(struct rb_slice subject)
{
    char text[64];
    (void)snprintf(text, sizeof(text), "%.*s", (int)subject.len, (const char *)subject.ptr);
    return strtoull(strrchr(text, '.') + 1, NULL, 10);
}

/* Lists all subjects in slices, and checks each. `changes`: between slices the odd ones go, and new ones come. Returns how
 * many of the even ones it has seen. */
static uint32_t list_in_slices(struct fixture *f, bool changes)
{
    struct rb_msgstore_subjects at = { 0 };
    struct rb_msgstore_subject some[64];
    uint8_t names[RB_MSGSTORE_NAMES_BYTES];
    uint32_t seen = 0, count;
    uint64_t removed = 1;
    for (enum rb_msgstore_walk walk = RB_MSGSTORE_FOUND; walk != RB_MSGSTORE_END;) {
        uint32_t steps = 2000;
        walk = rb_msgstore_list_subjects(f->store, RB_S("own.*.*"), &at, &steps, some, 64, &count,
                                         names);
        for (uint32_t i = 0; i < count; i++) {
            assert_int_equal(some[i].last_seq, sequence_in(some[i].subject));
            assert_true(some[i].last_seq % 2 == 0 || some[i].last_seq >= removed);
            seen += some[i].last_seq % 2 == 0 && some[i].last_seq <= COUNT;
        }
        for (uint32_t i = 0; changes && i < 20 && removed < COUNT; i++, removed += 2) {
            assert_true(rb_msgstore_remove(f->store, removed, false));
            assert_int_equal(append(f, COUNT + removed), RB_OK);
        }
        if (changes && removed % 2000 == 1 && removed < COUNT) {
            checkpoint(f, 2 + removed); /* so that changed pages leave again */
            checkpoint(f, 3 + removed);
        }
    }
    return seen;
}

TEST(a_long_walk_reads_pages_in_their_order)
{
    struct fixture *f = *state;
    fill(f);
    const uint64_t before = stats_of(f).index_loads;
    assert_int_equal(rb_msgstore_subject_count(f->store, RB_S("own.*.*")),
                     COUNT); /* not in slices */
    const uint64_t plain_loads = stats_of(f).index_loads - before;
    assert_int_equal(list_in_slices(f, false), COUNT / 2);
    assert_in_range(stats_of(f).index_loads - before - plain_loads, 1, plain_loads / 10);
}

TEST(blocks_that_were_read_ahead_follow_changes)
{
    struct fixture *f = *state;
    fill(f);
    assert_int_equal(list_in_slices(f, true), COUNT / 2);
}

/* One question brings back all of a small index, and the next one walks over it: nothing may leave under its feet. */
TEST(a_small_index_leaves_too)
{
    struct fixture *f = *state;
    struct rb_slice all = RB_S("own.*.*");
    struct rb_msgstore *other;
    struct rb_message changed = { .seq = 1, .subject = RB_S("a") };
    f->rig.options.index_bytes = 1;
    store_rig_close(&f->rig, f->store);
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    append_many(f, 1, 50);
    checkpoint(f, 1);
    store_rig_close(&f->rig, f->store);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    store_rig_settle(&f->rig);
    assert_int_equal(stats_of(f).index_bytes, 0);
    assert_int_equal(store_rig_open(&f->rig, "other", &other), RB_OK);
    assert_int_equal(rb_msgstore_append(other, &changed), RB_OK); /* the limit is never kept */
    for (int round = 0; round < 5; round++) {
        store_rig_settle(&f->rig);
        assert_int_equal(stats_of(f).index_bytes, RB_PAGE_BYTES);
        check_message(f, 7);
        assert_int_equal(rb_msgstore_count(f->store, &all, 1, 20), 31);
        assert_int_equal(rb_msgstore_subject_count(f->store, all), 50);
    }
    store_rig_close(&f->rig, other);
}

/* Changes reach pages that are away, and checkpoints have them. */
TEST(away_pages_change)
{
    struct fixture *f = *state;
    fill(f);
    for (uint64_t seq = 1; seq <= COUNT; seq += 3) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
    }
    append_many(f, COUNT + 1, COUNT + 1000);
    checkpoint(f, 3);
    checkpoint(f, 4);
    store_rig_close(&f->rig, f->store);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    struct rb_msgstore_state s;
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.messages, COUNT - COUNT / 3 + 1000);
    struct rb_msgstore_entry entry;
    for (uint64_t seq = 1; seq <= COUNT; seq += 500) {
        if (seq % 3 == 1) {
            assert_false(rb_msgstore_find(f->store, seq, &entry));
        } else {
            check_message(f, seq);
        }
    }
    assert_int_equal(f->rig.damage_count, 0);
}

/* ---- changed pages, while memory is short ---- */

static void crowd(struct fixture *f)
{
    store_rig_close(&f->rig, f->store);
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_crowd(&f->rig);
    store_rig_home(&f->rig);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    fill(f);
}

/* Changes every page, without a turn. Returns the most memory that the index took. */
static uint64_t remove_thirds(struct fixture *f, uint64_t first)
{
    uint64_t most = 0;
    for (uint64_t seq = first; seq <= COUNT; seq += 3) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
        most = rb_max(most, stats_of(f).index_bytes);
    }
    return most;
}

static void expect_without_first_third(struct fixture *f)
{
    struct rb_msgstore_entry entry;
    store_rig_cut(&f->rig, true);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    for (uint64_t seq = 1; seq <= COUNT; seq += 50) {
        if (seq % 3 == 1) {
            assert_false(rb_msgstore_find(f->store, seq, &entry));
        } else {
            check_message(f, seq);
        }
    }
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(changed_pages_are_spilled_until_the_checkpoints_have_them)
{
    struct fixture *f = *state;
    crowd(f);
    assert_in_range(remove_thirds(f, 1), 0, 3 * LIMIT);
    assert_true(rb_msgstore_home_spills(f->rig.home));
    checkpoint(f, 3);
    checkpoint(f, 4);
    assert_false(rb_msgstore_home_spills(f->rig.home));
    expect_without_first_third(f);
}

TEST(a_checkpoint_has_spilled_pages_as_they_were_at_its_start)
{
    struct fixture *f = *state;
    crowd(f);
    (void)remove_thirds(f, 1);
    f->rig.checkpointed = false;
    assert_int_equal(rb_msgstore_checkpoint(f->store, 3, RB_S("")), RB_OK);
    assert_in_range(remove_thirds(f, 2), 0, 3 * LIMIT);
    assert_true(store_rig_until(&f->rig, &f->rig.checkpointed, 100000));
    assert_int_equal(f->rig.checkpoint_err, RB_OK);
    expect_without_first_third(f);
}

TEST(changed_pages_stay_in_memory_if_the_scratch_file_fails)
{
    struct fixture *f = *state;
    crowd(f);
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_WRITE, RB_ERR_SPACE);
    assert_true(remove_thirds(f, 1) > 3 * LIMIT);
    checkpoint(f, 3);
    expect_without_first_third(f);
}

TEST(a_damaged_scratch_file_spoils_no_checkpoint)
{
    static uint8_t zeroes[RB_PAGE_BYTES];
    struct fixture *f = *state;
    crowd(f);
    (void)remove_thirds(f, 1);
    checkpoint(f, 3);
    (void)remove_thirds(f, 2);
    for (uint32_t block = 0; block < 100; block++) {
        assert_int_equal(rb_disk_scratch(f->rig.disk, RB_DISK_WRITE, block, zeroes, RB_PAGE_BYTES),
                         RB_OK);
    }
    assert_int_not_equal(store_rig_checkpoint(&f->rig, f->store, 4, RB_S("")), RB_OK);
    f->rig.damage_count = 0;
    expect_without_first_third(f);
}

/* An index is opened within its memory, and the first checkpoint after that writes what never came into it. */
TEST(opens_within_its_memory)
{
    struct fixture *f = *state;
    fill(f);
    for (int round = 0; round < 3; round++) {
        store_rig_close(&f->rig, f->store);
        assert_int_equal(stats_of(f).index_bytes, 0);
        assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
        assert_true(stats_of(f).index_bytes < LIMIT + SLACK);
        check_message(f, 1 + (uint64_t)round);
        append_many(f, COUNT + 1 + (uint64_t)round, COUNT + 1 + (uint64_t)round);
        checkpoint(f, 10 + (uint64_t)round);
        assert_true(stats_of(f).index_bytes < LIMIT + SLACK);
    }
    struct rb_slice all = RB_S("own.*.*");
    assert_int_equal(rb_msgstore_count(f->store, &all, 1, 0), COUNT + 3);
    assert_int_equal(f->rig.damage_count, 0);
}

/* Turns a bit in every page of a checkpoint; twice: it is as it was. */
static void spoil(struct fixture *f, const char *name)
{
    uint64_t size = 0;
    assert_non_null(rb_sim_disk_bytes(f->rig.disk, name, &size));
    for (uint64_t at = CHECKPOINT_PAGES_AT + 4000; at < size; at += RB_PAGE_BYTES) {
        rb_sim_disk_flip(f->rig.disk, name, at, 1);
    }
}

/* One copy is bad: the other serves, the damage is named, and the next checkpoints make it good. */
TEST(a_bad_copy_is_replaced)
{
    struct fixture *f = *state;
    fill(f);
    spoil(f, "stream/0.ckpt"); /* the newest */
    for (uint64_t seq = 1; seq <= COUNT; seq += 101) {
        check_message(f, seq);
    }
    store_rig_settle(&f->rig);
    assert_true(f->rig.damage_count > 0);
    assert_non_null(strstr(f->rig.damages[0], "stream/0.ckpt: page "));
    assert_false(f->rig.lost);
    checkpoint(f, 3);
    checkpoint(f, 4);
    f->rig.damage_count = 0;
    store_rig_close(&f->rig, f->store);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    assert_int_equal(f->rig.damage_count, 0);
    check_message(f, COUNT / 2);
}

/* Both are bad: the store is lost with a reason, others go on, and what is on disk stays as it was. */
TEST(a_lost_page_ends_one_store)
{
    struct fixture *f = *state;
    struct rb_msgstore *other;
    struct rb_msgstore_state s;
    struct rb_message message;
    assert_int_equal(store_rig_open(&f->rig, "other", &other), RB_OK);
    fill(f);
    spoil(f, "stream/0.ckpt");
    spoil(f, "stream/1.ckpt");
    uint64_t seq = 1;
    struct rb_msgstore_entry entry;
    while (rb_msgstore_find(f->store, seq, &entry)) {
        seq += 101;
        assert_true(seq < COUNT);
    }
    assert_true(rb_msgstore_lost(f->store));
    assert_int_equal(append(f, COUNT + 1), RB_ERR_IO);
    assert_int_equal(rb_msgstore_get(f->store, 1, NULL, &message), RB_ERR_CORRUPT);
    assert_false(rb_msgstore_remove(f->store, 1, false));
    assert_int_equal(store_rig_purge(f->store, RB_S(">"), 0, 0), 0);
    assert_int_equal(rb_msgstore_checkpoint(f->store, 9, RB_S("")), RB_ERR_IO);
    store_rig_settle(&f->rig);
    assert_true(f->rig.lost);
    assert_non_null(strstr(f->rig.damages[f->rig.damage_count - 1], "cannot be had again"));
    struct rb_message fine = { .seq = 1, .subject = RB_S("a"), .payload = RB_S("b") };
    assert_int_equal(rb_msgstore_append(other, &fine), RB_OK);
    assert_int_equal(store_rig_checkpoint(&f->rig, other, 1, RB_S("")), RB_OK);
    store_rig_close(&f->rig, other);
    store_rig_close(&f->rig, f->store);
    spoil(f, "stream/0.ckpt");
    spoil(f, "stream/1.ckpt");
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    rb_msgstore_state(f->store, &s);
    assert_int_equal(s.messages, COUNT);
    check_message(f, seq);
}

/* A checkpoint that is being written when the index is lost ends with an error. */
TEST(a_lost_page_ends_a_checkpoint)
{
    struct fixture *f = *state;
    struct rb_msgstore_entry entry;
    fill(f);
    append_many(f, COUNT + 1, COUNT + 10);
    spoil(f, "stream/0.ckpt");
    spoil(f, "stream/1.ckpt");
    f->rig.checkpointed = false;
    assert_int_equal(rb_msgstore_checkpoint(f->store, 3, RB_S("")), RB_OK);
    for (uint64_t seq = 1; seq < COUNT && rb_msgstore_find(f->store, seq, &entry); seq += 101) {
    }
    assert_true(rb_msgstore_lost(f->store));
    assert_true(store_rig_until(&f->rig, &f->rig.checkpointed, 10000));
    assert_int_equal(f->rig.checkpoint_err, RB_ERR_IO);
    assert_true(store_rig_until(&f->rig, &f->rig.lost, 10));
}
