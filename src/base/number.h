/* number.h - small functions of numbers. */
#pragma once

#include <stdint.h>

static inline uint64_t rb_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t rb_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/** For options, where 0 means that none was given. */
static inline uint64_t rb_or_default(uint64_t value, uint64_t fallback)
{
    return value != 0 ? value : fallback;
}
