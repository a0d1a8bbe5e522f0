/* saved.c - a checkpoint's state beside the messages: everything that commands made of the
 * stream. Little-endian:
 *
 *   version, clock, id of the last message, configuration as JSON, ids seen, due messages,
 *   positions of sources, schedules, totals of counters, refused commands of fast batches (not in
 *   version 2), senders of dead letters (from version 4 on), next consumer's id, consumers,
 *   objects (objects.c; only of a stream that has used a bucket), kept senders (senders.c; only if there are any), time of creation, account, bytes of that name,
 *   FOOTER
 *
 * From 5 on, the version is the stream's (proto/protocol.h).
 * The last four are read from the end if the log has lost the stream's record. Stores of earlier
 * versions do not have them. A replica has its part of the record before them, that part's length,
 * and FOOTER_REPLICA.
 */
#include "base/number.h"
#include "js/consumer/consumer.h"
#include "js/group/saved.h"
#include "js/state/state_inside.h"
#include "js/state/tables.h"
#include "js/states.h"
#include "js/stream/growth.h"

#define VERSION_WITH_SETTINGS 4u
/* In the next consumer's id: the state has the layout of version 5, but no leader has raised the log to that. */
#define LOG_UNRAISED (UINT64_C(1) << 63)
#define VERSION_WITHOUT_FAST 2u
#define FOOTER UINT64_C(0x31305453534A4252)         /* "RBJSST01" */
#define FOOTER_REPLICA UINT64_C(0x32305453534A4252) /* "RBJSST02" */

static void save_head(const struct rb_js_stream *stream, struct rb_out *out)
{
    struct rb_out config;
    rb_js_put_number(out, rb_max(stream->group.version, RB_PROTOCOL_PREVIOUS));
    rb_js_put_number(out, stream->clock_ns);
    rb_js_put_text(out, stream->state->last_msg_id);
    rb_out_init(&config, out->budget);
    rb_doc_write(&config, &rb_js_stream_config_type, stream->config);
    rb_js_put_text(out, rb_out_slice(&config));
    out->failed |= config.failed;
    rb_out_deinit(&config);
}

void rb_js_stream_save_consumers(const struct rb_js_stream *stream, struct rb_out *out)
{
    rb_js_put_number(out,
                     stream->consumers.next_id | (stream->group.version == 0 ? LOG_UNRAISED : 0));
    rb_js_put_number(out, rb_list_count(&stream->consumers.all));
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        rb_js_consumer_save(consumer, out);
    }
}

static void save_rest(const struct rb_js_stream *stream, struct rb_out *out)
{
    rb_js_fast_save(stream, out);
    rb_js_senders_save(&stream->state->senders, out);
    rb_js_stream_save_consumers(stream, out);
}

static void save_footer(const struct rb_js_stream *stream, struct rb_out *out)
{
    struct rb_slice account = stream->account->ledger->name, replica = stream->group_origin;
    if (replica.len > 0) {
        rb_out_put(out, replica);
        rb_js_put_number(out, replica.len);
    }
    rb_js_put_number(out, stream->created_ns);
    rb_out_put(out, account);
    rb_js_put_number(out, account.len);
    rb_js_put_number(out, replica.len > 0 ? FOOTER_REPLICA : FOOTER);
}

bool rb_js_stream_save(const struct rb_js_stream *stream, struct rb_js_blob *blob, uint32_t *steps)
{
    const struct rb_js_state *const state = stream->state;
    struct rb_out *out = &blob->out;
    struct rb_js_saved_place *place = &blob->place;
    if (blob->part == RB_JS_SAVE_HEAD) {
        save_head(stream, out);
        blob->part = RB_JS_SAVE_IDS;
        blob->ids_at = out->len;
    }
    if (blob->part == RB_JS_SAVE_IDS) {
        if (!rb_js_dedup_save(&state->dedup, place, out, steps)) {
            return false;
        }
        blob->part = RB_JS_SAVE_LIFETIMES;
        blob->ids_end = out->len;
    }
    if (blob->part == RB_JS_SAVE_LIFETIMES) {
        if (!rb_js_expiry_save(&state->expiry, stream->config->allow_msg_ttl, &blob->list, place,
                               out, steps)) {
            return false;
        }
        rb_js_positions_save(&state->positions, out);
        blob->part = RB_JS_SAVE_SCHEDULES;
    }
    if (blob->part == RB_JS_SAVE_SCHEDULES) {
        if (!rb_js_schedules_save(stream, place, out, steps)) {
            return false;
        }
        blob->part = RB_JS_SAVE_COUNTERS;
    }
    if (blob->part == RB_JS_SAVE_COUNTERS) {
        if (!rb_js_counters_save(&state->counters, stream, place, out, steps)) {
            return false;
        }
        save_rest(stream, out);
        blob->part = RB_JS_SAVE_OBJECTS;
        blob->list = 0;
    }
    if (blob->part == RB_JS_SAVE_OBJECTS) {
        if (!rb_js_objects_save(&state->objects, &blob->list, place, out, steps)) {
            return false;
        }
        blob->part = RB_JS_SAVE_SENDERS;
    }
    if (!rb_js_senders_save_rest(&state->senders, place, out, steps)) {
        return false;
    }
    save_footer(stream, out);
    return true;
}

void rb_js_stream_put_record(struct rb_out *out, uint64_t created_ns, struct rb_slice account,
                             struct rb_slice name, struct rb_slice config, struct rb_slice replica)
{
    rb_js_put_number(out, replica.len > 0 ? RB_JS_STATE_REPLICA : RB_JS_STATE_VERSION);
    rb_js_put_number(out, created_ns);
    rb_js_put_text(out, account);
    rb_js_put_text(out, name);
    rb_js_put_text(out, config);
    if (replica.len > 0) {
        rb_js_put_text(out, replica);
    }
}

/* The part of a replica's record, which ends at `at`; empty: there is none. */
static struct rb_slice find_replica(struct rb_slice blob, size_t at)
{
    struct rb_reader length = rb_reader_over(rb_slice_of(blob.ptr + at - 8, 8));
    uint64_t len = rb_read_u64(&length);
    return len > at - 8 ? rb_slice_of(NULL, 0) : rb_slice_of(blob.ptr + at - 8 - len, (size_t)len);
}

struct footer {
    struct rb_slice before, replica, account;
    uint64_t created_ns;
};

/* False: the blob has none. */
static bool read_footer(struct rb_slice blob, struct footer *ret_footer)
{
    if (blob.len < 24) {
        return false;
    }
    struct rb_reader end = rb_reader_over(rb_slice_of(blob.ptr + blob.len - 16, 16));
    uint64_t account_bytes = rb_read_u64(&end), footer = rb_read_u64(&end);
    if ((footer != FOOTER && footer != FOOTER_REPLICA) || account_bytes > blob.len - 24) {
        return false;
    }
    size_t at = blob.len - 24 - (size_t)account_bytes;
    struct rb_slice replica = { 0 };
    if (footer == FOOTER_REPLICA) {
        replica = at < 8 ? replica : find_replica(blob, at);
        if (replica.len == 0) {
            return false;
        }
    }
    end = rb_reader_over(rb_slice_of(blob.ptr + at, blob.len - at));
    ret_footer->before =
        rb_slice_of(blob.ptr, replica.len > 0 ? (size_t)(replica.ptr - blob.ptr) : at);
    ret_footer->replica = replica;
    ret_footer->created_ns = rb_read_u64(&end);
    ret_footer->account = rb_read_slice(&end, (size_t)account_bytes);
    return true;
}

bool rb_js_stream_find_record(struct rb_slice blob, struct rb_out *out)
{
    struct rb_reader reader = rb_reader_over(blob);
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    (void)rb_read_slice(&reader, 16);
    (void)rb_js_get_text(&reader);
    struct rb_slice json = rb_js_get_text(&reader);
    struct footer footer;
    if (!rb_reader_ok(&reader) || !read_footer(blob, &footer) ||
        rb_js_stream_read_config(json, &arena, &config) != RB_OK) {
        return false;
    }
    rb_js_stream_put_record(out, footer.created_ns, footer.account, config->name, json,
                            footer.replica);
    rb_arena_destroy(arena);
    return !out->failed;
}

static enum rb_err load_config(struct rb_js_stream *stream, struct rb_slice json)
{
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    enum rb_err err = rb_js_stream_read_config(json, &arena, &config);
    if (err != RB_OK) {
        return err;
    }
    if (config->storage != stream->config->storage || !rb_slice_equal(config->name, stream->name)) {
        err = RB_ERR_CORRUPT;
    } else {
        err = rb_js_stream_set_config(stream, arena, config);
    }
    if (err != RB_OK) {
        rb_arena_destroy(arena);
    }
    return err;
}

enum rb_err rb_js_stream_load_consumers(struct rb_js_stream *stream, struct rb_reader *reader)
{
    stream->consumers.next_id = (uint32_t)rb_read_u64(reader);
    uint64_t count = rb_read_u64(reader);
    for (uint64_t i = 0; i < count && rb_reader_ok(reader); i++) {
        enum rb_err err = rb_js_consumer_load(stream, reader);
        if (err != RB_OK) {
            return err;
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}

/* By their usual sizes in a checkpoint. */
void rb_js_state_count(struct rb_js_stream *stream)
{
    const struct rb_js_state *const state = stream->state;
    stream->usage.table_bytes =
        state->dedup.id_bytes + UINT64_C(24) * state->dedup.map.count +
        UINT64_C(16) * state->expiry.heap.len + state->objects.saved_bytes +
        UINT64_C(80) * (state->counters.map.count + state->schedules.map.count);
    rb_js_growth_count(stream);
}

struct saved_head {
    uint64_t version, clock_ns;
    struct rb_slice id, config, rest;
};

static enum rb_err read_head(struct rb_slice blob, struct saved_head *head)
{
    struct rb_reader reader = rb_reader_over(blob);
    head->version = rb_read_u64(&reader);
    head->clock_ns = rb_read_u64(&reader);
    head->id = rb_js_get_text(&reader);
    head->config = rb_js_get_text(&reader);
    head->rest = rb_reader_rest(&reader);
    if (head->version < VERSION_WITHOUT_FAST || head->version > RB_PROTOCOL_NEWEST) {
        return RB_ERR_UNSUPPORTED;
    }
    return rb_reader_ok(&reader) ? RB_OK : RB_ERR_CORRUPT;
}

enum rb_err rb_js_stream_load_begin(struct rb_js_stream *stream, struct rb_slice blob)
{
    struct saved_head head;
    enum rb_err err = read_head(blob, &head);
    struct footer footer;
    const struct rb_slice senders =
        rb_js_senders_find_rest(read_footer(blob, &footer) ? footer.before : RB_S(""));
    return err == RB_OK ? rb_js_tables_begin(stream, (uint32_t)head.version, head.rest, senders)
                        : err;
}

enum rb_err rb_js_stream_load_end(struct rb_js_stream *stream, struct rb_slice blob)
{
    struct saved_head head;
    enum rb_err err = read_head(blob, &head);
    struct rb_reader reader = rb_reader_over(rb_js_tables_swap(stream));
    stream->clock_ns = head.clock_ns;
    stream->group.version = head.version > VERSION_WITH_SETTINGS ? (uint32_t)head.version : 0;
    rb_js_positions_loaded(&stream->state->positions, head.clock_ns);
    if (err == RB_OK) {
        err = load_config(stream, head.config);
    }
    if (err == RB_OK) {
        err = rb_js_remember_id(stream, head.id) ? RB_OK : RB_ERR_MEMORY;
    }
    if (err == RB_OK && head.version != VERSION_WITHOUT_FAST) {
        err = rb_js_fast_load(stream, &reader);
    }
    if (err == RB_OK && head.version >= VERSION_WITH_SETTINGS) {
        err = rb_js_senders_load(&stream->state->senders, stream->budget, &reader);
    }
    struct rb_reader ahead = reader;
    if ((rb_read_u64(&ahead) & LOG_UNRAISED) != 0) {
        stream->group.version = 0;
    }
    err = err == RB_OK ? rb_js_stream_load_consumers(stream, &reader) : err;
    err = err == RB_OK ? rb_js_objects_load(stream, &reader) : err;
    rb_js_state_count(stream);
    const uint64_t bytes = rb_js_checkpoint_size(stream);
    rb_js_growth_saved(stream, rb_msgstore_durable_index(stream->store) > 0 ? bytes : 0);
    rb_js_growth_saved(stream, bytes);
    return err;
}

enum rb_err rb_js_stream_load(struct rb_js_stream *stream, struct rb_slice blob)
{
    enum rb_err err = rb_js_stream_load_begin(stream, blob);
    if (err == RB_OK) {
        err = rb_js_tables_finish(stream);
    }
    if (err != RB_OK) {
        rb_js_tables_drop(stream);
        return err;
    }
    return rb_js_stream_load_end(stream, blob);
}
