/* out.h - bytes that grow against a budget, and values of JSON in them. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ringbus/mem.h"
#include "ringbus/slice.h"

/**
 * A growing text, for documents of any length. `failed` is set when memory is refused; later
 * additions are ignored.
 */
struct rb_out {
    struct rb_budget *budget;
    uint8_t *bytes;
    size_t len, cap;
    bool failed;
};
void rb_out_init(struct rb_out *out, struct rb_budget *budget);
void rb_out_deinit(struct rb_out *out);
/** Makes room for `more` bytes behind the text. False: `failed` is set. */
bool rb_out_reserve(struct rb_out *out, size_t more);
void rb_out_put(struct rb_out *out, struct rb_slice text);
/**
 * Adds a decimal number. Documents have so many that format strings would take most of the time.
 */
void rb_out_number(struct rb_out *out, int64_t value);
__attribute__((format(printf, 2, 3))) void rb_out_printf(struct rb_out *out, const char *format,
                                                         ...);
/** Adds a quoted JSON string in Go's escaping. */
void rb_out_string(struct rb_out *out, struct rb_slice text);
/** Adds quoted base64, as in JSON. */
void rb_out_base64(struct rb_out *out, struct rb_slice bytes);
static inline struct rb_slice rb_out_slice(const struct rb_out *out)
{
    return rb_slice_of(out->bytes, out->len);
}
