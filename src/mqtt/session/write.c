/* write.c - the packets that the server sends. */
#include "mqtt/session/session.h"

#include "base/varint.h"
#include "core/account/perms.h"
#include "mqtt/wire/sparkplug.h"
#include "mqtt/wire/topic.h"

#define SCRATCH_KEEP_BYTES (64u << 10)
#define MORE_DELIVERIES 3 /* for the limit of a turn: each PUBLISH is converted by itself */
/* Of max_payload, for the headers that any message gets. */
#define HEADER_ROOM_BYTES 64
/* As nats-server: a topic of any length may come on top of max_payload. */
#define V311_EXTRA_BYTES (RB_MQTT_HEAD_MAX + 2 + UINT16_MAX + 2)
#define V311_QOS_REFUSED 0x10 /* nats-server's own return code */

struct rb_out *rb_mqtt_scratch(struct rb_mqtt *mqtt)
{
    if (mqtt->scratch.failed || mqtt->scratch.cap > SCRATCH_KEEP_BYTES) {
        rb_out_deinit(&mqtt->scratch);
    }
    mqtt->scratch.len = 0;
    return &mqtt->scratch;
}

size_t rb_mqtt_packet_max(const struct rb_mqtt_session *session)
{
    const size_t payload_max = session->conn->client.max_payload;
    return session->version == RB_MQTT_V311      ? payload_max + V311_EXTRA_BYTES
           : payload_max > 2 * HEADER_ROOM_BYTES ? payload_max - HEADER_ROOM_BYTES
                                                 : payload_max + (payload_max == 0);
}

static bool fits(const struct rb_mqtt_session *session, size_t len)
{
    return len <= RB_MQTT_LENGTH_MAX && 1 + rb_mqtt_varint_len(len) + len <= session->packet_max;
}

/* Writes a packet of two parts, also to a connection that ends. */
static void write_packet(struct rb_mqtt_session *session, uint8_t type, struct rb_slice head,
                         struct rb_slice rest)
{
    struct rb_conn *conn = session->conn;
    const size_t len = head.len + rest.len;
    if (!fits(session, len)) {
        return;
    }
    uint8_t *begin = rb_conn_reserve(conn, (uint32_t)(RB_MQTT_HEAD_MAX + len));
    if (begin == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    begin[0] = (uint8_t)(type << 4 | (type == RB_MQTT_PUBREL ? 2 : 0));
    uint8_t *at = mempcpy(rb_varint_put(begin + 1, len), head.ptr, head.len);
    at = mempcpy(at, rest.ptr, rest.len);
    rb_conn_commit(conn, (uint32_t)(at - begin));
    rb_conn_written(conn);
    if (conn->core->log->trace) {
        rb_conn_log(conn, RB_LOG_TRC, "->> [%s]", rb_mqtt_type_name(type));
    }
}

void rb_mqtt_write_ack(struct rb_mqtt_session *session, uint8_t type, uint16_t id, uint8_t code)
{
    const uint8_t bytes[] = { (uint8_t)(id >> 8), (uint8_t)id, code };
    const size_t len = type == RB_MQTT_PINGRESP                      ? 0
                       : session->version == RB_MQTT_V5 && code != 0 ? 3
                                                                     : 2;
    if (rb_mqtt_is_open(session)) {
        write_packet(session, type, rb_slice_of(bytes, len), RB_S(""));
    }
}

void rb_mqtt_write_suback(struct rb_mqtt_session *session, struct rb_mqtt_job *job)
{
    const bool v5 = session->version == RB_MQTT_V5, subscribes = job->type == RB_MQTT_SUBSCRIBE;
    const uint8_t head[] = { (uint8_t)(job->id >> 8), (uint8_t)job->id, 0 };
    if (!rb_mqtt_is_open(session)) {
        return;
    }
    for (uint32_t i = 0; !v5 && i < job->done_count; i++) {
        job->codes[i] = job->codes[i] < RB_MQTT_FAILED ? job->codes[i] : RB_MQTT_FAILED;
    }
    write_packet(session, subscribes ? RB_MQTT_SUBACK : RB_MQTT_UNSUBACK,
                 rb_slice_of(head, v5 ? 3 : 2),
                 rb_slice_of(job->codes, v5 || subscribes ? job->done_count : 0));
}

void rb_mqtt_write_connack(struct rb_mqtt_session *session)
{
    uint8_t bytes[32] = { session->present && !session->old, RB_MQTT_SUCCESS }, *at = bytes + 2;
    const struct rb_slice id =
        session->assigned_id && session->version == RB_MQTT_V5 ? session->id : RB_S("");
    if (session->version == RB_MQTT_V5) {
        at++;
        *at = RB_MQTT_P_RECEIVE_MAX;
        at = rb_mqtt_put_u16(at + 1, RB_MQTT_RECEIVE_MAX);
        *at = RB_MQTT_P_ALIAS_MAX;
        at = rb_mqtt_put_u16(at + 1, RB_MQTT_ALIAS_MAX);
        *at = RB_MQTT_P_PACKET_MAX;
        at = rb_mqtt_put_u32(at + 1, (uint32_t)rb_mqtt_packet_max(session));
        if (rb_mqtt_options(session->mqtt->core)->reject_qos2) {
            *at++ = RB_MQTT_P_QOS_MAX;
            *at++ = 1;
        }
        if (id.len > 0) {
            *at = RB_MQTT_P_ASSIGNED_ID;
            at = rb_mqtt_put_u16(at + 1, id.len);
        }
        bytes[2] = (uint8_t)((size_t)(at - bytes) - 3 + id.len);
    }
    write_packet(session, RB_MQTT_CONNACK, rb_slice_of(bytes, (size_t)(at - bytes)), id);
}

/* 0: the client has gone, or is not told. */
static uint8_t code_of(const struct rb_mqtt_session *session)
{
    switch (session->conn->client.end_reason) {
    case RB_CLOSE_AUTH:
    case RB_CLOSE_AUTH_TIMEOUT:
    case RB_CLOSE_AUTH_EXPIRED:
    case RB_CLOSE_REVOKED:
    case RB_CLOSE_MISSING_ACCOUNT:
    case RB_CLOSE_PROXY_REQUIRED:
    case RB_CLOSE_PROXY_NOT_TRUSTED:
        return RB_MQTT_NOT_AUTHORIZED;
    case RB_CLOSE_MAX_CONNS:
    case RB_CLOSE_ACCOUNT_CONNS:
    case RB_CLOSE_MAX_SUBS:
        return RB_MQTT_QUOTA_EXCEEDED;
    case RB_CLOSE_SHUTDOWN:
        return session->accepted ? RB_MQTT_SHUTTING_DOWN : RB_MQTT_UNAVAILABLE;
    case RB_CLOSE_DUPLICATE_CLIENT_ID:
        return session->accepted ? RB_MQTT_TAKEN_OVER : RB_MQTT_UNAVAILABLE;
    case RB_CLOSE_KICKED:
        return session->accepted ? RB_MQTT_ADMINISTRATIVE : RB_MQTT_UNAVAILABLE;
    default:
        return 0;
    }
}

/* 0: 3.1.1 closes without a CONNACK. */
static uint8_t return_code_of(uint8_t code)
{
    switch (code) {
    case RB_MQTT_BAD_VERSION:
        return 1;
    case RB_MQTT_BAD_CLIENT_ID:
        return 2;
    case RB_MQTT_UNAVAILABLE:
    case RB_MQTT_QUOTA_EXCEEDED:
        return 3;
    case RB_MQTT_BAD_USER:
        return 4;
    case RB_MQTT_NOT_AUTHORIZED:
        return 5;
    case RB_MQTT_QOS_UNSUPPORTED:
        return V311_QOS_REFUSED;
    default:
        return 0;
    }
}

void rb_mqtt_write_last(struct rb_mqtt_session *session)
{
    const bool v5 = session->version == RB_MQTT_V5;
    const uint8_t code = session->last_code != 0 ? session->last_code : code_of(session);
    const uint8_t bytes[] = { 0, v5 ? code : return_code_of(code), 0 };
    if (session->version == 0 || bytes[1] == 0 || session->conn->drop_output) {
        return;
    }
    if (!session->accepted) {
        write_packet(session, RB_MQTT_CONNACK, rb_slice_of(bytes, v5 ? 3 : 2), RB_S(""));
    } else if (v5) {
        /* Only a CONNACK may say "unavailable". */
        const uint8_t reason[] = { code == RB_MQTT_UNAVAILABLE ? RB_MQTT_BUSY : code, 0 };
        write_packet(session, RB_MQTT_DISCONNECT, rb_slice_of(reason, 2), RB_S(""));
    }
}

/* PUBLISH */

static void put_properties(struct rb_out *out, const struct rb_mqtt_message *message,
                           const struct rb_mqtt_sending *sending, uint64_t now_ms)
{
    const uint64_t expires_ms = sending->facts->expires_ms;
    uint8_t bytes[RB_MQTT_TOPIC_MAX], *at = bytes;
    if (expires_ms != 0) {
        const uint64_t left_s = expires_ms > now_ms ? (expires_ms - now_ms + 999) / 1000 : 0;
        *at = RB_MQTT_P_MESSAGE_EXPIRY;
        at = rb_mqtt_put_u32(at + 1, left_s < UINT32_MAX ? (uint32_t)left_s : UINT32_MAX);
    }
    if (sending->sub->id != 0) {
        *at = RB_MQTT_P_SUBSCRIPTION_ID;
        at = rb_varint_put(at + 1, sending->sub->id);
    }
    rb_out_put(out, rb_slice_of(bytes, (size_t)(at - bytes)));
    const struct rb_slice response = rb_mqtt_topic_of(message->reply, bytes);
    if (response.len > 0) {
        rb_mqtt_write_property(out, RB_MQTT_P_RESPONSE_TOPIC, response);
    }
    rb_mqtt_write_properties(out, rb_mqtt_header(message), sending->stored);
}

/* The core asks the permissions about a live message. One that has waited may have lost them. */
static bool is_permitted(struct rb_conn *conn, const struct rb_mqtt_message *message,
                         const struct rb_mqtt_sending *sending)
{
    if (conn->perms == NULL || sending->live != NULL) {
        return true;
    }
    if (rb_perms_subscribe(conn->perms, message->subject, sending->sub->group) == RB_SUB_DENIED) {
        return false;
    }
    if (sending->stored && !sending->retained && message->reply.len > 0 &&
        !rb_perms_publish(conn->perms, message->reply)) {
        rb_conn_allow_response(conn, message->reply);
    }
    return true;
}

static uint8_t first_byte(const struct rb_mqtt_message *message,
                          const struct rb_mqtt_sending *sending)
{
    const bool retain =
        sending->retained ||
        (sending->facts->retain && (sending->sub->options & RB_MQTT_O_RETAIN_AS_PUBLISHED) != 0) ||
        (!sending->stored && rb_slice_starts(message->subject, RB_S(RB_SPARKPLUG_CERTIFICATES)));
    return (uint8_t)(RB_MQTT_PUBLISH << 4 | sending->dup << 3 | sending->qos << 1 | retain);
}

/** The parts of a PUBLISH. */
struct packet_parts {
    struct rb_slice topic, properties, body;
    size_t len;  /* the remaining length */
    bool refers; /* to the body in the block of the core's delivery */
};

static bool put_publish(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                        const struct rb_mqtt_sending *sending, const struct packet_parts *parts)
{
    struct rb_conn *conn = session->conn;
    const size_t copied = parts->len - (parts->refers ? parts->body.len : 0);
    uint8_t *begin = rb_conn_reserve(conn, (uint32_t)(RB_MQTT_HEAD_MAX + copied));
    if (begin == NULL) {
        return false;
    }
    begin[0] = first_byte(message, sending);
    uint8_t *at = rb_mqtt_put_u16(rb_varint_put(begin + 1, parts->len), parts->topic.len);
    at = mempcpy(at, parts->topic.ptr, parts->topic.len);
    if (sending->qos > 0) {
        at = rb_mqtt_put_u16(at, sending->id);
    }
    if (session->version == RB_MQTT_V5) {
        at = rb_varint_put(at, parts->properties.len);
    }
    if (parts->properties.len > 0) {
        at = mempcpy(at, parts->properties.ptr, parts->properties.len);
    }
    if (!parts->refers && parts->body.len > 0) {
        at = mempcpy(at, parts->body.ptr, parts->body.len);
    }
    rb_conn_commit(conn, (uint32_t)(at - begin));
    return !parts->refers || (rb_delivery_share_payload(sending->live) &&
                              rb_conn_write_ref(conn, sending->live->shared,
                                                sending->live->shared_offset + message->header_len,
                                                (uint32_t)parts->body.len));
}

bool rb_mqtt_write_publish(const struct rb_mqtt_message *message,
                           const struct rb_mqtt_sending *sending)
{
    struct rb_mqtt_session *session = sending->sub->session;
    struct rb_conn *conn = session->conn;
    uint8_t topic[RB_MQTT_TOPIC_MAX];
    struct packet_parts parts = { .topic = rb_mqtt_topic_of(message->subject, topic),
                                  .body = rb_mqtt_body(message) };
    const uint64_t expires_ms = sending->facts->expires_ms;
    const bool death = rb_sparkplug_kind(message->subject) == RB_SPARKPLUG_DEATH;
    const uint64_t now_ms = expires_ms != 0 || death ? rb_mqtt_wall_ms(session->mqtt->core) : 0;
    if (!rb_mqtt_is_open(session) || parts.topic.len == 0 ||
        !is_permitted(conn, message, sending) ||
        (expires_ms != 0 && expires_ms < now_ms && sending->live == NULL && !sending->dup)) {
        return false;
    }
    struct rb_out *scratch = rb_mqtt_scratch(session->mqtt);
    parts.len = 2 + parts.topic.len + (sending->qos > 0 ? 2 : 0);
    if (session->version == RB_MQTT_V5) {
        put_properties(scratch, message, sending, now_ms);
        parts.len += rb_mqtt_varint_len(scratch->len) + scratch->len;
    }
    const size_t properties_len = scratch->len;
    if (death && rb_sparkplug_stamp(scratch, parts.body, now_ms)) {
        parts.body = rb_slice_of(scratch->bytes + properties_len, scratch->len - properties_len);
    }
    parts.properties = rb_slice_of(scratch->bytes, properties_len);
    parts.refers = sending->live != NULL && !death && parts.body.len >= RB_REFERENCE_BYTES;
    parts.len += parts.body.len;
    if (!fits(session, parts.len)) {
        return false;
    }
    if (scratch->failed || !put_publish(session, message, sending, &parts)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    conn->core->delivered += MORE_DELIVERIES;
    if (sending->live == NULL) { /* else the core does it, and may hold the publisher back */
        rb_conn_written(conn);
    }
    if (conn->core->log->trace) {
        rb_conn_log(conn, RB_LOG_TRC, "->> [PUBLISH %.*s QoS=%u pi=%u size=%zu]",
                    RB_S_ARG(parts.topic), sending->qos, sending->id, parts.body.len);
    }
    return true;
}
