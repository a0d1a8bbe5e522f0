/* docs_health.c - /healthz: 200 while clients can connect, the server knows what its cluster agreed on, and
 * every stream is served. */
#include <stdarg.h>
#include <stdio.h>

#include "js/js.h"
#include "jwt/trust.h"
#include "server/monitor/docs.h"

#define FINDINGS_MAX 64 /* with details; further findings are left out */
#define IF_LOST ". If a majority is lost for good, read docs/operations.md and run: "

struct health_fault {
    int status;
    const char *type; /* NULL: healthy */
    bool unavailable; /* "status" without details is "unavailable" */
    struct rb_slice account, stream, consumer;
    char text[RB_DOC_TEXT_MAX * 3 + 128];
};

struct examination {
    const struct rb_monitor_view *view;
    const struct rb_doc_options *options;
    uint32_t count;
    struct health_fault findings[FINDINGS_MAX];
    struct health_fault spare; /* takes findings beyond the limit; never read */
};

__attribute__((format(printf, 4, 5))) static struct health_fault *
found(struct examination *e, int status, const char *type, const char *format, ...)
{
    struct health_fault *finding = e->count < FINDINGS_MAX ? &e->findings[e->count++] : &e->spare;
    va_list args;
    va_start(args, format);
    *finding = (struct health_fault){ .status = status, .type = type, .unavailable = true };
    (void)vsnprintf(finding->text, sizeof(finding->text), format, args);
    va_end(args);
    return finding;
}

static void examine_operators(struct examination *e)
{
    const struct rb_trust *trust = e->view->config->policy->trust;
    for (uint32_t i = 0; trust != NULL && i < trust->operator_count; i++) {
        const struct rb_jwt *jwt = &trust->operators[i].jwt;
        if (rb_jwt_has_expired(jwt, (int64_t)(e->view->now_wall_ns / 1000000000))) {
            (void)found(e, 503, "OPERATOR", RB_TRUST_EXPIRED ": %.*s", RB_S_ARG(jwt->subject));
        }
    }
}

/* Examines the server. False: nothing else needs to be examined. */
static bool examine_server(struct examination *e)
{
    const struct rb_doc_options *options = e->options;
    struct health_fault *finding = NULL;
    if (options->stream[0] != '\0' && options->account[0] == '\0') {
        finding = found(e, 400, "BAD_REQUEST",
                        "\"account\" must not be empty when checking stream health");
    } else if (options->consumer[0] != '\0' && options->stream[0] == '\0') {
        finding = found(e, 400, "BAD_REQUEST",
                        "\"stream\" must not be empty when checking consumer health");
    } else if (!e->view->accepting) {
        finding = found(
            e, 500, "CONNECTION",
            "failed to be ready for connections after 1ms: the client listener is not open%s%s",
            e->view->jetstream.progress[0] == '\0' ? "" : "; ", e->view->jetstream.progress);
    }
    if (finding != NULL) {
        finding->unavailable = false;
    } else if (options->operators_valid) {
        examine_operators(e);
    }
    return finding == NULL && e->view->jetstream.enabled && !options->js_server_only &&
           !options->js_enabled_only && !options->js_enabled;
}

/* A name that would not stay text in a shell's quotes gives way to a placeholder. */
static struct rb_slice word_of(struct rb_slice name, const char *placeholder)
{
    return memchr(name.ptr, '\'', name.len) == NULL ? name : rb_slice_text(placeholder);
}

/* Such a server may fall behind. It fails no probe for that, or no client could reach it and make room. */
static bool is_at_limit(const struct rb_monitor_view *view)
{
    return rb_view_disk_full(view) || view->jetstream.lacks_memory;
}

static void examine_stream(struct examination *e, const struct rb_report_js_account *account,
                           const struct rb_report_stream *stream)
{
    struct health_fault *finding;
    if (stream->why.len == 0 && (stream->behind.len == 0 || stream->lacks_room ||
                                 (is_at_limit(e->view) && !stream->stranded))) {
        return;
    }
    finding =
        stream->why.len == 0 && stream->stranded
            ? found(e, 503, "STREAM",
                    "JetStream stream '%.*s > %.*s' is not current: %.*s" IF_LOST
                    "nats request '$JS.API.ACCOUNT.STREAM.RESCUE.%.*s.%.*s' ''",
                    RB_S_ARG(account->name), RB_S_ARG(stream->name), RB_S_ARG(stream->behind),
                    RB_S_ARG(word_of(account->name, "ACCOUNT")),
                    RB_S_ARG(word_of(stream->name, "STREAM")))
        : stream->why.len == 0
            ? found(e, 503, "STREAM", "JetStream stream '%.*s > %.*s' is not current: %.*s",
                    RB_S_ARG(account->name), RB_S_ARG(stream->name), RB_S_ARG(stream->behind))
        : stream->damaged
            ? found(e, 503, "STREAM", "JetStream stream '%.*s > %.*s' is damaged: %.*s",
                    RB_S_ARG(account->name), RB_S_ARG(stream->name), RB_S_ARG(stream->why))
        : stream->offline
            ? found(e, 503, "STREAM", "JetStream stream '%.*s > %.*s' could not be recovered: %.*s",
                    RB_S_ARG(account->name), RB_S_ARG(stream->name), RB_S_ARG(stream->why))
            : found(e, 503, "STREAM", "JetStream stream '%.*s > %.*s' write error: %.*s",
                    RB_S_ARG(account->name), RB_S_ARG(stream->name), RB_S_ARG(stream->why));
    finding->account = account->name;
    finding->stream = stream->name;
}

static bool has_consumer(const struct rb_report_stream *stream, struct rb_slice name)
{
    for (uint32_t i = 0; i < stream->listed_count; i++) {
        if (rb_slice_equal(stream->consumers[i].name, name)) {
            return true;
        }
    }
    return false;
}

static void examine_named(struct examination *e, bool account_seen, bool stream_seen,
                          bool consumer_seen)
{
    const struct rb_doc_options *options = e->options;
    struct health_fault *finding = NULL;
    if (options->account[0] != '\0' && !account_seen) {
        e->count = 0;
        finding = found(e, 404, "ACCOUNT", "JetStream account \"%s\" not found", options->account);
    } else if (options->stream[0] != '\0' && !stream_seen) {
        e->count = 0;
        finding = found(e, 404, "STREAM", "JetStream stream \"%s\" not found on account \"%s\"",
                        options->stream, options->account);
        finding->stream = rb_slice_text(options->stream);
    } else if (options->consumer[0] != '\0' && !consumer_seen) {
        e->count = 0;
        finding = found(e, 404, "CONSUMER",
                        "JetStream consumer \"%s\" not found for stream \"%s\" on account \"%s\"",
                        options->consumer, options->stream, options->account);
        finding->stream = rb_slice_text(options->stream);
        finding->consumer = rb_slice_text(options->consumer);
    }
    if (finding != NULL) {
        finding->account = rb_slice_text(options->account);
    }
}

/* False: streams need not be examined. */
static bool examine_meta(struct examination *e)
{
    const struct rb_jetstream_meta *meta = &e->view->jetstream.meta;
    const char *routes = e->view->missing_links;
    if (meta->taking_over[0] != '\0' && meta->leader[0] != '\0') {
        (void)found(e, 503, "JETSTREAM",
                    "JetStream is not current: server %s takes over the store of nats-server",
                    meta->taking_over);
        return false;
    }
    if (meta->cluster == NULL ||
        (meta->leader[0] != '\0' && (meta->current || is_at_limit(e->view)))) {
        return true;
    }
    if (meta->set_aside) {
        (void)found(e, 503, "JETSTREAM",
                    "JetStream is set aside: the cluster went on without this server");
    } else if (meta->leader[0] == '\0') {
        (void)found(e, 503, "JETSTREAM",
                    "JetStream has not established contact with a meta leader%s%s%s%s%s",
                    meta->lacking[0] == '\0' ? "" : ": ", meta->lacking,
                    routes[0] == '\0' ? "" : "; missing: ", routes,
                    meta->may_rescue ? IF_LOST "nats server cluster rescue" : "");
    } else {
        (void)found(e, 503, "JETSTREAM", "JetStream is not current with the meta leader");
    }
    return false;
}

static void examine_jetstream(struct examination *e)
{
    const struct rb_doc_options *options = e->options;
    const struct rb_report *report = e->view->report;
    bool stream_seen = false, consumer_seen = false;
    if (report == NULL) {
        return;
    }
    if (report->js_failure.len > 0) {
        (void)found(e, 503, "JETSTREAM", "JetStream storage: %.*s", RB_S_ARG(report->js_failure));
    }
    if (e->view->jetstream.missing_homes != 0) {
        const int home = __builtin_ctzll(e->view->jetstream.missing_homes);
        (void)found(e, 503, "JETSTREAM",
                    "JetStream storage: home %d was missing, in whole or in part "
                    "(" RB_JS_MISSING_HOME "%d)",
                    home, home);
    }
    if (options->js_meta_only) {
        return;
    }
    for (uint32_t i = 0; i < report->js_account_count; i++) {
        const struct rb_report_js_account *account = &report->js_accounts[i];
        for (uint32_t k = 0; k < account->listed_count; k++) {
            const struct rb_report_stream *stream = &account->streams[k];
            if (options->stream[0] != '\0' &&
                !rb_slice_equal(stream->name, rb_slice_text(options->stream))) {
                continue;
            }
            stream_seen = true;
            consumer_seen |= has_consumer(stream, rb_slice_text(options->consumer));
            examine_stream(e, account, stream);
        }
    }
    examine_named(e, report->js_account_count > 0, stream_seen, consumer_seen);
}

static void add_details(const struct examination *e, struct rb_out *json)
{
    rb_json_set_array(json, "errors");
    for (uint32_t i = 0; i < e->count; i++) {
        const struct health_fault *finding = &e->findings[i];
        rb_json_object(json);
        rb_json_set_text(json, "type", finding->type);
        rb_json_opt_string(json, "account", finding->account);
        rb_json_opt_string(json, "stream", finding->stream);
        rb_json_opt_string(json, "consumer", finding->consumer);
        rb_json_set_text(json, "error", finding->text);
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

bool rb_doc_health_check(const struct rb_monitor_view *view, const struct rb_doc_options *options)
{
    struct examination e = { .view = view, .options = options };
    if (examine_server(&e) && examine_meta(&e)) {
        examine_jetstream(&e);
    }
    return e.count == 0;
}

bool rb_doc_healthz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                    bool system, struct rb_out *json, struct rb_doc_error *error)
{
    struct examination e = { .view = view, .options = options };
    if (examine_server(&e) && examine_meta(&e)) {
        examine_jetstream(&e);
    }
    const struct health_fault *first = e.count > 0 ? &e.findings[0] : NULL;
    if (first != NULL) {
        (void)rb_doc_fail(error, first->status, "%.500s", first->text); /* for the log */
    }
    rb_json_object(json);
    rb_json_set_text(json, "status",
                     first == NULL                             ? "ok"
                     : options->details || !first->unavailable ? "error"
                                                               : "unavailable");
    if (system) {
        rb_json_set_int(json, "status_code", first == NULL ? 200 : first->status);
    }
    if (first != NULL && options->details) {
        add_details(&e, json);
    } else if (first != NULL) {
        rb_json_set_text(json, "error", first->text);
    }
    rb_json_object_end(json);
    return true;
}
