/* conflict.c - a server comes with the name of a peer: is it the successor of one that hangs or has
 * lost its machine, or a clone of one that lives?
 *
 * 1. The newcomer is refused, and the peer is probed: each of its routes sends a PING. Any input on
 *    any of them ends the probe, so a peer that lives keeps its name.
 * 2. A peer that stays silent for PROBE_SECONDS leaves. The seconds are counted one by one: a pause
 *    of this server itself counts as one.
 * 3. Then this server dials the newcomer, which may have been told of this one only once.
 */
#include "cluster/route/route_inside.h"

#include "base/duration.h"

#define PROBE_SECONDS 5

void rb_conflict_begin(const struct rb_route *route, struct rb_slice address)
{
    struct rb_endpoint to;
    struct rb_route_dialer *self = route->routes->stopping || !rb_endpoint_parse(address, &to)
                                       ? NULL
                                       : rb_dial_add(route->routes, RB_DIAL_CONFLICT, &to);
    if (self == NULL) {
        return;
    }
    rb_dialer_arm(&self->dialer, RB_SECOND_NS, 0);
    self->probe = rb_members_begin_probe(route->members, route->link.peer_name, &self->ref);
    if (self->probe == 0) { /* the name is no peer's, or that is probed already */
        rb_dialer_end(&self->dialer);
    }
}

void rb_conflict_update(struct rb_route *route)
{
    uint32_t probe = rb_members_probe(route->members, route->id.ref.peer);
    if (probe != route->probe && probe != 0 && route->mark.pings > 0 &&
        rb_conn_open(&route->link.conn)) {
        (void)rb_route_ping(route); /* the first one is left to the end of the interest */
    }
    route->probe = probe;
}

bool rb_conflict_is_over(struct rb_route_dialer *self)
{
    struct rb_members *members = self->routes->members;
    if (rb_members_is_there(members, self->ref)) {
        if (rb_members_probe(members, self->ref.peer) != self->probe) {
            rb_dialer_end(&self->dialer);
            return false;
        }
        if (++self->silent_seconds < PROBE_SECONDS) {
            rb_dialer_arm(&self->dialer, RB_SECOND_NS, 0);
            return false;
        }
        struct rb_member member = rb_members_get(members, self->ref.peer);
        if (rb_member_is_authenticated(&member)) {
            rb_log_wrn(self->routes->core->log,
                       "Server \"%s\" has not answered for %u s: the one at %s:%u takes its name",
                       member.name, PROBE_SECONDS, self->dialer.endpoint.host,
                       self->dialer.endpoint.port);
        }
        rb_members_give_up(members, self->ref);
    }
    self->origin = RB_DIAL_DISCOVERED;
    self->gossip_mode = RB_GOSSIP_OVERRIDE; /* the others may not know of the newcomer */
    return true;
}
