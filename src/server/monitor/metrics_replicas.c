/* metrics_replicas.c - what /metrics says about JetStream beyond the exporter's families: what is
 * stuck, the replicas of streams, and the meta group.
 *
 * Only a stream's leader knows what its replicas lack and whether its consumers deliver, so only the
 * leader writes those samples: a sum over all servers counts each replica and consumer once.
 */
#include "server/monitor/findings.h"
#include "server/monitor/metrics_inside.h"

/* The stream that a walk is at. */
struct sample_target {
    const struct rb_monitor_view *view;
    struct rb_out *out;
    const char *family;
    struct rb_slice account;
    const struct rb_report_stream *stream;
};

/* `label` NULL: the sample is about the stream itself. */
static void add_replica_sample(const struct sample_target *at, const char *label,
                               struct rb_slice name, uint64_t value)
{
    rb_out_printf(at->out, "%s{", at->family);
    rb_metric_label(at->out, "account", at->account, true);
    rb_metric_label(at->out, "stream_name", at->stream->name, false);
    if (label != NULL) {
        rb_metric_label(at->out, label, name, false);
    }
    rb_out_printf(at->out, "} %llu\n", (unsigned long long)value);
}

static void add_healthy(const struct sample_target *at)
{
    struct rb_fault fault;
    rb_fault_of(at->view, &(struct rb_report_js_item){ .stream = at->stream }, &fault);
    add_replica_sample(at, NULL, RB_S(""),
                       fault.kind >= RB_FINDING_FIRST_WARNING && at->stream->behind.len == 0);
}

static void add_stalled(const struct sample_target *at)
{
    for (uint32_t i = 0; at->stream->leads && i < at->stream->listed_count; i++) {
        const struct rb_report_consumer *consumer = &at->stream->consumers[i];
        if (!consumer->direct) {
            add_replica_sample(at, "consumer_name", consumer->name, consumer->why.len > 0);
        }
    }
}

static void add_online(const struct sample_target *at)
{
    for (uint32_t i = 0; at->stream->leads && i < at->stream->replica_count; i++) {
        add_replica_sample(at, "peer", at->stream->replicas[i].server,
                           !at->stream->replicas[i].offline);
    }
}

static void add_lag(const struct sample_target *at)
{
    for (uint32_t i = 0; at->stream->leads && i < at->stream->replica_count; i++) {
        add_replica_sample(at, "peer", at->stream->replicas[i].server, at->stream->replicas[i].lag);
    }
}

static const struct replica_family {
    const char *name, *help;
    void (*add)(const struct sample_target *at);
} replica_families[] = {
    { "ringbus_stream_healthy",
      "0: the stream is offline, damaged or full, has no leader, has lost an origin, or catches up "
      "here.",
      add_healthy },
    { "ringbus_consumer_stalled", "1: the consumer has messages, but does not deliver them.",
      add_stalled },
    { "ringbus_stream_replica_online", "1: the stream's leader reaches the server of the replica.",
      add_online },
    { "ringbus_stream_replica_lag_entries", "Committed entries that the replica lacks.", add_lag },
};

struct replica_walk {
    const struct replica_family *family;
    struct sample_target place;
};

static void visit(void *ctx, const struct rb_report_js_item *of)
{
    struct replica_walk *walk = ctx;
    walk->place.account = of->account;
    walk->place.stream = of->stream;
    walk->family->add(&walk->place);
}

static void add_family(const struct rb_monitor_view *view, const struct replica_family *family,
                       struct rb_out *out)
{
    rb_metric_family(out, family->name, "gauge", NULL, family->help);
    rb_report_each_stream(view->report, visit,
                          &(struct replica_walk){ family, { view, out, family->name } });
}

static void add_gauge(struct rb_out *out, const char *name, const char *help, uint64_t value)
{
    rb_metric_family(out, name, "gauge", NULL, help);
    rb_out_printf(out, "%s %llu\n", name, (unsigned long long)value);
}

static void add_meta_metrics(const struct rb_jetstream_meta *meta, struct rb_out *out)
{
    add_gauge(out, "ringbus_meta_is_leader", "1: this server leads the meta group.", meta->leads);
    add_gauge(out, "ringbus_meta_has_leader", "1: this server knows a leader of the meta group.",
              meta->leader[0] != '\0');
    add_gauge(out, "ringbus_meta_lag_entries", "Records of the meta group that this server lacks.",
              meta->lag);
    add_gauge(out, "ringbus_meta_version", "The version of the cluster.", meta->version);
    rb_metric_family(out, "ringbus_leader_moves_total", "counter", NULL,
                     "Leads of streams that this server has given away, by reason.");
    for (size_t i = 0; i < COUNT(meta->lead_moves) && meta->lead_moves[i].reason != NULL; i++) {
        rb_out_printf(out, "ringbus_leader_moves_total{reason=\"%s\"} %llu\n",
                      meta->lead_moves[i].reason, (unsigned long long)meta->lead_moves[i].count);
    }
    rb_metric_family(out, "ringbus_meta_peer_online", "gauge", NULL,
                     "1: this server reaches the other member of the meta group.");
    for (uint32_t i = 0; i < meta->other_count; i++) {
        rb_out_puts(out, "ringbus_meta_peer_online{");
        rb_metric_label(out, "peer", rb_slice_text(meta->others[i].name), true);
        rb_out_printf(out, "} %d\n", meta->others[i].online);
    }
}

void rb_metrics_replicas(const struct rb_monitor_view *view, struct rb_out *out)
{
    if (view->report == NULL || !view->jetstream.enabled) {
        return;
    }
    add_gauge(out, "ringbus_jetstream_storage_failed",
              "1: a write of a log has failed, or the disk is full.",
              view->report->js_failure.len > 0 || rb_view_disk_full(view));
    for (size_t i = 0; i < COUNT(replica_families); i++) {
        add_family(view, &replica_families[i], out);
    }
    if (view->jetstream.meta.cluster != NULL) {
        add_meta_metrics(&view->jetstream.meta, out);
    }
}
