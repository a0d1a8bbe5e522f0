/* objects.h - the names that a stream has in the bucket, as its OBJECTS commands have left them
 * (docs/internals/objects.md).
 *
 *   PLAN --> planned --ADD--> listed --ADD over it, DROP--> dropped --FORGET--> gone
 *               |  `--MANIFEST--> the manifest --MANIFEST------^                 ^
 *               `----------------------------FORGET------------------------------'
 *
 * 1. A leader writes only names that are planned, so the stream knows each name that may be in the bucket.
 * 2. Listed objects do not overlap, and have every message up to the end of the last one. A command that would break
 *    that has no effect.
 */
#pragma once

#include "js/bucket/format.h"
#include "js/group/saved.h"
#include "js/stream/stream.h"

struct rb_js_object {
    struct rb_list link;             /* in `planned` or `dropped` */
    struct rb_js_object_entry entry; /* only its name, unless it is listed; points into `bytes` */
    uint64_t index, time_ns;         /* of the command that has planned or dropped it */
    bool is_exposed;                 /* it may have an erased message */
    bool was_deleted;                /* by this replica, while it was planned; in no checkpoint */
    uint32_t len;
    uint8_t bytes[];
};

struct rb_js_objects {
    uint64_t history; /* 0: the stream has never used a bucket */
    struct rb_js_object **listed;
    uint32_t count, cap, exposed_count;
    struct rb_list planned;
    struct rb_list dropped;        /* manifests first, then objects in the order of their drops */
    struct rb_js_object *manifest; /* NULL: there is none */
    uint64_t manifest_index;       /* of the last MANIFEST */
    uint64_t named_ns;             /* the latest time in a name; in no checkpoint */
    uint64_t erasure_count;
    uint64_t recalled_seq; /* every replica has the messages up to here on its disk */
    uint64_t bytes;        /* of the listed objects */
    uint64_t saved_bytes;  /* about what a checkpoint takes for all this */
};

/** Objects that one command drops. */
#define RB_JS_DROPPED_MAX 1024u

void rb_js_objects_init(struct rb_js_objects *objects);
/** True: there are more to free. */
bool rb_js_objects_free(struct rb_js_stream *stream, uint32_t steps);

static inline bool rb_js_objects_are_empty(const struct rb_js_objects *objects)
{
    return objects->count == 0 && objects->manifest == NULL && rb_list_empty(&objects->planned) &&
           rb_list_empty(&objects->dropped);
}
/** The end of the last listed object; 0: there is none. */
static inline uint64_t rb_js_uploaded_seq(const struct rb_js_objects *objects)
{
    return objects->count == 0 ? 0 : objects->listed[objects->count - 1]->entry.last_seq;
}
/** The index of the first listed object that does not end before `seq`; `count`: there is none. */
uint32_t rb_js_objects_find(const struct rb_js_objects *objects, uint64_t seq);
/** In `planned` or `dropped`; NULL: it is not there. */
struct rb_js_object *rb_js_objects_named(const struct rb_list *list,
                                         const struct rb_js_object_name *name);
/** The stream's messages within these sequences. */
uint64_t rb_js_messages_within(const struct rb_js_stream *stream, uint64_t first_seq,
                               uint64_t last_seq);

void rb_js_objects_apply(struct rb_js_stream *stream, const struct rb_command_objects *command,
                         uint64_t index);
void rb_js_recall_apply(struct rb_js_stream *stream, const struct rb_command_recall *command);
/** Call when a message was erased. */
void rb_js_objects_erased(struct rb_js_objects *objects, uint64_t seq);

/** As rb_js_stream_save(). A stream that has never used a bucket writes nothing. */
bool rb_js_objects_save(const struct rb_js_objects *objects, uint32_t *list,
                        struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps);
/** Replaces the stream's by those at the reader's position, or by none. */
[[nodiscard]] enum rb_err rb_js_objects_load(struct rb_js_stream *stream, struct rb_reader *reader);
