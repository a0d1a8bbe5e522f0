/* notes.h - messages between homes of different servers that belong to no group: requests, answers
 * and facts (docs/internals/meta.md).
 *
 * A note may be lost, when its link breaks or too much waits: whoever needs an answer asks again.
 * Notes from one home to another keep their order, except just after that server has come.
 * What comes from another server is input. */
#pragma once

#include "base/list.h"
#include "core/replication.h"

struct rb_js;

enum rb_js_note_kind {
    RB_JS_NOTE_META,       /* forms the cluster; proposals, and what servers say of themselves */
    RB_JS_NOTE_API,        /* parts of answers to clients */
    RB_JS_NOTE_TAKEOVER,   /* what servers have of a nats-server cluster */
    RB_JS_NOTE_SUCCESSION, /* between a stream's leader and its heir */
    RB_JS_NOTE_KINDS
};

/** Takes a note of one kind; `body` is borrowed. */
typedef void (*rb_js_note_take)(struct rb_js *js, struct rb_home_id from, struct rb_slice body);

struct rb_js_notes {
    rb_js_note_take take[RB_JS_NOTE_KINDS]; /* NULL: such notes are dropped */
    struct rb_list waiting; /* for replication links that are being made, or are full */
    uint64_t waiting_bytes;
};

void rb_js_notes_init(struct rb_js *js);
void rb_js_notes_deinit(struct rb_js *js);
/**
 * Sends `body` (copied) to the home with this key on another server. RB_ERR_STALE: that server is
 * not connected; RB_ERR_FULL: too much waits; RB_ERR_LIMIT: longer than a frame; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_note_send(struct rb_js *js, uint64_t node, uint64_t home_key,
                                          enum rb_js_note_kind kind, struct rb_slice body);

/**
 * For whoever takes a note about `account`: passes it to the account's home. False: that is this one.
 */
bool rb_js_note_pass(struct rb_js *js, struct rb_slice account, struct rb_home_id from,
                     enum rb_js_note_kind kind, struct rb_slice body);

/* For the user of the replication links (home/others.c) */
void rb_js_notes_take(struct rb_js *js, struct rb_home_id from, struct rb_slice frame);
void rb_js_notes_room(struct rb_js *js, struct rb_home_id to);
/** That server has gone. */
void rb_js_notes_forget(struct rb_js *js, uint64_t node);

static inline bool rb_js_same_home(struct rb_home_id a, struct rb_home_id b)
{
    return a.node == b.node && a.home == b.home;
}
