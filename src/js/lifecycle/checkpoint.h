/* checkpoint.h - when and how a stream's checkpoints are written, and what needs them: staging, and freeing disk space. */
#pragma once

#include "js/state/state.h"

struct rb_js_replica_point;

/** Embedded in whoever wants a stream's state without its files. */
struct rb_js_state_taker {
    /** No command is applied during the call. The taker may move the bytes of `blob` away. */
    void (*take)(struct rb_js_state_taker *taker, const struct rb_js_replica_point *point,
                 struct rb_out *blob);
};

/** A checkpoint in the making. Its blob is written in slices, while no command is applied. */
struct rb_js_saving {
    struct rb_chore chore;
    bool wanted;                     /* a blob is to be written */
    bool viewing;                    /* for a snapshot: js->api.viewed() follows */
    struct rb_js_state_taker *taker; /* gets the blob, and the store does not; NULL: none */
    struct rb_js_blob blob;
    uint8_t *lent; /* a large blob, while the store writes it; NULL: none */
    size_t lent_bytes;
    struct rb_out outline; /* outline.h: of the checkpoint that is being written */
};

/* checkpoint.c */
/** Begins a checkpoint if it is due; `force`: in any case. */
void rb_js_checkpoint(struct rb_js_stream *stream, bool force);
/** For callers that come again: not soon after a failure, nor while other checkpoints need the memory. */
void rb_js_checkpoint_if_able(struct rb_js_stream *stream);
/** False: none has begun, as one is under way or has failed in the last seconds. */
bool rb_js_checkpoint_twice(struct rb_js_stream *stream);
/** Has the log drop the stream's entries that no checkpoint needs. True: two checkpoints would free more. */
bool rb_js_checkpoint_trim(struct rb_js_stream *stream);
/** Has streams drop the entries that hold the log's oldest file. Returns one of them; NULL: none. */
const struct rb_js_stream *rb_js_checkpoint_unpin(struct rb_js *js);
/** Once a second: begins the checkpoints that the home's log, memory or disk needs. */
void rb_js_checkpoints_review(struct rb_js *js);
/** Takes the store's event. */
void rb_js_checkpointed(struct rb_js_stream *stream, const struct rb_msgstore_event *event);
/**
 * Begins a view of the stream's store (ringbus/msgview.h) at the applied state; js->api.viewed() follows, and
 * `point` is lent until then. RB_ERR_BUSY: a checkpoint is being written, or a command is under way.
 */
[[nodiscard]] enum rb_err rb_js_checkpoint_view(struct rb_js_stream *stream,
                                                struct rb_js_replica_point *point);
/** Takes the store's event. */
void rb_js_checkpoint_view_ready(struct rb_js_stream *stream, enum rb_err err);
/**
 * Saves the applied state for `taker`, if the stream can do so now. take() follows, maybe before return, unless
 * saving.taker ceases to be `taker`: then ask again.
 */
void rb_js_checkpoint_give(struct rb_js_stream *stream, struct rb_js_state_taker *taker);
/** Abandons a checkpoint whose blob is being written. */
void rb_js_saving_stop(struct rb_js_stream *stream);

/* staging.c */
void rb_js_staging_init(struct rb_js *js);
/** True while entries that are not applied may name places which no staged record keeps. */
static inline bool rb_js_staging_keeps(const struct rb_js_stream *stream)
{
    return stream->group.orphaned > stream->group.applied;
}
/** Begins to end staging. True: it is OFF. */
bool rb_js_staging_end(struct rb_js_stream *stream);
/** Once a second. */
void rb_js_stagings_timer(struct rb_js *js);
/** True if memory is short, and the changed pages of this stream's index take much of it. */
bool rb_js_index_presses(const struct rb_js_stream *stream);
