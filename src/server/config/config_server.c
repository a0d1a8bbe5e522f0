/* config_server.c - the options of the top level: their table, and the setters of those that are no blocks. */
#include "core/core.h"
#include "server/config/config_diff.h"
#include "server/config/config_load.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "proto/origin.h"
#include "server/config/config.h"

/* ------------------------------------------------------------------ address */

static void set_listen(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    if (rb_load_listen(load, entry, config->host, sizeof(config->host), &config->port) &&
        config->port == 0) {
        config->port = RB_PORT_DEFAULT;
    }
}

static void set_server_name(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    char name[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, name, sizeof(name))) {
        return;
    }
    if (strchr(name, ' ') != NULL) {
        rb_load_error(load, entry, "server name cannot contain spaces");
        return;
    }
    memcpy(config->server_name, name, sizeof(name));
}

static void set_http(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    bool secure = rb_load_is_key(entry, "https");
    (void)rb_load_listen(load, entry, config->http_host, sizeof(config->http_host),
                         secure ? &config->https_port : &config->http_port);
}

/** Turns "base", "/base" and "/base/" into "/base". */
static void set_http_base_path(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = load->config;
    char path[RB_CONFIG_TEXT_MAX - 1];
    if (!rb_load_text(load, entry, path, sizeof(path))) {
        return;
    }
    if (strpbrk(path, " ?#") != NULL) {
        rb_load_error(load, entry, "http_base_path \"%s\" is not a path", path);
        return;
    }
    size_t len = strlen(path);
    while (len > 0 && path[len - 1] == '/') {
        path[--len] = 0;
    }
    snprintf(config->http_base_path, sizeof(config->http_base_path), "/%s",
             path + strspn(path, "/"));
}

/** Returns what is wrong with an entry of http_allowed; NULL: nothing. */
static const char *judge_allowed(const char *text)
{
    const char *const slashes = strstr(text, "://");
    struct rb_slice place = rb_slice_text(slashes == NULL ? text : slashes + 3);
    struct rb_web_origin origin = { 0 };
    place.len -= slashes != NULL && rb_slice_ends(place, RB_S("/"));
    if (strchr(text, '*') != NULL) {
        return "has a wildcard; name each host";
    }
    if (slashes != NULL && strncasecmp(text, "http://", 7) != 0 &&
        strncasecmp(text, "https://", 8) != 0) {
        return "has another scheme than http and https";
    }
    return rb_http_is_authority(place) && strpbrk(text, ",;%") == NULL &&
                   rb_web_origin_parse_host(place, 0, &origin) && origin.host.len > 0
               ? NULL
               : "is neither a host such as ops.example.com, nor an origin without a path such as "
                 "https://ops.example.com";
}

static void set_http_allowed(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    char *const list = field;
    const char **texts;
    uint32_t count;
    size_t len = 0;
    if (!rb_load_strings(load, entry, &texts, &count)) {
        return;
    }
    list[0] = '\0';
    for (uint32_t i = 0; i < count && len < RB_CONFIG_HTTP_ALLOWED_MAX; i++) {
        const char *const why = judge_allowed(texts[i]);
        if (why != NULL) {
            rb_load_error(load, entry, "%.*s: \"%s\" %s", RB_KEY(entry), texts[i], why);
        }
        len += (size_t)snprintf(list + len, RB_CONFIG_HTTP_ALLOWED_MAX - len, "%s%s",
                                i == 0 ? "" : " ", texts[i]);
    }
    if (len >= RB_CONFIG_HTTP_ALLOWED_MAX) {
        rb_load_error(load, entry, "%.*s is longer than %d bytes", RB_KEY(entry),
                      RB_CONFIG_HTTP_ALLOWED_MAX - 1);
    }
}

/* ------------------------------------------------------------------ tags */

static void set_tags(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const char **tags;
    uint32_t count, kept = 0;
    if (entry->value->kind != RB_CONF_TEXT && entry->value->kind != RB_CONF_ARRAY) {
        rb_load_error(load, entry, "error parsing tags: unsupported type %s",
                      rb_conf_kind_text(entry->value->kind));
        return;
    }
    if (entry->value->count > 1024) {
        rb_load_error(load, entry, "more than 1024 tags");
        return;
    }
    if (!rb_load_strings(load, entry, &tags, &count)) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        char *tag = (char *)(uintptr_t)tags[i];
        tag += strspn(tag, " \t");
        for (size_t len = strlen(tag); len > 0 && isblank((unsigned char)tag[len - 1]); len--) {
            tag[len - 1] = 0;
        }
        for (char *at = tag; *at != 0; at++) {
            *at = (char)tolower((unsigned char)*at);
        }
        bool known = tag[0] == 0;
        for (uint32_t k = 0; k < kept && !known; k++) {
            known = strcmp(tags[k], tag) == 0;
        }
        if (!known) {
            tags[kept++] = tag;
        }
    }
    load->lists->tags = tags;
    load->lists->tag_count = kept;
}

static void set_metadata(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "error parsing metadata: unsupported type")) {
        return;
    }
    struct rb_text_pair *pairs = rb_load_take(load, (entry->value->count + 1) * sizeof(*pairs));
    uint32_t count = 0;
    for (const struct rb_conf_entry *e = pairs == NULL ? NULL : entry->value->map.first; e != NULL;
         e = e->next) {
        struct rb_slice text;
        if (rb_load_slice(load, e, &text)) {
            pairs[count].key = (const char *)rb_load_copy(load, e->key).ptr;
            pairs[count++].value = (const char *)text.ptr;
        }
    }
    load->lists->metadata = pairs;
    load->lists->metadata_count = count;
}

/* ------------------------------------------------------------------ logging and files */

static void set_trace_part(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    if (rb_load_bool(load, entry, field)) {
        load->config->trace |= *(bool *)field;
    }
}

/* ------------------------------------------------------------------ limits */

#define LAME_DUCK_DURATION_MIN_NS ((int64_t)(30 * RB_SECOND_NS))

static void set_max_connections(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = load->config;
    int64_t count;
    if (rb_load_int(load, entry, &count)) {
        config->max_connections = count <= 0 ? -1 : count;
    }
}

static void set_write_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    char policy[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, policy, sizeof(policy))) {
        return;
    }
    if (strcmp(policy, "retry") == 0) {
        rb_load_error(load, entry,
                      "option \"%.*s\" with the value \"retry\" is not supported by ringbus",
                      RB_KEY(entry));
    } else if (strcmp(policy, "default") != 0 && strcmp(policy, "close") != 0) {
        rb_load_error(load, entry, "%.*s must be 'default', 'close' or 'retry'", RB_KEY(entry));
    }
}

/* Both take only a text; a number is refused, as in nats-server. */
static void set_lame_duck_duration(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    char shown[RB_DURATION_TEXT_MAX];
    int64_t ns;
    if (!rb_load_duration_text(load, entry, true, &ns)) {
        return;
    }
    if (ns < LAME_DUCK_DURATION_MIN_NS) {
        rb_load_error(load, entry, "invalid lame_duck_duration of %s, minimum is 30 seconds",
                      rb_duration_text(ns, shown));
        return;
    }
    load->config->lame_duck_duration_ns = (uint64_t)ns;
}

static void set_lame_duck_grace(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t ns;
    if (!rb_load_duration_text(load, entry, true, &ns)) {
        return;
    }
    if (ns < 0) {
        rb_load_error(load, entry, "invalid lame_duck_grace_period, needs to be positive");
        return;
    }
    load->config->lame_duck_grace_ns = (uint64_t)ns;
}

/* ------------------------------------------------------------------ the rest */

static void set_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    uint32_t errors = load->errors.count;
    rb_load_tls(load, entry, &load->lists->tls);
    bool bare = load->errors.count == errors && !rb_config_tls_has_cert(&load->lists->tls);
    load->blocks.tls_without_cert = bare ? entry : NULL;
}

#define BLOCK struct rb_config

/** Two flags concern nats-server's replication only; the others change what clients see. */
static void set_feature_flags(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option flags[] = {
        { "js_ack_fc_v2", ELSEWHERE, FIELD(BOOL, jetstream.acks_name_domain) },
        { "js_raft_delete_range js_snapshot_sources", NO_EFFECT, TUNING(BOOL) },
        { NULL },
    };
    if (entry->value->kind != RB_CONF_MAP) {
        if (entry->value->kind != RB_CONF_ARRAY || !rb_load_is_nothing(entry->value)) {
            rb_load_refuse(load, entry);
        }
        return;
    }
    RB_CONF_EACH (flag, entry->value) {
        if (!rb_load_option(load, flag, flags, base) && !rb_load_is_nothing(flag->value)) {
            rb_load_refuse(load, entry);
            return;
        }
    }
}

/* Files that were written for earlier releases have this option. */
static void set_busy_poll(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (rb_load_kind(load, entry, RB_CONF_BOOL)) {
        rb_load_no_effect(load, entry, "shards do not poll for publishers");
    }
}

static void set_prof_port(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (rb_load_kind(load, entry, RB_CONF_INT) && !rb_load_is_nothing(entry->value)) {
        rb_load_no_effect(load, entry, RB_CONFIG_NO_PROFILER);
    }
}

static void set_allowed_algorithms(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    const char **names;
    uint32_t count;
    if (!rb_load_strings(load, entry, &names, &count)) {
        return;
    }
    if (count == 0) {
        rb_load_error(load, entry, "allowed_algorithms cannot be empty");
    }
    uint8_t barred = RB_NKEY_ML_DSA | RB_NKEY_ED25519;
    for (uint32_t i = 0; i < count; i++) {
        const enum rb_nkey_algorithm algorithm = rb_nkey_algorithm_named(rb_slice_text(names[i]));
        if (algorithm == RB_NKEY_NO_ALGORITHM) {
            rb_load_error(load, entry, "unsupported algorithm \"%s\" in allowed_algorithms",
                          names[i]);
        }
        barred &= (uint8_t)~algorithm;
    }
    load->policy->barred_algorithms = barred;
}

static void note_stalls(const struct rb_diff *diff)
{
    rb_diff_note(diff, "Reloaded: fast producers will %sbe stalled",
                 diff->wanted->no_fast_producer_stall ? "not " : "");
}

static bool same_resolver_tls(const struct rb_diff *diff)
{
    const struct rb_config_resolver *const resolver = diff->running->lists->resolver;
    return resolver == NULL || rb_same_tls(&resolver->tls, &diff->wanted->lists->resolver->tls);
}

/* A reload compares in this order. */
const struct rb_option rb_top_options[] = {
    { "host net", RESTART_AS("Host"), FIELD(TEXT, host), .preset_text = "0.0.0.0" },
    { "port", RESTART_AS("Port"), FIELD(PORT, port), .preset = RB_PORT_DEFAULT },
    { "listen", ELSEWHERE, CALL(set_listen) },
    { "client_advertise", LIVE_AS("Reload: client_advertise ="), FIELD(TEXT, client_advertise),
      .action = RB_CHANGE_INFO },
    { "server_name", RESTART_AS("ServerName"), CALL(set_server_name), OF(server_name) },
    { "server_tags", LIVE_AS("Reloaded: tags"), CALL(set_tags), OF_LISTS(tags),
      AND_LISTS(tag_count) },
    { "server_metadata", LIVE_AS("Reloaded: metadata"), CALL(set_metadata), OF_LISTS(metadata),
      AND_LISTS(metadata_count) },
    { "debug", LIVE, FIELD(BOOL, debug), .action = RB_CHANGE_LOG },
    { "trace", LIVE, FIELD(BOOL, trace), .action = RB_CHANGE_LOG },
    { "trace_verbose", LIVE, CALL_ON(set_trace_part, trace_verbose), .action = RB_CHANGE_LOG },
    { "trace_headers", LIVE, CALL_ON(set_trace_part, trace_headers), .action = RB_CHANGE_LOG },
    { "max_traced_msg_len", LIVE, FIELD(LIMIT, max_traced_msg_bytes), .action = RB_CHANGE_LOG },
    { "logtime", LIVE, FIELD(BOOL, logtime), .preset = true, .action = RB_CHANGE_LOG },
    { "logtime_utc", LIVE, FIELD(BOOL, logtime_utc), .action = RB_CHANGE_LOG },
    { "log_file logfile", LIVE, FIELD(TEXT, log_file), .action = RB_CHANGE_LOG },
    { "log_size_limit logfile_size_limit", RESTART_AS("LogSizeLimit"), FIELD(LIMIT, log_size_limit),
      .max = INT64_MAX },
    { "log_max_num logfile_max_num", RESTART_AS("LogMaxFiles"), FIELD(LIMIT, log_max_num),
      .max = INT64_MAX },
    { "syslog", LIVE, FIELD(BOOL, syslog), .action = RB_CHANGE_LOG },
    { "remote_syslog", LIVE, FIELD(TEXT, remote_syslog), .action = RB_CHANGE_LOG },
    { "pid_file pidfile", LIVE, FIELD(TEXT, pid_file) },
    { "ports_file_dir", LIVE, FIELD(TEXT, ports_file_dir) },
    { "http https", RESTART_AS("HTTPHost"), CALL(set_http), OF(http_host) },
    { "http_port monitor_port", RESTART_AS("HTTPPort"), FIELD(PORT, http_port) },
    { "https_port", RESTART_AS("HTTPSPort"), FIELD(PORT, https_port) },
    { "http_base_path", RESTART_AS("HTTPBasePath"), CALL_ON(set_http_base_path, http_base_path),
      .preset_text = "/" },
    { "health", RESTART, LISTEN(health_host, health_port), OF(health_port), AND(health_host) },
    { "max_connections max_conn", LIVE, CALL_ON(set_max_connections, max_connections),
      .preset = RB_CONFIG_CONNECTIONS, .action = RB_CHANGE_CONNECTIONS },
    { "max_subscriptions max_subs", RESTART_AS("MaxSubs"), FIELD(LIMIT, max_subscriptions),
      .max = UINT32_MAX },
    { "max_sub_tokens max_subscription_tokens", RESTART_AS("MaxSubTokens"),
      FIELD(COUNT, max_sub_tokens), .min = 1, .max = UINT8_MAX },
    { "max_control_line", LIVE, FIELD(COUNT, max_control_line), .preset = RB_CONTROL_LINE_DEFAULT },
    { "max_connect_line", LIVE, FIELD(COUNT, max_connect_line) },
    { "max_payload", LIVE, FIELD(COUNT, max_payload), .preset = RB_PAYLOAD_DEFAULT },
    { "max_pending", RESTART_AS("MaxPending"), FIELD(COUNT, max_pending_bytes), .max = INT64_MAX,
      .preset = 64 << 20 },
    { "max_closed_clients", RESTART_AS("MaxClosedClients"), FIELD(COUNT, max_closed_clients),
      .preset = RB_CLOSED_CLIENTS_DEFAULT },
    { "ping_interval", LIVE, FIELD(DURATION, ping_interval_ns),
      .preset = RB_PING_INTERVAL_DEFAULT_NS },
    { "ping_max", LIVE, FIELD(COUNT, ping_max), .preset = RB_PING_MAX_DEFAULT },
    { "write_deadline", LIVE, FIELD(DURATION, write_deadline_ns),
      .preset = RB_WRITE_DEADLINE_DEFAULT_NS },
    { "write_timeout", NO_EFFECT, CALL(set_write_timeout) },
    { "no_fast_producer_stall", COMPARED(note_stalls), FIELD(BOOL, no_fast_producer_stall) },
    { "lame_duck_duration", RESTART_AS("LameDuckDuration"),
      CALL_ON(set_lame_duck_duration, lame_duck_duration_ns), .preset = 120 * RB_SECOND_NS },
    { "lame_duck_grace_period", RESTART_AS("LameDuckGracePeriod"),
      CALL_ON(set_lame_duck_grace, lame_duck_grace_ns), .preset = 10 * RB_SECOND_NS },
    { "proxy_protocol", RESTART_AS("ProxyProtocol"), FIELD(BOOL, proxy_protocol) },
    { "proxies", LIVE, CALL(rb_load_proxies), OF_POLICY(proxies), AND_POLICY(proxy_count) },
    { "no_header_support", RESTART_AS("NoHeaderSupport"), FIELD(BOOL, no_header_support) },
    { "allow_non_tls", RESTART_AS("AllowNonTLS"), FIELD(BOOL, allow_non_tls) },
    { "tls", COMPARED(rb_diff_client_tls), CALL(set_tls) },
    { "ocsp", COMPARED(rb_diff_ocsp), CALL(rb_load_ocsp) },
    { "ocsp_cache", COMPARED(rb_diff_ocsp_cache), CALL(rb_load_ocsp_cache) },
    { "operator operators root roots root_operator root_operators", COMPARED(rb_diff_operator),
      LATER(operators) },
    { "trusted_keys trusted", ELSEWHERE, LATER(trusted_keys) },
    { "default_sentinel", POLICY, LATER(default_sentinel) },
    { "resolver account_resolver accounts_resolver", COMPARED(rb_diff_resolver), LATER(resolver) },
    { "resolver_tls", LIVE, LATER(resolver_tls), .same = same_resolver_tls },
    { "resolver_preload", POLICY, LATER(preload) },
    { "resolver_pinned_accounts", POLICY, LATER(pinned_accounts) },
    { "no_system_account no_system no_sys_acc", RESTART_AS("NoSystemAccount"),
      FIELD(BOOL, no_system_account) },
    { "system_account system", COMPARED(rb_diff_system_account), LATER(system_account) },
    { "authorization", COMPARED(rb_diff_authorization), LATER(authorization) },
    { "accounts", POLICY, LATER(accounts) },
    { "mappings maps", POLICY, LATER(mappings) },
    { "no_auth_user", COMPARED(rb_diff_no_auth_user), LATER_TEXT(no_auth_user) },
    { "websocket ws", COMPARED(rb_diff_websocket), CALL(rb_load_websocket) },
    { "mqtt", COMPARED(rb_diff_mqtt), CALL(rb_load_mqtt) },
    { "jetstream", COMPARED(rb_diff_jetstream), CALL(rb_load_jetstream) },
    { "store_dir storedir", ELSEWHERE, CALL(rb_load_store_dir) },
    { "default_js_domain", RESTART, LATER(default_js_domain), .same = rb_same_default_domains },
    { "gateway", COMPARED(rb_diff_gateway), LATER(gateway) },
    { "cluster", COMPARED(rb_diff_cluster), CALL(rb_load_cluster) },
    { "leafnodes", COMPARED(rb_diff_leafnodes), LATER(leafnodes) },
    { "leaf", ELSEWHERE, LATER(leaf) },
    { "feature_flags", LIVE_AS("Reloaded: feature_flags.js_ack_fc_v2 ="), CALL(set_feature_flags),
      OF(jetstream.acks_name_domain) },
    /* ringbus's own */
    { "http_allowed", LIVE, CALL_ON(set_http_allowed, http_allowed) },
    { "unix_socket", RESTART, FIELD(TEXT, unix_socket) },
    { "balance_shards", RESTART, FIELD(BOOL, balance_shards), .preset = true },
    { "pin_shards", RESTART, FIELD(BOOL, pin_shards) },
    { "busy_poll", NO_EFFECT, CALL(set_busy_poll) },
    { "shards", RESTART, FIELD(RANGE, shards), .min = 1, .max = RB_SHARDS_MAX, .nonzero = true },
    { "transport", COMPARED(rb_diff_transport), CALL(rb_load_transport) },
    { "memory_budget", RESTART, FIELD(RANGE, memory_budget_bytes), .min = 1 << 20, .max = INT64_MAX,
      .nonzero = true, .is_size = true },
    /* known to nats-server 2.15 */
    { "disable_sublist_cache no_sublist_cache", NO_EFFECT, TUNING(BOOL) },
    { "prof_block_rate connect_error_reports reconnect_error_reports", NO_EFFECT, TUNING(INT) },
    { "allowed_algorithms", RESTART, CALL(set_allowed_algorithms), OF_POLICY(barred_algorithms) },
    { "prof_port", NO_EFFECT, CALL(set_prof_port) },
    { NULL },
};
#undef BLOCK

void rb_config_defaults(struct rb_config *config)
{
    *config =
        (struct rb_config){ .transport = "uring", .auth_timeout_ns = RB_AUTH_TIMEOUT_DEFAULT_NS };
    rb_load_presets(rb_top_options, config);
    rb_load_presets(rb_websocket_options, config);
    rb_load_presets(rb_jetstream_options, &config->jetstream);
}
