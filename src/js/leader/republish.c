/* republish.c - republishes a stored message, with its place in the stream in the headers. */
#include "js/leader/leader_inside.h"
#include "js/state/publish.h"
#include "proto/reserved.h"
#include "proto/subject.h"

/* Without format strings: they would cost a direct get as much as finding the message. */
void rb_js_put_stored_headers(struct rb_out *out, const struct rb_js_stream *stream,
                              const struct rb_message *message)
{
    /* A stored block ends with an empty line: fields go before it. */
    if (message->header_len > 2) {
        rb_out_put(out, rb_slice_of(message->payload.ptr, message->header_len - 2));
    } else {
        rb_out_put(out, RB_S("NATS/1.0\r\n"));
    }
    rb_out_put(out, RB_S("Nats-Stream: "));
    rb_out_put(out, stream->name);
    rb_out_put(out, RB_S("\r\nNats-Subject: "));
    rb_out_put(out, message->subject);
    rb_out_put(out, RB_S("\r\nNats-Sequence: "));
    rb_out_decimal(out, message->seq);
    rb_out_put(out, RB_S("\r\nNats-Time-Stamp: "));
    rb_out_time(out, (int64_t)message->time_ns);
}

static void warn_suppressed(const struct rb_js_stream *stream, struct rb_slice to)
{
    struct rb_js *js = stream->account->js;
    uint64_t skipped;
    if (rb_log_limit_pass(&js->leaders->republish_limit, js->now_ns, &skipped)) {
        rb_log_wrn(js->text_log,
                   RB_JS_STREAM_TEXT " does not republish to \"%.*s\", which is not a valid "
                                     "subject or is reserved (%llu more like it)",
                   RB_JS_STREAM_ARGS(stream), RB_S_ARG(to), (unsigned long long)skipped);
    }
}

void rb_js_republish(struct rb_js_stream *stream, const struct rb_message *message,
                     uint64_t last_seq)
{
    struct rb_js *js = stream->account->js;
    const struct rb_js_republish *config = stream->config->republish;
    uint8_t subject[RB_MSGSTORE_SUBJECT_MAX];
    size_t len = rb_transform_apply(stream->republish, message->subject, rb_env_random(js->env),
                                    subject, sizeof(subject));
    struct rb_slice to = rb_slice_of(subject, len);
    if (len == 0) {
        return;
    }
    if (!rb_subject_valid_literal(to) || rb_reserved_target(to)) {
        warn_suppressed(stream, to);
        return;
    }
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_js_put_stored_headers(&out, stream, message);
    rb_out_put(&out, RB_S("\r\nNats-Last-Sequence: "));
    rb_out_decimal(&out, last_seq);
    size_t body = message->payload.len - message->header_len;
    if (config->headers_only) {
        rb_out_put(&out, RB_S("\r\nNats-Msg-Size: "));
        rb_out_decimal(&out, body);
    }
    rb_out_put(&out, RB_S("\r\n\r\n"));
    uint32_t header_len = (uint32_t)out.len;
    if (!config->headers_only) {
        rb_out_put(&out, rb_slice_of(message->payload.ptr + message->header_len, body));
    }
    if (!out.failed) {
        (void)rb_js_send(stream->account, to, rb_slice_of(NULL, 0), rb_slice_of(NULL, 0),
                         header_len, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}
