/* elect.c - pre-votes, votes and candidates.
 *
 * 1. A member asks whether it would win before it begins a term, so that one that was cut off does
 *    not unseat a leader.
 * 2. Who has a living leader helps nobody to replace it, unless that leader asked for it
 *    (`transfer`).
 * 3. A quiet member cannot know whether its leader lives: the first question wakes it, a later one
 *    is answered.
 * 4. When the owner wakes a follower, the follower wakes its leader. A quiet leader sends no
 *    heartbeats, so two followers would otherwise time out and replace a healthy leader.
 * 5. A learner that knows no leader asks the voters, since a group goes quiet without it. Only a
 *    leader wakes for that.
 * Source: Ongaro's thesis, 3.4, 3.6, 3.10, 4.2.3 and 9.6. */
#include "raft/raft_inside.h"

static void ask_voters(struct step *step, enum rb_raft_message_kind kind, uint64_t term)
{
    struct rb_raft *raft = step->raft;
    for (uint32_t i = 0; i < raft->count; i++) {
        const struct rb_raft_member *member = &raft->slots[i].member;
        if (member->voter && !rb_raft_same(member->id, raft->self)) {
            struct rb_raft_message *message = rb_raft_send(step, kind, member->id);
            message->term = term;
            message->index = raft->last;
            message->log_term = raft->last_term;
            message->transfer = raft->by_transfer;
        }
    }
}

/* The first vote is one's own. */
static void clear_votes(struct rb_raft *raft)
{
    for (uint32_t i = 0; i < raft->count; i++) {
        raft->slots[i].vote = rb_raft_same(raft->slots[i].member.id, raft->self);
    }
}

static bool has_majority(const struct rb_raft *raft)
{
    uint32_t votes = 0;
    for (uint32_t i = 0; i < raft->count; i++) {
        votes += raft->slots[i].member.voter && raft->slots[i].vote;
    }
    return votes >= rb_raft_quorum(raft);
}

/* The requests follow when the vote for oneself is durable (raft.c, invariant 1). */
static void begin_term(struct step *step)
{
    struct rb_raft *raft = step->raft;
    rb_raft_term_set(step, raft->term + 1);
    raft->vote = raft->self;
    rb_raft_role_set(step, RB_RAFT_CANDIDATE, nobody);
    rb_raft_wait_election(step);
}

void rb_raft_campaign(struct step *step, bool transfer)
{
    struct rb_raft *raft = step->raft;
    rb_raft_wait_election(step);
    if (!rb_raft_is_voter(raft, raft->self)) {
        if (raft->leader.node == 0 && raft->term > 0 && !step->event->passive &&
            rb_raft_slot(raft, raft->self) != NULL) {
            ask_voters(step, RB_RAFT_PRE_VOTE, raft->term); /* invariant 5; nobody grants it */
        }
        return;
    }
    if (step->event->passive) {
        rb_raft_role_set(step, RB_RAFT_FOLLOWER, nobody);
        return;
    }
    raft->by_transfer = transfer;
    if (transfer || rb_raft_quorum(raft) == 1) {
        begin_term(step);
        return;
    }
    rb_raft_role_set(step, RB_RAFT_PRE_CANDIDATE, nobody);
    clear_votes(raft);
    ask_voters(step, RB_RAFT_PRE_VOTE, raft->term + 1);
}

void rb_raft_canvass(struct step *step)
{
    const struct rb_raft *const raft = step->raft;
    if (raft->role == RB_RAFT_CANDIDATE) {
        rb_raft_wait_election(step);
        if (raft->vote_durable) {
            ask_voters(step, RB_RAFT_VOTE, raft->term);
        }
    } else if (raft->role != RB_RAFT_LEADER) {
        rb_raft_campaign(step, false);
    }
}

/* Invariant 4. A pre-vote for the present term wakes the leader, and nobody grants it. */
void rb_raft_ask_leader(struct step *step)
{
    struct rb_raft *raft = step->raft;
    if (raft->quiet && raft->role == RB_RAFT_FOLLOWER && rb_raft_is_voter(raft, raft->self)) {
        (void)rb_raft_send(step, RB_RAFT_PRE_VOTE, raft->leader);
    }
}

void rb_raft_vote_durable(struct step *step)
{
    struct rb_raft *raft = step->raft;
    if (raft->role == RB_RAFT_CANDIDATE && rb_raft_same(raft->vote, raft->self)) {
        clear_votes(raft);
        if (has_majority(raft)) {
            rb_raft_lead(step);
        } else {
            ask_voters(step, RB_RAFT_VOTE, raft->term);
        }
    } else if (raft->owes_vote) {
        rb_raft_send(step, RB_RAFT_VOTE_ANSWER, raft->vote)->granted = true;
    }
    raft->owes_vote = false;
}

/* ---------------------------------------------------------------- requests */

static bool has_leader(const struct step *step)
{
    const struct rb_raft *raft = step->raft;
    return raft->role == RB_RAFT_LEADER ||
           (raft->leader.node != 0 && step->now_ns < raft->heard_ns + raft->election_ns);
}

static bool is_complete(const struct rb_raft *raft, const struct rb_raft_message *message)
{
    return message->log_term > raft->last_term ||
           (message->log_term == raft->last_term && message->index >= raft->last);
}

static void on_pre_vote(struct step *step, const struct rb_raft_message *message)
{
    const struct rb_raft *raft = step->raft;
    bool granted = message->term > raft->term && !has_leader(step) && is_complete(raft, message);
    struct rb_raft_message *answer = rb_raft_send(step, RB_RAFT_PRE_VOTE_ANSWER, message->from);
    answer->granted = granted;
    answer->term = granted ? message->term : raft->term;
}

static void on_vote(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    if (message->term > raft->term) {
        if (has_leader(step) && !message->transfer) {
            return;
        }
        rb_raft_follow_term(step, message->term);
    }
    bool granted =
        message->term == raft->term && is_complete(raft, message) &&
        (raft->vote.node == 0 ? raft->leader.node == 0 : rb_raft_same(raft->vote, message->from));
    if (!granted) {
        rb_raft_send(step, RB_RAFT_VOTE_ANSWER, message->from);
        return;
    }
    rb_raft_wait_election(step);
    if (raft->vote_durable) {
        rb_raft_send(step, RB_RAFT_VOTE_ANSWER, message->from)->granted = true;
        return;
    }
    raft->vote = message->from;
    raft->owes_vote = true;
    step->effects->save = true;
}

/* ---------------------------------------------------------------- answers */

static void on_answer(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    bool pre_vote = message->kind == RB_RAFT_PRE_VOTE_ANSWER;
    if (!message->granted) {
        if (message->term > raft->term) {
            rb_raft_follow_term(step, message->term);
        }
        return;
    }
    if (raft->role != (pre_vote ? RB_RAFT_PRE_CANDIDATE : RB_RAFT_CANDIDATE) ||
        message->term != raft->term + pre_vote || (!pre_vote && !raft->vote_durable)) {
        return; /* of an earlier campaign */
    }
    rb_raft_slot(raft, message->from)->vote = true;
    if (!has_majority(raft)) {
        return;
    }
    if (pre_vote) {
        begin_term(step);
    } else {
        rb_raft_lead(step);
    }
}

void rb_raft_on_vote_message(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    if (message->kind == RB_RAFT_PRE_VOTE_ANSWER || message->kind == RB_RAFT_VOTE_ANSWER) {
        on_answer(step, message);
        return;
    }
    if (raft->quiet) {
        /* A sender that was removed has not heard of it: a quiet member has the last list. */
        if (raft->role == RB_RAFT_LEADER ? rb_raft_slot(raft, message->from) == NULL
                                         : !rb_raft_is_voter(raft, message->from)) {
            return;
        }
        raft->heard_ns = step->now_ns;
        rb_raft_wake(step);
    }
    if (message->kind == RB_RAFT_PRE_VOTE) {
        on_pre_vote(step, message);
    } else {
        on_vote(step, message);
    }
}
