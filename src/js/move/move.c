/* move.c - while the server starts: a home gives streams to other homes. arrive.c is their part.
 *
 *   SAVES: two checkpoints have all that is applied --> CLOSES the store --> marks the group in the log
 *   --> READS its states, and the entries behind the checkpoints <--> SENDS them to the other home, which marks its copy
 *   --> both are durable --> RENAMES the store's directory --> ENDED
 *
 * 1. A marked group counts in the home that has its directory. So the rename alone moves the stream, and a crash or an
 *    error at any other step leaves it where it was. arrive.c removes the marks, and the copy that does not count.
 * 2. Streams move before they are opened: they have no raft state, subscription or timer.
 * 3. The marks of damage are those of one log and one opening of a store. So no stream leaves or enters a damaged log,
 *    or a home whose loss the operator has yet to accept. */
#include <stdio.h>
#include <stdlib.h>

#include "js/move/copy.h"
#include "js/move/move.h"
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/transit.h"
#include "js/stream/stream.h"
#include "ringbus/msgmove.h"

static constexpr uint32_t MOVES_MAX = 32u; /* under way at once */
static constexpr uint32_t LARGE_MESSAGES = 100000u;
static constexpr uint32_t CHECKPOINTS_MAX = 2u;
static constexpr uint32_t SEND_BYTES = 256u << 10;

enum move_step : uint8_t { SAVES, CLOSES, READS, SENDS, RENAMES, ENDED };

/** A stream that is to move. */
struct rb_js_leaver {
    struct rb_js_stream *stream;     /* NULL: its move has begun */
    struct rb_js_location *location; /* held until all homes have chosen; NULL: it stays */
    uint64_t last_seq;
};

struct move {
    struct rb_list link;
    enum move_step step;
    struct rb_js_stream *stream; /* until its store is closed */
    uint32_t to, checkpoints;
    uint64_t group;     /* here */
    uint64_t new_group; /* 0: the other home has not told it yet */
    bool waits;         /* for the other home */
    struct rb_js_copy copy;
    struct rb_disk_op op;
    char from_name[RB_JS_DIRECTORY_MAX], to_name[RB_JS_DIRECTORY_MAX + 8];
};

/* ---- the choice ---- */

/* Marks of damage cannot move (invariant 3), and a replica's log must reach its store's index. */
static bool can_move(const struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    uint64_t group = stream->group.options.id, applied = stream->group.applied;
    struct rb_wal_group_info info;
    const bool is_whole = stream->phase == RB_JS_STREAM_OPENING && !stream->life->damaged &&
                          js->moving->host->log_is_whole(js) && !rb_msgstore_lacks(stream->store);
    if (!is_whole || !rb_wal_group(js->log, group, &info)) {
        return false;
    }
    return stream->group_origin.len == 0 || (info.base <= applied && applied <= info.last);
}

static int by_size(const void *a, const void *b)
{
    const struct rb_js_leaver *first = a, *second = b;
    return first->last_seq != second->last_seq ? (first->last_seq < second->last_seq ? 1 : -1)
           : first->stream->group.options.id < second->stream->group.options.id ? -1
                                                                                : 1;
}

/* Lists the streams that can move. False: memory refused. */
static bool list_streams(struct rb_js *js)
{
    struct rb_js_moves *moves = &js->moving->moves;
    struct rb_msgstore_state state;
    const bool stays = js->homes->has_copies && !js->homes->pinned &&
                       !rb_js_home_retires(js->homes, js->options.home);
    RB_JS_EACH_STREAM (stream, js) {
        if (stays || stream->account->hidden || !can_move(stream)) {
            continue;
        }
        if (moves->count == moves->cap && !RB_GROW(js->budget, moves->leavers, moves->cap, 64)) {
            return false;
        }
        rb_msgstore_state(stream->store, &state);
        moves->leavers[moves->count++] = (struct rb_js_leaver){ stream, nullptr, state.last_seq };
    }
    return true;
}

/* Release 0.2.0 looks for a replica in the account's home. */
static uint32_t wanted_home(const struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    const enum rb_js_weight weight =
        rb_js_stream_is_bulky(stream) || !rb_msgmove_is_able(stream->store) ? RB_JS_BULKY
        : state.messages >= LARGE_MESSAGES                                  ? RB_JS_LARGE
                                                                            : RB_JS_SMALL;
    return js->homes->pinned ? rb_js_hashed_home(js->homes, stream->account->ledger->name)
                             : rb_js_catalog_settle(&js->homes->catalog, js->core->descriptors,
                                                    js->options.home, weight);
}

/* Streams that have had many messages are likely to be busy. They are dealt out in turn, and this home keeps its share. */
static void choose(struct rb_js *js)
{
    struct rb_js_moves *moves = &js->moving->moves;
    uint32_t shards = js->homes->options.shard_count;
    if (moves->count > 0) {
        qsort(moves->leavers, moves->count, sizeof(*moves->leavers), by_size);
    }
    for (uint32_t round = 0; round < 2; round++) {
        for (uint32_t i = 0; i < moves->count; i++) {
            struct rb_js_leaver *leaver = &moves->leavers[i];
            if ((i % shards == 0) == (round == 1)) {
                leaver->location = rb_js_location_move(leaver->stream->life->location,
                                                       wanted_home(leaver->stream));
            }
        }
    }
}

/* ---- one move ---- */

static void give_up(struct rb_js *js, struct move *move, enum rb_err err)
{
    rb_log_wrn(js->text_log,
               "JetStream: the stream in %u/%s stays there, and does not move to shard %u: %s",
               js->options.home, move->from_name, move->to, rb_err_text(err));
    move->step = ENDED;
}

/* Writes checkpoints until the store has all that is applied, and then closes it. */
static void save(struct rb_js *js, struct move *move)
{
    struct rb_js_stream *stream = move->stream;
    if (rb_js_stream_saves(stream)) {
        return;
    }
    if (rb_msgstore_durable_index(stream->store) < stream->group.applied &&
        move->checkpoints++ < CHECKPOINTS_MAX) {
        rb_js_checkpoint(stream, true);
        js->moving->host->hurry(js);
        return;
    }
    rb_js_copy_begin(&move->copy, stream, rb_msgstore_durable_index(stream->store));
    rb_js_stream_close_store(stream, rb_slice_of(nullptr, 0));
    move->step = CLOSES;
}

/* Frees the stream once its store is closed, and marks its group as moving. */
static enum rb_err mark(struct rb_js *js, struct move *move)
{
    if (move->stream != nullptr) {
        if (move->stream->life->step != RB_JS_LIFE_STORE_GONE ||
            move->stream->life->prefix_write.in_flight) {
            return RB_ERR_BUSY;
        }
        rb_js_stream_free(move->stream);
        move->stream = nullptr;
    }
    enum rb_err err = rb_js_states_put(js, move->group, RB_JS_STATE_MOVING, 0, RB_S("m"));
    if (err != RB_OK && err != RB_ERR_FULL &&
        !js->moving->host->recover(js, move->group)) { /* it is opened again */
        js->moving->host->fail(js, "no memory for its streams", RB_ERR_MEMORY);
    }
    move->step = err == RB_OK ? READS : CLOSES;
    return err;
}

static enum rb_err read_next(struct rb_js *js, struct move *move)
{
    const enum rb_err err = rb_js_copy_read(js, &move->copy, SEND_BYTES);
    move->step = err == RB_OK ? SENDS : READS;
    return err;
}

void rb_js_move_written(struct rb_js *js, uint64_t group, uint64_t new_group, enum rb_err err)
{
    RB_LIST_EACH (struct move, move, &js->moving->moves.begun, link) {
        if (move->group == group) {
            move->waits = false;
            js->moving->host->hurry(js);
            move->new_group = new_group;
            move->step = move->copy.all_read ? RENAMES : READS;
            if (err != RB_OK) {
                give_up(js, move, err);
            }
        }
    }
}

static enum rb_err send(struct rb_js *js, struct move *move)
{
    move->waits = rb_js_arrive_send(js, move->to, move->group, move->new_group,
                                    rb_out_slice(&move->copy.records));
    rb_out_deinit(&move->copy.records);
    rb_out_init(&move->copy.records, js->budget);
    return move->waits ? RB_ERR_BUSY : RB_ERR_MEMORY;
}

static enum rb_err rename_files(struct rb_js *js, struct move *move)
{
    char directory[RB_JS_DIRECTORY_MAX];
    enum rb_err err = rb_js_states_durable(js);
    if (err == RB_OK) {
        rb_js_store_directory(move->new_group, directory);
        (void)snprintf(move->to_name, sizeof(move->to_name), "../%u/%s", move->to, directory);
        err = rb_disk_rename(js->disk, &move->op, move->from_name, move->to_name);
    }
    return err == RB_OK ? RB_ERR_BUSY : err;
}

void rb_js_move_renamed(struct rb_js *js, struct rb_disk_op *op)
{
    struct move *move = RB_CONTAINER(op, struct move, op);
    move->step = ENDED;
    js->moving->moves.moved_count += op->err == RB_OK;
    if (op->err != RB_OK) {
        give_up(js, move, op->err);
    }
}

static bool is_busy(const struct move *move)
{
    return move->copy.read.in_flight || move->op.in_flight;
}

/* RB_ERR_BUSY, RB_ERR_FULL: an event of log, disk or store, or a call, brings the next step. */
static enum rb_err step_move(struct rb_js *js, struct move *move)
{
    switch (move->step) {
    case SAVES:
        save(js, move);
        return RB_ERR_BUSY;
    case CLOSES:
        return mark(js, move);
    case READS:
        return read_next(js, move);
    case SENDS:
        return send(js, move);
    case RENAMES:
        return rename_files(js, move);
    case ENDED:
        break;
    }
    return RB_ERR_BUSY;
}

static void free_move(struct rb_js *js, struct move *move)
{
    rb_list_remove(&move->link);
    rb_js_copy_end(js, &move->copy);
    rb_free(js->budget, move, sizeof(*move));
}

/* False: memory refused. Otherwise the move has the stream from here on. */
static bool begin_move(struct rb_js *js, struct rb_js_leaver *leaver)
{
    struct rb_js_stream *stream = leaver->stream;
    struct move *move = rb_alloc(js->budget, sizeof(*move));
    if (move == nullptr) {
        return false;
    }
    leaver->stream = nullptr;
    stream->life->moving_out = true;
    move->stream = stream;
    move->to = leaver->location->home;
    move->group = stream->group.options.id;
    rb_js_store_directory(rb_js_stream_files(stream), move->from_name);
    move->op.owner = js;
    rb_list_append(&js->moving->moves.begun, &move->link);
    return true;
}

/* ---- all moves of a home ---- */

void rb_js_moves_begin(struct rb_js *js)
{
    if (js->homes->options.home_count == 1) {
        return;
    }
    if (list_streams(js)) {
        choose(js);
    } else {
        js->moving->host->fail(js, "no memory for its streams", RB_ERR_MEMORY);
    }
}

bool rb_js_moves_turn(struct rb_js *js)
{
    struct rb_js_moves *moves = &js->moving->moves;
    for (size_t count = rb_list_count(&moves->begun);
         count < MOVES_MAX && moves->next < moves->count; moves->next++) {
        struct rb_js_leaver *leaver = &moves->leavers[moves->next];
        if (leaver->location != nullptr && !begin_move(js, leaver)) {
            js->moving->host->fail(js, "no memory for its streams", RB_ERR_MEMORY);
            return false;
        }
        count += leaver->location != nullptr;
    }
    RB_LIST_EACH_SAFE (struct move, move, &moves->begun, link) {
        enum rb_err err = RB_OK;
        while (err == RB_OK && !is_busy(move) && !move->waits) {
            err = step_move(js, move);
        }
        if (err != RB_OK && err != RB_ERR_BUSY && err != RB_ERR_FULL) {
            give_up(js, move, err);
        }
        if (move->step == ENDED) {
            free_move(js, move);
            js->moving->host->hurry(js);
        }
    }
    return rb_list_empty(&moves->begun) && moves->next == moves->count;
}

bool rb_js_moves_busy(const struct rb_js *js)
{
    RB_LIST_EACH (const struct move, move, &js->moving->moves.begun, link) {
        if (is_busy(move)) {
            return true;
        }
    }
    return false;
}

void rb_js_moves_end(struct rb_js *js)
{
    struct rb_js_moves *moves = &js->moving->moves;
    RB_LIST_EACH_SAFE (struct move, move, &moves->begun, link) {
        free_move(js, move);
    }
    for (uint32_t i = 0; i < moves->count; i++) {
        rb_js_location_release(moves->leavers[i].location);
    }
    rb_free(js->budget, moves->leavers, moves->cap * sizeof(*moves->leavers));
    moves->leavers = nullptr;
    moves->count = moves->cap = moves->next = 0;
}
