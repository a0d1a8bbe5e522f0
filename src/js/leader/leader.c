/* leader.c - the leader's state begins, carries out the effects of commands, and ends. */
#include "base/duration.h"
#include "js/leader/leader_inside.h"

void rb_js_leaders_init(struct rb_js_leaders *leaders, struct rb_budget *budget)
{
    rb_list_init(&leaders->braking);
    rb_zones_init(&leaders->zones, budget);
    leaders->republish_limit.interval_ns = RB_SECOND_NS;
}

enum rb_err rb_js_leader_acquire(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_leader *const leader = rb_alloc(stream->budget, sizeof(*leader));
    rb_assert(stream->leader == nullptr);
    if (leader == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_list_init(&leader->batches);
    rb_list_init(&leader->brake.link);
    rb_timer_init(&leader->alarm.timer, RB_JS_TIMER_STREAM);
    leader->alarm.owner = leader->stream = stream;
    rb_js_uploads_init(leader);
    rb_js_puts_init(leader);
    if (!stream->account->hidden) {
        stream->lead.epoch = 1 + (uint32_t)rb_env_below(js->env, UINT32_MAX);
        leader->owes_epoch = true;
    }
    stream->leader = leader;
    stream->lead.reason = RB_JS_LEAD_FORCED;
    stream->state->effects.wants_stored = true;
    return RB_OK;
}

/* Ends the timers, and drops open batches without an answer. */
static void stop_leader(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    rb_js_fast_drop(stream);
    if (stream->leader != NULL) {
        rb_js_brake_release(stream);
        rb_js_schedules_stop(stream);
        rb_js_batches_drop(stream);
        rb_js_uploads_drop(stream->leader);
        rb_js_puts_drop(stream->leader);
        rb_wheel_disarm(&stream->account->js->wheel, &stream->leader->alarm.timer);
    }
}

void rb_js_leader_release(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    struct rb_budget *const budget = stream->budget;
    stop_leader(stream, RB_JS_STOP_SERVING);
    if (leader != NULL) {
        /* Nothing refers to the leader any more. */
        rb_assert(stream->lead.listener == nullptr && leader->batch_count == 0);
        rb_assert(rb_list_empty(&leader->brake.link) && !rb_timer_armed(&leader->alarm.timer));
        rb_assert(!rb_js_puts_wait(leader) && leader->arming == nullptr);
        rb_free(budget, leader->passed, RB_JS_PASSED_COUNT * sizeof(*leader->passed));
        rb_free(budget, leader->refusal, sizeof(*leader->refusal));
        rb_slice_free(budget, &leader->backup_gaps);
        rb_free(budget, leader, sizeof(*leader));
    }
    stream->leader = NULL;
    stream->state->effects.wants_stored = false;
}

static void republish_stored(struct rb_js_stream *stream)
{
    struct rb_out *const stored = &stream->state->effects.stored;
    struct rb_reader reader = rb_reader_over(rb_slice_of(stored->bytes, stored->len));
    struct rb_message message;
    uint64_t previous_seq;
    while (rb_js_stored_next(&reader, &message, &previous_seq)) {
        rb_js_republish(stream, &message, previous_seq);
    }
    rb_out_deinit(stored);
}

void rb_js_leader_carry_out(struct rb_js_stream *stream, uint8_t effects)
{
    struct rb_js_leader *const leader = stream->leader;
    if ((effects & RB_JS_EFFECT_SCHEDULES) != 0) {
        rb_js_schedules_arm_changed(stream);
    }
    if (leader == NULL) {
        return;
    }
    if ((effects & RB_JS_EFFECT_STORED) != 0) {
        republish_stored(stream);
    }
    if ((effects & RB_JS_EFFECT_CONFIGURED) != 0 && !stream->config->allow_batched) {
        rb_js_fast_drop(stream);
    }
    if ((effects & (RB_JS_EFFECT_OWN_LIFETIME | RB_JS_EFFECT_CONFIGURED)) != 0 ||
        ((effects & RB_JS_EFFECT_AGES) != 0 && !rb_timer_armed(&leader->alarm.timer))) {
        rb_js_stream_arm(stream);
    }
    if ((effects & RB_JS_EFFECT_CONFIGURED) != 0) {
        if (!leader->ends_restore) {
            rb_js_advise_stream(stream, "modify");
        }
        leader->ends_restore = false;
    }
}

bool rb_js_stream_is_restoring(const struct rb_js_stream *stream)
{
    return stream->leader != NULL && stream->leader->restoring;
}

void rb_js_leader_restoring(struct rb_js_stream *stream, bool restoring)
{
    rb_assert(stream->leader != nullptr);
    stream->leader->restoring = restoring;
    /* The messages of an archive were republished when they were new. */
    stream->state->effects.wants_stored = !restoring;
    if (restoring) {
        rb_js_schedules_stop(stream);
    } else {
        rb_js_schedules_open(stream);
        stream->leader->ends_restore = false; /* also if no command was applied */
    }
    rb_js_stream_arm(stream);
}

void rb_js_stream_ends_restore(struct rb_js_stream *stream)
{
    if (stream->leader != NULL) {
        stream->leader->ends_restore = true;
    }
}

void rb_js_leader_note_backup(struct rb_js_stream *stream, struct rb_slice gaps)
{
    if (stream->leader != NULL) { /* without memory the log and the advisory still say it */
        (void)rb_slice_set(stream->budget, &stream->leader->backup_gaps, gaps);
    }
}

struct rb_slice rb_js_leader_backup_gaps(const struct rb_js_stream *stream)
{
    return stream->leader == NULL ? RB_S("") : stream->leader->backup_gaps;
}

bool rb_js_leader_holds_metadata(const struct rb_js_leader *leader)
{
    return rb_js_uploads_wait(leader) || rb_js_puts_wait(leader);
}

static bool leader_is_idle(struct rb_js_stream *stream)
{
    const struct rb_js_leader *const leader = stream->leader;
    uint32_t at = 0;
    for (const struct rb_js_schedule *one;
         (one = rb_map_next(&stream->state->schedules.map, &at)) != NULL;) {
        if (one->wait.waiting) {
            return false;
        }
    }
    return leader == NULL ||
           (leader->arming == NULL && rb_js_uploads_are_idle(leader) && !rb_js_puts_wait(leader));
}

static void leader_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_list *const timers = &transit->timers;
    struct rb_wheel *const wheel = &stream->account->js->wheel;
    uint32_t at = 0;
    for (struct rb_js_schedule *one;
         (one = rb_map_next(&stream->state->schedules.map, &at)) != NULL;) {
        rb_wheel_park(wheel, &one->alarm.timer, timers);
    }
    if (stream->leader != NULL) {
        rb_js_brake_release(stream);
        rb_wheel_park(wheel, &stream->leader->alarm.timer, timers);
    }
}

static bool leader_may_move(const struct rb_js_stream *stream)
{
    return stream->refill != RB_JS_REFILL_RUNS && !rb_js_stream_is_restoring(stream);
}

static void free_leader(struct rb_js_stream *stream)
{
    rb_js_leader_release(stream);
    rb_js_fast_deinit(stream);
}

const struct rb_js_stream_part rb_js_leader_part = {
    .stop = stop_leader,
    .may_move = leader_may_move,
    .is_idle = leader_is_idle,
    .leave = leader_leaves,
    .free = free_leader,
};
