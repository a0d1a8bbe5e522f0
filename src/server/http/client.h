/* client.h - the HTTP/1.1 client of OCSP and of the URL resolver (docs/internals/connections.md). */
#pragma once

#include <stdint.h>

#include "base/out.h"
#include "ringbus/errors.h"
#include "server/text/text.h"

struct rb_tls_context;
struct rb_tls_options;

#define RB_HTTP_WHY_MAX 256
#define RB_HTTP_URL_BYTES_MAX (16u << 10)

/** Only UNANSWERED says that something is wrong with the host or the way to it. */
enum rb_http_outcome {
    RB_HTTP_ANSWERED,
    RB_HTTP_UNANSWERED,
    RB_HTTP_OVERSIZED, /* the host has sent more than a bound of ours allows */
    RB_HTTP_STARVED,   /* this process lacks memory, a descriptor or a port */
};

struct rb_http_call {
    const char *url;       /* http or https; a login in it becomes basic authentication */
    const char *post_type; /* NULL: a GET */
    struct rb_slice post;
    struct rb_tls_context *tls; /* a client's; NULL: made from `tls_options` if it is needed */
    const struct rb_tls_options *tls_options;
    bool stays_secure; /* refuses a redirect from https to http */
    int cancel_fd;     /* the call fails once it is readable; -1: none */
    /** In and out: how long it may still wait for hosts. The process's own delays take nothing from it. */
    int64_t patience_ns;
    char why[RB_HTTP_WHY_MAX]; /* out, unless ANSWERED; it has no login */
};

/**
 * Sends the request and follows redirects. ANSWERED: the status was 200, and `body`, whose `max`
 * bounds it, has the whole body in place of its former content.
 * Thread: blocks, so neither a shard nor a helper thread.
 */
[[nodiscard]] enum rb_http_outcome rb_http_fetch(struct rb_http_call *call, struct rb_out *body);
/** Writes `url` without its login, for the log, and returns `out`. */
const char *rb_http_url_text(struct rb_slice url, char out[RB_HTTP_WHY_MAX]);
