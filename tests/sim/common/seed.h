/* seed.h - what a run of a seed is drawn from, prints and ends with. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "faults.h"
#include "ringbus/env.h"

#define MS 1000000ull
#define SECOND (1000 * MS)

struct seed {
    uint64_t number;
    bool variant; /* of the second kind (sweep.h) */
    struct rb_env draw;
    const uint64_t *now_ns; /* the simulation's time */
    uint64_t digest;        /* of what happened */
    char *failure;          /* 256 bytes: why it failed */
    bool trace, failed;
    uint64_t faults[FAULT_COUNT]; /* how often each has happened */
};

/** True for the seeds whose streams keep old messages in a bucket, in simulators that can do that. */
static inline bool seed_has_bucket(uint64_t number)
{
    return number / 1000000 == 7;
}

/** True for the seeds whose disks are encrypted, likewise. */
static inline bool seed_has_keys(uint64_t number)
{
    return number / 1000000 == 1 || (seed_has_bucket(number) && number % 3 == 0);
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
/** The same, but draws nothing for a chance of 0. */
static inline bool seed_maybe(struct seed *seed, uint32_t permille)
{
    return permille > 0 && seed_chance(seed, permille);
}
/** Draws one of the numbers. */
#define SEED_PICK(seed, ...)                                                                       \
    ((const uint32_t[]){ __VA_ARGS__ }[seed_below(                                                 \
        seed, sizeof((const uint32_t[]){ __VA_ARGS__ }) / sizeof(uint32_t))])
void seed_stir(struct seed *seed, uint64_t value);

/** Grows a model's array so that `need` items fit; new ones are zeroed. */
void *sim_grow(void *items, uint32_t *cap, uint32_t need, size_t item_bytes);
/** Matches a subject without the server's code. */
bool sim_match(const char *pattern, const char *subject);
/** The number behind `key` in an answer; 0: there is none. */
uint64_t sim_number_after(const char *text, const char *key);
/** Formats a short text, which lasts until the end of the block. */
#define SIM_TEXT(...) sim_format((char[256]){ 0 }, __VA_ARGS__)
__attribute__((format(printf, 2, 3)))
const char *sim_format(char out[256], const char *format, ...);
