/* config_jetstream.c - the jetstream block, of the server and of an account.
 *
 * Sizes of the server's block are integers or texts with K, M, G or T behind them; those of an
 * account are integers.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/ascii.h"
#include "server/config/config_load.h"
#include "server/text/text.h"

/* ------------------------------------------------------------------ values */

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

static void set_max_buffered_msgs(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *base)
{
    int64_t count = *(uint32_t *)base;
    read_count(load, entry, &count);
    *(uint32_t *)base = count < 0 ? 0 : count > UINT32_MAX ? UINT32_MAX : (uint32_t)count;
}

/* A text such as "5G" counts in powers of 1024, as for the other sizes of this block. */
static void set_scrub_interval(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    uint64_t *const ns = field;
    if (!rb_load_is_nothing(entry->value) && rb_load_own_duration(load, entry, ns) &&
        (int64_t)*ns < 0) {
        rb_load_error(load, entry, "scrub_interval is negative");
    }
    *ns = *ns == 0 ? UINT64_MAX : *ns;
}

static void set_max_index_mem(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    const struct rb_slice text = entry->value->kind == RB_CONF_TEXT ? entry->value->text : RB_S("");
    const struct rb_slice unit = rb_slice_trim(text, rb_is_digit);
    int64_t bytes = 0;
    if (text.len == 0 || (unit.len == 1 && strchr("KMGT", unit.ptr[0]) != NULL)
            ? rb_load_storage(load, entry, "max_index_mem", &bytes)
            : rb_load_own_size(load, entry, &bytes)) {
        *(uint64_t *)field = bytes < 0 ? 0 : (uint64_t)bytes;
    }
}

#define BLOCK struct rb_config_jetstream

static const struct rb_option batch_options[] = {
    { "max_inflight_per_stream", LIVE, FIELD(INT, batch_inflight_per_stream) },
    { "max_inflight_total", LIVE, FIELD(INT, batch_inflight_total) },
    { "max_msgs", LIVE, FIELD(INT, batch_msgs) },
    { "timeout", LIVE, CALL_ON(read_duration, batch_timeout_ns) },
    { NULL },
};

static const struct rb_option limit_options[] = {
    { "max_ack_pending", LIVE, FIELD(INT, max_ack_pending) },
    { "max_request_batch", LIVE, FIELD(INT, max_request_batch) },
    { "duplicate_window", LIVE, CALL_ON(read_duration, duplicate_window_ns) },
    { "batch", LIVE_AS("Reloaded: JetStream limits"),
      PARTS(batch_options, "Expected a map to define batch limits, got") },
    { "default_max_consumers", LIVE, FIELD(INT, default_max_consumers) },
    { "max_ha_assets", LIVE, FIELD(INT, max_ha_assets) },
    { NULL },
};

static void set_tuning_size(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t bytes = 0;
    if (rb_load_storage(load, entry, (const char *)rb_load_copy(load, entry->key).ptr, &bytes) &&
        bytes != 0) {
        rb_load_tuning(load, entry);
    }
}

static void set_extension_hint(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice hint;
    if (!rb_load_slice(load, entry, &hint) || hint.len == 0) {
        return;
    }
    if (rb_slice_equal_fold(hint, RB_S("will_extend"))) {
        load->config->jetstream.extension_hint = RB_HINT_WILL_EXTEND;
    } else if (rb_slice_equal_fold(hint, RB_S("no_extend"))) {
        load->config->jetstream.extension_hint = RB_HINT_NO_EXTEND;
    } else {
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

static void set_key(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_jetstream *const block = base;
    block->has_key = rb_load_text(load, entry, block->key, sizeof(block->key));
}

static void refuse_store_dir(const struct rb_diff *diff)
{
    rb_diff_refuse(diff, diff->wanted->jetstream.store_dir[0] == 0 ? "jetstream storage dir"
                                                                   : "jetstream storage directory");
}

/* The option may be removed once the take-over is done. */
static bool same_take_over(const struct rb_diff *diff)
{
    const char *const wanted = diff->wanted->jetstream.take_over;
    return wanted[0] == '\0' || strcmp(diff->running->jetstream.take_over, wanted) == 0;
}

/* A size that was given may grow. */
static void compare_size(const struct rb_diff *diff, const char *name, int64_t was, int64_t is)
{
    char text[RB_BYTES_TEXT_MAX];
    if (was >= 0 && is > was) {
        rb_diff_note(diff, "Reloaded: JetStream %s = %s", name, rb_text_bytes(is, text));
    } else {
        rb_diff_refuse(diff, was < 0  ? "jetstream dynamic max memory and store"
                             : is < 0 ? "jetstream max memory and max store"
                                      : "decreasing jetstream max memory and store");
    }
}

static void compare_max_memory(const struct rb_diff *diff)
{
    compare_size(diff, "max_mem_store", diff->running->jetstream.max_memory,
                 diff->wanted->jetstream.max_memory);
}

static void compare_max_storage(const struct rb_diff *diff)
{
    compare_size(diff, "max_file_store", diff->running->jetstream.max_storage,
                 diff->wanted->jetstream.max_storage);
}

const struct rb_option rb_jetstream_options[] = {
    { "enabled enable", RESTART_AS("JetStream"), FIELD(BOOL, enabled) },
    { "strict", RESTART_AS("NoJetStreamStrict"), CALL(set_strict), OF(lenient) },
    { "store_dir storedir store", COMPARED(refuse_store_dir), CALL(rb_load_store_dir),
      OF(store_dir) },
    { "take_over", RESTART_AS("jetstream take_over"), READ(TEXT, take_over),
      .same = same_take_over },
    { "max_mem_store max_memory_store max_mem", COMPARED(compare_max_memory),
      FIELD(STORAGE, max_memory), .preset = -1 },
    { "max_file_store max_file", COMPARED(compare_max_storage), FIELD(STORAGE, max_storage),
      .preset = -1 },
    { "sync_interval sync", RESTART_AS("SyncInterval"), CALL(set_sync), OF(sync_interval_ns),
      AND(lazy) },
    { "domain", RESTART_AS("JetStreamDomain"), FIELD(TEXT, domain) },
    { "unique_tag", RESTART_AS("JetStreamUniqueTag"), FIELD(TEXT, unique_tag) },
    { "balance_leaders", RESTART_AS("jetstream balance_leaders"), FIELD(BOOL, balance_leaders),
      .preset = true },
    { "limits", LIVE_AS("Reloaded: JetStream limits"),
      PARTS(limit_options, "Expected a map to define JetStreamLimits, got") },
    { "max_buffered_size", RESTART_AS("StreamMaxBufferedSize"),
      FIELD(STORAGE, max_buffered_bytes) },
    { "max_index_mem max_index_memory", RESTART, CALL_ON(set_max_index_mem, max_index_bytes) },
    { "max_buffered_msgs", RESTART_AS("StreamMaxBufferedMsgs"),
      CALL_ON(set_max_buffered_msgs, max_buffered_msgs) },
    { "request_queue_limit", LIVE, CALL_ON(read_count, request_queue_limit) },
    { "info_queue_limit", LIVE, CALL_ON(read_count, info_queue_limit) },
    /* known to nats-server 2.15 */
    { "max_outstanding_catchup meta_compact_size", NO_EFFECT, CALL(set_tuning_size) },
    { "meta_compact max_concurrent_io", NO_EFFECT, TUNING(INT) },
    { "meta_compact_sync", NO_EFFECT, TUNING(BOOL) },
    { "extension_hint", RESTART_AS("JetStreamExtHint"), CALL(set_extension_hint),
      OF(extension_hint) },
    { "key ek encryption_key", RESTART_AS("JetStreamKey"), CALL(set_key), OF(key),
      .unshown = true },
    { "prev_key prev_ek prev_encryption_key", RESTART_AS("JetStreamOldKey"), FIELD(TEXT, prev_key),
      .unshown = true },
    { "scrub_interval", RESTART, CALL_ON(set_scrub_interval, scrub_interval_ns) },
    { "object_storage", COMPARED(rb_diff_bucket), LATER(object_storage) },
    { "tpm", NO_EFFECT, RB_OPTION_OFF_EMPTY },
    { "cipher", RESTART_AS("JetStreamCipher"), CALL(set_cipher), OF(cipher), .unshown = true },
    { NULL },
};

void rb_load_jetstream(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_jetstream *block = &load->config->jetstream;
    if (!read_switch(load, entry, &block->enabled)) {
        block->enabled = true;
        rb_load_options(load, entry->value, rb_jetstream_options, block);
    }
}

/* While JetStream is off, only its domain has an effect: leaf nodes are told. */
void rb_diff_jetstream(const struct rb_diff *diff)
{
    const struct rb_config_jetstream *const a = &diff->running->jetstream, *const b =
                                                                               &diff->wanted
                                                                                    ->jetstream;
    if (a->enabled || b->enabled || strcmp(a->domain, b->domain) != 0) {
        rb_diff_block(diff, rb_jetstream_options, a, b, (struct rb_diff_words){ 0 });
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

bool rb_same_default_domains(const struct rb_diff *diff)
{
    const struct rb_config_lists *const a = diff->running->lists, *const b = diff->wanted->lists;
    uint32_t equal_count = 0;
    for (uint32_t i = 0; i < a->js_domain_count; i++) {
        for (uint32_t k = 0; k < b->js_domain_count; k++) {
            equal_count += rb_slice_equal(a->js_domain_accounts[i], b->js_domain_accounts[k]) &&
                           rb_slice_equal(a->js_domains[i], b->js_domains[k]);
        }
    }
    return equal_count == a->js_domain_count && equal_count == b->js_domain_count;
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

static void account_max_remote(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    int64_t *const bytes = field;
    if (rb_load_own_size(load, entry, bytes) && *bytes < -1) {
        rb_load_error(load, entry, "max_remote %lld is no size, nor -1 for no limit",
                      (long long)*bytes);
    }
}

static const struct rb_option account_js_options[] = {
    { "max_memory max_mem mem memory", POLICY, CALL_ON(read_count, max_memory) },
    { "max_store max_file max_disk store disk", POLICY, CALL_ON(read_count, max_storage) },
    { "max_streams streams", POLICY, CALL_ON(read_count, max_streams) },
    { "max_consumers consumers", POLICY, CALL_ON(read_count, max_consumers) },
    { "max_bytes_required max_stream_bytes max_bytes", POLICY, CALL(account_bytes_required) },
    { "mem_max_stream_bytes memory_max_stream_bytes", POLICY,
      CALL_ON(read_count, memory_max_stream_bytes) },
    { "disk_max_stream_bytes store_max_stream_bytes", POLICY,
      CALL_ON(read_count, storage_max_stream_bytes) },
    { "max_ack_pending", POLICY, CALL_ON(read_count, max_ack_pending) },
    { "max_remote", POLICY, CALL_ON(account_max_remote, max_remote) },
    { "local_bytes", POLICY, CALL_ON(rb_load_local_bytes, bucket) },
    { "local_age", POLICY, CALL_ON(rb_load_local_age, bucket) },
    { "backup", POLICY, CALL_ON(rb_load_backup, bucket) },
    { "cluster_traffic", POLICY, CALL(account_cluster_traffic) },
    { NULL },
};
#undef BLOCK

void rb_load_account_jetstream(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_policy_jetstream *limits = rb_load_take(load, sizeof(*limits));
    bool on = false;
    if (limits == NULL) {
        return;
    }
    *limits = (struct rb_policy_jetstream)RB_POLICY_JETSTREAM_UNLIMITED;
    limits->max_remote = 0; /* a bucket costs money */
    if (!read_switch(load, entry, &on)) {
        on = true;
        rb_load_options(load, entry->value, account_js_options, limits);
    }
    if (rb_policy_bucket_is_set(&limits->bucket) &&
        (limits->max_remote == 0 || load->blocks.object_storage == nullptr)) {
        rb_load_error(load, entry, "backup, local_bytes and local_age need %s",
                      limits->max_remote == 0 ? "max_remote beside them"
                                              : "object_storage in the server's jetstream block");
    }
    load->accounts[load->account].jetstream = on ? limits : NULL;
}
