/* renew.c - peers whose routes must be made anew, because a reload changed how they are made.
 *
 *   old member: present ---renewed---> replaced ---ends---> confirmed on every route --> leaves
 *   new member:               joins, sent all interest --^                           `--> live
 *
 * 1. Another ringbus server accepts the new routes beside the old ones, as another member with the
 *    same id. Messages take the old routes until the peer has sent all its interest on the new ones,
 *    and the new ones when it has confirmed everything on the old ones: none overtakes another. What
 *    is published between the two, a round trip long, is lost.
 * 2. Both servers do so, each for what it sends. The old routes are still read for a while after
 *    their member has left (route/retire.c).
 * 3. When the old routes are lost earlier, the new ones are used as they are.
 */
#include "cluster/members/members_inside.h"

void rb_members_succeed(struct rb_members *members, struct member *gone)
{
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (is_present(member) && member->before == gone) {
            member->before = NULL;
            atomic_fetch_or(&members->live, UINT64_C(1) << i);
        }
    }
    struct member *old = gone->before; /* if set, the new routes were lost */
    gone->before = NULL;
    if (old != NULL && atomic_load(&old->ends)) {
        rb_members_leave(members, old);
    }
}

void rb_members_reload(struct rb_members *members)
{
    atomic_fetch_add(&members->reloads, 1);
    rb_members_notify(members);
}

uint64_t rb_members_reloads(const struct rb_members *members)
{
    return atomic_load(&members->reloads);
}

void rb_members_renew(struct rb_members *members, struct rb_member_ref ref)
{
    struct member *member = rb_members_lock(members, ref.peer);
    bool begins = rb_members_is_there(members, ref) && !member->about.renews;
    if (begins) {
        member->about.renews = true;
        atomic_store(&members->dedicated.peers[ref.peer].wanted, 0); /* the new routes have them */
        if (!member->about.ringbus) {
            rb_members_leave(members, member);
        }
    }
    rb_members_unlock(members, begins);
}

/* Adds a slot to `slots`. True if they then have every route that the member has. */
static bool add_slot(const struct member *member, uint64_t slots[2], uint32_t slot)
{
    bool all = true;
    slots[slot / 64] |= UINT64_C(1) << slot % 64;
    for (uint32_t i = 0; i < RB_ROUTE_SLOTS_MAX; i++) {
        all &= atomic_load(&member->shards[i]) == 0 || (slots[i / 64] >> i % 64) % 2 == 1;
    }
    return all;
}

/* True if no route is missing that is to come. */
static bool has_routes(struct rb_members *members, const struct member *member)
{
    uint64_t active = atomic_load(&members->dedicated.peers[member->about.ref.peer].active);
    bool all = true;
    const struct rb_route_pool pool = atomic_load(&member->pool);
    for (uint32_t i = 0; i < pool.size; i++) {
        all &= atomic_load(&member->shards[i]) != 0;
    }
    for (; active != 0; active &= active - 1) {
        all &= atomic_load(&member->shards[rb_dedicated_slot(active)]) != 0;
    }
    return all;
}

void rb_members_complete(struct rb_members *members, const struct rb_joined *joined)
{
    struct member *member = rb_members_lock(members, joined->ref.peer);
    bool ends = rb_members_holds(members, joined) &&
                add_slot(member, member->complete, joined->slot) && member->before != NULL &&
                has_routes(members, member);
    if (ends) {
        atomic_store(&member->before->ends, true);
        atomic_fetch_and(&members->live, ~(UINT64_C(1) << member->before->about.ref.peer));
    }
    rb_members_unlock(members, ends);
}

bool rb_members_ends(const struct rb_members *members, struct rb_member_ref ref)
{
    return atomic_load(&members->members[ref.peer].ends) && rb_members_is_there(members, ref);
}

void rb_members_confirm(struct rb_members *members, const struct rb_joined *joined)
{
    struct member *member = rb_members_lock(members, joined->ref.peer);
    bool ends =
        rb_members_holds(members, joined) && add_slot(member, member->confirmed, joined->slot);
    if (ends) {
        rb_members_leave(members, member);
    }
    rb_members_unlock(members, ends);
}

bool rb_members_renews(struct rb_members *members, struct rb_member_ref ref)
{
    struct rb_member member = rb_members_get(members, ref.peer);
    return member.ref.generation == ref.generation && member.renews;
}

bool rb_members_renews_server(struct rb_members *members, struct rb_slice server_id)
{
    pthread_mutex_lock(&members->lock);
    const struct member *there = rb_members_find(members, server_id);
    bool renews = there != NULL && there->about.renews;
    for (uint32_t i = 0; i < RB_PEERS_MAX && there == NULL; i++) {
        const struct rb_member *about = &members->members[i].about;
        renews |=
            about->state == RB_MEMBER_LEAVING && about->renews && rb_is_text(about->id, server_id);
    }
    pthread_mutex_unlock(&members->lock);
    return renews;
}
