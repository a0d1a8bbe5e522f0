/* service.c - service imports: passes a request to the exporter's account, and the answer back.
 *
 *   importer, shard s: PUB a.req, reply R          exporter, any shard
 *     local internal subscription takes it --> publish b.req, reply _R_.<s>.<n> --> responder
 *     R <-- publish <-- internal subscription on _R_.<s>.> in the exporter's account <-- PUB _R_.<s>.<n>
 *
 * JWTs of accounts may form cycles, also through a latency's subject. So a request passes at most
 * IMPORTS_MAX imports in a row, and all that one message causes at most NESTED_MAX behind their
 * first. An account's import of its own service takes no request that has just passed that export.
 */
#include "core/deliver/service.h"

#include <stdio.h>

#include "core/account/mapping.h"
#include "core/conn/conn.h"
#include "core/conn/throttle.h"
#include "core/deliver/deliver.h"
#include "core/deliver/letter_guard.h"
#include "core/deliver/publisher.h"
#include "core/deliver/request_info.h"
#include "core/deliver/response.h"
#include "core/deliver/state.h"
#include "core/deliver/trace_inside.h"
#include "proto/node_hash.h"
#include "proto/reserved.h"
#include "proto/subject.h"
#include "proto/transform.h"

#define IMPORTS_MAX 16
#define NESTED_MAX 256
#define TOKEN_LEN RB_RESPONSE_TOKEN_LEN
#define INFO_MAX 4096
#define TRACES_NS (5 * INT64_C(1000000000)) /* wait for the traces of other servers */

static bool deliver_in_account(struct rb_account *account, const struct rb_msg *msg)
{
    return msg->trace == NULL ? rb_deliver_publish(account, msg) : rb_deliver_traced(account, msg);
}

/* Puts "Nats-Request-Info" into the headers. NULL: memory refused; then nothing is sent. */
static struct rb_buf *add_info(struct rb_core *core, const struct rb_msg *msg, bool share,
                               struct rb_msg *ret_msg)
{
    uint8_t info[INFO_MAX];
    size_t len = rb_conn_client_info(msg->from, share, info, sizeof(info));
    return rb_trace_set_header(core, msg, RB_REQUEST_INFO, rb_slice_of(info, len), ret_msg);
}

bool rb_is_js_request(struct rb_slice subject)
{
    return (rb_reserved_js_api(subject) || rb_slice_starts(subject, RB_S("$JS.SNAPSHOT."))) &&
           !rb_slice_starts(subject, RB_S("$JS.API.CONSUMER.MSG.NEXT.")) &&
           !rb_slice_starts(subject, RB_S("$JS.API.DIRECT.GET."));
}

struct rb_buf *rb_service_name_sender(struct rb_core *core, const struct rb_msg *msg,
                                      struct rb_msg *ret_msg)
{
    return msg->sender.len == 0 || !rb_reserved_js_api(msg->subject)
               ? NULL
               : rb_trace_set_header(core, msg, RB_REQUEST_INFO, msg->sender, ret_msg);
}

/* Returns the subject in the exporter's account, with its mappings applied. Empty: dropped or too
 * long. */
static struct rb_slice target_subject(const struct rb_service_import *service,
                                      struct rb_account *exporter, struct rb_slice subject,
                                      uint8_t first[RB_RESPONSE_SUBJECT_MAX],
                                      uint8_t second[RB_RESPONSE_SUBJECT_MAX],
                                      struct rb_slice *ret_unmapped)
{
    if (service->fixed) {
        subject = service->policy->subject;
    }
    size_t len = subject.len;
    if (service->into != NULL) {
        len = rb_transform_apply(service->into, subject, 0, first, RB_RESPONSE_SUBJECT_MAX);
        subject = rb_slice_of(first, len);
    }
    *ret_unmapped = subject;
    if (len == 0 || exporter->mappings == NULL) {
        return subject;
    }
    switch (rb_mappings_apply(exporter->mappings, subject, rb_env_random(exporter->core->env),
                              second, RB_RESPONSE_SUBJECT_MAX, &len)) {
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

bool rb_service_request(struct rb_account *account, const struct rb_service_import *service,
                        struct rb_account *exporter, const struct rb_msg *msg)
{
    struct rb_core *core = account->core;
    char reply[RB_SERVICE_REPLY_MAX + RB_NODE_HASH_LEN + RB_RESPONSE_FIELDS_MAX];
    struct rb_msg request = *msg;
    struct rb_response *response = NULL;
    char token[TOKEN_LEN];
    /* A message that is only traced gets no answer. */
    bool only = msg->trace != NULL && rb_trace_only(msg->trace);
    struct rb_latency *latency =
        only || rb_is_batch_reply(msg->reply)
            ? NULL
            : rb_latency_begin(core, service, exporter, msg->from, msg->payload, msg->header_len);
    request.origin.no_echo = false;
    request.import_count++;
    request.flags &= (uint8_t)~RB_MSG_HANDOVER; /* they concern the importer's streams */
    if (msg->reply.len > 0) {
        struct rb_slice fields;
        response = rb_response_await_for(account, exporter, service, msg, &fields);
        if (response == NULL) {
            rb_counter_add(&core->stats.responses_dropped, 1);
            rb_latency_free(core, latency);
            return false;
        }
        memcpy(token, response->token, TOKEN_LEN);
        response->latency = latency;
        if (msg->from != NULL && rb_list_empty(&response->of_conn)) {
            rb_list_append(&msg->from->awaited, &response->of_conn);
        }
        bool far = latency != NULL && (core->cluster.live | core->gateways.live) != 0;
        int len = snprintf(reply, sizeof(reply), "_R_.%.*s.%.*s%s%s%s%.*s", TOKEN_LEN,
                           core->deliver_room->reply_token, TOKEN_LEN, response->token,
                           far ? "." : "", far ? core->cluster.node_hash : "",
                           latency != NULL ? ".T" : "", RB_S_ARG(fields));
        request.reply = rb_slice_of(reply, (size_t)len);
    } else if (latency != NULL) {
        rb_latency_failed(core, latency, 400, "Bad Request");
    }
    struct rb_buf *const cleaned = rb_publisher_export(account, &request);
    struct rb_buf *buf =
        msg->from == NULL ? NULL : add_info(core, &request, service->policy->share, &request);
    bool delivered = (msg->from == NULL || buf != NULL) && deliver_in_account(exporter, &request);
    if (core->mqtt.imported != NULL && msg->header_len > 0 && !only) {
        core->mqtt.imported(exporter, &request);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    rb_publisher_release(cleaned);
    if ((!delivered || only) &&
        response != NULL) { /* looked up again: it may have been answered meanwhile */
        response = rb_response_find(core, token);
        if (response != NULL && !response->of_batch) {
            if (response->latency != NULL) {
                rb_latency_failed(core, response->latency, 503, "Service Unavailable");
                response->latency = NULL;
            }
            rb_response_free(core, response);
        }
    }
    return delivered;
}

bool rb_service_request_untraced(struct rb_account *account,
                                 const struct rb_service_import *service,
                                 struct rb_account *exporter, struct rb_msg request)
{
    const bool traced = rb_trace_mentioned(rb_slice_of(request.payload.ptr, request.header_len));
    struct rb_buf *const plain =
        traced ? rb_trace_redirect(account->core, &request, RB_TRACE_DISABLED, &request) : NULL;
    request.trace = NULL;
    const bool sent =
        (!traced || plain != NULL) && rb_service_request(account, service, exporter, &request);
    if (plain != NULL) {
        rb_buf_release(plain);
    }
    return sent;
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
                   destination.len > RB_RESPONSE_SUBJECT_MAX
               ? NULL
               : rb_response_await(account, exporter, &as, destination, RB_S(""));
}

/* Notes that the request was sent to `hop_count` other servers: each reports once. */
static void end_traces(struct rb_core *core, const char token[TOKEN_LEN], uint32_t hop_count)
{
    struct rb_response *way = rb_response_find(core, token);
    if (way != NULL && hop_count == 0) {
        rb_response_free(core, way);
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
    char nowhere[RB_SERVICE_REPLY_MAX], first[TOKEN_LEN], second[TOKEN_LEN];
    struct rb_response *way = allowed ? await_traces(account, exporter, request) : NULL;
    uint32_t hops = rb_trace_hops(request->trace);
    rb_response_token(core->env, first);
    rb_response_token(core->env, second);
    if (way != NULL) {
        memcpy(first, core->deliver_room->reply_token, TOKEN_LEN);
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

/* True if the import would make an answer look like an advisory or a request of JetStream. */
static bool disguises_answer(const struct rb_msg *msg, struct rb_slice target)
{
    return (msg->flags & RB_MSG_ANSWER) != 0 && rb_reserved_js(target) &&
           !rb_reserved_js(msg->subject);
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
        core->deliver_room->import_depth >= IMPORTS_MAX ||
        (core->deliver_room->import_depth > 0 &&
         core->deliver_room->nested_imports++ >= NESTED_MAX) ||
        msg->reply.len > RB_RESPONSE_SUBJECT_MAX) {
        return false;
    }
    struct rb_account *exporter = rb_account_get(core, service->to);
    if (exporter == NULL ||
        (exporter == account && msg->import_count > 0 && has_passed(exporter, service->exported))) {
        return false;
    }
    uint8_t first[RB_RESPONSE_SUBJECT_MAX], second[RB_RESPONSE_SUBJECT_MAX];
    struct rb_msg request = *msg;
    struct rb_slice unmapped;
    request.subject = target_subject(service, exporter, msg->subject, first, second, &unmapped);
    if (request.subject.len == 0 || disguises_answer(msg, request.subject)) {
        return false;
    }
    const bool denied = rb_letter_guard_applies(request.subject) &&
                        denies_letters(account, service->to, msg, unmapped, &request);
    struct rb_buf *const marked = denied ? rb_letter_guard_mark(core, &request) : NULL;
    if (denied && marked == NULL) {
        return false;
    }
    if (msg->from != NULL) {
        rb_throttle_rename(msg->from, request.subject, msg->payload, msg->header_len);
    }
    if (msg->from != NULL && rb_is_js_request(request.subject) && !rb_is_js_request(msg->subject)) {
        rb_conn_count_js_request(msg->from);
    }
    struct rb_passage passage = { exporter->passage, service->exported };
    exporter->passage = &passage;
    core->deliver_room->import_depth++;
    bool delivered = msg->trace == NULL
                         ? rb_service_request(account, service, exporter, &request)
                         : send_traced_request(account, service, exporter, &request, msg->subject);
    core->deliver_room->import_depth--;
    exporter->passage = passage.outer;
    if (marked != NULL) {
        rb_buf_release(marked);
    }
    return delivered;
}
