/* letters.h - a stream stores the dead letters of other streams' consumers, each once (applied/letters.h).
 *
 * A sender's letters have rising numbers, and it repeats a letter until it is answered. The stream remembers the
 * number that it stored last for each sender. Unlike a message id, that does not expire.
 *
 * 1. A letter up to that number is answered as stored.
 * 2. A letter names the one before it, if its sender has no answer to that. It is refused unless that one is here, so
 *    the number never passes a letter that was refused or lost.
 * 3. A stamp may follow the sender in the name of an MQTT session's letter. The stream then keeps that sender until a
 *    letter with the number 0 and a higher stamp ends it (senders.h). */
#pragma once

#include "js/state/senders.h"

/** Checks the body of a request, and proposes it. change->done() follows, maybe before return. */
void rb_js_letter_propose(struct rb_js_stream *stream, struct rb_slice body,
                          struct rb_js_change *change);
/** As rb_js_stream_stamp. */
void rb_js_letter_stamp(struct rb_js_stream *stream, struct rb_command_letter *letter);
