/* options.h - the leafnodes block of a configuration (docs/leafnodes.md).
 *
 * Strings are NUL-terminated and live as long as the configuration. Times are in ns.
 */
#pragma once

#include <stdint.h>

#include "auth/policy.h"
#include "cluster/link/options.h"
#include "ringbus/slice.h"

/** One of `remotes`: a server or cluster that this server dials. */
struct rb_leaf_remote {
    /** Equal for the remotes of two configurations that are the same one: URLs, account, credentials. */
    uint64_t key;
    const struct rb_cluster_route *urls; /* at least one; all are WebSocket URLs, or none */
    uint32_t url_count;
    const char *account; /* the local one; it is in the policy */
    const char
        *credentials;      /* path of a file with a JWT and a seed, read at each dial; NULL: none */
    const char *nkey_seed; /* a user's; NULL: none */
    const struct rb_slice *deny_imports, *deny_exports; /* may have {{account-hash()}} */
    uint32_t deny_import_count, deny_export_count;
    const struct rb_link_proxy *proxy; /* NULL: none */
    bool tls;                          /* it has a tls block */
    bool tls_first;
    bool hub; /* this server is the hub */
    bool no_randomize, ws_compression, ws_no_masking;
    bool isolate, request_isolation;
    bool disabled, ignore_discovered_servers;
    bool jetstream_migrate; /* jetstream_cluster_migrate */
    uint64_t migrate_delay_ns;
    uint64_t tls_timeout_ns, first_info_timeout_ns, dial_timeout_ns;
    enum rb_compression compression;
    uint64_t rtt_thresholds_ns[3];
};

/** A login of `leafnodes.authorization`. */
struct rb_leaf_user {
    const char *user, *pass; /* NULL for an nkey; `pass` may be a bcrypt hash */
    const char *nkey;        /* public; NULL for a user */
    const char *account;     /* it is in the policy */
    bool proxy_required, passes_publishers;
};

struct rb_leaf_options {
    bool listens;
    const char *host;
    int32_t port;          /* -1: any free one */
    const char *advertise; /* host or host:port; NULL: host and port */
    bool no_advertise;
    /** The single user or nkey, or `users`. None: leaf nodes log in as clients do. */
    const struct rb_leaf_user *users;
    uint32_t user_count;
    const char *account; /* of a leaf node that needs no login at all; it is in the policy */
    uint64_t auth_timeout_ns, tls_timeout_ns;
    bool tls_verify, tls_map;
    bool tls_first;
    uint64_t tls_first_fallback_ns; /* > 0: wait so long, then send INFO in clear */
    const char *min_version;        /* NULL: any */
    bool isolate;
    uint64_t reconnect_ns, ping_interval_ns, write_deadline_ns;
    uint32_t ping_max;
    bool close_on_write_timeout;
    enum rb_compression compression;
    uint64_t rtt_thresholds_ns[3];
    const struct rb_leaf_remote *remotes;
    uint32_t remote_count;
};
