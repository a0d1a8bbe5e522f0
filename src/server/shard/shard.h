/* shard.h - one reactor: connections, subscriptions and mail of one core. The turn: poll, mail,
 * step, flush. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#include "core/core.h"
#include "jwt/callout.h"
#include "ringbus/env.h"
#include "ringbus/log.h"
#include "ringbus/metric.h"
#include "ringbus/transport.h"
#include "server/config/config.h"
#include "server/shard/conn_moves.h"
#include "server/shard/mailbox.h"
#include "server/shard/system.h"

#define RB_RUNTIME "c23" /* "go" of INFO and /varz */

struct rb_auth_hook;
struct rb_closed;
struct rb_cluster;
struct rb_events;
struct rb_gates;
struct rb_gateway_table;
struct rb_gateways;
struct rb_jetstream;
struct rb_jetstream_part;
struct rb_leaf_table;
struct rb_leafs;
struct rb_members;
struct rb_node;
struct rb_services;
struct rb_shard;

/**
 * Data that all shards of a node read, and the few numbers they share. Written before the shards
 * start.
 */
struct rb_node_shared {
    struct rb_node *node; /* NULL: shards without one (the simulator) */
    const struct rb_system_hooks *system;
    /** Wakes a shard from any thread; NULL: no shard sleeps. */
    void (*wake)(void *ctx, uint32_t shard);
    void *wake_ctx;
    /** The configuration at start: read while shards are made, never later. */
    const struct rb_config *config;
    _Atomic bool acks_name_domain; /* the feature flag in force */
    struct rb_log *log;
    struct rb_mail *mail;
    struct rb_work *work;
    struct rb_auth_hook *auth_hook;    /* NULL: none */
    struct rb_core_settings *settings; /* at start */
    struct rb_account_table *accounts;
    struct rb_loads *loads;                 /* NULL: there is one shard, or no balance_shards */
    struct rb_gates *gates;                 /* NULL: clients are never held back */
    struct rb_members *members;             /* NULL: there is no cluster */
    struct rb_gateway_table *gateway_table; /* NULL: there is no gateway block */
    struct rb_leaf_table *leaf_table;       /* NULL only where no settings have leaf nodes */
    uint32_t shard_count;
    struct rb_server_keys keys;
    char server_id[64];
    char server_name[256];
    uint64_t start_wall_ns;
    _Atomic uint32_t port, ws_port, leaf_port, gateway_port; /* bound; 0 before */
    _Atomic uint64_t next_cid;
    _Atomic int64_t conn_count;         /* open client connections of the node */
    bool exits;                         /* as in rb_node_options */
    struct rb_descriptors *descriptors; /* may be NULL */
    _Atomic uint64_t tls_rate;
    _Atomic uint64_t event_seq; /* number of events and answers of the system account */
    _Atomic(const struct rb_core_stats *) stats[RB_SHARDS_MAX];
    struct rb_jetstream *jetstream;    /* NULL: it is off */
    _Atomic uint32_t mqtts;            /* shards whose MQTT sessions are not saved yet at a stop */
    _Atomic uint32_t jetstreams;       /* shards whose JetStream is not closed yet */
    _Atomic uint64_t jetstreams_by_ns; /* until then a part that still closes is waited for */
    /** NULL (simulator): requests that need the whole node are refused. */
    struct rb_services *services;
    uint32_t core_count;
    _Atomic uint64_t listener_types[RB_LISTENERS_MAX]; /* RB_LISTENER_TYPE() */
    struct rb_conn_moves conn_moves;
    /** 1: close everything; set by any thread, then every shard is woken. */
    _Atomic uint32_t stopping;
};

/**
 * A function to run on a shard's thread between two turns. The poster must not free its memory
 * before `run`, which may.
 */
struct rb_task {
    struct rb_task *next;
    void (*run)(struct rb_shard *shard, struct rb_task *task);
};

struct rb_shard_options {
    uint32_t index;
    struct rb_node_shared *shared;
    struct rb_env *env;             /* must outlive the shard */
    struct rb_transport *transport; /* same */
    struct rb_budget *budget;       /* same */
    /**
     * Blocks of interest under way to one shard beyond which clients that add more wait; 0: the
     * default.
     */
    uint32_t interest_blocks;
};

[[nodiscard]] enum rb_err rb_shard_create(const struct rb_shard_options *options,
                                          struct rb_shard **ret_shard);
/**
 * Sets the JetStream of this shard; the caller keeps it, and it must outlive the shard's last turn.
 * Call before the first turn.
 */
void rb_shard_set_jetstream(struct rb_shard *shard, struct rb_jetstream_part *part);
struct rb_jetstream_part *rb_shard_jetstream(const struct rb_shard *shard); /* NULL: none */
/** Takes no tasks any more, and runs those that wait. Call after the shard stopped. */
void rb_shard_close(struct rb_shard *shard);
/** Call after the shard stopped (rb_shard_stopped). Asserts that every pool is full again. */
void rb_shard_destroy(struct rb_shard *shard);
/**
 * Posts a task; any thread. The caller wakes the shard. False when the shard has stopped: `run`
 * will not be called.
 */
bool rb_shard_post(struct rb_shard *shard, struct rb_task *task);
/**
 * Puts new settings in force (takes their count): for new connections at once, for accounts and old
 * connections in slices; then calls `done`. One shard of a node at a time. RB_ERR_MEMORY: some
 * imports are missing. In a task; all functions that follow run on the shard's thread.
 */
void rb_shard_apply(struct rb_shard *shard, const struct rb_core_settings *settings,
                    void (*done)(void *ctx, enum rb_err err), void *ctx);
/** The same for single accounts (rb_core_update_accounts). */
void rb_shard_update_accounts(struct rb_shard *shard, const struct rb_account_update *updates,
                              uint32_t count, void (*done)(void *ctx, enum rb_err err), void *ctx);
/**
 * Sends the mail written so far, and wakes sleeping shards. Each turn ends with this call. A task
 * calls it before it tells another thread of this shard's state.
 */
void rb_shard_publish_mail(struct rb_shard *shard);
/**
 * Binds a listener; on shard 0, before the first turn. `type`: of its connections, one of
 * RB_TYPE_*; `unix_path` NULL: TCP. *ret_addr is the address bound.
 */
[[nodiscard]] enum rb_err rb_shard_bind(struct rb_shard *shard, const struct rb_addr *addr,
                                        const char *unix_path, uint32_t type,
                                        struct rb_addr *ret_addr);
/** The same for the last listener of a type: it tells all shards the port, and they begin to dial. */
[[nodiscard]] enum rb_err rb_shard_listen(struct rb_shard *shard, const struct rb_addr *addr,
                                          const char *unix_path, uint32_t type,
                                          struct rb_addr *ret_addr);
/** True for a client that does not move, and could begin to. Cheap. */
bool rb_shard_conn_can_move(const struct rb_conn *conn);
/**
 * Queues a client for a move to shard `to`; call in a turn. The move may still be given up. If it is
 * not, `conn` is freed in a later turn. False: the client stays, and nothing is counted.
 */
bool rb_shard_move_conn(struct rb_shard *shard, struct rb_conn *conn, uint32_t to,
                        enum rb_move_reason reason);
/** True while clients wait to leave the shard, leave it or arrive. */
bool rb_shard_moves_conns(const struct rb_shard *shard);
/** Closes the listeners; connections stay. */
void rb_shard_unlisten(struct rb_shard *shard);
/** The same, but routes and gateways can still connect. */
void rb_shard_unlisten_clients(struct rb_shard *shard);
/**
 * Runs one turn. Waits at most `timeout_max_ns` (-1: until there is work, 0: not at all). True if
 * there was work.
 */
bool rb_shard_turn(struct rb_shard *shard, int64_t timeout_max_ns);
/** How long that turn would wait for an event or mail; -1, also as `max_ns`: without a limit. */
int64_t rb_shard_wait_ns(struct rb_shard *shard, int64_t max_ns);
/**
 * True if the shard saw `stopping`, JetStream is closed (or was given up: rb_shard_gave_up) and the
 * last connection has ended.
 */
bool rb_shard_stopped(const struct rb_shard *shard);
/**
 * True if JetStream did not close in time: its disk hangs. Neither JetStream nor the shard can be
 * freed.
 */
bool rb_shard_gave_up(const struct rb_shard *shard);
struct rb_events *rb_shard_events(const struct rb_shard *shard);
const struct rb_cluster *rb_shard_cluster(const struct rb_shard *shard);   /* NULL: there is none */
const struct rb_gateways *rb_shard_gateways(const struct rb_shard *shard); /* the same */
struct rb_leafs *rb_shard_leafs(const struct rb_shard *shard); /* NULL: there are none */
const struct rb_core_stats *rb_shard_stats(const struct rb_shard *shard);
/** For checkers in the same thread, and for tasks. */
struct rb_core *rb_shard_core(struct rb_shard *shard);
/** The last connections that ended. */
const struct rb_closed *rb_shard_closed(const struct rb_shard *shard);
/** Publishes an event in the system account. On shard 0. */
void rb_shard_announce(struct rb_shard *shard, enum rb_node_event event);
void rb_shard_advise(struct rb_shard *shard, const struct rb_node_advisory *advisory);
uint32_t rb_shard_index(const struct rb_shard *shard);
