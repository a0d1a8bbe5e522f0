/* restore_inside.h - declarations shared by the files of a restore: restore.c (chunks, steps,
 * answers), restore_entry.c (entries of the archive). */
#pragma once

#include "base/nuid.h"
#include "js/archive/archive.h"
#include "js/backup/transfer_inside.h"
#include "proto/s2.h"

/** Limit for commands under way; further entries wait. */
#define RB_JS_RESTORE_PENDING_MAX 1000
#define RB_JS_RESTORE_REPLY_MAX 512
/** Limit for chunks that are not acknowledged yet. */
#define RB_JS_RESTORE_REPLIES_MAX 64

enum rb_js_restore_step {
    RB_JS_RESTORE_CHUNKS,   /* waits for chunks, or for commands under way */
    RB_JS_RESTORE_MAKE,     /* waits until the stream is created */
    RB_JS_RESTORE_CONSUMER, /* waits until a consumer is created */
    RB_JS_RESTORE_TAIL,     /* waits until the last commands are applied */
    RB_JS_RESTORE_UPDATE,   /* waits until the final configuration is set */
    RB_JS_RESTORE_FAILED,   /* ignores chunks until the last one */
};

struct rb_js_restore {
    struct rb_js_transfer transfer;
    struct rb_js *js;
    struct rb_arena *arena;
    const struct rb_js_stream_config *config; /* the configuration that the client asked for */
    bool denies_letters;                      /* as in the request */
    enum rb_js_restore_step step;
    struct rb_s2_reader s2;
    struct rb_archive_reader archive;
    struct rb_archive_sort *sort; /* NULL: the archive is in order */
    struct rb_js_body_wait sort_wait;
    struct rb_js_change change;
    struct rb_js_waiter waiter; /* of the command for the gap at the end */
    uint32_t pending;           /* commands under way, this change and this waiter among them */
    uint64_t state_last_seq, state_last_ns, last_seq, taken_bytes;
    /* range of removed messages; those still present are to be deleted */
    uint64_t gone_first, gone_last;
    bool all_there;              /* all messages were stored; only removals remain */
    struct rb_js_body_wait wait; /* of a removal */
    struct rb_list consumers;    /* struct kept.link of restore_entry.c */
    /* the consumer being created, as its place in the archive */
    char consumer[RB_JS_NAME_MAX + 16];
    uint64_t chunk_ns; /* when the last chunk arrived */
    bool changing, gone, ending, later, named, counted;
    /* reply subjects of chunks to be acknowledged */
    char replies[RB_JS_RESTORE_REPLIES_MAX][RB_JS_RESTORE_REPLY_MAX];
    uint32_t reply_count;
    char last_reply[RB_JS_RESTORE_REPLY_MAX]; /* reply subject of the empty chunk */
    struct rb_js_error error;                 /* code 0: none yet */
    char nuid[RB_NUID_LEN];
    size_t bytes;
};

/* restore.c */

/** Ends the restore and removes what it created; `why` is reported at its end. */
void rb_js_restore_fail(struct rb_js_restore *restore, const char *why);
/** The same; `place` is a part of the archive. */
void rb_js_restore_fail_at(struct rb_js_restore *restore, const char *place, const char *why);
/** The change to pass to the stream or consumer that `step` waits for. */
struct rb_js_change *rb_js_restore_change(struct rb_js_restore *restore,
                                          enum rb_js_restore_step step);
/** Continues from the restore's timer. */
void rb_js_restore_later(struct rb_js_restore *restore);
/** Frees the restore once nothing refers to it. */
void rb_js_restore_release(struct rb_js_restore *restore);

/* restore_entry.c */

/** Applies an entry of the archive. False: no further entry can be applied now. */
bool rb_js_restore_take(struct rb_js_restore *restore, const struct rb_archive_entry *entry);
/**
 * Deletes the remaining messages of a range that the archive lists as removed. False: that takes a
 * while.
 */
bool rb_js_restore_remove_gone(struct rb_js_restore *restore);
/** Creates the next consumer; false: there are no more. */
bool rb_js_restore_next_consumer(struct rb_js_restore *restore);
void rb_js_restore_drop_consumers(struct rb_js_restore *restore);
