/* renew.c - peers whose routes must be made anew, because a reload changed how they are made.
 *
 *   old member: there ----renewed----> replaced ---ends---> confirmed on every route --> leaves
 *   new member:               joins, told all interest --^                           `--> there
 *
 * 1. Another ringbus server takes the new routes beside the old ones, as another member with the same
 *    id. Messages take the old routes until the peer has told all its interest on the new ones, and
 *    the new ones when it has confirmed everything on the old ones: none overtakes another. What is
 *    published between the two, a round trip long, is lost.
 * 2. Both servers do so, each for what it sends. The old routes are still read for a while after
 *    their member has left (cluster.c).
 * 3. When the old routes are lost earlier, the new ones are used as they are.
 */
#include <string.h>

#include "cluster/members/members_inside.h"

struct member *rb_members_find(struct rb_members *members, struct rb_slice server_id)
{
    struct member *found = NULL;
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (member->used && !member->leaving &&
            rb_slice_equal(rb_slice_text(member->id), server_id) &&
            (found == NULL || member->before != NULL)) {
            found = member;
        }
    }
    return found;
}

bool rb_members_any_leaves(const struct rb_members *members)
{
    bool leaves = false;
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        leaves |= members->members[i].leaving || members->members[i].renews;
    }
    return leaves;
}

struct member *rb_members_replaced(struct member *member, const struct rb_join *join)
{
    bool renews = member != NULL && member->before == NULL &&
                  (join->dialled ? member->renews
                                 /* else both have dialled at once: see settle() */
                                 : join->renews && (member->accepted || member->dials));
    return renews ? member : NULL;
}

void rb_members_succeed(struct rb_members *members, struct member *before)
{
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (member->used && !member->leaving && member->before == before) {
            member->before = NULL;
            atomic_fetch_or(&members->live, UINT64_C(1) << i);
        }
    }
    if (before->before != NULL) { /* the new routes were lost */
        struct member *old = before->before;
        before->before = NULL;
        if (atomic_load(&old->ends)) {
            rb_members_leave(members, old);
        }
    }
}

void rb_members_reload(struct rb_members *members)
{
    atomic_fetch_add(&members->reloads, 1);
    rb_members_tell(members);
}

uint64_t rb_members_reloads(const struct rb_members *members)
{
    return atomic_load(&members->reloads);
}

void rb_members_renew(struct rb_members *members, struct rb_member_ref ref)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[ref.peer];
    bool begins = rb_members_is_there(members, ref) && !member->renews;
    if (begins) {
        member->renews = true;
        atomic_store(&members->dedicated.peers[ref.peer].wanted, 0); /* the new routes have them */
        if (!member->ringbus) {
            rb_members_leave(members, member);
        }
    }
    pthread_mutex_unlock(&members->lock);
    if (begins) {
        rb_members_tell(members);
    }
}

void rb_members_give_up(struct rb_members *members, struct rb_member_ref ref)
{
    pthread_mutex_lock(&members->lock);
    bool there = rb_members_is_there(members, ref);
    if (there) {
        rb_members_leave(members, &members->members[ref.peer]);
    }
    pthread_mutex_unlock(&members->lock);
    if (there) {
        rb_members_tell(members);
    }
}

static void add_slot(uint64_t slots[2], uint32_t slot)
{
    slots[slot / 64] |= UINT64_C(1) << slot % 64;
}

/* True if `slots` has every route that the member has. */
static bool has_all(const struct member *member, const uint64_t slots[2])
{
    bool all = true;
    for (uint32_t i = 0; i < RB_ROUTE_SLOTS_MAX; i++) {
        all &= atomic_load(&member->ways[i]) == 0 || (slots[i / 64] >> i % 64) % 2 == 1;
    }
    return all;
}

/* True if no route is missing that is to come. */
static bool has_routes(struct rb_members *members, const struct member *member)
{
    uint32_t pool = atomic_load(&member->pool);
    uint64_t alone = atomic_load(&members->dedicated.peers[member - members->members].alone);
    bool all = true;
    for (uint32_t i = 0; i < pool; i++) {
        all &= atomic_load(&member->ways[i]) != 0;
    }
    for (; alone != 0; alone &= alone - 1) {
        all &= atomic_load(&member->ways[RB_ROUTE_POOL_MAX + __builtin_ctzll(alone)]) != 0;
    }
    return all;
}

void rb_members_complete(struct rb_members *members, const struct rb_joined *joined)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[joined->ref.peer];
    bool holds = rb_members_holds(members, joined);
    if (holds) {
        add_slot(member->complete, joined->slot);
    }
    bool ends = holds && member->before != NULL && has_routes(members, member) &&
                has_all(member, member->complete);
    if (ends) {
        atomic_store(&member->before->ends, true);
        atomic_fetch_and(&members->live, ~(UINT64_C(1) << (member->before - members->members)));
    }
    pthread_mutex_unlock(&members->lock);
    if (ends) {
        rb_members_tell(members);
    }
}

bool rb_members_ends(const struct rb_members *members, struct rb_member_ref ref)
{
    return atomic_load(&members->members[ref.peer].ends) && rb_members_is_there(members, ref);
}

void rb_members_confirm(struct rb_members *members, const struct rb_joined *joined)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[joined->ref.peer];
    bool ends = false;
    if (rb_members_holds(members, joined)) {
        add_slot(member->confirmed, joined->slot);
        ends = has_all(member, member->confirmed);
    }
    if (ends) {
        rb_members_leave(members, member);
    }
    pthread_mutex_unlock(&members->lock);
    if (ends) {
        rb_members_tell(members);
    }
}

/* True if nobody else has got the peer's number since. */
static bool is_same(const struct member *member, struct rb_member_ref ref)
{
    return atomic_load(&member->generation) - ref.generation <= 1;
}

bool rb_members_renews(struct rb_members *members, struct rb_member_ref ref)
{
    pthread_mutex_lock(&members->lock);
    const struct member *member = &members->members[ref.peer];
    bool renews = is_same(member, ref) && member->renews;
    pthread_mutex_unlock(&members->lock);
    return renews;
}

bool rb_members_renews_server(struct rb_members *members, struct rb_slice server_id)
{
    pthread_mutex_lock(&members->lock);
    const struct member *there = rb_members_find(members, server_id);
    bool renews = there != NULL && there->renews;
    for (uint32_t i = 0; i < RB_PEERS_MAX && there == NULL; i++) {
        const struct member *member = &members->members[i];
        renews |= member->used && member->leaving && member->renews &&
                  rb_slice_equal(rb_slice_text(member->id), server_id);
    }
    pthread_mutex_unlock(&members->lock);
    return renews;
}

bool rb_members_address(struct rb_members *members, struct rb_member_ref ref,
                        char ret_address[RB_MEMBER_TEXT_MAX])
{
    pthread_mutex_lock(&members->lock);
    const struct member *member = &members->members[ref.peer];
    bool same = is_same(member, ref);
    if (same) {
        memcpy(ret_address, member->address, RB_MEMBER_TEXT_MAX);
    }
    pthread_mutex_unlock(&members->lock);
    return same;
}
