/* held.c - messages of QoS 2 from the client, between PUBLISH and PUBCOMP.
 *
 *   PUBLISH -> held (and stored, if the session persists) -> PUBREC
 *   PUBREL  -> STORING -> PURGING the held copy -> [ASKING who owns the session] -> subscribers -> PUBCOMP
 *
 * 1. A stored copy has the number of its write. Each owner releases it under that number, so the stream of the
 *    messages stores it once, however late. That needs the PUBRELs in order, as MQTT demands; for others, and for
 *    copies without a number, there is only the stream's duplicate window.
 * 2. Connected subscribers get it from the owner whose purge has removed the copy, hence once at most. If the answer
 *    to that purge was lost, an owner that has stored the copy and is not replaced knows that it was its own.
 * 3. A purge names the last sequence, so a late one leaves the next owner's copies alone.
 * 4. A PUBREL without a copy is completed at once. So a session has read all copies only when the leader says so.
 */
#include "mqtt/session/inbound.h"

#include <stdio.h>

#include "core/account/perms.h"
#include "proto/header.h"
#include "proto/subject.h"
#include "ringbus/budget.h"

#define H_SUBJECT "Nmqtt-Subject"
#define H_ONCE "Nmqtt-Id"
#define H_NUMBER "Nmqtt-Number"
#define ID_IN_KEY_MAX (RB_MQTT_HELD_KEY_MAX - 8)
#define ALL_IDS UINT32_MAX
#define LOAD_BYTES (1u << 20)

enum held_step : uint8_t { STORING, PURGING, ASKING, DONE };

struct rb_mqtt_held {
    struct rb_list link; /* of session->held_list, until its PUBREL */
    struct rb_mqtt_message *message;
    uint64_t number, seq;       /* of its stored copy; 0: not known */
    char once[RB_NUID_LEN + 1]; /* its id for duplicate detection */
    uint16_t id;
    uint8_t flags;       /* RB_MSG_* */
    enum held_step step; /* from its PUBREL on */
    bool stored, restored;
    bool unchecked, denied; /* by the permissions */
    bool mine;              /* to publish (invariant 2) */
};

/* The table */

static struct rb_mqtt_held *find_held(const struct rb_mqtt_session *session, uint16_t id)
{
    const struct rb_slice key = rb_slice_of(&id, sizeof(id));
    return rb_map_find(&session->held, rb_slice_hash(key), key);
}

bool rb_mqtt_is_held(const struct rb_mqtt_session *session, uint16_t id)
{
    return find_held(session, id) != NULL;
}

static void free_held(const struct rb_mqtt_session *session, struct rb_mqtt_held *held)
{
    rb_mqtt_message_free(rb_mqtt_budget(session), held->message);
    rb_free(rb_mqtt_budget(session), held, sizeof(*held));
}

static struct rb_mqtt_held *take_out(struct rb_mqtt_session *session, struct rb_mqtt_held *held)
{
    (void)rb_map_remove(&session->held, rb_map_hash_of(&session->held, held), held);
    rb_list_remove(&held->link);
    session->held_bytes -= held->message->payload.len;
    return held;
}

void rb_mqtt_held_forget(struct rb_mqtt_session *session, uint16_t id)
{
    struct rb_mqtt_held *held = find_held(session, id);
    if (held != NULL) {
        free_held(session, take_out(session, held));
    }
}

static struct rb_mqtt_held *add_held(struct rb_mqtt_session *session, uint16_t id,
                                     const struct rb_mqtt_message *message)
{
    struct rb_mqtt_held *held = rb_alloc(rb_mqtt_budget(session), sizeof(*held));
    if (held == NULL) {
        return NULL;
    }
    held->id = id;
    held->message = rb_mqtt_message_copy(rb_mqtt_budget(session), message, RB_S(""));
    if (held->message == NULL ||
        rb_map_insert(&session->held, rb_map_hash_of(&session->held, held), held) != RB_OK) {
        free_held(session, held);
        return NULL;
    }
    session->held_bytes += message->payload.len;
    rb_list_append(&session->held_list, &held->link);
    return held;
}

void rb_mqtt_held_init(struct rb_mqtt_session *session)
{
    rb_map_init(&session->held, rb_mqtt_budget(session), 0, RB_MAP_BYTES(struct rb_mqtt_held, id));
    rb_list_init(&session->held_list);
}

void rb_mqtt_held_deinit(struct rb_mqtt_session *session)
{
    RB_LIST_EACH_SAFE (struct rb_mqtt_held, held, &session->held_list, link) {
        free_held(session, take_out(session, held));
    }
    rb_map_deinit(&session->held);
}

/* As in nats-server the client id is a token, if it can be one. */
struct rb_slice rb_mqtt_held_key(const struct rb_mqtt_session *session, uint32_t id,
                                 uint8_t out[RB_MQTT_HELD_KEY_MAX])
{
    bool plain = session->id.len <= ID_IN_KEY_MAX;
    for (size_t at = 0; plain && at < session->id.len; at++) {
        const uint8_t byte = session->id.ptr[at];
        plain = byte > ' ' && byte != 0x7f && byte != '.' && byte != '*' && byte != '>';
    }
    struct rb_writer writer = rb_writer_over(out, RB_MQTT_HELD_KEY_MAX);
    rb_write_slice(&writer, plain ? RB_S("") : RB_S(">"));
    rb_write_slice(&writer, plain ? session->id : rb_slice_text(session->hash));
    rb_write_u8(&writer, '.');
    if (id == ALL_IDS) {
        rb_write_u8(&writer, '*');
    } else {
        rb_write_decimal(&writer, id);
    }
    return rb_slice_of(out, rb_writer_len(&writer));
}

/* Of an earlier connection */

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
    struct rb_mqtt_held *held = payload.failed ? NULL : add_held(session, (uint16_t)id, &message);
    rb_out_deinit(&payload);
    if (held == NULL) {
        session->requests.result = RB_MQTT_RETRY;
        return;
    }
    session->held_seq = seq + 1;
    session->stored_held = held->stored = held->restored = true;
    held->seq = seq;
    held->number = rb_mqtt_read_digits(rb_header_get(header, RB_S(H_NUMBER)));
    if (once.len > 0) {
        (void)snprintf(held->once, sizeof(held->once), "%.*s", RB_S_ARG(once));
    } else { /* of nats-server, which asks the permissions only at the PUBREL */
        (void)snprintf(held->once, sizeof(held->once), "q2-%llu",
                       (unsigned long long)seq % 1000000000000000000);
        held->unchecked = true;
    }
}

/* Invariant 4. */
static enum rb_mqtt_result held_checked(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    session->held_seq = answer->error == RB_MQTT_E_NO_MESSAGE ? 0 : session->held_seq;
    return rb_mqtt_js_missed(&session->account->js, RB_MQTT_HELD, answer);
}

static enum rb_mqtt_result held_read(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    struct rb_mqtt_js *js = &session->account->js;
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    if (answer->result != RB_MQTT_DONE || session->requests.result != RB_MQTT_DONE ||
        answer->more) {
        return answer->result;
    }
    if (rb_mqtt_js_may_meet_nats_server(js)) {
        const struct rb_mqtt_call call = rb_mqtt_call_of(session, session, held_checked);
        rb_mqtt_js_find(js, RB_MQTT_HELD, rb_mqtt_held_key(session, ALL_IDS, key),
                        session->held_seq, &call);
    } else {
        session->held_seq = 0;
    }
    return RB_MQTT_DONE;
}

void rb_mqtt_held_load(struct rb_mqtt_session *session)
{
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    struct rb_mqtt_call call = rb_mqtt_call_of(session, session, held_read);
    call.found = found_held;
    rb_mqtt_js_get(&session->account->js, RB_MQTT_HELD, rb_mqtt_held_key(session, ALL_IDS, key),
                   session->held_seq, LOAD_BYTES, &call);
}

/* A leader that keeps no senders refuses it. A write of the record since the purge began has said that the session ends. */
static enum rb_mqtt_result held_ended(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    session->purges = answer->result == RB_MQTT_RETRY;
    session->dirty = true;
    return session->purges ? RB_MQTT_RETRY : RB_MQTT_DONE;
}

/* No copy is left that an owner could release again. */
static enum rb_mqtt_result purged_all(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    if (answer->result == RB_MQTT_DONE) {
        rb_mqtt_js_end(&session->account->js, &session->writer,
                       session->writer.lanes[RB_MQTT_LANE_RELEASED].sender,
                       (struct rb_mqtt_call){
                           .wait = &session->stores, .item = session, .answered = held_ended });
    }
    return answer->result;
}

/* A stream that is too full for the empty message still has to be purged. */
static enum rb_mqtt_result held_marked(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    if (answer->result == RB_MQTT_RETRY) {
        return RB_MQTT_RETRY;
    }
    rb_mqtt_js_purge(&session->account->js, RB_MQTT_HELD, rb_mqtt_held_key(session, ALL_IDS, key),
                     answer->seq,
                     &(struct rb_mqtt_call){
                         .wait = &session->stores, .item = session, .answered = purged_all });
    return RB_MQTT_DONE;
}

/* An empty message goes first: it shuts out earlier owners, and has the sequence for invariant 3. */
void rb_mqtt_held_purge(struct rb_mqtt_session *session)
{
    const struct rb_slice empty = RB_MQTT_NO_COPY;
    struct rb_out lines = { .budget = rb_mqtt_budget(session) };
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    rb_mqtt_writer_mend(&session->writer);
    rb_mqtt_store_fenced(
        session, RB_MQTT_HELD, rb_mqtt_held_key(session, 0, key),
        &(struct rb_mqtt_message){ .payload = empty, .header_len = (uint32_t)empty.len }, &lines,
        (struct rb_mqtt_call){
            .wait = &session->stores, .item = session, .answered = held_marked });
}

/* PUBLISH */

static enum rb_mqtt_result copied(void *item, const struct rb_mqtt_answer *answer)
{
    const struct rb_mqtt_owed *owed = item;
    struct rb_mqtt_held *held = find_held(owed->session, owed->id);
    if (held != NULL) {
        held->number = answer->number;
        held->seq = answer->seq;
    }
    return answer->result;
}

/* With the message id, a repeated write has one sequence also at a leader that ignores its number. */
static void store_copy(struct rb_mqtt_owed *owed, const struct rb_mqtt_held *held)
{
    struct rb_mqtt_session *session = owed->session;
    const struct rb_mqtt_message *message = held->message;
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    struct rb_out lines = { .budget = rb_mqtt_budget(session) };
    rb_out_printf(&lines,
                  H_SUBJECT ":%.*s\r\n" H_ONCE ":%s\r\nNats-Msg-Id: %s\r\n" H_NUMBER ":%0*d\r\n",
                  RB_S_ARG(message->subject), held->once, held->once, RB_MQTT_DIGITS, 0);
    const struct rb_mqtt_call call = {
        .wait = &owed->stores,
        .item = owed,
        .answered = copied,
        .publisher = session->conn,
        .number_offset = message->header_len + (uint32_t)lines.len - RB_MQTT_DIGITS - 4,
    };
    session->stored_held = true;
    rb_mqtt_store_fenced(session, RB_MQTT_HELD, rb_mqtt_held_key(session, held->id, key), message,
                         &lines, call);
}

void rb_mqtt_hold(struct rb_mqtt_session *session, uint16_t id,
                  const struct rb_mqtt_message *message, uint8_t flags)
{
    struct rb_core *core = session->mqtt->core;
    if ((session->version == RB_MQTT_V5 && session->held.count >= RB_MQTT_RECEIVE_MAX) ||
        session->held_bytes > core->options.max_pending) {
        rb_mqtt_fail(session, RB_MQTT_RECEIVE_EXCEEDED, RB_CLOSE_PROTOCOL, "PUBLISH",
                     "too many messages wait for their PUBREL");
        return;
    }
    struct rb_mqtt_held *held = rb_budget_admits_request(core->budget, session->held_bytes)
                                    ? add_held(session, id, message)
                                    : NULL;
    struct rb_mqtt_owed *owed =
        held == NULL ? NULL : rb_mqtt_owe(session, RB_MQTT_PUBREC, id, message->payload.len);
    if (owed == NULL) {
        rb_mqtt_fail_memory(session);
        return;
    }
    held->flags = flags;
    held->stored = session->expiry_s > 0;
    rb_nuid(core->env, held->once);
    if (held->stored) {
        store_copy(owed, held);
    }
    rb_mqtt_wait_release(&owed->stores, RB_MQTT_DONE);
}

/* PUBREL */

void rb_mqtt_take_pubrel(struct rb_mqtt_session *session, uint16_t id)
{
    struct rb_mqtt_held *held = find_held(session, id);
    if (held == NULL) {
        rb_mqtt_answer(session, RB_MQTT_PUBCOMP, id, RB_MQTT_ID_NOT_FOUND);
        return;
    }
    const struct rb_mqtt_message *message = held->message;
    struct rb_mqtt_owed *owed = rb_mqtt_owe(session, RB_MQTT_PUBCOMP, id, message->payload.len);
    if (owed == NULL) {
        return;
    }
    struct rb_mqtt_call call = { .wait = &owed->stores, .publisher = session->conn };
    if (session->held_list.next == &held->link && held->number > session->released_number) {
        call.lane = &session->writer.lanes[RB_MQTT_LANE_RELEASED]; /* invariant 1 */
        call.number = session->released_number = held->number;
    }
    owed->held = take_out(session, held);
    held->denied = held->unchecked && (rb_mqtt_is_internal(message->subject) ||
                                       !rb_perms_publish(session->conn->perms, message->subject));
    if (!held->denied) {
        rb_mqtt_publish_stored(session, message, held->once, &call);
    }
    rb_mqtt_wait_release(&owed->stores, RB_MQTT_DONE);
}

/* Invariant 2. */
static enum rb_mqtt_result purged(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_held *held = ((struct rb_mqtt_owed *)item)->held;
    held->mine = rb_mqtt_json_number(json_object_get(answer->document, "purged")) > 0;
    held->step = !held->mine && answer->repeated && !held->restored ? ASKING : DONE;
    return answer->result;
}

static void found_owner(void *item, uint64_t seq, const struct rb_mqtt_message *message)
{
    const struct rb_mqtt_owed *owed = item;
    json_t *record = rb_mqtt_record_parse(message);
    owed->held->mine = rb_mqtt_owns(owed->session, record);
    json_decref(record);
}

bool rb_mqtt_release_goes_on(struct rb_mqtt_owed *owed)
{
    struct rb_mqtt_session *session = owed->session;
    struct rb_mqtt_held *held = owed->held;
    struct rb_mqtt_call call = { .wait = &owed->stores, .item = owed };
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    held->mine |= !held->stored;
    if (held->step == STORING && held->stored) {
        held->step = PURGING;
        call.answered = purged;
        rb_mqtt_js_purge(&session->account->js, RB_MQTT_HELD,
                         rb_mqtt_held_key(session, held->id, key), held->seq, &call);
    } else if (held->step == ASKING) {
        held->step = DONE;
        call.found = found_owner;
        rb_mqtt_js_get(&session->account->js, RB_MQTT_SESSIONS, rb_slice_text(session->hash), 1, 1,
                       &call);
    } else {
        return false;
    }
    return true;
}

void rb_mqtt_release_end(struct rb_mqtt_owed *owed, bool publishes)
{
    struct rb_mqtt_held *held = owed->held;
    owed->held = NULL;
    if (publishes && held->mine && !held->denied) {
        rb_mqtt_publish_live(owed->session, held->message, NULL, held->flags);
    }
    free_held(owed->session, held);
}
