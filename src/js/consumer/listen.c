/* listen.c - pull requests as a replica that follows hears them.
 *
 * Only the leader serves pull requests, and no log has them. When it dies or hangs, their clients
 * would wait until their own timeouts. So followers listen, too, and keep the reply subjects. The
 * next leader ends those requests with 409 Leadership Change, and their clients ask again.
 *
 * 1. A follower does not know which requests were served. It keeps the newest max_waiting of those that
 *    have not expired and whose clients still listen; a status for one that was served does no harm.
 * 2. A leader that gives its lead away ends the requests that it has. Only those that may have been on
 *    their way to it are left for the next one.
 * 3. Followers of a group that stays without a leader stop listening, so clients hear that nobody
 *    responds.
 */
#include <string.h>

#include "js/consumer/consumer_inside.h"

#define UNDERWAY_NS UINT64_C(100000000)

struct overheard {
    struct rb_list link; /* in consumer->inside->overheard, oldest first */
    uint64_t heard_ns, expires_ns;
    size_t reply_len;
    uint8_t reply[];
};

static struct overheard *of_link(struct rb_list *link)
{
    return RB_CONTAINER(link, struct overheard, link);
}

static void forget(struct rb_js_consumer *consumer, struct overheard *one)
{
    rb_list_remove(&one->link);
    consumer->inside->overheard_count--;
    rb_free(rb_js_consumer_js(consumer)->budget, one, sizeof(*one) + one->reply_len);
}

static bool may_be_open(const struct rb_js_consumer *consumer, const struct overheard *one)
{
    struct rb_js_account *account = consumer->stream->account;
    return account->js->now_ns < one->expires_ns &&
           rb_account_wanted(account->account, rb_slice_of(one->reply, one->reply_len));
}

void rb_js_consumer_overheard(struct rb_js_consumer *consumer, struct rb_slice reply,
                              uint64_t wait_ns)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    for (struct rb_list *at = in->overheard.prev; at != &in->overheard; at = at->prev) {
        if (rb_slice_equal(rb_slice_of(of_link(at)->reply, of_link(at)->reply_len), reply)) {
            forget(consumer, of_link(at));
            break;
        }
    }
    while (in->overheard_count > 0 && (in->overheard_count >= consumer->config->max_waiting ||
                                       !may_be_open(consumer, of_link(in->overheard.next)))) {
        forget(consumer, of_link(in->overheard.next));
    }
    struct overheard *one = rb_alloc(js->budget, sizeof(*one) + reply.len);
    if (one == NULL) {
        return;
    }
    one->heard_ns = js->now_ns;
    one->expires_ns = wait_ns > UINT64_MAX - js->now_ns ? UINT64_MAX : js->now_ns + wait_ns;
    one->reply_len = reply.len;
    memcpy(one->reply, reply.ptr, reply.len);
    rb_list_append(&in->overheard, &one->link);
    in->overheard_count++;
}

void rb_js_consumer_end_overheard(struct rb_js_consumer *consumer, bool tell)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_stream *stream = consumer->stream;
    if (in->overheard_count == 0) {
        return;
    }
    uint64_t given_ns = rb_js_stream_leads(stream) ? stream->given_ns : 0;
    while (in->overheard_count > 0) {
        struct overheard *one = of_link(in->overheard.next);
        if (tell && one->heard_ns + UNDERWAY_NS >= given_ns && may_be_open(consumer, one)) {
            rb_js_send_status(stream->account, rb_slice_of(one->reply, one->reply_len), RB_S(""),
                              RB_S("409 Leadership Change"), RB_S(""));
        }
        forget(consumer, one);
    }
}
