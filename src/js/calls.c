/* calls.c - see calls.h.
 *
 * A shard fetches calls at the beginning of its turn. By then it has published the mail of all earlier turns, and it
 * takes the mail of others before it runs the calls. Rule 2 rests on these two. */
#include "js/calls.h"

#include <stdlib.h>

#include "base/chore.h"
#include "js/js.h"

#define REQUEST_BYTES_MAX (UINT64_C(64) << 20)

static size_t bytes_of(const struct rb_js_call *call)
{
    return sizeof(*call) + call->account_name.len + call->body.len;
}

static _Atomic uint64_t *account_bytes_of(struct rb_js_inbox *inbox, const struct rb_js_call *call)
{
    return &inbox->account_bytes[rb_slice_hash(call->account_name) % RB_JS_CALL_SHARES];
}

void rb_js_call_free(struct rb_js_call *call)
{
    rb_arena_destroy(call->arena);
    free(call);
}

static void free_all(struct rb_list *calls)
{
    for (struct rb_list *link; (link = rb_list_pop(calls)) != NULL;) {
        rb_js_call_free(RB_CONTAINER(link, struct rb_js_call, link));
    }
}

void rb_js_inbox_init(struct rb_js_inbox *inbox)
{
    (void)pthread_mutex_init(&inbox->lock, NULL);
    rb_list_init(&inbox->calls);
}

void rb_js_inbox_deinit(struct rb_js_inbox *inbox)
{
    free_all(&inbox->calls);
    (void)pthread_mutex_destroy(&inbox->lock);
}

/* ---- sending ---- */

struct rb_js_call *rb_js_call_copy(const struct rb_js *js, const struct rb_js_call *call)
{
    struct rb_js_call *own = malloc(bytes_of(call));
    if (own == NULL) {
        rb_arena_destroy(call->arena);
        return NULL;
    }
    struct rb_writer out = rb_writer_over(own + 1, bytes_of(call) - sizeof(*call));
    *own = *call;
    own->from = js->options.home;
    own->account_name = rb_js_copy_into(&out, call->account_name);
    own->body = rb_js_copy_into(&out, call->body);
    return own;
}

static void post(struct rb_js *js, struct rb_js_call *call, uint32_t home)
{
    struct rb_js_inbox *inbox = &js->homes->inboxes[home];
    (void)pthread_mutex_lock(&inbox->lock);
    rb_list_append(&inbox->calls, &call->link);
    bool had_calls = atomic_exchange(&inbox->has_calls, true);
    (void)pthread_mutex_unlock(&inbox->lock);
    if (!had_calls && home != js->options.home) {
        rb_js_homes_wake(js->homes, home);
    }
}

bool rb_js_call_send(struct rb_js *js, const struct rb_js_call *call)
{
    struct rb_js_call *own = rb_js_call_copy(js, call);
    if (own != NULL) {
        post(js, own, call->to);
    }
    return own != NULL;
}

void rb_js_call_lend(struct rb_js *js, struct rb_js_call *call)
{
    call->lent = true;
    post(js, call, call->to);
}

bool rb_js_call_send_through(struct rb_js *js, const struct rb_js_call *call, uint32_t shard)
{
    struct rb_js_inbox *inbox = &js->homes->inboxes[call->to];
    rb_assert(call->arena == NULL);
    _Atomic uint64_t *const account_bytes = account_bytes_of(inbox, call);
    const bool fits = inbox->request_bytes < REQUEST_BYTES_MAX ||
                      *account_bytes < REQUEST_BYTES_MAX / RB_JS_CALL_SHARES;
    struct rb_js_call *own = fits ? rb_js_call_copy(js, call) : NULL;
    if (own != NULL) {
        own->bounded = true;
        js->through_shards |= UINT64_C(1) << shard;
        inbox->request_bytes += bytes_of(own);
        *account_bytes += bytes_of(own);
        post(js, own, shard);
    }
    return own != NULL;
}

void rb_js_call_send_all(struct rb_js *js, struct rb_js_call call, uint64_t homes)
{
    for (; homes != 0; homes &= homes - 1) {
        call.to = (uint32_t)__builtin_ctzll(homes);
        (void)rb_js_call_send(js, &call);
    }
}

/* ---- receiving ---- */

void rb_js_calls_begin(struct rb_js *js)
{
    struct rb_js_inbox *inbox = &js->homes->inboxes[js->options.home];
    if (inbox->has_calls) {
        (void)pthread_mutex_lock(&inbox->lock);
        rb_list_splice(&js->calls, &inbox->calls);
        inbox->has_calls = false;
        (void)pthread_mutex_unlock(&inbox->lock);
    }
}

static void run(struct rb_js *js, struct rb_js_call *call)
{
    if (call->to != js->options.home) {
        post(js, call, call->to);
        return;
    }
    if (call->lent) {
        call->take(js, call);
        return;
    }
    if (call->bounded) {
        struct rb_js_inbox *const inbox = &js->homes->inboxes[call->to];
        inbox->request_bytes -= bytes_of(call);
        *account_bytes_of(inbox, call) -= bytes_of(call);
    }
    call->account =
        call->account_name.len == 0 ? NULL : rb_js_account_named(js, call->account_name);
    if (call->account != NULL || call->account_name.len == 0) {
        call->take(js, call);
    }
    if (!call->kept) {
        rb_js_call_free(call);
    }
}

bool rb_js_calls_turn(struct rb_js *js)
{
    if (rb_list_empty(&js->calls)) {
        return false;
    }
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    do {
        run(js, RB_CONTAINER(rb_list_pop(&js->calls), struct rb_js_call, link));
    } while (!rb_list_empty(&js->calls) && !js->core->mail_tight && rb_pass_goes_on(&pass));
    return true;
}

void rb_js_calls_pass_on(struct rb_js *js)
{
    RB_LIST_EACH_SAFE (struct rb_js_call, call, &js->calls, link) {
        if (call->to != js->options.home) {
            rb_list_remove(&call->link);
            post(js, call, call->to);
        }
    }
}

bool rb_js_calls_wait(const struct rb_js *js)
{
    return !rb_list_empty(&js->calls) || js->homes->inboxes[js->options.home].has_calls;
}

void rb_js_calls_deinit(struct rb_js *js)
{
    free_all(&js->calls);
}
