/* replica_ask.c - what the owner of a group asks of it: who leads, members, reads, snapshots. */
#include "js/replica/replica_inside.h"

/* A member with a hole waits so long before it campaigns, and twice as long after each lead in vain. */
#define YIELD_ELECTIONS UINT64_C(3)
#define RESIGNS_MAX 6u

struct rb_js_group_status rb_js_replica_get_status(const struct rb_js_group *group)
{
    const struct rb_js_replica *r = group->replica;
    struct rb_js_group_status status = { .leads = r->leads && !rb_js_group_stopped(group),
                                         .self = r->self,
                                         .leader = r->leader,
                                         .term = r->term,
                                         .commit_index = r->commit,
                                         .told_commit_index = r->told_commit };
    if (replica_runs(r)) {
        struct rb_raft_status raft = rb_raft_status(r->raft);
        status.voter = raft.voter && r->hole == 0;
        status.quiet = raft.quiet;
        status.changing = raft.changing;
    }
    status.given_ns = r->given_term == r->term ? r->given_ns : 0;
    status.damaged = r->damaged && rb_js_replica_is_damaged(r);
    return status;
}

struct rb_js_replica_log rb_js_replica_log(const struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    if (r == NULL || !replica_runs(r)) {
        return (struct rb_js_replica_log){ .runs = false };
    }
    uint64_t last = r->hole != 0 ? r->hole - 1 : group->last;
    return (struct rb_js_replica_log){ .runs = true,
                                       .has_state = !r->lacks_state,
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
    if (r == NULL || !r->leads) {
        return RB_ERR_LEADER;
    }
    bool adds_entry = event.kind == RB_RAFT_CHANGE || event.kind == RB_RAFT_REMOVE;
    if (adds_entry && group->unsent != NULL && replica_runs(r)) {
        rb_js_replica_propose(r);
    }
    if (!replica_runs(r) || (adds_entry && group->unsent != NULL)) {
        return RB_ERR_BUSY; /* commands in the queue know their indexes already */
    }
    enum rb_err err = rb_js_replica_step(r, event);
    group_want_turn(group);
    return err == RB_ERR_STALE ? RB_ERR_LEADER : err;
}

/* Its incarnation is not known here: it says so when the first message reaches it. */
enum rb_err rb_js_replica_add(struct rb_js_group *group, uint64_t node)
{
    struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = { { node, 0 }, false } };
    enum rb_err err = ask(group, event);
    if (err == RB_OK) {
        group->replica->learner_count++;
    }
    return err;
}

/* A learner may take its place. */
enum rb_err rb_js_replica_remove(struct rb_js_group *group, uint64_t node)
{
    struct rb_raft_event event = { .kind = RB_RAFT_REMOVE, .member = { { node, 0 }, false } };
    enum rb_err err = ask(group, event);
    if (err == RB_OK) {
        group->replica->learner_count++;
    }
    return err;
}

enum rb_err rb_js_replica_set(struct rb_js_group *group, struct rb_raft_id id, bool voter)
{
    return ask(group, (struct rb_raft_event){ .kind = RB_RAFT_CHANGE, .member = { id, voter } });
}

void rb_js_replica_limit(struct rb_js_group *group, uint32_t voters_max)
{
    if (group->replica != NULL) {
        group->replica->voters_max = voters_max;
    }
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

/* The voter that has most, on a home that is there, stays and has space. */
static uint64_t best_member(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint64_t node = 0;
    uint64_t match = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        uint64_t other = member.member.id.node;
        const struct rb_js_remote *remote =
            other == r->self.node ? NULL : rb_js_peers_remote(r->peers, r->home_key, other);
        if (remote != NULL && member.member.voter && !remote->full && !remote->silent &&
            !remote->lame_duck && member.match_index >= match) {
            node = other;
            match = member.match_index;
        }
    }
    return node;
}

static enum rb_err transfer(struct rb_js_group *group, uint64_t node)
{
    struct rb_js_replica *r = group->replica;
    if (r != NULL && r->leads && replica_runs(r) && r->hooks.hand_over != NULL) {
        r->hooks.hand_over(group->options.owner);
        rb_js_replica_propose(r); /* raft takes none during the transfer */
    }
    return ask(group,
               (struct rb_raft_event){ .kind = RB_RAFT_TRANSFER, .member = { { node, 0 }, true } });
}

enum rb_err rb_js_replica_move(struct rb_js_group *group, uint64_t node)
{
    struct rb_js_replica *r = group->replica;
    struct rb_raft_progress member;
    if (r != NULL && node == 0 && replica_runs(r)) {
        node = best_member(r);
    }
    if (node == 0) {
        return RB_ERR_MISSING;
    }
    if (r != NULL && r->leads && r->heir != 0) {
        return RB_ERR_BUSY;
    }
    if (!rb_js_group_find(group, node, &member) || !member.member.voter || !r->leads ||
        node == r->self.node || rb_raft_status(r->raft).transfers || r->hooks.withdraw == NULL ||
        !r->hooks.withdraw(group->options.owner)) {
        return transfer(group, node);
    }
    r->heir = node;
    r->heir_ns = r->peers->now_ns + r->peers->options.heartbeat_ns / 4;
    group_want_turn(group);
    return RB_OK;
}

void rb_js_replica_pass_on(struct rb_js_replica *r)
{
    uint64_t heir = r->heir;
    if (heir != 0 && (!r->leads || r->peers->now_ns >= r->heir_ns)) {
        r->heir = 0;
        (void)transfer(r->group, heir);
    }
}

void rb_js_replica_campaign(struct rb_js_group *group)
{
    if (group->replica != NULL && replica_runs(group->replica)) {
        (void)!rb_js_replica_step(group->replica,
                                  (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN });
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
    if (group->replica != NULL) {
        group->replica->passive = false;
    }
    if (rb_js_replica_alone(group)) {
        rb_js_replica_campaign(group);
    }
}

/* ---------------------------------------------------------------- a state that lacks something */

bool rb_js_replica_is_damaged(const struct rb_js_replica *r)
{
    return (r->damaged || r->hole != 0) && !rb_js_replica_alone(r->group);
}

void rb_js_replica_find_hole(struct rb_js_replica *r)
{
    const struct rb_js_group *group = r->group;
    struct rb_wal_group_info info = { 0 };
    uint8_t type;
    (void)rb_wal_group(group->options.log, group->options.id, &info);
    r->hole = r->resigns = 0;
    for (uint64_t index = group->applied + 1;
         info.lost_count > 0 && r->hole == 0 && index < r->tail.first; index++) {
        r->hole = rb_wal_lost(group->options.log, group->options.id, index, &type) ? index : 0;
    }
    r->yield_ns = r->peers->now_ns + YIELD_ELECTIONS * r->peers->options.election_ns;
}

void rb_js_replica_mark_damaged(struct rb_js_group *group)
{
    if (group->replica != NULL && !group->replica->damaged) {
        group->replica->damaged = true;
        group_want_turn(group);
    }
}

/* No transfer ends while the others lack the entry that this leader cannot read. They may elect one
 * of themselves, who replaces it; or each one's snapshot gets another past its hole. */
static void resign(struct rb_js_replica *r)
{
    if (rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_RESIGN }) == RB_OK) {
        r->resigns += r->resigns < RESIGNS_MAX;
        r->moves = 0;
        r->yield_ns =
            r->peers->now_ns + (YIELD_ELECTIONS << r->resigns) * r->peers->options.election_ns;
        rb_js_peers_complain(r->peers,
                             "group %llu is not served: entry %llu of its log is damaged here, and "
                             "no other server takes the lead. If none has it, a rescue goes on "
                             "without it and the later ones",
                             (unsigned long long)r->number, (unsigned long long)r->hole);
    }
}

void rb_js_replica_give_way(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    r->leads = false;
    if (r->role != RB_RAFT_LEADER || r->peers->now_ns < r->change_ns) {
        return;
    }
    r->change_ns = r->peers->now_ns + r->peers->options.election_ns;
    while (rb_raft_progress(r->raft, count, &member)) {
        count++;
    }
    if (r->hole != 0 && r->moves >= count) {
        resign(r);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        (void)rb_raft_progress(r->raft, r->moves++ % count, &member);
        if (member.member.voter && member.member.id.node != r->self.node) {
            struct rb_raft_event event = { .kind = RB_RAFT_TRANSFER, .member = member.member };
            (void)!rb_js_replica_step(r, event);
            break;
        }
    }
    if (r->moves > 2 * count) {
        rb_js_peers_complain(r->peers,
                             "group %llu is not served: its state is damaged here, and no other "
                             "server takes the lead",
                             (unsigned long long)r->number);
    }
}

/* ---------------------------------------------------------------- reads */

/* The leader may have acknowledged it already, and a client that reads here expects its own write. A
 * member that is further behind does not let readers wait. */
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
    if (r->leads && r->phase != RB_JS_REPLICA_RUN && !rb_js_group_stopped(group)) {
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

/* ---------------------------------------------------------------- snapshots */

enum rb_err rb_js_replica_point(const struct rb_js_group *group,
                                struct rb_js_replica_point *ret_point)
{
    const struct rb_js_replica *r = group->replica;
    if (r == NULL || !replica_runs(r) || r->lacks_state || rb_js_group_suspended(group)) {
        return RB_ERR_BUSY;
    }
    struct rb_raft_members *members = &ret_point->members;
    ret_point->index = group->applied;
    ret_point->term = rb_js_tail_log.term(group->replica, group->applied);
    rb_raft_members_get(r->raft, members);
    if (members->index > group->applied) { /* the list before it is committed, and will do */
        members->index = 0;
        members->count = members->before_count;
        memcpy(members->member, members->before, sizeof(members->before));
        members->before_count = 0;
    }
    return RB_OK;
}

/* The snapshot has what own commands up to there did, if it was done at all. */
static void end_covered(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    for (struct rb_list *at = group->pending.next, *next; at != &group->pending; at = next) {
        struct rb_js_entry *entry = group_entry_of(at);
        next = at->next;
        if (entry->index != 0 && entry->index <= group->applied) {
            rb_js_group_unlink(group, entry);
            rb_list_append(&r->covered, at);
        }
    }
}

enum rb_err rb_js_replica_restorable(struct rb_js_group *group,
                                     const struct rb_js_replica_point *point)
{
    struct rb_js_replica *r = group->replica;
    if (r == NULL || !replica_runs(r) || rb_js_group_suspended(group)) {
        return RB_ERR_BUSY;
    }
    if (r->role == RB_RAFT_LEADER || point->index < rb_js_tail_base(r) ||
        (point->index <= group->applied &&
         (!r->damaged || rb_js_tail_log.term(r, point->index) != point->term))) {
        return RB_ERR_STALE;
    }
    return rb_js_replica_may_step(r) ? RB_OK : RB_ERR_MEMORY;
}

void rb_js_replica_restore(struct rb_js_group *group, const struct rb_js_replica_point *point)
{
    struct rb_js_replica *r = group->replica;
    if (point->index > group->applied) {
        enum rb_err err =
            rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_SNAPSHOT_READY,
                                                          .index = point->index,
                                                          .term = point->term,
                                                          .members = &point->members });
        rb_assert(err == RB_OK);
    } /* else the log has all that follows, which is applied again */
    group->applied = point->index;
    group->committed = point->index > group->committed ? point->index : group->committed;
    r->wants_snapshot = r->lacks_state = r->damaged = false;
    r->moves = 0;
    rb_js_replica_find_hole(r);
    end_covered(r);
    group_want_turn(group);
}

void rb_js_replica_keep(struct rb_js_group *group, uint64_t index)
{
    if (group->replica != NULL) {
        group->replica->kept = index;
    }
}

uint64_t rb_js_replica_trim_limit(const struct rb_js_group *group, uint64_t through)
{
    const struct rb_js_replica *r = group->replica;
    struct rb_raft_progress member;
    if (!replica_runs(r)) {
        return 0; /* whether the log has all that it once had is not decided */
    }
    if (r->damaged && !r->peers->tight) {
        return 0; /* a snapshot may be older than what is applied */
    }
    /* A snapshot may be ahead of the log. A log trimmed that far would refuse the records that wait. */
    if (r->tail.install_index != 0) {
        return 0;
    }
    if (r->tail.given < through) {
        through = r->tail.given;
    }
    if (r->kept != 0 && r->kept < through && !r->peers->tight) {
        through = r->kept;
    }
    if (r->role != RB_RAFT_LEADER || r->peers->tight) {
        return through;
    }
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        bool lives = member.heard_ns + r->peers->options.election_ns > r->peers->now_ns;
        if (lives && member.match_index < through && member.member.id.node != r->self.node) {
            through = member.match_index;
        }
    }
    return through;
}
