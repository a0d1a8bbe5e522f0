/* handover.c - who stores and who refuses a message while the lead of its stream moves (states: handover_inside.h).
 *
 * A message goes to each server with a subscriber, so both leaders may get it, at different times.
 *
 * 1. At most one leader stores it. A new leader joins a queue group with a name of its own, and at first takes only
 *    messages that name that group. These were sent when no former leader could commit any more. It leaves the
 *    group when no earlier message can be under way. Only ringbus learns of the group (core/conn/lead_fence.h).
 * 2. Only the server at which a message enters the cluster says "no responders": it tells all receivers not to store
 *    the message, and keeps the repeat in order (core/deliver/repeats.h). A leader that withdraws asks for that by
 *    RB_REFUSING_QUEUE, and the next one overrides it by RB_LEADING_QUEUE.
 * 3. The stream's interest lasts through a planned change, so that no server beyond the cluster says "no responders".
 * 4. A former leader refuses with an error, which clients do not repeat, and only if no other leader has the message.
 *    The message's flags say so, provided that the next leader is in this cluster, and new. It is new if a majority
 *    has confirmed this one's lead a moment ago.
 * 5. Consumers deliver nothing once the leader has withdrawn, and the transfer waits until their state is applied.
 *
 * Where it can, a planned change diverts messages to the next leader instead of refusing them (succession.h).
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/duration.h"
#include "base/number.h"
#include "core/conn/watermark.h"
#include "js/consumer/consumer.h"
#include "js/handover/handover_inside.h"
#include "js/replica/replica.h"

static constexpr uint64_t RIVAL_NS =
    5 * RB_SECOND_NS; /* so long a former leader may still refuse messages */
static constexpr uint64_t LOOK_MAX_NS = 30 * RB_SECOND_NS;
static constexpr uint64_t TRANSFER_NS =
    UINT64_C(1100000000); /* a transfer that has not ended by then has failed */
static constexpr uint64_t FORWARD_NS = UINT64_C(2000000);

/* ---------------------------------------------------------------- messages */

static bool is_near(const struct rb_js_stream *stream)
{
    const struct rb_slice queue = rb_slice_text(stream->lead.handover->queue);
    return !stream->lead.spans_clusters && (queue.len == 0 || rb_queue_is_near_lead(queue));
}

bool rb_js_handover_is_sure(const struct rb_js_stream *stream)
{
    const struct rb_js_handover *const handover = stream->lead.handover;
    if (handover == nullptr || stream->account->js->now_ns >= handover->until_ns) {
        return false;
    }
    return handover->confirmed && !handover->doubts && is_near(stream);
}

/* `rivals`: the flags which say that another replica claims the lead. */
static bool on_handover_message(struct rb_js_stream *stream, const struct rb_msg *msg,
                                uint8_t rivals)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    const bool doubtful = (msg->flags & (rivals | RB_MSG_UNCHECKED)) != 0;
    /* A stream that records the API's requests also takes those that go to the heir of another. */
    if (((msg->flags & RB_MSG_REFUSED) != 0 && !rb_msg_is_js_request(msg)) ||
        (stream->lead.giver != nullptr && rb_js_giver_may_overtake(stream, msg))) {
        return true;
    }
    if (handover != nullptr && handover->stage >= RB_JS_HANDOVER_HANDED_OVER) {
        if (!doubtful) {
            rb_js_stream_refuse(stream, msg->reply, RB_ERR_LEADER);
        }
        return true;
    }
    if (handover != nullptr && handover->stage == RB_JS_HANDOVER_WITHDRAWN && doubtful &&
        msg->reply.len > 0) {
        handover->doubts = true;
    }
    /* A deposed leader may not know it yet, and must not refuse for lack of room what the next one stores. */
    stream->lead.contested = (msg->flags & rivals) != 0 && (handover == nullptr || is_near(stream));
    const bool taken = (stream->lead.heir != nullptr && rb_js_heir_queues(stream, msg)) ||
                       rb_js_ingest(stream, msg);
    stream->lead.contested = false;
    return taken;
}

static bool take_named(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return on_handover_message(ctx, msg, RB_MSG_CONTESTED);
}

/* Invariant 1. A request that has come through the system account can name no group. */
bool rb_js_handover_take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_stream *const stream = ctx;
    rb_js_stream_works(stream, msg->payload.len, msg->from);
    account->core->delivered += account->core->publish_weight;
    return (stream->lead.handover != nullptr && stream->lead.handover->queue[0] != '\0' &&
            (msg->flags & RB_MSG_OF_SYSTEM) == 0) ||
           on_handover_message(stream, msg, RB_MSG_CONTESTED | RB_MSG_NEW_LEADER);
}

/* Invariant 2: the membership is all that counts. */
static bool take_nothing(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return false;
}

/* ---------------------------------------------------------------- subscriptions */

static bool join(struct rb_js_stream *stream, struct rb_slice subject, struct rb_internal_sub model)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    struct rb_internal_sub *const internal = &handover->subs[handover->sub_count].internal;
    *internal = model;
    internal->ctx = stream;
    const bool joined = rb_js_listen(stream->account, subject, internal) == RB_OK;
    handover->sub_count += joined;
    return joined;
}

static bool join_subjects(struct rb_js_stream *stream, struct rb_internal_sub model)
{
    const struct rb_doc_strings *const subjects = &stream->config->subjects;
    bool joined = true;
    for (uint32_t i = 0; i < subjects->count && joined; i++) {
        joined = join(stream, subjects->items[i], model);
    }
    return joined;
}

/* The lead's group comes first: a server that hears of the next one names it from then on. */
static bool join_all(struct rb_js_stream *stream)
{
    const struct rb_js_handover *const handover = stream->lead.handover;
    const struct rb_internal_sub named = {
        .take = take_named, .queue = rb_slice_text(handover->queue), .traces = true, .imports = true
    };
    const struct rb_internal_sub leading = { .take = take_nothing, .queue = RB_LEADING_QUEUE };
    const struct rb_internal_sub refusing = { .take = take_nothing, .queue = RB_REFUSING_QUEUE };
    const bool handed_over = handover->stage == RB_JS_HANDOVER_HANDED_OVER;
    const bool is_new = named.queue.len > 0 && !handed_over;
    bool joined = named.queue.len == 0 || join_subjects(stream, named);
    if (handover->stage != RB_JS_HANDOVER_LEADS && !stream->config->no_ack &&
        !stream->lead.spans_clusters) {
        joined &= join_subjects(stream, refusing);
    } else if (is_new) {
        joined &= join_subjects(stream, leading);
    }
    if (handed_over) { /* keeps the stream's interest until the next leader has its own */
        joined &= join_subjects(stream, (struct rb_internal_sub){ .take = rb_js_handover_take });
    }
    for (uint32_t form = 0; form < RB_JS_ACK_FORMS; form++) {
        char text[RB_JS_ACK_SUBJECT_MAX];
        struct rb_internal_sub acks;
        const struct rb_slice subject = rb_js_ack_form(stream, form, text, &acks);
        if (handed_over) {
            joined &= join(stream, subject, acks);
        } else if (is_new && handover->stage == RB_JS_HANDOVER_LEADS) {
            joined &= join(stream, subject, leading);
        }
    }
    return joined;
}

static void leave(struct rb_js_stream *stream, struct rb_importer *subs, uint32_t count,
                  uint32_t cap)
{
    while (count > 0) {
        rb_account_unlisten(stream->account->account, &subs[--count].internal);
    }
    rb_free(stream->account->js->budget, subs, cap * sizeof(*subs));
}

/* Ends the former subscriptions last, so that other shards and servers see no gap. */
bool rb_js_handover_listen(struct rb_js_stream *stream)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    rb_js_giver_follow_subjects(stream);
    rb_js_heir_follow_subjects(stream);
    if (handover == nullptr) {
        return true;
    }
    struct rb_importer *const former = handover->subs;
    const uint32_t count = handover->sub_count, cap = handover->sub_cap;
    const uint32_t wanted = 3 * stream->config->subjects.count + RB_JS_ACK_FORMS;
    rb_js_reserve_open(stream->account->js, true); /* else the leader would leave its group early */
    handover->subs = rb_alloc(stream->account->js->budget, wanted * sizeof(*handover->subs));
    handover->sub_cap = handover->subs == nullptr ? 0 : wanted;
    handover->sub_count = 0;
    const bool joined = handover->subs != nullptr &&
                        (handover->stage == RB_JS_HANDOVER_FORWARDS || join_all(stream));
    rb_js_reserve_open(stream->account->js, false);
    leave(stream, former, count, cap);
    if (!joined) {
        rb_js_handover_end(stream);
    }
    return joined;
}

/* ---------------------------------------------------------------- stages */

static void take_confirmation(struct rb_js_read *read, enum rb_err err)
{
    RB_CONTAINER(read, struct rb_js_handover, read)->confirmed = err == RB_OK;
}

/* NULL: memory was refused. */
static struct rb_js_handover *need_handover(struct rb_js_stream *stream)
{
    struct rb_budget *const budget = stream->account->js->budget;
    struct rb_js_handover *handover = stream->lead.handover;
    if (handover == nullptr && (handover = rb_alloc(budget, sizeof(*handover))) != nullptr) {
        rb_timer_init(&handover->alarm.timer, RB_JS_TIMER_HANDOVER);
        handover->alarm.owner = stream;
        rb_list_init(&handover->read.link);
        handover->read.done = take_confirmation;
        rb_out_init(&handover->acks, budget);
        stream->lead.handover = handover;
    }
    return handover;
}

/* Begins a stage that lasts until `until_ns`; the timer does its work in the next turn. */
static void set_stage(struct rb_js_stream *stream, enum rb_js_handover_stage stage,
                      uint64_t until_ns)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    struct rb_js *const js = stream->account->js;
    if (rb_js_leaves(js)) {
        atomic_store(&js->core->account_table->leaves, true);
    }
    if (stream->leader != nullptr && stage == RB_JS_HANDOVER_LEADS) {
        stream->lead.reason = RB_JS_LEAD_FORCED;
    }
    handover->stage = stage;
    handover->until_ns = until_ns;
    if (stage == RB_JS_HANDOVER_LEADS) {
        rb_list_remove(&handover->read.link);
        handover->confirmed = handover->doubts = false;
    }
    rb_wheel_arm(&js->wheel, &handover->alarm.timer, js->now_ns);
}

enum rb_err rb_js_handover_lead(struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    rb_js_giver_end(stream);
    rb_js_heir_lead(stream);
    const bool succeeds = stream->replicated && !stream->account->hidden &&
                          rb_js_group_status(&stream->group).term > 1;
    struct rb_js_handover *const handover =
        succeeds ? need_handover(stream) : stream->lead.handover;
    if (handover == nullptr) {
        return succeeds ? RB_ERR_MEMORY : RB_OK;
    }
    if (succeeds) {
        (void)snprintf(handover->queue, sizeof(handover->queue),
                       RB_LEAD_QUEUE_PREFIX "%016" PRIx64 "%s", rb_env_random(js->env),
                       stream->lead.spans_clusters ? "" : RB_LEAD_QUEUE_NEAR);
        handover->watermark_ns = js->now_ns + RIVAL_NS;
    }
    set_stage(stream, RB_JS_HANDOVER_LEADS, handover->watermark_ns);
    return RB_OK;
}

enum rb_err rb_js_handover_withdraw(struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    if (stream->account->hidden) { /* only rb_js_giver_begin() withdraws the meta leader */
        return js->shared->meta_lead.withdrawn_ns == js->now_ns ? RB_OK : RB_ERR_MISSING;
    }
    if (stream->consumers.rests || (stream->lead.giver == nullptr && rb_js_givers_are_many(js))) {
        return RB_ERR_BUSY;
    }
    rb_js_stream_log_all(stream);
    struct rb_js_handover *const handover =
        stream->lead.listener != nullptr ? need_handover(stream) : nullptr;
    if (handover == nullptr) {
        return RB_ERR_MISSING;
    }
    set_stage(stream, RB_JS_HANDOVER_WITHDRAWN, stream->account->js->now_ns + TRANSFER_NS);
    handover->index = rb_js_group_newest(&stream->group);
    handover->doubts = rb_js_group_read(&stream->group, &handover->read) != RB_OK;
    rb_js_consumers_rest(stream, true);
    (void)rb_js_handover_listen(stream);
    return RB_OK;
}

bool rb_js_handover_is_ready(const struct rb_js_stream *stream)
{
    const struct rb_js_handover *const handover = stream->lead.handover;
    if (stream->account->hidden) {
        return stream->account->js->shared->meta_lead.request_count == 0;
    }
    return handover == nullptr || (handover->confirmed && stream->group.applied >= handover->index);
}

void rb_js_handover_transfer(struct rb_js_stream *stream)
{
    rb_js_stream_log_all(stream);
    if (stream->lead.handover != nullptr &&
        stream->lead.handover->stage == RB_JS_HANDOVER_WITHDRAWN) {
        stream->lead.handover->until_ns = stream->account->js->now_ns + TRANSFER_NS;
    }
}

void rb_js_handover_begin(struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    if (stream->lead.listener == nullptr || js->peers == nullptr || js->closing) {
        return;
    }
    const bool alone = !stream->replicated || rb_js_replica_alone(&stream->group);
    const bool planned = stream->lead.handover != nullptr &&
                         stream->lead.handover->stage == RB_JS_HANDOVER_WITHDRAWN &&
                         js->now_ns < stream->lead.handover->until_ns;
    if (planned) {
        js->shared->lead_moved_ns = js->now_ns;
        js->shared->lead_moves[rb_js_stream_lead_reason(stream)]++;
    }
    if ((alone || planned) && need_handover(stream) != nullptr) {
        stream->consumers.rests = false;
        stream->lead.handover->confirmed |= alone;
        set_stage(stream, RB_JS_HANDOVER_HANDED_OVER, js->now_ns + TRANSFER_NS);
        (void)rb_js_handover_listen(stream);
    }
}

bool rb_js_handover_keeps_reads(const struct rb_js_stream *stream)
{
    const bool has_handed_over = stream->lead.handover != nullptr &&
                                 stream->lead.handover->stage == RB_JS_HANDOVER_HANDED_OVER;
    const bool serves = stream->phase == RB_JS_STREAM_SERVING && !stream->account->js->closing &&
                        stream->refill != RB_JS_REFILL_RUNS;
    const bool follows = stream->replicated && !rb_js_group_stopped(&stream->group) &&
                         !rb_js_replica_alone(&stream->group);
    return has_handed_over && serves && follows;
}

/* Invariant 1. No watermark covers a former leader in another cluster. */
static void await_watermark(struct rb_js_stream *stream)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    const struct rb_js *const js = stream->account->js;
    if (!rb_queue_is_near_lead(rb_slice_text(handover->queue))) {
        handover->until_ns = UINT64_MAX;
    } else if (rb_watermark_read(js->core) < handover->watermark_ns) {
        const uint64_t waited_ns = js->now_ns - handover->watermark_ns;
        rb_watermark_hurry(js->core, handover->watermark_ns);
        handover->until_ns = js->now_ns + rb_min(RB_SECOND_NS + waited_ns / 32, LOOK_MAX_NS);
    }
}

void rb_js_handover_timer(struct rb_js_stream *stream)
{
    struct rb_js_handover *const handover = stream->lead.handover;
    struct rb_js *const js = stream->account->js;
    if (handover->stage == RB_JS_HANDOVER_LEADS && handover->watermark_ns != 0 &&
        js->now_ns >= handover->until_ns) {
        await_watermark(stream);
    }
    const bool withdrawn = handover->stage == RB_JS_HANDOVER_WITHDRAWN;
    const bool is_over = js->now_ns >= handover->until_ns;
    if (is_over && (withdrawn || handover->stage == RB_JS_HANDOVER_HANDED_OVER)) {
        rb_js_giver_end(stream);
        set_stage(stream, withdrawn ? RB_JS_HANDOVER_LEADS : RB_JS_HANDOVER_FORWARDS,
                  withdrawn ? handover->watermark_ns : 0);
        (void)rb_js_handover_listen(stream);
    } else if (!withdrawn && rb_js_kept_acks_forward(stream)) {
        rb_wheel_arm(&js->wheel, &handover->alarm.timer, js->now_ns + FORWARD_NS);
    } else if (is_over) {
        rb_js_handover_end(stream);
    } else {
        rb_js_consumers_rest(stream, withdrawn);
        if (handover->until_ns != UINT64_MAX) {
            rb_wheel_arm(&js->wheel, &handover->alarm.timer, handover->until_ns);
        }
    }
}

void rb_js_handover_end(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_handover *const handover = stream->lead.handover;
    if (handover == nullptr) {
        return;
    }
    stream->lead.handover = nullptr;
    rb_js_consumers_rest(stream, false);
    leave(stream, handover->subs, handover->sub_count, handover->sub_cap);
    rb_list_remove(&handover->read.link);
    rb_out_deinit(&handover->acks);
    rb_wheel_disarm(&js->wheel, &handover->alarm.timer);
    rb_free(js->budget, handover, sizeof(*handover));
}
