/* config_tls.c - `tls {}`.
 *
 * The files named in a tls block are read once here, so that an error in one is reported with its
 * place; the server reads them again when it makes its contexts.
 */
#include "server/config/config_load.h"

#include <ctype.h>
#include <string.h>

#include "ringbus/check.h"
#include "tls/names.h"
#include "tls/tls.h"

#define HANDSHAKE_FIRST_AUTO_NS ((int64_t)(RB_SECOND_NS / 20))
#define PIN_LEN 64

/** A tls block while it is read. */
struct tls_block {
    struct rb_tls_config tls;
    bool allow_insecure;
    const char *insecure; /* a cipher that needs allow_insecure */
};

/* ------------------------------------------------------------------ names */

/** Reads an array of known names that is not empty. */
static bool read_known_names(struct rb_load *load, const struct rb_conf_entry *entry,
                             bool (*known)(const char *name), const char *what,
                             const char ***ret_names, uint32_t *ret_count)
{
    const char **names;
    uint32_t count, at = 0;
    if (!rb_load_kind(load, entry, RB_CONF_ARRAY)) {
        return false;
    }
    if (entry->value->count == 0) {
        return rb_load_error(load, entry, "error parsing tls config, '%.*s' cannot be empty",
                             RB_KEY(entry));
    }
    if (!rb_load_strings(load, entry, &names, &count)) {
        return false;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        if (!known(names[at])) {
            return rb_load_error(load, &item, "unrecognized %s %s", what, names[at]);
        }
        at++;
    }
    *ret_names = names;
    *ret_count = count;
    return true;
}

static void read_ciphers(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    if (!read_known_names(load, entry, rb_tls_suite_known, "cipher", &block->tls.ciphers,
                          &block->tls.cipher_count)) {
        return;
    }
    for (uint32_t i = 0; i < block->tls.cipher_count; i++) {
        const char *name = block->tls.ciphers[i];
        block->insecure = rb_tls_suite_insecure(name) ? name : block->insecure;
    }
}

static void read_curves(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    (void)read_known_names(load, entry, rb_tls_curve_known, "curve preference", &block->tls.curves,
                           &block->tls.curve_count);
}

/* ------------------------------------------------------------------ single keys */

static bool read_tls_switch(struct rb_load *load, const struct rb_conf_entry *entry,
                            bool *ret_value)
{
    if (entry->value->kind != RB_CONF_BOOL) {
        return rb_load_error(load, entry,
                             "error parsing tls config, expected '%.*s' to be a boolean",
                             RB_KEY(entry));
    }
    *ret_value = entry->value->boolean;
    return true;
}

static void read_verify(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    const struct rb_conf_value *value = entry->value;
    if (value->kind == RB_CONF_BOOL) {
        block->tls.verify |= value->boolean;
    } else if (value->kind == RB_CONF_TEXT && rb_slice_equal_fold(value->text, RB_S("optional"))) {
        block->tls.verify_optional = true;
    } else {
        rb_load_error(load, entry,
                      "error parsing tls config, expected '%.*s' to be a boolean or 'optional'",
                      RB_KEY(entry));
    }
}

static void read_verify_and_map(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    if (read_tls_switch(load, entry, &block->tls.map)) {
        block->tls.verify |= block->tls.map;
    }
}

static void read_known_urls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    if (!read_tls_switch(load, entry, &block->tls.known_urls) || !block->tls.known_urls) {
        return;
    }
    block->tls.verify = true;
    if (!load->mutual_tls) {
        rb_load_error(load, entry,
                      "verify_cert_and_check_known_urls not supported in this context");
    }
}

static void set_switch(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    (void)read_tls_switch(load, entry, field);
}

static void read_tls_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    int64_t ns;
    if (rb_load_timeout(load, entry, "error parsing tls config", false, &ns)) {
        block->tls.timeout_ns = ns == 0 ? RB_TLS_TIMEOUT_DEFAULT_NS : ns;
    }
}

static void read_min_version(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    struct rb_slice text;
    if (!rb_load_expect_shown(load, entry, RB_CONF_TEXT,
                              "error parsing tls config: 'min_version' wrong type:") ||
        !rb_load_slice(load, entry, &text)) {
        return;
    }
    if (rb_slice_equal(text, RB_S("1.0")) || rb_slice_equal(text, RB_S("1.1"))) {
        rb_load_error(load, entry, "error parsing tls config: unsupported TLS version: TLS %.*s",
                      RB_S_ARG(text));
    } else if (!rb_slice_equal(text, RB_S("1.2")) && !rb_slice_equal(text, RB_S("1.3"))) {
        rb_load_error(load, entry, "error parsing tls config: unknown version: %.*s",
                      RB_S_ARG(text));
    } else {
        block->tls.min_version = (const char *)text.ptr;
    }
}

static void read_pins(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    const char **pins;
    uint32_t count, at = 0;
    if (entry->value->kind != RB_CONF_ARRAY) {
        rb_load_error(load, entry,
                      "error parsing tls config, expected 'pinned_certs' to be a list of "
                      "hex-encoded sha256 of DER encoded SubjectPublicKeyInfo");
        return;
    }
    if (!rb_load_strings(load, entry, &pins, &count)) {
        return;
    }
    for (const struct rb_conf_item *i = entry->value->array.first; i != NULL; i = i->next, at++) {
        char *pin = (char *)(uintptr_t)pins[at];
        for (char *c = pin; *c != 0; c++) {
            *c = (char)tolower((unsigned char)*c);
        }
        if (strlen(pin) != PIN_LEN || strspn(pin, "0123456789abcdef") != PIN_LEN) {
            struct rb_conf_entry item = rb_load_item(entry, i);
            rb_load_error(load, &item,
                          "error parsing tls config, 'pinned_certs' key %.128s does not look like "
                          "hex-encoded sha256 of DER encoded SubjectPublicKeyInfo",
                          pin);
            return;
        }
    }
    block->tls.pinned = pins;
    block->tls.pinned_count = count;
}

static void read_rate_limit(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    if (entry->value->kind != RB_CONF_INT) {
        rb_load_error(load, entry, "error parsing tls config, 'connection_rate_limit' wrong type");
        return;
    }
    (void)rb_load_size(load, entry, INT64_MAX, &block->tls.connection_rate_limit);
}

static void read_handshake_first(struct rb_load *load, const struct rb_conf_entry *entry,
                                 void *base)
{
    struct tls_block *block = base;
    char text[RB_CONFIG_TEXT_MAX], problem[256];
    struct rb_tls_config *tls = &block->tls;
    int64_t ns;
    if (entry->value->kind == RB_CONF_BOOL) {
        tls->handshake_first = entry->value->boolean;
        return;
    }
    if (entry->value->kind != RB_CONF_TEXT) {
        rb_load_error(load, entry, "field \"%.*s\" should be a boolean or a string, got %s",
                      RB_KEY(entry), rb_conf_kind_text(entry->value->kind));
        return;
    }
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    }
    bool on = strcasecmp(text, "true") == 0 || strcasecmp(text, "on") == 0;
    bool off = strcasecmp(text, "false") == 0 || strcasecmp(text, "off") == 0;
    if (on || off) {
        tls->handshake_first = on;
    } else if (strcasecmp(text, "auto") == 0 || strcasecmp(text, "auto_fallback") == 0) {
        tls->handshake_first = true;
        tls->handshake_first_fallback_ns = HANDSHAKE_FIRST_AUTO_NS;
    } else if (rb_duration_read(rb_slice_text(text), &ns, problem, sizeof(problem))) {
        tls->handshake_first = true;
        tls->handshake_first_fallback_ns = ns < 0 ? 0 : ns;
    } else {
        rb_load_error(load, entry, "field \"%.*s\"'s value \"%.128s\" is invalid", RB_KEY(entry),
                      text);
    }
}

/* ------------------------------------------------------------------ certificates */

static bool read_pair(struct rb_load *load, const struct rb_conf_entry *entry,
                      struct rb_cert_pair *ret_pair)
{
    struct rb_slice text;
    if (!rb_load_expect(load, entry, RB_CONF_MAP,
                        "error parsing certificates config: unsupported type")) {
        return false;
    }
    RB_CONF_EACH (e, entry->value) {
        bool is_cert = rb_load_is_key(e, "cert_file");
        if (!is_cert && !rb_load_is_key(e, "key_file")) {
            if (!e->is_variable) {
                return rb_load_error(
                    load, e, "error parsing certificates config: unknown field \"%.*s\"%s",
                    RB_KEY(e), rb_load_suggest(load, e, NULL, "cert_file key_file"));
            }
        } else if (!rb_load_slice(load, e, &text)) {
            return false;
        } else {
            *(is_cert ? &ret_pair->cert_file : &ret_pair->key_file) = (const char *)text.ptr;
        }
    }
    if (ret_pair->cert_file == NULL || ret_pair->key_file == NULL) {
        const struct rb_conf_entry *last = entry->value->map.last;
        return rb_load_error(
            load, last == NULL ? entry : last,
            "error parsing certificates config: both 'cert_file' and 'cert_key' options "
            "are required");
    }
    return true;
}

static void read_certs(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct tls_block *block = base;
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY,
                        "error parsing certificates config: unsupported type")) {
        return;
    }
    if (entry->value->count > RB_TLS_CERTS_MAX) {
        rb_load_error(load, entry, "error parsing certificates config: more than %d certificates",
                      RB_TLS_CERTS_MAX);
        return;
    }
    struct rb_cert_pair *pairs = rb_load_take(load, (entry->value->count + 1) * sizeof(*pairs));
    uint32_t count = 0;
    for (const struct rb_conf_item *i = pairs == NULL ? NULL : entry->value->array.first; i != NULL;
         i = i->next) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        count += read_pair(load, &item, &pairs[count]);
    }
    block->tls.certs = pairs;
    block->tls.cert_count = count;
}

#define BLOCK struct tls_block

static void note_tls_timeout(const struct rb_diff *diff)
{
    const struct rb_tls_config *const a = diff->before, *const b = diff->after;
    if (a->set && b->set) {
        rb_diff_note(diff, "Reloaded: tls timeout = %g", (double)b->timeout_ns / 1e9);
    }
}

static void note_pins(const struct rb_diff *diff)
{
    rb_diff_note(diff, "Reloaded: %u pinned_certs", diff->wanted->lists->tls.pinned_count);
}

static void note_handshake_first(const struct rb_diff *diff)
{
    const struct rb_tls_config *const a = diff->before, *const b = diff->after;
    char text[RB_DURATION_TEXT_MAX];
    if (a->handshake_first != b->handshake_first) {
        rb_diff_note(diff, "Reloaded: Client TLS handshake first: %s",
                     b->handshake_first ? "true" : "false");
    }
    if (a->handshake_first_fallback_ns != b->handshake_first_fallback_ns) {
        rb_diff_note(diff, "Reloaded: Client TLS handshake first fallback delay: %s",
                     rb_duration_text(b->handshake_first_fallback_ns, text));
    }
}

static bool same_ocsp_peer(const struct rb_diff *diff)
{
    const struct rb_tls_config *const a = diff->before, *const b = diff->after;
    return rb_same_ocsp_peer(&a->ocsp_peer, &b->ocsp_peer);
}

/* The rules for a reload are those of the clients' block. Each reload reads the files again. */
static const struct rb_option tls_options[] = {
    { "cert_file", LIVE, FIELD(STRING, tls.cert_file) },
    { "key_file", LIVE, FIELD(STRING, tls.key_file) },
    { "ca_file", LIVE, FIELD(STRING, tls.ca_file) },
    { "certs certificates", LIVE, CALL(read_certs), OF(tls.certs), AND(tls.cert_count) },
    { "verify", LIVE, CALL(read_verify), OF(tls.verify), AND(tls.verify_optional) },
    { "verify_and_map", RESTART_AS("TLSMap"), CALL(read_verify_and_map), OF(tls.map) },
    { "verify_cert_and_check_known_urls", LIVE, CALL(read_known_urls), OF(tls.known_urls) },
    { "insecure", LIVE, CALL_ON(set_switch, tls.insecure) }, /* no effect on a listener */
    { "timeout", COMPARED(note_tls_timeout), CALL(read_tls_timeout), OF(tls.timeout_ns) },
    { "cipher_suites", LIVE, CALL(read_ciphers), OF(tls.ciphers), AND(tls.cipher_count) },
    { "curve_preferences", LIVE, CALL(read_curves), OF(tls.curves), AND(tls.curve_count) },
    { "allow_insecure_cipher_suites", ELSEWHERE, CALL_ON(set_switch, allow_insecure) },
    { "min_version", LIVE, CALL(read_min_version), OF(tls.min_version) },
    { "pinned_certs", COMPARED(note_pins), CALL(read_pins), OF(tls.pinned), AND(tls.pinned_count) },
    { "connection_rate_limit", RESTART_AS("TLSRateLimit"), CALL(read_rate_limit),
      OF(tls.connection_rate_limit) },
    { "handshake_first first immediate", COMPARED(note_handshake_first), CALL(read_handshake_first),
      OF(tls.handshake_first), AND(tls.handshake_first_fallback_ns) },
    { "ocsp_peer", LIVE, READ(CALL, tls.ocsp_peer), .set = rb_load_ocsp_peer,
      .same = same_ocsp_peer },
    { "cert_store cert_match_by cert_match ca_certs_match cert_match_skip_invalid", NO_EFFECT,
      RB_OPTION_REFUSED },
    { NULL },
};
#undef BLOCK

bool rb_same_tls(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    return a->set == b->set && rb_diff_same_block(tls_options, a, b);
}

void rb_diff_client_tls(const struct rb_diff *diff)
{
    const struct rb_tls_config *const a = &diff->running->lists->tls, *const b =
                                                                          &diff->wanted->lists->tls;
    const char *const line = b->set ? "Reloaded: tls = enabled" : "Reloaded: tls = disabled";
    if (a->set != b->set) {
        rb_diff_note(diff, "%s", line);
    }
    rb_diff_block(diff, tls_options, a, b, (struct rb_diff_words){ .line = line });
}

void rb_diff_listener_tls(const struct rb_diff *diff, const struct rb_tls_config *a,
                          const struct rb_tls_config *b)
{
    if (a->set != b->set || a->map != b->map) {
        rb_diff_refuse(diff, "%stls%s", diff->words.prefix,
                       a->set == b->set ? ": verify_and_map" : "");
    } else if (!rb_same_tls(a, b)) {
        rb_diff_note(diff, "Reloaded: %stls", diff->words.prefix);
    }
}

static bool is_tls_key(const struct rb_conf_entry *entry)
{
    for (const struct rb_option *option = tls_options; option->names != NULL; option++) {
        if (rb_load_is_key(entry, option->names)) {
            return true;
        }
    }
    return false;
}

bool rb_config_tls_has_cert(const struct rb_tls_config *tls)
{
    return tls->cert_file != NULL || tls->cert_count > 0;
}

void rb_config_tls_options(const struct rb_tls_config *tls, struct rb_tls_options *ret_options)
{
    *ret_options = (struct rb_tls_options){
        .cert_file = tls->cert_file,
        .key_file = tls->key_file,
        .ca_file = tls->ca_file,
        .cert_count = tls->cert_count,
        .verify = tls->verify,
        .verify_optional = tls->verify_optional,
        .certless = !rb_config_tls_has_cert(tls),
        .min_version = tls->min_version,
        .ciphers = tls->ciphers,
        .cipher_count = tls->cipher_count,
        .curves = tls->curves,
        .curve_count = tls->curve_count,
        .pinned = tls->pinned,
        .pinned_count = tls->pinned_count,
    };
    rb_assert(tls->cert_count <= RB_TLS_CERTS_MAX);
    for (uint32_t i = 0; i < tls->cert_count; i++) {
        ret_options->certs[i].cert_file = tls->certs[i].cert_file;
        ret_options->certs[i].key_file = tls->certs[i].key_file;
    }
}

enum rb_err rb_config_tls_try(const struct rb_tls_config *tls, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_tls_options options;
    struct rb_tls_context *context = NULL;
    error[0] = 0;
    rb_config_tls_options(tls, &options);
    enum rb_err err = rb_tls_context_create(&options, &context, error, RB_CONFIG_ERROR_MAX);
    if (err == RB_OK) {
        rb_tls_context_release(context);
    }
    return err;
}

/** Drops an empty file name, which a template can leave. */
static void drop_empty(const char **file)
{
    if (*file != NULL && **file == 0) {
        *file = NULL;
    }
}

void rb_load_tls(struct rb_load *load, const struct rb_conf_entry *entry,
                 struct rb_tls_config *ret_tls)
{
    struct tls_block block = { .tls = { .set = true, .timeout_ns = RB_TLS_TIMEOUT_DEFAULT_NS } };
    struct rb_tls_config *tls = &block.tls;
    uint32_t errors = load->errors.count;
    if (!rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        if (!is_tls_key(e) && !e->is_variable) {
            rb_load_error(load, e, "error parsing tls config, unknown field \"%.*s\"%s", RB_KEY(e),
                          rb_load_suggest(load, e, tls_options, ""));
        }
    }
    if (load->errors.count > errors) {
        return;
    }
    rb_load_options(load, entry->value, tls_options, &block);
    if (load->errors.count > errors) {
        return;
    }
    drop_empty(&tls->cert_file);
    drop_empty(&tls->key_file);
    drop_empty(&tls->ca_file);
    if (tls->cert_count > 0 && tls->cert_file != NULL) {
        rb_load_error(load, entry,
                      "error parsing tls config, cannot combine 'cert_file' option with 'certs' "
                      "option");
    } else if (tls->verify && tls->verify_optional) {
        rb_load_error(load, entry,
                      "error parsing tls config, cannot combine 'verify: optional' with options "
                      "requiring client certificates");
    } else if (!rb_config_tls_has_cert(tls) && tls->key_file != NULL) {
        rb_load_error(load, entry, "missing 'cert_file' in TLS configuration");
    } else if (tls->cert_file != NULL && tls->key_file == NULL) {
        rb_load_error(load, entry, "missing 'key_file' in TLS configuration");
    } else if (block.insecure != NULL && !block.allow_insecure) {
        rb_load_error(load, entry,
                      "insecure cipher suites configured without 'allow_insecure_cipher_suites' "
                      "option set: %s",
                      block.insecure);
    } else if (!load->closed) {
        char error[RB_CONFIG_ERROR_MAX];
        enum rb_err err = rb_config_tls_try(tls, error);
        load->out_of_memory |= err == RB_ERR_MEMORY;
        if (err != RB_OK) {
            rb_load_error(load, entry, "%s", error);
        }
    }
    *ret_tls = *tls;
}
