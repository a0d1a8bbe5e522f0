/* start.c - the order of things at start, reload and end.
 *
 *   pid file -> node created -> log its name -> JetStream starts -> threads -> monitor ->
 *   JetStream recovered -> listeners -> log their addresses -> ports file -> ready
 */
#include "server/process/start.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "server/diagnose/inspector.h"
#include "server/monitor/monitor.h"
#include "server/monitor/probe.h"
#include "server/monitor/source.h"
#include "server/ocsp/ocsp.h"
#include "server/process/files.h"
#include "server/process/logout.h"
#include "server/shard/shard.h"
#include "server/system/events.h"
#include "server/system/services.h"
#include "tls/tls.h"

#define PAYLOAD_WISE (8u * 1024 * 1024)
#define PROGRAM_MAX 64

struct rb_running {
    struct rb_start_options options;
    struct rb_node *node;
    struct rb_log *log;
    struct rb_monitor *monitor;
    struct rb_monitor_source source, health;
    struct rb_probe *probe;
    struct rb_monitor_source probed;
    struct rb_inspector *inspector;
    char program[PROGRAM_MAX];
    char ports_path[RB_PORTS_PATH_MAX];
    /* Of a reload under way: */
    char next_ports_path[RB_PORTS_PATH_MAX];
    struct rb_tls_context *next_tls;
};

/* Files */

static enum rb_err write_pid(const struct rb_config *config, char error[RB_NODE_ERROR_MAX])
{
    char why[RB_NODE_ERROR_MAX - 64];
    if (config->pid_file[0] == '\0') {
        return RB_OK;
    }
    enum rb_err err = rb_pid_file_write(config->pid_file, why, sizeof(why));
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "Could not write pidfile: %s", why);
    }
    return err;
}

static struct rb_port listener_port(enum rb_port_kind kind, bool tls, const struct rb_addr *addr)
{
    const bool both = addr->family == 4 && rb_addr_is_any(addr);
    return (struct rb_port){ .kind = kind, .tls = tls, .addr = *addr, .both = both };
}

static size_t list_ports(struct rb_running *running, const struct rb_config *config,
                         struct rb_port ports[RB_PORT_KINDS])
{
    size_t count = 0;
    const struct rb_node_addrs *const bound = rb_node_addrs(running->node);
    bool tls = config->lists->tls.set && !config->allow_non_tls;
    ports[count++] = listener_port(RB_PORT_NATS, tls, &bound->client);
    uint16_t monitor = rb_running_monitor_port(running);
    if (monitor != 0) {
        struct rb_addr addr = { .family = 4, .ip = { 127, 0, 0, 1 }, .port = monitor };
        ports[count++] = listener_port(RB_PORT_MONITORING, config->https_port != 0, &addr);
    }
    if (bound->route.port != 0) {
        ports[count++] =
            listener_port(RB_PORT_CLUSTER, config->lists->cluster_tls.set, &bound->route);
    }
    if (bound->ws.port != 0) {
        ports[count++] =
            listener_port(RB_PORT_WEBSOCKET, config->lists->websocket_tls.set, &bound->ws);
    }
    if (bound->leaf.port != 0) {
        ports[count++] =
            listener_port(RB_PORT_LEAFNODES, config->lists->leaf->tls.set, &bound->leaf);
    }
    if (bound->gateway.port != 0) {
        ports[count++] =
            listener_port(RB_PORT_GATEWAY, config->lists->gateway->tls.set, &bound->gateway);
    }
    return count;
}

static enum rb_err write_ports(struct rb_running *running, const struct rb_config *config,
                               char path[RB_PORTS_PATH_MAX], char error[RB_NODE_ERROR_MAX])
{
    struct rb_port ports[RB_PORT_KINDS];
    char why[RB_NODE_ERROR_MAX - 64];
    path[0] = '\0';
    if (config->ports_file_dir[0] == '\0') {
        return RB_OK;
    }
    size_t count = list_ports(running, config, ports);
    enum rb_err err = rb_ports_file_write(config->ports_file_dir, running->program, ports, count,
                                          path, why, sizeof(why));
    if (err != RB_OK) {
        path[0] = '\0';
        (void)snprintf(error, RB_NODE_ERROR_MAX, "Error writing ports file: %s", why);
    }
    return err;
}

/* Says what the configuration asks for in vain. */
static void log_no_effect(struct rb_log *log, const struct rb_config_lists *lists)
{
    for (uint32_t i = 0; i < lists->tuning_count; i++) {
        rb_log_wrn(log, RB_CONFIG_TUNING_TEXT, lists->tuning[i].name, lists->tuning[i].why);
    }
}

/* Reload */

/* Makes a TLS context from the client listener's tls block, but asks for no client certificate:
 * browsers and scrapers have none. NULL: no https. */
static enum rb_err monitor_tls(const struct rb_node *node, const struct rb_config *config,
                               struct rb_tls_context **ret_tls, char error[RB_NODE_ERROR_MAX])
{
    *ret_tls = NULL;
    if (config->https_port == 0 || !config->lists->tls.set) {
        return RB_OK;
    }
    struct rb_tls_options tls;
    rb_config_tls_options(&config->lists->tls, &tls);
    tls.verify = tls.verify_optional = false;
    tls.pinned_count = 0;
    struct rb_tls_context *context = NULL;
    enum rb_err err = rb_tls_context_create(&tls, &context, error, RB_NODE_ERROR_MAX);
    if (err == RB_OK) {
        err = rb_ocsp_attach(rb_node_ocsp(node), RB_OCSP_MONITOR, &config->lists->tls, context,
                             error);
    }
    if (err != RB_OK) {
        rb_tls_context_release(context);
        return err;
    }
    *ret_tls = context;
    return RB_OK;
}

static void undo_files(struct rb_running *running, const struct rb_config *wanted, bool pid)
{
    if (pid) {
        (void)unlink(wanted->pid_file);
    }
    rb_ports_file_remove(running->next_ports_path);
    running->next_ports_path[0] = '\0';
    rb_tls_context_release(running->next_tls);
    running->next_tls = NULL;
}

static enum rb_err prepare(void *ctx, const struct rb_config *before,
                           const struct rb_config *wanted, const struct rb_config_changes *changes,
                           char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_running *running = ctx;
    bool pid = strcmp(before->pid_file, wanted->pid_file) != 0 && wanted->pid_file[0] != '\0';
    bool ports = strcmp(before->ports_file_dir, wanted->ports_file_dir) != 0;
    running->next_ports_path[0] = '\0';
    enum rb_err err = pid ? write_pid(wanted, error) : RB_OK;
    if (err != RB_OK) {
        return err;
    }
    if (ports) {
        err = write_ports(running, wanted, running->next_ports_path, error);
    }
    if (err == RB_OK && running->monitor != NULL) {
        err = monitor_tls(running->node, wanted, &running->next_tls, error);
    }
    if (err == RB_OK && (changes->what & RB_CHANGE_LOG) != 0 && running->options.logout != NULL) {
        err = rb_logout_switch(running->options.logout, wanted, error, RB_CONFIG_ERROR_MAX);
    }
    if (err != RB_OK) {
        undo_files(running, wanted, pid);
    }
    return err;
}

static void applied(void *ctx, const struct rb_config *before, const struct rb_config *now,
                    const struct rb_config_changes *changes)
{
    struct rb_running *running = ctx;
    log_no_effect(running->log, now->lists);
    if (running->monitor != NULL) {
        rb_monitor_set_allowed(running->monitor, now->http_allowed);
    }
    if (running->next_tls != NULL) {
        rb_monitor_set_tls(running->monitor, running->next_tls);
        rb_tls_context_release(running->next_tls);
        running->next_tls = NULL;
    }
    if (strcmp(before->pid_file, now->pid_file) != 0 && before->pid_file[0] != '\0') {
        (void)unlink(before->pid_file);
    }
    if (strcmp(before->ports_file_dir, now->ports_file_dir) != 0) {
        rb_ports_file_remove(running->ports_path);
        memcpy(running->ports_path, running->next_ports_path, sizeof(running->ports_path));
        running->next_ports_path[0] = '\0';
    }
}

static enum rb_err load(void *ctx, const struct rb_config *before, struct rb_config *ret_config,
                        char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_running *running = ctx;
    return running->options.load(running->options.ctx, before, ret_config, error);
}

static void ended(void *ctx)
{
    struct rb_running *running = ctx;
    if (running->options.ended != NULL) {
        running->options.ended(running->options.ctx);
    }
}

static void progress(void *ctx, const char *text)
{
    struct rb_running *running = ctx;
    if (running->options.progress != NULL) {
        running->options.progress(running->options.ctx, text);
    }
}

/* Lines */

static void log_name(struct rb_running *running, const struct rb_config *config)
{
    struct rb_log *log = running->log;
    rb_log_inf(log, "  Name:     %s", rb_node_name(running->node));
    rb_log_inf(log, "  ID:       %s", rb_node_id(running->node));
    rb_log_inf(log, "  Shards:   %u, transport %s", rb_node_shard_count(running->node),
               rb_node_transport(running->node));
    if (config->policy->plain_passwords) {
        rb_log_wrn(log, "Plaintext passwords detected, use nkeys or bcrypt");
    }
    if (config->config_file[0] != '\0') {
        rb_log_inf(log, "Using configuration file: %s (%s)", config->config_file,
                   config->config_digest);
    }
    log_no_effect(log, config->lists);
    if (config->max_payload > PAYLOAD_WISE) {
        rb_log_wrn(log, "Maximum payloads over 8.00 MB are generally discouraged and could lead to "
                        "poor performance");
    }
}

static void log_listeners(struct rb_running *running, const struct rb_config *config)
{
    struct rb_log *log = running->log;
    char addr[RB_ADDR_TEXT_MAX];
    const struct rb_addr *ws = &rb_node_addrs(running->node)->ws;
    if (ws->port != 0) {
        bool tls = config->lists->websocket_tls.set;
        rb_log_inf(log, "Listening for websocket clients on %s://%s", tls ? "wss" : "ws",
                   rb_addr_format(ws, addr));
        if (!tls) {
            rb_log_wrn(log, "Websocket not configured with TLS. DO NOT USE IN PRODUCTION!");
        }
    }
    const struct rb_addr *mqtt = &rb_node_addrs(running->node)->mqtt;
    if (mqtt->port != 0) {
        rb_log_inf(log, "Listening for MQTT clients on %s://%s",
                   config->lists->mqtt.tls.set ? "tls" : "mqtt", rb_addr_format(mqtt, addr));
    }
    if (config->unix_socket[0] != '\0') {
        rb_log_inf(log, "Listening for client connections on unix:%s", config->unix_socket);
    }
    rb_log_inf(log, "Listening for client connections on %s",
               rb_addr_format(&rb_node_addrs(running->node)->client, addr));
    if (config->proxy_protocol) {
        rb_log_inf(log, "PROXY protocol enabled for client connections");
    }
    if (config->lists->tls.set) {
        rb_log_inf(log, "TLS %s for client connections",
                   config->allow_non_tls ? "available" : "required");
        if (config->lists->tls.handshake_first &&
            config->lists->tls.handshake_first_fallback_ns == 0) {
            rb_log_wrn(log, "Clients that are not using \"TLS Handshake First\" option will fail "
                            "to connect");
        }
    }
}

/* Start and end */

static enum rb_err start_monitor(struct rb_running *running, const struct rb_config *config,
                                 char error[RB_NODE_ERROR_MAX])
{
    char why[RB_MONITOR_ERROR_MAX];
    struct rb_tls_context *tls;
    bool secure = config->https_port != 0;
    if (config->http_port == 0 && !secure) {
        rb_log_inf(running->log, "The dashboard is off: http_port 8222 (-m 8222) opens it at "
                                 "http://127.0.0.1:8222/dashboard");
        return RB_OK;
    }
    struct rb_monitor_options options = { .log = running->log,
                                          .asked_host = config->http_host,
                                          .port = secure ? config->https_port : config->http_port,
                                          .base_path = config->http_base_path,
                                          .allowed = config->http_allowed,
                                          .ask_peers = rb_ask_peers,
                                          .peers_ctx = running->node };
    enum rb_err err = rb_node_source(running->node, &running->source);
    if (err == RB_OK) {
        err = rb_node_source(running->node, &running->health);
    }
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "Can't start monitoring: %s", rb_err_text(err));
        return err;
    }
    err = monitor_tls(running->node, config, &tls, error);
    if (err != RB_OK) {
        return err;
    }
    options.source = running->source;
    options.health = running->health;
    options.requests = rb_services_page_requests(rb_node_shared(running->node)->services);
    options.tls = tls;
    options.descriptors = rb_node_shared(running->node)->descriptors;
    err = rb_monitor_start(&options, &running->monitor, why);
    rb_tls_context_release(tls);
    if (err == RB_ERR_IN_USE && running->options.monitor_optional) {
        rb_log_wrn(running->log, "Can't start monitoring: %s", why);
        return RB_OK;
    }
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "Can't start monitoring: %s", why);
    }
    return err;
}

static enum rb_err start_probe(struct rb_running *running, const struct rb_config *config,
                               char error[RB_NODE_ERROR_MAX])
{
    char why[RB_MONITOR_ERROR_MAX];
    if (config->health_port == 0) {
        return RB_OK;
    }
    struct rb_probe_options options = { .log = running->log,
                                        .host = config->health_host,
                                        .port = config->health_port };
    enum rb_err err = rb_node_source(running->node, &running->probed);
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "health: %s", rb_err_text(err));
        return err;
    }
    options.source = running->probed;
    options.descriptors = rb_node_shared(running->node)->descriptors;
    err = rb_probe_start(&options, &running->probe, why);
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "health: %s", why);
    }
    return err;
}

static void stop_monitor(struct rb_running *running)
{
    rb_inspector_stop(running->inspector);
    running->inspector = NULL;
    rb_probe_stop(running->probe);
    running->probe = NULL;
    rb_node_source_free(&running->probed);
    rb_monitor_stop(running->monitor);
    running->monitor = NULL;
    rb_node_source_free(&running->source);
    rb_node_source_free(&running->health);
}

/* Starts the monitor before the listeners: /healthz says that the server is not ready while
 * JetStream recovers for long (rb_node_await_quick_start). */
static enum rb_err up(void *ctx, char error[RB_NODE_ERROR_MAX])
{
    struct rb_running *running = ctx;
    enum rb_err err = start_monitor(running, running->options.config, error);
    if (err == RB_OK) {
        running->inspector =
            rb_inspector_start(running->node, running->log, running->options.diagnosable,
                               rb_running_monitor_port(running));
        err = start_probe(running, running->options.config, error);
    }
    return err;
}

static enum rb_err open_node(struct rb_running *running, const struct rb_config *config,
                             char error[RB_NODE_ERROR_MAX])
{
    log_name(running, config);
    enum rb_err err = rb_node_open(running->node, error); /* and the monitor, see up() */
    if (err == RB_OK) {
        log_listeners(running, config);
        err = write_ports(running, config, running->ports_path, error);
    }
    if (err == RB_OK) {
        rb_log_inf(running->log, "Server is ready");
    }
    return err;
}

static enum rb_err start_node(struct rb_running *running, char error[RB_NODE_ERROR_MAX])
{
    const struct rb_start_options *options = &running->options;
    struct rb_node_options node = { .config = options->config,
                                    .log = options->log,
                                    .system = &rb_system_account,
                                    .hook = options->hook,
                                    .in_process = options->in_process,
                                    .exits = options->exits,
                                    .cancel = options->cancel,
                                    .steps = options->steps,
                                    .host = { .ctx = running,
                                              .load = options->load == NULL ? NULL : load,
                                              .prepare = prepare,
                                              .applied = applied,
                                              .up = up,
                                              .progress = progress,
                                              .ended = ended } };
    enum rb_err err = rb_node_create(&node, &running->node, error);
    if (err != RB_OK) {
        return err;
    }
    err = open_node(running, options->config, error);
    if (err != RB_OK) {
        rb_node_settle(running->node);
        rb_ports_file_remove(running->ports_path);
        stop_monitor(running);
        rb_node_stop(running->node);
    }
    return err;
}

enum rb_err rb_running_start(const struct rb_start_options *options,
                             struct rb_running **ret_running, char error[RB_NODE_ERROR_MAX])
{
    struct rb_running *running = calloc(1, sizeof(*running));
    if (running == NULL) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "%s", rb_err_text(RB_ERR_MEMORY));
        return RB_ERR_MEMORY;
    }
    running->options = *options;
    running->log = options->log;
    (void)snprintf(running->program, sizeof(running->program), "%s", options->program);
    /* Installed under nats-server's name, it keeps the line that scripts look for. */
    rb_log_inf(running->log, "Starting %s",
               strcmp(options->program, "nats-server") == 0 ? "nats-server" : "ringbus");
    rb_log_inf(running->log, "  Version:  " RB_NATS_VERSION " (ringbus " RB_VERSION ")");
    enum rb_err err = write_pid(options->config, error);
    if (err == RB_OK) {
        err = start_node(running, error);
    }
    if (err != RB_OK) {
        free(running);
        return err;
    }
    running->options.config = NULL; /* the caller may free it now */
    *ret_running = running;
    return RB_OK;
}

void rb_running_stop(struct rb_running *running)
{
    rb_log_inf(running->log, "Initiating Shutdown...");
    rb_node_settle(running->node);
    stop_monitor(running);
    rb_node_stop(running->node);
    rb_ports_file_remove(running->ports_path);
    rb_log_inf(running->log, "Server Exiting..");
    free(running);
}

struct rb_node *rb_running_node(struct rb_running *running)
{
    return running->node;
}

uint16_t rb_running_monitor_port(const struct rb_running *running)
{
    return running->monitor == NULL ? 0 : rb_monitor_port(running->monitor);
}
