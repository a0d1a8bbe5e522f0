/* events_services.c - the server's own subscriptions for requests.
 *
 *   system account, shard 0: $SYS.REQ.SERVER.<id>.VARZ ...   told to the other shards as interest
 *   every account, every shard: $SYS.REQ.USER.INFO ...       local: taken where they are published
 *
 * An account comes up once on a shard and keeps its services until the shard ends: a reload that
 * would change the system account is refused (config_diff.c).
 *
 * In a cluster a request about an account's own connections goes to all servers: it becomes one in
 * the system account, as through an import.
 *
 * Requests that one shard can answer are answered at once; others become requests of the service
 * thread (services.h).
 */
#include "server/system/events_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/deliver/service.h"
#include "proto/node_hash.h"
#include "proto/subject.h"
#include "ringbus/check.h"
#include "server/system/filter.h"

#define SERVICE_SUBJECT_MAX 512
#define ANSWERS_NS (10 * INT64_C(1000000000)) /* time for answers to an account's request */

enum where { SERVER, ACCOUNT, FIXED, OWN_ID };

struct definition {
    const char *name;
    /* SERVER: of one server and of all; ACCOUNT: of any account; OWN_ID: of this server only. */
    enum where where;
    enum rb_request_kind kind;
    enum rb_monitor_doc doc;
};

static const struct definition system_services[] = {
    { "$SYS.REQ.SERVER.PING", FIXED, RB_REQUEST_STATSZ, RB_DOC_COUNT },
    { "IDZ", SERVER, RB_REQUEST_IDZ, RB_DOC_COUNT },
    { "STATSZ", SERVER, RB_REQUEST_STATSZ, RB_DOC_COUNT },
    { "VARZ", SERVER, RB_REQUEST_DOC, RB_DOC_VARZ },
    { "SUBSZ", SERVER, RB_REQUEST_DOC, RB_DOC_SUBSZ },
    { "CONNZ", SERVER, RB_REQUEST_DOC, RB_DOC_CONNZ },
    { "ROUTEZ", SERVER, RB_REQUEST_DOC, RB_DOC_ROUTEZ },
    { "GATEWAYZ", SERVER, RB_REQUEST_DOC, RB_DOC_GATEWAYZ },
    { "LEAFZ", SERVER, RB_REQUEST_DOC, RB_DOC_LEAFZ },
    { "ACCOUNTZ", SERVER, RB_REQUEST_DOC, RB_DOC_ACCOUNTZ },
    { "JSZ", SERVER, RB_REQUEST_DOC, RB_DOC_JSZ },
    { "HEALTHZ", SERVER, RB_REQUEST_DOC, RB_DOC_HEALTHZ },
    { "PROFILEZ", SERVER, RB_REQUEST_PROFILEZ, RB_DOC_COUNT },
    { "EXPVARZ", SERVER, RB_REQUEST_DOC, RB_DOC_EXPVARZ },
    { "IPQUEUESZ", SERVER, RB_REQUEST_DOC, RB_DOC_IPQUEUESZ },
    { "RAFTZ", SERVER, RB_REQUEST_DOC, RB_DOC_RAFTZ },
    { "SUBSZ", ACCOUNT, RB_REQUEST_ACCOUNT_DOC, RB_DOC_SUBSZ },
    { "CONNZ", ACCOUNT, RB_REQUEST_ACCOUNT_DOC, RB_DOC_CONNZ },
    { "LEAFZ", ACCOUNT, RB_REQUEST_ACCOUNT_DOC, RB_DOC_LEAFZ },
    { "JSZ", ACCOUNT, RB_REQUEST_ACCOUNT_DOC, RB_DOC_JSZ },
    { "INFO", ACCOUNT, RB_REQUEST_ACCOUNT_INFO, RB_DOC_ACCOUNTZ },
    { "STATZ", ACCOUNT, RB_REQUEST_STATZ, RB_DOC_ACCSTATZ },
    { "CONNS", ACCOUNT, RB_REQUEST_CONNS, RB_DOC_COUNT },
    { "$SYS.REQ.ACCOUNT.NSUBS", FIXED, RB_REQUEST_NSUBS, RB_DOC_COUNT },
    { "DASHBOARDZ", OWN_ID, RB_REQUEST_DOC, RB_DOC_DASHBOARDZ },
    { "DASHBOARD", OWN_ID, RB_REQUEST_DASHBOARD, RB_DOC_COUNT },
    { "METRICS", OWN_ID, RB_REQUEST_METRICS, RB_DOC_COUNT },
    { "RELOAD", OWN_ID, RB_REQUEST_RELOAD, RB_DOC_COUNT },
    { "KICK", OWN_ID, RB_REQUEST_KICK, RB_DOC_COUNT },
    { "LDM", OWN_ID, RB_REQUEST_LDM, RB_DOC_COUNT },
};

/* In the system account on every shard, because the requesting client must be known. */
static const struct definition local_services[] = {
    { "$SYS.REQ.USER.*.INFO", FIXED, RB_REQUEST_USER, RB_DOC_COUNT },
    { "$SYS.DEBUG.SUBSCRIBERS", FIXED, RB_REQUEST_SUBSCRIBERS, RB_DOC_COUNT },
};

/* Every account has the first one; all but the system account have the others. */
static const struct definition imported_services[RB_IMPORTED_SERVICES] = {
    { "$SYS.REQ.USER.INFO", FIXED, RB_REQUEST_USER, RB_DOC_COUNT },
    { "$SYS.REQ.ACCOUNT.PING.CONNZ", FIXED, RB_REQUEST_ACCOUNT_DOC, RB_DOC_CONNZ },
    { "$SYS.REQ.SERVER.PING.CONNZ", FIXED, RB_REQUEST_ACCOUNT_DOC, RB_DOC_CONNZ },
    { "$SYS.REQ.ACCOUNT.PING.STATZ", FIXED, RB_REQUEST_STATZ, RB_DOC_ACCSTATZ },
};

/* Answers of the shard */

static void answer_error(struct rb_events *events, struct rb_account *account,
                         struct rb_slice reply, int code, const char *why)
{
    struct rb_env *env = events->core->env;
    struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
    rb_event_error(&text, RB_ORIGIN(events), env->wall_ns(env->ctx), code, why, false);
    rb_events_send(account, reply, &text);
}

static void answer_statsz(struct rb_events *events, struct rb_account *account,
                          const struct rb_msg *msg, struct rb_slice body)
{
    struct rb_filter filter;
    char error[RB_FILTER_ERROR_MAX];
    if (!rb_filter_parse(body, "StatszEventOptions", &filter, error)) {
        if (msg->reply.len > 0) {
            answer_error(events, account, msg->reply, 400, error);
        }
        return;
    }
    if (rb_event_meant(RB_ORIGIN(events), &filter)) {
        if (msg->reply.len > 0) {
            rb_events_statsz(events, account, msg->reply);
        } else {
            rb_events_broadcast(events);
        }
    }
    rb_filter_deinit(&filter);
}

/* Returns the token that names the account in "$SYS.REQ.ACCOUNT.<account>.X". */
static struct rb_slice account_token(struct rb_slice subject)
{
    return rb_subject_token(subject, 4);
}

static void answer_conns(struct rb_events *events, struct rb_account *account,
                         const struct rb_msg *msg)
{
    struct rb_account *asked = rb_account_find(events->core, account_token(msg->subject));
    if (asked == NULL || atomic_load(&asked->record->conns) == 0) {
        return;
    }
    struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
    rb_event_account(&text, RB_ORIGIN(events), events->core->env, asked);
    rb_events_send(account, msg->reply, &text);
}

/* `own`: the request came through the import of its account; a direct request gets no user, as in
 * nats-server. */
static void answer_user(struct rb_events *events, struct rb_account *account,
                        const struct rb_msg *msg, bool own)
{
    struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
    rb_event_user(&text, RB_ORIGIN(events), events->core->env, own ? msg->from : NULL);
    rb_events_send(account, msg->reply, &text);
}

/* Requests to the service thread */

static struct rb_slice limiting_account(const struct rb_service *service,
                                        const struct rb_account *account, const struct rb_msg *msg)
{
    struct rb_slice none = { NULL, 0 };
    switch (service->kind) {
    case RB_REQUEST_ACCOUNT_DOC:
    case RB_REQUEST_ACCOUNT_INFO:
        return service->own ? account->name : account_token(msg->subject);
    case RB_REQUEST_STATZ: {
        struct rb_slice token = account_token(msg->subject);
        return service->own ? account->name : rb_slice_equal(token, RB_S("PING")) ? none : token;
    }
    default:
        return none;
    }
}

static void submit(struct rb_service *service, struct rb_account *account, const struct rb_msg *msg,
                   struct rb_slice body)
{
    struct rb_events *events = service->events;
    if (body.len > RB_REQUEST_BODY_MAX) {
        answer_error(events, account, msg->reply, 400, "the request is larger than 65536 bytes");
        return;
    }
    struct rb_request *request =
        rb_request_create(limiting_account(service, account, msg), msg->reply, body);
    enum rb_err err = RB_ERR_FULL;
    if (request != NULL && events->shared->services != NULL) {
        request->kind = service->kind;
        request->doc = service->doc;
        request->encoding = rb_request_encoding(rb_slice_of(msg->payload.ptr, msg->header_len));
        request->home = events->core->options.shard_index;
        request->reply_account = account->id;
        request->target_account = msg->from == NULL ? account->id : msg->from->account->id;
        err = rb_services_submit(events->shared->services, request);
    }
    if (err != RB_OK) {
        free(request);
        answer_error(events, account, msg->reply, 500,
                     err == RB_ERR_LIMIT ? "the server is out of threads"
                                         : "too many requests are waiting");
    }
}

/* Asks all servers. False: there are no others, or only this server can answer. */
static bool ask_all(struct rb_service *service, struct rb_account *account,
                    const struct rb_msg *msg)
{
    static const struct rb_export exported = { .service = true,
                                               .response = RB_RESPONSE_STREAM,
                                               .threshold_ns = ANSWERS_NS };
    static const struct rb_import import = { .service = true };
    static const struct rb_service_import as = { .policy = &import, .exported = &exported };
    struct rb_events *events = service->events;
    struct rb_account *system = rb_account_system(events->core);
    char subject[SERVICE_SUBJECT_MAX];
    if (!service->own || service->kind == RB_REQUEST_USER || events->core->cluster.live == 0 ||
        rb_slice_equal(account->name, RB_S("PING"))) { /* that token means all accounts */
        return false;
    }
    int len =
        snprintf(subject, sizeof(subject), "$SYS.REQ.ACCOUNT.%.*s.%s", RB_S_ARG(account->name),
                 service->kind == RB_REQUEST_STATZ ? "STATZ" : "CONNZ");
    struct rb_msg request = *msg;
    request.subject = rb_slice_of(subject, len < 0 ? 0 : (size_t)len);
    return len > 0 && len < SERVICE_SUBJECT_MAX && rb_subject_valid(request.subject) &&
           !rb_subject_has_wildcard(request.subject) &&
           rb_service_request_untraced(account, &as, system, request);
}

static bool on_service_request(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_service *service = ctx;
    struct rb_events *events = service->events;
    struct rb_slice body = rb_msg_body(msg);
    if (rb_account_system(events->core) == NULL) {
        return false;
    }
    if (service->kind == RB_REQUEST_STATSZ) {
        answer_statsz(events, account, msg, body);
        return true;
    }
    if (msg->reply.len == 0) {
        return true; /* no reply subject */
    }
    if (ask_all(service, account, msg)) {
        return true;
    }
    switch (service->kind) {
    case RB_REQUEST_IDZ: {
        struct rb_out text = { .max = RB_EVENT_BYTES_MAX };
        rb_event_id(&text, RB_ORIGIN(events));
        rb_events_send(account, msg->reply, &text);
        break;
    }
    case RB_REQUEST_CONNS:
        answer_conns(events, account, msg);
        break;
    case RB_REQUEST_USER:
        answer_user(events, account, msg, service->own);
        break;
    case RB_REQUEST_SUBSCRIBERS:
        if (!rb_tally_begin(events, account, msg, body)) {
            submit(service, account, msg, body);
        }
        break;
    default:
        submit(service, account, msg, body);
        break;
    }
    return true;
}

/* Listening */

static enum rb_err listen_at(struct rb_events *events, struct rb_service *service,
                             const struct definition *definition, struct rb_account *account,
                             const char *subject, bool local, bool own)
{
    *service = (struct rb_service){
        .internal = { .take = on_service_request, .ctx = service, .local = local },
        .events = events,
        .kind = definition->kind,
        .doc = (uint8_t)definition->doc,
        .own = own,
    };
    return rb_account_listen(account, rb_slice_text(subject), &service->internal);
}

static enum rb_err listen_system(struct rb_events *events, const struct definition *definition,
                                 const char *subject, bool local)
{
    rb_assert(events->service_count < RB_SYSTEM_SERVICES_MAX);
    return listen_at(events, &events->services[events->service_count++], definition, events->system,
                     subject, local, false);
}

static enum rb_err listen_defined(struct rb_events *events, const struct definition *definition)
{
    char subject[SERVICE_SUBJECT_MAX];
    enum rb_err err;
    switch (definition->where) {
    case FIXED:
        return listen_system(events, definition, definition->name, false);
    case ACCOUNT:
        (void)snprintf(subject, sizeof(subject), "$SYS.REQ.ACCOUNT.*.%s", definition->name);
        return listen_system(events, definition, subject, false);
    case SERVER:
        (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.PING.%s", definition->name);
        err = listen_system(events, definition, subject, false);
        if (err != RB_OK) {
            return err;
        }
        break;
    case OWN_ID:
        break;
    }
    (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.%s.%s", events->shared->server_id,
                   definition->name);
    return listen_system(events, definition, subject, false);
}

/* Subscribes to answers of other servers; on every shard, since each awaits its own. */
static enum rb_err listen_for_answers(struct rb_events *events)
{
    char subject[SERVICE_SUBJECT_MAX], hash[RB_NODE_HASH_LEN + 1];
    if (!rb_events_reach_others(events)) {
        return RB_OK;
    }
    rb_node_hash(rb_slice_text(events->shared->server_name), hash);
    (void)snprintf(subject, sizeof(subject), "$SYS.LATENCY.M2.%s", hash);
    events->latency = (struct rb_internal_sub){ .take = rb_service_take_far, .ctx = events->core };
    enum rb_err err = rb_account_listen(events->system, rb_slice_text(subject), &events->latency);
    return err == RB_OK ? rb_tallies_listen(events) : err;
}

static enum rb_err serve_system(struct rb_events *events, struct rb_account *account)
{
    enum rb_err err = RB_OK;
    events->system = account;
    events->service_count = 0;
    for (size_t i = 0; i < sizeof(local_services) / sizeof(local_services[0]) && err == RB_OK;
         i++) {
        err = listen_system(events, &local_services[i], local_services[i].name, true);
    }
    err = err == RB_OK ? listen_for_answers(events) : err;
    if (events->core->options.shard_index != 0) {
        return err;
    }
    for (size_t i = 0; i < sizeof(system_services) / sizeof(system_services[0]) && err == RB_OK;
         i++) {
        err = listen_defined(events, &system_services[i]);
    }
    err = err == RB_OK ? rb_claims_listen(events) : err;
    return err == RB_OK ? rb_far_conns_begin(events) : err;
}

static enum rb_err add_account_services(struct rb_events *events, struct rb_account *account,
                                        bool is_system)
{
    struct rb_service *services =
        rb_alloc(events->core->budget, RB_IMPORTED_SERVICES * sizeof(*services));
    if (services == NULL) {
        return RB_ERR_MEMORY;
    }
    account->services = services;
    enum rb_err err = RB_OK;
    for (size_t i = 0; i < (is_system ? 1 : RB_IMPORTED_SERVICES) && err == RB_OK; i++) {
        err = listen_at(events, &services[i], &imported_services[i], account,
                        imported_services[i].name, true, true);
        services[i].events = err == RB_OK ? events : NULL;
    }
    return err;
}

enum rb_err rb_events_serve(struct rb_events *events, struct rb_account *account)
{
    struct rb_account *system = rb_account_system(events->core);
    if (system == NULL) {
        return RB_OK;
    }
    enum rb_err err = RB_OK;
    if (account == system && events->system != system) {
        err = serve_system(events, account);
    }
    return err == RB_OK ? add_account_services(events, account, account == system) : err;
}

void rb_events_stop_serving(void *ctx, struct rb_account *account)
{
    struct rb_service *services = account->services;
    for (size_t i = 0; services != NULL && i < RB_IMPORTED_SERVICES && services[i].events != NULL;
         i++) {
        rb_account_unlisten(account, &services[i].internal);
    }
    rb_free(account->core->budget, services, RB_IMPORTED_SERVICES * sizeof(*services));
    account->services = NULL;
}
