/* group.h - commands in, committed commands out, in order.
 *
 *   propose() -> queue -> the log: `last` -> `committed` -> apply(): `applied` -> done()
 *
 * An engine (engine.h) decides when a command is committed. A group begins with local commit
 * (local.c): a durable command is committed. rb_js_replica_open() changes to raft commit: a majority
 * must have it. Code above this header need not know which it is: only the leader's
 * rb_js_group_propose() succeeds, and a group with local commit always leads.
 *
 * A command gets its index when the log accepts it; a refused command uses no index.
 *
 * 1. apply() runs once per committed command, in order, also for commands read back after a restart.
 * 2. Nothing is applied, and no done() called with RB_OK, before the command is durable.
 * 3. When the log fails or the group ends, done() gets the error for every waiting command.
 * 4. apply() may leave its command unfinished: rb_js_group_suspend(). Until rb_js_group_resume() no
 *    other command of this group is applied, while other groups go on. So long work runs in slices
 *    (base/chore.h) and is still atomic for clients.
 * A memory stream's group has no log: a command is committed at the end of the turn that proposed
 * it. A lazy group (an operator's choice) also commits then, once the log has accepted the command;
 * rule 2 does not hold for it. Nor does it for a volatile command of a group with local commit.
 */
#pragma once

#include <stdint.h>

#include "base/list.h"
#include "js/group/command.h"
#include "js/group/pools.h"
#include "raft/raft.h"
#include "ringbus/env.h"
#include "ringbus/mem.h"
#include "ringbus/metric.h"
#include "ringbus/storage.h"

struct rb_js_engine;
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
    bool as_memory; /* for its commands */
    bool urgent;    /* all of them are, as those of the meta group: they delete streams */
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

/**
 *   PAUSED <--pause()--> READY --next command--> APPLYING --suspend()--> SUSPENDED
 *                          ^-----apply() returns-----'                       |
 *                          '-----------------------resume()------------------'
 *   any state --stop(), a failed write--> STOPPED
 *
 * In READY and PAUSED `current` is NULL, and all commands up to `applied` are finished. In APPLYING and
 * SUSPENDED `current` is the command at `applied`. Only READY applies a further command; all states but
 * STOPPED accept and commit some. In STOPPED no command waits, though writes may be in flight.
 */
enum rb_js_group_state {
    RB_JS_GROUP_READY,
    RB_JS_GROUP_APPLYING,
    RB_JS_GROUP_SUSPENDED,
    RB_JS_GROUP_PAUSED,
    RB_JS_GROUP_STOPPED,
};

struct rb_js_group {
    struct rb_js_group_options options;
    const struct rb_js_engine *engine;
    enum rb_js_group_state state;
    bool no_space;    /* the log has refused an entry for lack of space */
    bool log_busy;    /* a turn can do nothing before the disk's writes go on */
    bool yields;      /* apply() sets it: further commands wait for the group's next turn */
    bool hurries;     /* rb_js_group_hurry(), until the queue is empty */
    uint32_t version; /* of the last VERSION command that its owner has applied; 0: there is none */
    uint64_t term;
    uint64_t last;      /* index of the newest command that has one */
    uint64_t committed; /* commands up to this index may be applied */
    uint64_t applied;   /* the newest command that was applied or is being applied */
    struct rb_js_entry *current;
    struct rb_list pending; /* own commands that are not finished: with an index, then the queue */
    struct rb_js_entry *unsent; /* first of the queue; NULL: it is empty */
    struct rb_list writing;     /* entries that are finished, and whose write is in flight */
    uint32_t unsent_count;
    uint32_t pending_count;    /* own commands that are not finished, or not written */
    uint64_t pending_bytes;    /* of those */
    uint32_t io_count;         /* writes and reads of the log in flight */
    uint64_t log_bytes;        /* of commands applied since this was last set to 0 */
    struct rb_list link;       /* in options.ready */
    bool held;                 /* rb_js_group_hold() */
    struct rb_js_stage *stage; /* stage.h; NULL: all commands are logged whole */
    /* Indexes of raft commit. */
    uint64_t named;    /* no later entry of the log refers to a body in the store */
    uint64_t orphaned; /* no later entry has lost its staged record before it was applied */
    struct rb_js_replica *replica; /* the state of raft commit; NULL: commit is local */
};

static inline bool rb_js_group_stopped(const struct rb_js_group *group)
{
    return group->state == RB_JS_GROUP_STOPPED;
}
static inline bool rb_js_group_suspended(const struct rb_js_group *group)
{
    return group->state == RB_JS_GROUP_SUSPENDED;
}
/** True while a command is under way, or somebody has paused the group. */
static inline bool rb_js_group_blocked(const struct rb_js_group *group)
{
    return group->state != RB_JS_GROUP_READY && group->state != RB_JS_GROUP_STOPPED;
}
/** True if no own command waits, and the log has no operation of the group. */
static inline bool rb_js_group_idle(const struct rb_js_group *group)
{
    return group->pending_count == 0 && group->io_count == 0;
}

void rb_js_group_init(struct rb_js_group *group, const struct rb_js_group_options *options);
/** Call when the group is idle. */
void rb_js_group_deinit(struct rb_js_group *group);
/** For a local group whose stream gets a log, or loses it (both NULL); commands may be pending. */
void rb_js_group_set_log(struct rb_js_group *group, struct rb_wal *log, struct rb_js_pace *pace);
/**
 * Proposes a command and copies its bytes. `waiter` may be NULL; it is lent until done(). Errors:
 * RB_ERR_FULL: too much waits (pending_max, and for commands that enlarge the stream also the
 * pace). RB_ERR_SPACE: the disk has no space for entries, or a majority's disks have not. RB_ERR_IO:
 * the group has stopped. RB_ERR_MEMORY. RB_ERR_LIMIT: longer than the log accepts. RB_ERR_LEADER:
 * another replica leads; done() gets this as well when the next leader removed the
 * command.
 */
[[nodiscard]] enum rb_err rb_js_group_propose(struct rb_js_group *group,
                                              const struct rb_command *command,
                                              struct rb_js_waiter *waiter);
/** The same; `done` gets a struct rb_js_replier with `ctx` and a copy of `reply`. */
[[nodiscard]] enum rb_err rb_js_group_propose_reply(
    struct rb_js_group *group, const struct rb_command *command,
    void (*done)(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome), void *ctx,
    struct rb_slice reply);
/** Encodes a command and adds it to the list `prepared`; the group is not changed. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_group_prepare(struct rb_js_group *group,
                                              const struct rb_command *command,
                                              struct rb_list *prepared);
/**
 * Proposes them one behind the other, if the first would be accepted; `waiter` is for the last. After
 * an error some may be proposed, and the rest is still in the list.
 */
[[nodiscard]] enum rb_err rb_js_group_propose_prepared(struct rb_js_group *group,
                                                       struct rb_list *prepared,
                                                       struct rb_js_waiter *waiter);
void rb_js_group_discard(struct rb_js_group *group, struct rb_list *prepared);
/**
 * True if more waits than the log writes in a moment, or more than half of what may wait; with
 * `part` 2, more than half of that. Always false for a group without a pace.
 */
bool rb_js_group_waits(const struct rb_js_group *group, uint32_t part);
/** As rb_js_group_waits() with `part` 1, but with twice the bytes that the log writes in a moment. */
bool rb_js_group_overflows(const struct rb_js_group *group);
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
    return group->applied != rb_js_group_newest(group) || rb_js_group_suspended(group);
}
/**
 * When the oldest such command was proposed (env's clock), or came from the leader; UINT64_MAX: there is none. Needs
 * commit_ns.
 */
uint64_t rb_js_group_oldest(const struct rb_js_group *group);
typedef bool (*rb_js_command_test)(const struct rb_command *command, const void *ctx);
/** True if few commands are under way, also from another leader, and all of them pass the test. */
bool rb_js_group_all_pass(const struct rb_js_group *group, rb_js_command_test test,
                          const void *ctx);
/** A request waits for the queued commands, so they must not wait for others to share their round. */
void rb_js_group_hurry(struct rb_js_group *group);
/** Ends the group: no further command is applied, and waiters get `err`. */
void rb_js_group_stop(struct rb_js_group *group, enum rb_err err);
/**
 * Call when the group's leader is elsewhere: drops commands that the log has not taken. All waiters
 * get `err`, unless the engine will learn what becomes of their commands.
 */
void rb_js_group_yield(struct rb_js_group *group, enum rb_err err);
/**
 * Frees all waiting commands, whose waiters get RB_ERR_CANCELED. For a simulated power loss, after
 * which the log is not written.
 */
void rb_js_group_abandon(struct rb_js_group *group);
/** Call when the log has space again. */
void rb_js_group_retry(struct rb_js_group *group);
/** Handles a WRITTEN event of the log whose write->tag is RB_JS_WRITE_ENTRY, and applies commands. */
void rb_js_group_written(struct rb_wal_write *write);
/** Runs the engine; called once a turn for groups in options.ready. True: there was work. */
bool rb_js_group_turn(struct rb_js_group *group);
/** Call between two commands: true stops applying, false continues if it had stopped. */
void rb_js_group_pause(struct rb_js_group *group, bool paused);
/**
 * True: new commands stay in the queue, so that no write is in flight after a while. That ends with
 * false, or when rb_js_replica_open() changes the engine.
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
[[nodiscard]] enum rb_err rb_js_group_replay(struct rb_js_group *group,
                                             const struct rb_wal_record *record);

struct rb_js_group_status {
    bool leads;                     /* may propose */
    struct rb_raft_id self, leader; /* all zero: not known */
    uint64_t term, commit_index;
    /* by leaders since the start; more than commit_index: this replica lacks some */
    uint64_t told_commit_index;
    /* it has what a leader had at some moment since its start, and needs no snapshot */
    bool caught_up;
    uint64_t given_ns; /* when the leader before gave it the lead of this term; 0: none did */
    uint64_t found_ns; /* when it last learned of a leader */
    uint64_t
        elected_ns; /* the last such time after it was asked to vote, other than in a transfer */
    bool transfers; /* the lead of this term is given, not won */
    bool voter;     /* and its log has no damaged entry that is still to be applied */
    bool quiet;
    bool damaged;  /* its state is, and another voter can lead */
    bool changing; /* the last change of members is not committed: another leader may not have it */
};
struct rb_js_group_status rb_js_group_status(const struct rb_js_group *group);

static inline bool rb_js_group_may_serve_reads(const struct rb_js_group_status *status)
{
    return status->voter && status->caught_up && !status->damaged;
}
/**
 * The `i`th member; false: there are fewer. Only the leader knows what they have confirmed. A group with
 * local commit has no list of members.
 */
bool rb_js_group_member(const struct rb_js_group *group, uint32_t i,
                        struct rb_raft_progress *ret_progress);
/** The member on that node; false: there is none. */
bool rb_js_group_find(const struct rb_js_group *group, uint64_t node,
                      struct rb_raft_progress *ret_progress);

/** Embedded in whoever reads; lent until done(). */
struct rb_js_read {
    struct rb_list link;
    uint64_t ticket, index;
    /** RB_OK: the applied state has all that was acknowledged before the call. RB_ERR_LEADER. */
    void (*done)(struct rb_js_read *read, enum rb_err err);
};
/** A majority confirms that this replica still leads. With local commit done() comes at once. */
[[nodiscard]] enum rb_err rb_js_group_read(struct rb_js_group *group, struct rb_js_read *read);
/**
 * How far the log may be trimmed when a checkpoint has everything up to `through`: less while replicas
 * that are heard of fetch entries, unless the log is half full.
 */
uint64_t rb_js_group_trim(const struct rb_js_group *group, uint64_t through);
