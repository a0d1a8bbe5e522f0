/* replica_watch.c - says why a group has no leader, when that lasts.
 *
 * A voter without a leader asks the others for their votes after each election time. Who does not
 * answer as the member that it was is either away, or has lost its votes with its disk. */
#include <stdio.h>

#include "js/replica/replica_inside.h"

#define ELECTIONS_FIRST 10u /* before the first line */
#define ELECTIONS_NEXT 60u

void rb_js_replica_heard(struct rb_js_replica *r, struct rb_raft_id from)
{
    struct rb_raft_progress member;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        r->heard_members |= (rb_js_node_set)rb_raft_same(member.member.id, from) << i;
    }
}

static void explain(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint32_t voters = 0, away = 0, mute = 0;
    char why[256];
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        bool answers = rb_raft_same(member.member.id, r->self) || (r->heard_members >> i & 1) != 0;
        if (member.member.voter && !answers) {
            bool connected = rb_js_replica_remote(r, member.member.id.node) != NULL;
            away += !connected;
            mute += connected;
        }
        voters += member.member.voter;
    }
    (void)snprintf(why, sizeof(why),
                   "of its %u voters %u are not connected, and %u are connected but do not vote%s",
                   voters, away, mute,
                   voters - mute > voters / 2
                       ? ""
                       : ". Unless they hang, a majority has lost its votes (lost disks, old "
                         "backups): nothing is deleted, and a person has to decide");
    r->hooks.leaderless(r->group->options.owner, why);
}

void rb_js_replica_watch(struct rb_js_replica *r)
{
    struct rb_js_peers *p = r->peers;
    uint64_t skipped;
    if (r->leader.node != 0 || r->hooks.leaderless == NULL) {
        r->explain_ns = 0;
    } else if (r->explain_ns == 0) {
        r->explain_ns = p->now_ns + ELECTIONS_FIRST * p->options.election_ns;
        r->heard_members = 0;
    } else if (r->explain_ns <= p->now_ns && r->role == RB_RAFT_PRE_CANDIDATE &&
               rb_log_limit_pass(&p->trouble_limit, p->now_ns, &skipped)) {
        explain(r);
        r->explain_ns = p->now_ns + ELECTIONS_NEXT * p->options.election_ns;
        r->heard_members = 0;
    }
}
