/* publish.c - messages from the client.
 *
 *   QoS 0  -> subscribers
 *   QoS 1  -> subscribers, stream -> PUBACK
 *   QoS 2  -> held.c
 *
 * 1. An answer leaves when its messages are durable, and after the answers to earlier packets.
 * 2. If it stays unknown whether a message is stored, the connection ends, and the client repeats it.
 *    That holds for a retained one of QoS 0, too: its client will say its state again.
 * 3. A message is stored as retained before subscribers get it, so that a new subscription finds it
 *    in one of the two ways.
 */
#include "mqtt/session/inbound.h"

#include "base/steps.h"
#include "core/client/shared.h"
#include "core/deliver/deliver.h"
#include "core/deliver/letter_guard.h"
#include "core/deliver/publisher.h"
#include "mqtt/wire/sparkplug.h"
#include "mqtt/wire/topic.h"
#include "ringbus/budget.h"

#define RELEASE_STEPS 16 /* of the chore, for a message of QoS 2 to connected subscribers */

/* Answers */

static void report_failure(struct rb_mqtt_owed *owed)
{
    struct rb_mqtt_session *session = owed->session;
    struct rb_mqtt_js *js = &session->account->js;
    const bool goes_on = owed->stores.result == RB_MQTT_REFUSED &&
                         (owed->type == RB_MQTT_NO_PACKET ||
                          (session->version == RB_MQTT_V5 && owed->type != RB_MQTT_PUBCOMP));
    if (owed->type == RB_MQTT_PUBREC) {
        rb_mqtt_held_forget(session, owed->id);
    }
    owed->code = RB_MQTT_QUOTA_EXCEEDED;
    if (!goes_on) {
        rb_mqtt_fail(session, RB_MQTT_UNAVAILABLE, RB_CLOSE_INTERNAL, "message not stored",
                     js->why);
    } else if (session->conn != NULL && rb_core_may_log(js->core, &js->core->err_limit)) {
        rb_conn_log(session->conn, RB_LOG_ERR, "MQTT message not stored: %s", js->why);
    }
}

static void free_owed(struct rb_mqtt_owed *owed)
{
    struct rb_mqtt_session *session = owed->session;
    session->answer_count--;
    session->answer_bytes -= owed->bytes;
    rb_list_remove(&owed->link);
    rb_free(rb_mqtt_budget(session), owed, sizeof(*owed));
}

void rb_mqtt_answers_flush(struct rb_mqtt_session *session, uint32_t *steps)
{
    const struct rb_core *core = session->mqtt->core;
    if (session->answer_count == 0) {
        return;
    }
    while (session->answer_count > 0) {
        struct rb_mqtt_owed *owed = RB_CONTAINER(session->answers.next, struct rb_mqtt_owed, link);
        if (owed->stores.count > 0) {
            break;
        }
        if (owed->held != NULL) {
            if (steps == NULL || *steps == 0 || core->mail_tight ||
                (session->conn != NULL && session->conn->full_turn == core->turn)) {
                rb_mqtt_wake(session);
                break;
            }
            rb_steps_take(RELEASE_STEPS);
            *steps -= *steps < RELEASE_STEPS ? *steps : RELEASE_STEPS;
            owed->stores.count++; /* the message may bring other answers at once */
            rb_mqtt_release_end(owed, true);
        }
        if (owed->stores.result != RB_MQTT_DONE) {
            report_failure(owed);
        }
        if (owed->type != RB_MQTT_NO_PACKET) {
            rb_mqtt_write_ack(session, owed->type, owed->id, owed->code);
        }
        free_owed(owed);
    }
    rb_mqtt_review_pause(session);
    if (session->answer_count == 0 && (session->job != NULL || session->conn == NULL)) {
        rb_mqtt_wake(session);
    }
}

static void publish_stored(struct rb_mqtt_wait *wait)
{
    struct rb_mqtt_owed *owed = RB_CONTAINER(wait, struct rb_mqtt_owed, stores);
    if (owed->held == NULL || wait->result != RB_MQTT_DONE || !rb_mqtt_release_goes_on(owed)) {
        rb_mqtt_answers_flush(owed->session, NULL);
    }
}

struct rb_mqtt_owed *rb_mqtt_owe(struct rb_mqtt_session *session, uint8_t type, uint16_t id,
                                 size_t bytes)
{
    struct rb_mqtt_owed *owed = rb_realloc(rb_mqtt_budget(session), NULL, 0, sizeof(*owed));
    if (owed == NULL) {
        rb_mqtt_fail_memory(session);
        return NULL;
    }
    *owed = (struct rb_mqtt_owed){ .session = session,
                                   .stores = { .count = 1, .done = publish_stored },
                                   .bytes = (uint32_t)bytes,
                                   .id = id,
                                   .type = type };
    rb_list_append(&session->answers, &owed->link);
    session->answer_count++;
    session->answer_bytes += bytes;
    rb_mqtt_review_pause(session);
    return owed;
}

void rb_mqtt_answer(struct rb_mqtt_session *session, uint8_t type, uint16_t id, uint8_t code)
{
    struct rb_mqtt_owed *owed = rb_mqtt_owe(session, type, id, 0);
    if (owed != NULL) {
        owed->code = code;
        rb_mqtt_wait_release(&owed->stores, RB_MQTT_DONE);
    }
}

void rb_mqtt_inbound_init(struct rb_mqtt_session *session)
{
    rb_list_init(&session->answers);
    rb_mqtt_held_init(session);
}

void rb_mqtt_inbound_deinit(struct rb_mqtt_session *session)
{
    RB_LIST_EACH_SAFE (struct rb_mqtt_owed, owed, &session->answers, link) {
        if (owed->held != NULL) {
            rb_mqtt_release_end(owed, false);
        }
        free_owed(owed);
    }
    rb_mqtt_held_deinit(session);
    rb_mqtt_inbound_init(session);
}

/* To subscribers and streams */

/* The subject under which a birth message is kept; empty: it is none. */
static struct rb_slice certificate_of(struct rb_slice subject, uint8_t out[RB_MQTT_SUBJECT_MAX])
{
    struct rb_writer writer = rb_writer_over(out, RB_MQTT_SUBJECT_MAX);
    if (rb_sparkplug_kind(subject) != RB_SPARKPLUG_BIRTH) {
        return RB_S("");
    }
    rb_write_slice(&writer, RB_S(RB_SPARKPLUG_CERTIFICATES));
    rb_write_slice(&writer, subject);
    return rb_slice_of(out, writer.ok ? rb_writer_len(&writer) : 0);
}

void rb_mqtt_publish_live(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                          struct rb_buf *buf, uint8_t flags)
{
    struct rb_account *account = session->account->js.account;
    uint8_t bytes[RB_MQTT_SUBJECT_MAX];
    const struct rb_slice certificate = certificate_of(message->subject, bytes);
    if (certificate.len > 0 && message->payload.len > message->header_len) {
        (void)rb_account_publish(account, certificate, RB_S(""), 0, rb_mqtt_body(message));
    }
    if (session->conn == NULL || !session->accepted) { /* a will, or the client has left */
        (void)rb_letter_guard_publish(account,
                                      &(struct rb_msg){ .subject = message->subject,
                                                        .reply = message->reply,
                                                        .payload = message->payload,
                                                        .header_len = message->header_len,
                                                        .published_ns = account->core->now_ns });
        return;
    }
    const struct rb_op op = { .subject = message->subject,
                              .reply = message->reply,
                              .payload = message->payload,
                              .header_len = message->header_len,
                              .buf = buf };
    rb_client_publish(session->conn, &op, flags);
}

static void store_message(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                          const struct rb_mqtt_facts *facts, const char *once,
                          struct rb_mqtt_call call)
{
    struct rb_mqtt_js *js = &session->account->js;
    struct rb_out lines = { .budget = js->core->budget };
    call.lane = call.lane != NULL ? call.lane : &session->writer.lanes[RB_MQTT_LANE_MESSAGES];
    if (once[0] == '\0' && facts->expires_ms == 0) {
        rb_mqtt_js_store(js, RB_MQTT_MESSAGES, message->subject, message, &call);
        return;
    }
    if (once[0] != '\0') {
        rb_out_printf(&lines, "Nats-Msg-Id: %s\r\n", once);
    }
    if (facts->expires_ms != 0) {
        rb_mqtt_put_lifetime(&lines, js->core, facts->expires_ms, rb_mqtt_expired_s(facts->qos));
    }
    rb_mqtt_js_store_with(js, RB_MQTT_MESSAGES, message->subject, message, &lines, &call);
}

void rb_mqtt_publish_stored(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                            const char *once, const struct rb_mqtt_call *call)
{
    const struct rb_mqtt_facts facts = rb_mqtt_read_facts(rb_mqtt_header(message));
    uint8_t bytes[RB_MQTT_SUBJECT_MAX];
    struct rb_mqtt_message certificate = *message;
    certificate.subject = certificate_of(message->subject, bytes);
    if (certificate.subject.len > 0) {
        rb_mqtt_retain(session, &certificate, &facts, call);
    }
    if (facts.retain) {
        rb_mqtt_retain(session, message, &facts, call);
    }
    if (facts.qos > 0) {
        store_message(session, message, &facts, once, *call);
    }
}

void rb_mqtt_imported(struct rb_account *account, const struct rb_msg *msg)
{
    struct rb_budget *budget = account->core->budget;
    const struct rb_mqtt_message message = { .payload = msg->payload,
                                             .header_len = msg->header_len };
    if (msg->shown.len > 0 || rb_slice_starts(msg->subject, RB_S("$MQTT.")) ||
        !rb_slice_starts(rb_mqtt_header(&message), RB_S("NATS/1.0\r\n" RB_MQTT_H_QOS ":")) ||
        rb_mqtt_live_facts(msg).qos == 0) {
        return;
    }
    struct rb_out lines = { .budget = budget }, subject = { .budget = budget };
    if (msg->reply.len > 0) { /* the import has replaced it */
        rb_out_printf(&lines, RB_MQTT_H_REPLY ": %.*s\r\n", RB_S_ARG(msg->reply));
    }
    rb_out_put(&subject, RB_S(RB_MQTT_MESSAGES_PREFIX));
    rb_out_put(&subject, msg->subject);
    struct rb_mqtt_message *copy = rb_mqtt_message_copy(budget, &message, rb_out_slice(&lines));
    if (copy != NULL && !subject.failed && !lines.failed) {
        /* With the count of imports, so that a cycle of them ends. */
        (void)rb_deliver_publish(account, &(struct rb_msg){ .subject = rb_out_slice(&subject),
                                                            .payload = copy->payload,
                                                            .header_len = copy->header_len,
                                                            .import_count = msg->import_count,
                                                            .flags = msg->flags & RB_MSG_ANSWER,
                                                            .published_ns = msg->published_ns });
    }
    rb_mqtt_message_free(budget, copy);
    rb_out_deinit(&subject);
    rb_out_deinit(&lines);
}

/* PUBLISH and PUBREL */

struct rb_mqtt_fault rb_mqtt_check_message(const struct rb_mqtt_session *session,
                                           const struct rb_mqtt_packet *packet,
                                           struct rb_slice subject,
                                           uint8_t reply[RB_MQTT_SUBJECT_MAX],
                                           struct rb_mqtt_facts *ret_facts)
{
    *ret_facts = (struct rb_mqtt_facts){ .qos = packet->qos, .retain = packet->retain };
    if (packet->qos == 2 && rb_mqtt_options(session->mqtt->core)->reject_qos2) {
        return (struct rb_mqtt_fault){ RB_MQTT_QOS_UNSUPPORTED,
                                       "QoS 2 is refused by reject_qos2_publish" };
    }
    if (subject.len == 0) {
        return (struct rb_mqtt_fault){
            RB_MQTT_BAD_TOPIC,
            "the topic is empty or too long, or has a wildcard or a control character"
        };
    }
    if (rb_mqtt_has(&packet->properties, RB_MQTT_P_RESPONSE_TOPIC)) {
        ret_facts->reply = rb_mqtt_subject_of(packet->properties.response_topic, false, reply);
        if (ret_facts->reply.len == 0) {
            return (struct rb_mqtt_fault){ RB_MQTT_PROTOCOL_ERROR,
                                           "the response topic is no topic" };
        }
    }
    return (struct rb_mqtt_fault){ 0 };
}

struct rb_mqtt_fault rb_mqtt_name_publisher(const struct rb_mqtt_session *session,
                                            struct rb_mqtt_message *message,
                                            struct rb_buf **ret_buf)
{
    *ret_buf = nullptr;
    if (!session->conn->account->names_publishers) {
        return (struct rb_mqtt_fault){};
    }
    struct rb_msg msg = { .subject = message->subject,
                          .payload = message->payload,
                          .header_len = message->header_len };
    const enum rb_naming naming = rb_publisher_name(session->conn, &msg, ret_buf);
    message->payload = msg.payload;
    message->header_len = msg.header_len;
    if (naming == RB_NAMING_TOO_LARGE) {
        return (struct rb_mqtt_fault){
            RB_MQTT_TOO_LARGE, "with its publisher's name the message exceeds max_payload"
        };
    }
    /* The server has written the headers, so they are not malformed. */
    return naming == RB_NAMING_DONE && msg.header_len > 0
               ? (struct rb_mqtt_fault){}
               : (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED, "memory budget spent" };
}

uint8_t rb_mqtt_admit(struct rb_mqtt_session *session, struct rb_mqtt_message *message,
                      uint8_t mapped[RB_MAPPED_MAX], uint8_t *ret_flags)
{
    struct rb_conn *conn = session->conn;
    const struct rb_op op = { .subject = message->subject,
                              .reply = message->reply,
                              .total_len = (uint32_t)message->payload.len };
    if (message->payload.len > conn->client.max_payload) {
        return RB_MQTT_TOO_LARGE;
    }
    if (!rb_client_admit(conn, &op, mapped, &message->subject, ret_flags)) {
        return RB_MQTT_NOT_AUTHORIZED;
    }
    if (rb_mqtt_is_internal(message->subject) || rb_mqtt_is_internal(message->reply)) {
        const bool own = rb_mqtt_is_internal(message->subject);
        rb_conn_violation(conn, own ? "Publish to" : "Publish with Reply of",
                          own ? message->subject : message->reply, RB_S(""), "");
        return RB_MQTT_NOT_AUTHORIZED;
    }
    return RB_MQTT_SUCCESS;
}

static void publish(struct rb_mqtt_session *session, const struct rb_mqtt_packet *packet,
                    struct rb_mqtt_message *message, struct rb_buf *buf)
{
    static const uint8_t answers[] = { RB_MQTT_NO_PACKET, RB_MQTT_PUBACK, RB_MQTT_PUBREC };
    uint8_t mapped[RB_MAPPED_MAX], flags = 0;
    const uint8_t code = rb_mqtt_admit(session, message, mapped, &flags);
    if (code == RB_MQTT_TOO_LARGE) {
        rb_mqtt_fail(session, code, RB_CLOSE_MAX_PAYLOAD, "PUBLISH", "maximum payload exceeded");
    } else if (code != RB_MQTT_SUCCESS || message->subject.len == 0) {
        if (packet->qos > 0) {
            rb_mqtt_answer(session, answers[packet->qos], packet->id, code);
        }
    } else if (packet->qos == 2) {
        rb_mqtt_hold(session, packet->id, message, flags);
    } else if (packet->qos == 0 && !packet->retain &&
               rb_sparkplug_kind(message->subject) != RB_SPARKPLUG_BIRTH) {
        rb_mqtt_publish_live(session, message, buf, flags);
    } else {
        struct rb_mqtt_owed *owed =
            rb_mqtt_owe(session, answers[packet->qos], packet->id, message->payload.len);
        if (owed != NULL) {
            rb_mqtt_publish_stored(
                session, message, "",
                &(struct rb_mqtt_call){ .wait = &owed->stores, .publisher = session->conn });
            rb_mqtt_publish_live(session, message, buf, flags);
            rb_mqtt_wait_release(&owed->stores, RB_MQTT_DONE);
        }
    }
}

/* Sets *subject from the alias if the packet has no topic, and else the alias from it. */
static struct rb_mqtt_fault use_alias(struct rb_mqtt_session *session,
                                      const struct rb_mqtt_packet *packet, struct rb_slice *subject)
{
    struct rb_budget *budget = rb_mqtt_budget(session);
    const uint32_t alias = packet->properties.alias;
    if (alias == 0 || alias > RB_MQTT_ALIAS_MAX) {
        return (struct rb_mqtt_fault){ RB_MQTT_BAD_ALIAS,
                                       "the topic alias is 0 or above the maximum" };
    }
    if (session->aliases == NULL) {
        session->aliases = rb_alloc(budget, RB_MQTT_ALIAS_MAX * sizeof(*session->aliases));
    }
    if (session->aliases == NULL ||
        (packet->topic.len > 0 &&
         (!rb_budget_admits_request(budget, RB_MQTT_ALIAS_MAX * subject->len) ||
          !rb_slice_set(budget, &session->aliases[alias - 1], *subject)))) {
        rb_conn_report_memory(session->conn, RB_GROWTH_SESSIONS, "gets no more topic aliases");
        return (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED, "memory budget spent" };
    }
    *subject = session->aliases[alias - 1];
    return (struct rb_mqtt_fault){ RB_MQTT_PROTOCOL_ERROR, packet->topic.len + subject->len == 0
                                                               ? "the topic alias has no topic"
                                                               : NULL };
}

struct rb_mqtt_fault rb_mqtt_take_publish(struct rb_mqtt_session *session,
                                          const struct rb_mqtt_packet *packet)
{
    struct rb_mqtt *mqtt = session->mqtt;
    uint8_t subject[RB_MQTT_SUBJECT_MAX], reply[RB_MQTT_SUBJECT_MAX];
    struct rb_mqtt_message message = { .subject =
                                           rb_mqtt_subject_of(packet->topic, false, subject) };
    struct rb_mqtt_facts facts;
    struct rb_mqtt_fault fault = { 0 };
    if (rb_mqtt_has(&packet->properties, RB_MQTT_P_ALIAS)) {
        fault = use_alias(session, packet, &message.subject);
    }
    if (fault.why != NULL ||
        (fault = rb_mqtt_check_message(session, packet, message.subject, reply, &facts)).why !=
            NULL) {
        return fault;
    }
    if (packet->qos == 2 && rb_mqtt_is_held(session, packet->id)) {
        rb_mqtt_answer(session, RB_MQTT_PUBREC, packet->id, RB_MQTT_SUCCESS);
        return fault;
    }
    if (rb_mqtt_has(&packet->properties, RB_MQTT_P_MESSAGE_EXPIRY)) {
        facts.expires_ms =
            rb_mqtt_wall_ms(mqtt->core) + packet->properties.message_expiry_s * UINT64_C(1000);
    }
    if (session->no_local_count > 0) {
        facts.session = rb_slice_of(session->hash, RB_NODE_HASH_LEN);
    }
    struct rb_out *header = rb_mqtt_scratch(mqtt);
    rb_mqtt_write_header(header, &facts, packet->properties.bytes);
    struct rb_buf *buf =
        header->failed
            ? NULL
            : rb_buf_acquire(&mqtt->core->bufs, (uint32_t)(header->len + packet->payload.len));
    if (buf == NULL) {
        rb_mqtt_fail_memory(session);
        return fault;
    }
    memcpy(buf->data, header->bytes, header->len);
    memcpy(buf->data + header->len, packet->payload.ptr, packet->payload.len);
    buf->len = (uint32_t)(header->len + packet->payload.len);
    message.payload = rb_slice_of(buf->data, buf->len);
    message.header_len = (uint32_t)header->len;
    message.reply = facts.reply;
    struct rb_buf *named;
    if ((fault = rb_mqtt_name_publisher(session, &message, &named)).why == NULL) {
        publish(session, packet, &message, named != NULL ? named : buf);
    }
    rb_publisher_release(named);
    rb_buf_release(buf);
    return fault;
}
