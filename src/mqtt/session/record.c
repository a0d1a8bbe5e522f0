/* record.c - a session's record: nats-server's document, with further members
 * (docs/internals/mqtt.md has the format).
 *
 * A NATS client with the right to do so can write anything there. So what is wrong is left out, and
 * every text that becomes a subject is checked.
 */
#include "mqtt/session/record.h"

#include <stdlib.h>

#include "json/tree.h"
#include "proto/subject.h"

#define EPOCH_MAX (UINT64_MAX >> 21)

/* Reading it */

json_t *rb_mqtt_record_parse(const struct rb_mqtt_message *message)
{
    json_t *record = rb_json_load(rb_mqtt_body(message));
    if (text_of(record, "id").len == 0) {
        json_decref(record);
        return NULL;
    }
    return record;
}

static void on_record(void *item, uint64_t seq, const struct rb_mqtt_message *message)
{
    struct rb_mqtt_session *session = item;
    json_decref(session->record);
    session->record = rb_mqtt_record_parse(message);
    session->record_seq = seq;
    session->unreadable = session->record == NULL && rb_mqtt_body(message).len > 0;
}

static enum rb_mqtt_result checked(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    session->loaded = answer->error == RB_MQTT_E_NO_MESSAGE;
    return rb_mqtt_js_missed(&session->account->js, RB_MQTT_SESSIONS, answer);
}

/* The stream refuses a claim that rests on a stale record. But an owner that reads one takes itself for replaced, and
 * deletes its consumers. So that owner asks the leader. */
static enum rb_mqtt_result record_loaded(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    struct rb_mqtt_js *js = &session->account->js;
    session->loaded = answer->result == RB_MQTT_DONE;
    if (session->loaded && session->unsure && rb_mqtt_js_may_meet_nats_server(js)) {
        const struct rb_mqtt_call call = rb_mqtt_call_of(session, session, checked);
        rb_mqtt_js_find(js, RB_MQTT_SESSIONS, rb_slice_text(session->hash), session->record_seq + 1,
                        &call);
    }
    return answer->result;
}

void rb_mqtt_record_load(struct rb_mqtt_session *session)
{
    struct rb_mqtt_call call = rb_mqtt_call_of(session, session, record_loaded);
    call.found = on_record;
    json_decref(session->record);
    session->record = NULL;
    session->record_seq = 0;
    session->unreadable = false;
    rb_mqtt_js_get(&session->account->js, RB_MQTT_SESSIONS, rb_slice_text(session->hash), 1, 1,
                   &call);
}

struct rb_slice rb_mqtt_record_owner(const struct rb_mqtt_account *account, const json_t *record,
                                     uint64_t *ret_number)
{
    const json_t *owner = json_object_get(record, "owner");
    const struct rb_slice inbox = rb_mqtt_json_text(json_array_get(owner, 0));
    *ret_number = number_at(owner, 1);
    return rb_slice_starts(inbox, RB_S(RB_MQTT_INBOX)) && rb_subject_valid(inbox) &&
                   rb_account_has(account->js.account, inbox, RB_S(""))
               ? inbox
               : RB_S("");
}

bool rb_mqtt_owns(const struct rb_mqtt_session *session, const json_t *record)
{
    const json_t *owner = json_object_get(record, "owner");
    return number_at(owner, 1) == session->number &&
           rb_slice_equal(rb_mqtt_json_text(json_array_get(owner, 0)),
                          rb_slice_text(session->account->js.inbox.name));
}

/* 0: it has no owner, or one of release 0.3.0, which keeps the members that it does not know. */
static uint64_t owner_epoch(const json_t *record)
{
    return number_at(json_object_get(record, "owner"), 2);
}

/* The will of its owner's connection; NULL: there is none. */
static json_t *last_will_of(const json_t *record)
{
    return owner_epoch(record) == 0 ? NULL : json_object_get(record, "last_will");
}

static uint32_t expiry_of(const json_t *record)
{
    const uint64_t expiry_s = number_of(record, "expiry");
    return json_is_true(json_object_get(record, "clean")) ? 0
           : expiry_s == 0 || expiry_s > RB_MQTT_FOREVER  ? RB_MQTT_FOREVER
                                                          : (uint32_t)expiry_s;
}

uint64_t rb_mqtt_expiry_ms(uint64_t left_ms, uint32_t expiry_s)
{
    return expiry_s == 0                                 ? 0
           : expiry_s == RB_MQTT_FOREVER || left_ms == 0 ? UINT64_MAX
                                                         : left_ms + expiry_s * UINT64_C(1000);
}

static bool outlasts_owner(const json_t *record)
{
    return expiry_of(record) == RB_MQTT_FOREVER && json_object_get(record, "will") == NULL &&
           last_will_of(record) == NULL;
}

/* An owner of release 0.3.0 would not notice that its sessions were taken. */
struct rb_slice rb_mqtt_record_watched(const json_t *record)
{
    return owner_epoch(record) == 0 || outlasts_owner(record)
               ? RB_S("")
               : rb_mqtt_json_text(json_array_get(json_object_get(record, "owner"), 0));
}

/* When an owner that has not written the record at its end was gone, at the latest. 0: it may live. */
static uint64_t orphaned_ms(const struct rb_mqtt_account *account, const json_t *record)
{
    uint64_t number;
    if (rb_mqtt_record_owner(account, record, &number).len > 0) {
        return 0;
    }
    if (rb_mqtt_is_own_origin(account->mqtt, text_of(record, "origin"))) {
        return account->mqtt->start_ms;
    }
    const struct rb_core *core = account->js.core;
    return rb_mqtt_is_lost(account, rb_mqtt_record_watched(record))
               ? rb_mqtt_wall_ms(core) - rb_mqtt_grace_ns(core) / RB_MQTT_MS_NS
               : 0;
}

/* When its connection ended, at the latest; 0: that is not known. */
static uint64_t left_of(const struct rb_mqtt_account *account, const json_t *record)
{
    const uint64_t left_ms = number_of(record, "left");
    return left_ms == 0 ? orphaned_ms(account, record) : left_ms;
}

uint64_t rb_mqtt_record_due_ms(const struct rb_mqtt_account *account, const json_t *record)
{
    const uint64_t left_ms = number_of(record, "left");
    const json_t *will = json_object_get(record, "will");
    if (record == NULL) {
        return UINT64_MAX;
    }
    if (left_ms == 0 || json_object_get(record, "owner") != NULL) {
        const uint64_t gone_ms = outlasts_owner(record) ? 0 : orphaned_ms(account, record);
        return gone_ms == 0 ? UINT64_MAX
               : last_will_of(record) == NULL
                   ? 0
                   : gone_ms + rb_mqtt_grace_ns(account->js.core) / RB_MQTT_MS_NS;
    }
    const uint64_t expiry_ms = rb_mqtt_expiry_ms(left_ms, expiry_of(record));
    return will != NULL && number_of(will, "due") < expiry_ms ? number_of(will, "due") : expiry_ms;
}

bool rb_mqtt_record_spare_consumers(struct rb_mqtt_session *session)
{
    json_t *const consumers = json_object_get(session->record, "cons");
    json_t *named = json_object(), *config;
    const char *sid;
    bool ok = named != NULL;
    json_object_foreach(consumers, sid, config)
    {
        const json_t *member = json_object_get(config, "member");
        const char *name =
            json_string_value(member != NULL ? member : json_object_get(config, "durable_name"));
        ok = ok && (name == NULL || json_object_set(named, name, config) == 0);
    }
    RB_LIST_EACH_SAFE (struct rb_mqtt_consumer, consumer, &session->changing, link) {
        if (json_object_get(named, consumer->shared.len > 0 ? consumer->token : consumer->name) !=
            NULL) {
            rb_mqtt_consumer_free(consumer);
        }
    }
    json_decref(named);
    return ok;
}

/* Writing it */

static enum rb_mqtt_result written(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    if (answer->result == RB_MQTT_DONE) {
        session->record_seq = answer->seq;
        session->saved_count = session->save_count;
        session->released = session->releases;
        session->sure_ns = session->mqtt->core->now_ns;
        session->round_ns = session->accepted ? session->sure_ns : session->round_ns;
        return RB_MQTT_DONE;
    }
    /* A full stream must not keep the session from deleting its consumers, which makes room. */
    const bool goes_on = answer->result == RB_MQTT_REFUSED && session->state == RB_MQTT_LEAVE &&
                         !session->releases && session->epoch == session->writer_epoch;
    session->unsure = true;
    session->dirty = !goes_on;
    return goes_on ? RB_MQTT_DONE : answer->result;
}

static void begin_message(const struct rb_mqtt_session *session, struct rb_out *out, bool removes)
{
    rb_out_init(out, rb_mqtt_budget(session));
    rb_out_printf(out, "NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: %llu\r\n%s\r\n",
                  (unsigned long long)session->record_seq, removes ? RB_MQTT_TOMBSTONE : "");
}

static void store_record(struct rb_mqtt_session *session, struct rb_out *out, size_t header_len)
{
    const struct rb_mqtt_call call = rb_mqtt_call_of(session, session, written);
    const struct rb_mqtt_message message = { .payload = rb_out_slice(out),
                                             .header_len = (uint32_t)header_len };
    session->dirty = false;
    session->save_count++;
    rb_mqtt_js_store(&session->account->js, RB_MQTT_SESSIONS, rb_slice_text(session->hash),
                     out->failed ? NULL : &message, &call);
    rb_out_deinit(out);
}

/* Returns the members that say who has the session, and for how long. NULL: no memory. */
static json_t *head_of(const struct rb_mqtt_session *session, uint32_t expiry_s, bool owned)
{
    json_t *head = json_pack("{s:s,s:s%,s:b,s:I,s:I,s:I}", "origin", session->mqtt->origin, "id",
                             (const char *)session->id.ptr, session->id.len, "clean", expiry_s == 0,
                             "expiry", (json_int_t)expiry_s, "left", (json_int_t)session->left_ms,
                             "epoch", (json_int_t)session->epoch);
    if (owned && json_object_set_new(head, "owner",
                                     json_pack("[s,I,I]", session->account->js.inbox.name,
                                               (json_int_t)session->number,
                                               (json_int_t)session->epoch)) != 0) {
        json_decref(head);
        return NULL;
    }
    return head;
}

/* Leaves the object open. */
static void put_document(struct rb_out *out, const json_t *document)
{
    char *text = json_dumps(document, JSON_COMPACT);
    out->failed |= text == NULL;
    rb_out_put(out, rb_slice_text(text));
    out->len -= !out->failed;
    free(text);
}

/* Leaves the object open. */
static void put_will(struct rb_out *out, const char *key, const struct rb_mqtt_will *will)
{
    rb_json_set_object(out, key);
    rb_json_set_uint(out, "due", will->due_ms);
    rb_json_set_uint(out, "epoch", will->epoch);
    rb_json_set_int(out, "sent",
                    (will->step != RB_MQTT_WILL_WAITS) + (will->step >= RB_MQTT_WILL_STORED));
    rb_json_set_uint(out, "header_len", will->message->header_len);
    rb_json_set_string(out, "subject", will->message->subject);
    rb_json_set_uint(out, "expires", will->expires_s);
    rb_json_set_uint(out, "scope", will->scope);
    rb_json_set_int(out, "by_default", will->by_default);
    rb_json_set_uint(out, "issued", will->issued_s);
    rb_json_set_string(out, "user", will->user);
    rb_json_set_string(out, "issuer", will->issuer);
    rb_json_opt_base64(out, "payload", will->message->payload);
}

/* Ends the document. */
static void put_last_will(struct rb_out *out, const struct rb_mqtt_session *session)
{
    uint8_t mapped[RB_MAPPED_MAX];
    struct rb_mqtt_message message;
    struct rb_mqtt_will will;
    if (rb_mqtt_will_preview(session, mapped, &message, &will)) {
        put_will(out, "last_will", &will);
        if (session->will_expires) {
            rb_json_set_uint(out, "lifetime", session->will_expiry_s);
        }
        rb_json_object_end(out);
    }
    rb_json_object_end(out);
}

/* The last connection's will is dropped if its client is back. Else its delay begins. False: no memory. */
static bool pass_on_will(const struct rb_mqtt_session *session, json_t *record, uint64_t now_ms)
{
    json_t *const last = last_will_of(record);
    const json_t *will = json_object_get(record, "will");
    bool ok = true;
    if (session->unattended && will == NULL && json_is_object(last)) {
        const uint64_t due_ms = session->left_ms + (number_of(last, "due") & UINT64_MAX >> 16);
        ok = json_object_set_new(last, "due", json_integer((json_int_t)due_ms)) == 0 &&
             json_object_set(record, "will", last) == 0;
    } else if (!session->unattended && session->present && number_of(will, "due") > now_ms &&
               number_of(will, "sent") == 0) {
        (void)json_object_del(record, "will");
    }
    (void)json_object_del(record, "last_will");
    return ok;
}

void rb_mqtt_record_claim(struct rb_mqtt_session *session)
{
    json_t *record = session->record;
    const uint64_t now_ms = rb_mqtt_wall_ms(session->mqtt->core);
    const uint64_t left_ms = left_of(session->account, record);
    if (session->unattended) {
        session->expiry_s = expiry_of(record);
        session->left_ms = left_ms;
    }
    session->present =
        record != NULL &&
        (session->unattended ||
         (!session->clean_start && rb_mqtt_expiry_ms(left_ms, expiry_of(record)) > now_ms));
    session->clearing = record != NULL && !session->present;
    /* The clock orders the owners of sessions whose records are gone. */
    const uint64_t epoch = (number_of(record, "epoch") & EPOCH_MAX) + 1;
    session->epoch = epoch > now_ms ? epoch : now_ms;
    session->releases = false;
    const bool passed = pass_on_will(session, record, now_ms);
    /* Until it is cleared, the old state must not look like that of the new session. */
    json_t *head = head_of(session, session->clearing ? 0 : session->expiry_s, true);
    struct rb_out out;
    begin_message(session, &out, false);
    const size_t header_len = out.len;
    out.failed |= !passed || head == NULL ||
                  (record != NULL && json_object_update_missing(head, record) != 0);
    put_document(&out, head);
    json_decref(head);
    put_last_will(&out, session);
    store_record(session, &out, header_len);
}

static void put_consumer(struct rb_out *out, struct rb_slice key,
                         const struct rb_mqtt_consumer *consumer)
{
    rb_json_key_slice(out, key);
    rb_json_object(out);
    rb_json_set_text(out, "durable_name", consumer->name);
    if (consumer->shared.len > 0) {
        rb_json_set_text(out, "member", consumer->token);
        rb_json_set_string(out, "shared", consumer->shared);
    } else if (consumer->sub != NULL && consumer->number != 0) {
        char inbox[RB_MQTT_INBOX_MAX];
        rb_json_set_string(out, "deliver_subject", rb_mqtt_consumer_inbox(consumer, inbox));
    }
    rb_json_opt_bool(out, "mem_storage", consumer->memory);
    rb_json_object_end(out);
}

static void put_consumers(struct rb_out *out, const struct rb_mqtt_session *session)
{
    rb_json_set_object(out, "cons");
    RB_LIST_EACH (const struct rb_mqtt_sub, sub, &session->sub_list, link) {
        if (sub->consumer != NULL) {
            put_consumer(out, sub->sid, sub->consumer);
        }
    }
    RB_LIST_EACH (const struct rb_mqtt_consumer, consumer, &session->changing, link) {
        if (consumer->sub == NULL) {
            put_consumer(out, rb_slice_text(consumer->token), consumer);
        }
    }
    rb_json_object_end(out);
}

static uint64_t last_sent(const struct rb_mqtt_sub *sub, bool retained)
{
    const uint64_t sent = sub->sent_seq[retained], earlier = sub->resend_seq[retained];
    return sent > earlier ? sent : earlier;
}

static void put_subs(struct rb_out *out, const struct rb_mqtt_session *session, bool left)
{
    rb_json_set_object(out, "subs");
    RB_LIST_EACH (const struct rb_mqtt_sub, sub, &session->sub_list, link) {
        if (!sub->parent) {
            rb_json_key_slice(out, sub->sid);
            rb_json_int(out, rb_mqtt_sub_qos(sub));
        }
    }
    rb_json_object_end(out);
    rb_json_set_object(out, "options");
    RB_LIST_EACH (const struct rb_mqtt_sub, sub, &session->sub_list, link) {
        const bool progress = left && sub->consumer != NULL;
        if (progress || sub->id != 0 || sub->options > RB_MQTT_O_QOS) {
            const int64_t numbers[] = { sub->options, sub->id, (int64_t)last_sent(sub, false),
                                        (int64_t)sub->retained_seq, (int64_t)last_sent(sub, true) };
            rb_json_key_slice(out, sub->sid);
            rb_json_array(out);
            for (size_t i = 0; i < (progress ? sizeof(numbers) / sizeof(numbers[0]) : 2); i++) {
                rb_json_int(out, numbers[i]);
            }
            rb_json_array_end(out);
        }
    }
    rb_json_object_end(out);
}

static void put_flight(struct rb_out *out, const struct rb_mqtt_delivery *flight)
{
    /* Without a subscription the message is gone, but the client may hold its id. */
    const bool resends = flight->state <= RB_MQTT_SENT && flight->sub != NULL;
    const uint8_t state = resends                              ? RB_MQTT_RESTORED
                          : flight->state == RB_MQTT_COMPLETED ? RB_MQTT_COMPLETED
                                                               : RB_MQTT_RELEASED;
    if (flight->qos == 2 && (flight->sub != NULL || state == RB_MQTT_RELEASED)) {
        rb_json_array(out);
        rb_json_uint(out, flight->id);
        rb_json_uint(out, state);
        rb_json_uint(out, flight->seq);
        rb_json_int(out, flight->retained);
        rb_json_string(out, flight->sub == NULL ? RB_S("") : flight->sub->sid);
        rb_json_string(out, rb_slice_of(flight->ack, flight->acked ? 0 : flight->ack_len));
        rb_json_array_end(out);
    }
}

static void put_flights(struct rb_out *out, const struct rb_mqtt_session *session)
{
    uint32_t at = 0;
    RB_LIST_EACH (const struct rb_mqtt_delivery, flight, &session->flights, link) {
        put_flight(out, flight);
    }
    RB_LIST_EACH (const struct rb_mqtt_delivery, flight, &session->outbox, link) {
        put_flight(out, flight);
    }
    for (const struct rb_mqtt_delivery *flight;
         (flight = rb_map_next(&session->by_id, &at)) != NULL;) {
        if (flight->state == RB_MQTT_QUEUED) { /* a restored one that waits for its turn */
            put_flight(out, flight);
        }
    }
}

void rb_mqtt_record_save(struct rb_mqtt_session *session, bool releases)
{
    const bool removes = releases && session->clearing;
    /* The next owner must not resume what this one is about to remove. */
    const uint32_t expiry_s = session->clearing || session->purges ? 0 : session->expiry_s;
    struct rb_out out;
    session->releases = releases;
    begin_message(session, &out, removes);
    const size_t header_len = out.len;
    if (!removes) {
        json_t *head = head_of(session, expiry_s, !releases);
        put_document(&out, head);
        json_decref(head);
        put_consumers(&out, session);
        if (expiry_s > 0) {
            put_subs(&out, session, session->state == RB_MQTT_LEAVE);
            rb_json_set_array(&out, "flights");
            put_flights(&out, session);
            rb_json_array_end(&out);
        }
        if (session->will.message != NULL) {
            put_will(&out, "will", &session->will);
            rb_json_object_end(&out);
        }
        put_last_will(&out, session);
    }
    store_record(session, &out, header_len);
}
