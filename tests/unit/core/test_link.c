/* Each layer in front of the protocol (PROXY header, TLS, WebSocket upgrade, HTTPS) gives what it did not need to the next
 * one, however the network cuts the bytes: in one piece, in two at any place, byte by byte. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "limit.h"
#include "ringbus/ringbus.h"
#include "test.h"
#include "tls_pair.h"

#define PAUSE_NS 200000 /* between two pieces: the server has mostly taken the first */
#define UPGRADE                                                                                    \
    "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"           \
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
#define CONNECT "CONNECT {\"verbose\":false}\r\nPING\r\n"
#define PROXY "PROXY TCP4 192.0.2.1 192.0.2.2 4000 4222\r\n"

enum { WHOLE = 0, BYTES = -1 }; /* other cuts: so many bytes, then the rest */

struct client {
    int fd;
    struct rb_tls *tls; /* NULL: plain */
    struct wire out, in;
};

struct visit {
    struct rb_slice before; /* in clear, in one piece with what follows */
    bool hears_info;        /* in clear, before TLS begins */
    bool tls;
    bool ends; /* the client sends nothing more after its request, and says so */
    struct rb_slice request;
    const char *answer;
};

static char *certs;
static struct rb_tls_context *client_context;

static int make_certs(void **state)
{
    struct rb_tls_options options = { .client = true, .insecure = true };
    char error[512];
    certs = certs_create();
    return rb_tls_context_create(&options, &client_context, error, sizeof(error)) == RB_OK ? 0 : -1;
}

static int remove_certs(void **state)
{
    rb_tls_context_release(client_context);
    certs_remove(certs);
    return 0;
}

TEST_GROUP(.setup = make_certs, .teardown = remove_certs);

/* `format` names the certificate and its key up to three times. */
static struct rb_server *start(const char *format)
{
    char text[4096], tls[1024], error[512];
    (void)snprintf(tls, sizeof(tls), "cert_file: '%s', key_file: '%s', " LIMIT_TIMEOUT,
                   cert_path(certs, "server-ecdsa.pem"), cert_path(certs, "server-ecdsa-key.pem"));
    (void)snprintf(text, sizeof(text), format, tls, tls, tls);
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.config_text = text;
    options.start_timeout_ns = LIMIT_NS;
    options.jetstream = RB_JETSTREAM_OFF;
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    if (server == NULL) {
        fail_msg("start: %s", error);
    }
    return server;
}

static uint16_t port_of(const char *url)
{
    assert_non_null(url);
    return (uint16_t)atoi(strrchr(url, ':') + 1);
}

static void dial(struct client *c, uint16_t port)
{
    struct sockaddr_in addr = { .sin_family = AF_INET,
                                .sin_port = htons(port),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int on = 1;
    *c = (struct client){ .fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0) };
    assert_int_equal(connect(c->fd, (struct sockaddr *)&addr, sizeof(addr)), 0);
    assert_int_equal(setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)), 0);
}

static void hang_up(struct client *c)
{
    (void)close(c->fd);
    rb_tls_destroy(c->tls);
    wire_free(&c->out);
    wire_free(&c->in);
}

/* Sends all that waits, cut as `cut` says. */
static void flush(struct client *c, int cut)
{
    while (c->out.begin < c->out.end) {
        size_t len = c->out.end - c->out.begin;
        if (cut == BYTES) {
            len = 1;
        } else if (cut > 0 && (size_t)cut < len) {
            len = (size_t)cut;
        }
        assert_int_equal(send(c->fd, c->out.bytes + c->out.begin, len, MSG_NOSIGNAL), len);
        c->out.begin += len;
        if (c->out.begin < c->out.end) {
            (void)nanosleep(&(struct timespec){ .tv_nsec = PAUSE_NS }, NULL);
        }
        cut = cut == BYTES ? BYTES : WHOLE;
    }
}

/* False: nothing came in time, or the server hung up. */
static bool receive(struct client *c)
{
    uint8_t bytes[8192];
    struct pollfd pfd = { .fd = c->fd, .events = POLLIN };
    ssize_t got = poll(&pfd, 1, LIMIT_MS) == 1 ? read(c->fd, bytes, sizeof(bytes)) : 0;
    return got > 0 && wire_sink(&c->in, bytes, (size_t)got);
}

/* True when `text` comes, decrypted if there is TLS. */
static bool hears(struct client *c, const char *text)
{
    static char heard[65536];
    size_t len = 0;
    for (;;) {
        size_t got = c->in.end - c->in.begin;
        if (c->tls != NULL) {
            (void)tls_read_all(c->tls, &c->in, &c->out, (uint8_t *)heard + len,
                               sizeof(heard) - 1 - len, &got);
        } else if (got > 0) {
            memcpy(heard + len, c->in.bytes + c->in.begin, got);
            c->in.begin += got;
        }
        len += got;
        heard[len] = '\0';
        if (strstr(heard, text) != NULL) {
            return true;
        }
        if (!receive(c)) {
            return false;
        }
    }
}

/* The client's last message of the handshake waits in `out` afterwards. */
static bool shake(struct client *c, int cut)
{
    assert_int_equal(rb_tls_create(client_context, &c->tls), RB_OK);
    for (;;) {
        struct rb_slice in = rb_slice_of(c->in.bytes + c->in.begin, c->in.end - c->in.begin);
        size_t before = in.len;
        enum rb_tls_result result = rb_tls_handshake(c->tls, &in, wire_sink, &c->out);
        c->in.begin += before - in.len;
        if (result != RB_TLS_MORE) {
            return result == RB_TLS_DONE;
        }
        flush(c, cut);
        if (!receive(c)) {
            return false;
        }
    }
}

/* Returns how many bytes went out last, in one piece if `cut` permits. */
static int visit(uint16_t port, const struct visit *visit, int cut)
{
    struct client c;
    dial(&c, port);
    if (visit->hears_info && !hears(&c, " \r\n")) {
        fail_msg("no INFO, cut %d", cut);
    }
    if (visit->before.len > 0) {
        (void)wire_sink(&c.out, visit->before.ptr, visit->before.len);
    }
    struct rb_slice request = visit->request;
    if (!visit->tls) {
        (void)wire_sink(&c.out, request.ptr, request.len);
    } else if (!shake(&c, cut) || rb_tls_write(c.tls, request, wire_sink, &c.out) != RB_TLS_DONE) {
        fail_msg("no handshake, cut %d", cut);
    }
    int last = (int)(c.out.end - c.out.begin);
    flush(&c, cut);
    if (visit->ends) {
        assert_int_equal(shutdown(c.fd, SHUT_WR), 0);
    }
    if (!hears(&c, visit->answer)) {
        fail_msg("no \"%s\" to \"%.10s...\", cut %d", visit->answer, (const char *)request.ptr,
                 cut);
    }
    hang_up(&c);
    return last;
}

static void visit_all_ways(uint16_t port, const struct visit *how)
{
    int bytes = visit(port, how, WHOLE);
    (void)visit(port, how, BYTES);
    for (int cut = 1; cut < bytes; cut += 5) {
        (void)visit(port, how, cut);
    }
}

TEST(plain)
{
    struct rb_server *server =
        start("listen: '127.0.0.1:-1', proxy_protocol: true\n"
              "http: '127.0.0.1:-1'\n"
              "websocket { listen: '127.0.0.1:-1', handshake_timeout: '60s', no_tls: true }\n");
    const struct visit with_header = { .before = RB_S(PROXY),
                                       .request = RB_S(CONNECT),
                                       .answer = "PONG" };
    const struct visit upgrade = { .request = RB_S(UPGRADE), .answer = "INFO" };
    const struct visit varz = { .request = RB_S("GET /varz HTTP/1.1\r\nHost: a\r\n\r\n"),
                                .answer = "server_id" };
    visit_all_ways(rb_server_port(server), &with_header);
    visit_all_ways(port_of(rb_server_websocket_url(server)), &upgrade);
    visit_all_ways(port_of(rb_server_monitor_url(server)), &varz);
    rb_server_stop(server);
}

TEST(tls_first)
{
    struct rb_server *server =
        start("listen: '127.0.0.1:-1', proxy_protocol: true, https: '127.0.0.1:-1'\n"
              "tls { %s, handshake_first: true }\n"
              "websocket { listen: '127.0.0.1:-1', handshake_timeout: '60s', tls { %s } }\n");
    const struct visit client = { .tls = true, .request = RB_S(CONNECT), .answer = "PONG" };
    const struct visit short_one = {
        .tls = true, .ends = true, .request = RB_S(CONNECT), .answer = "PONG"
    };
    const struct visit with_header = {
        .before = RB_S(PROXY), .tls = true, .request = RB_S(CONNECT), .answer = "PONG"
    };
    const struct visit upgrade = { .tls = true, .request = RB_S(UPGRADE), .answer = "INFO" };
    const struct visit varz = { .tls = true,
                                .request = RB_S("GET /varz HTTP/1.1\r\nHost: a\r\n\r\n"),
                                .answer = "server_id" };
    visit_all_ways(rb_server_port(server), &client);
    visit_all_ways(rb_server_port(server), &short_one);
    visit_all_ways(rb_server_port(server), &with_header);
    visit_all_ways(port_of(rb_server_websocket_url(server)), &upgrade);
    visit_all_ways(port_of(rb_server_monitor_url(server)), &varz);
    rb_server_stop(server);
}

TEST(tls_after_info)
{
    struct rb_server *server = start("listen: '127.0.0.1:-1', allow_non_tls: true, tls { %s }\n");
    const struct visit client = {
        .hears_info = true, .tls = true, .request = RB_S(CONNECT), .answer = "PONG"
    };
    const struct visit without = { .hears_info = true, .request = RB_S(CONNECT), .answer = "PONG" };
    visit_all_ways(rb_server_port(server), &client);
    visit_all_ways(rb_server_port(server), &without);
    rb_server_stop(server);
}

/* `part` again and again, `bytes` in all, between two ends. */
static struct rb_slice long_text(const char *begin, const char *part, size_t bytes, const char *end)
{
    size_t cap = strlen(begin) + bytes + strlen(end), len = strlen(begin);
    char *text = malloc(cap + strlen(part) + 1);
    assert_non_null(text);
    memcpy(text, begin, len);
    for (; len + strlen(part) + strlen(end) <= cap; len += strlen(part)) {
        memcpy(text + len, part, strlen(part));
    }
    memcpy(text + len, end, strlen(end));
    return rb_slice_of(text, len + strlen(end));
}

static void visit_with(uint16_t port, struct visit visit_one, struct rb_slice request)
{
    visit_one.request = request;
    (void)visit(port, &visit_one, WHOLE);
    (void)visit(port, &visit_one, 1000);
    free((void *)(uintptr_t)request.ptr);
}

/* What nats-server reads of strangers is read here: a PROXY header of 64 KiB, an upgrade of 1 MiB, and a client that does not wait
 * for the end of its handshake before it publishes. */
TEST(long_inputs)
{
    static uint8_t header[16 + 65535] = "\r\n\r\n\0\r\nQUIT\n\x21\x11\xff\xff\xc0\0\2\1\xc0\0\2\2";
    struct rb_server *server =
        start("listen: '127.0.0.1:-1', proxy_protocol: true\n"
              "tls { %s, handshake_first: true }\n"
              "websocket { listen: '127.0.0.1:-1', handshake_timeout: '60s', tls { %s } }\n");
    uint16_t port = rb_server_port(server), ws = port_of(rb_server_websocket_url(server));
    struct visit client = { .tls = true, .request = RB_S(CONNECT), .answer = "PONG" };
    visit_with(
        port, client,
        long_text("CONNECT {\"verbose\":false}\r\n", "PUB a 2\r\nhi\r\n", 2 << 20, "PING\r\n"));
    client.before = rb_slice_of(header, sizeof(header));
    (void)visit(port, &client, WHOLE);
    for (int cut = 1; cut < 60; cut += 7) {
        (void)visit(port, &client, cut);
    }
    struct visit browser = { .tls = true, .answer = "INFO" };
    const char *rest = strchr(UPGRADE, '\n') + 1;
    visit_with(ws, browser, long_text("GET / HTTP/1.1\r\n", "A: b\r\n", 1 << 20, rest));
    char cookies_end[512];
    (void)snprintf(cookies_end, sizeof(cookies_end), "\r\n%s", rest);
    visit_with(ws, browser, long_text("GET / HTTP/1.1\r\nCookie: ", "a=b; ", 1000000, cookies_end));
    browser.answer = "431 ";
    visit_with(ws, browser, long_text("GET / HTTP/1.1\r\n", "A: b\r\n", 1200000, rest));
    rb_server_stop(server);
}
