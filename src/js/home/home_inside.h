/* home_inside.h - declarations shared by the files of a home: js.c (the turn, the end), accounts.c,
 * recover.c (the start), recover_job.c, others.c. */
#pragma once

#include "js/stream/stream_inside.h"

/* accounts.c */

/** Stops serving the account's API; its streams stay. */
void rb_js_account_turn_off(struct rb_js_account *own);
/** Call when its streams are freed. */
void rb_js_account_free(struct rb_js_account *own);

/* others.c */

/** Call when the log is open. RB_ERR_BUSY: call again when the home's incarnation is written. */
RB_MUST_CHECK enum rb_err rb_js_others_begin(struct rb_js *js);
/** Once a turn, before the log's flush. True: there was work. */
bool rb_js_others_turn(struct rb_js *js);
uint64_t rb_js_others_due(struct rb_js *js);
/** The time of day for commands, when this server's clock shows `wall_ns`. */
uint64_t rb_js_others_time(struct rb_js *js, uint64_t wall_ns);
/** True: it was their read of the log. */
bool rb_js_others_read(struct rb_js *js, struct rb_wal_read *read);
bool rb_js_others_busy(struct rb_js *js);
/** Moves the stream's lead away, so that clients need not wait for an election. True: it is moving. */
bool rb_js_others_give_lead(struct rb_js_stream *stream);
/** While the home closes: true when the stream's group has ended, or has no other members. */
bool rb_js_others_leave(struct rb_js_stream *stream);
/** js->api.server_name */
struct rb_slice rb_js_others_name(const struct rb_js_stream *stream, uint64_t node);
/** Call when all streams are freed. */
void rb_js_others_end(struct rb_js *js);

/* stores.c */

/** True: there were events. */
bool rb_js_take_stores(struct rb_js *js);

/* home_state.c */

/** The home's incarnation, as the log has it; 0: none yet. */
uint64_t rb_js_home_incarnation(struct rb_js *js);
/** Draws one and writes it into the log. */
RB_MUST_CHECK enum rb_err rb_js_home_draw(struct rb_js *js);

/* recover_job.c */

/** Limit for the records that one read of the log returns. */
#define RB_JS_RECORDS_MAX 4096u

enum rb_js_job_stage {
    RB_JS_JOB_STATE,
    RB_JS_JOB_FIND,
    RB_JS_JOB_VOTE, /* these two: of a replica on a server that is in no cluster */
    RB_JS_JOB_MEMBERS,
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
    struct rb_list link; /* in start->jobs */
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
    struct rb_js_find find;
    struct rb_js_stream *stream;
    struct rb_js_piece pieces[2];
    uint32_t turn; /* the piece for the next read */
};

/** Starts recovery of one group of the log; its stream is linked into its account. */
void rb_js_job_begin(struct rb_js *js, const struct rb_wal_group_info *info);
/** Takes a completed read. */
void rb_js_job_take(struct rb_js_recovery *job, struct rb_wal_read *read);
/** Tries again when the log or the disk was busy. */
void rb_js_job_retry(struct rb_js_recovery *job);
/** True while the log or a store may write to the job's memory. */
bool rb_js_job_busy(const struct rb_js_recovery *job);
void rb_js_job_free(struct rb_js_recovery *job);

/* recover.c */

struct rb_js_home_read {
    struct rb_wal_read read;
    struct rb_wal_record record;
    bool begun;
};

struct rb_js_start {
    struct rb_disk_op op;
    struct rb_wal_group_info *groups;
    uint32_t group_count, group_cap, next;
    struct rb_list jobs;
    uint32_t job_count;
    uint64_t total, done, started_ns;
    uint32_t damages;
    uint32_t expiring; /* streams from which expired messages are being removed */
    bool expired;      /* removal of expired messages has begun */
    char *names;       /* names of the stores' directories, while they are listed */
    /* home states were read; groups of the log were listed; the stores' directories were
     * searched */
    bool home_read, listed, looked;
};

/** Logs, once, that JetStream cannot start. */
void rb_js_start_fail(struct rb_js *js, const char *what, enum rb_err err);

/* close.c */
/** Goes on with what rb_js_close() began, if it did. True: there was something to do. */
bool rb_js_close_turn(struct rb_js *js);

/** Bounds a pass over streams, groups, consumers or timers; simulators make it short. */
static inline struct rb_pass rb_js_pass(const struct rb_js *js)
{
    return rb_pass_of(js->env, js->core->chores.slice_steps);
}
