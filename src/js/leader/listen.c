/* listen.c - the subscriptions of a stream that leads: its subjects, and those of its consumers' acks. */
#include <stdio.h>

#include "js/leader/leader_inside.h"

static enum rb_err listen_one(struct rb_js_stream *stream, struct rb_internal_sub *internal,
                              const char *prefix, rb_internal_take function)
{
    char subject[64 + RB_JS_NAME_MAX];
    (void)snprintf(subject, sizeof(subject), "%s%.*s.>", prefix, RB_S_ARG(stream->name));
    *internal = (struct rb_internal_sub){ .take = function, .ctx = stream };
    return rb_js_listen(stream->account, rb_slice_text(subject), internal);
}

static void unlisten_one(struct rb_js_stream *stream, struct rb_internal_sub *internal)
{
    if (internal->take != NULL) {
        rb_account_unlisten(stream->account->account, internal);
        internal->take = NULL;
    }
}

void rb_js_stream_unlisten_subjects(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    for (uint32_t i = 0; i < leader->capture_count; i++) {
        unlisten_one(stream, &leader->captures[i].importer.internal);
    }
    rb_free(stream->account->js->budget, leader->captures,
            leader->capture_count * sizeof(struct rb_js_capture));
    leader->captures = NULL;
    leader->capture_count = 0;
}

static enum rb_err listen_subjects(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    const struct rb_doc_strings *subjects = &stream->config->subjects;
    if (subjects->count == 0) {
        return RB_OK;
    }
    leader->captures =
        rb_alloc(stream->account->js->budget, subjects->count * sizeof(struct rb_js_capture));
    if (leader->captures == NULL) {
        return RB_ERR_MEMORY;
    }
    leader->capture_count = subjects->count;
    for (uint32_t i = 0; i < subjects->count; i++) {
        struct rb_js_capture *capture = &leader->captures[i];
        *capture = (struct rb_js_capture){ .stream = stream };
        struct rb_internal_sub internal = {
            .take = rb_js_ingest, .ctx = capture, .traces = true, .imports = true
        };
        capture->importer.internal = internal;
        enum rb_err err =
            rb_js_listen(stream->account, subjects->items[i], &capture->importer.internal);
        if (err != RB_OK) {
            capture->importer.internal.take = NULL;
            return err;
        }
    }
    return RB_OK;
}

enum rb_err rb_js_stream_listen(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    rb_js_stream_unlisten_subjects(stream);
    enum rb_err err = listen_subjects(stream);
    if (err == RB_OK && !leader->listening) {
        leader->listening = true;
        static const struct {
            const char *prefix;
            rb_internal_take take;
        } kinds[4] = { { "$JS.ACK.", rb_js_route_ack },
                       { "$JS.ACK.*.*.", rb_js_route_ack },
                       { "$JS.FC.", rb_js_route_flow },
                       { "$JS.FC.*.*.", rb_js_route_flow } };
        struct rb_internal_sub *internals[4] = { &leader->acks[0], &leader->acks[1],
                                                 &leader->flows[0], &leader->flows[1] };
        for (int i = 0; i < 4 && err == RB_OK; i++) {
            err = listen_one(stream, internals[i], kinds[i].prefix, kinds[i].take);
            if (err != RB_OK) {
                internals[i]->take = NULL;
            }
        }
    }
    return err;
}

void rb_js_stream_unlisten(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    rb_js_stream_unlisten_subjects(stream);
    rb_js_brake_release(stream);
    if (leader->listening) {
        leader->listening = false;
        for (int i = 0; i < 2; i++) {
            unlisten_one(stream, &leader->acks[i]);
            unlisten_one(stream, &leader->flows[i]);
        }
    }
}
