/* succession.c - the subscriptions, fences and notes of giver and heir (succession.h). */
#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "core/conn/watermark.h"
#include "js/handover/handover_inside.h"
#include "js/replica/peers.h"
#include "proto/subject.h"

static constexpr uint64_t HAND_OFF_NS =
    RB_SECOND_NS / 10; /* requests about other streams may never pause */

/* The requests that a stream's leader answers: before and behind its name. None matches that of another stream. */
static const char *const requests[][2] = {
    { "STREAM.*", "" },
    { "STREAM.*.*", "" },
    { "CONSUMER.*", "" },
    { "CONSUMER.*", ".*" },
    { "CONSUMER.CREATE", ".*.>" },
    { "CONSUMER.DURABLE.*", ".*" },
    { "CONSUMER.MSG.NEXT", ".*" },
    { "CONSUMER.LEADER.*", ".*" },
    { "CONSUMER.PEER.*", ".*" },
};
static constexpr uint32_t REQUEST_COUNT = (uint32_t)(_Countof(requests));

/* Its groups would divert the requests about other streams. */
static bool records_requests(const struct rb_js_stream *stream)
{
    const struct rb_doc_strings *const subjects = &stream->config->subjects;
    bool found = false;
    for (uint32_t i = 0; i < subjects->count; i++) {
        found |= rb_subject_overlap(subjects->items[i], RB_S("$JS.API.>"));
    }
    return found;
}

bool rb_js_may_take_part(const struct rb_js_stream *stream)
{
    const struct rb_js_account *const account = stream->account;
    const bool serves = stream->phase == RB_JS_STREAM_SERVING && account->enabled &&
                        !account->js->closing && !stream->unconfirmed;
    return serves && !account->hidden && !stream->lead.spans_clusters && !records_requests(stream);
}

/* ---------------------------------------------------------------- subscriptions */

void rb_js_party_init(struct rb_js_party *party, struct rb_js_stream *stream, const char *prefix)
{
    rb_timer_init(&party->alarm.timer, RB_JS_TIMER_SUCCESSION);
    party->alarm.owner = stream;
    (void)snprintf(party->queue, sizeof(party->queue), "%s%016" PRIx64 "%016" PRIx64, prefix,
                   party->id.term, party->id.nonce);
    rb_js_party_restart(party);
}

static void leave_group(const struct rb_js_party *party)
{
    const struct rb_js_stream *const stream = party->alarm.owner;
    for (uint32_t i = 0; i < party->sub_count; i++) {
        rb_account_unlisten(stream->account->account, &party->subs[i]);
    }
    rb_free(stream->account->js->budget, party->subs, party->sub_cap * sizeof(*party->subs));
}

void rb_js_party_deinit(struct rb_js_party *party)
{
    const struct rb_js_stream *const stream = party->alarm.owner;
    leave_group(party);
    rb_wheel_disarm(&stream->account->js->wheel, &party->alarm.timer);
}

static bool join_on(struct rb_js_party *party, struct rb_slice subject)
{
    struct rb_js_stream *const stream = party->alarm.owner;
    struct rb_internal_sub *const internal = &party->subs[party->sub_count];
    *internal = (struct rb_internal_sub){ .take = party->take,
                                          .ctx = stream,
                                          .queue = rb_slice_text(party->queue) };
    const bool joined = rb_js_listen(stream->account, subject, internal) == RB_OK;
    party->sub_count += joined;
    return joined;
}

bool rb_js_party_join(struct rb_js_party *party)
{
    const struct rb_js_stream *const stream = party->alarm.owner;
    const struct rb_doc_strings *const subjects = &stream->config->subjects;
    const struct rb_js_party former = *party;
    party->subjects_hash = 1;
    for (uint32_t i = 0; i < subjects->count; i++) {
        party->subjects_hash += rb_slice_hash(subjects->items[i]);
    }
    if (party->subjects_hash == former.subjects_hash) {
        return true;
    }
    party->sub_count = 0;
    party->sub_cap = subjects->count + REQUEST_COUNT;
    party->subs = rb_alloc(stream->account->js->budget, party->sub_cap * sizeof(*party->subs));
    bool joined = party->subs != nullptr && !records_requests(stream);
    for (uint32_t i = 0; i < subjects->count && joined; i++) {
        joined = join_on(party, subjects->items[i]);
    }
    for (uint32_t i = 0; i < REQUEST_COUNT && joined; i++) {
        char subject[RB_JS_NAME_MAX + 64];
        (void)snprintf(subject, sizeof(subject), "$JS.API.%s.%.*s%s", requests[i][0],
                       RB_S_ARG(stream->name), requests[i][1]);
        joined = join_on(party, rb_slice_text(subject));
    }
    leave_group(&former);
    return joined;
}

/* ---------------------------------------------------------------- fences */

static struct rb_js *home_of(const struct rb_js_party *party)
{
    return ((const struct rb_js_stream *)party->alarm.owner)->account->js;
}

void rb_js_party_restart(struct rb_js_party *party)
{
    party->since_ns = home_of(party)->now_ns;
    party->fence.time_ns = party->fence.called_ns = 0;
    rb_js_party_poll(party);
}

void rb_js_party_poll(struct rb_js_party *party)
{
    struct rb_js *const js = home_of(party);
    rb_wheel_arm(&js->wheel, &party->alarm.timer,
                 js->now_ns + 1 + (js->now_ns - party->since_ns) / 16);
}

void rb_js_succession_timer(struct rb_timer *timer)
{
    struct rb_js_party *const party = RB_CONTAINER(timer, struct rb_js_party, alarm.timer);
    party->step(party->alarm.owner);
}

static void take_echo(struct rb_js *js, struct rb_js_call *call)
{
    const struct rb_js_stream *const stream = rb_js_stream_find(call->account, call->body);
    for (uint32_t i = 0; i < 2 && stream != nullptr; i++) {
        struct rb_js_party *const party =
            i == 0 ? rb_js_giver_party(stream) : rb_js_heir_party(stream);
        if (party != nullptr && party->fence.ticket == call->number) {
            party->fence.ticket = 0;
        }
    }
}

static void echo(struct rb_js *js, struct rb_js_call *call)
{
    (void)rb_js_call_send(js, &(struct rb_js_call){ .take = take_echo,
                                                    .to = call->from,
                                                    .account_name = call->account_name,
                                                    .number = call->number,
                                                    .body = call->body });
}

/* It begins in a step, when the shard has published the mail of the stage's first turn. Requests pass through the
 * account's home, which the watermark does not cover. */
bool rb_js_party_fence(struct rb_js_party *party)
{
    const struct rb_js_stream *const stream = party->alarm.owner;
    struct rb_js *const js = home_of(party);
    if (stream->subs.divert != nullptr) {
        return false; /* a move to another shard holds its messages, and is about to end */
    }
    if (party->fence.called_ns != 0) {
        return party->fence.ticket == 0 &&
               (js->homes->inboxes[js->options.home].request_bytes == 0 ||
                js->now_ns > party->fence.called_ns + HAND_OFF_NS);
    }
    party->fence.time_ns = rb_or_default(party->fence.time_ns, js->now_ns);
    const bool reached = rb_watermark_chase(js->core, party->fence.time_ns);
    if (reached && !stream->account->is_home) {
        struct rb_js_call call = rb_js_call_to_account(stream->account, echo);
        call.number = party->fence.ticket = ++js->streams->last_number;
        call.body = stream->name;
        party->fence.called_ns = rb_js_call_send(js, &call) ? js->now_ns : 0;
    }
    return reached && stream->account->is_home;
}

/* ---------------------------------------------------------------- notes */

bool rb_js_succession_send(struct rb_js *js, const struct rb_js_succession_id *id,
                           struct rb_js_succession_note note)
{
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_js_put_number(&out, note.kind);
    rb_js_put_number(&out, id->group);
    rb_js_put_number(&out, id->term);
    rb_js_put_number(&out, id->nonce);
    for (size_t i = 0; i < _Countof(note.numbers); i++) {
        rb_js_put_number(&out, note.numbers[i]);
    }
    rb_js_put_text(&out, note.piece);
    const bool sent = !out.failed && !js->closing &&
                      rb_js_note_send(js, id->other.node, id->other.home, RB_JS_NOTE_SUCCESSION,
                                      rb_out_slice(&out)) == RB_OK;
    rb_out_deinit(&out);
    return sent;
}

static bool has_nonce(const struct rb_js_party *party, uint64_t nonce)
{
    return party != nullptr && party->id.nonce == nonce;
}

void rb_js_succession_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body)
{
    struct rb_reader in = rb_reader_over(body);
    const uint64_t kind = rb_read_u64(&in);
    struct rb_js_succession_id id = { .group = rb_read_u64(&in), .other = from };
    id.term = rb_read_u64(&in);
    id.nonce = rb_read_u64(&in);
    struct rb_js_succession_note note = { .kind = (enum rb_js_succession_kind)kind };
    for (size_t i = 0; i < _Countof(note.numbers); i++) {
        note.numbers[i] = rb_read_u64(&in);
    }
    note.piece = rb_js_get_text(&in);
    const struct rb_js_group *const group = rb_js_peers_group(js->peers, id.group);
    if (!rb_reader_ok(&in) || kind > RB_JS_SUCCESSION_DECLINE || group == nullptr) {
        return;
    }
    struct rb_js_stream *const stream = group->options.owner;
    const bool is_heir = has_nonce(rb_js_heir_party(stream), id.nonce);
    if (kind == RB_JS_SUCCESSION_ASK && !is_heir) {
        rb_js_heir_begin(stream, &id, note.numbers[0]);
    } else if (kind == RB_JS_SUCCESSION_STATE && is_heir) {
        rb_js_heir_take_state(stream, &note);
    } else if (kind == RB_JS_SUCCESSION_CANCEL && is_heir && !rb_js_stream_leads(stream)) {
        rb_js_heir_end(stream);
    } else if (kind >= RB_JS_SUCCESSION_READY && has_nonce(rb_js_giver_party(stream), id.nonce)) {
        rb_js_giver_note(stream, from, note.kind);
    }
}
