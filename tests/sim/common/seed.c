/* seed.c - chance, the trace and the verdict of one seed. */
#include "seed.h"

#include <stdarg.h>
#include <stdio.h>

void seed_begin(struct seed *seed, uint64_t number, bool trace, char failure[256],
                const uint64_t *now_ns)
{
    *seed = (struct seed){ .now_ns = now_ns, .failure = failure, .trace = trace };
    rb_env_seed(&seed->draw, number);
}

void seed_fail(struct seed *seed, const char *format, ...)
{
    va_list args;
    if (seed->failed) {
        return;
    }
    seed->failed = true;
    va_start(args, format);
    (void)vsnprintf(seed->failure, 256, format, args);
    va_end(args);
}

void seed_trace(struct seed *seed, const char *format, ...)
{
    va_list args;
    if (!seed->trace) {
        return;
    }
    printf("%10.3f ms  ", (double)*seed->now_ns / 1e6);
    va_start(args, format);
    (void)vprintf(format, args);
    va_end(args);
    putchar('\n');
}

uint32_t seed_below(struct seed *seed, uint32_t bound)
{
    return rb_env_below(&seed->draw, bound);
}

bool seed_chance(struct seed *seed, uint32_t permille)
{
    return seed_below(seed, 1000) < permille;
}

void seed_stir(struct seed *seed, uint64_t value)
{
    seed->digest = (seed->digest ^ value) * UINT64_C(0x9E3779B97F4A7C15);
    seed->digest ^= seed->digest >> 29;
}
