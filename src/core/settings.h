/* settings.h - what the configuration tells every core. */
#pragma once

#include "auth/policy.h"
#include "proto/connect.h"

/** Limits and settings; sizes in bytes, times in ns, 0: no limit where that makes sense. */
struct rb_core_options {
    uint32_t shard_index, shard_count;
    uint32_t max_control_line, max_payload, max_subs, max_sub_tokens, ping_max;
    uint32_t max_connect_line; /* 0: as max_control_line */
    uint64_t max_pending, ping_interval_ns, write_deadline_ns, auth_timeout_ns;
    int64_t max_connections; /* below 0: none may come */
    bool headers, no_fast_producer_stall;
    uint32_t max_traced_msg_bytes;
    bool trace_headers;
    bool proxy_protocol, allow_non_tls;
    uint64_t tls_timeout_ns, ws_tls_timeout_ns, ws_handshake_timeout_ns, ws_auth_timeout_ns,
        ws_ping_interval_ns;
    int64_t tls_rate_limit;         /* handshakes per second; 0: no limit */
    bool tls_first;                 /* handshake_first */
    uint64_t tls_first_fallback_ns; /* > 0: wait so long, then send INFO in clear */
    bool ws_compression, ws_same_origin;
    const struct rb_slice *ws_origins;
    uint32_t ws_origin_count;
    struct rb_slice ws_headers, ws_jwt_cookie, ws_user_cookie, ws_pass_cookie, ws_token_cookie;
    struct rb_info info; /* common part of every INFO; slices live as long as the core's settings */
    struct rb_info ws_info;           /* the same for the websocket listener */
    uint16_t leaf_port, gateway_port; /* that the listeners are bound to; 0: none, or not yet */
};

/** The TLS of a leafnodes or gateway block. All hold counts. */
struct rb_block_tls {
    struct rb_tls_context *accept; /* NULL: the block has no tls */
    /** For gateways that other servers told of; NULL: plain. */
    struct rb_tls_context *dial;
    /**
     * For each of the block's remotes. Of a gateway: NULL if it is plain. A leaf node's remote
     * always has one, since the hub may demand TLS, and one in `proxies` if its proxy has TLS.
     */
    struct rb_tls_context **remotes, **proxies;
    uint32_t remote_count;
};

/** The addresses at which clients reach this server. */
struct rb_advertised {
    const struct rb_slice *hosts;
    uint32_t host_count;
    uint16_t port; /* 0: the bound one */
};

/**
 * Settings that a reload replaces as a whole. Immutable, counted, made by the node; slices of
 * `options` lie in them.
 */
struct rb_core_settings {
    _Atomic uint32_t ref_count;
    struct rb_core_options options; /* shard_index is not set */
    const struct rb_policy *policy; /* holds a count */
    /** In the policy's arena; the server's to read, opaque here. */
    const struct rb_config_lists *lists;
    struct rb_tls_context *tls, *ws_tls; /* NULL: none; hold counts */
    /** mqtt/options.h, in the policy's arena; NULL: there is no listener. */
    const struct rb_mqtt_options *mqtt;
    struct rb_tls_context *mqtt_tls; /* NULL: none; holds a count */
    uint64_t mqtt_tls_timeout_ns;
    /** cluster/members/options.h, in the policy's arena; NULL: there is no cluster. */
    const struct rb_cluster_options *cluster;
    struct rb_tls_context *route_accept, *route_dial; /* hold counts; NULL: routes are plain */
    uint32_t route_count;                             /* of those options */
    struct rb_slice route_host;                       /* address told to other servers */
    uint16_t route_port;
    /** Addresses told to clients of other servers. */
    struct rb_advertised client_advertised, ws_advertised;
    /** cluster/leaf/options.h and cluster/gateway/options.h, in the policy's arena; NULL: none. */
    const struct rb_leaf_options *leaf;
    const struct rb_gateway_options *gateway;
    struct rb_block_tls leaf_tls, gateway_tls;
    struct rb_advertised leaf_advertised, gateway_advertised; /* told to other servers */
    /** default_js_domain: accounts, and for each the domain that its "$JS.API." goes to, or "". */
    const struct rb_slice *js_domain_accounts, *js_domains;
    uint32_t js_domain_count;
    /* A JetStream that extends over leaf node links (server/config/config_extension.h). */
    uint32_t extension; /* a hash of the domain; 0: this server is no part of one */
    bool offers_extension;
    bool may_be_edge; /* the same despite no_extend: its store may be from a hub's JetStream */
    /* For requests to an auth callout service. */
    const struct rb_server_keys *keys; /* the node's */
    const struct rb_slice *tags;
    uint32_t tag_count;
    struct rb_slice cluster_name; /* as configured, also without a port; may be empty */
    struct rb_arena *arena;
};
void rb_core_settings_release(
    const struct rb_core_settings *settings); /* NULL is allowed; any thread */

static inline const struct rb_core_settings *
rb_settings_hold(const struct rb_core_settings *settings)
{
    atomic_fetch_add_explicit(&((struct rb_core_settings *)(uintptr_t)settings)->ref_count, 1,
                              memory_order_relaxed);
    return settings;
}
