/* reader.c - the fields of a claim, with errors that name them. */
#include "jwt/jwt_inside.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define INFO_BYTES_MAX 8192
#define SHOWN_MAX 128 /* of a text from a token, in a reason */

__attribute__((format(printf, 2, 0))) static void write_why(char why[RB_JWT_WHY_MAX],
                                                            const char *format, va_list args)
{
    char text[RB_JWT_WHY_MAX];
    (void)vsnprintf(text, sizeof(text), format, args);
    why[rb_format_line((uint8_t *)why, RB_JWT_WHY_MAX - 1, rb_slice_text(text))] = '\0';
}

bool rb_jwt_refuse(char why[RB_JWT_WHY_MAX], const char *format, ...)
{
    va_list args;
    va_start(args, format);
    write_why(why, format, args);
    va_end(args);
    return false;
}

void rb_jwt_fail(struct rb_jwt_reader *reader, const char *format, ...)
{
    if (!reader->failed) {
        va_list args;
        va_start(args, format);
        write_why(reader->why, format, args);
        va_end(args);
        reader->failed = true;
    }
}

void *rb_jwt_take(struct rb_jwt_reader *reader, size_t count, size_t item_bytes)
{
    void *items = reader->arena == NULL ? NULL : rb_arena_take(reader->arena, count * item_bytes);
    if (items == NULL) {
        rb_jwt_fail(reader, "out of memory");
    }
    return items;
}

struct rb_slice rb_jwt_copy(struct rb_jwt_reader *reader, struct rb_slice text)
{
    uint8_t *copy = text.len == 0 ? NULL : rb_jwt_take(reader, text.len + 1, 1);
    return copy == NULL ? RB_S("") : rb_slice_of(memcpy(copy, text.ptr, text.len), text.len);
}

json_t *rb_jwt_member(json_t *object, const char *key)
{
    json_t *found = NULL, *value;
    const char *name;
    json_object_foreach(object, name, value)
    {
        if (!json_is_null(value) && rb_slice_equal_fold(rb_slice_text(name), rb_slice_text(key))) {
            found = value;
        }
    }
    return found;
}

static json_t *member_of_type(struct rb_jwt_reader *reader, json_t *object, const char *key,
                              json_type type, const char *type_name)
{
    json_t *value = rb_jwt_member(object, key);
    if (value != NULL && (json_is_false(value) ? JSON_TRUE : json_typeof(value)) != type) {
        rb_jwt_fail(reader, "\"%s\" is not %s", key, type_name);
        return NULL;
    }
    return value;
}

json_t *rb_jwt_object(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    return member_of_type(reader, object, key, JSON_OBJECT, "an object");
}

json_t *rb_jwt_array(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    return member_of_type(reader, object, key, JSON_ARRAY, "an array");
}

json_t *rb_jwt_item(struct rb_jwt_reader *reader, json_t *array, size_t index, const char *key)
{
    json_t *item = json_array_get(array, index);
    if (!json_is_object(item)) {
        rb_jwt_fail(reader, "item %zu of \"%s\" is not an object", index + 1, key);
        return NULL;
    }
    return item;
}

static struct rb_slice text_of(const json_t *value)
{
    return value == NULL ? RB_S("")
                         : rb_slice_of(json_string_value(value), json_string_length(value));
}

struct rb_slice rb_jwt_peek(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    return text_of(member_of_type(reader, object, key, JSON_STRING, "a string"));
}

struct rb_slice rb_jwt_text(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    return rb_jwt_copy(reader, rb_jwt_peek(reader, object, key));
}

struct rb_jwt_texts rb_jwt_texts(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    const json_t *array = rb_jwt_array(reader, object, key);
    size_t count = json_array_size(array);
    struct rb_slice *items = count == 0 ? NULL : rb_jwt_take(reader, count, sizeof(*items));
    struct rb_jwt_texts texts = { .items = items };
    for (; items != NULL && texts.count < count; texts.count++) {
        const json_t *item = json_array_get(array, texts.count);
        if (!json_is_string(item)) {
            rb_jwt_fail(reader, "item %u of \"%s\" is not a string", texts.count + 1, key);
            break;
        }
        items[texts.count] = rb_jwt_copy(reader, text_of(item));
    }
    return texts;
}

bool rb_jwt_texts_have(const struct rb_jwt_texts *texts, struct rb_slice text)
{
    return rb_slices_have(texts->items, texts->count, text);
}

int64_t rb_jwt_int(struct rb_jwt_reader *reader, json_t *object, const char *key, int64_t absent)
{
    const json_t *value = member_of_type(reader, object, key, JSON_INTEGER, "an integer");
    return value == NULL ? absent : json_integer_value(value);
}

int64_t rb_jwt_limit(struct rb_jwt_reader *reader, json_t *object, const char *key, int64_t absent)
{
    const int64_t limit = rb_jwt_int(reader, object, key, absent);
    return limit < -1 ? 0 : limit;
}

bool rb_jwt_bool(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    const json_t *value = member_of_type(reader, object, key, JSON_TRUE, "true or false");
    return json_is_true(value);
}

static int shown(struct rb_slice text)
{
    return text.len < SHOWN_MAX ? (int)text.len : SHOWN_MAX;
}

void rb_jwt_fail_key(struct rb_jwt_reader *reader, struct rb_slice key, enum rb_nkey_kind kind,
                     const char *what)
{
    rb_jwt_fail(reader, "%s \"%.*s\" is not a valid %s public key%s", what,
                rb_nkey_is_secret(key) ? 2 : shown(key), (const char *)key.ptr,
                kind == RB_NKEY_OPERATOR  ? "operator"
                : kind == RB_NKEY_ACCOUNT ? "account"
                : kind == RB_NKEY_USER    ? "user"
                                          : "curve",
                rb_nkey_hint(key));
}

struct rb_slice rb_jwt_id(struct rb_jwt_reader *reader, struct rb_slice key)
{
    char room[RB_NKEY_ID_LEN_MAX + 1];
    const struct rb_slice id = rb_nkey_id(key, room);
    return id.ptr == key.ptr ? key : rb_jwt_copy(reader, id);
}

void rb_jwt_need_key(struct rb_jwt_reader *reader, struct rb_slice key, enum rb_nkey_kind kind,
                     const char *what)
{
    if (!rb_nkey_is_id(key, kind)) {
        rb_jwt_fail_key(reader, key, kind, what);
    }
}

bool rb_jwt_is_subject(struct rb_slice text)
{
    return text.len > 0 && text.ptr[0] != '.' && text.ptr[text.len - 1] != '.' &&
           memchr(text.ptr, ' ', text.len) == NULL && memmem(text.ptr, text.len, "..", 2) == NULL;
}

void rb_jwt_need_subject(struct rb_jwt_reader *reader, struct rb_slice subject, const char *what)
{
    if (!rb_jwt_is_subject(subject)) {
        rb_jwt_fail(reader, "%s \"%.*s\" is not a valid subject", what, shown(subject),
                    (const char *)subject.ptr);
    }
}

/* `host` ends at `end`, and may have a port. */
static bool is_host(const char *host, const char *end)
{
    const char *port = end;
    while (port > host && isdigit((unsigned char)port[-1])) {
        port--;
    }
    const size_t len = (size_t)((port > host && port[-1] == ':' ? port - 1 : end) - host);
    return len > 0 &&
           (host[0] == '[' ? len > 2 && host[len - 1] == ']' : strcspn(host, " :\\^`{|}") >= len);
}

/* True for a URL with a scheme and a host (RFC 3986). */
static bool is_url(const char *text)
{
    const char *at = text, *const query = text + strcspn(text, "?#");
    while (isalnum((unsigned char)*at) || *at == '+' || *at == '-' || *at == '.') {
        at++;
    }
    if (!isalpha((unsigned char)text[0]) || strncmp(at, "://", 3) != 0) {
        return false;
    }
    const char *host = at + 3, *const end = host + strcspn(host, "/?#");
    for (; *at != '\0' && *at != '#'; at++) {
        host = *at == '@' && at < end ? at + 1 : host;
        if (iscntrl((unsigned char)*at) ||
            (*at == '%' && at < query &&
             !(isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])))) {
            return false;
        }
    }
    return is_host(host, end);
}

void rb_jwt_check_info(struct rb_jwt_reader *reader, json_t *object)
{
    const struct rb_slice url = rb_jwt_peek(reader, object, "info_url");
    if (rb_jwt_peek(reader, object, "description").len > INFO_BYTES_MAX ||
        url.len > INFO_BYTES_MAX) {
        rb_jwt_fail(reader, "a description or info_url is longer than %d bytes", INFO_BYTES_MAX);
    } else if (url.len > 0 && !is_url((const char *)url.ptr)) {
        rb_jwt_fail(reader, "info_url \"%.*s\" is not a URL with a scheme and a host", shown(url),
                    (const char *)url.ptr);
    }
}
