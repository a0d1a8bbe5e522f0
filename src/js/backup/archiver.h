/* archiver.h - makes the archive of a stream piece by piece: state, consumers, messages, in an S2 stream.
 *
 *   COLLECTS the consumers -> writes the state, then COPIES them -> READS the messages
 *
 * 1. An archive has the messages that existed at init(), but for damaged and erased ones.
 * 2. Consumers are saved a little later, without what they know of newer messages. So a stream whose acks
 *    remove messages leaves out removed ones: after a restore nobody would acknowledge them.
 * 3. When the pin breaks, removed messages are gaps as well. If newer ones may have replaced them, as in a
 *    bucket, the archive fails.
 * 4. The state has the number of consumers that follow it, since nats-server reads exactly so many.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "js/stream/stream.h"
#include "ringbus/msgpin.h"

/** Runs of damaged messages that are named, as far as the text has room; further ones are counted. */
#define RB_JS_LEFT_OUT_MAX 128u
#define RB_JS_LEFT_OUT_TEXT_MAX 900u

struct rb_js_left_out {
    uint64_t count;
    uint32_t run_count;
    struct {
        uint64_t first, last;
    } runs[RB_JS_LEFT_OUT_MAX];
};

enum rb_js_archiver_phase { RB_JS_ARCHIVER_COLLECTS, RB_JS_ARCHIVER_COPIES, RB_JS_ARCHIVER_READS };

struct rb_js_archiver {
    struct rb_js_stream *stream;
    struct rb_out framed; /* the result; the caller removes what it has taken */
    struct rb_js_left_out left_out;
    enum rb_js_archiver_phase phase;
    struct rb_msgstore_state state; /* at init() */
    struct rb_msgpin *pin;
    uint64_t seq;            /* messages below it are done */
    struct rb_out raw;       /* entries that are not framed yet */
    struct rb_out consumers; /* their entries */
    size_t copied_bytes;     /* of those */
    uint32_t consumer_count;
    bool no_consumers;
    uint8_t consumer[RB_JS_NAME_MAX]; /* name of the last consumer written */
    size_t consumer_len;
};

enum rb_js_archived {
    RB_JS_ARCHIVED_ALL,
    RB_JS_ARCHIVED_SOME,
    RB_JS_ARCHIVED_WAITS, /* for a message: LOADED follows */
    RB_JS_ARCHIVED_NO_MEMORY,
    RB_JS_ARCHIVED_LOST,   /* the store has lost its index */
    RB_JS_ARCHIVED_OUTRUN, /* rule 3 */
};

/** `stream` has a store, and outlives all calls but deinit(). */
void rb_js_archiver_init(struct rb_js_archiver *archiver, struct rb_js_stream *stream,
                         bool no_consumers);
void rb_js_archiver_deinit(struct rb_js_archiver *archiver);
/** Adds to `framed` until that has `bytes`, or less if that takes long. Do not call it after ALL. */
enum rb_js_archived rb_js_archiver_make(struct rb_js_archiver *archiver, size_t bytes,
                                        struct rb_msgstore_wait *wait);

/* The parts of an archive, in their order, for a caller without a stream. Its archiver is zeroed, but for `state` and
 * `consumer_count`, and its consumers go to `raw`. */
void rb_js_archiver_put_state(struct rb_js_archiver *archiver, uint64_t time_ns);
void rb_js_archiver_put_consumer(struct rb_out *out, struct rb_slice name, struct rb_slice json,
                                 uint64_t created_ns);
void rb_js_archiver_put_message(struct rb_js_archiver *archiver, const struct rb_message *message);
void rb_js_archiver_put_end(struct rb_js_archiver *archiver);

void rb_js_left_out_add(struct rb_js_left_out *left_out, uint64_t seq);
/** Writes "2 damaged messages: 7, 9", a long run as "20-90", and returns `out`. */
const char *rb_js_left_out_text(const struct rb_js_left_out *left_out,
                                char out[RB_JS_LEFT_OUT_TEXT_MAX]);
