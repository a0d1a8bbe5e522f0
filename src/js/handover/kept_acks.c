/* kept_acks.c - a leader that gives its lead away keeps the acks that it gets, and publishes them again when the next
 * leader listens. Clients send most acks without a reply subject, so a lost one would repeat a delivery. A new leader
 * does the same until it has opened its consumers.
 *
 * A forwarded ack has an empty header block. That keeps two former leaders from sending it back and forth.
 */
#include "js/consumer/consumer.h"
#include "js/handover/handover_inside.h"

static constexpr uint32_t KEPT_BYTES_MAX = 4u << 20;
static constexpr uint32_t ACK_BYTES_MAX = 4096u;
static constexpr uint32_t FORWARDED_AT_ONCE = 512u;
#define FORWARDED RB_S("NATS/1.0\r\n\r\n")

/* Followed by subject, reply and payload. */
struct kept_ack {
    uint16_t subject_len, reply_len, payload_len;
};

bool rb_js_kept_acks_add(const struct rb_js_consumer *consumer, const struct rb_msg *msg,
                         bool idempotent)
{
    const struct rb_js_stream *const stream = consumer->stream;
    struct rb_js_handover *const handover = stream->lead.handover;
    struct rb_js *const js = stream->account->js;
    if (handover == nullptr ||
        (handover->stage == RB_JS_HANDOVER_LEADS && rb_js_consumer_is_open(consumer))) {
        return false;
    }
    const bool doubtful = handover->stage == RB_JS_HANDOVER_HANDED_OVER &&
                          ((msg->flags & RB_MSG_HANDOVER) != 0 || stream->lead.spans_clusters);
    const struct rb_slice reply = doubtful ? RB_S("") : msg->reply, body = rb_msg_body(msg);
    const size_t bytes = msg->subject.len + reply.len + FORWARDED.len + body.len;
    const bool may_harm =
        doubtful && (!idempotent || msg->header_len > 0); /* if the next leader has it, too */
    const bool fits = bytes <= ACK_BYTES_MAX && handover->acks.len <= KEPT_BYTES_MAX;
    if (may_harm || !fits || !rb_out_reserve(&handover->acks, sizeof(struct kept_ack) + bytes)) {
        return handover->stage == RB_JS_HANDOVER_HANDED_OVER;
    }
    const struct kept_ack kept = { (uint16_t)msg->subject.len, (uint16_t)reply.len,
                                   (uint16_t)(FORWARDED.len + body.len) };
    if (handover->acks.len == 0) {
        rb_wheel_arm(&js->wheel, &handover->alarm.timer, js->now_ns);
    }
    rb_out_add(&handover->acks, &kept, sizeof(kept));
    rb_out_put(&handover->acks, msg->subject);
    rb_out_put(&handover->acks, reply);
    rb_out_put(&handover->acks, FORWARDED);
    rb_out_put(&handover->acks, body);
    return true;
}

static bool leader_listens(const struct rb_js_stream *stream)
{
    if (stream->lead.handover->stage != RB_JS_HANDOVER_HANDED_OVER) {
        return !rb_js_stream_leads(stream) || !rb_js_group_blocked(&stream->group);
    }
    struct rb_account *const account = stream->account->account;
    char text[RB_JS_ACK_SUBJECT_MAX];
    struct rb_internal_sub unused;
    const struct rb_slice subject = rb_js_ack_form(stream, RB_JS_ACK_FORMS - 1, text, &unused);
    return rb_account_has(account, subject, RB_LEADING_QUEUE) ||
           (stream->lead.spans_clusters && stream->group.committed > stream->lead.last_index &&
            rb_account_wanted_beyond(account, subject));
}

bool rb_js_handover_waits(const struct rb_js_stream *stream)
{
    return stream->lead.handover != nullptr &&
           stream->lead.handover->stage == RB_JS_HANDOVER_HANDED_OVER && !leader_listens(stream);
}

bool rb_js_kept_acks_forward(struct rb_js_stream *stream)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    const size_t end = handover->acks.len > 0 && leader_listens(stream) ? handover->acks.len : 0;
    for (uint32_t i = 0; handover->acks_offset < handover->acks.len; i++) {
        if (handover->acks_offset >= end || i == FORWARDED_AT_ONCE ||
            stream->account->js->core->mail_tight) {
            return true;
        }
        const uint8_t *const at = handover->acks.bytes + handover->acks_offset;
        struct kept_ack kept;
        uint8_t copy[ACK_BYTES_MAX]; /* the delivery may add to the others */
        memcpy(&kept, at, sizeof(kept));
        const size_t bytes = (size_t)kept.subject_len + kept.reply_len + kept.payload_len;
        memcpy(copy, at + sizeof(kept), bytes);
        handover->acks_offset += sizeof(kept) + bytes;
        (void)rb_account_request(stream->account->account, rb_slice_of(copy, kept.subject_len),
                                 rb_slice_of(copy + kept.subject_len, kept.reply_len),
                                 (uint32_t)FORWARDED.len,
                                 rb_slice_of(copy + bytes - kept.payload_len, kept.payload_len));
    }
    rb_out_deinit(&handover->acks);
    handover->acks_offset = 0;
    return false;
}
