/* route_url.h - addresses of other servers and of the route listener: "nats://user:password@host:port". */
#pragma once

#include <stdint.h>

#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_cluster_route;

struct rb_route_url {
    const char *scheme;      /* lower case; may be empty */
    const char *path;        /* as written; may be empty */
    const char *host;        /* without brackets; empty in "nats://:6222" */
    const char *user, *pass; /* decoded; NULL: not given */
    int32_t port;            /* -1 to 65535 */
    bool tls;                /* the scheme asks for it */
};

/**
 * Reads a URL with scheme nats, nats-route or tls. Strings are copied into `arena`. Returns NULL,
 * or the error, in words without any part of `text`, since each part may be a password.
 */
[[nodiscard]] const char *rb_route_url_read(struct rb_arena *arena, struct rb_slice text,
                                            struct rb_route_url *ret_url);
/** The same for an HTTP proxy, whose port follows from the scheme unless it is given. */
[[nodiscard]] const char *rb_proxy_url_read(struct rb_arena *arena, struct rb_slice text,
                                            struct rb_route_url *ret_url);
/** The same for a URL to dial. */
typedef const char *rb_url_reader(struct rb_arena *arena, struct rb_slice text,
                                  struct rb_cluster_route *ret_route);
/** Of a route or gateway: host and port are required. */
[[nodiscard]] rb_url_reader rb_route_read;
/** Of a leaf node's remote: the port is 7422 unless given; the scheme chooses TLS and WebSocket. */
[[nodiscard]] rb_url_reader rb_leaf_url_read;
/**
 * Returns `text`, malformed or not, with "[REDACTED]" for its query, its fragment and its password,
 * or for a user without one, which is a token. NULL: no memory.
 */
const char *rb_route_url_show(struct rb_arena *arena, struct rb_slice text);
