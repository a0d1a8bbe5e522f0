/* upkeep.c - what a home does once a second while it has streams: checkpoints, erasures, freeing disk space, the scrub. */
#include "js/home/home_inside.h"
#include "js/lifecycle/checkpoint.h"

#define PERIOD_NS UINT64_C(1000000000)

static bool retries_accounts(const struct rb_js *js)
{
    return js->accounts.lacked_memory || js->accounts.retry_at > 0;
}

static void retry_accounts(struct rb_js *js)
{
    uint32_t steps = js->core->chores.slice_steps;
    js->accounts.lacked_memory &= js->accounts.retry_at > 0;
    if (rb_js_accounts_changed(js, &js->accounts.retry_at, &steps)) {
        js->accounts.retry_at = 0;
    }
}

static bool needs_timer(const struct rb_js *js)
{
    return js->reclaim->stream_count > 0 || rb_js_space_watches(js) || retries_accounts(js) ||
           rb_js_home(js)->erasure.noted || js->states->wipe_due ||
           (js->homes->asked_homes >> js->options.home & 1) != 0;
}

void rb_js_upkeep_wake(struct rb_js *js)
{
    if (!rb_timer_armed(&rb_js_home(js)->upkeep) && js->ready_to_serve && needs_timer(js)) {
        rb_js_space_ask(js);
        rb_wheel_arm(&js->wheel, &rb_js_home(js)->upkeep, js->now_ns + PERIOD_NS);
    }
}

void rb_js_upkeep_timer(struct rb_js *js)
{
    if (!js->closing) {
        rb_js_reserve_open(js, true); /* they free memory */
        rb_js_checkpoints_review(js);
        rb_js_reserve_open(js, false);
        if (retries_accounts(js) && rb_js_has_memory(js, RB_JS_URGENT, false, 0)) {
            retry_accounts(js);
        }
        rb_js_stagings_timer(js);
        rb_js_erasure_step(js);
        rb_js_reclaim_step(js);
        rb_js_scrub_tick(js);
    }
    rb_js_upkeep_wake(js);
}
