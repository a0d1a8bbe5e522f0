/* remote.h - a stream keeps its old messages in a bucket (docs/internals/objects.md).
 *
 * Each replica evicts what the list of objects covers (verify.c), and reads it from the bucket (read.c, hot.c). The
 * leader uploads (upload.c, manifest.c, pace.c), rewrites and drops objects (prune.c), deletes them (delete.c), checks
 * that they exist (audit.c), and brings messages back (recall.c). The home deletes the objects of deleted streams
 * (garbage.c). Home 0 finds out whether the server may delete at all (owners.c).
 */
#pragma once

#include "base/map.h"
#include "js/bucket/access.h"
#include "js/state/state.h"
#include "ringbus/msgremote.h"

#define RB_JS_TROUBLE_MAX 800
#define RB_JS_READ_GARBAGE 0x47415242u /* read->tag of the log's reads for garbage.c */

/** What keeps a stream from using the bucket, beside an outage. */
enum rb_js_trouble {
    RB_JS_TROUBLE_NO_BUCKET, /* the server has no object storage */
    RB_JS_TROUBLE_LIMIT,     /* the account's max_remote is used up */
    RB_JS_TROUBLE_DAMAGE,    /* a message on the disk cannot be read */
    RB_JS_TROUBLE_OBJECT,    /* one is missing, damaged, or has another key */
    RB_JS_TROUBLE_EVICTION,  /* likewise, and the disk still has its messages */
    RB_JS_TROUBLE_RECALL,    /* messages cannot come back */
    RB_JS_TROUBLE_FOREIGN,   /* a manifest that the stream does not know */
    RB_JS_TROUBLE_OVERDUE,   /* a change has waited too long for a manifest */
    RB_JS_TROUBLES
};

/** Of a stream; it lies in the stream's memory. */
struct rb_js_remote_user {
    struct rb_js_stream *stream;
    struct rb_list link;                 /* in js->remotes->all, while `is_used` */
    struct rb_list ready_link;           /* in js->remotes->ready */
    struct rb_list blocks;               /* read.c: the last used one first */
    struct rb_js_uploader *uploader;     /* NULL unless it leads */
    uint64_t resigned_index;             /* the last command of the one before */
    uint64_t tick_ns;                    /* the next one */
    bool is_used;                        /* the stream uploads, or has objects */
    bool evicts;                         /* the list of objects has grown */
    bool is_changed;                     /* since the leader began its last manifest */
    bool is_starved;                     /* a reader waits for room in the cache */
    char *troubles[RB_JS_TROUBLES];      /* their texts; NULL: none */
    struct rb_js_object_name unreadable; /* of RB_JS_TROUBLE_OBJECT, without its prefix */
    uint64_t unreadable_seq;
    enum rb_err unreadable_err;
    uint64_t hot_id; /* hot.c; 0: it has no messages there */
    /* verify.c */
    struct rb_js_probe *probe; /* of the object behind verified_seq; NULL: none */
    uint64_t verified_seq;     /* the replica may evict the messages up to here */
    uint64_t verified_term;    /* 1 + that of a leader whose objects it can read; 0: none */
    uint64_t served_ns;        /* wall time at which the stream first used the bucket here */
    bool lacks_object;         /* the probe's is missing */
};

/** hot.c. The arrays are by whether a message was read again. */
struct rb_js_hot {
    struct rb_map map;
    struct rb_list lists[2];
    uint64_t bytes[2], bytes_max;
    uint64_t last_id;
};

/** Of a home. */
struct rb_js_remotes {
    struct rb_list all, ready;
    struct rb_js_access access;
    struct rb_list blocks, parked; /* read.c: the longest unused one first */
    struct rb_list garbage,
        kept_garbage;            /* garbage.c; the second rest until a tick finds them due */
    struct rb_js_owners *owners; /* of home 0; NULL: the server has no mark in the bucket */
    struct rb_js_hot hot;
    uint64_t block_bytes, parked_bytes;
    uint32_t upload_counts[2]; /* of objects, and of manifests */
    uint32_t garbage_count;    /* that is being deleted */
    uint64_t tick_ns;
    bool is_starved, garbage_goes_on;
};

/* The home */

void rb_js_remotes_init(struct rb_js *js);
/** Call when the log is open, before any stream is loaded. */
void rb_js_remotes_open(struct rb_js *js);
/** Call when its streams are freed. */
void rb_js_remotes_deinit(struct rb_js *js);
/** Call right after the poll of the stores, since it frees what readers have borrowed. */
bool rb_js_remotes_turn(struct rb_js *js);
uint64_t rb_js_remotes_due(const struct rb_js *js);
/** Counts a user of the bucket that comes (1) or goes (-1). While there are any, the server says that it owns them. */
void rb_js_owners_count(struct rb_js *js, int change);
/** Has home 0 renew its mark soon, which also shows whether the bucket works. */
void rb_js_owners_hurry(struct rb_js *js);
/** How long the mark of an owner counts. */
uint64_t rb_js_owners_lease_ns(const struct rb_js *js);
/** This server or its cluster, as the end of a manifest names its owner. */
struct rb_js_manifest_end rb_js_owners_self(const struct rb_js *js);
/** rb_msgstore_home_options.get_remote. */
enum rb_err rb_js_remote_get(void *owner, uint64_t seq, enum rb_msgstore_reading reading,
                             struct rb_message *ret_message);

/* A stream */

void rb_js_remote_init(struct rb_js_stream *stream);
/** Call when its configuration, objects, role or home have changed. */
void rb_js_remote_review(struct rb_js_stream *stream);
/** The stream takes a step in the home's next turn. */
void rb_js_remote_wake(struct rb_js_stream *stream);
/** Call after each command. */
static inline void rb_js_remote_applied(struct rb_js_stream *stream, uint8_t type)
{
    if (stream->remote->is_used || type == RB_COMMAND_CONFIG || type == RB_COMMAND_OBJECTS) {
        stream->remote->is_changed |= type != RB_COMMAND_OBJECTS;
        stream->remote->evicts |= type == RB_COMMAND_OBJECTS;
        rb_js_remote_review(stream);
    }
}
/** False: the messages that `stream` has in the bucket do not fit on this server, and `error` says so. */
bool rb_js_remote_fits_back(const struct rb_js_stream *stream, struct rb_js_error *error);

/** The bytes of messages that the stream may still store on this server. */
uint64_t rb_js_local_room(const struct rb_js_stream *stream);
/** True if it has messages that this server cannot read now, for lack of access to the bucket. */
static inline bool rb_js_remote_is_cut_off(const struct rb_js_stream *stream)
{
    return stream->usage.evicted_bytes > 0 && stream->account->js->shared->ownership.lacks_access;
}
/** Has a leader check that the stream's objects exist. No effect on other streams. */
void rb_js_audit_begin(struct rb_js_stream *stream);
bool rb_js_audit_runs(const struct rb_js_stream *stream);

#define RB_JS_REMOTE_FORGOTTEN                                                                     \
    "damaged: both checkpoints, which list its messages in object storage; --export-store saves "  \
    "them from the bucket"
/** True if its index was rebuilt without the remote messages. It must not lead then, or it would drop their objects. */
static inline bool rb_js_remote_is_forgotten(const struct rb_js_stream *stream)
{
    return stream->state->objects.count > 0 && rb_msgremote_forgot(stream->store);
}

/** For monitoring. Texts are borrowed until the home's next turn. */
struct rb_js_remote_status {
    uint64_t local_bytes;                /* of its messages on this server */
    uint64_t remote_bytes, object_count; /* in the bucket */
    uint64_t lag_messages, lag_ns;       /* not uploaded yet; the age of the oldest of those */
    uint64_t kept_bytes;                 /* from before purges */
    uint64_t unsaved_ns;  /* of a leader: how long a change has waited for a manifest */
    uint64_t manifest_ns; /* time of the last one; 0: there is none */
    const char *troubles[RB_JS_TROUBLES];
};
/** False: the stream does not use a bucket. */
bool rb_js_remote_status(const struct rb_js_stream *stream, struct rb_js_remote_status *ret_status);

/* garbage.c */

/** The stream is deleted on all servers: call before its drop is written. RB_ERR_FULL: try again in the next turn. */
[[nodiscard]] enum rb_err rb_js_garbage_add(struct rb_js_stream *stream);
/** Call when that drop is durable. */
void rb_js_garbage_dropped(struct rb_js *js, uint64_t group);
/** For a home that retires, once all have recovered. False: call again in the next turn. */
bool rb_js_garbage_give_away(struct rb_js *js);
void rb_js_garbage_was_read(struct rb_js *js, struct rb_wal_read *read);

/** The use of the bucket as a part of a stream. */
extern const struct rb_js_stream_part rb_js_remote_part;
