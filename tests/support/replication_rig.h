/* replication_rig.h - whole servers in this process whose homes exchange frames (core/replication.h). */
#pragma once

#include "core/replication.h"
#include "server/config/config.h"
#include "server/node/node.h"
#include "server/shard/shard.h"

#define LANE_HOMES_MAX 4

struct lane_server;
struct lane_home {
    struct lane_server *server;
    struct rb_shard *shard;
    struct rb_replication lanes;
    uint32_t index;
};

struct lane_server {
    struct rb_config config;
    struct rb_log log; /* set its sink before the start */
    struct rb_node *node;
    uint64_t number; /* as in struct rb_home_id */
    uint32_t home_count;
    struct lane_home homes[LANE_HOMES_MAX];
    struct rb_system_hooks hooks;
    const struct rb_replication_user *user; /* its `ctx` is replaced by the struct lane_home */
};

/**
 * Starts a server on free ports of loopback. `cluster`: the content of its cluster block, without
 * `listen`. `user` NULL: it takes no frames.
 */
void lane_server_start(struct lane_server *server, const char *name, uint32_t home_count,
                       const char *cluster, const struct rb_replication_user *user);
/** The port for other servers. */
uint32_t lane_server_port(const struct lane_server *server);
void lane_server_stop(struct lane_server *server);
/** Runs `call` on the home's thread, and waits for its end. */
void lane_home_call(struct lane_home *home, void (*call)(struct lane_home *home, void *arg),
                    void *arg);
