/* rates.c - reads limits from the tags of a JWT, such as "ringbus.max_publish_rate:1000". */
#include "jwt/jwt_inside.h"

#include "base/number.h"

#define TAG_PREFIX "ringbus."
#define TAG_SHOWN_MAX 96

/* Reads -1, or a whole number that may have a unit. */
static bool read_amount(struct rb_slice text, int64_t *ret_amount)
{
    if (rb_slice_equal(text, RB_S("-1"))) {
        *ret_amount = -1;
        return true;
    }
    return rb_parse_size(text, ret_amount);
}

static bool read_rate(struct rb_slice text, uint64_t *ret_rate)
{
    int64_t amount = 0;
    const bool valid = read_amount(text, &amount) && amount != 0;
    *ret_rate = amount < 0 ? 0 : (uint64_t)amount;
    return valid;
}

static bool tag_starts(struct rb_slice tag, struct rb_slice start)
{
    return tag.len >= start.len && rb_slice_equal_fold(rb_slice_of(tag.ptr, start.len), start);
}

static void refuse_tag(struct rb_jwt_reader *reader, const struct rb_jwt *jwt, const char *what,
                       struct rb_slice tag, const char *problem)
{
    rb_jwt_fail(reader, "tag \"%.*s\" of %s %.*s: %s", (int)rb_min(tag.len, TAG_SHOWN_MAX),
                (const char *)tag.ptr, what, RB_S_ARG(jwt->subject), problem);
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
            tag_starts(tag, start)
                ? read_rate_tag(rb_slice_of(tag.ptr + skipped, tag.len - skipped), seen, &rates)
                : NULL;
        if (problem != NULL) {
            refuse_tag(reader, jwt, what, tag, problem);
        }
    }
    return rates;
}

int64_t rb_jwt_read_max_remote(struct rb_jwt_reader *reader, const struct rb_jwt *jwt)
{
    const struct rb_slice name = RB_S(TAG_PREFIX "max_remote");
    int64_t bytes = 0;
    bool seen = false;
    for (uint32_t i = 0; i < jwt->tags.count; i++) {
        const struct rb_slice tag = jwt->tags.items[i];
        if (!tag_starts(tag, name)) {
            continue;
        }
        if (seen) {
            refuse_tag(reader, jwt, "account", tag, "another tag sets the same limit");
        } else if (tag.len == name.len || tag.ptr[name.len] != ':' ||
                   !read_amount(rb_slice_of(tag.ptr + name.len + 1, tag.len - name.len - 1),
                                &bytes)) {
            refuse_tag(reader, jwt, "account", tag,
                       "its form is " TAG_PREFIX "max_remote:SIZE, with -1 for no limit");
        }
        seen = true;
    }
    return bytes;
}
