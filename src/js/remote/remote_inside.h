/* remote_inside.h - what the files of js/remote share. */
#pragma once

#include "base/duration.h"
#include "base/number.h"
#include "js/remote/remote.h"
#include "ringbus/msgpin.h"
#include "ringbus/msgremote.h"

#define REMOTE_TICK_NS ((uint64_t)RB_SECOND_NS)
/** A leader begins to write a name only so long after it has planned it. */
#define REMOTE_PLAN_NS (60 * (uint64_t)RB_SECOND_NS)
/** After that time since its plan, no write of a name can take effect any more. */
#define REMOTE_FINAL_NS (REMOTE_PLAN_NS + RB_BUCKET_TRY_NS + RB_BUCKET_LATE_NS)

enum upload_kind { UPLOAD_TAIL, UPLOAD_REWRITE, UPLOAD_MANIFEST };

/*  BUILDS --> BUILT --PLAN proposed--> PLANS --applied--> SENDS --> SENT --ADD or MANIFEST proposed--> COMMITS
 *               ^------- the plan is refused or too old, or the request has failed --'                        */
enum upload_step {
    UPLOAD_BUILDS,
    UPLOAD_BUILT,
    UPLOAD_PLANS,
    UPLOAD_SENDS,
    UPLOAD_SENT,
    UPLOAD_COMMITS
};

/** An object or a manifest on its way into the bucket. Its bytes never change once it is built. */
struct remote_upload {
    struct rb_list link; /* in uploader->uploads */
    enum upload_kind kind;
    enum upload_step step;
    struct rb_js_object_entry entry; /* `blocks` is set when it is built */
    struct rb_out body, blocks, directory;
    struct rb_js_directory_line
        line; /* the last one of the directory's open block; sequence 0: none is open */
    size_t directory_offset;      /* of that block */
    size_t block_offset;          /* of the open block */
    uint64_t block_seq;           /* its first; 0: no block is open */
    uint64_t first_seq, last_seq; /* that a rewrite replaces */
    uint64_t seq;                 /* to read next */
    uint64_t bytes_max;           /* of a tail's records */
    uint64_t erasure_count;
    bool is_urgent;                /* a rewrite for an erasure, which leaves out damaged messages */
    bool has_failed;               /* one of its writes may still arrive */
    uint64_t index;                /* of its last command */
    uint64_t planned_ns, retry_ns; /* monotonic */
    struct rb_msgstore_wait wait;
    struct rb_js_object_call call;
};

/*  IDLE --due--> GATHERS --> RUNS --> CONSUMERS --> TAIL --uploaded--> OBJECTS --> SENDS --committed or given up--> IDLE  */
enum manifest_step {
    MANIFEST_IDLE,
    MANIFEST_GATHERS,
    MANIFEST_RUNS,
    MANIFEST_CONSUMERS,
    MANIFEST_TAIL,
    MANIFEST_OBJECTS,
    MANIFEST_SENDS
};

struct remote_manifest {
    enum manifest_step step;
    struct remote_upload *upload;
    struct rb_msgpin *runs; /* the stream at the manifest's time */
    struct rb_msgpin *tail; /* of that, what no object had; NULL: nothing, or it is read */
    uint64_t last_seq;      /* that it covers, or the last one did */
    uint64_t at; /* the end of the last run; the next consumer's offset; the next object */
    struct rb_out consumers; /* their items */
    struct rb_out positions;
    uint64_t bound_seq; /* it covers no later message; UINT64_MAX: it takes the tail */
    uint8_t consumer[RB_JS_NAME_MAX]; /* the last that it has */
    size_t consumer_len;
    uint64_t begun_ns, due_ns;
    bool is_outrun; /* a pin has lost messages */
};

/** What a stream's leader has. */
struct rb_js_uploader {
    struct rb_js_stream *stream;
    uint64_t history;
    uint64_t named_ns;        /* the time in its last name */
    uint64_t index;           /* of its last command */
    uint64_t abandoned_index; /* no later command is of an upload that has ended */
    /* upload.c */
    struct rb_list uploads;
    struct rb_out spare;        /* the memory of the last body */
    int64_t taken_bytes;        /* of those appended to the store: what tails have taken */
    uint64_t sent_ns;           /* when an object last arrived */
    uint64_t resume_ns;         /* no tail begins before then */
    uint64_t damaged_seq;       /* before which tails end; 0: none */
    uint64_t unsaved_ns;        /* wall time of the oldest change that no manifest has; 0: none */
    uint32_t twin_change_count; /* of the server, at its last step */
    bool hurries;               /* the local limit waits for a tail that is not full */
    bool is_failing;            /* its last write has failed */
    struct remote_manifest manifest;
    /* pace.c */
    struct rb_js_object_call *ping; /* NULL: publishers do not wait */
    uint64_t ping_ns;
    bool is_silent;
    /* audit.c */
    struct rb_js_audit *audit; /* NULL: none is under way */
    uint64_t lost_seq;         /* in an object that is to be written again; 0: none */
    /* prune.c */
    uint64_t prune_index;           /* of its last DROP */
    uint64_t scan_seq;              /* 0: no scan is under way */
    uint64_t scan_ns, rewrite_ns;   /* neither begins before then */
    uint64_t exposed_seq;           /* the end of the last object that it has cleaned */
    uint64_t scanned_sum;           /* changes with the messages and the objects */
    uint64_t front_count, front_ns; /* the messages of the first object, and since when */
    /* delete.c */
    struct remote_deleter *deleter; /* NULL: no request is under way */
    bool deletes_on, wants_listing;
    uint64_t listed_ns; /* wall time at which its last listing of manifests began; 0: none */
    struct rb_js_keep keep;
    uint64_t released_ns;  /* wall time at which it last began to delete a kept manifest */
    uint64_t keep_name_ns; /* of the oldest kept manifest, when `keep` was entered */
    uint64_t foreign_ns;   /* time of the newest manifest that the stream does not know; 0: none */
    uint64_t delete_index; /* of its last FORGET */
    /* recall.c */
    struct rb_msgstore_wait recall_wait;
    uint64_t recall_seq, recall_index; /* the end of its last RECALL, and its index */
};

static inline struct rb_js *js_of(const struct rb_js_stream *stream)
{
    return stream->account->js;
}
static inline struct rb_js_objects *objects_of(const struct rb_js_stream *stream)
{
    return &stream->state->objects;
}
static inline struct rb_js_access *access_of(const struct rb_js *js)
{
    return &js->remotes->access;
}
static inline struct rb_js_object_name without_prefix(const struct rb_js_object_name *name)
{
    struct rb_js_object_name copy = *name;
    copy.prefix = rb_slice_of(NULL, 0);
    return copy;
}
static inline bool is_same_object(const struct rb_js_object_name *unprefixed,
                                  const struct rb_js_object *object)
{
    const struct rb_js_object_name name = without_prefix(&object->entry.name);
    return rb_js_object_name_equal(unprefixed, &name);
}
/** True if that error of rb_js_downloaded_block_open() is not the object's. */
static inline bool is_outage(enum rb_err err)
{
    return err == RB_ERR_IO || err == RB_ERR_MEMORY;
}
/** The time within which a leader begins to upload a change. */
static inline uint64_t interval_of(const struct rb_js *js)
{
    return rb_or_default(js->settings->upload_interval_ns, 30 * (uint64_t)RB_SECOND_NS);
}
/** The records of a full object. */
static inline uint64_t object_bytes_of(const struct rb_js *js)
{
    return rb_or_default(js->settings->object_bytes, 14u << 20);
}
/** True if the account's limit or damage keeps the tail on the disk. */
static inline bool is_held_up(const struct rb_js_uploader *uploader)
{
    return uploader->stream->remote->troubles[RB_JS_TROUBLE_LIMIT] != NULL ||
           uploader->damaged_seq != 0;
}
/** True if the leader's command at `index` was applied or refused. */
static inline bool is_settled(const struct rb_js_stream *stream, uint64_t index)
{
    return stream->group.applied >= index || !rb_js_group_busy(&stream->group);
}

/* remote.c */
/** Sets its time, and uploader->index. */
[[nodiscard]] bool rb_js_objects_propose(struct rb_js_uploader *uploader,
                                         struct rb_command_objects command);
/** Logs the text if it is new. */
__attribute__((format(printf, 3, 4))) void
rb_js_trouble_set(struct rb_js_stream *stream, enum rb_js_trouble trouble, const char *format, ...);
void rb_js_trouble_clear(struct rb_js_stream *stream, enum rb_js_trouble trouble);

/* pace.c */
/** Messages from before this time are beyond the local limit; 0: it has no age. */
uint64_t rb_js_oldest_local_ns(const struct rb_js_stream *stream);
void rb_js_pace_publishers(struct rb_js_uploader *uploader, bool ticks);
void rb_js_pace_stop(struct rb_js_uploader *uploader);

/* owners.c */
void rb_js_owners_open(struct rb_js *js);
/** These two are for each home; only home 0 has work. */
void rb_js_owners_step(struct rb_js *js);
uint64_t rb_js_owners_due(const struct rb_js *js);
void rb_js_owners_free(struct rb_js *js);
/** True if no copy of the store ran at some time from `time_ns` on, nor is known to run now. */
static inline bool is_sole_since(const struct rb_js *js, uint64_t time_ns)
{
    return js->shared->ownership.sole_ns >= rb_max(time_ns, 1);
}

/* audit.c */
void rb_js_audit_step(struct rb_js_uploader *uploader, bool ticks);
void rb_js_audit_stop(struct rb_js_uploader *uploader);

/* read.c */
/** Reports that messages of an object, or of a part of it, cannot be read. */
void rb_js_object_report(struct rb_js_stream *stream, const struct rb_js_object *object,
                         uint64_t first_seq, uint64_t last_seq, enum rb_err err);
/** Takes the stream's blocks that have arrived. True: there are more. */
bool rb_js_reads_step(struct rb_js_stream *stream, bool ticks);
void rb_js_reads_stop(struct rb_js_stream *stream);
/** Frees blocks; with `all`, the home ends. */
void rb_js_blocks_trim(struct rb_js *js, bool all);

/** Opens the block at block.offset, of at most block.len bytes, that `request` has read. Also RB_ERR_MISSING, RB_ERR_ARCHIVED, RB_ERR_IO. */
[[nodiscard]] enum rb_err rb_js_downloaded_block_open(const struct rb_bucket_request *request,
                                                      struct rb_js_stored_block block,
                                                      struct rb_out *unpacked,
                                                      struct rb_slice *ret_content);

/* hot.c */
void rb_js_hot_init(struct rb_js *js);
/** The message is borrowed until the home's next turn. */
bool rb_js_hot_get(const struct rb_js_stream *stream, uint64_t seq, struct rb_message *ret_message);
/** Copies a message that is not there yet, if it has room. */
void rb_js_hot_keep(const struct rb_js_stream *stream, const struct rb_message *message);
void rb_js_hot_trim(struct rb_js *js, uint64_t bytes_max);

/* verify.c */
/** Moves remote->verified_seq on. True: again in the next turn. */
bool rb_js_verify_step(struct rb_js_stream *stream);
/** Call when this server has written or read that name. */
void rb_js_verify_note(struct rb_js_stream *stream, const struct rb_js_object_name *name);
void rb_js_verify_stop(struct rb_js_stream *stream);

/* upload.c */
/** NULL: no memory, or the home has too many. */
struct remote_upload *rb_js_upload_begin(struct rb_js_uploader *uploader, enum upload_kind kind);
void rb_js_upload_end(struct rb_js_uploader *uploader, struct remote_upload *upload);
/** For its blocks. */
struct rb_js_block_options rb_js_upload_options(const struct rb_js_stream *stream,
                                                const struct remote_upload *upload,
                                                bool compresses);
/** The last upload of that kind; NULL: there is none. */
struct remote_upload *rb_js_last_upload(const struct rb_js_uploader *uploader,
                                        enum upload_kind kind);
/** The last sequence in an object or in a tail that is built. */
uint64_t rb_js_built_seq(const struct rb_js_uploader *uploader);
/** About the bytes of the messages behind that. */
uint64_t rb_js_tail_bytes(const struct rb_js_uploader *uploader);
/** What the account may still upload. */
uint64_t rb_js_remote_room(const struct rb_js_stream *stream);
void rb_js_limit_report(struct rb_js_stream *stream);
/** These steps return true if they want another at once. */
bool rb_js_uploads_step(struct rb_js_uploader *uploader);

/* manifest.c */
/** True if no manifest waits for so long a tail. */
bool rb_js_has_long_tail(const struct rb_js_uploader *uploader);
bool rb_js_manifest_is_due(const struct rb_js_uploader *uploader);
/** True if it is due, and waits at most for a tail that is being built. */
bool rb_js_manifest_can_begin(const struct rb_js_uploader *uploader);
bool rb_js_manifest_step(struct rb_js_uploader *uploader);
/** Call after each step of the leader. */
void rb_js_manifest_watch(struct rb_js_uploader *uploader);
/** Ends the one under way; the next one is due soon unless it was `committed`. */
void rb_js_manifest_end(struct rb_js_uploader *uploader, bool committed);

bool rb_js_prune_step(struct rb_js_uploader *uploader, bool ticks);
void rb_js_delete_step(struct rb_js_uploader *uploader, bool ticks);
void rb_js_delete_stop(struct rb_js_uploader *uploader);
bool rb_js_recall_step(struct rb_js_uploader *uploader);

/* garbage.c */
void rb_js_garbage_find(struct rb_js *js);
/** True: again in the next turn. */
bool rb_js_garbage_step(struct rb_js *js, bool ticks);
void rb_js_garbage_free(struct rb_js *js);
