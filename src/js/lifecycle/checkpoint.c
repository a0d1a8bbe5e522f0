/* checkpoint.c - decides when to write a stream's checkpoint, after which the log can drop entries.
 *
 * A restart applies the log's entries after the newest checkpoint, so the bytes that a stream logs
 * between two checkpoints determine the time of a restart. A stream is checkpointed
 * - when that is log_bytes_max (js/space.h), but not before it is 1 / COST_PARTS of what the checkpoint writes: that
 *   bounds the writing;
 * - when its entries keep the log's oldest file from being reused: from the size of
 *   PINNED_FILES_CHEAP large files on when that costs little, from PINNED_FILES on in any case, and from one
 *   on when the log is mostly padding;
 * - when the log has more than ENTRIES_MAX entries, many of them its own, and the writing stays
 *   within that bound: each entry takes memory in the log and in a store's index until two
 *   checkpoints have it;
 * - when it pauses while changed pages of its index take much memory, as after a filtered purge;
 *   at once if memory is short;
 * - when disk or memory is used up, and the stream has changed or keeps files without messages;
 * - when it begins and ends to stage large messages (staging.c);
 * - when a message of its home is erased (home/erasure.c);
 * - when its store or the log keeps disk space that it does not need (reclaim.c);
 * - at the end.
 * The state of a stream beside its messages may be long; then it is written in slices, and
 * meanwhile no command is applied. The log drops entries up to the checkpoint before the newest
 * (msgstore.h, rule 3), so a stream that pins the log is checkpointed twice.
 */
#include "base/steps.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"
#include "js/lifecycle/outline.h"
#include "ringbus/msgstage.h"
#include "ringbus/msgview.h"
#include "js/stream/growth.h"
#include "ringbus/msgtidy.h"

#define LOOK_PARTS 4u /* of log_bytes_max, after which the cost of a checkpoint is computed again */
#define COST_PARTS 2u
#define PINNED_FILES_CHEAP 12u
#define PINNED_FILES 16u
#define CHEAP_BYTES (1u << 20)
#define ENTRIES_MAX (1u << 19)
#define OWN_ENTRIES_MIN (1u << 14)
#define CHANGED_BYTES (128u << 20)
#define CHANGED_PERIOD_NS UINT64_C(30000000000)
#define PAUSE_NS UINT64_C(5000000000)
#define PINNED_MAX 64u
#define PINNED_FEW 8u
#define RETRY_NS UINT64_C(5000000000) /* wait after a failed checkpoint */

/* The store has taken the blob. */
static void lend(struct rb_js_saving *saving)
{
    if (saving->blob.out.len > RB_MSGSTORE_BLOB_COPIED) {
        saving->lent = saving->blob.out.bytes;
        saving->lent_bytes = saving->blob.out.cap;
        rb_out_init(&saving->blob.out, saving->blob.out.budget);
    }
}

/* Frees a blob that the store does not need any more. */
static void free_written(struct rb_js_stream *stream)
{
    struct rb_js_saving *saving = &stream->life->saving;
    rb_out_deinit(&saving->outline);
    if (saving->lent == NULL) {
        return;
    }
    const struct rb_js *const js = stream->account->js;
    if (js->store_home == NULL) { /* the simulator has killed the server */
        rb_free(js->budget, saving->lent, saving->lent_bytes);
    } else {
        rb_msgstore_home_discard(js->store_home, saving->lent, saving->lent_bytes);
    }
    saving->lent = NULL;
}

/* A view keeps other checkpoints away while it is written. */
static void write_view(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    struct rb_out *out = &life->saving.blob.out;
    struct rb_js_replica_point *point = life->view_point;
    enum rb_err err = out->failed                    ? RB_ERR_MEMORY
                      : rb_js_parts_open(stream) > 0 ? RB_ERR_BUSY
                                                     : rb_js_replica_point(&stream->group, point);
    if (err == RB_OK) {
        err = rb_msgview_begin(stream->store, point->index, rb_out_slice(out));
    }
    if (err == RB_OK) {
        lend(&life->saving);
    }
    rb_js_saving_stop(stream);
    life->checkpointing = err == RB_OK;
    if (err != RB_OK) {
        stream->account->js->api.viewed(stream, err);
    }
}

static void give_state(struct rb_js_stream *stream)
{
    struct rb_js_saving *const saving = &stream->life->saving;
    struct rb_js_replica_point point;
    if (rb_js_parts_open(stream) == 0 && rb_js_replica_point(&stream->group, &point) == RB_OK) {
        saving->taker->take(saving->taker, &point, &saving->blob.out);
    }
    rb_js_saving_stop(stream);
}

static void write_out(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    struct rb_js *js = stream->account->js;
    struct rb_out *out = &life->saving.blob.out;
    if (life->saving.viewing) {
        write_view(stream);
        return;
    }
    if (life->saving.taker != nullptr) {
        give_state(stream);
        return;
    }
    /* Parts of a batch have changed nothing yet, and a replay needs them all. */
    uint64_t index = stream->group.applied - rb_js_parts_open(stream);
    if (rb_js_staging_keeps(stream)) {
        rb_msgstage_keep(stream->store);
    }
    rb_js_reclaim_choose_form(stream, js->closing || js->space.index_pressed ||
                                          stream->group.log_bytes >= js->space.log_bytes_max);
    enum rb_err err = out->failed ? RB_ERR_MEMORY
                                  : rb_msgstore_checkpoint(stream->store, index, rb_out_slice(out));
    if (err == RB_OK) {
        rb_js_outline_make(stream, index);
        lend(&life->saving);
        life->checkpointing = true;
        life->look_bytes = 0;
        stream->usage.saving_bytes = rb_js_checkpoint_size(stream);
        life->log_bytes_before = stream->group.log_bytes;
        stream->group.log_bytes = 0;
    } else if (err != RB_ERR_BUSY) {
        life->checkpoint_failed_ns = js->now_ns;
        rb_log_err(js->text_log, "JetStream stream \"%.*s\": checkpoint failed: %s",
                   RB_S_ARG(stream->name),
                   err == RB_ERR_LIMIT
                       ? "its message ids, lifetimes and consumers take more than 2 GiB; "
                         "shorten its duplicate_window"
                       : rb_err_text(err));
    }
    rb_js_saving_stop(stream);
}

void rb_js_saving_stop(struct rb_js_stream *stream)
{
    struct rb_js_saving *saving = &stream->life->saving;
    if (stream->state->frozen) {
        rb_js_group_pause(&stream->group, false);
    }
    saving->wanted = stream->state->frozen = saving->viewing = false;
    saving->taker = nullptr;
    rb_out_deinit(&saving->blob.out);
}

static void start(struct rb_js_stream *stream)
{
    struct rb_js_saving *saving = &stream->life->saving;
    saving->blob = (struct rb_js_blob){ 0 };
    rb_out_init(&saving->blob.out, stream->account->js->budget);
}

static bool has_state_to_save(const struct rb_js_stream *stream)
{
    return stream->store != NULL &&
           (stream->phase == RB_JS_STREAM_SERVING || stream->life->moving_out ||
            (stream->phase == RB_JS_STREAM_OPENING && stream->life->imported));
}

static bool run_checkpoint(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_stream *stream = RB_CONTAINER(chore, struct rb_js_life, saving.chore)->stream;
    struct rb_js_saving *saving = &stream->life->saving;
    if (!saving->wanted || !has_state_to_save(stream)) {
        bool viewing = saving->viewing;
        rb_js_saving_stop(stream);
        if (viewing) {
            stream->account->js->api.viewed(stream, RB_ERR_CANCELED);
        }
        return false;
    }
    if (rb_js_group_suspended(&stream->group) || stream->life->changing != NULL) {
        return true; /* once its command is done, or its consumers know its role */
    }
    if (!stream->state->frozen) {
        rb_js_group_pause(&stream->group, true);
        stream->state->frozen = true;
        start(stream);
    }
    rb_steps_take(steps);
    if (!rb_js_stream_save(stream, &saving->blob, &steps)) {
        return true;
    }
    write_out(stream);
    return false;
}

void rb_js_saving_init(struct rb_js_saving *saving)
{
    rb_chore_init(&saving->chore, "writing a stream's checkpoint", run_checkpoint);
}

/* Saves all at once if there is little, or if no client waits. */
static void begin_checkpoint(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    struct rb_js *js = stream->account->js;
    uint32_t steps = js->closing ? UINT32_MAX : js->core->chores.slice_steps;
    start(stream);
    if (rb_js_stream_save(stream, &life->saving.blob, &steps)) {
        write_out(stream);
        return;
    }
    bool viewing = life->saving.viewing;
    struct rb_js_state_taker *const taker = life->saving.taker;
    rb_js_saving_stop(stream); /* from the beginning, once no command is being applied */
    life->saving.wanted = true;
    life->saving.viewing = viewing;
    life->saving.taker = taker;
    rb_chores_add(&js->core->chores, &life->saving.chore);
}

/* A checkpoint would hide from the next start that messages are missing. */
static bool waits_for_snapshot(const struct rb_js_stream *stream)
{
    if (rb_js_remote_is_forgotten(stream)) {
        return true; /* after that start the replica could lead, and would drop their objects */
    }
    return stream->replicated && stream->group_origin.len > 0 && rb_msgstore_lacks(stream->store) &&
           (stream->group.replica == NULL || rb_js_group_status(&stream->group).damaged);
}

static bool may_begin(const struct rb_js_stream *stream)
{
    return !stream->life->checkpointing && !stream->life->saving.wanted &&
           stream->group.options.log != NULL && has_state_to_save(stream) &&
           !rb_js_group_suspended(&stream->group) /* its command is not finished */ &&
           !waits_for_snapshot(stream);
}

enum rb_err rb_js_checkpoint_view(struct rb_js_stream *stream, struct rb_js_replica_point *point)
{
    if (!may_begin(stream) || rb_js_parts_open(stream) > 0) {
        return RB_ERR_BUSY;
    }
    stream->life->view_point = point;
    stream->life->saving.viewing = true;
    begin_checkpoint(stream);
    return RB_OK;
}

void rb_js_checkpoint_give(struct rb_js_stream *stream, struct rb_js_state_taker *taker)
{
    if (may_begin(stream) && rb_js_parts_open(stream) == 0) {
        stream->life->saving.taker = taker;
        begin_checkpoint(stream);
    }
}

static bool failed_lately(const struct rb_js_stream *stream)
{
    uint64_t failed_ns = stream->life->checkpoint_failed_ns;
    return failed_ns != 0 && stream->account->js->now_ns < failed_ns + RETRY_NS;
}

bool rb_js_index_presses(const struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    return js->space.index_pressed && stream->store != NULL && stream->usage.messages > 0 &&
           rb_msgtidy_index_bytes(stream->store) >= CHEAP_BYTES &&
           (stream->life->checkpointing ||
            rb_msgstore_checkpoint_bytes(stream->store) >=
                rb_budget_left(js->budget) / 2 + stream->usage.counted_state_bytes);
}

/* Called with every command, so it has to be cheap. */
static bool is_worth_it(struct rb_js_stream *stream)
{
    uint64_t log_bytes = stream->group.log_bytes;
    const uint64_t bytes_max = stream->account->js->space.log_bytes_max;
    if (log_bytes < bytes_max || log_bytes < stream->life->look_bytes || failed_lately(stream)) {
        return false;
    }
    stream->life->look_bytes = log_bytes + bytes_max / LOOK_PARTS;
    return log_bytes >= rb_msgstore_checkpoint_bytes(stream->store) / COST_PARTS;
}

void rb_js_checkpoint(struct rb_js_stream *stream, bool force)
{
    if (stream->life->saving.wanted && stream->account->js->closing) {
        rb_js_saving_stop(stream);
    }
    if (may_begin(stream) &&
        (force || is_worth_it(stream) || (rb_js_index_presses(stream) && !failed_lately(stream)))) {
        begin_checkpoint(stream);
    }
}

static bool is_affordable(const struct rb_js_stream *stream)
{
    return rb_msgstore_home_affords_checkpoint(stream->account->js->store_home);
}

void rb_js_checkpoint_if_able(struct rb_js_stream *stream)
{
    if (!failed_lately(stream) && is_affordable(stream)) {
        rb_js_checkpoint(stream, true);
    }
}

/* Tells the log which entries it may drop. */
static void drop_prefix(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    struct rb_js *js = stream->account->js;
    struct rb_wal_group_info info;
    uint64_t through = rb_js_group_trim(&stream->group, rb_msgstore_durable_index(stream->store));
    uint64_t term;
    if (life->prefix_write.in_flight || !rb_wal_group(js->log, stream->group.options.id, &info) ||
        through <= info.base) {
        return;
    }
    if (rb_wal_term(js->log, stream->group.options.id, through, &term) != RB_OK) {
        if (stream->group.replica != NULL) {
            return; /* its group decides what becomes of a log that has less */
        }
        /* a lazy group: the entry is not in the log yet, or it was lost */
        term = stream->group.term;
    }
    life->prefix_write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
    enum rb_err err =
        rb_wal_drop_prefix(js->log, &life->prefix_write, stream->group.options.id, through, term);
    /* a full log drops them after the next checkpoint */
    if (err != RB_OK && err != RB_ERR_FULL && err != RB_ERR_SPACE) {
        rb_log_err(js->text_log,
                   "JetStream stream \"%.*s\": the log keeps entries that it could drop: %s",
                   RB_S_ARG(stream->name), rb_err_text(err));
    }
}

void rb_js_checkpointed(struct rb_js_stream *stream, const struct rb_msgstore_event *event)
{
    struct rb_js_life *const life = stream->life;
    struct rb_js *js = stream->account->js;
    life->checkpointing = false;
    if (event->err == RB_OK && stream->phase != RB_JS_STREAM_DELETING) {
        rb_js_outline_write(stream);
    }
    free_written(stream);
    if (stream->phase == RB_JS_STREAM_DELETING) {
        rb_js_stream_step(stream);
        return;
    }
    if (event->err != RB_OK) {
        stream->group.log_bytes += life->log_bytes_before;
        life->checkpoint_failed_ns = js->now_ns;
        if (event->err != RB_ERR_SPACE || !life->lacked_space) {
            rb_log_err(js->text_log, "JetStream stream \"%.*s\": checkpoint failed: %s",
                       RB_S_ARG(stream->name), rb_err_text(event->err));
        }
        life->lacked_space = event->err == RB_ERR_SPACE;
        return;
    }
    life->lacked_space = false;
    rb_js_growth_saved(stream, stream->usage.saving_bytes);
    if (life->moving_out) {
        return;
    }
    drop_prefix(stream);
    if (life->checkpoint_again && !js->closing) {
        life->checkpoint_again = false;
        rb_js_checkpoint(stream, true);
    }
    rb_js_staging_step(stream);
}

void rb_js_checkpoint_view_ready(struct rb_js_stream *stream, enum rb_err err)
{
    struct rb_js_life *const life = stream->life;
    struct rb_js *js = stream->account->js;
    life->checkpointing = false;
    free_written(stream);
    if (stream->phase == RB_JS_STREAM_DELETING) {
        rb_js_stream_step(stream);
        return;
    }
    js->api.viewed(stream, err);
    if (life->checkpoint_again || js->closing) {
        life->checkpoint_again = false;
        rb_js_checkpoint(stream, true);
    }
}

static struct rb_js_stream *stream_of_group(struct rb_js *js, uint64_t group)
{
    RB_JS_EACH_STREAM (stream, js) {
        if (stream->group.options.id == group && stream->group.options.log != NULL) {
            return stream;
        }
    }
    return NULL;
}

static void checkpoint_twice(struct rb_js_stream *stream)
{
    if (!stream->life->checkpointing && is_affordable(stream)) {
        rb_js_checkpoint(stream, true);
        stream->life->checkpoint_again = rb_js_stream_saves(stream);
    }
}

bool rb_js_checkpoint_twice(struct rb_js_stream *stream)
{
    if (!may_begin(stream) || failed_lately(stream) || !is_affordable(stream)) {
        return false;
    }
    checkpoint_twice(stream);
    return true;
}

bool rb_js_checkpoint_trim(struct rb_js_stream *stream)
{
    struct rb_wal_group_info info;
    if (!may_begin(stream) ||
        !rb_wal_group(stream->account->js->log, stream->group.options.id, &info)) {
        return false;
    }
    const uint64_t durable = rb_msgstore_durable_index(stream->store);
    if (durable > info.base) { /* a follower may hold them: further checkpoints would not help */
        drop_prefix(stream);
        return false;
    }
    return durable < stream->group.applied - rb_js_parts_open(stream);
}

static void unpin(struct rb_js *js, bool cheap)
{
    uint64_t groups[PINNED_MAX];
    uint32_t count = rb_wal_pinned_by(js->log, groups, PINNED_MAX);
    for (uint32_t i = 0; i < count; i++) {
        struct rb_js_stream *stream = stream_of_group(js, groups[i]);
        if (stream != NULL && stream->store != NULL && !stream->life->checkpointing &&
            (!cheap || rb_msgstore_checkpoint_bytes(stream->store) <= CHEAP_BYTES)) {
            checkpoint_twice(stream);
        }
    }
}

const struct rb_js_stream *rb_js_checkpoint_unpin(struct rb_js *js)
{
    uint64_t groups[PINNED_MAX];
    const uint32_t count = rb_wal_pinned_by(js->log, groups, PINNED_MAX);
    const struct rb_js_stream *found = NULL;
    for (uint32_t i = 0; i < count; i++) {
        struct rb_js_stream *const stream = stream_of_group(js, groups[i]);
        found = stream != NULL ? stream : found;
        if (stream != NULL && rb_js_checkpoint_trim(stream)) {
            (void)rb_js_checkpoint_twice(stream);
        }
    }
    return found;
}

/* The space of removed messages is freed by the second checkpoint after the removal, or after the
 * compaction that follows it. A full disk takes no publish that would seal an open segment, so this
 * function seals it. */
static void give_back(struct rb_js *js)
{
    const uint32_t most = js->space.lacks_memory ? 1 : PINNED_MAX;
    uint32_t begun = 0;
    RB_JS_EACH_STREAM (stream, js) {
        if (begun == most || !may_begin(stream)) {
            continue;
        }
        rb_msgstore_compact_open(stream->store);
        if (stream->group.log_bytes > 0 || stream->usage.unsaved_bytes > 0 ||
            rb_msgstore_holds_dead_files(stream->store)) {
            checkpoint_twice(stream);
            begun++;
        }
    }
}

/* The streams of a home together must not keep much more in memory than one does. */
static void shorten_log(struct rb_js *js)
{
    uint32_t begun = 0;
    RB_JS_EACH_STREAM (stream, js) {
        if (begun == PINNED_MAX || !may_begin(stream) ||
            stream->group.applied < rb_msgstore_durable_index(stream->store) + OWN_ENTRIES_MIN) {
            continue;
        }
        uint64_t bytes = rb_msgstore_checkpoint_bytes(stream->store);
        if (bytes <= CHEAP_BYTES || stream->group.log_bytes >= bytes / COST_PARTS) {
            rb_js_checkpoint_if_able(stream);
            begun++;
        }
    }
}

static void release_pages(struct rb_js *js)
{
    struct rb_msgstore_home_stats stats;
    js->streams->release_ns = js->now_ns + CHANGED_PERIOD_NS;
    rb_msgstore_home_stats(js->store_home, &stats);
    uint64_t half = stats.index_limit_bytes / 2;
    uint64_t much_bytes = half > 0 && half < CHANGED_BYTES ? half : CHANGED_BYTES;
    if (stats.index_bytes < much_bytes) {
        return;
    }
    RB_JS_EACH_STREAM (stream, js) {
        if (stream->group.log_bytes > 0 && may_begin(stream) && !failed_lately(stream) &&
            stream->clock_ns + PAUSE_NS < js->wall_ns &&
            rb_msgstore_checkpoint_bytes(stream->store) >= much_bytes) {
            checkpoint_twice(stream);
        }
    }
}

/* True if few streams keep the log's oldest file, and their entries and checkpoints are small beside the log. Clients
 * that wait make such a log, since each batch is padded to a block. Each further file would be filled with zeroes first.
 * A replicated stream keeps its entries, since a replica that is away would else need a snapshot. */
static bool is_mostly_padding(struct rb_js *js, uint64_t older_bytes)
{
    uint64_t groups[PINNED_FEW + 1], own_bytes = 0;
    const uint32_t count = rb_wal_pinned_by(js->log, groups, _Countof(groups));
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_js_stream *const stream = stream_of_group(js, groups[i]);
        if (stream == nullptr || stream->store == nullptr || stream->replicated) {
            return false;
        }
        own_bytes += stream->group.log_bytes + rb_msgstore_checkpoint_bytes(stream->store);
    }
    return count <= PINNED_FEW && own_bytes < older_bytes / 2;
}

void rb_js_checkpoints_review(struct rb_js *js)
{
    struct rb_wal_stats stats;
    rb_wal_stats(js->log, &stats);
    const uint64_t file_count = stats.file_bytes / stats.file_bytes_max;
    const bool tight = stats.full || stats.older_bytes > rb_js_space_left(js, RB_JS_ORDINARY) / 2;
    const bool is_sparse =
        stats.older_bytes >= stats.file_bytes_max && is_mostly_padding(js, stats.older_bytes);
    if (file_count >= PINNED_FILES_CHEAP || tight || is_sparse) {
        unpin(js, file_count < PINNED_FILES && !tight && !is_sparse);
    }
    if (stats.entry_count > ENTRIES_MAX) {
        shorten_log(js);
    }
    if (js->now_ns >= js->streams->release_ns) {
        release_pages(js);
    }
    if (js->space.full || js->space.lacks_memory) {
        give_back(js);
    }
}

static bool checkpoints_are_idle(struct rb_js_stream *stream)
{
    const struct rb_js_life *const life = stream->life;
    return !rb_js_stream_saves(stream) && !life->prefix_write.in_flight &&
           !rb_chore_waits(&life->saving.chore);
}

static void free_checkpoints(struct rb_js_stream *stream)
{
    rb_chore_cancel(&stream->life->saving.chore);
    rb_js_saving_stop(stream);
    free_written(stream);
}

const struct rb_js_stream_part rb_js_checkpoints_part = {
    .is_idle = checkpoints_are_idle,
    .free = free_checkpoints,
};
