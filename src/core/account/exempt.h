/* exempt.h - finds the messages that rate limits do not count: acks, pulls and answers to flow control.
 *
 * Anybody may subscribe to their subjects, and mappings and imports may rename them. So a message is
 * exempt only if it is small, and if nobody but JetStream gets it in each account on its way:
 *
 * 1. Each interest that matches has the form of JetStream's own, or is a service import.
 * 2. The interest table does not say who has subscribed. So the account's record counts this server's
 *    other subscriptions of such a form, and while there is one, no message of that kind is exempt.
 */
#pragma once

#include "core/account/account.h"

#define RB_EXEMPT_BYTES_MAX 512 /* of headers and payload */

/** Invariant 2: call for each subscription that enters or leaves the account's sublist. */
void rb_exempt_count_sub(const struct rb_account *account, struct rb_slice subject,
                         const struct rb_sub *sub, bool added);
/** `subject` is as the publisher has sent it. Ends the validity of earlier matches. */
bool rb_is_exempt(struct rb_account *account, struct rb_slice subject, size_t payload_bytes);
