/* letters.c - checks and proposes dead letters (letters.h). */
#include "js/leader/letters.h"

#include <string.h>

#include "js/doc/msg_headers.h"
#include "js/leader/leader_inside.h"
#include "js/state/publish.h"
#include "js/stream/tiers.h"

#define RESERVE_PARTS 16

/* Streams store subjects and header lines that are not valid, so this demands only what the protocol does. */
static bool is_valid(const struct rb_command_publish *letter)
{
    const struct rb_slice block = rb_publish_headers(letter);
    const struct rb_slice subject = letter->subject;
    struct rb_js_headers headers;
    for (size_t i = 0; i < subject.len; i++) {
        if (subject.ptr[i] == ' ' || subject.ptr[i] == '\t' || subject.ptr[i] == '\n') {
            return false;
        }
    }
    rb_js_headers_scan(block, &headers);
    return letter->flags == 0 && subject.len > 0 && subject.len <= RB_MSGSTORE_SUBJECT_MAX &&
           rb_slice_starts(block, RB_S("NATS/1.0\r\n")) &&
           (headers.found & ~(1u << RB_JS_H_KV_OPERATION)) == 0;
}

/* True if the stream could not keep the letter even when it is empty. */
static bool is_too_large(const struct rb_js_stream *stream, const struct rb_command_publish *letter)
{
    const uint64_t bytes =
        rb_js_message_bytes(stream, letter->subject.len, letter->payload.len, letter->header_len);
    return bytes > RB_MSGSTORE_BYTES_MAX ||
           (stream->config->max_bytes > 0 && bytes > (uint64_t)stream->config->max_bytes);
}

/* The letter's own size does not count, so the reserve lets one of any size pass. */
static bool has_reserve(int64_t limit, int64_t used, uint64_t pending_bytes)
{
    return used + (int64_t)pending_bytes - limit < limit / RESERVE_PARTS;
}

/* Returns the flags for lack of space that do not hold for the next letter. Its message frees its space only afterwards, so
 * letters may exceed the limits of account and server by a sixteenth. */
static uint8_t excused_flags(const struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    const bool memory = stream->config->storage == RB_JS_MEMORY;
    const int64_t replicas = stream->config->num_replicas;
    const uint64_t pending_bytes = stream->group.pending_bytes;
    uint8_t flags = 0;
    if (has_reserve(rb_js_bytes_limit(stream->account, replicas, memory),
                    rb_js_bytes_used(stream->account, replicas, memory),
                    pending_bytes * (uint64_t)replicas)) {
        flags |= RB_PUBLISH_OVER_ACCOUNT;
    }
    if (has_reserve(memory ? js->settings->max_memory : js->settings->max_storage,
                    memory ? js->shared->memory : js->shared->storage, pending_bytes)) {
        flags |= RB_PUBLISH_NO_SPACE;
    }
    return flags;
}

void rb_js_letter_stamp(struct rb_js_stream *stream, struct rb_command_letter *letter)
{
    rb_js_stream_stamp(stream, &letter->message);
    letter->message.flags &= (uint8_t)~RB_PUBLISH_ALL_HEADERS; /* only a PUBLISH has it */
}

void rb_js_letter_propose(struct rb_js_stream *stream, struct rb_slice body,
                          struct rb_js_change *change)
{
    struct rb_command command;
    struct rb_command_publish *const letter = &command.letter.message;
    struct rb_js_outcome outcome = { 0 };
    uint8_t mapped[RB_MSGSTORE_SUBJECT_MAX];
    enum rb_err err = rb_js_stream_admit_own(stream);
    if (rb_command_decode(RB_COMMAND_LETTER, body, &command) != RB_OK ||
        command.letter.stamp != 0 || !is_valid(letter)) {
        rb_js_error_set(&outcome.error, RB_JS_E_BAD_REQUEST, NULL);
    } else if (rb_js_stream_is_restoring(stream)) {
        rb_js_error_set(&outcome.error, RB_JS_E_UNAVAILABLE, NULL);
    } else if (stream->config->allow_msg_counter) { /* no update changes that */
        rb_js_error_set(&outcome.error, RB_JS_E_STORE, "it is a stream of counters");
    } else if (err != RB_OK) {
        rb_js_stream_store_error(stream, &outcome.error, err);
    } else {
        letter->subject = rb_js_stream_map(stream, letter->subject, mapped);
        if (!is_too_large(stream, letter)) {
            const uint8_t excused = excused_flags(stream);
            rb_js_letter_stamp(stream, &command.letter);
            letter->flags &= (uint8_t)~excused;
            rb_js_propose_change(stream, &command, change);
            return;
        }
        rb_js_error_set(&outcome.error, RB_JS_E_MSG_SIZE, NULL);
    }
    change->done(change, stream, &outcome);
}
