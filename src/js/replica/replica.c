/* replica.c - a member's turn: what became durable -> new commands -> raft -> the log -> committed
 * commands applied -> the owner is told.
 *
 * 1. The effects of a step are carried out before the next one. Memory that they may need is there
 *    before (may_step): raft cannot take back what it decided.
 * 2. A command is applied when it is committed and durable here. So a checkpoint never has more than
 *    the log, and a leader's slow disk delays its own group only until the lead is given away.
 * 3. Hooks and done() run outside of steps. They may propose, and may stop the group. */
#include "js/replica/replica.h"

#include "js/replica/replica_inside.h"

#define TURNS_MAX 64u    /* of raft, per turn */
#define BATCHES_MAX 16u  /* proposals of RB_JS_MESSAGE_ENTRIES_MAX commands per turn */
#define BEHIND_MAX 4096u /* entries that the log has not taken: then no more are accepted */

static const struct rb_raft_id nobody;

/* ---------------------------------------------------------------- steps */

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
    return resize(r, rb_raft_bytes(RB_JS_MEMBERS_MAX));
}

void rb_js_replica_shrink(struct rb_js_replica *r)
{
    (void)resize(r, rb_raft_bytes_used(r->raft));
}

/* Invariant 1. */
static bool may_step(struct rb_js_replica *r, uint32_t entry_count)
{
    struct rb_js_peers *p = r->peers;
    if (p->spare == NULL) {
        p->spare = group_new_entry(r->group, 0, RB_JS_OWN_BODY_MAX, 0);
    }
    bool may = p->spare != NULL && rb_js_tail_reserve(r, entry_count + 1) == RB_OK;
    r->short_of_memory = r->short_of_memory || !may;
    return may;
}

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

/* `made`: the entries of the event, one for each of event->entries; those that are taken become
 * NULL. */
static void update_tail(struct rb_js_replica *r, const struct rb_raft_effects *effects,
                        const struct rb_raft_entry *event_entries, struct rb_js_entry **made)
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
        struct rb_js_entry **own = &made[entry - event_entries];
        rb_js_tail_add(r, *own, entry->term);
        *own = NULL;
    }
    tail->mark = effects->mark;
    r->peers->sums_due = r->peers->sums_due || members; /* each member has a part in them */
}

static void set_role(struct rb_js_replica *r, const struct rb_raft_effects *effects)
{
    if (effects->role == RB_RAFT_LEADER && effects->entries == &effects->own_entry) {
        r->own_index = effects->first_index;
    }
    r->role = effects->role;
    r->leader = effects->leader;
    r->leads = r->leads && r->role == RB_RAFT_LEADER;
    r->peers->sums_due = true;
}

/* The state must have all that was committed when the majority answered. */
static void confirm_reads(struct rb_js_replica *r, const struct rb_raft_effects *effects)
{
    for (struct rb_list *at = r->reads.next; at != &r->reads; at = at->next) {
        struct rb_js_read *read = RB_CONTAINER(at, struct rb_js_read, link);
        if (read->index == UINT64_MAX && read->ticket <= effects->read_confirmed) {
            read->index = effects->commit_index;
        }
    }
}

static enum rb_err step(struct rb_js_replica *r, struct rb_raft_event event,
                        struct rb_js_entry **made)
{
    struct rb_raft_effects *effects = &r->peers->effects;
    const struct rb_raft_entry *entries =
        event.kind == RB_RAFT_MESSAGE ? event.message->entries : event.entries;
    if (rb_raft_may_grow(&event) && !rb_js_replica_grow(r)) {
        return RB_ERR_MEMORY;
    }
    event.now_ns = r->peers->now_ns;
    event.passive = r->passive || (r->hole != 0 && event.now_ns < r->yield_ns);
    event.random = (uint32_t)rb_env_random(r->peers->options.env);
    enum rb_err err = rb_raft_step(r->raft, &event, effects);
    if (err != RB_OK) {
        return err;
    }
    r->term = r->group->term = effects->term;
    r->vote = effects->vote;
    r->commit = effects->commit_index;
    r->timer_ns = effects->timer_ns;
    if (effects->write) {
        update_tail(r, effects, entries, made);
    }
    if (effects->role_changed) {
        set_role(r, effects);
    }
    /* A passive learner is silent: its owner may yet remove it, so it must not be promoted. */
    bool silent = r->passive && !rb_raft_status(r->raft).voter;
    for (uint32_t i = 0; i < effects->message_count && !silent; i++) {
        rb_js_peers_send(r->peers, r, &effects->messages[i]);
    }
    if (effects->snapshot_wanted) {
        r->wants_snapshot = true;
        r->snapshot_index = effects->snapshot_index;
    }
    if (effects->returned.node != 0) {
        r->returned = effects->returned;
    }
    if (effects->read_confirmed > 0) {
        confirm_reads(r, effects);
    }
    return RB_OK;
}

bool rb_js_replica_may_step(struct rb_js_replica *r)
{
    return may_step(r, 0) && rb_js_replica_grow(r);
}

enum rb_err rb_js_replica_step(struct rb_js_replica *r, struct rb_raft_event event)
{
    return may_step(r, 0) ? step(r, event, NULL) : RB_ERR_MEMORY;
}

/* ---------------------------------------------------------------- messages */

/* NULL: no memory. */
static struct rb_js_entry *copy_entry(struct rb_js_replica *r, uint8_t type, struct rb_slice body)
{
    struct rb_js_entry *entry = group_new_entry(r->group, type, body.len, 0);
    if (entry != NULL && body.len > 0) {
        memcpy(entry->body, body.ptr, body.len);
    }
    return entry;
}

/* Makes entries of those that the log may lack. False: no memory. */
static bool make_entries(struct rb_js_replica *r, const struct rb_js_message *message)
{
    struct rb_js_entry **made = r->peers->made;
    const struct rb_raft_message *raft = &message->raft;
    uint32_t known = 0;
    for (uint64_t index = raft->index + 1;
         known < raft->entry_count && index <= r->group->last &&
         (index <= r->commit || rb_js_tail_log.term(r, index) == message->entries[known].term);
         index++) {
        made[known++] = NULL;
    }
    for (uint32_t i = known; i < raft->entry_count; i++) {
        made[i] = copy_entry(r, message->types[i], message->entries[i].body);
        if (made[i] == NULL) {
            while (i > known) {
                rb_js_group_release(r->group, made[--i], 0);
            }
            return false;
        }
    }
    return true;
}

/* Without its state a member must not be promoted, let alone lead. So it answers nobody, and only
 * learns who has a snapshot. */
static void ask_for_state(struct rb_js_replica *r, const struct rb_raft_message *message)
{
    if (message->kind == RB_RAFT_HEARTBEAT || message->kind == RB_RAFT_APPEND) {
        r->leader = message->from;
        r->wants_snapshot = true;
        r->snapshot_index = rb_js_tail_base(r);
        group_want_turn(r->group);
    }
}

void rb_js_replica_receive(struct rb_js_replica *r, struct rb_js_message *message)
{
    const struct rb_raft_message *raft = &message->raft;
    if (replica_runs(r) && r->lacks_state) {
        ask_for_state(r, raft);
        return;
    }
    if (!replica_runs(r) || !may_step(r, raft->entry_count)) {
        return; /* lost, as on the way */
    }
    if (raft->kind == RB_RAFT_CAMPAIGN_NOW && rb_js_replica_is_damaged(r)) {
        return; /* the leader offers it to another one */
    }
    if (raft->kind == RB_RAFT_CAMPAIGN_NOW && raft->term >= r->term) {
        r->given_ns = r->peers->now_ns;
        r->given_term = raft->term + 1;
    }
    group_want_turn(r->group);
    if (r->leader.node == 0) {
        rb_js_replica_heard(r, raft->from);
    }
    if ((raft->kind == RB_RAFT_APPEND || raft->kind == RB_RAFT_HEARTBEAT) &&
        raft->commit_index > r->told_commit) {
        r->told_commit = raft->commit_index;
    }
    if (raft->entry_count > 0 &&
        (r->group->last - r->tail.given > BEHIND_MAX ||
         (r->group->no_space && r->group->log_busy) || !make_entries(r, message))) {
        return;
    }
    enum rb_err err =
        step(r, (struct rb_raft_event){ .kind = RB_RAFT_MESSAGE, .message = raft }, r->peers->made);
    for (uint32_t i = 0; i < raft->entry_count; i++) {
        if (r->peers->made[i] != NULL) {
            rb_js_group_release(r->group, r->peers->made[i], 0);
        }
    }
    if (err == RB_ERR_CORRUPT) {
        rb_js_peers_complain(r->peers, "group %llu has less than it once confirmed",
                             (unsigned long long)r->number);
        r->renews = true;
    } else if (err != RB_OK && err != RB_ERR_MEMORY) {
        rb_js_peers_complain(r->peers, "group %llu got a message that no member sends",
                             (unsigned long long)r->number);
    }
}

/* ---------------------------------------------------------------- new commands */

/* Whether a majority of the voters has space for what makes a stream larger: a purge behind an entry
 * that nobody can store would never be committed. */
static bool majority_has_space(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint32_t voters = 0;
    uint32_t full = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        bool self = member.member.id.node == r->self.node;
        const struct rb_js_remote *remote =
            self ? NULL : rb_js_peers_remote(r->peers, r->home_key, member.member.id.node);
        voters += member.member.voter;
        full += member.member.voter && (self ? r->peers->full : remote != NULL && remote->full);
    }
    return voters - full > voters / 2;
}

bool rb_js_replica_has_old_member(const struct rb_js_group *group)
{
    const struct rb_js_replica *r = group->replica;
    struct rb_raft_progress member;
    for (uint32_t i = 0; r != NULL && replica_runs(r) && rb_raft_progress(r->raft, i, &member);
         i++) {
        const struct rb_js_remote *remote =
            rb_js_peers_remote(r->peers, r->home_key, member.member.id.node);
        if (remote != NULL && remote->lacks_parts) {
            return true;
        }
    }
    return false;
}

static enum rb_err refuse(struct rb_js_group *group, uint8_t type, size_t bytes)
{
    struct rb_js_replica *r = group->replica;
    if (!r->leads) {
        return RB_ERR_LEADER;
    }
    if (bytes > r->peers->body_max) {
        return RB_ERR_LIMIT;
    }
    if (type == RB_COMMAND_BATCH_PART && rb_js_replica_has_old_member(r->group)) {
        rb_js_peers_complain(r->peers,
                             "group %llu takes no atomic batch above max_payload until all its "
                             "servers are newer than 0.2.0",
                             (unsigned long long)r->number);
        return RB_ERR_LIMIT;
    }
    if (group_grows(type) && r->peers->some_full && !majority_has_space(r)) {
        rb_js_peers_complain(r->peers,
                             "group %llu takes no messages: the disks of a majority are full",
                             (unsigned long long)r->number);
        return RB_ERR_SPACE;
    }
    return group_grows(type) && r->group->no_space ? RB_ERR_SPACE : RB_OK;
}

/* The commands that go to raft together; they stay in the queue until raft has taken them. */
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

void rb_js_replica_propose(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    for (uint32_t i = 0; i < BATCHES_MAX && r->leads && group->unsent != NULL; i++) {
        uint32_t count = r->tail.given < group->last ? 0 : collect(r);
        if (count == 0 || !may_step(r, count)) {
            r->queue_waits = true;
            group_want_turn(group);
            return;
        }
        struct rb_raft_event event = { .kind = RB_RAFT_PROPOSE,
                                       .entries = r->peers->proposed,
                                       .entry_count = count };
        if (step(r, event, r->peers->made) != RB_OK) {
            return; /* a transfer is under way: raft's timer ends it */
        }
        while (count-- > 0) {
            (void)group_dequeue(group);
        }
        (void)rb_js_tail_write(r);
    }
}

/* ---------------------------------------------------------------- commands applied */

/* An entry that was read back, as one that can be suspended. NULL: no memory, or not known. */
static struct rb_js_entry *copy_item(struct rb_js_replica *r, const struct rb_js_item *item)
{
    struct rb_command command;
    if (rb_command_decode(item->type, item->body, &command) != RB_OK) {
        rb_js_replica_fail(r, "an entry of its log is not known to this version");
        return NULL;
    }
    struct rb_js_entry *entry = copy_entry(r, item->type, item->body);
    r->short_of_memory = r->short_of_memory || entry == NULL;
    return entry;
}

static bool apply_other(struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    struct rb_js_item item;
    uint64_t index = group->applied + 1;
    enum rb_err err = rb_js_tail_item(r, index, &item);
    if (err == RB_ERR_CORRUPT) {
        r->hole = index;
        r->renews = r->renews || rb_js_replica_alone(group);
    }
    if (err != RB_OK) {
        return false;
    }
    if (item.type >= RB_JS_ENTRY_TERM) {
        group->applied = index;
        return true;
    }
    struct rb_js_entry *entry = item.entry != NULL ? item.entry : copy_item(r, &item);
    if (entry != NULL) {
        entry->index = index;
        rb_js_group_apply(group, entry);
    }
    return entry != NULL;
}

/* Invariant 2. */
static void apply_committed(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    uint64_t durable = rb_raft_status(r->raft).durable_index;
    uint64_t committed = r->commit < durable ? r->commit : durable;
    if (committed > group->committed) {
        rb_js_tail_measure(r, committed);
        group->committed = committed;
    }
    (void)rb_js_group_apply_committed(group, RB_JS_APPLY_MAX);
}

/* ---------------------------------------------------------------- the owner is told */

static void end_commands(struct rb_js_replica *r, struct rb_list *list, enum rb_err err)
{
    while (!rb_list_empty(list)) {
        rb_js_group_end_entry(r->group, group_entry_of(list->next), err, NULL);
    }
}

/* Reads whose state is there, or all of them with an error. */
static void end_reads(struct rb_js_replica *r, enum rb_err err)
{
    struct rb_list ended;
    rb_list_init(&ended);
    for (struct rb_list *at = r->reads.next, *next; at != &r->reads; at = next) {
        next = at->next;
        if (err != RB_OK || RB_CONTAINER(at, struct rb_js_read, link)->index <= r->group->applied) {
            rb_list_remove(at);
            rb_list_append(&ended, at);
        }
    }
    for (struct rb_list *link; (link = rb_list_pop(&ended)) != NULL;) {
        struct rb_js_read *read = RB_CONTAINER(link, struct rb_js_read, link);
        read->done(read, err);
    }
}

static void tell_owner(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    end_commands(r, &r->removed, RB_ERR_LEADER);
    end_commands(r, &r->covered, RB_ERR_TIMEOUT);
    if (r->told && !r->leads) {
        r->told = false;
        rb_js_group_fail_unsent(group, RB_ERR_LEADER);
        end_reads(r, RB_ERR_LEADER);
        r->hooks.lead(group->options.owner, false);
    }
    bool damaged = rb_js_replica_is_damaged(r);
    if (!rb_js_group_stopped(group) && !r->leads && r->role == RB_RAFT_LEADER && !r->renews &&
        !damaged && group->applied >= r->own_index) {
        r->leads = r->told = true;
        r->hooks.lead(group->options.owner, true);
    }
    end_reads(r, RB_OK);
    /* An entry that is not committed may yet be replaced. */
    bool stands = r->hole == group->applied + 1 && r->hole <= r->commit;
    if (damaged && (r->damaged || stands) && !r->wants_snapshot) {
        r->wants_snapshot = true;
        r->snapshot_index = group->applied;
    }
    if (!rb_js_group_stopped(group) && r->wants_snapshot && r->leader.node != 0 &&
        r->leader.node != r->self.node && r->peers->now_ns >= r->ask_ns) {
        r->wants_snapshot = false;
        r->ask_ns = r->peers->now_ns + r->peers->options.election_ns;
        r->hooks.want_snapshot(group->options.owner, r->leader, r->snapshot_index);
    }
}

/* ---------------------------------------------------------------- members */

static bool has_enough(const struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        count += member.member.voter;
    }
    return r->voters_max != 0 && count >= r->voters_max;
}

/* The group goes quiet without a learner that does not answer. Nothing else would wake it for one whose
 * server is there, and whose last answer was lost. */
static void wake_for(struct rb_js_replica *r, const struct rb_raft_progress *learner)
{
    const struct rb_js_remote *remote =
        rb_js_peers_remote(r->peers, r->home_key, learner->member.id.node);
    if (learner->match_index < r->group->last && remote != NULL && !remote->silent) {
        (void)!rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_WAKE });
    }
}

/* Learners become voters as soon as raft allows it. A replica that lost something comes back as one. */
static void tend_members(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    if (r->role != RB_RAFT_LEADER) {
        r->returned = nobody; /* by this member's next lead it may be a voter */
    }
    if (!r->leads || r->group->unsent != NULL) {
        return; /* commands in the queue know their indexes already */
    }
    if (r->returned.node != 0) {
        struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = { r->returned, false } };
        r->learner_count +=
            rb_js_replica_step(r, event) == RB_OK; /* else its next answer names it */
        r->returned = nobody;
    }
    if (r->peers->now_ns < r->change_ns) {
        return;
    }
    r->change_ns = r->peers->now_ns + r->peers->options.election_ns;
    r->learner_count = 0;
    for (uint32_t i = 0; !has_enough(r) && rb_raft_progress(r->raft, i, &member); i++) {
        if (!member.member.voter) {
            r->learner_count++;
            member.member.voter = true;
            struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = member.member };
            if (rb_js_replica_step(r, event) == RB_OK) {
                return;
            }
            wake_for(r, &member);
        }
    }
}

/* ---------------------------------------------------------------- the turn */

static void step_raft(struct rb_js_replica *r)
{
    struct rb_raft_mark mark;
    if (!may_step(r, 0)) {
        return;
    }
    if (rb_js_tail_durable(r, &mark)) {
        (void)!step(r, (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = mark }, NULL);
    }
    rb_js_replica_propose(r);
    tend_members(r);
    for (uint32_t i = 0; i < TURNS_MAX; i++) {
        if (rb_js_replica_step(r, (struct rb_raft_event){ .kind = RB_RAFT_TURN }) != RB_OK ||
            !r->peers->effects.more) {
            return;
        }
    }
    group_want_turn(r->group);
}

static void arm(struct rb_js_replica *r)
{
    struct rb_js_peers *p = r->peers;
    uint64_t due = r->timer_ns;
    if (r->role == RB_RAFT_LEADER && due != RB_RAFT_NO_TIMER) {
        uint64_t grid_ns = p->options.heartbeat_ns / 4; /* so that heartbeats share frames */
        due += grid_ns - due % grid_ns;
    }
    if (r->leads && r->learner_count > 0 && r->change_ns < due) {
        due = r->change_ns;
    }
    if (r->heir != 0 && r->heir_ns < due) {
        due = r->heir_ns;
    }
    if (rb_js_replica_is_damaged(r) && p->now_ns + p->options.election_ns < due) {
        due = p->now_ns + p->options.election_ns;
    }
    if (r->short_of_memory && p->now_ns + RB_JS_GROUP_RETRY_NS < due) {
        due = p->now_ns + RB_JS_GROUP_RETRY_NS;
    }
    r->short_of_memory = false;
    if (due == RB_RAFT_NO_TIMER) {
        rb_wheel_disarm(&p->wheel, &r->timer);
        rb_js_replica_shrink(r);
    } else {
        rb_wheel_arm(&p->wheel, &r->timer, due);
    }
}

static bool turn(struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    r->fetched = false;
    if (r->phase != RB_JS_REPLICA_RUN && !rb_js_replica_opens(r)) {
        return true;
    }
    if (r->renews) {
        rb_js_replica_renew(r);
        tell_owner(r);
        return true;
    }
    r->queue_waits = false;
    rb_js_replica_pass_on(r);
    step_raft(r);
    if (rb_js_tail_write(r) == RB_ERR_INVALID) {
        rb_js_replica_fail(r, "an entry is longer than this server's log takes");
        return true;
    }
    r->group->log_busy = r->group->log_busy || r->queue_waits;
    if (rb_js_replica_is_damaged(r)) {
        rb_js_replica_give_way(r);
    }
    apply_committed(r);
    if (!rb_js_group_stopped(r->group)) {
        tell_owner(r);
    }
    if (!rb_js_group_stopped(r->group)) {
        rb_js_replica_watch(r);
        rb_js_tail_trim(r);
        arm(r);
    }
    return true;
}

/* ---------------------------------------------------------------- the end */

/* Raft gets no further event. A command inside apply() is committed, so what this replica makes of it now
 * must not be its answer. After a power loss nobody is there to hear of the lead. */
static void stopped(struct rb_js_group *group, enum rb_err err, bool power_lost)
{
    struct rb_js_replica *r = group->replica;
    bool told = r->told && !power_lost;
    r->leads = r->told = false;
    r->role = RB_RAFT_FOLLOWER;
    r->peers->sums_due = true;
    rb_wheel_disarm(&r->peers->wheel, &r->timer);
    if (group->current != NULL) {
        group_tell(group->current, err, NULL);
    }
    end_commands(r, &r->removed, err);
    end_commands(r, &r->covered, err);
    end_reads(r, err);
    if (told) {
        r->hooks.lead(group->options.owner, false);
    }
}

void rb_js_replica_fail(struct rb_js_replica *r, const char *why)
{
    if (!rb_js_group_stopped(r->group)) {
        rb_js_group_stop(r->group, RB_ERR_CORRUPT);
        r->hooks.failed(r->group->options.owner, why);
    }
}

static void deinit(struct rb_js_group *group)
{
    struct rb_js_replica *r = group->replica;
    struct rb_js_peers *p = r->peers;
    rb_wheel_disarm(&p->wheel, &r->timer);
    rb_js_fetch_forget(r);
    rb_js_peers_forget(p, r);
    rb_list_remove(&r->fetch_link);
    bool found = rb_map_remove(&p->groups, rb_js_frame_mark(r->number, 0), r);
    rb_assert(found);
    rb_js_tail_free(r);
    rb_js_opening_free(r);
    p->sums_due = true;
    group->replica = NULL;
    group->engine = &rb_js_local_engine;
    rb_free(p->options.budget, r->raft, r->raft_bytes);
    rb_free(p->options.budget, r, sizeof(*r));
}

static void check_replica(const struct rb_js_group *group)
{
    const struct rb_js_tail *tail = &group->replica->tail;
    rb_assert(tail->first <= tail->given + 1 && tail->given <= group->last);
}

const struct rb_js_engine rb_js_replica_engine = {
    .refuse = refuse,
    .turn = turn,
    .apply_other = apply_other,
    .oldest_other = rb_js_replica_oldest,
    .stopped = stopped,
    .deinit = deinit,
    .check = check_replica,
    .status = rb_js_replica_get_status,
    .member = rb_js_replica_get_member,
    .read = rb_js_replica_confirm_read,
    .trim = rb_js_replica_trim_limit,
};
