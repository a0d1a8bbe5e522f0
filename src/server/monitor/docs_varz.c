/* docs_varz.c - /varz: the server as a whole. */
#include "server/monitor/docs.h"

#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "cluster/members/options.h"
#include "json/tree.h"
#include "jwt/trust.h"
#include "server/text/text.h"

#define TLS_TIMEOUT_S 2.0 /* of routes, unless configured; shown without TLS, too */

static const char *host_of(const struct rb_config *config)
{
    return config->host[0] == '\0' ? "0.0.0.0" : config->host;
}

static void set_identity(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_config *config = view->config;
    const struct rb_tls_config *tls = &config->lists->tls;
    rb_json_set_text(json, "server_id", view->server_id);
    rb_json_set_text(json, "server_name", view->server_name);
    rb_json_set_text(json, "version", view->version);
    rb_json_set_int(json, "proto", 1);
    rb_json_set_text(json, "go", view->runtime);
    rb_json_set_text(json, "host", view->host != NULL ? view->host : host_of(config));
    rb_json_set_uint(json, "port", view->port);
    rb_json_opt_bool(json, "auth_required",
                     rb_policy_auth_required(config->policy, RB_TYPE_STANDARD));
    rb_json_opt_bool(json, "tls_required", tls->set && !config->allow_non_tls);
    rb_json_opt_bool(json, "tls_verify", tls->set && tls->verify);
    rb_json_opt_bool(json, "tls_ocsp_peer_verify",
                     tls->set && !config->allow_non_tls && tls->ocsp_peer.verify);
    if (view->report != NULL) {
        rb_json_opt_strings(json, "connect_urls", view->report->urls.list,
                            view->report->urls.count);
        rb_json_opt_strings(json, "ws_connect_urls", view->report->ws_urls.list,
                            view->report->ws_urls.count);
    }
    rb_json_set_int(json, "max_connections", config->max_connections);
    rb_json_opt_uint(json, "max_subscriptions", config->max_subscriptions);
    rb_json_set_uint(json, "ping_interval", config->ping_interval_ns);
    rb_json_set_uint(json, "ping_max", config->ping_max);
    /* The real address, whatever the configuration asked for. */
    rb_json_set_text(json, "http_host", "127.0.0.1");
    rb_json_set_int(json, "http_port", config->http_port);
    rb_json_set_text(json, "http_base_path",
                     strcmp(config->http_base_path, "/") == 0 ? "" : config->http_base_path);
    rb_json_set_int(json, "https_port", config->https_port);
    rb_json_set_float(json, "auth_timeout", (double)config->auth_timeout_ns / RB_SECOND_NS);
    rb_json_set_uint(json, "max_control_line", config->max_control_line);
    rb_json_set_uint(json, "max_connect_line",
                     config->max_connect_line != 0 ? config->max_connect_line
                                                   : config->max_control_line);
    rb_json_set_uint(json, "max_payload", config->max_payload);
    rb_json_set_uint(json, "max_pending", config->max_pending_bytes);
}

void rb_doc_empty(struct rb_out *json, const char *key)
{
    rb_json_set_object(json, key);
    rb_json_object_end(json);
}

static void opt_seconds(struct rb_out *json, const char *key, uint64_t ns)
{
    rb_json_opt_float(json, key, (double)ns / RB_SECOND_NS);
}

static void set_seconds_time(struct rb_out *json, const char *key, int64_t seconds)
{
    if (seconds > 0) {
        rb_json_set_time(json, key, (uint64_t)seconds * RB_SECOND_NS);
    }
}

static void set_texts(struct rb_out *json, const char *key, const char *const *texts,
                      uint32_t count)
{
    if (count == 0) {
        return;
    }
    rb_json_set_array(json, key);
    for (uint32_t i = 0; i < count; i++) {
        rb_json_string(json, rb_slice_text(texts[i]));
    }
    rb_json_array_end(json);
}

static void set_no_auth_user(struct rb_out *json, const struct rb_policy *policy,
                             const struct rb_policy_login *login)
{
    if (login->no_auth_user >= 0) {
        const struct rb_policy_user *user = &policy->users[login->no_auth_user];
        rb_json_opt_string(json, "no_auth_user", user->name.len > 0 ? user->name : user->nkey);
    }
}

static void set_mqtt(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_config_mqtt *mqtt = &view->config->lists->mqtt;
    const struct rb_policy *policy = view->config->policy;
    rb_json_set_object(json, "mqtt");
    if (mqtt->port != 0) {
        rb_json_set_text(json, "host", mqtt->host);
        rb_json_opt_uint(json, "port", view->mqtt_port);
        set_no_auth_user(json, policy, &policy->mqtt_login);
        opt_seconds(json, "auth_timeout", (uint64_t)policy->mqtt_login.timeout_ns);
        rb_json_opt_bool(json, "tls_map", policy->mqtt_tls_map);
        opt_seconds(json, "tls_timeout", (uint64_t)mqtt->tls.timeout_ns);
        set_texts(json, "tls_pinned_certs", mqtt->tls.pinned, mqtt->tls.pinned_count);
        rb_json_opt_string(json, "js_domain", mqtt->options.js_domain);
        rb_json_opt_uint(json, "ack_wait", mqtt->options.ack_wait_ns);
        rb_json_opt_uint(json, "max_ack_pending", mqtt->options.max_ack_pending);
        rb_json_opt_bool(json, "tls_ocsp_peer_verify", mqtt->tls.ocsp_peer.verify);
        set_seconds_time(json, "tls_cert_not_after", view->mqtt_tls_not_after_s);
    }
    rb_json_object_end(json);
}

static void set_websocket(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_config *config = view->config;
    const struct rb_config_lists *lists = config->lists;
    const struct rb_policy *policy = config->policy;
    const struct rb_policy_login *login = &policy->websocket_login;
    rb_json_set_object(json, "websocket");
    if (config->ws_set) {
        rb_json_set_text(json, "host", config->ws_host[0] == '\0' ? "0.0.0.0" : config->ws_host);
        rb_json_opt_uint(json, "port", view->ws_port);
        rb_json_opt_text(json, "advertise", config->ws_advertise);
        set_no_auth_user(json, policy, login);
        rb_json_opt_text(json, "jwt_cookie", lists->ws_jwt_cookie);
        rb_json_opt_uint(json, "handshake_timeout", config->ws_handshake_timeout_ns);
        if (login->overrides) {
            opt_seconds(json, "auth_timeout", (uint64_t)login->timeout_ns);
        }
        rb_json_opt_bool(json, "no_tls", config->ws_no_tls);
        rb_json_opt_bool(json, "tls_map", policy->websocket_tls_map);
        set_texts(json, "tls_pinned_certs", lists->websocket_tls.pinned,
                  lists->websocket_tls.pinned_count);
        rb_json_opt_bool(json, "same_origin", config->ws_same_origin);
        set_texts(json, "allowed_origins", lists->ws_origins, lists->ws_origin_count);
        rb_json_opt_bool(json, "compression", config->ws_compression);
        rb_json_opt_bool(json, "tls_ocsp_peer_verify", lists->websocket_tls.ocsp_peer.verify);
        set_seconds_time(json, "tls_cert_not_after", view->ws_tls_not_after_s);
    }
    rb_json_object_end(json);
}

static void set_urls(struct rb_out *json, const struct rb_cluster_route *urls, uint32_t count)
{
    if (count == 0) {
        return;
    }
    rb_json_set_array(json, "urls");
    for (uint32_t i = 0; i < count; i++) {
        char text[RB_CONFIG_TEXT_MAX + 16];
        (void)snprintf(text, sizeof(text), strchr(urls[i].host, ':') == NULL ? "%s:%u" : "[%s]:%u",
                       urls[i].host, urls[i].port);
        rb_json_string(json, rb_slice_text(text));
    }
    rb_json_array_end(json);
}

static void set_cluster(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_cluster_options *options = view->config->lists->cluster;
    const struct rb_tls_config *tls = &view->config->lists->cluster_tls;
    rb_json_set_object(json, "cluster");
    if (view->cluster_name[0] != '\0' && options != NULL) {
        rb_json_set_text(json, "name", view->cluster_name);
        rb_json_opt_text(json, "addr", options->host);
        rb_json_opt_uint(json, "cluster_port", view->cluster_port);
        opt_seconds(json, "auth_timeout", options->auth_timeout_ns);
        set_urls(json, options->routes, options->route_count);
        rb_json_set_float(json, "tls_timeout",
                          options->tls_timeout_ns == 0
                              ? TLS_TIMEOUT_S
                              : (double)options->tls_timeout_ns / RB_SECOND_NS);
        rb_json_opt_bool(json, "tls_required", tls->set);
        rb_json_opt_bool(json, "tls_verify", tls->set);
        rb_json_set_int(json, "pool_size", options->pool_size);
        rb_json_opt_uint(json, "write_deadline", view->config->lists->cluster_write_deadline_ns);
        rb_json_opt_text(json, "write_timeout", options->close_on_write_timeout ? "close" : "");
        set_seconds_time(json, "tls_cert_not_after", view->cluster_tls_not_after_s);
    } else if (view->config->lists->gateway != NULL) {
        rb_json_set_text(json, "name", view->config->lists->gateway->options.name);
    }
    rb_json_object_end(json);
}

static void set_other_clusters(struct rb_out *json, const struct rb_config_gateway *gateway)
{
    rb_json_set_array(json, "gateways");
    for (uint32_t i = 0; i < gateway->options.remote_count; i++) {
        const struct rb_gateway_remote *remote = &gateway->options.remotes[i];
        rb_json_object(json);
        rb_json_set_text(json, "name", remote->name);
        opt_seconds(json, "tls_timeout", (uint64_t)gateway->remote_tls[i].timeout_ns);
        set_urls(json, remote->urls, remote->url_count);
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

static void set_gateway(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_config_gateway *gateway = view->config->lists->gateway;
    rb_json_set_object(json, "gateway");
    if (gateway != NULL) {
        const struct rb_gateway_options *options = &gateway->options;
        rb_json_set_text(json, "name", options->name);
        rb_json_set_text(json, "host", options->host);
        rb_json_opt_uint(json, "port", view->gateway_port);
        opt_seconds(json, "auth_timeout", options->auth_timeout_ns);
        opt_seconds(json, "tls_timeout", options->tls_timeout_ns);
        rb_json_opt_bool(json, "tls_required", gateway->tls.set);
        rb_json_opt_bool(json, "tls_verify", gateway->tls.set);
        rb_json_opt_text(json, "advertise", options->advertise);
        rb_json_opt_uint(json, "connect_retries", options->connect_retries);
        if (options->remote_count > 0) {
            set_other_clusters(json, gateway);
        }
        rb_json_opt_bool(json, "reject_unknown", options->reject_unknown);
        rb_json_opt_uint(json, "write_deadline", gateway->given.write_deadline_ns);
        rb_json_opt_text(json, "write_timeout", options->close_on_write_timeout ? "close" : "");
        set_seconds_time(json, "tls_cert_not_after", view->gateway_tls_not_after_s);
    }
    rb_json_object_end(json);
}

static void set_remotes(struct rb_out *json, const struct rb_config_leaf *leaf)
{
    const struct rb_leaf_options *options = &leaf->options;
    rb_json_set_array(json, "remotes");
    for (uint32_t i = 0; i < options->remote_count; i++) {
        const struct rb_leaf_remote *remote = &options->remotes[i];
        rb_json_object(json);
        rb_json_set_text(json, "local_account", remote->account);
        opt_seconds(json, "tls_timeout", remote->tls ? remote->tls_timeout_ns : 0);
        set_urls(json, remote->urls, remote->url_count);
        if (remote->deny_export_count + remote->deny_import_count > 0) {
            rb_json_set_object(json, "deny");
            rb_json_opt_strings(json, "exports", remote->deny_exports, remote->deny_export_count);
            rb_json_opt_strings(json, "imports", remote->deny_imports, remote->deny_import_count);
            rb_json_object_end(json);
        }
        rb_json_opt_bool(json, "tls_ocsp_peer_verify", leaf->remotes[i].tls.ocsp_peer.verify);
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

static void set_leaf(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_config_leaf *leaf = view->config->lists->leaf;
    if (leaf == NULL) {
        rb_doc_empty(json, "leaf");
        return;
    }
    const struct rb_leaf_options *options = &leaf->options;
    rb_json_set_object(json, "leaf");
    if (options->listens) {
        rb_json_set_text(json, "host", options->host);
        rb_json_opt_uint(json, "port", view->leaf_port);
        opt_seconds(json, "auth_timeout", options->auth_timeout_ns);
        opt_seconds(json, "tls_timeout", options->tls_timeout_ns);
        rb_json_opt_bool(json, "tls_required", leaf->tls.set);
        rb_json_opt_bool(json, "tls_verify", options->tls_verify);
    }
    if (options->remote_count > 0) {
        set_remotes(json, leaf);
    }
    rb_json_opt_bool(json, "tls_ocsp_peer_verify", options->listens && leaf->tls.ocsp_peer.verify);
    rb_json_opt_uint(json, "write_deadline", leaf->given.write_deadline_ns);
    rb_json_opt_text(json, "write_timeout", options->close_on_write_timeout ? "close" : "");
    set_seconds_time(json, "tls_cert_not_after", view->leaf_tls_not_after_s);
    rb_json_object_end(json);
}

static void set_process(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_tls_config *tls = &view->config->lists->tls;
    char text[RB_UPTIME_TEXT_MAX];
    int64_t timeout_ns = tls->timeout_ns > 0 ? tls->timeout_ns : INT64_C(2000000000);
    rb_json_set_float(json, "tls_timeout", (double)timeout_ns / RB_SECOND_NS);
    rb_json_set_uint(json, "write_deadline", view->config->write_deadline_ns);
    rb_json_set_time(json, "start", view->start_wall_ns);
    rb_json_set_time(json, "now", view->now_wall_ns);
    rb_json_set_text(json, "uptime", rb_uptime_text(view->now_wall_ns - view->start_wall_ns, text));
    rb_json_set_uint(json, "mem", view->rss_bytes);
    rb_json_set_uint(json, "cores", view->core_count);
    rb_json_set_uint(json, "gomaxprocs", view->shard_count);
    rb_json_set_float(json, "cpu", view->cpu_percent);
}

static void set_counters(const struct rb_monitor_view *view, struct rb_out *json)
{
    struct rb_monitor_totals sum;
    struct rb_report_account accounts;
    rb_monitor_sum(view, &sum);
    bool known = rb_doc_account_sum(view->report, -1, &accounts);
    rb_json_set_uint(json, "connections", sum.conns);
    rb_json_set_uint(json, "total_connections", sum.conns_total);
    rb_json_set_uint(json, "routes", view->route_count);
    rb_json_set_uint(json, "remotes", view->peer_count);
    rb_json_set_uint(json, "leafnodes", accounts.leafnodes);
    rb_json_set_uint(json, "in_msgs", sum.in_msgs + sum.links.in_msgs);
    rb_json_set_uint(json, "in_bytes", sum.in_bytes + sum.links.in_bytes);
    rb_json_set_uint(json, "in_client_msgs", sum.in_msgs);
    rb_json_set_uint(json, "in_client_bytes", sum.in_bytes);
    rb_json_set_uint(json, "out_msgs", sum.out_msgs + sum.links.out_msgs);
    rb_json_set_uint(json, "out_bytes", sum.out_bytes + sum.links.out_bytes);
    rb_json_set_uint(json, "out_client_msgs", sum.out_msgs);
    rb_json_set_uint(json, "out_client_bytes", sum.out_bytes);
    rb_json_set_uint(json, "slow_consumers", sum.slow.all);
    rb_json_set_uint(json, "stale_connections", sum.stale.all);
    rb_json_set_uint(json, "stalled_clients", sum.stalled);
    rb_json_opt_uint(json, "pinned_account_fails", sum.unpinned_logins);
    rb_json_set_uint(json, "subscriptions", known ? accounts.stats.subs : sum.subs);
}

static void set_requests(const struct rb_monitor_view *view, struct rb_out *json)
{
    rb_json_set_object(json, "http_req_stats");
    for (uint32_t i = 0; view->http_requests != NULL && i < RB_PAGE_COUNTED; i++) {
        rb_json_opt_uint(json, rb_page_path((enum rb_monitor_page)i), view->http_requests[i]);
    }
    rb_json_object_end(json);
}

void rb_doc_claims(struct rb_out *json, struct rb_slice token)
{
    uint8_t *text = malloc(token.len);
    json_t *claims = text == NULL ? NULL : rb_json_load(rb_jwt_peek_claims(token, text));
    char *clean = claims == NULL ? NULL : json_dumps(claims, JSON_COMPACT); /* in valid UTF-8 */
    rb_json_raw(json, rb_slice_text(clean != NULL ? clean : "null"));
    free(clean);
    json_decref(claims);
    free(text);
}

void rb_doc_tags(struct rb_out *json, const struct rb_config_lists *lists)
{
    set_texts(json, "tags", lists->tags, lists->tag_count);
    if (lists->metadata_count > 0) {
        rb_json_set_object(json, "metadata");
        for (uint32_t i = 0; i < lists->metadata_count; i++) {
            rb_json_set_text(json, lists->metadata[i].key, lists->metadata[i].value);
        }
        rb_json_object_end(json);
    }
}

static void set_operators(const struct rb_trust *trust, struct rb_out *json)
{
    rb_json_set_array(json, "trusted_operators_jwt");
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        rb_json_string(json, trust->operators[i].jwt.text);
    }
    rb_json_array_end(json);
    rb_json_set_array(json, "trusted_operators_claim");
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        rb_doc_claims(json, trust->operators[i].jwt.text);
    }
    rb_json_array_end(json);
}

static uint32_t algorithms_of(const struct rb_jwt_texts *keys)
{
    uint32_t used = 0;
    for (uint32_t i = 0; i < keys->count; i++) {
        used |= rb_nkey_algorithm_of(keys->items[i]);
    }
    return used;
}

/* Those of the server's own key and of the operators' keys. */
static void set_algorithms(const struct rb_trust *trust, struct rb_out *json)
{
    uint32_t used = RB_NKEY_ED25519 | (trust == NULL ? 0 : algorithms_of(&trust->keys));
    for (uint32_t i = 0; trust != NULL && i < trust->operator_count; i++) {
        used |= rb_nkey_algorithm_of(trust->operators[i].jwt.subject) |
                algorithms_of(&trust->operators[i].signing_keys);
    }
    rb_json_set_array(json, "key_algorithms");
    for (uint32_t algorithm = 1; algorithm <= used; algorithm *= 2) {
        if ((used & algorithm) != 0) {
            rb_json_string(
                json, rb_slice_text(rb_nkey_algorithm_name((enum rb_nkey_algorithm)algorithm)));
        }
    }
    rb_json_array_end(json);
}

static void set_config(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_policy *policy = view->config->policy;
    rb_json_set_time(json, "config_load_time", view->config_load_wall_ns);
    rb_json_set_text(json, "config_digest", view->config->config_digest);
    rb_doc_tags(json, view->config->lists);
    set_algorithms(policy->trust, json);
    if (policy->trust != NULL && policy->trust->operator_count > 0) {
        set_operators(policy->trust, json);
    }
    if (policy->system_account >= 0) {
        rb_json_opt_string(json, "system_account", policy->accounts[policy->system_account].name);
    }
}

static void set_ocsp_cache(const struct rb_ocsp_cache_stats *stats, struct rb_out *json)
{
    uint64_t count = stats->good_count + stats->revoked_count + stats->unknown_count;
    if (!stats->online) {
        return;
    }
    rb_json_set_object(json, "ocsp_peer_cache");
    rb_json_set_text(json, "cache_type", "local");
    rb_json_opt_uint(json, "cache_hits", stats->hits);
    rb_json_opt_uint(json, "cache_misses", stats->misses);
    rb_json_opt_uint(json, "cached_responses", count);
    rb_json_opt_uint(json, "cached_revoked_responses", stats->revoked_count);
    rb_json_opt_uint(json, "cached_good_responses", stats->good_count);
    rb_json_opt_uint(json, "cached_unknown_responses", stats->unknown_count);
    rb_json_object_end(json);
}

static void set_last(const struct rb_monitor_view *view, struct rb_out *json)
{
    struct rb_monitor_totals sum;
    rb_monitor_sum(view, &sum);
    rb_doc_by_kind(json, "slow_consumer_stats", &sum.slow);
    rb_doc_by_kind(json, "stale_connection_stats", &sum.stale);
    rb_json_set_object(json, "disk_io_wait_stats");
    rb_json_set_uint(json, "waiters", 0);
    rb_json_set_uint(json, "waits", 0);
    rb_json_set_uint(json, "wait_time", 0);
    rb_json_set_uint(json, "max_wait_time", 0);
    rb_json_object_end(json);
    const struct rb_policy *policy = view->config->policy;
    if (policy->proxy_count > 0) {
        rb_json_set_object(json, "proxies");
        rb_json_set_array(json, "trusted");
        for (uint32_t i = 0; i < policy->proxy_count; i++) {
            rb_json_object(json);
            rb_json_set_string(json, "key", policy->proxies[i]);
            rb_json_object_end(json);
        }
        rb_json_array_end(json);
        rb_json_object_end(json);
    }
    set_seconds_time(json, "tls_cert_not_after", view->tls_not_after_s);
}

bool rb_doc_varz(const struct rb_monitor_view *view, struct rb_out *json)
{
    rb_json_object(json);
    set_identity(view, json);
    set_cluster(view, json);
    set_gateway(view, json);
    set_leaf(view, json);
    set_mqtt(view, json);
    set_websocket(view, json);
    rb_doc_js_varz(&view->jetstream, &view->config->jetstream, json);
    set_process(view, json);
    set_counters(view, json);
    set_requests(view, json);
    set_config(view, json);
    set_ocsp_cache(&view->ocsp_cache, json);
    set_last(view, json);
    rb_json_object_end(json);
    return true;
}
