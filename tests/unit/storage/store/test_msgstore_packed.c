/* test_msgstore_packed.c - stores that compress: the same messages in less room, whatever happens to the files. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/store/packed.h"
#include "store_rig.h"
#include "test.h"

#define DIRECTORY "stream"
#define BODY_MAX 3000000u

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint8_t body[BODY_MAX];
};

static void open_store(struct fixture *f, bool packs)
{
    assert_int_equal(store_rig_open(&f->rig, DIRECTORY, &f->store), RB_OK);
    rb_msgstore_compress(f->store, packs);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 7);
    open_store(f, true);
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

/* Text as applications send it: much of it is the same in each message. */
static struct rb_message message_of(struct fixture *f, uint64_t seq, uint32_t len)
{
    char text[64];
    int text_len = snprintf(text, sizeof(text), "{\"id\":%llu,\"state\":\"delivered\",",
                            (unsigned long long)seq);
    for (uint32_t i = 0; i < len; i++) {
        f->body[i] = (uint8_t)text[i % (uint32_t)text_len];
    }
    return (struct rb_message){ .seq = seq,
                                .time_ns = seq * 1000,
                                .subject = RB_S("orders.new"),
                                .payload = rb_slice_of(f->body, len) };
}

static void append(struct fixture *f, uint64_t from, uint64_t to, uint32_t len)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        struct rb_message message = message_of(f, seq, len);
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
    }
}

static void check(struct fixture *f, uint64_t from, uint64_t to, uint32_t len)
{
    for (uint64_t seq = from; seq <= to; seq++) {
        struct rb_message found;
        enum rb_err err = store_rig_get(&f->rig, f->store, seq, &found);
        if (err != RB_OK) {
            fail_msg("message %llu: %s", (unsigned long long)seq, rb_err_text(err));
        }
        struct rb_message message = message_of(f, seq, len);
        assert_true(rb_slice_equal(found.payload, message.payload));
        assert_int_equal(found.time_ns, message.time_ns);
    }
}

static void checkpoint(struct fixture *f, uint64_t index)
{
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, index, RB_S("")), RB_OK);
}

static void reopen(struct fixture *f, bool power, bool packs)
{
    store_rig_cut(&f->rig, power);
    open_store(f, packs);
}

static uint64_t disk_bytes(struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats.disk_bytes;
}

TEST(less_room)
{
    struct fixture *f = *state;
    append(f, 1, 20000, 400);
    checkpoint(f, 1);
    uint64_t before = disk_bytes(f);
    assert_true(before < 20000 * 400 / 4);
    reopen(f, true, true);
    assert_int_equal(disk_bytes(f), before);
    check(f, 1, 20000, 400);
    append(f, 20001, 20100, 400); /* goes on in the same file */
    checkpoint(f, 2);
    reopen(f, false, true);
    check(f, 19900, 20100, 400);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(any_size)
{
    struct fixture *f = *state;
    static const uint32_t lens[] = { 0, 10, 4000, 5000, 9000, 300000, 2000000, 2900000, 20 };
    for (uint32_t i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
        append(f, i + 1, i + 1, lens[i]);
        if (i % 2 == 0) {
            checkpoint(f, i + 1);
        }
    }
    reopen(f, true, true);
    for (uint32_t i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
        check(f, i + 1, i + 1, lens[i]);
    }
    assert_int_equal(f->rig.damage_count, 0);
}

/* A flipped bit costs its run, and each message of it has its name. */
TEST(damage_stays_in_its_run)
{
    struct fixture *f = *state;
    append(f, 1, 4000, 400);
    checkpoint(f, 1);
    store_rig_close(&f->rig, f->store);
    uint64_t size;
    const char *name = DIRECTORY "/0000000000000001.seg";
    const uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, name, &size);
    const uint8_t *run = memmem(bytes + size / 4, size / 4 * 3, "RBRN", 4);
    assert_non_null(run);
    assert_true(rb_sim_disk_flip(f->rig.disk, name, (uint64_t)(run - bytes) + 100, 4));
    open_store(f, true);
    uint32_t bad = 0, first = 0, last = 0;
    for (uint32_t seq = 1; seq <= 4000; seq++) {
        struct rb_message found;
        enum rb_err err = store_rig_get(&f->rig, f->store, seq, &found);
        assert_true(err == RB_OK || err == RB_ERR_CORRUPT);
        bad += err == RB_ERR_CORRUPT;
        last = err == RB_ERR_CORRUPT ? seq : last;
        first = err == RB_ERR_CORRUPT && first == 0 ? seq : first;
    }
    assert_in_range(bad, 1, (256 << 10) / 400);
    assert_int_equal(bad, last - first + 1);
    store_rig_turn(&f->rig);
    char text[64];
    (void)snprintf(text, sizeof(text), "message %u at", first);
    assert_true(store_rig_damage_named(&f->rig, text));
}

TEST(files_are_scanned)
{
    struct fixture *f = *state;
    append(f, 1, 3000, 400);
    checkpoint(f, 1);
    append(f, 3001, 3001, 700000);
    append(f, 3002, 3010, 400);
    checkpoint(f, 2);
    uint64_t before = disk_bytes(f);
    store_rig_close(&f->rig, f->store);
    assert_true(rb_sim_disk_unlink(f->rig.disk, DIRECTORY "/0.ckpt"));
    assert_true(rb_sim_disk_unlink(f->rig.disk, DIRECTORY "/1.ckpt"));
    open_store(f, true);
    assert_true(store_rig_damage_named(&f->rig, "3010 messages, up to 3010"));
    check(f, 1, 3000, 400);
    check(f, 3001, 3001, 700000);
    check(f, 3002, 3010, 400);
    checkpoint(f, 3);
    assert_in_range(disk_bytes(f), before / 2, before * 2);
    reopen(f, true, true);
    check(f, 1, 3000, 400);
}

/* A run is never written again: an erased message goes with its file, and the others are moved before. */
TEST(erased_bodies_go_with_their_file)
{
    struct fixture *f = *state;
    append(f, 1, 100, 400);
    struct rb_message secret = {
        .seq = 101, .time_ns = 5, .subject = RB_S("a"), .payload = RB_S("<the 5ecret b0dy>")
    };
    assert_int_equal(rb_msgstore_append(f->store, &secret), RB_OK);
    append(f, 102, 200, 400);
    checkpoint(f, 1);
    assert_true(store_rig_on_disk(&f->rig, "<the 5ecret b0dy>"));
    assert_true(rb_msgstore_remove(f->store, 101, true));
    for (uint64_t index = 2; index <= 4; index++) {
        store_rig_settle(&f->rig);
        checkpoint(f, index);
    }
    store_rig_settle(&f->rig);
    assert_false(store_rig_on_disk(&f->rig, "<the 5ecret b0dy>"));
    reopen(f, true, true);
    check(f, 1, 100, 400);
    check(f, 102, 200, 400);
    assert_int_equal(f->rig.damage_count, 0);
}

/* What never was on the disk is overwritten before it goes there. */
TEST(erased_before_it_was_written)
{
    struct fixture *f = *state;
    struct rb_message secret = {
        .seq = 1, .time_ns = 5, .subject = RB_S("a"), .payload = RB_S("<the 5ecret b0dy>")
    };
    assert_int_equal(rb_msgstore_append(f->store, &secret), RB_OK);
    append(f, 2, 100, 400);
    assert_true(rb_msgstore_remove(f->store, 1, true));
    store_rig_turn(&f->rig);
    checkpoint(f, 1);
    assert_false(store_rig_on_disk(&f->rig, "<the 5ecret b0dy>"));
    check(f, 2, 100, 400);
}

/* Files of before stay as they are, and so does their version. */
TEST(turned_on_and_off)
{
    struct fixture *f = *state;
    uint64_t seq = 1;
    for (uint64_t index = 1; index <= 6; index++) {
        rb_msgstore_compress(f->store, index % 2 == 0);
        append(f, seq, seq + 999, 400);
        seq += 1000;
        checkpoint(f, index);
        if (index % 3 == 0) {
            reopen(f, index % 2 == 0, false);
        }
    }
    check(f, 1, 6000, 400);
    assert_int_equal(f->rig.damage_count, 0);
}

static uint8_t version_of(struct fixture *f, const char *name)
{
    const uint8_t *bytes = rb_sim_disk_bytes(f->rig.disk, name, NULL);
    return bytes == NULL ? 0 : bytes[4];
}

/* A server that knows no runs must refuse them, and can read everything else. */
TEST(versions)
{
    struct fixture *f = *state;
    append(f, 1, 100, 400);
    checkpoint(f, 1);
    assert_int_equal(version_of(f, DIRECTORY "/0000000000000001.seg"), 2);
    assert_int_equal(version_of(f, DIRECTORY "/1.ckpt"), 3);
    store_rig_destroy_store(&f->rig, f->store);
    open_store(f, false);
    append(f, 1, 100, 400);
    checkpoint(f, 1);
    assert_int_equal(version_of(f, DIRECTORY "/0000000000000001.seg"), 1);
    assert_int_equal(version_of(f, DIRECTORY "/1.ckpt"), 3);
}

TEST_WITH(runs, NULL, NULL)
{
    enum { BYTES = 5 * 4096 };
    static uint8_t pages[BYTES], packed[BYTES], again[2 * BYTES];
    uint64_t holes;
    for (uint32_t i = 0; i < BYTES; i++) {
        pages[i] = (uint8_t)(i / 100);
    }
    struct rb_slice all = rb_slice_of(pages, BYTES);
    uint32_t len = rb_store_pack(all, 1, 2, 4096, packed);
    assert_int_equal(len, 4096);
    assert_int_equal(rb_store_pack(rb_slice_of(pages, 4096), 1, 2, 4096, again), 0);
    assert_int_equal(rb_store_unpacked_bytes(rb_slice_of(packed, len), 1, 2, 4096, &holes), BYTES);
    assert_int_equal(holes, 4 * 4096);
    rb_store_unpack(rb_slice_of(packed, len), 1, 2, 4096, again, BYTES);
    assert_memory_equal(again, pages, BYTES);
    /* at another place, or with a bit flipped, it is no run */
    assert_int_equal(rb_store_unpacked_bytes(rb_slice_of(packed, len), 1, 2, 8192, &holes), 4096);
    packed[40] ^= 1;
    assert_int_equal(rb_store_unpacked_bytes(rb_slice_of(packed, len), 1, 2, 4096, &holes), 4096);
    rb_store_unpack(rb_slice_of(packed, len), 1, 2, 4096, again, BYTES);
    assert_memory_equal(again, packed, len);
}
