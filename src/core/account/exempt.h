/* exempt.h - finds the messages that rate limits do not count: acks, pulls and answers to flow control.
 *
 * Anybody may subscribe to their subjects, and mappings and imports may rename them. So a message is
 * exempt only if it is small, has the body of its kind, and if nobody but JetStream gets it in each account
 * on its way:
 *
 * 1. Each interest that matches has the form of JetStream's own, or is a service import.
 * 2. Interest does not say who has subscribed. So while a shard has a lookalike, which is another
 *    subscription of such a form, it also subscribes to the marker subject of that kind. That interest
 *    reaches all shards and servers ahead of the lookalike's, and no message of the kind is exempt there.
 * 3. A link passes the interest in a marker whatever its permissions are. No route carries a message to one.
 */
#pragma once

#include "core/account/account.h"

#define RB_EXEMPT_BYTES_MAX 512 /* of headers and payload */
/* Leaf node links carry the subjects of acks also between domains. */
#define RB_MARKER_PREFIX "$JS.ACK._rb_lookalike_."

/** Returns the kind of which `sub` is a lookalike; RB_EXEMPT_NONE: it is none. */
enum rb_exempt_kind rb_exempt_lookalike_kind(struct rb_slice subject, const struct rb_sub *sub);
struct rb_slice rb_exempt_marker_subject(enum rb_exempt_kind kind);
/** Invariant 3. `protocol`: of the server at the other end of the link. */
bool rb_exempt_passes_permissions(struct rb_slice subject, uint32_t protocol);
/** `subject` is as the publisher has sent it. Ends the validity of earlier matches. */
bool rb_is_exempt(struct rb_account *account, struct rb_slice subject, struct rb_slice payload,
                  uint32_t header_len);
