/* replica.c - a member's turn: what became durable -> new commands -> raft -> the log -> committed
 * commands applied -> the owner is told.
 *
 * 1. The effects of a step are carried out before the next one. Memory that they may need is there
 *    before (may_step): raft cannot take back what it decided.
 * 2. A command is applied when it is committed and durable here. So a checkpoint never has more than
 *    the log, and a leader's slow disk delays its own group only until the lead is given away.
 * 3. Hooks and done() run outside of steps. They may propose, and may stop the group. */
#include "js/group/replica.h"

#include "js/group/replica_inside.h"

#define APPLY_MAX 1024u  /* commands per turn */
#define TURNS_MAX 64u    /* of raft, per turn */
#define BATCHES_MAX 16u  /* proposals of RB_JS_MESSAGE_ENTRIES_MAX commands per turn */
#define BEHIND_MAX 4096u /* entries that the log has not taken: then no more are accepted */

static const struct rb_raft_id nobody;

/* ---------------------------------------------------------------- steps */

static bool resize(struct rb_js_replica *v, size_t bytes)
{
    if (bytes == v->raft_bytes) {
        return true;
    }
    uint8_t *memory = rb_realloc(v->peers->options.budget, v->raft, v->raft_bytes, bytes);
    if (memory == NULL) {
        return false;
    }
    if (bytes > v->raft_bytes) {
        memset(memory + v->raft_bytes, 0, bytes - v->raft_bytes);
    }
    v->raft = (struct rb_raft *)(void *)memory;
    v->raft_bytes = bytes;
    return true;
}

bool rb_js_replica_grow(struct rb_js_replica *v)
{
    return resize(v, rb_raft_bytes(RB_JS_MEMBERS_MAX));
}

void rb_js_replica_shrink(struct rb_js_replica *v)
{
    (void)resize(v, rb_raft_bytes_used(v->raft));
}

/* Invariant 1. */
static bool may_step(struct rb_js_replica *v, uint32_t entry_count)
{
    struct rb_js_peers *p = v->peers;
    if (p->spare == NULL) {
        p->spare = group_new_entry(v->group, 0, RB_JS_OWN_BODY_MAX, 0);
    }
    bool may = p->spare != NULL && rb_js_tail_reserve(v, entry_count + 1) == RB_OK;
    v->short_of_memory = v->short_of_memory || !may;
    return may;
}

static struct rb_js_entry *own_entry(struct rb_js_replica *v, const struct rb_raft_entry *own)
{
    struct rb_js_entry *entry = v->peers->spare;
    v->peers->spare = NULL;
    rb_assert(own->kind != RB_RAFT_ENTRY_DATA && own->body.len <= RB_JS_OWN_BODY_MAX);
    entry->group = v->group;
    entry->type = own->kind == RB_RAFT_ENTRY_TERM ? RB_JS_ENTRY_TERM : RB_JS_ENTRY_MEMBERS;
    entry->body_bytes = (uint32_t)own->body.len;
    entry->write.in_flight = false;
    rb_list_init(&entry->link);
    if (own->body.len > 0) {
        memcpy(entry->body, own->body.ptr, own->body.len);
    }
    return entry;
}

/* `made`: the entries of the event, one for each of event->entries; those that are taken become
 * NULL. */
static void take_writes(struct rb_js_replica *v, const struct rb_raft_effects *effects,
                        const struct rb_raft_entry *event_entries, struct rb_js_entry **made)
{
    struct rb_js_tail *tail = &v->tail;
    if (effects->install) {
        rb_js_tail_install(v, effects->install_index, effects->install_term);
    }
    if (effects->cut) {
        rb_js_tail_cut(v, effects->first_index);
    }
    tail->vote_due = tail->vote_due || effects->save;
    bool members = effects->install || effects->cut;
    rb_assert(effects->entry_count == 0 || effects->first_index == v->group->last + 1);
    for (uint32_t i = 0; i < effects->entry_count; i++) {
        const struct rb_raft_entry *entry = &effects->entries[i];
        members = members || entry->kind == RB_RAFT_ENTRY_MEMBERS;
        if (entry == &effects->own_entry) {
            rb_js_tail_add(v, own_entry(v, entry), entry->term);
            continue;
        }
        struct rb_js_entry **own = &made[entry - event_entries];
        rb_js_tail_add(v, *own, entry->term);
        *own = NULL;
    }
    tail->mark = effects->mark;
    v->peers->sums_due = v->peers->sums_due || members; /* each member has a part in them */
}

static void take_role(struct rb_js_replica *v, const struct rb_raft_effects *effects)
{
    if (effects->role == RB_RAFT_LEADER && effects->entries == &effects->own_entry) {
        v->own_index = effects->first_index;
    }
    v->role = effects->role;
    v->leader = effects->leader;
    v->leads = v->leads && v->role == RB_RAFT_LEADER;
    v->peers->sums_due = true;
}

/* The state must have all that was committed when the majority answered. */
static void confirm_reads(struct rb_js_replica *v, const struct rb_raft_effects *effects)
{
    for (struct rb_list *at = v->reads.next; at != &v->reads; at = at->next) {
        struct rb_js_read *read = RB_CONTAINER(at, struct rb_js_read, link);
        if (read->index == UINT64_MAX && read->ticket <= effects->read_confirmed) {
            read->index = effects->commit_index;
        }
    }
}

static enum rb_err step(struct rb_js_replica *v, struct rb_raft_event event,
                        struct rb_js_entry **made)
{
    struct rb_raft_effects *effects = &v->peers->effects;
    const struct rb_raft_entry *entries =
        event.kind == RB_RAFT_MESSAGE ? event.message->entries : event.entries;
    if (rb_raft_may_grow(&event) && !rb_js_replica_grow(v)) {
        return RB_ERR_MEMORY;
    }
    event.now_ns = v->peers->now_ns;
    event.passive = v->passive || (v->hole != 0 && event.now_ns < v->yield_ns);
    event.random = (uint32_t)rb_env_random(v->peers->options.env);
    enum rb_err err = rb_raft_step(v->raft, &event, effects);
    if (err != RB_OK) {
        return err;
    }
    v->term = v->group->term = effects->term;
    v->vote = effects->vote;
    v->commit = effects->commit_index;
    v->timer_ns = effects->timer_ns;
    if (effects->write) {
        take_writes(v, effects, entries, made);
    }
    if (effects->role_changed) {
        take_role(v, effects);
    }
    /* A passive learner is silent: its owner may yet remove it, so it must not be promoted. */
    bool silent = v->passive && !rb_raft_status(v->raft).voter;
    for (uint32_t i = 0; i < effects->message_count && !silent; i++) {
        rb_js_peers_send(v->peers, v, &effects->messages[i]);
    }
    if (effects->snapshot_wanted) {
        v->wants_snapshot = true;
        v->snapshot_index = effects->snapshot_index;
    }
    if (effects->returned.node != 0) {
        v->returned = effects->returned;
    }
    if (effects->read_confirmed > 0) {
        confirm_reads(v, effects);
    }
    return RB_OK;
}

bool rb_js_replica_may_step(struct rb_js_replica *v)
{
    return may_step(v, 0) && rb_js_replica_grow(v);
}

enum rb_err rb_js_replica_step(struct rb_js_replica *v, struct rb_raft_event event)
{
    return may_step(v, 0) ? step(v, event, NULL) : RB_ERR_MEMORY;
}

/* ---------------------------------------------------------------- messages */

/* Makes entries of those that the log may lack. False: no memory. */
static bool make_entries(struct rb_js_replica *v, const struct rb_js_message *message)
{
    struct rb_js_entry **made = v->peers->made;
    const struct rb_raft_message *raft = &message->raft;
    uint32_t known = 0;
    for (uint64_t index = raft->index + 1;
         known < raft->entry_count && index <= v->group->last &&
         (index <= v->commit || rb_js_tail_log.term(v, index) == message->entries[known].term);
         index++) {
        made[known++] = NULL;
    }
    for (uint32_t i = known; i < raft->entry_count; i++) {
        struct rb_slice body = message->entries[i].body;
        made[i] = group_new_entry(v->group, message->types[i], body.len, 0);
        if (made[i] == NULL) {
            while (i > known) {
                group_free(v->group, made[--i]);
            }
            return false;
        }
        rb_list_init(&made[i]->link);
        made[i]->write.in_flight = false;
        if (body.len > 0) {
            memcpy(made[i]->body, body.ptr, body.len);
        }
    }
    return true;
}

/* Without its state a member must not be promoted, let alone lead. So it answers nobody, and only
 * learns who has a snapshot. */
static void ask_for_state(struct rb_js_replica *v, const struct rb_raft_message *message)
{
    if (message->kind == RB_RAFT_HEARTBEAT || message->kind == RB_RAFT_APPEND) {
        v->leader = message->from;
        v->wants_snapshot = true;
        v->snapshot_index = rb_js_tail_base(v);
        group_want_turn(v->group);
    }
}

void rb_js_replica_take(struct rb_js_replica *v, struct rb_js_message *message)
{
    const struct rb_raft_message *raft = &message->raft;
    if (replica_run(v) && v->lacks_state) {
        ask_for_state(v, raft);
        return;
    }
    if (!replica_run(v) || !may_step(v, raft->entry_count)) {
        return; /* lost, as on the way */
    }
    if (raft->kind == RB_RAFT_CAMPAIGN_NOW && rb_js_replica_is_hurt(v)) {
        return; /* the leader offers it to another one */
    }
    if (raft->kind == RB_RAFT_CAMPAIGN_NOW && raft->term >= v->term) {
        v->given_ns = v->peers->now_ns;
        v->given_term = raft->term + 1;
    }
    group_want_turn(v->group);
    if (v->leader.node == 0) {
        rb_js_replica_heard(v, raft->from);
    }
    if ((raft->kind == RB_RAFT_APPEND || raft->kind == RB_RAFT_HEARTBEAT) &&
        raft->commit_index > v->told_commit) {
        v->told_commit = raft->commit_index;
    }
    if (raft->entry_count > 0 &&
        (v->group->last - v->tail.given > BEHIND_MAX ||
         (v->group->no_space && v->group->log_busy) || !make_entries(v, message))) {
        return;
    }
    enum rb_err err =
        step(v, (struct rb_raft_event){ .kind = RB_RAFT_MESSAGE, .message = raft }, v->peers->made);
    for (uint32_t i = 0; i < raft->entry_count; i++) {
        if (v->peers->made[i] != NULL) {
            group_free(v->group, v->peers->made[i]);
        }
    }
    if (err == RB_ERR_CORRUPT) {
        rb_js_peers_complain(v->peers, "group %llu has less than it once confirmed",
                             (unsigned long long)v->number);
        v->renews = true;
    } else if (err != RB_OK && err != RB_ERR_MEMORY) {
        rb_js_peers_complain(v->peers, "group %llu got a message that no member sends",
                             (unsigned long long)v->number);
    }
}

/* ---------------------------------------------------------------- new commands */

/* Whether a majority of the voters has room for what makes a stream larger: a purge behind an entry
 * that nobody can store would never be committed. */
static bool majority_has_room(struct rb_js_replica *v)
{
    struct rb_raft_progress member;
    uint32_t voters = 0;
    uint32_t full = 0;
    for (uint32_t i = 0; rb_raft_progress(v->raft, i, &member); i++) {
        bool self = member.member.id.node == v->self.node;
        const struct rb_js_link *link =
            self ? NULL : rb_js_peers_link(v->peers, v->home_key, member.member.id.node);
        voters += member.member.voter;
        full += member.member.voter && (self ? v->peers->full : link != NULL && link->full);
    }
    return voters - full > voters / 2;
}

bool rb_js_replica_has_old_member(const struct rb_js_group *group)
{
    const struct rb_js_replica *v = group->replica;
    struct rb_raft_progress member;
    for (uint32_t i = 0; v != NULL && replica_run(v) && rb_raft_progress(v->raft, i, &member);
         i++) {
        const struct rb_js_link *link =
            rb_js_peers_link(v->peers, v->home_key, member.member.id.node);
        if (link != NULL && link->lacks_parts) {
            return true;
        }
    }
    return false;
}

enum rb_err rb_js_replica_refuse(struct rb_js_replica *v, uint8_t type, size_t bytes)
{
    if (!v->leads) {
        return RB_ERR_LEADER;
    }
    if (bytes > v->peers->body_max) {
        return RB_ERR_LIMIT;
    }
    if (type == RB_COMMAND_BATCH_PART && rb_js_replica_has_old_member(v->group)) {
        rb_js_peers_complain(v->peers,
                             "group %llu takes no atomic batch above max_payload until all its "
                             "servers are newer than 0.2.0",
                             (unsigned long long)v->number);
        return RB_ERR_LIMIT;
    }
    if (group_grows(type) && v->peers->some_full && !majority_has_room(v)) {
        rb_js_peers_complain(v->peers,
                             "group %llu takes no messages: the disks of a majority are full",
                             (unsigned long long)v->number);
        return RB_ERR_SPACE;
    }
    return group_grows(type) && v->group->no_space ? RB_ERR_SPACE : RB_OK;
}

/* The commands that go to raft together; they stay in the queue until raft has taken them. */
static uint32_t collect(struct rb_js_replica *v)
{
    struct rb_js_group *group = v->group;
    struct rb_js_peers *p = v->peers;
    uint32_t count = 0;
    uint64_t bytes = 0;
    for (struct rb_js_entry *entry = group->unsent;
         entry != NULL && count < RB_JS_MESSAGE_ENTRIES_MAX; entry = group_next(group, entry)) {
        bool first = count == 0;
        if (group_grows(entry->type) &&
            (first ? group_has_to_wait(group, entry)
                   : group->options.pace != NULL &&
                         !rb_js_pace_takes(group->options.pace, bytes + entry->body_bytes))) {
            break;
        }
        bytes += entry->body_bytes;
        entry->mine = true;
        p->made[count] = entry;
        p->proposed[count++] =
            (struct rb_raft_entry){ .kind = RB_RAFT_ENTRY_DATA,
                                    .body = rb_slice_of(entry->body, entry->body_bytes) };
    }
    return count;
}

void rb_js_replica_propose(struct rb_js_replica *v)
{
    struct rb_js_group *group = v->group;
    for (uint32_t i = 0; i < BATCHES_MAX && v->leads && group->unsent != NULL; i++) {
        uint32_t count = v->tail.given < group->last ? 0 : collect(v);
        if (count == 0 || !may_step(v, count)) {
            v->queue_waits = true;
            group_want_turn(group);
            return;
        }
        struct rb_raft_event event = { .kind = RB_RAFT_PROPOSE,
                                       .entries = v->peers->proposed,
                                       .entry_count = count };
        if (step(v, event, v->peers->made) != RB_OK) {
            return; /* a transfer is under way: raft's timer ends it */
        }
        while (count-- > 0) {
            struct rb_js_entry *entry = group_take_queued(group);
            entry->write.in_flight = false;
        }
        (void)rb_js_tail_write(v);
    }
}

/* ---------------------------------------------------------------- commands applied */

static void end_entry(struct rb_js_replica *v, struct rb_js_entry *entry)
{
    if (entry->mine) {
        struct rb_js_group *group = v->group;
        if (group->options.commit_ns != NULL) {
            rb_histogram_add(group->options.commit_ns, v->peers->now_ns > entry->proposed_ns
                                                           ? v->peers->now_ns - entry->proposed_ns
                                                           : 0);
        }
        replica_unlink(v, entry);
        entry->mine = false;
    }
    rb_js_tail_release(v, entry);
}

/* An entry that was read back, as one that can be suspended. NULL: no memory, or not known. */
static struct rb_js_entry *copy_item(struct rb_js_replica *v, uint64_t index,
                                     const struct rb_js_item *item)
{
    struct rb_command command;
    if (rb_command_decode(item->type, item->body, &command) != RB_OK) {
        rb_js_replica_fail(v, "an entry of its log is not known to this version");
        return NULL;
    }
    struct rb_js_entry *entry = group_new_entry(v->group, item->type, item->body.len, 0);
    if (entry == NULL) {
        v->short_of_memory = true;
        return NULL;
    }
    rb_list_init(&entry->link);
    entry->write.in_flight = false;
    entry->index = index;
    memcpy(entry->body, item->body.ptr, item->body.len);
    return entry;
}

/* False: the next command has to wait. */
static bool apply_next(struct rb_js_replica *v)
{
    struct rb_js_group *group = v->group;
    struct rb_js_item item;
    uint64_t index = group->applied + 1;
    enum rb_err err = rb_js_tail_item(v, index, &item);
    if (err == RB_ERR_CORRUPT) {
        v->hole = index;
        v->renews = v->renews || rb_js_replica_alone(group);
    }
    if (err != RB_OK) {
        return false;
    }
    if (item.type >= RB_JS_ENTRY_TERM) {
        group->applied = index;
        return true;
    }
    struct rb_js_entry *entry = item.entry != NULL ? item.entry : copy_item(v, index, &item);
    if (entry == NULL) {
        return false;
    }
    rb_js_group_apply(group, entry);
    if (!group->suspended) {
        end_entry(v, entry);
    }
    return true;
}

/* Invariant 2. */
static void apply_committed(struct rb_js_replica *v)
{
    struct rb_js_group *group = v->group;
    uint64_t durable = rb_raft_status(v->raft).durable_index;
    uint64_t committed = v->commit < durable ? v->commit : durable;
    group->committed = committed > group->committed ? committed : group->committed;
    for (uint32_t i = 0; group->applied < group->committed && !group_stands(group); i++) {
        if (i == APPLY_MAX) {
            group_want_turn(group);
            return;
        }
        if (!apply_next(v) || group->stopped) {
            return;
        }
    }
}

void rb_js_replica_resume(struct rb_js_replica *v, const void *outcome)
{
    struct rb_js_group *group = v->group;
    struct rb_js_entry *entry = group->suspended_entry;
    group->suspended = false;
    group->suspended_entry = NULL;
    group_want_turn(group);
    group_tell(entry, RB_OK, outcome);
    end_entry(v, entry);
}

/* ---------------------------------------------------------------- the owner is told */

static void end_undone(struct rb_js_replica *v, enum rb_err err)
{
    for (struct rb_list *link; (link = rb_list_pop(&v->undone)) != NULL;) {
        struct rb_js_entry *entry = group_entry_of(link);
        entry->mine = false;
        group_tell(entry, entry->waits && err == RB_ERR_LEADER ? RB_ERR_TIMEOUT : err, NULL);
        rb_js_tail_release(v, entry);
    }
}

/* Reads whose state is there, or all of them with an error. */
static void end_reads(struct rb_js_replica *v, enum rb_err err)
{
    struct rb_list ended;
    rb_list_init(&ended);
    for (struct rb_list *at = v->reads.next, *next; at != &v->reads; at = next) {
        next = at->next;
        if (err != RB_OK || RB_CONTAINER(at, struct rb_js_read, link)->index <= v->group->applied) {
            rb_list_remove(at);
            rb_list_append(&ended, at);
        }
    }
    for (struct rb_list *link; (link = rb_list_pop(&ended)) != NULL;) {
        struct rb_js_read *read = RB_CONTAINER(link, struct rb_js_read, link);
        read->done(read, err);
    }
}

static void tell_owner(struct rb_js_replica *v)
{
    struct rb_js_group *group = v->group;
    end_undone(v, RB_ERR_LEADER);
    if (v->told && !v->leads) {
        v->told = false;
        rb_js_group_fail_unsent(group, RB_ERR_LEADER);
        end_reads(v, RB_ERR_LEADER);
        v->hooks.lead(group->options.owner, false);
    }
    bool hurt = rb_js_replica_is_hurt(v);
    if (!group->stopped && !v->leads && v->role == RB_RAFT_LEADER && !v->renews && !hurt &&
        group->applied >= v->own_index) {
        v->leads = v->told = true;
        v->hooks.lead(group->options.owner, true);
    }
    end_reads(v, RB_OK);
    /* An entry that is not committed may yet be replaced. */
    bool stands = v->hole == group->applied + 1 && v->hole <= v->commit;
    if (hurt && (v->hurt || stands) && !v->wants_snapshot) {
        v->wants_snapshot = true;
        v->snapshot_index = group->applied;
    }
    if (!group->stopped && v->wants_snapshot && v->leader.node != 0 &&
        v->leader.node != v->self.node && v->peers->now_ns >= v->ask_ns) {
        v->wants_snapshot = false;
        v->ask_ns = v->peers->now_ns + v->peers->options.election_ns;
        v->hooks.want_snapshot(group->options.owner, v->leader, v->snapshot_index);
    }
}

/* ---------------------------------------------------------------- members */

static bool has_enough(const struct rb_js_replica *v)
{
    struct rb_raft_progress member;
    uint32_t count = 0;
    for (uint32_t i = 0; rb_raft_progress(v->raft, i, &member); i++) {
        count += member.member.voter;
    }
    return v->voters_max != 0 && count >= v->voters_max;
}

/* The group goes quiet without a learner that does not answer. Nothing else would wake it for one whose
 * server is there, and whose last answer was lost. */
static void wake_for(struct rb_js_replica *v, const struct rb_raft_progress *learner)
{
    const struct rb_js_link *link =
        rb_js_peers_link(v->peers, v->home_key, learner->member.id.node);
    if (learner->match_index < v->group->last && link != NULL && !link->silent) {
        (void)!rb_js_replica_step(v, (struct rb_raft_event){ .kind = RB_RAFT_WAKE });
    }
}

/* Learners become voters as soon as raft allows it. A replica that lost something comes back as one. */
static void tend_members(struct rb_js_replica *v)
{
    struct rb_raft_progress member;
    if (v->role != RB_RAFT_LEADER) {
        v->returned = nobody; /* by this member's next lead it may be a voter */
    }
    if (!v->leads || v->group->unsent != NULL) {
        return; /* commands in the queue know their indexes already */
    }
    if (v->returned.node != 0) {
        struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = { v->returned, false } };
        v->learner_count +=
            rb_js_replica_step(v, event) == RB_OK; /* else its next answer names it */
        v->returned = nobody;
    }
    if (v->peers->now_ns < v->change_ns) {
        return;
    }
    v->change_ns = v->peers->now_ns + v->peers->options.election_ns;
    v->learner_count = 0;
    for (uint32_t i = 0; !has_enough(v) && rb_raft_progress(v->raft, i, &member); i++) {
        if (!member.member.voter) {
            v->learner_count++;
            member.member.voter = true;
            struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = member.member };
            if (rb_js_replica_step(v, event) == RB_OK) {
                return;
            }
            wake_for(v, &member);
        }
    }
}

/* ---------------------------------------------------------------- the turn */

static void step_raft(struct rb_js_replica *v)
{
    struct rb_raft_mark mark;
    if (!may_step(v, 0)) {
        return;
    }
    if (rb_js_tail_durable(v, &mark)) {
        (void)!step(v, (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = mark }, NULL);
    }
    rb_js_replica_propose(v);
    tend_members(v);
    for (uint32_t i = 0; i < TURNS_MAX; i++) {
        if (rb_js_replica_step(v, (struct rb_raft_event){ .kind = RB_RAFT_TURN }) != RB_OK ||
            !v->peers->effects.more) {
            return;
        }
    }
    group_want_turn(v->group);
}

static void arm(struct rb_js_replica *v)
{
    struct rb_js_peers *p = v->peers;
    uint64_t due = v->timer_ns;
    if (v->role == RB_RAFT_LEADER && due != RB_RAFT_NO_TIMER) {
        uint64_t grid_ns = p->options.heartbeat_ns / 4; /* so that heartbeats share frames */
        due += grid_ns - due % grid_ns;
    }
    if (v->leads && v->learner_count > 0 && v->change_ns < due) {
        due = v->change_ns;
    }
    if (v->heir != 0 && v->heir_ns < due) {
        due = v->heir_ns;
    }
    if (rb_js_replica_is_hurt(v) && p->now_ns + p->options.election_ns < due) {
        due = p->now_ns + p->options.election_ns;
    }
    if (v->short_of_memory && p->now_ns + RB_JS_GROUP_RETRY_NS < due) {
        due = p->now_ns + RB_JS_GROUP_RETRY_NS;
    }
    v->short_of_memory = false;
    if (due == RB_RAFT_NO_TIMER) {
        rb_wheel_disarm(&p->wheel, &v->timer);
        rb_js_replica_shrink(v);
    } else {
        rb_wheel_arm(&p->wheel, &v->timer, due);
    }
}

bool rb_js_replica_turn(struct rb_js_replica *v)
{
    v->fetched = false;
    if (v->phase != RB_JS_REPLICA_RUN && !rb_js_replica_opens(v)) {
        return true;
    }
    if (v->renews) {
        rb_js_replica_renew(v);
        tell_owner(v);
        return true;
    }
    v->queue_waits = false;
    rb_js_replica_pass_on(v);
    step_raft(v);
    if (rb_js_tail_write(v) == RB_ERR_INVALID) {
        rb_js_replica_fail(v, "an entry is longer than this server's log takes");
        return true;
    }
    v->group->log_busy = v->group->log_busy || v->queue_waits;
    if (rb_js_replica_is_hurt(v)) {
        rb_js_replica_give_way(v);
    }
    apply_committed(v);
    if (!v->group->stopped) {
        tell_owner(v);
    }
    if (!v->group->stopped) {
        rb_js_replica_watch(v);
        rb_js_tail_trim(v);
        arm(v);
    }
    return true;
}

void rb_js_replica_written(struct rb_js_replica *v, struct rb_js_entry *entry)
{
    enum rb_err err = entry->write.err;
    rb_js_tail_written(v, entry);
    if (v->group->stopped) {
        return;
    }
    if (err != RB_OK) {
        rb_js_group_stop(v->group, err);
    } else {
        group_want_turn(v->group);
    }
}

/* ---------------------------------------------------------------- the end */

/* group->stopped is set: nothing is applied any more, and raft gets no event. */
void rb_js_replica_stop(struct rb_js_replica *v)
{
    struct rb_js_group *group = v->group;
    enum rb_err err = group->stopped_by;
    struct rb_js_entry *unfinished = group->suspended ? group->suspended_entry : NULL;
    bool told = v->told;
    group->suspended = false;
    group->suspended_entry = NULL;
    v->leads = v->told = false;
    v->role = RB_RAFT_FOLLOWER;
    v->peers->sums_due = true;
    rb_wheel_disarm(&v->peers->wheel, &v->timer);
    rb_js_group_fail_unsent(group, err);
    if (unfinished != NULL && !unfinished->mine) {
        rb_js_tail_release(v, unfinished);
    }
    for (struct rb_list *link; (link = group->pending.next) != &group->pending;) {
        replica_unlink(v, group_entry_of(link));
        rb_list_append(&v->undone, link);
    }
    end_undone(v, err);
    end_reads(v, err);
    if (told) {
        v->hooks.lead(group->options.owner, false);
    }
}

void rb_js_replica_fail(struct rb_js_replica *v, const char *why)
{
    if (!v->group->stopped) {
        rb_js_group_stop(v->group, RB_ERR_CORRUPT);
        v->hooks.failed(v->group->options.owner, why);
    }
}

/* The power is lost: writes in flight get no event. */
void rb_js_replica_abandon(struct rb_js_replica *v)
{
    v->told = false; /* nobody is there to be told */
    rb_js_replica_stop(v);
    rb_js_tail_free(v, true);
    v->tail.first = v->group->last + 1;
    v->group->pending_count = 0;
    v->tail.writes_done = v->tail.writes;
}

void rb_js_replica_free(struct rb_js_replica *v)
{
    struct rb_js_peers *p = v->peers;
    rb_wheel_disarm(&p->wheel, &v->timer);
    rb_js_fetch_forget(v);
    rb_js_peers_forget(p, v);
    rb_list_remove(&v->fetch_link);
    bool found = rb_map_remove(&p->groups, rb_js_frame_mark(v->number, 0), v);
    rb_assert(found);
    rb_js_tail_free(v, false);
    rb_js_opening_free(v);
    p->sums_due = true;
    v->group->replica = NULL;
    rb_free(p->options.budget, v->raft, v->raft_bytes);
    rb_free(p->options.budget, v, sizeof(*v));
}
