/* remote.c - the turn of a home's streams that use the bucket, and their evictions (remote.h).
 *
 * A stream takes a step after each of its commands, when a request of it has ended, and once a second: a *tick*.
 */
#include "js/remote/remote_inside.h"

#include <stdarg.h>
#include <stdio.h>

#include "js/stream/tiers.h"

bool rb_js_objects_propose(struct rb_js_uploader *uploader, struct rb_command_objects command)
{
    struct rb_js_stream *const stream = uploader->stream;
    command.time_ns = js_of(stream)->wall_ns;
    const struct rb_command whole = { .type = RB_COMMAND_OBJECTS, .objects = command };
    const bool proposed = rb_js_stream_propose(stream, &whole, NULL) == RB_OK;
    uploader->index = proposed ? rb_js_group_newest(&stream->group) : uploader->index;
    return proposed;
}

/* ---- what operators see ---- */

void rb_js_trouble_set(struct rb_js_stream *stream, enum rb_js_trouble trouble, const char *format,
                       ...)
{
    char text[RB_JS_TROUBLE_MAX];
    char **const kept = &stream->remote->troubles[trouble];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (*kept != NULL && strcmp(*kept, text) == 0) {
        return;
    }
    rb_log_line(js_of(stream)->text_log, trouble == RB_JS_TROUBLE_OBJECT ? RB_LOG_ERR : RB_LOG_WRN,
                RB_JS_STREAM_TEXT ": %s", RB_JS_STREAM_ARGS(stream), text);
    *kept = *kept != NULL ? *kept : rb_alloc_forced(stream->budget, RB_JS_TROUBLE_MAX);
    if (*kept != NULL) {
        memcpy(*kept, text, strlen(text) + 1);
    }
}

void rb_js_trouble_clear(struct rb_js_stream *stream, enum rb_js_trouble trouble)
{
    char **const kept = &stream->remote->troubles[trouble];
    if (*kept != NULL) {
        rb_free(stream->budget, *kept, RB_JS_TROUBLE_MAX);
        *kept = NULL;
    }
}

bool rb_js_remote_status(const struct rb_js_stream *stream, struct rb_js_remote_status *ret_status)
{
    if (!stream->remote->is_used || stream->store == NULL ||
        stream->phase != RB_JS_STREAM_SERVING) {
        return false;
    }
    const struct rb_js_objects *const objects = objects_of(stream);
    *ret_status = (struct rb_js_remote_status){
        .local_bytes = stream->usage.bytes,
        .remote_bytes = objects->bytes[RB_JS_OBJECT_LISTED],
        .kept_bytes = objects->bytes[RB_JS_OBJECT_KEPT],
        .object_count = objects->count,
        .manifest_ns = objects->manifest == NULL ? 0 : objects->manifest->entry.name.time_ns,
    };
    memcpy(ret_status->troubles, stream->remote->troubles, sizeof(ret_status->troubles));
    struct rb_msgstore_entry oldest;
    const uint64_t seq = rb_msgstore_next(stream->store, rb_js_uploaded_seq(objects) + 1);
    const uint64_t wall_ns = js_of(stream)->wall_ns;
    if (stream->remote->uploader != nullptr && stream->remote->uploader->unsaved_ns != 0) {
        ret_status->unsaved_ns = wall_ns - rb_min(wall_ns, stream->remote->uploader->unsaved_ns);
    }
    if (rb_js_uploads(&stream->local) && seq != 0 &&
        rb_msgstore_find(stream->store, seq, &oldest)) {
        ret_status->lag_messages = rb_js_messages_within(stream, seq, UINT64_MAX);
        ret_status->lag_ns = wall_ns - rb_min(wall_ns, oldest.time_ns);
    }
    return true;
}

/* ---- the local disk ---- */

static uint64_t room_below(int64_t limit, int64_t used)
{
    return limit < 0 ? INT64_MAX : limit > used ? (uint64_t)(limit - used) : 0;
}

uint64_t rb_js_local_room(const struct rb_js_stream *stream)
{
    const struct rb_js *const js = js_of(stream);
    const int64_t replicas = stream->config->num_replicas > 1 ? stream->config->num_replicas : 1;
    const uint64_t of_account = room_below(rb_js_bytes_limit(stream->account, replicas, false),
                                           rb_js_bytes_used(stream->account, replicas, false));
    const uint64_t room = rb_min(room_below(js->settings->max_storage, js->shared->storage),
                                 of_account / (uint64_t)replicas);
    return rb_min(room - rb_min(room, stream->group.pending_bytes),
                  rb_js_space_left(js, RB_JS_ORDINARY));
}

/* True: there may be more. */
static bool evict(struct rb_js_stream *stream)
{
    const struct rb_msgremote_limits limits = { stream->remote->verified_seq, stream->local.bytes,
                                                rb_js_oldest_local_ns(stream) };
    const bool more = rb_msgremote_evict(stream->store, &limits);
    rb_js_stream_count(stream);
    return more;
}

/* ---- a stream ---- */

void rb_js_remote_init(struct rb_js_stream *stream)
{
    struct rb_js_remote_user *const remote = stream->remote;
    remote->stream = stream;
    rb_list_init(&remote->link);
    rb_list_init(&remote->ready_link);
    rb_list_init(&remote->blocks);
}

void rb_js_remote_wake(struct rb_js_stream *stream)
{
    if (stream->remote->is_used && rb_list_empty(&stream->remote->ready_link)) {
        rb_list_append(&js_of(stream)->remotes->ready, &stream->remote->ready_link);
    }
}

void rb_js_remote_review(struct rb_js_stream *stream)
{
    if (!stream->remote->is_used && !rb_list_empty(&stream->link) &&
        (rb_js_uploads(&stream->local) || !rb_js_objects_are_empty(objects_of(stream)))) {
        rb_js_owners_count(js_of(stream), 1);
        stream->remote->is_used = true;
        stream->remote->served_ns =
            rb_or_default(stream->remote->served_ns, js_of(stream)->wall_ns);
        rb_list_append(&js_of(stream)->remotes->all, &stream->remote->link);
    }
    rb_js_remote_wake(stream);
}

/* Ends what only a leader does. */
static void resign_uploads(struct rb_js_stream *stream)
{
    struct rb_js_uploader *const uploader = stream->remote->uploader;
    if (uploader == NULL) {
        return;
    }
    stream->remote->resigned_index = rb_js_group_newest(&stream->group);
    rb_js_manifest_end(uploader, false);
    RB_LIST_EACH_SAFE (struct remote_upload, upload, &uploader->uploads, link) {
        rb_js_upload_end(uploader, upload);
    }
    rb_js_delete_stop(uploader);
    rb_js_ledger_unkeep(stream->account->ledger, &uploader->keep);
    rb_js_pace_stop(uploader);
    rb_js_audit_stop(uploader);
    rb_msgstore_forget(&uploader->recall_wait);
    rb_out_deinit(&uploader->spare);
    rb_free(js_of(stream)->budget, uploader, sizeof(*uploader));
    stream->remote->uploader = NULL;
    rb_js_stream_set_brake(stream, RB_JS_BRAKE_UPLOADS, false);
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_LIMIT);
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_DAMAGE);
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_RECALL);
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_FOREIGN);
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_OVERDUE);
}

/* Ends the reads, too, and takes the stream out of the lists of its home. */
static void unlink_remote(struct rb_js_stream *stream)
{
    resign_uploads(stream);
    rb_js_reads_stop(stream);
    rb_js_verify_stop(stream);
    stream->remote->verified_seq = 0;
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_NO_BUCKET);
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_OBJECT);
    rb_list_remove(&stream->remote->link);
    rb_list_remove(&stream->remote->ready_link);
    if (stream->remote->is_used) {
        rb_js_owners_count(js_of(stream), -1);
    }
    stream->remote->is_used = false;
}

static struct rb_js_uploader *make_uploader(struct rb_js_stream *stream)
{
    struct rb_js *const js = js_of(stream);
    struct rb_js_uploader *const uploader = rb_alloc(js->budget, sizeof(*uploader));
    if (uploader == NULL) {
        return NULL;
    }
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    const uint64_t count =
        rb_js_messages_within(stream, rb_js_uploaded_seq(objects_of(stream)) + 1, UINT64_MAX);
    *uploader = (struct rb_js_uploader){
        .stream = stream,
        .history = objects_of(stream)->history,
        .spare.budget = js->budget,
        .taken_bytes = (int64_t)(rb_msgremote_appended_bytes(stream->store) -
                                 (count == 0 ? 0 : state.bytes / state.messages * count)),
        .sent_ns = js->now_ns,
        .manifest.due_ns = js->now_ns + rb_min(interval_of(js), REMOTE_TICK_NS),
        .recall_wait = { .owner = stream, .tag = RB_JS_WAIT_REMOTE },
    };
    rb_list_init(&uploader->uploads);
    while (uploader->history == 0) {
        js->env->entropy(js->env->ctx, &uploader->history, sizeof(uploader->history));
    }
    stream->remote->is_changed = true;
    return uploader;
}

/* The life cycle raises the version when it takes the lead. If a full disk has prevented that, only a cluster tries again. */
static bool has_version(struct rb_js_stream *stream, bool ticks)
{
    const bool has = rb_protocol_has(stream->group.version, RB_FEATURE_OBJECTS);
    if (!has && ticks && rb_js_is_alone(js_of(stream))) {
        const struct rb_command command = { .type = RB_COMMAND_VERSION,
                                            .version = { RB_FEATURE_OBJECTS } };
        (void)rb_js_stream_propose(stream, &command, NULL); /* or at the next tick */
    }
    return has;
}

static bool step_leader(struct rb_js_stream *stream, bool ticks)
{
    struct rb_js_remote_user *const remote = stream->remote;
    if (!rb_js_stream_leads(stream) || stream->paused || js_of(stream)->close_begun) {
        resign_uploads(stream);
        return false;
    }
    /* Commands of an uploader before it may wait. */
    if (remote->uploader == NULL && is_settled(stream, remote->resigned_index)) {
        remote->uploader = has_version(stream, ticks) ? make_uploader(stream) : NULL;
    }
    struct rb_js_uploader *const uploader = remote->uploader;
    if (uploader == NULL) {
        return false;
    }
    rb_js_pace_publishers(uploader, ticks);
    bool again = rb_js_manifest_step(uploader);
    again |= rb_js_prune_step(uploader, ticks);
    again |= rb_js_uploads_step(uploader);
    again |= rb_js_recall_step(uploader);
    rb_js_delete_step(uploader, ticks);
    rb_js_audit_step(uploader, ticks);
    rb_js_manifest_watch(uploader);
    if (ticks && rb_list_empty(&uploader->uploads)) {
        rb_out_deinit(&uploader->spare);
    }
    return again;
}

/* True: again in the next turn. */
static bool step_stream(struct rb_js_stream *stream)
{
    const struct rb_js *const js = js_of(stream);
    struct rb_js_remote_user *const remote = stream->remote;
    const bool ticks = js->now_ns >= remote->tick_ns;
    remote->tick_ns = ticks ? js->remotes->tick_ns : remote->tick_ns;
    if (stream->store == NULL) {
        return false;
    }
    bool again = rb_js_reads_step(stream, ticks);
    if (stream->phase != RB_JS_STREAM_SERVING || js->closing || js->homes->options.inspects) {
        return again;
    }
    if (!rb_js_uploads(&stream->local) && rb_js_objects_are_empty(objects_of(stream))) {
        unlink_remote(stream);
        return false;
    }
    if (js->settings->bucket == NULL) {
        rb_js_trouble_set(stream, RB_JS_TROUBLE_NO_BUCKET,
                          "it uses object storage, and this server has no object_storage block");
        return false;
    }
    if (rb_js_group_suspended(&stream->group)) {
        return true; /* a command is half applied */
    }
    again |= rb_js_verify_step(stream);
    if ((ticks || remote->evicts) && rb_js_offloads(&stream->local)) {
        remote->evicts = evict(stream);
        again |= remote->evicts;
    }
    return step_leader(stream, ticks) || again;
}

/* ---- the home ---- */

static void wake_owner(void *stream)
{
    rb_js_remote_wake(stream);
}

void rb_js_remotes_init(struct rb_js *js)
{
    struct rb_js_remotes *const remotes = js->remotes;
    rb_js_hot_init(js);
    rb_list_init(&remotes->all);
    rb_list_init(&remotes->ready);
    remotes->access = (struct rb_js_access){ .bucket = js->settings->bucket,
                                             .budget = js->budget,
                                             .shard = js->core->options.shard_index,
                                             .wake = wake_owner };
    rb_list_init(&remotes->access.calls);
    rb_list_init(&remotes->parked);
    rb_list_init(&remotes->kept_garbage);
    rb_list_init(&remotes->blocks);
    rb_list_init(&remotes->garbage);
}

void rb_js_remotes_open(struct rb_js *js)
{
    rb_js_owners_open(js);
    rb_js_garbage_find(js);
}

void rb_js_remotes_deinit(struct rb_js *js)
{
    rb_js_blocks_trim(js, true);
    rb_js_garbage_free(js);
    rb_js_owners_free(js);
}

static bool is_unused(const struct rb_js_remotes *remotes)
{
    return rb_list_empty(&remotes->all) && rb_list_empty(&remotes->garbage) &&
           rb_list_empty(&remotes->kept_garbage) && rb_list_empty(&remotes->blocks) &&
           rb_list_empty(&remotes->parked) && remotes->hot.map.count == 0;
}

bool rb_js_remotes_turn(struct rb_js *js)
{
    struct rb_js_remotes *const remotes = js->remotes;
    if (js->settings->bucket == nullptr && is_unused(remotes)) {
        return false;
    }
    bool worked = rb_js_access_poll(&remotes->access);
    rb_js_owners_step(js);
    if (is_unused(remotes)) {
        remotes->garbage_goes_on = false;
        return worked;
    }
    const bool ticks = js->now_ns >= remotes->tick_ns;
    if (ticks) {
        remotes->tick_ns = js->now_ns + rb_min(REMOTE_TICK_NS, interval_of(js));
        RB_LIST_EACH (struct rb_js_remote_user, remote, &remotes->all, link) {
            rb_js_remote_wake(remote->stream);
        }
    }
    rb_js_blocks_trim(js, false);
    remotes->garbage_goes_on = rb_js_garbage_step(js, ticks);
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    struct rb_list now;
    rb_list_init(&now);
    rb_list_splice(&now, &remotes->ready);
    for (struct rb_list *link; (link = rb_pass_next(&pass, &now, &remotes->ready)) != NULL;) {
        struct rb_js_stream *const stream =
            RB_CONTAINER(link, struct rb_js_remote_user, ready_link)->stream;
        if (step_stream(stream)) {
            rb_js_remote_wake(stream);
            worked = true;
        }
    }
    return worked;
}

uint64_t rb_js_remotes_due(const struct rb_js *js)
{
    const struct rb_js_remotes *const remotes = js->remotes;
    if (js->settings->bucket == nullptr && is_unused(remotes)) {
        return UINT64_MAX;
    }
    if (rb_js_access_is_due(&remotes->access) || !rb_list_empty(&remotes->ready) ||
        remotes->garbage_goes_on) {
        return js->now_ns;
    }
    return rb_min(rb_js_owners_due(js), is_unused(remotes) ? UINT64_MAX : remotes->tick_ns);
}

static void stop_remote(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (cause == RB_JS_STOP_FOR_GOOD) {
        unlink_remote(stream);
    } else {
        resign_uploads(stream);
    }
}

static void close_remote(struct rb_js_stream *stream, struct rb_slice line)
{
    unlink_remote(stream);
}

static void pause_remote(struct rb_js_stream *stream, bool is_paused)
{
    resign_uploads(stream);
}

static void remote_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    unlink_remote(stream);
}

static void remote_arrives(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    rb_js_remote_review(stream);
}

const struct rb_js_stream_part rb_js_remote_part = {
    .stop = stop_remote,
    .close = close_remote,
    .pause = pause_remote,
    .leave = remote_leaves,
    .arrive = remote_arrives,
};
