/* info.c - INFO on a route: about this server, about the peer, and gossip about other servers. */
#include "cluster/route/route_inside.h"

#include "cluster/members/gateway_table.h"
#include "json/write.h"

#define PROTO_LEVEL 3 /* accounts, and traces of messages */
#define TAIL_BYTES 2048
#define INFO_END 4 /* "} \r\n" */

/* This server */

static struct rb_route_subjects subjects_of(const struct rb_cluster_subjects *from)
{
    return (struct rb_route_subjects){ { from->allow, from->allow_count },
                                       { from->deny, from->deny_count } };
}

/* Fills in what is particular to one route. */
static void describe_route(const struct rb_route *route, struct rb_info *info)
{
    const struct rb_route_dialer *dialer = rb_route_dialer_of(route->link.dialer);
    if (route->account != NULL) {
        info->route_account = route->account->name;
    }
    if (dialer != NULL) {
        info->pool_index = route->id.slot < RB_ROUTE_POOL_MAX ? route->id.slot : 0;
        info->gossip_mode = dialer->gossip_mode;
        info->renews = dialer->renews > 0 && route->id.slot == 0;
    }
}

void rb_route_send_info(struct rb_link *link)
{
    const struct rb_routes *routes = RB_CONTAINER(link->port, struct rb_routes, port);
    const struct rb_core_settings *settings = routes->core->settings;
    const struct rb_cluster_options *options = settings->cluster;
    struct rb_cluster_name name;
    struct rb_slice urls[2][RB_OWN_URLS_MAX];
    char text[2][RB_OWN_URLS_BYTES], url[RB_ENDPOINT_TEXT_MAX];
    rb_members_name(routes->members, &name);
    struct rb_info info = {
        .host = settings->route_host,
        .port = settings->route_port != 0 ? settings->route_port : rb_members_port(routes->members),
        .cluster = rb_slice_text(name.text),
        .cluster_dynamic = name.dynamic,
        .domain = routes->core->options.info.domain,
        .proto = PROTO_LEVEL,
        .pool_size = options->pool_size < 0 ? 0 : options->pool_size,
        .leaf_origin = true,
        .leaf_origin_unsub = true,
        .leaf_no_cluster = true,
        .lanes = routes->replicates ? routes->frame_version : 0,
        .homes = routes->replicates ? routes->core->options.shard_count : 0,

        .import = subjects_of(&options->import),
        .export = subjects_of(&options->export),
        .ldm = routes->core->lame_duck,
    };
    if (link->kind == &rb_route_kind) {
        describe_route(rb_route_of(link), &info);
    }
    if (options->advertise != NULL) { /* without it the other side sees this server's address */
        info.ip = rb_endpoint_url(info.host, info.port, url);
    }
    if (!options->no_advertise && !info.ldm) {
        info.connect_urls.items = urls[0];
        info.connect_urls.count = rb_routes_own_urls(routes, false, text[0], urls[0]);
        info.ws_connect_urls.items = urls[1];
        info.ws_connect_urls.count = rb_routes_own_urls(routes, true, text[1], urls[1]);
    }
    char leaf_text[RB_ENDPOINT_TEXT_MAX];
    const struct rb_slice leaf_url = rb_endpoint_advertised(
        &settings->leaf_advertised, routes->core->options.leaf_port, leaf_text);
    info.leafnode_urls.items = &leaf_url;
    info.leafnode_urls.count = leaf_url.len > 0;
    char gateway_text[RB_ENDPOINT_TEXT_MAX];
    info.gateway_url = rb_endpoint_advertised(&settings->gateway_advertised,
                                              routes->core->options.gateway_port, gateway_text);
    rb_link_send_info(link, &info);
}

/* The peer */

static void keep_subjects(struct rb_budget *budget, struct rb_slice *json,
                          const struct rb_route_subjects *subjects)
{
    rb_slice_free(budget, json);
    if (subjects->allow.count + subjects->deny.count == 0) {
        return;
    }
    struct rb_out out = { .budget = budget };
    rb_json_object(&out);
    rb_json_opt_strings(&out, "allow", subjects->allow.items, subjects->allow.count);
    rb_json_opt_strings(&out, "deny", subjects->deny.items, subjects->deny.count);
    rb_json_object_end(&out);
    if (!out.failed) {
        (void)rb_slice_set(budget, json, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}

bool rb_route_keep_info(struct rb_route *route, const struct rb_info *info)
{
    if (route->id.slot == 0) { /* a server in lame duck mode is not for clients */
        rb_members_set_urls(route->members, route->id.ref, RB_URLS_CLIENT, info->connect_urls.items,
                            info->ldm ? 0 : info->connect_urls.count);
        rb_members_set_urls(route->members, route->id.ref, RB_URLS_WEBSOCKET,
                            info->ws_connect_urls.items,
                            info->ldm ? 0 : info->ws_connect_urls.count);
        rb_members_set_urls(route->members, route->id.ref, RB_URLS_LEAF, info->leafnode_urls.items,
                            info->ldm ? 0 : info->leafnode_urls.count);
        rb_members_set_urls(route->members, route->id.ref, RB_URLS_GATEWAY, &info->gateway_url,
                            info->gateway_url.len > 0);
    }
    uint64_t before = route->peer.export;
    if (!info->ldm || before == 0) {
        keep_subjects(route->routes->core->budget, &route->peer.import_json, &info->import);
        keep_subjects(route->routes->core->budget, &route->peer.export_json, &info->export);
        uint64_t hash =
            rb_routes_hash_subjects(1, info->export.allow.items, info->export.allow.count);
        route->peer.export =
            rb_routes_hash_subjects(hash, info->export.deny.items, info->export.deny.count);
    }
    return route->peer.export != before;
}

static void learn_gateway(struct rb_route *route, const struct rb_info *info)
{
    struct rb_gateway_table *table = rb_members_gateways(route->members);
    struct rb_core *core = route->routes->core;
    if (table != NULL) {
        rb_gateway_table_learn(table, info);
    } else if (rb_core_may_log(core, &core->err_limit)) {
        rb_conn_log(&route->link.conn, RB_LOG_ERR,
                    "\"%s\" has gateways, but this server has no gateway block: messages of its "
                    "clients stay in the cluster",
                    route->link.peer_name);
    }
}

void rb_route_read_info(struct rb_route *route, struct rb_slice json, struct rb_slice *input)
{
    struct rb_info info;
    struct rb_arena *const doc = rb_info_parse(json, &info);
    if (doc == NULL) {
        rb_conn_log(&route->link.conn, RB_LOG_ERR, "Error unmarshalling INFO from route");
        rb_conn_want_end(&route->link.conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    if (route->handshake == RB_HANDSHAKE_AWAITS_INFO) {
        rb_route_identify(route, &info, input);
    } else if (info.route_account_request.len > 0) {
        rb_move_read_info(route, &info);
    } else if (info.gateway.len > 0) {
        learn_gateway(route, &info);
    } else if (info.server_id.len > 0 && !rb_is_text(route->link.peer_id, info.server_id)) {
        rb_dial_gossiped(route->routes, &info);
    } else if (rb_route_is_registered(route)) {
        if (rb_route_keep_info(route, &info)) { /* the peer dropped what it did not accept before */
            rb_route_replay(route, false);
        }
        if (route->peer.ringbus && !info.ldm) { /* a new login makes it forget what it was told */
            route->gossiped = route->gateways_gossiped = 0;
            rb_route_send_gossip(route);
        }
    }
    rb_arena_destroy(doc);
}

/* Other servers */

struct rb_slice rb_route_format_gossip(const struct rb_route *route, const struct rb_info *info,
                                       struct rb_slice address, struct rb_buf *buf)
{
    const struct rb_route_dialer *dialer = rb_route_dialer_of(route->link.dialer);
    struct rb_info gossip = *info;
    struct rb_cluster_name name; /* the peer may still have to adopt this name */
    rb_members_name(route->members, &name);
    if (info->gossip_mode == RB_GOSSIP_DISABLED ||
        (dialer != NULL && dialer->origin != RB_DIAL_CONFIGURED &&
         dialer->gossip_mode != RB_GOSSIP_OVERRIDE)) {
        return RB_S("");
    }
    gossip.nonce = gossip.route_account = gossip.compression = RB_S("");
    gossip.pool_index = gossip.gossip_mode = 0;
    gossip.import = gossip.export =
        (struct rb_route_subjects){ 0 }; /* long, and sent by the peer itself */
    gossip.cluster = rb_slice_text(name.text);
    gossip.cluster_dynamic = name.dynamic;
    gossip.ip = address;
    size_t len = rb_info_format(buf->data, buf->cap, &gossip);
    return rb_slice_of(buf->data, len < INFO_END ? 0 : len - INFO_END);
}

/* Sends such an INFO with an end that says how to pass it on. `account`: it is about the server's
 * route for that account; NULL: about the others. */
static void write_gossip(struct rb_route *route, struct rb_slice info, uint32_t mode,
                         const struct rb_account *account)
{
    uint8_t tail[TAIL_BYTES];
    struct rb_out out = rb_out_over(tail, sizeof(tail));
    rb_json_set_uint(&out, "gossip_mode", mode);
    if (route->peer.ringbus) {
        rb_json_set_text(&out, "nonce", route->routes->terms.mark.text);
    }
    if (account != NULL) {
        rb_json_set_string(&out, "route_account", account->name);
    }
    rb_out_puts(&out, "}\r\n");
    if (!out.failed) {
        rb_conn_write(&route->link.conn, info);
        rb_conn_write(&route->link.conn, RB_S(","));
        rb_link_write(&route->link, rb_out_slice(&out));
    }
}

/* Tells of each route of a server: a nats-server dials those for single accounts only when it is
 * told of them. */
static void write_each_route(struct rb_route *route, struct rb_slice info, uint32_t mode)
{
    bool pooled = rb_members_pool(route->members, route->id.ref.peer).size > 0;
    write_gossip(route, info, mode, NULL);
    for (uint64_t rest = pooled ? atomic_load(&route->routes->dedicated->configured) : 0; rest != 0;
         rest &= rest - 1) {
        const struct rb_account *account = rb_routes_first_account(route->routes, rest);
        if (account != NULL) {
            write_gossip(route, info, mode, account);
        }
    }
}

/* Tells of the clusters to which this server has connections. */
static void write_gateways(struct rb_route *route, struct rb_gateway_table *table)
{
    struct rb_gateway_urls urls;
    char id[RB_LINK_TEXT_MAX];
    (void)snprintf(id, sizeof(id), "GW%.*s", RB_S_ARG(route->routes->core->options.info.server_id));
    struct rb_info info = { .server_id = rb_slice_text(id) };
    while (rb_gateway_table_gossip(table, &route->gateways_gossiped, &urls, &info)) {
        info.nonce = rb_slice_text(route->peer.ringbus ? urls.mark.text : "");
        rb_link_write_info(&route->link, &info);
    }
}

void rb_route_send_gossip(struct rb_route *route)
{
    struct rb_conn *conn = &route->link.conn;
    uint32_t peer = route->id.ref.peer;
    struct rb_member_gossip gossip;
    struct rb_buf *buf =
        route->id.slot == 0 ? rb_buf_acquire(&conn->core->bufs, RB_LINK_INFO_BYTES_MAX) : NULL;
    if (buf == NULL) {
        return;
    }
    while (rb_conn_open(conn) && rb_members_gossip(route->members, &route->gossiped, peer,
                                                   buf->data, buf->cap, &gossip)) {
        bool override =
            gossip.explicit || (gossip.accepted && rb_members_get(route->members, peer).explicit);
        uint32_t mode = gossip.accepted ? RB_GOSSIP_DISABLED : 0;
        write_each_route(route, rb_slice_of(buf->data, gossip.len),
                         override ? RB_GOSSIP_OVERRIDE : mode);
    }
    rb_buf_release(buf);
    if (rb_conn_open(conn) && rb_members_gateways(route->members) != NULL) {
        write_gateways(route, rb_members_gateways(route->members));
    }
}
