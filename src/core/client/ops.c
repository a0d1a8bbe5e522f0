/* ops.c - carries out a client's operations: PUB, SUB, UNSUB, PING, PONG (CONNECT: login.c).
 *
 * Checks and answers follow nats-server's order, so that clients see the same bytes.
 */
#include "core/conn/conn.h"

#include "core/deliver/answer.h"
#include "core/deliver/deliver.h"
#include "core/client/client_inside.h"
#include "core/deliver/latency_remote.h"
#include "core/account/mapping.h"
#include "core/account/perms.h"
#include "core/deliver/letter_guard.h"
#include "core/deliver/publisher.h"
#include "core/deliver/repeats.h"
#include "core/deliver/service.h"
#include "core/deliver/trace.h"
#include "core/conn/admit.h"
#include "core/conn/throttle.h"
#include "core/conn/wire_log.h"
#include "proto/reserved.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define TURN_SHARED_BYTES                                                                          \
    (512 * 1024) /* small enough for the cache while all receivers are sent to */

/* PUB */

__attribute__((noinline, cold)) static bool refuse_operation(struct rb_conn *conn, const char *what,
                                                             struct rb_slice name,
                                                             struct rb_trace *trace)
{
    if (trace != NULL) {
        rb_trace_violation(trace, what, name);
    }
    rb_conn_violation(conn, what, name, RB_S(""), "");
    return false;
}

/* Checks reserved subjects, which only servers may use, and permissions. False when the message is
 * refused. */
static inline __attribute__((always_inline)) bool
publish_allowed(struct rb_conn *conn, struct rb_slice subject, struct rb_slice reply,
                struct rb_trace *trace, uint8_t *ret_flags)
{
    if (subject.len > 4 && (subject.ptr[0] == '_' || subject.ptr[0] == '$') &&
        (rb_reserved_gateway(subject) || rb_slice_starts(subject, RB_S("$NRG.")))) {
        return refuse_operation(conn, "Publish to", subject, trace);
    }
    if (conn->perms != NULL && !rb_perms_publish(conn->perms, subject)) {
        if (!rb_conn_use_response(conn, subject)) {
            return refuse_operation(conn, "Publish to", subject, trace);
        }
        *ret_flags = rb_answer_flags(subject);
    }
    if (reply.len > 3 && (reply.ptr[0] == '_' || reply.ptr[0] == '$') && rb_reserved_reply(reply)) {
        return refuse_operation(conn, "Publish with Reply of", reply, trace);
    }
    return true;
}

/* Applies the account's mappings to a subject; the result's ptr is NULL when they drop the
 * message. */
__attribute__((noinline)) static struct rb_slice
map_subject(struct rb_conn *conn, struct rb_slice subject, uint8_t out[RB_MAPPED_MAX])
{
    struct rb_core *core = conn->core;
    size_t len;
    switch (rb_mappings_apply(conn->account->mappings, subject, rb_env_random(core->env), out,
                              RB_MAPPED_MAX, &len)) {
    case RB_MAPPED_NONE:
        return subject;
    case RB_MAPPED_DROPPED:
        rb_counter_add(&core->stats.mapping_dropped, 1);
        return (struct rb_slice){ NULL, 0 };
    case RB_MAPPED:
        break;
    }
    rb_wire_log_mapping(conn, subject, rb_slice_of(out, len));
    return rb_slice_of(out, len);
}

static inline __attribute__((always_inline)) void publish(struct rb_conn *conn,
                                                          const struct rb_op *op,
                                                          struct rb_slice subject,
                                                          struct rb_trace *trace, uint8_t flags)
{
    struct rb_core *core = conn->core;
    struct rb_msg msg = { .subject = subject,
                          .reply = op->reply,
                          .payload = op->payload,
                          .header_len = op->header_len,
                          .flags = flags,
                          .buf = op->buf,
                          .from = conn,
                          .origin = { .kind = RB_ORIGIN_CLIENT,
                                      .cid = conn->client.cid,
                                      .shard = (uint8_t)core->options.shard_index,
                                      .no_echo = !conn->client.echo },
                          .published_ns = core->now_ns,
                          .trace = trace };
    uint8_t sender[RB_SENDER_MAX];
    if ((subject.ptr[0] == '_' && rb_service_measured(subject)) ||
        (subject.ptr[0] == '$' && rb_is_js_request(subject))) {
        msg.sender = rb_slice_of(sender, rb_conn_client_info(conn, true, sender, sizeof(sender)));
        if (subject.ptr[0] == '$') {
            rb_conn_count_js_request(conn);
        }
        if (core->far_requests != NULL) {
            rb_far_request_answered(conn->account, subject, msg.sender);
        }
    }
    struct rb_attempt attempt = { .conn = conn, .account = conn->account, .msg = &msg };
    if (op->reply.len > 0 && !rb_repeats_begin(&attempt)) {
        return;
    }
    uint32_t shared_bytes = core->shared_bytes;
    bool delivered = conn->perms != NULL && rb_letter_guard_applies(subject)
                         ? rb_letter_guard_publish(conn->account, &msg)
                     : trace == NULL ? rb_deliver_publish(conn->account, &msg)
                                     : rb_deliver_traced(conn->account, &msg);
    bool fans_out =
        core->shared_bytes != shared_bytes; /* others need not wait for such a publisher */
    if (core->delivered >= RB_TURN_DELIVERIES ||
        (fans_out && core->shared_bytes >= TURN_SHARED_BYTES)) {
        conn->full_turn = core->turn;
    }
    if (op->reply.len > 0 && rb_repeats_end(&attempt, !delivered && conn->client.no_responders)) {
        rb_client_no_responders(conn, op->reply, subject);
    }
}

static inline __attribute__((always_inline)) void count_publish(struct rb_conn *conn,
                                                                const struct rb_op *op)
{
    struct rb_core *core = conn->core;
    struct rb_account *account = conn->account;
    conn->client.in_msgs++;
    conn->client.in_bytes += op->total_len;
    rb_counter_add(&core->stats.in_msgs, 1);
    rb_counter_add(&core->stats.in_bytes, op->total_len);
    rb_counter_add(&account->in_msgs, 1);
    rb_counter_add(&account->in_bytes, op->total_len);
    rb_top_count(&core->top, account->id, op->subject, op->total_len);
}

bool rb_client_admit(struct rb_conn *conn, const struct rb_op *op, uint8_t mapped[RB_MAPPED_MAX],
                     struct rb_slice *ret_subject, uint8_t *ret_flags)
{
    count_publish(conn, op);
    *ret_subject =
        conn->account->mappings == NULL ? op->subject : map_subject(conn, op->subject, mapped);
    *ret_flags = 0;
    return ret_subject->len == 0 || publish_allowed(conn, *ret_subject, op->reply, NULL, ret_flags);
}

void rb_client_publish(struct rb_conn *conn, const struct rb_op *op, uint8_t flags)
{
    publish(conn, op, op->subject, NULL, flags);
}

__attribute__((noinline)) static void publish_named(struct rb_conn *conn, const struct rb_op *op,
                                                    struct rb_slice subject, struct rb_trace *trace,
                                                    uint8_t flags)
{
    struct rb_msg msg = {
        .subject = subject, .payload = op->payload, .header_len = op->header_len, .buf = op->buf
    };
    struct rb_buf *buf;
    const enum rb_naming naming = rb_publisher_name(conn, &msg, &buf);
    if (naming == RB_NAMING_DONE) {
        const struct rb_op named = {
            .reply = op->reply, .payload = msg.payload, .header_len = msg.header_len, .buf = msg.buf
        };
        rb_conn_ok_if_verbose(conn);
        publish(conn, &named, subject, trace, flags);
    } else if (naming == RB_NAMING_NO_MEMORY) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else {
        const char *const text =
            naming == RB_NAMING_TOO_LARGE ? "Maximum Payload Violation" : "Malformed Headers";
        rb_conn_send_err(conn, text);
        if (rb_core_may_log(conn->core, &conn->core->err_limit)) {
            rb_conn_log(conn, RB_LOG_ERR, "%s: the message cannot get its publisher's name", text);
        }
    }
    rb_publisher_release(buf);
}

static inline __attribute__((always_inline)) void
take_publish(struct rb_conn *conn, const struct rb_op *op, struct rb_trace *trace)
{
    const struct rb_account *account = conn->account;
    count_publish(conn, op);
    struct rb_slice subject = op->subject;
    uint8_t mapped[RB_MAPPED_MAX];
    if (account->mappings != NULL) {
        subject = map_subject(conn, subject, mapped);
        if (rb_wire_logged(conn)) {
            rb_wire_log_payload(conn, false, op->payload, op->header_len);
        }
        if (subject.ptr == NULL) {
            rb_conn_ok_if_verbose(conn);
            return;
        }
        rb_throttle_rename(conn, subject, op->payload, op->header_len);
    }
    if (trace != NULL && subject.ptr == mapped) {
        rb_trace_mapping(trace, subject);
    }
    uint8_t flags = 0;
    if (!publish_allowed(conn, subject, op->reply, trace, &flags)) {
        return;
    }
    if (account->names_publishers) {
        publish_named(conn, op, subject, trace, flags);
        return;
    }
    rb_conn_ok_if_verbose(conn);
    publish(conn, op, subject, trace, flags);
}

__attribute__((noinline)) static void publish_slow(struct rb_conn *conn, const struct rb_op *op,
                                                   struct rb_trace *trace)
{
    take_publish(conn, op, trace);
}

/* Publishes a message that is not traced, neither here nor on other servers. */
static void publish_untraced(struct rb_conn *conn, const struct rb_op *op)
{
    struct rb_msg changed;
    struct rb_buf *buf = rb_trace_redirect(
        conn->core, &(struct rb_msg){ .payload = op->payload, .header_len = op->header_len },
        RB_TRACE_DISABLED, &changed);
    struct rb_op own = *op;
    if (buf != NULL) {
        own.payload = changed.payload;
        own.header_len = changed.header_len;
        own.buf = buf;
    }
    publish_slow(conn, &own, NULL);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

__attribute__((noinline, cold)) static void publish_traced(struct rb_conn *conn,
                                                           const struct rb_op *op)
{
    struct rb_trace *trace = NULL;
    switch (
        rb_trace_begin(conn, op, rb_slice_of(op->payload.ptr, op->header_len), RB_S(""), &trace)) {
    case RB_TRACE_NO:
        publish_slow(conn, op, NULL);
        break;
    case RB_TRACE_DISABLE:
        publish_untraced(conn, op);
        break;
    case RB_TRACE_SKIP:
        break;
    case RB_TRACE_YES:
        publish_slow(conn, op, trace);
        rb_trace_end(trace);
        break;
    }
}

static void do_publish(struct rb_conn *conn, const struct rb_op *op)
{
    if (rb_wire_logged(conn)) {
        rb_wire_log_op(conn, op);
        if (conn->account->mappings == NULL) { /* else after the mapping, in nats-server's order */
            rb_wire_log_payload(conn, false, op->payload, op->header_len);
        }
    }
    if (conn->client.pedantic && !rb_subject_valid_literal(op->subject)) {
        rb_conn_send_err(conn, "Invalid Publish Subject");
    }
    if (op->header_len >= RB_TRACE_HEADER_MIN &&
        rb_trace_mentioned(rb_slice_of(op->payload.ptr, op->header_len))) {
        publish_traced(conn, op);
        return;
    }
    take_publish(conn, op, NULL);
}

/* SUB and UNSUB */

enum rb_subscribed rb_client_subscribe(struct rb_conn *conn, const struct rb_op *op)
{
    const struct rb_core_options *options = &conn->core->options;
    if (rb_slice_equal(op->queue, RB_REPLICA_QUEUE) || rb_queue_is_about_leader(op->queue)) {
        rb_conn_violation(conn, "Subscription to", op->subject, op->queue, "");
        return RB_SUBSCRIBE_DENIED;
    }
    if (options->max_sub_tokens > 0 &&
        rb_subject_token_count(op->subject) > options->max_sub_tokens) {
        rb_conn_violation(conn, "Subscription to", op->subject, RB_S(""), ", too many tokens");
        return RB_SUBSCRIBE_DENIED;
    }
    uint32_t max = conn->client.max_subs;
    if (!conn->client.connected && (max == 0 || max > RB_UNKNOWN_SUBS_MAX)) {
        max = RB_UNKNOWN_SUBS_MAX;
    }
    if ((max > 0 && conn->subs.count >= max) || conn->client.no_subs) {
        rb_conn_send_err(conn, "maximum subscriptions exceeded");
        return RB_SUBSCRIBE_FULL;
    }
    const bool known = rb_map_find(&conn->subs, rb_slice_hash(op->sid), op->sid) != NULL;
    if (!rb_subject_valid_sub(op->subject)) {
        if (known) {
            return RB_SUBSCRIBED;
        }
        rb_conn_send_err(conn, "Invalid Subject");
        return RB_SUBSCRIBE_INVALID;
    }
    enum rb_perms_sub permitted = rb_perms_subscribe(conn->perms, op->subject, op->queue);
    if (permitted == RB_SUB_DENIED) {
        rb_conn_violation(conn, "Subscription to", op->subject, op->queue, "");
        return RB_SUBSCRIBE_DENIED;
    }
    if (!known && (!rb_admit_subscription(conn) ||
                   rb_conn_subscribe(conn, op, permitted == RB_SUB_FILTERED) != RB_OK)) {
        rb_conn_report_memory(conn, RB_GROWTH_SUBSCRIPTIONS, "gets no more");
        rb_conn_send_err(conn, "maximum subscriptions exceeded");
        return RB_SUBSCRIBE_FULL;
    }
    return RB_SUBSCRIBED;
}

static void do_subscribe(struct rb_conn *conn, const struct rb_op *op)
{
    rb_wire_log_op(conn, op);
    if (rb_client_subscribe(conn, op) == RB_SUBSCRIBED) {
        rb_conn_ok_if_verbose(conn);
    }
}

static void do_unsubscribe(struct rb_conn *conn, const struct rb_op *op)
{
    rb_wire_log_op(conn, op);
    struct rb_sub *sub = rb_map_find(&conn->subs, rb_slice_hash(op->sid), op->sid);
    if (sub != NULL) {
        if (op->max > 0 && (uint64_t)op->max > sub->delivered) {
            sub->max = (uint64_t)op->max;
        } else {
            rb_conn_unsubscribe(conn, sub);
        }
    }
    rb_conn_ok_if_verbose(conn);
}

/* PING and PONG */

static void do_ping(struct rb_conn *conn, const struct rb_op *op)
{
    rb_wire_log_op(conn, op);
    rb_conn_write(conn, RB_WIRE_PONG);
    rb_conn_written(conn);
    rb_wire_log_sent(conn, &RB_S("PONG"), 1);
    bool known = conn->client.connected || conn->client.identity_kind != RB_IDENTITY_NONE;
    if (known && !conn->client.info_sent) {
        conn->client.info_sent = true; /* only a client's first PING can lead to it */
        if (conn->client.async_info) {
            rb_conn_send_info(conn, true);
        }
    }
}

static void do_pong(struct rb_conn *conn, const struct rb_op *op)
{
    rb_wire_log_op(conn, op);
    if (conn->client.pings_out > 0) {
        conn->client.rtt_ns = conn->core->now_ns - conn->client.ping_sent_ns + 1;
    }
    conn->client.pings_out = 0;
}

/* Checks that INFO is a document; from a client it has no effect. */
static void take_info(struct rb_conn *conn, struct rb_slice json)
{
    struct rb_connect unused;
    rb_connect_defaults(&unused);
    struct rb_arena *const doc = rb_connect_parse(json, &unused);
    if (doc == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    rb_arena_destroy(doc);
}

/* Logs in as no_auth_user when a login is required and another operation came before CONNECT. */
__attribute__((noinline)) static bool may_speak(struct rb_conn *conn)
{
    if (rb_conn_bind_anonymous(conn)) {
        return rb_conn_open(conn);
    }
    rb_conn_send_err(conn, "Authorization Violation");
    rb_conn_want_end(conn, RB_CLOSE_AUTH, false);
    return false;
}

/* Out of line, so that a PUB does not pay for the stack space of the other operations. */
__attribute__((noinline)) static void do_other(struct rb_conn *conn, struct rb_op *op)
{
    switch (op->kind) {
    case RB_OP_PUB:
        break; /* not here */
    case RB_OP_SUB:
        do_subscribe(conn, op);
        rb_conn_count_change(conn);
        break;
    case RB_OP_UNSUB:
        do_unsubscribe(conn, op);
        rb_conn_count_change(conn);
        break;
    case RB_OP_PING:
        do_ping(conn, op);
        break;
    case RB_OP_PONG:
        do_pong(conn, op);
        break;
    case RB_OP_CONNECT:
        rb_conn_connect(conn, op->args);
        break;
    case RB_OP_ERR:
        rb_conn_log(conn, RB_LOG_ERR, "Client Error %.*s", RB_S_ARG(op->args));
        rb_conn_want_end(conn, RB_CLOSE_PARSE, false);
        break;
    case RB_OP_INFO:
        take_info(conn, op->args);
        break;
    case RB_OP_OK:
        break; /* accepted and without effect, as in nats-server */
    }
}

__attribute__((noinline)) static void hold_publish(struct rb_conn *conn, const struct rb_op *op,
                                                   struct rb_slice *input)
{
    rb_parser_put_back(&conn->client.parser, op, input);
    conn->full_turn = conn->core->turn; /* ends the loop of the parser */
}

void rb_conn_op(struct rb_conn *conn, struct rb_op *op, struct rb_slice *input)
{
    if (op->kind != RB_OP_PONG) {
        conn->client.last_in_ns = conn->core->now_ns;
        conn->client.active_ns =
            op->kind == RB_OP_PING ? conn->client.active_ns : conn->client.last_in_ns;
    }
    if (rb_list_empty(&conn->account_link) && op->kind != RB_OP_CONNECT && !may_speak(conn)) {
        return;
    }
    if (op->kind != RB_OP_PUB) {
        do_other(conn, op);
    } else if (conn->client.throttle == NULL ||
               rb_throttle_admits(conn, op->subject, op->payload, op->header_len)) {
        do_publish(conn, op);
    } else {
        hold_publish(conn, op, input);
    }
}
