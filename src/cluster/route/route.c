/* route.c - one connection to another server: its states (inside.h), its input and output.
 *
 * 1. Before the other side has identified itself and was accepted, this server reads only CONNECT
 *    from a side that dialled, and takes no interest or messages: `joined` is set in one place
 *    (greet.c).
 * 2. The first answer of a handshake is written before the other side is known; it holds only this
 *    server's INFO.
 * 3. A route waits like a client while other shards have interest to take, so a peer's
 *    subscriptions never fill the mail.
 */
#include <stdio.h>

#include "auth/auth.h"
#include "base/steps.h"
#include "cluster/route/route_inside.h"
#include "core/deliver/deliver.h"
#include "core/conn/codec.h"
#include "core/conn/stall.h"
#include "core/deliver/trace.h"
#include "proto/encode.h"
#include "ringbus/check.h"

#define LINE_SMALL 1024
#define REFERENCE_BYTES 16384   /* payloads from here on are referenced, not copied */
#define PENDING_FACTOR 4        /* of max_pending: a route carries what many clients publish */
#define PENDING_MIN (64u << 20) /* and at least this many bytes */
#define BUSY_BYTES 65536        /* of output: the link does not take all at once */
#define ACK_DOTS 8              /* of an ack subject with a domain */

static struct rb_route *route_of(struct rb_conn *conn)
{
    return RB_CONTAINER(conn, struct rb_route, conn);
}

struct rb_route *rb_route_make(struct rb_cluster *cluster, struct rb_conn_id id,
                               const struct rb_addr *peer, struct rb_dialer *dialer)
{
    struct rb_core *core = cluster->core;
    struct rb_route *route = rb_pool_acquire(&cluster->route_pool);
    if (route == NULL) {
        return NULL;
    }
    memset(route, 0, sizeof(*route));
    struct rb_conn *conn = &route->conn;
    rb_conn_init(conn, core, &rb_route_kind, id, peer);
    conn->type = RB_TYPE_ROUTE;
    conn->account = rb_account_get(core, core->settings->policy->accounts[0].id);
    rb_list_append(&cluster->routes, &conn->link_all);
    route->cluster = cluster;
    route->compression = RB_COMPRESSION_ACCEPT;
    route->dialer = dialer;
    route->state = dialer == NULL ? RB_ROUTE_OPENING : RB_ROUTE_DIALLING;
    rb_route_parser_init(&route->parser, &core->bufs);
    rb_route_wishes_init(route);
    conn->quiet = dialer != NULL && dialer->attempts > 0;
    if (dialer != NULL && dialer->further && dialer->slot >= RB_ROUTE_POOL_MAX) {
        route->own = UINT64_C(1) << (dialer->slot - RB_ROUTE_POOL_MAX);
        route->account = rb_account_get(core, rb_dedicated_first(cluster->dedicated, route->own));
        route->parser.dedicated = true;
    }
    route->parser.require_connect = dialer == NULL;
    route->parser.max_line = core->options.max_control_line * RB_ROUTE_LINE_FACTOR;
    rb_transport_set_user(core->transport, id, conn);
    return route;
}

void rb_route_ping(struct rb_route *route)
{
    struct rb_conn *conn = &route->conn;
    route->pings++;
    conn->ping_sent_ns = conn->core->now_ns;
    rb_conn_write(conn, RB_WIRE_PING);
    rb_conn_written(conn);
}

void rb_route_refuse(struct rb_route *route, const char *text, enum rb_close_reason reason)
{
    if (text != NULL) {
        rb_conn_send_err(&route->conn, text);
    }
    rb_conn_want_end(&route->conn, reason, false);
}

/* Opening */

static void open_link(struct rb_route *route)
{
    struct rb_conn *conn = &route->conn;
    const struct rb_core_settings *settings = conn->core->settings;
    const struct rb_cluster_options *options = settings->cluster;
    bool dials = route->dialer != NULL;
    struct rb_tls_context *context = dials ? settings->route_dial : settings->route_accept;
    route->state = RB_ROUTE_OPENING;
    if (context == NULL) {
        conn->kind->open(conn, true);
    } else if (!rb_codec_secure(conn, context, dials ? rb_dial_tls_host(route->dialer) : NULL,
                                options->tls_timeout_ns)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
}

void rb_route_accept(void *ctx, const struct rb_event *event)
{
    struct rb_cluster *cluster = ctx;
    struct rb_core *core = cluster->core;
    struct rb_route *route = cluster->stopping || core->settings->cluster == NULL
                                 ? NULL
                                 : rb_route_make(cluster, event->conn, &event->peer, NULL);
    if (route == NULL) {
        (void)rb_transport_close(core->transport, event->conn);
        return;
    }
    open_link(route);
}

static void connected(struct rb_conn *conn, const struct rb_addr *local)
{
    route_of(conn)->is_local = memcmp(local->ip, conn->peer.ip, sizeof(local->ip)) == 0;
    rb_conn_log(conn, RB_LOG_INF, "Route connection created");
    open_link(route_of(conn));
}

/* Begins the greeting: TLS is done, or there is none. */
static void open_route(struct rb_conn *conn, bool greet)
{
    struct rb_route *route = route_of(conn);
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    route->state = RB_ROUTE_GREETING;
    route->greeted_ns = conn->core->now_ns;
    rb_wheel_arm(&conn->core->wheel, &conn->timer, conn->core->now_ns + options->auth_timeout_ns);
    if (route->dialer != NULL) {
        rb_route_send_connect(route);
    } else {
        rb_route_send_info(route);
    }
}

/* Input */

/* Splits the reply of a JetStream delivery, which carries the subject for the client:
 * "$JS.ACK...@subject". */
static void split_reply(struct rb_msg *msg)
{
    struct rb_slice reply = msg->reply;
    uint32_t dots = 0;
    if (!rb_slice_starts(reply, RB_S("$JS.ACK."))) {
        return;
    }
    for (size_t i = 0; i < reply.len; i++) {
        dots += reply.ptr[i] == '.';
        if (reply.ptr[i] == '@' && dots >= ACK_DOTS) {
            msg->reply = rb_slice_of(reply.ptr, i);
            msg->shown = rb_slice_of(reply.ptr + i + 1, reply.len - i - 1);
            return;
        }
    }
}

struct rb_account *rb_route_account(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_account *last = route->last;
    if (route->account != NULL) {
        return route->account;
    }
    /* Accounts live as long as the core; a reload may remove one from the configuration. */
    if (last == NULL || last->policy == NULL || !rb_slice_equal(last->name, op->account)) {
        last = rb_account_find(route->conn.core, op->account);
        route->last = last != NULL ? last : route->last;
    }
    return last;
}

/* Delivers a message whose headers ask for a trace. */
__attribute__((noinline, cold)) static void deliver_traced(struct rb_route *route,
                                                           struct rb_account *account,
                                                           const struct rb_msg *msg,
                                                           const struct rb_route_op *op)
{
    struct rb_core *core = route->conn.core;
    struct rb_msg traced = *msg;
    struct rb_buf *buf = NULL;
    struct rb_trace *trace = NULL;
    switch (rb_trace_begin_routed(&route->conn, rb_slice_text(route->peer_name), account, msg,
                                  &trace)) {
    case RB_TRACE_SKIP:
        return;
    case RB_TRACE_DISABLE:
        buf = rb_trace_redirect(core, msg, RB_TRACE_DISABLED, &traced);
        break;
    case RB_TRACE_YES:
    case RB_TRACE_NO:
        traced.trace = trace;
        break;
    }
    (void)rb_deliver_routed(account, &traced, op->queues, op->queue_count, &route->conn.hint);
    if (trace != NULL) {
        rb_trace_end(trace);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

static void take_msg(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_core *core = route->conn.core;
    struct rb_account *account = rb_route_account(route, op);
    if (account == NULL) {
        rb_conn_log(&route->conn, RB_LOG_DBG,
                    "Unknown account \"%.*s\" for routed message on subject: \"%.*s\"",
                    RB_S_ARG(op->account), RB_S_ARG(op->subject));
        return;
    }
    struct rb_msg msg = { .subject = op->subject,
                          .reply = op->reply,
                          .payload = op->payload,
                          .header_len = op->header_len,
                          .buf = op->buf,
                          .origin = { .kind = RB_ORIGIN_ROUTE,
                                      .cid = route->conn.cid,
                                      .peer = route->ref.peer,
                                      .shard = (uint16_t)core->options.shard_index },
                          .published_ns = core->now_ns };
    route->conn.in_msgs++;
    route->conn.in_bytes += op->payload.len;
    rb_counter_add(&core->stats.routes.in_msgs, 1);
    rb_counter_add(&core->stats.routes.in_bytes, op->payload.len);
    rb_counter_add(&account->in_msgs, 1);
    rb_counter_add(&account->in_bytes, op->payload.len);
    rb_counter_add(&account->routes.in_msgs, 1);
    rb_counter_add(&account->routes.in_bytes, op->payload.len);
    split_reply(&msg);
    if (op->header_len >= RB_TRACE_HEADER_MIN &&
        rb_trace_mentioned(rb_slice_of(op->payload.ptr, op->header_len))) {
        deliver_traced(route, account, &msg, op);
        return;
    }
    (void)rb_deliver_routed(account, &msg, op->queues, op->queue_count, &route->conn.hint);
}

/* Notes that the peer has registered the route, too. */
static void note_answer(struct rb_route *route)
{
    struct rb_conn *conn = &route->conn;
    if (route->answered) {
        return;
    }
    route->answered = true;
    if (conn->quiet) { /* after failed attempts */
        conn->quiet = false;
        rb_conn_log(conn, RB_LOG_INF, "Route connection created");
    }
    if (route->dialer != NULL) {
        rb_dial_answered(route);
    }
}

/* Takes the first PING, which follows all interest of the peer. */
static void note_told(struct rb_route *route)
{
    if (!route->told) {
        struct rb_joined joined = rb_route_joined(route);
        route->told = true;
        rb_members_complete(route->cluster->members, &joined);
    }
}

static void take_pong(struct rb_route *route)
{
    struct rb_conn *conn = &route->conn;
    conn->pings_out = 0;
    conn->rtt_ns = conn->core->now_ns - conn->ping_sent_ns;
    if (route->joined) {
        note_answer(route);
        rb_route_heard(route, true);
    }
    rb_route_measured(route);
}

/* True if the peer has left and is there again: what it sends on the new routes must not be overtaken
 * by what is still to come on this one. */
static bool is_replaced(const struct rb_route *route)
{
    struct rb_members *members = route->cluster->members;
    return !rb_members_is_there(members, route->ref) &&
           rb_members_has(members, rb_slice_text(route->peer_id));
}

static void step_op(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_conn *conn = &route->conn;
    switch (op->kind) {
    case RB_ROUTE_INFO:
        rb_route_take_info(route, op->text);
        break;
    case RB_ROUTE_CONNECT:
        rb_route_take_connect(route, op->text);
        break;
    case RB_ROUTE_SUB:
    case RB_ROUTE_UNSUB:
        if (route->joined && !route->leaves) {
            note_answer(route);
            if (!rb_route_takes_later(route, op)) {
                rb_route_take_interest(route, op);
            }
        }
        break;
    case RB_ROUTE_MSG:
        if (route->joined && !is_replaced(route)) {
            take_msg(route, op);
        }
        break;
    case RB_ROUTE_PING:
        if (route->joined) {
            note_answer(route);
            note_told(route);
        }
        rb_route_heard(route, false);
        rb_conn_write(conn, RB_WIRE_PONG);
        rb_conn_written(conn);
        break;
    case RB_ROUTE_PONG:
        take_pong(route);
        break;
    case RB_ROUTE_ERR:
        rb_conn_log(conn, RB_LOG_ERR, "Router Error '%.*s'", RB_S_ARG(op->text));
        rb_route_refused(route, op->text);
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
        break;
    case RB_ROUTE_OK:
    case RB_ROUTE_ACCOUNT:
        break;
    }
}

static void fail_parse(struct rb_route *route)
{
    const struct rb_route_parser *parser = &route->parser;
    const char *text = parser->not_connect     ? "Authorization Violation"
                       : parser->unknown_verb  ? "Unknown Protocol Operation"
                       : parser->line_too_long ? "maximum control line exceeded"
                                               : NULL;
    rb_conn_log(&route->conn, RB_LOG_ERR, "Router parser ERROR, %s", parser->fail_text);
    rb_route_refuse(route, text, parser->not_connect ? RB_CLOSE_AUTH : RB_CLOSE_PROTOCOL);
}

static struct rb_slice parse_route(struct rb_conn *conn, struct rb_slice input)
{
    struct rb_route *route = route_of(conn);
    struct rb_route_op op;
    conn->last_in_ns = conn->core->now_ns;
    if (route->doubt != 0) {
        rb_claim_heard(route);
    }
    while (rb_conn_open(conn) && !rb_conn_must_wait(conn) && !rb_route_is_moving(route) &&
           route->lane == NULL) {
        switch (rb_route_parse_next(&route->parser, &input, &op)) {
        case RB_ROUTE_PARSE_OP:
            rb_steps_take(1);
            step_op(route, &op);
            if (route->switched) {
                route->switched = false;
                rb_codec_unpack(conn, input);
                return (struct rb_slice){ NULL, 0 };
            }
            break;
        case RB_ROUTE_PARSE_MORE:
            return (struct rb_slice){ NULL, 0 };
        case RB_ROUTE_PARSE_FAIL:
            fail_parse(route);
            break;
        }
    }
    return rb_conn_open(conn) ? input : (struct rb_slice){ NULL, 0 };
}

static struct rb_slice take_input(struct rb_conn *conn, struct rb_slice input)
{
    input = parse_route(conn, input);
    rb_route_note(route_of(conn));
    return input;
}

/* Output */

/* Writes a large payload that lies in a block: the output refers to it. */
static bool write_large(struct rb_conn *conn, struct rb_buf *buf, struct rb_slice payload)
{
    if (!rb_conn_write_ref(conn, buf, (uint32_t)(payload.ptr - buf->data), (uint32_t)payload.len)) {
        return false;
    }
    uint8_t *end = rb_conn_reserve(conn, 2);
    if (end == NULL) {
        return false;
    }
    memcpy(end, "\r\n", 2);
    rb_conn_commit(conn, 2);
    return true;
}

/* Joins the reply and the subject for the client, as split_reply() separates them. False: memory
 * refused. */
static bool join_reply(const struct rb_route *route, const struct rb_msg *msg, uint8_t **ret_text,
                       struct rb_slice *ret_reply)
{
    size_t len = msg->reply.len + 1 + msg->shown.len;
    *ret_text = NULL;
    *ret_reply = msg->reply;
    if (msg->shown.len == 0 || !rb_slice_starts(msg->reply, RB_S("$JS.ACK."))) {
        return true;
    }
    *ret_text = rb_alloc(route->conn.core->budget, len);
    if (*ret_text == NULL) {
        return false;
    }
    memcpy(*ret_text, msg->reply.ptr, msg->reply.len);
    (*ret_text)[msg->reply.len] = '@';
    memcpy(*ret_text + msg->reply.len + 1, msg->shown.ptr, msg->shown.len);
    *ret_reply = rb_slice_of(*ret_text, len);
    return true;
}

static bool write_msg(struct rb_route *route, struct rb_slice account, const struct rb_msg *msg,
                      struct rb_slice reply, const struct rb_slice *queues, uint32_t queue_count)
{
    struct rb_slice payload = msg->payload;
    uint32_t header_len = msg->header_len;
    size_t bytes = account.len + msg->subject.len + reply.len + RB_ROUTE_LINE_EXTRA;
    for (uint32_t i = 0; i < queue_count; i++) {
        bytes += queues[i].len + 1;
    }
    if (route->no_headers && header_len > 0) {
        payload = rb_slice_of(payload.ptr + header_len, payload.len - header_len);
        header_len = 0;
    }
    bool large = payload.len >= REFERENCE_BYTES && msg->buf != NULL;
    bytes += large ? 0 : payload.len + 2;
    uint8_t *out = rb_conn_reserve(&route->conn, (uint32_t)bytes);
    if (out == NULL) {
        return false;
    }
    size_t len = rb_route_put_msg(out, account, msg->subject, reply, queues, queue_count,
                                  header_len, (uint32_t)payload.len);
    if (!large) {
        if (payload.len > 0) {
            memcpy(out + len, payload.ptr, payload.len);
        }
        memcpy(out + len + payload.len, "\r\n", 2);
        len += payload.len + 2;
    }
    rb_assert_slow(len <= bytes);
    rb_conn_commit(&route->conn, (uint32_t)len);
    return !large || write_large(&route->conn, msg->buf, payload);
}

bool rb_route_send(struct rb_route *route, struct rb_account *account, const struct rb_msg *msg,
                   const struct rb_slice *queues, uint32_t queue_count)
{
    if (queue_count > 0 && !route->knows_handover &&
        rb_queue_is_handover(queues[queue_count - 1])) {
        queue_count--; /* such a name comes last */
    }
    struct rb_conn *conn = &route->conn;
    struct rb_core *core = conn->core;
    struct rb_slice reply;
    uint8_t *text;
    if (!rb_conn_open(conn) || (route->account != NULL && route->account != account) ||
        (rb_cluster_options(route->cluster)->export.deny_count > 0 &&
         !rb_permits_send(route->cluster, msg->subject))) {
        return false;
    }
    bool written = join_reply(route, msg, &text, &reply) &&
                   write_msg(route, route->account != NULL ? RB_S("") : account->name, msg, reply,
                             queues, queue_count);
    if (text != NULL) {
        rb_free(core->budget, text, reply.len);
    }
    if (!written) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    conn->out_msgs++;
    conn->out_bytes += msg->payload.len;
    rb_counter_add(&core->stats.routes.out_msgs, 1);
    rb_counter_add(&core->stats.routes.out_bytes, msg->payload.len);
    rb_counter_add(&account->out_msgs, 1);
    rb_counter_add(&account->out_bytes, msg->payload.len);
    rb_counter_add(&account->routes.out_msgs, 1);
    rb_counter_add(&account->routes.out_bytes, msg->payload.len);
    if (conn->queued_ns == 0) {
        conn->queued_ns = msg->published_ns;
    }
    rb_conn_written_msg(conn, msg);
    return true;
}

/* Timers and the end */

/* True if messages have moved since the last PING, behind which that or its PONG may wait. */
static bool is_busy(const struct rb_route *route)
{
    const struct rb_conn *conn = &route->conn;
    return conn->in_msgs != route->pinged_in_msgs ||
           (rb_conn_pending(conn) > BUSY_BYTES && conn->send_started_ns > conn->ping_sent_ns);
}

static void fire_route(struct rb_conn *conn)
{
    struct rb_route *route = route_of(conn);
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    struct rb_core *core = conn->core;
    if (route->leaves) {
        rb_conn_want_end(conn, RB_CLOSE_ROUTE_REMOVED, false);
        return;
    }
    if (route->state == RB_ROUTE_DIALLING) {
        (void)snprintf(route->why, sizeof(route->why), "no connection: timed out");
    }
    if (route->yields || route->state == RB_ROUTE_DIALLING) {
        rb_conn_want_end(conn, route->yields ? RB_CLOSE_DUPLICATE_ROUTE : RB_CLOSE_READ, true);
        return;
    }
    if (route->state != RB_ROUTE_READY) {
        rb_conn_log(conn, RB_LOG_ERR, "Authentication Timeout");
        rb_route_refuse(route, "Authentication Timeout", RB_CLOSE_AUTH_TIMEOUT);
        return;
    }
    rb_route_ask_again(route);
    if (route->renewed) {
        rb_members_give_up(route->cluster->members, route->ref);
    }
    if (!route->looked) {
        route->looked = true;
        rb_wheel_arm(&core->wheel, &conn->timer, core->now_ns + options->ping_interval_ns);
        return;
    }
    conn->pings_out = is_busy(route) ? 0 : conn->pings_out;
    route->pinged_in_msgs = conn->in_msgs;
    if (conn->pings_out + 1u > options->ping_max) {
        rb_counter_add(&core->stats.stale_routes, 1);
        rb_conn_log(conn, RB_LOG_INF, "Stale Client Connection - Closing");
        rb_route_refuse(route, "Stale Connection", RB_CLOSE_STALE);
        return;
    }
    conn->pings_out++;
    rb_route_ping(route);
    rb_wheel_arm(&core->wheel, &conn->timer, core->now_ns + options->ping_interval_ns);
}

static uint64_t route_pending_max(const struct rb_conn *conn)
{
    uint64_t max = conn->core->options.max_pending * PENDING_FACTOR;
    return max < PENDING_MIN ? PENDING_MIN : max;
}

static uint64_t route_write_deadline(const struct rb_conn *conn)
{
    return conn->core->settings->cluster->write_deadline_ns;
}

/* Handles a send that missed its deadline. A send holds at most what a slow peer takes within two
 * deadlines: after the first miss the route is slow and stays, unless the configuration says
 * otherwise; after the second the peer takes nothing. */
static void stuck_route(struct rb_conn *conn)
{
    struct rb_route *route = route_of(conn);
    bool again = route->stuck_send_ns == conn->send_started_ns;
    route->stuck_send_ns = conn->send_started_ns;
    if (conn->end_reason == RB_CLOSE_NONE && !again) {
        rb_counter_add(&conn->core->stats.slow_routes, 1);
        rb_conn_log(
            conn, RB_LOG_INF,
            "Slow Consumer Detected: WriteDeadline of %.3gs exceeded with %llu total bytes.",
            (double)route_write_deadline(conn) / 1e9, (unsigned long long)rb_conn_pending(conn));
    }
    if (again || !rb_conn_open(conn) ||
        rb_cluster_options(route->cluster)->close_on_write_timeout) {
        rb_conn_want_end(conn, RB_CLOSE_SLOW_DEADLINE, true);
    }
}

static void end_route(struct rb_conn *conn)
{
    struct rb_route *route = route_of(conn);
    struct rb_cluster *cluster = route->cluster;
    if (route->state != RB_ROUTE_DIALLING) { /* dial.c logs the failed attempt */
        /* Who dialled has seen in INFO that it needs no such route, or only tried the port. */
        bool unused = route->dialer == NULL && route->state != RB_ROUTE_READY &&
                      (conn->end_reason == RB_CLOSE_CLIENT || conn->end_reason == RB_CLOSE_READ);
        rb_conn_log(conn, unused ? RB_LOG_DBG : RB_LOG_INF, "Router connection closed: %s%s%s",
                    rb_close_reason_text((enum rb_close_reason)conn->end_reason),
                    route->peer_name[0] == '\0' ? "" : " - Remote: ", route->peer_name);
    }
    rb_route_parser_deinit(&route->parser);
    rb_route_tell_stop(route);
    rb_route_forget_stop(route);
    if (route->joined) {
        struct rb_joined joined = rb_route_joined(route);
        route->joined = false;
        if (cluster->ways[route->ref.peer][route->slot] == route) {
            cluster->ways[route->ref.peer][route->slot] = NULL;
        }
        if (route->dialer != NULL && !route->answered) {
            rb_members_release(cluster->members, &joined);
        } else {
            rb_cluster_lost(cluster, &joined);
        }
    }
    if (route->dialer != NULL) {
        struct rb_dialer *dialer = route->dialer;
        route->dialer = NULL;
        rb_dial_ended(dialer, route);
    }
}

static void sent_route(struct rb_conn *conn)
{
    rb_route_tell_on(route_of(conn));
    rb_route_note(route_of(conn));
}

static void release_route(struct rb_conn *conn)
{
    struct rb_route *route = route_of(conn);
    rb_route_wishes_deinit(route);
    rb_pool_release(&route->cluster->route_pool, route);
}

const struct rb_conn_kind rb_route_kind = {
    .connected = connected,
    .open = open_route,
    .parse = take_input,
    .timer = fire_route,
    .pending_max = route_pending_max,
    .write_deadline_ns = route_write_deadline,
    .stuck = stuck_route,
    .sent = sent_route,
    .verdict = rb_route_judged,
    .end = end_route,
    .release = release_route,
};
