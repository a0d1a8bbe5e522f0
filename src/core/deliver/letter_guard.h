/* letter_guard.h - who may name a stream for a consumer's dead letters (docs/jetstream.md).
 *
 * 1. That takes the right to publish on the subject of the letters: STREAM.DEAD_LETTER.<stream>,
 *    behind the request's own prefix.
 * 2. The server that carries out a request does not know its sender's rights. So each connection and
 *    import that lacks the right marks the request with a header. A forged mark gains nothing.
 * 3. JetStream refuses a marked request only if it names a new stream. So a mark in doubt does no
 *    harm, and consumers keep the streams that they have.
 */
#pragma once

#include <string.h>

#include "core/account/account.h"

#define RB_LETTER_SUBJECT_MAX 512

/** Tells most subjects from those of the requests in question, which all have an R. */
static inline bool rb_letter_guard_applies(struct rb_slice subject)
{
    return subject.len > 15 && memchr(subject.ptr, 'R', subject.len) != NULL;
}

/**
 * Returns the subject of invariant 1, perhaps in `out`; it has a wildcard if the stream is not known.
 * Empty: `msg` names no stream for dead letters. `unmapped` is its subject before a mapping, if the
 * sender's rights refer to that one, or else empty.
 */
struct rb_slice rb_letter_guard_subject(struct rb_slice unmapped, const struct rb_msg *msg,
                                        char out[RB_LETTER_SUBJECT_MAX]);
/** Marks `msg`, and gives its new block. NULL: it cannot be marked, and must be dropped. */
[[nodiscard]] struct rb_buf *rb_letter_guard_mark(struct rb_core *core, struct rb_msg *msg);
bool rb_letter_guard_is_marked(struct rb_slice headers);
/**
 * Publishes a client's message, marked if `msg->from` lacks the right or is NULL, as for a will.
 * True: somebody got it.
 */
bool rb_letter_guard_publish(struct rb_account *account, struct rb_msg *msg);
