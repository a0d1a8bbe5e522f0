/* upload.c - the leader builds objects of committed messages, and takes objects and manifests into the bucket.
 *
 * 1. A *tail* has the messages behind the last object. Tails are built one at a time, and listed in their order.
 * 2. An attempt without an answer may still arrive after its name was deleted. So that name stays planned (delete.c): the
 *    write is repeated only to learn when the bucket is back, and then the upload begins anew.
 * 3. The stream's state tells whether a command has taken effect. When a tail's has not, all tails begin anew.
 * 4. Tails end before a damaged message, because the disk may give it again, and an eviction would remove that chance.
 * 5. The times of a history's names never go back, whatever the leaders' clocks say, since deletions and the export
 *    compare them.
 */
#include "js/remote/remote_inside.h"

#include <inttypes.h>

#include "js/doc/msg_headers.h"
#include "js/stream/tiers.h"

#define TAILS_MAX 4u
#define HOME_UPLOADS_MAX 8u /* beside as many manifests */
/* Short, since acknowledgements and writes of the log wait for a slice. */
#define SLICE_BYTES (128u << 10)
#define BEHIND_SLICE_BYTES (2u << 20) /* once the tail is longer than BEHIND_OBJECTS */
#define BEHIND_OBJECTS 2u
#define MEMORY_PARTS 8u      /* of the memory that is left, for one object */
#define STEP_MESSAGES 8u     /* that count as a step */
#define STORE_RECORD_MORE 18 /* a record of a store takes about so much more */
#define LIMITED_NS (5 * REMOTE_TICK_NS)

/* ---- the list ---- */

struct remote_upload *rb_js_upload_begin(struct rb_js_uploader *uploader, enum upload_kind kind)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_js *const js = js_of(stream);
    uint32_t *const count = &js->remotes->upload_counts[kind == UPLOAD_MANIFEST];
    struct remote_upload *const upload =
        *count < HOME_UPLOADS_MAX ? rb_alloc(js->budget, sizeof(*upload)) : NULL;
    if (upload == NULL) {
        return NULL;
    }
    const struct rb_js_objects *const objects = objects_of(stream);
    uploader->named_ns = rb_max(js->wall_ns, rb_max(uploader->named_ns, objects->named_ns) + 1);
    *upload = (struct remote_upload){
        .kind = kind,
        .entry = { .name = { .prefix = rb_slice_text(js->settings->bucket->prefix),
                             .history = uploader->history,
                             .time_ns = uploader->named_ns, /* invariant 5 */
                             .term = (uint32_t)stream->group.term,
                             .is_manifest = kind == UPLOAD_MANIFEST },
                   .is_encrypted = js->settings->bucket->has_key },
        .body = uploader->spare,
        .blocks.budget = js->budget,
        .directory.budget = js->budget,
        .bytes_max = UINT64_MAX,
        .erasure_count = objects->history == 0 ? UINT64_MAX : objects->erasure_count,
        .wait = { .owner = stream,
                  .tag = RB_JS_WAIT_REMOTE,
                  .reading = kind == UPLOAD_REWRITE ? RB_READS_BATCH : RB_READS_ON },
        .call.owner = stream,
    };
    rb_out_init(&uploader->spare, js->budget);
    js->env->entropy(js->env->ctx, &upload->entry.name.random, sizeof(upload->entry.name.random));
    rb_list_append(&uploader->uploads, &upload->link);
    (*count)++;
    return upload;
}

/* Tails count against the account's limit from when they are built. */
static void count_coming(struct rb_js_uploader *uploader)
{
    uint64_t bytes = 0;
    RB_LIST_EACH (const struct remote_upload, upload, &uploader->uploads, link) {
        bytes +=
            upload->kind == UPLOAD_TAIL && upload->step != UPLOAD_BUILDS ? upload->body.len : 0;
    }
    rb_js_stream_count_coming(uploader->stream, bytes);
}

void rb_js_upload_end(struct rb_js_uploader *uploader, struct remote_upload *upload)
{
    struct rb_js *const js = js_of(uploader->stream);
    uploader->abandoned_index = rb_max(uploader->abandoned_index, upload->index);
    rb_js_access_cancel(access_of(js), &upload->call);
    rb_msgstore_forget(&upload->wait);
    if (!upload->body.failed && upload->body.cap > uploader->spare.cap) {
        rb_out_deinit(&uploader->spare);
        uploader->spare = upload->body;
        uploader->spare.len = 0;
    } else {
        rb_out_deinit(&upload->body);
    }
    rb_out_deinit(&upload->blocks);
    rb_out_deinit(&upload->directory);
    rb_list_remove(&upload->link);
    js->remotes->upload_counts[upload->kind == UPLOAD_MANIFEST]--;
    rb_free(js->budget, upload, sizeof(*upload));
    count_coming(uploader);
}

struct remote_upload *rb_js_last_upload(const struct rb_js_uploader *uploader,
                                        enum upload_kind kind)
{
    struct remote_upload *last = NULL;
    RB_LIST_EACH (struct remote_upload, upload, &uploader->uploads, link) {
        last = upload->kind == kind ? upload : last;
    }
    return last;
}

uint64_t rb_js_built_seq(const struct rb_js_uploader *uploader)
{
    uint64_t seq = rb_js_uploaded_seq(objects_of(uploader->stream));
    RB_LIST_EACH (const struct remote_upload, upload, &uploader->uploads, link) {
        if (upload->kind == UPLOAD_TAIL && upload->step != UPLOAD_BUILDS) {
            seq = rb_max(seq, upload->entry.last_seq);
        }
    }
    return seq;
}

uint64_t rb_js_tail_bytes(const struct rb_js_uploader *uploader)
{
    const struct rb_msgstore *const store = uploader->stream->store;
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state); /* a queue has removed most of what was appended */
    const int64_t appended = (int64_t)rb_msgremote_appended_bytes(store) - uploader->taken_bytes;
    const int64_t most = (int64_t)(state.bytes + state.messages * STORE_RECORD_MORE);
    const int64_t bytes = appended < most ? appended : most;
    return rb_msgstore_next(store, rb_js_built_seq(uploader) + 1) == 0 ? 0
           : bytes > 0                                                 ? (uint64_t)bytes
                                                                       : 1;
}

uint64_t rb_js_remote_room(const struct rb_js_stream *stream)
{
    const int64_t limit = stream->account->limits.max_remote;
    const int64_t used = stream->account->ledger->object_bytes;
    return limit < 0 ? UINT64_MAX : limit > used ? (uint64_t)(limit - used) : 0;
}

/* Invariant 3. A manifest that waits for these tails ends, too. */
static void give_up(struct rb_js_uploader *uploader, struct remote_upload *upload)
{
    const uint64_t now_ns = js_of(uploader->stream)->now_ns;
    if (upload->kind == UPLOAD_REWRITE) {
        uploader->rewrite_ns = now_ns + LIMITED_NS;
        uploader->scanned_sum = 0;
        rb_js_upload_end(uploader, upload);
        return;
    }
    const bool is_tail = upload->kind == UPLOAD_TAIL;
    if (!is_tail || uploader->manifest.step != MANIFEST_SENDS) {
        rb_js_manifest_end(uploader, false);
    }
    for (struct remote_upload *last = NULL; is_tail && last != upload;) {
        last = rb_js_last_upload(uploader, UPLOAD_TAIL);
        uploader->taken_bytes -=
            last->entry.plain_bytes + (int64_t)last->entry.count * STORE_RECORD_MORE;
        uploader->resume_ns = rb_max(uploader->resume_ns, now_ns + REMOTE_TICK_NS);
        rb_js_upload_end(uploader, last);
    }
}

/* ---- building ---- */

struct rb_js_block_options rb_js_upload_options(const struct rb_js_stream *stream,
                                                const struct remote_upload *upload, bool compresses)
{
    const struct rb_js *const js = js_of(stream);
    return (struct rb_js_block_options){ .name = &upload->entry.name,
                                         .key = rb_js_access_key(access_of(js)),
                                         .compresses = compresses,
                                         .env = js->env };
}

static void end_records(const struct rb_js_stream *stream, struct remote_upload *upload)
{
    if (upload->block_seq != 0) {
        const struct rb_js_block_options options = rb_js_upload_options(
            stream, upload, stream->config->compression == RB_JS_COMPRESSION_S2);
        rb_js_block_end(&upload->body, upload->block_offset, &options);
        rb_js_block_entry_put(&upload->blocks, upload->block_seq, (uint32_t)upload->body.len);
        upload->block_seq = 0;
    }
}

static void end_lines(const struct rb_js_stream *stream, struct remote_upload *upload)
{
    struct rb_js_block_options options = rb_js_upload_options(stream, upload, true);
    options.offset = RB_JS_DIRECTORY_OFFSET;
    if (upload->line.message.seq != 0) {
        rb_js_block_end(&upload->directory, upload->directory_offset, &options);
        upload->line = (struct rb_js_directory_line){};
    }
}

static void add_line(const struct rb_js_stream *stream, struct remote_upload *upload,
                     const struct rb_message *message)
{
    struct rb_js_directory_line line = { *message, (uint32_t)message->payload.len,
                                         message->header_len > 0 };
    struct rb_out headers = { .budget = upload->directory.budget };
    if (upload->directory.len - upload->directory_offset >= RB_JS_BLOCK_BYTES / 4) {
        end_lines(stream, upload);
    }
    if (upload->line.message.seq == 0) {
        upload->directory_offset = rb_js_block_begin(&upload->directory);
    }
    if (line.has_headers) {
        rb_js_headers_write_known(&headers, rb_slice_of(message->payload.ptr, message->header_len));
    }
    line.message.payload = rb_out_slice(&headers);
    rb_js_directory_put(&upload->directory, &upload->line, &line);
    upload->directory.failed |= headers.failed;
    rb_out_deinit(&headers);
}

/* The entry's block is plain, so that a reader knows its length from the entry. */
static void end_object(const struct rb_js_stream *stream, struct remote_upload *upload)
{
    const struct rb_js_block_options options = rb_js_upload_options(stream, upload, false);
    end_records(stream, upload);
    end_lines(stream, upload);
    upload->entry.bytes = (uint32_t)upload->body.len;
    upload->entry.directory_bytes = (uint32_t)upload->directory.len;
    upload->entry.blocks = rb_out_slice(&upload->blocks);
    upload->block_offset = rb_js_block_begin(&upload->body);
    rb_js_object_entry_put(&upload->body, &upload->entry);
    rb_js_block_end(&upload->body, upload->block_offset, &options);
    rb_out_put(&upload->body, rb_out_slice(&upload->directory));
    upload->body.failed |= upload->blocks.failed || upload->directory.failed;
    rb_out_deinit(&upload->directory);
}

/* `message` has only its sequence if it is damaged. It counts, and reads as damaged from the object, too. */
static void add_message(const struct rb_js_stream *stream, struct remote_upload *upload,
                        const struct rb_message *message)
{
    struct rb_js_object_entry *const entry = &upload->entry;
    const size_t bytes = rb_js_record_bytes(message);
    if (upload->body.len - upload->block_offset + bytes >
        rb_min(RB_JS_BLOCK_BYTES, object_bytes_of(js_of(stream)) / 4)) {
        end_records(stream, upload);
    }
    if (upload->block_seq == 0) {
        upload->block_offset = rb_js_block_begin(&upload->body);
        upload->block_seq = message->seq;
    }
    if (message->subject.len > 0) {
        rb_js_record_put(&upload->body, message);
        add_line(stream, upload, message);
    }
    entry->first_seq = entry->count++ == 0 ? message->seq : entry->first_seq;
    entry->last_seq = message->seq;
    entry->plain_bytes += (uint32_t)bytes;
    upload->seq = message->seq + 1;
}

/* RB_ERR_MISSING: that was all. */
static enum rb_err read_message(struct rb_js_uploader *uploader, struct remote_upload *upload,
                                struct rb_message *ret_message)
{
    struct rb_msgstore *const store = uploader->stream->store;
    struct rb_msgpin **const pin = &uploader->manifest.tail;
    const bool is_pinned = upload->kind == UPLOAD_TAIL && *pin != NULL;
    const uint64_t seq = is_pinned || upload->seq == 0 ? 0 : rb_msgstore_next(store, upload->seq);
    enum rb_err err = is_pinned ? rb_msgpin_next(*pin, &upload->wait, ret_message)
                      : seq == 0 || seq > upload->last_seq
                          ? RB_ERR_MISSING
                          : rb_msgstore_get(store, seq, &upload->wait, ret_message);
    if (is_pinned && err == RB_ERR_MISSING) {
        uploader->manifest.is_outrun |= rb_msgpin_broken(*pin);
        rb_msgpin_destroy(*pin);
        *pin = NULL;
    }
    if (rb_msgstore_lost(store)) {
        return RB_ERR_IO;
    }
    if (err == RB_ERR_CORRUPT) {
        *ret_message = (struct rb_message){ .seq = is_pinned ? ret_message->seq : seq };
    }
    /* Any other rewrite keeps the old object: it may have the message whole, or somebody may put a good copy in its place. */
    return err == RB_ERR_CORRUPT && upload->is_urgent && rb_msgremote_has(store, seq) ? RB_OK : err;
}

/* Invariant 4. */
static void stop_at_damage(struct rb_js_uploader *uploader, uint64_t seq)
{
    rb_js_trouble_set(
        uploader->stream, RB_JS_TROUBLE_DAMAGE,
        "its messages from %" PRIu64 " on stay on the disk, since that one is damaged", seq);
    uploader->damaged_seq = seq;
    uploader->resume_ns = js_of(uploader->stream)->now_ns + LIMITED_NS;
    if (uploader->manifest.tail != NULL) {
        rb_js_manifest_end(uploader, false);
    }
}

static void review_damage(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    const uint64_t seq = uploader->damaged_seq;
    if (seq != 0 && (!rb_js_uploads(&stream->local) || rb_js_built_seq(uploader) >= seq ||
                     rb_msgstore_next(stream->store, seq) != seq)) {
        uploader->damaged_seq = 0;
        rb_js_trouble_clear(stream, RB_JS_TROUBLE_DAMAGE);
    }
}

void rb_js_limit_report(struct rb_js_stream *stream)
{
    rb_js_trouble_set(stream, RB_JS_TROUBLE_LIMIT,
                      "its messages stay on the disk: the account's max_remote of %lld bytes is "
                      "used up",
                      (long long)stream->account->limits.max_remote);
}

static void end_building(struct rb_js_uploader *uploader, struct remote_upload *upload)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_js_object_entry *const entry = &upload->entry;
    const bool is_tail = upload->kind == UPLOAD_TAIL;
    if (entry->count == 0) {
        rb_js_upload_end(uploader, upload);
        return;
    }
    end_object(stream, upload);
    const bool fits = !is_tail || upload->body.len <= rb_js_remote_room(stream);
    if (!fits) {
        rb_js_limit_report(stream);
        uploader->resume_ns = js_of(stream)->now_ns + LIMITED_NS;
    }
    if (!fits || upload->body.failed) {
        give_up(uploader, upload);
        return;
    }
    upload->step = UPLOAD_BUILT;
    if (is_tail) {
        upload->first_seq = entry->first_seq;
        upload->last_seq = entry->last_seq;
        rb_js_trouble_clear(stream, RB_JS_TROUBLE_LIMIT);
        count_coming(uploader);
        if (rb_js_tail_bytes(uploader) == 0) {
            uploader->taken_bytes = (int64_t)rb_msgremote_appended_bytes(stream->store);
        }
    }
}

/* True: again in the next turn. The upload may have ended. */
static bool build(struct rb_js_uploader *uploader, struct remote_upload *upload)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_js_object_entry *const entry = &upload->entry;
    const bool is_behind =
        rb_js_tail_bytes(uploader) > BEHIND_OBJECTS * object_bytes_of(js_of(stream));
    const uint64_t end_bytes =
        (uint64_t)entry->plain_bytes + (is_behind ? BEHIND_SLICE_BYTES : SLICE_BYTES);
    uint32_t steps = js_of(stream)->core->chores.turn_steps / 2 + 1;
    for (; steps > 0 && entry->plain_bytes < end_bytes; steps -= steps > 0) {
        struct rb_message message;
        const enum rb_err err = read_message(uploader, upload, &message);
        rb_msgstore_charge(stream->store, &steps);
        rb_steps_take(steps % STEP_MESSAGES == 0);
        if (err == RB_ERR_BUSY) {
            return false;
        }
        if (err == RB_ERR_CORRUPT && upload->kind == UPLOAD_TAIL) {
            stop_at_damage(uploader, message.seq);
        } else if (err != RB_OK && err != RB_ERR_MISSING) {
            give_up(uploader, upload);
            return false;
        }
        const size_t bytes = err == RB_OK ? rb_js_record_bytes(&message) : 0;
        if (err == RB_OK) {
            add_message(stream, upload, &message);
            uploader->taken_bytes +=
                upload->kind == UPLOAD_TAIL ? (int64_t)bytes + STORE_RECORD_MORE : 0;
        }
        if (err != RB_OK || upload->body.failed ||
            entry->plain_bytes + upload->directory.len + bytes > upload->bytes_max) {
            end_building(uploader, upload);
            return true;
        }
    }
    return true;
}

static void begin_tail(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_js *const js = js_of(stream);
    uint32_t count = 0;
    RB_LIST_EACH (const struct remote_upload, upload, &uploader->uploads, link) {
        count += upload->kind != UPLOAD_TAIL ? 0 : upload->step == UPLOAD_BUILDS ? TAILS_MAX : 1;
    }
    if (count >= TAILS_MAX || js->now_ns < uploader->resume_ns ||
        uploader->manifest.step == MANIFEST_GATHERS || (count > 0 && uploader->is_failing)) {
        return;
    }
    /* A manifest begins only while no tail is being built. Without a local limit, messages wait for one if they can, since
     * a queue may have removed them by then. */
    const bool is_wanted =
        uploader->manifest.tail != NULL || uploader->damaged_seq != 0 ||
        (rb_js_uploads(&stream->local) && !rb_js_manifest_can_begin(uploader) &&
         (rb_js_offloads(&stream->local)
              ? rb_js_tail_bytes(uploader) >= (uploader->hurries ? 1 : object_bytes_of(js))
              : rb_js_has_long_tail(uploader)));
    if (!is_wanted) {
        return;
    }
    const uint64_t room = rb_js_remote_room(stream);
    if (room == 0) {
        rb_js_limit_report(stream);
        if (uploader->manifest.tail != NULL) {
            rb_js_manifest_end(uploader, false);
        }
        return;
    }
    const uint64_t seq = rb_js_built_seq(uploader) + 1;
    struct remote_upload *const upload = rb_js_upload_begin(uploader, UPLOAD_TAIL);
    if (upload != NULL) {
        const uint64_t memory = js->budget == NULL || js->budget->limit_bytes == 0
                                    ? UINT64_MAX
                                    : rb_budget_left(js->budget) + upload->body.cap;
        if (uploader->manifest.tail != NULL) {
            upload->entry.name.time_ns = uploader->manifest.upload->entry.name.time_ns;
        }
        upload->seq = seq;
        upload->last_seq = UINT64_MAX;
        upload->bytes_max =
            rb_min(rb_min(object_bytes_of(js), memory / MEMORY_PARTS), room - room / 16);
        uploader->hurries = false;
    }
}

/* ---- sending ---- */

/* A plan has only the name and the size. */
static bool propose_upload(struct rb_js_uploader *uploader, struct remote_upload *upload,
                           enum rb_objects_verb verb)
{
    struct rb_out out = { .budget = js_of(uploader->stream)->budget };
    const struct rb_js_object_entry name = { .name = upload->entry.name,
                                             .bytes = (uint32_t)upload->body.len };
    rb_js_object_entry_put(&out, verb == RB_OBJECTS_ADD ? &upload->entry : &name);
    const bool proposed =
        !out.failed && rb_js_objects_propose(uploader, (struct rb_command_objects){
                                                           .verb = verb,
                                                           .first_seq = upload->first_seq,
                                                           .last_seq = upload->last_seq,
                                                           .erasure_count = upload->erasure_count,
                                                           .entries = rb_out_slice(&out) });
    upload->index = uploader->index;
    rb_out_deinit(&out);
    return proposed;
}

static void send_upload(struct rb_js *js, struct remote_upload *upload)
{
    char path[RB_BUCKET_NAME_MAX];
    upload->call.request =
        (struct rb_bucket_request){ .verb = RB_BUCKET_PUT,
                                    .bytes = upload->body.bytes,
                                    .len = (uint32_t)upload->body.len,
                                    .is_lasting = upload->kind != UPLOAD_MANIFEST };
    rb_js_access_call(access_of(js), &upload->call, rb_js_object_path(&upload->entry.name, path));
    upload->step = UPLOAD_SENDS;
}

static void take_answer(struct rb_js_uploader *uploader, struct remote_upload *upload)
{
    const uint64_t now_ns = js_of(uploader->stream)->now_ns;
    if (upload->call.request.err == RB_ERR_FULL) { /* other uploads have the line */
        upload->step = UPLOAD_BUILT;
        return;
    }
    uploader->is_failing = upload->call.request.err != RB_OK;
    upload->step = uploader->is_failing ? UPLOAD_BUILT : UPLOAD_SENT;
    upload->has_failed |= upload->call.request.may_recur;
    upload->retry_ns = now_ns + REMOTE_TICK_NS;
    if (!uploader->is_failing) {
        uploader->sent_ns = now_ns;
        rb_js_verify_note(uploader->stream, &upload->entry.name);
    }
}

/* Invariant 1. */
static bool may_commit(const struct rb_js_uploader *uploader, const struct remote_upload *upload)
{
    RB_LIST_EACH (const struct remote_upload, other, &uploader->uploads, link) {
        if (other == upload) {
            break;
        }
        if (upload->kind == UPLOAD_TAIL && other->kind == UPLOAD_TAIL &&
            other->step != UPLOAD_COMMITS) {
            return false;
        }
    }
    return true;
}

/* False: the upload has ended, and maybe others. */
static bool advance(struct rb_js_uploader *uploader, struct remote_upload *upload)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_js *const js = js_of(stream);
    const struct rb_js_object *const planned =
        rb_js_objects_named(&objects_of(stream)->planned, &upload->entry.name);
    if (upload->step == UPLOAD_SENDS && !upload->call.in_flight) {
        take_answer(uploader, upload);
    }
    if (upload->step == UPLOAD_PLANS && is_settled(stream, upload->index)) {
        upload->step = UPLOAD_BUILT;
        upload->retry_ns =
            planned != NULL && planned->index == upload->index ? 0 : js->now_ns + REMOTE_TICK_NS;
        upload->planned_ns = upload->retry_ns == 0 ? upload->planned_ns : 0;
    }
    if (upload->step == UPLOAD_BUILT && js->now_ns >= upload->retry_ns) {
        if (upload->planned_ns != 0 && js->now_ns < upload->planned_ns + REMOTE_PLAN_NS) {
            send_upload(js, upload);
        } else if (propose_upload(uploader, upload, RB_OBJECTS_PLAN)) {
            upload->planned_ns = js->now_ns;
            upload->step = UPLOAD_PLANS;
        }
    }
    /* Invariant 2; and a backup may read removed messages of the objects that a rewrite replaces. */
    if (upload->step == UPLOAD_SENT &&
        (upload->has_failed || (upload->kind == UPLOAD_REWRITE && rb_msgpin_any(stream->store)))) {
        give_up(uploader, upload);
        return false;
    }
    if (upload->step == UPLOAD_SENT && may_commit(uploader, upload) &&
        propose_upload(uploader, upload,
                       upload->kind == UPLOAD_MANIFEST ? RB_OBJECTS_MANIFEST : RB_OBJECTS_ADD)) {
        upload->step = UPLOAD_COMMITS;
    }
    if (upload->step != UPLOAD_COMMITS || !is_settled(stream, upload->index)) {
        return true;
    }
    if (planned != NULL) {
        give_up(uploader, upload);
    } else if (upload->kind == UPLOAD_MANIFEST) {
        rb_js_manifest_end(uploader, true);
    } else {
        stream->remote->is_changed |= upload->entry.last_seq > uploader->manifest.last_seq;
        rb_js_upload_end(uploader, upload);
    }
    return false;
}

static bool advance_all(struct rb_js_uploader *uploader)
{
    RB_LIST_EACH (struct remote_upload, upload, &uploader->uploads, link) {
        if (upload->step != UPLOAD_BUILDS && !advance(uploader, upload)) {
            return false;
        }
    }
    return true;
}

bool rb_js_uploads_step(struct rb_js_uploader *uploader)
{
    bool again = false;
    while (!advance_all(uploader)) {
        again = true;
    }
    review_damage(uploader);
    begin_tail(uploader);
    for (enum upload_kind kind = UPLOAD_TAIL; kind <= UPLOAD_REWRITE; kind++) {
        struct remote_upload *const upload = rb_js_last_upload(uploader, kind);
        if (upload != NULL && upload->step == UPLOAD_BUILDS && !upload->wait.waiting) {
            again |= build(uploader, upload);
        }
    }
    return again;
}
