/* seed.c - chance, the trace and the verdict of one seed, and helpers for its model. */
#include "seed.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

void seed_begin(struct seed *seed, uint64_t number, bool trace, char failure[256],
                const uint64_t *now_ns)
{
    *seed = (struct seed){ .number = number, .now_ns = now_ns, .failure = failure, .trace = trace };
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
    seed_trace(seed, "FAILED: %s", seed->failure);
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

void *sim_grow(void *items, uint32_t *cap, uint32_t need, size_t item_bytes)
{
    if (need <= *cap) {
        return items;
    }
    uint32_t grown = *cap == 0 ? 8 : *cap;
    while (grown < need) {
        grown *= 2;
    }
    items = realloc(items, grown * item_bytes);
    if (items == NULL) {
        abort();
    }
    memset((uint8_t *)items + *cap * item_bytes, 0, (grown - *cap) * item_bytes);
    *cap = grown;
    return items;
}

bool sim_match(const char *pattern, const char *subject)
{
    for (const char *at = subject; *at != '\0'; at++) {
        if (*at == '.' && (at == subject || at[1] == '.' || at[1] == '\0')) {
            return false; /* an empty token: nobody's */
        }
    }
    for (;;) {
        size_t p = strcspn(pattern, "."), s = strcspn(subject, ".");
        if (p == 1 && pattern[0] == '>' && pattern[1] == '\0') {
            return s > 0;
        }
        if (!(p == 1 && pattern[0] == '*') && (p != s || memcmp(pattern, subject, p) != 0)) {
            return false;
        }
        if (pattern[p] == '\0' || subject[s] == '\0') {
            return pattern[p] == subject[s];
        }
        pattern += p + 1;
        subject += s + 1;
    }
}

uint64_t sim_number_after(const char *text, const char *key)
{
    const char *at = strstr(text, key);
    return at == NULL ? 0 : strtoull(at + strlen(key), NULL, 10);
}

const char *sim_format(char out[256], const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(out, 256, format, args);
    va_end(args);
    rb_assert(len >= 0 && len < 256);
    return out;
}
