/* options.h - the cluster block of a configuration (docs/internals/cluster.md).
 *
 * Strings are NUL-terminated and live as long as the configuration. Times are in ns, sizes in
 * bytes.
 */
#pragma once

#include "cluster/link/options.h"
#include "ringbus/slice.h"

/** Connections to one peer that share its accounts. */
#define RB_ROUTE_POOL_DEFAULT 3
#define RB_ROUTE_POOL_MAX 64
/** Accounts with a connection of their own. */
#define RB_ROUTE_PINNED_MAX 64

/** Subjects that may pass; count 0 of both: all. */
struct rb_cluster_subjects {
    const struct rb_slice *allow, *deny;
    uint32_t allow_count, deny_count;
};

struct rb_cluster_options {
    bool set;         /* there is a cluster block or flag, with a port */
    bool is_edge;     /* there is none, but the server is a cluster in its hub's JetStream */
    const char *name; /* NULL: a random one, which gives way to a configured name */
    const char *host;
    int32_t port;          /* -1: any free one */
    const char *advertise; /* host or host:port that other servers dial; NULL: host and port */
    const struct rb_cluster_route *routes;
    uint32_t route_count;
    /** Credentials required of a server that dials; `pass` may be a bcrypt hash. NULL: none. */
    const char *user, *pass;
    const char *second_pass; /* valid beside it, and never sent; NULL: none */
    uint64_t auth_timeout_ns;
    uint64_t tls_timeout_ns;
    /**
     * A server that dials is identified by its certificate instead: a name in it must be `user`, or
     * the host of one of `routes`.
     */
    bool tls_map, tls_known_urls;
    /** Clients are not told of other servers, nor other servers of this one's client addresses. */
    bool no_advertise;
    /** For addresses that other servers told; those of `routes` are dialled for ever. */
    uint32_t connect_retries;
    bool connect_backoff;
    int32_t pool_size; /* below 0: one connection per peer */
    /**
     * Accounts with a connection of their own, "$SYS" among them when the pool is not switched off.
     */
    const char **accounts;
    uint32_t account_count;
    struct rb_cluster_subjects import, export;
    bool has_import, has_export;
    uint64_t permissions_bytes; /* that they add to INFO */
    uint64_t ping_interval_ns;  /* at most 30 s */
    uint32_t ping_max;
    uint64_t write_deadline_ns;
    /** write_timeout: close; else a route stays while its peer takes any output. */
    bool close_on_write_timeout;
    enum rb_compression compression;
    /** Of RB_COMPRESSION_AUTO: uncompressed, fast and better up to these times. */
    uint64_t rtt_thresholds_ns[3];
};
