/* leader.c - the leader's view of a consumer begins and ends; its advisories. */
#include "js/delivery/leader.h"

#include <stdio.h>

#include "js/delivery/delivery_inside.h"
#include "js/delivery/order.h"
#include "ringbus/check.h"

void rb_js_consumer_advise(struct rb_js_consumer *consumer, const char *kind, const char *type,
                           const struct rb_js_advisory_facts *facts)
{
    const struct rb_js_stream *const stream = consumer->stream;
    if (!rb_js_stream_leads(stream)) {
        return;
    }
    char subject[2 * RB_JS_NAME_MAX + 300];
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.%s.%.*s.%.*s", kind, RB_S_ARG(stream->name),
                   RB_S_ARG(consumer->name));
    if (!rb_account_wanted(stream->account->account, rb_slice_text(subject))) {
        return;
    }
    struct rb_out members = { .budget = stream->budget };
    rb_json_opt_string(&members, "account", facts->account);
    rb_json_set_string(&members, "stream", stream->name);
    rb_json_set_string(&members, "consumer", consumer->name);
    for (const struct rb_js_advisory_number *number = facts->numbers; number->key != NULL;
         number++) {
        rb_json_set_uint(&members, number->key, number->value);
    }
    if (facts->pause) {
        rb_json_set_bool(&members, "paused", consumer->leader->paused);
        rb_json_key(&members, "pause_until");
        rb_json_time(&members, consumer->config->pause_until);
    }
    rb_json_opt_string(&members, "group", facts->group);
    rb_json_opt_string(&members, "pinned_id", facts->pinned_id);
    rb_json_opt_string(&members, "reason", facts->reason);
    if (!members.failed) {
        rb_js_advise(stream->account, rb_slice_text(subject), rb_slice_text(type),
                     rb_out_slice(&members));
    }
    rb_out_deinit(&members);
}

void rb_js_consumer_tell_pause(struct rb_js_consumer *consumer)
{
    rb_js_consumer_advise(consumer, "ADVISORY.CONSUMER.PAUSE",
                          "io.nats.jetstream.advisory.v1.consumer_pause",
                          &(struct rb_js_advisory_facts){ .pause = true });
}

static void on_unacked_end(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                           bool settled)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    const bool idle =
        (entry->flags & (RB_JS_UNACKED_QUEUED | RB_JS_UNACKED_DELAYED | RB_JS_UNACKED_DEAD)) != 0;
    if (settled && consumer->leader->order != NULL) {
        rb_js_order_settled(consumer, entry);
    }
    if ((entry->flags & RB_JS_UNACKED_DEAD) != 0) {
        rb_js_dead_end(consumer, entry, settled);
    }
    /* The key waits for the worker that has the removed message. If none has it, the ack wait ends. */
    if (!settled && idle && rb_js_unacked_removed(entry)) {
        rb_js_unacked_touch(&consumer->applied.unacked, entry, consumer->config,
                            js->wall_ns - rb_js_ack_wait_ns(consumer->config, entry->count));
        rb_js_consumer_arm(consumer, js->now_ns);
    }
}

void rb_js_consumer_leader_init(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    consumer->on_unacked_end = on_unacked_end;
    leader->alarm.owner = consumer;
    rb_timer_init(&leader->alarm.timer, RB_JS_TIMER_CONSUMER);
    leader->wait = (struct rb_msgstore_wait){ .owner = consumer, .tag = RB_JS_WAIT_CONSUMER };
    rb_list_init(&leader->pulls);
    rb_list_init(&leader->of_watch);
    rb_list_init(&leader->window.link);
}

static void forget_unlogged(struct rb_js_consumer *consumer)
{
    rb_js_consumer_follow(consumer);
    rb_js_starts_follow(&consumer->applied.starts);
    rb_js_unacked_follow(&consumer->applied.unacked);
}

void rb_js_consumer_leader_open(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    forget_unlogged(consumer);
    rb_js_rate_open(consumer);
    leader->deliveries_from = consumer->next_seq;
    leader->active_ns = leader->sent_ns = rb_js_consumer_js(consumer)->now_ns;
    for (struct rb_js_unacked_entry *entry = rb_js_unacked_first(&consumer->applied.unacked);
         entry != NULL; entry = rb_js_unacked_after(&consumer->applied.unacked, entry)) {
        entry->time_ns = rb_js_times_start(consumer, entry);
        if (entry->logged_ns == RB_JS_DUE_AT && leader->again_from == 0) {
            leader->again_from = entry->seq; /* an earlier leader has repeated those before it */
        } else if (entry->logged_ns > RB_JS_DUE_AT) {
            entry->flags |= RB_JS_UNACKED_DELAYED;
        }
    }
    rb_js_unacked_reorder(&consumer->applied.unacked);
}

void rb_js_consumer_use_config(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    const struct rb_js_consumer_config *config = consumer->config;
    leader->paused =
        config->pause_until != RB_DOC_NO_TIME && config->pause_until > (int64_t)js->wall_ns;
    leader->rate_due_ns = 0; /* the next run finds it for the new rate */
    rb_js_sticky_configure(consumer);
    rb_window_cancel(&leader->window);
    if (rb_js_consumer_is_push(consumer)) {
        rb_js_consumer_init_window(consumer, &leader->window, NULL, config->deliver_subject);
        rb_js_consumer_ready(consumer);
    }
    if (config->flow_control && leader->flow == NULL) {
        /* without memory there is no flow control */
        leader->flow = rb_alloc(consumer->stream->budget, sizeof(*leader->flow));
    }
    rb_js_consumer_look_for_interest(consumer);
}

void rb_js_consumer_leader_reset(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    rb_js_ranges_clear(&leader->deliveries, consumer->stream->budget);
    if (leader->batch != NULL) {
        rb_js_acks_free(leader->batch);
        leader->batch = NULL;
    }
    leader->deliveries_from = consumer->next_seq;
    leader->awaits_last_ns = 0;
    leader->resume_ns = leader->replay_time_ns = leader->acked_through = leader->again_from = 0;
    leader->silent = false;
}

void rb_js_consumer_leader_release(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    rb_js_dead_shut(consumer);
    rb_js_sticky_end(consumer);
    rb_js_consumer_unwatch(consumer);
    rb_window_cancel(&leader->window);
    rb_wheel_disarm(&js->wheel, &leader->alarm.timer);
    rb_msgstore_forget(&leader->wait);
    rb_list_remove(&consumer->link);
    rb_js_consumer_leader_reset(consumer);
    rb_js_ranges_deinit(&leader->deliveries, consumer->stream->budget);
    rb_free(consumer->stream->budget, leader->flow, sizeof(*leader->flow));
    rb_free(consumer->stream->budget, leader->pin, sizeof(*leader->pin));
    leader->flow = NULL;
    leader->pin = NULL;
}

void rb_js_consumer_leader_shut(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    rb_assert(!leader->running);
    rb_js_pulls_turn_away(consumer);
    if (leader->batch != NULL) {
        rb_js_acks_answer(leader->batch, false);
    }
    rb_js_consumer_leader_release(consumer);
    forget_unlogged(consumer);
    if (leader->order != NULL) {
        rb_js_order_shut(consumer);
    }
    leader->pending = leader->full_ns = leader->position_due_ns = leader->retry_ns = 0;
    leader->uncounted = leader->run_again = leader->active = leader->look = false;
    leader->paused = leader->doomed = false;
}
