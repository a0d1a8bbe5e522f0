/* lifecycle.h - a stream is created, takes and loses the lead, gains replicas, changes its store, and is deleted.
 *
 * This room is above the other parts of a stream, and calls them: it hands each command to the state, and the
 * command's effects to the leader (apply.c).
 */
#pragma once

#include "js/lifecycle/checkpoint.h"
#include "js/lifecycle/reclaim.h"
#include "js/remote/remote.h"
#include "js/states.h"
#include "proto/node_hash.h"
#include "raft/raft.h"

/**
 *   RECORDS --durable--> OPENS_STORE --open--> COPIES_RECORD --next turn--> BEGINS --> LIVES
 *      `--a recovery opens the store, and replays the log----------------------------------^
 *   deleted, or not made --> DROPS --> ENDS_STORE --durable--> STORE_CLOSES --> STORE_GONE --> FREES
 *   the home closes, or the stream moves to another ---------------^
 */
enum rb_js_life_step {
    RB_JS_LIFE_RECORDS, /* the stream's record is written to the log */
    RB_JS_LIFE_OPENS_STORE,
    RB_JS_LIFE_COPIES_RECORD, /* the second copy of the record is written */
    RB_JS_LIFE_BEGINS,
    RB_JS_LIFE_LIVES,
    RB_JS_LIFE_DROPS,      /* two writes: "its files are to be removed", and the drop */
    RB_JS_LIFE_ENDS_STORE, /* when those have ended, the request is answered and the store removed */
    RB_JS_LIFE_STORE_CLOSES,
    RB_JS_LIFE_STORE_GONE,
    RB_JS_LIFE_FREES, /* in slices */
};

/** The operation in flight, for which the next step waits. */
enum rb_js_life_wait { RB_JS_AWAITS_NOTHING, RB_JS_AWAITS_LOG, RB_JS_AWAITS_STORE };

/** Both are 0 in an empty one. */
struct rb_js_seq_range {
    uint64_t first_seq, last_seq;
};

/** Other servers with a copy of a stream of nats-server, which has at most five replicas. */
static constexpr uint32_t RB_JS_HOLDERS_MAX = 4;

struct rb_js_life {
    struct rb_js_stream *stream;
    /* steps.c */
    enum rb_js_life_step step;
    enum rb_js_life_wait awaits;
    enum rb_err err;   /* the first of its creation or deletion */
    bool frees_bucket; /* it is deleted on all servers, and the log lacks its objects' names */
    bool files_marked; /* the log records that its files are to be removed */
    struct rb_js_change *waiting; /* changes that wait until the stream is created or deleted */
    struct rb_wal_write write, prefix_write;
    struct rb_list drop_link;  /* in js->streams->dropped, when the stream has no name */
    struct rb_list close_link; /* in a list of struct rb_js_shutdown */
    /* its home and its store */
    struct rb_js_location *location; /* held; NULL: of the meta group */
    struct rb_js_store_owner store_owner;
    uint64_t store_id;                 /* of the directory of its store; 0: not opened yet */
    bool damaged;                      /* the store reported damage since it was opened */
    bool moving_out;                   /* move/move.c has the stream */
    struct rb_js_migration *migration; /* move/migrate.c; NULL: none is under way */
    uint64_t stays_until_ns;           /* after one that was given up */
    bool imported;                     /* takeover/import.c fills it before it opens */
    /* spare.h */
    bool is_spare;                                          /* its directory outlives its drop */
    char holders[RB_JS_HOLDERS_MAX * RB_NODE_HASH_LEN + 1]; /* peer ids, one behind the other */
    /* role.c */
    struct rb_chore role_chore; /* opens or shuts consumers after a change of role */
    struct rb_list *changing;   /* the next one; NULL: that is not under way */
    /* its group */
    bool raises;                       /* version.c: a VERSION command waits */
    uint64_t first_incarnation;        /* to be noted as RB_JS_STATE_FIRST; 0: none */
    struct rb_js_promotion *promotion; /* grow.c: it becomes a replica; NULL: it does not */
    uint64_t grown_index;              /* the last command that was applied before that; 0: saved */
    struct rb_js_spill *spill; /* spill.c: its messages are copied into files; NULL: they are not */
    /* snapshots */
    uint64_t snapshot_ns; /* when it got its last one; 0: none since the start */
    struct rb_js_seq_range snapshot_repaired; /* the messages that it repaired in that snapshot */
    struct rb_list damaged_link; /* in js->snapshots: messages are looked for in other replicas */
    struct rb_list wanting_link; /* in js->snapshots: it waits for its turn to get one */
    uint64_t wanted_node;        /* from this server */
    struct rb_js_replica_point *view_point; /* where a view of the store is; lent by its reader */
    /* checkpoint.h */
    struct rb_js_saving saving;
    bool checkpointing, checkpoint_again;
    bool lacked_space; /* its last checkpoint; a full disk is tried each second, and logged once */
    uint64_t log_bytes_before, checkpoint_failed_ns;
    uint64_t look_bytes;           /* bytes of the log at which a checkpoint is considered again */
    struct rb_js_staging *staging; /* NULL: it is OFF */
    struct rb_js_waste waste;
};

/** True while a checkpoint's blob is made, or the store writes it. */
static inline bool rb_js_stream_saves(const struct rb_js_stream *stream)
{
    return stream->life->checkpointing || stream->life->saving.wanted;
}

#ifdef RB_SLOW_CHECKS
void rb_js_check_stream(const struct rb_js_stream *stream);
#else
static inline void rb_js_check_stream(const struct rb_js_stream *stream)
{
}
#endif

/* Requests */

/** What all replicas of a stream have in common from the start. */
struct rb_js_group_origin {
    uint64_t number; /* of its group in the cluster, never used twice; 0: it is the only one */
    /** None (`count` 0) for one that joins later: it waits until the leader adds its server. */
    const struct rb_raft_members *first;
    uint64_t created_ns;
    uint64_t incarnation; /* with which this server is among `first`; 0: that of this home */
};

/** A new stream or an update, which the account's home validates. All of it is in `arena`. */
struct rb_js_admission {
    struct rb_arena *arena;
    struct rb_js_stream_config *config;       /* gets its defaults */
    const struct rb_js_stream_config *before; /* NULL: it is no update */
    bool exists;                              /* a stream has this name */
    bool dry_run;                             /* nothing is reserved or made */
    struct rb_js_error of_consumers; /* rb_js_stream_consumers_fit(), rb_js_remote_fits_back() */
    struct rb_js_error error;        /* the result; code 0: valid */
    uint32_t home;                   /* these three are for control/admit.c */
    uint64_t number, ticket;
};

/**
 * Each function checks, then proposes a command. done() follows exactly once, maybe before return
 * when the outcome is known already (an error, an equal stream). `config` is copied.
 */
void rb_js_stream_create(struct rb_js_account *account, const struct rb_js_stream_config *config,
                         struct rb_js_change *change);
void rb_js_stream_update(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                         struct rb_js_change *change);
/** The checks of rb_js_stream_create(), but for overlapping subjects; done() gets no stream. */
void rb_js_stream_check_limits(struct rb_js_account *account,
                               const struct rb_js_stream_config *config,
                               struct rb_js_change *change);
/** Goes on with rb_js_stream_create() or rb_js_stream_update(), and takes the arena. */
void rb_js_stream_admitted(struct rb_js_account *account, struct rb_js_admission *admission,
                           struct rb_js_change *change);
/** False: consumers exceed the configuration's limits for them, and `error` names them. */
bool rb_js_stream_consumers_fit(struct rb_js_stream *stream,
                                const struct rb_js_stream_config *config,
                                struct rb_js_error *error);
/** Applies the last update of a restore; sends no advisory. */
void rb_js_stream_restored(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                           struct rb_js_change *change);
/**
 * A stream that is being restored pulls no messages, expires none and fires no schedule, because
 * new messages would land between the restored ones. Restored messages are not republished.
 */
void rb_js_stream_restoring(struct rb_js_stream *stream, bool restoring);
void rb_js_stream_delete(struct rb_js_stream *stream, struct rb_js_change *change);

/* Replicas */

/**
 * Makes this home's replica of a stream, which follows until its group elects it; done() follows
 * when the disk has it. `config` is copied: valid, complete, and the same on all. Nobody compares it
 * with other streams and limits again.
 */
void rb_js_stream_create_replica(struct rb_js_account *account,
                                 const struct rb_js_stream_config *config,
                                 const struct rb_js_group_origin *replica,
                                 struct rb_js_change *change);
/** The number of the stream's group in the cluster; 0: it is the only replica, without a number. */
uint64_t rb_js_stream_group_number(const struct rb_js_stream *stream);
/**
 * A stream that is alone and leads becomes the first member of a group with this number, and serves
 * meanwhile (grow.c). A stream in memory moves into files first (spill.c).
 */
void rb_js_stream_replicate(struct rb_js_stream *stream, uint64_t number,
                            struct rb_js_change *change);
/** A replica becomes the only member of a group with another number, and keeps all that it has (grow.c). */
void rb_js_stream_refound(struct rb_js_stream *stream, uint64_t number,
                          struct rb_js_change *change);
/** True if further members may join its group. False: ask again soon. */
bool rb_js_stream_may_add_replica(struct rb_js_stream *stream);
/**
 * Deletes this server's replica; the others go on. `all`: they are being deleted, too, so the one that
 * leads tells of it, and its objects leave the bucket.
 */
void rb_js_stream_remove_replica(struct rb_js_stream *stream, bool all,
                                 struct rb_js_change *change);
/** Proposes a configuration that the cluster decided on. */
void rb_js_stream_configure_replica(struct rb_js_stream *stream,
                                    const struct rb_js_stream_config *config,
                                    struct rb_js_change *change);
/** Marks the stream as a replica; `replica` is a part of its record, and is copied. */
[[nodiscard]] bool rb_js_stream_set_origin(struct rb_js_stream *stream, struct rb_slice replica);
/** Call when the store reported damage: if it lost messages, a snapshot takes its place. */
void rb_js_stream_look_at_replica(struct rb_js_stream *stream);
/** True if one of the first members of its group has this incarnation. */
bool rb_js_stream_begins_as(const struct rb_js_stream *stream, uint64_t incarnation);
/**
 * The stream's messages and state are those of `store` from now on, whose checkpoint another replica made;
 * rb_js_stream_load_begin() has read the tables of its `blob`. The stream follows, and no command of it is under way.
 * Returns the store that it had. An error: the stream is offline.
 */
[[nodiscard]] enum rb_err rb_js_stream_replace(struct rb_js_stream *stream,
                                               struct rb_msgstore *store, uint64_t store_id,
                                               struct rb_slice blob, struct rb_msgstore **ret_old);
#define RB_JS_READ_RECORD 0x57524753u
/** The record of a stream that grows was read: read->tag is RB_JS_READ_RECORD. */
void rb_js_grow_was_read(struct rb_wal_read *read);
/**
 * Joins the group, when the store has all that the newest checkpoint has. Errors as of
 * rb_js_replica_open(); for others the stream goes offline.
 */
[[nodiscard]] enum rb_err rb_js_stream_open_replica(struct rb_js_stream *stream);

/* Roles */

/** Starts to serve the stream: as leader, unless it is replicated. */
void rb_js_stream_opened(struct rb_js_stream *stream);
/**
 * Takes the lead: the stream listens, delivers, expires and schedules. Call when the first command
 * of the leader's own term is applied, so that it begins with all that earlier leaders committed.
 */
void rb_js_stream_lead(struct rb_js_stream *stream);
/** A current record of the meta group assigns the stream to this server: it may lead from now on. */
void rb_js_stream_confirm(struct rb_js_stream *stream);
/** A stream that has awaited a majority of its replicas takes messages from now on. */
void rb_js_stream_has_majority(struct rb_js_stream *stream);
/**
 * Loses the lead, at any time but in a callback of rb_js_send: pull requests and proposals that
 * wait end with an error, and all that the log does not have is forgotten.
 */
void rb_js_stream_follow(struct rb_js_stream *stream);
/** Whether the consumers of a follower hear pull requests (consumer/listen.c). At first they do. */
void rb_js_stream_overhear(struct rb_js_stream *stream, bool hears);
/** A follower ends the pulls that its new leader may have missed (consumer/listen.c). Call now and then. */
void rb_js_stream_end_missed(struct rb_js_stream *stream, const struct rb_js_group_status *status);

/* For a home and a take-over */

/**
 * Creates a stream in phase OPENING and links it into the account; `config` is copied. Errors:
 * RB_ERR_MEMORY, RB_ERR_INVALID (a transform), RB_ERR_IN_USE (another home has the name).
 */
[[nodiscard]] enum rb_err rb_js_stream_make(struct rb_js_account *account, uint64_t group,
                                            uint64_t created_ns,
                                            const struct rb_js_stream_config *config,
                                            struct rb_js_stream **ret_stream);
/**
 * For a replica, which must not forget what it confirmed: commands wait for the disk, and messages go
 * to files, also with memory storage. Call before its store is opened.
 */
void rb_js_stream_be_durable(struct rb_js_stream *stream);
[[nodiscard]] enum rb_err rb_js_stream_open_store(struct rb_js_stream *stream);
/** The id of the directory that has the stream's store. */
uint64_t rb_js_stream_files(const struct rb_js_stream *stream);
/** Writes the stream's record with its present configuration. */
void rb_js_stream_own_record(const struct rb_js_stream *stream, struct rb_slice replica,
                             struct rb_out *out);
/** The group's `apply` callback. */
void rb_js_stream_apply(void *owner, const struct rb_command *command, uint64_t index,
                        const void **ret_outcome);
/**
 * Deletes the stream: first its names, then its part of the log, then its files; frees it in the
 * end.
 */
void rb_js_stream_drop(struct rb_js_stream *stream);
/**
 * Takes the next step of creation, growth or deletion, and does what rb_js_stream_step_later() was called for.
 */
void rb_js_stream_step(struct rb_js_stream *stream);
/** These three take the events of the log and of the store. */
void rb_js_stream_written(struct rb_js_stream *stream, const struct rb_wal_write *write);
void rb_js_stream_store_opened(struct rb_js_stream *stream, enum rb_err err);
void rb_js_stream_store_closed(struct rb_js_stream *stream);
/** Closes the consumers, whose pull requests get the status `line`, and the store. STORE_GONE follows if it had one. */
void rb_js_stream_close_store(struct rb_js_stream *stream, struct rb_slice line);
/**
 * Ends, with an error, changes that wait for the stream to be created or deleted; for a stream that
 * is freed before that.
 */
void rb_js_change_abandon(struct rb_js_stream *stream);
/**
 * Removes the stream from the account's names and frees it. Its store must be closed, and nothing
 * may wait for it.
 */
void rb_js_stream_free(struct rb_js_stream *stream);

/* version.c */
/** Proposes the cluster's version. False: the stream has it, or does not lead. */
bool rb_js_stream_raise(struct rb_js_stream *stream);
/** The same for the home's streams. True: some lack it yet, so call again. */
bool rb_js_streams_raise(struct rb_js *js);

/* The parts of a stream that this room has (stream/parts.h) */
extern const struct rb_js_stream_part rb_js_work_part, rb_js_checkpoints_part, rb_js_role_part,
    rb_js_grow_part, rb_js_staging_part, rb_js_reclaim_part;
extern const struct rb_js_stream_part rb_js_commands_part, rb_js_replica_part,
    rb_js_store_part; /* body.c */
