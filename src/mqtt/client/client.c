/* client.c - an MQTT connection: its packets, login, keep alive and end. The rest of its life is that
 * of a NATS client (core/client/shared.h).
 *
 * While the session waits for the streams to answer a CONNECT, SUBSCRIBE or UNSUBSCRIBE, the input is
 * paused, so each packet sees the effect of those before it.
 */
#include "mqtt/client/client.h"

#include "base/duration.h"
#include "base/number.h"
#include "core/client/identity.h"
#include "core/client/shared.h"
#include "core/conn/admit.h"
#include "core/conn/throttle.h"

#define CONNECT_SMALL_BYTES (32u << 10)

static void refuse(struct rb_mqtt_session *session, uint8_t type, struct rb_mqtt_fault fault)
{
    rb_mqtt_fail(session, fault.code,
                 fault.code == RB_MQTT_TOO_LARGE ? RB_CLOSE_MAX_PAYLOAD : RB_CLOSE_PROTOCOL,
                 rb_mqtt_type_name(type), fault.why);
}

/* CONNECT */

static void log_in(struct rb_conn *conn, const struct rb_mqtt_connect *packet)
{
    const struct rb_policy *policy = conn->core->settings->policy;
    const struct rb_connect connect = {
        .mqtt_id = conn->mqtt->id,
        .user = packet->user,
        .pass = packet->password,
        .auth_token = packet->password,
        /* Only an operator looks at it, and every JWT begins so. */
        .jwt = policy->trust != NULL && rb_slice_starts(packet->password, RB_S("eyJ"))
                   ? packet->password
                   : RB_S(""),
    };
    rb_conn_keep_about(conn, &connect);
    rb_conn_authenticate(conn, policy, &connect);
}

static void take_connect(struct rb_mqtt_session *session, struct rb_slice bytes)
{
    struct rb_core *core = session->mqtt->core;
    struct rb_mqtt_connect packet;
    struct rb_mqtt_fault fault = rb_mqtt_read_connect(bytes, &packet);
    const struct rb_mqtt_properties *properties = &packet.properties;
    char assigned[RB_NUID_LEN];
    session->version = packet.version;
    session->old = packet.old;
    session->bridge = packet.bridge;
    if (fault.why == NULL && packet.has_will) {
        fault = rb_mqtt_will_keep(session, &packet.will);
    }
    if (fault.why != NULL) {
        refuse(session, RB_MQTT_CONNECT, fault);
        return;
    }
    session->assigned_id = packet.client_id.len == 0;
    if (session->assigned_id) {
        rb_nuid(core->env, assigned);
        packet.client_id = rb_slice_of(assigned, sizeof(assigned));
    }
    session->clean_start = packet.clean;
    session->expiry_s = packet.version == RB_MQTT_V5 ? properties->session_expiry_s
                        : packet.clean               ? 0
                                                     : RB_MQTT_FOREVER;
    session->keep_alive_s = packet.keep_alive_s;
    session->receive_max = properties->receive_max > 0 ? properties->receive_max : UINT16_MAX;
    session->packet_max = properties->packet_max > 0 ? properties->packet_max : UINT32_MAX;
    if (rb_slice_set(core->budget, &session->id, packet.client_id)) {
        log_in(session->conn, &packet);
    } else {
        rb_mqtt_fail_memory(session);
    }
}

/* The client pays for its will first, since no connection is left to hold back when the will is due. If it
 * has to wait, its timer calls this again. */
static void begin_session(struct rb_mqtt_session *session)
{
    struct rb_conn *const conn = session->conn;
    /* The reserve is for operators, and has no room for a session. */
    struct rb_mqtt_account *const account =
        rb_admit_is_reserved(conn) ? NULL : rb_mqtt_account_of(session->mqtt, conn->account);
    if (account == NULL) {
        rb_mqtt_fail_memory(session);
        return;
    }
    if (session->conn_will == NULL ||
        rb_throttle_pay_paused(conn, (uint32_t)session->conn_will->payload.len)) {
        rb_mqtt_session_begin(session, account);
    }
    rb_client_arm(conn, RB_SECOND_NS);
}

static void may_pay(struct rb_conn *conn)
{
    rb_client_arm(conn, 0);
}

static void take_verdict(struct rb_conn *conn, const struct rb_verdict *verdict)
{
    struct rb_mqtt_session *session = conn->mqtt;
    rb_client_kind.verdict(conn, verdict);
    if (!conn->client.connected || !rb_conn_open(conn)) {
        return;
    }
    const struct rb_mqtt_fault fault = rb_mqtt_will_check(session);
    if (fault.why != NULL) {
        refuse(session, RB_MQTT_CONNECT, fault);
        return;
    }
    begin_session(session);
}

/* Other packets */

static struct rb_mqtt_fault take_disconnect(struct rb_mqtt_session *session,
                                            const struct rb_mqtt_packet *packet)
{
    if (rb_mqtt_has(&packet->properties, RB_MQTT_P_SESSION_EXPIRY)) {
        if (session->expiry_s == 0 && packet->properties.session_expiry_s > 0) {
            return (struct rb_mqtt_fault){ RB_MQTT_PROTOCOL_ERROR,
                                           "the session expiry interval was 0 in CONNECT" };
        }
        session->expiry_s = packet->properties.session_expiry_s;
    }
    if (packet->code == RB_MQTT_SUCCESS) {
        rb_mqtt_will_cancel(session);
    }
    rb_conn_want_end(session->conn, RB_CLOSE_CLIENT, false);
    return (struct rb_mqtt_fault){ 0 };
}

static struct rb_mqtt_fault carry_out(struct rb_mqtt_session *session,
                                      const struct rb_mqtt_packet *packet)
{
    switch ((enum rb_mqtt_type)packet->type) {
    case RB_MQTT_PUBLISH:
        return rb_mqtt_take_publish(session, packet);
    case RB_MQTT_DISCONNECT:
        return take_disconnect(session, packet);
    case RB_MQTT_PUBREL:
        rb_mqtt_take_pubrel(session, packet->id);
        break;
    case RB_MQTT_SUBSCRIBE:
    case RB_MQTT_UNSUBSCRIBE:
        rb_mqtt_job_begin(session, packet);
        break;
    case RB_MQTT_PINGREQ:
        rb_mqtt_answer(session, RB_MQTT_PINGRESP, 0, 0);
        break;
    default:
        rb_mqtt_take_ack(session, packet);
        break;
    }
    return (struct rb_mqtt_fault){ 0 };
}

static void trace(struct rb_conn *conn, const struct rb_mqtt_packet *packet)
{
    uint8_t topic[256];
    rb_conn_log(conn, RB_LOG_TRC, "<<- [%s %.*s%sQoS=%u pi=%u size=%zu]",
                rb_mqtt_type_name(packet->type),
                (int)rb_format_line(topic, sizeof(topic), packet->topic), (const char *)topic,
                packet->topic.len > 0 ? " " : "", packet->qos, packet->id, packet->payload.len);
}

/* False: a rate limit holds the packet back, and it must come again. */
static bool take_packet(struct rb_mqtt_session *session, struct rb_slice bytes)
{
    struct rb_conn *conn = session->conn;
    conn->client.last_in_ns = conn->core->now_ns;
    if (session->version == 0) {
        take_connect(session, bytes);
        return true;
    }
    struct rb_mqtt_packet packet;
    struct rb_mqtt_fault fault =
        rb_mqtt_read_packet(bytes, session->old ? RB_MQTT_V31 : session->version, &packet);
    if (fault.why == NULL) {
        if (conn->client.throttle != NULL && packet.type == RB_MQTT_PUBLISH &&
            !rb_throttle_pay(conn, (uint32_t)(packet.properties.bytes.len + packet.payload.len))) {
            return false;
        }
        if (conn->core->log->trace) {
            trace(conn, &packet);
        }
        conn->client.active_ns =
            packet.type == RB_MQTT_PINGREQ ? conn->client.active_ns : conn->client.last_in_ns;
        fault = carry_out(session, &packet);
    }
    if (fault.why != NULL) {
        refuse(session, packet.type, fault);
    }
    return true;
}

/* Input */

/* False: the connection ends. `size`: of the packet that begins with `first`; 0: not known yet. */
static bool may_take(struct rb_mqtt_session *session, uint8_t first, size_t size)
{
    const bool connects = session->version == 0;
    struct rb_mqtt_fault fault = { 0 };
    if (connects && first >> 4 != RB_MQTT_CONNECT) {
        fault =
            (struct rb_mqtt_fault){ RB_MQTT_PROTOCOL_ERROR, "the first packet must be CONNECT" };
    } else if (size == SIZE_MAX) {
        fault = (struct rb_mqtt_fault){ RB_MQTT_MALFORMED,
                                        "the remaining length has more than 4 bytes" };
    } else if (size >
               (connects ? session->conn->client.max_payload : rb_mqtt_packet_max(session))) {
        fault = (struct rb_mqtt_fault){ RB_MQTT_TOO_LARGE, "maximum payload exceeded" };
    }
    if (fault.why != NULL) {
        refuse(session, first >> 4, fault);
    }
    return fault.why == NULL;
}

static void drop_partial(struct rb_mqtt_session *session)
{
    session->mqtt->core->large_bytes -= session->large_bytes;
    session->large_bytes = 0;
    session->mqtt->core->buffers.other_bytes -= session->partial.cap;
    rb_out_deinit(&session->partial);
}

/* Collects a packet that comes in pieces. Memory follows the bytes that came, not those announced.
 * False: as take_packet(); its last piece is still in the input. */
static bool take_piece(struct rb_mqtt_session *session, struct rb_slice *input)
{
    struct rb_core *core = session->mqtt->core;
    struct rb_out *partial = &session->partial;
    size_t size = rb_mqtt_packet_size(rb_out_slice(partial));
    const size_t missing = size == 0 ? 1 : size - partial->len;
    const size_t len = missing < input->len ? missing : input->len;
    const size_t cap = partial->cap;
    rb_out_put(partial, rb_slice_of(input->ptr, len));
    core->buffers.other_bytes += partial->cap - cap;
    *input = rb_slice_of(input->ptr + len, input->len - len);
    if (session->version == 0 && partial->cap > CONNECT_SMALL_BYTES) {
        core->large_bytes += partial->cap - session->large_bytes;
        session->large_bytes = (uint32_t)partial->cap;
        partial->failed |= core->large_bytes > RB_UNKNOWN_LARGE_MAX;
    }
    if (partial->failed) {
        rb_mqtt_fail_memory(session);
        return true;
    }
    size = rb_mqtt_packet_size(rb_out_slice(partial));
    if (may_take(session, partial->bytes[0], size) && size == partial->len) {
        if (!take_packet(session, rb_out_slice(partial))) {
            partial->len -= len;
            *input = rb_slice_of(input->ptr - len, input->len + len);
            return false;
        }
        drop_partial(session);
    }
    return true;
}

static struct rb_unfinished unfinished(const struct rb_conn *conn)
{
    const struct rb_out *const partial = &conn->mqtt->partial;
    const size_t total = rb_mqtt_packet_size(rb_out_slice(partial));
    return (struct rb_unfinished){ .bytes = partial->cap,
                                   .missing_bytes = total - rb_min(total, partial->len),
                                   .grows = partial->cap < total };
}

static struct rb_slice parse(struct rb_conn *conn, struct rb_slice input)
{
    struct rb_mqtt_session *session = conn->mqtt;
    while (input.len > 0 && rb_conn_open(conn) && !conn->paused && !rb_conn_must_wait(conn)) {
        const size_t size = session->partial.len > 0 ? 0 : rb_mqtt_packet_size(input);
        if (size == 0 || size > input.len) {
            if (!take_piece(session, &input)) {
                break;
            }
        } else if (may_take(session, input.ptr[0], size)) {
            if (!take_packet(session, rb_slice_of(input.ptr, size))) {
                break;
            }
            input = rb_slice_of(input.ptr + size, input.len - size);
        }
    }
    return rb_conn_open(conn) ? input : RB_S("");
}

/* Timer, output and end */

static void on_client_timer(struct rb_conn *conn)
{
    struct rb_mqtt_session *session = conn->mqtt;
    struct rb_core *core = conn->core;
    if (!rb_conn_open(conn)) {
        return;
    }
    if (!conn->client.connected ||
        (conn->client.expires_ns != 0 && core->now_ns >= conn->client.expires_ns)) {
        rb_client_kind.timer(conn);
        return;
    }
    if (session->state == RB_MQTT_HELLO) {
        begin_session(session);
        return;
    }
    const uint64_t silence_ns = session->keep_alive_s * (RB_SECOND_NS + RB_SECOND_NS / 2);
    if (!conn->credit || conn->paused) {
        conn->client.last_in_ns =
            core->now_ns; /* the client may have sent something that is not read */
    }
    if (session->pubrel_ns != 0 && session->pubrel_ns <= core->now_ns) {
        rb_mqtt_repeat_pubrels(session);
    }
    if (rb_mqtt_is_in_doubt(session)) {
        rb_mqtt_wake(session);
    }
    const uint64_t due_ns =
        silence_ns == 0 ? core->now_ns + 3600 * RB_SECOND_NS : conn->client.last_in_ns + silence_ns;
    if (due_ns > core->now_ns) {
        const bool repeats = session->pubrel_ns != 0 && session->pubrel_ns < due_ns;
        rb_client_arm(conn, (repeats ? session->pubrel_ns : due_ns) - core->now_ns);
        return;
    }
    rb_counter_add(&core->stats.stale_conns, 1);
    rb_conn_log(conn, RB_LOG_DBG, "MQTT keep alive has passed");
    session->last_code = RB_MQTT_KEEP_ALIVE_TIMEOUT;
    rb_conn_want_end(conn, RB_CLOSE_STALE, false);
}

static void sent(struct rb_conn *conn)
{
    const struct rb_mqtt_session *session = conn->mqtt;
    if (!rb_list_empty(&session->backlog) || !rb_list_empty(&session->outbox)) {
        rb_mqtt_wake(conn->mqtt);
    }
}

static void end(struct rb_conn *conn)
{
    struct rb_mqtt_session *session = conn->mqtt;
    struct rb_budget *budget = conn->core->budget;
    rb_mqtt_write_last(session);
    rb_mqtt_session_detach(session);
    conn->mqtt = NULL;
    drop_partial(session);
    for (size_t i = 0; session->aliases != NULL && i < RB_MQTT_ALIAS_MAX; i++) {
        rb_slice_free(budget, &session->aliases[i]);
    }
    rb_free(budget, session->aliases, RB_MQTT_ALIAS_MAX * sizeof(*session->aliases));
    session->aliases = NULL;
    rb_client_kind.end(conn);
}

struct rb_conn_kind rb_mqtt_kind(void)
{
    struct rb_conn_kind kind = rb_client_kind;
    kind.parse = parse;
    kind.unfinished = unfinished;
    kind.write_msg = rb_mqtt_write_msg;
    kind.selects = rb_mqtt_selects;
    kind.queued_bytes = rb_mqtt_queued_bytes;
    kind.timer = on_client_timer;
    kind.may_pay = may_pay;
    kind.sent = sent;
    kind.verdict = take_verdict;
    kind.end = end;
    return kind;
}

/* As nats-server gives it for the login. Without one, a client has as long as a silent NATS client. */
static uint64_t connect_timeout_ns(const struct rb_conn *conn)
{
    const struct rb_core *core = conn->core;
    const struct rb_policy *policy = core->settings->policy;
    return !rb_policy_auth_required(policy, conn->client.type) ? core->options.ping_interval_ns
           : policy->mqtt_login.timeout_ns > 0 ? (uint64_t)policy->mqtt_login.timeout_ns
                                               : core->options.auth_timeout_ns;
}

void rb_mqtt_open(void *ctx, struct rb_conn *conn)
{
    struct rb_mqtt *mqtt = ctx;
    struct rb_mqtt_session *session = mqtt->stopping ? NULL : rb_mqtt_session_create(mqtt);
    if (session == NULL) {
        rb_conn_want_end(conn, mqtt->stopping ? RB_CLOSE_SHUTDOWN : RB_CLOSE_MEMORY, true);
        return;
    }
    session->conn = conn;
    session->packet_max = UINT32_MAX;
    conn->mqtt = session;
    conn->client.kind = &mqtt->kind;
    conn->client.verbose = false;
    rb_client_arm(conn, connect_timeout_ns(conn));
}
