/* rates.c - reads limits from the tags of a JWT, such as "ringbus.max_publish_rate:1000". */
#include "jwt/jwt_inside.h"

#include "base/number.h"
#include "base/typed.h"

#define TAG_PREFIX "ringbus."
#define TAG_SHOWN_MAX 96
#define REPEATED "sets the same limit as another tag"

/* Returns what is wrong with the value; NULL: nothing. */
static const char *read_rate(struct rb_slice text, uint64_t *ret_rate)
{
    int64_t rate = 0;
    const char *const why = rb_typed_rate(text, &rate);
    *ret_rate = rate < 0 ? 0 : (uint64_t)rate;
    return why != NULL || rate > 0 || rate == -1 ? why : "must be positive, or -1 for no limit";
}

static const char *read_size(struct rb_slice text, int64_t *ret_bytes)
{
    const char *const why = rb_typed_size(text, ret_bytes);
    return why != NULL || *ret_bytes >= -1 ? why : "is negative, and not -1 for no limit";
}

static bool tag_starts(struct rb_slice tag, struct rb_slice start)
{
    return tag.len >= start.len && rb_slice_equal_fold(rb_slice_of(tag.ptr, start.len), start);
}

static void refuse_tag(struct rb_jwt_reader *reader, const struct rb_jwt *jwt, const char *what,
                       struct rb_slice tag, const char *problem)
{
    rb_jwt_fail(reader, "tag \"%.*s\" of %s %.*s %s", (int)rb_min(tag.len, TAG_SHOWN_MAX),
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
            return REPEATED;
        }
        seen[unit] = true;
        return colon == NULL ? "has no colon and value"
                             : read_rate(rb_slice_of(colon + 1, setting.len - name_len - 1),
                                         &rates->per_second[unit]);
    }
    return "is neither max_publish_rate nor max_publish_bytes_rate";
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
        const char *const problem =
            seen ? REPEATED
            : tag.len == name.len || tag.ptr[name.len] != ':'
                ? "is not of the form " TAG_PREFIX "max_remote:SIZE"
                : read_size(rb_slice_of(tag.ptr + name.len + 1, tag.len - name.len - 1), &bytes);
        if (problem != NULL) {
            refuse_tag(reader, jwt, "account", tag, problem);
        }
        seen = true;
    }
    return bytes;
}
