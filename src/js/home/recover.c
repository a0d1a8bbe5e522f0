/* recover.c - restores streams from the log and the stores when the server starts.
 *
 *   log open --> home states --> moves of the last start are settled (move/arrive.c) --> each group:
 *     its record is read --> stream created, store opened, checkpoint loaded
 *                        --> entries after the checkpoint are read and applied
 *   all homes are done --> streams move to other homes (move.c), and are recovered there
 *   all homes are done --> expired messages removed --> subscribed, served
 *
 * 1. A few groups are recovered at once (recover_rounds.c). Each has two reads of the log: while the entries
 *    of one are applied, the other is in flight. A job that ends earlier is freed when its last
 *    read completes.
 * 2. Entries that the log lost do not matter if the checkpoint has their effects. Others are
 *    skipped (pass_lost() in recover_job.c): the stream is served without them, and the server logs
 *    that. A replay that skips entries has to give the same stream each time, so its end is
 *    recorded in the log (RB_JS_STATE_PASSED) before the log drops the record of its damage.
 * 3. The record of a stream is in the log twice, and in its checkpoint (recover_find.c). A lost
 *    copy is written again. If the log was damaged or is empty, recovery also searches the
 *    directory for streams.
 * 4. Files that no record names are left alone, since they may belong to a damaged stream.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/nuid.h"
#include "js/home/home_inside.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/spare.h"
#include "js/meta/meta.h"
#include "js/remote/remote.h"
#include "js/stream/stream.h"
#include "js/takeover/takeover.h"
#include "ringbus/check.h"

#define NAMES_BYTES_FIRST 1024u
#define NAMES_BYTES (1u << 20)

void rb_js_start_fail(struct rb_js *js, const char *what, enum rb_err err)
{
    if (!js->failed) {
        js->failed = true;
        (void)snprintf(js->failure, sizeof(js->failure), "%s: %s", what, rb_err_text(err));
        rb_log_err(js->text_log, "JetStream cannot start: %s", js->failure);
    }
}

static void skip_ids(struct rb_js *js, uint64_t until)
{
    js->states->next_group = until > js->states->next_group ? until : js->states->next_group;
}

static bool add_group(struct rb_js *js, const struct rb_wal_group_info *info)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    if (start->group_count == start->group_cap &&
        !RB_GROW(js->budget, start->groups, start->group_cap, 64)) {
        return false;
    }
    skip_ids(js, info->id + 1);
    start->groups[start->group_count++] = *info;
    return true;
}

bool rb_js_recover_add(struct rb_js *js, uint64_t group)
{
    struct rb_wal_group_info info;
    if (!rb_wal_group(js->log, group, &info)) {
        return true;
    }
    rb_js_home(js)->start.total += info.last - info.base;
    return add_group(js, &info);
}

/* Unlike rb_js_has_state(), also true if the log has lost the body. */
static bool lists_state(struct rb_js *js, uint8_t type, uint64_t key)
{
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(js->log, RB_JS_HOME_GROUP, &at)) {
        if (at.type == type && at.key == key) {
            return true;
        }
    }
    return false;
}

/* Adds groups that have a store but are missing in the log. */
static void on_names(struct rb_js *js, uint64_t bytes)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    for (uint64_t at = 0; at < bytes; at += strlen(start->names + at) + 1) {
        char *end;
        struct rb_wal_group_info info = { .id = strtoull(start->names + at, &end, 10) }, known;
        if (*end == '\0' && info.id > RB_JS_HOME_GROUP && info.id < UINT64_MAX / 2 &&
            !rb_wal_group(js->log, info.id, &known) &&
            !lists_state(js, RB_JS_STATE_DROPPING, info.id) && !rb_js_store_used(js, info.id) &&
            !add_group(js, &info)) {
            rb_js_start_fail(js, "its groups cannot be listed", RB_ERR_MEMORY);
            break;
        }
    }
    rb_free(js->budget, start->names, start->names_cap);
    start->names = NULL;
    start->looked = true;
}

/* False: the listing has not begun. */
static bool list_stores(struct rb_js *js, uint32_t bytes)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    rb_free(js->budget, start->names, start->names_cap);
    start->names = rb_alloc(js->budget, bytes);
    start->names_cap = bytes;
    return start->names != NULL &&
           rb_disk_list(js->disk, &start->op, "streams", start->names, bytes) == RB_OK;
}

/* Lists the directory of stores if needed. True: that is under way. */
static bool look_for_stores(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    if (start->looked || (start->damages == 0 && start->group_count > 0)) {
        return false;
    }
    if (start->names != NULL || list_stores(js, NAMES_BYTES_FIRST)) {
        return true;
    }
    on_names(js, 0);
    return false;
}

enum rb_err rb_js_recover_init(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    rb_js_rounds_init(&start->rounds);
    start->started_ns = js->now_ns;
    start->op.owner = js;
    return rb_disk_make_directory(js->disk, &start->op, "streams");
}

void rb_js_recover_disk(struct rb_js *js, struct rb_disk_op *op)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    enum rb_err err = op->err;
    if (op == &js->moving->settling.op) {
        return;
    }
    if (op->kind == RB_DISK_RENAME) {
        rb_js_move_renamed(js, op);
        return;
    }
    if (op->kind == RB_DISK_LIST) {
        if (err != RB_ERR_FULL || start->names_cap == NAMES_BYTES ||
            !list_stores(js, NAMES_BYTES)) {
            on_names(js, err == RB_OK ? op->size : 0);
        }
        return;
    }
    if (err == RB_OK && op->kind == RB_DISK_MAKE_DIRECTORY) {
        err = rb_disk_sync_directory(js->disk, op, ".");
        if (err == RB_OK) {
            return;
        }
    }
    if (err != RB_OK) {
        rb_js_start_fail(js, "its directory for streams cannot be made", err);
        return;
    }
    start->has_directory = true;
}

/* ---- the list of groups ---- */

void rb_js_recover_begin(struct rb_js *js)
{
    struct rb_wal_group_info info;
    rb_assert(!js->ready_to_serve && rb_js_home(js)->start.log_opened);
    for (uint32_t at = 0; rb_wal_group_next(js->log, &at, &info);) {
        skip_ids(js, info.id + 1);
        if (info.id != RB_JS_HOME_GROUP &&
            !rb_js_has_state(js->log, info.id, RB_JS_STATE_MOVING, 0) &&
            !rb_js_recover_add(js, info.id)) {
            rb_js_start_fail(js, "its groups cannot be listed", RB_ERR_MEMORY);
            return;
        }
    }
}

/* Handles directories whose removal was recorded: removes those that no group uses; for the others the
 * drop, or the move, did not happen. */
static bool remove_dropped(struct rb_js *js)
{
    uint64_t keys[64];
    uint32_t count = 0;
    bool good = true;
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(js->log, RB_JS_HOME_GROUP, &at)) {
        if (at.type == RB_JS_STATE_DROPPING && count < _Countof(keys)) {
            keys[count++] = at.key;
        } else if (at.type == RB_JS_STATE_DROPPING && js->meta != nullptr &&
                   !rb_js_store_used(js, at.key)) { /* a take-over may leave thousands */
            skip_ids(js, at.key + 1);
            good &= rb_js_spare_discard(js, at.key);
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        skip_ids(js, keys[i] + 1);
        if (rb_js_store_used(js, keys[i])) {
            rb_js_files_unmark(js, keys[i]);
        } else {
            rb_log_inf(js->text_log,
                       "JetStream: the files in streams/%llu are removed: they were given up "
                       "before the last stop",
                       (unsigned long long)keys[i]);
            good &= rb_js_files_remove(js, keys[i]) == RB_OK;
        }
    }
    return good;
}

void rb_js_recover_damage(struct rb_js *js, const struct rb_wal_damage *damage)
{
    if (damage->missing_serial == 0) {
        rb_log_err(js->text_log,
                   "JetStream: the log is damaged: %s, %llu bytes at %llu (batches %llu from %llu)",
                   damage->file, (unsigned long long)damage->bytes,
                   (unsigned long long)damage->offset, (unsigned long long)damage->batches,
                   (unsigned long long)damage->first_batch);
    } else {
        rb_log_err(js->text_log, "JetStream: the log is damaged: %s is missing", damage->file);
    }
    struct rb_js_start *const start = &rb_js_home(js)->start;
    start->damages++;
    if (damage->missing_serial != 0 && start->missing_count < RB_WAL_DAMAGES_MAX) {
        start->missing[start->missing_count++] = damage->missing_serial;
    }
}

/* ---- all of it ---- */

/* True if the server ended during the stream's restore; the partial stream is deleted. */
static bool half_restored(const struct rb_js_stream *stream)
{
    struct rb_slice prefix = RB_S("_RESTORE_.");
    const struct rb_doc_strings *subjects = &stream->config->subjects;
    return !stream->replicated &&
           (rb_js_metadata_is_recovering(&stream->config->metadata) ||
            (subjects->count == 1 && subjects->items[0].len == prefix.len + RB_NUID_LEN &&
             memcmp(subjects->items[0].ptr, prefix.ptr, prefix.len) == 0));
}

static void drop_half_restored(struct rb_js_stream *stream)
{
    rb_log_wrn(
        stream->account->js->text_log,
        "JetStream stream \"%.*s\" of account \"%.*s\" is removed: its restore was not finished",
        RB_S_ARG(stream->name), RB_S_ARG(stream->account->ledger->name));
    rb_js_stream_drop(stream);
}

static const char *with_commas(char out[32], uint64_t value)
{
    char digits[24];
    size_t len = (size_t)snprintf(digits, sizeof(digits), "%llu", (unsigned long long)value);
    size_t at = 0;
    for (size_t i = 0; i < len; i++) {
        if (i > 0 && (len - i) % 3 == 0) {
            out[at++] = ',';
        }
        out[at++] = digits[i];
    }
    out[at] = '\0';
    return out;
}

/* Logs a recovered stream with nats-server's text, which tools wait for. Streams are recovered side
 * by side, so the time is that of all. */
static void log_restored(const struct rb_js_stream *stream, uint64_t ms)
{
    struct rb_msgstore_state state;
    char text[32];
    rb_msgstore_state(stream->store, &state);
    rb_log_inf(stream->account->js->text_log,
               "  Restored %s messages for stream '%.*s > %.*s' in %llums",
               with_commas(text, state.messages), RB_S_ARG(stream->account->ledger->name),
               RB_S_ARG(stream->name), (unsigned long long)ms);
}

static void expired(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    const struct rb_js_stream *const stream =
        RB_CONTAINER(waiter, struct rb_js_replier, waiter)->ctx;
    rb_assert(rb_js_home(stream->account->js)->start.expiring > 0);
    rb_js_home(stream->account->js)->start.expiring--;
}

/* Removes messages that expired while the server was down, before clients can get them. With a
 * damaged log, which accepts nothing yet, that happens later. */
static void expire_all(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    RB_JS_EACH_STREAM (stream, js) {
        if (stream->phase == RB_JS_STREAM_OPENING && start->damages == 0 &&
            !half_restored(stream) && rb_js_takeover_left(stream) == RB_JS_LEFT_NOTHING &&
            rb_js_stream_expire_first(stream, expired)) {
            start->expiring++;
        }
    }
}

/* True: a take-over has made the stream, and it does not serve. */
static bool set_aside(struct rb_js_stream *stream)
{
    const enum rb_js_takeover_left left = rb_js_takeover_left(stream);
    if (left == RB_JS_LEFT_COPY) {
        stream->life->imported = true;
        stream->life->step = RB_JS_LIFE_LIVES;
    } else if (left == RB_JS_LEFT_DEBRIS) {
        rb_js_stream_drop(stream);
    }
    return left != RB_JS_LEFT_NOTHING;
}

static void finish(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    uint64_t ms = (js->now_ns - start->started_ns) / 1000000;
    uint32_t streams = 0;
    bool all_replicated = js->peers != NULL;
    RB_JS_EACH_STREAM (stream, js) {
        if (set_aside(stream)) {
            continue;
        }
        streams += !stream->account->hidden;
        all_replicated &= stream->replicated;
        if (stream->phase == RB_JS_STREAM_OPENING && half_restored(stream)) {
            drop_half_restored(stream);
        } else if (stream->phase == RB_JS_STREAM_OPENING) {
            rb_js_stream_opened(stream);
            if (!stream->account->hidden) {
                log_restored(stream, ms);
            }
            /* Forced for a damaged stream, whose checkpoints may be lost and whose log may be
             * shorter than it. For others, a checkpoint after a long replay avoids a second one. */
            rb_js_checkpoint(stream, stream->life->damaged);
            (void)rb_js_staging_end(stream);
        }
    }
    for (uint32_t i = 0; i < start->missing_count; i++) {
        rb_js_home_note_missing(js, start->missing[i], all_replicated);
    }
    rb_js_home(js)->damaged = start->damages > 0 && js->peers != NULL;
    if (start->damages > 0 && !rb_js_home(js)->damaged) {
        rb_js_states_decided(js);
    }
    if (streams > 0) {
        rb_log_inf(js->text_log,
                   "JetStream: %u streams recovered in %llu ms, %llu commands applied", streams,
                   (unsigned long long)ms, (unsigned long long)start->done);
    }
    if (js->moving->moves.moved_count > 0) {
        rb_log_inf(js->text_log, "JetStream: %u streams have moved from %u/ to other shards",
                   js->moving->moves.moved_count, js->options.home);
    }
    rb_free(js->budget, start->groups, start->group_cap * sizeof(*start->groups));
    start->groups = NULL;
    js->ready_to_serve = true;
    RB_JS_EACH_STREAM (stream, js) {
        js->api.tell_state(stream->account, stream->name);
    }
    rb_wal_repeat_failed(js->log, js->peers != NULL);
    rb_js_upkeep_timer(js);
}

void rb_js_recover_read(struct rb_js *js, struct rb_wal_read *read)
{
    if (js->failed || js->closing) {
        return;
    }
    if (read->owner != NULL) {
        rb_js_job_was_read(read->owner, read);
        return;
    }
    /* The ids in use. */
    struct rb_reader reader =
        rb_reader_over(read->err == RB_OK && read->record_count == 1 ? read->records[0].body
                                                                     : rb_slice_of(NULL, 0));
    skip_ids(js, rb_read_u64(&reader));
    rb_js_home(js)->start.home_read = true;
}

/* Reads the ids in use. */
static void read_home(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    if (!lists_state(js, RB_JS_STATE_NEXT, 0)) {
        start->home_read = true;
        return;
    }
    struct rb_wal_read *const read = &start->ids_read;
    if (read->bytes == NULL) {
        *read = (struct rb_wal_read){ .bytes = rb_disk_alloc(js->disk, rb_wal_read_bytes(8)),
                                      .len = rb_wal_read_bytes(8),
                                      .records = &start->ids_record,
                                      .record_max = 1 };
    }
    if (read->bytes == NULL) {
        rb_js_start_fail(js, "no memory to read the log", RB_ERR_MEMORY);
        return;
    }
    const enum rb_err err = rb_wal_read_state(js->log, read, RB_JS_HOME_GROUP, RB_JS_STATE_NEXT, 0);
    start->ids_asked = err == RB_OK;
    /* continues above all known ids, with a margin of a thousand lost ones */
    if (err == RB_ERR_CORRUPT) {
        js->states->next_group += 1000;
        start->home_read = true;
    } else if (err != RB_OK && err != RB_ERR_FULL && err != RB_ERR_BUSY) {
        rb_js_start_fail(js, "the log cannot be read", err);
    }
}

/* True: the home knows its ids and its cluster. */
static bool read_own(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    bool failed = false;
    if (!start->home_read && !start->ids_asked) {
        read_home(js);
    }
    if (start->home_read && !js->failed && rb_js_meta_known(js, &failed)) {
        return true;
    }
    if (failed) {
        rb_js_start_fail(js, "its place in the cluster cannot be read or written", RB_ERR_IO);
    }
    return false;
}

static bool recover_own(struct rb_js *js)
{
    if (!rb_js_home(js)->start.listed) {
        rb_js_home(js)->start.listed = true;
        if (!remove_dropped(js)) {
            rb_js_start_fail(js, "files of deleted streams cannot be removed", RB_ERR_MEMORY);
            return false;
        }
    }
    if (look_for_stores(js) || !rb_js_rounds_turn(js) || rb_js_states_are_queued(js)) {
        return false;
    }
    if (js->meta != NULL && js->options.home == 0) {
        js->homes->pinned = rb_js_version_pins(js);
    }
    return rb_js_homes_reach(js->homes, js->options.home, RB_JS_HOME_RECOVERED);
}

/* No other server could reach a replica in a home without a shard. */
static bool has_retired(struct rb_js *js)
{
    const struct rb_js_homes *homes = js->homes;
    if (!rb_js_home_retires(homes, js->options.home)) {
        return true;
    }
    if (!rb_js_garbage_give_away(js)) {
        return false;
    }
    if (!homes->options.clustered) {
        return true;
    }
    RB_JS_EACH_STREAM (stream, js) {
        js->failed = true;
        (void)snprintf(
            js->failure, sizeof(js->failure),
            RB_JS_STREAM_TEXT
            " cannot move to another shard: start with `shards: %u` until it is repaired",
            RB_JS_STREAM_ARGS(stream), homes->options.home_count);
        return false;
    }
    return true;
}

static bool record_siblings(struct rb_js *js)
{
    enum rb_err err = rb_js_siblings_record(js);
    err = err == RB_OK && js->homes->options.home_count > 1 ? rb_js_states_durable(js) : err;
    if (err != RB_OK && err != RB_ERR_FULL && err != RB_ERR_BUSY) {
        rb_js_start_fail(js, "the log cannot be written", err);
    }
    return err == RB_OK;
}

/* True: the present step has ended. */
static bool run_step(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    struct rb_js_homes *homes = js->homes;
    switch (start->step) {
    case RB_JS_START_SETTLES:
        return read_own(js) && rb_js_arrivals_settle(js);
    case RB_JS_START_RECOVERS:
        start->recovered = recover_own(js);
        return start->recovered && !homes->options.inspects;
    case RB_JS_START_MOVES:
        rb_js_arrivals_turn(js);
        return rb_js_moves_turn(js) && rb_js_homes_reach(homes, js->options.home, RB_JS_HOME_MOVED);
    case RB_JS_START_SETTLES_MOVES:
        return rb_js_arrivals_settle(js);
    case RB_JS_START_RECOVERS_MOVED:
        return rb_js_rounds_turn(js) && !rb_js_states_are_queued(js) && has_retired(js) &&
               rb_js_homes_reach(homes, js->options.home, RB_JS_HOME_ARRIVED);
    case RB_JS_START_RECORDS_SIBLINGS:
        return record_siblings(js);
    case RB_JS_START_EXPIRES:
        break;
    }
    return false;
}

void rb_js_recover_turn(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    if (js->ready_to_serve || !start->log_opened || !start->has_directory || js->closing) {
        return;
    }
    start->goes_on = false;
    while (!js->failed && run_step(js)) {
        start->step++;
        rb_js_moves_end(js);
        if (start->step == RB_JS_START_MOVES) {
            rb_js_moves_begin(js);
        } else if (start->step == RB_JS_START_EXPIRES) {
            expire_all(js);
        } else {
            rb_js_arrivals_end(js);
        }
    }
    if (start->step == RB_JS_START_EXPIRES && start->expiring == 0 && !js->failed) {
        finish(js);
    }
}

bool rb_js_inspected(const struct rb_js *js)
{
    return js->homes->options.inspects && rb_js_home(js)->start.recovered;
}

bool rb_js_recover_idle(const struct rb_js *js)
{
    const struct rb_js_start *const start = &rb_js_home(js)->start;
    bool busy = start->ids_read.in_flight || start->op.in_flight ||
                js->moving->settling.op.in_flight || rb_js_moves_busy(js);
    RB_LIST_EACH (const struct rb_js_recovery, job, &start->rounds.running, link) {
        busy |= rb_js_job_busy(job);
    }
    return !busy && rb_js_states_idle(js);
}

struct rb_slice rb_js_progress(struct rb_js *js, char *out, size_t cap)
{
    char done[40], total[40];
    struct rb_js_start *const start = &rb_js_home(js)->start;
    if (js->ready_to_serve || js->failed) {
        return rb_slice_of(NULL, 0);
    }
    if (!start->log_opened) {
        struct rb_wal_stats stats;
        rb_wal_stats(js->log, &stats);
        int len = snprintf(out, cap, "reading the log, %llu of %llu MiB",
                           (unsigned long long)(stats.scanned_bytes >> 20),
                           (unsigned long long)(stats.log_bytes >> 20));
        return rb_slice_of(out, (size_t)len);
    }
    int len = snprintf(out, cap, "recovering %s of %s messages", with_commas(done, start->done),
                       with_commas(total, start->total));
    return rb_slice_of(out, (size_t)len < cap ? (size_t)len : cap - 1);
}

void rb_js_recover_deinit(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    rb_disk_free(js->disk, start->ids_read.bytes, start->ids_read.len);
    rb_js_rounds_end(js);
    rb_js_moves_end(js);
    rb_js_arrivals_end(js);
    rb_free(js->budget, start->groups, start->group_cap * sizeof(*start->groups));
    rb_free(js->budget, start->names, start->names_cap);
    rb_js_states_deinit(js);
}
