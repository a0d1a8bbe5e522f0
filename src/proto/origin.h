/* origin.h - the origin of a web page (RFC 6454), and the host that a request is for. */
#pragma once

#include <stdint.h>

#include "proto/http.h"
#include "ringbus/slice.h"

/** The slices lie in the text that was parsed. */
struct rb_web_origin {
    struct rb_slice scheme, host; /* the host has no brackets */
    uint32_t port;
};

/** Reads "scheme://host[:port]", and leaves out a path behind it. */
bool rb_web_origin_parse(struct rb_slice text, struct rb_web_origin *origin);
/** Reads "host", "host:port", "[v6]" or "[v6]:port", and keeps the scheme. The host may be empty. */
bool rb_web_origin_parse_host(struct rb_slice text, uint32_t port_default,
                              struct rb_web_origin *origin);
bool rb_web_origin_equal(const struct rb_web_origin *a, const struct rb_web_origin *b);
/** Returns the authority of the request's target, or else its Host header; empty: it has neither. */
struct rb_slice rb_web_origin_host_of(const struct rb_http_request *request);
