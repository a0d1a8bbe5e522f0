/* pause.c - see pause.h. */
#include "js/control/pause.h"

static bool has_waiters(const struct rb_js_pause *pause)
{
    return !rb_list_empty(&pause->requests) || !rb_list_empty(&pause->calls);
}

bool rb_js_pause_begin(struct rb_js_pause *pause, struct rb_js_account *account,
                       struct rb_slice stream)
{
    RB_LIST_EACH (const struct rb_js_pause, other, &account->requests.pauses, link) {
        if (has_waiters(other)) {
            return false;
        }
    }
    *pause = (struct rb_js_pause){ .account = account, .stream = stream };
    rb_list_init(&pause->requests);
    rb_list_init(&pause->calls);
    rb_list_append(&account->requests.pauses, &pause->link);
    rb_js_account_hold(account);
    return true;
}

/* `stream` empty: any. */
static struct rb_js_pause *pause_of(struct rb_js_account *account, struct rb_slice stream)
{
    RB_LIST_EACH (struct rb_js_pause, pause, &account->requests.pauses, link) {
        if (stream.len == 0 || rb_slice_equal(pause->stream, stream)) {
            return pause;
        }
    }
    return NULL;
}

void rb_js_pause_admit(struct rb_js_request *request,
                       void (*dispatch)(struct rb_js_request *request))
{
    struct rb_js_pause *const pause = pause_of(request->account, request->name);
    request->after_pause = pause == NULL ? NULL : dispatch;
    if (pause == NULL) {
        dispatch(request);
    } else {
        rb_list_append(&pause->requests, &request->barrier.link);
    }
}

bool rb_js_pause_keeps(struct rb_js_account *account, const struct rb_js_call *call)
{
    struct rb_js_pause *const pause = pause_of(account, RB_S(""));
    struct rb_js_call *const copy = pause == NULL ? NULL : rb_js_call_copy(account->js, call);
    if (copy != NULL) {
        copy->account = account;
        rb_list_append(&pause->calls, &copy->link);
    }
    return pause != NULL;
}

bool rb_js_pause_end(struct rb_js_pause *pause)
{
    struct rb_js *const js = pause->account->js;
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    rb_list_remove(&pause->link);
    while (has_waiters(pause) && !js->core->mail_tight && rb_pass_goes_on(&pass)) {
        if (rb_list_empty(&pause->calls)) {
            struct rb_js_request *const request =
                RB_CONTAINER(rb_list_pop(&pause->requests), struct rb_js_request, barrier.link);
            rb_js_pause_admit(request, request->after_pause);
        } else {
            struct rb_js_call *const call =
                RB_CONTAINER(rb_list_pop(&pause->calls), struct rb_js_call, link);
            call->take(js, call);
            rb_js_call_free(call);
        }
    }
    if (has_waiters(pause)) { /* so that new requests do not overtake them */
        rb_list_append(&pause->account->requests.pauses, &pause->link);
        return false;
    }
    rb_js_pause_abandon(pause);
    return true;
}

void rb_js_pause_abandon(struct rb_js_pause *pause)
{
    RB_LIST_EACH_SAFE (struct rb_js_request, request, &pause->requests, barrier.link) {
        rb_js_request_free(request);
    }
    RB_LIST_EACH_SAFE (struct rb_js_call, call, &pause->calls, link) {
        rb_js_call_free(call);
    }
    rb_list_remove(&pause->link);
    rb_js_account_release(pause->account);
    pause->account = NULL;
}
