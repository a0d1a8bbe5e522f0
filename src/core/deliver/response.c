/* response.c - see response.h. */
#include "core/deliver/response.h"

#include <stdio.h>

#include "base/duration.h"
#include "core/account/replies.h"
#include "core/deliver/answer.h"
#include "core/deliver/deliver.h"
#include "core/deliver/publisher.h"
#include "core/deliver/state.h"
#include "core/deliver/trace_inside.h"
#include "json/doc.h"
#include "proto/header.h"
#include "proto/publisher_header.h"
#include "proto/reserved.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define RESPONSES_MAX (1u << 20)
#define TOKEN_LEN RB_RESPONSE_TOKEN_LEN
#define PREFIX_LEN 4                               /* "_R_." */
#define REPLY_LEN (PREFIX_LEN + 2 * TOKEN_LEN + 1) /* "_R_.<s>.<n>" */
#define GONE_MAX (REPLY_LEN + sizeof(".GONE"))
#define BATCH_FIELDS 5 /* behind its id: "<flow>.<gap>.<sequence>.<operation>.$FI" */
#define THRESHOLD_DEFAULT_NS (120 * RB_SECOND_NS)
#define FAR_LATENCY_NS (2 * RB_SECOND_NS) /* until another server has told its part */
#define WATCH_NS (RB_SECOND_NS / 5)
#define GONE_NS (3600 * RB_SECOND_NS) /* unless the consumer ends the pull before */
#define BATCH_NS (30 * RB_SECOND_NS)  /* a stream gives a silent batch up sooner */

static struct rb_slice reply_of(const struct rb_response *response)
{
    return rb_slice_of(response->reply, response->reply_len);
}

static bool batch_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(reply_of(item), key);
}

static uint64_t batch_hash(const void *item)
{
    return rb_slice_hash(reply_of(item));
}

struct rb_response *rb_response_find(struct rb_core *core, const char token[TOKEN_LEN])
{
    const struct rb_slice key = rb_slice_of(token, TOKEN_LEN);
    return rb_map_find(&core->deliver_room->response_map, rb_slice_hash(key), key);
}

/* Returns the last `count` tokens, each with the dot before it; empty: there are no others. */
static struct rb_slice last_tokens(struct rb_slice subject, uint32_t count)
{
    size_t at = subject.len;
    while (count > 0 && at > 0) {
        count -= subject.ptr[--at] == '.';
    }
    return at == 0 ? RB_S("") : rb_slice_of(subject.ptr + at, subject.len - at);
}

/* Begins the threshold anew. */
static void prolong(struct rb_core *core, struct rb_response *response)
{
    response->end_ns = core->now_ns + response->threshold_ns;
    if (response->gone == NULL) {
        rb_wheel_arm(&core->wheel, &response->timer,
                     response->pulled > 0 ? core->now_ns + WATCH_NS : response->end_ns);
    }
}

void rb_response_token(struct rb_env *env, char out[TOKEN_LEN])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    uint8_t bytes[TOKEN_LEN];
    /* The subject must be unguessable: whoever knows it can answer. */
    env->entropy(env->ctx, bytes, sizeof(bytes));
    for (int i = 0; i < TOKEN_LEN; i++) {
        out[i] = digits[bytes[i] % 62];
    }
}

bool rb_service_measured(struct rb_slice subject)
{
    return subject.len >= PREFIX_LEN + TOKEN_LEN + 1 + TOKEN_LEN + 2 &&
           rb_slice_starts(subject, RB_S("_R_.")) && subject.ptr[subject.len - 1] == 'T' &&
           subject.ptr[subject.len - 2] == '.';
}

void rb_response_free(struct rb_core *core, struct rb_response *response)
{
    bool found =
        rb_map_remove(&core->deliver_room->response_map,
                      rb_map_hash_of(&core->deliver_room->response_map, response), response);
    rb_assert(found);
    if (response->of_batch) {
        (void)rb_map_remove(&core->deliver_room->batch_responses, batch_hash(response), response);
    }
    if (response->gone != NULL) {
        rb_account_unlisten(response->exporter, response->gone);
        rb_free(core->budget, response->gone, sizeof(*response->gone));
    }
    rb_list_remove(&response->link);
    rb_list_remove(&response->of_conn);
    rb_wheel_disarm(&core->wheel, &response->timer);
    rb_latency_free(core, response->latency);
    const size_t bytes = sizeof(*response) + response->reply_len + response->subject_len;
    response->requestor->awaited_bytes -= bytes;
    rb_account_release(response->requestor);
    rb_account_release(response->exporter);
    rb_free(core->budget, response, bytes);
}

/* Invariant 4. The exporter may have mapped the request's subject; then the import must be the same. */
static bool is_imported(struct rb_response *response)
{
    const struct rb_account *account = response->requestor;
    const struct rb_slice subject =
        rb_slice_of(response->reply + response->reply_len, response->subject_len);
    bool found = subject.len == 0 || response->import_round == account->import_round;
    for (uint32_t i = 0; !found && i < account->imports.service_count; i++) {
        const struct rb_service_import *service = &account->imports.services[i];
        found = service->to == response->exporter->id &&
                (rb_slice_hash(service->policy->subject) == response->import_hash ||
                 rb_subject_subset(subject, service->policy->subject));
    }
    response->import_round = found ? account->import_round : response->import_round;
    return found;
}

/* Passes on an answer that is traced itself. Only an export can allow a view of the other account,
 * and an answer has none. */
static bool deliver_traced_answer(struct rb_account *requestor, const struct rb_msg *msg,
                                  struct rb_slice from)
{
    rb_trace_service_import(msg->trace, requestor, from, msg->subject);
    if (rb_trace_only(msg->trace)) {
        return false;
    }
    struct rb_msg plain = *msg;
    struct rb_buf *buf = rb_trace_redirect(requestor->core, msg, RB_TRACE_DISABLED, &plain);
    plain.trace = NULL;
    bool delivered = rb_deliver_publish(requestor, &plain);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return delivered;
}

/* Takes the time measured by the responder's server, which may arrive before the answer or after
 * it. */
static void measure_answer(struct rb_response *response, const struct rb_msg *msg, bool wanted)
{
    struct rb_core *core = response->exporter->core;
    if (rb_msg_is_remote(msg) && wanted) {
        rb_latency_stop(core, response->latency);
        if (!rb_latency_whole(response->latency)) {
            return;
        }
        rb_latency_finish(core, response->latency);
    } else {
        rb_latency_answered(core, response->latency, msg->sender, wanted);
    }
    response->latency = NULL;
}

/* True if `subject` is one of those where this shard awaits answers. */
static bool is_awaited_here(const struct rb_core *core, struct rb_slice subject)
{
    return subject.len >= REPLY_LEN && rb_map_is_ready(&core->deliver_room->response_map) &&
           rb_slice_starts(subject, RB_S("_R_.")) &&
           memcmp(subject.ptr + PREFIX_LEN, core->deliver_room->reply_token, TOKEN_LEN) == 0;
}

static struct rb_response *response_of(struct rb_core *core, struct rb_slice subject)
{
    return is_awaited_here(core, subject)
               ? rb_response_find(core, (const char *)subject.ptr + REPLY_LEN - TOKEN_LEN)
               : NULL;
}

static struct rb_slice subject_of(const struct rb_response *response,
                                  char out[RB_SERVICE_REPLY_MAX])
{
    (void)snprintf(out, RB_SERVICE_REPLY_MAX, "_R_.%.*s.%.*s", TOKEN_LEN,
                   response->requestor->core->deliver_room->reply_token, TOKEN_LEN,
                   response->token);
    return rb_slice_text(out);
}

/* True if the responder has sent neither body nor headers. */
static bool is_empty_answer(const struct rb_account *exporter, const struct rb_msg *msg)
{
    return msg->payload.len == 0 ||
           (exporter->names_publishers && msg->payload.len == msg->header_len &&
            rb_slice_starts(msg->payload, RB_S("NATS/1.0\r\n" RB_PUBLISHER_HEADER ":")));
}

/* Publishes an answer in the account of the request. */
static bool take_response(struct rb_account *exporter, void *ctx, const struct rb_msg *msg)
{
    struct rb_core *core = ctx;
    struct rb_response *response = response_of(core, msg->subject);
    if (response == NULL || response->exporter != exporter || response->done ||
        !is_imported(response) || (response->of_batch && !rb_is_batch_reply(msg->subject))) {
        return false;
    }
    struct rb_account *requestor = response->requestor;
    uint8_t reply[RB_RESPONSE_SUBJECT_MAX];
    struct rb_writer out = rb_writer_over(reply, sizeof(reply));
    rb_write_slice(&out, reply_of(response));
    rb_write_slice(&out, response->of_batch ? last_tokens(msg->subject, BATCH_FIELDS) : RB_S(""));
    struct rb_msg onward = *msg;
    onward.subject = rb_slice_of(reply, rb_writer_len(&out));
    onward.sender = (struct rb_slice){ NULL, 0 };
    /* In the requestor's account the answer is new: it may leave for other servers again. */
    if (rb_msg_is_remote(msg)) {
        onward.origin.kind = RB_ORIGIN_SERVER;
        onward.origin.cid = msg->origin.feeder == 0 ? 0 : msg->origin.cid;
    }
    onward.origin.no_echo = false;
    onward.passes = 0;
    onward.flags = (msg->flags & RB_MSG_ANSWER) | rb_answer_flags(onward.subject);
    if (response->latency != NULL) {
        measure_answer(response, msg, rb_account_wanted(requestor, onward.subject));
    }
    if (response->pulled > 0) {
        const uint32_t status = rb_header_status(rb_slice_of(msg->payload.ptr, msg->header_len));
        response->pulled = status >= 400 ? 0 : response->pulled - (status == 0);
    }
    const bool ends =
        response->pulled == 0 && (is_empty_answer(exporter, msg) || response->gone != NULL);
    bool last = response->type == RB_RESPONSE_SINGLE || response->awaited == 1 || ends ||
                (msg->trace != NULL && rb_trace_only(msg->trace));
    response->awaited -= response->awaited > 0;
    onward.import_count++;
    if (last && response->latency != NULL) {
        response->done = true;
        response->pulled = 0;
        rb_wheel_arm(&core->wheel, &response->timer, core->now_ns + FAR_LATENCY_NS);
    } else if (last) {
        rb_response_free(core, response);
    } else {
        prolong(core, response);
    }
    struct rb_buf *const cleaned = rb_publisher_export(exporter, &onward);
    if (msg->trace != NULL) {
        (void)deliver_traced_answer(requestor, &onward, msg->subject);
    } else {
        (void)rb_deliver_publish(requestor, &onward);
    }
    rb_publisher_release(cleaned);
    return true;
}

/* Invariant 5 */

static struct rb_slice gone_subject(const uint8_t reply[REPLY_LEN], char out[GONE_MAX])
{
    (void)snprintf(out, GONE_MAX, "%.*s.GONE", REPLY_LEN, (const char *)reply);
    return rb_slice_text(out);
}

static bool is_heard(struct rb_response *response)
{
    return is_imported(response) && rb_account_wanted(response->requestor, reply_of(response)) &&
           rb_service_wanted(response->requestor, reply_of(response));
}

bool rb_service_wanted(struct rb_account *account, struct rb_slice subject)
{
    char gone[GONE_MAX];
    subject = rb_reply_plain(subject);
    if (!is_awaited_here(account->core, subject)) {
        return subject.len < REPLY_LEN || !rb_slice_starts(subject, RB_S("_R_.")) ||
               !rb_account_has(account, gone_subject(subject.ptr, gone), RB_S(""));
    }
    struct rb_response *response = response_of(account->core, subject);
    return response != NULL && is_heard(response);
}

static bool take_nothing(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return false;
}

/* False: memory is refused. */
static bool show_gone(struct rb_core *core, struct rb_response *response)
{
    char reply[RB_SERVICE_REPLY_MAX], gone[GONE_MAX];
    struct rb_internal_sub *internal = rb_alloc(core->budget, sizeof(*internal));
    if (internal == NULL) {
        return false;
    }
    internal->take = take_nothing;
    if (rb_account_listen(response->exporter, gone_subject(subject_of(response, reply).ptr, gone),
                          internal) != RB_OK) {
        rb_free(core->budget, internal, sizeof(*internal));
        return false;
    }
    response->gone = internal;
    return true;
}

void rb_service_timer(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_response *response = RB_CONTAINER(timer, struct rb_response, timer);
    if (response->pulled > 0 && response->gone == NULL) {
        const bool waits = core->now_ns < response->end_ns && is_heard(response);
        if (waits || show_gone(core, response)) {
            rb_wheel_arm(&core->wheel, timer, core->now_ns + (waits ? WATCH_NS : GONE_NS));
            return;
        }
    }
    if (response->latency != NULL && rb_latency_stopped(response->latency)) {
        rb_latency_finish(core, response->latency);
    } else if (response->latency != NULL) {
        rb_latency_failed(core, response->latency, 504, "Service Timeout");
    }
    response->latency = NULL;
    rb_response_free(core, response);
}

/* The responder's part of a measurement, from another server (latency_remote.c). */
struct far_part {
    struct rb_slice id, responder;
    int64_t service_ns;
};

#define DOC struct far_part
static const struct rb_doc_field measure_fields[] = {
    RB_DOC_FIELD("responder", RAW, 0, responder),
    RB_DOC_FIELD("service", DURATION, 0, service_ns),
};
static const struct rb_doc_type measure_type = RB_DOC_TYPE("ServiceLatency", DOC, measure_fields);
static const struct rb_doc_field part_fields[] = {
    RB_DOC_FIELD("req_id", STRING, 0, id),
    { "m2", RB_DOC_INLINE, .type = &measure_type },
};
static const struct rb_doc_type part_type = RB_DOC_TYPE("remoteLatency", DOC, part_fields);

bool rb_service_take_far(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_core *core = ctx;
    struct far_part part = { 0 };
    struct rb_arena *const texts = rb_doc_parse(&part_type, rb_msg_body(msg), &part);
    struct rb_response *response = NULL;
    if (texts != NULL && rb_slice_starts(part.responder, RB_S("{")) && part.service_ns >= 0) {
        response = response_of(core, rb_reply_plain(part.id));
    }
    if (response != NULL && response->latency != NULL) {
        const bool added =
            rb_latency_add_far(core, response->latency, part.responder, (uint64_t)part.service_ns);
        if (added && rb_latency_whole(response->latency)) {
            rb_latency_finish(core, response->latency);
            response->latency = NULL;
            if (response->done) {
                rb_response_free(core, response);
            }
        }
    }
    rb_arena_destroy(texts);
    return response != NULL;
}

void rb_services_deinit(struct rb_core *core)
{
    for (struct rb_list *link; (link = rb_list_pop(&core->deliver_room->responses)) != NULL;) {
        rb_response_free(core, RB_CONTAINER(link, struct rb_response, link));
    }
    rb_map_deinit(&core->deliver_room->response_map);
    rb_map_deinit(&core->deliver_room->batch_responses);
}

/* Makes this shard's subscription for answers, once per exporting account. */
static bool listen_for_responses(struct rb_account *exporter)
{
    struct rb_core *core = exporter->core;
    if (exporter->responses != NULL) {
        return true;
    }
    if (!rb_map_is_ready(&core->deliver_room->response_map)) {
        rb_map_init(&core->deliver_room->response_map, core->budget, RESPONSES_MAX,
                    RB_MAP_BYTES(struct rb_response, token));
        rb_map_init(&core->deliver_room->batch_responses, core->budget, 0,
                    RB_MAP_BY(batch_equal, batch_hash));
        rb_response_token(core->env, core->deliver_room->reply_token);
    }
    struct rb_internal_sub *internal = rb_alloc(core->budget, sizeof(*internal));
    if (internal == NULL) {
        return false;
    }
    internal->take = take_response;
    internal->traces = true;
    internal->ctx = core;
    char subject[PREFIX_LEN + TOKEN_LEN + 3];
    (void)snprintf(subject, sizeof(subject), "_R_.%.*s.>", TOKEN_LEN,
                   core->deliver_room->reply_token);
    if (rb_account_listen(exporter, rb_slice_text(subject), internal) != RB_OK) {
        rb_free(core->budget, internal, sizeof(*internal));
        return false;
    }
    exporter->responses = internal;
    return true;
}

struct rb_response *rb_response_await(struct rb_account *requestor, struct rb_account *exporter,
                                      const struct rb_service_import *service,
                                      struct rb_slice reply, struct rb_slice subject)
{
    struct rb_core *core = requestor->core;
    if (!rb_account_admit_request(requestor, requestor->awaited_bytes,
                                  "requests through imports") ||
        !listen_for_responses(exporter)) {
        return NULL;
    }
    const size_t bytes = sizeof(struct rb_response) + reply.len + subject.len;
    struct rb_response *response = rb_alloc(core->budget, bytes);
    if (response == NULL) {
        return NULL;
    }
    const struct rb_export *exported = service->exported;
    response->type = exported == NULL ? RB_RESPONSE_SINGLE : exported->response;
    response->threshold_ns = exported == NULL || exported->threshold_ns <= 0
                                 ? THRESHOLD_DEFAULT_NS
                                 : (uint64_t)exported->threshold_ns;
    response->reply_len = (uint32_t)reply.len;
    memcpy(response->reply, reply.ptr, reply.len);
    if (subject.len > 0) {
        response->import_round = service->round;
        response->import_hash = rb_slice_hash(service->policy->subject);
        response->subject_len = (uint32_t)subject.len;
        memcpy(response->reply + reply.len, subject.ptr, subject.len);
    }
    do {
        rb_response_token(core->env, response->token);
    } while (rb_response_find(core, response->token) != NULL);
    if (rb_map_insert(&core->deliver_room->response_map,
                      rb_map_hash_of(&core->deliver_room->response_map, response),
                      response) != RB_OK) {
        rb_free(core->budget, response, bytes);
        return NULL;
    }
    requestor->awaited_bytes += bytes;
    response->requestor = rb_account_hold(requestor);
    response->exporter = rb_account_hold(exporter);
    rb_timer_init(&response->timer, RB_TIMER_RESPONSE);
    rb_list_init(&response->of_conn);
    rb_list_append(&core->deliver_room->responses, &response->link);
    prolong(core, response);
    return response;
}

/* Returns the number of messages that a pull asks for; 0: the request is none. */
static uint64_t batch_of_pull(const struct rb_msg *request)
{
    static const struct rb_doc_field fields[] = { { "batch", RB_DOC_INT } };
    static const struct rb_doc_type type =
        RB_DOC_TYPE("JSApiConsumerGetNextRequest", int64_t, fields);
    const struct rb_slice next = RB_S(".API.CONSUMER.MSG.NEXT."), body = rb_msg_body(request);
    if (!rb_slice_starts(request->subject, RB_S("$JS.")) ||
        memmem(request->subject.ptr, request->subject.len, next.ptr, next.len) == NULL) {
        return 0;
    }
    uint64_t number = 0;
    int64_t batch = 0;
    if (!rb_slice_decimal(body, 18, &number)) {
        rb_arena_destroy(rb_doc_parse(&type, body, &batch));
    }
    return batch > 0 ? (uint64_t)batch : number > 0 ? number : 1;
}

struct rb_response *rb_response_await_for(struct rb_account *requestor, struct rb_account *exporter,
                                          const struct rb_service_import *service,
                                          const struct rb_msg *request, struct rb_slice *ret_fields)
{
    struct rb_core *core = requestor->core;
    const struct rb_slice subject = service->round != 0 ? request->subject : RB_S("");
    struct rb_slice reply = request->reply;
    struct rb_response *response = NULL;
    *ret_fields = rb_is_batch_reply(reply) ? last_tokens(reply, 1 + BATCH_FIELDS) : RB_S("");
    if (ret_fields->len == 0 || ret_fields->len > RB_RESPONSE_FIELDS_MAX) {
        *ret_fields = RB_S("");
        response = rb_response_await(requestor, exporter, service, reply, subject);
        if (response != NULL && response->type != RB_RESPONSE_SINGLE) {
            response->pulled = batch_of_pull(request);
            prolong(core, response);
        }
        return response;
    }
    reply.len -= last_tokens(reply, BATCH_FIELDS).len;
    response = rb_map_find(&core->deliver_room->batch_responses, rb_slice_hash(reply), reply);
    if (response == NULL || response->requestor != requestor || response->exporter != exporter) {
        if (response != NULL) {
            (void)rb_map_remove(&core->deliver_room->batch_responses, batch_hash(response),
                                response);
        }
        response = rb_response_await(requestor, exporter, service, reply, subject);
        if (response == NULL) {
            return NULL;
        }
        response->of_batch = true;
        response->type = RB_RESPONSE_STREAM;
        response->threshold_ns = BATCH_NS;
        /* Without memory the next message gets a wait of its own. */
        (void)rb_map_insert(&core->deliver_room->batch_responses, batch_hash(response), response);
    }
    prolong(core, response);
    return response;
}

struct rb_slice rb_service_await(struct rb_account *account,
                                 const struct rb_service_import *service,
                                 struct rb_account *exporter, struct rb_slice reply,
                                 char out[RB_SERVICE_REPLY_MAX])
{
    const struct rb_response *response =
        reply.len > RB_RESPONSE_SUBJECT_MAX
            ? NULL
            : rb_response_await(account, exporter, service, reply, RB_S(""));
    return response == NULL ? RB_S("") : subject_of(response, out);
}
