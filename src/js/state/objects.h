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
 * 3. A purge without a filter marks the manifest. That one is *kept* in place of being dropped, and so are objects that
 *    it may name. The leader decides when they go. An erasure takes all marks off.
 */
#pragma once

#include "js/bucket/format.h"
#include "js/group/saved.h"
#include "js/stream/stream.h"

enum rb_js_object_place : uint8_t {
    RB_JS_OBJECT_PLANNED,
    RB_JS_OBJECT_LISTED,
    RB_JS_OBJECT_MANIFEST,
    RB_JS_OBJECT_DROPPED,
    RB_JS_OBJECT_KEPT,
    RB_JS_OBJECT_PLACES,
};

struct rb_js_object {
    struct rb_list link;             /* in the list of its place, if that has one */
    struct rb_js_object_entry entry; /* only its name, unless it is listed; points into `bytes` */
    uint64_t index,
        time_ns; /* of the command that has planned or dropped it; for a manifest, its commit and purge */
    enum rb_js_object_place place;
    bool is_before_purge; /* of a manifest: invariant 3 */
    bool is_exposed;      /* it may have an erased message */
    bool was_deleted;     /* by this replica, while it was planned; in no checkpoint */
    uint32_t len;
    uint8_t bytes[];
};

struct rb_js_objects {
    uint64_t history; /* 0: the stream has never used a bucket */
    struct rb_js_object **listed;
    uint32_t count, cap, exposed_count;
    struct rb_list planned;
    struct rb_list dropped; /* manifests first, then objects in the order of their drops */
    struct rb_list kept_manifests, kept; /* oldest first; in the order of their drops */
    uint32_t kept_manifest_count;
    struct rb_js_object *manifest; /* NULL: there is none */
    uint64_t manifest_index;       /* of the last MANIFEST */
    uint64_t named_ns;             /* the latest time in a name; in no checkpoint */
    uint64_t erasure_count;
    uint64_t
        recalled_seq; /* every replica has the messages up to here on its disk; UINT64_MAX: also all later ones */
    uint64_t bytes[RB_JS_OBJECT_PLACES]; /* in the bucket */
    uint64_t saved_bytes;                /* about what a checkpoint takes for all this */
};

/** Objects that one command drops. */
#define RB_JS_DROPPED_MAX 1024u

void rb_js_objects_init(struct rb_js_objects *objects);
/** True: there are more to free. */
bool rb_js_objects_free(struct rb_js_stream *stream, uint32_t steps);

static inline bool rb_js_objects_are_empty(const struct rb_js_objects *objects)
{
    return objects->count == 0 && objects->manifest == NULL && rb_list_empty(&objects->planned) &&
           rb_list_empty(&objects->dropped) && rb_list_empty(&objects->kept_manifests) &&
           rb_list_empty(&objects->kept);
}
/** What counts against max_remote. Kept names have a bound of their own. */
static inline uint64_t rb_js_objects_counted_bytes(const struct rb_js_objects *objects)
{
    return objects->bytes[RB_JS_OBJECT_LISTED] + objects->bytes[RB_JS_OBJECT_MANIFEST] +
           objects->bytes[RB_JS_OBJECT_DROPPED];
}
/** NULL: the list is empty. */
static inline struct rb_js_object *rb_js_objects_first(const struct rb_list *list)
{
    return rb_list_empty(list) ? nullptr : RB_CONTAINER(list->next, struct rb_js_object, link);
}
/** True if the manifest names an object that is no longer listed. */
bool rb_js_objects_have_drops(const struct rb_js_objects *objects);
/** True if it may name one with an erased message. */
bool rb_js_objects_expose(const struct rb_js_objects *objects);
/** The end of the last listed object; 0: there is none. */
static inline uint64_t rb_js_uploaded_seq(const struct rb_js_objects *objects)
{
    return objects->count == 0 ? 0 : objects->listed[objects->count - 1]->entry.last_seq;
}
/** The index of the first listed object that does not end before `seq`; `count`: there is none. */
uint32_t rb_js_objects_find(const struct rb_js_objects *objects, uint64_t seq);
/** NULL: the list lacks it. */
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

/** Call at a purge without a filter. */
void rb_js_objects_purged(struct rb_js_objects *objects, uint64_t time_ns);
/**
 * For a recovery in place: the stream takes over a name that the bucket has, at the command `index`. `entry` is encoded.
 * Listed objects and kept manifests come in their order. NULL: memory refused.
 */
struct rb_js_object *rb_js_objects_adopt(struct rb_js_stream *stream, struct rb_slice entry,
                                         enum rb_js_object_place place, uint64_t index);

/** As rb_js_stream_save(). A stream that has never used a bucket writes nothing. */
bool rb_js_objects_save(const struct rb_js_objects *objects, uint32_t *list,
                        struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps);
/** Replaces the stream's by those at the reader's position, or by none. */
[[nodiscard]] enum rb_err rb_js_objects_load(struct rb_js_stream *stream, struct rb_reader *reader);
