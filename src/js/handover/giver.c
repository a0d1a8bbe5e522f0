/* giver.c - the leader's part of a succession (succession.h).
 *
 *   ASKS --READY--> DIVERTS --all servers divert--> DRAINS --all is answered--> SEALED --TAKEN--> TRANSFERS
 *     `--no READY in time--> (the lead moves with refusals; or it stays, if the balancer has asked)
 *
 * The other stages go on to the next when their time is over. handover.c ends the last one.
 */
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "core/conn/watermark.h"
#include "js/consumer/consumer.h"
#include "js/handover/handover_inside.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"

static constexpr uint64_t ASK_NS = RB_SECOND_NS;
static constexpr uint64_t CLOSING_ASK_NS = RB_SECOND_NS / 2;
static constexpr uint64_t BALANCING_ASK_NS =
    RB_SECOND_NS / 5; /* the pause would be about three times as long */
static constexpr uint64_t DRAIN_NS =
    3 * RB_REFUSING_NS / 4; /* this and the next count from the diversion */
static constexpr uint64_t LAST_NS = 7 * RB_REFUSING_NS / 8;
static constexpr uint64_t ASK_AGAIN_NS =
    RB_SECOND_NS / 20; /* a replica that moves between shards gets no note */
static constexpr uint32_t GIVERS_MAX = 64u;
static constexpr uint64_t STOP_NS =
    4 * RB_SECOND_NS; /* then a stop moves the remaining leads with refusals */
static constexpr uint64_t STALL_NS = CLOSING_ASK_NS * 3 / 4;
static constexpr uint32_t PIECE_BYTES = 256u << 10;

enum giver_stage : uint8_t { ASKS, DIVERTS, DRAINS, SEALED, TRANSFERS };

struct rb_js_giver {
    struct rb_js_party party;
    enum giver_stage stage;
    bool heir_is_ready;
    uint64_t asked_ns;
    struct rb_internal_sub diversion; /* from DIVERTS on */
    uint64_t diverted_ns;
    uint64_t peers;     /* whose routes have lasted since then */
    uint64_t fenced_ns; /* when it had all that was not diverted; 0: not yet */
    uint64_t index;     /* of its last command then */
};

struct rb_js_party *rb_js_giver_party(const struct rb_js_stream *stream)
{
    return stream->lead.giver == nullptr ? nullptr : &stream->lead.giver->party;
}

static bool is_optional(enum rb_js_lead_reason reason)
{
    return reason >= RB_JS_LEAD_COUNT;
}

static bool ignore_message(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return false;
}

static void enter(struct rb_js_giver *giver, enum giver_stage stage)
{
    giver->stage = stage;
    rb_js_party_restart(&giver->party);
}

/* False: the heir's server is not connected. */
static bool tell_heir(const struct rb_js_stream *stream, struct rb_js_succession_note note)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_succession_id id = stream->lead.giver->party.id;
    bool sent = false;
    for (uint64_t homes =
             js->peers == nullptr ? 0 : rb_js_peers_homes(js->peers, id.group, id.other.node);
         homes != 0; homes &= homes - 1) {
        id.other.home = (uint32_t)__builtin_ctzll(homes);
        sent |= rb_js_succession_send(js, &id, note);
    }
    return sent;
}

static bool ask_heir(struct rb_js_stream *stream)
{
    stream->lead.giver->asked_ns = stream->account->js->now_ns;
    return tell_heir(
        stream, (struct rb_js_succession_note){ RB_JS_SUCCESSION_ASK, { stream->lead.reason } });
}

/* Ends the attempt, and tells the heir unless that may have the lead. `next`: what the replica does about its move. */
static void end_giver(struct rb_js_stream *stream, enum rb_js_prepared next)
{
    struct rb_js_giver *const giver = stream->lead.giver;
    const enum giver_stage stage = giver->stage;
    const bool leads = rb_js_stream_leads(stream) && stream->leader != nullptr;
    if (leads || stage < SEALED) {
        (void)tell_heir(stream, (struct rb_js_succession_note){ RB_JS_SUCCESSION_CANCEL });
    }
    if (stage >= DIVERTS) {
        rb_account_unlisten(stream->account->account, &giver->diversion);
    }
    rb_js_party_deinit(&giver->party);
    rb_free(stream->account->js->budget, giver, sizeof(*giver));
    stream->lead.giver = nullptr;
    if (leads && stage >= DIVERTS) {
        rb_js_consumers_end_given(stream);
    }
    if (leads && next == RB_JS_PREPARED_STAY) {
        stream->lead.reason = RB_JS_LEAD_FORCED;
    }
    if (stage < TRANSFERS) {
        stream->account->js->successions->giver_count--;
        rb_js_replica_prepared(&stream->group, next);
    }
}

void rb_js_giver_end(struct rb_js_stream *stream)
{
    if (stream->lead.giver != nullptr) {
        end_giver(stream, RB_JS_PREPARED_STAY);
    }
}

static void give_up_asking(struct rb_js_stream *stream)
{
    end_giver(stream,
              is_optional(stream->lead.reason) ? RB_JS_PREPARED_STAY : RB_JS_PREPARED_WITHDRAW);
}

/* The leader takes all messages again. */
static void resume(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    rb_js_giver_end(stream);
    if (stream->lead.handover != nullptr &&
        stream->lead.handover->stage == RB_JS_HANDOVER_WITHDRAWN) {
        stream->lead.handover->until_ns = js->now_ns;
        rb_wheel_arm(&js->wheel, &stream->lead.handover->alarm.timer, js->now_ns);
    }
}

/* ---------------------------------------------------------------- stages */

/* Tells all servers to send the stream's messages to the heir, and withdraws the leader. */
static void begin_diversion(struct rb_js_stream *stream)
{
    struct rb_js_giver *const giver = stream->lead.giver;
    const struct rb_js *const js = stream->account->js;
    char subject[sizeof(RB_DIVERSION_PREFIX) + sizeof(giver->party.queue)];
    (void)snprintf(subject, sizeof(subject), RB_DIVERSION_PREFIX "%s",
                   giver->party.queue + strlen(RB_GIVER_QUEUE_PREFIX));
    giver->diversion =
        (struct rb_internal_sub){ .take = ignore_message, .queue = RB_REFUSING_QUEUE };
    if (rb_js_listen(stream->account, rb_slice_text(subject), &giver->diversion) != RB_OK) {
        give_up_asking(stream);
        return;
    }
    giver->diverted_ns = js->now_ns;
    giver->peers = js->core->cluster.live;
    stream->lead.inherited_ns = 0;
    enter(giver, DIVERTS);
    if (rb_js_handover_withdraw(stream) == RB_OK && stream->lead.handover != nullptr) {
        stream->lead.handover->until_ns = js->now_ns + RB_REFUSING_NS;
    } else {
        resume(stream);
    }
}

/* Waits until the heir is ready and the state to give is small. The balancer would rather give up than pause clients. */
static void step_asks(struct rb_js_stream *stream)
{
    const struct rb_js_giver *const giver = stream->lead.giver;
    const struct rb_js *const js = stream->account->js;
    const bool optional = is_optional(stream->lead.reason);
    const uint64_t limit_ns = optional          ? BALANCING_ASK_NS
                              : js->close_begun ? CLOSING_ASK_NS
                                                : ASK_NS;
    const bool is_late = js->now_ns >= giver->party.since_ns + limit_ns;
    const bool is_ready = giver->heir_is_ready && stream->subs.divert == nullptr &&
                          (stream->lead.heir == nullptr || rb_js_heir_is_done(stream));
    const bool is_light =
        rb_js_batches_bytes(stream) <= RB_JS_GIVEN_BYTES / 8 && !rb_js_uploads_wait(stream->leader);
    if (is_ready && (is_late ? !optional : is_light)) {
        begin_diversion(stream);
    } else if (is_late) {
        give_up_asking(stream);
    } else if (!giver->heir_is_ready && js->now_ns >= giver->asked_ns + ASK_AGAIN_NS) {
        (void)ask_heir(stream);
    }
}

static bool is_drained(struct rb_js_stream *stream)
{
    struct rb_js_giver *const giver = stream->lead.giver;
    const struct rb_js *const js = stream->account->js;
    if (giver->fenced_ns == 0 && rb_js_party_fence(&giver->party) &&
        !rb_js_leader_holds_metadata(stream->leader)) {
        giver->fenced_ns = js->now_ns;
        giver->index = rb_js_group_newest(&stream->group);
        return false; /* requests of this turn have yet to reach their barrier */
    }
    return giver->fenced_ns != 0 && stream->group.applied >= giver->index &&
           !rb_js_group_suspended(&stream->group) &&
           !js->api.is_answering(stream, giver->fenced_ns);
}

/* The pulls that do not fit stay, and end with the lead. */
static void give_pulls(struct rb_js_stream *stream, struct rb_out *out)
{
    struct rb_out pulls;
    rb_out_init(&pulls, stream->account->js->budget);
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (rb_js_consumer_is_open(consumer) && !rb_js_consumer_is_push(consumer) &&
            out->len < RB_JS_GIVEN_BYTES) {
            pulls.len = 0;
            rb_js_consumer_give_pulls(consumer, &pulls);
            rb_js_put_number(out, RB_JS_GIVEN_PULLS);
            rb_js_put_text(out, consumer->name);
            rb_js_put_text(out, rb_out_slice(&pulls));
        }
    }
    out->failed |= pulls.failed;
    rb_out_deinit(&pulls);
}

/* It gives its pulls only if no other can be on its way: the heir could not tell that one from those that it has. */
static void give_state(struct rb_js_stream *stream, bool drained)
{
    struct rb_js *const js = stream->account->js;
    const bool has_pulls = drained && rb_watermark_all_divert(js->core);
    struct rb_out out;
    rb_js_stream_log_all(stream);
    const uint64_t index = rb_js_replica_seal(&stream->group);
    rb_out_init(&out, js->budget);
    rb_js_fast_give(stream, &out);
    rb_js_batches_give(stream, &out);
    if (has_pulls) {
        give_pulls(stream, &out);
    }
    enter(stream->lead.giver, SEALED);
    bool sent = !out.failed;
    for (size_t at = 0; sent && (at == 0 || at < out.len); at += PIECE_BYTES) {
        const struct rb_js_succession_note note = {
            RB_JS_SUCCESSION_STATE,
            { index, has_pulls, out.len, at },
            out.len == 0 ? RB_S("") : rb_slice_of(out.bytes + at, rb_min(out.len - at, PIECE_BYTES))
        };
        sent = rb_js_succession_send(js, &stream->lead.giver->party.id, note);
    }
    rb_out_deinit(&out);
    if (!sent) {
        end_giver(stream, RB_JS_PREPARED_TRANSFER);
    }
}

static void transfer_lead(struct rb_js_stream *stream)
{
    stream->lead.giver->stage = TRANSFERS;
    stream->account->js->successions->giver_count--;
    rb_wheel_disarm(&stream->account->js->wheel, &stream->lead.giver->party.alarm.timer);
    rb_js_replica_prepared(&stream->group, RB_JS_PREPARED_TRANSFER);
}

static bool reaches_heir(const struct rb_js_stream *stream)
{
    const struct rb_js_succession_id *const id = &stream->lead.giver->party.id;
    return rb_js_peers_homes(stream->account->js->peers, id->group, id->other.node) != 0;
}

/* Takes the next step of the diagram at the head of this file, or serves on if the attempt cannot succeed. */
static void step_giver(struct rb_js_stream *stream)
{
    struct rb_js_giver *const giver = stream->lead.giver;
    const struct rb_js *const js = stream->account->js;
    /* After RB_REFUSING_NS other servers send to this one again, so the turn's time is too old. */
    const uint64_t diverted_ns =
        giver->stage == ASKS ? 0 : rb_env_now(js->env) - giver->diverted_ns;
    const bool may_go_on = stream->leader != nullptr && rb_js_may_take_part(stream);
    const bool has_lapsed =
        diverted_ns >= RB_REFUSING_NS || (giver->stage != ASKS && stream->lead.handover == nullptr);
    if (!may_go_on || has_lapsed || !reaches_heir(stream)) {
        resume(stream);
        return;
    }
    giver->peers &= js->core->cluster.live;
    rb_js_party_poll(&giver->party);
    switch (giver->stage) {
    case ASKS:
        step_asks(stream);
        break;
    case DIVERTS: /* the second fence also follows the consumers' last deliveries */
        if ((rb_js_party_fence(&giver->party) && rb_js_handover_is_ready(stream)) ||
            diverted_ns >= DRAIN_NS) {
            enter(giver, DRAINS);
        }
        break;
    case DRAINS: {
        const bool drained = is_drained(stream);
        if (drained || diverted_ns >= DRAIN_NS) {
            give_state(stream, drained);
        }
        break;
    }
    case SEALED:
        if (diverted_ns >= LAST_NS) {
            rb_js_consumers_end_given(stream);
            transfer_lead(stream);
        }
        break;
    case TRANSFERS:
        rb_unreachable("the last stage has no timer");
    }
}

void rb_js_giver_note(struct rb_js_stream *stream, struct rb_home_id from,
                      enum rb_js_succession_kind kind)
{
    struct rb_js_giver *const giver = stream->lead.giver;
    if (stream->leader == nullptr) {
        return;
    }
    if (kind == RB_JS_SUCCESSION_READY) {
        giver->heir_is_ready = true;
        giver->party.id.other.home = from.home;
    } else if (kind == RB_JS_SUCCESSION_TAKEN && giver->stage == SEALED) {
        transfer_lead(stream);
    } else if (kind == RB_JS_SUCCESSION_DECLINE && giver->stage == ASKS) {
        give_up_asking(stream);
    }
}

bool rb_js_giver_may_overtake(const struct rb_js_stream *stream, const struct rb_msg *msg)
{
    return stream->lead.giver->stage >= DIVERTS && rb_msg_is_routed(msg) &&
           (stream->lead.giver->peers >> msg->origin.peer & 1) == 0;
}

void rb_js_giver_follow_subjects(struct rb_js_stream *stream)
{
    if (stream->lead.giver != nullptr && !rb_js_party_join(&stream->lead.giver->party)) {
        resume(stream);
    }
}

/* ---------------------------------------------------------------- the start */

/* Thousands at once would each pause until all are done. While a silent server holds them up, waiting gains nothing. */
bool rb_js_givers_are_many(const struct rb_js *js)
{
    return rb_js_leaves(js) && js->successions->giver_count >= GIVERS_MAX &&
           js->now_ns < js->successions->giver_ns + STALL_NS;
}

static bool may_give(const struct rb_js_stream *stream)
{
    const bool is_changing = stream->lead.giver != nullptr || stream->consumers.rests;
    return stream->lead.listener != nullptr && !is_changing && rb_js_may_take_part(stream) &&
           rb_js_may_have_heirs(stream->account->js);
}

bool rb_js_giver_begin(struct rb_js_stream *stream, uint64_t heir)
{
    const struct rb_js *const js = stream->account->js;
    if (stream->account->hidden && rb_js_may_have_heirs(js)) { /* control/pass_on.c */
        js->shared->meta_lead.heir = heir;
        js->shared->meta_lead.term = rb_js_group_status(&stream->group).term;
        js->shared->meta_lead.withdrawn_ns = js->now_ns;
    }
    js->successions->stop_ns =
        js->close_begun ? rb_or_default(js->successions->stop_ns, js->now_ns) : 0;
    const bool has_time = !js->close_begun || js->now_ns < js->successions->stop_ns + STOP_NS;
    struct rb_js_giver *const giver = has_time && may_give(stream) && !rb_js_givers_are_many(js)
                                          ? rb_alloc(js->budget, sizeof(*giver))
                                          : nullptr;
    if (giver == nullptr) {
        return false;
    }
    struct rb_reader origin = rb_reader_over(stream->group_origin);
    stream->lead.giver = giver;
    if (js->successions->giver_count++ < GIVERS_MAX) {
        js->successions->giver_ns = js->now_ns;
    }
    giver->party = (struct rb_js_party){ .step = step_giver,
                                         .take = ignore_message,
                                         .id = { rb_read_u64(&origin),
                                                 rb_js_group_status(&stream->group).term,
                                                 rb_env_random(js->env),
                                                 { .node = heir } } };
    rb_js_party_init(&giver->party, stream, RB_GIVER_QUEUE_PREFIX);
    if (!rb_js_party_join(&giver->party) || !ask_heir(stream)) {
        /* The replica has no heir yet, so the caller withdraws. */
        end_giver(stream, RB_JS_PREPARED_WITHDRAW);
    }
    return stream->lead.giver != nullptr;
}

enum rb_err rb_js_stream_give_lead(struct rb_js_stream *stream, uint64_t node,
                                   enum rb_js_lead_reason reason)
{
    if (stream->leader == nullptr) {
        return RB_ERR_LEADER;
    }
    if (is_optional(reason) && !(may_give(stream) && rb_js_replica_is_fit(&stream->group, node) &&
                                 rb_watermark_all_divert(stream->account->js->core))) {
        return RB_ERR_BUSY;
    }
    if (stream->lead.giver != nullptr && stream->lead.giver->stage == ASKS &&
        is_optional(stream->lead.reason)) {
        rb_js_giver_end(stream); /* a person goes first */
    }
    const enum rb_js_lead_reason former = stream->lead.reason;
    stream->lead.reason = reason;
    const enum rb_err err = rb_js_replica_move(&stream->group, node);
    stream->lead.reason = err == RB_OK ? reason : former;
    return err;
}

enum rb_js_lead_reason rb_js_stream_lead_reason(const struct rb_js_stream *stream)
{
    return rb_js_leaves(stream->account->js) ? RB_JS_LEAD_LEAVING
           : stream->leader != nullptr       ? stream->lead.reason
                                             : RB_JS_LEAD_FORCED;
}
