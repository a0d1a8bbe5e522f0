/* raft.c - the step: events and messages go to the file of the role, effects are completed here.
 *
 *              heard no leader                a majority would vote            a majority voted
 *    FOLLOWER -----------------> PRE_CANDIDATE ---------------------> CANDIDATE ----------> LEADER
 *       ^                              |                                  |                    |
 *       `------------------------------+----- a leader, a later term, no majority in time -----'
 *
 * 1. A vote and a confirmation of entries leave when the write behind them is durable, and the term
 *    with them. A candidate's requests as well: after a restart it could ask in the same term with
 *    a shorter log.
 * 2. A write is known by its mark. Its end confirms entries only when nothing was removed from the
 *    log since: (index, term) is not enough, as a removed entry can return while the removal is
 *    still on its way to the disk.
 * 3. The messages of an unlisted incarnation are requests at most; its answers count for
 *    nothing. */
#include "raft/raft.h"

#include <string.h>

#include "base/number.h"
#include "raft/raft_inside.h"

static void check_raft(const struct rb_raft *raft)
{
    rb_assert(raft->commit <= raft->last && raft->durable <= raft->last);
    rb_assert(raft->count <= raft->members_max && raft->before_count <= raft->members_max);
    rb_assert(raft->role != RB_RAFT_LEADER || rb_raft_same(raft->leader, raft->self));
    rb_assert(!raft->vote_durable || raft->vote.node != 0);
}

size_t rb_raft_bytes(uint32_t members_max)
{
    return sizeof(struct rb_raft) + members_max * sizeof(struct slot);
}

size_t rb_raft_bytes_used(const struct rb_raft *raft)
{
    return rb_raft_bytes((uint32_t)rb_max(raft->count, raft->before_count));
}

bool rb_raft_may_grow(const struct rb_raft_event *event)
{
    for (uint32_t i = 0; event->kind == RB_RAFT_MESSAGE && i < event->message->entry_count; i++) {
        if (event->message->entries[i].kind == RB_RAFT_ENTRY_MEMBERS) {
            return true;
        }
    }
    return event->kind == RB_RAFT_CHANGE || event->kind == RB_RAFT_SNAPSHOT_READY;
}

struct rb_raft *rb_raft_init(void *memory, const struct rb_raft_options *options)
{
    struct rb_raft *raft = memory;
    rb_assert(options->members_max > 0 && options->members_max <= RB_RAFT_MEMBERS_MAX);
    rb_assert(options->members->count <= options->members_max &&
              options->members->before_count <= options->members_max);
    rb_assert(options->heartbeat_ns > 0 && options->heartbeat_ns * 2 < options->election_ns);
    memset(memory, 0, rb_raft_bytes(options->members_max));
    raft->log = options->log;
    raft->log_ctx = options->log_ctx;
    raft->self = options->self;
    raft->members_max = options->members_max;
    raft->election_ns = options->election_ns;
    raft->heartbeat_ns = options->heartbeat_ns;
    raft->message_bytes = options->message_bytes;
    raft->in_flight_bytes = options->in_flight_bytes;
    raft->term = options->term;
    raft->vote = options->vote;
    raft->term_durable = true;
    raft->vote_durable = options->vote.node != 0;
    raft->last = raft->durable = raft->log->last(raft->log_ctx);
    raft->last_term = raft->log->term(raft->log_ctx, raft->last);
    raft->commit = raft->known_commit = options->commit_index;
    raft->matched = raft->answered = options->commit_index;
    rb_raft_members_use(raft, options->members, options->now_ns);
    bool alone = rb_raft_quorum(raft) == 1 && rb_raft_is_voter(raft, raft->self); /* as a voter */
    raft->timer_ns =
        options->now_ns + (alone ? 0 : raft->election_ns + options->random % raft->election_ns);
    if (options->leads) {
        rb_assert(alone && rb_raft_same(raft->vote, raft->self) && raft->commit == raft->last);
        raft->role = RB_RAFT_LEADER;
        raft->leader = raft->self;
        raft->own_index = raft->last;
        raft->quorum_ns = options->now_ns + raft->election_ns;
    }
    check_raft(raft);
    return raft;
}

struct rb_raft_status rb_raft_status(const struct rb_raft *raft)
{
    bool voter = false;
    for (uint32_t i = 0; i < raft->count; i++) {
        voter = voter ||
                (rb_raft_same(raft->slots[i].member.id, raft->self) && raft->slots[i].member.voter);
    }
    return (struct rb_raft_status){ raft->role,
                                    raft->leader,
                                    raft->term,
                                    raft->commit,
                                    raft->durable,
                                    voter,
                                    raft->quiet,
                                    raft->members_index > raft->commit,
                                    raft->role == RB_RAFT_LEADER && raft->transfer.node != 0 };
}

/* ---------------------------------------------------------------- for the other files */

struct rb_raft_message *rb_raft_send(struct step *step, enum rb_raft_message_kind kind,
                                     struct rb_raft_id to)
{
    struct rb_raft_effects *effects = step->effects;
    rb_assert(effects->message_count < effects->message_max);
    struct rb_raft_message *message = &effects->messages[effects->message_count++];
    *message = (struct rb_raft_message){
        .kind = kind, .from = step->raft->self, .to = to, .term = step->raft->term
    };
    return message;
}

void rb_raft_role_set(struct step *step, enum rb_raft_role role, struct rb_raft_id leader)
{
    struct rb_raft *raft = step->raft;
    if (raft->role != role || !rb_raft_same(raft->leader, leader)) {
        step->effects->role_changed = true;
    }
    raft->role = role;
    raft->leader = leader;
    raft->quiet = false;
}

void rb_raft_term_set(struct step *step, uint64_t term)
{
    struct rb_raft *raft = step->raft;
    rb_assert(term > raft->term);
    raft->term = term;
    raft->vote = nobody;
    raft->term_durable = raft->vote_durable = raft->owes_vote = false;
    raft->matched = raft->commit; /* what is committed is in the log of each later leader */
    raft->answered = raft->commit;
    raft->owes_answer = false;
    step->effects->save = step->effects->role_changed = true;
}

/* Asking for votes puts off nobody else's election, but a leader and a quiet member had no such
 * timer. */
void rb_raft_follow_term(struct step *step, uint64_t term)
{
    struct rb_raft *raft = step->raft;
    bool waits = raft->role != RB_RAFT_LEADER && !raft->quiet;
    rb_raft_term_set(step, term);
    rb_raft_role_set(step, RB_RAFT_FOLLOWER, nobody);
    if (!waits) {
        rb_raft_wait_election(step);
    }
}

void rb_raft_wait_election(struct step *step)
{
    struct rb_raft *raft = step->raft;
    raft->timer_ns = step->now_ns + raft->election_ns + step->event->random % raft->election_ns;
}

void rb_raft_wake(struct step *step)
{
    struct rb_raft *raft = step->raft;
    if (!raft->quiet) {
        return;
    }
    raft->quiet = false;
    if (raft->role != RB_RAFT_LEADER) {
        rb_raft_wait_election(step);
        return;
    }
    for (uint32_t i = 0; i < raft->count; i++) {
        if (raft->slots[i].member.voter) { /* a learner that is gone must not look alive */
            raft->slots[i].heard_ns = step->now_ns;
        }
        raft->slots[i].quiet_index = 0;
    }
    raft->quorum_ns = step->now_ns + raft->election_ns;
    raft->timer_ns = step->now_ns;
}

/* A leader that lives has only lost its connection to this member: the others, which hear it, refuse
 * to replace it. The members ask at different times, so that one of them gets all votes. */
static void lose_leader(struct step *step)
{
    struct rb_raft *raft = step->raft;
    if (raft->role != RB_RAFT_FOLLOWER || raft->leader.node == 0) {
        return;
    }
    rb_raft_wake(step);
    rb_raft_role_set(step, RB_RAFT_FOLLOWER, nobody);
    raft->timer_ns = step->now_ns + step->event->random % (raft->election_ns / 4 + 1);
}

void rb_raft_commit_to(struct step *step, uint64_t index)
{
    step->raft->commit = rb_max(step->raft->commit, index);
}

void rb_raft_append(struct step *step, const struct rb_raft_entry *entries, uint32_t count)
{
    struct rb_raft *raft = step->raft;
    rb_assert(step->effects->entry_count == 0 && count > 0);
    step->effects->entries = entries;
    step->effects->entry_count = count;
    step->effects->first_index = raft->last + 1;
    for (uint32_t i = 0; i < count; i++) {
        struct rb_raft_members members;
        raft->last++;
        if (entries[i].kind == RB_RAFT_ENTRY_MEMBERS) {
            enum rb_err err = rb_raft_members_decode(entries[i].body, &members);
            rb_assert(err == RB_OK); /* checked on arrival */
            members.index = raft->last;
            rb_raft_members_use(raft, &members, step->now_ns);
        }
    }
    raft->last_term = entries[count - 1].term;
}

/* ---------------------------------------------------------------- events */

static void step_durable(struct step *step)
{
    struct rb_raft *raft = step->raft;
    const struct rb_raft_mark *mark = &step->event->mark;
    if (mark->cuts == raft->cuts) {
        raft->durable = rb_max(raft->durable, mark->index);
    }
    if (mark->term == raft->term) {
        raft->term_durable = true;
        if (mark->voted && !raft->vote_durable) {
            raft->vote_durable = true;
            rb_raft_vote_durable(step);
        }
    }
    if (raft->role == RB_RAFT_LEADER) {
        rb_raft_lead_count(step);
    } else {
        rb_raft_commit_to(step, rb_min(raft->known_commit, raft->durable));
    }
}

static bool is_answer(enum rb_raft_message_kind kind)
{
    return kind == RB_RAFT_APPEND_ANSWER || kind == RB_RAFT_HEARTBEAT_ANSWER ||
           kind == RB_RAFT_PRE_VOTE_ANSWER || kind == RB_RAFT_VOTE_ANSWER;
}

static bool is_from_leader(enum rb_raft_message_kind kind)
{
    return kind == RB_RAFT_APPEND || kind == RB_RAFT_HEARTBEAT || kind == RB_RAFT_SNAPSHOT ||
           kind == RB_RAFT_CAMPAIGN_NOW;
}

/* A node that has lost its disk answers only when it has a snapshot. Until then the group stays awake. */
static void doubt_node(struct rb_raft *raft, uint64_t node)
{
    struct slot *const slot = rb_raft_slot_of_node(raft, node);
    if (raft->role == RB_RAFT_LEADER && slot != NULL && node != raft->self.node) {
        slot->doubted = true;
    }
}

/* The leader is the only one that can put a returned node among the learners. */
static void hear_stranger(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    const struct slot *slot = rb_raft_slot_of_node(raft, message->from.node);
    if (raft->role == RB_RAFT_LEADER && message->term == raft->term && slot != NULL &&
        slot->member.id.incarnation == message->round &&
        slot->member.id.incarnation != message->from.incarnation) {
        step->effects->returned = message->from;
    }
}

/* False: the message is dealt with. */
static bool settle_term(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    if (message->term < raft->term) {
        if (is_from_leader(message->kind)) {
            /* One that was replaced while it was cut off, or whose term a lonely candidate has
             * passed: it has to learn of ours. */
            rb_raft_send(step, RB_RAFT_APPEND_ANSWER, message->from);
        }
        return false;
    }
    if (message->term > raft->term) {
        rb_raft_follow_term(step, message->term);
    }
    if (is_from_leader(message->kind)) {
        if (!rb_raft_same(raft->leader, message->from)) {
            rb_raft_role_set(step, RB_RAFT_FOLLOWER, message->from);
        }
        raft->heard_ns = step->now_ns;
        raft->quiet = false;
        rb_raft_wait_election(step);
    }
    return true;
}

static bool is_well_formed(const struct rb_raft *raft, const struct rb_raft_message *message)
{
    uint64_t term = message->log_term;
    struct rb_raft_members members;
    if (message->index > UINT64_MAX / 2 || message->term > UINT64_MAX / 2) {
        return false;
    }
    for (uint32_t i = 0; i < message->entry_count; i++) {
        const struct rb_raft_entry *entry = &message->entries[i];
        if (message->kind != RB_RAFT_APPEND || entry->term < term || entry->term > message->term ||
            entry->kind > RB_RAFT_ENTRY_MEMBERS ||
            (entry->kind == RB_RAFT_ENTRY_MEMBERS &&
             (rb_raft_members_decode(entry->body, &members) != RB_OK ||
              members.count > raft->members_max || members.before_count > raft->members_max))) {
            return false;
        }
        term = entry->term;
    }
    return true;
}

static enum rb_err step_message(struct step *step)
{
    struct rb_raft *raft = step->raft;
    const struct rb_raft_message *message = step->event->message;
    if (message->kind >= RB_RAFT_MESSAGE_KINDS || message->from.node == raft->self.node ||
        message->to.node != raft->self.node) {
        return RB_ERR_INVALID;
    }
    if (message->to.incarnation != raft->self.incarnation) {
        if (is_from_leader(message->kind)) {
            struct rb_raft_message *answer = rb_raft_send(step, RB_RAFT_STRANGER, message->from);
            answer->term = message->term;
            answer->round = message->to.incarnation;
        }
        return RB_OK;
    }
    if (message->kind == RB_RAFT_STRANGER) {
        hear_stranger(step, message);
        return RB_OK;
    }
    if (message->kind == RB_RAFT_READ_INDEX) {
        rb_raft_on_read_index(step, message);
        return RB_OK;
    }
    if (message->kind == RB_RAFT_READ_INDEX_ANSWER) { /* a later term does not make it wrong */
        step->effects->read_answered = message->round;
        step->effects->read_index = message->commit_index;
        return RB_OK;
    }
    if (is_answer(message->kind) && rb_raft_slot(raft, message->from) == NULL) {
        return RB_OK; /* invariant 3 */
    }
    if (!is_well_formed(raft, message)) {
        return RB_ERR_INVALID;
    }
    if (message->kind >= RB_RAFT_PRE_VOTE && message->kind <= RB_RAFT_VOTE_ANSWER) {
        rb_raft_on_vote_message(step, message);
        return RB_OK;
    }
    if (is_from_leader(message->kind) && message->term == raft->term && raft->leader.node != 0 &&
        !rb_raft_same(raft->leader, message->from)) {
        return RB_ERR_CORRUPT; /* two leaders in one term */
    }
    if (message->term >= raft->term && rb_raft_contradicts_log(raft, message)) {
        return RB_ERR_CORRUPT; /* before the term is settled, since an error changes nothing */
    }
    if (!settle_term(step, message)) {
        return RB_OK;
    }
    switch (message->kind) {
    case RB_RAFT_APPEND:
        rb_raft_on_append(step, message);
        return RB_OK;
    case RB_RAFT_HEARTBEAT:
        rb_raft_on_heartbeat(step, message);
        return RB_OK;
    case RB_RAFT_SNAPSHOT:
        rb_raft_on_snapshot(step, message);
        return RB_OK;
    case RB_RAFT_CAMPAIGN_NOW:
        rb_raft_campaign(step, true);
        return RB_OK;
    default:
        return rb_raft_on_answer(step, message);
    }
}

static void step_turn(struct step *step)
{
    struct rb_raft *raft = step->raft;
    if (raft->role == RB_RAFT_LEADER) {
        rb_raft_lead_turn(step);
        return;
    }
    rb_raft_follow_turn(step);
    if (!raft->quiet && step->now_ns >= raft->timer_ns) {
        rb_raft_campaign(step, false);
    }
}

static enum rb_err dispatch(struct step *step)
{
    switch (step->event->kind) {
    case RB_RAFT_TURN:
        step_turn(step);
        return RB_OK;
    case RB_RAFT_MESSAGE:
        return step_message(step);
    case RB_RAFT_PROPOSE:
        return rb_raft_propose(step);
    case RB_RAFT_DURABLE:
        step_durable(step);
        return RB_OK;
    case RB_RAFT_READ:
        if (step->raft->role != RB_RAFT_LEADER) {
            return RB_ERR_STALE;
        }
        step->effects->read_ticket = rb_raft_begin_read(step);
        return RB_OK;
    case RB_RAFT_FOLLOWER_READ:
        return rb_raft_ask_read_index(step);
    case RB_RAFT_TRANSFER:
        return rb_raft_transfer(step);
    case RB_RAFT_CHANGE:
    case RB_RAFT_REMOVE:
        return rb_raft_change(step);
    case RB_RAFT_SNAPSHOT_READY:
        return rb_raft_snapshot_ready(step);
    case RB_RAFT_WAKE:
        doubt_node(step->raft, step->event->member.id.node);
        rb_raft_ask_leader(step);
        rb_raft_wake(step);
        return RB_OK;
    case RB_RAFT_GONE:
        lose_leader(step);
        return RB_OK;
    case RB_RAFT_CAMPAIGN:
        if (step->raft->role != RB_RAFT_LEADER) {
            rb_raft_campaign(step, true);
        }
        return RB_OK;
    case RB_RAFT_CANVASS:
        rb_raft_canvass(step);
        return RB_OK;
    case RB_RAFT_RESIGN:
        if (step->raft->role != RB_RAFT_LEADER) {
            return RB_ERR_STALE;
        }
        rb_raft_role_set(step, RB_RAFT_FOLLOWER, nobody);
        rb_raft_wait_election(step);
        return RB_OK;
    }
    rb_unreachable("no such event");
}

static void begin_effects(struct rb_raft_effects *effects)
{
    struct rb_raft_message *messages = effects->messages;
    uint32_t message_max = effects->message_max;
    memset(effects, 0, offsetof(struct rb_raft_effects, own_entry));
    effects->messages = messages;
    effects->message_max = message_max;
}

enum rb_err rb_raft_step(struct rb_raft *raft, const struct rb_raft_event *event,
                         struct rb_raft_effects *effects)
{
    struct step step = { raft, event, effects, event->now_ns };
    rb_assert(effects->message_max > 2 * raft->members_max);
    begin_effects(effects);
    check_raft(raft);
    enum rb_err err = dispatch(&step);
    effects->write = effects->install || effects->cut || effects->save || effects->entry_count > 0;
    rb_assert_slow(err == RB_OK ||
                   (!effects->write && !effects->role_changed && effects->message_count == 0));
    effects->term = raft->term;
    effects->vote = raft->vote;
    effects->mark =
        (struct rb_raft_mark){ raft->cuts, raft->last, raft->term, raft->vote.node != 0 };
    effects->commit_index = raft->commit;
    effects->role = raft->role;
    effects->leader = raft->leader;
    effects->timer_ns = raft->quiet ? RB_RAFT_NO_TIMER : raft->timer_ns;
    check_raft(raft);
    return err;
}
