/* core.h - state that the connections of one shard share: limits, memory, timers, subscriptions,
 * and the calls to other shards. Uses no thread, clock or descriptor (docs/ARCHITECTURE.md). */
#pragma once

#include <stdint.h>

#include "auth/auth.h"
#include "base/chore.h"
#include "base/effect.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wheel.h"
#include "base/work.h"
#include "core/cut.h"
#include "core/loads.h"
#include "core/move.h"
#include "core/seams.h"
#include "core/settings.h"
#include "core/sublist/sublist.h"
#include "core/survey.h"
#include "core/top.h"
#include "ringbus/bounds.h"
#include "ringbus/buf.h"
#include "ringbus/env.h"
#include "ringbus/log.h"
#include "ringbus/metric.h"
#include "ringbus/transport.h"

/** Kinds of timers in the core's wheel; core->on_timer has a handler for each. */
enum {
    RB_TIMER_CONN = 1,
    RB_TIMER_WRITE,
    RB_TIMER_CONN_MOVES,
    RB_TIMER_RESPONSE,
    RB_TIMER_TRACE,
    RB_TIMER_LOG,
    RB_TIMER_ACCOUNTS,
    RB_TIMER_PACE,
    RB_TIMER_FEEDERS,
    RB_TIMER_HOLDS,
    RB_TIMER_CLUSTER,
    RB_TIMER_SYSTEM,
    RB_TIMER_REPLIES,
    RB_TIMER_LOGIN,
    RB_TIMER_MQTT,
    RB_TIMER_TUNNEL,
    RB_TIMER_SURVEY,
    RB_TIMER_BUFFERS,
    RB_TIMER_TRIM,
    RB_TIMER_THROTTLE,
    RB_TIMER_KINDS
};

#define RB_LISTENERS_MAX 16 /* of a server */
/** Packs a transport's listener number with the type of its connections, RB_TYPE_*. */
#define RB_LISTENER_TYPE(listener, type) ((uint64_t)(type) << 32 | (listener))

/** Messages and bytes, of headers and payload, in both directions. */
struct rb_traffic {
    struct rb_counter in_msgs, in_bytes, out_msgs, out_bytes;
};

/** Single-writer counters of one shard; any thread may read. */
struct rb_core_stats {
    struct rb_counter conns, conns_total, subs, in_msgs, in_bytes, out_msgs, out_bytes;
    struct rb_counter slow_consumers, stale_conns, queue_dropped, mail_dropped;
    struct rb_counter mail_records, mail_wakeups; /* taken from other shards; sent to them */
    struct rb_counter stalled; /* times that a connection had to wait at a gate */
    struct rb_traffic routes; /* the part of other servers; the counters above count clients only */
    struct rb_traffic leafs, gateways;
    struct rb_counter slow_routes, stale_routes, slow_leafs, stale_leafs;
    struct rb_counter slow_gateways, stale_gateways;
    struct rb_counter broken_frames; /* of other servers: each has ended its connection */
    struct rb_counter mapping_dropped, responses_dropped, auth_failed, unpinned_logins, tls_failed;
    struct rb_move_stats moves[RB_MOVE_KINDS];
    struct rb_histogram turn_ns; /* one turn's work, waiting not counted */
    /** From the turn that parsed a message to the end of the send that carried it. */
    struct rb_histogram delivery_ns;
    struct rb_histogram pending_bytes; /* of a connection when a send begins */
};

/* Bytes that several receivers of one message share, a block per kind of sid (client/write_msg.c). */
#define RB_CORE_SHARED_BLOCKS 8

/** A walk through connections and subscriptions in slices (visit.h). */
struct rb_visit {
    struct rb_list link;  /* of core->visits */
    struct rb_list *next; /* of core->conns: the next connection */
    struct rb_sub **subs; /* of one connection; removed ones have no connection */
    uint32_t sub_count, sub_at;
};

/**
 * A change to new settings, in slices (client/setup.c): first everything that new connections use, at once;
 * then the imports and mappings of each account; then each old connection is validated by them. The
 * old settings live until the end.
 */
struct rb_reload {
    struct rb_chore chore;
    const struct rb_core_settings *before; /* NULL: none is under way */
    uint32_t account_at;                   /* in core->accounts */
    struct rb_settling *settling;          /* of that account */
    struct rb_list *conn_at;               /* in core->conns: the next to be validated */
    uint8_t round; /* connections with another round are still to be validated */
    enum rb_err err;
    void (*done)(void *ctx, enum rb_err err);
    void *ctx;
};

/** A new policy for one account, or its end. */
struct rb_account_update {
    const struct rb_policy *policy; /* NULL: the account is removed */
    uint32_t index;                 /* in `policy` */
    uint32_t id;
};

enum rb_pressure : uint8_t;

/** The buffers of a shard's connections (conn/buffers.h). */
struct rb_buffers {
    uint32_t grain_bytes; /* of a connection's traffic, after which its socket is measured */
    uint32_t watched_count;
    uint64_t other_bytes;     /* outside `bufs`: in the kernel, and unfinished MQTT packets */
    uint64_t uncharged_bytes; /* of sockets, for which the budget has no room */
    uint64_t ample_bytes;     /* with so much free in the pool there is no pressure; 0: no pool */
    struct rb_list watched, due; /* the pass takes them from `due` */
    struct rb_timer timer;
    struct rb_chore pass;
    enum rb_pressure pressure;    /* for which the timer is set */
    uint64_t weight, freed_bytes; /* of this pass: the highest; by those that it has closed */
    uint64_t waiting_bytes;       /* of this pass: input that waits only for the shard */
    uint64_t waiting_bytes_max;   /* of this pass: so much of that weighs nothing */
    uint64_t closing_weight;      /* of this pass; UINT64_MAX: it closes none */
    struct rb_bufpool link_bufs;  /* of vital links: `bufs`, and beyond those `link_budget` */
    struct rb_budget link_budget;
};

struct rb_core {
    struct rb_core_options options;          /* a copy of the settings' */
    const struct rb_core_settings *settings; /* holds a count */
    struct rb_core_shards shards;
    struct rb_core_cluster cluster;
    struct rb_core_leafs leafs;
    struct rb_core_gateways gateways;
    struct rb_core_mqtt mqtt;
    struct rb_core_hooks hooks;
    struct rb_transport *transport;
    struct rb_work *work;
    struct rb_auth_hook *auth_hook; /* an embedding program's; NULL: none */
    /* What only one room uses is in its state.h. */
    struct rb_account_room *account_room;
    struct rb_conn_room *conn_room;
    struct rb_deliver_room *deliver_room;
    struct rb_client_room *client_room;
    struct rb_env *env;
    struct rb_log *log;
    struct rb_budget *budget;
    struct rb_bufpool bufs;
    struct rb_pool conn_pool, sub_pool, seg_pool, leaf_entry_pool;
    struct rb_account **accounts; /* by rb_account_slot(); NULL: never used on this shard */
    uint32_t account_cap;
    struct rb_account_table *account_table; /* of the node */
    struct rb_core_bindings {               /* account/bindings.h */
        struct rb_bindings *list;           /* holds a count; NULL: empty */
        uint32_t changes;
        bool edge;      /* some configuration since the start had may_be_edge */
        bool hub_names; /* JetStream names are a hub's */
        bool wakes;     /* this shard has made a change, for which all need a turn */
    } bindings;
    struct rb_cut cut;
    struct rb_interest_user interest;
    /** [RB_LISTENERS_MAX] RB_LISTENER_TYPE(); 0: unused. Shared by the shards. */
    const _Atomic uint64_t *listener_types;
    /** Passes a request through a service import; given at the start (deliver/service.h). */
    bool (*take_request)(struct rb_account *account, void *import, const struct rb_msg *msg);
    /** Of other servers, whose answers are measured (latency_remote.c); NULL: there were none. */
    struct rb_far_requests *far_requests;
    _Atomic uint64_t *tls_rate; /* handshakes of this second, shared by the node's shards */
    bool lame_duck;
    /** Leaf nodes or gateways may want a message, or a reply is mapped (deliver/way.h). */
    bool beyond_cluster;
    struct rb_wheel wheel;
    /** The owner of each kind sets its handler at the start. */
    void (*on_timer[RB_TIMER_KINDS])(struct rb_core *core, struct rb_timer *timer);
    struct rb_effects effects;
    struct rb_chores chores; /* long work, in slices */
    struct rb_laps laps;     /* of this turn */
    struct rb_list visits;   /* struct rb_visit (visit.h) */
    struct rb_reload reload;
    uint32_t change_count;    /* of reloads and updates of accounts that have begun */
    struct rb_chore check;    /* asks new permissions about subscriptions of `checking` */
    uint32_t login_job_count; /* verdicts that other threads still have to return */
    struct rb_list conns;     /* every connection */
    struct rb_list stalled;   /* waiting for room towards other shards */
    struct rb_list checking;  /* with unchecked subscriptions */
    struct rb_gates *gates;   /* of the node; NULL: clients are never held back */
    struct rb_buffers buffers;
    struct rb_buf *shared_blocks[RB_CORE_SHARED_BLOCKS];
    /** The RECEIVED that is being parsed, if its bytes may be kept (transport.h, rule 8). */
    const struct rb_event *keepable;
    uint32_t large_count;        /* payloads that went on by reference; wraps around */
    _Atomic uint64_t *next_cid;  /* shared by the node's shards */
    _Atomic int64_t *conn_count; /* same */
    uint32_t unclosed_count;     /* sockets and lookups of names that have not ended */
    bool exits; /* the process is about to end, so ended connections keep their subscriptions */
    const struct rb_descriptors *descriptors; /* the node's; may be NULL */
    struct rb_loads *loads;   /* the node's; NULL: work is dealt out in turn, and stays */
    struct rb_survey *survey; /* NULL: none is under way */
    uint64_t now_ns;          /* of this turn */
    /** Functions still to be called by deliveries under way, innermost first. */
    struct rb_internal_calls *internal_calls;
    uint32_t turn; /* number of this turn */
    /** Messages to clients in this turn: with many, a publisher waits for the next turn. */
    uint32_t delivered;
    uint32_t publish_weight; /* a message to a stream counts as so many of them */
    uint32_t shared_bytes;   /* bytes made for fan-outs in this turn: limits publishers, too */
    uint32_t mail_from;      /* the shard whose mail is being taken; else this one */
    bool mail_tight;         /* nearly all blocks to another shard are out: stop reading */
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

#define RB_TURN_DELIVERIES 65536 /* of `delivered`: a few ms */
#define RB_TURN_SENDS 256        /* likewise (conn/conn.c, invariant 6) */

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
/** False for a lone shard without routes and gateways: nobody would read its part of a table. */
static inline bool rb_core_shares_interest(const struct rb_core *core)
{
    return core->options.shard_count > 1 || core->settings->cluster != NULL ||
           core->settings->gateway != NULL;
}
/** Sets interest_behind. */
static inline void rb_core_hold_interest(struct rb_core *core)
{
    if (core->interest_behind == 0) {
        core->interest_behind = ++core->interest_times;
    }
}
/** Frees the blocks kept for the next fan-out. */
void rb_core_drop_shared_blocks(struct rb_core *core);
