/* pull.c - pull requests: received, queued, served in turn, ended with a status.
 *
 *   pull --> check --> queue: [next ... last]   served: a message, then to the tail
 *
 * 1. A pull that is not complete moves behind the others of its priority after each message.
 * 2. Pulls of clients that no longer listen are detected when a message for them is not
 *    received, when the queue is full, and when the count of pulls is needed. They end silently,
 *    or with 408 Interest Expired if they came through an import.
 * 3. A change of leader ends pulls with 409 Leadership Change, which libraries report as an error.
 *    Ordered consumers and others with one replica never get that from nats-server. Their pulls end
 *    as if they had expired: libraries subtract the rest from what they await, and ask again.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/nuid.h"
#include "base/number.h"
#include "core/deliver/service.h"
#include "js/delivery/delivery_inside.h"
#include "js/group/saved.h"
#include "js/stream/barrier.h"
#include "js/stream/growth.h"
#include "proto/header.h"

#define STATUS_LINE_MAX 600
#define REST_FIELDS_MAX 96
#define LEADER_CHANGED RB_S("409 Leadership Change")
#define NO_WAIT_NS (5 * RB_SECOND_NS)

struct pull_body {
    bool plain; /* empty, or a number: it cannot name a priority group */
    int64_t batch, expires, max_bytes, idle_heartbeat;
    bool no_wait;
    struct rb_js_pull_group group;
};
#define IN_BODY(field) offsetof(struct pull_body, field)
static const struct rb_doc_field body_fields[] = {
    { "expires", RB_DOC_DURATION, 0, IN_BODY(expires) },
    { "batch", RB_DOC_INT, 0, IN_BODY(batch) },
    { "max_bytes", RB_DOC_INT, 0, IN_BODY(max_bytes) },
    { "no_wait", RB_DOC_BOOL, 0, IN_BODY(no_wait) },
    { "idle_heartbeat", RB_DOC_DURATION, 0, IN_BODY(idle_heartbeat) },
    { "group", RB_DOC_STRING, 0, IN_BODY(group.group) },
    { "min_pending", RB_DOC_I64, 0, IN_BODY(group.min_pending) },
    { "min_ack_pending", RB_DOC_I64, 0, IN_BODY(group.min_ack_pending) },
    { "id", RB_DOC_STRING, 0, IN_BODY(group.id) },
    { "priority", RB_DOC_INT, 0, IN_BODY(group.priority) },
};
static const struct rb_doc_type body_type =
    RB_DOC_TYPE("JSApiConsumerGetNextRequest", struct pull_body, body_fields);

__attribute__((format(printf, 3, 4))) static bool
refuse_format(struct rb_js_consumer *consumer, struct rb_slice reply, const char *format, ...)
{
    char line[STATUS_LINE_MAX];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    return len >= 0 && rb_js_pull_refuse(consumer, reply, rb_slice_text(line));
}

/* Ending */

static void free_pull(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    rb_list_remove(&pull->link);
    rb_window_cancel(&pull->window);
    consumer->leader->waiting--;
    consumer->leader->active_ns = rb_js_consumer_js(consumer)->now_ns;
    rb_free(consumer->stream->budget, pull, pull->alloc_bytes);
}

static struct rb_slice write_rest(char fields[REST_FIELDS_MAX], uint64_t batch, uint64_t bytes)
{
    (void)snprintf(fields, REST_FIELDS_MAX,
                   "Nats-Pending-Messages: %llu\r\nNats-Pending-Bytes: %llu\r\n",
                   (unsigned long long)batch, (unsigned long long)bytes);
    return rb_slice_text(fields);
}

void rb_js_pull_end(struct rb_js_consumer *consumer, struct rb_js_pull *pull, struct rb_slice line,
                    bool with_rest)
{
    char fields[REST_FIELDS_MAX];
    if (line.len > 0) {
        const struct rb_slice rest = with_rest ? write_rest(fields, pull->unsaid ? 0 : pull->batch,
                                                            pull->sized ? pull->bytes : 0)
                                               : RB_S("");
        rb_js_outbox_status(consumer, rb_js_pull_reply(pull), RB_S(""), line, rest, true);
    }
    free_pull(consumer, pull);
}

/* Ends a pull if no client listens for its messages any longer through an import. True: it ended. */
static bool end_unheard(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    if (rb_service_wanted(consumer->stream->account->account, rb_js_pull_reply(pull))) {
        return false;
    }
    rb_js_pull_end(consumer, pull, RB_S("408 Interest Expired"), true);
    return true;
}

static void end_queued(struct rb_js_consumer *consumer, struct rb_slice line, bool with_rest)
{
    while (!rb_list_empty(&consumer->leader->pulls)) {
        rb_js_pull_end(consumer,
                       RB_CONTAINER(consumer->leader->pulls.next, struct rb_js_pull, link), line,
                       with_rest);
    }
}

void rb_js_pulls_end(struct rb_js_consumer *consumer, struct rb_slice line)
{
    rb_js_outbox_end(consumer, line);
    end_queued(consumer, line, rb_slice_equal(line, RB_S("409 Server Shutdown")));
}

/* Invariant 3. */
bool rb_js_consumer_hides_leader(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_config *const config = consumer->config;
    return !rb_js_consumer_is_push(consumer) &&
           consumer->stream->config->retention == RB_JS_LIMITS &&
           (config->num_replicas == 1 ||
            (config->num_replicas == 0 && config->durable_name.len == 0));
}

void rb_js_pull_turn_away(struct rb_js_consumer *consumer, struct rb_slice reply,
                          struct rb_js_pull_rest rest)
{
    char fields[REST_FIELDS_MAX];
    if (rb_js_consumer_hides_leader(consumer)) {
        rb_js_send_status(consumer->stream->account, reply, RB_S(""), RB_S("408 Request Timeout"),
                          write_rest(fields, rest.batch, rest.bytes));
    } else {
        rb_js_pull_refuse(consumer, reply, LEADER_CHANGED);
    }
}

void rb_js_pulls_turn_away(struct rb_js_consumer *consumer)
{
    if (rb_js_consumer_hides_leader(consumer)) {
        rb_js_outbox_refund(consumer);
        end_queued(consumer, RB_S("408 Request Timeout"), true);
    } else {
        rb_js_pulls_end(consumer, LEADER_CHANGED);
    }
}

void rb_js_pulls_prune(struct rb_js_consumer *consumer)
{
    struct rb_account *account = consumer->stream->account->account;
    if (consumer->leader->running) {
        return; /* the run holds one of them */
    }
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        if (!rb_account_wanted(account, rb_js_pull_reply(pull))) {
            free_pull(consumer, pull);
        } else {
            (void)end_unheard(consumer, pull);
        }
    }
}

/* Receiving */

static bool parse_body(struct rb_arena *arena, struct rb_slice text, struct pull_body *ret_body,
                       char error[RB_DOC_ERROR_MAX])
{
    uint64_t batch;
    *ret_body = (struct pull_body){ .batch = 1, .plain = text.len == 0 || text.ptr[0] != '{' };
    if (ret_body->plain && rb_slice_decimal(text, 9, &batch)) {
        ret_body->batch = (int64_t)batch;
    }
    return ret_body->plain || rb_doc_read(arena, &body_type, text, false, ret_body, error);
}

static bool read_body(struct rb_js_consumer *consumer, struct rb_arena *arena,
                      struct rb_slice reply, struct rb_slice text, struct pull_body *ret_body)
{
    char error[RB_DOC_ERROR_MAX];
    return parse_body(arena, text, ret_body, error) ||
           refuse_format(consumer, reply, "400 Bad Request - %s", error);
}

static bool check_pull_limits(struct rb_js_consumer *consumer, struct rb_slice reply,
                              const struct pull_body *body)
{
    const struct rb_js_consumer_config *config = consumer->config;
    if (body->idle_heartbeat > 0 && body->idle_heartbeat > body->expires / 2) {
        return rb_js_pull_refuse(consumer, reply,
                                 RB_S("400 Bad Request - heartbeat value too large"));
    }
    if (config->max_batch > 0 && body->batch > config->max_batch) {
        return refuse_format(consumer, reply, "409 Exceeded MaxRequestBatch of %lld",
                             (long long)config->max_batch);
    }
    if (config->max_expires > 0 && body->expires > config->max_expires) {
        char text[RB_DURATION_TEXT_MAX];
        (void)rb_duration_text(config->max_expires, text);
        return refuse_format(consumer, reply, "409 Exceeded MaxRequestExpires of %s", text);
    }
    if (config->max_bytes > 0 && body->max_bytes > config->max_bytes) {
        return refuse_format(consumer, reply, "409 Exceeded MaxRequestMaxBytes of %lld",
                             (long long)config->max_bytes);
    }
    return body->plain || rb_js_pull_check_group(consumer, reply, &body->group);
}

/* Checks a pull with no_wait; false: answered. */
static bool check_no_wait(struct rb_js_consumer *consumer, struct rb_slice reply,
                          const struct pull_body *body)
{
    uint64_t there = consumer->leader->pending + consumer->applied.unacked.queue_len;
    if (there == 0 && body->expires == 0) {
        return rb_js_pull_refuse(consumer, reply, RB_S("404 No Messages"));
    }
    if (there > 0 && there < rb_js_pulls_asked(consumer, there + 1)) {
        rb_js_pulls_prune(consumer);
        if (there < rb_js_pulls_asked(consumer, there + 1)) {
            return rb_js_pull_refuse(consumer, reply, RB_S("408 Requests Pending"));
        }
    }
    return true;
}

static size_t pull_bytes(struct rb_slice reply)
{
    return sizeof(struct rb_js_pull) + reply.len + RB_NUID_LEN;
}

static bool has_room_for_pull(const struct rb_js_consumer *consumer, struct rb_slice reply)
{
    const uint64_t waiting = consumer->leader->waiting;
    return waiting < (uint64_t)consumer->config->max_waiting &&
           rb_js_growth_admit_request(consumer->stream, waiting * pull_bytes(reply));
}

static bool admits_pull(struct rb_js_consumer *consumer, struct rb_slice reply,
                        const struct pull_body *body)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    const uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    bool fits = has_room_for_pull(consumer, reply);
    if (!fits && (leader->pruned_ns == 0 || now_ns >= leader->pruned_ns + RB_SECOND_NS)) {
        rb_js_pulls_prune(consumer);
        leader->pruned_ns = now_ns;
        fits = has_room_for_pull(consumer, reply);
    }
    if (fits) {
        return true;
    }
    if (body->idle_heartbeat <= 0) {
        rb_js_pull_refuse(consumer, reply, RB_S("409 Exceeded MaxWaiting"));
    }
    return false;
}

/* Queues a pull behind those of the same or a better priority. */
static void queue_pull(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    struct rb_list *behind = consumer->leader->pulls.prev;
    while (behind != &consumer->leader->pulls &&
           RB_CONTAINER(behind, struct rb_js_pull, link)->priority > pull->priority) {
        behind = behind->prev;
    }
    rb_list_append(behind->next, &pull->link);
}

/* NULL: it is refused. */
static struct rb_js_pull *add_pull(struct rb_js_consumer *consumer, const struct rb_origin *origin,
                                   struct rb_slice reply, const struct pull_body *body)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    struct rb_slice pin = body->group.id;
    pin.len = rb_min(pin.len, RB_NUID_LEN); /* longer ids are wrong in any case */
    const size_t bytes = pull_bytes(reply);
    struct rb_js_pull *pull = rb_alloc(consumer->stream->budget, bytes);
    if (pull == NULL) {
        rb_js_pull_refuse(consumer, reply, RB_S("409 Exceeded MaxWaiting"));
        return NULL;
    }
    *pull = (struct rb_js_pull){
        .batch = body->batch > 0 ? (uint64_t)body->batch : 1,
        .unsaid = body->batch <= 0,
        .is_single = body->batch <= 1,
        .bytes = body->max_bytes > 0 ? (uint64_t)body->max_bytes : 0,
        .sized = body->max_bytes > 0,
        .no_wait = body->no_wait,
        .expires_ns = body->expires > 0   ? js->now_ns + (uint64_t)body->expires
                      : body->expires < 0 ? js->now_ns /* expired on arrival */
                                          : 0,
        .beat_ns = body->idle_heartbeat > 0 ? (uint64_t)body->idle_heartbeat : 0,
        .min_pending = body->group.min_pending > 0 ? (uint64_t)body->group.min_pending : 0,
        .min_ack_pending =
            body->group.min_ack_pending > 0 ? (uint64_t)body->group.min_ack_pending : 0,
        .priority = consumer->config->priority_policy == RB_JS_PRIORITY_PRIORITIZED
                        ? (uint8_t)body->group.priority
                        : 0,
        .alloc_bytes = (uint32_t)bytes,
        .reply_len = (uint16_t)reply.len,
        .pin_len = (uint16_t)pin.len,
    };
    (void)rb_js_put(rb_js_put(pull->text, reply), pin);
    rb_js_consumer_init_window(consumer, &pull->window, origin, reply);
    queue_pull(consumer, pull);
    consumer->leader->waiting++;
    if (pull->beat_ns > 0) {
        pull->next_beat_ns = js->now_ns + pull->beat_ns;
        rb_js_consumer_arm(consumer, pull->next_beat_ns);
    }
    if (pull->expires_ns > 0) {
        rb_js_consumer_arm(consumer, pull->expires_ns);
    }
    rb_js_consumer_ready(consumer);
    return pull;
}

static void on_deferred(struct rb_js_account *account, struct rb_js_stream *stream,
                        struct rb_slice name, const struct rb_msg *msg)
{
    struct rb_js_consumer *consumer = stream == NULL ? NULL : rb_js_consumer_find(stream, name);
    if (consumer == NULL || consumer->leader->doomed) {
        rb_js_send_status(account, msg->reply, RB_S(""), RB_S("409 Consumer Deleted"), RB_S(""));
    } else if (!consumer->opened || !rb_js_stream_leads(stream)) {
        rb_js_pull_turn_away(consumer, msg->reply, rb_js_pull_rest_of(msg->payload));
    } else {
        rb_js_pull_on_request(consumer, NULL, msg->reply, msg->payload, true);
    }
}

/* Defers a pull that does not wait until earlier commands are applied, because its answer
 * depends on the messages present. */
static bool defer(struct rb_js_consumer *consumer, struct rb_slice reply, struct rb_slice text)
{
    const struct rb_msg msg = { .reply = reply, .payload = text };
    return rb_js_defer(consumer->stream, consumer->name, &msg, on_deferred);
}

void rb_js_pull_on_request(struct rb_js_consumer *consumer, const struct rb_origin *origin,
                           struct rb_slice reply, struct rb_slice text, bool deferred)
{
    struct rb_arena *arena;
    struct pull_body body;
    consumer->leader->active_ns = rb_js_consumer_js(consumer)->now_ns;
    if (rb_arena_create(512, &arena) != RB_OK) {
        return;
    }
    if (read_body(consumer, arena, reply, text, &body) &&
        check_pull_limits(consumer, reply, &body) &&
        (!body.no_wait ||
         ((deferred || !defer(consumer, reply, text)) && check_no_wait(consumer, reply, &body))) &&
        admits_pull(consumer, reply, &body)) {
        (void)add_pull(consumer, origin, reply, &body);
    }
    rb_arena_destroy(arena);
}

static bool level_too_high(const struct rb_msg *msg)
{
    if (msg->header_len == 0) {
        return false;
    }
    struct rb_slice level = rb_header_get(rb_slice_of(msg->payload.ptr, msg->header_len),
                                          RB_S("Nats-Required-Api-Level"));
    uint64_t needed;
    return level.len > 0 && (!rb_slice_decimal(level, 9, &needed) || needed > RB_JS_API_LEVEL);
}

/* A pull that does not wait is answered at once, but not by a leader that has just gone. */
struct rb_js_pull_rest rb_js_pull_rest_of(struct rb_slice text)
{
    struct rb_arena *arena;
    struct pull_body body;
    char error[RB_DOC_ERROR_MAX];
    if (rb_arena_create(512, &arena) != RB_OK) {
        return (struct rb_js_pull_rest){ 0 };
    }
    const bool valid = parse_body(arena, text, &body, error);
    rb_arena_destroy(arena);
    if (!valid) {
        return (struct rb_js_pull_rest){ 0 };
    }
    const uint64_t default_ns = body.no_wait ? NO_WAIT_NS : UINT64_MAX;
    return (struct rb_js_pull_rest){
        .wait_ns = body.expires > 0 ? (uint64_t)body.expires : default_ns,
        .batch = body.batch > 0 ? (uint64_t)body.batch : 1,
        .bytes = body.max_bytes > 0 ? (uint64_t)body.max_bytes : 0,
    };
}

void rb_js_pull_on_message(struct rb_js_consumer *consumer, const struct rb_msg *msg)
{
    if (!rb_js_stream_leads(consumer->stream)) { /* it will be shut */
        rb_js_pull_turn_away(consumer, msg->reply, rb_js_pull_rest_of(rb_msg_body(msg)));
    } else if (rb_js_consumer_is_push(consumer)) {
        rb_js_pull_refuse(consumer, msg->reply, RB_S("409 Consumer is push based"));
    } else if (level_too_high(msg)) {
        rb_js_pull_refuse(consumer, msg->reply, RB_S("412 Required Api Level"));
    } else {
        rb_js_pull_on_request(consumer, &msg->origin, msg->reply, rb_msg_body(msg), false);
    }
}

/* Serving */

enum rb_js_pull_state rb_js_pull_check(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    const struct rb_js *const js = rb_js_consumer_js(consumer);
    if (pull->expires_ns != 0 && js->now_ns >= pull->expires_ns) {
        rb_js_pull_end(consumer, pull, RB_S("408 Request Timeout"), true);
        return RB_JS_PULL_HAS_ENDED;
    }
    switch (rb_js_pull_eligible(consumer, pull)) {
    case RB_JS_ELIGIBLE:
        break;
    case RB_JS_WRONG_PIN:
        rb_js_pull_end(consumer, pull, RB_S("423 Nats-Wrong-Pin-Id"), true);
        return RB_JS_PULL_HAS_ENDED;
    case RB_JS_WAITS:
        return RB_JS_PULL_WAITS;
    }
    return rb_window_is_full(js->core, &pull->window) ? RB_JS_PULL_IS_FULL
           : end_unheard(consumer, pull)              ? RB_JS_PULL_HAS_ENDED
                                                      : RB_JS_PULL_IS_READY;
}

struct rb_js_pull *rb_js_pulls_next(struct rb_js_consumer *consumer)
{
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        if (rb_js_pull_check(consumer, pull) == RB_JS_PULL_IS_READY) {
            return pull;
        }
    }
    return NULL;
}

uint64_t rb_js_pulls_asked(const struct rb_js_consumer *consumer, uint64_t max)
{
    const struct rb_list *pulls = &consumer->leader->pulls;
    uint64_t asked = 0;
    for (const struct rb_list *at = pulls->next; at != pulls && asked < max; at = at->next) {
        asked += RB_CONTAINER(at, struct rb_js_pull, link)->batch;
    }
    return rb_min(asked, max);
}

void rb_js_pull_served(struct rb_js_consumer *consumer, struct rb_js_pull *pull, uint64_t bytes)
{
    pull->batch--;
    pull->served = true;
    if (pull->sized) {
        pull->bytes -= bytes;
    }
    if (consumer->leader->sticky != nullptr &&
        (pull->batch == 0 || (pull->sized && pull->bytes == 0))) {
        rb_js_sticky_used_up(consumer, pull);
    }
    if (pull->sized && pull->bytes == 0) {
        free_pull(consumer, pull);
    } else if (pull->batch == 0) {
        rb_js_pull_end(consumer, pull, pull->sized ? RB_S("409 Batch Completed") : RB_S(""), true);
    } else {
        if (pull->beat_ns != 0) {
            pull->next_beat_ns = rb_js_consumer_js(consumer)->now_ns + pull->beat_ns;
        }
        if (consumer->leader->waiting > 1) {
            rb_list_remove(&pull->link);
            queue_pull(consumer, pull);
        }
    }
}

/* Ends a pull that does not wait for more messages. True: ended. A pull with `expires` does
 * wait for its first message, and each waits for its window. */
static bool end_impatient(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    if (!pull->no_wait || (!pull->served && pull->expires_ns != 0) ||
        rb_window_waits(&pull->window)) {
        return false;
    }
    rb_js_pull_end(consumer, pull, RB_S("404 No Messages"), false);
    return true;
}

void rb_js_pulls_nothing_left(struct rb_js_consumer *consumer)
{
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        (void)end_impatient(consumer, pull);
    }
}

/* The others wait for their first message, because a 404 would tell them that the consumer has none. */
void rb_js_pulls_held_back(struct rb_js_consumer *consumer)
{
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        if (pull->served) {
            (void)end_impatient(consumer, pull);
        }
    }
}

/* True if the heartbeat or the end of a pull is due. */
static bool some_due(const struct rb_js_consumer *consumer, uint64_t now_ns)
{
    RB_LIST_EACH (const struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        if ((pull->expires_ns != 0 && now_ns >= pull->expires_ns) ||
            (pull->next_beat_ns != 0 && now_ns >= pull->next_beat_ns)) {
            return true;
        }
    }
    return false;
}

/* Pulls with no_wait that max_ack_pending holds up stay until the next heartbeat or end of any
 * pull, as in nats-server. */
uint64_t rb_js_pulls_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns, due_ns = UINT64_MAX;
    bool delivers = !rb_list_empty(&consumer->link) || leader->wait.waiting ||
                    leader->resume_ns > now_ns || leader->rate_due_ns != 0 ||
                    consumer->stream->consumers.rests;
    bool end = !delivers && some_due(consumer, now_ns);
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &leader->pulls, link) {
        if (pull->expires_ns != 0 && now_ns >= pull->expires_ns) {
            rb_js_pull_end(consumer, pull, RB_S("408 Request Timeout"), true);
            continue;
        }
        if (end && end_impatient(consumer, pull)) {
            continue;
        }
        if (pull->next_beat_ns != 0 && now_ns >= pull->next_beat_ns) {
            rb_js_consumer_heartbeat(consumer, rb_js_pull_reply(pull));
            pull->next_beat_ns = now_ns + pull->beat_ns;
        }
        due_ns = rb_min(due_ns, rb_or_default(pull->expires_ns, UINT64_MAX));
        due_ns = rb_min(due_ns, rb_or_default(pull->next_beat_ns, UINT64_MAX));
    }
    return due_ns;
}

/* A change of leader */

/* From `since_ns` until `due_ns`, but at least 1; 0 if `due_ns` is. */
static uint64_t time_left(uint64_t due_ns, uint64_t since_ns)
{
    return due_ns > since_ns ? due_ns - since_ns : due_ns != 0;
}

void rb_js_pulls_give(struct rb_js_consumer *consumer, struct rb_out *out,
                      void (*given)(struct rb_js_consumer *consumer, struct rb_slice reply,
                                    struct rb_js_pull_rest rest))
{
    const uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    rb_js_put_text(out, rb_js_consumer_pinned(consumer));
    if (rb_js_consumer_pinned(consumer).len > 0) {
        rb_js_put_number(out, (uint64_t)consumer->leader->pin->since_ns);
        rb_js_put_number(out, time_left(consumer->leader->pin->due_ns, now_ns));
    }
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        const uint64_t left_ns = time_left(pull->expires_ns, now_ns);
        rb_js_put_text(out, rb_js_pull_reply(pull));
        rb_js_put_text(out, rb_slice_of(pull->text + pull->reply_len, pull->pin_len));
        rb_js_put_number(out, pull->unsaid ? 0 : pull->batch);
        rb_js_put_number(out, pull->bytes);
        rb_js_put_number(out, left_ns);
        rb_js_put_number(out, pull->beat_ns);
        rb_js_put_number(out, pull->min_pending);
        rb_js_put_number(out, pull->min_ack_pending);
        rb_js_put_number(out, pull->priority);
        rb_js_put_number(out, pull->no_wait);
        rb_js_put_number(out, pull->served);
        rb_js_put_number(out, time_left(pull->next_beat_ns, now_ns));
        given(consumer, rb_js_pull_reply(pull),
              (struct rb_js_pull_rest){ .wait_ns = rb_or_default(left_ns, UINT64_MAX),
                                        .batch = pull->batch,
                                        .bytes = pull->bytes });
        free_pull(consumer, pull);
    }
}

static void take_pin(struct rb_js_consumer *consumer, struct rb_reader *in, uint64_t given_ns)
{
    struct rb_js_consumer_leader *const leader = consumer->leader;
    const struct rb_slice id = rb_js_get_text(in);
    struct rb_js_pin pin;
    if (id.len != sizeof(pin.id)) {
        return;
    }
    memcpy(pin.id, id.ptr, id.len);
    pin.since_ns = (int64_t)rb_read_u64(in);
    pin.due_ns = given_ns + rb_read_u64(in);
    if (leader->pin == NULL &&
        (leader->pin = rb_alloc(consumer->stream->budget, sizeof(pin))) != NULL) {
        *leader->pin = pin;
        rb_js_consumer_arm(consumer, pin.due_ns);
    }
}

void rb_js_pulls_take(struct rb_js_consumer *consumer, struct rb_slice bytes, uint64_t given_ns)
{
    struct rb_reader in = rb_reader_over(bytes);
    take_pin(consumer, &in, given_ns);
    while (in.at != in.end) {
        const struct rb_slice reply = rb_js_get_text(&in);
        struct pull_body body = { .group.id = rb_js_get_text(&in) };
        body.batch = (int64_t)rb_read_u64(&in);
        body.max_bytes = (int64_t)rb_read_u64(&in);
        body.expires =
            (int64_t)time_left(rb_read_u64(&in), rb_js_consumer_js(consumer)->now_ns - given_ns);
        body.idle_heartbeat = (int64_t)rb_read_u64(&in);
        body.group.min_pending = (int64_t)rb_read_u64(&in);
        body.group.min_ack_pending = (int64_t)rb_read_u64(&in);
        body.group.priority = (int64_t)rb_read_u64(&in);
        body.no_wait = rb_read_u64(&in) != 0;
        const bool served = rb_read_u64(&in) != 0;
        const uint64_t next_beat_ns = given_ns + rb_read_u64(&in);
        if (!rb_reader_ok(&in) || reply.len == 0 || reply.len > UINT16_MAX) {
            return;
        }
        struct rb_js_pull *const pull = add_pull(consumer, NULL, reply, &body);
        if (pull != NULL) {
            pull->served = served;
            pull->next_beat_ns = rb_min(pull->next_beat_ns, next_beat_ns);
            rb_js_consumer_arm(consumer, rb_or_default(pull->next_beat_ns, UINT64_MAX));
        }
    }
}
