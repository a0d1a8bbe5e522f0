/* utf8.h - UTF-8 as RFC 3629 defines it: no overlong forms, no surrogates, nothing above U+10FFFF. */
#pragma once

#include "ringbus/slice.h"

#define RB_UTF8_MAX 4
#define RB_UTF8_REPLACEMENT 0xfffdu

/** Returns the length of the character at `at`, of `left` > 0 bytes; 0: they begin with none. */
size_t rb_utf8_decode(const uint8_t *at, size_t left, uint32_t *ret_code);

static inline size_t rb_utf8_len(const uint8_t *at, size_t left)
{
    uint32_t code;
    return at[0] < 0x80 ? 1 : rb_utf8_decode(at, left, &code);
}

/** Returns the number of bytes that it wrote. */
size_t rb_utf8_encode(uint32_t code, uint8_t *out);
bool rb_utf8_valid(struct rb_slice text);
/** Where to cut a text so that no character is split: at `at`, which is inside it, or just before. */
size_t rb_utf8_boundary(const void *text, size_t at);
