/* spread.c - home 0 of the server that leads: the voters of the meta group are spread over the zones that
 * `unique_tag` names, so that the loss of a zone leaves a majority. In a super-cluster each cluster is a zone.
 *
 * Where there are more servers than voters, a learner from a zone with few voters is promoted. Then there is one
 * voter too many, and one from the zone with most becomes a learner. Nothing changes while a member is away. */
#include <string.h>

#include "js/meta/meta_inside.h"
#include "js/meta/place.h"

struct seat {
    struct rb_raft_member member;
    struct rb_slice zone; /* empty: the server has no such tag */
    uint32_t voters;      /* in that zone */
    const char *cluster;
};

/* Returns their number; 0: a member is away. */
static uint32_t list_seats(const struct rb_js_meta *meta, const struct rb_js_group *group,
                           struct seat seats[RB_JS_SERVERS_MAX])
{
    struct rb_slice prefix = meta->js->settings->unique_tag;
    struct rb_raft_progress progress;
    uint32_t count = 0;
    bool several = false;
    for (uint32_t i = 0; rb_js_group_member(group, i, &progress); i++) {
        if (!progress.member.voter && !rb_js_members_may_vote(meta, progress.member.id.node)) {
            continue;
        }
        const struct rb_js_other *other = rb_js_other_of(meta, progress.member.id.node);
        bool self = progress.member.id.node == meta->js->node;
        if (!self && (other == NULL || !rb_js_other_lives(meta, other))) {
            return 0;
        }
        const struct rb_js_server *server = self ? &meta->form->own.server : &other->facts.server;
        seats[count++] = (struct seat){ .member = progress.member,
                                        .zone = rb_js_tag_with_prefix(server->tags, prefix),
                                        .cluster = server->cluster };
        several |= strcmp(server->cluster, meta->form->own.server.cluster) != 0;
    }
    for (uint32_t i = 0; several && i < count; i++) {
        seats[i].zone = rb_slice_text(seats[i].cluster);
    }
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < count; k++) {
            seats[i].voters +=
                seats[k].member.voter && rb_slice_equal_fold(seats[i].zone, seats[k].zone);
        }
    }
    return count;
}

bool rb_js_spread_voters(struct rb_js_meta *meta, struct rb_js_group *group)
{
    struct seat seats[RB_JS_SERVERS_MAX];
    const struct seat *crowded = NULL, *sparse = NULL;
    uint32_t count = list_seats(meta, group, seats), voters = 0;
    for (const struct seat *seat = seats; seat < seats + count; seat++) {
        voters += seat->member.voter;
        if (!seat->member.voter) {
            sparse = sparse == NULL || seat->voters < sparse->voters ? seat : sparse;
        } else if (seat->member.id.node != meta->js->node) {
            crowded = crowded == NULL || seat->voters > crowded->voters ? seat : crowded;
        }
    }
    const struct seat *next = NULL;
    if (voters > RB_JS_META_VOTERS_MAX) {
        next = crowded;
    } else if (voters == RB_JS_META_VOTERS_MAX && sparse != NULL && crowded != NULL &&
               sparse->voters + 1 < crowded->voters) {
        next = sparse;
    }
    return next != NULL && rb_js_replica_set(group, next->member.id, !next->member.voter) == RB_OK;
}
