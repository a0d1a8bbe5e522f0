/* request.h - requests that the server itself sends in an account, and the inbox for their answers.
 *
 * A reply subject is the name of the inbox, and after it the tag by which the owner finds its request.
 * An answer may come inside the call that sends the request. The owner keeps the time, since owners
 * differ in whether and when they ask again.
 */
#pragma once

#include "core/account/sub.h"
#include "core/msg.h"

#define RB_INBOX_NAME_MAX 96
#define RB_INBOX_TAG_MAX 160
#define RB_INBOX_REPLY_MAX (RB_INBOX_NAME_MAX + RB_INBOX_TAG_MAX)

/** True: the answer counts as delivered. */
typedef bool rb_inbox_take(void *ctx, struct rb_slice tag, const struct rb_msg *answer);

/** A zeroed one is closed. */
struct rb_inbox {
    struct rb_internal_sub internal;
    struct rb_account *account; /* NULL: closed */
    rb_inbox_take *take;
    void *ctx;
    size_t name_len;
    char name[RB_INBOX_NAME_MAX];
};

/**
 * Subscribes to the answers, unless the inbox is open. `format` gives its name, and then ".*" for each
 * token of a tag. False: memory refused.
 */
__attribute__((format(printf, 5, 6))) bool rb_inbox_open(struct rb_inbox *inbox,
                                                         struct rb_account *account,
                                                         rb_inbox_take *take, void *ctx,
                                                         const char *format, ...);
/** Harmless when it is closed. */
void rb_inbox_close(struct rb_inbox *inbox);
/** Call for a subscription that moves to another account: if it is an inbox's, that follows. */
void rb_inbox_moved(const struct rb_internal_sub *internal, struct rb_account *to);

static inline bool rb_inbox_is_open(const struct rb_inbox *inbox)
{
    return inbox->account != NULL;
}

/** The reply subject for `tag`, which is empty if the inbox has no tags. */
struct rb_slice rb_inbox_reply(const struct rb_inbox *inbox, struct rb_slice tag,
                               uint8_t out[RB_INBOX_REPLY_MAX]);
/** Publishes `request` with that reply subject. False: nobody listens. */
bool rb_inbox_ask(const struct rb_inbox *inbox, struct rb_slice tag, struct rb_msg request);
