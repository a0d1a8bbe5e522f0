/* doc_write.c - writes documents in the order of their tables. */
#include "json/doc.h"
#include "json/doc_inside.h"

/* True if Go's omitempty omits the value. A time is a pointer in Go, which is nil if absent. */
static bool is_empty(const struct rb_doc_field *field, const void *at)
{
    switch (field->kind) {
    case RB_DOC_BOOL:
        return !*(const bool *)at;
    case RB_DOC_ENUM:
        return *(const uint8_t *)at == 0;
    case RB_DOC_I32:
    case RB_DOC_U32:
        return *(const int32_t *)at == 0;
    case RB_DOC_I64:
    case RB_DOC_INT:
    case RB_DOC_DURATION:
        return *(const int64_t *)at == 0;
    case RB_DOC_U64:
        return *(const uint64_t *)at == 0;
    case RB_DOC_TIME:
        return *(const int64_t *)at == RB_DOC_NO_TIME;
    case RB_DOC_STRING:
    case RB_DOC_RAW:
        return ((const struct rb_slice *)at)->len == 0;
    case RB_DOC_STRINGS:
        return ((const struct rb_doc_strings *)at)->count == 0;
    case RB_DOC_I64S:
        return ((const struct rb_doc_i64s *)at)->count == 0;
    case RB_DOC_MAP:
        return ((const struct rb_doc_map *)at)->count == 0;
    case RB_DOC_OBJECT:
        return *(const void *const *)at == NULL;
    case RB_DOC_OBJECTS:
        return ((const struct rb_doc_objects *)at)->count == 0;
    case RB_DOC_INLINE:
        for (uint32_t i = 0; i < field->type->field_count; i++) {
            const struct rb_doc_field *const member = &field->type->fields[i];
            if (!is_empty(member, rb_doc_at_const(at, member))) {
                return false;
            }
        }
        return true;
    case RB_DOC_U64S:
    case RB_DOC_COUNTS:
        return true;
    }
    rb_unreachable("kind of a field");
}

/* True where Go writes null: for a list, map or object that was never made. */
static bool is_absent(const struct rb_doc_field *field, const void *at)
{
    switch (field->kind) {
    case RB_DOC_STRINGS:
        return ((const struct rb_doc_strings *)at)->items == NULL;
    case RB_DOC_I64S:
        return ((const struct rb_doc_i64s *)at)->items == NULL;
    case RB_DOC_OBJECTS:
        return ((const struct rb_doc_objects *)at)->items == NULL;
    case RB_DOC_MAP:
        return is_empty(field, at) && !((const struct rb_doc_map *)at)->present;
    default:
        return (field->kind == RB_DOC_OBJECT || field->kind == RB_DOC_RAW) && is_empty(field, at);
    }
}

static void write_object(struct rb_out *out, const struct rb_doc_type *type, const void *doc);

static void write_numbers(struct rb_out *out, const struct rb_doc_i64s *numbers)
{
    rb_json_array(out);
    for (uint32_t i = 0; i < numbers->count; i++) {
        rb_json_int(out, numbers->items[i]);
    }
    rb_json_array_end(out);
}

static void write_map(struct rb_out *out, const struct rb_doc_map *map)
{
    rb_json_object(out);
    for (uint32_t i = 0; i < map->count; i++) {
        rb_json_key_slice(out, map->items[i].key);
        rb_json_string(out, map->items[i].value);
    }
    rb_json_object_end(out);
}

static void write_objects(struct rb_out *out, const struct rb_doc_field *field,
                          const struct rb_doc_objects *objects)
{
    rb_json_array(out);
    for (uint32_t i = 0; i < objects->count; i++) {
        write_object(out, field->type, rb_doc_item(field, objects, i));
    }
    rb_json_array_end(out);
}

static void write_value(struct rb_out *out, const struct rb_doc_field *field, const void *at)
{
    switch (field->kind) {
    case RB_DOC_BOOL:
        rb_json_bool(out, *(const bool *)at);
        break;
    case RB_DOC_ENUM:
        rb_json_string(out, rb_slice_text(field->names[*(const uint8_t *)at]));
        break;
    case RB_DOC_I32:
        rb_json_int(out, *(const int32_t *)at);
        break;
    case RB_DOC_I64:
    case RB_DOC_INT:
    case RB_DOC_DURATION:
        rb_json_int(out, *(const int64_t *)at);
        break;
    case RB_DOC_U32:
        rb_json_uint(out, *(const uint32_t *)at);
        break;
    case RB_DOC_U64:
        rb_json_uint(out, *(const uint64_t *)at);
        break;
    case RB_DOC_TIME:
        rb_json_time(out, *(const int64_t *)at);
        break;
    case RB_DOC_STRING:
        rb_json_string(out, *(const struct rb_slice *)at);
        break;
    case RB_DOC_RAW:
        rb_json_raw(out, *(const struct rb_slice *)at);
        break;
    case RB_DOC_STRINGS:
        rb_json_strings(out, ((const struct rb_doc_strings *)at)->items,
                        ((const struct rb_doc_strings *)at)->count);
        break;
    case RB_DOC_I64S:
        write_numbers(out, at);
        break;
    case RB_DOC_MAP:
        write_map(out, at);
        break;
    case RB_DOC_OBJECT:
        write_object(out, field->type, *(const void *const *)at);
        break;
    case RB_DOC_INLINE:
        write_object(out, field->type, at);
        break;
    case RB_DOC_OBJECTS:
        write_objects(out, field, at);
        break;
    case RB_DOC_U64S:
    case RB_DOC_COUNTS:
        rb_unreachable("these are never kept");
    }
}

static void write_members(struct rb_out *out, const struct rb_doc_type *type, const void *doc)
{
    for (uint32_t i = 0; i < type->field_count; i++) {
        const struct rb_doc_field *const field = &type->fields[i];
        const void *const at = rb_doc_at_const(doc, field);
        if ((field->flags & RB_DOC_NO_WRITE) != 0 || field->kind == RB_DOC_U64S ||
            field->kind == RB_DOC_COUNTS ||
            ((field->flags & RB_DOC_OMIT) != 0 && is_empty(field, at))) {
            continue;
        }
        if (rb_doc_is_embedded(field)) {
            write_members(out, field->type, at);
            continue;
        }
        rb_json_key(out, field->name);
        if (is_absent(field, at)) {
            rb_json_null(out);
        } else {
            write_value(out, field, at);
        }
    }
}

static void write_object(struct rb_out *out, const struct rb_doc_type *type, const void *doc)
{
    rb_json_object(out);
    write_members(out, type, doc);
    rb_json_object_end(out);
}

void rb_doc_write(struct rb_out *out, const struct rb_doc_type *type, const void *doc)
{
    rb_json_begin(out);
    write_object(out, type, doc);
}
