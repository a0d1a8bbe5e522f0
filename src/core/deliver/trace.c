/* trace.c - one traced message, from the headers that request the trace to the published document.
 *
 *   publisher's shard                                     another shard
 *     begin -> events ... -> send(tag) ------------------> join(tag) -> events ... -> end
 *     end: waits while reports are awaited <-------------- report(tag, events)  ----'
 *     the last report, or the timer: one document
 *
 * 1. nats-server makes one document per server, and readers of traces count servers. So the shards'
 *    events come together on the publisher's shard: first its own, then those of the other shards
 *    in the order of their arrival.
 * 2. A message that a shard passes on (a queue group whose member has gone) is one level deeper.
 *    Reports may overtake each other, so they are counted per level: a level is complete when its
 *    count is 0 and the levels above it are.
 * 3. A report can be lost only with the mail it was in. After WAIT_NS the document is published
 *    with the reports so far.
 * 4. Another server makes a document of its own for its events; its place in the whole is the
 *    "Nats-Trace-Hop" that this server numbers.
 * 5. A message that cannot be traced further (no slot, no memory, too deep) is still delivered,
 *    unless it was only to be traced.
 */
#include "core/deliver/state.h"
#include "core/deliver/trace_inside.h"

#include <stdio.h>

#include "core/conn/conn.h"
#include "core/account/perms.h"
#include "proto/header.h"
#include "json/write.h"
#include "proto/subject.h"
#include "proto/trace_header.h"
#include "ringbus/check.h"

/* The request's object */

/* {"header":{...},"msgsize":N} */
static bool write_request(struct rb_trace *trace, struct rb_slice header, uint32_t field_count,
                          uint32_t msg_bytes)
{
    struct rb_out *const out = &trace->request;
    const size_t bytes = field_count * sizeof(struct rb_trace_field);
    struct rb_trace_field *const fields = rb_alloc(out->budget, bytes);
    if (fields == NULL) {
        return false;
    }
    rb_json_object(out);
    rb_json_key(out, "header");
    rb_trace_write_headers(out, header, fields, field_count);
    rb_json_opt_uint(out, "msgsize", msg_bytes);
    rb_json_object_end(out);
    rb_free(out->budget, fields, bytes);
    return !out->failed;
}

/* Events */

static void set_type(const struct rb_trace *trace, struct rb_out *out, const char *type)
{
    rb_json_set_text(out, "type", type);
    rb_json_set_time(out, "ts", trace->core->env->wall_ns(trace->core->env->ctx));
}

static struct rb_out *begin_event(struct rb_trace *trace, const char *type)
{
    rb_json_object(&trace->events);
    set_type(trace, &trace->events, type);
    return &trace->events;
}

void rb_trace_keep_events(struct rb_trace *trace)
{
    if (trace->events.failed) {
        trace->events.failed = false;
        trace->events.len = trace->events_len;
        trace->left_out++;
    }
    trace->events_len = trace->events.len;
}

static void end_event(struct rb_trace *trace)
{
    rb_json_object_end(&trace->events);
    rb_trace_keep_events(trace);
}

static struct rb_slice name_of(const struct rb_conn *conn)
{
    return conn->client.about == NULL ? (struct rb_slice){ NULL, 0 } : conn->client.about->name;
}

/* A message that requests a trace, and its origin. */
struct trace_origin {
    struct rb_conn *conn;
    struct rb_account *account;
    enum rb_trace_kind kind;
    struct rb_slice name, subject;
    uint32_t msg_bytes;
};

/* Writes the members of the ingress event. An error may still be added (rb_trace_violation). */
static bool write_ingress(struct rb_trace *trace, const struct trace_origin *from,
                          struct rb_slice error)
{
    struct rb_out *const out = &trace->ingress;
    set_type(trace, out, "in");
    rb_json_set_uint(out, "kind", from->kind);
    rb_json_set_uint(out, "cid", from->conn->client.cid);
    rb_json_opt_string(out, "name", from->name);
    rb_json_set_string(out, "acc", trace->account_name);
    rb_json_set_string(out, "subj", from->subject);
    rb_out_put(&trace->error, error);
    return !out->failed;
}

void rb_trace_violation(struct rb_trace *trace, const char *what, struct rb_slice name)
{
    enum { NAME_BYTES = 1024 };
    uint8_t quoted[NAME_BYTES];

    size_t len = rb_format_quoted(quoted, sizeof(quoted), name);
    if (trace->error.len == 0) {
        rb_out_printf(&trace->error, "Permissions Violation for %s \"%.*s\"", what, (int)len,
                      (const char *)quoted);
    }
}

void rb_trace_mapping(struct rb_trace *trace, struct rb_slice to)
{
    struct rb_out *const out = begin_event(trace, "sm");
    rb_json_set_string(out, "to", to);
    end_event(trace);
}

void rb_trace_stream_export(struct rb_trace *trace, const struct rb_account *importer,
                            struct rb_slice to)
{
    struct rb_out *const out = begin_event(trace, "se");
    rb_json_set_string(out, "acc", importer->name);
    rb_json_set_string(out, "to", to);
    end_event(trace);
}

void rb_trace_service_import(struct rb_trace *trace, const struct rb_account *exporter,
                             struct rb_slice from, struct rb_slice to)
{
    struct rb_out *const out = begin_event(trace, "si");
    rb_json_set_string(out, "acc", exporter->name);
    rb_json_set_string(out, "from", from);
    rb_json_set_string(out, "to", to);
    end_event(trace);
}

void rb_trace_egress(struct rb_trace *trace, const struct rb_conn *conn, struct rb_slice subject,
                     struct rb_slice queue, const char *error)
{
    struct rb_slice name = name_of(conn), account = conn->account->name;
    struct rb_out *const out = begin_event(trace, "eg");
    rb_json_set_uint(out, "kind", 0);
    rb_json_set_uint(out, "cid", conn->client.cid);
    rb_json_opt_string(out, "name", name);
    if (!rb_slice_equal(account, trace->account_name)) {
        rb_json_set_string(out, "acc", account);
    }
    rb_json_opt_string(out, "sub", subject);
    rb_json_opt_string(out, "queue", queue);
    rb_json_opt_text(out, "error", error);
    end_event(trace);
}

void rb_trace_add_peer(struct rb_trace *trace, const struct rb_peer_about *peer,
                       struct rb_slice hop, const char *error)
{
    struct rb_slice name = rb_slice_text(peer->name);
    struct rb_out *const out = begin_event(trace, "eg");
    rb_json_set_uint(out, "kind", peer->kind);
    rb_json_set_uint(out, "cid", peer->cid);
    rb_json_opt_string(out, "name", name);
    rb_json_opt_string(out, "hop", hop);
    rb_json_opt_text(out, "error", error);
    end_event(trace);
}

void rb_trace_stream(struct rb_trace *trace, struct rb_slice stream, struct rb_slice subject,
                     bool nobody, struct rb_slice error)
{
    struct rb_out *const out = begin_event(trace, "js");
    rb_json_set_string(out, "stream", stream);
    rb_json_opt_string(out, "subject", subject);
    rb_json_opt_bool(out, "nointerest", nobody);
    rb_json_opt_string(out, "error", error);
    end_event(trace);
}

bool rb_trace_only(const struct rb_trace *trace)
{
    return trace->only;
}

uint32_t rb_trace_hops(const struct rb_trace *trace)
{
    return trace->last_hop;
}

struct rb_slice rb_trace_destination(const struct rb_trace *trace, struct rb_slice header)
{
    struct rb_slice named = rb_trace_wish(header).destination;
    return named.len > 0 ? named : trace->destination;
}

/* Beginning and end */

void rb_trace_free_trace(struct rb_trace *trace)
{
    if (trace->account != NULL) {
        rb_account_release(trace->account);
    }
    struct rb_core *core = trace->core;
    if (trace->home && trace->tag.id != 0) {
        core->deliver_room->traces->slots[trace->tag.id % SLOTS] = NULL;
        rb_wheel_disarm(&core->wheel, &trace->timer);
    }
    rb_out_deinit(&trace->request);
    rb_out_deinit(&trace->ingress);
    rb_out_deinit(&trace->events);
    rb_out_deinit(&trace->error);
    rb_slice_free(core->budget, &trace->destination);
    rb_slice_free(core->budget, &trace->hop);
    rb_free(core->budget, trace, sizeof(*trace));
}

struct rb_trace *rb_trace_new_trace(struct rb_core *core, struct rb_slice account_name, bool only)
{
    struct rb_trace *trace = rb_alloc(core->budget, sizeof(*trace));
    if (trace != NULL) {
        trace->core = core;
        trace->request = (struct rb_out){ .budget = core->budget, .max = REQUEST_MAX };
        trace->ingress = trace->events =
            (struct rb_out){ .budget = core->budget, .max = EVENTS_MAX };
        trace->error = (struct rb_out){ .budget = core->budget, .max = ERROR_MAX };
        trace->account_name = account_name;
        trace->only = only;
        rb_timer_init(&trace->timer, RB_TIMER_TRACE);
    }
    return trace;
}

static bool says_yes(struct rb_slice value)
{
    return rb_slice_equal(value, RB_S("1")) || rb_slice_equal_fold(value, RB_S("true")) ||
           rb_slice_equal_fold(value, RB_S("on"));
}

static struct rb_trace *make_trace(const struct trace_origin *from, struct rb_slice header,
                                   struct rb_slice error, const struct rb_trace_wish *wish,
                                   bool only)
{
    struct rb_core *core = from->conn->core;
    struct rb_trace *trace = rb_trace_new_trace(core, from->account->name, only);
    if (trace == NULL) {
        return NULL;
    }
    trace->home = true;
    trace->account = rb_account_hold(from->account);
    trace->encoding = rb_header_encoding(wish->encoding);
    struct rb_slice hop = from->kind != RB_TRACE_CLIENT ? wish->hop : RB_S("");
    if (!rb_slice_set(core->budget, &trace->destination, wish->destination) ||
        !rb_slice_set(core->budget, &trace->hop, hop) ||
        !write_request(trace, header, wish->field_count, from->msg_bytes) ||
        !write_ingress(trace, from, error)) {
        rb_trace_free_trace(trace);
        return NULL;
    }
    return trace;
}

static bool may_publish(const struct trace_origin *from, struct rb_slice destination)
{
    struct rb_perms *perms = from->conn->perms;
    if (rb_slice_starts(destination, RB_S("_GR_.")) ||
        (rb_slice_starts(destination, RB_S("$NRG.")) && !rb_account_is_system(from->account))) {
        return false;
    }
    return perms == NULL || rb_perms_publish(perms, destination);
}

static void log_refusal(struct rb_conn *conn, const char *what, struct rb_slice name)
{
    uint8_t quoted[256];
    if (rb_core_may_log(conn->core, &conn->core->err_limit)) {
        size_t len = rb_format_quoted(quoted, sizeof(quoted), name);
        rb_conn_log(conn, RB_LOG_ERR, what, (int)len, (const char *)quoted);
    }
}

/* traceparent: reads destination and sampling from the account; only the server on which the
 * message was published samples. */
static enum rb_trace_verdict read_account(const struct trace_origin *from,
                                          struct rb_trace_wish *wish)
{
    const struct rb_policy_account *policy = from->account->policy;
    if (policy == NULL || policy->trace_destination.len == 0) {
        return RB_TRACE_NO;
    }
    wish->destination = policy->trace_destination;
    int32_t percent = policy->trace_sampling;
    bool sampled = percent <= 0 || percent >= 100 || from->kind != RB_TRACE_CLIENT ||
                   (int32_t)rb_env_below(from->conn->core->env, 100) < percent;
    return sampled ? RB_TRACE_YES : RB_TRACE_DISABLE;
}

static enum rb_trace_verdict begin(const struct trace_origin *from, struct rb_slice header,
                                   struct rb_slice error, struct rb_trace **ret_trace)
{
    struct rb_conn *conn = from->conn;
    struct rb_trace_wish wish = rb_trace_wish(header);
    if (!wish.asked) {
        return RB_TRACE_NO;
    }
    bool only = !wish.external && says_yes(wish.only);
    enum rb_trace_verdict without = only ? RB_TRACE_SKIP : RB_TRACE_NO;
    if (wish.origin.len > 0) {
        log_refusal(conn,
                    "Message tracing disabled because of header \"Nats-Trace-Origin-Account\" "
                    "with value=\"%.*s\"",
                    wish.origin);
        return only ? RB_TRACE_SKIP : RB_TRACE_DISABLE;
    }
    if (wish.external) {
        enum rb_trace_verdict verdict = read_account(from, &wish);
        if (verdict != RB_TRACE_YES) {
            return verdict;
        }
    }
    if (wish.destination.len > DESTINATION_MAX || !rb_subject_valid(wish.destination) ||
        !rb_subject_valid_literal(wish.destination)) {
        log_refusal(conn, "Destination \"%.*s\" is not valid, won't be able to trace events",
                    wish.destination);
        return without;
    }
    if (!may_publish(from, wish.destination)) {
        if (from->kind != RB_TRACE_CLIENT) {
            log_refusal(conn, "Publish Violation - Subject \"%.*s\"", wish.destination);
        } else {
            rb_conn_violation(conn, "Publish to", wish.destination, RB_S(""), "");
        }
        return RB_TRACE_SKIP;
    }
    *ret_trace = make_trace(from, header, error, &wish, only);
    if (*ret_trace == NULL) {
        log_refusal(conn, "No room to trace a message to \"%.*s\"", from->subject);
        return without;
    }
    return RB_TRACE_YES;
}

enum rb_trace_verdict rb_trace_begin(struct rb_conn *conn, const struct rb_op *op,
                                     struct rb_slice header, struct rb_slice error,
                                     struct rb_trace **ret_trace)
{
    struct trace_origin from = { .conn = conn,
                                 .account = conn->account,
                                 .kind = RB_TRACE_CLIENT,
                                 .name = name_of(conn),
                                 .subject = op->subject,
                                 .msg_bytes = op->total_len };
    return begin(&from, header, error, ret_trace);
}

enum rb_trace_verdict rb_trace_begin_inbound(struct rb_conn *link, struct rb_slice peer_name,
                                             struct rb_account *account, const struct rb_msg *msg,
                                             struct rb_trace **ret_trace)
{
    struct trace_origin from = { .conn = link,
                                 .account = account,
                                 .kind = link->client.type == RB_TYPE_ROUTE     ? RB_TRACE_ROUTE
                                         : link->client.type == RB_TYPE_GATEWAY ? RB_TRACE_GATEWAY
                                                                                : RB_TRACE_LEAF,
                                 .name = peer_name,
                                 .subject = msg->subject,
                                 .msg_bytes = (uint32_t)msg->payload.len };
    return begin(&from, rb_slice_of(msg->payload.ptr, msg->header_len), RB_S(""), ret_trace);
}

bool rb_trace_complete(const struct rb_trace *trace)
{
    for (int i = 0; i < LEVELS; i++) {
        if (trace->awaited[i] != 0) {
            return false;
        }
    }
    return true;
}

void rb_trace_warn(struct rb_core *core, const char *text)
{
    if (rb_core_may_log(core, &core->err_limit)) {
        rb_log_wrn(core->log, "%s", text);
    }
}

void rb_trace_finish(struct rb_trace *trace)
{
    struct rb_core *core = trace->core;
    if (trace->left_out > 0) {
        rb_trace_warn(core, "trace: events left out, no memory or too many");
    }
    struct rb_trace_document document = {
        .account = trace->account,
        .destination = trace->destination,
        .hops = trace->hops,
        .encoding = trace->encoding,
        .request = rb_out_slice(&trace->request),
        .ingress = rb_out_slice(&trace->ingress),
        .error = rb_out_slice(&trace->error),
        .events = rb_out_slice(&trace->events),
    };
    if (core->hooks.traced != NULL) {
        core->hooks.traced(core->hooks.ctx, &document);
    }
    rb_trace_free_trace(trace);
}

void rb_trace_end(struct rb_trace *trace)
{
    struct rb_core *core = trace->core;
    if (!trace->home) {
        core->shards.report(
            core->shards.ctx, &trace->tag,
            (struct rb_trace_report){ trace->sent_on, trace->left_out, trace->hops },
            rb_out_slice(&trace->events));
        rb_trace_free_trace(trace);
    } else if (rb_trace_complete(trace)) {
        rb_trace_finish(trace);
    } else {
        rb_wheel_arm(&core->wheel, &trace->timer, core->now_ns + WAIT_NS);
    }
}

struct rb_buf *rb_trace_set_header(struct rb_core *core, const struct rb_msg *msg,
                                   struct rb_slice key, struct rb_slice value,
                                   struct rb_msg *ret_msg)
{
    size_t cap = msg->payload.len + key.len + value.len + 32;
    struct rb_buf *buf = cap > UINT32_MAX ? NULL : rb_buf_acquire(&core->bufs, (uint32_t)cap);
    if (buf == NULL) {
        return NULL;
    }
    struct rb_slice block = rb_slice_of(msg->payload.ptr, msg->header_len);
    size_t header_len = rb_header_set(buf->data, buf->cap, block, key, value);
    if (header_len == 0) {
        header_len = rb_header_replace(buf->data, buf->cap, block, key, value);
    }
    if (header_len == 0) {
        memcpy(buf->data, block.ptr, block.len);
        header_len = block.len;
    }
    size_t body_len = msg->payload.len - msg->header_len;
    if (body_len > 0) {
        memcpy(buf->data + header_len, msg->payload.ptr + msg->header_len, body_len);
    }
    buf->len = (uint32_t)(header_len + body_len);
    *ret_msg = *msg;
    ret_msg->buf = buf;
    ret_msg->header_len = (uint32_t)header_len;
    ret_msg->payload = rb_slice_of(buf->data, buf->len);
    return buf;
}

struct rb_buf *rb_trace_redirect(struct rb_core *core, const struct rb_msg *msg,
                                 struct rb_slice destination, struct rb_msg *ret_msg)
{
    return rb_trace_set_header(core, msg, RB_TRACE_DEST, destination, ret_msg);
}
