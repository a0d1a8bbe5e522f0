/* source_listen.c - subscriptions of a mirror or source to its origin's answers and messages. */
#include <stdio.h>

#include "js/source/source_inside.h"

static void random_token(struct rb_js *js, char out[RB_JS_SOURCE_TOKEN_BYTES])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    for (int i = 0; i < RB_JS_SOURCE_TOKEN_BYTES - 1; i++) {
        out[i] = digits[rb_env_below(js->env, 62)];
    }
    out[RB_JS_SOURCE_TOKEN_BYTES - 1] = '\0';
}

/* Subject to which the consumer sends: one of its own, or the configured one of a pre-configured
 * consumer. */
static struct rb_slice deliver_subject(const struct rb_js_source *source)
{
    const struct rb_js_source_consumer *consumer = source->config->consumer;
    return consumer != NULL ? consumer->deliver_subject : rb_slice_text(source->deliver);
}

void rb_js_source_unlisten(struct rb_js_source *source)
{
    struct rb_account *account = source->stream->account->account;
    if (source->hears_messages) {
        rb_account_unlisten(account, &source->messages.internal);
        source->hears_messages = false;
    }
    for (uint32_t form = 0; form < RB_JS_FORM_COUNT; form++) {
        rb_inbox_close(&source->answers[form]);
    }
    source->token[0] = '\0';
}

bool rb_js_source_listen_messages(struct rb_js_source *source)
{
    rb_js_source_unlisten(source);
    source->messages.internal =
        (struct rb_internal_sub){ .take = rb_js_source_take,
                                  .ctx = source,
                                  .set = &source->stream->subs,
                                  .imports = source->config->external != NULL };
    source->hears_messages = rb_js_listen(source->stream->account, deliver_subject(source),
                                          &source->messages.internal) == RB_OK;
    return source->hears_messages;
}

struct rb_slice rb_js_source_reply(const struct rb_js_source *source, uint32_t form,
                                   char out[RB_JS_SOURCE_REPLY_BYTES])
{
    (void)snprintf(out, RB_JS_SOURCE_REPLY_BYTES, "%s.%s%u",
                   (form & RB_JS_FORM_INBOX) != 0 ? "_INBOX.JS" : "$JSC.R", source->token, form);
    return rb_slice_text(out);
}

bool rb_js_source_listen(struct rb_js_source *source, uint32_t form)
{
    struct rb_js *js = rb_js_source_js(source);
    const struct rb_js_external *external = source->config->external;

    struct rb_slice prefix =
        external != NULL && external->deliver.len > 0 ? external->deliver : RB_S("$JS");
    char token[RB_JS_SOURCE_TOKEN_BYTES], reply[RB_JS_SOURCE_REPLY_BYTES];
    random_token(js, token);
    (void)snprintf(source->deliver, sizeof(source->deliver), "%.*s.%c.%s", RB_S_ARG(prefix),
                   source->role == RB_JS_MIRROR ? 'M' : 'S', token);
    if (source->token[0] == '\0') {
        random_token(js, source->token);
    }
    (void)rb_js_source_reply(source, form, reply);
    return rb_js_inbox_open(&source->answers[form], source->stream->account, &source->stream->subs,
                            rb_js_source_take_answer, source, reply);
}
