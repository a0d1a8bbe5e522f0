/* claim.c - a server claims the name of a peer: is it the successor of one that hangs or has lost
 * its machine, or a clone of one that lives?
 *
 * 1. The claimant is refused, and the peer is *doubted*: each of its routes sends a PING. Any input
 *    on any of them ends the doubt, so a peer that lives keeps its name.
 * 2. A peer that stays silent for DOUBT_SECONDS leaves. The seconds are counted one by one: a pause
 *    of this server itself counts as one.
 * 3. Then this server dials the claimant, which may have been told of this one only once.
 */
#include <string.h>

#include "cluster/route/route_inside.h"
#include "cluster/members/members_inside.h"

#define SECOND_NS UINT64_C(1000000000)
#define DOUBT_SECONDS 5

/* Returns the number of the doubt; 0: the name is no peer's, or that is doubted already. */
static uint32_t begin_doubt(struct rb_members *members, const char *name,
                            struct rb_member_ref *ret_ref)
{
    uint32_t doubt = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX && doubt == 0; i++) {
        struct member *member = &members->members[i];
        if (member->used && !member->leaving && strcmp(member->name, name) == 0 &&
            atomic_load(&member->doubt) == 0) {
            doubt = members->serial += 2;
            atomic_store(&member->doubt, doubt);
            *ret_ref = (struct rb_member_ref){ i, atomic_load(&member->generation) };
        }
    }
    pthread_mutex_unlock(&members->lock);
    return doubt;
}

void rb_claim_begin(const struct rb_route *route, struct rb_slice address)
{
    struct rb_cluster *cluster = route->cluster;
    char host[RB_MEMBER_TEXT_MAX];
    uint16_t port;
    struct rb_dialer *dialer = cluster->stopping || !rb_dial_read_url(address, host, &port)
                                   ? NULL
                                   : rb_dialer_add(cluster, host, port);
    if (dialer == NULL) {
        return;
    }
    dialer->doubt = begin_doubt(cluster->members, route->peer_name, &dialer->ref);
    if (dialer->doubt == 0) {
        rb_dialer_end(dialer);
        return;
    }
    rb_dialer_arm(dialer, SECOND_NS);
    rb_members_tell(cluster->members);
}

void rb_claim_ask(struct rb_route *route)
{
    uint32_t doubt = atomic_load(&route->cluster->members->members[route->ref.peer].doubt);
    if (doubt != route->doubt && doubt != 0 && route->pings > 0 && rb_conn_open(&route->conn)) {
        rb_route_ping(route); /* the first one is left to the end of the interest */
    }
    route->doubt = doubt;
}

void rb_claim_heard(struct rb_route *route)
{
    (void)atomic_compare_exchange_strong(&route->cluster->members->members[route->ref.peer].doubt,
                                         &route->doubt, 0);
    route->doubt = 0;
}

bool rb_claim_is_won(struct rb_dialer *dialer)
{
    struct rb_members *members = dialer->cluster->members;
    struct rb_member_about about;
    if (rb_members_is_there(members, dialer->ref)) {
        if (atomic_load(&members->members[dialer->ref.peer].doubt) != dialer->doubt) {
            rb_dialer_end(dialer);
            return false;
        }
        if (++dialer->silent_seconds < DOUBT_SECONDS) {
            rb_dialer_arm(dialer, SECOND_NS);
            return false;
        }
        if (rb_members_describe(members, dialer->ref.peer, &about)) {
            rb_log_wrn(dialer->cluster->core->log,
                       "Server \"%s\" has not answered for %u s: the one at %s:%u takes its name",
                       about.name, DOUBT_SECONDS, dialer->host, dialer->port);
        }
        rb_members_give_up(members, dialer->ref);
    }
    dialer->doubt = 0;
    dialer->gossip_mode = RB_GOSSIP_OVERRIDE; /* the others may not know of the claimant */
    return true;
}
