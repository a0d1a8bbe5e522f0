/* manifest.c - the leader writes what a backup from the bucket needs: configuration, sequences, consumers and objects.
 *
 * 1. A manifest shows the stream at one moment. Pins keep the sequences and the tail of that moment, so a key whose
 *    value is replaced meanwhile is not missing.
 * 2. No object is rewritten or dropped while one is under way, so those that it names are listed when it is committed.
 * 3. Where the tail cannot be uploaded in time, a manifest ends with the last object.
 * 4. The consumers are from just before that moment. Otherwise a queue would keep a job for ever whose ack came between.
 */
#include "js/remote/remote_inside.h"

#include "base/time_text.h"
#include "js/consumer/consumer.h"

#define TAIL_OBJECTS_MAX 8u   /* that a manifest waits for */
#define OVERDUE_INTERVALS 10u /* after which it goes without a longer tail */
#define OVERDUE_LEAST_NS (10 * REMOTE_TICK_NS)
#define SLACK_BYTES_LEAST (64u << 10) /* by which manifests may pass max_remote */
#define PINNED_NS (60 * (uint64_t)RB_SECOND_NS)
#define BYTES_PER_S (256u << 10) /* large manifests are rarer */
#define CONSUMER_STEPS 64u

static bool has_tail_room(const struct rb_js_uploader *uploader)
{
    const struct rb_js_stream *const stream = uploader->stream;
    return rb_js_uploads(&stream->local) && rb_js_remote_room(stream) > 0 && !is_held_up(uploader);
}

bool rb_js_has_long_tail(const struct rb_js_uploader *uploader)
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
    const bool has_drops = rb_js_objects_have_drops(objects);
    if (!rb_js_uploads(&stream->local) && objects->count == 0) {
        return has_drops || objects->manifest != NULL;
    }
    if (!has_tail_room(uploader)) {
        return (stream->remote->is_changed || has_drops) && objects->history != 0;
    }
    return (stream->remote->is_changed || has_drops || rb_js_tail_bytes(uploader) > 0) &&
           (!rb_js_has_long_tail(uploader) ||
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

static uint64_t interval_for(const struct rb_js *js, uint64_t manifest_bytes)
{
    return rb_max(interval_of(js), manifest_bytes / BYTES_PER_S * RB_SECOND_NS);
}

void rb_js_manifest_watch(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    const uint32_t twin_change_count = js->shared->ownership.twin_change_count;
    stream->remote->is_changed |= uploader->twin_change_count != twin_change_count;
    uploader->wants_listing |= uploader->twin_change_count != twin_change_count;
    uploader->twin_change_count = twin_change_count;
    if (!rb_js_uploads(&stream->local)) {
        uploader->unsaved_ns = 0;
    } else if (uploader->unsaved_ns == 0 && stream->remote->is_changed) {
        uploader->unsaved_ns = js->wall_ns;
    }
    const uint64_t most_ns = rb_max(
        OVERDUE_INTERVALS * interval_for(js, objects_of(stream)->bytes[RB_JS_OBJECT_MANIFEST]),
        OVERDUE_LEAST_NS);
    if (uploader->unsaved_ns == 0 || js->wall_ns < uploader->unsaved_ns + most_ns) {
        rb_js_trouble_clear(stream, RB_JS_TROUBLE_OVERDUE);
    } else if (stream->remote->troubles[RB_JS_TROUBLE_OVERDUE] == nullptr) {
        char time[RB_TIME_TEXT_MAX];
        const uint64_t second_ns = uploader->unsaved_ns / RB_SECOND_NS * RB_SECOND_NS;
        rb_js_trouble_set(stream, RB_JS_TROUBLE_OVERDUE, "the bucket lacks its changes since %s",
                          rb_time_text((int64_t)second_ns, 0, time));
    }
}

void rb_js_manifest_end(struct rb_js_uploader *uploader, bool committed)
{
    struct remote_manifest *const manifest = &uploader->manifest;
    const struct rb_js *const js = js_of(uploader->stream);
    if (manifest->step == MANIFEST_IDLE) {
        return;
    }
    const uint64_t wait_ns = interval_for(js, manifest->upload->body.len);
    const uint64_t due_ns = rb_max(committed ? manifest->begun_ns + wait_ns : 0,
                                   js->now_ns + rb_min(interval_of(js), REMOTE_TICK_NS));
    uploader->stream->remote->is_changed |= !committed;
    if (committed && manifest->positions.len > 0) { /* it has all messages */
        uploader->unsaved_ns = uploader->stream->remote->is_changed
                                   ? js->wall_ns - (js->now_ns - manifest->begun_ns)
                                   : 0;
    }
    unpin(manifest);
    rb_out_deinit(&manifest->consumers);
    rb_out_deinit(&manifest->positions);
    rb_js_upload_end(uploader, manifest->upload);
    *manifest = (struct remote_manifest){ .last_seq = manifest->last_seq, .due_ns = due_ns };
}

static void put_item(const struct rb_js_stream *stream, struct remote_upload *upload,
                     const struct rb_js_manifest_item *item)
{
    const struct rb_js_block_options options = rb_js_upload_options(stream, upload, true);
    rb_js_manifest_add(&upload->body, &upload->block_offset, item, &options);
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
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    const uint64_t tail_seq = rb_msgstore_next(stream->store, rb_js_built_seq(uploader) + 1);
    const bool takes_tail = has_tail_room(uploader) && !rb_js_has_long_tail(uploader);
    *manifest = (struct remote_manifest){
        .step = MANIFEST_GATHERS,
        .upload = upload,
        .last_seq = manifest->last_seq,
        .consumers.budget = upload->body.budget,
        .positions.budget = upload->body.budget,
        .bound_seq = takes_tail      ? UINT64_MAX
                     : tail_seq == 0 ? state.last_seq
                                     : tail_seq - 1,
        .begun_ns = js_of(stream)->now_ns,
    };
    stream->remote->is_changed = false;
}

/* Invariant 1. The sources' positions fit only a manifest with all messages. */
static void pin_moment(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct remote_manifest *const manifest = &uploader->manifest;
    struct remote_upload *const upload = manifest->upload;
    struct rb_out config = { .budget = upload->body.budget };
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_HEAD };
    struct rb_msgstore_state *const state = &item.head.state;
    const uint64_t tail_seq = rb_msgstore_next(stream->store, rb_js_built_seq(uploader) + 1);
    const bool takes_tail = tail_seq != 0 && manifest->bound_seq == UINT64_MAX;
    rb_msgstore_state(stream->store, state);
    if (state->last_seq <= manifest->bound_seq) {
        rb_js_positions_save(&stream->state->positions, &manifest->positions);
    }
    manifest->last_seq = state->last_seq = rb_min(state->last_seq, manifest->bound_seq);
    rb_doc_write(&config, &rb_js_stream_config_type, stream->config);
    item.head.account = stream->account->ledger->name;
    item.head.config = rb_out_slice(&config);
    item.head.created_ns = stream->created_ns;
    put_item(stream, upload, &item);
    upload->body.failed |=
        config.failed || manifest->consumers.failed || manifest->positions.failed ||
        rb_msgpin_create(stream->store, true, &manifest->runs) != RB_OK ||
        (takes_tail && rb_msgpin_create(stream->store, true, &manifest->tail) != RB_OK);
    if (manifest->tail != NULL) {
        rb_msgpin_begin_at(manifest->tail, tail_seq);
    }
    rb_out_deinit(&config);
}

/* These four return false when their part is written. */
static bool put_run(const struct rb_js_stream *stream, struct remote_manifest *manifest)
{
    uint64_t first_seq, last_seq;
    if (!rb_msgpin_next_run(manifest->runs, &first_seq, &last_seq) ||
        first_seq > manifest->last_seq) {
        manifest->is_outrun |= rb_msgpin_broken(manifest->runs);
        rb_msgpin_destroy(manifest->runs);
        manifest->runs = NULL;
        manifest->at = 0;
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

static bool gather_consumer(struct rb_js_stream *stream, struct remote_manifest *manifest)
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
        rb_js_consumer_write_archived(&json, consumer, manifest->bound_seq);
        rb_js_manifest_item_put(
            &manifest->consumers,
            &(struct rb_js_manifest_item){
                .kind = RB_JS_ITEM_CONSUMER,
                .consumer = { consumer->name, rb_out_slice(&json), consumer->created_ns } });
        manifest->upload->body.failed |= json.failed;
        rb_out_deinit(&json);
    }
    return true;
}

static bool put_consumer(const struct rb_js_stream *stream, struct remote_manifest *manifest)
{
    struct rb_reader reader = rb_reader_over(rb_out_slice(&manifest->consumers));
    struct rb_js_manifest_item item;
    (void)rb_read_slice(&reader, manifest->at);
    if (!rb_js_manifest_item_get(&reader, &item)) {
        rb_out_deinit(&manifest->consumers);
        return false;
    }
    manifest->at = manifest->consumers.len - rb_reader_rest(&reader).len;
    put_item(stream, manifest->upload, &item);
    return true;
}

static bool put_object(const struct rb_js_stream *stream, struct remote_manifest *manifest)
{
    const struct rb_js_objects *const objects = objects_of(stream);
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_END,
                                        .end = rb_js_owners_self(js_of(stream)) };
    item.end.positions = rb_out_slice(&manifest->positions);
    item.end.exposed_count = objects->exposed_count;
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
        if (manifest->step == MANIFEST_GATHERS) {
            steps -= (uint32_t)rb_min(steps, CONSUMER_STEPS);
            if (!gather_consumer(stream, manifest)) {
                pin_moment(uploader);
                manifest->step = MANIFEST_RUNS;
            }
        } else if (manifest->step == MANIFEST_RUNS) {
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
            manifest->step = MANIFEST_SENDS;
            return false;
        }
    }
    return true;
}

/* A manifest that frees objects always fits. Any other may pass max_remote by a little. */
static bool fits_account(const struct rb_js_stream *stream, uint64_t bytes)
{
    const struct rb_js_objects *const objects = objects_of(stream);
    const int64_t limit = stream->account->limits.max_remote;
    const int64_t growth = (int64_t)(bytes - objects->bytes[RB_JS_OBJECT_MANIFEST] -
                                     objects->bytes[RB_JS_OBJECT_DROPPED]);
    return limit < 0 || growth <= 0 || rb_js_objects_have_drops(objects) ||
           stream->account->ledger->object_bytes + growth - limit <=
               (int64_t)rb_max((uint64_t)limit / 16, SLACK_BYTES_LEAST);
}

bool rb_js_manifest_step(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct remote_manifest *const manifest = &uploader->manifest;
    const uint64_t now_ns = js_of(stream)->now_ns;
    if (rb_js_manifest_can_begin(uploader)) {
        const struct remote_upload *const tail = rb_js_last_upload(uploader, UPLOAD_TAIL);
        if (!rb_js_uploads(&stream->local) && objects_of(stream)->count == 0) {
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
    if (manifest->step == MANIFEST_SENDS && !fits_account(stream, manifest->upload->body.len)) {
        rb_js_limit_report(stream);
        rb_js_manifest_end(uploader, false);
        manifest->due_ns = now_ns + interval_of(js_of(stream));
    } else if (manifest->step == MANIFEST_SENDS) {
        manifest->upload->step = UPLOAD_BUILT;
        if (manifest->bound_seq == UINT64_MAX && rb_js_tail_bytes(uploader) == 0) {
            rb_js_trouble_clear(stream, RB_JS_TROUBLE_LIMIT);
        }
    }
    return again;
}
