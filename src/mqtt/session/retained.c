/* retained.c - retained messages. The stream is their only index: a subscription reads its own with
 * direct gets, as fast as the client takes them. */
#include "mqtt/session/session.h"

#include <sodium.h>

#include "base/base64.h"
#include "core/client/shared.h"
#include "json/tree.h"
#include "mqtt/wire/sparkplug.h"
#include "proto/header.h"

#define H_ORIGIN "Nmqtt-ROrigin"
#define H_SOURCE "Nmqtt-RSource"
#define LOADED_BYTES_MAX (1u << 20) /* of one session; as much again may be on its way */
#define REQUESTS_MAX 16             /* of one step */

/* Returns the name of a user of the configuration; empty: the message is of none. */
static struct rb_slice publisher_of(const struct rb_mqtt_session *session,
                                    const struct rb_mqtt_message *message)
{
    const struct rb_conn *conn = session->conn;
    if (message == session->will.message) {
        return session->will.issuer.len == 0 ? session->will.user : RB_S("");
    }
    return conn != NULL && conn->client.user != NULL &&
                   conn->client.identity_kind == RB_IDENTITY_USER
               ? conn->client.identity
               : RB_S("");
}

void rb_mqtt_put_lifetime(struct rb_out *lines, const struct rb_core *core, uint64_t expires_ms,
                          uint32_t more_s)
{
    const uint64_t now_ms = rb_mqtt_wall_ms(core);
    rb_out_printf(lines, "Nats-TTL: %llu\r\n",
                  more_s +
                      (unsigned long long)(expires_ms > now_ms ? expires_ms - now_ms : 0) / 1000);
}

void rb_mqtt_retain(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                    const struct rb_mqtt_facts *facts, const struct rb_mqtt_call *call)
{
    const struct rb_slice user = publisher_of(session, message);
    const bool removes = rb_mqtt_body(message).len == 0;
    struct rb_out lines = { .budget = rb_mqtt_budget(session) };
    rb_out_printf(&lines, RB_MQTT_H_RETAINED_FLAGS ":%s%x\r\n" H_ORIGIN ":%s\r\n",
                  removes ? "-" : "", (unsigned)facts->qos << 1 | 1, session->mqtt->origin);
    if (user.len > 0 && !rb_slice_starts(message->subject, RB_S(RB_SPARKPLUG_CERTIFICATES)) &&
        memchr(user.ptr, '\n', user.len) == NULL) {
        rb_out_printf(&lines, H_SOURCE ":%.*s\r\n", RB_S_ARG(user));
    }
    if (removes) {
        rb_out_put(&lines, RB_S(RB_MQTT_TOMBSTONE));
    } else if (facts->expires_ms != 0) {
        rb_mqtt_put_lifetime(&lines, session->mqtt->core, facts->expires_ms, 1);
    }
    rb_mqtt_store_fenced(session, RB_MQTT_RETAINED, message->subject, message, &lines, *call);
}

static enum rb_mqtt_result removed(void *item, const struct rb_mqtt_answer *answer)
{
    return RB_MQTT_DONE; /* also if a newer message has taken its place */
}

/* True if the message came through this server, from a user who may not publish it any more. */
static bool is_withdrawn(const struct rb_mqtt_account *account,
                         const struct rb_mqtt_message *message)
{
    const struct rb_mqtt_js *js = &account->js;
    const struct rb_slice header = rb_mqtt_header(message),
                          source = rb_header_get(header, RB_S(H_SOURCE));
    return source.len > 0 && js->core->settings->policy->callout == NULL &&
           rb_mqtt_body(message).len > 0 &&
           rb_mqtt_is_own_origin(account->mqtt, rb_header_get(header, RB_S(H_ORIGIN))) &&
           !rb_user_may_publish(js->account, source, message->subject);
}

void rb_mqtt_retained_review(struct rb_mqtt_account *account, uint64_t seq,
                             const struct rb_mqtt_message *message)
{
    struct rb_mqtt_js *js = &account->js;
    if (!is_withdrawn(account, message)) {
        return;
    }
    const struct rb_slice empty = RB_S("NATS/1.0\r\n\r\n");
    struct rb_out lines = { .budget = js->core->budget };
    rb_out_printf(&lines,
                  RB_MQTT_H_RETAINED_FLAGS ":-1\r\n" RB_MQTT_TOMBSTONE
                                           "Nats-Expected-Last-Subject-Sequence: %llu\r\n",
                  (unsigned long long)seq);
    rb_mqtt_js_store_with(
        js, RB_MQTT_RETAINED, message->subject,
        &(struct rb_mqtt_message){
            .subject = message->subject, .payload = empty, .header_len = (uint32_t)empty.len },
        &lines,
        &(struct rb_mqtt_call){ .wait = &account->sweeping, .answered = removed, .once = true });
}

/* Loading */

void rb_mqtt_retained_want(struct rb_mqtt_sub *sub, uint64_t seq)
{
    sub->retained_seq = seq;
    rb_list_remove(&sub->loading_link);
    rb_list_append(&sub->session->loading, &sub->loading_link);
}

/* Early releases of nats-server stored a document with the flags and the body. */
static void deliver_document(struct rb_mqtt_sub *sub, uint64_t seq,
                             const struct rb_mqtt_message *stored)
{
    json_t *document = rb_json_load(rb_mqtt_body(stored));
    const struct rb_slice text = rb_mqtt_json_text(json_object_get(document, "msg"));
    const uint8_t qos = rb_mqtt_json_number(json_object_get(document, "flags")) >> 1 & 3;
    struct rb_out out = { .budget = rb_mqtt_budget(sub->session) };
    size_t len = 0;
    rb_mqtt_write_header(&out, &(struct rb_mqtt_facts){ .qos = qos }, RB_S(""));
    if (text.len > 0 && rb_out_reserve(&out, text.len) &&
        rb_base64_decode(text, out.bytes + out.len, text.len, &len)) {
        rb_mqtt_deliver_retained(
            sub, seq,
            &(struct rb_mqtt_message){ .subject = stored->subject,
                                       .payload = rb_slice_of(out.bytes, out.len + len),
                                       .header_len = (uint32_t)out.len });
    }
    rb_out_deinit(&out);
    json_decref(document);
}

static void on_retained(void *item, uint64_t seq, const struct rb_mqtt_message *stored)
{
    struct rb_mqtt_sub *sub = item;
    struct rb_mqtt_message message = *stored;
    if (!rb_mqtt_is_open(sub->session)) {
        return;
    }
    sub->retained_seq = seq + 1;
    if (rb_header_get(rb_mqtt_header(stored), RB_S(RB_MQTT_H_RETAINED_FLAGS)).ptr == NULL) {
        deliver_document(sub, seq, stored);
    } else if (rb_mqtt_body(stored).len > 0 && !is_withdrawn(sub->session->account, stored) &&
               !(rb_mqtt_options(sub->session->mqtt->core)->reject_qos2 &&
                 rb_mqtt_read_facts(rb_mqtt_header(stored)).qos == 2)) {
        rb_mqtt_deliver_retained(sub, seq, &message);
    }
}

static enum rb_mqtt_result retained_loaded(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_sub *sub = item;
    if (answer->result == RB_MQTT_DONE && !answer->more && rb_mqtt_is_open(sub->session)) {
        sub->retained_seq = 0;
        rb_list_remove(&sub->loading_link);
        rb_mqtt_release_gone(sub, true, UINT64_MAX);
    }
    return answer->result;
}

bool rb_mqtt_retained_due(const struct rb_mqtt_session *session)
{
    return !rb_list_empty(&session->loading) && session->retained_bytes < LOADED_BYTES_MAX;
}

void rb_mqtt_retained_load(struct rb_mqtt_session *session)
{
    struct rb_mqtt_sub *subs[REQUESTS_MAX];
    uint32_t count = 0;
    for (struct rb_list *link = session->loading.next;
         link != &session->loading && count < REQUESTS_MAX; link = link->next) {
        subs[count++] = RB_CONTAINER(link, struct rb_mqtt_sub, loading_link);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct rb_mqtt_call call = rb_mqtt_call_of(session, subs[i], retained_loaded);
        call.found = on_retained;
        rb_mqtt_js_get(&session->account->js, RB_MQTT_RETAINED, subs[i]->subject,
                       subs[i]->retained_seq, LOADED_BYTES_MAX / count, &call);
    }
}
