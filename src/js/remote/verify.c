/* verify.c - a replica evicts only messages whose objects it can read.
 *
 * The list of objects proves neither that this server has their bucket and key, nor, in a store from an old backup,
 * that they still exist. So the replica reads the last block of an object, oldest first, while it has its messages.
 *
 * 1. Of the objects that a leader has written since this server began to serve the stream, one proves all.
 * 2. A replica that lags may ask for an object that is deleted. So it reports only a second failure.
 */
#include "js/remote/remote_inside.h"

#include <inttypes.h>

#define VERIFY_AGAIN_NS (2 * REMOTE_TICK_NS)

struct rb_js_probe {
    struct rb_js_object_call call;
    struct rb_js_object_name name; /* without its prefix */
    uint32_t failure_count;
    uint64_t retry_ns; /* 0: the answer is still to be taken */
    uint8_t bytes[];
};

void rb_js_verify_stop(struct rb_js_stream *stream)
{
    struct rb_js *const js = js_of(stream);
    struct rb_js_probe *const probe = stream->remote->probe;
    if (probe != NULL) {
        rb_js_access_cancel(access_of(js), &probe->call);
        rb_free(js->budget, probe, sizeof(*probe) + probe->call.request.len);
    }
    stream->remote->probe = NULL;
    stream->remote->lacks_object = false;
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_EVICTION);
}

/* Invariant 1. */
void rb_js_verify_note(struct rb_js_stream *stream, const struct rb_js_object_name *name)
{
    if (name->time_ns >= stream->remote->served_ns) {
        stream->remote->verified_term = (uint64_t)name->term + 1;
    }
}

static bool is_proven(const struct rb_js_remote_user *remote, const struct rb_js_object_name *name)
{
    return name->time_ns >= remote->served_ns && (uint64_t)name->term + 1 == remote->verified_term;
}

static void send_probe(struct rb_js *js, struct rb_js_probe *probe,
                       const struct rb_js_object *object)
{
    char path[RB_BUCKET_NAME_MAX];
    probe->retry_ns = 0;
    rb_js_access_call(access_of(js), &probe->call, rb_js_object_path(&object->entry.name, path));
}

static void begin_probe(struct rb_js_stream *stream, const struct rb_js_object *object)
{
    const uint32_t len = RB_JS_BLOCK_HEAD_BYTES + object->len;
    struct rb_js_probe *const probe = rb_alloc(js_of(stream)->budget, sizeof(*probe) + len);
    if (probe == NULL) {
        return; /* the next tick tries again */
    }
    probe->name = without_prefix(&object->entry.name);
    probe->call.owner = stream;
    probe->call.request = (struct rb_bucket_request){
        .verb = RB_BUCKET_GET, .bytes = probe->bytes, .offset = object->entry.bytes, .len = len
    };
    stream->remote->probe = probe;
    send_probe(js_of(stream), probe, object);
}

/* True: the replica can read the object. */
static bool take_probe(struct rb_js_stream *stream, const struct rb_js_object *object)
{
    const struct rb_js *const js = js_of(stream);
    struct rb_js_probe *const probe = stream->remote->probe;
    struct rb_out unpacked = { .budget = js->budget };
    struct rb_slice content;
    const enum rb_err err = rb_js_downloaded_block_open(
        &probe->call.request,
        (struct rb_js_stored_block){ .name = &probe->name,
                                     .offset = object->entry.bytes,
                                     .len = probe->call.request.len,
                                     .key = rb_js_access_key(access_of(js)),
                                     .needs_key = object->entry.is_encrypted },
        &unpacked, &content);
    rb_out_deinit(&unpacked);
    probe->retry_ns = js->now_ns + VERIFY_AGAIN_NS;
    if (err != RB_OK && !is_outage(err) && ++probe->failure_count > 1) { /* invariant 2 */
        char path[RB_BUCKET_NAME_MAX];
        stream->remote->lacks_object = err == RB_ERR_MISSING;
        rb_js_trouble_set(stream, RB_JS_TROUBLE_EVICTION,
                          "its messages from %" PRIu64 " on stay on this server's disk: object "
                          "\"%s\" %s",
                          object->entry.first_seq, rb_js_object_path(&object->entry.name, path),
                          rb_js_why_unreadable(err));
    }
    return err == RB_OK;
}

/* False: not yet. */
static bool verify_object(struct rb_js_stream *stream, const struct rb_js_object *object)
{
    struct rb_js_probe *const probe = stream->remote->probe;
    if (probe == NULL || !is_same_object(&probe->name, object)) {
        rb_js_verify_stop(stream);
        if (is_proven(stream->remote, &object->entry.name)) {
            return true;
        }
        begin_probe(stream, object);
        return false;
    }
    if (probe->retry_ns != 0 && js_of(stream)->now_ns >= probe->retry_ns) {
        send_probe(js_of(stream), probe, object);
    }
    if (probe->call.in_flight || probe->retry_ns != 0 || !take_probe(stream, object)) {
        return false;
    }
    rb_js_verify_stop(stream);
    rb_js_verify_note(stream, &object->entry.name);
    return true;
}

bool rb_js_verify_step(struct rb_js_stream *stream)
{
    struct rb_js_remote_user *const remote = stream->remote;
    const struct rb_js_objects *const objects = objects_of(stream);
    const uint64_t uploaded_seq = rb_js_uploaded_seq(objects);
    remote->verified_seq =
        rb_js_offloads(&stream->local) ? rb_min(remote->verified_seq, uploaded_seq) : 0;
    if (!rb_js_offloads(&stream->local) || remote->verified_seq == uploaded_seq) {
        rb_js_verify_stop(stream);
        return false;
    }
    const uint64_t seq = rb_msgremote_next_local(stream->store, remote->verified_seq + 1);
    const uint32_t at = seq == 0 ? objects->count : rb_js_objects_find(objects, seq);
    const bool has_all = at == objects->count;
    if (!has_all && !verify_object(stream, objects->listed[at])) {
        remote->verified_seq =
            rb_max(remote->verified_seq, objects->listed[at]->entry.first_seq - 1);
        return false;
    }
    remote->verified_seq = has_all ? uploaded_seq : objects->listed[at]->entry.last_seq;
    remote->evicts = true;
    return true;
}
