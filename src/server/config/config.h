/* config.h - makes a struct rb_config from configuration text and command line. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "auth/policy.h"
#include "cluster/gateway/options.h"
#include "cluster/leaf/options.h"
#include "mqtt/options.h"
#include "ringbus/bucket.h"
#include "ringbus/errors.h"
#include "ringbus/network.h"
#include "ringbus/slice.h"
#include "ringbus/transport.h"
#include "storage/bucket/credentials.h"

/**
 * The release of nats-server whose behaviour ringbus follows. Clients are told, because they enable
 * features by it.
 */
#define RB_NATS_VERSION "2.15.4"

#define RB_CONFIG_TEXT_MAX 256
#define RB_CONFIG_HTTP_ALLOWED_MAX 2048
/** The longest path and a whole reason, also if it contains paths. */
#define RB_CONFIG_ERROR_MAX 8192
#define RB_CONFIG_CONNECTIONS 65536 /* max_connections unless configured */

struct rb_cert_pair {
    const char *cert_file, *key_file;
};

/** The times of an OCSP check. `ttl_ns` is the life of a response without a next update. */
struct rb_ocsp_times {
    int64_t timeout_ns, skew_ns, ttl_ns;
};
#define RB_OCSP_TIMES_DEFAULT ((struct rb_ocsp_times){ 2000000000, 30000000000, 3600000000000 })

struct rb_config_ocsp_peer {
    bool verify, warn_only, unknown_is_good, allow_when_ca_unreachable;
    struct rb_ocsp_times times;
};

enum rb_ocsp_mode { RB_OCSP_AUTO, RB_OCSP_ALWAYS, RB_OCSP_MUST, RB_OCSP_NEVER };

/** `ocsp` and `ocsp_cache`. NULL and 0: the default. */
struct rb_config_ocsp {
    enum rb_ocsp_mode mode;
    const char **urls;
    uint32_t url_count;
    int64_t skew_ns;
    bool has_skew, no_cache, preserve_revoked;
    const char *cache_dir;
    int64_t save_interval_ns;
};

/** A `tls {}` block. Strings are NUL-terminated, in the policy's arena; NULL: not given. */
struct rb_tls_config {
    bool set; /* the block (or a -tls flag) is there */
    const char *cert_file, *key_file, *ca_file, *min_version; /* never empty */
    struct rb_cert_pair *certs;
    const char **ciphers, **curves, **pinned; /* pinned: lower-case hex */
    uint32_t cert_count, cipher_count, curve_count, pinned_count;
    bool verify, map;     /* verify_and_map sets both */
    bool verify_optional; /* excludes the other two */
    /** Of a cluster: the other side's name and chain are not verified when this server dials. */
    bool insecure;
    const char *server_name; /* of an embedded cluster: as in struct rb_tls_options */
    bool known_urls;         /* of a cluster: verify_cert_and_check_known_urls */
    int64_t timeout_ns;      /* 2 s */
    bool handshake_first;
    int64_t handshake_first_fallback_ns; /* > 0: "auto" (50 ms) or as given; 0: always first */
    int64_t connection_rate_limit;       /* per second; 0: none */
    struct rb_config_ocsp_peer ocsp_peer;
};

struct rb_text_pair {
    const char *key, *value;
};

/**
 * The dpdk block of `transport`. Sizes in bytes; 0: the driver's default (transport/dpdk/dpdk.h).
 */
struct rb_config_dpdk {
    const char **eal; /* arguments of DPDK's environment */
    uint32_t eal_count;
    const char *port; /* NULL: the only one there is, or a bond */
    enum rb_bond_mode bond;
    const char **bond_ports;
    uint32_t bond_port_count;
    struct rb_networks networks;
    const char *capture_file; /* NULL: no capture */
    uint64_t capture_bytes_max;
    uint32_t capture_snaplen, vlan;
    uint32_t queues, mtu, rx_descriptors, tx_descriptors, mbufs, window_bytes, conns_max;
    bool offloads;
    bool busy; /* idle: busy; else adaptive */
    uint64_t idle_max_ns;
    uint32_t drop_percent; /* tests only, without a key: tests/support/lossy_ringbus.c */
};

/** A leafnodes block that listens or has remotes. */
struct rb_config_leaf {
    struct rb_leaf_options options;
    struct rb_leaf_options given; /* without the defaults that follow other options */
    struct rb_tls_config tls;
    struct rb_config_remote *remotes; /* one for each of options.remotes */
};

/** The rest of a leaf node's remote. */
struct rb_config_remote {
    const char *name; /* for the log: URLs and account, without secrets */
    struct rb_tls_config tls, proxy_tls;
};

/** A gateway block with a name and a port. */
struct rb_config_gateway {
    struct rb_gateway_options options;
    struct rb_gateway_options given; /* without the defaults that follow other options */
    struct rb_tls_config tls;
    struct rb_tls_config *remote_tls; /* one for each of options.remotes; not set: `tls` */
};

enum rb_resolver_type { RB_RESOLVER_MEMORY, RB_RESOLVER_URL, RB_RESOLVER_FULL, RB_RESOLVER_CACHE };

struct rb_preload {
    struct rb_slice account, token;
};

/** Where a server in operator mode gets the JWTs of accounts. */
struct rb_config_resolver {
    enum rb_resolver_type type;
    const char *url, *dir;
    int64_t limit; /* of the files in `dir`; 0: none */
    uint64_t ttl_ns, interval_ns, timeout_ns;
    bool allow_delete, hard_delete;
    struct rb_tls_config tls;
    const struct rb_preload *preloads; /* by account */
    uint32_t preload_count;
};

/** Returns the preloaded JWT of an account; empty: there is none. */
struct rb_slice rb_config_preload(const struct rb_config_resolver *resolver,
                                  struct rb_slice account);

struct rb_flags; /* args.c: what the command line gave */
struct rb_cluster_options;

#define RB_CONFIG_TUNING_MAX 40 /* more than there are names */
#define RB_CONFIG_TUNING_TEXT "option \"%s\" has no effect here: %s"
#define RB_CONFIG_NO_PROFILER "ringbus has no Go profiler, so the port stays closed"

/** The mqtt block. */
struct rb_config_mqtt {
    int32_t port; /* 0: off; -1: any free one */
    char host[RB_CONFIG_TEXT_MAX];
    struct rb_tls_config tls;
    struct rb_mqtt_options options;
};

#define RB_CONFIG_BUCKET_WORD_MAX 64
/** The object_storage block, with its defaults filled in. Pointers are NULL for options that are not given. */
struct rb_config_bucket {
    char endpoint[RB_CONFIG_TEXT_MAX];
    const char *host; /* in `endpoint`, with the port */
    bool tls, virtual_hosted;
    char name[RB_CONFIG_BUCKET_WORD_MAX], region[RB_CONFIG_BUCKET_WORD_MAX];
    char prefix[RB_BUCKET_PREFIX_MAX + 2]; /* empty, or it ends with '/' */
    const char *addressing, *ca_file, *key, *credentials_file, *profile;
    const char *proxy, *storage_class, *encryption, *kms_key;
    bool instance_role;
    uint64_t upload_interval_ns; /* 0: the default */
    uint64_t keep_deleted_ns;
    struct rb_policy_bucket defaults; /* of a server without accounts */
    struct rb_s3_source source;
};

/** Data without a fixed size. Lies in the policy's arena and lives as long. */
struct rb_config_lists {
    const struct rb_flags *flags; /* flags that override the file again at a reload; NULL: none */
    bool auth_timeout_set;     /* given in the file; else the timeout follows the tls block's ... */
    bool auth_timeout_follows; /* ... unless the caller set it */
    struct rb_tls_config tls, websocket_tls, cluster_tls;
    struct rb_config_ocsp ocsp;
    const struct rb_cluster_options
        *cluster;                       /* cluster/members/options.h; NULL: no cluster options */
    uint64_t cluster_write_deadline_ns; /* as given; 0: routes have the server's */
    const struct rb_config_dpdk *dpdk;  /* NULL: another transport */
    struct rb_config_leaf *leaf;        /* NULL: none */
    struct rb_config_gateway *gateway;  /* NULL: none */
    const struct rb_config_resolver *resolver; /* NULL: no operator mode */
    const struct rb_config_bucket *bucket;     /* NULL: no object storage */
    struct rb_config_mqtt mqtt;
    /** default_js_domain: accounts, and the domain of each. */
    const struct rb_slice *js_domain_accounts, *js_domains;
    uint32_t js_domain_count;
    const char **tags;
    struct rb_text_pair *metadata;
    uint32_t tag_count, metadata_count;
    /** Options of the file that have no effect, each once; for RB_CONFIG_TUNING_TEXT. */
    struct {
        const char *name, *why;
    } tuning[RB_CONFIG_TUNING_MAX];
    uint32_t tuning_count;
    /* websocket block */
    const char **ws_origins;
    struct rb_text_pair *ws_headers;
    uint32_t ws_origin_count, ws_header_count;
    const char *ws_jwt_cookie, *ws_user_cookie, *ws_pass_cookie, *ws_token_cookie;
};

/** Of the server that --copy-ahead runs, which opens no port: what the later start will be. */
enum rb_config_ahead : uint8_t {
    RB_CONFIG_AHEAD_NO,
    RB_CONFIG_AHEAD_ALONE,
    RB_CONFIG_AHEAD_IN_CLUSTER
};

/** The jetstream block. Sizes in bytes; 0: the default, where not said otherwise. */
struct rb_config_jetstream {
    bool enabled;
    bool lenient; /* strict: false */
    bool balance_leaders;
    enum rb_config_ahead ahead;
    bool temporary;        /* the store is deleted with the server */
    bool acks_name_domain; /* the feature flag js_ack_fc_v2 */
    bool lazy; /* sync_interval was given as a duration: acknowledge before the data is on disk */
    /** Empty: the user's state directory. The data is in its "jetstream". */
    char store_dir[RB_CONFIG_TEXT_MAX * 4];
    char
        take_over[RB_CONFIG_TEXT_MAX * 4]; /* store_dir of a nats-server; empty: nobody has asked */
    char domain[RB_CONFIG_TEXT_MAX];       /* empty: none */
    char unique_tag[RB_CONFIG_TEXT_MAX];   /* prefix of tags; empty: none */
    int64_t max_ha_assets;                 /* replicas of streams with several; 0: no limit */
    int64_t max_memory, max_storage;       /* -1: 75 % of the machine's memory, of the free disk */
    uint64_t sync_interval_ns;             /* of `lazy` */
    int64_t max_ack_pending, max_request_batch, duplicate_window_ns; /* 0: no limit */
    /** For a stream without the option; 0: RB_JS_CONSUMERS_MAX, below: no limit. */
    int64_t default_max_consumers;
    int64_t batch_inflight_per_stream, batch_inflight_total, batch_msgs, batch_timeout_ns;
    uint32_t max_buffered_msgs;
    uint64_t max_buffered_bytes;
    uint64_t scrub_interval_ns; /* 0: 30 days; UINT64_MAX: no scrub */
    uint64_t max_index_bytes;   /* of indexes in memory; 0: a quarter of the memory budget */
    int64_t request_queue_limit, info_queue_limit; /* 0 or less: the default */
    bool has_key;                                  /* `key` was given, perhaps empty */
    /** Of encryption at rest; empty: none. */
    char key[RB_CONFIG_TEXT_MAX * 4], prev_key[RB_CONFIG_TEXT_MAX * 4];
    enum { RB_HINT_NONE, RB_HINT_NO_EXTEND, RB_HINT_WILL_EXTEND } extension_hint;
    enum { RB_CONFIG_CIPHER_ANY, RB_CONFIG_CIPHER_AES, RB_CONFIG_CIPHER_CHACHA } cipher;
};

/**
 * The configuration of a node. Times in ns, sizes in bytes. Copy with rb_config_copy: it holds a
 * count on `policy`. `policy` and `lists` are NULL until rb_config_seal.
 */
struct rb_config {
    const struct rb_policy *policy; /* accounts, users, permissions, logins */
    const struct rb_config_lists *lists;
    bool trace_verbose, trace_headers;
    int64_t log_size_limit, log_max_num; /* 0: no rotation; 0: keep all */
    bool syslog;
    char remote_syslog[RB_CONFIG_TEXT_MAX];
    char ports_file_dir[RB_CONFIG_TEXT_MAX * 4];
    char unix_socket[RB_CONFIG_TEXT_MAX]; /* ringbus only: path of a listener; empty: none */
    char http_host[RB_CONFIG_TEXT_MAX]; /* the configured one; the monitor always binds loopback */
    int32_t http_port, https_port;      /* 0: off; -1: any free one */
    bool http_port_implied;             /* by the environment: nobody named it */
    char http_base_path[RB_CONFIG_TEXT_MAX]; /* "/" or "/base" */
    /** ringbus only: the origins and hosts that the monitor allows, with a blank between them. */
    char http_allowed[RB_CONFIG_HTTP_ALLOWED_MAX];
    char health_host[RB_CONFIG_TEXT_MAX]; /* ringbus only: where /healthz alone is served */
    int32_t health_port;                  /* 0: off; -1: any free one */
    uint32_t max_closed_clients;          /* 10000 */
    uint64_t lame_duck_duration_ns, lame_duck_grace_ns; /* 2 m, 10 s */
    bool proxy_protocol, allow_non_tls;
    bool no_fast_producer_stall;
    bool no_system_account;
    /* websocket block: port 0: off (without the block); -1: any free one */
    bool ws_set, ws_no_tls, ws_same_origin, ws_compression;
    int32_t ws_port;
    char ws_host[RB_CONFIG_TEXT_MAX], ws_advertise[RB_CONFIG_TEXT_MAX];
    uint64_t ws_handshake_timeout_ns; /* 2 s */
    uint64_t ws_ping_interval_ns;     /* 0: as clients */
    char host[RB_CONFIG_TEXT_MAX];
    int32_t port;                              /* -1: any free one */
    char server_name[RB_CONFIG_TEXT_MAX];      /* empty: the server id */
    char client_advertise[RB_CONFIG_TEXT_MAX]; /* empty: none */
    char config_file[RB_CONFIG_TEXT_MAX * 4];  /* as given; empty: none */
    char config_digest[80];                    /* "sha256:..." of the file's values */
    char log_file[RB_CONFIG_TEXT_MAX * 4];     /* empty: stderr */
    char pid_file[RB_CONFIG_TEXT_MAX * 4];     /* empty: none */
    char user[RB_CONFIG_TEXT_MAX], pass[RB_CONFIG_TEXT_MAX], token[RB_CONFIG_TEXT_MAX];
    uint64_t auth_timeout_ns;
    uint32_t shards;    /* 0: one per usable core */
    char transport[16]; /* "uring", "epoll", or "dpdk" with lists->dpdk */
    bool debug, trace, logtime, logtime_utc;
    uint32_t max_traced_msg_bytes; /* 0: all */
    int64_t max_connections;       /* -1: refuse all (the file said 0) */
    uint32_t max_subscriptions;    /* per connection; 0: no limit */
    uint32_t max_sub_tokens;       /* 0: no limit */
    uint32_t max_control_line, max_payload;
    uint32_t max_connect_line; /* 0: as max_control_line */
    uint64_t max_pending_bytes;
    uint64_t ping_interval_ns;
    uint32_t ping_max;
    uint64_t write_deadline_ns;
    bool no_header_support;
    bool balance_shards;          /* load decides which shards work */
    bool pin_shards;              /* pin each shard to a core of its own, when there are enough */
    uint64_t memory_budget_bytes; /* of the whole server; 0: 3/4 of the machine or container */
    struct rb_config_jetstream jetstream;
};

/** nats-server's defaults; `policy` NULL. */
void rb_config_defaults(struct rb_config *config);
/**
 * Makes `policy` and `lists` from the values read (file, flags); the loaders and rb_args_parse call
 * it at their end. Call it once after the defaults when neither is used. `user`, `pass`, `token`
 * and the timeout are read here; later changes of them have no effect.
 */
[[nodiscard]] enum rb_err rb_config_seal(struct rb_config *config, char error[RB_CONFIG_ERROR_MAX]);
/**
 * Reads the file of `running` again and applies its flags; *ret_config is sealed and checked, to be
 * given back with rb_config_deinit. `error` holds the errors, or the warnings. `running` is only
 * read.
 * Errors: RB_ERR_INVALID (no file: "can only reload config when a file is provided using -c or
 * --config"), RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_config_reload(const struct rb_config *running,
                                           struct rb_config *ret_config,
                                           char error[RB_CONFIG_ERROR_MAX]);
/** *to becomes a copy with a count of its own. */
void rb_config_copy(struct rb_config *to, const struct rb_config *from);
/** Gives the policy's count back; the struct may be zeroed or reused afterwards. */
void rb_config_deinit(struct rb_config *config);

/**
 * Reads a configuration text into *config, over its values. `path` names it in errors
 * ("path:line:column: message") and is the base of relative includes. On failure *config is
 * unchanged and `error` holds every warning and error, one per line; on success it holds the
 * warnings (empty: none). Environment variables that the text names are read during the call.
 */
[[nodiscard]] enum rb_err rb_config_load_text(struct rb_config *config, const char *path,
                                              struct rb_slice text,
                                              char error[RB_CONFIG_ERROR_MAX]);
/**
 * The same for a text that must not read anything else: includes and environment variables are
 * errors, and the files that a tls block names are not opened.
 */
[[nodiscard]] enum rb_err rb_config_load_closed(struct rb_config *config, const char *path,
                                                struct rb_slice text,
                                                char error[RB_CONFIG_ERROR_MAX]);
struct rb_tls_options;
/** Makes the options of a TLS context (src/tls); borrows from `tls`. */
void rb_config_tls_options(const struct rb_tls_config *tls, struct rb_tls_options *ret_options);
/** Checks rules between options (max_payload <= max_pending, ...). */
[[nodiscard]] enum rb_err rb_config_check(const struct rb_config *config,
                                          char error[RB_CONFIG_ERROR_MAX]);

enum rb_args_action {
    RB_ARGS_RUN,          /* start; `output` holds warnings for stderr, or is empty */
    RB_ARGS_EXIT_OK,      /* help, version: print `output` to stdout, exit 0 */
    RB_ARGS_EXIT_FAIL,    /* print `output` to stderr, exit 1 */
    RB_ARGS_EXIT_RESTART, /* the same with exit 3: --test_reload found that a restart is needed */
    /** `output` is the value of -signal ("cmd" or "cmd=target"): see signal_target.h. */
    RB_ARGS_SIGNAL,
    RB_ARGS_CHECK_STORE, /* `output` is the directory of --check-store; warnings follow the NUL */
    RB_ARGS_COPY_AHEAD,  /* `output` as for RB_ARGS_RUN */
    RB_ARGS_BUCKET,      /* `output` is the action of --bucket; its argument follows the NUL */
    RB_ARGS_EXPORT_STORE, /* `output` is the directory of --export-store; its target follows the NUL */
    /** `output` is the file of --diagnose, or empty. The configuration has only the flags that select a server; its ports are 0 without one. */
    RB_ARGS_DIAGNOSE,
    RB_ARGS_DIAGNOSE_JSON, /* the same with --json */
    /**
     * As nats-server: prints `output` to stderr, then the string after its NUL (usage, or empty) to
     * stdout, exit 0.
     */
    RB_ARGS_BAD_FLAG,
    RB_ARGS_CHECKED =
        RB_ARGS_BAD_FLAG, /* -t found nothing wrong: the same, with an empty second string */
};
#define RB_ARGS_OUTPUT_MIN 16384 /* the smallest useful `output_cap` */
/**
 * Parses argv (one or two dashes, "-x v", "-x=v", booleans), loads the file named by -c, applies
 * the flags to it, checks. `output` gets text for the actions that end, each line with its newline.
 * The program's name in texts is "nats-server" when argv[0] ends so, else "ringbus".
 * *config must not be sealed before; after RB_ARGS_RUN,
 * RB_ARGS_CHECKED and the actions on a store it is, else it is unchanged.
 */
enum rb_args_action rb_args_parse(struct rb_config *config, int argc, char *const *argv,
                                  char *output, size_t output_cap);

/** True if this build has the transport "dpdk". */
bool rb_config_has_dpdk(void);
