/* handover.c - answers the messages that no leader stores while the lead of a stream moves.
 *
 *   takes the lead --> LEADS --5 s--> (none)
 *   planned change --> WITHDRAWN --the transfer fails--> LEADS
 *                          `--loses the lead--> HANDED_OVER --1 s--> LATE
 *   loses the lead otherwise, or closes --> LATE --5 s--> (none)
 *
 * Such messages get status 503, after which clients repeat them. A message that the next leader got
 * must not be refused.
 *
 * 1. Other shards and servers send messages here until they hear that this replica listens no more.
 *    RB_QUEUE_LATE takes them. One that this server got only for the stream was sent before the
 *    next leader was known. Of one that other subscribers drew here that is certain only while this
 *    replica knows of no next leader. Both need that all hear of the end of this leader's interest
 *    first. So before a planned change it ceases to listen a moment ahead.
 * 2. Until the next leader listens, a publisher's server answers "no responders", but only if the
 *    subject has no other subscribers. RB_REFUSING_QUEUE makes it do so in any case.
 * 3. A new leader joins RB_LEADING_QUEUE once it listens, which overrides the other two.
 * 4. Gateways carry none of these groups. So nothing is refused while the next leader may be in
 *    another cluster.
 */
#include <stdio.h>

#include "js/leader/leader_inside.h"
#include "js/replica/replica.h"

#define LATE_NS UINT64_C(5000000000)
#define TRANSFER_NS UINT64_C(1100000000) /* a transfer that has not ended by then has failed */
#define ACK_FORMS 2u

enum stage { LEADS, WITHDRAWN, HANDED_OVER, LATE };

struct rb_js_handover {
    struct rb_js_alarm alarm;
    enum stage stage;
    uint32_t count, cap;
    struct rb_internal_sub internals[];
};

static size_t bytes_of(uint32_t cap)
{
    return sizeof(struct rb_js_handover) + cap * sizeof(struct rb_internal_sub);
}

/* True if this server has subscribers, or the publisher's server knew of some. */
static bool has_others(const struct rb_match *match, const struct rb_msg *msg)
{
    bool routed = rb_msg_is_routed(msg);
    bool found = match->plain_count > 0 || match->remote.shards != 0 ||
                 (!routed && match->remote.peers != 0);
    for (uint32_t i = 0; i < match->group_count && !found; i++) {
        const struct rb_match_group *group = &match->groups[i];
        if (rb_queue_is_about_leader(group->queue)) {
            continue;
        }
        found = group->sub_count > 0;
        for (uint32_t k = 0; k < group->remote_count; k++) {
            found |= !routed || group->remotes[k].dest < RB_DEST_PEERS;
        }
    }
    return found;
}

/* Invariant 1. */
static bool take_late(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_stream *stream = ctx;
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    bool succeeded = (status.leader.node != 0 && status.leader.node != status.self.node) ||
                     status.term > stream->led_term + 1;
    bool listens =
        stream->leader != NULL && stream->leader->capture_count > 0; /* again, after an update */
    if (!listens && msg->reply.len > 0 &&
        (!succeeded || !has_others(rb_account_match(account, msg->subject, NULL), msg))) {
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("503"), RB_S(""));
    }
    return true;
}

/* Invariants 2 and 3: the membership is all that counts. */
static bool take_nothing(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return false;
}

/* Joins a queue group for the stream's subjects. Without memory the messages get no answer. */
static void join(struct rb_js_stream *stream, struct rb_js_handover *handover,
                 struct rb_slice queue, rb_internal_take take)
{
    const struct rb_doc_strings *subjects = &stream->config->subjects;
    uint32_t first = stream->config->no_ack ? subjects->count : 0;
    uint32_t end = subjects->count + (handover->stage == WITHDRAWN ? 0 : ACK_FORMS);
    for (uint32_t i = first; i < end; i++) {
        char acks[32 + RB_JS_NAME_MAX];
        (void)snprintf(acks, sizeof(acks), "$JS.ACK.%s%.*s.>", i == subjects->count ? "" : "*.*.",
                       RB_S_ARG(stream->name));
        struct rb_slice subject = i < subjects->count ? subjects->items[i] : rb_slice_text(acks);
        struct rb_internal_sub *internal = &handover->internals[handover->count];
        *internal = (struct rb_internal_sub){ .take = take, .ctx = stream, .queue = queue };
        handover->count += rb_js_listen(stream->account, subject, internal) == RB_OK;
    }
}

/* False: memory was refused, and the stage before has ended. */
static bool begin(struct rb_js_stream *stream, enum stage stage)
{
    struct rb_js *js = stream->account->js;
    bool planned = stage == WITHDRAWN || stage == HANDED_OVER;
    uint32_t cap = (stream->config->subjects.count + ACK_FORMS) * (planned ? 2 : 1);
    struct rb_js_handover *handover = rb_alloc(js->budget, bytes_of(cap));
    if (handover == NULL) {
        rb_js_handover_end(stream);
        return false;
    }
    handover->cap = cap;
    handover->stage = stage;
    if (stage == LEADS) {
        join(stream, handover, RB_LEADING_QUEUE, take_nothing);
    } else if (!stream->spans_clusters) {
        join(stream, handover, rb_queue_name(RB_QUEUE_LATE), take_late);
    }
    if (planned && !stream->spans_clusters &&
        !rb_js_replica_has_old_member(&stream->group)) { /* it lacks invariant 3 */
        join(stream, handover, RB_REFUSING_QUEUE, take_nothing);
    }
    rb_timer_init(&handover->alarm.timer, RB_JS_TIMER_STREAM);
    handover->alarm.owner = stream;
    rb_wheel_arm(&js->wheel, &handover->alarm.timer,
                 js->now_ns + (planned ? TRANSFER_NS : LATE_NS));
    rb_js_handover_end(stream); /* only now, so that other shards never see a gap */
    stream->handover = handover;
    return true;
}

void rb_js_handover_lead(struct rb_js_stream *stream)
{
    stream->led_term = rb_js_group_status(&stream->group).term;
    if (stream->replicated && stream->led_term > 1) {
        (void)begin(stream, LEADS);
    } else {
        rb_js_handover_end(stream);
    }
}

void rb_js_handover_begin(struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    if (stream->leader != NULL && stream->leader->listening && js->peers != NULL && !js->closing) {
        const struct rb_js_handover *handover = stream->handover;
        (void)begin(stream, handover != NULL && handover->stage == WITHDRAWN ? HANDED_OVER : LATE);
    }
}

bool rb_js_handover_withdraw(struct rb_js_stream *stream)
{
    if (stream->leader == NULL || stream->leader->capture_count == 0 || !begin(stream, WITHDRAWN)) {
        return false;
    }
    rb_js_stream_unlisten_subjects(stream);
    return true;
}

void rb_js_handover_timer(struct rb_js_stream *stream)
{
    enum stage stage = stream->handover->stage;
    if (stage == WITHDRAWN && rb_js_stream_leads(stream) && stream->leader->listening) {
        if (rb_js_stream_listen(stream) == RB_OK) {
            (void)begin(stream, LEADS);
        } else {
            rb_js_handover_end(stream);
            rb_js_stream_go_offline(stream, "memory budget spent: its subjects are not subscribed");
        }
    } else if (stage == HANDED_OVER) {
        (void)begin(stream, LATE);
    } else {
        rb_js_handover_end(stream);
    }
}

void rb_js_handover_end(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_handover *handover = stream->handover;
    if (handover == NULL) {
        return;
    }
    for (uint32_t i = 0; i < handover->count; i++) {
        rb_account_unlisten(stream->account->account, &handover->internals[i]);
    }
    rb_wheel_disarm(&js->wheel, &handover->alarm.timer);
    rb_free(js->budget, handover, bytes_of(handover->cap));
    stream->handover = NULL;
}
