/* options.h - the part of a configuration that every kind of link has. Times are in ns. */
#pragma once

#include <stdbool.h>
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
};

/** A view of the current settings, valid until a reload. members/options.h explains the fields. */
struct rb_link_options {
    struct rb_tls_context *tls_accept, *tls_dial; /* NULL: links are plain */
    const struct rb_cluster_route *urls;
    uint32_t url_count;
    const char *user, *pass;
    bool tls_map, tls_known_urls;
    uint64_t auth_timeout_ns, tls_timeout_ns, write_deadline_ns, permissions_bytes;
    enum rb_compression compression;
    const uint64_t *rtt_thresholds_ns;
};
