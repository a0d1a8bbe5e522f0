/* puback.c - what a publisher is told: the PubAck, or why its message is not stored. */
#include <stdio.h>
#include <string.h>

#include "js/leader/leader_inside.h"
#include "js/stream/growth.h"

#define ACK_BYTES_MAX 4096u

static void answer_error(struct rb_js_stream *stream, struct rb_slice reply, struct rb_slice header,
                         const struct rb_js_error *error)
{
    if (stream->lead.contested) {
        return;
    }
    struct rb_out out;
    rb_out_init(&out, stream->account->js->budget);
    rb_out_put(&out, header);

    rb_json_object(&out);
    rb_json_key(&out, "error");
    rb_js_error_write(&out, error);
    rb_json_set_string(&out, "stream", stream->name);
    rb_json_set_uint(&out, "seq", 0);
    rb_json_object_end(&out);
    if (!out.failed) {
        (void)rb_js_send(stream->account, reply, rb_slice_of(NULL, 0), rb_slice_of(NULL, 0),
                         (uint32_t)header.len, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}

/* Answers for a counter, whose total may have any length. */
static void answer_total(struct rb_js_stream *stream, struct rb_slice reply,
                         const struct rb_js_outcome *outcome)
{
    struct rb_out out;
    rb_out_init(&out, stream->account->js->budget);
    rb_out_put(&out, stream->ack_head);
    rb_out_printf(&out, "%llu,\"val\":\"", (unsigned long long)outcome->seq);
    rb_out_put(&out, outcome->total);
    rb_out_put(&out, RB_S("\"}"));
    if (!out.failed) {
        rb_js_send_body(stream->account, reply, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}

void rb_js_puback_send(struct rb_js_stream *stream, struct rb_slice reply, uint64_t seq,
                       bool duplicate, struct rb_slice batch, uint64_t count)
{
    uint8_t bytes[ACK_BYTES_MAX];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_slice(&writer, stream->ack_head);
    rb_write_decimal(&writer, seq);
    if (duplicate) {
        rb_write_slice(&writer, RB_S(",\"duplicate\": true"));
    }
    if (batch.ptr != NULL) {
        uint8_t quoted[4 * 64];
        size_t len = rb_format_quoted(quoted, sizeof(quoted), batch);
        rb_write_slice(&writer, RB_S(",\"batch\":\""));
        rb_write_slice(&writer, rb_slice_of(quoted, len));
        rb_write_slice(&writer, RB_S("\",\"count\":"));
        rb_write_decimal(&writer, count);
    }
    rb_write_u8(&writer, '}');
    rb_js_send_body(stream->account, reply, rb_slice_of(bytes, rb_writer_len(&writer)));
}

void rb_js_stream_answer(struct rb_js_stream *stream, struct rb_slice reply,
                         const struct rb_js_outcome *outcome, struct rb_slice batch, uint64_t count)
{
    if (reply.len == 0 || stream->config->no_ack) {
        return;
    }
    if (outcome->error.code != 0) {
        answer_error(stream, reply, RB_S(""), &outcome->error);
        return;
    }
    rb_counter_add(&stream->account->js->stats.acks, 1);
    if (outcome->total.len > 0 && batch.len == 0) {
        answer_total(stream, reply, outcome);
        return;
    }
    rb_js_puback_send(stream, reply, outcome->seq, outcome->duplicate && batch.len == 0,
                      batch.len > 0 ? batch : rb_slice_of(NULL, 0), count);
}

void rb_js_stream_refuse(struct rb_js_stream *stream, struct rb_slice reply, enum rb_err err)
{
    rb_counter_add(&stream->account->js->stats.refused, 1);
    /* Other replicas report their own disks. */
    if (err != RB_ERR_SPACE || stream->group.replica == NULL ||
        rb_js_stream_may_store(stream, false) == err) {
        (void)rb_js_growth_report(stream, RB_GROWTH_MESSAGES, err);
    }
    if (reply.len == 0 || stream->config->no_ack || err == RB_ERR_IO || err == RB_ERR_CANCELED ||
        err == RB_ERR_CORRUPT || err == RB_ERR_TIMEOUT) {
        /* the log failed, or another replica leads and did not say: whether the message is stored
         * is unknown, so there is no answer */
        return;
    }
    if (err == RB_ERR_LEADER) {
        if (stream->account->js->api.had_message_alone(stream)) {
            rb_js_stream_reject(stream, reply, RB_JS_E_UNAVAILABLE, NULL);
        }
        return;
    }
    struct rb_js_error error;
    rb_js_stream_store_error(stream, &error, err);
    answer_error(stream, reply,
                 err == RB_ERR_FULL ? RB_S("NATS/1.0 429 Too Many Requests\r\n\r\n") : RB_S(""),
                 &error);
}

void rb_js_stream_reject(struct rb_js_stream *stream, struct rb_slice reply, uint16_t code,
                         const char *detail)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    rb_js_error_set(&outcome.error, code, detail);
    rb_js_stream_answer(stream, reply, &outcome, RB_S(""), 0);
}

/* {"stream":"S","domain":"D","seq": */
bool rb_js_puback_prepare(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    uint8_t head[4 * RB_JS_NAME_MAX + 600];
    size_t cap = sizeof(head), at = 0;
    at += (size_t)snprintf((char *)head, cap, "{\"stream\":\"");
    at += rb_format_quoted(head + at, 4 * RB_JS_NAME_MAX, stream->name);
    at += (size_t)snprintf((char *)head + at, cap - at, "\"");
    if (js->settings->domain.len > 0) {
        at += (size_t)snprintf((char *)head + at, cap - at, ",\"domain\":\"");
        at += rb_format_quoted(head + at, 500, js->settings->domain);
        at += (size_t)snprintf((char *)head + at, cap - at, "\"");
    }
    at += (size_t)snprintf((char *)head + at, cap - at, ",\"seq\":");
    return rb_slice_set(stream->budget, &stream->ack_head, rb_slice_of(head, at));
}
