/* record.c - which stream a record is about, and which home has that.
 *
 * Its subject is account and stream, as two tokens. Bytes that a token cannot have, or that could begin the subject of
 * another kind of record, are written as %XX. */
#include <string.h>

#include "js/meta/meta_inside.h"

static bool is_plain(uint8_t byte)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') ||
           (byte >= '0' && byte <= '9') || byte == '_' || byte == '-' || byte == '$';
}

static void put_name(struct rb_writer *writer, struct rb_slice name)
{
    static const char digits[] = "0123456789ABCDEF";
    for (size_t i = 0; i < name.len; i++) {
        uint8_t byte = name.ptr[i];
        if (is_plain(byte)) {
            rb_write_u8(writer, byte);
        } else {
            rb_write_u8(writer, '%');
            rb_write_u8(writer, (uint8_t)digits[byte >> 4]);
            rb_write_u8(writer, (uint8_t)digits[byte & 15]);
        }
    }
}

size_t rb_js_record_subject(struct rb_slice account, struct rb_slice stream,
                            uint8_t out[RB_JS_RECORD_SUBJECT_MAX])
{
    struct rb_writer writer = rb_writer_over(out, RB_JS_RECORD_SUBJECT_MAX);
    put_name(&writer, account);
    rb_write_u8(&writer, '.');
    put_name(&writer, stream);
    return writer.ok ? rb_writer_len(&writer) : 0;
}

static int value_of(uint8_t digit)
{
    return digit >= '0' && digit <= '9'   ? digit - '0'
           : digit >= 'A' && digit <= 'F' ? digit - 'A' + 10
                                          : -1;
}

static bool get_name(struct rb_slice text, uint8_t *out, struct rb_slice *ret_name)
{
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] != '%') {
            out[len++] = text.ptr[i];
            continue;
        }
        int high = i + 2 < text.len ? value_of(text.ptr[i + 1]) : -1;
        int low = i + 2 < text.len ? value_of(text.ptr[i + 2]) : -1;
        if (high < 0 || low < 0) {
            return false;
        }
        out[len++] = (uint8_t)(high << 4 | low);
        i += 2;
    }
    *ret_name = rb_slice_of(out, len);
    return len > 0;
}

bool rb_js_record_names(struct rb_slice subject, uint8_t out[RB_JS_RECORD_SUBJECT_MAX],
                        struct rb_slice *ret_account, struct rb_slice *ret_stream)
{
    const uint8_t *dot = subject.len == 0 || subject.len > RB_JS_RECORD_SUBJECT_MAX
                             ? NULL
                             : memchr(subject.ptr, '.', subject.len);
    if (dot == NULL) {
        return false;
    }
    size_t at = (size_t)(dot - subject.ptr);
    return get_name(rb_slice_of(subject.ptr, at), out, ret_account) &&
           get_name(rb_slice_of(dot + 1, subject.len - at - 1), out + at, ret_stream);
}

/* ---- the home ---- */

/* The part of struct rb_js_meta_record that home 0 reads. */
struct holders {
    struct rb_doc_strings members, leaving;
    bool deleted;
};
static const struct rb_doc_field holders_fields[] = {
    { "members", RB_DOC_STRINGS, 0, offsetof(struct holders, members) },
    { "leaving", RB_DOC_STRINGS, 0, offsetof(struct holders, leaving) },
    { "deleted", RB_DOC_BOOL, 0, offsetof(struct holders, deleted) },
};
static const struct rb_doc_type holders_type = RB_DOC_TYPE("Asset", struct holders, holders_fields);

static bool names_this_server(const struct rb_js *js, struct rb_slice body)
{
    const struct rb_slice self = js->settings->server_name;
    struct holders doc = { 0 };
    struct rb_arena *const texts = rb_doc_parse(&holders_type, body, &doc);
    const bool named = texts != NULL && !doc.deleted &&
                       (rb_js_is_among(&doc.members, self) || rb_js_is_among(&doc.leaving, self));
    rb_arena_destroy(texts);
    return named;
}

bool rb_js_record_locate(struct rb_js *js, struct rb_slice subject, struct rb_slice body,
                         struct rb_js_location **ret_location)
{
    uint8_t names[RB_JS_RECORD_SUBJECT_MAX];
    struct rb_slice account, stream;
    struct rb_js_homes *homes = js->homes;
    *ret_location = NULL;
    if (homes->options.shard_count == 1 || !rb_js_record_names(subject, names, &account, &stream)) {
        return true;
    }
    struct rb_js_ledger *ledger = rb_js_ledger_hold(&homes->catalog, account);
    if (ledger == NULL) {
        return false;
    }
    *ret_location = rb_js_location_hold(ledger, stream, RB_JS_NO_HOME);
    bool chooses = *ret_location == NULL && names_this_server(js, body);
    if (chooses) {
        *ret_location = rb_js_location_hold(ledger, stream,
                                            rb_protocol_has(homes->version, RB_FEATURE_ANY_HOME)
                                                ? rb_js_new_home(js)
                                                : rb_js_hashed_home(homes, account));
    }
    rb_js_ledger_release(ledger);
    if (*ret_location != NULL && (*ret_location)->moving) {
        rb_js_location_release(*ret_location);
        return false;
    }
    return !chooses || *ret_location != NULL;
}

uint64_t rb_js_record_homes(const struct rb_js *js, struct rb_slice subject,
                            const struct rb_js_location *location)
{
    uint8_t names[RB_JS_RECORD_SUBJECT_MAX];
    struct rb_slice account, stream;
    if (!rb_js_record_names(subject, names, &account, &stream)) {
        return 1; /* home 0 logs that */
    }
    return UINT64_C(1) << rb_js_account_home(js->homes, account) |
           (location == NULL ? 0 : UINT64_C(1) << location->home);
}
