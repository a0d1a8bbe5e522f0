/* check.c - the rules of a session. With slow checks they are asserted before and after each step. */
#include "mqtt/session/inbound.h"

struct tally {
    uint32_t counted, exact, ids, indexed;
};

static void check_deliveries(const struct rb_mqtt_session *session, const struct rb_list *list,
                             struct tally *tally)
{
    RB_LIST_EACH (const struct rb_mqtt_delivery, delivery, list, link) {
        const bool in_outbox =
            delivery->state == RB_MQTT_RESERVED || delivery->state == RB_MQTT_RELEASING;
        rb_assert(delivery->session == session && in_outbox == (list == &session->outbox));
        rb_assert(delivery->id != 0 || delivery->state == RB_MQTT_QUEUED);
        rb_assert(delivery->qos == 2 || delivery->state <= RB_MQTT_SENT);
        tally->counted += delivery->counted;
        tally->exact += delivery->counted && delivery->qos == 2;
        tally->ids += delivery->id != 0;
        tally->indexed += delivery->indexed;
    }
}

static void check_outbound(const struct rb_mqtt_session *session)
{
    struct tally tally = { 0 };
    check_deliveries(session, &session->flights, &tally);
    check_deliveries(session, &session->outbox, &tally);
    RB_LIST_EACH (const struct rb_mqtt_sub, sub, &session->backlog, backlog_link) {
        rb_assert(sub->session == session && (sub->consumer == NULL || sub->consumer->sub == sub));
        check_deliveries(session, &sub->retained, &tally);
        check_deliveries(session, &sub->queue, &tally);
    }
    rb_assert(tally.counted == session->flight_count && tally.exact == session->exact_count);
    rb_assert(tally.ids == session->by_id.count && tally.indexed == session->by_seq.count);
}

static void check_inbound(const struct rb_mqtt_session *session)
{
    uint32_t count = 0, request_count = session->stores.count;
    uint64_t bytes = 0;
    RB_LIST_EACH (const struct rb_mqtt_owed, owed, &session->answers, link) {
        rb_assert(owed->held == NULL || owed->type == RB_MQTT_PUBCOMP);
        count++;
        bytes += owed->bytes;
        request_count += owed->stores.count;
    }
    rb_assert(count == session->answer_count && bytes == session->answer_bytes);
    rb_assert(rb_list_count(&session->held_list) == session->held.count);
    /* Somebody waits for each write, and only a session that has claimed its record has any. */
    const uint32_t write_count = rb_mqtt_check_writer(&session->writer);
    rb_assert(write_count <= request_count);
    rb_assert(write_count == 0 || (session->state >= RB_MQTT_ACTIVE && !session->released));
}

void rb_mqtt_check_session(const struct rb_mqtt_session *session)
{
    const bool owns = session->state >= RB_MQTT_RESTORE && session->state <= RB_MQTT_LEAVE;
    rb_assert((session->account == NULL) == (session->state == RB_MQTT_HELLO) ||
              session->state == RB_MQTT_END);
    rb_assert(session->conn == NULL ||
              (session->conn->mqtt == session && !session->unattended &&
               session->state != RB_MQTT_LEAVE && session->state != RB_MQTT_SLEEP));
    rb_assert(!owns || session->writer.number != 0);
    rb_assert((int32_t)(session->save_count - session->saved_count) >= 0);
    rb_assert(session->will.message != NULL || session->will.step == RB_MQTT_WILL_WAITS);
    /* A client is served only when the will of the connection before it is out. */
    rb_assert(session->will.message == NULL || session->conn == NULL || !session->accepted);
    RB_LIST_EACH (const struct rb_mqtt_consumer, consumer, &session->changing, link) {
        rb_assert(consumer->session == session &&
                  (consumer->sub == NULL) == (consumer->step >= RB_MQTT_QUIT));
    }
    check_inbound(session);
    check_outbound(session);
}
