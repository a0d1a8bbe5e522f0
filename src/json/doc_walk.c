/* doc_walk.c - steps over JSON and reports wrong types (doc_walk.h). */
#include "json/doc_walk.h"

#include <stdio.h>
#include <string.h>

#include "base/ascii.h"
#include "base/utf8.h"

void rb_doc_skip_string(struct rb_doc_read *r)
{
    for (r->at++; r->at < r->end && *r->at != '"'; r->at++) {
        r->at += *r->at == '\\';
    }
    r->at++;
}

struct rb_slice rb_doc_skip_value(struct rb_doc_read *r)
{
    (void)rb_doc_peek(r);
    const uint8_t *begin = r->at;
    uint32_t depth = 0;
    do {
        uint8_t c = rb_doc_peek(r);
        if (c == '"') {
            rb_doc_skip_string(r);
        } else if (c == '{' || c == '[') {
            depth++;
            r->at++;
        } else if (c == '}' || c == ']') {
            depth--;
            r->at++;
        } else if (c == ',' || c == ':') {
            r->at++;
        } else {
            while (r->at < r->end && strchr(" \t\r\n,:]}", *r->at) == NULL) {
                r->at++;
            }
        }
    } while (depth > 0);
    return rb_slice_of(begin, (size_t)(r->at - begin));
}

bool rb_doc_next_item(struct rb_doc_read *r)
{
    uint8_t c = rb_doc_peek(r);
    if (c == ',') {
        r->at++;
        c = rb_doc_peek(r);
    }
    if (c == '}' || c == ']') {
        r->at++;
        return false;
    }
    return true;
}

uint32_t rb_doc_count_items(struct rb_doc_read *r)
{
    const uint8_t *begin = r->at++;
    uint32_t count = 0;
    while (rb_doc_next_item(r)) {
        (void)rb_doc_skip_value(r);
        count++;
    }
    r->at = begin;
    return count;
}

void rb_doc_end_with(struct rb_doc_read *r, const char *text)
{
    (void)snprintf(r->error, RB_DOC_ERROR_MAX, "%s", text);
    r->ended = true;
}

void *rb_doc_take(struct rb_doc_read *r, size_t bytes)
{
    void *memory = rb_arena_take(r->arena, bytes == 0 ? 1 : bytes);
    if (memory == NULL) {
        rb_doc_end_with(r, "not enough memory");
    }
    return memory;
}

const char *rb_doc_kind_of(uint8_t first)
{
    switch (first) {
    case '{':
        return "object";
    case '[':
        return "array";
    case '"':
        return "string";
    case 't':
    case 'f':
        return "bool";
    default:
        return "number";
    }
}

/* Go's name for the type of a field, or of its items if `item`. */
static void type_name(const struct rb_doc_field *field, bool item, char out[80])
{
    static const char *const names[] = {
        [RB_DOC_BOOL] = "bool",
        [RB_DOC_I32] = "int32",
        [RB_DOC_I64] = "int64",
        [RB_DOC_INT] = "int",
        [RB_DOC_DURATION] = "time.Duration",
        [RB_DOC_U32] = "uint32",
        [RB_DOC_U64] = "uint64",
        [RB_DOC_STRING] = "string",
        [RB_DOC_ENUM] = "string",
        [RB_DOC_STRINGS] = "[]string",
        [RB_DOC_I64S] = "[]time.Duration",
        [RB_DOC_U64S] = "[]uint64",
        [RB_DOC_MAP] = "map[string]string",
        [RB_DOC_COUNTS] = "map[string]uint64",
    };
    switch (field->kind) {
    case RB_DOC_OBJECT:
    case RB_DOC_INLINE:
    case RB_DOC_OBJECTS: {
        bool array = field->kind == RB_DOC_OBJECTS && !item;
        (void)snprintf(out, 80, "%s%sserver.%s", array ? "[]" : "",
                       array && (field->flags & RB_DOC_POINTERS) != 0 ? "*" : "",
                       field->type->go_name);
        return;
    }
    default: {
        const char *name = names[field->kind];
        const char *bracket = strchr(name, ']');
        (void)snprintf(out, 80, "%s", item && bracket != NULL ? bracket + 1 : name);
    }
    }
}

void rb_doc_mistyped(struct rb_doc_read *r, const struct rb_doc_field *field, bool item,
                     bool number)
{
    const char *kind = rb_doc_kind_of(rb_doc_peek(r));
    struct rb_slice text = rb_doc_skip_value(r);
    if (r->error[0] != '\0') {
        return;
    }
    char type[80];
    type_name(field, item, type);
    int len = snprintf(r->error, RB_DOC_ERROR_MAX,
                       "json: cannot unmarshal %s%s%.*s into Go struct "
                       "field %s.",
                       kind, number ? " " : "", number ? (int)(text.len < 64 ? text.len : 64) : 0,
                       (const char *)text.ptr, r->inside->go_name);
    for (uint32_t i = 0; i < r->depth && len < RB_DOC_ERROR_MAX; i++) {
        len += snprintf(r->error + len, RB_DOC_ERROR_MAX - (size_t)len, "%s%s", i == 0 ? "" : ".",
                        r->path[i]);
    }
    if (len < RB_DOC_ERROR_MAX) {
        (void)snprintf(r->error + len, RB_DOC_ERROR_MAX - (size_t)len, " of type %s", type);
    }
}

static uint32_t hex4(const uint8_t *at)
{
    uint32_t code = 0;
    for (int i = 0; i < 4; i++) {
        code = code << 4 | (uint32_t)rb_hex_value(at[i]);
    }
    return code;
}

/* Decodes the escape at *at, after its backslash; half a surrogate pair is not a character. */
static size_t put_escape(uint8_t *out, const uint8_t **at, const uint8_t *end)
{
    static const char names[] = "bfnrt", bytes[] = "\b\f\n\r\t";
    uint8_t c = *(*at)++;
    if (c != 'u') {
        const char *found = strchr(names, c);
        out[0] = found != NULL ? (uint8_t)bytes[found - names] : c;
        return 1;
    }
    uint32_t code = hex4(*at);
    *at += 4;
    if (code >= 0xd800 && code < 0xe000) {
        uint32_t low = 0;
        if (code < 0xdc00 && end - *at >= 6 && (*at)[0] == '\\' && (*at)[1] == 'u') {
            low = hex4(*at + 2);
        }
        if (low >= 0xdc00 && low < 0xe000) {
            *at += 6;
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        } else {
            code = RB_UTF8_REPLACEMENT;
        }
    }
    return rb_utf8_encode(code, out);
}

struct rb_slice rb_doc_read_string(struct rb_doc_read *r)
{
    const uint8_t *begin = r->at + 1;
    rb_doc_skip_string(r);
    const uint8_t *end = r->at - 1;
    size_t cap = 0;
    for (const uint8_t *at = begin; at < end; at++) {
        cap += *at >= 0x80 ? 3 : 1;
    }
    uint8_t *out = cap == 0 ? NULL : rb_doc_take(r, cap + 1);
    if (out == NULL) {
        return rb_slice_of(NULL, 0);
    }
    size_t len = 0;
    for (const uint8_t *at = begin; at < end;) {
        if (*at == '\\') {
            at++;
            len += put_escape(out + len, &at, end);
            continue;
        }
        size_t bytes = rb_utf8_len(at, (size_t)(end - at));
        if (bytes == 0) {
            len += rb_utf8_encode(RB_UTF8_REPLACEMENT, out + len);
            at++;
        } else {
            memcpy(out + len, at, bytes);
            len += bytes;
            at += bytes;
        }
    }
    return rb_slice_of(out, len);
}
