/* pull.c - pull requests: received, queued, served in turn, ended with a status.
 *
 *   request --> check --> queue: [next ... last]   served: a message, then to the tail
 *
 * 1. A request that is not complete moves behind the others of its priority after each message.
 * 2. Requests of clients that no longer listen are detected when a message for them is not
 *    received, when the queue is full, and when the count of requests is needed. They end silently,
 *    or with 408 Interest Expired if they came through an import.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/nuid.h"
#include "core/deliver/service.h"
#include "js/consumer/consumer_inside.h"
#include "base/duration.h"
#include "js/stream/barrier.h"
#include "proto/header.h"
#include "ringbus/check.h"

#define STATUS_LINE_MAX 600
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
static const struct rb_doc_type body_type = { "JSApiConsumerGetNextRequest",
                                              sizeof(struct pull_body), body_fields,
                                              sizeof(body_fields) / sizeof(body_fields[0]) };

__attribute__((format(printf, 3, 4))) static void
status_format(struct rb_js_consumer *consumer, struct rb_slice reply, const char *format, ...)
{
    char line[STATUS_LINE_MAX];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    if (len < 0) {
        return;
    }
    rb_js_pull_refuse(
        consumer, reply,
        rb_slice_of(line, (size_t)len < sizeof(line) ? (size_t)len : sizeof(line) - 1));
}

/* Ending */

static void free_pull(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    rb_list_remove(&pull->link);
    consumer->inside->waiting--;
    consumer->inside->active_ns = rb_js_consumer_js(consumer)->now_ns;
    rb_free(rb_js_consumer_js(consumer)->budget, pull, pull->alloc_bytes);
}

void rb_js_pull_end(struct rb_js_consumer *consumer, struct rb_js_pull *pull, struct rb_slice line,
                    bool with_rest)
{
    char fields[96];
    int len = 0;
    if (with_rest) {
        len = snprintf(fields, sizeof(fields),
                       "Nats-Pending-Messages: %llu\r\nNats-Pending-Bytes: %llu\r\n",
                       (unsigned long long)(pull->unsaid ? 0 : pull->batch),
                       (unsigned long long)(pull->sized ? pull->bytes : 0));
    }
    if (line.len > 0) {
        rb_js_outbox_status(consumer, rb_js_pull_reply(pull), RB_S(""), line,
                            rb_slice_of(fields, (size_t)len), true);
    }
    free_pull(consumer, pull);
}

bool rb_js_pull_end_unheard(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    if (rb_service_wanted(consumer->stream->account->account, rb_js_pull_reply(pull))) {
        return false;
    }
    rb_js_pull_end(consumer, pull, RB_S("408 Interest Expired"), true);
    return true;
}

void rb_js_pulls_end(struct rb_js_consumer *consumer, struct rb_slice line)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    bool rest = rb_slice_equal(line, RB_S("409 Server Shutdown"));
    rb_js_outbox_end(consumer, line);
    while (!rb_list_empty(&in->pulls)) {
        rb_js_pull_end(consumer, RB_CONTAINER(in->pulls.next, struct rb_js_pull, link), line, rest);
    }
}

void rb_js_pulls_prune(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_account *account = consumer->stream->account->account;
    if (in->running) {
        return; /* the run holds one of them */
    }
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &in->pulls, link) {
        if (!rb_account_wanted(account, rb_js_pull_reply(pull))) {
            free_pull(consumer, pull);
        } else {
            (void)rb_js_pull_end_unheard(consumer, pull);
        }
    }
}

/* Receiving */

static bool read_body(struct rb_js_consumer *consumer, struct rb_arena *arena,
                      struct rb_slice reply, struct rb_slice text, struct pull_body *ret_body)
{
    char error[RB_DOC_ERROR_MAX];
    uint64_t batch;
    *ret_body = (struct pull_body){ .batch = 1, .plain = text.len == 0 || text.ptr[0] != '{' };
    if (!ret_body->plain) {
        if (!rb_doc_read(arena, &body_type, text, false, ret_body, error)) {
            status_format(consumer, reply, "400 Bad Request - %s", error);
            return false;
        }
    } else if (rb_slice_decimal(text, 9, &batch)) {
        ret_body->batch = (int64_t)batch;
    }
    return true;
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
        status_format(consumer, reply, "409 Exceeded MaxRequestBatch of %lld",
                      (long long)config->max_batch);
        return false;
    }
    if (config->max_expires > 0 && body->expires > config->max_expires) {
        char text[RB_DURATION_TEXT_MAX];
        (void)rb_duration_text(config->max_expires, text);
        status_format(consumer, reply, "409 Exceeded MaxRequestExpires of %s", text);
        return false;
    }
    if (config->max_bytes > 0 && body->max_bytes > config->max_bytes) {
        status_format(consumer, reply, "409 Exceeded MaxRequestMaxBytes of %lld",
                      (long long)config->max_bytes);
        return false;
    }
    return body->plain || rb_js_pull_check_group(consumer, reply, &body->group);
}

/* Number of messages that the waiting requests ask for. */
static uint64_t wanted(const struct rb_js_consumer *consumer)
{
    uint64_t sum = 0;
    RB_LIST_EACH (const struct rb_js_pull, pull, &consumer->inside->pulls, link) {
        sum += pull->batch;
    }
    return sum;
}

/* Checks a request with no_wait; false: answered. */
static bool check_no_wait(struct rb_js_consumer *consumer, struct rb_slice reply,
                          const struct pull_body *body)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    uint64_t there = in->pending + in->unacked.queue_len;
    if (there == 0 && body->expires == 0) {
        return rb_js_pull_refuse(consumer, reply, RB_S("404 No Messages"));
    }
    if (there > 0 && there < wanted(consumer)) {
        rb_js_pulls_prune(consumer);
        if (there < wanted(consumer)) {
            return rb_js_pull_refuse(consumer, reply, RB_S("408 Requests Pending"));
        }
    }
    return true;
}

static bool admits_pull(struct rb_js_consumer *consumer, struct rb_slice reply,
                        const struct pull_body *body)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    uint64_t max = (uint64_t)consumer->config->max_waiting,
             now_ns = rb_js_consumer_js(consumer)->now_ns;
    if (in->waiting >= max && (in->pruned_ns == 0 || now_ns >= in->pruned_ns + RB_SECOND_NS)) {
        rb_js_pulls_prune(consumer);
        in->pruned_ns = now_ns;
    }
    if (in->waiting < max) {
        return true;
    }
    if (body->idle_heartbeat <= 0) {
        rb_js_pull_refuse(consumer, reply, RB_S("409 Exceeded MaxWaiting"));
    }
    return false;
}

/* Queues a request behind those of the same or a better priority. */
static void queue_pull(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_list *behind = in->pulls.prev;
    while (behind != &in->pulls &&
           RB_CONTAINER(behind, struct rb_js_pull, link)->priority > pull->priority) {
        behind = behind->prev;
    }
    rb_list_append(behind->next, &pull->link);
}

static void add_pull(struct rb_js_consumer *consumer, struct rb_slice reply,
                     const struct pull_body *body)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    struct rb_slice pin = body->group.id;
    if (pin.len > RB_NUID_LEN) {
        pin.len = RB_NUID_LEN; /* longer ids are wrong in any case */
    }
    size_t bytes = sizeof(struct rb_js_pull) + reply.len + RB_NUID_LEN;
    struct rb_js_pull *pull = rb_alloc(js->budget, bytes);
    if (pull == NULL) {
        rb_js_pull_refuse(consumer, reply, RB_S("409 Exceeded MaxWaiting"));
        return;
    }
    *pull = (struct rb_js_pull){
        .batch = body->batch > 0 ? (uint64_t)body->batch : 1,
        .unsaid = body->batch <= 0,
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
    memcpy(pull->text, reply.ptr, reply.len);
    if (pin.len > 0) {
        memcpy(pull->text + reply.len, pin.ptr, pin.len);
    }
    queue_pull(consumer, pull);
    in->waiting++;
    if (pull->beat_ns > 0) {
        pull->next_beat_ns = js->now_ns + pull->beat_ns;
        rb_js_consumer_arm(consumer, pull->next_beat_ns);
    }
    if (pull->expires_ns > 0) {
        rb_js_consumer_arm(consumer, pull->expires_ns);
    }
    rb_js_consumer_ready(consumer);
}

static void on_deferred(struct rb_js_account *account, struct rb_js_stream *stream,
                        struct rb_slice name, const struct rb_msg *msg);

/* Defers a request that does not wait until earlier commands are applied, because its answer
 * depends on the messages present. */
static bool defer(struct rb_js_consumer *consumer, struct rb_slice reply, struct rb_slice text)
{
    const struct rb_msg msg = { .reply = reply, .payload = text };
    return rb_js_defer(consumer->stream, consumer->name, &msg, on_deferred);
}

static void on_pull(struct rb_js_consumer *consumer, struct rb_slice reply, struct rb_slice text,
                    bool deferred)
{
    struct rb_arena *arena;
    struct pull_body body;
    consumer->inside->active_ns = rb_js_consumer_js(consumer)->now_ns;
    if (rb_arena_create(512, &arena) != RB_OK) {
        return;
    }
    if (read_body(consumer, arena, reply, text, &body) &&
        check_pull_limits(consumer, reply, &body) &&
        (!body.no_wait ||
         ((deferred || !defer(consumer, reply, text)) && check_no_wait(consumer, reply, &body))) &&
        admits_pull(consumer, reply, &body)) {
        add_pull(consumer, reply, &body);
    }
    rb_arena_destroy(arena);
}

static void on_deferred(struct rb_js_account *account, struct rb_js_stream *stream,
                        struct rb_slice name, const struct rb_msg *msg)
{
    struct rb_js_consumer *consumer = stream == NULL ? NULL : rb_js_consumer_find(stream, name);
    if (consumer == NULL || consumer->inside->doomed) {
        rb_js_send_status(account, msg->reply, RB_S(""), RB_S("409 Consumer Deleted"), RB_S(""));
    } else if (!consumer->inside->opened || !rb_js_stream_leads(stream)) {
        rb_js_send_status(account, msg->reply, RB_S(""), RB_S("409 Leadership Change"), RB_S(""));
    } else {
        on_pull(consumer, msg->reply, msg->payload, true);
    }
}

void rb_js_pull_on_request(struct rb_js_consumer *consumer, struct rb_slice reply,
                           struct rb_slice text)
{
    on_pull(consumer, reply, text, false);
}

static bool level_too_high(const struct rb_msg *msg)
{
    if (msg->header_len == 0) {
        return false;
    }
    struct rb_slice level = rb_header_get(rb_slice_of(msg->payload.ptr, msg->header_len),
                                          RB_S("Nats-Required-Api-Level"));
    uint64_t needed;
    return level.ptr != NULL && level.len > 0 &&
           (!rb_slice_decimal(level, 9, &needed) || needed > RB_JS_API_LEVEL);
}

/* A request that does not wait is answered at once, but not by a leader that has just gone. */
static void overhear(struct rb_js_consumer *consumer, struct rb_slice reply, struct rb_slice text)
{
    struct rb_arena *arena;
    struct pull_body body = { 0 };
    char error[RB_DOC_ERROR_MAX];
    if (rb_arena_create(512, &arena) != RB_OK) {
        return;
    }
    if (text.len == 0 || text.ptr[0] != '{' ||
        rb_doc_read(arena, &body_type, text, false, &body, error)) {
        rb_js_consumer_overheard(consumer, reply,
                                 body.expires > 0 ? (uint64_t)body.expires
                                 : body.no_wait   ? NO_WAIT_NS
                                                  : UINT64_MAX);
    }
    rb_arena_destroy(arena);
}

bool rb_js_pull_on_message(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_consumer *consumer = ctx;
    if (msg->reply.len == 0) {
        return true;
    }
    struct rb_slice text = rb_msg_body(msg);
    if (!consumer->inside->opened) {
        overhear(consumer, msg->reply, text);
    } else if (!rb_js_stream_leads(consumer->stream)) { /* it will be shut */
        rb_js_pull_refuse(consumer, msg->reply, RB_S("409 Leadership Change"));
    } else if (rb_js_consumer_is_push(consumer)) {
        rb_js_pull_refuse(consumer, msg->reply, RB_S("409 Consumer is push based"));
    } else if (level_too_high(msg)) {
        rb_js_pull_refuse(consumer, msg->reply, RB_S("412 Required Api Level"));
    } else {
        rb_js_pull_on_request(consumer, msg->reply, text);
    }
    return true;
}

/* Serving */

struct rb_js_pull *rb_js_pulls_next(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &in->pulls, link) {
        if (pull->expires_ns != 0 && now_ns >= pull->expires_ns) {
            rb_js_pull_end(consumer, pull, RB_S("408 Request Timeout"), true);
            continue;
        }
        switch (rb_js_pull_eligible(consumer, pull)) {
        case RB_JS_ELIGIBLE:
            if (rb_js_pull_end_unheard(consumer, pull)) {
                break;
            }
            return pull;
        case RB_JS_WRONG_PIN:
            rb_js_pull_end(consumer, pull, RB_S("423 Nats-Wrong-Pin-Id"), true);
            break;
        case RB_JS_WAITS:
            break;
        }
    }
    return NULL;
}

uint32_t rb_js_pulls_asked(const struct rb_js_consumer *consumer, uint32_t max)
{
    const struct rb_list *pulls = &consumer->inside->pulls;
    uint64_t asked = 0;
    for (const struct rb_list *at = pulls->next; at != pulls && asked < max; at = at->next) {
        asked += RB_CONTAINER(at, struct rb_js_pull, link)->batch;
    }
    return asked < max ? (uint32_t)asked : max;
}

void rb_js_pull_served(struct rb_js_consumer *consumer, struct rb_js_pull *pull, uint64_t bytes)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    pull->batch--;
    pull->served = true;
    if (pull->sized) {
        pull->bytes -= bytes;
    }
    if (pull->sized && pull->bytes == 0) {
        free_pull(consumer, pull);
    } else if (pull->batch == 0) {
        rb_js_pull_end(consumer, pull, pull->sized ? RB_S("409 Batch Completed") : RB_S(""), true);
    } else {
        if (pull->beat_ns != 0) {
            pull->next_beat_ns = rb_js_consumer_js(consumer)->now_ns + pull->beat_ns;
        }
        if (in->waiting > 1) {
            rb_list_remove(&pull->link);
            queue_pull(consumer, pull);
        }
    }
}

/* Ends a request that does not wait for more messages. True: ended. A request with `expires` does
 * wait for its first message. */
static bool end_impatient(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    if (!pull->no_wait || (!pull->served && pull->expires_ns != 0)) {
        return false;
    }
    rb_js_pull_end(consumer, pull, RB_S("404 No Messages"), false);
    return true;
}

void rb_js_pulls_nothing_left(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &in->pulls, link) {
        (void)end_impatient(consumer, pull);
    }
}

static void send_pull_heartbeat(struct rb_js_consumer *consumer, struct rb_js_pull *pull)
{
    char fields[96];
    int len =
        snprintf(fields, sizeof(fields), "Nats-Last-Consumer: %llu\r\nNats-Last-Stream: %llu\r\n",
                 (unsigned long long)consumer->delivered.consumer_seq,
                 (unsigned long long)consumer->delivered.stream_seq);
    rb_js_outbox_status(consumer, rb_js_pull_reply(pull), RB_S(""), RB_S("100 Idle Heartbeat"),
                        rb_slice_of(fields, (size_t)len), false);
}

/* True if the heartbeat or the end of a request is due. */
static bool some_due(const struct rb_js_consumer_inside *in, uint64_t now_ns)
{
    RB_LIST_EACH (const struct rb_js_pull, pull, &in->pulls, link) {
        if ((pull->expires_ns != 0 && now_ns >= pull->expires_ns) ||
            (pull->next_beat_ns != 0 && now_ns >= pull->next_beat_ns)) {
            return true;
        }
    }
    return false;
}

/* Requests with no_wait that max_ack_pending holds up stay until the next heartbeat or end of any
 * request, as in nats-server. */
uint64_t rb_js_pulls_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns, due_ns = UINT64_MAX;
    bool delivers = !rb_list_empty(&consumer->link) || in->wait.waiting || in->resume_ns > now_ns ||
                    consumer->stream->consumers_rest;
    bool end = !delivers && some_due(in, now_ns);
    RB_LIST_EACH_SAFE (struct rb_js_pull, pull, &in->pulls, link) {
        if (pull->expires_ns != 0 && now_ns >= pull->expires_ns) {
            rb_js_pull_end(consumer, pull, RB_S("408 Request Timeout"), true);
            continue;
        }
        if (end && end_impatient(consumer, pull)) {
            continue;
        }
        if (pull->next_beat_ns != 0 && now_ns >= pull->next_beat_ns) {
            send_pull_heartbeat(consumer, pull);
            pull->next_beat_ns = now_ns + pull->beat_ns;
        }
        if (pull->expires_ns != 0 && pull->expires_ns < due_ns) {
            due_ns = pull->expires_ns;
        }
        if (pull->next_beat_ns != 0 && pull->next_beat_ns < due_ns) {
            due_ns = pull->next_beat_ns;
        }
    }
    return due_ns;
}
