/* discover.c - dials configured routes that stand for several servers (members/discovery.h).
 *
 * 1. The dialer of a configured name only looks it up. Each address gets a dialer of its own, for as
 *    long as the name has it; a route that exists stays when its address has gone.
 * 2. The name is looked up again when one of its addresses is dialled again, every few seconds while
 *    the route is not complete, and twice a minute otherwise.
 * 3. A shared address always has one dialer without a route, which searches it for further servers:
 *    quickly after servers came or left, then seldom.
 */
#include <strings.h>

#include "base/duration.h"
#include "cluster/route/route_inside.h"

#define SELDOM_NS (30 * RB_SECOND_NS)
#define SEARCH_NS (RB_SECOND_NS / 50)
/** Half of the servers behind an address are overlooked once in 2^16 searches. */
#define SEARCH_ATTEMPTS 16u

static bool is_same_route(const struct rb_route_dialer *self, const struct rb_route_dialer *like)
{
    const struct rb_endpoint *a = &self->dialer.endpoint, *b = &like->dialer.endpoint;
    return self->origin == RB_DIAL_CONFIGURED && !self->dialer.ended && a->port == b->port &&
           strcasecmp(a->host, b->host) == 0;
}

/* Returns the dialer of that address of a route, or of the name if the family is 0; NULL: none. */
static struct rb_route_dialer *find(const struct rb_route_dialer *like, const struct rb_addr *addr)
{
    for (struct rb_route_dialer *self = NULL; (self = rb_dial_next(like->routes, self)) != NULL;) {
        if (is_same_route(self, like) && rb_addr_same(&self->dialer.endpoint.addr, addr)) {
            return self;
        }
    }
    return NULL;
}

/* NULL: memory refused. */
static struct rb_route_dialer *add(const struct rb_route_dialer *like, const struct rb_addr *addr)
{
    struct rb_route_dialer *self =
        rb_dial_add(like->routes, RB_DIAL_CONFIGURED, &like->dialer.endpoint);
    if (self != NULL) {
        self->dialer.endpoint.addr = *addr;
        self->renews = like->renews;
    }
    return self;
}

/* Names */

void rb_discover_addrs(struct rb_route_dialer *name, const struct rb_addr *addrs, uint32_t count)
{
    struct rb_routes *routes = name->routes;
    const struct rb_endpoint *to = &name->dialer.endpoint;
    for (struct rb_route_dialer *self = rb_dial_next(routes, NULL), *next; self != NULL;
         self = next) {
        bool stays = self == name || !is_same_route(self, name);
        next = rb_dial_next(routes, self);
        for (uint32_t i = 0; i < count && !stays; i++) {
            stays = rb_addr_same(&self->dialer.endpoint.addr, &addrs[i]);
        }
        if (!stays) {
            rb_dialer_end(&self->dialer);
        }
    }
    if (count == 0) {
        return;
    }
    rb_discovery_set_addrs(routes->members, to->host, to->port, addrs, count);
    bool complete = rb_discovery_is_complete(routes->members, to->host, to->port);
    for (uint32_t i = 0; i < count; i++) {
        struct rb_route_dialer *self = find(name, &addrs[i]);
        self = self != NULL ? self : add(name, &addrs[i]);
        complete &= self != NULL;
        if (self != NULL) {
            self->has_siblings = count > 1;
        }
    }
    name->dialer.attempts = name->renews = 0;
    name->logged = 0;
    name->resolved_ns = routes->core->now_ns;
    rb_dialer_arm(&name->dialer, complete ? SELDOM_NS : 2 * RB_SECOND_NS, 0);
}

void rb_discover_refresh(const struct rb_route_dialer *self)
{
    struct rb_route_dialer *name = find(self, &(struct rb_addr){ 0 });
    if (name != NULL && name->dialer.lookup == NULL && name->dialer.attempts == 0 &&
        self->routes->core->now_ns - name->resolved_ns >= RB_SECOND_NS) {
        rb_dialer_arm(&name->dialer, 0, 0);
    }
}

/* Shared addresses */

/* True if the dialled address is the one that this server listens on, without a relay between. */
static bool is_listener(const struct rb_route *route)
{
    const struct rb_addr *dialled = &route->link.conn.client.peer;
    const struct rb_addr own = rb_members_listener(route->members);
    static const uint8_t any[sizeof(own.ip)];
    if (memcmp(dialled->ip, any, sizeof(any)) == 0) { /* the kernel takes it for this machine */
        return own.port == dialled->port;
    }
    if (memcmp(own.ip, any, sizeof(any)) != 0) {
        return rb_addr_same(&own, dialled);
    }
    return own.port == dialled->port && (rb_addr_is_loopback(dialled) || route->link.is_local);
}

void rb_discover_found(const struct rb_route *route, bool replicates, enum rb_join_result result)
{
    struct rb_route_dialer *self = rb_route_dialer_of(route->link.dialer);
    uint64_t live = rb_members_live(route->members);
    self->searches = result == RB_JOIN_OK || live != self->live ? 0 : self->searches + 1;
    self->live = live;
    struct rb_discovered server = { .replicates = replicates,
                                    .listener = result == RB_JOIN_SELF && is_listener(route),
                                    .searched = self->searches >= SEARCH_ATTEMPTS };
    memcpy(server.id, route->link.peer_id, sizeof(server.id));
    memcpy(server.name, route->link.peer_name, sizeof(server.name));
    rb_discovery_found(route->members, &self->dialer.endpoint, &server);
}

static bool is_shared(const struct rb_route_dialer *self)
{
    return self->origin == RB_DIAL_CONFIGURED && !self->dialer.ended &&
           rb_discovery_is_shared(self->routes->members, &self->dialer.endpoint);
}

bool rb_discover_search(struct rb_route_dialer *self)
{
    self->searching = is_shared(self);
    if (self->searching) {
        uint64_t seldom_ns = self->live == 0 ? RB_SECOND_NS : SELDOM_NS;
        rb_dialer_arm(&self->dialer, self->searches < SEARCH_ATTEMPTS ? SEARCH_NS : seldom_ns,
                      SEARCH_NS);
    }
    return self->searching;
}

void rb_discover_update(struct rb_route_dialer *self)
{
    const struct rb_link *link = self->dialer.link;
    uint64_t live = rb_members_live(self->routes->members);
    bool idle = self->parked || (self->searching && link == NULL && self->dialer.attempts == 0 &&
                                 self->live != live);
    if (idle && is_shared(self)) {
        self->parked = false;
        self->searches = 0;
        self->live = live;
        (void)rb_discover_search(self);
    } else if (link != NULL && rb_route_of(link)->handshake >= RB_HANDSHAKE_CONFIRMED &&
               is_shared(self)) {
        struct rb_route_dialer *next = add(self, &self->dialer.endpoint.addr);
        if (next != NULL) {
            next->searching = true;
            next->has_siblings = self->has_siblings;
            rb_dialer_end(&self->dialer); /* its route stays */
        }
    }
}
