/* access.h - requests to the bucket, and what reads with them: names, blocks and manifests. Nothing here waits, so homes
 * and offline tools share it.
 *
 * A reader is zeroed at first. Its functions return RB_ERR_BUSY while a request is under way, and RB_ERR_FULL if they are
 * to be called again at once. After RB_ERR_IO `why` of the access has the cause, and the next call repeats the request.
 */
#pragma once

#include "base/list.h"
#include "js/bucket/format.h"

/** A request to the bucket. Zeroed at first. */
struct rb_js_object_call {
    struct rb_list link;
    void *owner; /* which its end wakes; may be NULL */
    bool in_flight;
    struct rb_bucket_request request;
};

/** Of one thread. */
struct rb_js_access {
    struct rb_bucket *bucket;
    struct rb_budget *budget;
    uint32_t shard;
    void (*wake)(void *owner);
    struct rb_list calls; /* in flight */
    char why[RB_BUCKET_NAME_MAX + RB_BUCKET_WHY_MAX + 8];
};

/* access.c */

/** The caller has filled in the request but for its name and shard. A refusal ends it at once. */
void rb_js_access_call(struct rb_js_access *access, struct rb_js_object_call *call,
                       const char *path);
void rb_js_access_cancel(struct rb_js_access *access, struct rb_js_object_call *call);
/** Takes the calls that have ended out of flight. True: there were some. */
bool rb_js_access_poll(struct rb_js_access *access);
bool rb_js_access_is_due(const struct rb_js_access *access);
/** Of a call that has ended: RB_OK, RB_ERR_MISSING, RB_ERR_ARCHIVED, or RB_ERR_IO with `why`. */
[[nodiscard]] enum rb_err rb_js_access_result(struct rb_js_access *access,
                                              const struct rb_js_object_call *call);
/** Begins to write the mark which says that the stream was deleted after that manifest. */
void rb_js_access_mark_deleted(struct rb_js_access *access, struct rb_js_object_call *call,
                               const struct rb_js_object_name *manifest);

static inline const uint8_t *rb_js_access_key(const struct rb_js_access *access)
{
    return access->bucket->has_key ? access->bucket->key : nullptr;
}
static inline bool rb_js_access_owns(const struct rb_js_access *access,
                                     const struct rb_js_object_name *name)
{
    return rb_slice_equal(name->prefix, rb_slice_text(access->bucket->prefix));
}

constexpr uint32_t RB_JS_DELETES_MAX = 16;

/** Deletions that run together. */
struct rb_js_deletes {
    struct rb_js_object_call calls[RB_JS_DELETES_MAX];
    uint32_t count;
};
/** Begins one more. */
void rb_js_deletes_add(struct rb_js_access *access, struct rb_js_deletes *deletes, const char *path,
                       void *owner);
/** RB_ERR_BUSY, or the first error. */
[[nodiscard]] enum rb_err rb_js_deletes_result(struct rb_js_access *access,
                                               const struct rb_js_deletes *deletes);
/** Empties it. */
void rb_js_deletes_cancel(struct rb_js_access *access, struct rb_js_deletes *deletes);

/* cursors.c */

/** The names in a folder, in byte order. */
struct rb_js_name_cursor {
    struct rb_js_object_call call;
    char folder[RB_BUCKET_NAME_MAX], last[1025];
    uint8_t *page;
    uint32_t at;
    bool has_asked; /* `call` is for the page that follows `last`, or has it */
};
/** `kind` is a folder such as RB_JS_MANIFESTS under the own prefix. `history` 0: all of it. The cursor may be open. */
void rb_js_names_open(struct rb_js_access *access, struct rb_js_name_cursor *cursor,
                      const char *kind, uint64_t history);
/** RB_ERR_MISSING: that was all. The path lasts until the next call. */
[[nodiscard]] enum rb_err rb_js_names_next(struct rb_js_access *access,
                                           struct rb_js_name_cursor *cursor, const char **ret_path);
void rb_js_names_close(struct rb_js_access *access, struct rb_js_name_cursor *cursor);

/** Where to read blocks. */
struct rb_js_block_range {
    uint64_t offset, end; /* UINT64_MAX: the object's end */
    uint32_t request_bytes;
    bool needs_key;
};
/** The blocks of an object or manifest, in order. */
struct rb_js_block_cursor {
    struct rb_js_object_call call;
    struct rb_js_object_name name; /* points into `prefix` */
    char prefix[RB_BUCKET_PREFIX_MAX + 2];
    struct rb_js_block_range range; /* its offset is that of `buffer` */
    struct rb_out buffer, unpacked;
    size_t at;            /* the next block in `buffer` */
    uint64_t shift;       /* from a block's offset to the one that seals it */
    uint64_t taken_bytes; /* downloaded; the owner may reset it */
    bool has_asked;
};
/** Begins the first download. The cursor may be open. */
void rb_js_cursor_open(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                       const struct rb_js_object_name *name, struct rb_js_block_range range);
/** The same for what follows the records of an object: its entry, and then its directory. */
void rb_js_cursor_open_entry(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                             const struct rb_js_object_entry *entry);
/** The same for its records. */
void rb_js_cursor_open_records(struct rb_js_access *access, struct rb_js_block_cursor *cursor,
                               const struct rb_js_object_entry *entry);
/**
 * The content lasts until the next call. RB_ERR_STALE: that was all. Other errors are those of rb_js_access_result() and
 * rb_js_block_open(). After one of the object's own, the cursor stands behind that block, or else at its end.
 */
[[nodiscard]] enum rb_err rb_js_cursor_next(struct rb_js_access *access,
                                            struct rb_js_block_cursor *cursor,
                                            struct rb_slice *ret_content);
/** The same for the first block after rb_js_cursor_open_entry(), which is `ret_bytes`. */
[[nodiscard]] enum rb_err rb_js_cursor_entry(struct rb_js_access *access,
                                             struct rb_js_block_cursor *cursor,
                                             struct rb_js_object_entry *ret_entry,
                                             struct rb_slice *ret_bytes);
void rb_js_cursor_close(struct rb_js_access *access, struct rb_js_block_cursor *cursor);
/** True if that error of a reader says something about the object itself. */
static inline bool rb_js_is_unreadable(enum rb_err err)
{
    return err == RB_ERR_MISSING || err == RB_ERR_ARCHIVED || err == RB_ERR_CORRUPT ||
           err == RB_ERR_DENIED || err == RB_ERR_UNSUPPORTED;
}

/* download.c */

/** A manifest in memory. Slices point into `items`. */
struct rb_js_download {
    struct rb_js_block_cursor cursor; /* has its name */
    struct rb_out items;
    /* The rest is valid once it is whole. */
    struct rb_js_manifest_head head; /* its state counts the messages of the runs */
    struct rb_js_manifest_end end;
    uint32_t consumer_count, object_count;
    uint64_t object_bytes;
    size_t offsets[RB_JS_ITEM_END + 1]; /* of the first item of each kind, or of the next kind */
    enum rb_js_item_kind kind;          /* of the last item so far */
    uint64_t run_end;
};
/** The download may be open. */
void rb_js_download_open(struct rb_js_access *access, struct rb_js_download *download,
                         const struct rb_js_object_name *name);
/** RB_OK: it is whole. Errors as of rb_js_cursor_next(). */
[[nodiscard]] enum rb_err rb_js_download_step(struct rb_js_access *access,
                                              struct rb_js_download *download);
void rb_js_download_close(struct rb_js_access *access, struct rb_js_download *download);
/** The items of one kind but RB_JS_ITEM_END, for rb_js_manifest_item_get(). */
struct rb_reader rb_js_download_items(const struct rb_js_download *download,
                                      enum rb_js_item_kind kind);

/** The sequences of a manifest's messages. */
struct rb_js_run_cursor {
    struct rb_reader runs;
    uint64_t seq;     /* 0: there is no further message */
    uint64_t run_end; /* the last sequence of its run */
};
struct rb_js_run_cursor rb_js_runs_of(const struct rb_js_download *download);
/** Moves on to the first message behind `seq`. Returns how many it has passed. */
uint64_t rb_js_runs_pass(struct rb_js_run_cursor *cursor, uint64_t seq);
