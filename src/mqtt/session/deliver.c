/* deliver.c - messages to the client; session.h has the states of a delivery.
 *
 * 1. A stored message is acknowledged to JetStream when the client has acknowledged it, or is not to
 *    get it. Until then JetStream has it, so a delivery keeps its bytes only while it waits, and
 *    not even then if many wait.
 * 2. A packet id follows from the message's sequence, so a delivery has the same one after a restart,
 *    unless that id was in use. For QoS 2 another id would lose a message, so the record has the ids.
 * 3. Live messages wait behind the retained ones of their subscription, which are older.
 * 4. Inside a delivery of the core nothing is published: live messages are sent or queued, no more.
 * 5. The output and the queues fill the windows of the session's consumers (core/conn/stall.h). The queues count only while
 *    they wait for the client or the record: otherwise they may wait for a message that a consumer has still to bring.
 */
#include "mqtt/session/session.h"

#include "base/steps.h"
#include "core/conn/stall.h"
#include "core/deliver/deliver.h"

#define ID_COUNT 65535u
#define ID_STRIDE 7919u /* has no factor in common with it */
#define EXACT_MAX 256u  /* deliveries of QoS 2 in one record */

/* Tables */

struct seq_key {
    const struct rb_mqtt_sub *sub;
    uint64_t seq; /* doubled; odd for a retained message */
};

static struct seq_key key_of(const struct rb_mqtt_delivery *delivery)
{
    return (struct seq_key){ delivery->sub, 2 * delivery->seq + delivery->retained };
}

static uint64_t seq_hash(const void *item)
{
    const struct rb_mqtt_delivery *delivery = item;
    return rb_map_hash_number(key_of(delivery).seq + delivery->sub->hash);
}

static bool seq_equal(const void *item, struct rb_slice key)
{
    const struct seq_key own = key_of(item);
    return memcmp(&own, key.ptr, sizeof(own)) == 0;
}

static struct rb_mqtt_delivery *find_id(const struct rb_mqtt_session *session, uint16_t id)
{
    const struct rb_slice key = rb_slice_of(&id, sizeof(id));
    return rb_map_find(&session->by_id, rb_slice_hash(key), key);
}

static struct rb_mqtt_delivery *find_like(const struct rb_mqtt_delivery *model)
{
    const struct seq_key key = key_of(model);
    return rb_map_find(&model->sub->session->by_seq, seq_hash(model),
                       rb_slice_of(&key, sizeof(key)));
}

void rb_mqtt_outbound_init(struct rb_mqtt_session *session)
{
    rb_map_init(&session->by_id, rb_mqtt_budget(session), 0,
                RB_MAP_BYTES(struct rb_mqtt_delivery, id));
    rb_map_init(&session->by_seq, rb_mqtt_budget(session), 0, RB_MAP_BY(seq_equal, seq_hash));
    rb_list_init(&session->flights);
    rb_list_init(&session->outbox);
    rb_list_init(&session->backlog);
    rb_mqtt_timer_init(&session->queue_timer, rb_mqtt_queues_tick);
}

/* The life of a delivery */

/* Of the output, and of messages that wait. */
static uint64_t room_bytes(const struct rb_mqtt_session *session)
{
    return session->mqtt->core->options.max_pending / 4;
}

static void count_bytes(const struct rb_mqtt_delivery *delivery, int64_t sign)
{
    struct rb_mqtt_session *session = delivery->session;
    const uint64_t bytes = (uint64_t)sign * (delivery->bytes + sizeof(*delivery));
    *(delivery->seq == 0   ? &session->live_bytes
      : delivery->retained ? &session->retained_bytes
                           : &session->queued_bytes) += bytes;
}

static void drop_message(struct rb_mqtt_delivery *delivery)
{
    if (delivery->message != NULL) {
        count_bytes(delivery, -1);
        rb_mqtt_message_free(rb_mqtt_budget(delivery->session), delivery->message);
        delivery->message = NULL;
    }
}

static bool keep_message(struct rb_mqtt_delivery *delivery, const struct rb_mqtt_message *message)
{
    delivery->message = rb_mqtt_message_copy(rb_mqtt_budget(delivery->session), message, RB_S(""));
    if (delivery->message != NULL) {
        count_bytes(delivery, 1);
    }
    return delivery->message != NULL;
}

static void unindex(struct rb_mqtt_delivery *delivery)
{
    if (delivery->indexed) {
        (void)rb_map_remove(&delivery->session->by_seq, seq_hash(delivery), delivery);
        delivery->indexed = false;
    }
}

static void set_counted(struct rb_mqtt_delivery *delivery, bool counted)
{
    const uint32_t change = (uint32_t)counted - delivery->counted;
    delivery->session->flight_count += change;
    delivery->session->exact_count += delivery->qos == 2 ? change : 0;
    delivery->counted = counted;
}

static bool is_recorded(const struct rb_mqtt_delivery *delivery)
{
    return delivery->qos == 2 && delivery->session->expiry_s > 0;
}

static void destroy_delivery(struct rb_mqtt_delivery *delivery)
{
    struct rb_mqtt_session *session = delivery->session;
    if (delivery->id != 0) {
        (void)rb_map_remove(&session->by_id, rb_map_hash_of(&session->by_id, delivery), delivery);
        if (is_recorded(delivery)) {
            session->dirty = true;
            rb_mqtt_wake(session);
        }
    }
    if (delivery->seq == 0 && delivery->qos == 0) {
        delivery->sub->live_count--;
    }
    unindex(delivery);
    set_counted(delivery, false);
    drop_message(delivery);
    rb_list_remove(&delivery->link);
    rb_free(rb_mqtt_budget(session), delivery, sizeof(*delivery) + delivery->ack_len);
}

/* NULL: memory refused. */
static struct rb_mqtt_delivery *create_delivery(struct rb_mqtt_session *session,
                                                const struct rb_mqtt_delivery *model,
                                                struct rb_slice ack)
{
    struct rb_mqtt_delivery *delivery =
        rb_realloc(rb_mqtt_budget(session), NULL, 0, sizeof(*delivery) + ack.len);
    if (delivery == NULL) {
        return NULL;
    }
    *delivery = *model;
    delivery->session = session;
    delivery->ack_len = (uint16_t)ack.len;
    delivery->acked = ack.len == 0;
    memcpy(delivery->ack, ack.ptr, ack.len);
    rb_list_init(&delivery->link);
    if (delivery->seq == 0 && delivery->qos == 0) {
        delivery->sub->live_count++;
    }
    if ((model->indexed &&
         rb_map_insert(&session->by_seq, seq_hash(delivery), delivery) != RB_OK) ||
        (model->id != 0 && rb_map_insert(&session->by_id, rb_map_hash_of(&session->by_id, delivery),
                                         delivery) != RB_OK)) {
        destroy_delivery(delivery);
        return NULL;
    }
    return delivery;
}

static void tell(const struct rb_mqtt_session *session, struct rb_slice ack, struct rb_slice verb)
{
    (void)rb_account_ack(session->account->js.account, ack, 0, verb);
}

void rb_mqtt_delivery_tell(const struct rb_mqtt_delivery *delivery, struct rb_slice verb)
{
    if (!delivery->acked) {
        tell(delivery->session, rb_slice_of(delivery->ack, delivery->ack_len), verb);
    }
}

static void finish(struct rb_mqtt_delivery *delivery)
{
    rb_mqtt_delivery_tell(delivery, RB_S(""));
    destroy_delivery(delivery);
}

static void move_to(struct rb_mqtt_delivery *delivery, struct rb_list *list,
                    enum rb_mqtt_flight state)
{
    delivery->state = state;
    rb_list_remove(&delivery->link);
    rb_list_append(list, &delivery->link);
}

static void await_record(struct rb_mqtt_delivery *delivery, enum rb_mqtt_flight state)
{
    struct rb_mqtt_session *session = delivery->session;
    move_to(delivery, &session->outbox, state);
    delivery->save_number = session->saved_count;
    if (is_recorded(delivery)) {
        delivery->save_number = session->save_count + 1;
        session->dirty = true;
        rb_mqtt_wake(session);
    }
}

/* Sending */

static bool has_output_room(const struct rb_mqtt_session *session)
{
    return rb_conn_pending(session->conn) <= room_bytes(session);
}

static bool has_flight_room(const struct rb_mqtt_session *session)
{
    return session->flight_count < session->receive_max &&
           session->flight_count < rb_mqtt_max_ack_pending(rb_mqtt_options(session->mqtt->core));
}

/* Invariant 5. */
uint64_t rb_mqtt_queued_bytes(const struct rb_conn *conn)
{
    const struct rb_mqtt_session *const session = conn->mqtt;
    return session == NULL || (has_flight_room(session) && has_output_room(session) &&
                               session->exact_count < EXACT_MAX && rb_list_empty(&session->outbox))
               ? 0
               : session->queued_bytes;
}

static bool has_quota(const struct rb_mqtt_delivery *delivery)
{
    const struct rb_mqtt_session *session = delivery->session;
    return delivery->qos == 0 ||
           (has_flight_room(session) && (delivery->id != 0 || session->by_id.count < ID_COUNT) &&
            (!is_recorded(delivery) || session->exact_count < EXACT_MAX));
}

/* Invariant 2. */
static bool take_id(struct rb_mqtt_delivery *delivery)
{
    struct rb_mqtt_session *session = delivery->session;
    uint32_t index = (uint32_t)((delivery->seq + delivery->sub->hash % ID_COUNT) % ID_COUNT);
    while (find_id(session, (uint16_t)(index + 1)) != NULL) {
        index = (index + ID_STRIDE) % ID_COUNT;
    }
    delivery->id = (uint16_t)(index + 1);
    return rb_map_insert(&session->by_id, rb_map_hash_of(&session->by_id, delivery), delivery) ==
           RB_OK;
}

/* Counts what the core has not counted. */
static void count_sent(const struct rb_mqtt_session *session, const struct rb_mqtt_message *message)
{
    struct rb_conn *conn = session->conn;
    const size_t bytes = rb_mqtt_body(message).len;
    conn->out_msgs++;
    conn->client.active_ns = conn->core->now_ns;
    conn->out_bytes += bytes;
    rb_delivery_count_out(conn->core, conn->account, 1, bytes);
}

static void transmit(struct rb_mqtt_delivery *delivery, const struct rb_mqtt_message *message)
{
    struct rb_mqtt_sub *sub = delivery->sub;
    const struct rb_mqtt_facts facts = rb_mqtt_read_facts(rb_mqtt_header(message));
    const struct rb_mqtt_sending sending = { .sub = sub,
                                             .facts = &facts,
                                             .id = delivery->id,
                                             .qos = delivery->qos,
                                             .retained = delivery->retained,
                                             .dup = delivery->dup,
                                             .stored = delivery->seq != 0 };
    const bool sent = rb_mqtt_write_publish(message, &sending);
    if (sent && delivery->seq != 0) {
        count_sent(delivery->session, message);
        rb_stall_count_window(delivery->session->conn, message->subject.len + message->payload.len);
    }
    if (sent && (delivery->qos > 0 || !delivery->retained)) {
        uint64_t *last = &sub->sent_seq[delivery->retained];
        *last = delivery->seq > *last ? delivery->seq : *last;
    }
    if (sent && delivery->qos > 0) {
        delivery->dup = true;
        drop_message(delivery);
        move_to(delivery, &delivery->session->flights, RB_MQTT_SENT);
    } else if (rb_mqtt_is_open(delivery->session)) {
        finish(delivery);
    }
}

/* Takes the delivery out of its queue; it has a quota. `message` is its own, or borrowed. */
static void start(struct rb_mqtt_delivery *delivery, const struct rb_mqtt_message *message)
{
    struct rb_mqtt_session *session = delivery->session;
    const bool new_id = delivery->qos > 0 && delivery->id == 0;
    if (new_id && !take_id(delivery)) {
        rb_mqtt_fail_memory(session);
        return;
    }
    if (session->flight_count == 0) {
        session->progress_ns = session->mqtt->core->now_ns;
    }
    set_counted(delivery, delivery->qos > 0);
    if (delivery->qos > 0 &&
        ((new_id && is_recorded(delivery)) || !rb_list_empty(&session->outbox))) {
        await_record(delivery, RB_MQTT_RESERVED);
        if (delivery->message == NULL && !keep_message(delivery, message)) {
            rb_mqtt_fail_memory(session);
        }
    } else {
        transmit(delivery, message);
    }
}

static void write_pubrel(struct rb_mqtt_delivery *delivery)
{
    struct rb_mqtt_session *session = delivery->session;
    const struct rb_core *core = session->mqtt->core;
    rb_mqtt_write_ack(session, RB_MQTT_PUBREL, delivery->id, RB_MQTT_SUCCESS);
    delivery->pubrel_ns = core->now_ns + rb_mqtt_ack_wait_ns(rb_mqtt_options(core));
}

void rb_mqtt_repeat_pubrels(struct rb_mqtt_session *session)
{
    session->pubrel_ns = 0;
    RB_LIST_EACH (struct rb_mqtt_delivery, delivery, &session->flights, link) {
        if (delivery->state != RB_MQTT_RELEASED) {
            continue;
        }
        if (delivery->pubrel_ns <= session->mqtt->core->now_ns) {
            write_pubrel(delivery);
        }
        if (session->pubrel_ns == 0 || delivery->pubrel_ns < session->pubrel_ns) {
            session->pubrel_ns = delivery->pubrel_ns;
        }
    }
}

static void release(struct rb_mqtt_delivery *delivery)
{
    struct rb_mqtt_session *session = delivery->session;
    write_pubrel(delivery);
    if (session->version == RB_MQTT_V311 && session->pubrel_ns == 0) {
        session->pubrel_ns = delivery->pubrel_ns;
        rb_client_arm(session->conn, 0); /* the connection's timer then takes that into account */
    }
    move_to(delivery, &session->flights, RB_MQTT_RELEASED);
    if (!delivery->acked) {
        session->acks_due = true;
        rb_mqtt_wake(session);
    }
}

void rb_mqtt_flush_outbox(struct rb_mqtt_session *session, uint32_t *left)
{
    for (; *left > 0 && !rb_list_empty(&session->outbox) && rb_mqtt_is_open(session); --*left) {
        struct rb_mqtt_delivery *first =
            RB_CONTAINER(session->outbox.next, struct rb_mqtt_delivery, link);
        if ((int32_t)(first->save_number - session->saved_count) > 0 || !has_output_room(session)) {
            return;
        }
        if (first->state == RB_MQTT_RELEASING) {
            release(first);
        } else {
            transmit(first, first->message);
        }
    }
}

/* Asks JetStream to bring the messages again that were not kept, from the first of a queue on. */
static void ask_again(struct rb_mqtt_sub *sub, uint32_t *left)
{
    uint64_t bytes = 0;
    RB_LIST_EACH (struct rb_mqtt_delivery, delivery, &sub->queue, link) {
        if (delivery->message != NULL || delivery->asked || bytes > room_bytes(sub->session) / 4 ||
            *left == 0) {
            return;
        }
        --*left;
        bytes += delivery->bytes;
        delivery->asked = true;
        rb_mqtt_delivery_tell(delivery, RB_S("-NAK"));
    }
}

/* Frees the id of a delivery of QoS 2 whose message is gone; the client may have it. */
static void release_id(struct rb_mqtt_delivery *delivery)
{
    set_counted(delivery, true);
    await_record(delivery, RB_MQTT_RELEASING);
}

bool rb_mqtt_drain(struct rb_mqtt_sub *sub, uint64_t last_seq, uint32_t *left)
{
    struct rb_mqtt_session *session = sub->session;
    for (; !rb_mqtt_sub_is_held(sub); --*left) {
        const struct rb_list *list =
            !rb_list_empty(&sub->retained) || sub->retained_seq != 0 ? &sub->retained : &sub->queue;
        if (rb_list_empty(list)) {
            break;
        }
        struct rb_mqtt_delivery *first = RB_CONTAINER(list->next, struct rb_mqtt_delivery, link);
        if (!first->retained && first->seq > last_seq) {
            break;
        }
        if (*left == 0 || !rb_mqtt_is_open(session) || !has_output_room(session) ||
            !has_quota(first)) {
            return false;
        }
        if (first->message != NULL) {
            start(first, first->message);
        } else if (first->gone_ms != 0 && first->gone_ms < rb_mqtt_wall_ms(session->mqtt->core)) {
            (first->id != 0 ? release_id : finish)(first);
        } else {
            if (first->gone_ms != 0) {
                rb_mqtt_queues_watch(session);
            }
            ask_again(sub, left);
            break;
        }
    }
    if (rb_list_empty(&sub->retained) && rb_list_empty(&sub->queue) && !rb_mqtt_sub_awaits(sub)) {
        rb_list_remove(&sub->backlog_link);
    }
    return true;
}

/* Arrival */

static void enqueue(struct rb_mqtt_delivery *delivery)
{
    struct rb_mqtt_sub *sub = delivery->sub;
    move_to(delivery, delivery->retained ? &sub->retained : &sub->queue, RB_MQTT_QUEUED);
    if (rb_list_empty(&sub->backlog_link)) {
        rb_list_append(&sub->session->backlog, &sub->backlog_link);
    }
}

static bool is_behind_retained(const struct rb_mqtt_sub *sub)
{
    return rb_mqtt_sub_is_held(sub) || sub->retained_seq != 0 || !rb_list_empty(&sub->retained);
}

static bool wants(const struct rb_mqtt_sub *sub, struct rb_slice subject,
                  const struct rb_mqtt_facts *facts)
{
    return subject.len > 0 && !(subject.ptr[0] == '$' && rb_mqtt_sub_is_wide(sub)) &&
           !((sub->options & RB_MQTT_O_NO_LOCAL) != 0 &&
             rb_slice_equal(facts->session, rb_slice_of(sub->session->hash, RB_NODE_HASH_LEN)));
}

static struct rb_mqtt_sub *own_sub(const struct rb_sub *core_sub)
{
    const struct rb_mqtt_session *session = core_sub->conn->mqtt;
    return session == NULL
               ? NULL
               : rb_mqtt_sub_find(session, rb_slice_of(core_sub->sid, core_sub->sid_len));
}

struct rb_mqtt_facts rb_mqtt_live_facts(const struct rb_msg *msg)
{
    struct rb_mqtt_facts facts = rb_mqtt_read_facts(rb_slice_of(msg->payload.ptr, msg->header_len));
    /* A NATS client answers a request with the request's headers, and nobody stores that. */
    if (facts.reply.len > 0 && msg->reply.len == 0) {
        return (struct rb_mqtt_facts){ 0 };
    }
    facts.qos = facts.republished ? 0 : facts.qos; /* nor this */
    return facts;
}

bool rb_mqtt_selects(const struct rb_delivery *delivery, const struct rb_sub *core_sub)
{
    const struct rb_mqtt_sub *sub = own_sub(core_sub);
    if (sub == NULL) {
        return false;
    }
    const struct rb_mqtt_facts facts = rb_mqtt_live_facts(delivery->msg);
    /* A stream import brings only the live message: the stored one stays in the exporting account. */
    const bool stored = facts.qos > 0 && delivery->account == core_sub->conn->account;
    return wants(sub, delivery->msg->subject, &facts) &&
           !(stored && (sub->consumes || (sub->group.len > 0 && rb_mqtt_group_consumes(sub))));
}

bool rb_mqtt_write_msg(struct rb_delivery *delivery, struct rb_sub *core_sub)
{
    const struct rb_msg *msg = delivery->msg;
    struct rb_mqtt_sub *sub = own_sub(core_sub);
    if (sub == NULL || rb_slice_starts(msg->reply, RB_S("$JS.ACK."))) {
        return true; /* an MQTT client cannot acknowledge what a consumer of NATS delivers */
    }
    struct rb_mqtt_session *session = sub->session;
    const struct rb_mqtt_message message = { msg->subject, msg->reply, msg->payload,
                                             msg->header_len };
    if (sub->live_count == 0 && !is_behind_retained(sub)) {
        const struct rb_mqtt_facts facts =
            session->version == RB_MQTT_V5 || (sub->options & RB_MQTT_O_RETAIN_AS_PUBLISHED) != 0
                ? rb_mqtt_live_facts(msg)
                : (struct rb_mqtt_facts){ 0 };
        (void)rb_mqtt_write_publish(
            &message, &(struct rb_mqtt_sending){ .sub = sub, .facts = &facts, .live = delivery });
        return true;
    }
    if (session->live_bytes > session->mqtt->core->options.max_pending) {
        rb_counter_add(&session->mqtt->core->stats.slow_consumers, 1);
        rb_counter_add(&session->conn->account->slow_consumers, 1);
        rb_mqtt_fail(session, RB_MQTT_QUOTA_EXCEEDED, RB_CLOSE_SLOW_PENDING,
                     "Slow Consumer Detected",
                     "more than max_pending waits behind retained messages");
        return true;
    }
    struct rb_mqtt_delivery *queued =
        create_delivery(session,
                        &(struct rb_mqtt_delivery){
                            .sub = sub, .bytes = (uint32_t)(msg->subject.len + msg->payload.len) },
                        RB_S(""));
    if (queued == NULL) {
        return false;
    }
    enqueue(queued);
    if (!keep_message(queued, &message)) {
        destroy_delivery(queued);
        return false;
    }
    return true;
}

/* Returns the delivery that a message of a stream would be, and sets its reply subject. */
static struct rb_mqtt_delivery model_of(struct rb_mqtt_sub *sub, uint64_t seq,
                                        struct rb_mqtt_message *message, bool retained,
                                        bool *ret_wanted)
{
    const struct rb_mqtt_facts facts = rb_mqtt_read_facts(rb_mqtt_header(message));
    message->reply = facts.reply;
    *ret_wanted = seq != 0 && (retained || facts.qos > 0) && wants(sub, message->subject, &facts);
    return (struct rb_mqtt_delivery){
        .sub = sub,
        .seq = seq,
        .gone_ms = facts.expires_ms == 0
                       ? 0
                       : facts.expires_ms + rb_mqtt_expired_s(facts.qos) * UINT64_C(1000),
        .retained = retained,
        .bytes = (uint32_t)(message->subject.len + message->payload.len),
        .qos = facts.qos < rb_mqtt_sub_qos(sub) ? facts.qos : rb_mqtt_sub_qos(sub),
    };
}

void rb_mqtt_deliver_retained(struct rb_mqtt_sub *sub, uint64_t seq,
                              struct rb_mqtt_message *message)
{
    bool wanted;
    struct rb_mqtt_delivery model = model_of(sub, seq, message, true, &wanted);
    model.dup = model.qos > 0 && seq <= sub->resend_seq[true];
    struct rb_mqtt_delivery *delivery = find_like(&model);
    if (!wanted || (delivery != NULL && delivery->state != RB_MQTT_RESTORED)) {
        return;
    }
    if (delivery == NULL && (delivery = create_delivery(sub->session, &model, RB_S(""))) == NULL) {
        rb_mqtt_fail_memory(sub->session);
        return;
    }
    delivery->bytes = model.bytes;
    unindex(delivery);
    enqueue(delivery);
    if (!keep_message(delivery, message)) {
        rb_mqtt_fail_memory(sub->session);
    }
}

/* JetStream has brought a message again: it was asked to, or ack_wait has passed. */
static void take_again(struct rb_mqtt_delivery *delivery, const struct rb_mqtt_message *message)
{
    struct rb_mqtt_session *session = delivery->session;
    if (delivery->state == RB_MQTT_QUEUED && delivery->message == NULL &&
        (delivery->asked || session->queued_bytes < room_bytes(session))) {
        (void)keep_message(delivery, message);
        rb_mqtt_wake(session);
    } else if (delivery->state == RB_MQTT_SENT && session->version == RB_MQTT_V311 &&
               rb_conn_pending(session->conn) < RB_REFERENCE_BYTES) {
        transmit(delivery, message); /* MQTT 5 forbids that */
    }
}

void rb_mqtt_deliver_stored(struct rb_mqtt_sub *sub, uint64_t seq, uint64_t count,
                            struct rb_slice ack, struct rb_mqtt_message *message)
{
    struct rb_mqtt_session *session = sub->session;
    bool wanted;
    struct rb_mqtt_delivery model = model_of(sub, seq, message, false, &wanted);
    struct rb_mqtt_delivery *delivery = find_like(&model);
    const bool full = session->queued_bytes >= room_bytes(session);
    if (!rb_mqtt_is_open(session) || (delivery == NULL && full && sub->group.len > 0)) {
        if (sub->group.len > 0) { /* for another member; later and later, as all may be full */
            tell(session, ack,
                 count < 4   ? RB_S("-NAK 10ms")
                 : count < 8 ? RB_S("-NAK 100ms")
                             : RB_S("-NAK 1s"));
        }
        return;
    }
    if (delivery != NULL && delivery->state != RB_MQTT_RESTORED) {
        take_again(delivery, message);
        return;
    }
    const bool had = model.qos == 0 && sub->group.len == 0 && seq <= sub->sent_seq[false];
    if (delivery == NULL && (!wanted || had || ack.len > RB_MQTT_ACK_SUBJECT_MAX)) {
        tell(session, ack, RB_S(""));
        return;
    }
    if (count == 1 && sub->resend_seq[false] >= seq) {
        sub->resend_seq[false] = seq - 1;
    }
    model.dup = model.qos > 0 && count > 1 && seq <= sub->resend_seq[false];
    model.indexed = true;
    if (delivery == NULL && (delivery = create_delivery(session, &model, ack)) == NULL) {
        rb_mqtt_fail_memory(session);
        return;
    }
    delivery->bytes = model.bytes;
    delivery->gone_ms = model.gone_ms;
    if (sub->group.len > 0) {
        delivery->renewal = session->renewal;
        rb_mqtt_queues_watch(session);
    }
    /* Invariant 1: in the outbox it would keep its bytes. */
    if (!session->merges && rb_list_empty(&sub->queue) && !is_behind_retained(sub) &&
        has_quota(delivery) && has_output_room(session) &&
        (!full || rb_list_empty(&session->outbox))) {
        move_to(delivery, &sub->queue, RB_MQTT_QUEUED);
        start(delivery, message);
        return;
    }
    enqueue(delivery);
    if (!full) {
        (void)keep_message(delivery, message);
    }
}

/* The client's acknowledgements */

void rb_mqtt_take_ack(struct rb_mqtt_session *session, const struct rb_mqtt_packet *packet)
{
    struct rb_mqtt_delivery *delivery = find_id(session, packet->id);
    const enum rb_mqtt_flight state = delivery == NULL ? RB_MQTT_QUEUED : delivery->state;
    const bool failed = packet->code >= RB_MQTT_FAILED;
    session->progress_ns = session->mqtt->core->now_ns;
    if (packet->type == RB_MQTT_PUBACK) {
        if (state == RB_MQTT_SENT && delivery->qos == 1) {
            finish(delivery);
        }
    } else if (packet->type == RB_MQTT_PUBCOMP) {
        if (state == RB_MQTT_RELEASED && delivery->acked) {
            destroy_delivery(delivery);
        } else if (state == RB_MQTT_RELEASED) {
            delivery->state = RB_MQTT_COMPLETED;
            set_counted(delivery, false);
        }
    } else if (delivery == NULL || delivery->qos != 2 || state >= RB_MQTT_RELEASED) {
        if (!failed) {
            rb_mqtt_write_ack(session, RB_MQTT_PUBREL, packet->id,
                              state == RB_MQTT_RELEASED ? RB_MQTT_SUCCESS : RB_MQTT_ID_NOT_FOUND);
        }
    } else if (state != RB_MQTT_RELEASING && delivery->dup) {
        if (failed) {
            finish(delivery);
        } else {
            drop_message(delivery);
            set_counted(delivery, true);
            await_record(delivery, RB_MQTT_RELEASING);
        }
    }
    rb_mqtt_pump(session);
}

static enum rb_mqtt_result confirmed(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_delivery *delivery = item;
    if (answer->result != RB_MQTT_DONE && delivery->session->state == RB_MQTT_LEAVE) {
        return RB_MQTT_DONE; /* the record keeps the ack for the next connection */
    }
    delivery->acked = answer->result == RB_MQTT_DONE;
    delivery->session->acks_due |= !delivery->acked;
    if (delivery->acked && delivery->state == RB_MQTT_COMPLETED) {
        destroy_delivery(delivery);
    }
    return answer->result;
}

void rb_mqtt_confirm_acks(struct rb_mqtt_session *session)
{
    const uint64_t timeout_ns = rb_mqtt_api_timeout_ns(rb_mqtt_options(session->mqtt->core));
    session->acks_due = false;
    RB_LIST_EACH_SAFE (struct rb_mqtt_delivery, delivery, &session->flights, link) {
        if (delivery->state >= RB_MQTT_RELEASED && !delivery->acked) {
            const struct rb_mqtt_call call = rb_mqtt_call_of(session, delivery, confirmed);
            rb_mqtt_js_tell(&session->account->js, rb_slice_of(delivery->ack, delivery->ack_len),
                            RB_S(""), timeout_ns, &call);
        }
    }
}

/* Begin and end of a connection */

static void rewind_retained(const struct rb_mqtt_delivery *delivery)
{
    struct rb_mqtt_sub *sub = delivery->sub;
    if (delivery->retained && delivery->qos > 0 &&
        (sub->retained_seq == 0 || delivery->seq < sub->retained_seq)) {
        sub->retained_seq = delivery->seq;
    }
}

void rb_mqtt_release_gone(const struct rb_mqtt_sub *sub, bool retained, uint64_t last_seq)
{
    rb_steps_take(sub->session->by_id.count / 4);
    RB_LIST_EACH_SAFE (struct rb_mqtt_delivery, delivery, &sub->session->flights, link) {
        if (delivery->state == RB_MQTT_RESTORED && delivery->retained == retained &&
            delivery->sub == sub && delivery->seq <= last_seq) {
            release_id(delivery);
        }
    }
}

bool rb_mqtt_flight_restore(struct rb_mqtt_session *session, const struct rb_mqtt_delivery *fields,
                            struct rb_slice ack)
{
    struct rb_mqtt_delivery model = *fields;
    model.qos = 2;
    model.dup = true;
    model.indexed = model.sub != NULL && model.seq != 0 && find_like(&model) == NULL;
    const bool valid = model.state == RB_MQTT_RESTORED    ? model.indexed
                       : model.state == RB_MQTT_COMPLETED ? ack.len > 0
                                                          : model.state == RB_MQTT_RELEASED;
    if (!valid || model.id == 0 || find_id(session, model.id) != NULL) {
        return true;
    }
    struct rb_mqtt_delivery *delivery = create_delivery(session, &model, ack);
    if (delivery == NULL) {
        return false;
    }
    if (delivery->state == RB_MQTT_RESTORED) {
        rewind_retained(delivery);
    }
    if (delivery->state == RB_MQTT_RELEASED) { /* its PUBREL follows the CONNACK */
        delivery->save_number = session->saved_count;
        set_counted(delivery, true);
        move_to(delivery, &session->outbox, RB_MQTT_RELEASING);
    } else {
        session->acks_due |= delivery->state == RB_MQTT_COMPLETED;
        rb_list_append(&session->flights, &delivery->link);
    }
    return true;
}

void rb_mqtt_delivery_put_back(struct rb_mqtt_delivery *delivery, bool removed)
{
    struct rb_mqtt_sub *sub = delivery->sub;
    rewind_retained(delivery);
    sub->gave_back |= !delivery->acked;
    if (sub->group.len > 0) {
        rb_mqtt_delivery_tell(delivery, RB_S("-NAK"));
    }
    if (delivery->qos == 2 && delivery->id != 0 && !removed) {
        drop_message(delivery);
        move_to(delivery, &delivery->session->flights, RB_MQTT_RESTORED);
    } else {
        destroy_delivery(delivery);
    }
}

void rb_mqtt_flights_leave(struct rb_mqtt_session *session)
{
    struct rb_list all;
    rb_list_init(&all);
    rb_list_splice(&all, &session->flights);
    rb_list_splice(&all, &session->outbox);
    for (struct rb_list *link; (link = rb_list_pop(&all)) != NULL;) {
        struct rb_mqtt_delivery *delivery = RB_CONTAINER(link, struct rb_mqtt_delivery, link);
        rb_list_append(delivery->state == RB_MQTT_RELEASING ? &session->outbox : &session->flights,
                       link);
        if (delivery->state <= RB_MQTT_SENT && delivery->sub != NULL) {
            rb_mqtt_consumer_unlisten(delivery->sub->consumer);
            rb_mqtt_delivery_put_back(delivery, false);
        }
    }
}

/* One that the client has got stays until it is acknowledged, so that its id is not used again. */
static void part_from(struct rb_mqtt_delivery *delivery)
{
    if (delivery->state < RB_MQTT_SENT) {
        rb_mqtt_delivery_put_back(delivery, true);
    } else if (delivery->state == RB_MQTT_COMPLETED) {
        destroy_delivery(delivery);
    } else {
        unindex(delivery);
        delivery->acked |= delivery->sub->group.len == 0;
        delivery->sub = NULL;
    }
}

uint32_t rb_mqtt_sub_drop_deliveries(struct rb_mqtt_sub *sub, bool removed)
{
    struct rb_mqtt_session *session = sub->session;
    struct rb_list *lists[] = { &sub->retained, &sub->queue, &session->outbox, &session->flights };
    uint32_t count = 0;
    for (size_t i = 0; i < (removed ? 4 : 2); i++) {
        RB_LIST_EACH_SAFE (struct rb_mqtt_delivery, delivery, lists[i], link) {
            count++;
            if (i < 2) {
                rb_mqtt_delivery_put_back(delivery, removed);
            } else if (delivery->sub == sub) {
                part_from(delivery);
            }
        }
    }
    rb_list_remove(&sub->backlog_link);
    return count / 4;
}

void rb_mqtt_outbound_deinit(struct rb_mqtt_session *session)
{
    rb_wheel_disarm(&session->mqtt->core->wheel, &session->queue_timer.timer);
    rb_list_splice(&session->flights, &session->outbox);
    RB_LIST_EACH_SAFE (struct rb_mqtt_delivery, delivery, &session->flights, link) {
        delivery->id = 0; /* no record follows */
        destroy_delivery(delivery);
    }
    rb_map_deinit(&session->by_id);
    rb_map_deinit(&session->by_seq);
    rb_mqtt_outbound_init(session);
}
