/* rates.c - reads publish rate limits from the tags of a JWT, such as "ringbus.max_publish_rate:1000". */
#include "jwt/jwt_inside.h"

#include "base/ascii.h"
#include "base/number.h"

#define TAG_PREFIX "ringbus."
#define TAG_SHOWN_MAX 96

static bool read_rate(struct rb_slice text, uint64_t *ret_rate)
{
    if (rb_slice_equal(text, RB_S("-1"))) {
        *ret_rate = 0;
        return true;
    }
    size_t digits = 0;
    while (digits < text.len && rb_is_digit(text.ptr[digits])) {
        digits++;
    }
    const struct rb_slice unit = rb_slice_of(text.ptr + digits, text.len - digits);
    int64_t factor;
    uint64_t number;
    return rb_read_size_unit(unit, &factor) == unit.len &&
           rb_slice_decimal(rb_slice_of(text.ptr, digits), 18, &number) &&
           !__builtin_mul_overflow(number, factor, ret_rate) && *ret_rate > 0 &&
           *ret_rate <= INT64_MAX;
}

/* `setting` is a tag without TAG_PREFIX. Returns what is wrong with it; NULL: nothing. */
static const char *read_rate_tag(struct rb_slice setting, bool seen[RB_RATE_UNITS],
                                 struct rb_rates *rates)
{
    const uint8_t *const colon = memchr(setting.ptr, ':', setting.len);
    const size_t name_len = colon == NULL ? setting.len : (size_t)(colon - setting.ptr);
    for (enum rb_rate_unit unit = 0; unit < RB_RATE_UNITS; unit++) {
        if (!rb_slice_equal_fold(rb_slice_of(setting.ptr, name_len),
                                 rb_slice_text(rb_rate_name(unit)))) {
            continue;
        }
        if (seen[unit]) {
            return "another tag sets the same limit";
        }
        seen[unit] = true;
        return colon != NULL && read_rate(rb_slice_of(colon + 1, setting.len - name_len - 1),
                                          &rates->per_second[unit])
                   ? NULL
                   : "its value must be a positive whole number, or -1 for no limit";
    }
    return "the limits are max_publish_rate and max_publish_bytes_rate";
}

struct rb_rates rb_jwt_read_rates(struct rb_jwt_reader *reader, const struct rb_jwt *jwt,
                                  const char *what)
{
    const struct rb_slice start = RB_S(TAG_PREFIX "max_publish");
    const size_t skipped = sizeof(TAG_PREFIX) - 1;
    struct rb_rates rates = { 0 };
    bool seen[RB_RATE_UNITS] = { false };
    for (uint32_t i = 0; i < jwt->tags.count; i++) {
        const struct rb_slice tag = jwt->tags.items[i];
        const char *const problem =
            tag.len >= start.len && rb_slice_equal_fold(rb_slice_of(tag.ptr, start.len), start)
                ? read_rate_tag(rb_slice_of(tag.ptr + skipped, tag.len - skipped), seen, &rates)
                : NULL;
        if (problem != NULL) {
            rb_jwt_fail(reader, "tag \"%.*s\" of %s %.*s: %s",
                        tag.len < TAG_SHOWN_MAX ? (int)tag.len : TAG_SHOWN_MAX,
                        (const char *)tag.ptr, what, RB_S_ARG(jwt->subject), problem);
        }
    }
    return rates;
}
