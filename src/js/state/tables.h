/* tables.h - the parts of a stream's saved state that may have millions of items: message ids, lifetimes,
 * places of sources, schedules, totals of counters, kept senders. They are read beside the stream's own, in slices;
 * then both change places in one step, and the old ones are freed in slices.
 *
 *   begin -> READS -> READ --swap, or drop--> FREES -> gone
 */
#pragma once

#include "ringbus/errors.h"
#include "ringbus/slice.h"

struct rb_js_stream;

/**
 * Begins to read them at the beginning of `bytes`, and the list `senders`. Both are lent until swap or drop. RB_ERR_BUSY:
 * others are still there; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_tables_begin(struct rb_js_stream *stream, uint32_t version,
                                             struct rb_slice bytes, struct rb_slice senders);
/** RB_ERR_BUSY until they are read. RB_ERR_CORRUPT, RB_ERR_MEMORY: only drop is left. */
[[nodiscard]] enum rb_err rb_js_tables_state(const struct rb_js_stream *stream);
/** Reads the rest at once, and returns the state: for when no client waits. */
[[nodiscard]] enum rb_err rb_js_tables_finish(struct rb_js_stream *stream);
/** They become the stream's, which does not lead. Returns the bytes behind them. */
struct rb_slice rb_js_tables_swap(struct rb_js_stream *stream);
/** Harmless when there are none. */
void rb_js_tables_drop(struct rb_js_stream *stream);
/** Drops them, and frees at most `most` items. True: there are more. */
bool rb_js_tables_free(struct rb_js_stream *stream, uint32_t most);
