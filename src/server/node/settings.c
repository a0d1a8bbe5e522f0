/* settings.c - one immutable struct per configuration, in an arena of its own; texts are copied, so
 * the configuration may be freed. */
#include "server/node/settings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/members/options.h"
#include "server/config/config_extension.h"
#include "server/node/advertise.h"
#include "server/node/route_tls.h"
#include "server/shard/shard.h"
#include "tls/tls.h"

#define ARENA_BYTES 8192

static struct rb_slice keep_text(struct rb_arena *arena, const char *text)
{
    const struct rb_slice given = rb_slice_text(text);
    return rb_slice_text(given.len == 0 ? NULL : rb_arena_copy(arena, given));
}

static enum rb_err make_tls(const struct rb_tls_config *config, struct rb_tls_context **ret_context,
                            char error[RB_CONFIG_ERROR_MAX])
{
    if (!config->set) {
        *ret_context = NULL;
        return RB_OK;
    }
    struct rb_tls_options options;
    rb_config_tls_options(config, &options);
    return rb_tls_context_create(&options, ret_context, error, RB_CONFIG_ERROR_MAX);
}

/* Formats the extra header lines of the WebSocket upgrade, ready to be sent. */
static struct rb_slice header_lines(struct rb_arena *arena, const struct rb_config_lists *lists)
{
    size_t len = 0;
    for (uint32_t i = 0; i < lists->ws_header_count; i++) {
        len += strlen(lists->ws_headers[i].key) + strlen(lists->ws_headers[i].value) + 4;
    }
    uint8_t *out = len == 0 ? NULL : rb_arena_take(arena, len);
    if (out == NULL) {
        return (struct rb_slice){ NULL, 0 };
    }
    struct rb_writer writer = rb_writer_over(out, len);
    for (uint32_t i = 0; i < lists->ws_header_count; i++) {
        rb_write_slice(&writer, rb_slice_text(lists->ws_headers[i].key));
        rb_write_slice(&writer, RB_S(": "));
        rb_write_slice(&writer, rb_slice_text(lists->ws_headers[i].value));
        rb_write_slice(&writer, RB_S("\r\n"));
    }
    return rb_slice_of(out, len);
}

static void set_websocket(struct rb_core_settings *settings, const struct rb_config *config)
{
    const struct rb_config_lists *lists = config->lists;
    struct rb_core_options *options = &settings->options;
    struct rb_arena *arena = settings->arena;
    /* nats-server bounds this TLS handshake by handshake_timeout alone. */
    const uint64_t tls_ns = (uint64_t)lists->websocket_tls.timeout_ns;
    options->ws_tls_timeout_ns =
        tls_ns > config->ws_handshake_timeout_ns ? tls_ns : config->ws_handshake_timeout_ns;
    options->ws_handshake_timeout_ns = config->ws_handshake_timeout_ns;
    options->ws_auth_timeout_ns = settings->policy->websocket_login.timeout_ns > 0
                                      ? (uint64_t)settings->policy->websocket_login.timeout_ns
                                      : 0;
    options->ws_ping_interval_ns = config->ws_ping_interval_ns;
    options->ws_compression = config->ws_compression;
    options->ws_same_origin = config->ws_same_origin;
    options->ws_headers = header_lines(arena, lists);
    options->ws_jwt_cookie = keep_text(arena, lists->ws_jwt_cookie);
    options->ws_user_cookie = keep_text(arena, lists->ws_user_cookie);
    options->ws_pass_cookie = keep_text(arena, lists->ws_pass_cookie);
    options->ws_token_cookie = keep_text(arena, lists->ws_token_cookie);
    struct rb_slice *origins =
        rb_arena_take(arena, (lists->ws_origin_count + 1) * sizeof(struct rb_slice));
    for (uint32_t i = 0; origins != NULL && i < lists->ws_origin_count; i++) {
        origins[i] = keep_text(arena, lists->ws_origins[i]);
    }
    options->ws_origins = origins;
    options->ws_origin_count = origins == NULL ? 0 : lists->ws_origin_count;
}

static bool asks_for_login(const struct rb_policy *policy, uint32_t type)
{
    const struct rb_policy_login *login = rb_policy_login_of(policy, type);
    return rb_policy_auth_required(policy, type) &&
           (type == RB_TYPE_WEBSOCKET || login->no_auth_user < 0 || login->invented);
}

/* Returns the address for clients: the advertised one, "host" or "host:port", else that of the
 * listener. The port is 0 when it is the bound one. */
static struct rb_slice advertised(struct rb_arena *arena, const struct rb_config *config,
                                  uint32_t *ret_port)
{
    if (config->client_advertise[0] != '\0') {
        return rb_advertise_split(arena, config->client_advertise, ret_port);
    }
    *ret_port = 0;
    return keep_text(arena, config->host[0] == '\0' ? "0.0.0.0" : config->host);
}

static void set_info(struct rb_core_settings *settings, const struct rb_config *config,
                     const struct rb_node_shared *shared)
{
    struct rb_core_options *options = &settings->options;
    struct rb_arena *arena = settings->arena;
    const struct rb_tls_config *tls = &config->lists->tls;
    const struct rb_tls_config *ws_tls = &config->lists->websocket_tls;
    const struct rb_cluster_options *cluster = config->lists->cluster;
    bool named = cluster != NULL &&
                 (cluster->set || cluster->is_edge || config->lists->gateway != NULL) &&
                 cluster->name != NULL;
    uint32_t port;
    struct rb_slice host = advertised(arena, config, &port);
    settings->cluster_name =
        keep_text(arena, cluster != NULL && cluster->name != NULL ? cluster->name : "");
    options->info = (struct rb_info){
        .server_id = keep_text(arena, shared->server_id),
        .server_name = keep_text(arena, shared->server_name),
        .version = RB_S(RB_NATS_VERSION),
        .runtime = RB_S(RB_RUNTIME),
        .host = host,
        .port = (uint16_t)port,
        .ringbus_version = RB_S(RB_VERSION),
        .headers = options->headers,
        .auth_required = asks_for_login(settings->policy, RB_TYPE_STANDARD),
        .tls_required = tls->set && !config->allow_non_tls,
        .tls_available = tls->set && config->allow_non_tls,
        .tls_verify = tls->set && tls->verify,
        .max_payload = config->max_payload,
        .cluster = keep_text(arena, named ? cluster->name : ""),
        .jetstream = config->jetstream.enabled,
        .domain = keep_text(arena, config->jetstream.enabled ? config->jetstream.domain : ""),
        .api_lvl = 5,
    };
    options->ws_info = options->info;
    options->ws_info.port = 0;
    options->ws_info.auth_required = asks_for_login(settings->policy, RB_TYPE_WEBSOCKET);
    options->ws_info.tls_required = ws_tls->set;
    options->ws_info.tls_available =
        ws_tls->set; /* tls_verify is the client listener's, as in nats-server */
    if (config->ws_host[0] != '\0') {
        options->ws_info.host = keep_text(arena, config->ws_host);
    }
}

static void set_options(struct rb_core_settings *settings, const struct rb_config *config,
                        const struct rb_node_shared *shared)
{
    const struct rb_tls_config *tls = &config->lists->tls;
    settings->options = (struct rb_core_options){
        .shard_count = shared->shard_count,
        .max_control_line = config->max_control_line,
        .max_connect_line = config->max_connect_line,
        .max_payload = config->max_payload,
        .max_subs = config->max_subscriptions,
        .max_sub_tokens = config->max_sub_tokens,
        .ping_max = config->ping_max,
        .max_pending = config->max_pending_bytes,
        .no_fast_producer_stall = config->no_fast_producer_stall,
        .ping_interval_ns = config->ping_interval_ns,
        .write_deadline_ns = config->write_deadline_ns,
        .auth_timeout_ns = config->auth_timeout_ns,
        .max_connections = config->max_connections,
        .headers = !config->no_header_support,
        .max_traced_msg_bytes = config->max_traced_msg_bytes,
        .trace_headers = config->trace_headers,
        .proxy_protocol = config->proxy_protocol,
        .allow_non_tls = config->allow_non_tls,
        .tls_timeout_ns = (uint64_t)tls->timeout_ns,
        .tls_rate_limit = tls->connection_rate_limit,
        .tls_first = tls->set && tls->handshake_first,
        .tls_first_fallback_ns = (uint64_t)tls->handshake_first_fallback_ns,
    };
    struct rb_slice *tags =
        rb_arena_take(settings->arena, config->lists->tag_count * sizeof(*tags));
    for (; tags != NULL && settings->tag_count < config->lists->tag_count; settings->tag_count++) {
        tags[settings->tag_count] = rb_slice_text(config->lists->tags[settings->tag_count]);
    }
    settings->tags = tags;
    settings->keys = &shared->keys;
    set_websocket(settings, config);
    set_info(settings, config, shared);
}

static enum rb_err set_cluster(struct rb_core_settings *settings, const struct rb_config *config,
                               struct rb_log *log, char error[RB_CONFIG_ERROR_MAX])
{
    const struct rb_cluster_options *options = config->lists->cluster;
    struct rb_route_tls tls = { 0 };
    if (options == NULL || !(options->set || options->is_edge)) {
        return RB_OK;
    }
    enum rb_err err = rb_route_tls_make(config, &tls, error);
    uint32_t port;
    const struct rb_networks *only =
        config->lists->dpdk == NULL ? NULL : &config->lists->dpdk->networks;
    settings->cluster = options;
    settings->route_count = options->route_count;
    settings->route_accept = tls.accept;
    settings->route_dial = tls.dial;
    settings->route_host = rb_advertise_split(
        settings->arena, options->advertise == NULL ? options->host : options->advertise, &port);
    settings->route_port = (uint16_t)port;
    rb_advertise_hosts(settings->arena, log, config->client_advertise, config->host, only,
                       &settings->client_advertised);
    if (config->ws_set) {
        rb_advertise_hosts(settings->arena, log, config->ws_advertise, config->ws_host, only,
                           &settings->ws_advertised);
    }
    return err;
}

static enum rb_err set_links(struct rb_core_settings *settings, const struct rb_config *config,
                             struct rb_log *log, char error[RB_CONFIG_ERROR_MAX])
{
    const struct rb_config_lists *lists = config->lists;
    const struct rb_networks *only = lists->dpdk == NULL ? NULL : &lists->dpdk->networks;
    enum rb_err err = RB_OK;
    settings->js_domain_accounts = lists->js_domain_accounts;
    settings->js_domains = lists->js_domains;
    settings->js_domain_count = lists->js_domain_count;
    settings->extension = rb_config_accepts_extension(config)
                              ? (uint32_t)rb_slice_hash(rb_slice_text(config->jetstream.domain)) | 1
                              : 0;
    settings->offers_extension = rb_config_offers_extension(config);
    settings->may_be_edge = rb_config_may_be_edge(config);
    if (lists->leaf != NULL) {
        const struct rb_leaf_options *leaf = settings->leaf = &lists->leaf->options;
        if (leaf->listens && !leaf->no_advertise) {
            rb_advertise_hosts(settings->arena, log, leaf->advertise == NULL ? "" : leaf->advertise,
                               leaf->host, only, &settings->leaf_advertised);
        }
        err = rb_leaf_tls_make(lists->leaf, settings->arena, &settings->leaf_tls, error);
    }
    if (lists->gateway != NULL && err == RB_OK) {
        const struct rb_gateway_options *gateway = settings->gateway = &lists->gateway->options;
        rb_advertise_hosts(settings->arena, log,
                           gateway->advertise == NULL ? "" : gateway->advertise, gateway->host,
                           only, &settings->gateway_advertised);
        if (settings->gateway_advertised.host_count == 0) { /* the machine has only loopback */
            static const struct rb_slice loopback = { (const uint8_t *)"127.0.0.1", 9 };
            settings->gateway_advertised = (struct rb_advertised){ &loopback, 1, 0 };
        }
        err = rb_gateway_tls_make(lists->gateway, settings->arena, &settings->gateway_tls, error);
    }
    return err;
}

enum rb_err rb_settings_make(const struct rb_config *config, const struct rb_node_shared *shared,
                             struct rb_core_settings **ret_settings,
                             char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_arena *arena;
    (void)snprintf(error, RB_CONFIG_ERROR_MAX, "out of memory");
    enum rb_err err = rb_arena_create(ARENA_BYTES, &arena);
    if (err != RB_OK) {
        return err;
    }
    struct rb_core_settings *settings = rb_arena_take(arena, sizeof(*settings));
    if (settings == NULL) {
        rb_arena_destroy(arena);
        return RB_ERR_MEMORY;
    }
    settings->ref_count = 1;
    settings->arena = arena;
    settings->policy = rb_policy_hold(config->policy);
    settings->lists = config->lists;
    err = make_tls(&config->lists->tls, &settings->tls, error);
    if (err == RB_OK) {
        err = make_tls(&config->lists->websocket_tls, &settings->ws_tls, error);
    }
    const struct rb_config_mqtt *mqtt = &config->lists->mqtt;
    if (err == RB_OK && mqtt->port != 0) {
        settings->mqtt = &mqtt->options;
        settings->mqtt_tls_timeout_ns = (uint64_t)mqtt->tls.timeout_ns;
        err = make_tls(&mqtt->tls, &settings->mqtt_tls, error);
    }
    if (err == RB_OK) {
        err = set_cluster(settings, config, shared->log, error);
    }
    if (err == RB_OK) {
        err = set_links(settings, config, shared->log, error);
    }
    if (err != RB_OK) {
        rb_core_settings_release(settings);
        return err;
    }
    set_options(settings, config, shared);
    error[0] = '\0';
    *ret_settings = settings;
    return RB_OK;
}
