/* republish.c - republishes a stored message, with its place in the stream in the headers. */
#include "base/time_text.h"
#include "js/leader/leader_inside.h"
#include "js/state/publish.h"
#include "proto/reserved.h"
#include "proto/subject.h"

static void put_header(struct rb_out *out, const char *name, struct rb_slice value)
{
    rb_out_put(out, rb_slice_text(name));
    rb_out_put(out, RB_S(": "));
    rb_out_put(out, value);
    rb_out_put(out, RB_S("\r\n"));
}

static void put_number(struct rb_out *out, const char *name, uint64_t value)
{
    uint8_t digits[20];
    put_header(out, name, rb_slice_of(digits, rb_format_decimal(digits, value)));
}

static void put_time(struct rb_out *out, const char *name, uint64_t time_ns)
{
    char text[RB_TIME_TEXT_MAX];
    put_header(out, name, rb_slice_text(rb_time_text((int64_t)time_ns, 0, text)));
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
    if (message->header_len > 2) { /* without the empty line at its end */
        rb_out_put(&out, rb_slice_of(message->payload.ptr, message->header_len - 2));
    } else {
        rb_out_put(&out, RB_S("NATS/1.0\r\n"));
    }
    put_header(&out, "Nats-Stream", stream->name);
    put_header(&out, "Nats-Subject", message->subject);
    put_number(&out, "Nats-Sequence", message->seq);
    put_time(&out, "Nats-Time-Stamp", message->time_ns);
    put_number(&out, "Nats-Last-Sequence", last_seq);
    size_t body = message->payload.len - message->header_len;
    if (config->headers_only) {
        put_number(&out, "Nats-Msg-Size", body);
    }
    rb_out_put(&out, RB_S("\r\n"));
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
