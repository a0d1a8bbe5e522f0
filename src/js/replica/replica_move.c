/* replica_move.c - a replica moves to another home of its server, with raft's state and its lead.
 *
 * 1. It leaves with an empty tail, and reads from the new home's log what it still needs.
 * 2. The relay keeps its messages meanwhile, so no member has to notice a loss first.
 * 3. It may miss that a server has come or gone, so it wakes when it arrives. That also tells the others its home. */
#include "js/replica/replica_inside.h"

bool rb_js_replica_can_move(const struct rb_js_group *group)
{
    const struct rb_js_replica *const r = group->replica;
    if (r == NULL) {
        return true;
    }
    const struct rb_js_group_status status = rb_js_group_status(group);
    const bool follows =
        r->role == RB_RAFT_FOLLOWER && r->lead == RB_JS_LEAD_NONE && r->leader.node != 0;
    return r->state == RB_JS_REPLICA_RUNNING && (replica_leads(r) || follows) && status.voter &&
           !status.changing && !r->damage.in_state && r->heir == 0 &&
           r->snapshot_index == RB_JS_NO_SNAPSHOT && r->listing.number != 0;
}

bool rb_js_replica_drain(struct rb_js_group *group)
{
    struct rb_js_replica *const r = group->replica;
    if (r == NULL) {
        return true;
    }
    const struct rb_js_tail *const tail = &r->tail;
    if (group->pending_count > 0 || !rb_list_empty(&r->reads) ||
        !rb_list_empty(&r->follower_reads)) {
        return false;
    }
    if (!replica_leads(r)) {
        rb_js_relay_hold(r, true);
    }
    if (group->io_count > 0 || group->state != RB_JS_GROUP_READY ||
        group->applied < group->committed || tail->given < group->last || tail->mark_count > 0 ||
        tail->install_index != 0 || tail->cut_from != 0 || tail->vote_due || tail->members_due ||
        tail->terms_due) {
        return false;
    }
    rb_js_tail_free(r); /* invariant 1 */
    rb_js_tail_recount(r);
    return true;
}

static uint64_t replica_bytes(const struct rb_js_replica *r)
{
    return sizeof(*r) + r->raft_bytes + r->term_ends.len;
}

void rb_js_replica_leave(struct rb_js_group *group)
{
    struct rb_js_replica *const r = group->replica;
    if (r == NULL) {
        return;
    }
    rb_js_relay_hold(r, true); /* invariant 2 */
    rb_js_replica_unlink(r);
    rb_js_tail_free(r);
    rb_budget_give(r->peers->options.budget, replica_bytes(r));
    r->left_outdated = r->peers->went_back;
    r->peers = NULL;
}

bool rb_js_peers_reserve(struct rb_js_peers *peers)
{
    return peers == NULL || rb_map_reserve(&peers->groups) == RB_OK;
}

void rb_js_replica_arrive(struct rb_js_group *group, struct rb_js_peers *peers, bool outdated)
{
    struct rb_js_replica *const r = group->replica;
    if (r == NULL) {
        return;
    }
    r->peers = peers;
    group->options.ready = &peers->ready;
    rb_budget_adopt(peers->options.budget, replica_bytes(r));
    const enum rb_err err = rb_map_insert(&peers->groups, rb_js_frame_mark(r->number, 0), r);
    rb_assert(err == RB_OK);
    /* These name places in the former home's list of servers, its passes and its log. */
    memset(r->homes, 0, sizeof(r->homes));
    r->detours = 0;
    r->blocked_pass = r->renewed_at = r->renewed_index = 0;
    rb_js_tail_recount(r);
    peers->sums_due = true;
    peers->now_ns = rb_env_now(peers->options.env);
    if ((outdated || peers->went_back) && !r->left_outdated) {
        rb_js_replica_lose(r);
    }
}

void rb_js_replica_resume(struct rb_js_group *group)
{
    struct rb_js_replica *const r = group->replica;
    if (r == NULL || !r->listing.holds) {
        return;
    }
    rb_js_relay_hold(r, false);
    rb_js_replica_hurry(r, RB_JS_HASTE_PROMPT);
    if (replica_runs(r)) { /* invariant 3 */
        (void)rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_WAKE });
    }
    group_want_turn(group);
}
