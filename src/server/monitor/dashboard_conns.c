/* dashboard_conns.c - the tables of connections in /dashboardz, and the view of one with its subscriptions. */
#include <stdio.h>

#include "server/monitor/dashboard_inside.h"

#define BEHIND_BYTES 65536 /* with more pending, a connection is slow */
#define SLOW_SHOWN 16
#define HELD_SHOWN 16
#define LEAFS_SHOWN 25
#define PART_BYTES 256 /* of row->text */

/* Rows */

static const char *protocol_of(uint32_t type)
{
    return (type & RB_TYPE_LEAF) != 0 ? "leaf node" : rb_client_type_name(type);
}

static union rb_table_item conn_at(const struct rb_report *report, uint32_t index)
{
    return (union rb_table_item){ .conn = rb_report_conn_at(report, index),
                                  .leaf = index < report->conn_count
                                              ? NULL
                                              : &report->leafs[index - report->conn_count] };
}

static void fill_conn(const struct rb_monitor_view *view, const union rb_table_item *item,
                      struct rb_row *row)
{
    const struct rb_report_conn *conn = item->conn;
    const struct rb_slice name = item->leaf != NULL      ? item->leaf->name
                                 : conn->mqtt_id.len > 0 ? conn->mqtt_id
                                                         : conn->name;
    char *const address = row->text, *const client = address + PART_BYTES,
                *const number = client + PART_BYTES, *const limit = number + PART_BYTES;
    const uint64_t end_ns = conn->stop_wall_ns != 0 ? conn->stop_wall_ns : view->now_wall_ns;
    _Static_assert(RB_ADDR_TEXT_MAX <= PART_BYTES && 4 * PART_BYTES <= sizeof(row->text),
                   "the parts fit");
    (void)snprintf(client, PART_BYTES, "%.*s%s%.*s", RB_S_ARG(conn->lang),
                   conn->version.len > 0 ? " " : "", RB_S_ARG(conn->version));
    (void)snprintf(number, PART_BYTES, "cid %llu", (unsigned long long)conn->cid);
    (void)snprintf(limit, PART_BYTES, "%s %llu of the %s",
                   rb_rate_name(rb_limit_unit(conn->throttle.limit)),
                   (unsigned long long)conn->throttle.rate, rb_limit_scope(conn->throttle.limit));
    rb_row_text(row, "name",
                name.len > 0         ? name
                : conn->user.len > 0 ? conn->user
                                     : rb_slice_text(number));
    rb_row_text(row, "server", rb_slice_text(view->server_name));
    rb_row_text(row, "account", conn->account_name);
    rb_row_text(row, "label", conn->name_tag.len > 0 ? conn->name_tag : conn->account_name);
    rb_row_text(row, "user", conn->user);
    rb_row_text(
        row, "address",
        rb_slice_text(conn->peer.family != 0 ? rb_addr_format(&conn->peer, address) : NULL));
    rb_row_text(row, "protocol", rb_slice_text(protocol_of(conn->type)));
    rb_row_text(row, "role",
                rb_slice_text(item->leaf == NULL  ? NULL
                              : item->leaf->spoke ? "hub"
                                                  : "spoke"));
    rb_row_text(row, "client", rb_slice_text(client));
    rb_row_text(row, "tls", rb_slice_text(conn->tls_version));
    rb_row_text(row, "cipher", rb_slice_text(conn->tls_cipher));
    rb_row_text(row, "closed", rb_slice_text(conn->stop_wall_ns != 0 ? conn->reason : NULL));
    rb_row_text(row, "held_by", rb_slice_text(conn->throttle.held ? limit : NULL));
    rb_row_number(row, "cid", conn->cid);
    rb_row_number(row, "subscriptions", conn->sub_count);
    rb_row_number(row, "pending", conn->pending_bytes);
    rb_row_number(row, "in_msgs", conn->in_msgs);
    rb_row_number(row, "out_msgs", conn->out_msgs);
    rb_row_number(row, "in_bytes", conn->in_bytes);
    rb_row_number(row, "out_bytes", conn->out_bytes);
    rb_row_number(row, "rtt_ns", conn->rtt_ns);
    rb_row_number(row, "held_ns", conn->throttle.held_ns);
    rb_row_number(row, "held_total_ns", conn->throttle.total_ns);
    rb_row_number(row, "start_ms", conn->start_wall_ns / 1000000);
    rb_row_number(row, "end_ms", end_ns / 1000000);
    rb_row_number(row, "active_ms", conn->last_wall_ns / 1000000);
    rb_row_identify(row, rb_slice_text(view->server_id));
    rb_row_identify(row, rb_slice_text(number));
}

static void fill_sub(const struct rb_monitor_view *view, const union rb_table_item *item,
                     struct rb_row *row)
{
    rb_row_text(row, "subject", item->sub->subject);
    rb_row_text(row, "queue", item->sub->queue);
    rb_row_number(row, "msgs", item->sub->msgs);
    rb_row_identify(row, item->sub->sid);
}

/* Views */

bool rb_dashboard_connections(const struct rb_dashboard *page)
{
    const struct rb_report *report = page->view->report;
    struct rb_table table = { page->view, page->options, fill_conn };
    for (uint32_t i = 0; i < rb_report_conn_count(report); i++) {
        rb_table_offer(&table, conn_at(report, i));
    }
    return rb_table_finish(&table, "table", page->json, page->error);
}

bool rb_dashboard_connection(const struct rb_dashboard *page)
{
    const struct rb_report *report = page->view->report;
    struct rb_table table = { page->view, page->options, fill_sub };
    uint32_t at = 0;
    while (at < rb_report_conn_count(report) &&
           rb_report_conn_at(report, at)->cid != page->options->cid) {
        at++;
    }
    if (at == rb_report_conn_count(report)) {
        return true;
    }
    const struct rb_report_conn *conn = rb_report_conn_at(report, at);
    rb_json_key(page->json, "connection");
    rb_row_write(page->view, fill_conn, conn_at(report, at), page->json);
    for (uint32_t i = 0; conn->subs != NULL && i < conn->sub_count; i++) {
        rb_table_offer(&table, (union rb_table_item){ .sub = &conn->subs[i] });
    }
    return rb_table_finish(&table, "table", page->json, page->error);
}

static bool is_slow(const struct rb_report_conn *conn)
{
    return conn->stop_wall_ns == 0
               ? conn->pending_bytes > BEHIND_BYTES
               : rb_slice_starts(rb_slice_text(conn->reason), RB_S("Slow Consumer"));
}

bool rb_dashboard_slow_and_leafs(const struct rb_dashboard *page)
{
    static const struct rb_doc_options latest = { .column = "end_ms",
                                                  .descending = true,
                                                  .limit = SLOW_SHOWN };
    static const struct rb_doc_options busiest = { .column = "in_msgs",
                                                   .descending = true,
                                                   .limit = LEAFS_SHOWN };
    const struct rb_report *report = page->view->report;
    struct rb_table slow = { page->view, &latest, fill_conn },
                    leafs = { page->view, &busiest, fill_conn };
    for (uint32_t i = 0; i < rb_report_conn_count(report); i++) {
        if (is_slow(rb_report_conn_at(report, i))) {
            rb_table_offer(&slow, conn_at(report, i));
        }
    }
    if (!rb_table_finish(&slow, "slow", page->json, page->error)) {
        return false;
    }
    for (uint32_t i = 0; i < report->leaf_count; i++) {
        rb_table_offer(&leafs, conn_at(report, report->conn_count + i));
    }
    return rb_table_finish(&leafs, "leafs", page->json, page->error);
}

bool rb_dashboard_throttled(const struct rb_dashboard *page)
{
    static const struct rb_doc_options longest = { .column = "held_ns",
                                                   .descending = true,
                                                   .limit = HELD_SHOWN };
    const struct rb_report *const report = page->view->report;
    struct rb_table table = { page->view, &longest, fill_conn };
    for (uint32_t i = 0; i < rb_report_conn_count(report); i++) {
        if (rb_report_conn_at(report, i)->throttle.held) {
            rb_table_offer(&table, conn_at(report, i));
        }
    }
    return rb_table_finish(&table, "throttled", page->json, page->error);
}
