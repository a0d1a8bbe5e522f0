/* publish.c - applies PUBLISH commands: checks, storing, limits.
 *
 * A client that breaks several rules gets the error of the first, so the checks run in
 * nats-server's order. They depend only on the command and on the effects of earlier commands.
 *
 * check_as_published(), the message as the client sent it:
 *    1. it fits into a record (10077)         2. the stream is not sealed (10109)
 *    3. max_msg_size (10054)                  4. counters (10168 to 10171)
 *    5. Nats-Expected-Stream (10060)          6. Nats-TTL is allowed (10166)
 *    7. ...-Last-Subject-Sequence (10071)     8. ...-Last-Sequence (10071)
 *    9. schedules (10188 to 10223)           10. Nats-Stream-Source (10227)
 *   11. a duplicate is acknowledged as such  12. ...-Last-Msg-Id (10070)
 *   13. Nats-Rollup (10111)
 * Then a counter's total takes the place of the increment, and a schedule gets its rollup.
 * check_as_stored(), what will be stored:
 *   14. max_msg_size (10054)                 15. length of its headers (10097)
 *   16. room in the server (10023)
 * An interest stream skips messages that no consumer wants. For all others, check_as_kept():
 *   17. room in the account (10002)          18. Nats-TTL is valid (10165)
 *   19. limits with `discard: new` (10077)
 */
#include "js/state/publish.h"

#include <string.h>

#include "js/consumer/consumer.h"
#include "base/duration.h"
#include "js/doc/msg_headers.h"
#include "js/state/state_inside.h"
#include "proto/header.h"
#include "proto/subject.h"
#include "ringbus/check.h"
#include "ringbus/msgremote.h"

#define RECORD_MAX (32u << 20)
#define REPLACED_MAX 64u /* messages that count for a rollup: the longest history of a key */

static bool wrong_sequence(struct rb_js_outcome *outcome, uint64_t actual)
{
    return rb_js_error_format(&outcome->error, RB_JS_E_WRONG_LAST_SEQ, "%llu",
                              (unsigned long long)actual);
}

uint64_t rb_js_message_bytes(const struct rb_js_stream *stream, size_t subject_bytes,
                             size_t payload_bytes, uint32_t header_len)
{
    uint64_t bytes = subject_bytes + payload_bytes;
    if (stream->config->storage == RB_JS_MEMORY) {
        return bytes + 16;
    }
    return bytes + 30 + (header_len > 0 ? 4 : 0);
}

/* Newest sequence on a subject that may have wildcards; 0: none. */
static uint64_t last_of(struct rb_js_stream *stream, struct rb_slice subject)
{
    struct rb_msgstore_subject info;
    if (rb_subject_has_wildcard(subject)) {
        return rb_subject_valid_sub(subject)
                   ? rb_msgstore_last(stream->store, &subject, 1, UINT64_MAX)
                   : 0;
    }
    return rb_msgstore_subject(stream->store, subject, &info) ? info.last_seq : 0;
}

bool rb_js_check_subject_seq(struct rb_js_stream *stream, struct rb_slice subject,
                             const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    bool other = rb_js_headers_has(headers, RB_JS_H_EXPECTED_SUBJECT_SEQ_SUBJECT);
    if (!rb_js_headers_has(headers, RB_JS_H_EXPECTED_SUBJECT_SEQ)) {
        return !other || rb_js_refuse(outcome, RB_JS_E_SUBJECT_SEQ_MISSING, NULL);
    }
    uint64_t wanted = rb_js_header_number(headers->value[RB_JS_H_EXPECTED_SUBJECT_SEQ]);
    uint64_t actual =
        last_of(stream, other ? headers->value[RB_JS_H_EXPECTED_SUBJECT_SEQ_SUBJECT] : subject);
    return wanted == actual || wrong_sequence(outcome, actual);
}

/* Checks 4 to 10. */
static bool check_headers(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          const struct rb_js_headers *headers, uint64_t last_seq,
                          struct rb_js_outcome *outcome)
{
    const struct rb_js_stream_config *config = stream->config;
    int64_t ttl;
    if (!rb_js_counter_check(stream, command, headers, outcome)) {
        return false;
    }
    if (rb_js_headers_has(headers, RB_JS_H_EXPECTED_STREAM) &&
        !rb_slice_equal(headers->value[RB_JS_H_EXPECTED_STREAM], stream->name)) {
        return rb_js_refuse(outcome, RB_JS_E_WRONG_STREAM, NULL);
    }
    if (rb_js_headers_has(headers, RB_JS_H_TTL) && !config->allow_msg_ttl &&
        rb_js_ttl_parse(headers->value[RB_JS_H_TTL], &ttl)) {
        return rb_js_refuse(outcome, RB_JS_E_TTL_DISABLED, NULL);
    }
    if (!rb_js_check_subject_seq(stream, command->subject, headers, outcome)) {
        return false;
    }
    if (rb_js_headers_has(headers, RB_JS_H_EXPECTED_LAST_SEQ) &&
        rb_js_header_number(headers->value[RB_JS_H_EXPECTED_LAST_SEQ]) != last_seq) {
        return wrong_sequence(outcome, last_seq);
    }
    if (!rb_js_schedule_check(stream, command, headers, outcome)) {
        return false;
    }
    return !rb_js_headers_has(headers, RB_JS_H_STREAM_SOURCE) ||
           rb_js_refuse(outcome, RB_JS_E_SOURCE_HEADER, NULL);
}

enum rb_js_rollup rb_js_rollup_of(const struct rb_js_headers *headers)
{
    if (!rb_js_headers_has(headers, RB_JS_H_ROLLUP)) {
        return RB_JS_ROLLUP_NONE;
    }
    struct rb_slice value = headers->value[RB_JS_H_ROLLUP];
    if (rb_slice_equal_fold(value, RB_S("sub"))) {
        return RB_JS_ROLLUP_SUBJECT;
    }
    return rb_slice_equal_fold(value, RB_S("all")) ? RB_JS_ROLLUP_ALL : RB_JS_ROLLUP_INVALID;
}

static bool permits_rollup(const struct rb_js_stream_config *config)
{
    return config->allow_rollup_hdrs && !config->deny_purge;
}

bool rb_js_check_rollup(struct rb_js_stream *stream, const struct rb_js_headers *headers,
                        struct rb_js_outcome *outcome)
{
    enum rb_js_rollup rollup = rb_js_rollup_of(headers);
    if (rollup == RB_JS_ROLLUP_NONE) {
        return true;
    }
    if (!permits_rollup(stream->config)) {
        return rb_js_refuse(outcome, RB_JS_E_ROLLUP, "rollup not permitted");
    }
    if (rollup == RB_JS_ROLLUP_INVALID) {
        uint8_t quoted[256];
        size_t len = rb_format_quoted(quoted, sizeof(quoted), headers->value[RB_JS_H_ROLLUP]);
        return rb_js_error_format(&outcome->error, RB_JS_E_ROLLUP, "rollup value invalid: \"%.*s\"",
                                  (int)len, (const char *)quoted);
    }
    return true;
}

bool rb_js_check_size(const struct rb_js_stream *stream, size_t payload_bytes,
                      struct rb_js_outcome *outcome)
{
    return stream->config->max_msg_size < 0 ||
           payload_bytes <= (size_t)stream->config->max_msg_size ||
           rb_js_refuse(outcome, RB_JS_E_MSG_SIZE, NULL);
}

bool rb_js_check_header(const struct rb_command_publish *command, struct rb_js_outcome *outcome)
{
    return command->header_len <= RB_HEADER_STORED_MAX ||
           rb_js_refuse(outcome, RB_JS_E_HEADER_SIZE, NULL);
}

bool rb_js_check_ttl(const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    int64_t ttl;
    return !rb_js_headers_has(headers, RB_JS_H_TTL) ||
           rb_js_ttl_parse(headers->value[RB_JS_H_TTL], &ttl) ||
           rb_js_refuse(outcome, RB_JS_E_TTL, NULL);
}

bool rb_js_publish_shrinks(struct rb_js_stream *stream, const struct rb_command_publish *command,
                           const struct rb_js_headers *headers)
{
    const struct rb_js_stream_config *const config = stream->config;
    const enum rb_js_rollup rollup =
        permits_rollup(config) ? rb_js_rollup_of(headers) : RB_JS_ROLLUP_NONE;
    const bool deletes_key = config->max_msgs_per_subject == 1 &&
                             !config->discard_new_per_subject &&
                             rb_js_headers_has(headers, RB_JS_H_KV_OPERATION);
    if ((rollup == RB_JS_ROLLUP_NONE && !deletes_key) || stream->store == NULL ||
        rb_subject_has_wildcard(command->subject)) {
        return false;
    }
    const uint64_t bytes = rb_js_message_bytes(stream, command->subject.len, command->payload.len,
                                               command->header_len);
    struct rb_msgstore_state state;
    struct rb_msgstore_entry entry;
    rb_msgstore_state(stream->store, &state);
    uint64_t freed_bytes = rollup == RB_JS_ROLLUP_ALL ? state.bytes : 0, seq = UINT64_MAX;
    for (uint32_t i = 0; i < REPLACED_MAX && rollup != RB_JS_ROLLUP_ALL && freed_bytes <= bytes;
         i++) {
        seq = rb_msgstore_last(stream->store, &command->subject, 1, seq - 1);
        if (seq == 0 || !rb_msgstore_find(stream->store, seq, &entry)) {
            break;
        }
        freed_bytes += entry.bytes;
    }
    return freed_bytes > bytes;
}

/* A message whose subject is full replaces the oldest one there. */
bool rb_js_check_space(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       bool has_rollup, const struct rb_js_staged *staged,
                       struct rb_js_outcome *outcome)
{
    const struct rb_js_stream_config *config = stream->config;
    if (config->discard != RB_JS_DISCARD_NEW) {
        return true;
    }
    struct rb_msgstore_state state;
    struct rb_msgstore_subject info = { .count = 0 };
    rb_msgstore_state(stream->store, &state);
    bool full = false;
    if (config->max_msgs_per_subject > 0) {
        uint64_t count = rb_msgstore_subject(stream->store, command->subject, &info)
                             ? info.count + staged->of_subject
                             : staged->of_subject;
        full = count >= (uint64_t)config->max_msgs_per_subject;
    }
    if (full && config->discard_new_per_subject && !has_rollup) {
        return rb_js_refuse(outcome, RB_JS_E_STORE, "maximum messages per subject exceeded");
    }
    if (config->max_msgs > 0 && state.messages + staged->messages >= (uint64_t)config->max_msgs &&
        (!full || staged->strict)) {
        return rb_js_refuse(outcome, RB_JS_E_STORE, "maximum messages exceeded");
    }
    uint64_t bytes = rb_js_message_bytes(stream, command->subject.len, command->payload.len,
                                         command->header_len);
    if (config->max_bytes > 0 &&
        state.bytes + staged->bytes + bytes > (uint64_t)config->max_bytes) {
        struct rb_msgstore_entry oldest;
        if (!full || staged->strict || info.count == 0 ||
            !rb_msgstore_find(stream->store, info.first_seq, &oldest) || oldest.bytes < bytes) {
            return rb_js_refuse(outcome, RB_JS_E_STORE, "maximum bytes exceeded");
        }
    }
    return true;
}

void rb_js_forget_old_ids(struct rb_js_stream *stream)
{
    const uint64_t window = (uint64_t)stream->config->duplicate_window, now = stream->clock_ns;
    (void)rb_js_dedup_forget(&stream->state->dedup, now > window ? now - window : 0,
                             RB_JS_DEDUP_FREED);
}

static bool is_duplicate(struct rb_js_stream *stream, const struct rb_js_headers *headers,
                         struct rb_js_outcome *outcome)
{
    if (stream->config->duplicate_window == 0 || !rb_js_headers_has(headers, RB_JS_H_MSG_ID)) {
        return false;
    }
    rb_js_forget_old_ids(stream);
    outcome->seq = rb_js_dedup_find(&stream->state->dedup, headers->value[RB_JS_H_MSG_ID]);
    outcome->duplicate = outcome->seq != 0;
    return outcome->duplicate;
}

bool rb_js_check_space_flags(const struct rb_command_publish *command, uint8_t flag,
                             struct rb_js_outcome *outcome)
{
    if ((command->flags & flag) == 0) {
        return true;
    }
    return rb_js_refuse(
        outcome, flag == RB_PUBLISH_NO_SPACE ? RB_JS_E_RESOURCES : RB_JS_E_ACCOUNT_RESOURCES, NULL);
}

/* ---- storing ---- */

/* Takes the stream offline: a half-applied command cannot be undone, and a replay could give
 * another result. */
void rb_js_publish_give_up(struct rb_js_stream *stream, struct rb_js_outcome *outcome)
{
    rb_js_stream_go_offline(stream, "memory was refused while a message was stored");
    rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
}

bool rb_js_remember_id(struct rb_js_stream *stream, struct rb_slice id)
{
    struct rb_js_state *const state = stream->state;
    struct rb_js_pools *pools = stream->pools;
    if (state->last_msg_id.len > 0) {
        rb_js_pools_give(pools, (void *)(uintptr_t)state->last_msg_id.ptr, state->last_msg_id.len);
        state->last_msg_id = rb_slice_of(NULL, 0);
    }
    if (id.len > 0) {
        uint8_t *copy = rb_js_pools_take(pools, id.len);
        if (copy == NULL) {
            return false;
        }
        memcpy(copy, id.ptr, id.len);
        state->last_msg_id = rb_slice_of(copy, id.len);
    }
    return true;
}

static bool note_id(struct rb_js_stream *stream, const struct rb_js_headers *headers, uint64_t seq)
{
    bool has = rb_js_headers_has(headers, RB_JS_H_MSG_ID);
    struct rb_slice id = has ? headers->value[RB_JS_H_MSG_ID] : rb_slice_of(NULL, 0);
    if (has && stream->config->duplicate_window > 0 &&
        rb_js_dedup_find(&stream->state->dedup, id) == 0 &&
        !rb_js_dedup_add(&stream->state->dedup, id, seq, stream->clock_ns)) {
        return false;
    }
    return (!has && stream->state->last_msg_id.len == 0) || rb_js_remember_id(stream, id);
}

/* A lifetime that is noted while the stream allows none takes effect when it does. */
static bool note_lifetime(struct rb_js_stream *stream, const struct rb_js_headers *headers,
                          uint8_t flags, uint64_t seq, uint64_t time_ns)
{
    struct rb_js_expiry *expiry = &stream->state->expiry;
    const bool allowed = stream->config->allow_msg_ttl;
    int64_t ttl;
    if (!allowed && (flags & RB_PUBLISH_ALL_HEADERS) == 0) {
        return true;
    }
    if (rb_js_headers_has(headers, RB_JS_H_TTL) &&
        rb_js_ttl_parse(headers->value[RB_JS_H_TTL], &ttl) && (allowed || ttl != RB_JS_TTL_NEVER)) {
        rb_js_expiry_tidy(expiry, stream->store);
        bool kept = ttl == RB_JS_TTL_NEVER ? rb_js_expiry_add_forever(expiry, seq)
                                           : rb_js_expiry_add(expiry, time_ns + (uint64_t)ttl, seq);
        if (!kept) {
            return false;
        }
    }
    bool quiet = rb_js_headers_has(headers, RB_JS_H_MARKER_REASON) ||
                 (rb_js_headers_has(headers, RB_JS_H_KV_OPERATION) &&
                  rb_slice_equal(headers->value[RB_JS_H_KV_OPERATION], RB_S("PURGE")));
    return !quiet || !allowed || rb_js_expiry_add_quiet(expiry, seq);
}

/* Removes messages that the new one replaces, or that exceed the limits with it. */
static void trim(struct rb_js_stream *stream, struct rb_slice subject, enum rb_js_rollup rollup,
                 uint64_t seq, bool keeps_excess)
{
    const struct rb_js_stream_config *config = stream->config;
    uint32_t todo = rollup == RB_JS_ROLLUP_ALL ? RB_JS_TRIM_BELOW : 0;
    if (rollup ==
        RB_JS_ROLLUP_SUBJECT) { /* `purge` of a key-value store takes keys with wildcards */
        todo = rb_subject_has_wildcard(subject) ? RB_JS_TRIM_FILTER : RB_JS_TRIM_ROLLED_UP;
    }
    todo |= config->max_msgs_per_subject > 0 ? RB_JS_TRIM_FULL_SUBJECT : 0;
    todo |=
        !keeps_excess && (config->max_msgs > 0 || config->max_bytes > 0) ? RB_JS_TRIM_EXCESS : 0;
    if (todo != 0) {
        rb_js_trim_stored(stream,
                          &(struct rb_js_trim){ .todo = todo, .subject = subject, .seq = seq });
    }
}

/* Raises the TTL in the header to that of the stream's delete markers, if it is shorter. NULL:
 * nothing to change. */
static uint8_t *raise_ttl(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          struct rb_js_headers *headers, struct rb_command_publish *ret_command,
                          size_t *ret_cap)
{
    const struct rb_js_stream_config *config = stream->config;
    int64_t ttl;
    if (config->subject_delete_marker_ttl <= 0 || config->max_msgs_per_subject == 1 ||
        !rb_js_headers_has(headers, RB_JS_H_TTL) ||
        !rb_js_ttl_parse(headers->value[RB_JS_H_TTL], &ttl) ||
        ttl >= config->subject_delete_marker_ttl) {
        return NULL;
    }
    *ret_cap = command->payload.len + 32;
    uint8_t *copy = rb_js_pools_take(&stream->account->js->pools, *ret_cap), digits[20];
    if (copy == NULL) {
        rb_js_stream_go_offline(stream, "memory was refused while a message was stored");
        return NULL;
    }
    size_t digits_len =
        rb_format_decimal(digits, (uint64_t)(config->subject_delete_marker_ttl / RB_SECOND_NS));
    size_t len = rb_header_set(copy, *ret_cap, rb_publish_headers(command), RB_S("Nats-TTL"),
                               rb_slice_of(digits, digits_len));
    if (len == 0) {
        rb_js_pools_give(&stream->account->js->pools, copy, *ret_cap);
        return NULL;
    }
    size_t body = command->payload.len - command->header_len;
    memcpy(copy + len, command->payload.ptr + command->header_len, body);
    *ret_command = *command;
    ret_command->payload = rb_slice_of(copy, len + body);
    ret_command->header_len = (uint32_t)len;
    rb_js_headers_scan(rb_slice_of(copy, len), headers);
    return copy;
}

/* Notes what the leader has to do about a stored message. */
static void note_effects(struct rb_js_stream *stream, const struct rb_js_headers *headers)
{
    uint8_t *const flags = &stream->state->effects.flags;
    if (rb_js_headers_has(headers, RB_JS_H_TTL)) {
        *flags |= RB_JS_EFFECT_OWN_LIFETIME;
    } else if (stream->config->max_age > 0 || rb_js_headers_has(headers, RB_JS_H_MSG_ID)) {
        *flags |= RB_JS_EFFECT_AGES;
    }
}

/* The message is copied, since a later one of the same command may remove it. */
static void note_stored(struct rb_js_effects *effects, const struct rb_message *message,
                        uint64_t previous_seq)
{
    rb_js_put_number(&effects->stored, message->seq);
    rb_js_put_number(&effects->stored, message->time_ns);
    rb_js_put_number(&effects->stored, previous_seq);
    rb_js_put_number(&effects->stored, message->header_len);
    rb_js_put_text(&effects->stored, message->subject);
    rb_js_put_text(&effects->stored, message->payload);
    effects->flags |= RB_JS_EFFECT_STORED;
}

bool rb_js_stored_next(struct rb_reader *reader, struct rb_message *ret_message,
                       uint64_t *ret_previous_seq)
{
    ret_message->seq = rb_read_u64(reader);
    ret_message->time_ns = rb_read_u64(reader);
    *ret_previous_seq = rb_read_u64(reader);
    ret_message->header_len = (uint32_t)rb_read_u64(reader);
    ret_message->subject = rb_js_get_text(reader);
    ret_message->payload = rb_js_get_text(reader);
    return rb_reader_ok(reader);
}

/* A message that keeps its sequence was rolled up in the stream that it comes from. */
static enum rb_js_rollup rollup_in_force(const struct rb_js_stream *stream,
                                         const struct rb_command_publish *command,
                                         const struct rb_js_headers *headers)
{
    return (command->flags & RB_PUBLISH_KEEP_SEQ) == 0 &&
                   ((command->flags & RB_PUBLISH_SOURCED) == 0 || permits_rollup(stream->config))
               ? rb_js_rollup_of(headers)
               : RB_JS_ROLLUP_NONE;
}

void rb_js_store(struct rb_js_stream *stream, const struct rb_command_publish *given,
                 struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_msgstore_state state;
    struct rb_command_publish raised = { 0 };
    size_t cap = 0;
    rb_msgstore_state(stream->store, &state);
    /* `discard: new` and lowered limits: only deletions make the stream smaller. */
    bool keeps_excess =
        stream->config->discard == RB_JS_DISCARD_NEW && rb_js_stream_exceeds(stream, &state);
    bool keep = (given->flags & RB_PUBLISH_KEEP_SEQ) != 0;
    uint64_t seq = keep ? given->seq : state.last_seq + 1;
    /* clients that may purge or create streams can lead to this */
    if (seq == 0 || seq == UINT64_MAX) {
        rb_js_error_set(&outcome->error, RB_JS_E_STORE, "no sequence is left");
        return;
    }
    uint8_t *copy = given->header_len > 0 ? raise_ttl(stream, given, headers, &raised, &cap) : NULL;
    const struct rb_command_publish *command = copy == NULL ? given : &raised;
    struct rb_msgstore_subject before = { .last_seq = 0 };
    struct rb_message message = {
        .seq = seq,
        .time_ns = keep ? command->time_ns : stream->clock_ns,
        .subject = command->subject,
        .payload = command->payload,
        .header_len = command->header_len,
    };
    const bool republish = stream->republish != NULL && stream->state->effects.wants_stored;
    if (republish) {
        (void)rb_msgstore_subject(stream->store, command->subject, &before);
    }
    if ((command->remote_bytes == 0
             ? rb_msgstore_append(stream->store, &message)
             : rb_msgremote_append(stream->store, &message, command->remote_bytes)) != RB_OK ||
        !note_id(stream, headers, message.seq) ||
        !note_lifetime(stream, headers, command->flags, message.seq, message.time_ns)) {
        rb_js_publish_give_up(stream, outcome);
    } else {
        outcome->seq = message.seq;
        trim(stream, command->subject, rollup_in_force(stream, command, headers), message.seq,
             keeps_excess);
        rb_js_stream_announce(stream, command->subject, message.seq);
        if (republish) {
            note_stored(&stream->state->effects, &message, before.last_seq);
        }
        note_effects(stream, headers);
    }
    if (copy != NULL) {
        rb_js_pools_give(&stream->account->js->pools, copy, cap);
    }
}

static bool is_unwanted(struct rb_js_stream *stream, struct rb_slice subject)
{
    return stream->config->retention == RB_JS_INTEREST && !rb_js_stream_wanted(stream, subject);
}

/* An interest stream does not store a message without interest, but uses up its sequence. */
static bool skip_unwanted(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_msgstore_state state;
    if ((command->flags & RB_PUBLISH_KEEP_SEQ) != 0 || !is_unwanted(stream, command->subject)) {
        return false; /* restored messages were wanted; their consumers are restored later */
    }
    rb_msgstore_state(stream->store, &state);
    outcome->seq = state.last_seq + 1;
    rb_msgstore_skip_at(stream->store, outcome->seq, stream->clock_ns);
    const enum rb_js_rollup rollup = rollup_in_force(stream, command, headers);
    if (!note_id(stream, headers, outcome->seq)) {
        rb_js_publish_give_up(stream, outcome);
    } else if ((command->flags & RB_PUBLISH_ALL_HEADERS) != 0 && rollup != RB_JS_ROLLUP_NONE) {
        trim(stream, command->subject, rollup, outcome->seq, true);
    }
    return true;
}

void rb_js_store_or_skip(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    if (!skip_unwanted(stream, command, headers, outcome)) {
        rb_js_store(stream, command, headers, outcome);
    }
}

/* Checks 1 to 13. */
static bool check_as_published(struct rb_js_stream *stream,
                               const struct rb_command_publish *command,
                               const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_msgstore_state state;
    bool sourced = (command->flags & (RB_PUBLISH_SOURCED | RB_PUBLISH_MARKER)) != 0;
    bool kept = (command->flags & RB_PUBLISH_KEEP_SEQ) != 0;
    if (rb_js_message_bytes(stream, command->subject.len, command->payload.len,
                            command->header_len) > RECORD_MAX) {
        return rb_js_refuse(outcome, RB_JS_E_STORE, "message too large");
    }
    if (stream->config->sealed) {
        return rb_js_refuse(outcome, RB_JS_E_SEALED, NULL);
    }
    if (!kept && !rb_js_check_size(stream, command->payload.len, outcome)) {
        return false;
    }
    if (headers->found != 0) {
        rb_msgstore_state(stream->store, &state);
        if (!sourced && !check_headers(stream, command, headers, state.last_seq, outcome)) {
            return false;
        }
        if (!kept && is_duplicate(stream, headers, outcome)) {
            return false;
        }
        if (!sourced && rb_js_headers_has(headers, RB_JS_H_EXPECTED_MSG_ID) &&
            !rb_slice_equal(headers->value[RB_JS_H_EXPECTED_MSG_ID], stream->state->last_msg_id)) {
            return rb_js_error_format(&outcome->error, RB_JS_E_WRONG_LAST_ID, "%.*s",
                                      RB_S_ARG(stream->state->last_msg_id));
        }
        /* Release 0.3.0 refuses a source's rollup, too. */
        if (!kept && !(sourced && command->origin.len > 0) &&
            !rb_js_check_rollup(stream, headers, outcome)) {
            return false;
        }
    }
    return true;
}

/* Checks 17 to 19. */
static bool check_as_kept(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    static const struct rb_js_staged nothing = { 0 };
    bool kept = (command->flags & RB_PUBLISH_KEEP_SEQ) != 0;
    return rb_js_check_space_flags(command, RB_PUBLISH_OVER_ACCOUNT, outcome) &&
           (kept || rb_js_check_ttl(headers, outcome)) &&
           ((command->exempt && rb_js_publish_shrinks(stream, command, headers)) ||
            rb_js_check_space(stream, command, rb_js_headers_has(headers, RB_JS_H_ROLLUP), &nothing,
                              outcome));
}

/* Checks 14 to 16. */
static bool check_as_stored(struct rb_js_stream *stream, const struct rb_command_publish *command,
                            struct rb_js_outcome *outcome)
{
    bool kept = (command->flags & RB_PUBLISH_KEEP_SEQ) != 0;
    return (kept || (rb_js_check_size(stream, command->payload.len, outcome) &&
                     rb_js_check_header(command, outcome))) &&
           rb_js_check_space_flags(command, RB_PUBLISH_NO_SPACE, outcome);
}

/* Continues with the message in its stored form. */
static void publish(struct rb_js_stream *stream, const struct rb_command_publish *command,
                    struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    if (check_as_stored(stream, command, outcome) &&
        !skip_unwanted(stream, command, headers, outcome) &&
        check_as_kept(stream, command, headers, outcome)) {
        rb_js_store(stream, command, headers, outcome);
    }
}

static bool add_to_total(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         const struct rb_js_headers *headers, struct rb_js_counted *ret_counted,
                         struct rb_js_outcome *outcome)
{
    struct rb_js_counter_value before;
    if (!rb_js_counter_find(stream, command->subject, &before)) {
        rb_js_refuse(outcome, RB_JS_E_COUNTER_BROKEN, NULL);
        return false;
    }
    return rb_js_counter_add(stream, command, headers, &before, ret_counted, outcome);
}

/* Applies a message of a counter, for which the total is stored. */
static void count(struct rb_js_stream *stream, const struct rb_command_publish *command,
                  struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_js_counted counted;
    if (!add_to_total(stream, command, headers, &counted, outcome)) {
        return;
    }
    rb_js_headers_scan(rb_publish_headers(&counted.command), headers);
    publish(stream, &counted.command, headers, outcome);
    rb_js_counted_stored(stream, &counted, outcome);
}

void rb_js_counted_stored(struct rb_js_stream *stream, struct rb_js_counted *counted,
                          struct rb_js_outcome *outcome)
{
    struct rb_js_counter_value now;
    if (outcome->error.code == 0) {
        if (!rb_js_counter_note(stream, counted->command.subject, outcome->seq, &counted->value)) {
            rb_js_publish_give_up(stream, outcome);
        } else if (rb_js_counter_find(stream, counted->command.subject, &now)) {
            outcome->total = now.total;
        }
    }
    rb_js_counted_free(stream, counted);
}

static void schedule(struct rb_js_stream *stream, const struct rb_command_publish *command,
                     struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_js_scheduled scheduled;
    if (!rb_js_schedule_begin(stream, command, headers, &scheduled, outcome)) {
        rb_js_publish_give_up(stream, outcome);
        return;
    }
    rb_js_headers_scan(rb_publish_headers(&scheduled.command), headers);
    publish(stream, &scheduled.command, headers, outcome);
    rb_js_schedule_end(stream, &scheduled, outcome);
}

void rb_js_check_and_store(struct rb_js_stream *stream, const struct rb_command_publish *command,
                           struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    if (!check_as_published(stream, command, headers, outcome)) {
        return;
    }
    if (stream->config->allow_msg_schedules) {
        schedule(stream, command, headers, outcome);
    } else if (!stream->config->allow_msg_counter) {
        publish(stream, command, headers, outcome);
    } else if ((command->flags & RB_PUBLISH_KEEP_SEQ) == 0) {
        count(stream, command, headers, outcome);
    } else { /* restored: the message has the total */
        publish(stream, command, headers, outcome);
        if (outcome->error.code == 0 && !rb_js_counter_note_stored(stream, command, outcome->seq)) {
            rb_js_publish_give_up(stream, outcome);
        }
    }
}

/* Checks 14 to 16 for the total that a counter would store. */
static bool try_count(struct rb_js_stream *stream, const struct rb_command_publish *command,
                      const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_js_counted counted;
    if (!add_to_total(stream, command, headers, &counted, outcome)) {
        return false;
    }
    const bool fits = check_as_stored(stream, &counted.command, outcome);
    rb_js_counted_free(stream, &counted);
    return fits;
}

void rb_js_publish_try(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       struct rb_js_outcome *outcome, struct rb_js_trial *ret_trial)
{
    struct rb_js_headers headers;
    rb_js_headers_scan(rb_publish_headers(command), &headers);
    *ret_trial = (struct rb_js_trial){ 0 };
    if (check_as_published(stream, command, &headers, outcome) &&
        (stream->config->allow_msg_counter ? try_count(stream, command, &headers, outcome)
                                           : check_as_stored(stream, command, outcome))) {
        ret_trial->stored = true;
        ret_trial->nobody = is_unwanted(stream, command->subject);
        (void)(ret_trial->nobody || check_as_kept(stream, command, &headers, outcome));
    }
}

void rb_js_publish_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream) && command->header_len <= command->payload.len);
    struct rb_js_headers headers;
    rb_js_headers_scan(rb_publish_headers(command), &headers);
    (void)rb_js_stream_clock(stream, command->time_ns);
    rb_counter_add(&stream->account->js->stats.publishes, !stream->account->hidden);
    if ((command->flags & RB_PUBLISH_FAST) != 0) {
        rb_js_fast_apply(stream, command, &headers, outcome);
    } else if ((command->flags & RB_PUBLISH_KEEP_SEQ) != 0) {
        rb_js_copied_apply(stream, command, &headers, outcome);
    } else if ((command->flags & RB_PUBLISH_SOURCED) != 0) {
        rb_js_sourced_apply(stream, command, &headers, outcome);
    } else if ((command->flags & RB_PUBLISH_MARKER) == 0 ||
               rb_js_schedule_is(stream, &headers, command->schedule_seq)) {
        rb_js_check_and_store(stream, command, &headers, outcome);
    } else {
        rb_js_ask_again(outcome); /* from a schedule that was replaced */
    }
}

void rb_js_publish_marker(struct rb_js_stream *stream, struct rb_slice subject, uint64_t time_ns)
{
    char duration[RB_DURATION_TEXT_MAX], text[160];
    (void)rb_duration_text(stream->config->subject_delete_marker_ttl, duration);
    int len = snprintf(text, sizeof(text),
                       "NATS/1.0\r\nNats-Marker-Reason: MaxAge\r\nNats-TTL: %s\r\n"
                       "Nats-Rollup: sub\r\n\r\n",
                       duration);
    struct rb_command_publish command = { .flags = RB_PUBLISH_MARKER,
                                          .time_ns = time_ns,
                                          .subject = subject,
                                          .payload = rb_slice_of(text, (size_t)len),
                                          .header_len = (uint32_t)len };
    struct rb_js_headers headers;
    struct rb_js_outcome outcome;
    rb_js_outcome_begin(&outcome);
    rb_js_headers_scan(command.payload, &headers);
    rb_js_store(stream, &command, &headers, &outcome);
}
