/* names.c - this server's listener, the cluster's name, and servers that want the same name
 * (members.h). */
#include "cluster/members/members_inside.h"

void rb_members_set_listener(struct rb_members *members, const struct rb_addr *bound)
{
    pthread_mutex_lock(&members->lock);
    members->listener = *bound;
    atomic_store(&members->port, bound->port);
    rb_members_unlock(members, true);
}

struct rb_addr rb_members_listener(struct rb_members *members)
{
    pthread_mutex_lock(&members->lock);
    struct rb_addr listener = members->listener;
    pthread_mutex_unlock(&members->lock);
    return listener;
}

uint16_t rb_members_port(const struct rb_members *members)
{
    return atomic_load(&members->port);
}

/* The cluster's name. Every system event has it, so a sequence lock guards it. */

void rb_members_set_name(struct rb_members *members, struct rb_slice name, bool dynamic)
{
    atomic_fetch_add(&members->name_version, 1);
    for (size_t i = 0; i < RB_MEMBER_TEXT_MAX - 1; i++) {
        atomic_store(&members->name[i], i < name.len ? (char)name.ptr[i] : '\0');
    }
    atomic_store(&members->name_dynamic, dynamic);
    atomic_fetch_add(&members->name_version, 1);
}

void rb_members_name(const struct rb_members *members, struct rb_cluster_name *ret_name)
{
    uint32_t version;
    do {
        version = atomic_load(&members->name_version);
        *ret_name = (struct rb_cluster_name){ .dynamic = atomic_load(&members->name_dynamic) };
        for (size_t i = 0; i == 0 || ret_name->text[i - 1] != '\0'; i++) {
            ret_name->text[i] = atomic_load(&members->name[i]);
        }
    } while (version % 2 == 1 || version != atomic_load(&members->name_version));
}

/* True if the random name `own` can be replaced by another one. */
static bool may_adopt(const struct rb_cluster_name *own, struct rb_slice name)
{
    return own->dynamic && name.len > 0 && name.len < RB_MEMBER_TEXT_MAX &&
           !rb_is_text(own->text, name);
}

/* Adopts the cluster name of the server with that id. True: other peers have left for that. */
static bool adopt(struct rb_members *members, struct rb_slice server_id, struct rb_slice name,
                  bool dynamic)
{
    bool left = false;
    rb_members_set_name(members, name, dynamic);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (is_present(member) && !rb_is_text(member->about.id, server_id)) {
            rb_members_leave(members, member);
            left = true;
        }
    }
    return left;
}

void rb_members_adopt_name(struct rb_members *members, struct rb_slice server_id,
                           struct rb_slice name)
{
    struct rb_cluster_name own;
    pthread_mutex_lock(&members->lock);
    rb_members_name(members, &own);
    rb_members_unlock(members, may_adopt(&own, name) && adopt(members, server_id, name, true));
}

bool rb_members_same_cluster(struct rb_members *members, struct rb_slice server_id,
                             struct rb_slice theirs, bool dynamic)
{
    struct rb_cluster_name own;
    pthread_mutex_lock(&members->lock);
    rb_members_name(members, &own);
    bool adopts = may_adopt(&own, theirs) &&
                  (!dynamic || rb_slice_order(rb_slice_text(own.text), theirs) < 0);
    rb_members_unlock(members, adopts && adopt(members, server_id, theirs, dynamic));
    return adopts || rb_is_text(own.text, theirs) || (dynamic && !own.dynamic);
}

/* Two servers with one name */

void rb_members_set_refuser(struct rb_members *members, const char *name)
{
    if (strcmp(name, members->options.server_name) == 0) {
        return;
    }
    pthread_mutex_lock(&members->lock);
    rb_copy_text(members->refuser, rb_slice_text(name));
    atomic_store(&members->refused, true);
    rb_members_unlock(members, true);
}

bool rb_members_take_refuser(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX])
{
    if (!atomic_load(&members->refused)) {
        return false;
    }
    pthread_mutex_lock(&members->lock);
    memcpy(out, members->refuser, RB_MEMBER_TEXT_MAX);
    atomic_store(&members->refused, false);
    pthread_mutex_unlock(&members->lock);
    return true;
}

uint32_t rb_members_begin_probe(struct rb_members *members, const char *name,
                                struct rb_member_ref *ret_ref)
{
    uint32_t probe = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX && probe == 0; i++) {
        struct member *member = &members->members[i];
        if (is_present(member) && strcmp(member->about.name, name) == 0 &&
            atomic_load(&member->probe) == 0) {
            probe = members->serial += 2;
            atomic_store(&member->probe, probe);
            *ret_ref = member->about.ref;
        }
    }
    rb_members_unlock(members, probe != 0);
    return probe;
}

uint32_t rb_members_probe(const struct rb_members *members, uint32_t peer)
{
    return atomic_load(&members->members[peer].probe);
}

void rb_members_end_probe(struct rb_members *members, uint32_t peer, uint32_t probe)
{
    (void)atomic_compare_exchange_strong(&members->members[peer].probe, &probe, 0);
}
