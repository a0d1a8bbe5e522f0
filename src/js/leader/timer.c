/* timer.c - the leader's timer: it proposes to expire messages, and ends batches that are silent. */
#include "js/leader/leader_inside.h"

#define EXPIRE_COMMANDS 16u /* proposed at a time */
#define EXPIRE_SLICE_NS UINT64_C(4000000)
#define REARM_NS UINT64_C(250000000)

static uint64_t due_ns(struct rb_js_stream *stream)
{
    return stream->leader->restoring ? UINT64_MAX : rb_js_state_due_ns(stream);
}

static struct rb_command expire_command(const struct rb_js_stream *stream, uint64_t count_max)
{
    return (struct rb_command){
        .type = RB_COMMAND_EXPIRE,
        .expire = { .time_ns = stream->account->js->wall_ns,
                    .count_max = count_max,
                    .forgets_ids = true },
    };
}

bool rb_js_stream_expire_first(struct rb_js_stream *stream,
                               void (*done)(struct rb_js_waiter *waiter, enum rb_err err,
                                            const void *outcome))
{
    const struct rb_command command = expire_command(stream, UINT64_MAX);
    return !stream->replicated && rb_js_state_due_ns(stream) <= command.expire.time_ns &&
           rb_js_group_propose_reply(&stream->group, &command, done, stream, RB_S("")) == RB_OK;
}

static void expired(struct rb_js_waiter *waiter, enum rb_err err, const void *given);

/* Proposes `count` commands; expired() follows the last one. Its waiter is in the group's entry, since that may
 * outlive the lead. */
static void propose_expire(struct rb_js_stream *stream, uint64_t count)
{
    struct rb_js_leader *const leader = stream->leader;
    const struct rb_command command = expire_command(stream, RB_JS_EXPIRE_MAX);
    rb_assert(leader != nullptr && count > 0 && count <= EXPIRE_COMMANDS);
    leader->expire_ns = stream->account->js->now_ns;
    leader->expiring = !stream->account->js->closing;
    for (; leader->expiring && count > 0; count--) {
        const enum rb_err err = count > 1 ? rb_js_group_propose(&stream->group, &command, NULL)
                                          : rb_js_group_propose_reply(&stream->group, &command,
                                                                      expired, stream, RB_S(""));
        leader->expiring = err == RB_OK;
    }
}

/* If the last command removed as many messages as it may, more are due. The next commands follow at
 * once, and the longer the log takes for one, the more of them: publishers send as much as a slow
 * disk takes at a time. */
static void expired(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    struct rb_js_stream *const stream = RB_CONTAINER(waiter, struct rb_js_replier, waiter)->ctx;
    struct rb_js_leader *const leader = stream->leader;
    const struct rb_js_outcome *const outcome = given;
    if (leader == NULL || stream->phase != RB_JS_STREAM_SERVING) {
        return;
    }
    leader->expiring = false;
    if (err == RB_OK && outcome->value == RB_JS_EXPIRE_MAX) {
        const uint64_t count =
            1 + (stream->account->js->now_ns - leader->expire_ns) / EXPIRE_SLICE_NS;
        propose_expire(stream, count < EXPIRE_COMMANDS ? count : EXPIRE_COMMANDS);
    }
    rb_js_stream_arm(stream);
}

void rb_js_stream_arm(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    struct rb_js *js = stream->account->js;
    if (stream->store == NULL || js->closing || !rb_js_stream_leads(stream)) {
        return;
    }
    if (stream->state->frozen) { /* the search would change the state that is being saved */
        rb_wheel_arm(&js->wheel, &leader->alarm.timer, js->now_ns + REARM_NS);
        return;
    }
    uint64_t due = leader->expiring ? UINT64_MAX : due_ns(stream);
    uint64_t at = UINT64_MAX;
    if (due != UINT64_MAX) { /* wall time to the wheel's; no more often than nats-server looks */
        at = js->now_ns + (due > js->wall_ns ? due - js->wall_ns : 0);
        at = at < leader->fired_ns + REARM_NS ? leader->fired_ns + REARM_NS : at;
    }
    uint64_t batches = rb_js_batches_due(stream);
    at = batches < at ? batches : at;
    uint64_t fast = rb_js_fast_due(stream);
    at = fast < at ? fast : at;
    if (at == UINT64_MAX) {
        rb_wheel_disarm(&js->wheel, &leader->alarm.timer);
    } else if (leader->alarm.timer.due_ns != at) {
        rb_wheel_arm(&js->wheel, &leader->alarm.timer, at);
    }
}

void rb_js_stream_timer(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    struct rb_js *js = stream->account->js;
    rb_assert(leader != nullptr);
    if (stream->phase != RB_JS_STREAM_SERVING || stream->store == NULL || js->closing) {
        return;
    }
    if (stream->state->frozen) {
        rb_js_stream_arm(stream);
        return;
    }
    leader->fired_ns = js->now_ns;
    if (!leader->expiring && due_ns(stream) <= js->wall_ns) {
        propose_expire(stream, 1);
    }
    rb_js_stream_arm(stream);
}
