/* frame.h - frames between homes of different servers, as bytes (docs/internals/cluster.md).
 *
 *   checksum (8) | length of the body (4) | version (1) | kind (1) | home that it is for (2) | body
 *
 * Numbers are little-endian. The checksum covers everything behind it, and the frame's place on its
 * link: a frame that is missing, repeated or moved is noticed like a flipped bit.
 */
#pragma once

#include <stdint.h>

#include "ringbus/buf.h"
#include "ringbus/slice.h"

#define RB_FRAME_HEAD_BYTES 16
/** The field stays where it is in all versions. */
#define RB_FRAME_VERSION 1

/** LOGIN has the JSON of a CONNECT (RB_FEATURE_REPEATED_LOGIN). */
enum rb_frame_kind { RB_FRAME_DATA = 1, RB_FRAME_PING, RB_FRAME_PONG, RB_FRAME_LOGIN };

struct rb_frame {
    enum rb_frame_kind kind;
    uint32_t home;
    struct rb_slice body;
};

/** Fills the head of the frame whose body of `len` bytes lies behind it already. `place`: the
 * number of frames sent before it on this link. */
void rb_frame_seal(uint8_t *frame, uint32_t len, enum rb_frame_kind kind, uint32_t home,
                   uint64_t place);

enum rb_frame_read {
    RB_FRAME_READ_ONE,    /* its body is borrowed until the next call, or the end of the input */
    RB_FRAME_READ_MORE,   /* all input was taken; come back with more */
    RB_FRAME_READ_BROKEN, /* reader->wrong says why; the link must end */
    RB_FRAME_READ_MEMORY, /* refused; likewise */
};

/** Reads the frames of one link. */
struct rb_frame_reader {
    const char *wrong;
    /* private */
    struct rb_bufpool *pool;
    struct rb_buf *hold; /* a frame that arrived in pieces */
    bool given;          /* it was returned by the last call */
    uint64_t place;
};

void rb_frame_reader_init(struct rb_frame_reader *reader, struct rb_bufpool *pool);
/** Gives back the memory held: at most one frame. */
void rb_frame_reader_deinit(struct rb_frame_reader *reader);
/** Takes bytes off the front of *input, up to and including one frame. */
enum rb_frame_read rb_frame_read(struct rb_frame_reader *reader, struct rb_slice *input,
                                 struct rb_frame *ret_frame);
