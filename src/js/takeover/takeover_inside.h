/* takeover_inside.h - what the files of a take-over share.
 *
 *   prepare.c    before anything is written: whether there is one; --check-store
 *   marker.c     the file that says how far it has come
 *   takeover.c   its thread
 *   plan.c       which streams that thread has imported, where, and from which place on
 *   ahead.c      that thread's work for --copy-ahead
 *   servers.c    that thread's dealings with other servers
 *   progress.c   how far that has come
 *   pipe.c       for each home a thread that reads streams, and the queue to the home
 *   home.c       a home's part
 *   import.c     one stream in its home
 *   resume.c     that stream, if it was copied ahead
 *   compare.c    that stream beside nats-server's files
 *   exchange.c   home 0: manifests and numbers of differences from and to other servers
 */
#pragma once

#include "js/backup/fill.h"
#include "js/natsstore/natsstore.h"
#include "js/request/request.h"
#include "js/stream/stream.h"
#include "js/takeover/takeover.h"

#define RB_JS_TAKEOVER_PREFIX "JetStream take-over: "

/*  none --> BEGUN --the streams are durable, and may serve--> TAKEN --the meta group has them--> DONE
 *    `--> COPIED: the streams are copies <--the start, or --copy-ahead--> BEGUN
 *  A single server goes from BEGUN to DONE. */
enum rb_js_marker_state {
    RB_JS_MARKER_NONE,
    RB_JS_MARKER_COPIED,
    RB_JS_MARKER_BEGUN,
    RB_JS_MARKER_TAKEN,
    RB_JS_MARKER_DONE
};

/** Names stand in it as hashes only, since the store may be encrypted. */
struct rb_js_marker {
    enum rb_js_marker_state state;
    json_t *from;                 /* the directory of the store; NULL: the server's own */
    json_t *folders;              /* their fingerprints */
    json_t *streams;              /* of COPIED and BEGUN: those that may have been made */
    bool compared;                /* false: by release 0.3.0, which knew none of the following */
    uint64_t differences, others; /* that this server has found; that the others have */
    json_t *awaited; /* ids of servers whose number is not in `others` yet; NULL: none */
    json_t *
        copies; /* the places up to which streams were copied and compared; NULL: no --copy-ahead */
};

/*                             v--a copy did not fit--.      .--only copies are made--v
 *  STARTS --> EXCHANGES --> DROPS ---------------> IMPORTS --> OPENS --> SERVES --> ENDED
 *    |  `--no cluster's store--^
 *    `--> DECLINED: the server has streams, and nobody has asked       any --> FAILED */
enum rb_js_takeover_phase {
    RB_JS_TAKEOVER_STARTS,
    RB_JS_TAKEOVER_EXCHANGES,
    RB_JS_TAKEOVER_DROPS,
    RB_JS_TAKEOVER_IMPORTS,
    RB_JS_TAKEOVER_OPENS,
    RB_JS_TAKEOVER_SERVES,
    RB_JS_TAKEOVER_ENDED,
    RB_JS_TAKEOVER_DECLINED,
    RB_JS_TAKEOVER_FAILED,
};

enum rb_js_take_kind : uint8_t {
    RB_JS_TAKE_WHOLE, /* the stream is to serve */
    RB_JS_TAKE_AHEAD, /* a copy */
    RB_JS_TAKE_SPARE, /* a copy of a replica whose stream another server takes */
};
#define RB_JS_MARKER_KEY_BYTES 17
/** A stream of the plan. Its reader and its home have it during the phase IMPORTS. */
struct rb_js_take {
    json_t *stream; /* of a manifest */
    char key[RB_JS_MARKER_KEY_BYTES];
    enum rb_js_take_kind kind;
    struct rb_js_location *location; /* held, so that the name stays with its home */
    uint32_t home;
    uint64_t bytes; /* to be read */
    bool due;       /* in this round */
    bool adopts;    /* its home has a copy */
    bool resumes;   /* which has had messages, so the reading begins `after` */
    struct rb_natsstore_place after;
    struct rb_natsstore_place reached; /* the reader sets these two */
    bool stops_early;                  /* at damage */
    const char *misfit;                /* why the home has dropped the copy; NULL: it has not */
};

#define RB_JS_PIPE_CHUNKS 16u
/** The streams of one home, on their way there. */
struct rb_js_pipe {
    struct rb_js_takeover *takeover;
    uint32_t home;
    pthread_t thread;
    bool started;
    struct rb_out chunks[RB_JS_PIPE_CHUNKS]; /* a ring */
    uint32_t filling;                        /* the reader's chunk */
    /* the rest is behind the take-over's lock */
    uint32_t first, count; /* the home's chunks */
    size_t bytes;          /* in those */
    bool ended;
};

/** What the reader tells a home about a stream, in this order. */
enum rb_js_import_step {
    RB_JS_IMPORT_BEGIN,
    RB_JS_IMPORT_READ,
    RB_JS_IMPORT_CONSUMER,
    RB_JS_IMPORT_FILLED,  /* the messages then come once more, as READ */
    RB_JS_IMPORT_UNACKED, /* before its consumer's POSITION */
    RB_JS_IMPORT_POSITION,
    RB_JS_IMPORT_END,
    RB_JS_IMPORT_MISFIT, /* at any point before END: the copy is of no use */
};
/** In a chunk, the bytes of its slices follow it. Names have their NUL. */
struct rb_js_import_item {
    enum rb_js_import_step step;
    union {
        struct rb_natsstore_item read;
        struct rb_js_import_stream {
            struct rb_js_take *take;
            struct rb_slice account, name, config;
            uint64_t created_ns;
        } begin;
        struct rb_js_filled_consumer consumer;
        struct {
            bool lacks_consumers;
            bool at_most; /* as in rb_natsstore_totals */
        } filled;
        struct rb_js_import_unacked {
            struct rb_slice consumer;
            uint64_t seq;
            bool may_be_acked;
        } unacked;
        struct rb_js_import_position {
            struct rb_slice consumer;
            uint64_t created_ns;
            uint64_t stream_seq, consumer_seq; /* of its last delivery */
        } position;
        uint64_t last_seq;  /* END */
        const char *misfit; /* static */
    };
};

struct rb_js_takeover {
    struct rb_js_takeover_options options;
    struct rb_js_homes *homes;
    struct rb_natsstore store;
    json_t *folders;
    struct rb_js_marker marker;
    json_t *left;     /* marker.streams as the start found them */
    bool left_copies; /* in the state COPIED */
    struct rb_js_take *takes;
    uint32_t take_count;
    char
        refusal[RB_NATSSTORE_ERROR_MAX]; /* of the survey; it counts only if the take-over begins */
    char id[RB_NATSSTORE_ID_LEN + 1];    /* of this server */
    bool exchanges;                      /* the store and the server are a cluster's */
    uint64_t bytes;
    pthread_t thread;
    bool started;
    _Atomic bool stops;
    _Atomic uint32_t made_count;     /* of streams */
    _Atomic uint32_t unserved_count; /* streams and consumers that were imported, and are gone */
    _Atomic uint64_t told_count; /* marker.differences + 1, for other servers; 0: not known yet */
    _Atomic bool awaits;         /* the numbers of other servers */
    _Atomic enum rb_js_takeover_phase phase;
    pthread_mutex_t lock; /* over all that follows */
    pthread_cond_t changed;
    uint32_t reached_count; /* homes that are done with the phase */
    json_t *own;            /* the server's streams: by account and name, their subjects */
    json_t *
        found; /* the homes' copies by their keys; after the plan, only those that are to be dropped */
    bool has_streams; /* here or elsewhere in the cluster */
    bool committed;
    const char *doing; /* for progress, like the next three */
    uint64_t total_bytes, tell_ns;
    uint32_t stream_count;
    char *manifest; /* for other servers; NULL: not made yet */
    size_t manifest_len;
    bool wanted;      /* another server has asked for it */
    json_t *received; /* manifests that the thread has not seen, as texts by the servers' names */
    json_t *counts;   /* of differences, by the servers' ids */
    char declining[256]; /* a server that waits until it is asked; empty: none */
    struct rb_js_pipe pipes[RB_SHARDS_MAX];
};

static inline bool rb_js_takeover_ended(const struct rb_js_takeover *takeover)
{
    return takeover->stops || takeover->phase == RB_JS_TAKEOVER_FAILED;
}

/* marker.c */

/** False: the file is there, and cannot be read. */
bool rb_js_marker_load(const char *directory, struct rb_js_marker *ret_marker,
                       char error[RB_JS_TAKEOVER_ERROR_MAX]);
/** Makes the marker durable in that state. */
bool rb_js_marker_store(const char *directory, struct rb_js_marker *marker,
                        enum rb_js_marker_state state, char error[RB_JS_TAKEOVER_ERROR_MAX]);
void rb_js_marker_deinit(struct rb_js_marker *marker);
void rb_js_marker_set_folders(struct rb_js_marker *marker, const json_t *folders);
/** The path of a folder that is new or has changed; NULL: there is none. */
const char *rb_js_marker_changed(const struct rb_js_marker *marker, const json_t *folders);
void rb_js_marker_key(struct rb_slice account, struct rb_slice name, uint64_t created_ns,
                      char out[RB_JS_MARKER_KEY_BYTES]);
/** The same for a stream of a manifest. */
void rb_js_marker_key_of(const json_t *stream, char out[RB_JS_MARKER_KEY_BYTES]);
/** False: it has none for that stream. */
bool rb_js_marker_place(const struct rb_js_marker *marker, const char *key,
                        struct rb_natsstore_place *ret_place);
void rb_js_marker_set_place(struct rb_js_marker *marker, const char *key,
                            const struct rb_natsstore_place *place);

/* prepare.c */

/** Logs what nats-server's files occupy, and the command that removes them or why they must stay. */
void rb_js_takeover_log_leftovers(const struct rb_js_takeover *takeover);
/** Logs the command that removes the copies. */
void rb_js_takeover_log_giving_up(const struct rb_js_takeover *takeover);
/** "1.50 GB" */
const char *rb_js_takeover_size(uint64_t bytes, char out[32]);

/* takeover.c; any thread */

__attribute__((format(printf, 2, 3))) void rb_js_takeover_fail(struct rb_js_takeover *takeover,
                                                               const char *format, ...);
/** A home is done with the present phase. */
void rb_js_takeover_reach(struct rb_js_takeover *takeover);

void rb_js_takeover_set_phase(struct rb_js_takeover *takeover, enum rb_js_takeover_phase phase);
/** With the lock: waits for a change, or a moment. */
void rb_js_takeover_wait(struct rb_js_takeover *takeover);

/** Writes the marker. False: the take-over has ended, also in the next one. */
bool rb_js_takeover_mark(struct rb_js_takeover *takeover, enum rb_js_marker_state state);
/** Has the planned streams imported. The marker lists them in that state before any is made. */
bool rb_js_takeover_import(struct rb_js_takeover *takeover, enum rb_js_marker_state state);

/* plan.c */

/** Makes the takes from the result of rb_natsstore_choose(). False: memory refused. */
bool rb_js_plan_make(struct rb_js_takeover *takeover, const json_t *streams);
/** After a round of imports: only the streams whose copies did not fit are due. False: there is none. */
bool rb_js_plan_again(struct rb_js_takeover *takeover);
/** Releases the streams' locations. */
void rb_js_plan_release(struct rb_js_takeover *takeover);
void rb_js_plan_deinit(struct rb_js_takeover *takeover);

/* ahead.c */

void rb_js_takeover_copy_ahead(struct rb_js_takeover *takeover);

/* servers.c */

/** Gives the streams that this server takes; NULL: the take-over has ended. */
json_t *rb_js_takeover_choose(struct rb_js_takeover *takeover);
/** Call in the phase ENDED. Returns when no other server has anything to tell or to ask. */
void rb_js_takeover_stand_by(struct rb_js_takeover *takeover);

/* progress.c */

/** The monotonic clock, for threads without a shard. */
uint64_t rb_js_takeover_now(void);
/** Call while no reader runs. `doing` NULL: there is no progress to tell. */
void rb_js_progress_begin(struct rb_js_takeover *takeover, const char *doing, uint64_t total_bytes,
                          uint32_t stream_count);
/** Tells it, if that is due. False: the take-over has ended. Any thread. */
bool rb_js_progress_tell(void *ctx);

/* pipe.c */

/** False: there is no thread. */
bool rb_js_pipe_start(struct rb_js_pipe *pipe);
/** For the home: the items of the next chunk, or none; then *ret_ended says whether none will follow. */
struct rb_slice rb_js_pipe_peek(struct rb_js_pipe *pipe, bool *ret_ended);
/** Gives that chunk back. */
void rb_js_pipe_release(struct rb_js_pipe *pipe);
/** Reads the first of `items`, and passes it. */
void rb_js_import_item_read(struct rb_slice *items, struct rb_js_import_item *ret_item);
/** Call when neither thread nor home uses the chunks. */
void rb_js_pipe_deinit(struct rb_js_pipe *pipe);

/* compare.c */

struct rb_js_import;
struct rb_js_purged;
struct rb_js_comparison {
    struct rb_natsstore_gaps removed;  /* by commands */
    const struct rb_js_purged *purged; /* by commands with a filter */
    struct rb_natsstore_gaps
        refused; /* logged messages, by the sequences that the reader gives them */
    struct rb_natsstore_gaps doubtful; /* a consumer's pending messages that may have an ack */
    bool at_most;                      /* as in the reader's totals */
    uint64_t refused_count, found_count;
    const char *run_what; /* how the messages from run_first to run_last differ; NULL: not at all */
    uint64_t run_first, run_last, run_count;
    struct rb_js_body_wait wait;
};
/** `comparison` is zeroed. */
void rb_js_compare_init(struct rb_js_comparison *comparison);
void rb_js_compare_deinit(struct rb_js_comparison *comparison);
/** Call before a DELETE or PURGE is applied. */
void rb_js_compare_note_removal(struct rb_js_import *import, const struct rb_command *command);
/** Call when no further command is applied. */
void rb_js_compare_begin(struct rb_js_import *import);
/** False: call again when `wait` has ended. */
bool rb_js_compare_message(struct rb_js_import *import, struct rb_command_publish message,
                           bool logged);
void rb_js_compare_position(struct rb_js_import *import,
                            const struct rb_js_import_position *position);
void rb_js_compare_unacked(struct rb_js_import *import, const struct rb_js_import_unacked *unacked);
void rb_js_compare_end(struct rb_js_import *import, uint64_t last_seq);
/** Logs what the home does not serve of a stream that it has imported. Returns the number of lines. */
uint32_t rb_js_compare_served(struct rb_js *js, const json_t *wanted);

/* import.c */

enum rb_js_import_stage {
    RB_JS_IMPORT_MAKES,
    RB_JS_IMPORT_FILLS,
    RB_JS_IMPORT_SKIPS, /* the stream is left out, or its copy is dropped */
    RB_JS_IMPORT_CLEANS,
    RB_JS_IMPORT_COMPARES,
    RB_JS_IMPORT_ENDS,
    RB_JS_IMPORT_SAVES,
    RB_JS_IMPORT_SAVED,
};
struct rb_js_import {
    struct rb_list link;
    struct rb_js *js;
    struct rb_js_take *take;
    enum rb_js_import_stage stage;
    struct rb_js_stream *stream;
    struct rb_js_change change;
    struct rb_arena *arena;
    struct rb_natsstore_about about;    /* in `arena`, like the next */
    struct rb_js_stream_config *config; /* that the stream gets in the end */
    bool limited;                       /* the limits of `discard: new` are in force */
    bool lacks_consumers;
    uint64_t refused;          /* logged messages that nats-server has refused, too */
    uint64_t first_logged_seq; /* 0: there was none */
    uint64_t clean_seq;
    uint64_t copied_seq; /* the last one that its copy had */
    struct rb_js_comparison comparison;
};
/** For a check: false if the import would leave the stream out, as the report then says. Any thread. */
bool rb_js_import_accepts(struct rb_natsstore *store, const json_t *stream);
/** Takes a BEGIN. NULL: memory refused. */
struct rb_js_import *rb_js_import_begin(struct rb_js *js, const struct rb_js_import_stream *begin);
/** True if the import may take an item. */
bool rb_js_import_ready(const struct rb_js_import *import);
/** False: give it the same item again, once it is ready. */
bool rb_js_import_take(struct rb_js_import *import, const struct rb_js_import_item *item);
/** Goes on after FILLED and END. True: there was work. */
bool rb_js_import_finish(struct rb_js_import *import);
/** The stream stays. */
void rb_js_import_free(struct rb_js_import *import);

/* resume.c */

/** Takes the home's copy as the import's stream, or gives it up. */
void rb_js_resume_adopt(struct rb_js_import *import, struct rb_js_stream *copy);
/** Removes a slice of those messages. True: none is left. */
bool rb_js_resume_remove(struct rb_js_import *import, struct rb_natsstore_gap gone);
void rb_js_resume_check(struct rb_js_import *import, const struct rb_natsstore_sums *sums);
/** Drops the stream, which the next round imports whole. `why` is static. */
void rb_js_resume_give_up(struct rb_js_import *import, const char *why);

/* home.c */

struct rb_js_fetch;
/** A home's part; js->taking. */
struct rb_js_taking {
    struct rb_js_takeover *takeover;
    uint32_t done;         /* the phase that the home is done with, + 1; 0: none */
    struct rb_slice items; /* the rest of the pipe's first chunk */
    struct rb_js_import *current;
    struct rb_list finishing, saved; /* struct rb_js_import.link */
    uint32_t finishing_count;
    uint32_t served_count; /* takes that were looked for in the phase SERVES */
    uint64_t due_ns;
    /* exchange.c */
    struct rb_js_fetch *fetches;
    uint32_t fetch_count, fetch_cap;
    uint64_t ask_ns, declined_ns;
};

/* exchange.c */

/** Asks other servers for their manifests, or in the end for their numbers of differences. */
void rb_js_exchange_turn(struct rb_js *js);
void rb_js_exchange_end(struct rb_js *js);
