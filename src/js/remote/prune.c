/* prune.c - the leader finds objects to drop, and objects to rewrite: one command at a time.
 *
 *   dropped:    it has no message any more, or every replica has them again
 *   rewritten:  it may have an erased message; it is less than half full; it has another prefix, or lacks the
 *               encryption; it is one of several small ones in a row; it is missing, and the leader has its messages
 *
 * 1. The oldest object usually empties by itself, so it is rewritten for its size only when that has stopped.
 * 2. Small objects are merged only if none is half of the result, so a message is rewritten a few times at most.
 * 3. A leader with another bucket must not move objects there. So only an erasure has it rewrite one that it cannot read.
 */
#include "js/remote/remote_inside.h"

#define MERGED_LEAST 8u
#define MERGED_MAX 32u
#define OBJECT_STEPS 16u
#define SCAN_NS_PER_OBJECT UINT64_C(5000000)

static uint64_t count_live(const struct rb_js_stream *stream, const struct rb_js_object *object)
{
    return rb_js_messages_within(stream, object->entry.first_seq, object->entry.last_seq);
}

static void propose_drop(struct rb_js_uploader *uploader, uint32_t from, uint32_t to)
{
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    if (rb_js_objects_propose(
            uploader,
            (struct rb_command_objects){ .verb = RB_OBJECTS_DROP,
                                         .first_seq = objects->listed[from]->entry.first_seq,
                                         .last_seq = objects->listed[to - 1]->entry.last_seq })) {
        uploader->prune_index = uploader->index;
    }
}

/* False: it has to wait. */
static bool begin_rewrite(struct rb_js_uploader *uploader, uint32_t from, uint32_t to)
{
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    struct remote_upload *const upload = js_of(uploader->stream)->now_ns < uploader->rewrite_ns
                                             ? NULL
                                             : rb_js_upload_begin(uploader, UPLOAD_REWRITE);
    if (upload != NULL) {
        upload->seq = upload->first_seq = objects->listed[from]->entry.first_seq;
        upload->last_seq = objects->listed[to - 1]->entry.last_seq;
        upload->is_urgent = to == from + 1 && objects->listed[from]->is_exposed;
    }
    return upload != NULL;
}

/* True: it has proposed a drop. */
static bool drop_ends(struct rb_js_uploader *uploader)
{
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    struct rb_msgstore_state state;
    rb_msgstore_state(uploader->stream->store, &state);
    const uint32_t gone_count = rb_js_objects_find(objects, state.first_seq);
    const bool is_recalled = !rb_js_uploads(&uploader->stream->local) &&
                             objects->recalled_seq >= rb_js_uploaded_seq(objects);
    if (gone_count > 0) {
        propose_drop(uploader, 0, (uint32_t)rb_min(gone_count, RB_JS_DROPPED_MAX));
    } else if (is_recalled) {
        propose_drop(uploader, objects->count - (uint32_t)rb_min(objects->count, RB_JS_DROPPED_MAX),
                     objects->count);
    }
    return gone_count > 0 || is_recalled;
}

/* Takes them in turn, since one may be unreadable. True: it has begun with one. */
static bool clean_exposed(struct rb_js_uploader *uploader)
{
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    const uint32_t first = rb_js_objects_find(objects, uploader->exposed_seq + 1);
    for (uint32_t i = 0; objects->exposed_count > 0 && i < objects->count; i++) {
        const uint32_t at = (first + i) % objects->count;
        const struct rb_js_object *const object = objects->listed[at];
        if (!object->is_exposed) {
            continue;
        }
        if (count_live(uploader->stream, object) == 0) {
            propose_drop(uploader, at, at + 1);
        } else if (!begin_rewrite(uploader, at, at + 1)) {
            return false;
        }
        uploader->exposed_seq = object->entry.last_seq;
        return true;
    }
    return false;
}

/* True: it has begun with that. */
static bool replace_missing(struct rb_js_uploader *uploader)
{
    const struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js_objects *const objects = objects_of(stream);
    const bool is_missing = uploader->lost_seq != 0 ||
                            (stream->remote->lacks_object && stream->config->num_replicas <= 1);
    const uint32_t at = rb_js_objects_find(
        objects, rb_or_default(uploader->lost_seq, stream->remote->verified_seq + 1));
    const bool has_begun = is_missing && at < objects->count && begin_rewrite(uploader, at, at + 1);
    uploader->lost_seq = has_begun || at == objects->count ? 0 : uploader->lost_seq;
    return has_begun;
}

/* Invariant 1. */
static bool is_sparse(struct rb_js_uploader *uploader, uint32_t at, uint64_t live)
{
    const struct rb_js *const js = js_of(uploader->stream);
    if (2 * live >= objects_of(uploader->stream)->listed[at]->entry.count) {
        return false;
    }
    if (at == 0 && live != uploader->front_count) {
        uploader->front_count = live;
        uploader->front_ns = js->now_ns;
    }
    const bool waits = at == 0 && js->now_ns < uploader->front_ns + interval_of(js);
    uploader->scanned_sum = waits ? 0 : uploader->scanned_sum;
    return !waits;
}

/* Invariant 2. Returns the end of the objects to merge; `from`: none. */
static uint32_t find_small_run(const struct rb_js_stream *stream, uint32_t from)
{
    const struct rb_js_objects *const objects = objects_of(stream);
    uint64_t sum = 0, most = 0;
    uint32_t to = from;
    for (; to < objects->count && to < from + MERGED_MAX; to++) {
        const uint64_t bytes = objects->listed[to]->entry.plain_bytes;
        if (sum + bytes > object_bytes_of(js_of(stream))) {
            break;
        }
        sum += bytes;
        most = rb_max(most, bytes);
    }
    return to >= from + MERGED_LEAST && 2 * most <= sum ? to : from;
}

/* True: the scan goes on with the next object. */
static bool look_at_object(struct rb_js_uploader *uploader, uint32_t at)
{
    const struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    const struct rb_js_objects *const objects = objects_of(stream);
    const struct rb_js_object *const object = objects->listed[at];
    const uint64_t live = count_live(stream, object);
    uint32_t to = at + 1;
    if (live == 0) {
        while (to < objects->count && to < at + MERGED_MAX &&
               count_live(stream, objects->listed[to]) == 0) {
            to++;
        }
        propose_drop(uploader, at, to);
    } else {
        to = find_small_run(stream, at);
        const bool is_due = rb_js_uploads(&stream->local) &&
                            (to > at || is_sparse(uploader, at, live) ||
                             !rb_js_access_owns(access_of(js), &object->entry.name) ||
                             (js->settings->bucket->has_key && !object->entry.is_encrypted));
        to = to > at ? to : at + 1;
        /* Invariant 3. The next scan looks again. */
        const bool waits = is_due && rb_js_offloads(&stream->local) &&
                           objects->listed[to - 1]->entry.last_seq > stream->remote->verified_seq;
        uploader->scanned_sum = waits ? 0 : uploader->scanned_sum;
        if (!is_due || waits) {
            uploader->scan_seq = object->entry.last_seq + 1;
            return true;
        }
        if (!begin_rewrite(uploader, at, to)) {
            return false;
        }
    }
    uploader->scan_seq = objects->listed[to - 1]->entry.last_seq + 1;
    return false;
}

static bool scan_objects(struct rb_js_uploader *uploader, bool ticks)
{
    struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    const struct rb_js_objects *const objects = objects_of(stream);
    if (uploader->scan_seq == 0 && ticks && js->now_ns >= uploader->scan_ns) {
        struct rb_msgstore_state state;
        rb_msgstore_state(stream->store, &state);
        const uint64_t sum =
            rb_mix64(state.last_seq - state.messages) + objects->bytes[RB_JS_OBJECT_LISTED];
        uploader->scan_seq = sum != uploader->scanned_sum;
        uploader->scanned_sum = sum;
    }
    uint32_t steps = js->core->chores.slice_steps;
    while (uploader->scan_seq != 0 && rb_js_take_step(stream, &steps)) {
        const uint32_t at = rb_js_objects_find(objects, uploader->scan_seq);
        steps -= (uint32_t)rb_min(steps, OBJECT_STEPS);
        if (at == objects->count) {
            uploader->scan_seq = 0;
            uploader->scan_ns = js->now_ns + objects->count * SCAN_NS_PER_OBJECT;
        } else if (!look_at_object(uploader, at)) {
            return false;
        }
    }
    return uploader->scan_seq != 0;
}

bool rb_js_prune_step(struct rb_js_uploader *uploader, bool ticks)
{
    const struct rb_js_stream *const stream = uploader->stream;
    /* A backup may read removed messages. */
    if (objects_of(stream)->count == 0 || uploader->manifest.step != MANIFEST_IDLE ||
        rb_msgpin_any(stream->store) || !is_settled(stream, uploader->prune_index) ||
        rb_js_last_upload(uploader, UPLOAD_REWRITE) != NULL || rb_js_manifest_is_due(uploader)) {
        return false;
    }
    return !drop_ends(uploader) && !clean_exposed(uploader) && !replace_missing(uploader) &&
           scan_objects(uploader, ticks);
}
