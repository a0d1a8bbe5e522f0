/* api_pace.c - holds back the clients of an account that floods the API.
 *
 * Before a request reaches its account's queue (stream/barrier.h), it shares the mail between shards and the routes with
 * all other messages. So each request costs its account some time, and while the account is too far ahead of the clock,
 * its senders are named at a gate (core/gates.h).
 *
 * 1. Only the clock opens the gate, so requests that hang keep no client from acknowledging or publishing.
 * 2. Routes and gateways are never held, because they carry other accounts. Every server of a cluster gets every
 *    request, so the one that has the client holds it.
 */
#include "base/number.h"
#include "js/api/api_inside.h"

#define REQUEST_NS UINT64_C(20000)
#define REQUEST_ALONE_NS UINT64_C(4000) /* while no other account has JetStream */
#define BURST_NS UINT64_C(4000000)
#define AHEAD_NS_MAX UINT64_C(100000000)

static void open_when_due(struct rb_js_api_timed *timed)
{
    struct rb_js_api_pace *const pace = RB_CONTAINER(timed, struct rb_js_api_pace, timed);
    struct rb_js *const js = RB_CONTAINER(pace, struct rb_js_api, pace)->account->js;
    const uint64_t due_ns = pace->until_ns - BURST_NS / 2;
    if (js->now_ns < due_ns) {
        rb_wheel_arm(&js->wheel, &timed->timer, due_ns);
    } else {
        rb_feeders_release(js->core, &pace->gate);
    }
}

void rb_js_api_pace_init(struct rb_js_api *api)
{
    rb_timer_init(&api->pace.timed.timer, RB_JS_TIMER_API);
    api->pace.timed.fired = open_when_due;
}

void rb_js_api_pace_sender(struct rb_js_api *api, const struct rb_msg *msg)
{
    struct rb_js *const js = api->account->js;
    struct rb_js_api_pace *const pace = &api->pace;
    if (msg->origin.kind != RB_ORIGIN_CLIENT && msg->origin.kind != RB_ORIGIN_LEAF) {
        return;
    }
    const uint64_t cost_ns = js->shared->has_neighbours ? REQUEST_NS : REQUEST_ALONE_NS;
    pace->until_ns =
        rb_min(rb_max(pace->until_ns, js->now_ns) + cost_ns, js->now_ns + AHEAD_NS_MAX);
    if (pace->until_ns > js->now_ns + BURST_NS) {
        rb_js_gate_hold_sender(js, &pace->gate, msg);
        if (!rb_timer_armed(&pace->timed.timer)) {
            open_when_due(&pace->timed);
        }
    }
}

void rb_js_api_pace_end(struct rb_js_api *api)
{
    rb_wheel_disarm(&api->account->js->wheel, &api->pace.timed.timer);
    rb_feeders_release(api->account->js->core, &api->pace.gate);
}
