/* route_url.c - reads the URL by the rules of Go's net/url, which nats-server uses, as far as a
 * route needs them.
 *
 *     nats://  user : password @ host : port  /
 *     scheme   `--- authority: up to the first of "/?#" ---'
 *
 * User and password end at the last "@" of the authority, so that a password may hold one. What
 * follows the authority is the path of a WebSocket URL, or shows that a password was not escaped.
 */
#include "server/config/route_url.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/ascii.h"
#include "cluster/members/options.h"
#include "proto/http.h"
#include "server/config/config_load.h"

#define HOST_LEN_MAX 253
#define LEAF_PORT_DEFAULT 7422
#define HIDDEN "[REDACTED]"
#define NO_MEMORY "out of memory"
#define NO_SCHEME "it must begin with a scheme, as in nats://host:6222"
#define NO_PORT "it needs a host and a port, as in nats://host:6222"
#define BAD_PORT "its port is not between 1 and 65535"
#define NO_PATH "/, ? and # in a user or password are written as %2F, %3F and %23"

/** Decodes "%40" and the like, in place. */
static bool decode(char *text)
{
    return rb_http_unescape(rb_slice_text(text), text, strlen(text) + 1);
}

/** Returns the begin of the authority; 0: there is none. The scheme may be left out. */
static size_t skip_scheme(const char *text)
{
    size_t len = 0;
    if (isalpha((unsigned char)text[0])) {
        while (isalnum((unsigned char)text[len]) || text[len] == '+' || text[len] == '-' ||
               text[len] == '.') {
            len++;
        }
        if (text[len++] != ':') {
            return 0;
        }
    }
    return strncmp(text + len, "//", 2) == 0 ? len + 2 : 0;
}

static const char *read_login(struct rb_arena *arena, const char *login, size_t len,
                              struct rb_route_url *url)
{
    const char *colon = memchr(login, ':', len);
    size_t user_len = colon == NULL ? len : (size_t)(colon - login);
    char *user = rb_arena_copy(arena, rb_slice_of(login, user_len));
    char *pass =
        colon == NULL ? NULL : rb_arena_copy(arena, rb_slice_of(colon + 1, len - user_len - 1));
    if (user == NULL || (colon != NULL && pass == NULL)) {
        return NO_MEMORY;
    }
    if (!decode(user) || (pass != NULL && !decode(pass))) {
        return "a % in a user or password is written as %25";
    }
    url->user = user;
    url->pass = pass;
    return NULL;
}

/** `port`: the default; 0: none. */
static const char *read_address(struct rb_arena *arena, const char *address, int64_t port,
                                struct rb_route_url *url)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:%";
    struct rb_slice host;
    const char *port_text;
    size_t len = strlen(address);
    bool bracketed = len > 1 && address[0] == '[' && address[len - 1] == ']';
    if (port != 0 && (bracketed || strchr(address, ':') == NULL)) {
        host = bracketed ? rb_slice_of(address + 1, len - 2) : rb_slice_of(address, len);
    } else if (!rb_config_split_host_port(address, &host, &port_text) ||
               !rb_config_parse_port(port_text, &port)) {
        return NO_PORT;
    }
    if (port < -1 || port > UINT16_MAX) {
        return BAD_PORT;
    }
    char *name = rb_arena_copy(arena, host);
    if (name == NULL) {
        return NO_MEMORY;
    }
    if (host.len > HOST_LEN_MAX || strspn(name, allowed) != host.len) {
        return "its host is neither a name nor an address";
    }
    char *zone = strstr(name, "%25"); /* of an IPv6 address */
    if (zone != NULL && zone[3] != 0) {
        memmove(zone + 1, zone + 3, strlen(zone + 3) + 1);
    }
    url->host = name;
    url->port = (int32_t)port;
    return NULL;
}

static const char *parse_route_url(struct rb_arena *arena, struct rb_slice text,
                                   int64_t default_port, struct rb_route_url *ret_url)
{
    struct rb_route_url url = { 0 };
    char *all = rb_arena_copy(arena, rb_slice_trim(text, rb_is_white));
    if (all == NULL) {
        return NO_MEMORY;
    }
    size_t scheme = skip_scheme(all);
    if (scheme == 0) {
        return NO_SCHEME;
    }
    char *authority = all + scheme, *end = authority + strcspn(authority, "/?#");
    if (strchr(end, '@') != NULL) {
        return NO_PATH;
    }
    url.path = rb_arena_copy(arena, rb_slice_of(end, strcspn(end, "?#")));
    if (url.path == NULL) {
        return NO_MEMORY;
    }
    *end = 0;
    all[scheme == 2 ? 0 : scheme - 3] = 0;
    for (char *c = all; *c != 0; c++) {
        *c = (char)tolower((unsigned char)*c);
    }
    url.scheme = all;
    url.tls = strcmp(all, "tls") == 0 || strcmp(all, "wss") == 0;
    const char *at = strrchr(authority, '@');
    const char *problem =
        at == NULL ? NULL : read_login(arena, authority, (size_t)(at - authority), &url);
    if (problem == NULL) {
        problem = read_address(arena, at == NULL ? authority : at + 1, default_port, &url);
    }
    if (problem == NULL) {
        *ret_url = url;
    }
    return problem;
}

const char *rb_route_url_read(struct rb_arena *arena, struct rb_slice text,
                              struct rb_route_url *ret_url)
{
    return parse_route_url(arena, text, 0, ret_url);
}

const char *rb_proxy_url_read(struct rb_arena *arena, struct rb_slice text,
                              struct rb_route_url *ret_url)
{
    bool https = text.len > 5 && rb_slice_equal_fold(rb_slice_of(text.ptr, 6), RB_S("https:"));
    const char *problem = parse_route_url(arena, text, https ? 443 : 80, ret_url);
    return problem == NULL && ret_url->port <= 0 ? BAD_PORT : problem;
}

static const char *make_route(struct rb_arena *arena, struct rb_slice text,
                              const struct rb_route_url *url, struct rb_cluster_route *ret_route)
{
    if (url->host[0] == 0) {
        return NO_PORT;
    }
    if (url->port <= 0) {
        return BAD_PORT;
    }
    const char *shown = rb_route_url_show(arena, text);
    if (shown == NULL) {
        return NO_MEMORY;
    }
    *ret_route = (struct rb_cluster_route){ .host = url->host,
                                            .user = url->user,
                                            .pass = url->pass,
                                            .shown = shown,
                                            .port = (uint16_t)url->port,
                                            .tls = url->tls };
    return NULL;
}

const char *rb_route_read(struct rb_arena *arena, struct rb_slice text,
                          struct rb_cluster_route *ret_route)
{
    struct rb_route_url url;
    const char *problem = parse_route_url(arena, text, 0, &url);
    return problem != NULL ? problem : make_route(arena, text, &url, ret_route);
}

const char *rb_leaf_url_read(struct rb_arena *arena, struct rb_slice text,
                             struct rb_cluster_route *ret_route)
{
    struct rb_route_url url;
    const char *problem = parse_route_url(arena, text, LEAF_PORT_DEFAULT, &url);
    if (problem != NULL) {
        return problem;
    }
    for (const char *c = url.path; *c != 0; c++) {
        if ((unsigned char)*c <= ' ') { /* it becomes part of an HTTP request line */
            return "a blank in its path is written as %20";
        }
    }
    problem = make_route(arena, text, &url, ret_route);
    if (problem == NULL && (strcmp(url.scheme, "ws") == 0 || strcmp(url.scheme, "wss") == 0)) {
        ret_route->ws_path = url.path;
    }
    return problem;
}

const char *rb_route_url_show(struct rb_arena *arena, struct rb_slice text)
{
    char *const all = rb_arena_copy(arena, rb_slice_trim(text, rb_is_white));
    const size_t cap = text.len + 2 * sizeof(HIDDEN);
    char *const out = rb_arena_take(arena, cap);
    if (all == NULL || out == NULL) {
        return NULL;
    }
    const char *const at = strrchr(all, '@');
    char *const query = strpbrk(all, "?#");
    const char *const end = query == NULL ? "" : HIDDEN;
    if (query != NULL) {
        query[1] = '\0';
    }
    if (at == NULL) {
        (void)snprintf(out, cap, "%s%s", all, end);
        return out;
    }
    const char *const slashes = strstr(all, "://");
    const char *const login = slashes == NULL || slashes > at ? all : slashes + 3;
    const size_t user_len = strcspn(login, ":");
    const bool has_user = login[user_len] == ':' && login + user_len < at;
    /* Behind a "?", the "@" may end a password or be part of the query. */
    const bool is_clear = query == NULL || query > at;
    (void)snprintf(out, cap, "%.*s" HIDDEN "%s%s",
                   (int)(login + (has_user ? user_len + 1 : 0) - all), all, is_clear ? at : "",
                   is_clear ? end : "");
    return out;
}
