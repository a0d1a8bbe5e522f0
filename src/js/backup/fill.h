/* fill.h - fills a stream before it opens, for a take-over and for a recovery in place.
 *
 * 1. All is applied as commands, so ids, lifetimes, schedules, counters and sources follow from the messages as in any
 *    stream. No command enters the log: each message is written once, and the log begins behind the checkpoints.
 * 2. The stream stays in the phase OPENING, where no request finds it. It goes offline if memory is refused.
 */
#pragma once

#include "js/stream/stream.h"

/** Makes the stream; done() of `change` follows when it can be filled. Errors as of rb_js_stream_make(). */
[[nodiscard]] enum rb_err rb_js_fill_begin(struct rb_js_account *account, uint64_t created_ns,
                                           const struct rb_js_stream_config *config,
                                           struct rb_js_change *change);
/**
 * The configuration without the settings that would refuse or change a message which was accepted once. With
 * `discard: new` a stream may have more than its limits allow, if those were lowered; so they go, unless it `keeps_limits`.
 */
struct rb_js_stream_config rb_js_fill_config(const struct rb_js_stream_config *config,
                                             bool keeps_limits);
const struct rb_js_outcome *rb_js_fill_apply(struct rb_js_stream *stream,
                                             const struct rb_command *command);
/** False: the stream has refused it, and js->streams->outcome says why. */
bool rb_js_fill_message(struct rb_js_stream *stream, const struct rb_command_publish *command);

struct rb_js_filled_consumer {
    struct rb_slice name, json; /* as in an archive */
    uint64_t created_ns;
    bool has_state;
};
/** `working` is the stream's configuration, but not its own copy. Returns why the consumer cannot be made; NULL: it is. */
const char *rb_js_fill_consumer(struct rb_js_stream *stream,
                                const struct rb_js_stream_config *working,
                                struct rb_js_filled_consumer consumer, char why[RB_DOC_ERROR_MAX]);

/** No checkpoint that has begun counts for rb_js_fill_save(). */
void rb_js_fill_end(struct rb_js_stream *stream);
/** RB_OK: the disk has all. RB_ERR_BUSY: call again soon. RB_ERR_IO: a checkpoint cannot be written. */
[[nodiscard]] enum rb_err rb_js_fill_save(struct rb_js_stream *stream);
