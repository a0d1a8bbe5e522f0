/* http_inside.h - shared by the files of this folder. */
#pragma once

#include "base/out.h"
#include "ringbus/env.h"
#include "server/http/client.h"

#define RB_HTTP_WIRE_BYTES_MAX (8u << 20) /* of one reply, with its heads, chunk sizes and TLS */
#define RB_HTTP_PIECE_BYTES 4096

/* url.c */

/** Slices of a URL's text, still escaped. */
struct rb_http_url {
    bool secure;
    struct rb_slice login;       /* with its '@'; empty: none */
    struct rb_slice authority;   /* "host:port" as it was written */
    struct rb_slice host, port;  /* without brackets; the scheme's port if there is none */
    struct rb_slice path, query; /* the query with its '?' */
};
[[nodiscard]] bool rb_http_url_parse(struct rb_slice text, struct rb_http_url *ret_url);
/** Writes the URL that a redirect from `base` names. The login stays within its origin. Source: RFC 3986, 5.2. */
void rb_http_url_follow(const struct rb_http_url *base, struct rb_slice location,
                        struct rb_out *out);
/** Writes the request line and the headers that come from the URL. */
void rb_http_url_request(const struct rb_http_url *url, const char *method, struct rb_out *out);

/* reply.c */

struct rb_http_reply {
    /** Gives the next bytes, and lends them until its next call. Empty: there are no more. */
    struct rb_slice (*receive)(void *ctx);
    void *ctx;
    struct rb_out *location, *body; /* empty ones; only status 200 gives a body */
    uint32_t status;
};
/** ANSWERED: a reply of any status was whole. Source: RFC 9112, 4 to 7. */
[[nodiscard]] enum rb_http_outcome rb_http_reply_read(struct rb_http_reply *reply);

/* stream.c */

/** One connection. After its first failure it sends and receives nothing. */
struct rb_http_stream {
    struct rb_http_call *call;
    enum rb_http_outcome outcome; /* ANSWERED until something fails */
    struct rb_env env;
    int64_t slice_ms;
    int fd;
    struct rb_tls *tls;
    size_t received_bytes;
    struct rb_slice unread; /* in `wire` */
    uint8_t wire[RB_HTTP_PIECE_BYTES], plain[RB_HTTP_PIECE_BYTES];
};
/** The caller closes the stream, also if it has failed. */
void rb_http_stream_open(struct rb_http_stream *stream, struct rb_http_call *call,
                         const struct rb_http_url *url);
void rb_http_stream_close(struct rb_http_stream *stream);
void rb_http_stream_send(struct rb_http_stream *stream, struct rb_slice bytes);
/** The `receive` of a reply, with the stream as `ctx`. */
struct rb_slice rb_http_stream_receive(void *ctx);
/** Remembers the first failure only. */
void rb_http_stream_fail(struct rb_http_stream *stream, enum rb_http_outcome outcome,
                         const char *why);
