/* write.c - see write.h. */
#include "json/write.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/duration.h"
#include "base/time_text.h"
#include "base/utf8.h"

/* Structure */

static inline void put_byte(struct rb_out *out, char byte)
{
    if ((out->max == 0 && out->len < out->cap && !out->failed) || rb_out_reserve(out, 1)) {
        out->bytes[out->len++] = (uint8_t)byte;
    }
}

static uint8_t last_byte(const struct rb_out *out)
{
    return out->len == 0 ? ':' : out->bytes[out->len - 1];
}

static void new_line(struct rb_out *out)
{
    const size_t blanks = (size_t)out->depth * out->indent;
    if (out->indent > 0 && rb_out_reserve(out, 1 + blanks)) {
        out->bytes[out->len] = '\n';
        memset(out->bytes + out->len + 1, ' ', blanks);
        out->len += 1 + blanks;
    }
}

/* Comes before each key and value (invariant 2). */
static void separate(struct rb_out *out)
{
    const uint8_t last = out->begins ? ':' : last_byte(out);
    out->begins = false;
    if (last != ':' && last != ' ' && last != '\n') {
        if (last != '{' && last != '[') {
            put_byte(out, ',');
        }
        new_line(out);
    }
}

static void open_level(struct rb_out *out, char bracket)
{
    separate(out);
    put_byte(out, bracket);
    out->depth++;
}

static void close_level(struct rb_out *out, char bracket)
{
    out->depth--;
    if (last_byte(out) != '{' && last_byte(out) != '[') {
        new_line(out);
    }
    put_byte(out, bracket);
}

void rb_json_object(struct rb_out *out)
{
    open_level(out, '{');
}

void rb_json_object_end(struct rb_out *out)
{
    close_level(out, '}');
}

void rb_json_array(struct rb_out *out)
{
    open_level(out, '[');
}

void rb_json_array_end(struct rb_out *out)
{
    close_level(out, ']');
}

/* Strings */

static bool is_plain(uint8_t byte)
{
    return byte >= 0x20 && byte < 0x80 && byte != '"' && byte != '\\' && byte != '<' &&
           byte != '>' && byte != '&';
}

/* Writes a character that is not plain; returns the bytes that it took. */
static size_t put_special(struct rb_out *out, const uint8_t *at, size_t left)
{
    static const char letters[] = { ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r',
                                    ['\t'] = 't', ['"'] = '"',  ['\\'] = '\\' };
    static const char digits[] = "0123456789abcdef";
    uint32_t code = RB_UTF8_REPLACEMENT;
    const size_t len = rb_utf8_decode(at, left, &code);
    if (code < sizeof(letters) && letters[code] != 0) {
        rb_out_add(out, (const char[]){ '\\', letters[code] }, 2);
    } else if (len <= 1 || code == 0x2028 || code == 0x2029) { /* these end a line of JavaScript */
        const char escape[] = { '\\',
                                'u',
                                digits[code >> 12],
                                digits[code >> 8 & 15],
                                digits[code >> 4 & 15],
                                digits[code & 15] };
        rb_out_add(out, escape, sizeof(escape));
    } else {
        rb_out_add(out, at, len);
    }
    return len == 0 ? 1 : len;
}

void rb_json_string(struct rb_out *out, struct rb_slice value)
{
    separate(out);
    put_byte(out, '"');
    for (size_t at = 0; at < value.len && !out->failed;) {
        const size_t begin = at;
        while (at < value.len && is_plain(value.ptr[at])) {
            at++;
        }
        rb_out_add(out, value.ptr + begin, at - begin);
        at += at < value.len ? put_special(out, value.ptr + at, value.len - at) : 0;
    }
    put_byte(out, '"');
}

void rb_json_strings(struct rb_out *out, const struct rb_slice *values, uint32_t count)
{
    rb_json_array(out);
    for (uint32_t i = 0; i < count; i++) {
        rb_json_string(out, values[i]);
    }
    rb_json_array_end(out);
}

static void end_key(struct rb_out *out)
{
    put_byte(out, ':');
    if (out->indent > 0) {
        put_byte(out, ' ');
    }
}

void rb_json_key(struct rb_out *out, const char *key)
{
    rb_json_key_slice(out, rb_slice_text(key));
}

void rb_json_key_slice(struct rb_out *out, struct rb_slice key)
{
    rb_json_string(out, key);
    end_key(out);
}

void rb_json_key_uint(struct rb_out *out, uint64_t key)
{
    uint8_t digits[20];
    rb_json_key_slice(out, rb_slice_of(digits, rb_format_decimal(digits, key)));
}

/* JSON that was written before */

/* Returns the offset behind the string that begins at `at`. */
static size_t string_end(struct rb_slice text, size_t at)
{
    for (at++; at < text.len && text.ptr[at] != '"'; at++) {
        at += text.ptr[at] == '\\';
    }
    return at < text.len ? at + 1 : text.len;
}

void rb_json_raw(struct rb_out *out, struct rb_slice json)
{
    if (json.len == 0) {
        return;
    }
    separate(out);
    if (out->indent == 0) {
        rb_out_put(out, json);
        return;
    }
    for (size_t at = 0, end; at < json.len; at = end) {
        const char c = (char)json.ptr[at];
        end = c == '"' ? string_end(json, at) : at + 1;
        if (c == '}' || c == ']') {
            close_level(out, c);
        } else if (c == ':') {
            end_key(out);
        } else if (c != ',') {
            if (at > 0 && strchr("{[,", json.ptr[at - 1]) != NULL) {
                separate(out);
            }
            rb_out_add(out, json.ptr + at, end - at);
            out->depth += c == '{' || c == '[';
        }
    }
}

/* Returns the offset behind the member that begins at `at`: its comma, or the end. */
static size_t member_end(struct rb_slice members, size_t at)
{
    uint32_t depth = 0;
    while (at < members.len && (depth > 0 || members.ptr[at] != ',')) {
        uint8_t c = members.ptr[at];
        depth += c == '{' || c == '[';
        depth -= c == '}' || c == ']';
        at = c == '"' ? string_end(members, at) : at + 1;
    }
    return at;
}

void rb_json_raw_except(struct rb_out *out, struct rb_slice members, const char *skip)
{
    for (size_t at = 0; at < members.len;) {
        const size_t end = member_end(members, at), key_end = string_end(members, at);
        if (!rb_slice_equal(rb_slice_of(members.ptr + at + 1, key_end - at - 2),
                            rb_slice_text(skip))) {
            rb_json_raw(out, rb_slice_of(members.ptr + at, end - at));
        }
        at = end + 1;
    }
}

/* Numbers and the rest */

void rb_json_uint(struct rb_out *out, uint64_t value)
{
    separate(out);
    rb_out_decimal(out, value);
}

void rb_json_int(struct rb_out *out, int64_t value)
{
    separate(out);
    if (value < 0) {
        put_byte(out, '-');
    }
    rb_out_decimal(out, value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
}

/* "1.5e-07" -> "1.5e-7": Go drops the zero of a one-digit exponent that C prints. */
static void trim_exponent(char *text)
{
    char *e = strchr(text, 'e');
    if (e != NULL && e[2] == '0' && e[3] != '\0') {
        memmove(e + 2, e + 3, strlen(e + 3) + 1);
    }
}

const char *rb_float_text(double value, char out[40])
{
    rb_assert(isfinite(value));
    for (int digits = 1; digits <= 17; digits++) {
        (void)snprintf(out, 40, "%.*e", digits - 1, value);
        if (strtod(out, NULL) == value) {
            double size = fabs(value);
            if (size != 0 && (size < 1e-6 || size >= 1e21)) {
                trim_exponent(out);
                return out;
            }
            int exponent = (int)strtol(strchr(out, 'e') + 1, NULL, 10);
            int decimals = digits - 1 - exponent;
            (void)snprintf(out, 40, "%.*f", decimals > 0 ? decimals : 0, value);
            return out;
        }
    }
    return out;
}

void rb_json_bool(struct rb_out *out, bool value)
{
    rb_json_raw(out, value ? RB_S("true") : RB_S("false"));
}

void rb_json_null(struct rb_out *out)
{
    rb_json_raw(out, RB_S("null"));
}

void rb_json_time(struct rb_out *out, int64_t time_ns)
{
    char text[RB_TIME_TEXT_MAX];
    rb_json_string(out, rb_slice_text(rb_time_text(time_ns, 0, text)));
}

/* Members */

void rb_json_set_object(struct rb_out *out, const char *key)
{
    rb_json_key(out, key);
    rb_json_object(out);
}

void rb_json_set_array(struct rb_out *out, const char *key)
{
    rb_json_key(out, key);
    rb_json_array(out);
}

void rb_json_set_string(struct rb_out *out, const char *key, struct rb_slice value)
{
    rb_json_key(out, key);
    rb_json_string(out, value);
}

void rb_json_set_text(struct rb_out *out, const char *key, const char *value)
{
    rb_json_key(out, key);
    rb_json_string(out, rb_slice_text(value));
}

void rb_json_set_uint(struct rb_out *out, const char *key, uint64_t value)
{
    rb_json_key(out, key);
    rb_out_decimal(out, value);
}

void rb_json_set_int(struct rb_out *out, const char *key, int64_t value)
{
    rb_json_key(out, key);
    rb_json_int(out, value);
}

void rb_json_set_bool(struct rb_out *out, const char *key, bool value)
{
    rb_json_key(out, key);
    rb_json_bool(out, value);
}

void rb_json_set_float(struct rb_out *out, const char *key, double value)
{
    char text[40];
    rb_json_key(out, key);
    rb_out_puts(out, rb_float_text(value, text));
}

void rb_json_set_time(struct rb_out *out, const char *key, uint64_t wall_ns)
{
    rb_json_key(out, key);
    rb_json_time(out, wall_ns == 0 ? RB_ZERO_TIME : (int64_t)wall_ns);
}

void rb_json_set_local_time(struct rb_out *out, const char *key, uint64_t wall_ns)
{
    char text[RB_TIME_TEXT_MAX];
    struct tm tm;
    const bool known = localtime_r(&(time_t){ (time_t)(wall_ns / RB_SECOND_NS) }, &tm) != NULL;
    rb_json_set_text(out, key,
                     rb_time_text(wall_ns == 0 ? RB_ZERO_TIME : (int64_t)wall_ns,
                                  known ? (int32_t)tm.tm_gmtoff : 0, text));
}

void rb_json_opt_string(struct rb_out *out, const char *key, struct rb_slice value)
{
    if (value.len > 0) {
        rb_json_set_string(out, key, value);
    }
}

void rb_json_opt_text(struct rb_out *out, const char *key, const char *value)
{
    if (value != NULL && value[0] != '\0') {
        rb_json_set_text(out, key, value);
    }
}

void rb_json_opt_uint(struct rb_out *out, const char *key, uint64_t value)
{
    if (value > 0) {
        rb_json_set_uint(out, key, value);
    }
}

void rb_json_opt_float(struct rb_out *out, const char *key, double value)
{
    if (value != 0) {
        rb_json_set_float(out, key, value);
    }
}

void rb_json_opt_bool(struct rb_out *out, const char *key, bool value)
{
    if (value) {
        rb_json_set_bool(out, key, value);
    }
}

void rb_json_opt_strings(struct rb_out *out, const char *key, const struct rb_slice *values,
                         uint32_t count)
{
    if (count > 0) {
        rb_json_key(out, key);
        rb_json_strings(out, values, count);
    }
}

void rb_json_opt_base64(struct rb_out *out, const char *key, struct rb_slice bytes)
{
    if (bytes.len > 0) {
        rb_json_key(out, key);
        put_byte(out, '"');
        rb_out_base64(out, bytes);
        put_byte(out, '"');
    }
}

void rb_json_opt_raw(struct rb_out *out, const char *key, struct rb_slice json)
{
    if (json.len > 0) {
        rb_json_key(out, key);
        rb_json_raw(out, json);
    }
}
