/* service.c - service imports: passes a request to the exporter's account, and the answer back.
 *
 *   importer, shard s: PUB a.req, reply R          exporter, any shard
 *     local internal subscription takes it --> publish b.req, reply _R_.<s>.<n> --> responder
 *     R <-- publish <-- internal subscription on _R_.<s>.> in the exporter's account <-- PUB _R_.<s>.<n>
 *
 * 1. An awaited answer belongs to the shard of the request; its subject names that shard, and that
 *    shard's interest in "_R_.<s>.>" of the exporter's account brings the answer there from any
 *    other.
 * 2. The wait ends with the first answer (single), with an answer without headers and body (stream,
 *    chunked), or when no answer came for the threshold.
 * 3. At most RESPONSES_MAX answers are awaited per shard; beyond that a request finds no
 *    responders.
 * 4. JWTs of accounts may form cycles, also through a latency's subject. So a request passes at most
 *    IMPORTS_MAX imports in a row, and all that one message causes at most NESTED_MAX behind their
 *    first. An account's import of its own service takes no request that has just passed that export.
 * 5. Answers pass only while the account has an import for their request: a pull may wait for ever.
 */
#include "core/deliver/service.h"

#include <stdio.h>

#include "core/account/replies.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "core/deliver/latency.h"
#include "core/account/mapping.h"
#include "core/deliver/letter_guard.h"
#include "core/deliver/trace_inside.h"
#include "proto/header.h"
#include "json/doc.h"
#include "proto/node_hash.h"
#include "proto/reserved.h"
#include "proto/subject.h"
#include "proto/transform.h"
#include "ringbus/check.h"

#define RESPONSES_MAX (1u << 20)
#define IMPORTS_MAX 16
#define NESTED_MAX 256
#define SUBJECT_MAX 4096
#define INFO_MAX 4096
#define TOKEN_LEN 6
#define PREFIX_LEN 4 /* "_R_." */
#define THRESHOLD_DEFAULT_NS (120 * UINT64_C(1000000000))
#define FAR_LATENCY_NS (2 * UINT64_C(1000000000)) /* until another server has told its part */
#define TRACES_NS (5 * INT64_C(1000000000))       /* wait for the traces of other servers */

struct rb_response {
    struct rb_list link; /* core->responses */
    struct rb_timer timer;
    struct rb_account *requestor, *exporter;
    char token[TOKEN_LEN];
    enum rb_response_type type;
    uint64_t threshold_ns;
    struct rb_latency *latency; /* NULL: not measured */
    bool done;                  /* only the rest of `latency` is awaited */
    uint32_t awaited;           /* number of answers still awaited; 0: as `type` says */
    uint32_t import_round;      /* the requestor's, when its import was last seen */
    uint64_t import_hash;       /* of that import's subject */
    uint32_t reply_len, subject_len;
    uint8_t reply[]; /* then the request's subject; none if the server itself has made the way */
};

static bool response_equal(const void *item, struct rb_slice key)
{
    const struct rb_response *response = item;
    return rb_slice_equal(rb_slice_of(response->token, TOKEN_LEN), key);
}

static uint64_t response_hash(const void *item)
{
    const struct rb_response *response = item;
    return rb_slice_hash(rb_slice_of(response->token, TOKEN_LEN));
}

static void random_token(struct rb_env *env, char out[TOKEN_LEN])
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

/* Awaited answers */

static void free_response(struct rb_core *core, struct rb_response *response)
{
    bool found = rb_map_remove(&core->response_map, response_hash(response), response);
    rb_assert(found);
    rb_list_remove(&response->link);
    rb_wheel_disarm(&core->wheel, &response->timer);
    rb_latency_free(core, response->latency);
    rb_account_release(response->requestor);
    rb_account_release(response->exporter);
    rb_free(core->budget, response,
            sizeof(*response) + response->reply_len + response->subject_len);
}

/* Invariant 5. The exporter may have mapped the request's subject; then the import must be the same. */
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

static bool deliver(struct rb_account *account, const struct rb_msg *msg)
{
    return msg->trace == NULL ? rb_deliver_publish(account, msg) : rb_deliver_traced(account, msg);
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

/* Publishes an answer in the account of the request. */
static bool take_response(struct rb_account *exporter, void *ctx, const struct rb_msg *msg)
{
    struct rb_core *core = ctx;
    size_t begin = PREFIX_LEN + TOKEN_LEN + 1;
    if (msg->subject.len < begin + TOKEN_LEN) {
        return false;
    }
    struct rb_slice token = rb_slice_of(msg->subject.ptr + begin, TOKEN_LEN);
    struct rb_response *response = rb_map_find(&core->response_map, rb_slice_hash(token), token);
    if (response == NULL || response->exporter != exporter || response->done ||
        !is_imported(response)) {
        return false;
    }
    struct rb_account *requestor = response->requestor;
    uint8_t reply[SUBJECT_MAX];
    rb_assert(response->reply_len <= sizeof(reply));
    memcpy(reply, response->reply, response->reply_len);
    struct rb_msg onward = *msg;
    onward.subject = rb_slice_of(reply, response->reply_len);
    onward.sender = (struct rb_slice){ NULL, 0 };
    /* In the requestor's account the answer is new: it may leave for other servers again. */
    onward.origin = rb_msg_is_remote(msg) ? (struct rb_origin){ 0 } : msg->origin;
    onward.origin.no_echo = false;
    onward.flags = RB_MSG_ANSWER;
    if (response->latency != NULL) {
        measure_answer(response, msg, rb_account_wanted(requestor, onward.subject));
    }
    bool last = response->type == RB_RESPONSE_SINGLE || response->awaited == 1 ||
                msg->payload.len == 0 || (msg->trace != NULL && rb_trace_only(msg->trace));
    response->awaited -= response->awaited > 0;
    onward.import_count++;
    if (last && response->latency != NULL) {
        response->done = true;
        rb_wheel_arm(&core->wheel, &response->timer, core->now_ns + FAR_LATENCY_NS);
    } else if (last) {
        free_response(core, response);
    } else {
        rb_wheel_arm(&core->wheel, &response->timer, core->now_ns + response->threshold_ns);
    }
    if (msg->trace != NULL) {
        (void)deliver_traced_answer(requestor, &onward, msg->subject);
    } else {
        (void)rb_deliver_publish(requestor, &onward);
    }
    return true;
}

/* True if `subject` is one of those where this shard awaits answers. */
static bool is_awaited_here(const struct rb_core *core, struct rb_slice subject)
{
    return subject.len >= PREFIX_LEN + 2 * TOKEN_LEN + 1 && core->response_map.equal != NULL &&
           rb_slice_starts(subject, RB_S("_R_.")) &&
           memcmp(subject.ptr + PREFIX_LEN, core->reply_token, TOKEN_LEN) == 0;
}

static struct rb_response *response_of(struct rb_core *core, struct rb_slice subject)
{
    if (!is_awaited_here(core, subject)) {
        return NULL;
    }
    struct rb_slice token = rb_slice_of(subject.ptr + PREFIX_LEN + TOKEN_LEN + 1, TOKEN_LEN);
    return rb_map_find(&core->response_map, rb_slice_hash(token), token);
}

bool rb_service_wanted(struct rb_core *core, struct rb_slice subject)
{
    if (!is_awaited_here(core, subject)) {
        return true;
    }
    struct rb_response *response = response_of(core, subject);
    if (response == NULL || !is_imported(response)) {
        return false;
    }
    struct rb_slice reply = rb_slice_of(response->reply, response->reply_len);
    return rb_account_wanted(response->requestor, reply) && rb_service_wanted(core, reply);
}

void rb_service_timer(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_response *response = RB_CONTAINER(timer, struct rb_response, timer);
    if (response->latency != NULL && rb_latency_stopped(response->latency)) {
        rb_latency_finish(core, response->latency);
    } else if (response->latency != NULL) {
        rb_latency_failed(core, response->latency, 504, "Service Timeout");
    }
    response->latency = NULL;
    free_response(core, response);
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
                free_response(core, response);
            }
        }
    }
    rb_arena_destroy(texts);
    return response != NULL;
}

void rb_services_deinit(struct rb_core *core)
{
    for (struct rb_list *link; (link = rb_list_pop(&core->responses)) != NULL;) {
        free_response(core, RB_CONTAINER(link, struct rb_response, link));
    }
    rb_map_deinit(&core->response_map);
}

/* Makes this shard's subscription for answers, once per exporting account. */
static bool listen_for_responses(struct rb_account *exporter)
{
    struct rb_core *core = exporter->core;
    if (exporter->responses != NULL) {
        return true;
    }
    if (core->response_map.equal == NULL) {
        rb_map_init(&core->response_map, core->budget, RESPONSES_MAX, response_equal,
                    response_hash);
        random_token(core->env, core->reply_token);
    }
    struct rb_internal_sub *internal = rb_alloc(core->budget, sizeof(*internal));
    if (internal == NULL) {
        return false;
    }
    internal->take = take_response;
    internal->traces = true;
    internal->ctx = core;
    char subject[PREFIX_LEN + TOKEN_LEN + 3];
    (void)snprintf(subject, sizeof(subject), "_R_.%.*s.>", TOKEN_LEN, core->reply_token);
    if (rb_account_listen(exporter, rb_slice_text(subject), internal) != RB_OK) {
        rb_free(core->budget, internal, sizeof(*internal));
        return false;
    }
    exporter->responses = internal;
    return true;
}

static struct rb_response *await_response(struct rb_account *requestor, struct rb_account *exporter,
                                          const struct rb_service_import *service,
                                          struct rb_slice reply, struct rb_slice subject)
{
    struct rb_core *core = requestor->core;
    if (!listen_for_responses(exporter)) {
        return NULL;
    }
    struct rb_response *response =
        rb_alloc(core->budget, sizeof(*response) + reply.len + subject.len);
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
    struct rb_slice token = rb_slice_of(response->token, TOKEN_LEN);
    do {
        random_token(core->env, response->token);
    } while (rb_map_find(&core->response_map, rb_slice_hash(token), token) != NULL);
    if (rb_map_insert(&core->response_map, response_hash(response), response) != RB_OK) {
        rb_free(core->budget, response, sizeof(*response) + reply.len + subject.len);
        return NULL;
    }
    response->requestor = rb_account_hold(requestor);
    response->exporter = rb_account_hold(exporter);
    rb_timer_init(&response->timer, RB_TIMER_RESPONSE);
    rb_list_append(&core->responses, &response->link);
    rb_wheel_arm(&core->wheel, &response->timer, core->now_ns + response->threshold_ns);
    return response;
}

struct rb_slice rb_service_await(struct rb_account *account,
                                 const struct rb_service_import *service,
                                 struct rb_account *exporter, struct rb_slice reply,
                                 char out[RB_SERVICE_REPLY_MAX])
{
    const struct rb_response *response =
        reply.len > SUBJECT_MAX ? NULL
                                : await_response(account, exporter, service, reply, RB_S(""));
    if (response == NULL) {
        return RB_S("");
    }
    (void)snprintf(out, RB_SERVICE_REPLY_MAX, "_R_.%.*s.%.*s", TOKEN_LEN,
                   account->core->reply_token, TOKEN_LEN, response->token);
    return rb_slice_text(out);
}

/* Requests */

/* Puts "Nats-Request-Info" into the headers. NULL: memory refused; then nothing is sent. */
static struct rb_buf *add_info(struct rb_core *core, const struct rb_msg *msg, bool share,
                               struct rb_msg *ret_msg)
{
    uint8_t info[INFO_MAX];
    size_t len = rb_conn_client_info(msg->from, share, info, sizeof(info));
    return rb_trace_set_header(core, msg, RB_S("Nats-Request-Info"), rb_slice_of(info, len),
                               ret_msg);
}

struct rb_buf *rb_service_name_sender(struct rb_core *core, const struct rb_msg *msg,
                                      struct rb_msg *ret_msg)
{
    return msg->sender.len == 0 || !rb_slice_starts(msg->subject, RB_S("$JS.")) ||
                   rb_slice_starts(msg->subject, RB_S("$JS.SNAPSHOT."))
               ? NULL
               : rb_trace_set_header(core, msg, RB_S("Nats-Request-Info"), msg->sender, ret_msg);
}

/* Returns the subject in the exporter's account, with its mappings applied. Empty: dropped or too
 * long. */
static struct rb_slice target_subject(const struct rb_service_import *service,
                                      struct rb_account *exporter, struct rb_slice subject,
                                      uint8_t first[SUBJECT_MAX], uint8_t second[SUBJECT_MAX],
                                      struct rb_slice *ret_unmapped)
{
    if (service->fixed) {
        subject = service->policy->subject;
    }
    size_t len = subject.len;
    if (service->into != NULL) {
        len = rb_transform_apply(service->into, subject, 0, first, SUBJECT_MAX);
        subject = rb_slice_of(first, len);
    }
    *ret_unmapped = subject;
    if (len == 0 || exporter->mappings == NULL) {
        return subject;
    }
    switch (rb_mappings_apply(exporter->mappings, subject, rb_env_random(exporter->core->env),
                              second, SUBJECT_MAX, &len)) {
    case RB_MAPPED:
        return rb_slice_of(second, len);
    case RB_MAPPED_DROPPED:
        rb_counter_add(&exporter->core->stats.mapping_dropped, 1);
        return (struct rb_slice){ NULL, 0 };
    case RB_MAPPED_NONE:
        break;
    }
    return subject;
}

static bool has_js_reply(const struct rb_msg *msg)
{
    return (msg->flags & RB_MSG_JS_REPLY) != 0 || rb_slice_starts(msg->reply, RB_S("$JS."));
}

bool rb_service_request(struct rb_account *account, const struct rb_service_import *service,
                        struct rb_account *exporter, const struct rb_msg *msg)
{
    struct rb_core *core = account->core;
    char reply[PREFIX_LEN + 2 * TOKEN_LEN + RB_NODE_HASH_LEN + 5];
    struct rb_msg request = *msg;
    struct rb_response *response = NULL;
    char token[TOKEN_LEN];
    /* A message that is only traced gets no answer. */
    bool only = msg->trace != NULL && rb_trace_only(msg->trace);
    struct rb_latency *latency =
        only ? NULL
             : rb_latency_begin(core, service, exporter, msg->from, msg->payload, msg->header_len);
    request.origin.no_echo = false;
    request.import_count++;
    if (has_js_reply(msg)) {
        request.flags |= RB_MSG_JS_REPLY;
    }
    if (msg->reply.len > 0) {
        response = await_response(account, exporter, service, msg->reply,
                                  service->round != 0 ? msg->subject : RB_S(""));
        if (response == NULL) {
            rb_counter_add(&core->stats.responses_dropped, 1);
            rb_latency_free(core, latency);
            return false;
        }
        memcpy(token, response->token, TOKEN_LEN);
        response->latency = latency;
        bool far = latency != NULL && (core->cluster.live | core->gateways.live) != 0;
        int len = snprintf(reply, sizeof(reply), "_R_.%.*s.%.*s%s%s%s", TOKEN_LEN,
                           core->reply_token, TOKEN_LEN, response->token, far ? "." : "",
                           far ? core->cluster.node_hash : "", latency != NULL ? ".T" : "");
        request.reply = rb_slice_of(reply, (size_t)len);
    } else if (latency != NULL) {
        rb_latency_failed(core, latency, 400, "Bad Request");
    }
    struct rb_buf *buf =
        msg->from == NULL ? NULL : add_info(core, &request, service->policy->share, &request);
    bool delivered = (msg->from == NULL || buf != NULL) && deliver(exporter, &request);
    if (core->mqtt.imported != NULL && msg->header_len > 0 && !only) {
        core->mqtt.imported(exporter, &request);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    if ((!delivered || only) &&
        response != NULL) { /* looked up again: it may have been answered meanwhile */
        struct rb_slice key = rb_slice_of(token, TOKEN_LEN);
        response = rb_map_find(&core->response_map, rb_slice_hash(key), key);
        if (response != NULL) {
            if (response->latency != NULL) {
                rb_latency_failed(core, response->latency, 503, "Service Unavailable");
                response->latency = NULL;
            }
            free_response(core, response);
        }
    }
    return delivered;
}

/* Awaits the traces of other servers. They publish their part on the subject that the headers name,
 * in the exporter's account, and it returns like an answer. NULL: there are no others, or no
 * memory. */
static struct rb_response *await_traces(struct rb_account *account, struct rb_account *exporter,
                                        const struct rb_msg *request)
{
    static const struct rb_export exported = { .service = true,
                                               .response = RB_RESPONSE_STREAM,
                                               .threshold_ns = TRACES_NS };
    static const struct rb_service_import as = { .exported = &exported };
    struct rb_slice destination = rb_trace_destination(
        request->trace, rb_slice_of(request->payload.ptr, request->header_len));
    return (account->core->cluster.live == 0 && !account->core->beyond_cluster) ||
                   destination.len > SUBJECT_MAX
               ? NULL
               : await_response(account, exporter, &as, destination, RB_S(""));
}

/* Notes that the request was sent to `hop_count` other servers: each reports once. */
static void end_traces(struct rb_core *core, const char token[TOKEN_LEN], uint32_t hop_count)
{
    struct rb_slice key = rb_slice_of(token, TOKEN_LEN);
    struct rb_response *way = rb_map_find(&core->response_map, rb_slice_hash(key), key);
    if (way != NULL && hop_count == 0) {
        free_response(core, way);
    } else if (way != NULL) {
        way->awaited = hop_count;
    }
}

/* Sends a traced request. `request` has the exporter's subject already, `from` is the importer's.
 * The trace continues where the export allows it. The headers then name a destination that exists
 * only until other servers have reported: the events of this server go home with the trace, and a
 * responder that copies the headers must not send other traces into its own account, or the
 * importer's. */
static bool send_traced_request(struct rb_account *account, struct rb_service_import *service,
                                struct rb_account *exporter, const struct rb_msg *request,
                                struct rb_slice from)
{
    struct rb_core *core = account->core;
    rb_trace_service_import(request->trace, exporter, from, request->subject);
    bool allowed = service->exported != NULL && service->exported->allow_trace;
    if (!allowed && rb_trace_only(request->trace)) {
        return false;
    }
    char nowhere[PREFIX_LEN + 2 * TOKEN_LEN + 2], first[TOKEN_LEN], second[TOKEN_LEN];
    struct rb_response *way = allowed ? await_traces(account, exporter, request) : NULL;
    uint32_t hops = rb_trace_hops(request->trace);
    random_token(core->env, first);
    random_token(core->env, second);
    if (way != NULL) {
        memcpy(first, core->reply_token, TOKEN_LEN);
        memcpy(second, way->token, TOKEN_LEN);
    }
    int len =
        snprintf(nowhere, sizeof(nowhere), "_R_.%.*s.%.*s", TOKEN_LEN, first, TOKEN_LEN, second);
    struct rb_msg changed = *request;
    struct rb_buf *buf = rb_trace_redirect(
        core, request, allowed ? rb_slice_of(nowhere, (size_t)len) : RB_TRACE_DISABLED, &changed);
    bool delivered = false;
    if (buf != NULL) {
        changed.trace = allowed ? request->trace : NULL;
        delivered = rb_service_request(account, service, exporter, &changed);
        rb_buf_release(buf);
    }
    if (way != NULL) {
        end_traces(core, second, rb_trace_hops(request->trace) - hops);
    }
    return delivered;
}

/* True if the import would turn the message into a JetStream request that its publisher did not
 * intend: an answer goes to the subject that the requestor chose, a message from a stream or
 * consumer to the subject of its configuration. Requests of the server itself (for mirrors and
 * sources of another account) have a reply subject of their own. */
static bool asks_for_another(const struct rb_msg *msg, struct rb_slice target)
{
    bool answer = (msg->flags & RB_MSG_ANSWER) != 0;
    if ((msg->from != NULL && !answer) || (msg->reply.len > 0 && !has_js_reply(msg) && !answer)) {
        return false;
    }
    return rb_reserved_js(target) && !rb_reserved_js(msg->subject);
}

/* True if the request names a stream for dead letters whose subject the account does not import.
 * Also if the import has renamed `sent`, so that the sender's connection could not tell. */
__attribute__((noinline)) static bool denies_letters(const struct rb_account *account,
                                                     uint32_t exporter, const struct rb_msg *sent,
                                                     struct rb_slice unmapped,
                                                     const struct rb_msg *request)
{
    char text[RB_LETTER_SUBJECT_MAX];
    const struct rb_slice letters = rb_letter_guard_subject(unmapped, request, text);
    bool denied = letters.len > 0;
    char sent_text[RB_LETTER_SUBJECT_MAX];
    const bool checked = denied && rb_letter_guard_subject(RB_S(""), sent, sent_text).len > 0;
    for (uint32_t i = 0; i < account->imports.service_count && denied && checked; i++) {
        const struct rb_service_import *const service = &account->imports.services[i];
        denied = service->to != exporter || !rb_subject_subset(letters, service->policy->subject);
    }
    return denied;
}

/* A request that is being delivered in the exporter's account. */
struct rb_passage {
    const struct rb_passage *outer;
    const struct rb_export *exported;
};

static bool has_passed(const struct rb_account *exporter, const struct rb_export *exported)
{
    const struct rb_passage *passage = exporter->passage;
    while (passage != NULL && passage->exported != exported) {
        passage = passage->outer;
    }
    return passage != NULL;
}

bool rb_service_take_request(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_service_import *service = ctx;
    struct rb_core *core = account->core;
    if (service->round != account->import_round || msg->import_count >= IMPORTS_MAX ||
        core->import_depth >= IMPORTS_MAX ||
        (core->import_depth > 0 && core->nested_imports++ >= NESTED_MAX) ||
        msg->reply.len > SUBJECT_MAX) {
        return false;
    }
    struct rb_account *exporter = rb_account_get(core, service->to);
    if (exporter == NULL ||
        (exporter == account && msg->import_count > 0 && has_passed(exporter, service->exported))) {
        return false;
    }
    uint8_t first[SUBJECT_MAX], second[SUBJECT_MAX];
    struct rb_msg request = *msg;
    struct rb_slice unmapped;
    request.subject = target_subject(service, exporter, msg->subject, first, second, &unmapped);
    if (request.subject.len == 0 || asks_for_another(msg, request.subject)) {
        return false;
    }
    const bool denied = rb_letter_guard_applies(request.subject) &&
                        denies_letters(account, service->to, msg, unmapped, &request);
    struct rb_buf *const marked = denied ? rb_letter_guard_mark(core, &request) : NULL;
    if (denied && marked == NULL) {
        return false;
    }
    struct rb_passage passage = { exporter->passage, service->exported };
    exporter->passage = &passage;
    core->import_depth++;
    bool delivered = msg->trace == NULL
                         ? rb_service_request(account, service, exporter, &request)
                         : send_traced_request(account, service, exporter, &request, msg->subject);
    core->import_depth--;
    exporter->passage = passage.outer;
    if (marked != NULL) {
        rb_buf_release(marked);
    }
    return delivered;
}
