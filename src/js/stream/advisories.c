/* advisories.c - advisories about streams and consumers: created, changed, deleted, out of
 * disk space. */
#include <stdio.h>

#include "js/stream/stream.h"

#define SUBJECT_MAX (2 * RB_JS_NAME_MAX + 64)

static void advise(struct rb_js_account *account, const char *subject, const char *type,
                   const struct rb_out *members)
{
    if (!members->failed) {
        rb_js_advise(account, rb_slice_text(subject), rb_slice_text(type), rb_out_slice(members));
    }
}

void rb_js_advise_out_of_space(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_out members;
    rb_out_init(&members, js->budget);
    rb_json_set_string(&members, "server", js->settings->server_name);
    rb_json_set_string(&members, "server_id", js->settings->server_id);
    rb_json_set_string(&members, "stream", stream->name);
    if (!members.failed) {
        rb_js_advise_system(js, RB_S("$JS.EVENT.ADVISORY.SERVER.OUT_OF_STORAGE"),
                            RB_S("io.nats.jetstream.advisory.v1.server_out_of_space"),
                            rb_out_slice(&members));
    }
    rb_out_deinit(&members);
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
    advise(stream->account, subject, "io.nats.jetstream.advisory.v1.stream_action", &members);
    rb_out_deinit(&members);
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
    advise(account, subject, "io.nats.jetstream.advisory.v1.consumer_action", &members);
    rb_out_deinit(&members);
}
