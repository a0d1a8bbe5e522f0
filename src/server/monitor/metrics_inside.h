/* metrics_inside.h - shared by the files of /metrics. */
#pragma once

#include "server/monitor/docs.h"

#define COUNT(list) (sizeof(list) / sizeof((list)[0]))

/** A family whose samples are one uint64_t each of several structs of a kind. */
struct rb_metric_field {
    const char *name, *type, *unit, *help;
    size_t offset;
};

static inline unsigned long long rb_metric_value(const struct rb_metric_field *field,
                                                 const void *base)
{
    return *(const uint64_t *)(const void *)((const char *)base + field->offset);
}

/** name="value", escaped, behind a comma unless it is the first. */
void rb_metric_label(struct rb_out *out, const char *name, struct rb_slice value, bool first);
void rb_metric_family(struct rb_out *out, const char *name, const char *type, const char *unit,
                      const char *help);
/** Begins a sample of the exporter's gnatsd_PAGE_NAME up to its first label; with `first` its family, too. */
void rb_metric_begin(const struct rb_monitor_view *view, struct rb_out *out, const char *page,
                     const char *name, const char *type, bool first);
/** ringbus_shard_*: loads, and moves between shards. */
void rb_metrics_balance(const struct rb_monitor_view *view, struct rb_out *out);
/** ringbus_route_*: the routes to other servers of the cluster. */
void rb_metrics_routes(const struct rb_monitor_view *view, struct rb_out *out);
/** The exporter's families of each leaf node and gateway connection, and ringbus_*_up. */
void rb_metrics_links(const struct rb_monitor_view *view, struct rb_out *out);
/** ringbus_refusals, ringbus_finding and ringbus_findings. */
void rb_metrics_findings(const struct rb_monitor_view *view, struct rb_out *out);
/** The jetstream_* families of the exporter. */
void rb_metrics_js(const struct rb_monitor_view *view, struct rb_out *out);
/** ringbus_stream_*, ringbus_consumer_* and ringbus_meta_*: what is stuck, and who lags. */
void rb_metrics_replicas(const struct rb_monitor_view *view, struct rb_out *out);
/** ringbus_throttled_*: who waits for publish rate limits. */
void rb_metrics_throttles(const struct rb_monitor_view *view, struct rb_out *out);
/** ringbus_bucket_*, and the local and remote bytes of streams. */
void rb_metrics_bucket(const struct rb_monitor_view *view, struct rb_out *out);
