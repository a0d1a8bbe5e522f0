/* stream_inside.h - declarations shared by the files of a stream: stream, ingest, publish, batch,
 * retention, change, stream_state, recover. */
#pragma once

#include "base/chore.h"
#include "js/doc/msg_headers.h"
#include "js/group/saved.h"
#include "js/source/source.h"
#include "js/leader/brake.h"
#include "js/state/counter.h"
#include "js/state/dedup.h"
#include "js/state/expiry.h"
#include "js/leader/letters.h"
#include "js/state/schedule.h"
#include "js/stream/stream.h"
#include "raft/raft.h"
#include "proto/transform.h"

/** Types of the states that a group keeps in the log. Never renumbered. */
enum rb_js_state_type {
    RB_JS_STATE_STREAM = 1,   /* keys 0 and 1: the record made with the stream, twice */
    RB_JS_STATE_NEXT = 2,     /* of RB_JS_HOME_GROUP, key 0: id of the next group */
    RB_JS_STATE_DROPPING = 3, /* of RB_JS_HOME_GROUP, key: group whose files are to be removed */
    RB_JS_STATE_OFFLINE = 4,  /* key 0: read only; earlier versions gave a stream up with it */
    RB_JS_STATE_PASSED = 5,   /* key: the last entry of a replay that passed lost ones */
    RB_JS_STATE_HOME = 6,     /* of RB_JS_HOME_GROUP, key: the home's incarnation */
    RB_JS_STATE_CLUSTER = 7,  /* of RB_JS_HOME_GROUP, keys 0 and 1: meta/identity.c */
    RB_JS_STATE_STORE = 8,    /* key: directory of its store, which came from another replica */
    RB_JS_STATE_NAME = 9,     /* of RB_JS_HOME_GROUP, key: the server's number; meta/name.c */
    RB_JS_STATE_LISTED = 10,  /* key: a cluster whose records had the stream; meta/listed.c */
    RB_JS_STATE_SIBLING =
        11, /* of RB_JS_HOME_GROUP, key: another home's incarnation; home/siblings.c */
    RB_JS_STATE_FIRST = 12, /* key: another home's incarnation, with which the replica begins */
    RB_JS_STATE_MOVING =
        13, /* key 0: the group counts only if its directory is here; home/move.c */
    RB_JS_STATE_RENEWED = 14, /* of RB_JS_HOME_GROUP: meta/group.c, invariant 7 */
    RB_JS_STATE_ERASING = 20, /* of RB_JS_HOME_GROUP, key 0: home/erasure.c */
    RB_JS_STATE_OUTLINE = 21, /* key 0: outline.c */
};

/** The group with states that concern all streams of the log. */
#define RB_JS_HOME_GROUP 1u
#define RB_JS_STATE_VERSION 1u
#define RB_JS_STATE_REPLICA 2u /* the same for a replica: earlier versions must not serve it */
#define RB_JS_DIRECTORY_MAX 48

/** One subject that a stream captures. */
struct rb_js_capture {
    struct rb_importer importer;
    struct rb_js_stream *stream;
};

/** A message removed during a call of the store; its consumer is told afterwards. */
struct rb_js_gone {
    struct rb_js_consumer *consumer;
    uint64_t seq;
};

struct rb_js_batch;

/** Commands of one stream that may wait while it has fast batches. */
#define RB_JS_FAST_WINDOW 131072u
/** Indexes of refused commands of fast batches; commands that depend on them are refused, too. */
struct rb_js_fast_refused {
    uint64_t *indexes; /* ascending */
    uint32_t count, cap;
};

/** Owner of a store in its events: a stream, or (NULL) files to be removed (recover.c). */
struct rb_js_store_owner {
    struct rb_js_stream *stream;
    /* without a stream: the search that opened the store, or the snapshot that it is; both NULL: a
     * removal */
    struct rb_js_find *find;
    struct rb_js_receiving *receiving;
};

/** Progress of creating, closing or dropping a stream. */
struct rb_js_progress {
    bool logging, logged; /* its state, or its drop, was sent to the log; is durable */
    bool logged_twice;    /* the second copy of its record was sent */
    bool store_ready;     /* the store sent OPENED */
    bool opening_store, closing, store_gone;
    bool marked;  /* the log records that its files are to be removed */
    bool freeing; /* being freed in slices */
    enum rb_err err;
};

/** Steps of removing messages, in this order (trim.c). */
enum rb_js_trim_part {
    RB_JS_TRIM_BELOW = 1,      /* all messages below `seq`; the stream then begins there */
    RB_JS_TRIM_OLDEST = 2,     /* all below `seq` (0: no limit) but the newest `keep` */
    RB_JS_TRIM_FIND_KEPT = 4,  /* before FILTER: finds the newest `keep` that match, which stay */
    RB_JS_TRIM_FILTER = 8,     /* messages below `seq` that match `subject` */
    RB_JS_TRIM_ROLLED_UP = 16, /* the same for a literal subject */
    RB_JS_TRIM_FULL_SUBJECT = 32,  /* messages of `subject` beyond max_msgs_per_subject */
    RB_JS_TRIM_FULL_SUBJECTS = 64, /* the same for all subjects */
    RB_JS_TRIM_EXCESS = 128,       /* messages beyond max_msgs and max_bytes */
    RB_JS_TRIM_EXPIRED = 256,      /* messages due by `now_ns`, at most `most` */
    RB_JS_TRIM_IDS = 512,          /* message ids that left the duplicate window by `now_ns` */
    /* messages without interest; `consumer`: its filters changed, or it `leaves` */
    RB_JS_TRIM_UNWANTED = 1024,
};
#define RB_JS_TRIM_SUBJECTS 64u
/** A walk over subjects, some at a time; subjects from `done` on still have messages to remove. */
struct rb_js_trim_walk {
    struct rb_msgstore_subjects at;
    struct rb_msgstore_subject subjects[RB_JS_TRIM_SUBJECTS];
    uint32_t count, done;
    bool ended; /* these are the last subjects */
};
struct rb_js_trim {
    uint32_t todo; /* enum rb_js_trim_part */
    bool leaves;
    struct rb_slice subject; /* lives as long as the command */
    uint64_t seq, keep, now_ns, most;
    struct rb_js_consumer *consumer;
    /* private to trim.c */
    uint64_t removed, at;
    struct rb_js_trim_walk *walk;
};

struct rb_js_work;
/**
 * Runs one slice, at most `steps` steps, of the command under way. True: there is more to do.
 * `work->command` is the command; its slices are valid until the end. `work->at` is for the step
 * itself, 0 at first.
 */
typedef bool (*rb_js_work_step)(struct rb_js_stream *stream, struct rb_js_work *work,
                                struct rb_js_outcome *outcome, uint32_t steps);
/**
 * The rest of a command that takes longer than a slice. Until it is done, the stream applies no
 * other command and sends no reply, so the command is atomic for clients. After a crash in between,
 * the command is read back and applied as a whole.
 */
struct rb_js_work {
    struct rb_chore chore;
    rb_js_work_step step;      /* NULL: no command is under way */
    rb_js_work_step next_step; /* follows when `step`, which set it, is done; or NULL */
    struct rb_command command;
    struct rb_js_outcome *outcome; /* while the group is suspended */
    struct rb_js_trim trim;
    uint64_t at;
};

/**
 * A checkpoint's blob, written in slices while no command is applied (stream_state.c,
 * checkpoint.c).
 */
struct rb_js_saving {
    struct rb_chore chore;
    bool wanted, paused; /* a blob is to be written; writing has begun */
    bool viewing;        /* for a snapshot: js->api.viewed() follows */
    struct rb_out out;
    uint8_t *lent; /* a large blob, while the store writes it; NULL: none */
    size_t lent_bytes;
    size_t ids_at, ids_end; /* of the message ids in `out` */
    struct rb_out outline;  /* outline.h: of the checkpoint that is being written */
    struct rb_js_saved_place place;
    enum {
        RB_JS_SAVE_HEAD,
        RB_JS_SAVE_IDS,
        RB_JS_SAVE_LIFETIMES,
        RB_JS_SAVE_SCHEDULES,
        RB_JS_SAVE_COUNTERS,
        RB_JS_SAVE_SENDERS,
    } part;
    uint32_t list; /* number of the list within `part` */
};

/** The parts of a batch that were applied so far. No checkpoint has them (batch_apply.c). */
struct rb_js_parts {
    struct rb_out text;
    uint64_t count; /* 0: none */
    uint64_t index; /* of the last one's entry */
};

/** Both are 0 in an empty one. */
struct rb_js_seq_range {
    uint64_t first_seq, last_seq;
};

struct rb_js_stream_inside {
    bool damaged;                    /* the store reported damage since it was opened */
    bool leaves;                     /* home/move.c has the stream */
    bool imported;                   /* takeover/import.c fills it before it opens */
    struct rb_js_location *location; /* held; NULL: of the meta group */
    uint64_t first_incarnation;      /* to be noted as RB_JS_STATE_FIRST; 0: none */
    bool ends_restore;               /* the next configuration ends a restore: no advisory */
    struct rb_js_stream *stream;
    struct rb_js_store_owner store_owner;
    /* derived from the configuration */
    struct rb_js_capture *captures;
    uint32_t capture_count;
    struct rb_internal_sub acks[2], flows[2]; /* both forms of their subjects */
    bool listening;
    struct rb_js_late *late; /* late.c; NULL: its role has not changed lately */
    uint64_t led_term;       /* late.c: the last term in which this replica led */
    uint64_t led_index;      /* the last entry that it had when it lost the lead */
    struct rb_transform *transform, *republish; /* NULL: none */
    struct rb_slice ack_head;                   /* of a PubAck, up to the number; allocated */
    int64_t reserved;                           /* bytes counted in the account */
    /* state made by commands, part of the checkpoint */
    uint64_t clock_ns; /* latest time of a command */
    struct rb_slice last_msg_id;
    struct rb_js_dedup dedup;
    struct rb_js_expiry expiry;
    struct rb_js_places places;
    struct rb_js_schedules schedules;
    struct rb_js_counters counters; /* empty unless it is a stream of counters */
    struct rb_js_fast_refused fast_refused;
    struct rb_js_senders senders;
    /* the rest */
    struct rb_slice replica; /* replica.c: its group's number, first members; empty: it is alone */
    struct rb_js_growth *growth; /* grow.c: it becomes a replica; NULL: it does not */
    struct rb_js_spill *spill; /* spill.c: its messages are copied into files; NULL: they are not */
    struct rb_js_tables *tables; /* tables.h: those of a snapshot, or the former ones; NULL: none */
    struct rb_js_staging *staging; /* staging.c; NULL: it is OFF */
    uint64_t grown_index; /* grow.c: the last command that was applied before that; 0: saved */
    uint64_t store_id;    /* of the directory of its store; 0: not opened yet */
    uint64_t snapshot_ns; /* when it got its last one; 0: none since the start */
    struct rb_js_seq_range snapshot_repaired; /* the messages that it repaired in that snapshot */
    struct rb_list damaged_link; /* in js->snapshots: messages are looked for in other replicas */
    struct rb_js_replica_point *view_point; /* where a view of the store is; lent by its reader */
    /* the store's figures as last added to the sums of account and server */
    uint64_t counted_bytes, counted_replicated_bytes, counted_messages;
    struct rb_js_gone *gone;
    uint32_t gone_count, gone_cap;
    bool gone_all;          /* too many for `gone`: all consumers recount */
    bool purged;            /* by a purge, which also moves their places */
    struct rb_list *looked; /* next consumer to recount, while that is done in slices */
    bool wants_subjects;    /* the store reports subjects of removed messages */
    const struct rb_js_consumer *acking; /* its ack removes messages, of which it is not told */
    uint32_t needed_at;                  /* among the filters of a subject: see needed() */
    struct rb_js_work work;
    bool batching; /* a batch is being applied; meanwhile messages are not trimmed in slices */
    uint64_t refused;
    struct rb_js_brake brake;
    struct rb_js_alarm alarm;
    struct rb_js_waiter expire_waiter;
    bool expiring;
    uint64_t expire_ns; /* when the expiry was proposed */
    uint64_t fired_ns;  /* when the alarm last fired */
    /* creation, checkpoints, end */
    uint64_t made_ns; /* monotonic: when this server began to create or load it */
    struct rb_js_progress progress;
    struct rb_list drop_link;     /* in js->dropped, when the stream has no name */
    struct rb_list step_link;     /* in js->stepping: waits for another rb_js_stream_step */
    struct rb_list close_link;    /* in js->close_left or js->close_begun */
    struct rb_js_change *waiting; /* changes that wait until the stream is created or deleted */
    struct rb_wal_write write, prefix_write;
    bool checkpointing, checkpoint_again;
    bool lacked_space; /* its last checkpoint; a full disk is tried each second, and logged once */
    struct rb_js_saving saving;
    struct rb_js_tidied tidied;
    struct rb_chore role_chore; /* role.c: opens or shuts consumers after a change of role */
    struct rb_list *changing;   /* the next one; NULL: that is not under way */
    uint64_t log_bytes_before, checkpoint_failed_ns;
    uint64_t look_bytes; /* checkpoint.c: bytes of the log at which it considers the stream again */
    struct rb_js_recovery *recovery;
    /* mirrors and sources */
    struct rb_list sources;   /* struct rb_js_source, as configured; ended ones behind them */
    struct rb_map source_map; /* by configuration, without the ended ones */
    struct rb_chore making;   /* creates the sources of a long list */
    uint32_t sources_made;    /* sources created so far, in the configuration's order */
    bool restoring;           /* being restored: pulls no messages, expires none */
    struct rb_msgstore_wait compared; /* of sources that read the stream; they poll */
    /* batches */
    struct rb_list batches; /* struct rb_js_batch, oldest activity first */
    uint32_t batch_count;
    struct rb_js_parts parts;
    /* kept.c: the next consumer to restore, SIZE_MAX: all are; the command of the last one */
    size_t kept_at;
    uint64_t kept_index;
    struct rb_list fast;       /* struct rb_js_fast, oldest activity first */
    struct rb_list fast_ended; /* ended batches with commands not yet applied */
    struct rb_map fast_map;
};

/* stream.c */
/* stream_rules.c: checks against other streams. False: error is set. */
/** Checks how many streams and consumers the account may have. `others`: streams beside a new one. */
bool rb_js_stream_count_check(const struct rb_js_account *account,
                              const struct rb_js_stream_config *config, int64_t others,
                              struct rb_js_error *error);
/**
 * Checks that account and server can reserve the bytes, beside the account's `reserved_bytes`. `before`: the
 * configuration that is updated, or NULL.
 */
bool rb_js_stream_room_check(const struct rb_js_account *account,
                             const struct rb_js_stream_config *config,
                             const struct rb_js_stream_config *before, int64_t reserved_bytes,
                             struct rb_js_error *error);
/** An empty destination maps a subject to itself. The codes are for a bad source, and for the rest. */
bool rb_js_transform_check(const struct rb_js_transform *transform, uint16_t source_code,
                           uint16_t code, struct rb_js_error *error);
/**
 * Creates a stream in phase OPENING and links it into the account; `config` is copied. Errors:
 * RB_ERR_MEMORY, RB_ERR_INVALID (a transform), RB_ERR_IN_USE (another home has the name).
 */
RB_MUST_CHECK enum rb_err rb_js_stream_make(struct rb_js_account *account, uint64_t group,
                                            uint64_t created_ns,
                                            const struct rb_js_stream_config *config,
                                            struct rb_js_stream **ret_stream);
/**
 * For a replica, which must not forget what it confirmed: commands wait for the disk, and messages go
 * to files, also with memory storage. Call before its store is opened.
 */
void rb_js_stream_be_durable(struct rb_js_stream *stream);
RB_MUST_CHECK enum rb_err rb_js_stream_open_store(struct rb_js_stream *stream);
/** The directory with this id: that of a group's first store has the group's. */
void rb_js_stream_directory(uint64_t id, char out[RB_JS_DIRECTORY_MAX]);
/** The id of the directory that has the stream's store. */
uint64_t rb_js_stream_files(const struct rb_js_stream *stream);
/**
 * Removes the stream from the account's names and frees it. Its store must be closed, and nothing
 * may wait for it.
 */
void rb_js_stream_free(struct rb_js_stream *stream);
/** Reserves the bytes that next_config asks for. */
void rb_js_stream_reserve(struct rb_js_stream *stream);
/** Removes the stream from the account's names. */
void rb_js_stream_unname(struct rb_js_stream *stream);
/** Sets a new configuration, which lies in `arena`; takes over the arena on success. */
RB_MUST_CHECK enum rb_err rb_js_stream_set_config(struct rb_js_stream *stream,
                                                  struct rb_arena *arena,
                                                  const struct rb_js_stream_config *config);
/** Parses the configuration in a CONFIG command or a state. */
RB_MUST_CHECK enum rb_err rb_js_stream_read_config(struct rb_slice json,
                                                   struct rb_arena **ret_arena,
                                                   struct rb_js_stream_config **ret_config);
/** Closes the stream's consumers; their waiting pull requests get the status `line`. */
void rb_js_stream_close_consumers(struct rb_js_stream *stream, struct rb_slice line);
/**
 * Called by a function that applies a command: `step` does the rest of the command, the first slice
 * at once. The last slice of a step may request another step.
 */
void rb_js_stream_go_on(struct rb_js_stream *stream, const struct rb_command *command,
                        const char *name, rb_js_work_step step);
void rb_js_work_init(struct rb_js_work *work);
/** Call when the stream is freed or the work is over. */
void rb_js_work_deinit(struct rb_js_stream *stream);
/**
 * Starts the requested work at the end of apply(). False: the command is not finished, and its
 * group is suspended.
 */
bool rb_js_work_begin(struct rb_js_stream *stream);
/** The group's `apply` callback. */
void rb_js_stream_apply(void *owner, const struct rb_command *command, uint64_t index,
                        const void **ret_outcome);

/* replica.c */
/** Marks the stream as a replica; `replica` is a part of its record, and is copied. */
RB_MUST_CHECK bool rb_js_stream_set_origin(struct rb_js_stream *stream, struct rb_slice replica);
/** Call when the store reported damage: if it lost messages, a snapshot takes its place. */
void rb_js_stream_look_at_replica(struct rb_js_stream *stream);
/** True if one of the first members of its group has this incarnation. */
bool rb_js_stream_begins_as(const struct rb_js_stream *stream, uint64_t incarnation);
#define RB_JS_REPLICA_BYTES (8 + RB_RAFT_MEMBERS_BYTES)
/** Writes that part of the record; returns its length. `first` may be NULL. */
size_t rb_js_group_origin_encode(uint64_t number, const struct rb_raft_members *first,
                                 uint8_t out[RB_JS_REPLICA_BYTES]);
/**
 * Joins the group, when the store has all that the newest checkpoint has. Errors as of
 * rb_js_replica_open(); for others the stream goes offline.
 */
RB_MUST_CHECK enum rb_err rb_js_stream_open_replica(struct rb_js_stream *stream);

/* grow.c */
struct rb_js_growth;
/** Takes the next step; called when a write has ended, and while the log or its group is busy. */
void rb_js_grow_step(struct rb_js_stream *stream);
/** Its write has ended. */
void rb_js_grow_written(struct rb_js_stream *stream, enum rb_err err);
/** Its record was read: read->tag is RB_JS_READ_RECORD. */
void rb_js_grow_was_read(struct rb_wal_read *read);
void rb_js_grow_free(struct rb_js_stream *stream);
/** Proposes what consumers have kept to themselves as long as the stream was alone. */
void rb_js_grow_log_consumers(struct rb_js_stream *stream);

/* spill.c */
/**
 * Goes on with moving a stream that is in memory into files. RB_ERR_BUSY: call again in the next turn. RB_OK: its
 * store is in files, and its group is still without a log.
 */
RB_MUST_CHECK enum rb_err rb_js_spill_step(struct rb_js_stream *stream);
/** Gives up a copy that is not complete. */
void rb_js_spill_end(struct rb_js_stream *stream);
#define RB_JS_READ_RECORD 0x57524753u

/* replace.c */
/**
 * The stream's messages and state are those of `store` from now on, whose checkpoint another replica made;
 * rb_js_stream_load_begin() has read its tables. The stream follows, and no command of it is under way.
 * Returns the store that it had. An error: the stream is offline.
 */
RB_MUST_CHECK enum rb_err rb_js_stream_replace(struct rb_js_stream *stream,
                                               struct rb_msgstore *store, uint64_t store_id,
                                               struct rb_msgstore **ret_old);
/** The same for a copy of its own store: the state stays. `consumers`: of rb_js_stream_save_consumers(). */
RB_MUST_CHECK enum rb_err rb_js_stream_move(struct rb_js_stream *stream, struct rb_msgstore *store,
                                            uint64_t store_id, struct rb_slice consumers,
                                            struct rb_msgstore **ret_old);

/* rules.c */
bool rb_js_name_valid(struct rb_slice name);
#define RB_JS_LEVEL_KEY RB_S("_nats.req.level")
/** Notes the required API level, and drops entries that describe only the server. False: no memory. */
bool rb_js_metadata_set_level(struct rb_doc_map *metadata, struct rb_arena *arena,
                              struct rb_slice value);
struct rb_js_rule {
    bool broken;
    uint16_t code;
    const char *detail;
};
/** False: `error` is that of the first broken rule in the array. */
#define RB_JS_RULES_HOLD(rules, error)                                                             \
    rb_js_rules_hold(rules, sizeof(rules) / sizeof((rules)[0]), error)
bool rb_js_rules_hold(const struct rb_js_rule *rules, size_t count, struct rb_js_error *error);

/* role.c */
void rb_js_role_init(struct rb_js_stream *stream);

/* listen.c */
RB_MUST_CHECK enum rb_err rb_js_stream_listen(struct rb_js_stream *stream);
/** That, direct gets and its sources. False: it has gone offline. */
bool rb_js_stream_subscribe(struct rb_js_stream *stream);
void rb_js_stream_unlisten(struct rb_js_stream *stream);
/** Ends the subscriptions for messages only. */
void rb_js_stream_unlisten_subjects(struct rb_js_stream *stream);

/* acks.c: handlers of subscriptions; `ctx` is the stream */
bool rb_js_route_ack(struct rb_account *account, void *ctx, const struct rb_msg *msg);
bool rb_js_route_flow(struct rb_account *account, void *ctx, const struct rb_msg *msg);

/* ingest.c */
/** The handler of a struct rb_js_capture, which is `ctx`. */
bool rb_js_ingest(struct rb_account *account, void *ctx, const struct rb_msg *msg);
/** Refuses messages that apply() could not handle; errors as of rb_js_group_propose(). */
RB_MUST_CHECK enum rb_err rb_js_stream_may_store(struct rb_js_stream *stream);
/** The subject under which a message is stored: `subject`, or its transform in `out`. */
struct rb_slice rb_js_stream_map(struct rb_js_stream *stream, struct rb_slice subject,
                                 uint8_t out[RB_MSGSTORE_SUBJECT_MAX]);
/**
 * Fills a PUBLISH command of a message with its time and the flags of account and server limits.
 */
void rb_js_stream_stamp(struct rb_js_stream *stream, struct rb_command *command);
/** RB_COMMAND_NO_ROOM and RB_COMMAND_OVER_ACCOUNT, if so many bytes came behind those that wait. */
uint8_t rb_js_stream_space_flags(const struct rb_js_stream *stream, uint64_t server_bytes,
                                 uint64_t account_bytes);
/* batch_apply.c */
void rb_js_publish_part(struct rb_js_stream *stream, const struct rb_command *command,
                        uint64_t index, struct rb_js_outcome *outcome);
void rb_js_parts_drop(struct rb_js_stream *stream);
/** How many of the last applied entries are parts of a batch that is not complete. */
uint64_t rb_js_parts_open(const struct rb_js_stream *stream);
/* late.c */
/** Call when the stream that takes the lead listens. */
void rb_js_late_lead(struct rb_js_stream *stream);
/** Call while the stream that loses the lead, or closes, still listens. */
void rb_js_late_begin(struct rb_js_stream *stream);
/** A leader ceases to listen for messages before it gives the lead away. False: it has none. */
bool rb_js_late_withdraw(struct rb_js_stream *stream);
void rb_js_late_timer(struct rb_js_stream *stream);
void rb_js_late_end(struct rb_js_stream *stream);
/* puback.c */
/** Sends a PubAck, also for a stream with no_ack. `batch.ptr` NULL: of a single message. */
void rb_js_puback_send(struct rb_js_stream *stream, struct rb_slice reply, uint64_t seq,
                       bool duplicate, struct rb_slice batch, uint64_t count);
/** Sends the PubAck of an outcome. `batch` empty: none. */
void rb_js_stream_answer(struct rb_js_stream *stream, struct rb_slice reply,
                         const struct rb_js_outcome *outcome, struct rb_slice batch,
                         uint64_t count);
/** Answers a publisher with an error of the API. */
void rb_js_stream_reject(struct rb_js_stream *stream, struct rb_slice reply, uint16_t code,
                         const char *detail);
/** Answers a publisher whose message could not be proposed. */
void rb_js_stream_refuse(struct rb_js_stream *stream, struct rb_slice reply, enum rb_err err);
/** Sets the API error for a proposal that was refused or failed. */
void rb_js_stream_error(struct rb_js_error *error, enum rb_err err);

/* replicated.c */
/** The least release of its replicas: commands must mean the same to each. */
enum rb_js_release rb_js_stream_release(const struct rb_js_stream *stream);

/* publish.c */
void rb_js_publish_apply(struct rb_js_stream *stream, const struct rb_command *command,
                         struct rb_js_outcome *outcome);
void rb_js_publish_batch(struct rb_js_stream *stream, const struct rb_command *command,
                         struct rb_js_outcome *outcome);
/** Replaces the id of the last message; empty: none. False: memory refused. */
bool rb_js_remember_id(struct rb_js_stream *stream, struct rb_slice id);
/** Stores a delete marker. */
void rb_js_publish_marker(struct rb_js_stream *stream, struct rb_slice subject, uint64_t time_ns);
/** Time of the command, but never before that of an earlier one. */
uint64_t rb_js_stream_clock(struct rb_js_stream *stream, const struct rb_command *command);

/* batch.c */
/** Takes a message with Nats-Batch-Id; `headers` are its headers. */
void rb_js_batch_add(struct rb_js_stream *stream, struct rb_command *command, struct rb_slice reply,
                     const struct rb_js_headers *headers);
/**
 * fast_batch.c: removes Nats-Required-Api-Level from a message of a batch, since it is not stored.
 * The command's text is then the returned copy, which comes from the pools and is as large as the
 * text was. NULL: memory refused.
 */
uint8_t *rb_js_without_level(struct rb_js_stream *stream, struct rb_command *command);
/** Drops every open batch without an answer. */
void rb_js_batches_drop(struct rb_js_stream *stream);
/**
 * Abandons batches that are too old. Returns when the next one will be (by js->now_ns); UINT64_MAX:
 * never.
 */
uint64_t rb_js_batches_due(struct rb_js_stream *stream);

/* fast_batch.c */
void rb_js_fast_init(struct rb_js_stream *stream);
/** Call when no message of a batch waits for the log. */
void rb_js_fast_deinit(struct rb_js_stream *stream);
/** True if the reply subject is that of a fast batch, valid or not. */
bool rb_js_fast_is(struct rb_slice reply);
/**
 * Takes a message with such a reply subject, which may be proposed. `headers` NULL: it has none.
 */
void rb_js_fast_add(struct rb_js_stream *stream, struct rb_command *command, struct rb_slice reply,
                    const struct rb_js_headers *headers);
/**
 * Ends every batch without an answer. A batch with messages on their way to the log ends when those
 * are stored.
 */
void rb_js_fast_drop(struct rb_js_stream *stream);
/**
 * Ends batches that were silent too long. Returns when the next one will be (by js->now_ns);
 * UINT64_MAX: never.
 */
uint64_t rb_js_fast_due(struct rb_js_stream *stream);

/* fast_apply.c */
void rb_js_fast_apply(struct rb_js_stream *stream, const struct rb_command *command,
                      struct rb_js_headers *headers, struct rb_js_outcome *outcome);
void rb_js_fast_save(const struct rb_js_stream *stream, struct rb_out *out);
RB_MUST_CHECK enum rb_err rb_js_fast_load(struct rb_js_stream *stream, struct rb_reader *reader);

/* retention.c */
void rb_js_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
/**
 * After a command that removed many messages: lets consumers recount. False: call again with the
 * next slice.
 */
bool rb_js_stream_look_over(struct rb_js_stream *stream, uint32_t steps);
/**
 * Tells consumers which messages were removed since the last call, and updates the sums of messages
 * and bytes. Call after every change of the store.
 */
void rb_js_stream_settle(struct rb_js_stream *stream);
/** Takes the stream's messages and bytes off the sums of account and server. */
void rb_js_stream_uncount(struct rb_js_stream *stream);
/** Tells consumers that a message was stored. */
void rb_js_stream_announce(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq);
/** True if filters of a consumer match `subject`. */
bool rb_js_stream_wanted(struct rb_js_stream *stream, struct rb_slice subject);
/** Applies an EXPIRE command. */
void rb_js_expire_apply(struct rb_js_stream *stream, const struct rb_command *command);
/**
 * Before a recovered stream is served: proposes to remove all messages that expired while the
 * server was down. True: done() follows.
 */
bool rb_js_stream_expire_first(struct rb_js_stream *stream,
                               void (*done)(struct rb_js_waiter *waiter, enum rb_err err,
                                            const void *outcome));
/**
 * Removes and counts the next message that is due, or continues the search for it; false: none is
 * due.
 */
bool rb_js_stream_expire_next(struct rb_js_stream *stream, uint64_t now_ns, uint64_t *removed);
/**
 * True if a consumer needs a message of an interest stream. `consumer` NULL: decided by the filters
 * of all consumers. Otherwise that consumer's filters changed, and messages that wait for its ack
 * stay; or it `leaves`, and only messages that it may have needed are checked.
 */
bool rb_js_stream_needs(struct rb_js_stream *stream, uint64_t seq,
                        const struct rb_js_consumer *consumer, bool leaves);
/** Call when a purge begins: consumers move to the stream's beginning and recount. */
void rb_js_stream_purged(struct rb_js_stream *stream);
void rb_js_stream_arm(struct rb_js_stream *stream);

/* trim.c */
/**
 * Removes messages as `trim` says, in slices, as part of the command being applied. Must be the
 * last effect of that command.
 */
void rb_js_trim(struct rb_js_stream *stream, const struct rb_js_trim *trim, const char *name);
/** The same after a message was stored; done at once unless there is much to remove. */
void rb_js_trim_stored(struct rb_js_stream *stream, const struct rb_js_trim *trim);
/** True if the stream has more than max_msgs or max_bytes allow. */
bool rb_js_stream_exceeds(const struct rb_js_stream *stream, const struct rb_msgstore_state *state);

/* change.c */
void rb_js_change_end(struct rb_js_change *change, struct rb_js_stream *stream,
                      const struct rb_js_outcome *outcome);
/** NULL: memory was refused, and the change has ended. `stream` NULL: it is to be made. */
struct rb_js_admission *rb_js_admission_create(const struct rb_js_stream_config *config,
                                               struct rb_js_stream *stream,
                                               struct rb_js_change *change);
/** Writes the stream's record with its present configuration. */
void rb_js_stream_own_record(const struct rb_js_stream *stream, struct rb_slice replica,
                             struct rb_out *out);
/** Ends a change with an error. */
void rb_js_change_refuse(struct rb_js_change *change, struct rb_js_stream *stream, uint16_t code,
                         const char *detail);
/** Copies a configuration into the arena. False: memory refused, error is set. */
bool rb_js_stream_copy_config(const struct rb_js_stream_config *given, struct rb_arena *arena,
                              struct rb_js_stream_config **ret_config, struct rb_js_error *error);
/**
 * Ends, with an error, changes that wait for the stream to be created or deleted; for a stream that
 * is freed before that.
 */
void rb_js_change_abandon(struct rb_js_stream *stream);
/**
 * Deletes the stream: first its names, then its part of the log, then its files; frees it in the
 * end.
 */
void rb_js_stream_drop(struct rb_js_stream *stream);
/**
 * Takes the next step of creation or deletion; called when the stream's state or drop was written,
 * and when its store opened or was removed.
 */
void rb_js_stream_step(struct rb_js_stream *stream);
void rb_js_stream_step_later(struct rb_js_stream *stream);

/* update.c */
/** Proposes a configuration that lies in `arena`, and takes that. */
void rb_js_stream_write_config(struct rb_js_stream *stream, struct rb_arena *arena,
                               struct rb_js_stream_config *config, struct rb_js_change *change);
void rb_js_delete_apply(struct rb_js_stream *stream, const struct rb_command *command,
                        struct rb_js_outcome *outcome);
void rb_js_purge_apply(struct rb_js_stream *stream, const struct rb_command *command,
                       struct rb_js_outcome *outcome);
void rb_js_config_apply(struct rb_js_stream *stream, const struct rb_command *command,
                        struct rb_js_outcome *outcome);

/* recover.c */
struct rb_js_recovery;
RB_MUST_CHECK enum rb_err rb_js_recover_create(struct rb_js *js);
void rb_js_recover_deinit(struct rb_js *js);
/** Starts recovery; called when the log is open. */
void rb_js_recover_begin(struct rb_js *js);
/** Continues with streams that wait for their turn. */
void rb_js_recover_turn(struct rb_js *js);
/** True if no recovery is under way. */
bool rb_js_recover_idle(const struct rb_js *js);
struct rb_slice rb_js_recover_progress(struct rb_js *js, char *out, size_t cap);
void rb_js_recover_read(struct rb_js *js, struct rb_wal_read *read);
void rb_js_recover_disk(struct rb_js *js, struct rb_disk_op *op);
void rb_js_recover_store_opened(struct rb_js_stream *stream, enum rb_err err);
/** Called when an unusable store was removed: an empty one takes its place. */
void rb_js_recover_store_closed(struct rb_js_stream *stream);
void rb_js_recover_damage(struct rb_js *js, const struct rb_wal_damage *damage);

/* recover_find.c */
/**
 * A store that is opened to read the stream's record from its checkpoint; embedded in the recovery
 * that waits for it.
 */
struct rb_js_find {
    struct rb_js_store_owner owner;
    struct rb_msgstore *store; /* NULL: no search is under way */
    struct rb_js_recovery *job;
    struct rb_out record; /* as RB_JS_STATE_STREAM has it; empty: not found */
};
/** Starts the search; rb_js_recover_found() follows. RB_ERR_FULL: try later. */
RB_MUST_CHECK enum rb_err rb_js_find_begin(struct rb_js *js, struct rb_js_find *find,
                                           uint64_t group);
void rb_js_find_event(struct rb_js *js, struct rb_js_find *find,
                      const struct rb_msgstore_event *event);
void rb_js_recover_found(struct rb_js_recovery *job);

/* home_state.c */
/**
 * Allocates the id of a new group and records that in the log. RB_ERR_FULL: try again in the next
 * turn.
 */
RB_MUST_CHECK enum rb_err rb_js_recover_next_group(struct rb_js *js, uint64_t *ret_group);
/**
 * Records in the log that the files of a group are to be removed; call before the group's drop is
 * written.
 */
RB_MUST_CHECK enum rb_err rb_js_recover_dropping(struct rb_js *js, uint64_t group);
/** Records that the files are removed. */
void rb_js_recover_dropped(struct rb_js *js, uint64_t group);
/**
 * Records that the replay of a group up to `index` passed lost entries. rb_wal_damage_handled waits
 * until that record is durable.
 */
void rb_js_recover_put_passed(struct rb_js *js, uint64_t group, uint64_t index);
/**
 * Writes the record of a stream under `key` (0 or 1) of RB_JS_STATE_STREAM. `lost`: replaces a
 * record that the log lost.
 */
void rb_js_recover_put_record(struct rb_js *js, uint64_t group, uint64_t key, struct rb_slice body,
                              bool lost);
/** Writes a state for which nobody waits. After an error it is missing, and the caller tries again. */
enum rb_err rb_js_recover_put_note(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                                   struct rb_slice body);
/** The same for a caller that does not try again: a state that meets RB_ERR_FULL is written later. */
void rb_js_recover_queue_note(struct rb_js *js, uint64_t group, uint8_t type, uint64_t key,
                              struct rb_slice body);
/** True if the log has this state, with its body. */
bool rb_js_has_state(struct rb_wal *log, uint64_t group, uint8_t type, uint64_t key);
/** Removes the record that a group is offline. */
void rb_js_recover_remove_offline(struct rb_js *js, uint64_t group);
/** Call when all decisions about the damage found are recorded. */
void rb_js_recover_decided(struct rb_js *js);
void rb_js_recover_home_written(struct rb_js *js, struct rb_wal_write *write);
/** The id of the directory that has a group's store, as the log has it. */
uint64_t rb_js_store_of(struct rb_wal *log, uint64_t group);
/** The directory has the store of a group. Looks at all groups. */
bool rb_js_store_used(struct rb_js *js, uint64_t id);
/**
 * Records that a group's store is in another directory than before. RB_ERR_FULL: try again in the next
 * turn.
 */
RB_MUST_CHECK enum rb_err rb_js_store_move(struct rb_js *js, uint64_t group, uint64_t from,
                                           uint64_t to);
/** The store that a group had: its files are removed when all of the above is durable. */
void rb_js_store_leave(struct rb_js *js, uint64_t group, uint64_t from, struct rb_msgstore *store);
/** All states that were written are durable. */
bool rb_js_home_settled(const struct rb_js *js);
/** Removes the files of a group that was dropped earlier. */
RB_MUST_CHECK enum rb_err rb_js_recover_remove_files(struct rb_js *js, uint64_t group);
/**
 * A store for temporary data. Its files are removed with it, after a crash at the next start.
 * Zeroed at first.
 */
struct rb_js_scratch {
    struct rb_msgstore *store; /* set once the store can be used */
    enum rb_err err;           /* set if the store cannot be opened */
    struct orphan *orphan;     /* private to home_state.c, like what follows */
    uint64_t group;
    bool marked;
};
/** True: `store` can be used. False: call again in the next turn, unless `err` is set. */
bool rb_js_scratch_open(struct rb_js *js, struct rb_js_scratch *scratch);
void rb_js_scratch_close(struct rb_js_scratch *scratch);
/** The caller takes the store. The next start still removes its files, until rb_js_recover_dropped(). */
void rb_js_scratch_keep(struct rb_js *js, struct rb_js_scratch *scratch);
/** Takes an event of a temporary store. */
void rb_js_recover_orphan(struct rb_js *js, struct rb_js_store_owner *owner,
                          const struct rb_msgstore_event *event);
bool rb_js_home_idle(const struct rb_js *js);
void rb_js_home_deinit(struct rb_js *js);

/* staging.c */
void rb_js_staging_init(struct rb_js *js);
/** Call when a large message comes while many wait: begins to stage, or goes on with it. */
void rb_js_staging_use(struct rb_js_stream *stream);
/** Calls that if a message of `bytes` is large, and many wait. */
static inline void rb_js_staging_see(struct rb_js_stream *stream, size_t bytes,
                                     uint64_t backlog_bytes)
{
    const struct rb_js_stage_bounds *from = &stream->account->js->stage_from[stream->replicated];
    if (bytes >= from->message_bytes && backlog_bytes >= from->backlog_bytes) {
        rb_js_staging_use(stream);
    }
}
/** True while entries that are not applied may name places which no staged record keeps. */
static inline bool rb_js_staging_keeps(const struct rb_js_stream *stream)
{
    return stream->group.orphaned > stream->group.applied;
}
/** Call after a checkpoint. */
void rb_js_staging_step(struct rb_js_stream *stream);
/** True if publishes are to wait for it to begin. */
bool rb_js_staging_holds(const struct rb_js_stream *stream);
/** Begins to end it. True: it is OFF. */
bool rb_js_staging_end(struct rb_js_stream *stream);
/** Once a second. */
void rb_js_stagings_timer(struct rb_js *js);
void rb_js_staging_free(struct rb_js_stream *stream);

/* checkpoint.c */
/** Runs once a second, while the home has streams or other work for it. */
void rb_js_checkpoint_timer(struct rb_js *js);
/** Once a turn: starts that timer again if it is needed. */
void rb_js_checkpoint_wake(struct rb_js *js);
/** Has the log drop the stream's entries that no checkpoint needs. True: two checkpoints would free more. */
bool rb_js_checkpoint_trim(struct rb_js_stream *stream);
/** False: none has begun, as one is under way or has failed in the last seconds. */
bool rb_js_checkpoint_twice(struct rb_js_stream *stream);
/** Begins a checkpoint if it is due; `force`: in any case. */
void rb_js_checkpoint(struct rb_js_stream *stream, bool force);
/** Has streams drop the entries that hold the log's oldest file. Returns one of them; NULL: none. */
const struct rb_js_stream *rb_js_checkpoint_unpin(struct rb_js *js);
/** Forces one, unless one has failed in the last seconds. */
void rb_js_checkpoint_unless_failed(struct rb_js_stream *stream);
/** Frees a blob that the store does not need any more. */
void rb_js_saving_written(struct rb_js_stream *stream);
void rb_js_checkpointed(struct rb_js_stream *stream, const struct rb_msgstore_event *event);
void rb_js_saving_init(struct rb_js_saving *saving);
/**
 * Begins a view of the stream's store (ringbus/msgview.h) at the applied state; js->api.viewed() follows, and
 * `point` is lent until then. RB_ERR_BUSY: a checkpoint is being written, or a command is under way.
 */
RB_MUST_CHECK enum rb_err rb_js_checkpoint_view(struct rb_js_stream *stream,
                                                struct rb_js_replica_point *point);
void rb_js_viewed(struct rb_js_stream *stream, enum rb_err err);
/** Abandons a checkpoint whose blob is being written. */
void rb_js_saving_stop(struct rb_js_stream *stream);
