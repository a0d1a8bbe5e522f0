/* hold.c - see hold.h. */
#include "js/move/hold.h"

#include <stdlib.h>

#include "core/account/share.h"
#include "core/deliver/trace.h"
#include "js/move/move.h"

static constexpr uint32_t GATE_BYTES = 1u << 20;
static constexpr uint32_t REPLAYED_MAX = 8192u; /* messages in a turn */
static constexpr uint32_t CLOCK_COUNT = 64u;

struct held_message {
    struct rb_list link;
    size_t bytes;
    rb_internal_take take; /* of its subscription, which may end or be made anew meanwhile */
    uint64_t phase;
    bool doubled; /* rule 2 concerns it: no queue group has chosen one of the homes */
    struct rb_msg msg;
    uint8_t text[];
};

struct stand_in {
    struct rb_importer own;
    struct rb_list link;
    struct rb_internal_sub *original; /* NULL: the API makes it anew */
    size_t subject_len;
    uint8_t subject[];
};

void rb_js_hold_begin(struct rb_js_hold *hold, struct rb_js_account *account,
                      struct rb_slice stream)
{
    hold->account = account;
    hold->stream = stream;
    rb_js_account_hold(account);
    rb_list_init(&hold->messages);
    rb_list_init(&hold->stand_ins.subs);
    rb_list_init(&hold->carried);
}

/* Copies a message for the replay after the move, and holds publishers back when many wait. */
static void keep_message(struct rb_js_hold *hold, const struct rb_internal_sub *internal,
                         const struct rb_msg *msg, uint64_t phase)
{
    struct rb_js *const js = hold->account->js;
    const size_t len =
        msg->subject.len + msg->reply.len + msg->payload.len + msg->sender.len + msg->shown.len;
    struct held_message *const held = malloc(sizeof(*held) + len);
    if (held == nullptr) {
        rb_counter_add(&js->core->stats.mail_dropped, 1);
        return;
    }
    *held = (struct held_message){ .bytes = sizeof(*held) + len,
                                   .take = internal->take,
                                   .phase = phase,
                                   .doubled = internal->doubled,
                                   .msg = *msg };
    struct rb_writer out = rb_writer_over(held->text, len);
    struct rb_slice *const texts[] = { &held->msg.subject, &held->msg.reply, &held->msg.payload,
                                       &held->msg.sender, &held->msg.shown };
    for (size_t i = 0; i < _Countof(texts); i++) {
        *texts[i] = rb_js_copy_into(&out, *texts[i]);
    }
    held->msg.buf = nullptr;
    held->msg.from = nullptr;
    held->msg.trace = nullptr;
    rb_list_append(&hold->messages, &held->link);
    hold->bytes += held->bytes;
    rb_budget_adopt(js->budget, held->bytes);
    if (hold->bytes > GATE_BYTES / 8) { /* rule 3 */
        rb_js_gate_hold_feeder(js, &hold->gate, msg);
    }
    if (hold->bytes > GATE_BYTES) {
        rb_js_gate_hold_sender(js, &hold->gate, msg);
    }
}

/* A trace cannot wait, so it names the stream without the outcome. The stream stores no trace headers. */
static void take_diverted(void *ctx, const struct rb_internal_sub *internal,
                          const struct rb_msg *msg, uint64_t phase)
{
    struct rb_js_hold *const hold = ctx;
    struct rb_msg plain;
    if (msg->trace == nullptr || !internal->traces) {
        keep_message(hold, internal, msg, phase);
        return;
    }
    rb_trace_stream(msg->trace, hold->stream, msg->subject, false, RB_S(""));
    struct rb_buf *const buf =
        rb_trace_only(msg->trace)
            ? nullptr
            : rb_trace_redirect(hold->account->js->core, msg, RB_TRACE_DISABLED, &plain);
    if (buf != nullptr) {
        keep_message(hold, internal, &plain, phase);
        rb_buf_release(buf);
    }
}

static void drop_message(struct rb_js_hold *hold, struct held_message *held)
{
    rb_list_remove(&held->link);
    hold->bytes -= held->bytes;
    rb_budget_give(hold->account == nullptr ? nullptr : hold->account->js->budget, held->bytes);
    free(held);
}

void rb_js_hold_divert(struct rb_js_hold *hold, struct rb_js_stream *stream)
{
    stream->subs.divert = hold->stand_ins.divert = take_diverted;
    stream->subs.ctx = hold->stand_ins.ctx = hold;
}

/* ---- subscriptions ---- */

/* Subscribes in the place of `original`, so that the stream's interest lasts while it is between homes. */
static bool add_stand_in(struct rb_js_hold *hold, struct rb_internal_sub *original)
{
    struct rb_budget *const budget = hold->account->js->budget;
    const struct rb_slice subject = rb_sublist_subject(&original->sub.ref);
    struct stand_in *const one = rb_alloc(budget, sizeof(*one) + subject.len);
    if (one == nullptr) {
        return false;
    }
    one->own.internal = (struct rb_internal_sub){ .take = original->take,
                                                  .queue = original->queue,
                                                  .set = &hold->stand_ins,
                                                  .traces = original->traces,
                                                  .imports = original->imports,
                                                  .doubled = original->queue.len == 0 };
    one->original = original;
    one->subject_len = subject.len;
    memcpy(one->subject, subject.ptr, subject.len);
    if (rb_js_listen(hold->account, rb_slice_of(one->subject, subject.len), &one->own.internal) !=
        RB_OK) {
        rb_free(budget, one, sizeof(*one) + subject.len);
        return false;
    }
    rb_list_append(&hold->carried, &one->link);
    return true;
}

static void end_stand_ins(struct rb_js_hold *hold)
{
    for (struct rb_list *link; (link = rb_list_pop(&hold->carried)) != nullptr;) {
        struct stand_in *const one = RB_CONTAINER(link, struct stand_in, link);
        rb_account_unlisten(hold->account->account, &one->own.internal);
        rb_free(hold->account->js->budget, one, sizeof(*one) + one->subject_len);
    }
}

bool rb_js_hold_stand_in(struct rb_js_hold *hold, struct rb_js_stream *stream)
{
    RB_LIST_EACH (struct rb_internal_sub, original, &stream->subs.subs, of_set) {
        if (!add_stand_in(hold, original)) {
            end_stand_ins(hold);
            return false;
        }
    }
    stream->account->js->api.direct_close(stream);
    RB_LIST_EACH (struct stand_in, one, &hold->carried, link) { /* both lists have one order */
        if (stream->subs.subs.next == &one->original->of_set) {
            rb_account_unlisten(hold->account->account, one->original);
            one->original->lost = true; /* until it listens again */
        } else {
            one->original = nullptr;
        }
    }
    return true;
}

bool rb_js_hold_subscribe(const struct rb_js_hold *former, struct rb_js_stream *stream)
{
    struct rb_js_account *const account = stream->account;
    bool whole = !stream->gets.is_open || account->js->api.direct_open(stream) == RB_OK;
    RB_LIST_EACH (const struct stand_in, one, &former->carried, link) {
        if (one->original != nullptr) {
            const enum rb_err err =
                rb_js_listen(account, rb_slice_of(one->subject, one->subject_len), one->original);
            rb_inbox_moved(one->original, account->account);
            one->original->lost = err != RB_OK;
            whole &= err == RB_OK;
        }
    }
    RB_LIST_EACH (struct rb_internal_sub, internal, &stream->subs.subs, of_set) {
        internal->doubled = internal->queue.len == 0;
    }
    return whole;
}

void rb_js_hold_end(struct rb_js_hold *hold)
{
    if (hold->account != nullptr) {
        end_stand_ins(hold);
        rb_feeders_release(hold->account->js->core, &hold->gate);
        rb_budget_give(hold->account->js->budget, hold->bytes);
        rb_js_account_release(hold->account);
        hold->account = nullptr;
    }
}

/* ---- the replay ---- */

void rb_js_hold_merge(struct rb_js_hold *hold, struct rb_js_hold *former, uint64_t cut)
{
    RB_LIST_EACH_SAFE (struct held_message, held, &hold->messages, link) {
        if (held->doubled && held->phase < cut) {
            drop_message(hold, held);
        }
    }
    RB_LIST_EACH_SAFE (struct held_message, held, &former->messages, link) {
        if (held->phase >= cut && held->doubled) {
            drop_message(former, held);
        } else if (held->phase >= cut) { /* a direct get must not overtake its client's publish */
            rb_list_remove(&held->link);
            rb_list_append(&hold->messages, &held->link);
        }
    }
    rb_list_splice(&former->messages, &hold->messages);
    rb_list_splice(&hold->messages, &former->messages);
    rb_budget_adopt(hold->account->js->budget, former->bytes);
    hold->bytes += former->bytes;
    former->bytes = 0;
}

static const struct rb_internal_sub *find_among(struct rb_sub_ref *const *refs, uint32_t count,
                                                const struct rb_js_stream *stream,
                                                rb_internal_take take)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_sub *const sub = RB_CONTAINER(refs[i], const struct rb_sub, ref);
        if ((sub->flags & RB_SUB_INTERNAL) != 0) {
            const struct rb_internal_sub *const internal =
                RB_CONTAINER(sub, const struct rb_internal_sub, sub);
            if (internal->set == &stream->subs && internal->take == take) {
                return internal;
            }
        }
    }
    return nullptr;
}

static void give_message(struct rb_js_stream *stream, const struct held_message *held)
{
    struct rb_account *const account = stream->account->account;
    const struct rb_match *const match = rb_account_match(account, held->msg.subject, nullptr);
    const struct rb_internal_sub *internal =
        find_among(match->plain, match->plain_count, stream, held->take);
    for (uint32_t i = 0; internal == nullptr && i < match->group_count; i++) {
        internal =
            find_among(match->groups[i].subs, match->groups[i].sub_count, stream, held->take);
    }
    if (internal != nullptr) {
        (void)internal->take(account, internal->ctx, &held->msg);
    }
}

bool rb_js_hold_replay(struct rb_js_hold *hold, struct rb_js_stream *stream)
{
    const struct rb_js *const js = hold->account->js;
    const uint64_t end_ns = rb_env_now(js->env) + 2 * RB_PASS_NS;
    for (uint32_t count = 1; hold->bytes > 0; count++) {
        if (js->core->mail_tight ||
            (count % CLOCK_COUNT == 0 && (count > REPLAYED_MAX || rb_env_now(js->env) > end_ns))) {
            return false;
        }
        struct held_message *const held =
            RB_CONTAINER(hold->messages.next, struct held_message, link);
        give_message(stream, held);
        drop_message(hold, held);
    }
    stream->subs.divert = nullptr;
    return true;
}

void rb_js_hold_deinit(struct rb_js_hold *hold)
{
    rb_js_hold_end(hold);
    while (hold->bytes > 0) {
        drop_message(hold, RB_CONTAINER(rb_list_pop(&hold->messages), struct held_message, link));
    }
}
