/* config_diff.c - compares the running configuration with the wanted one, field by field.
 *
 * 1. Fixed fields first: the first difference refuses the reload. Then the fields that may change,
 *    one line each.
 * 2. The names of fixed fields are those of nats-server's options struct, since its message has
 *    them; options of ringbus alone have the name of their key.
 * 3. Secrets are compared and never printed.
 */
#include "server/config/config_diff.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"
#include "server/config/config_cluster.h"
#include "server/config/config_diff_inside.h"
#include "server/config/config_load.h"
#include "server/text/text.h"

enum kind { KIND_BOOL, KIND_INT32, KIND_UINT32, KIND_INT64, KIND_UINT64, KIND_NS, KIND_TEXT };

struct field {
    const char *name;
    enum kind kind;
    size_t offset;
    uint32_t what; /* of reloadable fields */
};

#define AT(field) offsetof(struct rb_config, field)

static const struct field fixed_fields[] = {
    { "Host", KIND_TEXT, AT(host) },
    { "Port", KIND_INT32, AT(port) },
    { "ServerName", KIND_TEXT, AT(server_name) },
    { "HTTPHost", KIND_TEXT, AT(http_host) },
    { "HTTPPort", KIND_INT32, AT(http_port) },
    { "HTTPSPort", KIND_INT32, AT(https_port) },
    { "HTTPBasePath", KIND_TEXT, AT(http_base_path) },
    { "HealthHost", KIND_TEXT, AT(health_host) },
    { "HealthPort", KIND_INT32, AT(health_port) },
    { "MaxPending", KIND_UINT64, AT(max_pending_bytes) },
    { "MaxSubs", KIND_UINT32, AT(max_subscriptions) },
    { "MaxSubTokens", KIND_UINT32, AT(max_sub_tokens) },
    { "MaxClosedClients", KIND_UINT32, AT(max_closed_clients) },
    { "LameDuckDuration", KIND_NS, AT(lame_duck_duration_ns) },
    { "LameDuckGracePeriod", KIND_NS, AT(lame_duck_grace_ns) },
    { "AllowNonTLS", KIND_BOOL, AT(allow_non_tls) },
    { "ProxyProtocol", KIND_BOOL, AT(proxy_protocol) },
    { "NoHeaderSupport", KIND_BOOL, AT(no_header_support) },
    { "NoSystemAccount", KIND_BOOL, AT(no_system_account) },
    { "LogSizeLimit", KIND_INT64, AT(log_size_limit) },
    { "LogMaxFiles", KIND_INT64, AT(log_max_num) },
    { "shards", KIND_UINT32, AT(shards) },
    { "pin_shards", KIND_BOOL, AT(pin_shards) },
    { "transport", KIND_TEXT, AT(transport) },
    { "memory_budget", KIND_UINT64, AT(memory_budget_bytes) },
    { "unix_socket", KIND_TEXT, AT(unix_socket) },
    { "JetStream", KIND_BOOL, AT(jetstream.enabled) },
    { "JetStreamDomain", KIND_TEXT, AT(jetstream.domain) },
    { "NoJetStreamStrict", KIND_BOOL, AT(jetstream.lenient) },
    { "sync_interval", KIND_BOOL, AT(jetstream.lazy) },
    { "SyncInterval", KIND_NS, AT(jetstream.sync_interval_ns) },
    { "StreamMaxBufferedMsgs", KIND_UINT32, AT(jetstream.max_buffered_msgs) },
    { "StreamMaxBufferedSize", KIND_UINT64, AT(jetstream.max_buffered_bytes) },
    { "max_index_mem", KIND_UINT64, AT(jetstream.max_index_bytes) },
};

static const struct field live_fields[] = {
    { "debug", KIND_BOOL, AT(debug), RB_CHANGE_LOG },
    { "trace", KIND_BOOL, AT(trace), RB_CHANGE_LOG },
    { "trace_verbose", KIND_BOOL, AT(trace_verbose), RB_CHANGE_LOG },
    { "trace_headers", KIND_BOOL, AT(trace_headers), RB_CHANGE_LOG },
    { "max_traced_msg_len", KIND_UINT32, AT(max_traced_msg_bytes), RB_CHANGE_LOG },
    { "logtime", KIND_BOOL, AT(logtime), RB_CHANGE_LOG },
    { "logtime_utc", KIND_BOOL, AT(logtime_utc), RB_CHANGE_LOG },
    { "log_file", KIND_TEXT, AT(log_file), RB_CHANGE_LOG },
    { "syslog", KIND_BOOL, AT(syslog), RB_CHANGE_LOG },
    { "remote_syslog", KIND_TEXT, AT(remote_syslog), RB_CHANGE_LOG },
    { "pid_file", KIND_TEXT, AT(pid_file), RB_CHANGE_FILES },
    { "ports_file_dir", KIND_TEXT, AT(ports_file_dir), RB_CHANGE_FILES },
    { "max_connections", KIND_INT64, AT(max_connections), RB_CHANGE_CONNECTIONS },
    { "max_control_line", KIND_UINT32, AT(max_control_line), RB_CHANGE_LIMITS },
    { "max_connect_line", KIND_UINT32, AT(max_connect_line), RB_CHANGE_LIMITS },
    { "max_payload", KIND_UINT32, AT(max_payload), RB_CHANGE_LIMITS },
    { "ping_interval", KIND_NS, AT(ping_interval_ns), RB_CHANGE_LIMITS },
    { "ping_max", KIND_UINT32, AT(ping_max), RB_CHANGE_LIMITS },
    { "write_deadline", KIND_NS, AT(write_deadline_ns), RB_CHANGE_LIMITS },
    { "feature_flags.js_ack_fc_v2", KIND_BOOL, AT(jetstream.acks_name_domain),
      RB_CHANGE_JETSTREAM },
    { "client_advertise", KIND_TEXT, AT(client_advertise), RB_CHANGE_INFO },
};

/* ------------------------------------------------------------------ values */

static const void *at(const struct rb_config *config, const struct field *field)
{
    return (const char *)config + field->offset;
}

static int64_t number_of(const void *value, enum kind kind)
{
    bool boolean;
    int32_t int32;
    uint32_t uint32;
    int64_t int64;
    switch (kind) {
    case KIND_BOOL:
        memcpy(&boolean, value, sizeof(boolean));
        return boolean;
    case KIND_INT32:
        memcpy(&int32, value, sizeof(int32));
        return int32;
    case KIND_UINT32:
        memcpy(&uint32, value, sizeof(uint32));
        return uint32;
    case KIND_INT64:
    case KIND_UINT64:
    case KIND_NS:
        memcpy(&int64, value, sizeof(int64));
        return int64;
    case KIND_TEXT:
        break;
    }
    rb_unreachable("texts are no numbers");
}

static bool same(const struct field *field, const struct rb_config *a, const struct rb_config *b)
{
    if (field->kind == KIND_TEXT) {
        return strcmp(at(a, field), at(b, field)) == 0;
    }
    return number_of(at(a, field), field->kind) == number_of(at(b, field), field->kind);
}

/** Formats a value as Go prints it. */
static const char *show(const struct field *field, const struct rb_config *config, char *out,
                        size_t cap)
{
    char duration[RB_DURATION_TEXT_MAX];
    int64_t number = field->kind == KIND_TEXT ? 0 : number_of(at(config, field), field->kind);
    switch (field->kind) {
    case KIND_TEXT:
        snprintf(out, cap, "%.256s", (const char *)at(config, field));
        break;
    case KIND_BOOL:
        snprintf(out, cap, "%s", number != 0 ? "true" : "false");
        break;
    case KIND_NS:
        snprintf(out, cap, "%s", rb_config_show_duration(number, duration));
        break;
    case KIND_UINT64:
        snprintf(out, cap, "%" PRIu64, (uint64_t)number);
        break;
    default:
        snprintf(out, cap, "%" PRId64, number);
        break;
    }
    return out;
}

static bool same_pairs(const struct rb_text_pair *a, uint32_t a_count, const struct rb_text_pair *b,
                       uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; i < a_count && equal; i++) {
        equal = strcmp(a[i].key, b[i].key) == 0 && strcmp(a[i].value, b[i].value) == 0;
    }
    return equal;
}

/* ------------------------------------------------------------------ refusals */

bool rb_diff_refuse(char *error, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int len = snprintf(error, RB_CONFIG_ERROR_MAX, "config reload not supported for ");
    vsnprintf(error + len, RB_CONFIG_ERROR_MAX - (size_t)len, format, args);
    va_end(args);
    return false;
}

/** A port of -1 keeps the port that was found, as long as the file has -1. */
static bool check_fields(const struct rb_config *a, const struct rb_config *b, char *error)
{
    char old[300], new[300];
    for (size_t i = 0; i < sizeof(fixed_fields) / sizeof(fixed_fields[0]); i++) {
        const struct field *field = &fixed_fields[i];
        if (!same(field, a, b)) {
            const char *a_text = show(field, a, old, sizeof(old));
            const char *b_text = show(field, b, new, sizeof(new));
            bool base = field->offset == offsetof(struct rb_config, http_base_path);
            return rb_diff_refuse(error, "%s: old=%s, new=%s", field->name,
                                  base && strcmp(a_text, "/") == 0 ? "" : a_text,
                                  base && strcmp(b_text, "/") == 0 ? "" : b_text);
        }
    }
    return true;
}

static bool same_pin_lists(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    return same_strings(a->pinned, a->pinned_count, b->pinned, b->pinned_count);
}

static bool same_certs(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    bool equal = a->cert_count == b->cert_count && same_string(a->cert_file, b->cert_file) &&
                 same_string(a->key_file, b->key_file) && same_string(a->ca_file, b->ca_file);
    for (uint32_t i = 0; i < a->cert_count && equal; i++) {
        equal = same_string(a->certs[i].cert_file, b->certs[i].cert_file) &&
                same_string(a->certs[i].key_file, b->certs[i].key_file);
    }
    return equal;
}

static bool same_rules(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    return a->set == b->set && a->verify == b->verify && a->map == b->map &&
           a->verify_optional == b->verify_optional && a->insecure == b->insecure &&
           a->known_urls == b->known_urls && same_string(a->min_version, b->min_version) &&
           same_strings(a->ciphers, a->cipher_count, b->ciphers, b->cipher_count) &&
           same_strings(a->curves, a->curve_count, b->curves, b->curve_count);
}

bool rb_diff_same_tls(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    return same_rules(a, b) && same_certs(a, b) && same_pin_lists(a, b) &&
           a->timeout_ns == b->timeout_ns;
}

static bool same_slice_login(const struct rb_policy_login *x, const struct rb_policy_login *y)
{
    return rb_slice_equal(x->user, y->user) && rb_slice_equal(x->pass, y->pass) &&
           rb_slice_equal(x->token, y->token) && x->timeout_ns == y->timeout_ns;
}

/** The name of a no_auth_user; empty: none. */
static struct rb_slice anonymous_of(const struct rb_policy *policy,
                                    const struct rb_policy_login *login)
{
    if (login->no_auth_user < 0) {
        return RB_S("");
    }
    const struct rb_policy_user *user = &policy->users[login->no_auth_user];
    return user->nkey.len > 0 ? user->nkey : user->name;
}

/** nats-server prints its whole struct here; the differing part says more. */
static bool check_websocket(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_config_lists *x = a->lists, *y = b->lists;
    const char *part =
        a->ws_set != b->ws_set || a->ws_port != b->ws_port         ? "port"
        : strcmp(a->ws_host, b->ws_host) != 0                      ? "host"
        : strcmp(a->ws_advertise, b->ws_advertise) != 0            ? "advertise"
        : a->ws_no_tls != b->ws_no_tls                             ? "no_tls"
        : a->ws_same_origin != b->ws_same_origin                   ? "same_origin"
        : a->ws_compression != b->ws_compression                   ? "compression"
        : a->ws_handshake_timeout_ns != b->ws_handshake_timeout_ns ? "handshake_timeout"
        : a->ws_ping_interval_ns != b->ws_ping_interval_ns         ? "ping_interval"
        : !same_strings(x->ws_origins, x->ws_origin_count, y->ws_origins, y->ws_origin_count)
            ? "allowed_origins"
        : !same_pairs(x->ws_headers, x->ws_header_count, y->ws_headers, y->ws_header_count)
            ? "headers"
        : !same_string(x->ws_user_cookie, y->ws_user_cookie) ||
                !same_string(x->ws_pass_cookie, y->ws_pass_cookie) ||
                !same_string(x->ws_token_cookie, y->ws_token_cookie) ||
                !same_string(x->ws_jwt_cookie, y->ws_jwt_cookie)
            ? "cookies"
        : !same_slice_login(&a->policy->websocket_login, &b->policy->websocket_login)
            ? "authorization"
        : !rb_slice_equal(anonymous_of(a->policy, &a->policy->websocket_login),
                          anonymous_of(b->policy, &b->policy->websocket_login))
            ? "no_auth_user"
        : !rb_diff_same_tls(&x->websocket_tls, &y->websocket_tls) ? "tls"
                                                                  : NULL;
    if (part != NULL) {
        bool secret = strcmp(part, "authorization") == 0;
        return rb_diff_refuse(error, "Websocket: %s: old=%s, new=%s", part,
                              secret ? "[REDACTED]" : "{...}", secret ? "[REDACTED]" : "{...}");
    }
    return true;
}

static bool check_mqtt(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_config_mqtt *x = &a->lists->mqtt, *y = &b->lists->mqtt;
    const struct rb_policy_login *was = &a->policy->mqtt_login, *is = &b->policy->mqtt_login;
    const char *part = x->port != y->port              ? "port"
                       : x->port == 0                  ? NULL
                       : strcmp(x->host, y->host) != 0 ? "host"
                       : !same_slice_login(was, is)    ? "authorization"
                       : !rb_slice_equal(anonymous_of(a->policy, was), anonymous_of(b->policy, is))
                           ? "no_auth_user"
                       : x->tls.set != y->tls.set || x->tls.map != y->tls.map        ? "tls"
                       : !rb_slice_equal(x->options.js_domain, y->options.js_domain) ? "js_domain"
                                                                                     : NULL;
    return part == NULL || rb_diff_refuse(error, "MQTT: %s: old={...}, new={...}", part);
}

static void note_mqtt(const struct rb_config_mqtt *a, const struct rb_config_mqtt *b,
                      struct rb_config_changes *changes)
{
    const struct rb_mqtt_options *x = &a->options, *y = &b->options;
    char text[RB_DURATION_TEXT_MAX];
    const struct {
        const char *name;
        uint64_t was, is;
        enum { NUMBER, DURATION, FLAG } kind;
    } options[] = {
        { "ack_wait", x->ack_wait_ns, y->ack_wait_ns, DURATION },
        { "max_ack_pending", x->max_ack_pending, y->max_ack_pending, NUMBER },
        { "stream_replicas", x->stream_replicas, y->stream_replicas, NUMBER },
        { "consumer_memory_storage", x->consumer_memory, y->consumer_memory, FLAG },
        { "consumer_inactive_threshold", x->consumer_inactive_ns, y->consumer_inactive_ns,
          DURATION },
        { "js_api_timeout", x->api_timeout_ns, y->api_timeout_ns, DURATION },
        { "reject_qos2_publish", x->reject_qos2, y->reject_qos2, FLAG },
        { "downgrade_qos2_subscribe", x->downgrade_qos2, y->downgrade_qos2, FLAG },
    };
    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++) {
        const uint64_t is = options[i].is;
        if (options[i].was != is) {
            (void)snprintf(text, sizeof(text), "%llu", (unsigned long long)is);
            rb_diff_note(changes, RB_CHANGE_LIMITS, "Reloaded: MQTT %s = %s", options[i].name,
                         options[i].kind == DURATION ? rb_config_show_duration((int64_t)is, text)
                         : options[i].kind == NUMBER ? text
                         : is != 0                   ? "true"
                                                     : "false");
        }
    }
}

static const char *system_of(const struct rb_policy *policy, char *out, size_t cap)
{
    struct rb_slice name =
        policy->system_account < 0 ? RB_S("") : policy->accounts[policy->system_account].name;
    snprintf(out, cap, "%.*s", rb_slice_equal(name, RB_S("$SYS")) ? 0 : RB_S_ARG(name));
    return out;
}

static bool check_policy(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_policy *x = a->policy, *y = b->policy;
    char old[256], new[256];
    struct rb_slice was = anonymous_of(x, &x->login), is = anonymous_of(y, &y->login);
    if (strcmp(system_of(x, old, sizeof(old)), system_of(y, new, sizeof(new))) != 0) {
        return rb_diff_refuse(error, "SystemAccount: old=%s, new=%s", old, new);
    }

    if (!rb_slice_equal(was, is)) {
        bool user_gone = is.len == 0 && rb_policy_user_by_name(y, was) == NULL &&
                         rb_policy_user_by_nkey(y, was) == NULL;
        if (!user_gone) {
            return rb_diff_refuse(error, "NoAuthUser: old=%.*s, new=%.*s", RB_S_ARG(was),
                                  RB_S_ARG(is));
        }
    }
    if (x->proxy_required != y->proxy_required) {
        return rb_diff_refuse(error, "ProxyRequired: old=%s, new=%s",
                              x->proxy_required ? "true" : "false",
                              y->proxy_required ? "true" : "false");
    }
    return true;
}

static bool same_ip(const struct rb_addr *a, const struct rb_addr *b)
{
    return a->family == b->family && memcmp(a->ip, b->ip, sizeof(a->ip)) == 0;
}

/** The names are equal already. A port is set up once. */
static bool check_dpdk(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_config_dpdk *x = a->lists->dpdk, *y = b->lists->dpdk;
    if (x == NULL || y == NULL) {
        return true;
    }
    const char *part = !same_strings(x->eal, x->eal_count, y->eal, y->eal_count)      ? "eal"
                       : !same_string(x->port, y->port)                               ? "port"
                       : !same_ip(&x->address, &y->address) || x->prefix != y->prefix ? "address"
                       : !same_ip(&x->gateway, &y->gateway)                           ? "gateway"
                       : x->queues != y->queues                                       ? "queues"
                       : x->offloads != y->offloads                                   ? "offloads"
                       : x->mtu != y->mtu                                             ? "mtu"
                       : x->rx_descriptors != y->rx_descriptors ? "rx_descriptors"
                       : x->tx_descriptors != y->tx_descriptors ? "tx_descriptors"
                       : x->mbufs != y->mbufs                   ? "mbufs"
                       : x->window_bytes != y->window_bytes     ? "window"
                       : x->conns_max != y->conns_max           ? "max_connections"
                       : x->busy != y->busy                     ? "idle"
                       : x->idle_max_ns != y->idle_max_ns       ? "idle_max"
                                                                : NULL;
    return part == NULL || rb_diff_refuse(error, "transport dpdk: %s: old={...}, new={...}", part);
}

static bool check_tls(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_tls_config *x = &a->lists->tls, *y = &b->lists->tls;
    if (x->map != y->map) {
        return rb_diff_refuse(error, "TLSMap: old=%s, new=%s", x->map ? "true" : "false",
                              y->map ? "true" : "false");
    }
    if (x->connection_rate_limit != y->connection_rate_limit) {
        return rb_diff_refuse(error, "TLSRateLimit: old=%" PRId64 ", new=%" PRId64,
                              x->connection_rate_limit, y->connection_rate_limit);
    }
    return true;
}

/** Checks the cluster's listener and name, which cannot change. */
static bool check_cluster(const struct rb_config *a, const struct rb_config *b, char *error)
{
    struct rb_diff_cluster x = rb_diff_cluster_fixed(a), y = rb_diff_cluster_fixed(b);
    if (strcmp(x.host, y.host) != 0) {
        return rb_diff_refuse(error, "cluster host: old=%s, new=%s", x.host, y.host);
    }
    if (x.port != y.port) {
        return rb_diff_refuse(error, "cluster port: old=%d, new=%d", x.port, y.port);
    }
    return strcmp(x.name, y.name) == 0 ||
           rb_diff_refuse(error, "cluster name: old=%s, new=%s", x.name, y.name);
}

/**
 * Checks jetstream: sizes may grow while it runs, nothing else may change; while it is off,
 * everything may.
 */
static bool check_jetstream(const struct rb_config *a, const struct rb_config *b, char *error)
{
    const struct rb_config_jetstream *x = &a->jetstream, *y = &b->jetstream;
    const int64_t old[] = { x->max_memory, x->max_storage };
    const int64_t new[] = { y->max_memory, y->max_storage };
    if (!x->enabled) {
        return true;
    }
    if (strcmp(x->store_dir, y->store_dir) != 0) {
        return rb_diff_refuse(error, y->store_dir[0] == 0 ? "jetstream storage dir"
                                                          : "jetstream storage directory");
    }
    if (y->take_over[0] != '\0' && strcmp(x->take_over, y->take_over) != 0) {
        return rb_diff_refuse(error, "jetstream take_over");
    }
    const char *secret = strcmp(x->key, y->key) != 0             ? "JetStreamKey"
                         : strcmp(x->prev_key, y->prev_key) != 0 ? "JetStreamOldKey"
                         : x->cipher != y->cipher                ? "JetStreamCipher"
                                                                 : NULL;
    if (secret != NULL) { /* without the values */
        return rb_diff_refuse(error, "%s", secret);
    }
    for (size_t i = 0; i < 2; i++) {
        if (old[i] == new[i] || (old[i] >= 0 && new[i] > old[i])) {
            continue;
        }
        return rb_diff_refuse(error, old[i] < 0   ? "jetstream dynamic max memory and store"
                                     : new[i] < 0 ? "jetstream max memory and max store"
                                                  : "decreasing jetstream max memory and store");
    }
    return true;
}

/* ------------------------------------------------------------------ changes */

void rb_diff_note(struct rb_config_changes *changes, uint32_t what, const char *format, ...)
{
    va_list args;
    rb_assert(changes->count < RB_CONFIG_CHANGES_MAX); /* one per field, at most */
    va_start(args, format);
    vsnprintf(changes->lines[changes->count++], RB_CONFIG_CHANGE_TEXT_MAX, format, args);
    va_end(args);
    changes->what |= what;
}

static void note_fields(const struct rb_config *a, const struct rb_config *b,
                        struct rb_config_changes *changes)
{
    char text[300];
    for (size_t i = 0; i < sizeof(live_fields) / sizeof(live_fields[0]); i++) {
        const struct field *field = &live_fields[i];
        if (!same(field, a, b)) {
            bool advertise = field->what == RB_CHANGE_INFO;
            rb_diff_note(changes, field->what, "%s: %s = %s", advertise ? "Reload" : "Reloaded",
                         field->name, show(field, b, text, sizeof(text)));
        }
    }
    if (a->no_fast_producer_stall != b->no_fast_producer_stall) {
        rb_diff_note(changes, RB_CHANGE_LIMITS, "Reloaded: fast producers will %sbe stalled",
                     b->no_fast_producer_stall ? "not " : "");
    }
}

static void note_login(const struct rb_config *a, const struct rb_config *b,
                       struct rb_config_changes *changes)
{
    if (strcmp(a->user, b->user) != 0) {
        rb_diff_note(changes, RB_CHANGE_AUTH, "Reloaded: authorization username");
    }
    if (strcmp(a->pass, b->pass) != 0) {
        rb_diff_note(changes, RB_CHANGE_AUTH, "Reloaded: authorization password");
    }
    if (strcmp(a->token, b->token) != 0) {
        rb_diff_note(changes, RB_CHANGE_AUTH, "Reloaded: authorization token");
    }
    if (a->auth_timeout_ns != b->auth_timeout_ns) {
        rb_diff_note(changes, RB_CHANGE_LIMITS, "Reloaded: authorization timeout = %g",
                     (double)b->auth_timeout_ns / 1e9);
    }
    if (a->policy->nkey_count > 0 || b->policy->nkey_count > 0) {
        rb_diff_note(changes, RB_CHANGE_AUTH, "Reloaded: authorization nkey users");
    }
    rb_diff_note(changes, RB_CHANGE_AUTH,
                 "Reloaded: accounts"); /* these two come with every reload */
    rb_diff_note(changes, RB_CHANGE_AUTH, "Reloaded: authorization users");
}

static void note_tls(const struct rb_tls_config *a, const struct rb_tls_config *b,
                     struct rb_config_changes *changes)
{
    char text[RB_DURATION_TEXT_MAX];
    if (b->set) {
        changes->what |=
            RB_CHANGE_TLS; /* the files are read again even when their names are the same */
    }
    if (!same_rules(a, b) || !same_certs(a, b) || !rb_diff_same_ocsp_peer(a, b)) {
        rb_diff_note(changes, RB_CHANGE_TLS, "Reloaded: tls = %s", b->set ? "enabled" : "disabled");
    }
    if (a->set && b->set && a->timeout_ns != b->timeout_ns) {
        rb_diff_note(changes, RB_CHANGE_TLS, "Reloaded: tls timeout = %g",
                     (double)b->timeout_ns / 1e9);
    }
    if (a->handshake_first != b->handshake_first) {
        rb_diff_note(changes, RB_CHANGE_TLS, "Reloaded: Client TLS handshake first: %s",
                     b->handshake_first ? "true" : "false");
    }
    if (a->handshake_first_fallback_ns != b->handshake_first_fallback_ns) {
        rb_diff_note(changes, RB_CHANGE_TLS,
                     "Reloaded: Client TLS handshake first fallback delay: %s",
                     rb_config_show_duration(b->handshake_first_fallback_ns, text));
    }
    if (!same_pin_lists(a, b)) {
        rb_diff_note(changes, RB_CHANGE_TLS, "Reloaded: %u pinned_certs", b->pinned_count);
    }
}

static void note_lists(const struct rb_config *a, const struct rb_config *b,
                       struct rb_config_changes *changes)
{
    const struct rb_config_lists *x = a->lists, *y = b->lists;
    const struct rb_policy *old = a->policy, *new = b->policy;
    if (!same_strings(x->tags, x->tag_count, y->tags, y->tag_count)) {
        rb_diff_note(changes, RB_CHANGE_TAGS, "Reloaded: tags");
    }
    if (!same_pairs(x->metadata, x->metadata_count, y->metadata, y->metadata_count)) {
        rb_diff_note(changes, RB_CHANGE_TAGS, "Reloaded: metadata");
    }
    bool proxies = old->proxy_count == new->proxy_count;
    for (uint32_t i = 0; i < old->proxy_count && proxies; i++) {
        proxies = rb_slice_equal(old->proxies[i], new->proxies[i]);
    }
    if (!proxies) {
        rb_diff_note(changes, RB_CHANGE_PROXIES, "Reloaded: proxies");
    }
}

static void note_jetstream(const struct rb_config *a, const struct rb_config *b,
                           struct rb_config_changes *changes)
{
    const struct rb_config_jetstream *x = &a->jetstream, *y = &b->jetstream;
    char text[RB_BYTES_TEXT_MAX];
    if (!x->enabled) {
        return;
    }
    if (x->max_memory != y->max_memory) {
        rb_diff_note(changes, RB_CHANGE_JETSTREAM, "Reloaded: JetStream max_mem_store = %s",
                     rb_text_bytes(y->max_memory, text));
    }
    if (x->max_storage != y->max_storage) {
        rb_diff_note(changes, RB_CHANGE_JETSTREAM, "Reloaded: JetStream max_file_store = %s",
                     rb_text_bytes(y->max_storage, text));
    }
    if (x->max_ack_pending != y->max_ack_pending || x->max_request_batch != y->max_request_batch ||
        x->duplicate_window_ns != y->duplicate_window_ns ||
        x->default_max_consumers != y->default_max_consumers ||
        x->batch_inflight_per_stream != y->batch_inflight_per_stream ||
        x->batch_inflight_total != y->batch_inflight_total || x->batch_msgs != y->batch_msgs ||
        x->batch_timeout_ns != y->batch_timeout_ns) {
        rb_diff_note(changes, RB_CHANGE_JETSTREAM, "Reloaded: JetStream limits");
    }
}

static void note_cluster(const struct rb_config *a, const struct rb_config *b,
                         struct rb_config_changes *changes)
{
    changes->cluster = rb_diff_cluster(a, b);
    if ((changes->cluster & ~(uint32_t)RB_CLUSTER_ROUTES) != 0) {
        rb_diff_note(changes, RB_CHANGE_CLUSTER, "Reloaded: cluster");
    }
    if ((changes->cluster & RB_CLUSTER_ROUTES) != 0) {
        rb_diff_note(changes, RB_CHANGE_CLUSTER, "Reloaded: cluster routes");
    }
    if (rb_config_has_cluster(b) && b->lists->cluster_tls.set) { /* see note_tls */
        changes->cluster |= RB_CLUSTER_TLS;
        changes->what |= RB_CHANGE_CLUSTER;
    }
}

enum rb_err rb_config_diff(const struct rb_config *running, const struct rb_config *wanted,
                           struct rb_config_changes *ret_changes, char error[RB_CONFIG_ERROR_MAX])
{
    rb_assert(running->policy != NULL && wanted->policy != NULL);
    error[0] = 0;
    if (!check_fields(running, wanted, error) || !check_dpdk(running, wanted, error) ||
        !check_policy(running, wanted, error) || !check_tls(running, wanted, error) ||
        !check_websocket(running, wanted, error) || !check_mqtt(running, wanted, error) ||
        !check_jetstream(running, wanted, error) ||
        !rb_diff_check_operator(running, wanted, error) ||
        !rb_diff_check_links(running, wanted, error) || !check_cluster(running, wanted, error)) {
        return RB_ERR_UNSUPPORTED;
    }
    ret_changes->what = ret_changes->count = 0;
    note_fields(running, wanted, ret_changes);
    note_lists(running, wanted, ret_changes);
    note_jetstream(running, wanted, ret_changes);
    note_cluster(running, wanted, ret_changes);
    note_tls(&running->lists->tls, &wanted->lists->tls, ret_changes);
    rb_diff_note_ocsp(&running->lists->ocsp, &wanted->lists->ocsp, ret_changes);
    rb_diff_note_operator(running, wanted, ret_changes);
    note_login(running, wanted, ret_changes);
    note_mqtt(&running->lists->mqtt, &wanted->lists->mqtt, ret_changes);
    rb_diff_note_links(running, wanted, ret_changes);
    return RB_OK;
}
