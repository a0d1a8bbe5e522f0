/* opening.c - from a TCP connection to a link that its kind reads: proxy, TLS, WebSocket.
 *
 * Routes and gateways use only TLS from the first byte on. A leaf node that dials makes up to two
 * HTTP exchanges, CONNECT and the upgrade. Of an answer at most RB_HTTP_HEAD_MAX bytes and one
 * receive are kept, and what follows its head belongs to the next layer.
 */
#include "cluster/link/opening.h"

#include "cluster/link/dialer.h"
#include "core/conn/codec.h"
#include "proto/ws.h"

#define REQUEST_BYTES_MAX 8192

struct rb_link_exchange {
    struct rb_ws_offer offer;
    size_t len;
    uint8_t bytes[RB_HTTP_HEAD_MAX + RB_RECV_BYTES]; /* the request, then the answer */
};

__attribute__((format(printf, 3, 4))) static void
give_up(struct rb_link *link, enum rb_close_reason reason, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(link->why, sizeof(link->why), format, args);
    va_end(args);
    rb_conn_want_end(&link->conn, reason, true);
}

/* Says what a link before LOGIN waits for. */
static const char *step_name(const struct rb_link *link)
{
    return link->state == RB_LINK_TUNNELING   ? "proxy"
           : link->state == RB_LINK_UPGRADING ? "WebSocket upgrade"
           : link->state == RB_LINK_SECURING  ? "TLS handshake"
                                              : "no connection";
}

/* `host` NULL: the link was accepted. */
static void secure(struct rb_link *link, struct rb_tls_context *context, const char *host)
{
    if (!rb_codec_secure(&link->conn, context, host, rb_link_options(link).tls_timeout_ns)) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
    }
}

/* Accepting */

static void secure_accepted(struct rb_link *link, bool greet)
{
    struct rb_tls_context *context = rb_link_options(link).tls_accept;
    link->state = RB_LINK_SECURING;
    if (context == NULL) {
        rb_link_open(link);
        return;
    }
    if (greet && link->kind->greet != NULL) {
        link->kind->greet(link);
    }
    secure(link, context, NULL);
}

void rb_link_begin_accepted(struct rb_link *link)
{
    struct rb_link_options options = rb_link_options(link);
    if (options.tls_accept != NULL && !options.tls_after_info &&
        options.tls_first_fallback_ns > 0) {
        link->state = RB_LINK_WAITING;
        rb_link_arm(link, options.tls_first_fallback_ns);
    } else {
        secure_accepted(link, options.tls_after_info);
    }
}

/* Dialling */

/* Sends CONNECT or the upgrade request, according to the state. */
static void send_request(struct rb_link *link)
{
    struct rb_core *core = link->conn.core;
    struct rb_link_options options = rb_link_options(link);
    const struct rb_endpoint *to = &link->dialer->endpoint;
    struct rb_link_exchange *exchange = rb_alloc(core->budget, sizeof(*exchange));
    if (exchange == NULL) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
        return;
    }
    link->exchange = exchange;
    char authority[RB_ENDPOINT_TEXT_MAX];
    bool brackets = strchr(to->host, ':') != NULL;
    (void)snprintf(authority, sizeof(authority), "%s%s%s:%u", brackets ? "[" : "", to->host,
                   brackets ? "]" : "", to->port);
    struct rb_writer out = rb_writer_over(exchange->bytes, REQUEST_BYTES_MAX);
    if (link->state == RB_LINK_UPGRADING) {
        exchange->offer.deflate = options.ws_compression;
        exchange->offer.no_masking = options.ws_no_masking;
        core->env->entropy(core->env->ctx, exchange->offer.nonce, sizeof(exchange->offer.nonce));
        rb_ws_write_request(&out, &exchange->offer, rb_slice_text(authority),
                            rb_slice_text(options.ws_path));
        rb_link_arm(link, options.auth_timeout_ns);
    } else if (options.proxy != NULL) { /* a reload may have removed it */
        rb_http_write_connect(&out, rb_slice_text(authority), rb_slice_text(options.proxy->user),
                              rb_slice_text(options.proxy->pass));
        rb_link_arm(link, options.proxy->timeout_ns);
    }
    if (!out.ok || rb_writer_len(&out) == 0) {
        give_up(link, RB_CLOSE_PROTOCOL, "%s: the host is invalid, or the request too long",
                step_name(link));
        return;
    }
    rb_link_write(link, rb_slice_of(exchange->bytes, rb_writer_len(&out)));
}

static void upgrade_or_open(struct rb_link *link)
{
    if (link->dialer != NULL && rb_link_options(link).ws_path != NULL) {
        link->state = RB_LINK_UPGRADING;
        send_request(link);
    } else {
        rb_link_open(link);
    }
}

/* The other server is reached, directly or through the proxy. */
static void meet_server(struct rb_link *link)
{
    struct rb_link_options options = rb_link_options(link);
    link->state = RB_LINK_SECURING;
    if (options.tls_dial != NULL && (!options.tls_after_info || options.ws_path != NULL)) {
        secure(link, options.tls_dial, link->dialer->tls_host);
    } else {
        upgrade_or_open(link);
    }
}

void rb_link_begin_dialled(struct rb_link *link)
{
    struct rb_link_options options = rb_link_options(link);
    if (options.proxy == NULL) {
        meet_server(link);
        return;
    }
    link->state = RB_LINK_TUNNELING;
    if (options.proxy->tls) {
        secure(link, options.proxy_tls, options.proxy->host);
    } else {
        send_request(link);
    }
}

void rb_link_secured(struct rb_link *link)
{
    if (link->state != RB_LINK_TUNNELING) {
        upgrade_or_open(link);
        return;
    }
    send_request(link);
    rb_codec_tunnel(&link->conn);
}

void rb_link_start_tls(struct rb_link *link)
{
    struct rb_tls_context *context = rb_link_options(link).tls_dial;
    rb_assert(link->state == RB_LINK_OPEN && !rb_codec_is_tls(link->conn.client.codec));
    link->state = RB_LINK_SECURING;
    if (context == NULL) {
        give_up(link, RB_CLOSE_TLS, "the server requires TLS, which the remote does not have");
    } else {
        secure(link, context, link->dialer->tls_host);
    }
}

static void take_tunnel(struct rb_link *link, const struct rb_http_request *answer,
                        struct rb_slice rest)
{
    if (answer->status / 100 != 2) {
        give_up(link, RB_CLOSE_PROTOCOL, "the proxy answers CONNECT with status %u%s",
                answer->status, answer->status == 407 ? ": wrong username or password" : "");
        return;
    }
    meet_server(link);
    if (rest.len > 0) {
        rb_conn_receive(&link->conn, rest);
    }
}

static void take_upgrade(struct rb_link *link, const struct rb_http_request *answer,
                         struct rb_link_exchange *exchange, size_t head_len)
{
    struct rb_ws_accept accept = rb_ws_judge_response(answer, &exchange->offer);
    if (accept.error != NULL) {
        give_up(link, RB_CLOSE_PROTOCOL, "WebSocket upgrade: %s (HTTP status %u)", accept.error,
                answer->status);
    } else if (!rb_codec_frame(&link->conn, &accept)) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
    } else {
        rb_link_open(link);
        rb_codec_unframe(&link->conn, exchange->bytes + head_len, exchange->len - head_len);
    }
}

static void read_answer(struct rb_link *link, struct rb_slice input)
{
    struct rb_link_exchange *exchange = link->exchange;
    struct rb_http_request answer;
    size_t head_len = 0;
    enum rb_http_result result = RB_HTTP_TOO_LONG;
    if (input.len <= sizeof(exchange->bytes) - exchange->len) {
        memcpy(exchange->bytes + exchange->len, input.ptr, input.len);
        exchange->len += input.len;
        result =
            rb_http_parse_response(rb_slice_of(exchange->bytes, exchange->len), &answer, &head_len);
    }
    if (result == RB_HTTP_MORE) {
        return;
    }
    link->exchange = NULL;
    if (result != RB_HTTP_DONE) {
        give_up(link, RB_CLOSE_PROTOCOL, "%s: the answer is %s", step_name(link),
                result == RB_HTTP_BAD ? "not HTTP" : "too long");
    } else if (link->state == RB_LINK_TUNNELING) {
        take_tunnel(link, &answer,
                    rb_slice_of(exchange->bytes + head_len, exchange->len - head_len));
    } else {
        take_upgrade(link, &answer, exchange, head_len);
    }
    rb_free(link->conn.core->budget, exchange, sizeof(*exchange));
}

/* Events */

void rb_link_opening_input(struct rb_link *link, struct rb_slice input)
{
    if (link->exchange != NULL) {
        read_answer(link, input);
    } else if (link->state == RB_LINK_WAITING) {
        secure_accepted(link, false);
        if (link->state != RB_LINK_SECURING) { /* a reload has removed TLS */
            rb_conn_want_end(&link->conn, RB_CLOSE_TLS, true);
        } else if (rb_conn_open(&link->conn)) {
            rb_codec_receive(&link->conn, input);
        }
    }
}

void rb_link_opening_timer(struct rb_link *link)
{
    if (link->state == RB_LINK_WAITING) {
        secure_accepted(link, true);
    } else {
        give_up(link, RB_CLOSE_READ, "%s: timed out", step_name(link));
    }
}

void rb_link_opening_end(struct rb_link *link)
{
    struct rb_conn *conn = &link->conn;
    rb_free(conn->core->budget, link->exchange, sizeof(*link->exchange));
    link->exchange = NULL;
    if (link->why[0] != '\0' || (conn->client.type & RB_TYPE_LEAF) == 0) {
        return;
    }
    const char *error = rb_codec_tls_error(conn->client.codec);
    bool lost =
        conn->client.end_reason == RB_CLOSE_CLIENT || conn->client.end_reason == RB_CLOSE_READ;
    (void)snprintf(link->why, sizeof(link->why), "%s: %s", step_name(link),
                   error != NULL                             ? error
                   : conn->client.end_reason == RB_CLOSE_TLS ? "timed out"
                   : !lost ? rb_close_reason_text(conn->client.end_reason)
                   : link->state == RB_LINK_CONNECTING ? "refused or unreachable"
                                                       : "the other side closed the connection");
}
