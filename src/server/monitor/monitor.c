/* monitor.c - the monitor's thread, its listeners, and the pages by path.
 *
 * 1. The monitor listens on 127.0.0.1 and ::1 through the kernel and nowhere else: there is no
 *    login. For the same reason it keeps its pages from the web pages of other sites (access.h).
 * 2. A second thread makes the pages, one at a time; shards are only asked for snapshots. /healthz
 *    is made on the first one, so that a probe is answered while a page of many connections takes
 *    its time.
 * 3. Between pages the second thread samples the counters for the history, which no other thread
 *    reads.
 * 4. While the first thread runs, `http` is its own; other threads only wake it.
 * 5. A page of the whole cluster waits for the other servers in `gathering`, while further pages are made.
 */
#include "server/monitor/monitor.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/cond.h"
#include "base/list.h"
#include "ringbus/budget.h"
#include "ringbus/check.h"
#include "base/thread.h"
#include "server/monitor/access.h"
#include "server/monitor/docs.h"
#include "server/monitor/http_host.h"
#include "server/monitor/peer_pages.h"
#include "tls/tls.h"

#define PORT_TRIES 16 /* to find a free port that both addresses have */
#define PATH_MAX_BYTES 512
#define PEERS_NS (3 * RB_SECOND_NS)
#define PEERS_HURRY_NS (RB_SECOND_NS / 2)
#define PEERS_POLL_NS UINT64_C(2000000)

/* The state of a thread that makes pages; each has its own. */
struct page_maker {
    struct rb_monitor *monitor;
    struct rb_monitor_source source;
    struct rb_process_usage usage;
    const struct rb_history *history; /* NULL: another thread has it */
};

/* A request for the second thread. */
struct job {
    struct rb_list link;
    enum rb_monitor_page page;
    struct rb_http_response response;
    struct rb_peer_pages *peers; /* invariant 5; NULL: the page is of this server alone */
    uint64_t peers_by_ns;
    size_t query_len;
    uint8_t query[];
};

struct rb_monitor {
    struct rb_monitor_options options;
    char host[RB_CONFIG_TEXT_MAX], base[RB_CONFIG_TEXT_MAX];
    struct rb_env env;
    struct rb_http_host http;
    struct page_maker pages, health;
    struct rb_history history;
    pthread_t thread, maker;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    /* Under the lock; NULL: http. Never switches between http and https. */
    struct rb_tls_context *tls;
    char allowed[RB_CONFIG_HTTP_ALLOWED_MAX]; /* under the lock */
    struct rb_list asked, made;               /* jobs, under the lock */
    uint32_t asked_count;                     /* same; with those in `gathering` */
    struct rb_list gathering;                 /* of the second thread */
    uint16_t port;
    bool ipv6, secure;
    _Atomic bool stopping;
};

/* Pages */

struct monitor_page {
    const char *path;
    int doc; /* enum rb_monitor_doc; -1: not a JSON document */
    uint32_t indent;
};

static const struct monitor_page page_table[RB_PAGE_COUNT] = {
    [RB_PAGE_ROOT] = { "/", -1, 0 },
    [RB_PAGE_VARZ] = { "/varz", RB_DOC_VARZ, 2 },
    [RB_PAGE_CONNZ] = { "/connz", RB_DOC_CONNZ, 2 },
    [RB_PAGE_ROUTEZ] = { "/routez", RB_DOC_ROUTEZ, 2 },
    [RB_PAGE_GATEWAYZ] = { "/gatewayz", RB_DOC_GATEWAYZ, 2 },
    [RB_PAGE_LEAFZ] = { "/leafz", RB_DOC_LEAFZ, 2 },
    [RB_PAGE_SUBSZ] = { "/subsz", RB_DOC_SUBSZ, 2 },
    [RB_PAGE_ACCOUNTZ] = { "/accountz", RB_DOC_ACCOUNTZ, 2 },
    [RB_PAGE_ACCSTATZ] = { "/accstatz", RB_DOC_ACCSTATZ, 2 },
    [RB_PAGE_JSZ] = { "/jsz", RB_DOC_JSZ, 2 },
    [RB_PAGE_HEALTHZ] = { "/healthz", RB_DOC_HEALTHZ, 0 },
    [RB_PAGE_IPQUEUESZ] = { "/ipqueuesz", RB_DOC_IPQUEUESZ, 3 },
    [RB_PAGE_RAFTZ] = { "/raftz", RB_DOC_RAFTZ, 3 },
    [RB_PAGE_DEBUG_VARS] = { "/debug/vars", RB_DOC_EXPVARZ, 2 },
    [RB_PAGE_DASHBOARDZ] = { "/dashboardz", RB_DOC_DASHBOARDZ, 2 },
    [RB_PAGE_DASHBOARD] = { "/dashboard", -1, 0 },
    [RB_PAGE_METRICS] = { "/metrics", -1, 0 },
    [RB_PAGE_STACKSZ] = { "/stacksz", -1, 0 },
};

const char *rb_page_path(enum rb_monitor_page page)
{
    return page_table[page].path;
}

/* Returns the page at `path`, or RB_PAGE_COUNT. */
static enum rb_monitor_page find_page(const struct rb_monitor *monitor, const char *path)
{
    size_t base_len = strlen(monitor->base); /* "" or "/base" */
    if (strncmp(path, monitor->base, base_len) != 0) {
        return RB_PAGE_COUNT;
    }
    const char *rest = path + base_len;
    if (strcmp(rest, base_len == 0 ? "/" : "") == 0) {
        return RB_PAGE_ROOT;
    }
    if (strcmp(rest, "/subscriptionsz") == 0) {
        return RB_PAGE_SUBSZ;
    }
    if (strcmp(rest, "/dashboard/") == 0) { /* the page corrects its address */
        return RB_PAGE_DASHBOARD;
    }
    for (enum rb_monitor_page page = RB_PAGE_ROOT + 1; page < RB_PAGE_COUNT; page++) {
        if (strcmp(rest, page_table[page].path) == 0) {
            return page;
        }
    }
    return RB_PAGE_COUNT;
}

/* Opens a view and adds the monitor's own facts. */
static bool open_view(struct page_maker *reader, struct rb_monitor_view *view,
                      uint64_t counts[RB_PAGE_COUNTED], struct rb_http_response *response)
{
    struct rb_monitor *monitor = reader->monitor;
    *view = (struct rb_monitor_view){ 0 };
    if (reader->source.open(reader->source.ctx, view) != RB_OK) {
        rb_http_plain(response, 503, "the server is not ready");
        return false;
    }
    rb_process_usage_read(&reader->usage, rb_env_now(&monitor->env));
    view->cpu_percent = reader->usage.cpu_percent;
    view->rss_bytes = reader->usage.rss_bytes;

    rb_monitor_requests(monitor, counts);
    view->http_requests = counts;
    view->history = reader->history;
    return true;
}

/* False: `response` says why the shards gave no report. */
static bool is_collected(enum rb_err err, struct rb_http_response *response)
{
    if (err == RB_ERR_MEMORY) {
        response->body.failed = response->body.refused = true; /* see hand_over() */
    } else if (err != RB_OK) {
        char text[128];
        (void)snprintf(text, sizeof(text), "the shards could not be asked: %s", rb_err_text(err));
        rb_http_plain(response, 503, text);
    }
    return err == RB_OK;
}

static void log_health(struct rb_monitor *monitor, const struct rb_doc_options *options,
                       const struct rb_doc_error *error)
{
    if (options->js_enabled) {
        rb_log_wrn(monitor->options.log, "Healthcheck: js-enabled deprecated, use js-enabled-only");
    }
    if (error->status != 200) {
        rb_log_wrn(monitor->options.log, "Healthcheck failed: \"%s\"", error->text);
    }
}

static void serve_doc(const struct page_maker *reader, enum rb_monitor_page page,
                      struct rb_slice query, struct rb_monitor_view *view,
                      struct rb_http_response *response)
{
    enum rb_monitor_doc kind = (enum rb_monitor_doc)page_table[page].doc;
    struct rb_doc_options options;
    struct rb_doc_error error;
    struct rb_report_request wanted;
    if (!rb_doc_from_query(kind, query, &options, &error)) {
        rb_http_plain(response, error.status, error.text);
        return;
    }
    if (rb_doc_plan(kind, view, &options, &wanted) &&
        !is_collected(rb_doc_collect(&reader->source, view, &wanted), response)) {
        return;
    }
    response->body.indent = options.of_cluster ? 0 : page_table[page].indent;
    response->content_type = "application/json";
    if (options.of_cluster) { /* end_cluster_page() closes these */
        rb_json_object(&response->body);
        rb_json_set_array(&response->body, "servers");
        rb_json_object(&response->body);
        rb_json_set_text(&response->body, "name", view->server_name);
        rb_json_set_object(&response->body, "answer");
        rb_json_key(&response->body, "data");
    }
    if (!rb_doc_build(kind, view, &options, false, &response->body, &error)) {
        response->body.len = 0;
        rb_http_plain(response, error.status, error.text);
        return;
    }
    response->status = error.status;
    if (kind == RB_DOC_HEALTHZ) {
        log_health(reader->monitor, &options, &error);
    } else if (kind == RB_DOC_EXPVARZ) {
        response->content_type = "application/json; charset=utf-8";
    }
}

static void serve_page(const struct page_maker *reader, enum rb_monitor_page page,
                       struct rb_monitor_view *view, struct rb_http_response *response)
{
    switch (page) {
    case RB_PAGE_ROOT:
        response->content_type = "text/html; charset=utf-8";
        rb_page_root(view, reader->monitor->base, &response->body);
        break;
    case RB_PAGE_DASHBOARD:
        response->content_type = "text/html; charset=utf-8";

        rb_out_put(&response->body, rb_page_dashboard());
        break;
    case RB_PAGE_STACKSZ:
        /* nats-server has the same type for its text. */
        response->content_type = "application/json";
        rb_page_stacksz(&response->body);
        break;
    case RB_PAGE_METRICS:
        response->content_type = "text/plain; version=0.0.4; charset=utf-8";
        (void)is_collected(rb_collect_metrics(&reader->source, view, &response->body), response);
        break;
    default:
        break;
    }
}

static void make_page(struct page_maker *reader, enum rb_monitor_page page, struct rb_slice query,
                      struct rb_http_response *response)
{
    struct rb_monitor_view view;
    uint64_t counts[RB_PAGE_COUNTED];
    if (!open_view(reader, &view, counts, response)) {
        return;
    }
    if (page_table[page].doc >= 0) {
        serve_doc(reader, page, query, &view, response);
    } else {
        serve_page(reader, page, &view, response);
    }
    reader->source.close(reader->source.ctx, &view);
}

/* Returns the time of the next sample. */
static uint64_t take_sample(struct rb_monitor *monitor)
{
    struct rb_history_sample sample;
    monitor->pages.source.sample(monitor->pages.source.ctx, &sample);
    sample.at_ns = rb_env_now(&monitor->env);
    rb_history_add(&monitor->history, &sample);
    return sample.at_ns + RB_HISTORY_PERIOD_NS;
}

/* Asks the other servers, which then work while this one makes its own part. False: the job is of this server alone. */
static bool begin_cluster_page(struct rb_monitor *monitor, struct job *job, struct rb_slice query)
{
    struct rb_doc_options options;
    struct rb_doc_error error;
    if (job->page != RB_PAGE_DASHBOARDZ ||
        !rb_doc_from_query(RB_DOC_DASHBOARDZ, query, &options, &error) || !options.of_cluster) {
        return false;
    }
    job->peers = monitor->options.ask_peers != NULL
                     ? monitor->options.ask_peers(monitor->options.peers_ctx, query)
                     : rb_peer_pages_create(NULL, query);
    job->peers_by_ns = rb_env_now(&monitor->env) + (options.hurry ? PEERS_HURRY_NS : PEERS_NS);
    job->response.body.failed |= job->peers == NULL;
    return job->peers != NULL;
}

static void end_cluster_page(struct job *job)
{
    struct rb_out *json = &job->response.body;
    if (job->response.status == 200) {
        rb_json_object_end(json);
        rb_json_object_end(json);
        rb_peer_pages_write(job->peers, json);
        rb_json_array_end(json);
        rb_json_object_end(json);
    }
    rb_peer_pages_release(job->peers);
}

static void hand_over(struct rb_monitor *monitor, struct job *job)
{
    struct rb_out *const body = &job->response.body;
    if (body->failed && body->refused) {
        rb_shortage_report(rb_budget_shortages(body->budget), rb_env_now(&monitor->env),
                           RB_RESOURCE_MEMORY, RB_GROWTH_PAGES, "%s is refused (memory_budget)",
                           rb_page_path(job->page));
        rb_out_deinit(body);
        body->budget = NULL;
        rb_http_plain(&job->response, 503, RB_PAGE_REFUSED "\n");
    }
    pthread_mutex_lock(&monitor->lock);
    monitor->asked_count--;
    rb_list_append(&monitor->made, &job->link);
    pthread_mutex_unlock(&monitor->lock);
    rb_http_host_wake(&monitor->http);
}

/* Invariant 5 */
static void finish_gathered(struct rb_monitor *monitor, uint64_t now_ns)
{
    for (struct rb_list *link = monitor->gathering.next, *next; link != &monitor->gathering;
         link = next) {
        struct job *job = RB_CONTAINER(link, struct job, link);
        next = link->next;
        if (now_ns >= job->peers_by_ns || job->response.status != 200 ||
            rb_peer_pages_settled(job->peers)) {
            rb_list_remove(link);
            end_cluster_page(job);
            hand_over(monitor, job);
        }
    }
}

static void run_job(struct rb_monitor *monitor, struct job *job)
{
    const struct rb_slice query = rb_slice_of(job->query, job->query_len);
    job->response.body.budget = monitor->pages.source.budget;
    const bool gathers = begin_cluster_page(monitor, job, query);
    make_page(&monitor->pages, job->page, query, &job->response);
    if (gathers) {
        rb_list_append(&monitor->gathering, &job->link);
    } else {
        hand_over(monitor, job);
    }
}

/* NULL: none has come until `due_ns`. */
static struct job *take_job(struct rb_monitor *monitor, uint64_t due_ns)
{
    const struct timespec due = { .tv_sec = (time_t)(due_ns / RB_SECOND_NS),
                                  .tv_nsec = (long)(due_ns % RB_SECOND_NS) };
    pthread_mutex_lock(&monitor->lock);
    if (rb_list_empty(&monitor->asked) && !atomic_load(&monitor->stopping)) {
        (void)pthread_cond_timedwait(&monitor->changed, &monitor->lock, &due);
    }
    struct rb_list *link = rb_list_pop(&monitor->asked);
    pthread_mutex_unlock(&monitor->lock);
    return link == NULL ? NULL : RB_CONTAINER(link, struct job, link);
}

/* The second thread: makes pages and keeps the history. */
static void *make_pages(void *arg)
{
    struct rb_monitor *monitor = arg;
    uint64_t sample_due_ns = 0;
    (void)pthread_setname_np(pthread_self(), "monitor-pages");
    while (!atomic_load(&monitor->stopping)) {
        const uint64_t now_ns = rb_env_now(&monitor->env);
        if (now_ns >= sample_due_ns) {
            sample_due_ns = take_sample(monitor);
        }
        finish_gathered(monitor, now_ns);
        struct job *job = take_job(
            monitor, rb_list_empty(&monitor->gathering) ? sample_due_ns : now_ns + PEERS_POLL_NS);
        if (job != NULL) {
            run_job(monitor, job);
        }
    }
    finish_gathered(monitor, UINT64_MAX);
    return NULL;
}

/* Queues a request for the second thread. Clients that went may have left requests behind, so the
 * limit of connections does not bound their number. */
static void ask_for_page(struct rb_monitor *monitor, enum rb_monitor_page page,
                         struct rb_slice query, struct rb_http_response *response)
{
    struct job *job = malloc(sizeof(*job) + query.len);
    pthread_mutex_lock(&monitor->lock);
    if (job == NULL || monitor->asked_count >= RB_HTTP_CONNS_MAX) {
        pthread_mutex_unlock(&monitor->lock);
        free(job);
        rb_http_plain(response, 503, "too many requests wait: try later\n");
        return;
    }
    *job = (struct job){ .page = page, .response = *response, .query_len = query.len };
    if (query.len > 0) {
        memcpy(job->query, query.ptr, query.len);
    }
    response->later = true;
    rb_list_append(&monitor->asked, &job->link);
    monitor->asked_count++;
    pthread_cond_broadcast(&monitor->changed);
    pthread_mutex_unlock(&monitor->lock);
}

static void send_made(struct rb_monitor *monitor)
{
    struct rb_list made;
    rb_list_init(&made);
    pthread_mutex_lock(&monitor->lock);
    rb_list_splice(&made, &monitor->made);
    pthread_mutex_unlock(&monitor->lock);
    for (struct rb_list *link; (link = rb_list_pop(&made)) != NULL;) {
        struct job *job = RB_CONTAINER(link, struct job, link);
        rb_http_server_answer(monitor->http.server, &job->response);
        free(job);
    }
}

/* A prober may name any host, as Kubernetes names the pod. It gets the verdict without the names of accounts and streams. */
static void serve_foreign_host(struct rb_monitor *monitor, enum rb_monitor_page page,
                               struct rb_slice query, struct rb_http_response *response)
{
    char account[2] = "";
    (void)rb_http_query(query, "account", account, sizeof(account));
    if (page != RB_PAGE_HEALTHZ || account[0] != '\0' || monitor->health.source.open == NULL) {
        rb_http_plain(response, 403,
                      "the monitor does not answer for this Host: use localhost, or add the name "
                      "to the option http_allowed\n");
        return;
    }
    rb_counter_add(&monitor->options.requests[page], 1);
    make_page(&monitor->health, page, query, response);
    response->body.len = 0;
    response->content_type = "application/json";
    rb_out_printf(&response->body, "{\"status\":\"%s\"}",
                  response->status == 200 ? "ok" : "unavailable");
}

static void handle(void *ctx, const struct rb_http_request *request,
                   struct rb_http_response *response)
{
    struct rb_monitor *monitor = ctx;
    char path[PATH_MAX_BYTES];
    enum rb_monitor_page page = RB_PAGE_COUNT;
    if (rb_http_unescape(request->path, path, sizeof(path))) {
        page = find_page(monitor, path);
    }
    pthread_mutex_lock(&monitor->lock);
    const struct rb_monitor_access access = rb_monitor_access_of(request, monitor->allowed);
    pthread_mutex_unlock(&monitor->lock);
    if (!access.host) {
        serve_foreign_host(monitor, page, request->query, response);
        return;
    }
    (void)snprintf(response->origin, sizeof(response->origin), "%.*s", RB_S_ARG(access.origin));
    if (page == RB_PAGE_COUNT) {
        rb_http_plain(response, 404, "404 page not found\n");
        response->no_sniff = true;
        return;
    }
    if (page < RB_PAGE_COUNTED) {
        rb_counter_add(&monitor->options.requests[page], 1);
    }
    if (page == RB_PAGE_HEALTHZ && monitor->health.source.open != NULL) {
        make_page(&monitor->health, page, request->query, response);
    } else {
        ask_for_page(monitor, page, request->query, response);
    }
}

void rb_monitor_set_allowed(struct rb_monitor *monitor, const char *allowed)
{
    pthread_mutex_lock(&monitor->lock);
    (void)snprintf(monitor->allowed, sizeof(monitor->allowed), "%s", rb_chars_or_empty(allowed));
    pthread_mutex_unlock(&monitor->lock);
}

/* TLS */

static struct rb_tls_context *current_tls(void *ctx)
{
    struct rb_monitor *monitor = ctx;
    pthread_mutex_lock(&monitor->lock);
    struct rb_tls_context *tls = monitor->tls == NULL ? NULL : rb_tls_context_hold(monitor->tls);
    pthread_mutex_unlock(&monitor->lock);
    return tls;
}

void rb_monitor_set_tls(struct rb_monitor *monitor, struct rb_tls_context *tls)
{
    rb_assert(monitor->secure && tls != NULL);
    pthread_mutex_lock(&monitor->lock);
    struct rb_tls_context *before = monitor->tls;
    monitor->tls = rb_tls_context_hold(tls);
    pthread_mutex_unlock(&monitor->lock);
    rb_tls_context_release(before);
}

/* Listening */

static const struct rb_addr loopback4 = { .family = 4, .ip = { 127, 0, 0, 1 } };
static const struct rb_addr loopback6 = { .family = 6, .ip = { [15] = 1 } };

static enum rb_err listen_on(struct rb_monitor *monitor, struct rb_addr addr, uint16_t port,
                             uint16_t *ret_port)
{
    struct rb_addr bound;
    addr.port = port;
    enum rb_err err = rb_http_server_listen(monitor->http.server, &addr, &bound);
    if (err == RB_OK) {
        *ret_port = bound.port;
    }
    return err;
}

/* Listens on 127.0.0.1 first, then on ::1 with the same port. A machine without IPv6 has only the
 * first. */
static enum rb_err listen_both(struct rb_monitor *monitor)
{
    uint16_t asked = monitor->options.port < 0 ? 0 : (uint16_t)monitor->options.port;
    enum rb_err err = listen_on(monitor, loopback4, asked, &monitor->port);
    if (err != RB_OK) {
        return err;
    }
    uint16_t port6;
    err = listen_on(monitor, loopback6, monitor->port, &port6);
    monitor->ipv6 = err == RB_OK;
    return err == RB_ERR_IN_USE || err == RB_ERR_LIMIT ? err : RB_OK;
}

static bool is_loopback_name(const char *host)
{
    static const char *const names[] = { "", "127.0.0.1", "::1", "[::1]", "localhost" };
    return rb_texts_have(names, sizeof(names) / sizeof(names[0]), rb_slice_text(host));
}

static void say_where(struct rb_monitor *monitor)
{
    const char *scheme = monitor->secure ? "https" : "http";
    const char *both = monitor->ipv6 ? "127.0.0.1 and ::1" : "127.0.0.1";
    if (!is_loopback_name(monitor->host)) {
        bool colons = strchr(monitor->host, ':') != NULL && monitor->host[0] != '[';
        rb_log_wrn(monitor->options.log,
                   "%s monitor was asked to listen on %s%s%s:%u, it listens on %s only, because it "
                   "has no login",
                   scheme, colons ? "[" : "", monitor->host, colons ? "]" : "", monitor->port,
                   both);
    }
    rb_log_inf(monitor->options.log, "Starting %s monitor on 127.0.0.1:%u", scheme, monitor->port);
    rb_log_inf(monitor->options.log, "The dashboard is at %s://127.0.0.1:%u%s/dashboard", scheme,
               monitor->port, monitor->base);
}

/* The thread */

static enum rb_err open_http(struct rb_monitor *monitor, char error[RB_MONITOR_ERROR_MAX])
{
    const struct rb_http_options options = { .reserve = RB_FD_MONITOR,
                                             .env = &monitor->env,
                                             .handler = handle,
                                             .tls = monitor->secure ? current_tls : NULL,
                                             .ctx = monitor };
    enum rb_err err = rb_http_host_open(&monitor->http, monitor->options.descriptors, options);
    if (err != RB_OK) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "http monitor: %s", rb_err_text(err));
        return err;
    }
    err = listen_both(monitor);
    if (err != RB_OK) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX,
                       "can't listen to the monitor port: listen tcp 127.0.0.1:%d: bind: %s",
                       monitor->options.port < 0 ? 0 : monitor->options.port,
                       err == RB_ERR_IN_USE ? "address already in use" : rb_err_text(err));
    }
    return err;
}

static void *monitor_main(void *arg)
{
    struct rb_monitor *monitor = arg;
    (void)pthread_setname_np(pthread_self(), "monitor");
    while (!atomic_load(&monitor->stopping)) {
        rb_http_server_turn(monitor->http.server, -1);
        send_made(monitor);
    }
    (void)pthread_join(monitor->maker, NULL);
    send_made(monitor);
    return NULL;
}

/* Start and stop */

static void free_monitor(struct rb_monitor *monitor)
{
    for (struct rb_list *link; (link = rb_list_pop(&monitor->asked)) != NULL;) {
        free(RB_CONTAINER(link, struct job, link));
    }
    rb_http_host_close(&monitor->http);
    rb_tls_context_release(monitor->tls);
    (void)pthread_mutex_destroy(&monitor->lock);
    (void)pthread_cond_destroy(&monitor->changed);
    free(monitor);
}

static bool copy_texts(struct rb_monitor *monitor, const struct rb_monitor_options *options)
{
    const char *host = options->asked_host == NULL ? "" : options->asked_host;
    const char *base = options->base_path == NULL ? "" : options->base_path;
    size_t base_len = strlen(base);
    while (base_len > 0 && base[base_len - 1] == '/') {
        base_len--;
    }
    if (strlen(host) >= sizeof(monitor->host) || base_len >= sizeof(monitor->base)) {
        return false;
    }
    (void)snprintf(monitor->host, sizeof(monitor->host), "%s", host);
    (void)snprintf(monitor->base, sizeof(monitor->base), "%.*s", (int)base_len, base);
    return true;
}

static void begin_stop(struct rb_monitor *monitor)
{
    pthread_mutex_lock(&monitor->lock);
    atomic_store(&monitor->stopping, true);
    pthread_cond_broadcast(&monitor->changed);
    pthread_mutex_unlock(&monitor->lock);
    rb_http_host_wake(&monitor->http);
}

/* After an error no thread runs. */
static enum rb_err start_up(struct rb_monitor *monitor, char error[RB_MONITOR_ERROR_MAX])
{
    if (!copy_texts(monitor, &monitor->options)) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "http monitor: host or base path is too long");
        return RB_ERR_INVALID;
    }
    enum rb_err err = open_http(monitor, error);
    /* A random port may be taken on ::1: try another. */
    for (int tries = 1; err == RB_ERR_IN_USE && monitor->options.port < 0 && tries < PORT_TRIES;
         tries++) {
        rb_http_host_close(&monitor->http);
        err = open_http(monitor, error);
    }
    if (err != RB_OK) {
        return err;
    }
    if (!rb_thread_start(&monitor->maker, make_pages, monitor)) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "http monitor: cannot start its second thread");
        return RB_ERR_LIMIT;
    }
    if (!rb_thread_start(&monitor->thread, monitor_main, monitor)) {
        begin_stop(monitor);
        (void)pthread_join(monitor->maker, NULL);
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "http monitor: cannot start its thread");
        return RB_ERR_LIMIT;
    }
    return RB_OK;
}

enum rb_err rb_monitor_start(const struct rb_monitor_options *options,
                             struct rb_monitor **ret_monitor, char error[RB_MONITOR_ERROR_MAX])
{
    struct rb_monitor *monitor = calloc(1, sizeof(*monitor));
    if (monitor == NULL) {
        (void)snprintf(error, RB_MONITOR_ERROR_MAX, "http monitor: out of memory");
        return RB_ERR_MEMORY;
    }
    monitor->options = *options;
    monitor->secure = options->tls != NULL;
    monitor->tls = monitor->secure ? rb_tls_context_hold(options->tls) : NULL;
    monitor->pages = (struct page_maker){ .monitor = monitor,
                                          .source = options->source,
                                          .history = &monitor->history };
    monitor->health = (struct page_maker){ .monitor = monitor, .source = options->health };
    rb_list_init(&monitor->asked);
    rb_list_init(&monitor->made);
    rb_list_init(&monitor->gathering);
    rb_env_init_system(&monitor->env);
    (void)pthread_mutex_init(&monitor->lock, NULL);
    rb_cond_init(&monitor->changed); /* on the clock of monitor->env */
    rb_monitor_set_allowed(monitor, options->allowed);
    const enum rb_err err = start_up(monitor, error);
    if (err != RB_OK) {
        free_monitor(monitor);
        return err;
    }
    say_where(monitor);
    *ret_monitor = monitor;
    return RB_OK;
}

uint16_t rb_monitor_port(const struct rb_monitor *monitor)
{
    return monitor->port;
}

void rb_monitor_requests(const struct rb_monitor *monitor, uint64_t ret_counts[RB_PAGE_COUNTED])
{
    for (uint32_t i = 0; i < RB_PAGE_COUNTED; i++) {
        ret_counts[i] = rb_counter_get(&monitor->options.requests[i]);
    }
}

void rb_monitor_stop(struct rb_monitor *monitor)
{
    if (monitor == NULL) {
        return;
    }
    begin_stop(monitor);
    (void)pthread_join(monitor->thread, NULL);
    free_monitor(monitor);
}
