/* url.c - URLs: their parts, the target of a redirect, and their share of a request. */
#include "server/http/http_inside.h"

#include <stdio.h>

#include <openssl/evp.h>

#include "base/ascii.h"
#include "base/out.h"
#include "proto/http.h"

/* Takes the front of *rest, up to one of `stops`. */
static struct rb_slice take_until(struct rb_slice *rest, const char *stops)
{
    struct rb_slice front = { rest->ptr, 0 };
    while (rest->len > 0 && (rest->ptr[0] == '\0' || strchr(stops, rest->ptr[0]) == NULL)) {
        *rest = rb_slice_of(rest->ptr + 1, rest->len - 1);
        front.len++;
    }
    return front;
}

static bool skip(struct rb_slice *rest, const char *word)
{
    const size_t len = strlen(word);
    if (rest->len < len || !rb_slice_equal_fold(rb_slice_of(rest->ptr, len), rb_slice_text(word))) {
        return false;
    }
    *rest = rb_slice_of(rest->ptr + len, rest->len - len);
    return true;
}

/* The front of `text` with its last `mark`; empty if there is none. */
static struct rb_slice through_last(struct rb_slice text, uint8_t mark)
{
    while (text.len > 0 && text.ptr[text.len - 1] != mark) {
        text.len--;
    }
    return text;
}

static const char *scheme_of(const struct rb_http_url *url)
{
    return url->secure ? "https://" : "http://";
}

/* Reads a URL, or a reference from the one that `url` has. Returns true if it names a host. */
static bool split(struct rb_slice text, struct rb_http_url *url)
{
    const bool secure = skip(&text, "https://"), absolute = secure || skip(&text, "http://");
    const bool has_host = absolute || skip(&text, "//");
    url->secure = absolute ? secure : url->secure;
    if (has_host) {
        const struct rb_slice whole = take_until(&text, "/?#");
        url->login = through_last(whole, '@');
        url->authority = rb_slice_of(whole.ptr + url->login.len, whole.len - url->login.len);
    }
    url->path = take_until(&text, "?#");
    url->query = take_until(&text, "#");
    return has_host;
}

bool rb_http_url_parse(struct rb_slice text, struct rb_http_url *ret_url)
{
    struct rb_http_url url = { 0 };
    if (!split(text, &url) || !rb_http_is_authority(url.authority)) {
        return false;
    }
    struct rb_slice rest = url.authority;
    const bool bracket = skip(&rest, "[");
    url.host = take_until(&rest, bracket ? "]" : ":");
    if (url.host.len == 0 || (bracket && !skip(&rest, "]")) ||
        (rest.len > 0 && !skip(&rest, ":"))) {
        return false;
    }
    uint64_t port = 0;
    url.port = rest.len > 0 ? rest : url.secure ? RB_S("443") : RB_S("80");
    if (!rb_slice_decimal(url.port, 5, &port) || port > UINT16_MAX) {
        return false;
    }
    *ret_url = url;
    return true;
}

const char *rb_http_url_text(struct rb_slice url, char out[RB_HTTP_WHY_MAX])
{
    struct rb_http_url parts;
    if (rb_http_url_parse(url, &parts)) {
        (void)snprintf(out, RB_HTTP_WHY_MAX, "%s%.*s%.*s", scheme_of(&parts),
                       RB_S_ARG(parts.authority), RB_S_ARG(parts.path));
    } else {
        (void)snprintf(out, RB_HTTP_WHY_MAX, "an invalid URL");
    }
    return out;
}

/* Appends `path` to a text that ends with a slash. ".." leaves the first `root_len` bytes. */
static void add_segments(struct rb_out *out, size_t root_len, struct rb_slice path)
{
    struct rb_slice segment;
    (void)skip(&path, "/");
    while (!out->failed && rb_slice_next_part(&path, '/', &segment)) {
        if (rb_slice_equal(segment, RB_S(".."))) {
            const size_t len = through_last(rb_slice_of(out->bytes, out->len - 1), '/').len;
            out->len = len < root_len ? root_len : len;
        } else if (!rb_slice_equal(segment, RB_S("."))) {
            rb_out_put(out, segment);
            rb_out_puts(out, path.ptr != NULL ? "/" : "");
        }
    }
}

void rb_http_url_follow(const struct rb_http_url *base, struct rb_slice location,
                        struct rb_out *out)
{
    struct rb_http_url url = *base;
    struct rb_slice rest = location;
    const bool has_host = split(location, &url);
    if (!has_host && through_last(take_until(&rest, "/?#"), ':').len > 0) {
        rb_out_put(out, location); /* another scheme, which will not parse */
        return;
    }
    if (!has_host && url.path.len == 0) {
        url.path = base->path;
        url.query = url.query.len > 0 ? url.query : base->query;
    }
    if (url.login.len == 0 && url.secure >= base->secure &&
        rb_slice_equal_fold(url.authority, base->authority)) {
        url.login = base->login;
    }
    rb_out_puts(out, scheme_of(&url));
    rb_out_put(out, url.login);
    rb_out_put(out, url.authority);
    rb_out_puts(out, "/");
    const size_t root_len = out->len;
    if (!has_host && !rb_slice_starts(url.path, RB_S("/"))) {
        add_segments(out, root_len, through_last(base->path, '/'));
    }
    add_segments(out, root_len, url.path);
    rb_out_put(out, url.query);
}

static void add_escaped(struct rb_out *out, struct rb_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        rb_out_printf(out, text.ptr[i] <= ' ' || text.ptr[i] >= 0x7f ? "%%%02X" : "%c",
                      text.ptr[i]);
    }
}

/* Source: RFC 7617. */
static void add_login(struct rb_out *out, struct rb_slice login)
{
    struct rb_out plain = { .max = login.len + 1 };
    for (size_t i = 0; i < login.len; i++) {
        const bool escape = login.ptr[i] == '%' && i + 2 < login.len;
        const int high = escape ? rb_hex_value(login.ptr[i + 1]) : -1;
        const int low = high < 0 ? -1 : rb_hex_value(login.ptr[i + 2]);
        const uint8_t byte = low < 0 ? login.ptr[i] : (uint8_t)(high * 16 + low);
        rb_out_add(&plain, &byte, 1);
        i += low < 0 ? 0 : 2;
    }
    rb_out_puts(&plain, through_last(login, ':').len == 0 ? ":" : "");
    out->failed |= plain.failed;
    rb_out_puts(out, "Authorization: Basic ");
    rb_out_base64(out, rb_out_slice(&plain));
    rb_out_puts(out, "\r\n");
    rb_out_deinit(&plain);
}

void rb_http_url_request(const struct rb_http_url *url, const char *method, struct rb_out *out)
{
    rb_out_printf(out, "%s %s", method, url->path.len == 0 ? "/" : "");
    add_escaped(out, url->path);
    add_escaped(out, url->query);
    rb_out_printf(out, " HTTP/1.1\r\nHost: %.*s\r\n", RB_S_ARG(url->authority));
    if (url->login.len > 0) {
        add_login(out, rb_slice_of(url->login.ptr, url->login.len - 1));
    }
}
