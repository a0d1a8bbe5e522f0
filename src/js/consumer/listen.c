/* listen.c - the subscriptions for pulls, and what a replica that follows does with a pull.
 *
 * Only the leader serves pull requests, and no log has them. When it dies or hangs, their clients
 * would wait until their own timeouts. So followers listen, too, and keep the reply subjects. The
 * next leader ends those pulls (delivery/pull.c), and their clients ask again.
 *
 * 1. A follower does not know which pulls were served. It keeps the newest max_waiting of those that
 *    have not expired and whose clients still listen; a status for one that was served does no harm.
 * 2. A leader that gives its lead away ends the pulls that it has. Only those that may have been on
 *    their way to it are left for the next one. An heir serves those that it has inherited.
 * 3. Followers of a group that stays without a leader stop listening, so clients hear that nobody
 *    responds. They keep the reply subjects, since libraries then wait for a missed heartbeat.
 * 4. The next leader may have been down, cut off or deaf when a pull came. So a follower ends the pulls
 *    from before an election, too, and those that it has heard without a leader. It waits SETTLE_NS:
 *    a client that the leader has told has replaced its pull by then.
 */
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "js/stream/growth.h"

#define UNDERWAY_NS UINT64_C(100000000)
#define SETTLE_NS UINT64_C(400000000)
#define FINDING_NS                                                                                 \
    UINT64_C(1000000000) /* in which a server that has started finds a leader that is there */
/* Of the newest pulls; an older one with the same inbox is kept beside it. */
#define COMPARED_MAX 512u
#define REST_MAX ((uint64_t)INT32_MAX / 2) /* libraries read a rest as a 32-bit number */

struct overheard {
    struct rb_list link; /* in consumer->life->overheard, oldest first */
    uint64_t heard_ns, expires_ns;
    size_t reply_len;
    uint64_t batch, bytes;         /* of all pulls with this reply subject */
    uint64_t batch_max, bytes_max; /* of one of them */
    uint64_t
        missed_ns; /* a leader that is found from this time on may lack it; UINT64_MAX: only after an election */
    bool diverted;
    bool stranded; /* invariant 3 */
    uint8_t reply[];
};

static struct overheard *of_link(struct rb_list *link)
{
    return RB_CONTAINER(link, struct overheard, link);
}

static void forget(struct rb_js_consumer *consumer, struct overheard *one)
{
    rb_list_remove(&one->link);
    consumer->life->overheard_count--;
    rb_free(consumer->stream->budget, one, sizeof(*one) + one->reply_len);
}

static bool may_be_open(const struct rb_js_consumer *consumer, const struct overheard *one)
{
    struct rb_js_account *account = consumer->stream->account;
    return account->js->now_ns < one->expires_ns &&
           rb_account_wanted(account->account, rb_slice_of(one->reply, one->reply_len));
}

/* A client that is told too small a rest waits for the difference. Libraries fill a buffer with
 * their first pull and top it up with the later ones, so the sum has a bound. */
static void add_rest(struct overheard *one, struct rb_js_pull_rest rest)
{
    one->batch_max = rb_max(one->batch_max, rb_min(rest.batch, REST_MAX));
    one->bytes_max = rb_max(one->bytes_max, rb_min(rest.bytes, REST_MAX));
    one->batch = rb_min(one->batch + rest.batch, 2 * one->batch_max);
    one->bytes = rb_min(one->bytes + rest.bytes, 2 * one->bytes_max);
}

static void turn_away(struct rb_js_consumer *consumer, const struct overheard *one)
{
    rb_js_pull_turn_away(consumer, rb_slice_of(one->reply, one->reply_len),
                         (struct rb_js_pull_rest){ .batch = one->batch, .bytes = one->bytes });
}

/* The server that a pull enters sends it to all replicas that it can reach. If that is another
 * server, a leader that this one has merely not heard of yet has the pull. */
static uint64_t missed_from(const struct rb_js_stream *stream, const struct rb_msg *msg)
{
    const struct rb_js_group_status status = rb_js_group_status(&stream->group);
    if (msg == NULL || status.leader.node != 0 || status.transfers) {
        return UINT64_MAX;
    }
    return stream->account->js->now_ns + (msg->origin.kind == RB_ORIGIN_ROUTE ? FINDING_NS : 0);
}

/* `msg` is NULL for a pull that this replica had as the leader. */
static void keep_overheard(struct rb_js_consumer *consumer, struct rb_slice reply,
                           struct rb_js_pull_rest rest, const struct rb_msg *msg)
{
    struct overheard before = { 0 };
    struct rb_js_consumer_life *life = consumer->life;
    struct rb_js *js = rb_js_consumer_js(consumer);
    uint32_t compared = 0;
    for (struct rb_list *at = life->overheard.prev;
         at != &life->overheard && compared++ < COMPARED_MAX; at = at->prev) {
        if (rb_slice_equal(rb_slice_of(of_link(at)->reply, of_link(at)->reply_len), reply)) {
            before = js->now_ns < of_link(at)->expires_ns ? *of_link(at) : before;
            forget(consumer, of_link(at));
            break;
        }
    }
    while (life->overheard_count > 0 && (life->overheard_count >= consumer->config->max_waiting ||
                                         !may_be_open(consumer, of_link(life->overheard.next)))) {
        forget(consumer, of_link(life->overheard.next));
    }
    const size_t bytes = sizeof(struct overheard) + reply.len;
    if (!rb_js_growth_admit_request(consumer->stream, life->overheard_count * bytes)) {
        forget(consumer, of_link(life->overheard.next));
    }
    struct overheard *one = rb_alloc(consumer->stream->budget, bytes);
    if (one == NULL) {
        return;
    }
    *one = before;
    add_rest(one, rest);
    one->heard_ns = js->now_ns;
    one->expires_ns = js->now_ns + rb_min(rest.wait_ns, UINT64_MAX - js->now_ns);
    one->diverted = msg != NULL && (msg->flags & RB_MSG_REFUSED) != 0;
    one->missed_ns = one->diverted ? UINT64_MAX : missed_from(consumer->stream, msg);
    one->stranded = false;
    one->reply_len = reply.len;
    memcpy(one->reply, reply.ptr, reply.len);
    rb_list_append(&life->overheard, &one->link);
    life->overheard_count++;
}

void rb_js_consumer_end_overheard(struct rb_js_consumer *consumer, bool tell)
{
    struct rb_js_stream *stream = consumer->stream;
    uint64_t given_ns = rb_js_stream_leads(stream) ? stream->lead.given_ns : 0;
    while (consumer->life->overheard_count > 0) {
        struct overheard *one = of_link(consumer->life->overheard.next);
        const bool inherited = stream->lead.inherited_ns != 0 &&
                               (one->diverted || one->heard_ns <= stream->lead.inherited_ns);
        if (tell && !inherited && one->heard_ns + UNDERWAY_NS >= given_ns &&
            may_be_open(consumer, one)) {
            turn_away(consumer, one);
        }
        forget(consumer, one);
    }
}

static bool on_next(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_consumer *consumer = ctx;
    const bool diverted = (msg->flags & RB_MSG_REFUSED) != 0;
    if (diverted && consumer->opened && consumer->stream->lead.inherited_ns != 0) {
        return true; /* the heir has its own copy */
    }
    if (msg->reply.len > 0 && consumer->opened && !diverted) {
        rb_js_stream_works(consumer->stream, 0, msg->from);
        rb_js_pull_on_message(consumer, msg);
    } else if (msg->reply.len > 0) {
        const struct rb_js_pull_rest rest = rb_js_pull_rest_of(rb_msg_body(msg));
        if (rest.wait_ns != 0) {
            keep_overheard(consumer, msg->reply, rest, msg);
        }
    }
    return true;
}

static void keep_given(struct rb_js_consumer *consumer, struct rb_slice reply,
                       struct rb_js_pull_rest rest)
{
    keep_overheard(consumer, reply, rest, NULL);
}

void rb_js_consumer_give_pulls(struct rb_js_consumer *consumer, struct rb_out *out)
{
    rb_js_pulls_give(consumer, out, keep_given);
}

void rb_js_consumers_end_given(struct rb_js_stream *stream)
{
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        rb_js_consumer_end_overheard(consumer, true);
    }
}

void rb_js_consumer_take_diverted(struct rb_js_consumer *consumer, const struct rb_msg *msg)
{
    rb_js_pull_on_message(consumer, msg);
}

void rb_js_consumer_refuse_diverted(struct rb_js_consumer *consumer, const struct rb_msg *msg)
{
    rb_js_pull_turn_away(consumer, msg->reply, rb_js_pull_rest_of(rb_msg_body(msg)));
}

enum rb_err rb_js_listen_for_pulls(struct rb_js_account *account, struct rb_slice domain,
                                   struct rb_slice stream, struct rb_slice consumer,
                                   struct rb_internal_sub *internal)
{
    char subject[3 * RB_JS_NAME_MAX + 300];
    const int len =
        snprintf(subject, sizeof(subject), "$JS.%.*s%sAPI.CONSUMER.MSG.NEXT.%.*s.%.*s",
                 RB_S_ARG(domain), domain.len > 0 ? "." : "", RB_S_ARG(stream), RB_S_ARG(consumer));
    const enum rb_err err =
        (size_t)len >= sizeof(subject)
            ? RB_ERR_INVALID
            : rb_js_listen(account, rb_slice_of(subject, (size_t)len), internal);
    if (err != RB_OK) {
        internal->take = NULL;
    }
    return err;
}

static enum rb_err listen_next(struct rb_js_consumer *consumer, struct rb_internal_sub *internal,
                               struct rb_slice domain)
{
    const struct rb_js_stream *stream = consumer->stream;
    internal->take = on_next;
    internal->ctx = consumer;
    internal->set = &consumer->stream->subs;
    return rb_js_listen_for_pulls(stream->account, domain, stream->name, consumer->name, internal);
}

void rb_js_consumer_listen(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_life *life = consumer->life;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (life->next.take != NULL) {
        return;
    }
    enum rb_err err = listen_next(consumer, &life->next, RB_S(""));
    if (err == RB_OK && js->settings->domain.len > 0) {
        life->next_domain = rb_alloc(consumer->stream->budget, sizeof(*life->next_domain));
        err = life->next_domain == NULL
                  ? RB_ERR_MEMORY
                  : listen_next(consumer, life->next_domain, js->settings->domain);
        if (err != RB_OK) {
            rb_free(consumer->stream->budget, life->next_domain, sizeof(*life->next_domain));
            life->next_domain = NULL;
        }
    }
    if (err != RB_OK) {
        rb_log_err(js->text_log,
                   "jetstream: a consumer takes no pull requests stream=%.*s consumer=%.*s "
                   "reason=\"%s\"",
                   RB_S_ARG(consumer->stream->name), RB_S_ARG(consumer->name), rb_err_text(err));
    }
}

void rb_js_consumer_unlisten(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_life *life = consumer->life;
    struct rb_account *account = consumer->stream->account->account;
    if (life->next.take != NULL) {
        rb_account_unlisten(account, &life->next);
        life->next.take = NULL;
    }
    if (life->next_domain != NULL) {
        rb_account_unlisten(account, life->next_domain);
        rb_free(consumer->stream->budget, life->next_domain, sizeof(*life->next_domain));
        life->next_domain = NULL;
    }
}

bool rb_js_follower_has_settled(const struct rb_js_stream *stream,
                                const struct rb_js_group_status *status)
{
    return status->leader.node != 0 && status->leader.node != status->self.node &&
           stream->account->js->now_ns >= status->found_ns + SETTLE_NS;
}

/* Invariant 4. */
static void end_missed(struct rb_js_consumer *consumer)
{
    const struct rb_js_group_status status = rb_js_group_status(&consumer->stream->group);
    if (!rb_js_follower_has_settled(consumer->stream, &status)) {
        return;
    }
    RB_LIST_EACH_SAFE (struct overheard, one, &consumer->life->overheard, link) {
        if (one->heard_ns <= status.elected_ns || one->missed_ns <= status.found_ns) {
            if (may_be_open(consumer, one)) {
                turn_away(consumer, one);
            }
            forget(consumer, one);
        }
    }
}

/* Invariant 3. A client that would see no change of leader on nats-server is left waiting. */
static void strand(struct rb_js_consumer *consumer)
{
    RB_LIST_EACH_SAFE (struct overheard, one, &consumer->life->overheard, link) {
        if (!may_be_open(consumer, one)) {
            forget(consumer, one);
        } else if (!one->stranded) {
            one->stranded = true;
            one->diverted = false;
            one->expires_ns = UINT64_MAX;
            one->missed_ns = rb_js_consumer_js(consumer)->now_ns;
            if (!rb_js_consumer_hides_leader(consumer)) {
                turn_away(consumer, one);
            }
        }
    }
}

void rb_js_consumer_overhear(struct rb_js_consumer *consumer)
{
    const struct rb_js_stream *stream = consumer->stream;
    if (!stream->replicated || rb_js_stream_leads(stream) || rb_js_consumer_is_push(consumer)) {
        rb_js_consumer_unlisten(consumer);
        rb_js_consumer_end_overheard(consumer, true);
    } else if (stream->consumers.is_deaf) {
        rb_js_consumer_unlisten(consumer);
        strand(consumer);
    } else {
        rb_js_consumer_listen(consumer);
        if (consumer->life->overheard_count > 0) {
            end_missed(consumer);
        }
    }
}
