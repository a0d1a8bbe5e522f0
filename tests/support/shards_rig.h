/* Two shards over a simulated network, in virtual time, with a client on each. */
#pragma once

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/client/client.h"
#include "core/gates.h"
#include "server/node/settings.h"
#include "server/shard/shard.h"
#include "server/system/events.h"
#include "test.h"
#include "sim/drivers/net.h"

#define SHARDS 2
#define PORT 4222
#define FREE_BYTES 4000
#define SECOND_NS UINT64_C(1000000000)

struct fixture {
    struct rb_config config;
    struct rb_log log;
    struct rb_sim_net *net;
    struct rb_mail mail;
    struct rb_node_shared shared;
    struct rb_account_table accounts;
    struct rb_env envs[SHARDS];
    struct rb_budget budgets[SHARDS];
    struct rb_transport *transports[SHARDS];
    struct rb_shard *shards[SHARDS];
    struct rb_sim_peer *peers[SHARDS]; /* a client of each */
    char heard[SHARDS][1 << 20];
    size_t heard_len[SHARDS];
};

/** For cmocka. */
int shards_rig_setup(void **state);
/** The same with budgets of `pool`, if that is not NULL, and with patience for silent clients. */
int shards_rig_setup_in(void **state, struct rb_budget_pool *pool);
int shards_rig_teardown(void **state);
void turn(struct fixture *f);
void pass(struct fixture *f, uint64_t ns);
void say(struct fixture *f, uint32_t client, const char *text);
/** The oldest connection of a shard; NULL: it has none. */
struct rb_conn *conn_of(struct fixture *f, uint32_t shard);
