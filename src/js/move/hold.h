/* hold.h - a home keeps the messages for a stream that moves, and the stream gets each once and in order.
 *
 * 1. The former home listens in the stream's place until the new one has listened for a while. So both may get a message.
 * 2. The new home makes a cut when it listens (core/cut.h). Of a message that was matched before the cut, the former
 *    home's copy counts; of any other, the new home's.
 * 3. A home that holds much stops reading from the publishers. It asks other servers to hold theirs much earlier,
 *    so that it need not stop a link. */
#pragma once

#include "js/leader/brake.h"
#include "js/stream/stream.h"

/** Zeroed at first. */
struct rb_js_hold {
    struct rb_js_account *account; /* held; NULL: it has not begun, or has ended */
    struct rb_slice stream;        /* borrowed */
    struct rb_list messages;
    uint64_t bytes; /* of those, in the home's budget */
    struct rb_gate gate;
    struct rb_sub_set stand_ins;
    struct rb_list carried; /* the stand-ins as a list, for the other home to read */
};

void rb_js_hold_begin(struct rb_js_hold *hold, struct rb_js_account *account,
                      struct rb_slice stream);
/** The stream's subscriptions give their messages to the hold. */
void rb_js_hold_divert(struct rb_js_hold *hold, struct rb_js_stream *stream);
/** Listens in the stream's place, and ends the stream's subscriptions. False: memory refused, and they go on. */
bool rb_js_hold_stand_in(struct rb_js_hold *hold, struct rb_js_stream *stream);
/** Subscribes for a stream that has arrived as it had where `former` stands in. False: memory refused for some. */
bool rb_js_hold_subscribe(const struct rb_js_hold *former, struct rb_js_stream *stream);
/** Stops listening, lets the publishers go on, and uncounts the messages, which stay. */
void rb_js_hold_end(struct rb_js_hold *hold);
/** Takes the messages of a hold that has ended, by rule 2. */
void rb_js_hold_merge(struct rb_js_hold *hold, struct rb_js_hold *former, uint64_t cut);
/** Gives the stream a slice of the messages. True: that were all, and it takes further ones itself. */
bool rb_js_hold_replay(struct rb_js_hold *hold, struct rb_js_stream *stream);
/** Ends it, and frees its messages. */
void rb_js_hold_deinit(struct rb_js_hold *hold);
