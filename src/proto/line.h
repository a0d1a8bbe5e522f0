/* line.h - the texts and numbers of protocol lines, found and written without calls: for what runs once per message. */
#pragma once

#include <stdint.h>
#include <string.h>

#include "ringbus/slice.h"
#include "base/number.h"

#define RB_LINE_SIZE_DIGITS 9 /* of a payload; longer numbers are refused */

/* The first byte at or after `at` that is a blank or a control byte; `end` when there is none. */
static inline const uint8_t *rb_line_token_end(const uint8_t *at, const uint8_t *end)
{
    const uint64_t ones = UINT64_MAX / 255;
    while (end - at >= 8) {
        const uint64_t word = rb_get_le64(at);
        /* The lowest marked byte is the first one below 0x21; marks above it may be borrows. */
        uint64_t marks = (word - ones * 0x21) & ~word & (ones * 0x80);
        if (marks != 0) {
            return at + __builtin_ctzll(marks) / 8;
        }
        at += 8;
    }
    while (at < end && *at > ' ') {
        at++;
    }
    return at;
}

/* Reads up to 9 digits at *at. False when there is none, or no byte after them. */
static inline bool rb_line_take_size(const uint8_t **at, const uint8_t *end, uint32_t *ret_size)
{
    const uint8_t *p = *at;
    const uint8_t *limit = end - p > RB_LINE_SIZE_DIGITS ? p + RB_LINE_SIZE_DIGITS : end;
    uint32_t value = 0;
    while (p < limit) {
        uint32_t digit = (uint32_t)*p - '0';
        if (digit > 9) {
            break;
        }
        value = value * 10 + digit;
        p++;
    }
    bool any = p != *at && p < end;
    *at = p;
    *ret_size = value;
    return any;
}

/* The number that `text` is: up to 9 digits and nothing else; -1 otherwise. */
static inline int64_t rb_line_size(struct rb_slice text)
{
    int64_t value = 0;
    if (text.len == 0 || text.len > RB_LINE_SIZE_DIGITS) {
        return -1;
    }
    for (size_t i = 0; i < text.len; i++) {
        uint32_t digit = (uint32_t)text.ptr[i] - '0';
        if (digit > 9) {
            return -1;
        }
        value = value * 10 + digit;
    }
    return value;
}

static inline bool rb_line_ends(uint8_t c)
{
    return c == '\r' || c == '\n';
}

/* Copies `len` bytes; short pieces, which most are, without a call. */
static inline uint8_t *rb_line_put(uint8_t *out, struct rb_slice s)
{
    const uint8_t *from = s.ptr;
    size_t len = s.len;
    if (len > 32) {
        memcpy(out, from, len);
    } else if (len >= 16) {
        uint8_t head[16], tail[16];
        memcpy(head, from, 16);
        memcpy(tail, from + len - 16, 16);
        memcpy(out, head, 16);
        memcpy(out + len - 16, tail, 16);
    } else if (len >= 8) {
        uint64_t head, tail;
        memcpy(&head, from, 8);
        memcpy(&tail, from + len - 8, 8);
        memcpy(out, &head, 8);
        memcpy(out + len - 8, &tail, 8);
    } else if (len >= 4) {
        uint32_t head, tail;
        memcpy(&head, from, 4);
        memcpy(&tail, from + len - 4, 4);
        memcpy(out, &head, 4);
        memcpy(out + len - 4, &tail, 4);
    } else {
        for (size_t i = 0; i < len; i++) {
            out[i] = from[i];
        }
    }
    return out + len;
}

/* True if `len` bytes are equal; those of a usual subject without a call. */
static inline bool rb_line_same(const uint8_t *a, const uint8_t *b, size_t len)
{
    if (len < 8 || len > 64) {
        return len == 0 || memcmp(a, b, len) == 0;
    }
    uint64_t x, y;
    for (size_t at = 0; at < len - 8; at += 8) {
        memcpy(&x, a + at, 8);
        memcpy(&y, b + at, 8);
        if (x != y) {
            return false;
        }
    }
    memcpy(&x, a + len - 8, 8);
    memcpy(&y, b + len - 8, 8);
    return x == y;
}

static inline uint32_t rb_line_digit_count(uint32_t value)
{
    uint32_t count = 1;
    for (; value >= 1000; value /= 1000) {
        count += 3;
    }
    return count + (value >= 10) + (value >= 100);
}

/* Writes the last digit first, at the place it will have. */
static inline uint8_t *rb_line_put_u32(uint8_t *out, uint32_t value)
{
    uint8_t *end = out + rb_line_digit_count(value);
    uint8_t *at = end;
    do {
        *--at = (uint8_t)('0' + value % 10);
        value /= 10;
    } while (value != 0);
    return end;
}

static inline uint8_t upper(uint8_t c)
{
    return c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c;
}
