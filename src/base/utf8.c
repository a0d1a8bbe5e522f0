/* utf8.c - see utf8.h. */
#include "base/utf8.h"

static bool continues(uint8_t byte)
{
    return (byte & 0xc0) == 0x80;
}

size_t rb_utf8_decode(const uint8_t *at, size_t left, uint32_t *ret_code)
{
    static const uint32_t smallest[] = { 0, 0, 0x80, 0x800, 0x10000 };
    if (at[0] < 0x80) {
        *ret_code = at[0];
        return 1;
    }
    const size_t len = at[0] >= 0xf0 ? 4 : at[0] >= 0xe0 ? 3 : 2;
    if (at[0] < 0xc2 || at[0] > 0xf4 || left < len) {
        return 0;
    }
    uint32_t code = at[0] & (0x7fu >> len);
    for (size_t i = 1; i < len; i++) {
        if (!continues(at[i])) {
            return 0;
        }
        code = code << 6 | (at[i] & 0x3f);
    }
    if (code < smallest[len] || code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff)) {
        return 0;
    }
    *ret_code = code;
    return len;
}

size_t rb_utf8_encode(uint32_t code, uint8_t *out)
{
    const size_t len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = len; i-- > 1; code >>= 6) {
        out[i] = (uint8_t)(0x80 | (code & 0x3f));
    }
    out[0] = (uint8_t)(len == 1 ? code : 0xf00u >> len | code);
    return len;
}

bool rb_utf8_valid(struct rb_slice text)
{
    for (size_t at = 0, len; at < text.len; at += len) {
        len = rb_utf8_len(text.ptr + at, text.len - at);
        if (len == 0) {
            return false;
        }
    }
    return true;
}

size_t rb_utf8_boundary(const void *text, size_t at)
{
    for (int back = 1; back < RB_UTF8_MAX && at > 0 && continues(((const uint8_t *)text)[at]);
         back++) {
        at--;
    }
    return at;
}
