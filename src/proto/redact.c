/* redact.c - a CONNECT document as the log may show it.
 *
 * Works on the text, not on the parsed document: a line of the log shows what the client sent, also
 * when that is not JSON. Where nats-server's pattern ends early (an escaped quote in a password, an
 * escape in a key) this one does not.
 */
#include "proto/connect.h"

#include "base/ascii.h"

#define MARK RB_S("[REDACTED]")

static bool is_secret(struct rb_slice key)
{
    static const char *const names[] = { "sig", "proxy_sig", "nkey", "jwt" };
    if (key.len >= 2 && key.ptr[0] == '"') {
        key = rb_slice_of(key.ptr + 1, key.len - 2);
    }
    if (memchr(key.ptr, '\\', key.len) != NULL) {
        return true; /* an escape may spell any of the names */
    }
    return rb_texts_have_fold(names, sizeof(names) / sizeof(names[0]), key) ||
           rb_slice_contains_fold(key, RB_S("pass")) ||
           rb_slice_contains_fold(key, RB_S("auth_token"));
}

static bool is_word(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || c == '_' ||
           c == '\\' || c >= 0x80;
}

/* Where the string that begins at `at` ends, behind its closing quote. */
static size_t skip_string(struct rb_slice text, size_t at)
{
    for (at++; at < text.len && text.ptr[at] != '"'; at++) {
        if (text.ptr[at] == '\\') {
            at++;
        }
    }
    return at < text.len ? at + 1 : text.len;
}

static size_t skip_word(struct rb_slice text, size_t at)
{
    while (at < text.len && is_word(text.ptr[at])) {
        at++;
    }
    return at;
}

static size_t skip_blanks(struct rb_slice text, size_t at)
{
    while (at < text.len && rb_is_white(text.ptr[at])) {
        at++;
    }
    return at;
}

/* Writes the mark for the value at `at`, and returns where the text goes on. */
static size_t hide_value(struct rb_slice text, size_t at, struct rb_writer *out)
{
    if (at < text.len && text.ptr[at] == '"') {
        rb_write_u8(out, '"');
        rb_write_slice(out, MARK);
        rb_write_u8(out, '"');
        return skip_string(text, at);
    }
    rb_write_slice(out, MARK);
    if (at < text.len && (text.ptr[at] == '{' || text.ptr[at] == '[')) {
        return text.len; /* no client sends one: nothing behind it is worth the risk */
    }
    while (at < text.len && memchr("\",\r\n}", text.ptr[at], 5) == NULL) {
        at++;
    }
    return at;
}

size_t rb_connect_redact(struct rb_slice text, uint8_t *out, size_t cap)
{
    struct rb_writer writer = rb_writer_over(out, cap);
    size_t first = skip_blanks(text, 0);
    if (first < text.len && text.ptr[first] != '{') {
        text.len = 0; /* no object: it may be nothing but a password */
        rb_write_slice(&writer, MARK);
    }
    for (size_t at = 0; at < text.len;) {
        size_t begin = at;
        bool quoted = text.ptr[at] == '"';
        at = quoted ? skip_string(text, at) : skip_word(text, at);
        if (at == begin) {
            rb_write_u8(&writer, text.ptr[at++]);
            continue;
        }
        struct rb_slice key = rb_slice_of(text.ptr + begin, at - begin);
        size_t sign = skip_blanks(text, at);
        if (sign < text.len && (text.ptr[sign] == ':' || text.ptr[sign] == '=') && is_secret(key)) {
            at = skip_blanks(text, sign + 1);
            rb_write_slice(&writer, rb_slice_of(text.ptr + begin, at - begin));
            at = hide_value(text, at, &writer);
        } else {
            rb_write_slice(&writer, key);
        }
    }
    return writer.ok ? rb_writer_len(&writer) : 0;
}
