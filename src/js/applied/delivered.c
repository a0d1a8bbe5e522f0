/* delivered.c - what DELIVERED commands make of a consumer: the same on each replica.
 *
 * 1. A delivery counts once: consumer sequences that are known already are skipped. A checkpoint of
 *    release 0.1.0 has deliveries that its log has only behind it.
 * 2. On the leader, the table of unacked messages has the delivery since it was sent, so applying
 *    it needs no memory. If it is not there, the message was removed meanwhile.
 */
#include "base/number.h"
#include "base/varint.h"
#include "js/applied/held.h"
#include "js/applied/letters.h"
#include "js/applied/progress.h"
#include "ringbus/check.h"

#define KEYS_AT_ONCE 4096u /* messages whose key is looked up before others have their turn */

void rb_js_consumer_follow(struct rb_js_consumer *consumer)
{
    consumer->delivered = consumer->applied.delivered;
    consumer->ack_floor = consumer->applied.ack_floor;
    consumer->next_seq = consumer->applied.next_seq;
}

/* Moves the delivery position past `seq`. */
static void pass_applied(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    if (applied->starts.logged_left > 0) {
        rb_js_starts_log(&applied->starts, seq);
    }
    applied->next_seq = seq >= applied->next_seq ? seq + 1 : applied->next_seq;
}

/* Only the leader has such an entry: the message was removed before its delivery was applied. */
static bool is_only_own(const struct rb_js_unacked_entry *entry)
{
    return rb_js_unacked_removed(entry) && rb_js_unacked_logged(entry) == 0;
}

/* Lets a message wait for its ack. `known`: a leader has it in the table since it was sent. False:
 * it is gone. */
static bool pend(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                 uint64_t time_ns, bool known)
{
    struct rb_js_unacked_table *table = &consumer->applied.unacked;
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(table, seq);
    if (entry == NULL) {
        if (known && consumer->opened) {
            return false;
        }
        bool above = table->begin == table->end || table->entries[table->end - 1].seq < seq;
        if ((!above && consumer->applied.held == NULL) ||
            !rb_msgstore_has(consumer->stream->store, seq)) {
            return false;
        }
        if (!rb_js_unacked_reserve(table)) {
            rb_js_consumer_go_offline(consumer); /* the message would never be delivered again */
            return false;
        }
        entry = rb_js_unacked_add(table, seq, consumer_seq, time_ns, 1);
    } else if (is_only_own(entry)) {
        return false;
    }
    rb_js_unacked_log(table, entry, 1, time_ns);
    return true;
}

/* A crash may remove deliveries from the end of the log that the newest checkpoint still has. If
 * the log is then applied to an older checkpoint, consumer sequences are missing, or acks refer to
 * undelivered messages. The messages in between were delivered, so they wait for their acks. */
void rb_js_applied_adopt(struct rb_js_consumer *consumer, uint64_t below, uint64_t time_ns)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    for (;;) {
        uint32_t at = 0;
        uint64_t between = rb_js_starts_each_logged(&applied->starts, &at);
        between =
            between != 0 ? between : rb_msgstore_cursor_next(consumer->cursor, applied->next_seq);
        if (between == 0 || between >= below) {
            return;
        }
        (void)pend(consumer, between, applied->delivered.consumer_seq + 1, time_ns, false);
        pass_applied(consumer, between);
        applied->delivered.stream_seq = between;
    }
}

/* Without acks the ack floor is the delivery position; it has no time, since there was no ack. */
static void floor_follows(struct rb_js_consumer_applied *applied)
{
    applied->ack_floor.consumer_seq = applied->delivered.consumer_seq;
    applied->ack_floor.stream_seq = applied->delivered.stream_seq;
}

/* Applies the first delivery of a message: it moves the consumer's position, and awaits an ack if the consumer takes some. */
static void apply_new(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                      uint64_t time_ns)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    bool takes_acks = consumer->config->ack_policy != RB_JS_ACK_NONE;
    if (takes_acks && consumer_seq > applied->delivered.consumer_seq + 1) {
        rb_js_applied_adopt(consumer, seq, time_ns);
    }
    uint64_t highest = seq;
    if (applied->held != NULL) {
        rb_js_held_delivered(consumer, seq);
        highest = rb_max(seq, applied->delivered.stream_seq);
    }
    applied->delivered =
        (struct rb_js_consumer_position){ consumer_seq, highest, (int64_t)time_ns };
    pass_applied(consumer, seq);
    if (!takes_acks) {
        floor_follows(applied);
    } else if (!pend(consumer, seq, consumer_seq, time_ns, true)) {
        rb_js_consumer_move_floor(consumer, consumer_seq, true);
    }
}

static void apply_again(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                        uint64_t time_ns, uint32_t count)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    if (seq > applied->delivered.stream_seq) {
        rb_js_applied_adopt(consumer, seq + 1, time_ns);
    }
    applied->delivered.consumer_seq = consumer_seq;
    applied->delivered.last_ns = (int64_t)time_ns;
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&applied->unacked, seq);
    if (entry != NULL && !is_only_own(entry)) {
        rb_js_unacked_log(&applied->unacked, entry, count, time_ns);
    }
}

/* Applies the body of a DELIVERED command: ranges of deliveries. */
static void apply_ranges(struct rb_js_consumer *consumer, struct rb_reader *reader)
{
    struct rb_js_stream *stream = consumer->stream;
    struct rb_js_consumer_applied *applied = &consumer->applied;
    uint64_t consumer_seq = rb_read_varint(reader), time_ns = rb_read_varint(reader);
    bool releases =
        consumer->config->ack_policy == RB_JS_ACK_NONE && stream->config->retention != RB_JS_LIMITS;
    struct rb_js_range range = { 0 };
    while (rb_js_ranges_next(reader, &range)) {
        if (range.op == RB_JS_RANGE_HELD && applied->held != NULL) {
            rb_js_held_add(consumer, range.seq, range.len);
            continue;
        }
        if (!releases && consumer_seq + range.len - 1 <= applied->delivered.consumer_seq) {
            consumer_seq += range.len; /* a delivery counts once */
            continue;
        }
        for (uint64_t i = 0; i < range.len; i++, consumer_seq++) {
            if (consumer_seq > applied->delivered.consumer_seq) {
                if (range.op == RB_JS_RANGE_ONE) {
                    apply_new(consumer, range.seq + i, consumer_seq, time_ns);
                } else {
                    apply_again(consumer, range.seq + i, consumer_seq, time_ns,
                                (uint32_t)range.count);
                }
            }
            if (releases) {
                rb_js_stream_acked(stream, consumer, range.seq + i);
            }
        }
    }
}

/* Applies the deliveries of a consumer with order per key: where they begin, its ack floor, and their ranges. */
static void apply_by_key(struct rb_js_consumer *consumer, struct rb_reader *reader)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    uint64_t from = rb_read_varint(reader), floor = rb_read_varint(reader);
    if (from > applied->next_seq) { /* a purge was faster, or a damaged log has lost a command */
        rb_js_applied_adopt(consumer, from, consumer->stream->clock_ns);
    }
    apply_ranges(consumer, reader);
    applied->ack_floor.stream_seq = rb_max(floor, applied->ack_floor.stream_seq);
}

/* The log does not have all deliveries up to here, so a stream that keeps only messages with
 * interest has not released all of them. */
static void release_interest(struct rb_js_consumer *consumer)
{
    if (consumer->stream->config->retention == RB_JS_INTEREST) {
        consumer->stream->consumers.removals.release =
            (struct rb_js_release_walk){ .consumer = consumer };
        rb_js_consumer_refiltered(consumer);
    }
}

/* Applies a DELIVERED command that has only the consumer's position, and no single deliveries. */
static void apply_position(struct rb_js_consumer *consumer, struct rb_reader *reader)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    const struct rb_js_consumer_position position = rb_js_consumer_read_position(reader);
    if (rb_reader_ok(reader) && position.consumer_seq > applied->delivered.consumer_seq) {
        applied->delivered = position;
        floor_follows(applied);
        pass_applied(consumer, position.stream_seq);
        release_interest(consumer);
    }
}

/* Applies a DELIVERED command that has the consumer's whole state, as its leader knew it. */
static void apply_state(struct rb_js_consumer *consumer, struct rb_reader *reader)
{
    if (!consumer->opened) {
        rb_js_dead_clear(consumer);
        rb_js_unacked_clear(&consumer->applied.unacked);
    }
    enum rb_err err = rb_js_consumer_learn_state(consumer, reader);
    if (err == RB_ERR_MEMORY) {
        rb_js_consumer_go_offline(consumer);
    } else if (err == RB_OK) {
        release_interest(consumer);
    }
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
    struct rb_js_held_set *held = consumer->applied.held;
    struct rb_reader reader = rb_reader_over(command->to_consumer.progress);
    bool by_key = command->type == RB_COMMAND_DELIVERED_BY_KEY;
    uint8_t version = rb_read_u8(&reader), kind = by_key ? RB_JS_KIND_RANGES : rb_read_u8(&reader);
    if (version != RB_JS_PROGRESS_VERSION) {
        return;
    }
    if (held != NULL && held->applied_steps >= KEYS_AT_ONCE) {
        held->applied_steps = 0;
        rb_js_stream_go_on(consumer->stream, command, "ordering messages by key", end_turn);
    }
    if (by_key) {
        apply_by_key(consumer, &reader);
    } else if (kind == RB_JS_KIND_RANGES) {
        apply_ranges(consumer, &reader);
    } else if (kind == RB_JS_KIND_STATE) {
        apply_state(consumer, &reader);
    } else if (kind == RB_JS_KIND_TIMES) {
        rb_js_times_apply(consumer, &reader);
    } else {
        apply_position(consumer, &reader);
    }
    if (!consumer->opened) {
        rb_js_consumer_follow(consumer);
    }
}
