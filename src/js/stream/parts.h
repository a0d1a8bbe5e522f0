/* parts.h - the parts of a stream: each owns some of its state, and has one row with the steps of the stream's life.
 *
 * home/parts.c lists the rows. The functions here walk that list, so no step names a part, and a new part needs only
 * its row. A row leaves out the steps that do not concern it.
 *
 *   it serves no more:   stop                                  it gives its store up:   close
 *   it moves:            may_move, pause, is_idle, leave, arrive, pause
 *   it ends:             stop for good, close, free
 */
#pragma once

#include "js/js.h"

enum rb_js_stop : uint8_t {
    RB_JS_STOP_SERVING,  /* it loses the lead, goes offline, or its home closes; this may repeat */
    RB_JS_STOP_FOR_GOOD, /* it loses its name, once */
};

/** A stream between two homes, and what its parts take along. */
struct rb_js_transit {
    struct rb_js_stream *stream; /* NULL: there is none */
    struct rb_list timers, tombstones;
    uint64_t group;                  /* in the log of the home that it arrives in */
    uint64_t store_id;               /* of its directory there */
    uint64_t memory_bytes;           /* that it has taken out of the budget */
    uint64_t owed_bytes;             /* that it has yet to write */
    bool outdated;                   /* rb_js_peers_is_outdated() of the home that it has left */
    struct rb_msgstore_home *stores; /* of the home that it arrives in */
};

struct rb_js_stream_part {
    /** Ends subscriptions, timers and requests. */
    void (*stop)(struct rb_js_stream *stream, enum rb_js_stop cause);
    /** Lets go of the stream's store. Pull requests get the status `line`, unless it is empty. */
    void (*close)(struct rb_js_stream *stream, struct rb_slice line);
    /** False while the part does something that outlasts a pause. */
    bool (*may_move)(const struct rb_js_stream *stream);
    /** Begins no work while `is_paused`. The stream may go on in another home. */
    void (*pause)(struct rb_js_stream *stream, bool is_paused);
    /** Asked in each turn of the pause. True: nothing of the part is under way. */
    bool (*is_idle)(struct rb_js_stream *stream);
    /** Takes the part out of all lists and sums of the home, and parks its timers in `transit`. */
    void (*leave)(struct rb_js_stream *stream, struct rb_js_transit *transit);
    /** Enters it into those of the new home, on that home's thread. */
    void (*arrive)(struct rb_js_stream *stream, struct rb_js_transit *transit);
    /** Frees its memory; also of a stream that was only half made. */
    void (*free)(struct rb_js_stream *stream);
};

/* These take the rows from the first to the last, */
void rb_js_stream_stop(struct rb_js_stream *stream, enum rb_js_stop cause);
void rb_js_stream_close_parts(struct rb_js_stream *stream, struct rb_slice line);
bool rb_js_stream_parts_may_move(const struct rb_js_stream *stream);
/** Call while a paused stream gets no messages. True: nothing of it is under way. */
bool rb_js_stream_drain(struct rb_js_stream *stream);
void rb_js_stream_parts_leave(struct rb_js_stream *stream, struct rb_js_transit *transit);
void rb_js_stream_free_parts(struct rb_js_stream *stream);

/* and these from the last to the first. */
void rb_js_stream_pause(struct rb_js_stream *stream, bool is_paused);
void rb_js_stream_parts_arrive(struct rb_js_stream *stream, struct rb_js_transit *transit);
