/* lockstep.c - notices a client that publishes one message at a time, each right after the
 * acknowledgement of the one before.
 *
 * Such a client's speed is the disk's latency plus the time that sleeping threads take to wake, which
 * can be as much again. So the home's shard and the client's poll for their events while it lasts
 * (docs/decisions/0017-busy-poll.md).
 */
#include "js/stream/stream_inside.h"

#define GAP_NS 250000u     /* from an acknowledgement to the next publish */
#define PERIOD_NS 1000000u /* from publish to publish: beside a slower disk waking is cheap */
#define STEPS_MIN 8u

void rb_js_lockstep_publish(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_lockstep *lockstep = &js->lockstep;
    const struct rb_js_group *group = &stream->group;
    _Atomic uint64_t *until_ns = js->core->poll_until_ns;
    bool alone = group->replica == NULL && group->options.log != NULL && !group->options.lazy &&
                 js->pace.waiting_bytes == group->pending_bytes;
    bool in_step = alone && js->now_ns - lockstep->answered_ns <= GAP_NS &&
                   js->now_ns - lockstep->published_ns <= PERIOD_NS;
    lockstep->published_ns = js->now_ns;
    lockstep->steps =
        in_step ? lockstep->steps + (lockstep->steps < STEPS_MIN) : lockstep->steps / 2;
    if (lockstep->steps < STEPS_MIN || until_ns == NULL) {
        return;
    }
    uint64_t end_ns = js->now_ns + PERIOD_NS;
    atomic_store_explicit(&until_ns[js->core->options.shard_index], end_ns, memory_order_relaxed);
    if (msg->from == NULL && msg->origin.kind == RB_ORIGIN_CLIENT) {
        atomic_store_explicit(&until_ns[msg->origin.shard], end_ns, memory_order_relaxed);
    }
}
