/* test_msgstore_view.c - a view has the store as it was when the view began, whatever happens to the store meanwhile; its files
 * are a store elsewhere. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "msgstore_rig.h"
#include "ringbus/msgview.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

#define PIECE 8192u

struct seen {
    bool viewed, read;
    enum rb_err viewed_err, read_err;
    uint64_t index;
};

static void look(struct store_rig *rig, const struct rb_msgstore_event *event)
{
    struct seen *seen = rig->ctx;
    if (event->kind == RB_MSGSTORE_VIEWED) {
        seen->viewed = true;
        seen->viewed_err = event->err;
        seen->index = event->index;
    } else if (event->kind == RB_MSGSTORE_VIEW_READ) {
        seen->read = true;
        seen->read_err = event->err;
    }
}

static void begin(struct fixture *f, struct seen *seen, uint64_t index, const char *blob)
{
    *seen = (struct seen){ 0 };
    f->rig.on_event = look;
    f->rig.ctx = seen;
    assert_int_equal(rb_msgview_begin(f->store, index, rb_slice_text(blob)), RB_OK);
}

static void wait_for_view(struct fixture *f, struct seen *seen)
{
    assert_true(store_rig_until(&f->rig, &seen->viewed, 10000));
    assert_int_equal(seen->viewed_err, RB_OK);
}

static void copy_file(struct fixture *f, struct seen *seen, uint32_t number)
{
    char name[RB_DISK_NAME_MAX + 1];
    struct rb_msgview_file file = rb_msgview_file(f->store, number);
    assert_int_equal(file.bytes % RB_DISK_ALIGN, 0);
    uint8_t *bytes = calloc(1, file.bytes + PIECE);
    for (uint64_t at = 0; at < file.bytes; at += PIECE) {
        seen->read = false;
        assert_int_equal(rb_msgview_read(f->store, number, at, PIECE), RB_OK);
        assert_int_equal(rb_msgview_read(f->store, number, at, PIECE), RB_ERR_BUSY);
        assert_true(store_rig_until(&f->rig, &seen->read, 10000));
        assert_int_equal(seen->read_err, RB_OK);
        memcpy(bytes + at, rb_msgview_bytes(f->store).ptr, PIECE);
    }
    (void)snprintf(name, sizeof(name), "copy/%s", file.name);
    rb_sim_disk_plant(f->rig.disk, name, bytes, file.bytes);
    free(bytes);
}

static void copy_all(struct fixture *f, struct seen *seen)
{
    assert_true(rb_msgview_files(f->store) > 1);
    for (uint32_t i = 0; i < rb_msgview_files(f->store); i++) {
        copy_file(f, seen, i);
    }
}

static bool has(struct fixture *f, const char *text)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(f->rig.disk, i)) != NULL; i++) {
        if (strstr(name, text) != NULL) {
            return true;
        }
    }
    return false;
}

static void check_copy(struct fixture *f, uint64_t index, const char *blob, uint64_t last)
{
    struct rb_slice found;
    struct rb_msgstore_state state;
    store_rig_close(&f->rig, f->store);
    open_store(f, "copy");
    assert_int_equal(rb_msgstore_restored(f->store, &found), index);
    assert_true(rb_slice_equal(found, rb_slice_text(blob)));
    rb_msgstore_state(f->store, &state);
    assert_int_equal(state.first_seq, 1);
    assert_int_equal(state.last_seq, last);
    assert_int_equal(state.messages, last);
    check_many(f, 1, last, 3000);
    assert_int_equal(f->rig.damage_count, 0);
}

/* The store loses all messages of the view, and checkpoints and merges its files, before the first byte is read. */
TEST(has_the_state_at_its_beginning)
{
    struct fixture *f = *state;
    struct seen seen;
    open_store(f, DIRECTORY);
    append_many(f, 1, 100, 3000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 100, RB_S("old")), RB_OK);
    append_many(f, 101, 150, 3000);
    begin(f, &seen, 150, "view");
    assert_int_equal(rb_msgview_begin(f->store, 150, RB_S("")), RB_ERR_BUSY);
    append_many(f, 151, 200, 3000);
    for (uint64_t seq = 1; seq <= 120; seq++) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
    }
    wait_for_view(f, &seen);
    assert_int_equal(seen.index, 150);
    for (uint64_t seq = 121; seq <= 190; seq++) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
    }
    for (uint64_t index = 200; index < 205; index++) {
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, RB_S("new")), RB_OK);
    }
    store_rig_settle(&f->rig);
    copy_all(f, &seen);
    rb_msgview_end(f->store);
    store_rig_settle(&f->rig);
    assert_int_equal(rb_msgview_files(f->store), 0);
    assert_false(has(f, "view.ckpt"));
    check_many(f, 191, 200, 3000);
    check_copy(f, 150, "view", 150);
}

/* A copy goes on like any store. */
TEST(copy_takes_messages_and_checkpoints)
{
    struct fixture *f = *state;
    struct seen seen;
    open_store(f, DIRECTORY);
    append_many(f, 1, 50, 3000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 50, RB_S("")), RB_OK);
    begin(f, &seen, 50, "view");
    wait_for_view(f, &seen);
    copy_all(f, &seen);
    check_copy(f, 50, "view", 50);
    append_many(f, 51, 90, 3000);
    for (uint64_t index = 90; index < 93; index++) {
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, RB_S("more")), RB_OK);
    }
    store_rig_cut(&f->rig, true);
    open_store(f, "copy");
    check_many(f, 1, 90, 3000);
    assert_int_equal(f->rig.damage_count, 0);
}

/* The next opening removes what is left of a view, and has the newest checkpoint. */
TEST(leaves_nothing_after_a_crash)
{
    struct fixture *f = *state;
    struct seen seen;
    for (uint32_t turns = 0; turns < 40; turns++) {
        char directory[32], view[64];
        (void)snprintf(directory, sizeof(directory), "s%u", turns);
        open_store(f, directory);
        append_many(f, 1, 30, 3000);
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 30, RB_S("old")), RB_OK);
        append_many(f, 31, 60, 3000);
        begin(f, &seen, 60, "view");
        for (uint32_t i = 0; i < turns; i++) {
            store_rig_turn(&f->rig);
        }
        store_rig_cut(&f->rig, turns % 2 == 0);
        open_store(f, directory);
        struct rb_slice blob;
        assert_int_equal(rb_msgstore_restored(f->store, &blob), 30);
        check_many(f, 1, 30, 3000);
        store_rig_settle(&f->rig);
        (void)snprintf(view, sizeof(view), "%s/view.ckpt", directory);
        assert_false(has(f, view));
        assert_int_equal(f->rig.damage_count, 0);
        store_rig_close(&f->rig, f->store);
    }
    f->store = NULL;
}

TEST(ends_at_any_moment)
{
    struct fixture *f = *state;
    struct seen seen;
    open_store(f, DIRECTORY);
    assert_int_equal(rb_msgview_begin(f->store, 0, RB_S("")), RB_ERR_MISSING);
    append_many(f, 1, 30, 3000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 30, RB_S("")), RB_OK);
    for (uint32_t turns = 0; turns < 40; turns++) {
        begin(f, &seen, 30 + turns, "view");
        for (uint32_t i = 0; i < turns; i++) {
            store_rig_turn(&f->rig);
            if (rb_msgview_files(f->store) > 0 && !seen.read) {
                (void)rb_msgview_read(f->store, 1, 0, PIECE);
            }
        }
        rb_msgview_end(f->store);
        rb_msgview_end(f->store);
        store_rig_settle(&f->rig);
        assert_int_equal(rb_msgview_files(f->store), 0);
        assert_false(has(f, "view.ckpt"));
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 30 + turns, RB_S("")), RB_OK);
    }
    check_many(f, 1, 30, 3000);
    begin(f, &seen, 100, "view"); /* closing ends it as well */
    wait_for_view(f, &seen);
    assert_int_equal(rb_msgview_read(f->store, 0, 0, PIECE), RB_OK);
    store_rig_turn(&f->rig);
    store_rig_close(&f->rig, f->store);
    f->store = NULL;
    assert_int_equal(rb_sim_disk_open_count(f->rig.disk), 0);
}

/* A full disk costs the view, not the store. */
TEST(fails_alone)
{
    struct fixture *f = *state;
    struct seen seen;
    open_store(f, DIRECTORY);
    append_many(f, 1, 30, 3000);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 30, RB_S("")), RB_OK);
    begin(f, &seen, 30, "view");
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_WRITE, RB_ERR_SPACE);
    assert_true(store_rig_until(&f->rig, &seen.viewed, 10000));
    assert_int_equal(seen.viewed_err, RB_ERR_SPACE);
    assert_int_equal(rb_msgview_files(f->store), 0);
    store_rig_settle(&f->rig);
    assert_false(rb_msgstore_home_full(f->rig.home));
    assert_false(has(f, "view.ckpt"));
    begin(f, &seen, 30, "view");
    wait_for_view(f, &seen);
    rb_msgview_end(f->store);
    store_rig_settle(&f->rig);
}
