/* batch.c - atomic batches: messages are staged here until the last one arrives, then proposed as
 * one command, or as its parts. Staged messages exist only on the proposer and are invisible; a restart loses them,
 * as if the publisher had been too slow. */
#include <string.h>

#include "base/number.h"
#include "js/doc/msg_headers.h"
#include "js/leader/leader_inside.h"
#include "js/state/publish.h"
#include "proto/header.h"

#define ID_MAX 64u
#define PER_STREAM 50u
#define TOTAL 1000u
#define TIMEOUT_NS UINT64_C(10000000000)
#define PART_BYTES (512u << 10)
#define BYTES_MAX ((32u << 20) - 4096)

struct rb_js_batch {
    struct rb_list link; /* in stream->leader->batches, longest silent first */
    struct rb_js_stream *stream;
    struct rb_out commands; /* each with its length before it, 4 bytes */
    /* Of a long batch, what came before `commands`. Made early, so that the commit copies little. */
    struct rb_list parts;
    uint64_t part_count, parts_bytes;
    uint64_t touched_ns;
    uint64_t bytes; /* that its messages take in the stream */
    size_t last;    /* where the last command begins */
    uint32_t count, id_len;
    uint8_t id[ID_MAX];
};

/* Reply subject and id for the answer after the batch was applied. */
struct commit {
    struct rb_js_waiter waiter;
    struct rb_js_stream *stream;
    uint32_t count, id_len, reply_len, bytes;
    uint8_t text[]; /* id, reply */
};

static struct rb_js_batch *find_batch(struct rb_js_stream *stream, struct rb_slice id)
{
    RB_LIST_EACH (struct rb_js_batch, batch, &stream->leader->batches, link) {
        if (rb_slice_equal(rb_slice_of(batch->id, batch->id_len), id)) {
            return batch;
        }
    }
    return NULL;
}

static void drop_batch(struct rb_js_batch *batch)
{
    struct rb_js_stream *stream = batch->stream;
    struct rb_js *js = stream->account->js;
    rb_assert(stream->leader != nullptr && stream->leader->batch_count > 0);
    rb_list_remove(&batch->link);
    stream->leader->batch_count--;
    atomic_fetch_sub_explicit(&js->shared->batches, 1, memory_order_relaxed);
    rb_out_deinit(&batch->commands);
    rb_js_group_discard(&stream->group, &batch->parts);
    rb_free(batch->stream->budget, batch, sizeof(*batch));
}

void rb_js_batches_drop(struct rb_js_stream *stream)
{
    while (!rb_list_empty(&stream->leader->batches)) {
        drop_batch(RB_CONTAINER(stream->leader->batches.next, struct rb_js_batch, link));
    }
}

static void advise(struct rb_js_stream *stream, struct rb_slice id, const char *reason)
{
    struct rb_out members, subject;
    struct rb_js *js = stream->account->js;
    rb_out_init(&members, js->budget);
    rb_out_init(&subject, js->budget);
    rb_json_set_string(&members, "stream", stream->name);
    rb_json_set_string(&members, "batch", id);
    rb_json_set_text(&members, "reason", reason);
    rb_out_printf(&subject, "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.%.*s",
                  RB_S_ARG(stream->name));
    struct rb_slice type = RB_S("io.nats.jetstream.advisory.v1.stream_batch_abandoned");
    if (!members.failed && !subject.failed) {
        rb_js_advise(stream->account, rb_out_slice(&subject), type, rb_out_slice(&members));
        rb_json_set_string(&members, "account", stream->account->ledger->name);
        if (!members.failed) {
            rb_js_advise_system(js, rb_out_slice(&subject), type, rb_out_slice(&members));
        }
    }
    rb_out_deinit(&members);
    rb_out_deinit(&subject);
}

static void abandon(struct rb_js_batch *batch, const char *reason)
{
    advise(batch->stream, rb_slice_of(batch->id, batch->id_len), reason);
    drop_batch(batch);
}

uint64_t rb_js_batches_due(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    uint64_t timeout_ns = rb_or_default(js->settings->batch_timeout_ns, TIMEOUT_NS);
    while (!rb_list_empty(&stream->leader->batches)) {
        struct rb_js_batch *batch =
            RB_CONTAINER(stream->leader->batches.next, struct rb_js_batch, link);
        if (batch->touched_ns + timeout_ns > js->now_ns) {
            return batch->touched_ns + timeout_ns;
        }
        abandon(batch, "timeout");
    }
    return UINT64_MAX;
}

static struct rb_js_batch *make_batch(struct rb_js_stream *stream, struct rb_slice id)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_batch *batch = rb_alloc(stream->budget, sizeof(*batch));
    if (batch == NULL) {
        return NULL;
    }
    batch->stream = stream;
    batch->id_len = (uint32_t)id.len;
    memcpy(batch->id, id.ptr, id.len);
    rb_out_init(&batch->commands, stream->budget);
    rb_list_init(&batch->parts);
    rb_list_append(&stream->leader->batches, &batch->link);
    stream->leader->batch_count++;
    atomic_fetch_add_explicit(&js->shared->batches, 1, memory_order_relaxed);
    return batch;
}

/* False: memory refused, or too many bytes for one command. */
static bool stage(struct rb_js_batch *batch, const struct rb_command_publish *command)
{
    struct rb_js_pools *pools = &batch->stream->account->js->pools;
    size_t bytes = rb_command_bytes(RB_COMMAND_OF(command));
    if (batch->parts_bytes + batch->commands.len + bytes + 4 > BYTES_MAX) {
        return false;
    }
    uint8_t *copy = rb_js_pools_take(pools, bytes + 4);
    if (copy == NULL) {
        return false;
    }
    struct rb_writer writer = rb_writer_over(copy, 4);
    rb_write_u32(&writer, (uint32_t)bytes);
    rb_command_encode(RB_COMMAND_OF(command), copy + 4);
    batch->last = batch->commands.len;
    rb_out_put(&batch->commands, rb_slice_of(copy, bytes + 4));
    rb_js_pools_give(pools, copy, bytes + 4);
    return !batch->commands.failed;
}

/* The longest text of a command that the log takes. */
static size_t text_max(const struct rb_js_batch *batch)
{
    struct rb_wal_stats stats;
    rb_wal_stats(batch->stream->account->js->log, &stats);
    return stats.body_max - RB_COMMAND_HEAD_BYTES;
}

static bool needs_parts(const struct rb_js_batch *batch)
{
    return batch->part_count > 0 ||
           (!batch->stream->in_memory && batch->commands.len > text_max(batch));
}

/* Moves bytes before `end` from `commands` into parts: all if the batch `ends`, else as many as fill
 * parts. False: memory refused. */
static bool make_parts(struct rb_js_batch *batch, size_t end, bool ends)
{
    struct rb_out *commands = &batch->commands;
    size_t each = text_max(batch), at = 0;
    each = each < PART_BYTES ? each : PART_BYTES;
    while (ends ? at < end : at + each <= end) {
        size_t len = end - at < each ? end - at : each;
        const struct rb_command part = {
            .type = RB_COMMAND_BATCH_PART,
            .batch_part = { .time_ns = batch->stream->account->js->wall_ns,
                            .parts_before = batch->part_count++,
                            .last = ends && at + len == end,
                            .bytes = rb_slice_of(commands->bytes + at, len) },
        };
        if (rb_js_group_prepare(&batch->stream->group, &part, &batch->parts) != RB_OK) {
            return false;
        }
        at += len;
    }
    if (at > 0 && !ends) {
        memmove(commands->bytes, commands->bytes + at, commands->len - at);
        commands->len -= at;
        batch->last -= at;
        batch->parts_bytes += at;
    }
    return true;
}

/* Turns the last staged message into the one that commits. */
static bool mark_last(struct rb_js_batch *batch)
{
    struct rb_js_pools *pools = &batch->stream->account->js->pools;
    struct rb_command last;
    struct rb_slice body =
        rb_slice_of(batch->commands.bytes + batch->last + 4, batch->commands.len - batch->last - 4);
    if (rb_command_decode(RB_COMMAND_PUBLISH, body, &last) != RB_OK) {
        return false;
    }
    struct rb_command_publish command = last.publish;
    size_t cap = body.len + 64;
    uint8_t *copy = rb_js_pools_take(pools, cap);
    if (copy == NULL) {
        return false;
    }
    size_t len = rb_header_set(copy, command.payload.len + 64, rb_publish_headers(&command),
                               RB_S("Nats-Batch-Commit"), RB_S("1"));
    bool marked = len > 0;
    if (marked) {
        size_t rest = command.payload.len - command.header_len;
        memcpy(copy + len, command.payload.ptr + command.header_len, rest);
        uint8_t subject[RB_MSGSTORE_SUBJECT_MAX];
        memcpy(subject, command.subject.ptr, command.subject.len);
        command.subject = rb_slice_of(subject, command.subject.len);
        command.payload = rb_slice_of(copy, len + rest);
        command.header_len = (uint32_t)len;
        batch->commands.len = batch->last;
        marked = stage(batch, &command);
    }
    rb_js_pools_give(pools, copy, cap);
    return marked;
}

static void committed(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct commit *commit = RB_CONTAINER(waiter, struct commit, waiter);
    struct rb_slice reply = rb_slice_of(commit->text + commit->id_len, commit->reply_len);
    if (err != RB_OK) {
        rb_js_stream_refuse(commit->stream, reply, err);
    } else {
        rb_js_stream_answer(commit->stream, reply, outcome,
                            rb_slice_of(commit->text, commit->id_len), commit->count);
    }
    rb_js_pools_give(&commit->stream->account->js->pools, commit, commit->bytes);
}

/* Parts before an error have no effect. */
static enum rb_err propose_text(struct rb_js_batch *batch, struct rb_js_waiter *waiter)
{
    struct rb_js_stream *stream = batch->stream;
    if (!needs_parts(batch)) {
        const struct rb_command command = {
            .type = RB_COMMAND_BATCH,
            .batch = { stream->account->js->wall_ns, rb_out_slice(&batch->commands) },
        };
        return rb_js_stream_propose(stream, &command, waiter);
    }
    return make_parts(batch, batch->commands.len, true)
               ? rb_js_group_propose_prepared(&stream->group, &batch->parts, waiter)
               : RB_ERR_MEMORY;
}

static enum rb_err propose_batch(struct rb_js_batch *batch, struct rb_slice reply)
{
    struct rb_js_stream *stream = batch->stream;
    struct rb_js_pools *pools = &stream->account->js->pools;
    uint32_t bytes = (uint32_t)(sizeof(struct commit) + batch->id_len + reply.len);
    struct commit *commit = rb_js_pools_take(pools, bytes);
    if (commit == NULL) {
        return RB_ERR_MEMORY;
    }
    *commit = (struct commit){ .waiter = { committed },
                               .stream = stream,
                               .count = batch->count,
                               .id_len = batch->id_len,
                               .reply_len = (uint32_t)reply.len,
                               .bytes = bytes };
    memcpy(commit->text, batch->id, batch->id_len);
    if (reply.len > 0) {
        memcpy(commit->text + batch->id_len, reply.ptr, reply.len);
    }
    enum rb_err err = propose_text(batch, &commit->waiter);
    if (err != RB_OK) {
        rb_js_pools_give(pools, commit, bytes);
    }
    return err;
}

static void commit(struct rb_js_batch *batch, struct rb_slice reply, bool marker)
{
    struct rb_js_stream *stream = batch->stream;
    uint8_t flags = rb_js_stream_space_flags(stream, batch->bytes, batch->bytes);
    if (flags != 0) {
        drop_batch(batch);
        rb_js_stream_reject(stream, reply,
                            (flags & RB_PUBLISH_NO_SPACE) != 0 ? RB_JS_E_RESOURCES
                                                               : RB_JS_E_ACCOUNT_RESOURCES,
                            NULL);
        return;
    }
    enum rb_err err = marker && !mark_last(batch) ? RB_ERR_MEMORY : propose_batch(batch, reply);
    drop_batch(batch);
    if (err != RB_OK) {
        rb_js_stream_refuse(stream, reply, err);
    }
}

enum commit_kind { COMMIT_NO, COMMIT_STORED, COMMIT_MARKER, COMMIT_INVALID };

static enum commit_kind commit_of(const struct rb_js_headers *headers)
{
    if (!rb_js_headers_has(headers, RB_JS_H_BATCH_COMMIT)) {
        return COMMIT_NO;
    }
    struct rb_slice value = headers->value[RB_JS_H_BATCH_COMMIT];
    if (rb_slice_equal(value, RB_S("1"))) {
        return COMMIT_STORED;
    }
    return rb_slice_equal(value, RB_S("eob")) ? COMMIT_MARKER : COMMIT_INVALID;
}

static bool level_unmet(const struct rb_js_headers *headers)
{
    return rb_js_headers_has(headers, RB_JS_H_API_LEVEL) &&
           rb_js_header_number(headers->value[RB_JS_H_API_LEVEL]) > RB_JS_API_LEVEL;
}

static void refuse_size(struct rb_js_stream *stream, struct rb_slice reply, uint32_t most)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    rb_js_error_format(&outcome.error, RB_JS_E_ATOMIC_TOO_LARGE, "%u", most);
    rb_js_stream_answer(stream, reply, &outcome, rb_slice_of(NULL, 0), 0);
}

/* Finds the message's batch, or begins one with the first message. `marker`: the message only ends
 * a batch, and does not count. NULL: answered. */
static struct rb_js_batch *batch_for(struct rb_js_stream *stream, struct rb_slice id,
                                     struct rb_slice reply, uint64_t sequence, bool marker)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_batch *batch = find_batch(stream, id);
    if (batch != NULL) {
        return batch;
    }
    if (sequence != 1) {
        uint32_t most = (uint32_t)rb_or_default(js->settings->batch_msgs, RB_JS_BATCH_MSGS_MAX);
        if (sequence - marker > most) {
            refuse_size(stream, reply, most);
        } else {
            rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_INCOMPLETE, NULL);
        }
        return NULL;
    }
    uint64_t total = atomic_load_explicit(&js->shared->batches, memory_order_relaxed);
    if (stream->leader->batch_count >=
            rb_or_default(js->settings->batch_inflight_per_stream, PER_STREAM) ||
        total >= rb_or_default(js->settings->batch_inflight_total, TOTAL)) {
        rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_TOO_MANY, NULL);
        return NULL;
    }
    batch = make_batch(stream, id);
    if (batch == NULL) {
        rb_js_stream_refuse(stream, reply, RB_ERR_MEMORY);
    }
    return batch;
}

/* False: the message ended the batch, and its publisher was told why. */
static bool goes_on(struct rb_js_batch *batch, struct rb_slice reply, uint64_t sequence,
                    enum commit_kind kind, const struct rb_js_headers *headers)
{
    struct rb_js_stream *stream = batch->stream;
    uint32_t most =
        (uint32_t)rb_or_default(stream->account->js->settings->batch_msgs, RB_JS_BATCH_MSGS_MAX);
    if (kind == COMMIT_INVALID) {
        drop_batch(batch);
        rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_COMMIT, NULL);
    } else if (level_unmet(headers)) {
        abandon(batch, "unsupported");
        rb_js_stream_reject(stream, reply, RB_JS_E_API_LEVEL, NULL);
    } else if (sequence != batch->count + 1u || (sequence == 1 && kind == COMMIT_MARKER)) {
        abandon(batch, "incomplete");
        rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_INCOMPLETE, NULL);
    } else if (batch->count >= most && kind != COMMIT_MARKER) {
        abandon(batch, "large");
        refuse_size(stream, reply, most);
    } else {
        return true;
    }
    return false;
}

/* Removes the required API level, which was checked and is not stored. */
static bool stage_message(struct rb_js_batch *batch, struct rb_command_publish *command,
                          const struct rb_js_headers *headers)
{
    struct rb_js_stream *stream = batch->stream;
    size_t bytes = command->payload.len;
    rb_js_stream_stamp(stream, command);
    if (!rb_js_headers_has(headers, RB_JS_H_API_LEVEL)) {
        return stage(batch, command);
    }
    uint8_t *copy = rb_js_without_level(stream, command);
    bool staged = copy != NULL && stage(batch, command);
    if (copy != NULL) {
        rb_js_pools_give(&stream->account->js->pools, copy, bytes);
    }
    return staged;
}

void rb_js_batch_add(struct rb_js_stream *stream, struct rb_command_publish *command,
                     struct rb_slice reply, const struct rb_js_headers *headers)
{
    struct rb_js *js = stream->account->js;
    struct rb_slice id = headers->value[RB_JS_H_BATCH_ID];
    uint64_t sequence = rb_js_headers_has(headers, RB_JS_H_BATCH_SEQUENCE)
                            ? rb_js_header_number(headers->value[RB_JS_H_BATCH_SEQUENCE])
                            : UINT64_MAX;
    enum commit_kind kind = commit_of(headers);
    rb_assert_slow(stream->leader != nullptr);
    rb_assert_slow(rb_js_headers_has(headers, RB_JS_H_BATCH_ID));
    if (id.len > ID_MAX) {
        rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_ID, NULL);
        return;
    }
    if (sequence == UINT64_MAX) {
        rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_SEQ_MISSING, NULL);
        return;
    }
    struct rb_js_batch *batch = batch_for(stream, id, reply, sequence, kind == COMMIT_MARKER);
    if (batch == NULL || !goes_on(batch, reply, sequence, kind, headers)) {
        return;
    }
    if (kind == COMMIT_MARKER) {
        commit(batch, reply, true);
        return;
    }
    uint64_t bytes = rb_js_message_bytes(stream, command->subject.len, command->payload.len,
                                         command->header_len);
    if (!stage_message(batch, command, headers) ||
        (needs_parts(batch) && !make_parts(batch, batch->last, false))) {
        abandon(batch, "large");
        rb_js_stream_reject(stream, reply, RB_JS_E_ATOMIC_TOO_LARGE,
                            "32 MiB, or more than the memory that is left");
        return;
    }
    batch->count++;
    batch->bytes += bytes;
    if (kind == COMMIT_STORED) {
        commit(batch, reply, false);
        return;
    }
    /* js->now_ns is the time of the last turn, maybe long ago */
    batch->touched_ns = rb_env_now(js->env);
    rb_list_remove(&batch->link);
    rb_list_append(&stream->leader->batches, &batch->link);
    rb_js_stream_arm(stream);
    if (reply.len > 0 && !stream->config->no_ack) {
        rb_js_send_body(stream->account, reply, rb_slice_of(NULL, 0));
    }
}

uint64_t rb_js_batches_bytes(const struct rb_js_stream *stream)
{
    uint64_t bytes = 0;
    RB_LIST_EACH (const struct rb_js_batch, batch, &stream->leader->batches, link) {
        bytes += batch->parts_bytes + batch->commands.len;
    }
    return bytes;
}

void rb_js_batches_give(const struct rb_js_stream *stream, struct rb_out *out)
{
    RB_LIST_EACH (const struct rb_js_batch, batch, &stream->leader->batches, link) {
        if (batch->part_count == 0 && out->len + batch->commands.len <= RB_JS_GIVEN_BYTES) {
            rb_js_put_number(out, RB_JS_GIVEN_BATCH);
            rb_js_put_text(out, rb_slice_of(batch->id, batch->id_len));
            rb_js_put_text(out, rb_out_slice(&batch->commands));
            rb_js_put_number(out, batch->last);
            rb_js_put_number(out, batch->count);
            rb_js_put_number(out, batch->bytes);
        }
    }
}

void rb_js_batch_take(struct rb_js_stream *stream, struct rb_slice id, struct rb_reader *in)
{
    const struct rb_slice commands = rb_js_get_text(in);
    const uint64_t last = rb_read_u64(in), count = rb_read_u64(in), bytes = rb_read_u64(in);
    const bool valid =
        rb_reader_ok(in) && id.len <= ID_MAX && commands.len > 4 && last < commands.len - 4;
    struct rb_js_batch *const batch = valid ? make_batch(stream, id) : NULL;
    if (batch == NULL) {
        return;
    }
    batch->last = last;
    batch->count = (uint32_t)count;
    batch->bytes = bytes;
    batch->touched_ns = stream->account->js->now_ns;
    rb_out_put(&batch->commands, commands);
    if (batch->commands.failed) {
        abandon(batch, "large");
    }
    rb_js_epoch_begin(stream);
    rb_js_stream_arm(stream);
}
