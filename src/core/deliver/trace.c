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
#include "core/deliver/trace_inside.h"

#include <stdio.h>

#include "core/conn/conn.h"
#include "core/account/perms.h"
#include "proto/header.h"
#include "proto/json.h"
#include "proto/subject.h"
#include "proto/trace_header.h"
#include "ringbus/check.h"

/* Text */

bool rb_trace_reserve(struct rb_core *core, struct text *text, size_t more, size_t max)
{
    if (more > max || text->len > max - more) {
        return false;
    }
    size_t need = text->len + more;
    if (need <= text->cap) {
        return true;
    }
    size_t cap = text->cap == 0 ? 1024 : text->cap;
    while (cap < need) {
        cap *= 2;
    }
    uint8_t *ptr = rb_realloc(core->budget, text->ptr, text->cap, cap);
    if (ptr == NULL) {
        return false;
    }
    text->ptr = ptr;
    text->cap = cap;
    return true;
}

struct rb_writer rb_trace_writer_at_end(struct text *text)
{
    return rb_writer_over(text->ptr + text->len, text->cap - text->len);
}

void rb_trace_take_written(struct text *text, const struct rb_writer *writer)
{
    rb_assert(writer->ok);
    text->len += rb_writer_len(writer);
}

static void free_text(struct rb_core *core, struct text *text)
{
    rb_free(core->budget, text->ptr, text->cap);
}

/* Returns the maximum length of a JSON string. */
static size_t quoted_max(struct rb_slice text)
{
    return 6 * text.len + 2;
}

/* The request's object */

/* {"header":{...},"msgsize":N} */
static bool write_request(struct rb_trace *trace, struct rb_slice header, uint32_t field_count,
                          uint32_t msg_bytes)
{
    struct rb_core *core = trace->core;
    size_t bytes = field_count * sizeof(struct rb_trace_field);
    size_t text_bytes = quoted_max(header) + 8 * (size_t)field_count + 64;
    if (!rb_trace_reserve(core, &trace->request, text_bytes, REQUEST_MAX)) {
        return false;
    }
    struct rb_trace_field *fields = rb_alloc(core->budget, bytes);
    if (fields == NULL) {
        return false;
    }
    struct rb_writer out = rb_trace_writer_at_end(&trace->request);
    rb_write_slice(&out, RB_S("{\"header\":"));
    rb_trace_write_headers(&out, header, fields, field_count);
    if (msg_bytes > 0) {
        rb_json_number(&out, RB_S(",\"msgsize\":"), msg_bytes);
    }
    rb_write_u8(&out, '}');
    rb_trace_take_written(&trace->request, &out);
    rb_free(core->budget, fields, bytes);
    return true;
}

/* Events */

/* Begins an event with room for `text_bytes` of texts; false: the event is left out. */
static bool begin_event(struct rb_trace *trace, const char *type, size_t text_bytes,
                        struct rb_writer *ret_out)
{
    struct rb_core *core = trace->core;
    if (!rb_trace_reserve(core, &trace->events, text_bytes + 256, EVENTS_MAX)) {
        trace->left_out++;
        return false;
    }
    struct rb_writer out = rb_trace_writer_at_end(&trace->events);
    if (trace->events.len > 0) {
        rb_write_u8(&out, ',');
    }
    rb_json_text(&out, RB_S("{\"type\":"), rb_slice_text(type));
    rb_json_time(&out, RB_S(",\"ts\":"), core->env->wall_ns(core->env->ctx));
    *ret_out = out;
    return true;
}

static void end_event(struct rb_trace *trace, struct rb_writer *out)
{
    rb_write_u8(out, '}');
    rb_trace_take_written(&trace->events, out);
}

static struct rb_slice name_of(const struct rb_conn *conn)
{
    return conn->about == NULL ? (struct rb_slice){ NULL, 0 } : conn->about->name;
}

/* A message that requests a trace, and its origin. */
struct origin {
    struct rb_conn *conn;
    struct rb_account *account;
    enum rb_trace_kind kind;
    struct rb_slice name, subject;
    uint32_t msg_bytes;
};

/* Writes the ingress event, which stays open: an error may still be added (rb_trace_violation), and
 * the document closes it. */
static bool write_ingress(struct rb_trace *trace, const struct origin *from, struct rb_slice error)
{
    struct rb_writer out;
    size_t bytes =
        quoted_max(from->name) + quoted_max(trace->account_name) + quoted_max(from->subject);
    /* Written as the first of the events, then moved. */
    struct text events = trace->events;
    if (!begin_event(trace, "in", bytes, &out)) {
        return false;
    }
    rb_json_number(&out, RB_S(",\"kind\":"), from->kind);
    rb_json_number(&out, RB_S(",\"cid\":"), from->conn->cid);
    rb_json_optional(&out, RB_S(",\"name\":"), from->name);
    rb_json_text(&out, RB_S(",\"acc\":"), trace->account_name);
    rb_json_text(&out, RB_S(",\"subj\":"), from->subject);
    rb_trace_take_written(&trace->events, &out);
    trace->ingress = trace->events;
    trace->events = events;
    if (error.len > 0 &&
        rb_trace_reserve(trace->core, &trace->error, quoted_max(error), ERROR_MAX)) {
        out = rb_trace_writer_at_end(&trace->error);
        rb_json_string(&out, error);
        rb_trace_take_written(&trace->error, &out);
    }
    return true;
}

void rb_trace_violation(struct rb_trace *trace, const char *what, struct rb_slice name)
{
    enum { NAME_BYTES = 1024 };
    uint8_t quoted[NAME_BYTES];
    char text[NAME_BYTES + 128];
    size_t len = rb_format_quoted(quoted, sizeof(quoted), name);
    int text_len = snprintf(text, sizeof(text), "Permissions Violation for %s \"%.*s\"", what,
                            (int)len, (const char *)quoted);
    struct rb_slice error = rb_slice_of(text, (size_t)text_len);
    if (trace->error.len == 0 &&
        rb_trace_reserve(trace->core, &trace->error, quoted_max(error), ERROR_MAX)) {
        struct rb_writer out = rb_trace_writer_at_end(&trace->error);
        rb_json_string(&out, error);
        rb_trace_take_written(&trace->error, &out);
    }
}

void rb_trace_mapping(struct rb_trace *trace, struct rb_slice to)
{
    struct rb_writer out;
    if (begin_event(trace, "sm", quoted_max(to), &out)) {
        rb_json_text(&out, RB_S(",\"to\":"), to);
        end_event(trace, &out);
    }
}

void rb_trace_stream_export(struct rb_trace *trace, const struct rb_account *importer,
                            struct rb_slice to)
{
    struct rb_writer out;
    if (begin_event(trace, "se", quoted_max(importer->name) + quoted_max(to), &out)) {
        rb_json_text(&out, RB_S(",\"acc\":"), importer->name);
        rb_json_text(&out, RB_S(",\"to\":"), to);
        end_event(trace, &out);
    }
}

void rb_trace_service_import(struct rb_trace *trace, const struct rb_account *exporter,
                             struct rb_slice from, struct rb_slice to)
{
    struct rb_writer out;
    size_t bytes = quoted_max(exporter->name) + quoted_max(from) + quoted_max(to);
    if (begin_event(trace, "si", bytes, &out)) {
        rb_json_text(&out, RB_S(",\"acc\":"), exporter->name);
        rb_json_text(&out, RB_S(",\"from\":"), from);
        rb_json_text(&out, RB_S(",\"to\":"), to);
        end_event(trace, &out);
    }
}

void rb_trace_egress(struct rb_trace *trace, const struct rb_conn *conn, struct rb_slice subject,
                     struct rb_slice queue, const char *error)
{
    struct rb_writer out;
    struct rb_slice name = name_of(conn), account = conn->account->name;
    size_t bytes = quoted_max(name) + quoted_max(account) + quoted_max(subject) + quoted_max(queue);
    if (!begin_event(trace, "eg", bytes, &out)) {
        return;
    }
    rb_write_slice(&out, RB_S(",\"kind\":0"));
    rb_json_number(&out, RB_S(",\"cid\":"), conn->cid);
    rb_json_optional(&out, RB_S(",\"name\":"), name);
    if (!rb_slice_equal(account, trace->account_name)) {
        rb_json_text(&out, RB_S(",\"acc\":"), account);
    }
    rb_json_optional(&out, RB_S(",\"sub\":"), subject);
    rb_json_optional(&out, RB_S(",\"queue\":"), queue);
    if (error != NULL) {
        rb_json_text(&out, RB_S(",\"error\":"), rb_slice_text(error));
    }
    end_event(trace, &out);
}

void rb_trace_add_peer(struct rb_trace *trace, const struct rb_peer_about *peer,
                       struct rb_slice hop, const char *error)
{
    struct rb_writer out;
    struct rb_slice name = rb_slice_text(peer->name);
    if (begin_event(trace, "eg", quoted_max(name) + quoted_max(hop), &out)) {
        rb_json_number(&out, RB_S(",\"kind\":"), peer->kind);
        rb_json_number(&out, RB_S(",\"cid\":"), peer->cid);
        rb_json_optional(&out, RB_S(",\"name\":"), name);
        rb_json_optional(&out, RB_S(",\"hop\":"), hop);
        if (error != NULL) {
            rb_json_text(&out, RB_S(",\"error\":"), rb_slice_text(error));
        }
        end_event(trace, &out);
    }
}

void rb_trace_stream(struct rb_trace *trace, struct rb_slice stream, struct rb_slice subject,
                     bool nobody, struct rb_slice error)
{
    struct rb_writer out;
    size_t bytes = quoted_max(stream) + quoted_max(subject) + quoted_max(error);
    if (begin_event(trace, "js", bytes, &out)) {
        rb_json_text(&out, RB_S(",\"stream\":"), stream);
        rb_json_optional(&out, RB_S(",\"subject\":"), subject);
        rb_write_slice(&out, nobody ? RB_S(",\"nointerest\":true") : RB_S(""));
        rb_json_optional(&out, RB_S(",\"error\":"), error);
        end_event(trace, &out);
    }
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
        core->traces->slots[trace->tag.id % SLOTS] = NULL;
        rb_wheel_disarm(&core->wheel, &trace->timer);
    }
    free_text(core, &trace->request);
    free_text(core, &trace->ingress);
    free_text(core, &trace->events);
    free_text(core, &trace->error);
    rb_slice_free(core->budget, &trace->destination);
    rb_slice_free(core->budget, &trace->hop);
    rb_free(core->budget, trace, sizeof(*trace));
}

struct rb_trace *rb_trace_new_trace(struct rb_core *core, struct rb_slice account_name, bool only)
{
    struct rb_trace *trace = rb_alloc(core->budget, sizeof(*trace));
    if (trace != NULL) {
        trace->core = core;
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

static struct rb_trace *make_trace(const struct origin *from, struct rb_slice header,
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

static bool may_publish(const struct origin *from, struct rb_slice destination)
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
static enum rb_trace_verdict read_account(const struct origin *from, struct rb_trace_wish *wish)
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

static enum rb_trace_verdict begin(const struct origin *from, struct rb_slice header,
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
    struct origin from = { .conn = conn,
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
    struct origin from = { .conn = link,
                           .account = account,
                           .kind = link->type == RB_TYPE_ROUTE     ? RB_TRACE_ROUTE
                                   : link->type == RB_TYPE_GATEWAY ? RB_TRACE_GATEWAY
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
        .request = rb_slice_of(trace->request.ptr, trace->request.len),
        .ingress = rb_slice_of(trace->ingress.ptr, trace->ingress.len),
        .error = rb_slice_of(trace->error.ptr, trace->error.len),
        .events = rb_slice_of(trace->events.ptr, trace->events.len),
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
            rb_slice_of(trace->events.ptr, trace->events.len));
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
    if (header_len == 0) { /* a malformed header block is sent unchanged */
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
