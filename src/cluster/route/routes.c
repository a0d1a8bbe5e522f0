/* routes.c - a shard's routes as a whole: changes made by other shards, and peers that left.
 *
 * 1. When a peer leaves, its bit is cleared in core->cluster.live at once, so it gets nothing more.
 *    The shards that have taken its interest remove that in slices; then another peer may get its
 *    number (members.h).
 * 2. The end of a route is told to the other shards with the next turn, when the mail that it caused
 *    is under way.
 */
#include "cluster/route/route_inside.h"

#include "core/client/client.h"

#define SWEEP_STEPS 16u /* between two looks at the mail */

struct lost_route {
    struct rb_list item;
    struct rb_joined joined;
};

/* Peers that left */

void rb_routes_lose(struct rb_routes *routes, const struct rb_joined *joined)
{
    struct lost_route *lost = rb_alloc(routes->core->budget, sizeof(*lost));
    if (lost == NULL) { /* at once: the worst result is a message without subscribers */
        rb_members_lose(routes->members, joined);
        return;
    }
    lost->joined = *joined;
    rb_list_append(&routes->lost, &lost->item);
}

bool rb_routes_forget(struct rb_account *account, const struct rb_interest_key *key,
                      struct rb_dests dests, uint32_t peer)
{
    const bool has = key->kind != RB_OF_GATEWAYS && (dests.peers >> peer & 1) != 0;
    if (has) {
        (void)rb_account_remote(account, key, RB_DEST_PEERS + peer, 0);
    }
    return has;
}

static void sweep_one(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    const struct rb_routes *routes = ctx;
    rb_steps_take(1);
    (void)rb_routes_forget(routes->core->accounts[routes->sweep_account], key, dests,
                           routes->sweep_peer);
}

static bool sweep_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_routes *routes = RB_CONTAINER(chore, struct rb_routes, sweep);
    struct rb_core *core = routes->core;
    while (steps > 0 && routes->sweeping != 0 && !core->mail_tight && core->interest_behind == 0) {
        if (routes->sweep_account >= core->account_cap) {
            uint32_t peer = routes->sweep_peer;
            routes->sweeping &= ~(UINT64_C(1) << peer);
            routes->sweep_account = 0;
            routes->sweep_peer = (uint32_t)__builtin_ctzll(routes->sweeping | UINT64_C(1) << 63);
            rb_members_forgot(routes->members, peer);
            continue;
        }
        const struct rb_account *account = core->accounts[routes->sweep_account];
        const uint32_t part = steps < SWEEP_STEPS ? steps : SWEEP_STEPS;
        uint32_t left = part - 1;
        if (account == NULL || !account->took_peers) {
            routes->sweep_walk = (struct rb_interest_walk){ 0 };
            routes->sweep_account++;
        } else {
            left = part;
            routes->sweep_account +=
                !rb_account_walk_table(account, &routes->sweep_walk, sweep_one, routes, &left);
        }
        steps -= part - left;
    }
    return routes->sweeping != 0;
}

/* Changes by other shards */

static uint64_t find_lower(const struct rb_routes *routes, uint64_t peers)
{
    uint64_t lower = 0;
    for (; peers != 0; peers &= peers - 1) {
        const uint32_t peer = (uint32_t)__builtin_ctzll(peers);
        const struct rb_member member = rb_members_get(routes->members, peer);
        if (rb_slice_order(rb_slice_text(member.id), routes->core->options.info.server_id) < 0) {
            lower |= UINT64_C(1) << peer;
        }
    }
    return lower;
}

static void update_peers(struct rb_routes *routes)
{
    struct rb_core *core = routes->core;
    uint64_t live = rb_members_live(routes->members);
    uint64_t left = rb_members_leaving(routes->members, core->options.shard_index);
    if (core->cluster.live != live || core->cluster.told != live) {
        core->cluster.live = core->cluster.told = live;
        core->cluster.lower = find_lower(routes, live);
        if (core->hooks.peers != NULL) {
            core->hooks.peers(core->hooks.ctx);
        }
    }
    if (left != 0) {
        if (routes->sweeping == 0) {
            routes->sweep_peer = (uint32_t)__builtin_ctzll(left);
        }
        routes->sweeping |= left;
        rb_chores_add(&core->chores, &routes->sweep);
    }
}

bool rb_routes_update(struct rb_routes *routes)
{
    for (struct rb_list *item; (item = rb_list_pop(&routes->lost)) != NULL;) {
        struct lost_route *lost = RB_CONTAINER(item, struct lost_route, item);
        rb_members_lose(routes->members, &lost->joined);
        rb_free(routes->core->budget, lost, sizeof(*lost));
    }
    uint64_t changes = rb_members_changes(routes->members);
    if (changes == routes->seen) {
        return false;
    }
    routes->seen = changes;
    if (rb_members_reloads(routes->members) != routes->reloads) {
        routes->reloads = rb_members_reloads(routes->members);
        rb_retire_reload(routes);
    }
    if (!routes->started && !routes->stopping && rb_members_port(routes->members) != 0) {
        routes->started = true; /* the listener is bound: other servers can dial this one */
        rb_dial_configure(routes);
    }
    update_peers(routes);
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        rb_link_check(&route->link);
        if (rb_route_is_registered(route) && rb_retire_update(route)) {
            rb_conflict_update(route);
            rb_move_update(route);
            rb_route_send_gossip(route);
        }
        rb_link_check(&route->link);
    }
    return true;
}

void rb_routes_reconnect(struct rb_routes *routes)
{
    rb_dial_update(routes);
    if (rb_routes_renew_urls(routes)) {
        rb_conn_tell_all(routes->core);
    }
}

/* Lame duck mode */

static void enter_lame_duck(void *ctx)
{
    (void)rb_routes_renew_urls(ctx); /* the core tells all clients */
    for (struct rb_route *route = NULL; (route = rb_route_next(ctx, route)) != NULL;) {
        if (rb_route_is_registered(route) && route->id.slot == 0 &&
            rb_conn_open(&route->link.conn)) {
            rb_route_send_info(&route->link);
        }
    }
}

static void relieve(void *ctx)
{
    struct rb_routes *routes = ctx;
    routes->relieved = true;
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        if (rb_route_is_registered(route) && rb_conn_open(&route->link.conn)) {
            rb_route_replay(route, false);
        }
    }
}

/* Monitoring */

bool rb_routes_report(const struct rb_routes *routes, uint64_t after,
                      struct rb_route_report *ret_report)
{
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        const struct rb_link *link = &route->link;
        if (rb_route_serves(route) && link->conn.client.cid > after) {
            *ret_report = (struct rb_route_report){
                .conn = &link->conn,
                .peer_id = rb_slice_text(link->peer_id),
                .peer_name = rb_slice_text(link->peer_name),
                .account = route->account == NULL ? RB_S("") : route->account->name,
                .compression = rb_link_compression_used(link),
                .import_json = route->peer.import_json,
                .export_json = route->peer.export_json,
                .slot = route->id.slot,
                .dialled = link->dialer != NULL,
                .configured = rb_members_get(routes->members, route->id.ref.peer).explicit,
            };
            return true;
        }
    }
    return false;
}

/* Start, reload and stop */

static struct rb_link_options link_options(const struct rb_link_port *port)
{
    const struct rb_core *core = port->core;
    const struct rb_cluster_options *options = core->settings->cluster;
    return (struct rb_link_options){
        .tls_accept = core->settings->route_accept,
        .tls_dial = core->settings->route_dial,
        .urls = options->routes,
        .url_count = options->route_count,
        .user = options->user,
        .pass = options->pass,
        .second_pass = options->second_pass,
        .tls_map = options->tls_map,
        .tls_known_urls = options->tls_known_urls,
        .settled_login = RB_CONTAINER(port, const struct rb_routes, port)->terms.login,
        .auth_timeout_ns = options->auth_timeout_ns,
        .tls_timeout_ns = options->tls_timeout_ns,
        .write_deadline_ns = options->write_deadline_ns,
        .permissions_bytes = options->permissions_bytes,
        .compression = options->compression,
        .rtt_thresholds_ns = options->rtt_thresholds_ns
    };
}

void rb_routes_init(struct rb_routes *routes, struct rb_core *core, struct rb_members *members)
{
    routes->port = (struct rb_link_port){ .core = core,
                                          .label = "Router",
                                          .type = RB_TYPE_ROUTE,
                                          .options = link_options,
                                          .send_info = rb_route_send_info,
                                          .screen = rb_route_screen };
    routes->core = core;
    routes->members = members;
    routes->dedicated = rb_members_dedicated(members);
    rb_list_init(&routes->port.anonymous);
    rb_list_init(&routes->all);
    rb_list_init(&routes->dialers);
    rb_list_init(&routes->lost);
    rb_chore_init(&routes->sweep, "forgetting what a peer wanted", sweep_some);
    rb_move_configure(routes);
    rb_discovery_set_routes(members, rb_routes_options(routes));
    routes->terms = rb_retire_terms(routes);
    const struct rb_link_options options = link_options(&routes->port);
    routes->logins = rb_link_logins_of(&options);
    core->cluster = (struct rb_core_cluster){ .interest = rb_routes_send_interest,
                                              .listeners = rb_routes_listeners,
                                              .lame_duck = enter_lame_duck,
                                              .relieve = relieve,
                                              .ctx = routes };
    rb_routes_hook_messages(&core->cluster);
}

void rb_routes_deinit(struct rb_routes *routes)
{
    rb_chore_cancel(&routes->sweep);
    for (struct rb_list *item; (item = rb_list_pop(&routes->lost)) != NULL;) {
        rb_free(routes->core->budget, RB_CONTAINER(item, struct lost_route, item),
                sizeof(struct lost_route));
    }
    rb_routes_drop_urls(routes);
    rb_routes_drop_permissions(routes);
}

/* A dialled server has proved no login. Gossip brings back those that have the new one. */
static void forget_discovered(struct rb_routes *routes)
{
    for (uint32_t peer = 0; peer < RB_PEERS_MAX; peer++) {
        const struct rb_member member = rb_members_get(routes->members, peer);
        if (member.state == RB_MEMBER_PRESENT && !member.accepted && !member.explicit) {
            rb_members_give_up(routes->members, member.ref);
        }
    }
    for (struct rb_route_dialer *self = rb_dial_next(routes, NULL), *next; self != NULL;
         self = next) {
        next = rb_dial_next(routes, self);
        if (self->origin == RB_DIAL_POOL ? !rb_members_is_there(routes->members, self->ref)
                                         : self->origin != RB_DIAL_CONFIGURED) {
            rb_dialer_abort(&self->dialer, true);
        }
    }
}

static void revalidate(struct rb_routes *routes)
{
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        if (!rb_link_revalidate(&route->link) && rb_route_is_registered(route)) {
            rb_members_give_up(routes->members, route->id.ref); /* before gossip is repeated */
        }
    }
    const struct rb_link_options options = link_options(&routes->port);
    const struct rb_link_logins logins = rb_link_logins_of(&options);
    const enum rb_login_change change = rb_link_login_change(routes->logins, logins);
    if (change == RB_LOGIN_OVERLAPS) {
        routes->demanded = (struct rb_login_mark){ "" };
    } else if (change == RB_LOGIN_SHUTS_OUT) {
        routes->demanded = rb_link_login_mark(&options);
        forget_discovered(routes);
    }
    routes->logins = logins;
}

void rb_routes_changed(struct rb_routes *routes)
{
    struct rb_core *core = routes->core;
    revalidate(routes);
    rb_routes_drop_permissions(routes); /* later options may get the address of the old ones */
    rb_discovery_set_routes(routes->members, rb_routes_options(routes));
    if (core->options.shard_index == core->options.shard_count - 1) {
        rb_move_configure(routes); /* shards apply settings one after the other */
        rb_members_reload(routes->members);
    }
    if (rb_routes_renew_urls(routes)) {
        rb_conn_tell_all(core);
    }
    if (routes->started && !routes->stopping) {
        rb_dial_configure(routes);
    }
}

void rb_routes_stop(struct rb_routes *routes)
{
    routes->stopping = true;
    rb_members_stop(routes->members);
    for (struct rb_route_dialer *self = rb_dial_next(routes, NULL), *next; self != NULL;
         self = next) {
        next = rb_dial_next(routes, self);
        rb_dialer_end(&self->dialer);
    }
    rb_link_stop_all(&routes->all);
}
