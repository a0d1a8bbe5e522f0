/* replies.h - reply subjects that a gateway has mapped: "_GR_.<cluster>.<server>.<reply>".
 *
 * Interest in a fresh inbox may not have crossed the gateway when the answer is ready, so the
 * requestor's server says in the reply subject where it is. Subscribers see the plain subject, and
 * for two seconds every shard sends what is published there to the mapped one.
 */
#pragma once

#include "core/account/account.h"

#define RB_REPLY_PREFIX_LEN 19 /* "_GR_." and two hashes of 6 characters, each with a dot */

static inline bool rb_reply_is_mapped(struct rb_slice subject)
{
    return subject.len > RB_REPLY_PREFIX_LEN && rb_slice_starts(subject, RB_S("_GR_."));
}

/** Returns the subject without the prefix, if it has one. */
static inline struct rb_slice rb_reply_plain(struct rb_slice subject)
{
    size_t skip = rb_reply_is_mapped(subject) ? RB_REPLY_PREFIX_LEN : 0;
    return rb_slice_of(subject.ptr + skip, subject.len - skip);
}

void rb_replies_init(struct rb_core *core);
void rb_replies_deinit(struct rb_core *core);
/** Without memory the answer relies on interest. */
void rb_replies_add(const struct rb_account *account, struct rb_slice mapped);
/** Returns the mapped subject, valid until the next call; empty: there is none. */
struct rb_slice rb_replies_find(const struct rb_account *account, struct rb_slice plain);
