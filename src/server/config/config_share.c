/* config_share.c - reads the exports and imports of an account.
 *
 * 1. Exports of one kind and subject are one: the last one counts, but the accounts that may import
 *    are added up, and a restricted export stays restricted, as in nats-server.
 * 2. An account may import a stream under several names and receives it under each, with a warning:
 *    nats-server refuses such a file. Importing a stream twice under the same name is an error in
 *    both.
 */
#include "server/config/config_load.h"

#include "proto/subject.h"
#include "server/config/config_exports.h"

#define SHARES_MAX (1u << 14) /* exports, and imports, of one account */

/** Finds the entries `stream` and `service` of an item; an error when both are there. */
static const struct rb_conf_entry *find_kind(struct rb_load *load, const struct rb_conf_entry *item,
                                             bool *ret_service)
{
    const struct rb_conf_entry *stream = NULL, *service = NULL;
    RB_CONF_EACH (e, item->value) {
        stream = rb_load_is_key(e, "stream") ? e : stream;
        service = rb_load_is_key(e, "service") ? e : service;
    }
    if (stream != NULL && service != NULL) {
        if (stream->value->kind == RB_CONF_TEXT) {
            rb_load_error(load, stream, "Detected stream \"%.*s\" but already saw a service",
                          RB_S_ARG(stream->value->text));
        } else {
            rb_load_error(load, stream, "Detected stream but already saw a service");
        }
        return NULL;
    }
    *ret_service = service != NULL;
    return service != NULL ? service : stream;
}

/** Calls rb_load_expand, and reports the error of an import or export. */
static bool expand(struct rb_load *load, struct rb_slice *subject, uint32_t account,
                   int64_t imported, bool service, const char *what)
{
    char problem[256];
    if (!rb_load_expand(load, subject, account, imported, problem)) {
        return rb_load_error(load, load->blocks.accounts, "Error adding %s %s \"%.*s\": %s",
                             service ? "service" : "stream", what, RB_S_ARG(*subject), problem);
    }
    return true;
}

/* ------------------------------------------------------------------ exports */

static void read_export_accounts(struct rb_load *load, const struct rb_conf_entry *entry,
                                 struct rb_export *export)
{
    if (!rb_load_kind(load, entry, RB_CONF_ARRAY)) {
        return;
    }
    uint32_t *accounts = rb_load_take(load, (entry->value->count + 1) * sizeof(*accounts));
    uint32_t count = 0;
    if (accounts == NULL) {
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        if (!rb_load_kind(load, &item, RB_CONF_TEXT)) {
            continue;
        }
        int32_t index = rb_load_account_named(load, i->value->text);
        if (index < 0) {
            rb_load_error(load, load->blocks.accounts, "\"%.*s\" account not defined for %s export",
                          RB_S_ARG(i->value->text), export->service ? "service" : "stream");
        } else {
            accounts[count++] = (uint32_t)index;
        }
    }
    export->accounts = accounts;
    export->account_count = count;
    export->restricted |= count > 0; /* an empty list counts as none, as in nats-server */
}

static void read_response_type(struct rb_load *load, const struct rb_conf_entry *entry,
                               struct rb_export *export)
{
    static const struct {
        const char *name;
        enum rb_response_type type;
    } types[] = {
        { "single", RB_RESPONSE_SINGLE },   { "singleton", RB_RESPONSE_SINGLE },
        { "stream", RB_RESPONSE_STREAM },   { "chunk", RB_RESPONSE_CHUNKED },
        { "chunked", RB_RESPONSE_CHUNKED },
    };
    if (!rb_load_expect(load, entry, RB_CONF_TEXT, "Expected response type to be string, got")) {
        return;
    }
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        if (rb_slice_equal_fold(entry->value->text, rb_slice_text(types[i].name))) {
            export->response = types[i].type;
            return;
        }
    }
    rb_load_error(load, entry, "Unknown response type: \"%.*s\"", RB_S_ARG(entry->value->text));
}

static void read_threshold(struct rb_load *load, const struct rb_conf_entry *entry,
                           struct rb_export *export)
{
    char text[RB_CONFIG_TEXT_MAX], problem[256];
    if (!rb_load_expect(load, entry, RB_CONF_TEXT,
                        "Expected response threshold to be a parseable time duration, got")) {
        return;
    }
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    }
    if (!rb_duration_read(rb_slice_text(text), &export->threshold_ns, problem, sizeof(problem)) ||
        export->threshold_ns < 0) {
        rb_load_error(load, entry,
                      "Expected response threshold to be a parseable time duration, got \"%s\"",
                      text);
    }
}

/** Reads 1..100, as a number or with "%"; or "headers", which is 0. */
static void read_sampling(struct rb_load *load, const struct rb_conf_entry *entry,
                          struct rb_export *export)
{
    int64_t percent = 0;
    const struct rb_conf_value *value = entry->value;
    if (value->kind == RB_CONF_TEXT && rb_slice_equal_fold(value->text, RB_S("headers"))) {
        export->latency_sampling = 0;
        return;
    }
    if (value->kind == RB_CONF_INT) {
        percent = value->integer;
    } else if (value->kind != RB_CONF_TEXT) {
        rb_load_error(load, entry, "Expected latency sample to be a string or map/struct, got %s",
                      rb_conf_kind_text(value->kind));
        return;
    } else if (!rb_load_percent_text(value->text, &percent)) {
        rb_load_error(load, entry,
                      "Failed to parse latency sample: strconv.Atoi: parsing \"%.*s\": invalid "
                      "syntax",
                      RB_S_ARG(value->text));
        return;
    }
    if (percent < 1 || percent > 100) {
        rb_load_error(load, entry, "bad sampling percentage, should be 1-100");
        return;
    }
    export->latency_sampling = (int32_t)percent;
}

static void read_latency(struct rb_load *load, const struct rb_conf_entry *entry,
                         struct rb_export *export)
{
    export->latency_sampling = 100;
    if (entry->value->kind == RB_CONF_TEXT) {
        (void)rb_load_slice(load, entry, &export->latency_subject);
    } else if (entry->value->kind == RB_CONF_MAP) {
        RB_CONF_EACH (e, entry->value) {
            if (rb_load_is_key(e, "subject") && e->value->kind != RB_CONF_TEXT) {
                rb_load_error(load, e, "Expected latency subject to be a string, got %s",
                              rb_conf_kind_text(e->value->kind));
                return;
            }
            if (rb_load_is_key(e, "subject")) {
                (void)rb_load_slice(load, e, &export->latency_subject);
            } else if (rb_load_is_key(e, "sampling")) {
                read_sampling(load, e, export);
            } else {
                rb_load_unknown(load, e, NULL, "subject sampling");
            }
        }
    } else {
        rb_load_error(load, entry, "Expected latency entry to be a map/struct or string, got %s",
                      rb_conf_kind_text(entry->value->kind));
        return;
    }
    if (export->latency_subject.len == 0) {
        rb_load_error(load, entry, "Latency subject required, but missing");
    } else if (!rb_subject_valid(export->latency_subject) ||
               rb_subject_has_wildcard(export->latency_subject)) {
        rb_load_error(load, load->blocks.accounts,
                      "Error adding service latency sampling for \"%.*s\" on subject \"%.*s\": "
                      "invalid publish subject",
                      RB_S_ARG(export->subject), RB_S_ARG(export->latency_subject));
    }
}

static void read_token_position(struct rb_load *load, const struct rb_conf_entry *entry,
                                struct rb_export *export)
{
    int64_t position;
    if (!rb_load_int(load, entry, &position)) {
        return;
    }
    if (position < 0 || (position > 0 && !rb_token_is_star(rb_subject_token(export->subject,
                                                                            (uint64_t)position)))) {
        rb_load_error(load, load->blocks.accounts,
                      "Error adding %s export \"%.*s\": sublist: invalid subject",
                      export->service ? "service" : "stream", RB_S_ARG(export->subject));
        return;
    }
    export->account_token_position = (uint32_t)position;
    export->restricted |= position > 0;
}

static void read_export_field(struct rb_load *load, const struct rb_conf_entry *e,
                              struct rb_export *export)
{
    bool response = rb_load_is_key(e, "response_type response");
    bool threshold =
        rb_load_is_key(e, "response_threshold threshold response_max_time response_time");
    if (rb_load_is_key(e, "stream service")) {
        return;
    }
    if (rb_load_is_key(e, "accounts")) {
        read_export_accounts(load, e, export);
    } else if (rb_load_is_key(e, "account_token_position")) {
        read_token_position(load, e, export);
    } else if (!response && !threshold && !rb_load_is_key(e, "latency allow_trace")) {
        rb_load_unknown(load, e, NULL,
                        "stream service accounts account_token_position "
                        "response_type response_threshold latency allow_trace");
    } else if (!export->service) {
        rb_load_error(load, e, "Detected %s directive on non-service",
                      rb_load_is_key(e, "latency")       ? "latency"
                      : rb_load_is_key(e, "allow_trace") ? "allow_trace"
                                                         : "response");
    } else if (response) {
        read_response_type(load, e, export);
    } else if (threshold) {
        read_threshold(load, e, export);
    } else if (rb_load_is_key(e, "latency")) {
        read_latency(load, e, export);
    } else {
        (void)rb_load_bool(load, e, &export->allow_trace);
    }
}

static bool read_export(struct rb_load *load, const struct rb_conf_entry *item,
                        struct rb_export *export)
{
    uint32_t errors = load->errors.count;
    if (!rb_load_expect(load, item, RB_CONF_MAP,
                        "Export Items should be a map with type entry, got")) {
        return false;
    }
    const struct rb_conf_entry *subject = find_kind(load, item, &export->service);
    if (subject != NULL && subject->value->kind != RB_CONF_TEXT) {
        rb_load_error(load, subject, "Expected %s name to be string, got %s",
                      export->service ? "service" : "stream",
                      rb_conf_kind_text(subject->value->kind));
    } else if (subject != NULL && !rb_subject_valid(subject->value->text)) {
        rb_load_error(load, subject, "subject \"%.*s\" is not a valid subject",
                      RB_S_ARG(subject->value->text));
    } else if (subject != NULL) {
        export->subject = rb_load_copy(load, subject->value->text);
    }
    RB_CONF_EACH (e, item->value) {
        read_export_field(load, e, export);
    }
    if (load->errors.count == errors && subject == NULL) {
        rb_load_error(load, item, "an export needs a stream or a service");
    }
    if (export->latency_subject.len > 0 && export->response != RB_RESPONSE_SINGLE) {
        rb_load_error(load, load->blocks.accounts,
                      "Error adding service latency sampling for \"%.*s\" on subject \"%.*s\": "
                      "bad service response type",
                      RB_S_ARG(export->subject), RB_S_ARG(export->latency_subject));
    }
    return load->errors.count == errors;
}

/** Invariant 1: accounts that may import the earlier export may import the later one, too. */
static void merge_export(struct rb_load *load, const struct rb_export *earlier,
                         struct rb_export *later)
{
    uint32_t count = earlier->account_count + later->account_count;
    uint32_t *accounts = rb_load_take(load, (count + 1) * sizeof(*accounts));
    if (accounts == NULL) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        accounts[i] = i < earlier->account_count ? earlier->accounts[i]
                                                 : later->accounts[i - earlier->account_count];
    }
    later->accounts = accounts;
    later->account_count = count;
    later->restricted |= earlier->restricted;
}

void rb_load_exports(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY, "Exports should be an array, got")) {
        return;
    }
    if (entry->value->count > SHARES_MAX) {
        rb_load_error(load, entry, "more than %u exports of one account", SHARES_MAX);
        return;
    }
    struct rb_export *exports = rb_load_take(load, (entry->value->count + 1) * sizeof(*exports));
    struct rb_places places;
    uint32_t count = 0;
    bool ready = rb_places_make(load, entry->value->count, &places) && exports != NULL;
    for (const struct rb_conf_item *i = ready ? entry->value->array.first : NULL; i != NULL;
         i = i->next) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        struct rb_export export = { 0 };
        if (!read_export(load, &item, &export) ||
            !expand(load, &export.subject, load->account, -1, export.service, "export")) {
            continue;
        }
        uint32_t at = *rb_places_head(&places, export.subject);
        while (at != 0 && (exports[at - 1].service != export.service ||
                           !rb_slice_equal(exports[at - 1].subject, export.subject))) {
            at = places.next[at - 1];
        }
        if (at != 0) {
            merge_export(load, &exports[at - 1], &export);
            exports[at - 1] = export;
        } else {
            rb_places_add(&places, export.subject, count);
            exports[count++] = export;
        }
    }
    load->accounts[load->account].exports = exports;
    load->accounts[load->account].export_count = count;
}

/* ------------------------------------------------------------------ imports */

/** Reads {account, subject} of a `stream` or `service` entry. */
static bool read_source(struct rb_load *load, const struct rb_conf_entry *entry,
                        struct rb_import *import)
{
    const char *kind = import->service ? "Service" : "Stream";
    struct rb_slice account = { 0 };
    if (entry->value->kind != RB_CONF_MAP) {
        return rb_load_error(load, entry, "%s entry should be an account map, got %s", kind,
                             rb_conf_kind_text(entry->value->kind));
    }
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_is_key(e, "account")) {
            (void)rb_load_slice(load, e, &account);
        } else if (rb_load_is_key(e, "subject")) {
            (void)rb_load_slice(load, e, &import->subject);
        } else {
            rb_load_unknown(load, e, NULL, "account subject");
        }
    }
    if (account.len == 0 || import->subject.len == 0) {
        return rb_load_error(load, entry, "Expect an account name and a subject");
    }
    int32_t index = rb_load_account_named(load, account);
    if (index < 0) {
        return rb_load_error(load, load->blocks.accounts,
                             "\"%.*s\" account not defined for %s import", RB_S_ARG(account),
                             import->service ? "service" : "stream");
    }
    import->account = (uint32_t)index;
    return true;
}

static void read_import_field(struct rb_load *load, const struct rb_conf_entry *e,
                              struct rb_import *import)
{
    if (rb_load_is_key(e, "stream service")) {
        return;
    }
    if (rb_load_is_key(e, "to")) {
        (void)rb_load_slice(load, e, &import->to);
    } else if (rb_load_is_key(e, "prefix")) {
        if (import->service) {
            rb_load_warning(load, e, "a service import has no prefix; use 'to'");
            return;
        }
        (void)rb_load_slice(load, e, &import->prefix);
    } else if (rb_load_is_key(e, "share")) {
        (void)rb_load_bool(load, e, &import->share);
    } else if (rb_load_is_key(e, "allow_trace")) {
        if (import->service) {
            rb_load_error(load, e, "Detected allow_trace directive on a non-stream");
            return;
        }
        (void)rb_load_bool(load, e, &import->allow_trace);
    } else {
        rb_load_unknown(load, e, NULL, "stream service to prefix share allow_trace");
        return;
    }
    if (import->to.len > 0 && import->prefix.len > 0) {
        rb_load_error(load, e, "Stream import can not have a 'prefix' and a 'to' property");
    }
}

static bool read_import(struct rb_load *load, const struct rb_conf_entry *item,
                        struct rb_import *import)
{
    uint32_t errors = load->errors.count;
    if (!rb_load_expect(load, item, RB_CONF_MAP,
                        "Import Items should be a map with type entry, got")) {
        return false;
    }
    const struct rb_conf_entry *source = find_kind(load, item, &import->service);
    bool known = source != NULL && read_source(load, source, import);
    RB_CONF_EACH (e, item->value) {
        read_import_field(load, e, import);
    }
    if (load->errors.count == errors && !known) {
        rb_load_error(load, item, "an import needs a stream or a service");
    }
    return load->errors.count == errors;
}

static struct rb_slice local_name(const struct rb_import *import)
{
    return import->to.len > 0 ? import->to : import->subject;
}

/** Puts hashes of accounts into the subjects of an import. */
static bool expand_import(struct rb_load *load, struct rb_import *import, uint32_t account)
{
    return expand(load, &import->subject, account, import->account, import->service, "import") &&
           expand(load, &import->to, account, import->account, import->service, "import") &&
           expand(load, &import->prefix, account, import->account, import->service, "import");
}

/** Returns the name that two imports share when one of them repeats the other. */
static struct rb_slice repeated_name(const struct rb_import *import)
{
    return import->service ? local_name(import) : import->subject;
}

/**
 * Invariant 2. True, with an error: the names are equal, too. `*warned`: an earlier import gave the
 * warning.
 */
static bool is_stream_repeated(struct rb_load *load, const struct rb_conf_entry *item,
                               const struct rb_import *import, const struct rb_import *before,
                               bool *warned)
{
    if (rb_slice_equal(local_name(import), local_name(before)) &&
        rb_slice_equal(import->prefix, before->prefix)) {
        rb_load_error(load, load->blocks.accounts,
                      "Error adding stream import \"%.*s\": stream import already exists",
                      RB_S_ARG(import->subject));
        return true;
    }
    if (!*warned) {
        rb_load_warning(load, item,
                        "stream \"%.*s\" of account \"%.*s\" is imported under several names; "
                        "nats-server refuses that",
                        RB_S_ARG(import->subject), RB_S_ARG(load->accounts[import->account].name));
    }
    *warned = true;
    return false;
}

/** True for two imports of one account by the same name. */
static bool is_repeated(struct rb_load *load, const struct rb_conf_entry *item,
                        const struct rb_import *import, const struct rb_import *before,
                        bool *warned)
{
    struct rb_slice to = repeated_name(import);
    if (import->service != before->service || import->account != before->account ||
        !rb_slice_equal(to, repeated_name(before))) {
        return false;
    }
    if (!import->service) {
        return is_stream_repeated(load, item, import, before, warned);
    }
    rb_load_error(load, item,
                  "Duplicate service import subject \"%.*s\", previously used in import for "
                  "account \"%.*s\", subject \"%.*s\"",
                  RB_S_ARG(to), RB_S_ARG(load->accounts[before->account].name),
                  RB_S_ARG(before->subject));
    return true;
}

void rb_load_imports(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY, "Imports should be an array, got")) {
        return;
    }
    if (entry->value->count > SHARES_MAX) {
        rb_load_error(load, entry, "more than %u imports of one account", SHARES_MAX);
        return;
    }
    struct rb_import *imports = rb_load_take(load, (entry->value->count + 1) * sizeof(*imports));
    struct rb_places places;
    uint32_t count = 0;
    bool ready = rb_places_make(load, entry->value->count, &places) && imports != NULL;
    for (const struct rb_conf_item *i = ready ? entry->value->array.first : NULL; i != NULL;
         i = i->next) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        struct rb_import import = { 0 };
        bool fine =
            read_import(load, &item, &import) && expand_import(load, &import, load->account);
        bool warned = false;
        for (uint32_t at = fine ? *rb_places_head(&places, repeated_name(&import)) : 0;
             at != 0 && fine; at = places.next[at - 1]) {
            fine = !is_repeated(load, &item, &import, &imports[at - 1], &warned);
        }
        if (fine) {
            rb_places_add(&places, repeated_name(&import), count);
            imports[count++] = import;
        }
    }
    load->accounts[load->account].imports = imports;
    load->accounts[load->account].import_count = count;
}
