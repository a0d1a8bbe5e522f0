/* group.c - the apply queue: own commands from their proposal until their waiter is told, whichever
 * engine commits them.
 *
 *   pending:  [being applied][committed ...][with an index ...][the queue ...]
 *
 * 1. `pending` is in order of indexes. The queue begins at `unsent`: its entries have no index yet, and
 *    no later command overtakes them.
 * 2. applied <= committed. The next command to apply is the first of `pending`, or one of another leader.
 * 3. apply() and done() may propose, and may stop this group. The group's memory stays valid during
 *    both, and so does the entry.
 */
#include "js/group/group.h"

#include "base/number.h"
#include "js/group/engine.h"

#define PENDING_MAX 100000u
/** Clients have up to 4,000 publishes in flight: 500 MiB of an object that is stored in chunks. */
#define PENDING_BYTES_MAX (640u << 20)
#define TERM 1u
#define RECORD_BYTES 40u /* that the log adds to a command */
#define TESTED_MAX 32u   /* commands that rb_js_group_all_pass() looks at */
#define CHECKED_MAX 8u   /* entries that check_group() looks at; a queue may have 100,000 */

/* ---------------------------------------------------------------- states */

static void check_group(const struct rb_js_group *group)
{
#ifdef RB_SLOW_CHECKS
    const struct rb_js_entry *current = group->current;
    switch (group->state) {
    case RB_JS_GROUP_READY:
    case RB_JS_GROUP_PAUSED:
        rb_assert(current == NULL);
        break;
    case RB_JS_GROUP_APPLYING:
    case RB_JS_GROUP_SUSPENDED:
        rb_assert(current != NULL && current->index == group->applied);
        rb_assert((current->holds & RB_JS_HOLD_COMMAND) != 0);
        break;
    case RB_JS_GROUP_STOPPED:
        rb_assert(rb_list_empty(&group->pending));
        break;
    }
    rb_assert(group->applied <= group->committed);
    rb_assert((group->unsent == NULL) == (group->unsent_count == 0));
    rb_assert(group->unsent_count <= group->pending_count);
    rb_assert((group->pending_count == 0) == (group->pending_bytes == 0));
    rb_assert(rb_list_empty(&group->writing) || group->io_count > 0);
    uint64_t before = group->applied; /* invariant 1 */
    struct rb_list *at = group->pending.next;
    for (uint32_t i = 0; i < CHECKED_MAX && at != &group->pending; i++, at = at->next) {
        const struct rb_js_entry *entry = group_entry_of(at);
        rb_assert(entry->own && (entry->holds & RB_JS_HOLD_COMMAND) != 0);
        before = entry == group->unsent ? UINT64_MAX : before;
        if (before == UINT64_MAX) {
            rb_assert(entry->index == 0);
        } else if (entry != current) {
            rb_assert(entry->index > before && entry->index <= group->last);
            before = entry->index;
        }
    }
    group->engine->check(group);
#endif
}

/* The diagram is in group.h. */
static void set_state(struct rb_js_group *group, enum rb_js_group_state state)
{
    static const uint8_t comes_from[] = {
        [RB_JS_GROUP_READY] =
            1 << RB_JS_GROUP_APPLYING | 1 << RB_JS_GROUP_SUSPENDED | 1 << RB_JS_GROUP_PAUSED,
        [RB_JS_GROUP_APPLYING] = 1 << RB_JS_GROUP_READY,
        [RB_JS_GROUP_SUSPENDED] = 1 << RB_JS_GROUP_APPLYING,
        [RB_JS_GROUP_PAUSED] = 1 << RB_JS_GROUP_READY,
        [RB_JS_GROUP_STOPPED] = (1 << RB_JS_GROUP_STOPPED) - 1,
    };
    rb_assert((comes_from[state] >> group->state & 1) != 0);
    group->state = state;
}

void rb_js_group_init(struct rb_js_group *group, const struct rb_js_group_options *options)
{
    *group =
        (struct rb_js_group){ .options = *options, .engine = &rb_js_local_engine, .term = TERM };
    if (group->options.pending_max == 0) {
        group->options.pending_max = PENDING_MAX;
    }
    if (group->options.pending_bytes_max == 0) {
        group->options.pending_bytes_max = PENDING_BYTES_MAX;
    }
    rb_list_init(&group->pending);
    rb_list_init(&group->writing);
    rb_list_init(&group->link);
}

void rb_js_group_deinit(struct rb_js_group *group)
{
    rb_assert(rb_js_group_idle(group));
    if (group->engine->deinit != NULL) {
        group->engine->deinit(group);
    }
    rb_list_remove(&group->link);
}

void rb_js_group_set_log(struct rb_js_group *group, struct rb_wal *log, struct rb_js_pace *pace)
{
    group_count_unapplied(group, 0 - group->pending_bytes);
    group->options.log = log;
    group->options.pace = pace;
    group_count_unapplied(group, group->pending_bytes);
}

/* ---------------------------------------------------------------- the end of an entry */

static void count_pending(struct rb_js_group *group, uint64_t change_bytes)
{
    group->pending_bytes += change_bytes;
    group_count_unapplied(group, change_bytes);
}

void rb_js_group_unlink(struct rb_js_group *group, struct rb_js_entry *entry)
{
    if (__builtin_expect(group->stage != NULL, 0)) {
        rb_js_stage_unlink(group, entry);
    }
    rb_list_remove(&entry->link);
    if (entry->own && (entry->holds & RB_JS_HOLD_WRITE) == 0) {
        entry->own = false;
        group->pending_count--;
        count_pending(group, 0 - (uint64_t)entry->body_bytes);
    }
}

void rb_js_group_release(struct rb_js_group *group, struct rb_js_entry *entry, uint8_t hold)
{
    entry->holds &= (uint8_t)~hold;
    if ((entry->holds & RB_JS_HOLD_COMMAND) != 0) {
        return;
    }
    if (!rb_list_empty(&entry->link)) {
        rb_js_group_unlink(group, entry);
    }
    if ((entry->holds & RB_JS_HOLD_WRITE) != 0) {
        rb_list_append(&group->writing, &entry->link);
    } else if (entry->holds == 0) {
        if (__builtin_expect(group->stage != NULL, 0) && entry->staged != NULL) {
            rb_js_stage_end(group, entry);
        }
        rb_js_pools_give(group->options.pools, entry, entry->bytes);
    }
}

void rb_js_group_end_entry(struct rb_js_group *group, struct rb_js_entry *entry, enum rb_err err,
                           const void *outcome)
{
    rb_js_group_unlink(group, entry);
    group_tell(entry, err, outcome);
    rb_js_group_release(group, entry, RB_JS_HOLD_COMMAND);
}

/* Waiters may propose again, so the queue is emptied first. */
void rb_js_group_fail_unsent(struct rb_js_group *group, enum rb_err err)
{
    struct rb_list failed;
    rb_list_init(&failed);
    while (group->unsent != NULL) {
        struct rb_js_entry *entry = group_dequeue(group);
        rb_js_group_unlink(group, entry);
        rb_list_append(&failed, &entry->link);
    }
    while (!rb_list_empty(&failed)) {
        rb_js_group_end_entry(group, group_entry_of(failed.next), err, NULL);
    }
}

/* ---------------------------------------------------------------- proposing */

static struct rb_js_entry *make_entry(struct rb_js_group *group, const struct rb_command *command,
                                      size_t body_bytes, struct rb_slice reply)
{
    struct rb_js_entry *entry = group_new_entry(group, command->type, body_bytes, reply.len);
    if (entry == NULL) {
        return NULL;
    }
    rb_command_encode(command, entry->body);
    entry->body[RB_COMMAND_AS_MEMORY_AT] = group->options.as_memory;
    entry->is_volatile = command->is_volatile;
    entry->may_wait = command->may_wait;
    entry->urgent = command->urgent;
    if (reply.len > 0) {
        memcpy(entry->body + body_bytes, reply.ptr, reply.len);
    }
    return entry;
}

static bool is_full(const struct rb_js_group *group, uint8_t type, size_t bytes)
{
    /* A new leader's version and epoch must not keep out its first message. */
    uint32_t count = group->pending_count;
    RB_LIST_EACH (const struct rb_js_entry, entry, &group->pending, link) {
        if (count + 2 == group->pending_count ||
            (entry->type != RB_COMMAND_VERSION && entry->type != RB_COMMAND_EPOCH &&
             entry->type != RB_COMMAND_SKIP)) {
            break;
        }
        count--;
    }
    return count >= group->options.pending_max ||
           (count > 0 && group->pending_bytes + bytes > group->options.pending_bytes_max) ||
           (count > 0 && group->options.pace != NULL && group_grows(type) &&
            rb_js_pace_refuses(group->options.pace, group->pending_bytes + bytes));
}

static enum rb_err admit(struct rb_js_group *group, uint8_t type, bool urgent, size_t bytes)
{
    if (rb_js_group_stopped(group)) {
        return RB_ERR_IO;
    }
    if (bytes > RB_WAL_BODY_MAX) {
        return RB_ERR_LIMIT;
    }
    enum rb_err err =
        group->engine->refuse == NULL
            ? RB_OK
            : group->engine->refuse(group, group_grows(type) && !urgent && !group->options.urgent);
    return err == RB_OK && is_full(group, type, bytes) ? RB_ERR_FULL : err;
}

/* After an error the entry is freed. The caller sets the waiter afterwards, so none is told then. */
static enum rb_err enqueue(struct rb_js_group *group, struct rb_js_entry *entry)
{
    enum rb_err err = RB_OK;
    entry->own = true;
    entry->holds = RB_JS_HOLD_COMMAND;
    rb_list_append(&group->pending, &entry->link);
    group->pending_count++;
    count_pending(group, entry->body_bytes);
    if (group->unsent_count++ == 0) {
        group->unsent = entry;
        group->hurries = false;
    }
    if (group->engine->submit != NULL) {
        err = group->engine->submit(group, entry);
    } else {
        group_want_turn(group);
    }
    check_group(group);
    return err;
}

static enum rb_err propose(struct rb_js_group *group, const struct rb_command *command,
                           struct rb_slice reply, struct rb_js_entry **ret_entry)
{
    const size_t bytes = rb_command_bytes(command);
    enum rb_err err = admit(group, command->type, command->urgent, bytes);
    if (err != RB_OK) {
        return err;
    }
    *ret_entry = make_entry(group, command, bytes, reply);
    return *ret_entry == NULL ? RB_ERR_MEMORY : enqueue(group, *ret_entry);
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

enum rb_err rb_js_group_prepare(struct rb_js_group *group, const struct rb_command *command,
                                struct rb_list *prepared)
{
    struct rb_js_entry *entry =
        make_entry(group, command, rb_command_bytes(command), rb_slice_of(NULL, 0));
    if (entry == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_list_append(prepared, &entry->link);
    return RB_OK;
}

void rb_js_group_discard(struct rb_js_group *group, struct rb_list *prepared)
{
    while (!rb_list_empty(prepared)) {
        rb_js_group_release(group, group_entry_of(prepared->next), 0);
    }
}

enum rb_err rb_js_group_propose_prepared(struct rb_js_group *group, struct rb_list *prepared,
                                         struct rb_js_waiter *waiter)
{
    struct rb_js_entry *entry = group_entry_of(prepared->next);
    enum rb_err err = admit(group, entry->type, false, entry->body_bytes);
    while (err == RB_OK && !rb_list_empty(prepared)) {
        entry = group_entry_of(rb_list_pop(prepared));
        entry->proposed_ns = rb_env_now(group->options.env);
        err = enqueue(group, entry);
    }
    if (err == RB_OK) {
        entry->waiter = waiter;
    }
    return err;
}

/* ---------------------------------------------------------------- applying */

/* The command that is under way has its outcome. */
static void finish(struct rb_js_group *group, const void *outcome)
{
    struct rb_js_entry *entry = group->current;
    group->current = NULL;
    if (__builtin_expect(group->stage != NULL, 0) && entry->staged != NULL) {
        rb_js_stage_end(group, entry);
    }
    if (!rb_js_group_stopped(group)) {
        set_state(group, RB_JS_GROUP_READY);
    }
    rb_js_group_end_entry(group, entry, RB_OK, outcome);
}

void rb_js_group_apply(struct rb_js_group *group, struct rb_js_entry *entry)
{
    struct rb_command command;
    const void *outcome = NULL;
    rb_assert(entry->index == group->applied + 1 && entry->index <= group->committed);
    enum rb_err err = rb_command_decode(entry->type, group_body(entry), &command);
    rb_assert(err == RB_OK); /* encoded here, or checked when it came */
    set_state(group, RB_JS_GROUP_APPLYING);
    group->current = entry;
    group->applied = entry->index;
    group->log_bytes += entry->body_bytes + RECORD_BYTES;
    entry->holds |= RB_JS_HOLD_COMMAND;
    group->options.apply(group->options.owner, &command, entry->index, &outcome);
    if (group->state != RB_JS_GROUP_SUSPENDED && group->current != NULL) {
        finish(group, outcome);
    }
}

bool rb_js_group_apply_committed(struct rb_js_group *group, uint32_t count_max)
{
    uint32_t count = 0;
    for (; group->state == RB_JS_GROUP_READY && group->applied < group->committed; count++) {
        struct rb_list *first = group->pending.next;
        if (count == count_max || group->yields) {
            group_want_turn(group);
            break;
        }
        if (first != &group->pending && group_entry_of(first)->index == group->applied + 1) {
            rb_js_group_apply(group, group_entry_of(first));
        } else if (!group->engine->apply_other(group)) {
            break;
        }
    }
    return count > 0;
}

void rb_js_group_suspend(struct rb_js_group *group)
{
    set_state(group, RB_JS_GROUP_SUSPENDED);
}

void rb_js_group_resume(struct rb_js_group *group, const void *outcome)
{
    rb_assert(rb_js_group_suspended(group));
    group_want_turn(group);
    finish(group, outcome);
    check_group(group);
}

void rb_js_group_pause(struct rb_js_group *group, bool paused)
{
    if (!rb_js_group_stopped(group) && paused != (group->state == RB_JS_GROUP_PAUSED)) {
        set_state(group, paused ? RB_JS_GROUP_PAUSED : RB_JS_GROUP_READY);
        if (!paused) {
            group_want_turn(group);
        }
    }
}

static void measure_write(struct rb_js_group *group, struct rb_js_entry *entry)
{
    const struct rb_js_group_options *options = &group->options;
    bool commits = entry->commit_on_write && options->commit_ns != NULL;
    if (entry->write.err == RB_OK && (commits || entry->sent_ns != 0)) {
        uint64_t now_ns = rb_env_now(options->env);
        if (commits) {
            rb_histogram_add(options->commit_ns, now_ns - entry->proposed_ns);
        }
        if (entry->sent_ns != 0) {
            rb_js_pace_written(options->pace, entry->body_bytes, now_ns - entry->sent_ns, now_ns);
        }
    }
    if (entry->sent_ns != 0) {
        rb_js_pace_remove(options->pace, entry->body_bytes);
        entry->sent_ns = 0;
    }
}

/* A command that its write commits is applied at once, unless earlier ones wait for a turn. */
void rb_js_group_written(struct rb_wal_write *write)
{
    struct rb_js_entry *entry = write->owner;
    struct rb_js_group *group = entry->group;
    rb_assert(write->tag == RB_JS_WRITE_ENTRY && (entry->holds & RB_JS_HOLD_WRITE) != 0);
    measure_write(group, entry);
    if (write->err != RB_OK) {
        rb_js_group_stop(group, write->err);
    } else if (!entry->commit_on_write) {
        group_want_turn(group);
    } else if (entry->index > group->committed) {
        group->committed = entry->index;
    }
    bool due = entry->commit_on_write && group->state == RB_JS_GROUP_READY &&
               entry->index == group->applied + 1;
    group->io_count--;
    rb_js_group_release(group, entry, RB_JS_HOLD_WRITE);
    if (due && group->yields) {
        group_want_turn(group);
    } else if (due) {
        rb_js_group_apply(group, entry);
    }
    check_group(group);
}

bool rb_js_group_turn(struct rb_js_group *group)
{
    rb_list_remove(&group->link);
    group->yields = false;
    check_group(group);
    bool worked = !rb_js_group_stopped(group) && group->engine->turn(group);
    check_group(group);
    return worked;
}

void rb_js_group_retry(struct rb_js_group *group)
{
    group->no_space = group->log_busy = false;
    group_want_turn(group);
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
    group->log_bytes += record->body.len + RECORD_BYTES;
    group->options.apply(group->options.owner, &command, record->index, &outcome);
    return RB_OK;
}

/* ---------------------------------------------------------------- stopping */

/* A command inside apply() is left to finish(). */
static void stop(struct rb_js_group *group, enum rb_err err, bool power_lost)
{
    if (rb_js_group_stopped(group)) {
        return;
    }
    struct rb_js_entry *current = group->current;
    bool suspended = rb_js_group_suspended(group);
    set_state(group, RB_JS_GROUP_STOPPED);
    /* The log may name its staged records, so they last as long as the store. */
    group->stage = NULL;
    rb_js_group_fail_unsent(group, err);
    if (suspended) {
        group->current = NULL;
        rb_js_group_end_entry(group, current, err, NULL);
    } else if (current != NULL) {
        rb_js_group_unlink(group, current);
    }
    while (!rb_list_empty(&group->pending)) {
        rb_js_group_end_entry(group, group_entry_of(group->pending.next), err, NULL);
    }
    if (group->engine->stopped != NULL) {
        group->engine->stopped(group, err, power_lost);
    }
    check_group(group);
}

void rb_js_group_stop(struct rb_js_group *group, enum rb_err err)
{
    stop(group, err, false);
}

/* Writes in flight get no event. */
void rb_js_group_abandon(struct rb_js_group *group)
{
    stop(group, RB_ERR_CANCELED, true);
    while (!rb_list_empty(&group->writing)) {
        rb_js_group_release(group, group_entry_of(group->writing.next), RB_JS_HOLD_WRITE);
    }
    group->io_count = 0;
}

void rb_js_group_yield(struct rb_js_group *group, enum rb_err err)
{
    if (group->engine->yield != NULL) {
        group->engine->yield(group, err);
    }
}

/* ---------------------------------------------------------------- questions */

/* The backlog's limit is what the log writes in `moment_count` moments, and at most half of what the group may hold.
 * True if the backlog exceeds that limit divided by `part`. */
static bool waits_beyond(const struct rb_js_group *group, uint32_t moment_count, uint32_t part)
{
    const struct rb_js_group_options *const options = &group->options;
    return options->pace != NULL &&
           (group->pending_count > options->pending_max / 2 / part ||
            group->pending_bytes > rb_min(moment_count * rb_js_pace_moment(options->pace),
                                          options->pending_bytes_max / 2) /
                                       part);
}

bool rb_js_group_waits(const struct rb_js_group *group, uint32_t part)
{
    return waits_beyond(group, 1, part);
}

bool rb_js_group_overflows(const struct rb_js_group *group)
{
    return waits_beyond(group, 2, 1);
}

uint64_t rb_js_group_oldest(const struct rb_js_group *group)
{
    if (group->current != NULL) {
        return group->current->proposed_ns;
    }
    if (!rb_list_empty(&group->pending)) {
        return group_entry_of(group->pending.next)->proposed_ns;
    }
    return group->engine->oldest_other == NULL ? UINT64_MAX : group->engine->oldest_other(group);
}

static bool entry_passes(const struct rb_js_entry *entry, rb_js_command_test test, const void *ctx)
{
    struct rb_command command;
    return entry != nullptr && entry->staged == nullptr &&
           rb_command_decode(entry->type, group_body(entry), &command) == RB_OK &&
           test(&command, ctx);
}

bool rb_js_group_all_pass(const struct rb_js_group *group, rb_js_command_test test, const void *ctx)
{
    const struct rb_js_engine *const engine = group->engine;
    bool pass = group->state == RB_JS_GROUP_READY &&
                rb_js_group_newest(group) - group->applied <= TESTED_MAX;
    for (struct rb_list *link = group->pending.next; pass && link != &group->pending;
         link = link->next) {
        pass = entry_passes(group_entry_of(link), test, ctx);
    }
    for (uint64_t index = group->applied + 1;
         pass && engine->entry_at != nullptr && index <= group->last; index++) {
        const struct rb_js_entry *const entry = engine->entry_at(group, index);
        pass = (entry != nullptr && entry->own) || entry_passes(entry, test, ctx);
    }
    return pass;
}

void rb_js_group_hurry(struct rb_js_group *group)
{
    if (group->unsent != nullptr && !group->hurries) {
        group->hurries = true;
        group_want_turn(group);
    }
}

struct rb_js_group_status rb_js_group_status(const struct rb_js_group *group)
{
    return group->engine->status(group);
}

bool rb_js_group_member(const struct rb_js_group *group, uint32_t i,
                        struct rb_raft_progress *ret_progress)
{
    return group->engine->member != NULL && group->engine->member(group, i, ret_progress);
}

bool rb_js_group_find(const struct rb_js_group *group, uint64_t node,
                      struct rb_raft_progress *ret_progress)
{
    for (uint32_t i = 0; rb_js_group_member(group, i, ret_progress); i++) {
        if (ret_progress->member.id.node == node) {
            return true;
        }
    }
    return false;
}

enum rb_err rb_js_group_read(struct rb_js_group *group, struct rb_js_read *read)
{
    return group->engine->read(group, read);
}

uint64_t rb_js_group_trim(const struct rb_js_group *group, uint64_t through)
{
    return group->engine->trim(group, through);
}
