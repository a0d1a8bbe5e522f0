/* dashboard_inside.h - shared by the files of /dashboardz. Each function writes members of its object; false: `error`. */
#pragma once

#include "server/monitor/table.h"

/** What a view is built from. */
struct rb_dashboard {
    const struct rb_monitor_view *view;
    const struct rb_doc_options *options;
    struct rb_out *json;
    struct rb_doc_error *error;
};

/* dashboard_js.c */
/** "jetstream": sums, the meta group and, with `tables`, the largest streams and backlogs. Nothing without JetStream. */
void rb_dashboard_glance(const struct rb_monitor_view *view, bool tables, struct rb_out *json);
/** "replicas"; nothing outside a cluster. */
void rb_dashboard_replicas(const struct rb_report_stream *stream, struct rb_out *json);

/* dashboard_accounts.c */
bool rb_dashboard_accounts(const struct rb_dashboard *page);

/* dashboard_streams.c */
/** True if this server is the one of its cluster that lists the stream. */
bool rb_dashboard_lists(const struct rb_monitor_view *view, const struct rb_report_stream *stream);
bool rb_dashboard_streams(const struct rb_dashboard *page);
bool rb_dashboard_consumers(const struct rb_dashboard *page);
bool rb_dashboard_stream(const struct rb_dashboard *page);
bool rb_dashboard_consumer(const struct rb_dashboard *page);

/* dashboard_conns.c */
bool rb_dashboard_connections(const struct rb_dashboard *page);
bool rb_dashboard_connection(const struct rb_dashboard *page);
/** "slow" and "leafs": the first rows of each. */
bool rb_dashboard_slow_and_leafs(const struct rb_dashboard *page);
/** "throttled": the connections that rate limits have been holding back longest. */
bool rb_dashboard_throttled(const struct rb_dashboard *page);
