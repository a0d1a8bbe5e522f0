/* out.h - bytes that are written piece by piece. Make one in any of three ways:
 *
 *   struct rb_out out = { .budget = budget };       grows as far as the budget allows
 *   struct rb_out out = { .max = bytes };           grows up to that length
 *   struct rb_out out = rb_out_over(array, bytes);  stays in the caller's memory
 *
 * When there is no room, `failed` is set and later additions are ignored, so one check at the end is enough.
 */
#pragma once

#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_out {
    struct rb_budget *budget; /* may be NULL */
    uint8_t *bytes;
    size_t len, cap;
    size_t max; /* 0: no limit */
    bool failed, borrowed;
    bool refused; /* it has failed for lack of memory, and not at `max` */
    /* The rest belongs to json/write.h. */
    bool begins;
    uint8_t indent; /* blanks per level, which the owner may set; 0: all on one line */
    uint16_t depth;
};

static inline struct rb_out rb_out_over(void *bytes, size_t cap)
{
    return (struct rb_out){ .bytes = bytes, .cap = cap, .borrowed = true };
}

void rb_out_init(struct rb_out *out, struct rb_budget *budget);
/** Frees the bytes. `out` is then empty and can be used again. */
void rb_out_deinit(struct rb_out *out);
/** Makes room for `more` bytes at bytes + len. False: `failed` is set. */
bool rb_out_reserve(struct rb_out *out, size_t more);
void rb_out_add(struct rb_out *out, const void *bytes, size_t len);

static inline void rb_out_put(struct rb_out *out, struct rb_slice text)
{
    rb_out_add(out, text.ptr, text.len);
}

static inline void rb_out_puts(struct rb_out *out, const char *text)
{
    rb_out_add(out, text, strlen(text));
}

__attribute__((format(printf, 2, 3))) void rb_out_printf(struct rb_out *out, const char *format,
                                                         ...);
void rb_out_decimal(struct rb_out *out, uint64_t value);
void rb_out_base64(struct rb_out *out, struct rb_slice bytes);
/** In UTC; see rb_time_text(). */
void rb_out_time(struct rb_out *out, int64_t time_ns);

static inline struct rb_slice rb_out_slice(const struct rb_out *out)
{
    return rb_slice_of(out->bytes, out->len);
}

/** The bytes with a NUL after them, valid until the next addition; "" if `failed` is or gets set. */
const char *rb_out_text(struct rb_out *out);
