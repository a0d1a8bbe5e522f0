/* owner.c - how a session becomes the owner of its record, makes way for another, and finds out that it was
 * replaced (invariant 1 of session.h). */
#include "mqtt/session/session.h"

#include "core/deliver/deliver.h"

#define CLAIMS_MAX 32 /* of one CONNECT, while others take the same client id */

/* Making way */

void rb_mqtt_answer_evictor(struct rb_mqtt_session *session)
{
    struct rb_slice reply = session->evictor;
    session->evictor = (struct rb_slice){ NULL, 0 };
    if (reply.len > 0) {
        (void)rb_account_publish(session->account->js.account, reply, RB_S(""), 0, RB_S(""));
        rb_slice_free(rb_mqtt_budget(session), &reply);
    }
}

static void end_replaced(struct rb_mqtt_session *session)
{
    if (rb_mqtt_is_open(session)) {
        rb_conn_log(session->conn, RB_LOG_DBG, "another connection has taken the client id");
        rb_conn_want_end(session->conn, RB_CLOSE_DUPLICATE_CLIENT_ID, false);
    }
}

void rb_mqtt_session_evict(struct rb_mqtt_session *session, struct rb_slice reply)
{
    struct rb_core *core = session->mqtt->core;
    rb_mqtt_answer_evictor(session); /* of two that wait, the claim decides */
    (void)rb_slice_set(core->budget, &session->evictor, reply);
    end_replaced(session);
    if (session->state == RB_MQTT_SLEEP) {
        rb_mqtt_answer_evictor(session);
    } else {
        rb_wheel_disarm(&core->wheel, &session->timer.timer);
        rb_mqtt_wake(session);
    }
}

/* LOAD and CLAIM */

static enum rb_mqtt_result evicted(void *item, const struct rb_mqtt_answer *answer)
{
    return RB_MQTT_DONE; /* invariant 1 holds for an owner that has not answered */
}

/* True: the record has an owner that has not been asked to leave yet. */
static bool evict_owner(struct rb_mqtt_session *session)
{
    struct rb_mqtt_js *js = &session->account->js;
    uint64_t number = 0;
    uint8_t digits[20];
    const struct rb_slice inbox = rb_mqtt_record_owner(session->account, session->record, &number);
    const uint64_t owner = rb_slice_hash(inbox) ^ number;
    if (inbox.len == 0 || owner == session->evicted) {
        return false;
    }
    struct rb_mqtt_call call = rb_mqtt_call_of(session, NULL, evicted);
    call.once = true; /* the owner would take a second one for another connection's */
    session->evicted = owner;
    rb_mqtt_js_tell(js, inbox, rb_slice_of(digits, rb_format_decimal(digits, number)),
                    RB_MQTT_EVICT_NS, &call);
    return true;
}

static void decide(struct rb_mqtt_session *session)
{
    const struct rb_slice id = rb_mqtt_json_text(json_object_get(session->record, "id"));
    session->loaded = false;
    session->unsure = false;
    if (session->claim_count > 0 && rb_mqtt_owns(session, session->record)) {
        /* A claim has taken effect without an answer, so this session has to go on. */
        session->epoch = rb_mqtt_json_number(json_object_get(session->record, "epoch"));
        rb_mqtt_session_enter(session, RB_MQTT_CLAIM);
        rb_mqtt_wake(session);
        return;
    }
    if (session->unattended) {
        const uint64_t due_ms = rb_mqtt_record_due_ms(session->account, session->record);
        if (due_ms > rb_mqtt_wall_ms(session->mqtt->core)) {
            /* Who has written another time waits for that. */
            rb_mqtt_session_sleep(session, due_ms == session->sleep_ms ? due_ms : UINT64_MAX);
            return;
        }
    } else if (!rb_mqtt_is_open(session)) {
        rb_mqtt_abandon(session);
        return;
    } else if (session->record != NULL && !rb_slice_equal(id, session->id)) {
        rb_mqtt_fail(session, RB_MQTT_BAD_CLIENT_ID, RB_CLOSE_PROTOCOL, "CONNECT",
                     "another client id has the same hash");
        return;
    } else if (evict_owner(session)) {
        return;
    }
    if (++session->claim_count > CLAIMS_MAX) {
        end_replaced(session);
        rb_mqtt_abandon(session);
        return;
    }
    rb_mqtt_session_enter(session, RB_MQTT_CLAIM);
    session->doubt_count = session->account->doubt_count;
    rb_mqtt_greet(session->account);
    rb_mqtt_record_claim(session);
}

void rb_mqtt_step_load(struct rb_mqtt_session *session)
{
    struct rb_mqtt_account *account = session->account;
    if (!session->unattended && !session->unsure && !rb_mqtt_is_open(session)) {
        rb_mqtt_abandon(session);
    } else if (session->loaded) {
        decide(session);
    } else if (account->js.ready) {
        rb_mqtt_record_load(session);
    } else {
        rb_list_remove(&session->link);
        rb_list_append(&account->waiting, &session->link);
        rb_mqtt_js_check(&account->js);
    }
}

void rb_mqtt_begin_epoch(struct rb_mqtt_session *session)
{
    session->writer_epoch = session->epoch;
    rb_mqtt_writer_begin(&session->writer, &session->account->js, session->id, session->epoch);
}

/* Staying the owner */

/* A server that was cut off may have lost this session unnoticed, so it reads the record again. */
bool rb_mqtt_is_in_doubt(const struct rb_mqtt_session *session)
{
    return session->state == RB_MQTT_ACTIVE && session->accepted &&
           (session->doubt_count != session->account->doubt_count ||
            (!rb_mqtt_is_alone(session->mqtt) &&
             session->mqtt->core->now_ns > session->sure_ns + RB_MQTT_SWEEP_MS * RB_MQTT_MS_NS));
}

bool rb_mqtt_make_sure(struct rb_mqtt_session *session)
{
    if (!session->unsure) {
        return false;
    }
    if (!session->loaded) {
        session->doubt_count = session->account->doubt_count;
        rb_mqtt_record_load(session);
        return true;
    }
    session->loaded = session->unsure = false;
    session->sure_ns = session->mqtt->core->now_ns;
    if (rb_mqtt_owns(session, session->record)) {
        json_decref(session->record);
        session->record = NULL;
        return false;
    }
    rb_mqtt_fail(session, RB_MQTT_UNAVAILABLE, RB_CLOSE_INTERNAL, "client closed",
                 "another server has taken its session");
    session->disowned = !session->unreadable;
    rb_mqtt_abandon(session);
    return true;
}

/* A stream has a higher number than the session's. If a write of the record succeeds, that is not a later owner's,
 * but one of a server whose clock was ahead. */
void rb_mqtt_step_overtaken(struct rb_mqtt_session *session)
{
    const uint64_t epoch = rb_mqtt_epoch_above(session->writer.ahead);
    if (rb_mqtt_make_sure(session)) {
        return;
    }
    if (session->epoch < epoch || session->saved_count != session->save_count) {
        session->epoch = epoch > session->epoch ? epoch : session->epoch;
        rb_mqtt_record_save(session, false);
    } else {
        rb_mqtt_begin_epoch(session);
        rb_mqtt_wake(session);
    }
}
