/* test_msgstore_sparse.c - checkpoints with packed pages: their size, changes of form, crashes and damage. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "ringbus/msgtidy.h"
#include "ringbus/msgview.h"
#include "ringbus/msgwipe.h"
#include "storage/store/checkpoint.h"
#include "store_rig.h"
#include "test.h"

#define KEYS 12000u /* eight pages */

static const char *const files[] = { "s/0.ckpt", "s/1.ckpt" };

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint64_t last;
};

/* Pages leave memory as soon as they may. */
static int setup(void **state)
{
    struct fixture *const f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 3);
    f->rig.options.index_bytes = 1;
    rb_msgstore_home_destroy(f->rig.home);
    store_rig_home(&f->rig);
    assert_int_equal(store_rig_open(&f->rig, "s", &f->store), RB_OK);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *const f = *state;
    store_rig_close(&f->rig, f->store);
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static struct rb_slice key_of(uint64_t seq, char out[32])
{
    return rb_slice_of(out, (size_t)snprintf(out, 32, "key.%u", (unsigned)seq));
}

static void put_keys(struct fixture *f, uint32_t count)
{
    for (; count > 0; count--) {
        char text[32];
        const uint64_t seq = ++f->last;
        const struct rb_message message = {
            .seq = seq, .time_ns = seq * 1000, .subject = key_of(seq, text), .payload = RB_S("v")
        };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
    }
}

static void save(struct fixture *f, enum rb_msgtidy_form form, uint32_t count)
{
    rb_msgtidy_set_form(f->store, form);
    for (; count > 0; count--) {
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, f->last, RB_S("blob")), RB_OK);
        store_rig_settle(&f->rig);
    }
}

static void begin_tidy(struct fixture *f)
{
    rb_msgtidy_set_form(f->store, RB_MSGTIDY_PACKED);
    rb_msgtidy_begin(f->store);
}

static void expect_keys(struct fixture *f)
{
    for (uint64_t seq = 1; seq <= f->last; seq += 997) {
        char text[32];
        struct rb_message found;
        assert_int_equal(store_rig_get(&f->rig, f->store, seq, &found), RB_OK);
        assert_true(rb_slice_equal(found.subject, key_of(seq, text)));
    }
}

static void restart(struct fixture *f, bool power)
{
    store_rig_cut(&f->rig, power);
    assert_int_equal(store_rig_open(&f->rig, "s", &f->store), RB_OK);
    expect_keys(f);
}

/* The blocks of both files that have more than zeroes. */
static uint64_t written_bytes(const struct fixture *f)
{
    static const uint8_t zeroes[RB_DISK_ALIGN];
    uint64_t sum = 0, size;
    for (int i = 0; i < 2; i++) {
        const uint8_t *const bytes = rb_sim_disk_bytes(f->rig.disk, files[i], &size);
        for (uint64_t at = 0; at < size; at += RB_DISK_ALIGN) {
            sum += memcmp(bytes + at, zeroes, RB_DISK_ALIGN) != 0 ? RB_DISK_ALIGN : 0;
        }
    }
    return sum;
}

static uint64_t counted_bytes(const struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats.disk_bytes;
}

static struct checkpoint_header header_of(const struct fixture *f, const char *name)
{
    struct checkpoint_header header;
    const uint8_t *const bytes = rb_sim_disk_bytes(f->rig.disk, name, NULL);
    assert_int_equal(rb_checkpoint_decode(rb_slice_of(bytes, CHECKPOINT_HEADER_BYTES), &header),
                     RB_OK);
    return header;
}

static void damage_newest(const struct fixture *f, uint32_t page)
{
    const int newest = header_of(f, files[1]).generation > header_of(f, files[0]).generation;
    assert_true(
        rb_sim_disk_flip(f->rig.disk, files[newest], rb_checkpoint_page_at(page) + 12, 0x55));
}

/* As release 0.4.0 reads it. */
static void expect_plain(const struct fixture *f, const char *name)
{
    const struct checkpoint_header header = header_of(f, name);
    const uint8_t *const bytes = rb_sim_disk_bytes(f->rig.disk, name, NULL);
    struct rb_reader table =
        rb_reader_over(rb_slice_of(bytes + header.table_offset, header.table_bytes));
    assert_false(header.sparse);
    for (uint32_t i = 0; i < header.page_count; i++) {
        const struct rb_slice page =
            rb_slice_of(bytes + rb_checkpoint_page_at(i), rb_read_u32(&table));
        assert_int_equal(rb_read_u32(&table), 0);
        assert_int_equal(rb_read_u64(&table), rb_checkpoint_page_checksum(header.seed, i, page));
    }
}

TEST_WITH(any_page_comes_back, NULL, NULL)
{
    static uint8_t page[RB_PAGE_BYTES], copy[RB_PAGE_BYTES], scratch[RB_PAGE_BYTES];
    for (uint32_t round = 0; round < 64; round++) {
        const bool random = round % 2 == 0;
        const uint32_t len = RB_PAGE_BYTES - round / 2 * 1024;
        for (uint32_t i = 0; i < RB_PAGE_BYTES; i++) {
            const uint64_t byte = random || i % 4096 < 300 ? rb_mix64(i + round) : i % 8;
            page[i] = (uint8_t)(i >= len ? 0 : i % 4096 == 0 ? round / 2 : byte);
        }
        memcpy(copy, page, sizeof(page));
        const uint32_t packed = rb_checkpoint_pack(page, len, scratch);
        assert_int_equal(packed == len, random);
        assert_false(rb_checkpoint_unpack(page, packed - 1, len, scratch));
        assert_true(rb_checkpoint_unpack(page, packed, len, scratch));
        assert_int_equal(memcmp(page, copy, len), 0);
    }
}

TEST(a_small_store_has_three_blocks_in_each_file)
{
    struct fixture *const f = *state;
    put_keys(f, 8);
    save(f, RB_MSGTIDY_PLAIN, 2);
    save(f, RB_MSGTIDY_FAST, 2);
    assert_int_equal(counted_bytes(f), (2 * 3 + 1) * RB_DISK_ALIGN);
    restart(f, true);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(a_tidy_packs_what_was_written_fast)
{
    struct fixture *const f = *state;
    for (int round = 0; round < 2; round++) {
        uint64_t moved_bytes;
        put_keys(f, KEYS);
        save(f, RB_MSGTIDY_FAST, 2);
        assert_int_equal(rb_msgtidy_waste(f->store, &moved_bytes), 0);
        restart(f, true);
        const uint64_t fast_bytes = counted_bytes(f);
        assert_true(rb_msgtidy_waste(f->store, &moved_bytes) > 50 * KEYS);
        begin_tidy(f);
        save(f, RB_MSGTIDY_PACKED, 2);
        assert_in_range(written_bytes(f), 1, 9 * f->last);
        const uint64_t packed_bytes = counted_bytes(f);
        assert_in_range(packed_bytes, written_bytes(f), fast_bytes - 70 * KEYS);
        restart(f, true);
        assert_int_equal(counted_bytes(f), packed_bytes);
        assert_int_equal(rb_msgtidy_waste(f->store, &moved_bytes), 0);
    }
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(a_view_and_the_way_back_are_plain)
{
    struct fixture *const f = *state;
    put_keys(f, KEYS);
    save(f, RB_MSGTIDY_PACKED, 2);
    assert_int_equal(rb_msgview_begin(f->store, f->last, RB_S("blob")), RB_OK);
    store_rig_settle(&f->rig);
    expect_plain(f, "s/view.ckpt");
    for (int i = 0; i < 2; i++) {
        restart(f, true);
        save(f, RB_MSGTIDY_PLAIN, 1);
    }
    expect_plain(f, files[0]);
    expect_plain(f, files[1]);
}

TEST(a_crash_at_any_moment_of_a_change_of_form)
{
    struct fixture *const f = *state;
    put_keys(f, KEYS / 2);
    for (uint32_t round = 0; round < 80; round++) {
        const bool packs = round % 2 == 0;
        save(f, packs ? RB_MSGTIDY_PLAIN : RB_MSGTIDY_PACKED, 2);
        begin_tidy(f);
        rb_msgtidy_set_form(f->store, packs ? RB_MSGTIDY_PACKED : RB_MSGTIDY_PLAIN);
        assert_int_equal(rb_msgstore_checkpoint(f->store, f->last, RB_S("blob")), RB_OK);
        for (uint32_t i = 0; i < round / 2; i++) {
            store_rig_turn(&f->rig);
        }
        restart(f, round % 3 != 0);
        save(f, round % 5 < 2 ? RB_MSGTIDY_PLAIN : RB_MSGTIDY_FAST, 1);
        restart(f, true);
        assert_int_equal(f->rig.damage_count, 0);
    }
}

TEST(a_plain_file_gives_what_the_packed_one_has_lost)
{
    struct fixture *const f = *state;
    put_keys(f, KEYS);
    save(f, RB_MSGTIDY_PLAIN, 2);
    begin_tidy(f);
    save(f, RB_MSGTIDY_PACKED, 1);
    damage_newest(f, 3);
    expect_keys(f);
    store_rig_settle(&f->rig);
    assert_true(store_rig_damage_named(&f->rig, "page 3 of the index is damaged"));
}

TEST(the_only_good_copy_is_not_cut)
{
    struct fixture *const f = *state;
    put_keys(f, KEYS);
    save(f, RB_MSGTIDY_FAST, 2);
    damage_newest(f, 3);
    begin_tidy(f);
    save(f, RB_MSGTIDY_PACKED, 2);
    assert_true(store_rig_damage_named(&f->rig, "page 3 of the index is damaged"));
    assert_false(f->rig.lost);
    restart(f, true);
}

TEST(a_wipe_leaves_nothing_behind_packed_pages)
{
    struct fixture *const f = *state;
    const struct rb_message secret = { .seq = ++f->last, .subject = RB_S("confidential") };
    assert_int_equal(rb_msgstore_append(f->store, &secret), RB_OK);
    put_keys(f, KEYS);
    save(f, RB_MSGTIDY_FAST, 2);
    assert_true(rb_msgstore_remove(f->store, 1, true));
    rb_msgwipe_begin(f->store);
    save(f, RB_MSGTIDY_PACKED, 8);
    assert_int_equal(rb_msgwipe_state(f->store), RB_MSGWIPE_NONE);
    assert_false(store_rig_on_disk(&f->rig, "onfidential"));
    assert_in_range(written_bytes(f), 1, 9 * KEYS);
}
