/* node.h - one server: its shards, their threads, its settings. The process around it is in
 * start.h. */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"
#include "ringbus/transport.h"
#include "server/config/config.h"
#include "server/config/config_diff.h"
#include "server/shard/system.h"

struct rb_account_update;
struct rb_node;
struct rb_node_shared;
struct rb_auth_hook;
struct rb_budget;
struct rb_core_settings;
struct rb_core_stats;
struct rb_ocsp;
struct rb_pipe;
struct rb_task;

#define RB_NODE_ERROR_MAX RB_CONFIG_ERROR_MAX

/** Calls to the program around a node, or to an embedding one. Any may be NULL. */
struct rb_node_host {
    void *ctx;
    /**
     * Reads the configuration again; *ret_config is sealed. NULL: every reload must be given a
     * configuration.
     */
    enum rb_err (*load)(void *ctx, const struct rb_config *running, struct rb_config *ret_config,
                        char error[RB_CONFIG_ERROR_MAX]);
    /**
     * Makes the changes of a reload outside of the node that may fail; the last step that may.
     * After an error everything is as before.
     */
    enum rb_err (*prepare)(void *ctx, const struct rb_config *running,
                           const struct rb_config *wanted, const struct rb_config_changes *changes,
                           char error[RB_CONFIG_ERROR_MAX]);
    /** The reload is done: gives up resources that only the old configuration needed. */
    void (*applied)(void *ctx, const struct rb_config *before, const struct rb_config *now,
                    const struct rb_config_changes *changes);
    /**
     * Called in rb_node_open: the shards run, but clients cannot connect yet, which takes long when
     * JetStream has much to recover. An error ends the start.
     */
    enum rb_err (*up)(void *ctx, char error[RB_NODE_ERROR_MAX]);
    /** Called in rb_node_open, every few seconds of a long start; `text` says how far JetStream has come. */
    void (*progress)(void *ctx, const char *text);
    /**
     * The server has ended by itself (lame duck, a revoked certificate). Called once, on a thread of the node, which must
     * only pass the news on, not stop the node.
     */
    void (*ended)(void *ctx);
};

struct rb_progress;

struct rb_node_options {
    const struct rb_config *config;       /* sealed; copied */
    struct rb_log *log;                   /* must outlive the node */
    const struct rb_system_hooks *system; /* rb_system_account (server/system/events.h) */
    /** An embedding program's decision about clients; NULL: none. Must outlive the node. */
    struct rb_auth_hook *hook;
    bool exits;      /* the process ends with the node, so a stop frees no shard */
    bool in_process; /* rb_node_connect will be used; else shards pay nothing for it */
    /** Set to true to make rb_node_open give up soon; NULL: never. Must live until that returns. */
    const _Atomic bool *cancel;
    /** Says what rb_node_open does, and counts its work on the store; NULL: nobody asks. Must outlive the node. */
    struct rb_progress *steps;
    struct rb_node_host host;
};

/** The number of shards that a server with this configuration gets on this machine. */
uint32_t rb_node_shards_for(const struct rb_config *config);

/**
 * Makes the parts of a server that need no thread and no listener: it has its id, and its
 * certificates are read. On an error `error` has the reason, and nothing is left behind. Thread:
 * any.
 * Errors: RB_ERR_UNSUPPORTED, RB_ERR_MEMORY, RB_ERR_LIMIT, RB_ERR_INVALID (certificates).
 */
[[nodiscard]] enum rb_err rb_node_create(const struct rb_node_options *options,
                                         struct rb_node **ret_node, char error[RB_NODE_ERROR_MAX]);
/**
 * Starts threads and listeners. Returns when clients can connect or the start has failed; call
 * rb_node_stop afterwards in both cases.
 * Errors: RB_ERR_IN_USE, RB_ERR_ADDRESS, RB_ERR_UNSUPPORTED, RB_ERR_MEMORY, RB_ERR_LIMIT,
 * RB_ERR_CANCELED.
 */
[[nodiscard]] enum rb_err rb_node_open(struct rb_node *node, char error[RB_NODE_ERROR_MAX]);
/** Posts `task` to a shard and wakes it; false when the node stops or has ended. Thread: any. */
bool rb_node_post(struct rb_node *node, uint32_t shard, struct rb_task *task);

/**
 * Puts `wanted` (sealed, copied) in force, completely or not at all (docs/configuration.md).
 * Returns when every shard has it. On an error `error` has the reason. Thread: any but a shard's;
 * several wait for each other.
 * Errors: RB_ERR_UNSUPPORTED (a change that needs a restart), RB_ERR_INVALID (certificates),
 * RB_ERR_FULL (accounts), RB_ERR_MEMORY, RB_ERR_CANCELED (the node stops), and those of the host's
 * prepare().
 */
[[nodiscard]] enum rb_err rb_node_reload(struct rb_node *node, const struct rb_config *wanted,
                                         char error[RB_CONFIG_ERROR_MAX]);
/**
 * Waits for a reload that is under way and prevents others, so that the host can free what its
 * callbacks use.
 */
void rb_node_settle(struct rb_node *node);
/** Reloads with the configuration from the host's load(); logs a failure as nats-server does. */
[[nodiscard]] enum rb_err rb_node_reload_again(struct rb_node *node,
                                               char error[RB_CONFIG_ERROR_MAX]);

/**
 * Enters lame duck mode: the server accepts no new clients, tells the present ones and, after the
 * grace period, closes them one by one; then the node ends and tells its host. Returns at once.
 * False: the node is in that mode already, has ended, or cannot start a thread. Thread: any.
 */
bool rb_node_lame_duck(struct rb_node *node);
bool rb_node_in_lame_duck(struct rb_node *node);
/** True if clients can connect: after rb_node_open has done its work, and before lame duck mode. */
bool rb_node_accepting(struct rb_node *node);
/**
 * Waits until the node has ended (RB_OK) or for `timeout_ns` (-1: for ever). RB_ERR_TIMEOUT.
 * Thread: any but the node's.
 */
[[nodiscard]] enum rb_err rb_node_wait(struct rb_node *node, int64_t timeout_ns);

/**
 * Ends a client ("Kicked"), or asks it to connect to another server. Thread: any but a shard's.
 * Errors, with nats-server's words in `error`: RB_ERR_INVALID (no such client, or it cannot be
 * told), RB_ERR_CANCELED, RB_ERR_TIMEOUT, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_node_kick(struct rb_node *node, uint64_t cid,
                                       char error[RB_NODE_ERROR_MAX]);
[[nodiscard]] enum rb_err rb_node_send_away(struct rb_node *node, uint64_t cid,
                                            char error[RB_NODE_ERROR_MAX]);

/**
 * Makes a connection inside the process. RB_ERR_CANCELED: in lame duck mode, or ended. Other
 * errors: rb_driver_connect. Thread: any.
 */
[[nodiscard]] enum rb_err rb_node_connect(struct rb_node *node, struct rb_pipe **ret_pipe);

/** The addresses that the listeners are bound to; port 0: there is no such listener. */
struct rb_node_addrs {
    struct rb_addr client, ws, mqtt, route, leaf, gateway;
};
const struct rb_node_addrs *rb_node_addrs(const struct rb_node *node);
/**
 * Waits until clients are let in, but only during the first two seconds of a start: who has an answer
 * from the monitor can connect, unless there is much to recover. Any thread but a shard's.
 */
void rb_node_await_quick_start(struct rb_node *node);
struct rb_node_shared *rb_node_shared(struct rb_node *node);
struct rb_ocsp *rb_node_ocsp(const struct rb_node *node);
/**
 * Publishes `event` in the system account; returns when every shard has delivered it. Thread: any
 * but a shard's.
 */
void rb_node_announce(struct rb_node *node, enum rb_node_event event);
/**
 * The configuration in force, with a count of its own until rb_node_config_release.
 * *ret_load_wall_ns may be NULL. Thread: any.
 */
const struct rb_config *rb_node_config_hold(struct rb_node *node, uint64_t *ret_load_wall_ns);
void rb_node_config_release(const struct rb_config *config); /* NULL is allowed */
/**
 * Returns the shards' settings in force; give them back with rb_core_settings_release. Thread: any.
 */
const struct rb_core_settings *rb_node_settings_hold(struct rb_node *node);
/**
 * Gives accounts the policies of their JWTs, whose first account they are, or ends them. Returns when
 * every shard has done so and has told the others. Thread: any but a shard's.
 */
void rb_node_update_accounts(struct rb_node *node, struct rb_account_update *updates,
                             uint32_t count);
/**
 * Returns a policy with a count that has all accounts in use; its parts are their own policies, in
 * the same order. NULL: no memory. Thread: any. Only in operator mode.
 */
const struct rb_policy *rb_node_accounts_hold(struct rb_node *node);
/** Returns the number of accounts in use whose JWT gives them JetStream. Thread: any. */
uint32_t rb_node_resolved_with_jetstream(const struct rb_node *node);
/** Returns when each shard has taken what the others had sent before. Thread: any but a shard's. */
void rb_node_flush(struct rb_node *node);
/** The server's id ("N" and 55 base32 characters). */
struct rb_shortages *rb_node_shortages(struct rb_node *node);
const char *rb_node_id(const struct rb_node *node);
const char *rb_node_name(const struct rb_node *node);
/** The last hour of its streams and consumers (collect/trends.h), for any thread. */
struct rb_trends *rb_node_trends(struct rb_node *node);
/** The budget of the monitor's pages, for any thread. */
struct rb_budget *rb_node_page_budget(struct rb_node *node);
/** "uring", "epoll" or "dpdk". */
const char *rb_node_transport(const struct rb_node *node);
struct rb_port_stats;
/** A shard's counters of the DPDK port. False: there is none. Thread: that shard's. */
bool rb_node_port_stats(const struct rb_node *node, uint32_t shard,
                        struct rb_port_stats *ret_stats);
uint32_t rb_node_shard_count(const struct rb_node *node);

struct rb_jetstream_part;
/** JetStream of a shard; NULL: off. Any thread may read its counters as long as the node lives. */
const struct rb_jetstream_part *rb_node_jetstream(const struct rb_node *node, uint32_t shard);
struct rb_server_metrics;
/** Sums over all shards. */
void rb_node_stats(const struct rb_node *node, struct rb_server_metrics *ret_stats);

/** Counters of one shard, which any thread may read as long as the node lives. */
const struct rb_core_stats *rb_node_shard_stats(const struct rb_node *node, uint32_t shard);

/**
 * Ends every connection, waits for the shards, frees the node. Thread: any but a shard's or the
 * host's ended().
 */
void rb_node_stop(struct rb_node *node);

/** A question that runs on the thread of a shard, between turns. `shard` is struct rb_shard. */
typedef void (*rb_ask)(void *shard, void *arg);
/**
 * Runs `ask` on shard `index` and returns when it has ended; RB_ERR_TIMEOUT after `timeout_ns`
 * (then the shard may still use `arg`, and the last user calls `arg_free`). RB_ERR_CANCELED when
 * the node stops.
 * Thread: any but a shard's.
 */
[[nodiscard]] enum rb_err rb_node_ask(struct rb_node *node, uint32_t index, rb_ask ask, void *arg,
                                      void (*arg_free)(void *arg), int64_t timeout_ns);
/**
 * The same in slices of at most `steps` (chore.h). True: there is more to do. `steps` 0: the node
 * stops; free the state and return false.
 */
typedef bool (*rb_ask_some)(void *shard, void *arg, uint32_t steps);
/** As rb_node_ask; RB_ERR_TIMEOUT when no slice was done for `timeout_ns`. */
[[nodiscard]] enum rb_err rb_node_ask_some(struct rb_node *node, uint32_t index, rb_ask_some some,
                                           void *arg, void (*arg_free)(void *arg),
                                           int64_t timeout_ns);
/** Asks one shard after the other, until the first error. No client changes its shard meanwhile. */
[[nodiscard]] enum rb_err rb_node_ask_each(struct rb_node *node, rb_ask_some some, void *arg,
                                           void (*arg_free)(void *arg), int64_t timeout_ns);
