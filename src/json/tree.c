/* tree.c - see tree.h.
 *
 * 1. Go's reader is laxer than jansson: it turns bytes that are no
 *    UTF-8, and halves of surrogate pairs, into U+FFFD, and looks at the size of a number only when
 *    a field wants it. clean_json() does the former and puts a small fraction for huge numbers.
 * 2. jansson recurses; clean_json() refuses documents deeper than RB_JSON_TREE_DEPTH_MAX first.
 */
#include "json/tree.h"

#include <stdlib.h>
#include <string.h>

#include "base/ascii.h"
#include "base/utf8.h"

#define REPLACEMENT "\xef\xbf\xbd" /* U+FFFD */

/* The value of "\uXXXX" at `at`, -1 when it is not one. */
static int32_t unicode_escape(const uint8_t *at, size_t left)
{
    int32_t value = 0;
    if (left < 6 || at[0] != '\\' || at[1] != 'u') {
        return -1;
    }
    for (size_t i = 2; i < 6; i++) {
        int32_t digit = rb_hex_value(at[i]);
        if (digit < 0) {
            return -1;
        }
        value = value * 16 + digit;
    }
    return value;
}

static bool is_high_surrogate(int32_t code)
{
    return code >= 0xd800 && code < 0xdc00;
}

static bool is_low_surrogate(int32_t code)
{
    return code >= 0xdc00 && code < 0xe000;
}

/* Copies one escape or character of a string; returns the bytes of input it took. */
static size_t clean_piece(const uint8_t *at, size_t left, struct rb_writer *out)
{
    size_t take = 1;
    if (at[0] == '\\') {
        int32_t code = unicode_escape(at, left);
        take = code >= 0 ? 6 : left < 2 ? 1 : 2;
        if (is_high_surrogate(code) && is_low_surrogate(unicode_escape(at + 6, left - 6))) {
            take = 12;
        } else if (is_high_surrogate(code) || is_low_surrogate(code)) {
            rb_write_slice(out, RB_S(REPLACEMENT));
            return take;
        }
        if (take == 2 && at[1] >= 0x80) {
            take = 1; /* jansson refuses the escape; do not split the character */
        }
    } else {
        take = rb_utf8_len(at, left);
        if (take == 0) {
            rb_write_slice(out, RB_S(REPLACEMENT));
            return 1;
        }
    }
    rb_write_slice(out, rb_slice_of(at, take));
    return take;
}

static size_t digits_len(const uint8_t *at, size_t left)
{
    size_t len = 0;
    while (len < left && at[len] >= '0' && at[len] <= '9') {
        len++;
    }
    return len;
}

/* Length of the JSON number at `at`, 0 for none; *ret_huge: jansson might refuse its size. */
static size_t number_len(const uint8_t *at, size_t left, bool *ret_huge)
{
    size_t len = at[0] == '-';
    size_t digits = digits_len(at + len, left - len);
    if (digits == 0 || (digits > 1 && at[len] == '0')) {
        return 0;
    }
    len += digits;
    if (len + 1 < left && at[len] == '.') {
        size_t more = digits_len(at + len + 1, left - len - 1);
        len += more == 0 ? 0 : more + 1;
    }
    *ret_huge =
        digits > 19 || (digits == 19 && memcmp(at + (at[0] == '-'), "9223372036854775807", 19) > 0);
    if (len + 1 < left && (at[len] | 0x20) == 'e') {
        size_t sign = at[len + 1] == '+' || at[len + 1] == '-';
        size_t more = digits_len(at + len + 1 + sign, left - len - 1 - sign);
        len += more == 0 ? 0 : 1 + sign + more;
        *ret_huge = *ret_huge || more != 0;
    }
    return len;
}

/* Copies what begins with a digit or a minus, outside of strings; returns the bytes it took. */
static size_t clean_number(const uint8_t *at, size_t left, struct rb_writer *out)
{
    bool huge = false;
    size_t len = number_len(at, left, &huge);
    if (len == 0) {
        rb_write_u8(out, at[0]); /* whatever it is, jansson judges it */
        return 1;
    }
    rb_write_slice(out, huge ? RB_S("0.5") : rb_slice_of(at, len));
    return len;
}

/* Copies `json` as invariants 1 and 2 want it. `out` has room for three times its length. */
static bool clean_json(struct rb_slice json, struct rb_writer *out)
{
    uint32_t depth = 0;
    bool in_string = false;
    size_t at = 0;
    while (at < json.len) {
        uint8_t c = json.ptr[at];
        if (in_string && c != '"') {
            at += clean_piece(json.ptr + at, json.len - at, out);
            continue;
        }
        if (c == '-' || (c >= '0' && c <= '9')) {
            at += clean_number(json.ptr + at, json.len - at, out);
            continue;
        }
        if (c == '"') {
            in_string = !in_string;
        } else if (c == '{' || c == '[') {
            if (++depth > RB_JSON_TREE_DEPTH_MAX) {
                return false;
            }
        } else if (c == '}' || c == ']') {
            depth -= depth > 0;
        }
        rb_write_u8(out, c);
        at++;
    }
    return rb_writer_len(out) <= 3 * json.len;
}

json_t *rb_json_load(struct rb_slice json)
{
    if (json.len == 0 || json.len > RB_JSON_TREE_BYTES_MAX) {
        return NULL;
    }
    uint8_t *copy = malloc(3 * json.len);
    if (copy == NULL) {
        return NULL;
    }
    struct rb_writer writer = rb_writer_over(copy, 3 * json.len);
    json_t *root = NULL;
    if (clean_json(json, &writer)) {
        root = json_loadb((const char *)copy, rb_writer_len(&writer),
                          JSON_ALLOW_NUL | JSON_DECODE_ANY, NULL);
    }
    free(copy);
    return root;
}
