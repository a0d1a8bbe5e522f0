/* follow.c - entries, heartbeats and snapshots from the leader.
 *
 * 1. `matched`: the log agrees with that of the term's leader up to there. It only grows in a term,
 *    and begins with what is committed, which each later leader has.
 * 2. A confirmation is the smaller of matched and durable, and leaves when the term is durable,
 *    too: a member that forgot the term could let an earlier leader cut what it had confirmed.
 * Source: Ongaro's thesis, 3.5, 3.8 and 5. */
#include "raft/raft_inside.h"

#include "base/number.h"

#define HINT_STEPS_MAX 256

/* Up to here the log is that of each leader, and terms need no comparison. */
static uint64_t settled(const struct rb_raft *raft)
{
    return rb_max(raft->commit, raft->log->first(raft->log_ctx) - 1);
}

static uint64_t confirmed(const struct rb_raft *raft)
{
    return raft->term_durable ? rb_min(raft->durable, raft->matched) : 0;
}

/* Where the leader should try next: not inside a later term than that of its own entry. */
static void refuse(struct step *step, const struct rb_raft_message *message)
{
    const struct rb_raft *raft = step->raft;
    uint64_t hint = rb_min(message->index - 1, raft->last);
    for (uint32_t i = 0;
         i < HINT_STEPS_MAX && hint > settled(raft) && raft_term_at(raft, hint) > message->log_term;
         i++) {
        hint--;
    }
    struct rb_raft_message *answer = rb_raft_send(step, RB_RAFT_APPEND_ANSWER, message->from);
    answer->round = message->index;
    answer->index = rb_max(hint, settled(raft));
    answer->log_term = raft_term_at(raft, answer->index);
}

static void cut_log(struct step *step, uint64_t first)
{
    struct rb_raft *raft = step->raft;
    raft->cuts++;
    raft->durable = rb_min(raft->durable, first - 1);
    raft->last_term = raft_term_at(raft, first - 1);
    raft->last = first - 1;
    if (raft->members_index >= first) {
        rb_raft_members_undo(raft, step->now_ns);
    }
    step->effects->cut = true;
}

/* True if the log has the entry before those of the message. */
static bool continues_log(const struct rb_raft *raft, const struct rb_raft_message *message)
{
    return message->index <= settled(raft) ||
           (message->index <= raft->last &&
            raft_term_at(raft, message->index) == message->log_term);
}

/* Returns how many of the message's first entries the log has already. */
static uint32_t count_present(const struct rb_raft *raft, const struct rb_raft_message *message)
{
    const uint64_t done = settled(raft);
    uint32_t count =
        done > message->index ? (uint32_t)rb_min(done - message->index, message->entry_count) : 0;
    while (count < message->entry_count && message->index + count < raft->last &&
           raft_term_at(raft, message->index + 1 + count) == message->entries[count].term) {
        count++;
    }
    return count;
}

bool rb_raft_contradicts_log(const struct rb_raft *raft, const struct rb_raft_message *message)
{
    if (message->kind == RB_RAFT_HEARTBEAT) { /* it names only what this member has confirmed */
        return message->commit_index > raft->last;
    }
    if (message->kind != RB_RAFT_APPEND || !continues_log(raft, message)) {
        return false;
    }
    const uint32_t present = count_present(raft, message);
    const uint64_t matched = message->term == raft->term ? raft->matched : 0;
    return present < message->entry_count &&
           message->index + present < rb_min(raft->last, rb_max(matched, raft->known_commit));
}

/* Skips what is there, removes what disagrees, appends the rest. */
static void take_entries(struct step *step, const struct rb_raft_message *message)
{
    const uint32_t present = count_present(step->raft, message);
    if (present == message->entry_count) {
        return;
    }
    if (message->index + present < step->raft->last) {
        cut_log(step, message->index + 1 + present);
    }
    rb_raft_append(step, message->entries + present, message->entry_count - present);
}

void rb_raft_on_append(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    uint64_t end = message->index + message->entry_count;
    if (!continues_log(raft, message)) {
        refuse(step, message);
        return;
    }
    take_entries(step, message);
    raft->matched = rb_max(raft->matched, end);
    raft->known_commit = rb_max(raft->known_commit, rb_min(message->commit_index, end));
    rb_raft_commit_to(step, rb_min(raft->known_commit, raft->durable));
    raft->owes_answer = raft->owes_answer || end <= raft->durable;
}

void rb_raft_on_heartbeat(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    /* The leader has just heard this member confirm its last entry, and asks nothing. */
    const bool only_commits = message->commit_index > raft->known_commit &&
                              message->commit_index == message->index && message->round == 0 &&
                              !message->quiet;
    raft->known_commit = rb_max(raft->known_commit, message->commit_index);
    rb_raft_commit_to(step, rb_min(raft->known_commit, raft->durable));
    raft->quiet = message->quiet && raft->term_durable && raft->commit == raft->last &&
                  raft->last == message->index && raft->matched == raft->last;
    if (only_commits) {
        return;
    }
    struct rb_raft_message *answer = rb_raft_send(step, RB_RAFT_HEARTBEAT_ANSWER, message->from);
    answer->index = confirmed(raft);
    answer->received_index = raft->matched;
    answer->round = message->round;
    answer->quiet = raft->quiet;
}

void rb_raft_on_snapshot(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    if (message->index > settled(raft)) {
        step->effects->snapshot_wanted = true;
        step->effects->snapshot_index = message->index;
    } else {
        raft->owes_answer = true;
    }
}

enum rb_err rb_raft_snapshot_ready(struct step *step)
{
    struct rb_raft *raft = step->raft;
    const struct rb_raft_event *event = step->event;
    if (event->index <= settled(raft)) {
        return RB_OK; /* entries were faster */
    }
    if (event->index <= raft->last && raft_term_at(raft, event->index) == event->term) {
        raft->matched = rb_max(raft->matched, event->index);
        raft->known_commit = rb_max(raft->known_commit, event->index);
        rb_raft_commit_to(step, rb_min(raft->known_commit, raft->durable));
        return RB_OK;
    }
    rb_assert(raft->role != RB_RAFT_LEADER); /* it has all that is committed */
    raft->cuts++;
    raft->durable = rb_min(raft->durable, rb_min(raft->matched, event->index));
    raft->last = event->index;
    raft->last_term = event->term;
    raft->matched = rb_max(raft->matched, event->index);
    raft->known_commit = rb_max(raft->known_commit, event->index);
    rb_raft_members_use(raft, event->members, step->now_ns);
    step->effects->install = true;
    step->effects->install_index = event->index;
    step->effects->install_term = event->term;
    return RB_OK;
}

void rb_raft_follow_turn(struct step *step)
{
    struct rb_raft *raft = step->raft;
    uint64_t index = confirmed(raft);
    if (raft->leader.node == 0 || !raft->term_durable ||
        (!raft->owes_answer && index <= raft->answered)) {
        return;
    }
    struct rb_raft_message *answer = rb_raft_send(step, RB_RAFT_APPEND_ANSWER, raft->leader);
    answer->granted = true;
    answer->index = raft->answered = index;
    raft->owes_answer = false;
}

enum rb_err rb_raft_ask_read_index(struct step *step)
{
    const struct rb_raft *raft = step->raft;
    if (raft->role != RB_RAFT_FOLLOWER || raft->leader.node == 0) {
        return RB_ERR_STALE;
    }
    rb_raft_send(step, RB_RAFT_READ_INDEX, raft->leader)->round = step->event->index;
    return RB_OK;
}
