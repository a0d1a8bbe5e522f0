/* fast_batch.c - fast batches: a publisher sends without waiting, numbers its messages in the reply
 * subject, and is told from time to time up to which message they are stored.
 *
 *   <inbox>.<id>.<flow>.<fail|ok>.<sequence>.<operation>.$FI
 *   operation: 0 first, 1 next, 2 last, 3 end (not stored), 4 ping
 *
 *   arrival: detects lost and repeated messages, and the end
 *     -> one PUBLISH command per message
 *     -> stored(): flow acks, errors, the final PubAck
 *
 * 1. Open batches exist only on the proposer and are lost on restart. Its messages are visible as
 *    soon as each is stored.
 * 2. Messages after a refused one are in the log before the refusal is known. With `fail` nothing
 *    may be stored after such a gap, so each command names its predecessor, and apply() refuses it
 *    if that one was refused. The set of refused commands is state of the stream. At most
 *    RB_JS_FAST_WINDOW commands can lie between the two, so older ones are forgotten.
 * 3. Commands are applied in order: when one is applied, so are all earlier ones of its batch.
 * 4. A batch lives until its last command is applied; after its end no message finds it, and later
 *    ones get E10208.
 */
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "js/doc/msg_headers.h"
#include "js/leader/leader_inside.h"
#include "js/state/publish.h"
#include "proto/reserved.h"
#include "ringbus/check.h"

#define ID_MAX 64u
#define FAST_PER_STREAM 1000u
#define FAST_TOTAL 50000u
#define TIMEOUT_NS UINT64_C(10000000000)
#define FLOW_DEFAULT 10u
#define FLOW_ALONE 500u /* shared by the open batches of a stream */

enum operation { FIRST, NEXT, LAST, END, PING };

/* The fields of a reply subject. */
struct ask {
    struct rb_slice id;
    uint64_t sequence;
    uint16_t flow;
    enum operation operation;
    bool gap_ok;
};

struct rb_js_fast_batches {
    struct rb_list open;  /* struct rb_js_fast, longest silent first */
    struct rb_list ended; /* those with commands that are not applied yet */
    struct rb_map map;    /* the open ones, by id */
};

struct rb_js_fast {
    struct rb_list link; /* in the stream's list, longest silent first */
    struct rb_js_stream *stream;
    uint64_t id_hash, touched_ns;
    uint64_t arrived, stored,
        told;            /* sequences: last that counts, last that was decided, last flow ack */
    uint64_t stream_seq; /* of the last one stored */
    uint64_t previous;   /* index of the last command; 0: none */
    /* reply subject of the message that ended the batch; allocated, empty: none */
    struct rb_slice end_reply;
    uint32_t pending, id_len;
    uint16_t flow_max, flow;
    bool gap_ok, ending, ended, leaving, end_too_late;
    uint8_t id[ID_MAX];
};

/* ---- reply subjects ---- */

/* Removes the last token and its dot; false: there is no dot. */
static bool last_token(struct rb_slice *subject, struct rb_slice *ret_token)
{
    for (size_t at = subject->len; at > 0; at--) {
        if (subject->ptr[at - 1] == '.') {
            *ret_token = rb_slice_of(subject->ptr + at, subject->len - at);
            subject->len = at - 1;
            return true;
        }
    }
    return false;
}

/* UINT64_MAX: it is no number, or too large. */
static uint64_t read_sequence(struct rb_slice text)
{
    uint64_t tens, last, number;
    if (text.len < 2) {
        return rb_js_header_number(text);
    }
    return rb_slice_decimal(rb_slice_of(text.ptr, text.len - 1), 19, &tens) &&
                   rb_slice_decimal(rb_slice_of(text.ptr + text.len - 1, 1), 1, &last) &&
                   !ckd_mul(&number, tens, 10) && !ckd_add(&number, number, last)
               ? number
               : UINT64_MAX;
}

static bool parse(struct rb_slice reply, struct ask *ret_ask)
{
    struct rb_slice operation, sequence, gap, flow;
    struct ask ask;
    reply.len -= RB_BATCH_SUFFIX.len;
    if (!last_token(&reply, &operation) || !last_token(&reply, &sequence) ||
        !last_token(&reply, &gap) || !last_token(&reply, &flow) || !last_token(&reply, &ask.id)) {
        return false;
    }
    uint64_t kind = rb_js_header_number(operation), most = rb_js_header_number(flow);
    ask.sequence = read_sequence(sequence);
    ask.gap_ok = rb_slice_equal(gap, RB_S("ok"));
    if (kind > PING || ask.sequence == 0 || ask.sequence == UINT64_MAX ||
        (!ask.gap_ok && !rb_slice_equal(gap, RB_S("fail")))) {
        return false;
    }
    ask.operation = (enum operation)kind;
    if (most == 0 || most == UINT64_MAX) {
        most = FLOW_DEFAULT;
    }
    ask.flow = (uint16_t)(most > UINT16_MAX ? UINT16_MAX : most);
    bool first = ask.sequence == 1;
    if ((ask.operation == FIRST && !first) || (ask.operation == NEXT && first) ||
        (ask.operation == END && first)) {
        return false;
    }
    *ret_ask = ask;
    return true;
}

/* ---- answers ---- */

static void say_flow(struct rb_js_fast *fast, struct rb_slice to, uint64_t sequence)
{
    char text[96];
    (void)snprintf(text, sizeof(text), "{\"type\":\"ack\",\"seq\":%llu,\"msgs\":%u}",
                   (unsigned long long)sequence, (unsigned)fast->flow);
    rb_js_send_body(fast->stream->account, to, rb_slice_text(text));
}

static void say_gap(struct rb_js_stream *stream, struct rb_slice to, uint64_t expected,
                    uint64_t sequence)
{
    char text[96];
    (void)snprintf(text, sizeof(text), "{\"type\":\"gap\",\"last_seq\":%llu,\"seq\":%llu}",
                   (unsigned long long)expected, (unsigned long long)sequence);
    rb_js_send_body(stream->account, to, rb_slice_text(text));
}

static void say_error(struct rb_js_stream *stream, struct rb_slice to, uint64_t sequence,
                      const struct rb_js_error *error)
{
    struct rb_out out;
    rb_out_init(&out, stream->budget);
    rb_json_object(&out);
    rb_json_set_text(&out, "type", "err");
    rb_json_set_uint(&out, "seq", sequence);
    rb_json_key(&out, "error");
    rb_js_error_write(&out, error);
    rb_json_object_end(&out);
    if (!out.failed) {
        rb_js_send_body(stream->account, to, rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}

/* Sends the PubAck at the end; also if the stream acknowledges nothing else (no_ack). */
static void say_end(struct rb_js_fast *fast, struct rb_slice to, uint64_t stream_seq,
                    bool duplicate, uint64_t count)
{
    rb_counter_add(&fast->stream->account->js->stats.acks, 1);
    rb_js_puback_send(fast->stream, to, stream_seq, duplicate, rb_slice_of(fast->id, fast->id_len),
                      count);
}

/* ---- life ---- */

/* False: memory refused. */
static bool need_batches(struct rb_js_stream *stream)
{
    struct rb_budget *const budget = stream->budget;
    if (stream->fast == NULL && (stream->fast = rb_alloc(budget, sizeof(*stream->fast))) != NULL) {
        rb_list_init(&stream->fast->open);
        rb_list_init(&stream->fast->ended);
        rb_map_init(&stream->fast->map, budget, 0, RB_MAP_COUNTED(struct rb_js_fast, id, id_len));
    }
    return stream->fast != NULL;
}

static void touch(struct rb_js_fast *fast)
{
    fast->touched_ns = rb_env_now(fast->stream->account->js->env); /* the turn's time is older */
    rb_list_remove(&fast->link);
    rb_list_append(&fast->stream->fast->open, &fast->link);
}

/* Removes an ended batch from the map; release() frees it. */
static void end(struct rb_js_fast *fast)
{
    struct rb_js_stream *stream = fast->stream;
    bool found = rb_map_remove(&stream->fast->map, fast->id_hash, fast);
    rb_assert(found && !fast->ended);
    rb_list_remove(&fast->link);
    rb_list_append(&stream->fast->ended, &fast->link);
    fast->ended = true;
    atomic_fetch_sub_explicit(&stream->account->js->shared->fast_batches, 1, memory_order_relaxed);
}

static void free_batch(struct rb_js_fast *fast)
{
    struct rb_budget *budget = fast->stream->budget;
    rb_slice_free(budget, &fast->end_reply);
    rb_free(budget, fast, sizeof(*fast));
}

static void release(struct rb_js_fast *fast)
{
    if (fast->ended && fast->pending == 0) {
        rb_list_remove(&fast->link);
        free_batch(fast);
    }
}

void rb_js_fast_deinit(struct rb_js_stream *stream)
{
    if (stream->fast == NULL) {
        return;
    }
    while (!rb_list_empty(&stream->fast->open)) {
        end(RB_CONTAINER(stream->fast->open.next, struct rb_js_fast, link));
    }
    for (struct rb_list *link; (link = rb_list_pop(&stream->fast->ended)) != NULL;) {
        free_batch(RB_CONTAINER(link, struct rb_js_fast, link)); /* the log forgot its commands */
    }
    rb_map_deinit(&stream->fast->map);
    rb_free(stream->budget, stream->fast, sizeof(*stream->fast));
    stream->fast = NULL;
}

void rb_js_fast_drop(struct rb_js_stream *stream)
{
    if (stream->fast == NULL) {
        return;
    }
    RB_LIST_EACH_SAFE (struct rb_js_fast, fast, &stream->fast->open, link) {
        fast->leaving = true;
        if (fast->pending == 0) {
            end(fast);
            release(fast);
        }
    }
}

uint64_t rb_js_fast_due(struct rb_js_stream *stream)
{
    if (stream->fast == NULL) {
        return UINT64_MAX;
    }
    struct rb_js *js = stream->account->js;
    struct rb_list *batches = &stream->fast->open;
    uint64_t timeout_ns = rb_or_default(js->settings->batch_timeout_ns, TIMEOUT_NS);
    while (!rb_list_empty(batches)) {
        struct rb_js_fast *fast = RB_CONTAINER(batches->next, struct rb_js_fast, link);
        if (fast->touched_ns + timeout_ns > js->now_ns) {
            return fast->touched_ns + timeout_ns;
        }
        if (fast->pending > 0) { /* the server is slow, not the publisher */
            touch(fast);
        } else {
            end(fast);
            release(fast);
        }
    }
    return UINT64_MAX;
}

static struct rb_js_fast *make_fast(struct rb_js_stream *stream, const struct ask *ask)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_fast *fast = rb_alloc(stream->budget, sizeof(*fast));
    if (fast == NULL) {
        return NULL;
    }
    *fast = (struct rb_js_fast){ .stream = stream,
                                 .id_hash = rb_slice_hash(ask->id),
                                 .id_len = (uint32_t)ask->id.len,
                                 .flow_max = ask->flow,
                                 .touched_ns = rb_env_now(js->env),
                                 .gap_ok = ask->gap_ok };
    memcpy(fast->id, ask->id.ptr, ask->id.len);
    rb_list_init(&fast->link);
    if (rb_map_insert(&stream->fast->map, fast->id_hash, fast) != RB_OK) {
        rb_free(stream->budget, fast, sizeof(*fast));
        return NULL;
    }
    rb_list_append(&stream->fast->open, &fast->link);
    atomic_fetch_add_explicit(&js->shared->fast_batches, 1, memory_order_relaxed);
    fast->flow = ask->flow < FLOW_ALONE ? ask->flow : FLOW_ALONE;
    if (stream->fast->map.count > 1) {
        fast->flow = 1;
    }
    rb_js_stream_arm(stream);
    return fast;
}

/* Finds the message's batch, or begins one with its first message. NULL: answered. */
static struct rb_js_fast *fast_batch_for(struct rb_js_stream *stream, const struct ask *ask,
                                         struct rb_slice reply)
{
    struct rb_js *js = stream->account->js;
    if (!need_batches(stream)) {
        rb_js_stream_refuse(stream, reply, RB_ERR_MEMORY);
        return NULL;
    }
    const struct rb_map *map = &stream->fast->map;
    struct rb_js_fast *fast = rb_map_find(map, rb_slice_hash(ask->id), ask->id);
    if (fast != NULL) {
        return fast;
    }
    if (ask->sequence != 1 || ask->operation == PING) {
        rb_js_stream_reject(stream, reply, RB_JS_E_BATCH_UNKNOWN, NULL);
        return NULL;
    }
    uint64_t total = atomic_load_explicit(&js->shared->fast_batches, memory_order_relaxed);
    if (map->count >= rb_or_default(js->settings->batch_inflight_per_stream, FAST_PER_STREAM) ||
        total >= rb_or_default(js->settings->batch_inflight_total, FAST_TOTAL)) {
        rb_js_stream_reject(stream, reply, RB_JS_E_BATCH_TOO_MANY, NULL);
        return NULL;
    }
    fast = make_fast(stream, ask);
    if (fast == NULL) {
        rb_js_stream_refuse(stream, reply, RB_ERR_MEMORY);
    }
    return fast;
}

/* ---- flow and end ---- */

/* Sends a flow ack if it is due. True: sent. Open batches share the limit for unacknowledged
 * messages, and approach their part of it by doubling. */
static bool check_flow(struct rb_js_fast *fast, struct rb_slice reply)
{
    if (fast->stored < fast->told + fast->flow) {
        return false;
    }
    fast->told += (fast->stored - fast->told) / fast->flow * fast->flow;
    uint32_t most = FLOW_ALONE / fast->stream->fast->map.count;
    most = most < 1 ? 1 : most;
    most = most > fast->flow_max ? fast->flow_max : most;
    uint32_t flow = fast->flow;
    if (flow < most) {
        flow = flow * 2 > most ? most : flow * 2;
    } else if (flow > most) {
        flow = flow / 2 < most ? most : flow / 2;
    }
    fast->flow = (uint16_t)flow;
    say_flow(fast, reply, fast->told);
    return true;
}

static void finish_fast(struct rb_js_fast *fast, struct rb_slice reply)
{
    say_end(fast, reply, fast->stream_seq, false, fast->arrived);
    end(fast);
}

/* Ends a batch after the messages that arrived: at once if all are stored, else when they are. */
static void end_with(struct rb_js_fast *fast, struct rb_slice reply)
{
    if (fast->pending == 0) {
        finish_fast(fast, reply);
        return;
    }
    fast->ending = true;
    if (fast->end_reply.len == 0) {
        /* Without memory, the sender of the last message gets the answer. */
        (void)rb_slice_set(fast->stream->budget, &fast->end_reply, reply);
    }
}

static struct rb_slice end_reply(const struct rb_js_fast *fast, struct rb_slice otherwise)
{
    return fast->end_reply.len == 0 ? otherwise : fast->end_reply;
}

/* ---- what became of a message ---- */

static void was_duplicate(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply,
                          const struct rb_js_outcome *outcome)
{
    if (fast->pending > 0) {
        return; /* counted with the following messages */
    }
    fast->stored = fast->arrived;
    (void)check_flow(fast, reply);
    if (!fast->ending) {
        return;
    }
    if (ask->operation == LAST && !ask->gap_ok && fast->arrived == 1) {
        say_end(fast, reply, outcome->seq, true, 1);
        end(fast);
    } else {
        finish_fast(fast, end_reply(fast, reply));
    }
}

static void was_refused(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply,
                        const struct rb_js_outcome *outcome)
{
    struct rb_js_stream *stream = fast->stream;
    if (ask->gap_ok && ask->operation != LAST) {
        say_error(stream, reply, ask->sequence, &outcome->error);
        if (fast->ending && fast->pending == 0) {
            finish_fast(fast, end_reply(fast, reply));
        }
        return;
    }
    if (!ask->gap_ok && ask->sequence == 1) {
        rb_js_stream_answer(stream, reply, outcome, rb_slice_of(NULL, 0), 0);
        end(fast);
    } else {
        say_error(stream, reply, ask->sequence, &outcome->error);
        fast->arrived = ask->sequence - 1; /* invariant 3 */
        finish_fast(fast, reply);
    }
    fast->end_too_late = fast->end_reply.len > 0;
}

static void was_stored(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply,
                       const struct rb_js_outcome *outcome)
{
    fast->stream_seq = outcome->seq;
    fast->stored = fast->pending == 0 ? fast->arrived : ask->sequence;
    if (fast->ending && fast->pending == 0) {
        finish_fast(fast, end_reply(fast, reply));
    } else {
        (void)check_flow(fast, reply);
    }
}

static void stored(struct rb_js_waiter *waiter, enum rb_err err, const void *result)
{
    struct rb_js_replier *replier = RB_CONTAINER(waiter, struct rb_js_replier, waiter);
    struct rb_js_fast *fast = replier->ctx;
    const struct rb_js_outcome *outcome = result;
    struct ask ask;
    bool good = parse(replier->reply, &ask);
    rb_assert(good && fast->pending > 0); /* the header was read on arrival */
    fast->pending--;
    if (err != RB_OK) {
        rb_js_stream_refuse(fast->stream, replier->reply, err);
        if (!fast->ended) {
            end(fast);
        }
    } else if (fast->ended) {
        if (outcome->resend) {
            rb_js_stream_reject(fast->stream, replier->reply, RB_JS_E_BATCH_UNKNOWN, NULL);
        }
    } else if (outcome->error.code != 0) {
        was_refused(fast, &ask, replier->reply, outcome);
    } else if (outcome->duplicate) {
        was_duplicate(fast, &ask, replier->reply, outcome);
    } else {
        was_stored(fast, &ask, replier->reply, outcome);
    }
    if (fast->end_too_late && fast->pending == 0) {
        rb_js_stream_reject(fast->stream, end_reply(fast, replier->reply), RB_JS_E_BATCH_UNKNOWN,
                            NULL);
    }
    if (fast->leaving && !fast->ended && fast->pending == 0) {
        end(fast);
    }
    release(fast);
}

/* ---- arrival ---- */

static void take_ping(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply)
{
    bool tell = true;
    if (ask->sequence > fast->arrived) {
        say_gap(fast->stream, reply, fast->arrived + 1, ask->sequence + 1);
        if (fast->gap_ok) {
            fast->arrived = ask->sequence;
            if (fast->pending == 0) {
                fast->stored = fast->arrived;
            }
            tell = !check_flow(fast, reply);
        } else {
            end_with(fast, reply);
            tell = !fast->ended;
        }
    }
    if (tell) {
        say_flow(fast, reply, fast->told);
    }
}

/* False: the message cannot follow the earlier ones, and the batch ends there. */
static bool follows(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply)
{
    if (ask->sequence == fast->arrived + 1) {
        return true;
    }
    say_gap(fast->stream, reply, fast->arrived + 1, ask->sequence);
    if (fast->gap_ok && ask->sequence > fast->arrived) {
        return true;
    }
    end_with(fast, reply);
    return false;
}

static enum rb_err propose_fast(struct rb_js_fast *fast, const struct ask *ask,
                                struct rb_slice reply, struct rb_command_publish *command)
{
    struct rb_js_group *group = &fast->stream->group;
    command->flags |= RB_PUBLISH_FAST;
    command->chained = !ask->gap_ok;
    command->previous_index = fast->previous;
    if (rb_js_group_newest(group) - group->applied >= RB_JS_FAST_WINDOW) {
        return RB_ERR_FULL;
    }
    enum rb_err err = rb_js_group_propose_reply(group, RB_COMMAND_OF(command), stored, fast, reply);
    if (err == RB_OK) {
        fast->previous = rb_js_group_newest(group);
        fast->pending++;
    }
    return err;
}

static void take_message(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply,
                         struct rb_command_publish *command)
{
    struct rb_js_stream *stream = fast->stream;
    if (!follows(fast, ask, reply)) {
        return;
    }
    if (ask->operation == END) {
        fast->arrived = ask->sequence - 1;
        end_with(fast, reply);
        return;
    }
    enum rb_err err = propose_fast(fast, ask, reply, command);
    if (err != RB_OK) { /* as if the message was lost: the next one will show the gap */
        rb_js_stream_refuse(stream, reply, err);
        if (fast->previous == 0) {
            end(fast);
        }
        return;
    }
    fast->arrived = ask->sequence;
    fast->ending = ask->operation == LAST;
    if (ask->sequence == 1 && !fast->ending && !stream->config->no_ack) {
        say_flow(fast, reply, 0);
    }
}

static void on_fast_message(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply,
                            struct rb_command_publish *command)
{
    touch(fast);
    if (ask->operation == PING) {
        take_ping(fast, ask, reply);
    } else if (!fast->ending) { /* otherwise the answer about the end is on its way */
        take_message(fast, ask, reply, command);
    }
}

/* Refuses messages by rules that do not concern batches. */
static bool check_plain(struct rb_js_stream *stream, const struct rb_command_publish *command,
                        struct rb_js_outcome *outcome)
{
    if (stream->config->sealed) {
        return rb_js_error_set(&outcome->error, RB_JS_E_SEALED, NULL);
    }
    if (!rb_js_check_space_flags(command, RB_PUBLISH_NO_SPACE, outcome) ||
        !rb_js_check_space_flags(command, RB_PUBLISH_OVER_ACCOUNT, outcome) ||
        !rb_js_check_size(stream, command->payload.len, outcome)) {
        return false;
    }
    if (!stream->config->allow_batched) {
        return rb_js_error_set(&outcome->error, RB_JS_E_BATCH_DISABLED, NULL);
    }
    return true;
}

uint8_t *rb_js_without_level(struct rb_js_stream *stream, struct rb_command_publish *command)
{
    uint8_t *copy = rb_js_pools_take(&stream->account->js->pools, command->payload.len);
    if (copy == NULL) {
        return NULL;
    }
    struct rb_slice text = command->payload;
    size_t body = text.len - command->header_len;
    size_t len = rb_js_headers_without(rb_slice_of(text.ptr, command->header_len),
                                       RB_S("Nats-Required-Api-Level:"), copy, command->header_len);
    memcpy(copy + len, text.ptr + command->header_len, body);
    command->payload = rb_slice_of(copy, len + body);
    command->header_len = (uint32_t)len;
    return copy;
}

/* Handles a required API level: refuses the message and ends the batch, or removes the header. */
static void take_level(struct rb_js_fast *fast, const struct ask *ask, struct rb_slice reply,
                       struct rb_command_publish *command, struct rb_slice level)
{
    struct rb_js_stream *stream = fast->stream;
    uint64_t wanted = rb_js_header_number(level);
    size_t bytes = command->payload.len;
    if (wanted > RB_JS_API_LEVEL) { /* or no number */
        rb_js_stream_reject(stream, reply, RB_JS_E_API_LEVEL, NULL);
        end(fast);
        return;
    }
    uint8_t *copy = rb_js_without_level(stream, command);
    if (copy == NULL) {
        rb_js_stream_refuse(stream, reply, RB_ERR_MEMORY);
        end(fast);
        return;
    }
    on_fast_message(fast, ask, reply, command);
    rb_js_pools_give(&stream->account->js->pools, copy, bytes);
}

void rb_js_fast_add(struct rb_js_stream *stream, struct rb_command_publish *command,
                    struct rb_slice reply, const struct rb_js_headers *headers)
{
    struct ask ask;
    struct rb_js_outcome outcome;
    rb_js_outcome_begin(&outcome);
    rb_js_stream_stamp(stream, command);
    if (!check_plain(stream, command, &outcome)) {
        rb_js_stream_answer(stream, reply, &outcome, rb_slice_of(NULL, 0), 0);
        return;
    }
    if (!parse(reply, &ask)) {
        rb_js_stream_reject(stream, reply, RB_JS_E_BATCH_PATTERN, NULL);
        return;
    }
    if (ask.id.len > ID_MAX) {
        rb_js_stream_reject(stream, reply, RB_JS_E_BATCH_ID, NULL);
        return;
    }
    struct rb_js_fast *fast = fast_batch_for(stream, &ask, reply);
    if (fast == NULL) {
        return;
    }
    if (headers != NULL && rb_js_headers_has(headers, RB_JS_H_API_LEVEL)) {
        take_level(fast, &ask, reply, command, headers->value[RB_JS_H_API_LEVEL]);
    } else {
        on_fast_message(fast, &ask, reply, command);
    }
    release(fast);
}

/* ---- a change of leader ---- */

void rb_js_fast_give(const struct rb_js_stream *stream, struct rb_out *out)
{
    if (stream->fast == NULL) {
        return;
    }
    RB_LIST_EACH (const struct rb_js_fast, fast, &stream->fast->open, link) {
        if (fast->pending == 0) {
            rb_js_put_number(out, RB_JS_GIVEN_FAST);
            rb_js_put_text(out, rb_slice_of(fast->id, fast->id_len));
            rb_js_put_number(out, fast->flow_max);
            rb_js_put_number(out, fast->gap_ok);
            rb_js_put_number(out, fast->flow);
            rb_js_put_number(out, fast->arrived);
            rb_js_put_number(out, fast->stored);
            rb_js_put_number(out, fast->told);
            rb_js_put_number(out, fast->stream_seq);
            rb_js_put_number(out, fast->previous);
        }
    }
}

void rb_js_fast_take(struct rb_js_stream *stream, struct rb_slice id, struct rb_reader *in)
{
    struct ask ask = { .id = id, .flow = (uint16_t)rb_read_u64(in) };
    ask.gap_ok = rb_read_u64(in) != 0;
    const uint16_t flow = (uint16_t)rb_read_u64(in);
    struct rb_reader places = rb_reader_over(rb_read_slice(in, 5 * sizeof(uint64_t)));
    const bool valid = rb_reader_ok(in) && id.len <= ID_MAX && ask.flow > 0 && flow > 0 &&
                       need_batches(stream) &&
                       rb_map_find(&stream->fast->map, rb_slice_hash(id), id) == NULL;
    struct rb_js_fast *const fast = valid ? make_fast(stream, &ask) : NULL;
    if (fast != NULL) {
        fast->flow = flow;
        fast->arrived = rb_read_u64(&places);
        fast->stored = rb_read_u64(&places);
        fast->told = rb_read_u64(&places);
        fast->stream_seq = rb_read_u64(&places);
        fast->previous = rb_read_u64(&places);
    }
}
