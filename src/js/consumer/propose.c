/* propose.c - the commands DELIVERED and ACKED of a consumer: their text and their proposal.
 *
 * Numbers are varints (base/varint.h). Each *range* of sequences is:
 *   signed  first sequence - (last sequence of the range before + 1), 0 before the first
 *   number  length << 2 | op
 *   number  deliveries so far, for ops AGAIN and SPENT
 *
 * DELIVERED  u8 1, u8 kind
 *   kind 0   number: first consumer sequence; number: time, ns; ranges of ONE (new) and AGAIN
 *   kind 1   the position only: numbers consumer sequence, stream sequence, time
 *   kind 2   all that a checkpoint has of a consumer (saved.c), from `delivered` on; a
 *            version that does not know this kind reads the position, which is first
 *   kind 3   three zeroes, which such a version reads as an old position; then for each NAK or +WPI numbers: sequence,
 *            deliveries so far, time (times.c)
 * DELIVERED_BY_KEY  u8 1; numbers: next_seq before it, stream sequence of the leader's ack floor; then as
 *            kind 0, with HELD among the ranges
 * ACKED      u8 1, number: time; ranges of ONE, ALL (everything up to it), SPENT
 */
#include <string.h>

#include "js/consumer/consumer_inside.h"
#include "base/varint.h"
#include "ringbus/check.h"

#define RANGES_FIRST 64
#define RANGES_KEPT 4096
#define VERSION 1
#define KIND_RANGES 0
#define KIND_POSITION 1
#define KIND_STATE 2
#define KIND_TIMES 3
#define KEYS_AT_ONCE 4096u /* messages whose key is looked up before others have their turn */
#define SETTLED_AT_ONCE                                                                            \
    1024u /* messages that one ack with policy all settles before others have their turn */

void rb_js_ranges_deinit(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    rb_free(budget, ranges->bytes, ranges->cap);
    *ranges = (struct rb_js_ranges){ 0 };
}

void rb_js_ranges_clear(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    if (ranges->cap > RANGES_KEPT) {
        rb_js_ranges_deinit(ranges, budget);
        return;
    }
    ranges->len = 0;
    ranges->previous = ranges->open_seq = ranges->open_len = 0;
}

static bool reserve_range(struct rb_js_ranges *ranges, struct rb_budget *budget, uint32_t bytes)
{
    return ranges->cap - ranges->len >= bytes ||
           RB_GROW(budget, ranges->bytes, ranges->cap, RANGES_FIRST);
}

static bool has_count(enum rb_js_range_op op)
{
    return op == RB_JS_RANGE_SPENT || op == RB_JS_RANGE_AGAIN;
}

bool rb_js_ranges_end(struct rb_js_ranges *ranges, struct rb_budget *budget)
{
    if (ranges->open_len == 0) {
        return true;
    }
    if (!reserve_range(ranges, budget, 3 * RB_VARINT_MAX)) {
        return false;
    }
    uint8_t *at = ranges->bytes + ranges->len;
    at = rb_varint_put(at, rb_zigzag(ranges->open_seq - (ranges->previous + 1)));
    at = rb_varint_put(at, ranges->open_len << 2 | ranges->open_op);
    if (has_count(ranges->open_op)) {
        at = rb_varint_put(at, ranges->open_count);
    }
    ranges->len = (uint32_t)(at - ranges->bytes);
    ranges->previous = ranges->open_seq + ranges->open_len - 1;
    ranges->open_len = 0;
    return true;
}

bool rb_js_ranges_add(struct rb_js_ranges *ranges, struct rb_budget *budget, enum rb_js_range_op op,
                      uint64_t seq, uint64_t count)
{
    if (ranges->open_len > 0 && ranges->open_op == op && op != RB_JS_RANGE_ALL &&
        ranges->open_seq + ranges->open_len == seq &&
        (!has_count(op) || ranges->open_count == count)) {
        ranges->open_len++;
        return true;
    }
    if (op == RB_JS_RANGE_ALL && ranges->open_len > 0 && ranges->open_op == op) {
        ranges->open_seq = seq > ranges->open_seq ? seq : ranges->open_seq;
        return true; /* the later ack includes the earlier one */
    }
    if (!rb_js_ranges_end(ranges, budget)) {
        return false;
    }
    if (ranges->len > UINT32_MAX / 4) {
        return false;
    }
    ranges->open_op = (uint8_t)op;
    ranges->open_seq = seq;
    ranges->open_len = 1;
    ranges->open_count = count;
    return true;
}

void rb_js_ranges_read(struct rb_js_ranges_reader *at, struct rb_slice text)
{
    *at = (struct rb_js_ranges_reader){ .reader = rb_reader_over(text), .ok = true };
}

bool rb_js_ranges_next(struct rb_js_ranges_reader *at, struct rb_js_range *ret_range)
{
    if (!at->ok || at->reader.at == at->reader.end) {
        return false;
    }
    struct rb_js_range range = { 0 };
    range.seq = at->previous + 1 + rb_unzigzag(rb_read_varint(&at->reader));
    uint64_t head = rb_read_varint(&at->reader);
    range.op = (enum rb_js_range_op)(head & 3);
    range.len = head >> 2;
    range.count = has_count(range.op) ? rb_read_varint(&at->reader) : 1;
    if (!rb_reader_ok(&at->reader) || range.seq == 0 || range.len == 0 ||
        range.len > UINT64_MAX - range.seq || range.count == 0 || range.count > UINT32_MAX) {
        at->ok = false;
        return false;
    }
    at->previous = range.seq + range.len - 1;
    *ret_range = range;
    return true;
}

struct rb_command rb_js_consumer_command(const struct rb_js_consumer *consumer, uint8_t type)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    return (struct rb_command){
        .type = type,
        .to_consumer = { .time_ns = js->wall_ns,
                         .name = consumer->name,
                         .id = consumer->id,
                         .epoch = consumer->inside->epoch },
    };
}

/* `consumer_seq`: of this delivery, or of the next one. */
static void record_delivery(struct rb_js_consumer *consumer, enum rb_js_range_op op, uint64_t seq,
                            uint64_t count, uint64_t consumer_seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    const struct rb_js *js = rb_js_consumer_js(consumer);
    if (rb_js_ranges_empty(&in->deliveries)) {
        in->deliveries_first = consumer_seq;
        in->deliveries_ns = js->wall_ns;
    }
    bool recorded = rb_js_ranges_add(&in->deliveries, js->budget, op, seq, count);
    rb_assert(recorded);
}

void rb_js_deliveries_record(struct rb_js_consumer *consumer, uint64_t seq, uint64_t count)
{
    record_delivery(consumer, count > 1 ? RB_JS_RANGE_AGAIN : RB_JS_RANGE_ONE, seq, count,
                    consumer->delivered.consumer_seq);
}

void rb_js_deliveries_record_held(struct rb_js_consumer *consumer, uint64_t seq)
{
    record_delivery(consumer, RB_JS_RANGE_HELD, seq, 1, consumer->delivered.consumer_seq + 1);
}

/* True if the next deliveries may depend on an ack that is not applied yet. */
static bool awaits_acks(const struct rb_js_consumer *consumer)
{
    const int64_t max = consumer->config->max_ack_pending;
    return consumer->inside->order != NULL ||
           (max > 0 && 2 * rb_js_consumer_unacked(consumer) >= (uint64_t)max);
}

/* Proposes a command whose text is head, numbers and body; `kind` is for DELIVERED only. */
static enum rb_err propose_progress(struct rb_js_consumer *consumer, uint8_t type, uint8_t kind,
                                    const uint64_t *numbers, uint32_t number_count,
                                    struct rb_slice body, struct rb_js_waiter *waiter)
{
    struct rb_budget *budget = rb_js_consumer_js(consumer)->budget;
    uint8_t small[512];
    size_t cap = 2 + number_count * RB_VARINT_MAX + body.len;
    uint8_t *text = cap <= sizeof(small) ? small : rb_alloc(budget, cap);
    if (text == NULL) {
        return RB_ERR_MEMORY;
    }
    uint8_t *at = text;
    *at++ = VERSION;
    if (type == RB_COMMAND_DELIVERED) {
        *at++ = kind;
    }
    for (uint32_t i = 0; i < number_count; i++) {
        at = rb_varint_put(at, numbers[i]);
    }
    if (body.len > 0) {
        memcpy(at, body.ptr, body.len);
        at += body.len;
    }
    struct rb_command command = rb_js_consumer_command(consumer, type);
    command.to_consumer.progress = rb_slice_of(text, (size_t)(at - text));
    const bool is_ranges = type != RB_COMMAND_DELIVERED || kind == KIND_RANGES;
    command.may_wait = waiter == NULL && is_ranges && !awaits_acks(consumer);
    enum rb_err err = rb_js_stream_propose(consumer->stream, &command, waiter);
    if (text != small) {
        rb_free(budget, text, cap);
    }
    return err;
}

static bool was_refused(enum rb_err err)
{
    return err == RB_ERR_FULL || err == RB_ERR_SPACE || err == RB_ERR_MEMORY;
}

bool rb_js_consumer_log_deliveries(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_budget *budget = rb_js_consumer_js(consumer)->budget;
    if (rb_js_ranges_empty(&in->deliveries)) {
        return true;
    }
    if (!rb_js_ranges_end(&in->deliveries, budget)) {
        return false;
    }
    const uint64_t numbers[] = { in->deliveries_from, consumer->ack_floor.stream_seq,
                                 in->deliveries_first, in->deliveries_ns };
    const struct rb_slice ranges = rb_slice_of(in->deliveries.bytes, in->deliveries.len);
    enum rb_err err =
        in->order != NULL
            ? propose_progress(consumer, RB_COMMAND_DELIVERED_BY_KEY, 0, numbers, 4, ranges, NULL)
            : propose_progress(consumer, RB_COMMAND_DELIVERED, KIND_RANGES, numbers + 2, 2, ranges,
                               NULL);
    if (was_refused(err)) {
        return false;
    }
    in->deliveries_from = in->next_seq;
    /* also if the log has stopped, which logs nothing more */
    rb_js_ranges_clear(&in->deliveries, budget);
    return true;
}

bool rb_js_deliveries_reserve(struct rb_js_consumer *consumer)
{
    return !rb_js_consumer_logs(consumer) ||
           reserve_range(&consumer->inside->deliveries, rb_js_consumer_js(consumer)->budget,
                         3 * RB_VARINT_MAX);
}

bool rb_js_consumer_log_position(struct rb_js_consumer *consumer)
{
    uint64_t numbers[] = { consumer->delivered.consumer_seq, consumer->delivered.stream_seq,
                           (uint64_t)consumer->delivered.last_ns };
    bool logged = !was_refused(propose_progress(consumer, RB_COMMAND_DELIVERED, KIND_POSITION,
                                                numbers, 3, RB_S(""), NULL));
    consumer->inside->silent &= !logged;
    return logged;
}

bool rb_js_consumer_log_state(struct rb_js_consumer *consumer)
{
    struct rb_out out;
    if (!consumer->inside->silent) {
        return true;
    }
    rb_out_init(&out, rb_js_consumer_js(consumer)->budget);
    rb_js_consumer_put_own(consumer, &out);
    bool logged =
        !out.failed && !was_refused(propose_progress(consumer, RB_COMMAND_DELIVERED, KIND_STATE,
                                                     NULL, 0, rb_out_slice(&out), NULL));
    rb_out_deinit(&out);
    consumer->inside->silent = !logged;
    return logged;
}

bool rb_js_consumer_log_times(struct rb_js_consumer *consumer, struct rb_slice times)
{
    static const uint64_t zeroes[RB_JS_TIMES_HEAD_NUMBERS];
    return !was_refused(propose_progress(consumer, RB_COMMAND_DELIVERED, KIND_TIMES, zeroes,
                                         RB_JS_TIMES_HEAD_NUMBERS, times, NULL));
}

enum rb_err rb_js_consumer_log_acks(struct rb_js_consumer *consumer, struct rb_js_ranges *ranges,
                                    struct rb_js_waiter *waiter)
{
    uint64_t time_ns = rb_js_consumer_js(consumer)->wall_ns;
    if (!rb_js_ranges_end(ranges, rb_js_consumer_js(consumer)->budget)) {
        return RB_ERR_MEMORY;
    }
    return propose_progress(consumer, RB_COMMAND_ACKED, 0, &time_ns, 1,
                            rb_slice_of(ranges->bytes, ranges->len), waiter);
}

static bool is_current(const struct rb_js_consumer *consumer, const struct rb_command *command)
{
    return command->to_consumer.epoch == consumer->inside->epoch;
}

/* Does nothing, in two slices: a replica that catches up applies a thousand commands in a turn. */
static bool end_turn(struct rb_js_stream *stream, struct rb_js_work *work,
                     struct rb_js_outcome *outcome, uint32_t steps)
{
    return work->at++ == 0;
}

void rb_js_consumer_apply_delivered(struct rb_js_consumer *consumer,
                                    const struct rb_command *command)
{
    rb_assert(command->type == RB_COMMAND_DELIVERED ||
              command->type == RB_COMMAND_DELIVERED_BY_KEY);
    rb_assert(command->to_consumer.id == consumer->id);
    struct rb_js_order *order = consumer->inside->order;
    struct rb_reader reader = rb_reader_over(command->to_consumer.progress);
    bool by_key = command->type == RB_COMMAND_DELIVERED_BY_KEY;
    uint8_t version = rb_read_u8(&reader), kind = by_key ? KIND_RANGES : rb_read_u8(&reader);
    if (!is_current(consumer, command) || version != VERSION) {
        return;
    }
    if (order != NULL && order->applied_steps >= KEYS_AT_ONCE) {
        order->applied_steps = 0;
        rb_js_stream_go_on(consumer->stream, command, "ordering messages by key", end_turn);
    }
    if (by_key) {
        rb_js_applied_by_key(consumer, &reader);
    } else if (kind == KIND_RANGES) {
        rb_js_applied_ranges(consumer, &reader);
    } else if (kind == KIND_STATE) {
        rb_js_applied_state(consumer, &reader);
    } else if (kind == KIND_TIMES) {
        rb_js_times_apply(consumer, &reader);
    } else {
        rb_js_applied_position(consumer, &reader);
    }
    if (!consumer->inside->opened) {
        rb_js_consumer_follow(consumer);
    } else if (consumer->inside->outbox.count > 0) {
        rb_js_consumer_ready(consumer);
    }
}

/* Applies the ranges from the `*done`th on. True: all are done. */
static bool settle_ranges(struct rb_js_consumer *consumer, struct rb_slice text, uint64_t *done,
                          uint32_t steps)
{
    struct rb_reader reader = rb_reader_over(text);
    struct rb_js_ranges_reader at;
    struct rb_js_range range;
    (void)rb_read_u8(&reader);
    uint64_t time_ns = rb_read_varint(&reader);
    rb_js_ranges_read(&at, rb_slice_of(reader.at, (size_t)(reader.end - reader.at)));
    for (uint64_t i = 0; rb_js_ranges_next(&at, &range); i++) {
        if (i >= *done) {
            if (!rb_js_consumer_settle(consumer, &range, time_ns, true, &steps)) {
                return false;
            }
            (*done)++;
        }
    }
    return true;
}

static bool settle_more(struct rb_js_stream *stream, struct rb_js_work *work,
                        struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, work->command.to_consumer.name);
    return !settle_ranges(consumer, work->command.to_consumer.progress, &work->at, steps);
}

void rb_js_consumer_apply_acked(struct rb_js_consumer *consumer, const struct rb_command *command)
{
    rb_assert(command->type == RB_COMMAND_ACKED && command->to_consumer.id == consumer->id);
    struct rb_reader reader = rb_reader_over(command->to_consumer.progress);
    uint64_t done = 0;
    if (consumer->inside->outbox.again_count > 0) { /* none may follow its ack's confirmation */
        rb_js_outbox_flush(consumer, consumer->inside->applied.delivered.consumer_seq);
    }
    if (rb_read_u8(&reader) == VERSION && is_current(consumer, command) &&
        !settle_ranges(consumer, command->to_consumer.progress, &done, SETTLED_AT_ONCE)) {
        /* Applying a range twice has no further effect. */
        rb_js_stream_go_on(consumer->stream, command, "acknowledging messages", settle_more);
    }
}
