/* tombstones.h - in a cluster, answers the pull requests for consumers that have just been deleted.
 *
 * Followers listen for pulls, too, and their interest outlasts a deletion until they have applied it and
 * the other servers have heard so. Until then no server says "no responders". So for some seconds the
 * server that decided on the deletion does: the stream's leader for a consumer, and the meta leader for
 * a stream. A follower must not, because it may not know yet that the name is in use again.
 */
#pragma once

#include "js/stream/stream.h"

/** `consumer` empty: the stream was deleted. Does nothing without memory. */
void rb_js_tombstone_add(struct rb_js_account *account, struct rb_slice stream,
                         struct rb_slice consumer);
/** Call when the name is in use again. */
void rb_js_tombstone_remove(struct rb_js_account *account, struct rb_slice stream,
                            struct rb_slice consumer);
void rb_js_tombstones_close(struct rb_js_account *account);
/** Handles RB_JS_TIMER_TOMBSTONE. */
void rb_js_tombstone_timer(struct rb_timer *timer);

/** Those of a stream's consumers, as a part of the stream. */
extern const struct rb_js_stream_part rb_js_tombstones_part;
