/* engine.h - what commits the commands of a group, and what the group offers it. There are two
 * engines: local commit (local.c) and raft commit (js/replica). Others use group.h.
 *
 * The engine takes commands from the queue, gives them their indexes, writes them and raises
 * `committed`. The group applies them, tells their waiters and frees them. On the way of each message
 * that costs one call through the table; the helpers here are inline for the same reason. */
#pragma once

#include <string.h>

#include "js/group/group.h"
#include "js/group/pace.h"
#include "js/group/stage.h"
#include "ringbus/check.h"

/** Commands that a group applies in one turn when it is behind. */
#define RB_JS_APPLY_MAX 1024u

/** Who needs an entry. It is freed when the last one lets go. */
enum rb_js_entry_hold {
    RB_JS_HOLD_COMMAND = 1, /* the group: it is pending or being applied */
    RB_JS_HOLD_WRITE = 2,   /* the log */
    RB_JS_HOLD_ENGINE = 4,
};

struct rb_js_entry {
    struct rb_list link; /* in group->pending or group->writing, or in a list of the engine */
    struct rb_wal_write write;
    struct rb_js_group *group;
    struct rb_js_waiter *waiter; /* may be &replier.waiter; NULL: no waiter */
    struct rb_js_replier replier;
    struct rb_msgstage *staged; /* its message in the store (stage.h); NULL: none */
    uint64_t index;             /* 0: in the queue */
    uint64_t proposed_ns;
    uint64_t sent_ns;           /* while the log's pace counts it: when it went there; else 0 */
    uint32_t body_bytes, bytes; /* bytes: size of the entry's block */
    uint8_t type;
    uint8_t holds;        /* enum rb_js_entry_hold */
    bool own;             /* proposed here, and counted in pending_count */
    bool counted;         /* not own, and in the pace's unapplied_bytes */
    bool is_volatile;     /* rb_command.is_volatile */
    bool may_wait;        /* rb_command.may_wait */
    bool urgent;          /* likewise */
    bool commit_on_write; /* the engine needs no confirmation but that of the disk */
    uint8_t body[];       /* the command, then the reply subject */
};

/** A function that is marked "optional" may be NULL. */
struct rb_js_engine {
    /** Why it refuses such a command now; RB_OK: it does not. Optional. */
    enum rb_err (*refuse)(struct rb_js_group *group, bool grows);
    /** `entry` has just joined the queue. After an error it is gone. Optional: else a turn follows. */
    enum rb_err (*submit)(struct rb_js_group *group, struct rb_js_entry *entry);
    /** True: there was work. */
    bool (*turn)(struct rb_js_group *group);
    /** Applies the next entry, which is not an own command. False: later. Optional if all are own. */
    bool (*apply_other)(struct rb_js_group *group);
    /** rb_js_group_oldest() when no own command waits. Optional. */
    uint64_t (*oldest_other)(const struct rb_js_group *group);
    /** The entry at an index behind `applied`; NULL: it is not in memory. Optional if all are own. */
    const struct rb_js_entry *(*entry_at)(const struct rb_js_group *group, uint64_t index);
    /** The group has stopped and told its waiters. Optional. */
    void (*stopped)(struct rb_js_group *group, enum rb_err err, bool power_lost);
    /** Frees the engine's state. Optional. */
    void (*deinit)(struct rb_js_group *group);
    /** Asserts the engine's rules. */
    void (*check)(const struct rb_js_group *group);
    /* These are as in group.h; `yield` and `member` are optional. */
    void (*yield)(struct rb_js_group *group, enum rb_err err);
    struct rb_js_group_status (*status)(const struct rb_js_group *group);
    bool (*member)(const struct rb_js_group *group, uint32_t i,
                   struct rb_raft_progress *ret_progress);
    enum rb_err (*read)(struct rb_js_group *group, struct rb_js_read *read);
    uint64_t (*trim)(const struct rb_js_group *group, uint64_t through);
};
extern const struct rb_js_engine rb_js_local_engine;

/** Applies the command behind `applied`, and ends it unless apply() suspends it. */
void rb_js_group_apply(struct rb_js_group *group, struct rb_js_entry *entry);
/** Applies at most so many committed commands, and asks for a turn if more wait. True: it applied some. */
bool rb_js_group_apply_committed(struct rb_js_group *group, uint32_t count_max);
/** Removes an entry from `pending`, or whichever list has it. */
void rb_js_group_unlink(struct rb_js_group *group, struct rb_js_entry *entry);
/** Ends a command: it leaves its list, its waiter is told, and the group lets go of it. */
void rb_js_group_end_entry(struct rb_js_group *group, struct rb_js_entry *entry, enum rb_err err,
                           const void *outcome);
/** Ends all commands of the queue with `err`. */
void rb_js_group_fail_unsent(struct rb_js_group *group, enum rb_err err);
/** Drops a hold (or none: 0), and frees the entry if nobody else has one. */
void rb_js_group_release(struct rb_js_group *group, struct rb_js_entry *entry, uint8_t hold);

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

static inline struct rb_js_entry *group_next(const struct rb_js_group *group,
                                             const struct rb_js_entry *entry)
{
    return entry->link.next == &group->pending ? NULL : group_entry_of(entry->link.next);
}

/* True for commands that enlarge a stream; these are refused before others. */
static inline bool group_grows(uint8_t type)
{
    return rb_command_stores(type) || type == RB_COMMAND_SKIP || type == RB_COMMAND_EPOCH ||
           type == RB_COMMAND_CONSUMER || type == RB_COMMAND_RECALL;
}

/* True if the entry may use the log's reserve. */
static inline bool group_is_urgent(const struct rb_js_entry *entry)
{
    return !group_grows(entry->type) || entry->urgent || entry->group->options.urgent;
}

static inline void group_tell(struct rb_js_entry *entry, enum rb_err err, const void *outcome)
{
    struct rb_js_waiter *waiter = entry->waiter;
    entry->waiter = NULL;
    if (waiter != NULL) {
        waiter->done(waiter, err, outcome);
    }
}

/* True if the first entry of the queue has to wait. The log gets as much as it writes in a few seconds;
 * the others wait here, so that other groups need not wait for them. Each group may always have one
 * command in the log. */
static inline bool group_queue_waits(const struct rb_js_group *group)
{
    const struct rb_js_group_options *options = &group->options;
    return group_grows(group->unsent->type) &&
           ((options->must_wait != NULL && options->must_wait(options->owner)) ||
            (options->pace != NULL && group->pending_count > group->unsent_count &&
             !rb_js_pace_allows(options->pace, group->unsent->body_bytes)));
}

/* An entry that nobody holds, for a body of `body_bytes` and `more_bytes` behind it. NULL: no memory. */
static inline struct rb_js_entry *group_new_entry(struct rb_js_group *group, uint8_t type,
                                                  size_t body_bytes, size_t more_bytes)
{
    size_t bytes = sizeof(struct rb_js_entry) + body_bytes + more_bytes;
    struct rb_js_entry *entry = rb_js_pools_take(group->options.pools, bytes);
    if (entry == NULL) {
        return NULL;
    }
    rb_list_init(&entry->link);
    entry->group = group;
    entry->waiter = NULL;
    entry->staged = NULL;
    entry->index = entry->sent_ns = 0;
    entry->proposed_ns = group->options.commit_ns == NULL ? 0 : rb_env_now(group->options.env);
    entry->body_bytes = (uint32_t)body_bytes;
    entry->bytes = (uint32_t)bytes;
    entry->type = type;
    entry->holds = 0;
    entry->own = entry->counted = false;
    entry->is_volatile = entry->may_wait = entry->urgent = entry->commit_on_write = false;
    return entry;
}

static inline struct rb_slice group_body(const struct rb_js_entry *entry)
{
    return rb_slice_of(entry->body, entry->body_bytes);
}

/* The first entry of the queue leaves it, and stays in `pending`. */
static inline struct rb_js_entry *group_dequeue(struct rb_js_group *group)
{
    struct rb_js_entry *entry = group->unsent;
    group->unsent = group_next(group, entry);
    group->unsent_count--;
    return entry;
}

/* The log has accepted `entry->write` at `now_ns`; rb_js_group_written() follows. */
static inline void group_writing(struct rb_js_group *group, struct rb_js_entry *entry,
                                 uint64_t now_ns)
{
    entry->holds |= RB_JS_HOLD_WRITE;
    group->io_count++;
    if (entry->own && group->options.pace != NULL) {
        entry->sent_ns = now_ns;
        rb_js_pace_add(group->options.pace, entry->body_bytes, now_ns);
    }
}

static inline void group_count_unapplied(const struct rb_js_group *group, uint64_t change_bytes)
{
    if (group->options.pace != NULL) {
        group->options.pace->unapplied_bytes += change_bytes;
    }
}
