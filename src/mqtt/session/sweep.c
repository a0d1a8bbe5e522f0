/* sweep.c - passes over an account's streams: for sessions whose expiry or will no server is waiting
 * for, as after a restart, and for retained messages that a reload has forbidden. Of a server's
 * shards, the first that finds a pass due makes it. */
#include "mqtt/session/session.h"

#define BATCH_BYTES (32u << 10)
#define RETRY_NS (5000 * RB_MQTT_MS_NS)

static void arm(struct rb_mqtt_account *account, uint64_t after_ns)
{
    struct rb_core *core = account->js.core;
    rb_wheel_arm(&core->wheel, &account->timer.timer, core->now_ns + after_ns);
}

static void review_record(struct rb_mqtt_account *account, const struct rb_mqtt_message *message)
{
    struct rb_mqtt *mqtt = account->mqtt;
    json_t *record = rb_mqtt_record_parse(message);
    const uint64_t due_ms = rb_mqtt_record_due_ms(account, record);
    struct rb_mqtt_session *session = due_ms > rb_mqtt_wall_ms(mqtt->core) + RB_MQTT_SLEEP_MS
                                          ? NULL
                                          : rb_mqtt_session_create(mqtt);
    if (session != NULL && rb_slice_set(mqtt->core->budget, &session->id,
                                        rb_mqtt_json_text(json_object_get(record, "id")))) {
        rb_mqtt_session_begin(session, account);
        rb_mqtt_session_sleep(session, due_ms);
    } else if (session != NULL) {
        rb_mqtt_session_free(session);
    }
    json_decref(record);
}

static void found(void *item, uint64_t seq, const struct rb_mqtt_message *message)
{
    struct rb_mqtt_account *account = item;
    account->sweep_seq = seq + 1;
    if (account->swept == RB_MQTT_RETAINED) {
        rb_mqtt_retained_review(account, seq, message);
    } else if (memchr(message->subject.ptr, '.', message->subject.len) == NULL) {
        review_record(account, message); /* the others are notes, or of other domains */
    }
}

static enum rb_mqtt_result read_batch(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_account *account = item;
    if (answer->result == RB_MQTT_DONE && !answer->more) {
        account->sweep_seq = 0;
    }
    return answer->result;
}

/* True for one of the server's shards. */
static bool take_turn(_Atomic uint64_t *mark, uint64_t seen, uint64_t next)
{
    return atomic_compare_exchange_strong(mark, &seen, next);
}

static void choose(struct rb_mqtt_account *account)
{
    const struct rb_core *core = account->js.core;
    struct rb_account_record *record = account->js.account->record;
    const uint64_t round = atomic_load(&record->mqtt_round);
    const uint64_t due_ns = atomic_load(&record->mqtt_sweep_ns);
    if (round != core->reload.round && core->settings->policy->user_count > 0 &&
        take_turn(&record->mqtt_round, round, core->reload.round)) {
        account->swept = RB_MQTT_RETAINED;
        account->sweep_seq = 1;
    } else if (due_ns <= core->now_ns &&
               take_turn(&record->mqtt_sweep_ns, due_ns,
                         core->now_ns + RB_MQTT_SWEEP_MS * RB_MQTT_MS_NS)) {
        account->swept = RB_MQTT_SESSIONS;
        account->sweep_seq = 1;
    }
}

static void go_on(struct rb_mqtt_timer *timer)
{
    struct rb_mqtt_account *account = RB_CONTAINER(timer, struct rb_mqtt_account, timer);
    struct rb_mqtt_js *js = &account->js;
    if (account->mqtt->stopping || account->sweeping.count > 0) {
        return;
    }
    if (js->account->policy == NULL) {
        if (account->session_count == 0) {
            atomic_store(&js->account->record->mqtt_sweep_ns, 0);
            rb_mqtt_account_free(account);
        } else {
            arm(account, RETRY_NS);
        }
        return;
    }
    if (account->sweep_seq == 0) {
        choose(account);
    }
    if (account->sweep_seq == 0) {
        arm(account, RB_MQTT_SWEEP_MS * RB_MQTT_MS_NS / 16);
        return;
    }
    rb_mqtt_js_get(
        js, account->swept, RB_S(">"), account->sweep_seq, BATCH_BYTES,
        &(struct rb_mqtt_call){
            .wait = &account->sweeping, .item = account, .answered = read_batch, .found = found });
}

static void batch_done(struct rb_mqtt_wait *wait)
{
    struct rb_mqtt_account *account = RB_CONTAINER(wait, struct rb_mqtt_account, sweeping);
    arm(account, wait->result == RB_MQTT_DONE ? RB_MQTT_MS_NS : RETRY_NS);
    wait->result = RB_MQTT_DONE;
}

void rb_mqtt_sweeps_init(struct rb_mqtt_account *account)
{
    account->sweeping.done = batch_done;
    rb_mqtt_timer_init(&account->timer, go_on);
}

void rb_mqtt_sweep_soon(struct rb_mqtt_account *account)
{
    arm(account, 0);
}
