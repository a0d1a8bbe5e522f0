/* api.c - $JS.API of an account: subscribes its subjects (endpoints.c), and turns what arrives there
 * into requests.
 *
 * This file does not subscribe to subjects that others serve (DIRECT.GET per stream, MSG.NEXT by
 * consumers), so that a request for a missing stream or consumer gets the core's "no responders".
 * It subscribes to all others, also unknown ones, which get no answer. An account without JetStream
 * has one subscription for everything, and answers with an error.
 */
#include "js/api/api.h"

#include <stdio.h>

#include "core/account/account.h"
#include "core/conn/conn.h"
#include "core/deliver/request_info.h"
#include "core/deliver/trace.h"
#include "js/api/api_inside.h"
#include "js/backup/backup.h"
#include "js/control/control.h"
#include "js/control/pause.h"
#include "js/meta/meta.h"
#include "json/syntax.h"
#include "proto/subject.h"

#define CLIENT_INFO_MAX 4096
#define DOMAIN_MAX 255

static const struct rb_doc_field paged_fields[] = {
    { "offset", RB_DOC_INT, 0, offsetof(struct rb_js_paged, offset) },
};
const struct rb_doc_type rb_js_paged_type =
    RB_DOC_TYPE("ApiPagedRequest", struct rb_js_paged, paged_fields);

/* Subscribed subjects, after "$JS.API." or "$JS.<domain>.API.". */
static const char *const listened[] = {
    "*",
    "STREAM.>",
    "CONSUMER.*",
    "CONSUMER.CREATE.>",
    "CONSUMER.DURABLE.>",
    "CONSUMER.NAMES.>",
    "CONSUMER.LIST.>",
    "CONSUMER.INFO.>",
    "CONSUMER.DELETE.>",
    "CONSUMER.PAUSE.>",
    "CONSUMER.UNPIN.>",
    "CONSUMER.RESET.>",
    "CONSUMER.LEADER.>",
    "CONSUMER.PEER.>",
    "META.>",
    "SERVER.>",
    "ACCOUNT.>",
    /* Only after a domain. They draw messages from leaf nodes, which core/account/domain.h maps. */
    "$KV.>",
    "$OBJ.>",
};
/* Those of the system account. It has no streams, so one server refuses the first three as a member of a group: any
 * plain interest in them is a client's. */
static const char *const of_system[] = { "INFO",   "STREAM.>", "CONSUMER.>",
                                         "META.>", "SERVER.>", "ACCOUNT.>" };
#define OF_SYSTEM (sizeof(of_system) / sizeof(of_system[0]))
#define LISTENED (sizeof(listened) / sizeof(listened[0]))
#define LISTENED_PLAIN (LISTENED - 2)

/* Identity of the requester: its connection, the report of its shard, or the header of a request
 * from another account. */
static struct rb_slice client_of(const struct rb_msg *msg, uint8_t *out, size_t cap)
{
    if (msg->from != NULL) {
        return rb_slice_of(out, rb_conn_client_info(msg->from, true, out, cap));
    }
    if (msg->sender.len > 0) {
        return msg->sender;
    }
    struct rb_slice info = rb_request_info(msg);
    char why[RB_GOJSON_ERROR_MAX];
    if (info.len < 2 || info.ptr[0] != '{' || !rb_gojson_valid(info, why)) {
        return rb_slice_of(NULL, 0);
    }
    return info;
}

/* The subject after "$JS.API." or "$JS.<domain>.API."; empty: it has neither prefix. */
static struct rb_slice behind_prefix(const struct rb_js *js, struct rb_slice subject)
{
    struct rb_slice prefix = RB_S("$JS.API.");
    char text[DOMAIN_MAX + 16];
    if (!rb_slice_starts(subject, prefix)) {
        int len = snprintf(text, sizeof(text), "$JS.%.*s.API.", RB_S_ARG(js->settings->domain));
        prefix = rb_slice_of(text, (size_t)len);
        if (js->settings->domain.len == 0 || !rb_slice_starts(subject, prefix)) {
            return rb_slice_of(NULL, 0);
        }
    }
    return rb_slice_of(subject.ptr + prefix.len, subject.len - prefix.len);
}

static bool is_of_accounts(struct rb_slice path)
{
    return rb_slice_equal(path, RB_S("INFO")) || rb_slice_starts(path, RB_S("STREAM.")) ||
           rb_slice_starts(path, RB_S("CONSUMER."));
}

static struct rb_js_request *receive(struct rb_js_account *account,
                                     const struct rb_js_endpoint *endpoint,
                                     const struct rb_msg *msg, struct rb_slice path)
{
    uint8_t info[CLIENT_INFO_MAX];
    return rb_js_request_receive(
        account, endpoint,
        &(struct rb_js_request_parts){ .path = path,
                                       .reply = msg->reply,
                                       .payload = msg->payload,
                                       .client = client_of(msg, info, sizeof(info)),
                                       .header_len = msg->header_len,
                                       .of_system = (msg->flags & RB_MSG_OF_SYSTEM) != 0 });
}

/* Subscribers in the system account see the requests of all accounts, without a way to answer. The server that has
 * the sender's connection copies them, and none that the system account could have carried out. It copies nothing
 * while a nats-server with JetStream listens there, which would carry the copy out. */
static void show_to_system(const struct rb_js_request *request, const struct rb_msg *msg)
{
    struct rb_core *core = request->js->core;
    struct rb_account *system = rb_account_system(core);
    if (system == NULL || (msg->from == NULL && msg->sender.len == 0) || request->of_system ||
        !is_of_accounts(request->path) || !rb_account_wanted_plainly(system, request->subject) ||
        rb_js_meta_beside_foreign(request->js)) {
        return;
    }
    struct rb_msg copy = { .subject = request->subject,
                           .payload = msg->payload,
                           .header_len = msg->header_len };
    struct rb_buf *buf = rb_trace_set_header(core, &copy, RB_REQUEST_INFO, request->client, &copy);
    if (buf != NULL) {
        (void)rb_account_request(system, copy.subject, RB_S(""), copy.header_len, copy.payload);
        rb_buf_release(buf);
    }
}

static bool on_request(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_api *api = ctx;
    struct rb_slice path = behind_prefix(api->account->js, msg->subject);
    bool system = rb_account_is_system(account);
    if (!system && (rb_slice_starts(path, RB_S("DIRECT.GET.")) ||
                    rb_slice_starts(path, RB_S("CONSUMER.MSG.NEXT.")))) {
        return false; /* received only if JetStream is disabled, when these have no responder */
    }
    if (system && is_of_accounts(path) && msg->reply.len == 0) {
        return false; /* a copy */
    }
    /* A request from a hub or edge looks imported, so the server at which it entered has checked it (extension.c). */
    if (system && (msg->flags & RB_MSG_OF_SYSTEM) == 0 && rb_request_is_imported(account, msg)) {
        return false;
    }
    rb_js_api_pace_sender(api, msg);
    const struct rb_js_endpoint *endpoint =
        path.len == 0 ? NULL : rb_js_endpoint_find(api->account->js, path, system);
    struct rb_js_request *request =
        endpoint == NULL ? NULL : receive(api->account, endpoint, msg, path);
    if (request == NULL) {
        return true;
    }
    if (!system) {
        show_to_system(request, msg);
    }
    const bool is_diverted =
        (msg->flags & RB_MSG_REFUSED) != 0 && (endpoint->flags & RB_JS_OF_META) == 0;
    if (is_diverted || (!system && (endpoint->flags & RB_JS_OF_ACCOUNT) != 0 &&
                        !rb_slice_equal(request->rest, api->account->ledger->name))) {
        rb_js_request_free(request); /* an heir has it, or it is about another account */
    } else if (rb_js_in_cluster(request->js) && !(system && is_of_accounts(path))) {
        rb_js_pause_admit(request, rb_js_choose_responder);
    } else {
        rb_js_pause_admit(request, rb_js_choose_home);
    }
    return true;
}

void rb_js_api_take_diverted(struct rb_js_stream *stream, const struct rb_msg *msg, bool leads)
{
    struct rb_js_account *const account = stream->account;
    const struct rb_slice path = behind_prefix(account->js, msg->subject);
    const struct rb_js_endpoint *const endpoint = rb_js_endpoint_find(account->js, path, false);
    struct rb_js_request *const request = endpoint == NULL || (endpoint->flags & RB_JS_OF_META) != 0
                                              ? NULL
                                              : receive(account, endpoint, msg, path);
    if (request != NULL && leads) {
        rb_js_respond_as_heir(request);
    } else if (request != NULL) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
    }
}

bool rb_js_api_is_answering(const struct rb_js_stream *stream, uint64_t before_ns)
{
    RB_LIST_EACH (const struct rb_js_request, request, &stream->account->requests.all, link) {
        if ((request->endpoint->flags & RB_JS_OF_META) == 0 && request->since_ns <= before_ns &&
            rb_slice_equal(request->name, stream->name)) {
            return true;
        }
    }
    RB_LIST_EACH (const struct rb_js_barrier, barrier, &stream->account->queue.waiting, link) {
        if (barrier->since_ns != 0 && barrier->since_ns <= before_ns &&
            rb_slice_equal(barrier->stream, stream->name)) {
            return true; /* it may be a pull that does not wait for messages */
        }
    }
    return false;
}

/* ---- life ---- */

struct rb_js_api *rb_js_api_of(struct rb_js_account *account)
{
    if (account->api == NULL) {
        struct rb_js_api *api = rb_alloc(account->js->budget, sizeof(*api));
        if (api == NULL) {
            return NULL;
        }
        api->account = account;
        rb_js_directs_init(api);
        rb_list_init(&api->gets);
        rb_js_purges_init(api);
        rb_js_api_pace_init(api);
        rb_out_init(&api->scratch, account->js->budget);
        account->api = api;
    }
    return account->api;
}

static void stop_listening(struct rb_js_api *api)
{
    struct rb_js_account *account = api->account;
    for (uint32_t i = 0; i < api->listen_count; i++) {
        rb_account_unlisten(account->account, &api->listens[i]);
    }
    rb_free(account->js->budget, api->listens, api->listen_cap * sizeof(*api->listens));
    api->listens = NULL;
    api->listen_count = api->listen_cap = 0;
}

static enum rb_err listen_under(struct rb_js_api *api, struct rb_slice prefix, size_t count)
{
    const bool system = rb_account_is_system(api->account->account);
    for (size_t i = 0; i < (api->whole ? count : system ? OF_SYSTEM : 1); i++) {
        char subject[DOMAIN_MAX + 64];
        int len = snprintf(subject, sizeof(subject), "%.*s%s", RB_S_ARG(prefix),
                           api->whole ? listened[i]
                           : system   ? of_system[i]
                                      : ">");
        struct rb_internal_sub *internal = &api->listens[api->listen_count];
        internal->take = on_request;
        internal->ctx = api;
        internal->queue = system && is_of_accounts(rb_slice_text(of_system[i % OF_SYSTEM]))
                              ? RB_REPLICA_QUEUE
                              : RB_S("");
        enum rb_err err = rb_js_listen(api->account, rb_slice_of(subject, (size_t)len), internal);
        if (err != RB_OK) {
            return err;
        }
        api->listen_count++;
    }
    return RB_OK;
}

enum rb_err rb_js_api_open(struct rb_js_account *account)
{
    struct rb_js *js = account->js;
    struct rb_js_api *api = rb_js_api_of(account);
    if (api == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_js_defaults_watch(api);
    if (!account->is_home || (api->listens != NULL && api->whole == account->enabled)) {
        rb_js_follow(api);
        return RB_OK;
    }
    stop_listening(api);
    api->whole = account->enabled;
    api->listen_cap = 2 * (api->whole                               ? LISTENED
                           : rb_account_is_system(account->account) ? OF_SYSTEM
                                                                    : 1);
    api->listens = rb_alloc(js->budget, api->listen_cap * sizeof(*api->listens));
    enum rb_err err =
        api->listens == NULL ? RB_ERR_MEMORY : listen_under(api, RB_S("$JS.API."), LISTENED_PLAIN);
    struct rb_slice domain = js->settings->domain;
    if (err == RB_OK && domain.len > 0 && domain.len <= DOMAIN_MAX) {
        char prefix[DOMAIN_MAX + 16];
        int len = snprintf(prefix, sizeof(prefix), "$JS.%.*s.API.", RB_S_ARG(domain));
        err = listen_under(api, rb_slice_of(prefix, (size_t)len), LISTENED);
    }
    if (err == RB_OK) {
        rb_js_follow(api);
    } else {
        stop_listening(api);
    }
    return err;
}

void rb_js_api_close(struct rb_js_account *account)
{
    struct rb_js_api *api = account->api;
    rb_js_admit_end(account);
    if (api != NULL) {
        stop_listening(api);
        rb_js_deferred_end(account);
        rb_wheel_disarm(&account->js->wheel, &api->following.timer);
        rb_wheel_disarm(&account->js->wheel, &api->sweeping.timer);
        rb_js_meta_wait_end(&api->resting);
        rb_js_purges_end(api);
        rb_js_api_pace_end(api);
        rb_js_directs_close(api);
        rb_out_deinit(&api->scratch);
        rb_free(account->js->budget, api, sizeof(*api));
        account->api = NULL;
    }
    rb_js_transfers_end(account, NULL);
    rb_js_listings_end(account);
    rb_js_requests_end(account);
}

void rb_js_api_abandon(struct rb_js *js)
{
    while (!rb_list_empty(&js->accounts.orphans)) {
        rb_js_request_free(RB_CONTAINER(js->accounts.orphans.next, struct rb_js_request, link));
    }
}

void rb_js_api_loaded(struct rb_js *js, struct rb_msgstore_wait *wait)
{
    struct rb_js_body_wait *owner = wait->owner;
    owner->loaded(owner);
}

void rb_js_api_timer(struct rb_js *js, struct rb_timer *timer)
{
    struct rb_js_api_timed *timed = RB_CONTAINER(timer, struct rb_js_api_timed, timer);
    timed->fired(timed);
}

bool rb_js_api_has_requests(const struct rb_js_stream *stream)
{
    const struct rb_js_account *const account = stream->account;
    const struct rb_js_api *const api = account->api;
    RB_LIST_EACH (const struct rb_js_request, request, &account->requests.all, link) {
        if (request->after_pause == NULL &&
            (request->reading == stream || rb_slice_equal(request->name, stream->name) ||
             (request->name.len == 0 && request->gather == NULL))) {
            return true;
        }
    }
    return rb_js_has_transfer(stream) || account->requests.listing_count > 0 ||
           (api != NULL && !rb_list_empty(&api->purges));
}
