/* link.c - the life of a link (link.h): the core's events of its connection, passed on to its kind. */
#include "cluster/link/link.h"

#include "cluster/link/dialer.h"
#include "cluster/link/interest.h"
#include "cluster/link/opening.h"
#include "core/client/client.h"
#include "core/conn/buffers.h"
#include "core/conn/codec.h"
#include "proto/encode.h"
#include "ringbus/budget.h"

#define BUSY_BYTES 65536        /* of output: the transport does not take all at once */
#define PENDING_FACTOR 4        /* of max_pending, which is meant for one client */
#define PENDING_MIN (64u << 20) /* and at least this many bytes */

static struct rb_link *link_of(const struct rb_conn *conn)
{
    return RB_CONTAINER(conn, struct rb_link, conn);
}

static void set_state(struct rb_link *link, enum rb_link_state state)
{
    rb_assert(state > link->state);
    link->state = state;
}

void rb_link_check(const struct rb_link *link)
{
#ifdef RB_SLOW_CHECKS
    bool anonymous = link->kind == &rb_link_anonymous;
    rb_assert(link->parser.require_connect == anonymous || link->state == RB_LINK_ENDED);
    rb_assert(anonymous ? link->state != RB_LINK_OPEN : link->state != RB_LINK_LOGIN);
    rb_assert(link->dialer == NULL || (link->dialer->link == link && !anonymous));
    rb_assert(link->state >= RB_LINK_OPEN || link->compression == RB_COMPRESSION_ACCEPT);
    rb_assert(!rb_conn_open(&link->conn) || (link->state != RB_LINK_ENDED && !link->misdirected));
    if (link->kind->check != NULL) {
        link->kind->check(link);
    }
#endif
}

/* Calls a function of the link's kind between two checks. */
static void step(struct rb_link *link, void (*function)(struct rb_link *link))
{
    rb_link_check(link);
    if (function != NULL) {
        function(link);
    }
    rb_link_check(link);
}

/* For the kinds */

void rb_link_arm(struct rb_link *link, uint64_t after_ns)
{
    struct rb_core *core = link->conn.core;
    rb_wheel_arm(&core->wheel, &link->conn.timer, core->now_ns + after_ns);
}

void rb_link_write(struct rb_link *link, struct rb_slice bytes)
{
    rb_conn_write(&link->conn, bytes);
    rb_conn_written(&link->conn);
}

void rb_link_refuse(struct rb_link *link, enum rb_close_reason reason, const char *text)
{
    if (text != NULL) {
        rb_conn_send_err(&link->conn, text);
    }
    rb_conn_want_end(&link->conn, reason, false);
}

void rb_link_fail(struct rb_link *link, enum rb_close_reason reason, const char *format, ...)
{
    char text[2 * RB_LINK_TEXT_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    rb_conn_log(&link->conn, RB_LOG_ERR, "%s", text);
    rb_link_refuse(link, reason, text);
}

void rb_link_fail_parse(struct rb_link *link)
{
    const struct rb_route_parser *parser = &link->parser;
    const char *text = parser->not_connect     ? "Authorization Violation"
                       : parser->unknown_verb  ? "Unknown Protocol Operation"
                       : parser->line_too_long ? "maximum control line exceeded"
                                               : NULL;
    rb_conn_log(&link->conn, RB_LOG_ERR, "%s parser ERROR, %s", link->port->label,
                parser->fail_text);
    rb_link_refuse(link, parser->not_connect ? RB_CLOSE_AUTH : RB_CLOSE_PROTOCOL, text);
}

void rb_link_log_end(struct rb_link *link, bool unused)
{
    /* Such a peer has seen in INFO that it needs no link, or has only tried the port. */
    enum rb_close_reason reason = link->conn.client.end_reason;
    bool plain = unused && (reason == RB_CLOSE_CLIENT || reason == RB_CLOSE_READ);
    rb_conn_log(&link->conn, plain ? RB_LOG_DBG : RB_LOG_INF, "%s connection closed: %s%s%s",
                link->port->label, rb_close_reason_text(reason),
                link->peer_name[0] == '\0' ? "" : " - Remote: ", link->peer_name);
}

void rb_link_admit(struct rb_link *link, const struct rb_link_kind *kind)
{
    rb_assert(link->state == RB_LINK_LOGIN && kind->bytes <= link->bytes);
    set_state(link, RB_LINK_OPEN);
    link->kind = kind;
    link->parser.require_connect = false;
    rb_list_remove(&link->conn.link_all);
}

bool rb_link_ping(struct rb_link *link, uint32_t ping_max, bool heard)
{
    struct rb_conn *conn = &link->conn;
    /* The last PING or its PONG may wait behind messages, or in input that is not read. A send of the PING's turn has begun after it. */
    bool busy =
        heard || !conn->credit ||
        (rb_conn_pending(conn) > BUSY_BYTES && conn->send_started_ns >= conn->client.ping_sent_ns);
    conn->client.pings_out = busy ? 0 : conn->client.pings_out;
    if (conn->client.pings_out + 1u > ping_max) {
        rb_conn_log(conn, RB_LOG_INF, "Stale Client Connection - Closing");
        rb_link_refuse(link, RB_CLOSE_STALE, "Stale Connection");
        return false;
    }
    conn->client.pings_out++;
    conn->client.ping_sent_ns = conn->core->now_ns;
    rb_link_write(link, RB_WIRE_PING);
    return true;
}

void rb_link_answer_ping(struct rb_link *link, bool with_lag, bool relays)
{
    char line[RB_WATERMARK_PONG_MAX];
    rb_link_write(link, with_lag ? rb_watermark_pong(link->conn.core, relays, line) : RB_WIRE_PONG);
}

void rb_link_report_slow(struct rb_link *link, bool close)
{
    struct rb_conn *conn = &link->conn;
    rb_conn_log(conn, RB_LOG_INF,
                "Slow Consumer Detected: WriteDeadline of %.3gs exceeded with %llu total bytes.",
                (double)rb_link_options(link).write_deadline_ns / 1e9,
                (unsigned long long)rb_conn_pending(conn));
    if (close) {
        rb_conn_want_end(conn, RB_CLOSE_SLOW_DEADLINE, true);
    }
}

void rb_link_stop_all(struct rb_list *links)
{
    for (struct rb_list *item = links->next; item != links; item = item->next) {
        rb_conn_want_end(&rb_link_in(item)->conn, RB_CLOSE_SHUTDOWN, false);
    }
}

/* Events of the connection */

void rb_link_open(struct rb_link *link)
{
    if (!rb_link_check_certificate(link)) { /* a reload has come since the handshake began */
        return;
    }
    set_state(link, link->kind == &rb_link_anonymous ? RB_LINK_LOGIN : RB_LINK_OPEN);
    link->secured_ns = link->conn.core->now_ns;
    rb_link_arm(link, rb_link_options(link).auth_timeout_ns);
    step(link, link->kind->open);
}

static void on_open(struct rb_conn *conn, bool greet)
{
    rb_link_secured(link_of(conn));
}

static void on_connected(struct rb_conn *conn, const struct rb_addr *local)
{
    struct rb_link *link = link_of(conn);
    if (rb_conn_open(conn)) {
        link->is_local = memcmp(local->ip, conn->client.peer.ip, sizeof(local->ip)) == 0;
        step(link, link->kind->connected);
        rb_link_begin_dialled(link);
    }
}

static struct rb_slice on_input(struct rb_conn *conn, struct rb_slice input)
{
    struct rb_link *link = link_of(conn);
    rb_link_check(link);
    conn->client.last_in_ns = conn->client.active_ns = conn->core->now_ns;
    if (link->state < RB_LINK_LOGIN) {
        rb_link_opening_input(link, input);
        input.len = 0;
    } else {
        input = link->kind->input(link, input);
    }
    rb_link_check(link);
    return rb_conn_open(conn) && link->state >= RB_LINK_LOGIN ? input
                                                              : (struct rb_slice){ NULL, 0 };
}

static void on_verdict(struct rb_conn *conn, const struct rb_verdict *verdict)
{
    struct rb_link *link = link_of(conn);
    rb_link_check(link);
    if (link->kind->verdict != NULL) {
        link->kind->verdict(link, verdict);
    } else {
        rb_link_take_verdict(link, verdict);
    }
    rb_link_check(link);
}

static void on_timer(struct rb_conn *conn)
{
    struct rb_link *link = link_of(conn);
    if (link->lacks_interest && !rb_budget_is_short(conn->core->budget, 4)) {
        link->lacks_interest = false;
        rb_link_fail(link, RB_CLOSE_MEMORY,
                     "memory was refused for its interest, which a new connection brings");
        return;
    }
    step(link, link->state < RB_LINK_LOGIN ? rb_link_opening_timer : link->kind->timer);
}

static void on_sent(struct rb_conn *conn)
{
    struct rb_link *link = link_of(conn);
    step(link, link->state < RB_LINK_LOGIN ? NULL : link->kind->sent);
}

/* A send holds at most what a slow peer reads within two deadlines: after the second miss the peer
 * reads nothing. */
static void on_stuck(struct rb_conn *conn)
{
    struct rb_link *link = link_of(conn);
    if (link->stuck_send_ns == conn->send_started_ns || !rb_conn_open(conn)) {
        rb_conn_want_end(conn, RB_CLOSE_SLOW_DEADLINE, true);
    } else {
        link->stuck_send_ns = conn->send_started_ns;
        step(link, link->kind->slow);
    }
}

static void end(struct rb_link *link)
{
    if (link->state < RB_LINK_LOGIN) {
        rb_link_opening_end(link);
    }
    link->kind->end(link);
    rb_holds_end(&link->holds, link->conn.core);
    rb_lead_fence_deinit(&link->lead_fence);
    rb_route_parser_deinit(&link->parser);
    if (link->dialer != NULL) {
        rb_dialer_lose(link->dialer);
    }
    set_state(link, RB_LINK_ENDED);
}

static void on_end(struct rb_conn *conn)
{
    step(link_of(conn), end);
}

static void on_free(struct rb_conn *conn)
{
    struct rb_link *link = link_of(conn);
    if (link->kind->free != NULL) {
        link->kind->free(link);
    }
}

static void on_release(struct rb_conn *conn)
{
    struct rb_link *link = link_of(conn);
    link->port->use_count--;
    rb_free(conn->core->budget, link, link->bytes);
}

static uint64_t pending_max(const struct rb_conn *conn)
{
    uint64_t own = link_of(conn)->kind->pending_max;
    uint64_t max = conn->core->options.max_pending * PENDING_FACTOR;
    return own != 0 ? own : max < PENDING_MIN ? PENDING_MIN : max;
}

static uint64_t write_deadline_ns(const struct rb_conn *conn)
{
    return rb_link_options(link_of(conn)).write_deadline_ns;
}

static const struct rb_conn_kind conn_kind = {
    .connected = on_connected,
    .open = on_open,
    .parse = on_input,
    .timer = on_timer,
    .pending_max = pending_max,
    .write_deadline_ns = write_deadline_ns,
    .stuck = on_stuck,
    .sent = on_sent,
    .verdict = on_verdict,
    .end = on_end,
    .free = on_free,
    .release = on_release,
};

static struct rb_link *make_link(struct rb_link_port *port, struct rb_conn_id id,
                                 const struct rb_addr *peer, struct rb_dialer *dialer)
{
    struct rb_core *core = port->core;
    size_t bytes = dialer != NULL ? dialer->kind->link->bytes : port->accept_bytes;
    struct rb_link *link = rb_alloc(core->budget, bytes);
    if (link == NULL) {
        return NULL;
    }
    port->use_count++;
    rb_conn_init(&link->conn, core, &conn_kind, id, peer);
    link->conn.client.type = port->type;
    link->conn.client.vital = dialer != NULL || (port->type & RB_TYPE_LEAF) == 0;
    link->conn.account = rb_account_get(core, core->settings->policy->accounts[0].id);
    link->port = port;
    link->kind = dialer != NULL       ? dialer->kind->link
                 : port->kind != NULL ? port->kind
                                      : &rb_link_anonymous;
    link->bytes = bytes;
    link->dialer = dialer;
    link->dialled = dialer != NULL;
    link->compression = RB_COMPRESSION_ACCEPT;
    rb_route_parser_init(&link->parser, rb_buffers_pool(&link->conn));
    link->parser.require_connect = link->kind == &rb_link_anonymous;
    link->parser.max_line = core->options.max_control_line * RB_ROUTE_LINE_FACTOR;
    rb_transport_set_user(core->transport, id, &link->conn);
    if (dialer == NULL) {
        rb_list_append(&port->anonymous, &link->conn.link_all);
    }
    return link;
}

struct rb_link *rb_link_acquire(struct rb_link_port *port, struct rb_conn_id id,
                                const struct rb_addr *peer, struct rb_dialer *dialer)
{
    struct rb_link *link = make_link(port, id, peer, dialer);
    if (link == NULL) {
        (void)rb_transport_close(port->core->transport, id);
    } else if (dialer == NULL) {
        rb_link_begin_accepted(link);
    } else if (rb_link_options(link).ws_path != NULL) {
        link->conn.client.type = RB_TYPE_LEAFNODE_WS;
    }
    return link;
}

void rb_link_adopt(struct rb_link_port *port, struct rb_conn *conn)
{
    struct rb_link *link = make_link(port, conn->id, &conn->client.peer, NULL);
    if (link == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    link->conn.client.type = RB_TYPE_LEAFNODE_WS;
    link->conn.client.proxied = conn->client.proxied;
    rb_codec_move(conn, &link->conn);
    rb_client_forget(conn);
    rb_link_open(link);
}
