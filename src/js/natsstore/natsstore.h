/* natsstore.h - reads the store directory of nats-server 2.10 to 2.15 (docs/internals/takeover.md).
 *
 *   rb_natsstore_folders()   which folders there are, each with a fingerprint
 *   rb_natsstore_survey()    the *manifest*: streams, consumers and their states, without messages
 *   rb_natsstore_choose()    from the manifests of all servers: the streams that this one takes
 *   rb_natsstore_read()      one of those as steps that make the same stream
 *
 * 1. Nothing here writes a file.
 * 2. Calls wait for the disk, so no shard makes them. Several threads may read streams of one store.
 * 3. Files are input: damage costs what it touches, and the report names it.
 *
 * A manifest is a JSON object, so that servers can exchange it:
 *
 *   peers, term, index, damaged    of a cluster: ids of its servers, and the end of the meta log
 *   streams: "<account> <stream>": account, name, created, config (JSON text), consumers
 *       files: true if this server has its folder;  peers, group: as the meta log has them
 *       term, index, last_seq, stored_seq, damaged, behind: how complete this replica is
 *   consumers: "<name>": created, config, state (as in archive_state.h), group, term, index
 *       state.acked: in a work queue, the sequences whose acks the consumer's raft log has
 */
#pragma once

#include <jansson.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>

#include "js/doc/short_hash.h"
#include "js/group/command.h"
#include "ringbus/log.h"

#define RB_NATSSTORE_ERROR_MAX 900
/** The id of a server is the short hash of its name. */
#define RB_NATSSTORE_ID_LEN RB_JS_SHORT_HASH_LEN

/** A message in a stream's blocks, behind which a later reading may go on. All zeroes: before the first one. */
struct rb_natsstore_place {
    uint64_t seq;
    int64_t time_ns;
    uint64_t block, offset; /* where its record was; nats-server may have moved it since */
};

struct rb_natsstore {
    char directory[PATH_MAX];   /* "<store_dir>/jetstream" */
    const char *key, *prev_key; /* borrowed; empty: none */
    uint32_t api_level;         /* the highest that this server knows */
    bool
        alone; /* the server is in no cluster: raft logs count only if some stream has several replicas */
    /** Asked before each folder and block, on the thread that reads. False ends the reading of blocks. May be NULL. */
    bool (*goes_on)(void *ctx);
    /** True: a stream of the manifest was copied ahead up to *ret_place. */
    bool (*is_copied)(void *ctx, const json_t *stream, struct rb_natsstore_place *ret_place);
    void *ctx;
    /* the rest is set here */
    char
        raft_directory[PATH_MAX]; /* "<system account>/_js_"; empty: the store of a single server */
    bool has_replicas;            /* of streams with several */
    json_t *manifest;             /* NULL: not surveyed */
    _Atomic uint64_t read_bytes;  /* of streams' blocks, for progress */
    _Atomic uint64_t block_bytes,
        log_bytes;        /* all that was read of streams' blocks, and of raft logs */
    pthread_mutex_t lock; /* over `report` */
    json_t *report;
};

/** True if the store is a cluster's, also when its raft folder was removed. */
static inline bool rb_natsstore_of_cluster(const struct rb_natsstore *store)
{
    return store->raft_directory[0] != '\0' || store->has_replicas;
}

void rb_natsstore_init(struct rb_natsstore *store);
void rb_natsstore_deinit(struct rb_natsstore *store);

/* Members of a manifest; empty or 0 if they are missing. */
static inline const char *rb_natsstore_text(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text == NULL ? "" : text;
}
static inline uint64_t rb_natsstore_number(const json_t *object, const char *key)
{
    return (uint64_t)json_integer_value(json_object_get(object, key));
}
static inline bool rb_natsstore_flag(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

/** Walks the members of an object, which may be const. Declares `key`. */
#define RB_NATSSTORE_EACH(key, value, object)                                                      \
    for (const char *(key) =                                                                       \
             json_object_iter_key(json_object_iter((json_t *)(uintptr_t)(object)));                \
         (key) != NULL &&                                                                          \
         ((value) = json_object_iter_value(json_object_key_to_iter(key))) != NULL;                 \
         (key) = json_object_iter_key(                                                             \
             json_object_iter_next((json_t *)(uintptr_t)(object), json_object_key_to_iter(key))))

/* files.c */

/** Prints into out[cap], and cuts what does not fit. Returns false, for functions that fail with that text. */
__attribute__((format(printf, 3, 4))) bool rb_natsstore_print(char *out, size_t cap,
                                                              const char *format, ...);
#define RB_NATSSTORE_PRINT(out, ...) (void)rb_natsstore_print(out, sizeof(out), __VA_ARGS__)
#define RB_NATSSTORE_FAIL(error, ...) rb_natsstore_print(error, RB_NATSSTORE_ERROR_MAX, __VA_ARGS__)
/**
 * Gives an object with a member for each folder of a stream or raft group, named by its path in the store. It has
 * `bytes`, and a `fingerprint` that changes with messages, settings and consumers, but not when the folder is copied.
 * NULL: `error` says what cannot be read.
 */
json_t *rb_natsstore_folders(const struct rb_natsstore *store, char error[RB_NATSSTORE_ERROR_MAX]);
bool rb_natsstore_exists(const char *directory, const char *name);
/** The account's part of such a path. A name with slashes has a directory for each part. */
struct rb_slice rb_natsstore_account_of(const char *path);
#define RB_NATSSTORE_PARTS_MAX 16u
uint32_t rb_natsstore_parts(struct rb_slice account);
/** True if the directory, or one in it, has a stream or a raft group. */
bool rb_natsstore_has_account(const char *directory);
/** Reports each stream of a configured account that `folders` lacks under that account's name. */
void rb_natsstore_check_account(struct rb_natsstore *store, const json_t *folders,
                                struct rb_slice name);

/* gaps.c */

/** Sequences without a message. */
struct rb_natsstore_gaps {
    struct rb_natsstore_gap {
        uint64_t first, last;
    } *items;
    uint32_t count, cap;
    uint32_t at; /* earlier items lie below all that is still asked for */
    bool failed; /* memory was refused */
};
void rb_natsstore_gaps_add(struct rb_natsstore_gaps *gaps, uint64_t first, uint64_t last);
void rb_natsstore_gaps_join(struct rb_natsstore_gaps *gaps, const struct rb_natsstore_gaps *more);
/** Call after the last add() or join(). */
void rb_natsstore_gaps_sort(struct rb_natsstore_gaps *gaps);
/** How many of first..last are in the set. `first` does not fall from one call to the next. */
uint64_t rb_natsstore_gaps_count(struct rb_natsstore_gaps *gaps, uint64_t first, uint64_t last);
void rb_natsstore_gaps_deinit(struct rb_natsstore_gaps *gaps);

/* survey.c */

/**
 * Sets store->manifest from those folders. False: the store must not be taken over, because of a wrong key, an unknown
 * version, or a file that may not be read.
 */
bool rb_natsstore_survey(struct rb_natsstore *store, const json_t *folders,
                         char error[RB_NATSSTORE_ERROR_MAX]);

/* room.c */

/** The bytes of a stream's blocks behind that place. */
uint64_t rb_natsstore_bytes_after(struct rb_natsstore *store, const json_t *stream,
                                  const struct rb_natsstore_place *place);
/** The bytes of this server's streams that are not copied ahead. */
uint64_t rb_natsstore_bytes_left(struct rb_natsstore *store);
/** Estimates the disk space that those need in ringbus. Reads no block if all surely fit into `ample_bytes`. */
uint64_t rb_natsstore_room(struct rb_natsstore *store, uint64_t ample_bytes);

/* choose.c */

/** Reads all replicas, and notes in the manifest how complete each is. False: goes_on() has ended that. */
bool rb_natsstore_rate(struct rb_natsstore *store);
/**
 * `manifests` has those of the servers by their ids, this server's too, each with the server's name as `server`. Gives
 * the ids of the servers whose manifests are missing, as an array. NULL: none of them has a meta log, which lists those.
 */
json_t *rb_natsstore_missing(const json_t *manifests, const char *own_id);
/** The ids of all servers, as an array; NULL as above. */
const json_t *rb_natsstore_servers(const json_t *manifests, const char *own_id);
/**
 * Gives the streams that this server takes, as an array. Each server comes to the same result from the same manifests.
 * `manifests` NULL: the store's own is the only one. A stream has the ids of the other servers with a replica as
 * `holders`. The array also has this server's replicas of streams that others take, with `spare`: true.
 */
json_t *rb_natsstore_choose(struct rb_natsstore *store, const json_t *manifests,
                            const char *own_id);

/* messages.c */

enum rb_natsstore_step {
    /** A message that the stream had stored. */
    RB_NATSSTORE_STORED,
    /**
     * A message as it was published, which only the raft log or an atomic batch has. `seq` holds if the stream refuses
     * none of these.
     */
    RB_NATSSTORE_LOGGED,
    /** A DELETE, PURGE or SKIP command. */
    RB_NATSSTORE_COMMAND,
    RB_NATSSTORE_SCHEDULE,
    RB_NATSSTORE_SOURCE,
    /** With `after`, before the first message: the stream has none of these sequences. */
    RB_NATSSTORE_GONE,
    /** With `after`, behind the last STORED one: what a whole copy has now. Not with `blocks_only`. */
    RB_NATSSTORE_SUMS,
};
struct rb_natsstore_item {
    enum rb_natsstore_step step;
    bool may_refuse; /* LOGGED: the stream checks the message again */
    union {
        struct rb_command_publish message; /* STORED, LOGGED */
        struct rb_command command;
        struct {
            struct rb_slice subject;
            uint64_t seq, not_before_ns;
        } schedule;
        struct {
            struct rb_slice key, origin_identity;
            uint64_t seq;
        } source;
        struct rb_natsstore_gap gone;
        struct rb_natsstore_sums {
            uint64_t messages, bytes, last_seq;
        } sums;
    };
};
static inline bool rb_natsstore_is_message(const struct rb_natsstore_item *item)
{
    return item->step == RB_NATSSTORE_STORED || item->step == RB_NATSSTORE_LOGGED;
}
struct rb_natsstore_totals {
    uint64_t messages, bytes, first_seq, last_seq, consumers;
    uint64_t stored_seq; /* the last one in its blocks */
    bool at_most;        /* limits, or entries of the raft log, may remove some of those messages */
    uint64_t term, index; /* of the last entry in its raft log */
    bool damaged;
    bool behind;                     /* the replica lacks messages that its raft log has dropped */
    struct rb_natsstore_place place; /* of the last message that was read, even a removed one */
    const char *misfit; /* why the reading cannot go on `after` that place, and has ended; static */
};
struct rb_natsstore_sink {
    /** False ends the reading. NULL: messages are only counted. */
    bool (*take)(void *ctx, const struct rb_natsstore_item *item);
    void *ctx;
    bool wants_positions; /* of sources; the report then names those that are in doubt */
    bool aside;           /* the reading does not count as progress */
    bool quiet;           /* the report does not get its damage: another replica may be whole */
    /** nats-server may be writing: the reading ends at the first doubtful byte, and leaves out all but the blocks. */
    bool blocks_only;
    /** The sink has the messages up to there, and perhaps removed ones. The totals count only later ones. May be NULL. */
    const struct rb_natsstore_place *after;
};
/** Reads a stream of a manifest, checks each record, and reports damage. False: the sink or goes_on() has ended that. */
bool rb_natsstore_read(struct rb_natsstore *store, const json_t *stream,
                       const struct rb_natsstore_sink *sink,
                       struct rb_natsstore_totals *ret_totals);

/* report.c */

enum rb_natsstore_verdict {
    RB_NATSSTORE_TAKEN,
    RB_NATSSTORE_ELSEWHERE, /* another server takes the stream */
    RB_NATSSTORE_INFERRED,  /* the files do not say it, but it follows from them */
    RB_NATSSTORE_DAMAGED,
    RB_NATSSTORE_LEFT_OUT,
    RB_NATSSTORE_DIFFERS,
    RB_NATSSTORE_VERDICTS
};
/** What a line of the report is about. */
struct rb_natsstore_about {
    const char *account, *stream;
    const char *consumer; /* NULL: the stream */
};
static inline struct rb_natsstore_about rb_natsstore_about(const json_t *stream)
{
    return (struct rb_natsstore_about){ rb_natsstore_text(stream, "account"),
                                        rb_natsstore_text(stream, "name"), NULL };
}
/** Adds a line to the report, unless it has that one. Any thread. */
__attribute__((format(printf, 4, 5))) void rb_natsstore_say(struct rb_natsstore *store,
                                                            enum rb_natsstore_verdict verdict,
                                                            struct rb_natsstore_about about,
                                                            const char *format, ...);
/** Adds a line about something that is left out, and that nats-server would not serve either. */
void rb_natsstore_say_obsolete(struct rb_natsstore *store, struct rb_natsstore_about about,
                               const char *text);
/** Lines about what differs, is damaged, or is left out without being obsolete. Any of them keeps nats-server's files. */
uint64_t rb_natsstore_differences(struct rb_natsstore *store);
void rb_natsstore_say_taken(struct rb_natsstore *store, struct rb_natsstore_about about,
                            const struct rb_natsstore_totals *totals);
/** Logs the lines, each behind `prefix`, and their sums. True: nothing is damaged or left out. */
bool rb_natsstore_log_report(struct rb_natsstore *store, struct rb_log *log, const char *prefix);
