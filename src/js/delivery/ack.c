/* ack.c - acks, NAKs and other replies of clients to messages, and their effects.
 *
 *   ack --> batch of this turn --ACKED--> group --durable--> rb_js_consumer_settle() --> replies
 *
 * 1. All acks of a turn are one command, which follows that of the deliveries. A client that asked
 *    for a confirmation gets it when the command is durable.
 * 2. Acks of a volatile consumer take effect at once.
 * 3. Delays and prolongations are logged before the acks of their turn, and confirmed with them. A NAK without a
 *    delay is logged only if it ends one; else the ack wait decides after a restart.
 */
#include "base/duration.h"
#include "base/number.h"
#include "js/delivery/delivery_inside.h"
#include "js/delivery/order.h"

/* size of a command; a larger one is proposed within the turn */
#define BATCH_BYTES_MAX (64 * 1024)
#define REPLIES_MAX (4u << 20)
#define REASON_MAX 256
#define NAK_DELAY_MIN_NS 10000000

/** Acks of one turn. Exists until its command is durable if clients wait for that. */
struct rb_js_acks {
    struct rb_js_waiter waiter;
    struct rb_js_stream *stream;
    struct rb_js_ranges ranges;
    struct rb_out times;   /* of NAKs and prolongations */
    struct rb_out replies; /* each: u16 length, subject */
};

static struct rb_slice trim(struct rb_slice s)
{
    while (s.len > 0 && (s.ptr[0] == ' ' || (s.ptr[0] >= '\t' && s.ptr[0] <= '\r'))) {
        s = rb_slice_of(s.ptr + 1, s.len - 1);
    }
    while (s.len > 0 &&
           (s.ptr[s.len - 1] == ' ' || (s.ptr[s.len - 1] >= '\t' && s.ptr[s.len - 1] <= '\r'))) {
        s.len--;
    }
    return s;
}

void rb_js_ack_answer(struct rb_js_account *account, struct rb_slice reply, bool stored)
{
    if (reply.len > 0 && stored) {
        (void)rb_js_send(account, reply, RB_S(""), RB_S(""), 0, RB_S(""));
    } else if (reply.len > 0) {
        rb_js_send_status(account, reply, RB_S(""), RB_S("503"), RB_S(""));
    }
}

/* The batch */

static struct rb_js_acks *need_batch(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (leader->batch == NULL &&
        (leader->batch = rb_alloc(consumer->stream->budget, sizeof(*leader->batch))) != NULL) {
        leader->batch->stream = consumer->stream;
        rb_out_init(&leader->batch->times, consumer->stream->budget);
        rb_out_init(&leader->batch->replies, consumer->stream->budget);
    }
    return consumer->leader->batch;
}

void rb_js_acks_free(struct rb_js_acks *acks)
{
    struct rb_budget *budget = acks->stream->budget;
    rb_js_ranges_deinit(&acks->ranges, budget);
    rb_out_deinit(&acks->times);
    rb_out_deinit(&acks->replies);
    rb_free(budget, acks, sizeof(*acks));
}

void rb_js_acks_answer(const struct rb_js_acks *acks, bool stored)
{
    struct rb_reader reader = rb_reader_over(rb_out_slice(&acks->replies));
    while (reader.at < reader.end) {
        rb_js_ack_answer(acks->stream->account, rb_read_slice(&reader, rb_read_u16(&reader)),
                         stored);
    }
}

static void acks_done(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct rb_js_acks *acks = RB_CONTAINER(waiter, struct rb_js_acks, waiter);
    if (err == RB_OK || err == RB_ERR_LEADER) {
        rb_js_acks_answer(acks, err == RB_OK);
    }
    rb_js_acks_free(acks);
}

static bool keep_reply(struct rb_js_consumer *consumer, struct rb_slice reply)
{
    struct rb_js_acks *acks = need_batch(consumer);
    if (reply.len == 0) {
        return true;
    }
    if (acks == NULL || reply.len > UINT16_MAX || acks->replies.len > REPLIES_MAX) {
        return false;
    }
    acks->replies.failed = false;
    if (!rb_out_reserve(&acks->replies, 2 + reply.len)) {
        return false;
    }
    rb_out_add(&acks->replies, (uint8_t[]){ (uint8_t)reply.len, (uint8_t)(reply.len >> 8) }, 2);
    rb_out_put(&acks->replies, reply);
    return true;
}

/* Drops the batch, because the log has stopped: its entries wait for their ack again. */
static void forget_batch(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    for (struct rb_js_unacked_entry *entry = rb_js_unacked_first(&consumer->applied.unacked);
         entry != NULL; entry = rb_js_unacked_after(&consumer->applied.unacked, entry)) {
        if ((entry->flags & RB_JS_UNACKED_ACKING) != 0) {
            entry->flags = (uint8_t)(entry->flags & ~RB_JS_UNACKED_ACKING);
            consumer->applied.unacked.acking--;
        }
    }
    leader->acked_through = 0;
    rb_js_acks_free(leader->batch);
    leader->batch = NULL;
}

static void settle_unlogged(struct rb_js_consumer *consumer, const struct rb_js_range *range)
{
    uint32_t steps = UINT32_MAX; /* for a stream with limits retention, which removes nothing */
    if (rb_js_consumer_settle(consumer, range, rb_js_consumer_js(consumer)->wall_ns, false,
                              &steps) == RB_JS_SETTLED) {
        consumer->leader->silent = true;
        rb_js_consumer_wake(consumer);
    }
}

/* Applies acks of a volatile consumer that arrived during its run. */
static void settle_now(struct rb_js_consumer *consumer, struct rb_js_acks *acks)
{
    struct rb_js_range range = { 0 };
    if (rb_js_ranges_end(&acks->ranges, consumer->stream->budget)) {
        struct rb_reader reader = rb_reader_over(rb_slice_of(acks->ranges.bytes, acks->ranges.len));
        while (rb_js_ranges_next(&reader, &range)) {
            settle_unlogged(consumer, &range);
        }
        rb_js_acks_answer(acks, true);
    }
    rb_js_acks_free(acks);
}

bool rb_js_consumer_flush_acks(struct rb_js_consumer *consumer)
{
    struct rb_js_acks *acks = consumer->leader->batch;
    if (acks != NULL && acks->times.len > 0) {
        if (!rb_js_consumer_log_deliveries(consumer) ||
            !rb_js_consumer_log_times(consumer, rb_out_slice(&acks->times))) {
            return false;
        }
        rb_out_deinit(&acks->times);
    }
    if (acks == NULL || (rb_js_ranges_empty(&acks->ranges) && acks->replies.len == 0)) {
        return true;
    }
    if (!rb_js_consumer_log_deliveries(consumer)) {
        return false; /* the log has each delivery before its ack */
    }
    consumer->leader->batch = NULL; /* done() may be called at once */
    if (rb_js_consumer_is_volatile(consumer)) {
        settle_now(consumer, acks);
        return true;
    }
    acks->waiter.done = acks_done;
    enum rb_err err = rb_js_consumer_log_acks(consumer, &acks->ranges,
                                              acks->replies.len > 0 ? &acks->waiter : NULL);
    if (rb_js_refused_for_now(err)) {
        consumer->leader->batch = acks;
        return false;
    }
    if (err == RB_ERR_LEADER) {
        rb_js_acks_answer(acks, false);
    }
    if (err != RB_OK) {
        consumer->leader->batch = acks;
        forget_batch(consumer);
    } else if (acks->replies.len == 0) {
        rb_js_ranges_clear(&acks->ranges, consumer->stream->budget);
        consumer->leader->batch = acks;
    }
    return true;
}

/* Adds an ack to the batch. False: refused; the client will have to repeat the ack. */
static bool record_ack(struct rb_js_consumer *consumer, enum rb_js_range_op op, uint64_t seq,
                       uint64_t count, struct rb_slice reply)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (rb_js_consumer_is_volatile(consumer) && !leader->running) {
        struct rb_js_range range = { op, seq, 1, count };
        settle_unlogged(consumer, &range);
        rb_js_ack_answer(consumer->stream->account, reply, true);
        return true;
    }
    if (leader->silent && rb_js_consumer_logs(consumer)) {
        return false; /* the log has to have the deliveries first, which it refused */
    }
    struct rb_js_acks *acks = need_batch(consumer);
    if (acks == NULL || !keep_reply(consumer, reply) ||
        !rb_js_ranges_add(&acks->ranges, consumer->stream->budget, op, seq, count)) {
        return false;
    }
    rb_js_consumer_ready(consumer);
    if (acks->ranges.len >= BATCH_BYTES_MAX && !leader->running) {
        (void)rb_js_consumer_flush_acks(consumer);
    }
    return true;
}

/* Invariant 3. If this is refused, the client gets no confirmation. */
static void record_time(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry,
                        uint64_t logged_ns, struct rb_slice reply)
{
    if (!rb_js_consumer_logs(consumer)) {
        rb_js_ack_answer(consumer->stream->account, reply, true);
        return;
    }
    struct rb_js_acks *acks = consumer->leader->silent ? NULL : need_batch(consumer);
    if (acks == NULL || acks->times.len >= 2 * BATCH_BYTES_MAX) {
        return;
    }
    rb_js_times_put(&acks->times, entry, logged_ns);
    if (!acks->times.failed) {
        (void)keep_reply(consumer, reply);
    }
    acks->times.failed = false;
    rb_js_consumer_ready(consumer);
    if (acks->times.len >= BATCH_BYTES_MAX && !consumer->leader->running) {
        (void)rb_js_consumer_flush_acks(consumer);
    }
}

static void mark_acking(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    if (entry != NULL && (entry->flags & RB_JS_UNACKED_ACKING) == 0) {
        entry->flags |= RB_JS_UNACKED_ACKING;
        consumer->applied.unacked.acking++;
    }
}

void rb_js_consumer_done_with(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_unacked_entry *entry;
    if (record_ack(consumer, RB_JS_RANGE_ONE, seq, 1, RB_S(""))) {
        mark_acking(consumer, rb_js_unacked_find(&consumer->applied.unacked, seq));
    } else if ((entry = rb_js_unacked_find(&consumer->applied.unacked, seq)) != NULL) {
        rb_js_unacked_touch(&consumer->applied.unacked, entry, consumer->config,
                            rb_js_consumer_js(consumer)->wall_ns);
    }
}

/* Verbs */

int32_t rb_js_sample_percent(struct rb_slice freq)
{
    uint64_t percent;
    if (freq.len > 0 && freq.ptr[freq.len - 1] == '%') {
        freq.len--;
    }
    return rb_slice_decimal(freq, 9, &percent) ? (int32_t)percent : -1;
}

/* `consumer_seq`: of the delivery that is acknowledged. */
static void sample(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry,
                   uint64_t consumer_seq)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    int32_t percent = consumer->config->sample_freq.len == 0
                          ? 0
                          : rb_js_sample_percent(consumer->config->sample_freq);
    if (percent <= 0 || (percent < 100 && (int32_t)rb_env_below(js->env, 100) >= percent)) {
        return;
    }
    uint64_t since_ns = entry->time_ns < js->wall_ns ? js->wall_ns - entry->time_ns : 0;
    rb_js_consumer_advise(
        consumer, "METRIC.CONSUMER.ACK", "io.nats.jetstream.metric.v1.consumer_ack",
        &(struct rb_js_advisory_facts){ .numbers = { { "consumer_seq", consumer_seq },
                                                     { "stream_seq", entry->seq },
                                                     { "ack_time", since_ns },
                                                     { "deliveries", entry->count } } });
}

static void ack_one(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                    struct rb_slice reply, bool sampled)
{
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry == NULL && seq != consumer->leader->sending &&
        !rb_js_spent_has(&consumer->applied.unacked.spent, seq)) {
        rb_js_ack_answer(consumer->stream->account, reply, true); /* the message is acked already */
        return;
    }
    if (entry != NULL && (entry->flags & RB_JS_UNACKED_DEAD) != 0) {
        rb_js_dead_await(consumer, seq, reply);
        return;
    }
    if (entry != NULL && (entry->flags & RB_JS_UNACKED_ACKING) == 0) {
        rb_counter_add(&rb_js_consumer_js(consumer)->stats.consumer_acks, 1);
        if (sampled && consumer->config->ack_policy == RB_JS_ACK_EXPLICIT) {
            sample(consumer, entry, consumer_seq);
        }
    } else if (entry != NULL && reply.len == 0) {
        return; /* repeated */
    }
    if (record_ack(consumer, RB_JS_RANGE_ONE, seq, 1, reply)) {
        mark_acking(consumer, rb_js_unacked_find(&consumer->applied.unacked, seq));
    }
}

void rb_js_consumer_ack_through(struct rb_js_consumer *consumer, uint64_t seq,
                                struct rb_slice reply)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    const struct rb_js_unacked_entry *first = rb_js_unacked_first(&consumer->applied.unacked);
    if (seq != leader->sending && (first == NULL || first->seq > seq)) {
        rb_js_ack_answer(consumer->stream->account, reply, true);
        return;
    }
    rb_counter_add(&rb_js_consumer_js(consumer)->stats.consumer_acks, 1);
    if (!record_ack(consumer, RB_JS_RANGE_ALL, seq, 1, reply)) {
        return;
    }
    /* Messages up to the previous such ack are marked already. */
    for (struct rb_js_unacked_entry *entry =
             rb_js_unacked_from(&consumer->applied.unacked, leader->acked_through + 1);
         entry != NULL && entry->seq <= seq;
         entry = rb_js_unacked_after(&consumer->applied.unacked, entry)) {
        mark_acking(consumer, entry);
    }
    leader->acked_through = seq > leader->acked_through ? seq : leader->acked_through;
}

static void ack(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                struct rb_slice reply, bool sampled)
{
    if (consumer->config->ack_policy == RB_JS_ACK_EXPLICIT) {
        ack_one(consumer, seq, consumer_seq, reply, sampled);
    } else {
        rb_js_consumer_ack_through(consumer, seq, reply);
    }
}

bool rb_js_consumer_spend(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry)
{
    uint64_t seq = entry->seq;
    if (!record_ack(consumer, RB_JS_RANGE_SPENT, seq, entry->count, RB_S(""))) {
        return false;
    }
    mark_acking(consumer, rb_js_unacked_find(&consumer->applied.unacked, seq));
    struct rb_js_consumer_leader *const leader = consumer->leader;
    const uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    leader->lately_spent = now_ns < leader->spent_until_ns ? leader->lately_spent + 1 : 1;
    leader->spent_until_ns = now_ns + 300 * RB_SECOND_NS;
    return true;
}

struct nak {
    int64_t delay;
};
static const struct rb_doc_field nak_fields[] = { { "delay", RB_DOC_DURATION, 0,
                                                    offsetof(struct nak, delay) } };
static const struct rb_doc_type nak_type = { "ConsumerNakOptions", sizeof(struct nak), nak_fields,
                                             1 };

static bool read_delay(struct rb_slice text, int64_t *ret_delay_ns)
{
    if (text.len == 0 || text.ptr[0] != '{') {
        return text.len > 0 && rb_duration_parse(text, ret_delay_ns);
    }
    struct rb_arena *arena;
    struct nak options = { 0 };
    char error[RB_DOC_ERROR_MAX];
    if (rb_arena_create(256, &arena) != RB_OK) {
        return false;
    }
    bool ok = rb_doc_read(arena, &nak_type, text, false, &options, error);
    *ret_delay_ns = options.delay;
    rb_arena_destroy(arena);
    return ok;
}

/* Reads the delay after -NAK; 0: redeliver at once, also if it cannot be read. With any delay,
 * however short, other messages go first. */
static int64_t nak_delay(struct rb_slice text)
{
    int64_t delay_ns;
    if (!read_delay(trim(text), &delay_ns)) {
        return 0;
    }
    return delay_ns < NAK_DELAY_MIN_NS ? NAK_DELAY_MIN_NS : delay_ns;
}

static struct rb_js_unacked_entry *unacked(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    return entry == NULL || (entry->flags & (RB_JS_UNACKED_ACKING | RB_JS_UNACKED_DEAD)) != 0
               ? NULL
               : entry;
}

/* The entry for a NAK or +WPI. With order per key, a worker has no say once a later one has the message. */
static struct rb_js_unacked_entry *in_work(struct rb_js_consumer *consumer, uint64_t seq,
                                           uint64_t deliveries)
{
    struct rb_js_unacked_entry *entry = unacked(consumer, seq);
    return entry != NULL && consumer->leader->order != NULL && deliveries < entry->count ? NULL
                                                                                         : entry;
}

static void on_nak(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                   uint64_t consumer_seq, uint64_t deliveries, struct rb_slice text,
                   struct rb_slice reply)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    const uint64_t seq = entry->seq;
    const bool was_delayed = (entry->flags & RB_JS_UNACKED_DELAYED) != 0;
    rb_js_consumer_advise(
        consumer, "ADVISORY.CONSUMER.MSG_NAKED", "io.nats.jetstream.advisory.v1.nak",
        &(struct rb_js_advisory_facts){ .numbers = { { "consumer_seq", consumer_seq },
                                                     { "stream_seq", seq },
                                                     { "deliveries", deliveries } } });
    int64_t delay_ns = rb_js_unacked_removed(entry) ? 0 : nak_delay(text);
    if (delay_ns > 0) {
        uint64_t wait_ns = rb_js_ack_wait_ns(consumer->config, entry->count);
        rb_js_unacked_touch(&consumer->applied.unacked, entry, consumer->config,
                            js->wall_ns - wait_ns + (uint64_t)delay_ns);
        entry->flags |= RB_JS_UNACKED_DELAYED;
        rb_js_consumer_arm(consumer, js->now_ns + (uint64_t)delay_ns);
    } else if ((entry->flags & RB_JS_UNACKED_QUEUED) == 0) {
        rb_js_consumer_queue_again(consumer, entry);
    }
    entry = unacked(consumer, seq); /* it may have been given up */
    if (entry != NULL && (delay_ns > 0 || was_delayed)) {
        record_time(consumer, entry, rb_js_due_at(js->wall_ns + (uint64_t)delay_ns), reply);
    } else {
        rb_js_ack_answer(consumer->stream->account, reply, true);
    }
}

static void on_progress(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                        struct rb_slice reply)
{
    rb_js_consumer_restart_ack_wait(consumer, entry);
    entry->flags = (uint8_t)(entry->flags & ~RB_JS_UNACKED_DELAYED);
    record_time(consumer, entry, rb_js_consumer_js(consumer)->wall_ns, reply);
}

static void advise_terminated(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                              uint64_t deliveries, struct rb_slice reason)
{
    rb_js_consumer_advise(consumer, "ADVISORY.CONSUMER.MSG_TERMINATED",
                          "io.nats.jetstream.advisory.v1.terminated",
                          &(struct rb_js_advisory_facts){
                              .numbers = { { "consumer_seq", consumer_seq },
                                           { "stream_seq", seq },
                                           { "deliveries", deliveries } },
                              .reason = rb_slice_of(reason.ptr, rb_min(reason.len, REASON_MAX)) });
}

static void on_term(struct rb_js_consumer *consumer, uint64_t seq, uint64_t consumer_seq,
                    uint64_t deliveries, struct rb_slice reason, struct rb_slice reply)
{
    if (rb_js_unacked_find(&consumer->applied.unacked, seq) == NULL) {
        rb_js_ack_answer(consumer->stream->account, reply, true);
        return;
    }
    struct rb_js_unacked_entry *entry = unacked(consumer, seq);
    if (entry != NULL) { /* else an earlier ack is not committed yet */
        const bool wants_letter = consumer->dead_letter_stream.len > 0;
        if (wants_letter && rb_js_unacked_removed(entry)) {
            rb_js_dead_missed(consumer, seq);
        } else if (wants_letter && !rb_js_dead_propose(consumer, entry, true, trim(reason))) {
            return; /* the client will have to repeat it */
        }
        advise_terminated(consumer, seq, consumer_seq, deliveries, trim(reason));
    }
    ack(consumer, seq, consumer_seq, reply, false);
}

static bool starts(struct rb_slice payload, struct rb_slice verb, struct rb_slice *ret_rest)
{
    if (!rb_slice_starts(payload, verb)) {
        return false;
    }
    *ret_rest = rb_slice_of(payload.ptr + verb.len, payload.len - verb.len);
    return true;
}

/* A crash may have lost a delivery. Its ack gets no confirmation, since the message will come again. */
static bool is_delivered(const struct rb_js_consumer *consumer, uint64_t seq)
{
    bool held = consumer->leader->order != NULL &&
                rb_js_unacked_find(&consumer->applied.unacked, seq) == NULL &&
                rb_js_held_has(consumer, seq);
    return seq == consumer->leader->sending || (seq <= consumer->delivered.stream_seq && !held);
}

void rb_js_consumer_ack(struct rb_js_consumer *consumer, uint64_t stream_seq, uint64_t consumer_seq,
                        uint64_t delivery_count, struct rb_slice reply, struct rb_slice payload)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_slice rest;
    if (!rb_js_consumer_hears_acks(consumer) || !consumer->opened || leader->doomed) {
        /* a new leader opens its consumers in slices */
        rb_js_ack_answer(consumer->stream->account, reply, false);
        return;
    }
    leader->active_ns = rb_js_consumer_js(consumer)->now_ns;
    if (consumer->config->inactive_threshold > 0) { /* the timer may wait for this ack */
        rb_js_consumer_arm(consumer,
                           leader->active_ns + (uint64_t)consumer->config->inactive_threshold);
    }
    bool delivered = is_delivered(consumer, stream_seq);
    if (payload.len == 0 || rb_slice_equal(payload, RB_S("+ACK")) ||
        rb_slice_equal(payload, RB_S("+OK"))) {
        if (delivered) {
            ack(consumer, stream_seq, consumer_seq, reply, true);
        }
    } else if (starts(payload, RB_S("+NXT"), &rest)) {
        if (delivered) {
            ack(consumer, stream_seq, consumer_seq, RB_S(""), true);
        }
        if (reply.len > 0 && !rb_js_consumer_is_push(consumer)) {
            rb_js_pull_on_request(consumer, NULL, reply, trim(rest), false);
        }
    } else if (starts(payload, RB_S("+TERM"), &rest)) {
        if (delivered) {
            on_term(consumer, stream_seq, consumer_seq, delivery_count, rest, reply);
        }
    } else {
        struct rb_js_unacked_entry *entry = in_work(consumer, stream_seq, delivery_count);
        if (entry != NULL && starts(payload, RB_S("-NAK"), &rest)) {
            on_nak(consumer, entry, consumer_seq, delivery_count, rest, reply);
        } else if (entry != NULL && rb_slice_equal(payload, RB_S("+WPI"))) {
            on_progress(consumer, entry, reply);
        } else {
            rb_js_ack_answer(consumer->stream->account, reply, true);
        }
    }
}

/* Called at apply, so it has the same effect on every replay. A replay sends no advisories. */
void rb_js_consumer_lost(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    uint64_t seq = entry->seq, consumer_seq = rb_js_order_first_delivery(consumer, entry);
    uint32_t count = entry->count;
    rb_js_consumer_drop(consumer, entry);
    if (consumer->opened) {
        advise_terminated(consumer, seq, consumer_seq, count,
                          seq < rb_js_store_state(consumer->stream).first_seq
                              ? RB_S("Message deleted by stream limits")
                              : RB_S("Unacknowledged message was deleted"));
        rb_js_consumer_ready(consumer);
    }
}
