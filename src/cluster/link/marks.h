/* marks.h - carries across a link what a server knows of a message, and the NATS protocol cannot say.
 *
 *   MARK n    the next messages have these RB_MARKED_FLAGS in the lowest byte, and these passes in the next; at first 0.
 *             With RB_MARK_VOUCHES, the names of their publishers are true (core/deliver/publisher.h)
 *
 * Only peers with RB_FEATURE_MARKS send or get the line. Another peer's message counts as an answer where its form shows
 * that: no client may send JetStream's reply subjects, and none sends a request with a status.
 */
#pragma once

#include "core/conn/conn.h"
#include "core/msg.h"
#include "proto/protocol.h"

/** Their numbers are on the wire. */
#define RB_MARKED_FLAGS (RB_MSG_ANSWER | RB_MSG_OF_LEAF | RB_MSG_QUEUES_ONLY)
constexpr uint32_t RB_MARK_VOUCHES = 1 << 16;

/** Of a link: the last MARK in each direction. Begins zeroed. */
struct rb_marks {
    uint32_t sent, received;
};

/** The slow parts of the two functions below. */
void rb_marks_write(struct rb_marks *marks, struct rb_conn *conn, uint32_t mark);
void rb_marks_infer(struct rb_msg *msg);

/** Call before a message is written to a link whose peer has `protocol`. */
static inline void rb_marks_announce(struct rb_marks *marks, struct rb_conn *conn,
                                     uint32_t protocol, const struct rb_account *account,
                                     const struct rb_msg *msg)
{
    const uint32_t mark = (msg->flags & RB_MARKED_FLAGS) | (uint32_t)msg->passes << 8 |
                          (account->names_publishers ? RB_MARK_VOUCHES : 0);
    if (mark != marks->sent && rb_protocol_has(protocol, RB_FEATURE_MARKS)) {
        rb_marks_write(marks, conn, mark);
    }
}

static inline bool rb_marks_vouch(const struct rb_marks *marks, uint32_t protocol)
{
    return (marks->received & RB_MARK_VOUCHES) != 0 && rb_protocol_has(protocol, RB_FEATURE_MARKS);
}

/** Call for a message that was read from such a link. */
static inline void rb_marks_apply(const struct rb_marks *marks, uint32_t protocol,
                                  struct rb_msg *msg)
{
    if (rb_protocol_has(protocol, RB_FEATURE_MARKS)) {
        msg->flags = marks->received & RB_MARKED_FLAGS;
        msg->passes = (uint8_t)(marks->received >> 8);
        return;
    }
    msg->passes = RB_PASSES_UNKNOWN;
    if (msg->header_len > 0 || msg->reply.len > 0) {
        rb_marks_infer(msg);
    }
}
