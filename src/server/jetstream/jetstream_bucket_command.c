/* jetstream_bucket_command.c - --bucket lists the histories under the prefix, and removes one (docs/object-storage.md).
 *
 * 1. A history is *owned* while a mark of its manifest's owner has not expired, unless its stream was deleted. A manifest of
 *    release 0.5.0 names no owner, and counts as owned while it is young.
 * 2. A removal marks the history as deleted, and deletes its manifests last. So the list shows one that was interrupted.
 */
#include <inttypes.h>

#include "base/duration.h"
#include "base/time_text.h"
#include "server/jetstream/jetstream_bucket.h"
#include "server/jetstream/jetstream_export.h"

constexpr uint64_t UNMARKED_NS = 600 * RB_SECOND_NS;
constexpr size_t SHOWN_NAME_MAX = 1024;

/* Invariant 1. */
static bool is_owned(const struct rb_js_inventory *inventory, const struct rb_js_history *history)
{
    const uint64_t wall_ns = (uint64_t)time(nullptr) * RB_SECOND_NS;
    bool runs = history->owner == 0 && wall_ns < history->newest_ns + UNMARKED_NS;
    for (uint32_t i = 0; i < inventory->mark_count; i++) {
        runs |= rb_js_owner_mark_is_of(&inventory->marks[i], history->owner) &&
                inventory->marks[i].until_ns > wall_ns;
    }
    return runs && !history->is_deleted;
}

/* ---- list ---- */

/* Whoever writes to the bucket chooses these texts, so they are escaped. */
static const char *shown_name(struct rb_slice name, char out[SHOWN_NAME_MAX])
{
    out[rb_format_line((uint8_t *)out, SHOWN_NAME_MAX - 1, name.len > 0 ? name : RB_S("-"))] = '\0';
    return out;
}

static const char *shown_time(uint64_t time_ns, char out[RB_TIME_TEXT_MAX])
{
    return rb_time_text((int64_t)(time_ns - time_ns % RB_SECOND_NS), 0, out);
}

static void print_history(const struct rb_js_inventory *inventory,
                          const struct rb_js_history *history, FILE *out)
{
    char account[SHOWN_NAME_MAX], stream[SHOWN_NAME_MAX], owner[SHOWN_NAME_MAX];
    char time[RB_TIME_TEXT_MAX], path[RB_BUCKET_NAME_MAX];
    const char *const state = history->is_deleted            ? "deleted"
                              : history->err != RB_OK        ? "unreadable"
                              : is_owned(inventory, history) ? "owned"
                                                             : "unowned";
    (void)fprintf(out,
                  "%016" PRIx64 "  %-10s  %-20s  %14" PRIu64 "  %11" PRIu64 "  %-12s  %-12s  %s\n",
                  history->id, state, shown_time(history->newest_ns, time), history->bytes,
                  history->messages, shown_name(history->owner_name, owner),
                  shown_name(history->account, account), shown_name(history->stream, stream));
    if (history->err != RB_OK) {
        (void)fprintf(out, "  manifest %s %s\n", rb_js_object_path(&history->manifest, path),
                      rb_js_why_unreadable(history->err));
    }
    for (uint32_t i = history->count; i > 0 && (history->count > 1 || history->is_deleted); i--) {
        const struct rb_js_object_name *const name = &inventory->manifests[history->first + i - 1];
        (void)fprintf(out, "  manifest of %s  %s\n", shown_time(name->time_ns, time),
                      rb_js_object_path(name, path));
    }
}

static bool list_histories(struct rb_jetstream_access *own, struct rb_js_inventory *inventory,
                           FILE *out)
{
    if (!rb_jetstream_take_inventory(own, inventory)) {
        return false;
    }
    (void)fprintf(out, "%-16s  %-10s  %-20s  %14s  %11s  %-12s  %-12s  %s\n", "HISTORY", "STATE",
                  "TIME", "BYTES", "MESSAGES", "OWNER", "ACCOUNT", "STREAM");
    for (uint32_t i = 0; i < inventory->history_count; i++) {
        if (inventory->histories[i].count > 0) {
            print_history(inventory, &inventory->histories[i], out);
        }
    }
    return true;
}

/* ---- remove ---- */

static bool await_deletes(struct rb_jetstream_access *own, struct rb_js_deletes *deletes)
{
    enum rb_err err;
    do {
        err = rb_js_deletes_result(&own->access, deletes);
    } while (rb_jetstream_access_goes_on(own, err));
    deletes->count = 0;
    return err == RB_OK;
}

static bool empty_folder(struct rb_jetstream_access *own, const char *kind, uint64_t history,
                         uint64_t *count)
{
    struct rb_js_name_cursor names = {};
    struct rb_js_deletes deletes = {};
    const char *path;
    enum rb_err err;
    bool good = true;
    rb_js_names_open(&own->access, &names, kind, history);
    while (good && ((err = rb_js_names_next(&own->access, &names, &path)) == RB_OK ||
                    rb_jetstream_access_goes_on(own, err))) {
        if (err == RB_OK) {
            rb_js_deletes_add(&own->access, &deletes, path, nullptr);
            (*count)++;
        }
        good = deletes.count < RB_JS_DELETES_MAX || await_deletes(own, &deletes);
    }
    good = await_deletes(own, &deletes) && good && err == RB_ERR_MISSING;
    rb_js_names_close(&own->access, &names);
    return good;
}

/* Invariant 2. */
static bool remove_history(struct rb_jetstream_access *own, const struct rb_js_history *history,
                           uint64_t id, uint64_t *count)
{
    struct rb_js_deletes mark = {};
    if (history != nullptr && !history->is_deleted) {
        rb_js_access_mark_deleted(&own->access, &mark.calls[mark.count++], &history->manifest);
    }
    return await_deletes(own, &mark) && empty_folder(own, RB_JS_OBJECTS, id, count) &&
           empty_folder(own, RB_JS_MANIFESTS, id, count);
}

static bool remove_manifest(struct rb_jetstream_access *own,
                            const struct rb_js_inventory *inventory,
                            const struct rb_js_object_name *name, uint64_t *count)
{
    struct rb_js_deletes deletes = {};
    char path[RB_BUCKET_NAME_MAX];
    for (uint32_t i = 0; i + 1 < inventory->manifest_count; i++) {
        if (rb_js_object_name_equal(&inventory->manifests[i], name)) {
            rb_js_deletes_add(&own->access, &deletes, rb_js_object_path(name, path), nullptr);
            (*count)++;
            return await_deletes(own, &deletes);
        }
    }
    (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX,
                   "that is no earlier manifest of history %016" PRIx64
                   "; the newest goes only with its history",
                   name->history);
    return false;
}

static bool remove_named(struct rb_jetstream_access *own, struct rb_js_inventory *inventory,
                         const char *text, FILE *out)
{
    struct rb_js_object_name name;
    char owner[SHOWN_NAME_MAX];
    uint64_t count = 0;
    if (!rb_jetstream_access_name(own, text, &name)) {
        return false;
    }
    inventory->history = name.history;
    if (!rb_jetstream_take_inventory(own, inventory)) {
        return false;
    }
    const struct rb_js_history *const history =
        inventory->history_count > 0 ? inventory->histories : nullptr;
    if (!name.is_manifest && history != nullptr && !history->is_deleted &&
        (is_owned(inventory, history) ||
         (history->err != RB_OK && history->err != RB_ERR_CORRUPT))) {
        (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX,
                       history->err != RB_OK
                           ? "history %016" PRIx64 " may have an owner, since its manifest %.200s"
                           : "history %016" PRIx64
                             " belongs to \"%.200s\", which runs: delete its stream there",
                       name.history,
                       history->err != RB_OK ? rb_js_why_unreadable(history->err)
                                             : shown_name(history->owner_name, owner));
        return false;
    }
    if (!(name.is_manifest ? remove_manifest(own, inventory, &name, &count)
                           : remove_history(own, history, name.history, &count))) {
        return false;
    }
    if (count == 0) {
        (void)snprintf(own->error, RB_JETSTREAM_ERROR_MAX, "the bucket has no history %016" PRIx64,
                       name.history);
        return false;
    }
    (void)fprintf(out, "Removed %" PRIu64 " objects of history %016" PRIx64 "\n", count,
                  name.history);
    return true;
}

/* ---- the command ---- */

static void print_driver_line(void *, enum rb_log_level, const char *message)
{
    (void)fprintf(stderr, "%s\n", message);
}

int rb_jetstream_bucket_command(const struct rb_config *config, const char *action,
                                const char *name, FILE *out, char error[RB_JETSTREAM_ERROR_MAX])
{
    if (strcmp(action, "verify") == 0) {
        return rb_jetstream_verify_bucket(config, name, out, error);
    }
    struct rb_log log = { .fd = -1, .sink = print_driver_line };
    struct rb_jetstream_access own;
    struct rb_js_inventory inventory = { .reads = true };
    const bool good = rb_jetstream_access_open(config, &log, &own, error) &&
                      (strcmp(action, "list") == 0 ? list_histories(&own, &inventory, out)
                                                   : remove_named(&own, &inventory, name, out));
    rb_js_inventory_close(&own.access, &inventory);
    rb_jetstream_access_close(&own);
    return !good;
}
