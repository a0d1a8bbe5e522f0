/* delete.c - the leader deletes the names that its stream needs no more, and then has the stream forget them.
 *
 * 1. An object goes after the manifests that name it, after a grace for readers, and when both checkpoints have its drop.
 * 2. A planned name without an upload is deleted at once, and again when no late write can bring it back.
 * 3. A name with another prefix is only forgotten: it belongs to the store that this one is a copy of.
 * 4. So is a name that an unknown manifest may have. The store may be an old backup, and that manifest what it lacks.
 */
#include "js/remote/remote_inside.h"

#include <inttypes.h>
#include <stdio.h>

#define GRACE_NS (10 * (uint64_t)RB_SECOND_NS)
#define LIST_BYTES (32u << 10)

struct remote_deleter {
    struct remote_deletes deletes; /* or the listing, in its first call */
    struct rb_out forgotten;       /* names, for when the deletions have succeeded */
    struct rb_out swept;           /* planned names that stay */
    uint32_t count;                /* of both */
    uint8_t *listing;              /* LIST_BYTES; NULL: it deletes */
};

void rb_js_delete_stop(struct rb_js_uploader *uploader)
{
    struct rb_js *const js = js_of(uploader->stream);
    struct remote_deleter *const deleter = uploader->deleter;
    if (deleter != NULL) {
        rb_js_deletes_cancel(js, &deleter->deletes);
        rb_out_deinit(&deleter->forgotten);
        rb_out_deinit(&deleter->swept);
        rb_free(js->budget, deleter->listing, deleter->listing == NULL ? 0 : LIST_BYTES);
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

void rb_js_deletes_list(struct rb_js *js, struct remote_deletes *deletes, uint64_t history,
                        uint8_t *bytes, uint32_t len, struct rb_js_stream *stream)
{
    char path[RB_BUCKET_NAME_MAX];
    struct remote_call *const call = &deletes->calls[deletes->count++];
    (void)snprintf(path, sizeof(path), "%s" RB_JS_MANIFESTS "%016" PRIx64 "/",
                   js->settings->bucket->prefix, history);
    *call =
        (struct remote_call){ .stream = stream,
                              .request = { .verb = RB_BUCKET_LIST, .bytes = bytes, .len = len } };
    rb_js_remote_call(js, call, path);
}

static void begin_listing(struct rb_js_uploader *uploader)
{
    struct rb_js *const js = js_of(uploader->stream);
    struct remote_deleter *const deleter = need_deleter(uploader);
    uint8_t *const listing = deleter == NULL ? NULL : rb_alloc(js->budget, LIST_BYTES);
    if (listing == NULL) {
        rb_js_delete_stop(uploader);
        return;
    }
    deleter->listing = listing;
    rb_js_deletes_list(js, &deleter->deletes, uploader->history, listing, LIST_BYTES,
                       uploader->stream);
}

static bool is_known(const struct rb_js_objects *objects, const struct rb_js_object_name *name)
{
    return (objects->manifest != NULL &&
            rb_js_object_name_equal(&objects->manifest->entry.name, name)) ||
           rb_js_objects_named(&objects->planned, name) != NULL ||
           rb_js_objects_named(&objects->dropped, name) != NULL;
}

static void take_listing(struct rb_js_uploader *uploader)
{
    const struct rb_bucket_request *const request = &uploader->deleter->deletes.calls[0].request;
    const char *newest = NULL;
    for (uint32_t at = 0; at < request->done_len;) {
        const char *const path = (const char *)request->bytes + at;
        struct rb_js_object_name name;
        if (rb_js_manifest_name_of(path, &name) && !is_known(objects_of(uploader->stream), &name)) {
            uploader->foreign_ns = request->more ? js_of(uploader->stream)->wall_ns : name.time_ns;
            newest = path;
        }
        at += (uint32_t)strlen(path) + 1;
    }
    uploader->has_listed = true;
    /* The leader deletes only names that are newer than those of foreign manifests. */
    uploader->named_ns = rb_max(uploader->named_ns, uploader->foreign_ns);
    if (newest != NULL) {
        rb_js_trouble_set(
            uploader->stream, RB_JS_TROUBLE_FOREIGN,
            "it does not know the manifest \"%s\", and deletes no object from before "
            "that: this store is an old backup, or a copy without a prefix of its own",
            newest);
    }
}

/* No object of a manifest has a later time than that. */
static bool may_delete(const struct rb_js_uploader *uploader, const struct rb_js_object_name *name)
{
    return is_own_name(js_of(uploader->stream), name) &&
           (name->is_manifest || name->time_ns > uploader->foreign_ns);
}

/* ---- deleting ---- */

/* False: there is no room for more. */
static bool add_name(struct rb_js_uploader *uploader, const struct rb_js_object *object,
                     bool forgets)
{
    struct remote_deleter *const deleter = need_deleter(uploader);
    if (deleter == NULL || deleter->count == REMOTE_DELETES_MAX) {
        return false;
    }
    const struct rb_js_object_name *const name = &object->entry.name;
    deleter->count++;
    rb_js_object_name_put(forgets ? &deleter->forgotten : &deleter->swept, name);
    if (may_delete(uploader, name)) {
        rb_js_deletes_add(js_of(uploader->stream), &deleter->deletes, name, uploader->stream);
    }
    return true;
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
        if (!is_settled(stream, uploader->abandoned_index)) {
            return false;
        }
        if (!add_name(uploader, object, is_final)) {
            break;
        }
    }
    return true;
}

/* Invariant 1. */
static void add_dropped(struct rb_js_uploader *uploader, bool manifests)
{
    struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js *const js = js_of(stream);
    const struct rb_js_objects *const objects = objects_of(stream);
    RB_LIST_EACH (const struct rb_js_object, object, &objects->dropped, link) {
        if (object->entry.name.is_manifest != manifests ||
            (!manifests && (object->index > objects->manifest_index ||
                            js->wall_ns < object->time_ns + rb_min(GRACE_NS, interval_of(js))))) {
            return;
        }
        if (!manifests && object->index > rb_msgstore_durable_index(stream->store)) {
            stream->wants_checkpoints = true;
            rb_js_stream_step_later(stream);
            return;
        }
        if (!add_name(uploader, object, true)) {
            return;
        }
    }
}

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

void rb_js_delete_step(struct rb_js_uploader *uploader, bool ticks)
{
    const struct rb_js_stream *const stream = uploader->stream;
    if (uploader->deleter != NULL) {
        const enum rb_err err = rb_js_deletes_result(&uploader->deleter->deletes);
        if (err == RB_ERR_BUSY) {
            return;
        }
        if (err == RB_OK && uploader->deleter->listing != NULL) {
            take_listing(uploader);
        }
        uploader->deletes_on =
            err == RB_OK && (uploader->deleter->listing != NULL || take_deletions(uploader));
        rb_js_delete_stop(uploader);
    }
    uploader->deletes_on |= ticks;
    if (!uploader->deletes_on || !is_settled(stream, uploader->delete_index) ||
        objects_of(stream)->history == 0) {
        return;
    }
    uploader->deletes_on = false;
    if (!uploader->has_listed) {
        begin_listing(uploader);
        return;
    }
    add_dropped(uploader, true);
    if (add_abandoned(uploader, true) && uploader->deleter == NULL &&
        add_abandoned(uploader, false)) {
        add_dropped(uploader, false);
    }
    if (uploader->deleter != NULL && uploader->deleter->deletes.count == 0) {
        rb_js_remote_wake(uploader->stream); /* no request does that */
    }
}
