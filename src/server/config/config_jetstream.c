/* config_jetstream.c - the jetstream block, of the server and of an account.
 *
 * Sizes of the server's block are integers or texts with K, M, G or T behind them; those of an
 * account are integers.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/config/config_load.h"

/* ------------------------------------------------------------------ values */

/** Reads "5G", "100M": powers of 1024. Returns NULL, or the error in Go's words. */
static const char *read_suffixed(struct rb_slice text, int64_t *ret_bytes, char problem[160])
{
    static const char suffixes[] = "KMGT";
    char digits[32], *end = digits;
    int64_t number = 0;
    bool fits = text.len - 1 < sizeof(digits);
    if (fits) {
        memcpy(digits, text.ptr, text.len - 1);
        digits[text.len - 1] = 0;
        number = strtoll(digits, &end, 10);
    }
    if (!fits || end == digits || *end != 0 || strchr(" \t", digits[0]) != NULL) {
        snprintf(problem, 160, "strconv.ParseInt: parsing \"%.*s\": invalid syntax",
                 (int)(text.len - 1 < 64 ? text.len - 1 : 64), (const char *)text.ptr);
        return problem;
    }
    const char *suffix = strchr(suffixes, text.ptr[text.len - 1]);
    if (suffix == NULL || *suffix == 0) {
        return "sizes defined as strings must end in K, M, G, T";
    }
    if (__builtin_mul_overflow(number, INT64_C(1) << (10 * (suffix - suffixes + 1)), ret_bytes)) {
        return "is too big";
    }
    return NULL;
}

static bool read_storage(struct rb_load *load, const struct rb_conf_entry *entry, const char *name,
                         int64_t *ret_bytes)
{
    const struct rb_conf_value *value = entry->value;
    char problem[160];
    if (value->kind == RB_CONF_INT) {
        *ret_bytes = value->integer;
        return true;
    }
    if (value->kind != RB_CONF_TEXT) {
        return rb_load_error(load, entry, "%s must be int64 or string", name);
    }
    if (value->text.len == 0) {
        *ret_bytes = 0;
        return true;
    }
    const char *wrong = read_suffixed(value->text, ret_bytes, problem);
    if (wrong != NULL) {
        rb_load_error(load, entry, "%s %s", name, wrong);
    }
    return wrong == NULL;
}

/** Reads an integer, with errors in the words of nats-server's block. */
static void read_count(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    const struct rb_conf_value *value = entry->value;
    char shown[RB_SHOWN_MAX];
    if (value->kind == RB_CONF_INT) {
        *(int64_t *)field = value->integer;
        return;
    }
    struct rb_slice text =
        value->kind == RB_CONF_TEXT ? value->text : rb_slice_text(rb_load_show(value, shown));
    rb_load_error(load, entry, "Expected a parseable size for \"%.*s\", got %.*s", RB_KEY(entry),
                  RB_S_ARG(text));
}

/** Reads text only, as nats-server does. */
static void read_duration(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    (void)rb_load_duration_text(load, entry, false, field);
}

static bool is_on(struct rb_slice text)
{
    return rb_slice_equal_fold(text, RB_S("enabled")) || rb_slice_equal_fold(text, RB_S("enable"));
}

static bool is_off(struct rb_slice text)
{
    return rb_slice_equal_fold(text, RB_S("disabled")) ||
           rb_slice_equal_fold(text, RB_S("disable"));
}

/** Reads a value that is not a map: true, and *ret_on is set, or an error was added. */
static bool read_switch(struct rb_load *load, const struct rb_conf_entry *entry, bool *ret_on)
{
    const struct rb_conf_value *value = entry->value;
    if (value->kind == RB_CONF_MAP) {
        return false;
    }
    if (value->kind == RB_CONF_BOOL) {
        *ret_on = value->boolean;
    } else if (value->kind != RB_CONF_TEXT) {
        rb_load_error(load, entry, "Expected map, bool or string to define JetStream, got %s",
                      rb_conf_kind_text(value->kind));
    } else if (is_on(value->text) || is_off(value->text)) {
        *ret_on = is_on(value->text);
    } else {
        rb_load_error(load, entry, "Expected 'enabled' or 'disabled' for string value, got '%.*s'",
                      RB_S_ARG(value->text));
    }
    return true;
}

/* ------------------------------------------------------------------ the server's */

static void set_strict(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    char shown[RB_SHOWN_MAX];
    if (entry->value->kind == RB_CONF_BOOL) {
        load->config->jetstream.lenient = !entry->value->boolean;
    } else if (entry->value->kind == RB_CONF_TEXT) {
        rb_load_error(load, entry, "Expected 'true' or 'false' for bool value, got '%.*s'",
                      RB_S_ARG(entry->value->text));
    } else {
        rb_load_error(load, entry, "Expected 'true' or 'false' for bool value, got '%s'",
                      rb_load_show(entry->value, shown));
    }
}

void rb_load_store_dir(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_jetstream *block = &load->config->jetstream;
    if (load->store_dir_named) {
        rb_load_error(load, entry, "Duplicate 'store_dir' configuration");
        return;
    }
    if (rb_load_text(load, entry, block->store_dir, sizeof(block->store_dir))) {
        load->store_dir_named = block->store_dir[0] != 0;
    }
}

/* Any negative limit is -1: computed at the start. */
static void set_max_memory(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes = 0;
    if (read_storage(load, entry, "max_mem_store", &bytes)) {
        load->config->jetstream.max_memory = bytes < 0 ? -1 : bytes;
    }
}

static void set_max_storage(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes = 0;
    if (read_storage(load, entry, "max_file_store", &bytes)) {
        load->config->jetstream.max_storage = bytes < 0 ? -1 : bytes;
    }
}

static void set_sync(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_jetstream *block = &load->config->jetstream;
    uint64_t interval_ns;
    if (entry->value->kind == RB_CONF_TEXT &&
        rb_slice_equal_fold(entry->value->text, RB_S("always"))) {
        block->lazy = false;
    } else if (rb_load_duration(load, entry, 0, &interval_ns)) {
        block->lazy = true;
        block->sync_interval_ns = interval_ns;
    }
}

static void set_max_buffered_size(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *base)
{
    int64_t bytes = 0;
    if (read_storage(load, entry, "max_buffered_size", &bytes)) {
        load->config->jetstream.max_buffered_bytes = bytes < 0 ? 0 : (uint64_t)bytes;
    }
}

static void set_max_index(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes = 0;
    if (read_storage(load, entry, "max_index_mem", &bytes)) {
        load->config->jetstream.max_index_bytes = bytes < 0 ? 0 : (uint64_t)bytes;
    }
}

static void set_max_buffered_msgs(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *base)
{
    int64_t count = *(uint32_t *)base;
    read_count(load, entry, &count);
    *(uint32_t *)base = count < 0 ? 0 : count > UINT32_MAX ? UINT32_MAX : (uint32_t)count;
}

#define BLOCK struct rb_config_jetstream

static const struct rb_option batch_options[] = {
    { "max_inflight_per_stream", FIELD(INT, batch_inflight_per_stream) },
    { "max_inflight_total", FIELD(INT, batch_inflight_total) },
    { "max_msgs", FIELD(INT, batch_msgs) },
    { "timeout", CALL_ON(read_duration, batch_timeout_ns) },
    { NULL },
};

static void set_batch(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (rb_load_expect(load, entry, RB_CONF_MAP, "Expected a map to define batch limits, got")) {
        rb_load_options(load, entry->value, batch_options, base);
    }
}

static const struct rb_option limit_options[] = {
    { "max_ack_pending", FIELD(INT, max_ack_pending) },
    { "max_request_batch", FIELD(INT, max_request_batch) },
    { "duplicate_window", CALL_ON(read_duration, duplicate_window_ns) },
    { "batch", CALL(set_batch) },
    { "default_max_consumers", FIELD(INT, default_max_consumers) },
    { "max_ha_assets", FIELD(INT, max_ha_assets) },
    { NULL },
};

static void set_limits(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (rb_load_expect(load, entry, RB_CONF_MAP, "Expected a map to define JetStreamLimits, got")) {
        rb_load_options(load, entry->value, limit_options, base);
    }
}

static void set_tuning_size(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes = 0;
    if (read_storage(load, entry, (const char *)rb_load_copy(load, entry->key).ptr, &bytes) &&
        bytes != 0) {
        rb_load_tuning(load, entry);
    }
}

/** ringbus never extends a meta group over a leaf node, so "no_extend" is in force. */
static void set_extension_hint(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice hint;
    if (!rb_load_slice(load, entry, &hint) || hint.len == 0) {
        return;
    }
    if (rb_slice_equal_fold(hint, RB_S("will_extend"))) {
        rb_load_error(
            load, entry,
            "extension_hint \"will_extend\" is not supported by ringbus: JetStream does "
            "not extend over a leaf node; give this server's JetStream a `domain` of its own");
    } else if (!rb_slice_equal_fold(hint, RB_S("no_extend"))) {
        rb_load_error(load, entry, "expected 'no_extend' for string value, got '%.*s'",
                      RB_S_ARG(hint));
    }
}

static void set_cipher(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice name;
    if (!rb_load_slice(load, entry, &name)) {
        return;
    }
    if (rb_slice_equal_fold(name, RB_S("chacha")) ||
        rb_slice_equal_fold(name, RB_S("chachapoly"))) {
        load->config->jetstream.cipher = RB_CONFIG_CIPHER_CHACHA;
    } else if (rb_slice_equal_fold(name, RB_S("aes"))) {
        load->config->jetstream.cipher = RB_CONFIG_CIPHER_AES;
    } else {
        rb_load_error(load, entry, "Unknown cipher type: \"%.*s\"", RB_S_ARG(name));
    }
}

static const struct rb_option block_options[] = {
    { "enabled enable", FIELD(BOOL, enabled) },
    { "strict", CALL(set_strict) },
    { "store_dir storedir store", CALL(rb_load_store_dir) },
    { "take_over", FIELD(TEXT, take_over) },
    { "max_memory_store max_mem_store max_mem", CALL(set_max_memory) },
    { "max_file_store max_file", CALL(set_max_storage) },
    { "sync_interval sync", CALL(set_sync) },
    { "domain", FIELD(TEXT, domain) },
    { "unique_tag", FIELD(TEXT, unique_tag) },
    { "limits", CALL(set_limits) },
    { "max_buffered_size", CALL(set_max_buffered_size) },
    { "max_index_memory max_index_mem", CALL(set_max_index) },
    { "max_buffered_msgs", CALL_ON(set_max_buffered_msgs, max_buffered_msgs) },
    { "request_queue_limit", CALL_ON(read_count, request_queue_limit) },
    { "info_queue_limit", CALL_ON(read_count, info_queue_limit) },
    /* known to nats-server 2.15 */
    { "max_outstanding_catchup meta_compact_size", CALL(set_tuning_size) },
    { "meta_compact max_concurrent_io", TUNING(INT) },
    { "meta_compact_sync", TUNING(BOOL) },
    { "extension_hint", CALL(set_extension_hint) },
    { "key ek encryption_key", FIELD(TEXT, key) },
    { "prev_key prev_ek prev_encryption_key", FIELD(TEXT, prev_key) },
    { "tpm", RB_OPTION_OFF_EMPTY },
    { "cipher", CALL(set_cipher) },
    { NULL },
};

void rb_load_jetstream(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_jetstream *block = &load->config->jetstream;
    if (!read_switch(load, entry, &block->enabled)) {
        block->enabled = true;
        rb_load_options(load, entry->value, block_options, block);
    }
}

bool rb_config_domain_valid(const char *domain)
{
    return strpbrk(domain, " \t\r\n\f.*>") == NULL;
}

bool rb_config_domain_reserved(const char *domain)
{
    return strcmp(domain, "ACK") == 0 || strcmp(domain, "FC") == 0 ||
           strcmp(domain, "SNAPSHOT") == 0 || strcmp(domain, "EVENT") == 0;
}

/** `entry` is one of default_js_domain: its key is the account. */
static void check_default_domain(struct rb_load *load, const struct rb_conf_entry *entry,
                                 const char *domain)
{
    int32_t account = rb_load_find_account(load, entry->key);
    if (account < 0 && load->policy->trust == NULL) {
        rb_load_error(load, entry,
                      "in non operator mode, `default_js_domain` references non existing account "
                      "\"%.*s\"",
                      RB_KEY(entry));
    } else if (account >= 0 && account == load->policy->system_account) {
        rb_load_error(load, entry, "system account \"%.*s\" can not be in default_js_domain",
                      RB_KEY(entry));
    } else if (account >= 0 && domain[0] != 0 && load->accounts[account].jetstream != NULL) {
        rb_load_error(load, entry,
                      "default_js_domain contains account name \"%.*s\" with enabled JetStream",
                      RB_KEY(entry));
    } else if (!rb_config_domain_valid(domain) || rb_config_domain_reserved(domain)) {
        rb_load_error(load, entry,
                      "default_js_domain contains account \"%.*s\" with invalid domain name \"%s\"",
                      RB_KEY(entry), domain);
    }
}

void rb_load_default_domains(struct rb_load *load, const struct rb_conf_entry *entry)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP,
                        "error default_js_domain config: unsupported type")) {
        return;
    }
    struct rb_slice *accounts = rb_load_take(load, entry->value->count * sizeof(*accounts));
    struct rb_slice *domains = rb_load_take(load, entry->value->count * sizeof(*domains));
    uint32_t count = 0;
    if (accounts == NULL || domains == NULL) {
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_slice(load, e, &domains[count])) {
            check_default_domain(load, e, (const char *)domains[count].ptr);
            accounts[count++] = rb_load_copy(load, e->key);
        }
    }
    load->lists->js_domain_accounts = accounts;
    load->lists->js_domains = domains;
    load->lists->js_domain_count = count;
}

/* ------------------------------------------------------------------ an account's */

#undef BLOCK
#define BLOCK struct rb_policy_jetstream

static void account_bytes_required(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    char shown[RB_SHOWN_MAX];
    if (entry->value->kind == RB_CONF_BOOL) {
        ((struct rb_policy_jetstream *)base)->max_bytes_required = entry->value->boolean;
        return;
    }
    rb_load_error(load, entry, "Expected a parseable bool for \"%.*s\", got %s", RB_KEY(entry),
                  rb_load_show(entry->value, shown));
}

static void account_cluster_traffic(struct rb_load *load, const struct rb_conf_entry *entry,
                                    void *base)
{
    const struct rb_conf_value *value = entry->value;
    char shown[RB_SHOWN_MAX];
    if (value->kind != RB_CONF_TEXT) {
        rb_load_error(load, entry,
                      "Expected either 'system' or 'owner' string value for \"%.*s\", got %s",
                      RB_KEY(entry), rb_load_show(value, shown));
    } else if (rb_slice_equal(value->text, RB_S("owner"))) {
        rb_load_tuning(load, entry);
    } else if (value->text.len > 0 && !rb_slice_equal(value->text, RB_S("system"))) {
        rb_load_error(load, entry,
                      "Expected 'system' or 'owner' string value for \"%.*s\", got %.*s",
                      RB_KEY(entry), RB_S_ARG(value->text));
    }
}

static const struct rb_option account_options[] = {
    { "max_memory max_mem mem memory", CALL_ON(read_count, max_memory) },
    { "max_store max_file max_disk store disk", CALL_ON(read_count, max_storage) },
    { "max_streams streams", CALL_ON(read_count, max_streams) },
    { "max_consumers consumers", CALL_ON(read_count, max_consumers) },
    { "max_bytes_required max_stream_bytes max_bytes", CALL(account_bytes_required) },
    { "mem_max_stream_bytes memory_max_stream_bytes",
      CALL_ON(read_count, memory_max_stream_bytes) },
    { "disk_max_stream_bytes store_max_stream_bytes",
      CALL_ON(read_count, storage_max_stream_bytes) },
    { "max_ack_pending", CALL_ON(read_count, max_ack_pending) },
    { "cluster_traffic", CALL(account_cluster_traffic) },
    { NULL },
};

void rb_load_account_jetstream(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_policy_jetstream *limits = rb_load_take(load, sizeof(*limits));
    bool on = false;
    if (limits == NULL) {
        return;
    }
    *limits = (struct rb_policy_jetstream)RB_POLICY_JETSTREAM_UNLIMITED;
    if (!read_switch(load, entry, &on)) {
        on = true;
        rb_load_options(load, entry->value, account_options, limits);
    }
    load->accounts[load->account].jetstream = on ? limits : NULL;
}
