/* overlap.c - whether a small batch starts beside another one that clients wait for, or waits for its end and grows.
 *
 * 1. On most disks it waits: a write costs more CPU time than its records, and a second one in flight only queues.
 * 2. A volume on the network takes long for each write, but hardly longer for several at once. There it starts, since
 *    waiting would double the time of its clients.
 * 3. The log tells the two apart by the times of its small batches. While none overlap, their mean drifts to that
 *    of lone ones, so the log tries again.
 */
#include "storage/log/wal_inside.h"

#include "base/number.h"

static constexpr uint32_t SMALL_PARTS = 16; /* of the longest batch */
static constexpr uint64_t SLOW_WRITE_NS = 500'000;
/* A sample is one in so many parts of a mean. */
static constexpr uint64_t MEAN_PARTS = 4;
static constexpr uint64_t DRIFT_PARTS = 64;

static bool is_small(const struct wal *w, const struct wal_batch *batch)
{
    return batch->record_count > 0 && batch->used <= w->options.batch_bytes / SMALL_PARTS;
}

static void add_sample(uint64_t *mean_ns, uint64_t sample_ns, uint64_t parts)
{
    *mean_ns = (*mean_ns * (parts - 1) + sample_ns) / parts;
}

void rb_wal_overlap_count(struct wal *w, const struct wal_batch *batch, uint64_t took_ns)
{
    struct wal_overlap *const times = &w->overlap;
    if (is_small(w, batch) && batch->overlaps) {
        add_sample(&times->beside_ns, took_ns, MEAN_PARTS);
    } else if (is_small(w, batch)) {
        add_sample(&times->alone_ns, took_ns, MEAN_PARTS);
        add_sample(&times->beside_ns, times->alone_ns, DRIFT_PARTS);
    }
}

bool rb_wal_overlap_holds(const struct wal *w)
{
    if (w->flying_count == 0 || !is_small(w, w->open)) {
        return false;
    }
    const struct wal_overlap *const times = &w->overlap;
    const bool pays = rb_min(times->alone_ns, times->beside_ns) >= SLOW_WRITE_NS &&
                      2 * times->beside_ns <= 3 * times->alone_ns;
    const struct wal_batch *const newest =
        w->flying[(w->flying_head + w->flying_count - 1) % RB_WAL_WRITES_MAX];
    return !pays && newest->is_awaited && is_small(w, newest);
}
