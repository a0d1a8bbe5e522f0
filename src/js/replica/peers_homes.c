/* peers_homes.c - finds the home of another server that has a group's replica.
 *
 *   UNKNOWN --a message of the group comes--> KNOWN <--likewise-- STALE
 *                                               `--the server comes or goes--^
 *
 * 1. Each server chooses its homes by itself, and tells nobody. A replica that does not know the home sends to that
 *    server's carrier. A home without the group passes the message on (relay.c).
 * 2. Older releases pass nothing on, so there it sends to all homes. A replica stays in its home while its server runs,
 *    but one that is removed may be made again in another. So requests for votes go to all their homes, too, and so do
 *    heartbeats when earlier ones have had no answer.
 * 3. The meta group, and all groups until the cluster's version is raised, are in the home of their key. */
#include "js/replica/replica_inside.h"

/* An item of r->homes is 0, or the home plus 1, with this bit when it is STALE. */
#define STALE 0x80u
#define LOOK_NS UINT64_C(250000000)

static uint8_t item_of(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    return r->homes[peer - r->peers->nodes];
}

static uint32_t likely_home(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    uint32_t item = item_of(r, peer), home = (item & ~STALE) - 1;
    bool counts = home < peer->home_count && ((item & STALE) == 0 || r->peers->raised);
    return counts ? home : (uint32_t)(r->home_key % peer->home_count);
}

bool rb_js_replica_seeks(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    uint8_t item = item_of(r, peer);
    return r->spreads && r->peers->raised && peer->home_count > 1 &&
           (item == 0 || (item & STALE) != 0);
}

uint64_t rb_js_replica_homes(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    return rb_js_replica_seeks(r, peer) ? UINT64_MAX >> (64 - peer->home_count)
                                        : UINT64_C(1) << likely_home(r, peer);
}

uint64_t rb_js_replica_address(struct rb_js_replica *r, const struct rb_js_peer *peer,
                               enum rb_raft_message_kind kind)
{
    if (peer->way == RB_JS_WAY_BUNDLES) { /* invariant 1 */
        return UINT64_C(1) << (rb_js_replica_seeks(r, peer) ? peer->carrier : likely_home(r, peer));
    }
    if (peer->way == RB_JS_WAY_UNKNOWN) { /* it might pass on a copy from each home */
        return UINT64_C(1) << likely_home(r, peer);
    }
    bool doubts = kind == RB_RAFT_PRE_VOTE || kind == RB_RAFT_VOTE;
    if (kind == RB_RAFT_HEARTBEAT) {
        if (r->peers->now_ns >= r->looked_ns + LOOK_NS) {
            r->looked_ns = r->peers->now_ns;
            r->missed = r->overdue;
            r->overdue = r->asked;
        }
        r->asked |= replica_bit(r, peer);
        doubts = (r->missed & replica_bit(r, peer)) != 0;
    }
    return doubts && r->spreads && r->peers->raised ? UINT64_MAX >> (64 - peer->home_count)
                                                    : rb_js_replica_homes(r, peer);
}

struct rb_js_remote *rb_js_replica_remote(const struct rb_js_replica *r, uint64_t node)
{
    const struct rb_js_peer *peer = rb_js_peers_connected(r->peers, node);
    return peer == NULL ? NULL : &peer->remotes[likely_home(r, peer)];
}

void rb_js_replica_found(struct rb_js_replica *r, const struct rb_js_peer *peer, uint32_t home)
{
    r->peers->sums_due |= item_of(r, peer) != home + 1;
    r->homes[peer - r->peers->nodes] = (uint8_t)(home + 1);
    r->asked &= ~replica_bit(r, peer);
    r->overdue &= r->asked;
    r->missed &= r->asked;
}

void rb_js_replica_doubt_home(struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    r->homes[peer - r->peers->nodes] |= STALE;
}

uint64_t rb_js_peers_homes(struct rb_js_peers *p, uint64_t number, uint64_t node)
{
    const struct rb_js_replica *r = rb_js_peers_replica(p, number);
    const struct rb_js_peer *peer = rb_js_peers_connected(p, node);
    return r == NULL || peer == NULL ? 0 : rb_js_replica_homes(r, peer);
}
