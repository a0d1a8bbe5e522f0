/* create.c - takes the requests that create and delete streams. steps.c carries them out. */
#include "base/steps.h"
#include "js/consumer/consumer.h"
#include "js/group/saved.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/source/source.h"
#include "js/state/tables.h"
#include "js/stream/growth.h"
#include "js/stream/rules.h"
#include "ringbus/check.h"

#define ARENA_BYTES 1024

static void end_created(struct rb_js_change *change, struct rb_js_stream *stream)
{
    struct rb_js_outcome outcome = { .created = true };
    rb_js_change_end(change, stream, &outcome);
}

/* True: answered, or waits for a stream that is being created. */
static bool create_again(struct rb_js_account *account, const struct rb_js_stream_config *config,
                         struct rb_js_change *change)
{
    struct rb_js_stream *stream = rb_js_stream_any(account, config->name);
    if (stream == NULL) {
        return false;
    }
    if (!rb_doc_equal(&rb_js_stream_config_type, config, stream->config)) {
        rb_js_change_refuse(change, stream, RB_JS_E_STREAM_NAME_IN_USE, NULL);
    } else if (stream->phase == RB_JS_STREAM_OPENING) {
        change->next = stream->life->waiting;
        stream->life->waiting = change;
    } else {
        end_created(change, stream);
    }
    return true;
}

static void create(struct rb_js_account *account, const struct rb_js_admission *admission,
                   struct rb_js_change *change)
{
    struct rb_js_stream *stream;
    if (create_again(account, admission->config, change)) {
        return;
    }
    /* If it existed, a purge of its account has come in between. */
    if (admission->exists ||
        rb_js_growth_admit_stream(account, admission->config->name,
                                  admission->config->storage == RB_JS_MEMORY,
                                  RB_JS_ORDINARY) != RB_OK ||
        rb_js_stream_make(account, 0, account->js->wall_ns, admission->config, &stream) != RB_OK) {
        rb_js_change_refuse(change, NULL, RB_JS_E_RESOURCES, NULL);
        return;
    }
    change->next = NULL;
    stream->life->waiting = change;
    rb_js_stream_step(stream);
}

/* Other homes may have reserved the server's room since the account's home looked. */
static bool still_fits(const struct rb_js_account *account, struct rb_js_admission *admission,
                       const struct rb_js_stream *stream)
{
    bool updates = admission->before != NULL;
    if (account->js->closing || (updates && stream == NULL)) {
        return rb_js_error_set(&admission->error,
                               account->js->closing ? RB_JS_E_RESOURCES : RB_JS_E_NO_STREAM, NULL);
    }
    return (admission->exists && !updates) ||
           (rb_js_stream_room_check(account, admission->config, admission->before, 0,
                                    &admission->error) &&
            rb_js_growth_admit_config(account, admission->config, admission->before,
                                      &admission->error));
}

void rb_js_stream_admitted(struct rb_js_account *account, struct rb_js_admission *admission,
                           struct rb_js_change *change)
{
    struct rb_js_stream *stream =
        admission->before == NULL ? NULL : rb_js_stream_find(account, admission->config->name);
    if (admission->error.code != 0 || !still_fits(account, admission, stream) ||
        admission->dry_run) {
        rb_js_change_end(change, stream, &(struct rb_js_outcome){ .error = admission->error });
    } else if (stream != NULL) {
        rb_js_stream_write_config(stream, admission->arena, admission->config, change);
        return;
    } else {
        create(account, admission, change);
    }
    rb_arena_destroy(admission->arena);
}

struct rb_js_admission *rb_js_admission_create(const struct rb_js_stream_config *config,
                                               struct rb_js_stream *stream,
                                               struct rb_js_change *change)
{
    struct rb_arena *arena;
    if (rb_arena_create(ARENA_BYTES, &arena) == RB_OK) {
        struct rb_js_admission *admission = rb_arena_take(arena, sizeof(*admission));
        struct rb_js_stream_config *const copy = rb_js_stream_copy_config(config, arena);
        if (admission != NULL && copy != NULL) {
            *admission = (struct rb_js_admission){ .arena = arena, .config = copy };
            return admission;
        }
        rb_arena_destroy(arena);
    }
    rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
    return NULL;
}

void rb_js_stream_create(struct rb_js_account *account, const struct rb_js_stream_config *config,
                         struct rb_js_change *change)
{
    if (account->js->closing || !account->js->ready_to_serve || !account->enabled) {
        rb_js_change_refuse(change, NULL,
                            account->enabled ? RB_JS_E_RESOURCES : RB_JS_E_NOT_ENABLED, NULL);
        return;
    }
    struct rb_js_admission *admission = rb_js_admission_create(config, NULL, change);
    if (admission != NULL) {
        admission->exists = rb_js_stream_any(account, config->name) != NULL;
        account->js->api.admit(account, admission, change);
    }
}

void rb_js_stream_check_limits(struct rb_js_account *account,
                               const struct rb_js_stream_config *config,
                               struct rb_js_change *change)
{
    struct rb_js_admission *const admission = rb_js_admission_create(config, NULL, change);
    if (admission != NULL) {
        admission->dry_run = true;
        account->js->api.admit(account, admission, change);
    }
}

void rb_js_stream_delete(struct rb_js_stream *stream, struct rb_js_change *change)
{
    if (!stream->account->js->closing && stream->replicated &&
        stream->group_origin.len > 0) { /* it would go on without this replica */
        rb_js_change_refuse(change, stream, RB_JS_E_CLUSTER_CANNOT, NULL);
        return;
    }
    rb_js_stream_remove_replica(stream, true, change);
}

void rb_js_stream_remove_replica(struct rb_js_stream *stream, bool all, struct rb_js_change *change)
{
    rb_assert(stream->phase == RB_JS_STREAM_SERVING || stream->phase == RB_JS_STREAM_OFFLINE);
    if (stream->account->js->closing) {
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return;
    }
    if (all && stream->group_origin.len > 0 && rb_js_stream_leads(stream)) {
        rb_js_stream_advise_deleted(stream);
    }
    stream->life->frees_bucket |= all;
    change->next = stream->life->waiting;
    stream->life->waiting = change;
    rb_js_stream_drop(stream);
}
