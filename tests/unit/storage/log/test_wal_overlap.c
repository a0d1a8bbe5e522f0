/* test_wal_overlap.c - eight writers that each wait for their entry, on three kinds of disk. */
#include "log_rig.h"
#include "test.h"
#include "wal_rig.h"

static constexpr uint32_t WRITERS = 8;
static constexpr uint32_t ENTRIES = 2400;
static constexpr uint64_t MICROSECOND_NS = 1000;

static int setup(void **state)
{
    (void)wal_rig_setup(state);
    struct fixture *const f = *state;
    rig_close(&f->rig);
    f->rig.options.directory = "large";
    f->rig.options.file_bytes = 16 << 20;
    f->rig.options.batch_bytes = 1 << 20;
    return rig_open(&f->rig);
}

TEST_FIXTURE(setup, wal_rig_teardown);

struct outcome {
    uint64_t batch_count, wait_us; /* the mean wait of a writer */
};

/* Each writer returns in a turn of its own, as clients do. */
static struct outcome write_all(struct fixture *f, uint64_t write_us, struct rb_sim_drive *drive)
{
    append_some(f, 1, 1, 1, 300);
    for (uint32_t i = 0; i < 1000; i++) {
        (void)rig_turn(&f->rig); /* the log makes its next files */
    }
    rb_sim_disk_set(f->rig.disk,
                    &(struct rb_sim_disk_options){ .delay_min_ns = write_us * MICROSECOND_NS,
                                                   .delay_max_ns = write_us * MICROSECOND_NS,
                                                   .drive = drive });
    const uint64_t begin_ns = f->rig.now_ns, batches = stats_of(f).batches;
    struct rb_wal_write *writes[WRITERS] = {};
    for (uint32_t count = 0, at = 0; count < ENTRIES; at = (at + 1) % WRITERS) {
        if (writes[at] == nullptr || !writes[at]->in_flight) {
            writes[at] = next_write(f);
            assert_int_equal(
                rb_wal_append(f->rig.log, writes[at], 1, 1, 2 + count++, 3, body_of(f, 1, 1, 300)),
                RB_OK);
        }
        rb_wal_flush(f->rig.log);
        f->rig.now_ns += 15 * MICROSECOND_NS;
        if (rb_sim_disk_due(f->rig.disk) <= f->rig.now_ns) {
            (void)rig_turn(&f->rig);
        }
    }
    rig_settle(&f->rig);
    assert_int_equal(f->rig.failed_count, 0);
    return (struct outcome){ stats_of(f).batches - batches,
                             (f->rig.now_ns - begin_ns) * WRITERS / ENTRIES / MICROSECOND_NS };
}

TEST(writers_share_the_writes_of_a_fast_disk)
{
    const struct outcome outcome = write_all(*state, 200, nullptr);
    assert_in_range(outcome.batch_count, ENTRIES / WRITERS, ENTRIES / 3);
    assert_in_range(outcome.wait_us, 200, 2 * 220);
}

TEST(writers_share_the_writes_of_a_disk_that_makes_one_at_a_time)
{
    static struct rb_sim_drive drive = { .writes_per_s = 1000 };
    const struct outcome outcome = write_all(*state, 1000, &drive);
    assert_in_range(outcome.wait_us, 1000, 2 * 1150);
}

TEST(writes_overlap_on_a_slow_disk_that_makes_several_at_once)
{
    assert_in_range(write_all(*state, 1000, nullptr).wait_us, 1000, 1600);
}
