/* source.h - mirrors and sources: pull messages of another stream and store them here.
 *
 *   asks the origin's API (CONSUMER.CREATE) --> answered --> messages --> PUBLISH commands
 *        ^                                                                    |
 *        `-- after a wait: no answer, an error, a gap, silence, a refused message
 *
 * 1. The source asks the origin's API for a consumer, by its subjects, wherever the origin is: in
 *    this account, in another, behind a domain. That consumer sends with flow control and
 *    heartbeats; a flow control request is answered when all messages before it are applied.
 * 2. Each command has the sequence at the origin up to which the copy must be complete. apply
 *    refuses a command that does not fit, so no message is stored twice or left out, whatever was
 *    under way when a message was refused or the server stopped.
 * 3. The position of each source is state of the stream, taken from the Nats-Stream-Source headers
 *    of applied messages (state/positions.h). The position of a mirror is its last sequence.
 * 4. A position counts only with the history that it is of (source_history.c), and does not pass a
 *    message that the stream refuses. So the source confirms only what the stream has.
 */
#pragma once

#include "base/map.h"
#include "js/state/positions.h"
#include "js/stream/epochs.h"
#include "js/stream/stream.h"

struct rb_js_source;

/** What the mirrors and sources of a home have done in this turn. */
struct rb_js_sourcing {
    uint32_t asks;
    uint64_t compared_bytes;
};

/** Sets origin, filter and destination, which borrow from `config` and `arena`. False: memory refused. */
bool rb_js_source_key(const struct rb_js_source_config *config, struct rb_arena *arena,
                      struct rb_js_source_header *key);

/**
 * Starts, stops and changes sources according to the configuration. Call when the stream begins to
 * serve, and after each change.
 */
[[nodiscard]] enum rb_err rb_js_sources_configure(struct rb_js_stream *stream);
/**
 * Frees the sources of a deleted stream in slices, and deletes their consumers at the origins.
 * True: there is more to do.
 */
bool rb_js_sources_drop(struct rb_js_stream *stream, uint32_t steps);
/** Starts pulling after a restore (rb_js_stream_restoring). */
void rb_js_sources_resume(struct rb_js_stream *stream);
/** Call when the stream `origin` begins to serve, or its promise to readers changes: its sources ask at once. */
void rb_js_sources_wake(struct rb_js_account *account, struct rb_slice origin);
void rb_js_source_timer(struct rb_js_source *source);
/** RB_JS_TIMER_SOURCES: tries again to create the sources for which there was no memory. */
void rb_js_sources_timer(struct rb_js_stream *stream);
/**
 * The n-th source, or the mirror; NULL: there is none. Also returns how many messages it is behind,
 * and when the origin was last heard (-1: never).
 */
const struct rb_js_source_config *rb_js_source_watch(const struct rb_js_stream *stream, uint32_t n,
                                                     uint64_t *ret_lag, int64_t *ret_active_ns);
/** Of a stream that leads: says why the n-th source, or the mirror, copies nothing; empty: it works. */
struct rb_slice rb_js_source_why(const struct rb_js_stream *stream, uint32_t n, char *out,
                                 size_t cap);
/** False if the origin has answered that it does not exist, or this stream refuses its messages. */
bool rb_js_source_may_be_cut_off(const struct rb_js_stream *stream, uint32_t n);
/** Writes the n-th source, or the mirror, as in stream info: {..}. */
void rb_js_source_write(struct rb_out *out, const struct rb_js_stream *stream, uint32_t n);

/** The sources or the mirror as a part of their stream. */
extern const struct rb_js_stream_part rb_js_sources_part;
