/* consumer.c - the push consumers on the stream of QoS 1 and 2 messages.
 *
 *   own:     CREATE -> READY          DELETE -> GONE
 *   shared:  JOIN -> [AWAIT] -> CREATE -> READY
 *            QUIT -> LOOK -> COUNT -> [ANNOUNCE -> COUNT] -> DELETE -> RECOUNT -> RECREATE -> [RETRACT] -> GONE
 *
 * 1. Each connection gives a session's own consumers another deliver subject. JetStream then sends
 *    what is not acknowledged first and in order, and nothing more to the connection before.
 * 2. The members of a shared subscription are a queue group at one consumer. Each has a note in the
 *    stream of the sessions, and the last one to quit deletes the consumer. Its request has the
 *    leader's time from before the count, and the leader refuses it if a member has come since.
 * 3. A gap in the sequence of an own consumer shows that deliveries were lost with a link or a
 *    leader. Later ones must not overtake them, so it gets another deliver subject then, too.
 * 4. The answer to CREATE says where that sequence goes on. The session listens only then, so no
 *    delivery comes before it.
 * 5. The deliver subject ends with a number of the session's writer. The leader takes only a higher
 *    one, so a late CREATE cannot take the consumer from its next owner.
 * 6. A nats-server deletes without a condition. There the last member stores a
 *    notice before it counts, and a new member stores its note before it looks for notices, so one of
 *    them sees the other. A notice expires, and stays until then if its DELETE may still arrive.
 */
#include "mqtt/session/session.h"

#include <stdio.h>

#include "base/steps.h"
#include "core/conn/stall.h"
#include "mqtt/wire/topic.h"
#include "base/time_text.h"

#define DELIVER_PREFIX "$MQTT.sub."
#define SHARED_QUEUE "mqtt"
#define PUBREL_PREFIX RB_S("$MQTT_PUBREL_")
#define REQUESTS_MAX 16 /* of one step */
#define NOTE_BYTES (RB_MQTT_CONSUMER_NAME_MAX + RB_NUID_LEN + 32)
#define NOTICE_HEADER RB_S("NATS/1.0\r\nNats-TTL: 120\r\n\r\n")
#define NOTICE_FRESH_NS (20000 * RB_MQTT_MS_NS) /* a DELETE leaves only so soon after its notice */

static void name_shared(const struct rb_mqtt_sub *sub, char out[RB_MQTT_CONSUMER_NAME_MAX])
{
    char subject[RB_NODE_HASH_LEN + 1], sid[RB_NODE_HASH_LEN + 1];
    rb_node_hash(sub->subject, subject);
    rb_node_hash(sub->sid, sid);
    (void)snprintf(out, RB_MQTT_CONSUMER_NAME_MAX, "share_%s%s", subject, sid);
}

static struct rb_slice deliver_subject(const char *token, char out[RB_MQTT_INBOX_MAX])
{
    (void)snprintf(out, RB_MQTT_INBOX_MAX, DELIVER_PREFIX "%s", token);
    return rb_slice_text(out);
}

struct rb_slice rb_mqtt_consumer_inbox(const struct rb_mqtt_consumer *consumer,
                                       char out[RB_MQTT_INBOX_MAX])
{
    char token[RB_NODE_HASH_LEN + RB_MQTT_DIGITS + 2] = { [RB_NODE_HASH_LEN] = RB_MQTT_MARK };
    memcpy(token, consumer->session->hash, RB_NODE_HASH_LEN);
    rb_mqtt_put_digits((uint8_t *)token + RB_NODE_HASH_LEN + 1, consumer->number);
    return deliver_subject(consumer->shared.len > 0 ? consumer->name : token, out);
}

bool rb_mqtt_group_consumes(const struct rb_mqtt_sub *sub)
{
    char name[RB_MQTT_CONSUMER_NAME_MAX], subject[RB_MQTT_INBOX_MAX];
    name_shared(sub, name);
    return rb_account_has(sub->session->account->js.account, deliver_subject(name, subject),
                          RB_S(SHARED_QUEUE));
}

static void set_step(struct rb_mqtt_consumer *consumer, enum rb_mqtt_consumer_step step)
{
    consumer->step = step;
    if (rb_list_empty(&consumer->link)) {
        rb_list_append(&consumer->session->changing, &consumer->link);
    }
}

/* Deliveries */

/** What the subject for a delivery's ack ends with; the time stands before the last one. */
struct delivery_position {
    uint64_t count, seq, number, pending;
};

static bool read_ack_subject(struct rb_slice ack, struct delivery_position *ret_place)
{
    uint64_t *const fields[] = { &ret_place->count, &ret_place->seq, &ret_place->number, NULL,
                                 &ret_place->pending };
    for (size_t i = 5; i-- > 0;) {
        const uint8_t *dot = memrchr(ack.ptr, '.', ack.len);
        if (dot == NULL ||
            (fields[i] != NULL &&
             !rb_slice_decimal(rb_slice_of(dot + 1, (size_t)(ack.ptr + ack.len - dot - 1)), 18,
                               fields[i]))) {
            return false;
        }
        ack.len = (size_t)(dot - ack.ptr);
    }
    return true;
}

/* Invariants 1 and 5. nats-server finds the deliver subject in the record. */
static void start_anew(struct rb_mqtt_consumer *consumer)
{
    struct rb_mqtt_session *session = consumer->session;
    rb_mqtt_consumer_unlisten(consumer);
    consumer->number = rb_mqtt_writer_next(&session->writer);
    session->dirty |= session->expiry_s > 0;
    set_step(consumer, RB_MQTT_CREATE);
}

static bool take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_mqtt_consumer *consumer = ctx;
    struct rb_mqtt_session *session = consumer->session;
    const struct rb_slice prefix = RB_S(RB_MQTT_MESSAGES_PREFIX);
    struct delivery_position place;
    if (!rb_slice_starts(msg->shown, prefix) || !rb_slice_starts(msg->reply, RB_S("$JS.ACK.")) ||
        !read_ack_subject(msg->reply, &place)) {
        return true;
    }
    if (consumer->shared.len == 0 && consumer->next_number != 0 &&
        place.number > consumer->next_number) { /* invariant 3 */
        start_anew(consumer);
        rb_mqtt_wake(session);
        return true;
    }
    consumer->next_number = place.number + 1;
    consumer->last_seq = place.seq;
    consumer->behind = place.pending > 0;
    if (session->merges) {
        const bool last = consumer->awaited == 0 || (place.count == 1 && !consumer->behind);
        consumer->awaited = last ? 0 : consumer->awaited - 1;
        session->arrived = true;
        rb_mqtt_wake(session);
    } else {
        consumer->awaited = 0;
    }
    struct rb_mqtt_message message = {
        .subject = rb_slice_of(msg->shown.ptr + prefix.len, msg->shown.len - prefix.len),
        .payload = msg->payload,
        .header_len = msg->header_len,
    };
    rb_mqtt_deliver_stored(consumer->sub, place.seq, place.count, msg->reply, &message);
    /* A full member of a shared subscription gives messages back, so that the others go on. */
    if (consumer->shared.len == 0 && rb_mqtt_is_open(session)) {
        rb_stall_hold_window(session->conn, msg);
    }
    return true;
}

static bool listen_to(struct rb_mqtt_consumer *consumer)
{
    char subject[RB_MQTT_INBOX_MAX];
    if (consumer->inbox.take != NULL) {
        return true;
    }
    consumer->inbox =
        (struct rb_internal_sub){ .take = take,
                                  .ctx = consumer,
                                  .queue =
                                      consumer->shared.len > 0 ? RB_S(SHARED_QUEUE) : RB_S("") };
    if (rb_account_listen(consumer->session->account->js.account,
                          rb_mqtt_consumer_inbox(consumer, subject), &consumer->inbox) != RB_OK) {
        consumer->inbox.take = NULL;
    }
    return consumer->inbox.take != NULL;
}

void rb_mqtt_consumer_unlisten(struct rb_mqtt_consumer *consumer)
{
    if (consumer != NULL && consumer->inbox.take != NULL) {
        rb_account_unlisten(consumer->session->account->js.account, &consumer->inbox);
        consumer->inbox.take = NULL;
    }
}

/* Life */

struct rb_mqtt_consumer *rb_mqtt_consumer_add(struct rb_mqtt_session *session,
                                              struct rb_mqtt_sub *sub, struct rb_slice name,
                                              struct rb_slice shared)
{
    struct rb_core *core = session->mqtt->core;
    struct rb_mqtt_consumer *consumer = rb_alloc(core->budget, sizeof(*consumer));
    if (consumer == NULL || !rb_slice_set(core->budget, &consumer->shared, shared)) {
        rb_free(core->budget, consumer, sizeof(*consumer));
        return NULL;
    }
    consumer->session = session;
    consumer->memory = rb_mqtt_options(core)->consumer_memory;
    rb_nuid(core->env, consumer->token);
    rb_list_init(&consumer->link);
    if (name.len > 0 || sub == NULL) {
        (void)snprintf(consumer->name, sizeof(consumer->name), "%.*s", RB_S_ARG(name));
    } else if (shared.len > 0) {
        name_shared(sub, consumer->name);
    } else {
        (void)snprintf(consumer->name, sizeof(consumer->name), "%s_%s", session->hash,
                       consumer->token);
    }
    if (sub == NULL) {
        rb_mqtt_consumer_drop(consumer);
    } else {
        consumer->sub = sub;
        sub->consumer = consumer;
        if (shared.len > 0) {
            set_step(consumer, RB_MQTT_JOIN);
        } else {
            start_anew(consumer);
        }
    }
    return consumer;
}

void rb_mqtt_consumer_drop(struct rb_mqtt_consumer *consumer)
{
    if (consumer == NULL) {
        return;
    }
    rb_mqtt_consumer_unlisten(consumer);
    if (consumer->sub != NULL) {
        consumer->sub->consumer = NULL;
        consumer->sub->consumes = false;
        consumer->sub = NULL;
    }
    set_step(consumer, consumer->shared.len > 0 ? RB_MQTT_QUIT : RB_MQTT_DELETE);
}

void rb_mqtt_consumer_review(struct rb_mqtt_sub *sub)
{
    struct rb_mqtt_session *session = sub->session;
    const struct rb_mqtt_consumer *consumer = sub->consumer;
    if (consumer == NULL || rb_mqtt_sub_qos(sub) > 0 || consumer->step != RB_MQTT_READY ||
        consumer->behind || consumer->awaited > 0 || !rb_list_empty(&sub->queue) ||
        sub->gave_back) {
        return;
    }
    session->dirty = true;
    rb_mqtt_consumer_drop(sub->consumer);
    rb_steps_take(rb_mqtt_sub_drop_deliveries(sub, true)); /* nobody would confirm their acks */
}

void rb_mqtt_consumer_free(struct rb_mqtt_consumer *consumer)
{
    struct rb_budget *budget = rb_mqtt_budget(consumer->session);
    rb_assert(consumer->sub == NULL);
    rb_list_remove(&consumer->link);
    rb_slice_free(budget, &consumer->shared);
    rb_free(budget, consumer, sizeof(*consumer));
}

/* Requests */

/* Invariant 6. */
static bool lacks_notice(const struct rb_mqtt_consumer *consumer)
{
    const struct rb_mqtt_js *js = &consumer->session->account->js;
    return consumer->shared.len > 0 && !consumer->fenced && rb_mqtt_js_may_meet_nats_server(js) &&
           (consumer->announced_ns == 0 ||
            js->core->now_ns > consumer->announced_ns + NOTICE_FRESH_NS);
}

/* `found`: the answer to a count has a member. */
static enum rb_mqtt_consumer_step next_step(const struct rb_mqtt_consumer *consumer, bool found)
{
    const enum rb_mqtt_consumer_step last =
        consumer->announced_ns != 0 && !consumer->in_doubt ? RB_MQTT_RETRACT : RB_MQTT_GONE;
    switch (consumer->step) {
    case RB_MQTT_JOIN:
        return rb_mqtt_js_may_meet_nats_server(&consumer->session->account->js) ? RB_MQTT_AWAIT
                                                                                : RB_MQTT_CREATE;
    case RB_MQTT_COUNT:
        return !found ? RB_MQTT_DELETE : consumer->in_doubt ? RB_MQTT_RECREATE : last;
    case RB_MQTT_ANNOUNCE:
        return RB_MQTT_COUNT;
    case RB_MQTT_DELETE:
        return consumer->shared.len > 0 ? RB_MQTT_RECOUNT : RB_MQTT_GONE;
    case RB_MQTT_RECOUNT:
        return found ? RB_MQTT_RECREATE : last;
    case RB_MQTT_RECREATE:
        return last;
    default:
        return (enum rb_mqtt_consumer_step)(consumer->step + 1);
    }
}

/* Takes what the answer to CREATE says. */
static void note_state(struct rb_mqtt_consumer *consumer, const json_t *info)
{
    struct rb_mqtt_sub *sub = consumer->sub;
    struct rb_mqtt_session *session = consumer->session;
    const json_t *last = json_object_get(json_object_get(info, "delivered"), "consumer_seq");
    const uint64_t count = rb_mqtt_json_number(json_object_get(info, "num_pending")) +
                           rb_mqtt_json_number(json_object_get(info, "num_ack_pending"));
    consumer->next_number = last == NULL ? 0 : rb_mqtt_json_number(last) + 1;
    consumer->last_seq = 0;
    consumer->behind = count > 0 || last == NULL;
    if (session->accepted || consumer->shared.len > 0) {
        return;
    }
    rb_mqtt_release_gone(
        sub, false,
        rb_mqtt_json_number(json_object_get(json_object_get(info, "ack_floor"), "stream_seq")));
    consumer->awaited = count;
    session->merges |= count > 0;
    if (count > 0 && rb_list_empty(&sub->backlog_link)) {
        rb_list_append(&session->backlog, &sub->backlog_link);
    }
}

/* 0: the info has none. */
static uint64_t time_of(const json_t *info)
{
    char why[RB_TIME_ERROR_MAX];
    int64_t ns;
    return rb_time_parse(rb_mqtt_json_text(json_object_get(info, "ts")), &ns, why) && ns > 0
               ? (uint64_t)ns
               : 0;
}

static enum rb_mqtt_result answered(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_consumer *consumer = item;
    const bool found = answer->result == RB_MQTT_DONE && answer->error != RB_MQTT_E_NO_MESSAGE;
    const bool gone =
        (consumer->step == RB_MQTT_DELETE || consumer->step == RB_MQTT_LOOK) &&
        (answer->error == RB_MQTT_E_NO_CONSUMER || answer->error == RB_MQTT_E_NO_STREAM);
    if (consumer->step == RB_MQTT_LOOK && (gone || answer->result == RB_MQTT_DONE)) {
        consumer->looked_ns = time_of(answer->document);
        consumer->fenced = json_is_true(json_object_get(answer->document, RB_MQTT_FENCED));
        consumer->step = gone ? RB_MQTT_RECOUNT : RB_MQTT_COUNT;
    } else if (consumer->step == RB_MQTT_AWAIT && found) {
        struct rb_mqtt_js *js = &consumer->session->account->js;
        (void)snprintf(js->why, sizeof(js->why), "another server deletes the consumer %s",
                       consumer->name);
        return RB_MQTT_RETRY;
    } else if (answer->result == RB_MQTT_DONE || answer->error == RB_MQTT_E_CONSUMER_EXISTS ||
               gone) {
        consumer->step = (uint8_t)next_step(consumer, found);
        if (consumer->step == RB_MQTT_READY) {
            note_state(consumer, answer->document);
        }
    } else if (answer->result == RB_MQTT_REFUSED && consumer->sub != NULL &&
               consumer->session->accepted) {
        consumer->step = RB_MQTT_DENIED;
    } else {
        if (consumer->step == RB_MQTT_DELETE && consumer->shared.len > 0) {
            consumer->step = RB_MQTT_LOOK;
            consumer->in_doubt = true;
        }
        return answer->result;
    }
    return RB_MQTT_DONE;
}

static void create_consumer(const struct rb_mqtt_consumer *consumer,
                            const struct rb_mqtt_call *call)
{
    struct rb_mqtt_js *js = &consumer->session->account->js;
    const struct rb_mqtt_options *options = rb_mqtt_options(js->core);
    const bool shared = consumer->shared.len > 0;
    char inbox[RB_MQTT_INBOX_MAX];
    struct rb_out body = { .budget = js->core->budget };
    rb_json_object(&body);
    rb_json_set_text(&body, "stream_name", rb_mqtt_stream_name(RB_MQTT_MESSAGES));
    rb_json_opt_text(&body, "action", shared ? "create" : "");
    rb_json_set_object(&body, "config");
    rb_json_set_text(&body, "durable_name", consumer->name);
    rb_json_opt_text(&body, "deliver_group", shared ? SHARED_QUEUE : "");
    rb_json_set_string(&body, "deliver_subject", rb_mqtt_consumer_inbox(consumer, inbox));
    rb_json_set_text(&body, "deliver_policy", "new");
    rb_json_set_text(&body, "ack_policy", "explicit");
    rb_json_set_uint(&body, "ack_wait", rb_mqtt_ack_wait_ns(options));
    rb_json_set_uint(&body, "max_ack_pending", rb_mqtt_max_ack_pending(options));
    rb_json_set_uint(&body, "inactive_threshold", options->consumer_inactive_ns);
    rb_json_set_bool(&body, "mem_storage", consumer->memory);
    rb_json_key(&body, "filter_subject");
    rb_mqtt_js_put_subject(js, &body, RB_MQTT_MESSAGES,
                           shared ? consumer->shared : consumer->sub->subject);
    rb_json_object_end(&body);
    rb_json_object_end(&body);
    rb_mqtt_js_ask(js, "CONSUMER.DURABLE.CREATE", RB_MQTT_MESSAGES, consumer->name, &body, call);
}

/* The key of a member's note or of a notice, or the filter for all of them. Each notice has a key of its own, so that
 * only its writer removes it. */
static struct rb_slice note_of(const struct rb_mqtt_consumer *consumer, bool all,
                               char out[NOTE_BYTES])
{
    const bool notice = consumer->step == RB_MQTT_AWAIT || consumer->step == RB_MQTT_ANNOUNCE ||
                        consumer->step == RB_MQTT_RETRACT;
    const int len = snprintf(out, NOTE_BYTES, "%s%s.%s", consumer->name, notice ? "_ends" : "",
                             all ? "*" : consumer->token);
    if (notice && !all) {
        (void)snprintf(out + len, NOTE_BYTES - (size_t)len, "_%llu",
                       (unsigned long long)consumer->number);
    }
    return rb_slice_text(out);
}

static void send_request(struct rb_mqtt_consumer *consumer)
{
    struct rb_mqtt_js *js = &consumer->session->account->js;
    struct rb_mqtt_call call = rb_mqtt_call_of(consumer->session, consumer, answered);
    if (consumer->step == RB_MQTT_DELETE && lacks_notice(consumer)) {
        consumer->step = RB_MQTT_ANNOUNCE;
    }
    if (consumer->step == RB_MQTT_ANNOUNCE) {
        if (consumer->announced_ns == 0) {
            consumer->number = rb_mqtt_writer_next(&consumer->session->writer);
        }
        consumer->announced_ns = js->core->now_ns;
    }
    const bool counts = consumer->step == RB_MQTT_COUNT || consumer->step == RB_MQTT_RECOUNT ||
                        consumer->step == RB_MQTT_AWAIT;
    char bytes[NOTE_BYTES];
    const struct rb_slice note = note_of(consumer, counts, bytes);
    if (counts) {
        rb_mqtt_js_find(js, RB_MQTT_SESSIONS, note, 1, &call);
    } else if (consumer->step == RB_MQTT_JOIN || consumer->step == RB_MQTT_ANNOUNCE) {
        const struct rb_slice header = consumer->step == RB_MQTT_JOIN ? RB_S("") : NOTICE_HEADER;
        rb_mqtt_js_store(
            js, RB_MQTT_SESSIONS, note,
            &(struct rb_mqtt_message){ .payload = header, .header_len = (uint32_t)header.len },
            &call);
    } else if (consumer->step == RB_MQTT_QUIT || consumer->step == RB_MQTT_RETRACT) {
        rb_mqtt_js_purge(js, RB_MQTT_SESSIONS, note, 0, &call);
    } else if (consumer->step == RB_MQTT_LOOK) {
        rb_mqtt_js_ask(js, "CONSUMER.INFO", RB_MQTT_MESSAGES, consumer->name, &(struct rb_out){ 0 },
                       &call);
    } else if (consumer->step == RB_MQTT_DELETE) {
        call.number = consumer->looked_ns;
        call.once = consumer->shared.len > 0; /* each attempt needs a new count */
        const bool pubrels = rb_slice_starts(rb_slice_text(consumer->name), PUBREL_PREFIX);
        rb_mqtt_js_ask(js, "CONSUMER.DELETE", pubrels ? RB_MQTT_PUBRELS : RB_MQTT_MESSAGES,
                       consumer->name, &(struct rb_out){ 0 }, &call);
    } else if (consumer->sub == NULL || consumer->shared.len == 0 || listen_to(consumer)) {
        create_consumer(consumer, &call);
    } else {
        rb_mqtt_fail_memory(consumer->session);
    }
}

static void deny(struct rb_mqtt_consumer *consumer)
{
    struct rb_mqtt_session *session = consumer->session;
    struct rb_core *core = session->mqtt->core;
    if (rb_core_may_log(core, &core->err_limit)) {
        rb_conn_log(session->conn, RB_LOG_ERR, "MQTT subscription refused: %s",
                    session->account->js.why);
    }
    rb_mqtt_sub_refuse(consumer->sub, RB_MQTT_QUOTA_EXCEEDED);
}

void rb_mqtt_consumers_step(struct rb_mqtt_session *session)
{
    uint32_t count = 0;
    RB_LIST_EACH_SAFE (struct rb_mqtt_consumer, consumer, &session->changing, link) {
        if (consumer->step == RB_MQTT_GONE) {
            rb_mqtt_consumer_free(consumer);
        } else if (consumer->sub != NULL &&
                   (consumer->step == RB_MQTT_READY || session->conn == NULL)) {
            consumer->sub->consumes = true;
            rb_list_remove(&consumer->link);
            if (session->conn != NULL && !listen_to(consumer)) { /* invariant 4 */
                rb_mqtt_fail_memory(session);
            }
        } else if (consumer->step == RB_MQTT_DENIED) {
            if (count == 0) { /* invariant 2 of session.h: it removes another one, too */
                deny(consumer);
            }
            return;
        } else if (count++ < REQUESTS_MAX) {
            send_request(consumer);
        } else {
            return;
        }
    }
}
