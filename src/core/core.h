/* core.h - state that the connections of one shard share: limits, memory, timers, subscriptions,
 * and the calls to other shards. Uses no thread, clock or descriptor (docs/ARCHITECTURE.md). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "auth/auth.h"
#include "auth/policy.h"
#include "base/chore.h"
#include "base/effect.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "base/work.h"
#include "core/sublist/sublist.h"
#include "core/top.h"
#include "proto/connect.h"
#include "proto/header.h"
#include "ringbus/bounds.h"
#include "ringbus/buf.h"
#include "ringbus/env.h"
#include "ringbus/log.h"
#include "ringbus/metric.h"
#include "ringbus/transport.h"

struct rb_account;
struct rb_cluster_options;
struct rb_config_lists;
struct rb_conn;
struct rb_far_requests;
struct rb_gates;
struct rb_replication;
struct rb_replication_user;
struct rb_perms;
struct rb_special_run;
struct rb_trace;
struct rb_traces;

enum {
    /**
     * An answer to a subject that the requestor chose: it came through a service import, or only
     * allow_responses permits it.
     */
    RB_MSG_ANSWER = 1,
    RB_MSG_JS_REPLY = 2, /* an import replaced its reply subject, which was one of JetStream's */
    /** Only for the queue groups sent along: plain subscribers have the message. */
    RB_MSG_QUEUES_ONLY = 4,
    RB_MSG_ROUTED = 8, /* came from another server */
};

/** One message on its way. Slices are borrowed for the call. */
struct rb_msg {
    struct rb_slice subject, reply, payload; /* payload: headers, then body */
    uint32_t header_len;
    uint8_t hop_count;    /* times a queue message was passed on */
    uint8_t import_count; /* service imports passed so far, so that a cycle ends */
    union {
        uint8_t far_shard;
        uint8_t peer; /* RB_MSG_ROUTED: the sending server */
    };
    uint8_t flags;        /* RB_MSG_* */
    struct rb_buf *buf;   /* owner of the payload's bytes, or NULL */
    struct rb_conn *from; /* the client of this shard that published it, or NULL */
    uint64_t far_cid;     /* the publishing client, on shard `far_shard`; 0: none */
    union {
        uint64_t silent_cid; /* the publisher, if it set echo to false; else 0 */
        uint64_t route_cid;  /* RB_MSG_ROUTED: the route that brought it; 0: unknown */
    };
    /** Monotonic, of the publishing shard's turn: for the delivery histogram. */
    uint64_t published_ns;
    /**
     * Client info as JSON: of a responder, in an answer to "_R_." with latency measured, and of the
     * client of a "$JS." request.
     */
    struct rb_slice sender;
    /** The subject that subscribers are shown; empty: `subject` (rb_account_deliver). */
    struct rb_slice shown;
    struct rb_trace *trace; /* NULL: not traced (trace.h) */
};
/* Every publish clears one. From 144 bytes on, GCC clears with an instruction that takes a fifth of
 * the publish. */
_Static_assert(sizeof(struct rb_msg) <= 136, "keep it small");

#define RB_TRACE_LEVELS 8
/** Sent with a traced message to another shard, and returned with that shard's report. */
struct rb_trace_tag {
    uint32_t id;      /* of the publisher's shard; 0: none */
    uint16_t account; /* id, in which it was published */
    uint8_t shard;    /* the publisher's */
    uint8_t level : 7, only : 1;
};

/** A finished trace, as pieces of JSON. */
struct rb_trace_document {
    struct rb_account *account; /* in which it is published */
    struct rb_slice destination;
    enum rb_encoding encoding;
    uint32_t hops;           /* other servers that it was sent to */
    struct rb_slice request; /* an object */
    struct rb_slice ingress; /* an object, not closed */
    struct rb_slice error;   /* of ingress, a string; empty: none */
    struct rb_slice events;  /* further objects with commas between; empty: none */
};

/** How the core reaches the other shards of its node. `account` is an account's id. */
struct rb_core_peers {
    /** Sends `msg` to `shard`, with the queue groups in which the shard must choose a member. */
    void (*msg)(void *ctx, uint32_t shard, uint32_t account, const struct rb_msg *msg,
                const struct rb_slice *queues, uint32_t queue_count);
    /**
     * Tells every other shard the interest of `dest`, which is this shard or a peer whose route it
     * has; weight 0: none.
     */
    void (*interest)(void *ctx, uint32_t account, struct rb_slice subject, struct rb_slice queue,
                     uint32_t dest, uint32_t weight);
    /** As msg, with the tag for the shard's report. False: not sent. */
    bool (*traced)(void *ctx, uint32_t shard, uint32_t account, const struct rb_msg *msg,
                   const struct rb_slice *queues, uint32_t queue_count,
                   const struct rb_trace_tag *tag);
    /**
     * Sends `msg` to shard `to`, which has the routes to `peers` for this account and calls
     * cluster.mailed. False: not sent.
     */
    bool (*to_peers)(void *ctx, uint32_t to, uint64_t peers, uint32_t account,
                     const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count);
    /**
     * Sends a report to the shard that `tag` names, which may be this one. `events`: see
     * rb_trace_document.
     */
    void (*report)(void *ctx, const struct rb_trace_tag *tag, uint32_t sent_on, uint32_t left_out,
                   struct rb_slice events);
    /**
     * Sends another server's frame to the shard that it is for, which calls cluster.frame. `mark`
     * is the cluster's. False: not sent.
     */
    bool (*frame)(void *ctx, uint32_t to, struct rb_slice mark, struct rb_slice body);
    void *ctx;
};

#define RB_PEER_NAME_MAX 256
/** Another server, as a trace describes it. */
struct rb_peer_about {
    char name[RB_PEER_NAME_MAX];
    uint64_t cid; /* of the route that the message would take */
    bool traces;  /* the server reports traces itself */
};

/**
 * How the core reaches the other servers of its cluster, its peers. Zeroed: there is no cluster.
 */
struct rb_core_cluster {
    /** Connected peers: others get nothing, even if the sublists still have their interest. */
    uint64_t live;
    char node_hash[9]; /* of this server (proto/node_hash.h) */
    uint64_t told;     /* `live` when hooks.peers was called last */
    /**
     * Sends `msg` to a set of peers, with the queue groups in which each must choose a member.
     * False: sent to none.
     */
    bool (*msg)(void *ctx, uint64_t peers, struct rb_account *account, const struct rb_msg *msg,
                const struct rb_slice *queues, uint32_t queue_count);
    /** As msg, for what another shard has passed to this one (rb_core_peers.to_peers). */
    void (*mailed)(void *ctx, uint64_t peers, struct rb_account *account, const struct rb_msg *msg,
                   const struct rb_slice *queues, uint32_t queue_count);
    /** Describes a peer. False: the peer is gone. */
    bool (*about)(void *ctx, uint32_t peer, const struct rb_account *account,
                  struct rb_peer_about *ret_about);
    /** Takes a connection to the route port. */
    void (*accept)(void *ctx, const struct rb_event *event);
    /**
     * Tells peers that the server entered lame duck mode and will close its clients: they take
     * queue groups over.
     */
    void (*lame_duck)(void *ctx);
    void (*relieve)(void *ctx);
    /**
     * Takes a finished job of kind RB_JOB_CLUSTER, or a timer of kind RB_TIMER_CLUSTER or _LANE
     * that fired.
     */
    void (*job)(struct rb_job *job);
    void (*timer)(struct rb_timer *timer);
    /**
     * The node's interest in `subject` may have changed, on this shard or another; NULL: this shard
     * tells no peer.
     */
    void (*interest)(void *ctx, struct rb_account *account, struct rb_slice subject,
                     struct rb_slice queue);
    /**
     * Lets `user` exchange frames with other servers (core/replication.h). Call for all shards of the
     * node before its listener is bound, or for none: INFO says whether a server takes frames.
     * NULL: there is no user yet, or it ends, and hears of nothing any more. *ret_replication works as
     * long as the cluster, and refuses frames while there is no user; NULL: not wanted.
     */
    void (*replicate)(void *ctx, const struct rb_replication_user *user,
                      struct rb_replication *ret_replication);
    /** Takes a frame that arrived on another shard (rb_core_peers.frame). */
    void (*frame)(void *ctx, struct rb_slice mark, struct rb_slice body);
    void *ctx;
};

/**
 * Calls from the core to its owner; any may be NULL. Called inside a step: do not call back into
 * the connection.
 */
struct rb_core_hooks {
    void (*conn_up)(void *ctx, struct rb_conn *conn);   /* bound to its account */
    void (*conn_down)(void *ctx, struct rb_conn *conn); /* of every connection that was up, once */
    void (*auth_failed)(void *ctx, struct rb_conn *conn);
    /** Exists on this shard from here on. */
    void (*account_up)(void *ctx, struct rb_account *account);
    /** Has the imports and mappings of new settings. */
    void (*account_settled)(void *ctx, struct rb_account *account);
    void (*conn_ended)(
        void *ctx, struct rb_conn *conn); /* every connection, up or not: for /connz?state=closed */
    void (*timer)(void *ctx, struct rb_timer *timer); /* a timer of kind RB_TIMER_HOOK fired */
    /**
     * Interest in `subject` was added or removed, on this shard or another, in an account with
     * watch_interest. The slice is valid until the next call on the account.
     */
    void (*interest)(void *ctx, struct rb_account *account, struct rb_slice subject);
    void (*traced)(void *ctx, const struct rb_trace_document *document); /* to be published */
    void (*peers)(void *ctx);                                            /* cluster.live changed */
    void *ctx;
};

/** Kinds of timers in the core's wheel. */
enum {
    RB_TIMER_CONN = 1,
    RB_TIMER_WRITE,
    RB_TIMER_RESPONSE,
    RB_TIMER_TRACE,
    RB_TIMER_LOG,
    RB_TIMER_PACE,
    RB_TIMER_CLUSTER,
    RB_TIMER_LANE,
    RB_TIMER_HOOK
};

/** Of an account, shared by the node's shards. */
struct rb_account_shared {
    _Atomic int64_t conns, subs, leafnodes;
    /** Connections on other servers of the cluster, and the number of servers with some. */
    _Atomic int64_t far_conns, far_servers;
    _Atomic bool changed; /* shard 0 was asked to tell other servers of `conns` */
    /** Parts of the shards; grows only, until the node ends (rb_account_sum). */
    _Atomic(struct rb_account *) parts;
};
#define RB_ACCOUNTS_MAX 65536 /* ids; beyond it a configuration is refused */
#define RB_ACCOUNT_BLOCK 256
/**
 * Counters by id; blocks are added by the node before an id is used, never taken away while it
 * runs.
 */
struct rb_account_table {
    _Atomic(struct rb_account_shared *) blocks[RB_ACCOUNTS_MAX / RB_ACCOUNT_BLOCK];
};

#define RB_LISTENERS_MAX 16 /* of a server */
/** Packs a transport's listener number with the type of its connections, RB_TYPE_*. */
#define RB_LISTENER_TYPE(listener, type) ((uint64_t)(type) << 32 | (listener))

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
    struct rb_info ws_info; /* the same for the websocket listener */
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
    /** cluster/options.h, in the policy's arena; NULL: there is no cluster. */
    const struct rb_cluster_options *cluster;
    struct rb_tls_context *route_accept, *route_dial; /* hold counts; NULL: routes are plain */
    struct rb_slice route_host;                       /* address told to other servers */
    uint16_t route_port;
    /** Addresses told to clients of other servers. */
    struct rb_advertised client_advertised, ws_advertised;
    struct rb_arena *arena;
};
void rb_core_settings_release(
    const struct rb_core_settings *settings); /* NULL is allowed; any thread */

/** Messages and bytes, of headers and payload, in both directions. */
struct rb_traffic {
    struct rb_counter in_msgs, in_bytes, out_msgs, out_bytes;
};

/** Single-writer counters of one shard; any thread may read. */
struct rb_core_stats {
    struct rb_counter conns, conns_total, subs, in_msgs, in_bytes, out_msgs, out_bytes;
    struct rb_counter slow_consumers, stale_conns, queue_dropped, mail_dropped;
    struct rb_counter stalled; /* times that a connection had to wait at a gate */
    struct rb_traffic routes; /* the part of other servers; the counters above count clients only */
    struct rb_counter slow_routes, stale_routes;
    struct rb_counter broken_frames; /* of other servers: each has ended its connection */
    struct rb_counter mapping_dropped, responses_dropped, auth_failed, tls_failed;
    struct rb_histogram turn_ns; /* one turn's work, waiting not counted */
    /** From the turn that parsed a message to the end of the send that carried it. */
    struct rb_histogram delivery_ns;
    struct rb_histogram pending_bytes; /* of a connection when a send begins */
};

/** A piece of output: bytes of a counted block. */
struct rb_seg {
    struct rb_seg *next;
    struct rb_buf *buf;
    uint32_t offset, len;
    bool own; /* only this segment refers to buf: more may be appended to it */
};

#define RB_SUB_SID_INLINE 13
enum {
    RB_SUB_SHADOW =
        1, /* a struct rb_shadow: stands in the exporting account for an importer's subscription */
    RB_SUB_SPECIAL = 2,  /* a struct rb_special: no connection, a function of the server */
    RB_SUB_FILTER = 4,   /* a deny overlaps: ask the permissions for each message */
    RB_SUB_SHADOWED = 8, /* has shadows (account.c) */
    RB_SUB_DONE = 16,    /* reached its maximum; removed at the end of the delivery under way */
    RB_SUB_MARK = 32,    /* as conn->mark, when the permissions were asked since the last reload */
};
/** One subscription. */
struct rb_sub {
    struct rb_sub_ref ref;
    struct rb_conn *conn;
    struct rb_sub *next_done; /* next subscription that reached its max in this delivery */
    uint64_t delivered;
    uint64_t max; /* 0: no limit */
    uint16_t sid_len;
    uint8_t flags;
    uint8_t sid[RB_SUB_SID_INLINE]; /* longer ones: allocated bigger */
};

/** Takes a message in place of a connection. True: counts as delivered. */
typedef bool (*rb_special_take)(struct rb_account *account, void *ctx, const struct rb_msg *msg);
/**
 * A subscription of the server itself. Called after the clients' subscriptions got the message.
 */
struct rb_special {
    struct rb_sub sub;
    rb_special_take take;
    void *ctx;
    struct rb_slice queue; /* group of which it is a member; empty: plain */
    bool local; /* taken on the publishing shard only and not told to others: every shard has one */
    bool traces;  /* takes messages that are only traced, too */
    bool imports; /* stands in a struct rb_importer */
};
/** A special with `imports`: also receives the messages that the account imports. */
struct rb_importer {
    struct rb_special special;
    struct rb_list link; /* of account->importers */
};

/* Bytes that several receivers of one message share, a block per kind of sid (deliver.c). */
#define RB_CORE_RUNS 8

/** A walk through connections and subscriptions in slices (visit.h). */
struct rb_visit {
    struct rb_list link;  /* of core->visits */
    struct rb_list *next; /* of core->conns: the next connection */
    struct rb_sub **subs; /* of one connection; removed ones have no connection */
    uint32_t sub_count, sub_at;
};

/**
 * A change to new settings, in slices (conn.c): first everything that new connections use, at once;
 * then the imports and mappings of each account; then each old connection is judged by them. The
 * old settings live until the end.
 */
struct rb_turnover {
    struct rb_chore chore;
    const struct rb_core_settings *before; /* NULL: none is under way */
    uint32_t account_at;                   /* in core->accounts */
    struct rb_settling *settling;          /* of that account */
    struct rb_list *conn_at;               /* in core->conns: the next to be judged */
    uint8_t round; /* connections with another round are still to be judged */
    enum rb_err err;
    void (*done)(void *ctx, enum rb_err err);
    void *ctx;
};

struct rb_core {
    struct rb_core_options options;          /* a copy of the settings' */
    const struct rb_core_settings *settings; /* holds a count */
    struct rb_core_peers peers;
    struct rb_core_cluster cluster;
    struct rb_core_hooks hooks;
    struct rb_transport *transport;
    struct rb_work *work;
    struct rb_auth_hook *auth_hook;  /* an embedding program's; NULL: none */
    struct rb_ws_deflater *deflater; /* made on first use */
    struct rb_s2_packer *packer;     /* likewise */
    struct rb_env *env;
    struct rb_log *log;
    struct rb_budget *budget;
    struct rb_bufpool bufs;
    struct rb_pool conn_pool, sub_pool, seg_pool;
    struct rb_account **accounts; /* by id; NULL: not on this shard yet */
    uint32_t account_cap;
    struct rb_account_table *account_table;
    /** [RB_LISTENERS_MAX] RB_LISTENER_TYPE(); 0: unused. Shared by the shards. */
    const _Atomic uint64_t *listener_types;
    struct rb_list responses; /* awaited answers to service imports (service.c) */
    struct rb_map response_map;
    char reply_token[6]; /* this shard's part of "_R_.<6>.<6>" */
    /** Of other servers, whose answers are measured (latency_remote.c); NULL: there were none. */
    struct rb_far_requests *far_requests;
    /** Traces that wait for other shards (trace.c); NULL: there were none. */
    struct rb_traces *traces;
    uint8_t *scratch,
        *join; /* for decrypting and for joining output; NULL until a connection has TLS */
    _Atomic uint64_t *tls_rate; /* handshakes of this second, shared by the node's shards */
    struct rb_map perms_map;    /* compiled permissions by their source (login.c) */
    bool lame_duck;
    struct rb_wheel wheel;
    struct rb_effects effects;
    struct rb_chores chores;  /* long work, in slices */
    struct rb_laps laps;      /* of this turn */
    struct rb_list visits;    /* struct rb_visit (visit.h) */
    struct rb_sub *kept_subs; /* removed during a visit */
    struct rb_chore free_kept;
    struct rb_visit tell_visit; /* sends a new INFO to each client */
    struct rb_chore tell;
    struct rb_turnover turnover;
    struct rb_visit shed_visit; /* ends connections beyond the limit: orders.c */
    struct rb_chore shed;
    int64_t shed_limit;
    uint64_t shed_skip;
    struct rb_visit end_visit; /* ends all connections when the server stops: orders.c */
    struct rb_chore end;
    struct rb_chore shed_accounts; /* the same for accounts with a limit */
    uint32_t shed_account_at;
    struct rb_chore leave;      /* withdraws subscriptions of `leaving` */
    struct rb_chore check;      /* asks new permissions about subscriptions of `checking` */
    struct rb_list conns;       /* every connection */
    struct rb_list stalled;     /* waiting for room towards other shards */
    struct rb_list behind;      /* with many SUB or UNSUB, until interest_behind ends */
    struct rb_list leaving;     /* ended, with subscriptions still to be withdrawn */
    struct rb_list checking;    /* with unchecked subscriptions */
    struct rb_list gated;       /* waiting for a gate to open */
    struct rb_gates *gates;     /* of the node; NULL: clients are never held back */
    struct rb_timer pace_timer; /* armed while one of `gated` is only paced (stall.h) */
    /* of the node, by shard: it does not sleep before this time; NULL: shards always may */
    _Atomic uint64_t *poll_until_ns;
    uint32_t openings; /* of gates, when `gated` was looked at */
    struct rb_buf *runs[RB_CORE_RUNS];
    /** The RECEIVED that is being parsed, if its bytes may be kept (transport.h, rule 8). */
    const struct rb_event *keepable;
    uint32_t large_count;           /* payloads that went on by reference; wraps around */
    struct rb_match_hint mail_hint; /* where the last message of another shard was matched */
    struct rb_sub *subs_done;       /* to be removed after the delivery under way */
    _Atomic uint64_t *next_cid;     /* shared by the node's shards */
    _Atomic int64_t *conn_count;    /* same */
    uint64_t now_ns;                /* of this turn */
    /** Until when each destination's part in RB_REFUSING_QUEUE counts: one that hangs never ends it. */
    uint64_t refuses_until_ns[RB_DESTS_MAX];
    /** Functions still to be called by deliveries under way, innermost first. */
    struct rb_special_run *special_runs;
    uint32_t turn; /* number of this turn */
    /** Messages to clients in this turn: with many, a publisher waits for the next turn. */
    uint32_t delivered;
    uint32_t postponed_count; /* sends that the last turn left for later */
    uint32_t run_bytes;       /* bytes made for fan-outs in this turn: limits publishers, too */
    bool mail_tight;          /* a ring to another shard is nearly full: stop reading */
    /**
     * Another shard has interest records to take: clients that change more interest wait. 0: none;
     * else a number for each such time.
     */
    uint64_t interest_behind;
    uint64_t interest_times;
    uint64_t large_bytes;                       /* see RB_UNKNOWN_LARGE_MAX */
    struct rb_log_limit err_limit, login_limit; /* ask rb_core_may_log */
    struct rb_timer log_timer; /* armed while lines were left out and not reported */
    struct rb_top top;         /* sampled publishes */
    uint32_t changes;          /* SUB and UNSUB of this turn */
    struct rb_core_stats stats;
};

#define RB_CORE_SCRATCH (32 * 1024)
#define RB_CORE_JOIN (16 * 1024)

/**
 * Initializes `core`, which is zeroed except for the shard index in options, settings, peers,
 * hooks, transport, work, env, log, budget, next_cid, conn_count, account_table, gates. Takes over
 * the count on `settings`.
 */
RB_MUST_CHECK enum rb_err rb_core_init(struct rb_core *core);
/**
 * Begins to replace the settings; takes the count on the new ones. New connections use them at
 * once; accounts and old connections follow in slices, then `done` is called. RB_ERR_MEMORY: some
 * imports are missing. One change at a time.
 */
void rb_core_apply_begin(struct rb_core *core, const struct rb_core_settings *settings,
                         void (*done)(void *ctx, enum rb_err err), void *ctx);
/** Finishes a change of settings at once. Harmless when none is under way. */
void rb_core_apply_finish(struct rb_core *core);
/**
 * True if a line about a client may be printed: some per second, so that clients cannot fill the
 * log. Lines left out are counted, and the log says how many. `limit`: err_limit, or login_limit
 * for refused logins.
 */
bool rb_core_may_log(struct rb_core *core, struct rb_log_limit *limit);
/** Logs how many lines were left out, if any. */
void rb_core_say_skipped(struct rb_core *core);
/** Returns the type (RB_TYPE_*) of the connections of `listener`. */
uint32_t rb_core_listener_type(const struct rb_core *core, uint32_t listener);
/** Sets interest_behind. */
static inline void rb_core_hold_interest(struct rb_core *core)
{
    if (core->interest_behind == 0) {
        core->interest_behind = ++core->interest_times;
    }
}
/** False: more TLS handshakes this second than connection_rate_limit allows. */
bool rb_core_tls_rate_pass(struct rb_core *core);
/** Frees the blocks kept for the next fan-out. */
void rb_core_drop_runs(struct rb_core *core);
/** Asserts that every connection, subscription and block was given back. */
void rb_core_deinit(struct rb_core *core);
