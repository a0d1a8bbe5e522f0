/* home_inside.h - declarations shared by the files of a home. */
#pragma once

#include "js/home/home.h"
#include "js/handover/handover.h"
#include "js/leader/leader.h"
#include "js/lifecycle/reclaim.h"
#include "js/meta/assignment.h"
#include "js/move/move.h"
#include "js/remote/remote.h"
#include "js/request/request.h"
#include "js/source/source.h"
#include "js/states.h"
#include "js/stream/barrier.h"

/* accounts.c */
/** Opens or closes the API of the accounts that were reviewed. True: there were some. */
bool rb_js_accounts_turn(struct rb_js *js);

/** Stops serving the account's API; its streams stay. */
void rb_js_account_turn_off(struct rb_js_account *own);

/* others.c */

/** Call when the log is open. RB_ERR_BUSY: call again when the home's incarnation is written. */
[[nodiscard]] enum rb_err rb_js_others_begin(struct rb_js *js);
/** Once a turn, before the log's flush. True: there was work. */
bool rb_js_others_turn(struct rb_js *js);
uint64_t rb_js_others_due(const struct rb_js *js);
/** The time of day for commands, when this server's clock shows `wall_ns`. */
uint64_t rb_js_others_time(struct rb_js *js, uint64_t wall_ns);
bool rb_js_others_busy(struct rb_js *js);
/** Moves the stream's lead away, so that clients need not wait for an election. True: it is moving. */
bool rb_js_others_give_lead(struct rb_js_stream *stream);
/** While the home closes: true when the stream's group has ended, or has no other members. */
bool rb_js_others_leave(struct rb_js_stream *stream);
/** js->api.server_name */
struct rb_slice rb_js_others_name(const struct rb_js_stream *stream, uint64_t node);
/** Call when all streams are freed. */
void rb_js_others_end(struct rb_js *js);

/* parts.c */

void rb_js_list_stream_parts(struct rb_js_streams *streams);

/* stores.c */

/** True: there were events. */
bool rb_js_stores_turn(struct rb_js *js);

/* siblings.c */

/** Call when the log is open; removes the home's incarnation if a home is lost. RB_ERR_BUSY: call again. */
[[nodiscard]] enum rb_err rb_js_siblings_check(struct rb_js *js);
/** Call when all homes have their incarnations. RB_ERR_FULL: call again. */
[[nodiscard]] enum rb_err rb_js_siblings_record(struct rb_js *js);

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
[[nodiscard]] enum rb_err rb_js_find_begin(struct rb_js *js, struct rb_js_find *find,
                                           uint64_t group);
void rb_js_find_event(struct rb_js *js, struct rb_js_find *find,
                      const struct rb_msgstore_event *event);
void rb_js_recover_found(struct rb_js_recovery *job);

/* recover_job.c */

/** Limit for the records that one read of the log returns. */
#define RB_JS_RECORDS_MAX 4096u

enum rb_js_job_stage {
    RB_JS_JOB_STATE,
    RB_JS_JOB_FIND,
    RB_JS_JOB_VOTE, /* these two: of a replica on a server that is in no cluster */
    RB_JS_JOB_MEMBERS,
    RB_JS_JOB_OUTLINE,
    RB_JS_JOB_STORE,
    RB_JS_JOB_CLEAR,
    RB_JS_JOB_ENTRIES,
    RB_JS_JOB_DONE
};

struct rb_js_piece {
    struct rb_wal_read read;
    uint8_t *bytes;
    uint32_t cap;
    struct rb_wal_record records[RB_JS_RECORDS_MAX];
};

struct rb_js_recovery {
    struct rb_list link; /* in a list of start->rounds */
    struct rb_js *js;
    struct rb_wal_group_info info;
    enum rb_js_job_stage stage;
    bool retry;           /* the log was busy: again in the next turn */
    bool ended;           /* ended; the log or a store still uses its memory */
    uint64_t record_key;  /* of RB_JS_STATE_STREAM: which of the two is read */
    bool offline;         /* an earlier version gave the stream up */
    uint64_t incarnation; /* of the replica, as its vote says */
    uint64_t lost_count;  /* lost entries that the replay passed */
    /* commands up to this index may refer to other sequences than they name; 0: none */
    uint64_t unsure_until;
    struct rb_out outline; /* the body of that state; empty: it is of no use */
    /* salvage.c: the time of the store's last message, and how many have it; 0: the replay has passed them */
    uint64_t salvaged_ns, salvaged_count;
    bool salvages;
    struct rb_js_find find;
    struct rb_js_stream *stream;
    struct rb_js_piece *pieces; /* two, while it runs */
    uint64_t position;          /* of the entry that it needs next */
    uint32_t turn;              /* the piece for the next read */
};

/** Starts recovery of one group of the log; its stream is linked into its account. */
void rb_js_job_begin(struct rb_js *js, const struct rb_wal_group_info *info);
/** Continues a job that was parked. */
void rb_js_job_resume(struct rb_js_recovery *job);
/** Takes a completed read. */
void rb_js_job_was_read(struct rb_js_recovery *job, struct rb_wal_read *read);
/** Tries again when the log or the disk was busy. */
void rb_js_job_retry(struct rb_js_recovery *job);
/** True while the log or a store may write to the job's memory. */
bool rb_js_job_busy(const struct rb_js_recovery *job);
void rb_js_job_free(struct rb_js_recovery *job);

/* recover_rounds.c */

#define RB_JS_JOBS_MAX 8u

struct rb_js_replay_rounds {
    struct rb_list running, parked, due; /* struct rb_js_recovery */
    uint32_t running_count, spare_count;
    struct rb_js_piece *spares[RB_JS_JOBS_MAX];
    uint64_t from, end; /* of this round, as positions of the log */
};

void rb_js_rounds_init(struct rb_js_replay_rounds *rounds);
/** True: all groups that were added are recovered. */
bool rb_js_rounds_turn(struct rb_js *js);
/** Frees all jobs and their memory. */
void rb_js_rounds_end(struct rb_js *js);
/** Lets a job run that is in no list. False: the start has failed. */
bool rb_js_rounds_enter(struct rb_js_recovery *job);
void rb_js_rounds_leave(struct rb_js_recovery *job);
/** True if the job may read this entry now. Otherwise it is to be parked, once it has no read in flight. */
bool rb_js_rounds_admit(struct rb_js_recovery *job, uint64_t index);
void rb_js_rounds_park(struct rb_js_recovery *job);

/* salvage.c */

/** The store has lost its checkpoints: the stream takes its outline. Returns the index of that; 0: none fits. */
uint64_t rb_js_salvage_outline(struct rb_js_recovery *job);
/** In an inspection: goes on with the messages of the store, and those of the log that it lacks. */
void rb_js_salvage_begin(struct rb_js_recovery *job);
/** True if the replay after that is to leave this entry out. */
bool rb_js_salvage_passes(struct rb_js_recovery *job, const struct rb_wal_record *record);

/* recover.c */

enum rb_js_start_step {
    RB_JS_START_SETTLES,
    RB_JS_START_RECOVERS,
    RB_JS_START_MOVES,
    RB_JS_START_SETTLES_MOVES,
    RB_JS_START_RECOVERS_MOVED,
    RB_JS_START_RECORDS_SIBLINGS,
    RB_JS_START_EXPIRES,
};

/** In use until js->ready_to_serve. */
struct rb_js_start {
    enum rb_js_start_step step;
    bool goes_on;   /* another turn is due at once */
    bool log_waits; /* it is open, and the home has yet to know its incarnation */
    bool log_opened, has_directory, siblings_checked, recovered;
    struct rb_wal_read ids_read; /* which ids were given out */
    struct rb_wal_record ids_record;
    bool ids_asked;
    struct rb_disk_op op;
    struct rb_wal_group_info *groups;
    uint32_t group_count, group_cap, next;
    struct rb_js_replay_rounds rounds;
    uint64_t total, done, started_ns;
    uint32_t damages;
    uint64_t missing[RB_WAL_DAMAGES_MAX]; /* serials of files that the log lacks */
    uint32_t missing_count;
    uint32_t expiring; /* streams from which expired messages are being removed */
    char *names;       /* names of the stores' directories, while they are listed */
    uint32_t names_cap;
    /* home states were read; groups of the log were listed; the stores' directories were
     * searched */
    bool home_read, listed, looked;
};

[[nodiscard]] enum rb_err rb_js_recover_init(struct rb_js *js);
void rb_js_recover_deinit(struct rb_js *js);
/** Starts recovery; called when the log is open. */
void rb_js_recover_begin(struct rb_js *js);
/** Continues with streams that wait for their turn. */
void rb_js_recover_turn(struct rb_js *js);
/** True if no recovery is under way. */
bool rb_js_recover_idle(const struct rb_js *js);
void rb_js_recover_read(struct rb_js *js, struct rb_wal_read *read);
void rb_js_recover_disk(struct rb_js *js, struct rb_disk_op *op);
void rb_js_recover_store_opened(struct rb_js_stream *stream, enum rb_err err);
/** Called when an unusable store was removed: an empty one takes its place. */
void rb_js_recover_store_closed(struct rb_js_stream *stream);
void rb_js_recover_damage(struct rb_js *js, const struct rb_wal_damage *damage);
/** Has a group of the log recovered. False: memory refused. */
bool rb_js_recover_add(struct rb_js *js, uint64_t group);
/** Logs, once, that JetStream cannot start. */
void rb_js_start_fail(struct rb_js *js, const char *what, enum rb_err err);

/* close.c */

enum rb_js_close_stage {
    RB_JS_CLOSE_NONE,
    RB_JS_CLOSE_LEADS,     /* serves on, and gives its leads away */
    RB_JS_CLOSE_LISTENING, /* `closing` is set at its end */
    RB_JS_CLOSE_WRITES,
    RB_JS_CLOSE_CHECKPOINTS,
    RB_JS_CLOSE_STORES,
    RB_JS_CLOSE_LOG,
};

struct rb_js_shutdown {
    enum rb_js_close_stage stage;
    struct rb_list left, begun; /* streams that the stage has yet to end */
    bool goes_on, waits;        /* another turn is due at once; a replica cannot leave yet */
    bool log_closed, closed;
    uint64_t begun_ns;  /* when the stage LEADS, then WRITES, began */
    uint64_t linger_ns; /* the stage lasts until then at least; 0: it need not */
    uint64_t progress_ns;
};
/** Goes on with what rb_js_close() began, if it did. True: there was something to do. */
bool rb_js_close_turn(struct rb_js *js);
uint64_t rb_js_close_due(const struct rb_js *js);
/** Frees a home that has no accounts and no meta group. Its log stays. */
void rb_js_home_free(struct rb_js *js);

/* erasure.c */
struct rb_js_erasure {
    struct rb_timer timer; /* RB_JS_TIMER_ERASURE; armed while there is work */
    bool looked;           /* for the state that an earlier start has left */
    bool noted;            /* the last step has left work, or a state in the log */
    uint64_t log_begun_ns;
    uint64_t begin_ns, warn_ns; /* no wipe begins, and no warning is logged, before these */
};
/** Call once a second while the home has streams or `noted`, `wipe_due` or an erasure to hear of; and when the
 * timer fires. */
void rb_js_erasure_step(struct rb_js *js);

/* scrub.c */
struct rb_js_scrub {
    struct rb_js_body_wait wait;
    struct rb_chore chore;
    struct rb_js_stream *stream; /* that of `group`; NULL: it is to be looked for */
    uint64_t due_ns;      /* wall time from which it works; 0: the log's states are not read yet */
    uint64_t pass_s;      /* wall time at which the last pass began */
    uint64_t group, seq;  /* where that is; group 0: it has ended */
    uint64_t last_seq;    /* of the stream, when the pass came to it */
    uint64_t segment_end; /* the messages from here on may be in the cache */
    uint64_t left_bytes;  /* its part of the server's sum */
    uint64_t keys[2], saved_ns; /* of its two states, as the log has them; 0: none */
    int64_t credit_ns;
    uint64_t asked_ns;
    bool is_counted, audits;
};
void rb_js_scrub_init(struct rb_js *js);
/** Once a second. */
void rb_js_scrub_tick(struct rb_js *js);
void rb_js_scrub_end(struct rb_js *js);
extern const struct rb_js_stream_part rb_js_scrub_part;

/* upkeep.c */
/** Runs once a second, while the home has streams or other work for it. */
void rb_js_upkeep_timer(struct rb_js *js);
/** Once a turn: starts that timer again if it is needed. */
void rb_js_upkeep_wake(struct rb_js *js);

/* The whole home */

struct rb_js_home {
    struct rb_js js;
    struct rb_js_states states;
    struct rb_js_streams streams;
    struct rb_js_barriers barriers;
    struct rb_js_leaders leaders;
    struct rb_js_successions successions;
    struct rb_js_moving moving;
    struct rb_js_sourcing sourcing;
    struct rb_js_remotes remotes;
    struct rb_js_reclaim reclaim;
    struct rb_js_assigning assigning;
    /* Only this room sees the rest. */
    struct rb_js_shutdown shutdown;
    struct rb_js_erasure erasure;
    struct rb_js_scrub scrub;
    struct rb_timer upkeep;
    bool worked;  /* in this turn, so far */
    bool damaged; /* replicas that damage concerns have yet to write their new identity */
    struct rb_js_start start;
};

static inline struct rb_js_home *rb_js_home(const struct rb_js *js)
{
    return RB_CONTAINER(js, struct rb_js_home, js);
}
