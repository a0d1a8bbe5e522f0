/* advisories.c - advisories about streams and consumers: created, changed, deleted, out of
 * disk space. */
#include <stdio.h>

#include "js/stream/stream.h"

#define SUBJECT_MAX (2 * RB_JS_NAME_MAX + 64)

void rb_js_send_advisory(struct rb_js *js, struct rb_js_account *account, const char *subject,
                         const char *type, struct rb_out *members)
{
    char text[96];
    (void)snprintf(text, sizeof(text), "io.nats.jetstream.advisory.v1.%s", type);
    if (!members->failed && account == NULL) {
        rb_js_advise_system(js, rb_slice_text(subject), rb_slice_text(text), rb_out_slice(members));
    } else if (!members->failed) {
        rb_js_advise(account, rb_slice_text(subject), rb_slice_text(text), rb_out_slice(members));
    }
    rb_out_deinit(members);
}

void rb_js_advise_out_of_space(struct rb_js *js, struct rb_slice stream)
{
    struct rb_out members;
    rb_out_init(&members, js->budget);
    rb_json_set_string(&members, "server", js->settings->server_name);
    rb_json_set_string(&members, "server_id", js->settings->server_id);
    rb_json_set_string(&members, "stream", stream);
    rb_js_send_advisory(js, NULL, "$JS.EVENT.ADVISORY.SERVER.OUT_OF_STORAGE", "server_out_of_space",
                        &members);
}

static const char *past(const char *action)
{
    return action[0] == 'c' ? "CREATED" : action[0] == 'd' ? "DELETED" : "UPDATED";
}

void rb_js_advise_stream(struct rb_js_stream *stream, const char *action)
{
    char subject[SUBJECT_MAX];
    struct rb_out members;
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.STREAM.%s.%.*s", past(action),
                   RB_S_ARG(stream->name));
    rb_out_init(&members, stream->account->js->budget);
    rb_json_set_string(&members, "stream", stream->name);
    rb_json_set_text(&members, "action", action);
    rb_js_send_advisory(stream->account->js, stream->account, subject, "stream_action", &members);
}

void rb_js_advise_consumer(const struct rb_js_stream *stream, struct rb_slice name,
                           const char *action)
{
    char subject[SUBJECT_MAX];
    struct rb_out members;
    struct rb_js_account *account = stream->account;
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.CONSUMER.%s.%.*s.%.*s",
                   past(action), RB_S_ARG(stream->name), RB_S_ARG(name));
    rb_out_init(&members, account->js->budget);
    rb_json_set_string(&members, "stream", stream->name);
    rb_json_set_string(&members, "consumer", name);
    rb_json_set_text(&members, "action", action);
    rb_js_send_advisory(account->js, account, subject, "consumer_action", &members);
}
