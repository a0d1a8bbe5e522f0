/* probe.c - the thread, the listener and the answers of probe.h. */
#include "server/monitor/probe.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/thread.h"
#include "server/monitor/docs.h"
#include "server/monitor/http_host.h"

#define FRESH_NS UINT64_C(1000000000)

/* The questions that probes may ask. Those about one account or stream would tell a stranger which
 * exist. */
static const char *const queries[] = { "", "js-enabled-only=true", "js-server-only=true",
                                       "operators-valid=true" };
#define QUERIES (sizeof(queries) / sizeof(queries[0]))

struct rb_probe {
    struct rb_probe_options options;
    struct rb_env env;
    struct rb_http_host http;
    struct rb_addr addr;
    pthread_t thread;
    _Atomic bool stopping;
    struct {
        uint64_t at_ns; /* 0: never examined */
        bool healthy;
    } results[QUERIES];
};

/* Examines the server as the monitor's /healthz does. */
static bool examine(struct rb_probe *probe, struct rb_slice query)
{
    const struct rb_monitor_source *source = &probe->options.source;
    struct rb_monitor_view view = { 0 };
    struct rb_doc_options options;
    struct rb_doc_error error;
    struct rb_report_request wanted;
    if (!rb_doc_from_query(RB_DOC_HEALTHZ, query, &options, &error) ||
        source->open(source->ctx, &view) != RB_OK) {
        return false;
    }
    bool healthy =
        !rb_doc_plan(RB_DOC_HEALTHZ, &view, &options, &wanted) ||
        (source->collect(source->ctx, &wanted, &view.report) == RB_OK && !view.report->incomplete);
    healthy = healthy && rb_doc_health_check(&view, &options);
    source->close(source->ctx, &view);
    return healthy;
}

static bool is_healthy(struct rb_probe *probe, size_t query)
{
    uint64_t now_ns = rb_env_now(&probe->env);
    if (probe->results[query].at_ns == 0 || now_ns - probe->results[query].at_ns >= FRESH_NS) {
        probe->results[query].healthy = examine(probe, rb_slice_text(queries[query]));
        probe->results[query].at_ns = rb_env_now(&probe->env);
    }
    return probe->results[query].healthy;
}

static void handle_probe(void *ctx, const struct rb_http_request *request,
                         struct rb_http_response *response)
{
    size_t query = 0;
    while (query < QUERIES && !rb_slice_equal(request->query, rb_slice_text(queries[query]))) {
        query++;
    }
    if (!rb_slice_equal(request->path, RB_S("/healthz"))) {
        rb_http_plain(response, 404, "unknown\n");
    } else if (query == QUERIES) {
        rb_http_plain(response, 400, "invalid\n");
    } else if (is_healthy(ctx, query)) {
        rb_http_plain(response, 200, "ok\n");
    } else {
        rb_http_plain(response, 503, "unavailable\n");
    }
}

/* The thread */

/* As for clients, "0.0.0.0" includes IPv6 where the machine has it. */
static enum rb_err open_listener(struct rb_probe *probe)
{
    if (probe->addr.family == 4 && rb_addr_is_any(&probe->addr)) {
        const struct rb_addr both = { .family = 6, .port = probe->addr.port };
        const enum rb_err err = rb_http_server_listen(probe->http.server, &both, &probe->addr);
        if (err == RB_OK || err == RB_ERR_IN_USE) {
            return err;
        }
    }
    return rb_http_server_listen(probe->http.server, &probe->addr, &probe->addr);
}

static void *probe_main(void *arg)
{
    struct rb_probe *probe = arg;
    (void)pthread_setname_np(pthread_self(), "probe");
    while (!atomic_load(&probe->stopping)) {
        rb_http_server_turn(probe->http.server, -1);
    }
    return NULL;
}

/* Start and stop */

static void free_probe(struct rb_probe *probe)
{
    rb_http_host_close(&probe->http);
    free(probe);
}

static enum rb_err run(struct rb_probe *probe)
{
    const struct rb_http_options http = {
        .reserve = RB_FD_PROBES, .env = &probe->env, .handler = handle_probe, .ctx = probe
    };
    enum rb_err err = rb_http_host_open(&probe->http, probe->options.descriptors, http);
    err = err == RB_OK ? open_listener(probe) : err;
    return err == RB_OK && !rb_thread_start(&probe->thread, probe_main, probe) ? RB_ERR_LIMIT : err;
}

enum rb_err rb_probe_start(const struct rb_probe_options *options, struct rb_probe **ret_probe,
                           char error[RB_MONITOR_ERROR_MAX])
{
    const char *host = options->host[0] == '\0' ? "0.0.0.0" : options->host;
    uint16_t port = options->port < 0 ? 0 : (uint16_t)options->port;
    struct rb_probe *probe = calloc(1, sizeof(*probe));
    if (probe == NULL) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "%s", rb_err_text(RB_ERR_MEMORY));
        return RB_ERR_MEMORY;
    }
    probe->options = *options;
    rb_env_init_system(&probe->env);
    enum rb_err err = rb_addr_parse(host, port, &probe->addr);
    err = err == RB_OK ? run(probe) : err;
    if (err != RB_OK) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "can't listen for probes on %s:%d: %s", host,
                       port, err == RB_ERR_IN_USE ? "address already in use" : rb_err_text(err));
        free_probe(probe);
        return err;
    }
    rb_log_inf(options->log, "Listening for health probes on %s:%u", host, probe->addr.port);
    *ret_probe = probe;
    return RB_OK;
}

uint16_t rb_probe_port(const struct rb_probe *probe)
{
    return probe->addr.port;
}

void rb_probe_stop(struct rb_probe *probe)
{
    if (probe == NULL) {
        return;
    }
    atomic_store(&probe->stopping, true);
    rb_http_host_wake(&probe->http);
    (void)pthread_join(probe->thread, NULL);
    free_probe(probe);
}
