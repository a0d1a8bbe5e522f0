/* space.h - the owner of JetStream's disk space and memory. It refuses growth while there is still
 * room to carry out what was accepted, and to remove what is stored (docs/internals/jetstream.md#limits). */
#pragma once

#include <stdint.h>

#include "js/group/pace.h"
#include "ringbus/disk.h"
#include "ringbus/space.h"

struct rb_js;

/** Each may use half of the reserve that the one before leaves. */
enum rb_js_urgency {
    RB_JS_ORDINARY, /* messages, streams, durable consumers; the memory of deliveries */
    RB_JS_URGENT,   /* readers; the disk space of deliveries; what another server has admitted */
    RB_JS_CRITICAL, /* what frees space: the purge of a key, a smaller snapshot */
};

/** What the homes of a server know together. */
struct rb_js_resources {
    struct rb_space disk;
    _Atomic uint64_t file_bytes;  /* of all logs and stores, and the ballast */
    _Atomic uint64_t store_bytes; /* of the stores alone */
    _Atomic uint64_t away_bytes;  /* of index pages that only checkpoints have */
    _Atomic uint64_t quota_bytes; /* what they may take under a quota; 0: there is none */
    _Atomic uint64_t probe_at_bytes, probed_ns; /* quota.c; the time is UINT64_MAX during a probe */
    _Atomic uint64_t ballast_missing_bytes;     /* of a server that has given it up */
    _Atomic uint64_t owed_files;                /* that streams have yet to make */
    _Atomic int64_t spare_files;                /* free inodes that no stream has been promised */
    _Atomic uint64_t state_bytes;      /* of memory, for the next checkpoints and the next start */
    _Atomic uint32_t reclaiming_count; /* homes that free space on a nearly full disk */
    _Atomic uint64_t full_homes, short_homes, failed_homes; /* as bits: disk, memory, log */
    _Atomic uint64_t
        full_until_ns; /* a disk at its limit has room between two refusals, but counts as full */
};

/** A file that holds disk space for the logs of a server with replicated streams. Only home 0 has one. */
struct rb_js_ballast {
    struct rb_disk_op op;
    uint64_t held_bytes;
    uint64_t retry_ns; /* it is not made before then */
};

struct rb_js_space {
    struct rb_disk_op op;      /* asks the disk for its free space */
    char log_file[40];         /* and whether this one is still there */
    uint64_t log_serial;       /* of that file */
    uint64_t probe_bytes;      /* and to allocate so much (quota.c) */
    uint64_t told_bytes;       /* its answer */
    uint64_t free_bytes;       /* that, or less under a quota */
    uint64_t hidden_bytes;     /* of that, what old extents of the logs may take unseen (quota.c) */
    uint64_t reserve_bytes;    /* ordinary growth leaves this much free; 0: not known yet */
    uint64_t compaction_bytes; /* and so much more, so that the largest segment can be moved */
    uint64_t used_bytes;       /* by growth since the disk was asked */
    uint64_t asking_bytes;     /* `used_bytes` when the disk was asked */
    uint64_t old_bytes;        /* with so much `used_bytes` the answer is out of date */
    uint64_t others_bytes;     /* what other homes and compaction had yet to write at the answer */
    uint64_t log_bytes_max;    /* that a stream logs between two checkpoints */
    uint64_t file_bytes, store_bytes, away_bytes; /* its parts of the server's */
    struct rb_space_share share;
    uint64_t asking_claimed_bytes; /* the share's claims when the disk was asked */
    uint64_t declined_bytes;       /* the state of a follower that has no memory for more */
    uint64_t report_ns;            /* when a home without room next reports that for its replicas */
    uint64_t short_ns;             /* since when memory is short; 0: it is not */
    uint64_t
        unsaved_bytes; /* by which the checkpoints of its streams will grow (stream/growth.h) */
    uint32_t reserve_files;  /* inodes */
    bool refused;            /* the disk has refused a write since the last probe */
    bool index_pressed;      /* changed pages of indexes exceed their limit while memory is short */
    bool full, lacks_memory; /* its bits of full_homes and short_homes */
    bool reclaims;           /* a home frees space, and publishers may wait for that */
    bool asks_early;         /* the question to the disk is from before the home could probe */
    struct rb_js_ballast ballast;
    struct rb_js_pace pace; /* bounds the memory of commands that wait for the log */
};

/** Sets a part of the shard's memory budget aside, out of reach of new work. */
void rb_js_space_init(struct rb_js *js);
void rb_js_space_deinit(struct rb_js *js);
/** Updates `full` and `lacks_memory`. Growth resumes without further action. */
void rb_js_space_turn(struct rb_js *js);
/** True while the home must call rb_js_space_ask() each second, also without streams. */
bool rb_js_space_watches(const struct rb_js *js);

/* Memory */

/**
 * Between `open` true and false the reserve may be used: for carrying out accepted work, which must
 * not fail.
 */
void rb_js_reserve_open(struct rb_js *js, bool open);
/** False: refuse a new stream, or a configuration that takes `config_bytes`. */
bool rb_js_has_memory_for_stream(const struct rb_js *js, enum rb_js_urgency urgency,
                                 uint64_t config_bytes);
/** False: refuse growth to one whose state takes `own_bytes`. `in_memory`: it adds messages that stay there. */
bool rb_js_has_memory(const struct rb_js *js, enum rb_js_urgency urgency, bool in_memory,
                      uint64_t own_bytes);

/* The disk */

/** What growth may still take; 0: refuse it. */
uint64_t rb_js_space_left(const struct rb_js *js, enum rb_js_urgency urgency);
/** With less left, the home frees space without a pause. */
static inline uint64_t rb_js_space_margin(const struct rb_js_space *space)
{
    return space->reserve_bytes + 2 * space->compaction_bytes;
}
/** True if so little is left that publishers wait while the home `reclaims`. */
bool rb_js_space_runs_out(const struct rb_js *js);
/**
 * Counts `count` commands with so many bytes together, which go to the log and later to a store.
 * Asks the disk again when its last answer is out of date.
 */
void rb_js_space_use(struct rb_js *js, uint32_t count, uint64_t bytes);
/** Counts the files that a stream has yet to make; `before` is what it has counted so far. */
void rb_js_space_owe_files(struct rb_js *js, uint32_t before, uint32_t count);
/** True if the file system has too few inodes for such growth. */
bool rb_js_space_lacks_files(const struct rb_js *js, enum rb_js_urgency urgency);
/** An operation has ended with RB_ERR_SPACE. */
void rb_js_space_refused(struct rb_js *js);
/** Asks the disk; once a second. */
void rb_js_space_ask(struct rb_js *js);
/** Takes the disk's answer. */
void rb_js_space_complete(struct rb_js *js);

/* quota.c */
/** How much the disk is to allocate for its next answer; 0: nothing. */
uint64_t rb_js_quota_probe(struct rb_js *js);
/** Takes `op` when it has ended or could not begin. Returns the free bytes. */
uint64_t rb_js_quota_answer(struct rb_js *js);

/* ballast.c */
/** Call in each turn of a server in a cluster, once its log is open. */
void rb_js_ballast_turn(struct rb_js *js);
/** Takes the completion of `op`. */
void rb_js_ballast_complete(struct rb_js *js);
