/* exempt.h - finds the messages that rate limits do not count: acks, pulls and answers to flow control.
 *
 * A message is exempt by the subject that mappings and service imports give it, by its size, and by the beginning of its
 * body. Who else subscribes to it does not matter: rates bound mistakes and greed, and permissions bound malice.
 */
#pragma once

#include "core/account/account.h"

#define RB_EXEMPT_BYTES_MAX 512 /* of headers and payload */

/** A message as its publisher has sent it. */
struct rb_published {
    struct rb_slice subject;
    struct rb_slice payload; /* headers and body */
    uint32_t header_len;
};

/** True if the message is exempt with the subject that it has. */
bool rb_exempt_has_form(const struct rb_published *msg);
/** True if it is exempt behind the account's mappings and service imports. Ends the validity of earlier matches. */
bool rb_is_exempt(struct rb_account *account, struct rb_published msg);
