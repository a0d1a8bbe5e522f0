/* listen.c - the subscriptions of a stream that leads: its subjects, and those of its consumers' acks. */
#include <stdio.h>

#include "js/handover/handover_inside.h"

struct rb_js_listener {
    struct rb_importer *captures; /* one for each subject */
    uint32_t capture_count;
    struct rb_internal_sub acks[RB_JS_ACK_FORMS];
};

struct rb_slice rb_js_ack_form(const struct rb_js_stream *stream, uint32_t form,
                               char out[RB_JS_ACK_SUBJECT_MAX],
                               struct rb_internal_sub *ret_internal)
{
    const bool flow = form < RB_JS_ACK_FORMS / 2;
    (void)snprintf(out, RB_JS_ACK_SUBJECT_MAX, "$JS.%s.%s%.*s.>", flow ? "FC" : "ACK",
                   form % 2 == 0 ? "" : "*.*.", RB_S_ARG(stream->name));
    *ret_internal = (struct rb_internal_sub){ .take = flow ? rb_js_route_flow : rb_js_route_ack };
    return rb_slice_text(out);
}

static enum rb_err listen_one(struct rb_js_stream *stream, struct rb_slice subject,
                              struct rb_internal_sub *internal)
{
    internal->ctx = stream;
    internal->set = &stream->subs;
    const enum rb_err err = rb_js_listen(stream->account, subject, internal);
    if (err != RB_OK) {
        internal->take = nullptr;
    }
    return err;
}

static void unlisten_one(struct rb_js_stream *stream, struct rb_internal_sub *internal)
{
    if (internal->take != nullptr) {
        rb_account_unlisten(stream->account->account, internal);
        internal->take = nullptr;
    }
}

/* Ends the subscriptions for messages, and puts these in their place. */
static void replace_captures(struct rb_js_stream *stream, struct rb_importer *captures,
                             uint32_t count)
{
    struct rb_js_listener *const listener = stream->lead.listener;
    for (uint32_t i = 0; i < listener->capture_count; i++) {
        unlisten_one(stream, &listener->captures[i].internal);
    }
    rb_free(stream->budget, listener->captures, listener->capture_count * sizeof(*captures));
    listener->captures = captures;
    listener->capture_count = count;
}

/* The former subscriptions end last, or other shards and servers would answer "no responders" during an update. */
static enum rb_err listen_subjects(struct rb_js_stream *stream)
{
    const struct rb_doc_strings *const subjects = &stream->config->subjects;
    struct rb_importer *const captures =
        subjects->count == 0 ? nullptr
                             : rb_alloc(stream->budget, subjects->count * sizeof(*captures));
    if (captures == nullptr && subjects->count > 0) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < subjects->count && err == RB_OK; i++) {
        captures[i].internal = (struct rb_internal_sub){ .take = rb_js_handover_take,
                                                         .traces = true,
                                                         .imports = true };
        err = listen_one(stream, subjects->items[i], &captures[i].internal);
    }
    replace_captures(stream, captures, subjects->count);
    return err;
}

static enum rb_err listen_acks(struct rb_js_stream *stream)
{
    enum rb_err err = RB_OK;
    for (uint32_t form = 0; form < RB_JS_ACK_FORMS && err == RB_OK; form++) {
        char text[RB_JS_ACK_SUBJECT_MAX];
        struct rb_internal_sub *const internal = &stream->lead.listener->acks[form];
        const struct rb_slice subject = rb_js_ack_form(stream, form, text, internal);
        err = listen_one(stream, subject, internal);
    }
    return err;
}

enum rb_err rb_js_stream_listen(struct rb_js_stream *stream)
{
    enum rb_err err = RB_OK;
    rb_assert(stream->leader != nullptr);
    if (stream->lead.listener == nullptr) {
        stream->lead.listener = rb_alloc(stream->budget, sizeof(*stream->lead.listener));
        err = stream->lead.listener == nullptr ? RB_ERR_MEMORY : listen_acks(stream);
    }
    if (!rb_js_handover_listen(stream)) {
        return RB_ERR_MEMORY;
    }
    return err == RB_OK ? listen_subjects(stream) : err;
}

void rb_js_stream_unlisten(struct rb_js_stream *stream)
{
    struct rb_js_listener *const listener = stream->lead.listener;
    rb_assert(stream->leader != nullptr);
    if (listener != nullptr) {
        replace_captures(stream, nullptr, 0);
        for (uint32_t form = 0; form < RB_JS_ACK_FORMS; form++) {
            unlisten_one(stream, &listener->acks[form]);
        }
        rb_free(stream->budget, listener, sizeof(*listener));
        stream->lead.listener = nullptr;
    }
    rb_js_brake_release(stream);
    rb_js_heir_end(stream);
    if (stream->lead.handover == nullptr ||
        stream->lead.handover->stage < RB_JS_HANDOVER_HANDED_OVER) {
        rb_js_giver_end(stream);
        rb_js_handover_end(stream);
    }
}

static void stop_handover(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (stream->leader != nullptr) {
        rb_js_stream_unlisten(stream);
    }
    if (cause == RB_JS_STOP_FOR_GOOD) {
        rb_js_handover_end(stream);
        rb_js_giver_end(stream);
        rb_js_heir_end(stream);
    }
}

static bool handover_may_move(const struct rb_js_stream *stream)
{
    return stream->lead.handover == nullptr && stream->lead.giver == nullptr &&
           stream->lead.heir == nullptr;
}

const struct rb_js_stream_part rb_js_handover_part = {
    .stop = stop_handover,
    .may_move = handover_may_move,
};
