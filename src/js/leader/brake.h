/* brake.h - holds back clients that publish faster than their stream's disk writes, by not reading
 * from them (core/gates.h).
 *
 *   OPEN   --more waits than is written in a moment--> CLOSED
 *   CLOSED --less than half of that waits------------> OPEN
 *   CLOSED --nothing written for 5 s-----------------> STILL --something written--> OPEN
 *
 * While the brake is CLOSED, each client that publishes to the stream is named at the stream's
 * gate. Only progress of the disk opens the gate; no client can keep it closed. When the disk
 * stands still (STILL), clients are read again, and messages beyond the limit are refused with an
 * error.
 *
 * A publisher behind a link is held from half the limit on (core/conn/feeders.h), which leaves room for what it has under
 * way. At twice the limit the link is held like a client, with all else that it carries.
 */
#pragma once

#include <stdint.h>

#include "base/list.h"
#include "core/conn/feeders.h"

struct rb_js;
struct rb_js_stream;
struct rb_msg;

/** The brake of a stream. Zeroed at first, except the link. */
struct rb_js_brake {
    struct rb_list link; /* in js->leaders->braking, unless it is OPEN */
    struct rb_gate gate;
    uint64_t moved_ns; /* when something was last written */
    uint64_t written;  /* commands written by then */
    bool still;
};

/** True if a client's `msg` is to be refused, because the disk stands still and too much waits. */
bool rb_js_brake_refuses(const struct rb_js_stream *stream, const struct rb_msg *msg);
/** Call when `msg` was accepted: holds its client back if too much waits. */
void rb_js_brake_publisher(struct rb_js_stream *stream, const struct rb_msg *msg);
/** Releases all clients that the stream holds back. */
void rb_js_brake_release(struct rb_js_stream *stream);
/** Checks how much the disk has written; once a turn. */
void rb_js_brakes_turn(struct rb_js *js);
/** When the disk will have stood still for too long; UINT64_MAX: no client is held back. */
uint64_t rb_js_brakes_due(const struct rb_js *js);

/** Closes `gate`, and holds the sender of `msg` back until rb_feeders_release(). */
void rb_js_gate_hold_sender(struct rb_js *js, struct rb_gate *gate, const struct rb_msg *msg);
/** The same for the feeder of a `msg` that came over a link. The link's other messages go on. */
void rb_js_gate_hold_feeder(struct rb_js *js, struct rb_gate *gate, const struct rb_msg *msg);
