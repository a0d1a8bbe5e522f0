/* sweep.h - the main() of every simulator: which seeds run, and what it says of them (docs/internals/testing.md). */
#pragma once

#include <stddef.h>

#include "seed.h"

/**
 * Defines `struct totals`: counts that prove that a sweep reaches what it is meant to reach. Each
 * seed begins with zeroes. The summary has their names and sums; for a name that ends in _ns, the maximum.
 */
#define SWEEP_TOTALS(...)                                                                          \
    struct totals {                                                                                \
        uint64_t __VA_ARGS__;                                                                      \
    };                                                                                             \
    __attribute__((unused)) static const char totals_names[] = #__VA_ARGS__

struct sweep {
    size_t world_bytes, seed_offset;
    const char *totals_names;
    void (*run)(void *world, void *totals);
    char variant;
};
int sweep_main(const struct sweep *sweep, int argc, char **argv);

/**
 * Defines main(). `run` gets a `struct tag` that is zeroed but for its members `seed` and `totals`,
 * and sets seed.now_ns. `variant`: the letter in front of a second kind of seeds; 0: there is none.
 */
#define SWEEP_MAIN(tag, run, variant)                                                              \
    static void run_world(void *world, void *totals)                                               \
    {                                                                                              \
        ((struct tag *)world)->totals = totals;                                                    \
        run(world);                                                                                \
    }                                                                                              \
    int main(int argc, char **argv)                                                                \
    {                                                                                              \
        const struct sweep sweep = { sizeof(struct tag), offsetof(struct tag, seed), totals_names, \
                                     run_world, variant };                                         \
        return sweep_main(&sweep, argc, argv);                                                     \
    }
