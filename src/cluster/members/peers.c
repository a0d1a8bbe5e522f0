/* reach.c - where other servers take frames (lane_dial.c), as members know it. */
#include <string.h>

#include "cluster/members/members_inside.h"

bool rb_members_describe(struct rb_members *members, uint32_t peer,
                         struct rb_member_about *ret_about)
{
    pthread_mutex_lock(&members->lock);
    const struct member *member = &members->members[peer];
    bool there = member->used && !member->leaving && member->sure;
    if (there) {
        ret_about->ref = (struct rb_member_ref){ peer, atomic_load(&member->generation) };
        ret_about->reach = member->reach;
        memcpy(ret_about->id, member->id, sizeof(ret_about->id));
        memcpy(ret_about->name, member->name, sizeof(ret_about->name));
    }
    pthread_mutex_unlock(&members->lock);
    return there;
}

void rb_members_set_reach(struct rb_members *members, struct rb_slice server_id,
                          const struct rb_member_reach *reach)
{
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (member->used && !member->leaving &&
            rb_slice_equal(rb_slice_text(member->id), server_id)) {
            member->reach = *reach;
        }
    }
    pthread_mutex_unlock(&members->lock);
}

bool rb_members_foreign_jetstream(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX])
{
    bool found = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX && !found; i++) {
        const struct member *member = &members->members[i];
        found = member->used && member->sure && member->reach.foreign_jetstream;
        if (found) {
            memcpy(out, member->name, RB_MEMBER_TEXT_MAX);
        }
    }
    pthread_mutex_unlock(&members->lock);
    return found;
}
