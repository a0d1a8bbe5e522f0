/* extension.c - see extension.h. */
#include "core/deliver/extension.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/duration.h"
#include "core/account/bindings.h"
#include "core/deliver/deliver.h"
#include "core/deliver/request_info.h"
#include "core/deliver/trace.h"
#include "proto/header.h"
#include "proto/reserved.h"

#define API "$JS.API."
#define SOURCE_HEADER RB_S("Ringbus-Request-Source") /* "_<cluster> <account>" */
#define EXTENSION_SUBJECT_MAX 4096
#define SOURCE_MAX 1024
#define ANSWER_NS (30 * RB_SECOND_NS)

struct rb_slice rb_extension_subject(const struct rb_core *core, const char *name,
                                     char out[RB_EXTENSION_SUBJECT_MAX])
{
    (void)snprintf(out, RB_EXTENSION_SUBJECT_MAX, RB_TUNNEL_PREFIX "%08" PRIx32 ".%s",
                   core->settings->extension, name);
    return rb_slice_text(out);
}

bool rb_extension_is_near(const struct rb_core *core, struct rb_slice cluster)
{
    return cluster.len > 0 &&
           (rb_slice_equal(cluster, core->options.info.cluster) ||
            (core->gateways.knows != NULL && core->gateways.knows(core->gateways.ctx, cluster)));
}

bool rb_extension_is_direct(struct rb_slice subject)
{
    return rb_slice_starts(subject, RB_S(API "CONSUMER.MSG.NEXT.")) ||
           rb_slice_starts(subject, RB_S(API "DIRECT.GET."));
}

static const struct rb_export extension_export = { .service = true, .threshold_ns = ANSWER_NS };
static const struct rb_import import = { .share = true };
static const struct rb_service_import extension_service = { .policy = &import,
                                                            .exported = &extension_export };

struct rb_slice rb_extension_await(struct rb_account *account, struct rb_slice reply,
                                   char out[RB_SERVICE_REPLY_MAX])
{
    struct rb_account *const system = rb_account_system(account->core);
    return system == NULL ? RB_S("")
                          : rb_service_await(account, &extension_service, system, reply, out);
}

static bool send_request(struct rb_account *account, struct rb_account *system,
                         struct rb_slice js_name, struct rb_msg *request)
{
    struct rb_core *core = account->core;
    char source[SOURCE_MAX];
    const int len = snprintf(source, sizeof(source), "_%.*s %.*s",
                             RB_S_ARG(core->options.info.cluster), RB_S_ARG(js_name));
    struct rb_buf *const named =
        len < SOURCE_MAX ? rb_trace_set_header(core, request, SOURCE_HEADER,
                                               rb_slice_of(source, (size_t)len), request)
                         : NULL;
    if (named == NULL) {
        return false;
    }
    /* The import describes only a sender that has a connection. */
    struct rb_buf *const described =
        request->from == NULL && request->sender.len > 0
            ? rb_trace_set_header(core, request, RB_REQUEST_INFO, request->sender, request)
            : NULL;
    const bool sent = rb_service_request_untraced(account, &extension_service, system, *request);
    if (described != NULL) {
        rb_buf_release(described);
    }
    rb_buf_release(named);
    return sent;
}

#define REFUSAL(code, text)                                                                        \
    RB_S("{\"error\":{\"code\":503,\"err_code\":" #code ",\"description\":\"" text "\"}}")

/* Answers for an account without a JetStream name. False: this server knows of no JetStream. */
static bool refuse(struct rb_account *account, struct rb_slice reply)
{
    const struct rb_core *const core = account->core;
    if (reply.len == 0 || rb_reserved_js(reply) ||
        (!core->options.info.jetstream && rb_bindings_js_hub(core).len == 0)) {
        return false;
    }
    const bool waits = rb_binding_is_awaited(core, account->name);
    (void)rb_account_deliver(
        account, reply, RB_S(""), RB_S(""), 0,
        waits ? REFUSAL(10008, "JetStream system temporarily unavailable")
              : REFUSAL(10039, "JetStream not enabled for account: it needs a leaf node "
                               "remote to an account of the hub that no other remote binds"),
        0);
    return true;
}

bool rb_extension_forward(struct rb_account *account, const struct rb_msg *msg, bool delivered)
{
    struct rb_core *core = account->core;
    if (!rb_slice_starts(msg->subject, RB_S(API)) || rb_extension_is_direct(msg->subject) ||
        (msg->trace != NULL && rb_trace_only(msg->trace)) ||
        msg->reply.len > EXTENSION_SUBJECT_MAX) {
        return false;
    }
    struct rb_account *const system = rb_account_system(core);
    if (account == system && rb_request_is_imported(system, msg)) {
        return false;
    }
    const struct rb_slice js_name = rb_bindings_js_name(core, account->name);
    if (js_name.len == 0) {
        return !delivered && refuse(account, msg->reply);
    }
    char prefix[RB_EXTENSION_SUBJECT_MAX], subject[EXTENSION_SUBJECT_MAX];
    (void)rb_extension_subject(
        core, core->settings->offers_extension ? RB_EXTENSION_FROM_EDGES : RB_EXTENSION_FROM_HUB,
        prefix);
    const int len = snprintf(subject, sizeof(subject), "%s.%.*s", prefix, RB_S_ARG(msg->subject));
    struct rb_msg request = *msg;
    request.subject = rb_slice_of(subject, (size_t)len);
    return system != NULL && len < EXTENSION_SUBJECT_MAX &&
           rb_account_wanted(system, request.subject) &&
           send_request(account, system, js_name, &request);
}

struct rb_slice rb_extension_source(const struct rb_msg *msg, struct rb_slice *ret_cluster)
{
    struct rb_slice name =
        rb_header_get(rb_slice_of(msg->payload.ptr, msg->header_len), SOURCE_HEADER);
    struct rb_slice cluster;
    if (name.len == 0 || !rb_slice_next_part(&name, ' ', &cluster) || cluster.len == 0) {
        return RB_S("");
    }
    *ret_cluster = rb_slice_of(cluster.ptr + 1, cluster.len - 1);
    return name;
}

bool rb_extension_take(struct rb_account *system, void *ctx, const struct rb_msg *msg)
{
    struct rb_core *core = system->core;
    const uint8_t *const api = memmem(msg->subject.ptr, msg->subject.len, API, strlen(API));
    struct rb_slice cluster;
    const struct rb_slice js_name = rb_extension_source(msg, &cluster);
    if (api == NULL || js_name.len == 0 || rb_extension_is_near(core, cluster)) {
        return false;
    }
    struct rb_account *const account = rb_bindings_find_js_account(core, js_name);
    if (account == NULL) { /* in operator mode the next request finds it */
        return core->hooks.want_account != NULL &&
               core->hooks.want_account(core->hooks.ctx, js_name, 0);
    }
    struct rb_msg request = *msg;
    request.subject = rb_slice_of(api, (size_t)(msg->subject.ptr + msg->subject.len - api));
    request.flags = RB_MSG_OF_SYSTEM;
    request.origin = (struct rb_origin){ .kind = RB_ORIGIN_GATEWAY };
    request.from = NULL;
    request.sender = RB_S("");
    (void)rb_deliver_routed(account, &request, NULL, 0, NULL);
    return true;
}
