/* job.c - recovers one stream in its home (enum job_step).
 *
 * 1. The job first writes a copy of the manifest under a newer name: its *claim*. A former owner does not know that one, and
 *    so deletes none of its objects. If the manifest is still there after that, none was deleted before.
 * 2. The stream keeps history and prefix, and takes over each name of that history. It keeps those that its manifest lacks,
 *    as after a purge.
 * 3. Until the disk has all, the stream's configuration has a mark, for which a start removes it.
 * 4. Others may remove the stream meanwhile, so each step looks it up.
 */
#include "js/inplace/inplace_inside.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "js/backup/fill.h"
#include "js/control/control.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assignment.h"
#include "js/meta/meta.h"

constexpr uint64_t JOB_POLL_NS = RB_SECOND_NS / 500;
constexpr uint64_t OUTAGE_NS = 120 * RB_SECOND_NS; /* after which a job fails */
constexpr uint32_t CONSUMERS_AT_ONCE = 16;

static struct rb_js_access *access_of_job(const struct inplace_job *job)
{
    return &job->js->inplace->access;
}

enum rb_err rb_js_inplace_fail(struct inplace_job *job, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(job->reason, sizeof(job->reason), format, args);
    va_end(args);
    return RB_ERR_CANCELED;
}

/* ---- orders ---- */

/* False: it has reported the failure. */
static bool read_order(struct rb_js *js, const struct rb_js_call *call,
                       struct inplace_order *ret_order, struct rb_arena **ret_arena,
                       struct rb_js_stream_config **ret_config)
{
    memcpy(ret_order, call->body.ptr, sizeof(*ret_order));
    const enum rb_err err = rb_js_stream_read_config(
        rb_slice_of(call->body.ptr + sizeof(*ret_order), call->body.len - sizeof(*ret_order)),
        ret_arena, ret_config);
    if (err != RB_OK) {
        rb_js_inplace_report(js, ret_order, &(struct inplace_progress){ INPLACE_FAILED },
                             rb_err_text(err));
    }
    return err == RB_OK;
}

static bool is_named_like(const void *item, struct rb_slice key)
{
    return rb_js_object_name_equal(&((const struct rb_js_object *)item)->entry.name,
                                   (const void *)key.ptr);
}

static uint64_t hash_listed(const void *item)
{
    return rb_js_inplace_hash_name(&((const struct rb_js_object *)item)->entry.name);
}

/* In the stream's home. */
static void take_job(struct rb_js *js, struct rb_js_call *call)
{
    struct inplace_order order;
    struct rb_js_stream_config *config;
    struct rb_arena *arena;
    if (js->close_begun || !read_order(js, call, &order, &arena, &config)) {
        return;
    }
    struct inplace_job *const job = rb_arena_take(arena, sizeof(*job));
    const char *const account = rb_arena_copy(arena, call->account_name);
    struct rb_js_stream_config working = rb_js_fill_config(config, false);
    if (job == nullptr || account == nullptr ||
        !rb_js_metadata_mark_recovering(&working.metadata, arena) ||
        rb_js_inplace_need(js) == nullptr) {
        js->api.tell_state(call->account, config->name);
        rb_js_inplace_report(js, &order, &(struct inplace_progress){ INPLACE_FAILED },
                             rb_err_text(RB_ERR_MEMORY));
        rb_arena_destroy(arena);
        return;
    }
    *job = (struct inplace_job){ .js = js,
                                 .arena = arena,
                                 .account = rb_slice_of(account, call->account_name.len),
                                 .config = config,
                                 .working = working,
                                 .order = order,
                                 .progress.state = INPLACE_RUNS,
                                 .claim_bytes.budget = js->budget,
                                 .manifests.budget = js->budget,
                                 .marks.budget = js->budget };
    rb_map_init(&job->listed, js->budget, 0, RB_MAP_BY(is_named_like, hash_listed));
    rb_list_append(&js->inplace->jobs, &job->link);
    rb_js_download_open(access_of_job(job), &job->download, &order.manifest);
}

/* Returns the state of the item; `admission` then has the reason of a failure. */
static enum inplace_state admit_order(struct rb_js_account *account,
                                      struct rb_js_admission *admission)
{
    if (rb_js_assignment_find(account, admission->config->name) != nullptr) {
        return INPLACE_EXISTS;
    }
    if (!account->enabled) {
        (void)rb_js_error_set(&admission->error, RB_JS_E_NOT_ENABLED, nullptr);
        return INPLACE_FAILED;
    }
    if (!rb_js_in_cluster(account->js)) {
        admission->config->num_replicas = 1;
    }
    /* The checks may change a configuration that was valid, so the stream gets its own. */
    struct rb_js_stream_config *const own = admission->config;
    admission->config = rb_js_stream_copy_config(own, admission->arena);
    if (admission->config == nullptr) {
        (void)rb_js_error_set(&admission->error, RB_JS_E_RESOURCES, nullptr);
    } else {
        rb_js_admit_validate(account, admission);
    }
    admission->config = own;
    return admission->error.code == 0 ? INPLACE_RUNS : INPLACE_FAILED;
}

void rb_js_inplace_take_order(struct rb_js *js, struct rb_js_call *call)
{
    struct inplace_order order;
    struct rb_js_admission admission = {};
    if (js->close_begun || !read_order(js, call, &order, &admission.arena, &admission.config)) {
        return;
    }
    order.is_new = rb_js_assignment_any(call->account, admission.config->name) != nullptr;
    const enum inplace_state state = admit_order(call->account, &admission);
    struct rb_out body = { .budget = js->budget };
    rb_out_add(&body, &order, sizeof(order));
    rb_json_begin(&body);
    rb_doc_write(&body, &rb_js_stream_config_type, admission.config);
    const struct rb_js_call job = { .take = take_job,
                                    .to = order.stream_home,
                                    .account_name = call->account_name,
                                    .body = rb_out_slice(&body) };
    if (state != INPLACE_RUNS) {
        rb_js_inplace_report(js, &order, &(struct inplace_progress){ state },
                             state == INPLACE_EXISTS
                                 ? "a stream has this name; delete that one first, if you want this"
                                 : admission.error.text);
    } else if (body.failed || !rb_js_call_send(js, &job)) {
        js->api.tell_state(call->account, admission.config->name);
        rb_js_inplace_report(js, &order, &(struct inplace_progress){ INPLACE_FAILED },
                             rb_err_text(RB_ERR_MEMORY));
    }
    rb_out_deinit(&body);
    rb_arena_destroy(admission.arena);
}

/* ---- invariant 1. Each step returns RB_OK when it is done, or as the readers of js/bucket/access.h. ---- */

static enum rb_err read_manifest(struct inplace_job *job)
{
    const struct rb_js *const js = job->js;
    const enum rb_err err = rb_js_download_step(access_of_job(job), &job->download);
    if (err != RB_OK) {
        return rb_js_is_unreadable(err)
                   ? rb_js_inplace_fail(job, "the manifest %s", rb_js_why_unreadable(err))
                   : err;
    }
    job->progress.read_bytes += job->download.cursor.taken_bytes;
    job->items = rb_reader_over(rb_out_slice(&job->download.items));
    job->claim = job->order.manifest;
    job->claim.time_ns = rb_max(js->wall_ns, job->order.newest_ns + 1);
    js->env->entropy(js->env->ctx, &job->claim.random, sizeof(job->claim.random));
    return RB_OK;
}

static enum rb_err build_claim(struct inplace_job *job)
{
    const struct rb_js_block_options options = { .name = &job->claim,
                                                 .key = rb_js_access_key(access_of_job(job)),
                                                 .compresses = true,
                                                 .env = job->js->env };
    struct rb_js_manifest_item item = { .kind = RB_JS_ITEM_HEAD };
    for (uint32_t i = 0; i < job->js->core->chores.slice_steps && item.kind != RB_JS_ITEM_END;
         i++) {
        (void)rb_js_manifest_item_get(&job->items, &item); /* the download has checked them */
        if (item.kind == RB_JS_ITEM_END) {
            const struct rb_js_manifest_end self = rb_js_owners_self(job->js);
            item.end.owner = self.owner;
            item.end.owner_name = self.owner_name;
        }
        rb_js_manifest_add(&job->claim_bytes, &job->block_offset, &item, &options);
    }
    return job->claim_bytes.failed       ? rb_js_inplace_fail(job, "%s", rb_err_text(RB_ERR_MEMORY))
           : item.kind == RB_JS_ITEM_END ? RB_OK
                                         : RB_ERR_FULL;
}

/* Writes the claim, or deletes a name. */
static enum rb_err call_bucket(struct inplace_job *job, enum rb_bucket_verb verb, const char *path)
{
    if (!job->has_called) {
        job->call.request = (struct rb_bucket_request){ .verb = verb,
                                                        .bytes = job->claim_bytes.bytes,
                                                        .len = (uint32_t)job->claim_bytes.len };
        rb_js_access_call(access_of_job(job), &job->call, path);
    }
    job->has_called = job->call.in_flight;
    return job->has_called ? RB_ERR_BUSY : rb_js_access_result(access_of_job(job), &job->call);
}

static enum rb_err write_claim(struct inplace_job *job)
{
    char path[RB_BUCKET_NAME_MAX];
    const enum rb_err err = call_bucket(job, RB_BUCKET_PUT, rb_js_object_path(&job->claim, path));
    if (err == RB_OK) {
        rb_js_names_open(access_of_job(job), &job->names, RB_JS_MANIFESTS, job->claim.history);
    }
    return err;
}

static enum rb_err list_manifests(struct inplace_job *job)
{
    const char *path;
    enum rb_err err;
    while ((err = rb_js_names_next(access_of_job(job), &job->names, &path)) == RB_OK) {
        struct rb_js_object_name name;
        if (rb_js_deleted_name_of(path, &name)) {
            rb_js_object_name_put(&job->marks, &name);
        } else if (rb_js_manifest_name_of(path, &name) &&
                   !rb_js_object_name_equal(&name, &job->claim)) {
            if (name.time_ns > job->order.newest_ns) {
                return rb_js_inplace_fail(job,
                                          "its owner still writes to the bucket; stop that first");
            }
            job->has_source |= rb_js_object_name_equal(&name, &job->order.manifest);
            rb_js_object_name_put(&job->manifests, &name);
        }
    }
    return err != RB_ERR_MISSING ? err
           : job->manifests.failed || job->marks.failed
               ? rb_js_inplace_fail(job, "%s", rb_err_text(RB_ERR_MEMORY))
           : job->has_source ? RB_OK
                             : rb_js_inplace_fail(job, "its owner has just deleted the manifest");
}

/* ---- the stream ---- */

static void on_made(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    struct inplace_job *const job = RB_CONTAINER(change, struct inplace_job, change);
    job->is_made = true;
    job->has_stream = stream != nullptr;
    if (stream == nullptr) {
        (void)rb_js_inplace_fail(job, "%s", outcome->error.text);
    }
}

static enum rb_err make_stream(struct inplace_job *job, struct rb_js_account *account)
{
    if (job->change.done == nullptr) {
        job->change.done = on_made;
        const uint64_t created_ns =
            job->order.is_new ? job->js->wall_ns : job->download.head.created_ns;
        const enum rb_err err = rb_js_fill_begin(account, created_ns, &job->working, &job->change);
        if (err != RB_OK) {
            job->is_made = true;
            return rb_js_inplace_fail(job, "%s",
                                      err == RB_ERR_IN_USE ? "this server has a stream of that name"
                                                           : rb_err_text(err));
        }
    }
    if (!job->is_made || job->stream == nullptr) {
        return job->is_made && !job->has_stream ? RB_ERR_CANCELED : RB_ERR_TIMEOUT;
    }
    const uint64_t bytes = job->download.head.state.bytes, room = rb_js_local_room(job->stream);
    if (!rb_js_offloads(&job->stream->local) && bytes > room) {
        return rb_js_inplace_fail(
            job, "its messages take %" PRIu64 " bytes, and this server has %" PRIu64 " for them",
            bytes, room);
    }
    job->items = rb_js_download_items(&job->download, RB_JS_ITEM_OBJECT);
    job->runs = rb_js_runs_of(&job->download);
    return RB_OK;
}

static enum rb_err fill_messages(struct inplace_job *job)
{
    const struct rb_msgstore_state *const state = &job->download.head.state;
    const enum rb_err err = rb_js_inplace_fill(job);
    if (err == RB_OK) {
        const uint64_t seq =
            rb_max(state->last_seq, rb_js_uploaded_seq(&job->stream->state->objects));
        (void)rb_js_fill_apply(
            job->stream, &(struct rb_command){ .type = RB_COMMAND_SKIP,
                                               .skip = { .seq = seq, .time_ns = state->last_ns } });
        job->items = rb_js_download_items(&job->download, RB_JS_ITEM_CONSUMER);
    }
    return err;
}

/* The positions have the stream's epochs, by which its mirrors and sources find where their copies differ. */
static enum rb_err add_consumers(struct inplace_job *job)
{
    struct rb_js_manifest_item item;
    for (uint32_t i = 0; i < CONSUMERS_AT_ONCE && job->stream->phase == RB_JS_STREAM_OPENING; i++) {
        if (!rb_js_manifest_item_get(&job->items, &item)) {
            struct rb_reader positions = rb_reader_over(job->download.end.positions);
            const enum rb_err err = job->download.end.positions.len == 0
                                        ? RB_OK
                                        : rb_js_positions_load(&job->stream->state->positions,
                                                               RB_PROTOCOL_NEWEST, &positions);
            rb_js_names_open(access_of_job(job), &job->names, RB_JS_OBJECTS, job->claim.history);
            return err == RB_OK ? RB_OK
                                : rb_js_inplace_fail(job, "the positions of its sources: %s",
                                                     rb_err_text(err));
        }
        char text[RB_DOC_ERROR_MAX];
        const struct rb_js_filled_consumer consumer = { item.consumer.name, item.consumer.json,
                                                        item.consumer.created_ns, true };
        const char *const why = rb_js_fill_consumer(job->stream, &job->working, consumer, text);
        job->progress.consumers += why == nullptr;
        if (why != nullptr) {
            (void)rb_js_inplace_fail(job, "its consumer %.*s cannot be made: %s",
                                     RB_S_ARG(consumer.name), why);
        }
        if (why != nullptr && !job->order.allow_loss) {
            return RB_ERR_CANCELED;
        }
    }
    return RB_ERR_FULL;
}

/* ---- invariant 2. Kept objects count as dropped after the kept manifests, and before the claim. ---- */

static bool adopt_name(struct inplace_job *job, const struct rb_js_object_entry *entry,
                       enum rb_js_object_place place, uint64_t index)
{
    struct rb_out bytes = { .budget = job->js->budget };
    rb_js_object_entry_put(&bytes, entry);
    const bool ok = !bytes.failed &&
                    rb_js_objects_adopt(job->stream, rb_out_slice(&bytes), place, index) != nullptr;
    rb_out_deinit(&bytes);
    return ok;
}

static bool adopt_manifests(struct inplace_job *job)
{
    struct rb_js_stream *const stream = job->stream;
    struct rb_js_objects *const objects = &stream->state->objects;
    struct rb_reader names = rb_reader_over(rb_out_slice(&job->manifests));
    bool ok = true;
    for (struct rb_js_object_entry entry = {}; ok && rb_js_object_name_get(&names, &entry.name);) {
        ok = adopt_name(job, &entry, RB_JS_OBJECT_KEPT, stream->group.applied - 1);
    }
    const struct rb_js_object_entry claim = { .name = job->claim,
                                              .bytes = (uint32_t)job->claim_bytes.len };
    ok = ok && adopt_name(job, &claim, RB_JS_OBJECT_MANIFEST, stream->group.applied + 1);
    if (job->download.end.exposed_count > 0) {
        rb_js_objects_erased(objects, UINT64_MAX); /* so that nothing is kept */
    }
    objects->recalled_seq = rb_js_offloads(&stream->local) ? 0 : UINT64_MAX;
    return ok;
}

static enum rb_err adopt_names(struct inplace_job *job)
{
    const char *path;
    enum rb_err err;
    while ((err = rb_js_names_next(access_of_job(job), &job->names, &path)) == RB_OK) {
        struct rb_js_object_entry entry = {};
        if (rb_js_object_name_of(rb_slice_text(path), &entry.name) && !entry.name.is_manifest &&
            rb_map_find(&job->listed, rb_js_inplace_hash_name(&entry.name),
                        rb_slice_of(&entry.name, sizeof(entry.name))) == nullptr &&
            !adopt_name(job, &entry, RB_JS_OBJECT_KEPT, job->stream->group.applied)) {
            return rb_js_inplace_fail(job, "%s", rb_err_text(RB_ERR_MEMORY));
        }
    }
    if (err != RB_ERR_MISSING) {
        return err;
    }
    if (!adopt_manifests(job) || rb_js_stream_use_config(job->stream, job->config) != RB_OK) {
        return rb_js_inplace_fail(job, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    rb_js_fill_end(job->stream);
    job->items = rb_reader_over(rb_out_slice(&job->marks));
    return RB_OK;
}

static enum rb_err delete_marks(struct inplace_job *job)
{
    struct rb_reader rest = job->items;
    struct rb_js_object_name name;
    char manifest[RB_BUCKET_NAME_MAX], path[RB_BUCKET_NAME_MAX + sizeof(RB_JS_DELETED)];
    if (!rb_js_object_name_get(&rest, &name)) {
        return RB_OK;
    }
    (void)snprintf(path, sizeof(path), "%s" RB_JS_DELETED, rb_js_object_path(&name, manifest));
    if (call_bucket(job, RB_BUCKET_DELETE, path) == RB_ERR_BUSY) {
        return RB_ERR_BUSY;
    }
    job->items =
        rest; /* also after a failure, since the mark of an earlier manifest means nothing */
    return RB_ERR_FULL;
}

/* ---- the end ---- */

/* Invariant 3: the records in the log have the mark, too. */
static enum rb_err save_stream(struct inplace_job *job)
{
    struct rb_js *const js = job->js;
    struct rb_js_stream *const stream = job->stream;
    const enum rb_err err = rb_js_fill_save(stream);
    if (err != RB_OK) {
        return err == RB_ERR_BUSY ? RB_ERR_TIMEOUT
                                  : rb_js_inplace_fail(job, "its checkpoint cannot be written");
    }
    struct rb_out record = { .budget = js->budget };
    rb_js_stream_own_record(stream, stream->group_origin, &record);
    for (uint64_t key = 0; key < 2 && !record.failed; key++) {
        rb_js_states_put_record(js, stream->group.options.id, key, rb_out_slice(&record), false);
    }
    const bool has_failed = record.failed;
    rb_out_deinit(&record);
    if (has_failed) {
        return RB_ERR_MEMORY;
    }
    rb_js_stream_opened(stream);
    js->assigning->awaits_records = rb_js_in_cluster(js);
    return RB_OK;
}

/* A stream for which the cluster has too few servers counts as recovered, and the log says what it lacks. */
static bool awaits_replicas(const struct rb_js_stream *stream)
{
    const struct rb_js_assignment *const assignment =
        rb_js_assignment_find(stream->account, stream->name);
    return stream->lead.awaits_majority && assignment != nullptr &&
           assignment->doc->members.count > assignment->doc->config.num_replicas / 2;
}

static enum rb_err join_cluster(struct inplace_job *job)
{
    if (job->stream->unconfirmed || awaits_replicas(job->stream)) {
        return RB_ERR_TIMEOUT;
    }
    rb_js_advise_stream(job->stream, "create");
    job->progress.state = INPLACE_RECOVERED;
    return RB_OK;
}

/* RB_ERR_TIMEOUT: it waits for the disk or the cluster. RB_ERR_CANCELED: it has failed. */
static enum rb_err do_job_step(struct inplace_job *job, struct rb_js_account *account)
{
    char path[RB_BUCKET_NAME_MAX];
    switch (job->step) {
    case JOB_READS:
        return read_manifest(job);
    case JOB_BUILDS_CLAIM:
        return build_claim(job);
    case JOB_CLAIMS:
        return write_claim(job);
    case JOB_LISTS:
        return list_manifests(job);
    case JOB_MAKES:
        return make_stream(job, account);
    case JOB_FILLS:
        return fill_messages(job);
    case JOB_ADDS_CONSUMERS:
        return add_consumers(job);
    case JOB_ADOPTS:
        return adopt_names(job);
    case JOB_UNMARKS:
        return delete_marks(job);
    case JOB_SAVES:
        return save_stream(job);
    case JOB_JOINS:
        return join_cluster(job);
    case JOB_UNCLAIMS:
        return call_bucket(job, RB_BUCKET_DELETE, rb_js_object_path(&job->claim, path)) ==
                       RB_ERR_BUSY
                   ? RB_ERR_BUSY
                   : RB_OK;
    case JOB_ENDS:
        break;
    }
    return RB_OK;
}

/* Invariant 4. Sets job->stream. RB_ERR_TIMEOUT: a checkpoint needs the stream as it is. */
static enum rb_err look_at_stream(struct inplace_job *job, struct rb_js_account *account)
{
    struct rb_js_stream *const stream =
        job->has_stream ? rb_js_stream_any(account, job->config->name) : nullptr;
    job->stream = stream != nullptr && stream->life->imported ? stream : nullptr;
    if (job->step >= JOB_UNCLAIMS || (job->change.done != nullptr && !job->is_made)) {
        return RB_OK;
    }
    if (job->has_stream && (job->stream == nullptr || stream->phase == RB_JS_STREAM_OFFLINE)) {
        return rb_js_inplace_fail(job, "%s",
                                  job->stream == nullptr ? "the stream was deleted" : stream->why);
    }
    if (job->step == JOB_JOINS) {
        return RB_OK;
    }
    return !rb_js_inplace_may_run(job->js) ? rb_js_inplace_fail(job, INPLACE_NO_LEAD)
           : job->js->space.full           ? rb_js_inplace_fail(job, "the disk is full")
           : job->has_stream && stream->life->saving.wanted ? RB_ERR_TIMEOUT
                                                            : RB_OK;
}

/* A stream that has opened stays, as any offline one does. */
static void give_up_job(struct inplace_job *job, struct rb_js_account *account)
{
    job->progress =
        (struct inplace_progress){ INPLACE_FAILED, .read_bytes = job->progress.read_bytes };
    rb_js_access_cancel(access_of_job(job), &job->call);
    job->has_called = false;
    if (job->step < JOB_JOINS && job->stream != nullptr) {
        rb_js_stream_drop(job->stream);
    }
    job->js->api.tell_state(account, job->config->name);
    job->step = job->step >= JOB_CLAIMS && job->step < JOB_JOINS ? JOB_UNCLAIMS : JOB_ENDS;
    job->has_stream = false;
}

/* Returns when the job is due again. */
static uint64_t take_result(struct inplace_job *job, struct rb_js_account *account, enum rb_err err)
{
    const uint64_t now_ns = job->js->now_ns;
    if (err == RB_ERR_IO || err == RB_ERR_MEMORY) {
        job->failing_ns = rb_or_default(job->failing_ns, now_ns);
        job->retry_ns = now_ns + RB_SECOND_NS;
        (void)rb_js_inplace_fail(job, "%s",
                                 err == RB_ERR_IO ? access_of_job(job)->why : rb_err_text(err));
        if (now_ns < job->failing_ns + OUTAGE_NS) {
            return job->retry_ns;
        }
    } else if (err == RB_ERR_BUSY || err == RB_ERR_TIMEOUT) {
        return now_ns + (err == RB_ERR_BUSY ? RB_SECOND_NS : JOB_POLL_NS);
    } else if (err == RB_OK || err == RB_ERR_FULL) {
        job->reason[0] = job->failing_ns != 0 ? '\0' : job->reason[0];
        job->failing_ns = 0;
        job->step = err == RB_ERR_FULL       ? job->step
                    : job->step == JOB_JOINS ? JOB_ENDS
                                             : job->step + 1;
        return now_ns;
    }
    give_up_job(job, account);
    return now_ns;
}

bool rb_js_inplace_job_step(struct inplace_job *job)
{
    struct rb_js *const js = job->js;
    struct rb_js_account *const account = rb_js_account_named(js, job->account);
    if (account == nullptr || js->now_ns < job->retry_ns) {
        job->due_ns = rb_max(job->retry_ns, js->now_ns + JOB_POLL_NS);
        return true;
    }
    const enum rb_err err = look_at_stream(job, account);
    job->due_ns = take_result(job, account, err == RB_OK ? do_job_step(job, account) : err);
    if (job->step == JOB_ENDS || (job->step < JOB_UNCLAIMS && js->now_ns >= job->report_ns)) {
        job->report_ns = js->now_ns + RB_SECOND_NS;
        rb_js_inplace_report(js, &job->order, &job->progress, job->reason);
    }
    return job->step != JOB_ENDS;
}

void rb_js_inplace_job_free(struct inplace_job *job)
{
    struct rb_js_access *const access = access_of_job(job);
    for (uint32_t i = 0; i < INPLACE_OBJECTS_AHEAD; i++) {
        rb_js_cursor_close(access, &job->objects[i].cursor);
    }
    rb_js_download_close(access, &job->download);
    rb_js_names_close(access, &job->names);
    rb_js_access_cancel(access, &job->call);
    rb_out_deinit(&job->claim_bytes);
    rb_out_deinit(&job->manifests);
    rb_out_deinit(&job->marks);
    rb_map_deinit(&job->listed);
    rb_list_remove(&job->link);
    rb_arena_destroy(job->arena);
}
