/* access.c - see access.h. */
#include "server/monitor/access.h"

#include <string.h>

#include "proto/origin.h"
#include "ringbus/transport.h"

/* No other site can serve a page under these. Browsers always name a host. */
static bool is_local_host(struct rb_slice host)
{
    struct rb_addr addr;
    return host.len == 0 || rb_slice_equal_fold(host, RB_S("localhost")) ||
           (rb_addr_parse_ip(host, &addr) && (rb_addr_is_loopback(&addr) || rb_addr_is_any(&addr)));
}

/* A program that writes its request by hand makes up a name such as "x". No site of the Internet has a name without
 * a dot, and every browser sends both of these headers. */
static bool is_handwritten(const struct rb_http_request *request, struct rb_slice host)
{
    const bool is_one_word =
        memchr(host.ptr, '.', host.len) == NULL && memchr(host.ptr, ':', host.len) == NULL;
    return is_one_word && rb_http_find(request, "User-Agent").len == 0 &&
           rb_http_find(request, "Accept-Encoding").len == 0;
}

/* The port of the Host does not count, since tunnels and proxies have their own. */
struct rb_monitor_access rb_monitor_access_of(const struct rb_http_request *request,
                                              const char *allowed)
{
    const struct rb_slice origin_text = rb_http_find(request, "Origin");
    struct rb_web_origin target = { 0 }, origin = { 0 };
    const bool has_target = rb_web_origin_parse_host(rb_web_origin_host_of(request), 0, &target);
    const bool has_origin = origin_text.len > 0 && rb_web_origin_parse(origin_text, &origin);
    struct rb_monitor_access access = {
        .host = has_target && (is_local_host(target.host) || is_handwritten(request, target.host))
    };
    for (struct rb_slice rest = rb_slice_text(allowed), text;
         rb_slice_next_part(&rest, ' ', &text) && text.len > 0;) {
        struct rb_web_origin entry = { 0 };
        const bool is_origin = rb_web_origin_parse(text, &entry);
        if (is_origin && has_origin && rb_web_origin_equal(&entry, &origin)) {
            access.origin = origin_text;
        }
        access.host |= has_target && (is_origin || rb_web_origin_parse_host(text, 0, &entry)) &&
                       rb_slice_equal_fold(entry.host, target.host);
    }
    return access;
}
