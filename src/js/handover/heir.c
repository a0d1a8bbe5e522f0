/* heir.c - the next leader's part of a succession (succession.h).
 *
 *   JOINS --a fence--> HOLDS --STATE--> FLUSHES --a fence--> AWAITS --leads--> OPENS --consumers are open--> SERVES
 *
 * The second fence is for the copies of pulls and requests that the giver has taken: a leader would take them again.
 * It also tells all servers that the heir answers direct gets, before the giver may stop and withdraw from them.
 */
#include <stdio.h>
#include <string.h>

#include "core/conn/conn.h"
#include "core/deliver/trace.h"
#include "js/consumer/consumer.h"
#include "js/handover/handover_inside.h"

static constexpr uint64_t STAGE_NS = 2 * RB_REFUSING_NS; /* by then no server diverts any more */
static constexpr uint64_t REST_NS = 1800 * RB_SECOND_NS;
static constexpr uint32_t HEIR_BYTES_MAX = 256u << 20;
static constexpr uint32_t BEHIND_BYTES = 1u << 20;
static constexpr uint32_t CLIENT_INFO_MAX = 4096;
#define PULL_PREFIX RB_S("$JS.API.CONSUMER.MSG.NEXT.")

enum heir_stage : uint8_t { JOINS, HOLDS, FLUSHES, AWAITS, OPENS, SERVES };

struct heir_message {
    struct rb_list link;
    struct rb_msg msg; /* its texts follow */
    size_t bytes;
    bool contested;
};

struct rb_js_heir {
    struct rb_js_party party;
    enum heir_stage stage;
    struct rb_list held; /* struct heir_message, oldest first */
    uint64_t held_bytes;
    /* of the giver */
    uint8_t *state;
    size_t state_bytes, received_bytes;
    uint64_t sealed_index, given_ns;
    bool has_pulls;
};

struct rb_js_party *rb_js_heir_party(const struct rb_js_stream *stream)
{
    return stream->lead.heir == nullptr ? nullptr : &stream->lead.heir->party;
}

static void advance(struct rb_js_heir *heir, enum heir_stage stage)
{
    heir->stage = stage;
    rb_js_party_restart(&heir->party);
}

/* ---------------------------------------------------------------- messages */

/* Gives a diverted pull request to its consumer, or answers it with the status that makes the client ask again. */
static void dispatch_pull(struct rb_js_stream *stream, const struct rb_msg *msg, bool leads)
{
    const size_t at = PULL_PREFIX.len + stream->name.len + 1;
    struct rb_js_consumer *const consumer =
        rb_js_consumer_find(stream, rb_slice_of(msg->subject.ptr + at, msg->subject.len - at));
    if (leads && consumer == nullptr) {
        char fields[RB_JS_STATUS_MAX];
        (void)snprintf(fields, sizeof(fields), "Nats-Subject: %.*s\r\n", RB_S_ARG(msg->subject));
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("503"),
                          rb_slice_text(fields));
    } else if (leads && rb_js_consumer_is_open(consumer)) {
        rb_js_consumer_take_diverted(consumer, msg);
    } else if (consumer != nullptr) {
        rb_js_consumer_refuse_diverted(consumer, msg);
    } else {
        rb_js_send_status(stream->account, msg->reply, RB_S(""), RB_S("409 Leadership Change"),
                          RB_S(""));
    }
}

/* Takes the message as the leader, or refuses it. */
static void dispatch(struct rb_js_stream *stream, const struct rb_msg *msg, bool leads)
{
    if (rb_slice_starts(msg->subject, PULL_PREFIX) &&
        msg->subject.len > PULL_PREFIX.len + stream->name.len) {
        if (msg->reply.len > 0) {
            dispatch_pull(stream, msg, leads);
        }
    } else if (rb_msg_is_js_request(msg)) {
        stream->account->js->api.take_diverted(stream, msg, leads);
    } else if (leads) {
        (void)rb_js_ingest(stream, msg);
    } else if ((msg->flags & RB_MSG_UNCHECKED) == 0) {
        rb_js_stream_reject(stream, msg->reply, RB_JS_E_UNAVAILABLE, nullptr);
    }
}

/* Publishers wait while the heir holds much. */
static void count_held(struct rb_js_stream *stream, struct rb_js_heir *heir, uint64_t bytes)
{
    heir->held_bytes = bytes;
    rb_js_stream_set_brake(stream, RB_JS_BRAKE_HEIR, bytes > BEHIND_BYTES);
}

/* False: there is no room. */
static bool hold_copy(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    struct rb_js_heir *const heir = stream->lead.heir;
    struct rb_budget *const budget = stream->account->js->budget;
    uint8_t info[CLIENT_INFO_MAX];
    const struct rb_slice sender =
        msg->from != nullptr && rb_msg_is_js_request(msg)
            ? rb_slice_of(info, rb_conn_client_info(msg->from, true, info, sizeof(info)))
            : msg->sender;
    const size_t len = msg->subject.len + msg->reply.len + msg->payload.len + sender.len;
    const bool fits = heir->held_bytes < BEHIND_BYTES ||
                      (heir->held_bytes < HEIR_BYTES_MAX && rb_budget_has_room(budget, 4));
    struct heir_message *const held = fits ? rb_alloc(budget, sizeof(*held) + len) : nullptr;
    if (held == nullptr) {
        return false;
    }
    struct rb_writer out = rb_writer_over(held + 1, len);
    held->msg = (struct rb_msg){ .header_len = msg->header_len,
                                 .flags = msg->flags,
                                 .origin = msg->origin };
    held->msg.subject = rb_js_copy_into(&out, msg->subject);
    held->msg.reply = rb_js_copy_into(&out, msg->reply);
    held->msg.payload = rb_js_copy_into(&out, msg->payload);
    held->msg.sender = rb_js_copy_into(&out, sender);
    held->bytes = sizeof(*held) + len;
    held->contested = stream->lead.contested;
    count_held(stream, heir, heir->held_bytes + held->bytes);
    rb_list_append(&heir->held, &held->link);
    return true;
}

/* A trace does not wait, and a stored message must not begin another. */
static void hold(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    struct rb_msg plain = *msg;
    struct rb_buf *const buf =
        msg->trace == nullptr
            ? nullptr
            : rb_trace_redirect(stream->account->js->core, msg, RB_TRACE_DISABLED, &plain);
    if ((msg->trace != nullptr && buf == nullptr) || !hold_copy(stream, &plain)) {
        dispatch(stream, msg, false);
    } else if (stream->lead.heir->stage >= OPENS && stream->leader != nullptr) {
        rb_js_brake_publisher(stream, msg);
    }
    if (buf != nullptr) {
        rb_buf_release(buf);
    }
}

static void dispatch_oldest(struct rb_js_stream *stream, struct rb_js_heir *heir, bool leads)
{
    struct heir_message *const held =
        RB_CONTAINER(rb_list_pop(&heir->held), struct heir_message, link);
    count_held(stream, heir, heir->held_bytes - held->bytes);
    stream->lead.contested = held->contested;
    if (stream->account->enabled) {
        dispatch(stream, &held->msg, leads);
    }
    stream->lead.contested = false;
    rb_free(stream->account->js->budget, held, held->bytes);
}

bool rb_js_heir_is_done(const struct rb_js_stream *stream)
{
    return stream->lead.heir->stage == SERVES && rb_list_empty(&stream->lead.heir->held);
}

bool rb_js_heir_queues(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    const bool waits =
        !rb_js_heir_is_done(stream) && (msg->trace == nullptr || !rb_trace_only(msg->trace));
    if (waits) {
        hold(stream, msg);
    }
    return waits;
}

static bool take_diverted(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_stream *const stream = ctx;
    if ((msg->flags & RB_MSG_REFUSED) == 0) {
        return false; /* it was not diverted, so the leader takes it */
    }
    if (rb_js_heir_is_done(stream)) {
        dispatch(stream, msg, stream->phase == RB_JS_STREAM_SERVING);
    } else {
        hold(stream, msg);
    }
    return true;
}

/* ---------------------------------------------------------------- the giver's state */

static void open_reads(struct rb_js_stream *stream)
{
    const struct rb_js_group_status status = rb_js_group_status(&stream->group);
    if (stream->config->allow_direct && rb_js_group_may_serve_reads(&status)) {
        (void)stream->account->js->api.direct_open(stream); /* or when it leads */
    }
}

/* Pieces may come in any order. */
void rb_js_heir_take_state(struct rb_js_stream *stream, const struct rb_js_succession_note *note)
{
    struct rb_js_heir *const heir = stream->lead.heir;
    const struct rb_js *const js = stream->account->js;
    const uint64_t bytes = note->numbers[2], offset = note->numbers[3];
    if (heir->stage == HOLDS && heir->state == nullptr && bytes > 0 && bytes <= HEIR_BYTES_MAX) {
        heir->state = rb_alloc(js->budget, bytes);
        heir->state_bytes = heir->state == nullptr ? 0 : bytes;
    }
    if (heir->stage != HOLDS || bytes != heir->state_bytes || offset > bytes ||
        note->piece.len > bytes - offset) {
        return;
    }
    if (heir->state != nullptr) {
        memcpy(heir->state + offset, note->piece.ptr, note->piece.len);
    }
    heir->received_bytes += note->piece.len;
    if (heir->received_bytes == bytes) {
        heir->sealed_index = note->numbers[0];
        heir->has_pulls = note->numbers[1] != 0;
        heir->given_ns = js->now_ns;
        open_reads(stream);
        advance(heir, FLUSHES);
    }
}

/* Takes over the giver's open batches and pull requests. */
static void use_state(struct rb_js_stream *stream)
{
    const struct rb_js_heir *const heir = stream->lead.heir;
    struct rb_reader in = rb_reader_over(rb_slice_of(heir->state, heir->state_bytes));
    while (rb_reader_ok(&in) && in.at != in.end) {
        const uint64_t kind = rb_read_u64(&in);
        const struct rb_slice name = rb_js_get_text(&in);
        if (kind == RB_JS_GIVEN_BATCH) {
            rb_js_batch_take(stream, name, &in);
        } else if (kind == RB_JS_GIVEN_FAST) {
            rb_js_fast_take(stream, name, &in);
        } else {
            const struct rb_slice pulls = rb_js_get_text(&in);
            struct rb_js_consumer *const consumer = rb_js_consumer_find(stream, name);
            if (heir->has_pulls && consumer != nullptr && !rb_js_consumer_is_push(consumer)) {
                rb_js_pulls_take(consumer, pulls, heir->given_ns);
            }
        }
    }
}

/* ---------------------------------------------------------------- stages */

static bool has_opened(const struct rb_js_stream *stream)
{
    RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (!rb_js_consumer_is_open(consumer)) {
            return false;
        }
    }
    return stream->consumers.uncounted == nullptr;
}

static void serve_held(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    while (stream->lead.heir != nullptr && !rb_list_empty(&stream->lead.heir->held)) {
        if (js->core->mail_tight || rb_js_group_waits(&stream->group, 1) ||
            !rb_pass_goes_on(&pass)) {
            rb_js_party_restart(&stream->lead.heir->party);
            return;
        }
        dispatch_oldest(stream, stream->lead.heir, true);
    }
}

/* Takes the next step of the diagram at the head of this file. An heir that waits too long gives up. */
static void step_heir(struct rb_js_stream *stream)
{
    struct rb_js_heir *const heir = stream->lead.heir;
    struct rb_js_party *const party = &heir->party;
    struct rb_js *const js = stream->account->js;
    const bool has_work = heir->stage >= OPENS && !rb_js_heir_is_done(stream);
    if (!rb_js_may_take_part(stream) || (!has_work && js->now_ns >= party->since_ns + STAGE_NS)) {
        rb_js_heir_end(stream);
        return;
    }
    rb_wheel_arm(&js->wheel, &party->alarm.timer, party->since_ns + STAGE_NS);
    switch (heir->stage) {
    case JOINS:
    case FLUSHES:
        if (rb_js_party_fence(party)) {
            const bool joins = heir->stage == JOINS;
            (void)rb_js_succession_send(
                js, &party->id,
                (struct rb_js_succession_note){ joins ? RB_JS_SUCCESSION_READY
                                                      : RB_JS_SUCCESSION_TAKEN });
            advance(heir, joins ? HOLDS : AWAITS);
        } else {
            rb_js_party_poll(party);
        }
        break;
    case HOLDS:
    case AWAITS:
        break;
    case OPENS:
        if (has_opened(stream)) {
            use_state(stream);
            advance(heir, SERVES);
            serve_held(stream);
        } else {
            rb_js_party_poll(party);
        }
        break;
    case SERVES:
        serve_held(stream);
        break;
    }
}

void rb_js_heir_begin(struct rb_js_stream *stream, const struct rb_js_succession_id *id,
                      uint64_t reason)
{
    struct rb_js *const js = stream->account->js;
    if (rb_js_stream_leads(stream) || rb_js_group_status(&stream->group).term > id->term) {
        return;
    }
    rb_js_heir_end(stream);
    stream->lead.placed_term = reason == RB_JS_LEAD_REQUEST ? id->term + 1 : 0;
    stream->lead.balance.rests_until_ns = reason == RB_JS_LEAD_LOAD ? js->now_ns + REST_NS : 0;
    struct rb_js_heir *const heir = rb_js_may_take_part(stream) && !js->close_begun
                                        ? rb_alloc(js->budget, sizeof(*heir))
                                        : nullptr;
    if (heir != nullptr) {
        stream->lead.heir = heir;
        rb_list_init(&heir->held);
        heir->party = (struct rb_js_party){ .step = step_heir, .take = take_diverted, .id = *id };
        rb_js_party_init(&heir->party, stream, RB_HEIR_QUEUE_PREFIX);
        rb_js_heir_follow_subjects(stream);
    }
    if (stream->lead.heir == nullptr) {
        (void)rb_js_succession_send(js, id,
                                    (struct rb_js_succession_note){ RB_JS_SUCCESSION_DECLINE });
    }
}

/* Invariant 3. A giver that did not wait for TAKEN has ended its pulls. */
void rb_js_heir_lead(struct rb_js_stream *stream)
{
    struct rb_js_heir *const heir = stream->lead.heir;
    const bool has_state = heir != nullptr && (heir->stage == FLUSHES || heir->stage == AWAITS);
    const bool follows_giver = has_state &&
                               rb_js_group_status(&stream->group).term == heir->party.id.term + 1 &&
                               stream->group.last == heir->sealed_index + 1;
    if (follows_giver) {
        heir->has_pulls &= heir->stage == AWAITS;
        stream->lead.inherited_ns = heir->has_pulls ? heir->party.since_ns : 1;
        advance(heir, OPENS);
    } else {
        rb_js_heir_end(stream);
    }
}

void rb_js_heir_follow_subjects(struct rb_js_stream *stream)
{
    if (stream->lead.heir != nullptr && !rb_js_party_join(&stream->lead.heir->party)) {
        rb_js_heir_end(stream);
    }
}

void rb_js_heir_end(struct rb_js_stream *stream)
{
    struct rb_js_heir *const heir = stream->lead.heir;
    struct rb_budget *const budget = stream->account->js->budget;
    if (heir == nullptr) {
        return;
    }
    stream->lead.heir = nullptr;
    stream->lead.inherited_ns = 0;
    rb_js_party_deinit(&heir->party);
    while (!rb_list_empty(&heir->held)) {
        dispatch_oldest(stream, heir, false);
    }
    rb_free(budget, heir->state, heir->state_bytes);
    rb_free(budget, heir, sizeof(*heir));
}
