/* lifetimes.c - removes the messages and message ids whose time has come, as EXPIRE commands say. */
#include "js/state/state_inside.h"
#include "ringbus/check.h"

#define WINDOW_SLACK_NS UINT64_C(10000000000)

static void expire_one(struct rb_js_stream *stream, uint64_t seq, uint64_t now_ns)
{
    struct rb_msgstore_subject info;
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_slice_of(NULL, 0);
    bool mark = stream->config->subject_delete_marker_ttl > 0 &&
                !rb_js_expiry_is_quiet(&stream->state->expiry, seq);
    if (mark) {
        subject = rb_msgstore_subject_of(stream->store, seq, bytes);
    }
    bool removed = rb_msgstore_remove(stream->store, seq, false);
    rb_assert(removed);
    if (mark && !rb_msgstore_subject(stream->store, subject, &info)) {
        rb_js_publish_marker(stream, subject, now_ns);
    }
}

bool rb_js_stream_expire_next(struct rb_js_stream *stream, uint64_t now_ns, uint64_t *removed)
{
    uint64_t seq;
    if (!rb_js_expiry_next(&stream->state->expiry, stream->store, stream->config, now_ns, &seq)) {
        return false;
    }
    if (seq != 0) {
        expire_one(stream, seq, now_ns);
        (*removed)++;
    }
    return true;
}

void rb_js_expire_apply(struct rb_js_stream *stream, const struct rb_command_expire *command)
{
    rb_assert(rb_js_may_apply(stream));
    rb_js_trim(stream,
               &(struct rb_js_trim){
                   .todo = RB_JS_TRIM_EXPIRED | (command->forgets_ids ? RB_JS_TRIM_IDS : 0),
                   .now_ns = rb_js_stream_clock(stream, command->time_ns),
                   .most = command->count_max > 0 ? command->count_max : RB_JS_EXPIRE_MAX },
               "expiring messages");
}

uint64_t rb_js_state_due_ns(struct rb_js_stream *stream)
{
    uint64_t due = rb_js_expiry_due(&stream->state->expiry, stream->store, stream->config);
    uint64_t oldest = rb_js_dedup_oldest(&stream->state->dedup);
    if (oldest == UINT64_MAX) {
        return due;
    }
    uint64_t forget = oldest + (uint64_t)stream->config->duplicate_window + WINDOW_SLACK_NS;
    return forget < due ? forget : due;
}
