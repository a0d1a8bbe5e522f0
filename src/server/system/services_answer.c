/* services_answer.c - answers to system requests: {"server":...,"data":...} or an error in the same
 * envelope. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/account/account.h"
#include "proto/subject.h"
#include "ringbus/budget.h"
#include "ringbus/env.h"
#include "server/monitor/count_subs.h"
#include "server/node/node.h"
#include "server/system/events_docs.h"
#include "server/system/filter.h"
#include "server/system/services.h"

#define ASK_NS INT64_C(2000000000)

struct answer {
    struct rb_answerer *by;
    const struct rb_request *request;
    struct rb_node_shared *shared;
    const struct rb_core_settings *settings; /* holds a count */
    struct rb_out *out;
    struct rb_filter filter;
    uint64_t now_ns;
};

/* Go's names of a request's struct, and of its part with the options of the document. */
static const struct {
    const char *whole, *part;
} struct_names[RB_DOC_COUNT] = {
    [RB_DOC_VARZ] = { "VarzEventOptions", "VarzOptions" },
    [RB_DOC_CONNZ] = { "ConnzEventOptions", "ConnzOptions" },
    [RB_DOC_ROUTEZ] = { "RoutezEventOptions", "RoutezOptions" },
    [RB_DOC_GATEWAYZ] = { "GatewayzEventOptions", "GatewayzOptions" },
    [RB_DOC_LEAFZ] = { "LeafzEventOptions", "LeafzOptions" },
    [RB_DOC_SUBSZ] = { "SubszEventOptions", "SubszOptions" },
    [RB_DOC_ACCOUNTZ] = { "AccountzEventOptions", "AccountzOptions" },
    [RB_DOC_ACCSTATZ] = { "AccountStatzEventOptions", "AccountStatzOptions" },
    [RB_DOC_JSZ] = { "JszEventOptions", "JSzOptions" },
    [RB_DOC_HEALTHZ] = { "HealthzEventOptions", "HealthzOptions" },
    [RB_DOC_IPQUEUESZ] = { "IpqueueszEventOptions", "IpqueueszOptions" },
    [RB_DOC_RAFTZ] = { "RaftzEventOptions", "RaftzOptions" },
    [RB_DOC_EXPVARZ] = { "ExpvarzEventOptions", NULL },
    [RB_DOC_DASHBOARDZ] = { "EventFilterOptions", NULL },
};

static const char *options_name(const struct rb_request *request)
{
    switch (request->kind) {
    case RB_REQUEST_DOC:
    case RB_REQUEST_ACCOUNT_DOC:
    case RB_REQUEST_STATZ:
        return struct_names[request->doc].whole;
    case RB_REQUEST_ACCOUNT_INFO:
        return "AccInfoEventOptions";
    case RB_REQUEST_PROFILEZ:
        return "ProfilezEventOptions";
    default:
        return "EventFilterOptions";
    }
}

static bool fail(struct answer *a, int code, const char *text, bool null_data)
{
    rb_out_deinit(a->out); /* drops the incomplete answer */
    a->out->budget = NULL;
    rb_event_error(a->out, &(struct rb_event_origin){ a->shared, a->settings }, a->now_ns, code,
                   text, null_data);
    return !a->out->failed;
}

static void begin(struct answer *a)
{
    rb_json_object(a->out);
    rb_json_key(a->out, "server");
    rb_event_server(a->out, &(struct rb_event_origin){ a->shared, a->settings }, a->now_ns);
}

static bool fail_memory(struct answer *a)
{
    rb_shortage_report(rb_budget_shortages(a->by->source.budget), rb_env_system_now(),
                       RB_RESOURCE_MEMORY, RB_GROWTH_PAGES,
                       "the request with reply subject '%.*s' is refused (memory_budget)",
                       RB_S_ARG(a->request->reply));
    return fail(a, 503, RB_PAGE_REFUSED, true);
}

static bool fail_report(struct answer *a, enum rb_err err)
{
    return err == RB_ERR_MEMORY ? fail_memory(a) : fail(a, 500, rb_err_text(err), true);
}

/* Replaces an answer that did not fit by an error. */
static bool check_room(struct answer *a)
{
    if (a->out->refused) {
        return fail_memory(a);
    }
    return a->out->failed ? fail(a, 500, "the answer is too large", false) : true;
}

static bool finish(struct answer *a)
{
    rb_json_object_end(a->out);
    return check_room(a);
}

/* Documents of the monitor */

static bool write_doc(struct answer *a, const struct rb_monitor_view *view,
                      const struct rb_doc_options *options, struct rb_out *json,
                      struct rb_doc_error *error)
{
    if (a->request->kind == RB_REQUEST_ACCOUNT_INFO) {
        return rb_doc_account_info(view, options->account, json, error);
    }
    if (a->request->kind == RB_REQUEST_ACCOUNT_DOC && a->request->doc == RB_DOC_JSZ) {
        return rb_doc_jsz_account(view, options, json, error);
    }
    return rb_doc_build(a->request->doc, view, options, true, json, error);
}

static bool nothing_listed(const struct rb_out *text)
{
    return rb_slice_ends(rb_out_slice(text), RB_S("\"account_statz\":[]}"));
}

static bool build(struct answer *a, struct rb_monitor_view *view,
                  const struct rb_doc_options *options)
{
    struct rb_report_request wanted;
    struct rb_doc_error error = { 0 };
    if (rb_doc_plan(a->request->doc, view, options, &wanted)) {
        enum rb_err err = a->by->source.collect(a->by->source.ctx, &wanted, &view->report);
        if (err != RB_OK) {
            return fail_report(a, err);
        }
    }
    a->out->budget = wanted.for_probe ? NULL : a->by->source.budget;
    begin(a);
    rb_json_key(a->out, "data");
    if (!write_doc(a, view, options, a->out, &error)) {
        return !error.silent && fail(a, 500, error.text, true);
    }
    if (a->request->kind == RB_REQUEST_STATZ && !options->unused && nothing_listed(a->out)) {
        return false;
    }
    return finish(a);
}

static void fill_process(struct rb_answerer *by, struct rb_monitor_view *view,
                         uint64_t page_requests[RB_PAGE_COUNTED])
{
    struct rb_env env;
    rb_env_init_system(&env);
    rb_process_usage_read(&by->usage, rb_env_now(&env));
    view->cpu_percent = by->usage.cpu_percent;
    view->rss_bytes = by->usage.rss_bytes;
    for (uint32_t i = 0; i < RB_PAGE_COUNTED; i++) {
        page_requests[i] = rb_counter_get(&by->page_requests[i]);
    }
    view->http_requests = page_requests;
}

static bool limit_to_account(struct answer *a, struct rb_doc_options *options)
{
    struct rb_slice name = a->request->account;
    if (name.len == 0) {
        return true;
    }
    if (name.len >= RB_DOC_TEXT_MAX) {
        return false;
    }
    (void)snprintf(options->account, sizeof(options->account), "%.*s", RB_S_ARG(name));
    options->subs |= a->request->doc == RB_DOC_SUBSZ;
    if (a->request->doc != RB_DOC_ACCSTATZ) {
        return true;
    }
    rb_doc_options_deinit(options);
    options->account_list = calloc(1, sizeof(*options->account_list));
    options->account_list_count = options->account_list != NULL;
    options->accounts_given = true;
    if (options->account_list != NULL) {
        memcpy(options->account_list[0], options->account, sizeof(options->account));
    }
    return options->account_list != NULL;
}

/* Go names the struct of a field in its error; the reader of options names only the field. */
static bool fail_options(struct answer *a, const struct rb_doc_error *error)
{
    static const char before[] = "into Go struct field ";
    char text[sizeof(error->text) + 128];
    const char *found = strstr(error->text, before), *part = struct_names[a->request->doc].part;
    if (error->status != 400 || found == NULL || part == NULL) {
        return fail(a, error->status, error->text, error->status == 500);
    }
    size_t head = (size_t)(found - error->text) + sizeof(before) - 1;
    (void)snprintf(text, sizeof(text), "%.*s%s.%s.%s", (int)head, error->text,
                   options_name(a->request), part, error->text + head);
    return fail(a, 400, text, false);
}

static bool answer_doc(struct answer *a)
{
    struct rb_doc_options options;
    struct rb_doc_error error = { 0 };
    struct rb_monitor_view view;
    uint64_t page_requests[RB_PAGE_COUNTED];
    if (!rb_doc_from_json(a->request->doc, a->request->body, &options, &error)) {
        return fail_options(a, &error);
    }
    bool answered;
    enum rb_err err = RB_ERR_LIMIT;
    if (!limit_to_account(a, &options)) {
        answered = fail(a, 500, "account name is too long", true);
    } else if ((err = a->by->source.open(a->by->source.ctx, &view)) != RB_OK) {
        answered = fail(a, 500, rb_err_text(err), true);
    } else {
        fill_process(a->by, &view, page_requests);
        answered = build(a, &view, &options);
        a->by->source.close(a->by->source.ctx, &view);
    }
    rb_doc_options_deinit(&options);
    return answered;
}

static bool answer_metrics(struct answer *a)
{
    const struct rb_monitor_source *source = &a->by->source;
    struct rb_monitor_view view;
    uint64_t page_requests[RB_PAGE_COUNTED];
    enum rb_err err = source->open(source->ctx, &view);
    if (err == RB_OK) {
        fill_process(a->by, &view, page_requests);
        a->out->budget = source->budget;
        err = rb_collect_metrics(source, &view, a->out);
        source->close(source->ctx, &view);
    }
    return err == RB_OK ? check_room(a) : fail_report(a, err);
}

/* Answers in nats-server's form that Go's runtime profiles do not exist here. */
static bool answer_profilez(struct answer *a)
{
    struct rb_doc_options options;
    struct rb_doc_error error = { 0 };
    /* gatewayz has the option "name", too. */
    if (!rb_doc_from_json(RB_DOC_GATEWAYZ, a->request->body, &options, &error)) {
        return fail(a, error.status, error.text, false);
    }
    char text[RB_DOC_TEXT_MAX + 64];
    if (options.name[0] == '\0') {
        (void)snprintf(text, sizeof(text), "Profile name not specified");
    } else {
        (void)snprintf(text, sizeof(text), "Profile \"%s\" not found", options.name);
    }
    begin(a);
    rb_json_set_object(a->out, "data");
    rb_json_key(a->out, "profile");
    rb_json_null(a->out);
    rb_json_set_text(a->out, "error", text);
    rb_json_object_end(a->out);
    rb_doc_options_deinit(&options);
    return finish(a);
}

/* Commands */

static bool done(struct answer *a)
{
    begin(a);
    return finish(a);
}

static bool answer_conn(struct answer *a)
{
    char error[RB_NODE_ERROR_MAX];
    struct rb_node *node = a->by->node;
    enum rb_err err = a->request->kind == RB_REQUEST_KICK
                          ? rb_node_kick(node, a->filter.cid, error)
                          : rb_node_send_away(node, a->filter.cid, error);
    return err == RB_OK ? done(a) : fail(a, 500, error, false);
}

static bool answer_reload(struct answer *a)
{
    char error[RB_CONFIG_ERROR_MAX];
    enum rb_err err = rb_node_reload_again(a->by->node, error);
    return err == RB_OK ? done(a) : fail(a, 500, error, false);
}

/* Counting subscriptions: the answer is a bare number */

static bool answer_count(struct answer *a)
{
    struct rb_count_question question;
    const struct rb_policy *configured = a->settings->policy;
    const struct rb_policy *resolved =
        configured->trust == NULL ? NULL : rb_node_accounts_hold(a->by->node);
    bool valid = a->request->kind == RB_REQUEST_NSUBS
                     ? rb_count_from_json(a->request->body,
                                          resolved != NULL ? resolved : configured, &question)
                     : rb_count_from_text(a->request->body, a->request->target_account, &question);
    rb_policy_release(resolved);
    if (!valid) {
        return false;
    }
    uint64_t count;
    if (rb_count_subs(a->by->node, &question, ASK_NS, &count) != RB_OK) {
        return false;
    }
    rb_out_printf(a->out, "%llu", (unsigned long long)count);
    return !a->out->failed;
}

static bool dispatch(struct answer *a)
{
    switch (a->request->kind) {
    case RB_REQUEST_PROFILEZ:
        return answer_profilez(a);
    case RB_REQUEST_METRICS:
        return answer_metrics(a);
    case RB_REQUEST_DASHBOARD:
        rb_out_put(a->out, rb_page_dashboard());
        return check_room(a);
    case RB_REQUEST_RELOAD:
        return answer_reload(a);
    case RB_REQUEST_KICK:
    case RB_REQUEST_LDM:
        return answer_conn(a);
    default:
        return answer_doc(a);
    }
}

static bool answer(struct answer *a)
{
    const struct rb_request *request = a->request;
    char error[RB_FILTER_ERROR_MAX];
    if (request->kind == RB_REQUEST_NSUBS || request->kind == RB_REQUEST_SUBSCRIBERS) {
        return answer_count(a);
    }
    bool about_conn = request->kind == RB_REQUEST_KICK || request->kind == RB_REQUEST_LDM;
    if (!rb_filter_parse(request->body, options_name(request), &a->filter, error)) {
        /* nats-server does not answer an invalid KICK or LDM. */
        return !about_conn && fail(a, 400, error, false);
    }
    bool speaks = !about_conn || (request->body.len > 0 && !a->filter.cid_bad);
    bool answered =
        speaks && rb_event_meant(&(struct rb_event_origin){ a->shared, a->settings }, &a->filter) &&
        dispatch(a);
    rb_filter_deinit(&a->filter);
    return answered;
}

bool rb_services_answer(struct rb_answerer *answerer, const struct rb_request *request,
                        struct rb_out *out)
{
    struct rb_env env;
    rb_env_init_system(&env);
    struct answer a = { .by = answerer,
                        .request = request,
                        .shared = rb_node_shared(answerer->node),
                        .settings = rb_node_settings_hold(answerer->node),
                        .out = out,
                        .now_ns = env.wall_ns(env.ctx) };
    bool answered = answer(&a);
    rb_core_settings_release(a.settings);
    return answered;
}
