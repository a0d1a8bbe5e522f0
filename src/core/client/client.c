/* client.c - the client kind of connections: INFO, the limits before and after CONNECT, PING, the
 * end. */
#include <stdio.h>

#include "base/number.h"
#include "base/steps.h"
#include "core/client/reached_limits.h"
#include "core/client/state.h"
#include "core/conn/admit.h"
#include "core/conn/buffers.h"
#include "core/conn/conn.h"
#include "core/client/client_inside.h"
#include "core/conn/codec.h"
#include "core/conn/throttle.h"
#include "core/deliver/trace.h"
#include "core/conn/visit.h"
#include "core/conn/wire_log.h"
#include "ringbus/check.h"

#define TELL_STEPS 8 /* an INFO costs about as much as this number of subscriptions */
#define RTT_FRESH_NS (3600 * UINT64_C(1000000000))

void rb_conn_send_info(struct rb_conn *conn, bool connect_info)
{
    enum { INFO_BYTES_MAX = 32768 };
    struct rb_core *core = conn->core;
    char ip[RB_ADDR_TEXT_MAX];
    bool websocket = conn->client.type == RB_TYPE_WEBSOCKET;
    struct rb_info info = websocket ? core->options.ws_info : core->options.info;
    info.proto = 1;
    info.client_id = conn->client.cid;
    info.ldm = core->lame_duck;
    bool known = !core->options.proxy_protocol || conn->client.connected ||
                 rb_codec_tls_first(conn->client.codec);
    if (conn->client.peer.family != 0 && known) {
        info.client_ip = rb_slice_text(rb_addr_format_ip(&conn->client.peer, ip));
    }
    if (conn->client.nonce[0] != '\0' && !conn->client.info_sent) {
        info.nonce = rb_slice_of(conn->client.nonce, RB_NONCE_LEN);
    }
    if (conn->client.type == RB_TYPE_IN_PROCESS && info.tls_required) {
        info.tls_required = false;
        info.tls_available = true;
    }
    if (!connect_info && !websocket && rb_codec_tls_first(conn->client.codec)) {
        /* A TLS connection has no choice left, also where TLS is optional. */
        info.tls_required = true;
    }
    if (connect_info) {
        info.connect_info = true;
        info.auth_required = rb_policy_auth_required(core->settings->policy, conn->client.type);
        info.remote_account = conn->account->name;
        info.acc_is_sys = rb_account_is_system(conn->account);
        info.max_payload = conn->client.max_payload;
    }
    struct rb_buf *buf = rb_buf_acquire(&core->bufs, INFO_BYTES_MAX);
    if (buf == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    size_t len = rb_info_format(buf->data, buf->cap, &info);
    rb_assert(len > 0); /* every part is bounded by the configuration */
    rb_conn_write(conn, rb_slice_of(buf->data, len));
    rb_buf_release(buf);
    rb_conn_written(conn);
}

void rb_conn_send_ok(struct rb_conn *conn)
{
    rb_conn_write(conn, RB_WIRE_OK);
    rb_conn_written(conn);
    rb_wire_log_sent(conn, &RB_S("OK"), 1);
}

static void refuse_accept(struct rb_core *core, const struct rb_event *event)
{
    char addr[RB_ADDR_TEXT_MAX];
    rb_shortage_report(rb_budget_shortages(core->budget), core->now_ns, RB_RESOURCE_MEMORY,
                       RB_GROWTH_CONNECTIONS, "a connection from %s is refused (memory_budget)",
                       rb_addr_format(&event->peer, addr));
    (void)rb_transport_close(core->transport, event->conn);
}

void rb_conn_make_nonce(struct rb_conn *conn)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    uint8_t bytes[RB_NONCE_LEN];
    conn->core->env->entropy(conn->core->env->ctx, bytes, sizeof(bytes));
    for (int i = 0; i < RB_NONCE_LEN; i++) {
        conn->client.nonce[i] = digits[bytes[i] & 63];
    }
}

static void init_client(struct rb_core *core, struct rb_conn *conn, const struct rb_event *event)
{
    rb_conn_init(conn, core, &rb_client_kind, event->conn, &event->peer);
    conn->client.type = (uint16_t)rb_core_listener_type(core, event->listener);
    conn->client.verbose = conn->client.pedantic = conn->client.echo = true;
    conn->round = core->reload.round;
    conn->account = rb_account_get(core, core->settings->policy->accounts[0].id);
    conn->client.max_payload = core->options.max_payload;
    conn->client.max_subs = core->options.max_subs;
    rb_list_append(&core->conns, &conn->link_all);
    rb_parser_init(&conn->client.parser, &core->bufs);
    conn->client.parser.max_control_line = core->options.max_control_line;
    conn->client.parser.max_connect_line = core->options.max_connect_line;
    conn->client.parser.max_payload = core->options.max_payload;
    if (conn->client.parser.max_payload > RB_UNKNOWN_PAYLOAD_MAX) {
        conn->client.parser.max_payload = RB_UNKNOWN_PAYLOAD_MAX;
    }
    if (rb_policy_nonce_required(core->settings->policy)) {
        rb_conn_make_nonce(conn);
    }
}

static void refuse_excess(struct rb_conn *conn)
{
    if ((conn->client.type & RB_TYPE_ANY_MQTT) == 0) {
        rb_conn_send_info(conn, false);
    }
    rb_conn_end_with_err(conn, "maximum connections exceeded", RB_CLOSE_MAX_CONNS);
}

/* Half of the reserve waits for logins, and the other half tells clients at once that they are refused. */
static bool may_be_operator(const struct rb_conn *conn)
{
    const struct rb_core *const core = conn->core;
    return conn->client.type == RB_TYPE_STANDARD &&
           rb_policy_auth_required(core->settings->policy, conn->client.type) &&
           rb_descriptors_spare(core->descriptors, RB_FD_CLIENTS);
}

void rb_client_report_no_room(const struct rb_conn *conn)
{
    char addr[RB_ADDR_TEXT_MAX], user[2 * RB_ADDR_TEXT_MAX];
    (void)snprintf(user, sizeof(user), "client %s is refused",
                   rb_addr_format(&conn->client.peer, addr));
    rb_descriptors_refuse(conn->core->descriptors, user);
}

void rb_client_accept(struct rb_core *core, const struct rb_event *event)
{
    struct rb_conn *conn = rb_pool_acquire(&core->conn_pool);
    if (conn == NULL) {
        refuse_accept(core, event);
        return;
    }
    init_client(core, conn, event);
    rb_transport_set_user(core->transport, conn->id, conn);
    rb_counter_add(&core->stats.conns, 1);
    rb_counter_add(&core->stats.conns_total, 1);
    rb_conn_log(conn, RB_LOG_DBG, "%s connection created",
                conn->client.type == RB_TYPE_WEBSOCKET ? "Websocket" : "Client");
    int64_t open = atomic_fetch_add_explicit(core->conn_count, 1, memory_order_relaxed) + 1;
    conn->counted = true;
    conn->client.system_only = event->err == RB_ERR_LIMIT;
    const bool no_room = conn->client.system_only && !may_be_operator(conn);
    if (no_room) {
        rb_client_report_no_room(conn);
    }
    const int64_t max = core->options.max_connections;
    const bool over_limit = max != 0 && open > max;
    if (over_limit) {
        rb_reached_limits_note(core, nullptr, RB_REFUSES_CLIENTS, max < 0 ? 0 : max);
    }
    conn->client.excess = no_room || over_limit;
    conn->client.excess = conn->client.excess || !rb_admit_client(conn);
    /* A WebSocket client is told after the upgrade, unless others need its descriptor. */
    if (conn->client.excess && conn->client.type != RB_TYPE_WEBSOCKET) {
        refuse_excess(conn);
    } else if (no_room) {
        rb_conn_want_end(conn, RB_CLOSE_MAX_CONNS, true);
    } else if (!rb_codec_begin(conn)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
}

static void greet_client(struct rb_conn *conn)
{
    rb_conn_send_info(conn, false);
}

static void open_client(struct rb_conn *conn, bool send_info)
{
    struct rb_core *core = conn->core;
    bool websocket = conn->client.type == RB_TYPE_WEBSOCKET;
    if (conn->client.excess) {
        refuse_excess(conn);
        return;
    }
    if ((conn->client.type & RB_TYPE_ANY_MQTT) != 0) {
        core->mqtt.open(core->mqtt.ctx, conn);
        return;
    }
    if (send_info) {
        rb_conn_send_info(conn, false);
    }
    bool auth = rb_policy_auth_required(core->settings->policy, conn->client.type);
    conn->client.parser.require_connect =
        auth && rb_auth_anonymous(core->settings->policy, conn->client.type) == NULL;
    uint64_t wait_ns = rb_client_ping_interval(conn);
    if (auth) {
        wait_ns = websocket && core->options.ws_auth_timeout_ns > 0
                      ? core->options.ws_auth_timeout_ns
                      : core->options.auth_timeout_ns;
    } else if (!rb_conn_bind_nobody(conn)) {
        return;
    }
    rb_wheel_arm(&core->wheel, &conn->timer, core->now_ns + wait_ns);
}

/* Traces a message above the size limit, if its headers came with its size and ask for a trace. */
static void trace_oversize(struct rb_conn *conn, const struct rb_op *op, struct rb_slice input)
{
    struct rb_trace *trace;
    struct rb_slice header =
        rb_slice_of(input.ptr, input.len < op->header_len ? input.len : (size_t)op->header_len);
    if (header.len >= RB_TRACE_HEADER_MIN && rb_trace_mentioned(header) &&
        !rb_list_empty(&conn->account_link) &&
        rb_trace_begin(conn, op, header, RB_S("maximum payload exceeded"), &trace) ==
            RB_TRACE_YES) {
        rb_trace_end(trace);
    }
}

static void fail_parse(struct rb_conn *conn, const struct rb_op *op, struct rb_slice input)
{
    struct rb_core *core = conn->core;
    enum rb_close_reason reason = RB_CLOSE_PROTOCOL;
    if (conn->client.parser.fail == RB_FAIL_AUTH) {
        rb_conn_refuse_login(conn);
        return;
    }
    switch (conn->client.parser.fail) {
    case RB_FAIL_PROTOCOL:
        rb_conn_send_err(conn, "Unknown Protocol Operation");
        break;
    case RB_FAIL_CONTROL_LINE:
        rb_conn_send_err(conn, "maximum control line exceeded");
        reason = RB_CLOSE_MAX_CONTROL_LINE;
        break;
    case RB_FAIL_PAYLOAD:
        rb_wire_log_op(conn, op);
        trace_oversize(conn, op, input);
        rb_conn_send_err(conn, "Maximum Payload Violation");
        reason = RB_CLOSE_MAX_PAYLOAD;
        break;
    case RB_FAIL_MEMORY:
        reason = RB_CLOSE_MEMORY;
        break;
    case RB_FAIL_HEADERS:
        reason = RB_CLOSE_HEADERS;
        break;
    case RB_FAIL_NONE:
    case RB_FAIL_AUTH:
    case RB_FAIL_ARGS:
        break;
    }
    if (rb_core_may_log(core, &core->err_limit)) {
        rb_conn_log(conn, RB_LOG_ERR, "Client parser ERROR, %s", conn->client.parser.fail_text);
    }
    rb_conn_want_end(conn, reason, false);
}

/* A client that begins without CONNECT logs in as if it had sent an empty one; its input waits for the callout. */
static void imply_connect(struct rb_conn *conn, uint8_t first)
{
    conn->client.spoke = true;
    if (first != 'C' && first != 'c' &&
        rb_auth_calls_out_anonymous(conn->core->settings->policy, conn->client.type)) {
        conn->client.implies_connect = true;
        rb_conn_connect(conn, RB_S("{}"));
    }
}

/* Parses until all input is used, the connection ends, or input must wait; returns the rest. */
static struct rb_slice parse_client(struct rb_conn *conn, struct rb_slice input)
{
    struct rb_op op;
    if (conn->client.parser.require_connect && !conn->client.spoke && input.len > 0) {
        imply_connect(conn, input.ptr[0]);
    }
    while (rb_conn_open(conn) && !rb_conn_must_wait(conn)) {
        switch (rb_parse_next(&conn->client.parser, &input, &op)) {
        case RB_PARSE_OP:
            rb_conn_op(conn, &op, &input);
            break;
        case RB_PARSE_MORE:
            return (struct rb_slice){ NULL, 0 };
        case RB_PARSE_FAIL:
            fail_parse(conn, &op, input);
            break;
        }
    }
    if (!rb_conn_open(conn)) {
        return (struct rb_slice){ NULL, 0 };
    }
    return input;
}

static struct rb_unfinished client_unfinished(const struct rb_conn *conn)
{
    const struct rb_parser *const parser = &conn->client.parser;
    const struct rb_buf *const hold = parser->hold;
    const size_t total = parser->pending.total_len;
    return hold == NULL ? (struct rb_unfinished){ 0 }
                        : (struct rb_unfinished){ .bytes = hold->cap,
                                                  .missing_bytes = total - rb_min(total, hold->len),
                                                  .grows = hold->cap < total };
}

uint64_t rb_client_ping_interval(const struct rb_conn *conn)
{
    const struct rb_core_options *options = &conn->core->options;
    return conn->client.type == RB_TYPE_WEBSOCKET && options->ws_ping_interval_ns > 0
               ? options->ws_ping_interval_ns
               : options->ping_interval_ns;
}

static bool ping_needed(const struct rb_conn *conn)
{
    const struct rb_core *core = conn->core;
    if (!conn->credit || rb_throttle_was_held(conn, rb_client_ping_interval(conn))) {
        return false; /* the client may have sent something, which is not read at the moment */
    }
    if (core->now_ns - conn->client.last_in_ns >= rb_client_ping_interval(conn)) {
        return true;
    }
    /* The clock begins with the machine, so "never" can be less than RTT_FRESH_NS ago. */
    return conn->client.rtt_ns == 0 || conn->client.ping_sent_ns == 0 ||
           core->now_ns - conn->client.ping_sent_ns > RTT_FRESH_NS;
}

void rb_client_arm(struct rb_conn *conn, uint64_t after_ns)
{
    uint64_t due_ns = conn->core->now_ns + after_ns;
    bool expires = conn->client.expires_ns != 0 && conn->client.expires_ns < due_ns;
    rb_wheel_arm(&conn->core->wheel, &conn->timer, expires ? conn->client.expires_ns : due_ns);
}

static void fire_client(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (!conn->client.connected && rb_list_empty(&conn->account_link)) {
        rb_conn_send_err(conn, "Authentication Timeout");
        rb_conn_log(conn, RB_LOG_DBG, "Authentication Timeout");
        rb_conn_want_end(conn, RB_CLOSE_AUTH_TIMEOUT, false);
        return;
    }
    if (conn->client.expires_ns != 0 && core->now_ns >= conn->client.expires_ns) {
        rb_conn_send_err(conn, "User Authentication Expired");
        rb_conn_want_end(conn, RB_CLOSE_AUTH_EXPIRED, false);
        return;
    }
    if (ping_needed(conn)) {
        if ((uint32_t)conn->client.pings_out + 1 > core->options.ping_max) {
            rb_counter_add(&core->stats.stale_conns, 1);
            rb_conn_log(conn, RB_LOG_DBG, "Stale Client Connection - Closing");
            rb_conn_send_err(conn, "Stale Connection");
            rb_conn_want_end(conn, RB_CLOSE_STALE, false);
            return;
        }
        conn->client.pings_out++;
        conn->client.ping_sent_ns = core->now_ns;
        rb_conn_write(conn, RB_WIRE_PING);
        rb_conn_written(conn);
        rb_wire_log_sent(conn, &RB_S("PING"), 1);
    }
    rb_client_arm(conn, rb_client_ping_interval(conn));
}

bool rb_conn_tell_info(struct rb_conn *conn, bool ldm)
{
    if (!rb_conn_open(conn) || !conn->client.async_info || !conn->client.info_sent) {
        return false;
    }
    bool was = conn->core->lame_duck;
    conn->core->lame_duck = ldm;
    rb_conn_send_info(conn, false);
    conn->core->lame_duck = was;
    return true;
}

bool rb_conn_tell_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_client_room, tell)->core;
    for (uint32_t left = steps / TELL_STEPS + 1; left > 0; left--) {
        struct rb_conn *conn = rb_visit_conn(core, &core->client_room->tell_visit);
        if (conn == NULL) {
            rb_visit_end(core, &core->client_room->tell_visit);
            return false;
        }
        rb_steps_take(TELL_STEPS);
        /* Once only: clients call the application each time. */
        conn->client.told_ldm |=
            rb_conn_tell_info(conn, core->lame_duck && !conn->client.told_ldm) && core->lame_duck;
    }
    return true;
}

void rb_conn_tell_all(struct rb_core *core)
{
    rb_visit_end(
        core,
        &core->client_room->tell_visit); /* clients that were told before get the newer INFO */
    rb_visit_begin(core, &core->client_room->tell_visit);
    rb_chores_add(&core->chores, &core->client_room->tell);
}

/* Handles a send that missed the write deadline. */
static void stuck_client(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (conn->client.end_reason == RB_CLOSE_NONE) {
        rb_counter_add(&core->stats.slow_consumers, 1);
        rb_counter_add(&conn->account->slow_consumers, 1);
        rb_conn_log(conn, RB_LOG_INF,
                    "Slow Consumer Detected: WriteDeadline of %.3gs exceeded with %llu bytes in "
                    "flight of %llu total bytes.",
                    (double)core->options.write_deadline_ns / 1e9,
                    (unsigned long long)conn->send_bytes,
                    (unsigned long long)rb_conn_pending(conn));
    }
    rb_conn_want_end(conn, RB_CLOSE_SLOW_DEADLINE, true);
}

static uint64_t client_pending_max(const struct rb_conn *conn)
{
    uint64_t max = conn->core->options.max_pending;
    bool unknown = conn->client.state == RB_CONN_HELLO && !conn->client.connected;
    return unknown && max > RB_UNKNOWN_PENDING_MAX ? RB_UNKNOWN_PENDING_MAX : max;
}

static void end_client(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_conn_log(conn, RB_LOG_DBG, "%s connection closed: %s",
                conn->client.type == RB_TYPE_WEBSOCKET ? "Websocket" : "Client",
                rb_close_reason_text(conn->client.end_reason));
    rb_parser_deinit(&conn->client.parser);
    rb_list_remove(&conn->checking_link);
    rb_admit_leave(conn);
    rb_admit_uncount_in_account(conn);
    if (conn->client.up && core->hooks.conn_down != NULL) {
        core->hooks.conn_down(core->hooks.ctx, conn);
    }
    if (core->hooks.conn_ended != NULL) {
        core->hooks.conn_ended(core->hooks.ctx, conn);
    }
    rb_admit_uncount_in_server(conn);
}

static void free_client(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_visits_forget(core, conn);
    if (core->reload.conn_at == &conn->link_all) {
        core->reload.conn_at = conn->link_all.next;
    }
    rb_conn_unbind(conn);
    if (conn->again != NULL) {
        rb_buf_release(conn->again);
    }
    rb_counter_sub(&core->stats.conns, !rb_conn_is_moving(conn)); /* else migrate.c counts it */
}

static void release_client(struct rb_conn *conn)
{
    rb_pool_release(&conn->core->conn_pool, conn);
}

void rb_client_forget(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_assert(conn->counted && !conn->client.up && conn->client.codec == NULL &&
              conn->seg_head == NULL);
    rb_wheel_disarm(&core->wheel, &conn->timer);
    rb_wheel_disarm(&core->wheel, &conn->write_timer);
    rb_effect_cancel(&conn->effect);
    rb_parser_deinit(&conn->client.parser);
    rb_map_deinit(&conn->subs);
    rb_list_remove(&conn->checking_link);
    atomic_fetch_sub_explicit(core->conn_count, 1, memory_order_relaxed);
    rb_counter_sub(&core->stats.conns_total, 1);
    core->unclosed_count--;
    rb_admit_leave(conn);
    rb_buffers_forget(conn);
    free_client(conn);
    rb_list_remove(&conn->link_all);
    rb_survey_forget(core->survey, conn);
    release_client(conn);
}

const struct rb_conn_kind rb_client_kind = {
    .greet = greet_client,
    .open = open_client,
    .parse = parse_client,
    .unfinished = client_unfinished,
    .write_msg = rb_client_write_msg,
    .resume = rb_conn_connect_again,
    .timer = fire_client,
    .pending_max = client_pending_max,
    .stuck = stuck_client,
    .verdict = rb_client_take_verdict,
    .end = end_client,
    .free = free_client,
    .release = release_client,
};
