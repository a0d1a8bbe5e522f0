/* group_inside.h - the entry of a command, and what groups of one and of several members do alike. Only
 * src/js/group includes it. Inline, since it is on the way of each message. */
#pragma once

#include <string.h>

#include "js/group/group.h"
#include "js/group/pace.h"
#include "ringbus/check.h"

#define RB_JS_RECORD_BYTES 40u /* bytes that the log adds to a command */

struct rb_msgstage;

struct rb_js_entry {
    struct rb_list link; /* in group->pending */
    struct rb_wal_write write;
    struct rb_js_group *group;
    struct rb_js_waiter *waiter; /* may be &replier.waiter; NULL: no waiter */
    struct rb_js_replier replier;
    /* its message in the store, while group->stage is set; NULL: none */
    struct rb_msgstage *staged;
    uint64_t index; /* 0: not in the log yet */
    uint64_t proposed_ns;
    uint64_t sent_ns;           /* when it went to a log with a pace; 0: not yet */
    uint32_t body_bytes, bytes; /* bytes: size of the entry's block */
    uint8_t type;
    bool applied;
    bool waits;     /* written, in the backlog or suspended */
    bool mine;      /* of a group of several: proposed here and not finished, so in `pending` */
    bool kept;      /* the same: the group's tail has it (tail.c) */
    uint8_t body[]; /* the command, then the reply subject */
};

/* stage.c; only while group->stage is set */
/** True if a new entry is to be queued, and rb_js_stage_more() called when it is pending. */
bool rb_js_stage_wants(struct rb_js_group *group, const struct rb_js_entry *entry);
void rb_js_stage_more(struct rb_js_group *group);
/**
 * Offers the place of a staged entry to the log. RB_ERR_FULL also while its record is not durable;
 * RB_ERR_MISSING: it is to be logged whole.
 */
RB_MUST_CHECK enum rb_err rb_js_stage_send(struct rb_js_group *group, struct rb_js_entry *entry);
/** Call before an entry leaves `pending`. */
void rb_js_stage_unlink(struct rb_js_group *group, const struct rb_js_entry *entry);
/** Call before a staged entry is freed. */
void rb_js_stage_end(struct rb_js_group *group, struct rb_js_entry *entry);

static inline bool group_has_staged(const struct rb_js_group *group,
                                    const struct rb_js_entry *entry)
{
    return __builtin_expect(group->stage != NULL, 0) && entry->staged != NULL;
}

/* Most groups have one; the compiler takes a pointer for set. */
static inline bool group_has_members(const struct rb_js_group *group)
{
    return __builtin_expect(group->replica != NULL, 0);
}

/* True if no command may be applied now. */
static inline bool group_stands(const struct rb_js_group *group)
{
    return group->suspended || group->paused;
}

static inline void group_want_turn(struct rb_js_group *group)
{
    if (rb_list_empty(&group->link)) {
        rb_list_append(group->options.ready, &group->link);
    }
}

static inline struct rb_js_entry *group_entry_of(struct rb_list *link)
{
    return RB_CONTAINER(link, struct rb_js_entry, link);
}

static inline struct rb_js_entry *group_next(struct rb_js_group *group, struct rb_js_entry *entry)
{
    return entry->link.next == &group->pending ? NULL : group_entry_of(entry->link.next);
}

static inline void group_unlink(struct rb_js_group *group, struct rb_js_entry *entry)
{
    if (__builtin_expect(group->stage != NULL, 0)) {
        rb_js_stage_unlink(group, entry);
    }
    rb_list_remove(&entry->link);
    group->pending_count--;
    group->pending_bytes -= entry->body_bytes;
    if (entry->sent_ns != 0) {
        rb_js_pace_remove(group->options.pace, entry->body_bytes);
    }
}

/* True for commands that enlarge a stream; these are refused before others. */
static inline bool group_grows(uint8_t type)
{
    return type == RB_COMMAND_PUBLISH || type == RB_COMMAND_BATCH || type == RB_COMMAND_SKIP ||
           type == RB_COMMAND_CONSUMER || type == RB_COMMAND_BATCH_PART;
}

static inline void group_free(struct rb_js_group *group, struct rb_js_entry *entry)
{
    if (group_has_staged(group, entry)) {
        rb_js_stage_end(group, entry);
    }
    rb_js_pools_give(group->options.pools, entry, entry->bytes);
}

static inline void group_tell(struct rb_js_entry *entry, enum rb_err err, const void *outcome)
{
    struct rb_js_waiter *waiter = entry->waiter;
    entry->waiter = NULL;
    if (waiter != NULL) {
        waiter->done(waiter, err, outcome);
    }
}

/* True if the entry has to wait in the queue. The log gets as much as it writes in a few seconds;
 * the rest waits here, so that other groups need not wait for it. Each group may always have one
 * command in the log. */
static inline bool group_has_to_wait(const struct rb_js_group *group,
                                     const struct rb_js_entry *entry)
{
    const struct rb_js_group_options *options = &group->options;
    bool alone = rb_list_empty(&group->pending) || group_entry_of(group->pending.next) == entry;
    return (options->must_wait != NULL && options->must_wait(options->owner)) ||
           (options->pace != NULL && !alone &&
            !rb_js_pace_allows(options->pace, entry->body_bytes));
}

/* An entry for a body of `body_bytes`, and `more_bytes` behind it. NULL: no memory. */
static inline struct rb_js_entry *group_new_entry(struct rb_js_group *group, uint8_t type,
                                                  size_t body_bytes, size_t more_bytes)
{
    size_t bytes = sizeof(struct rb_js_entry) + body_bytes + more_bytes;
    struct rb_js_entry *entry = rb_js_pools_take(group->options.pools, bytes);
    if (entry == NULL) {
        return NULL;
    }
    entry->group = group;
    entry->waiter = NULL;
    entry->staged = NULL;
    entry->index = 0;
    entry->proposed_ns = group->options.commit_ns == NULL ? 0 : rb_env_now(group->options.env);
    entry->body_bytes = (uint32_t)body_bytes;
    entry->bytes = (uint32_t)bytes;
    entry->type = type;
    entry->applied = entry->waits = entry->mine = entry->kept = false;
    entry->sent_ns = 0;
    return entry;
}

/* Takes the first entry of the queue, which stays in `pending`. */
static inline struct rb_js_entry *group_dequeue(struct rb_js_group *group)
{
    struct rb_js_entry *entry = group->unsent;
    group->unsent = group_next(group, entry);
    group->unsent_count--;
    return entry;
}

/* group.c */
/** Applies a committed command, and tells its waiter unless that has suspended it. */
void rb_js_group_apply(struct rb_js_group *group, struct rb_js_entry *entry);
/** Ends the queue: the waiters of its commands get `err`. */
void rb_js_group_fail_unsent(struct rb_js_group *group, enum rb_err err);
