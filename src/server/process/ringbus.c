/* ringbus.c - the embedding interface.
 *
 *   rb_server_start --thread--> starter: configuration -> rb_running_start --> done
 *        `--waits while it makes progress--'              `--given up meanwhile: undoes all
 *
 * 1. The starter exists so that a start that hangs (a name server, a dead file server) does not
 *    hang the program. A start that stands still for too long is canceled, and its caller waits until it is
 *    undone, so that the next one finds port and store free. Only a starter that still reads its
 *    configuration, or hangs in the kernel, is left alone. The last of starter and caller frees the
 *    server.
 * 2. All threads of a server come from the starter and take no signals: those are the program's.
 * 3. Callbacks pass a gate. It is closed when a start was given up; the thread that closes it waits
 *    for those inside.
 */
#include "ringbus/ringbus.h"

#include <errno.h>
#include <ftw.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "auth/custom.h"
#include "base/cond.h"
#include "base/duration.h"
#include "base/progress.h"
#include "base/thread.h"
#include "cluster/members/members.h"
#include "server/config/config_cluster.h"
#include "server/jetstream/jetstream.h"
#include "server/process/embed_config.h"
#include "server/process/logout.h"
#include "server/process/start.h"
#include "server/shard/shard.h"
#include "transport/pipe/pipe.h"

#define START_TIMEOUT_NS INT64_C(5000000000)
#define STORE_TIMEOUT_NS INT64_C(30000000000)  /* a busy disk takes long for one flush */
#define CANCEL_TIMEOUT_NS INT64_C(15000000000) /* JetStream may take 10 s to close */
#define GATE_WAIT_NS 1000000
#define URL_MAX (RB_ADDR_TEXT_MAX + 16)

struct gate {
    _Atomic bool closed;
    _Atomic uint32_t inside_count;
};

struct rb_server {
    struct rb_server_options options; /* of the start; texts are copies */
    struct rb_server_options *newer;  /* of the last rb_server_reload_options; NULL: none */
    pthread_mutex_t newer_lock;
    struct rb_running *running;
    struct rb_node *node;
    struct rb_log log;
    struct rb_logout *logout;
    struct rb_auth_hook hook;
    struct gate gate;
    pthread_mutex_t lock; /* of the start */
    pthread_cond_t changed;
    /* The configuration was read: ports and files are being taken, and given back on a cancel. */
    bool opening;
    bool started, given_up;
    _Atomic bool cancel;
    struct rb_progress progress;
    char how_far[RB_JETSTREAM_PROGRESS_MAX]; /* under `lock`; empty in the first second */
    char error[RB_CONFIG_ERROR_MAX];
    char url[URL_MAX], ws_url[URL_MAX], mqtt_url[URL_MAX], monitor_url[URL_MAX];
    char temporary[RB_CONFIG_TEXT_MAX]; /* a store made for this server; empty: none */
};

/* Invariant 3 */

static bool enter(struct gate *gate)
{
    atomic_fetch_add(&gate->inside_count, 1);
    if (atomic_load(&gate->closed)) {
        atomic_fetch_sub(&gate->inside_count, 1);
        return false;
    }
    return true;
}

static void leave(struct gate *gate)
{
    atomic_fetch_sub(&gate->inside_count, 1);
}

static void close_gate(struct gate *gate)
{
    atomic_store(&gate->closed, true);
    while (atomic_load(&gate->inside_count) > 0) {
        const struct timespec pause = { .tv_nsec = GATE_WAIT_NS };
        (void)nanosleep(&pause, NULL);
    }
}

static void pass_log(void *ctx, enum rb_log_level level, const char *line)
{
    struct rb_server *server = ctx;
    if (server->options.log != NULL && enter(&server->gate)) {
        server->options.log(server->options.log_ctx, (int)level, line);
        leave(&server->gate);
    }
}

static void pass_decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    struct rb_server *server = ctx;
    /* After the gate was closed the ticket is neither answered nor kept: a refusal. */
    if (enter(&server->gate)) {
        server->options.decide(server->options.decide_ctx, offer, ticket);
        leave(&server->gate);
    }
}

/* The store */

/* A server on any free port is one of many, as in tests, and gets a store of its own that ends with it. Any other has
 * the default store of the program ringbus. */
static enum rb_err need_store(struct rb_server *server, struct rb_config *config)
{
    const char *tmp = getenv("TMPDIR");
    if (!config->jetstream.enabled || config->jetstream.store_dir[0] != '\0' ||
        config->port != -1) {
        return RB_OK;
    }
    if (server->temporary[0] == '\0') {
        int len = snprintf(server->temporary, sizeof(server->temporary), "%s/ringbus-XXXXXX",
                           tmp == NULL || tmp[0] == '\0' ? "/tmp" : tmp);
        if ((size_t)len >= sizeof(server->temporary) || mkdtemp(server->temporary) == NULL) {
            (void)snprintf(server->error, sizeof(server->error),
                           "Can't start JetStream: %s: cannot make a directory for its store",
                           tmp == NULL || tmp[0] == '\0' ? "/tmp" : tmp);
            server->temporary[0] = '\0';
            return RB_ERR_IO;
        }
    }
    (void)snprintf(config->jetstream.store_dir, sizeof(config->jetstream.store_dir), "%s",
                   server->temporary);
    config->jetstream.temporary = true;
    return RB_OK;
}

static int remove_one(const char *path, const struct stat *found, int type, struct FTW *at)
{
    (void)remove(path);
    return 0;
}

static void remove_store(struct rb_server *server)
{
    if (server->temporary[0] != '\0') {
        (void)nftw(server->temporary, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    }
}

static enum rb_err load_options(struct rb_server *server, const struct rb_server_options *options,
                                const char *text, struct rb_config *config,
                                char error[RB_CONFIG_ERROR_MAX])
{
    enum rb_err err = rb_embed_load(options, text, config, error);
    return err == RB_OK ? need_store(server, config) : err;
}

/* Loads `text` under the options in force; NULL: their own text. */
static enum rb_err load_text(struct rb_server *server, const char *text, struct rb_config *config,
                             char error[RB_CONFIG_ERROR_MAX])
{
    pthread_mutex_lock(&server->newer_lock);
    const struct rb_server_options *options =
        server->newer != NULL ? server->newer : &server->options;
    enum rb_err err =
        load_options(server, options, text != NULL ? text : options->config_text, config, error);
    pthread_mutex_unlock(&server->newer_lock);
    return err;
}

static enum rb_err load_again(void *ctx, const struct rb_config *running,
                              struct rb_config *ret_config, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_server *server = ctx;
    enum rb_err err = load_text(server, NULL, ret_config, error);
    if (err != RB_OK) {
        rb_config_deinit(ret_config);
    }
    return err;
}

/* Start */

static void make_url(char *url, const char *scheme, struct rb_addr addr)
{
    static const uint8_t zero[16];
    if (memcmp(addr.ip, zero, addr.family == 6 ? 16 : 4) == 0) {
        addr = (struct rb_addr){ .family = 4, .ip = { 127, 0, 0, 1 }, .port = addr.port };
    }
    char text[RB_ADDR_TEXT_MAX];
    (void)snprintf(url, URL_MAX, "%s://%s", scheme, rb_addr_format(&addr, text));
}

static void make_urls(struct rb_server *server, const struct rb_config *config)
{
    const struct rb_addr *ws = &rb_node_addrs(server->node)->ws;
    bool tls = config->lists->tls.set && !config->allow_non_tls;
    make_url(server->url, tls ? "tls" : "nats", rb_node_addrs(server->node)->client);
    if (ws->port != 0) {
        make_url(server->ws_url, config->lists->websocket_tls.set ? "wss" : "ws", *ws);
    }
    const struct rb_addr *mqtt = &rb_node_addrs(server->node)->mqtt;
    if (mqtt->port != 0) {
        make_url(server->mqtt_url, config->lists->mqtt.tls.set ? "mqtts" : "mqtt", *mqtt);
    }
    struct rb_addr monitor = { .family = 4, .port = rb_running_monitor_port(server->running) };
    if (monitor.port != 0) {
        make_url(server->monitor_url, config->https_port != 0 ? "https" : "http", monitor);
    }
}

static bool names_log(const struct rb_config *config)
{
    return config->log_file[0] != '\0' || config->syslog || config->remote_syslog[0] != '\0';
}

/* Sends the log to the callback; without one to the target in the configuration, or to standard
 * error if the environment asks for a debug log; else nowhere. */
static enum rb_err open_log(struct rb_server *server, const struct rb_config *config)
{
    struct rb_log *log = &server->log;
    if (server->options.log == NULL && (names_log(config) || rb_embed_switches().debug)) {
        return rb_logout_open(config, "ringbus", log, &server->logout, server->error,
                              sizeof(server->error));
    }
    rb_log_init(log);
    log->fd = -1;
    log->debug = config->debug;
    log->trace = config->trace;
    if (server->options.log != NULL) {
        log->sink = pass_log;
        log->sink_ctx = server;
    }
    if (names_log(config)) {
        rb_log_wrn(
            log, "log of the configuration not opened: the embedding program takes the log lines");
    }
    return RB_OK;
}

static void note_progress(void *ctx, const char *text)
{
    struct rb_server *server = ctx;
    pthread_mutex_lock(&server->lock);
    (void)snprintf(server->how_far, sizeof(server->how_far), "%s", text);
    pthread_mutex_unlock(&server->lock);
}

static bool start(struct rb_server *server)
{
    struct rb_config config;
    enum rb_err err = load_text(server, NULL, &config, server->error);
    if (err == RB_OK) {
        err = open_log(server, &config);
    }
    if (err == RB_OK) {
        if (server->error[0] != '\0') { /* warnings */
            rb_log_wrn(&server->log, "%s", server->error);
            server->error[0] = '\0';
        }
        if (config.jetstream.temporary && rb_config_has_cluster(&config)) {
            rb_log_wrn(
                &server->log,
                "JetStream of this cluster member has no store_dir: its data ends with the server");
        }
        pthread_mutex_lock(&server->lock);
        server->opening = !atomic_load(&server->cancel);
        err = server->opening ? RB_OK : RB_ERR_CANCELED;
        pthread_mutex_unlock(&server->lock);
    }
    if (err == RB_OK) {
        rb_progress_begin(&server->progress, "setting itself up");
        server->hook = (struct rb_auth_hook){ .decide = pass_decide, .ctx = server };
        struct rb_start_options options = { .config = &config,
                                            .log = &server->log,
                                            .logout = server->logout,
                                            .program = "ringbus",
                                            .hook = server->options.decide == NULL ? NULL
                                                                                   : &server->hook,
                                            .in_process = server->options.in_process,
                                            .monitor_optional = config.http_port_implied,
                                            .cancel = &server->cancel,
                                            .steps = &server->progress,
                                            .ctx = server,
                                            .load = load_again,
                                            .progress = note_progress };
        err = rb_running_start(&options, &server->running, server->error);
    }
    if (err == RB_OK) {
        server->node = rb_running_node(server->running);
        make_urls(server, &config);
    } else if (server->error[0] == '\0') {
        (void)snprintf(server->error, sizeof(server->error), "%s", rb_err_text(err));
    }
    rb_config_deinit(&config);
    return err == RB_OK;
}

static void free_options(struct rb_server_options *options)
{
    if (options != NULL) {
        rb_embed_free(options);
        free(options);
    }
}

static void free_server(struct rb_server *server)
{
    if (server->running != NULL) {
        rb_running_stop(server->running);
    }
    remove_store(server);
    rb_logout_close(server->logout);
    (void)pthread_mutex_destroy(&server->lock);
    (void)pthread_cond_destroy(&server->changed);
    (void)pthread_mutex_destroy(&server->newer_lock);
    free_options(server->newer);
    rb_embed_free(&server->options);
    free(server);
}

static void *starter(void *arg)
{
    struct rb_server *server = arg;
    (void)pthread_setname_np(pthread_self(), "ringbus-start");
    (void)start(server);
    pthread_mutex_lock(&server->lock);
    server->started = true;
    bool given_up = server->given_up;
    pthread_cond_signal(&server->changed);
    pthread_mutex_unlock(&server->lock);
    if (given_up) {
        free_server(server);
    }
    return NULL;
}

static struct rb_server *make_server(const struct rb_server_options *options)
{
    struct rb_server *server = calloc(1, sizeof(*server));
    if (server == NULL) {
        return NULL;
    }
    rb_progress_begin(&server->progress, "reading its configuration");
    rb_cond_init(&server->changed);
    (void)pthread_mutex_init(&server->lock, NULL);
    (void)pthread_mutex_init(&server->newer_lock, NULL);
    if (!rb_embed_copy(&server->options, options)) {
        free_server(server);
        return NULL;
    }
    return server;
}

/* Invariant 2 */
static bool run_starter(struct rb_server *server, pthread_t *ret_thread)
{
    return rb_thread_start_unsignalled(ret_thread, starter, server, RB_THREAD_STACK_BYTES);
}

/* The caller holds `lock`. False: the time is over; -1: there is no limit. */
static bool await_starter(struct rb_server *server, int64_t timeout_ns)
{
    struct timespec until = rb_cond_deadline(timeout_ns);
    int wait = 0;
    while (!server->started && wait != ETIMEDOUT) {
        wait = timeout_ns < 0 ? pthread_cond_wait(&server->changed, &server->lock)
                              : pthread_cond_timedwait(&server->changed, &server->lock, &until);
    }
    return server->started;
}

/* The caller holds `lock`. False: the start has made no progress for too long; `late` says where. */
static bool await_progress(struct rb_server *server, char late[RB_CONFIG_ERROR_MAX])
{
    const int64_t asked_ns = server->options.start_timeout_ns;
    uint64_t step_count = 0, before;
    int64_t timeout_ns;
    do {
        before = step_count;
        timeout_ns = asked_ns != 0 ? asked_ns : before == 0 ? START_TIMEOUT_NS : STORE_TIMEOUT_NS;
        if (await_starter(server, timeout_ns)) {
            return true;
        }
        step_count = atomic_load(&server->progress.step_count);
    } while (step_count != before);
    char text[RB_DURATION_TEXT_MAX];
    (void)snprintf(late, RB_CONFIG_ERROR_MAX,
                   "the server did not start in time: no progress for %s while %s%s%s",
                   rb_duration_text(timeout_ns, text), atomic_load(&server->progress.doing),
                   server->how_far[0] == '\0' ? "" : "; last report: ", server->how_far);
    return false;
}

/* False: the start hangs, and the starter owns the server from here on. Else the start has ended,
 * also when canceled. `late` is the error of both. */
static bool wait_for_start(struct rb_server *server, pthread_t thread,
                           char late[RB_CONFIG_ERROR_MAX])
{
    pthread_mutex_lock(&server->lock);
    bool started = await_progress(server, late);
    if (!started) {
        atomic_store(&server->cancel, true);
        bool opening = server->opening;
        pthread_mutex_unlock(&server->lock);
        close_gate(&server->gate); /* a callback may hold up the starter */
        pthread_mutex_lock(&server->lock);
        started = await_starter(server, opening ? CANCEL_TIMEOUT_NS : 0);
    }
    if (!started) {
        server->given_up = true;
        (void)pthread_detach(thread);
    }
    pthread_mutex_unlock(&server->lock);
    if (started) {
        (void)pthread_join(thread, NULL);
    }
    return started;
}

static struct rb_server *fail(char *error, size_t error_cap, const char *text)
{
    if (error_cap > 0) {
        (void)snprintf(error, error_cap, "%s", text);
    }
    return NULL;
}

struct rb_server *rb_server_start(const struct rb_server_options *given, char *error,
                                  size_t error_cap)
{
    struct rb_server_options options;
    const char *problem = rb_embed_read(given, &options);
    if (problem != NULL) {
        return fail(error, error_cap, problem);
    }
    struct rb_server *server = make_server(&options);
    if (server == NULL) {
        return fail(error, error_cap, rb_err_text(RB_ERR_MEMORY));
    }
    pthread_t thread;
    if (!run_starter(server, &thread)) {
        free_server(server);
        return fail(error, error_cap, "cannot start a thread");
    }
    char late[RB_CONFIG_ERROR_MAX] = "";
    if (!wait_for_start(server, thread, late)) {
        return fail(error, error_cap, late);
    }
    if (atomic_load(&server->cancel)) {
        free_server(server);
        return fail(error, error_cap, late);
    }
    if (server->running == NULL) {
        (void)fail(error, error_cap, server->error);
        free_server(server);
        return NULL;
    }
    return server;
}

void rb_server_stop(struct rb_server *server)
{
    if (server != NULL) {
        free_server(server);
    }
}

/* Queries */

const char *rb_server_client_url(const struct rb_server *server)
{
    return server->url;
}

uint16_t rb_server_port(const struct rb_server *server)
{
    return rb_node_addrs(server->node)->client.port;
}

uint16_t rb_server_cluster_port(const struct rb_server *server)
{
    const struct rb_members *members = rb_node_shared(server->node)->members;
    return members == NULL ? 0 : rb_members_port(members);
}

const char *rb_server_mqtt_url(const struct rb_server *server)
{
    return server->mqtt_url[0] == '\0' ? NULL : server->mqtt_url;
}

const char *rb_server_websocket_url(const struct rb_server *server)
{
    return server->ws_url[0] == '\0' ? NULL : server->ws_url;
}

const char *rb_server_monitor_url(const struct rb_server *server)
{
    return server->monitor_url[0] == '\0' ? NULL : server->monitor_url;
}

const char *rb_server_store_directory(const struct rb_server *server)
{
    const struct rb_jetstream *jetstream = rb_node_shared(server->node)->jetstream;
    return jetstream == NULL ? NULL : rb_jetstream_directory(jetstream);
}

const char *rb_server_id(const struct rb_server *server)
{
    return rb_node_id(server->node);
}

const char *rb_server_name(const struct rb_server *server)
{
    return rb_node_name(server->node);
}

const char *rb_server_transport(const struct rb_server *server)
{
    return rb_node_transport(server->node);
}

bool rb_server_jetstream_current(const struct rb_server *server)
{
    const struct rb_jetstream *jetstream = rb_node_shared(server->node)->jetstream;
    return jetstream != NULL && rb_jetstream_is_current(jetstream);
}

const char *rb_server_version(void)
{
    return RB_VERSION;
}

void rb_server_metrics(const struct rb_server *server, struct rb_server_metrics *metrics,
                       size_t metrics_bytes)
{
    struct rb_server_metrics now;
    rb_node_stats(server->node, &now);
    memset(metrics, 0, metrics_bytes);
    memcpy(metrics, &now, metrics_bytes < sizeof(now) ? metrics_bytes : sizeof(now));
}

/* Life */

bool rb_server_reload(struct rb_server *server, const char *config_text, char *error,
                      size_t error_cap)
{
    char text[RB_CONFIG_ERROR_MAX];
    enum rb_err err;
    if (config_text == NULL) {
        err = rb_node_reload_again(server->node, text);
    } else {
        struct rb_config config;
        err = load_text(server, config_text, &config, text);
        if (err == RB_OK) {
            err = rb_node_reload(server->node, &config, text);
        }
        rb_config_deinit(&config);
    }
    if (err != RB_OK && error_cap > 0) {
        (void)snprintf(error, error_cap, "%s", text);
    }
    return err == RB_OK;
}

/* On success the server keeps *options, and gives the caller its earlier ones (or NULL) to free. */
static enum rb_err reload_with(struct rb_server *server, struct rb_server_options **options,
                               char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_config config;
    enum rb_err err = load_options(server, *options, (*options)->config_text, &config, error);
    if (err == RB_OK && error[0] != '\0') {
        rb_log_wrn(&server->log, "%s", error);
    }
    if (err == RB_OK) {
        err = rb_node_reload(server->node, &config, error);
    }
    if (err == RB_OK) {
        pthread_mutex_lock(&server->newer_lock);
        struct rb_server_options *before = server->newer;
        server->newer = *options;
        pthread_mutex_unlock(&server->newer_lock);
        *options = before;
    }
    rb_config_deinit(&config);
    return err;
}

bool rb_server_reload_options(struct rb_server *server, const struct rb_server_options *options,
                              char *error, size_t error_cap)
{
    char text[RB_CONFIG_ERROR_MAX];
    struct rb_server_options known;
    const char *problem = rb_embed_read(options, &known);
    struct rb_server_options *copy = problem != NULL ? NULL : malloc(sizeof(*copy));
    if (problem == NULL && (copy == NULL || !rb_embed_copy(copy, &known))) {
        problem = rb_err_text(RB_ERR_MEMORY);
    }
    if (problem == NULL && reload_with(server, &copy, text) != RB_OK) {
        problem = text;
    }
    free_options(copy);
    if (problem != NULL) {
        (void)fail(error, error_cap, problem);
    }
    return problem == NULL;
}

bool rb_server_lame_duck(struct rb_server *server)
{
    return rb_node_lame_duck(server->node);
}

bool rb_server_wait(struct rb_server *server, int64_t timeout_ns)
{
    return rb_node_wait(server->node, timeout_ns) == RB_OK;
}

/* Connections inside the process: a struct rb_connection is a pipe under another name. */

static struct rb_pipe *pipe_of(struct rb_connection *connection)
{
    return (struct rb_pipe *)connection;
}

static enum rb_io io_of(enum rb_err err)
{
    switch (err) {
    case RB_OK:
        return RB_IO_OK;
    case RB_ERR_TIMEOUT:
        return RB_IO_TIMEOUT;
    case RB_ERR_FULL:
        return RB_IO_FULL;
    case RB_ERR_UNSUPPORTED:
        return RB_IO_OFF;
    case RB_ERR_MEMORY:
        return RB_IO_NO_MEMORY;
    default:
        return RB_IO_CLOSED;
    }
}

enum rb_io rb_server_connect(struct rb_server *server, struct rb_connection **connection)
{
    struct rb_pipe *pipe;
    enum rb_err err = rb_node_connect(server->node, &pipe);
    if (err == RB_OK) {
        *connection = (struct rb_connection *)pipe;
    }
    return err == RB_ERR_CANCELED || err == RB_ERR_RESET ? RB_IO_OFF : io_of(err);
}

enum rb_io rb_connection_write(struct rb_connection *connection, const void *bytes, size_t len,
                               int64_t timeout_ns, size_t *written)
{
    return io_of(rb_pipe_write(pipe_of(connection), bytes, len, timeout_ns, written));
}

enum rb_io rb_connection_read(struct rb_connection *connection, void *bytes, size_t cap,
                              int64_t timeout_ns, size_t *read_bytes)
{
    return io_of(rb_pipe_read(pipe_of(connection), bytes, cap, timeout_ns, read_bytes));
}

int rb_connection_fd(struct rb_connection *connection)
{
    return rb_pipe_fd(pipe_of(connection));
}

void rb_connection_shutdown(struct rb_connection *connection)
{
    rb_pipe_shutdown(pipe_of(connection));
}

void rb_connection_close(struct rb_connection *connection)
{
    if (connection != NULL) {
        rb_pipe_close(pipe_of(connection));
    }
}
