/* frame.h - the bytes that homes of different servers exchange for their groups. What comes from
 * another server is input: reading it never trusts a length or a type. */
#pragma once

#include "core/replication.h"
#include "raft/raft.h"

#define RB_JS_FRAME_HEAD_BYTES 112u
#define RB_JS_FRAME_PAYLOAD_MAX (RB_REPLICATION_FRAME_MAX - RB_JS_FRAME_HEAD_BYTES)
#define RB_JS_MESSAGE_BYTES 80u       /* without entries */
#define RB_JS_MESSAGE_ENTRY_BYTES 16u /* and its body */
#define RB_JS_MESSAGE_ENTRIES_MAX 1024u

/**
 * What each frame says of its sender's home, and its messages.
 *
 * How home A learns that it runs on an old backup, or is a clone:
 *
 *   A, log 7                                               B
 *   session 1     -- log 7, session 1, durable 90 ------>  notes (7, 1, 90), also on its disk
 *   its disk is restored to position 40
 *   session 2     -- log 7, session 2, found 40 -------->  40 < 90: keeps its note
 *   90 > 40       <-- known_log 7, known_session 1, known 90 --
 *   notes that on its disk, draws new incarnations
 *                 -- anew, session 2, durable 45 ------->  notes (7, 2, 45)
 *
 * A home that lost its disk has another `log`, so nobody's note applies to it.
 */
struct rb_js_frame {
    uint64_t cluster;
    uint64_t session;        /* random: another one after each start */
    uint64_t log;            /* the number that the sender drew when its log was made */
    uint64_t found, durable; /* how far that log went when it was opened, and goes */
    uint64_t known_log, known_session, known; /* the sender's note of the receiver's log */
    uint64_t wall_ns;                         /* the sender's own clock, to 1/256 s; 0: not told */
    bool unchecked;                           /* only the link has a checksum of the payload */
    bool anew;                                /* the sender knows that its log went back */
    /** A message that is longer than a frame comes in pieces, one after the other: `payload` is
     * `piece_at` bytes behind its beginning. `piece_total` 0: whole messages. */
    uint32_t piece_at, piece_total;
    struct rb_slice payload;
};

static inline uint64_t rb_js_frame_mark(uint64_t group, uint64_t term)
{
    uint64_t value = group * UINT64_C(0x9E3779B97F4A7C15) + term;
    value = (value ^ value >> 32) * UINT64_C(0xD6E8FEB86659FD93);
    return value ^ value >> 32;
}

/** The bytes before `frame->payload`. */
void rb_js_frame_write(const struct rb_js_frame *frame, uint8_t out[RB_JS_FRAME_HEAD_BYTES]);
/** RB_ERR_STALE: of a release before 0.4.0; RB_ERR_UNSUPPORTED: another version; RB_ERR_CORRUPT. The payload points into `bytes`. */
[[nodiscard]] enum rb_err rb_js_frame_read(struct rb_slice bytes, struct rb_js_frame *ret_frame);

/** A message with space for its entries, reused for all. */
struct rb_js_message {
    uint64_t group;
    struct rb_raft_message raft; /* `entries` are those below; the nodes are the caller's to set */
    struct rb_raft_entry entries[RB_JS_MESSAGE_ENTRIES_MAX];
    uint8_t types[RB_JS_MESSAGE_ENTRIES_MAX]; /* of the log's records */
};

/** Writes a message without its entries; `out` has space for RB_JS_MESSAGE_BYTES. */
void rb_js_message_write(struct rb_writer *out, uint64_t group,
                         const struct rb_raft_message *message);
/** One entry of the message before it; `out` has space. */
void rb_js_message_write_entry(struct rb_writer *out, uint64_t term, uint8_t type,
                               struct rb_slice body);
/** The next message; bodies are borrowed. RB_ERR_CORRUPT: malformed, or an unknown command. */
[[nodiscard]] enum rb_err rb_js_message_read(struct rb_reader *reader,
                                             struct rb_js_message *ret_message);
