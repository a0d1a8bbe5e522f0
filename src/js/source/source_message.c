/* source_message.c - turns messages of an origin into commands, and answers flow control when those
 * are applied. */
#include <stdio.h>
#include <string.h>

#include "js/leader/leader.h"
#include "js/source/source_inside.h"
#include "js/state/publish.h"
#include "proto/header.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define TOKENS_MAX 13u
#define STALLED_MAX 3u      /* heartbeats that ask for the same confirmation */
#define REFUSED_FAILURES 3u /* so 4 s between tries of a message that the stream refuses */
#define DELAY_DECAY 16u /* each heartbeat takes this part off the delay that the source expects */
#define SOURCE_HEADER RB_S("Nats-Stream-Source: ")

static void confirm(struct rb_js_source *source)
{
    if (source->confirm_to[0] == '\0' || source->applied < source->confirm_at) {
        return;
    }
    char block[160] = "";
    int len = 0;
    if (source->confirm_fields[0] != '\0') {
        len = snprintf(block, sizeof(block), "NATS/1.0\r\n%s\r\n", source->confirm_fields);
    }
    struct rb_slice to = rb_slice_text(source->confirm_to);
    (void)rb_account_ack(source->stream->account->account, to, (uint32_t)len,
                         rb_slice_of(block, (size_t)len));
    source->confirm_to[0] = '\0';
}

/* Answers a flow control request when all messages received before it are applied. */
static void confirm_later(struct rb_js_source *source, struct rb_slice to)
{
    if (to.len == 0 || to.len >= sizeof(source->confirm_to)) {
        return;
    }
    (void)snprintf(source->confirm_to, sizeof(source->confirm_to), "%.*s", RB_S_ARG(to));
    source->confirm_fields[0] = '\0';
    source->confirmed_seq = source->consumer_seq;
    /* a consumer of a work queue reads this as an acknowledgement */
    if (source->last_seq > 0 && source->history.held.count == 0) {
        (void)snprintf(source->confirm_fields, sizeof(source->confirm_fields),
                       "Nats-Last-Consumer: %llu\r\nNats-Last-Stream: %llu\r\n",
                       (unsigned long long)source->consumer_seq,
                       (unsigned long long)source->last_seq);
    }
    source->confirm_at = source->proposed;
    confirm(source);
}

static void goes_on(struct rb_js_source *source)
{
    source->failures = 0;
    if (source->blocked) {
        source->blocked = false;
        source->error.code = 0;
    }
}

/* The message stays at the origin, and the source asks for it again. */
static void not_stored(struct rb_js_source *source, const struct rb_js_error *why)
{
    source->failures = source->failures < REFUSED_FAILURES ? source->failures : REFUSED_FAILURES;
    rb_js_source_fail(source, "the stream refuses the next message: %.200s", why->text);
}

static void not_proposed(struct rb_js_source *source, enum rb_err err)
{
    struct rb_js_error why;
    if (err == RB_ERR_FULL || err == RB_ERR_LEADER || err == RB_ERR_CANCELED) {
        rb_js_source_failed(source); /* it will soon go on, here or on another server */
        return;
    }
    rb_js_stream_store_error(source->stream, &why, err);
    not_stored(source, &why);
}

static void applied(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    struct rb_js_replier *replier = RB_CONTAINER(waiter, struct rb_js_replier, waiter);
    struct rb_js_source *source = replier->ctx;
    const struct rb_js_outcome *outcome = given;
    const bool stored = err == RB_OK && !outcome->resend;
    source->applied++;
    source->lag += !stored;
    if (source->state == RB_JS_SOURCE_ENDED) {
        if (source->applied == source->proposed) {
            rb_js_source_free(source);
        }
    } else if (source->state == RB_JS_SOURCE_STOPPING) {
        if (source->applied == source->proposed) {
            rb_js_source_arm(source, source->try_ns);
        }
    } else if (stored) {
        goes_on(source);
        confirm(source);
        rb_js_source_note_lag(source);
    } else if (err == RB_OK) {
        not_stored(source, &outcome->error);
    } else {
        not_proposed(source, err);
    }
}

static size_t map_subject(const struct rb_js_source *source, struct rb_slice subject, uint8_t *out)
{
    struct rb_js_stream *stream = source->stream;
    struct rb_env *env = rb_js_source_js(source)->env;
    uint8_t first[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice mapped = subject;
    for (uint32_t i = 0; i < source->config->subject_transforms.count; i++) {
        size_t len = source->transforms[i] == NULL
                         ? 0
                         : rb_transform_apply(source->transforms[i], subject, rb_env_random(env),
                                              first, sizeof(first));
        if (len > 0) {
            mapped = rb_slice_of(first, len);
            break;
        }
    }
    size_t len = 0;
    if (stream->transform != NULL) {
        len = rb_transform_apply(stream->transform, mapped, rb_env_random(env), out,
                                 RB_MSGSTORE_SUBJECT_MAX);
    }
    if (len == 0 && mapped.len <= RB_MSGSTORE_SUBJECT_MAX) {
        memcpy(out, mapped.ptr, mapped.len);
        len = mapped.len;
    }
    return len;
}

static bool is_left_out(struct rb_slice line)
{
    return rb_slice_starts(line, RB_S("Nats-Expected-")) ||
           rb_slice_starts(line, RB_S("Nats-Batch-")) ||
           rb_slice_starts(line, RB_S("Nats-Request-Info:")); /* an import or a server adds it */
}

/* Copies the header lines that are kept, without the empty one at the end; nothing if there are
 * none. */
static void put_lines(struct rb_writer *out, const struct rb_js_source *source,
                      struct rb_slice block)
{
    const uint8_t *at = block.ptr, *end = block.ptr + block.len;
    bool any = false;
    for (uint32_t n = 0; at < end; n++) {
        const uint8_t *next = memmem(at, (size_t)(end - at), "\r\n", 2);
        next = next == NULL ? end : next + 2;
        struct rb_slice line = rb_slice_of(at, (size_t)(next - at));
        at = next;
        if (n == 0 || line.len <= 2 || is_left_out(line) ||
            (source->role == RB_JS_SOURCE && rb_slice_starts(line, RB_S("Nats-Stream-Source:")))) {
            continue;
        }
        if (!any) {
            rb_write_slice(out, RB_S("NATS/1.0\r\n"));
            any = true;
        }
        rb_write_slice(out, line);
    }
    if (source->role == RB_JS_SOURCE && !any) {
        rb_write_slice(out, RB_S("NATS/1.0\r\n"));
    }
}

static void put_origin(struct rb_writer *out, const struct rb_js_source *source,
                       const struct rb_js_arrival *arrival)
{
    rb_write_slice(out, SOURCE_HEADER);
    rb_write_slice(out, source->key.origin);
    rb_write_u8(out, ' ');
    rb_write_decimal(out, arrival->seq);
    rb_write_u8(out, ' ');
    rb_write_slice(out, source->key.filter);
    rb_write_u8(out, ' ');
    rb_write_slice(out, source->key.destination);
    rb_write_u8(out, ' ');
    rb_write_slice(out, arrival->subject);
    if (source->identity[0] != '\0') {
        rb_write_u8(out, ' ');
        rb_write_slice(out, rb_slice_text(source->identity));
    }
    rb_write_slice(out, RB_S("\r\n"));
}

/* False: the source has stopped. */
static bool propose(struct rb_js_source *source, const struct rb_js_arrival *arrival)
{
    struct rb_js_stream *stream = source->stream;
    struct rb_js_pools *pools = &rb_js_source_js(source)->pools;
    uint8_t subject[RB_MSGSTORE_SUBJECT_MAX];
    size_t cap = arrival->header.len + arrival->body.len + arrival->subject.len +
                 source->key.origin.len + source->key.filter.len + source->key.destination.len +
                 256;
    size_t subject_len = map_subject(source, arrival->subject, subject);
    uint8_t *bytes = subject_len == 0 ? NULL : rb_js_pools_take(pools, cap);
    if (bytes == NULL) {
        not_proposed(source, subject_len == 0 ? RB_ERR_LIMIT : RB_ERR_MEMORY);
        return false;
    }
    struct rb_writer out = rb_writer_over(bytes, cap);
    put_lines(&out, source, arrival->header);
    if (source->role == RB_JS_SOURCE) {
        put_origin(&out, source, arrival);
    }
    if (rb_writer_len(&out) > 0) {
        rb_write_slice(&out, RB_S("\r\n"));
    }
    struct rb_command_publish command = { .flags = RB_PUBLISH_SOURCED,
                                          .expected_seq = source->expected,
                                          .subject = rb_slice_of(subject, subject_len),
                                          .header_len = (uint32_t)rb_writer_len(&out) };
    rb_write_slice(&out, arrival->body);
    command.payload = rb_slice_of(bytes, rb_writer_len(&out));
    rb_js_stream_stamp(stream, &command);
    if (source->role == RB_JS_MIRROR) {
        command.flags |= RB_PUBLISH_KEEP_SEQ;
        command.seq = arrival->seq;
        command.time_ns = arrival->time_ns;
    }
    const struct rb_command_origin origin = {
        .identity = rb_slice_text(source->identity),
        .position_ns = source->history.time_ns,
        .message_ns = arrival->time_ns,
        .has_epochs = source->owes_epochs,
        .epochs = rb_slice_of(source->epochs.bytes, source->epochs.len),
    };
    uint8_t name[UINT8_MAX];
    _Static_assert(sizeof(source->identity) + sizeof(source->epochs.bytes) <= sizeof(name),
                   "it fits");
    rb_publish_set_origin(&command, &origin, name);
    source->owes_epochs = false;
    const bool waits = stream->config->storage == RB_JS_FILE &&
                       rb_msgstore_home_pressure(rb_js_source_js(source)->store_home);
    enum rb_err err = rb_js_stream_admit_own(stream);
    err = err != RB_OK ? err
          : waits      ? RB_ERR_FULL
                       : rb_js_group_propose_reply(&stream->group, RB_COMMAND_OF(&command), applied,
                                                   source, rb_slice_of(NULL, 0));
    rb_js_pools_give(pools, bytes, cap);
    if (err != RB_OK) {
        not_proposed(source, err);
    }
    return err == RB_OK;
}

/* Checks the subject, because any client that may publish to the deliver subject could choose where
 * a confirmation goes. */
static bool is_flow_control(struct rb_slice subject)
{
    return rb_slice_starts(subject, RB_S("$JS.FC."));
}

static void flows(struct rb_js_source *source)
{
    source->stalled_count = 0;
    if (source->error.code == RB_JS_E_SOURCE_STALLED) {
        source->error.code = 0;
    }
}

/* Handles a heartbeat of a consumer that waits for a confirmation: repeats one that was sent. If
 * that does not help either, stream info says so. */
static void take_stalled(struct rb_js_source *source, struct rb_slice waits_for)
{
    uint64_t hash = rb_slice_hash(waits_for);
    if (source->confirm_to[0] != '\0') {
        return; /* follows when all earlier messages are applied */
    }
    source->stalled_count = source->stalled_on == hash ? source->stalled_count + 1 : 1;
    source->stalled_on = hash;
    if (source->stalled_count == STALLED_MAX) {
        rb_js_error_set(&source->error, RB_JS_E_SOURCE_STALLED, NULL);
        rb_log_wrn(rb_js_source_js(source)->text_log,
                   RB_JS_STREAM_TEXT
                   ": \"%.*s\" sends nothing, because confirmations do not reach it",
                   RB_JS_STREAM_ARGS(source->stream), RB_S_ARG(source->config->name));
    }
    confirm_later(source, waits_for);
}

static void take_request(struct rb_js_source *source, struct rb_slice reply)
{
    /* Without a message since the last request, the consumer waits for a confirmation. */
    if (is_flow_control(reply) &&
        (source->consumer_seq != source->confirmed_seq || rb_js_history_settle(source))) {
        confirm_later(source, reply);
    }
}

static void take_heartbeat(struct rb_js_source *source, struct rb_slice block)
{
    struct rb_slice last = rb_header_get(block, RB_S("Nats-Last-Consumer"));
    struct rb_slice stalled = rb_header_get(block, RB_S("Nats-Consumer-Stalled"));
    uint64_t consumer_seq, epoch;
    if (rb_slice_decimal(rb_header_get(block, RB_S(RB_JS_EPOCH_HEADER)), 10, &epoch) &&
        epoch != rb_js_epochs_newest(&source->epochs)) {
        rb_js_source_again(source, 0); /* the origin has another leader, or has started */
        return;
    }
    if (rb_slice_decimal(last, 19, &consumer_seq) && consumer_seq != source->consumer_seq) {
        rb_js_source_failed(source); /* a message was missed */
        return;
    }
    /* A consumer that wants confirmations may only be slow; it asks when it has to wait. */
    if (!source->confirms && !rb_js_history_settle(source)) {
        return;
    }
    source->delay_ns -= source->delay_ns / DELAY_DECAY;
    if (source->applied == source->proposed) {
        goes_on(source);
    }
    if (is_flow_control(stalled)) {
        take_stalled(source, stalled);
    } else {
        flows(source);
    }
}

/* Reads the reply subject: $JS.ACK.<stream>.<consumer>.<delivered>.<seq>.<consumer
 * seq>.<time>.<pending>, or with domain and account before the stream. */
static bool read_reply(struct rb_slice reply, struct rb_js_arrival *ret_arrival)
{
    struct rb_slice words[TOKENS_MAX];
    struct rb_tokens tokens = rb_tokens_over(reply);
    uint32_t count = 0;
    while (count < TOKENS_MAX && rb_tokens_next(&tokens, &words[count])) {
        count++;
    }
    uint32_t at = count >= 11 ? 7 : 5;
    return (count == 9 || count >= 11) && rb_slice_equal(words[1], RB_S("ACK")) &&
           rb_slice_decimal(words[at], 19, &ret_arrival->seq) &&
           rb_slice_decimal(words[at + 1], 19, &ret_arrival->consumer_seq) &&
           rb_slice_decimal(words[at + 2], 19, &ret_arrival->time_ns) &&
           rb_slice_decimal(words[at + 3], 19, &ret_arrival->pending);
}

static void take_message(struct rb_js_source *source, const struct rb_msg *msg)
{
    struct rb_js_arrival arrival = {
        .subject = msg->shown.len > 0 ? msg->shown : msg->subject,
        .header = rb_slice_of(msg->payload.ptr, msg->header_len),
        .body = rb_msg_body(msg),
    };
    if (!read_reply(msg->reply, &arrival)) {
        return; /* not from a consumer */
    }
    if (arrival.consumer_seq == source->consumer_seq && arrival.seq == source->last_seq &&
        arrival.time_ns == source->last_ns) {
        return; /* imports that overlap each bring a copy */
    }
    if (arrival.consumer_seq != source->consumer_seq + 1) {
        rb_js_source_failed(source);
        return;
    }
    const enum rb_js_verdict verdict = rb_js_history_judge(source, &arrival);
    const bool refused = verdict == RB_JS_VERDICT_NEW && !propose(source, &arrival);
    source->lag = arrival.pending + (verdict == RB_JS_VERDICT_STOP || refused);
    if (refused) {
        return;
    }
    flows(source);
    source->consumer_seq = arrival.consumer_seq;
    source->last_seq = arrival.seq;
    source->last_ns = arrival.time_ns;
    if (verdict == RB_JS_VERDICT_NEW) {
        source->proposed++;
        rb_js_history_advance(source, arrival.seq, arrival.time_ns);
    }
}

bool rb_js_source_take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_source *source = ctx;
    const struct rb_slice block = rb_slice_of(msg->payload.ptr, msg->header_len);
    if (source->stream->phase == RB_JS_STREAM_DELETING || source->state != RB_JS_SOURCE_PULLING) {
        return true;
    }
    rb_js_check_source(source);
    rb_js_source_waited(source, source->sign_ns);
    source->heard_ns = source->sign_ns = rb_js_source_js(source)->now_ns;
    source->heard = true;
    const uint32_t status = block.len > 0 ? rb_header_status(block) : 0;
    if (status == 0) {
        take_message(source, msg);
    } else if (status != 100) {
        rb_js_source_failed(source); /* the consumer is gone */
    } else if (msg->reply.len > 0) {
        take_request(source, msg->reply);
    } else {
        take_heartbeat(source, block);
    }
    rb_js_check_source(source);
    return true;
}
