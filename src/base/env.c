/* env.c - the machine's clocks and randomness behind the seam of env.h.
 *
 * 1. This and log.c (time stamps of lines) are the only places that read a clock of the machine.
 * 2. The generator is xoshiro256**; its state comes from one 64-bit seed spread by SplitMix64,
 *    which never yields the all-zero state the generator could not leave.
 * 3. Entropy is never short: without it no server should run, so a failing getrandom(2) ends the
 *    program.
 * 4. Entropy has no state in the process, which a snapshot of the machine would copy. A kernel that is
 *    not told of a resume repeats its own bytes for a while, so the time is mixed into them.
 */
#include "ringbus/env.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "ringbus/check.h"
#include "base/number.h"

static uint64_t read_clock(clockid_t clock)
{
    struct timespec now;
    int failed = clock_gettime(clock, &now);
    rb_assert(failed == 0);
    return (uint64_t)now.tv_sec * UINT64_C(1000000000) + (uint64_t)now.tv_nsec;
}

static uint64_t system_now(void *ctx)
{
    return read_clock(CLOCK_MONOTONIC);
}

static uint64_t system_wall(void *ctx)
{
    return read_clock(CLOCK_REALTIME);
}

static uint64_t system_cpu(void *ctx)
{
    return read_clock(CLOCK_THREAD_CPUTIME_ID);
}

/* The second number of the file. Source: Linux, Documentation/scheduler/sched-stats.rst. */
static uint64_t system_queued(void *ctx)
{
    char text[64] = "";
    const int fd = open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, text, sizeof(text) - 1);
        (void)close(fd);
    }
    return strtoull(text + strcspn(text, " "), NULL, 10);
}

static uint64_t split_mix(uint64_t *state)
{
    *state += UINT64_C(0x9e3779b97f4a7c15);
    return rb_mix64(*state);
}

static void system_entropy(void *ctx, void *out, size_t len)
{
    uint8_t *bytes = out;
    for (size_t at = 0; at < len;) {
        ssize_t got = getrandom(bytes + at, len - at, 0);
        if (got < 0) {
            rb_assert(errno == EINTR); /* invariant 3 */
            continue;
        }
        at += (size_t)got;
    }
    uint64_t state = system_wall(ctx); /* invariant 4 */
    for (size_t at = 0; at < len; at++) {
        bytes[at] ^= (uint8_t)split_mix(&state);
    }
}

uint64_t rb_env_system_now(void)
{
    return system_now(NULL);
}

void rb_env_init_system(struct rb_env *env)
{
    *env = (struct rb_env){
        .now_ns = system_now,
        .wall_ns = system_wall,
        .cpu_ns = system_cpu,
        .queued_ns = system_queued,
        .entropy = system_entropy,
    };
    uint64_t seed;
    system_entropy(NULL, &seed, sizeof(seed));
    rb_env_seed(env, seed);
}

void rb_env_seed(struct rb_env *env, uint64_t seed)
{
    for (int i = 0; i < 4; i++) {
        env->random_state[i] = split_mix(&seed);
    }
}

/* The high half of random * bound is nearly uniform; the low half tells the few draws that would
 * favour some results (Lemire 2019, "Fast random integer generation in an interval"). */
uint32_t rb_env_below(struct rb_env *env, uint32_t bound)
{
    rb_assert(bound > 0);
    uint64_t product = (rb_env_random(env) >> 32) * bound;
    if ((uint32_t)product < bound) {
        uint32_t unfair = -bound % bound; /* 2^32 mod bound */
        while ((uint32_t)product < unfair) {
            product = (rb_env_random(env) >> 32) * bound;
        }
    }
    return (uint32_t)(product >> 32);
}
