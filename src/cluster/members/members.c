/* members.c - registers routes, and lets peers join and leave (members.h). */
#include "cluster/members/members_inside.h"

#include <stdlib.h>

#include "ringbus/check.h"

#define NAME_LEN 22

enum rb_err rb_members_create(const struct rb_members_options *options,
                              struct rb_members **ret_members)
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    struct rb_members *members = calloc(1, sizeof(*members));
    if (members == NULL) {
        return RB_ERR_MEMORY;
    }
    members->options = *options;
    (void)pthread_mutex_init(&members->lock, NULL);
    (void)pthread_mutex_init(&members->dedicated.lock, NULL);
    char name[NAME_LEN + 1] = "";
    uint64_t random = options->random;
    for (uint32_t i = 0; i < NAME_LEN; i++) {
        name[i] = digits[random % 36];
        random = random * 6364136223846793005u + 1442695040888963407u;
        random ^= random >> 29;
    }
    bool dynamic = options->cluster == NULL;
    rb_members_set_name(members, rb_slice_text(dynamic ? name : options->cluster), dynamic);
    *ret_members = members;
    return RB_OK;
}

static void drop_urls(struct member *member)
{
    for (uint32_t i = 0; i < RB_URL_KINDS; i++) {
        free(member->urls[i]);
        member->urls[i] = NULL;
        member->url_bytes[i] = 0;
    }
}

void rb_members_destroy(struct rb_members *members)
{
    if (members == NULL) {
        return;
    }
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        drop_urls(&members->members[i]);
        free(members->members[i].info);
    }
    for (uint32_t i = 0; i < members->target_count; i++) {
        free(members->targets[i].addrs);
    }
    (void)pthread_mutex_destroy(&members->dedicated.lock);
    (void)pthread_mutex_destroy(&members->lock);
    free(members);
}

/* The lock */

struct member *rb_members_lock(struct rb_members *members, uint32_t peer)
{
    pthread_mutex_lock(&members->lock);
    return &members->members[peer];
}

void rb_members_unlock(struct rb_members *members, bool changed)
{
    /* Counted under the lock: once one shard can see the change, all see that the count has moved. */
    atomic_fetch_add(&members->changes, changed);
    pthread_mutex_unlock(&members->lock);
    for (uint32_t i = 0; changed && i < members->options.shard_count; i++) {
        members->options.wake(members->options.ctx, i);
    }
}

struct rb_gateway_table *rb_members_gateways(const struct rb_members *members)
{
    return members->options.gateways;
}

void rb_members_notify(struct rb_members *members)
{
    pthread_mutex_lock(&members->lock);
    rb_members_unlock(members, true);
}

/* Joining */

struct member *rb_members_find(struct rb_members *members, struct rb_slice server_id)
{
    struct member *found = NULL;
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (is_present(member) && rb_is_text(member->about.id, server_id) &&
            (found == NULL || member->before != NULL)) {
            found = member;
        }
    }
    return found;
}

/* True if another peer has the name. One with the same address is the same server before a restart,
 * whose end was not noticed yet. A clone may advertise that address, too, but connects from another. */
static bool name_taken(struct rb_members *members, const struct rb_join *join)
{
    bool taken = !join->dialled && /* the accepting side refuses a taken name */
                 rb_is_text(members->options.server_name, join->server_name);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (!is_present(member) || !rb_is_text(member->about.name, join->server_name)) {
            continue;
        }
        if (rb_is_text(member->about.address, join->address) &&
            rb_addr_same(&member->from, &join->from)) {
            rb_members_leave(members, member);
        } else {
            taken = true;
        }
    }
    return taken;
}

/* NULL: no number is free. */
static struct member *begin_member(struct rb_members *members, const struct rb_join *join,
                                   struct member *before)
{
    uint32_t peer = 0;
    while (peer < RB_PEERS_MAX && members->members[peer].about.state != RB_MEMBER_FREE) {
        peer++;
    }
    if (peer == RB_PEERS_MAX) {
        return NULL;
    }
    struct member *member = &members->members[peer];
    member->about = (struct rb_member){ .state = RB_MEMBER_PRESENT,
                                        .order = ++members->order,
                                        .protocol = join->protocol,
                                        .ringbus = join->ringbus,
                                        .accepted = !join->dialled,
                                        .replication = join->replication };
    rb_copy_text(member->about.id, join->server_id);
    rb_copy_text(member->about.name, join->server_name);
    rb_copy_text(member->about.address, join->address);
    member->from = join->from;
    member->before = before;
    memset(member->complete, 0, sizeof(member->complete));
    memset(member->confirmed, 0, sizeof(member->confirmed));
    atomic_store(&member->ends, false);
    atomic_store(&member->probe, 0);
    atomic_store(&member->pool, join->pool);
    rb_dedicated_begin(&members->dedicated, peer, join->dedicated);
    free(member->info);
    member->info = join->info.len == 0 ? NULL : malloc(join->info.len);
    member->info_len = member->info == NULL ? 0 : join->info.len;
    if (member->info != NULL) {
        memcpy(member->info, join->info.ptr, join->info.len);
    }
    member->about.ref =
        (struct rb_member_ref){ peer, atomic_fetch_add(&member->generation, 1) + 1 };
    return member;
}

/* True if a number will become free. */
static bool any_leaves(const struct rb_members *members)
{
    bool leaves = false;
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct rb_member *about = &members->members[i].about;
        leaves |= about->state == RB_MEMBER_LEAVING || about->renews;
    }
    return leaves;
}

/* True if a new route replaces those of `member` (renew.c). False: it is one more of them. */
static bool replaces(const struct member *member, const struct rb_join *join)
{
    const struct rb_member *about = &member->about;
    return member->before == NULL &&
           (join->dialled ? about->renews
                          /* else both have dialled at once: see settle() */
                          : join->renews && (about->accepted || about->dials));
}

/* Returns the lowest free slot; -1: there is none. A renewal has only one slot at first: its first
 * route announces it, and the peer would count a second route that overtakes it among the old ones. */
static int32_t free_slot(const struct member *member)
{
    const struct rb_route_pool pool = atomic_load(&member->pool);
    const uint32_t count = pool.size == 0 || member->before != NULL ? 1 : pool.size;
    for (uint32_t i = 0; i < count; i++) {
        if (atomic_load(&member->shards[i]) == 0) {
            return (int32_t)i;
        }
    }
    return -1;
}

/* Decides between a new route and the one that has its slot (members.h 3). */
static enum rb_join_result settle(const struct rb_members *members, const struct member *member,
                                  const struct rb_join *join, uint32_t slot)
{
    bool both = !join->dialled && atomic_load(&member->serials[slot]) % 2 == 1;
    bool own_stays = join->ringbus && strcmp(members->options.server_id, member->about.id) < 0;
    return !both ? RB_JOIN_DUPLICATE : own_stays ? RB_JOIN_YIELDS : RB_JOIN_OK;
}

static enum rb_join_result join_locked(struct rb_members *members, const struct rb_join *join,
                                       struct rb_joined *ret_joined)
{
    if (rb_is_text(members->options.server_id, join->server_id)) {
        return RB_JOIN_SELF;
    }
    struct member *member = rb_members_find(members, join->server_id);
    if (member == NULL && name_taken(members, join)) {
        return RB_JOIN_NAME;
    }
    if (member == NULL || replaces(member, join)) {
        member = begin_member(members, join, member);
    }
    if (member == NULL) {
        return any_leaves(members) ? RB_JOIN_LEAVING : RB_JOIN_FULL;
    }
    member->about.explicit |= join->explicit;
    int32_t slot = join->slot >= 0 ? join->slot : free_slot(member);
    enum rb_join_result result = slot < 0 ? RB_JOIN_DUPLICATE
                                 : atomic_load(&member->shards[slot]) == 0
                                     ? RB_JOIN_OK
                                     : settle(members, member, join, (uint32_t)slot);
    if (result != RB_JOIN_OK) {
        return result;
    }
    uint32_t serial = (members->serial += 2) + join->dialled;
    atomic_store(&member->serials[slot], serial);
    atomic_store(&member->shards[slot], (uint8_t)(join->shard + 1));
    atomic_fetch_or(&members->routed, UINT64_C(1) << member->about.ref.peer);
    if (member->before == NULL) {
        atomic_fetch_or(&members->live, UINT64_C(1) << member->about.ref.peer);
    }
    member->about.authenticated |= !join->dialled;
    *ret_joined = (struct rb_joined){ member->about.ref, (uint32_t)slot, serial };
    return RB_JOIN_OK;
}

enum rb_join_result rb_members_join(struct rb_members *members, const struct rb_join *join,
                                    struct rb_joined *ret_joined)
{
    rb_assert(join->pool.size <= RB_ROUTE_POOL_MAX && join->slot < RB_ROUTE_SLOTS_MAX);
    pthread_mutex_lock(&members->lock);
    enum rb_join_result result = join_locked(members, join, ret_joined);
    rb_members_unlock(members, result == RB_JOIN_OK);
    return result;
}

/* Leaving */

void rb_members_leave(struct rb_members *members, struct member *member)
{
    if (!members->stopping) {
        drop_urls(member);
    }
    member->about.state = RB_MEMBER_LEAVING;
    member->sweeping = members->options.shard_count;
    member->told = 0;
    atomic_fetch_and(&members->live, ~(UINT64_C(1) << member->about.ref.peer));
    atomic_fetch_and(&members->routed, ~(UINT64_C(1) << member->about.ref.peer));
    atomic_fetch_add(&member->generation, 1);
    for (uint32_t i = 0; i < RB_ROUTE_SLOTS_MAX; i++) {
        atomic_store(&member->shards[i], 0);
    }
    rb_members_succeed(members, member);
}

/* Counts the routes in the first `slots` slots. */
static uint32_t count_routes(const struct member *member, uint32_t slots)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < slots; i++) {
        count += atomic_load(&member->shards[i]) != 0;
    }
    return count;
}

/* Removes an account's own route. The account uses the shared routes again, unless this server
 * dials another own one. */
static void lose_dedicated(struct rb_members *members, struct member *member, uint32_t slot)
{
    struct rb_dedicated_peer *accounts = &members->dedicated.peers[member->about.ref.peer];
    uint64_t bit = UINT64_C(1) << (slot - RB_ROUTE_POOL_MAX);
    atomic_store(&member->shards[slot], 0);
    if (member->about.dials) {
        atomic_fetch_or(&accounts->moving, bit & atomic_load(&accounts->active));
    } else {
        rb_dedicated_end(accounts, bit);
    }
}

void rb_members_lose(struct rb_members *members, const struct rb_joined *joined)
{
    struct member *member = rb_members_lock(members, joined->ref.peer);
    bool holds = rb_members_holds(members, joined);
    if (holds && joined->slot >= RB_ROUTE_POOL_MAX && count_routes(member, RB_ROUTE_POOL_MAX) > 0) {
        lose_dedicated(members, member, joined->slot);
    } else if (holds) {
        rb_members_leave(members, member);
    }
    rb_members_unlock(members, holds);
}

void rb_members_release(struct rb_members *members, const struct rb_joined *joined)
{
    struct member *member = rb_members_lock(members, joined->ref.peer);
    bool holds = rb_members_holds(members, joined);
    if (holds) {
        atomic_store(&member->shards[joined->slot], 0);
        if (count_routes(member, RB_ROUTE_SLOTS_MAX) == 0) {
            rb_members_leave(members, member);
        }
    }
    rb_members_unlock(members, holds);
}

void rb_members_give_up(struct rb_members *members, struct rb_member_ref ref)
{
    struct member *member = rb_members_lock(members, ref.peer);
    bool there = rb_members_is_there(members, ref);
    if (there) {
        rb_members_leave(members, member);
    }
    rb_members_unlock(members, there);
}

uint64_t rb_members_leaving(struct rb_members *members, uint32_t shard)
{
    uint64_t leaving = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (member->about.state == RB_MEMBER_LEAVING && (member->told >> shard & 1) == 0) {
            member->told |= UINT64_C(1) << shard;
            leaving |= UINT64_C(1) << i;
        }
    }
    pthread_mutex_unlock(&members->lock);
    return leaving;
}

void rb_members_forgot(struct rb_members *members, uint32_t peer)
{
    struct member *member = rb_members_lock(members, peer);
    rb_assert(member->about.state == RB_MEMBER_LEAVING && member->sweeping > 0);
    bool gone = --member->sweeping == 0;
    if (gone) {
        member->about.state = RB_MEMBER_FREE;
    }
    rb_members_unlock(members, gone); /* servers that were told to come back later may come */
}

/* Queries */

uint32_t rb_members_peer(struct rb_members *members, struct rb_slice server_id)
{
    pthread_mutex_lock(&members->lock);
    const struct member *member = rb_members_find(members, server_id);
    uint32_t peer = member == NULL ? RB_PEERS_MAX : member->about.ref.peer;
    pthread_mutex_unlock(&members->lock);
    return peer;
}

uint64_t rb_members_changes(const struct rb_members *members)
{
    return atomic_load_explicit(&members->changes, memory_order_acquire);
}

uint64_t rb_members_live(const struct rb_members *members)
{
    return atomic_load_explicit(&members->live, memory_order_acquire);
}

bool rb_members_is_there(const struct rb_members *members, struct rb_member_ref ref)
{
    return atomic_load(ref.peer < RB_PEERS_MAX
                           ? &members->members[ref.peer].generation
                           : &members->distant[ref.peer - RB_PEERS_MAX].generation) ==
           ref.generation;
}

bool rb_members_holds(const struct rb_members *members, const struct rb_joined *joined)
{
    return rb_members_is_there(members, joined->ref) &&
           atomic_load(&members->members[joined->ref.peer].serials[joined->slot]) == joined->serial;
}

uint64_t rb_members_routed(const struct rb_members *members)
{
    return atomic_load(&members->routed);
}

uint32_t rb_members_shard(const struct rb_members *members, uint32_t peer, uint32_t slot)
{
    uint8_t shard =
        atomic_load_explicit(&members->members[peer].shards[slot], memory_order_acquire);
    return shard == 0 ? RB_NO_SHARD : shard - 1u;
}

struct rb_route_pool rb_members_pool(const struct rb_members *members, uint32_t peer)
{
    return atomic_load_explicit(&members->members[peer].pool, memory_order_relaxed);
}

struct rb_dedicated *rb_members_dedicated(struct rb_members *members)
{
    return &members->dedicated;
}

struct rb_members_count rb_members_count(const struct rb_members *members)
{
    struct rb_members_count count = { (uint32_t)__builtin_popcountll(rb_members_live(members)), 0 };
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        count.routes += count_routes(&members->members[i], RB_ROUTE_SLOTS_MAX);
    }
    return count;
}
