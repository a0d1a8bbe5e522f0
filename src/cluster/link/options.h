/* options.h - the part of a configuration that every kind of link has. Times are in ns. */
#pragma once

#include <stdint.h>

enum rb_compression {
    RB_COMPRESSION_OFF,
    RB_COMPRESSION_ACCEPT, /* as the other side requires; the default */
    RB_COMPRESSION_AUTO,   /* by round trip time */
    RB_COMPRESSION_UNCOMPRESSED,
    RB_COMPRESSION_FAST,
    RB_COMPRESSION_BETTER,
    RB_COMPRESSION_BEST,
    RB_COMPRESSION_NOT_SUPPORTED, /* as with a server without compression */
};

/** A configured URL of another server. */
struct rb_cluster_route {
    const char *host;
    const char *user, *pass; /* NULL: none in the URL */
    const char *shown;       /* the URL for logs and errors, its password replaced */
    uint16_t port;
    /* Of a leaf node's remote: */
    bool tls;            /* tls:// or wss:// */
    const char *ws_path; /* ws:// or wss://: the URL's own path, perhaps empty; else NULL */
};

/** An HTTP proxy, which is asked for a tunnel with CONNECT. */
struct rb_link_proxy {
    const char *host;
    const char *user, *pass; /* NULL: none */
    uint16_t port;
    bool tls; /* https:// */
    uint64_t timeout_ns;
};

/** Hashes of a block's login with its first and its second password; equal if it has one. 0: it needs no login. */
struct rb_link_logins {
    uint64_t first, second;
};

/** A view of the current settings, valid until a reload. members/options.h explains the fields. */
struct rb_link_options {
    struct rb_tls_context *tls_accept, *tls_dial; /* NULL: links are plain */
    const struct rb_cluster_route *urls;
    uint32_t url_count;
    const char *user, *pass, *second_pass;
    bool tls_map, tls_known_urls;
    uint64_t settled_login; /* the hash of the last login that all shards have applied */
    uint64_t auth_timeout_ns, tls_timeout_ns, write_deadline_ns, permissions_bytes;
    enum rb_compression compression;
    const uint64_t *rtt_thresholds_ns;
    /* Of leaf nodes: */
    uint64_t dial_timeout_ns; /* 0: the default */
    /**
     * The side that accepts sends INFO in clear before TLS begins (rb_link_kind.greet). The side
     * that dials calls rb_link_start_tls.
     */
    bool tls_after_info;
    uint64_t tls_first_fallback_ns;    /* > 0: so it goes if the peer is silent for that time */
    const struct rb_link_proxy *proxy; /* NULL: none */
    struct rb_tls_context *proxy_tls;
    const char *ws_path; /* as in the URL that is dialled; NULL: no WebSocket */
    bool ws_compression, ws_no_masking;
};
