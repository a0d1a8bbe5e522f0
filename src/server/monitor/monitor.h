/* monitor.h - the data for monitoring documents, and the monitor itself (docs/monitoring.md).
 *
 *   GET /connz?limit=2 --> http_server.c --> monitor.c: open view -> options -> plan ->
 *                                            collect -> build --> JSON
 *   $SYS.REQ.SERVER... --> system services: the same builders (docs.h)
 *
 * A view is facts of the node, copied when it is opened, plus the report that a document's plan
 * requests. Builders read nothing else: no clock, no live state.
 */
#pragma once

#include <stdint.h>

#include "cluster/members/discovery.h"
#include "cluster/members/members.h"
#include "ringbus/env.h"
#include "ringbus/errors.h"
#include "ringbus/log.h"
#include "ringbus/metric.h"
#include "ringbus/shortage.h"
#include "ringbus/transport.h"
#include "server/config/config.h"
#include "server/ocsp/ocsp.h"
#include "server/jetstream/jetstream.h"
#include "server/monitor/history.h"
#include "server/node/driver.h"
#include "server/collect/report.h"
#include "server/collect/trends.h"

/** The pages whose requests /varz counts (http_req_stats), in the order of their names. */
enum rb_monitor_page {
    RB_PAGE_ROOT,
    RB_PAGE_ACCOUNTZ,
    RB_PAGE_ACCSTATZ,
    RB_PAGE_CONNZ,
    RB_PAGE_DASHBOARD,
    RB_PAGE_GATEWAYZ,
    RB_PAGE_HEALTHZ,
    RB_PAGE_JSZ,
    RB_PAGE_LEAFZ,
    RB_PAGE_METRICS,
    RB_PAGE_ROUTEZ,
    RB_PAGE_SUBSZ,
    RB_PAGE_VARZ,
    RB_PAGE_COUNTED, /* pages from here on are not counted */
    RB_PAGE_DASHBOARDZ = RB_PAGE_COUNTED,
    RB_PAGE_DEBUG_VARS,
    RB_PAGE_IPQUEUESZ,
    RB_PAGE_RAFTZ,
    RB_PAGE_STACKSZ,
    RB_PAGE_COUNT
};
/** "/varz" and so on. */
const char *rb_page_path(enum rb_monitor_page page);

/**
 * A subject with much traffic, from a shard's sampled table. `subject` lies in the view's source
 * until close.
 */
struct rb_top_subject {
    struct rb_slice subject;
    uint64_t msgs,
        bytes; /* estimates since the shard started: counted samples times the sampling rate */
    uint32_t account; /* id */
};
#define RB_TOP_SUBJECTS_MAX 64 /* per shard */

/** One shard's counters. Borrowed pointers to single-writer counters that any thread may read. */
struct rb_monitor_shard {
    uint64_t conns, conns_total, subs, in_msgs, in_bytes, out_msgs, out_bytes;
    uint64_t slow_consumers, stale_conns, stalled, queue_dropped, mail_dropped;
    uint64_t mail_records, mail_wakeups;
    uint64_t moves[RB_MOVE_KINDS][RB_MOVE_REASONS], moves_given_up[RB_MOVE_KINDS];
    bool balances;
    uint32_t load; /* core/loads.h */
    uint64_t mapping_dropped, responses_dropped, auth_failed, unpinned_logins, tls_failed;
    struct rb_traffic_sum
        links; /* of routes, leaf nodes and gateways, apart from the clients' above */
    uint64_t slow_routes, stale_routes, slow_leafs, stale_leafs, slow_gateways, stale_gateways;
    uint64_t broken_frames;
    uint64_t memory_used_bytes, memory_limit_bytes;                   /* limit 0: none */
    const struct rb_histogram *turn_ns, *delivery_ns, *pending_bytes; /* NULL: not measured */
    uint64_t js_publishes, js_staged, js_refused, js_delivered, js_redelivered, js_consumer_acks;
    uint64_t log_batches, log_records, log_bytes, log_carried, log_files;
    uint64_t index_bytes, index_limit_bytes, index_loads; /* of message stores */
    uint64_t cache_bytes, load_bytes;
    bool has_port; /* the server has a DPDK port */
    struct rb_port_stats port;
    /* Of the shard's own home; NULL: no JetStream. */
    const struct rb_histogram *js_commit_ns, *js_write_ns, *js_batch_records;
    const struct rb_top_subject *top; /* most messages first */
    uint32_t top_count;
};

extern const char *const rb_monitor_move_kinds[RB_MOVE_KINDS];
extern const char *const rb_monitor_move_reasons[RB_MOVE_REASONS];

/** Fills in the counters of a shard's core, and zeroes the rest. Any thread. */
void rb_monitor_read_counters(const struct rb_core_stats *stats, struct rb_monitor_shard *out);

/** The state of one of a leaf node's remotes. */
struct rb_monitor_remote {
    bool connected;
    char why[160]; /* reason why it is not; may be empty */
};

#define RB_LOST_ROUTES_MAX 16

struct rb_monitor_view {
    /* Identity and time */
    const struct rb_config *config;   /* sealed: policy and lists are there */
    const struct rb_policy *resolved; /* in operator mode: rb_node_accounts_hold(); else NULL */
    const char *server_id, *server_name;
    const char *version;         /* the nats-server release whose behaviour ringbus follows */
    const char *ringbus_version; /* ringbus's own release */
    const char *runtime;         /* "go" of /varz and INFO */
    const char *host;            /* host for clients; NULL: the configured one */
    uint64_t now_ns, now_wall_ns, start_wall_ns, config_load_wall_ns;
    uint16_t port;               /* bound or advertised */
    uint16_t ws_port, mqtt_port; /* bound; 0: none */
    /* The cluster */
    char cluster_name[RB_MEMBER_TEXT_MAX]; /* empty: there is none */
    uint16_t cluster_port;                 /* bound */
    uint32_t peer_count, route_count;
    char missing_routes[512]; /* configured ones, and why; empty: none */
    char missing_links[512];  /* those, and configured gateways */
    struct rb_missing_route lost_routes[RB_LOST_ROUTES_MAX]; /* the first of those routes */
    uint32_t lost_route_count;
    int64_t cluster_tls_not_after_s;
    struct rb_ocsp_cache_stats ocsp_cache;
    /* Leaf nodes and gateways */
    uint16_t leaf_port, gateway_port; /* bound; 0: none */
    int64_t leaf_tls_not_after_s, gateway_tls_not_after_s;
    int64_t remote_tls_not_after_s; /* the earliest of those that remotes show to their hubs */
    const struct rb_monitor_remote *remotes; /* one for each of the configuration's */
    bool accepting; /* the client listener accepts connections (false: starting, lame duck) */
    int64_t tls_not_after_s, ws_tls_not_after_s, mqtt_tls_not_after_s; /* 0: no certificate */
    struct rb_throttled_users *throttled_users;                        /* NULL: unknown */
    /* The process */
    double cpu_percent;
    uint64_t rss_bytes;
    uint32_t core_count;
    /* Counters */
    const struct rb_monitor_shard *shards;
    uint32_t shard_count;
    struct rb_jetstream_totals jetstream;
    struct rb_shortages *shortages;   /* may be NULL */
    const uint64_t *http_requests;    /* RB_PAGE_COUNTED counters; NULL: no monitor runs */
    const struct rb_history *history; /* NULL: the reader has none */
    struct rb_trends *trends;         /* may be NULL */
    /* The report from `collect`; NULL before. Accounts are one entry per shard and account. */
    const struct rb_report *report;
};

/** The policy that has the accounts in use. */
static inline const struct rb_policy *rb_view_accounts(const struct rb_monitor_view *view)
{
    return view->resolved != NULL ? view->resolved : view->config->policy;
}

static inline bool rb_view_disk_full(const struct rb_monitor_view *view)
{
    return view->jetstream.disk_full || view->now_ns < view->jetstream.disk_full_until_ns ||
           (view->report != NULL && view->report->js_log_full);
}

/** The origin of views: the node, or a test. All calls on one thread at a time. */
struct rb_monitor_source {
    void *ctx;
    /**
     * Fills everything but process, http and report. Memory that the view points to lives until
     * `close`.
     */
    enum rb_err (*open)(void *ctx, struct rb_monitor_view *view);
    /**
     * Asks every shard; *ret_snapshot lives until `close`. RB_ERR_TIMEOUT, RB_ERR_CANCELED,
     * RB_ERR_MEMORY.
     */
    enum rb_err (*collect)(void *ctx, const struct rb_report_request *request,
                           const struct rb_report **ret_snapshot);
    void (*close)(void *ctx, struct rb_monitor_view *view);
    /** Reads the counters of a sample, all but its time. Needs no view, and wakes no shard. */
    void (*sample)(void *ctx, struct rb_history_sample *ret_sample);
    struct rb_budget *budget; /* of reports and answers, for any thread; may be NULL */
};

#define RB_PAGE_REFUSED                                                                            \
    "the answer does not fit into what is left of memory_budget: ask for less, or later"

/** A count for each kind of connection. */
struct rb_by_kind {
    uint64_t clients, routes, gateways, leafs, all;
};

/** Sums over shards. */
struct rb_monitor_totals {
    uint64_t conns, conns_total, subs, in_msgs, in_bytes, out_msgs, out_bytes, unpinned_logins,
        stalled;
    struct rb_traffic_sum links; /* counted apart from the clients' */
    struct rb_by_kind slow, stale;
};
void rb_monitor_add(struct rb_monitor_totals *totals, const struct rb_monitor_shard *shard);
void rb_monitor_sum(const struct rb_monitor_view *view, struct rb_monitor_totals *ret_totals);

/** The process as /proc/self/stat shows it. Zeroed before the first call; one per reader. */
struct rb_process_usage {
    uint64_t ticks, at_ns;
    double cpu_percent;
    uint64_t rss_bytes;
};
/**
 * Reads the process's usage. cpu_percent is over the time since the reading before; readings less
 * than a second apart leave it unchanged; the first is over the life of the process.
 */
void rb_process_usage_read(struct rb_process_usage *usage, uint64_t now_ns);

/* The monitor: an HTTP server on loopback with a thread of its own, and a second one that makes the
 * pages. */

struct rb_peer_pages;
struct rb_tls_context;

struct rb_monitor_options {
    struct rb_monitor_source source;
    /**
     * Another source, for /healthz alone: a probe must not wait for a large page. Zeroed: /healthz
     * waits like all.
     */
    struct rb_monitor_source health;
    struct rb_log *log;
    struct rb_descriptors *descriptors; /* may be NULL */
    struct rb_counter
        *requests;          /* RB_PAGE_COUNTED, lent until stop: the monitor counts pages there */
    const char *asked_host; /* host in configuration or flags; empty or NULL: none */
    int32_t port;           /* -1: any free one */
    const char *base_path;  /* "/", "" or "/base" */
    const char *allowed;    /* as rb_config.http_allowed; may be NULL */
    struct rb_tls_context *tls; /* NULL: http; else https, see rb_monitor_set_tls */
    /** Passes a query for /dashboardz on to the cluster (peer_pages.h), and gives a count; NULL: no memory. May be NULL: there is no cluster. */
    struct rb_peer_pages *(*ask_peers)(void *ctx, struct rb_slice query);
    void *peers_ctx;
};

struct rb_monitor;
#define RB_MONITOR_ERROR_MAX 256
/**
 * Starts the thread and binds 127.0.0.1 and, where the machine has it, ::1, on the same port;
 * nothing else, whatever `asked_host` names (then with a WRN line). Returns when the monitor
 * listens or has failed; `error` then has the reason.
 * Errors: RB_ERR_IN_USE, RB_ERR_ADDRESS, RB_ERR_LIMIT, RB_ERR_INVALID, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_monitor_start(const struct rb_monitor_options *options,
                                           struct rb_monitor **ret_monitor,
                                           char error[RB_MONITOR_ERROR_MAX]);
/**
 * https: sets the context of connections accepted from here on (a reloaded certificate). The
 * context must request no client certificate: browsers and scrapers have none. The monitor holds a
 * count of its own. Thread: any.
 */
void rb_monitor_set_tls(struct rb_monitor *monitor, struct rb_tls_context *tls);
/** Replaces the option `allowed`. Thread: any. */
void rb_monitor_set_allowed(struct rb_monitor *monitor, const char *allowed);
/** Returns the bound port. */
uint16_t rb_monitor_port(const struct rb_monitor *monitor);
/** Requests per counted page so far. */
void rb_monitor_requests(const struct rb_monitor *monitor, uint64_t ret_counts[RB_PAGE_COUNTED]);
/**
 * Ends the threads. A request under way is answered first; collect() must not block for ever. NULL
 * is allowed.
 */
void rb_monitor_stop(struct rb_monitor *monitor);
