/* shares.c - reads an account's exports, and its imports with their activation tokens. */
#include "jwt/jwt_inside.h"

#include <stdlib.h>
#include <string.h>

#include "base/subject_set.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define SUBJECT_BYTES_MAX 4096 /* of an import with its wildcards numbered */

static bool read_is_service(struct rb_jwt_reader *reader, json_t *object, const char *key)
{
    struct rb_slice type = rb_jwt_peek(reader, object, key);
    bool service = rb_slice_equal(type, RB_S("service"));
    if (!service && !rb_slice_equal(type, RB_S("stream"))) {
        rb_jwt_fail(reader, "the type \"%.*s\" is neither stream nor service", RB_S_ARG(type));
    }
    return service;
}

/* Exports */

static enum rb_response_type read_response(struct rb_jwt_reader *reader, json_t *object,
                                           bool service)
{
    static const char *const names[] = { [RB_RESPONSE_SINGLE] = "Singleton",
                                         [RB_RESPONSE_STREAM] = "Stream",
                                         [RB_RESPONSE_CHUNKED] = "Chunked" };
    struct rb_slice name = rb_jwt_peek(reader, object, "response_type");
    for (uint32_t i = 0; service && i < sizeof(names) / sizeof(names[0]); i++) {
        if (rb_slice_equal(name, rb_slice_text(names[i]))) {
            return (enum rb_response_type)i;
        }
    }
    if (name.len > 0) {
        rb_jwt_fail(reader, "invalid response type for %s: \"%.*s\"",
                    service ? "service" : "stream", RB_S_ARG(name));
    }
    return RB_RESPONSE_SINGLE;
}

static void read_latency(struct rb_jwt_reader *reader, json_t *latency, struct rb_export *export)
{
    const char *word = json_string_value(rb_jwt_member(latency, "sampling"));
    int64_t sampling = rb_slice_equal_fold(rb_slice_text(word), RB_S("headers"))
                           ? 0
                           : rb_jwt_int(reader, latency, "sampling", 0);
    export->latency_subject = rb_jwt_text(reader, latency, "results");
    rb_jwt_need_subject(reader, export->latency_subject, "the latency's results");
    if (sampling < 0 || sampling > 100) {
        rb_jwt_fail(reader, "sampling percentage needs to be between 1-100");
    } else if (rb_subject_valid(export->latency_subject) &&
               rb_subject_has_wildcard(export->latency_subject)) {
        rb_jwt_fail(reader, "results subject can not contain wildcards");
    } else {
        export->latency_sampling = (int32_t)sampling;
    }
}

static void read_position(struct rb_jwt_reader *reader, json_t *object, struct rb_export *export)
{
    int64_t position = rb_jwt_int(reader, object, "account_token_position", 0);
    struct rb_tokens tokens = rb_tokens_over(export->subject);
    struct rb_slice token = RB_S("*");
    while (export->account_token_position < position && rb_tokens_next(&tokens, &token)) {
        export->account_token_position++;
    }
    if (export->account_token_position != position || !rb_slice_equal(token, RB_S("*"))) {
        rb_jwt_fail(reader, "Account Token Position %lld must match a * in \"%.*s\"",
                    (long long)position, RB_S_ARG(export->subject));
    }
}

static struct rb_export read_export(struct rb_jwt_reader *reader, json_t *object)
{
    struct rb_export export = { .service = read_is_service(reader, object, "type") };
    json_t *latency = rb_jwt_object(reader, object, "service_latency");
    export.subject = rb_jwt_text(reader, object, "subject");
    rb_jwt_need_subject(reader, export.subject, "export");
    export.response = read_response(reader, object, export.service);
    export.threshold_ns = rb_jwt_int(reader, object, "response_threshold", 0);
    export.allow_trace = rb_jwt_bool(reader, object, "allow_trace");
    export.revocations = rb_jwt_read_revocations(reader, object);
    (void)rb_jwt_peek(reader, object, "name");
    (void)rb_jwt_bool(reader, object, "advertise");
    rb_jwt_check_info(reader, object);
    read_position(reader, object, &export);
    export.restricted =
        rb_jwt_bool(reader, object, "token_req") || export.account_token_position > 0;
    if (latency != NULL) {
        read_latency(reader, latency, &export);
    }
    if (export.threshold_ns < 0) {
        rb_jwt_fail(reader, "negative response threshold is invalid");
    } else if (!export.service &&
               (latency != NULL || export.allow_trace || export.threshold_ns > 0)) {
        rb_jwt_fail(reader, "the stream export \"%.*s\" has an option of services",
                    RB_S_ARG(export.subject));
    }
    return export;
}

int rb_jwt_export_order(const void *left, const void *right)
{
    const struct rb_export *a = left, *b = right;
    int order = rb_subject_has_wildcard(a->subject) - rb_subject_has_wildcard(b->subject);
    order = order != 0 ? order : a->service - b->service;
    return order != 0 ? order : rb_slice_order(a->subject, b->subject);
}

/* An export within another one would let importers pass its restrictions. */
static void check_nesting(struct rb_jwt_reader *reader, const struct rb_export *exports,
                          uint32_t count, bool service)
{
    struct rb_subject_set set;
    rb_subject_set_init(&set, NULL);
    for (uint32_t i = 0; i < count && !reader->failed; i++) {
        if (exports[i].service == service && !rb_subject_set_add(&set, exports[i].subject)) {
            rb_jwt_fail(reader, "out of memory");
        }
    }
    for (uint32_t i = 0; i < count && !reader->failed; i++) {
        if (exports[i].service == service &&
            rb_subject_set_covers(&set, exports[i].subject, 2) > 1) {
            rb_jwt_fail(reader, "another %s export already exports \"%.*s\"",
                        service ? "service" : "stream", RB_S_ARG(exports[i].subject));
        }
    }
    rb_subject_set_deinit(&set);
}

void rb_jwt_read_exports(struct rb_jwt_reader *reader, struct rb_jwt_account *claims,
                         struct rb_policy_account *account)
{
    json_t *array = rb_jwt_array(reader, reader->nats, "exports");
    size_t count = json_array_size(array);
    struct rb_export *exports = count == 0 ? NULL : rb_jwt_take(reader, count, sizeof(*exports));
    if (exports == NULL) {
        return;
    }
    for (size_t i = 0; i < count && !reader->failed; i++) {
        struct rb_export *export = &exports[account->export_count];
        *export = read_export(reader, rb_jwt_item(reader, array, i, "exports"));
        account->export_count +=
            rb_jwt_fill_hashes(reader, claims, "export", RB_S(""), &export->subject) &&
            rb_jwt_can_use(reader, claims, "export", export->subject) &&
            (export->latency_subject.len == 0 ||
             rb_jwt_can_use(reader, claims, "export with results at", export->latency_subject));
    }
    check_nesting(reader, exports, account->export_count, false);
    check_nesting(reader, exports, account->export_count, true);
    qsort(exports, account->export_count, sizeof(*exports), rb_jwt_export_order);
    account->exports = exports;
}

/* Imports */

/* Checks all that does not depend on the time or on the exporter's JWT. */
static const struct rb_jwt *read_activation(struct rb_jwt_reader *outer, struct rb_slice token,
                                            const struct rb_jwt_import *import,
                                            struct rb_slice importer)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_jwt_reader reader = { .arena = outer->arena, .why = why };
    struct rb_jwt *jwt = rb_jwt_take(&reader, 1, sizeof(*jwt));
    if (jwt != NULL && rb_jwt_open(&reader, token, "activation", RB_NKEY_ACCOUNT, jwt)) {
        bool service = read_is_service(&reader, reader.nats, reader.version == 1 ? "type" : "kind");
        if (!rb_slice_equal(rb_jwt_signed_for(jwt), import->exporter)) {
            rb_jwt_fail(&reader, "another account has issued it");
        } else if (!rb_slice_equal(jwt->subject, importer)) {
            rb_jwt_fail(&reader, "it is for another account");
        } else if (service != import->import.service) {
            rb_jwt_fail(&reader, "it is for a %s", service ? "service" : "stream");
        } else if (!rb_subject_subset(import->import.subject,
                                      rb_jwt_peek(&reader, reader.nats, "subject"))) {
            rb_jwt_fail(&reader, "it is for another subject");
        }
    }
    if (!rb_jwt_close(&reader)) {
        rb_jwt_fail(outer, "import \"%.*s\" contains an invalid activation token: %s",
                    RB_S_ARG(import->import.subject), why);
    }
    return jwt;
}

/* True for "$1" and the like. */
static bool is_reference(struct rb_slice token, uint64_t *ret_number)
{
    return token.len > 1 && token.ptr[0] == '$' &&
           rb_slice_decimal(rb_slice_of(token.ptr + 1, token.len - 1), 18, ret_number);
}

struct wildcards {
    uint64_t stars, references, highest_reference;
    bool tail;
};

static struct wildcards wildcards_of(struct rb_slice subject)
{
    struct wildcards found = { 0 };
    struct rb_tokens tokens = rb_tokens_over(subject);
    uint64_t number;
    for (struct rb_slice token; rb_tokens_next(&tokens, &token);) {
        found.stars += rb_slice_equal(token, RB_S("*"));
        found.tail = rb_slice_equal(token, RB_S(">"));
        if (is_reference(token, &number)) {
            found.references++;
            found.highest_reference =
                number > found.highest_reference ? number : found.highest_reference;
        }
    }
    return found;
}

static void check_local_subject(struct rb_jwt_reader *reader, const struct rb_import *import)
{
    const struct wildcards from = wildcards_of(import->subject), to = wildcards_of(import->to);
    rb_jwt_need_subject(reader, import->to, "local subject");
    if (from.tail != to.tail || to.stars + to.references != from.stars ||
        to.highest_reference > from.stars) {
        rb_jwt_fail(reader, "local subject \"%.*s\" does not have the wildcards of \"%.*s\"",
                    RB_S_ARG(import->to), RB_S_ARG(import->subject));
    }
}

/* "to" is the old way to rename: a stream's prefix, or the exporter's subject of a service. */
static void read_subjects(struct rb_jwt_reader *reader, json_t *object, struct rb_import *import)
{
    struct rb_slice to = rb_jwt_text(reader, object, "to");
    import->subject = rb_jwt_text(reader, object, "subject");
    import->to = rb_jwt_text(reader, object, "local_subject");
    rb_jwt_need_subject(reader, import->subject, "import");
    if (import->to.len > 0) {
        check_local_subject(reader, import);
    }
    if (to.len > 0 && import->to.len > 0) {
        rb_jwt_fail(reader, "Local Subject replaces To");
    } else if (to.len > 0 && import->service) {
        import->to = import->subject;
        import->subject = to;
    } else {
        import->prefix = to;
    }
}

/* Returns why the importer's subjects cannot be made from the exporter's; NULL: they can. */
static const char *why_unusable(const struct rb_import *import, char error[RB_TRANSFORM_ERROR_MAX])
{
    struct rb_slice prefix = import->prefix;
    struct rb_transform *transform = NULL;
    uint8_t to[SUBJECT_BYTES_MAX];
    prefix.len -= prefix.len > 0 && prefix.ptr[prefix.len - 1] == '.';
    if (import->prefix.len > 0 && (!rb_subject_valid(prefix) || rb_subject_has_wildcard(prefix))) {
        return "its prefix is not a valid subject without wildcards";
    }
    if (import->to.len == 0 || !rb_subject_has_wildcard(import->subject)) {
        return NULL;
    }
    size_t len = rb_transform_number(import->to, to, sizeof(to));
    if (len == 0) {
        return "its local subject is too long";
    }
    enum rb_err err = rb_transform_create(RB_TRANSFORM_IMPORT, import->subject,
                                          rb_slice_of(to, len), &transform, error);
    rb_transform_destroy(transform);
    return err == RB_OK ? NULL : err == RB_ERR_MEMORY ? "out of memory" : error;
}

/* False: the import is left out. */
static bool read_import(struct rb_jwt_reader *reader, json_t *object, struct rb_jwt_account *claims,
                        struct rb_jwt_import *ret_import)
{
    char error[RB_TRANSFORM_ERROR_MAX];
    struct rb_import *import = &ret_import->import;
    struct rb_slice token = rb_jwt_peek(reader, object, "token");
    struct rb_slice exporter = rb_jwt_text(reader, object, "account");
    *ret_import = (struct rb_jwt_import){ .exporter = exporter };
    import->service = read_is_service(reader, object, "type");
    import->share = rb_jwt_bool(reader, object, "share");
    import->allow_trace = rb_jwt_bool(reader, object, "allow_trace");
    (void)rb_jwt_peek(reader, object, "name");
    read_subjects(reader, object, import);
    if (exporter.len == 0) {
        rb_jwt_fail(reader, "account to import from is not specified");
    } else if (import->service ? import->allow_trace : import->share) {
        rb_jwt_fail(reader, "%s is only valid for %s imports",
                    import->service ? "allow_trace" : "share",
                    import->service ? "stream" : "service");
    }
    if (token.len > 0 && !reader->failed) {
        ret_import->activation = read_activation(reader, token, ret_import, claims->jwt.subject);
    }
    if (reader->failed ||
        !rb_jwt_fill_hashes(reader, claims, "import", exporter, &import->subject) ||
        !rb_jwt_fill_hashes(reader, claims, "import", exporter, &import->to) ||
        !rb_jwt_fill_hashes(reader, claims, "import", exporter, &import->prefix) ||
        !rb_jwt_can_use(reader, claims, "import", import->subject) ||
        (import->to.len > 0 && !rb_jwt_can_use(reader, claims, "import", import->to))) {
        return false;
    }
    const char *why = why_unusable(import, error);
    return why == NULL || rb_jwt_leave_out(reader, claims, "import", import->subject, why);
}

/* Returns "<exporter>.<local subject>" of a service import, with "*" for each reference. Empty: the
 * import has none. */
static struct rb_slice service_name(struct rb_jwt_reader *reader, json_t *object)
{
    const struct rb_slice exporter = rb_jwt_peek(reader, object, "account");
    const struct rb_slice local = rb_jwt_peek(reader, object, "local_subject");
    const struct rb_slice to = rb_jwt_peek(reader, object, "to");
    const struct rb_slice subject = local.len > 0 ? local
                                    : to.len > 0  ? to
                                                  : rb_jwt_peek(reader, object, "subject");
    const size_t cap = exporter.len + 1 + subject.len;
    uint8_t *const text =
        read_is_service(reader, object, "type") ? rb_jwt_take(reader, cap, 1) : NULL;
    if (text == NULL) {
        return RB_S("");
    }
    struct rb_writer out = rb_writer_over(text, cap);
    struct rb_tokens tokens = rb_tokens_over(subject);
    uint64_t number;
    rb_write_slice(&out, exporter);
    for (struct rb_slice token; rb_tokens_next(&tokens, &token);) {
        rb_write_u8(&out, '.');
        rb_write_slice(&out, local.len > 0 && is_reference(token, &number) ? RB_S("*") : token);
    }
    return rb_slice_of(text, rb_writer_len(&out));
}

/* A request would reach the exporter twice. */
static void check_overlaps(struct rb_jwt_reader *outer, json_t *imports)
{
    const size_t count = json_array_size(imports);
    struct rb_jwt_reader reader = { .why = outer->why };
    (void)rb_arena_create(SUBJECT_BYTES_MAX, &reader.arena); /* the reader fails without one */
    struct rb_slice *const names = rb_jwt_take(&reader, count, sizeof(*names));
    struct rb_subject_set set;
    rb_subject_set_init(&set, NULL);
    for (size_t i = 0; names != NULL && i < count && !reader.failed; i++) {
        names[i] = service_name(&reader, json_array_get(imports, i));
        if (rb_subject_valid(names[i]) && !rb_subject_set_add(&set, names[i])) {
            rb_jwt_fail(&reader, "out of memory");
        }
    }
    for (size_t i = 0; names != NULL && i < count && !reader.failed; i++) {
        if (rb_subject_valid(names[i]) && rb_subject_set_covers(&set, names[i], 2) > 1) {
            rb_jwt_fail(
                &reader,
                "overlapping service imports: another one from the same account covers import %zu",
                i + 1);
        }
    }
    rb_subject_set_deinit(&set);
    rb_arena_destroy(reader.arena);
    outer->failed = reader.failed;
}

void rb_jwt_read_imports(struct rb_jwt_reader *reader, struct rb_jwt_account *claims)
{
    json_t *array = rb_jwt_array(reader, reader->nats, "imports");
    size_t count = json_array_size(array);
    struct rb_jwt_import *imports =
        count == 0 ? NULL : rb_jwt_take(reader, count, sizeof(*imports));
    for (size_t i = 0; imports != NULL && i < count && !reader->failed; i++) {
        claims->import_count += read_import(reader, rb_jwt_item(reader, array, i, "imports"),
                                            claims, &imports[claims->import_count]);
    }
    if (count > 1 && !reader->failed) {
        check_overlaps(reader, array);
    }
    claims->imports = imports;
}
