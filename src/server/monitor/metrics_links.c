/* metrics_links.c - leaf nodes and gateways in /metrics: the exporter's gnatsd_leafz_* and
 * gnatsd_gatewayz_* for each connection, and whether each configured link is up. */

#include "base/duration.h"
#include "server/monitor/metrics_inside.h"

static void add_label(struct rb_out *out, const char *name, const char *value)
{
    rb_metric_label(out, name, rb_slice_text(value), false);
}

static void end_sample(struct rb_out *out, double value)
{
    char text[40];
    rb_out_printf(out, "} %s\n", rb_float_text(value, text));
}

static void add_leafs(const struct rb_monitor_view *view, struct rb_out *out)
{
    static const char *const names[] = { "info",
                                         "conn_rtt",
                                         "conn_in_msgs",
                                         "conn_out_msgs",
                                         "conn_in_bytes",
                                         "conn_out_bytes",
                                         "conn_subscriptions_total" };
    char ip[RB_ADDR_TEXT_MAX];
    for (size_t n = 0; n < COUNT(names); n++) {
        for (uint32_t i = 0; i < view->report->leaf_count && !out->failed; i++) {
            const struct rb_report_leaf *leaf = &view->report->leafs[i];
            const struct rb_report_conn *conn = &leaf->conn;
            const double values[] = { 1,
                                      (double)conn->rtt_ns / RB_SECOND_NS,
                                      (double)conn->in_msgs,
                                      (double)conn->out_msgs,
                                      (double)conn->in_bytes,
                                      (double)conn->out_bytes,
                                      conn->sub_count };
            rb_metric_begin(view, out, "leafz", names[n], "gauge", i == 0);
            rb_metric_label(out, "account", conn->account_name, false);
            rb_metric_label(out, "account_id", conn->account_name, false);
            add_label(out, "ip", rb_addr_format_ip(&conn->peer, ip));
            rb_out_printf(out, ",port=\"%u\"", conn->peer.port);
            rb_metric_label(out, "name", leaf->name, false);
            end_sample(out, values[n]);
        }
    }
}

static double seconds(uint64_t ns)
{
    uint64_t whole = ns / RB_SECOND_NS;
    return (double)whole;
}

static void add_gateways(const struct rb_monitor_view *view, struct rb_out *out, bool outbound)
{
    static const char *const names[] = { "configured",
                                         "conn_start_time_seconds",
                                         "conn_last_activity_seconds",
                                         "conn_uptime_seconds",
                                         "conn_idle_seconds",
                                         "conn_rtt",
                                         "conn_pending_bytes",
                                         "conn_in_msgs",
                                         "conn_out_msgs",
                                         "conn_in_bytes",
                                         "conn_out_bytes",
                                         "conn_subscriptions" };
    const char *prefix = outbound ? "gatewayz_outbound_gateway" : "gatewayz_inbound_gateway";
    for (size_t n = 0; n < COUNT(names); n++) {
        bool first = true;
        for (uint32_t i = 0; i < view->report->gateway_count; i++) {
            const struct rb_report_gateway *gateway = &view->report->gateways[i];
            const struct rb_report_conn *conn = &gateway->conn;
            if (gateway->outbound != outbound) {
                continue;
            }
            const double values[] = { gateway->configured,
                                      seconds(conn->start_wall_ns),
                                      seconds(conn->last_wall_ns),
                                      seconds(rb_doc_since(view->now_wall_ns, conn->start_wall_ns)),
                                      seconds(rb_doc_since(view->now_wall_ns, conn->last_wall_ns)),
                                      (double)conn->rtt_ns / RB_SECOND_NS,
                                      (double)conn->pending_bytes,
                                      (double)conn->in_msgs,
                                      (double)conn->out_msgs,
                                      (double)conn->in_bytes,
                                      (double)conn->out_bytes,
                                      conn->sub_count };
            rb_metric_begin(view, out, prefix, names[n], "gauge", first);
            add_label(out, "gateway_name", view->config->lists->gateway->options.name);
            rb_out_printf(out, ",cid=\"%llu\"", (unsigned long long)conn->cid);
            rb_metric_label(out, "remote_gateway_name", gateway->name, false);
            end_sample(out, values[n]);
            first = false;
        }
    }
}

/* `remote` is the place in the list, since two remotes may differ only in their credentials. */
static void add_remotes_up(const struct rb_monitor_view *view, struct rb_out *out,
                           const struct rb_leaf_options *options)
{
    bool first = true;
    for (uint32_t i = 0; i < options->remote_count; i++) {
        const struct rb_leaf_remote *remote = &options->remotes[i];
        if (remote->disabled) {
            continue;
        }
        if (first) {
            rb_metric_family(out, "ringbus_leaf_remote_up", "gauge", NULL,
                             "1 while a remote of the leafnodes block has its connection.");
        }
        first = false;
        rb_out_printf(out, "ringbus_leaf_remote_up{remote=\"%u\"", i);
        add_label(out, "account", remote->account);
        add_label(out, "url", remote->urls[0].shown);
        end_sample(out, view->remotes[i].connected);
    }
}

static void add_gateways_up(const struct rb_report *report, struct rb_out *out,
                            const struct rb_gateway_options *options)
{
    for (uint32_t i = 0; i < options->remote_count; i++) {
        struct rb_slice name = rb_slice_text(options->remotes[i].name);
        bool up = false;
        for (uint32_t k = 0; k < report->gateway_count; k++) {
            up |= report->gateways[k].outbound && rb_slice_equal(report->gateways[k].name, name);
        }
        if (i == 0) {
            rb_metric_family(out, "ringbus_gateway_up", "gauge", NULL,
                             "1 while a configured gateway has its outbound connection.");
        }
        rb_out_puts(out, "ringbus_gateway_up{");
        rb_metric_label(out, "gateway", name, true);
        end_sample(out, up);
    }
}

void rb_metrics_links(const struct rb_monitor_view *view, struct rb_out *out)
{
    const struct rb_config_lists *lists = view->config->lists;
    if (view->report != NULL && lists->leaf != NULL) {
        add_leafs(view, out);
        add_remotes_up(view, out, &lists->leaf->options);
    }
    if (view->report != NULL && lists->gateway != NULL) {
        add_gateways(view, out, true);
        add_gateways(view, out, false);
        add_gateways_up(view->report, out, &lists->gateway->options);
    }
}
