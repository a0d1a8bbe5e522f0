/* doc.h - JSON documents as C structs. One table for each document serves reading (as strictly as Go,
 * with its error texts), writing (with its order and omissions), comparing and copying. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "json/write.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

/**
 * A time that is not set. rb_doc_init() and rb_doc_read() set it; a struct that was only zeroed
 * says 1970.
 */
#define RB_DOC_NO_TIME INT64_MIN
/** Go's zero time as given in a document, and any time too early for int64_t (before 1678). */
#define RB_DOC_ZERO_TIME (INT64_MIN + 1)
#define RB_DOC_ERROR_MAX 256
#define RB_DOC_SHORT_MAX 256
/** Limit for the items of an array of objects; more are refused. */
#define RB_DOC_OBJECTS_MAX 10000

enum rb_doc_kind {
    RB_DOC_BOOL,     /* bool */
    RB_DOC_I32,      /* int32_t */
    RB_DOC_I64,      /* int64_t */
    RB_DOC_INT,      /* int64_t: int in Go */
    RB_DOC_DURATION, /* int64_t: ns; time.Duration in Go */
    RB_DOC_U32,      /* uint32_t */
    RB_DOC_U64,      /* uint64_t */
    RB_DOC_STRING,   /* struct rb_slice; decoded, with a NUL after it unless it is empty */
    RB_DOC_TIME,     /* int64_t: ns since 1970 */
    RB_DOC_ENUM,     /* uint8_t: index into `names` */
    RB_DOC_STRINGS,  /* struct rb_doc_strings */
    RB_DOC_I64S,     /* struct rb_doc_i64s: durations */
    RB_DOC_U64S,     /* array of unsigned numbers: checked, never kept (offset unused) */
    RB_DOC_COUNTS,   /* string to unsigned number: checked, never kept (offset unused) */
    RB_DOC_MAP,      /* struct rb_doc_map: string to string, written sorted by key */
    RB_DOC_OBJECT,   /* pointer to a struct of `type`; NULL: absent or null */
    /* a struct of `type` in place; always present. Without a `name` its members belong to the outer
     * object (embedded in Go) */
    RB_DOC_INLINE,
    RB_DOC_OBJECTS, /* struct rb_doc_objects of `type` */
    RB_DOC_RAW,     /* struct rb_slice: the JSON text as it is */
};
enum rb_doc_flags {
    RB_DOC_OMIT =
        1, /* written only when not zero, empty or absent; a struct in place, when a member is not */
    RB_DOC_READ_ONLY = 2, /* never read: unknown in strict mode */
    RB_DOC_ANY_CASE = 4,  /* of enums when read */
    RB_DOC_NO_WRITE = 8,  /* read, never written or compared */
    /* of enums: refuses a value that is not a string for its type, before checking the value */
    RB_DOC_TEXT = 16,
    /* of objects in an array: they are pointers in Go ("[]*server.X" in errors) */
    RB_DOC_POINTERS = 32,
    RB_DOC_FIRST = 64,  /* of enums: "" is read as the first value */
    RB_DOC_SHORT = 128, /* of strings: cut after RB_DOC_SHORT_MAX bytes when read */
};
struct rb_doc_strings {
    const struct rb_slice *items;
    uint32_t count;
};
/** The items of a list whose array the caller has made, and may fill. */
static inline struct rb_slice *rb_doc_own_items(const struct rb_doc_strings *list)
{
    return (struct rb_slice *)list->items;
}
struct rb_doc_i64s {
    int64_t *items;
    uint32_t count;
};
struct rb_doc_pair {
    struct rb_slice key, value;
};
struct rb_doc_map {
    struct rb_doc_pair *items; /* sorted by key once read */
    uint32_t count;
    bool present; /* tells {} from an absent member */
};
struct rb_doc_objects {
    void *items; /* an array of structs */
    uint32_t count;
};
struct rb_doc_type;
struct rb_doc_field {
    const char *name;
    enum rb_doc_kind kind;
    uint32_t flags;
    size_t offset;
    const char *const *names; /* of enums, NULL at the end */
    const struct rb_doc_type *type;
    /**
     * Error for other values of an enum; if it ends with a blank, the value's text follows. NULL:
     * can not unmarshal "..."
     */
    const char *refusal;
};
struct rb_doc_type {
    const char *go_name; /* for errors: "StreamConfig" */
    size_t size;
    const struct rb_doc_field *fields;
    uint32_t field_count;
};
/** The type of a C struct, from the array of its fields. */
#define RB_DOC_TYPE(name, type, fields)                                                            \
    { name, sizeof(type), fields, sizeof(fields) / sizeof((fields)[0]) }

/** A field for a member of the struct DOC, which the file defines. */
#define RB_DOC_FIELD(key, kind, flags, member, ...)                                                \
    { key, RB_DOC_##kind, flags, offsetof(DOC, member), __VA_ARGS__ }

/** Makes all members absent: zeroes, and RB_DOC_NO_TIME. */
void rb_doc_init(const struct rb_doc_type *type, void *doc);
/**
 * Reads a JSON object into `out` (initialised first). Text and arrays go to `arena`, the result
 * does not refer to `json`. False: `error` holds the text that follows "invalid JSON: ". `strict`:
 * as Go's Decoder with unknown fields disallowed reads all values of the text into the same struct;
 * no text is no value. Otherwise as Go's Unmarshal: exactly one value.
 */
bool rb_doc_read(struct rb_arena *arena, const struct rb_doc_type *type, struct rb_slice json,
                 bool strict, void *out, char error[RB_DOC_ERROR_MAX]);

/**
 * Reads one value over what `doc` has, not strictly. Returns the arena that holds its texts. NULL: the
 * JSON is bad, a value has the wrong type, or there is no memory; `doc` is then of no use.
 */
struct rb_arena *rb_doc_parse(const struct rb_doc_type *type, struct rb_slice json, void *doc);

/** Writes "{...}", after a key or after bytes that are no JSON. */
void rb_doc_write(struct rb_out *out, const struct rb_doc_type *type, const void *doc);
/** True if two documents are equal. */
bool rb_doc_equal(const struct rb_doc_type *type, const void *a, const void *b);
/** Makes a deep copy in `arena`; false: memory refused. */
bool rb_doc_copy(struct rb_arena *arena, const struct rb_doc_type *type, const void *from,
                 void *to);
