/* exempt_form.h - the subjects and bodies of acks, pulls and answers to flow control (exempt.h). */
#pragma once

#include "core/account/account.h"

/* Leaf node links carry the subjects of acks also between domains. */
#define RB_MARKER_PREFIX "$JS.ACK._rb_lookalike_."
/* Of the reply subject, the domain and the account's hash together. */
#define RB_EXEMPT_NAMES_BYTES_MAX 160

/** A message as its publisher has sent it. */
struct rb_published {
    struct rb_slice subject, reply;
    struct rb_slice payload; /* headers and body */
    uint32_t header_len;
};

/** For a subject, and for the patterns with which JetStream and its imports listen. */
enum rb_exempt_kind rb_exempt_kind_of(struct rb_slice pattern);

/** True if JetStream listens for acks, pulls or answers to flow control with patterns of that form. */
static inline bool rb_exempt_is_js_pattern(struct rb_slice pattern)
{
    return rb_exempt_kind_of(pattern) != RB_EXEMPT_NONE;
}

/** Returns a hash of the stream and consumer that an ack, pull or answer to flow control names; 0: none. */
uint64_t rb_exempt_consumer_of(struct rb_slice subject);
/** True if the body begins as one of its subject's kind. */
bool rb_exempt_has_form(const struct rb_published *msg);
/**
 * True if the message has only what the protocol needs: no header, no reason, no unknown or repeated field,
 * and numbers where they belong. Its names are within RB_EXEMPT_NAMES_BYTES_MAX.
 */
bool rb_exempt_is_minimal(const struct rb_published *msg);
