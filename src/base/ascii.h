/* ascii.h - classes of ASCII characters, whatever the locale says. */
#pragma once

#include <stdbool.h>

static inline bool rb_is_digit(int c)
{
    return c >= '0' && c <= '9';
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
