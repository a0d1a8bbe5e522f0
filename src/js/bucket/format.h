/* format.h - what a stream writes into a bucket: names, blocks, objects and manifests (docs/internals/ondisk.md).
 *
 *   object:    blocks of records | a block with its entry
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
/** The reverse for a manifest; its prefix points into `path`. False: that is no such name. */
bool rb_js_manifest_name_of(const char *path, struct rb_js_object_name *ret_name);
void rb_js_object_name_put(struct rb_out *out, const struct rb_js_object_name *name);
/** Slices of this and the following point into the reader's bytes. False: malformed. */
bool rb_js_object_name_get(struct rb_reader *reader, struct rb_js_object_name *ret_name);

/* ---- entries: what a stream knows of an object ---- */

#define RB_JS_BLOCK_ENTRY_BYTES 12u

struct rb_js_object_entry {
    struct rb_js_object_name name;
    uint64_t first_seq, last_seq;
    uint32_t count;       /* of its messages */
    uint32_t bytes;       /* of its blocks of records */
    uint32_t plain_bytes; /* of those records */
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

/* ---- blocks (block.c) ---- */

#define RB_JS_BLOCK_HEAD_BYTES 52u
/** The content of a block, unless it has one longer record or item. */
#define RB_JS_BLOCK_BYTES (512u << 10)

struct rb_js_block_options {
    const struct rb_js_object_name *name;
    const uint8_t *key; /* NULL: no encryption */
    bool compresses;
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
/** For those errors and RB_ERR_MISSING: what follows an object's name in a report. */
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
    };
};
void rb_js_manifest_item_put(struct rb_out *out, const struct rb_js_manifest_item *item);
bool rb_js_manifest_item_get(struct rb_reader *reader, struct rb_js_manifest_item *ret_item);
