/* notes.c - writes down what a parser gave. */
#include "notes.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "test.h"

void note(struct notes *notes, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int len = vsnprintf(notes->text + notes->len, NOTES_MAX - notes->len, format, args);
    va_end(args);
    assert_true(len >= 0 && (size_t)len < NOTES_MAX - notes->len);
    notes->len += (size_t)len;
}

void note_slice(struct notes *notes, const char *name, struct rb_slice s)
{
    uint8_t quoted[256];
    if (s.ptr == NULL) {
        return;
    }
    if (s.len > 64) {
        note(notes, " %s=#%zu:%" PRIx64, name, s.len, rb_slice_hash(s));
        return;
    }
    size_t len = rb_format_quoted(quoted, sizeof(quoted), s);
    note(notes, " %s=%.*s", name, (int)len, (const char *)quoted);
}
