/* replication_rig.c - see replication_rig.h.
 *
 * The user is set while a shard is made, as JetStream does it. The functions of the system account are called there:
 * the rig puts its own in front of one of them.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/members/members.h"
#include "replication_rig.h"
#include "limit.h"
#include "server/collect/report.h"
#include "server/system/events.h"
#include "test.h"
#include "node_rig.h"

static struct lane_server *starting; /* one at a time */
static _Thread_local struct rb_shard *making;

static enum rb_err create_events(struct rb_shard *shard, struct rb_node_shared *shared,
                                 struct rb_events **ret_events)
{
    making = shard;
    return rb_system_account.create(shard, shared, ret_events);
}

static enum rb_err start_events(struct rb_events *events)
{
    uint32_t index = rb_shard_index(making);
    struct lane_home *home = &starting->homes[index];
    const struct rb_core_cluster *cluster = &rb_shard_core(making)->cluster;
    *home = (struct lane_home){ .server = starting, .shard = making, .index = index };
    if (starting->user != NULL) {
        struct rb_replication_user user = *starting->user;
        user.ctx = home;
        cluster->replicate(cluster->ctx, NULL,
                           &home->lanes); /* as one that needs them to be made */
        cluster->replicate(cluster->ctx, &user, NULL);
    }
    return rb_system_account.start(events);
}

void lane_server_start(struct lane_server *server, const char *name, uint32_t home_count,
                       const char *cluster, const struct rb_replication_user *user)
{
    char text[4096], error[RB_CONFIG_ERROR_MAX];
    server->hooks = rb_system_account;
    server->hooks.create = create_events;
    server->hooks.start = start_events;
    /* Without a system account no tunnel stands in for a link that comes late. */
    (void)snprintf(text, sizeof(text),
                   "server_name: %s, no_sys_acc: true, listen: \"127.0.0.1:-1\"\n"
                   "cluster { listen: \"127.0.0.1:-1\", name: C, %s }\n",
                   name, cluster);
    rb_config_defaults(&server->config);
    if (rb_config_load_text(&server->config, "lanes.conf", rb_slice_text(text), error) != RB_OK) {
        fail_msg("%s", error);
    }
    server->config.shards = server->home_count = home_count;
    server->user = user;
    server->log.fd = -1;
    assert_in_range(home_count, 1, LANE_HOMES_MAX);
    starting = server;
    struct rb_node_options options = { .config = &server->config,
                                       .log = &server->log,
                                       .system = &server->hooks };
    if (node_rig_start(&options, &server->node, error) != RB_OK) {
        fail_msg("%s", error);
    }
    memcpy(&server->number, rb_shard_core(server->homes[0].shard)->cluster.node_hash,
           sizeof(server->number));
}

uint32_t lane_server_port(const struct lane_server *server)
{
    return rb_members_port(rb_node_shared(server->node)->members);
}

void lane_server_stop(struct lane_server *server)
{
    rb_node_stop(server->node);
    rb_config_deinit(&server->config);
}

struct call {
    struct lane_home *home;
    void (*run)(struct lane_home *home, void *arg);
    void *arg;
};

static void run_call(void *shard, void *arg)
{
    const struct call *call = arg;
    (void)shard;
    call->run(call->home, call->arg);
}

void lane_home_call(struct lane_home *home, void (*run)(struct lane_home *home, void *arg),
                    void *arg)
{
    struct call call = { home, run, arg };
    assert_int_equal(rb_node_ask(home->server->node, home->index, run_call, &call, NULL, LIMIT_NS),
                     RB_OK);
}
