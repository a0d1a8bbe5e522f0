/* shard.c - the turn of one reactor.
 *
 *   poll transport -> take mail -> finished jobs, tasks -> step events -> expire timers ->
 *   JetStream -> publish mail, wake neighbours -> flush sends
 *
 * 1. Mail is taken after the poll and before the events of that poll are stepped. So this shard
 *    knows all that another shard published before it answered a client (with a PONG, say) before
 *    the client's next request.
 * 2. Mail is published before the sends of the same turn are requested: some drivers send at once.
 *    It is also published before the shard answers a question or reports the end of a reload.
 * 3. While nearly all blocks to some shard are out (core.mail_tight) no operation that could need it is begun: input
 *    is held, subscriptions of ended connections stay until there is room again. Interest under way
 *    is bounded more tightly (core.interest_behind), because a shard takes all mail before it looks
 *    at its clients: clients that subscribe or unsubscribe much wait, and so do the subscriptions
 *    of ended connections.
 * 4. New settings may change more interest at once than the mail holds. The node lets one shard at
 *    a time apply them, so that this one can wait for the others to take their mail.
 * 5. JetStream takes its turn when all events are stepped, so that one write of its log holds all
 *    their commands, and before the sends of the turn, so that its acknowledgements leave with
 *    them. While the mail is tight it waits: its answers need blocks, too.
 * 6. Shards that stop close JetStream first, while the connections of all of them live: publishes
 *    that wait for the disk are still acknowledged, to clients of other shards, too. Connections
 *    end a turn after the last part was closed, when its mail has been taken. Only MQTT clients end
 *    before JetStream, in which their sessions and wills are stored.
 * 7. Most sends end at once. If a poll brings nothing else, the shard frees their output and waits on without a turn. To
 *    other shards it sleeps all that time.
 */
#include "server/shard/shard_inside.h"

#include <pthread.h>
#include <stdlib.h>
#include <time.h>

#include "base/steps.h"
#include "cluster/cluster.h"
#include "cluster/gateway/gateways.h"
#include "cluster/leaf/leafs.h"
#include "cluster/members/gateway_table.h"
#include "core/account/account.h"
#include "core/account/bindings.h"
#include "core/client/client.h"
#include "core/conn/conn.h"
#include "core/conn/watermark.h"
#include "core/deliver/deliver.h"
#include "core/deliver/trace.h"
#include "mqtt/mqtt.h"
#include "ringbus/budget.h"
#include "ringbus/check.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/closed.h"
#include "core/client/orders.h"

#define TURN_LONG_NS 100000000 /* other clients notice such a turn: the log names the work */
/* Between turns that only chores need: other threads get the core, and events end the pause. */
#define CHORE_PAUSE_NS 30000
#define CLOSE_POLL_NS 5000000
#define MQTT_CLOSE_NS (3 * UINT64_C(1000000000))
/* For the end of JetStream, and anew after each checkpoint of a stream that it waits for. */
#define CLOSE_NS (10 * UINT64_C(1000000000))

/* Tasks from other threads, jobs that helper threads finished */

bool rb_shard_post(struct rb_shard *shard, struct rb_task *task)
{
    task->next = NULL;
    pthread_mutex_lock(&shard->task_lock);
    bool open = !shard->tasks_closed;
    if (open) {
        if (shard->task_head == NULL) {
            shard->task_head = task;
        } else {
            shard->task_tail->next = task;
        }
        shard->task_tail = task;
        atomic_store(&shard->tasks_wait, true);
    }
    pthread_mutex_unlock(&shard->task_lock);
    return open;
}

static bool run_tasks(struct rb_shard *shard)
{
    if (!atomic_load_explicit(&shard->tasks_wait, memory_order_acquire) ||
        rb_conn_moves_defer_tasks(shard)) {
        return false;
    }
    pthread_mutex_lock(&shard->task_lock);
    struct rb_task *task = shard->task_head;
    shard->task_head = shard->task_tail = NULL;
    atomic_store(&shard->tasks_wait, false);
    pthread_mutex_unlock(&shard->task_lock);
    while (task != NULL) {
        struct rb_task *next = task->next;
        task->run(shard, task);
        task = next;
    }
    return true;
}

static bool take_jobs(struct rb_shard *shard)
{
    struct rb_core *core = &shard->core;
    bool worked = false;
    for (struct rb_job *job; (job = rb_work_done(core->work, shard->index)) != NULL;) {
        job->done(job);
        worked = true;
    }
    return worked;
}

/* The turn */

/* -1: never. */
static int64_t until_ns(uint64_t due_ns, uint64_t now_ns)
{
    return due_ns == UINT64_MAX ? -1 : due_ns <= now_ns ? 0 : (int64_t)(due_ns - now_ns);
}

static int64_t earlier(int64_t a_ns, int64_t b_ns)
{
    return a_ns < 0 || (b_ns >= 0 && b_ns < a_ns) ? b_ns : a_ns;
}

int64_t rb_shard_wait_ns(struct rb_shard *shard, int64_t max_ns)
{
    struct rb_core *core = &shard->core;
    if (rb_effects_wait(&core->effects) || (!core->mail_tight && !rb_list_empty(&core->stalled)) ||
        (!shard->stopping && atomic_load(&shard->options.shared->stopping) != 0) ||
        (atomic_load(&shard->tasks_wait) && !shard->moves.defers_tasks)) {
        return 0;
    }
    uint64_t now_ns = rb_env_now(core->env);
    int64_t wait = rb_wheel_wait_ns(&core->wheel, now_ns);
    if (shard->jetstream != NULL && !core->mail_tight) {
        wait = earlier(wait, until_ns(rb_jetstream_part_due(shard->jetstream), now_ns));
    }
    if (rb_chores_wait(&core->chores)) {
        wait = earlier(wait, CHORE_PAUSE_NS);
    } else if (shard->chores_ran && shard->jetstream != NULL) {
        wait = 0; /* JetStream's next turn starts the reads that the last of them asked for */
    }
    if (shard->stopping && !shard->ends) {
        wait = earlier(wait, shard->all_closed || shard->closes_on ? 0 : CLOSE_POLL_NS);
    }
    return earlier(wait, max_ns);
}

static bool only_ends_sends(const struct rb_shard *shard, const struct rb_event *events,
                            uint32_t count)
{
    bool only = count > 0 && shard->core.transport->told_all;
    for (uint32_t i = 0; only && i < count; i++) {
        only = rb_conn_only_sent(&events[i]);
    }
    return only && !shard->stopping && !rb_conn_moves_involve(shard);
}

/* Invariant 7. */
static uint32_t await_events(struct rb_shard *shard, int64_t wait_ns, struct rb_event **ret_events)
{
    struct rb_core *const core = &shard->core;
    const uint64_t due_ns = wait_ns <= 0 ? UINT64_MAX : rb_env_now(core->env) + (uint64_t)wait_ns;
    for (;;) {
        const uint32_t count = rb_transport_poll(core->transport, wait_ns, ret_events);
        if (!only_ends_sends(shard, *ret_events, count)) {
            return count;
        }
        core->now_ns = rb_env_now(core->env);
        for (uint32_t i = 0; i < count; i++) {
            rb_conn_event(core, &(*ret_events)[i]);
        }
        if (rb_effects_wait(&core->effects) || rb_chores_wait(&core->chores)) {
            return 0;
        }
        rb_budget_settle(core->budget, core->now_ns);
        wait_ns = until_ns(due_ns, core->now_ns);
    }
}

/* Blocks in the transport unless mail is there; see the sleep protocol in mailbox.c. */
static uint32_t poll_events(struct rb_shard *shard, int64_t timeout_max_ns,
                            struct rb_event **ret_events)
{
    struct rb_core *core = &shard->core;
    int64_t wait = timeout_max_ns == 0 ? 0 : rb_shard_wait_ns(shard, timeout_max_ns);
    if (wait == 0 || shard->count == 1) {
        return await_events(shard, wait, ret_events);
    }
    struct rb_mail *mail = shard->options.shared->mail;
    if (core->mail_tight || core->interest_behind != 0) {
        rb_mail_want_room(mail, shard->index);
    }
    if (!rb_mail_sleep(mail, shard->index) || rb_shard_has_mail_room(shard)) {
        wait = 0;
    }
    uint32_t count = await_events(shard, wait, ret_events);
    rb_mail_awake(mail, shard->index);
    return count;
}

/* Sets the ports of INFO: the advertised one, else the bound one. */
static void set_ports(struct rb_shard *shard)
{
    struct rb_core *core = &shard->core;
    const struct rb_node_shared *shared = shard->options.shared;
    uint32_t port = core->settings->options.info.port;
    core->options.info.port = (uint16_t)(port != 0 ? port : atomic_load(&shared->port));
    core->options.ws_info.port = (uint16_t)atomic_load(&shared->ws_port);
    core->options.leaf_port = (uint16_t)atomic_load(&shared->leaf_port);
    core->options.gateway_port = (uint16_t)atomic_load(&shared->gateway_port);
}

static void step_event(struct rb_shard *shard, const struct rb_event *event)
{
    struct rb_core *core = &shard->core;
    if (event->kind == RB_EVENT_ACCEPTED) {
        if (shard->stopping) { /* the shard may count as stopped already */
            (void)rb_transport_close(core->transport, event->conn);
            return;
        }
        set_ports(shard);
        uint32_t type = rb_core_listener_type(core, event->listener);
        if (type == RB_TYPE_ROUTE) {
            core->cluster.accept(core->cluster.ctx, event);
        } else if (type == RB_TYPE_LEAFNODE) {
            core->leafs.accept(core->leafs.ctx, event);
        } else if (type == RB_TYPE_GATEWAY) {
            core->gateways.accept(core->gateways.ctx, event);
        } else {
            rb_client_accept(core, event);
        }
        return;
    }
    if (event->kind != RB_EVENT_ACCEPT_FAILED) {
        rb_conn_event(core, event);
        return;
    }
    uint64_t skipped;
    if (rb_log_limit_pass(&shard->accept_limit, core->now_ns, &skipped)) {
        rb_log_err(core->log, "accept failed: %s%s (%llu more since the last line)",
                   rb_err_text(event->err),
                   event->err == RB_ERR_LIMIT
                       ? "; raise the limit of open files (ulimit -n, LimitNOFILE=)"
                       : "",
                   (unsigned long long)skipped);
    }
}

/* Invariant 6: the last acknowledgements are in the mail before any shard sees that all parts are closed. */
static void leave_jetstreams(struct rb_shard *shard)
{
    struct rb_node_shared *shared = shard->options.shared;
    rb_shard_publish_mail(shard);
    const bool last = atomic_fetch_sub(&shared->jetstreams, 1) == 1;
    for (uint32_t i = 0; last && shared->wake != NULL && i < shard->count; i++) {
        shared->wake(shared->wake_ctx, i);
    }
}

/* Invariant 6. True when JetStream is closed, or was given up. */
static bool end_jetstream(struct rb_shard *shard)
{
    struct rb_core *core = &shard->core;
    if (shard->jetstream == NULL || shard->gave_up) {
        return true;
    }
    rb_jetstream_part_close(shard->jetstream);
    if (rb_jetstream_part_closed(shard->jetstream)) {
        shard->jetstream = NULL;
        leave_jetstreams(shard);
        return true;
    }
    uint64_t by_ns = rb_jetstream_part_progress_ns(shard->jetstream) + CLOSE_NS;
    if (by_ns > shard->close_by_ns) {
        shard->close_by_ns = by_ns;
        atomic_store(&shard->options.shared->jetstreams_by_ns, by_ns);
    }
    if (core->now_ns >= shard->close_by_ns) {
        rb_log_err(core->log,
                   "JetStream did not close: its disk has not answered for %u s; what was "
                   "acknowledged is there",
                   (uint32_t)(CLOSE_NS / 1000000000));
        shard->gave_up = true;
        leave_jetstreams(shard);
    }
    return shard->gave_up;
}

/* Invariant 6. True when the sessions of all shards are saved, or were given up. */
static bool end_mqtt(struct rb_shard *shard)
{
    _Atomic uint32_t *left = &shard->options.shared->mqtts;
    if (shard->mqtt == NULL) {
        return true;
    }
    if (rb_mqtt_stop(shard->mqtt) && !shard->mqtt_stopped) {
        shard->mqtt_stopped = true;
        atomic_fetch_sub(left, 1);
    }
    return atomic_load(left) == 0 || shard->core.now_ns >= shard->mqtt_by_ns;
}

static void see_stopping(struct rb_shard *shard)
{
    struct rb_node_shared *shared = shard->options.shared;
    uint64_t now_ns = shard->core.now_ns;
    if (atomic_load(&shared->stopping) == 0 || rb_conn_moves_involve(shard)) {
        return;
    }
    if (!shard->stopping) {
        rb_shard_unlisten(shard);
        shard->stopping = true;
        shard->close_by_ns = now_ns + CLOSE_NS;
        shard->mqtt_by_ns = now_ns + MQTT_CLOSE_NS;
    }
    if (!end_mqtt(shard)) {
        return;
    }
    if (!shard->all_closed) {
        bool late =
            now_ns >= shard->close_by_ns && now_ns >= atomic_load(&shared->jetstreams_by_ns);
        shard->all_closed = end_jetstream(shard) && (atomic_load(&shared->jetstreams) == 0 || late);
        return;
    }
    if (!shard->ends) {
        shard->ends = true;
        shard->core.exits = shared->exits;
        rb_order_end_all(rb_shard_core(shard));
    }
    if (shard->cluster != NULL) {
        rb_cluster_stop(shard->cluster);
    }
    if (shard->leafs != NULL) {
        rb_leafs_stop(shard->leafs);
    }
    if (shard->gateways != NULL) {
        rb_gateways_stop(shard->gateways);
    }
}

static void follow_bindings(struct rb_shard *shard)
{
    if (!rb_bindings_refresh(&shard->core)) {
        return;
    }
    if (shard->core.bindings.edge && shard->jetstream != NULL) {
        rb_jetstream_part_rebind(shard->jetstream);
    }
    if (shard->core.bindings.edge && shard->leafs != NULL) {
        rb_leafs_rebind(shard->leafs);
    }
    shard->system->rebound(shard->events);
}

/* Shows the other shards what the turn has changed without mail. */
static void spread_changes(struct rb_shard *shard)
{
    const struct rb_node_shared *const shared = shard->options.shared;
    const uint64_t wakes =
        rb_watermark_end_turn(&shard->core) | (shard->core.bindings.wakes ? UINT64_MAX : 0);
    for (uint32_t i = 0; wakes != 0 && shared->wake != NULL && i < shard->count; i++) {
        if ((wakes >> i & 1) != 0) {
            shared->wake(shared->wake_ctx, i);
        }
    }
    shard->core.bindings.wakes = false;
}

/* `working_ns`: without the wait for events. */
static void end_turn(struct rb_shard *shard, uint64_t working_ns)
{
    struct rb_core *core = &shard->core;
    uint64_t skipped;
    rb_histogram_add(&core->stats.turn_ns, working_ns);
    shard->balance.turns_ns += working_ns;
    if (working_ns >= TURN_LONG_NS &&
        rb_log_limit_pass(&shard->turn_limit, core->now_ns, &skipped)) {
        rb_log_wrn(core->log,
                   "shard %u: clients waited %llu ms for one turn, %llu ms of it for %s (%llu more "
                   "long turns since the last line)",
                   shard->index, (unsigned long long)(working_ns / 1000000),
                   (unsigned long long)(core->laps.longest_ns / 1000000), core->laps.longest,
                   (unsigned long long)skipped);
    }
}

bool rb_shard_turn(struct rb_shard *shard, int64_t timeout_max_ns)
{
    struct rb_core *core = &shard->core;
    struct rb_event *events;
    uint32_t count = poll_events(shard, timeout_max_ns, &events);
    core->now_ns = rb_env_now(core->env);
    core->turn++;
    rb_watermark_begin_turn(core);
    rb_budget_settle(core->budget, core->now_ns);
    core->delivered = core->shared_bytes = 0;
    rb_laps_begin(&core->laps, core->now_ns);
    rb_steps_begin(RB_TURN_STEPS_MAX);
    const bool phase_is_new = rb_conn_moves_begin_turn(shard);
    if (core->now_ns >= shard->balance.due_ns) {
        rb_shard_end_period(shard);
    }
    if (shard->jetstream != NULL) {
        rb_jetstream_part_begin(shard->jetstream, core->now_ns);
    }
    if (shard->cluster != NULL && rb_cluster_due(shard->cluster)) {
        set_ports(shard); /* other servers are told of the ports */
        /* Before the mail, which then includes all mail that peers caused before they left. */
        rb_cluster_turn(shard->cluster);
    }
    if (shard->gateways != NULL && rb_gateways_due(shard->gateways)) {
        set_ports(shard);
        rb_gateways_turn(shard->gateways);
    }
    if (shard->leafs != NULL && rb_leafs_due(shard->leafs)) {
        rb_leafs_turn(shard->leafs);
    }
    follow_bindings(shard);
    bool worked = rb_shard_take_mail(shard);
    rb_watermark_took_mail(core);
    if (worked) {
        rb_laps_take(&core->laps, core->env, "messages of other shards");
    }
    bool helped = take_jobs(shard);
    helped |= run_tasks(shard);
    if (helped) {
        rb_laps_take(&core->laps, core->env, "logins, reloads or the monitor");
        worked = true;
    }
    for (uint32_t i = 0; i < count; i++) {
        step_event(shard, &events[i]);
    }
    worked |= count > 0;
    for (struct rb_timer *timer; (timer = rb_wheel_expire(&core->wheel, core->now_ns)) != NULL;) {
        core->on_timer[timer->kind](core, timer);
        worked = true;
    }
    rb_feeders_review(core); /* consumers fill the output that has just been sent */
    /* No stream may deliver over a new link by the binding of the old one. */
    follow_bindings(shard);
    if (shard->jetstream != NULL && !core->mail_tight) {
        rb_laps_take(&core->laps, core->env, "clients' operations");
        if (rb_jetstream_part_turn(shard->jetstream)) {
            rb_laps_take(&core->laps, core->env, "streams and consumers");
            worked = true;
        }
    }
    shard->chores_ran = rb_chores_run(&core->chores, core->env, &core->laps);
    worked |= shard->chores_ran;
    shard->closes_on = worked || !shard->stopping;
    see_stopping(shard);
    worked |= rb_shard_look_for_room(shard) || phase_is_new;
    if (!worked) {
        rb_core_drop_shared_blocks(
            core); /* idle: keep nothing that only speeds up the next burst */
    }
    worked |= rb_effects_wait(&core->effects);
    rb_shard_publish_mail(shard); /* invariant 2: epoll and pipes send at once */
    rb_conn_effects(core);
    rb_shard_publish_mail(shard); /* interest withdrawn by ended connections */
    spread_changes(shard);
    if (!rb_timer_armed(&shard->trim.timer)) {
        rb_shard_trim_later(shard);
    }
    rb_budget_settle(core->budget, core->now_ns);
    if (worked) {
        uint64_t now_ns = rb_laps_take(&core->laps, core->env, "clients' operations and output");
        end_turn(shard, now_ns - core->now_ns);
    }
    return worked;
}

/* Assembly */

static void conn_ended(void *ctx, struct rb_conn *conn)
{
    struct rb_shard *shard = RB_CONTAINER(conn->core, struct rb_shard, core);
    if (!shard->stopping) {
        rb_closed_add(&shard->closed, conn);
        shard->system->core.conn_ended(ctx, conn);
    }
}

static void conn_down(void *ctx, struct rb_conn *conn)
{
    struct rb_shard *shard = RB_CONTAINER(conn->core, struct rb_shard, core);
    if (!shard->stopping) {
        shard->system->core.conn_down(ctx, conn);
    }
}

static void account_settled(void *ctx, struct rb_account *account)
{
    struct rb_shard *shard = RB_CONTAINER(account->core, struct rb_shard, core);
    if (shard->jetstream != NULL) {
        rb_jetstream_part_account(shard->jetstream, account);
    }
}

static void interest(void *ctx, struct rb_account *account, struct rb_slice subject)
{
    struct rb_shard *shard = RB_CONTAINER(account->core, struct rb_shard, core);
    if (shard->jetstream != NULL) {
        rb_jetstream_part_interest(shard->jetstream, account, subject);
    }
}

/* A reload may add the first remote. */
static enum rb_err need_leafs(struct rb_shard *shard)
{
    const struct rb_node_shared *shared = shard->options.shared;
    return shard->leafs != NULL || shard->core.settings->leaf == NULL
               ? RB_OK
               : rb_leafs_create(&shard->core, shared->leaf_table, shared->members, &shard->leafs);
}

static void free_shard(struct rb_shard *shard)
{
    rb_shard_balance_deinit(shard);
    rb_mqtt_destroy(shard->mqtt);
    rb_gateways_destroy(shard->gateways);
    rb_leafs_destroy(shard->leafs);
    rb_cluster_destroy(shard->cluster);
    rb_core_deinit(&shard->core);
    shard->system->destroy(shard->events);
    (void)pthread_mutex_destroy(&shard->task_lock);
    free(shard);
}

enum rb_err rb_shard_create(const struct rb_shard_options *options, struct rb_shard **ret_shard)
{
    struct rb_shard *shard = calloc(1, sizeof(*shard));
    if (shard == NULL) {
        return RB_ERR_MEMORY;
    }
    shard->options = *options;
    shard->index = options->index;
    shard->count = options->shared->shard_count;
    shard->system = options->shared->system;
    shard->accept_limit = shard->turn_limit =
        (struct rb_log_limit){ .interval_ns = 5 * UINT64_C(1000000000) };
    struct rb_core *core = &shard->core;
    (void)pthread_mutex_init(&shard->task_lock, NULL);
    core->options.shard_index = options->index;
    core->settings = rb_settings_hold(options->shared->settings);
    core->work = options->shared->work;
    core->loads = options->shared->loads;
    rb_closed_init(&shard->closed, options->budget, options->shared->config->max_closed_clients,
                   core->loads != NULL && shard->index == 0 ? 1 : shard->count);
    core->auth_hook = options->shared->auth_hook;
    core->account_table = options->shared->accounts;
    core->tls_rate = &options->shared->tls_rate;
    core->gates = options->shared->gates;
    core->listener_types = options->shared->listener_types;
    rb_shard_connect_mail(shard);
    core->transport = options->transport;
    core->env = options->env;
    core->log = options->shared->log;
    core->budget = options->budget;
    core->next_cid = &options->shared->next_cid;
    core->conn_count = &options->shared->conn_count;
    core->descriptors = options->shared->descriptors;
    enum rb_err err = shard->system->create(shard, options->shared, &shard->events);
    if (err != RB_OK) {
        rb_core_settings_release(core->settings);
        (void)pthread_mutex_destroy(&shard->task_lock);
        free(shard);
        return err;
    }
    core->hooks = shard->system->core;
    core->hooks.ctx = shard->events;
    core->hooks.conn_down = conn_down;
    core->hooks.conn_ended = conn_ended;
    core->hooks.account_settled = account_settled;
    core->hooks.interest = interest;
    err = rb_core_init(core, &shard->rooms);
    rb_conn_moves_init(shard);
    rb_shard_trim_init(shard);
    rb_shard_balance_init(shard);
    if (err == RB_OK && options->shared->members != NULL) {
        err = rb_cluster_create(core, options->shared->members, &shard->cluster);
    }
    if (err == RB_OK && options->shared->gateway_table != NULL) {
        err = rb_gateways_create(core, options->shared->gateway_table,
                                 shard->cluster == NULL ? NULL : &shard->cluster->replicator,
                                 &shard->gateways);
    }
    if (err == RB_OK) {
        err = need_leafs(shard);
    }
    if (err == RB_OK && core->settings->mqtt != NULL) {
        err = rb_mqtt_create(core, &shard->mqtt);
    }
    if (err == RB_OK) {
        err = shard->system->start(shard->events);
    }
    if (err != RB_OK) {
        free_shard(shard);
        return err;
    }
    (void)rb_bindings_refresh(core);
    atomic_store(&options->shared->stats[shard->index], &core->stats);
    atomic_fetch_add(&options->shared->mqtts, shard->mqtt != NULL);
    /* The server's own subscriptions are known before a client connects. */
    rb_shard_publish_mail(shard);
    *ret_shard = shard;
    return RB_OK;
}

void rb_shard_close(struct rb_shard *shard)
{
    pthread_mutex_lock(&shard->task_lock);
    shard->tasks_closed = true;
    pthread_mutex_unlock(&shard->task_lock);
    rb_core_apply_finish(&shard->core);
    (void)run_tasks(shard);
}

void rb_shard_destroy(struct rb_shard *shard)
{
    rb_shard_close(shard);
    (void)take_jobs(shard);
    rb_closed_deinit(&shard->closed);
    atomic_store(&shard->options.shared->stats[shard->index], NULL);
    free_shard(shard);
}

static enum rb_fd_pool reserve_of(uint32_t type)
{
    return type == RB_TYPE_ROUTE || type == RB_TYPE_GATEWAY ? RB_FD_LINKS
           : type == RB_TYPE_LEAFNODE                       ? RB_FD_LEAFS
                                                            : RB_FD_CLIENTS;
}

enum rb_err rb_shard_bind(struct rb_shard *shard, const struct rb_addr *addr, const char *unix_path,
                          uint32_t type, struct rb_addr *ret_addr)
{
    struct rb_node_shared *shared = shard->options.shared;
    struct rb_listen_options options = { .addr = *addr,
                                         .backlog = 4096,
                                         .reserve =
                                             unix_path != NULL ? RB_FD_UNIX : reserve_of(type),
                                         .spread = true,
                                         .unix_path = unix_path };
    if (shard->listener_count == RB_LISTENERS_MAX) {
        return RB_ERR_FULL;
    }
    rb_shard_place_accepted(shard, type, &options);
    uint32_t listener;
    enum rb_err err = rb_transport_listen(shard->core.transport, &options, &listener, ret_addr);
    if (err != RB_OK) {
        return err;
    }
    atomic_store(&shared->listener_types[shard->listener_count], RB_LISTENER_TYPE(listener, type));
    shard->listeners[shard->listener_count++] = listener;
    return RB_OK;
}

enum rb_err rb_shard_listen(struct rb_shard *shard, const struct rb_addr *addr,
                            const char *unix_path, uint32_t type, struct rb_addr *ret_addr)
{
    struct rb_node_shared *const shared = shard->options.shared;
    const enum rb_err err = rb_shard_bind(shard, addr, unix_path, type, ret_addr);
    if (err != RB_OK) {
        return err;
    }
    if (unix_path == NULL) {
        if (type == RB_TYPE_ROUTE) {
            rb_members_set_listener(shared->members, ret_addr);
        } else if (type != RB_TYPE_MQTT) {
            atomic_store(type == RB_TYPE_WEBSOCKET  ? &shared->ws_port
                         : type == RB_TYPE_LEAFNODE ? &shared->leaf_port
                         : type == RB_TYPE_GATEWAY  ? &shared->gateway_port
                                                    : &shared->port,
                         ret_addr->port);
        }
    }
    if (type == RB_TYPE_GATEWAY) {
        rb_gateway_table_notify(shared->gateway_table); /* dialling begins */
    }
    return RB_OK;
}

static void applied(void *ctx, enum rb_err err)
{
    struct rb_shard *shard = ctx;
    shard->applying = false;
    if (shard->cluster != NULL) {
        rb_cluster_changed(shard->cluster);
    }
    if (shard->gateways != NULL) {
        rb_gateways_changed(shard->gateways);
    }
    if (shard->leafs != NULL) {
        rb_leafs_changed(shard->leafs);
    } else if (!shard->stopping && need_leafs(shard) != RB_OK) {
        err = RB_ERR_MEMORY;
    }
    if (shard->mqtt != NULL) {
        rb_mqtt_changed(shard->mqtt);
    }
    if (shard->jetstream != NULL) {
        rb_jetstream_part_changed(shard->jetstream);
    }
    rb_shard_publish_mail(shard); /* invariant 2 */
    shard->applied(shard->applied_ctx, err);
}

void rb_shard_apply(struct rb_shard *shard, const struct rb_core_settings *settings,
                    void (*done)(void *ctx, enum rb_err err), void *ctx)
{
    shard->applying = true;
    shard->applied = done;
    shard->applied_ctx = ctx;
    rb_core_apply_begin(&shard->core, settings, applied, shard);
    set_ports(shard);
    if (shard->cluster != NULL) {
        rb_routes_put_urls(&shard->cluster->routes);
    }
    if (shard->tasks_closed) {
        rb_core_apply_finish(&shard->core); /* no further turn will finish them */
    }
}

static void updated(void *ctx, enum rb_err err)
{
    struct rb_shard *shard = ctx;
    shard->applying = false;
    shard->applied(shard->applied_ctx, err);
}

void rb_shard_update_accounts(struct rb_shard *shard, const struct rb_account_update *updates,
                              uint32_t count, void (*done)(void *ctx, enum rb_err err), void *ctx)
{
    shard->applying = true;
    shard->applied = done;
    shard->applied_ctx = ctx;
    rb_core_update_accounts(&shard->core, updates, count, updated, shard);
    if (shard->tasks_closed) {
        rb_core_apply_finish(&shard->core);
    }
}

void rb_shard_unlisten_clients(struct rb_shard *shard)
{
    _Atomic uint64_t *types = shard->options.shared->listener_types;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < shard->listener_count; i++) {
        uint32_t listener = shard->listeners[i];
        uint32_t type = rb_core_listener_type(&shard->core, listener);
        if (type != RB_TYPE_ROUTE && type != RB_TYPE_GATEWAY) {
            rb_transport_unlisten(shard->core.transport, listener);
            continue;
        }
        atomic_store(&types[kept], RB_LISTENER_TYPE(listener, type));
        shard->listeners[kept++] = listener;
    }
    shard->listener_count = kept;
}

void rb_shard_unlisten(struct rb_shard *shard)
{
    while (shard->listener_count > 0) {
        rb_transport_unlisten(shard->core.transport, shard->listeners[--shard->listener_count]);
    }
}

bool rb_shard_stopped(const struct rb_shard *shard)
{
    if (shard->core.exits) {
        return shard->core.unclosed_count == 0 && shard->core.login_job_count == 0;
    }
    return shard->stopping && (shard->jetstream == NULL || shard->gave_up) &&
           rb_list_empty(&shard->core.conns) && shard->core.login_job_count == 0 &&
           (shard->gateways == NULL || rb_gateways_stopped(shard->gateways)) &&
           (shard->leafs == NULL || rb_leafs_stopped(shard->leafs)) &&
           (shard->cluster == NULL || rb_cluster_stopped(shard->cluster));
}

bool rb_shard_gave_up(const struct rb_shard *shard)
{
    return shard->gave_up;
}

void rb_shard_set_jetstream(struct rb_shard *shard, struct rb_jetstream_part *part)
{
    shard->jetstream = part;
    if (part != NULL) {
        atomic_fetch_add(&shard->options.shared->jetstreams, 1);
    }
}

struct rb_jetstream_part *rb_shard_jetstream(const struct rb_shard *shard)
{
    return shard->jetstream;
}

struct rb_events *rb_shard_events(const struct rb_shard *shard)
{
    return shard->events;
}

const struct rb_cluster *rb_shard_cluster(const struct rb_shard *shard)
{
    return shard->cluster;
}

const struct rb_gateways *rb_shard_gateways(const struct rb_shard *shard)
{
    return shard->gateways;
}

struct rb_leafs *rb_shard_leafs(const struct rb_shard *shard)
{
    return shard->leafs;
}

const struct rb_core_stats *rb_shard_stats(const struct rb_shard *shard)
{
    return &shard->core.stats;
}

struct rb_core *rb_shard_core(struct rb_shard *shard)
{
    return &shard->core;
}

const struct rb_closed *rb_shard_closed(const struct rb_shard *shard)
{
    return &shard->closed;
}

void rb_shard_announce(struct rb_shard *shard, enum rb_node_event event)
{
    shard->system->announce(shard->events, event);
}

void rb_shard_advise(struct rb_shard *shard, const struct rb_node_advisory *advisory)
{
    shard->system->advise(shard->events, advisory);
}

uint32_t rb_shard_index(const struct rb_shard *shard)
{
    return shard->index;
}
