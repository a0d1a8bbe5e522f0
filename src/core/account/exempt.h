/* exempt.h - finds the messages that rate limits do not count: acks, pulls and answers to flow control.
 *
 * Anybody may subscribe to their subjects, and mappings and imports may rename them. So a message is
 * exempt only if it is small, and if nobody but JetStream gets it in each account on its way:
 *
 * 1. Each interest that matches has the form of JetStream's own, or is a service import.
 * 2. Interest does not say who has subscribed. So while a shard has a lookalike, which is another
 *    subscription of such a form, it also subscribes to the marker subject of that kind. That interest
 *    reaches all shards and servers ahead of the lookalike's, and no message of the kind is exempt there.
 */
#pragma once

#include "core/account/account.h"

#define RB_EXEMPT_BYTES_MAX 512 /* of headers and payload */

/** Returns the kind of which `sub` is a lookalike; RB_EXEMPT_NONE: it is none. */
enum rb_exempt_kind rb_exempt_lookalike_kind(struct rb_slice subject, const struct rb_sub *sub);
struct rb_slice rb_exempt_marker_subject(enum rb_exempt_kind kind);
/** `subject` is as the publisher has sent it. Ends the validity of earlier matches. */
bool rb_is_exempt(struct rb_account *account, struct rb_slice subject, size_t payload_bytes);
