/* replica_damage.c - a replica that lacks something, and the snapshot that repairs it.
 *
 *   its owner's state is damaged ---------> it votes, gives its lead away, and wants a snapshot
 *   an entry cannot be read: a hole ------> the same; the snapshot only once the entry is committed and next
 *   the leader has trimmed what it needs -> it wants a snapshot
 *
 * The only voter of a group has nobody to give way to, and goes on with what it has. */
#include "js/replica/replica_inside.h"

/* A replica with a hole waits so long before it campaigns, and twice as long after each lead in vain. */
#define YIELD_ELECTIONS UINT64_C(3)
#define RESIGNS_MAX 6u
/* A follower that confirms nothing holds a log with an erased message for so long. */
#define HOLD_NS UINT64_C(30000000000)

/* ---------------------------------------------------------------- damage */

bool rb_js_replica_is_damaged(const struct rb_js_replica *r)
{
    return (r->damage.in_state || r->damage.hole != 0) && !rb_js_replica_alone(r->group);
}

void rb_js_replica_find_hole(struct rb_js_replica *r)
{
    const struct rb_js_group *group = r->group;
    uint64_t lost_count = replica_log_info(group).lost_count;
    uint8_t type;
    r->damage.hole = r->damage.resigns = 0;
    for (uint64_t index = group->applied + 1;
         lost_count > 0 && r->damage.hole == 0 && index < r->tail.first; index++) {
        r->damage.hole =
            rb_wal_lost(group->options.log, group->options.id, index, &type) ? index : 0;
    }
    r->damage.yield_ns = r->peers->now_ns + YIELD_ELECTIONS * r->peers->options.election_ns;
}

void rb_js_replica_mark_damaged(struct rb_js_group *group)
{
    if (group->replica != NULL && !group->replica->damage.in_state) {
        group->replica->damage.in_state = true;
        group_want_turn(group);
    }
}

/* No transfer ends while the others lack the entry that this leader cannot read. They may elect one
 * of themselves, who replaces it; or each one's snapshot gets another past its hole. */
static void resign(struct rb_js_replica *r)
{
    if (rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_RESIGN }) == RB_OK) {
        r->damage.resigns += r->damage.resigns < RESIGNS_MAX;
        r->damage.moves = 0;
        r->damage.yield_ns = r->peers->now_ns +
                             (YIELD_ELECTIONS << r->damage.resigns) * r->peers->options.election_ns;
        rb_js_peers_complain(r->peers,
                             "group %llu is not served: entry %llu of its log is damaged here, and "
                             "no other server takes the lead. If none has it, a rescue goes on "
                             "without it and the later ones",
                             (unsigned long long)r->number, (unsigned long long)r->damage.hole);
    }
}

void rb_js_replica_give_way(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    if (r->role != RB_RAFT_LEADER || r->peers->now_ns < r->change_ns ||
        !rb_js_replica_is_damaged(r)) {
        return;
    }
    group_want_turn(r->group); /* for the effects of the step below */
    r->change_ns = r->peers->now_ns + r->peers->options.election_ns;
    while (rb_raft_progress(r->raft, count, &member)) {
        count++;
    }
    if (r->damage.hole != 0 && r->damage.moves >= count) {
        resign(r);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        (void)rb_raft_progress(r->raft, r->damage.moves++ % count, &member);
        if (member.member.voter && member.member.id.node != r->self.node) {
            struct rb_raft_event event = { .kind = RB_RAFT_TRANSFER, .member = member.member };
            (void)rb_js_replica_step(r, event);
            break;
        }
    }
    if (r->damage.moves > 2 * count) {
        rb_js_peers_complain(r->peers,
                             "group %llu is not served: its state is damaged here, and no other "
                             "server takes the lead",
                             (unsigned long long)r->number);
    }
}

/* ---------------------------------------------------------------- snapshots */

void rb_js_replica_ask_snapshot(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    /* An entry that is not committed may yet be replaced. */
    bool stuck = r->damage.hole == group->applied + 1 && r->damage.hole <= r->commit;
    if (r->snapshot_index == RB_JS_NO_SNAPSHOT && (r->damage.in_state || stuck) &&
        rb_js_replica_is_damaged(r)) {
        r->snapshot_index = group->applied;
    }
    uint64_t index = r->snapshot_index;
    if (index != RB_JS_NO_SNAPSHOT && !rb_js_group_stopped(group) && r->leader.node != 0 &&
        r->leader.node != r->self.node && r->peers->now_ns >= r->ask_ns) {
        r->snapshot_index = RB_JS_NO_SNAPSHOT;
        r->ask_ns = r->peers->now_ns + r->peers->options.election_ns;
        r->hooks.want_snapshot(group->options.owner, r->leader, index);
    }
}

enum rb_err rb_js_replica_point(const struct rb_js_group *group,
                                struct rb_js_replica_point *ret_point)
{
    const struct rb_js_replica *r = group->replica;
    if (r == NULL || !replica_runs(r) || r->state == RB_JS_REPLICA_STATELESS ||
        rb_js_group_suspended(group)) {
        return RB_ERR_BUSY;
    }
    struct rb_raft_members *members = &ret_point->members;
    ret_point->index = group->applied;
    ret_point->term = rb_js_tail_log.term(group->replica, group->applied);
    rb_raft_members_get(r->raft, members);
    if (members->index > group->applied) { /* the list before it is committed, and will do */
        rb_raft_members_revert(members);
    }
    return RB_OK;
}

/* The snapshot has what own commands up to there did, if it was done at all. */
static void end_covered(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    RB_LIST_EACH_SAFE (struct rb_js_entry, entry, &group->pending, link) {
        if (entry->index != 0 && entry->index <= group->applied) {
            rb_js_group_unlink(group, entry);
            rb_list_append(&r->covered, &entry->link);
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
    if (r->role == RB_RAFT_LEADER || point->index < rb_js_tail_base(r)) {
        return RB_ERR_STALE;
    }
    /* Entries behind the snapshot stay if the log meets it. Those that name a place in the present store would lose their bodies. */
    bool meets = point->index <= group->last && rb_js_tail_log.term(r, point->index) == point->term;
    if ((meets && point->index < group->named) ||
        (point->index <= group->applied && (!r->damage.in_state || !meets))) {
        return RB_ERR_STALE;
    }
    return rb_js_replica_reserve(r, 0) && rb_js_replica_grow(r) ? RB_OK : RB_ERR_MEMORY;
}

void rb_js_replica_restore(struct rb_js_group *group, const struct rb_js_replica_point *point,
                           const struct rb_js_term_ends *ends)
{
    struct rb_js_replica *r = group->replica;
    rb_js_tail_unstage_all(r);
    if (point->index > group->applied) {
        enum rb_err err =
            rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_SNAPSHOT_READY,
                                                          .index = point->index,
                                                          .term = point->term,
                                                          .members = &point->members });
        rb_assert(err == RB_OK);
        r->tail.terms_due |=
            ends != NULL && rb_js_replica_set_terms(r, rb_slice_of(ends->bytes, ends->len));
    } /* else the log has all that follows, which is applied again */
    group->applied = point->index;
    rb_js_tail_recount(r);
    group->committed = point->index > group->committed ? point->index : group->committed;
    if (r->state == RB_JS_REPLICA_STATELESS) {
        rb_js_replica_set_state(r, RB_JS_REPLICA_RUNNING);
    }
    r->snapshot_index = RB_JS_NO_SNAPSHOT;
    r->damage.in_state = false;
    r->damage.moves = 0;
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

/* The entry up to which all followers that are heard of have the log. */
static uint64_t confirmed_by_all(const struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint64_t index = UINT64_MAX;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        bool lives = member.heard_ns + r->peers->options.election_ns > r->peers->now_ns;
        if (lives && member.match_index < index && member.member.id.node != r->self.node) {
            index = member.match_index;
        }
    }
    return index;
}

/* False once the slowest follower has stood at `confirmed` for too long. One that gets a snapshot is busy. */
static bool may_hold(struct rb_js_replica *r, uint64_t confirmed)
{
    struct rb_wal_stats stats;
    rb_wal_stats(r->group->options.log, &stats);
    if (!stats.wipes || confirmed != r->held_index || r->kept != 0 || r->held_ns == 0) {
        r->held_index = confirmed;
        r->held_ns = r->peers->now_ns;
    }
    return r->peers->now_ns < r->held_ns + HOLD_NS;
}

static uint64_t trim_limit(struct rb_js_replica *r, uint64_t through)
{
    bool tight = rb_js_disk_is_tight(r->peers);
    if (!replica_runs(r)) {
        return 0; /* whether the log has all that it once had is not decided */
    }
    if (r->damage.in_state && !tight) {
        return 0; /* a snapshot may be older than what is applied */
    }
    /* A snapshot may be ahead of the log. A log trimmed that far would refuse the records that wait. */
    if (r->tail.install_index != 0) {
        return 0;
    }
    if (r->tail.given < through) {
        through = r->tail.given;
    }
    if (r->kept != 0 && r->kept < through && !tight) {
        through = r->kept;
    }
    if (r->role != RB_RAFT_LEADER || tight) {
        return through;
    }
    const uint64_t confirmed = confirmed_by_all(r);
    return confirmed < through && may_hold(r, confirmed) ? confirmed : through;
}

uint64_t rb_js_replica_trim_limit(const struct rb_js_group *group, uint64_t through)
{
    through = trim_limit(group->replica, through);
    if (through > replica_log_info(group).base) {
        rb_js_replica_keep_terms(group->replica, through);
    }
    return through;
}
