/* metrics_text.c - /metrics: Prometheus text format 0.0.4.
 *
 * 1. gnatsd_* and jetstream_* (metrics_js.c): names, labels and values of prometheus-nats-exporter
 *    run with -varz -connz -subz -routez -accstatz -leafz -gatewayz -healthz -jsz=all and
 *    -use_internal_server_id. varz, subsz and routez are flattened as the exporter does: every
 *    number is a gauge, a few strings are labels of a gauge that is 1, or times in ms.
 * 2. ringbus_*: ringbus's own, with types and units by Prometheus's rules, a `shard` label where
 *    shards count apart.
 * 3. Each family stands once, HELP and TYPE before its samples.
 */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/utf8.h"
#include "json/write.h"
#include "server/monitor/docs.h"
#include "server/monitor/metrics_inside.h"

#define NAME_MAX_BYTES 192
#define FAMILIES_MAX 512

/* Text */

/* Prometheus drops a whole page for one byte that is not UTF-8. Such a byte is written as %FF, so
 * that names which differ only there stay different series. */
static void add_label_value(struct rb_out *out, struct rb_slice value)
{
    for (size_t i = 0; i < value.len;) {
        char c = (char)value.ptr[i];
        size_t len = rb_utf8_len(value.ptr + i, value.len - i);
        if (len == 0) {
            rb_out_printf(out, "%%%02X", value.ptr[i]);
            len = 1;
        } else if (c == '\\' || c == '"') {
            rb_out_add(out, "\\", 1);
            rb_out_add(out, &c, 1);
        } else if (c == '\n') {
            rb_out_puts(out, "\\n");
        } else {
            rb_out_add(out, value.ptr + i, len);
        }
        i += len;
    }
}

void rb_metric_label(struct rb_out *out, const char *name, struct rb_slice value, bool first)
{
    rb_out_printf(out, "%s%s=\"", first ? "" : ",", name);
    add_label_value(out, value);
    rb_out_puts(out, "\"");
}

void rb_metric_family(struct rb_out *out, const char *name, const char *type, const char *unit,
                      const char *help)
{
    rb_out_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
    if (unit != NULL) {
        rb_out_printf(out, "# UNIT %s %s\n", name, unit);
    }
}

/* 1. Metrics of the exporter */

struct flat {
    const struct rb_monitor_view *view;
    struct rb_out *out;
    const char *page;
    char (*seen)[NAME_MAX_BYTES];
    uint32_t seen_count;
};

static bool is_skipped(const char *name)
{
    static const char *const skipped[] = {
        "leaf",
        "trusted_operators_claim",
        "cluster_tls_timeout",
        "cluster_cluster_port",
        "cluster_auth_timeout",
        "gateway_port",
        "gateway_auth_timeout",
        "gateway_tls_timeout",
        "gateway_connect_retries",
    };
    return rb_texts_have(skipped, COUNT(skipped), rb_slice_text(name));
}

static bool is_shown_string(const char *key)
{
    static const char *const shown[] = {
        "server_id", "server_name", "version", "domain",
        "leader",    "name",        "start",   "config_load_time"
    };
    return rb_texts_have(shown, COUNT(shown), rb_slice_text(key));
}

/* Joins with "_", "/" becoming "_", without doubled or outer "_". False: no name for a metric. */
static bool join_name(const char *prefix, const char *key, char out[NAME_MAX_BYTES])
{
    char joined[NAME_MAX_BYTES];
    int need = snprintf(joined, sizeof(joined), "%s_%s", prefix, key);
    if (need < 0 || (size_t)need >= sizeof(joined)) {
        return false;
    }
    size_t len = 0;
    for (const char *at = joined; *at != '\0'; at++) {
        char c = *at == '/' ? '_' : *at;
        bool known =
            (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
        if (!known) {
            return false;
        }
        if (c != '_' || (len > 0 && out[len - 1] != '_')) {
            out[len++] = c;
        }
    }
    while (len > 0 && out[len - 1] == '_') {
        len--;
    }
    out[len] = '\0';
    return len > 0;
}

static bool is_new(struct flat *flat, const char *name)
{
    for (uint32_t i = 0; i < flat->seen_count; i++) {
        if (strcmp(flat->seen[i], name) == 0) {
            return false;
        }
    }
    if (flat->seen_count == FAMILIES_MAX) {
        return false;
    }
    (void)snprintf(flat->seen[flat->seen_count++], NAME_MAX_BYTES, "%s", name);
    return true;
}

void rb_metric_begin(const struct rb_monitor_view *view, struct rb_out *out, const char *page,
                     const char *name, const char *type, bool first)
{
    if (first) {
        rb_out_printf(out, "# HELP gnatsd_%s_%s %s\n# TYPE gnatsd_%s_%s %s\n", page, name, name,
                      page, name, type);
    }
    rb_out_printf(out, "gnatsd_%s_%s{", page, name);
    rb_metric_label(out, "server_id", rb_slice_text(view->server_id), true);
}

/* Milliseconds since 1970 of a UTC time as rb_time_text writes it; false for other strings. */
static bool parse_time(const char *text, uint64_t *ret_ms)
{
    struct tm tm = { 0 };
    const char *end = strptime(text, "%Y-%m-%dT%H:%M:%S", &tm);
    if (end == NULL || tm.tm_year < 70) {
        return false;
    }
    double fraction = *end == '.' ? strtod(end, NULL) : 0;
    *ret_ms = (uint64_t)timegm(&tm) * 1000 + (uint64_t)(fraction * 1000);
    return true;
}

static void flat_value(struct flat *flat, const char *name, const char *key, const json_t *value)
{
    uint64_t ms;
    char text[40];
    if (json_is_number(value) && is_new(flat, name)) {
        rb_metric_begin(flat->view, flat->out, flat->page, name, "gauge", true);
        rb_out_printf(flat->out, "} %s\n", rb_float_text(json_number_value(value), text));
    } else if (json_is_string(value) && is_shown_string(key) && is_new(flat, name)) {
        rb_metric_begin(flat->view, flat->out, flat->page, name, "gauge", true);
        if (parse_time(json_string_value(value), &ms)) {
            rb_out_printf(flat->out, "} %llu\n", (unsigned long long)ms);
        } else {
            rb_metric_label(flat->out, "value", rb_slice_text(json_string_value(value)), false);
            rb_out_puts(flat->out, "} 1\n");
        }
    }
}

/* Flattens an object. Objects of these pages, which this server writes itself, are at most three
 * deep, and so is the recursion. */
static void flatten(struct flat *flat, json_t *object, const char *prefix)
{
    const char *key;
    json_t *value;
    json_object_foreach(object, key, value)
    {
        char name[NAME_MAX_BYTES];
        if (!join_name(prefix, key, name) || is_skipped(name)) {
            continue;
        }
        if (json_is_object(value)) {
            flatten(flat, value, name);
        } else {
            flat_value(flat, name, key, value);
        }
    }
}

static void add_page(const struct rb_monitor_view *view, struct rb_out *out, const char *page,
                     enum rb_monitor_doc kind)
{
    struct rb_doc_options options = { 0 };
    struct rb_doc_error error;
    struct rb_out text = { .max = 1 << 20 };
    json_t *parsed = NULL;
    if (rb_doc_build(kind, view, &options, false, &text, &error) && !text.failed) {
        parsed = json_loadb((const char *)text.bytes, text.len, 0, NULL);
    }
    struct flat flat = { .view = view, .out = out, .page = page };
    flat.seen = calloc(FAMILIES_MAX, sizeof(*flat.seen));
    if (parsed != NULL && flat.seen != NULL) {
        flatten(&flat, parsed, "");
    } else {
        out->failed = true;
    }
    free(flat.seen);
    json_decref(parsed);
    rb_out_deinit(&text);
}

static void add_server_sample(const struct rb_monitor_view *view, struct rb_out *out,
                              const char *page, const char *name, const char *type, uint64_t value)
{
    rb_metric_begin(view, out, page, name, type, true);
    rb_out_printf(out, "} %llu\n", (unsigned long long)value);
}

static void add_connz(const struct rb_monitor_view *view, struct rb_out *out)
{
    const struct rb_report *report = view->report;
    struct rb_report_conn_sum sum =
        report == NULL ? (struct rb_report_conn_sum){ 0 } : report->conn_sum;
    for (uint32_t i = 0; report != NULL && i < rb_report_conn_count(report); i++) {
        rb_report_sum_conn(&sum, rb_report_conn_at(report, i));
    }
    add_server_sample(view, out, "connz", "num_connections", "gauge", sum.count);
    add_server_sample(view, out, "connz", "total", "gauge", sum.count);
    add_server_sample(view, out, "connz", "offset", "gauge", 0);
    add_server_sample(view, out, "connz", "limit", "gauge", RB_DOC_LIMIT_DEFAULT);
    add_server_sample(view, out, "connz", "pending_bytes", "gauge", sum.pending_bytes);
    add_server_sample(view, out, "connz", "subscriptions", "gauge", sum.subs);
    add_server_sample(view, out, "connz", "in_bytes", "counter", sum.in_bytes);
    add_server_sample(view, out, "connz", "out_bytes", "counter", sum.out_bytes);
    add_server_sample(view, out, "connz", "in_msgs", "counter", sum.in_msgs);
    add_server_sample(view, out, "connz", "out_msgs", "counter", sum.out_msgs);
}

static uint64_t account_value(const struct rb_report_account *sum, size_t which)
{
    const uint64_t values[] = {
        sum->conns,         sum->conns + sum->leafnodes, sum->stats.subs,
        sum->leafnodes,     sum->stats.out_msgs,         sum->stats.out_bytes,
        sum->stats.in_msgs, sum->stats.in_bytes,         sum->stats.slow_consumers,
    };
    return values[which];
}

static void add_accstatz(const struct rb_monitor_view *view, struct rb_out *out)
{
    static const char *const names[] = { "current_connections", "total_connections",
                                         "subscriptions",       "leaf_nodes",
                                         "sent_messages",       "sent_bytes",
                                         "received_messages",   "received_bytes",
                                         "slow_consumers" };
    const struct rb_policy *policy = rb_view_accounts(view);
    struct rb_report_account *sums = rb_doc_account_sums(view);
    if (sums == NULL) {
        out->failed = true;
        return;
    }
    for (size_t n = 0; n < COUNT(names); n++) {
        for (uint32_t i = 0; i < policy->account_count && !out->failed; i++) {
            struct rb_slice name = policy->accounts[i].name;
            rb_metric_begin(view, out, "accstatz", names[n], "gauge", i == 0);
            rb_metric_label(out, "account", name, false);
            rb_metric_label(out, "account_id", name, false);
            rb_metric_label(out, "account_name", name, false);
            rb_out_printf(out, "} %llu\n", (unsigned long long)account_value(&sums[i], n));
        }
    }
    free(sums);
}

static void add_healthz(const struct rb_monitor_view *view, struct rb_out *out)
{
    bool ok = rb_doc_health_check(view, &(const struct rb_doc_options){ 0 });
    add_server_sample(view, out, "healthz", "status", "gauge", ok ? 0 : 1);
    rb_out_puts(out, "# HELP gnatsd_healthz_status_value status\n"
                     "# TYPE gnatsd_healthz_status_value gauge\ngnatsd_healthz_status_value{");
    rb_metric_label(out, "server_id", rb_slice_text(view->server_id), true);
    rb_metric_label(out, "value", rb_slice_text(ok ? "ok" : "error"), false);
    rb_out_printf(out, "} %d\n", ok);
}

/* 2. Metrics of ringbus */

#define OF(field) offsetof(struct rb_monitor_shard, field)

static const struct rb_metric_field shard_families[] = {
    { "ringbus_connections", "gauge", NULL, "Open client connections.", OF(conns) },
    { "ringbus_connections_accepted_total", "counter", NULL, "Client connections accepted.",
      OF(conns_total) },
    { "ringbus_subscriptions", "gauge", NULL, "Subscriptions of clients.", OF(subs) },
    { "ringbus_received_messages_total", "counter", NULL, "Messages received from clients.",
      OF(in_msgs) },
    { "ringbus_received_bytes_total", "counter", "bytes",
      "Bytes of headers and payload received from clients.", OF(in_bytes) },
    { "ringbus_sent_messages_total", "counter", NULL, "Messages sent to clients.", OF(out_msgs) },
    { "ringbus_sent_bytes_total", "counter", "bytes",
      "Bytes of headers and payload sent to clients.", OF(out_bytes) },
    { "ringbus_slow_consumers_total", "counter", NULL,
      "Connections closed because they did not take their messages.", OF(slow_consumers) },
    { "ringbus_stale_connections_total", "counter", NULL,
      "Connections closed because they did not answer PING.", OF(stale_conns) },
    { "ringbus_stalled_clients_total", "counter", NULL,
      "Times that a client waited for a receiver, or for its stream's disk.", OF(stalled) },
    { "ringbus_queue_dropped_messages_total", "counter", NULL,
      "Messages that no member of their queue group could take.", OF(queue_dropped) },
    { "ringbus_mail_dropped_messages_total", "counter", NULL,
      "Messages dropped between shards because memory was refused.", OF(mail_dropped) },
    { "ringbus_mail_records_total", "counter", NULL,
      "Messages and notices that came from other shards.", OF(mail_records) },
    { "ringbus_mail_wakeups_total", "counter", NULL,
      "Times that a shard woke another one for its mail.", OF(mail_wakeups) },
    { "ringbus_mapping_dropped_messages_total", "counter", NULL,
      "Messages dropped by the remainder of a subject mapping.", OF(mapping_dropped) },
    { "ringbus_responses_dropped_total", "counter", NULL,
      "Answers to service imports that nobody awaited any more.", OF(responses_dropped) },
    { "ringbus_auth_failures_total", "counter", NULL, "Connections refused by authentication.",
      OF(auth_failed) },
    { "ringbus_tls_failures_total", "counter", NULL, "TLS handshakes that failed.",
      OF(tls_failed) },
    { "ringbus_slow_routes_total", "counter", NULL,
      "Times that another server did not take what it was sent.", OF(slow_routes) },
    { "ringbus_stale_routes_total", "counter", NULL,
      "Routes closed because the other server did not answer PING.", OF(stale_routes) },
    { "ringbus_slow_leafs_total", "counter", NULL,
      "Times that a leaf node did not take what it was sent.", OF(slow_leafs) },
    { "ringbus_stale_leafs_total", "counter", NULL,
      "Leaf node connections closed because the other side did not answer PING.", OF(stale_leafs) },
    { "ringbus_slow_gateways_total", "counter", NULL,
      "Times that another cluster did not take what it was sent.", OF(slow_gateways) },
    { "ringbus_stale_gateways_total", "counter", NULL,
      "Gateway connections closed because the other side did not answer PING.",
      OF(stale_gateways) },
    { "ringbus_broken_frames_total", "counter", NULL,
      "Frames of other servers that failed their check; each ended its connection.",
      OF(broken_frames) },
    { "ringbus_memory_used_bytes", "gauge", "bytes",
      "Bytes counted against the memory budget, without caches.", OF(memory_used_bytes) },
    { "ringbus_memory_limit_bytes", "gauge", "bytes",
      "What a shard has of the memory budget, and an equal part of the rest; 0: no limit.",
      OF(memory_limit_bytes) },
};

static const struct rb_metric_field jetstream_families[] = {
    { "ringbus_jetstream_published_messages_total", "counter", NULL,
      "Messages taken by streams, acknowledged or not.", OF(js_publishes) },
    { "ringbus_jetstream_refused_messages_total", "counter", NULL, "Messages that streams refused.",
      OF(js_refused) },
    { "ringbus_jetstream_delivered_messages_total", "counter", NULL,
      "Messages that consumers delivered.", OF(js_delivered) },
    { "ringbus_jetstream_staged_messages_total", "counter", NULL,
      "Large messages that were written only to their stream's files, not to the log.",
      OF(js_staged) },
    { "ringbus_jetstream_redelivered_messages_total", "counter", NULL,
      "Messages that consumers delivered again.", OF(js_redelivered) },
    { "ringbus_jetstream_acks_total", "counter", NULL, "Acknowledgements that consumers took.",
      OF(js_consumer_acks) },
    { "ringbus_jetstream_log_batches_total", "counter", NULL,
      "Writes of the log; records by batches is the size of a batch.", OF(log_batches) },
    { "ringbus_jetstream_log_records_total", "counter", NULL, "Records written to the log.",
      OF(log_records) },
    { "ringbus_jetstream_log_bytes_total", "counter", "bytes",
      "Bytes written to the log, with their padding.", OF(log_bytes) },
    { "ringbus_jetstream_log_carried_total", "counter", NULL,
      "States written again so that a file of the log could be reused.", OF(log_carried) },
    { "ringbus_jetstream_log_files", "gauge", NULL, "Files of the log.", OF(log_files) },
    { "ringbus_jetstream_index_bytes", "gauge", "bytes", "Indexes of streams in memory.",
      OF(index_bytes) },
    { "ringbus_jetstream_index_limit_bytes", "gauge", "bytes",
      "What indexes of streams may have of the memory; what is on disk leaves beyond that.",
      OF(index_limit_bytes) },
    { "ringbus_jetstream_index_loads_total", "counter", NULL,
      "Pages of indexes (64 KiB) that were read again because they had left memory.",
      OF(index_loads) },
    { "ringbus_jetstream_cache_bytes", "gauge", "bytes", "Messages of file streams in memory.",
      OF(cache_bytes) },
    { "ringbus_jetstream_read_bytes_total", "counter", "bytes", "Messages read from the disk.",
      OF(load_bytes) },
};

static void add_shard_families(const struct rb_monitor_shard *shards, uint32_t shard_count,
                               const struct rb_metric_field *families, size_t count,
                               struct rb_out *out)
{
    for (const struct rb_metric_field *family = families; family < families + count; family++) {
        rb_metric_family(out, family->name, family->type, family->unit, family->help);
        for (uint32_t i = 0; i < shard_count; i++) {
            rb_out_printf(out, "%s{shard=\"%u\"} %llu\n", family->name, i,
                          rb_metric_value(family, &shards[i]));
        }
    }
}

static const struct rb_metric_field port_families[] = {
    { "ringbus_port_received_frames_total", "counter", NULL, "Frames taken from the DPDK port.",
      OF(port.frames_in) },
    { "ringbus_port_sent_frames_total", "counter", NULL, "Frames given to the DPDK port.",
      OF(port.frames_out) },
    { "ringbus_port_handed_frames_total", "counter", NULL,
      "Received frames that were handed to the shard of their connection.",
      OF(port.frames_handed) },
    { "ringbus_port_dropped_frames_total", "counter", NULL,
      "Frames dropped by the DPDK port or for want of memory.", OF(port.frames_dropped) },
    { "ringbus_port_received_bytes_total", "counter", "bytes", "Bytes of received frames.",
      OF(port.bytes_in) },
    { "ringbus_port_sent_bytes_total", "counter", "bytes", "Bytes of sent frames.",
      OF(port.bytes_out) },
    { "ringbus_port_polls_total", "counter", NULL, "Looks at the DPDK port.", OF(port.polls) },
    { "ringbus_port_empty_polls_total", "counter", NULL, "Looks that found no frame.",
      OF(port.polls_empty) },
    { "ringbus_port_retransmits_total", "counter", NULL, "TCP segments sent again.",
      OF(port.retransmits) },
    { "ringbus_port_syn_cookies_total", "counter", NULL,
      "Handshakes answered with a cookie, because too many were half open.", OF(port.syn_cookies) },
    { "ringbus_port_links_up", "gauge", NULL, "Cards of the DPDK port that have a link.",
      OF(port.links_up) },
    { "ringbus_port_link_losses_total", "counter", NULL, "Times that a card has lost its link.",
      OF(port.link_losses) },
    { "ringbus_port_resets_total", "counter", NULL, "Times that a card needed a reset.",
      OF(port.resets) },
    { "ringbus_port_connections", "gauge", NULL, "TCP connections of the DPDK port.",
      OF(port.conns) },
    { "ringbus_port_frame_buffers", "gauge", NULL, "Frame buffers (mbufs) in use.",
      OF(port.mbufs_used) },
    { "ringbus_port_packet_buffers", "gauge", NULL, "Packet buffers (pbufs) of TCP in use.",
      OF(port.pbufs_used) },
    { "ringbus_port_segments", "gauge", NULL, "Pieces of TCP's send buffers and queues in use.",
      OF(port.segments_used) },
};

struct histogram_family {
    const char *name, *unit, *help;
    double scale;               /* of a value in the metric's unit */
    uint32_t low_bit, high_bit; /* buckets end below powers of two from 2^low to 2^high */
    size_t offset;
};

static const struct histogram_family histogram_families[] = {
    { "ringbus_loop_seconds", "seconds", "Work of one turn of a shard, waiting not counted.", 1e-9,
      10, 33, OF(turn_ns) },
    { "ringbus_delivery_seconds", "seconds",
      "From the turn that parsed a message to the one that queued it for a receiver.", 1e-9, 10, 33,
      OF(delivery_ns) },
    { "ringbus_pending_bytes", "bytes", "Bytes waiting for a connection when a send begins.", 1, 4,
      30, OF(pending_bytes) },
    { "jetstream_write_seconds", "seconds", "One write of the log.", 1e-9, 12, 35,
      OF(js_write_ns) },
    { "jetstream_batch_records", NULL,
      "Records in one write of the log: what was proposed while others were written.", 1, 1, 17,
      OF(js_batch_records) },
    { "jetstream_commit_seconds", "seconds",
      "From the turn that took a command of a stream until it was durable.", 1e-9, 12, 35,
      OF(js_commit_ns) },
};
#undef OF

/* Buckets only grow while they are read, so each total holds the sums before it. */
static void add_histogram(struct rb_out *out, const struct histogram_family *family, uint32_t shard,
                          const struct rb_histogram *histogram)
{
    char text[40];
    uint64_t total = 0, sum = rb_counter_get(&histogram->sum);
    uint32_t index = 0;
    for (uint32_t bit = family->low_bit; bit <= family->high_bit; bit++) {
        uint64_t bound = (UINT64_C(1) << bit) - 1;
        while (index < RB_HISTOGRAM_BUCKETS && rb_histogram_bound(index) <= bound) {
            total += rb_counter_get(&histogram->bucket[index++]);
        }
        (void)snprintf(text, sizeof(text), "%.9g", (double)bound * family->scale);
        rb_out_printf(out, "%s_bucket{shard=\"%u\",le=\"%s\"} %llu\n", family->name, shard, text,
                      (unsigned long long)total);
    }
    while (index < RB_HISTOGRAM_BUCKETS) {
        total += rb_counter_get(&histogram->bucket[index++]);
    }
    rb_out_printf(out, "%s_bucket{shard=\"%u\",le=\"+Inf\"} %llu\n", family->name, shard,
                  (unsigned long long)total);
    rb_out_printf(out, "%s_sum{shard=\"%u\"} %s\n", family->name, shard,
                  rb_float_text((double)sum * family->scale, text));
    rb_out_printf(out, "%s_count{shard=\"%u\"} %llu\n", family->name, shard,
                  (unsigned long long)total);
}

static void add_histograms(const struct rb_monitor_view *view, struct rb_out *out)
{
    for (size_t f = 0; f < COUNT(histogram_families); f++) {
        const struct histogram_family *family = &histogram_families[f];
        bool begun = false;
        for (uint32_t i = 0; i < view->shard_count; i++) {
            const struct rb_histogram *histogram;
            memcpy(&histogram, (const char *)&view->shards[i] + family->offset, sizeof(histogram));
            if (histogram == NULL) {
                continue;
            }
            if (!begun) {
                rb_metric_family(out, family->name, "histogram", family->unit, family->help);
                begun = true;
            }
            add_histogram(out, family, i, histogram);
        }
    }
}

static void add_process(const struct rb_monitor_view *view, struct rb_out *out)
{
    char text[40];
    rb_metric_family(out, "ringbus_build_info", "gauge", NULL, "Versions; the value is 1.");
    rb_out_puts(out, "ringbus_build_info{");
    rb_metric_label(out, "version", rb_slice_text(view->ringbus_version), true);
    rb_metric_label(out, "nats_version", rb_slice_text(view->version), false);
    rb_metric_label(out, "server_id", rb_slice_text(view->server_id), false);
    rb_metric_label(out, "server_name", rb_slice_text(view->server_name), false);
    rb_out_puts(out, "} 1\n");
    rb_metric_family(out, "ringbus_start_time_seconds", "gauge", "seconds",
                     "When the server started, since 1970.");
    rb_out_printf(out, "ringbus_start_time_seconds %s\n",
                  rb_float_text((double)(view->start_wall_ns / 1000000) / 1000, text));
    rb_metric_family(out, "ringbus_resident_memory_bytes", "gauge", "bytes",
                     "Resident memory of the process.");
    rb_out_printf(out, "ringbus_resident_memory_bytes %llu\n", (unsigned long long)view->rss_bytes);
    rb_metric_family(out, "ringbus_cpu_ratio", "gauge", "ratio",
                     "CPU use of the process since the reading before; 1 is one core.");
    rb_out_printf(out, "ringbus_cpu_ratio %s\n", rb_float_text(view->cpu_percent / 100, text));
    if (view->http_requests != NULL) {
        rb_metric_family(out, "ringbus_monitor_requests_total", "counter", NULL,
                         "Requests of monitoring pages.");
        for (uint32_t i = 0; i < RB_PAGE_COUNTED; i++) {
            rb_out_printf(out, "ringbus_monitor_requests_total{path=\"%s\"} %llu\n",
                          rb_page_path((enum rb_monitor_page)i),
                          (unsigned long long)view->http_requests[i]);
        }
    }
}

void rb_page_metrics(const struct rb_monitor_view *view, struct rb_out *out)
{
    add_page(view, out, "varz", RB_DOC_VARZ);
    add_page(view, out, "subsz", RB_DOC_SUBSZ);
    add_page(view, out, "routez", RB_DOC_ROUTEZ);
    add_connz(view, out);
    add_accstatz(view, out);
    add_server_sample(view, out, "leafz", "conn_nodes_total", "gauge",
                      view->report == NULL ? 0 : view->report->leaf_count);
    rb_metrics_links(view, out);
    add_healthz(view, out);
    add_shard_families(view->shards, view->shard_count, shard_families, COUNT(shard_families), out);
    rb_metrics_balance(view, out);
    rb_metrics_throttles(view, out);
    rb_metrics_bucket(view, out);
    if (view->jetstream.enabled) {
        add_shard_families(view->shards, view->shard_count, jetstream_families,
                           COUNT(jetstream_families), out);
    }
    rb_metrics_replicas(view, out);
    rb_metrics_findings(view, out);
    rb_metrics_routes(view, out);
    if (view->shard_count > 0 && view->shards[0].has_port) {
        add_shard_families(view->shards, view->shard_count, port_families, COUNT(port_families),
                           out);
    }
    add_histograms(view, out);
    add_process(view, out);
    rb_metrics_js(view, out); /* last, because it takes the room that is left */
}
