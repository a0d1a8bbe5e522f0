/* acks.c - hands acks and replies to flow control to the consumer that their subject names. */
#include "js/consumer/consumer.h"
#include "js/delivery/ack_owner.h"
#include "js/handover/handover_inside.h"
#include "proto/subject.h"

static constexpr uint32_t TOKENS_MAX = 13u;
static constexpr uint32_t TIME_DIGITS = 19;

static uint32_t split(struct rb_slice subject, struct rb_slice out[TOKENS_MAX])
{
    struct rb_tokens tokens = rb_tokens_over(subject);
    uint32_t count = 0;
    while (count < TOKENS_MAX && rb_tokens_next(&tokens, &out[count])) {
        count++;
    }
    return count;
}

/* Finds the consumer named by <stream>.<consumer> at `at`: directly, or behind <domain>.<hash of
 * the account>. */
static struct rb_js_consumer *addressed(struct rb_js_stream *stream, const struct rb_slice *tokens,
                                        uint32_t at)
{
    struct rb_slice domain = stream->account->js->settings->domain;
    const bool is_for_account =
        at != 4 || (rb_slice_equal(tokens[2], domain.len > 0 ? domain : RB_S("_")) &&
                    rb_slice_equal(tokens[3], rb_js_account_hash(stream->account)));
    const bool is_for_stream = is_for_account && rb_slice_equal(tokens[at], stream->name);
    return is_for_stream && stream->phase == RB_JS_STREAM_SERVING
               ? rb_js_consumer_find(stream, tokens[at + 1])
               : nullptr;
}

/* Answers with status 503 that there is no responder, if the requester is on another shard;
 * otherwise the requester's own connection does. Beyond the cluster another stream of this name may
 * have the consumer: the origin of a mirror, for example. */
static bool not_taken(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    struct rb_out fields;
    if (msg->from != nullptr || msg->reply.len == 0 || stream->account->js->core->beyond_cluster ||
        !rb_js_stream_leads(stream)) {
        return false;
    }
    rb_out_init(&fields, stream->account->js->budget);
    rb_out_printf(&fields, "Nats-Subject: %.*s\r\n", RB_S_ARG(msg->subject));
    if (!fields.failed) {
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("503"),
                          rb_out_slice(&fields));
    }
    rb_out_deinit(&fields);
    return false;
}

/* $JS.ACK.<stream>.<consumer>.<delivered>.<sseq>.<cseq>.<ts>.<pending>, or with <domain>.<hash>
 * before the stream: 9 tokens, or 11 and more. */
bool rb_js_route_ack(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_stream *stream = ctx;
    struct rb_slice tokens[TOKENS_MAX];
    uint32_t count = split(msg->subject, tokens), at = count >= 11 ? 4 : 2;
    uint64_t delivered, stream_seq, consumer_seq, time_ns;
    rb_js_stream_works(stream, 0, msg->from);
    struct rb_js_consumer *consumer =
        count == 9 || count >= 11 ? addressed(stream, tokens, at) : nullptr;
    if (consumer == nullptr || !rb_js_consumer_hears_acks(consumer)) {
        return not_taken(stream, msg);
    }
    if (!rb_slice_decimal(tokens[at + 2], 18, &delivered) ||
        !rb_slice_decimal(tokens[at + 3], 18, &stream_seq) ||
        !rb_slice_decimal(tokens[at + 4], 18, &consumer_seq)) {
        return true; /* the ack was for this consumer, which ignores it */
    }
    if (rb_slice_decimal(tokens[at + 5], TIME_DIGITS, &time_ns) &&
        !rb_js_ack_is_own(consumer, msg, stream_seq, time_ns)) {
        return true; /* only the consumer that it is meant for confirms it */
    }
    struct rb_slice body = rb_msg_body(msg);
    if (!rb_js_kept_acks_add(consumer, msg, body.len == 0 || rb_slice_equal(body, RB_S("+ACK")))) {
        rb_js_consumer_ack(consumer, stream_seq, consumer_seq, delivered, msg->reply, body);
    }
    return true;
}

/* $JS.FC.<stream>.<consumer>.<token>, or with <domain>.<hash> before the stream. */
bool rb_js_route_flow(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_stream *stream = ctx;
    struct rb_slice tokens[TOKENS_MAX];
    uint32_t count = split(msg->subject, tokens), at = count >= 7 ? 4 : 2;
    struct rb_js_consumer *consumer = count < 5 ? nullptr : addressed(stream, tokens, at);
    if (consumer == nullptr || !consumer->config->flow_control) {
        return not_taken(stream, msg);
    }
    if (!rb_slice_equal(tokens[count - 1], RB_S(RB_JS_HANDOVER_TOKEN)) ||
        !rb_js_kept_acks_add(consumer, msg, true)) {
        rb_js_consumer_flow(consumer, tokens[count - 1], msg->header_len, msg->payload);
    }
    return true;
}
