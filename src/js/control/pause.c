/* pause.c - see pause.h. */
#include "js/control/pause.h"

bool rb_js_pause_begin(struct rb_js_pause *pause, struct rb_js_account *account,
                       struct rb_slice stream)
{
    RB_LIST_EACH (const struct rb_js_pause, other, &account->requests.pauses, link) {
        if (!rb_list_empty(&other->calls) || !rb_list_empty(&account->requests.paused)) {
            return false;
        }
    }
    *pause = (struct rb_js_pause){ .account = account, .stream = stream };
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
    struct rb_list *const paused = &request->account->requests.paused;
    if (request->lacks_memory ||
        (rb_list_empty(paused) && pause_of(request->account, request->name) == NULL)) {
        dispatch(request);
    } else {
        request->after_pause = dispatch;
        rb_list_append(paused, &request->barrier.link);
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

/* The oldest request that waits; NULL: there is none, or a pause concerns it. */
static struct rb_js_request *next_free_request(struct rb_js_account *account)
{
    if (rb_list_empty(&account->requests.paused)) {
        return NULL;
    }
    struct rb_js_request *const request =
        RB_CONTAINER(account->requests.paused.next, struct rb_js_request, barrier.link);
    return pause_of(account, request->name) == NULL ? request : NULL;
}

bool rb_js_pause_end(struct rb_js_pause *pause)
{
    struct rb_js *const js = pause->account->js;
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    rb_list_remove(&pause->link);
    struct rb_js_pause *const other = pause_of(pause->account, RB_S(""));
    if (other != NULL) { /* in slices, two pauses would hand the calls back and forth for ever */
        rb_list_splice(&pause->calls, &other->calls);
        rb_list_splice(&other->calls, &pause->calls);
    }
    while (!js->core->mail_tight && rb_pass_goes_on(&pass)) {
        struct rb_js_request *const request = next_free_request(pause->account);
        if (!rb_list_empty(&pause->calls)) {
            struct rb_js_call *const call =
                RB_CONTAINER(rb_list_pop(&pause->calls), struct rb_js_call, link);
            call->take(js, call);
            rb_js_call_free(call);
        } else if (request != NULL) {
            void (*const dispatch)(struct rb_js_request *) = request->after_pause;
            rb_list_remove(&request->barrier.link);
            request->after_pause = NULL;
            dispatch(request);
        } else {
            rb_js_account_release(pause->account);
            pause->account = NULL;
            return true;
        }
    }
    rb_list_append(&pause->account->requests.pauses, &pause->link);
    return false;
}

void rb_js_pause_abandon(struct rb_js_pause *pause)
{
    RB_LIST_EACH_SAFE (struct rb_js_request, request, &pause->account->requests.paused,
                       barrier.link) {
        rb_js_request_free(request);
    }
    RB_LIST_EACH_SAFE (struct rb_js_call, call, &pause->calls, link) {
        rb_js_call_free(call);
    }
    rb_list_remove(&pause->link);
    rb_js_account_release(pause->account);
    pause->account = NULL;
}
