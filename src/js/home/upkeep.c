/* upkeep.c - what a home does once a second while it has streams: checkpoints, erasures, freeing disk space. */
#include "js/home/home_inside.h"
#include "js/lifecycle/checkpoint.h"

#define PERIOD_NS UINT64_C(1000000000)

/* Other homes count this one's claims and debts until it has asked the disk again (space.c). */
static bool needs_timer(const struct rb_js *js)
{
    const struct rb_space_share *const share = &js->space.share;
    return js->reclaim->stream_count > 0 || js->space.full || js->space.memory_spent ||
           (share->claimed_bytes | share->owed_bytes | share->log_file_bytes) != 0 ||
           rb_js_home(js)->erasure.noted || js->states->wipe_due ||
           (js->homes->erased && !rb_js_home(js)->erasure.joined);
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
        rb_js_checkpoints_review(js);
        rb_js_stagings_timer(js);
        rb_js_erasure_step(js);
        rb_js_reclaim_step(js);
    }
    rb_js_upkeep_wake(js);
}
