/* timer.c - a consumer has one timer, armed for its next due event or earlier. When it fires, the consumer
 * handles all due events and finds the next. Serving pulls only moves the timer to an earlier
 * time, so a busy consumer rarely touches the wheel. */
#include "base/duration.h"
#include "base/number.h"
#include "js/applied/letters.h"
#include "js/delivery/delivery_inside.h"
#include "ringbus/check.h"

void rb_js_consumer_use(struct rb_js_consumer *consumer)
{
    consumer->leader->active_ns = rb_js_consumer_js(consumer)->now_ns;
}

uint64_t rb_js_consumer_used_ns(const struct rb_js_consumer *consumer)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    return js->wall_ns - (js->now_ns - consumer->leader->active_ns);
}

static uint64_t pause_due(struct rb_js_consumer *consumer)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (!consumer->leader->paused) {
        return UINT64_MAX;
    }
    uint64_t until_ns = (uint64_t)consumer->config->pause_until;
    if (until_ns > js->wall_ns) {
        return js->now_ns + (until_ns - js->wall_ns);
    }
    consumer->leader->paused = false;
    rb_js_consumer_tell_pause(consumer);
    rb_js_consumer_ready(consumer);
    return UINT64_MAX;
}

/* When the consumer will have been unused for inactive_threshold, and is deleted. */
static uint64_t inactive_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    uint64_t threshold_ns = (uint64_t)consumer->config->inactive_threshold,
             since_ns = leader->active_ns;
    if (threshold_ns == 0 || leader->doomed ||
        (rb_js_consumer_is_push(consumer) && leader->active)) {
        return UINT64_MAX;
    }
    if (consumer->applied.letters != NULL && consumer->applied.letters->map.count > 0) {
        return js->now_ns + threshold_ns; /* they would end with it */
    }
    rb_js_pulls_prune(consumer);
    if (leader->waiting > 0) {
        return js->now_ns + threshold_ns;
    }
    if (consumer->applied.unacked.live > 0 && !rb_js_consumer_is_push(consumer)) {
        uint64_t age_ns = js->wall_ns - rb_min(js->wall_ns, (uint64_t)consumer->delivered.last_ns);
        uint64_t wait_ns = rb_js_ack_wait_ns(consumer->config, UINT32_MAX);
        uint64_t waited_ns = js->now_ns - rb_min(js->now_ns, age_ns) + wait_ns;
        since_ns = rb_max(waited_ns, since_ns);
    }
    if (js->now_ns < since_ns + threshold_ns) {
        return since_ns + threshold_ns;
    }
    return rb_js_consumer_propose_end(consumer) ? UINT64_MAX : js->now_ns + RB_SECOND_NS;
}

static uint64_t position_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (leader->position_due_ns != 0 && js->now_ns >= leader->position_due_ns) {
        leader->position_due_ns =
            rb_js_consumer_log_position(consumer) ? 0 : js->now_ns + RB_SECOND_NS;
    }
    return leader->position_due_ns == 0 ? UINT64_MAX : leader->position_due_ns;
}

static uint64_t wait_due(struct rb_js_consumer *consumer, uint64_t *due_ns)
{
    if (*due_ns == 0) {
        return UINT64_MAX;
    }
    if (*due_ns > rb_js_consumer_js(consumer)->now_ns) {
        return *due_ns;
    }
    *due_ns = 0;
    rb_js_consumer_ready(consumer);
    return UINT64_MAX;
}

void rb_js_consumer_timer(struct rb_js_consumer *consumer, struct rb_timer *timer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    rb_assert(timer == &leader->alarm.timer && consumer->opened && !leader->running);
    if (!rb_js_stream_leads(consumer->stream)) {
        return; /* it will be shut */
    }
    leader->running = true; /* sending may call back; such calls only record their effect */
    leader->run_again = false;
    uint64_t due_ns = pause_due(consumer);
    due_ns = rb_min(due_ns, rb_js_consumer_overdue(consumer));
    due_ns = rb_min(due_ns, rb_js_consumer_pin_due(consumer));
    due_ns = rb_min(due_ns, rb_js_consumer_is_push(consumer) ? rb_js_consumer_beat_due(consumer)
                                                             : rb_js_pulls_due(consumer));
    due_ns = rb_min(due_ns, wait_due(consumer, &leader->resume_ns));
    due_ns = rb_min(due_ns, wait_due(consumer, &leader->rate_due_ns));
    due_ns = rb_min(due_ns, wait_due(consumer, &leader->retry_ns));
    if (leader->sticky != nullptr) {
        due_ns = rb_min(due_ns, wait_due(consumer, &leader->sticky->due_ns));
    }
    due_ns = rb_min(due_ns, position_due(consumer));
    due_ns =
        rb_min(due_ns, consumer->applied.letters == NULL ? UINT64_MAX : rb_js_dead_due(consumer));
    leader->running = false;
    if (leader->run_again) {
        rb_js_consumer_ready(consumer);
    }
    due_ns = rb_min(due_ns, inactive_due(consumer));
    rb_js_consumer_arm(consumer, due_ns);
}
