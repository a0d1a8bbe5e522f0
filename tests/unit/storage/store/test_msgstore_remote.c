/* test_msgstore_remote.c - the index of a long store whose messages are in a bucket: its size, its opening, and damage. */
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "ringbus/msgremote.h"
#include "ringbus/msgtidy.h"
#include "ringbus/msgview.h"
#include "storage/store/checkpoint.h"
#include "store_rig.h"
#include "test.h"

#define MESSAGES 200000u /* 60 pages, of which an opening keeps the last 16 */
#define SUBJECTS 20u
#define OLD_PAGE 20u

static const char *const files[] = { "s/0.ckpt", "s/1.ckpt" };

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
};

static void save(struct fixture *f, uint32_t count)
{
    rb_msgtidy_set_form(f->store, RB_MSGTIDY_PACKED);
    for (; count > 0; count--) {
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("blob")), RB_OK);
        store_rig_settle(&f->rig);
    }
}

static void restart(struct fixture *f)
{
    store_rig_cut(&f->rig, true);
    assert_int_equal(store_rig_open(&f->rig, "s", &f->store), RB_OK);
}

static int setup(void **state)
{
    struct fixture *const f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 3);
    f->rig.options.index_bytes = 1;
    restart(f);
    for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
        const char subject[] = { (char)('a' + seq % SUBJECTS) };
        const struct rb_message message = { .seq = seq,
                                            .time_ns = seq * 1000,
                                            .subject = rb_slice_of(subject, 1) };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
    }
    store_rig_settle(&f->rig);
    while (rb_msgremote_evict(f->store, &(struct rb_msgremote_limits){ .through_seq = MESSAGES })) {
    }
    assert_int_equal(rb_msgremote_local_bytes(f->store), 0);
    save(f, 2);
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

static struct rb_msgstore_home_stats stats_of(const struct fixture *f)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(f->rig.home, &stats);
    return stats;
}

static const char *newest_file(const struct fixture *f)
{
    struct checkpoint_header headers[2];
    for (int i = 0; i < 2; i++) {
        const uint8_t *const bytes = rb_sim_disk_bytes(f->rig.disk, files[i], NULL);
        assert_int_equal(
            rb_checkpoint_decode(rb_slice_of(bytes, CHECKPOINT_HEADER_BYTES), &headers[i]), RB_OK);
    }
    return files[headers[1].generation > headers[0].generation];
}

static void damage(const struct fixture *f, const char *file, uint32_t page)
{
    assert_true(rb_sim_disk_flip(f->rig.disk, file, rb_checkpoint_page_at(page) + 12, 0x55));
}

/* Reads each block of the table. */
static bool finds_all(struct fixture *f)
{
    bool found = true;
    for (uint64_t seq = 1; seq <= MESSAGES && found; seq += 250) {
        struct rb_msgstore_entry entry;
        found = rb_msgstore_find(f->store, seq, &entry) && entry.time_ns == seq * 1000;
    }
    store_rig_turn(&f->rig);
    store_rig_settle(&f->rig);
    return found;
}

TEST(an_old_page_is_read_and_repaired_when_it_is_needed)
{
    struct fixture *const f = *state;
    for (int round = 0; round < 2; round++) { /* the flags of unread pages outlast checkpoints */
        restart(f);
        save(f, 3);
    }
    damage(f, newest_file(f), OLD_PAGE);
    restart(f);
    assert_int_equal(f->rig.damage_count, 0);
    assert_true(finds_all(f));
    assert_true(store_rig_damage_named(&f->rig, "page 20 of the index is damaged"));
    save(f, 2);
    f->rig.damage_count = 0;
    f->rig.options.inspects = true;
    restart(f);
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(an_inspection_reads_every_page)
{
    struct fixture *const f = *state;
    damage(f, newest_file(f), OLD_PAGE);
    f->rig.options.inspects = true;
    restart(f);
    assert_true(store_rig_damage_named(&f->rig, "a page of its index is damaged"));
}

TEST(an_opening_reads_a_page_that_only_one_file_has)
{
    struct fixture *const f = *state;
    for (uint64_t seq = 2; seq <= MESSAGES; seq += 250) {
        assert_true(rb_msgstore_remove(f->store, seq, false));
    }
    save(f, 1);
    damage(f, newest_file(f), OLD_PAGE);
    restart(f);
    assert_true(store_rig_damage_named(&f->rig, "a page of its index is damaged"));
    assert_true(finds_all(f));
}

TEST(the_opening_after_a_loss_finds_the_damage)
{
    struct fixture *const f = *state;
    damage(f, files[0], OLD_PAGE);
    damage(f, files[1], OLD_PAGE);
    restart(f);
    assert_false(finds_all(f));
    assert_true(f->rig.lost);
    store_rig_cut(&f->rig, false);
    f->rig.damage_count = 0;
    assert_int_equal(store_rig_open(&f->rig, "s", &f->store), RB_OK);
    assert_true(store_rig_damage_named(&f->rig, "a page of its index is damaged"));
    assert_null(rb_sim_disk_bytes(f->rig.disk, "s/verify", NULL));
}

TEST(scattered_removals_fit_into_the_space_that_is_kept_for_them)
{
    struct fixture *const f = *state;
    const struct rb_msgstore_home_stats before = stats_of(f);
    assert_in_range(before.disk_bytes, 1, 4 * MESSAGES);
    assert_in_range(before.index_growth_bytes, 1, 7 * MESSAGES);
    for (uint64_t round = 0; round < 7; round++) {
        for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
            if (rb_mix64(seq + round * MESSAGES) % 2 == 0) {
                (void)rb_msgstore_remove(f->store, seq, false);
            }
        }
        save(f, 2);
        assert_in_range(stats_of(f).disk_bytes, 1, before.disk_bytes + before.index_growth_bytes);
    }
}

TEST(a_view_is_packed)
{
    struct fixture *const f = *state;
    const uint64_t before_bytes = stats_of(f).disk_bytes;
    assert_int_equal(rb_msgview_begin(f->store, 1, RB_S("blob")), RB_OK);
    store_rig_settle(&f->rig);
    assert_in_range(stats_of(f).disk_bytes - before_bytes, 1, 2 * MESSAGES);
    uint64_t size;
    const uint8_t *const view = rb_sim_disk_bytes(f->rig.disk, "s/view.ckpt", &size);
    assert_int_equal(rb_msgview_file(f->store, 0).bytes, size);
    rb_sim_disk_plant(f->rig.disk, files[0], view, size);
    assert_true(rb_sim_disk_unlink(f->rig.disk, files[1]));
    restart(f);
    assert_true(finds_all(f));
    assert_int_equal(f->rig.damage_count, 0);
}

TEST(only_an_erasure_zeroes_an_entry)
{
    struct fixture *const f = *state;
    rb_msgtidy_set_form(f->store, RB_MSGTIDY_PLAIN);
    for (int erases = 0; erases < 2; erases++) {
        const uint32_t seq = 0x12345 + (uint32_t)erases, entry_end[] = { 31, seq }; /* size, time */
        assert_true(rb_msgstore_remove(f->store, seq, erases));
        assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("blob")), RB_OK);
        uint64_t size;
        const uint8_t *const file = rb_sim_disk_bytes(f->rig.disk, newest_file(f), &size);
        assert_int_equal(memmem(file, size, entry_end, sizeof(entry_end)) == NULL, erases);
    }
}
