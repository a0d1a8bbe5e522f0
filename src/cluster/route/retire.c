/* retire.c - routes that a reload changes or replaces, and routes whose peer has left.
 *
 * members/renew.c says when messages change from the old routes to the new ones. Each old route
 * then sends a final PING, whose PONG confirms all its messages.
 */
#include "cluster/route/route_inside.h"

#include "base/duration.h"
#include "cluster/members/gateway_table.h"

#define DRAIN_NS (RB_SECOND_NS / 2)

static void set_retire_state(struct rb_route *route, enum rb_retire_state state,
                             uint64_t timeout_ns)
{
    rb_assert(state > route->retire);
    route->retire = state;
    if (rb_conn_open(&route->link.conn)) {
        rb_link_arm(&route->link, timeout_ns);
    }
}

bool rb_retire_update(struct rb_route *route)
{
    struct rb_conn *conn = &route->link.conn;
    /* Asked first: a nats-server leaves in the moment in which its renewal begins. */
    bool there = rb_members_is_there(route->members, route->id.ref);
    if (route->retire == RB_RETIRE_SERVING && rb_members_renews(route->members, route->id.ref)) {
        /* The new routes get a whole ping interval: the next tick abandons the renewal. */
        set_retire_state(route, RB_RETIRE_RENEWING,
                         rb_routes_options(route->routes)->ping_interval_ns);
        rb_dial_again(route);
        if (!route->peer.ringbus) { /* it refuses new routes while it has the old ones */
            rb_conn_want_end(conn, RB_CLOSE_ROUTE_REMOVED, false);
        }
    }
    if (rb_members_holds(route->members, &route->id)) {
        if (route->final_ping == 0 && rb_conn_open(conn) &&
            rb_members_ends(route->members, route->id.ref)) {
            route->final_ping = rb_route_ping(route);
        }
        return true;
    }
    rb_route_unlist(route);
    if (rb_members_is_there(route->members, route->id.ref)) {
        rb_conn_want_end(conn, RB_CLOSE_DUPLICATE_ROUTE, false);
    } else if (!there && route->retire != RB_RETIRE_DRAINING) {
        /* The peer may have closed another of its routes first. */
        set_retire_state(route, RB_RETIRE_DRAINING, DRAIN_NS);
    }
    return false;
}

bool rb_retire_is_replaced(struct rb_route *route)
{
    if (rb_members_is_there(route->members, route->id.ref)) {
        return false;
    }
    uint64_t changes = rb_members_changes(route->members);
    if (changes != route->peer.changes) {
        route->peer.changes = changes;
        route->peer.is_back = rb_members_has(route->members, rb_slice_text(route->link.peer_id));
    }
    return route->peer.is_back;
}

/* Reloads */

static uint64_t hash_permissions(const struct rb_cluster_subjects *subjects)
{
    uint64_t hash = rb_routes_hash_subjects(1, subjects->allow, subjects->allow_count);
    return rb_routes_hash_subjects(hash, subjects->deny, subjects->deny_count);
}

struct rb_route_terms rb_retire_terms(const struct rb_routes *routes)
{
    const struct rb_core_settings *settings = routes->core->settings;
    const struct rb_cluster_options *options = settings->cluster;
    const struct rb_advertised *clients = &settings->client_advertised;
    uint64_t ports = (uint64_t)settings->route_port << 32 | (uint64_t)clients->port << 16;
    uint64_t address =
        rb_routes_hash_subjects(ports | options->no_advertise, &settings->route_host, 1);
    const struct rb_link_options link = routes->port.options(&routes->port);
    const struct rb_gateway_table *table = rb_members_gateways(routes->members);
    return (struct rb_route_terms){
        .login = rb_link_login_hash(&link),
        .gateway_logins = table == NULL ? 0 : rb_gateway_table_logins(table),
        .mark = rb_link_login_mark(&link),
        .pool_size = options->pool_size,
        .compression = options->compression,
        .import = hash_permissions(&options->import),
        .export = hash_permissions(&options->export),
        .address = rb_routes_hash_subjects(address, clients->hosts, clients->host_count),
    };
}

/* True if a link cannot go on under the new terms. */
static bool is_outdated(struct rb_link *link, const struct rb_route_terms *before,
                        const struct rb_route_terms *now)
{
    return now->pool_size != before->pool_size ||
           (now->compression != before->compression && !rb_link_recompress(link));
}

void rb_retire_reload(struct rb_routes *routes)
{
    struct rb_route_terms before = routes->terms, now = rb_retire_terms(routes);
    bool permissions = now.import != before.import || now.export != before.export;
    const bool login = now.login != before.login || now.gateway_logins != before.gateway_logins;
    routes->terms = now;
    if (now.pool_size != before.pool_size || now.compression != before.compression) {
        rb_dial_end_pauses(routes);
    }
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        if (!rb_conn_open(&route->link.conn) || route->retire == RB_RETIRE_DRAINING) {
            continue;
        }
        bool outdated = is_outdated(&route->link, &before, &now);
        if (outdated && rb_route_is_registered(route)) {
            rb_members_renew(routes->members, route->id.ref);
        } else if (outdated) { /* its INFO said what was valid before */
            rb_dial_again(route);
            rb_conn_want_end(&route->link.conn, RB_CLOSE_ROUTE_REMOVED, false);
        } else if (rb_route_is_registered(route) &&
                   (permissions || login || now.address != before.address)) {
            rb_route_send_info(&route->link);
            if (login) {
                route->gossiped = route->gateways_gossiped = 0;
            }
            if (permissions) {
                rb_route_replay(route, true);
            }
        }
    }
    struct rb_list *anonymous = &routes->port.anonymous; /* likewise */
    for (struct rb_list *item = anonymous->next; item != anonymous; item = item->next) {
        if (is_outdated(rb_link_in(item), &before, &now)) {
            rb_conn_want_end(&rb_link_in(item)->conn, RB_CLOSE_ROUTE_REMOVED, false);
        }
    }
}
