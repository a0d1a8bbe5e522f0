/* intake.h - how messages reach a stream's leader, and how open batches reach the next one. The room handover decides
 * which leader gets a message, and calls these. */
#pragma once

#include "js/group/saved.h"
#include "js/stream/stream.h"

/** Takes a message on one of the stream's subjects. False: the stream takes none now. */
bool rb_js_ingest(struct rb_js_stream *stream, const struct rb_msg *msg);
/** Answers a publisher with an error of the API. */
void rb_js_stream_reject(struct rb_js_stream *stream, struct rb_slice reply, uint16_t code,
                         const char *detail);
/** Answers a publisher whose message could not be proposed. */
void rb_js_stream_refuse(struct rb_js_stream *stream, struct rb_slice reply, enum rb_err err);
/** True while the metadata of an object waits for the verification of its chunks. */
bool rb_js_uploads_wait(const struct rb_js_leader *leader);
/** True while the metadata of an object waits for that, or for earlier messages. */
bool rb_js_leader_holds_metadata(const struct rb_js_leader *leader);

/** What a leader gives to its heir is a list of these, each with a name. */
enum rb_js_given : uint8_t { RB_JS_GIVEN_PULLS, RB_JS_GIVEN_FAST, RB_JS_GIVEN_BATCH };
/** The leader adds nothing to a list of this size. */
static constexpr size_t RB_JS_GIVEN_BYTES = 4u << 20;

/** Returns the bytes that open atomic batches have staged. */
uint64_t rb_js_batches_bytes(const struct rb_js_stream *stream);
/** Adds the open atomic batches to the list, as far as they fit. */
void rb_js_batches_give(const struct rb_js_stream *stream, struct rb_out *out);
/** Reads one atomic batch of the list. */
void rb_js_batch_take(struct rb_js_stream *stream, struct rb_slice id, struct rb_reader *in);
/** Adds the fast batches whose messages are all applied. */
void rb_js_fast_give(const struct rb_js_stream *stream, struct rb_out *out);
/** Reads one fast batch of the list. */
void rb_js_fast_take(struct rb_js_stream *stream, struct rb_slice id, struct rb_reader *in);
