/* dial.c - which routes are dialled, and when.
 *
 * 1. Every configured route is dialled for ever, by the shard that its number gives; an address
 *    that a peer told of, connect_retries times more. The pause between two attempts is a second,
 *    then twice the time before, up to 4 s, or with connect_backoff up to 30 s.
 * 2. A failure is logged once, again when its reason changes, and every few hours; so is the first
 *    success after it.
 * 3. A configured route whose server is there already, because it dialled this one, waits until
 *    that server leaves.
 * 4. The other routes to a peer that this server dialled share the first one's shard, or are spread (dial_slot).
 *    They are dialled as long as the peer is there.
 * 5. Routes that a reload makes anew are dialled at once. The server may still have the old ones and
 *    refuse the new one: further attempts follow quickly, for a while.
 * 6. All addresses of a configured name are dialled (discover.c); of another name, one at random.
 */
#include "cluster/route/route_inside.h"

#include "base/duration.h"

#define TOGETHER_SERVERS 5u /* whose routes one shard dials */
#define PAUSE_NS RB_SECOND_NS
#define PAUSE_MAX_NS (4 * RB_SECOND_NS)
#define BACKOFF_MAX_NS (30 * RB_SECOND_NS)
#define AGAIN_NS (RB_SECOND_NS / 10) /* after the loss of a route: at random within this time */
#define LOG_EACH 3600u
#define RENEW_ATTEMPTS 100u
#define RENEW_NS (RB_SECOND_NS / 200)

/* Attempts */

/* Returns the accounts that may have routes of their own to a peer. */
static uint64_t accounts_of(const struct rb_routes *routes, uint32_t peer)
{
    const struct rb_dedicated_peer *accounts = &routes->dedicated->peers[peer];
    return atomic_load(&accounts->active) & ~atomic_load(&accounts->asked);
}

/* True if the peer is there, without a route in the dialer's slot. */
static bool is_wanted(const struct rb_route_dialer *self)
{
    const struct rb_routes *routes = self->routes;
    return rb_members_is_there(routes->members, self->ref) &&
           rb_members_shard(routes->members, self->ref.peer, self->slot) == RB_NO_SHARD &&
           (self->slot < RB_ROUTE_POOL_MAX ||
            (accounts_of(routes, self->ref.peer) & rb_dedicated_bit(self->slot)) != 0);
}

static bool prepare(struct rb_dialer *dialer)
{
    struct rb_route_dialer *self = rb_route_dialer_of(dialer);
    self->told_again = false;
    if (self->origin == RB_DIAL_CONFLICT && !rb_conflict_is_over(self)) {
        return false;
    }
    if (self->origin == RB_DIAL_POOL && !is_wanted(self)) {
        rb_dialer_end(dialer);
        return false;
    }
    if (self->origin == RB_DIAL_CONFIGURED && dialer->endpoint.addr.family != 0) {
        rb_discover_refresh(self);
    }
    const struct rb_cluster_options *const options = rb_routes_options(self->routes);
    for (uint32_t i = 0; !self->by_address && i < options->route_count; i++) {
        rb_dialer_offer_name(dialer, options->routes[i].host);
    }
    return true;
}

static bool resolved(struct rb_dialer *dialer, const struct rb_addr *addrs, uint32_t count)
{
    struct rb_route_dialer *self = rb_route_dialer_of(dialer);
    if (self->origin == RB_DIAL_CONFIGURED) {
        rb_discover_addrs(self, addrs, count);
    }
    return self->origin == RB_DIAL_CONFIGURED;
}

static void dialled(struct rb_dialer *dialer)
{
    struct rb_route_dialer *self = rb_route_dialer_of(dialer);
    struct rb_route *route = rb_route_init(self->routes, dialer->link);
    if (self->slot >= RB_ROUTE_POOL_MAX) {
        route->account_bit = rb_dedicated_bit(self->slot);
        route->account = rb_routes_first_account(self->routes, route->account_bit);
        route->link.parser.dedicated = true;
    }
    self->is_self = false;
    route->link.conn.client.quiet = dialer->attempts > 0 || dialer->misdirected > 0 ||
                                    self->searching ||
                                    (self->renews > 0 && self->renews < RENEW_ATTEMPTS);
}

static void set_why(const struct rb_route_dialer *self, const char *why)
{
    if (self->origin == RB_DIAL_CONFIGURED && !self->dialer.ended) {
        rb_discovery_set_why(self->routes->members, &self->dialer.endpoint, why);
    }
}

/* True if the name does without this address, as "localhost" does without "::1". That shows once the
 * others were tried. */
static bool is_spare(const struct rb_route_dialer *self)
{
    const struct rb_endpoint *to = &self->dialer.endpoint;
    return self->has_siblings && self->server_id[0] == '\0' &&
           (self->dialer.attempts == 1 ||
            rb_discovery_is_complete(self->routes->members, to->host, to->port));
}

static void failed(struct rb_dialer *dialer, const char *why)
{
    struct rb_route_dialer *self = rb_route_dialer_of(dialer);
    const struct rb_cluster_options *options = rb_routes_options(self->routes);
    char place[RB_ENDPOINT_TEXT_MAX];
    uint64_t hash = rb_slice_hash(rb_slice_text(why));
    set_why(self, why);
    if ((hash != self->logged || dialer->attempts % LOG_EACH == 0) && !is_spare(self)) {
        self->logged = hash;
        rb_log_err(self->routes->core->log, "Error trying to connect to route (attempt %u): %s: %s",
                   dialer->attempts, rb_endpoint_format(&dialer->endpoint, place), why);
    }
    if (self->origin == RB_DIAL_DISCOVERED && dialer->attempts > options->connect_retries &&
        !self->told_again) {
        rb_dialer_end(dialer);
    } else {
        rb_dialer_back_off(dialer, PAUSE_NS,
                           options->connect_backoff ? BACKOFF_MAX_NS : PAUSE_MAX_NS);
    }
}

/* Handles a configured route that has led to this server, or to one that is there already. */
static void park(struct rb_route_dialer *self)
{
    self->dialer.attempts = 0;
    self->parked = !rb_discover_search(self); /* until rb_dial_update() */
    self->logged = self->parked ? 0 : self->logged;
    set_why(self, "");
    rb_members_set_explicit(self->routes->members, rb_slice_text(self->server_id));
}

static void lost(struct rb_dialer *dialer, const struct rb_link *link)
{
    struct rb_route_dialer *self = rb_route_dialer_of(dialer);
    struct rb_members *members = self->routes->members;
    enum rb_close_reason reason = link->conn.client.end_reason;
    bool duplicate = reason == RB_CLOSE_DUPLICATE_ROUTE;
    const char *why = link->why[0] != '\0'                ? link->why
                      : link->state == RB_LINK_CONNECTING ? "no connection: refused or unreachable"
                                                          : rb_close_reason_text(reason);
    if ((duplicate && self->origin != RB_DIAL_CONFIGURED) ||
        (self->origin == RB_DIAL_POOL && !rb_members_is_there(members, self->ref))) {
        rb_dialer_end(dialer);
    } else if (duplicate &&
               (self->is_self || rb_members_has(members, rb_slice_text(self->server_id)))) {
        park(self);
    } else if (reason == RB_CLOSE_TLS && strcmp(dialer->tls_host, dialer->endpoint.host) != 0) {
        self->by_address = true;
        rb_dialer_arm(dialer, 0, 0);
    } else if (self->renews > 0) {
        self->renews--;
        rb_dialer_arm(dialer, RENEW_NS, 0);
    } else if (rb_route_of(link)->handshake >= RB_HANDSHAKE_CONFIRMED) {
        dialer->attempts = 0;
        set_why(self, why);
        rb_dialer_arm(dialer, self->origin == RB_DIAL_CONFIGURED ? PAUSE_NS : 0, AGAIN_NS);
    } else {
        self->by_address = false;
        rb_dialer_fail(dialer, why);
    }
}

static const struct rb_dialer_kind dialer_kind = {
    .bytes = sizeof(struct rb_route_dialer),
    .link = &rb_route_kind,
    .prepare = prepare,
    .resolved = resolved,
    .dialled = dialled,
    .failed = failed,
    .lost = lost,
};

struct rb_route_dialer *rb_dial_add(struct rb_routes *routes, enum rb_dial_origin origin,
                                    const struct rb_endpoint *endpoint)
{
    struct rb_route_dialer *self = rb_dialer_acquire(&routes->port, &dialer_kind);
    if (self != NULL) {
        self->routes = routes;
        self->origin = origin;
        self->dialer.endpoint = *endpoint;
        rb_list_append(&routes->dialers, &self->dialer.item);
        rb_dialer_arm(&self->dialer, 0, 0);
    }
    return self;
}

struct rb_route_dialer *rb_dial_next(const struct rb_routes *routes,
                                     const struct rb_route_dialer *self)
{
    struct rb_list *item = self == NULL ? routes->dialers.next : self->dialer.item.next;
    return item == &routes->dialers ? NULL
                                    : RB_CONTAINER(item, struct rb_route_dialer, dialer.item);
}

void rb_dial_confirmed(const struct rb_route *route)
{
    struct rb_route_dialer *self = rb_route_dialer_of(route->link.dialer);
    self->renews = self->dialer.misdirected = 0;
    self->logged = 0;
    set_why(self, "");
    if (route->id.slot == 0) {
        struct rb_member_dial dial = { .endpoint = self->dialer.endpoint,
                                       .anonymous = self->anonymous,
                                       .by_address = self->by_address,
                                       .first_shard = route->routes->core->options.shard_index };
        dial.endpoint.addr = route->link.conn.client.peer;
        rb_members_set_dial(route->members, route->id.ref, &dial);
    }
    rb_discover_update(self);
}

/* Configured and discovered addresses */

static struct rb_route_dialer *find_dialer(const struct rb_routes *routes,
                                           enum rb_dial_origin origin, const struct rb_endpoint *to)
{
    for (struct rb_route_dialer *self = NULL; (self = rb_dial_next(routes, self)) != NULL;) {
        const struct rb_endpoint *own = &self->dialer.endpoint;
        if (!self->dialer.ended && self->origin == origin && own->port == to->port &&
            strcmp(own->host, to->host) == 0) {
            return self;
        }
    }
    return NULL;
}

void rb_dial_configure(struct rb_routes *routes)
{
    const struct rb_cluster_options *options = rb_routes_options(routes);
    const struct rb_core *core = routes->core;
    for (struct rb_route_dialer *self = rb_dial_next(routes, NULL), *next; self != NULL;
         self = next) {
        const struct rb_endpoint *to = &self->dialer.endpoint;
        next = rb_dial_next(routes, self);
        if (self->origin == RB_DIAL_CONFIGURED &&
            rb_link_configured(&routes->port, to->host, to->port) == NULL) {
            rb_dialer_abort(&self->dialer, false);
        }
    }
    const uint32_t together = rb_routes_stay_together(core) ? TOGETHER_SERVERS : 1;
    for (uint32_t i = 0; i < options->route_count; i++) {
        struct rb_endpoint to = rb_endpoint_of(options->routes[i].host, options->routes[i].port);
        if (i / together % core->options.shard_count != core->options.shard_index ||
            find_dialer(routes, RB_DIAL_CONFIGURED, &to) != NULL) {
            continue;
        }
        if (rb_dial_add(routes, RB_DIAL_CONFIGURED, &to) == NULL) {
            rb_log_err(core->log, "memory budget spent: route %s is not dialled",
                       options->routes[i].shown);
        } else if (to.addr.family != 0) {
            rb_discovery_set_addrs(routes->members, to.host, to.port, &to.addr, 1);
        }
    }
}

/* Dials a URL that is neither configured nor dialled. NULL: it is, or it cannot be. */
static struct rb_route_dialer *dial_url(struct rb_routes *routes, struct rb_slice url)
{
    struct rb_endpoint to;
    if (!rb_endpoint_parse(url, &to) ||
        rb_link_configured(&routes->port, to.host, to.port) != NULL) {
        return NULL;
    }
    struct rb_route_dialer *const known = find_dialer(routes, RB_DIAL_DISCOVERED, &to);
    if (known != NULL) { /* its last attempt may have begun while the server was away */
        known->told_again = true;
        return NULL;
    }
    return rb_dial_add(routes, RB_DIAL_DISCOVERED, &to);
}

void rb_dial_gossiped(struct rb_routes *routes, const struct rb_info *info)
{
    char host[RB_MEMBER_TEXT_MAX];
    rb_copy_text(host, info->host);
    if (routes->stopping || info->route_account.len > 0 ||
        rb_login_mark_differs(&routes->demanded, info->nonce) ||
        rb_link_configured(&routes->port, host, info->port) != NULL ||
        rb_members_has(routes->members, info->server_id) ||
        rb_slice_equal(info->server_id, routes->core->options.info.server_id)) {
        return;
    }
    struct rb_route_dialer *self = dial_url(routes, info->ip);
    if (self != NULL) {
        self->gossip_mode = info->gossip_mode;
        /* The server may have joined before the reload that gave it a login. */
        self->anonymous = !info->auth_required && routes->demanded.text[0] == '\0';
    }
}

/* The other routes to a peer */

bool rb_routes_stay_together(const struct rb_core *core)
{
    const struct rb_cluster_options *const options = core->settings->cluster;
    return core->loads != NULL && options->pool_size <= RB_ROUTE_POOL_DEFAULT &&
           options->account_count <= 1; /* the system account */
}

/* Dials one of them, if it is missing and this shard is responsible. */
static void dial_slot(struct rb_routes *routes, const struct rb_member *member, uint32_t slot)
{
    const struct rb_core_options *core = &routes->core->options;
    const uint32_t apart = rb_routes_stay_together(routes->core) ? 0 : slot;
    if ((member->dial.first_shard + apart) % core->shard_count != core->shard_index ||
        rb_members_shard(routes->members, member->ref.peer, slot) != RB_NO_SHARD) {
        return;
    }
    struct rb_route_dialer *self = NULL;
    while ((self = rb_dial_next(routes, self)) != NULL) {
        if (self->origin == RB_DIAL_POOL && !self->dialer.ended && self->slot == slot &&
            self->ref.peer == member->ref.peer && self->ref.generation == member->ref.generation) {
            return;
        }
    }
    self = rb_dial_add(routes, RB_DIAL_POOL, &member->dial.endpoint);
    if (self != NULL) { /* else tried again with the next change */
        self->ref = member->ref;
        self->slot = slot;
        self->by_address = member->dial.by_address;
        self->anonymous = member->dial.anonymous;
        memcpy(self->server_id, member->id, sizeof(self->server_id));
    }
}

static void dial_pool(struct rb_routes *routes, uint32_t peer)
{
    struct rb_member member = rb_members_get(routes->members, peer);
    if (member.state != RB_MEMBER_PRESENT || !member.dials || member.renews) {
        return;
    }
    for (uint32_t i = 1; i < rb_members_pool(routes->members, peer).size; i++) {
        dial_slot(routes, &member, i);
    }
    for (uint64_t rest = accounts_of(routes, peer); rest != 0; rest &= rest - 1) {
        dial_slot(routes, &member, rb_dedicated_slot(rest));
    }
}

void rb_dial_back(const struct rb_route *route)
{
    struct rb_member member = rb_members_get(route->members, route->id.ref.peer);
    struct rb_member_dial dial = { .first_shard = route->routes->core->options.shard_index };
    if (!member.dials && rb_endpoint_parse(rb_slice_text(member.address), &dial.endpoint)) {
        rb_members_set_dial(route->members, route->id.ref, &dial);
    }
}

/* Renewals */

static void begin_renewal(struct rb_route_dialer *self)
{
    self->dialer.attempts = 0;
    self->renews = RENEW_ATTEMPTS;
    rb_dialer_arm(&self->dialer, 0, 0);
}

void rb_dial_again(struct rb_route *route)
{
    struct rb_route_dialer *self = rb_route_dialer_of(route->link.dialer);
    if (self != NULL) {
        route->link.dialer = NULL;
        self->dialer.link = NULL;
    } else if (rb_route_is_registered(route) && route->id.slot == 0) {
        /* The peer has dialled this server, and perhaps no configured route leads to it. */
        struct rb_member member = rb_members_get(route->members, route->id.ref.peer);
        self = member.explicit ? NULL : dial_url(route->routes, rb_slice_text(member.address));
    }
    if (self != NULL && (self->dialer.ended || self->origin == RB_DIAL_POOL)) {
        rb_dialer_end(&self->dialer);
    } else if (self != NULL) {
        begin_renewal(self);
    }
}

void rb_dial_end_pauses(struct rb_routes *routes)
{
    for (struct rb_route_dialer *self = NULL; (self = rb_dial_next(routes, self)) != NULL;) {
        const struct rb_dialer *dialer = &self->dialer;
        if (self->origin != RB_DIAL_CONFIGURED || dialer->ended || self->parked ||
            dialer->link != NULL) {
            continue;
        }
        if (dialer->lookup != NULL) {
            self->renews = RENEW_ATTEMPTS; /* it dials when it has the addresses */
        } else {
            begin_renewal(self);
        }
    }
}

void rb_dial_update(struct rb_routes *routes)
{
    for (uint32_t peer = 0; peer < RB_PEERS_MAX && !routes->stopping; peer++) {
        dial_pool(routes, peer);
    }
    for (struct rb_route_dialer *self = NULL; (self = rb_dial_next(routes, self)) != NULL;) {
        struct rb_slice server_id = rb_slice_text(self->server_id);
        rb_discover_update(self);
        if (!self->parked || self->is_self) {
            continue;
        }
        if (rb_members_renews_server(routes->members, server_id)) {
            self->parked = false;
            begin_renewal(self);
        } else if (!rb_members_has(routes->members, server_id)) {
            self->parked = false;
            rb_dialer_arm(&self->dialer, PAUSE_NS, AGAIN_NS);
        }
    }
}
