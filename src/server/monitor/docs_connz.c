/* docs_connz.c - /connz: connections, open and closed, sorted and paged. */
#include <stdlib.h>
#include <string.h>

#include "proto/subject.h"
#include "server/monitor/docs.h"
#include "server/text/text.h"

/* Order */

static int by_number(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

struct order {
    enum rb_conn_sort sort;
    uint64_t now_ns;
};

static uint64_t stop_of(const struct rb_report_conn *conn, uint64_t now_ns)
{
    return conn->stop_wall_ns != 0 ? conn->stop_wall_ns : now_ns;
}

/* Returns the value to sort by. */
static uint64_t weight_of(const struct rb_report_conn *conn, const struct order *order)
{
    switch (order->sort) {
    case RB_SORT_SUBS:
        return conn->sub_count;
    case RB_SORT_PENDING:
        return conn->pending_bytes;
    case RB_SORT_MSGS_TO:
        return conn->out_msgs;
    case RB_SORT_MSGS_FROM:
        return conn->in_msgs;
    case RB_SORT_BYTES_TO:
        return conn->out_bytes;
    case RB_SORT_BYTES_FROM:
        return conn->in_bytes;
    case RB_SORT_LAST:
        return conn->last_wall_ns;
    case RB_SORT_IDLE:
        return rb_doc_since(order->now_ns, conn->last_wall_ns);
    case RB_SORT_UPTIME:
        return rb_doc_since(stop_of(conn, order->now_ns), conn->start_wall_ns);
    case RB_SORT_STOP:
        return conn->stop_wall_ns;
    case RB_SORT_RTT:
        return conn->rtt_ns;
    default:
        return 0;
    }
}

static int compare_conns(const void *left, const void *right, void *ctx)
{
    const struct rb_report_conn *a = *(const struct rb_report_conn *const *)left;
    const struct rb_report_conn *b = *(const struct rb_report_conn *const *)right;
    const struct order *order = ctx;
    int result;
    switch (order->sort) {
    case RB_SORT_CID:
        return by_number(a->cid, b->cid);
    case RB_SORT_START:
        result = by_number(a->start_wall_ns, b->start_wall_ns);
        break;
    case RB_SORT_REASON:
        result = strcmp(a->reason == NULL ? "" : a->reason, b->reason == NULL ? "" : b->reason);
        break;
    case RB_SORT_UPTIME:
        result = by_number(weight_of(a, order), weight_of(b, order));
        break;
    default: /* largest first, also among the ids of equals */
        result = by_number(weight_of(b, order), weight_of(a, order));
        return result != 0 ? result : by_number(b->cid, a->cid);
    }
    return result != 0 ? result : by_number(a->cid, b->cid);
}

/* Selection */

static bool takes_subject(const struct rb_report_conn *conn, const char *filter)
{
    for (uint32_t i = 0; i < conn->sub_count && conn->subs != NULL; i++) {
        if (rb_subject_overlap(conn->subs[i].subject, rb_slice_text(filter))) {
            return true;
        }
    }
    return false;
}

/* Empty: all subjects; so is ">", which needs no account either. */
static const char *subject_filter(const struct rb_doc_options *options)
{
    return strcmp(options->filter_subject, ">") == 0 ? "" : options->filter_subject;
}

static bool is_conn_wanted(const struct rb_report_conn *conn, const struct rb_doc_options *options)
{
    if (options->cid != 0 && conn->cid != options->cid) {
        return false;
    }
    if (options->user[0] != '\0' && !rb_slice_equal(conn->user, rb_slice_text(options->user))) {
        return false;
    }
    if (options->mqtt_client[0] != '\0' &&
        !rb_slice_equal(conn->mqtt_id, rb_slice_text(options->mqtt_client))) {
        return false;
    }
    const char *filter = subject_filter(options);
    return filter[0] == '\0' || conn->stop_wall_ns != 0 || /* as nats-server */
           takes_subject(conn, filter);
}

/* One connection */

static void set_certs(struct rb_out *json, const struct rb_report_conn *conn)
{
    if (conn->cert_count == 0) {
        return;
    }
    rb_json_set_array(json, "tls_peer_certs");
    for (uint32_t i = 0; i < conn->cert_count; i++) {
        rb_json_object(json);
        rb_json_opt_string(json, "subject", conn->certs[i].subject);
        rb_json_opt_text(json, "spki_sha256", conn->certs[i].spki_sha256);
        rb_json_opt_text(json, "cert_sha256", conn->certs[i].cert_sha256);
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

void rb_doc_times(struct rb_out *json, const struct rb_report_conn *conn, uint64_t now_ns)
{
    char text[RB_UPTIME_TEXT_MAX];
    uint64_t stop_ns = stop_of(conn, now_ns);
    rb_json_set_local_time(json, "start", conn->start_wall_ns);
    rb_json_set_time(json, "last_activity", conn->last_wall_ns);
    if (conn->stop_wall_ns != 0) {
        rb_json_set_time(json, "stop", conn->stop_wall_ns);
        rb_json_opt_text(json, "reason", conn->reason);
    }
    rb_json_set_text(json, "rtt", rb_rtt_text(conn->rtt_ns, text));
    rb_json_set_text(json, "uptime",
                     rb_uptime_text(rb_doc_since(stop_ns, conn->start_wall_ns), text));
    rb_json_set_text(json, "idle", rb_uptime_text(rb_doc_since(stop_ns, conn->last_wall_ns), text));
}

void rb_doc_proxy(struct rb_out *json, const struct rb_report_conn *conn)
{
    if (conn->proxy_key.len > 0) {
        rb_json_set_object(json, "proxy");
        rb_json_set_string(json, "key", conn->proxy_key);
        rb_json_object_end(json);
    }
}

static void set_throttle(struct rb_out *json, const struct rb_throttle_report *throttle)
{
    if (throttle->rate == 0) {
        return;
    }
    rb_json_set_object(json, "throttle");
    rb_json_set_bool(json, "held", throttle->held);
    rb_json_set_text(json, "scope", rb_limit_scope(throttle->limit));
    rb_json_set_text(json, "limit", rb_rate_name(rb_limit_unit(throttle->limit)));
    rb_json_set_uint(json, "rate", throttle->rate);
    rb_json_set_uint(json, "held_ns", throttle->held_ns);
    rb_json_set_uint(json, "total_ns", throttle->total_ns);
    rb_json_object_end(json);
}

void rb_doc_conn(const struct rb_monitor_view *view, struct rb_out *json,
                 const struct rb_report_conn *conn, const struct rb_doc_options *options)
{
    char ip[RB_ADDR_TEXT_MAX] = "";
    if (conn->peer.family != 0) {
        (void)rb_addr_format_ip(&conn->peer, ip);
    }
    const char *type = (conn->type & (RB_TYPE_LEAF | RB_TYPE_GATEWAY)) != 0
                           ? NULL
                           : rb_client_type_name(conn->type);
    rb_json_object(json);
    rb_json_set_uint(json, "cid", conn->cid);
    rb_json_set_text(json, "kind",
                     type != NULL                    ? "Client"
                     : conn->type == RB_TYPE_GATEWAY ? "Gateway"
                                                     : "Leafnode");
    rb_json_opt_text(json, "type", type);
    rb_json_set_text(json, "ip", ip);
    rb_json_set_uint(json, "port", conn->peer.port);
    rb_doc_times(json, conn, view->now_wall_ns);
    rb_json_set_uint(json, "pending_bytes", conn->pending_bytes);
    rb_json_set_uint(json, "in_msgs", conn->in_msgs);
    rb_json_set_uint(json, "out_msgs", conn->out_msgs);
    rb_json_set_uint(json, "in_bytes", conn->in_bytes);
    rb_json_set_uint(json, "out_bytes", conn->out_bytes);
    rb_json_opt_uint(json, "stalls", conn->stalls);
    set_throttle(json, &conn->throttle);
    rb_json_set_uint(json, "subscriptions", conn->sub_count);
    rb_json_opt_string(json, "name", conn->name);
    rb_json_opt_string(json, "lang", conn->lang);
    rb_json_opt_string(json, "version", conn->version);
    rb_json_opt_text(json, "tls_version", conn->tls_version);
    rb_json_opt_text(json, "tls_cipher_suite", conn->tls_cipher);
    rb_json_opt_bool(json, "tls_first", conn->tls_first);
    if (options->auth) {
        set_certs(json, conn);
        rb_json_opt_string(json, "authorized_user", conn->user);
        if (conn->account != 0) { /* id 0 is "$G", which nats-server leaves out */
            rb_json_opt_string(json, "account", conn->account_name);
        }
    }
    rb_doc_sub_lists(json, conn, options);
    if (options->auth) {
        rb_json_opt_string(json, "jwt", conn->jwt);
        rb_json_opt_string(json, "issuer_key", conn->issuer_key);
        rb_json_opt_string(json, "name_tag",
                           conn->name_tag.len > 0 ? conn->name_tag : conn->account_name);
    }
    if (options->auth && conn->tags_json.len > 0) {
        rb_json_key(json, "tags");
        rb_json_raw(json, conn->tags_json);
    }
    rb_json_opt_string(json, "mqtt_client", conn->mqtt_id);
    rb_doc_proxy(json, conn);
    rb_json_object_end(json);
}

/* The page */

static bool check_options(const struct rb_doc_options *options, struct rb_doc_error *error)
{
    if (options->sort == RB_SORT_STOP && options->state != 1) {
        return rb_doc_fail(error, 400, "sort by stop only valid on closed connections");
    }
    if (options->sort == RB_SORT_REASON && options->state != 1) {
        return rb_doc_fail(error, 400, "sort by reason only valid on closed connections");
    }
    if (subject_filter(options)[0] != '\0' && options->account[0] == '\0') {
        return rb_doc_fail(error, 400, "filter by subject only valid with account filtering");
    }
    return true;
}

/* A connection that ends while its shard collects is in the report as open and as closed. Returns the new count. */
static uint32_t drop_duplicates(const struct rb_report_conn **list, uint32_t count)
{
    qsort_r(list, count, sizeof(*list), compare_conns, &(struct order){ .sort = RB_SORT_CID });
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (kept == 0 || list[kept - 1]->cid != list[i]->cid) {
            list[kept++] = list[i];
        }
    }
    return kept;
}

/* Selects the connections that the options ask for, in order. False: no memory. */
static bool select_conns(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                         const struct rb_report_conn ***ret_list, uint32_t *ret_count)
{
    const struct rb_report *report = view->report;
    uint32_t total = report == NULL ? 0 : rb_report_conn_count(report);
    const struct rb_report_conn **list = malloc(((size_t)total + 1) * sizeof(*list));
    if (list == NULL) {
        return false;
    }
    uint32_t count = 0;
    for (uint32_t i = 0; i < total; i++) {
        list[count] = rb_report_conn_at(report, i);
        count += is_conn_wanted(list[count], options);
    }
    if (options->state == 2) {
        count = drop_duplicates(list, count);
    }
    struct order order = { .sort = options->sort, .now_ns = view->now_wall_ns };
    qsort_r(list, count, sizeof(*list), compare_conns, &order);
    *ret_list = list;
    *ret_count = count;
    return true;
}

static void set_head(const struct rb_monitor_view *view, struct rb_out *json, bool known,
                     uint64_t count, uint64_t total, uint64_t offset, uint64_t limit)
{
    rb_json_set_text(json, "server_id", known ? view->server_id : "");
    rb_json_set_time(json, "now", view->now_wall_ns);
    rb_json_set_uint(json, "num_connections", count);
    rb_json_set_uint(json, "total", total);
    rb_json_set_uint(json, "offset", offset);
    rb_json_set_uint(json, "limit", limit);
    rb_json_key(json, "connections");
}

bool rb_doc_connz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  struct rb_out *json, struct rb_doc_error *error)
{
    if (!check_options(options, error)) {
        return false;
    }
    uint64_t offset = options->offset < 0 ? 0 : (uint64_t)options->offset;
    uint64_t limit = options->limit <= 0 ? RB_DOC_LIMIT_DEFAULT : (uint64_t)options->limit;
    limit = options->cid != 0 ? 1 : limit;
    if (options->account[0] != '\0' && rb_doc_account_id(view, options->account) < 0) {
        rb_json_object(json);
        set_head(view, json, false, 0, 0, offset, limit);
        rb_json_null(json);
        rb_json_object_end(json);
        return true;
    }
    const struct rb_report_conn **list;
    uint32_t count;
    if (!select_conns(view, options, &list, &count)) {
        return rb_doc_fail(error, 500, "out of memory");
    }
    uint64_t begin = offset < count ? offset : count;
    uint64_t shown = limit < count - begin ? limit : count - begin;
    rb_json_object(json);
    set_head(view, json, true, shown, count, offset, limit);
    rb_json_array(json);
    for (uint64_t i = begin; i < begin + shown && !json->failed; i++) {
        rb_doc_conn(view, json, list[i], options);
    }
    rb_json_array_end(json);
    rb_json_object_end(json);
    free(list);
    return true;
}
