/* barrier.c - delays requests until earlier commands are applied (barrier.h).
 *
 * js->barriers->waiting is in order of arrival. A request that changes something proposes a command when it
 * runs, and later requests wait for that command as well; account->asked_ns is the time of the
 * proposal.
 */
#include "js/stream/barrier.h"

#include <string.h>

#define WAIT_MAX_NS UINT64_C(2000000000)
#define RUN_MAX 128u /* requests of one turn, fewer if they take long; the rest runs in the next */

/* A copy of a message that a subscription of a stream received. */
struct deferred {
    struct rb_js_barrier barrier;
    rb_js_deferred_take take;
    struct rb_slice name;
    struct rb_msg msg;
    size_t bytes;
    uint8_t text[];
};

void rb_js_barriers_init(struct rb_js_barriers *barriers)
{
    rb_list_init(&barriers->waiting);
}

void rb_js_barrier_add(struct rb_js_barrier *barrier)
{
    barrier->since_ns = 0;
    rb_list_append(&barrier->account->js->barriers->waiting, &barrier->link);
}

/* When the oldest operation under way for `stream` began; UINT64_MAX: none is. */
static uint64_t begun_ns(const struct rb_js_stream *stream)
{
    if (stream->phase == RB_JS_STREAM_OPENING) {
        return stream->recovery != NULL ? UINT64_MAX : stream->made_ns;
    }
    return rb_js_group_oldest(&stream->group);
}

/* The same for all streams of an account, looked up once per turn. */
struct oldest {
    const struct rb_js_account *account;
    uint64_t ns;
};

static uint64_t oldest_of(struct oldest *oldest, const struct rb_js_account *account)
{
    if (oldest->account != account) {
        *oldest = (struct oldest){ account, UINT64_MAX };
        RB_LIST_EACH (const struct rb_js_stream, stream, &account->streams, link) {
            uint64_t ns = begun_ns(stream);
            oldest->ns = ns < oldest->ns ? ns : oldest->ns;
        }
    }
    return oldest->ns;
}

static bool waits(const struct rb_js_barrier *barrier, struct oldest *oldest, uint64_t now_ns)
{
    struct rb_js_account *account = barrier->account;
    const struct rb_js_stream *stream =
        barrier->stream.len == 0 ? NULL : rb_js_stream_any(account, barrier->stream);
    if (stream != NULL && rb_js_group_suspended(&stream->group)) {
        return true; /* that ends without the disk's help */
    }
    if (now_ns - barrier->since_ns >= WAIT_MAX_NS) {
        return false;
    }
    uint64_t since_ns =
        account->asked_ns > barrier->since_ns ? account->asked_ns : barrier->since_ns;
    if (barrier->stream.len == 0) {
        return account->admitting.count > 0 || oldest_of(oldest, account) <= since_ns;
    }
    return rb_js_is_admitting(account, barrier->stream) ||
           (stream != NULL && begun_ns(stream) <= since_ns);
}

uint64_t rb_js_barriers_due(const struct rb_js *js)
{
    if (rb_list_empty(&js->barriers->waiting)) {
        return UINT64_MAX;
    }
    const struct rb_js_barrier *first =
        RB_CONTAINER(js->barriers->waiting.next, const struct rb_js_barrier, link);
    const struct rb_js_barrier *last =
        RB_CONTAINER(js->barriers->waiting.prev, const struct rb_js_barrier, link);
    return js->barriers->more || last->since_ns == 0 ? 0 : first->since_ns + WAIT_MAX_NS;
}

bool rb_js_barriers_turn(struct rb_js *js, bool worked)
{
    struct rb_list all;
    struct oldest oldest = { NULL, 0 };
    uint32_t count = 0;
    uint64_t end_ns = 0;
    if (rb_list_empty(&js->barriers->waiting) || (!worked && rb_js_barriers_due(js) > js->now_ns)) {
        return false;
    }
    rb_list_init(&all);
    rb_list_splice(&all, &js->barriers->waiting);
    for (bool more = true; more && !js->core->mail_tight && !rb_list_empty(&all);) {
        struct rb_js_barrier *barrier = RB_CONTAINER(rb_list_pop(&all), struct rb_js_barrier, link);
        struct rb_js_account *account = barrier->account;
        bool changes = barrier->changes;
        uint64_t now_ns = rb_env_now(js->env);
        barrier->since_ns = barrier->since_ns == 0 ? now_ns : barrier->since_ns;
        if (waits(barrier, &oldest, now_ns)) {
            rb_list_append(&js->barriers->waiting, &barrier->link);
            continue;
        }
        barrier->run(barrier); /* frees it */
        count++;
        end_ns = count == 1 ? now_ns + RB_PASS_NS : end_ns;
        more = count < RUN_MAX && rb_env_now(js->env) < end_ns;
        if (changes) {
            account->asked_ns = rb_env_now(js->env);
            oldest.account = NULL;
        }
    }
    js->barriers->more = !rb_list_empty(&all);
    rb_list_splice(&js->barriers->waiting, &all);
    return count > 0;
}

/* ---- messages ---- */

static void free_deferred(struct deferred *deferred)
{
    struct rb_js *js = deferred->barrier.account->js;
    rb_list_remove(&deferred->barrier.link);
    js->barriers->deferred_count--;
    rb_free(js->budget, deferred, deferred->bytes);
}

static void run_deferred(struct rb_js_barrier *barrier)
{
    struct deferred *deferred = RB_CONTAINER(barrier, struct deferred, barrier);
    deferred->take(barrier->account, rb_js_stream_find(barrier->account, barrier->stream),
                   deferred->name, &deferred->msg);
    free_deferred(deferred);
}

/* True if earlier commands are not applied yet. Acknowledgements of this turn also count where they
 * remove messages. */
static bool is_behind(const struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    return rb_js_group_busy(&stream->group) || !rb_list_empty(&js->barriers->waiting) ||
           (stream->config->retention != RB_JS_LIMITS && !rb_list_empty(&js->ready));
}

struct rb_js_barrier *rb_js_deferred_create(struct rb_js_stream *stream, struct rb_slice name,
                                            const struct rb_msg *msg, rb_js_deferred_take take)
{
    struct rb_js *js = stream->account->js;
    if (js->barriers->deferred_count >= RB_JS_DEFERRED_MAX) {
        return NULL;
    }
    size_t len = stream->name.len + name.len + msg->subject.len + msg->reply.len + msg->payload.len;
    struct deferred *deferred = rb_alloc(js->budget, sizeof(*deferred) + len);
    if (deferred == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(deferred->text, len);
    deferred->bytes = sizeof(*deferred) + len;
    deferred->take = take;
    deferred->barrier.account = stream->account;
    deferred->barrier.run = run_deferred;
    deferred->barrier.stream = rb_js_copy_into(&out, stream->name);
    deferred->name = rb_js_copy_into(&out, name);
    deferred->msg.subject = rb_js_copy_into(&out, msg->subject);
    deferred->msg.reply = rb_js_copy_into(&out, msg->reply);
    deferred->msg.payload = rb_js_copy_into(&out, msg->payload);
    deferred->msg.header_len = msg->header_len;
    js->barriers->deferred_count++;
    return &deferred->barrier;
}

bool rb_js_defer(struct rb_js_stream *stream, struct rb_slice name, const struct rb_msg *msg,
                 rb_js_deferred_take take)
{
    struct rb_js_barrier *barrier =
        is_behind(stream) ? rb_js_deferred_create(stream, name, msg, take) : NULL;
    if (barrier != NULL) {
        rb_js_barrier_add(barrier);
    }
    return barrier != NULL;
}

void rb_js_deferred_refuse(struct rb_js_barrier *barrier, struct rb_slice line)
{
    struct deferred *deferred = RB_CONTAINER(barrier, struct deferred, barrier);
    rb_js_send_status(barrier->account, deferred->msg.reply, RB_S(""), line, RB_S(""));
    free_deferred(deferred);
}

void rb_js_deferred_end(struct rb_js_account *account)
{
    RB_LIST_EACH_SAFE (struct rb_js_barrier, barrier, &account->js->barriers->waiting, link) {
        if (barrier->account == account && barrier->run == run_deferred) {
            rb_js_deferred_refuse(barrier, RB_S("503"));
        }
    }
}
