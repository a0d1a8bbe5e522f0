/* garbage.c - a home keeps a record of what a deleted stream has in the bucket, until that is deleted.
 *
 *   READS the record, or SCANS the log and WAITS for the drop --> DELETES, in one or more passes --> record removed
 *
 * 1. The log's record has the names that the replica knew, so nothing is deleted by a listing. Each replica does that.
 * 2. The record is written before the stream's drop, and counts only when that is durable. A start that finds both the
 *    record and the stream removes the record.
 * 3. The record keeps the last manifest for keep_deleted, unless that may name an erased message. It also keeps those from
 *    before purges, if all of that fits into max_remote.
 * 4. The names include those that entries of the log plan. A replica that has just started has applied none of these.
 * 5. A home that retires gives each record to home 0 (LEAVES), and waits until it is durable there (ARRIVES, ARRIVED).
 */
#include "js/remote/garbage_inside.h"

#include "js/group/saved.h"
#include "js/states.h"

#define GARBAGE_VERSION 2u
#define SCAN_BYTES (256u << 10)

static struct remote_garbage *make_garbage(struct rb_js *js, uint64_t group, enum garbage_step step)
{
    struct remote_garbage *const garbage = rb_alloc_forced(js->budget, sizeof(*garbage));
    if (garbage != NULL) {
        *garbage = (struct remote_garbage){ .step = step, .group = group, .left_ns = UINT64_MAX };
        rb_list_append(&js->remotes->garbage, &garbage->link);
        rb_js_owners_count(js, 1);
    }
    return garbage;
}

static void end_read(struct rb_js *js, struct remote_garbage *garbage)
{
    if (garbage->read.bytes != NULL) {
        rb_disk_free(js->disk, garbage->read.bytes, garbage->read.len);
        garbage->read.bytes = NULL;
    }
}

static void free_garbage(struct rb_js *js, struct remote_garbage *garbage)
{
    rb_js_garbage_pass_stop(js, garbage);
    rb_js_garbage_end_keeping(garbage);
    rb_js_owners_count(js, -1);
    end_read(js, garbage);
    rb_out_deinit(&garbage->record);
    rb_out_deinit(&garbage->scanned[0]);
    rb_out_deinit(&garbage->scanned[1]);
    rb_list_remove(&garbage->link);
    rb_free(js->budget, garbage, sizeof(*garbage));
}

void rb_js_garbage_free(struct rb_js *js)
{
    rb_list_splice(&js->remotes->garbage, &js->remotes->kept_garbage);
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        free_garbage(js, garbage);
    }
}

/* ---- the record ---- */

/* Invariant 3. True: it keeps what is from before purges, too. */
static bool put_head(struct rb_out *out, const struct rb_js_stream *stream)
{
    const struct rb_js_objects *const objects = objects_of(stream);
    const int64_t limit = stream->account->limits.max_remote;
    const uint64_t most = limit > 0 ? (uint64_t)limit : UINT64_MAX;
    const uint64_t last_bytes = rb_min(rb_max(rb_js_objects_counted_bytes(objects), 1), most);
    const uint64_t all_bytes = last_bytes + objects->bytes[RB_JS_OBJECT_KEPT];
    const struct rb_js_object *const oldest = rb_js_objects_first(&objects->kept_manifests);
    const bool keeps_purged = all_bytes <= most && (oldest == nullptr || oldest->is_before_purge);
    rb_js_put_number(out, GARBAGE_VERSION);
    rb_js_put_number(out, js_of(stream)->wall_ns);
    const bool has_all =
        keeps_purged || (objects->manifest != nullptr && objects->manifest->is_before_purge);
    rb_js_put_number(
        out, rb_js_objects_expose(objects) ? 0 : rb_min(has_all ? all_bytes : last_bytes, most));
    rb_js_put_number(out, (uint64_t)limit);
    rb_js_put_text(out, stream->account->ledger->name);
    return keeps_purged;
}

/* A record of version 1 has no head, and keeps nothing. */
static void take_head(struct rb_js *js, struct remote_garbage *garbage)
{
    struct rb_reader reader = rb_reader_over(rb_out_slice(&garbage->record));
    garbage->deleted_ns = js->wall_ns;
    if (rb_read_u64(&reader) == GARBAGE_VERSION) {
        garbage->deleted_ns = rb_read_u64(&reader);
        const uint64_t bytes = rb_read_u64(&reader);
        const int64_t limit = (int64_t)rb_read_u64(&reader);
        const struct rb_slice account = rb_js_get_text(&reader);
        garbage->keeps = bytes > 0;
        garbage->ledger =
            garbage->keeps ? rb_js_ledger_hold(&js->homes->catalog, account) : nullptr;
        if (garbage->ledger != nullptr && rb_js_garbage_keeps(js, garbage)) {
            rb_js_ledger_keep(garbage->ledger, &garbage->keep, garbage->deleted_ns, bytes, limit);
        }
    }
    garbage->names_offset = garbage->record.len - rb_reader_rest(&reader).len;
}

bool rb_js_garbage_keeps(const struct rb_js *js, const struct remote_garbage *garbage)
{
    return garbage->keeps && !garbage->keep.is_due &&
           js->wall_ns < garbage->deleted_ns + js->settings->keep_deleted_ns;
}

void rb_js_garbage_end_keeping(struct remote_garbage *garbage)
{
    if (garbage->ledger != nullptr) {
        rb_js_ledger_unkeep(garbage->ledger, &garbage->keep);
        rb_js_ledger_release(garbage->ledger);
    }
    garbage->ledger = nullptr;
    garbage->keeps = garbage->is_marked = false;
}

static void put_name(struct rb_out *out, const struct rb_js_object_name *name, uint8_t flags)
{
    rb_out_add(out, &flags, 1);
    rb_js_object_name_put(out, name);
}

/* A replica that lags knows the last manifest and its objects only as planned, so those are kept. */
static uint8_t flags_of(const struct rb_js_objects *objects, const struct rb_js_object *object,
                        bool keeps_purged)
{
    const bool is_older =
        object->entry.name.is_manifest || object->index <= objects->manifest_index;
    return object->place == RB_JS_OBJECT_PLANNED                                  ? GARBAGE_PLANNED
           : is_older && (object->place == RB_JS_OBJECT_DROPPED || !keeps_purged) ? GARBAGE_NOT_KEPT
                                                                                  : 0;
}

static void put_names(struct rb_out *out, const struct rb_js_objects *objects, bool manifests,
                      bool keeps_purged)
{
    const struct rb_list *const lists[] = { &objects->planned, &objects->dropped,
                                            manifests ? &objects->kept_manifests : &objects->kept };
    for (size_t i = 0; i < _Countof(lists); i++) {
        RB_LIST_EACH (const struct rb_js_object, object, lists[i], link) {
            if (object->entry.name.is_manifest == manifests) {
                put_name(out, &object->entry.name, flags_of(objects, object, keeps_purged));
            }
        }
    }
    if (manifests && objects->manifest != NULL) {
        put_name(out, &objects->manifest->entry.name, 0);
    }
    for (uint32_t i = 0; !manifests && i < objects->count; i++) {
        put_name(out, &objects->listed[i]->entry.name, 0);
    }
}

/* Invariant 4. True: it goes on. It ends with the first entry that cannot be read. */
static bool scan_log(struct rb_js *js, struct remote_garbage *garbage)
{
    struct rb_wal_read *const read = &garbage->read;
    enum rb_err err = RB_ERR_INVALID;
    if (garbage->index == 0 || read->bytes != NULL) {
        return garbage->index != 0;
    }
    for (uint32_t len = SCAN_BYTES; err == RB_ERR_INVALID && len <= 4 * RB_WAL_BODY_MAX; len *= 2) {
        *read = (struct rb_wal_read){ .owner = garbage,
                                      .tag = RB_JS_READ_GARBAGE,
                                      .bytes = rb_disk_alloc(js->disk, len),
                                      .len = len,
                                      .records = garbage->found,
                                      .record_max = SCAN_RECORDS };
        err = read->bytes == NULL
                  ? RB_ERR_MEMORY
                  : rb_wal_read_entries(js->log, read, garbage->group, garbage->index);
        if (err != RB_OK) {
            end_read(js, garbage);
        }
    }
    garbage->index = err == RB_OK || err == RB_ERR_FULL ? garbage->index : 0;
    return garbage->index != 0;
}

static void take_plans(struct remote_garbage *garbage)
{
    const struct rb_wal_read *const read = &garbage->read;
    for (uint32_t i = 0; read->err == RB_OK && i < read->record_count; i++, garbage->index++) {
        struct rb_command command;
        struct rb_js_object_name name;
        if (read->records[i].type == RB_COMMAND_OBJECTS &&
            rb_command_decode(RB_COMMAND_OBJECTS, read->records[i].body, &command) == RB_OK &&
            command.objects.verb == RB_OBJECTS_PLAN) {
            struct rb_reader reader = rb_reader_over(command.objects.entries);
            if (rb_js_object_name_get(&reader, &name)) {
                put_name(&garbage->scanned[name.is_manifest], &name, GARBAGE_PLANNED);
            }
        }
    }
    garbage->index = read->err == RB_OK || read->err == RB_ERR_STALE ? garbage->index : 0;
}

/* NULL: memory refused. */
static struct remote_garbage *need_garbage(const struct rb_js_stream *stream)
{
    struct rb_js *const js = js_of(stream);
    const uint64_t group = stream->group.options.id;
    RB_LIST_EACH (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        if (garbage->group == group && garbage->step == GARBAGE_SCANS) {
            return garbage;
        }
    }
    struct rb_wal_group_info info;
    struct remote_garbage *const garbage = make_garbage(js, group, GARBAGE_SCANS);
    if (garbage != NULL && js->settings->bucket != NULL && rb_wal_group(js->log, group, &info)) {
        garbage->index = rb_max(stream->group.applied, info.base) + 1;
    }
    return garbage;
}

enum rb_err rb_js_garbage_add(struct rb_js_stream *stream)
{
    struct rb_js *const js = js_of(stream);
    struct remote_garbage *const garbage = need_garbage(stream);
    if (garbage == NULL || scan_log(js, garbage)) {
        return garbage == NULL ? RB_OK : RB_ERR_FULL;
    }
    if (rb_js_objects_are_empty(objects_of(stream)) &&
        garbage->scanned[0].len + garbage->scanned[1].len == 0) {
        free_garbage(js, garbage);
        return RB_OK;
    }
    struct rb_out *const record =
        &garbage->record; /* outside the budget, since a deletion must work at any limit */
    record->len = 0;
    const bool keeps_purged = put_head(record, stream);
    put_names(record, objects_of(stream), true, keeps_purged);
    rb_out_put(record, rb_out_slice(&garbage->scanned[1]));
    put_names(record, objects_of(stream), false, keeps_purged);
    rb_out_put(record, rb_out_slice(&garbage->scanned[0]));
    const enum rb_err err = record->failed ? RB_ERR_MEMORY
                            : record->len > RB_WAL_BODY_MAX
                                ? RB_ERR_LIMIT
                                : rb_js_states_put(js, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE,
                                                   garbage->group, rb_out_slice(record));
    if (err != RB_OK && err != RB_ERR_FULL) {
        rb_log_wrn(js->text_log,
                   RB_JS_STREAM_TEXT
                   ": a restart before its objects are deleted leaves the rest in "
                   "the bucket: %s",
                   RB_JS_STREAM_ARGS(stream), rb_err_text(err));
    }
    garbage->step = err == RB_ERR_FULL ? GARBAGE_SCANS : GARBAGE_WAITS;
    return err == RB_ERR_FULL ? err : RB_OK;
}

void rb_js_garbage_find(struct rb_js *js)
{
    struct rb_wal_state_at at = { 0 };
    while (!js->homes->options.inspects && rb_wal_state_next(js->log, RB_JS_HOME_GROUP, &at)) {
        if (at.type == RB_JS_STATE_GARBAGE) {
            (void)make_garbage(js, at.key, GARBAGE_READS);
        }
    }
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        struct rb_wal_group_info info;
        if (rb_wal_group(js->log, garbage->group, &info)) { /* invariant 2 */
            rb_js_states_queue_removal(js, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE, garbage->group);
            free_garbage(js, garbage);
        }
    }
}

static void begin_read(struct rb_js *js, struct remote_garbage *garbage)
{
    struct rb_wal_read *const read = &garbage->read;
    const uint32_t len = rb_wal_read_bytes(
        rb_js_states_find(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE, &garbage->group)
            .body_bytes);
    *read = (struct rb_wal_read){ .owner = garbage,
                                  .tag = RB_JS_READ_GARBAGE,
                                  .bytes = rb_disk_alloc(js->disk, len),
                                  .len = len,
                                  .records = garbage->found,
                                  .record_max = 1 };
    if (read->bytes == NULL || rb_wal_read_state(js->log, read, RB_JS_HOME_GROUP,
                                                 RB_JS_STATE_GARBAGE, garbage->group) != RB_OK) {
        end_read(js, garbage);
        garbage->due_ns = js->now_ns + REMOTE_TICK_NS;
    }
}

void rb_js_garbage_was_read(struct rb_js *js, struct rb_wal_read *read)
{
    struct remote_garbage *const garbage = read->owner;
    const struct rb_slice body = read->err == RB_OK ? garbage->found[0].body : rb_slice_of(NULL, 0);
    if (garbage->step == GARBAGE_SCANS) {
        take_plans(garbage);
    } else if (body.len >= 8 && rb_get_le64(body.ptr) - 1 < GARBAGE_VERSION) {
        rb_out_put(&garbage->record, body);
        garbage->step = GARBAGE_DELETES;
    } else if (read->err != RB_ERR_STALE) {
        free_garbage(js, garbage); /* the next start tries again */
        return;
    }
    end_read(js, garbage);
}

/* ---- invariant 5 ---- */

static void on_arrived(struct rb_js *js, struct rb_js_call *call)
{
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        if (garbage->group == call->number) {
            rb_js_states_queue_removal(js, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE, garbage->group);
            free_garbage(js, garbage);
        }
    }
}

static void on_garbage(struct rb_js *js, struct rb_js_call *call)
{
    const struct rb_js_call reply = { .take = on_arrived,
                                      .to = call->from,
                                      .number = call->number };
    struct remote_garbage *const garbage = make_garbage(js, 0, GARBAGE_ARRIVES);
    if (garbage == NULL) {
        (void)rb_js_call_send(js, &reply);
        return;
    }
    garbage->reply = reply;
    rb_out_put(&garbage->record, call->body);
}

/* A record that the log refuses is still carried out in this run. */
static void arrive(struct rb_js *js, struct remote_garbage *garbage)
{
    if (garbage->step == GARBAGE_ARRIVES) {
        enum rb_err err =
            garbage->group == 0 ? rb_js_states_next_group(js, &garbage->group) : RB_OK;
        if (err == RB_OK) {
            err = rb_js_states_put(js, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE, garbage->group,
                                   rb_out_slice(&garbage->record));
        }
        garbage->step = err == RB_ERR_FULL ? GARBAGE_ARRIVES : GARBAGE_ARRIVED;
    }
    if (garbage->step == GARBAGE_ARRIVED && rb_js_states_durable(js) != RB_ERR_BUSY &&
        rb_js_call_send(js, &garbage->reply)) {
        garbage->step = GARBAGE_DELETES;
    }
}

bool rb_js_garbage_give_away(struct rb_js *js)
{
    rb_list_splice(&js->remotes->garbage, &js->remotes->kept_garbage);
    RB_LIST_EACH (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        const struct rb_js_call call = { .take = on_garbage,
                                         .number = garbage->group,
                                         .body = rb_out_slice(&garbage->record) };
        if (garbage->step == GARBAGE_READS && garbage->read.bytes == NULL) {
            begin_read(js, garbage);
        } else if (garbage->step == GARBAGE_DELETES && rb_js_call_send(js, &call)) {
            garbage->step = GARBAGE_LEAVES;
        }
    }
    return rb_list_empty(&js->remotes->garbage);
}

/* ---- the step ---- */

void rb_js_garbage_dropped(struct rb_js *js, uint64_t group)
{
    RB_LIST_EACH (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        if (garbage->group == group && garbage->step == GARBAGE_WAITS) {
            garbage->step = GARBAGE_DELETES;
            rb_js_owners_hurry(js);
        }
    }
}

/* As rb_js_garbage_pass_step(). */
static enum rb_err step_garbage(struct rb_js *js, struct remote_garbage *garbage)
{
    if (garbage->step == GARBAGE_READS && garbage->read.bytes == NULL) {
        begin_read(js, garbage);
    }
    if (garbage->step != GARBAGE_DELETES) {
        return RB_ERR_BUSY;
    }
    if (garbage->names_offset == 0) {
        take_head(js, garbage);
    }
    return rb_js_garbage_pass_step(js, garbage);
}

bool rb_js_garbage_step(struct rb_js *js, bool ticks)
{
    struct rb_js_remotes *const remotes = js->remotes;
    bool again = false;
    if (js->close_begun) {
        return false;
    }
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &remotes->kept_garbage, link) {
        if (!ticks) {
            break;
        }
        if (!rb_js_garbage_keeps(js, garbage)) {
            rb_list_remove(&garbage->link);
            rb_list_append(&remotes->garbage, &garbage->link);
        }
    }
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &remotes->garbage, link) {
        arrive(js, garbage);
        const enum rb_err err =
            js->settings->bucket != NULL && js->ready_to_serve && js->now_ns >= garbage->due_ns
                ? step_garbage(js, garbage)
                : RB_ERR_BUSY;
        again |= err == RB_ERR_FULL;
        if (err == RB_OK) {
            rb_js_states_queue_removal(js, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE, garbage->group);
            free_garbage(js, garbage);
            again = true; /* another one may wait for its place */
        } else if (garbage->is_marked && garbage->step == GARBAGE_DELETES) {
            rb_list_remove(&garbage->link);
            rb_list_append(&remotes->kept_garbage, &garbage->link);
            again = true;
        }
    }
    return again;
}
