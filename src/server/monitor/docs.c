/* docs.c - the report that each document needs, and functions shared by several of them. */
#include "server/monitor/docs.h"

#include <stdlib.h>
#include <string.h>

#include "core/account/records.h"
#include "server/monitor/findings.h"

void rb_doc_head(const struct rb_monitor_view *view, struct rb_out *json)
{
    rb_json_set_text(json, "server_id", view->server_id);
    rb_json_set_time(json, "now", view->now_wall_ns);
}

void rb_doc_by_kind(struct rb_out *json, const char *key, const struct rb_by_kind *counts)
{
    rb_json_set_object(json, key);
    rb_json_set_uint(json, "clients", counts->clients);
    rb_json_set_uint(json, "routes", counts->routes);
    rb_json_set_uint(json, "gateways", counts->gateways);
    rb_json_set_uint(json, "leafs", counts->leafs);
    rb_json_object_end(json);
}

/** The object stays open. */
static void begin_traffic(struct rb_out *json, const char *key, uint64_t msgs, uint64_t bytes)
{
    rb_json_set_object(json, key);
    rb_json_set_uint(json, "msgs", msgs);
    rb_json_set_uint(json, "bytes", bytes);
}

void rb_doc_traffic(struct rb_out *json, const char *key, uint64_t msgs, uint64_t bytes)
{
    begin_traffic(json, key, msgs, bytes);
    rb_json_object_end(json);
}

void rb_doc_account_stats(struct rb_out *json, const struct rb_account_sum *sum)
{
    rb_json_set_uint(json, "num_subscriptions", sum->subs);
    begin_traffic(json, "sent", sum->out_msgs, sum->out_bytes);
    rb_doc_traffic(json, "gateways", sum->gateways.out_msgs, sum->gateways.out_bytes);
    rb_doc_traffic(json, "routes", sum->routes.out_msgs, sum->routes.out_bytes);
    rb_doc_traffic(json, "leafs", sum->leafs.out_msgs, sum->leafs.out_bytes);
    rb_json_object_end(json);
    begin_traffic(json, "received", sum->in_msgs, sum->in_bytes);
    rb_doc_traffic(json, "gateways", sum->gateways.in_msgs, sum->gateways.in_bytes);
    rb_doc_traffic(json, "routes", sum->routes.in_msgs, sum->routes.in_bytes);
    rb_doc_traffic(json, "leafs", sum->leafs.in_msgs, sum->leafs.in_bytes);
    rb_json_object_end(json);
    rb_json_set_uint(json, "slow_consumers", sum->slow_consumers);
}

static void add_traffic(struct rb_traffic_sum *sum, const struct rb_traffic_sum *part)
{
    sum->in_msgs += part->in_msgs;
    sum->in_bytes += part->in_bytes;
    sum->out_msgs += part->out_msgs;
    sum->out_bytes += part->out_bytes;
}

static void add_kinds(struct rb_by_kind *sum, struct rb_by_kind part)
{
    sum->clients += part.clients;
    sum->routes += part.routes;
    sum->gateways += part.gateways;
    sum->leafs += part.leafs;
    sum->all += part.clients + part.routes + part.gateways + part.leafs;
}

void rb_monitor_add(struct rb_monitor_totals *totals, const struct rb_monitor_shard *shard)
{
    totals->conns += shard->conns;
    totals->conns_total += shard->conns_total;
    totals->subs += shard->subs;
    totals->in_msgs += shard->in_msgs;
    totals->in_bytes += shard->in_bytes;
    totals->out_msgs += shard->out_msgs;
    totals->out_bytes += shard->out_bytes;
    totals->stalled += shard->stalled;
    totals->unpinned_logins += shard->unpinned_logins;
    add_traffic(&totals->links, &shard->links);
    add_kinds(&totals->slow, (struct rb_by_kind){ .clients = shard->slow_consumers,
                                                  .routes = shard->slow_routes,
                                                  .gateways = shard->slow_gateways,
                                                  .leafs = shard->slow_leafs });
    add_kinds(&totals->stale, (struct rb_by_kind){ .clients = shard->stale_conns,
                                                   .routes = shard->stale_routes,
                                                   .gateways = shard->stale_gateways,
                                                   .leafs = shard->stale_leafs });
}

void rb_monitor_sum(const struct rb_monitor_view *view, struct rb_monitor_totals *ret_totals)
{
    *ret_totals = (struct rb_monitor_totals){ 0 };
    for (uint32_t i = 0; i < view->shard_count; i++) {
        rb_monitor_add(ret_totals, &view->shards[i]);
    }
}

/* Accounts */

int64_t rb_doc_account_id(const struct rb_monitor_view *view, const char *name)
{
    const struct rb_policy *policy = rb_view_accounts(view);
    int32_t index = rb_policy_account_by_name(policy, rb_slice_text(name));
    return index < 0 ? -1 : (int64_t)policy->accounts[index].id;
}

struct rb_slice rb_doc_account_name(const struct rb_monitor_view *view, uint32_t id)
{
    const struct rb_policy *policy = rb_view_accounts(view);
    for (uint32_t i = 0; i < policy->account_count; i++) {
        if (policy->accounts[i].id == id) {
            return policy->accounts[i].name;
        }
    }
    return (struct rb_slice){ 0 };
}

static void add_part(struct rb_report_account *sum, const struct rb_report_account *part)
{
    sum->conns += part->conns;
    sum->leafnodes += part->leafnodes;
    sum->stats.subs += part->stats.subs;
    sum->stats.in_msgs += part->stats.in_msgs;
    sum->stats.in_bytes += part->stats.in_bytes;
    sum->stats.out_msgs += part->stats.out_msgs;
    sum->stats.out_bytes += part->stats.out_bytes;
    sum->stats.slow_consumers += part->stats.slow_consumers;
    add_traffic(&sum->stats.routes, &part->stats.routes);
    add_traffic(&sum->stats.leafs, &part->stats.leafs);
    add_traffic(&sum->stats.gateways, &part->stats.gateways);
    for (uint32_t i = 0; i < RB_RATE_LIMITS; i++) {
        sum->throttled_ns[i] += part->throttled_ns[i];
    }
    sum->cache_count += part->cache_count;
    sum->insert_count += part->insert_count;
    sum->remove_count += part->remove_count;
    sum->match_count += part->match_count;
    sum->cache_hit_count += part->cache_hit_count;
    sum->max_fanout = part->max_fanout > sum->max_fanout ? part->max_fanout : sum->max_fanout;
    sum->fanout_sum += part->fanout_sum;
    sum->fanout_count += part->fanout_count;
}

bool rb_doc_account_sum(const struct rb_report *report, int64_t id,
                        struct rb_report_account *ret_sum)
{
    bool found = false;
    *ret_sum = (struct rb_report_account){ 0 };
    for (uint32_t i = 0; report != NULL && i < report->account_count; i++) {
        if (id < 0 || report->accounts[i].id == (uint64_t)id) {
            add_part(ret_sum, &report->accounts[i]);
            found = true;
        }
    }
    return found;
}

struct rb_report_account *rb_doc_account_sums(const struct rb_monitor_view *view)
{
    const struct rb_policy *policy = rb_view_accounts(view);
    const struct rb_report *report = view->report;
    struct rb_report_account *sums = calloc((size_t)policy->account_count + 1, sizeof(*sums));
    uint32_t *index_of = calloc(RB_ACCOUNTS_MAX, sizeof(*index_of)); /* by slot */
    if (sums == NULL || index_of == NULL) {
        free(sums);
        free(index_of);
        return NULL;
    }
    for (uint32_t i = 0; i < policy->account_count; i++) {
        index_of[rb_account_slot(policy->accounts[i].id)] = i;
    }
    for (uint32_t i = 0; report != NULL && i < report->account_count; i++) {
        uint32_t id = report->accounts[i].id, index = index_of[rb_account_slot(id)];
        if (index < policy->account_count && policy->accounts[index].id == id) {
            add_part(&sums[index], &report->accounts[i]);
        }
    }
    free(index_of);
    return sums;
}

/* Subscriptions */

void rb_doc_sublist_stats(struct rb_out *json, const struct rb_report_account *sum)
{
    rb_json_set_uint(json, "num_subscriptions", sum->stats.subs);
    rb_json_set_uint(json, "num_cache", sum->cache_count);
    rb_json_set_uint(json, "num_inserts", sum->insert_count);
    rb_json_set_uint(json, "num_removes", sum->remove_count);
    rb_json_set_uint(json, "num_matches", sum->match_count);
    rb_json_set_float(
        json, "cache_hit_rate",
        sum->match_count == 0 ? 0 : (double)sum->cache_hit_count / (double)sum->match_count);
    rb_json_set_uint(json, "max_fanout", sum->max_fanout);
    rb_json_set_float(json, "avg_fanout",
                      sum->fanout_count == 0 ? 0
                                             : (double)sum->fanout_sum / (double)sum->fanout_count);
}

void rb_doc_sub_detail(struct rb_out *json, const struct rb_report_sub *sub,
                       struct rb_slice account)
{
    rb_json_object(json);
    rb_json_opt_string(json, "account", account);
    rb_json_opt_string(json, "account_tag", account);
    rb_json_set_string(json, "subject", sub->subject);
    rb_json_opt_string(json, "qgroup", sub->queue);
    rb_json_set_string(json, "sid", sub->sid);
    rb_json_set_uint(json, "msgs", sub->msgs);
    rb_json_opt_uint(json, "max", sub->max);
    rb_json_set_uint(json, "cid", sub->cid);
    rb_json_object_end(json);
}

void rb_doc_sub_lists(struct rb_out *json, const struct rb_report_conn *conn,
                      const struct rb_doc_options *options)
{
    if ((!options->subs && !options->subs_detail) || conn->subs == NULL || conn->sub_count == 0) {
        return;
    }
    rb_json_set_array(json,
                      options->subs_detail ? "subscriptions_list_detail" : "subscriptions_list");
    for (uint32_t i = 0; i < conn->sub_count; i++) {
        if (options->subs_detail) {
            /* nats-server names the account for closed connections only. */
            struct rb_slice account =
                conn->stop_wall_ns != 0 ? conn->account_name : (struct rb_slice){ 0 };
            rb_doc_sub_detail(json, &conn->subs[i], account);
        } else {
            rb_json_string(json, conn->subs[i].subject);
        }
    }
    rb_json_array_end(json);
}

/* Plans */

static bool plan_connz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                       struct rb_report_request *request)
{
    request->conns = options->state == 0   ? RB_CONNS_OPEN
                     : options->state == 1 ? RB_CONNS_CLOSED
                     : options->state == 2 ? RB_CONNS_OPEN | RB_CONNS_CLOSED
                                           : 0;
    request->conn_subs =
        options->subs || options->subs_detail || options->filter_subject[0] != '\0';
    request->leafs = (request->conns & RB_CONNS_OPEN) != 0;
    request->conn_auth = options->auth;
    request->cid = options->cid;
    if (options->account[0] != '\0') {
        request->conn_account = rb_doc_account_id(view, options->account);
        return request->conns != 0 && request->conn_account >= 0;
    }
    return request->conns != 0;
}

static bool plan_leafz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                       struct rb_report_request *request)
{
    request->leafs = true;
    request->conn_subs = options->subs;
    if (options->account[0] != '\0') {
        request->conn_account = rb_doc_account_id(view, options->account);
        return request->conn_account >= 0;
    }
    return true;
}

bool rb_doc_plan(enum rb_monitor_doc kind, const struct rb_monitor_view *view,
                 const struct rb_doc_options *options, struct rb_report_request *request)
{
    *request = (struct rb_report_request){ .conn_account = -1, .sub_account = -1 };
    switch (kind) {
    case RB_DOC_CONNZ:
        return plan_connz(view, options, request);
    case RB_DOC_SUBSZ:
        request->accounts = true;
        request->subs = options->subs;
        if (options->account[0] != '\0') {
            request->sub_account = rb_doc_account_id(view, options->account);
            return request->sub_account >= 0;
        }
        return true;
    case RB_DOC_VARZ:
        request->accounts = true;
        request->urls = view->cluster_name[0] != '\0';
        return true;
    case RB_DOC_ACCSTATZ:
        request->accounts = true;
        return true;
    case RB_DOC_ACCOUNTZ:
        request->accounts = options->account[0] != '\0';
        return request->accounts;
    case RB_DOC_JSZ:
        request->js = view->jetstream.enabled;
        request->js_streams = options->streams || options->consumers;
        request->js_consumers = options->consumers;
        request->js_documents = request->js_streams;
        return request->js;
    case RB_DOC_HEALTHZ:
        request->for_probe = true;
        request->js = view->jetstream.enabled && !options->js_server_only &&
                      !options->js_enabled_only && !options->js_enabled;
        request->js_streams = true;
        request->js_consumers = options->consumer[0] != '\0';
        memcpy(request->js_account, options->account, sizeof(request->js_account));
        return request->js;
    case RB_DOC_RAFTZ:
        request->js = request->js_raft = view->jetstream.meta.cluster != NULL;
        request->js_streams = request->js_consumers = options->account[0] != '\0';
        memcpy(request->js_account, options->account, sizeof(request->js_account));
        return request->js;
    case RB_DOC_ROUTEZ:
        request->routes = view->cluster_name[0] != '\0';
        request->route_subs = options->subs || options->subs_detail;
        return request->routes;
    case RB_DOC_LEAFZ:
        return plan_leafz(view, options, request);
    case RB_DOC_GATEWAYZ:
        request->gateways = view->config->lists->gateway != NULL;
        request->sub_account = rb_doc_account_id(view, options->account);
        request->gateway_accounts =
            options->account[0] != '\0' ? request->sub_account >= 0 : options->accounts;
        request->gateway_subs = options->subs || options->subs_detail;
        return request->gateways;
    case RB_DOC_DASHBOARDZ:
        rb_dashboard_plan(view, options, request);
        return true;
    default:
        return false;
    }
}

enum rb_err rb_doc_collect(const struct rb_monitor_source *source, struct rb_monitor_view *view,
                           const struct rb_report_request *request)
{
    const enum rb_err err = source->collect(source->ctx, request, &view->report);
    return err == RB_OK && view->report->incomplete ? RB_ERR_MEMORY : err;
}

/* A server that lacks memory must still tell its own figures and findings. */
enum rb_err rb_collect_metrics(const struct rb_monitor_source *source, struct rb_monitor_view *view,
                               struct rb_out *out)
{
    struct rb_report_request wanted = { .conns = RB_CONNS_OPEN,
                                        .conn_sum = true,
                                        .conn_account = -1,
                                        .accounts = true,
                                        .sub_account = -1,
                                        .urls = view->cluster_name[0] != '\0',
                                        .routes = view->cluster_name[0] != '\0',
                                        .leafs = true };
    enum rb_err err;
    rb_findings_plan(view, true, &wanted);
    do {
        rb_out_deinit(out);
        err = rb_doc_collect(source, view, &wanted);
        if (err == RB_OK) {
            rb_page_metrics(view, out);
        }
    } while ((err == RB_ERR_MEMORY || out->failed) && rb_findings_want_less(&wanted));
    return err;
}

bool rb_doc_build(enum rb_monitor_doc kind, const struct rb_monitor_view *view,
                  const struct rb_doc_options *options, bool system, struct rb_out *json,
                  struct rb_doc_error *error)
{
    *error = (struct rb_doc_error){ .status = 200 };
    switch (kind) {
    case RB_DOC_VARZ:
        return rb_doc_varz(view, json);
    case RB_DOC_CONNZ:
        return rb_doc_connz(view, options, json, error);
    case RB_DOC_ROUTEZ:
        return rb_doc_routez(view, options, json);
    case RB_DOC_GATEWAYZ:
        return rb_doc_gatewayz(view, options, json);
    case RB_DOC_LEAFZ:
        return rb_doc_leafz(view, options, json);
    case RB_DOC_SUBSZ:
        return rb_doc_subsz(view, options, json, error);
    case RB_DOC_ACCOUNTZ:
        return rb_doc_accountz(view, options, json, error);
    case RB_DOC_ACCSTATZ:
        return rb_doc_accstatz(view, options, json, error);
    case RB_DOC_JSZ:
        return rb_doc_jsz(view, options, json, error);
    case RB_DOC_HEALTHZ:
        return rb_doc_healthz(view, options, system, json, error);
    case RB_DOC_IPQUEUESZ:
        return rb_doc_ipqueuesz(json);
    case RB_DOC_RAFTZ:
        return rb_doc_raftz(view, options, system, json, error);
    case RB_DOC_EXPVARZ:
        return rb_doc_expvarz(view, json);
    case RB_DOC_DASHBOARDZ:
        return rb_doc_dashboardz(view, options, json, error);
    case RB_DOC_COUNT:
        break;
    }
    return rb_doc_fail(error, 404, "unknown document");
}
