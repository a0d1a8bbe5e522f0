/* dashboard_streams.c - the tables of streams and consumers in /dashboardz, and the views of one of them.
 *
 * One server lists a stream and its consumers, so that the parts of a cluster add up: the leader, and without one the first
 * replica that is online.
 */
#include "server/monitor/dashboard_inside.h"

bool rb_dashboard_lists(const struct rb_monitor_view *view, const struct rb_report_stream *stream)
{
    const struct rb_report_replica *first = NULL;
    bool has_leader = false;
    for (uint32_t i = 0; i < stream->replica_count; i++) {
        const struct rb_report_replica *replica = &stream->replicas[i];
        has_leader |= !replica->offline && rb_slice_equal(replica->server, stream->leader);
        first = first == NULL && !replica->offline ? replica : first;
    }
    return stream->leads || stream->absent || stream->offline ||
           (!has_leader && first != NULL &&
            rb_slice_equal(first->server, rb_slice_text(view->server_name)));
}

/* Rows */

static void add_place(const struct rb_monitor_view *view, const struct rb_report_js_item *place,
                      struct rb_row *row)
{
    rb_row_text(row, "account", place->account);
    rb_row_text(row, "label", place->label.len > 0 ? place->label : place->account);
    rb_row_text(row, "leader", place->stream->leader);
    rb_row_identify(row, place->account);
    rb_row_identify(row, place->stream->name);
    (place->consumer != NULL ? rb_fault_of : rb_fault_around)(view, place, &row->fault);
    rb_row_text(row, "fault", rb_slice_text(row->fault.cause));
}

/* "n1, n2 (down), n3"; what does not fit is left out. */
static struct rb_slice name_replicas(const struct rb_report_stream *stream, struct rb_row *row)
{
    struct rb_out text = rb_out_over(row->text, sizeof(row->text));
    for (uint32_t i = 0; i < stream->replica_count; i++) {
        const struct rb_report_replica *replica = &stream->replicas[i];
        rb_out_printf(&text, "%s%.*s%s", i > 0 ? ", " : "", RB_S_ARG(replica->server),
                      replica->offline ? " (down)"
                      : replica->late  ? " (behind)"
                                       : "");
    }
    return rb_slice_of(row->text, text.len);
}

static void fill_stream(const struct rb_monitor_view *view, const union rb_table_item *item,
                        struct rb_row *row)
{
    const struct rb_report_stream *stream = item->place.stream;
    const bool known = stream->served;
    rb_row_text(row, "name", stream->name);
    add_place(view, &item->place, row);
    if (stream->offline) { /* other replicas may be served, and have a row of their own */
        rb_row_identify(row, rb_slice_text(view->server_name));
    }
    rb_row_text(row, "replicas", name_replicas(stream, row));
    rb_row_text(row, "storage", stream->in_memory ? RB_S("memory") : RB_S("file"));
    rb_row_figure(row, "messages", known, stream->messages);
    rb_row_figure(row, "bytes", known, stream->bytes);
    rb_row_figure(row, "local_bytes", known,
                  stream->uses_bucket ? stream->local_bytes : stream->bytes);
    rb_row_figure(row, "remote_bytes", known, stream->remote_bytes);
    rb_row_figure(row, "upload_lag", known, stream->upload_lag_messages);
    rb_row_figure(row, "consumers", known, stream->consumer_count);
    rb_row_figure(row, "max_consumers", stream->max_consumers > 0, (uint64_t)stream->max_consumers);
    rb_row_figure(row, "last_seq", known, stream->last_seq);
    rb_row_figure(row, "delivered", known, rb_report_deliveries(stream));
    row->subjects = stream->subjects;
}

static void fill_consumer(const struct rb_monitor_view *view, const union rb_table_item *item,
                          struct rb_row *row)
{
    const struct rb_report_consumer *consumer = item->place.consumer;
    const bool leads = item->place.stream->leads;
    rb_row_text(row, "name", consumer->name);
    rb_row_text(row, "stream", item->place.stream->name);
    add_place(view, &item->place, row);
    rb_row_identify(row, consumer->name);
    rb_row_figure(row, "pending", leads, consumer->pending);
    rb_row_number(row, "ack_pending", consumer->ack_pending);
    rb_row_number(row, "redelivered", consumer->redelivered);
    rb_row_figure(row, "redeliveries", leads, consumer->health.redelivery_count);
    rb_row_figure(row, "waiting", leads, consumer->waiting);
    rb_row_number(row, "delivered", consumer->delivered_consumer_seq);
    rb_row_number(row, "ack_floor", consumer->floor_consumer_seq);
}

/* Tables */

static void offer_stream(void *table, const struct rb_report_js_item *place)
{
    if (rb_dashboard_lists(((struct rb_table *)table)->view, place->stream)) {
        rb_table_offer(table, (union rb_table_item){ .place = *place });
    }
}

static void offer_consumers(void *table, const struct rb_report_js_item *place)
{
    union rb_table_item item = { .place = *place };
    const uint32_t count = rb_dashboard_lists(((struct rb_table *)table)->view, place->stream)
                               ? place->stream->listed_count
                               : 0;
    for (uint32_t i = 0; i < count; i++) {
        item.place.consumer = &place->stream->consumers[i];
        if (!item.place.consumer->direct) {
            rb_table_offer(table, item);
        }
    }
}

bool rb_dashboard_streams(const struct rb_dashboard *page)
{
    struct rb_table table = { page->view, page->options, fill_stream };
    rb_report_each_stream(page->view->report, offer_stream, &table);
    return rb_table_finish(&table, "table", page->json, page->error);
}

bool rb_dashboard_consumers(const struct rb_dashboard *page)
{
    struct rb_table table = { page->view, page->options, fill_consumer };
    rb_report_each_stream(page->view->report, offer_consumers, &table);
    return rb_table_finish(&table, "table", page->json, page->error);
}

/* One stream, one consumer: each server with a replica says what it has. */

struct stream_search {
    const struct rb_doc_options *options;
    struct rb_report_js_item found;
};

static void keep_named(void *ctx, const struct rb_report_js_item *place)
{
    struct stream_search *search = ctx;
    if (rb_slice_equal(place->account, rb_slice_text(search->options->account)) &&
        rb_slice_equal(place->stream->name, rb_slice_text(search->options->stream))) {
        search->found = *place;
    }
}

/* Its `stream` is NULL if the server has none of that name. */
static struct rb_report_js_item find_stream(const struct rb_dashboard *page)
{
    struct stream_search search = { .options = page->options };
    rb_report_each_stream(page->view->report, keep_named, &search);
    return search.found;
}

/* The object stays open. */
static void begin_detail(const struct rb_dashboard *page, rb_row_fill *fill,
                         const struct rb_report_js_item *place)
{
    rb_json_set_object(page->json, "detail");
    rb_json_set_bool(page->json, "leads", place->stream->leads);
    rb_json_key(page->json, "row");
    rb_row_write(page->view, fill, (union rb_table_item){ .place = *place }, page->json);
    rb_dashboard_replicas(place->stream, page->json);
    rb_trends_write(page->view->trends, place, page->view->now_ns, page->json);
}

bool rb_dashboard_stream(const struct rb_dashboard *page)
{
    const struct rb_report_js_item place = find_stream(page);
    struct rb_table table = { page->view, page->options, fill_consumer };
    if (place.stream == NULL) {
        return true;
    }
    begin_detail(page, fill_stream, &place);
    rb_json_opt_raw(page->json, "config", place.stream->config);
    rb_json_opt_raw(page->json, "state", place.stream->state);
    rb_json_raw(page->json, place.stream->origins);
    rb_json_object_end(page->json);
    offer_consumers(&table, &place);
    return rb_table_finish(&table, "table", page->json, page->error);
}

bool rb_dashboard_consumer(const struct rb_dashboard *page)
{
    struct rb_report_js_item place = find_stream(page);
    for (uint32_t i = 0; place.stream != NULL && i < place.stream->listed_count; i++) {
        place.consumer = &place.stream->consumers[i];
        if (rb_slice_equal(place.consumer->name, rb_slice_text(page->options->consumer))) {
            begin_detail(page, fill_consumer, &place);
            rb_json_set_object(page->json, "info");
            rb_json_raw(page->json, place.consumer->info);
            rb_json_object_end(page->json);
            rb_json_object_end(page->json);
        }
    }
    return true;
}
