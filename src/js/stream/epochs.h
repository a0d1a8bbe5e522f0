/* epochs.h - tells up to which sequence a copy and its origin have the same history.
 *
 * A server that starts from an old copy of its store gives used sequences to other messages, and its clock may be wrong.
 * So each leader of a stream logs a random id before its first message. That id and the stream's last sequence begin an
 * epoch. A mirror or source keeps its origin's epochs with its position, and compares them with those of each answer.
 *
 *   origin, restored:   | a: 1..100 | b: 101..180 | d: 181..        Both have b, and it ends first at 180: messages up
 *   the copy's list:    | a: 1..100 | b: 101..250 | c: 251..        to 180 are repeats, and later ones are new.
 *
 * 1. A mirror has no epochs of its own: it may store its origin's messages a second time, and they are the same.
 * 2. An origin's current epoch proves nothing. A machine that resumes from an image of its memory does not end it.
 */
#pragma once

#include "js/stream/stream.h"

#define RB_JS_EPOCH_BYTES 12u /* id, and the last sequence before the epoch */
#define RB_JS_EPOCHS_MAX 15u  /* with an identity they fit the name of a command */
#define RB_JS_EPOCHS_BYTES (RB_JS_EPOCHS_MAX * RB_JS_EPOCH_BYTES)
#define RB_JS_EPOCHS_TEXT_BYTES (2 * RB_JS_EPOCHS_BYTES + 1)
#define RB_JS_EPOCHS_HEADER "Ringbus-Stream-Epochs" /* of the answer that names a consumer */
#define RB_JS_EPOCH_HEADER "Ringbus-Stream-Epoch"   /* of the first heartbeat of a leader */

/** The latest epochs of a stream, the oldest first. */
struct rb_js_epochs {
    uint8_t len, bytes[RB_JS_EPOCHS_BYTES];
};

/** What two lists of epochs say about the origin's messages. */
struct rb_js_fork {
    uint64_t shared_seq;  /* those up to here are of the copy's history */
    uint64_t foreign_seq; /* those from here on are not; 0: not known */
};

/** No epochs if `bytes` is malformed. */
struct rb_js_epochs rb_js_epochs_of(struct rb_slice bytes);
/** Writes hexadecimal digits, which rb_js_epochs_parse() reads. Malformed text has no epochs. */
struct rb_slice rb_js_epochs_print(const struct rb_js_epochs *epochs,
                                   char out[RB_JS_EPOCHS_TEXT_BYTES]);
struct rb_js_epochs rb_js_epochs_parse(struct rb_slice text);
/** Does nothing if `id` is the newest already. The oldest epoch makes room. */
void rb_js_epochs_add(struct rb_js_epochs *epochs, uint32_t id, uint64_t after_seq);
/** 0: there is none. */
uint32_t rb_js_epochs_newest(const struct rb_js_epochs *epochs);
struct rb_js_fork rb_js_epochs_compare(const struct rb_js_epochs *copy,
                                       const struct rb_js_epochs *origin);
