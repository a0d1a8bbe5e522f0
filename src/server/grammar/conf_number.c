/* conf_number.c - numbers with their units, IP addresses and dates. */
#include "server/grammar/conf_inside.h"

#include <math.h>
#include <stdckdint.h>
#include <stdlib.h>

#include "base/number.h"
#include "base/time_text.h"
#include "base/typed.h"
#include "server/grammar/conf.h"
#include "server/grammar/conf_chars.h"

#define UNIT_BYTES_MAX 16 /* more than any unit has */

static void skip_digits(struct rb_conf_parser *p)
{
    while (rb_is_digit(rb_conf_peek(p))) {
        rb_conf_advance(p);
    }
}

static size_t scan_suffix(const struct rb_conf_parser *p, int64_t *ret_factor)
{
    return rb_read_size_unit(rb_slice_of(p->text + p->at, p->len - p->at), ret_factor);
}

static const struct rb_conf_value *new_integer(struct rb_conf_parser *p, struct rb_slice digits,
                                               int64_t factor, struct rb_slice shown)
{
    bool negative = digits.ptr[0] == '-';
    uint64_t value = 0, limit = negative ? (uint64_t)1 << 63 : INT64_MAX;
    bool fits = true;
    for (size_t i = negative; i < digits.len; i++) {
        fits = fits && !ckd_mul(&value, value, (uint64_t)10) &&
               !ckd_add(&value, value, (uint64_t)(digits.ptr[i] - '0'));
    }
    fits = fits && !ckd_mul(&value, value, (uint64_t)factor) && value <= limit;
    if (!fits) {
        rb_conf_fail_here(p, "integer '%.*s' is out of the range",
                          (int)(shown.len < 64 ? shown.len : 64), (const char *)shown.ptr);
        return NULL;
    }
    struct rb_conf_value *result = rb_conf_new_value(p->load, RB_CONF_INT);
    if (result != NULL) {
        result->integer = negative ? (int64_t)(0 - value) : (int64_t)value;
    }
    return result;
}

/**
 * Behind a number: passes the unit of a size or rate such as "1.5GB" or "10 MiB/s". That is a text,
 * and a syntax error for nats-server. False: no such unit follows.
 */
static bool pass_typed_unit(struct rb_conf_parser *p, size_t begin)
{
    size_t end = p->at;
    int64_t size;
    while (end < p->len && rb_conf_is_blank(p->text[end])) {
        end++;
    }
    const size_t unit = end;
    while (end - unit < UNIT_BYTES_MAX && !rb_conf_ends_number(p, end)) {
        end++;
    }
    const bool found =
        end > unit && rb_typed_rate(rb_slice_of(p->text + begin, end - begin), &size) == NULL;
    p->at = found ? end : p->at;
    return found;
}

static const struct rb_conf_value *parse_float_end(struct rb_conf_parser *p, size_t begin)
{
    struct rb_slice text = rb_conf_slice_from(p, begin);
    struct rb_conf_value *value = rb_conf_new_value(p->load, RB_CONF_FLOAT);
    char *copy = rb_conf_copy_text(p->load, text);
    if (value == NULL || copy == NULL) {
        return NULL;
    }
    value->real = strtod(copy, NULL); /* the locale is "C": nothing in ringbus sets another */
    if (!isfinite(value->real)) {
        rb_conf_fail_here(p, "float '%.64s' is out of the range", copy);
        return NULL;
    }
    return value;
}

/**
 * At the "." after digits: a float, or with a second "." an IP address with perhaps a port (a
 * text).
 */
static const struct rb_conf_value *parse_fraction(struct rb_conf_parser *p, size_t begin)
{
    char shown[RB_CHAR_SHOWN_MAX];
    rb_conf_advance(p);
    if (!rb_is_digit(rb_conf_peek(p))) {
        rb_conf_fail_parse(p, "Floats must have a digit after the '.', but got '%s' instead.",
                           rb_conf_show(p, shown));
        return NULL;
    }
    skip_digits(p);
    if (rb_conf_peek(p) != '.') {
        return pass_typed_unit(p, begin) ? rb_conf_new_text(p->load, rb_conf_slice_from(p, begin))
                                         : parse_float_end(p, begin);
    }
    while (rb_is_digit(rb_conf_peek(p)) || rb_conf_peek(p) == '.' || rb_conf_peek(p) == ':' ||
           rb_conf_peek(p) == '-') {
        rb_conf_advance(p);
    }
    return rb_conf_new_text(p->load, rb_conf_slice_from(p, begin));
}

/** At the first "-" of a date whose year has been read. */
static const struct rb_conf_value *parse_date(struct rb_conf_parser *p, size_t begin)
{
    static const char form[] = "-00-00T00:00:00Z";
    char shown[RB_CHAR_SHOWN_MAX];
    if (p->at - begin != 4) {
        rb_conf_fail_parse(p, "All ISO8601 dates must be in full Zulu form.");
        return NULL;
    }
    for (const char *want = form; *want != 0; want++) {
        if (*want == '0' ? !rb_is_digit(rb_conf_peek(p)) : rb_conf_peek(p) != *want) {
            rb_conf_fail_parse(p, "Expected %s%c%s in ISO8601 datetime, but found '%s' instead.",
                               *want == '0' ? "digi" : "'", *want == '0' ? 't' : *want,
                               *want == '0' ? "" : "'", rb_conf_show(p, shown));
            return NULL;
        }
        rb_conf_advance(p);
    }
    struct rb_slice text = rb_conf_slice_from(p, begin);
    char problem[RB_TIME_ERROR_MAX];
    int64_t ns;
    if (!rb_time_parse(text, &ns, problem)) {
        rb_conf_fail_here(p, "expected Zulu formatted DateTime, but got '%.*s'", RB_S_ARG(text));
        return NULL;
    }
    struct rb_conf_value *value = rb_conf_new_value(p->load, RB_CONF_TIME);
    if (value != NULL) {
        value->text = text;
    }
    return value;
}

bool rb_conf_ends_number(const struct rb_conf_parser *p, size_t offset)
{
    int byte = offset < p->len ? p->text[offset] : RB_CONF_AT_END;
    if (byte > 0x7f) {
        while (rb_conf_is_unseen(rb_conf_wide_at(p, offset).kind)) {
            offset += rb_conf_wide_at(p, offset).len;
        }
        byte = offset < p->len ? p->text[offset] : RB_CONF_AT_END;
    }
    enum rb_char_kind kind = rb_conf_wide_at(p, offset).kind;
    return byte == RB_CONF_AT_END || rb_conf_is_blank(byte) || rb_conf_is_newline(byte) ||
           byte == ',' || byte == ';' || byte == '}' || kind == RB_CHAR_BLANK ||
           kind == RB_CHAR_LINE;
}

/**
 * Reads a bare text that began like a number. The byte that ended the number belongs to the text,
 * whatever it is: "1]" is a text.
 */
static const struct rb_conf_value *parse_text_after_digits(struct rb_conf_parser *p, size_t begin)
{
    size_t tail = p->at;
    if (rb_conf_peek(p) != 0 && rb_conf_peek(p) < 0x80) {
        rb_conf_advance(p);
        tail = p->at;
    }
    struct rb_slice rest;
    bool escaped;
    if (!rb_conf_scan_escaped(p, false, &rest, &escaped)) {
        return NULL;
    }
    if (!escaped) {
        return rb_conf_new_text(p->load, rb_conf_slice_from(p, begin));
    }
    size_t head_len = tail - begin;
    uint8_t *joined = rb_conf_take(p->load, head_len + rest.len);
    if (joined == NULL) {
        return NULL;
    }
    memcpy(joined, p->text + begin, head_len);
    memcpy(joined + head_len, rest.ptr, rest.len);
    return rb_conf_new_text(p->load, rb_slice_of(joined, head_len + rest.len));
}

const struct rb_conf_value *rb_conf_parse_negative(struct rb_conf_parser *p)
{
    char shown[RB_CHAR_SHOWN_MAX];
    size_t begin = p->at;
    rb_conf_advance(p);
    if (!rb_is_digit(rb_conf_peek(p))) {
        rb_conf_fail_parse(p, "Expected a digit but got '%s'.", rb_conf_show(p, shown));
        return NULL;
    }
    skip_digits(p);
    if (rb_conf_peek(p) == '.') {
        return parse_fraction(p, begin);
    }
    struct rb_slice digits = rb_conf_slice_from(p, begin);
    int64_t factor = 1;
    const size_t suffix_len = scan_suffix(p, &factor);
    if (suffix_len > 0 && !rb_conf_ends_number(p, p->at + suffix_len)) { /* such as "-10ms" */
        p->at += suffix_len - 1;
        return parse_text_after_digits(p, begin);
    }
    p->at += suffix_len;
    return new_integer(p, digits, factor, rb_conf_slice_from(p, begin));
}

const struct rb_conf_value *rb_conf_parse_digits(struct rb_conf_parser *p)
{
    size_t begin = p->at;
    skip_digits(p);
    if (rb_conf_peek(p) == '-') {
        return parse_date(p, begin);
    }
    if (rb_conf_peek(p) == '.') {
        return parse_fraction(p, begin);
    }
    if (rb_conf_is_blank(rb_conf_peek(p)) && pass_typed_unit(p, begin)) {
        return rb_conf_new_text(p->load, rb_conf_slice_from(p, begin));
    }
    struct rb_slice digits = rb_conf_slice_from(p, begin);
    int64_t factor = 1;
    size_t suffix_len = scan_suffix(p, &factor);
    if (rb_conf_ends_number(p, p->at + suffix_len)) {
        p->at += suffix_len;
        return new_integer(p, digits, factor, rb_conf_slice_from(p, begin));
    }
    if (suffix_len > 0) {
        p->at += suffix_len - 1; /* the suffix is text; the next character may end the text */
    }
    return parse_text_after_digits(p, begin);
}
