/* local.c - local commit: the engine of a group with one voter, which asks nobody.
 *
 *   with a log:  a command is committed when its write has ended; a volatile one at once, unless others wait before it
 *   lazy:        at the end of the turn in which the log accepted it
 *   memory:      at the end of the turn that proposed it; it gets its index only then, so that a stream
 *                which moves into files finds all commands that are not applied in the queue
 */
#include "js/group/engine.h"

#define URGENT_WAIT_NS UINT64_C(3000000000) /* in which a checkpoint frees files of a full log */

/* Offers the first entry of the queue to the log. RB_ERR_FULL: later. Other errors end the queue. */
static enum rb_err send_first(struct rb_js_group *group, uint64_t now_ns)
{
    struct rb_js_entry *entry = group->unsent;
    const bool at_once = entry->is_volatile && group->committed == group->last;
    enum rb_err err = RB_ERR_MISSING;
    entry->write = (struct rb_wal_write){ .owner = entry,
                                          .tag = RB_JS_WRITE_ENTRY,
                                          .may_wait = entry->may_wait || at_once };
    if (group->held || group_queue_waits(group)) {
        err = RB_ERR_FULL;
    } else if (group->stage != NULL && entry->staged != NULL) {
        err = rb_js_stage_send(group, entry);
    }
    if (err == RB_ERR_MISSING) {
        err = (group_is_urgent(entry) ? rb_wal_append_urgent : rb_wal_append)(
            group->options.log, &entry->write, group->options.id, group->term, group->last + 1,
            entry->type, group_body(entry));
    }
    if (err == RB_ERR_SPACE && group_is_urgent(entry) &&
        now_ns < entry->proposed_ns + URGENT_WAIT_NS) {
        err = RB_ERR_FULL;
    }
    if (err == RB_OK) {
        group_dequeue(group)->index = ++group->last;
        entry->commit_on_write = true;
        group_writing(group, entry, now_ns);
        if (at_once) {
            group->committed = group->last;
            group_want_turn(group);
        }
    } else if (err != RB_ERR_FULL) {
        group->no_space |= err == RB_ERR_SPACE;
        rb_js_group_fail_unsent(group, err);
    }
    return err;
}

static enum rb_err submit(struct rb_js_group *group, struct rb_js_entry *entry)
{
    if (group->options.log == NULL || (group->stage != NULL && rb_js_stage_offer(group, entry))) {
        group_want_turn(group);
        return RB_OK;
    }
    enum rb_err err = entry == group->unsent ? send_first(group, entry->proposed_ns) : RB_ERR_FULL;
    group->log_busy = err == RB_ERR_FULL;
    if (err == RB_ERR_FULL || (err == RB_OK && group->options.lazy)) {
        group_want_turn(group);
        return RB_OK;
    }
    return err;
}

/* True: some entries were sent, or ended. */
static bool send_queue(struct rb_js_group *group)
{
    uint64_t now_ns = group->unsent == NULL ? 0 : rb_env_now(group->options.env);
    uint64_t last = group->last;
    enum rb_err err = RB_OK;
    while (group->unsent != NULL && err == RB_OK) {
        err = send_first(group, now_ns);
    }
    if (err == RB_ERR_FULL && !group->held) {
        group_want_turn(group);
    }
    group->log_busy = err == RB_ERR_FULL;
    return group->last > last || (err != RB_OK && err != RB_ERR_FULL);
}

/* Commands that apply() proposes meanwhile wait for the next turn. */
static void commit_in_memory(struct rb_js_group *group)
{
    for (uint32_t count = group->unsent_count; count > 0 && group->state == RB_JS_GROUP_READY;
         count--) {
        struct rb_js_entry *entry = group_dequeue(group);
        entry->index = group->committed = ++group->last;
        rb_js_group_apply(group, entry);
    }
    if (group->unsent != NULL && group->state == RB_JS_GROUP_READY) {
        group_want_turn(group);
    }
}

static bool turn(struct rb_js_group *group)
{
    if (group->options.log == NULL) {
        commit_in_memory(group);
        return true;
    }
    bool worked = rb_js_group_apply_committed(group, RB_JS_APPLY_MAX);
    worked |= send_queue(group);
    if (group->options.lazy && group->applied == group->committed) {
        group->committed = group->last;
        (void)rb_js_group_apply_committed(group, UINT32_MAX);
    }
    return worked;
}

void rb_js_group_hold(struct rb_js_group *group, bool held)
{
    if (group->held && !held) {
        group_want_turn(group);
    }
    group->held = held;
}

static void yield(struct rb_js_group *group, enum rb_err err)
{
    rb_js_group_fail_unsent(group, err);
    for (struct rb_list *link = group->pending.next; link != &group->pending; link = link->next) {
        group_tell(group_entry_of(link), err, NULL);
    }
}

static struct rb_js_group_status status(const struct rb_js_group *group)
{
    return (struct rb_js_group_status){
        .leads = true, .term = group->term, .commit_index = group->committed, .voter = true
    };
}

static enum rb_err read_at_once(struct rb_js_group *group, struct rb_js_read *read)
{
    read->done(read, RB_OK);
    return RB_OK;
}

static uint64_t trim(const struct rb_js_group *group, uint64_t through)
{
    return through;
}

/* Each index belongs to an own command, and without a lazy log each that is not committed is being written. */
static void check_local(const struct rb_js_group *group)
{
    rb_assert(group->committed <= group->last);
    if (!rb_js_group_stopped(group)) {
        rb_assert(group->last - group->applied <= group->pending_count - group->unsent_count);
        rb_assert(group->options.lazy || group->last - group->committed <= group->io_count);
    }
}

const struct rb_js_engine rb_js_local_engine = {
    .submit = submit,
    .turn = turn,
    .check = check_local,
    .yield = yield,
    .status = status,
    .read = read_at_once,
    .trim = trim,
};
