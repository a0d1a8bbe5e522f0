/* test_msgstore_mark.c - what a store knows of its two checkpoints after a restart, and that it is so. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "storage/index/index.h"
#include "storage/store/checkpoint.h"
#include "store_rig.h"
#include "test.h"

#define COUNT 20000u /* subjects: a dozen pages */
#define ROUNDS 150u
#define MOMENTS 16u /* turns that a checkpoint, or an opening, takes */

struct model {
    uint64_t last, live;
    bool gone[COUNT + ROUNDS * 4];
};

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    struct model now, begun, kept; /* as of the checkpoint that was begun, and of the newest */
    uint64_t index;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 5);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    store_rig_close(&f->rig, f->store);
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void append_many(struct fixture *f, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        char text[32];
        uint64_t seq = ++f->now.last;
        int len = sprintf(text, "own.%llu", (unsigned long long)seq);
        struct rb_message message = { .seq = seq,
                                      .time_ns = seq * 1000,
                                      .subject = rb_slice_of(text, (size_t)len),
                                      .payload = RB_S("body") };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
        f->now.live++;
    }
}

static void remove_one(struct fixture *f, uint64_t seq)
{
    if (!f->now.gone[seq]) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
        f->now.gone[seq] = true;
        f->now.live--;
    }
}

static void checkpoint(struct fixture *f)
{
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, ++f->index, RB_S("blob")), RB_OK);
    f->kept = f->now;
}

/* All of it is there, and nothing was damaged. */
static void compare(struct fixture *f)
{
    struct rb_msgstore_state state;
    struct rb_msgstore_entry entry;
    rb_msgstore_state(f->store, &state);
    assert_int_equal(state.messages, f->now.live);
    assert_int_equal(state.last_seq, f->now.last);
    for (uint64_t seq = 1; seq <= f->now.last; seq++) {
        assert_int_equal(rb_msgstore_find(f->store, seq, &entry), !f->now.gone[seq]);
    }
    assert_int_equal(f->rig.damage_count, 0);
}

static void open_again(struct fixture *f)
{
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    compare(f);
}

static uint8_t *byte_of_page(struct fixture *f, const char *name, uint32_t page)
{
    uint64_t size;
    uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, name, &size);
    uint64_t at = CHECKPOINT_PAGES_AT + (uint64_t)page * RB_PAGE_BYTES + 100;
    assert_true(at < size);
    return bytes + at;
}

/* A page of the older file that nothing changed since is not written: what was put there stays. */
TEST(writes_what_changed)
{
    struct fixture *f = *state;
    append_many(f, COUNT);
    checkpoint(f); /* the first one of nothing was 0.ckpt, this is 1.ckpt */
    checkpoint(f);
    append_many(f, 1);
    checkpoint(f);
    store_rig_close(&f->rig, f->store);
    open_again(f);
    uint8_t before = *byte_of_page(f, "stream/0.ckpt", 3);
    *byte_of_page(f, "stream/0.ckpt", 3) = before ^ 1;
    append_many(f, 1);
    checkpoint(f);
    assert_int_equal(*byte_of_page(f, "stream/0.ckpt", 3), before ^ 1);
    *byte_of_page(f, "stream/0.ckpt", 3) = before;
    store_rig_close(&f->rig, f->store);
    open_again(f);
}

/* Killed or cut off at any moment of a checkpoint: the next ones are whole. */
TEST(cut_at_any_moment)
{
    struct fixture *f = *state;
    append_many(f, COUNT);
    checkpoint(f);
    checkpoint(f);
    for (uint32_t round = 0; round < ROUNDS; round++) {
        remove_one(f, 1 + round * 7919u % COUNT);
        append_many(f, 1);
        f->begun = f->now;
        assert_int_equal(rb_msgstore_checkpoint(f->store, ++f->index, RB_S("blob")), RB_OK);
        remove_one(f, 1 + round * 104729u % COUNT);
        for (uint32_t i = 0; i < round % 50; i++) {
            store_rig_turn(&f->rig);
        }
        store_rig_cut(&f->rig, round % 3 == 0);
        assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
        struct rb_slice blob;
        bool done = rb_msgstore_restored(f->store, &blob) == f->index;
        f->now = done ? f->begun : f->kept;
        compare(f);
        for (uint32_t i = 0; i < round % 4; i++) { /* also none: cut again and again */
            remove_one(f, 1 + (round + i) * 611953u % COUNT);
            checkpoint(f);
        }
        f->kept = f->now;
        if (round % 4 > 0) {
            store_rig_close(&f->rig, f->store);
            open_again(f);
        }
    }
}

/* A checkpoint whose end was in a cache is on the disk before the store opens, also when an opening was killed meanwhile. */
TEST_WITH(found_once_is_found_again, NULL, NULL)
{
    uint32_t both = 0;
    for (uint32_t at = 0; at < MOMENTS * MOMENTS * 6; at++) {
        struct store_rig rig;
        struct rb_msgstore *store;
        struct rb_slice blob;
        struct rb_msgstore_options options = { .owner = &rig, .directory = "stream" };
        store_rig_init(&rig, at);
        assert_int_equal(store_rig_open(&rig, "stream", &store), RB_OK);
        assert_int_equal(store_rig_checkpoint(&rig, store, 1, RB_S("a")), RB_OK);
        assert_int_equal(rb_msgstore_checkpoint(store, 2, RB_S("b")), RB_OK);
        for (uint32_t i = 0; i < at / MOMENTS % MOMENTS; i++) {
            store_rig_turn(&rig);
        }
        store_rig_cut(&rig, false);
        assert_int_equal(rb_msgstore_open(rig.home, &options, &store), RB_OK);
        for (uint32_t i = 0; i < at % MOMENTS; i++) {
            store_rig_turn(&rig);
        }
        store_rig_cut(&rig, false);
        assert_int_equal(store_rig_open(&rig, "stream", &store), RB_OK);
        uint64_t found = rb_msgstore_restored(store, &blob);
        store_rig_cut(&rig, true);
        assert_int_equal(store_rig_open(&rig, "stream", &store), RB_OK);
        assert_int_equal(rb_msgstore_restored(store, &blob), found);
        both |= 1u << found;
        store_rig_close(&rig, store);
        store_rig_deinit(&rig);
    }
    assert_int_equal(both, 1u << 1 | 1u << 2);
}
