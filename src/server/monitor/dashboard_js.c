/* dashboard_js.c - JetStream at a glance, for /dashboardz: the largest streams, the consumers that have the most
 * to deliver, and what stands still and why. */
#include "server/monitor/docs.h"

#define SHOWN 20u

/* What a table shows of the report. */
struct row {
    const struct rb_report_js_account *account;
    const struct rb_report_stream *stream;
    const struct rb_report_consumer *consumer; /* NULL: the row is about the stream */
    bool stuck;
    uint64_t amount;
};

struct table {
    struct row rows[SHOWN];
    uint32_t count;
};

/* Sums over the consumers that this server leads, also those that no table shows. */
struct backlog {
    uint64_t pending, ack_pending, stalled;
};

static bool is_above(const struct row *a, const struct row *b)
{
    return a->stuck != b->stuck ? a->stuck : a->amount > b->amount;
}

/* Keeps the SHOWN highest rows, in order. */
static void offer(struct table *table, struct row row)
{
    uint32_t at = table->count;
    if (at == SHOWN && !is_above(&row, &table->rows[SHOWN - 1])) {
        return;
    }
    at = at == SHOWN ? SHOWN - 1 : table->count++;
    for (; at > 0 && is_above(&row, &table->rows[at - 1]); at--) {
        table->rows[at] = table->rows[at - 1];
    }
    table->rows[at] = row;
}

static struct rb_slice reason(const struct row *row)
{
    return row->consumer != NULL      ? row->consumer->why
           : row->stream->why.len > 0 ? row->stream->why
                                      : row->stream->behind;
}

static bool has_offline_replica(const struct rb_report_stream *stream)
{
    for (uint32_t i = 0; i < stream->replica_count; i++) {
        if (stream->replicas[i].offline) {
            return true;
        }
    }
    return false;
}

static void fill(const struct rb_report *report, struct table *streams, struct table *consumers,
                 struct backlog *backlog)
{
    for (uint32_t i = 0; i < report->js_account_count; i++) {
        const struct rb_report_js_account *account = &report->js_accounts[i];
        for (uint32_t k = 0; k < account->listed_count; k++) {
            const struct rb_report_stream *stream = &account->streams[k];
            struct row row = { account, stream, NULL, false, stream->bytes };
            row.stuck = reason(&row).len > 0 || has_offline_replica(stream);
            offer(streams, row);
            for (uint32_t n = 0; n < stream->listed_count; n++) {
                const struct rb_report_consumer *one = &stream->consumers[n];
                row = (struct row){ account, stream, one, one->why.len > 0, one->pending };
                /* only the leader knows what a consumer has to deliver */
                if (stream->leads && !one->direct && one->pending + one->ack_pending > 0) {
                    offer(consumers, row);
                    backlog->pending += one->pending;
                    backlog->ack_pending += one->ack_pending;
                    backlog->stalled += row.stuck;
                }
            }
        }
    }
}

static void add_replicas(const struct rb_report_stream *stream, struct rb_out *json)
{
    if (stream->replica_count == 0) {
        return;
    }
    rb_json_set_array(json, "replicas");
    for (uint32_t i = 0; i < stream->replica_count; i++) {
        const struct rb_report_replica *replica = &stream->replicas[i];
        rb_json_object(json);
        rb_json_set_string(json, "name", replica->server);
        rb_json_opt_bool(json, "offline", replica->offline);
        if (stream->leads) {
            rb_json_set_bool(json, "current", replica->current);
            rb_json_set_uint(json, "lag", replica->lag);
        }
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

static void add_row(const struct row *row, struct rb_out *json)
{
    rb_json_object(json);
    rb_json_set_string(json, "account", row->account->name);
    rb_json_set_string(json, "stream", row->stream->name);
    if (row->consumer == NULL) {
        rb_json_set_uint(json, "messages", row->stream->messages);
        rb_json_set_uint(json, "bytes", row->stream->bytes);
        rb_json_set_uint(json, "consumers", row->stream->consumer_count);
        rb_json_set_string(json, "leader", row->stream->leader);
        add_replicas(row->stream, json);
    } else {
        rb_json_set_string(json, "name", row->consumer->name);
        rb_json_set_uint(json, "pending", row->consumer->pending);
        rb_json_set_uint(json, "ack_pending", row->consumer->ack_pending);
        rb_json_set_int(json, "delivered_ago_ns", row->consumer->delivered_ago_ns);
    }
    rb_json_opt_string(json, "why", reason(row));
    rb_json_object_end(json);
}

static void add_table(const struct table *table, const char *key, struct rb_out *json)
{
    rb_json_set_array(json, key);
    for (uint32_t i = 0; i < table->count; i++) {
        add_row(&table->rows[i], json);
    }
    rb_json_array_end(json);
}

/* Every server lists the other members here; in nats-server's documents only the leader does. */
static void add_meta(const struct rb_jetstream_meta *meta, struct rb_out *json)
{
    if (meta->cluster == NULL) {
        return;
    }
    rb_json_set_object(json, "meta");
    rb_json_opt_text(json, "leader", meta->leader);
    rb_json_set_uint(json, "lag", meta->lag);
    rb_json_opt_uint(json, "incomplete_groups", meta->incomplete_groups);
    rb_doc_js_members(meta, json);
    rb_json_object_end(json);
}

void rb_doc_js_glance(const struct rb_monitor_view *view, struct rb_out *json)
{
    const struct rb_jetstream_totals *js = &view->jetstream;
    struct table streams = { .count = 0 }, consumers = { .count = 0 };
    struct backlog backlog = { 0 };
    if (!js->enabled || view->report == NULL) {
        return;
    }
    fill(view->report, &streams, &consumers, &backlog);
    rb_json_set_object(json, "jetstream");
    rb_json_set_uint(json, "streams", js->streams);
    rb_json_set_uint(json, "consumers", js->consumers);
    rb_json_set_uint(json, "messages", js->messages);
    rb_json_set_uint(json, "storage", js->storage);
    rb_json_set_int(json, "max_storage", js->max_storage);
    rb_json_set_uint(json, "memory", js->memory);
    rb_json_set_uint(json, "pending", backlog.pending);
    rb_json_set_uint(json, "ack_pending", backlog.ack_pending);
    rb_json_set_uint(json, "stalled", backlog.stalled);
    rb_json_opt_string(json, "failure", view->report->js_failure);
    add_meta(&js->meta, json);
    add_table(&streams, "largest", json);
    add_table(&consumers, "waiting", json);
    rb_json_object_end(json);
}
