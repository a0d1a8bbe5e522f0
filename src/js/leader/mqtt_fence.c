/* mqtt_fence.c - see mqtt_fence.h.
 *
 * 1. The answer to a write that was not above its sender's last number names that number. Only the session can tell
 *    whether it is its own, so that the write is a repeated one, or another owner's.
 * 2. An interest stream refuses a write that no consumer wants, so such a message is proposed as a plain one. The
 *    leader remembers it, and lets the next write follow the one before it. If it has forgotten, the session
 *    repeats that write.
 * 3. A write of an unknown sender may be a late one of a sender that the stream has forgotten, unless its number or stamp
 *    is above all of theirs. The answer names that bound, and only the session's owner can rise above it.
 * 4. The leader decides about kept and forgotten senders: in place of a write that
 *    is not to be stored it proposes an empty one. So few commands wait that none of their senders is forgotten
 *    before the write is applied.
 */
#include "js/leader/mqtt_fence.h"

#include "js/consumer/consumer.h"
#include "js/leader/leader_inside.h"
#include "js/leader/letters.h"
#include "js/state/publish.h"

/* Invariants 1 and 3. The sequence is at least that of the sender's last message. */
static void answer_not_above(struct rb_js_stream *stream, struct rb_slice reply, uint64_t seq)
{
    const struct rb_js_senders *senders = &stream->state->senders;
    const struct rb_mqtt_order order = rb_mqtt_read_order(reply);
    const uint64_t last = rb_js_senders_last(senders, order.sender);
    const bool known = last >= order.number;
    uint8_t digits[RB_MQTT_DIGITS];
    struct rb_out out = { .budget = stream->account->js->budget };
    rb_mqtt_put_digits(digits, known ? last : senders->forgotten);
    rb_out_put(&out, stream->ack_head);
    rb_out_printf(&out, "%llu,\"%s\":\"%.*s\"}", (unsigned long long)seq,
                  known ? "last" : "forgotten", RB_MQTT_DIGITS, (const char *)digits);
    if (!out.failed) {
        rb_js_send_body(stream->account, reply, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}

static void applied(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    const struct rb_js_replier *replier = RB_CONTAINER(waiter, struct rb_js_replier, waiter);
    const struct rb_js_outcome *outcome = given;
    struct rb_js_stream *stream = replier->ctx;
    if (err != RB_OK) {
        rb_js_stream_refuse(stream, replier->reply, err);
        return;
    }
    if (outcome->error.code == 0 && outcome->seq == 0) {
        struct rb_msgstore_state state;
        rb_msgstore_state(stream->store, &state);
        answer_not_above(stream, replier->reply, state.last_seq);
    } else if (outcome->error.code != 0 && outcome->resend) {
        /* An earlier write is missing, or invariant 2 holds since this one was proposed. */
        rb_js_stream_reject(stream, replier->reply, RB_JS_E_UNAVAILABLE, NULL);
    } else {
        rb_js_stream_answer(stream, replier->reply, outcome, rb_slice_of(NULL, 0), 0);
    }
}

/* Invariant 2. True: the write is to be a plain message. */
static bool passes(struct rb_js_stream *stream, struct rb_slice subject,
                   struct rb_mqtt_order *order)
{
    const struct rb_js_senders *const senders = &stream->state->senders;
    struct rb_js_leader *const leader = stream->leader;
    const size_t at = order->sender % RB_JS_PASSED_COUNT;
    if (leader->passed != NULL && leader->passed[at].sender == order->sender &&
        leader->passed[at].number == order->previous) {
        order->previous = leader->passed[at].previous;
    }
    if (leader->passed != NULL && leader->passed[at].sender == order->sender) {
        leader->passed[at] = (struct rb_js_passed){ 0 };
    }
    if (stream->config->retention != RB_JS_INTEREST || rb_js_stream_wanted(stream, subject) ||
        order->number <= rb_js_senders_last(senders, order->sender)) {
        return false;
    }
    if (leader->passed == NULL) {
        leader->passed = rb_alloc(stream->budget, RB_JS_PASSED_COUNT * sizeof(*leader->passed));
    }
    if (leader->passed != NULL) {
        leader->passed[at] = (struct rb_js_passed){ order->sender, order->number, order->previous };
    }
    return true;
}

bool rb_js_mqtt_propose(struct rb_js_stream *stream, const struct rb_command_publish *command,
                        struct rb_slice reply, enum rb_err *ret_err)
{
    struct rb_mqtt_order order = rb_mqtt_read_order(reply);
    if ((order.number == 0 && order.stamp == 0) || stream->config->allow_msg_counter ||
        passes(stream, command->subject, &order)) {
        return false;
    }
    if (stream->group.pending_count >= RB_JS_SENDERS_MAX) { /* invariant 4 */
        *ret_err = RB_ERR_FULL;
        return true;
    }
    const struct rb_js_senders *senders = &stream->state->senders;
    const uint64_t last = rb_js_senders_last(senders, order.sender);
    const bool stores = order.number > last && (last != 0 || order.number > senders->forgotten ||
                                                order.stamp > senders->forgotten);
    struct rb_command write = {
        .type = RB_COMMAND_SEQUENCED,
        .letter = { .message = *command,
                    .sender = order.sender,
                    .number = stores ? order.number : 0,
                    .previous = order.previous,
                    .stamp = stores || order.number == 0 ? order.stamp : 0 },
    };
    if (!stores) {
        write.letter.message.payload.len = write.letter.message.header_len = 0;
    }
    rb_js_letter_stamp(stream, &write.letter);
    *ret_err = rb_js_group_propose_reply(&stream->group, &write, applied, stream, reply);
    return true;
}

bool rb_js_mqtt_fences(const struct rb_js_stream *stream, struct rb_slice reply)
{
    return stream->traits.mqtt && rb_slice_starts(reply, RB_S(RB_MQTT_INBOX));
}

bool rb_js_mqtt_keeps(const struct rb_js_consumer *consumer, struct rb_slice reply)
{
    const struct rb_js_consumer_config *config = consumer->config;
    const uint64_t looked_ns = rb_mqtt_read_order(reply).number;
    return consumer->stream->traits.mqtt && config->deliver_group.len > 0 &&
           rb_slice_starts(reply, RB_S(RB_MQTT_INBOX)) &&
           (rb_account_has(consumer->stream->account->account, config->deliver_subject,
                           config->deliver_group) ||
            (looked_ns != 0 && rb_js_consumer_used_ns(consumer) > looked_ns));
}
