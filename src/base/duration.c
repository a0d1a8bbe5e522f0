/* duration.c - see duration.h. Replicas read durations in headers, so each must get the same number. */
#include "base/duration.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/ascii.h"
#include "base/number.h"

#define MINUTE_NS (60 * RB_SECOND_NS)
#define SHOWN_MAX 64
#define UNIT_SHOWN_MAX 32

static const struct unit {
    const char *name;
    uint64_t ns;
} units[] = {
    { "ns", 1 },        { "\xc2\xb5s", 1000 },   { "ms", 1000000 }, { "s", RB_SECOND_NS },
    { "m", MINUTE_NS }, { "h", 60 * MINUTE_NS }, { "us", 1000 },    { "\xce\xbcs", 1000 },
};

const char *rb_duration_text(int64_t ns, char out[RB_DURATION_TEXT_MAX])
{
    const uint64_t size = ns < 0 ? 0 - (uint64_t)ns : (uint64_t)ns, minutes = size / MINUTE_NS;
    const struct unit *unit = units;
    while (unit->ns < RB_SECOND_NS && (size == 0 || size >= 1000 * unit->ns)) {
        unit++;
    }
    char *at = stpcpy(out, ns < 0 ? "-" : "");
    const char *const end = out + RB_DURATION_TEXT_MAX;
    if (minutes >= 60) {
        at += snprintf(at, (size_t)(end - at), "%" PRIu64 "h", minutes / 60);
    }
    if (minutes > 0) {
        at += snprintf(at, (size_t)(end - at), "%" PRIu64 "m", minutes % 60);
    }
    at += snprintf(at, (size_t)(end - at), "%" PRIu64 ".%09" PRIu64, size % MINUTE_NS / unit->ns,
                   size % unit->ns * (RB_SECOND_NS / unit->ns));
    while (at[-1] == '0') {
        at--;
    }
    (void)stpcpy(at - (at[-1] == '.'), unit->name);
    return out;
}

enum fault { NONE, INVALID, NO_UNIT, UNKNOWN_UNIT };

/* Reads one number with its unit at *at, and adds it to *sum. */
static enum fault add_part(struct rb_slice text, size_t *at, uint64_t *sum,
                           struct rb_slice *ret_unit)
{
    uint64_t whole = 0, fraction = 0, scale = 1;
    size_t i = *at;
    for (; i < text.len && rb_is_digit(text.ptr[i]); i++) {
        if (whole > UINT64_MAX / 100) {
            return INVALID;
        }
        whole = whole * 10 + (uint64_t)(text.ptr[i] - '0');
    }
    const bool has_point = i < text.len && text.ptr[i] == '.';
    for (i += has_point; i < text.len && rb_is_digit(text.ptr[i]); i++) {
        if (scale < UINT64_C(1000000000000)) {
            fraction = fraction * 10 + (uint64_t)(text.ptr[i] - '0');
            scale *= 10;
        }
    }
    if (i - *at == has_point) {
        return INVALID;
    }
    for (*at = i; *at < text.len && !rb_is_digit(text.ptr[*at]) && text.ptr[*at] != '.';) {
        ++*at;
    }
    *ret_unit = rb_slice_of(text.ptr + i, *at - i);
    for (const struct unit *unit = units; unit < units + sizeof(units) / sizeof(units[0]); unit++) {
        if (rb_slice_equal(*ret_unit, rb_slice_text(unit->name))) {
            if (whole > INT64_MAX / unit->ns) {
                return INVALID;
            }
            const uint64_t ns = whole * unit->ns +
                                (uint64_t)((double)fraction * ((double)unit->ns / (double)scale));
            return ckd_add(sum, *sum, ns) || *sum > INT64_MAX ? INVALID : NONE;
        }
    }
    return ret_unit->len == 0 ? NO_UNIT : UNKNOWN_UNIT;
}

bool rb_duration_read(struct rb_slice text, int64_t *ret_ns, char *problem, size_t problem_cap)
{
    size_t at = text.len > 0 && (text.ptr[0] == '-' || text.ptr[0] == '+');
    enum fault fault = at == text.len ? INVALID : NONE;
    struct rb_slice unit = RB_S("");
    uint64_t sum = 0;
    at += at + 1 == text.len && text.ptr[at] == '0';
    while (fault == NONE && at < text.len) {
        fault = add_part(text, &at, &sum, &unit);
    }
    const struct rb_slice shown = rb_slice_of(text.ptr, rb_min(text.len, SHOWN_MAX));
    if (fault == NONE) {
        *ret_ns = text.ptr[0] == '-' ? -(int64_t)sum : (int64_t)sum;
    } else if (fault == UNKNOWN_UNIT) {
        unit.len = rb_min(unit.len, UNIT_SHOWN_MAX);
        (void)snprintf(problem, problem_cap, "time: unknown unit \"%.*s\" in duration \"%.*s\"",
                       RB_S_ARG(unit), RB_S_ARG(shown));
    } else {
        (void)snprintf(problem, problem_cap, "time: %s duration \"%.*s\"",
                       fault == NO_UNIT ? "missing unit in" : "invalid", RB_S_ARG(shown));
    }
    return fault == NONE;
}
