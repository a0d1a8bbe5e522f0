/* seed.h - what a run of a seed is drawn from, prints and ends with: shared by the simulators of one part each. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/env.h"

struct seed {
    struct rb_env draw;
    const uint64_t *now_ns; /* the simulation's time */
    uint64_t digest;        /* of what happened */
    char *failure;          /* 256 bytes: why it failed */
    bool trace, failed;
};

/** True for the seeds whose disks are encrypted, in simulators that can do that. */
static inline bool seed_has_keys(uint64_t number)
{
    return number / 1000000 == 1;
}

/** True for the seeds that use the settings in metadata (js/stream/metadata.h), likewise. */
static inline bool seed_has_settings(uint64_t number)
{
    return number / 1000000 == 2;
}

void seed_begin(struct seed *seed, uint64_t number, bool trace, char failure[256],
                const uint64_t *now_ns);
/** The first reason counts. */
__attribute__((format(printf, 2, 3))) void seed_fail(struct seed *seed, const char *format, ...);
/** A line of what happens, when somebody looks. */
__attribute__((format(printf, 2, 3))) void seed_trace(struct seed *seed, const char *format, ...);
uint32_t seed_below(struct seed *seed, uint32_t bound);
bool seed_chance(struct seed *seed, uint32_t permille);
void seed_stir(struct seed *seed, uint64_t value);
