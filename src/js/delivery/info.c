/* info.c - figures of a consumer for documents, and the reason why it delivers nothing. */
#include <stdio.h>

#include "base/number.h"
#include "base/time_text.h"
#include "js/applied/letters.h"
#include "js/delivery/delivery_inside.h"
#include "js/delivery/order.h"
#include "js/stream/metadata.h"

#define WHY_WINDOW "waiting for the client to read earlier messages"

void rb_js_consumer_info(struct rb_js_consumer *consumer, struct rb_js_consumer_info *ret_info)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    int64_t until_ns = consumer->config->pause_until, wall_ns = (int64_t)js->wall_ns;
    rb_js_pulls_prune(consumer);
    if (leader->order != NULL && leader->order->open) {
        rb_js_order_show_floor(consumer);
    }
    *ret_info = (struct rb_js_consumer_info){
        .ack_pending = rb_js_consumer_unacked(consumer),
        .redelivered =
            consumer->config->max_deliver == 1
                ? 0
                : (uint64_t)consumer->applied.unacked.again + consumer->applied.unacked.spent.count,
        .waiting = leader->waiting,
        .pending = leader->pending,
        .push_bound = rb_js_consumer_is_push(consumer) && leader->active,
        .paused = until_ns != RB_DOC_NO_TIME && until_ns > wall_ns,
        .pinned_id = rb_js_consumer_pinned(consumer),
    };
    ret_info->pause_remaining_ns = ret_info->paused ? until_ns - wall_ns : 0;
    ret_info->pinned_ns = ret_info->pinned_id.len > 0 ? leader->pin->since_ns : RB_DOC_NO_TIME;
}

static const char *why_push(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_leader *leader = consumer->leader;
    if (!leader->active) {
        return consumer->config->deliver_group.len > 0
                   ? "nobody of the deliver group subscribed to the deliver subject"
                   : "nobody subscribed to the deliver subject";
    }
    if (rb_window_waits(&leader->window)) {
        return WHY_WINDOW;
    }
    return leader->flow != NULL && leader->flow->sent > leader->flow->window
               ? "the flow control window is full, its request was not answered"
               : NULL;
}

static const char *why_pull(struct rb_js_consumer *consumer)
{
    if (consumer->leader->waiting == 0) {
        return "no pull request is waiting";
    }
    bool is_full = false;
    RB_LIST_EACH (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        if (rb_window_waits(&pull->window)) {
            is_full = true;
        } else if (rb_js_pull_eligible(consumer, pull) == RB_JS_ELIGIBLE) {
            return NULL;
        }
    }
    return is_full ? WHY_WINDOW
           : consumer->config->priority_policy == RB_JS_PRIORITY_PINNED
               ? "the pinned client has no pull request waiting"
               : "too little is pending for the pull requests that wait";
}

static const char *why_now(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    const char *why = rb_js_consumer_is_push(consumer) ? why_push(consumer) : why_pull(consumer);
    if (why != NULL) {
        return why;
    }
    if (leader->sticky != nullptr && leader->sticky->due_ns != 0) {
        return "the next message waits for the worker of its key to pull again";
    }
    if (leader->wait.waiting) {
        return "waiting for a message from disk";
    }
    if (consumer->stream->consumers.rests) {
        return "waiting for the next leader";
    }
    if (leader->resume_ns > rb_js_consumer_js(consumer)->now_ns) {
        return consumer->config->rate_limit_bps > 0 ? "waiting for the rate limit"
               : consumer->config->replay_policy == RB_JS_REPLAY_ORIGINAL
                   ? "waiting as long as between the messages"
                   : "waiting for the client to confirm the former leader's deliveries";
    }
    return leader->retry_ns != 0 ? "the log or the memory has no room" : "";
}

struct rb_slice rb_js_consumer_why(struct rb_js_consumer *consumer, char *out, size_t cap)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    int64_t max = consumer->config->max_ack_pending;
    bool again = rb_js_unacked_queue_peek(&consumer->applied.unacked) != NULL;
    const struct rb_js_letters *letters = consumer->applied.letters;
    if (letters != NULL && letters->trouble[0] != '\0' && letters->map.count > 0) {
        (void)snprintf(out, cap, "dead letters wait for stream %.*s (%u of them): %s",
                       RB_S_ARG(consumer->dead_letter_stream), letters->map.count,
                       letters->trouble);
        return rb_slice_text(out);
    }
    if (leader->pending == 0 && !again) {
        return RB_S("");
    }
    if (consumer->applied.listing != NULL) {
        return RB_S("the last message of each subject is being looked for");
    }
    if (!consumer->opened) {
        return RB_S("the stream is being opened");
    }
    if (leader->doomed) {
        return RB_S("it is being deleted");
    }
    if (leader->paused) {
        char time[RB_TIME_TEXT_MAX];
        int len = snprintf(out, cap, "paused until %s",
                           rb_time_text(consumer->config->pause_until, 0, time));
        return rb_slice_of(out, len > 0 && (size_t)len < cap ? (size_t)len : 0);
    }
    if (!again && max > 0 && rb_js_consumer_unacked(consumer) >= (uint64_t)max) {
        int len = snprintf(out, cap, "max_ack_pending of %lld is reached", (long long)max);
        return rb_slice_of(out, len > 0 && (size_t)len < cap ? (size_t)len : 0);
    }
    if (!again && leader->order != NULL && rb_js_order_blocked(consumer)) {
        return leader->pending == leader->order->own.held
                   ? RB_S("each pending message waits for the ack of an earlier one with its key")
                   : RB_S("65536 keys have an unacknowledged message, and no more may");
    }
    if (leader->rate_due_ns != 0) {
        (void)snprintf(out, cap, RB_JS_MAX_DELIVER_RATE " of %u a second is reached",
                       consumer->max_deliver_rate);
        return rb_slice_text(out);
    }
    return rb_slice_text(why_now(consumer));
}

/* The sessions of MQTT clients that are disconnected keep their messages by design. */
static bool rests(const struct rb_js_consumer *consumer)
{
    return consumer->leader->paused || consumer->stream->traits.mqtt;
}

static uint64_t still_ns(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_leader *leader = consumer->leader;
    const struct rb_js *js = rb_js_consumer_js(consumer);
    if (rests(consumer) || leader->resume_ns > js->now_ns) {
        return 0;
    }
    uint64_t moved_ns =
        rb_max(rb_max((uint64_t)consumer->delivered.last_ns, (uint64_t)consumer->ack_floor.last_ns),
               rb_max(consumer->created_ns, consumer->stream->lead.since_ns));
    if (!rb_js_consumer_is_push(consumer) && leader->waiting == 0 &&
        consumer->applied.unacked.live == 0) { /* perhaps between two pulls */
        moved_ns = rb_max(moved_ns, rb_js_consumer_used_ns(consumer));
    }
    return js->wall_ns > moved_ns ? js->wall_ns - moved_ns : 0;
}

static bool is_abandoned(const struct rb_js_consumer *consumer)
{
    const bool has_client =
        rb_js_consumer_is_push(consumer) ? consumer->leader->active : consumer->leader->waiting > 0;
    return consumer->config->durable_name.len == 0 && consumer->config->inactive_threshold > 0 &&
           !has_client;
}

struct rb_js_consumer_health rb_js_consumer_health(const struct rb_js_consumer *consumer)
{
    const struct rb_js_unacked_entry *worst =
        rb_js_unacked_find(&consumer->applied.unacked, consumer->leader->repeated_seq);
    const bool repeats = worst != NULL && worst->count > 2; /* a reset begins the counts anew */
    const bool is_queue = consumer->stream->config->retention == RB_JS_WORKQUEUE;
    const bool spends =
        !is_queue && rb_js_consumer_js(consumer)->now_ns < consumer->leader->spent_until_ns;
    return (struct rb_js_consumer_health){ .still_ns = still_ns(consumer),
                                           .lately_spent =
                                               spends ? consumer->leader->lately_spent : 0,
                                           .spent_jobs =
                                               is_queue ? consumer->applied.unacked.spent.count : 0,
                                           .is_abandoned = is_abandoned(consumer),
                                           .rests = rests(consumer),
                                           .redelivery_count = consumer->leader->redelivery_count,
                                           .repeated_count = consumer->applied.unacked.again,
                                           .worst_seq = repeats ? worst->seq : 0,
                                           .worst_deliveries = repeats ? worst->count : 0 };
}
