/* errors.c - see errors.h. */
#include "js/doc/errors.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "json/doc.h"
#include "ringbus/check.h"

#define FIRST_CODE RB_JS_E_ACCOUNT_RESOURCES
#define ROW(code, name, status, text) [(code) - FIRST_CODE] = { status, text },

static const struct {
    uint16_t status;
    const char *text;
} errors[] = { RB_JS_ERRORS(ROW) };

static void put(struct rb_js_error *error, size_t *len, const char *text, size_t text_len)
{
    size_t room = sizeof(error->text) - 1 - *len;
    size_t taken = text_len < room ? text_len : room;
    memcpy(error->text + *len, text, taken);
    *len += taken;
}

bool rb_js_error_set_two(struct rb_js_error *error, uint16_t code, const char *first,
                         const char *second)
{
    rb_assert(code >= FIRST_CODE && code < FIRST_CODE + sizeof(errors) / sizeof(errors[0]));
    rb_assert(errors[code - FIRST_CODE].text != NULL);
    error->code = code;
    error->status = errors[code - FIRST_CODE].status;
    const char *details[] = { first, second }, *at = errors[code - FIRST_CODE].text;
    size_t len = 0;
    for (int i = 0; i < 2 && details[i] != NULL; i++) {
        const char *open = strchr(at, '{');
        if (open == NULL) {
            break;
        }
        put(error, &len, at, (size_t)(open - at));
        put(error, &len, details[i], strlen(details[i]));
        at = strchr(open, '}') + 1;
    }
    put(error, &len, at, strlen(at));
    error->text[len] = '\0';
    return false;
}

bool rb_js_error_set(struct rb_js_error *error, uint16_t code, const char *detail)
{
    return rb_js_error_set_two(error, code, detail, NULL);
}

bool rb_js_error_format(struct rb_js_error *error, uint16_t code, const char *format, ...)
{
    char detail[RB_JS_ERROR_TEXT_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(detail, sizeof(detail), format, args);
    va_end(args);
    return rb_js_error_set(error, code, detail);
}

void rb_js_error_write(struct rb_out *out, const struct rb_js_error *error)
{
    rb_json_object(out);
    rb_json_set_uint(out, "code", error->status);
    rb_json_opt_uint(out, "err_code", error->code);
    rb_json_opt_text(out, "description", error->text);
    rb_json_object_end(out);
}
