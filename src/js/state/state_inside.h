/* state_inside.h - declarations shared by the files that apply commands. */
#pragma once

#include "js/state/publish.h"
#include "js/state/state.h"

#define RB_JS_TRIM_SUBJECTS 64u

/** A walk over subjects, some at a time; subjects from `done` on still have messages to remove. */
struct rb_js_trim_walk {
    struct rb_msgstore_subjects at;
    struct rb_msgstore_subject subjects[RB_JS_TRIM_SUBJECTS];
    uint32_t count, done;
    bool ended; /* these are the last subjects */
};

/** What each apply relies on: the store is open, the stream is not offline, and the command before has ended. */
static inline bool rb_js_may_apply(const struct rb_js_stream *stream)
{
    return stream->store != NULL && stream->phase != RB_JS_STREAM_OFFLINE &&
           !rb_js_group_suspended(&stream->group);
}

/* publish.c */
void rb_js_publish_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_outcome *outcome);
/** Replaces the id of the last message; empty: none. False: memory refused. */
bool rb_js_remember_id(struct rb_js_stream *stream, struct rb_slice id);
/** Stores a delete marker. */
void rb_js_publish_marker(struct rb_js_stream *stream, struct rb_slice subject, uint64_t time_ns);

/* batch_apply.c */
void rb_js_publish_batch(struct rb_js_stream *stream, const struct rb_command_batch *command,
                         struct rb_js_outcome *outcome);
void rb_js_publish_part(struct rb_js_stream *stream, const struct rb_command_batch_part *command,
                        uint64_t index, struct rb_js_outcome *outcome);
void rb_js_parts_drop(struct rb_js_stream *stream);

/* fast_apply.c */
void rb_js_fast_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                      struct rb_js_headers *headers, struct rb_js_outcome *outcome);
void rb_js_fast_save(const struct rb_js_stream *stream, struct rb_out *out);
[[nodiscard]] enum rb_err rb_js_fast_load(struct rb_js_stream *stream, struct rb_reader *reader);

/* letters.c */
void rb_js_letter_apply(struct rb_js_stream *stream, const struct rb_command_letter *command,
                        struct rb_js_outcome *outcome);

/* lifetimes.c */
/** Applies an EXPIRE command. */
void rb_js_expire_apply(struct rb_js_stream *stream, const struct rb_command_expire *command);
/**
 * Removes and counts the next message that is due, or continues the search for it; false: none is
 * due.
 */
bool rb_js_stream_expire_next(struct rb_js_stream *stream, uint64_t now_ns, uint64_t *removed);

/* trim.c */
/**
 * Removes messages as `trim` says, in slices, as part of the command being applied. Must be the
 * last effect of that command.
 */
void rb_js_trim(struct rb_js_stream *stream, const struct rb_js_trim *trim, const char *name);
/** The same after a message was stored; done at once unless there is much to remove. */
void rb_js_trim_stored(struct rb_js_stream *stream, const struct rb_js_trim *trim);
/** True if the stream has more than max_msgs or max_bytes allow. */
bool rb_js_stream_exceeds(const struct rb_js_stream *stream, const struct rb_msgstore_state *state);
