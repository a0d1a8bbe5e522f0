/* inventory.h - which histories and owners the bucket has under the own prefix. It reads as in access.h. */
#pragma once

#include "js/bucket/access.h"
#include "js/doc/config.h"

/** The manifests of one stream, from its creation on. */
struct rb_js_history {
    uint64_t id;
    uint32_t first,
        count; /* in the inventory's manifests, oldest first; count 0: it has gone meanwhile */
    bool is_deleted;
    uint64_t newest_ns;
    struct rb_js_object_name manifest; /* the newest, or the wanted one */
    /* What that one says, if the inventory reads; slices are in its arena. */
    enum rb_err err; /* as of rb_js_why_unreadable() */
    struct rb_slice account, config, owner_name;
    struct rb_slice stream; /* its name */
    uint64_t owner, messages, bytes;
};

constexpr uint32_t RB_JS_INVENTORY_READERS = 8;

/** Zeroed at first, but for the first three. */
struct rb_js_inventory {
    uint64_t history;                /* 0: all */
    struct rb_js_object_name wanted; /* of that history; without a time, the newest */
    bool reads;                      /* also the owners' marks, and one manifest of each history */

    struct rb_js_history *histories; /* in the end by time, the newest first */
    struct rb_js_object_name *manifests;
    struct rb_js_owner_mark *marks;
    uint32_t history_count, history_cap, manifest_count, manifest_cap, mark_count, mark_cap;

    enum : uint8_t {
        RB_JS_INVENTORY_BEGINS,
        RB_JS_INVENTORY_LISTS,
        RB_JS_INVENTORY_READS,
        RB_JS_INVENTORY_LISTS_OWNERS,
        RB_JS_INVENTORY_IS_WHOLE,
    } step;
    struct rb_js_name_cursor names;
    struct rb_js_history_reader *readers; /* [RB_JS_INVENTORY_READERS] while it reads */
    uint32_t read_count;                  /* of the histories, those that a reader has taken */
    struct rb_arena *arena;
};

/** RB_OK: it is whole. After RB_ERR_MEMORY only the close is left. */
[[nodiscard]] enum rb_err rb_js_inventory_step(struct rb_js_access *access,
                                               struct rb_js_inventory *inventory);
/** The next steps of a whole inventory list the owners' marks again. */
void rb_js_inventory_renew_marks(struct rb_js_access *access, struct rb_js_inventory *inventory);
void rb_js_inventory_close(struct rb_js_access *access, struct rb_js_inventory *inventory);
