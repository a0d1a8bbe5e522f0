/* lead.c - what a leader does: feed the followers, commit, confirm reads, notice that it is alone.
 *
 *            its log agrees             next entry is trimmed
 *    PROBE ----------------> STREAM --------------------------> SNAPSHOT
 *      ^---- refused, lost ----'                                   |
 *      ^------------------ the snapshot is confirmed --------------'
 *
 * 1. Only an entry of the leader's own term is committed by counting; those before it follow. The
 *    leader counts with what is durable at its own disk, like the others.
 * 2. Reads wait for a committed record of the term, then for one round of heartbeats that a
 *    majority answers. A round begins once a turn and covers all reads before it, also those of followers.
 * 3. A leader that no majority answered for an election's time gives up.
 * 4. The group goes quiet when all voters have confirmed all of it, and that they know: no timer,
 *    no heartbeat.
 * 5. Entries are sent again only after a refusal. Silence proves no loss: heartbeats overtake entries
 *    on a slow link. So an empty message follows those in doubt, and is refused if they are lost.
 * Source: Ongaro's thesis, 3.6.2, 3.10, 6.2, 6.4 and 10.2.1. */
#include "raft/raft_inside.h"

#include "base/number.h"

#define STALLS_MAX 2u

static bool is_self(const struct rb_raft *raft, const struct slot *slot)
{
    return rb_raft_same(slot->member.id, raft->self);
}

static void clear_flights(struct slot *slot)
{
    slot->flight_head = slot->flight_count = slot->flight_bytes = 0;
}

static void probe(struct slot *slot, uint64_t next)
{
    slot->feed = FEED_PROBE;
    slot->next = next;
    slot->retry_ns = slot->probed = 0;
    slot->stalls = 0;
    clear_flights(slot);
}

void rb_raft_slot_begin(struct rb_raft *raft, struct slot *slot, uint64_t now_ns)
{
    slot->match = slot->received = slot->round = slot->quiet_index = slot->told_commit = 0;
    slot->mark_index = slot->mark_ns = slot->gained = slot->read_ticket = 0;
    slot->vote = slot->doubted = false;
    slot->heard_ns = now_ns;
    probe(slot, raft->last + 1);
}

void rb_raft_lead(struct step *step)
{
    struct rb_raft *raft = step->raft;
    rb_raft_role_set(step, RB_RAFT_LEADER, raft->self);
    for (uint32_t i = 0; i < raft->count; i++) {
        rb_raft_slot_begin(raft, &raft->slots[i], step->now_ns);
    }
    raft->own_index = raft->last + 1;
    raft->round = raft->round_confirmed = 0;
    raft->read_waits = false;
    raft->transfer = nobody;
    raft->quorum_ns = step->now_ns + raft->election_ns;
    raft->timer_ns = step->now_ns;
    step->effects->own_entry = (struct rb_raft_entry){ raft->term, RB_RAFT_ENTRY_TERM, { 0 } };
    rb_raft_append(step, &step->effects->own_entry, 1);
}

/* ---------------------------------------------------------------- counting */

/* The highest value that a majority has reached. */
static uint64_t majority_of(const struct rb_raft *raft,
                            uint64_t (*value)(const struct rb_raft *, const struct slot *))
{
    uint64_t sorted[RB_RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < raft->count; i++) {
        if (raft->slots[i].member.voter) {
            uint64_t one = value(raft, &raft->slots[i]);
            uint32_t at = count++;
            for (; at > 0 && sorted[at - 1] < one; at--) {
                sorted[at] = sorted[at - 1];
            }
            sorted[at] = one;
        }
    }
    rb_assert(count > 0); /* the leader is a voter */
    return sorted[count / 2];
}

static uint64_t durable_at(const struct rb_raft *raft, const struct slot *slot)
{
    return is_self(raft, slot) ? raft->durable : slot->match;
}

static uint64_t round_of(const struct rb_raft *raft, const struct slot *slot)
{
    return is_self(raft, slot) ? raft->round : slot->round;
}

static uint64_t heard_at(const struct rb_raft *raft, const struct slot *slot)
{
    return is_self(raft, slot) ? UINT64_MAX / 2 : slot->heard_ns;
}

void rb_raft_lead_count(struct step *step)
{
    struct rb_raft *raft = step->raft;
    uint64_t index = majority_of(raft, durable_at);
    if (index >= raft->own_index) {
        rb_raft_commit_to(step, index);
        raft->known_commit = raft->commit;
    }
    uint64_t round = majority_of(raft, round_of);
    if (round > raft->round_confirmed) {
        raft->round_confirmed = round;
        step->effects->read_confirmed = round;
    }
}

/* ---------------------------------------------------------------- reads */

uint64_t rb_raft_begin_read(struct step *step)
{
    rb_raft_wake(step);
    step->raft->read_waits = true;
    return step->raft->round + 1;
}

/* A repeated request keeps its round: on a slow link no later one might ever be reached. */
void rb_raft_on_read_index(struct step *step, const struct rb_raft_message *message)
{
    struct slot *slot = rb_raft_slot(step->raft, message->from);
    if (step->raft->role == RB_RAFT_LEADER && slot != NULL && slot->read_ticket != message->round) {
        slot->read_ticket = message->round;
        slot->read_round = rb_raft_begin_read(step);
    }
}

static void answer_reads(struct step *step)
{
    struct rb_raft *raft = step->raft;
    for (uint32_t i = 0; i < raft->count; i++) {
        struct slot *slot = &raft->slots[i];
        if (slot->read_ticket != 0 && slot->read_round <= raft->round_confirmed) {
            struct rb_raft_message *answer =
                rb_raft_send(step, RB_RAFT_READ_INDEX_ANSWER, slot->member.id);
            answer->round = slot->read_ticket;
            answer->commit_index = raft->commit;
            slot->read_ticket = 0;
        }
    }
}

/* ---------------------------------------------------------------- answers */

/* Only a stream of entries shows a speed: a snapshot or a probe moves `match` in one step. */
static void measure(const struct step *step, struct slot *slot)
{
    uint64_t periods = (step->now_ns - slot->mark_ns) / step->raft->election_ns;
    if (slot->feed != FEED_STREAM || periods > 0) {
        slot->gained = slot->feed == FEED_STREAM ? (slot->match - slot->mark_index) / periods : 0;
        slot->mark_index = slot->match;
        slot->mark_ns = step->now_ns;
    }
}

static void confirm(const struct step *step, struct slot *slot, uint64_t index, bool of_append)
{
    const struct rb_raft *raft = step->raft;
    slot->match = rb_max(slot->match, index);
    while (slot->flight_count > 0 && slot->flight_last[slot->flight_head] <= slot->match) {
        slot->flight_bytes -= slot->flight_size[slot->flight_head];
        slot->flight_head = (slot->flight_head + 1) % RB_RAFT_IN_FLIGHT_MAX;
        slot->flight_count--;
    }
    measure(step, slot);
    bool fed = slot->match + 1 >= raft->log->first(raft->log_ctx);
    if (slot->feed == FEED_SNAPSHOT ? fed : slot->feed == FEED_PROBE && of_append) {
        slot->feed = FEED_STREAM;
        slot->stalls = slot->probed > slot->match ? STALLS_MAX : 0;
        slot->next = rb_max(slot->match, slot->probed) + 1;
    }
    slot->next = rb_max(slot->next, slot->match + 1);
}

static void on_refusal(struct rb_raft *raft, struct slot *slot,
                       const struct rb_raft_message *message)
{
    if (message->round <= slot->match || slot->feed == FEED_SNAPSHOT ||
        (slot->feed == FEED_PROBE && message->round != slot->next - 1)) {
        return; /* late */
    }
    uint64_t next = rb_min(message->index + 1, message->round);
    probe(slot, rb_max(next, slot->match + 1));
}

/* Entries that were sent and did not arrive between two heartbeats may be lost. */
static void watch_losses(struct slot *slot, uint64_t received)
{
    if (slot->feed != FEED_STREAM || received + 1 >= slot->next || received > slot->received) {
        slot->stalls = 0;
    } else if (slot->stalls < STALLS_MAX) {
        slot->stalls++;
    }
    slot->received = received;
}

enum rb_err rb_raft_on_answer(struct step *step, const struct rb_raft_message *message)
{
    struct rb_raft *raft = step->raft;
    if (raft->role != RB_RAFT_LEADER) {
        return RB_OK;
    }
    struct slot *slot = rb_raft_slot(raft, message->from);
    bool refused = message->kind == RB_RAFT_APPEND_ANSWER && !message->granted;
    if (!refused && (message->index > raft->last || message->round > raft->round)) {
        return RB_ERR_INVALID;
    }
    slot->heard_ns = step->now_ns;
    slot->doubted = false;
    if (refused) {
        on_refusal(raft, slot, message);
        return RB_OK;
    }
    confirm(step, slot, message->index, message->kind == RB_RAFT_APPEND_ANSWER);
    if (message->kind == RB_RAFT_HEARTBEAT_ANSWER) {
        slot->round = rb_max(slot->round, message->round);
        slot->quiet_index = message->quiet ? message->index : 0;
        watch_losses(slot, message->received_index);
    }
    rb_raft_lead_count(step);
    answer_reads(step);
    return RB_OK;
}

/* ---------------------------------------------------------------- sending */

static struct rb_raft_message *send_empty(struct step *step, const struct slot *slot)
{
    const struct rb_raft *raft = step->raft;
    struct rb_raft_message *message = rb_raft_send(step, RB_RAFT_APPEND, slot->member.id);
    message->index = slot->next - 1;
    message->log_term = raft_term_at(raft, slot->next - 1);
    message->commit_index = raft->commit;
    return message;
}

static void send_entries(struct step *step, struct slot *slot)
{
    struct rb_raft *raft = step->raft;
    struct rb_raft_message *message = send_empty(step, slot);
    if (slot->next > raft->last || (slot->feed == FEED_PROBE && slot->probed != 0)) {
        return;
    }
    uint32_t bytes = 0;
    message->entry_count = raft->log->span(raft->log_ctx, slot->next, raft->message_bytes, &bytes);
    rb_assert(message->entry_count > 0);
    if (slot->feed == FEED_STREAM) {
        slot->next += message->entry_count;
        uint32_t at = (slot->flight_head + slot->flight_count++) % RB_RAFT_IN_FLIGHT_MAX;
        slot->flight_last[at] = slot->next - 1;
        slot->flight_size[at] = bytes;
        slot->flight_bytes += bytes;
    } else {
        slot->probed = message->index + message->entry_count;
    }
}

static bool has_room(const struct rb_raft *raft, const struct slot *slot)
{
    return slot->next <= raft->last && slot->flight_count < RB_RAFT_IN_FLIGHT_MAX &&
           slot->flight_bytes < raft->in_flight_bytes;
}

static void feed(struct step *step, struct slot *slot)
{
    struct rb_raft *raft = step->raft;
    uint64_t first = raft->log->first(raft->log_ctx);
    if (slot->next < first && slot->feed != FEED_SNAPSHOT) {
        probe(slot, slot->next);
        slot->feed = FEED_SNAPSHOT;
    }
    switch (slot->feed) {
    case FEED_SNAPSHOT:
        if (step->now_ns >= slot->retry_ns) {
            rb_raft_send(step, RB_RAFT_SNAPSHOT, slot->member.id)->index = first - 1;
            slot->retry_ns = step->now_ns + raft->election_ns;
        }
        break;
    case FEED_PROBE:
        if (step->now_ns >= slot->retry_ns && slot->match < raft->last) {
            send_entries(step, slot);
            slot->retry_ns = step->now_ns + 2 * raft->heartbeat_ns;
        }
        break;
    case FEED_STREAM:
        if (has_room(raft, slot)) {
            send_entries(step, slot);
            step->effects->more = step->effects->more || has_room(raft, slot);
        } else if (slot->stalls == STALLS_MAX) {
            (void)send_empty(step, slot); /* invariant 5 */
            slot->stalls = 0;
        }
        break;
    }
}

/* A learner that is gone keeps nobody awake. */
static bool is_calm(const struct step *step)
{
    const struct rb_raft *raft = step->raft;
    for (uint32_t i = 0; i < raft->count; i++) {
        const struct slot *slot = &raft->slots[i];
        bool gone = !slot->member.voter && slot->heard_ns + raft->election_ns <= step->now_ns;
        if (!is_self(raft, slot) && (slot->match < raft->last || slot->doubted) && !gone) {
            return false;
        }
    }
    return raft->commit == raft->last && raft->durable == raft->last && !raft->read_waits &&
           raft->round == raft->round_confirmed && raft->transfer.node == 0;
}

static void send_heartbeat(struct step *step, struct slot *slot, bool calm, uint64_t round)
{
    const struct rb_raft *raft = step->raft;
    struct rb_raft_message *message = rb_raft_send(step, RB_RAFT_HEARTBEAT, slot->member.id);
    message->index = raft->last;
    message->commit_index = rb_min(raft->commit, slot->match);
    message->round = round;
    message->quiet = calm;
    slot->told_commit = message->commit_index;
}

static void send_heartbeats(struct step *step, bool calm)
{
    struct rb_raft *raft = step->raft;
    for (uint32_t i = 0; i < raft->count; i++) {
        if (!is_self(raft, &raft->slots[i])) {
            send_heartbeat(step, &raft->slots[i], calm, raft->round);
        }
    }
}

/* No entries follow that would tell a member what was committed: its clients need not wait for the next heartbeat. */
static bool lacks_commit(const struct rb_raft *raft, const struct slot *slot)
{
    return slot->match == raft->last && slot->told_commit < raft->commit;
}

/* The member has to answer a heartbeat first. One that is paused would find the message when the
 * transfer is long given up, and depose its leader. */
static void send_transfer(struct step *step)
{
    struct rb_raft *raft = step->raft;
    const struct slot *slot = rb_raft_slot(raft, raft->transfer);
    if (slot == NULL || step->now_ns >= raft->transfer_ns) {
        raft->transfer = nobody; /* it did not take over: go on */
    } else if (slot->match == raft->last && slot->round >= raft->transfer_round &&
               !raft->transfer_told) {
        rb_raft_send(step, RB_RAFT_CAMPAIGN_NOW, slot->member.id);
        raft->transfer_told = true;
    }
}

static bool all_quiet(const struct rb_raft *raft)
{
    for (uint32_t i = 0; i < raft->count; i++) {
        const struct slot *slot = &raft->slots[i];
        if (slot->member.voter && slot->quiet_index < raft->last && !is_self(raft, slot)) {
            return false;
        }
    }
    return true;
}

void rb_raft_lead_turn(struct step *step)
{
    struct rb_raft *raft = step->raft;
    if (raft->quiet) {
        return;
    }
    if (step->now_ns >= raft->quorum_ns) {
        if (majority_of(raft, heard_at) + raft->election_ns <= step->now_ns) {
            rb_raft_role_set(step, RB_RAFT_FOLLOWER, nobody);
            rb_raft_wait_election(step);
            return;
        }
        raft->quorum_ns = step->now_ns + raft->election_ns;
    }
    bool due = step->now_ns >= raft->timer_ns;
    bool read = raft->read_waits && raft->commit >= raft->own_index;
    if (read) {
        raft->round++;
        raft->read_waits = false;
    }
    bool calm = is_calm(step);
    if (due || read) {
        send_heartbeats(step, calm);
        raft->timer_ns = step->now_ns + raft->heartbeat_ns;
        raft->transfer_told = false;
    }
    for (uint32_t i = 0; i < raft->count; i++) {
        struct slot *slot = &raft->slots[i];
        if (!is_self(raft, slot)) {
            feed(step, slot);
            if (lacks_commit(raft, slot) && !step->event->more_soon) {
                send_heartbeat(step, slot, false, 0); /* it needs no answer */
            }
        }
    }
    if (raft->transfer.node != 0) {
        send_transfer(step);
    }
    rb_raft_lead_count(step); /* alone, nobody answers */
    raft->quiet = calm && all_quiet(raft);
}

/* ---------------------------------------------------------------- requests of the owner */

enum rb_err rb_raft_propose(struct step *step)
{
    struct rb_raft *raft = step->raft;
    const struct rb_raft_event *event = step->event;
    if (raft->role != RB_RAFT_LEADER) {
        return RB_ERR_STALE;
    }
    if (raft->transfer.node != 0) {
        return RB_ERR_BUSY;
    }
    for (uint32_t i = 0; i < event->entry_count; i++) {
        rb_assert(event->entries[i].kind == RB_RAFT_ENTRY_DATA);
        event->entries[i].term = raft->term;
    }
    rb_raft_wake(step);
    rb_raft_append(step, event->entries, event->entry_count);
    return RB_OK;
}

enum rb_err rb_raft_transfer(struct step *step)
{
    struct rb_raft *raft = step->raft;
    const struct slot *slot = rb_raft_slot_of_node(raft, step->event->member.id.node);
    if (raft->role != RB_RAFT_LEADER) {
        return RB_ERR_STALE;
    }
    if (slot == NULL || !slot->member.voter) {
        return RB_ERR_MISSING;
    }
    if (raft->transfer.node != 0) {
        return RB_ERR_BUSY;
    }
    if (!is_self(raft, slot)) {
        raft->transfer_round = rb_raft_begin_read(step);
        raft->transfer = slot->member.id;
        raft->transfer_ns = step->now_ns + raft->election_ns;
        raft->transfer_told = false;
    }
    return RB_OK;
}
