/* senders.h - the number that a stream has stored last for each sender of letters (letters.h). */
#pragma once

#include "js/stream/stream.h"

/** State of the stream; zeroed at first. */
struct rb_js_senders {
    struct rb_map by_id;
    struct rb_js_sender *oldest, *newest; /* by the time of their last letter */
    uint32_t count;
    struct rb_js_passed *passed; /* of mqtt_fence.c, and no part of the state; may be NULL */
};

/** A write that a leader has proposed as a plain message, and the letter that it had to follow. */
struct rb_js_passed {
    uint64_t sender, number, previous;
};
#define RB_JS_PASSED_COUNT 1024u

void rb_js_senders_deinit(struct rb_js_senders *senders, struct rb_budget *budget);
/** 0: the sender is not known. */
uint64_t rb_js_senders_last(const struct rb_js_senders *senders, uint64_t id);
/** The sender becomes the newest. False: memory refused. */
bool rb_js_senders_note(struct rb_js_senders *senders, struct rb_budget *budget, uint64_t id,
                        uint64_t number);
void rb_js_senders_save(const struct rb_js_senders *senders, struct rb_out *out);
RB_MUST_CHECK enum rb_err rb_js_senders_load(struct rb_js_senders *senders,
                                             struct rb_budget *budget, struct rb_reader *reader);
