/* login.c - INFO and CONNECT, with which two servers say who they are, and the check of a login.
 *
 * An accepted link stays while a password that it has given is configured. So when a reload changes the password that a
 * dialer sends, it repeats its CONNECT on the open link. It does not after a change that is to shut others out.
 */
#include "cluster/link/login.h"

#include <stdio.h>
#include <strings.h>

#include "auth/auth.h"
#include "auth/password.h"
#include "cluster/link/dialer.h"

/* Writing */

void rb_link_write_line(struct rb_link *link, struct rb_buf *buf, size_t len)
{
    if (len == 0) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
    } else {
        rb_link_write(link, rb_slice_of(buf->data, len));
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

void rb_link_write_info(struct rb_link *link, const struct rb_info *info)
{
    uint32_t cap = RB_LINK_INFO_BYTES_MAX + (uint32_t)rb_link_options(link).permissions_bytes;
    struct rb_buf *buf = rb_buf_acquire(&link->conn.core->bufs, cap);
    rb_link_write_line(link, buf, buf == NULL ? 0 : rb_info_format(buf->data, buf->cap, info));
}

void rb_link_send_info(struct rb_link *link, struct rb_info *info)
{
    const struct rb_core_options *own = &link->conn.core->options;
    struct rb_link_options options = rb_link_options(link);
    info->server_id = own->info.server_id;
    info->server_name = own->info.server_name;
    info->version = own->info.version;
    info->runtime = own->info.runtime;
    info->ringbus_version = own->info.ringbus_version;
    info->protocol = RB_PROTOCOL_OF_LINKS;
    info->headers = own->headers;
    info->max_payload = own->max_payload;
    info->auth_required = options.user != NULL;
    info->tls_required = info->tls_verify = options.tls_accept != NULL;
    info->compression = rb_link_compression_offered(link);
    rb_link_write_info(link, info);
}

const struct rb_cluster_route *rb_link_configured(const struct rb_link_port *port, const char *host,
                                                  uint16_t host_port)
{
    struct rb_link_options options = port->options(port);
    for (uint32_t i = 0; i < options.url_count; i++) {
        if (options.urls[i].port == host_port && strcasecmp(options.urls[i].host, host) == 0) {
            return &options.urls[i];
        }
    }
    return NULL;
}

/* This server's password may be hashed; then URLs have the same user's password. */
static struct rb_slice own_password(const struct rb_link_options *options)
{
    const bool hashed = options->user != NULL && rb_password_is_hash(rb_slice_text(options->pass));
    for (uint32_t i = 0; hashed && i < options->url_count; i++) {
        const struct rb_cluster_route *url = &options->urls[i];
        if (url->user != NULL && url->pass != NULL && strcmp(url->user, options->user) == 0) {
            return rb_slice_text(url->pass);
        }
    }
    return rb_slice_text(options->pass);
}

static uint64_t hash_login(struct rb_slice user, struct rb_slice pass)
{
    const uint64_t pair[] = { rb_slice_hash(user), rb_slice_hash(pass) };
    return rb_slice_hash(rb_slice_of(pair, sizeof(pair)));
}

/* The credentials are those of the endpoint's configured URL, else this server's own. */
static void set_credentials(const struct rb_link *link, struct rb_route_connect *connect)
{
    struct rb_link_options options = rb_link_options(link);
    const struct rb_endpoint *to = &link->dialer->endpoint;
    const struct rb_cluster_route *url = rb_link_configured(link->port, to->host, to->port);
    bool named = url != NULL && url->user != NULL;
    connect->user = rb_slice_text(named ? url->user : options.user);
    connect->pass = named ? rb_slice_text(url->pass) : own_password(&options);
}

void rb_link_send_connect(struct rb_link *link, struct rb_route_connect *connect, bool log_in)
{
    struct rb_core *core = link->conn.core;
    const struct rb_link_options options = rb_link_options(link);
    /* Until all shards have a new login, one may dial a server that another is about to shut out. */
    if (link->dialled_login != rb_link_login_hash(&options)) {
        link->outdated = link->conn.client.quiet = true;
        rb_conn_want_end(&link->conn, RB_CLOSE_ROUTE_REMOVED, true);
        return;
    }
    if (log_in) {
        set_credentials(link, connect);
        link->offered_login = hash_login(connect->user, connect->pass);
        link->logins = rb_link_logins_of(&options);
    }
    connect->name = core->options.info.server_id;
    connect->headers = core->options.headers;
    connect->tls_required = options.tls_dial != NULL;
    connect->echo = connect->leaf_origin = connect->leaf_no_cluster = true;
    struct rb_buf *buf = rb_buf_acquire(&core->bufs, RB_LINK_INFO_BYTES_MAX);
    rb_link_write_line(link, buf,
                       buf == NULL ? 0 : rb_route_connect_format(buf->data, buf->cap, connect));
}

static void repeat_login(struct rb_link *link)
{
    const struct rb_link_options options = rb_link_options(link);
    const struct rb_link_logins before = link->logins;
    struct rb_route_connect connect = {};
    if (link->offered_login == 0 || link->dialer == nullptr ||
        !rb_protocol_has(link->protocol, RB_FEATURE_REPEATED_LOGIN)) {
        return;
    }
    set_credentials(link, &connect);
    link->logins = rb_link_logins_of(&options);
    if (rb_link_login_change(before, link->logins) == RB_LOGIN_SHUTS_OUT) {
        link->offered_login = 0;
    }
    if (link->offered_login == 0 || link->offered_login == hash_login(connect.user, connect.pass)) {
        return;
    }
    link->offered_login = hash_login(connect.user, connect.pass);
    struct rb_buf *const buf = rb_buf_acquire(&link->conn.core->bufs, RB_LINK_INFO_BYTES_MAX);
    const size_t len = buf == nullptr ? 0 : rb_route_connect_format(buf->data, buf->cap, &connect);
    if (len == 0 || link->kind->repeat_login == nullptr) {
        rb_link_write_line(link, buf, len);
        return;
    }
    const size_t verb_len = strlen("CONNECT ");
    link->kind->repeat_login(link, rb_slice_of(buf->data + verb_len, len - verb_len));
    rb_buf_release(buf);
}

/* The login of an accepted link */

static bool goes_by_certificate(const struct rb_link_options *options)
{
    return options->tls_map || options->tls_known_urls;
}

/* Hashes all that decides a login. For a plain password that is hash_login() of the right one. */
static uint64_t hash_options(const struct rb_link_options *options)
{
    uint64_t hash = hash_login(rb_slice_text(options->user), rb_slice_text(options->pass));
    for (uint32_t i = 0; options->tls_known_urls && i < options->url_count; i++) {
        hash += rb_slice_hash(rb_slice_text(options->urls[i].host));
    }
    return hash + (options->tls_map ? 1 : 0) + (options->tls_known_urls ? 2 : 0);
}

uint64_t rb_link_login_hash(const struct rb_link_options *options)
{
    struct rb_link_options login = *options;
    login.url_count = 0;
    return login.user == NULL && !goes_by_certificate(&login) ? 0 : hash_options(&login);
}

struct rb_link_logins rb_link_logins_of(const struct rb_link_options *options)
{
    struct rb_link_options second = *options;
    second.pass = options->second_pass != nullptr ? options->second_pass : options->pass;
    return (struct rb_link_logins){ rb_link_login_hash(options), rb_link_login_hash(&second) };
}

enum rb_login_change rb_link_login_change(struct rb_link_logins before, struct rb_link_logins now)
{
    if (now.first == before.first && now.second == before.second) {
        return RB_LOGIN_STAYS;
    }
    const bool overlaps = now.first == 0 || now.first == before.first ||
                          now.first == before.second || now.second == before.first ||
                          now.second == before.second;
    return overlaps ? RB_LOGIN_OVERLAPS : RB_LOGIN_SHUTS_OUT;
}

struct rb_login_mark rb_link_login_mark(const struct rb_link_options *options)
{
    struct rb_login_mark mark = { "" };
    const struct rb_slice pass = own_password(options);
    if (goes_by_certificate(options)) {
        mark = (struct rb_login_mark){ "cert" };
    } else if (options->user == NULL) {
        mark = (struct rb_login_mark){ "open" };
    } else if (!rb_password_is_hash(pass)) { /* each server's hash may have another salt */
        (void)snprintf(mark.text, sizeof(mark.text), "%04x",
                       (unsigned)(hash_login(rb_slice_text(options->user), pass) >> 48));
    }
    return mark;
}

static void finish_login(struct rb_link *link, bool accepted)
{
    struct rb_link_options options = rb_link_options(link);
    if (accepted) {
        link->port->admit(link);
        return;
    }
    rb_counter_add(&link->conn.core->stats.auth_failed, 1);
    rb_conn_log(&link->conn, RB_LOG_ERR, "authentication error: %s",
                goes_by_certificate(&options)
                    ? "no name in the server's certificate is known to the cluster"
                    : "wrong user or password of the cluster");
    const bool reads_frames = link->state == RB_LINK_OPEN && link->hello.version != 0;
    rb_link_refuse(link, RB_CLOSE_AUTH, reads_frames ? NULL : "Authorization Violation");
}

static struct rb_verdict judge_credentials(struct rb_link *link,
                                           const struct rb_route_connect *connect,
                                           struct rb_auth_wait **ret_wait)
{
    const struct rb_link_options options = rb_link_options(link);
    const struct rb_auth_context context = rb_conn_auth_context(&link->conn);
    if (goes_by_certificate(&options)) {
        return (struct rb_verdict){ rb_link_is_certified(link) ? RB_VERDICT_ACCEPT
                                                               : RB_VERDICT_REFUSE };
    }
    if (options.user == NULL) {
        return (struct rb_verdict){ RB_VERDICT_ACCEPT };
    }
    if (!rb_is_text(options.user, connect->user)) {
        return (struct rb_verdict){ RB_VERDICT_REFUSE };
    }
    return rb_auth_password(&context, rb_slice_text(options.pass),
                            rb_slice_text(options.second_pass), connect->pass, ret_wait);
}

static void authenticate(struct rb_link *link, const struct rb_route_connect *connect)
{
    const struct rb_link_options options = rb_link_options(link);
    struct rb_auth_wait *wait = nullptr;
    link->offered_login = hash_login(connect->user, connect->pass);
    link->certified_by = hash_options(&options);
    const struct rb_verdict verdict = judge_credentials(link, connect, &wait);
    if (verdict.kind == RB_VERDICT_LATER) {
        rb_conn_await_verdict(&link->conn, wait);
    } else {
        rb_link_take_verdict(link, &verdict);
    }
}

/* A repeated login that fails changes nothing, since this server may get its reload later. */
void rb_link_take_verdict(struct rb_link *link, const struct rb_verdict *verdict)
{
    const struct rb_link_options options = rb_link_options(link);
    if (verdict->kind == RB_VERDICT_ACCEPT && verdict->password_id != 0) {
        const struct rb_slice first = rb_slice_text(options.pass);
        link->matched_login =
            hash_login(rb_slice_text(options.user), verdict->password_id == rb_password_id(first)
                                                        ? first
                                                        : rb_slice_text(options.second_pass));
    }
    if (!link->repeats_login) {
        finish_login(link, verdict->kind == RB_VERDICT_ACCEPT);
    }
}

void rb_link_take_repeated_login(struct rb_link *link, struct rb_slice json)
{
    struct rb_route_connect connect;
    const bool may = !link->dialled && (link->hello.version != 0 ||
                                        rb_protocol_has(link->protocol, RB_FEATURE_REPEATED_LOGIN));
    struct rb_arena *const doc = may ? rb_route_connect_parse(json, &connect) : nullptr;
    if (doc == nullptr) {
        rb_link_refuse_connect(link);
        return;
    }
    link->repeats_login = true;
    authenticate(link, &connect);
    rb_arena_destroy(doc);
}

/* No password is kept, so a new bcrypt hash fits none. */
static bool has_given(const struct rb_link *link, const char *user, const char *secret)
{
    const uint64_t login = hash_login(rb_slice_text(user), rb_slice_text(secret));
    return login == link->matched_login ||
           (login == link->offered_login && !rb_password_is_hash(rb_slice_text(secret)));
}

static bool keeps_login(struct rb_link *link)
{
    const struct rb_link_options options = rb_link_options(link);
    const uint64_t before = link->certified_by;
    link->certified_by = hash_options(&options);
    if (goes_by_certificate(&options)) {
        return link->certified_by == before || rb_link_is_certified(link);
    }
    return options.user == NULL || has_given(link, options.user, options.pass) ||
           (options.second_pass != NULL && has_given(link, options.user, options.second_pass));
}

bool rb_link_revalidate(struct rb_link *link)
{
    if (!rb_conn_open(&link->conn) || link->state < RB_LINK_LOGIN) {
        return true;
    }
    const bool is_open = rb_link_check_certificate(link) && link->state == RB_LINK_OPEN;
    if (is_open && link->dialled) {
        repeat_login(link);
    } else if (is_open && !keeps_login(link)) {
        finish_login(link, false);
    }
    return rb_conn_open(&link->conn);
}

void rb_link_revalidate_all(struct rb_list *links)
{
    for (struct rb_list *item = links->next; item != links; item = item->next) {
        (void)rb_link_revalidate(rb_link_in(item));
    }
}

static struct rb_slice read_login(struct rb_link *link, struct rb_slice input)
{
    struct rb_route_op op;
    struct rb_route_connect connect;
    if (!rb_link_read(link, &input, &op)) {
        return input;
    }
    struct rb_arena *const doc = rb_route_connect_parse(op.text, &connect);
    if (doc == NULL) {
        rb_link_refuse_connect(link);
        return input;
    }
    rb_copy_text(link->peer_id, connect.name);
    rb_copy_text(link->peer_cluster, connect.cluster);
    link->peer_cluster_dynamic = connect.cluster_dynamic;
    link->hello = connect.hello;
    if (link->port->screen(link, &connect)) {
        authenticate(link, &connect);
    }
    rb_arena_destroy(doc);
    return link->state == RB_LINK_OPEN ? link->kind->input(link, input) : input;
}

void rb_link_refuse_connect(struct rb_link *link)
{
    rb_conn_log(&link->conn, RB_LOG_ERR, "invalid or unexpected CONNECT from a server");
    rb_conn_want_end(&link->conn, RB_CLOSE_PROTOCOL, false);
}

void rb_link_time_out(struct rb_link *link)
{
    rb_link_fail(link, RB_CLOSE_AUTH_TIMEOUT, "Authentication Timeout");
}

static void open_anonymous(struct rb_link *link)
{
    link->port->send_info(link);
}

static void end_anonymous(struct rb_link *link)
{
    rb_link_log_end(link, true);
}

const struct rb_link_kind rb_link_anonymous = {
    .open = open_anonymous, .input = read_login, .timer = rb_link_time_out, .end = end_anonymous
};
