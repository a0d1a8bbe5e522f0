/* late.c - answers messages that were on their way to a leader when it lost the lead.
 *
 * Other shards and servers send a stream's messages here until they hear that it listens no more. So
 * the replica stays in RB_LATE_QUEUE for a while, which draws no messages, and refuses those that still
 * come with status 503: clients repeat them.
 *
 * A message that the next leader got must not be refused. One that this server got only for the stream
 * was sent before the next leader was known. Of one that other subscribers drew here that is certain
 * only while this replica knows of no next leader. Both need that all hear of the end of this leader's
 * interest first. So before a planned change it ceases to listen a moment ahead.
 */
#include <stdio.h>

#include "js/group/voters.h"
#include "js/stream/stream_inside.h"

#define LATE_NS UINT64_C(5000000000)
#define WITHDRAWN_NS UINT64_C(1100000000) /* a transfer that has not ended by then has failed */
#define ACK_FORMS 2u

struct rb_js_late {
    struct rb_js_alarm alarm;
    uint32_t count, cap;
    struct rb_special specials[];
};

static size_t bytes_of(uint32_t cap)
{
    return sizeof(struct rb_js_late) + cap * sizeof(struct rb_special);
}

static bool take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_stream *stream = ctx;
    const struct rb_match *match = rb_sublist_match(account->sublist, msg->subject);
    bool alone = match->plain_count == 0 && match->remote.shards == 0 &&
                 ((msg->flags & RB_MSG_ROUTED) != 0 || match->remote.peers == 0);
    struct rb_js_voters_status status = rb_js_voters_status(&stream->group);
    bool succeeded = status.leader.node != 0 && status.leader.node != status.self.node;
    bool listens = stream->inside->capture_count > 0; /* again, after an update */
    if (!listens && msg->reply.len > 0 && (alone || !succeeded)) {
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("503"), RB_S(""));
    }
    return true;
}

/* Without memory the messages get no answer. */
static void listen(struct rb_js_stream *stream, struct rb_js_late *late, struct rb_slice subject)
{
    struct rb_special *special = &late->specials[late->count];
    *special = (struct rb_special){ .take = take, .ctx = stream, .queue = RB_LATE_QUEUE };
    late->count += rb_account_listen(stream->account->account, subject, special) == RB_OK;
}

static void begin(struct rb_js_stream *stream, uint32_t ack_forms, uint64_t ns)
{
    struct rb_js *js = stream->account->js;
    const struct rb_doc_strings *subjects = &stream->config->subjects;
    uint32_t count = stream->config->no_ack ? 0 : subjects->count;
    struct rb_js_late *late = rb_alloc(js->budget, bytes_of(count + ack_forms));
    if (late == NULL) {
        return;
    }
    late->cap = count + ack_forms;
    for (uint32_t i = 0; i < count; i++) {
        listen(stream, late, subjects->items[i]);
    }
    for (uint32_t i = 0; i < ack_forms; i++) {
        char subject[32 + RB_JS_NAME_MAX];
        (void)snprintf(subject, sizeof(subject), "$JS.ACK.%s%.*s.>", i == 0 ? "" : "*.*.",
                       RB_S_ARG(stream->name));
        listen(stream, late, rb_slice_text(subject));
    }
    rb_timer_init(&late->alarm.timer, RB_JS_TIMER_STREAM);
    late->alarm.owner = stream;
    rb_wheel_arm(&js->wheel, &late->alarm.timer, js->now_ns + ns);
    rb_js_late_end(stream); /* only now, so that other shards never see a gap */
    stream->inside->late = late;
}

void rb_js_late_begin(struct rb_js_stream *stream)
{
    if (stream->inside->listening && stream->replicated && !stream->account->js->closing) {
        begin(stream, ACK_FORMS, LATE_NS);
    }
}

bool rb_js_late_withdraw(struct rb_js_stream *stream)
{
    if (stream->inside->capture_count == 0) {
        return false;
    }
    begin(stream, 0, WITHDRAWN_NS);
    if (stream->inside->late != NULL) {
        rb_js_stream_unlisten_subjects(stream);
    }
    return stream->inside->late != NULL;
}

void rb_js_late_timer(struct rb_js_stream *stream)
{
    rb_js_late_end(stream);
    if (rb_js_stream_leads(stream) && stream->inside->listening &&
        rb_js_stream_listen(stream) != RB_OK) {
        rb_js_stream_go_offline(stream, "memory budget spent: its subjects are not subscribed");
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
