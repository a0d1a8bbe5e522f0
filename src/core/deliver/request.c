/* request.c - see request.h. */
#include "core/deliver/request.h"

#include <stdarg.h>
#include <stdio.h>

#include "core/account/account.h"
#include "core/deliver/deliver.h"

static bool take_answer(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    const struct rb_inbox *const inbox = ctx;
    const size_t tag_at = inbox->name_len + (msg->subject.len > inbox->name_len);
    return inbox->take(inbox->ctx,
                       rb_slice_of(msg->subject.ptr + tag_at, msg->subject.len - tag_at), msg);
}

bool rb_inbox_open(struct rb_inbox *inbox, struct rb_account *account, rb_inbox_take *take,
                   void *ctx, const char *format, ...)
{
    if (rb_inbox_is_open(inbox)) {
        return true;
    }
    *inbox = (struct rb_inbox){ .internal = { .take = take_answer, .ctx = inbox },
                                .take = take,
                                .ctx = ctx };
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(inbox->name, sizeof(inbox->name), format, args);
    va_end(args);
    rb_assert(len > 0 && len < RB_INBOX_NAME_MAX);
    if (rb_account_listen(account, rb_slice_text(inbox->name), &inbox->internal) == RB_OK) {
        inbox->account = account;
    }
    const char *const tags = strstr(inbox->name, ".*");
    inbox->name_len = (size_t)(tags != NULL ? tags - inbox->name : len);
    inbox->name[inbox->name_len] = '\0';
    return rb_inbox_is_open(inbox);
}

void rb_inbox_close(struct rb_inbox *inbox)
{
    if (rb_inbox_is_open(inbox)) {
        rb_account_unlisten(inbox->account, &inbox->internal);
        inbox->account = NULL;
    }
}

void rb_inbox_moved(const struct rb_internal_sub *internal, struct rb_account *to)
{
    if (internal->take == take_answer) {
        ((struct rb_inbox *)internal->ctx)->account = to;
    }
}

struct rb_slice rb_inbox_reply(const struct rb_inbox *inbox, struct rb_slice tag,
                               uint8_t out[RB_INBOX_REPLY_MAX])
{
    rb_assert(rb_inbox_is_open(inbox) && tag.len <= RB_INBOX_TAG_MAX);
    uint8_t *at = mempcpy(out, inbox->name, inbox->name_len);
    if (tag.len > 0) {
        *at++ = '.';
        at = mempcpy(at, tag.ptr, tag.len);
    }
    return rb_slice_of(out, (size_t)(at - out));
}

bool rb_inbox_ask(const struct rb_inbox *inbox, struct rb_slice tag, struct rb_msg request)
{
    uint8_t reply[RB_INBOX_REPLY_MAX];
    request.reply = rb_inbox_reply(inbox, tag, reply);
    request.published_ns = inbox->account->core->now_ns;
    return rb_deliver_publish(inbox->account, &request);
}
