/* state.h - the replicated state of a stream: what its commands have made beside the store and the consumers.
 *
 * 1. It is a deterministic function of the commands. This room uses their times, reads no clock and sends nothing.
 * 2. What the leader has to do about a command waits in `effects`, until the caller takes it after each slice.
 * 3. A checkpoint's blob has all of it (saved.c).
 */
#pragma once

#include "js/group/saved.h"
#include "js/state/counter.h"
#include "js/state/dedup.h"
#include "js/state/expiry.h"
#include "js/state/objects.h"
#include "js/state/positions.h"
#include "js/state/schedule.h"
#include "js/state/senders.h"
#include "js/stream/stream.h"

/** Messages that one EXPIRE command removes; fixed for those that do not say how many. */
#define RB_JS_EXPIRE_MAX 4096u

/** Commands of one stream that may wait while it has fast batches. */
#define RB_JS_FAST_WINDOW 131072u

/** Indexes of refused commands of fast batches; commands that depend on them are refused, too. */
struct rb_js_fast_refused {
    uint64_t *indexes; /* ascending */
    uint32_t count, cap;
};

/** The parts of a batch that were applied so far. No checkpoint has them (batch_apply.c). */
struct rb_js_parts {
    struct rb_out text;
    uint64_t count; /* 0: none */
    uint64_t index; /* of the last one's entry */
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
    RB_JS_TRIM_UNWANTED = 1024,    /* messages without interest */
};

struct rb_js_trim {
    uint32_t todo;           /* enum rb_js_trim_part */
    struct rb_slice subject; /* lives as long as the command */
    uint64_t seq, keep, now_ns, most;
    /* private to trim.c */
    uint64_t removed, at;
    struct rb_js_trim_walk *walk;
};

enum rb_js_effect {
    RB_JS_EFFECT_AGES = 1,         /* a message, or its id, expires after all earlier ones */
    RB_JS_EFFECT_OWN_LIFETIME = 2, /* a message may expire before those */
    RB_JS_EFFECT_STORED = 4,       /* `stored` has messages to republish */
    RB_JS_EFFECT_SCHEDULES = 8,    /* `schedules` are new, or have their next time */
    RB_JS_EFFECT_CONFIGURED = 16,
    RB_JS_EFFECT_RETENTION = 32, /* the new configuration has another one */
};

struct rb_js_effects {
    uint8_t flags;            /* enum rb_js_effect */
    bool wants_stored;        /* set by a leader that republishes */
    struct rb_out stored;     /* for rb_js_stored_next() */
    struct rb_list schedules; /* struct rb_js_schedule.changed */
};

struct rb_js_state {
    struct rb_slice last_msg_id;
    struct rb_js_dedup dedup;
    struct rb_js_expiry expiry;
    struct rb_js_positions positions;
    struct rb_js_schedule_set schedules;
    struct rb_js_counters counters; /* empty unless it is a stream of counters */
    struct rb_js_fast_refused fast_refused;
    struct rb_js_senders senders;
    struct rb_js_objects objects;
    /* No checkpoint has the following. */
    struct rb_js_parts parts;
    struct rb_js_trim trim; /* of the command under way */
    bool batching; /* a batch is being applied; meanwhile messages are not trimmed in slices */
    bool frozen;   /* a checkpoint reads the state in slices, so not even a search may change it */
    struct rb_js_tables *tables; /* tables.h: those of a snapshot, or the former ones; NULL: none */
    struct rb_js_effects effects;
};

/** `state` is zeroed. */
void rb_js_state_init(struct rb_js_stream *stream);
/** A state may have millions of ids, totals and schedules. True: there are more to free. */
bool rb_js_state_free_some(struct rb_js_stream *stream, uint32_t steps);
void rb_js_state_deinit(struct rb_js_stream *stream);
/** Tells stream/growth.h what its tables take. */
void rb_js_state_count(struct rb_js_stream *stream);

/* Commands */

/** Applies a command, or begins to: rb_js_state_go_on() follows. */
void rb_js_state_apply(struct rb_js_stream *stream, const struct rb_command *command,
                       uint64_t index, struct rb_js_outcome *outcome);
/** Runs one slice of the command under way. True: it is done. */
bool rb_js_state_go_on(struct rb_js_stream *stream, struct rb_js_outcome *outcome, uint32_t steps);
/** Frees what a command in slices has left, also one that is given up. */
void rb_js_state_end_work(struct rb_js_stream *stream);
/**
 * Tells consumers which messages were removed since the last call, and updates the sums of messages
 * and bytes. Call after every change of the store.
 */
void rb_js_stream_settle(struct rb_js_stream *stream);
/** How many of the last applied entries are parts of a batch that is not complete. */
uint64_t rb_js_parts_open(const struct rb_js_stream *stream);
/**
 * True if the stream permits deletes, and `seq` lies between its first and last sequence. False: `error`
 * says why not, in the words for the stream's storage.
 */
bool rb_js_delete_check(const struct rb_js_stream *stream, uint64_t seq, struct rb_js_error *error);
/** When an EXPIRE command would remove messages, or message ids that no publish has removed. UINT64_MAX: never. */
uint64_t rb_js_state_due_ns(struct rb_js_stream *stream);
/** Moves the duplicate window up to the stream's clock. */
void rb_js_forget_old_ids(struct rb_js_stream *stream);
/** Reads one message of effects.stored, and the sequence before it on its subject. False: that was the last. */
bool rb_js_stored_next(struct rb_reader *reader, struct rb_message *ret_message,
                       uint64_t *ret_previous_seq);

/* Checkpoints */

/** A checkpoint's blob, while it is written. Zeroed at first, except `out`. */
struct rb_js_blob {
    struct rb_out out;
    size_t ids_at, ids_end; /* of the message ids in `out` */
    struct rb_js_saved_place place;
    enum {
        RB_JS_SAVE_HEAD,
        RB_JS_SAVE_IDS,
        RB_JS_SAVE_LIFETIMES,
        RB_JS_SAVE_SCHEDULES,
        RB_JS_SAVE_COUNTERS,
        RB_JS_SAVE_OBJECTS,
        RB_JS_SAVE_SENDERS,
    } part;
    uint32_t list; /* number of the list within `part` */
};

/**
 * Writes at most *steps items of its lists, and subtracts them from *steps. False: there are more;
 * until they are written no command may be applied.
 */
bool rb_js_stream_save(const struct rb_js_stream *stream, struct rb_js_blob *blob, uint32_t *steps);
/** Takes all of that at once. */
[[nodiscard]] enum rb_err rb_js_stream_load(struct rb_js_stream *stream, struct rb_slice blob);
/** The same in slices: begins to read the tables (tables.h), and has their errors or RB_ERR_UNSUPPORTED. */
[[nodiscard]] enum rb_err rb_js_stream_load_begin(struct rb_js_stream *stream,
                                                  struct rb_slice blob);
/** When those are read: the stream takes them and the rest. */
[[nodiscard]] enum rb_err rb_js_stream_load_end(struct rb_js_stream *stream, struct rb_slice blob);
/** Call before that: forgets the id of the last message, and the refused commands of fast batches. */
void rb_js_state_forget_latest(struct rb_js_stream *stream);
/** The part of the state that refers to the store. */
void rb_js_stream_save_consumers(const struct rb_js_stream *stream, struct rb_out *out);
[[nodiscard]] enum rb_err rb_js_stream_load_consumers(struct rb_js_stream *stream,
                                                      struct rb_reader *reader);
/** The record of a stream in the log (docs/internals/ondisk.md). `replica` empty: it has no others. */
void rb_js_stream_put_record(struct rb_out *out, uint64_t created_ns, struct rb_slice account,
                             struct rb_slice name, struct rb_slice config, struct rb_slice replica);
/**
 * Extracts the same record from what rb_js_stream_save wrote. False: an earlier version wrote it,
 * or no memory.
 */
bool rb_js_stream_find_record(struct rb_slice blob, struct rb_out *out);

/** The state as a part of its stream. */
extern const struct rb_js_stream_part rb_js_state_part;
