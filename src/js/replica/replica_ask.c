/* replica_ask.c - what the owner of a group asks of it: who leads, members, reads. */
#include "js/replica/replica_inside.h"

/* A full leader hands over only to a server whose disk has had room for so long. */
#define ROOM_NS UINT64_C(5000000000)

struct rb_js_group_status rb_js_replica_get_status(const struct rb_js_group *group)
{
    const struct rb_js_replica *r = group->replica;
    struct rb_js_group_status status = { .leads = replica_leads(r),
                                         .self = r->self,
                                         .leader = r->leader,
                                         .term = r->term,
                                         .commit_index = r->commit,
                                         .told_commit_index = r->told_commit };
    if (replica_runs(r)) {
        struct rb_raft_status raft = rb_raft_status(r->raft);
        status.voter = raft.voter && r->damage.hole == 0;
        status.quiet = raft.quiet;
        status.changing = raft.changing;
    }
    status.given_ns = r->given_term == r->term ? r->given_ns : 0;
    status.found_ns = r->found_ns;
    status.elected_ns = r->elected_ns;
    status.transfers = r->transfer_term != 0 && r->transfer_term == r->term;
    status.caught_up = replica_leads(r) || (r->goal != 0 && group->applied >= r->goal);
    status.damaged = r->damage.in_state && rb_js_replica_is_damaged(r);
    return status;
}

struct rb_js_replica_log rb_js_replica_log(const struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    if (r == NULL || !replica_runs(r)) {
        return (struct rb_js_replica_log){ .runs = false };
    }
    uint64_t last = r->damage.hole != 0 ? r->damage.hole - 1 : group->last;
    return (struct rb_js_replica_log){ .runs = true,
                                       .has_state = r->state == RB_JS_REPLICA_RUNNING,
                                       .role = r->role,
                                       .vote = r->vote,
                                       .first_index = rb_js_tail_base(r) + 1,
                                       .last_index = last,
                                       .last_term = rb_js_tail_log.term(r, last) };
}

bool rb_js_replica_get_member(const struct rb_js_group *group, uint32_t i,
                              struct rb_raft_progress *ret_progress)
{
    return replica_runs(group->replica) && rb_raft_progress(group->replica->raft, i, ret_progress);
}

/* ---------------------------------------------------------------- members */

static enum rb_err ask(struct rb_js_group *group, struct rb_raft_event event)
{
    struct rb_js_replica *r = group->replica;
    if (r == NULL || !replica_leads(r)) {
        return RB_ERR_LEADER;
    }
    bool adds_entry = event.kind == RB_RAFT_CHANGE || event.kind == RB_RAFT_REMOVE;
    if (adds_entry && group->unsent != NULL && replica_runs(r)) {
        (void)rb_js_replica_propose(r);
    }
    if (!replica_runs(r) || (adds_entry && (group->unsent != NULL || r->sealed))) {
        return RB_ERR_BUSY; /* commands in the queue know their indexes already */
    }
    enum rb_err err = rb_js_replica_step(r, event);
    group_want_turn(group);
    return err == RB_ERR_STALE ? RB_ERR_LEADER : err;
}

/* After either change a learner may be promoted: the new one, or one in place of the removed member. */
static enum rb_err add_or_remove(struct rb_js_group *group, enum rb_raft_event_kind kind,
                                 uint64_t node)
{
    enum rb_err err =
        ask(group, (struct rb_raft_event){ .kind = kind, .member = { { node, 0 }, false } });
    if (err == RB_OK) {
        group->replica->learner_count++;
    }
    return err;
}

/* Its incarnation is not known here: it says so when the first message reaches it. */
enum rb_err rb_js_replica_add(struct rb_js_group *group, uint64_t node)
{
    return add_or_remove(group, RB_RAFT_CHANGE, node);
}

enum rb_err rb_js_replica_remove(struct rb_js_group *group, uint64_t node)
{
    return add_or_remove(group, RB_RAFT_REMOVE, node);
}

enum rb_err rb_js_replica_set(struct rb_js_group *group, struct rb_raft_id id, bool voter)
{
    return ask(group, (struct rb_raft_event){ .kind = RB_RAFT_CHANGE, .member = { id, voter } });
}

void rb_js_replica_limit(struct rb_js_group *group, const struct rb_js_franchise *franchise)
{
    if (group->replica != NULL) {
        group->replica->franchise = franchise;
    }
}

void rb_js_replica_promote(struct rb_js_group *group, enum rb_js_promoting promoting)
{
    if (group->replica != nullptr && group->replica->promoting != promoting) {
        group->replica->promoting = promoting;
        group_want_turn(group);
    }
}

uint64_t rb_js_replica_earlier_commit(const struct rb_js_group *group)
{
    return group->replica == NULL ? 0 : group->replica->earlier_commit;
}

bool rb_js_replica_can_spare(const struct rb_js_group *group, uint64_t node, uint64_t index)
{
    const struct rb_js_replica *r = group->replica;
    struct rb_raft_progress member;
    uint32_t others = 0, heard = 0;
    if (r == NULL || !replica_runs(r)) {
        return false;
    }
    bool quiet = rb_raft_status(r->raft).quiet; /* nobody is heard of, and nobody was missed */
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        /* a new leader takes all for heard, though some have not confirmed anything */
        bool lives = quiet || member.member.id.node == r->self.node ||
                     (member.match_index > 0 &&
                      member.heard_ns + 3 * r->peers->options.heartbeat_ns > r->peers->now_ns);
        bool counts = member.member.voter && member.member.id.node != node;
        others += counts;
        heard += counts && lives && member.match_index >= index;
    }
    return heard > others / 2;
}

static uint32_t count_voters(const struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        count += member.member.voter;
    }
    return count;
}

/* The group goes quiet without a learner that does not answer. Nothing else would wake it for one whose
 * server is there, and whose last answer was lost. Its home may well be silent: one that has no
 * replica yet, or no list of members, sends no heartbeats. */
static void wake_for(struct rb_js_replica *r, const struct rb_raft_progress *learner)
{
    const struct rb_js_peer_home *remote = rb_js_replica_remote(r, learner->member.id.node);
    if (learner->match_index < r->group->last && remote != NULL) {
        (void)rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_WAKE });
    }
}

/* Learners become voters as soon as raft allows it. A replica that lost something comes back as one. */
void rb_js_replica_tend_members(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    if (r->role != RB_RAFT_LEADER) {
        r->returned = (struct rb_raft_id){ 0 }; /* by this replica's next lead it may be a voter */
    }
    if (!replica_leads(r) || r->group->unsent != NULL || r->sealed) {
        return; /* commands in the queue know their indexes already */
    }
    if (r->returned.node != 0) {
        struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = { r->returned, false } };
        r->learner_count +=
            rb_js_replica_step(r, event) == RB_OK; /* else its next answer names it */
        r->returned = (struct rb_raft_id){ 0 };
    }
    const bool is_time = r->peers->now_ns >= r->change_ns;
    if (is_time) {
        r->change_ns = r->peers->now_ns + r->peers->options.election_ns;
    } else if (r->promoting == RB_JS_PROMOTES_IN_TIME) {
        return;
    }
    r->learner_count = 0;
    r->tended = r->group->last;
    const struct rb_js_franchise *const franchise = r->franchise;
    const uint32_t voters = count_voters(r);
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        if (member.member.voter) {
            continue;
        }
        const bool is_due =
            franchise == NULL || (voters < franchise->voters_max &&
                                  franchise->may_vote(franchise, member.member.id.node));
        r->learner_count += is_due || member.match_index < r->group->last;
        member.member.voter = true;
        /* Learners that will never vote may be far behind. Only a second voter needs a third. */
        const struct rb_raft_event event = { .kind = RB_RAFT_CHANGE,
                                             .member = member.member,
                                             .alone = (franchise != NULL && voters > 1) ||
                                                      r->promoting == RB_JS_PROMOTES_EACH };
        if (is_due && rb_js_replica_step(r, event) == RB_OK) {
            return;
        }
        if (is_time) {
            wake_for(r, &member);
        }
    }
}

/* ---------------------------------------------------------------- the lead */

/* Disks at their limit have room for moments. Without the wait, the lead would go round among them. */
static bool has_room(const struct rb_js_peers *p, const struct rb_js_peer_home *remote)
{
    return !remote->full && (p->disk.space == RB_JS_DISK_FREE || remote->full_ns == 0 ||
                             remote->full_ns + ROOM_NS <= p->now_ns);
}

/* The voter that has most, on a home that is there, stays and has space. */
uint64_t rb_js_replica_best_member(struct rb_js_replica *r, bool linked)
{
    struct rb_raft_progress member;
    uint64_t node = 0;
    uint64_t match = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        uint64_t other = member.member.id.node;
        /* Among equals the next higher number, so that the lead goes round. */
        const bool better =
            node == 0 || member.match_index > match ||
            (member.match_index == match && other - r->self.node < node - r->self.node);
        const struct rb_js_peer_home *remote =
            other == r->self.node ? NULL : rb_js_replica_remote(r, other);
        if (remote != NULL && member.member.voter && has_room(r->peers, remote) &&
            !remote->silent && !remote->lame_duck && !(linked && remote->cut_off) && better) {
            node = other;
            match = member.match_index;
        }
    }
    return node;
}

static enum rb_err transfer(struct rb_js_group *group, uint64_t node)
{
    struct rb_js_replica *r = group->replica;
    if (r != NULL && replica_leads(r) && replica_runs(r) && r->hooks.hand_over != NULL) {
        r->hooks.hand_over(group->options.owner);
        (void)rb_js_replica_propose(r); /* raft accepts none during the transfer */
    }
    return ask(group,
               (struct rb_raft_event){ .kind = RB_RAFT_TRANSFER, .member = { { node, 0 }, true } });
}

static enum rb_err withdraw_for(struct rb_js_replica *r, uint64_t node)
{
    const enum rb_err err = r->hooks.withdraw(r->group->options.owner);
    if (err != RB_OK) {
        return err == RB_ERR_MISSING ? transfer(r->group, node) : err;
    }
    r->heir = node;
    r->heir_ns = r->peers->now_ns + r->peers->options.heartbeat_ns / 4;
    r->heir_latest_ns = r->peers->now_ns + r->peers->options.election_ns * 3 / 4;
    group_want_turn(r->group);
    return RB_OK;
}

static bool may_prepare(const struct rb_js_replica *r)
{
    return r->hooks.prepare != NULL && r->peers->disk.writes == RB_JS_DISK_WORKS &&
           r->peers->disk.space == RB_JS_DISK_FREE && !r->group->no_space;
}

enum rb_err rb_js_replica_move(struct rb_js_group *group, uint64_t node)
{
    struct rb_js_replica *r = group->replica;
    struct rb_raft_progress member;
    if (r != NULL && node == 0 && replica_runs(r)) {
        node = rb_js_replica_best_member(r, true);
        node = node != 0 ? node : rb_js_replica_best_member(r, false);
    }
    if (node == 0) {
        return RB_ERR_MISSING;
    }
    if (r != NULL && replica_leads(r) &&
        (r->heir != 0 || (replica_runs(r) && rb_raft_status(r->raft).transfers))) {
        return RB_ERR_BUSY;
    }
    const bool withdraws = rb_js_group_find(group, node, &member) && member.member.voter &&
                           replica_leads(r) && node != r->self.node && r->hooks.withdraw != NULL;
    if (withdraws && may_prepare(r) && r->hooks.prepare(group->options.owner, node)) {
        r->heir = node;
        r->heir_ns = UINT64_MAX;
        /* The heir's answers tell which home has its replica. */
        (void)ask(group, (struct rb_raft_event){ .kind = RB_RAFT_WAKE });
        return RB_OK;
    }
    return withdraws ? withdraw_for(r, node) : transfer(group, node);
}

struct rb_js_lead_change rb_js_replica_lead_change(const struct rb_js_group *group)
{
    const struct rb_js_replica *const r = group->replica;
    if (r == NULL) {
        return (struct rb_js_lead_change){ .former = 0 };
    }
    const struct rb_js_peers *const p = r->peers;
    return (struct rb_js_lead_change){
        .former = r->former,
        .former_lost_link = r->former_lost_link,
        .heir = p->now_ns < r->offered_ns + 2 * p->options.election_ns ? r->offered_to : 0,
        .fault = p->disk.writes != RB_JS_DISK_WORKS ? "writes to its disk hang or fail"
                 : p->disk.space != RB_JS_DISK_FREE || group->no_space ? "its disk is full"
                 : r->damage.in_state || r->damage.hole != 0           ? "its replica is damaged"
                 : !replica_runs(r)                                    ? "its replica has stopped"
                                                                       : NULL,
    };
}

bool rb_js_replica_is_fit(const struct rb_js_group *group, uint64_t node)
{
    const struct rb_js_replica *const r = group->replica;
    struct rb_raft_progress member;
    bool fit = r != NULL && replica_leads(r) && replica_runs(r) && may_prepare(r);
    for (uint32_t i = 0; fit && rb_raft_progress(r->raft, i, &member); i++) {
        const uint64_t other = member.member.id.node;
        const struct rb_js_peer_home *const remote =
            other == r->self.node ? NULL : rb_js_replica_remote(r, other);
        fit = other == r->self.node ||
              (member.member.voter && remote != NULL && !remote->silent &&
               (other != node || (!remote->full && !remote->lame_duck && !remote->cut_off &&
                                  member.match_index >= r->earlier_commit)));
    }
    return fit;
}

uint64_t rb_js_replica_seal(struct rb_js_group *group)
{
    if (replica_runs(group->replica)) {
        (void)rb_js_replica_propose(group->replica);
    }
    group->replica->sealed = true;
    return group->last;
}

void rb_js_replica_prepared(struct rb_js_group *group, enum rb_js_prepared next)
{
    struct rb_js_replica *const r = group->replica;
    if (r == NULL) {
        return;
    }
    const uint64_t heir = r->heir;
    r->heir = 0;
    if (heir != 0 && replica_leads(r) && next != RB_JS_PREPARED_STAY) {
        (void)(next == RB_JS_PREPARED_TRANSFER ? transfer(group, heir) : withdraw_for(r, heir));
    }
    r->sealed = false;
    if (replica_leads(r)) {
        group_want_turn(group);
    }
}

void rb_js_replica_pass_on(struct rb_js_replica *r)
{
    const struct rb_js_peers *const p = r->peers;
    const uint64_t heir = r->heir;
    if (heir == 0 || (replica_leads(r) && p->now_ns < r->heir_ns)) {
        return;
    }
    if (replica_leads(r) && p->now_ns < r->heir_latest_ns && p->disk.writes == RB_JS_DISK_WORKS &&
        !r->group->no_space && !r->hooks.is_ready(r->group->options.owner)) {
        r->heir_ns = p->now_ns + p->options.heartbeat_ns / 32;
        return;
    }
    r->heir = 0;
    (void)transfer(r->group, heir);
}

void rb_js_replica_campaign(struct rb_js_group *group)
{
    if (group->replica != NULL && replica_runs(group->replica)) {
        /* The first term needs no pre-vote: no leader has an earlier one. */
        const enum rb_raft_event_kind kind =
            group->replica->term == 0 ? RB_RAFT_CAMPAIGN : RB_RAFT_CANVASS;
        (void)rb_js_replica_step(group->replica, (struct rb_raft_event){ .kind = kind });
        group_want_turn(group);
    }
}

bool rb_js_replica_alone(const struct rb_js_group *group)
{
    const struct rb_js_replica *r = group->replica;
    struct rb_raft_progress member;
    if (r == NULL || !replica_runs(r)) {
        return false;
    }
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        if (member.member.voter && member.member.id.node != r->self.node) {
            return false;
        }
    }
    return true;
}

void rb_js_replica_activate(struct rb_js_group *group)
{
    if (group->replica != NULL && group->replica->lead == RB_JS_LEAD_PASSIVE) {
        rb_js_replica_set_lead(group->replica, RB_JS_LEAD_NONE);
    }
    if (rb_js_replica_alone(group)) {
        rb_js_replica_campaign(group);
    }
}

/* ---------------------------------------------------------------- reads */

/* The leader may have acknowledged it already, and a client that reads here expects its own write. A
 * replica that is further behind does not let readers wait. */
uint64_t rb_js_replica_oldest(const struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    struct rb_js_item item;
    uint64_t index = r->group->applied + 1;
    if (!replica_runs(r) || r->role != RB_RAFT_FOLLOWER || r->leader.node == 0 ||
        index < r->tail.first || rb_js_tail_item(r, index, &item) != RB_OK) {
        return UINT64_MAX;
    }
    uint64_t came_ns = item.entry->proposed_ns;
    return came_ns + r->peers->options.heartbeat_ns > r->peers->now_ns ? came_ns : UINT64_MAX;
}

enum rb_err rb_js_replica_confirm_read(struct rb_js_group *group, struct rb_js_read *read)
{
    struct rb_js_replica *r = group->replica;
    if (replica_leads(r) && r->opening != NULL) {
        /* it is the only member, and its group is changing to raft commit */
        read->done(read, RB_OK);
        return RB_OK;
    }
    enum rb_err err = ask(group, (struct rb_raft_event){ .kind = RB_RAFT_READ });
    if (err == RB_OK) {
        read->ticket = r->peers->effects.read_ticket;
        read->index = UINT64_MAX; /* not confirmed */
        rb_list_append(&r->reads, &read->link);
    }
    return err;
}

static bool is_follower_read(const struct rb_js_replica *r, const struct rb_js_read *read)
{
    return r->follower_reads.next == &read->link;
}

void rb_js_replica_read(struct rb_js_group *group, struct rb_js_read *read)
{
    struct rb_js_replica *r = group->replica;
    if (rb_list_empty(&read->link)) {
        rb_assert(rb_list_empty(&r->follower_reads));
        /* Drawn, not counted: the answer to a request from before a restart may still come. */
        read->ticket = rb_env_random(r->peers->options.env) | 1;
        read->index = UINT64_MAX;
        rb_list_append(&r->follower_reads, &read->link);
    }
    if (!is_follower_read(r, read) || read->index != UINT64_MAX) {
        return; /* it needs no message that could be lost */
    }
    if (replica_leads(r)) {
        rb_list_remove(&read->link);
        (void)rb_js_replica_confirm_read(group, read);
    } else if (replica_runs(r)) {
        (void)rb_js_replica_step(
            r, (struct rb_raft_event){ .kind = RB_RAFT_FOLLOWER_READ, .index = read->ticket });
        group_want_turn(group);
    }
}
