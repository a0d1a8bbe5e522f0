/* ascii.h - classes of ASCII characters, whatever the locale says. */
#pragma once

#include <stdint.h>

static inline bool rb_is_digit(int c)
{
    return c >= '0' && c <= '9';
}

static inline bool rb_is_blank(int c)
{
    return c == ' ' || c == '\t';
}

/** Blank, tab, CR or LF: what JSON skips. */
static inline bool rb_is_space(int c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/** The same, and VT and FF: what C and Go call white space. */
static inline bool rb_is_white(int c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/** The value of a hexadecimal digit; -1 for any other character. */
static inline int rb_hex_value(int c)
{
    int lower = c | 0x20;
    return rb_is_digit(c) ? c - '0' : lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

/** Reads 16 digits as "%016x" writes them. It stops at any other byte, so a C string may be shorter. */
static inline bool rb_hex_u64(const char *text, uint64_t *ret_value)
{
    uint64_t value = 0;
    for (int i = 0; i < 16; i++) {
        const char c = text[i];
        if (!rb_is_digit(c) && (c < 'a' || c > 'f')) {
            return false;
        }
        value = value << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
    }
    *ret_value = value;
    return true;
}
