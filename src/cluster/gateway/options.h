/* options.h - the gateway block of a configuration (docs/gateways.md).
 *
 * Strings are NUL-terminated and live as long as the configuration. Times are in ns.
 */
#pragma once

#include <stdint.h>

#include "cluster/link/options.h"

/** One of `gateways`: another cluster. This cluster's own entry is left out. */
struct rb_gateway_remote {
    const char *name;
    const struct rb_cluster_route *urls;
    uint32_t url_count;
    uint64_t tls_timeout_ns;
};

struct rb_gateway_options {
    const char *name; /* the cluster's */
    const char *host;
    int32_t port;          /* -1: any free one */
    const char *advertise; /* host or host:port; NULL: host and port */
    /** Credentials required of a server that dials; `pass` may be a bcrypt hash. NULL: none. */
    const char *user, *pass;
    const char *second_pass; /* valid beside it, and never sent; NULL: none */
    uint64_t auth_timeout_ns, tls_timeout_ns;
    bool tls_map, tls_known_urls; /* as in a cluster block */
    bool reject_unknown;
    uint32_t connect_retries; /* for clusters that other servers told of */
    bool connect_backoff;
    uint64_t ping_interval_ns; /* at most 15 s */
    uint32_t ping_max;
    uint64_t write_deadline_ns;
    bool close_on_write_timeout;
    const struct rb_gateway_remote *remotes; /* at most RB_GATEWAYS_MAX */
    uint32_t remote_count;
    const struct rb_cluster_route *urls; /* of all remotes, one after the other */
    uint32_t url_count;
};
