/* grow.c - a stream that is alone becomes the first of several replicas, and serves meanwhile.
 *
 *   RECORD: staging ends, the record is read from the log --> SECOND, FIRST copy written with the group's number
 *   --> DRAIN: new commands wait in the queue until no write is in flight --> the group is one of
 *   several, has this member only, leads as before, and takes the queue
 *
 * A stream in memory has neither files nor a record. It begins with
 *
 *   SPILL: spill.c --> SAVE: new commands wait in the queue, checkpoints have all others, and the log begins
 *   behind those --> SECOND
 *
 * A replica that is refounded gets its record in the same way; then its group takes the new number.
 *
 * 1. The first copy of the record is written last. Until then a restart finds a stream that is alone,
 *    and the promotion begins anew; from then on it finds a replica, whose group opens with its start.
 * 2. The record keeps its configuration, with which a replay of the whole log begins.
 * 3. The log of a stream that is alone has not all that its consumers did. So a replay of it may lead to
 *    another state than the one that further replicas get: they may join when a checkpoint has that.
 * 4. A replica that is refounded goes on staging. That ends only when its staged entries are applied, and
 *    only the new group can commit them.
 */
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"

#define CHECKPOINTS_MAX 4u /* two are needed */

enum promotion_stage { SPILL, SAVE, RECORD, SECOND, FIRST, DRAIN };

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
    promotion->read.bytes = NULL;
}

/* `code` 0: it has grown. */
static void end(struct rb_js_stream *stream, uint16_t code, const char *detail)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    struct rb_js_change *change = promotion->change;
    struct rb_js_outcome outcome = { .seq = 0 };
    stream->life->promotion = NULL;
    rb_js_spill_end(stream);
    if (promotion->stage == SAVE) { /* the log has nothing of it, so it goes on without */
        rb_js_group_set_log(&stream->group, NULL, NULL);
        stream->group.options.must_wait = NULL;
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
    if (stream->life->promotion != NULL) {
        end(stream, RB_JS_E_RESOURCES, NULL);
    }
}

/* ---------------------------------------------------------------- its record */

static enum rb_err read_record(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_promotion *promotion = stream->life->promotion;
    struct rb_wal_read *read = &promotion->read;
    for (; promotion->key < 2; promotion->key++) {
        const struct rb_wal_state_at state = rb_js_states_find(js->log, stream->group.options.id,
                                                               RB_JS_STATE_STREAM, &promotion->key);
        if (state.body_bytes == 0) {
            continue;
        }
        forget_read(promotion);
        read->len = rb_wal_read_bytes(state.body_bytes);
        read->bytes = rb_disk_alloc(js->disk, read->len);
        if (read->bytes == NULL) {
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

/* The same record with the replica's part. */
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
        promotion->stage = SECOND;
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
    if (group->options.log == NULL && !rb_js_group_suspended(group)) {
        rb_js_stream_be_durable(stream);
        rb_js_group_hold(&stream->group, true);
    }
    if (group->options.log == NULL || rb_js_stream_saves(stream)) {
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

/* Goes on from SPILL to SECOND. RB_OK: it is there. */
static enum rb_err leave_memory(struct rb_js_stream *stream)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    enum rb_err err = stream->in_memory ? rb_js_spill_step(stream) : RB_OK;
    if (err == RB_OK) {
        promotion->stage = SAVE;
        err = save(stream);
    }
    if (err == RB_OK) {
        promotion->stage = SECOND;
    }
    return err;
}

/* ---------------------------------------------------------------- its group */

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

static enum rb_err step(struct rb_js_stream *stream)
{
    switch (stream->life->promotion->stage) {
    case SPILL:
    case SAVE: {
        enum rb_err err = leave_memory(stream);
        return err == RB_OK ? write_record(stream, 1) : err;
    }
    case RECORD: /* invariant 4 */
        return stream->group.replica != NULL || rb_js_staging_end(stream) ? read_record(stream)
                                                                          : RB_ERR_BUSY;
    case SECOND:
        return write_record(stream, 1);
    case FIRST:
        return write_record(stream, 0);
    case DRAIN:
        break;
    }
    return stream->group.replica != NULL ? refound_group(stream) : open_group(stream);
}

void rb_js_grow_step(struct rb_js_stream *stream)
{
    struct rb_js_promotion *promotion = stream->life->promotion;
    if (stream->life->awaits != RB_JS_AWAITS_NOTHING) {
        return;
    }
    if (stream->phase != RB_JS_STREAM_SERVING || stream->account->js->closing) {
        end(stream, RB_JS_E_RESOURCES, NULL);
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
        end(stream, 0, NULL);
        rb_js_consumers_log_more(stream);
    } else {
        stream->life->awaits = RB_JS_AWAITS_LOG;
    }
}

static void begin_promotion(struct rb_js_stream *stream, enum promotion_stage stage,
                            uint64_t number, struct rb_js_change *change)
{
    struct rb_js *js = stream->account->js;
    struct rb_raft_members first = { .count = 1 };
    if (js->peers == NULL || stream->phase != RB_JS_STREAM_SERVING ||
        stream->life->promotion != NULL) {
        rb_js_change_refuse(change, stream, RB_JS_E_UNAVAILABLE, NULL);
        return;
    }
    struct rb_js_promotion *promotion = rb_alloc(js->budget, sizeof(*promotion));
    if (promotion == NULL) {
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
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
    enum promotion_stage stage = stream->group.options.log == NULL ? SPILL
                                 : stream->group_origin.len > 0
                                     ? DRAIN /* memory was refused before */
                                     : RECORD;
    begin_promotion(stream, stage, number, change);
}

void rb_js_stream_refound(struct rb_js_stream *stream, uint64_t number, struct rb_js_change *change)
{
    const struct rb_js *js = stream->account->js;
    rb_assert(stream->group.replica != NULL);
    if (js->api.snapshots_end != NULL) {
        js->api.snapshots_end(stream);
    }
    begin_promotion(stream, RECORD, number, change);
}

static bool grow_may_move(const struct rb_js_stream *stream)
{
    return stream->life->promotion == nullptr && stream->life->spill == nullptr;
}

const struct rb_js_stream_part rb_js_grow_part = {
    .may_move = grow_may_move,
    .free = rb_js_grow_free,
};
