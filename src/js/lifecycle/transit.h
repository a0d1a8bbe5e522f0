/* transit.h - a stream that serves leaves its home and arrives in another one, as the same memory.
 *
 *   rb_js_stream_pause() --> rb_js_stream_drain() --> rb_js_stream_leave() --> rb_js_stream_arrive() --> it resumes
 *
 * So pulls, batches, pins, sources and raft's state go on. The caller moves its subscriptions, its assignment, its log
 * and its directory (move/migrate.c). Each part unlinks itself from the home (stream/parts.h). */
#pragma once

#include "js/stream/stream.h"

/** False while it is damaged, changes its leader or replicas, is copied, or has more parts than a turn can visit. */
bool rb_js_stream_is_movable(const struct rb_js_stream *stream);
/** True if it has too many consumers or other parts for that. */
bool rb_js_stream_is_bulky(const struct rb_js_stream *stream);
/** Call in the turn that has drained it, when it has no subscriptions. */
void rb_js_stream_leave(struct rb_js_stream *stream, struct rb_js_transit *transit);
/** Makes room for one more stream in the tables of a home. False: memory refused. */
bool rb_js_transit_reserve(struct rb_js_account *account);
/** Call after that. The stream is still paused. */
void rb_js_stream_arrive(struct rb_js_transit *transit, struct rb_js_account *account,
                         struct rb_msgstore_home *stores);
