/* counter.c - message counters (counter.h). */
#include "js/state/counter.h"

#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "js/doc/decimal.h"
#include "js/doc/msg_headers.h"
#include "js/group/saved.h"
#include "js/state/publish.h"
#include "js/state/state_inside.h"
#include "proto/header.h"

#define SOURCES RB_S("Nats-Counter-Sources")
#define STALE_MIN 1024u
#define COUNTER_CHECKS 8
#define COUNTER_ARENA_BYTES 1024
#define REFUSED_TEXT "memory was refused while a message was counted"

struct rb_js_counter {
    uint64_t seq;
    uint32_t subject_len, total_len, sources_len;
    uint8_t text[]; /* subject, total, sources */
};

static struct rb_slice subject_of(const struct rb_js_counter *counter)
{
    return rb_slice_of(counter->text, counter->subject_len);
}

static struct rb_js_counter_value value_of(const struct rb_js_counter *counter)
{
    const uint8_t *total = counter->text + counter->subject_len;
    return (struct rb_js_counter_value){
        rb_slice_of(total, counter->total_len),
        rb_slice_of(total + counter->total_len, counter->sources_len),
    };
}

static size_t bytes_of(const struct rb_js_counter *counter)
{
    return sizeof(*counter) + counter->subject_len + counter->total_len + counter->sources_len;
}

static bool counter_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(subject_of(item), key);
}

static uint64_t counter_hash(const void *item)
{
    return rb_slice_hash(subject_of(item));
}

void rb_js_counters_init(struct rb_js_counters *counters, struct rb_js_pools *pools)
{
    counters->pools = pools;
    rb_map_init(&counters->map, pools->budget, 0, RB_MAP_BY(counter_equal, counter_hash));
}

bool rb_js_counters_free(struct rb_js_counters *counters, uint32_t most)
{
    struct rb_js_counter *counter;
    for (; most > 0; most--) {
        counter = rb_map_next(&counters->map, &counters->freed);
        if (counter == NULL) {
            return false;
        }
        rb_js_pools_give(counters->pools, counter, bytes_of(counter));
    }
    return true;
}

void rb_js_counters_deinit(struct rb_js_counters *counters)
{
    (void)rb_js_counters_free(counters, UINT32_MAX);
    rb_map_deinit(&counters->map);
}

/* ---- what is known ---- */

static bool put_counter(struct rb_js_counters *counters, struct rb_slice subject, uint64_t seq,
                        const struct rb_js_counter_value *value)
{
    size_t bytes =
        sizeof(struct rb_js_counter) + subject.len + value->total.len + value->sources.len;
    struct rb_js_counter *counter = rb_js_pools_take(counters->pools, bytes);
    if (counter == NULL) {
        return false;
    }
    *counter = (struct rb_js_counter){ .seq = seq,
                                       .subject_len = (uint32_t)subject.len,
                                       .total_len = (uint32_t)value->total.len,
                                       .sources_len = (uint32_t)value->sources.len };
    struct rb_writer out = rb_writer_over(counter->text, bytes - sizeof(*counter));
    rb_write_slice(&out, subject);
    rb_write_slice(&out, value->total);
    rb_write_slice(&out, value->sources);
    uint64_t hash = rb_slice_hash(subject_of(counter));
    struct rb_js_counter *old = rb_map_find(&counters->map, hash, subject_of(counter));
    if (old != NULL) {
        (void)rb_map_remove(&counters->map, hash, old);
        rb_js_pools_give(counters->pools, old, bytes_of(old));
    }
    if (rb_map_insert(&counters->map, hash, counter) != RB_OK) {
        rb_js_pools_give(counters->pools, counter, bytes);
        return false;
    }
    return true;
}

static bool is_newest(const struct rb_js_stream *stream, const struct rb_js_counter *counter)
{
    struct rb_msgstore_subject info;
    return rb_msgstore_subject(stream->store, subject_of(counter), &info) &&
           info.last_seq == counter->seq;
}

/* Drops totals of subjects without messages: while those are the larger half, each message drops
 * some. */
static void reclaim_counters(struct rb_js_stream *stream, struct rb_js_counters *counters)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    if (counters->map.count < STALE_MIN || counters->map.count / 2 < state.subjects) {
        return;
    }
    for (int i = 0; i < COUNTER_CHECKS; i++) {
        uint32_t before = counters->tidy_at;
        struct rb_js_counter *counter = rb_map_next(&counters->map, &counters->tidy_at);
        if (counter == NULL) {
            counters->tidy_at = 0;
        } else if (!is_newest(stream, counter)) {
            (void)rb_map_remove(&counters->map, rb_slice_hash(subject_of(counter)), counter);
            rb_js_pools_give(counters->pools, counter, bytes_of(counter));
            counters->tidy_at = before; /* another counter may have moved there */
        }
    }
}

bool rb_js_counter_find(struct rb_js_stream *stream, struct rb_slice subject,
                        struct rb_js_counter_value *ret_value)
{
    struct rb_msgstore_subject info;
    *ret_value = (struct rb_js_counter_value){ 0 };
    if (!rb_msgstore_subject(stream->store, subject, &info)) {
        return true;
    }
    const struct rb_js_counter *counter =
        rb_map_find(&stream->state->counters.map, rb_slice_hash(subject), subject);
    if (counter == NULL || counter->seq != info.last_seq || counter->total_len == 0) {
        return false;
    }
    *ret_value = value_of(counter);
    return true;
}

bool rb_js_counter_note(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq,
                        const struct rb_js_counter_value *value)
{
    reclaim_counters(stream, &stream->state->counters);
    return put_counter(&stream->state->counters, subject, seq, value);
}

struct counter_body {
    struct rb_slice val;
};
static const struct rb_doc_field body_fields[] = {
    { "val", RB_DOC_STRING, 0, offsetof(struct counter_body, val) },
};
static const struct rb_doc_type body_type = { "CounterValue", sizeof(struct counter_body),
                                              body_fields, 1 };

bool rb_js_counter_read(struct rb_arena *arena, struct rb_slice payload, uint32_t header_len,
                        struct rb_js_counter_value *ret_value)
{
    struct counter_body body;
    char why[RB_DOC_ERROR_MAX];
    *ret_value = (struct rb_js_counter_value){ 0 };
    struct rb_slice json = rb_slice_of(payload.ptr + header_len, payload.len - header_len);
    if (!rb_doc_read(arena, &body_type, json, false, &body, why) || !rb_decimal_valid(body.val)) {
        return true;
    }
    ret_value->total = body.val;
    if (header_len > 0) {
        struct rb_slice sources = rb_header_get(rb_slice_of(payload.ptr, header_len), SOURCES);
        if (sources.len > 0) {
            const char *const copy = rb_arena_copy(arena, sources);
            if (copy == NULL) {
                return false;
            }
            ret_value->sources = rb_slice_of(copy, sources.len);
        }
    }
    return true;
}

bool rb_js_counter_note_stored(struct rb_js_stream *stream,
                               const struct rb_command_publish *command, uint64_t seq)
{
    struct rb_arena *arena;
    struct rb_js_counter_value value;
    if (rb_arena_create(COUNTER_ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    bool noted = rb_js_counter_read(arena, command->payload, command->header_len, &value) &&
                 rb_js_counter_note(stream, command->subject, seq, &value);
    rb_arena_destroy(arena);
    return noted;
}

/* ---- one message ---- */

bool rb_js_counter_check(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    static const enum rb_js_header never[] = {
        RB_JS_H_ROLLUP,
        RB_JS_H_EXPECTED_STREAM,
        RB_JS_H_EXPECTED_LAST_SEQ,
        RB_JS_H_EXPECTED_SUBJECT_SEQ,
        RB_JS_H_EXPECTED_SUBJECT_SEQ_SUBJECT,
        RB_JS_H_EXPECTED_MSG_ID,
    };
    if (!rb_js_headers_has(headers, RB_JS_H_INCR)) {
        return true;
    }
    if (!rb_decimal_valid(headers->value[RB_JS_H_INCR])) {
        return rb_js_refuse(outcome, RB_JS_E_INCREMENT, NULL);
    }
    if (!stream->config->allow_msg_counter) {
        return rb_js_refuse(outcome, RB_JS_E_COUNTER_DISABLED, NULL);
    }
    if (command->payload.len > command->header_len) {
        return rb_js_refuse(outcome, RB_JS_E_COUNTER_PAYLOAD, NULL);
    }
    for (size_t i = 0; i < sizeof(never) / sizeof(never[0]); i++) {
        if (rb_js_headers_has(headers, never[i])) {
            return rb_js_refuse(outcome, RB_JS_E_INCREMENT, NULL);
        }
    }
    return true;
}

/* The n-th word of Nats-Stream-Source; empty: there are fewer. */
static struct rb_slice source_field(struct rb_slice header, uint32_t n)
{
    struct rb_slice field;
    while (rb_slice_next_part(&header, ' ', &field)) {
        if (n-- == 0) {
            return field;
        }
    }
    return rb_slice_of(NULL, 0);
}

static int compare_keys(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static void write_json(struct rb_out *out, json_t *value)
{
    if (json_is_string(value)) {
        rb_json_string(out, rb_slice_of(json_string_value(value), json_string_length(value)));
        return;
    }
    size_t count = json_object_size(value), at = 0;
    const char **keys = rb_alloc(out->budget, count * sizeof(*keys));
    if (keys == NULL && count > 0) {
        out->failed = true;
        return;
    }
    const char *key;
    json_t *member;
    json_object_foreach(value, key, member)
    {
        keys[at++] = key;
    }
    if (count > 0) {
        qsort(keys, count, sizeof(*keys), compare_keys);
    }
    rb_json_object(out);
    for (at = 0; at < count; at++) {
        rb_json_key(out, keys[at]);
        write_json(out, json_object_get(value, keys[at]));
    }
    rb_json_object_end(out);
    rb_free(out->budget, keys, count * sizeof(*keys));
}

/* Reads {"stream":{"subject":"number"}} from `text`, or creates one. NULL: `text` is something
 * else, or memory was refused. */
static json_t *read_sources(struct rb_slice text)
{
    if (text.len == 0) {
        return json_object();
    }
    json_t *sources = json_loadb((const char *)text.ptr, text.len, 0, NULL);
    bool good = json_is_object(sources);
    const char *key, *subject;
    json_t *of_stream, *value;
    json_object_foreach(sources, key, of_stream)
    {
        good = good && json_is_object(of_stream);
        json_object_foreach(of_stream, subject, value)
        {
            good =
                good && json_is_string(value) &&
                rb_decimal_valid(rb_slice_of(json_string_value(value), json_string_length(value)));
        }
    }
    if (!good) {
        json_decref(sources);
        return NULL;
    }
    return sources;
}

/* Sets the source's present total; the one before (or "0") is written to `out`. */
static bool replace_source(json_t *sources, struct rb_slice stream, struct rb_slice subject,
                           struct rb_slice total, struct rb_out *out)
{
    json_t *of_stream = json_object_getn(sources, (const char *)stream.ptr, stream.len);
    if (of_stream == NULL) {
        of_stream = json_object();
        if (of_stream == NULL ||
            json_object_setn_new(sources, (const char *)stream.ptr, stream.len, of_stream) != 0) {
            return false;
        }
    }
    json_t *before = json_object_getn(of_stream, (const char *)subject.ptr, subject.len);
    rb_out_put(out, before == NULL ? RB_S("0") : rb_slice_text(json_string_value(before)));
    return !out->failed &&
           json_object_setn_new(of_stream, (const char *)subject.ptr, subject.len,
                                json_stringn((const char *)total.ptr, total.len)) == 0;
}

/* For a message of another counter, the increment is the difference between its total and the last
 * one from there. */
struct from_source {
    struct rb_out increment, sources;
    bool refused; /* memory */
};

/* False: memory refused. */
static bool subtract_before(struct from_source *from, struct rb_arena *arena, json_t *sources,
                            struct rb_slice origin, struct rb_slice subject, struct rb_slice total)
{
    struct rb_out before;
    rb_out_init(&before, from->increment.budget);
    bool good = replace_source(sources, origin, subject, total, &before);
    if (good) {
        struct rb_slice old = rb_out_slice(&before);
        uint8_t *digits = rb_arena_take(arena, rb_decimal_cap(total, old));
        good = digits != NULL;
        if (good) {
            rb_out_put(&from->increment,
                       rb_slice_of(digits, rb_decimal_add(total, old, true, digits)));
            write_json(&from->sources, sources);
            good = !from->increment.failed && !from->sources.failed;
        }
    }
    rb_out_deinit(&before);
    return good;
}

static bool read_source(const struct rb_command_publish *command, struct rb_slice header,
                        struct rb_slice sources_text, struct from_source *from)
{
    struct rb_slice origin = source_field(header, 0), subject = source_field(header, 4);
    struct rb_js_counter_value value;
    struct rb_arena *arena;
    if (rb_arena_create(COUNTER_ARENA_BYTES, &arena) != RB_OK) {
        from->refused = true;
        return false;
    }
    json_t *sources = read_sources(sources_text);
    from->refused = !rb_js_counter_read(arena, command->payload, command->header_len, &value);
    bool good = sources != NULL && !from->refused && value.total.len > 0;
    if (good) {
        from->refused = !subtract_before(from, arena, sources, origin,
                                         subject.len > 0 ? subject : command->subject, value.total);
    }
    json_decref(sources);
    rb_arena_destroy(arena);
    return good && !from->refused;
}

/* Writes the stored message: headers, then {"val":"..."}. */
static bool build(struct rb_js_stream *stream, const struct rb_command_publish *command,
                  struct rb_slice before, struct rb_slice increment, struct rb_slice sources,
                  struct rb_js_counted *ret_counted)
{
    struct rb_js_pools *pools = &stream->account->js->pools;
    size_t digits = rb_decimal_cap(before, increment);
    size_t headers = command->header_len + increment.len + sources.len + 64;
    size_t body = digits + 16;
    size_t cap = 2 * headers + body + digits + sources.len;
    uint8_t *bytes = rb_js_pools_take(pools, cap);
    if (bytes == NULL) {
        rb_js_stream_go_offline(stream, REFUSED_TEXT);
        return false;
    }
    struct rb_slice block = rb_publish_headers(command);
    size_t len = command->header_len;
    memcpy(bytes, block.ptr, block.len);
    if (sources.len > 0) {
        uint8_t *other = bytes + headers;
        size_t first = rb_header_set(other, headers, block, RB_S("Nats-Incr"), increment);
        len = rb_header_set(bytes, headers, rb_slice_of(other, first), SOURCES, sources);
        if (first == 0 || len == 0) {
            rb_js_pools_give(pools, bytes, cap);
            return false;
        }
    }
    uint8_t *total = bytes + 2 * headers + body, *at = bytes + len;
    size_t total_len = rb_decimal_add(before, increment, false, total);
    struct rb_writer out = rb_writer_over(at, body);
    rb_write_slice(&out, RB_S("{\"val\":\""));
    rb_write_slice(&out, rb_slice_of(total, total_len));
    rb_write_slice(&out, RB_S("\"}"));
    *ret_counted = (struct rb_js_counted){ .command = *command, .bytes = bytes, .cap = cap };
    ret_counted->command.header_len = (uint32_t)len;
    ret_counted->command.payload = rb_slice_of(bytes, len + rb_writer_len(&out));
    uint8_t *kept = total + digits;
    if (sources.len > 0) {
        memcpy(kept, sources.ptr, sources.len);
    }
    ret_counted->value.total = rb_slice_of(total, total_len);
    ret_counted->value.sources = rb_slice_of(kept, sources.len);
    return true;
}

static uint32_t server_payload_max(const struct rb_js_stream *stream)
{
    uint32_t max = stream->account->js->core->settings->options.max_payload;
    return max == 0 ? UINT32_MAX : max;
}

void rb_js_counter_stamp(const struct rb_js_stream *stream, struct rb_command_publish *command)
{
    if (stream->config->allow_msg_counter) {
        command->total_bytes_max = server_payload_max(stream);
    }
}

/* Commands of release 0.1.0 do not have the limit. */
static uint32_t payload_max(const struct rb_js_stream *stream,
                            const struct rb_command_publish *command)
{
    return command->total_bytes_max == 0 ? server_payload_max(stream) : command->total_bytes_max;
}

bool rb_js_counter_add(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       const struct rb_js_headers *headers,
                       const struct rb_js_counter_value *before, struct rb_js_counted *ret_counted,
                       struct rb_js_outcome *outcome)
{
    struct rb_budget *budget = stream->budget;
    if (!rb_js_headers_has(headers, RB_JS_H_INCR)) {
        return rb_js_refuse(outcome, RB_JS_E_INCREMENT_MISSING, NULL);
    }
    struct rb_slice increment = headers->value[RB_JS_H_INCR], sources = before->sources;
    struct rb_slice total = before->total.len > 0 ? before->total : RB_S("0");
    struct from_source from = { .refused = false };
    rb_out_init(&from.increment, budget);
    rb_out_init(&from.sources, budget);
    bool good = true;
    if (rb_js_headers_has(headers, RB_JS_H_STREAM_SOURCE)) {
        good = read_source(command, headers->value[RB_JS_H_STREAM_SOURCE], sources, &from);
        increment = rb_out_slice(&from.increment);
        sources = rb_out_slice(&from.sources);
    }
    if (from.refused) {
        rb_js_stream_go_offline(stream, REFUSED_TEXT);
    }
    good = good && rb_decimal_valid(increment);
    if (!good || !build(stream, command, total, increment, sources, ret_counted)) {
        rb_js_refuse(outcome, good || from.refused ? RB_JS_E_RESOURCES : RB_JS_E_COUNTER_BROKEN,
                     NULL);
        good = false;
    }
    rb_out_deinit(&from.increment);
    rb_out_deinit(&from.sources);
    if (good && ret_counted->command.payload.len > payload_max(stream, command)) {
        rb_js_counted_free(stream, ret_counted);
        return rb_js_refuse(outcome, RB_JS_E_MSG_SIZE, NULL);
    }
    return good;
}

void rb_js_counted_free(struct rb_js_stream *stream, struct rb_js_counted *counted)
{
    if (counted->bytes != NULL) {
        rb_js_pools_give(&stream->account->js->pools, counted->bytes, counted->cap);
        counted->bytes = NULL;
    }
}

/* ---- checkpoints ---- */

bool rb_js_counters_save(const struct rb_js_counters *counters, const struct rb_js_stream *stream,
                         struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps)
{
    (void)rb_js_saved_begin(place, out);
    for (; *steps > 0; (*steps)--) {
        uint32_t at = (uint32_t)place->index;
        const struct rb_js_counter *counter = rb_map_next(&counters->map, &at);
        place->index = at;
        if (counter == NULL) {
            rb_js_saved_end(place, out);
            return true;
        }
        if (is_newest(stream, counter)) {
            struct rb_js_counter_value value = value_of(counter);
            rb_js_put_number(out, counter->seq);
            rb_js_put_text(out, subject_of(counter));
            rb_js_put_text(out, value.total);
            rb_js_put_text(out, value.sources);
            place->count++;
        }
    }
    return false;
}

enum rb_err rb_js_counter_load(struct rb_js_counters *counters, struct rb_reader *reader)
{
    uint64_t seq = rb_read_u64(reader);
    struct rb_slice subject = rb_js_get_text(reader);
    struct rb_js_counter_value value = { .total = rb_js_get_text(reader) };
    value.sources = rb_js_get_text(reader);
    if (!rb_reader_ok(reader) || subject.len > RB_MSGSTORE_SUBJECT_MAX) {
        return RB_ERR_CORRUPT;
    }
    return put_counter(counters, subject, seq, &value) ? RB_OK : RB_ERR_MEMORY;
}
