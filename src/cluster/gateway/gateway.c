/* gateway.c - one connection to another cluster: the operations that it reads, its timer, its end,
 * and its rules. */
#include "cluster/gateway/gateway_inside.h"

static void check_gateway(const struct rb_link *link)
{
    const struct rb_gateway *gateway = rb_gateway_of(link);
    bool established = gateway->state == RB_GATEWAY_ESTABLISHED && link->state != RB_LINK_ENDED;
    rb_assert(gateway->outbound ? link->conn.client.in_msgs == 0 : link->conn.out_msgs == 0);
    rb_assert(gateway->outbound ||
              (gateway->sub_count == 0 && gateway->state != RB_GATEWAY_LOGGING_IN));
    rb_assert((rb_gateway_slot(gateway)->outbound == gateway) ==
              (established && gateway->outbound));
    rb_assert(!rb_replay_runs(&gateway->link.replay) || (established && !gateway->outbound));
    rb_assert(!gateway->outbound || !established || !rb_gateway_slot(gateway)->sweeping);
}

static void ping_gateway(struct rb_watermark *mark)
{
    rb_gateway_ping(RB_CONTAINER(mark, struct rb_gateway, mark));
}

struct rb_gateway *rb_gateway_init(struct rb_gateways *gateways, struct rb_link *link)
{
    struct rb_gateway *gateway = rb_gateway_of(link);
    struct rb_list *next = &gateways->all;
    while (next->prev != &gateways->all &&
           rb_link_in(next->prev)->conn.client.cid > link->conn.client.cid) {
        next = next->prev; /* logins do not end in the order in which they began */
    }
    rb_list_append(next, &link->conn.link_all);
    gateway->gateways = gateways;
    gateway->mark.ping = ping_gateway;
    return gateway;
}

void rb_gateway_ping(struct rb_gateway *gateway)
{
    gateway->link.conn.client.ping_sent_ns = gateway->link.conn.core->now_ns;
    rb_link_write(&gateway->link, RB_WIRE_PING);
    (void)rb_watermark_pinged(&gateway->mark);
}

void rb_gateway_publish(const struct rb_gateway *gateway)
{
    if (gateway->state == RB_GATEWAY_ESTABLISHED) {
        rb_gateway_table_set_outbound(gateway->gateways->table, gateway->ref, &gateway->about);
    }
}

static void share_counters(struct rb_gateway *gateway)
{
    const struct rb_conn *conn = &gateway->link.conn;
    uint64_t msgs = conn->client.in_msgs + conn->out_msgs,
             bytes = conn->client.in_bytes + conn->out_bytes;
    if (msgs != gateway->counted_msgs) {
        rb_gateway_table_count(gateway->gateways->table, gateway->ref.number, gateway->outbound,
                               msgs - gateway->counted_msgs, bytes - gateway->counted_bytes);
        gateway->counted_msgs = msgs;
        gateway->counted_bytes = bytes;
    }
}

/* Input */

struct rb_account *rb_gateway_account(struct rb_gateway *gateway, const struct rb_route_op *op)
{
    const struct rb_account *last = gateway->last;
    /* A reload may have removed the last account, and its memory may be that of another by now. */
    if (last == NULL || last->policy == NULL || !rb_slice_equal(last->name, op->account)) {
        gateway->last = rb_account_find(gateway->link.conn.core, op->account);
    }
    return gateway->last;
}

/* Handles a message or interest (invariant 1). The only origin is that of messages.c. */
static void take_traffic(struct rb_gateway *gateway, const struct rb_route_op *op)
{
    bool is_msg = op->kind == RB_ROUTE_MSG;
    if (gateway->state != RB_GATEWAY_ESTABLISHED || is_msg == gateway->outbound ||
        op->origin.len > (is_msg ? 1 : 0)) {
        rb_conn_log(&gateway->link.conn, RB_LOG_ERR,
                    "Received unexpected %s from gateway on %s connection",
                    is_msg ? "message" : "interest", gateway->outbound ? "outbound" : "inbound");
        rb_link_refuse(&gateway->link, RB_CLOSE_PROTOCOL, NULL);
    } else if (is_msg) {
        rb_gateway_deliver(gateway, op);
    } else if (op->kind != RB_ROUTE_ACCOUNT) { /* "A+" and "A-" say nothing in interest-only mode */
        rb_gateway_apply_interest(gateway, op);
    }
}

static void take_pong(struct rb_gateway *gateway)
{
    rb_link_pong(&gateway->link);
    rb_watermark_ponged(&gateway->mark, RB_S(""));
    if (gateway->outbound) {
        gateway->about.rtt_ns = gateway->link.conn.client.rtt_ns;
        gateway->about.settled |=
            gateway->mark.pongs > 1; /* its first list of interest came before */
        rb_gateway_publish(gateway);
    }
}

static void take_error(struct rb_link *link, struct rb_slice text)
{
    char line[RB_WHY_MAX];
    line[rb_format_line((uint8_t *)line, sizeof(line) - 1, text)] = '\0';
    rb_conn_log(&link->conn, RB_LOG_ERR, "Gateway Error '%s' from \"%s\"", line,
                link->peer_cluster);
    rb_conn_want_end(&link->conn, RB_CLOSE_PARSE, true);
}

static struct rb_slice read_input(struct rb_link *link, struct rb_slice input)
{
    struct rb_gateway *gateway = rb_gateway_of(link);
    struct rb_route_op op;
    while (rb_link_read(link, &input, &op)) {
        if (gateway->state == RB_GATEWAY_LOGGING_IN && op.kind != RB_ROUTE_ERR &&
            op.kind != RB_ROUTE_PING) {
            rb_gateway_confirm(gateway);
        }
        switch (op.kind) {
        case RB_ROUTE_MSG:
        case RB_ROUTE_SUB:
        case RB_ROUTE_UNSUB:
        case RB_ROUTE_ACCOUNT:
            take_traffic(gateway, &op);
            break;
        case RB_ROUTE_INFO:
            rb_gateway_read_info(gateway, op.text);
            break;
        case RB_ROUTE_CONNECT:
            rb_link_take_repeated_login(link, op.text);
            break;
        case RB_ROUTE_PING:
            rb_link_write(link, RB_WIRE_PONG);
            break;
        case RB_ROUTE_PONG:
            take_pong(gateway);
            break;
        case RB_ROUTE_ERR:
            take_error(link, op.text);
            break;
        case RB_ROUTE_OK:
        case RB_ROUTE_FROM:
        case RB_ROUTE_HOLD:
        case RB_ROUTE_MARK:
            break;
        }
    }
    share_counters(gateway);
    return input;
}

/* The other events of the link */

static void fire_timer(struct rb_link *link)
{
    struct rb_gateway *gateway = rb_gateway_of(link);
    const struct rb_gateway_options *options = rb_gateways_options(gateway->gateways);
    struct rb_conn *conn = &link->conn;
    if (gateway->state != RB_GATEWAY_ESTABLISHED) {
        rb_link_time_out(link);
        return;
    }
    if (rb_link_ping(link, options->ping_max,
                     conn->client.last_in_ns > conn->client.ping_sent_ns)) {
        (void)rb_watermark_pinged(&gateway->mark);
        rb_link_arm(link, options->ping_interval_ns);
    } else {
        rb_counter_add(&conn->core->stats.stale_gateways, 1);
    }
}

static void finish_send(struct rb_link *link)
{
    rb_replay_resume(link);
    share_counters(rb_gateway_of(link));
}

/* A slow connection stays, unless the configuration says otherwise. */
static void miss_deadline(struct rb_link *link)
{
    rb_counter_add(&link->conn.core->stats.slow_gateways, 1);
    rb_link_report_slow(link,
                        rb_gateways_options(rb_gateway_of(link)->gateways)->close_on_write_timeout);
}

static void end_gateway(struct rb_link *link)
{
    struct rb_gateway *gateway = rb_gateway_of(link);
    struct rb_gateways *gateways = gateway->gateways;
    if (link->state != RB_LINK_CONNECTING) { /* dial.c logs the failed attempt */
        rb_link_log_end(link, false);
    }
    rb_list_remove(&link->conn.link_all);
    rb_free(link->conn.core->budget, gateway->accounts,
            gateway->account_cap * sizeof(*gateway->accounts));
    gateway->accounts = NULL;
    gateway->account_cap = 0;
    if (gateway->state != RB_GATEWAY_ESTABLISHED) {
        return;
    }
    if (gateway->outbound) {
        rb_gateway_slot(gateway)->outbound = NULL;
        rb_gateway_table_set_outbound(gateways->table, gateway->ref,
                                      &(struct rb_gateway_outbound){ 0 });
        if (gateway->sub_count > 0 && !gateways->stopping) {
            rb_gateway_sweep(rb_gateway_slot(gateway));
        }
    } else {
        rb_gateways_count_inbound(gateways, false);
        rb_replay_stop(&gateway->link);
        rb_gateway_table_depart(gateways->table, gateway->ref);
    }
}

const struct rb_link_kind rb_gateway_kind = {
    .bytes = sizeof(struct rb_gateway),
    .input = read_input,
    .timer = fire_timer,
    .sent = finish_send,
    .slow = miss_deadline,
    .end = end_gateway,
    .check = check_gateway,
};
