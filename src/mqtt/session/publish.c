/* publish.c - messages from the client.
 *
 *   QoS 0  -> subscribers
 *   QoS 1  -> subscribers, stream -> PUBACK
 *   QoS 2  -> held (and stored, if the session persists) -> PUBREC
 *   PUBREL -> subscribers, stream -> the held copy is removed -> PUBCOMP
 *
 * 1. An answer leaves when its messages are durable, and after the answers to earlier packets.
 * 2. If it is unknown whether a message is stored, the connection ends, and the client repeats it.
 * 3. A message is stored as retained before subscribers get it, so that a new subscription finds it
 *    in one of the two ways.
 */
#include "mqtt/session/session.h"

#include <stdio.h>

#include "core/account/perms.h"
#include "core/client/shared.h"
#include "core/deliver/deliver.h"
#include "core/deliver/letter_guard.h"
#include "mqtt/wire/sparkplug.h"
#include "mqtt/wire/topic.h"
#include "proto/header.h"
#include "proto/subject.h"

#define H_SUBJECT "Nmqtt-Subject"
#define H_ONCE "Nmqtt-Id"
#define ID_IN_KEY_MAX 256
#define KEY_MAX (ID_IN_KEY_MAX + 8)
#define LOAD_BYTES (1u << 20)

struct answer {
    struct rb_list link;
    struct rb_mqtt_session *session;
    struct rb_mqtt_wait stores;
    uint32_t bytes;
    uint16_t id;
    uint8_t type, code; /* RB_MQTT_NO_PACKET: the client awaits none */
    bool releases;      /* the stored copy of a held message remains to be removed */
};

/** A message of QoS 2 that waits for its PUBREL. */
struct held {
    struct rb_mqtt_message *message;
    char once[RB_NUID_LEN + 1]; /* its id for duplicate detection */
    uint16_t id;
    uint8_t flags; /* RB_MSG_* */
    bool stored;
    bool unchecked; /* by the permissions */
};

/* Held messages */

static uint64_t held_hash(const void *item)
{
    return rb_map_hash_number(((const struct held *)item)->id);
}

static bool held_equal(const void *item, struct rb_slice key)
{
    return memcmp(&((const struct held *)item)->id, key.ptr, key.len) == 0;
}

static struct held *find_held(const struct rb_mqtt_session *session, uint16_t id)
{
    return rb_map_find(&session->held, rb_map_hash_number(id), rb_slice_of(&id, sizeof(id)));
}

static void free_held(struct rb_mqtt_session *session, struct held *held)
{
    session->held_bytes -= held->message == NULL ? 0 : held->message->payload.len;
    rb_mqtt_message_free(rb_mqtt_budget(session), held->message);
    rb_free(rb_mqtt_budget(session), held, sizeof(*held));
}

static void remove_held(struct rb_mqtt_session *session, struct held *held)
{
    if (held != NULL) {
        (void)rb_map_remove(&session->held, held_hash(held), held);
        free_held(session, held);
    }
}

static struct held *add_held(struct rb_mqtt_session *session, uint16_t id,
                             const struct rb_mqtt_message *message)
{
    struct held *held = rb_alloc(rb_mqtt_budget(session), sizeof(*held));
    if (held == NULL) {
        return NULL;
    }
    held->id = id;
    held->message = rb_mqtt_message_copy(rb_mqtt_budget(session), message, RB_S(""));
    session->held_bytes += held->message == NULL ? 0 : message->payload.len;
    if (held->message == NULL ||
        rb_map_insert(&session->held, rb_map_hash_number(id), held) != RB_OK) {
        free_held(session, held);
        return NULL;
    }
    return held;
}

/* `id` 0: all of the session. As in nats-server the client id is a token, if it can be one. */
static struct rb_slice held_key(const struct rb_mqtt_session *session, uint16_t id,
                                uint8_t out[KEY_MAX])
{
    bool plain = session->id.len <= ID_IN_KEY_MAX;
    for (size_t at = 0; plain && at < session->id.len; at++) {
        const uint8_t byte = session->id.ptr[at];
        plain = byte > ' ' && byte != 0x7f && byte != '.' && byte != '*' && byte != '>';
    }
    struct rb_writer writer = rb_writer_over(out, KEY_MAX);
    rb_write_slice(&writer, plain ? RB_S("") : RB_S(">"));
    rb_write_slice(&writer, plain ? session->id : rb_slice_text(session->hash));
    rb_write_u8(&writer, '.');
    if (id == 0) {
        rb_write_u8(&writer, '*');
    } else {
        rb_write_decimal(&writer, id);
    }
    return rb_slice_of(out, rb_writer_len(&writer));
}

/* The headers of the store begin with the subject. */
static void found_held(void *item, uint64_t seq, const struct rb_mqtt_message *stored)
{
    struct rb_mqtt_session *session = item;
    const struct rb_slice header = rb_mqtt_header(stored), mark = RB_S("\r\n" H_SUBJECT ":");
    const struct rb_slice once = rb_header_get(header, RB_S(H_ONCE));
    const uint8_t *end = memmem(header.ptr, header.len, mark.ptr, mark.len);
    struct rb_slice digits = stored->subject, token;
    struct rb_mqtt_message message = { .subject = rb_header_get(header, RB_S(H_SUBJECT)),
                                       .reply = rb_mqtt_read_facts(header).reply };
    uint64_t id = 0;
    (void)rb_slice_next_part(&digits, '.', &token);
    if (session->requests.result != RB_MQTT_DONE || end == NULL ||
        !rb_slice_decimal(digits, 5, &id) || find_held(session, (uint16_t)id) != NULL ||
        message.subject.len > RB_MQTT_TOPIC_MAX || !rb_subject_valid(message.subject) ||
        (message.reply.len > 0 && !rb_subject_valid(message.reply))) {
        session->held_seq = session->requests.result == RB_MQTT_DONE ? seq + 1 : session->held_seq;
        return;
    }
    struct rb_out payload = { .budget = rb_mqtt_budget(session) };
    rb_out_put(&payload, rb_slice_of(header.ptr, (size_t)(end - header.ptr)));
    rb_out_put(&payload, RB_S("\r\n\r\n"));
    message.header_len = (uint32_t)payload.len;
    rb_out_put(&payload, rb_mqtt_body(stored));
    message.payload = rb_out_slice(&payload);
    struct held *held = payload.failed ? NULL : add_held(session, (uint16_t)id, &message);
    rb_out_deinit(&payload);
    if (held == NULL) {
        session->requests.result = RB_MQTT_RETRY;
        return;
    }
    session->held_seq = seq + 1;
    session->stored_held = held->stored = true;
    if (once.len > 0) {
        (void)snprintf(held->once, sizeof(held->once), "%.*s", RB_S_ARG(once));
    } else { /* of nats-server, which asks the permissions only at the PUBREL */
        (void)snprintf(held->once, sizeof(held->once), "q2-%llu",
                       (unsigned long long)seq % 1000000000000000000);
        held->unchecked = true;
    }
}

static enum rb_mqtt_result held_read(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    if (answer->result == RB_MQTT_DONE && session->requests.result == RB_MQTT_DONE &&
        !answer->more) {
        session->held_seq = 0;
    }
    return answer->result;
}

void rb_mqtt_held_load(struct rb_mqtt_session *session)
{
    uint8_t key[KEY_MAX];
    struct rb_mqtt_call call = rb_mqtt_call_of(session, session, held_read);
    call.found = found_held;
    rb_mqtt_js_get(&session->account->js, RB_MQTT_HELD, held_key(session, 0, key),
                   session->held_seq, LOAD_BYTES, &call);
}

static enum rb_mqtt_result purged(void *item, const struct rb_mqtt_answer *answer)
{
    ((struct rb_mqtt_session *)item)->purges = answer->result != RB_MQTT_DONE;
    return answer->result;
}

void rb_mqtt_held_purge(struct rb_mqtt_session *session)
{
    uint8_t key[KEY_MAX];
    const struct rb_mqtt_call call = rb_mqtt_call_of(session, session, purged);
    rb_mqtt_js_purge(&session->account->js, RB_MQTT_HELD, held_key(session, 0, key), &call);
}

/* Answers */

static void report_failure(struct answer *answer)
{
    struct rb_mqtt_session *session = answer->session;
    struct rb_mqtt_js *js = &session->account->js;
    const bool tells = session->version == RB_MQTT_V5 && answer->type != RB_MQTT_PUBCOMP &&
                       answer->stores.result == RB_MQTT_REFUSED;
    if (answer->type == RB_MQTT_PUBREC) {
        remove_held(session, find_held(session, answer->id));
    }
    answer->code = RB_MQTT_QUOTA_EXCEEDED;
    if (!tells && answer->type != RB_MQTT_NO_PACKET) {
        rb_mqtt_fail(session, RB_MQTT_UNAVAILABLE, RB_CLOSE_INTERNAL, "message not stored",
                     js->why);
    } else if (session->conn != NULL && rb_core_may_log(js->core, &js->core->err_limit)) {
        rb_conn_log(session->conn, RB_LOG_ERR, "MQTT message not stored: %s", js->why);
    }
}

static void free_answer(struct answer *answer)
{
    struct rb_mqtt_session *session = answer->session;
    session->answer_count--;
    session->answer_bytes -= answer->bytes;
    rb_list_remove(&answer->link);
    rb_free(rb_mqtt_budget(session), answer, sizeof(*answer));
}

static void stores_done(struct rb_mqtt_wait *wait)
{
    struct answer *done = RB_CONTAINER(wait, struct answer, stores);
    struct rb_mqtt_session *session = done->session;
    if (done->releases && wait->result == RB_MQTT_DONE) {
        uint8_t key[KEY_MAX];
        done->releases = false;
        rb_mqtt_js_purge(&session->account->js, RB_MQTT_HELD, held_key(session, done->id, key),
                         &(struct rb_mqtt_call){ .wait = wait });
        return;
    }
    RB_LIST_EACH_SAFE (struct answer, answer, &session->answers, link) {
        if (answer->stores.count > 0) {
            break;
        }
        if (answer->stores.result != RB_MQTT_DONE) {
            report_failure(answer);
        }
        if (answer->type != RB_MQTT_NO_PACKET) {
            rb_mqtt_write_ack(session, answer->type, answer->id, answer->code);
        }
        free_answer(answer);
    }
    rb_mqtt_review_pause(session);
    if (session->answer_count == 0 && (session->job != NULL || session->conn == NULL)) {
        rb_mqtt_wake(session);
    }
}

/* The answer is held; rb_mqtt_wait_release() lets it go. NULL: the connection ends. */
static struct answer *add_answer(struct rb_mqtt_session *session, uint8_t type, uint16_t id,
                                 size_t bytes)
{
    struct answer *answer = rb_realloc(rb_mqtt_budget(session), NULL, 0, sizeof(*answer));
    if (answer == NULL) {
        rb_mqtt_fail_memory(session);
        return NULL;
    }
    *answer = (struct answer){ .session = session,
                               .stores = { .count = 1, .done = stores_done },
                               .bytes = (uint32_t)bytes,
                               .id = id,
                               .type = type };
    rb_list_append(&session->answers, &answer->link);
    session->answer_count++;
    session->answer_bytes += bytes;
    rb_mqtt_review_pause(session);
    return answer;
}

void rb_mqtt_answer(struct rb_mqtt_session *session, uint8_t type, uint16_t id, uint8_t code)
{
    struct answer *answer = add_answer(session, type, id, 0);
    if (answer != NULL) {
        answer->code = code;
        rb_mqtt_wait_release(&answer->stores, RB_MQTT_DONE);
    }
}

void rb_mqtt_inbound_init(struct rb_mqtt_session *session)
{
    rb_list_init(&session->answers);
    rb_map_init(&session->held, rb_mqtt_budget(session), 0, held_equal, held_hash);
}

void rb_mqtt_inbound_deinit(struct rb_mqtt_session *session)
{
    uint32_t at = 0;
    RB_LIST_EACH_SAFE (struct answer, answer, &session->answers, link) {
        free_answer(answer);
    }
    for (struct held *held; (held = rb_map_next(&session->held, &at)) != NULL;) {
        free_held(session, held);
    }
    rb_map_deinit(&session->held);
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
    if (session->conn == NULL || !session->accepted) { /* a will */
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

static void store_message(struct rb_mqtt_js *js, const struct rb_mqtt_message *message,
                          const char *once, const struct rb_mqtt_call *call)
{
    if (once[0] == '\0') {
        rb_mqtt_js_store(js, RB_MQTT_MESSAGES, message->subject, message, call);
        return;
    }
    struct rb_out lines = { .budget = js->core->budget };
    rb_out_printf(&lines, "Nats-Msg-Id: %s\r\n", once);
    rb_mqtt_js_store_with(js, RB_MQTT_MESSAGES, message->subject, message, &lines, call);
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
        store_message(&session->account->js, message, facts.qos == 2 ? once : "", call);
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

static bool is_internal(struct rb_slice subject)
{
    return rb_slice_starts(subject, RB_S("$MQTT."));
}

uint8_t rb_mqtt_admit(struct rb_mqtt_session *session, struct rb_mqtt_message *message,
                      uint8_t mapped[RB_MAPPED_MAX], uint8_t *ret_flags)
{
    struct rb_conn *conn = session->conn;
    const struct rb_op op = { .subject = message->subject,
                              .reply = message->reply,
                              .total_len = (uint32_t)message->payload.len };
    if (message->payload.len > conn->max_payload) {
        return RB_MQTT_TOO_LARGE;
    }
    if (!rb_client_admit(conn, &op, mapped, &message->subject, ret_flags)) {
        return RB_MQTT_NOT_AUTHORIZED;
    }
    if (is_internal(message->subject) || is_internal(message->reply)) {
        const bool own = is_internal(message->subject);
        rb_conn_violation(conn, own ? "Publish to" : "Publish with Reply of",
                          own ? message->subject : message->reply, RB_S(""), "");
        return RB_MQTT_NOT_AUTHORIZED;
    }
    return RB_MQTT_SUCCESS;
}

static void hold(struct rb_mqtt_session *session, uint16_t id,
                 const struct rb_mqtt_message *message, uint8_t flags)
{
    struct rb_core *core = session->mqtt->core;
    if ((session->version == RB_MQTT_V5 && session->held.count >= RB_MQTT_RECEIVE_MAX) ||
        session->held_bytes > core->options.max_pending) {
        rb_mqtt_fail(session, RB_MQTT_RECEIVE_EXCEEDED, RB_CLOSE_PROTOCOL, "PUBLISH",
                     "too many messages wait for their PUBREL");
        return;
    }
    struct held *held = add_held(session, id, message);
    struct answer *answer =
        held == NULL ? NULL : add_answer(session, RB_MQTT_PUBREC, id, message->payload.len);
    if (answer == NULL) {
        rb_mqtt_fail_memory(session);
        return;
    }
    held->flags = flags;
    held->stored = session->expiry_s > 0;
    if (held->stored) {
        uint8_t key[KEY_MAX];
        struct rb_out lines = { .budget = core->budget };
        session->stored_held = true;
        rb_nuid(core->env, held->once);
        rb_out_printf(&lines, H_SUBJECT ":%.*s\r\n" H_ONCE ":%s\r\n", RB_S_ARG(message->subject),
                      held->once);
        rb_mqtt_js_store_with(
            &session->account->js, RB_MQTT_HELD, held_key(session, id, key), message, &lines,
            &(struct rb_mqtt_call){ .wait = &answer->stores, .publisher = session->conn });
    }
    rb_mqtt_wait_release(&answer->stores, RB_MQTT_DONE);
}

/* Returns the answer, which is still held; NULL: the connection ends. */
static struct answer *store_for_answer(struct rb_mqtt_session *session, uint8_t type, uint16_t id,
                                       const struct rb_mqtt_message *message, const char *once)
{
    struct answer *answer = add_answer(session, type, id, message->payload.len);
    if (answer != NULL) {
        rb_mqtt_publish_stored(
            session, message, once,
            &(struct rb_mqtt_call){ .wait = &answer->stores, .publisher = session->conn });
    }
    return answer;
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
        hold(session, packet->id, message, flags);
    } else if (packet->qos == 0 && !packet->retain &&
               rb_sparkplug_kind(message->subject) != RB_SPARKPLUG_BIRTH) {
        rb_mqtt_publish_live(session, message, buf, flags);
    } else {
        struct answer *answer =
            store_for_answer(session, answers[packet->qos], packet->id, message, "");
        if (answer != NULL) {
            rb_mqtt_publish_live(session, message, buf, flags);
            rb_mqtt_wait_release(&answer->stores, RB_MQTT_DONE);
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
        (packet->topic.len > 0 && !rb_slice_set(budget, &session->aliases[alias - 1], *subject))) {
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
    if (packet->qos == 2 && find_held(session, packet->id) != NULL) {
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
    publish(session, packet, &message, buf);
    rb_buf_release(buf);
    return fault;
}

void rb_mqtt_take_pubrel(struct rb_mqtt_session *session, uint16_t id)
{
    struct held *held = find_held(session, id);
    if (held == NULL) {
        rb_mqtt_answer(session, RB_MQTT_PUBCOMP, id, RB_MQTT_ID_NOT_FOUND);
        return;
    }
    const struct rb_mqtt_message *message = held->message;
    const bool permitted =
        !held->unchecked || (!is_internal(message->subject) &&
                             rb_perms_publish(session->conn->perms, message->subject));
    struct answer *answer =
        permitted ? store_for_answer(session, RB_MQTT_PUBCOMP, id, message, held->once)
                  : add_answer(session, RB_MQTT_PUBCOMP, id, 0);
    if (answer == NULL) {
        return;
    }
    (void)rb_map_remove(&session->held, held_hash(held), held);
    if (permitted) {
        rb_mqtt_publish_live(session, message, NULL, held->flags);
    }
    answer->releases = held->stored;
    free_held(session, held);
    rb_mqtt_wait_release(&answer->stores, RB_MQTT_DONE);
}
