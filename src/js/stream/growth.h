/* growth.h - asks the owner of disk and memory (js/space.h) whether a stream may grow, and reports refusals. */
#pragma once

#include "js/stream/stream.h"
#include "ringbus/shortage.h"

/** RB_ERR_SPACE, RB_ERR_MEMORY. `more_bytes`: what its state would take at once. */
[[nodiscard]] enum rb_err rb_js_growth_check(const struct rb_js_stream *stream,
                                             enum rb_growth growth, enum rb_js_urgency urgency,
                                             uint64_t more_bytes);
/** The same for a stream that does not exist yet; reports a refusal. */
[[nodiscard]] enum rb_err rb_js_growth_admit_stream(const struct rb_js_account *account,
                                                    struct rb_slice name, bool in_memory,
                                                    enum rb_js_urgency urgency);
/** Admits many subjects, sources or metadata; reports a refusal. `before`: what is updated, or NULL. */
bool rb_js_growth_admit_config(const struct rb_js_account *account,
                               const struct rb_js_stream_config *config,
                               const struct rb_js_stream_config *before, struct rb_js_error *error);
/** As rb_budget_admits_request; reports a refusal. */
bool rb_js_growth_admit_request(const struct rb_js_stream *stream, uint64_t own_bytes);
/** As rb_msgstore_home_stalls, after a change of the stream; reports a lack of memory. */
bool rb_js_growth_stalls(const struct rb_js_stream *stream);
/** Tells operators if `err` is RB_ERR_SPACE or RB_ERR_MEMORY. Returns `err`. */
enum rb_err rb_js_growth_report(const struct rb_js_stream *stream, enum rb_growth growth,
                                enum rb_err err);

/** About what the stream's checkpoint has beside its index. */
static inline uint64_t rb_js_state_bytes(const struct rb_js_stream *stream)
{
    return stream->usage.table_bytes + stream->usage.consumer_bytes;
}
/** About what its next checkpoint takes on the disk. */
uint64_t rb_js_checkpoint_size(const struct rb_js_stream *stream);
/** Adds the changes of those figures to the sums of the server and the home. */
void rb_js_growth_count(struct rb_js_stream *stream);
/** A checkpoint of that size has replaced the older one. */
void rb_js_growth_saved(struct rb_js_stream *stream, uint64_t bytes);
