/* config_bucket.c - the object_storage block of JetStream.
 *
 * The source of credentials is found while the file is read, so "ringbus -t" checks it and each reload chooses anew.
 */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "base/duration.h"
#include "server/config/config_load.h"
#include "storage/bucket/s3.h"

#define SMALL_AND_DIGITS "abcdefghijklmnopqrstuvwxyz0123456789"
#define NAME_CHARS SMALL_AND_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZ.-_"

static bool consists_of(const char *text, const char *chars)
{
    return text[0] != '\0' && text[strspn(text, chars)] == '\0';
}

/* Returns the length of the host at the start of `text`; 0: there is none. */
static size_t endpoint_host_len(const char *text)
{
    if (text[0] != '[') {
        return strspn(text, NAME_CHARS);
    }
    const size_t len = strspn(text + 1, "0123456789abcdefABCDEF:.");
    return len > 0 && text[len + 1] == ']' ? len + 2 : 0;
}

/* Each endpoint gets one spelling, which a reload compares. */
static void set_bucket_endpoint(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_bucket *const block = base;
    char url[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, url, sizeof(url))) {
        return;
    }
    block->tls = strncmp(url, "https://", 8) == 0;
    const uint64_t usual_port = block->tls ? 443 : 80;
    const char *const host = block->tls                        ? url + 8
                             : strncmp(url, "http://", 7) == 0 ? url + 7
                                                               : strchr(url, '\0');
    const size_t host_len = endpoint_host_len(host);
    struct rb_slice rest = rb_slice_text(host + host_len);
    rest.len -= rb_slice_ends(rest, RB_S("/"));
    uint64_t port = usual_port;
    if (strpbrk(url, "@?") != NULL) {
        rb_load_error(load, entry, "endpoint may have no user and no query");
    } else if (host_len == 0 ||
               (rest.len > 0 &&
                (rest.ptr[0] != ':' ||
                 !rb_slice_decimal(rb_slice_of(rest.ptr + 1, rest.len - 1), 5, &port) ||
                 port == 0 || port > UINT16_MAX))) {
        rb_load_error(load, entry,
                      "endpoint \"%s\" is not https://HOST[:PORT] or http://HOST[:PORT]", url);
    } else {
        (void)snprintf(block->endpoint, sizeof(block->endpoint), "%.*s",
                       (int)((size_t)(host - url) + host_len + (port == usual_port ? 0 : rest.len)),
                       url);
        block->host = block->endpoint + (host - url);
    }
}

static void set_bucket_word(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    if (rb_load_text(load, entry, field, RB_CONFIG_BUCKET_WORD_MAX) &&
        (!consists_of(field, NAME_CHARS) || *(const char *)field == '.')) {
        rb_load_error(load, entry,
                      "%.*s \"%s\" is not a name of letters, digits, \"-\", \"_\" and inner dots",
                      RB_KEY(entry), (const char *)field);
    }
}

static void set_bucket_prefix(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    char text[RB_BUCKET_PREFIX_MAX + 1];
    if (!rb_load_text(load, entry, text, sizeof(text)) || text[0] == '\0') {
        return;
    }
    struct rb_slice prefix = rb_slice_text(text);
    prefix.len -= rb_slice_ends(prefix, RB_S("/"));
    bool valid = consists_of(text, NAME_CHARS "/");
    /* Servers and proxies drop such parts from a path. */
    static const char *const dropped[] = { "", ".", ".." };
    for (struct rb_slice rest = prefix, part; rb_slice_next_part(&rest, '/', &part);) {
        valid &= !rb_texts_have(dropped, sizeof(dropped) / sizeof(dropped[0]), part);
    }
    (void)snprintf(field, RB_BUCKET_PREFIX_MAX + 2, "%.*s/", RB_S_ARG(prefix));
    if (!valid) {
        rb_load_error(load, entry,
                      "prefix \"%s\" is not names of letters, digits, \"-\", \"_\" and \".\" with "
                      "one \"/\" between them",
                      text);
    }
}

static void set_bucket_addressing(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *field)
{
    struct rb_slice text;
    if (!rb_load_slice(load, entry, &text)) {
        return;
    }
    *(const char **)field = (const char *)text.ptr;
    if (!rb_slice_equal(text, RB_S("path")) && !rb_slice_equal(text, RB_S("virtual"))) {
        rb_load_error(load, entry, "addressing \"%.*s\" is neither \"path\" nor \"virtual\"",
                      RB_S_ARG(text));
    }
}

static void set_bucket_ca_file(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    struct rb_slice path;
    if (!rb_load_slice(load, entry, &path)) {
        return;
    }
    *(const char **)field = (const char *)path.ptr;
    if (load->closed) {
        return;
    }
    FILE *const file = fopen((const char *)path.ptr, "re");
    if (file == NULL) {
        rb_load_error(load, entry, "ca_file \"%.*s\": %s", RB_S_ARG(path), strerror(errno));
        return;
    }
    X509 *const cert = PEM_read_X509(file, NULL, NULL, NULL);
    if (cert == NULL) {
        ERR_clear_error();
        rb_load_error(load, entry, "ca_file \"%.*s\" has no certificate in PEM", RB_S_ARG(path));
    }
    X509_free(cert);
    (void)fclose(file);
}

static void set_upload_interval(struct rb_load *load, const struct rb_conf_entry *entry,
                                void *field)
{
    uint64_t *const ns = field;
    char shown[RB_DURATION_TEXT_MAX];
    if (rb_load_own_duration(load, entry, ns) &&
        (*ns < RB_SECOND_NS / 100 || *ns > 24 * 3600 * RB_SECOND_NS)) {
        rb_load_error(load, entry, "upload_interval must be from 10ms to 24h, not %s",
                      rb_duration_text((int64_t)*ns, shown));
    }
}

static void set_keep_deleted(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    uint64_t *const ns = field;
    if (rb_load_is_nothing(entry->value)) {
        *ns = 0;
    } else if (rb_load_own_duration(load, entry, ns) && (int64_t)*ns < 0) {
        rb_load_error(load, entry, "keep_deleted is negative");
    }
}

static void set_bucket_proxy(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    struct rb_slice url;
    if (!rb_load_slice(load, entry, &url)) {
        return;
    }
    *(const char **)field = (const char *)url.ptr;
    const char *const host = rb_slice_starts(url, RB_S("http://"))    ? (const char *)url.ptr + 7
                             : rb_slice_starts(url, RB_S("https://")) ? (const char *)url.ptr + 8
                                                                      : "";
    if (!consists_of(host, NAME_CHARS ":@[]/%~!$&'()*+,;=")) {
        rb_load_error(load, entry,
                      "proxy is not http://[USER:PASSWORD@]HOST:PORT, nor that with https");
    }
}

/* Readers need an object at once, so no class of an archive is among these. */
static void set_storage_class(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    static const char *const archives[] = { "GLACIER", "DEEP_ARCHIVE" };
    char *const name = rb_load_take(load, RB_CONFIG_BUCKET_WORD_MAX);
    if (name == nullptr) {
        return;
    }
    set_bucket_word(load, entry, name);
    for (char *at = name; *at != '\0'; at++) {
        *at = (char)(*at == '-' ? '_' : toupper((unsigned char)*at));
    }
    *(const char **)field = name;
    if (rb_texts_have(archives, _Countof(archives), rb_slice_text(name))) {
        rb_load_error(load, entry,
                      "storage_class %s is not supported, since its objects cannot be read at once",
                      name);
    }
}

static void set_bucket_encryption(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *field)
{
    static const char *const kinds[] = { "AES256", "aws:kms", "aws:kms:dsse" };
    struct rb_slice text;
    if (!rb_load_slice(load, entry, &text)) {
        return;
    }
    for (size_t i = 0; i < _Countof(kinds); i++) {
        if (rb_slice_equal_fold(rb_typed_bare(text), rb_slice_text(kinds[i]))) {
            *(const char **)field = kinds[i];
            return;
        }
    }
    rb_load_error(load, entry,
                  "server_side_encryption \"%.*s\" is none of AES256, aws:kms and aws:kms:dsse; "
                  "for a key of your own, set key",
                  RB_S_ARG(text));
}

void rb_load_local_bytes(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_policy_bucket *const defaults = base;
    defaults->has_local_bytes = rb_load_own_size(load, entry, &defaults->local_bytes);
    if (defaults->local_bytes < 0 || defaults->local_bytes > RB_POLICY_LOCAL_BYTES_MAX) {
        rb_load_error(load, entry, "local_bytes must be a size from 0 to 512PB");
    }
}

void rb_load_local_age(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    uint64_t *const ns = &((struct rb_policy_bucket *)base)->local_age_ns;
    if (rb_load_own_duration(load, entry, ns) && (int64_t)*ns <= 0) {
        rb_load_error(load, entry, "local_age must be a positive duration, such as 24h or 7d");
    }
}

void rb_load_backup(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    (void)rb_load_bool(load, entry, &((struct rb_policy_bucket *)base)->backup);
}

#define BLOCK struct rb_config_bucket

static const struct rb_option bucket_options[] = {
    { "endpoint", RESTART, CALL(set_bucket_endpoint), OF(endpoint) },
    { "bucket", RESTART, CALL_ON(set_bucket_word, name) },
    { "prefix", RESTART, CALL_ON(set_bucket_prefix, prefix) },
    { "region", RESTART, CALL_ON(set_bucket_word, region) },
    { "addressing", RESTART, CALL_ON(set_bucket_addressing, addressing) },
    { "ca_file", RESTART, CALL_ON(set_bucket_ca_file, ca_file) },
    { "upload_interval", RESTART, CALL_ON(set_upload_interval, upload_interval_ns) },
    { "keep_deleted", RESTART, CALL_ON(set_keep_deleted, keep_deleted_ns) },
    { "local_bytes", POLICY, CALL_ON(rb_load_local_bytes, defaults) },
    { "local_age", POLICY, CALL_ON(rb_load_local_age, defaults) },
    { "backup", POLICY, CALL_ON(rb_load_backup, defaults) },
    { "proxy", RESTART, CALL_ON(set_bucket_proxy, proxy), .unshown = true },
    { "storage_class", RESTART, CALL_ON(set_storage_class, storage_class) },
    { "server_side_encryption", RESTART, CALL_ON(set_bucket_encryption, encryption) },
    { "kms_key_id", RESTART, FIELD(STRING, kms_key) },
    { "key", RESTART, FIELD(STRING, key), .unshown = true },
    { "access_key", LIVE, FIELD(TEXT, source.keys.access_key), .unshown = true },
    { "secret_key", LIVE, FIELD(TEXT, source.keys.secret_key), .unshown = true },
    { "session_token", LIVE, FIELD(TEXT, source.keys.session_token), .unshown = true },
    { "credentials_file", ELSEWHERE, READ(STRING, credentials_file) },
    { "credential_process", LIVE, FIELD(TEXT, source.command), .unshown = true },
    { "instance_role", LIVE, FIELD(BOOL, instance_role) },
    { "profile", ELSEWHERE, READ(STRING, profile) },
    { NULL },
};
#undef BLOCK

/* Amazon wants the bucket in the host's name, but its certificates cover no name with a further dot. Other servers need
 * set-up for that. */
static void settle_addressing(struct rb_load *load, const struct rb_conf_entry *entry,
                              struct rb_config_bucket *block)
{
    if (block->addressing == NULL) {
        block->addressing = rb_slice_ends(rb_slice_text(block->host), RB_S(".amazonaws.com")) &&
                                    consists_of(block->name, SMALL_AND_DIGITS "-")
                                ? "virtual"
                                : "path";
    }
    block->virtual_hosted = strcmp(block->addressing, "virtual") == 0;
    if (block->virtual_hosted &&
        (block->host[0] == '[' || consists_of(block->host, "0123456789.:"))) {
        rb_load_error(load, entry,
                      "object_storage: addressing \"virtual\" needs a host name, and endpoint "
                      "\"%s\" has an IP address",
                      block->endpoint);
    }
}

static void settle_region(struct rb_load *load, const struct rb_conf_entry *entry,
                          struct rb_config_bucket *block)
{
    static const char *const variables[] = { "AWS_REGION", "AWS_DEFAULT_REGION" };
    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]) && !load->closed; i++) {
        const struct rb_conf_value value = { .kind = RB_CONF_TEXT,
                                             .text = rb_slice_text(getenv(variables[i])) };
        struct rb_conf_entry variable = *entry;
        variable.key = rb_slice_text(variables[i]);
        variable.value = &value;
        if (block->region[0] == '\0' && value.text.len > 0) {
            set_bucket_word(load, &variable, block->region);
        }
    }
    if (block->region[0] == '\0') {
        (void)snprintf(block->region, sizeof(block->region), "us-east-1");
    }
}

static void settle_credentials(struct rb_load *load, const struct rb_conf_entry *entry,
                               struct rb_config_bucket *block)
{
    struct rb_s3_source *const source = &block->source;
    char why[RB_S3_ERROR_MAX];
    bool has_keys = false, has_process = false, ok = true;
    RB_CONF_EACH (e, entry->value) {
        has_keys |= rb_load_is_key(e, "access_key secret_key session_token");
        has_process |= rb_load_is_key(e, "credential_process");
        if (rb_load_is_key(e, "access_key secret_key session_token key proxy credential_process")) {
            rb_conf_hide(e->value);
        }
    }
    const bool has_profile = block->credentials_file != nullptr || block->profile != nullptr;
    if (has_keys + has_profile + has_process + block->instance_role > 1) {
        ok = rb_s3_reject(why, "give only one of access_key and secret_key, credentials_file and "
                               "profile, credential_process, and instance_role");
    } else if (has_keys) {
        ok = rb_s3_credentials_check(&source->keys, why);
    } else if (has_process) {
        source->kind = RB_S3_PROCESS;
        ok = source->command[0] != '\0' || rb_s3_reject(why, "credential_process is empty");
    } else if (!load->closed) {
        ok = block->instance_role
                 ? rb_s3_source_of_instance(source, why)
                 : rb_s3_source_find(block->credentials_file, block->profile, source, why);
    }
    if (!ok) {
        rb_load_error(load, entry, "object_storage: %s", why);
    }
}

void rb_load_bucket(struct rb_load *load, const struct rb_conf_entry *entry)
{
    const uint32_t error_count = load->errors.count;
    struct rb_config_bucket *const block = rb_load_take(load, sizeof(*block));
    if (block == NULL || !rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    block->keep_deleted_ns = 24 * 3600 * RB_SECOND_NS;
    rb_load_options(load, entry->value, bucket_options, block);
    if (load->errors.count > error_count) {
        return;
    }
    if (block->host == NULL || block->name[0] == '\0') {
        rb_load_error(load, entry, "object_storage needs %s",
                      block->host == NULL ? "an endpoint" : "a bucket");
        return;
    }
    if (block->ca_file != NULL && !block->tls) {
        rb_load_error(load, entry, "object_storage: ca_file needs https, and endpoint is \"%s\"",
                      block->endpoint);
    }
    if (block->key != NULL && block->key[0] == '\0') {
        rb_load_error(load, entry, "object_storage: key is empty");
    } else if (block->key == NULL && load->config->jetstream.key[0] != '\0') {
        rb_load_error(load, entry,
                      "object_storage needs a key, because JetStream has encryption at rest");
    }
    if (block->kms_key != nullptr && (block->encryption == nullptr || block->encryption[0] == 'A' ||
                                      !consists_of(block->kms_key, NAME_CHARS ":/"))) {
        rb_load_error(load, entry,
                      "object_storage: kms_key_id is the id, alias or ARN of a key, and needs "
                      "server_side_encryption: \"aws:kms\"");
    }
    settle_addressing(load, entry, block);
    settle_region(load, entry, block);
    settle_credentials(load, entry, block);
    const char *const unavailable = load->closed ? NULL : rb_s3_load();
    if (unavailable != NULL) {
        rb_load_error(load, entry, "object_storage: %s", unavailable);
    }
    load->lists->bucket = block;
}

void rb_load_bucket_defaults(struct rb_load *load)
{
    const struct rb_config_bucket *const block = load->lists->bucket;
    if (block == nullptr || !rb_policy_bucket_is_set(&block->defaults)) {
        return;
    }
    const struct rb_policy_jetstream *const global = rb_policy_jetstream_of(load->policy, 0);
    struct rb_policy_jetstream *const copy = rb_load_take(load, sizeof(*copy));
    if (global == nullptr) {
        rb_load_error(
            load, load->blocks.object_storage,
            "object_storage: on a server with accounts, backup, local_bytes and local_age "
            "belong in each account's jetstream block, or in the tags of its JWT");
    } else if (copy != nullptr) {
        *copy = *global;
        copy->bucket = block->defaults;
        load->accounts[0].jetstream = copy;
    }
}

void rb_diff_bucket(const struct rb_diff *diff)
{
    const struct rb_config_bucket *const before = diff->running->lists->bucket;
    const struct rb_config_bucket *const after = diff->wanted->lists->bucket;
    if (before != NULL && after != NULL) {
        rb_diff_block(diff, bucket_options, before, after,
                      (struct rb_diff_words){ .prefix = "jetstream object_storage ",
                                              .line = "Reloaded: object_storage credentials" });
    } else if (before != after) {
        rb_diff_refuse(diff, "%s jetstream object_storage", before == NULL ? "adding" : "removing");
    }
}
