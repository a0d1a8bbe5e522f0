/* number.h - small functions of numbers. */
#pragma once

#include <endian.h>
#include <stdckdint.h>
#include <stdint.h>
#include <string.h>

#include "base/ascii.h"
#include "ringbus/slice.h"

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

/**
 * Reads the unit with which `text` begins, in either case: "k" is 1000, "kb", "ki" and "kib" are 1024, and so on up
 * to "e". Returns its length; 0: there is none, and the factor is 1.
 */
static inline size_t rb_read_size_unit(struct rb_slice text, int64_t *ret_factor)
{
    static const char letters[] = "kmgtpe";
    const char *const letter = text.len > 0 ? strchr(letters, text.ptr[0] | 0x20) : NULL;
    *ret_factor = 1;
    if (letter == NULL) {
        return 0;
    }
    const int second = text.len > 1 ? text.ptr[1] | 0x20 : 0;
    const int third = text.len > 2 ? text.ptr[2] | 0x20 : 0;
    const bool binary = second == 'b' || second == 'i';
    for (const char *at = letters; at <= letter; at++) {
        *ret_factor *= binary ? 1024 : 1000;
    }
    return 1u + binary + (second == 'i' && third == 'b');
}

/** Reads a whole number that may have such a unit. False: `text` is anything else, or too much. */
static inline bool rb_parse_size(struct rb_slice text, int64_t *ret_size)
{
    size_t digits = 0;
    while (digits < text.len && rb_is_digit(text.ptr[digits])) {
        digits++;
    }
    const struct rb_slice unit = rb_slice_of(text.ptr + digits, text.len - digits);
    int64_t factor;
    uint64_t number;
    return rb_read_size_unit(unit, &factor) == unit.len &&
           rb_slice_decimal(rb_slice_of(text.ptr, digits), 18, &number) &&
           !ckd_mul(ret_size, number, factor);
}

/** Spreads each bit over all. Stored checksums depend on it. Source: Steele, SplitMix64. */
static inline uint64_t rb_mix64(uint64_t value)
{
    value = (value ^ value >> 30) * UINT64_C(0xBF58476D1CE4E5B9);
    value = (value ^ value >> 27) * UINT64_C(0x94D049BB133111EB);
    return value ^ value >> 31;
}

/** Reads eight little-endian bytes at any alignment. */
static inline uint64_t rb_get_le64(const uint8_t *bytes)
{
    uint64_t little;
    memcpy(&little, bytes, sizeof(little));
    return le64toh(little);
}

static inline void rb_put_le64(uint8_t *out, uint64_t value)
{
    const uint64_t little = htole64(value);
    memcpy(out, &little, sizeof(little));
}

static inline uint32_t rb_get_le32(const uint8_t *bytes)
{
    uint32_t little;
    memcpy(&little, bytes, sizeof(little));
    return le32toh(little);
}

static inline void rb_put_le32(uint8_t *out, uint32_t value)
{
    const uint32_t little = htole32(value);
    memcpy(out, &little, sizeof(little));
}
