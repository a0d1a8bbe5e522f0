/* will.c - wills. One lies in memory while its connection lives, and in the record while its delay
 * runs. */
#include "mqtt/session/session.h"

#include <stdio.h>

#include "core/account/perms.h"
#include "core/client/shared.h"
#include "jwt/account.h"
#include "jwt/user.h"
#include "mqtt/wire/topic.h"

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

/* False: memory refused. */
static bool name_user(struct rb_mqtt_will *will, const struct rb_conn *conn)
{
    struct rb_budget *budget = conn->core->budget;
    if (conn->claims == NULL) {
        const struct rb_slice single =
            rb_policy_login_of(conn->core->settings->policy, conn->type)->user;
        return conn->identity_kind != RB_IDENTITY_USER || rb_slice_equal(conn->identity, single) ||
               rb_slice_set(budget, &will->user, conn->identity);
    }
    const struct rb_jwt *jwt = &conn->claims->jwt;
    will->issued_s = (uint64_t)jwt->issued_s;
    will->expires_s = (uint64_t)jwt->expires_s;
    will->scope = scope_of(conn->claims->scope_hash);
    will->by_default = conn->claims->permissions == NULL;
    return rb_slice_set(budget, &will->user, jwt->subject) &&
           rb_slice_set(budget, &will->issuer, jwt->issuer);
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
static bool is_withdrawn(const struct rb_mqtt_will *will, struct rb_account *account)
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

static void arm(struct rb_mqtt_session *session, struct rb_mqtt_message message)
{
    uint8_t mapped[RB_MAPPED_MAX], flags;
    char lines[64] = "";
    if (rb_mqtt_admit(session, &message, mapped, &flags) != RB_MQTT_SUCCESS ||
        message.subject.len == 0 || !name_user(&session->will, session->conn)) {
        return;
    }
    const uint32_t delay_s =
        session->will_delay_s < session->expiry_s ? session->will_delay_s : session->expiry_s;
    if (delay_s == 0) { /* the will reports the end of a connection whose JWT has expired, too */
        session->will.expires_s = 0;
    }
    session->will.due_ms = session->left_ms + delay_s * UINT64_C(1000);
    if (session->will_expires) {
        (void)snprintf(lines, sizeof(lines), RB_MQTT_H_EXPIRES ": %llu\r\n",
                       (unsigned long long)session->will.due_ms + session->will_expiry_s * 1000ull);
    }
    session->will.message =
        rb_mqtt_message_copy(rb_mqtt_budget(session), &message, rb_slice_text(lines));
}

void rb_mqtt_will_arm(struct rb_mqtt_session *session)
{
    /* With 3.1.1 nats-server takes a client that replaces itself for one that has not gone. */
    const bool replaced = session->conn->end_reason == RB_CLOSE_DUPLICATE_CLIENT_ID &&
                          session->version == RB_MQTT_V311;
    if (session->conn_will != NULL && session->accepted && !replaced) {
        arm(session, *session->conn_will);
    }
    rb_mqtt_will_cancel(session);
}

void rb_mqtt_will_publish(struct rb_mqtt_session *session)
{
    struct rb_mqtt_will *will = &session->will;
    if (will->message == NULL || will->published) {
        return;
    }
    /* Once a delayed one may be in the record, only who claims that publishes it. */
    const bool mine = will->due_ms <= session->left_ms ||
                      (session->unattended && session->requests.count == 0 && !session->released);
    if (mine && will->due_ms <= rb_mqtt_wall_ms(session->mqtt->core)) {
        will->published = true;
        if (is_withdrawn(will, session->account->js.account)) {
            will->withdrawn = true;
            return;
        }
        struct rb_mqtt_message message = *will->message;
        message.reply = rb_mqtt_read_facts(rb_mqtt_header(&message)).reply;
        rb_mqtt_publish_live(session, &message, NULL, 0);
    }
}

/* A full stream must not keep the session from deleting its consumers, which makes room. */
static enum rb_mqtt_result stored(void *item, const struct rb_mqtt_answer *answer)
{
    const struct rb_mqtt_js *js = item;
    if (answer->result != RB_MQTT_REFUSED) {
        return answer->result;
    }
    if (rb_core_may_log(js->core, &js->core->err_limit)) {
        rb_log_err(js->core->log, "MQTT will of account \"%.*s\" not stored: %s",
                   RB_S_ARG(js->account->name), js->why);
    }
    return RB_MQTT_DONE;
}

bool rb_mqtt_will_store(struct rb_mqtt_session *session)
{
    struct rb_mqtt_will *will = &session->will;
    if (!will->published) {
        return false;
    }
    if (will->storing || will->withdrawn) {
        rb_mqtt_will_drop(session);
        return false;
    }
    char once[RB_NODE_HASH_LEN + 32];
    const struct rb_mqtt_call call = rb_mqtt_call_of(session, &session->account->js, stored);
    (void)snprintf(once, sizeof(once), "will-%s-%llu", session->hash,
                   (unsigned long long)session->record_seq);
    will->storing = true;
    rb_mqtt_wait_hold(&session->requests);
    rb_mqtt_publish_stored(session, will->message, once, &call);
    rb_mqtt_wait_release(&session->requests, RB_MQTT_DONE);
    return true;
}
