/* batch_apply.c - applies a batch: checks every message against the stream and the messages before
 * it in the batch, then stores all or none. The order of checks differs from that for single
 * messages. A long batch comes in parts, and is stored in slices. */
#include "js/doc/msg_headers.h"
#include "js/state/publish.h"
#include "js/state/state_inside.h"

#include <string.h>

#define ARENA_BYTES 4096
#define SLICE_BYTES (2u << 20)

/* The new total of a counter. */
struct total {
    struct total *next;
    struct rb_slice subject;
    struct rb_js_counter_value value;
};

/* Effects of the batch's earlier messages. */
struct batch_view {
    struct rb_js_staged staged;
    struct rb_arena *arena;   /* of totals; made when needed */
    struct total *totals;     /* the newest first */
    uint64_t *subjects, *ids; /* hashes; room for all messages of the batch */
    uint32_t count, id_count;
    bool alone; /* a message of a fast batch: no other depends on it */
};

static bool next_command(struct rb_reader *reader, struct rb_command_publish *ret_command)
{
    uint32_t bytes = rb_read_u32(reader);
    struct rb_slice body = rb_read_slice(reader, bytes);
    struct rb_command decoded;
    if (!rb_reader_ok(reader) || rb_command_decode(RB_COMMAND_PUBLISH, body, &decoded) != RB_OK) {
        return false;
    }
    *ret_command = decoded.publish;
    return true;
}

static uint64_t count_of(const uint64_t *hashes, uint32_t count, uint64_t hash)
{
    uint64_t found = 0;
    for (uint32_t i = 0; i < count; i++) {
        found += hashes[i] == hash;
    }
    return found;
}

static bool check_ids(struct rb_js_stream *stream, struct batch_view *view,
                      const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    if (!rb_js_headers_has(headers, RB_JS_H_MSG_ID) || stream->config->duplicate_window == 0) {
        return true;
    }
    struct rb_slice id = headers->value[RB_JS_H_MSG_ID];
    uint64_t hash = rb_slice_hash(id);
    uint64_t first = rb_js_dedup_find(&stream->state->dedup, id);
    if (first != 0 && view->alone) {
        outcome->seq = first;
        outcome->duplicate = true;
        return false;
    }
    if (first != 0 || count_of(view->ids, view->id_count, hash) > 0) {
        return rb_js_refuse(outcome, RB_JS_E_ATOMIC_DUPLICATE, NULL);
    }
    view->ids[view->id_count++] = hash;
    return true;
}

static bool check_sequences(struct rb_js_stream *stream, const struct batch_view *view,
                            const struct rb_command_publish *command,
                            const struct rb_js_headers *headers, uint64_t last_seq,
                            struct rb_js_outcome *outcome)
{
    if (rb_js_headers_has(headers, RB_JS_H_EXPECTED_LAST_SEQ)) {
        uint64_t last = last_seq + view->count; /* together with earlier messages of the batch */
        if (rb_js_header_number(headers->value[RB_JS_H_EXPECTED_LAST_SEQ]) != last) {
            return rb_js_error_format(&outcome->error, RB_JS_E_WRONG_LAST_SEQ, "%llu",
                                      (unsigned long long)last);
        }
        if (view->count > 0) {
            return rb_js_refuse(outcome, RB_JS_E_WRONG_LAST_SEQ_BARE, NULL);
        }
    }
    if (rb_js_headers_has(headers, RB_JS_H_EXPECTED_SUBJECT_SEQ)) {
        struct rb_slice of = rb_js_headers_has(headers, RB_JS_H_EXPECTED_SUBJECT_SEQ_SUBJECT)
                                 ? headers->value[RB_JS_H_EXPECTED_SUBJECT_SEQ_SUBJECT]
                                 : command->subject;
        if (count_of(view->subjects, view->count, rb_slice_hash(of)) > 0) {
            return rb_js_refuse(outcome, RB_JS_E_WRONG_LAST_SEQ_BARE, NULL);
        }
    }
    return rb_js_check_subject_seq(stream, command->subject, headers, outcome);
}

static bool check_rollup(struct rb_js_stream *stream, const struct batch_view *view,
                         const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    if (!rb_js_check_rollup(stream, headers, outcome)) {
        return false;
    }
    enum rb_js_rollup rollup = rb_js_rollup_of(headers);
    if (rollup == RB_JS_ROLLUP_SUBJECT && view->staged.of_subject > 0) {
        return rb_js_refuse(outcome, RB_JS_E_ROLLUP, "batch rollup sub invalid");
    }
    if (rollup == RB_JS_ROLLUP_ALL && view->count > 0) {
        return rb_js_refuse(outcome, RB_JS_E_ROLLUP, "batch rollup all invalid");
    }
    return true;
}

static bool check_plain(struct rb_js_stream *stream, const struct batch_view *view,
                        const struct rb_command_publish *command,
                        const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    if (!view->alone && rb_js_headers_has(headers, RB_JS_H_EXPECTED_MSG_ID)) {
        return rb_js_refuse(outcome, RB_JS_E_ATOMIC_HEADER, "Nats-Expected-Last-Msg-Id");
    }
    if (rb_js_headers_has(headers, RB_JS_H_EXPECTED_MSG_ID) &&
        !rb_slice_equal(headers->value[RB_JS_H_EXPECTED_MSG_ID], stream->state->last_msg_id)) {
        return rb_js_error_format(&outcome->error, RB_JS_E_WRONG_LAST_ID, "%.*s",
                                  RB_S_ARG(stream->state->last_msg_id));
    }
    if (!rb_js_counter_check(stream, command, headers, outcome)) {
        return false;
    }
    if (rb_js_headers_has(headers, RB_JS_H_EXPECTED_STREAM) &&
        !rb_slice_equal(headers->value[RB_JS_H_EXPECTED_STREAM], stream->name)) {
        return rb_js_refuse(outcome, RB_JS_E_WRONG_STREAM, NULL);
    }
    if (rb_js_headers_has(headers, RB_JS_H_TTL) && !stream->config->allow_msg_ttl) {
        return rb_js_refuse(outcome, RB_JS_E_TTL_DISABLED, NULL);
    }
    return rb_js_check_ttl(headers, outcome);
}

static struct rb_js_counter_value total_before(struct rb_js_stream *stream,
                                               const struct batch_view *view,
                                               struct rb_slice subject, bool *ret_known)
{
    struct rb_js_counter_value value;
    *ret_known = true;
    for (const struct total *total = view->totals; total != NULL; total = total->next) {
        if (rb_slice_equal(total->subject, subject)) {
            return total->value;
        }
    }
    *ret_known = rb_js_counter_find(stream, subject, &value);
    return value;
}

/* Copies the total into the arena; the subject stays in the command. */
static bool keep_total(struct batch_view *view, const struct rb_js_counted *counted)
{
    struct rb_slice text = counted->value.total, sources = counted->value.sources;
    if (view->arena == NULL && rb_arena_create(ARENA_BYTES, &view->arena) != RB_OK) {
        view->arena = NULL;
        return false;
    }
    struct total *total = rb_arena_take(view->arena, sizeof(*total) + text.len + sources.len);
    if (total == NULL) {
        return false;
    }
    struct rb_writer out = rb_writer_over(total + 1, text.len + sources.len);
    *total = (struct total){ .next = view->totals, .subject = counted->command.subject };
    total->value.total = rb_js_copy_into(&out, text);
    total->value.sources = rb_js_copy_into(&out, sources);
    view->totals = total;
    return true;
}

/* For a counter, the size of the stored message counts. */
static bool count_message(struct rb_js_stream *stream, struct batch_view *view,
                          const struct rb_command_publish *command,
                          const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    bool known;
    struct rb_js_counted counted;
    if (!stream->config->allow_msg_counter) {
        return true;
    }
    struct rb_js_counter_value before = total_before(stream, view, command->subject, &known);
    if (!known) {
        return rb_js_refuse(outcome, RB_JS_E_COUNTER_BROKEN, NULL);
    }
    if (!rb_js_counter_add(stream, command, headers, &before, &counted, outcome)) {
        return false;
    }
    bool good = rb_js_check_size(stream, counted.command.payload.len, outcome) &&
                rb_js_check_header(&counted.command, outcome);
    if (good && !keep_total(view, &counted)) {
        rb_js_stream_go_offline(stream, "memory was refused while a batch was checked");
        good = rb_js_refuse(outcome, RB_JS_E_RESOURCES, NULL);
    }
    rb_js_counted_free(stream, &counted);
    return good;
}

static bool check_message(struct rb_js_stream *stream, struct batch_view *view,
                          const struct rb_command_publish *command,
                          const struct rb_js_headers *headers, uint64_t last_seq,
                          struct rb_js_outcome *outcome)
{
    uint64_t hash = rb_slice_hash(command->subject);
    view->staged.of_subject = count_of(view->subjects, view->count, hash);
    if (!rb_js_check_space_flags(command, RB_PUBLISH_NO_SPACE, outcome) ||
        !rb_js_check_space_flags(command, RB_PUBLISH_OVER_ACCOUNT, outcome) ||
        !rb_js_check_size(stream, command->payload.len, outcome) ||
        !rb_js_check_header(command, outcome) ||
        !check_plain(stream, view, command, headers, outcome) ||
        !check_ids(stream, view, headers, outcome)) {
        return false;
    }
    if (rb_js_headers_has(headers, RB_JS_H_STREAM_SOURCE)) {
        return rb_js_refuse(outcome, RB_JS_E_SOURCE_HEADER, NULL);
    }
    if (!count_message(stream, view, command, headers, outcome) ||
        !check_sequences(stream, view, command, headers, last_seq, outcome)) {
        return false;
    }
    if (!rb_js_schedule_check(stream, command, headers, outcome)) {
        return false;
    }
    if (!check_rollup(stream, view, headers, outcome) ||
        !rb_js_check_space(stream, command, rb_js_headers_has(headers, RB_JS_H_ROLLUP),
                           &view->staged, outcome)) {
        return false;
    }
    view->subjects[view->count++] = hash;
    view->staged.messages++;
    view->staged.bytes += rb_js_message_bytes(stream, command->subject.len, command->payload.len,
                                              command->header_len);
    return true;
}

static bool check_all(struct rb_js_stream *stream, struct rb_slice commands,
                      struct batch_view *view, struct rb_js_outcome *outcome)
{
    struct rb_reader reader = rb_reader_over(commands);
    struct rb_msgstore_state state;
    struct rb_command_publish command;
    struct rb_js_headers headers;
    rb_msgstore_state(stream->store, &state);
    while (reader.at < reader.end) {
        if (view->count == RB_JS_BATCH_MSGS_MAX) { /* a leader before 0.5.0 has proposed it */
            return rb_js_error_format(&outcome->error, RB_JS_E_ATOMIC_TOO_LARGE, "%u", view->count);
        }
        if (!next_command(&reader, &command)) {
            rb_js_stream_go_offline(stream, "a batch in its log is not known to this version");
            return rb_js_refuse(outcome, RB_JS_E_STORE, "batch cannot be read");
        }
        rb_js_headers_scan(rb_publish_headers(&command), &headers);
        if (!check_message(stream, view, &command, &headers, state.last_seq, outcome)) {
            return false;
        }
    }
    return true;
}

static void store_scheduled(struct rb_js_stream *stream, const struct rb_command_publish *command,
                            struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_js_scheduled scheduled;
    if (!rb_js_schedule_begin(stream, command, headers, &scheduled, outcome)) {
        rb_js_stream_go_offline(stream, "memory was refused while a batch was stored");
        return;
    }
    rb_js_headers_scan(rb_publish_headers(&scheduled.command), headers);
    rb_js_store_or_skip(stream, &scheduled.command, headers, outcome);
    rb_js_schedule_end(stream, &scheduled, outcome);
}

static void store(struct rb_js_stream *stream, const struct rb_command_publish *command,
                  struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_js_counter_value before;
    struct rb_js_counted counted;
    if (stream->config->allow_msg_schedules) {
        store_scheduled(stream, command, headers, outcome);
        return;
    }
    if (!stream->config->allow_msg_counter) {
        rb_js_store_or_skip(stream, command, headers, outcome);
        return;
    }
    if (!rb_js_counter_find(stream, command->subject, &before) ||
        !rb_js_counter_add(stream, command, headers, &before, &counted, outcome)) {
        rb_js_stream_go_offline(stream, "memory was refused while a batch was stored");
        return;
    }
    rb_js_headers_scan(rb_publish_headers(&counted.command), headers);
    rb_js_store(stream, &counted.command, headers, outcome);
    rb_js_counted_stored(stream, &counted, outcome);
}

/* `work->at`: where the next message begins. */
static bool store_some(struct rb_js_stream *stream, struct rb_js_work *work,
                       struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_slice commands = work->command.batch.messages;
    uint64_t *at = &work->at;
    struct rb_reader reader = rb_reader_over(rb_slice_of(commands.ptr + *at, commands.len - *at));
    struct rb_command_publish one;
    struct rb_js_headers headers;
    uint64_t end = *at + SLICE_BYTES;
    stream->state->batching = true;
    while (*at < end && reader.at < reader.end && next_command(&reader, &one) &&
           stream->phase != RB_JS_STREAM_OFFLINE) {
        rb_js_headers_scan(rb_publish_headers(&one), &headers);
        store(stream, &one, &headers, outcome);
        rb_counter_add(&stream->account->js->stats.publishes, 1);
        *at = (uint64_t)(reader.at - commands.ptr);
    }
    stream->state->batching = false;
    if (*at >= end && *at < commands.len) {
        return true;
    }
    rb_js_parts_drop(stream);
    return false;
}

/* Forgets some old ids. False: the stream is sealed. */
static bool begin(struct rb_js_stream *stream, struct rb_js_outcome *outcome)
{
    rb_js_forget_old_ids(stream);
    return !stream->config->sealed || rb_js_refuse(outcome, RB_JS_E_SEALED, NULL);
}

void rb_js_publish_batch(struct rb_js_stream *stream, const struct rb_command_batch *command,
                         struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream) && !stream->state->batching);
    (void)rb_js_stream_clock(stream, command->time_ns);
    if (!begin(stream, outcome)) {
        return;
    }
    uint64_t subjects[RB_JS_BATCH_MSGS_MAX], ids[RB_JS_BATCH_MSGS_MAX];
    struct batch_view view = { .staged = { .strict = true }, .subjects = subjects, .ids = ids };
    bool good = check_all(stream, command->messages, &view, outcome);
    if (view.arena != NULL) {
        rb_arena_destroy(view.arena);
    }
    if (good) {
        rb_js_stream_go_on(stream,
                           &(struct rb_command){ .type = RB_COMMAND_BATCH, .batch = *command },
                           "storing a batch", store_some);
    }
}

void rb_js_parts_drop(struct rb_js_stream *stream)
{
    struct rb_js_parts *parts = &stream->state->parts;
    rb_out_deinit(&parts->text);
    parts->count = 0;
}

uint64_t rb_js_parts_open(const struct rb_js_stream *stream)
{
    const struct rb_js_parts *parts = &stream->state->parts;
    return parts->index == stream->group.applied ? parts->count : 0;
}

void rb_js_publish_part(struct rb_js_stream *stream, const struct rb_command_batch_part *command,
                        uint64_t index, struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream) && index == stream->group.applied);
    struct rb_js_parts *parts = &stream->state->parts;
    if (command->parts_before != parts->count || index != parts->index + 1) {
        rb_js_parts_drop(stream);
    }
    if (command->parts_before != parts->count) { /* a damaged log has lost one */
        rb_js_error_set(&outcome->error, RB_JS_E_ATOMIC_INCOMPLETE, NULL);
        return;
    }
    rb_out_put(&parts->text, command->bytes);
    parts->count++;
    parts->index = index;
    if (parts->text.failed) {
        rb_js_stream_go_offline(stream, "memory was refused for a batch");
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
    } else if (command->last) {
        const struct rb_command_batch whole = { command->time_ns, rb_out_slice(&parts->text) };
        rb_js_publish_batch(stream, &whole, outcome);
        if (stream->work.step == NULL) { /* refused */
            rb_js_parts_drop(stream);
        }
    }
}

void rb_js_publish_alone(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    uint64_t subject, id;
    struct rb_msgstore_state state;
    struct batch_view view = {
        .staged = { .strict = true }, .subjects = &subject, .ids = &id, .alone = true
    };
    if (!begin(stream, outcome)) {
        return;
    }
    rb_msgstore_state(stream->store, &state);
    bool good = check_message(stream, &view, command, headers, state.last_seq, outcome);
    if (view.arena != NULL) {
        rb_arena_destroy(view.arena);
    }
    if (good) {
        store(stream, command, headers, outcome);
    }
}
