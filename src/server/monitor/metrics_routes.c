/* metrics_routes.c - ringbus_route_* and ringbus_lane_* of /metrics: one sample per route to another
 * server of the cluster, and per kind of frames exchanged with it.
 *
 * The label `route` is the route's place among those to the same peer. A new connection takes it
 * over, and its counters begin at 0, as counters may.
 */

#include "cluster/replication/replicator.h"
#include "server/monitor/metrics_inside.h"

#define OF(field) offsetof(struct rb_report_conn, field)

static const struct rb_metric_field route_families[] = {
    { "ringbus_route_pending_bytes", "gauge", "bytes", "Bytes that wait for the other server.",
      OF(pending_bytes) },
    { "ringbus_route_received_messages_total", "counter", NULL, "Messages received by a route.",
      OF(in_msgs) },
    { "ringbus_route_received_bytes_total", "counter", "bytes",
      "Bytes of headers and payload received by a route.", OF(in_bytes) },
    { "ringbus_route_sent_messages_total", "counter", NULL, "Messages sent by a route.",
      OF(out_msgs) },
    { "ringbus_route_sent_bytes_total", "counter", "bytes",
      "Bytes of headers and payload sent by a route.", OF(out_bytes) },
};
#undef OF

static void begin_route_sample(struct rb_out *out, const char *name,
                               const struct rb_report_route *route)
{
    rb_out_printf(out, "%s{", name);
    rb_metric_label(out, "peer", route->peer_name, true);
    rb_out_printf(out, ",route=\"%u\"} ", route->slot);
}

#define OF_LANE(field) offsetof(struct rb_report_lane, field)
static const struct rb_metric_field lane_families[] = {
    { "ringbus_lane_pending_bytes", "gauge", "bytes",
      "Bytes of frames that wait for the other server.", OF_LANE(pending_bytes) },
    { "ringbus_lane_received_frames_total", "counter", NULL, "Frames received.",
      OF_LANE(in_frames) },
    { "ringbus_lane_received_bytes_total", "counter", "bytes", "Bytes of these frames.",
      OF_LANE(in_bytes) },
    { "ringbus_lane_sent_frames_total", "counter", NULL, "Frames sent.", OF_LANE(out_frames) },
    { "ringbus_lane_sent_bytes_total", "counter", "bytes", "Bytes of these frames.",
      OF_LANE(out_bytes) },
    { "ringbus_lane_refused_total", "counter", NULL,
      "Frames not sent because too much waited already.", OF_LANE(refused) },
};

static void add_lane_metrics(const struct rb_report *report, struct rb_out *out)
{
    uint32_t count = report == NULL ? 0 : report->lane_count;
    for (size_t f = 0; count > 0 && f < COUNT(lane_families); f++) {
        const struct rb_metric_field *family = &lane_families[f];
        rb_metric_family(out, family->name, family->type, family->unit, family->help);
        for (uint32_t i = 0; i < count; i++) {
            const struct rb_report_lane *lane = &report->lanes[i];
            rb_out_printf(out, "%s{", family->name);
            rb_metric_label(out, "peer", lane->peer_name, true);
            rb_out_printf(out, ",lane=\"%s\"} %llu\n", rb_channel_name(lane->lane),
                          rb_metric_value(family, lane));
        }
    }
}

void rb_metrics_routes(const struct rb_monitor_view *view, struct rb_out *out)
{
    const struct rb_report *report = view->report;
    uint32_t count = report == NULL ? 0 : report->route_count;
    char text[40];
    add_lane_metrics(report, out);
    for (size_t f = 0; count > 0 && f < COUNT(route_families); f++) {
        const struct rb_metric_field *family = &route_families[f];
        rb_metric_family(out, family->name, family->type, family->unit, family->help);
        for (uint32_t i = 0; i < count; i++) {
            begin_route_sample(out, family->name, &report->routes[i]);
            rb_out_printf(out, "%llu\n", rb_metric_value(family, &report->routes[i].conn));
        }
    }
    if (count == 0) {
        return;
    }
    rb_metric_family(out, "ringbus_route_subscriptions", "gauge", NULL,
                     "What the other server wants of the accounts that use a route.");
    for (uint32_t i = 0; i < count; i++) {
        begin_route_sample(out, "ringbus_route_subscriptions", &report->routes[i]);
        rb_out_printf(out, "%u\n", report->routes[i].conn.sub_count);
    }
    rb_metric_family(out, "ringbus_route_rtt_seconds", "gauge", "seconds",
                     "Round trip time of the last PING.");
    for (uint32_t i = 0; i < count; i++) {
        begin_route_sample(out, "ringbus_route_rtt_seconds", &report->routes[i]);
        rb_out_printf(out, "%s\n",
                      rb_float_text((double)report->routes[i].conn.rtt_ns / 1e9, text));
    }
}
