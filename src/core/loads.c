/* loads.c - see loads.h. A reader's time may be a little behind that of the writer. */
#include "core/loads.h"

#include "base/duration.h"
#include "base/number.h"

#define PATIENCE_MIN_NS (15 * RB_SECOND_NS)
#define PATIENCE_MAX_NS (960 * RB_SECOND_NS)
#define PATIENCE_FACTOR 4u

void rb_loads_init(struct rb_loads *loads, uint32_t core_count)
{
    *loads = (struct rb_loads){ .core_count = core_count,
                                .patience_ns = PATIENCE_MIN_NS,
                                .planning = ATOMIC_FLAG_INIT };
}

uint32_t rb_loads_now(const struct rb_loads *loads, uint32_t shard, uint64_t now_ns)
{
    const struct rb_shard_load *const its = &loads->shards[shard];
    return now_ns < its->measured_ns + 3 * RB_LOAD_PERIOD_NS ? its->load : 0;
}

uint32_t rb_loads_peak(const struct rb_loads *loads, uint32_t shard, uint64_t now_ns)
{
    const struct rb_shard_load *const its = &loads->shards[shard];
    const uint64_t patience_ns = loads->patience_ns, end_ns = its->span_ns + patience_ns;
    const uint64_t peak = rb_max(now_ns < end_ns + patience_ns ? its->peaks[0] : 0,
                                 now_ns < end_ns ? its->peaks[1] : 0);
    return (uint32_t)rb_max(peak, rb_loads_now(loads, shard, now_ns));
}

void rb_loads_publish(struct rb_loads *loads, uint32_t shard, uint32_t load, uint64_t now_ns)
{
    struct rb_shard_load *const own = &loads->shards[shard];
    const uint64_t patience_ns = loads->patience_ns, spans = (now_ns - own->span_ns) / patience_ns;
    if (spans > 0) {
        own->peaks[1] = spans == 1 ? own->peaks[0] : 0;
        own->peaks[0] = 0;
        own->span_ns += spans * patience_ns;
    }
    /* A peak lasts two periods, so that a checkpoint makes none. */
    const uint64_t lasting = rb_min(load, rb_loads_now(loads, shard, now_ns));
    own->peaks[0] = (uint32_t)rb_max(own->peaks[0], lasting);
    own->load = load;
    own->measured_ns = now_ns;
}

void rb_loads_relieve(struct rb_loads *loads, uint32_t shard, uint64_t now_ns)
{
    const uint64_t refilled_ns = atomic_exchange(&loads->shards[shard].refilled_ns, 0);
    if (refilled_ns != 0) {
        loads->patience_ns = now_ns < refilled_ns + PATIENCE_MAX_NS
                                 ? rb_min(loads->patience_ns * PATIENCE_FACTOR, PATIENCE_MAX_NS)
                                 : PATIENCE_MIN_NS;
    }
}

uint32_t rb_loads_place(const struct rb_loads *loads, const uint32_t *counts, uint32_t count_max,
                        uint64_t now_ns)
{
    uint32_t fewest = 0;
    for (uint32_t i = 0; i < loads->core_count; i++) {
        if (counts[i] < count_max && !rb_loads_crowded(loads, i, now_ns)) {
            return i;
        }
        fewest = counts[i] < counts[fewest] ? i : fewest;
    }
    return fewest;
}
