/* turn.c - a home's part of a recovery in place. It exists only while the home has a plan or a job. */
#include "js/inplace/inplace_inside.h"

#include "js/meta/meta.h"
#include "js/remote/remote.h"

struct rb_js_inplace *rb_js_inplace_need(struct rb_js *js)
{
    if (js->inplace == nullptr &&
        (js->inplace = rb_alloc(js->budget, sizeof(*js->inplace))) != nullptr) {
        js->inplace->access = (struct rb_js_access){ .bucket = js->settings->bucket,
                                                     .budget = js->budget,
                                                     .shard = js->core->options.shard_index };
        rb_list_init(&js->inplace->access.calls);
        rb_list_init(&js->inplace->jobs);
        rb_js_owners_count(js, 1);
    }
    if (js->inplace != nullptr) {
        js->inplace->due_ns = js->now_ns;
    }
    return js->inplace;
}

bool rb_js_inplace_may_run(const struct rb_js *js)
{
    return !rb_js_in_cluster(js) || rb_js_meta_status_of(js)->leads;
}

void rb_js_inplace_end(struct rb_js *js)
{
    if (js->inplace == nullptr) {
        return;
    }
    RB_LIST_EACH_SAFE (struct inplace_job, job, &js->inplace->jobs, link) {
        rb_js_inplace_job_free(job);
    }
    rb_js_inplace_plan_free(js);
    rb_js_owners_count(js, -1);
    rb_free(js->budget, js->inplace, sizeof(*js->inplace));
    js->inplace = nullptr;
}

bool rb_js_inplace_turn(struct rb_js *js)
{
    struct rb_js_inplace *const own = js->inplace;
    if (own == nullptr || js->close_begun) {
        return false;
    }
    const bool has_answers = rb_js_access_poll(&own->access);
    if (!has_answers && js->now_ns < own->due_ns) {
        return false;
    }
    own->due_ns = rb_js_inplace_plan_step(js);
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    struct rb_list now;
    rb_list_init(&now);
    rb_list_splice(&now, &own->jobs);
    while (!rb_list_empty(&now) && rb_pass_goes_on(&pass)) {
        struct inplace_job *const job = RB_CONTAINER(rb_list_pop(&now), struct inplace_job, link);
        rb_list_append(&own->jobs, &job->link);
        if (rb_js_inplace_job_step(job)) {
            own->due_ns = rb_min(own->due_ns, job->due_ns);
        } else {
            rb_js_inplace_job_free(job);
        }
    }
    own->due_ns = rb_list_empty(&now) ? own->due_ns : js->now_ns;
    rb_list_splice(&now, &own->jobs); /* those that have had no step come first */
    rb_list_splice(&own->jobs, &now);
    if (own->plan == nullptr && rb_list_empty(&own->jobs)) {
        rb_js_inplace_end(js);
    }
    return true;
}

uint64_t rb_js_inplace_due(const struct rb_js *js)
{
    return js->inplace == nullptr || js->close_begun   ? UINT64_MAX
           : rb_js_access_is_due(&js->inplace->access) ? js->now_ns
                                                       : js->inplace->due_ns;
}
