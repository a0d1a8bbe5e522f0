/* publish.h - the checks of a published message, one function each, because single messages and
 * batches need them in different orders. A check that fails sets outcome->error and returns false.
 */
#pragma once

#include <stdio.h>

#include "js/doc/msg_headers.h"
#include "js/state/counter.h"
#include "js/stream/stream.h"

static inline bool rb_js_refuse(struct rb_js_outcome *outcome, uint16_t code, const char *detail)
{
    return rb_js_error_set(&outcome->error, code, detail);
}

enum rb_js_rollup {
    RB_JS_ROLLUP_NONE,
    RB_JS_ROLLUP_SUBJECT,
    RB_JS_ROLLUP_ALL,
    RB_JS_ROLLUP_INVALID,
};
/** Messages of a batch that precede the one being checked. */
struct rb_js_staged {
    uint64_t messages, bytes, of_subject;
    bool strict; /* no exception for a message that replaces the oldest of its subject */
};

/** Size of a message as the store counts it. */
uint64_t rb_js_message_bytes(const struct rb_js_stream *stream, size_t subject_bytes,
                             size_t payload_bytes, uint32_t header_len);
enum rb_js_rollup rb_js_rollup_of(const struct rb_js_headers *headers);
bool rb_js_check_subject_seq(struct rb_js_stream *stream, struct rb_slice subject,
                             const struct rb_js_headers *headers, struct rb_js_outcome *outcome);
bool rb_js_check_rollup(struct rb_js_stream *stream, const struct rb_js_headers *headers,
                        struct rb_js_outcome *outcome);
/** Checks the size of a message, headers included, against the stream's max_msg_size. */
bool rb_js_check_size(const struct rb_js_stream *stream, size_t payload_bytes,
                      struct rb_js_outcome *outcome);
/** Checks that the store can hold the headers. */
bool rb_js_check_header(const struct rb_command_publish *command, struct rb_js_outcome *outcome);
bool rb_js_check_ttl(const struct rb_js_headers *headers, struct rb_js_outcome *outcome);
bool rb_js_check_space(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       bool has_rollup, const struct rb_js_staged *staged,
                       struct rb_js_outcome *outcome);
bool rb_js_check_space_flags(const struct rb_command_publish *command, uint8_t flag,
                             struct rb_js_outcome *outcome);
/** Result of a trial: how far a message would get. */
struct rb_js_trial {
    bool stored; /* all checks passed; the message would be stored */
    bool nobody; /* an interest stream without a consumer for the message */
};
/**
 * Determines what apply would now answer to the command, without storing or remembering anything.
 */
void rb_js_publish_try(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       struct rb_js_outcome *outcome, struct rb_js_trial *ret_trial);
/** Runs all checks, and stores a message that passes them. */
void rb_js_check_and_store(struct rb_js_stream *stream, const struct rb_command_publish *command,
                           struct rb_js_headers *headers, struct rb_js_outcome *outcome);
/** Takes the stream offline, because memory was refused. */
void rb_js_publish_give_up(struct rb_js_stream *stream, struct rb_js_outcome *outcome);
/** Stores a message, enforces limits, and tells consumers. */
void rb_js_store(struct rb_js_stream *stream, const struct rb_command_publish *given,
                 struct rb_js_headers *headers, struct rb_js_outcome *outcome);

/** The same, but skips messages for which an interest stream has no consumer. */
void rb_js_store_or_skip(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_headers *headers, struct rb_js_outcome *outcome);

/** Call after storing: remembers the total, and frees what rb_js_counter_add allocated. */
void rb_js_counted_stored(struct rb_js_stream *stream, struct rb_js_counted *counted,
                          struct rb_js_outcome *outcome);

/**
 * Applies a message of a fast batch (batch_apply.c): the checks are those of a batch's member, but
 * its result does not depend on other messages.
 */
void rb_js_publish_alone(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_headers *headers, struct rb_js_outcome *outcome);

/* copied.c */
/** The message does not follow the last one taken, or there is no room for it: its sender has to repeat it. */
void rb_js_ask_again(struct rb_js_outcome *outcome);
/** Applies a message of a mirror or a restore. */
void rb_js_copied_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                        struct rb_js_headers *headers, struct rb_js_outcome *outcome);
/** Applies a message of a source. A command of release 0.3.0 has no times, and passes a message that is refused for good. */
void rb_js_sourced_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_headers *headers, struct rb_js_outcome *outcome);
/** True for a rollup, or the delete marker of a key, that replaces more bytes than it takes. */
bool rb_js_publish_shrinks(struct rb_js_stream *stream, const struct rb_command_publish *command,
                           const struct rb_js_headers *headers);
