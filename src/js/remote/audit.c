/* audit.c - for the scrub, the leader reads the entry of each object, one at a time, and writes a new manifest.
 *
 * It writes an object again if it still has its messages, and otherwise reports it before a reader needs it.
 */
#include "js/remote/remote_inside.h"

struct rb_js_audit {
    struct rb_js_block_cursor cursor;
    uint64_t seq; /* the objects that end before it are done */
    bool reads, has_failed;
};

void rb_js_audit_begin(struct rb_js_stream *stream)
{
    struct rb_js_uploader *const uploader = stream->remote->uploader;
    if (uploader != nullptr && uploader->audit == nullptr) {
        uploader->audit = rb_alloc(js_of(stream)->budget, sizeof(*uploader->audit));
        stream->remote->is_changed = true;
        rb_js_remote_wake(stream);
    }
}

bool rb_js_audit_runs(const struct rb_js_stream *stream)
{
    return stream->remote->uploader != nullptr && stream->remote->uploader->audit != nullptr;
}

void rb_js_audit_stop(struct rb_js_uploader *uploader)
{
    const struct rb_js *const js = js_of(uploader->stream);
    if (uploader->audit != nullptr) {
        rb_js_cursor_close(access_of(js), &uploader->audit->cursor);
        rb_free(js->budget, uploader->audit, sizeof(*uploader->audit));
        uploader->audit = nullptr;
    }
}

/* A leader with another bucket or key must not move objects. */
static bool may_write_again(const struct rb_js_stream *stream, const struct rb_js_object *object,
                            enum rb_err err)
{
    const uint64_t seq = rb_msgstore_next(stream->store, object->entry.first_seq);
    return (err == RB_ERR_MISSING || err == RB_ERR_CORRUPT) && seq != 0 &&
           !rb_msgremote_has(stream->store, seq) &&
           (!rb_js_offloads(&stream->local) || stream->config->num_replicas <= 1 ||
            stream->remote->verified_seq >= object->entry.last_seq);
}

static void take_fault(struct rb_js_uploader *uploader, const struct rb_js_object *object,
                       enum rb_err err)
{
    struct rb_js_stream *const stream = uploader->stream;
    char path[RB_BUCKET_NAME_MAX];
    js_of(stream)->shared->scrub.faults++;
    if (may_write_again(stream, object, err)) {
        rb_log_wrn(js_of(stream)->text_log,
                   RB_JS_STREAM_TEXT ": object \"%s\" %s, and is written again",
                   RB_JS_STREAM_ARGS(stream), rb_js_object_path(&object->entry.name, path),
                   rb_js_why_unreadable(err));
        uploader->lost_seq = object->entry.last_seq;
    } else {
        rb_js_object_report(stream, object, object->entry.first_seq, object->entry.last_seq, err);
    }
}

/* False: it waits for the next tick. */
static bool take_audited(struct rb_js_uploader *uploader, const struct rb_js_object *object,
                         enum rb_err err)
{
    struct rb_js_audit *const audit = uploader->audit;
    struct rb_js_remote_user *const remote = uploader->stream->remote;
    if (err != RB_OK && (!rb_js_is_unreadable(err) || !audit->has_failed)) {
        audit->has_failed = rb_js_is_unreadable(err);
        return false;
    }
    if (err != RB_OK) {
        take_fault(uploader, object, err);
    } else if (remote->unreadable_err != RB_ERR_CORRUPT &&
               is_same_object(&remote->unreadable, object)) {
        rb_js_trouble_clear(uploader->stream, RB_JS_TROUBLE_OBJECT);
    }
    js_of(uploader->stream)->shared->scrub.objects++;
    audit->has_failed = false;
    audit->seq = object->entry.last_seq + 1;
    return true;
}

void rb_js_audit_step(struct rb_js_uploader *uploader, bool ticks)
{
    struct rb_js_audit *const audit = uploader->audit;
    struct rb_js_access *const access = access_of(js_of(uploader->stream));
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    if (audit == nullptr || audit->cursor.call.in_flight) {
        return;
    }
    uint32_t at = rb_js_objects_find(objects, audit->seq);
    bool goes_on = ticks;
    if (audit->reads && at < objects->count &&
        rb_js_object_name_equal(&audit->cursor.name, &objects->listed[at]->entry.name)) {
        struct rb_js_object_entry entry;
        struct rb_slice bytes;
        const enum rb_err err = rb_js_cursor_entry(access, &audit->cursor, &entry, &bytes);
        if (err == RB_ERR_BUSY) {
            return;
        }
        goes_on = take_audited(uploader, objects->listed[at], err);
        at += goes_on;
    }
    audit->reads = goes_on && at < objects->count && uploader->lost_seq == 0;
    if (at == objects->count) {
        rb_js_audit_stop(uploader);
    } else if (audit->reads) {
        const struct rb_js_object *const object = objects->listed[at];
        audit->cursor.call.owner = uploader->stream;
        rb_js_cursor_open(access, &audit->cursor, &object->entry.name,
                          (struct rb_js_block_range){ object->entry.bytes, UINT64_MAX,
                                                      RB_JS_BLOCK_HEAD_BYTES + object->len,
                                                      object->entry.is_encrypted });
    }
}
