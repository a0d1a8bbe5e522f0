/* outline.h - a small copy of a checkpoint in the log. With it and the segments, a stream that has lost both
 * checkpoints goes on (docs/internals/storage.md). A replica has none: it gets a snapshot. */
#pragma once

#include <stdint.h>

#include "js/stream/stream.h"

struct rb_js_outline {
    uint64_t index;                         /* of the log */
    uint64_t first_seq, last_seq, messages; /* of the store */
    bool lacks_ids;                         /* the blob has no message ids: they were too many */
    struct rb_slice blob;
};

/** Call when the store has begun a checkpoint at `index`, and saving.out has its blob. */
void rb_js_outline_make(struct rb_js_stream *stream, uint64_t index);
/** Call when that checkpoint is durable. */
void rb_js_outline_write(struct rb_js_stream *stream);
/** Reads the body of RB_JS_STATE_OUTLINE, which the blob borrows. False: it has no outline. */
bool rb_js_outline_read(struct rb_slice body, struct rb_js_outline *ret_outline);
