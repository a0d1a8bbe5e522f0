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

static const char *read_truth(struct rb_slice text, bool *ret_truth)
{
    *ret_truth = rb_slice_equal_fold(rb_typed_bare(text), RB_S("true"));
    return *ret_truth || rb_slice_equal_fold(rb_typed_bare(text), RB_S("false"))
               ? NULL
               : "is neither true nor false";
}

bool rb_jwt_read_switch(struct rb_jwt_reader *reader, const struct rb_jwt *jwt, const char *what,
                        const char *name)
{
    const size_t skipped = sizeof(TAG_PREFIX) - 1;
    bool is_on = false, seen = false;
    for (uint32_t i = 0; i < jwt->tags.count; i++) {
        const struct rb_slice tag = jwt->tags.items[i];
        struct rb_slice value = tag, key;
        if (!tag_starts(tag, RB_S(TAG_PREFIX)) || !rb_slice_next_part(&value, ':', &key) ||
            !rb_slice_equal_fold(rb_slice_of(key.ptr + skipped, key.len - skipped),
                                 rb_slice_text(name))) {
            continue;
        }
        const char *const problem =
            seen ? REPEATED : read_truth(value.ptr == nullptr ? RB_S("true") : value, &is_on);
        if (problem != nullptr) {
            refuse_tag(reader, jwt, what, tag, problem);
        }
        seen = true;
    }
    return is_on;
}

/* These four return what is wrong with the value; NULL: nothing. */
static const char *read_max_remote(struct rb_slice text, struct rb_policy_jetstream *jetstream)
{
    return read_size(text, &jetstream->max_remote);
}

static const char *read_local_bytes(struct rb_slice text, struct rb_policy_jetstream *jetstream)
{
    int64_t *const bytes = &jetstream->bucket.local_bytes;
    const char *const why = rb_typed_size(text, bytes);
    jetstream->bucket.has_local_bytes = true;
    return why != NULL || (*bytes >= 0 && *bytes <= RB_POLICY_LOCAL_BYTES_MAX)
               ? why
               : "is no size from 0 to 512PB";
}

static const char *read_local_age(struct rb_slice text, struct rb_policy_jetstream *jetstream)
{
    int64_t ns = 0;
    const char *const why = rb_typed_duration(text, &ns);
    jetstream->bucket.local_age_ns = (uint64_t)ns;
    return why != NULL || ns > 0 ? why : "is no positive duration";
}

static const char *read_backup(struct rb_slice text, struct rb_policy_jetstream *jetstream)
{
    return read_truth(text, &jetstream->bucket.backup);
}

void rb_jwt_read_bucket_tags(struct rb_jwt_reader *reader, const struct rb_jwt *jwt,
                             struct rb_policy_jetstream *jetstream)
{
    static const struct {
        const char *name, *form;
        const char *(*read)(struct rb_slice text, struct rb_policy_jetstream *jetstream);
    } known[] = {
#define KNOWN_TAG(name, value)                                                                     \
    { TAG_PREFIX #name, "is not of the form " TAG_PREFIX #name ":" value, read_##name }
        KNOWN_TAG(max_remote, "SIZE"),
        KNOWN_TAG(local_bytes, "SIZE"),
        KNOWN_TAG(local_age, "DURATION"),
        KNOWN_TAG(backup, "true"),
#undef KNOWN_TAG
    };
    for (size_t k = 0; k < _Countof(known); k++) {
        const struct rb_slice name = rb_slice_text(known[k].name);
        bool seen = false;
        for (uint32_t i = 0; i < jwt->tags.count; i++) {
            const struct rb_slice tag = jwt->tags.items[i];
            if (!tag_starts(tag, name)) {
                continue;
            }
            const char *problem =
                seen ? REPEATED
                : tag.len == name.len || tag.ptr[name.len] != ':'
                    ? known[k].form
                    : known[k].read(rb_slice_of(tag.ptr + name.len + 1, tag.len - name.len - 1),
                                    jetstream);
            if (problem == NULL && jetstream->max_remote == 0 &&
                rb_policy_bucket_is_set(&jetstream->bucket)) {
                problem = "needs the tag " TAG_PREFIX "max_remote:SIZE";
            }
            if (problem != NULL) {
                refuse_tag(reader, jwt, "account", tag, problem);
            }
            seen = true;
        }
    }
}
