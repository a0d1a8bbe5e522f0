/* difference_send.c - the leader makes a difference for one replica, and gives out its pieces (difference.h).
 *
 *   SAVES --the state is taken--> LISTS the runs --> READS the later messages --> READY --done, or silence--> ends
 *     `-----------------------------'--------------------'--> REFUSED
 *
 * Two pins keep the messages as they were when the state was taken, so the stream goes on meanwhile.
 */
#include "base/number.h"
#include "js/group/saved.h"
#include "js/replica/peers.h"
#include "js/snapshot/difference.h"
#include "ringbus/msgpin.h"
#include "ringbus/msgwipe.h"

/* Of a home. A replica asks for a few at once, but several homes of several servers do. */
static constexpr uint32_t DIFFERENCES_MAX = 4 * RECEIVINGS_MAX;
/* The messages in all of them. A copy that lacks more is hardly worth keeping. */
static constexpr uint64_t LATER_BYTES_MAX = UINT64_C(64) << 20;

enum difference_stage : uint8_t {
    DIFFERENCE_SAVES,
    DIFFERENCE_LISTS,
    DIFFERENCE_READS,
    DIFFERENCE_READY,
    DIFFERENCE_REFUSED
};

struct sent_difference {
    struct rb_list link; /* in js->snapshots->differences */
    struct rb_js_stream *stream;
    struct rb_home_id to;
    uint64_t id, copy_last_seq; /* the replica's */
    enum difference_stage stage;
    enum difference_refusal refusal;
    struct rb_js_state_taker taker;
    uint64_t index; /* of the state; 0: not taken yet */
    struct rb_msgpin *runs, *later;
    struct rb_msgstore_wait wait;
    struct rb_out bytes;
    uint32_t blob_bytes;
    uint64_t later_bytes, asked_ns;
};

static struct rb_js *home_of(const struct sent_difference *difference)
{
    return difference->stream->account->js;
}

static void free_pins(struct sent_difference *difference)
{
    rb_msgstore_forget(&difference->wait);
    rb_msgpin_destroy(difference->runs);
    rb_msgpin_destroy(difference->later);
    difference->runs = difference->later = nullptr;
}

static void free_bytes(struct sent_difference *difference)
{
    home_of(difference)->snapshots->later_bytes -= difference->later_bytes;
    difference->later_bytes = 0;
    rb_out_deinit(&difference->bytes);
    rb_out_init(&difference->bytes, home_of(difference)->budget);
}

static void end_difference(struct sent_difference *difference)
{
    struct rb_js_stream *const stream = difference->stream;
    if (stream->life->saving.taker == &difference->taker) {
        rb_js_saving_stop(stream);
    }
    free_pins(difference);
    free_bytes(difference);
    rb_list_remove(&difference->link);
    rb_free(stream->account->js->budget, difference, sizeof(*difference));
    rb_js_sendings_keep_log(stream);
}

/* A frame that is lost is asked for again. */
static void answer_difference(struct sent_difference *difference, uint64_t offset)
{
    struct frame frame = { .kind = FRAME_DIFFERENCE,
                           .number = rb_js_stream_group_number(difference->stream),
                           .view = difference->id,
                           .count = difference->refusal };
    if (difference->stage == DIFFERENCE_READY && offset < difference->bytes.len) {
        frame.file = difference->blob_bytes;
        frame.offset = offset;
        frame.bytes = difference->bytes.len;
        frame.rest = rb_slice_of(difference->bytes.bytes + offset,
                                 rb_min(frame.bytes - offset, DIFFERENCE_PIECE_BYTES));
    }
    (void)rb_js_copy_frame_send(home_of(difference), difference->to, &frame);
}

static void refuse_difference(struct sent_difference *difference, enum difference_refusal refusal)
{
    difference->stage = DIFFERENCE_REFUSED;
    difference->refusal = refusal;
    free_pins(difference);
    free_bytes(difference);
    answer_difference(difference, 0);
}

/* ---- making ---- */

/* From the first message up to the last one that the copy can have, at even distances. */
static void take_samples(const struct sent_difference *difference, struct difference_head *head)
{
    const struct rb_msgstore *const store = difference->stream->store;
    const uint64_t last_seq = difference->copy_last_seq == 0
                                  ? 0
                                  : rb_msgstore_last(store, nullptr, 0, difference->copy_last_seq);
    if (last_seq == 0) {
        return;
    }
    const uint64_t distance = (last_seq - head->sums.first_seq) / (DIFFERENCE_SAMPLES - 1);
    for (uint32_t i = 0; i + 1 < DIFFERENCE_SAMPLES; i++) {
        head->samples[i] = rb_js_difference_sample(
            store, rb_msgstore_next(store, head->sums.first_seq + i * distance));
    }
    head->samples[DIFFERENCE_SAMPLES - 1] = rb_js_difference_sample(store, last_seq);
}

static void take_state(struct rb_js_state_taker *taker, const struct rb_js_replica_point *point,
                       struct rb_out *blob)
{
    struct sent_difference *const difference = RB_CONTAINER(taker, struct sent_difference, taker);
    struct rb_js_stream *const stream = difference->stream;
    struct difference_head head = { .point = *point,
                                    .sums = rb_js_difference_sums(stream->store),
                                    .has_erased = rb_msgwipe_ever(stream->store) };
    if (rb_msgremote_local_bytes(stream->store) != UINT64_MAX) {
        refuse_difference(difference, REFUSAL_REMOTE);
        return;
    }
    if (head.sums.last_seq < difference->copy_last_seq) {
        refuse_difference(difference, REFUSAL_AHEAD);
        return;
    }
    if (blob->failed || blob->len > RB_MSGSTORE_BLOB_MAX ||
        rb_msgpin_create(stream->store, true, &difference->runs) != RB_OK ||
        rb_msgpin_create(stream->store, true, &difference->later) != RB_OK) {
        refuse_difference(difference, REFUSAL_FAILED);
        return;
    }
    rb_msgpin_begin_at(difference->later, difference->copy_last_seq + 1);
    rb_js_replica_term_ends(&stream->group, point->index, &head.ends);
    take_samples(difference, &head);
    difference->blob_bytes = (uint32_t)blob->len;
    difference->bytes = *blob;
    rb_out_init(blob, blob->budget);
    rb_js_difference_put_head(&difference->bytes, &head);
    difference->index = point->index;
    difference->stage = DIFFERENCE_LISTS;
    rb_js_sendings_keep_log(stream);
}

static void list_runs(struct sent_difference *difference)
{
    for (uint32_t steps = DIFFERENCE_STEPS; rb_js_take_step(difference->stream, &steps);) {
        uint64_t first_seq, last_seq;
        const bool has_run = rb_msgpin_next_run(difference->runs, &first_seq, &last_seq) &&
                             first_seq <= difference->copy_last_seq;
        rb_js_put_number(&difference->bytes, has_run ? first_seq : 0);
        rb_js_put_number(&difference->bytes,
                         has_run ? rb_min(last_seq, difference->copy_last_seq) : 0);
        if (!has_run) {
            difference->stage = DIFFERENCE_READS;
            return;
        }
    }
}

/* False: it waits for the disk. The replica notices by the sums if a pin has missed a message. */
static bool read_later(struct sent_difference *difference)
{
    struct rb_js_snapshots *const snapshots = home_of(difference)->snapshots;
    const size_t until = difference->bytes.len + DIFFERENCE_TURN_BYTES;
    for (uint32_t steps = DIFFERENCE_STEPS;
         difference->bytes.len < until && rb_js_take_step(difference->stream, &steps);) {
        struct rb_message message;
        const enum rb_err err = rb_msgpin_next(difference->later, &difference->wait, &message);
        if (err == RB_ERR_BUSY) {
            return false;
        }
        if (err == RB_ERR_MISSING && !difference->bytes.failed) {
            free_pins(difference);
            difference->stage = DIFFERENCE_READY;
            answer_difference(difference, 0);
            return true;
        }
        if (err != RB_OK || snapshots->later_bytes > LATER_BYTES_MAX) {
            refuse_difference(difference, err == RB_OK ? REFUSAL_BEHIND : REFUSAL_FAILED);
            return true;
        }
        const size_t len = difference->bytes.len;
        rb_js_difference_put_message(&difference->bytes, &message);
        difference->later_bytes += difference->bytes.len - len;
        snapshots->later_bytes += difference->bytes.len - len;
    }
    return true;
}

static bool difference_turn(struct sent_difference *difference)
{
    if (!rb_js_can_send(difference->stream) ||
        home_of(difference)->now_ns > difference->asked_ns + IDLE_NS) {
        end_difference(difference);
        return true;
    }
    switch (difference->stage) {
    case DIFFERENCE_SAVES:
        rb_js_checkpoint_give(difference->stream, &difference->taker);
        return difference->stage != DIFFERENCE_SAVES;
    case DIFFERENCE_LISTS:
        list_runs(difference);
        return true;
    case DIFFERENCE_READS:
        return read_later(difference);
    case DIFFERENCE_READY:
    case DIFFERENCE_REFUSED:
        break;
    }
    return false;
}

/* ---- for the home ---- */

/* NULL: the replica asks again. */
static struct sent_difference *begin_difference(struct rb_js *js, struct rb_home_id from,
                                                const struct frame *frame)
{
    const struct rb_js_group *const group = rb_js_peers_group(js->peers, frame->number);
    struct rb_js_stream *const stream = group == nullptr ? nullptr : group->options.owner;
    if (stream == nullptr || !rb_js_can_send(stream) ||
        rb_list_count(&js->snapshots->differences) >= DIFFERENCES_MAX) {
        return nullptr;
    }
    struct sent_difference *const difference = rb_alloc(js->budget, sizeof(*difference));
    if (difference != nullptr) {
        *difference = (struct sent_difference){ .stream = stream,
                                                .id = frame->view,
                                                .copy_last_seq = frame->bytes,
                                                .taker = { take_state } };
        rb_out_init(&difference->bytes, js->budget);
        rb_list_append(&js->snapshots->differences, &difference->link);
    }
    return difference;
}

void rb_js_differences_asked(struct rb_js *js, struct rb_home_id from, const struct frame *frame)
{
    struct sent_difference *difference = nullptr;
    RB_LIST_EACH (struct sent_difference, one, &js->snapshots->differences, link) {
        difference = one->id == frame->view && one->to.node == from.node ? one : difference;
    }
    if (difference == nullptr && frame->count == NEEDS_PIECE && frame->offset == 0) {
        difference = begin_difference(js, from, frame);
    }
    if (difference == nullptr) {
        return;
    }
    difference->to = from;
    difference->asked_ns = js->now_ns;
    if (frame->count == NEEDS_PIECE) {
        answer_difference(difference, frame->offset);
    } else if (frame->count == NEEDS_LOG && difference->stage == DIFFERENCE_READY) {
        free_bytes(difference);
    } else {
        end_difference(difference);
    }
}

bool rb_js_differences_turn(struct rb_js *js)
{
    bool worked = false;
    RB_LIST_EACH_SAFE (struct sent_difference, difference, &js->snapshots->differences, link) {
        worked |= difference_turn(difference);
    }
    return worked;
}

uint64_t rb_js_differences_due(const struct rb_js *js)
{
    uint64_t due_ns = UINT64_MAX;
    RB_LIST_EACH (const struct sent_difference, difference, &js->snapshots->differences, link) {
        due_ns = rb_min(due_ns, difference->stage < DIFFERENCE_READY
                                    ? js->now_ns + RETRY_NS
                                    : difference->asked_ns + IDLE_NS + 1);
    }
    return due_ns;
}

void rb_js_differences_end(struct rb_js *js, const struct rb_js_stream *stream)
{
    RB_LIST_EACH_SAFE (struct sent_difference, difference, &js->snapshots->differences, link) {
        if (stream == nullptr || difference->stream == stream) {
            end_difference(difference);
        }
    }
}

uint64_t rb_js_differences_index(const struct rb_js_stream *stream)
{
    uint64_t index = UINT64_MAX;
    RB_LIST_EACH (const struct sent_difference, difference,
                  &stream->account->js->snapshots->differences, link) {
        if (difference->stream == stream && difference->index != 0) {
            index = rb_min(index, difference->index);
        }
    }
    return index;
}
