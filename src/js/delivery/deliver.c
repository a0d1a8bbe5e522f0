/* deliver.c - the run of a consumer: sends one message after another, each to the next
 * pull or to the deliver subject, until a condition fails.
 *
 *   receiver (pull, or deliver subject) -> message (redelivery, start, next)
 *     -> time (rate limit, replay) -> body -> send -> count
 *
 * 1. A message counts as delivered if a client received it, or listens while it waits in the outbox;
 *    otherwise the pull is dropped, and the next one gets the message under the same consumer
 *    sequence.
 * 2. Memory for the delivery's state is reserved before the message is sent.
 * 3. The head of the ack subject is built once per run; a message needs memory only if headers are
 *    added.
 * 4. A message counts as delivered, and its ack wait begins, only when its receiver's window has room
 *    (core/conn/feeders.h). A receiver on another shard says so a little later, so a run ends after RUN_BYTES.
 * 5. Redeliveries go first. Under a rate they take turns with new messages, since a refused message is back before the
 *    rate allows the next delivery.
 */
#include "base/chore.h"
#include "base/duration.h"
#include "base/nuid.h"
#include "base/number.h"
#include "js/delivery/ack_owner.h"
#include "js/delivery/delivery_inside.h"
#include "js/delivery/order.h"
#include "ringbus/check.h"
#include "js/stream/growth.h"

#define ACK_HEAD_MAX (16 + 2 * RB_JS_NAME_MAX)
#define ACK_MAX (ACK_HEAD_MAX + RB_JS_SCOPE_MAX + 5 * 21)
#define RUN_BYTES (256u << 10)
#define REPLAY_MIN_NS 1000000u
/** Limit for deliveries whose DELIVERED the log refused; none are made beyond it. */
#define UNLOGGED_BYTES_MAX 4096
#define PAYLOAD_MAX (1 << 20) /* burst of the rate limit if the stream has no max_msg_size */

struct delivery_run {
    struct rb_js_consumer *consumer;
    struct rb_js *js;
    bool push;
    bool commits_first; /* messages leave when their DELIVERED is committed */
    uint64_t sent_bytes;
    uint32_t head_len;
    uint32_t scratch_cap;
    uint8_t *scratch; /* payloads with added headers */
    uint8_t reply[ACK_MAX];
    struct rb_msgstore_head head; /* of the message at hand, with headers_only */
};

enum delivery_step {
    STEP_SENT,
    STEP_AGAIN,
    STEP_STOP,
    STEP_NOBODY /* no pull may get the message */
};

/* The message to deliver. `entry` NULL: for the first time. */
struct next_delivery {
    uint64_t seq;
    struct rb_js_unacked_entry *entry;
};

size_t rb_js_consumer_scope(const struct rb_js_consumer *consumer, uint8_t out[RB_JS_SCOPE_MAX])
{
    const struct rb_js_settings *settings = rb_js_consumer_js(consumer)->settings;
    if (!settings->acks_name_domain) {
        return 0;
    }
    uint8_t *at = rb_js_put(out, settings->domain.len > 0 ? settings->domain : RB_S("_"));
    *at++ = '.';
    at = rb_js_put(at, rb_js_account_hash(consumer->stream->account));
    *at++ = '.';
    return (size_t)(at - out);
}

static void begin(struct delivery_run *run, struct rb_js_consumer *consumer)
{
    const struct rb_js_stream *stream = consumer->stream;
    run->consumer = consumer;
    run->js = rb_js_consumer_js(consumer);
    run->push = rb_js_consumer_is_push(consumer);
    run->commits_first = rb_js_consumer_logs(consumer) && rb_js_stream_has_other_replicas(stream);
    run->sent_bytes = 0;
    run->scratch = NULL;
    run->scratch_cap = 0;
    run->head.body_len = 0;
    uint8_t *at = rb_js_put(run->reply, RB_S("$JS.ACK."));
    at += rb_js_consumer_scope(consumer, at);
    at = rb_js_put(at, stream->name);
    *at++ = '.';
    at = rb_js_put(at, consumer->name);
    *at++ = '.';
    run->head_len = (uint32_t)(at - run->reply);
}

static struct rb_slice ack_subject(struct delivery_run *run, uint64_t count, uint64_t seq,
                                   uint64_t consumer_seq, uint64_t time_ns, uint64_t pending)
{
    uint8_t *at = run->reply + run->head_len;
    at += rb_format_decimal(at, count);
    *at++ = '.';
    at += rb_format_decimal(at, seq);
    *at++ = '.';
    at += rb_format_decimal(at, consumer_seq);
    *at++ = '.';
    at += rb_format_decimal(at, time_ns);
    *at++ = '.';
    at += rb_format_decimal(at, pending);
    return rb_slice_of(run->reply, (size_t)(at - run->reply));
}

/* Which */

static bool unacked_full(const struct rb_js_consumer *consumer)
{
    int64_t max = consumer->config->max_ack_pending;
    return max > 0 && consumer->config->ack_policy != RB_JS_ACK_NONE &&
           rb_js_consumer_unacked(consumer) >= (uint64_t)max;
}

static uint64_t next_new(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (leader->order != NULL) {
        return rb_js_order_next(consumer);
    }
    uint64_t seq = rb_js_starts_next(&consumer->applied.starts);
    if (seq != 0 || leader->pending == 0) {
        return seq;
    }
    uint32_t steps = RB_CHORE_SLICE_STEPS;
    if (!rb_msgstore_cursor_find(consumer->cursor, consumer->next_seq, &steps, &seq)) {
        leader->run_again =
            true; /* few of many subjects match: the search continues in the next turn */
        return 0;
    }
    if (seq == 0) {
        rb_assert_slow(leader->pending == 0); /* the count is exact */
        leader->pending = 0;
    }
    return seq;
}

/* Invariant 5. Where an ack also counts for earlier messages, none overtakes a first redelivery. */
static bool lets_new_pass(const struct rb_js_consumer *consumer,
                          const struct rb_js_unacked_entry *entry)
{
    return consumer->leader->has_repeated &&
           (consumer->config->ack_policy == RB_JS_ACK_EXPLICIT || entry->count > 1);
}

static struct next_delivery choose(struct rb_js_consumer *consumer)
{
    struct rb_js_unacked_entry *const entry = rb_js_unacked_queue_peek(&consumer->applied.unacked);
    if ((entry == NULL || lets_new_pass(consumer, entry)) && !unacked_full(consumer) &&
        consumer->leader->again_from == 0) {
        const uint64_t seq = next_new(consumer);
        if (seq != 0) {
            return (struct next_delivery){ .seq = seq };
        }
    }
    return (struct next_delivery){ .seq = entry == NULL ? 0 : entry->seq, .entry = entry };
}

static void pass(struct rb_js_consumer *consumer, uint64_t seq)
{
    consumer->leader->pending -= consumer->leader->pending > 0;
    if (consumer->applied.starts.left > 0 && rb_js_consumer_is_volatile(consumer)) {
        rb_js_starts_log(&consumer->applied.starts,
                         seq); /* nothing else will, and the list can be long */
    } else if (consumer->applied.starts.left > 0) {
        rb_js_starts_pass(&consumer->applied.starts, seq);
    } else if (seq >= consumer->next_seq) { /* else it was held */
        consumer->next_seq = seq + 1;
    }
}

/* When */

/* Wait of the rate limit. Stores the time when the bucket will be full again; a message adds the
 * time that its bytes take at the configured rate. */
static uint64_t rate_wait(struct delivery_run *run, uint64_t bytes)
{
    struct rb_js_consumer *consumer = run->consumer;
    struct rb_js_consumer_leader *leader = consumer->leader;
    uint64_t bits_per_second = consumer->config->rate_limit_bps, now_ns = run->js->now_ns;
    int32_t max = consumer->stream->config->max_msg_size;
    uint64_t cost_ns = bytes * 8 * RB_SECOND_NS / bits_per_second;
    uint64_t burst_ns =
        (uint64_t)(max > 0 ? max : PAYLOAD_MAX) * 8 * RB_SECOND_NS / bits_per_second;
    uint64_t full_ns = (leader->full_ns > now_ns ? leader->full_ns : now_ns) + cost_ns;
    uint64_t most_ns = rb_max(cost_ns, burst_ns);
    if (full_ns > now_ns + most_ns) {
        return full_ns - most_ns;
    }
    leader->full_ns = full_ns;
    return 0;
}

/* When a message with replay policy original is due: as long after the previous one as when both
 * were stored. 0: now. */
static uint64_t replay_wait(struct delivery_run *run, const struct rb_message *message)
{
    const struct rb_js_consumer *consumer = run->consumer;
    const struct rb_js_consumer_leader *leader = consumer->leader;
    if (message->seq > consumer->applied.replay_until || leader->replay_time_ns == 0 ||
        message->time_ns <= leader->replay_time_ns + REPLAY_MIN_NS) {
        return 0;
    }
    uint64_t due_ns = leader->replay_at_ns + (message->time_ns - leader->replay_time_ns);
    return due_ns > run->js->now_ns ? due_ns : 0;
}

static bool must_wait(struct delivery_run *run, const struct rb_message *message, uint64_t bytes,
                      bool again)
{
    struct rb_js_consumer *consumer = run->consumer;
    uint64_t due_ns = 0;
    if (!again && consumer->config->replay_policy == RB_JS_REPLAY_ORIGINAL) {
        due_ns = replay_wait(run, message);
    }
    if (due_ns == 0 && consumer->config->rate_limit_bps > 0) {
        due_ns = rate_wait(run, bytes);
    }
    if (due_ns != 0) {
        consumer->leader->resume_ns = due_ns;
        rb_js_consumer_arm(consumer, due_ns);
    }
    return due_ns != 0;
}

/* Bytes */

static uint8_t *scratch(struct delivery_run *run, size_t bytes)
{
    if (bytes > run->scratch_cap) {
        size_t cap = bytes < 4096 ? 4096 : bytes;
        uint8_t *grown = rb_realloc(run->js->budget, run->scratch, run->scratch_cap, cap);
        if (grown == NULL) {
            return NULL;
        }
        run->scratch = grown;
        run->scratch_cap = (uint32_t)cap;
    }
    return run->scratch;
}

/* Adds "key: value" lines after the message's headers; `body` false: headers only. False: memory
 * refused. */
static bool add_headers(struct delivery_run *run, struct rb_message *message, struct rb_slice pin)
{
    bool headers_only = run->consumer->config->headers_only;
    size_t body_len =
        headers_only ? run->head.body_len : message->payload.len - message->header_len;
    uint8_t *out = scratch(run, message->payload.len + 160);
    if (out == NULL) {
        return false;
    }
    uint8_t *at = out;
    if (message->header_len > 2) {
        at = rb_js_put(at, rb_slice_of(message->payload.ptr, message->header_len - 2));
    } else {
        at = rb_js_put(at, RB_S("NATS/1.0\r\n"));
    }
    if (headers_only) {
        at = rb_js_put(at, RB_S("Nats-Msg-Size: "));
        at += rb_format_decimal(at, body_len);
        at = rb_js_put(at, RB_S("\r\n"));
    }
    if (pin.len > 0) {
        at = rb_js_put(at, RB_S("Nats-Pin-Id: "));
        at = rb_js_put(at, pin);
        at = rb_js_put(at, RB_S("\r\n"));
    }
    at = rb_js_put(at, RB_S("\r\n"));
    uint32_t header_len = (uint32_t)(at - out);
    if (!headers_only && body_len > 0) {
        at = rb_js_put(at, rb_slice_of(message->payload.ptr + message->header_len, body_len));
    }
    message->payload = rb_slice_of(out, (size_t)(at - out));
    message->header_len = header_len;
    return true;
}

/* Bytes that add_headers() adds for a pin; they do not count against a pull's max_bytes. */
static uint64_t pin_bytes(const struct rb_js_consumer *consumer, const struct rb_message *message,
                          struct rb_slice pin)
{
    bool has_headers = message->header_len > 0 || consumer->config->headers_only;
    return pin.len == 0 ? 0
                        : sizeof("Nats-Pin-Id: \r\n") - 1 + pin.len +
                              (has_headers ? 0 : sizeof("NATS/1.0\r\n\r\n") - 1);
}

/* Counting */

static void count_new(struct delivery_run *run, uint64_t seq)
{
    struct rb_js_consumer *consumer = run->consumer;
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (leader->order != NULL) {
        rb_js_order_delivered(consumer, seq);
    }
    pass(consumer, seq);
    if (leader->order == NULL || seq > consumer->delivered.stream_seq) {
        consumer->delivered.stream_seq = seq;
    }
    if (consumer->config->ack_policy == RB_JS_ACK_NONE) {
        consumer->ack_floor.consumer_seq = consumer->delivered.consumer_seq;
        consumer->ack_floor.stream_seq = seq;
        return;
    }
    /* otherwise the timer is armed for an earlier entry */
    bool first = rb_js_unacked_walked(&consumer->applied.unacked);
    struct rb_js_unacked_entry *entry = rb_js_unacked_add(
        &consumer->applied.unacked, seq, consumer->delivered.consumer_seq, run->js->wall_ns, 1);
    if (leader->order != NULL) { /* the table is not in the order of time */
        rb_js_unacked_touch(&consumer->applied.unacked, entry, consumer->config, run->js->wall_ns);
    }
    if ((first || leader->order != NULL) && consumer->config->ack_wait > 0) {
        rb_js_consumer_arm(consumer, run->js->now_ns + rb_js_ack_wait_ns(consumer->config, 1));
    }
}

static void count_again(struct delivery_run *run, struct rb_js_unacked_entry *entry)
{
    struct rb_js_consumer *consumer = run->consumer;
    struct rb_js_consumer_leader *leader = consumer->leader;
    rb_js_unacked_redelivered(&consumer->applied.unacked, entry, entry->count + 1);
    rb_js_consumer_restart_ack_wait(consumer, entry);
    rb_counter_add(&run->js->stats.redelivered, 1);
    leader->redelivery_count++;
    leader->repeated_seq = entry->count > 2 ? entry->seq : leader->repeated_seq;
}

static void count_delivery(struct delivery_run *run, const struct next_delivery *choice,
                           uint64_t time_ns)
{
    struct rb_js_consumer *consumer = run->consumer;
    struct rb_js_consumer_leader *leader = consumer->leader;
    uint64_t count = 1;
    consumer->delivered.consumer_seq++;
    consumer->delivered.last_ns = (int64_t)run->js->wall_ns;
    if (choice->entry == NULL) {
        count_new(run, choice->seq);
        leader->replay_at_ns = run->js->now_ns;
        leader->replay_time_ns = time_ns;
    } else {
        /* The message is still at the head of the queue, and only apply acks it. */
        count = (uint64_t)choice->entry->count + 1;
        rb_js_unacked_queue_pop(&consumer->applied.unacked);
        count_again(run, choice->entry);
    }
    rb_counter_add(&run->js->stats.delivered, 1);
    if (rb_js_consumer_logs(consumer)) {
        rb_js_deliveries_record(consumer, count > 1 ? RB_JS_RANGE_AGAIN : RB_JS_RANGE_ONE,
                                choice->seq, count);
        return;
    }
    leader->silent = true;
    if (!rb_js_consumer_is_volatile(consumer) && leader->position_due_ns == 0) {
        leader->position_due_ns = run->js->now_ns + RB_SECOND_NS;
        rb_js_consumer_arm(consumer, leader->position_due_ns);
    }
}

/* One message */

/* Starts to read further bodies from disk while the first one is awaited: as many as clients
 * requested. */
static void read_ahead(struct delivery_run *run, uint64_t seq)
{
    struct rb_js_consumer *consumer = run->consumer;
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_msgstore *store = consumer->stream->store;
    uint64_t seqs[RB_MSGSTORE_AHEAD_MAX];
    uint32_t max = run->push ? RB_MSGSTORE_AHEAD_MAX
                             : (uint32_t)rb_js_pulls_asked(consumer, RB_MSGSTORE_AHEAD_MAX);
    uint32_t count = 0, at = 0;
    while (count < max && (seqs[count] = rb_js_starts_each(&consumer->applied.starts, &at)) != 0) {
        count++;
    }
    count +=
        rb_msgstore_cursor_known(consumer->cursor, consumer->next_seq, seqs + count, max - count);
    leader->ahead.heads = consumer->config->headers_only;
    if (leader->ahead.heads && count == 0) { /* the store reads no heads ahead by itself */
        for (uint64_t next = seq; count < max && next != 0;
             next = rb_msgstore_next(store, next + 1)) {
            seqs[count++] = next;
        }
    }
    rb_msgstore_read_ahead(store, &leader->ahead, seqs, count);
}

static enum rb_err get(struct delivery_run *run, uint64_t seq, struct rb_msgstore_wait *wait,
                       struct rb_message *ret_message)
{
    struct rb_msgstore *store = run->consumer->stream->store;
    return run->consumer->config->headers_only
               ? rb_msgstore_get_head(store, seq, wait, ret_message, &run->head)
               : rb_msgstore_get(store, seq, wait, ret_message);
}

static bool load(struct delivery_run *run, const struct next_delivery *choice,
                 struct rb_message *ret_message, enum delivery_step *ret_step)
{
    struct rb_js_consumer *consumer = run->consumer;
    enum rb_err err = get(run, choice->seq, NULL, ret_message);
    if (err == RB_ERR_BUSY) {
        if (choice->entry == NULL) {
            read_ahead(run, choice->seq);
        }
        err = get(run, choice->seq, &consumer->leader->wait, ret_message);
    }
    if (err == RB_OK) {
        return true;
    }
    *ret_step = STEP_STOP;
    if (err == RB_ERR_MISSING || err == RB_ERR_CORRUPT) {
        /* the store has reported a damaged body */
        if (choice->entry == NULL && consumer->leader->order != NULL) {
            count_delivery(run, choice, 0); /* the log counts the messages of each key */
            rb_js_consumer_done_with(consumer, choice->seq);
        } else if (choice->entry == NULL) {
            pass(consumer, choice->seq);
        } else {
            rb_js_unacked_queue_pop(&consumer->applied.unacked);
            rb_js_consumer_done_with(consumer, choice->seq);
        }
        *ret_step = STEP_AGAIN;
    } else if (err != RB_ERR_BUSY) {
        rb_js_consumer_retry(consumer, RB_JS_RETRY_NS);
    }
    return false;
}

/* At a limit a consumer keeps the table that it has, so one whose workers acknowledge goes on. */
static enum rb_err reserve_unacked(struct rb_js_consumer *consumer)
{
    struct rb_js_unacked_table *const unacked = &consumer->applied.unacked;
    const uint64_t bytes = rb_js_unacked_growth(unacked);
    enum rb_err err = bytes == 0 ? RB_OK
                                 : rb_js_growth_check(consumer->stream, RB_GROWTH_DELIVERIES,
                                                      RB_JS_ORDINARY, 2 * bytes);
    if (err == RB_OK && !rb_js_unacked_reserve(unacked)) {
        err = RB_ERR_MEMORY;
    }
    if (bytes > 0) {
        rb_js_growth_count(consumer->stream); /* other tables may grow in the same turn */
    }
    return err;
}

/* Reserves room for the delivery's state. */
static bool reserve(struct delivery_run *run, const struct next_delivery *choice)
{
    struct rb_js_consumer *const consumer = run->consumer;
    enum rb_err err = rb_js_deliveries_reserve(consumer) ? RB_OK : RB_ERR_MEMORY;
    if (err == RB_OK && choice->entry == NULL && consumer->config->ack_policy != RB_JS_ACK_NONE) {
        err = reserve_unacked(consumer);
    }
    if (err == RB_OK) {
        return true;
    }
    (void)rb_js_growth_report(consumer->stream, RB_GROWTH_DELIVERIES, err);
    rb_js_consumer_retry(consumer, RB_SECOND_NS);
    return false;
}

/* `pull` NULL: of a push consumer. */
static struct rb_slice receiver_of(const struct rb_js_consumer *consumer,
                                   const struct rb_js_pull *pull)
{
    return pull == NULL ? consumer->config->deliver_subject : rb_js_pull_reply(pull);
}

/* Invariant 1. */
static enum delivery_step send_one(struct delivery_run *run, const struct next_delivery *choice,
                                   struct rb_js_pull *pull, const struct rb_message *message,
                                   struct rb_slice reply)
{
    struct rb_js_consumer *consumer = run->consumer;
    const struct rb_js_outgoing outgoing = {
        .to = receiver_of(consumer, pull),
        .subject = message->subject,
        .reply = reply,
        .payload = message->payload,
        .header_len = message->header_len,
        .feeder = (pull == NULL ? &consumer->leader->window : &pull->window)->feeder,
        .consumer_seq = run->commits_first ? consumer->delivered.consumer_seq + 1 : 0,
        .again = choice->entry != NULL,
        .ends = pull != NULL && pull->batch == 1 && !pull->sized,
    };
    consumer->leader->sending = choice->seq;
    enum rb_err err = rb_js_outbox_deliver(consumer, &outgoing);
    consumer->leader->sending = 0;
    if (err == RB_OK) {
        return STEP_SENT;
    }
    if (err == RB_ERR_MEMORY) {
        rb_js_consumer_retry(consumer, RB_SECOND_NS);
        return STEP_STOP;
    }
    if (pull != NULL) {
        rb_js_pull_end(consumer, pull, RB_S(""), false);
        return STEP_AGAIN;
    }
    rb_js_consumer_look_for_interest(consumer);
    rb_js_consumer_retry(consumer, RB_JS_RETRY_NS); /* subscribed, but closing */
    return STEP_STOP;
}

static enum delivery_step deliver_one(struct delivery_run *run)
{
    struct rb_js_consumer *consumer = run->consumer;
    struct rb_js_pull *pull = NULL;
    struct next_delivery choice = choose(consumer);
    if (choice.seq == 0 || rb_js_outbox_full(&consumer->leader->outbox)) {
        return STEP_STOP;
    }
    if (run->sent_bytes >= RUN_BYTES ||
        (choice.entry != NULL && rb_js_consumer_give_up_queued(consumer, choice.entry))) {
        consumer->leader->run_again = true;
        return STEP_STOP;
    }
    if (run->push && (!rb_js_consumer_push_open(consumer) ||
                      rb_window_is_full(run->js->core, &consumer->leader->window))) {
        return STEP_STOP;
    }
    if (!run->push && (pull = rb_js_pulls_next(consumer)) == NULL) {
        return STEP_NOBODY;
    }
    if (consumer->leader->sticky != nullptr &&
        (pull = rb_js_sticky_choose(consumer, choice.seq, pull)) == nullptr) {
        return STEP_STOP;
    }
    if (!reserve(run, &choice)) {
        return STEP_STOP;
    }
    if (choice.entry != NULL) { /* reserve() and status messages may have moved the entry */
        choice.entry = rb_js_unacked_find(&consumer->applied.unacked, choice.seq);
        if (choice.entry == NULL) {
            return STEP_AGAIN;
        }
    }
    struct rb_message message;
    enum delivery_step step;
    if (!load(run, &choice, &message, &step)) {
        return step;
    }
    uint64_t stored_ns = message.time_ns;
    char new_pin[RB_NUID_LEN];
    struct rb_slice pin = RB_S("");
    if (pull != NULL && consumer->config->priority_policy == RB_JS_PRIORITY_PINNED &&
        (pin = rb_js_consumer_next_pin(consumer, new_pin)).len == 0) {
        return STEP_STOP; /* memory was refused */
    }
    uint64_t unpaid = pin_bytes(consumer, &message, pin);
    if ((consumer->config->headers_only || pin.len > 0) && !add_headers(run, &message, pin)) {
        return STEP_STOP;
    }
    uint64_t count = choice.entry == NULL ? 1 : (uint64_t)choice.entry->count + 1;
    uint64_t pending = choice.entry == NULL
                           ? consumer->leader->pending - (consumer->leader->pending > 0)
                           : consumer->leader->pending;
    struct rb_slice reply = ack_subject(run, count, choice.seq,
                                        consumer->delivered.consumer_seq + 1, stored_ns, pending);
    uint64_t bytes = message.subject.len + reply.len + message.payload.len - unpaid;
    if (pull != NULL && pull->sized && bytes > pull->bytes) {
        if (consumer->leader->sticky != nullptr && pull->served) {
            rb_js_sticky_used_up(consumer, pull);
        }
        rb_js_pull_end(consumer, pull, RB_S("409 Message Size Exceeds MaxBytes"), true);
        return STEP_AGAIN;
    }
    if (consumer->leader->has_repeated && choice.entry == NULL &&
        consumer->config->replay_policy == RB_JS_REPLAY_ORIGINAL &&
        replay_wait(run, &message) != 0) {
        consumer->leader->has_repeated = false; /* no redelivery waits for its time */
        return STEP_AGAIN;
    }
    if (must_wait(run, &message, bytes, choice.entry != NULL)) {
        return STEP_STOP;
    }
    step = send_one(run, &choice, pull, &message, reply);
    if (step != STEP_SENT) {
        return step;
    }
    count_delivery(run, &choice, stored_ns);
    rb_js_ack_note_receiver(consumer, choice.seq, receiver_of(consumer, pull));
    run->sent_bytes += bytes;
    if (pin.len > 0) {
        rb_js_consumer_pin_to(consumer, pull, pin);
    }
    consumer->leader->has_repeated = choice.entry != NULL && (consumer->max_deliver_rate > 0 ||
                                                              consumer->config->rate_limit_bps > 0);
    if (pull != NULL) {
        rb_js_pull_served(consumer, pull, bytes);
    } else {
        rb_js_consumer_pushed(consumer, bytes);
    }
    return STEP_SENT;
}

/* True if there is nothing to deliver to any pull. False while max_ack_pending is reached, since
 * the consumer then does not look for messages. */
static bool nothing_left(struct rb_js_consumer *consumer)
{
    return (consumer->leader->pending == 0 ||
            (consumer->leader->order != NULL && rb_js_order_blocked(consumer))) &&
           !unacked_full(consumer) && rb_js_unacked_queue_peek(&consumer->applied.unacked) == NULL;
}

static bool log_turn(struct rb_js_consumer *consumer)
{
    bool logged = !rb_js_consumer_logs(consumer) || rb_js_consumer_log_state(consumer);
    logged = logged && rb_js_consumer_log_deliveries(consumer);
    logged = logged && rb_js_consumer_flush_acks(consumer);
    if (!logged) {
        rb_js_consumer_retry(consumer, RB_JS_RETRY_NS);
    }
    return consumer->leader->deliveries.len < UNLOGGED_BYTES_MAX;
}

void rb_js_stream_log_all(struct rb_js_stream *stream)
{
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (consumer->opened && !consumer->leader->doomed) {
            (void)log_turn(consumer);
            if (consumer->leader->position_due_ns != 0 && rb_js_consumer_log_position(consumer)) {
                consumer->leader->position_due_ns = 0;
            }
        }
    }
}

void rb_js_consumers_log_more(struct rb_js_stream *stream)
{
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (consumer->opened && rb_js_consumer_logs(consumer) &&
            !rb_js_consumer_log_state(consumer)) {
            rb_js_consumer_ready(consumer); /* the log refused: the next run tries again */
        }
    }
}

/* Sends messages and returns their number. If that is less than `max`, the run is over, and
 * `ret_last` says why. */
static uint32_t deliver(struct rb_js_consumer *consumer, uint32_t max, enum delivery_step *ret_last)
{
    struct delivery_run run;
    const bool limited = consumer->max_deliver_rate > 0;
    const uint32_t allowed = limited ? rb_js_rate_allows(consumer, max) : max;
    uint32_t sent = 0;
    *ret_last = STEP_SENT;
    begin(&run, consumer);
    consumer->leader->resume_ns = 0;
    while (sent < allowed) {
        enum delivery_step step = deliver_one(&run);
        *ret_last = step;
        if (step == STEP_STOP || step == STEP_NOBODY) {
            break;
        }
        sent += step == STEP_SENT;
    }
    rb_free(run.js->budget, run.scratch, run.scratch_cap);
    if (limited) {
        rb_js_rate_pay(consumer, sent);
    }
    return sent;
}

/* Invariant 2 of applied/times.c. True: the consumer must not deliver now. */
static bool awaits_move(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    const struct rb_js_consumer_config *config =
        rb_js_consumer_config_to_come(consumer->stream, consumer->name);
    leader->may_move = config != NULL &&
                       !rb_slice_equal(config->deliver_subject, consumer->config->deliver_subject);
    if (leader->may_move) { /* the command may be refused */
        rb_js_consumer_retry(consumer, RB_JS_RETRY_NS);
    }
    return leader->may_move;
}

bool rb_js_consumer_run(struct rb_js_consumer *consumer, uint32_t max)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (!consumer->opened || leader->doomed || leader->running ||
        !rb_js_stream_leads(consumer->stream)) {
        return false;
    }
    leader->running = true;
    leader->run_again = false;
    bool more = false;
    bool unsent = rb_js_outbox_send(consumer, max);
    if (leader->look) {
        rb_js_consumer_look_for_interest(consumer);
    }
    if (leader->order != NULL) {
        rb_js_order_begin(consumer);
    }
    if (consumer->applied.letters != NULL) {
        rb_js_dead_send(consumer);
    }
    if (log_turn(consumer) && rb_js_consumer_could_run(consumer) && !leader->wait.waiting &&
        leader->resume_ns <= js->now_ns && !(leader->may_move && awaits_move(consumer))) {
        enum delivery_step last;
        more = deliver(consumer, max, &last) == max;
        if (!more && !rb_js_consumer_is_push(consumer) &&
            (last == STEP_NOBODY || nothing_left(consumer))) {
            rb_js_pulls_nothing_left(consumer);
        } else if (!more && rb_js_consumer_is_push(consumer)) {
            rb_js_consumer_flow_idle(consumer);
        }
        (void)log_turn(consumer);
    }
    if (leader->paused && !rb_js_consumer_is_push(consumer)) {
        rb_js_pulls_nothing_left(consumer);
    }
    leader->running = false;
    return more || unsent || leader->run_again;
}
