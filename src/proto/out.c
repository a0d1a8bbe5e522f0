/* out.c - see out.h. */
#include "proto/out.h"

#include <stdarg.h>
#include <stdio.h>

#include "proto/json.h"

void rb_out_init(struct rb_out *out, struct rb_budget *budget)
{
    *out = (struct rb_out){ .budget = budget };
}

void rb_out_deinit(struct rb_out *out)
{
    rb_free(out->budget, out->bytes, out->cap);
    *out = (struct rb_out){ .budget = out->budget };
}

bool rb_out_reserve(struct rb_out *out, size_t more)
{
    if (out->failed) {
        return false;
    }
    if (out->cap - out->len >= more) {
        return true;
    }
    size_t cap = out->cap < 256 ? 256 : out->cap;
    while (cap - out->len < more) {
        cap *= 2;
    }
    uint8_t *bytes = rb_realloc(out->budget, out->bytes, out->cap, cap);
    if (bytes == NULL) {
        out->failed = true;
        return false;
    }
    out->bytes = bytes;
    out->cap = cap;
    return true;
}

void rb_out_put(struct rb_out *out, struct rb_slice text)
{
    if (text.len > 0 && rb_out_reserve(out, text.len)) {
        memcpy(out->bytes + out->len, text.ptr, text.len);
        out->len += text.len;
    }
}

void rb_out_printf(struct rb_out *out, const char *format, ...)
{
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    rb_assert(len >= 0);
    if (rb_out_reserve(out, (size_t)len + 1)) {
        (void)vsnprintf((char *)out->bytes + out->len, (size_t)len + 1, format, again);
        out->len += (size_t)len;
    }
    va_end(again);
}

void rb_out_string(struct rb_out *out, struct rb_slice text)
{
    if (!rb_out_reserve(out, 6 * text.len + 2)) { /* every byte may become \u00xx */
        return;
    }
    struct rb_writer writer = rb_writer_over(out->bytes + out->len, out->cap - out->len);
    rb_json_string(&writer, text);
    rb_assert(writer.ok);
    out->len += rb_writer_len(&writer);
}

void rb_out_number(struct rb_out *out, int64_t value)
{
    uint8_t text[21] = "-";
    uint64_t size = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    size_t len = rb_format_decimal(text + 1, size);
    rb_out_put(out, rb_slice_of(text + (value >= 0), len + (value < 0)));
}

void rb_out_base64(struct rb_out *out, struct rb_slice bytes)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    char text[1024];
    size_t len = 0;
    rb_out_put(out, RB_S("\""));
    for (size_t at = 0; at < bytes.len; at += 3) {
        size_t left = bytes.len - at;
        uint32_t group = (uint32_t)bytes.ptr[at] << 16;
        group |= left > 1 ? (uint32_t)bytes.ptr[at + 1] << 8 : 0;
        group |= left > 2 ? bytes.ptr[at + 2] : 0;
        text[len++] = digits[group >> 18];
        text[len++] = digits[group >> 12 & 63];
        text[len++] = left > 1 ? digits[group >> 6 & 63] : '=';
        text[len++] = left > 2 ? digits[group & 63] : '=';
        if (len == sizeof(text)) {
            rb_out_put(out, rb_slice_of(text, len));
            len = 0;
        }
    }
    rb_out_put(out, rb_slice_of(text, len));
    rb_out_put(out, RB_S("\""));
}
