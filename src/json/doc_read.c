/* doc_read.c - reads JSON into structs, as strictly as Go's encoding/json and with its error texts.
 *
 * 1. As in Go, the whole text of a value is validated (syntax.c) before any of it is read, so the
 *    functions below meet valid JSON only.
 * 2. A value of the wrong type, or an unknown field, is remembered (the first one counts), and
 *    reading continues. A value that its type refuses (enums, times) ends the reading and is
 *    reported.
 * 3. The walk recurses along the tables, which are finite; unknown values are skipped by counting
 *    brackets.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/ascii.h"
#include "base/utf8.h"
#include "json/doc.h"
#include "json/doc_inside.h"
#include "json/doc_walk.h"
#include "json/syntax.h"
#include "base/time_text.h"

#define ARENA_BYTES 896 /* enough for a usual CONNECT */

/* Copies a number's text for C's functions; false: not an integer, or too long to be one. */
static bool number_text(struct rb_slice text, char out[24])
{
    if (text.len >= 24) {
        return false;
    }
    for (size_t i = text.ptr[0] == '-'; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9') {
            return false;
        }
    }
    memcpy(out, text.ptr, text.len);
    out[text.len] = '\0';
    return true;
}

static bool is_number(uint8_t first)
{
    return first == '-' || (first >= '0' && first <= '9');
}

static void read_signed(struct rb_doc_read *r, const struct rb_doc_field *field, bool item,
                        int64_t *ret_value)
{
    const uint8_t *begin = r->at;
    if (!is_number(rb_doc_peek(r))) {
        rb_doc_mistyped(r, field, item, false);
        return;
    }
    char text[24];
    errno = 0;
    if (number_text(rb_doc_skip_value(r), text)) {
        int64_t value = strtoll(text, NULL, 10);
        if (errno == 0 && (field->kind != RB_DOC_I32 || (int32_t)value == value)) {
            *ret_value = value;
            return;
        }
    }
    r->at = begin;
    rb_doc_mistyped(r, field, item, true);
}

static void read_unsigned(struct rb_doc_read *r, const struct rb_doc_field *field, bool item,
                          uint64_t *ret_value)
{
    const uint8_t *begin = r->at;
    if (!is_number(rb_doc_peek(r))) {
        rb_doc_mistyped(r, field, item, false);
        return;
    }
    char text[24];
    errno = 0;
    if (number_text(rb_doc_skip_value(r), text) && text[0] != '-') {
        uint64_t value = strtoull(text, NULL, 10);
        if (errno == 0 && (field->kind != RB_DOC_U32 || value <= UINT32_MAX)) {
            *ret_value = value;
            return;
        }
    }
    r->at = begin;
    rb_doc_mistyped(r, field, item, true);
}

static void read_enum(struct rb_doc_read *r, const struct rb_doc_field *field, uint8_t *ret_value)
{
    uint8_t first = rb_doc_peek(r);
    if ((field->flags & RB_DOC_TEXT) != 0 && first != '"' && first != 'n') {
        /* In Go, the error of a type with its own decoder ends the reading and replaces earlier
         * errors. */
        r->error[0] = '\0';
        rb_doc_mistyped(r, field, false, false);
        r->ended = true;
        return;
    }
    struct rb_slice raw = first == '"' ? (struct rb_slice){ NULL, 0 } : rb_doc_skip_value(r);
    if (first == '"') {
        const uint8_t *begin = r->at;
        struct rb_slice name = rb_doc_read_string(r);
        raw = rb_slice_of(begin, (size_t)(r->at - begin));
        if (name.len == 0 && (field->flags & RB_DOC_FIRST) != 0) {
            *ret_value = 0;
            return;
        }
        for (uint8_t i = 0; !r->ended && field->names[i] != NULL; i++) {
            struct rb_slice known = rb_slice_text(field->names[i]);
            if (rb_slice_equal(known, name) ||
                ((field->flags & RB_DOC_ANY_CASE) != 0 && rb_slice_equal_fold(known, name))) {
                *ret_value = i;
                return;
            }
        }
    }
    if (r->ended) {
        return;
    }
    char text[RB_DOC_ERROR_MAX];
    size_t len = field->refusal == NULL ? 0 : strlen(field->refusal);
    if (field->refusal == NULL) {
        uint8_t quoted[200];
        size_t quoted_len = rb_format_quoted(quoted, sizeof(quoted), raw);
        (void)snprintf(text, sizeof(text), "can not unmarshal \"%.*s\"", (int)quoted_len,
                       (const char *)quoted);
    } else if (len > 0 && field->refusal[len - 1] == ' ') {
        (void)snprintf(text, sizeof(text), "%s%.*s", field->refusal,
                       (int)(raw.len < 200 ? raw.len : 200), (const char *)raw.ptr);
    } else {
        (void)snprintf(text, sizeof(text), "%s", field->refusal);
    }
    rb_doc_end_with(r, text);
}

static void read_time(struct rb_doc_read *r, int64_t *ret_value)
{
    if (rb_doc_peek(r) != '"') {
        rb_doc_end_with(r, "Time.UnmarshalJSON: input is not a JSON string");
        return;
    }
    /* Go reads the text between the quotes without decoding escapes. */
    struct rb_slice text = rb_doc_skip_value(r);
    char error[RB_TIME_ERROR_MAX];
    if (!rb_time_parse(rb_slice_of(text.ptr + 1, text.len - 2), ret_value, error)) {
        rb_doc_end_with(r, error);
    } else if (*ret_value == RB_DOC_NO_TIME) {
        *ret_value = RB_DOC_ZERO_TIME;
    }
}

static void read_strings(struct rb_doc_read *r, const struct rb_doc_field *field,
                         struct rb_doc_strings *strings)
{
    uint32_t count = rb_doc_count_items(r);
    struct rb_slice *items = rb_doc_take(r, count * sizeof(*items));
    r->at++;
    for (uint32_t i = 0; !r->ended && rb_doc_next_item(r); i++) {
        if (rb_doc_peek(r) == '"') {
            items[i] = rb_doc_read_string(r);
        } else if (*r->at == 'n') {
            (void)rb_doc_skip_value(r);
        } else {
            rb_doc_mistyped(r, field, true, false);
        }
    }
    if (!r->ended) {
        *strings = (struct rb_doc_strings){ items, count };
    }
}

static void read_numbers(struct rb_doc_read *r, const struct rb_doc_field *field,
                         struct rb_doc_i64s *numbers)
{
    uint32_t count = rb_doc_count_items(r);
    int64_t *items = rb_doc_take(r, count * sizeof(*items));
    r->at++;
    for (uint32_t i = 0; !r->ended && rb_doc_next_item(r); i++) {
        if (rb_doc_peek(r) == 'n') {
            (void)rb_doc_skip_value(r);
        } else {
            read_signed(r, field, true, &items[i]);
        }
    }
    if (!r->ended) {
        *numbers = (struct rb_doc_i64s){ items, count };
    }
}

/* Checks arrays of numbers and maps to numbers, whose values are not kept. */
static void check_numbers(struct rb_doc_read *r, const struct rb_doc_field *field)
{
    bool map = *r->at++ == '{';
    uint64_t ignored;
    while (!r->ended && rb_doc_next_item(r)) {
        if (map) {
            rb_doc_skip_string(r);
            (void)rb_doc_peek(r);
            r->at++; /* ':' */
        }
        if (rb_doc_peek(r) == 'n') {
            (void)rb_doc_skip_value(r);
        } else {
            read_unsigned(r, field, true, &ignored);
        }
    }
}

static int compare_pairs(const struct rb_doc_pair *a, const struct rb_doc_pair *b)
{
    return rb_slice_order(a->key, b->key);
}

/* Sorts pairs. The sort is stable, which qsort of glibc may not be, because the last of equal keys
 * counts. */
static void sort_pairs(struct rb_doc_pair *items, struct rb_doc_pair *spare, uint32_t count)
{
    for (uint32_t width = 1; width < count; width *= 2) {
        for (uint32_t begin = 0; begin < count; begin += 2 * width) {
            uint32_t middle = count - begin > width ? begin + width : count;
            uint32_t end = count - begin > 2 * width ? begin + 2 * width : count;
            uint32_t a = begin, b = middle;
            for (uint32_t i = begin; i < end; i++) {
                bool left = a < middle && (b >= end || compare_pairs(&items[a], &items[b]) <= 0);
                spare[i] = left ? items[a++] : items[b++];
            }
        }
        memcpy(items, spare, count * sizeof(*items));
    }
}

static void read_map(struct rb_doc_read *r, const struct rb_doc_field *field,
                     struct rb_doc_map *map)
{
    uint32_t room = map->count;
    const uint8_t *begin = r->at++;
    while (rb_doc_next_item(r)) {
        rb_doc_skip_string(r);
        (void)rb_doc_peek(r);
        r->at++;
        (void)rb_doc_skip_value(r);
        room++;
    }
    r->at = begin + 1;
    struct rb_doc_pair *items = rb_doc_take(r, room * sizeof(*items));
    struct rb_doc_pair *spare = rb_doc_take(r, room * sizeof(*items));
    if (r->ended) {
        return;
    }
    uint32_t count = map->count;
    if (count > 0) {
        memcpy(items, map->items, count * sizeof(*items));
    }
    while (!r->ended && rb_doc_next_item(r)) {
        struct rb_doc_pair pair = { .key = rb_doc_read_string(r) };
        (void)rb_doc_peek(r);
        r->at++;
        if (rb_doc_peek(r) == '"') {
            pair.value = rb_doc_read_string(r);
        } else if (*r->at == 'n') {
            (void)rb_doc_skip_value(r);
        } else {
            rb_doc_mistyped(r, field, true, false);
        }
        items[count++] = pair;
    }
    sort_pairs(items, spare, count);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (kept > 0 && compare_pairs(&items[kept - 1], &items[i]) == 0) {
            kept--;
        }
        items[kept++] = items[i];
    }
    *map = (struct rb_doc_map){ items, kept, true };
}

static void read_members(struct rb_doc_read *r, const struct rb_doc_type *type, void *doc);

static void read_objects(struct rb_doc_read *r, const struct rb_doc_field *field,
                         struct rb_doc_objects *objects)
{
    uint32_t count = rb_doc_count_items(r);
    if (count > RB_DOC_OBJECTS_MAX) {
        rb_doc_end_with(r, "too many items in an array");
        return;
    }
    uint8_t *items = rb_doc_take(r, count * field->type->size);
    r->at++;
    for (uint32_t i = 0; !r->ended && rb_doc_next_item(r); i++) {
        void *item = items + i * field->type->size;
        rb_doc_init(field->type, item);
        if (rb_doc_peek(r) == '{') {
            read_members(r, field->type, item);
        } else if (*r->at == 'n') {
            (void)rb_doc_skip_value(r);
        } else {
            rb_doc_mistyped(r, field, true, false);
        }
    }
    if (!r->ended) {
        *objects = (struct rb_doc_objects){ items, count };
    }
}

static void read_object(struct rb_doc_read *r, const struct rb_doc_field *field, void **object)
{
    if (*object == NULL) {
        *object = rb_doc_take(r, field->type->size);
        if (*object == NULL) {
            return;
        }
        rb_doc_init(field->type, *object);
    }
    read_members(r, field->type, *object);
}

static void set_null(const struct rb_doc_field *field, void *at)
{
    switch (field->kind) {
    case RB_DOC_STRINGS:
        *(struct rb_doc_strings *)at = (struct rb_doc_strings){ 0 };
        break;
    case RB_DOC_I64S:
        *(struct rb_doc_i64s *)at = (struct rb_doc_i64s){ 0 };
        break;
    case RB_DOC_MAP:
        *(struct rb_doc_map *)at = (struct rb_doc_map){ 0 };
        break;
    case RB_DOC_OBJECT:
        *(void **)at = NULL;
        break;
    case RB_DOC_OBJECTS:
        *(struct rb_doc_objects *)at = (struct rb_doc_objects){ 0 };
        break;
    case RB_DOC_TIME:
        *(int64_t *)at = RB_DOC_NO_TIME;
        break;
    /* Go leaves other kinds unchanged */
    default:
        break;
    }
}

/* First byte of valid values of a field; 0: its own function checks. */
static uint8_t wanted_first(const struct rb_doc_field *field)
{
    switch (field->kind) {
    case RB_DOC_STRING:
        return '"';
    case RB_DOC_STRINGS:
    case RB_DOC_I64S:
    case RB_DOC_U64S:
    case RB_DOC_OBJECTS:
        return '[';
    case RB_DOC_MAP:
    case RB_DOC_COUNTS:
    case RB_DOC_OBJECT:
    case RB_DOC_INLINE:
        return '{';
    default:
        return 0;
    }
}

static void read_raw(struct rb_doc_read *r, struct rb_slice *ret_text)
{
    struct rb_slice text = rb_doc_skip_value(r);
    uint8_t *copy = rb_doc_take(r, text.len);
    if (copy != NULL) {
        memcpy(copy, text.ptr, text.len);
        *ret_text = rb_slice_of(copy, text.len);
    }
}

static void read_text(struct rb_doc_read *r, const struct rb_doc_field *field,
                      struct rb_slice *text)
{
    *text = rb_doc_read_string(r);
    if ((field->flags & RB_DOC_SHORT) != 0 && text->len > RB_DOC_SHORT_MAX) {
        text->len = rb_utf8_boundary(text->ptr, RB_DOC_SHORT_MAX);
        ((uint8_t *)text->ptr)[text->len] = '\0';
    }
}

static void read_field(struct rb_doc_read *r, const struct rb_doc_field *field, void *at)
{
    uint8_t first = rb_doc_peek(r), wanted = wanted_first(field);
    if (first == 'n' && field->kind != RB_DOC_ENUM && field->kind != RB_DOC_RAW) {
        (void)rb_doc_skip_value(r);
        set_null(field, at);
        return;
    }
    if (wanted != 0 && first != wanted) {
        rb_doc_mistyped(r, field, false, false);
        return;
    }
    switch (field->kind) {
    case RB_DOC_BOOL:
        if (first == 't' || first == 'f') {
            *(bool *)at = first == 't';
            (void)rb_doc_skip_value(r);
        } else {
            rb_doc_mistyped(r, field, false, false);
        }
        break;
    case RB_DOC_I32: {
        int64_t value = *(int32_t *)at;
        read_signed(r, field, false, &value);
        *(int32_t *)at = (int32_t)value;
        break;
    }
    case RB_DOC_I64:
    case RB_DOC_INT:
    case RB_DOC_DURATION:
        read_signed(r, field, false, at);
        break;
    case RB_DOC_U32: {
        uint64_t value = *(uint32_t *)at;
        read_unsigned(r, field, false, &value);
        *(uint32_t *)at = (uint32_t)value;
        break;
    }
    case RB_DOC_U64:
        read_unsigned(r, field, false, at);
        break;
    case RB_DOC_STRING:
        read_text(r, field, at);
        break;
    case RB_DOC_TIME:
        read_time(r, at);
        break;
    case RB_DOC_ENUM:
        read_enum(r, field, at);
        break;
    case RB_DOC_STRINGS:
        read_strings(r, field, at);
        break;
    case RB_DOC_I64S:
        read_numbers(r, field, at);
        break;
    case RB_DOC_U64S:
    case RB_DOC_COUNTS:
        check_numbers(r, field);
        break;
    case RB_DOC_MAP:
        read_map(r, field, at);
        break;
    case RB_DOC_OBJECT:
        read_object(r, field, at);
        break;
    case RB_DOC_INLINE:
        read_members(r, field->type, at);
        break;
    case RB_DOC_OBJECTS:
        read_objects(r, field, at);
        break;
    case RB_DOC_RAW:
        read_raw(r, at);
        break;
    }
}

/* Finds a field by name. Go prefers the exact name, then any case; own fields come before those of
 * embedded structs. */
static const struct rb_doc_field *find_own(const struct rb_doc_type *type, struct rb_slice name,
                                           bool fold)
{
    for (uint32_t i = 0; i < type->field_count; i++) {
        const struct rb_doc_field *field = &type->fields[i];
        if (field->name == NULL || (field->flags & RB_DOC_READ_ONLY) != 0) {
            continue;
        }
        struct rb_slice known = rb_slice_text(field->name);
        if (fold ? rb_slice_equal_fold(known, name) : rb_slice_equal(known, name)) {
            return field;
        }
    }
    return NULL;
}

/* Finds a field, also in embedded structs. *ret_embedded: the field of that struct; NULL: an own
 * field. */
static const struct rb_doc_field *find_field(const struct rb_doc_type *type, struct rb_slice name,
                                             const struct rb_doc_field **ret_embedded)
{
    for (int fold = 0; fold < 2; fold++) {
        *ret_embedded = NULL;
        const struct rb_doc_field *found = find_own(type, name, fold != 0);
        for (uint32_t i = 0; found == NULL && i < type->field_count; i++) {
            if (rb_doc_is_embedded(&type->fields[i])) {
                *ret_embedded = &type->fields[i];
                found = find_own(type->fields[i].type, name, fold != 0);
            }
        }
        if (found != NULL) {
            return found;
        }
    }
    return NULL;
}

static void unknown(struct rb_doc_read *r, struct rb_slice name)
{
    (void)rb_doc_skip_value(r);
    if (!r->strict || r->error[0] != '\0' || r->ended) {
        return;
    }
    uint8_t quoted[RB_DOC_ERROR_MAX - 32];
    size_t len = rb_format_quoted(quoted, sizeof(quoted), name);
    (void)snprintf(r->error, RB_DOC_ERROR_MAX, "json: unknown field \"%.*s\"", (int)len,
                   (const char *)quoted);
}

/* Reads the members of an object; r->at is at its '{'. */
static void read_members(struct rb_doc_read *r, const struct rb_doc_type *type, void *doc)
{
    const struct rb_doc_type *outside = r->inside;
    uint32_t depth = r->depth;
    r->at++;
    while (!r->ended && rb_doc_next_item(r)) {
        struct rb_slice name = rb_doc_read_string(r);
        (void)rb_doc_peek(r);
        r->at++; /* ':' */
        const struct rb_doc_field *embedded, *field = find_field(type, name, &embedded);
        if (field == NULL) {
            unknown(r, name);
            continue;
        }
        rb_assert(depth + 2 <= RB_DOC_LEVELS_MAX);
        r->inside = type;
        if (embedded != NULL) {
            r->path[r->depth++] = embedded->type->go_name;
        }
        r->path[r->depth++] = field->name;
        read_field(r, field, rb_doc_at(embedded != NULL ? rb_doc_at(doc, embedded) : doc, field));
        r->inside = outside;
        r->depth = depth;
    }
}

static bool read_value(struct rb_doc_read *r, struct rb_slice text, void *out)
{
    r->at = text.ptr;
    r->end = text.ptr + text.len;
    if (*r->at == '{') {
        read_members(r, r->root, out);
    } else if (*r->at != 'n') {
        (void)snprintf(r->error, RB_DOC_ERROR_MAX,
                       "json: cannot unmarshal %s into Go value of type server.%s",
                       rb_doc_kind_of(*r->at), r->root->go_name);
    }
    return r->error[0] == '\0';
}

/* The text must be exactly one value. */
static bool read_whole(struct rb_doc_read *r, struct rb_slice json, void *out)
{
    if (!rb_gojson_valid(json, r->error)) {
        return false;
    }
    while (rb_is_space(json.ptr[0])) {
        json = rb_slice_of(json.ptr + 1, json.len - 1);
    }
    return read_value(r, json, out);
}

struct rb_arena *rb_doc_parse(const struct rb_doc_type *type, struct rb_slice json, void *doc)
{
    char error[RB_DOC_ERROR_MAX] = "";
    struct rb_doc_read r = { .error = error, .root = type };
    if (json.len == 0 || rb_arena_create(ARENA_BYTES, &r.arena) != RB_OK) {
        return NULL;
    }
    if (!read_whole(&r, json, doc)) {
        rb_arena_destroy(r.arena);
        return NULL;
    }
    return r.arena;
}

bool rb_doc_read(struct rb_arena *arena, const struct rb_doc_type *type, struct rb_slice json,
                 bool strict, void *out, char error[RB_DOC_ERROR_MAX])
{
    struct rb_doc_read r = { .arena = arena, .error = error, .strict = strict, .root = type };
    char why[RB_GOJSON_ERROR_MAX];
    size_t offset = 0;
    struct rb_slice value;
    rb_doc_init(type, out);
    error[0] = '\0';
    if (!strict) {
        return read_whole(&r, json, out);
    }
    for (;;) {
        switch (rb_gojson_next(json, &offset, &value, why)) {
        case RB_GOJSON_VALUE:
            if (!read_value(&r, value, out)) {
                return false;
            }
            break;
        case RB_GOJSON_END:
            return true;
        case RB_GOJSON_CUT:
            (void)snprintf(error, RB_DOC_ERROR_MAX, "unexpected EOF");
            return false;
        case RB_GOJSON_BAD:
            (void)snprintf(error, RB_DOC_ERROR_MAX, "%s at offset %zu", why, offset);
            return false;
        }
    }
}
