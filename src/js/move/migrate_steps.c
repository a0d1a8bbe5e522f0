/* migrate_steps.c - the steps of a migration (migrate.h), in their order. The table is at the end. */
#include <stdio.h>

#include "base/duration.h"
#include "js/api/api.h"
#include "js/move/move.h"
#include "js/move/migrate.h"
#include "js/lifecycle/lifecycle.h"
#include "ringbus/budget.h"
#include "ringbus/msgmove.h"

static constexpr uint64_t STREAM_PAUSE_NS =
    RB_SECOND_NS / 2; /* until the rename; well below an election's time */
static constexpr uint64_t STAY_NS = 2 * RB_SECOND_NS;
static constexpr uint64_t SLOW_STAY_NS = 30 * RB_SECOND_NS;
static constexpr uint64_t SPARE_DISK_BYTES = UINT64_C(32) << 20;

/* How much of its log a stream takes along. Beyond the first two it writes checkpoints instead. */
static const struct log_bound {
    uint64_t count, bytes;
} unprepared = { 16, 1u << 20 }, /* old entries may each need a read */
    prepared = { 4096, 1u << 20 }, longest = { 65536, 8u << 20 };

struct rb_js_stream *rb_js_migration_stream(const struct rb_js_migration *m,
                                            struct rb_js_account *account)
{
    struct rb_js_stream *const stream = rb_js_stream_any(account, m->name);
    return stream != nullptr && stream->life->migration == m ? stream : nullptr;
}

static bool has_sound_disk(const struct rb_js *js)
{
    struct rb_wal_stats log;
    rb_wal_stats(js->log, &log);
    const bool is_whole = log.damages == 0 && !rb_js_home_was_missing(js);
    const bool writes = !log.stopped && !log.full && log.failure == RB_OK;
    return is_whole && writes && rb_js_space_left(js, RB_JS_ORDINARY) > SPARE_DISK_BYTES;
}

bool rb_js_migration_suits(const struct rb_js *js, bool has_files)
{
    const bool has_started =
        js->ready_to_serve && js->taking == nullptr && js->homes->starting_count == 0;
    const bool stops = js->homes->closes || js->core->lame_duck;
    if (!has_started || stops || !rb_js_rehome_is_allowed(js)) {
        return false;
    }
    return rb_budget_is_ample(js->budget) && (!has_files || has_sound_disk(js));
}

/* For a step that has to wait, and can be given up. */
static enum rb_err wait_in_time(const struct rb_js *js, const struct rb_js_migration *m)
{
    return js->homes->closes             ? RB_ERR_CANCELED
           : js->now_ns < m->deadline_ns ? RB_ERR_BUSY
                                         : RB_ERR_TIMEOUT;
}

/* NULL: it cannot move any more. */
static struct rb_js_stream *leaving_stream(const struct rb_js *js, const struct rb_js_migration *m)
{
    struct rb_js_stream *const stream = rb_js_migration_stream(m, m->source_account);
    const bool is_unchanged =
        stream != nullptr && stream->account->enabled && stream->in_memory != m->has_files;
    const bool is_free =
        is_unchanged && rb_js_stream_is_movable(stream) && !rb_js_api_awaits_reader(stream);
    return is_free && rb_js_migration_suits(js, m->has_files) ? stream : nullptr;
}

static bool log_exceeds(const struct rb_js_stream *stream, struct log_bound bound)
{
    struct rb_wal *const log = stream->group.options.log;
    struct rb_wal_group_info info;
    return log != nullptr && rb_wal_group(log, stream->group.options.id, &info) &&
           (info.last - info.base > bound.count ||
            rb_wal_body_bytes(log, info.id, info.base + 1, info.last + 1) > bound.bytes);
}

/* Renames the stream's directory, or syncs the one that has it. */
static enum rb_err use_disk(struct rb_js *js, struct rb_js_migration *m, bool renames)
{
    struct rb_disk_op *const op = &m->work->op;
    if (m->step_ns != 0) {
        return op->in_flight ? RB_ERR_BUSY : op->err;
    }
    *op = (struct rb_disk_op){ .owner = &js->moving->migrations };
    const enum rb_err err = renames
                                ? rb_disk_rename(js->disk, op, m->work->from_name, m->work->to_name)
                                : rb_disk_sync_directory(js->disk, op, "streams");
    m->step_ns = err == RB_OK ? js->now_ns : 0;
    return err == RB_OK ? RB_ERR_BUSY : err;
}

/* ---- while the stream serves ---- */

static enum rb_err admit_stream(struct rb_js *js, struct rb_js_migration *m)
{
    if (!rb_js_migration_suits(js, m->has_files)) {
        return RB_ERR_DENIED;
    }
    struct rb_js_account *const account = rb_js_account_named(js, m->account_name);
    if (account == nullptr || (m->has_files && rb_msgmove_prepare(js->store_home) != RB_OK)) {
        return RB_ERR_MEMORY;
    }
    m->target_account = account;
    rb_js_account_hold(account);
    js->moving->host->open_account(js, account->account);
    return account->enabled ? RB_OK : RB_ERR_DENIED;
}

/* A follower is busy with a record for seconds, and a pause would delay the account's requests in vain. */
static enum rb_err await_record(struct rb_js *js, struct rb_js_migration *m)
{
    const struct rb_js_stream *const stream = leaving_stream(js, m);
    return stream == nullptr               ? RB_ERR_CANCELED
           : rb_js_rehome_is_ready(stream) ? RB_OK
                                           : wait_in_time(js, m);
}

/* A marked group counts only with its directory, which a stream without a checkpoint has not made durable. */
static enum rb_err sync_source(struct rb_js *js, struct rb_js_migration *m)
{
    return use_disk(js, m, false);
}

/* Writes checkpoints before the pause, so that the stream has few entries to take along. */
static enum rb_err shorten_log(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_stream *const stream = leaving_stream(js, m);
    if (stream == nullptr) {
        return RB_ERR_CANCELED;
    }
    if (m->step_ns == 0 && log_exceeds(stream, unprepared)) {
        m->saved_index = stream->group.applied;
        m->step_ns = rb_js_checkpoint_twice(stream) ? js->now_ns : 0;
        return wait_in_time(js, m);
    }
    /* A flooded stream may begin its next checkpoint at once. */
    return rb_js_stream_saves(stream) && rb_msgstore_durable_index(stream->store) < m->saved_index
               ? wait_in_time(js, m)
               : RB_OK;
}

/* The end of the pause needs a turn of each shard, so none may hang now. */
static enum rb_err probe_shards(struct rb_js *js, struct rb_js_migration *m)
{
    const struct rb_core_shards *const shards = &js->core->shards;
    m->cut = m->cut != 0 ? m->cut : shards->cut(shards->ctx);
    return shards->is_past(shards->ctx, m->cut) ? RB_OK : wait_in_time(js, m);
}

/* ---- its requests wait ---- */

/* Makes the account's home keep the requests about the stream. The pause and its deadline begin here. */
static enum rb_err pause_requests(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_account *const account = rb_js_account_named(js, m->account_name);
    if (account == nullptr) {
        return RB_ERR_MEMORY;
    }
    js->homes->pause_count++; /* first, as a report counts itself before it looks */
    if (js->homes->report_count > 0 || !rb_js_pause_begin(&m->work->pause, account, m->name)) {
        js->homes->pause_count--;
        return wait_in_time(js, m);
    }
    m->deadline_ns = js->now_ns + STREAM_PAUSE_NS;
    m->through_shards = m->source == m->account_home ? 0 : js->through_shards;
    m->yields = m->pauses = true;
    return RB_OK;
}

/* The migration follows the requests that were handed on before (calls.h). */
static enum rb_err follow_requests(struct rb_js *js, struct rb_js_migration *m)
{
    m->through_shards &= m->through_shards - 1;
    return RB_OK;
}

static enum rb_err await_requests(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_stream *const stream = leaving_stream(js, m);
    if (stream == nullptr) {
        return RB_ERR_CANCELED;
    }
    if (rb_js_api_has_requests(stream) || !rb_js_rehome_is_ready(stream)) {
        return wait_in_time(js, m);
    }
    stream->life->location->moving = true;
    rb_js_hold_begin(&m->work->at_source, stream->account, m->name);
    rb_js_hold_divert(&m->work->at_source, stream);
    rb_js_stream_pause(stream, true);
    return RB_OK;
}

/* ---- its messages wait, too ---- */

/* Takes the stream out of its home once it is idle. The source keeps its memory and disk space reserved for a return. */
static enum rb_err leave_source(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_migration_work *const work = m->work;
    struct rb_js_stream *const stream = leaving_stream(js, m);
    if (stream == nullptr) {
        return RB_ERR_CANCELED;
    }
    const bool is_idle = !rb_js_api_has_reads(stream) && rb_js_stream_drain(stream) &&
                         !rb_js_api_has_requests(stream);
    if (!is_idle || !rb_js_rehome_is_ready(stream) || rb_js_states_are_queued(js)) {
        return wait_in_time(js, m);
    }
    if (m->step_ns == 0 && log_exceeds(stream, prepared) && rb_js_checkpoint_twice(stream)) {
        m->step_ns = js->now_ns;
        return RB_ERR_BUSY;
    }
    if (log_exceeds(stream, longest)) {
        return RB_ERR_LIMIT;
    }
    if (!rb_js_rehome_copy(stream, &work->rehoming) ||
        !rb_js_hold_stand_in(&work->at_source, stream)) {
        return RB_ERR_MEMORY;
    }
    if (m->has_files) {
        rb_js_copy_begin(&work->copy, stream, 0);
    }
    rb_js_rehome_leave(stream);
    rb_js_stream_leave(stream, &work->transit);
    rb_budget_force(js->budget,
                    work->transit.memory_bytes); /* nobody else may take these meanwhile */
    js->space.unsaved_bytes += work->transit.owed_bytes;
    m->left_ns = js->now_ns;
    m->moved = !m->has_files;
    return RB_OK;
}

static enum rb_err read_group(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_copy *const copy = &m->work->copy;
    const enum rb_err err = rb_js_copy_read(js, copy, SIZE_MAX);
    if (err == RB_ERR_BUSY || err == RB_ERR_FULL) {
        return wait_in_time(js, m);
    }
    m->work->records = rb_reader_over(rb_out_slice(&copy->records));
    return err;
}

static enum rb_err mark_group(struct rb_js *js, struct rb_js_migration *m)
{
    const enum rb_err err =
        rb_js_states_put(js, m->work->copy.group, RB_JS_STATE_MOVING, 0, RB_S("m"));
    return err == RB_ERR_FULL ? wait_in_time(js, m) : err;
}

static enum rb_err write_group(struct rb_js *js, struct rb_js_migration *m)
{
    const enum rb_err err = rb_js_copy_write(js, &m->target_group, &m->work->records);
    return err == RB_ERR_BUSY || err == RB_ERR_FULL ? wait_in_time(js, m) : err;
}

static enum rb_err await_mark(struct rb_js *js, struct rb_js_migration *m)
{
    const enum rb_err err = rb_js_states_durable(js);
    return err == RB_ERR_BUSY ? wait_in_time(js, m) : err;
}

/* Only an error of the device leaves the outcome of a rename open. */
static enum rb_err rename_directory(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_migration_work *const work = m->work;
    if (m->step_ns == 0) {
        char directory[RB_JS_DIRECTORY_MAX];
        rb_js_store_directory(work->transit.store_id, work->from_name);
        rb_js_store_directory(m->target_group, directory);
        (void)snprintf(work->to_name, sizeof(work->to_name), "../%u/%s", m->target, directory);
    }
    const enum rb_err err = use_disk(js, m, true);
    m->moved = err == RB_OK;
    m->in_doubt = err == RB_ERR_IO;
    return err;
}

/* Invariant 2. The driver may lack a descriptor or memory for a while. */
static enum rb_err sync_target(struct rb_js *js, struct rb_js_migration *m)
{
    const enum rb_err err = use_disk(js, m, false);
    if ((err == RB_ERR_LIMIT || err == RB_ERR_MEMORY || err == RB_ERR_SPACE) &&
        !js->homes->closes) {
        m->step_ns = 0;
        return RB_ERR_BUSY;
    }
    m->in_doubt = err != RB_OK;
    return err;
}

void rb_js_migration_uncount(struct rb_js_migration *m)
{
    struct rb_js *const js = m->source_account->js;
    struct rb_js_transit *const transit = &m->work->transit;
    rb_budget_give(js->budget, transit->memory_bytes);
    js->space.unsaved_bytes -= transit->owed_bytes;
    transit->memory_bytes = transit->owed_bytes = 0;
}

static enum rb_err release_stream(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_transit *const transit = &m->work->transit;
    rb_js_migration_uncount(m);
    transit->outdated = rb_js_peers_is_outdated(js->peers);
    if (m->moved) {
        transit->group = transit->store_id = m->target_group;
    }
    return RB_OK;
}

static struct rb_js_account *account_at_end(const struct rb_js_migration *m)
{
    return m->moved ? m->target_account : m->source_account;
}

/* False: memory refused, and the stream is still between the homes. */
static bool enter_home(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_migration_work *const work = m->work;
    struct rb_js_account *const account = account_at_end(m);
    struct rb_js_stream *const stream = work->transit.stream;
    struct rb_wal_stats log;
    if (!rb_js_transit_reserve(account) || !rb_js_rehome_arrive(&work->rehoming, account)) {
        return false;
    }
    rb_js_stream_arrive(&work->transit, account, js->store_home);
    rb_js_location_release(rb_js_location_move(stream->life->location, js->options.home));
    rb_js_hold_begin(&work->at_end, account, m->name);
    rb_js_hold_divert(&work->at_end, stream);
    rb_wal_stats(js->log, &log);
    if (!rb_js_hold_subscribe(&work->at_source, stream)) {
        rb_js_stream_go_offline(stream, "memory budget spent: its subjects are not subscribed");
    } else if (m->in_doubt) {
        rb_js_stream_go_offline(
            stream,
            "the disk has failed while the stream moved to another shard: start the server again");
    } else if (log.stopped && m->has_files) {
        rb_js_group_stop(&stream->group, RB_ERR_IO);
    }
    return true;
}

/* This turn may have begun before the source's last one, and the stream's times must not lie ahead. */
static enum rb_err arrive(struct rb_js *js, struct rb_js_migration *m)
{
    rb_js_reserve_open(js, true);
    const bool entered = js->now_ns >= m->left_ns && enter_home(js, m);
    rb_js_reserve_open(js, false);
    if (entered) {
        m->cut = js->core->shards.cut(js->core->shards.ctx);
    }
    return entered ? RB_OK : RB_ERR_BUSY;
}

static enum rb_err await_cut(struct rb_js *js, struct rb_js_migration *m)
{
    m->yields = js->core->shards.is_past(js->core->shards.ctx, m->cut);
    return m->yields ? RB_OK : RB_ERR_BUSY;
}

static enum rb_err stop_holding(struct rb_js *js, struct rb_js_migration *m)
{
    rb_js_hold_end(&m->work->at_source);
    return RB_OK;
}

static enum rb_err merge_holds(struct rb_js *js, struct rb_js_migration *m)
{
    rb_js_hold_merge(&m->work->at_end, &m->work->at_source, m->cut);
    return RB_OK;
}

/* ---- it serves again ---- */

/* Ends the pause in the home that keeps the stream, and gives it the messages that came meanwhile. */
static enum rb_err resume_stream(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_hold *const hold = m->left_ns != 0 ? &m->work->at_end : &m->work->at_source;
    struct rb_js_stream *const stream = rb_js_migration_stream(m, account_at_end(m));
    if (stream != nullptr && stream->paused) {
        rb_js_stream_pause(stream, false);
    }
    if (stream != nullptr && hold->account != nullptr) {
        if (!rb_js_hold_replay(hold, stream)) {
            return RB_ERR_BUSY;
        }
        stream->life->location->moving = false;
        (void)rb_js_stream_raise(stream); /* it may have missed that */
        js->review_record(stream);
    }
    rb_js_hold_deinit(hold);
    return RB_OK;
}

static enum rb_err resume_requests(struct rb_js *js, struct rb_js_migration *m)
{
    if (!rb_js_pause_end(&m->work->pause)) {
        return RB_ERR_BUSY;
    }
    js->homes->pause_count--;
    return RB_OK;
}

/* What the log refuses for good, or during a stop, is left to the next start. */
static enum rb_err settle_log(struct rb_js *js, const struct rb_js_migration *m, uint64_t group,
                              bool counts)
{
    if (group == 0 || m->in_doubt || !rb_js_has_state(js->log, group, RB_JS_STATE_MOVING, 0)) {
        return RB_OK;
    }
    if (!counts) {
        js->homes->clean_homes &= ~(UINT64_C(1) << js->options.home);
    }
    const enum rb_err err =
        counts
            ? rb_js_states_remove(js, group, RB_JS_STATE_MOVING, 0)
            : rb_js_states_write(js, &(struct rb_wal_record){ RB_WAL_GROUP_DROP, .group = group });
    const bool passes = err == RB_ERR_FULL || err == RB_ERR_SPACE || err == RB_ERR_MEMORY;
    return passes && !js->homes->closes ? RB_ERR_BUSY : RB_OK;
}

static enum rb_err settle_target(struct rb_js *js, struct rb_js_migration *m)
{
    if (settle_log(js, m, m->target_group, m->moved) != RB_OK) {
        return RB_ERR_BUSY;
    }
    struct rb_js_stream *const stream = rb_js_migration_stream(m, m->target_account);
    if (stream != nullptr) {
        stream->life->migration = nullptr;
    }
    rb_js_account_release(m->target_account);
    m->target_account = nullptr;
    return RB_OK;
}

static enum rb_err settle_source(struct rb_js *js, struct rb_js_migration *m)
{
    struct rb_js_stream *const stream = rb_js_migration_stream(m, m->source_account);
    if (stream != nullptr) {
        stream->life->stays_until_ns =
            js->now_ns + (m->err == RB_ERR_TIMEOUT ? SLOW_STAY_NS : STAY_NS);
    }
    return m->work->copy.read.in_flight ? RB_ERR_BUSY
                                        : settle_log(js, m, m->work->copy.group, !m->moved);
}

/* ---- the order ---- */

static bool moves_files(const struct rb_js_migration *m)
{
    return m->err == RB_OK && m->has_files;
}

static bool has_shards_ahead(const struct rb_js_migration *m)
{
    return m->through_shards != 0;
}

static bool has_left(const struct rb_js_migration *m)
{
    return m->left_ns != 0;
}

static bool has_paused(const struct rb_js_migration *m)
{
    return m->pauses;
}

static bool was_admitted(const struct rb_js_migration *m)
{
    return m->target_account != nullptr;
}

static bool in_any_case(const struct rb_js_migration *m)
{
    return true;
}

const struct rb_js_migration_step rb_js_migration_steps[] = {
    { RB_JS_AT_SOURCE, await_record },
    { RB_JS_AT_TARGET, admit_stream },
    { RB_JS_AT_SOURCE, sync_source, moves_files },
    { RB_JS_AT_SOURCE, shorten_log, moves_files },
    { RB_JS_AT_SOURCE, probe_shards },
    { RB_JS_AT_ACCOUNT, pause_requests },
    { RB_JS_AT_SHARDS, follow_requests, has_shards_ahead },
    { RB_JS_AT_SOURCE, await_requests },
    { RB_JS_AT_SOURCE, leave_source },
    { RB_JS_AT_SOURCE, read_group, moves_files },
    { RB_JS_AT_SOURCE, mark_group, moves_files },
    { RB_JS_AT_TARGET, write_group, moves_files },
    { RB_JS_AT_SOURCE, await_mark, moves_files },
    { RB_JS_AT_SOURCE, rename_directory, moves_files },
    { RB_JS_AT_TARGET, sync_target, moves_files },
    { RB_JS_AT_SOURCE, release_stream, has_left },
    { RB_JS_AT_END, arrive, has_left, .hurries = true },
    { RB_JS_AT_END, await_cut, has_left, .hurries = true },
    { RB_JS_AT_SOURCE, stop_holding, has_left },
    { RB_JS_AT_END, merge_holds, has_left },
    { RB_JS_AT_END, resume_stream, has_paused, .hurries = true },
    { RB_JS_AT_ACCOUNT, resume_requests, has_paused, .hurries = true },
    { RB_JS_AT_TARGET, settle_target, was_admitted },
    { RB_JS_AT_SOURCE, settle_source, in_any_case },
    { RB_JS_AT_SOURCE, nullptr, in_any_case },
};
