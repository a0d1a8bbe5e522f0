/* peers_homes.c - finds the home of another server that has a group's replica.
 *
 *   UNKNOWN --a message of the group comes--> KNOWN <--likewise-- STALE
 *                                               `--the server comes or goes--^
 *
 * 1. Each server chooses its homes by itself, and tells nobody. A replica that does not know the home sends to that
 *    server's carrier. A home without the group passes the message on (relay.c).
 * 2. The meta group is in the home of its key. */
#include "js/replica/replica_inside.h"

/* An item of r->homes is 0, or the home plus 1, with this bit when it is STALE. */
#define STALE 0x80u

static uint8_t item_of(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    return r->homes[peer - r->peers->nodes];
}

static uint32_t likely_home(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    const uint32_t home = (item_of(r, peer) & ~STALE) - 1;
    return home < peer->home_count ? home : (uint32_t)(r->home_key % peer->home_count);
}

bool rb_js_replica_seeks(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    uint8_t item = item_of(r, peer);
    return r->spreads && peer->home_count > 1 && (item == 0 || (item & STALE) != 0);
}

uint32_t rb_js_replica_address(const struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    return rb_js_replica_seeks(r, peer) ? peer->carrier : likely_home(r, peer); /* invariant 1 */
}

struct rb_js_peer_home *rb_js_replica_remote(const struct rb_js_replica *r, uint64_t node)
{
    const struct rb_js_peer *peer = rb_js_peers_connected(r->peers, node);
    return peer == NULL ? NULL : &peer->remotes[likely_home(r, peer)];
}

void rb_js_replica_found(struct rb_js_replica *r, const struct rb_js_peer *peer, uint32_t home)
{
    r->homes[peer - r->peers->nodes] = (uint8_t)(home + 1);
}

void rb_js_replica_doubt_home(struct rb_js_replica *r, const struct rb_js_peer *peer)
{
    r->homes[peer - r->peers->nodes] |= STALE;
}

uint64_t rb_js_peers_homes(struct rb_js_peers *p, uint64_t number, uint64_t node)
{
    const struct rb_js_replica *r = rb_js_peers_replica(p, number);
    const struct rb_js_peer *peer = rb_js_peers_connected(p, node);
    if (r == NULL || peer == NULL) {
        return 0;
    }
    return rb_js_replica_seeks(r, peer) ? UINT64_MAX >> (64 - peer->home_count)
                                        : UINT64_C(1) << likely_home(r, peer);
}
