/* garbage_pass.c - deletes the names of a deleted stream's record, in one or more passes (garbage_inside.h).
 *
 *   LISTS the history's manifests --> deletes MANIFESTS --> LISTS_AGAIN --> deletes OBJECTS --> MARKS
 *
 * 1. While the record keeps, its one pass deletes only what no kept manifest needs, and marks the newest manifest as that of
 *    a deleted stream. The later passes delete all, and that mark.
 * 2. Manifests go first, so that none names a deleted object. While the bucket has one that the replica does not know,
 *    the objects from before it stay: the replica has lagged, and another one deletes it; or the store is an old backup.
 * 3. An unknown manifest from after the deletion ends the record: somebody has recovered the stream, or goes on with it.
 * 4. No pass runs while a copy of the store may (owners.c).
 */
#include "js/remote/garbage_inside.h"

#include <stdio.h>

constexpr uint32_t WORKING_MAX = 4; /* of deleted streams, at a time */
constexpr uint32_t WARN_PASSES = 6; /* that leave objects; the pause between them doubles */
constexpr uint32_t DOUBLINGS_MAX = 12;
constexpr uint32_t LOOKUPS_MAX = 16;   /* of listed names in the record, in a turn */
constexpr uint32_t PASSED_MAX = 16384; /* names of the record, in a turn */
constexpr uint32_t MARKS_MAX = 8;

struct garbage_pass {
    enum : uint8_t { PASS_LISTS, PASS_MANIFESTS, PASS_LISTS_AGAIN, PASS_OBJECTS, PASS_MARKS } step;
    struct rb_js_name_cursor names;
    struct rb_js_deletes deletes;
    struct rb_js_object_call mark;
    size_t at; /* in the record, behind the deletions under way */
    uint64_t history;
    /* By the last listing; names without a time are none. */
    struct rb_js_object_name newest, obstacle; /* of all manifests; of those whose objects stay */
    struct rb_js_object_name marked[MARKS_MAX];
    uint32_t marked_count;
};

void rb_js_garbage_pass_stop(struct rb_js *js, struct remote_garbage *garbage)
{
    struct garbage_pass *const pass = garbage->pass;
    if (pass != nullptr) {
        rb_js_names_close(access_of(js), &pass->names);
        rb_js_deletes_cancel(access_of(js), &pass->deletes);
        rb_js_access_cancel(access_of(js), &pass->mark);
        rb_free(js->budget, pass, sizeof(*pass));
        garbage->pass = nullptr;
        js->remotes->garbage_count--;
    }
}

/* Reads the name at *at, and moves that on. */
static bool next_name(const struct remote_garbage *garbage, size_t *at,
                      struct rb_js_object_name *ret_name, uint8_t *ret_flags)
{
    struct rb_reader reader = rb_reader_over(rb_out_slice(&garbage->record));
    (void)rb_read_slice(&reader, *at);
    *ret_flags = rb_read_u8(&reader);
    const bool has_name = rb_js_object_name_get(&reader, ret_name);
    *at = has_name ? garbage->record.len - rb_reader_rest(&reader).len : *at;
    return has_name;
}

/* ---- listings ---- */

static bool is_recorded(const struct remote_garbage *garbage,
                        const struct rb_js_object_name *manifest)
{
    struct rb_js_object_name name;
    uint8_t flags;
    for (size_t at = garbage->names_offset;
         next_name(garbage, &at, &name, &flags) && name.is_manifest;) {
        if (rb_js_object_name_equal(&name, manifest)) {
            return true;
        }
    }
    return false;
}

static void begin_pass_listing(const struct rb_js *js, struct garbage_pass *pass)
{
    rb_js_names_open(access_of(js), &pass->names, RB_JS_MANIFESTS, pass->history);
    pass->newest = pass->obstacle = (struct rb_js_object_name){};
    pass->marked_count = 0;
}

/* RB_ERR_STALE: invariant 3. */
static enum rb_err take_manifests(const struct rb_js *js, struct remote_garbage *garbage)
{
    struct garbage_pass *const pass = garbage->pass;
    const struct rb_slice prefix = rb_slice_text(js->settings->bucket->prefix);
    for (uint32_t i = 0; i < LOOKUPS_MAX; i++) {
        struct rb_js_object_name name;
        const char *path;
        const enum rb_err err = rb_js_names_next(access_of(js), &pass->names, &path);
        if (err != RB_OK) {
            return err == RB_ERR_MISSING ? RB_OK : err;
        }
        if (rb_js_deleted_name_of(path, &name) && pass->marked_count < MARKS_MAX) {
            name.prefix = prefix;
            pass->marked[pass->marked_count++] = name;
        } else if (rb_js_manifest_name_of(path, &name)) {
            name.prefix = prefix;
            const bool is_unknown = !is_recorded(garbage, &name);
            if (is_unknown && name.time_ns > garbage->deleted_ns) {
                return RB_ERR_STALE;
            }
            pass->newest = name;
            pass->obstacle = is_unknown || !garbage->keeps ? name : pass->obstacle;
        }
    }
    return RB_ERR_FULL;
}

/* ---- deletions ---- */

/* Invariants 1 and 2. No object of a manifest has a later time than that. */
static bool is_to_delete(const struct remote_garbage *garbage, const struct rb_js_object_name *name,
                         uint8_t flags)
{
    const bool is_planned = (flags & GARBAGE_PLANNED) != 0;
    if (garbage->keeps && (flags & GARBAGE_NOT_KEPT) == 0) {
        return false;
    }
    return name->is_manifest ? is_planned || garbage->pass_count == 0
                             : name->time_ns > garbage->pass->obstacle.time_ns &&
                                   (is_planned || name->time_ns <= garbage->left_ns);
}

/* RB_OK: all of the kind are deleted. */
static enum rb_err delete_names(const struct rb_js *js, struct remote_garbage *garbage,
                                bool manifests)
{
    struct garbage_pass *const pass = garbage->pass;
    const enum rb_err err = rb_js_deletes_result(access_of(js), &pass->deletes);
    if (err != RB_OK) {
        return err;
    }
    pass->deletes.count = 0;
    for (uint32_t i = 0; i < PASSED_MAX && pass->deletes.count < RB_JS_DELETES_MAX; i++) {
        struct rb_js_object_name name;
        char path[RB_BUCKET_NAME_MAX];
        uint8_t flags;
        size_t at = pass->at;
        if (!next_name(garbage, &at, &name, &flags) || name.is_manifest != manifests) {
            return pass->deletes.count == 0 ? RB_OK : RB_ERR_BUSY;
        }
        pass->at = at;
        if (rb_js_access_owns(access_of(js), &name) && is_to_delete(garbage, &name, flags)) {
            rb_js_deletes_add(access_of(js), &pass->deletes, rb_js_object_path(&name, path),
                              nullptr);
            garbage->has_planned |= (flags & GARBAGE_PLANNED) != 0;
        }
    }
    return pass->deletes.count == 0 ? RB_ERR_FULL : RB_ERR_BUSY;
}

/* Invariant 1. A mark stays while its manifest may. */
static void begin_marks(const struct rb_js *js, const struct remote_garbage *garbage)
{
    struct garbage_pass *const pass = garbage->pass;
    bool is_marked = false;
    for (uint32_t i = 0; i < pass->marked_count; i++) {
        char name[RB_BUCKET_NAME_MAX], path[RB_BUCKET_NAME_MAX + sizeof(RB_JS_DELETED)];
        if (rb_js_object_name_equal(&pass->marked[i], &pass->newest)) {
            is_marked = true;
        } else if (!garbage->keeps) {
            (void)snprintf(path, sizeof(path), "%s" RB_JS_DELETED,
                           rb_js_object_path(&pass->marked[i], name));
            rb_js_deletes_add(access_of(js), &pass->deletes, path, nullptr);
        }
    }
    if (garbage->keeps && !is_marked && pass->newest.time_ns > pass->obstacle.time_ns) {
        rb_js_access_mark_deleted(access_of(js), &pass->mark, &pass->newest);
    }
}

/* ---- a pass ---- */

/* RB_OK: the present step has ended. */
static enum rb_err do_pass_step(const struct rb_js *js, struct remote_garbage *garbage)
{
    struct garbage_pass *const pass = garbage->pass;
    switch (pass->step) {
    case PASS_LISTS:
    case PASS_LISTS_AGAIN:
        return take_manifests(js, garbage);
    case PASS_MANIFESTS:
    case PASS_OBJECTS:
        return delete_names(js, garbage, pass->step == PASS_MANIFESTS);
    case PASS_MARKS:
        return pass->mark.in_flight ? RB_ERR_BUSY
               : pass->mark.request.err != RB_OK
                   ? RB_ERR_IO
                   : rb_js_deletes_result(access_of(js), &pass->deletes);
    }
    return RB_ERR_INVALID;
}

/* False: another pass is due, for objects that it has left, or for planned names that a late write may bring back. */
static bool end_pass(struct rb_js *js, struct remote_garbage *garbage)
{
    const struct rb_js_object_name *const obstacle = &garbage->pass->obstacle;
    const bool leaves = obstacle->time_ns != 0;
    char path[RB_BUCKET_NAME_MAX];
    if (garbage->pass_count++ == 0) {
        garbage->final_ns = js->now_ns + REMOTE_FINAL_NS;
    }
    if (leaves && garbage->pass_count == WARN_PASSES) {
        rb_log_wrn(js->text_log,
                   "JetStream keeps the objects of a deleted stream until the manifest \"%s\", "
                   "which this store does not know, is removed: is it an old backup?",
                   rb_js_object_path(obstacle, path));
    }
    const bool repeats = garbage->has_planned && garbage->pass_ns < garbage->final_ns;
    const uint64_t pause_ns = REMOTE_TICK_NS << rb_min(garbage->pass_count - 1, DOUBLINGS_MAX);
    garbage->due_ns = garbage->pass_ns = rb_min(leaves ? js->now_ns + pause_ns : UINT64_MAX,
                                                repeats ? garbage->final_ns : UINT64_MAX);
    garbage->left_ns = rb_min(garbage->left_ns, obstacle->time_ns);
    return !leaves && !repeats;
}

static bool begin_pass(struct rb_js *js, struct remote_garbage *garbage, uint64_t history)
{
    garbage->pass = js->remotes->garbage_count < WORKING_MAX
                        ? rb_alloc(js->budget, sizeof(*garbage->pass))
                        : nullptr;
    if (garbage->pass == nullptr) {
        return false;
    }
    js->remotes->garbage_count++;
    garbage->pass->at = garbage->names_offset;
    garbage->pass->history = history;
    begin_pass_listing(js, garbage->pass);
    return true;
}

enum rb_err rb_js_garbage_pass_step(struct rb_js *js, struct remote_garbage *garbage)
{
    struct rb_js_object_name first;
    uint8_t flags;
    if (garbage->pass == nullptr && !rb_js_garbage_keeps(js, garbage)) {
        rb_js_garbage_end_keeping(garbage);
    }
    if (garbage->is_marked || !is_sole_since(js, garbage->deleted_ns)) { /* invariant 4 */
        rb_js_garbage_pass_stop(js, garbage);
        return RB_ERR_BUSY;
    }
    if (garbage->pass == nullptr &&
        !next_name(garbage, &(size_t){ garbage->names_offset }, &first, &flags)) {
        return RB_OK;
    }
    if (garbage->pass == nullptr && !begin_pass(js, garbage, first.history)) {
        return RB_ERR_BUSY;
    }
    struct garbage_pass *const pass = garbage->pass;
    const enum rb_err err = do_pass_step(js, garbage);
    if (err == RB_ERR_BUSY || err == RB_ERR_FULL || err == RB_ERR_STALE) {
        return err == RB_ERR_STALE ? RB_OK : err;
    }
    if (err == RB_OK && pass->step != PASS_MARKS) {
        pass->step++;
        if (pass->step == PASS_LISTS_AGAIN) {
            begin_pass_listing(js, pass);
        } else if (pass->step == PASS_MARKS) {
            begin_marks(js, garbage);
        }
        return RB_ERR_FULL;
    }
    bool is_done = false;
    if (err != RB_OK) {
        garbage->due_ns = js->now_ns + REMOTE_TICK_NS;
    } else if (!garbage->keeps) {
        is_done = end_pass(js, garbage);
    } else if (pass->newest.time_ns != 0) {
        garbage->is_marked = true;
    } else { /* there is nothing to recover from */
        rb_js_garbage_end_keeping(garbage);
    }
    rb_js_garbage_pass_stop(js, garbage);
    return is_done ? RB_OK : RB_ERR_FULL;
}
