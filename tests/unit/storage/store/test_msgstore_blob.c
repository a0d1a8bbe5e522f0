/* test_msgstore_blob.c - the caller's state in a checkpoint, from a few bytes to more than version 3
 * holds: it comes back whole, is never copied at once, and survives power cuts. */
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "storage/store/checkpoint.h"
#include "msgstore_rig.h"
#include "store_rig.h"
#include "test.h"

TEST_FIXTURE(msgstore_rig_setup, msgstore_rig_teardown);

#define MIB (1u << 20)

/* Each word depends on its place, so that a piece in the wrong place shows. */
static struct rb_slice make_blob(size_t len, uint64_t salt)
{
    uint8_t *bytes = malloc(len + 8);
    assert_non_null(bytes);
    for (size_t at = 0; at < len; at += 8) {
        uint64_t word = (at + salt) * UINT64_C(0x9E3779B97F4A7C15);
        memcpy(bytes + at, &word, 8);
    }
    return rb_slice_of(bytes, len);
}

static void free_blob(struct rb_slice blob)
{
    free((void *)(uintptr_t)blob.ptr);
}

static void expect(const struct fixture *f, uint64_t index, struct rb_slice blob)
{
    struct rb_slice found;
    assert_int_equal(rb_msgstore_restored(f->store, &found), index);
    assert_true(rb_slice_equal(found, blob));
}

static const char *newest_file(struct fixture *f)
{
    static const char *const names[2] = { DIRECTORY "/0.ckpt", DIRECTORY "/1.ckpt" };
    struct checkpoint_header headers[2] = { { 0 }, { 0 } };
    for (int i = 0; i < 2; i++) {
        uint64_t size;
        const uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, names[i], &size);
        if (bytes != NULL) {
            assert_int_equal(
                rb_checkpoint_decode(rb_slice_of(bytes, CHECKPOINT_HEADER_BYTES), &headers[i]),
                RB_OK);
        }
    }
    return names[headers[1].generation > headers[0].generation];
}

static uint16_t newest_version(struct fixture *f)
{
    uint64_t size;
    const uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, newest_file(f), &size);
    return (uint16_t)(bytes[4] | bytes[5] << 8);
}

TEST(every_size_comes_back)
{
    struct fixture *f = *state;
    const size_t sizes[] = { 1, MIB / 2 - 57, MIB, MIB + 1, 3 * MIB + 4095, 5 * MIB, 9 };
    open_store(f, DIRECTORY);
    for (uint64_t i = 1; i <= sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct rb_slice blob = make_blob(sizes[i - 1], i);
        append_many(f, i, i, 100);
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, i, blob), RB_OK);
        reopen_store(f);
        expect(f, i, blob);
        check_many(f, 1, i, 100);
        free_blob(blob);
    }
    assert_int_equal(f->rig.damage_count, 0);
    assert_int_equal(newest_version(f), CHECKPOINT_VERSION);
}

TEST(only_a_long_one_needs_version_4)
{
    struct fixture *f = *state;
    struct rb_slice blob = make_blob(CHECKPOINT_BLOB_SHORT + 1, 0);
    open_store(f, DIRECTORY);
    append_many(f, 1, 3, 100);
    uint64_t before = f->rig.budget.used_bytes;
    f->rig.checkpointed = false;
    assert_int_equal(rb_msgstore_checkpoint(f->store, 1, blob), RB_OK);
    assert_true(f->rig.budget.used_bytes < before + 2 * MIB);
    assert_true(store_rig_until(&f->rig, &f->rig.checkpointed, 100000));
    assert_int_equal(f->rig.checkpoint_err, RB_OK);
    assert_int_equal(newest_version(f), CHECKPOINT_VERSION_MORE);
    reopen_store(f);
    expect(f, 1, blob);

    /* the next checkpoint ends the loan of the restored blob; its memory leaves over several turns */
    assert_int_equal(rb_msgstore_checkpoint(f->store, 2, RB_S("short")), RB_OK);
    (void)store_rig_turn(&f->rig);
    assert_true(f->rig.budget.used_bytes > blob.len);
    for (int turn = 0; turn < 100; turn++) {
        (void)store_rig_turn(&f->rig);
    }
    assert_true(f->rig.budget.used_bytes < before + 2 * MIB);
    assert_int_equal(newest_version(f), CHECKPOINT_VERSION);
    free_blob(blob);
}

TEST(too_long_is_refused)
{
    struct fixture *f = *state;
    open_store(f, DIRECTORY);
    struct rb_slice blob = rb_slice_of(f->body, (size_t)RB_MSGSTORE_BLOB_MAX + 1); /* is not read */
    assert_int_equal(rb_msgstore_checkpoint(f->store, 1, blob), RB_ERR_LIMIT);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("short")), RB_OK);
}

TEST(a_power_cut_leaves_the_old_or_the_new)
{
    struct fixture *f = *state;
    struct rb_slice blobs[2] = { make_blob(2 * MIB + 5, 1), make_blob(3 * MIB + 1, 2) }, found;
    uint64_t index = 2;
    uint32_t cut_count = 0;
    open_store(f, DIRECTORY);
    append_many(f, 1, 3, 100);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, blobs[0]), RB_OK);
    f->rig.checkpointed = false;
    for (uint32_t turns = 0; !f->rig.checkpointed; turns++) {
        assert_int_equal(rb_msgstore_checkpoint(f->store, index + 1, blobs[(index + 1) % 2]),
                         RB_OK);
        (void)store_rig_until(&f->rig, &f->rig.checkpointed, turns);
        store_rig_cut(&f->rig, true);
        open_store(f, DIRECTORY);
        uint64_t restored = rb_msgstore_restored(f->store, &found);
        assert_in_range(restored, index + f->rig.checkpointed, index + 1);
        cut_count += restored == index;
        index = restored;
        assert_true(rb_slice_equal(found, blobs[index % 2]));
        check_many(f, 1, 3, 100);
    }
    assert_true(cut_count > 5); /* one for each piece, at least */
    free_blob(blobs[0]);
    free_blob(blobs[1]);
}

TEST(damage_in_any_piece_is_found)
{
    struct fixture *f = *state;
    struct rb_slice older = make_blob(2 * MIB, 1), newer = make_blob(3 * MIB, 2);
    open_store(f, DIRECTORY);
    append_many(f, 1, 3, 100);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, older), RB_OK);
    for (uint32_t back = 8192; back < newer.len; back += MIB) {
        uint64_t size;
        uint32_t damage_count = f->rig.damage_count;
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 2, newer), RB_OK);
        store_rig_close(&f->rig, f->store);
        assert_non_null(rb_sim_disk_bytes(f->rig.disk, newest_file(f), &size));
        assert_true(rb_sim_disk_flip(f->rig.disk, newest_file(f), size - back, 1));
        open_store(f, DIRECTORY);
        store_rig_settle(&f->rig);
        expect(f, 1, older);
        assert_true(f->rig.damage_count > damage_count);
    }
    free_blob(older);
    free_blob(newer);
}
