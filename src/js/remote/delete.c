/* delete.c - the leader deletes the names that its stream needs no more, and then has the stream forget them.
 *
 * 1. An object goes after the manifests that name it, after a grace for readers, and when both checkpoints have its drop.
 * 2. A planned name without an upload is deleted at once, and again when no late write can bring it back.
 * 3. A name with another prefix is only forgotten: it belongs to the store that this one is a copy of.
 * 4. So is a name that an unknown manifest may have. The store may be an old backup, or another owner has recovered the
 *    stream. The leader lists the manifests after an object's drop, and before its deletion.
 * 5. No object goes while a copy of the store may need it (owners.c). A manifest or plan of this run is not the copy's.
 * 6. A kept manifest goes when its time is over, or newer ones need its room. Then the objects follow that were dropped
 *    before the next kept one.
 */
#include "js/remote/remote_inside.h"

#define GRACE_NS (10 * (uint64_t)RB_SECOND_NS)
#define LISTING_NS (60 * (uint64_t)RB_SECOND_NS) /* for which a listing counts */
#define KEPT_MANIFESTS_MAX 4096u

struct remote_deleter {
    struct rb_js_deletes deletes;
    struct rb_out forgotten; /* names, for when the deletions have succeeded */
    struct rb_out swept;     /* planned names that stay */
    uint32_t count;          /* of both */
    /* In place of that, a listing: */
    uint64_t listing_ns; /* when it began; 0: it deletes */
    struct rb_js_name_cursor names;
    struct rb_js_object_name foreign; /* the newest so far; without a time: none */
};

void rb_js_delete_stop(struct rb_js_uploader *uploader)
{
    struct rb_js *const js = js_of(uploader->stream);
    struct remote_deleter *const deleter = uploader->deleter;
    if (deleter != NULL) {
        rb_js_deletes_cancel(access_of(js), &deleter->deletes);
        rb_js_names_close(access_of(js), &deleter->names);
        rb_out_deinit(&deleter->forgotten);
        rb_out_deinit(&deleter->swept);
        rb_free(js->budget, deleter, sizeof(*deleter));
        uploader->deleter = NULL;
    }
}

static struct remote_deleter *need_deleter(struct rb_js_uploader *uploader)
{
    struct rb_budget *const budget = js_of(uploader->stream)->budget;
    if (uploader->deleter == NULL) {
        uploader->deleter = rb_alloc(budget, sizeof(*uploader->deleter));
    }
    if (uploader->deleter != NULL) {
        uploader->deleter->forgotten.budget = uploader->deleter->swept.budget = budget;
    }
    return uploader->deleter;
}

/* ---- invariant 4 ---- */

/* A page and the kept manifests have the same order, so *kept only moves on. */
static bool is_known(const struct rb_js_objects *objects, const struct rb_js_object_name *name,
                     const struct rb_list **kept)
{
    for (; *kept != &objects->kept_manifests; *kept = (*kept)->next) {
        const struct rb_js_object *const manifest =
            RB_CONTAINER(*kept, const struct rb_js_object, link);
        if (rb_js_object_name_equal(&manifest->entry.name, name)) {
            return true;
        }
        if (manifest->entry.name.time_ns > name->time_ns) {
            break;
        }
    }
    return (objects->manifest != NULL &&
            rb_js_object_name_equal(&objects->manifest->entry.name, name)) ||
           rb_js_objects_named(&objects->planned, name) != NULL ||
           rb_js_objects_named(&objects->dropped, name) != NULL;
}

static void end_foreign_search(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_js_object_name *const foreign = &uploader->deleter->foreign;
    char path[RB_BUCKET_NAME_MAX];
    uploader->listed_ns = uploader->deleter->listing_ns;
    uploader->wants_listing = false;
    uploader->foreign_ns = foreign->time_ns;
    /* The leader deletes only names that are newer than those of foreign manifests. */
    uploader->named_ns = rb_max(uploader->named_ns, uploader->foreign_ns);
    foreign->prefix = rb_slice_text(js_of(stream)->settings->bucket->prefix);
    if (foreign->time_ns == 0) {
        rb_js_trouble_clear(stream, RB_JS_TROUBLE_FOREIGN);
    } else if (js_of(stream)->shared->ownership.twin_change_count % 2 == 0) {
        rb_js_trouble_set(stream, RB_JS_TROUBLE_FOREIGN,
                          "it does not know the manifest \"%s\", and deletes no object from before "
                          "that: this store is an old backup, a copy of it has run, or others have "
                          "recovered the stream",
                          rb_js_object_path(foreign, path));
    }
}

/* RB_ERR_BUSY: it goes on. */
static enum rb_err find_foreign(struct rb_js_uploader *uploader)
{
    struct remote_deleter *const deleter = uploader->deleter;
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    const struct rb_list *kept = objects->kept_manifests.next;
    const char *path;
    enum rb_err err;
    while ((err = rb_js_names_next(access_of(js_of(uploader->stream)), &deleter->names, &path)) ==
           RB_OK) {
        struct rb_js_object_name name;
        if (rb_js_manifest_name_of(path, &name) && !is_known(objects, &name, &kept)) {
            deleter->foreign = name;
        }
    }
    if (err == RB_ERR_MISSING) {
        end_foreign_search(uploader);
    }
    return err == RB_ERR_MISSING ? RB_OK : err;
}

static void begin_foreign_search(struct rb_js_uploader *uploader)
{
    struct rb_js *const js = js_of(uploader->stream);
    struct remote_deleter *const deleter = need_deleter(uploader);
    if (deleter != nullptr) {
        deleter->listing_ns = js->wall_ns;
        deleter->names.call.owner = uploader->stream;
        rb_js_names_open(access_of(js), &deleter->names, RB_JS_MANIFESTS, uploader->history);
        if (find_foreign(uploader) != RB_ERR_BUSY) {
            rb_js_delete_stop(uploader);
        }
    }
}

/* ---- deleting ---- */

/* False: there is no room for more. No object of a manifest has a later time than that. */
static bool add_name(struct rb_js_uploader *uploader, const struct rb_js_object *object,
                     bool forgets)
{
    struct rb_js_access *const access = access_of(js_of(uploader->stream));
    struct remote_deleter *const deleter = need_deleter(uploader);
    if (deleter == NULL || deleter->count == RB_JS_DELETES_MAX) {
        return false;
    }
    const struct rb_js_object_name *const name = &object->entry.name;
    char path[RB_BUCKET_NAME_MAX];
    deleter->count++;
    rb_js_object_name_put(forgets ? &deleter->forgotten : &deleter->swept, name);
    if (rb_js_access_owns(access, name) &&
        (name->is_manifest || name->time_ns > uploader->foreign_ns)) {
        rb_js_deletes_add(access, &deleter->deletes, rb_js_object_path(name, path),
                          uploader->stream);
    }
    return true;
}

/* Invariant 5. */
static bool is_not_shared(const struct rb_js *js, const struct rb_js_object *object)
{
    return object->entry.name.time_ns >= js->shared->ownership.begun_ns || is_sole_since(js, 0);
}

static bool is_uploading(const struct rb_js_uploader *uploader, const struct rb_js_object *object)
{
    RB_LIST_EACH (const struct remote_upload, upload, &uploader->uploads, link) {
        if (rb_js_object_name_equal(&upload->entry.name, &object->entry.name)) {
            return true;
        }
    }
    return false;
}

/* Invariant 2. False: an ADD of an upload that has ended may still be applied. */
static bool add_abandoned(struct rb_js_uploader *uploader, bool manifests)
{
    const struct rb_js_stream *const stream = uploader->stream;
    RB_LIST_EACH (const struct rb_js_object, object, &objects_of(stream)->planned, link) {
        const bool is_final = js_of(stream)->wall_ns >= object->time_ns + REMOTE_FINAL_NS;
        if (object->entry.name.is_manifest != manifests || (object->was_deleted && !is_final) ||
            is_uploading(uploader, object)) {
            continue;
        }
        if (!is_settled(stream, uploader->abandoned_index) ||
            !is_not_shared(js_of(stream), object)) {
            return false;
        }
        if (!add_name(uploader, object, is_final)) {
            break;
        }
    }
    return true;
}

static void add_dropped_manifests(struct rb_js_uploader *uploader)
{
    RB_LIST_EACH (const struct rb_js_object, object, &objects_of(uploader->stream)->dropped, link) {
        if (!object->entry.name.is_manifest || !is_not_shared(js_of(uploader->stream), object) ||
            !add_name(uploader, object, true)) {
            return;
        }
    }
}

/* Invariant 1, for those of `list` that were dropped before the command `index`, and are needless since `since_ns`. */
static void add_dropped(struct rb_js_uploader *uploader, const struct rb_list *list, uint64_t index,
                        uint64_t since_ns)
{
    struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    RB_LIST_EACH (const struct rb_js_object, object, list, link) {
        const uint64_t free_ns = object->time_ns + rb_min(GRACE_NS, interval_of(js));
        if (object->index > index || js->wall_ns < free_ns || !is_sole_since(js, object->time_ns)) {
            return;
        }
        if (object->index > rb_msgstore_durable_index(stream->store)) {
            stream->wants_checkpoints = true;
            rb_js_stream_step_later(stream);
            return;
        }
        uploader->wants_listing |= uploader->listed_ns < rb_max(free_ns, since_ns) ||
                                   uploader->listed_ns + LISTING_NS < js->wall_ns;
        if (uploader->wants_listing || !add_name(uploader, object, true)) {
            return;
        }
    }
}

/* ---- invariant 6 ---- */

/* The command before which the kept objects are needless. */
static uint64_t kept_index_of(const struct rb_js_objects *objects)
{
    const struct rb_js_object *const oldest = rb_js_objects_first(&objects->kept_manifests);
    return oldest != nullptr ? oldest->index : objects->manifest_index;
}

/* Objects that are about to go would count against newer keeps. */
static void enter_keep(struct rb_js_uploader *uploader)
{
    const struct rb_js_account *const account = uploader->stream->account;
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    const struct rb_js_object *const oldest = rb_js_objects_first(&objects->kept_manifests);
    const struct rb_js_object *const first = rb_js_objects_first(&objects->kept);
    const uint64_t name_ns = oldest == nullptr ? 0 : oldest->entry.name.time_ns;
    if (name_ns != uploader->keep_name_ns) {
        rb_js_ledger_unkeep(account->ledger, &uploader->keep);
        uploader->keep_name_ns = name_ns;
    }
    if (oldest != nullptr && !uploader->keep.is_due &&
        (first == nullptr || first->index > oldest->index) &&
        uploader->keep.bytes != objects->bytes[RB_JS_OBJECT_KEPT]) {
        rb_js_ledger_keep(account->ledger, &uploader->keep, oldest->time_ns,
                          objects->bytes[RB_JS_OBJECT_KEPT], account->limits.max_remote);
    }
}

static void add_kept_manifests(struct rb_js_uploader *uploader)
{
    const struct rb_js *const js = js_of(uploader->stream);
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    enter_keep(uploader);
    bool needs_room = uploader->keep.is_due || objects->kept_manifest_count > KEPT_MANIFESTS_MAX;
    RB_LIST_EACH (const struct rb_js_object, manifest, &objects->kept_manifests, link) {
        const bool is_over = needs_room || !manifest->is_before_purge ||
                             js->wall_ns >= manifest->time_ns + js->settings->keep_deleted_ns;
        if (!is_over || !is_sole_since(js, 0) || !add_name(uploader, manifest, true)) {
            return;
        }
        needs_room = false;
        uploader->released_ns = js->wall_ns;
    }
}

/* ---- the step ---- */

/* False: it is to be tried again. */
static bool take_deletions(struct rb_js_uploader *uploader)
{
    const struct remote_deleter *const deleter = uploader->deleter;
    struct rb_reader swept = rb_reader_over(rb_out_slice(&deleter->swept));
    for (struct rb_js_object_name name; rb_js_object_name_get(&swept, &name);) {
        rb_js_objects_named(&objects_of(uploader->stream)->planned, &name)->was_deleted = true;
    }
    if (deleter->forgotten.len == 0) {
        return !deleter->forgotten.failed && !deleter->swept.failed;
    }
    const bool proposed = rb_js_objects_propose(
        uploader, (struct rb_command_objects){ .verb = RB_OBJECTS_FORGET,
                                               .entries = rb_out_slice(&deleter->forgotten) });
    uploader->delete_index = uploader->index;
    return proposed;
}

static void begin_deletions(struct rb_js_uploader *uploader)
{
    const struct rb_js_objects *const objects = objects_of(uploader->stream);
    const struct rb_js_object *const first = rb_js_objects_first(&objects->dropped);
    add_dropped_manifests(uploader);
    add_kept_manifests(uploader);
    if (add_abandoned(uploader, true) && uploader->deleter == NULL &&
        add_abandoned(uploader, false) && (first == nullptr || !first->entry.name.is_manifest)) {
        add_dropped(uploader, &objects->dropped, objects->manifest_index, 0);
        add_dropped(uploader, &objects->kept, kept_index_of(objects), uploader->released_ns);
    }
}

void rb_js_delete_step(struct rb_js_uploader *uploader, bool ticks)
{
    const struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    if (uploader->deleter != NULL) {
        const bool lists = uploader->deleter->listing_ns != 0;
        const enum rb_err err =
            lists ? find_foreign(uploader)
                  : rb_js_deletes_result(access_of(js), &uploader->deleter->deletes);
        if (err == RB_ERR_BUSY) {
            return;
        }
        uploader->deletes_on = err == RB_OK && (lists || take_deletions(uploader));
        rb_js_delete_stop(uploader);
    }
    uploader->deletes_on |= ticks;
    if (!uploader->deletes_on || !is_settled(stream, uploader->delete_index) ||
        objects_of(stream)->history == 0) {
        return;
    }
    uploader->deletes_on = false;
    uploader->wants_listing |= uploader->listed_ns == 0 ||
                               (uploader->foreign_ns != 0 &&
                                js->wall_ns >= uploader->listed_ns + rb_js_owners_lease_ns(js));
    if (!uploader->wants_listing) {
        begin_deletions(uploader);
    }
    if (uploader->deleter == NULL && uploader->wants_listing) {
        begin_foreign_search(uploader);
    } else if (uploader->deleter != NULL && uploader->deleter->deletes.count == 0) {
        rb_js_remote_wake(uploader->stream); /* no request does that */
    }
}
