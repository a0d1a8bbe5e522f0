/* metrics_bucket.c - the requests to object storage, what each stream has there, and the scrub. */
#include "server/monitor/findings.h"
#include "server/monitor/metrics_inside.h"

#define OF(field) offsetof(struct rb_report_stream, field)
static const struct rb_metric_field bucket_stream_fields[] = {
    { "ringbus_stream_local_bytes", "gauge", "bytes", "Messages of a stream on this server.",
      OF(local_bytes) },
    { "ringbus_stream_remote_bytes", "gauge", "bytes", "Objects of a stream in the bucket.",
      OF(remote_bytes) },
    { "ringbus_stream_upload_lag_messages", "gauge", NULL, "Messages that are in no object yet.",
      OF(upload_lag_messages) },
    { "ringbus_stream_upload_lag_seconds", "gauge", "seconds", "Age of the oldest of those.",
      OF(upload_lag_s) },
    { "ringbus_stream_backup_lag_seconds", "gauge", "seconds",
      "How long a change has waited for a manifest; 0 on a follower.", OF(backup_lag_s) },
    { "ringbus_stream_kept_bytes", "gauge", "bytes", "What the bucket keeps from before purges.",
      OF(kept_bytes) },
};
#undef OF

struct bucket_family {
    const struct rb_metric_field *field;
    struct rb_out *out;
    bool is_begun;
};

static void add_bucket_stream(void *ctx, const struct rb_report_js_item *place)
{
    struct bucket_family *const family = ctx;
    const struct rb_metric_field *const field = family->field;
    if (!place->stream->uses_bucket) {
        return;
    }
    if (!family->is_begun) {
        rb_metric_family(family->out, field->name, field->type, field->unit, field->help);
        family->is_begun = true;
    }
    rb_out_printf(family->out, "%s{", field->name);
    rb_metric_label(family->out, "account", place->account, true);
    rb_metric_label(family->out, "stream_name", place->stream->name, false);
    rb_out_printf(family->out, "} %llu\n", rb_metric_value(field, place->stream));
}

static void add_bucket_figures(const struct rb_metric_field *fields, size_t count,
                               const void *figures, struct rb_out *out)
{
    for (const struct rb_metric_field *field = fields; field < fields + count; field++) {
        rb_metric_family(out, field->name, field->type, field->unit, field->help);
        rb_out_printf(out, "%s %llu\n", field->name, rb_metric_value(field, figures));
    }
}

static void add_bucket_requests(const struct rb_bucket_status *status, struct rb_out *out)
{
    static const char *const verbs[] = { [RB_BUCKET_PUT] = "put",
                                         [RB_BUCKET_GET] = "get",
                                         [RB_BUCKET_DELETE] = "delete",
                                         [RB_BUCKET_LIST] = "list" };
    rb_metric_family(out, "ringbus_bucket_requests_total", "counter", NULL,
                     "Requests to object storage, with their repeats.");
    for (size_t i = 0; i < COUNT(verbs); i++) {
        rb_out_printf(out, "ringbus_bucket_requests_total{verb=\"%s\"} %llu\n", verbs[i],
                      (unsigned long long)status->requests[i]);
    }
#define OF(field) offsetof(struct rb_bucket_status, field)
    static const struct rb_metric_field fields[] = {
        { "ringbus_bucket_failures_total", "counter", NULL, "Those that have failed.",
          OF(failures) },
        { "ringbus_bucket_sent_bytes_total", "counter", "bytes", "Uploads.", OF(sent_bytes) },
        { "ringbus_bucket_received_bytes_total", "counter", "bytes", "Downloads.",
          OF(received_bytes) },
    };
#undef OF
    add_bucket_figures(fields, COUNT(fields), status, out);
}

static void add_scrub(const struct rb_jetstream_scrub *scrub, struct rb_out *out)
{
#define OF(field) offsetof(struct rb_jetstream_scrub, field)
    static const struct rb_metric_field fields[] = {
        { "ringbus_scrub_read_bytes_total", "counter", "bytes",
          "Messages that the scrub has read from the disk.", OF(read_bytes) },
        { "ringbus_scrub_objects_total", "counter", NULL,
          "Objects that it has checked in the bucket.", OF(objects) },
        { "ringbus_scrub_faults_total", "counter", NULL,
          "Messages and objects that it could not read.", OF(faults) },
        { "ringbus_scrub_passes_total", "counter", NULL, "Passes that shards have finished.",
          OF(passes) },
        { "ringbus_scrub_remaining_bytes", "gauge", "bytes",
          "What the passes under way have yet to read.", OF(left_bytes) },
    };
#undef OF
    add_bucket_figures(fields, COUNT(fields), scrub, out);
}

void rb_metrics_bucket(const struct rb_monitor_view *view, struct rb_out *out)
{
    if (view->jetstream.enabled) {
        add_scrub(&view->jetstream.scrub, out);
    }
    if (!view->jetstream.has_bucket) {
        return;
    }
    add_bucket_requests(&view->jetstream.bucket, out);
    for (size_t i = 0; i < COUNT(bucket_stream_fields); i++) {
        rb_report_each_stream(view->report, add_bucket_stream,
                              &(struct bucket_family){ &bucket_stream_fields[i], out });
    }
}
