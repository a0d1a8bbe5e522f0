/* replica.c - raft commit: the engine of a group with several replicas, and raft's owner (raft.h).
 *
 * Messages step raft as they come (replica_step.c). Opening, renewal and damage stand
 * outside the loop that a turn runs:
 *
 *   feed --> ready --> persist --> send --> apply --> advance
 *
 * 1. A command is applied when it is committed and durable here. So a checkpoint never has more than
 *    the log, and a leader's slow disk delays its own group only until the lead is given away.
 * 2. Only apply and advance call the owner and waiters. They may propose, and may stop the group;
 *    stopped() leaves the rest of the loop nothing to do. */
#include "js/replica/replica.h"

#include "js/replica/replica_inside.h"

#define TURNS_MAX 64u              /* of raft, per turn */
#define AHEAD_BYTES_MAX (8u << 20) /* proposed while entries wait for their segment */
#define LINGERING_MAX 32u          /* commands; more are worth a round of their own */
#define BATCHES_MAX 16u            /* proposals of RB_JS_MESSAGE_ENTRIES_MAX commands per turn */

/* ---------------------------------------------------------------- states */

void rb_js_check_replica(const struct rb_js_group *group)
{
#ifdef RB_SLOW_CHECKS
    const struct rb_js_replica *r = group->replica;
    const struct rb_js_tail *tail = &r->tail;
    rb_assert((r->opening != NULL) == (r->state <= RB_JS_REPLICA_WRITING));
    rb_assert(tail->first <= tail->given + 1 && tail->given <= group->last);
    rb_assert(group->last + 1 - tail->first <= tail->cap);
    rb_assert((tail->bytes == 0) == (tail->first > group->last) &&
              tail->bytes <= r->peers->tail_bytes);
    if (!replica_runs(r)) {
        return;
    }
    struct rb_raft_status raft = rb_raft_status(r->raft);
    rb_assert(raft.role == r->role && raft.term == r->term && raft.commit_index == r->commit);
    rb_assert(group->committed <= group->last);
    rb_assert(r->damage.hole == 0 ||
              (r->damage.hole > group->applied && r->damage.hole <= group->last));
    switch (r->lead) {
    case RB_JS_LEAD_HELD:
        rb_assert(r->state == RB_JS_REPLICA_RUNNING && r->role == RB_RAFT_LEADER);
        rb_assert(group->applied >= r->own_index);
        break;
    case RB_JS_LEAD_PASSIVE:
        rb_assert(r->role == RB_RAFT_FOLLOWER);
        [[fallthrough]];
    case RB_JS_LEAD_NONE:
        rb_assert(group->unsent == NULL && rb_list_empty(&r->reads));
        break;
    case RB_JS_LEAD_LOST:
        break;
    }
#endif
}

/* The diagrams of this function and the next are in replica_inside.h. */
void rb_js_replica_set_state(struct rb_js_replica *r, enum rb_js_replica_state state)
{
    enum {
        OPENS = 1 << RB_JS_REPLICA_READING | 1 << RB_JS_REPLICA_WRITING,
        RUNS = 1 << RB_JS_REPLICA_RUNNING | 1 << RB_JS_REPLICA_STATELESS,
    };
    static const uint8_t comes_from[] = {
        [RB_JS_REPLICA_WRITING] = 1 << RB_JS_REPLICA_READING | RUNS | 1 << RB_JS_REPLICA_LOST,
        [RB_JS_REPLICA_RUNNING] = OPENS | 1 << RB_JS_REPLICA_STATELESS,
        [RB_JS_REPLICA_STATELESS] = OPENS,
        [RB_JS_REPLICA_LOST] = RUNS,
    };
    rb_assert((comes_from[state] >> r->state & 1) != 0);
    r->state = state;
}

void rb_js_replica_set_lead(struct rb_js_replica *r, enum rb_js_lead lead)
{
    static const uint8_t comes_from[] = {
        [RB_JS_LEAD_NONE] = 1 << RB_JS_LEAD_PASSIVE | 1 << RB_JS_LEAD_LOST,
        [RB_JS_LEAD_HELD] = 1 << RB_JS_LEAD_NONE,
        [RB_JS_LEAD_LOST] = 1 << RB_JS_LEAD_HELD,
    };
    rb_assert((comes_from[lead] >> r->lead & 1) != 0);
    r->lead = lead;
}

void rb_js_replica_depose(struct rb_js_replica *r)
{
    if (r->lead == RB_JS_LEAD_HELD) {
        rb_js_replica_set_lead(r, RB_JS_LEAD_LOST);
    }
}

/* ---------------------------------------------------------------- feed */

/* Whether a majority of the voters has space for what makes a stream larger: a purge behind an entry
 * that nobody can store would never be committed. */
bool rb_js_replica_majority_has_room(const struct rb_js_group *group)
{
    struct rb_js_replica *const r = group->replica;
    struct rb_raft_progress member;
    uint32_t voters = 0;
    uint32_t full = 0, away = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        bool self = member.member.id.node == r->self.node;
        const struct rb_js_peer_home *remote =
            self ? NULL : rb_js_replica_remote(r, member.member.id.node);
        voters += member.member.voter;
        full += member.member.voter &&
                (self ? r->peers->disk.space != RB_JS_DISK_FREE : remote != NULL && remote->full);
        away +=
            member.member.voter && !self && (remote == NULL || (remote->silent && !remote->full));
    }
    return full == 0 || voters - full - away > voters / 2;
}

static enum rb_err refuse(struct rb_js_group *group, bool grows)
{
    struct rb_js_replica *r = group->replica;
    if (!replica_leads(r)) {
        return RB_ERR_LEADER;
    }
    bool some_full = r->peers->full_remotes > 0 || r->peers->disk.space != RB_JS_DISK_FREE;
    if (grows && some_full && !rb_js_replica_majority_has_room(group)) {
        rb_js_peers_complain(
            r->peers, "group %llu takes no messages: a majority is out of disk space or memory",
            (unsigned long long)r->number);
        return RB_ERR_SPACE;
    }
    return grows && group->no_space ? RB_ERR_SPACE : RB_OK;
}

/* The commands that go to raft together; they stay in the queue until raft has accepted them. */
static uint32_t collect(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    struct rb_js_peers *p = r->peers;
    uint32_t count = 0;
    uint64_t bytes = 0;
    for (struct rb_js_entry *entry = group->unsent;
         entry != NULL && count < RB_JS_MESSAGE_ENTRIES_MAX; entry = group_next(group, entry)) {
        if (count == 0 ? group_queue_waits(group)
                       : group_grows(entry->type) && group->options.pace != NULL &&
                             !rb_js_pace_allows(group->options.pace, bytes + entry->body_bytes)) {
            break;
        }
        bytes += entry->body_bytes;
        p->made[count] = entry;
        p->proposed[count++] =
            (struct rb_raft_entry){ .kind = RB_RAFT_ENTRY_DATA, .body = group_body(entry) };
    }
    return count;
}

/* True if the leader must wait for its log before it proposes more. An entry that only waits for its segment does not
 * stop it, so that the followers work meanwhile. */
static bool is_behind(const struct rb_js_replica *r)
{
    const struct rb_js_group *group = r->group;
    return r->tail.given < group->last &&
           (group->stage == NULL || rb_js_tail_entry(r, r->tail.given + 1)->staged == NULL ||
            group->pending_bytes > AHEAD_BYTES_MAX);
}

bool rb_js_replica_propose(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    for (uint32_t i = 0; i < BATCHES_MAX && replica_leads(r) && !r->sealed && group->unsent != NULL;
         i++) {
        uint32_t count = is_behind(r) ? 0 : collect(r);
        struct rb_raft_event event = { .kind = RB_RAFT_PROPOSE,
                                       .entries = r->peers->proposed,
                                       .entry_count = count };
        enum rb_err err = count == 0 ? RB_ERR_MEMORY : rb_js_replica_step(r, event);
        if (err == RB_ERR_MEMORY) {
            group_want_turn(group);
            return false;
        }
        if (err != RB_OK) {
            break; /* a transfer is under way: raft's timer ends it */
        }
        while (count-- > 0) {
            (void)group_dequeue(group);
        }
        (void)rb_js_tail_write(r); /* the next batch waits unless the log accepts this one */
    }
    return true;
}

/* Acks that nobody waits for share the round of the next command, which is mostly the worker's next delivery.
 * Returns until when the queue waits for one; 0: it does not. */
static uint64_t lingers_until(const struct rb_js_replica *r)
{
    const struct rb_js_group *const group = r->group;
    if (group->unsent == nullptr || group->hurries || group->unsent_count > LINGERING_MAX) {
        return 0;
    }
    for (const struct rb_js_entry *entry = group->unsent; entry != nullptr;
         entry = group_next(group, entry)) {
        if (entry->type != RB_COMMAND_ACKED || !entry->may_wait) {
            return 0;
        }
    }
    const uint64_t until_ns = group->unsent->proposed_ns + RB_WAL_WAIT_NS;
    return until_ns > r->peers->now_ns ? until_ns : 0;
}

/* Tells raft what became durable, and what the owner wants. False: commands wait for the log's writes. */
static bool feed(struct rb_js_replica *r)
{
    struct rb_raft_event durable = { .kind = RB_RAFT_DURABLE };
    rb_js_replica_pass_on(r);
    if (!rb_js_replica_reserve(r, 0)) {
        return true;
    }
    if (rb_js_tail_durable(r, &durable.mark)) {
        (void)rb_js_replica_step(r, durable);
    }
    bool proposed = lingers_until(r) != 0 || rb_js_replica_propose(r);
    rb_js_replica_tend_members(r);
    return proposed;
}

/* ---------------------------------------------------------------- apply */

/* An entry that was read back, as one that can be suspended. NULL: no memory, or not known. */
static struct rb_js_entry *copy_item(struct rb_js_replica *r, const struct rb_js_item *item)
{
    struct rb_command command;
    if (rb_command_decode(item->type, item->body, &command) != RB_OK) {
        rb_js_replica_fail(r, "an entry of its log is not known to this version");
        return NULL;
    }
    struct rb_js_entry *entry = rb_js_replica_copy(r, item->type, item->body);
    r->retry_ns = entry == NULL ? r->peers->now_ns + RB_JS_GROUP_RETRY_NS : r->retry_ns;
    return entry;
}

static bool apply_other(struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    struct rb_js_item item;
    uint64_t index = group->applied + 1;
    enum rb_err err = rb_js_tail_item(r, index, &item);
    if (err == RB_ERR_CORRUPT && rb_js_replica_alone(group)) {
        rb_js_replica_lose(r);
    }
    if (err != RB_OK) {
        return false;
    }
    if (item.type >= RB_JS_ENTRY_TERM) {
        rb_js_tail_count_applied(r, &item);
        group->applied = index;
        return true;
    }
    struct rb_js_entry *entry = item.entry != NULL ? item.entry : copy_item(r, &item);
    if (entry != NULL) {
        entry->index = index;
        rb_js_tail_count_applied(r, &item);
        rb_js_group_apply(group, entry);
    }
    return entry != NULL;
}

static const struct rb_js_entry *entry_at(const struct rb_js_group *group, uint64_t index)
{
    const struct rb_js_replica *const r = group->replica;
    return replica_runs(r) && index >= r->tail.first ? rb_js_tail_entry(r, index) : nullptr;
}

/* Invariant 1. */
static void apply(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    uint64_t durable = rb_raft_status(r->raft).durable_index;
    uint64_t committed = r->commit < durable ? r->commit : durable;
    if (r->tail.largest_bytes > 0 && r->hooks.received != NULL) {
        r->hooks.received(group->options.owner, r->tail.largest_bytes, r->tail.bytes);
        r->tail.largest_bytes = 0;
    }
    if (committed > group->committed) {
        rb_js_tail_measure(r, committed);
        group->committed = committed;
    }
    (void)rb_js_group_apply_committed(group, RB_JS_APPLY_MAX);
}

/* ---------------------------------------------------------------- advance */

static void end_commands(struct rb_js_replica *r, struct rb_list *list, enum rb_err err)
{
    while (!rb_list_empty(list)) {
        rb_js_group_end_entry(r->group, group_entry_of(list->next), err, NULL);
    }
}

/* Reads whose state is there, or all of them with an error. */
static void end_reads(struct rb_js_replica *r, struct rb_list *reads, enum rb_err err)
{
    struct rb_list ended;
    rb_list_init(&ended);
    RB_LIST_EACH_SAFE (struct rb_js_read, read, reads, link) {
        if (err != RB_OK || read->index <= r->group->applied) {
            rb_list_remove(&read->link);
            rb_list_append(&ended, &read->link);
        }
    }
    for (struct rb_list *link; (link = rb_list_pop(&ended)) != NULL;) {
        struct rb_js_read *read = RB_CONTAINER(link, struct rb_js_read, link);
        read->done(read, err);
    }
}

/* Ends a lead that is lost, and what waits for it. `silent`: the owner is not told. */
static void end_lead(struct rb_js_replica *r, enum rb_err err, bool silent)
{
    rb_js_group_fail_unsent(r->group, err);
    end_reads(r, &r->reads, err);
    if (r->lead == RB_JS_LEAD_LOST) { /* a waiter may have stopped the group, which ends it too */
        rb_js_replica_set_lead(r, RB_JS_LEAD_NONE);
        if (!silent) {
            r->hooks.lead(r->group->options.owner, false);
        }
    }
}

static void tell_owner(struct rb_js_replica *r)
{
    end_commands(r, &r->removed, RB_ERR_LEADER);
    end_commands(r, &r->covered, RB_ERR_TIMEOUT);
    if (r->lead == RB_JS_LEAD_LOST) {
        end_lead(r, RB_ERR_LEADER, false);
    }
    if (r->lead == RB_JS_LEAD_NONE && r->role == RB_RAFT_LEADER && replica_runs(r) &&
        r->group->applied >= r->own_index && !rb_js_replica_is_damaged(r)) {
        rb_js_replica_set_lead(r, RB_JS_LEAD_HELD);
        r->hooks.lead(r->group->options.owner, true);
    }
    end_reads(r, &r->reads, RB_OK);
    end_reads(r, &r->follower_reads, RB_OK);
    rb_js_replica_ask_snapshot(r);
}

static uint64_t next_due(const struct rb_js_replica *r)
{
    const struct rb_js_peers *p = r->peers;
    uint64_t due = r->timer_ns;
    if (r->role == RB_RAFT_LEADER && due != RB_RAFT_NO_TIMER) {
        uint64_t grid_ns = p->options.heartbeat_ns / 4; /* so that heartbeats share frames */
        due += grid_ns - due % grid_ns;
    }
    if (replica_leads(r) &&
        (r->learner_count > 0 || (r->franchise != NULL && r->tended != r->group->last)) &&
        r->change_ns < due) {
        due = r->change_ns;
    }
    if (r->announce_ns > p->now_ns && r->announce_ns < due) {
        due = r->announce_ns;
    }
    const uint64_t lingers_ns = lingers_until(r);
    if (lingers_ns != 0 && lingers_ns < due) {
        due = lingers_ns;
    }
    if (r->heir != 0 && r->heir_ns < due) {
        due = r->heir_ns;
    }
    if (rb_js_replica_is_damaged(r) && p->now_ns + p->options.election_ns < due) {
        due = p->now_ns + p->options.election_ns;
    }
    return r->retry_ns != 0 && r->retry_ns < due ? r->retry_ns : due;
}

/* Tells the owner what has changed, lets go of entries that nobody needs, and sets the timer. */
static void advance(struct rb_js_replica *r, bool more)
{
    if (more) {
        group_want_turn(r->group);
    }
    tell_owner(r);
    rb_js_replica_watch(r);
    rb_js_tail_trim(r);
    uint64_t due = rb_js_group_stopped(r->group) ? RB_RAFT_NO_TIMER : next_due(r);
    r->retry_ns = 0;
    if (due == RB_RAFT_NO_TIMER) {
        rb_wheel_disarm(&r->peers->wheel, &r->timer);
        rb_js_replica_shrink(r);
    } else {
        rb_wheel_arm(&r->peers->wheel, &r->timer, due);
    }
}

/* ---------------------------------------------------------------- the loop */

/* Ends raft's turn, as etcd's Ready does: the tail has its writes, peers->effects its messages. True: raft
 * has more. */
static bool get_ready(struct rb_js_replica *r)
{
    const struct rb_raft_event event = { .kind = RB_RAFT_TURN,
                                         .more_soon = r->peers->now_ns < r->announce_ns };
    if (rb_js_replica_decide(r, event) != RB_OK) {
        r->peers->effects.message_count = 0;
        return false;
    }
    return r->peers->effects.more;
}

/* What the log refuses for now stays in the tail. False: it never fits, and the group has stopped. */
static bool persist(struct rb_js_replica *r)
{
    if (rb_js_tail_write(r) == RB_ERR_INVALID) {
        rb_js_replica_fail(r, "an entry is longer than this server's log takes");
        return false;
    }
    return true;
}

/* The write and the frames leave together at the end of the home's turn: raft holds back the messages that
 * have to wait for a write. */
static void run(struct rb_js_replica *r)
{
    bool queue_waits = !feed(r), more = true;
    for (uint32_t i = 0; more && i < TURNS_MAX; i++) {
        more = get_ready(r);
        if (!persist(r)) {
            return;
        }
        rb_js_replica_send(r);
    }
    r->group->log_busy = r->group->log_busy || queue_waits;
    apply(r);
    advance(r, more);
}

static bool turn(struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    r->tail.fetched = false;
    if (r->opening != NULL) {
        rb_js_replica_go_on_opening(r);
    }
    if (r->state == RB_JS_REPLICA_LOST) {
        rb_js_replica_renew(r);
        tell_owner(r);
    } else if (replica_runs(r)) {
        if (rb_js_replica_is_damaged(r)) {
            rb_js_replica_depose(r);
        }
        run(r);
        rb_js_replica_give_way(r); /* only now has raft ended an offer that timed out */
    }
    return true;
}

/* ---------------------------------------------------------------- the end */

/* A command inside apply() is committed, so what this replica makes of it now must not be its answer. */
static void stopped(struct rb_js_group *group, enum rb_err err, bool power_lost)
{
    struct rb_js_replica *r = group->replica;
    rb_js_replica_depose(r);
    r->role = RB_RAFT_FOLLOWER;
    r->peers->sums_due = true;
    rb_wheel_disarm(&r->peers->wheel, &r->timer);
    if (group->current != NULL) {
        group_tell(group->current, err, NULL);
    }
    end_commands(r, &r->removed, err);
    end_commands(r, &r->covered, err);
    end_reads(r, &r->follower_reads, err);
    end_lead(r, err, power_lost);
}

void rb_js_replica_fail(struct rb_js_replica *r, const char *why)
{
    if (!rb_js_group_stopped(r->group)) {
        rb_js_group_stop(r->group, RB_ERR_CORRUPT);
        r->hooks.failed(r->group->options.owner, why);
    }
}

void rb_js_replica_unlink(struct rb_js_replica *r)
{
    struct rb_js_peers *const p = r->peers;
    rb_wheel_disarm(&p->wheel, &r->timer);
    rb_js_fetch_forget(r);
    rb_js_peers_forget(p, r);
    rb_list_remove(&r->tail.fetch_link);
    bool found = rb_map_remove(&p->groups, rb_js_frame_mark(r->number, 0), r);
    rb_assert(found);
    p->sums_due = true;
}

static void deinit(struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    struct rb_js_peers *p = r->peers;
    rb_js_replica_unlink(r);
    rb_js_relay_unlist(r);
    rb_js_tail_free(r);
    (void)rb_js_replica_set_terms(r, rb_slice_of(NULL, 0));
    rb_js_opening_free(r);
    group->replica = NULL;
    group->engine = &rb_js_local_engine;
    rb_free(p->options.budget, r->raft, r->raft_bytes);
    rb_free(p->options.budget, r, sizeof(*r));
}

const struct rb_js_engine rb_js_replica_engine = {
    .refuse = refuse,
    .turn = turn,
    .apply_other = apply_other,
    .oldest_other = rb_js_replica_oldest,
    .entry_at = entry_at,
    .stopped = stopped,
    .deinit = deinit,
    .check = rb_js_check_replica,
    .status = rb_js_replica_get_status,
    .member = rb_js_replica_get_member,
    .read = rb_js_replica_confirm_read,
    .trim = rb_js_replica_trim_limit,
};
