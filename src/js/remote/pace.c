/* pace.c - the leader slows its publishers while the bucket is slower than they are.
 *
 * 1. What waits for an upload or a checkpoint may take half of the room. Beyond that the publishers wait, but only for a
 *    bucket that works.
 * 2. An upload may take minutes. So its bytes count as they leave, and publishers go on at about the line's rate.
 * 3. Meanwhile the leader asks the bucket a small question each second. The answer tells a slow line from an outage.
 */
#include "js/remote/remote_inside.h"

#include <stdio.h>

constexpr uint64_t PACE_STALL_NS = 3 * REMOTE_TICK_NS; /* after which publishers go on */

uint64_t rb_js_oldest_local_ns(const struct rb_js_stream *stream)
{
    const uint64_t wall_ns = js_of(stream)->wall_ns, age_ns = stream->local.age_ns;
    return age_ns == 0 || age_ns >= wall_ns ? 0 : wall_ns - age_ns;
}

/* The local bytes that are beyond the stream's limits; by age, all if the oldest is. */
static uint64_t excess_bytes(const struct rb_js_stream *stream)
{
    const uint64_t bytes = stream->usage.bytes, before_ns = rb_js_oldest_local_ns(stream);
    const uint64_t seq = before_ns == 0 ? 0 : rb_msgremote_next_local(stream->store, 1);
    struct rb_msgstore_entry oldest;
    return seq != 0 && rb_msgstore_find(stream->store, seq, &oldest) && oldest.time_ns < before_ns
               ? bytes
               : bytes - rb_min(bytes, stream->local.bytes);
}

static uint64_t sent_tail_bytes(const struct rb_js_uploader *uploader)
{
    uint64_t bytes = 0;
    RB_LIST_EACH (const struct remote_upload, upload, &uploader->uploads, link) {
        if (upload->kind == UPLOAD_TAIL && upload->step >= UPLOAD_SENDS) {
            bytes +=
                upload->step == UPLOAD_SENDS ? upload->call.request.sent_len : upload->body.len;
        }
    }
    return bytes;
}

void rb_js_pace_stop(struct rb_js_uploader *uploader)
{
    const struct rb_js *const js = js_of(uploader->stream);
    if (uploader->ping != nullptr) {
        rb_js_access_cancel(access_of(js), uploader->ping);
        rb_free(js->budget, uploader->ping, sizeof(*uploader->ping) + 1);
        uploader->ping = nullptr;
    }
    uploader->is_silent = false;
}

/* Invariant 3. The question is for one byte of an object that does not exist. */
static bool bucket_answers(struct rb_js_uploader *uploader)
{
    const struct rb_js *const js = js_of(uploader->stream);
    if (uploader->ping == nullptr) {
        uploader->ping = rb_alloc(js->budget, sizeof(*uploader->ping) + 1);
        uploader->ping_ns = js->now_ns;
        return uploader->ping != nullptr;
    }
    struct rb_js_object_call *const ping = uploader->ping;
    if (ping->in_flight) {
        return !uploader->is_silent && js->now_ns < uploader->ping_ns + PACE_STALL_NS;
    }
    uploader->is_silent = rb_js_access_result(access_of(js), ping) == RB_ERR_IO;
    if (js->now_ns >= uploader->ping_ns + REMOTE_TICK_NS) {
        char path[RB_BUCKET_NAME_MAX];
        (void)snprintf(path, sizeof(path), "%sping", js->settings->bucket->prefix);
        ping->request = (struct rb_bucket_request){ .verb = RB_BUCKET_GET,
                                                    .bytes = (uint8_t *)(ping + 1),
                                                    .len = 1 };
        rb_js_access_call(access_of(js), ping, path);
        uploader->ping_ns = js->now_ns;
    }
    return !uploader->is_silent;
}

void rb_js_pace_publishers(struct rb_js_uploader *uploader, bool ticks)
{
    struct rb_js_stream *const stream = uploader->stream;
    const uint64_t now_ns = js_of(stream)->now_ns, room = rb_js_local_room(stream);
    const uint64_t excess = rb_js_offloads(&stream->local) ? excess_bytes(stream) : 0;
    const uint64_t waiting = excess + rb_msgremote_held_bytes(stream->store);
    const bool is_tight = waiting > room;
    const bool is_busy = rb_js_last_upload(uploader, UPLOAD_TAIL) != nullptr;
    const bool has_backlog = excess > 0 && rb_js_tail_bytes(uploader) > 0;
    uploader->hurries =
        has_backlog && !is_busy &&
        (is_tight || uploader->hurries || (ticks && now_ns >= uploader->sent_ns + REMOTE_TICK_NS));
    const bool may_wait = is_tight && rb_js_offloads(&stream->local) && !uploader->is_failing &&
                          !is_held_up(uploader) &&
                          stream->remote->troubles[RB_JS_TROUBLE_EVICTION] == nullptr;
    const bool awaits_bucket = may_wait && (is_busy || has_backlog);
    if (!awaits_bucket) {
        rb_js_pace_stop(uploader);
    }
    const bool goes_on = awaits_bucket ? bucket_answers(uploader)
                                       : may_wait && now_ns < uploader->sent_ns + PACE_STALL_NS;
    rb_js_stream_set_brake(stream, RB_JS_BRAKE_UPLOADS,
                           goes_on &&
                               waiting - rb_min(sent_tail_bytes(uploader), excess / 2) > room);
    if (is_tight && rb_msgstore_holds_dead_files(stream->store)) {
        stream->wants_checkpoints = true;
        rb_js_stream_step_later(stream);
    }
}
