/* node.c - start and stop of a server.
 *
 * A start makes the parts that all shards share, then runs the shards' threads (node_thread.c)
 * until each has its ring, transport and memory. The first error ends the start.
 */
#include "server/node/node.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "auth/nkey.h"
#include "base/machine.h"
#include "base/number.h"
#include "base/thread.h"
#include "cluster/gateway/options.h"
#include "cluster/members/gateway_table.h"
#include "cluster/leaf/table.h"
#include "cluster/members/members.h"
#include "core/gates.h"
#include "server/jetstream/jetstream.h"
#include "server/node/node_inside.h"
#include "server/node/settings.h"
#include "server/ocsp/ocsp.h"
#include "server/collect/report.h"

#define WORK_THREADS_MIN 2 /* one password hash must not hold up the next */
#define WORK_THREADS_MAX 4
#define ANNOUNCE_NS INT64_C(1000000000)
#define QUICK_START_NS INT64_C(2000000000)
#define CANCEL_POLL_NS INT64_C(20000000)

uint64_t rb_node_wall_ns(void)
{
    struct rb_env env;
    rb_env_init_system(&env);
    return env.wall_ns(env.ctx);
}

static enum rb_err make_id(struct rb_node *node)
{
    struct rb_env env;
    rb_env_init_system(&env);
    struct rb_server_keys *keys = &node->shared.keys;
    if (rb_nkey_generate(&env, RB_NKEY_SERVER, &keys->identity) != RB_OK ||
        rb_nkey_generate(&env, RB_NKEY_CURVE, &keys->curve) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    rb_nkey_encode_public(RB_NKEY_SERVER, keys->identity.public_key, keys->id);
    rb_nkey_encode_public(RB_NKEY_CURVE, keys->curve.public_key, keys->xkey);
    memcpy(node->shared.server_id, keys->id, sizeof(keys->id));
    (void)snprintf(node->shared.server_name, sizeof(node->shared.server_name), "%s",
                   node->current->config.server_name[0] != '\0' ? node->current->config.server_name
                                                                : node->shared.server_id);
    return RB_OK;
}

static uint32_t usable_cpus(int cpus[RB_SHARDS_MAX])
{
    cpu_set_t set;
    uint32_t count = 0;
    if (sched_getaffinity(0, sizeof(set), &set) == 0) {
        for (int cpu = 0; cpu < CPU_SETSIZE && count < RB_SHARDS_MAX; cpu++) {
            if (CPU_ISSET((size_t)cpu, &set)) {
                cpus[count++] = cpu;
            }
        }
    }
    if (count == 0) {
        cpus[count++] = -1;
    }
    return count;
}

uint32_t rb_node_shards_for(const struct rb_config *config)
{
    int cpus[RB_SHARDS_MAX];
    if (config->shards != 0) {
        return config->shards;
    }
    const uint64_t memory = config->memory_budget_bytes != 0
                                ? config->memory_budget_bytes
                                : rb_node_default_budget(nullptr, 0); /* logs only with shards */
    return rb_machine_shards("", usable_cpus(cpus), memory);
}

/* Called by helper threads. */
static void wake_shard(void *ctx, uint32_t home)
{
    struct rb_node *node = ctx;
    rb_driver_wake(node->driver, home);
}

static enum rb_err make_gateway_table(struct rb_node *node)
{
    const struct rb_gateway_options *gateway = node->shared.settings->gateway;
    if (gateway == NULL) {
        return RB_OK;
    }
    const struct rb_gateway_table_options options = { .shard_count = node->shared.shard_count,
                                                      .name = gateway->name,
                                                      .reject_unknown = gateway->reject_unknown,
                                                      .wake = wake_shard,
                                                      .ctx = node };
    return rb_gateway_table_create(&options, &node->shared.gateway_table);
}

static enum rb_err make_shared(struct rb_node *node, const struct rb_node_options *options,
                               uint32_t count, char error[RB_NODE_ERROR_MAX])
{
    struct rb_node_shared *shared = &node->shared;
    struct rb_env env;
    rb_env_init_system(&env);
    shared->shard_count = count;
    shared->node = node;
    shared->exits = options->exits;
    shared->system = options->system;
    shared->wake = wake_shard;
    shared->wake_ctx = node;
    shared->config = &node->current->config;
    shared->acks_name_domain = shared->config->jetstream.acks_name_domain;
    shared->log = node->log;
    shared->mail = &node->mail;
    shared->accounts = &node->accounts;
    shared->auth_hook = options->hook;
    shared->start_wall_ns = env.wall_ns(env.ctx);
    shared->core_count = (uint32_t)sysconf(_SC_NPROCESSORS_ONLN);
    rb_node_descriptors_init(node);
    enum rb_err err = make_id(node);
    if (options->hook != NULL) {
        /* No other thread reads it yet. */
        ((struct rb_policy *)(uintptr_t)shared->config->policy)->custom = true;
    }
    if (err == RB_OK) {
        err = rb_account_table_add_all(&node->accounts, shared->config->policy);
    }
    if (err == RB_OK) {
        err = rb_settings_make(shared->config, shared, &shared->settings, error);
    }
    if (err != RB_OK) {
        return err;
    }
    err = rb_mail_init(&node->mail, count);
    if (err != RB_OK) {
        return err;
    }
    node->have_mail = true;
    err = make_gateway_table(node);
    if (err != RB_OK) {
        return err;
    }
    const struct rb_cluster_options *cluster = shared->settings->cluster;
    if (cluster != NULL) {
        struct rb_members_options members = { .shard_count = count,
                                              .server_id = shared->server_id,
                                              .server_name = shared->server_name,
                                              .cluster = cluster->name,
                                              .random = rb_env_random(&env),
                                              .gateways = shared->gateway_table,
                                              .wake = wake_shard,
                                              .ctx = node };
        err = rb_members_create(&members, &shared->members);
        if (err != RB_OK) {
            return err;
        }
    }
    err = rb_leaf_table_create(wake_shard, node, &shared->leaf_table);
    if (err != RB_OK) {
        return err;
    }
    err = rb_gates_create(count, RB_GATES_FREE_BYTES, &shared->gates);
    if (err != RB_OK) {
        return err;
    }
    struct rb_driver_options driver = { .shard_count = count,
                                        .transport = shared->config->transport,
                                        .dpdk = shared->config->lists->dpdk,
                                        .pipes = options->in_process,
                                        .log = node->log,
                                        .descriptors = &node->descriptors };
    char why[RB_DRIVER_WHY_MAX];
    err = rb_driver_create(&driver, &node->driver, why);
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "%s", why);
        return err;
    }
    uint32_t helpers = count < WORK_THREADS_MIN   ? WORK_THREADS_MIN
                       : count > WORK_THREADS_MAX ? WORK_THREADS_MAX
                                                  : count;
    struct rb_work_options work = {
        .thread_count = helpers, .home_count = count, .wake = wake_shard, .wake_ctx = node
    };
    err = rb_work_create(&work, &node->work);
    shared->work = node->work;
    const uint32_t own_files = rb_descriptors_plan(&node->descriptors, INT32_MAX).own;
    return err == RB_OK ? rb_node_ocsp_create(node, own_files) : err;
}

static void free_node(struct rb_node *node)
{
    rb_jetstream_stop(node->jetstream);
    rb_node_memory_stop(node->memory);
    pthread_mutex_lock(&node->lock);
    node->release = true;
    pthread_cond_broadcast(&node->told);
    pthread_cond_broadcast(&node->changed);
    pthread_mutex_unlock(&node->lock);
    for (uint32_t i = 0; node->shards != NULL && i < node->shared.shard_count; i++) {
        if (node->shards[i].running) {
            (void)pthread_join(node->shards[i].thread, NULL);
        }
    }
    if (node->jetstream != NULL) {
        rb_log_inf(node->log, "JetStream Shutdown");
    }
    node->shared.system->destroy_services(node->services);
    rb_ocsp_destroy(node->ocsp);
    if (node->shared.exits && node->work != NULL) { /* ends only what is more than memory */
        rb_work_stop(node->work);
        rb_driver_destroy(node->driver);
        rb_jetstream_destroy(node->jetstream);
        return;
    }
    rb_work_destroy(node->work);
    if (node->have_mail) {
        rb_mail_deinit(&node->mail);
    }
    rb_driver_destroy(node->driver);
    rb_core_settings_release(node->shared.settings);
    rb_jetstream_destroy(node->jetstream);
    rb_node_memory_destroy(node->memory);
    rb_trends_destroy(node->trends);
    rb_gates_destroy(node->shared.gates);
    rb_members_destroy(node->shared.members);
    rb_leaf_table_destroy(node->shared.leaf_table);
    rb_gateway_table_destroy(node->shared.gateway_table);
    rb_node_config_release(node->jetstream_config);
    rb_node_free_accounts(node);
    rb_account_table_deinit(&node->accounts);
    rb_nkey_wipe(&node->shared.keys.identity);
    rb_nkey_wipe(&node->shared.keys.curve);
    rb_node_config_release(&node->current->config);
    (void)pthread_mutex_destroy(&node->lock);
    (void)pthread_mutex_destroy(&node->reload_lock);
    (void)pthread_mutex_destroy(&node->apply_lock);
    (void)pthread_mutex_destroy(&node->resolved_lock);
    (void)pthread_cond_destroy(&node->changed);
    (void)pthread_cond_destroy(&node->told);
    free(node->shards);
    free(node);
}

struct node_config *rb_node_config_make(const struct rb_config *config, uint64_t load_wall_ns)
{
    struct node_config *made = malloc(sizeof(*made));
    if (made != NULL) {
        atomic_init(&made->ref_count, 1);
        made->load_wall_ns = load_wall_ns;
        rb_config_copy(&made->config, config);
    }
    return made;
}

static enum rb_err make_node(const struct rb_node_options *options, struct rb_node **ret_node,
                             char error[RB_NODE_ERROR_MAX])
{
    struct rb_node *node = calloc(1, sizeof(*node));
    if (node == NULL) {
        return RB_ERR_MEMORY;
    }
    node->current = rb_node_config_make(options->config, rb_node_wall_ns());
    if (node->current == NULL) {
        free(node);
        return RB_ERR_MEMORY;
    }
    node->log = options->log;
    node->host = options->host;
    node->cancel = options->cancel;
    node->steps = options->steps;
    (void)pthread_mutex_init(&node->lock, NULL);
    (void)pthread_mutex_init(&node->reload_lock, NULL);
    (void)pthread_mutex_init(&node->apply_lock, NULL);
    (void)pthread_mutex_init(&node->resolved_lock, NULL);
    rb_account_table_init(&node->accounts);
    rb_cond_init(&node->changed);
    rb_cond_init(&node->told);
    rb_shortages_init(&node->shortages, node->log);
    const struct rb_config *config = &node->current->config;
    int cpus[RB_SHARDS_MAX];
    uint32_t cpu_count = usable_cpus(cpus);
    uint64_t memory = config->memory_budget_bytes == 0
                          ? rb_node_default_budget(node->log, config->shards)
                          : config->memory_budget_bytes;
    uint32_t count = rb_node_shards_for(config);
    if (config->balance_shards && count > 1) {
        rb_loads_init(&node->loads,
                      rb_machine_shards("", (uint32_t)rb_min(count, cpu_count), UINT64_MAX));
        node->shared.loads = &node->loads;
    }
    enum rb_err err = make_shared(node, options, count, error);
    if (err == RB_OK) {
        node->shards = calloc(count, sizeof(*node->shards));
        err = node->shards == NULL ? RB_ERR_MEMORY : rb_node_memory_create(node, memory);
    }
    if (err == RB_OK) {
        err = node->shared.system->create_services(node, &node->services);
        node->shared.services = node->services;
    }
    if (err != RB_OK) {
        free_node(node);
        return err;
    }
    for (uint32_t i = 0; i < count; i++) {
        node->shards[i] = (struct node_shard){
            .node = node, .index = i, .cpu = config->pin_shards && count <= cpu_count ? cpus[i] : -1
        };
        rb_budget_join(&node->shards[i].budget, &node->memory->pool, i);
    }
    *ret_node = node;
    return RB_OK;
}

static void pass_progress(void *ctx, const char *text)
{
    const struct rb_node *node = ctx;
    if (node->host.progress != NULL) {
        node->host.progress(node->host.ctx, text);
    }
}

static enum rb_err start_jetstream(struct rb_node *node, char error[RB_NODE_ERROR_MAX])
{
    const struct rb_config *config = &node->current->config;
    char why[RB_JETSTREAM_ERROR_MAX];
    if (!config->jetstream.enabled) {
        return RB_OK;
    }
    node->jetstream_config = rb_node_config_hold(node, NULL);
    node->jetstream_ns = rb_node_wall_ns();
    struct rb_jetstream_options options = { .config = node->jetstream_config,
                                            .log = node->log,
                                            .shard_count = node->shared.shard_count,
                                            .server_name = rb_slice_text(node->shared.server_name),
                                            .server_id = rb_slice_text(node->shared.server_id),
                                            .loads = node->shared.loads,
                                            .members = node->shared.members,
                                            .leaf_table = node->shared.leaf_table,
                                            .wake = wake_shard,
                                            .progress = pass_progress,
                                            .ctx = node,
                                            .steps = node->steps };
    rb_progress_begin(node->steps, "opening the store");
    enum rb_err err = rb_jetstream_create(&options, &node->jetstream, why);
    if (err != RB_OK) {
        node->jetstream = NULL;
        (void)snprintf(error, RB_NODE_ERROR_MAX, "Can't start JetStream: %s", why);
    }
    node->shared.jetstream = node->jetstream;
    return err;
}

/* Runs the threads until each has its resources; returns the first error. */
static enum rb_err start_threads(struct rb_node *node, char error[RB_NODE_ERROR_MAX])
{
    uint32_t started = 0;
    enum rb_err err = RB_OK;
    for (; started < node->shared.shard_count; started++) {
        struct node_shard *s = &node->shards[started];
        if (!rb_thread_start(&s->thread, rb_node_shard_main, s)) {
            (void)snprintf(error, RB_NODE_ERROR_MAX,
                           "cannot start the thread of shard %u; raise the limit of threads "
                           "(TasksMax=, ulimit -u) or lower shards",
                           started);
            err = RB_ERR_LIMIT;
            break;
        }
        s->running = true;
    }
    pthread_mutex_lock(&node->lock);
    while (node->up_count < started) {
        pthread_cond_wait(&node->changed, &node->lock);
    }
    for (uint32_t i = 0; i < started && err == RB_OK; i++) {
        err = node->shards[i].err;
        if (err != RB_OK) {
            (void)snprintf(error, RB_NODE_ERROR_MAX, "shard %u: %s", i,
                           node->shards[i].why[0] != '\0' ? node->shards[i].why : rb_err_text(err));
        }
    }
    node->go = err == RB_OK;
    node->abandon = err != RB_OK;
    pthread_cond_broadcast(&node->told);
    pthread_cond_broadcast(&node->changed);
    pthread_mutex_unlock(&node->lock);
    return err;
}

void rb_node_wake_all(struct rb_node *node)
{
    for (uint32_t i = 0; i < node->shared.shard_count; i++) {
        rb_driver_wake(node->driver, i);
    }
}

enum rb_err rb_node_create(const struct rb_node_options *options, struct rb_node **ret_node,
                           char error[RB_NODE_ERROR_MAX])
{
    error[0] = '\0';
    enum rb_err err = make_node(options, ret_node, error);
    if (err != RB_OK && error[0] == '\0') {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "%s", rb_err_text(err));
    }
    return err;
}

static bool is_canceled(const struct rb_node *node)
{
    return node->cancel != NULL && atomic_load(node->cancel);
}

static void tell_progress(struct rb_node *node)
{
    char text[RB_JETSTREAM_PROGRESS_MAX];
    if (node->jetstream != NULL && rb_jetstream_take_progress(node->jetstream, text)) {
        pass_progress(node, text);
    }
}

enum rb_err rb_node_open(struct rb_node *node, char error[RB_NODE_ERROR_MAX])
{
    error[0] = '\0';
    rb_progress_begin(node->steps, "fetching OCSP responses");
    enum rb_err err = rb_node_ocsp_prepare(node, &node->current->config, node->shared.settings,
                                           node->cancel, error);
    if (err == RB_OK) {
        rb_ocsp_commit(node->ocsp);
        rb_progress_begin(node->steps, "loading accounts");
        err = node->shared.system->prepare_services(node->services, error);
    }
    if (err == RB_OK) {
        err = start_jetstream(node, error);
    }
    if (err == RB_OK) {
        err = rb_node_descriptors_open(node, error);
    }
    if (err == RB_OK) {
        rb_progress_begin(node->steps, node->jetstream != NULL ? "recovering the store"
                                                               : "starting its threads");
        err = start_threads(node, error);
    }
    node->quick_start = rb_cond_deadline(QUICK_START_NS);
    if (err == RB_OK) {
        node->shared.system->configure_services(node->services);
    }
    if (err == RB_OK && node->host.up != NULL) {
        err = node->host.up(node->host.ctx, error);
    }
    if (err != RB_OK) {
        return err;
    }
    pthread_mutex_lock(&node->lock);
    while (!node->listened && !is_canceled(node)) {
        struct timespec until = rb_cond_deadline(CANCEL_POLL_NS);
        (void)pthread_cond_timedwait(&node->changed, &node->lock, &until);
        pthread_mutex_unlock(&node->lock);
        tell_progress(node);
        pthread_mutex_lock(&node->lock);
    }
    err = node->listened ? node->shards[0].err : RB_ERR_CANCELED;
    if (err == RB_ERR_CANCELED) {
        (void)snprintf(node->listen_error, sizeof(node->listen_error), "the start was canceled");
    }
    pthread_mutex_unlock(&node->lock);
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "%s", node->listen_error);
    }
    return err;
}

void rb_node_end(struct rb_node *node)
{
    if (node->jetstream != NULL && atomic_load(&node->shared.stopping) == 0) {
        rb_log_inf(node->log, "Initiating JetStream Shutdown...");
    }
    atomic_store(&node->shared.stopping, 1);
    rb_ocsp_cancel(node->ocsp);
    rb_node_wake_all(node);
}

static void announce_here(void *shard, void *arg)
{
    rb_shard_announce(shard, *(const enum rb_node_event *)arg);
}

static void nothing(void *shard, void *arg)
{
    (void)shard;
    (void)arg;
}

/* A shard answers the first question when it has published its mail, and the second when it has
 * taken that of the others. */
void rb_node_flush(struct rb_node *node)
{
    uint32_t count = node->shared.shard_count;
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < 2 * count && err == RB_OK; i++) {
        err = rb_node_ask(node, i % count, nothing, NULL, NULL, ANNOUNCE_NS);
    }
}

void rb_node_announce(struct rb_node *node, enum rb_node_event event)
{
    enum rb_node_event *arg = malloc(sizeof(*arg));
    if (arg == NULL) {
        return;
    }
    *arg = event;
    enum rb_err err = rb_node_ask(node, 0, announce_here, arg, free, ANNOUNCE_NS);
    if (err != RB_ERR_TIMEOUT) {
        free(arg);
    }
    if (err == RB_OK) {
        rb_node_flush(node);
    }
}

void rb_node_stop(struct rb_node *node)
{
    node->shared.system->stop_services(node->services);
    rb_node_announce(node, RB_NODE_SHUTDOWN);
    pthread_mutex_lock(&node->lock);
    node->hurry = true;
    rb_node_end(node);
    pthread_cond_broadcast(&node->changed);
    pthread_mutex_unlock(&node->lock);
    rb_node_duck_join(node);
    free_node(node);
}
