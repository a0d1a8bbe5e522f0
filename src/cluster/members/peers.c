/* peers.c - what the members know of each peer: how to dial it, its addresses for clients, its INFO
 * for other peers, and the counters of its routes (members.h). */
#include "cluster/members/members_inside.h"

#include <stdlib.h>

struct rb_member rb_members_get(struct rb_members *members, uint32_t peer)
{
    pthread_mutex_lock(&members->lock);
    struct rb_member about = peer < RB_PEERS_MAX ? members->members[peer].about
                                                 : members->distant[peer - RB_PEERS_MAX].about;
    pthread_mutex_unlock(&members->lock);
    return about;
}

void rb_members_set_dial(struct rb_members *members, struct rb_member_ref ref,
                         const struct rb_member_dial *dial)
{
    struct member *member = rb_members_lock(members, ref.peer);
    bool there = rb_members_is_there(members, ref);
    if (there) {
        member->about.dial = *dial;
        member->about.dials = member->about.authenticated = true;
    }
    rb_members_unlock(members, there);
}

void rb_members_set_replication(struct rb_members *members, struct rb_slice server_id,
                                const struct rb_member_replication *replication)
{
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (is_present(member) && rb_is_text(member->about.id, server_id)) {
            member->about.replication = *replication;
        }
    }
    pthread_mutex_unlock(&members->lock);
}

void rb_members_set_explicit(struct rb_members *members, struct rb_slice server_id)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = rb_members_find(members, server_id);
    if (member != NULL) {
        member->about.explicit = true;
    }
    pthread_mutex_unlock(&members->lock);
}

bool rb_members_foreign_jetstream(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX])
{
    bool found = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX && !found; i++) {
        const struct rb_member *about = &members->members[i].about;
        found = about->state != RB_MEMBER_FREE && about->authenticated &&
                about->replication.foreign_jetstream;
        if (found) {
            memcpy(out, about->name, RB_MEMBER_TEXT_MAX);
        }
    }
    pthread_mutex_unlock(&members->lock);
    return found;
}

/* Addresses for clients */

void rb_members_set_urls(struct rb_members *members, struct rb_member_ref ref,
                         enum rb_url_kind kind, const struct rb_slice *urls, uint32_t count)
{
    size_t bytes = 0, at = 0;
    for (uint32_t i = 0; i < count; i++) {
        bytes += urls[i].len + 1;
    }
    char *text = bytes == 0 ? NULL : malloc(bytes);
    for (uint32_t i = 0; i < count && text != NULL; i++) {
        memcpy(text + at, urls[i].ptr, urls[i].len);
        text[at + urls[i].len] = '\0';
        at += urls[i].len + 1;
    }
    struct member *member = rb_members_lock(members, ref.peer);
    struct rb_slice before = rb_slice_of(member->urls[kind], member->url_bytes[kind]);
    bool changed =
        rb_members_is_there(members, ref) && !rb_slice_equal(before, rb_slice_of(text, at));
    if (changed) {
        free(member->urls[kind]);
        member->urls[kind] = text;
        member->url_bytes[kind] = at;
        text = NULL;
    }
    rb_members_unlock(members, changed);
    free(text);
}

void rb_members_stop(struct rb_members *members)
{
    pthread_mutex_lock(&members->lock);
    members->stopping = true;
    pthread_mutex_unlock(&members->lock);
}

static bool has_url(const char *all, size_t bytes, const char *url)
{
    for (size_t at = 0; at < bytes; at += strlen(all + at) + 1) {
        if (strcmp(all + at, url) == 0) {
            return true;
        }
    }
    return false;
}

size_t rb_members_urls(struct rb_members *members, enum rb_url_kind kind, char *out, size_t cap)
{
    size_t len = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        const char *urls = member->urls[kind];
        for (size_t at = 0, next; at < member->url_bytes[kind]; at = next) {
            next = at + strlen(urls + at) + 1;
            if (next - at <= cap - len && next - at > 1 && !has_url(out, len, urls + at)) {
                memcpy(out + len, urls + at, next - at);
                len += next - at;
            }
        }
    }
    pthread_mutex_unlock(&members->lock);
    return len;
}

/* Gossip */

bool rb_members_gossip(struct rb_members *members, uint64_t *after, uint32_t but, uint8_t *out,
                       size_t cap, struct rb_member_gossip *ret_gossip)
{
    const struct member *next = NULL;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        if (is_present(member) && i != but && member->about.order > *after &&
            member->info_len > 0 && member->info_len <= cap &&
            (next == NULL || member->about.order < next->about.order)) {
            next = member;
        }
    }
    if (next != NULL) {
        const struct rb_member *about = &next->about;
        memcpy(out, next->info, next->info_len);
        *ret_gossip = (struct rb_member_gossip){ .len = next->info_len,
                                                 .explicit = !about->accepted && about->explicit,
                                                 .accepted = about->accepted };
        *after = about->order;
    }
    pthread_mutex_unlock(&members->lock);
    return next != NULL;
}

/* Counters of routes */

void rb_members_set_stats(struct rb_members *members, const struct rb_joined *joined,
                          const struct rb_route_stats *stats)
{
    uint64_t values[STATS];
    memcpy(values, stats, sizeof(values));
    for (uint32_t i = 0; i < STATS; i++) {
        atomic_store_explicit(&members->members[joined->ref.peer].stats[joined->slot][i], values[i],
                              memory_order_relaxed);
    }
}

struct rb_route_stats rb_members_stats(const struct rb_members *members, uint32_t peer,
                                       uint32_t slot)
{
    struct rb_route_stats stats;
    uint64_t values[STATS];
    for (uint32_t i = 0; i < STATS; i++) {
        values[i] =
            atomic_load_explicit(&members->members[peer].stats[slot][i], memory_order_relaxed);
    }
    memcpy(&stats, values, sizeof(values));
    return stats;
}

void rb_members_routes(struct rb_members *members, rb_route_visit visit, void *ctx)
{
    pthread_mutex_lock(&members->lock);
    for (uint32_t peer = 0; peer < RB_PEERS_MAX; peer++) {
        const struct member *member = &members->members[peer];
        for (uint32_t slot = 0; is_present(member) && slot < RB_ROUTE_SLOTS_MAX; slot++) {
            if (atomic_load(&member->shards[slot]) != 0) {
                struct rb_route_stats stats = rb_members_stats(members, peer, slot);
                visit(ctx, member->about.name, &stats);
            }
        }
    }
    pthread_mutex_unlock(&members->lock);
}
