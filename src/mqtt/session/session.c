/* session.c - the steps of a session; session.h has its states and invariants. */
#include "mqtt/session/session.h"

#include "base/steps.h"
#include "proto/header.h"

#define STEP_STEPS 32 /* of the chore, for a step that sends a request */
#define SUB_STEPS 4   /* for one subscription */
#define RETRY_MIN_NS (10 * RB_MQTT_MS_NS)
#define RETRY_MAX_NS (5000 * RB_MQTT_MS_NS)
#define ANSWER_BYTES_MAX (4u << 20) /* of one client's messages on their way to the disk */

struct rb_mqtt_session *rb_mqtt_session_find(const struct rb_mqtt *mqtt, uint64_t number)
{
    return rb_map_find(&mqtt->sessions, rb_map_hash_number(number),
                       rb_slice_of(&number, sizeof(number)));
}

void rb_mqtt_wake(struct rb_mqtt_session *session)
{
    struct rb_mqtt *mqtt = session->mqtt;
    rb_list_remove(&session->link);
    rb_list_append(&mqtt->due, &session->link);
    rb_chores_add(&mqtt->core->chores, &mqtt->chore);
}

void rb_mqtt_review_pause(struct rb_mqtt_session *session)
{
    if (!rb_mqtt_is_open(session)) {
        return;
    }
    /* Input goes on when half of the answers have left, not for each single one. */
    const uint32_t part = session->conn->paused ? 2 : 1;
    if (!session->accepted || session->job != NULL ||
        session->answer_count >= RB_MQTT_RECEIVE_MAX / part ||
        session->answer_bytes >= ANSWER_BYTES_MAX / part) {
        session->conn->paused = true;
    } else if (session->conn->paused) {
        rb_conn_unpause(session->conn);
    }
}

void rb_mqtt_fail(struct rb_mqtt_session *session, uint8_t code, enum rb_close_reason reason,
                  const char *what, const char *why)
{
    struct rb_core *core = session->mqtt->core;
    if (!rb_mqtt_is_open(session)) {
        return;
    }
    if (rb_core_may_log(core, &core->err_limit)) {
        rb_conn_log(session->conn, RB_LOG_ERR, "MQTT %s: %s", what, why);
    }
    session->last_code = code;
    rb_conn_want_end(session->conn, reason, false);
}

void rb_mqtt_fail_memory(struct rb_mqtt_session *session)
{
    rb_mqtt_fail(session, RB_MQTT_QUOTA_EXCEEDED, RB_CLOSE_MEMORY, "client closed",
                 "memory budget spent");
}

void rb_mqtt_session_enter(struct rb_mqtt_session *session, enum rb_mqtt_state state)
{
    const uint8_t comes_from[] = {
        [RB_MQTT_LOAD] = 1 << RB_MQTT_HELLO | 1 << RB_MQTT_CLAIM | 1 << RB_MQTT_SLEEP,
        [RB_MQTT_CLAIM] = 1 << RB_MQTT_LOAD,
        [RB_MQTT_RESTORE] = 1 << RB_MQTT_CLAIM,
        [RB_MQTT_ACTIVE] = 1 << RB_MQTT_RESTORE,
        [RB_MQTT_LEAVE] = 1 << RB_MQTT_ACTIVE,
        [RB_MQTT_SLEEP] = 1 << RB_MQTT_LOAD | 1 << RB_MQTT_LEAVE | 1 << RB_MQTT_END,
        [RB_MQTT_END] = UINT8_MAX,
    };
    rb_assert_slow((comes_from[state] >> session->state & 1) != 0);
    session->state = state;
}

void rb_mqtt_abandon(struct rb_mqtt_session *session)
{
    rb_mqtt_session_enter(session, RB_MQTT_END);
    rb_mqtt_writer_break(&session->writer);
    rb_mqtt_wake(session);
}

static void free_state(struct rb_mqtt_session *session)
{
    rb_assert(rb_list_empty(&session->sub_list));
    rb_mqtt_job_end(session);
    RB_LIST_EACH_SAFE (struct rb_mqtt_consumer, consumer, &session->changing, link) {
        rb_mqtt_consumer_free(consumer);
    }
    rb_mqtt_will_drop(session);
    rb_mqtt_inbound_deinit(session);
    rb_mqtt_outbound_deinit(session);
    json_decref(session->record);
    session->record = NULL;
}

/* SLEEP and RESTORE */

void rb_mqtt_session_sleep(struct rb_mqtt_session *session, uint64_t due_ms)
{
    struct rb_core *core = session->mqtt->core;
    const uint64_t now_ms = rb_mqtt_wall_ms(core);
    if (due_ms > now_ms + RB_MQTT_SLEEP_MS || session->mqtt->stopping) {
        rb_mqtt_abandon(session); /* a sweep finds it in time */
        return;
    }
    free_state(session);
    rb_mqtt_session_enter(session, RB_MQTT_SLEEP);
    session->sleep_ms = due_ms;
    rb_wheel_arm(&core->wheel, &session->timer.timer,
                 core->now_ns + (due_ms > now_ms ? due_ms - now_ms + 1 : 0) * RB_MQTT_MS_NS);
}

static void begin_restore(struct rb_mqtt_session *session)
{
    rb_mqtt_session_enter(session, RB_MQTT_RESTORE);
    session->unsure = session->dirty = session->failing = false;
    rb_mqtt_begin_epoch(session);
    if (!rb_mqtt_record_restore(session)) {
        rb_mqtt_fail_memory(session);
        rb_mqtt_session_enter(session, RB_MQTT_END);
    }
    rb_mqtt_wake(session);
}

static void take_pubrel(void *item, uint64_t seq, const struct rb_mqtt_message *message)
{
    struct rb_mqtt_session *session = item;
    uint64_t id = 0;
    (void)rb_slice_decimal(rb_header_get(rb_mqtt_header(message), RB_S("Nmqtt-PubRel")), 5, &id);
    const struct rb_mqtt_delivery model = { .id = (uint16_t)id, .state = RB_MQTT_RELEASED };
    if (rb_mqtt_flight_restore(session, &model, RB_S(""))) {
        session->pubrel_seq = seq + 1;
    } else {
        session->requests.result = RB_MQTT_RETRY;
    }
}

static enum rb_mqtt_result pubrels_read(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_session *session = item;
    if (answer->result == RB_MQTT_DONE && session->requests.result == RB_MQTT_DONE &&
        !answer->more) {
        session->pubrel_seq = 0;
    }
    return answer->result;
}

/* nats-server keeps the PUBRELs that it owes in a stream. They move into the record. */
static void load_pubrels(struct rb_mqtt_session *session)
{
    uint8_t key[] = "pubrel.12345678";
    struct rb_mqtt_call call = rb_mqtt_call_of(session, session, pubrels_read);
    call.found = take_pubrel;
    memcpy(key + sizeof(key) - 1 - RB_NODE_HASH_LEN, session->hash, RB_NODE_HASH_LEN);
    rb_mqtt_js_get(&session->account->js, RB_MQTT_PUBRELS, rb_slice_of(key, sizeof(key) - 1),
                   session->pubrel_seq, UINT16_MAX, &call);
}

static void begin_leave(struct rb_mqtt_session *session)
{
    rb_mqtt_session_enter(session, RB_MQTT_LEAVE);
    session->sub_at = session->sub_list.next;
    rb_mqtt_job_end(session);
    rb_mqtt_flights_leave(session);
    rb_mqtt_wake(session);
}

static void step_restore(struct rb_mqtt_session *session)
{
    if (session->held_seq != 0) {
        rb_mqtt_held_load(session);
    } else if (session->pubrel_seq != 0) {
        load_pubrels(session);
    } else {
        rb_mqtt_session_enter(session, RB_MQTT_ACTIVE);
        session->sub_at = session->sub_list.next;
        rb_mqtt_wake(session);
    }
}

/* ACTIVE and LEAVE */

static void spend(uint32_t *steps, uint32_t count)
{
    rb_steps_take(count);
    *steps -= count < *steps ? count : *steps;
}

/* True while work on subscriptions may go on in this slice. */
static bool may_go_on(const struct rb_mqtt_session *session, const uint32_t *steps)
{
    const struct rb_core *core = session->mqtt->core;
    return *steps > 0 && !core->mail_tight && core->interest_behind == 0;
}

/* Each of these is true if it has had something to do. */

static bool clear(struct rb_mqtt_session *session, uint32_t *steps)
{
    while (!rb_list_empty(&session->sub_list) && may_go_on(session, steps)) {
        spend(steps, SUB_STEPS + rb_mqtt_sub_remove(RB_CONTAINER(session->sub_list.next,
                                                                 struct rb_mqtt_sub, link)));
    }
    return !rb_list_empty(&session->sub_list);
}

static bool pass_over_subs(struct rb_mqtt_session *session, uint32_t *steps)
{
    while (session->sub_at != &session->sub_list && may_go_on(session, steps)) {
        struct rb_mqtt_sub *sub = RB_CONTAINER(session->sub_at, struct rb_mqtt_sub, link);
        session->sub_at = sub->link.next;
        spend(steps, SUB_STEPS);
        if (session->state == RB_MQTT_ACTIVE) {
            rb_mqtt_sub_resume(sub);
        } else {
            rb_mqtt_consumer_unlisten(sub->consumer);
            spend(steps, rb_mqtt_sub_drop_deliveries(sub, false));
            rb_mqtt_consumer_review(sub);
        }
    }
    return session->sub_at != &session->sub_list;
}

static bool take_filters(struct rb_mqtt_session *session, uint32_t *steps)
{
    const struct rb_mqtt_job *job = session->job;
    while (job != NULL && job->filters.len > 0 && may_go_on(session, steps)) {
        spend(steps, SUB_STEPS);
        rb_mqtt_job_step(session);
    }
    return job != NULL && job->filters.len > 0;
}

/* Brings the streams in line with the session. Invariants 1 and 4 give the order. */
static bool settle(struct rb_mqtt_session *session)
{
    const bool leaves = session->state == RB_MQTT_LEAVE;
    session->unsure |= rb_mqtt_is_in_doubt(session);
    if (rb_mqtt_make_sure(session) || rb_mqtt_will_step(session)) {
        return true;
    }
    const bool saves =
        session->dirty &&
        (leaves ? session->purges || !rb_list_empty(&session->changing) : !session->purges);
    if (session->purges && !saves) {
        rb_mqtt_held_purge(session);
        return true;
    }
    const bool changes = !saves && !rb_list_empty(&session->changing);
    const bool loads =
        rb_list_empty(&session->changing) && !leaves && rb_mqtt_retained_due(session);
    const bool confirms = session->acks_due && !(leaves && session->clearing);
    rb_mqtt_wait_hold(&session->requests);
    if (confirms) {
        rb_mqtt_confirm_acks(session);
    }
    if (saves) {
        rb_mqtt_record_save(session, false);
    } else if (changes) {
        rb_mqtt_consumers_step(session);
    }
    if (loads) {
        rb_mqtt_retained_load(session);
    }
    if (!saves && !changes && !confirms && !loads) {
        session->requests.count--;
        return false;
    }
    rb_mqtt_wait_release(&session->requests, RB_MQTT_DONE);
    return true;
}

static void step_active(struct rb_mqtt_session *session, uint32_t *steps)
{
    if (session->clearing && !clear(session, steps)) {
        session->clearing = false;
    }
    if (!session->clearing && session->conn == NULL) {
        begin_leave(session);
        return;
    }
    if (session->job != NULL && session->answer_count > 0) {
        return; /* it follows the client's earlier messages; the last answer wakes the session */
    }
    if (session->clearing || (rb_mqtt_is_open(session) &&
                              (pass_over_subs(session, steps) || take_filters(session, steps)))) {
        rb_mqtt_wake(session);
        return;
    }
    if (!rb_mqtt_is_open(session) || settle(session)) {
        return;
    }
    if (!session->accepted) {
        rb_mqtt_write_connack(session);
        session->accepted = true;
    }
    if (session->conn->paused) { /* a client that waits for an answer may be silent */
        session->conn->client.last_in_ns = session->mqtt->core->now_ns;
    }
    rb_mqtt_job_end(session);
    rb_mqtt_review_pause(session);
    rb_mqtt_pump(session);
}

static void step_leave(struct rb_mqtt_session *session, uint32_t *steps)
{
    const uint64_t expiry_ms = rb_mqtt_expiry_ms(session->left_ms, session->expiry_s);
    if (session->released) {
        const uint64_t will_ms = session->will.message == NULL ? UINT64_MAX : session->will.due_ms;
        if (clear(session, steps)) {
            rb_mqtt_wake(session);
            return;
        }
        rb_mqtt_answer_evictor(session);
        if (session->clearing) {
            rb_mqtt_abandon(session);
        } else {
            rb_mqtt_session_sleep(session, will_ms < expiry_ms ? will_ms : expiry_ms);
        }
        return;
    }
    if (!session->clearing && expiry_ms <= rb_mqtt_wall_ms(session->mqtt->core)) {
        session->clearing = session->dirty = true;
        session->purges |= session->present || session->stored_held;
        session->will.due_ms = 0;
    }
    if (session->clearing ? clear(session, steps) : pass_over_subs(session, steps)) {
        rb_mqtt_wake(session);
    } else if (session->answer_count == 0 && !settle(session)) {
        rb_mqtt_record_save(session, true);
    }
}

/* A late CREATE of an owner that was replaced may have made a consumer that the next one has deleted. Names are not
 * used again, so this one deletes those that the record lacks. */
static void step_end(struct rb_mqtt_session *session, uint32_t *steps)
{
    if (session->conn != NULL || session->answer_count > 0) {
        return;
    }
    if (clear(session, steps)) {
        rb_mqtt_wake(session);
        return;
    }
    rb_mqtt_answer_evictor(session);
    if (!session->disowned || session->requests.result != RB_MQTT_DONE || session->mqtt->stopping ||
        !rb_mqtt_record_spare_consumers(session)) {
        rb_mqtt_session_free(session);
    } else if (!rb_list_empty(&session->changing)) {
        rb_mqtt_wait_hold(&session->requests);
        rb_mqtt_consumers_step(session);
        rb_mqtt_wait_release(&session->requests, RB_MQTT_DONE);
    } else { /* the record may be its own last write, whose answer was lost */
        session->disowned = false;
        rb_mqtt_session_sleep(session, rb_mqtt_record_due_ms(session->account, session->record));
    }
}

/* Failures */

/* A client waits js_api_timeout for the streams. A session that has left goes on trying, less and
 * less often, since nobody else would store its will or delete its consumers. */
static void retry(struct rb_mqtt_session *session)
{
    struct rb_core *core = session->mqtt->core;
    struct rb_mqtt_js *js = &session->account->js;
    const uint64_t waited_ns = core->now_ns - session->round_ns;
    const bool hopeless = session->requests.result == RB_MQTT_REFUSED ||
                          waited_ns >= rb_mqtt_api_timeout_ns(rb_mqtt_options(core));
    session->requests.result = RB_MQTT_DONE;
    session->failing = true;
    session->loaded = false;
    session->unsure |= session->state == RB_MQTT_ACTIVE || session->state == RB_MQTT_LEAVE;
    if (session->state == RB_MQTT_CLAIM) {
        rb_mqtt_session_enter(session, RB_MQTT_LOAD);
    }
    /* Sweeps pass over a record whose owner's shard lives. */
    const bool owns = session->state != RB_MQTT_LOAD || session->unsure;
    const bool waits = !session->accepted || session->job != NULL || session->dirty ||
                       session->acks_due || !rb_list_empty(&session->changing) ||
                       !rb_list_empty(&session->loading) || session->writer.ahead != 0;
    if (hopeless && waits) {
        rb_mqtt_fail(session, RB_MQTT_UNAVAILABLE, RB_CLOSE_INTERNAL, "session not stored",
                     js->why);
        rb_mqtt_writer_break(&session->writer);
        rb_mqtt_answer_evictor(session);
    }
    if (session->mqtt->stopping || js->account->policy == NULL ||
        (hopeless && session->unattended && !owns)) {
        rb_mqtt_abandon(session);
        return;
    }
    if (!js->ready && session->state != RB_MQTT_LOAD) {
        rb_mqtt_js_check(js);
    }
    const uint64_t pause_ns = RETRY_MIN_NS + waited_ns / 8;
    rb_wheel_arm(&core->wheel, &session->timer.timer,
                 core->now_ns + (pause_ns < RETRY_MAX_NS ? pause_ns : RETRY_MAX_NS));
}

/* The chore */

static void begin_unattended(struct rb_mqtt_session *session)
{
    session->unattended = true;
    session->released = session->purges = session->dirty = session->acks_due = false;
    session->claim_count = 0;
    rb_mqtt_session_enter(session, RB_MQTT_LOAD);
    rb_mqtt_wake(session);
}

static void take_step(struct rb_mqtt_session *session, uint32_t *steps)
{
    struct rb_core *core = session->mqtt->core;
    if (session->mqtt->stopping && rb_mqtt_is_open(session)) {
        rb_conn_want_end(session->conn, RB_CLOSE_SHUTDOWN, false);
    }
    if (session->accepted && session->number <= session->account->deleted_number) {
        rb_mqtt_fail(session, RB_MQTT_UNAVAILABLE, RB_CLOSE_INTERNAL, "client closed",
                     "its stream was deleted");
    }
    rb_mqtt_answers_flush(session, steps);
    rb_mqtt_queues_step(session);
    rb_mqtt_pump(session);
    if (session->requests.count > 0 || rb_timer_armed(&session->timer.timer)) {
        return;
    }
    if (session->requests.result != RB_MQTT_DONE && session->state != RB_MQTT_END) {
        retry(session);
        return;
    }
    if (!session->failing) {
        session->round_ns = core->now_ns;
    }
    if (session->writer.ahead != 0) {
        rb_mqtt_step_overtaken(session);
        return;
    }
    if (rb_mqtt_step_mark(session) || session->stores.count > 0) {
        return;
    }
    switch (session->state) {
    case RB_MQTT_HELLO:
        break;
    case RB_MQTT_LOAD:
        rb_mqtt_step_load(session);
        break;
    case RB_MQTT_CLAIM:
        begin_restore(session);
        break;
    case RB_MQTT_RESTORE:
        step_restore(session);
        break;
    case RB_MQTT_ACTIVE:
        step_active(session, steps);
        session->failing &=
            session->requests.count + session->stores.count > 0 || !rb_list_empty(&session->link);
        break;
    case RB_MQTT_LEAVE:
        step_leave(session, steps);
        break;
    case RB_MQTT_SLEEP:
        if (session->mqtt->stopping) {
            rb_mqtt_abandon(session);
        } else {
            begin_unattended(session);
        }
        break;
    case RB_MQTT_END:
        step_end(session, steps);
        break;
    }
}

static void step(struct rb_mqtt_session *session, uint32_t *steps)
{
#ifdef RB_SLOW_CHECKS
    const struct rb_mqtt *mqtt = session->mqtt;
    const uint64_t number = session->number;
    rb_mqtt_check_session(session);
    take_step(session, steps);
    if (rb_mqtt_session_find(mqtt, number) != NULL) {
        rb_mqtt_check_session(session);
    }
#else
    take_step(session, steps);
#endif
}

static bool step_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_mqtt *mqtt = RB_CONTAINER(chore, struct rb_mqtt, chore);
    while (steps > 0 && !rb_list_empty(&mqtt->due) && !mqtt->core->mail_tight) {
        step(RB_CONTAINER(rb_list_pop(&mqtt->due), struct rb_mqtt_session, link), &steps);
        spend(&steps, STEP_STEPS);
    }
    return !rb_list_empty(&mqtt->due);
}

/* Life */

void rb_mqtt_sessions_init(struct rb_mqtt *mqtt)
{
    rb_map_init(&mqtt->sessions, mqtt->core->budget, 0,
                RB_MAP_BYTES(struct rb_mqtt_session, number));
    rb_list_init(&mqtt->due);
    rb_chore_init(&mqtt->chore, "MQTT sessions", step_some);
}

static void requests_done(struct rb_mqtt_wait *wait)
{
    rb_mqtt_wake(RB_CONTAINER(wait, struct rb_mqtt_session, requests));
}

static void stores_done(struct rb_mqtt_wait *wait)
{
    struct rb_mqtt_session *session = RB_CONTAINER(wait, struct rb_mqtt_session, stores);
    rb_mqtt_wait_hold(&session->requests);
    rb_mqtt_wait_release(&session->requests, wait->result);
    wait->result = RB_MQTT_DONE;
}

static void overtaken(struct rb_mqtt_writer *writer)
{
    rb_mqtt_wake(RB_CONTAINER(writer, struct rb_mqtt_session, writer));
}

static void timer_fired(struct rb_mqtt_timer *timer)
{
    rb_mqtt_wake(RB_CONTAINER(timer, struct rb_mqtt_session, timer));
}

struct rb_mqtt_session *rb_mqtt_session_create(struct rb_mqtt *mqtt)
{
    struct rb_budget *budget = mqtt->core->budget;
    struct rb_mqtt_session *session = rb_alloc(budget, sizeof(*session));
    if (session == NULL) {
        return NULL;
    }
    session->mqtt = mqtt;
    session->number = ++mqtt->session_count;
    if (rb_map_insert(&mqtt->sessions, rb_map_hash_number(session->number), session) != RB_OK) {
        rb_free(budget, session, sizeof(*session));
        return NULL;
    }
    session->requests.done = requests_done;
    session->stores.done = stores_done;
    rb_mqtt_writer_init(&session->writer, overtaken);
    rb_list_init(&session->link);
    rb_out_init(&session->partial, budget);
    rb_mqtt_timer_init(&session->timer, timer_fired);
    rb_mqtt_subs_init(session);
    rb_mqtt_inbound_init(session);
    rb_mqtt_outbound_init(session);
    return session;
}

void rb_mqtt_session_begin(struct rb_mqtt_session *session, struct rb_mqtt_account *account)
{
    session->account = account;
    account->session_count++;
    rb_node_hash(session->id, session->hash);
    rb_mqtt_session_enter(session, RB_MQTT_LOAD);
    rb_mqtt_review_pause(session);
    rb_mqtt_wake(session);
}

void rb_mqtt_session_detach(struct rb_mqtt_session *session)
{
    session->left_ms = rb_mqtt_wall_ms(session->mqtt->core);
    rb_mqtt_will_arm(session);
    session->conn = NULL;
    if (session->state == RB_MQTT_HELLO) {
        rb_mqtt_session_enter(session, RB_MQTT_END);
    }
    rb_mqtt_wake(session);
}

void rb_mqtt_session_free(struct rb_mqtt_session *session)
{
    struct rb_mqtt *mqtt = session->mqtt;
    struct rb_budget *budget = mqtt->core->budget;
    rb_assert(session->conn == NULL);
    RB_LIST_EACH_SAFE (struct rb_mqtt_sub, sub, &session->sub_list, link) {
        (void)rb_mqtt_sub_remove(sub);
    }
    free_state(session);
    rb_map_deinit(&session->subs);
    rb_slice_free(budget, &session->id);
    rb_slice_free(budget, &session->evictor);
    rb_wheel_disarm(&mqtt->core->wheel, &session->timer.timer);
    rb_list_remove(&session->link);
    if (session->account != NULL) {
        session->account->session_count--;
    }
    (void)rb_map_remove(&mqtt->sessions, rb_map_hash_number(session->number), session);
    rb_free(budget, session, sizeof(*session));
}
