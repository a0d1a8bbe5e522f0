/* jetstream_export_bucket.c - --export-store from a bucket alone, and --bucket verify, which reads the same and writes nothing
 * (docs/object-storage.md).
 *
 * 1. Of each history it takes the newest manifest that is whole. The history that changed last comes first, so of
 *    streams with one name the newest gets the folder of that name. A deleted one is taken only by its name.
 * 2. It holds a manifest in memory, but no object.
 * 3. A message that cannot be read is left out and named. A bucket that fails ends the export.
 * 4. A running leader replaces manifests and objects meanwhile. So a history is listed when its turn has come, and its
 *    manifest is downloaded at once. For an object that is gone, the export goes on with the objects of the newest
 *    manifest. Messages that those lack were removed from the stream, and are no loss.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/duration.h"
#include "base/number.h"
#include "base/time_text.h"
#include "server/jetstream/jetstream_bucket.h"
#include "server/jetstream/jetstream_export.h"

#define LISTINGS_MAX 8u /* of a history whose manifests go before they can be read */

struct bucket_export {
    struct rb_exporter *export;
    struct rb_jetstream_access tool;
    uint64_t progress_ns;
};

/** A manifest that is being exported. */
struct manifest_export {
    struct rb_js_download copy, later; /* invariant 4 */
    bool has_later;
    struct rb_reader objects; /* of either */
    struct rb_js_run_cursor runs;
    struct rb_js_block_cursor cursor;
    uint64_t removed_count;
    struct rb_export_stream stream;
    struct rb_arena *arena; /* of its configuration */
    struct rb_js_archiver archiver;
    int fd; /* -1: it only verifies */
};

/* ---- the bucket ---- */

static bool ends_export(enum rb_err err)
{
    return err == RB_ERR_IO || err == RB_ERR_MEMORY;
}

static enum rb_err download_manifest(struct bucket_export *own,
                                     const struct rb_js_object_name *name,
                                     struct rb_js_download *download)
{
    enum rb_err err;
    rb_js_download_open(&own->tool.access, download, name);
    do {
        err = rb_js_download_step(&own->tool.access, download);
    } while (rb_jetstream_access_goes_on(&own->tool, err));
    return err;
}

static enum rb_err next_block(struct bucket_export *own, struct rb_js_block_cursor *cursor,
                              struct rb_slice *ret_content)
{
    enum rb_err err;
    do {
        err = rb_js_cursor_next(&own->tool.access, cursor, ret_content);
    } while (rb_jetstream_access_goes_on(&own->tool, err));
    return err;
}

/* `inventory` may have an earlier listing. */
static bool list_history(struct bucket_export *own, uint64_t history,
                         struct rb_js_inventory *inventory)
{
    rb_js_inventory_close(&own->tool.access, inventory);
    inventory->history = history;
    return rb_jetstream_take_inventory(&own->tool, inventory);
}

/* ---- one manifest ---- */

/* `are_lost` false: they are in no object of a later manifest, if there is one. */
static void leave_out_through(struct manifest_export *manifest, uint64_t last_seq, bool are_lost)
{
    if (manifest->has_later && !are_lost) {
        manifest->removed_count += rb_js_runs_pass(&manifest->runs, last_seq);
    }
    while (manifest->runs.seq != 0 && manifest->runs.seq <= last_seq) {
        rb_js_left_out_add(&manifest->archiver.left_out, manifest->runs.seq);
        (void)rb_js_runs_pass(&manifest->runs, manifest->runs.seq);
    }
}

static enum rb_err write_framed(struct bucket_export *own, struct manifest_export *manifest)
{
    manifest->archiver.framed.failed |= manifest->archiver.raw.failed;
    if (manifest->fd >= 0 && !rb_export_write(manifest->fd, &manifest->archiver.framed)) {
        return RB_ERR_IO;
    }
    const uint64_t now_ns = rb_env_system_now();
    if (now_ns >= own->progress_ns && manifest->runs.seq != 0) {
        own->progress_ns = now_ns + 2 * RB_SECOND_NS;
        rb_log_inf(&own->export->progress, "stream '%.*s > %.*s': message %" PRIu64 " of %" PRIu64,
                   RB_S_ARG(manifest->stream.account), RB_S_ARG(manifest->stream.config->name),
                   manifest->runs.seq, manifest->stream.state.last_seq);
    }
    return RB_OK;
}

static enum rb_err copy_records(struct bucket_export *own, struct manifest_export *manifest,
                                struct rb_slice records, bool follows_damage)
{
    for (struct rb_message message; rb_js_record_take(&records, &message);) {
        leave_out_through(manifest, message.seq - (message.seq > 0), follows_damage);
        if (message.seq == manifest->runs.seq && message.seq != 0) {
            if (manifest->fd >= 0) {
                rb_js_archiver_put_message(&manifest->archiver, &message);
            }
            (void)rb_js_runs_pass(&manifest->runs, message.seq);
        }
    }
    return write_framed(own, manifest);
}

/* Invariant 4. RB_ERR_STALE: manifest->objects are now those of a later manifest. RB_ERR_MISSING: there is none. */
static enum rb_err follow_history(struct bucket_export *own, struct manifest_export *manifest)
{
    const struct rb_js_object_name *const known =
        manifest->has_later ? &manifest->later.cursor.name : &manifest->copy.cursor.name;
    struct rb_js_inventory listed = {};
    struct rb_js_download next = {};
    enum rb_err err = RB_ERR_MISSING;
    for (uint32_t i = 0; i < LISTINGS_MAX && err == RB_ERR_MISSING; i++) {
        if (!list_history(own, known->history, &listed)) {
            err = RB_ERR_IO;
        } else if (listed.history_count == 0 || listed.histories[0].newest_ns <= known->time_ns) {
            break;
        } else {
            err = download_manifest(own, &listed.histories[0].manifest, &next);
        }
    }
    rb_js_inventory_close(&own->tool.access, &listed);
    rb_js_download_close(&own->tool.access, err == RB_OK ? &manifest->later : &next);
    if (err != RB_OK) {
        return ends_export(err) ? err : RB_ERR_MISSING;
    }
    manifest->later = next; /* of its cursor, only the name's numbers are used */
    manifest->has_later = true;
    manifest->objects = rb_js_download_items(&manifest->later, RB_JS_ITEM_OBJECT);
    return RB_ERR_STALE;
}

/* A recovery in place reads the entry and the directory. RB_ERR_STALE: they are whole. */
static enum rb_err verify_directory(struct bucket_export *own, struct manifest_export *manifest,
                                    const struct rb_js_object_entry *entry)
{
    struct rb_js_object_entry whole;
    struct rb_slice content;
    enum rb_err err;
    rb_js_cursor_open_entry(&own->tool.access, &manifest->cursor, entry);
    do {
        err = rb_js_cursor_entry(&own->tool.access, &manifest->cursor, &whole, &content);
    } while (rb_jetstream_access_goes_on(&own->tool, err));
    while (err == RB_OK) {
        err = next_block(own, &manifest->cursor, &content);
    }
    return err;
}

/* RB_ERR_STALE: as follow_history(), and `entry` is gone. */
static enum rb_err copy_object(struct bucket_export *own, struct manifest_export *manifest,
                               const struct rb_js_object_entry *entry)
{
    enum rb_err err = RB_OK, damage = RB_OK;
    if (manifest->runs.seq == 0 || manifest->runs.seq > entry->last_seq) {
        return RB_OK;
    }
    if (manifest->fd < 0) {
        err = verify_directory(own, manifest, entry);
        damage = err == RB_ERR_CORRUPT ? err : RB_OK;
        err = ends_export(err) ? err : RB_OK;
    }
    rb_js_cursor_open_records(&own->tool.access, &manifest->cursor, entry);
    while (err == RB_OK && manifest->runs.seq != 0 && manifest->runs.seq <= entry->last_seq) {
        struct rb_slice records;
        err = next_block(own, &manifest->cursor, &records);
        if (err == RB_ERR_STALE) {
            err = RB_OK;
            break;
        }
        err = err == RB_ERR_MISSING ? follow_history(own, manifest) : err;
        if (err == RB_OK) {
            err = copy_records(own, manifest, records, damage != RB_OK);
        } else if (rb_js_is_unreadable(err)) {
            damage = err;
            err = RB_OK;
        }
    }
    if (damage != RB_OK && err == RB_OK) {
        char path[RB_BUCKET_NAME_MAX];
        rb_log_err(&own->export->report,
                   "object \"%s\" with messages %" PRIu64 " to %" PRIu64 " %s",
                   rb_js_object_path(&entry->name, path), entry->first_seq, entry->last_seq,
                   rb_js_why_unreadable(damage));
        leave_out_through(manifest, entry->last_seq, true);
    }
    return err;
}

static enum rb_err copy_stream(struct bucket_export *own, struct manifest_export *manifest)
{
    struct rb_js_archiver *const archiver = &manifest->archiver;
    struct rb_reader consumers = rb_js_download_items(&manifest->copy, RB_JS_ITEM_CONSUMER);
    struct rb_js_manifest_item item;
    archiver->state = manifest->stream.state;
    archiver->consumer_count = manifest->stream.consumer_count;
    rb_js_archiver_put_state(archiver, manifest->copy.cursor.name.time_ns);
    while (rb_js_manifest_item_get(&consumers, &item)) {
        rb_js_archiver_put_consumer(&archiver->raw, item.consumer.name, item.consumer.json,
                                    item.consumer.created_ns);
    }
    manifest->runs = rb_js_runs_of(&manifest->copy);
    manifest->objects = rb_js_download_items(&manifest->copy, RB_JS_ITEM_OBJECT);
    while (rb_js_manifest_item_get(&manifest->objects, &item)) {
        const enum rb_err err = copy_object(own, manifest, &item.object);
        if (ends_export(err)) {
            return err;
        }
    }
    leave_out_through(manifest, UINT64_MAX, false);
    rb_js_archiver_put_end(archiver);
    return write_framed(own, manifest);
}

/* `path` is empty if nothing was written. */
static void tell_stream(const struct bucket_export *own, struct manifest_export *manifest,
                        const char *path)
{
    char place[PATH_MAX + 128], time[RB_TIME_TEXT_MAX];
    (void)snprintf(place, sizeof(place), ", as of %s%s%s",
                   rb_time_text((int64_t)manifest->copy.cursor.name.time_ns, 0, time),
                   path[0] == '\0' ? "" : ", in ", path);
    manifest->stream.state.messages -= manifest->removed_count;
    rb_export_tell(own->export, &manifest->stream, &manifest->archiver.left_out, place);
    if (manifest->removed_count > 0) {
        rb_log_inf(&own->export->report,
                   "the stream has removed %" PRIu64 " further messages meanwhile",
                   manifest->removed_count);
    }
}

static enum rb_err write_backup(struct bucket_export *own, struct manifest_export *manifest)
{
    char path[PATH_MAX];
    const int folder_fd = rb_export_make_folder(own->export, &manifest->stream, path);
    manifest->fd = folder_fd < 0 ? -1 : rb_export_create_archive(folder_fd);
    const enum rb_err err = manifest->fd < 0 ? RB_ERR_IO : copy_stream(own, manifest);
    bool good = manifest->fd >= 0 && rb_export_end_file(manifest->fd, err == RB_OK);
    good = folder_fd >= 0 &&
           rb_export_end_file(folder_fd, good && rb_export_describe(folder_fd, &manifest->stream));
    if (good) {
        tell_stream(own, manifest, path);
    } else if (own->tool.error[0] == '\0') {
        (void)snprintf(own->tool.error, RB_JETSTREAM_ERROR_MAX, "%.200s/%.200s: %s",
                       own->export->target, path, strerror(errno));
    }
    return good ? RB_OK : RB_ERR_IO;
}

/* Another error than those that end the export: the manifest is missing, or not whole. */
static enum rb_err export_manifest(struct bucket_export *own, const struct rb_js_object_name *name)
{
    struct manifest_export manifest = { .fd = -1 };
    struct rb_js_stream_config *config = nullptr;
    enum rb_err err = download_manifest(own, name, &manifest.copy);
    if (err == RB_OK &&
        rb_js_stream_read_config(manifest.copy.head.config, &manifest.arena, &config) != RB_OK) {
        err = RB_ERR_UNSUPPORTED;
    }
    manifest.stream =
        (struct rb_export_stream){ manifest.copy.head.account, config, manifest.copy.head.state,
                                   manifest.copy.consumer_count };
    if (err == RB_OK && own->export->target != nullptr) {
        err = write_backup(own, &manifest);
    } else if (err == RB_OK && (err = copy_stream(own, &manifest)) == RB_OK) {
        tell_stream(own, &manifest, "");
    }
    rb_js_cursor_close(&own->tool.access, &manifest.cursor);
    rb_js_download_close(&own->tool.access, &manifest.copy);
    rb_js_download_close(&own->tool.access, &manifest.later);
    rb_js_archiver_deinit(&manifest.archiver);
    rb_arena_destroy(manifest.arena);
    return err;
}

static enum rb_err report_manifest(const struct bucket_export *own,
                                   const struct rb_js_object_name *name, enum rb_err err)
{
    char path[RB_BUCKET_NAME_MAX];
    if (err != RB_OK && !ends_export(err)) {
        rb_log_err(&own->export->report, "manifest \"%s\" %s", rb_js_object_path(name, path),
                   rb_js_why_unreadable(err));
    }
    return err;
}

/* ---- all manifests ---- */

/* Invariants 1 and 4. RB_ERR_STALE: the history has no manifest. */
static enum rb_err export_history(struct bucket_export *own, uint64_t history)
{
    struct rb_js_inventory listed = {};
    enum rb_err err = RB_ERR_MISSING;
    for (uint32_t i = 0; i < LISTINGS_MAX && err == RB_ERR_MISSING; i++) {
        err = !list_history(own, history, &listed) ? RB_ERR_IO
              : listed.history_count == 0 ? RB_ERR_STALE
                                          : export_manifest(own, &listed.histories[0].manifest);
    }
    for (uint32_t at = listed.manifest_count; rb_js_is_unreadable(err) && at > 0; at--) {
        const struct rb_js_object_name *const name = &listed.manifests[at - 1];
        err = report_manifest(own, name,
                              at == listed.manifest_count ? err : export_manifest(own, name));
    }
    rb_js_inventory_close(&own->tool.access, &listed);
    return err;
}

static bool export_all(struct bucket_export *own)
{
    struct rb_js_inventory all = {};
    bool good = rb_jetstream_take_inventory(&own->tool, &all);
    uint32_t deleted_count = 0;
    if (good && all.history_count == 0) {
        (void)snprintf(own->tool.error, RB_JETSTREAM_ERROR_MAX,
                       "the bucket has no manifest in \"%s" RB_JS_MANIFESTS "\"",
                       own->tool.access.bucket->prefix);
        good = false;
    }
    for (uint32_t i = 0; good && i < all.history_count; i++) {
        deleted_count += all.histories[i].is_deleted;
        good =
            all.histories[i].is_deleted || !ends_export(export_history(own, all.histories[i].id));
    }
    if (deleted_count > 0) {
        rb_log_inf(&own->export->report,
                   "%u deleted streams are left out; --bucket list shows them", deleted_count);
    }
    rb_js_inventory_close(&own->tool.access, &all);
    return good;
}

static bool export_named(struct bucket_export *own, const char *text)
{
    struct rb_js_object_name name;
    if (!rb_jetstream_access_name(&own->tool, text, &name)) {
        return false;
    }
    const enum rb_err err = name.is_manifest
                                ? report_manifest(own, &name, export_manifest(own, &name))
                                : export_history(own, name.history);
    if (err == RB_ERR_STALE) {
        (void)snprintf(own->tool.error, RB_JETSTREAM_ERROR_MAX, "the bucket has no history %.16s",
                       text);
    }
    return err != RB_ERR_STALE && !ends_export(err);
}

bool rb_export_bucket(struct rb_exporter *export, const struct rb_config *config, const char *name,
                      char error[RB_JETSTREAM_ERROR_MAX])
{
    struct bucket_export own = { .export = export };
    const bool good = rb_jetstream_access_open(config, &export->progress, &own.tool, error) &&
                      (name[0] == '\0' ? export_all(&own) : export_named(&own, name));
    rb_jetstream_access_close(&own.tool);
    return good;
}
