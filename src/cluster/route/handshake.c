/* greet.c - the handshake of two servers: INFO and CONNECT, and whether the route is accepted.
 *
 *   dialled                              dialling
 *   INFO --------------------------->    checks it, registers the route (a slot is free), then:
 *        <---------------------------    CONNECT (at once), INFO with the slot
 *   checks CONNECT, registers at that slot; then both tell their interest (interest.c)
 *
 * The INFO of the side that dialled says that it has registered the route: members.c relies on it
 * when both have dialled.
 */
#include <stdio.h>

#include "auth/auth.h"
#include "cluster/route/route_inside.h"
#include "proto/encode.h"
#include "proto/json.h"
#include "ringbus/check.h"

#define INFO_BYTES_MAX 32768 /* without the permissions */
#define YIELD_NS UINT64_C(2000000000)
#define LOOK_NS UINT64_C(1000000000) /* after the start: are all routes there? */
#define PROTO_LEVEL 3                /* accounts, and traces of messages */
#define PROTO_TRACES 3
#define URL_BYTES (RB_ADDR_TEXT_MAX + 32)
#define TAIL_BYTES 2048
#define INFO_END 4 /* "} \r\n" */

/* Writing */

static struct rb_route_subjects subjects_of(const struct rb_cluster_subjects *from)
{
    return (struct rb_route_subjects){ .allow = from->allow,
                                       .deny = from->deny,
                                       .allow_count = from->allow_count,
                                       .deny_count = from->deny_count };
}

static void fill_info(struct rb_route *route, struct rb_route_info *info,
                      const struct rb_cluster_name *name)
{
    struct rb_core *core = route->conn.core;
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    const struct rb_info *client = &core->options.info;
    *info = (struct rb_route_info){
        .server_id = client->server_id,
        .server_name = client->server_name,
        .version = client->version,
        .runtime = client->runtime,
        .ringbus_version = client->ringbus_version,
        .host = core->settings->route_host,
        .port = core->settings->route_port != 0 ? core->settings->route_port
                                                : rb_members_port(route->cluster->members),
        .cluster = rb_slice_text(name->text),
        .cluster_dynamic = name->dynamic,
        .headers = core->options.headers,
        .auth_required = options->user != NULL,
        .tls_required = core->settings->route_accept != NULL,
        .tls_verify = core->settings->route_accept != NULL,
        .max_payload = core->options.max_payload,
        .proto = PROTO_LEVEL,
        .pool_size = options->pool_size < 0 ? 0 : options->pool_size,
        .pool_index = route->dialer != NULL && route->slot < RB_ROUTE_POOL_MAX ? route->slot : 0,
        .gossip_mode = route->dialer != NULL ? route->dialer->gossip_mode : 0,
        .compression = rb_route_compression(route),
        .leaf_origin = true,
        .leaf_origin_unsub = true,
        .leaf_no_cluster = true,
    };
    rb_lane_offer(route->cluster, info);
    if (route->account != NULL) {
        info->route_account = route->account->name;
    }
    info->has_import = options->has_import;
    info->has_export = options->has_export;
    info->import = subjects_of(&options->import);
    info->export = subjects_of(&options->export);
}

void rb_route_write_info(struct rb_route *route, const struct rb_route_info *info)
{
    struct rb_conn *conn = &route->conn;
    uint32_t cap = INFO_BYTES_MAX + (uint32_t)rb_cluster_options(route->cluster)->permissions_bytes;
    struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, cap);
    size_t len = buf == NULL ? 0 : rb_route_info_format(buf->data, buf->cap, info);
    if (len == 0) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else {
        rb_conn_write(conn, rb_slice_of(buf->data, len));
        rb_conn_written(conn);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

void rb_route_send_info(struct rb_route *route)
{
    const struct rb_cluster *cluster = route->cluster;
    struct rb_cluster_name name;
    struct rb_route_info info;
    struct rb_slice urls[2][RB_OWN_URLS_MAX];
    char text[2][RB_OWN_URLS_BYTES];
    rb_members_name(cluster->members, &name);
    fill_info(route, &info, &name);
    info.ldm = cluster->core->lame_duck;
    info.renews = route->dialer != NULL && route->dialer->renews > 0 && route->slot == 0;
    char ip[RB_MEMBER_TEXT_MAX + 32];
    /* Without it the other side sees this server's address. */
    if (rb_cluster_options(cluster)->advertise != NULL) {
        bool v6 = memchr(info.host.ptr, ':', info.host.len) != NULL;
        (void)snprintf(ip, sizeof(ip), v6 ? "nats-route://[%.*s]:%u/" : "nats-route://%.*s:%u/",
                       RB_S_ARG(info.host), info.port);
        info.ip = rb_slice_text(ip);
    }
    if (!rb_cluster_options(cluster)->no_advertise && !info.ldm) {
        info.connect_urls = urls[0];
        info.connect_url_count = rb_cluster_own_urls(cluster, false, text[0], urls[0]);
        info.ws_connect_urls = urls[1];
        info.ws_connect_url_count = rb_cluster_own_urls(cluster, true, text[1], urls[1]);
    }
    route->sent_info = true;
    rb_route_write_info(route, &info);
}

void rb_route_send_connect(struct rb_route *route)
{
    const struct rb_dialer *dialer = route->dialer;
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    const struct rb_cluster_route *url = rb_dial_configured(options, dialer->host, dialer->port);
    struct rb_route_connect connect = { 0 };
    if (url != NULL ? url->user != NULL : !dialer->anonymous) {
        rb_dial_login(options, dialer->host, dialer->port, &connect);
    }
    rb_route_write_connect(route, &connect);
}

void rb_route_write_connect(struct rb_route *route, const struct rb_route_connect *login)
{
    struct rb_route_connect connect = *login;
    struct rb_core *core = route->conn.core;
    struct rb_cluster_name name;
    rb_members_name(route->cluster->members, &name);
    connect.echo = true;
    connect.tls_required = core->settings->route_dial != NULL;
    connect.headers = core->options.headers;
    connect.name = core->options.info.server_id;
    connect.cluster = rb_slice_text(name.text);
    connect.cluster_dynamic = name.dynamic;
    connect.leaf_origin = true;
    connect.leaf_no_cluster = true;
    struct rb_buf *buf = rb_buf_acquire(&core->bufs, INFO_BYTES_MAX);
    size_t len = buf == NULL ? 0 : rb_route_connect_format(buf->data, buf->cap, &connect);
    if (len == 0) {
        rb_conn_want_end(&route->conn, RB_CLOSE_MEMORY, true);
    } else {
        rb_conn_write(&route->conn, rb_slice_of(buf->data, len));
        rb_conn_written(&route->conn);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

/* Tells of a peer with its INFO from gossip_of(); `account`: of its route for that account, NULL: of
 * the others. */
static void tell_of(struct rb_route *route, struct rb_slice info, uint32_t mode,
                    const struct rb_account *account)
{
    struct rb_conn *conn = &route->conn;
    uint8_t tail[TAIL_BYTES];
    struct rb_writer out = rb_writer_over(tail, sizeof(tail));
    rb_write_slice(&out, RB_S(",\"gossip_mode\":"));
    rb_write_u8(&out, (uint8_t)('0' + mode));
    if (account != NULL) {
        rb_json_text(&out, RB_S(",\"route_account\":"), account->name);
    }
    rb_write_slice(&out, RB_S("}\r\n"));
    if (out.ok) {
        rb_conn_write(conn, info);
        rb_conn_write(conn, rb_slice_of(tail, rb_writer_len(&out)));
        rb_conn_written(conn);
    }
}

/* Tells of each route of a peer: a nats-server dials those for single accounts only when it is told
 * of them. */
static void tell_of_all(struct rb_route *route, struct rb_slice info, uint32_t mode)
{
    const struct rb_cluster *cluster = route->cluster;
    bool pooled = rb_members_pool(cluster->members, route->ref.peer) > 0;
    tell_of(route, info, mode, NULL);
    for (uint64_t rest = pooled ? atomic_load(&cluster->dedicated->configured) : 0; rest != 0;
         rest &= rest - 1) {
        const struct rb_account *account =
            rb_account_get(route->conn.core, rb_dedicated_first(cluster->dedicated, rest));
        if (account != NULL) {
            tell_of(route, info, mode, account);
        }
    }
}

void rb_route_send_news(struct rb_route *route)
{
    struct rb_conn *conn = &route->conn;
    struct rb_members *members = route->cluster->members;
    struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, INFO_BYTES_MAX);
    struct rb_member_news news;
    while (buf != NULL && rb_conn_open(conn) &&
           rb_members_news(members, &route->news, route->ref.peer, buf->data, buf->cap, &news)) {
        bool override =
            news.explicit || (news.accepted && rb_members_is_explicit(members, route->ref.peer));
        tell_of_all(route, rb_slice_of(buf->data, news.len),
                    override        ? RB_GOSSIP_OVERRIDE
                    : news.accepted ? RB_GOSSIP_DISABLED
                                    : 0);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

/* Joining */

/* Returns the peer's URL for other servers: the one in its INFO, or the address that it connected
 * from. */
static struct rb_slice address_of(const struct rb_route *route, const struct rb_route_info *info,
                                  char url[URL_BYTES])
{
    char ip[RB_ADDR_TEXT_MAX];
    if (info->ip.len > 0) {
        return info->ip;
    }
    (void)snprintf(url, URL_BYTES,
                   route->conn.peer.family == 6 ? "nats-route://[%s]:%u/" : "nats-route://%s:%u/",
                   rb_addr_format_ip(&route->conn.peer, ip), info->port);
    return rb_slice_text(url);
}

/* Writes a peer's INFO for other peers, without its end: rb_route_send_news() adds how they are to
 * pass it on. 0: they are not told. */
static size_t gossip_of(const struct rb_route *route, const struct rb_route_info *info,
                        struct rb_slice address, uint8_t *out, size_t cap)
{
    const struct rb_dialer *dialer = route->dialer;
    struct rb_route_info told = *info;
    struct rb_cluster_name name; /* the peer may still have to take this name */
    rb_members_name(route->cluster->members, &name);
    if (info->gossip_mode == RB_GOSSIP_DISABLED ||
        (dialer != NULL && !dialer->configured && dialer->gossip_mode != RB_GOSSIP_OVERRIDE)) {
        return 0;
    }
    told.nonce = told.route_account = told.compression = RB_S("");
    told.pool_index = told.gossip_mode = 0;
    told.has_import = told.has_export = false; /* long, and told by the peer itself */
    told.cluster = rb_slice_text(name.text);
    told.cluster_dynamic = name.dynamic;
    told.ip = address;
    size_t len = rb_route_info_format(out, cap, &told);
    return len < INFO_END ? 0 : len - INFO_END;
}

static void refuse_join(struct rb_route *route, enum rb_join_result result)
{
    struct rb_conn *conn = &route->conn;
    switch (result) {
    case RB_JOIN_SELF:
        rb_conn_log(conn, RB_LOG_DBG, "Detected route to self");
        if (route->dialer != NULL) {
            route->dialer->is_self = true;
        }
        rb_conn_want_end(conn, RB_CLOSE_DUPLICATE_ROUTE, false);
        break;
    case RB_JOIN_NAME:
        rb_conn_log(conn, RB_LOG_ERR, "Remote server has a duplicate name: \"%s\"",
                    route->peer_name);
        (void)snprintf(route->why, sizeof(route->why), "another server has its name \"%.100s\"",
                       route->peer_name);
        rb_route_refuse(route, "Duplicate Server Name", RB_CLOSE_DUPLICATE_NAME);
        break;
    case RB_JOIN_FULL:
        rb_conn_log(conn, RB_LOG_ERR, "more than %u other servers in the cluster", RB_PEERS_MAX);
        rb_conn_want_end(conn, RB_CLOSE_MAX_CONNS, false);
        break;
    case RB_JOIN_LEAVING:
        rb_conn_want_end(conn, RB_CLOSE_ROUTE_REMOVED, false);
        break;
    case RB_JOIN_YIELDS:
        /* The peer ends this route: the end could reach it before this server's own route does. */
        route->yields = true;
        rb_wheel_arm(&conn->core->wheel, &conn->timer, conn->core->now_ns + YIELD_NS);
        break;
    default:
        rb_conn_log(conn, RB_LOG_DBG, "Duplicate remote route \"%s\"", route->peer_id);
        rb_conn_want_end(conn, RB_CLOSE_DUPLICATE_ROUTE, false);
        break;
    }
}

static uint32_t pool_with(const struct rb_cluster_options *options, int64_t theirs)
{
    if (options->pool_size < 0 || theirs <= 0) {
        return 0;
    }
    int64_t pool = theirs > options->pool_size ? theirs : options->pool_size;
    return pool > RB_ROUTE_POOL_MAX ? RB_ROUTE_POOL_MAX : (uint32_t)pool;
}

/* Returns the slot for a route; -1: the lowest free one. */
static int32_t slot_for(const struct rb_route *route, const struct rb_route_info *info)
{
    if (route->dialer != NULL) {
        return route->dialer->further ? (int32_t)route->dialer->slot : -1;
    }
    return (int32_t)(route->own == 0 ? info->pool_index
                                     : RB_ROUTE_POOL_MAX + (uint32_t)__builtin_ctzll(route->own));
}

/* Returns why INFO and route do not fit; NULL: they do. */
static const char *wrong_slot(const struct rb_route *route, const struct rb_route_info *info,
                              char text[RB_MEMBER_TEXT_MAX + 128])
{
    uint32_t pool = pool_with(rb_cluster_options(route->cluster), info->pool_size);
    if (pool == 0 && route->account != NULL) {
        (void)snprintf(text, RB_MEMBER_TEXT_MAX + 128,
                       "Not possible to have a dedicated route for account \"%.*s\" between those "
                       "servers",
                       RB_S_ARG(route->account->name));
    } else if (info->pool_index != 0 && (pool == 0 || route->dialer != NULL)) {
        (void)snprintf(text, RB_MEMBER_TEXT_MAX + 128,
                       "Route pool index should not be set but is set to %u", info->pool_index);
    } else if (info->pool_index >= (pool == 0 ? 1 : pool)) {
        (void)snprintf(text, RB_MEMBER_TEXT_MAX + 128,
                       "Invalid route pool index: %u - pool size is %lld", info->pool_index,
                       (long long)info->pool_size);
    } else {
        return NULL;
    }
    return text;
}

/* Notes what the peer takes; true if that has changed. */
static bool note_export(struct rb_route *route, const struct rb_route_info *info)
{
    uint64_t hash = info->export.allow_count;
    for (uint32_t i = 0; i < info->export.allow_count; i++) {
        hash = hash * 31 + rb_slice_hash(info->export.allow[i]);
    }
    for (uint32_t i = 0; i < info->export.deny_count; i++) {
        hash = hash * 31 + rb_slice_hash(info->export.deny[i]);
    }
    bool changed = hash != route->peer_export;
    route->peer_export = hash;
    return changed;
}

/* Keeps the addresses of the peer for clients: none while it is in lame duck mode. */
static void keep_urls(const struct rb_route *route, const struct rb_route_info *info)
{
    struct rb_members *members = route->cluster->members;
    if (route->slot == 0) {
        rb_members_set_urls(members, route->ref, false, info->connect_urls,
                            info->ldm ? 0 : info->connect_url_count);
        rb_members_set_urls(members, route->ref, true, info->ws_connect_urls,
                            info->ldm ? 0 : info->ws_connect_url_count);
    }
}

/* Registers the route, after both sides have identified themselves. */
static void join(struct rb_route *route, const struct rb_route_info *info)
{
    struct rb_cluster *cluster = route->cluster;
    struct rb_conn *conn = &route->conn;
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    if (!rb_route_may_dedicate(route)) {
        rb_conn_want_end(conn, RB_CLOSE_DUPLICATE_ROUTE, false);
        return;
    }
    struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, INFO_BYTES_MAX);
    if (buf == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    char url[URL_BYTES];
    const struct rb_dialer *dialer = route->dialer;
    uint32_t pool = pool_with(options, info->pool_size);
    struct rb_slice address = address_of(route, info, url);
    struct rb_join join = {
        .server_id = rb_slice_text(route->peer_id),
        .server_name = rb_slice_text(route->peer_name),
        .address = address,
        .from = conn->peer,
        .info = rb_slice_of(buf->data, gossip_of(route, info, address, buf->data, buf->cap)),
        .pool_size = pool,
        .spread = pool == 0 ? 0 : (uint32_t)options->pool_size,
        .their_spread = pool == 0 || info->pool_size > pool ? pool : (uint32_t)info->pool_size,
        .alone = pool == 0 ? 0 : atomic_load(&cluster->dedicated->configured) | route->own,
        .slot = slot_for(route, info),
        .shard = conn->core->options.shard_index,
        .dialled = dialer != NULL,
        .explicit = dialer != NULL && dialer->configured,
        .ringbus = info->ringbus_version.len > 0,
        .renews = info->renews && dialer == NULL,
    };
    struct rb_joined joined;
    join.from.port = 0;
    rb_lane_reach(route, info, &join.reach);
    enum rb_join_result result = rb_members_join(cluster->members, &join, &joined);
    rb_buf_release(buf);
    if (result == RB_JOIN_DUPLICATE && dialer != NULL) {
        rb_members_set_reach(cluster->members, join.server_id, &join.reach);
    }
    if (result == RB_JOIN_NAME) {
        rb_claim_begin(route, address);
    } else if (join.explicit) {
        rb_targets_reached(route, join.reach.homes > 0, result);
    }
    if (result != RB_JOIN_OK) {
        refuse_join(route, result);
        return;
    }
    if (dialer == NULL) { /* not earlier: it may have been a connection for frames */
        rb_conn_log(conn, RB_LOG_INF, "Route connection created");
    }
    route->joined = true;
    route->ref = joined.ref;
    route->slot = joined.slot;
    route->serial = joined.serial;
    route->state = RB_ROUTE_READY;
    route->no_headers = !info->headers;
    route->parser.unsub_no_origin = !info->leaf_origin_unsub && !info->leaf_no_cluster;
    route->traces = info->headers && info->proto >= PROTO_TRACES;
    route->ringbus = join.ringbus;
    route->knows_handover = join.ringbus && !rb_slice_equal(info->ringbus_version, RB_S("0.2.0"));
    rb_lane_warn(route, info);
    (void)note_export(route, info);
    const struct rb_dedicated_peer *accounts = &cluster->dedicated->peers[joined.ref.peer];
    route->alone = route->awaits = atomic_load(&accounts->alone);
    route->fresh = (atomic_load(&accounts->moving) & route->own) != 0;
    route->news =
        joined.slot == 0 ? rb_members_joined(cluster->members, joined.ref.peer) : UINT64_MAX;
    cluster->ways[joined.ref.peer][joined.slot] = route;
    keep_urls(route, info);
    conn->core->cluster.live |= rb_members_live(cluster->members) & UINT64_C(1) << joined.ref.peer;
    if (dialer != NULL) {
        rb_route_send_info(route);
    }
    rb_route_tell_all(route);
    rb_wheel_arm(&conn->core->wheel, &conn->timer, conn->core->now_ns + LOOK_NS);
}

/* Reading */

/* False: the other side belongs to another cluster, and is refused. */
static bool check_cluster(struct rb_route *route, struct rb_slice theirs, bool dynamic,
                          bool tell_peer)
{
    struct rb_cluster *cluster = route->cluster;
    if (rb_members_same_cluster(cluster->members, rb_slice_text(route->peer_id), theirs, dynamic)) {
        return true;
    }
    char text[2 * RB_MEMBER_TEXT_MAX + 64];
    struct rb_cluster_name name;
    rb_members_name(cluster->members, &name);
    if (name.dynamic && route->dialer != NULL) {
        /* The peer has this cluster's name and takes it, or answers that its own stands
         * (rb_route_refused). */
        return false;
    }
    (void)snprintf(text, sizeof(text),
                   "Rejecting connection, cluster name \"%.*s\" does not match \"%s\"",
                   (int)(theirs.len < RB_MEMBER_TEXT_MAX ? theirs.len : RB_MEMBER_TEXT_MAX),
                   (const char *)theirs.ptr, name.text);
    (void)snprintf(route->why, sizeof(route->why),
                   "its cluster name \"%.60s\" does not match \"%.60s\"", route->peer_cluster,
                   name.text);
    rb_conn_log(&route->conn, RB_LOG_ERR, "%s", text);
    rb_route_refuse(route, tell_peer ? text : NULL, RB_CLOSE_CLUSTER_NAME);
    return false;
}

/* Reserves the route for the one account that the other side dialled for. */
static bool dedicate(struct rb_route *route, struct rb_slice name)
{
    char text[RB_MEMBER_TEXT_MAX + 64];
    if (name.len == 0 || route->dialer != NULL) {
        return true;
    }
    struct rb_account *account = rb_account_find(route->conn.core, name);
    route->own = account == NULL ? 0 : rb_dedicated_take(route->cluster->dedicated, account->id);
    if (route->own != 0) {
        route->account = account;
        route->parser.dedicated = true;
        return true;
    }
    (void)snprintf(text, sizeof(text), "No route for account \"%.*s\"",
                   (int)(name.len < RB_MEMBER_TEXT_MAX ? name.len : RB_MEMBER_TEXT_MAX),
                   (const char *)name.ptr);
    rb_conn_log(&route->conn, RB_LOG_ERR, "%s", text);
    rb_route_refuse(route, text, RB_CLOSE_PROTOCOL);
    return false;
}

void rb_route_refused(struct rb_route *route, struct rb_slice text)
{
    char line[RB_LED_WHY_MAX - 32];
    size_t len = rb_format_line((uint8_t *)line, sizeof(line), text);
    (void)snprintf(route->why, sizeof(route->why), "the server answers: %.*s", (int)len, line);
    if (route->dialer != NULL) {
        route->dialer->renews = 0; /* the reason does not pass by itself */
    }
    if (rb_slice_equal(text, RB_S("Duplicate Server Name"))) {
        rb_members_set_refuser(route->cluster->members, route->peer_name);
    }
    if (route->dialer != NULL &&
        rb_slice_starts(text, RB_S("Rejecting connection, cluster name"))) {
        rb_members_take_name(route->cluster->members, rb_slice_text(route->peer_id),
                             rb_slice_text(route->peer_cluster));
    }
    if (route->dialer != NULL && route->own != 0 &&
        (rb_slice_starts(text, RB_S("No route for account")) ||
         rb_slice_starts(text, RB_S("Unable to lookup account")))) {
        rb_route_return_account(route);
    }
}

static void take_first_info(struct rb_route *route, const struct rb_route_info *info)
{
    (void)snprintf(route->peer_cluster, sizeof(route->peer_cluster), "%.*s",
                   RB_S_ARG(info->cluster));
    (void)snprintf(route->peer_id, sizeof(route->peer_id), "%.*s", RB_S_ARG(info->server_id));
    (void)snprintf(route->peer_name, sizeof(route->peer_name), "%.*s", RB_S_ARG(info->server_name));
    route->got_info = true;
    if (route->dialer != NULL && route->dialer->further &&
        strcmp(route->dialer->server_id, route->peer_id) != 0) {
        route->astray = route->conn.quiet = true;
        (void)snprintf(route->why, sizeof(route->why), "another server answers at its address");
        rb_led_share(route->cluster->members, &route->conn.peer);
        rb_conn_want_end(&route->conn, RB_CLOSE_ROUTE_REMOVED, false);
        return;
    }
    if (route->dialer != NULL) {
        (void)snprintf(route->dialer->server_id, sizeof(route->dialer->server_id), "%s",
                       route->peer_id);
    }
    if (info->server_id.len == 0 || info->server_id.len >= RB_MEMBER_TEXT_MAX ||
        info->server_name.len >= RB_MEMBER_TEXT_MAX) {
        rb_conn_log(&route->conn, RB_LOG_ERR, "invalid server id or name in INFO from a server");
        rb_conn_want_end(&route->conn, RB_CLOSE_PROTOCOL, false);
    } else if (check_cluster(route, info->cluster, info->cluster_dynamic, false) &&
               dedicate(route, info->route_account)) {
        char text[RB_MEMBER_TEXT_MAX + 128];
        const char *wrong = wrong_slot(route, info, text);
        if (wrong != NULL) {
            rb_conn_log(&route->conn, RB_LOG_ERR, "%s", wrong);
            rb_route_refuse(route, wrong, RB_CLOSE_PROTOCOL);
            return;
        }
        join(route, info);
    }
}

void rb_route_take_info(struct rb_route *route, struct rb_slice json)
{
    struct rb_route_info info;
    struct rb_route_doc *doc;
    if (rb_route_info_parse(json, &info, &doc) != RB_OK) {
        rb_conn_log(&route->conn, RB_LOG_ERR, "Error unmarshalling INFO from route");
        rb_conn_want_end(&route->conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    if (!route->got_info) {
        if (rb_route_settle_compression(route, &info) == RB_ROUTE_GOES_ON) {
            take_first_info(route, &info);
        }
    } else if (info.route_account_request.len > 0) {
        rb_route_take_move(route, &info);
    } else if (!info.is_gateway && info.server_id.len > 0 &&
               !rb_slice_equal(info.server_id, rb_slice_text(route->peer_id))) {
        rb_dial_told(route->cluster, &info);
    } else if (!info.is_gateway && route->joined) {
        keep_urls(route, &info);
        if (!info.ldm && note_export(route, &info)) {
            rb_route_tell_all(route); /* the peer dropped what it did not take before */
        }
    }
    rb_route_doc_free(doc);
}

static const char *wrong_port(const struct rb_route_connect *connect, char text[512])
{
    if (connect->lang.len > 0) {
        return "attempted to connect to route port";
    }
    if (connect->gateway.len > 0) {
        (void)snprintf(text, 512, "Rejecting connection from gateway \"%.*s\" on the Route port",
                       (int)(connect->gateway.len < 256 ? connect->gateway.len : 256),
                       (const char *)connect->gateway.ptr);
        return text;
    }
    return NULL;
}

static enum rb_verdict_kind judge_login(struct rb_route *route,
                                        const struct rb_route_connect *connect)
{
    struct rb_conn *conn = &route->conn;
    const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
    const struct rb_auth_context context = rb_conn_auth_context(conn);
    struct rb_auth_wait *wait;
    if (options->tls_map || options->tls_known_urls) {
        return rb_route_is_certified(route) ? RB_VERDICT_ACCEPT : RB_VERDICT_REFUSE;
    }
    if (options->user == NULL) {
        return RB_VERDICT_ACCEPT;
    }
    if (!rb_slice_equal(connect->user, rb_slice_text(options->user))) {
        return RB_VERDICT_REFUSE;
    }
    enum rb_verdict_kind kind =
        rb_auth_password(&context, rb_slice_text(options->pass == NULL ? "" : options->pass),
                         connect->pass, &wait)
            .kind;
    if (kind == RB_VERDICT_LATER) {
        rb_conn_await_verdict(conn, wait);
    }
    return kind;
}

void rb_route_judged(struct rb_conn *conn, const struct rb_verdict *verdict)
{
    struct rb_route *route = RB_CONTAINER(conn, struct rb_route, conn);
    if (verdict->kind != RB_VERDICT_ACCEPT) {
        rb_counter_add(&conn->core->stats.auth_failed, 1);
        const struct rb_cluster_options *options = rb_cluster_options(route->cluster);
        rb_conn_log(conn, RB_LOG_ERR, "authentication error: %s",
                    options->tls_map || options->tls_known_urls
                        ? "no name in the server's certificate is known to the cluster"
                        : "wrong user or password of the cluster");
        rb_route_refuse(route, "Authorization Violation", RB_CLOSE_AUTH);
    } else if (check_cluster(route, rb_slice_text(route->peer_cluster), route->peer_cluster_dynamic,
                             true)) {
        route->got_connect = true;
        route->parser.require_connect = false;
        if (route->hello.version != 0) {
            rb_lane_accept(route);
        }
    }
}

void rb_route_take_connect(struct rb_route *route, struct rb_slice json)
{
    struct rb_route_connect connect;
    struct rb_route_doc *doc;
    char text[512];
    if (route->got_connect || route->dialer != NULL ||
        rb_route_connect_parse(json, &connect, &doc) != RB_OK) {
        rb_conn_log(&route->conn, RB_LOG_ERR, "invalid or unexpected CONNECT from a server");
        rb_conn_want_end(&route->conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    const char *wrong = wrong_port(&connect, text);
    (void)snprintf(route->peer_cluster, sizeof(route->peer_cluster), "%.*s",
                   RB_S_ARG(connect.cluster));
    route->peer_cluster_dynamic = connect.cluster_dynamic;
    route->hello = connect.hello;
    (void)snprintf(route->peer_id, sizeof(route->peer_id), "%.*s", RB_S_ARG(connect.name));
    if (wrong != NULL) {
        rb_conn_log(&route->conn, RB_LOG_ERR, "%s", wrong);
        rb_route_refuse(route, wrong, RB_CLOSE_WRONG_PORT);
    } else {
        enum rb_verdict_kind verdict = judge_login(route, &connect);
        if (verdict != RB_VERDICT_LATER) {
            rb_route_judged(&route->conn, &(struct rb_verdict){ .kind = verdict });
        }
    }
    rb_route_doc_free(doc);
}
