/* json.c - writes JSON without a document tree, which would cost more than it helps. Escapes what
 * Go's encoder escapes. */
#include "proto/json.h"

#include <stdio.h>
#include <time.h>

size_t rb_utf8_len(const uint8_t *at, size_t left)
{
    uint8_t c = at[0];
    size_t len = c < 0x80 ? 1 : c < 0xc2 ? 0 : c < 0xe0 ? 2 : c < 0xf0 ? 3 : c < 0xf5 ? 4 : 0;
    if (len > left) {
        return 0;
    }
    for (size_t i = 1; i < len; i++) {
        if ((at[i] & 0xc0) != 0x80) {
            return 0;
        }
    }
    if ((c == 0xe0 && at[1] < 0xa0) || (c == 0xed && at[1] >= 0xa0) ||
        (c == 0xf0 && at[1] < 0x90) || (c == 0xf4 && at[1] >= 0x90)) {
        return 0;
    }
    return len;
}

static void write_unicode(struct rb_writer *out, uint32_t code)
{
    static const char digits[] = "0123456789abcdef";
    rb_write_slice(out, RB_S("\\u"));
    for (int shift = 12; shift >= 0; shift -= 4) {
        rb_write_u8(out, (uint8_t)digits[(code >> shift) & 15]);
    }
}

static void write_ascii(struct rb_writer *out, uint8_t c)
{
    static const char letters[] = { ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r',
                                    ['\t'] = 't', ['"'] = '"',  ['\\'] = '\\' };
    if (c < sizeof(letters) && letters[c] != 0) {
        rb_write_u8(out, '\\');
        rb_write_u8(out, (uint8_t)letters[c]);
    } else if (c < 0x20 || c == '<' || c == '>' || c == '&') {
        write_unicode(out, c);
    } else {
        rb_write_u8(out, c);
    }
}

size_t rb_json_char(struct rb_writer *out, const uint8_t *at, size_t left)
{
    size_t len = rb_utf8_len(at, left);
    if (len == 0) {
        write_unicode(out, 0xfffd);
        return 1;
    }
    if (len == 1) {
        write_ascii(out, *at);
    } else if (len == 3 && at[0] == 0xe2 && at[1] == 0x80 && (at[2] & 0xfe) == 0xa8) {
        write_unicode(out, 0x2000u + (at[2] & 0x3fu)); /* line and paragraph separators */
    } else {
        rb_write_slice(out, rb_slice_of(at, len));
    }
    return len;
}

void rb_json_string(struct rb_writer *out, struct rb_slice text)
{
    rb_write_u8(out, '"');
    for (size_t at = 0; at < text.len;) {
        at += rb_json_char(out, text.ptr + at, text.len - at);
    }
    rb_write_u8(out, '"');
}

void rb_json_list(struct rb_writer *out, struct rb_slice name, const struct rb_slice *texts,
                  uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        rb_json_text(out, i == 0 ? name : RB_S(","), texts[i]);
    }
    if (count != 0) {
        rb_write_u8(out, ']');
    }
}

void rb_json_text(struct rb_writer *out, struct rb_slice name, struct rb_slice value)
{
    rb_write_slice(out, name);
    rb_json_string(out, value);
}

void rb_json_optional(struct rb_writer *out, struct rb_slice name, struct rb_slice value)
{
    if (value.len != 0) {
        rb_json_text(out, name, value);
    }
}

void rb_json_number(struct rb_writer *out, struct rb_slice name, uint64_t value)
{
    rb_write_slice(out, name);
    rb_write_decimal(out, value);
}

void rb_json_true(struct rb_writer *out, struct rb_slice name, bool value)
{
    if (value) {
        rb_write_slice(out, name);
        rb_write_slice(out, RB_S("true"));
    }
}

void rb_json_time(struct rb_writer *out, struct rb_slice name, uint64_t wall_ns)
{
    time_t seconds = (time_t)(wall_ns / 1000000000);
    struct tm tm;
    char text[64];
    (void)gmtime_r(&seconds, &tm);
    size_t len = strftime(text, sizeof(text), "\"%Y-%m-%dT%H:%M:%S", &tm);
    uint32_t fraction = (uint32_t)(wall_ns % 1000000000);
    if (fraction > 0) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, ".%09u", fraction);
        while (text[len - 1] == '0') {
            len--;
        }
    }
    rb_write_slice(out, name);
    rb_write_slice(out, rb_slice_of(text, len));
    rb_write_slice(out, RB_S("Z\""));
}
