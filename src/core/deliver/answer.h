/* answer.h - keeps servers from carrying out a message that nobody meant as a request.
 *
 * A client chooses the subject of an answer, status or delivery, but a server sends it with its own rights. Imports,
 * mappings and links may then turn that subject into one of JetStream's API or of the system.
 *
 * 1. The maker of a message decides whether it has RB_MSG_ANSWER. All that a server publishes has the flag, unless it is
 *    a request of its own. So has a client's answer that passes a service import, or that only allow_responses permits.
 * 2. The flag stays through mail, imports and mappings, and crosses links (cluster/link/marks.h).
 * 3. On a subject of requests, such a message reaches no function of the server, and no link.
 */
#pragma once

#include "core/account/replies.h"
#include "core/msg.h"
#include "proto/reserved.h"

/**
 * Returns the flags of a reply to `to`, whose sender need not have the right to publish there. A reply to a delivery is
 * an ack, which JetStream is to carry out. Behind a service import, the requestor's own reply subject decides.
 */
static inline uint8_t rb_answer_flags(struct rb_slice to)
{
    const struct rb_slice plain = rb_reply_plain(to);
    return rb_reserved_ack(plain) || rb_slice_starts(plain, RB_S("_R_.")) ? 0 : RB_MSG_ANSWER;
}

/** Invariant 3: true for an answer that a server would take for a request. */
static inline bool rb_answer_is_misdirected(const struct rb_msg *msg)
{
    if ((msg->flags & RB_MSG_ANSWER) == 0) {
        return false;
    }
    const struct rb_slice subject = rb_reply_plain(msg->subject);
    return subject.len > 0 && subject.ptr[0] == '$' && rb_reserved_request(subject);
}
