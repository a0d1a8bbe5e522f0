/* report.h - copies of the shards' state, for monitoring and the system account
 * (docs/monitoring.md).
 *
 * A reader (the monitor's thread) asks a shard with rb_node_ask_some(); the shard fills these
 * structs in slices between the events of its clients. Everything is copied: nothing points into
 * live state.
 */
#pragma once

#include <stdint.h>

#include "auth/policy.h"
#include "core/account/account.h"
#include "core/client/reached_limits.h"
#include "js/consumer/consumer.h"
#include "ringbus/errors.h"
#include "ringbus/mem.h"
#include "ringbus/metric.h"
#include "ringbus/transport.h"
#include "server/shard/closed.h"

/** A connection to another server of the cluster. */
struct rb_report_route {
    /** sub_count, subs: the peer's interest in the accounts that use this route. */
    struct rb_report_conn conn;
    struct rb_slice peer_id, peer_name;
    struct rb_slice account; /* the only account of the route; empty: several */
    struct rb_slice compression;
    struct rb_slice import_json, export_json; /* the peer's permissions; empty: none */
    uint32_t slot;                            /* among the routes to the same peer */
    bool dialled, configured;
    uint32_t sub_cap;
};

/** A leaf node connection. */
struct rb_report_leaf {
    struct rb_report_conn conn;
    struct rb_slice name, compression; /* `name` of the other server */
    bool spoke, isolated;
};

/** A connection to or from another cluster. */
struct rb_report_gateway {
    struct rb_report_conn conn; /* sub_count: the other cluster's interest, if it is outbound */
    struct rb_slice name;       /* of the other cluster */
    bool outbound, configured;
};

/** The interest of another cluster in one account, if it has any. */
struct rb_report_interest {
    uint64_t cid;     /* of the outbound connection */
    uint32_t account; /* id */
    uint32_t sub_count, queue_count;
    uint32_t first_sub, listed_count; /* with gateway_subs: its part of rb_report.subs */
};

/** One kind of frames exchanged with another server (core/replication.h), of all homes together. */
struct rb_report_lane {
    uint32_t number; /* of peer and kind: the same on all shards */
    struct rb_slice peer_id, peer_name;
    uint32_t lane;                  /* enum rb_channel */
    uint32_t conn_count;            /* connections for what this server sends */
    uint64_t pending_bytes, rtt_ns; /* the longest round trip time */
    uint64_t in_frames, in_bytes, out_frames, out_bytes, refused;
};

struct rb_report_account {
    uint32_t id;
    uint64_t conns, leafnodes;
    struct rb_account_sum stats; /* in: from clients */
    uint64_t throttled_ns[RB_RATE_LIMITS];
    uint64_t cache_count, insert_count, remove_count, match_count, cache_hit_count;
    uint32_t max_fanout;
    uint64_t fanout_sum, fanout_count; /* over cached results */
};

enum rb_report_certainty : uint8_t { RB_REPORT_UNKNOWN, RB_REPORT_AT_MOST, RB_REPORT_EXACT };

/**
 * One consumer; `info` is its members as JSON, as the API shows them; `why` the reason why it delivers
 * nothing though it could, else empty.
 */
struct rb_report_consumer {
    struct rb_slice name, description, info, why;
    struct rb_slice group; /* in a cluster, with documents or groups: the name of its group */
    uint64_t created_ns, young_ns; /* as those of a stream */
    bool direct;
    uint64_t delivered_consumer_seq, delivered_stream_seq, floor_consumer_seq, floor_stream_seq;
    uint64_t ack_pending, redelivered, waiting, pending;
    /* Only a leader counts `pending`. A follower tells this from the sequences: */
    uint64_t follower_pending;
    enum rb_report_certainty follower_pending_is;
    int64_t delivered_ago_ns, acked_ago_ns; /* -1: never */
    struct rb_js_consumer_health health;
};
/** The origin of a stream's messages: a mirror's stream or a source. */
struct rb_report_origin {
    struct rb_slice name, api, deliver; /* the prefixes are empty for one of the same account */
    uint64_t lag;
    int64_t active_ns;   /* time since its last sign of life; -1: never */
    struct rb_slice why; /* on the leader: reason why nothing is copied; else empty */
    bool unreachable;    /* that reason may be a link or a server that is down */
};
/** A server that has a replica of a stream. Only the stream's leader knows `current` and `lag`. */
struct rb_report_replica {
    struct rb_slice server;
    bool current, offline;
    bool late;        /* it lacks entries that were committed a second ago */
    bool unconfirmed; /* it has confirmed nothing to this leader: `lag` is only a bound */
    uint64_t lag;     /* committed entries that it lacks */
};
#define RB_REPORT_TROUBLES 8
#define RB_REPORT_YOUNG_NS UINT64_C(120000000000)
/**
 * One stream; `config` and `state` are JSON objects, `origins` members of one; empty when they were
 * not requested.
 */
struct rb_report_stream {
    bool lacks_room; /* for its snapshot */
    struct rb_slice name, config, state, cluster, origins;
    /** In a cluster: the server that leads, as far as it is known; the name of its group; the
     * reason why the replica here does not have everything. */
    struct rb_slice leader, group, behind;
    bool stranded;        /* it has had no leader for long */
    struct rb_slice raft; /* members of its group's object in /raftz; empty: it has no group */
    bool leads;           /* this server; always true outside a cluster */
    struct rb_slice why;  /* reason why it is not served, or takes no messages; else empty */
    bool offline, absent; /* absent: see rb_report_absent */
    bool served;          /* false: its figures are not known here */
    bool damaged;         /* it is served, and `why` says what it lacks */
    struct rb_slice backup_gaps; /* what its last backup left out, in words */
    uint64_t created_ns, messages, bytes, first_seq, last_seq, consumer_count, subject_count;
    int64_t max_messages, max_bytes; /* -1: no limit */
    int64_t max_consumers;           /* its own or its account's; below 1: neither has one */
    uint64_t young_ns;               /* its age in its first RB_REPORT_YOUNG_NS; else 0 */
    bool starts_late;                /* its sequences need not begin with 1 */
    struct rb_slice subjects;        /* with js_subjects; a blank follows each */
    bool discards_new; /* at those limits it refuses messages; false if it is sealed */
    bool in_memory;
    /* As in struct rb_js_remote_status; all streams have the local figures. */
    bool uses_bucket;
    uint64_t local_bytes, remote_bytes, upload_lag_messages, upload_lag_s, kept_bytes, backup_lag_s;
    int64_t max_local_bytes;                      /* what it reserves; 0: nothing */
    struct rb_slice troubles[RB_REPORT_TROUBLES]; /* by enum rb_js_trouble */
    struct rb_report_origin *from; /* the sources of the stream, or the stream that it mirrors */
    uint32_t from_count;
    bool mirrors;
    struct rb_report_replica *replicas; /* in a cluster, when asked for; this server's too */
    uint32_t replica_count;
    struct rb_report_consumer *consumers;
    uint32_t listed_count; /* of `consumers` */
};
/** An account's limits of bytes, and what counts against them in the whole cluster; the index is "in memory". */
struct rb_report_quota {
    uint32_t replicas;              /* of the tier; 0: the account has no tiers */
    int64_t bytes[2], max_bytes[2]; /* -1: no limit */
};
/** JetStream of one account. */
struct rb_report_js_account {
    struct rb_slice name, label; /* label: rb_account_label() */
    int64_t memory, storage, max_memory, max_storage;
    uint64_t api_total, api_errors;
    uint64_t led_streams, led_consumers;
    uint64_t absent_count; /* its part of rb_report.absents */
    struct rb_report_quota *quotas;
    uint32_t quota_count;             /* 0: it has no such limit */
    struct rb_report_stream *streams; /* only when asked for */
    uint32_t listed_count;            /* of `streams` */
};

/** A stream of the cluster whose servers are all away. It has only name, replicas and configuration. */
struct rb_report_absent {
    struct rb_slice account, label;
    struct rb_report_stream stream;
};

#define RB_ACCOUNT_NAME_MAX 512
#define RB_REPORT_HELD_MAX 100 /* throttled connections that are listed beside conn_sum */

enum { RB_CONNS_OPEN = 1, RB_CONNS_CLOSED = 2 };

/** The parts of the state that a reader wants from each shard. */
struct rb_report_request {
    uint32_t conns; /* RB_CONNS_*; 0: no connections */
    bool conn_subs; /* with their subscriptions */
    bool conn_auth;
    bool conn_sum;        /* only rb_report.conn_sum of the open ones, but for throttled ones */
    bool for_probe;       /* no budget refuses it */
    uint64_t cid;         /* only this one; 0: all */
    int64_t conn_account; /* id; -1: all */
    bool refusals;
    bool accounts;
    bool subs; /* every subscription of `sub_account` (-1: of all) */
    int64_t sub_account;
    bool urls; /* addresses that clients are told */
    bool routes;
    bool route_subs; /* the interest of their peers, one by one */
    bool leafs;      /* chosen and copied as connections are */
    bool gateways;
    bool gateway_accounts, gateway_subs;  /* their interest in `sub_account`; one by one */
    bool js;                              /* accounts with JetStream */
    bool js_streams, js_consumers;        /* their streams, and the consumers of these */
    bool js_troubled;                     /* only the consumers that stall or redeliver */
    bool js_replicas;                     /* the servers of these streams */
    bool js_subjects;                     /* their subjects */
    bool js_documents;                    /* config, state and info of streams and consumers */
    bool js_raft;                         /* the groups of these streams, and the meta group */
    char js_account[RB_ACCOUNT_NAME_MAX]; /* only this one; empty: all */
    bool js_absent;                       /* rb_report.absents */
    /* With js_documents: only this stream has them, and of its consumers only that one; empty stream: all. */
    char js_stream[RB_ACCOUNT_NAME_MAX], js_consumer[RB_ACCOUNT_NAME_MAX];
};

struct rb_report_conn_sum {
    uint64_t count, subs, pending_bytes, in_msgs, in_bytes, out_msgs, out_bytes;
};
void rb_report_sum_conn(struct rb_report_conn_sum *sum, const struct rb_report_conn *conn);

struct rb_collect;
struct rb_gateway_collect;
struct rb_js_collect;
struct rb_route_collect;

/** A report; grows by one shard's part per rb_shard_report. */
struct rb_report {
    struct rb_collect *collect; /* of the current shard; NULL between two shards */
    struct rb_report_request request;
    struct rb_arena *arena;
    struct rb_budget *budget;         /* may be NULL; the owner sets it before the first shard */
    uint64_t used_bytes, taken_bytes; /* of that budget */
    struct rb_report_conn_sum conn_sum;
    struct rb_report_conn *conns;
    struct rb_report_account *accounts;
    struct rb_report_sub *subs;
    struct rb_report_route *routes;
    struct rb_report_lane *lanes; /* with `routes` */
    struct rb_report_leaf *leafs;
    struct rb_report_gateway *gateways;
    struct rb_report_interest *interests; /* with `gateways` */
    uint32_t leaf_count, leaf_cap, gateway_count, gateway_cap, interest_count, interest_cap;
    struct rb_report_js_account *js_accounts;
    struct rb_report_absent *absents;
    struct rb_reached_limits *refusals; /* of all shards; NULL: there are none */
    uint32_t js_account_count, js_account_cap, absent_count, absent_cap;
    /** Reason: the log has stopped, or the disk is full; empty: all is well. */
    struct rb_slice js_failure;
    bool js_log_full;
    struct rb_slice js_meta_raft; /* as rb_report_stream.raft */
    uint32_t conn_count, conn_cap, account_count, account_cap, sub_count, sub_cap;
    uint32_t route_count, route_cap, lane_count, lane_cap;
    struct rb_report_url {
        struct rb_slice *list;
        uint32_t count;
    } urls, ws_urls; /* of all servers of the cluster; empty: there are no others */
    bool incomplete; /* memory was refused */
};

/** A stream of a report, and perhaps one of its consumers. */
struct rb_report_js_item {
    struct rb_slice account, label;
    const struct rb_report_stream *stream;
    const struct rb_report_consumer *consumer;
};

/** Calls `visit` for each stream of the report, the absent ones too. `report` may be NULL. */
void rb_report_each_stream(const struct rb_report *report,
                           void (*visit)(void *ctx, const struct rb_report_js_item *place),
                           void *ctx);
/** True if the server of one of its replicas is down. */
bool rb_report_lacks_server(const struct rb_report_stream *stream);
/** The deliveries of the stream's listed consumers, without those of mirrors and sources. */
uint64_t rb_report_deliveries(const struct rb_report_stream *stream);

/** The connections of /connz: those of `conns`, then the leaf nodes. */
static inline uint32_t rb_report_conn_count(const struct rb_report *report)
{
    return report->conn_count + report->leaf_count;
}

static inline const struct rb_report_conn *rb_report_conn_at(const struct rb_report *report,
                                                             uint32_t index)
{
    return index < report->conn_count ? &report->conns[index]
                                      : &report->leafs[index - report->conn_count].conn;
}

/**
 * An rb_ask_some: `arg` is a struct rb_report. An object that exists from the first slice to the
 * last is in the report exactly once; one that is added or removed meanwhile may be.
 */
bool rb_shard_report(void *shard, void *arg, uint32_t steps);
/**
 * Collects the part about JetStream, for rb_shard_report; begins with *collect NULL. Takes steps
 * off *steps. True: there is more.
 */
bool rb_shard_report_js(void *shard, struct rb_report *report, struct rb_js_collect **collect,
                        uint32_t *steps);
/** Collects the part about routes, likewise. */
bool rb_shard_report_routes(void *shard, struct rb_report *report,
                            struct rb_route_collect **collect, uint32_t *steps);
/** Collects the part about gateways, likewise. */
bool rb_shard_report_gateways(void *shard, struct rb_report *report,
                              struct rb_gateway_collect **collect, uint32_t *steps);
void rb_report_init(struct rb_report *report, const struct rb_report_request *request);
/**
 * Call after the last shard: makes one entry of those that several homes have added for an account,
 * and sorts the leaf nodes by cid and these entries and the gateways by name.
 */
void rb_report_finish(struct rb_report *report);
/** Call after rb_report_finish. NULL: that connection's cluster has none in the account. */
const struct rb_report_interest *rb_report_find_interest(const struct rb_report *report,
                                                         uint64_t cid, uint32_t account);
void rb_report_deinit(struct rb_report *report);

/**
 * For collectors: returns the next zeroed entry, valid until the one after it; NULL (and
 * `incomplete`) when memory is refused.
 */
struct rb_report_conn *rb_report_add_conn(struct rb_report *report);
struct rb_report_account *rb_report_add_account(struct rb_report *report);
struct rb_report_js_account *rb_report_add_js_account(struct rb_report *report);
struct rb_report_absent *rb_report_add_absent(struct rb_report *report);
struct rb_report_sub *rb_report_add_sub(struct rb_report *report);
struct rb_report_route *rb_report_add_route(struct rb_report *report);
struct rb_report_lane *rb_report_add_lane(struct rb_report *report);
struct rb_report_leaf *rb_report_add_leaf(struct rb_report *report);
struct rb_report_gateway *rb_report_add_gateway(struct rb_report *report);
struct rb_report_interest *rb_report_add_interest(struct rb_report *report);
/** Counts `bytes` until the report's end. False (and `incomplete`): its budget refuses. */
bool rb_report_count(struct rb_report *report, size_t bytes);
/** Zeroed memory in the report's arena; NULL when refused. */
void *rb_report_take(struct rb_report *report, size_t bytes);
/** A copy in the arena; empty when refused. */
struct rb_slice rb_report_text(struct rb_report *report, struct rb_slice text);
