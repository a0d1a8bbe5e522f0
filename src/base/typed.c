/* typed.c - see typed.h. */
#include "base/typed.h"

#include <stdckdint.h>

#include "base/ascii.h"
#include "base/duration.h"
#include "base/number.h"

#define TOO_LARGE "is too large"
#define HOUR_NS (3600 * RB_SECOND_NS)

/* A number, and the word behind it. */
struct quantity {
    struct rb_slice whole, fraction, unit;
};

struct rb_slice rb_typed_bare(struct rb_slice text)
{
    text = rb_slice_trim(text, rb_is_space);
    if (text.len >= 2 && (text.ptr[0] == '"' || text.ptr[0] == '\'') &&
        text.ptr[text.len - 1] == text.ptr[0]) {
        return rb_slice_trim(rb_slice_of(text.ptr + 1, text.len - 2), rb_is_space);
    }
    return text;
}

static struct rb_slice take_while(struct rb_slice *rest, bool (*belongs)(int byte))
{
    size_t len = 0;
    while (len < rest->len && belongs(rest->ptr[len])) {
        len++;
    }
    const struct rb_slice front = rb_slice_of(rest->ptr, len);
    *rest = rb_slice_of(rest->ptr + len, rest->len - len);
    return front;
}

static bool take_byte(struct rb_slice *rest, uint8_t byte)
{
    const bool found = rest->len > 0 && rest->ptr[0] == byte;
    if (found) {
        *rest = rb_slice_of(rest->ptr + 1, rest->len - 1);
    }
    return found;
}

static bool is_of_unit(int byte)
{
    return !rb_is_digit(byte) && !rb_is_blank(byte);
}

static const char *take_quantity(struct rb_slice *rest, struct quantity *ret_quantity)
{
    if (rest->len == 0) {
        return "is empty";
    }
    ret_quantity->whole = take_while(rest, rb_is_digit);
    ret_quantity->fraction = take_byte(rest, '.') ? take_while(rest, rb_is_digit) : RB_S("");
    if (ret_quantity->whole.len + ret_quantity->fraction.len == 0) {
        return take_byte(rest, '-') ? "is negative" : "lacks a number";
    }
    if (take_byte(rest, ',')) {
        return "has a comma; write a fraction with a point, and thousands without a separator";
    }
    (void)take_while(rest, rb_is_blank);
    ret_quantity->unit = take_while(rest, is_of_unit);
    (void)take_while(rest, rb_is_blank);
    return NULL;
}

/* Adds the number times `factor`, rounded down, to *sum. False: that is too large. */
static bool add_quantity(const struct quantity *quantity, int64_t factor, int64_t *sum)
{
    int64_t whole = 0;
    uint64_t part = 0;
    for (size_t i = quantity->fraction.len; i-- > 0;) {
        part = (part + (uint64_t)(quantity->fraction.ptr[i] - '0') * (uint64_t)factor) / 10;
    }
    for (size_t i = 0; i < quantity->whole.len; i++) {
        if (ckd_mul(&whole, whole, 10) || ckd_add(&whole, whole, quantity->whole.ptr[i] - '0')) {
            return false;
        }
    }
    return !ckd_mul(&whole, whole, factor) && !ckd_add(sum, *sum, whole) &&
           !ckd_add(sum, *sum, part);
}

/* `names` has a blank between them. */
static bool is_unit_among(struct rb_slice unit, const char *names)
{
    for (struct rb_slice rest = rb_slice_text(names), name;
         rb_slice_next_part(&rest, ' ', &name);) {
        if (rb_slice_equal_fold(unit, name)) {
            return true;
        }
    }
    return false;
}

static const char *find_time_unit(struct rb_slice unit, int64_t *ret_ns)
{
    static const struct {
        const char *names;
        int64_t ns;
    } time_units[] = {
        { "ns", 1 },
        { "us \xc2\xb5s \xce\xbcs", 1000 },
        { "ms", 1000000 },
        { "s sec secs second seconds", RB_SECOND_NS },
        { "m min mins minute minutes", 60 * RB_SECOND_NS },
        { "h hr hrs hour hours", HOUR_NS },
        { "d day days", 24 * HOUR_NS },
        { "w week weeks", 168 * HOUR_NS },
    };
    if (rb_slice_equal(unit, RB_S("M"))) { /* the nats tool reads it as months */
        return "has M, which may be minutes or months; write m, or days";
    }
    if (is_unit_among(unit, "mo month months y yr year years")) {
        return "has months or years, whose lengths vary; write days";
    }
    for (size_t i = 0; i < sizeof(time_units) / sizeof(time_units[0]); i++) {
        if (is_unit_among(unit, time_units[i].names)) {
            *ret_ns = time_units[i].ns;
            return NULL;
        }
    }
    return unit.len == 0 ? "has no unit"
                         : "has an unknown unit; the units are ns, us, ms, s, m, h, d and w";
}

const char *rb_typed_duration(struct rb_slice text, int64_t *ret_ns)
{
    int64_t sum = 0;
    text = rb_typed_bare(text);
    (void)take_byte(&text, '+');
    if (rb_slice_equal(text, RB_S("0"))) {
        *ret_ns = 0;
        return NULL;
    }
    do {
        struct quantity quantity = { 0 };
        int64_t unit_ns = 0;
        const char *why = take_quantity(&text, &quantity);
        why = why == NULL ? find_time_unit(quantity.unit, &unit_ns) : why;
        if (why != NULL || !add_quantity(&quantity, unit_ns, &sum)) {
            return why != NULL ? why : TOO_LARGE;
        }
    } while (text.len > 0);
    *ret_ns = sum;
    return NULL;
}

const char *rb_typed_size(struct rb_slice text, int64_t *ret_size)
{
    struct quantity quantity = { 0 };
    int64_t factor = 1, size = 0;
    text = rb_typed_bare(text);
    const bool negative = take_byte(&text, '-');
    const char *const why = take_quantity(&text, &quantity);
    if (why != NULL) {
        return why;
    }
    if (!is_unit_among(quantity.unit, "b byte bytes") &&
        rb_read_size_unit(quantity.unit, &factor) != quantity.unit.len) {
        return "has an unknown unit; the units are B, K, KB or KiB, M, MB or MiB, and so on";
    }
    if (text.len > 0) {
        return "has more than one number";
    }
    if (factor == 1 && quantity.fraction.len > 0) { /* "1.000" may mean a thousand */
        return "has a fraction without a unit such as K or MB";
    }
    if (!add_quantity(&quantity, factor, &size)) {
        return TOO_LARGE;
    }
    *ret_size = negative ? -size : size;
    return NULL;
}

const char *rb_typed_rate(struct rb_slice text, int64_t *ret_rate)
{
    struct rb_slice period = rb_typed_bare(text), amount = RB_S("");
    (void)rb_slice_next_part(&period, '/', &amount);
    return period.ptr == NULL || is_unit_among(rb_slice_trim(period, rb_is_blank), "s sec second")
               ? rb_typed_size(amount, ret_rate)
               : "has another period than /s";
}
