/* node_state.c - state of a running server: its configuration, addresses, counters, and whether it
 * has ended. */
#include "server/node/node_inside.h"

#include <stdlib.h>

#include "ringbus/ringbus.h"
#include "server/node/node.h"
#include "server/node/settings.h"

const struct rb_core_settings *rb_node_settings_hold(struct rb_node *node)
{
    pthread_mutex_lock(&node->lock);
    const struct rb_core_settings *settings = rb_settings_hold(node->shared.settings);
    pthread_mutex_unlock(&node->lock);
    return settings;
}

struct rb_node_shared *rb_node_shared(struct rb_node *node)
{
    return &node->shared;
}

const struct rb_config *rb_node_config_hold(struct rb_node *node, uint64_t *ret_load_wall_ns)
{
    pthread_mutex_lock(&node->lock);
    struct node_config *current = node->current;
    atomic_fetch_add(&current->ref_count, 1);
    pthread_mutex_unlock(&node->lock);
    if (ret_load_wall_ns != NULL) {
        *ret_load_wall_ns = current->load_wall_ns;
    }
    return &current->config;
}

void rb_node_config_release(const struct rb_config *config)
{
    if (config == NULL) {
        return;
    }
    struct node_config *held =
        RB_CONTAINER((struct rb_config *)(uintptr_t)config, struct node_config, config);
    if (atomic_fetch_sub(&held->ref_count, 1) == 1) {
        rb_config_deinit(&held->config);
        free(held);
    }
}

void rb_node_await_quick_start(struct rb_node *node)
{
    pthread_mutex_lock(&node->lock);
    while (!node->listened && (node->cancel == NULL || !atomic_load(node->cancel)) &&
           pthread_cond_timedwait(&node->changed, &node->lock, &node->quick_start) == 0) {
    }
    pthread_mutex_unlock(&node->lock);
}

bool rb_node_accepting(struct rb_node *node)
{
    pthread_mutex_lock(&node->lock);
    bool accepting = node->listened && node->state == NODE_SERVES && !node->hurry;
    pthread_mutex_unlock(&node->lock);
    return accepting;
}

enum rb_err rb_node_wait(struct rb_node *node, int64_t timeout_ns)
{
    struct timespec until = rb_cond_deadline(timeout_ns < 0 ? 0 : timeout_ns);
    int wait = 0;
    pthread_mutex_lock(&node->lock);
    while (node->state != NODE_ENDED && wait == 0) {
        wait = timeout_ns < 0 ? pthread_cond_wait(&node->changed, &node->lock)
                              : pthread_cond_timedwait(&node->changed, &node->lock, &until);
    }
    bool ended = node->state == NODE_ENDED;
    pthread_mutex_unlock(&node->lock);
    return ended ? RB_OK : RB_ERR_TIMEOUT;
}

enum rb_err rb_node_connect(struct rb_node *node, struct rb_pipe **ret_pipe)
{
    pthread_mutex_lock(&node->lock);
    bool open = node->state == NODE_SERVES && !node->hurry;
    enum rb_err err = open ? rb_driver_connect(node->driver, ret_pipe) : RB_ERR_CANCELED;
    pthread_mutex_unlock(&node->lock);
    return err;
}

const char *rb_node_transport(const struct rb_node *node)
{
    return rb_driver_name(node->driver);
}

bool rb_node_port_stats(const struct rb_node *node, uint32_t shard, struct rb_port_stats *ret_stats)
{
    return rb_driver_port_stats(node->driver, shard, ret_stats);
}

const struct rb_core_stats *rb_node_shard_stats(const struct rb_node *node, uint32_t shard)
{
    return rb_shard_stats(node->shards[shard].shard);
}

const struct rb_jetstream_part *rb_node_jetstream(const struct rb_node *node, uint32_t shard)
{
    return node->shards[shard].jetstream;
}

const struct rb_node_addrs *rb_node_addrs(const struct rb_node *node)
{
    return &node->bound;
}

struct rb_shortages *rb_node_shortages(struct rb_node *node)
{
    return &node->shortages;
}

const char *rb_node_id(const struct rb_node *node)
{
    return node->shared.server_id;
}

const char *rb_node_name(const struct rb_node *node)
{
    return node->shared.server_name;
}

uint32_t rb_node_shard_count(const struct rb_node *node)
{
    return node->shared.shard_count;
}

void rb_node_stats(const struct rb_node *node, struct rb_server_metrics *ret_stats)
{
    *ret_stats = (struct rb_server_metrics){ 0 };
    for (uint32_t i = 0; i < node->shared.shard_count; i++) {
        const struct rb_core_stats *stats = rb_shard_stats(node->shards[i].shard);
        ret_stats->connections += rb_counter_get(&stats->conns);
        ret_stats->connections_total += rb_counter_get(&stats->conns_total);
        ret_stats->subscriptions += rb_counter_get(&stats->subs);
        ret_stats->in_messages += rb_counter_get(&stats->in_msgs);
        ret_stats->in_bytes += rb_counter_get(&stats->in_bytes);
        ret_stats->out_messages += rb_counter_get(&stats->out_msgs);
        ret_stats->out_bytes += rb_counter_get(&stats->out_bytes);
        ret_stats->slow_consumers += rb_counter_get(&stats->slow_consumers);
        ret_stats->stale_connections += rb_counter_get(&stats->stale_conns);
    }
}
