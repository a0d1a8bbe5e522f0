/* replica_step.c - one step of raft: the memory for it, the event, and its effects.
 *
 * The effects of a step are carried out before the next one. The memory that they may need is reserved
 * before, since raft cannot take back what it has decided. No step calls the owner or a waiter. */
#include "js/replica/replica_inside.h"

#define BEHIND_MAX 4096u /* entries that the log has not accepted: then further ones are dropped */
/* Commits that follow each other within this time are a burst. */
static constexpr uint64_t BURST_NS = 2'000'000;

/* ---------------------------------------------------------------- memory */

static bool resize(struct rb_js_replica *r, size_t bytes)
{
    if (bytes == r->raft_bytes) {
        return true;
    }
    uint8_t *memory = rb_realloc(r->peers->options.budget, r->raft, r->raft_bytes, bytes);
    if (memory == NULL) {
        return false;
    }
    if (bytes > r->raft_bytes) {
        memset(memory + r->raft_bytes, 0, bytes - r->raft_bytes);
    }
    r->raft = (struct rb_raft *)(void *)memory;
    r->raft_bytes = bytes;
    return true;
}

bool rb_js_replica_grow(struct rb_js_replica *r)
{
    return resize(r, rb_raft_bytes(RB_RAFT_MEMBERS_MAX));
}

void rb_js_replica_shrink(struct rb_js_replica *r)
{
    (void)resize(r, rb_raft_bytes_used(r->raft));
}

bool rb_js_replica_reserve(struct rb_js_replica *r, uint32_t entry_count)
{
    struct rb_js_peers *p = r->peers;
    if (p->spare == NULL) {
        p->spare = group_new_entry(r->group, 0, RB_JS_OWN_BODY_MAX, 0);
    }
    if (p->spare == NULL || rb_js_tail_reserve(r, entry_count + 1) != RB_OK) {
        r->retry_ns = p->now_ns + RB_JS_GROUP_RETRY_NS;
        return false;
    }
    return true;
}

struct rb_js_entry *rb_js_replica_copy(struct rb_js_replica *r, uint8_t type, struct rb_slice body)
{
    struct rb_js_entry *entry = group_new_entry(r->group, type, body.len, 0);
    if (entry != NULL && body.len > 0) {
        memcpy(entry->body, body.ptr, body.len);
    }
    return entry;
}

/* ---------------------------------------------------------------- effects */

static struct rb_js_entry *own_entry(struct rb_js_replica *r, const struct rb_raft_entry *own)
{
    struct rb_js_entry *entry = r->peers->spare;
    r->peers->spare = NULL;
    rb_assert(own->kind != RB_RAFT_ENTRY_DATA && own->body.len <= RB_JS_OWN_BODY_MAX);
    entry->group = r->group;
    entry->type = own->kind == RB_RAFT_ENTRY_TERM ? RB_JS_ENTRY_TERM : RB_JS_ENTRY_MEMBERS;
    entry->body_bytes = (uint32_t)own->body.len;
    if (own->body.len > 0) {
        memcpy(entry->body, own->body.ptr, own->body.len);
    }
    return entry;
}

/* peers->made has an entry for each of `event_entries`; those that join the tail become NULL. */
static void update_tail(struct rb_js_replica *r, const struct rb_raft_effects *effects,
                        const struct rb_raft_entry *event_entries)
{
    struct rb_js_tail *tail = &r->tail;
    if (effects->install) {
        rb_js_tail_install(r, effects->install_index, effects->install_term);
    }
    if (effects->cut) {
        rb_js_tail_cut(r, effects->first_index);
    }
    tail->vote_due = tail->vote_due || effects->save;
    bool members = effects->install || effects->cut;
    rb_assert(effects->entry_count == 0 || effects->first_index == r->group->last + 1);
    for (uint32_t i = 0; i < effects->entry_count; i++) {
        const struct rb_raft_entry *entry = &effects->entries[i];
        members = members || entry->kind == RB_RAFT_ENTRY_MEMBERS;
        if (entry == &effects->own_entry) {
            rb_js_tail_add(r, own_entry(r, entry), entry->term);
            continue;
        }
        struct rb_js_entry **own = &r->peers->made[entry - event_entries];
        rb_js_tail_add(r, *own, entry->term);
        *own = NULL;
    }
    tail->mark = effects->mark;
    r->peers->sums_due = r->peers->sums_due || members; /* each member has a part in them */
}

static void set_role(struct rb_js_replica *r, const struct rb_raft_effects *effects)
{
    if (effects->role != RB_RAFT_LEADER) {
        r->goal = replica_leads(r) ? r->commit : r->goal;
        rb_js_replica_depose(r);
    } else if (effects->entries == &effects->own_entry) {
        r->own_index = effects->first_index;
    }
    if (r->leader.node != 0 && r->leader.node != effects->leader.node) {
        r->former = r->leader.node;
    }
    if (effects->leader.node != 0 && effects->role != RB_RAFT_LEADER) {
        r->former_lost_link = false;
    }
    if (effects->leader.node != 0 && effects->leader.node != r->leader.node) {
        r->found_ns = r->peers->now_ns;
        r->elected_ns = r->vote_term == effects->term ? r->found_ns : r->elected_ns;
        r->vote_term = 0;
    }
    r->role = effects->role;
    r->leader = effects->leader;
    r->peers->sums_due = true;
}

/* The state must have all that was committed when the majority answered. */
static void confirm_reads(struct rb_js_replica *r, const struct rb_raft_effects *effects)
{
    RB_LIST_EACH (struct rb_js_read, read, &r->reads, link) {
        if (read->index == UINT64_MAX && read->ticket <= effects->read_confirmed) {
            read->index = effects->commit_index;
        }
    }
}

static void confirm_follower_read(struct rb_js_replica *r, const struct rb_raft_effects *effects)
{
    RB_LIST_EACH (struct rb_js_read, read, &r->follower_reads, link) {
        if (read->index == UINT64_MAX && read->ticket == effects->read_answered) {
            read->index = effects->read_index;
        }
    }
}

/* In a burst the next entries tell the followers of a commit, which saves each of them a frame and a turn. */
static void note_commit(struct rb_js_replica *r)
{
    const uint64_t now_ns = r->peers->now_ns;
    const bool may_lag = r->hooks.may_lag != nullptr && r->hooks.may_lag(r->group->options.owner);
    r->announce_ns = may_lag && now_ns < r->committed_ns + BURST_NS ? now_ns + BURST_NS : 0;
    r->committed_ns = now_ns;
}

/* When, within `span_ns`, a voter asks for the place of a leader that is gone or silent. Requests wait in the relay, so two at random times would
 * often cross and split the votes. Each voter therefore has a part of the time, in an order that differs by group. */
static uint32_t take_turns(const struct rb_js_replica *r, uint32_t random, uint64_t span_ns)
{
    struct rb_raft_progress member;
    uint64_t count = 0, rank = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        const uint64_t node = member.member.id.node;
        const bool counts = member.member.voter && node != r->leader.node;
        count += counts;
        rank += counts && node < r->self.node;
    }
    if (count == 0) {
        return random;
    }
    const uint64_t part_ns = span_ns / count;
    const uint64_t place = (rank + rb_js_frame_mark(r->number, r->term) % count) % count;
    return (uint32_t)(place * part_ns + random % (part_ns / 2 + 1));
}

enum rb_err rb_js_replica_decide(struct rb_js_replica *r, struct rb_raft_event event)
{
    struct rb_raft_effects *effects = &r->peers->effects;
    bool received = event.kind == RB_RAFT_MESSAGE;
    if (!rb_js_replica_reserve(r, received ? event.message->entry_count : event.entry_count) ||
        (rb_raft_may_grow(&event) && !rb_js_replica_grow(r))) {
        return RB_ERR_MEMORY;
    }
    event.now_ns = r->peers->now_ns;
    event.passive =
        r->lead == RB_JS_LEAD_PASSIVE || (r->damage.hole != 0 && event.now_ns < r->damage.yield_ns);
    event.random = (uint32_t)rb_env_random(r->peers->options.env);
    if (event.kind == RB_RAFT_GONE || event.kind == RB_RAFT_WAKE) {
        const uint64_t election_ns = r->peers->options.election_ns;
        event.random =
            take_turns(r, event.random, election_ns / (event.kind == RB_RAFT_GONE ? 4 : 1));
    } else if (event.kind == RB_RAFT_PROPOSE && event.entry_count == 1 &&
               r->peers->made[0]->type == RB_COMMAND_VERSION) {
        rb_js_replica_hurry(
            r, RB_JS_HASTE_PROMPT); /* also idle streams have it, so it dials no links */
    } else if (event.kind == RB_RAFT_PROPOSE || event.kind == RB_RAFT_READ ||
               event.kind == RB_RAFT_FOLLOWER_READ) {
        rb_js_replica_hurry(r, RB_JS_HASTE_BUSY);
    }
    enum rb_err err = rb_raft_step(r->raft, &event, effects);
    if (err != RB_OK) {
        return err;
    }
    r->former_lost_link |= event.kind == RB_RAFT_GONE;
    if (event.kind == RB_RAFT_TRANSFER) {
        r->offered_to = event.member.id.node;
        r->offered_ns = event.now_ns;
    }
    r->term = r->group->term = effects->term;
    r->vote = effects->vote;
    if (effects->role == RB_RAFT_LEADER && effects->commit_index > r->commit) {
        note_commit(r);
    }
    r->commit = effects->commit_index;
    r->timer_ns = effects->timer_ns;
    if (effects->write) {
        update_tail(r, effects, received ? event.message->entries : event.entries);
    }
    if (effects->role_changed) {
        set_role(r, effects);
    }
    if (effects->snapshot_wanted) {
        r->snapshot_index = effects->snapshot_index;
    }
    if (effects->returned.node != 0) {
        r->returned = effects->returned;
    }
    if (effects->read_confirmed > 0) {
        confirm_reads(r, effects);
    }
    if (effects->read_answered != 0) {
        confirm_follower_read(r, effects);
    }
    return RB_OK;
}

/* A passive learner is silent: its owner may yet remove it, so it must not be promoted. */
void rb_js_replica_send(struct rb_js_replica *r)
{
    const struct rb_raft_effects *effects = &r->peers->effects;
    bool silent = r->lead == RB_JS_LEAD_PASSIVE && !rb_raft_status(r->raft).voter;
    for (uint32_t i = 0; i < effects->message_count && !silent; i++) {
        rb_js_peers_send(r->peers, r, &effects->messages[i]);
    }
}

enum rb_err rb_js_replica_step(struct rb_js_replica *r, struct rb_raft_event event)
{
    rb_js_check_replica(r->group);
    enum rb_err err = rb_js_replica_decide(r, event);
    if (err == RB_OK) {
        rb_js_replica_send(r);
    }
    rb_js_check_replica(r->group);
    return err;
}

/* ---------------------------------------------------------------- messages */

/* Makes entries of those that the log may lack. False: memory was refused for some. */
static bool make_entries(struct rb_js_replica *r, const struct rb_js_message *message)
{
    bool known = true, made = true;
    for (uint32_t i = 0; i < message->raft.entry_count; i++) {
        const struct rb_raft_entry *entry = &message->entries[i];
        uint64_t index = message->raft.index + 1 + i;
        known = known && index <= r->group->last &&
                (index <= r->commit || rb_js_tail_log.term(r, index) == entry->term);
        r->peers->made[i] =
            known || !made ? NULL : rb_js_replica_copy(r, message->types[i], entry->body);
        made = known || r->peers->made[i] != NULL;
    }
    return made;
}

static void step_message(struct rb_js_replica *r, const struct rb_js_message *message)
{
    struct rb_raft_event event = { .kind = RB_RAFT_MESSAGE, .message = &message->raft };
    enum rb_err err = make_entries(r, message) ? rb_js_replica_step(r, event) : RB_ERR_MEMORY;
    for (uint32_t i = 0; i < message->raft.entry_count; i++) {
        if (r->peers->made[i] != NULL) {
            rb_js_group_release(r->group, r->peers->made[i], 0);
        }
    }
    if (err == RB_ERR_CORRUPT) {
        rb_js_peers_complain(r->peers, "group %llu has less than it once confirmed",
                             (unsigned long long)r->number);
        rb_js_replica_lose(r);
    } else if (err != RB_OK && err != RB_ERR_MEMORY) {
        rb_js_peers_complain(r->peers, "group %llu got a message that no member sends",
                             (unsigned long long)r->number);
    }
}

/* A heartbeat's commit index is no more than this replica has confirmed, so it hides how much is missing. The
 * goal is where the leader's log ended at the first one, unless that was cut; or a snapshot's index. */
static void set_goal(struct rb_js_replica *r, const struct rb_raft_message *message)
{
    if (message->term >= r->term &&
        ((message->kind == RB_RAFT_HEARTBEAT && (r->goal == 0 || message->index < r->goal)) ||
         (message->kind == RB_RAFT_SNAPSHOT && r->goal != 0 && message->index > r->goal))) {
        r->goal = message->index;
    }
}

/* RB_GROWTHS: nothing. */
static enum rb_growth growth_of(uint8_t type)
{
    return rb_command_stores(type) || type == RB_COMMAND_RECALL ? RB_GROWTH_MESSAGES
           : type == RB_COMMAND_CONSUMER                        ? RB_GROWTH_CONSUMERS
           : type == RB_COMMAND_DELIVERED || type == RB_COMMAND_DELIVERED_BY_KEY
               ? RB_GROWTH_DELIVERIES
               : RB_GROWTHS;
}

/* A follower without room asks for a snapshot, which comes when the stream has shrunk. */
static void stay_behind(struct rb_js_replica *r)
{
    if (r->snapshot_index == RB_JS_NO_SNAPSHOT) {
        r->snapshot_index = r->group->applied;
    }
}

/* Returns how many of the entries a follower takes. Without room it takes only those that cannot commit without it:
 * the leader admits no further ones then, and a purge may wait behind them. */
static uint32_t count_admitted(struct rb_js_replica *r, const struct rb_js_message *message)
{
    const struct rb_raft_message *const raft = &message->raft;
    enum rb_growth growth = RB_GROWTHS;
    uint32_t first = raft->entry_count;
    uint64_t bytes = 0;
    for (uint32_t i = raft->entry_count; i-- > 0 && raft->index + i >= r->group->last;) {
        const enum rb_growth own = growth_of(message->types[i]);
        growth = own < growth ? own : growth;
        first = own == RB_GROWTHS ? first : i;
        bytes += message->entries[i].body.len;
    }
    if (growth == RB_GROWTHS || r->hooks.admit == NULL || raft->index > r->group->last ||
        r->hooks.admit(r->group->options.owner, growth, raft->entry_count, bytes) == RB_OK) {
        return raft->entry_count;
    }
    if (raft->commit_index <= raft->index + first) {
        return rb_js_replica_majority_has_room(r->group) ? first : raft->entry_count;
    }
    stay_behind(r);
    return first;
}

/* A message that is dropped here counts as lost on the way. */
void rb_js_replica_receive(struct rb_js_replica *r, struct rb_js_message *message)
{
    const struct rb_raft_message *raft = &message->raft;
    struct rb_js_group *group = r->group;
    bool from_leader = raft->kind == RB_RAFT_APPEND || raft->kind == RB_RAFT_HEARTBEAT;
    if (!replica_runs(r)) {
        return;
    }
    if (r->state == RB_JS_REPLICA_STATELESS) {
        if (from_leader) { /* it must not be promoted, so it only learns who has a snapshot */
            r->leader = raft->from;
            r->snapshot_index = rb_js_tail_base(r);
            group_want_turn(group);
        }
        return;
    }
    if (raft->kind == RB_RAFT_CAMPAIGN_NOW && rb_js_replica_is_damaged(r)) {
        return; /* the leader offers the lead to another one */
    }
    if (raft->kind == RB_RAFT_CAMPAIGN_NOW && raft->term >= r->term) {
        r->given_ns = r->peers->now_ns;
        r->given_term = raft->term + 1;
    }
    if (raft->kind == RB_RAFT_VOTE && raft->term >= r->term) {
        *(raft->transfer ? &r->transfer_term : &r->vote_term) = raft->term;
    }
    group_want_turn(group);
    if (r->leader.node == 0) {
        rb_js_replica_heard(r, raft->from);
    }
    if (from_leader && raft->commit_index > r->told_commit) {
        r->told_commit = raft->commit_index;
    }
    set_goal(r, raft);
    const bool is_full = group->no_space && group->log_busy;
    const bool behind = is_full || group->last - r->tail.given > BEHIND_MAX;
    if (is_full && from_leader && raft->commit_index > group->last) {
        stay_behind(r);
    }
    if (raft->entry_count > 0) {
        message->raft.entry_count = behind ? 0 : count_admitted(r, message);
        if (raft->entry_count == 0) {
            return;
        }
    }
    step_message(r, message);
}
