/* http_server.h - a small HTTP/1.1 server over a transport: GET and HEAD, one answer at a time per
 * connection.
 *
 * Bounds: RB_HTTP_CONNS_MAX connections (one that idles, else the oldest unfinished request, else a
 * client that does not read its answer makes room for a new one; else the new one is refused with
 * 503), a head of RB_HTTP_HEAD_MAX bytes within 5 s, no request bodies, 60 s of idling between
 * requests, and a client that takes less than a piece of its answer in 10 s is closed.
 */
#pragma once

#include <stdint.h>

#include "base/out.h"
#include "proto/http.h"
#include "ringbus/env.h"
#include "ringbus/mem.h"
#include "ringbus/transport.h"
#include "server/text/text.h"

#define RB_HTTP_CONNS_MAX 128
#define RB_HTTP_ORIGIN_MAX 288 /* a scheme, the longest host name and a port */
#define RB_HTTP_HEAD_TIMEOUT_NS (5 * UINT64_C(1000000000))
#define RB_HTTP_IDLE_TIMEOUT_NS (60 * UINT64_C(1000000000))
#define RB_HTTP_SEND_TIMEOUT_NS (10 * UINT64_C(1000000000))
#define RB_HTTP_SEND_BYTES (256 * 1024)        /* one piece of an answer */
#define RB_HTTP_BODY_MAX (64 * 1024 * 1024)    /* one answer */
#define RB_HTTP_BODIES_MAX (256 * 1024 * 1024) /* all answers that are being sent */

struct rb_http_response {
    int status;
    const char *content_type; /* static */
    char origin
        [RB_HTTP_ORIGIN_MAX]; /* whose pages may read the answer; empty: only the server's own */
    bool no_sniff;            /* X-Content-Type-Options: nosniff */
    const char *allow;        /* static; NULL: no such header */
    struct rb_out body;       /* taken by the server */
    struct rb_conn_id conn;   /* the requesting connection; set by the server */
    bool later;               /* rb_http_server_answer() follows */
};

/** Makes `response` plain text, and appends `text` to its body. */
void rb_http_plain(struct rb_http_response *response, int status, const char *text);
/** Fills `response`, whose body is initialised and empty; or sets `later`, and nothing else. */
typedef void (*rb_http_handler)(void *ctx, const struct rb_http_request *request,
                                struct rb_http_response *response);

struct rb_http_options {
    enum rb_fd_pool reserve;        /* of its listeners */
    struct rb_transport *transport; /* must outlive the server, which alone polls it */
    struct rb_env *env;
    struct rb_budget *budget;
    rb_http_handler handler; /* gets GET and HEAD only */
    /**
     * Returns the context of a new connection, with a count that the server gives back; NULL: plain
     * HTTP. The function may be NULL.
     */
    struct rb_tls_context *(*tls)(void *ctx);
    void *ctx;
};

struct rb_tls_context;
struct rb_http_server;
[[nodiscard]] enum rb_err rb_http_server_create(const struct rb_http_options *options,
                                                struct rb_http_server **ret_server);
/** Call after the transport was destroyed: sends under way borrow the server's memory. */
void rb_http_server_destroy(struct rb_http_server *server);
/** Errors: those of rb_transport_listen. */
[[nodiscard]] enum rb_err rb_http_server_listen(struct rb_http_server *server,
                                                const struct rb_addr *addr,
                                                struct rb_addr *ret_bound);
/** Polls once, for at most `timeout_ns` (less when a timer is due), and handles the events. */
void rb_http_server_turn(struct rb_http_server *server, int64_t timeout_ns);
/**
 * Answers a request whose response said `later`; `response->conn` is its connection. Takes the
 * body, also when the client has gone.
 */
void rb_http_server_answer(struct rb_http_server *server, struct rb_http_response *response);
uint32_t rb_http_server_conn_count(const struct rb_http_server *server);
