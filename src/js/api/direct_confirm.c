/* direct_confirm.c - see direct_confirm.h. */
#include "js/api/direct_confirm.h"

#include "js/replica/replica.h"

#define WAIT_NS UINT64_C(2000000000)
#define REPEAT_NS UINT64_C(50000000)
#define REFUSED_MAX 1024u /* at a time */

static struct rb_js_barrier *first_of(const struct rb_list *gets)
{
    return RB_CONTAINER(gets->next, struct rb_js_barrier, link);
}

/* Refuses at most `most` gets that came by `by_ns`. */
static void refuse(struct rb_list *gets, uint64_t by_ns, uint32_t most)
{
    for (; most > 0 && !rb_list_empty(gets) && first_of(gets)->since_ns <= by_ns; most--) {
        rb_js_deferred_refuse(first_of(gets), RB_S("503 Read Not Confirmed"));
    }
}

/* Begins the next read, or repeats the one under way. */
static void ask(struct rb_js_confirm *confirm)
{
    struct rb_js *js = confirm->stream->account->js;
    if (rb_list_empty(&confirm->covered)) {
        rb_list_remove(&confirm->read.link); /* invariant 1 */
        rb_list_splice(&confirm->covered, &confirm->next);
    }
    if (rb_list_empty(&confirm->covered)) {
        rb_wheel_disarm(&js->wheel, &confirm->timed.timer);
        return;
    }
    rb_wheel_arm(&js->wheel, &confirm->timed.timer, js->now_ns + REPEAT_NS);
    rb_js_replica_read(&confirm->stream->group, &confirm->read);
}

/* After an error the timer begins another read for the same gets. */
static void confirmed(struct rb_js_read *read, enum rb_err err)
{
    struct rb_js_confirm *confirm = RB_CONTAINER(read, struct rb_js_confirm, read);
    if (err != RB_OK) {
        return;
    }
    for (struct rb_list *link; (link = rb_list_pop(&confirm->covered)) != NULL;) {
        rb_js_barrier_add(RB_CONTAINER(link, struct rb_js_barrier, link));
    }
    ask(confirm);
}

static void fired(struct rb_js_api_timed *timed)
{
    struct rb_js_confirm *confirm = RB_CONTAINER(timed, struct rb_js_confirm, timed);
    uint64_t now_ns = confirm->stream->account->js->now_ns;
    if (now_ns >= WAIT_NS) {
        refuse(&confirm->covered, now_ns - WAIT_NS, REFUSED_MAX);
        refuse(&confirm->next, now_ns - WAIT_NS, REFUSED_MAX);
    }
    ask(confirm);
}

void rb_js_confirm_init(struct rb_js_confirm *confirm)
{
    *confirm = (struct rb_js_confirm){ .read.done = confirmed, .timed.fired = fired };
    rb_list_init(&confirm->next);
    rb_list_init(&confirm->covered);
    rb_list_init(&confirm->read.link);
    rb_timer_init(&confirm->timed.timer, RB_JS_TIMER_API);
}

void rb_js_confirm_deinit(struct rb_js_confirm *confirm)
{
    if (confirm->stream != NULL) {
        rb_list_remove(&confirm->read.link);
        rb_wheel_disarm(&confirm->stream->account->js->wheel, &confirm->timed.timer);
        refuse(&confirm->covered, UINT64_MAX, UINT32_MAX);
        refuse(&confirm->next, UINT64_MAX, UINT32_MAX);
    }
}

void rb_js_confirm_get(struct rb_js_confirm *confirm, struct rb_js_stream *stream,
                       struct rb_slice name, const struct rb_msg *msg, rb_js_deferred_take take)
{
    struct rb_js_barrier *get = rb_js_deferred_create(stream, name, msg, take);
    if (get == NULL) { /* invariant 2 */
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("429 Too Many Requests"),
                          RB_S(""));
        return;
    }
    confirm->stream = stream;
    get->since_ns = stream->account->js->now_ns;
    rb_list_append(&confirm->next, &get->link);
    if (rb_list_empty(&confirm->covered)) {
        ask(confirm);
    }
}
