/* node.h - a simulated server: real shards over simulated transports and disks. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/budget.h"
#include "ringbus/env.h"
#include "ringbus/log.h"
#include "seed.h"
#include "server/config/config.h"
#include "core/account/records.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/mailbox.h"
#include "server/shard/shard.h"
#include "sim/drivers/net.h"

#define SHARDS_MAX 4 /* that the simulators of several servers draw */
#define CONFIG_BYTES 4096
#define CLIENT_PORT 4222
#define ROUTE_PORT 6222
#define GATEWAY_PORT 7222
#define LEAF_PORT 7422
#define MQTT_PORT 1883

enum node_state { NODE_DOWN, NODE_UP, NODE_ENDING };

/** A server whose simulator fills and seals `config`. Its start draws nothing from the seed. */
struct node_preset {
    const char *id, *name;
    uint32_t gate_free_bytes;
    bool (*job_waits)(void *node); /* true: a helper thread is not done yet */
};

/** A server: made anew by each start. */
struct node {
    /* The simulator sets these. */
    struct world *world; /* its own; node.c does not look inside */
    struct seed *seed;
    struct rb_sim_net *net;
    uint64_t seed_number;
    const struct node_preset *preset; /* NULL: node_start() gets a text */
    bool whole_slices;                /* chores work as on a real server, not a few steps a turn */
    uint32_t index, shard_count;
    uint32_t core_count;            /* that balance_shards may use; 0: that option is off */
    uint64_t (*cpu_ns)(void *node); /* of the shard `turning`; NULL: shards have no load */
    uint32_t listen_shard;          /* it accepts all connections */
    bool stays_unraised;            /* as in struct rb_js_homes_options */
    uint64_t budget_bytes;          /* of memory; 0: no limit, and no reports of shortages */
    bool log_all;
    bool misnamed; /* JetStream has to refuse the start; the node then ends */
    void (*logged)(struct node *node, const char *line); /* NULL: lines are only traced */
    struct rb_disk *disks[RB_SHARDS_MAX];     /* simulated, one for each home, if JetStream is on */
    uint64_t paused_until_ns, start_ns;       /* while it is up, down */
    uint64_t stalled_until_ns[RB_SHARDS_MAX]; /* a single shard gets no turn */
    uint64_t behind_ns;                       /* of its wall clock */
    struct rb_jetstream_simulated_bucket bucket;

    /* For hosts.h */
    struct sim_client *client; /* is reset when the server crashes; NULL: none */
    uint64_t turn_ns;          /* its next turn, unless the network has an event for it before */
    uint32_t next_shard_count; /* from its next start on; 0: as before */
    bool unreachable;          /* it has crashed: its links carry nothing until it starts */

    uint32_t start_count, turning;
    enum node_state state;
    bool listens;          /* with JetStream: from when its streams are recovered */
    bool woken;            /* a shard has work for another one; the simulator may clear it */
    uint64_t woken_shards; /* which, as bits; likewise */
    struct rb_config config;
    /* A reload: the shards apply the settings one after the other. */
    struct rb_core_settings *reload; /* NULL: there is none */
    struct rb_config reload_config;
    uint32_t reload_shard;
    bool reload_applied;
    struct rb_task reload_task;
    struct node_moves {
        uint64_t msgs, done;
    } client_moves[RB_SHARDS_MAX], stream_moves[RB_SHARDS_MAX]; /* counters, as last seen */
    bool streams_stay; /* while a check reads their stores */
    struct rb_node_shared shared;
    struct rb_mail mail;
    struct rb_loads loads;
    struct rb_account_table accounts;
    struct rb_work *work;
    struct rb_log log;
    struct rb_env net_env, envs[RB_SHARDS_MAX];
    struct rb_budget_pool *pool;
    struct rb_shortages shortages;
    struct rb_budget budgets[RB_SHARDS_MAX];
    struct rb_transport *transports[RB_SHARDS_MAX];
    struct rb_shard *shards[RB_SHARDS_MAX];
    struct rb_jetstream *jetstream;                 /* NULL: it is off */
    struct rb_jetstream_part *parts[RB_SHARDS_MAX]; /* NULL: it is off, or has crashed */
};

/** `config` is the text of a configuration file with a `server_name`. False: the seed has failed. */
bool node_start(struct node *node, const char *config);
/** Begins to end in order. */
void node_end(struct node *node);
/**
 * Ends JetStream at once, and leaves the disks as a kill or a power loss does. Then begins to end
 * the rest in order: the caller keeps clients and other nodes from hearing that.
 */
void node_crash(struct node *node, bool lost_power);
/** Begins to take other options. The node is up, and no reload is under way. */
void node_reload(struct node *node, const char *config);
/** Turns its shards, in any order. True if they did something. */
bool node_turn(struct node *node);
/** Something waits for it. */
bool node_ready(const struct node *node);
/** For a simulator that turns the shards itself: after node_end() they have all stopped. */
bool node_stopped(const struct node *node);
/** Then frees it, and checks that no memory is left. */
void node_destroy(struct node *node);
