/* source_listen.c - subscriptions of a mirror or source to its origin's answers and messages. */
#include <stdio.h>

#include "js/source/source_inside.h"

static void random_token(struct rb_js *js, char out[9])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    for (int i = 0; i < 8; i++) {
        out[i] = digits[rb_env_below(js->env, 62)];
    }
    out[8] = '\0';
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
    if (source->hears_answers) {
        rb_account_unlisten(account, &source->answers);
        source->hears_answers = false;
    }
}

bool rb_js_source_listen_messages(struct rb_js_source *source)
{
    source->messages.internal = (struct rb_internal_sub){
        .take = rb_js_source_take, .ctx = source, .imports = source->config->external != NULL
    };
    source->hears_messages =
        rb_account_listen(source->stream->account->account, deliver_subject(source),
                          &source->messages.internal) == RB_OK;
    return source->hears_messages;
}

bool rb_js_source_listen(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    const struct rb_js_external *external = source->config->external;
    struct rb_slice prefix =
        external != NULL && external->deliver.len > 0 ? external->deliver : RB_S("$JS");
    char token[9];
    random_token(js, token);
    (void)snprintf(source->deliver, sizeof(source->deliver), "%.*s.%c.%s", RB_S_ARG(prefix),
                   source->role == RB_JS_MIRROR ? 'M' : 'S', token);
    (void)snprintf(source->answer, sizeof(source->answer), "_INBOX.JS.%s", token);
    source->answers = (struct rb_internal_sub){ .take = rb_js_source_take_answer, .ctx = source };
    source->hears_answers =
        rb_account_listen(source->stream->account->account, rb_slice_text(source->answer),
                          &source->answers) == RB_OK;
    /* A pre-configured consumer sends as soon as a client listens, which must not happen before it
     * was reset. */
    return source->hears_answers &&
           (source->config->consumer != NULL || rb_js_source_listen_messages(source));
}
