/* difference_receive.c - a new replica turns its spare copy into the leader's snapshot (difference.h).
 *
 *   COMPARES --the difference is here, and the samples agree--> REMOVES --> APPENDS --the sums agree--> WRITES --> SWITCHES
 *
 * The copy is changed in place, in the directory of the snapshot, which a start removes until the switch.
 */
#include <string.h>

#include "js/snapshot/difference.h"

/* Both, or a start that finds one damaged would go on from a checkpoint of the take-over. */
static constexpr uint32_t COPY_CHECKPOINTS = 2;

static const char *refusal_text(uint32_t refusal)
{
    switch (refusal) {
    case REFUSAL_REMOTE:
        return "the stream has messages in a bucket";
    case REFUSAL_AHEAD:
        return "the copy goes further than the stream";
    case REFUSAL_BEHIND:
        return "the copy is too far behind";
    default:
        return "the leader lacks memory, or cannot read a message";
    }
}

static void ask_difference(struct rb_js_receiving *receiving, enum difference_need need)
{
    const struct frame frame = { .kind = FRAME_ASK_DIFFERENCE,
                                 .number = receiving->number,
                                 .view = receiving->difference.id,
                                 .count = need,
                                 .offset = receiving->difference.bytes.len,
                                 .bytes = receiving->difference.copy_last_seq };
    receiving->asked_ns = receiving->js->now_ns;
    rb_js_receiving_send(receiving, &frame);
}

void rb_js_difference_begin(struct rb_js_receiving *receiving)
{
    struct rb_js *const js = receiving->js;
    struct received_difference *const difference = &receiving->difference;
    js->env->entropy(js->env->ctx, &difference->id, sizeof(difference->id));
    difference->id |= 1;
    difference->copy_last_seq = rb_js_difference_sums(receiving->store).last_seq;
    rb_msgstore_forget_blob(receiving->store);
    rb_msgstore_change_log(receiving->store);
    rb_msgstore_compress(receiving->store,
                         receiving->stream->config->compression == RB_JS_COMPRESSION_S2);
    receiving->state = RECEIVING_COMPARES;
    receiving->heard_ns = js->now_ns;
    ask_difference(receiving, NEEDS_PIECE);
}

void rb_js_difference_keep_alive(struct rb_js_receiving *receiving)
{
    if (receiving->state > RECEIVING_COMPARES &&
        receiving->js->now_ns > receiving->asked_ns + ALIVE_NS) {
        ask_difference(receiving, NEEDS_LOG);
    }
}

void rb_js_difference_tell_done(struct rb_js_receiving *receiving)
{
    if (receiving->difference.id != 0) {
        ask_difference(receiving, NEEDS_NOTHING);
        receiving->difference.id = 0;
    }
}

/* ---- COMPARES ---- */

void rb_js_difference_heard(struct rb_js_receiving *receiving, const struct frame *frame)
{
    struct received_difference *const difference = &receiving->difference;
    if (receiving->state != RECEIVING_COMPARES || frame->view != difference->id) {
        return;
    }
    if (frame->count != REFUSAL_NONE) {
        rb_js_receiving_end(receiving, refusal_text(frame->count));
        return;
    }
    if (frame->rest.len == 0 || frame->offset != difference->bytes.len) {
        return; /* it is being made, or was asked for twice */
    }
    if (frame->offset == 0) {
        receiving->bytes = frame->bytes;
        difference->blob_bytes = frame->file;
        (void)rb_out_reserve(&difference->bytes, frame->bytes);
    }
    rb_out_put(&difference->bytes, frame->rest);
    receiving->received_bytes = difference->bytes.len;
    if (difference->bytes.failed) {
        rb_js_receiving_end(receiving, rb_err_text(RB_ERR_MEMORY));
    } else {
        ask_difference(receiving,
                       difference->bytes.len < receiving->bytes ? NEEDS_PIECE : NEEDS_LOG);
    }
}

/* Each of the steps returns why the copy is given up; NULL: it is not. */
static const char *compare_samples(struct rb_js_receiving *receiving)
{
    struct received_difference *const difference = &receiving->difference;
    struct difference_head head = {};
    difference->rest = rb_reader_over(rb_out_slice(&difference->bytes));
    (void)rb_read_slice(&difference->rest, difference->blob_bytes);
    if (!rb_js_difference_get_head(&difference->rest, &head)) {
        return rb_err_text(RB_ERR_INVALID);
    }
    for (uint32_t i = 0; i < DIFFERENCE_SAMPLES; i++) {
        const struct difference_sample own =
            rb_js_difference_sample(receiving->store, head.samples[i].seq);
        if (memcmp(&own, &head.samples[i], sizeof(own)) != 0) {
            return "the copy lacks a message, or has another one in its place";
        }
    }
    receiving->point = head.point;
    receiving->ends = head.ends;
    difference->sums = head.sums;
    difference->has_erased = head.has_erased;
    receiving->state = RECEIVING_REMOVES;
    return nullptr;
}

static bool await_difference(struct rb_js_receiving *receiving)
{
    const uint64_t now_ns = receiving->js->now_ns;
    if (rb_js_receiving_is_unanswered(receiving)) {
        rb_js_receiving_end(receiving, "no answer");
        return true;
    }
    if (now_ns < receiving->asked_ns + (receiving->bytes == 0 ? ASK_NS : SILENCE_NS)) {
        return false;
    }
    ask_difference(receiving, NEEDS_PIECE);
    return true;
}

/* ---- the messages ---- */

static const char *remove_others(struct rb_js_receiving *receiving)
{
    struct received_difference *const difference = &receiving->difference;
    struct rb_js_seq_range *const run = &difference->run;
    for (uint32_t steps = DIFFERENCE_STEPS; steps > 0;) {
        steps--;
        rb_msgstore_charge(receiving->store, &steps);
        if (run->first_seq == 0) { /* the end of the runs stands for one behind all messages */
            run->first_seq = rb_read_u64(&difference->rest);
            run->last_seq = rb_read_u64(&difference->rest);
            run->first_seq = run->first_seq == 0 ? UINT64_MAX : run->first_seq;
        }
        const uint64_t seq = rb_msgstore_next(receiving->store, receiving->read_seq + 1);
        if (seq != 0 && seq < run->first_seq) {
            if (difference->has_erased) {
                return "the stream may have erased a message that the copy has";
            }
            (void)rb_msgstore_remove(receiving->store, seq, false);
            receiving->read_seq = seq;
            difference->removed_count++;
        } else if (run->first_seq == UINT64_MAX) {
            receiving->state = RECEIVING_APPENDS;
            break;
        } else {
            receiving->read_seq = run->last_seq;
            run->first_seq = 0;
        }
    }
    return rb_reader_ok(&difference->rest) ? nullptr : rb_err_text(RB_ERR_INVALID);
}

/* The copy has no message beyond the stream's, so with the same number it has all of them. */
static const char *compare_sums(struct rb_js_receiving *receiving)
{
    const struct difference_sums *const wanted = &receiving->difference.sums;
    rb_msgstore_skip_at(receiving->store, wanted->last_seq, wanted->last_us * 1000);
    const struct difference_sums own = rb_js_difference_sums(receiving->store);
    if (memcmp(&own, wanted, sizeof(own)) != 0) {
        return "the copy has other counts or times than the stream";
    }
    receiving->state = RECEIVING_WRITES;
    return nullptr;
}

static const char *append_later(struct rb_js_receiving *receiving)
{
    struct received_difference *const difference = &receiving->difference;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < DIFFERENCE_STEPS && bytes < DIFFERENCE_TURN_BYTES; i++) {
        struct rb_message message;
        struct rb_reader ahead = difference->rest;
        if (rb_reader_rest(&ahead).len == 0) {
            return compare_sums(receiving);
        }
        const enum rb_err err = rb_js_difference_get_message(&difference->rest, &message)
                                    ? rb_msgstore_append(receiving->store, &message)
                                    : RB_ERR_INVALID;
        if (err != RB_OK) {
            return rb_err_text(err);
        }
        rb_js_space_use(receiving->js, 0, message.payload.len / 2); /* it passes no log */
        bytes += message.payload.len;
        difference->appended_count++;
    }
    return nullptr;
}

/* ---- WRITES ---- */

static const char *write_checkpoint(struct rb_js_receiving *receiving)
{
    struct received_difference *const difference = &receiving->difference;
    if (difference->checkpoint_count == COPY_CHECKPOINTS) {
        receiving->state = RECEIVING_SWITCHES;
        return nullptr;
    }
    const enum rb_err err = rb_msgstore_checkpoint(receiving->store, receiving->point.index,
                                                   rb_js_receiving_blob(receiving));
    receiving->saving = err == RB_OK;
    difference->checkpoint_count += err == RB_OK;
    return err == RB_OK || err == RB_ERR_BUSY ? nullptr : rb_err_text(err);
}

bool rb_js_difference_step(struct rb_js_receiving *receiving)
{
    const struct rb_msgstore_home *const stores = receiving->js->store_home;
    const char *why;
    switch (receiving->state) {
    case RECEIVING_COMPARES:
        if (receiving->bytes == 0 || receiving->difference.bytes.len < receiving->bytes) {
            return await_difference(receiving);
        }
        why = compare_samples(receiving);
        break;
    case RECEIVING_REMOVES:
        why = remove_others(receiving);
        break;
    case RECEIVING_APPENDS:
        if (rb_msgstore_home_pressure(stores) && !rb_msgstore_home_full(stores)) {
            return false;
        }
        why = append_later(receiving);
        break;
    default:
        if (receiving->saving) {
            return false;
        }
        why = write_checkpoint(receiving);
        break;
    }
    if (why != nullptr) {
        rb_js_receiving_end(receiving, why);
    }
    return true;
}
