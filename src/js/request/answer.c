/* answer.c - the answer to a request: it is sent, counted, and reported to the audit. */
#include <inttypes.h>
#include <stdio.h>

#include "core/account/account.h"
#include "core/account/bindings.h"
#include "js/leader/mqtt_fence.h"
#include "js/request/request.h"

#define AUDIT_SUBJECT "$JS.EVENT.ADVISORY.API"

static void advise_audit(struct rb_js_request *request, struct rb_slice response)
{
    struct rb_js_account *account = request->account;
    if (!rb_account_wanted(account->account, RB_S(AUDIT_SUBJECT))) {
        return;
    }
    struct rb_out members;
    rb_out_init(&members, request->js->budget);
    rb_json_set_string(&members, "server", request->js->settings->server_name);
    rb_json_opt_raw(&members, "client", request->client);
    rb_json_set_string(&members, "subject", request->subject);
    rb_json_opt_string(&members, "request", request->body);
    rb_json_set_string(&members, "response", response);
    rb_js_send_advisory(request->js, account, AUDIT_SUBJECT, "api_audit", &members);
}

/* The body begins with the subject. The number has its length, and that of the headers above it. */
static void take_answer(struct rb_js *js, struct rb_js_call *call)
{
    const uint32_t subject_len = (uint32_t)call->number;
    (void)rb_js_send(call->account, rb_slice_of(call->body.ptr, subject_len), RB_S(""), RB_S(""),
                     (uint32_t)(call->number >> 32),
                     rb_slice_of(call->body.ptr + subject_len, call->body.len - subject_len));
}

/* Only the system account's home is sure to know the client's inbox already. */
static void forward_answer(const struct rb_js_request *request, struct rb_slice headers,
                           struct rb_slice answer)
{
    const struct rb_account *system = rb_account_system(request->js->core);
    const struct rb_slice name =
        system == NULL ? RB_S("") : rb_bindings_js_name(system->core, system->name);
    struct rb_out out;
    rb_out_init(&out, request->js->budget);
    rb_out_put(&out, request->reply);
    rb_out_put(&out, headers);
    rb_out_put(&out, answer);
    if (name.len > 0 && request->reply.len > 0 && !out.failed) {
        const struct rb_js_call call = { .take = take_answer,
                                         .to = rb_js_account_home(request->js->homes, name),
                                         .account_name = name,
                                         .number = (uint64_t)headers.len << 32 | request->reply.len,
                                         .body = rb_out_slice(&out) };
        (void)rb_js_call_send(request->js, &call); /* else the client's request times out */
    }
    rb_out_deinit(&out);
}

void rb_js_answer_begin(struct rb_js_request *request, struct rb_out *out)
{
    rb_out_init(out, request->js->budget);
    rb_out_printf(out, "{\"type\":\"io.nats.jetstream.api.v1.%s_response\"",
                  request->endpoint->type);
}

static void deliver(const struct rb_js_request *request, struct rb_slice headers,
                    struct rb_slice body)
{
    if (request->of_system) {
        forward_answer(request, headers, body);
    } else if (request->reply.len > 0 && headers.len == 0) {
        rb_js_send_body(request->account, request->reply, body);
    } else if (request->reply.len > 0) {
        struct rb_out with;
        rb_out_init(&with, request->js->budget);
        rb_out_put(&with, headers);
        rb_out_put(&with, body);
        if (!with.failed) {
            (void)rb_js_send(request->account, request->reply, RB_S(""), RB_S(""),
                             (uint32_t)headers.len, rb_out_slice(&with));
        }
        rb_out_deinit(&with);
    }
}

static void send(struct rb_js_request *request, struct rb_out *out, struct rb_slice headers,
                 bool failed)
{
    struct rb_js_account *account = request->account;
    rb_json_object_end(out);
    if (out->failed) {
        rb_out_deinit(out); /* no memory: the client's request times out */
        rb_js_request_free(request);
        return;
    }
    struct rb_slice body = rb_out_slice(out);
    deliver(request, headers, body);
    uint32_t flags = request->endpoint->flags;
    if ((flags & RB_JS_NO_AUDIT) == 0 || (failed && (flags & RB_JS_AUDIT_ERRORS) != 0)) {
        struct rb_js *js = request->js;
        account->ledger->api_total++;
        atomic_fetch_add_explicit(&js->shared->api_total, 1, memory_order_relaxed);
        rb_counter_add(&js->stats.api_total, 1);
        if (failed) {
            account->ledger->api_errors++;
            atomic_fetch_add_explicit(&js->shared->api_errors, 1, memory_order_relaxed);
            rb_counter_add(&js->stats.api_errors, 1);
        }
        advise_audit(request, body);
    }
    rb_out_deinit(out);
    rb_js_request_free(request);
}

void rb_js_answer_send(struct rb_js_request *request, struct rb_out *out, struct rb_slice headers)
{
    send(request, out, headers, false);
}

static void begin_error(struct rb_js_request *request, const struct rb_js_error *error,
                        struct rb_out *out)
{
    rb_js_answer_begin(request, out);
    rb_json_key(out, "error");
    rb_js_error_write(out, error);
    rb_json_raw(out, rb_slice_text(request->endpoint->tail));
}

void rb_js_answer_error(struct rb_js_request *request, const struct rb_js_error *error)
{
    struct rb_out out;
    begin_error(request, error, &out);
    send(request, &out, RB_S(""), true);
}

void rb_js_answer_code(struct rb_js_request *request, uint16_t code, const char *detail)
{
    struct rb_js_error error;
    rb_js_error_set(&error, code, detail);
    rb_js_answer_error(request, &error);
}

void rb_js_answer_page(struct rb_out *out, uint64_t total, uint64_t offset, uint32_t limit)
{
    rb_json_set_uint(out, "total", total);
    rb_json_set_uint(out, "offset", offset);
    rb_json_set_uint(out, "limit", limit);
}

void rb_js_answer_stream(struct rb_js_request *request, struct rb_js_stream *stream, bool creates,
                         bool did_create)
{
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_write_info(
        &out, stream,
        &(struct rb_js_info_options){ .dynamic_metadata = true, .no_domain = creates });
    rb_json_opt_bool(&out, "did_create", did_create);
    rb_json_opt_bool(&out, RB_MQTT_FENCED, rb_js_mqtt_fences(stream, request->reply));
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_answer_success(struct rb_js_request *request)
{
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_json_set_bool(&out, "success", true);
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_finish_success(struct rb_js_request *request, struct rb_js_stream *stream,
                          const struct rb_js_outcome *outcome)
{
    rb_js_answer_success(request);
}

void rb_js_answer_unknown_outcome(struct rb_js_request *request)
{
    struct rb_js_error error;
    struct rb_out out;
    rb_js_error_set(&error, RB_JS_E_UNAVAILABLE, NULL);
    begin_error(request, &error, &out);
    rb_out_put(&out, RB_S("}"));
    if (!out.failed) {
        deliver(request, RB_S(""), rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}
