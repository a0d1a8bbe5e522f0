/* base64.c - see base64.h. */
#include "base/base64.h"

static const char base64_digits[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

struct rb_slice rb_base64_encode(struct rb_slice bytes, void *out)
{
    char *text = out;
    for (size_t at = 0; at < bytes.len; at += 3) {
        const size_t left = bytes.len - at;
        uint32_t group = (uint32_t)bytes.ptr[at] << 16;
        group |= left > 1 ? (uint32_t)bytes.ptr[at + 1] << 8 : 0;
        group |= left > 2 ? bytes.ptr[at + 2] : 0;
        *text++ = base64_digits[group >> 18];
        *text++ = base64_digits[group >> 12 & 63];
        *text++ = left > 1 ? base64_digits[group >> 6 & 63] : '=';
        *text++ = left > 2 ? base64_digits[group & 63] : '=';
    }
    return rb_slice_of(out, RB_BASE64_LEN(bytes.len));
}

bool rb_base64_decode(struct rb_slice text, uint8_t *out, size_t cap, size_t *ret_len)
{
    size_t count = text.len;
    while (count > 0 && count + 2 > text.len && text.ptr[count - 1] == '=') {
        count--;
    }
    if (text.len % 4 != 0 || count * 6 / 8 > cap) {
        return false;
    }
    uint32_t bits = 0;
    for (size_t i = 0; i < count; i++) {
        const char *const digit = memchr(base64_digits, text.ptr[i], sizeof(base64_digits) - 1);
        if (digit == NULL) {
            return false;
        }
        bits = bits << 6 | (uint32_t)(digit - base64_digits);
        if (i % 4 != 0) {
            *out++ = (uint8_t)(bits >> (6 - 2 * (i % 4)));
        }
    }
    *ret_len = count * 6 / 8;
    return true;
}
