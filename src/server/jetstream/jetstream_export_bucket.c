/* jetstream_export_bucket.c - --export-store from a bucket alone (docs/object-storage.md).
 *
 * 1. Of each history it takes the newest manifest that is whole.
 * 2. It reads that with two cursors, one for the runs and one for the objects, so its memory does not grow with a stream.
 * 3. A message that cannot be read is left out and named. A bucket that fails ends the export.
 */
#include <errno.h>
#include <inttypes.h>
#include <semaphore.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/number.h"
#include "base/time_text.h"
#include "js/bucket/format.h"
#include "server/jetstream/jetstream_bucket.h"
#include "server/jetstream/jetstream_export.h"

#define DOWNLOAD_BYTES (8u << 20)
#define LISTING_BYTES (256u << 10)
#define KEPT_MANIFESTS 16u /* the newest of a history */

struct bucket_export {
    struct rb_exporter *export;
    struct rb_bucket *bucket;
    sem_t woken;
    char *error;
    uint64_t progress_ns;
};

/** Reads an object or a manifest, block by block. */
struct block_cursor {
    struct rb_js_object_name name;
    uint64_t offset, end; /* of `buffer` in the object; of its blocks, or UINT64_MAX */
    bool needs_key;
    struct rb_out buffer, unpacked;
    size_t at;            /* the next block in `buffer` */
    struct rb_slice rest; /* of the present block's content */
};

/** A manifest that is being exported. */
struct manifest_export {
    struct block_cursor runs, items;
    uint64_t seq,
        run_end; /* the next message that exists, and the last of its run; seq 0: no more */
    struct rb_export_stream stream;
    struct rb_arena *arena; /* of its configuration and account */
    struct rb_js_archiver archiver;
    int fd;
};

/* ---- the bucket ---- */

static void wake_export(void *ctx, uint32_t shard)
{
    (void)sem_post(&((struct bucket_export *)ctx)->woken);
}

/* RB_ERR_IO: the export ends, and its error is set. */
static enum rb_err ask_bucket(struct bucket_export *own, struct rb_bucket_request *request)
{
    enum rb_err err = rb_bucket_submit(own->bucket, request);
    while (err == RB_OK && !request->ended) {
        (void)sem_wait(&own->woken);
    }
    err = err == RB_OK ? request->err : err;
    if (err == RB_OK || err == RB_ERR_MISSING) {
        return err;
    }
    (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX, "object_storage: \"%.320s\": %.256s",
                   request->name, request->ended ? request->why : rb_err_text(err));
    return RB_ERR_IO;
}

/* Downloads until the buffer has `bytes` behind `at`. RB_ERR_CORRUPT: the object ends before. */
static enum rb_err fill_cursor(struct bucket_export *own, struct block_cursor *cursor, size_t bytes)
{
    struct rb_out *const buffer = &cursor->buffer;
    if (buffer->len - cursor->at >= bytes) {
        return RB_OK;
    }
    if (cursor->at > 0) {
        memmove(buffer->bytes, buffer->bytes + cursor->at, buffer->len - cursor->at);
        cursor->offset += cursor->at;
        buffer->len -= cursor->at;
        cursor->at = 0;
    }
    struct rb_bucket_request request = { .verb = RB_BUCKET_GET,
                                         .offset = cursor->offset + buffer->len };
    request.len = (uint32_t)rb_min(rb_max(bytes, DOWNLOAD_BYTES), cursor->end - request.offset);
    if (!rb_out_reserve(buffer, request.len)) {
        return RB_ERR_MEMORY;
    }
    request.bytes = buffer->bytes + buffer->len;
    (void)rb_js_object_path(&cursor->name, request.name);
    const enum rb_err err = request.len == 0 ? RB_OK : ask_bucket(own, &request);
    buffer->len += err == RB_OK ? request.done_len : 0;
    return err == RB_OK && buffer->len < bytes ? RB_ERR_CORRUPT : err;
}

/* After an error the cursor has moved on, if the block's length is known. */
static enum rb_err next_block(struct bucket_export *own, struct block_cursor *cursor)
{
    enum rb_err err = fill_cursor(own, cursor, RB_JS_BLOCK_HEAD_BYTES);
    const uint32_t len = err == RB_OK ? rb_js_block_bytes(cursor->buffer.bytes + cursor->at) : 0;
    err = err != RB_OK ? err : len == 0 ? RB_ERR_CORRUPT : fill_cursor(own, cursor, len);
    cursor->rest = rb_slice_of(NULL, 0);
    if (err != RB_OK) {
        return err;
    }
    const struct rb_js_stored_block block = { .name = &cursor->name,
                                              .offset = cursor->offset + cursor->at,
                                              .bytes = cursor->buffer.bytes + cursor->at,
                                              .len = len,
                                              .key = own->bucket->has_key ? own->bucket->key : NULL,
                                              .needs_key = cursor->needs_key };
    cursor->at += len;
    return rb_js_block_open(&block, &cursor->unpacked, &cursor->rest);
}

static void open_cursor(struct block_cursor *cursor, const struct rb_js_object_name *name,
                        uint64_t end)
{
    *cursor = (struct block_cursor){ .name = *name, .end = end };
}

static void close_cursor(struct block_cursor *cursor)
{
    rb_out_deinit(&cursor->buffer);
    rb_out_deinit(&cursor->unpacked);
}

/* The item's slices last until the next call. */
static enum rb_err next_item(struct bucket_export *own, struct block_cursor *cursor,
                             struct rb_js_manifest_item *ret_item)
{
    const enum rb_err err = cursor->rest.len > 0 ? RB_OK : next_block(own, cursor);
    struct rb_reader reader = rb_reader_over(cursor->rest);
    if (err != RB_OK || !rb_js_manifest_item_get(&reader, ret_item)) {
        return err != RB_OK ? err : RB_ERR_CORRUPT;
    }
    cursor->rest = rb_reader_rest(&reader);
    return RB_OK;
}

static bool ends_export(enum rb_err err)
{
    return err == RB_ERR_IO || err == RB_ERR_MEMORY;
}

/* ---- one manifest ---- */

static enum rb_err take_head(struct manifest_export *manifest,
                             const struct rb_js_manifest_head *head)
{
    struct rb_js_stream_config *config;
    const enum rb_err err = rb_js_stream_read_config(head->config, &manifest->arena, &config);
    const char *const account = err == RB_OK ? rb_arena_copy(manifest->arena, head->account) : NULL;
    if (account == NULL) {
        return err == RB_OK || err == RB_ERR_MEMORY ? RB_ERR_MEMORY : RB_ERR_UNSUPPORTED;
    }
    manifest->stream = (struct rb_export_stream){
        .account = rb_slice_of(account, head->account.len), .config = config, .state = head->state
    };
    manifest->stream.state.messages = 0;
    return RB_OK;
}

/* Reads the manifest once, to see that it is whole, and to count what it has. */
static enum rb_err survey_manifest(struct bucket_export *own, struct manifest_export *manifest)
{
    struct rb_msgstore_state *const state = &manifest->stream.state;
    struct rb_js_manifest_item item;
    enum rb_err err = next_item(own, &manifest->items, &item);
    err = err != RB_OK                   ? err
          : item.kind == RB_JS_ITEM_HEAD ? take_head(manifest, &item.head)
                                         : RB_ERR_CORRUPT;
    for (uint64_t seq = 0; err == RB_OK && item.kind != RB_JS_ITEM_END;) {
        err = next_item(own, &manifest->items, &item);
        if (err == RB_OK && item.kind == RB_JS_ITEM_RUN) {
            const uint64_t left = state->last_seq - seq;
            err =
                item.run.gap > left || item.run.count > left - item.run.gap ? RB_ERR_CORRUPT : err;
            state->first_seq = seq == 0 ? item.run.gap + 1 : state->first_seq;
            state->messages += item.run.count;
            seq += item.run.gap + item.run.count;
        }
        manifest->stream.consumer_count += err == RB_OK && item.kind == RB_JS_ITEM_CONSUMER;
    }
    state->first_seq = state->messages == 0 ? state->last_seq + 1 : state->first_seq;
    state->deleted = state->last_seq + 1 - state->first_seq - state->messages;
    return err;
}

/* Moves manifest->seq to the next message that exists. */
static enum rb_err next_seq(struct bucket_export *own, struct manifest_export *manifest)
{
    if (manifest->seq < manifest->run_end) {
        manifest->seq++;
        return RB_OK;
    }
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_HEAD };
    enum rb_err err = RB_OK;
    while (err == RB_OK && item.kind == RB_JS_ITEM_HEAD) {
        err = next_item(own, &manifest->runs, &item);
    }
    const bool goes_on = err == RB_OK && item.kind == RB_JS_ITEM_RUN;
    manifest->seq = goes_on ? manifest->run_end + item.run.gap + 1 : 0;
    manifest->run_end = goes_on ? manifest->seq + item.run.count - 1 : 0;
    return err;
}

static enum rb_err leave_out_through(struct bucket_export *own, struct manifest_export *manifest,
                                     uint64_t last_seq)
{
    enum rb_err err = RB_OK;
    while (err == RB_OK && manifest->seq != 0 && manifest->seq <= last_seq) {
        rb_js_left_out_add(&manifest->archiver.left_out, manifest->seq);
        err = next_seq(own, manifest);
    }
    return err;
}

static enum rb_err write_framed(struct bucket_export *own, struct manifest_export *manifest)
{
    manifest->archiver.framed.failed |= manifest->archiver.raw.failed;
    if (!rb_export_write(manifest->fd, &manifest->archiver.framed)) {
        return RB_ERR_IO;
    }
    const uint64_t now_ns = rb_env_system_now();
    if (now_ns >= own->progress_ns && manifest->seq != 0) {
        own->progress_ns = now_ns + 2 * RB_SECOND_NS;
        rb_log_inf(&own->export->progress, "stream '%.*s > %.*s': message %" PRIu64 " of %" PRIu64,
                   RB_S_ARG(manifest->stream.account), RB_S_ARG(manifest->stream.config->name),
                   manifest->seq, manifest->stream.state.last_seq);
    }
    return RB_OK;
}

static enum rb_err copy_records(struct bucket_export *own, struct manifest_export *manifest,
                                struct rb_slice records)
{
    enum rb_err err = RB_OK;
    for (struct rb_message message; err == RB_OK && rb_js_record_take(&records, &message);) {
        err = leave_out_through(own, manifest, message.seq - (message.seq > 0));
        if (err == RB_OK && message.seq == manifest->seq && message.seq != 0) {
            rb_js_archiver_put_message(&manifest->archiver, &message);
            err = next_seq(own, manifest);
        }
    }
    return err == RB_OK ? write_framed(own, manifest) : err;
}

static enum rb_err copy_object(struct bucket_export *own, struct manifest_export *manifest,
                               const struct rb_js_object_entry *entry)
{
    struct block_cursor cursor;
    enum rb_err err = RB_OK, damage = RB_OK;
    open_cursor(&cursor, &entry->name, entry->bytes);
    cursor.needs_key = entry->is_encrypted;
    while (err == RB_OK && manifest->seq != 0 && manifest->seq <= entry->last_seq &&
           cursor.offset + cursor.at < entry->bytes) {
        const uint64_t offset = cursor.offset + cursor.at;
        err = next_block(own, &cursor);
        if (err == RB_OK) {
            err = copy_records(own, manifest, cursor.rest);
        } else if (!ends_export(err)) {
            damage = err;
            err = RB_OK;
            if (cursor.offset + cursor.at == offset) {
                break;
            }
        }
    }
    if (damage != RB_OK) {
        char path[RB_BUCKET_NAME_MAX];
        rb_log_err(&own->export->report,
                   "object \"%s\" with messages %" PRIu64 " to %" PRIu64 " %s",
                   rb_js_object_path(&entry->name, path), entry->first_seq, entry->last_seq,
                   rb_js_why_unreadable(damage));
    }
    close_cursor(&cursor);
    return err;
}

static enum rb_err copy_stream(struct bucket_export *own, struct manifest_export *manifest)
{
    struct rb_js_archiver *const archiver = &manifest->archiver;
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_HEAD };
    archiver->state = manifest->stream.state;
    archiver->consumer_count = manifest->stream.consumer_count;
    rb_js_archiver_put_state(archiver, manifest->items.name.time_ns);
    enum rb_err err = next_seq(own, manifest);
    while (err == RB_OK && item.kind != RB_JS_ITEM_END) {
        err = next_item(own, &manifest->items, &item);
        if (err == RB_OK && item.kind == RB_JS_ITEM_CONSUMER) {
            rb_js_archiver_put_consumer(&archiver->raw, item.consumer.name, item.consumer.json,
                                        item.consumer.created_ns);
        } else if (err == RB_OK && item.kind == RB_JS_ITEM_OBJECT) {
            err = copy_object(own, manifest, &item.object);
        }
    }
    err = err == RB_OK ? leave_out_through(own, manifest, UINT64_MAX) : err;
    rb_js_archiver_put_end(archiver);
    return err == RB_OK ? write_framed(own, manifest) : err;
}

static enum rb_err write_backup(struct bucket_export *own, struct manifest_export *manifest)
{
    char path[PATH_MAX], place[PATH_MAX + 128], time[RB_TIME_TEXT_MAX];
    const int folder_fd = rb_export_make_folder(own->export, &manifest->stream, path);
    manifest->fd = folder_fd < 0 ? -1 : rb_export_create_archive(folder_fd);
    const enum rb_err err = manifest->fd < 0 ? RB_ERR_IO : copy_stream(own, manifest);
    bool good = manifest->fd >= 0 && rb_export_end_file(manifest->fd, err == RB_OK);
    good = folder_fd >= 0 &&
           rb_export_end_file(folder_fd, good && rb_export_describe(folder_fd, &manifest->stream));
    if (good) {
        (void)snprintf(place, sizeof(place), ", as of %s, in %s",
                       rb_time_text((int64_t)manifest->items.name.time_ns, 0, time), path);
        rb_export_tell(own->export, &manifest->stream, &manifest->archiver.left_out, place);
    } else if (own->error[0] == '\0') {
        (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX, "%.200s/%.200s: %s", own->export->target,
                       path,
                       err == RB_OK || err == RB_ERR_IO ? strerror(errno)
                       : err == RB_ERR_MEMORY           ? rb_err_text(err)
                                                        : "its manifest was deleted meanwhile");
    }
    return good ? RB_OK : RB_ERR_IO;
}

/* Another error than those that end the export: the manifest is not whole, and is reported. */
static enum rb_err export_manifest(struct bucket_export *own, const char *path,
                                   const struct rb_js_object_name *name)
{
    struct manifest_export manifest = { 0 };
    open_cursor(&manifest.items, name, UINT64_MAX);
    enum rb_err err = survey_manifest(own, &manifest);
    close_cursor(&manifest.items);
    open_cursor(&manifest.items, name, UINT64_MAX);
    open_cursor(&manifest.runs, name, UINT64_MAX);
    if (err == RB_OK) {
        err = write_backup(own, &manifest);
    } else if (!ends_export(err)) {
        rb_log_err(&own->export->report, "manifest \"%s\" %s", path, rb_js_why_unreadable(err));
    }
    close_cursor(&manifest.items);
    close_cursor(&manifest.runs);
    rb_js_archiver_deinit(&manifest.archiver);
    rb_arena_destroy(manifest.arena);
    return err;
}

/* ---- all manifests ---- */

/** The newest manifests of one history, in a ring. */
struct kept_manifests {
    char paths[KEPT_MANIFESTS][RB_BUCKET_NAME_MAX];
    uint64_t history, count;
};

/* Invariant 1. False: the export ends. */
static bool export_history(struct bucket_export *own, struct kept_manifests *kept)
{
    enum rb_err err = RB_ERR_MISSING;
    for (uint64_t i = 0;
         i < rb_min(kept->count, KEPT_MANIFESTS) && err != RB_OK && !ends_export(err); i++) {
        const char *const path = kept->paths[(kept->count - 1 - i) % KEPT_MANIFESTS];
        struct rb_js_object_name name;
        err = rb_js_manifest_name_of(path, &name) ? export_manifest(own, path, &name) : err;
    }
    kept->count = 0;
    return !ends_export(err);
}

static bool export_listed(struct bucket_export *own, struct rb_bucket_request *list,
                          struct kept_manifests *kept)
{
    char after[RB_BUCKET_NAME_MAX] = "";
    do {
        list->after = after[0] == '\0' ? NULL : after;
        if (ask_bucket(own, list) != RB_OK) {
            return false;
        }
        for (uint32_t at = 0; at < list->done_len;
             at += (uint32_t)strlen((char *)list->bytes + at) + 1) {
            struct rb_js_object_name name;
            (void)snprintf(after, sizeof(after), "%s", (const char *)list->bytes + at);
            if (!rb_js_manifest_name_of(after, &name) ||
                !rb_slice_equal(name.prefix, rb_slice_text(own->bucket->prefix))) {
                continue;
            }
            if (name.history != kept->history && !export_history(own, kept)) {
                return false;
            }
            kept->history = name.history;
            memcpy(kept->paths[kept->count++ % KEPT_MANIFESTS], after, sizeof(after));
        }
    } while (list->more && list->done_len > 0);
    return export_history(own, kept);
}

static bool export_all(struct bucket_export *own, const char *manifest)
{
    struct rb_js_object_name name;
    if (manifest[0] != '\0') {
        const bool is_named = rb_js_manifest_name_of(manifest, &name);
        if (!is_named) {
            (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX,
                           "\"%.320s\" is not the name of a manifest", manifest);
        }
        return is_named && !ends_export(export_manifest(own, manifest, &name));
    }
    struct kept_manifests kept = { 0 };
    struct rb_bucket_request list = { .verb = RB_BUCKET_LIST,
                                      .bytes = malloc(LISTING_BYTES),
                                      .len = LISTING_BYTES };
    (void)snprintf(list.name, sizeof(list.name), "%s" RB_JS_MANIFESTS, own->bucket->prefix);
    bool good = list.bytes != NULL && export_listed(own, &list, &kept);
    if (good && kept.history == 0) {
        (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX, "the bucket has no manifest in \"%s\"",
                       list.name);
        good = false;
    }
    free(list.bytes);
    return good;
}

bool rb_export_bucket(struct rb_exporter *export, const struct rb_config *config,
                      const char *manifest, char error[RB_JETSTREAM_ERROR_MAX])
{
    struct bucket_export own = { .export = export, .error = error };
    const struct rb_jetstream_bucket_options options = {
        .config = config, .log = &export->progress, .wake = wake_export, .ctx = &own
    };
    (void)sem_init(&own.woken, 0, 0);
    bool good = rb_jetstream_open_bucket(&options, &own.bucket, error) == RB_OK;
    good = good && own.bucket != NULL && export_all(&own, manifest);
    if (!good && error[0] == '\0') {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "%s",
                       own.bucket != NULL ? rb_err_text(RB_ERR_MEMORY)
                                          : "an export from the bucket needs a configuration with "
                                            "object_storage: give it with -c");
    }
    rb_s3_destroy(own.bucket);
    (void)sem_destroy(&own.woken);
    return good;
}
