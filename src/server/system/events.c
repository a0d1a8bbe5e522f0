/* events.c - publishes events in the system account.
 *
 * 1. An event is built only when its subject has a subscription, so an idle system account costs a
 *    look-up per connection and nothing per message.
 * 2. Every shard publishes the events of its own connections. Events of the node (STATSZ, accounts
 *    each 30 s, SHUTDOWN) are shard 0's. Other servers expect the events that they
 *    count by in order, so shard 0 publishes those of accounts, too, when there are any.
 * 3. Counters of other shards are read in place: they are single-writer counters that live until
 *    every shard has stopped.
 */
#include "server/system/events_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/steps.h"
#include "proto/subject.h"
#include "server/node/node.h"
#include "server/resolver/resolver.h"

#define STATSZ_FIRST_NS (RB_SECOND_NS / 4)
#define STATSZ_NS (10 * RB_SECOND_NS)
#define STATSZ_RATE_NS RB_SECOND_NS
#define TRACE_GZIP_MAX 65536 /* the shard's connections wait while it compresses */
#define ACCOUNTS_NS (30 * RB_SECOND_NS)
#define ACCOUNT_STEPS 16 /* accounts read in one step */
#define SUBJECT_MAX 4096

static bool stopping(const struct rb_events *events)
{
    return atomic_load(&events->shared->stopping) != 0;
}

/* Returns the system account and the subject, when that has a subscription; else NULL. */
__attribute__((format(printf, 4, 5))) static struct rb_account *
listener(struct rb_events *events, char subject[SUBJECT_MAX], struct rb_slice *ret_subject,
         const char *format, ...)
{
    struct rb_account *system = rb_account_system(events->core);
    if (system == NULL || stopping(events)) {
        return NULL;
    }
    va_list args;
    va_start(args, format);
    int len = vsnprintf(subject, SUBJECT_MAX, format, args);
    va_end(args);
    *ret_subject = rb_slice_of(subject, len < 0 ? 0 : (size_t)len);
    /* An account's name may hold what a subject cannot. */
    if (len <= 0 || len >= SUBJECT_MAX || !rb_subject_valid(*ret_subject) ||
        rb_subject_has_wildcard(*ret_subject) || !rb_account_wanted(system, *ret_subject)) {
        return NULL;
    }
    return system;
}

static void publish(struct rb_account *account, struct rb_slice subject, const struct rb_out *text)
{
    if (!text->failed && text->len > 0) {
        (void)rb_account_publish(account, subject, RB_S(""), 0, rb_out_slice(text));
    }
}

void rb_events_send(struct rb_account *account, struct rb_slice subject, struct rb_out *text)
{
    publish(account, subject, text);
    rb_out_deinit(text);
}

/* Connections */

/* Publishes a change of an account's connections: nats-server has two subjects for it; one document
 * serves both. */
static void account_changed(struct rb_events *events, struct rb_account *account)
{
    char old_text[SUBJECT_MAX], text[SUBJECT_MAX];
    struct rb_slice old_subject, subject;
    if (rb_slice_equal(account->name, RB_S("$G"))) {
        return;
    }
    struct rb_account *old = listener(events, old_text, &old_subject,
                                      "$SYS.SERVER.ACCOUNT.%.*s.CONNS", RB_S_ARG(account->name));
    struct rb_account *system =
        listener(events, text, &subject, "$SYS.ACCOUNT.%.*s.SERVER.CONNS", RB_S_ARG(account->name));
    if (old == NULL && system == NULL) {
        return;
    }
    struct rb_out document = { .max = RB_EVENT_BYTES_MAX };
    rb_event_account(&document, RB_ORIGIN(events), events->core->env, account);
    if (old != NULL) {
        publish(old, old_subject, &document);
    }
    if (system != NULL) {
        publish(system, subject, &document);
    }
    rb_out_deinit(&document);
}

struct changed_task {
    struct rb_task task;
    uint32_t account; /* id */
};

static void tell_changed(struct rb_shard *shard, struct rb_task *task)
{
    struct changed_task *changed = RB_CONTAINER(task, struct changed_task, task);
    struct rb_account *account = rb_account_get(rb_shard_core(shard), changed->account);
    free(changed);
    if (account != NULL) {
        atomic_store(&account->record->changed, false);
        account_changed(rb_shard_events(shard), account);
    }
}

/* Invariant 2. */
static void count_changed(struct rb_events *events, struct rb_account *account)
{
    if ((events->core->cluster.live == 0 && events->core->gateways.live == 0) ||
        events->core->options.shard_index == 0 || events->shared->node == NULL) {
        account_changed(events, account);
        return;
    }
    if (atomic_exchange(&account->record->changed, true)) {
        return; /* shard 0 will include this change */
    }
    struct changed_task *changed = calloc(1, sizeof(*changed));
    if (changed != NULL) {
        *changed = (struct changed_task){ .task = { .run = tell_changed }, .account = account->id };
        if (rb_node_post(events->shared->node, 0, &changed->task)) {
            return;
        }
        free(changed);
    }
    atomic_store(&account->record->changed, false); /* the report each 30 s includes it anyway */
}

/* nats-servers of other clusters switch the account to interest-only mode when they get this. */
static void leaf_up(struct rb_events *events, const struct rb_conn *conn)
{
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    struct rb_account *system = listener(events, subject, &at, "$SYS.ACCOUNT.%.*s.LEAFNODE.CONNECT",
                                         RB_S_ARG(conn->account->name));
    if (system != NULL) {
        struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
        rb_event_leaf_connect(&text, RB_ORIGIN(events), conn);
        rb_events_send(system, at, &text);
    }
}

static void conn_up(void *ctx, struct rb_conn *conn)
{
    struct rb_events *const events = ctx;
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    count_changed(events, conn->account);
    struct rb_account *system =
        listener(events, subject, &at, "$SYS.ACCOUNT.%.*s.CONNECT", RB_S_ARG(conn->account->name));
    if (system != NULL) {
        struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
        rb_event_connect(&text, RB_ORIGIN(events), conn);
        rb_events_send(system, at, &text);
    }
    if ((conn->client.type & RB_TYPE_LEAF) != 0 && events->core->settings->gateway != NULL) {
        leaf_up(events, conn);
    }
}

static void conn_down(void *events, struct rb_conn *conn)
{
    count_changed(events, conn->account);
}

static void send_disconnect(struct rb_events *events, const struct rb_conn *conn,
                            struct rb_account *system, struct rb_slice subject)
{
    struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
    rb_event_disconnect(&text, RB_ORIGIN(events), conn, conn->account,
                        rb_close_reason_text(conn->client.end_reason));
    rb_events_send(system, subject, &text);
}

static void conn_ended(void *ctx, struct rb_conn *conn)
{
    struct rb_events *const events = ctx;
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    struct rb_account *system = listener(events, subject, &at, "$SYS.ACCOUNT.%.*s.DISCONNECT",
                                         RB_S_ARG(conn->account->name));
    if (system != NULL && !rb_event_is_unbound(conn)) {
        send_disconnect(events, conn, system, at);
    }
}

static void auth_failed(void *ctx, struct rb_conn *conn)
{
    struct rb_events *const events = ctx;
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    struct rb_account *system =
        listener(events, subject, &at, "$SYS.SERVER.%s.CLIENT.AUTH.ERR", events->shared->server_id);
    if (system != NULL) {
        send_disconnect(events, conn, system, at);
    }
}

static void callout_failed(void *ctx, struct rb_conn *conn, struct rb_account *account,
                           const char *why)
{
    struct rb_events *const events = ctx;
    const struct rb_slice subject = RB_S("$SYS.ACCOUNT.CLIENT.AUTH.ERR");
    if (rb_account_system(events->core) != NULL && !stopping(events) &&
        rb_account_wanted(account, subject)) {
        struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
        rb_event_disconnect(&text, RB_ORIGIN(events), conn, account, why);
        rb_events_send(account, subject, &text);
    }
}

static bool want_account(void *ctx, struct rb_slice name, uint64_t cid)
{
    struct rb_events *const events = ctx;
    struct rb_resolver *resolver = rb_services_resolver(events->shared->services);
    return resolver != NULL &&
           rb_resolver_want(resolver, name, events->core->options.shard_index, cid);
}

/* STATSZ */

void rb_events_statsz(struct rb_events *events, struct rb_account *account, struct rb_slice subject)
{
    if (stopping(events) || !rb_account_wanted(account, subject)) {
        return;
    }
    struct rb_out text;
    if (events->shared->node != NULL) { /* a simulated process uses nothing */
        rb_process_usage_read(&events->usage, events->core->now_ns);
    }
    text = (struct rb_out){ .max = RB_EVENT_BYTES_MAX };
    rb_event_statsz(&text, RB_ORIGIN(events), events->core, &events->usage,
                    rb_far_conns_foreign_count(events->far));
    rb_events_send(account, subject, &text);
}

void rb_events_broadcast(struct rb_events *events)
{
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    struct rb_account *system =
        listener(events, subject, &at, "$SYS.SERVER.%s.STATSZ", events->shared->server_id);
    events->statsz_last_ns = events->core->now_ns;
    /* Other servers understand one as a sign that clients may connect. */
    if (system != NULL && !events->core->lame_duck) {
        rb_events_statsz(events, system, at);
    }
}

/* Sends STATSZ soon after the start, then less often, up to each 10 s; never more than one a
 * second. */
static void beat_statsz(struct rb_events *events)
{
    struct rb_core *core = events->core;
    uint64_t rate_ns =
        events->statsz_interval_ns < STATSZ_RATE_NS ? events->statsz_interval_ns : STATSZ_RATE_NS;
    uint64_t next_ns = events->statsz_last_ns + rate_ns;
    if (events->statsz_last_ns != 0 && core->now_ns < next_ns) {
        rb_wheel_arm(&core->wheel, &events->statsz_timer, next_ns);
        return;
    }
    events->statsz_interval_ns *= 2;
    if (events->statsz_interval_ns > STATSZ_NS) {
        events->statsz_interval_ns = STATSZ_NS;
    }
    rb_wheel_arm(&core->wheel, &events->statsz_timer, core->now_ns + events->statsz_interval_ns);
    rb_events_broadcast(events);
}

static bool publish_accounts(struct rb_chore *chore, uint32_t steps)
{
    struct rb_events *events = RB_CONTAINER(chore, struct rb_events, accounts_chore);
    const struct rb_core *core = events->core;
    for (uint32_t i = 0; i <= steps / ACCOUNT_STEPS && !stopping(events); i++) {
        uint32_t id = events->account_at++;
        if (id >= core->account_cap) {
            return false;
        }
        struct rb_account *account = core->accounts[id];
        if (events->asks && account != NULL && account->policy != NULL) {
            rb_far_conns_ask(events, account);
        }
        if (account != NULL && account->policy != NULL &&
            atomic_load(&account->record->conns) + atomic_load(&account->record->leafnodes) > 0) {
            rb_steps_take(ACCOUNT_STEPS);
            account_changed(events, account);
        }
    }
    return !stopping(events);
}

/* Reports accounts that have connections, each 30 s. */
static void beat_accounts(struct rb_events *events)
{
    struct rb_core *core = events->core;
    rb_wheel_arm(&core->wheel, &events->accounts_timer, core->now_ns + ACCOUNTS_NS);
    events->asks = rb_far_conns_greeting(events);
    events->account_at = 0;
    rb_chores_add(&core->chores, &events->accounts_chore);
}

static void on_timer(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_events *events = core->hooks.ctx;
    if (stopping(events)) {
        return;
    }
    if (timer == &events->statsz_timer) {
        beat_statsz(events);
    } else if (timer == &events->accounts_timer) {
        beat_accounts(events);
    } else {
        rb_tally_timer(events, timer);
    }
}

/* Without a system account there are no traces, as in nats-server. */
static void traced(void *ctx, const struct rb_trace_document *document)
{
    struct rb_events *const events = ctx;
    struct rb_out text, packed;
    struct rb_env *env = events->core->env;
    if (rb_account_system(events->core) == NULL) {
        return;
    }
    text = (struct rb_out){ .max = RB_TRACE_BYTES_MAX };
    packed = (struct rb_out){ .max = RB_TRACE_BYTES_MAX };
    struct rb_slice headers = { NULL, 0 };
    rb_event_trace(&text, RB_ORIGIN(events), env->wall_ns(env->ctx), document);
    struct rb_slice body = rb_out_slice(&text);
    if (document->encoding == RB_ENCODING_GZIP && body.len <= TRACE_GZIP_MAX && !text.failed &&
        rb_gzip(body, &packed)) {
        body = rb_out_slice(&packed);
        headers = RB_S("NATS/1.0\r\nContent-Encoding: gzip\r\n\r\n");
    } else if (document->encoding != RB_ENCODING_NONE) {
        headers = RB_S("NATS/1.0\r\nContent-Encoding: identity\r\n\r\n");
    }
    if (headers.len > 0) {
        struct rb_out whole = { .max = RB_TRACE_BYTES_MAX };
        rb_out_put(&whole, headers);
        rb_out_put(&whole, body);
        rb_out_deinit(&text);
        text = whole;
        body = rb_out_slice(&text);
    }
    if (!text.failed) {
        (void)rb_account_publish(document->account, document->destination, RB_S(""),
                                 (uint32_t)headers.len, body);
    } else if (rb_core_may_log(events->core, &events->core->err_limit)) {
        rb_log_wrn(events->core->log, "trace: document dropped, memory refused");
    }
    rb_out_deinit(&packed);
    rb_out_deinit(&text);
}

static void announce(struct rb_events *events, enum rb_node_event event)
{
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    struct rb_env *env = events->core->env;
    struct rb_account *system =
        listener(events, subject, &at, "$SYS.SERVER.%s.%s", events->shared->server_id,
                 event == RB_NODE_SHUTDOWN ? "SHUTDOWN" : "LAMEDUCK");
    if (system != NULL) {
        struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
        rb_event_server(&text, RB_ORIGIN(events), env->wall_ns(env->ctx));
        rb_events_send(system, at, &text);
    }
}

static void advise(struct rb_events *events, const struct rb_node_advisory *advisory)
{
    char subject[SUBJECT_MAX];
    struct rb_slice at;
    struct rb_account *system = listener(events, subject, &at, "$SYS.SERVER.%s.%s",
                                         events->shared->server_id, advisory->subject);
    if (system != NULL) {
        struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
        rb_event_advisory(&text, RB_ORIGIN(events), events->core->env, advisory);
        rb_events_send(system, at, &text);
    }
}

/* Assembly */

static enum rb_err create(struct rb_shard *shard, struct rb_node_shared *shared,
                          struct rb_events **ret_events)
{
    struct rb_events *events = calloc(1, sizeof(*events));
    if (events == NULL) {
        return RB_ERR_MEMORY;
    }
    events->core = rb_shard_core(shard);
    events->shared = shared;
    events->core->on_timer[RB_TIMER_SYSTEM] = on_timer;
    events->statsz_interval_ns = STATSZ_FIRST_NS;
    rb_list_init(&events->tallies);
    rb_list_init(&events->rounds);
    rb_timer_init(&events->statsz_timer, RB_TIMER_SYSTEM);
    rb_timer_init(&events->accounts_timer, RB_TIMER_SYSTEM);
    rb_chore_init(&events->accounts_chore, "publishing the connections of accounts",
                  publish_accounts);
    *ret_events = events;
    return RB_OK;
}

static void serve_account(void *ctx, struct rb_account *account)
{
    struct rb_events *const events = ctx;
    enum rb_err err = rb_events_serve(events, account);
    if (err != RB_OK) {
        events->err = err;
        rb_log_err(events->core->log,
                   "memory budget spent: account \"%.*s\" has no system services",
                   RB_S_ARG(account->name));
    }
}

static void account_up(void *ctx, struct rb_account *account)
{
    struct rb_events *const events = ctx;
    if (rb_account_claims(account) == NULL) {
        rb_far_conns_account(events);
    } else if (events->far != NULL) {
        rb_far_conns_ask(events, account);
    }
}

static enum rb_err start(struct rb_events *events)
{
    struct rb_core *core = events->core;
    if (events->err == RB_OK && core->options.shard_index == 0) {
        rb_wheel_arm(&core->wheel, &events->statsz_timer, core->now_ns + STATSZ_FIRST_NS);
        rb_wheel_arm(&core->wheel, &events->accounts_timer, core->now_ns + ACCOUNTS_NS);
    }
    return events->err;
}

static void destroy(struct rb_events *events)
{
    rb_far_conns_free(events->far);
    free(events->claims);
    rb_tallies_free(events);
    rb_peer_rounds_forget(events, true);
    free(events);
}

const struct rb_system_hooks rb_system_account = {
    .create = create,
    .start = start,
    .destroy = destroy,
    .core = { .conn_up = conn_up,
              .conn_down = conn_down,
              .conn_ended = conn_ended,
              .auth_failed = auth_failed,
              .callout_failed = callout_failed,
              .want_account = want_account,
              .account_up = account_up,
              .serve_account = serve_account,
              .account_down = rb_events_stop_serving,
              .peers = rb_far_conns_peers,
              .traced = traced },
    .rebound = rb_far_conns_account,
    .announce = announce,
    .advise = advise,
    .create_services = rb_services_create,
    .prepare_services = rb_services_prepare,
    .configure_services = rb_services_configure,
    .stop_services = rb_services_stop,
    .destroy_services = rb_services_destroy,
};
