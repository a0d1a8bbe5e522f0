/* grow.c - the promotion of a stream that is alone: it becomes the first of several replicas, and serves meanwhile.
 *
 *   READ_RECORD   staging ends, and the stream reads its record from the log
 *   WRITE_SPARE   it writes the spare copy of the record, with the group's number
 *   WRITE_MAIN    it writes the main copy
 *   DRAIN         new commands wait until no write is in flight; then the group opens with this one member
 *
 * A stream in memory has neither files nor a record. It reaches WRITE_SPARE through
 *
 *   SPILL         spill.c copies its messages into files
 *   SAVE          new commands wait, checkpoints have all others, and the log begins behind those
 *
 * A replica that has lost its majority for good can found a new group, of which it is the only member
 * (rb_js_stream_refound). It takes the stages from READ_RECORD on, and its group then takes the new number.
 *
 * 1. The main copy of the record is written last. Until then a restart finds a stream that is alone,
 *    and the promotion begins anew; from then on it finds a replica, whose group opens with its start.
 * 2. The record keeps its configuration, with which a replay of the whole log begins.
 * 3. The log of a stream that is alone lacks some of what its consumers did. So a replay of it may lead to
 *    another state than the one that further replicas get: they may join when a checkpoint has that.
 * 4. A replica that founds a new group goes on staging. That ends only when its staged entries are applied, and
 *    only the new group can commit them.
 */
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"

static constexpr uint32_t CHECKPOINTS_MAX = 4; /* two are needed */

/* A write that has ended begins the next of these. */
enum promotion_stage : uint8_t { SPILL, SAVE, READ_RECORD, WRITE_SPARE, WRITE_MAIN, DRAIN };

/* The keys of the record's two copies in the log. A start reads the spare one only if the main one is damaged. */
static constexpr uint64_t MAIN_KEY = 0;
static constexpr uint64_t SPARE_KEY = 1;

struct rb_js_promotion {
    enum promotion_stage stage;
    struct rb_js_stream *stream;
    struct rb_js_change *change;
    struct rb_wal_read read;
    struct rb_wal_record record;
    uint32_t checkpoints; /* begun in SAVE */
    uint64_t key;         /* of the copy that is read */
    uint8_t replica[RB_JS_REPLICA_BYTES];
    size_t replica_bytes;
    struct rb_out body; /* the new record */
};

static void forget_read(struct rb_js_promotion *promotion)
{
    rb_disk_free(promotion->stream->account->js->disk, promotion->read.bytes, promotion->read.len);
    promotion->read.bytes = nullptr;
}

/* `code` 0: it has grown. */
static void end(struct rb_js_stream *stream, uint16_t code, const char *detail)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    struct rb_js_change *change = promotion->change;
    struct rb_js_outcome outcome = { .seq = 0 };
    stream->life->promotion = nullptr;
    rb_js_spill_end(stream);
    if (promotion->stage == SAVE) { /* the log has nothing of it, so it goes on without */
        rb_js_group_set_log(&stream->group, nullptr, nullptr);
        stream->group.options.must_wait = nullptr;
    }
    rb_js_group_hold(&stream->group, false);
    forget_read(promotion);
    rb_out_deinit(&promotion->body);
    rb_free(stream->account->js->budget, promotion, sizeof(*promotion));
    if (code != 0) {
        rb_js_error_set(&outcome.error, code, detail);
    }
    rb_js_change_end(change, stream, &outcome);
}

void rb_js_grow_free(struct rb_js_stream *stream)
{
    if (stream->life->promotion != nullptr) {
        end(stream, RB_JS_E_RESOURCES, nullptr);
    }
}

/* ---------------------------------------------------------------- its record */

/* Begins to read the next copy of the record that the log has. RB_ERR_CORRUPT: none is left. */
static enum rb_err read_record(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_promotion *promotion = stream->life->promotion;
    struct rb_wal_read *read = &promotion->read;
    for (; promotion->key <= SPARE_KEY; promotion->key++) {
        const struct rb_wal_state_at state = rb_js_states_find(js->log, stream->group.options.id,
                                                               RB_JS_STATE_STREAM, &promotion->key);
        if (state.body_bytes == 0) {
            continue;
        }
        forget_read(promotion);
        read->len = rb_wal_read_bytes(state.body_bytes);
        read->bytes = rb_disk_alloc(js->disk, read->len);
        if (read->bytes == nullptr) {
            return RB_ERR_MEMORY;
        }
        read->owner = stream;
        read->tag = RB_JS_READ_RECORD;
        read->records = &promotion->record;
        read->record_max = 1;
        enum rb_err err = rb_wal_read_state(js->log, read, stream->group.options.id,
                                            RB_JS_STATE_STREAM, promotion->key);
        if (err != RB_ERR_CORRUPT) {
            return err;
        }
    }
    return RB_ERR_CORRUPT;
}

/* Makes the new record from the old one in `body`, and the replica's part. False: it cannot be read, or memory refused. */
static bool make_record(struct rb_js_promotion *promotion, struct rb_slice body)
{
    struct rb_reader reader = rb_reader_over(body);
    uint64_t version = rb_read_u64(&reader);
    uint64_t created_ns = rb_read_u64(&reader);
    struct rb_slice account = rb_js_get_text(&reader);
    struct rb_slice name = rb_js_get_text(&reader);
    struct rb_slice config = rb_js_get_text(&reader);
    if (!rb_reader_ok(&reader) ||
        (version != RB_JS_STATE_VERSION && version != RB_JS_STATE_REPLICA)) {
        return false;
    }
    rb_js_stream_put_record(&promotion->body, created_ns, account, name, config,
                            rb_slice_of(promotion->replica, promotion->replica_bytes));
    return !promotion->body.failed;
}

void rb_js_grow_was_read(struct rb_wal_read *read)
{
    struct rb_js_stream *stream = read->owner;
    struct rb_js_promotion *promotion = stream->life->promotion;
    stream->life->awaits = RB_JS_AWAITS_NOTHING;
    if (stream->phase != RB_JS_STREAM_SERVING) {
        rb_js_grow_free(stream);
    } else if (read->err == RB_OK && make_record(promotion, read->records[0].body)) {
        forget_read(promotion);
        promotion->stage = WRITE_SPARE;
    } else {
        promotion->key++;
    }
    rb_js_stream_step(stream);
}

static enum rb_err write_record(struct rb_js_stream *stream, uint64_t key)
{
    struct rb_js_life *const life = stream->life;
    life->write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
    return rb_wal_put_state(stream->account->js->log, &life->write, stream->group.options.id,
                            RB_JS_STATE_STREAM, key, rb_out_slice(&life->promotion->body));
}

void rb_js_grow_written(struct rb_js_stream *stream, enum rb_err err)
{
    stream->life->awaits = RB_JS_AWAITS_NOTHING;
    if (err != RB_OK || stream->phase != RB_JS_STREAM_SERVING) {
        rb_js_grow_free(stream);
    } else {
        stream->life->promotion->stage++;
    }
    rb_js_stream_step(stream);
}

/* ---------------------------------------------------------------- a stream in memory */

static enum rb_err make_first_record(struct rb_js_stream *stream)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    rb_out_deinit(&promotion->body);
    rb_js_stream_own_record(stream, rb_slice_of(promotion->replica, promotion->replica_bytes),
                            &promotion->body);
    return promotion->body.failed ? RB_ERR_MEMORY : RB_OK;
}

/* RB_ERR_BUSY until the log can take the stream's record. */
static enum rb_err save(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_life *const life = stream->life;
    const struct rb_js_group *group = &stream->group;
    if (group->options.log == nullptr && !rb_js_group_suspended(group)) {
        rb_js_stream_be_durable(stream);
        rb_js_group_hold(&stream->group, true);
    }
    if (group->options.log == nullptr || rb_js_stream_saves(stream)) {
        return RB_ERR_BUSY;
    }
    if (rb_msgstore_durable_index(stream->store) < group->applied) {
        rb_js_checkpoint(stream, true);
        return ++life->promotion->checkpoints <= CHECKPOINTS_MAX ? RB_ERR_BUSY : RB_ERR_IO;
    }
    enum rb_err err = make_first_record(stream);
    if (err == RB_OK && group->applied > 0) {
        life->prefix_write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
        err = rb_wal_drop_prefix(js->log, &life->prefix_write, group->options.id, group->applied,
                                 group->term);
    }
    if (err == RB_OK) {
        rb_js_files_unmark(js, group->options.id); /* its files stay from now on */
    }
    return err;
}

/* Goes on from SPILL to WRITE_SPARE. RB_OK: it is there. */
static enum rb_err leave_memory(struct rb_js_stream *stream)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    enum rb_err err = stream->in_memory ? rb_js_spill_step(stream) : RB_OK;
    if (err == RB_OK) {
        promotion->stage = SAVE;
        err = save(stream);
    }
    if (err == RB_OK) {
        promotion->stage = WRITE_SPARE;
    }
    return err;
}

/* ---------------------------------------------------------------- its group */

/* Gives the replica's group its new number. After an error the stream keeps the old one. */
static enum rb_err refound_group(struct rb_js_stream *stream)
{
    const struct rb_js_promotion *promotion = stream->life->promotion;
    struct rb_slice before = stream->group_origin;
    struct rb_slice replica = rb_slice_of(promotion->replica, promotion->replica_bytes);
    struct rb_reader reader = rb_reader_over(replica);
    if (!rb_js_stream_set_origin(stream, replica)) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = rb_js_replica_refound(&stream->group, rb_read_u64(&reader));
    struct rb_slice unused = err == RB_OK ? before : stream->group_origin;
    rb_slice_free(stream->budget, &unused);
    if (err != RB_OK) {
        stream->group_origin = before;
        return err;
    }
    rb_js_checkpoint(stream, true); /* which has the number, too */
    return RB_OK;
}

/* Opens the replica once all commands are written. RB_ERR_FULL: some are still under way. */
static enum rb_err open_group(struct rb_js_stream *stream)
{
    const struct rb_js_promotion *promotion = stream->life->promotion;
    const struct rb_js_group *group = &stream->group;
    rb_js_group_hold(&stream->group, true);
    if (group->pending_count > group->unsent_count || rb_js_group_blocked(group)) {
        return RB_ERR_FULL;
    }
    if (stream->group_origin.len == 0 &&
        !rb_js_stream_set_origin(stream,
                                 rb_slice_of(promotion->replica, promotion->replica_bytes))) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = rb_js_stream_open_replica(stream);
    stream->life->grown_index = err == RB_OK ? group->applied : 0;
    return err;
}

/* Invariant 3. A replica that was restarted has the state of its replay, also after the next restart. */
bool rb_js_stream_may_add_replica(struct rb_js_stream *stream)
{
    if (rb_msgstore_durable_index(stream->store) >= stream->life->grown_index) {
        stream->life->grown_index = 0;
        return true;
    }
    rb_js_checkpoint_if_able(stream);
    return false;
}

/* Begins the operation of the present stage. */
static enum rb_err step(struct rb_js_stream *stream)
{
    switch (stream->life->promotion->stage) {
    case SPILL:
    case SAVE: {
        enum rb_err err = leave_memory(stream);
        return err == RB_OK ? write_record(stream, SPARE_KEY) : err;
    }
    case READ_RECORD: /* a replica goes on staging, since only its new group can commit those entries */
        return stream->group.replica != nullptr || rb_js_staging_end(stream) ? read_record(stream)
                                                                             : RB_ERR_BUSY;
    case WRITE_SPARE:
        return write_record(stream, SPARE_KEY);
    case WRITE_MAIN:
        return write_record(stream, MAIN_KEY);
    case DRAIN:
        break;
    }
    return stream->group.replica != nullptr ? refound_group(stream) : open_group(stream);
}

void rb_js_grow_step(struct rb_js_stream *stream)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    if (stream->life->awaits != RB_JS_AWAITS_NOTHING) {
        return;
    }
    if (stream->phase != RB_JS_STREAM_SERVING || stream->account->js->closing) {
        end(stream, RB_JS_E_RESOURCES, nullptr);
        return;
    }
    bool opens = promotion->stage == DRAIN;
    enum rb_err err = step(stream);
    if (err == RB_ERR_FULL || err == RB_ERR_BUSY) {
        rb_js_stream_step_later(stream);
    } else if (err != RB_OK) {
        end(stream, err == RB_ERR_MEMORY ? RB_JS_E_RESOURCES : RB_JS_E_STREAM_CREATE,
            rb_err_text(err));
    } else if (opens) {
        end(stream, 0, nullptr);
        rb_js_consumers_log_more(stream);
    } else {
        stream->life->awaits = RB_JS_AWAITS_LOG;
    }
}

/* Begins at `stage`, or refuses the change. */
static void begin_promotion(struct rb_js_stream *stream, enum promotion_stage stage,
                            uint64_t number, struct rb_js_change *change)
{
    struct rb_js *js = stream->account->js;
    struct rb_raft_members first = { .count = 1 };
    if (js->peers == nullptr || stream->phase != RB_JS_STREAM_SERVING ||
        stream->life->promotion != nullptr) {
        rb_js_change_refuse(change, stream, RB_JS_E_UNAVAILABLE, nullptr);
        return;
    }
    struct rb_js_promotion *promotion = rb_alloc(js->budget, sizeof(*promotion));
    if (promotion == nullptr) {
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, nullptr);
        return;
    }
    promotion->stream = stream;
    promotion->change = change;
    promotion->stage = stage;
    first.member[0] = (struct rb_raft_member){ { js->node, js->incarnation }, true };
    promotion->replica_bytes = rb_js_group_origin_encode(number, &first, promotion->replica);
    rb_out_init(&promotion->body, js->budget);
    stream->life->promotion = promotion;
    rb_js_grow_step(stream);
}

void rb_js_stream_replicate(struct rb_js_stream *stream, uint64_t number,
                            struct rb_js_change *change)
{
    enum promotion_stage stage = stream->group.options.log == nullptr ? SPILL
                                 : stream->group_origin.len > 0
                                     ? DRAIN /* memory was refused before */
                                     : READ_RECORD;
    begin_promotion(stream, stage, number, change);
}

void rb_js_stream_refound(struct rb_js_stream *stream, uint64_t number, struct rb_js_change *change)
{
    const struct rb_js *js = stream->account->js;
    rb_assert(stream->group.replica != nullptr);
    if (js->api.snapshots_end != nullptr) {
        js->api.snapshots_end(stream);
    }
    begin_promotion(stream, READ_RECORD, number, change);
}

static bool grow_may_move(const struct rb_js_stream *stream)
{
    return stream->life->promotion == nullptr && stream->life->spill == nullptr;
}

const struct rb_js_stream_part rb_js_grow_part = {
    .may_move = grow_may_move,
    .free = rb_js_grow_free,
};
