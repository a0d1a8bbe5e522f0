/* node_inside.h - shared by the files of a node: start and stop (node.c), threads, questions,
 * state, reload, lame duck mode. */
#pragma once

#include <pthread.h>

#include "base/cond.h"
#include "base/work.h"
#include "core/account/records.h"
#include "ringbus/budget.h"
#include "ringbus/env.h"
#include "server/collect/trends.h"
#include "server/node/node.h"
#include "server/node/driver.h"
#include "server/shard/mailbox.h"
#include "server/shard/shard.h"

struct node_shard {
    struct rb_node *node;
    pthread_t thread;
    uint32_t index;
    int cpu; /* -1: not pinned */
    bool running;
    enum rb_err err;
    char why[RB_DRIVER_WHY_MAX];
    struct rb_budget budget;
    struct rb_env env;
    struct rb_transport *transport;
    struct rb_shard *shard;
    struct rb_jetstream_part *jetstream; /* NULL: none */
};

/**
 * One configuration that was in force; counted, because monitors read it while a reload replaces
 * it.
 */
struct node_config {
    _Atomic uint32_t ref_count;
    uint64_t load_wall_ns;
    struct rb_config config;
};

struct node_memory {
    struct rb_budget_pool pool;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool watches, ends;
    bool asked; /* to look at once */
    struct rb_log *log;
    bool is_configured;    /* the budget does not follow the machine */
    uint64_t budget_bytes; /* that the pool has, or is on its way to */
};

enum node_state { NODE_SERVES, NODE_LAME_DUCK, NODE_ENDED };

struct rb_node {
    struct rb_shortages shortages;
    struct rb_descriptors descriptors;
    struct rb_log *log;
    struct rb_node_host host;
    struct rb_node_shared shared;
    struct rb_mail mail;
    struct rb_loads loads;
    struct rb_driver *driver;
    struct rb_work *work;
    struct rb_ocsp *ocsp;
    struct node_memory *memory;
    struct rb_services *services;
    struct rb_trends *trends;
    struct rb_account_table accounts;
    struct rb_jetstream *jetstream;           /* NULL: JetStream is off */
    const struct rb_config *jetstream_config; /* the configuration at start, held */
    uint64_t jetstream_ns;                    /* time at which its start began */
    bool have_mail;
    struct rb_node_addrs bound;
    struct timespec quick_start; /* a start that ends before this time is waited for */
    struct node_shard *shards;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    pthread_cond_t told;        /* for the shards: `go`, `abandon` or `release` is set */
    uint32_t up_count;          /* shards that have their resources, or failed to get them */
    bool go, abandon;           /* after all shards are up: run, or end at once */
    bool listened;              /* shard 0 has tried to listen */
    const _Atomic bool *cancel; /* of the start; NULL: none */
    struct rb_progress *steps;  /* likewise */
    bool release;               /* shards may free themselves */
    bool hurry;                 /* the end must not wait for lame duck mode */
    enum node_state state;
    struct node_config *current; /* holds a count */
    char listen_error[RB_NODE_ERROR_MAX];
    _Atomic uint32_t stopped_count;
    pthread_mutex_t reload_lock; /* one reload at a time; also guards `settled` */
    bool settled;                /* no further reload: the host begins to stop */
    bool capture_failed;         /* at the last reload; under reload_lock */
    pthread_mutex_t apply_lock;  /* shards take one reload or update of accounts at a time */
    /* Accounts with a JWT (accounts.c) */
    pthread_mutex_t resolved_lock;
    const struct rb_policy **resolved; /* by slot; hold counts */
    uint32_t resolved_cap;
    _Atomic uint32_t resolved_with_jetstream;
    const struct rb_policy *all_accounts; /* holds a count; NULL: it has to be made anew */
    pthread_t duck;
    bool have_duck;
    bool quits; /* that thread ends the node without sending clients away */
};

/** Says in the log that links dial servers without verifying them, if that is configured. */
void rb_node_warn_insecure(const struct rb_node *node, const struct rb_config *config);
/** Copies `config`. NULL: memory is refused. */
struct node_config *rb_node_config_make(const struct rb_config *config, uint64_t load_wall_ns);
void rb_node_wake_all(struct rb_node *node);
/** Makes connections end and shards stop; the caller holds `lock`. */
void rb_node_end(struct rb_node *node);
/** Ends lame duck mode, if there is any, and its thread. */
void rb_node_duck_join(struct rb_node *node);

/** Ends the node by itself, once it listens; `arg` is the node. Thread: any but a shard's. */
void rb_node_quit(void *arg);

/* node_descriptors.c */
void rb_node_descriptors_init(struct rb_node *node);
/** When the store's homes are known, before the shards start. RB_ERR_LIMIT: no client would fit. */
[[nodiscard]] enum rb_err rb_node_descriptors_open(struct rb_node *node,
                                                   char error[RB_NODE_ERROR_MAX]);

/* node_memory.c; `memory` may be NULL */
[[nodiscard]] enum rb_err rb_node_memory_create(struct rb_node *node, uint64_t budget_bytes);
/** The budget without memory_budget, for the machine as it is now. Warns of too many shards. */
uint64_t rb_node_default_budget(struct rb_log *log, uint32_t configured_shards);
/** Has the memory's thread look at the machine now. */
void rb_node_memory_look(struct node_memory *memory);
/** Ends its thread, which wakes shards. */
void rb_node_memory_stop(struct node_memory *memory);
void rb_node_memory_destroy(struct node_memory *memory);

/* node_ocsp.c */
[[nodiscard]] enum rb_err rb_node_ocsp_create(struct rb_node *node, uint64_t reserved_files);
/** Gives the new contexts their staples and checks. rb_ocsp_commit or rb_ocsp_abandon follows. */
[[nodiscard]] enum rb_err rb_node_ocsp_prepare(struct rb_node *node, const struct rb_config *config,
                                               const struct rb_core_settings *settings,
                                               const _Atomic bool *cancel,
                                               char error[RB_NODE_ERROR_MAX]);

/* accounts.c */
void rb_node_free_accounts(struct rb_node *node);

/* node.c */
/** Time of day. */
uint64_t rb_node_wall_ns(void);

/* node_thread.c */
/** Thread function; `arg` is the struct node_shard. */
void *rb_node_shard_main(void *arg);
