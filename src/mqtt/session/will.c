/* will.c - wills. The record has that of a living connection, so that another server can publish it, and that of an
 * ended one until it is out.
 *
 *   WAITS --due--> MARKED --the record says so--> [CHECKED] --subscribers--> SENT --streams--> STORING
 *   STORING --QoS 1 or 2--> STORED --the record says so; the sender ends--> ENDED
 *
 * 1. Only an owner whose write of the record has marked the will gives it to connected subscribers. So they get it once
 *    at most, and not from a server that its client has left for another one.
 * 2. Each owner that finds a marked will stores it, before it serves a client. The stream of the messages takes one of
 *    these writes, since the will is a sender of its own. That ends when the record tells the next owner not to store it.
 */
#include "mqtt/session/session.h"

#include <stdio.h>

#include "core/account/mapping.h"
#include "core/account/perms.h"
#include "core/client/shared.h"
#include "jwt/account.h"
#include "jwt/user.h"
#include "mqtt/wire/sparkplug.h"
#include "mqtt/wire/topic.h"
#include "proto/header.h"
#include "proto/reserved.h"

#define WILL_BYTES_MAX (128u << 10) /* with its headers; each write of the record repeats it */
#define ONCE_MAX (RB_NODE_HASH_LEN + 32)
#define STORE_LINES_MAX 1024 /* bytes of the headers that a stored will gains, without its user */

struct rb_mqtt_fault rb_mqtt_will_keep(struct rb_mqtt_session *session,
                                       const struct rb_mqtt_packet *packet)
{
    uint8_t subject[RB_MQTT_SUBJECT_MAX], reply[RB_MQTT_SUBJECT_MAX];
    struct rb_mqtt_message message = { .subject =
                                           rb_mqtt_subject_of(packet->topic, false, subject) };
    struct rb_mqtt_facts facts;
    struct rb_out payload = { .budget = rb_mqtt_budget(session) };
    struct rb_mqtt_fault fault =
        rb_mqtt_check_message(session, packet, message.subject, reply, &facts);
    if (fault.why != NULL) {
        return fault;
    }
    rb_mqtt_write_header(&payload, &facts, packet->properties.bytes);
    message.header_len = (uint32_t)payload.len;
    rb_out_put(&payload, packet->payload);
    if (payload.len > WILL_BYTES_MAX) {
        rb_out_deinit(&payload);
        return (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED, "will exceeds 128 KiB" };
    }
    message.payload = rb_out_slice(&payload);
    message.reply = facts.reply;
    session->conn_will =
        payload.failed ? NULL : rb_mqtt_message_copy(payload.budget, &message, RB_S(""));
    session->will_delay_s = packet->properties.will_delay_s;
    session->will_expiry_s = packet->properties.message_expiry_s;
    session->will_expires = rb_mqtt_has(&packet->properties, RB_MQTT_P_MESSAGE_EXPIRY);
    rb_out_deinit(&payload);
    return session->conn_will != NULL
               ? fault
               : (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED, "memory budget spent" };
}

void rb_mqtt_will_cancel(struct rb_mqtt_session *session)
{
    rb_mqtt_message_free(rb_mqtt_budget(session), session->conn_will);
    session->conn_will = NULL;
}

void rb_mqtt_will_drop(struct rb_mqtt_session *session)
{
    rb_mqtt_message_free(rb_mqtt_budget(session), session->will.message);
    rb_slice_free(rb_mqtt_budget(session), &session->will.user);
    rb_slice_free(rb_mqtt_budget(session), &session->will.issuer);
    session->will = (struct rb_mqtt_will){ .message = NULL };
}

/* Never 0, and small enough for a number in JSON. */
static uint64_t scope_of(uint64_t scope_hash)
{
    return (scope_hash >> 16) + 1;
}

/* The names are borrowed. */
static void name_user(struct rb_mqtt_will *will, const struct rb_conn *conn)
{
    if (conn->client.claims == NULL) {
        const struct rb_slice single =
            rb_policy_login_of(conn->core->settings->policy, conn->client.type)->user;
        if (conn->client.identity_kind == RB_IDENTITY_USER &&
            !rb_slice_equal(conn->client.identity, single)) {
            will->user = conn->client.identity;
        }
        return;
    }
    const struct rb_jwt *jwt = &conn->client.claims->jwt;
    will->issued_s = (uint64_t)jwt->issued_s;
    will->expires_s = (uint64_t)jwt->expires_s;
    will->scope = scope_of(conn->client.claims->scope_hash);
    will->by_default = conn->client.claims->permissions == NULL;
    will->user = jwt->subject;
    will->issuer = jwt->issuer;
}

static bool is_denied_by_default(const struct rb_account *account, struct rb_slice subject)
{
    const struct rb_permissions *source = rb_account_claims(account)->default_permissions;
    struct rb_perms *perms;
    if (source == NULL || rb_perms_create(account->core->budget, source, &perms) != RB_OK) {
        return false;
    }
    const bool denied = !rb_perms_publish(perms, subject);
    rb_perms_release(perms);
    return denied;
}

/* True if the user is gone, or has lost the permission. */
static bool is_will_withdrawn(const struct rb_mqtt_will *will, struct rb_account *account)
{
    const struct rb_jwt_account *claims = rb_account_claims(account);
    const struct rb_jwt jwt = { .subject = will->user,
                                .issued_s = (int64_t)will->issued_s,
                                .expires_s = (int64_t)will->expires_s };
    if (will->issuer.len == 0) {
        return will->user.len > 0 &&
               !rb_user_may_publish(account, will->user, will->message->subject);
    }
    const int64_t now_s = (int64_t)(rb_mqtt_wall_ms(account->core) / 1000);
    const bool expired = rb_jwt_has_expired(&jwt, now_s);
    if (expired || claims == NULL) {
        return expired;
    }
    const struct rb_jwt_signer *signer = rb_jwt_signer(claims, will->issuer);
    return signer == NULL || (will->scope != 0 && will->scope != scope_of(signer->scope_hash)) ||
           rb_jwt_has_expired(&claims->jwt, now_s) ||
           rb_jwt_is_revoked(claims->revocations, &jwt) ||
           (will->by_default && is_denied_by_default(account, will->message->subject));
}

bool rb_mqtt_will_set(struct rb_mqtt_session *session, const struct rb_mqtt_will *model,
                      uint64_t lifetime_s)
{
    struct rb_budget *budget = rb_mqtt_budget(session);
    struct rb_mqtt_will *will = &session->will;
    char lines[64] = "";
    if (lifetime_s != UINT64_MAX) {
        (void)snprintf(lines, sizeof(lines), RB_MQTT_H_EXPIRES ": %llu\r\n",
                       (unsigned long long)model->due_ms + lifetime_s * 1000ull);
    }
    rb_mqtt_will_drop(session);
    *will = *model;
    will->user = will->issuer = (struct rb_slice){ NULL, 0 };
    will->message = rb_mqtt_message_copy(budget, model->message, rb_slice_text(lines));
    if (will->message == NULL || !rb_slice_set(budget, &will->user, model->user) ||
        !rb_slice_set(budget, &will->issuer, model->issuer)) {
        rb_mqtt_will_drop(session);
    }
    return will->message != NULL;
}

/* Its `due_ms` is the delay. */
static struct rb_mqtt_will will_of(const struct rb_mqtt_session *session,
                                   struct rb_mqtt_message *message)
{
    const uint32_t delay_s =
        session->will_delay_s < session->expiry_s ? session->will_delay_s : session->expiry_s;
    struct rb_mqtt_will will = { .message = message,
                                 .due_ms = delay_s * UINT64_C(1000),
                                 .epoch = session->epoch };
    name_user(&will, session->conn);
    if (delay_s == 0) { /* the will reports the end of a connection whose JWT has expired, too */
        will.expires_s = 0;
    }
    return will;
}

/* False: the mappings drop it. */
static bool map_will(const struct rb_mqtt_session *session, uint8_t mapped[RB_MAPPED_MAX],
                     struct rb_mqtt_message *message)
{
    const struct rb_conn *conn = session->conn;
    size_t len = 0;
    *message = *session->conn_will;
    const enum rb_mapped mapping =
        rb_mappings_apply(conn->account->mappings, message->subject, rb_env_random(conn->core->env),
                          mapped, RB_MAPPED_MAX, &len);
    message->subject = mapping == RB_MAPPED ? rb_slice_of(mapped, len) : message->subject;
    return mapping != RB_MAPPED_DROPPED;
}

/* As rb_mqtt_admit(), which would count the message, and log it if it is denied. */
static bool is_allowed(const struct rb_conn *conn, const struct rb_mqtt_message *message)
{
    return !rb_mqtt_is_internal(message->subject) && !rb_mqtt_is_internal(message->reply) &&
           !rb_reserved_gateway(message->subject) &&
           !rb_slice_starts(message->subject, RB_S("$NRG.")) &&
           !rb_reserved_reply(message->reply) && rb_perms_publish(conn->perms, message->subject);
}

bool rb_mqtt_will_preview(const struct rb_mqtt_session *session, uint8_t mapped[RB_MAPPED_MAX],
                          struct rb_mqtt_message *message, struct rb_mqtt_will *ret_will)
{
    const struct rb_conn *conn = session->conn;
    if (conn == NULL || session->conn_will == NULL || !map_will(session, mapped, message)) {
        return false;
    }
    *ret_will = will_of(session, message);
    return message->payload.len <= conn->client.max_payload && is_allowed(conn, message);
}

/* The will is older than the login, which names its publisher. */
static struct rb_mqtt_fault name_will(struct rb_mqtt_session *session)
{
    struct rb_mqtt_message message = *session->conn_will;
    struct rb_buf *buf;
    const struct rb_mqtt_fault fault = rb_mqtt_name_publisher(session, &message, &buf);
    if (buf == nullptr) {
        return fault;
    }
    struct rb_mqtt_message *const named =
        rb_mqtt_message_copy(rb_mqtt_budget(session), &message, RB_S(""));
    rb_buf_release(buf);
    rb_mqtt_will_cancel(session);
    session->conn_will = named;
    return named != nullptr
               ? fault
               : (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED, "memory budget spent" };
}

static struct rb_mqtt_fault check_will(const struct rb_mqtt_session *session)
{
    struct rb_conn *conn = session->conn;
    uint8_t mapped[RB_MAPPED_MAX];
    struct rb_mqtt_message message;
    if (!map_will(session, mapped, &message)) {
        return (struct rb_mqtt_fault){ 0 };
    }
    const struct rb_mqtt_will will = will_of(session, &message);
    const struct rb_mqtt_facts facts = rb_mqtt_read_facts(rb_mqtt_header(&message));
    const bool stores =
        facts.qos > 0 || facts.retain || rb_sparkplug_kind(message.subject) == RB_SPARKPLUG_BIRTH;
    if (message.payload.len > conn->client.max_payload) {
        return (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED, "will exceeds max_payload" };
    }
    if (stores && message.header_len + STORE_LINES_MAX + will.user.len > RB_HEADER_STORED_MAX) {
        return (struct rb_mqtt_fault){ RB_MQTT_QUOTA_EXCEEDED,
                                       "properties of the will exceed 63 KiB" };
    }
    if (is_allowed(conn, &message) && !is_will_withdrawn(&will, conn->account)) {
        return (struct rb_mqtt_fault){ 0 };
    }
    if (session->version == RB_MQTT_V5) {
        return (struct rb_mqtt_fault){ RB_MQTT_NOT_AUTHORIZED, "the will is forbidden" };
    }
    if (rb_core_may_log(conn->core, &conn->core->err_limit)) { /* nats-server accepts the client */
        rb_conn_log(conn, RB_LOG_ERR,
                    "MQTT CONNECT: the will is forbidden, and is dropped when due");
    }
    return (struct rb_mqtt_fault){ 0 };
}

struct rb_mqtt_fault rb_mqtt_will_check(struct rb_mqtt_session *session)
{
    if (session->conn_will == nullptr) {
        return (struct rb_mqtt_fault){};
    }
    const struct rb_mqtt_fault fault = name_will(session);
    return fault.why != nullptr ? fault : check_will(session);
}

static void arm_will(struct rb_mqtt_session *session, struct rb_mqtt_message message)
{
    uint8_t mapped[RB_MAPPED_MAX], flags;
    if (rb_mqtt_admit(session, &message, mapped, &flags) == RB_MQTT_SUCCESS &&
        message.subject.len > 0) {
        struct rb_mqtt_will will = will_of(session, &message);
        will.due_ms += session->left_ms;
        (void)rb_mqtt_will_set(session, &will,
                               session->will_expires ? session->will_expiry_s : UINT64_MAX);
    }
}

void rb_mqtt_will_arm(struct rb_mqtt_session *session)
{
    if (session->conn_will != NULL && session->accepted) {
        arm_will(session, *session->conn_will);
    }
    rb_mqtt_will_cancel(session);
}

/* A full stream must not keep the session from deleting its consumers, which makes room. */
static enum rb_mqtt_result stored(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    const struct rb_mqtt_js *js = &session->account->js;
    if (answer->result == RB_MQTT_RETRY) {
        session->will.step = RB_MQTT_WILL_SENT;
        return RB_MQTT_RETRY;
    }
    if (answer->result == RB_MQTT_REFUSED && rb_core_may_log(js->core, &js->core->err_limit)) {
        rb_log_err(js->core->log, "MQTT will of account \"%.*s\" not stored: %s",
                   RB_S_ARG(js->account->name), js->why);
    }
    return RB_MQTT_DONE;
}

/* `once` becomes its id for duplicate detection. */
static uint64_t sender_of(const struct rb_mqtt_session *session, char once[ONCE_MAX])
{
    (void)snprintf(once, ONCE_MAX, "will-%s-%llu", session->hash,
                   (unsigned long long)session->will.epoch);
    return rb_slice_hash(rb_slice_text(once));
}

/* A leader that keeps no senders refuses it. */
static enum rb_mqtt_result will_ended(void *item, const struct rb_mqtt_answer *answer)
{
    if (answer->result == RB_MQTT_RETRY) {
        return RB_MQTT_RETRY;
    }
    ((struct rb_mqtt_session *)item)->will.step = RB_MQTT_WILL_ENDED;
    return RB_MQTT_DONE;
}

/* Invariant 2. */
static void store_will(struct rb_mqtt_session *session)
{
    struct rb_mqtt_will *will = &session->will;
    struct rb_mqtt_lane *lane = &session->writer.lanes[RB_MQTT_LANE_WILL];
    char once[ONCE_MAX];
    rb_mqtt_writer_mend(&session->writer);
    lane->sender = sender_of(session, once);
    will->step = RB_MQTT_WILL_STORING; /* unless an answer objects */
    rb_mqtt_wait_hold(&session->stores);
    rb_mqtt_publish_stored(session, will->message, once,
                           &(struct rb_mqtt_call){ .wait = &session->stores,
                                                   .item = session,
                                                   .answered = stored,
                                                   .lane = lane,
                                                   .number = 1 });
    rb_mqtt_wait_release(&session->stores, RB_MQTT_DONE);
}

static void publish_will(struct rb_mqtt_session *session)
{
    struct rb_mqtt_message message = *session->will.message;
    message.reply = rb_mqtt_read_facts(rb_mqtt_header(&message)).reply;
    store_will(session);
    rb_mqtt_publish_live(session, &message, NULL, 0);
}

bool rb_mqtt_will_step(struct rb_mqtt_session *session)
{
    struct rb_mqtt_will *will = &session->will;
    const struct rb_core *core = session->mqtt->core;
    if (will->message == NULL ||
        (will->step == RB_MQTT_WILL_WAITS && will->due_ms > rb_mqtt_wall_ms(core))) {
        return false;
    }
    const bool over = will->step == RB_MQTT_WILL_STORING ||
                      (will->step < RB_MQTT_WILL_STORING &&
                       is_will_withdrawn(will, session->account->js.account));
    if (over && will->step >= RB_MQTT_WILL_SENT &&
        rb_mqtt_read_facts(rb_mqtt_header(will->message)).qos > 0) {
        will->step = RB_MQTT_WILL_STORED;
        session->dirty = true;
    } else if (over || will->step == RB_MQTT_WILL_ENDED) {
        rb_mqtt_will_drop(session);
        session->dirty = true;
        return false;
    }
    if (will->step == RB_MQTT_WILL_WAITS) {
        will->step = RB_MQTT_WILL_MARKED;
        will->marked_ns = core->now_ns;
        rb_mqtt_record_save(session, false);
    } else if (will->step == RB_MQTT_WILL_SENT) {
        store_will(session);
    } else if (session->dirty) { /* the record lacks its step */
        rb_mqtt_record_save(session, false);
    } else if (will->step == RB_MQTT_WILL_STORED) {
        char once[ONCE_MAX];
        rb_mqtt_js_end(&session->account->js, &session->writer, sender_of(session, once),
                       rb_mqtt_call_of(session, session, will_ended));
    } else if (will->step == RB_MQTT_WILL_MARKED &&
               core->now_ns > will->marked_ns + RB_MQTT_EVICT_NS / 2) {
        will->step = RB_MQTT_WILL_CHECKED; /* the server may have stood still since that write */
        session->unsure = true;
        rb_mqtt_wake(session);
    } else {
        publish_will(session);
    }
    return true;
}
