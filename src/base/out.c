/* out.c - see out.h. */
#include "base/out.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/base64.h"
#include "base/time_text.h"

#define FIRST_BYTES 256
#define DOUBLED_BYTES_MAX (1u << 20) /* the budget counts the unused part, too */

void rb_out_init(struct rb_out *out, struct rb_budget *budget)
{
    *out = (struct rb_out){ .budget = budget };
}

void rb_out_deinit(struct rb_out *out)
{
    rb_assert(!out->borrowed);
    rb_free(out->budget, out->bytes, out->cap);
    *out = (struct rb_out){ .budget = out->budget, .max = out->max };
}

static bool grow(struct rb_out *out, size_t more)
{
    size_t cap = out->cap < FIRST_BYTES ? FIRST_BYTES : out->cap;
    while (cap - out->len < more) {
        cap += cap < DOUBLED_BYTES_MAX ? cap : cap / 4;
    }
    uint8_t *const bytes =
        out->borrowed ? NULL : rb_realloc(out->budget, out->bytes, out->cap, cap);
    if (bytes != NULL) {
        out->bytes = bytes;
        out->cap = cap;
    }
    out->refused = bytes == NULL;
    return bytes != NULL;
}

/* `spare` bytes, for a NUL, do not count against `max`. */
static inline bool reserve(struct rb_out *out, size_t more, size_t spare)
{
    out->failed = out->failed || (out->max != 0 && more > out->max - out->len) ||
                  (out->cap - out->len < more + spare && !grow(out, more + spare));
    return !out->failed;
}

bool rb_out_reserve(struct rb_out *out, size_t more)
{
    return reserve(out, more, 0);
}

void rb_out_add(struct rb_out *out, const void *bytes, size_t len)
{
    if (len > 0 && reserve(out, len, 0)) {
        memcpy(out->bytes + out->len, bytes, len);
        out->len += len;
    }
}

void rb_out_printf(struct rb_out *out, const char *format, ...)
{
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    const int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    rb_assert(len >= 0);
    if (reserve(out, (size_t)len, 1)) {
        (void)vsnprintf((char *)out->bytes + out->len, (size_t)len + 1, format, again);
        out->len += (size_t)len;
    }
    va_end(again);
}

void rb_out_decimal(struct rb_out *out, uint64_t value)
{
    uint8_t digits[20];
    rb_out_add(out, digits, rb_format_decimal(digits, value));
}

void rb_out_base64(struct rb_out *out, struct rb_slice bytes)
{
    if (bytes.len > 0 && reserve(out, RB_BASE64_LEN(bytes.len), 0)) {
        out->len += rb_base64_encode(bytes, out->bytes + out->len).len;
    }
}

void rb_out_time(struct rb_out *out, int64_t time_ns)
{
    char text[RB_TIME_TEXT_MAX];
    rb_out_puts(out, rb_time_text(time_ns, 0, text));
}

const char *rb_out_text(struct rb_out *out)
{
    if (!reserve(out, 0, 1)) {
        return "";
    }
    out->bytes[out->len] = '\0';
    return (const char *)out->bytes;
}
