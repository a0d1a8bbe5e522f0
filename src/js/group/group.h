/* group.h - one raft group: commands in, committed commands out, in order.
 *
 * A group begins with a single voter: a durable command is committed. rb_js_replica_open() (replica.h)
 * makes it one of several members; then a command is committed when a majority has it. Code above
 * this header need not know which it is: only the leader's rb_js_group_propose() succeeds.
 *
 *   propose() -> queue -> the log: `last` -> durable: `committed` -> apply(): `applied` -> done()
 *
 * A command gets its index when the log accepts it; a refused command uses no index.
 *
 * 1. apply() runs once per committed command, in order, also for commands read back after a restart
 *    (then `entry` is NULL).
 * 2. Nothing is applied, and no done() called with RB_OK, before the command is durable.
 * 3. When the log fails or the group ends, done() gets the error for every waiting command.
 * 4. apply() may leave its command unfinished: rb_js_group_suspend(). Until rb_js_group_resume() no
 *    other command of this group is applied, while other groups go on. So long work runs in slices
 *    (base/chore.h) and is still atomic for clients.
 * A memory stream's group has no log: a command is committed at the end of the turn that proposed
 * it. A lazy group (an operator's choice) also commits then, once the log has accepted the command;
 * rule 2 does not hold for it.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "js/group/command.h"
#include "js/group/pools.h"
#include "ringbus/env.h"
#include "ringbus/mem.h"
#include "ringbus/metric.h"
#include "ringbus/storage.h"

struct rb_js_entry;
struct rb_js_group;
struct rb_js_stage;
struct rb_js_replica;

/** Values of write->tag for writes to the log. */
enum rb_js_write_tag {
    RB_JS_WRITE_ENTRY = 1, /* of a group (group.c) */
    RB_JS_WRITE_STREAM,    /* of struct rb_js_stream, the owner: creation, drop, drop of a prefix */
    RB_JS_WRITE_HOME,      /* states that concern all streams (recover.c) */
    RB_JS_WRITE_META,      /* the home's identity (meta/identity.c) */
    RB_JS_WRITE_PEERS,     /* what the home knows of other homes' logs (peers_known.c) */
};

/** Embedded in the proposer of a command; `done` runs after apply(), or with an error. */
struct rb_js_waiter {
    void (*done)(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome);
};

/**
 * A waiter inside the group's entry, for answers to messages; needs no memory of the proposer.
 * Valid until done() returns.
 */
struct rb_js_replier {
    struct rb_js_waiter waiter;
    void *ctx;
    struct rb_slice reply;
};

struct rb_js_group_options {
    struct rb_wal *log;             /* NULL: a memory stream */
    struct rb_js_pools *pools;      /* of entries */
    struct rb_env *env;             /* clock */
    struct rb_list *ready;          /* groups that need rb_js_group_turn() */
    struct rb_histogram *commit_ns; /* NULL: not measured */
    struct rb_js_pace *pace; /* of the log; NULL: only the bounds below apply; needs commit_ns */
    bool lazy;
    uint64_t id;
    void *owner; /* passed to `apply` */
    /** Applies a command. done() gets `*ret_outcome`, whose memory belongs to the owner. */
    void (*apply)(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome);
    /**
     * True: commands that add messages wait, as when the log is full; asked once a turn. NULL:
     * never.
     */
    bool (*must_wait)(const void *owner);
    uint32_t pending_max;       /* commands waiting; 0: 100,000 */
    uint64_t pending_bytes_max; /* 0: 640 MiB */
};

struct rb_js_group {
    struct rb_js_group_options options;
    uint64_t term;
    uint64_t last; /* index of the newest command that the log took */
    /* commands up to this index may be applied; also kept by a memory group, which has no log */
    uint64_t committed;
    uint64_t applied;           /* the newest command that was applied or is being applied */
    struct rb_list pending;     /* entries in order: first those in the log, then the queue */
    struct rb_js_entry *unsent; /* first of the queue; NULL: it is empty */
    uint32_t pending_count, unsent_count;
    uint64_t pending_bytes;
    uint64_t log_bytes;  /* of commands applied since this was last set to 0 */
    struct rb_list link; /* in options.ready */
    bool stopped, no_space;
    bool suspended;                      /* the command at index `applied` is not finished */
    bool paused;                         /* no further command is applied */
    bool held;                           /* new commands stay in the queue */
    struct rb_js_entry *suspended_entry; /* of that command, while it is applied */
    uint32_t backlog_count; /* entries that became durable meanwhile, first in `pending` */
    /* `unsent` waits for the disk's writes; rb_js_group_turn() can do nothing before */
    bool log_busy;
    enum rb_err stopped_by;
    struct rb_js_replica *replica; /* of a group of several members; NULL: this one is alone */
    struct rb_js_stage *stage;     /* stage.h; NULL: all commands are logged whole */
};

void rb_js_group_init(struct rb_js_group *group, const struct rb_js_group_options *options);
/** Call when no command waits. */
void rb_js_group_deinit(struct rb_js_group *group);
/**
 * Proposes a command and copies its bytes. `waiter` may be NULL; it is lent until done(). Errors:
 * RB_ERR_FULL: too much waits (pending_max, and for commands that enlarge the stream also the
 * pace). RB_ERR_SPACE: the disk has no space for entries, or a majority's disks have not. RB_ERR_IO:
 * the group has stopped. RB_ERR_MEMORY. RB_ERR_LIMIT: longer than the log accepts. RB_ERR_LEADER:
 * another member leads (replica.h); done() gets this as well when the next leader removed the
 * command.
 */
RB_MUST_CHECK enum rb_err rb_js_group_propose(struct rb_js_group *group,
                                              const struct rb_command *command,
                                              struct rb_js_waiter *waiter);
/** The same; `done` gets a struct rb_js_replier with `ctx` and a copy of `reply`. */
RB_MUST_CHECK enum rb_err rb_js_group_propose_reply(
    struct rb_js_group *group, const struct rb_command *command,
    void (*done)(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome), void *ctx,
    struct rb_slice reply);
/** Encodes a command and adds it to the list `prepared`; the group is not changed. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_js_group_prepare(struct rb_js_group *group,
                                              const struct rb_command *command,
                                              struct rb_list *prepared);
/**
 * Proposes them one behind the other, if the first would be accepted; `waiter` is for the last. After
 * an error some may be proposed, and the rest is still in the list.
 */
RB_MUST_CHECK enum rb_err rb_js_group_propose_prepared(struct rb_js_group *group,
                                                       struct rb_list *prepared,
                                                       struct rb_js_waiter *waiter);
void rb_js_group_discard(struct rb_js_group *group, struct rb_list *prepared);
/**
 * True if more waits than the log writes in a moment, or more than half of what may wait; with
 * `part` 2, more than half of that. Always false for a group without a pace.
 */
bool rb_js_group_waits(const struct rb_js_group *group, uint32_t part);
/**
 * Index that the newest proposal will have. If the log refuses an earlier one, that one and all
 * later ones end with an error.
 */
static inline uint64_t rb_js_group_newest(const struct rb_js_group *group)
{
    return group->last + group->unsent_count;
}
/** True while a proposed command is not applied, or not finished. */
static inline bool rb_js_group_busy(const struct rb_js_group *group)
{
    return group->applied != rb_js_group_newest(group) || group->suspended;
}
/**
 * When the oldest such command was proposed (env's clock), or came from the leader; UINT64_MAX: there is none. Needs
 * commit_ns.
 */
uint64_t rb_js_group_oldest(const struct rb_js_group *group);
/**
 * Ends the group: no further command is applied. Waiters get `err`; those whose write is in flight
 * get it when the write ends, or at once. `pending_count` is 0 when no write is in flight.
 */
void rb_js_group_stop(struct rb_js_group *group, enum rb_err err);
/**
 * Call when the group's leader is elsewhere: drops commands that the log has not taken. All waiters
 * get `err`, since nobody here decides what becomes of the others.
 */
void rb_js_group_yield(struct rb_js_group *group, enum rb_err err);
/**
 * Frees all waiting commands, whose waiters get RB_ERR_CANCELED. For a simulated power loss, after
 * which the log is not written.
 */
void rb_js_group_abandon(struct rb_js_group *group);
/** Call when the log has space again. */
void rb_js_group_retry(struct rb_js_group *group);
/** Takes a WRITTEN event of the log whose write->tag is RB_JS_WRITE_ENTRY, and applies commands. */
void rb_js_group_written(struct rb_wal_write *write);
/**
 * Sends commands that the log had no space for, and commits those of a memory group. Called once a
 * turn for groups in options.ready. True: there was work.
 */
bool rb_js_group_turn(struct rb_js_group *group);
/** Call between two commands: true stops applying, false continues. */
void rb_js_group_pause(struct rb_js_group *group, bool paused);
/**
 * True: new commands stay in the queue, so that no write is in flight after a while. That ends with
 * false, or when rb_js_replica_open() makes the group one of several.
 */
void rb_js_group_hold(struct rb_js_group *group, bool held);
/**
 * Call only from apply() of a proposed command, not of one read back: the command continues after
 * apply() returned.
 */
void rb_js_group_suspend(struct rb_js_group *group);
/**
 * Ends the suspended command; its waiter gets `outcome`. Never call this from apply(). A stopped
 * group is not suspended.
 */
void rb_js_group_resume(struct rb_js_group *group, const void *outcome);
/**
 * After a restart: skips commands up to `index`, because a checkpoint contains their effects or the
 * log lost them.
 */
void rb_js_group_pass(struct rb_js_group *group, uint64_t index);
/**
 * After a restart: applies a command that was read back from the log. Index must be applied + 1.
 * RB_ERR_CORRUPT.
 */
RB_MUST_CHECK enum rb_err rb_js_group_replay(struct rb_js_group *group,
                                             const struct rb_wal_record *record);
