/* docs_links.c - connections to other servers: /routez, /leafz, /gatewayz. */
#include "cluster/members/options.h"
#include "cluster/replication/replicator.h"
#include "server/monitor/docs.h"
#include "server/text/text.h"

#define INTEREST_ONLY_THRESHOLD 1000 /* of nats-server's optimistic mode, which ringbus lacks */

/* /routez */

static void set_permissions(struct rb_out *json, const char *key, bool set,
                            const struct rb_cluster_subjects *subjects)
{
    if (set) {
        rb_json_set_object(json, key);
        rb_json_opt_strings(json, "allow", subjects->allow, subjects->allow_count);
        rb_json_opt_strings(json, "deny", subjects->deny, subjects->deny_count);
        rb_json_object_end(json);
    }
}

static void add_route(const struct rb_monitor_view *view, struct rb_out *json,
                      const struct rb_report_route *route, const struct rb_doc_options *options)
{
    const struct rb_report_conn *conn = &route->conn;
    char ip[RB_ADDR_TEXT_MAX];
    rb_json_object(json);
    rb_json_set_uint(json, "rid", conn->cid);
    rb_json_set_string(json, "remote_id", route->peer_id);
    rb_json_set_string(json, "remote_name", route->peer_name);
    rb_json_set_bool(json, "did_solicit", route->dialled || route->configured);
    rb_json_set_bool(json, "is_configured", route->configured);
    rb_json_set_text(json, "ip", rb_addr_format_ip(&conn->peer, ip));
    rb_json_set_uint(json, "port", conn->peer.port);
    rb_doc_times(json, conn, view->now_wall_ns);
    rb_json_opt_raw(json, "import", route->import_json);
    rb_json_opt_raw(json, "export", route->export_json);
    rb_json_set_uint(json, "pending_size", conn->pending_bytes);
    rb_json_set_uint(json, "in_msgs", conn->in_msgs);
    rb_json_set_uint(json, "out_msgs", conn->out_msgs);
    rb_json_set_uint(json, "in_bytes", conn->in_bytes);
    rb_json_set_uint(json, "out_bytes", conn->out_bytes);
    rb_json_set_uint(json, "subscriptions", conn->sub_count);
    rb_doc_sub_lists(json, conn, options);
    rb_json_opt_string(json, "account", route->account);
    rb_json_opt_string(json, "compression", route->compression);
    rb_json_object_end(json);
}

/* Connections that carry frames are no routes: nats-server's tools do not look for them. */
static void add_lanes(struct rb_out *json, const struct rb_report *report)
{
    char text[RB_UPTIME_TEXT_MAX];
    if (report == NULL || report->lane_count == 0) {
        return;
    }
    rb_json_set_array(json, "lanes");
    for (uint32_t i = 0; i < report->lane_count; i++) {
        const struct rb_report_lane *lane = &report->lanes[i];
        rb_json_object(json);
        rb_json_set_string(json, "remote_id", lane->peer_id);
        rb_json_set_string(json, "remote_name", lane->peer_name);
        rb_json_set_text(json, "kind", rb_channel_name(lane->lane));
        rb_json_set_uint(json, "connections", lane->conn_count);
        rb_json_set_text(json, "rtt", rb_rtt_text(lane->rtt_ns, text));
        rb_json_set_uint(json, "pending_size", lane->pending_bytes);
        rb_json_set_uint(json, "in_msgs", lane->in_frames);
        rb_json_set_uint(json, "out_msgs", lane->out_frames);
        rb_json_set_uint(json, "in_bytes", lane->in_bytes);
        rb_json_set_uint(json, "out_bytes", lane->out_bytes);
        rb_json_set_uint(json, "refused", lane->refused);
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

bool rb_doc_routez(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                   struct rb_out *json)
{
    const struct rb_report *report = view->report;
    const struct rb_cluster_options *cluster = view->config->lists->cluster;
    uint32_t count = report == NULL || !report->request.routes ? 0 : report->route_count;
    rb_json_object(json);
    rb_json_set_text(json, "server_id", view->server_id);
    rb_json_set_text(json, "server_name", view->server_name);
    rb_json_set_time(json, "now", view->now_wall_ns);
    if (cluster != NULL) {
        set_permissions(json, "import", cluster->has_import, &cluster->import);
        set_permissions(json, "export", cluster->has_export, &cluster->export);
    }
    rb_json_set_uint(json, "num_routes", count);
    rb_json_set_array(json, "routes");
    for (uint32_t i = 0; i < count; i++) {
        add_route(view, json, &report->routes[i], options);
    }
    rb_json_array_end(json);
    add_lanes(json, report);
    rb_json_object_end(json);
    return true;
}

/* /leafz */

static void add_leaf(struct rb_out *json, const struct rb_report_leaf *leaf,
                     const struct rb_doc_options *options)
{
    const struct rb_report_conn *conn = &leaf->conn;
    char ip[RB_ADDR_TEXT_MAX], text[RB_UPTIME_TEXT_MAX];
    rb_json_object(json);
    rb_json_set_uint(json, "id", conn->cid);
    rb_json_set_string(json, "name", leaf->name);
    rb_json_set_bool(json, "is_spoke", leaf->spoke);
    rb_json_opt_bool(json, "is_isolated", leaf->isolated);
    rb_json_set_string(json, "account", conn->account_name);
    rb_json_set_text(json, "ip", rb_addr_format_ip(&conn->peer, ip));
    rb_json_set_uint(json, "port", conn->peer.port);
    rb_json_set_text(json, "rtt", rb_rtt_text(conn->rtt_ns, text));
    rb_json_set_uint(json, "in_msgs", conn->in_msgs);
    rb_json_set_uint(json, "out_msgs", conn->out_msgs);
    rb_json_set_uint(json, "in_bytes", conn->in_bytes);
    rb_json_set_uint(json, "out_bytes", conn->out_bytes);
    rb_json_set_uint(json, "subscriptions", conn->sub_count);
    rb_doc_sub_lists(json, conn, options);
    rb_json_opt_string(json, "compression", leaf->compression);
    rb_json_opt_bool(json, "websocket", conn->type == RB_TYPE_LEAFNODE_WS);
    rb_doc_proxy(json, conn);
    rb_json_object_end(json);
}

bool rb_doc_leafz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  struct rb_out *json)
{
    uint32_t count = view->report == NULL ? 0 : view->report->leaf_count;
    rb_json_object(json);
    rb_doc_head(view, json);
    rb_json_set_uint(json, "leafnodes", count);
    rb_json_set_array(json, "leafs");
    for (uint32_t i = 0; i < count && !json->failed; i++) {
        add_leaf(json, &view->report->leafs[i], options);
    }
    rb_json_array_end(json);
    rb_json_object_end(json);
    return true;
}

/* /gatewayz */

static void set_interest(struct rb_out *json, const struct rb_report *report,
                         const struct rb_report_interest *interest,
                         const struct rb_doc_options *options)
{
    rb_json_opt_uint(json, "num_subs", interest->sub_count);
    rb_json_opt_uint(json, "num_queue_subs", interest->queue_count);
    if (interest->listed_count == 0) {
        return;
    }
    rb_json_set_array(json, options->subs ? "subscriptions_list" : "subscriptions_list_detail");
    for (uint32_t i = 0; i < interest->listed_count; i++) {
        const struct rb_report_sub *sub = &report->subs[interest->first_sub + i];
        if (options->subs) {
            rb_json_string(json, sub->subject);
        } else {
            rb_doc_sub_detail(json, sub, (struct rb_slice){ 0 });
        }
    }
    rb_json_array_end(json);
}

static void set_accounts(const struct rb_monitor_view *view, struct rb_out *json, uint64_t cid,
                         const struct rb_doc_options *options)
{
    const struct rb_policy *policy = rb_view_accounts(view);
    const struct rb_report *report = view->report;
    int64_t only = report->request.sub_account;
    if (!report->request.gateway_accounts) {
        return;
    }
    rb_json_set_array(json, "accounts");
    for (uint32_t i = 0; i < policy->account_count; i++) {
        const struct rb_policy_account *account = &policy->accounts[i];
        if (only >= 0 && only != account->id) {
            continue;
        }
        const struct rb_report_interest *interest =
            rb_report_find_interest(report, cid, account->id);
        rb_json_object(json);
        rb_json_set_string(json, "name", account->name);
        rb_json_set_text(json, "interest_mode", "Interest-Only");
        rb_json_set_uint(json, "interest_only_threshold", INTEREST_ONLY_THRESHOLD);
        if (interest != NULL) {
            set_interest(json, report, interest, options);
        }
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

static void add_gateway(const struct rb_monitor_view *view, struct rb_out *json,
                        const struct rb_report_gateway *gateway,
                        const struct rb_doc_options *options)
{
    static const struct rb_doc_options plain;
    rb_json_object(json);
    rb_json_set_bool(json, "configured", gateway->configured);
    rb_json_key(json, "connection");
    rb_doc_conn(view, json, &gateway->conn, &plain);
    set_accounts(view, json, gateway->conn.cid, options);
    rb_json_object_end(json);
}

/* By the other cluster's name: its outbound connection, or an array of its inbound ones. */
static void set_gateways(const struct rb_monitor_view *view, struct rb_out *json, bool outbound,
                         const struct rb_doc_options *options)
{
    const struct rb_report *report = view->report;
    const struct rb_report_gateway *last = NULL;
    rb_json_set_object(json, outbound ? "outbound_gateways" : "inbound_gateways");
    for (uint32_t i = 0; report != NULL && i < report->gateway_count; i++) {
        const struct rb_report_gateway *gateway = &report->gateways[i];
        bool first = last == NULL || !rb_slice_equal(last->name, gateway->name);
        if (gateway->outbound != outbound || (outbound && !first) ||
            (options->name[0] != '\0' &&
             !rb_slice_equal(gateway->name, rb_slice_text(options->name)))) {
            continue;
        }
        if (first && !outbound && last != NULL) {
            rb_json_array_end(json);
        }
        if (first) {
            rb_json_key_slice(json, gateway->name);
        }
        if (first && !outbound) {
            rb_json_array(json);
        }
        add_gateway(view, json, gateway, options);
        last = gateway;
    }
    if (!outbound && last != NULL) {
        rb_json_array_end(json);
    }
    rb_json_object_end(json);
}

bool rb_doc_gatewayz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                     struct rb_out *json)
{
    const struct rb_config_gateway *gateway = view->config->lists->gateway;
    rb_json_object(json);
    rb_doc_head(view, json);
    if (gateway != NULL) {
        rb_json_set_text(json, "name", gateway->options.name);
        rb_json_set_text(json, "host", gateway->options.host);
        rb_json_opt_uint(json, "port", view->gateway_port);
    }
    set_gateways(view, json, true, options);
    set_gateways(view, json, false, options);
    rb_json_object_end(json);
    return true;
}
