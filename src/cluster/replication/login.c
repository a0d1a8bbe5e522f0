/* lane_login.c - the login of a connection for frames.
 *
 *   dialled                              dialling
 *   INFO, as for a route ----------->    the server that was meant, and it takes frames:
 *        <---------------------------    CONNECT of a route, with "ringbus_lane"
 *   judged like a route; then: +OK ->    frames
 *
 * The side that dials says nothing before it has read INFO: a nats-server, or a ringbus that knows
 * no frames, never gets a CONNECT that it would take for a route's.
 */
#include <stdio.h>

#include "cluster/replication/replicator_inside.h"
#include "core/conn/codec.h"
#include "proto/encode.h"
#include "ringbus/check.h"
#include "tls/tls.h"

/* Addresses */

/* Returns the first name in the certificate with which the peer has proven itself; empty: none. It
 * is dialled by its address, which its certificate may not have. */
static struct rb_slice certified_name(const struct rb_conn *conn)
{
    const struct rb_tls_peer *peer = rb_codec_peer(conn->link);
    for (uint32_t i = 0; peer != NULL && i < peer->dns_count; i++) {
        struct rb_slice name = peer->dns_names[i];
        if (name.len > 0 && name.len < RB_MEMBER_TEXT_MAX && name.ptr[0] != '*') {
            return name;
        }
    }
    return (struct rb_slice){ NULL, 0 };
}

void rb_lane_offer(const struct rb_cluster *cluster, struct rb_route_info *info)
{
    if (cluster->lanes->used) {
        info->lanes = RB_FRAME_VERSION;
        info->homes = cluster->core->options.shard_count;
    }
}

static bool has_foreign_jetstream(const struct rb_route_info *info)
{
    return info->jetstream && info->ringbus_version.len == 0;
}

void rb_lane_warn(struct rb_route *route, const struct rb_route_info *info)
{
    if (has_foreign_jetstream(info) && route->slot == 0 && route->cluster->lanes->used) {
        rb_conn_log(&route->conn, RB_LOG_WRN,
                    "JetStream of \"%s\" stays apart: that server is a nats-server. Requests about "
                    "streams may be answered by either, so switch one of them off",
                    route->peer_name);
    }
}

void rb_lane_reach(const struct rb_route *route, const struct rb_route_info *info,
                   struct rb_member_reach *ret_reach)
{
    const struct rb_conn *conn = &route->conn;
    char ip[RB_ADDR_TEXT_MAX];
    bool takes = info->lanes >= RB_FRAME_VERSION && info->homes <= RB_SHARDS_MAX;
    *ret_reach = (struct rb_member_reach){ .homes = takes ? info->homes : 0,
                                           .port = info->port,
                                           .foreign_jetstream = has_foreign_jetstream(info),
                                           .addr = conn->peer };
    if (route->dialer != NULL) {
        memcpy(ret_reach->host, route->dialer->host, sizeof(ret_reach->host));
        (void)snprintf(ret_reach->tls_host, sizeof(ret_reach->tls_host), "%s",
                       rb_dial_tls_host(route->dialer));
        ret_reach->port = route->dialer->port;
        return;
    }
    struct rb_slice name = certified_name(conn);
    if (!rb_dial_read_url(info->ip, ret_reach->host, &ret_reach->port)) {
        (void)snprintf(ret_reach->host, sizeof(ret_reach->host), "%s",
                       rb_addr_format_ip(&conn->peer, ip));
        ret_reach->port = ret_reach->addr.port = info->port;
    } else if (!rb_host_is_number(ret_reach->host)) {
        name = rb_slice_text(ret_reach->host);
        ret_reach->addr.port = 0;
    } else if (rb_addr_parse(ret_reach->host, ret_reach->port, &ret_reach->addr) != RB_OK) {
        ret_reach->addr.port = 0;
    }
    name = name.len == 0 ? rb_slice_text(ret_reach->host) : name;
    (void)snprintf(ret_reach->tls_host, sizeof(ret_reach->tls_host), "%.*s", RB_S_ARG(name));
}

/* The side that dialled */

static void fail_login(struct rb_lane_conn *lane, const char *why)
{
    rb_conn_log(&lane->route->conn, RB_LOG_ERR, "Connection for frames to \"%s\": %s",
                lane->way->peer == NULL ? "" : lane->way->peer->name, why);
    rb_conn_want_end(&lane->route->conn, RB_CLOSE_PROTOCOL, true);
}

static void take_info(struct rb_lane_conn *lane, struct rb_slice json)
{
    const struct rb_lane_way *way = lane->way;
    struct rb_route_connect connect = { 0 };
    struct rb_route_info info;
    struct rb_route_doc *doc;
    if (rb_route_info_parse(json, &info, &doc) != RB_OK) {
        fail_login(lane, "invalid INFO");
        return;
    }
    if (way->peer == NULL || !rb_slice_equal(info.server_id, rb_slice_text(way->peer->id))) {
        /* Behind a load balancer it is a server of this cluster, and the next attempt may do. */
        lane->route->astray =
            rb_members_has(lane->home->cluster->members, info.server_id) ||
            rb_slice_equal(info.server_id, lane->route->conn.core->options.info.server_id);
        fail_login(lane, "another server answers at its address");
    } else if (info.lanes < RB_FRAME_VERSION) {
        fail_login(lane, "it takes no frames");
    } else {
        rb_dial_login(rb_cluster_options(lane->home->cluster), way->reach.host, way->reach.port,
                      &connect);
        connect.hello = (struct rb_lane_hello){
            .version = RB_FRAME_VERSION,
            .home = lane->home->cluster->core->options.shard_index,
            .lane = way->lane,
            .serial = ++lane->home->serial,
        };
        lane->state = RB_LANE_ASKING;
        rb_route_write_connect(lane->route, &connect);
    }
    rb_route_doc_free(doc);
}

static void step_login(struct rb_lane_conn *lane, const struct rb_route_op *op)
{
    char text[256];
    if (op->kind == RB_ROUTE_INFO && lane->state == RB_LANE_GREETING) {
        take_info(lane, op->text);
    } else if (op->kind == RB_ROUTE_OK && lane->state == RB_LANE_ASKING) {
        rb_lane_ready(lane);
        rb_lanes_tell_room(lane->way);
    } else if (op->kind == RB_ROUTE_ERR) {
        size_t len = rb_format_line((uint8_t *)text, sizeof(text) - 1, op->text);
        text[len] = '\0';
        fail_login(lane, text);
    } else {
        fail_login(lane, "unexpected answer to the login");
    }
}

struct rb_slice rb_lane_greet(struct rb_lane_conn *lane, struct rb_slice input)
{
    struct rb_route *route = lane->route;
    struct rb_route_op op;
    while (lane->state != RB_LANE_READY && rb_conn_open(&route->conn)) {
        switch (rb_route_parse_next(&route->parser, &input, &op)) {
        case RB_ROUTE_PARSE_OP:
            step_login(lane, &op);
            break;
        case RB_ROUTE_PARSE_MORE:
            return (struct rb_slice){ NULL, 0 };
        case RB_ROUTE_PARSE_FAIL:
            fail_login(lane, route->parser.fail_text);
            break;
        }
    }
    return input;
}

/* The side that was dialled */

static void refuse(struct rb_route *route, enum rb_log_level level, const char *text)
{
    rb_conn_log(&route->conn, level, "Connection for frames from \"%s\" refused: %s",
                route->peer_id, text);
    rb_route_refuse(route, text, RB_CLOSE_PROTOCOL);
}

void rb_lane_accept(struct rb_route *route)
{
    const struct rb_lane_hello *hello = &route->hello;
    struct rb_lane_home *home = route->cluster->lanes;
    rb_lanes_look(home);
    const struct rb_lane_peer *peer = rb_lanes_find(home, route->peer_id);
    if (!home->used) { /* INFO said so, unless the user has ended */
        refuse(route, home->user.take == NULL ? RB_LOG_ERR : RB_LOG_DBG,
               "this server takes no frames");
        return;
    }
    if (peer == NULL) { /* its route may still be on the way: it comes back */
        refuse(route, RB_LOG_DBG, "unknown server");
        return;
    }
    if (hello->version != RB_FRAME_VERSION || hello->lane >= RB_CHANNEL_COUNT ||
        hello->home >= peer->homes) {
        refuse(route, RB_LOG_ERR, "malformed login for frames");
        return;
    }
    struct rb_lane_conn *lane = rb_lane_attach(home, route);
    if (lane == NULL) {
        rb_conn_want_end(&route->conn, RB_CLOSE_MEMORY, true);
        return;
    }
    memcpy(route->peer_name, peer->name, sizeof(route->peer_name));
    lane->mark = (struct rb_lane_mark){
        .ref = peer->ref, .home = hello->home, .lane = hello->lane, .serial = hello->serial
    };
    rb_conn_log(&route->conn, RB_LOG_DBG, "Carries frames of lane %u from home %u of \"%s\"",
                hello->lane, hello->home, peer->name);
    rb_conn_write(&route->conn, RB_WIRE_OK);
    rb_conn_written(&route->conn);
    rb_lane_ready(lane);
}
