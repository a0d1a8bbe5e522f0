/* inventory.c - lists manifests and owners, and reads one manifest of each history (inventory.h).
 *
 * A running leader replaces its manifest meanwhile. So a reader that finds one missing lists that history again.
 */
#include "js/bucket/inventory.h"

#include <stdlib.h>

#include "base/number.h"

constexpr uint32_t NAMES_AT_ONCE = 256;
constexpr uint32_t RELISTS_MAX = 8;
constexpr size_t INVENTORY_ARENA_BYTES = 4096;

struct rb_js_history_reader {
    struct rb_js_history *history; /* NULL: it is free */
    struct rb_js_download download;
    struct rb_js_name_cursor names;
    uint32_t relist_count;
    bool relists, has_found;
};

/* The name then outlasts `path`. */
static bool own_name_of(const struct rb_js_access *access, const char *path, bool is_mark,
                        struct rb_js_object_name *ret_name)
{
    const bool is_own =
        (is_mark ? rb_js_deleted_name_of : rb_js_manifest_name_of)(path, ret_name) &&
        rb_js_access_owns(access, ret_name);
    ret_name->prefix = rb_slice_text(access->bucket->prefix);
    return is_own;
}

/* Call with the history's names in their order. True: `path` is a manifest. */
static bool follow_history(const struct rb_js_access *access, struct rb_js_history *history,
                           const char *path)
{
    struct rb_js_object_name name;
    if (own_name_of(access, path, true, &name)) {
        history->is_deleted |= rb_js_object_name_equal(&name, &history->manifest);
    }
    if (!own_name_of(access, path, false, &name)) {
        return false;
    }
    history->manifest = name;
    history->newest_ns = name.time_ns;
    history->is_deleted = false;
    return true;
}

/* ---- listing ---- */

static bool take_manifest_path(struct rb_js_access *access, struct rb_js_inventory *own,
                               const char *path)
{
    struct rb_js_object_name name;
    if (own_name_of(access, path, false, &name) &&
        (own->history_count == 0 || own->histories[own->history_count - 1].id != name.history)) {
        if (own->history_count == own->history_cap &&
            !RB_GROW(access->budget, own->histories, own->history_cap, 16)) {
            return false;
        }
        own->histories[own->history_count++] =
            (struct rb_js_history){ .id = name.history, .first = own->manifest_count };
    }
    if (own->history_count == 0 ||
        !follow_history(access, &own->histories[own->history_count - 1], path)) {
        return true;
    }
    if (own->manifest_count == own->manifest_cap &&
        !RB_GROW(access->budget, own->manifests, own->manifest_cap, 16)) {
        return false;
    }
    own->manifests[own->manifest_count++] = name;
    own->histories[own->history_count - 1].count++;
    return true;
}

static bool take_owner_path(struct rb_js_access *access, struct rb_js_inventory *own,
                            const char *path)
{
    if (own->mark_count == own->mark_cap &&
        !RB_GROW(access->budget, own->marks, own->mark_cap, 16)) {
        return false;
    }
    own->mark_count +=
        rb_js_owner_mark_of(path, access->bucket->prefix, &own->marks[own->mark_count]);
    return true;
}

static enum rb_err take_paths(struct rb_js_access *access, struct rb_js_inventory *own,
                              bool (*take)(struct rb_js_access *, struct rb_js_inventory *,
                                           const char *))
{
    for (uint32_t i = 0; i < NAMES_AT_ONCE; i++) {
        const char *path;
        const enum rb_err err = rb_js_names_next(access, &own->names, &path);
        if (err != RB_OK) {
            return err == RB_ERR_MISSING ? RB_OK : err;
        }
        if (!take(access, own, path)) {
            return RB_ERR_MEMORY;
        }
    }
    return RB_ERR_FULL;
}

/* ---- reading ---- */

static bool keep_text(struct rb_arena *arena, struct rb_slice text, struct rb_slice *ret_copy)
{
    *ret_copy = rb_slice_of(rb_arena_copy(arena, text), text.len);
    return ret_copy->ptr != nullptr;
}

static enum rb_err describe_history(struct rb_js_inventory *own, struct rb_js_history *history,
                                    const struct rb_js_download *download)
{
    struct rb_js_stream_config config;
    char why[RB_DOC_ERROR_MAX];
    if (!keep_text(own->arena, download->head.account, &history->account) ||
        !keep_text(own->arena, download->head.config, &history->config) ||
        !keep_text(own->arena, download->end.owner_name, &history->owner_name)) {
        return RB_ERR_MEMORY;
    }
    if (!rb_doc_read(own->arena, &rb_js_stream_config_type, history->config, false, &config, why)) {
        return RB_ERR_UNSUPPORTED;
    }
    history->stream = config.name;
    history->owner = download->end.owner;
    history->messages = download->head.state.messages;
    history->bytes = download->object_bytes;
    return RB_OK;
}

static enum rb_err relist_history(struct rb_js_access *access, struct rb_js_history_reader *reader)
{
    const char *path;
    enum rb_err err;
    while ((err = rb_js_names_next(access, &reader->names, &path)) == RB_OK) {
        reader->has_found |= follow_history(access, reader->history, path);
    }
    if (err != RB_ERR_MISSING) {
        return err;
    }
    reader->relists = false;
    if (!reader->has_found) {
        reader->history->count = 0;
        return RB_ERR_MISSING;
    }
    rb_js_download_open(access, &reader->download, &reader->history->manifest);
    return RB_ERR_FULL;
}

/* RB_OK: the reader is free. */
static enum rb_err read_history(struct rb_js_access *access, struct rb_js_inventory *own,
                                struct rb_js_history_reader *reader)
{
    struct rb_js_history *const history = reader->history;
    enum rb_err err = reader->relists ? relist_history(access, reader)
                                      : rb_js_download_step(access, &reader->download);
    if (err == RB_ERR_MISSING && history->count > 0 && own->wanted.time_ns == 0 &&
        reader->relist_count++ < RELISTS_MAX) {
        rb_js_names_open(access, &reader->names, RB_JS_MANIFESTS, history->id);
        reader->relists = true;
        reader->has_found = false;
        return RB_ERR_FULL;
    }
    err = err == RB_OK ? describe_history(own, history, &reader->download) : err;
    if (err != RB_OK && !rb_js_is_unreadable(err)) {
        return err;
    }
    history->err = err;
    reader->history = nullptr;
    return RB_OK;
}

static enum rb_err read_histories(struct rb_js_access *access, struct rb_js_inventory *own)
{
    if (own->readers == nullptr) {
        own->readers = rb_alloc(access->budget, RB_JS_INVENTORY_READERS * sizeof(*own->readers));
        if (own->readers == nullptr ||
            rb_arena_create(INVENTORY_ARENA_BYTES, &own->arena) != RB_OK) {
            return RB_ERR_MEMORY;
        }
    }
    enum rb_err result = RB_OK;
    for (uint32_t i = 0; i < RB_JS_INVENTORY_READERS; i++) {
        struct rb_js_history_reader *const reader = &own->readers[i];
        if (reader->history == nullptr && own->read_count < own->history_count) {
            reader->history = &own->histories[own->read_count++];
            reader->relist_count = 0;
            if (own->wanted.time_ns != 0) {
                reader->history->manifest = own->wanted;
            }
            rb_js_download_open(access, &reader->download, &reader->history->manifest);
        }
        const enum rb_err err =
            reader->history == nullptr ? RB_OK : read_history(access, own, reader);
        if (err != RB_OK && err != RB_ERR_BUSY) {
            return err;
        }
        if (err == RB_OK && own->read_count < own->history_count) {
            return RB_ERR_FULL;
        }
        result = err == RB_ERR_BUSY ? err : result;
    }
    return result;
}

static void free_readers(struct rb_js_access *access, struct rb_js_inventory *own)
{
    if (own->readers != nullptr) {
        for (uint32_t i = 0; i < RB_JS_INVENTORY_READERS; i++) {
            rb_js_download_close(access, &own->readers[i].download);
            rb_js_names_close(access, &own->readers[i].names);
        }
        rb_free(access->budget, own->readers, RB_JS_INVENTORY_READERS * sizeof(*own->readers));
        own->readers = nullptr;
    }
}

/* ---- all steps ---- */

static int newer_history_first(const void *a, const void *b)
{
    const struct rb_js_history *const one = a, *const other = b;
    return one->newest_ns != other->newest_ns ? (one->newest_ns < other->newest_ns ? 1 : -1)
                                              : (one->id > other->id) - (one->id < other->id);
}

void rb_js_inventory_renew_marks(struct rb_js_access *access, struct rb_js_inventory *inventory)
{
    rb_js_names_open(access, &inventory->names, RB_JS_OWNERS, 0);
    inventory->mark_count = 0;
    inventory->step = RB_JS_INVENTORY_LISTS_OWNERS;
}

enum rb_err rb_js_inventory_step(struct rb_js_access *access, struct rb_js_inventory *inventory)
{
    enum rb_err err = RB_OK;
    if (inventory->step == RB_JS_INVENTORY_BEGINS) {
        rb_js_names_open(access, &inventory->names, RB_JS_MANIFESTS, inventory->history);
        inventory->step = RB_JS_INVENTORY_LISTS;
    }
    if (inventory->step == RB_JS_INVENTORY_LISTS &&
        (err = take_paths(access, inventory, take_manifest_path)) == RB_OK) {
        inventory->step = RB_JS_INVENTORY_READS;
    }
    if (inventory->step == RB_JS_INVENTORY_READS &&
        (!inventory->reads || (err = read_histories(access, inventory)) == RB_OK)) {
        free_readers(access, inventory);
        if (inventory->history_count > 1) {
            qsort(inventory->histories, inventory->history_count, sizeof(*inventory->histories),
                  newer_history_first);
        }
        rb_js_inventory_renew_marks(access, inventory);
    }
    if (inventory->step == RB_JS_INVENTORY_LISTS_OWNERS &&
        (!inventory->reads || (err = take_paths(access, inventory, take_owner_path)) == RB_OK)) {
        inventory->step = RB_JS_INVENTORY_IS_WHOLE;
    }
    return err;
}

void rb_js_inventory_close(struct rb_js_access *access, struct rb_js_inventory *inventory)
{
    struct rb_budget *const budget = access->budget;
    free_readers(access, inventory);
    rb_js_names_close(access, &inventory->names);
    rb_free(budget, inventory->histories, inventory->history_cap * sizeof(*inventory->histories));
    rb_free(budget, inventory->manifests, inventory->manifest_cap * sizeof(*inventory->manifests));
    rb_free(budget, inventory->marks, inventory->mark_cap * sizeof(*inventory->marks));
    rb_arena_destroy(inventory->arena);
    *inventory = (struct rb_js_inventory){};
}
