/* node_thread.c - the thread of a shard, from its ring to its end.
 *
 * 1. A shard makes and frees its ring, transport and memory on its own thread, because an
 *    io_uring with SINGLE_ISSUER belongs to the thread that made it.
 * 2. Shard 0 listens only when all shards are up, so that any of them can be handed a connection.
 * 3. With JetStream shard 0 listens when every stream is recovered: clients that connect find all
 *    of them.
 * 4. A shard's thread ends when all shards have stopped: until then it takes the others' mail.
 */
#include "server/node/node_inside.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>

#include "cluster/members/members.h"
#include "server/config/config_cluster.h"
#include "server/jetstream/jetstream.h"

#define STOP_POLL_NS 5000000
#define CLOSE_TURNS_MAX 2000

static enum rb_err open_disk(void *ctx, const char *path, struct rb_disk **ret_disk, char why[128])
{
    struct node_shard *s = ctx;
    return rb_driver_open_disk(s->node->driver, s->index, path, ret_disk, why);
}

static enum rb_err make_shard(struct node_shard *s)
{
    struct rb_node *node = s->node;
    rb_env_init_system(&s->env);
    if (rb_driver_port_networks(node->driver) != NULL) { /* the thread runs while it polls */
        s->env.cpu_ns = s->env.queued_ns = NULL;
    }
    enum rb_err err = rb_driver_open(node->driver, s->index, &s->budget, &s->transport, s->why);
    if (err != RB_OK) {
        return err;
    }
    struct rb_shard_options shard_options = { .index = s->index,
                                              .shared = &node->shared,
                                              .env = &s->env,
                                              .transport = s->transport,
                                              .budget = &s->budget };
    err = rb_shard_create(&shard_options, &s->shard);
    if (err == RB_OK && node->jetstream != NULL) {
        err = rb_jetstream_part_create(node->jetstream, rb_shard_core(s->shard), open_disk, s,
                                       &s->jetstream, s->why);
        rb_shard_set_jetstream(s->shard, s->jetstream);
    }
    return err;
}

/* Closes the homes of a shard that never ran, because another part failed. False: their disk
 * hangs. */
static bool close_jetstream(struct node_shard *s)
{
    if (s->jetstream == NULL) {
        return true;
    }
    rb_jetstream_part_close(s->jetstream);
    for (uint32_t i = 0; i < CLOSE_TURNS_MAX && !rb_jetstream_part_closed(s->jetstream); i++) {
        (void)rb_shard_turn(s->shard, STOP_POLL_NS);
    }
    bool closed = rb_jetstream_part_closed(s->jetstream);
    if (closed) {
        rb_jetstream_part_destroy(s->jetstream);
    }
    return closed;
}

static void unmake_shard(struct node_shard *s)
{
    if ((s->shard != NULL && rb_shard_gave_up(s->shard)) || !close_jetstream(s)) {
        return; /* operations that hang in the kernel keep their memory */
    }
    if (s->shard != NULL && !s->node->shared.exits) {
        rb_shard_destroy(s->shard);
    }
    rb_driver_close(s->node->driver, s->index);
    rb_jetstream_remove_temporary(s->node->jetstream, s->index);
}

static void pin_thread(const struct node_shard *s)
{
    if (s->cpu >= 0) {
        cpu_set_t set;
        CPU_ZERO(&set);
        CPU_SET((size_t)s->cpu, &set);
        (void)pthread_setaffinity_np(pthread_self(), sizeof(set), &set);
    }
}

static bool wait_for_go(struct node_shard *s)
{
    struct rb_node *node = s->node;
    pthread_mutex_lock(&node->lock);
    node->up_count++;
    pthread_cond_broadcast(&node->changed);
    while (!node->go && !node->abandon) {
        pthread_cond_wait(&node->told, &node->lock);
    }
    bool run = node->go && s->err == RB_OK;
    pthread_mutex_unlock(&node->lock);
    return run;
}

/* Listens on "0.0.0.0" for IPv6 too, as nats-server does. False where the machine has none; then
 * nothing is bound. */
static bool listen_both(struct node_shard *s, struct rb_addr addr, uint32_t type,
                        struct rb_addr *ret_bound, enum rb_err *ret_err)
{
    struct rb_addr both = { .family = 6, .port = addr.port };
    *ret_err = rb_shard_listen(s->shard, &both, NULL, type, ret_bound);
    if (*ret_err == RB_OK) {
        addr.port = ret_bound->port;
        *ret_bound = addr;
    }
    return *ret_err == RB_OK || *ret_err == RB_ERR_IN_USE || *ret_err == RB_ERR_LIMIT;
}

/* Listens where a DPDK port exists: there "0.0.0.0" and "::" are the port's addresses and the kernel's
 * loopback, and none of the kernel's other interfaces. */
static enum rb_err listen_port(struct node_shard *s, struct rb_addr addr, uint32_t type,
                               struct rb_addr *ret_bound)
{
    const struct rb_networks *own = rb_driver_port_networks(s->node->driver);
    struct rb_addr loopback = { .family = 4, .ip = { 127, 0, 0, 1 } }, bound;
    if (!rb_addr_is_any(&addr)) {
        return rb_networks_own(own, &addr) || rb_addr_is_loopback(&addr)
                   ? rb_shard_listen(s->shard, &addr, NULL, type, ret_bound)
                   : RB_ERR_ADDRESS;
    }
    loopback.port = addr.port;
    enum rb_err err = rb_shard_bind(s->shard, &loopback, NULL, type, &bound);
    if (err == RB_OK) {
        addr.port = bound.port;
        err = rb_shard_listen(s->shard, &addr, NULL, type, ret_bound);
    }
    if (err == RB_OK) {
        *ret_bound = *rb_networks_first(own);
        ret_bound->port = addr.port;
        rb_log_inf(
            s->node->log,
            "Port %u is served on the dpdk port and on the kernel's loopback, and on no other "
            "interface",
            addr.port);
    }
    return err;
}

static enum rb_err listen_at(struct node_shard *s, const char *host, int32_t port, uint32_t type,
                             struct rb_addr *ret_bound)
{
    struct rb_addr addr;
    enum rb_err err = rb_addr_parse(host, port < 0 ? 0 : (uint16_t)port, &addr);
    if (err == RB_OK && rb_driver_port_networks(s->node->driver) != NULL) {
        err = listen_port(s, addr, type, ret_bound);
    } else if (err == RB_OK && (addr.family != 4 || !rb_addr_is_any(&addr) ||
                                !listen_both(s, addr, type, ret_bound, &err))) {
        err = rb_shard_listen(s->shard, &addr, NULL, type, ret_bound);
    }
    if (err != RB_OK) {
        struct rb_node *node = s->node;
        const char *shown = host[0] == '\0' ? "0.0.0.0" : host;
        (void)snprintf(node->listen_error, sizeof(node->listen_error),
                       "Error listening on port: %s:%d, \"listen tcp %s:%d: bind: %s\"", shown,
                       port, shown, port,
                       err == RB_ERR_IN_USE ? "address already in use" : rb_err_text(err));
    }
    return err;
}

static enum rb_err listen_unix(struct node_shard *s, const char *path)
{
    struct rb_addr none = { 0 }, bound;
    enum rb_err err = rb_shard_listen(s->shard, &none, path, RB_TYPE_STANDARD, &bound);
    if (err != RB_OK) {
        (void)snprintf(s->node->listen_error, sizeof(s->node->listen_error),
                       "Error listening on unix_socket \"%s\": %s", path,
                       err == RB_ERR_IN_USE ? "another server listens there" : rb_err_text(err));
    }
    return err;
}

static void warn_insecure(const struct rb_node *node, bool insecure, const char *links)
{
    if (insecure) {
        rb_log_wrn(node->log,
                   "TLS certificate chain and hostname of solicited %s will not be "
                   "verified. DO NOT USE IN PRODUCTION!",
                   links);
    }
}

void rb_node_warn_insecure(const struct rb_node *node, const struct rb_config *config)
{
    const struct rb_config_leaf *leaf = config->lists->leaf;
    const struct rb_config_gateway *gateway = config->lists->gateway;
    bool leafs = false, gateways = gateway != NULL && gateway->tls.insecure;
    for (uint32_t i = 0; leaf != NULL && i < leaf->options.remote_count; i++) {
        leafs |= leaf->remotes[i].tls.insecure;
    }
    for (uint32_t i = 0; gateway != NULL && i < gateway->options.remote_count; i++) {
        gateways |= gateway->remote_tls[i].insecure;
    }
    warn_insecure(node, node->shared.members != NULL && config->lists->cluster_tls.insecure,
                  "routes");
    warn_insecure(node, leafs, "leafnodes");
    warn_insecure(node, gateways, "gateways");
}

static enum rb_err listen_gateways(struct node_shard *s, const struct rb_gateway_options *options)
{
    struct rb_node *node = s->node;
    char text[RB_ADDR_TEXT_MAX];
    enum rb_err err =
        listen_at(s, options->host, options->port, RB_TYPE_GATEWAY, &node->bound.gateway);
    if (err == RB_OK) {
        rb_log_inf(node->log, "Gateway name is %s", options->name);
        rb_log_inf(node->log, "Listening for gateways connections on %s",
                   rb_addr_format(&node->bound.gateway, text));
        if (options->advertise != NULL) {
            rb_log_inf(node->log, "Advertise address for gateway \"%s\" is set to %s",
                       options->name, options->advertise);
        } else {
            rb_log_inf(node->log, "Address for gateway \"%s\" is %s", options->name, text);
        }
    }
    return err;
}

static enum rb_err listen_leafs(struct node_shard *s, const struct rb_leaf_options *options)
{
    struct rb_node *node = s->node;
    char text[RB_ADDR_TEXT_MAX];
    enum rb_err err =
        listen_at(s, options->host, options->port, RB_TYPE_LEAFNODE, &node->bound.leaf);
    if (err == RB_OK) {
        rb_log_inf(node->log, "Listening for leafnode connections on %s",
                   rb_addr_format(&node->bound.leaf, text));
        if (options->advertise != NULL) {
            rb_log_inf(node->log, "Advertise address for leafnode is set to %s",
                       options->advertise);
        }
    }
    return err;
}

static enum rb_err listen_routes(struct node_shard *s)
{
    struct rb_node *node = s->node;
    const struct rb_cluster_options *options = node->current->config.lists->cluster;
    struct rb_cluster_name name;
    char text[RB_ADDR_TEXT_MAX];
    enum rb_err err = listen_at(s, options->host, options->port, RB_TYPE_ROUTE, &node->bound.route);
    if (err == RB_OK) {
        rb_members_name(node->shared.members, &name);
        rb_log_inf(node->log, "Cluster name is %s", name.text);
        if (name.dynamic) {
            rb_log_wrn(node->log, "Cluster name was dynamically generated, consider setting one");
        }
        rb_log_inf(node->log, "Listening for route connections on %s",
                   rb_addr_format(&node->bound.route, text));
    }
    return err;
}

static enum rb_err listen_all(struct node_shard *s)
{
    struct rb_node *node = s->node;
    const struct rb_config *config = &node->current->config;
    enum rb_err err = RB_OK;
    if (config->ws_set && config->ws_port != 0) {
        err = listen_at(s, config->ws_host, config->ws_port, RB_TYPE_WEBSOCKET, &node->bound.ws);
    }
    const struct rb_config_mqtt *mqtt = &config->lists->mqtt;
    if (err == RB_OK && mqtt->port != 0) {
        err = listen_at(s, mqtt->host, mqtt->port, RB_TYPE_MQTT, &node->bound.mqtt);
    }
    if (err == RB_OK && config->unix_socket[0] != '\0') {
        err = listen_unix(s, config->unix_socket);
    }
    if (err == RB_OK) {
        err = listen_at(s, config->host, config->port, RB_TYPE_STANDARD, &node->bound.client);
    }
    if (err == RB_OK && config->lists->gateway != NULL) {
        err = listen_gateways(s, &config->lists->gateway->options);
    }
    if (err == RB_OK && config->lists->leaf != NULL && config->lists->leaf->options.listens) {
        err = listen_leafs(s, &config->lists->leaf->options);
    }
    if (err == RB_OK && rb_config_has_cluster(config)) { /* last: routes tell the other ports */
        err = listen_routes(s);
    }
    rb_node_warn_insecure(node, config);
    return err;
}

static void listen_first(struct node_shard *s)
{
    struct rb_node *node = s->node;
    enum rb_err err =
        node->current->config.jetstream.ahead == RB_CONFIG_AHEAD_NO ? listen_all(s) : RB_OK;
    char why[RB_JETSTREAM_ERROR_MAX];
    if (err == RB_OK && node->jetstream != NULL && !rb_jetstream_listens(node->jetstream, why)) {
        (void)snprintf(node->listen_error, sizeof(node->listen_error), "Can't start JetStream: %s",
                       why);
        err = RB_ERR_IO;
        atomic_store(&node->shared.stopping, 1); /* before this shard accepts a client */
    }
    pthread_mutex_lock(&node->lock);
    s->err = err;
    node->listened = true;
    pthread_cond_broadcast(&node->changed);
    pthread_mutex_unlock(&node->lock);
}

/* Logs the duration in Go's form, as in nats-server's line. */
static void log_jetstream_start(struct rb_node *node)
{
    uint64_t now_ns = rb_node_wall_ns();
    rb_log_inf(node->log, "Took %.3fms to start JetStream",
               (double)(now_ns - node->jetstream_ns) / 1e6);
}

/* Invariant 3. True when the shard listens, or will not. */
static bool listen_when_ready(struct node_shard *s)
{
    struct rb_node *node = s->node;
    char why[RB_JETSTREAM_ERROR_MAX];
    if (atomic_load(&node->shared.stopping) != 0) {
        return true; /* the start was given up */
    }
    if (node->jetstream == NULL) {
        listen_first(s);
        return true;
    }
    if (rb_jetstream_failed(node->jetstream, why)) {
        pthread_mutex_lock(&node->lock);
        (void)snprintf(node->listen_error, sizeof(node->listen_error), "Can't start JetStream: %s",
                       why);
        s->err = RB_ERR_IO;
        node->listened = true;
        pthread_cond_broadcast(&node->changed);
        pthread_mutex_unlock(&node->lock);
        return true;
    }
    if (!rb_jetstream_ready(node->jetstream)) {
        return false;
    }
    log_jetstream_start(node);
    listen_first(s);
    return true;
}

/* Keeps the shards of a node that ended by itself, for threads that still read their counters. */
static void wait_for_release(struct rb_node *node, struct rb_shard *shard)
{
    rb_shard_close(shard);
    pthread_mutex_lock(&node->lock);
    pthread_cond_broadcast(&node->changed);
    while (!node->release) {
        pthread_cond_wait(&node->told, &node->lock);
    }
    pthread_mutex_unlock(&node->lock);
}

void *rb_node_shard_main(void *arg)
{
    struct node_shard *s = arg;
    struct rb_node *node = s->node;
    char name[16];
    (void)snprintf(name, sizeof(name), "shard-%u", s->index);
    (void)pthread_setname_np(pthread_self(), name);
    pin_thread(s);
    s->err = make_shard(s);
    if (wait_for_go(s)) {
        bool counted = false, listened = s->index != 0;
        while (atomic_load(&node->stopped_count) < node->shared.shard_count) {
            if (!listened && listen_when_ready(s)) {
                listened = true;
            }
            int64_t trim_ns = rb_block_trim(rb_shard_core(s->shard)->now_ns);
            (void)rb_shard_turn(s->shard, counted ? STOP_POLL_NS : trim_ns);
            if (!counted && rb_shard_stopped(s->shard)) {
                counted = true;
                if (atomic_fetch_add(&node->stopped_count, 1) + 1 == node->shared.shard_count) {
                    rb_node_wake_all(node);
                }
            }
        }
        wait_for_release(node, s->shard);
    }
    unmake_shard(s);
    rb_block_free_kept();
    return NULL;
}
