/* dashboard.c - /dashboard, one page that is made of the files in page/, and /dashboardz, its data.
 *
 * Every answer has the server's findings and sums. `view` chooses what else it has; without one it has an overview for scripts.
 */
#include <stdlib.h>
#include <string.h>

#include "jwt/account.h"
#include "server/monitor/dashboard_inside.h"

#define TOP_SHOWN 20
#define FINDINGS_SHOWN 20 /* of each kind, and as many effects; "finding_counts" has all */

/* Orders subjects with most traffic: a subject may be in the table of several shards. */

static int by_subject(const void *left, const void *right)
{
    const struct rb_top_subject *a = left, *b = right;
    return a->account != b->account ? (a->account < b->account ? -1 : 1)
                                    : rb_slice_order(a->subject, b->subject);
}

static int by_msgs(const void *left, const void *right)
{
    const struct rb_top_subject *a = left, *b = right;
    if (a->msgs != b->msgs) {
        return a->msgs > b->msgs ? -1 : 1;
    }
    return by_subject(left, right);
}

static uint32_t merge_top(const struct rb_monitor_view *view, struct rb_top_subject *list)
{
    uint32_t count = 0, merged = 0;
    for (uint32_t i = 0; i < view->shard_count; i++) {
        for (uint32_t j = 0; j < view->shards[i].top_count && j < RB_TOP_SUBJECTS_MAX; j++) {
            list[count++] = view->shards[i].top[j];
        }
    }
    qsort(list, count, sizeof(*list), by_subject);
    for (uint32_t i = 0; i < count; i++) {
        if (merged > 0 && by_subject(&list[merged - 1], &list[i]) == 0) {
            list[merged - 1].msgs += list[i].msgs;
            list[merged - 1].bytes += list[i].bytes;
        } else {
            list[merged++] = list[i];
        }
    }
    qsort(list, merged, sizeof(*list), by_msgs);
    return merged;
}

static struct rb_slice label_of(const struct rb_monitor_view *view, uint32_t account)
{
    const struct rb_policy *policy = rb_view_accounts(view);
    for (uint32_t i = 0; i < policy->account_count; i++) {
        if (policy->accounts[i].id == account) {
            return rb_jwt_account_label(&policy->accounts[i]);
        }
    }
    return RB_S("");
}

static void set_top(const struct rb_monitor_view *view, struct rb_out *json)
{
    struct rb_top_subject *list =
        calloc((size_t)view->shard_count * RB_TOP_SUBJECTS_MAX + 1, sizeof(*list));
    if (list == NULL) {
        json->failed = true;
        return;
    }
    uint32_t count = merge_top(view, list);
    rb_json_set_array(json, "subjects");
    for (uint32_t i = 0; i < count && i < TOP_SHOWN; i++) {
        rb_json_object(json);
        rb_json_set_string(json, "subject", list[i].subject);
        rb_json_set_string(json, "account", label_of(view, list[i].account));
        rb_json_set_uint(json, "msgs", list[i].msgs);
        rb_json_set_uint(json, "bytes", list[i].bytes);
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
    free(list);
}

static void set_quantiles(struct rb_out *json, const char *key, const struct rb_histogram *h)
{
    if (h == NULL) {
        return;
    }
    rb_json_set_object(json, key);
    rb_json_set_uint(json, "p50", rb_histogram_quantile(h, 0.5));
    rb_json_set_uint(json, "p99", rb_histogram_quantile(h, 0.99));
    rb_json_set_uint(json, "p999", rb_histogram_quantile(h, 0.999));
    rb_json_set_uint(json, "count", rb_counter_get(&h->count));
    rb_json_object_end(json);
}

static void set_balance(const struct rb_monitor_shard *shard, struct rb_out *json)
{
    rb_json_set_uint(json, "load_percent", shard->load * 100 / RB_LOAD_FULL);
    rb_json_set_object(json, "moves");
    for (enum rb_move_kind kind = 0; kind < RB_MOVE_KINDS; kind++) {
        rb_json_set_object(json, rb_monitor_move_kinds[kind]);
        for (enum rb_move_reason reason = 0; reason < RB_MOVE_REASONS; reason++) {
            rb_json_set_uint(json, rb_monitor_move_reasons[reason], shard->moves[kind][reason]);
        }
        rb_json_set_uint(json, "given_up", shard->moves_given_up[kind]);
        rb_json_object_end(json);
    }
    rb_json_object_end(json);
}

static void add_shard(const struct rb_monitor_shard *shard, struct rb_out *json)
{
    rb_json_object(json);
    rb_json_set_uint(json, "connections", shard->conns);
    rb_json_set_uint(json, "subscriptions", shard->subs);
    rb_json_set_uint(json, "in_msgs", shard->in_msgs);
    rb_json_set_uint(json, "out_msgs", shard->out_msgs);
    rb_json_set_uint(json, "in_bytes", shard->in_bytes);
    rb_json_set_uint(json, "out_bytes", shard->out_bytes);
    rb_json_set_uint(json, "slow_consumers", shard->slow_consumers);
    rb_json_set_uint(json, "memory_used", shard->memory_used_bytes);
    rb_json_set_uint(json, "memory_limit", shard->memory_limit_bytes);
    set_quantiles(json, "loop_ns", shard->turn_ns);
    set_quantiles(json, "delivery_ns", shard->delivery_ns);
    set_quantiles(json, "pending_bytes", shard->pending_bytes);
    if (shard->balances) {
        set_balance(shard, json);
    }
    rb_json_object_end(json);
}

static void set_missing_remotes(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_config_leaf *leaf = view->config->lists->leaf;
    if (leaf == NULL) {
        return;
    }
    rb_json_set_array(json, "missing_remotes");
    for (uint32_t i = 0; i < leaf->options.remote_count; i++) {
        const struct rb_leaf_remote *remote = &leaf->options.remotes[i];
        if (!remote->disabled && !view->remotes[i].connected) {
            rb_json_object(json);
            rb_json_set_text(json, "url", remote->urls[0].shown);
            rb_json_set_text(json, "account", remote->account);
            rb_json_opt_text(json, "why", view->remotes[i].why);
            rb_json_object_end(json);
        }
    }
    rb_json_array_end(json);
}

static void set_shards(const struct rb_monitor_view *view, struct rb_out *json)
{
    rb_json_set_array(json, "shards");
    for (uint32_t i = 0; i < view->shard_count; i++) {
        add_shard(&view->shards[i], json);
    }
    rb_json_array_end(json);
    set_top(view, json);
    if (view->history != NULL) {
        rb_json_key(json, "history");
        rb_history_write(view->history, json);
    }
}

/* What every answer has */

struct finding_listing {
    const struct rb_dashboard *page;
    uint64_t counts[RB_FINDING_KINDS][2]; /* by is_effect */
};

static void add_finding(void *ctx, const struct rb_finding *finding)
{
    struct finding_listing *listing = ctx;
    const struct rb_doc_options *options = listing->page->options;
    struct rb_out *json = listing->page->json;
    const bool is_viewed = finding->stream.len > 0 &&
                           rb_slice_equal(finding->stream, rb_slice_text(options->stream)) &&
                           rb_slice_equal(finding->account, rb_slice_text(options->account)) &&
                           rb_slice_equal(finding->consumer, rb_slice_text(options->consumer));
    if (listing->counts[finding->kind][finding->is_effect]++ >= FINDINGS_SHOWN && !is_viewed) {
        return;
    }
    rb_json_object(json);
    rb_json_set_text(json, "kind", rb_finding_name(finding->kind));
    rb_json_set_text(json, "severity", rb_finding_severity(finding->kind));
    rb_json_set_uint(json, "rank", finding->kind);
    rb_json_set_string(json, "account", finding->account);
    rb_json_set_string(json, "label", finding->label.len > 0 ? finding->label : finding->account);
    rb_json_set_string(json, "stream", finding->stream);
    rb_json_set_string(json, "consumer", finding->consumer);
    rb_json_set_string(json, "about", finding->about);
    rb_json_set_text(json, "cause", finding->cause);
    rb_json_set_text(json, "advice", finding->advice);
    rb_json_opt_text(json, "caused_by",
                     finding->is_effect ? rb_finding_name(finding->caused_by) : "");
    rb_json_object_end(json);
}

static void set_findings(const struct rb_dashboard *page)
{
    struct finding_listing listing = { .page = page };
    rb_json_set_array(page->json, "findings");
    rb_findings(page->view, &(struct rb_finding_sink){ add_finding, &listing });
    rb_json_array_end(page->json);
    rb_json_set_object(page->json, "finding_counts");
    for (enum rb_finding_kind kind = 0; kind < RB_FINDING_KINDS; kind++) {
        rb_json_opt_uint(page->json, rb_finding_name(kind),
                         listing.counts[kind][false] + listing.counts[kind][true]);
    }
    rb_json_object_end(page->json);
    rb_json_set_object(page->json, "effect_counts");
    for (enum rb_finding_kind kind = 0; kind < RB_FINDING_KINDS; kind++) {
        rb_json_opt_uint(page->json, rb_finding_name(kind), listing.counts[kind][true]);
    }
    rb_json_object_end(page->json);
}

static void set_sums(const struct rb_monitor_view *view, struct rb_out *json)
{
    struct rb_monitor_totals totals;
    rb_monitor_sum(view, &totals);
    rb_json_set_text(json, "server_name", view->server_name);
    rb_json_set_text(json, "cluster", view->cluster_name);
    rb_json_set_time(json, "start", view->start_wall_ns);
    rb_json_set_float(json, "cpu", view->cpu_percent);
    rb_json_set_uint(json, "mem", view->rss_bytes);
    rb_json_set_uint(json, "connections", totals.conns);
    rb_json_set_uint(json, "subscriptions", totals.subs);
    rb_json_set_uint(json, "slow_consumers", totals.slow.all);
    rb_json_set_uint(json, "in_msgs", totals.in_msgs);
    rb_json_set_uint(json, "out_msgs", totals.out_msgs);
    rb_json_set_uint(json, "in_bytes", totals.in_bytes);
    rb_json_set_uint(json, "out_bytes", totals.out_bytes);
}

/* Views */

static bool write_overview(const struct rb_dashboard *page)
{
    rb_json_opt_text(page->json, "missing_routes", page->view->missing_routes);
    set_missing_remotes(page->view, page->json);
    set_shards(page->view, page->json);
    return true;
}

static bool write_server(const struct rb_dashboard *page)
{
    static const struct rb_doc_options plain;
    set_shards(page->view, page->json);
    rb_json_key(page->json, "routez");
    (void)rb_doc_routez(page->view, &plain, page->json);
    rb_json_key(page->json, "gatewayz");
    (void)rb_doc_gatewayz(page->view, &plain, page->json);
    return rb_dashboard_slow_and_leafs(page) && rb_dashboard_throttled(page);
}

enum {
    OF_ONE_SERVER = 1, /* the others answer with findings and sums only */
    NEEDS_OPEN = 2,
    NEEDS_CLOSED = 4,
    NEEDS_ROUTES = 8,
    NEEDS_CID = 16,
    NEEDS_STREAM = 32,
    NEEDS_ACCOUNTS = 64,
    SEARCHES_SUBJECTS = 128,
};

static const struct dashboard_view {
    const char *name;
    bool (*write)(const struct rb_dashboard *page);
    uint32_t flags;
} views[] = {
    { "", write_overview, 0 },
    { "server", write_server, OF_ONE_SERVER | NEEDS_OPEN | NEEDS_CLOSED | NEEDS_ROUTES },
    { "streams", rb_dashboard_streams, SEARCHES_SUBJECTS },
    { "stream", rb_dashboard_stream, NEEDS_STREAM },
    { "consumers", rb_dashboard_consumers, 0 },
    { "consumer", rb_dashboard_consumer, NEEDS_STREAM },
    { "accounts", rb_dashboard_accounts, NEEDS_ACCOUNTS },
    { "connections", rb_dashboard_connections, NEEDS_OPEN },
    { "connection", rb_dashboard_connection,
      OF_ONE_SERVER | NEEDS_OPEN | NEEDS_CLOSED | NEEDS_CID },
};

static const struct dashboard_view *find_view(const struct rb_doc_options *options)
{
    for (size_t i = 0; i < sizeof(views) / sizeof(views[0]); i++) {
        if (strcmp(views[i].name, options->view) == 0) {
            return &views[i];
        }
    }
    return NULL;
}

/* NULL: the view is of another server. Without a name it is of the one that the browser has asked. */
static const struct dashboard_view *view_here(const struct rb_monitor_view *view,
                                              const struct rb_doc_options *options)
{
    const struct dashboard_view *found = find_view(options);
    const bool named = options->server[0] == '\0' ? !options->for_peer
                                                  : strcmp(options->server, view->server_name) == 0;
    return found != NULL && (named || (found->flags & OF_ONE_SERVER) == 0) ? found : NULL;
}

bool rb_dashboard_check(const struct rb_doc_options *options, struct rb_doc_error *error)
{
    const struct dashboard_view *found = find_view(options);
    if (found == NULL) {
        return rb_doc_fail(error, 400, "unknown view: %s", options->view);
    }
    if (options->limit > RB_TABLE_ROWS_MAX) {
        return rb_doc_fail(error, 400, "limit is above %d", RB_TABLE_ROWS_MAX);
    }
    if ((found->flags & NEEDS_CID) != 0 && options->cid == 0) {
        return rb_doc_fail(error, 400, "the view %s needs cid", found->name);
    }
    if ((found->flags & NEEDS_STREAM) != 0 &&
        (options->account[0] == '\0' || options->stream[0] == '\0')) {
        return rb_doc_fail(error, 400, "the view %s needs acc and stream", found->name);
    }
    return true;
}

void rb_dashboard_plan(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                       struct rb_report_request *request)
{
    const struct dashboard_view *found = view_here(view, options);
    const uint32_t flags = found == NULL ? 0 : found->flags;
    /* All servers know the absent streams, and one lists them. */
    rb_findings_plan(view, !options->for_peer, request);
    request->conns = ((flags & NEEDS_OPEN) != 0 ? RB_CONNS_OPEN : 0) |
                     ((flags & NEEDS_CLOSED) != 0 ? RB_CONNS_CLOSED : 0);
    request->accounts = (flags & NEEDS_ACCOUNTS) != 0;
    request->leafs = request->conns != 0;
    request->routes = (flags & NEEDS_ROUTES) != 0 && view->cluster_name[0] != '\0';
    request->conn_subs = (flags & NEEDS_CID) != 0;
    request->cid = request->conn_subs ? options->cid : 0;
    request->js_subjects = (flags & SEARCHES_SUBJECTS) != 0 && options->search[0] != '\0';
    request->js_documents = (flags & NEEDS_STREAM) != 0;
    memcpy(request->js_stream, options->stream, sizeof(request->js_stream));
    memcpy(request->js_consumer, options->consumer, sizeof(request->js_consumer));
}

bool rb_doc_dashboardz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                       struct rb_out *json, struct rb_doc_error *error)
{
    const struct rb_dashboard page = { view, options, json, error };
    const struct dashboard_view *found = view_here(view, options);
    rb_json_object(json);
    rb_doc_head(view, json);
    rb_json_set_text(json, "ringbus_version", view->ringbus_version);
    rb_json_set_bool(json, "accepting", view->accepting);
    set_sums(view, json);
    set_findings(&page);
    rb_dashboard_glance(view, found == &views[0], json);
    if (found != NULL && !found->write(&page)) {
        return false;
    }
    rb_json_object_end(json);
    return true;
}
