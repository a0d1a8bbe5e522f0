/* dashboard_js.c - JetStream at a glance, for /dashboardz: sums, the meta group, the largest streams, the consumers that
 * have the most to deliver, and what stands still and why. */
#include "server/monitor/dashboard_inside.h"

#define SHOWN 20u

/* What a table shows of the report. */
struct row {
    struct rb_report_js_item place;
    bool stuck;
    uint64_t amount;
};

struct table {
    struct row rows[SHOWN];
    uint32_t count;
};

struct js_glance {
    const struct rb_monitor_view *view;
    struct table streams, consumers;
    /* Sums over what this server leads, also over what no table shows. */
    uint64_t led_streams, led_consumers, led_messages, pending, ack_pending, stalled;
    uint64_t unserved; /* streams that it lists and nobody leads, which those sums lack */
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

static struct rb_slice reason(const struct rb_monitor_view *view,
                              const struct rb_report_js_item *place, struct rb_fault *fault)
{
    const struct rb_slice own = place->consumer != NULL      ? place->consumer->why
                                : place->stream->why.len > 0 ? place->stream->why
                                                             : place->stream->behind;
    rb_fault_of(view, place, fault);
    return own.len > 0 ? own : rb_slice_text(fault->cause);
}

static void look_at(void *ctx, const struct rb_report_js_item *place)
{
    struct js_glance *glance = ctx;
    const struct rb_report_stream *stream = place->stream;
    struct rb_fault fault;
    offer(&glance->streams, (struct row){ *place,
                                          reason(glance->view, place, &fault).len > 0 ||
                                              rb_report_lacks_server(stream),
                                          stream->bytes });
    if (!stream->leads) { /* only the leader knows what a consumer has to deliver */
        glance->unserved += rb_dashboard_lists(glance->view, stream);
        return;
    }
    glance->led_streams++;
    glance->led_consumers += stream->consumer_count;
    glance->led_messages += stream->messages;
    for (uint32_t i = 0; i < stream->listed_count; i++) {
        const struct rb_report_consumer *one = &stream->consumers[i];
        struct row row = { *place, false, one->pending };
        row.place.consumer = one;
        if (!one->direct && one->pending + one->ack_pending > 0) {
            row.stuck = reason(glance->view, &row.place, &fault).len > 0;
            offer(&glance->consumers, row);
            glance->pending += one->pending;
            glance->ack_pending += one->ack_pending;
            glance->stalled += one->why.len > 0;
        }
    }
}

void rb_dashboard_replicas(const struct rb_report_stream *stream, struct rb_out *json)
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
            rb_json_set_figure(json, "lag", !replica->unconfirmed, replica->lag);
        }
        rb_json_object_end(json);
    }
    rb_json_array_end(json);
}

static void add_row(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                    struct rb_out *json)
{
    struct rb_fault fault;
    rb_json_object(json);
    rb_json_set_string(json, "account", place->account);
    rb_json_set_string(json, "stream", place->stream->name);
    if (place->consumer == NULL) {
        const bool known = place->stream->served;
        rb_json_set_figure(json, "messages", known, place->stream->messages);
        rb_json_set_figure(json, "bytes", known, place->stream->bytes);
        rb_json_set_figure(json, "consumers", known, place->stream->consumer_count);
        rb_json_set_string(json, "leader", place->stream->leader);
        rb_dashboard_replicas(place->stream, json);
    } else {
        rb_json_set_string(json, "name", place->consumer->name);
        rb_json_set_uint(json, "pending", place->consumer->pending);
        rb_json_set_uint(json, "ack_pending", place->consumer->ack_pending);
        rb_json_set_int(json, "delivered_ago_ns", place->consumer->delivered_ago_ns);
    }
    rb_json_opt_string(json, "why", reason(view, place, &fault));
    rb_json_object_end(json);
}

static void add_table_rows(const struct rb_monitor_view *view, const struct table *table,
                           const char *key, struct rb_out *json)
{
    rb_json_set_array(json, key);
    for (uint32_t i = 0; i < table->count; i++) {
        add_row(view, &table->rows[i].place, json);
    }
    rb_json_array_end(json);
}

/* Every server lists the other members here; in nats-server's documents only the leader does. */
static void add_meta_view(const struct rb_jetstream_meta *meta, struct rb_out *json)
{
    if (meta->cluster == NULL) {
        return;
    }
    rb_json_set_object(json, "meta");
    rb_json_opt_text(json, "leader", meta->leader);
    rb_json_set_uint(json, "lag", meta->lag);
    rb_json_opt_uint(json, "incomplete_groups", meta->incomplete_groups);
    rb_doc_js_members(meta, json);
    rb_json_set_object(json, "leader_moves");
    for (uint32_t i = 0; i < RB_JETSTREAM_LEAD_REASONS; i++) {
        rb_json_opt_uint(json, meta->lead_moves[i].reason, meta->lead_moves[i].count);
    }
    rb_json_object_end(json);
    rb_json_object_end(json);
}

void rb_dashboard_glance(const struct rb_monitor_view *view, bool tables, struct rb_out *json)
{
    const struct rb_jetstream_totals *js = &view->jetstream;
    struct js_glance glance = { .view = view };
    if (!js->enabled || view->report == NULL) {
        return;
    }
    rb_report_each_stream(view->report, look_at, &glance);
    rb_json_set_object(json, "jetstream");
    rb_json_set_uint(json, "streams", js->streams);
    rb_json_set_uint(json, "consumers", js->consumers);
    rb_json_set_uint(json, "messages", js->messages);
    rb_json_set_uint(json, "storage", js->storage);
    rb_json_set_int(json, "max_storage", js->max_storage);
    rb_json_set_uint(json, "memory", js->memory);
    rb_json_set_uint(json, "pending", glance.pending);
    rb_json_set_uint(json, "ack_pending", glance.ack_pending);
    rb_json_set_uint(json, "stalled", glance.stalled);
    rb_json_set_uint(json, "led_streams", glance.led_streams);
    rb_json_set_uint(json, "led_consumers", glance.led_consumers);
    rb_json_set_uint(json, "led_messages", glance.led_messages);
    rb_json_set_uint(json, "unserved_streams", glance.unserved);
    rb_json_opt_string(json, "failure",
                       view->report->js_failure.len == 0 && rb_view_disk_full(view)
                           ? RB_S("no space left on the disk")
                           : view->report->js_failure);
    add_meta_view(&js->meta, json);
    if (tables) {
        add_table_rows(view, &glance.streams, "largest", json);
        add_table_rows(view, &glance.consumers, "waiting", json);
    }
    rb_json_object_end(json);
}
