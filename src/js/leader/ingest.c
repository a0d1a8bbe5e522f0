/* ingest.c - turns the messages on a stream's subjects into commands.
 *
 * Only messages that cannot be proposed are refused here. Conditions that depend on more than the
 * stream's commands (room in server and account) are evaluated here and become flags of the
 * command, so that a replay gives the same result.
 */
#include <string.h>

#include "core/deliver/repeats.h"
#include "core/deliver/trace.h"
#include "js/doc/msg_headers.h"
#include "js/leader/leader_inside.h"
#include "js/leader/mqtt_fence.h"
#include "js/state/publish.h"
#include "js/stream/tiers.h"
#include "proto/reserved.h"

static void published(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct rb_js_replier *replier = RB_CONTAINER(waiter, struct rb_js_replier, waiter);
    struct rb_js_stream *stream = replier->ctx;
    if (stream->traits.objects && stream->leader != NULL) {
        rb_js_uploads_applied(stream->leader, err == RB_OK ? outcome : NULL);
        rb_js_puts_applied(stream->leader, err != RB_OK);
    }
    if (err != RB_OK) {
        rb_js_stream_refuse(stream, replier->reply, err);
        return;
    }
    rb_js_stream_answer(stream, replier->reply, outcome, rb_slice_of(NULL, 0), 0);
}

enum rb_err rb_js_ingest_propose(struct rb_js_stream *stream, struct rb_command_publish *command,
                                 struct rb_slice reply)
{
    rb_assert_slow(stream->leader != nullptr);
    rb_assert_slow(command->subject.len <= RB_MSGSTORE_SUBJECT_MAX);
    if (rb_js_staging_pays(stream, command->payload.len, stream->group.pending_bytes)) {
        stream->wants_staging = true;
        rb_js_stream_step_later(stream);
    }
    rb_js_stream_stamp(stream, command);
    if (!stream->traits.objects && (reply.len == 0 || stream->config->no_ack)) {
        return rb_js_group_propose(&stream->group, RB_COMMAND_OF(command), NULL);
    }
    const enum rb_err err =
        rb_js_group_propose_reply(&stream->group, RB_COMMAND_OF(command), published, stream, reply);
    if (err == RB_OK && stream->traits.objects) {
        rb_js_puts_proposed(stream->leader, command);
    }
    return err;
}

/* False: the publisher was told why not, and its batch goes on without the message. */
static bool fits_batch(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       struct rb_slice reply)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    if (stream->config->sealed) {
        rb_js_error_set(&outcome.error, RB_JS_E_SEALED, NULL);
    } else if (rb_js_check_size(stream, command->payload.len, &outcome) &&
               !stream->config->allow_atomic) {
        rb_js_error_set(&outcome.error, RB_JS_E_ATOMIC_DISABLED, NULL);
    }
    if (outcome.error.code != 0) {
        rb_js_stream_answer(stream, reply, &outcome, rb_slice_of(NULL, 0), 0);
    }
    return outcome.error.code == 0;
}

/* Proposes a message, or adds it to its batch. `headers` NULL: it has none. */
static void admit(struct rb_js_stream *stream, struct rb_slice subject, const struct rb_msg *msg,
                  struct rb_slice payload, uint32_t header_len, const struct rb_js_headers *headers)
{
    const struct rb_slice reply = msg->reply;
    struct rb_command_publish command = { .subject = subject,
                                          .payload = payload,
                                          .header_len = header_len };
    if (!rb_js_has_limits(stream->account, stream->config->num_replicas)) {
        rb_js_stream_reject(stream, reply, RB_JS_E_NO_LIMITS, NULL); /* a new JWT lacks its tier */
        return;
    }
    if (headers != NULL && rb_js_headers_has(headers, RB_JS_H_EXPECTED_STREAM) &&
        rb_slice_equal(headers->value[RB_JS_H_EXPECTED_STREAM], RB_OVERTAKEN_STREAM)) {
        rb_js_stream_reject(stream, reply, RB_JS_E_STORE,
                            "repeated publish is out of order: later messages have overtaken it");
        return;
    }
    bool fast = rb_is_batch_reply(reply);
    bool atomic = !fast && headers != NULL && rb_js_headers_has(headers, RB_JS_H_BATCH_ID);
    if (atomic && !fits_batch(stream, &command, reply)) {
        return;
    }
    command.shrinks =
        headers != NULL && !fast && !atomic && rb_js_publish_shrinks(stream, &command, headers);
    enum rb_err err = rb_js_stream_may_store(stream, command.shrinks);
    if (err == RB_ERR_BUSY && !fast && !atomic && (reply.len == 0 || stream->config->no_ack)) {
        err = RB_OK; /* its publisher gets no answer, and would not send it again */
    }
    if (err == RB_OK && fast) {
        rb_js_fast_add(stream, &command, reply, headers);
    } else if (err == RB_OK && atomic) {
        rb_js_batch_add(stream, &command, reply, headers);
    } else if (err == RB_OK && (headers == NULL || !stream->traits.mqtt ||
                                !rb_js_mqtt_propose(stream, &command, reply, &err))) {
        err = stream->traits.objects ? rb_js_uploads_propose(stream->leader, &command, msg)
                                     : rb_js_ingest_propose(stream, &command, reply);
    }
    if (err != RB_OK) {
        rb_js_stream_refuse(stream, reply, err);
    }
}

/* Removes the headers that are not stored. */
static void admit_headers(struct rb_js_stream *stream, struct rb_slice subject,
                          const struct rb_msg *msg)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_headers headers;
    struct rb_slice block = rb_slice_of(msg->payload.ptr, msg->header_len), payload = msg->payload;
    uint32_t header_len = msg->header_len;
    rb_js_headers_scan(block, &headers);
    uint8_t *copy = NULL;
    bool odd = block.len > 8 && block.ptr[8] != '\r';
    if (odd || rb_js_headers_has(&headers, RB_JS_H_REQUEST_INFO)) {
        copy = rb_js_pools_take(&js->pools, payload.len);
        if (copy == NULL) {
            rb_js_stream_refuse(stream, msg->reply, RB_ERR_MEMORY);
            return;
        }
        size_t len = 0, body_len = payload.len - block.len;
        if (rb_js_headers_clean(block, &headers, copy, &len)) {
            memcpy(copy + len, payload.ptr + block.len, body_len);
            payload = rb_slice_of(copy, len + body_len);
            header_len = (uint32_t)len;
            rb_js_headers_scan(rb_slice_of(copy, len), &headers);
        }
    }
    admit(stream, subject, msg, payload, header_len, &headers);
    if (copy != NULL) {
        rb_js_pools_give(&js->pools, copy, msg->payload.len);
    }
}

static void put_error(struct rb_out *out, const struct rb_js_headers *headers,
                      const struct rb_js_outcome *outcome)
{
    const struct rb_js_error *error = &outcome->error;
    if (outcome->duplicate) {
        rb_out_put(out, RB_S("msgid is duplicate"));
    } else if (error->code == RB_JS_E_MSG_SIZE) {
        rb_out_put(out, RB_S("maximum payload exceeded"));
    } else if (error->code == RB_JS_E_WRONG_LAST_SEQ) { /* "wrong last sequence: 4" */
        bool of_subject = rb_js_headers_has(headers, RB_JS_H_EXPECTED_SUBJECT_SEQ);
        struct rb_slice wanted =
            headers->value[of_subject ? RB_JS_H_EXPECTED_SUBJECT_SEQ : RB_JS_H_EXPECTED_LAST_SEQ];
        const char *actual = strrchr(error->text, ' ');
        rb_out_printf(out, "last sequence%s mismatch: %.*s vs%s", of_subject ? " by subject" : "",
                      RB_S_ARG(wanted), actual == NULL ? "" : actual);
    } else if (error->code == RB_JS_E_ROLLUP) {
        rb_out_put(out, rb_slice_text(error->text));
    } else if (error->code != 0) {
        rb_out_printf(out, "%s (%u)", error->text, error->code);
    }
}

/* Adds the result that the checks have now to the message's trace. True: the message is to be
 * stored. */
static bool try_traced(struct rb_js_stream *stream, struct rb_slice subject,
                       const struct rb_msg *msg)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    struct rb_js_trial trial = { 0 };
    struct rb_js_headers headers;
    struct rb_command_publish command = { .subject = subject,
                                          .payload = msg->payload,
                                          .header_len = msg->header_len };
    rb_js_headers_scan(rb_slice_of(msg->payload.ptr, msg->header_len), &headers);
    enum rb_err err = rb_js_stream_may_store(stream, false);
    if (err == RB_OK) {
        rb_js_stream_stamp(stream, &command);
        rb_js_publish_try(stream, &command, &outcome, &trial);
    } else {
        rb_js_stream_store_error(stream, &outcome.error, err);
    }
    struct rb_out error;
    rb_out_init(&error, stream->account->js->budget);
    put_error(&error, &headers, &outcome);
    rb_trace_stream(msg->trace, stream->name, trial.stored ? subject : rb_slice_of(NULL, 0),
                    trial.nobody, rb_out_slice(&error));
    rb_out_deinit(&error);
    if (rb_trace_only(msg->trace)) {
        if (outcome.error.code != 0 || outcome.duplicate) {
            rb_js_stream_answer(stream, msg->reply, &outcome, rb_slice_of(NULL, 0), 0);
        }
        return false;
    }
    return true;
}

/* Removes the trace headers, so that a stored message is not traced again when it is delivered. */
static void admit_traced(struct rb_js_stream *stream, struct rb_slice subject,
                         const struct rb_msg *msg)
{
    struct rb_msg plain;
    struct rb_buf *buf =
        rb_trace_redirect(stream->account->js->core, msg, RB_TRACE_DISABLED, &plain);
    if (buf == NULL) {
        rb_js_stream_refuse(stream, msg->reply, RB_ERR_MEMORY);
        return;
    }
    plain.trace = msg->trace;
    if (try_traced(stream, subject, &plain)) {
        admit_headers(stream, subject, &plain);
    }
    rb_buf_release(buf);
}

struct rb_slice rb_js_stream_map(struct rb_js_stream *stream, struct rb_slice subject,
                                 uint8_t out[RB_MSGSTORE_SUBJECT_MAX])
{
    if (stream->transform == NULL) {
        return subject;
    }
    size_t len =
        rb_transform_apply(stream->transform, subject, rb_env_random(stream->account->js->env), out,
                           RB_MSGSTORE_SUBJECT_MAX);
    return len > 0 ? rb_slice_of(out, len) : subject;
}

bool rb_js_ingest(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    struct rb_slice subject = msg->subject;
    uint8_t mapped[RB_MSGSTORE_SUBJECT_MAX];
    rb_assert_slow(stream->leader != nullptr);
    rb_assert_slow(msg->header_len <= msg->payload.len);
    if (subject.len > RB_MSGSTORE_SUBJECT_MAX || !stream->account->enabled ||
        stream->phase == RB_JS_STREAM_OFFLINE) {
        return false;
    }
    if (rb_js_brake_refuses(stream, msg)) {
        /* Where files are copied on write, a full disk stops the log's accepted writes, too. */
        const bool no_space = rb_js_stream_may_store(stream, false) == RB_ERR_SPACE;
        rb_js_stream_refuse(stream, msg->reply, no_space ? RB_ERR_SPACE : RB_ERR_FULL);
        return true;
    }
    subject = rb_js_stream_map(stream, subject, mapped);
    if (msg->trace != NULL) {
        admit_traced(stream, subject, msg);
    } else if (msg->header_len > 0) {
        admit_headers(stream, subject, msg);
    } else {
        admit(stream, subject, msg, msg->payload, 0, NULL);
    }
    rb_js_brake_publisher(stream, msg);
    return true;
}
