/* handshake.c - whether a route is accepted, and at which slot.
 *
 *   dialled                              dialling
 *   INFO --------------------------->    checks it, registers the route (a slot is free), then:
 *        <---------------------------    CONNECT (at once), INFO with the slot
 *   checks CONNECT, registers at that slot; then both send their interest (interest.c)
 *
 * The INFO of the side that dialled says that it has registered the route: members.c relies on it
 * when both have dialled.
 */
#include "cluster/route/route_inside.h"

#include "base/duration.h"

#define YIELD_NS (2 * RB_SECOND_NS)
#define FIRST_TICK_NS RB_SECOND_NS /* are all routes there? */
#define PROTO_TRACES 3

static void set_handshake_state(struct rb_route *route, enum rb_handshake_state state)
{
    rb_assert(state <= RB_HANDSHAKE_REGISTERED ? route->handshake == RB_HANDSHAKE_AWAITS_INFO
                                               : state == route->handshake + 1);
    route->handshake = state;
}

/* CONNECT */

void rb_route_send_connect(struct rb_link *link)
{
    const struct rb_endpoint *to = &link->dialer->endpoint;
    const struct rb_cluster_route *url = rb_link_configured(link->port, to->host, to->port);
    struct rb_cluster_name name;
    rb_members_name(rb_route_of(link)->members, &name);
    struct rb_route_connect connect = { .cluster = rb_slice_text(name.text),
                                        .cluster_dynamic = name.dynamic };
    rb_link_send_connect(link, &connect,
                         url != NULL ? url->user != NULL
                                     : !rb_route_dialer_of(link->dialer)->anonymous);
}

bool rb_route_screen(struct rb_link *link, const struct rb_route_connect *connect)
{
    char gateway[RB_LINK_TEXT_MAX];
    rb_copy_text(gateway, connect->gateway);
    if (connect->lang.len > 0) {
        rb_link_fail(link, RB_CLOSE_WRONG_PORT, "attempted to connect to route port");
    } else if (connect->gateway.len > 0) {
        rb_link_fail(link, RB_CLOSE_WRONG_PORT,
                     "Rejecting connection from gateway \"%s\" on the Route port", gateway);
    }
    return rb_conn_open(&link->conn);
}

bool rb_routes_check_cluster(struct rb_routes *routes, struct rb_link *link, struct rb_slice theirs)
{
    if (rb_members_same_cluster(routes->members, rb_slice_text(link->peer_id), theirs,
                                link->peer_cluster_dynamic)) {
        return true;
    }
    char text[2 * RB_MEMBER_TEXT_MAX + 64];
    struct rb_cluster_name name;
    rb_members_name(routes->members, &name);
    if (name.dynamic && link->dialer != NULL) {
        /* The peer has this cluster's name and adopts it, or answers that its own stands
         * (rb_route_refused). */
        return false;
    }
    (void)snprintf(text, sizeof(text),
                   "Rejecting connection, cluster name \"%s\" does not match \"%s\"",
                   link->peer_cluster, name.text);
    (void)snprintf(link->why, sizeof(link->why),
                   "its cluster name \"%.60s\" does not match \"%.60s\"", link->peer_cluster,
                   name.text);
    rb_conn_log(&link->conn, RB_LOG_ERR, "%s", text);
    rb_link_refuse(link, RB_CLOSE_CLUSTER_NAME, link->state == RB_LINK_LOGIN ? text : NULL);
    return false;
}

/* Registration */

static uint32_t pool_size_with(const struct rb_route *route, int64_t theirs)
{
    int64_t own = rb_routes_options(route->routes)->pool_size;
    int64_t size = own < 0 || theirs <= 0 ? 0 : theirs > own ? theirs : own;
    return size > RB_ROUTE_POOL_MAX ? RB_ROUTE_POOL_MAX : (uint32_t)size;
}

/* Returns the slot for a route; -1: the lowest free one. */
static int32_t slot_for(const struct rb_route *route, const struct rb_info *info)
{
    const struct rb_route_dialer *dialer = rb_route_dialer_of(route->link.dialer);
    if (dialer != NULL) {
        return dialer->origin == RB_DIAL_POOL ? (int32_t)dialer->slot : -1;
    }
    uint64_t bit = route->account_bit;
    return (int32_t)(bit == 0 ? info->pool_index : rb_dedicated_slot(bit));
}

/* Replication links go where this server's routes go; to a peer that has dialled, where its INFO
 * says, or where it came from. That is an address, which its certificate may lack: so the
 * certificate must have the name that the peer has shown on this route. */
static struct rb_member_replication replication_of(const struct rb_route *route,
                                                   const struct rb_info *info)
{
    const struct rb_link *link = &route->link;
    bool accepts = info->lanes >= route->routes->frame_version && info->homes <= RB_SHARDS_MAX;
    struct rb_member_replication found = {
        .homes = accepts ? info->homes : 0,
        .foreign_jetstream = info->jetstream && info->ringbus_version.len == 0,
    };
    rb_copy_text(found.domain, info->domain);
    struct rb_endpoint *to = &found.endpoint;
    struct rb_slice name = rb_link_certified_name(link);
    if (link->dialer != NULL) {
        *to = link->dialer->endpoint;
        to->addr = link->conn.client.peer;
        name = rb_slice_text(link->dialer->tls_host);
    } else if (!rb_endpoint_parse(info->ip, to)) {
        to->addr = link->conn.client.peer;
        to->port = to->addr.port = info->port;
        (void)rb_addr_format_ip(&to->addr, to->host);
    } else if (!rb_host_is_number(to->host)) {
        name.len = 0;
    }
    rb_copy_text(found.tls_host, name.len == 0 ? rb_slice_text(to->host) : name);
    return found;
}

static void refuse_join(struct rb_route *route, enum rb_join_result result)
{
    struct rb_link *link = &route->link;
    struct rb_conn *conn = &link->conn;
    switch (result) {
    case RB_JOIN_SELF:
        rb_conn_log(conn, RB_LOG_DBG, "Detected route to self");
        if (link->dialer != NULL) {
            rb_route_dialer_of(link->dialer)->is_self = true;
        }
        rb_conn_want_end(conn, RB_CLOSE_DUPLICATE_ROUTE, false);
        break;
    case RB_JOIN_NAME:
        rb_conn_log(conn, RB_LOG_ERR, "Remote server has a duplicate name: \"%s\"",
                    link->peer_name);
        (void)snprintf(link->why, sizeof(link->why), "another server has its name \"%.100s\"",
                       link->peer_name);
        rb_link_refuse(link, RB_CLOSE_DUPLICATE_NAME, "Duplicate Server Name");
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
        set_handshake_state(route, RB_HANDSHAKE_YIELDING);
        rb_link_arm(link, YIELD_NS);
        break;
    default:
        rb_conn_log(conn, RB_LOG_DBG, "Duplicate remote route \"%s\"", link->peer_id);
        rb_conn_want_end(conn, RB_CLOSE_DUPLICATE_ROUTE, false);
        break;
    }
}

static void send_ping(struct rb_watermark *mark)
{
    (void)rb_route_ping(RB_CONTAINER(mark, struct rb_route, mark));
}

/* Puts a route to use that the members have registered. */
static void start(struct rb_route *route, const struct rb_info *info)
{
    struct rb_link *link = &route->link;
    uint32_t peer = route->id.ref.peer;
    if (link->dialer == NULL) { /* not earlier: it may have been a replication link */
        rb_conn_log(&link->conn, RB_LOG_INF, "Route connection created");
    }
    set_handshake_state(route, RB_HANDSHAKE_REGISTERED);
    rb_watermark_add(link->conn.core, &route->mark, send_ping);
    link->parser.unsub_no_origin = !info->leaf_origin_unsub && !info->leaf_no_cluster;
    link->conn.client.headers = info->headers;
    route->peer.traces = info->headers && info->proto >= PROTO_TRACES;
    route->peer.ringbus = info->ringbus_version.len > 0;
    link->protocol = info->protocol;
    rb_holds_begin(&link->holds, link->conn.core, link->protocol);
    route->mark.diverts = rb_protocol_has(link->protocol, RB_FEATURE_RINGBUS);
    if (!route->mark.diverts) {
        atomic_store(&link->conn.core->account_table->unmarked_repeats, true);
    }
    if (info->jetstream && !route->peer.ringbus && route->id.slot == 0 &&
        route->routes->replicates) {
        rb_conn_log(&link->conn, RB_LOG_WRN,
                    "JetStream of \"%s\" stays apart: that server is a nats-server. Requests about "
                    "streams may be answered by either, so switch one of them off",
                    link->peer_name);
    }
    rb_move_begin(route);
    route->gossiped = rb_members_get(route->members, peer).order;
    route->routes->table[peer][route->id.slot] = route;
    (void)rb_route_keep_info(route, info);
    link->conn.core->cluster.live |= rb_members_live(route->members) & UINT64_C(1) << peer;
    if (link->dialer != NULL) {
        rb_route_send_info(link);
    }
    rb_route_replay(route, false);
    rb_link_arm(link, FIRST_TICK_NS);
}

/* Registers the route, after both sides have identified themselves. */
static void join(struct rb_route *route, const struct rb_info *info, uint32_t pool_size)
{
    struct rb_conn *conn = &route->link.conn;
    const struct rb_route_dialer *dialer = rb_route_dialer_of(route->link.dialer);
    struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, RB_LINK_INFO_BYTES_MAX);
    if (buf == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    char ip[RB_ADDR_TEXT_MAX], url[RB_ENDPOINT_TEXT_MAX];
    struct rb_slice from = rb_slice_text(rb_addr_format_ip(&conn->client.peer, ip));
    struct rb_slice address = info->ip.len > 0 ? info->ip : rb_endpoint_url(from, info->port, url);
    struct rb_join join = {
        .server_id = rb_slice_text(route->link.peer_id),
        .server_name = rb_slice_text(route->link.peer_name),
        .address = address,
        .from = conn->client.peer,
        .info = rb_route_format_gossip(route, info, address, buf),
        .slot = slot_for(route, info),
        .shard = conn->core->options.shard_index,
        .dialled = dialer != NULL,
        .explicit = dialer != NULL && dialer->origin == RB_DIAL_CONFIGURED,
        .protocol = info->protocol,
        .ringbus = info->ringbus_version.len > 0,
        .renews = info->renews && dialer == NULL,
        .replication = replication_of(route, info),
    };
    join.from.port = 0;
    if (pool_size > 0) {
        join.pool.size = (uint8_t)pool_size;
        join.pool.spread = (uint8_t)rb_routes_options(route->routes)->pool_size;
        join.pool.their_spread =
            (uint8_t)(info->pool_size > pool_size ? pool_size : info->pool_size);
        join.dedicated = atomic_load(&route->routes->dedicated->configured) | route->account_bit;
    }
    enum rb_join_result result = rb_members_join(route->members, &join, &route->id);
    rb_buf_release(buf);
    if (result == RB_JOIN_DUPLICATE && dialer != NULL) {
        rb_members_set_replication(route->members, join.server_id, &join.replication);
    }
    if (result == RB_JOIN_NAME) {
        rb_conflict_begin(route, address);
    } else if (join.explicit) {
        rb_discover_found(route, join.replication.homes > 0, result);
    }
    if (result == RB_JOIN_OK) {
        start(route, info);
    } else {
        refuse_join(route, result);
    }
}

/* Reserves the route for the one account that the other side dialled for. False: refused. */
static bool dedicate(struct rb_route *route, struct rb_slice name)
{
    char text[RB_LINK_TEXT_MAX];
    if (name.len == 0 || route->link.dialer != NULL) {
        return true;
    }
    struct rb_account *account = rb_account_find(route->routes->core, name);
    route->account_bit = rb_routes_dedicate(route->routes, account);
    if (route->account_bit == 0) {
        rb_copy_text(text, name);
        rb_link_fail(&route->link, RB_CLOSE_PROTOCOL, "No route for account \"%s\"", text);
        return false;
    }
    route->account = account;
    route->link.parser.dedicated = true;
    return true;
}

/* Registers the route, if the slot that INFO names fits it. */
static void check_slot(struct rb_route *route, const struct rb_info *info)
{
    struct rb_link *link = &route->link;
    uint32_t pool_size = pool_size_with(route, info->pool_size);
    if (pool_size == 0 && route->account != NULL) {
        rb_link_fail(
            link, RB_CLOSE_PROTOCOL,
            "Not possible to have a dedicated route for account \"%.*s\" between those servers",
            RB_S_ARG(route->account->name));
    } else if (info->pool_index != 0 && (pool_size == 0 || link->dialer != NULL)) {
        rb_link_fail(link, RB_CLOSE_PROTOCOL, "Route pool index should not be set but is set to %u",
                     info->pool_index);
    } else if (info->pool_index >= (pool_size == 0 ? 1 : pool_size)) {
        rb_link_fail(link, RB_CLOSE_PROTOCOL, "Invalid route pool index: %u - pool size is %lld",
                     info->pool_index, (long long)info->pool_size);
    } else if (!rb_move_admits(route)) {
        rb_conn_want_end(&link->conn, RB_CLOSE_DUPLICATE_ROUTE, false);
    } else {
        join(route, info, pool_size);
    }
}

void rb_route_identify(struct rb_route *route, const struct rb_info *info, struct rb_slice *input)
{
    struct rb_link *link = &route->link;
    struct rb_route_dialer *dialer = rb_route_dialer_of(link->dialer);
    if (!rb_link_negotiate(link, info->compression, input)) {
        return;
    }
    rb_copy_text(link->peer_id, info->server_id);
    rb_copy_text(link->peer_name, info->server_name);
    rb_copy_text(link->peer_cluster, info->cluster);
    link->peer_cluster_dynamic = info->cluster_dynamic;
    if (dialer != NULL && dialer->origin == RB_DIAL_POOL &&
        strcmp(dialer->server_id, link->peer_id) != 0) {
        link->misdirected = link->conn.client.quiet = true;
        (void)snprintf(link->why, sizeof(link->why), "another server answers at its address");
        rb_discovery_share(route->members, &link->conn.client.peer);
        rb_conn_want_end(&link->conn, RB_CLOSE_ROUTE_REMOVED, false);
        return;
    }
    if (dialer != NULL) {
        memcpy(dialer->server_id, link->peer_id, sizeof(dialer->server_id));
    }
    if (info->server_id.len == 0 || info->server_id.len >= RB_MEMBER_TEXT_MAX ||
        info->server_name.len >= RB_MEMBER_TEXT_MAX) {
        rb_conn_log(&link->conn, RB_LOG_ERR, "invalid server id or name in INFO from a server");
        rb_conn_want_end(&link->conn, RB_CLOSE_PROTOCOL, false);
    } else if (rb_routes_check_cluster(route->routes, link, info->cluster)) {
        if (dedicate(route, info->route_account)) {
            check_slot(route, info);
        }
    } else if (rb_conn_open(&link->conn)) { /* the peer's next word settles the cluster's name */
        set_handshake_state(route, RB_HANDSHAKE_DISPUTED);
    }
}

/* The peer's answers */

void rb_route_advance(struct rb_route *route, enum rb_handshake_state state)
{
    struct rb_conn *conn = &route->link.conn;
    if (route->handshake == RB_HANDSHAKE_REGISTERED) {
        set_handshake_state(route, RB_HANDSHAKE_CONFIRMED);
        if (conn->client.quiet) { /* after failed attempts */
            conn->client.quiet = false;
            rb_conn_log(conn, RB_LOG_INF, "Route connection created");
        }
        if (route->link.dialer != NULL) {
            rb_dial_confirmed(route);
        }
    }
    if (route->handshake < state) {
        set_handshake_state(route, RB_HANDSHAKE_SYNCED);
        rb_members_complete(route->members, &route->id);
    }
}

void rb_route_refused(struct rb_route *route, struct rb_slice text)
{
    struct rb_link *link = &route->link;
    char line[RB_WHY_MAX - 32];
    size_t len = rb_format_line((uint8_t *)line, sizeof(line), text);
    rb_conn_log(&link->conn, RB_LOG_ERR, "Router Error '%.*s'", RB_S_ARG(text));
    (void)snprintf(link->why, sizeof(link->why), "the server answers: %.*s", (int)len, line);
    rb_conn_want_end(&link->conn, RB_CLOSE_PROTOCOL, false);
    if (rb_is_text("Duplicate Server Name", text)) {
        rb_members_set_refuser(route->members, link->peer_name);
    }
    if (link->dialer == NULL) {
        return;
    }
    rb_route_dialer_of(link->dialer)->renews = 0; /* the reason does not pass by itself */
    if (rb_slice_starts(text, RB_S("Rejecting connection, cluster name"))) {
        rb_members_adopt_name(route->members, rb_slice_text(link->peer_id),
                              rb_slice_text(link->peer_cluster));
    } else if (route->account_bit != 0 && rb_route_is_registered(route) &&
               (rb_slice_starts(text, RB_S("No route for account")) ||
                rb_slice_starts(text, RB_S("Unable to lookup account")))) {
        rb_dedicated_end(route->accounts, route->account_bit);
        rb_members_notify(route->members);
    }
}
