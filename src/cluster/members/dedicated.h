/* dedicated.h - accounts with routes of their own: the slot of each, and the peers to which it has
 * one.
 *
 *   shared --wanted--> asked --the peer answers--> active
 *      ^--the peer tells interest on a shared route, refuses the account's own one, or ends it--'
 *
 * 1. An account is `active` with a peer from the beginning if the configuration says so, and later
 *    when the peer or a reload asks for it (route/move.c).
 * 2. Shards read this for every message, and change it without a lock, except for new slots. After
 *    a change call rb_members_notify, so that the other shards look at it.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "cluster/members/options.h"
#include "ringbus/bounds.h"

/** Sets of accounts: the bit of an account is that of its slot, from RB_ROUTE_POOL_MAX on. */
struct rb_dedicated_peer {
    _Atomic uint64_t wanted; /* the peer is still to be asked */
    _Atomic uint64_t asked;  /* it has not answered yet */
    _Atomic uint64_t active; /* this node tells its interest on the account's own route only */
    /** Of those: messages still take the shared route, and interest that came there counts. */
    _Atomic uint64_t moving;
    /** Of those: the peer has yet to confirm the last message on the shared route. */
    _Atomic uint64_t fenced;
};

struct rb_dedicated {
    pthread_mutex_t lock;                           /* for new slots */
    _Atomic uint32_t accounts[RB_ROUTE_PINNED_MAX]; /* id + 1; 0: the slot was never used */
    _Atomic uint64_t configured;
    struct rb_dedicated_peer peers[RB_PEERS_MAX];
};

/**
 * Takes over the configured accounts, at most RB_ROUTE_PINNED_MAX ids. Returns those that were not
 * configured before; an account for which no slot is left is not among them.
 */
uint64_t rb_dedicated_configure(struct rb_dedicated *dedicated, const uint32_t *accounts,
                                uint32_t count);
/** Returns the bit of an account, which gets a slot when needed. 0: none is left. */
uint64_t rb_dedicated_take(struct rb_dedicated *dedicated, uint32_t account);
/** Sets the accounts that are active with a new peer. */
void rb_dedicated_begin(struct rb_dedicated *dedicated, uint32_t peer, uint64_t active);

/** Returns the bit of an account if it is in the set, else 0. */
static inline uint64_t rb_dedicated_find(const struct rb_dedicated *dedicated, uint64_t set,
                                         uint32_t account)
{
    for (; set != 0; set &= set - 1) {
        if (atomic_load_explicit(&dedicated->accounts[__builtin_ctzll(set)],
                                 memory_order_relaxed) == account + 1) {
            return set & -set;
        }
    }
    return 0;
}

/** Returns the id of the first account of a set that is not empty. */
static inline uint32_t rb_dedicated_first(const struct rb_dedicated *dedicated, uint64_t set)
{
    return atomic_load(&dedicated->accounts[__builtin_ctzll(set)]) - 1;
}

/** Returns the slot of that account's route. */
static inline uint32_t rb_dedicated_slot(uint64_t set)
{
    return RB_ROUTE_POOL_MAX + (uint32_t)__builtin_ctzll(set);
}

static inline uint64_t rb_dedicated_bit(uint32_t slot)
{
    return UINT64_C(1) << (slot - RB_ROUTE_POOL_MAX);
}

/** Returns accounts to the shared routes. */
static inline void rb_dedicated_end(struct rb_dedicated_peer *peer, uint64_t set)
{
    atomic_fetch_and(&peer->active, ~set);
    atomic_fetch_and(&peer->moving, ~set);
}
