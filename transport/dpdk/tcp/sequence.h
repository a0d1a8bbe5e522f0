/* sequence.h - compares TCP's sequence numbers and timestamps, which wrap around. */
#pragma once

#include <stdint.h>

static inline bool rb_tcp_before(uint32_t a, uint32_t b)
{
    return (int32_t)(a - b) < 0;
}

/** The numbers from `begin` up to, but without, `end`. */
struct rb_tcp_range {
    uint32_t begin, end;
};
