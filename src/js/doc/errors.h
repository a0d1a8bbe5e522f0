/* errors.h - errors of the $JS.API by err_code, with nats-server's texts. */
#pragma once

#include <stdint.h>

#include "js/doc/error_codes.h"
#include "ringbus/slice.h"

struct rb_out;

/** Limit for an error's text; some list subjects, or all consumers of a stream. */
#define RB_JS_ERROR_TEXT_MAX 4096
/** code 0: no error. */
struct rb_js_error {
    uint16_t status, code; /* "code" and "err_code" of the document */
    char text[RB_JS_ERROR_TEXT_MAX];
};
/**
 * Sets an error. `detail` replaces the {placeholder} of the text; NULL if it has none. Returns false, for
 * a check to pass on. An unknown code fails an assertion.
 */
bool rb_js_error_set(struct rb_js_error *error, uint16_t code, const char *detail);
/** The same for texts with two placeholders. */
bool rb_js_error_set_two(struct rb_js_error *error, uint16_t code, const char *first,
                         const char *second);
__attribute__((format(printf, 3, 4))) bool
rb_js_error_format(struct rb_js_error *error, uint16_t code, const char *format, ...);
/** Writes {"code":..,"err_code":..,"description":".."}. */
void rb_js_error_write(struct rb_out *out, const struct rb_js_error *error);
