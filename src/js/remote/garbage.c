/* garbage.c - a home deletes what a deleted stream has in the bucket.
 *
 *   READS the record, or SCANS the log and WAITS for the drop --> DELETES, in one or more passes --> record removed
 *
 * 1. The log's record has the names that the replica knew, so nothing is deleted by a listing. Each replica does that.
 * 2. The record is written before the stream's drop, and counts only when that is durable. A start that finds both the
 *    record and the stream removes the record.
 * 3. Manifests go first, so that none names a deleted object. While the bucket has one that the replica does not know,
 *    the objects from before it stay: the replica has lagged, and another one deletes it; or the store is an old backup.
 * 4. The names include those that entries of the log plan. A replica that has just started has applied none of these.
 * 5. A home that retires gives each record to home 0 (LEAVES), and waits until it is durable there (ARRIVES, ARRIVED).
 */
#include "js/remote/remote_inside.h"

#include "js/states.h"

#define GARBAGE_VERSION 1u
#define WORKING_MAX 4u /* of deleted streams, at a time */
#define WARN_PASSES 6u /* that keep objects; the pause between them doubles */
#define SCAN_BYTES (256u << 10)
#define SCAN_RECORDS 64u
#define DOUBLINGS_MAX 12u

enum garbage_step {
    GARBAGE_READS,
    GARBAGE_SCANS,
    GARBAGE_WAITS,
    GARBAGE_DELETES,
    GARBAGE_LEAVES,
    GARBAGE_ARRIVES,
    GARBAGE_ARRIVED
};

struct remote_garbage {
    struct rb_list link;
    enum garbage_step step;
    uint64_t group;
    uint64_t due_ns;
    struct rb_out record; /* version, then each name behind a byte: 1 if it was planned */
    size_t at, next_at;   /* in it: of the deletions under way, and behind them */
    bool has_planned;
    uint32_t pass_count;
    uint64_t pass_ns, final_ns; /* when this pass was due; from when no late write lands */
    uint64_t kept_ns,
        left_ns; /* this pass keeps the objects up to that time; those before it have left them */
    bool has_listed;
    char listing[4 * RB_BUCKET_NAME_MAX];
    struct remote_deletes *deletes; /* NULL: it does not work */
    struct rb_wal_read read;
    struct rb_wal_record found[SCAN_RECORDS];
    uint64_t index;           /* to scan next; 0: the scan has ended */
    struct rb_out scanned[2]; /* its objects and its manifests, as in the record */
    struct rb_js_call reply;  /* to the home that it arrives from */
};

static struct remote_garbage *make_garbage(struct rb_js *js, uint64_t group, enum garbage_step step)
{
    struct remote_garbage *const garbage = rb_alloc_forced(js->budget, sizeof(*garbage));
    if (garbage != NULL) {
        *garbage =
            (struct remote_garbage){ .step = step, .group = group, .at = 8, .left_ns = UINT64_MAX };
        rb_list_append(&js->remotes->garbage, &garbage->link);
    }
    return garbage;
}

static void end_deleting(struct rb_js *js, struct remote_garbage *garbage)
{
    if (garbage->deletes != NULL) {
        rb_js_deletes_cancel(js, garbage->deletes);
        rb_free(js->budget, garbage->deletes, sizeof(*garbage->deletes));
        garbage->deletes = NULL;
        js->remotes->garbage_count--;
    }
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
    end_deleting(js, garbage);
    end_read(js, garbage);
    rb_out_deinit(&garbage->record);
    rb_out_deinit(&garbage->scanned[0]);
    rb_out_deinit(&garbage->scanned[1]);
    rb_list_remove(&garbage->link);
    rb_free(js->budget, garbage, sizeof(*garbage));
}

void rb_js_garbage_free(struct rb_js *js)
{
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        free_garbage(js, garbage);
    }
}

/* ---- the record ---- */

static void put_name(struct rb_out *out, const struct rb_js_object_name *name, bool is_planned)
{
    rb_out_add(out, &(uint8_t){ is_planned }, 1);
    rb_js_object_name_put(out, name);
}

static void put_names(struct rb_out *out, const struct rb_js_objects *objects, bool manifests)
{
    const struct rb_list *const lists[] = { &objects->planned, &objects->dropped };
    for (uint32_t i = 0; i < 2; i++) {
        RB_LIST_EACH (const struct rb_js_object, object, lists[i], link) {
            if (object->entry.name.is_manifest == manifests) {
                put_name(out, &object->entry.name, i == 0);
            }
        }
    }
    if (manifests && objects->manifest != NULL) {
        put_name(out, &objects->manifest->entry.name, false);
    }
    for (uint32_t i = 0; !manifests && i < objects->count; i++) {
        put_name(out, &objects->listed[i]->entry.name, false);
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
                put_name(&garbage->scanned[name.is_manifest], &name, true);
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
    rb_js_put_number(record, GARBAGE_VERSION);
    put_names(record, objects_of(stream), true);
    rb_out_put(record, rb_out_slice(&garbage->scanned[1]));
    put_names(record, objects_of(stream), false);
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
    } else if (body.len >= 8 && rb_get_le64(body.ptr) == GARBAGE_VERSION) {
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

/* ---- deleting ---- */

/* Invariant 3. No object of a manifest has a later time than that. */
static void note_manifests(struct remote_garbage *garbage, const struct rb_bucket_request *request)
{
    garbage->has_listed = true;
    garbage->kept_ns = request->more ? UINT64_MAX - 1 : 0;
    for (uint32_t at = 0; at < request->done_len;
         at += (uint32_t)strlen(garbage->listing + at) + 1) {
        struct rb_js_object_name name;
        if (rb_js_manifest_name_of(garbage->listing + at, &name)) {
            garbage->kept_ns = rb_max(garbage->kept_ns, name.time_ns);
        }
    }
}

static bool is_to_delete(const struct remote_garbage *garbage, const struct rb_js_object_name *name,
                         bool is_planned)
{
    return name->is_manifest ? is_planned || garbage->pass_count == 0
                             : name->time_ns > garbage->kept_ns &&
                                   (is_planned || name->time_ns <= garbage->left_ns);
}

static void begin_deletions(struct rb_js *js, struct remote_garbage *garbage)
{
    const struct rb_slice record = rb_out_slice(&garbage->record);
    struct rb_reader reader = rb_reader_over(record);
    (void)rb_read_slice(&reader, garbage->at);
    garbage->next_at = garbage->at;
    while (garbage->deletes->count < REMOTE_DELETES_MAX) {
        struct rb_js_object_name name;
        const bool is_planned = rb_read_u8(&reader) != 0;
        if (!rb_js_object_name_get(&reader, &name)) {
            garbage->next_at = record.len;
            return;
        }
        if (!name.is_manifest && !garbage->has_listed) { /* invariant 3 */
            if (garbage->deletes->count == 0) {
                rb_js_deletes_list(js, garbage->deletes, name.history, (uint8_t *)garbage->listing,
                                   sizeof(garbage->listing), NULL);
            }
            return;
        }
        garbage->next_at = record.len - rb_reader_rest(&reader).len;
        if (is_own_name(js, &name) && is_to_delete(garbage, &name, is_planned)) {
            rb_js_deletes_add(js, garbage->deletes, &name, NULL);
            garbage->has_planned |= is_planned;
        }
    }
}

/* True: all are deleted. */
static bool delete_some(struct rb_js *js, struct remote_garbage *garbage)
{
    if (garbage->deletes == NULL && js->remotes->garbage_count < WORKING_MAX) {
        garbage->deletes = rb_alloc(js->budget, sizeof(*garbage->deletes));
        js->remotes->garbage_count += garbage->deletes != NULL;
        garbage->next_at = garbage->at;
    }
    const enum rb_err err =
        garbage->deletes == NULL ? RB_ERR_BUSY : rb_js_deletes_result(garbage->deletes);
    if (err == RB_ERR_BUSY) {
        return false;
    }
    if (err == RB_OK && garbage->deletes->count > 0 &&
        garbage->deletes->calls[0].request.verb == RB_BUCKET_LIST) {
        note_manifests(garbage, &garbage->deletes->calls[0].request);
    }
    garbage->at = err == RB_OK ? garbage->next_at : garbage->at;
    if (err != RB_OK || garbage->at >= garbage->record.len) {
        end_deleting(js, garbage);
        garbage->due_ns = js->now_ns + REMOTE_TICK_NS;
        return err == RB_OK;
    }
    garbage->deletes->count = 0;
    begin_deletions(js, garbage);
    return false;
}

/* False: another pass is due, for objects that it has kept, or for planned names that a late write may bring back. */
static bool end_pass(struct rb_js *js, struct remote_garbage *garbage)
{
    const bool keeps = garbage->kept_ns != 0;
    if (garbage->pass_count++ == 0) {
        garbage->final_ns = js->now_ns + REMOTE_FINAL_NS;
    }
    if (keeps && garbage->pass_count == WARN_PASSES) {
        rb_log_wrn(js->text_log,
                   "JetStream keeps the objects of a deleted stream until the manifest \"%s\", "
                   "which this store does not know, is removed: is it an old backup?",
                   garbage->listing);
    }
    const bool repeats = garbage->has_planned && garbage->pass_ns < garbage->final_ns;
    const uint64_t pause_ns = REMOTE_TICK_NS << rb_min(garbage->pass_count - 1, DOUBLINGS_MAX);
    garbage->due_ns = garbage->pass_ns = rb_min(keeps ? js->now_ns + pause_ns : UINT64_MAX,
                                                repeats ? garbage->final_ns : UINT64_MAX);
    garbage->left_ns = rb_min(garbage->left_ns, garbage->kept_ns);
    garbage->has_listed = !keeps;
    garbage->at = 8;
    return !keeps && !repeats;
}

/* True: it is done. */
static bool step_garbage(struct rb_js *js, struct remote_garbage *garbage)
{
    switch (garbage->step) {
    case GARBAGE_READS:
        if (garbage->read.bytes == NULL) {
            begin_read(js, garbage);
        }
        return false;
    case GARBAGE_SCANS:
    case GARBAGE_WAITS:
    case GARBAGE_LEAVES:
    case GARBAGE_ARRIVES:
    case GARBAGE_ARRIVED:
        return false;
    case GARBAGE_DELETES:
        return delete_some(js, garbage) && end_pass(js, garbage);
    }
    return false;
}

void rb_js_garbage_dropped(struct rb_js *js, uint64_t group)
{
    RB_LIST_EACH (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        garbage->step += garbage->group == group && garbage->step == GARBAGE_WAITS;
    }
}

void rb_js_garbage_step(struct rb_js *js)
{
    if (js->close_begun) {
        return;
    }
    RB_LIST_EACH_SAFE (struct remote_garbage, garbage, &js->remotes->garbage, link) {
        arrive(js, garbage);
        if (js->settings->bucket != NULL && js->ready_to_serve && js->now_ns >= garbage->due_ns &&
            step_garbage(js, garbage)) {
            rb_js_states_queue_removal(js, RB_JS_HOME_GROUP, RB_JS_STATE_GARBAGE, garbage->group);
            free_garbage(js, garbage);
        }
    }
}
