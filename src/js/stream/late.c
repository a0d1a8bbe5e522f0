/* late.c - answers the messages that no leader stores while the lead of a stream moves.
 *
 *   takes the lead --> LEADS --5 s--> (none)
 *   planned change --> WITHDRAWN --the transfer fails--> LEADS
 *                          `--loses the lead--> HANDED_OVER --the next leader listens--> LATE
 *   loses the lead otherwise, or closes --> LATE --5 s--> (none)
 *
 * Such messages get status 503, after which clients repeat them. A message that the next leader got
 * must not be refused.
 *
 * 1. Other shards and servers send messages here until they hear that this replica listens no more.
 *    RB_LATE_QUEUE takes them. One that this server got only for the stream was sent before the
 *    next leader was known. Of one that other subscribers drew here that is certain only while this
 *    replica knows of no next leader. Both need that all hear of the end of this leader's interest
 *    first. So before a planned change it ceases to listen a moment ahead.
 * 2. Until the next leader listens, a publisher's server answers "no responders", but only if the
 *    subject has no other subscribers. If it has, RB_REFUSING_QUEUE draws the message here.
 * 3. A new leader joins RB_LEADING_QUEUE before it listens. A server that sends it a message so
 *    knows not to use RB_REFUSING_QUEUE; one that has not heard of it yet marks the message as
 *    refused. LEADS lasts longer than other servers use RB_REFUSING_QUEUE.
 */
#include <stdio.h>

#include "js/group/voters.h"
#include "js/stream/stream_inside.h"

#define LATE_NS UINT64_C(5000000000)
#define TRANSFER_NS UINT64_C(1100000000) /* a transfer that has not ended by then has failed */
#define LOOK_NS UINT64_C(50000000)
#define ACK_FORMS 2u
#define ACK_BYTES (32 + RB_JS_NAME_MAX)
_Static_assert(LATE_NS > TRANSFER_NS + RB_REFUSING_NS, "invariant 3");

enum stage { LEADS, WITHDRAWN, HANDED_OVER, LATE };

struct rb_js_late {
    struct rb_js_alarm alarm;
    enum stage stage;
    uint64_t end_ns;
    uint32_t count, cap;
    struct rb_special specials[];
};

static size_t bytes_of(uint32_t cap)
{
    return sizeof(struct rb_js_late) + cap * sizeof(struct rb_special);
}

static void refuse(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    bool listens = stream->inside->capture_count > 0; /* again, after an update */
    if (!listens && msg->reply.len > 0) {
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("503"), RB_S(""));
    }
}

/* True if this server has subscribers, or the publisher's server knew of some. */
static bool has_others(const struct rb_match *match, const struct rb_msg *msg)
{
    bool routed = (msg->flags & RB_MSG_ROUTED) != 0;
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
    struct rb_js_voters_status status = rb_js_voters_status(&stream->group);
    bool succeeded = (status.leader.node != 0 && status.leader.node != status.self.node) ||
                     status.term > stream->inside->led_term + 1;
    if (!succeeded || !has_others(rb_sublist_match(account->sublist, msg->subject), msg)) {
        refuse(stream, msg);
    }
    return true;
}

/* False when the timer is overdue: a server that was suspended reads its input first. */
static bool is_in(const struct rb_js_stream *stream, enum stage stage)
{
    const struct rb_js_late *late = stream->inside->late;
    return late != NULL && late->stage == stage && stream->account->js->now_ns < late->end_ns;
}

/* Invariant 2. */
static bool take_drawn(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    if (is_in(ctx, WITHDRAWN) || is_in(ctx, HANDED_OVER)) {
        refuse(ctx, msg);
    }
    return true;
}

/* Invariant 3: the membership is all that counts. */
static bool take_nothing(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return false;
}

static struct rb_slice ack_subject(const struct rb_js_stream *stream, uint32_t form,
                                   char out[ACK_BYTES])
{
    (void)snprintf(out, ACK_BYTES, "$JS.ACK.%s%.*s.>", form == 0 ? "" : "*.*.",
                   RB_S_ARG(stream->name));
    return rb_slice_text(out);
}

/* Joins a queue group for the stream's subjects. Without memory the messages get no answer. */
static void join(struct rb_js_stream *stream, struct rb_js_late *late, struct rb_slice queue,
                 rb_special_take take)
{
    const struct rb_doc_strings *subjects = &stream->config->subjects;
    uint32_t first = stream->config->no_ack ? subjects->count : 0;
    uint32_t end = subjects->count + (late->stage == WITHDRAWN ? 0 : ACK_FORMS);
    for (uint32_t i = first; i < end; i++) {
        char acks[ACK_BYTES];
        struct rb_slice subject = i < subjects->count
                                      ? subjects->items[i]
                                      : ack_subject(stream, i - subjects->count, acks);
        struct rb_special *special = &late->specials[late->count];
        *special = (struct rb_special){ .take = take, .ctx = stream, .queue = queue };
        late->count += rb_account_listen(stream->account->account, subject, special) == RB_OK;
    }
}

/* False: memory was refused, and the stage before has ended. */
static bool begin(struct rb_js_stream *stream, enum stage stage)
{
    struct rb_js *js = stream->account->js;
    bool planned = stage == WITHDRAWN || stage == HANDED_OVER;
    uint32_t cap = (stream->config->subjects.count + ACK_FORMS) * (planned ? 2 : 1);
    struct rb_js_late *late = rb_alloc(js->budget, bytes_of(cap));
    if (late == NULL) {
        rb_js_late_end(stream);
        return false;
    }
    late->cap = cap;
    late->stage = stage;
    late->end_ns = js->now_ns + (planned ? TRANSFER_NS : LATE_NS);
    if (stage == LEADS) {
        join(stream, late, RB_LEADING_QUEUE, take_nothing);
    } else {
        join(stream, late, RB_LATE_QUEUE, take_late);
    }
    if (planned && !rb_js_voters_has_old_member(&stream->group)) { /* it lacks invariant 3 */
        join(stream, late, RB_REFUSING_QUEUE, take_drawn);
    }
    rb_timer_init(&late->alarm.timer, RB_JS_TIMER_STREAM);
    late->alarm.owner = stream;
    rb_wheel_arm(&js->wheel, &late->alarm.timer,
                 stage == HANDED_OVER ? js->now_ns + LOOK_NS : late->end_ns);
    rb_js_late_end(stream); /* only now, so that other shards never see a gap */
    stream->inside->late = late;
    return true;
}

void rb_js_late_lead(struct rb_js_stream *stream)
{
    stream->inside->led_term = rb_js_voters_status(&stream->group).term;
    if (stream->replicated && !stream->account->hidden && stream->inside->led_term > 1) {
        (void)begin(stream, LEADS);
    } else {
        rb_js_late_end(stream);
    }
}

void rb_js_late_begin(struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    if (stream->inside->listening && js->peers != NULL && !js->closing) {
        (void)begin(stream, is_in(stream, WITHDRAWN) ? HANDED_OVER : LATE);
    }
}

bool rb_js_late_withdraw(struct rb_js_stream *stream)
{
    if (stream->inside->capture_count == 0 || !begin(stream, WITHDRAWN)) {
        return false;
    }
    rb_js_stream_unlisten_subjects(stream);
    return true;
}

/* HANDED_OVER ends soon after the next leader listens, since that one may hand over in turn. */
static void look_for_successor(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    char acks[ACK_BYTES];
    if (rb_sublist_peers_weight(stream->account->account->sublist, ack_subject(stream, 0, acks),
                                RB_LEADING_QUEUE) > 0) {
        stream->inside->late->end_ns = js->now_ns + LOOK_NS;
    }
    rb_wheel_arm(&js->wheel, &stream->inside->late->alarm.timer, js->now_ns + LOOK_NS);
}

void rb_js_late_timer(struct rb_js_stream *stream)
{
    enum stage stage = stream->inside->late->stage;
    if (stage == WITHDRAWN && rb_js_stream_leads(stream) && stream->inside->listening) {
        (void)begin(stream, LEADS);
        if (rb_js_stream_listen(stream) != RB_OK) {
            rb_js_stream_go_offline(stream, "memory budget spent: its subjects are not subscribed");
        }
    } else if (is_in(stream, HANDED_OVER)) {
        look_for_successor(stream);
    } else if (stage == HANDED_OVER) {
        (void)begin(stream, LATE);
    } else {
        rb_js_late_end(stream);
    }
}

void rb_js_late_end(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_late *late = stream->inside->late;
    if (late == NULL) {
        return;
    }
    for (uint32_t i = 0; i < late->count; i++) {
        rb_account_unlisten(stream->account->account, &late->specials[i]);
    }
    rb_wheel_disarm(&js->wheel, &late->alarm.timer);
    rb_free(js->budget, late, bytes_of(late->cap));
    stream->inside->late = NULL;
}
