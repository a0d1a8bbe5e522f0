/* restore.c - a session takes the state of its record; what record.c says about checks holds here. */
#include "mqtt/session/record.h"

#include <sodium.h>
#include <stdio.h>

#include "base/base64.h"
#include "proto/subject.h"

#define WILL_HEADER_MIN 12 /* the status line and the empty one */

static bool is_token(struct rb_slice text, size_t cap)
{
    return text.len < cap && rb_subject_valid(text) && !rb_subject_has_wildcard(text) &&
           memchr(text.ptr, '.', text.len) == NULL && memchr(text.ptr, '"', text.len) == NULL &&
           memchr(text.ptr, '\\', text.len) == NULL;
}

static bool restore_consumer(struct rb_mqtt_session *session, struct rb_mqtt_sub *sub,
                             const json_t *config)
{
    const struct rb_slice name = text_of(config, "durable_name"),
                          member = text_of(config, "member");
    const struct rb_slice shared = text_of(config, "shared");
    const bool is_shared = rb_subject_valid(shared) && is_token(member, RB_NUID_LEN + 1);
    if (!is_token(name, RB_MQTT_CONSUMER_NAME_MAX)) {
        return true;
    }
    if (sub != NULL && is_shared != (sub->group.len > 0)) {
        sub = NULL;
    } else if (sub != NULL) {
        sub->consumes = true;
    }
    struct rb_mqtt_consumer *consumer =
        rb_mqtt_consumer_add(session, sub, name, is_shared ? shared : RB_S(""));
    if (consumer == NULL) {
        return false;
    }
    consumer->memory = json_is_true(json_object_get(config, "mem_storage"));
    if (session->unattended) { /* it does not move the consumer */
        consumer->number = rb_mqtt_deliver_number(text_of(config, "deliver_subject"));
    }
    if (is_shared) {
        (void)snprintf(consumer->token, sizeof(consumer->token), "%.*s", RB_S_ARG(member));
    }
    return true;
}

/* `left`: the last owner wrote the record at its end, so what it says of sent messages holds. */
static void restore_options(struct rb_mqtt_sub *sub, const json_t *numbers, bool left)
{
    const uint64_t id = number_at(numbers, 1);
    rb_mqtt_sub_set_options(
        sub, (uint8_t)((number_at(numbers, 0) & ~(uint64_t)RB_MQTT_O_QOS) | rb_mqtt_sub_qos(sub)),
        id <= RB_MQTT_LENGTH_MAX ? (uint32_t)id : 0);
    if (left && json_array_size(numbers) > 2) {
        sub->resend_seq[false] = number_at(numbers, 2);
        sub->retained_seq = number_at(numbers, 3);
        sub->resend_seq[true] = number_at(numbers, 4);
    }
}

static bool restore_subs(struct rb_mqtt_session *session, json_t *record)
{
    json_t *const subs = session->present ? json_object_get(record, "subs") : NULL;
    json_t *const options = json_object_get(record, "options");
    json_t *const consumers = json_object_get(record, "cons");
    const char *sid;
    json_t *value;
    bool ok = true;
    json_object_foreach(subs, sid, value)
    {
        const uint64_t qos = rb_mqtt_json_number(value);
        ok = ok && (qos > 2 || rb_mqtt_sub_restore(session, rb_slice_text(sid), (uint8_t)qos));
    }
    json_object_foreach(options, sid, value)
    {
        struct rb_mqtt_sub *sub = rb_mqtt_sub_find(session, rb_slice_text(sid));
        if (sub != NULL) {
            restore_options(sub, value, number_of(record, "left") != 0);
        }
    }
    json_object_foreach(consumers, sid, value)
    {
        ok = ok && restore_consumer(session, rb_mqtt_sub_find(session, rb_slice_text(sid)), value);
    }
    return ok && restore_consumer(session, NULL, json_object_get(record, "pubrel"));
}

static bool restore_flight(struct rb_mqtt_session *session, const json_t *fields)
{
    const struct rb_slice ack = rb_mqtt_json_text(json_array_get(fields, 5));
    const struct rb_mqtt_delivery model = {
        .id = (uint16_t)number_at(fields, 0),
        .state = (uint8_t)number_at(fields, 1),
        .seq = number_at(fields, 2),
        .retained = number_at(fields, 3) != 0,
        .sub = rb_mqtt_sub_find(session, rb_mqtt_json_text(json_array_get(fields, 4))),
    };
    const bool acks = model.sub != NULL && ack.len <= RB_MQTT_ACK_SUBJECT_MAX &&
                      rb_slice_starts(ack, RB_S("$JS.ACK.")) && rb_subject_valid(ack);
    return rb_mqtt_flight_restore(session, &model, acks ? ack : RB_S(""));
}

/* A will that the claim has left in the record is due, unless the session is unattended. */
static bool restore_will(struct rb_mqtt_session *session, const json_t *will)
{
    const struct rb_slice text = text_of(will, "payload");
    struct rb_mqtt_message message = { .subject = text_of(will, "subject"),
                                       .header_len = (uint32_t)number_of(will, "header_len") };
    struct rb_out payload = { .budget = rb_mqtt_budget(session) };
    if (text.len == 0 || !rb_out_reserve(&payload, text.len)) {
        return text.len == 0;
    }
    const bool valid = rb_base64_decode(text, payload.bytes, payload.cap, &payload.len) &&
                       message.header_len >= WILL_HEADER_MIN && message.header_len <= payload.len &&
                       message.subject.len <= RB_MQTT_TOPIC_MAX &&
                       rb_subject_valid(message.subject);
    bool ok = true;
    if (valid) {
        message.payload = rb_out_slice(&payload);
        const json_t *lifetime = json_object_get(will, "lifetime");
        const struct rb_mqtt_will model = {
            .message = &message,
            .user = text_of(will, "user"),
            .issuer = text_of(will, "issuer"),
            .issued_s = number_of(will, "issued"),
            .expires_s = number_of(will, "expires"),
            .scope = number_of(will, "scope"),
            .by_default = number_of(will, "by_default") != 0,
            .step = number_of(will, "sent") == 2   ? RB_MQTT_WILL_STORED
                    : number_of(will, "sent") != 0 ? RB_MQTT_WILL_SENT
                                                   : RB_MQTT_WILL_WAITS,
            .due_ms = number_of(will, "due"),
            .epoch = number_of(will, number_of(will, "epoch") != 0 ? "epoch" : "due"),
        };
        ok = rb_mqtt_will_set(session, &model,
                              lifetime == NULL ? UINT64_MAX
                                               : (uint32_t)rb_mqtt_json_number(lifetime));
        session->will.due_ms = session->unattended ? session->will.due_ms : 0;
    }
    rb_out_deinit(&payload);
    return ok;
}

bool rb_mqtt_record_restore(struct rb_mqtt_session *session)
{
    json_t *record = session->record;
    json_t *flights = session->present ? json_object_get(record, "flights") : NULL;
    const bool pubrels = json_object_get(record, "pubrel") != NULL;
    bool ok =
        restore_subs(session, record) && restore_will(session, json_object_get(record, "will"));
    for (size_t i = 0; i < json_array_size(flights); i++) {
        ok = ok && restore_flight(session, json_array_get(flights, i));
    }
    session->held_seq = session->present && !session->unattended;
    session->pubrel_seq = session->present && pubrels;
    session->purges = session->clearing;
    session->dirty |= session->clearing || pubrels || json_object_get(record, "will") != NULL;
    json_decref(record);
    session->record = NULL;
    return ok;
}
