/* endpoint.c - see endpoint.h. */
#include "cluster/link/endpoint.h"

#include <stdlib.h>

#include "core/settings.h"

#define SCHEME "nats-route://"

struct rb_endpoint rb_endpoint_of(const char *host, uint16_t port)
{
    struct rb_endpoint endpoint = { .port = port };
    rb_copy_text(endpoint.host, rb_slice_text(host));
    if (rb_host_is_number(host) && rb_addr_parse(host, port, &endpoint.addr) != RB_OK) {
        endpoint.addr = (struct rb_addr){ 0 };
    }
    return endpoint;
}

bool rb_endpoint_parse(struct rb_slice url, struct rb_endpoint *ret_endpoint)
{
    char text[RB_LINK_TEXT_MAX];
    struct rb_slice scheme = RB_S(SCHEME);
    if (!rb_slice_starts(url, scheme) || url.len - scheme.len >= sizeof(text)) {
        return false;
    }
    rb_copy_text(text, rb_slice_of(url.ptr + scheme.len, url.len - scheme.len));
    text[strcspn(text, "/")] = '\0';
    char *colon = strrchr(text, ':');
    uint16_t port = colon == NULL ? 0 : (uint16_t)strtoul(colon + 1, NULL, 10);
    if (port == 0 || colon == text) {
        return false;
    }
    bool quoted = text[0] == '[' && colon - text > 2 && colon[-1] == ']';
    *(colon - quoted) = '\0';
    *ret_endpoint = rb_endpoint_of(text + quoted, port);
    return true;
}

struct rb_slice rb_endpoint_url(struct rb_slice host, uint16_t port, char out[RB_ENDPOINT_TEXT_MAX])
{
    bool v6 = memchr(host.ptr, ':', host.len) != NULL;
    (void)snprintf(out, RB_ENDPOINT_TEXT_MAX, v6 ? SCHEME "[%.*s]:%u/" : SCHEME "%.*s:%u/",
                   RB_S_ARG(host), port);
    return rb_slice_text(out);
}

struct rb_slice rb_endpoint_advertised(const struct rb_advertised *advertised, uint16_t bound,
                                       char out[RB_ENDPOINT_TEXT_MAX])
{
    if (advertised->host_count == 0 || bound == 0) {
        return RB_S("");
    }
    struct rb_slice url = rb_endpoint_url(advertised->hosts[0],
                                          advertised->port != 0 ? advertised->port : bound, out);
    return rb_slice_of(url.ptr + strlen(SCHEME), url.len - strlen(SCHEME "/"));
}

const char *rb_endpoint_format(const struct rb_endpoint *endpoint, char out[RB_ENDPOINT_TEXT_MAX])
{
    char ip[RB_ADDR_TEXT_MAX];
    const char *host = endpoint->host;
    if (endpoint->addr.family != 0 && !rb_host_is_number(host)) {
        (void)snprintf(out, RB_ENDPOINT_TEXT_MAX, "%s:%u (%s)", host, endpoint->port,
                       rb_addr_format_ip(&endpoint->addr, ip));
    } else {
        (void)snprintf(out, RB_ENDPOINT_TEXT_MAX, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u",
                       host, endpoint->port);
    }
    return out;
}
