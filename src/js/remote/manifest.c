/* manifest.c - the leader writes what a backup from the bucket needs: configuration, sequences, consumers and objects.
 *
 * 1. A manifest shows the stream at one moment. Pins keep the sequences and the tail of that moment, so a key whose
 *    value is replaced meanwhile is not missing.
 * 2. No object is rewritten or dropped while one is under way, so those that it names are listed when it is committed.
 * 3. Where the tail cannot be uploaded in time, a manifest ends with the last object.
 */
#include "js/remote/remote_inside.h"

#include "js/consumer/consumer.h"

#define TAIL_OBJECTS_MAX 8u   /* that a manifest waits for */
#define OVERDUE_INTERVALS 10u /* after which it goes without a longer tail */
#define PINNED_NS (60 * (uint64_t)RB_SECOND_NS)
#define BYTES_PER_S (256u << 10) /* large manifests are rarer */
#define CONSUMER_STEPS 64u

static bool has_tail_room(const struct rb_js_uploader *uploader)
{
    const struct rb_js_stream *const stream = uploader->stream;
    return rb_js_offloads(&stream->local) && rb_js_remote_room(stream) > 0 && !is_held_up(uploader);
}

static bool has_long_tail(const struct rb_js_uploader *uploader)
{
    return rb_js_tail_bytes(uploader) > TAIL_OBJECTS_MAX * object_bytes_of(js_of(uploader->stream));
}

bool rb_js_manifest_is_due(const struct rb_js_uploader *uploader)
{
    const struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    const struct rb_js_objects *const objects = objects_of(stream);
    const struct remote_manifest *const manifest = &uploader->manifest;
    if (manifest->step != MANIFEST_IDLE || js->now_ns < manifest->due_ns || uploader->is_failing) {
        return false;
    }
    const bool has_drops = !rb_list_empty(&objects->dropped) &&
                           RB_CONTAINER(objects->dropped.prev, struct rb_js_object, link)->index >
                               objects->manifest_index;
    if (!rb_js_offloads(&stream->local) && objects->count == 0) {
        return has_drops || objects->manifest != NULL;
    }
    if (!has_tail_room(uploader)) {
        return (stream->remote->is_changed || has_drops) && objects->history != 0;
    }
    return (stream->remote->is_changed || has_drops || rb_js_tail_bytes(uploader) > 0) &&
           (!has_long_tail(uploader) ||
            js->now_ns >= manifest->due_ns + OVERDUE_INTERVALS * interval_of(js));
}

bool rb_js_manifest_can_begin(const struct rb_js_uploader *uploader)
{
    return rb_js_manifest_is_due(uploader) && rb_js_last_upload(uploader, UPLOAD_REWRITE) == NULL &&
           is_settled(uploader->stream, uploader->prune_index);
}

static void unpin(struct remote_manifest *manifest)
{
    rb_msgpin_destroy(manifest->runs);
    rb_msgpin_destroy(manifest->tail);
    manifest->runs = manifest->tail = NULL;
}

void rb_js_manifest_end(struct rb_js_uploader *uploader, bool committed)
{
    struct remote_manifest *const manifest = &uploader->manifest;
    const struct rb_js *const js = js_of(uploader->stream);
    if (manifest->step == MANIFEST_IDLE) {
        return;
    }
    const uint64_t wait_ns =
        rb_max(interval_of(js), manifest->upload->body.len / BYTES_PER_S * RB_SECOND_NS);
    const uint64_t due_ns = rb_max(committed ? manifest->begun_ns + wait_ns : 0,
                                   js->now_ns + rb_min(interval_of(js), REMOTE_TICK_NS));
    uploader->stream->remote->is_changed |= !committed;
    unpin(manifest);
    rb_js_upload_end(uploader, manifest->upload);
    *manifest = (struct remote_manifest){ .last_seq = manifest->last_seq, .due_ns = due_ns };
}

static void put_item(const struct rb_js_stream *stream, struct remote_upload *upload,
                     const struct rb_js_manifest_item *item)
{
    if (upload->body.len - upload->block_offset >= RB_JS_BLOCK_BYTES) {
        rb_js_upload_end_block(stream, upload);
        upload->block_offset = rb_js_block_begin(&upload->body);
    }
    rb_js_manifest_item_put(&upload->body, item);
}

static void begin_manifest(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct remote_manifest *const manifest = &uploader->manifest;
    struct remote_upload *const upload = rb_js_upload_begin(uploader, UPLOAD_MANIFEST);
    if (upload == NULL) {
        manifest->due_ns = js_of(stream)->now_ns + REMOTE_TICK_NS;
        return;
    }
    struct rb_out config = { .budget = upload->body.budget };
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_HEAD };
    struct rb_msgstore_state *const state = &item.head.state;
    const uint64_t built_seq = rb_js_built_seq(uploader);
    const uint64_t tail_seq = rb_msgstore_next(stream->store, built_seq + 1);
    const bool takes_tail = tail_seq != 0 && has_tail_room(uploader) && !has_long_tail(uploader);
    rb_msgstore_state(stream->store, state);
    state->last_seq = tail_seq == 0 || takes_tail ? state->last_seq : tail_seq - 1;
    *manifest = (struct remote_manifest){ .step = MANIFEST_RUNS,
                                          .upload = upload,
                                          .last_seq = state->last_seq,
                                          .begun_ns = js_of(stream)->now_ns };
    stream->remote->is_changed = false;
    rb_doc_write(&config, &rb_js_stream_config_type, stream->config);
    item.head.account = stream->account->ledger->name;
    item.head.config = rb_out_slice(&config);
    item.head.created_ns = stream->created_ns;
    upload->block_offset = rb_js_block_begin(&upload->body);
    put_item(stream, upload, &item);
    upload->body.failed |=
        config.failed || rb_msgpin_create(stream->store, true, &manifest->runs) != RB_OK ||
        (takes_tail && rb_msgpin_create(stream->store, true, &manifest->tail) != RB_OK);
    if (manifest->tail != NULL) {
        rb_msgpin_begin_at(manifest->tail, tail_seq);
    }
    rb_out_deinit(&config);
}

/* These three return false when their part is written. */
static bool put_run(const struct rb_js_stream *stream, struct remote_manifest *manifest)
{
    uint64_t first_seq, last_seq;
    if (!rb_msgpin_next_run(manifest->runs, &first_seq, &last_seq) ||
        first_seq > manifest->last_seq) {
        manifest->is_outrun |= rb_msgpin_broken(manifest->runs);
        rb_msgpin_destroy(manifest->runs);
        manifest->runs = NULL;
        return false;
    }
    last_seq = rb_min(last_seq, manifest->last_seq);
    put_item(stream, manifest->upload,
             &(struct rb_js_manifest_item){
                 .kind = RB_JS_ITEM_RUN,
                 .run = { first_seq - manifest->at - 1, last_seq - first_seq + 1 } });
    manifest->at = last_seq;
    return true;
}

static bool put_consumer(struct rb_js_stream *stream, struct remote_manifest *manifest)
{
    const struct rb_js_consumer *const consumer =
        rb_js_consumer_after(stream, rb_slice_of(manifest->consumer, manifest->consumer_len));
    if (consumer == NULL) {
        return false;
    }
    manifest->consumer_len = consumer->name.len;
    memcpy(manifest->consumer, consumer->name.ptr, consumer->name.len);
    if (!consumer->config->direct) {
        struct rb_out json = { .budget = manifest->upload->body.budget };
        rb_js_consumer_write_archived(&json, consumer, manifest->last_seq);
        put_item(stream, manifest->upload,
                 &(struct rb_js_manifest_item){
                     .kind = RB_JS_ITEM_CONSUMER,
                     .consumer = { consumer->name, rb_out_slice(&json), consumer->created_ns } });
        manifest->upload->body.failed |= json.failed;
        rb_out_deinit(&json);
    }
    return true;
}

static bool put_object(const struct rb_js_stream *stream, struct remote_manifest *manifest)
{
    const struct rb_js_objects *const objects = objects_of(stream);
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_END };
    if (manifest->at < objects->count &&
        objects->listed[manifest->at]->entry.first_seq <= manifest->last_seq) {
        item = (struct rb_js_manifest_item){ .kind = RB_JS_ITEM_OBJECT,
                                             .object = objects->listed[manifest->at++]->entry };
        item.object.blocks = rb_slice_of(NULL, 0);
    }
    put_item(stream, manifest->upload, &item);
    return item.kind != RB_JS_ITEM_END;
}

static bool awaits_tail(const struct rb_js_uploader *uploader)
{
    RB_LIST_EACH (const struct remote_upload, upload, &uploader->uploads, link) {
        if (upload->kind == UPLOAD_TAIL && upload->entry.count > 0 &&
            upload->entry.first_seq <= uploader->manifest.last_seq) {
            return true;
        }
    }
    return uploader->manifest.tail != NULL;
}

/* False: it waits. */
static bool write_some(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct remote_manifest *const manifest = &uploader->manifest;
    uint32_t steps = js_of(stream)->core->chores.slice_steps;
    while (!manifest->upload->body.failed && rb_js_take_step(stream, &steps)) {
        if (manifest->step == MANIFEST_RUNS) {
            manifest->step += !put_run(stream, manifest);
        } else if (manifest->step == MANIFEST_CONSUMERS) {
            manifest->step += !put_consumer(stream, manifest);
            steps -= (uint32_t)rb_min(steps, CONSUMER_STEPS);
        } else if (manifest->step == MANIFEST_TAIL) {
            if (awaits_tail(uploader)) {
                return false;
            }
            manifest->step = MANIFEST_OBJECTS;
            manifest->at = 0;
        } else if (!put_object(stream, manifest)) {
            rb_js_upload_end_block(stream, manifest->upload);
            manifest->step = MANIFEST_SENDS;
            return false;
        }
    }
    return true;
}

bool rb_js_manifest_step(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct remote_manifest *const manifest = &uploader->manifest;
    const uint64_t now_ns = js_of(stream)->now_ns;
    if (rb_js_manifest_can_begin(uploader)) {
        const struct remote_upload *const tail = rb_js_last_upload(uploader, UPLOAD_TAIL);
        if (!rb_js_offloads(&stream->local) && objects_of(stream)->count == 0) {
            manifest->due_ns = now_ns + REMOTE_TICK_NS;
            (void)rb_js_objects_propose(uploader,
                                        (struct rb_command_objects){ .verb = RB_OBJECTS_MANIFEST });
        } else if (tail == NULL || tail->step != UPLOAD_BUILDS) {
            begin_manifest(uploader);
        }
    }
    if (manifest->step == MANIFEST_IDLE || manifest->step == MANIFEST_SENDS) {
        return false;
    }
    const bool again = write_some(uploader);
    /* Pins keep removed messages on the disk, so they do not wait for a bucket that is away. */
    const bool is_pinned = manifest->runs != NULL || manifest->tail != NULL;
    if (manifest->upload->body.failed || manifest->is_outrun || rb_msgstore_lost(stream->store) ||
        (is_pinned && (uploader->is_failing || now_ns > manifest->begun_ns + PINNED_NS))) {
        rb_js_manifest_end(uploader, false);
        return false;
    }
    if (manifest->step == MANIFEST_SENDS) {
        manifest->upload->step = UPLOAD_BUILT;
    }
    return again;
}
