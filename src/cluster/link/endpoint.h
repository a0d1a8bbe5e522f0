/* endpoint.h - the host and port at which another server listens, and their forms as text. */
#pragma once

#include <stdio.h>
#include <string.h>

#include "ringbus/slice.h"
#include "ringbus/transport.h"

/** Bytes of a host, or of a server's id or name, with the NUL. */
#define RB_LINK_TEXT_MAX 256
#define RB_ENDPOINT_TEXT_MAX (RB_LINK_TEXT_MAX + RB_ADDR_TEXT_MAX + 16)
/** Bytes of the reason why there is no link to an endpoint. */
#define RB_WHY_MAX 160

struct rb_advertised;

struct rb_endpoint {
    char host[RB_LINK_TEXT_MAX];
    uint16_t port;
    struct rb_addr addr; /* family 0: `host` is still to be looked up */
};

/** Sets `addr`, too, if the host is an address. */
struct rb_endpoint rb_endpoint_of(const char *host, uint16_t port);
/** Reads "nats-route://host:port/". */
bool rb_endpoint_parse(struct rb_slice url, struct rb_endpoint *ret_endpoint);
/** Writes such a URL. */
struct rb_slice rb_endpoint_url(struct rb_slice host, uint16_t port,
                                char out[RB_ENDPOINT_TEXT_MAX]);
/** Writes "host:port" of the first advertised host of a listener at `bound`; empty: there is none. */
struct rb_slice rb_endpoint_advertised(const struct rb_advertised *advertised, uint16_t bound,
                                       char out[RB_ENDPOINT_TEXT_MAX]);
/** Writes "host:port" for a person, and the address if the host is a name. Returns `out`. */
const char *rb_endpoint_format(const struct rb_endpoint *endpoint, char out[RB_ENDPOINT_TEXT_MAX]);

static inline void rb_copy_text(char out[RB_LINK_TEXT_MAX], struct rb_slice text)
{
    (void)snprintf(out, RB_LINK_TEXT_MAX, "%.*s", RB_S_ARG(text));
}

static inline bool rb_is_text(const char *text, struct rb_slice other)
{
    return rb_slice_equal(rb_slice_text(text), other);
}

/** True for an address, which need not be looked up. */
static inline bool rb_host_is_number(const char *host)
{
    return strspn(host, "0123456789.") == strlen(host) || strchr(host, ':') != NULL;
}

static inline bool rb_addr_same(const struct rb_addr *a, const struct rb_addr *b)
{
    return a->family == b->family && a->port == b->port &&
           memcmp(a->ip, b->ip, a->family == 6 ? 16 : 4) == 0;
}
