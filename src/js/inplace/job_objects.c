/* job_objects.c - gives a job's stream the objects and messages of its manifest.
 *
 * 1. A stream with a local limit gets only stubs. For those an object's directory is enough, unless the stream is a counter,
 *    whose totals are in the bodies. Without a directory that can be read, the job reads the records.
 * 2. The manifest's runs say which messages exist. The job fails at one that no object has, unless it may lose it.
 */
#include "js/inplace/inplace_inside.h"

#include <inttypes.h>

#include "js/backup/fill.h"
#include "js/lifecycle/lifecycle.h"
#include "js/state/publish.h"

constexpr uint64_t FILL_BEHIND_BYTES = 32 << 20;
constexpr size_t FILL_SLICE_BYTES = 1 << 20;

uint64_t rb_js_inplace_hash_name(const struct rb_js_object_name *name)
{
    return rb_map_hash_number(name->time_ns ^ name->random);
}

/* Invariant 2, for the messages up to `seq`. `object` may be NULL. */
static enum rb_err lose_through(struct inplace_job *job, const struct job_object *object,
                                uint64_t seq)
{
    const uint64_t first_seq = job->runs.seq, count = rb_js_runs_pass(&job->runs, seq);
    char path[RB_BUCKET_NAME_MAX];
    if (count == 0) {
        return RB_OK;
    }
    const char *const advice =
        job->order.allow_loss ? "" : "; with \"allow_loss\": true the rest is recovered";
    if (job->progress.lost_messages == 0 && object != nullptr) {
        (void)rb_js_inplace_fail(job, "messages from %" PRIu64 " on are lost: object \"%s\" %s%s",
                                 first_seq, rb_js_object_path(&object->entry.name, path),
                                 rb_js_why_unreadable(job->damage), advice);
    } else if (job->progress.lost_messages == 0) {
        (void)rb_js_inplace_fail(job, "messages from %" PRIu64 " on are in no object%s", first_seq,
                                 advice);
    }
    job->progress.lost_messages += count;
    return job->order.allow_loss ? RB_OK : RB_ERR_CANCELED;
}

static enum rb_err end_object(struct inplace_job *job, struct job_object *object)
{
    struct rb_js_stream *const stream = job->stream;
    const enum rb_err err = lose_through(job, object, object->entry.last_seq);
    if (job->download.end.exposed_count > 0 &&
        rb_js_messages_within(stream, object->entry.first_seq, object->entry.last_seq) <
            object->entry.count) {
        rb_js_objects_erased(&stream->state->objects, object->entry.first_seq);
    }
    job->progress.read_bytes += object->cursor.taken_bytes;
    object->cursor.taken_bytes = 0;
    rb_js_cursor_close(&job->js->inplace->access, &object->cursor);
    job->first = (job->first + 1) % INPLACE_OBJECTS_AHEAD;
    job->count--;
    job->part = JOB_AT_ENTRY;
    job->damage = RB_OK;
    job->rest.len = 0;
    return err == RB_OK ? RB_ERR_FULL : err;
}

static void turn_to_records(struct inplace_job *job, struct job_object *object)
{
    job->part = JOB_AT_RECORDS;
    job->rest.len = 0;
    rb_js_cursor_open_records(&job->js->inplace->access, &object->cursor, &object->entry);
}

/* The object has its blocks only in its own entry. */
static enum rb_err list_object(struct inplace_job *job, struct job_object *object)
{
    struct rb_js_stream *const stream = job->stream;
    struct rb_js_object_entry entry;
    struct rb_slice bytes;
    enum rb_err err =
        rb_js_cursor_entry(&job->js->inplace->access, &object->cursor, &entry, &bytes);
    if (err == RB_OK && (!rb_js_object_name_equal(&entry.name, &object->entry.name) ||
                         entry.name.history != job->claim.history ||
                         entry.first_seq <= rb_js_uploaded_seq(&stream->state->objects))) {
        err = RB_ERR_CORRUPT;
    }
    if (rb_js_is_unreadable(err)) {
        job->damage = err;
        return end_object(job, object);
    }
    if (err != RB_OK) {
        return err;
    }
    struct rb_js_object *const listed = rb_js_objects_adopt(stream, bytes, RB_JS_OBJECT_LISTED, 0);
    if (listed == nullptr ||
        rb_map_insert(&job->listed, rb_js_inplace_hash_name(&entry.name), listed) != RB_OK) {
        return rb_js_inplace_fail(job, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    job->part = JOB_AT_LINES;
    if (entry.directory_bytes == 0 || !rb_js_offloads(&stream->local) ||
        stream->config->allow_msg_counter) {
        turn_to_records(job, object);
    }
    return RB_ERR_FULL;
}

static enum rb_err store_line(struct inplace_job *job, const struct job_object *object)
{
    struct rb_js_stream *const stream = job->stream;
    const struct rb_message *const message = &job->line.message;
    const enum rb_err err =
        lose_through(job, object, rb_min(message->seq - 1, object->entry.last_seq));
    if (err != RB_OK || message->seq != job->runs.seq || message->seq == 0) {
        return err;
    }
    const struct rb_command_publish command = {
        .time_ns = message->time_ns,
        .subject = message->subject,
        .payload = message->payload,
        .header_len = message->header_len,
        .flags = RB_PUBLISH_KEEP_SEQ | RB_PUBLISH_SOURCED | RB_PUBLISH_ALL_HEADERS,
        .remote_bytes =
            !rb_js_offloads(&stream->local)
                ? 0
                : (uint32_t)rb_js_message_bytes(stream, message->subject.len, job->line.payload_len,
                                                job->line.has_headers),
        .seq = message->seq,
    };
    if (!rb_js_fill_message(stream, &command)) {
        return rb_js_inplace_fail(job, "message %" PRIu64 ": %s", message->seq,
                                  job->js->streams->outcome.error.text);
    }
    (void)rb_js_runs_pass(&job->runs, message->seq);
    job->progress.messages++;
    return RB_OK;
}

static bool take_line(struct inplace_job *job)
{
    struct rb_js_directory_line *const line = &job->line;
    if (job->part == JOB_AT_LINES) {
        return rb_js_directory_take(&job->rest, line);
    }
    if (!rb_js_record_take(&job->rest, &line->message)) {
        return false;
    }
    line->payload_len = (uint32_t)line->message.payload.len;
    line->has_headers = line->message.header_len > 0;
    return true;
}

static enum rb_err next_content(struct inplace_job *job, struct job_object *object)
{
    const enum rb_err err =
        rb_js_cursor_next(&job->js->inplace->access, &object->cursor, &job->rest);
    job->line = (struct rb_js_directory_line){};
    if (err != RB_ERR_STALE && !rb_js_is_unreadable(err)) {
        return err;
    }
    job->rest.len = 0;
    if (job->part == JOB_AT_LINES) {
        turn_to_records(job, object);
        return RB_ERR_FULL;
    }
    job->damage = err == RB_ERR_STALE ? job->damage : err;
    return err == RB_ERR_STALE ? end_object(job, object) : RB_ERR_FULL;
}

static enum rb_err copy_messages(struct inplace_job *job, struct job_object *object)
{
    struct rb_js_stream *const stream = job->stream;
    if (job->runs.seq == 0 || job->runs.seq > object->entry.last_seq) {
        return end_object(job, object);
    }
    enum rb_err err = job->rest.len > 0 ? RB_OK : next_content(job, object);
    const size_t end_len = job->rest.len - rb_min(job->rest.len, FILL_SLICE_BYTES);
    for (uint32_t i = 0;
         err == RB_OK && job->rest.len > end_len && i < job->js->core->chores.slice_steps &&
         stream->phase == RB_JS_STREAM_OPENING && !stream->life->saving.wanted;
         i++) {
        if (take_line(job)) {
            err = store_line(job, object);
            rb_js_checkpoint(stream, false); /* until one has it, the index stays in memory */
        } else {
            job->rest.len = 0;
        }
    }
    return err == RB_OK ? RB_ERR_FULL : err;
}

enum rb_err rb_js_inplace_fill(struct inplace_job *job)
{
    struct rb_js_manifest_item item;
    while (job->count < INPLACE_OBJECTS_AHEAD && rb_js_manifest_item_get(&job->items, &item)) {
        struct job_object *const object =
            &job->objects[(job->first + job->count++) % INPLACE_OBJECTS_AHEAD];
        object->entry = item.object;
        rb_js_cursor_open_entry(&job->js->inplace->access, &object->cursor, &object->entry);
    }
    if (job->count == 0) {
        return lose_through(job, nullptr, UINT64_MAX);
    }
    if (rb_msgstore_home_behind(job->js->store_home) > FILL_BEHIND_BYTES) {
        return RB_ERR_TIMEOUT;
    }
    struct job_object *const object = &job->objects[job->first];
    return job->part == JOB_AT_ENTRY ? list_object(job, object) : copy_messages(job, object);
}
