/* origin.c - see origin.h. */
#include "proto/origin.h"

#include <string.h>

static bool parse_port(struct rb_slice text, uint32_t *ret_port)
{
    uint64_t port = 0;
    if (!rb_slice_decimal(text, 5, &port)) {
        return false;
    }
    *ret_port = (uint32_t)port;
    return port <= UINT16_MAX;
}

bool rb_web_origin_parse_host(struct rb_slice text, uint32_t port_default,
                              struct rb_web_origin *origin)
{
    size_t end = 0;
    *origin = (struct rb_web_origin){ .scheme = origin->scheme, .port = port_default };
    if (text.len == 0) {
        return true; /* its pointer may be NULL */
    }
    bool bracket = text.ptr[0] == '[';
    while (end < text.len && text.ptr[end] != (bracket ? ']' : ':')) {
        end++;
    }
    if (bracket && end == text.len) {
        return false;
    }
    origin->host = rb_slice_of(text.ptr + bracket, end - bracket);
    end += bracket;
    if (end == text.len) {
        return true;
    }
    return text.ptr[end] == ':' &&
           parse_port(rb_slice_of(text.ptr + end + 1, text.len - end - 1), &origin->port);
}

bool rb_web_origin_parse(struct rb_slice text, struct rb_web_origin *origin)
{
    const uint8_t *mark = memmem(text.ptr, text.len, "://", 3);
    if (mark == NULL || mark == text.ptr) {
        return false;
    }
    origin->scheme = rb_slice_of(text.ptr, (size_t)(mark - text.ptr));
    struct rb_slice rest = rb_slice_of(mark + 3, text.len - origin->scheme.len - 3);
    size_t len = 0;
    while (len < rest.len && (rest.ptr[len] == 0 || strchr("/?#", rest.ptr[len]) == NULL)) {
        if (rest.ptr[len] <= ' ' || rest.ptr[len] >= 0x7f ||
            strchr("@\\%", rest.ptr[len]) != NULL) {
            return false; /* nothing that two readers might understand differently */
        }
        len++;
    }
    bool https = rb_slice_equal_fold(origin->scheme, RB_S("https"));
    return rb_web_origin_parse_host(rb_slice_of(rest.ptr, len), https ? 443 : 80, origin) &&
           origin->host.len > 0;
}

bool rb_web_origin_equal(const struct rb_web_origin *a, const struct rb_web_origin *b)
{
    return a->port == b->port && rb_slice_equal_fold(a->host, b->host) &&
           rb_slice_equal_fold(a->scheme, b->scheme);
}

struct rb_slice rb_web_origin_host_of(const struct rb_http_request *request)
{
    struct rb_slice host;
    return rb_http_authority(request, &host) ? host : rb_http_find(request, "Host");
}
