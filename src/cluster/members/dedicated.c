/* dedicated.c - see dedicated.h. A slot whose account has no use for it any more may be given to
 * another account; routes check that a message's account is theirs. */
#include "cluster/members/dedicated.h"

static uint64_t used(const struct rb_dedicated *dedicated)
{
    uint64_t all = atomic_load(&dedicated->configured);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct rb_dedicated_peer *peer = &dedicated->peers[i];
        all |= atomic_load(&peer->wanted) | atomic_load(&peer->active);
    }
    return all;
}

/* Slots in `kept` are not taken from their accounts. */
static uint64_t take_slot(struct rb_dedicated *dedicated, uint32_t account, uint64_t kept)
{
    uint64_t bit = rb_dedicated_find(dedicated, UINT64_MAX, account), never = 0;
    if (bit != 0) {
        return bit;
    }
    for (uint32_t i = 0; i < RB_ROUTE_PINNED_MAX; i++) {
        never |= (uint64_t)(atomic_load(&dedicated->accounts[i]) == 0) << i;
    }
    uint64_t free = never != 0 ? never : ~(kept | used(dedicated));
    if (free != 0) {
        bit = free & -free;
        atomic_store(&dedicated->accounts[__builtin_ctzll(bit)], account + 1);
    }
    return bit;
}

uint64_t rb_dedicated_take(struct rb_dedicated *dedicated, uint32_t account)
{
    pthread_mutex_lock(&dedicated->lock);
    uint64_t bit = take_slot(dedicated, account, 0);
    pthread_mutex_unlock(&dedicated->lock);
    return bit;
}

uint64_t rb_dedicated_configure(struct rb_dedicated *dedicated, const uint32_t *accounts,
                                uint32_t count)
{
    uint64_t configured = 0;
    pthread_mutex_lock(&dedicated->lock);
    for (uint32_t i = 0; i < count; i++) {
        configured |= rb_dedicated_find(dedicated, UINT64_MAX, accounts[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        configured |= take_slot(dedicated, accounts[i], configured);
    }
    uint64_t before = atomic_exchange(&dedicated->configured, configured);
    pthread_mutex_unlock(&dedicated->lock);
    return configured & ~before;
}

void rb_dedicated_begin(struct rb_dedicated *dedicated, uint32_t peer, uint64_t active)
{
    struct rb_dedicated_peer *state = &dedicated->peers[peer];
    atomic_store(&state->wanted, 0);
    atomic_store(&state->asked, 0);
    atomic_store(&state->moving, 0);
    atomic_store(&state->fenced, 0);
    atomic_store(&state->active, active);
}
