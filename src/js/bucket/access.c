/* access.c - requests to the bucket (access.h). */
#include "js/bucket/access.h"

#include <stdio.h>

#include "ringbus/check.h"

void rb_js_access_call(struct rb_js_access *access, struct rb_js_object_call *call,
                       const char *path)
{
    struct rb_bucket_request *const request = &call->request;
    (void)snprintf(request->name, sizeof(request->name), "%s", path);
    request->shard = access->shard;
    const enum rb_err err = rb_bucket_submit(access->bucket, request);
    if (err != RB_OK) {
        request->err = err;
        (void)snprintf(request->why, sizeof(request->why), "%s", rb_err_text(err));
        request->ended = true;
    }
    call->in_flight = true;
    rb_list_append(&access->calls, &call->link);
}

void rb_js_access_cancel(struct rb_js_access *access, struct rb_js_object_call *call)
{
    if (call->in_flight) {
        rb_bucket_cancel(access->bucket, &call->request);
        rb_list_remove(&call->link);
        call->in_flight = false;
    }
}

static bool has_call_ended(const struct rb_js_object_call *call)
{
    return atomic_load_explicit(&call->request.ended, memory_order_acquire);
}

bool rb_js_access_poll(struct rb_js_access *access)
{
    bool has_ended = false;
    RB_LIST_EACH_SAFE (struct rb_js_object_call, call, &access->calls, link) {
        if (has_call_ended(call)) {
            rb_list_remove(&call->link);
            call->in_flight = false;
            has_ended = true;
            if (call->owner != nullptr) {
                access->wake(call->owner);
            }
        }
    }
    return has_ended;
}

bool rb_js_access_is_due(const struct rb_js_access *access)
{
    RB_LIST_EACH (const struct rb_js_object_call, call, &access->calls, link) {
        if (has_call_ended(call)) {
            return true;
        }
    }
    return false;
}

enum rb_err rb_js_access_result(struct rb_js_access *access, const struct rb_js_object_call *call)
{
    const struct rb_bucket_request *const request = &call->request;
    if (request->err == RB_OK || request->err == RB_ERR_MISSING ||
        request->err == RB_ERR_ARCHIVED) {
        return request->err;
    }
    (void)snprintf(access->why, sizeof(access->why), "\"%s\": %s", request->name, request->why);
    return RB_ERR_IO;
}

void rb_js_access_mark_deleted(struct rb_js_access *access, struct rb_js_object_call *call,
                               const struct rb_js_object_name *manifest)
{
    static uint8_t text[] = "The stream was deleted after this manifest.\n"; /* only read */
    char name[RB_BUCKET_NAME_MAX], path[RB_BUCKET_NAME_MAX];
    (void)snprintf(path, sizeof(path), "%.300s" RB_JS_DELETED, rb_js_object_path(manifest, name));
    call->request =
        (struct rb_bucket_request){ .verb = RB_BUCKET_PUT, .bytes = text, .len = sizeof(text) - 1 };
    rb_js_access_call(access, call, path);
}

void rb_js_deletes_add(struct rb_js_access *access, struct rb_js_deletes *deletes, const char *path,
                       void *owner)
{
    rb_assert(deletes->count < RB_JS_DELETES_MAX &&
              rb_slice_starts(rb_slice_text(path), rb_slice_text(access->bucket->prefix)));
    struct rb_js_object_call *const call = &deletes->calls[deletes->count++];
    *call = (struct rb_js_object_call){ .owner = owner, .request.verb = RB_BUCKET_DELETE };
    rb_js_access_call(access, call, path);
}

enum rb_err rb_js_deletes_result(struct rb_js_access *access, const struct rb_js_deletes *deletes)
{
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < deletes->count; i++) {
        if (deletes->calls[i].in_flight) {
            return RB_ERR_BUSY;
        }
        err = err == RB_OK ? rb_js_access_result(access, &deletes->calls[i]) : err;
    }
    return err;
}

void rb_js_deletes_cancel(struct rb_js_access *access, struct rb_js_deletes *deletes)
{
    while (deletes->count > 0) {
        rb_js_access_cancel(access, &deletes->calls[--deletes->count]);
    }
}
