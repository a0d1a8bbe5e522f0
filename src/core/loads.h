/* loads.h - how busy the shards of a server are, and where new work begins (docs/internals/balance.md).
 * Any thread. A load is in thousandths of one core. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#include "ringbus/bounds.h"

#define RB_LOAD_FULL 1000u
#define RB_LOAD_BUSY 750u
#define RB_LOAD_PERIOD_NS UINT64_C(250000000)

/** Its shard writes it only while it works: readers allow for its age. */
struct rb_shard_load {
    _Atomic uint64_t measured_ns, span_ns; /* the end of its last period; the begin of `peaks[0]` */
    _Atomic uint32_t load, peaks[2];       /* the second peak is of the span before */
    /* A shard that gives it work writes these, too. */
    _Atomic uint64_t crowded_until_ns; /* it has stayed busy, or has got work of such a shard */
    _Atomic uint64_t claimed_until_ns; /* its load does not show that work yet */
    _Atomic uint64_t refilled_ns;      /* when it last got some beside its own; 0: never */
};

struct rb_loads {
    uint32_t core_count; /* shards from this number on get no work: no core would run them */
    _Atomic uint64_t patience_ns; /* a peak counts at least so long, and at most twice as long */
    atomic_flag planning;         /* one shard at a time chooses among the others */
    struct rb_shard_load shards[RB_SHARDS_MAX];
};

void rb_loads_init(struct rb_loads *loads, uint32_t core_count);
/** Ends a period of `shard`. Thread: that shard's. */
void rb_loads_publish(struct rb_loads *loads, uint32_t shard, uint32_t load, uint64_t now_ns);
uint32_t rb_loads_now(const struct rb_loads *loads, uint32_t shard, uint64_t now_ns);
uint32_t rb_loads_peak(const struct rb_loads *loads, uint32_t shard, uint64_t now_ns);
/** Notes that a busy shard gives work away. If it got that work lately, peaks count longer. */
void rb_loads_relieve(struct rb_loads *loads, uint32_t shard, uint64_t now_ns);

static inline bool rb_loads_crowded(const struct rb_loads *loads, uint32_t shard, uint64_t now_ns)
{
    return now_ns < loads->shards[shard].crowded_until_ns;
}

/**
 * The shard for a new stream or connection: the first one that is not crowded and has fewer than `count_max`,
 * else the one with the fewest. `counts` has `core_count` items.
 */
uint32_t rb_loads_place(const struct rb_loads *loads, const uint32_t *counts, uint32_t count_max,
                        uint64_t now_ns);
