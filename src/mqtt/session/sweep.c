/* sweep.c - passes over an account's streams: for sessions whose expiry or will no server is waiting
 * for, as after a restart, and for retained messages that a reload has forbidden. Of a server's
 * shards, the first that finds a pass due makes it; those over the sessions stay with that shard. */
#include "mqtt/session/session.h"

#define BATCH_BYTES (32u << 10)
#define RETRY_NS (5000 * RB_MQTT_MS_NS)
#define SOON_NS (1000 * RB_MQTT_MS_NS)
#define SEARCH_NS (5000 * RB_MQTT_MS_NS)
#define SEARCH_COUNT 256u /* accounts in a row */
/* Only a stream that ringbus has served listens to it. */
#define SESSIONS_SUBJECT RB_S("$JS.API.DIRECT.GET.$MQTT_sess")

static void arm_sweep(struct rb_mqtt_account *account, uint64_t after_ns)
{
    struct rb_core *core = account->js.core;
    rb_wheel_arm(&core->wheel, &account->timer.timer, core->now_ns + after_ns);
}

static void review_record(struct rb_mqtt_account *account, const struct rb_mqtt_message *message)
{
    struct rb_mqtt *mqtt = account->mqtt;
    json_t *record = rb_mqtt_record_parse(message);
    const uint64_t due_ms = rb_mqtt_record_due_ms(account, record);
    const struct rb_slice owner = rb_mqtt_record_watched(record);
    rb_mqtt_watch_note(account, owner);
    struct rb_mqtt_session *session = due_ms > rb_mqtt_wall_ms(mqtt->core) + RB_MQTT_SLEEP_MS ||
                                              (!account->full && owner.len == 0)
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

static void on_swept_record(void *item, uint64_t seq, const struct rb_mqtt_message *message)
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
        if (account->swept == RB_MQTT_SESSIONS) {
            rb_mqtt_watch_sweep(account, true);
        }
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
    if (account->sweep_ns == 0 && take_turn(&record->mqtt_sweep_ns, 0, UINT64_MAX)) {
        account->sweep_ns = 1;
    }
    const bool due = account->sweep_ns != 0 && account->sweep_ns <= core->now_ns;
    if (round != core->reload.round && core->settings->policy->user_count > 0 &&
        take_turn(&record->mqtt_round, round, core->reload.round)) {
        account->swept = RB_MQTT_RETAINED;
        account->sweep_seq = 1;
    } else if (due || account->watch.wants_sweep) {
        account->sweep_ns =
            due ? core->now_ns + RB_MQTT_SWEEP_MS * RB_MQTT_MS_NS : account->sweep_ns;
        account->full = due;
        account->watch.wants_sweep = false;
        rb_mqtt_watch_begin(account);
        rb_mqtt_watch_sweep(account, false);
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
            if (account->sweep_ns != 0) {
                atomic_store(&js->account->record->mqtt_sweep_ns, 0);
            }
            rb_mqtt_account_free(account);
        } else {
            arm_sweep(account, RETRY_NS);
        }
        return;
    }
    if (account->session_count > 0) {
        rb_mqtt_greet(account);
    }
    if (account->sweep_seq == 0) {
        choose(account);
    }
    if (account->sweep_seq == 0) {
        arm_sweep(account, RB_MQTT_SWEEP_MS * RB_MQTT_MS_NS / 16);
        return;
    }
    rb_mqtt_js_get(js, account->swept, RB_S(">"), account->sweep_seq, BATCH_BYTES,
                   &(struct rb_mqtt_call){ .wait = &account->sweeping,
                                           .item = account,
                                           .answered = read_batch,
                                           .found = on_swept_record,
                                           .once = true });
}

static void batch_done(struct rb_mqtt_wait *wait)
{
    struct rb_mqtt_account *account = RB_CONTAINER(wait, struct rb_mqtt_account, sweeping);
    arm_sweep(account, wait->result == RB_MQTT_DONE ? RB_MQTT_MS_NS
                       : account->full              ? RETRY_NS
                                                    : SOON_NS);
    wait->result = RB_MQTT_DONE;
}

void rb_mqtt_sweeps_init(struct rb_mqtt_account *account)
{
    account->sweeping.done = batch_done;
    rb_mqtt_timer_init(&account->timer, go_on);
}

void rb_mqtt_sweep_soon(struct rb_mqtt_account *account)
{
    arm_sweep(account, 0);
}

/* A server whose clients are all on other servers, or have not come back yet, sees to their sessions, too. */
static void search(struct rb_mqtt_timer *timer)
{
    struct rb_mqtt *mqtt = RB_CONTAINER(timer, struct rb_mqtt, search);
    struct rb_core *core = mqtt->core;
    for (uint32_t left = SEARCH_COUNT; left > 0 && mqtt->search_at < core->account_cap; left--) {
        struct rb_account *of = core->accounts[mqtt->search_at++];
        if (of == NULL || of->policy == NULL || mqtt->stopping ||
            atomic_load(&of->record->mqtt_sweep_ns) != 0 ||
            !rb_account_has(of, SESSIONS_SUBJECT, RB_S(""))) {
            continue;
        }
        struct rb_mqtt_account *account = rb_mqtt_account_of(mqtt, of);
        if (account != NULL) {
            rb_mqtt_sweep_soon(account);
        }
    }
    mqtt->search_at = mqtt->search_at < core->account_cap ? mqtt->search_at : 0;
    rb_wheel_arm(&core->wheel, &timer->timer,
                 core->now_ns + (mqtt->search_at == 0 ? SEARCH_NS : 0));
}

void rb_mqtt_search_init(struct rb_mqtt *mqtt)
{
    struct rb_core *core = mqtt->core;
    rb_mqtt_timer_init(&mqtt->search, search);
    if (core->options.shard_index == 0 && core->options.info.jetstream) {
        rb_wheel_arm(&core->wheel, &mqtt->search.timer, core->now_ns + SOON_NS);
    }
}
