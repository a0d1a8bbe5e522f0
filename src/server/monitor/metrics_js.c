/* metrics_js.c - jetstream_* of /metrics: names, labels and values of prometheus-nats-exporter with
 * -jsz=all.
 *
 * A family stands once, so each walks all accounts, streams or consumers again. The current object
 * of a walk is a `struct metric_item`; the tables name the field that a family reads, and its conversion
 * to a number. Histograms of the log are in metrics_text.c.
 */
#include <stdlib.h>
#include <string.h>

#include "server/monitor/metrics_inside.h"

#define OMITTED_BYTES 512   /* room for ringbus_metrics_omitted */
#define SAMPLE_BYTES_MIN 40 /* of a consumer's sample without its labels, on average */

struct metric_item {
    const struct rb_report_js_account *account;
    const struct rb_report_stream *stream;     /* NULL: of an account */
    const struct rb_report_origin *from;       /* NULL: not of an origin */
    const struct rb_report_consumer *consumer; /* NULL: not of a consumer */
};

enum metric_kind {
    KIND_COUNT,  /* uint64_t; an account's missing limit is the largest number, as in /jsz */
    KIND_SIGNED, /* int64_t */
    KIND_AGO,    /* int64_t in ns, shown in seconds; below 0: no sample */
};
struct family {
    const char *name, *help;
    enum metric_kind kind;
    size_t offset; /* in the struct that the table is about */
};

#define OF(field) offsetof(struct rb_report_js_account, field)
static const struct family account_families[] = {
    { "account_max_memory", "JetStream Account Max Memory in bytes", KIND_COUNT, OF(max_memory) },
    { "account_max_storage", "JetStream Account Max Storage in bytes", KIND_COUNT,
      OF(max_storage) },
    { "account_memory_used", "Total number of bytes used by JetStream memory", KIND_COUNT,
      OF(memory) },
    { "account_storage_used", "Total number of bytes used by JetStream storage", KIND_COUNT,
      OF(storage) },
};
#undef OF
#define OF(field) offsetof(struct rb_report_stream, field)
static const struct family stream_families[] = {
    { "stream_total_messages", "Total number of messages from a stream", KIND_COUNT, OF(messages) },
    { "stream_total_bytes", "Total stored bytes from a stream", KIND_COUNT, OF(bytes) },
    { "stream_first_seq", "First sequence from a stream", KIND_COUNT, OF(first_seq) },
    { "stream_last_seq", "Last sequence from a stream", KIND_COUNT, OF(last_seq) },
    { "stream_consumer_count", "Total number of consumers from a stream", KIND_COUNT,
      OF(consumer_count) },
    { "stream_subject_count", "Total number of subjects in a stream", KIND_COUNT,
      OF(subject_count) },
    { "stream_limit_bytes", "Largest size of a stream in bytes; -1: no limit", KIND_SIGNED,
      OF(max_bytes) },
    { "stream_limit_messages", "Most messages of a stream; -1: no limit", KIND_SIGNED,
      OF(max_messages) },
};
#undef OF
#define OF(field) offsetof(struct rb_report_origin, field)
static const struct family source_families[] = {
    { "stream_source_lag", "Number of messages a stream source is behind", KIND_COUNT, OF(lag) },
    { "stream_source_active_duration_ns", "Since a stream source was heard; -1: never", KIND_SIGNED,
      OF(active_ns) },
};
static const struct family mirror_families[] = {
    { "stream_mirror_lag", "Number of messages a stream mirror is behind", KIND_COUNT, OF(lag) },
    { "stream_mirror_active_duration_ns", "Since the origin of a mirror was heard; -1: never",
      KIND_SIGNED, OF(active_ns) },
};
#undef OF
#define OF(field) offsetof(struct rb_report_consumer, field)
static const struct family consumer_families[] = {
    { "consumer_delivered_consumer_seq", "Latest sequence number of a stream consumer", KIND_COUNT,
      OF(delivered_consumer_seq) },
    { "consumer_delivered_stream_seq", "Latest sequence number of a stream", KIND_COUNT,
      OF(delivered_stream_seq) },
    { "consumer_last_delivery_seconds", "Seconds since last message delivery to consumer", KIND_AGO,
      OF(delivered_ago_ns) },
    { "consumer_last_ack_seconds", "Seconds since last ack from consumer", KIND_AGO,
      OF(acked_ago_ns) },
    { "consumer_num_ack_pending", "Number of pending acks from a consumer", KIND_COUNT,
      OF(ack_pending) },
    { "consumer_num_redelivered", "Number of redelivered messages from a consumer", KIND_COUNT,
      OF(redelivered) },
    { "consumer_num_waiting", "Number of inflight fetch requests from a pull consumer", KIND_COUNT,
      OF(waiting) },
    { "consumer_num_pending", "Number of pending messages from a consumer", KIND_COUNT,
      OF(pending) },
    { "consumer_ack_floor_stream_seq", "Number of ack floor stream seq from a consumer", KIND_COUNT,
      OF(floor_stream_seq) },
    { "consumer_ack_floor_consumer_seq", "Number of ack floor consumer seq from a consumer",
      KIND_COUNT, OF(floor_consumer_seq) },
};
#undef OF

/* Labels */

static void add_server_labels(const struct rb_monitor_view *view, struct rb_out *out)
{
    rb_metric_label(out, "server_id", rb_slice_text(view->server_id), true);
    rb_metric_label(out, "server_name", rb_slice_text(view->server_name), false);
    const struct rb_jetstream_meta *meta = &view->jetstream.meta;
    rb_metric_label(out, "cluster", rb_slice_text(meta->cluster == NULL ? "" : meta->cluster),
                    false);
    rb_metric_label(out, "domain", rb_slice_text(view->config->jetstream.domain), false);
    rb_metric_label(out, "meta_leader", rb_slice_text(meta->leader), false);
    rb_out_puts(out, meta->cluster == NULL || meta->leads ? ",is_meta_leader=\"true\""
                                                          : ",is_meta_leader=\"false\"");
}

static void add_origin_labels(const struct metric_item *item, struct rb_out *out)
{
    bool mirrors = item->stream->mirrors;
    rb_metric_label(out, mirrors ? "mirror_name" : "source_name", item->from->name, false);
    rb_metric_label(out, mirrors ? "mirror_api" : "source_api", item->from->api, false);
    rb_metric_label(out, mirrors ? "mirror_deliver" : "source_deliver", item->from->deliver, false);
}

static void add_labels(const struct rb_monitor_view *view, const struct metric_item *item,
                       struct rb_out *out)
{
    add_server_labels(view, out);
    rb_metric_label(out, "account", item->account->name, false);
    rb_metric_label(out, "account_name", item->account->name, false);
    rb_metric_label(out, "account_id", item->account->name, false);
    if (item->stream != NULL) {
        rb_metric_label(out, "stream_name", item->stream->name, false);
        rb_metric_label(out, "stream_leader", item->stream->leader, false);
        rb_out_puts(out, item->stream->leads ? ",is_stream_leader=\"true\""
                                             : ",is_stream_leader=\"false\"");
        rb_metric_label(out, "stream_raft_group", item->stream->group, false);
    }
    if (item->from != NULL) {
        add_origin_labels(item, out);
    }
    if (item->consumer != NULL) {
        rb_metric_label(out, "consumer_name", item->consumer->name, false);
        rb_metric_label(out, "consumer_leader",
                        view->jetstream.meta.cluster == NULL ? RB_S("") : item->stream->leader,
                        false);
        rb_out_puts(out, item->stream->leads ? ",is_consumer_leader=\"true\""
                                             : ",is_consumer_leader=\"false\"");
        rb_metric_label(out, "consumer_desc", item->consumer->description, false);
    }
}

/* Samples */

/* `base`: the struct that the family is about. */
static void add_sample(const struct rb_monitor_view *view, const struct family *family,
                       const struct metric_item *item, const void *base, struct rb_out *out)
{
    int64_t value;
    memcpy(&value, (const char *)base + family->offset, sizeof(value));
    if (family->kind == KIND_AGO && value < 0) {
        return;
    }
    rb_out_printf(out, "jetstream_%s{", family->name);
    add_labels(view, item, out);
    if (family->kind == KIND_AGO) {
        rb_out_printf(out, "} %.9g\n", (double)value / 1e9);
    } else if (family->kind == KIND_SIGNED) {
        rb_out_printf(out, "} %lld\n", (long long)value);
    } else {
        rb_out_printf(out, "} %llu\n", (unsigned long long)value);
    }
}

static int by_labels(const void *left, const void *right)
{
    const struct rb_report_origin *a = left, *b = right;
    int order = rb_slice_order(a->name, b->name);
    order = order != 0 ? order : rb_slice_order(a->api, b->api);
    return order != 0 ? order : rb_slice_order(a->deliver, b->deliver);
}

/* Sources that differ only in their filters are one series: the sum of their lags, and the longest
 * silence. */
static void add_origins(const struct rb_monitor_view *view, const struct family *family,
                        const struct metric_item *item, struct rb_out *out)
{
    uint32_t count = item->stream->from_count;
    struct rb_report_origin *from = count == 0 ? NULL : malloc(count * sizeof(*from));
    if (from == NULL) {
        out->failed |= count > 0;
        return;
    }
    memcpy(from, item->stream->from, count * sizeof(*from));
    qsort(from, count, sizeof(*from), by_labels);
    for (uint32_t i = 0; i < count;) {
        struct rb_report_origin merged = from[i];
        for (i++; i < count && by_labels(&from[i], &merged) == 0; i++) {
            merged.lag += from[i].lag;
            if (merged.active_ns >= 0 &&
                (from[i].active_ns < 0 || from[i].active_ns > merged.active_ns)) {
                merged.active_ns = from[i].active_ns;
            }
        }
        struct metric_item one = { .account = item->account,
                                   .stream = item->stream,
                                   .from = &merged };
        add_sample(view, family, &one, &merged, out);
    }
    free(from);
}

static void add_stream_samples(const struct rb_monitor_view *view, const struct family *family,
                               const struct family *table, struct metric_item *item,
                               struct rb_out *out)
{
    const struct rb_report_stream *stream = item->stream;
    if (table == stream_families && stream->served) { /* else its figures are not known */
        add_sample(view, family, item, stream, out);
    }
    if (table == (stream->mirrors ? mirror_families : source_families)) {
        add_origins(view, family, item, out);
    }
    if (table == consumer_families) {
        for (uint32_t i = 0; i < stream->listed_count && !out->failed; i++) {
            item->consumer = &stream->consumers[i];
            if (!item->consumer->direct) {
                add_sample(view, family, item, item->consumer, out);
            }
        }
    }
}

static void add_table(const struct rb_monitor_view *view, const struct family *table, size_t count,
                      struct rb_out *out)
{
    const struct rb_report *report = view->report;
    for (const struct family *family = table; family < table + count; family++) {
        rb_out_printf(out, "# HELP jetstream_%s %s\n# TYPE jetstream_%s gauge\n", family->name,
                      family->help, family->name);
        for (uint32_t a = 0; a < report->js_account_count; a++) {
            const struct rb_report_js_account *account = &report->js_accounts[a];
            if (table == account_families) {
                add_sample(view, family, &(struct metric_item){ .account = account }, account, out);
                continue;
            }
            for (uint32_t s = 0; s < account->listed_count && !out->failed; s++) {
                struct metric_item item = { .account = account, .stream = &account->streams[s] };
                add_stream_samples(view, family, table, &item, out);
            }
        }
    }
}

static void add_server(const struct rb_monitor_view *view, struct rb_out *out)
{
    const struct rb_jetstream_totals *js = &view->jetstream;
    const struct {
        const char *name, *help;
        uint64_t value;
    } samples[] = {
        { "jetstream_disabled", "JetStream disabled or not", !js->enabled },
        { "total_streams", "Total number of streams in JetStream", js->streams },
        { "total_consumers", "Total number of consumers in JetStream", js->consumers },
        { "total_messages", "Total number of stored messages in JetStream", js->messages },
        { "total_message_bytes", "Total number of bytes stored in JetStream",
          js->memory + js->storage },
        { "max_memory", "JetStream Max Memory", js->enabled ? (uint64_t)js->max_memory : 0 },
        { "max_storage", "JetStream Max Storage", js->enabled ? (uint64_t)js->max_storage : 0 },
    };
    for (size_t i = 0; i < COUNT(samples); i++) {
        const char *name = samples[i].name;
        rb_out_printf(out, "# HELP jetstream_server_%s %s\n# TYPE jetstream_server_%s gauge\n",
                      name, samples[i].help, name);
        rb_out_printf(out, "jetstream_server_%s{", name);
        add_server_labels(view, out);
        rb_out_printf(out, "} %llu\n", (unsigned long long)samples[i].value);
    }
}

/* The least that a family of consumers takes. Uses the end of `out`. */
static size_t consumer_family_bytes(const struct rb_monitor_view *view, struct rb_out *out)
{
    const size_t len = out->len;
    size_t bytes = 0;
    for (uint32_t a = 0; a < view->report->js_account_count; a++) {
        const struct rb_report_js_account *const account = &view->report->js_accounts[a];
        for (uint32_t s = 0; s < account->listed_count; s++) {
            struct metric_item item = { .account = account, .stream = &account->streams[s] };
            for (uint32_t i = 0; i < item.stream->listed_count; i++) {
                item.consumer = &item.stream->consumers[i];
                add_labels(view, &item, out);
                bytes += item.consumer->direct ? 0 : out->len - len + SAMPLE_BYTES_MIN;
                out->len = len;
            }
        }
    }
    return bytes;
}

/* Asks for the room first: filling a page only to take it back would use all that memory. */
static void add_consumer_families(const struct rb_monitor_view *view, struct rb_out *out)
{
    size_t count = 0;
    for (size_t i = 0; i < COUNT(consumer_families); i++) {
        count += consumer_families[i].kind != KIND_AGO;
    }
    out->failed |= view->report->request.js_troubled;
    if (rb_out_reserve(out, count * consumer_family_bytes(view, out))) {
        add_table(view, consumer_families, COUNT(consumer_families), out);
    }
}

/* Takes back what was written after `len`, if the page had no room for it. True: it did. */
static bool omit_overflow(struct rb_out *out, size_t len)
{
    const bool failed = out->failed;
    out->len = failed ? len : out->len;
    out->failed = false;
    return failed;
}

/* These families take 6 kB for a stream with a consumer. Without them a scrape still has the findings and all else. */
static void add_what_fits(const struct rb_monitor_view *view, struct rb_out *out)
{
    const size_t max = out->max, before_streams = out->len;
    if (!rb_out_reserve(out, OMITTED_BYTES)) {
        return;
    }
    out->max = max == 0 ? 0 : max - OMITTED_BYTES;
    add_table(view, stream_families, COUNT(stream_families), out);
    add_table(view, source_families, COUNT(source_families), out);
    add_table(view, mirror_families, COUNT(mirror_families), out);
    const bool no_streams = omit_overflow(out, before_streams) || !view->report->request.js_streams;
    const size_t before_consumers = out->len;
    add_consumer_families(view, out);
    const bool no_consumers = omit_overflow(out, before_consumers);
    out->max = max;
    rb_metric_family(
        out, "ringbus_metrics_omitted", "gauge", NULL,
        "1: the page has no room for jetstream_stream_*, or for jetstream_consumer_*.");
    rb_out_printf(out,
                  "ringbus_metrics_omitted{part=\"streams\"} %d\n"
                  "ringbus_metrics_omitted{part=\"consumers\"} %d\n",
                  no_streams, no_consumers);
}

void rb_metrics_js(const struct rb_monitor_view *view, struct rb_out *out)
{
    add_server(view, out);
    if (view->report == NULL || !view->jetstream.enabled) {
        return;
    }
    add_table(view, account_families, COUNT(account_families), out);
    add_what_fits(view, out);
}
