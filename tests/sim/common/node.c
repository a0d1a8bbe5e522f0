/* node.c - a simulated server: shards over simulated transports, turned in random order.
 *
 * Each start makes a new one with an id of its own, as a process does.
 */
#include "node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "client_moves.h"
#include "cluster/gateway/options.h"
#include "cluster/leaf/options.h"
#include "cluster/leaf/table.h"
#include "cluster/members/gateway_table.h"
#include "cluster/members/members.h"
#include "core/gates.h"
#include "js/js.h"
#include "server/jetstream/jetstream.h"
#include "server/node/settings.h"
#include "server/system/events.h"
#include "sim/drivers/disk.h"
#include "stream_moves.h"

static void log_sink(void *ctx, enum rb_log_level level, const char *message)
{
    static const char *const names[] = { "FTL", "ERR", "WRN", "INF", "DBG", "TRC" };
    struct node *node = ctx;
    seed_trace(node->seed, "n%u [%s] %s", node->index, names[level], message);
    if (node->logged != NULL) {
        node->logged(node, message);
    }
}

static bool load_config(struct node *node, const char *text, struct rb_config *config)
{
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(config);
    if (rb_config_load_text(config, "sim.conf", rb_slice_text(text), error) != RB_OK) {
        seed_fail(node->seed, "n%u: %.200s", node->index, error);
        return false;
    }
    return true;
}

/* ---- start ---- */

static void wake(void *ctx, uint32_t shard)
{
    struct node *node = ctx;
    node->woken = true;
    node->woken_shards |= UINT64_C(1) << shard;
}

static bool share_links(struct node *node)
{
    struct rb_node_shared *shared = &node->shared;
    const struct rb_gateway_options *gateway = shared->settings->gateway;
    if (gateway != NULL) {
        struct rb_gateway_table_options table = {
            .shard_count = node->shard_count, .name = gateway->name, .wake = wake, .ctx = node
        };
        if (rb_gateway_table_create(&table, &shared->gateway_table) != RB_OK) {
            return false;
        }
    }
    if (shared->settings->cluster != NULL) {
        struct rb_members_options members = { .shard_count = node->shard_count,
                                              .server_id = shared->server_id,
                                              .server_name = shared->server_name,
                                              .cluster = shared->settings->cluster->name,
                                              .gateways = shared->gateway_table,
                                              .wake = wake,
                                              .ctx = node };
        if (rb_members_create(&members, &shared->members) != RB_OK) {
            return false;
        }
    }
    return rb_leaf_table_create(wake, node, &shared->leaf_table) == RB_OK;
}

static void share_budget(struct node *node)
{
    const struct rb_budget_pool_options options = { .total_bytes = node->budget_bytes,
                                                    .shard_count = node->shard_count,
                                                    .wake = wake,
                                                    .ctx = node,
                                                    .shortages = &node->shortages };
    node->pool = aligned_alloc(_Alignof(struct rb_budget_pool), sizeof(*node->pool));
    rb_shortages_init(&node->shortages, &node->log);
    rb_budget_pool_init(node->pool, &options);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        rb_budget_join(&node->budgets[i], node->pool, i);
    }
}

static bool share(struct node *node)
{
    struct rb_node_shared *shared = &node->shared;
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_work_options work = { .home_count = node->shard_count, .later_ctx = node };
    *shared = (struct rb_node_shared){ .system = &rb_system_account,
                                       .config = &node->config,
                                       .log = &node->log,
                                       .mail = &node->mail,
                                       .accounts = &node->accounts,
                                       .shard_count = node->shard_count };
    (void)snprintf(shared->server_id, sizeof(shared->server_id), "N%u%054u", node->index,
                   node->start_count);
    (void)snprintf(shared->server_name, sizeof(shared->server_name), "%s",
                   node->config.server_name);
    uint32_t gate_free_bytes = RB_GATES_FREE_BYTES;
    if (node->preset != NULL) {
        (void)snprintf(shared->server_id, sizeof(shared->server_id), "%s", node->preset->id);
        (void)snprintf(shared->server_name, sizeof(shared->server_name), "%s", node->preset->name);
        shared->port = CLIENT_PORT;
        gate_free_bytes = node->preset->gate_free_bytes;
        work.later = node->preset->job_waits;
    }
    if (node->core_count > 0 && node->shard_count > 1) {
        rb_loads_init(&node->loads, (uint32_t)rb_min(node->core_count, node->shard_count));
        shared->loads = &node->loads;
    }
    rb_account_table_init(&node->accounts);
    if (rb_gates_create(node->shard_count, gate_free_bytes, &shared->gates) != RB_OK ||
        rb_account_table_add_all(&node->accounts, node->config.policy) != RB_OK ||
        rb_settings_make(&node->config, shared, &shared->settings, error) != RB_OK ||
        rb_work_create(&work, &node->work) != RB_OK ||
        rb_mail_init(&node->mail, node->shard_count) != RB_OK) {
        return false;
    }
    shared->work = node->work;
    return share_links(node);
}

/* A disk without names stands for a directory that is not there. */
static uint32_t count_homes(const struct node *node)
{
    uint32_t count = RB_SHARDS_MAX;
    while (count > 0 && (node->disks[count - 1] == NULL ||
                         rb_sim_disk_name(node->disks[count - 1], 0) == NULL)) {
        count--;
    }
    return count;
}

static void remove_retired_homes(struct node *node)
{
    for (uint32_t i = node->shard_count; i < RB_SHARDS_MAX && node->disks[i] != NULL; i++) {
        rb_sim_disk_cut(node->disks[i]);
        for (const char *name; (name = rb_sim_disk_name(node->disks[i], 0)) != NULL;) {
            char copy[RB_DISK_NAME_MAX + 1];
            (void)snprintf(copy, sizeof(copy), "%s", name);
            if (strncmp(copy, "streams/", strlen("streams/")) == 0) {
                seed_fail(node->seed, "n%u leaves %s in home %u", node->index, copy, i);
            }
            (void)rb_sim_disk_unlink(node->disks[i], copy);
        }
    }
}

/* `shared.jetstream` stays NULL: only statistics read it, and they need a whole rb_node. */
static bool start_jetstream(struct node *node)
{
    char error[RB_JETSTREAM_ERROR_MAX];
    struct rb_jetstream_options options = { .config = &node->config,
                                            .log = &node->log,
                                            .shard_count = node->shard_count,
                                            .server_name = rb_slice_text(node->shared.server_name),
                                            .server_id = rb_slice_text(node->shared.server_id),
                                            .loads = node->shared.loads,
                                            .members = node->shared.members,
                                            .wake = wake,
                                            .ctx = node,
                                            .simulated = true,
                                            .simulated_staging = node->seed_number % 2 == 0,
                                            .simulated_unraised = node->stays_unraised,
                                            .simulated_homes = count_homes(node),
                                            .simulated_bucket = node->bucket };
    return !node->config.jetstream.enabled ||
           rb_jetstream_create(&options, &node->jetstream, error) == RB_OK;
}

static enum rb_err open_disk(void *node, const char *path, struct rb_disk **ret_disk, char why[128])
{
    *ret_disk = ((struct node *)node)->disks[strtoul(strrchr(path, '/') + 1, NULL, 10)];
    return RB_OK;
}

static bool start_home(struct node *node, uint32_t index)
{
    char why[128];
    enum rb_err err = rb_jetstream_part_create(node->jetstream, rb_shard_core(node->shards[index]),
                                               open_disk, node, &node->parts[index], why);
    rb_shard_set_jetstream(node->shards[index], node->parts[index]);
    return err == RB_OK;
}

static uint64_t node_now(void *ctx)
{
    return rb_env_now(&((struct node *)ctx)->net_env);
}

static uint64_t node_wall(void *ctx)
{
    const struct node *node = ctx;
    return node->net_env.wall_ns(node->net_env.ctx) - node->behind_ns;
}

static void node_entropy(void *ctx, void *out, size_t len)
{
    const struct node *node = ctx;
    node->net_env.entropy(node->net_env.ctx, out, len);
}

static bool start_shard(struct node *node, uint32_t index)
{
    struct rb_shard_options options = { .index = index,
                                        .shared = &node->shared,
                                        .env = &node->envs[index],
                                        .budget = &node->budgets[index],
                                        .interest_blocks =
                                            node->seed_number % 2 == 0 ? RB_MAIL_BLOCKS_MAX : 0 };
    rb_sim_env_init(&node->envs[index], node->net,
                    node->preset != NULL ? node->seed_number * 64 + index
                                         : rb_env_random(&node->seed->draw));
    node->net_env = node->envs[index];
    node->envs[index].now_ns = node_now;
    node->envs[index].wall_ns = node_wall;
    node->envs[index].entropy = node_entropy;
    node->envs[index].cpu_ns = node->cpu_ns;
    node->envs[index].ctx = node;
    if (rb_sim_transport_create(node->net, node->index, index, &node->budgets[index],
                                &node->transports[index]) != RB_OK) {
        return false;
    }
    options.transport = node->transports[index];
    if (rb_shard_create(&options, &node->shards[index]) != RB_OK) {
        return false;
    }
    if (!node->whole_slices) {
        rb_chores_cut_short(&rb_shard_core(node->shards[index])->chores, node->seed_number);
    }
    return node->jetstream == NULL || start_home(node, index);
}

static void listen_if(struct node *node, bool wanted, uint16_t port, uint32_t type)
{
    struct rb_addr addr = { .port = port }, bound;
    if (wanted &&
        rb_shard_listen(node->shards[node->listen_shard], &addr, NULL, type, &bound) != RB_OK) {
        seed_fail(node->seed, "n%u does not listen on %u", node->index, port);
    }
}

static void listen_when_ready(struct node *node)
{
    const struct rb_core_settings *settings = node->shared.settings;
    char error[RB_JETSTREAM_ERROR_MAX];
    if (node->jetstream != NULL && rb_jetstream_failed(node->jetstream, error)) {
        if (node->misnamed) {
            node_end(node);
        } else {
            seed_fail(node->seed, "n%u does not start: %.200s", node->index, error);
        }
    } else if (node->jetstream == NULL || rb_jetstream_ready(node->jetstream)) {
        node->listens = true;
        remove_retired_homes(node);
        listen_if(node, true, CLIENT_PORT, RB_TYPE_STANDARD);
        listen_if(node, settings->cluster != NULL, ROUTE_PORT, RB_TYPE_ROUTE);
        listen_if(node, settings->gateway != NULL, GATEWAY_PORT, RB_TYPE_GATEWAY);
        listen_if(node, settings->leaf != NULL, LEAF_PORT, RB_TYPE_LEAFNODE);
        listen_if(node, settings->mqtt != NULL, MQTT_PORT, RB_TYPE_MQTT);
    }
}

bool node_start(struct node *node, const char *config)
{
    (void)setenv("SSL_CERT_FILE", "/dev/null",
                 1); /* a remote would load the system's authorities */
    node->start_count++;
    node->log = (struct rb_log){ .fd = -1, .sink = log_sink, .sink_ctx = node };
    node->log.debug = node->seed->trace || node->log_all;
    node->log.trace = node->log_all;
    if (node->budget_bytes != 0) {
        share_budget(node);
    }
    bool good = (node->preset != NULL || load_config(node, config, &node->config)) && share(node) &&
                start_jetstream(node);
    for (uint32_t i = 0; i < node->shard_count && good; i++) {
        good = start_shard(node, i);
    }
    if (!good) {
        seed_fail(node->seed, "n%u does not start", node->index);
        return false;
    }
    listen_when_ready(node);
    node->state = NODE_UP;
    node->paused_until_ns = 0;
    seed_trace(node->seed, "n%u starts with %u shards", node->index, node->shard_count);
    return true;
}

/* ---- reloads ---- */

static void note_applied(void *ctx, enum rb_err err)
{
    struct node *node = ctx;
    node->reload_applied = err == RB_OK;
}

static void apply_here(struct rb_shard *shard, struct rb_task *task)
{
    struct node *const node = RB_CONTAINER(task, struct node, reload_task);
    rb_shard_apply(shard, rb_settings_hold(node->reload), note_applied, node);
}

static void apply_next(struct node *node)
{
    node->reload_applied = false;
    struct rb_shard *const shard = node->shards[node->reload_shard];
    node->reload_task.run = apply_here;
    if (!rb_conn_moves_involve(shard) || !rb_shard_post(shard, &node->reload_task)) {
        apply_here(shard, &node->reload_task);
    }
}

void node_reload(struct node *node, const char *config)
{
    char error[RB_CONFIG_ERROR_MAX];
    if (!load_config(node, config, &node->reload_config) ||
        rb_account_table_add_all(&node->accounts, node->reload_config.policy) != RB_OK ||
        rb_settings_make(&node->reload_config, &node->shared, &node->reload, error) != RB_OK) {
        seed_fail(node->seed, "n%u cannot reload", node->index);
        return;
    }
    node->reload_shard = 0;
    apply_next(node);
}

static void go_on_reloading(struct node *node)
{
    if (node->reload == NULL || !node->reload_applied) {
        return;
    }
    if (++node->reload_shard < node->shard_count) {
        apply_next(node);
        return;
    }
    rb_account_table_release_all(&node->accounts, node->config.policy);
    struct rb_config before = node->config;
    rb_core_settings_release(node->shared.settings);
    node->shared.settings = node->reload;
    node->config = node->reload_config;
    node->reload = NULL;
    rb_config_deinit(&before);
}

/* ---- the end ---- */

void node_end(struct node *node)
{
    node->state = NODE_ENDING;
    node->listens = false;
    node->paused_until_ns = 0;
    atomic_store(&node->shared.stopping, 1);
}

void node_crash(struct node *node, bool lost_power)
{
    struct rb_msgstore_home *stores[RB_SHARDS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < RB_SHARDS_MAX && node->disks[i] != NULL && node->parts[0] != NULL;
         i++) {
        (lost_power ? rb_sim_disk_cut : rb_sim_disk_kill)(node->disks[i]);
    }
    for (uint32_t i = 0; i < node->shard_count && node->parts[i] != NULL; i++) {
        rb_jetstream_part_forget_disk_ops(node->parts[i]);
    }
    for (uint32_t i = 0; i < node->shard_count && node->parts[i] != NULL; i++) {
        struct rb_js *js;
        for (uint32_t k = 0; (js = rb_jetstream_part_js(node->parts[i], k)) != NULL; k++) {
            stores[count++] = js->store_home;
            js->store_home = NULL; /* as rb_js_destroy() asks */
        }
        rb_shard_set_jetstream(node->shards[i], NULL);
        rb_jetstream_part_destroy_homes(node->parts[i]);
    }
    while (count > 0) {
        rb_msgstore_home_destroy(stores[--count]);
    }
    for (uint32_t i = 0; i < node->shard_count && node->parts[i] != NULL; i++) {
        rb_jetstream_part_destroy(node->parts[i]);
        node->parts[i] = NULL;
    }
    atomic_store(&node->shared.jetstreams, 0);
    node_end(node);
}

bool node_stopped(const struct node *node)
{
    for (uint32_t i = 0; i < node->shard_count; i++) {
        if (!rb_shard_stopped(node->shards[i]) || rb_shard_gave_up(node->shards[i])) {
            return false;
        }
    }
    return true;
}

void node_destroy(struct node *node)
{
    for (uint32_t i = 0; i < node->shard_count; i++) {
        if (node->parts[i] != NULL) {
            rb_jetstream_part_destroy(node->parts[i]);
            node->parts[i] = NULL;
        }
        rb_shard_destroy(node->shards[i]);
    }
    rb_jetstream_destroy(node->jetstream);
    node->jetstream = NULL;
    rb_mail_deinit(&node->mail);
    rb_work_destroy(node->work);
    rb_members_destroy(node->shared.members);
    rb_leaf_table_destroy(node->shared.leaf_table);
    rb_gateway_table_destroy(node->shared.gateway_table);
    rb_gates_destroy(node->shared.gates);
    rb_core_settings_release(node->shared.settings);
    rb_account_table_deinit(&node->accounts);
    rb_config_deinit(&node->config);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        rb_transport_destroy(node->transports[i]);
        if (node->budgets[i].used_bytes != 0) {
            seed_fail(node->seed, "n%u: %llu bytes of shard %u's budget are still used",
                      node->index, (unsigned long long)node->budgets[i].used_bytes, i);
        }
    }
    free(node->pool);
    node->pool = NULL;
    node->state = NODE_DOWN;
    seed_trace(node->seed, "n%u is down", node->index);
}

/* ---- turns ---- */

bool node_turn(struct node *node)
{
    bool work = false;
    if (node->state == NODE_DOWN || *node->seed->now_ns < node->paused_until_ns) {
        return false;
    }
    uint32_t first = seed_below(node->seed, node->shard_count);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        uint32_t at = (first + i) % node->shard_count;
        if (*node->seed->now_ns < node->stalled_until_ns[at]) {
            continue;
        }
        node_move_clients(node, at);
        node_move_streams(node, at);
        (void)rb_sim_transport_woken(node->transports[at]);
        node->turning = at;
        work |= rb_shard_turn(node->shards[at], 0);
    }
    if (node->state == NODE_UP && !node->listens) {
        listen_when_ready(node);
    }
    go_on_reloading(node);
    if (node->state == NODE_ENDING && node_stopped(node)) {
        for (uint32_t i = 0; i < node->shard_count; i++) {
            (void)rb_shard_turn(node->shards[i], 0); /* mail of the last turn */
        }
        node_destroy(node);
        return true;
    }
    return work;
}

bool node_ready(const struct node *node)
{
    for (uint32_t i = 0; node->state != NODE_DOWN && i < node->shard_count; i++) {
        if (rb_sim_transport_ready(node->transports[i])) {
            return true;
        }
    }
    return false;
}
