/* format.h - what a stream writes into a bucket: names, blocks, objects and manifests (docs/internals/ondisk.md).
 *
 *   object:    blocks of records | a block with its entry | blocks of its directory
 *   manifest:  blocks of items
 *
 * A block says its own length, and its checksum covers its name and offset. No record or item crosses blocks.
 */
#pragma once

#include "base/out.h"
#include "ringbus/bucket.h"
#include "ringbus/env.h"
#include "ringbus/msgstore.h"

/* ---- names ---- */

#define RB_JS_MANIFESTS "manifests/"
#define RB_JS_OBJECTS "objects/"
#define RB_JS_OWNERS "owners/"
/** Follows the name of a manifest, for an object which says that the stream was deleted after that one. */
#define RB_JS_DELETED ".deleted"

struct rb_js_object_name {
    struct rb_slice prefix;
    uint64_t history;      /* random; of the stream */
    uint64_t time_ns;      /* when its content was taken */
    uint32_t term, random; /* the low half of its writer's term */
    bool is_manifest;
};

bool rb_js_object_name_equal(const struct rb_js_object_name *a, const struct rb_js_object_name *b);
/** Returns `out`, with the name in the bucket. Names of one history sort by time. */
const char *rb_js_object_path(const struct rb_js_object_name *name, char out[RB_BUCKET_NAME_MAX]);
/** The reverse; the name's prefix points into `path`. False: that is no such name. */
bool rb_js_object_name_of(struct rb_slice path, struct rb_js_object_name *ret_name);
static inline bool rb_js_manifest_name_of(const char *path, struct rb_js_object_name *ret_name)
{
    return rb_js_object_name_of(rb_slice_text(path), ret_name) && ret_name->is_manifest;
}
/** The same for the mark of a deletion, which gives the name of its manifest. */
bool rb_js_deleted_name_of(const char *path, struct rb_js_object_name *ret_name);
void rb_js_object_name_put(struct rb_out *out, const struct rb_js_object_name *name);
/** Slices of this and the following point into the reader's bytes. False: malformed. */
bool rb_js_object_name_get(struct rb_reader *reader, struct rb_js_object_name *ret_name);

/** A running server says by a name that it uses the bucket. */
struct rb_js_owner_mark {
    uint64_t store;           /* the same in each copy of its store */
    uint64_t run;             /* random, from its start on */
    uint64_t cluster, server; /* 0: it is in no cluster */
    uint64_t until_ns;        /* it writes another mark before then */
};
const char *rb_js_owner_mark_path(const struct rb_js_owner_mark *mark, const char *prefix,
                                  char out[RB_BUCKET_NAME_MAX]);
bool rb_js_owner_mark_of(const char *path, const char *prefix, struct rb_js_owner_mark *ret_mark);
/** `owner` is from a manifest: a cluster, or the store of a single server. */
static inline bool rb_js_owner_mark_is_of(const struct rb_js_owner_mark *mark, uint64_t owner)
{
    return owner != 0 && (mark->cluster == owner || mark->store == owner);
}

/* ---- entries: what a stream knows of an object ---- */

#define RB_JS_BLOCK_ENTRY_BYTES 12u

struct rb_js_object_entry {
    struct rb_js_object_name name;
    uint64_t first_seq, last_seq;
    uint32_t count; /* of its messages */
    uint32_t bytes; /* of its blocks of records; in a plan, of all that is to be written */
    uint32_t directory_bytes; /* 0: it has none, or the entry has no `blocks` */
    uint32_t plain_bytes;     /* of those records */
    bool is_encrypted;
    struct rb_slice blocks; /* for each its first sequence and its end; empty in a manifest */
};

/** A block of an object, and the sequences to look for in it. */
struct rb_js_block_place {
    uint64_t first_seq, last_seq;
    uint32_t offset, bytes;
};

void rb_js_object_entry_put(struct rb_out *out, const struct rb_js_object_entry *entry);
bool rb_js_object_entry_get(struct rb_reader *reader, struct rb_js_object_entry *ret_entry);
void rb_js_block_entry_put(struct rb_out *out, uint64_t first_seq, uint32_t end);
/** `entry` has blocks, and `seq` is in its range. */
struct rb_js_block_place rb_js_block_place_of(const struct rb_js_object_entry *entry, uint64_t seq);

/* ---- records ---- */

#define RB_JS_RECORD_HEAD_BYTES 26u

static inline size_t rb_js_record_bytes(const struct rb_message *message)
{
    return RB_JS_RECORD_HEAD_BYTES + message->subject.len + message->payload.len;
}
void rb_js_record_put(struct rb_out *out, const struct rb_message *message);
/** Takes a record from the front of `records`. False: there is no whole one. */
bool rb_js_record_take(struct rb_slice *records, struct rb_message *ret_message);

/* ---- directories (directory.c): an object's records without their bodies ---- */

/** Blocks of a directory are sealed as if it began at this offset, since its real place is known last. */
constexpr uint64_t RB_JS_DIRECTORY_OFFSET = UINT64_C(1) << 32;

/** Zeroed before the first line of each block, since a line follows from the one before. */
struct rb_js_directory_line {
    struct rb_message message; /* its payload has only the headers on which a stream acts */
    uint32_t payload_len;      /* of the whole message */
    bool has_headers;
};
/** Sets *before to `line`. */
void rb_js_directory_put(struct rb_out *out, struct rb_js_directory_line *before,
                         const struct rb_js_directory_line *line);
/** Moves `line` on to the one at the front of `lines`. False: there is no whole one. */
bool rb_js_directory_take(struct rb_slice *lines, struct rb_js_directory_line *line);

/* ---- blocks (block.c) ---- */

#define RB_JS_BLOCK_HEAD_BYTES 52u
/** The content of a block, unless it has one longer record or item. */
#define RB_JS_BLOCK_BYTES (512u << 10)

struct rb_js_block_options {
    const struct rb_js_object_name *name;
    const uint8_t *key; /* NULL: no encryption */
    bool compresses;
    uint64_t offset; /* of `out` in the object */
    struct rb_env *env;
};
/** Begins a block at the end of `out`, which has the object from its start. Returns its offset. */
size_t rb_js_block_begin(struct rb_out *out);
/** Makes a block of what was added since. A failure sets out->failed. */
void rb_js_block_end(struct rb_out *out, size_t offset, const struct rb_js_block_options *options);
/** The length of the block that begins with `head`, of RB_JS_BLOCK_HEAD_BYTES; 0: that is none. */
uint32_t rb_js_block_bytes(const uint8_t *head);

/** A block as the bucket has it. */
struct rb_js_stored_block {
    const struct rb_js_object_name *name;
    uint64_t offset;
    uint8_t *bytes;
    uint32_t len;
    const uint8_t *key; /* NULL: there is none */
    bool needs_key;     /* a plain block counts as damaged */
};
/**
 * Verifies and decrypts a block in place. Its content lies there, or in `unpacked`, which is emptied first. Errors:
 * RB_ERR_CORRUPT; RB_ERR_DENIED: it has another key; RB_ERR_UNSUPPORTED: a later version wrote it; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_block_open(const struct rb_js_stored_block *block,
                                           struct rb_out *unpacked, struct rb_slice *ret_content);
/** For those errors, RB_ERR_MISSING and RB_ERR_ARCHIVED: what follows an object's name in a report. */
const char *rb_js_why_unreadable(enum rb_err err);

/* ---- items of a manifest (items.c): one HEAD, the RUNs, the CONSUMERs, the OBJECTs, one END ---- */

enum rb_js_item_kind {
    RB_JS_ITEM_HEAD = 1,
    RB_JS_ITEM_RUN,
    RB_JS_ITEM_CONSUMER,
    RB_JS_ITEM_OBJECT,
    RB_JS_ITEM_END,
};

struct rb_js_manifest_item {
    enum rb_js_item_kind kind;
    union {
        struct rb_js_manifest_head {
            struct rb_slice account, config; /* JSON */
            uint64_t created_ns;
            /* Of the stream, with the last sequence that the manifest covers. The rest may count later messages. */
            struct rb_msgstore_state state;
        } head;
        /* Messages that exist: `count` after `gap` missing sequences, which follow the run before, or 0. */
        struct {
            uint64_t gap, count;
        } run;
        struct {
            struct rb_slice name, json; /* as in a backup */
            uint64_t created_ns;
        } consumer;
        struct rb_js_object_entry object; /* it may have messages that do not exist */
        /* Release 0.5.0 has none of this. */
        struct rb_js_manifest_end {
            uint64_t owner; /* see rb_js_owner_mark_is_of(); 0: not known */
            struct rb_slice owner_name;
            struct rb_slice positions; /* of sources, with the stream's epochs; may be empty */
            uint64_t exposed_count;    /* objects that may have an erased message */
        } end;
    };
};
void rb_js_manifest_item_put(struct rb_out *out, const struct rb_js_manifest_item *item);
/** The same for a whole manifest, whose open block begins at *block_offset. It begins and ends blocks as needed. */
void rb_js_manifest_add(struct rb_out *out, size_t *block_offset,
                        const struct rb_js_manifest_item *item,
                        const struct rb_js_block_options *options);
bool rb_js_manifest_item_get(struct rb_reader *reader, struct rb_js_manifest_item *ret_item);
