/* group.c - a raft group with one voter: a durable command is committed.
 *
 *   pending:  [sent, durable first ...][sent ...][unsent ...]
 *
 * 1. `pending` is in order of indexes. Entries before `unsent` are in the log. The others are the
 *    queue: they have no index yet, and no later command overtakes them.
 * 2. Events of writes come in order, so the entry of an event is the first of `pending` (in a lazy
 *    group: that, or one that was applied already and only waits for its write). While a command is
 *    suspended, commands that become durable stay in `pending` after it: the backlog. The backlog
 *    is applied in order, BACKLOG_MAX commands a turn, before all that become durable later.
 * 3. applied <= committed <= last. None of them ever goes back, but `applied` when a snapshot takes the place of a
 *    damaged state (replica.h).
 * 4. apply() and done() may propose, and may stop this group; the group's memory stays valid during
 *    both, and entries leave the list before.
 */
#include "js/group/group.h"

#include <string.h>

#include "js/group/group_inside.h"
#include "js/group/pace.h"
#include "js/group/replica_inside.h"
#include "ringbus/check.h"

#define PENDING_MAX 100000u
/** Clients have up to 4,000 publishes in flight: 500 MiB of an object that is stored in chunks. */
#define PENDING_BYTES_MAX (640u << 20)
#define TERM 1u
#define BACKLOG_MAX 1024u

void rb_js_group_init(struct rb_js_group *group, const struct rb_js_group_options *options)
{
    *group = (struct rb_js_group){ .options = *options, .term = TERM };
    if (group->options.pending_max == 0) {
        group->options.pending_max = PENDING_MAX;
    }
    if (group->options.pending_bytes_max == 0) {
        group->options.pending_bytes_max = PENDING_BYTES_MAX;
    }
    rb_list_init(&group->pending);
    rb_list_init(&group->link);
}

void rb_js_group_deinit(struct rb_js_group *group)
{
    rb_assert(rb_list_empty(&group->pending) && group->pending_count == 0);
    if (group_has_members(group)) {
        rb_js_replica_free(group->replica);
    }
    rb_list_remove(&group->link);
}

void rb_js_group_apply(struct rb_js_group *group, struct rb_js_entry *entry)
{
    struct rb_command command;
    rb_assert(entry->index == group->applied + 1 && entry->index <= group->committed);
    enum rb_err err =
        rb_command_decode(entry->type, rb_slice_of(entry->body, entry->body_bytes), &command);
    rb_assert(err == RB_OK); /* encoded here, or checked when it came */
    const void *outcome = NULL;
    group->applied = entry->index;
    group->log_bytes += entry->body_bytes + RB_JS_RECORD_BYTES;
    entry->applied = true;
    group->suspended_entry = entry;
    group->options.apply(group->options.owner, &command, entry->index, &outcome);
    if (!group->suspended) {
        group->suspended_entry = NULL;
        group_tell(entry, RB_OK, outcome);
    }
}

/* Offers an entry to the log at `now_ns`. Returns OK, FULL (later), or an error that is final for
 * this entry. */
static enum rb_err send(struct rb_js_group *group, struct rb_js_entry *entry, uint64_t now_ns)
{
    entry->write = (struct rb_wal_write){ .owner = entry, .tag = RB_JS_WRITE_ENTRY };
    if (group_grows(entry->type) && group_has_to_wait(group, entry)) {
        return RB_ERR_FULL;
    }
    enum rb_err err =
        group_has_staged(group, entry) ? rb_js_stage_send(group, entry) : RB_ERR_MISSING;
    if (err == RB_ERR_MISSING) {
        err = (group_grows(entry->type) ? rb_wal_append : rb_wal_append_urgent)(
            group->options.log, &entry->write, group->options.id, group->term, group->last + 1,
            entry->type, rb_slice_of(entry->body, entry->body_bytes));
    }
    if (err != RB_OK) {
        return err;
    }
    entry->index = ++group->last;
    if (group->options.pace != NULL) {
        entry->sent_ns = now_ns;
        rb_js_pace_add(group->options.pace, entry->body_bytes, now_ns);
    }
    return RB_OK;
}

static struct rb_js_entry *make_entry(struct rb_js_group *group, const struct rb_command *command,
                                      struct rb_slice reply)
{
    size_t body_bytes = rb_command_bytes(command);
    struct rb_js_entry *entry = group_new_entry(group, command->type, body_bytes, reply.len);
    if (entry == NULL) {
        return NULL;
    }
    rb_command_encode(command, entry->body);
    if (reply.len > 0) {
        memcpy(entry->body + body_bytes, reply.ptr, reply.len);
    }
    return entry;
}

static void queue(struct rb_js_group *group, struct rb_js_entry *entry)
{
    if (group->unsent == NULL) {
        group->unsent = entry;
    }
    group->unsent_count++;
}

/* Sends a new entry to the log, or queues it; RB_ERR_FULL of the log is not an error here. */
static enum rb_err first_send(struct rb_js_group *group, struct rb_js_entry *entry, bool stages)
{
    if (group->options.log == NULL || group_has_members(group) || stages) {
        queue(group, entry);
        group_want_turn(group);
        return RB_OK;
    }
    enum rb_err err =
        group->unsent != NULL || group->held ? RB_ERR_FULL : send(group, entry, entry->proposed_ns);
    if (err == RB_ERR_FULL) {
        queue(group, entry);
    }
    group->log_busy = err == RB_ERR_FULL;
    if (err == RB_ERR_FULL || (err == RB_OK && group->options.lazy)) {
        group_want_turn(group);
        return RB_OK;
    }
    group->no_space |= err == RB_ERR_SPACE;
    return err;
}

static bool is_full(const struct rb_js_group *group, uint8_t type, size_t bytes)
{
    return group->pending_count >= group->options.pending_max ||
           (group->pending_count > 0 &&
            group->pending_bytes + bytes > group->options.pending_bytes_max) ||
           (group->pending_count > 0 && group->options.pace != NULL && group_grows(type) &&
            rb_js_pace_refuses(group->options.pace, group->pending_bytes + bytes));
}

static enum rb_err admit(struct rb_js_group *group, uint8_t type, size_t bytes)
{
    if (group->stopped) {
        return RB_ERR_IO;
    }
    if (bytes > RB_WAL_BODY_MAX) {
        return RB_ERR_LIMIT;
    }
    enum rb_err err =
        group_has_members(group) ? rb_js_replica_refuse(group->replica, type, bytes) : RB_OK;
    return err == RB_OK && is_full(group, type, bytes) ? RB_ERR_FULL : err;
}

/* Takes the entry, also after an error. */
static enum rb_err enter(struct rb_js_group *group, struct rb_js_entry *entry)
{
    bool stages = group->stage != NULL && rb_js_stage_wants(group, entry);
    enum rb_err err = first_send(group, entry, stages);
    if (err != RB_OK) {
        group_free(group, entry);
        return err == RB_ERR_INVALID ? RB_ERR_LIMIT : err; /* the log was opened with less */
    }
    rb_list_append(&group->pending, &entry->link);
    group->pending_count++;
    group->pending_bytes += entry->body_bytes;
    if (stages) {
        rb_js_stage_more(group);
    }
    return RB_OK;
}

static enum rb_err propose(struct rb_js_group *group, const struct rb_command *command,
                           struct rb_slice reply, struct rb_js_entry **ret_entry)
{
    enum rb_err err = admit(group, command->type, rb_command_bytes(command));
    if (err != RB_OK) {
        return err;
    }
    *ret_entry = make_entry(group, command, reply);
    return *ret_entry == NULL ? RB_ERR_MEMORY : enter(group, *ret_entry);
}

enum rb_err rb_js_group_prepare(struct rb_js_group *group, const struct rb_command *command,
                                struct rb_list *prepared)
{
    struct rb_js_entry *entry = make_entry(group, command, rb_slice_of(NULL, 0));
    if (entry == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_list_append(prepared, &entry->link);
    return RB_OK;
}

void rb_js_group_discard(struct rb_js_group *group, struct rb_list *prepared)
{
    for (struct rb_list *link; (link = rb_list_pop(prepared)) != NULL;) {
        group_free(group, group_entry_of(link));
    }
}

enum rb_err rb_js_group_propose_prepared(struct rb_js_group *group, struct rb_list *prepared,
                                         struct rb_js_waiter *waiter)
{
    const struct rb_js_entry *first = group_entry_of(prepared->next);
    enum rb_err err = admit(group, first->type, first->body_bytes);
    while (err == RB_OK && !rb_list_empty(prepared)) {
        struct rb_js_entry *entry = group_entry_of(rb_list_pop(prepared));
        entry->proposed_ns = rb_env_now(group->options.env);
        entry->waiter = rb_list_empty(prepared) ? waiter : NULL;
        err = enter(group, entry);
    }
    return err;
}

enum rb_err rb_js_group_propose(struct rb_js_group *group, const struct rb_command *command,
                                struct rb_js_waiter *waiter)
{
    struct rb_js_entry *entry;
    enum rb_err err = propose(group, command, rb_slice_of(NULL, 0), &entry);
    if (err == RB_OK) {
        entry->waiter = waiter;
    }
    return err;
}

enum rb_err rb_js_group_propose_reply(struct rb_js_group *group, const struct rb_command *command,
                                      void (*done)(struct rb_js_waiter *waiter, enum rb_err err,
                                                   const void *outcome),
                                      void *ctx, struct rb_slice reply)
{
    struct rb_js_entry *entry;
    enum rb_err err = propose(group, command, reply, &entry);
    if (err == RB_OK) {
        entry->replier = (struct rb_js_replier){
            .waiter = { done },
            .ctx = ctx,
            .reply = rb_slice_of(entry->body + entry->body_bytes, reply.len),
        };
        entry->waiter = &entry->replier.waiter;
    }
    return err;
}

bool rb_js_group_waits(const struct rb_js_group *group, uint32_t part)
{
    const struct rb_js_group_options *options = &group->options;
    if (options->pace == NULL) {
        return false;
    }
    uint64_t moment = rb_js_pace_moment(options->pace), half = options->pending_bytes_max / 2;
    return group->pending_count > options->pending_max / 2 / part ||
           group->pending_bytes > (moment < half ? moment : half) / part;
}

uint64_t rb_js_group_oldest(const struct rb_js_group *group)
{
    if (group->suspended) {
        return group->suspended_entry->proposed_ns;
    }
    if (group_has_members(group)) {
        return rb_list_empty(&group->pending) ? rb_js_replica_awaited(group->replica)
                                              : group_entry_of(group->pending.next)->proposed_ns;
    }
    if (!rb_js_group_busy(group) || group->pending_count == 0) {
        return UINT64_MAX;
    }
    if (group->applied == group->last) {
        return group->unsent->proposed_ns;
    }
    if (!group->options.lazy) {
        return group_entry_of(group->pending.next)->proposed_ns;
    }
    /* In a lazy group, applied entries wait for their writes, and all are applied except those of
     * this turn. */
    struct rb_list *at = group->unsent == NULL ? group->pending.prev : group->unsent->link.prev;
    while (group_entry_of(at)->index > group->applied + 1) {
        at = at->prev;
    }
    return group_entry_of(at)->proposed_ns;
}

static void end_backlog(struct rb_js_group *group);

/* The queue has no writes: it can end at once. */
void rb_js_group_fail_unsent(struct rb_js_group *group, enum rb_err err)
{
    struct rb_js_entry *entry = group->unsent;
    group->unsent = NULL;
    group->unsent_count = 0;
    struct rb_list failed;
    rb_list_init(&failed);
    while (entry != NULL) {
        struct rb_js_entry *next = group_next(group, entry);
        group_unlink(group, entry);
        rb_list_append(&failed, &entry->link);
        entry = next;
    }
    for (struct rb_list *link; (link = rb_list_pop(&failed)) != NULL;) {
        entry = group_entry_of(link);
        group_tell(entry, err, NULL);
        group_free(group, entry);
    }
}

void rb_js_group_stop(struct rb_js_group *group, enum rb_err err)
{
    if (group->stopped) {
        return;
    }
    group->stopped = true;
    group->paused = false;
    group->stopped_by = err;
    /* The log may name its staged records, so they last as long as the store. */
    group->stage = NULL;
    if (group_has_members(group)) {
        rb_js_replica_stop(group->replica);
        return;
    }
    struct rb_js_entry *unfinished = group->suspended ? group->suspended_entry : NULL;
    group->suspended = false;
    group->suspended_entry = NULL;
    if (unfinished != NULL && unfinished->waits) {
        group->backlog_count++; /* the entry is the first of `pending` */
    }
    rb_js_group_fail_unsent(group, err);
    end_backlog(group);
}

void rb_js_group_yield(struct rb_js_group *group, enum rb_err err)
{
    if (group->replica != NULL) {
        return; /* raft decides what becomes of the commands */
    }
    rb_js_group_fail_unsent(group, err);
    for (struct rb_list *link = group->pending.next; link != &group->pending; link = link->next) {
        group_tell(group_entry_of(link), err, NULL);
    }
}

void rb_js_group_abandon(struct rb_js_group *group)
{
    group->stopped = true;
    group->paused = false;
    group->stopped_by = RB_ERR_CANCELED;
    group->stage = NULL;
    if (group_has_members(group)) {
        rb_js_replica_abandon(group->replica);
        return;
    }
    group->unsent = group->suspended_entry = NULL;
    group->suspended = false;
    group->backlog_count = group->unsent_count = 0;
    while (!rb_list_empty(&group->pending)) {
        struct rb_js_entry *entry = group_entry_of(group->pending.next);
        group_unlink(group, entry);
        group_tell(entry, RB_ERR_CANCELED, NULL);
        group_free(group, entry);
    }
}

void rb_js_group_retry(struct rb_js_group *group)
{
    group->no_space = group->log_busy = false;
    if (group->unsent != NULL || group->replica != NULL) {
        group_want_turn(group);
    }
}

/* A written entry ends, or stays because its command is not finished. */
static void end_entry(struct rb_js_group *group, struct rb_js_entry *entry, enum rb_err err)
{
    entry->waits = false;
    group_unlink(group, entry);
    if (err != RB_OK && !group->stopped) {
        rb_js_group_stop(group, err);
    }
    if (!entry->applied && !group->stopped) {
        rb_js_group_apply(group, entry);
    }
    if (group->suspended && group->suspended_entry == entry) {
        entry->waits = true;
        entry->sent_ns = 0; /* the log's pace no longer counts the entry */
        rb_list_prepend(&group->pending, &entry->link);
        group->pending_count++;
        group->pending_bytes += entry->body_bytes;
        return;
    }
    group_tell(entry, group->stopped ? group->stopped_by : err, NULL);
    group_free(group, entry);
}

/* Ends entries that were written while a command was suspended. */
static void end_backlog(struct rb_js_group *group)
{
    for (uint32_t i = 0; group->backlog_count > 0 && !group_stands(group); i++) {
        if (i == BACKLOG_MAX && !group->stopped) {
            group_want_turn(group);
            return;
        }
        group->backlog_count--;
        end_entry(group, group_entry_of(group->pending.next), RB_OK);
    }
}

void rb_js_group_pause(struct rb_js_group *group, bool paused)
{
    rb_assert(!group->suspended);
    group->paused = paused;
    if (!paused && !group->stopped) {
        group_want_turn(group);
    }
}

void rb_js_group_hold(struct rb_js_group *group, bool held)
{
    group->held = held;
    if (!held && !group->stopped) {
        group_want_turn(group);
    }
}

void rb_js_group_suspend(struct rb_js_group *group)
{
    rb_assert(!group->suspended && !group->stopped);
    group->suspended = true;
}

void rb_js_group_resume(struct rb_js_group *group, const void *outcome)
{
    struct rb_js_entry *entry = group->suspended_entry;
    rb_assert(group->suspended);
    if (group_has_members(group)) {
        rb_js_replica_resume(group->replica, outcome);
        return;
    }
    bool written = entry->waits; /* in a lazy group its write may still be in flight */
    group->suspended = false;
    group->suspended_entry = NULL;
    group_want_turn(group);
    if (written) {
        group_unlink(group, entry);
    }
    group_tell(entry, RB_OK, outcome);
    if (written) {
        group_free(group, entry);
    }
}

void rb_js_group_written(struct rb_wal_write *write)
{
    rb_assert(write->tag == RB_JS_WRITE_ENTRY);
    struct rb_js_entry *entry = write->owner;
    struct rb_js_group *group = entry->group;
    if (group_has_members(group)) {
        rb_js_replica_written(group->replica, entry);
        return;
    }
    /* invariant 2 */
    rb_assert(entry->link.prev == &group->pending || group_entry_of(entry->link.prev)->waits);
    if (write->err == RB_OK && group->options.commit_ns != NULL) {
        uint64_t now_ns = rb_env_now(group->options.env), waited_ns = now_ns - entry->proposed_ns;
        rb_histogram_add(group->options.commit_ns, waited_ns);
        if (group->options.pace != NULL) {
            rb_js_pace_written(group->options.pace, entry->body_bytes, now_ns - entry->sent_ns,
                               now_ns);
        }
    }
    if (write->err == RB_OK && entry->index > group->committed) {
        group->committed = entry->index;
    }
    bool behind = group->suspended ? !entry->applied || entry == group->suspended_entry
                  : group->paused  ? !entry->applied
                                   : group->backlog_count > 0;
    if (behind && write->err == RB_OK) {
        entry->waits = true;
        if (entry->sent_ns != 0) {
            rb_js_pace_remove(group->options.pace, entry->body_bytes);
            entry->sent_ns = 0;
        }
        group->backlog_count += entry == group->suspended_entry ? 0 : 1;
        return;
    }
    end_entry(group, entry, write->err);
}

/* Sends queued entries. True: some were sent, or ended. */
static bool send_unsent(struct rb_js_group *group)
{
    bool worked = false;
    uint64_t now_ns = group->unsent == NULL ? 0 : rb_env_now(group->options.env);
    group->log_busy = group->held && group->unsent != NULL;
    if (group->log_busy) {
        return false;
    }
    while (group->unsent != NULL) {
        enum rb_err err = send(group, group->unsent, now_ns);
        if (err == RB_ERR_FULL) {
            group->log_busy = true;
            group_want_turn(group);
            return worked;
        }
        worked = true;
        if (err != RB_OK) {
            group->no_space |= err == RB_ERR_SPACE;
            rb_js_group_fail_unsent(group, err);
            return true;
        }
        group_dequeue(group);
    }
    return worked;
}

/* Commands that apply() proposes meanwhile wait for the next turn. */
static void commit_memory(struct rb_js_group *group)
{
    for (uint32_t count = group->unsent_count; count > 0 && !group->stopped && !group_stands(group);
         count--) {
        struct rb_js_entry *entry = group_dequeue(group);
        entry->index = group->committed = ++group->last;
        end_entry(group, entry, RB_OK);
    }
}

/* The same for a lazy group, with the commands that the log has accepted so far. */
static void commit_lazy(struct rb_js_group *group)
{
    uint64_t through = group->committed = group->last;
    struct rb_js_entry *entry =
        rb_list_empty(&group->pending) ? NULL : group_entry_of(group->pending.next);
    for (; entry != group->unsent && entry->index <= through && !group->stopped &&
           !group_stands(group);
         entry = group_next(group, entry)) {
        if (!entry->applied) {
            rb_js_group_apply(group, entry);
        }
    }
}

bool rb_js_group_turn(struct rb_js_group *group)
{
    rb_list_remove(&group->link);
    if (group->stopped) {
        return false;
    }
    if (group_has_members(group)) {
        return rb_js_replica_turn(group->replica);
    }
    if (group->options.log == NULL) {
        commit_memory(group);
        if (group->pending_count > 0 && !group_stands(group)) {
            group_want_turn(group);
        }
        return true;
    }
    bool worked = group->backlog_count > 0 && !group_stands(group);
    end_backlog(group);
    worked |= send_unsent(group);
    if (group->options.lazy && group->backlog_count == 0) {
        commit_lazy(group);
    }
    return worked;
}

void rb_js_group_pass(struct rb_js_group *group, uint64_t index)
{
    rb_assert(rb_list_empty(&group->pending) && index >= group->applied);
    group->last = group->committed = group->applied = index;
}

enum rb_err rb_js_group_replay(struct rb_js_group *group, const struct rb_wal_record *record)
{
    struct rb_command command;
    if (record->kind != RB_WAL_ENTRY || record->index != group->applied + 1) {
        return RB_ERR_CORRUPT;
    }
    if (record->type >= RB_JS_ENTRY_TERM) { /* from when the group had several members */
        rb_js_group_pass(group, record->index);
        return RB_OK;
    }
    enum rb_err err = rb_command_decode(record->type, record->body, &command);
    if (err != RB_OK) {
        return err;
    }
    const void *outcome = NULL;
    rb_js_group_pass(group, record->index);
    group->log_bytes += record->body.len + RB_JS_RECORD_BYTES;
    group->options.apply(group->options.owner, &command, record->index, &outcome);
    return RB_OK;
}
