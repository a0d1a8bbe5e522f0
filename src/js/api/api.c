/* api.c - $JS.API of an account: subscribes its subjects (endpoints.c), and has the steps common to all
 * requests.
 *
 * This file does not subscribe to subjects that others serve (DIRECT.GET per stream, MSG.NEXT by
 * consumers), so that a request for a missing stream or consumer gets the core's "no responders".
 * It subscribes to all others, also unknown ones, which get no answer. An account without JetStream
 * has one subscription for everything, and answers with an error.
 */
#include "js/api/api.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/account/account.h"
#include "core/conn/conn.h"
#include "js/api/api_inside.h"
#include "js/control/gather_inside.h"
#include "js/meta/meta.h"
#include "proto/gojson.h"
#include "proto/header.h"
#include "proto/subject.h"

#define CLIENT_INFO_MAX 4096
#define DOMAIN_MAX 255

static const struct rb_doc_field paged_fields[] = {
    { "offset", RB_DOC_INT, 0, offsetof(struct rb_js_paged, offset) },
};
const struct rb_doc_type rb_js_paged_type = { "ApiPagedRequest", sizeof(struct rb_js_paged),
                                              paged_fields, 1 };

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
};
#define LISTENED (sizeof(listened) / sizeof(listened[0]))

/* ---- requests ---- */

static void uncount(struct rb_js_api *api, const struct rb_js_request *request)
{
    api->request_count--;
    api->query_count -= (request->endpoint->flags & RB_JS_QUERY) != 0;
}

void rb_js_request_free(struct rb_js_request *request)
{
    rb_msgstore_forget(&request->wait.wait);
    rb_list_remove(&request->barrier.link);
    rb_list_remove(&request->read.link);
    rb_js_gather_end(request);
    rb_wheel_disarm(&request->js->wheel, &request->timed.timer);
    rb_chore_cancel(&request->chore);
    rb_msgstore_scan_destroy(request->scan);
    for (uint32_t i = 0; i < RB_JS_REQUEST_LISTS; i++) {
        rb_out_deinit(&request->lists[i]);
    }
    rb_list_remove(&request->link);
    if (request->account != NULL) {
        uncount(request->account->api, request);
    }
    if (request->arena != NULL) {
        rb_arena_destroy(request->arena);
    }
    rb_free(request->js->budget, request, request->bytes);
}

static struct rb_slice copy_into(struct rb_writer *out, struct rb_slice from)
{
    struct rb_slice copy = rb_slice_of(out->at, from.len);
    rb_write_slice(out, from);
    return copy;
}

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
    struct rb_slice headers = rb_slice_of(msg->payload.ptr, msg->header_len);
    struct rb_slice info = headers.len == 0 || !rb_header_valid(headers) /* the client's own */
                               ? RB_S("")
                               : rb_header_get(headers, RB_S("Nats-Request-Info"));
    char why[RB_GOJSON_ERROR_MAX];
    if (info.len < 2 || info.ptr[0] != '{' || !rb_gojson_valid(info, why)) {
        return rb_slice_of(NULL, 0);
    }
    return info;
}

/* Puts the tokens after the endpoint's words into name, consumer and rest: the last '*' tokens of
 * its subject. */
static void split_names(struct rb_js_request *request, struct rb_slice path)
{
    struct rb_slice *into[] = { &request->name, &request->consumer };
    if ((request->endpoint->flags & RB_JS_OF_ACCOUNT) != 0) {
        into[0] = &request->rest;
        into[1] = &request->name;
    }
    const char *pattern = request->endpoint->subject;
    struct rb_tokens tokens = rb_tokens_over(path);
    struct rb_tokens words = rb_tokens_over(rb_slice_text(pattern));
    struct rb_slice token, word;
    for (uint32_t count = 0; rb_tokens_next(&words, &word) && rb_tokens_next(&tokens, &token);) {
        if (rb_slice_equal(word, RB_S(">"))) {
            request->rest = rb_slice_of(token.ptr, (size_t)(path.ptr + path.len - token.ptr));
            return;
        }
        if (rb_slice_equal(word, RB_S("*"))) {
            *into[count++] = token;
        }
    }
}

/* What a request is made of; all is copied. */
struct parts {
    struct rb_slice path; /* subject behind "$JS.API." */
    struct rb_slice reply, payload, client;
    uint32_t header_len;
};

static struct rb_js_request *request_create(struct rb_js_api *api,
                                            const struct rb_js_endpoint *endpoint,
                                            const struct parts *parts)
{
    struct rb_js *js = api->account->js;
    struct rb_slice prefix = RB_S("$JS.API.");
    size_t extra =
        prefix.len + parts->path.len + parts->reply.len + parts->payload.len + parts->client.len;
    struct rb_js_request *request = rb_alloc(js->budget, sizeof(*request) + extra);
    if (request == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(request + 1, extra);
    request->bytes = sizeof(*request) + extra;
    request->js = js;
    request->account = api->account;
    request->endpoint = endpoint;
    request->subject = rb_slice_of(copy_into(&out, prefix).ptr, prefix.len + parts->path.len);
    split_names(request, copy_into(&out, parts->path));
    request->reply = copy_into(&out, parts->reply);
    struct rb_slice payload = copy_into(&out, parts->payload);
    request->headers = rb_slice_of(payload.ptr, parts->header_len);
    request->body = rb_slice_of(payload.ptr + parts->header_len, payload.len - parts->header_len);
    request->client = copy_into(&out, parts->client);
    rb_list_init(&request->chore.link);
    rb_list_init(&request->barrier.link);
    rb_list_init(&request->read.link);
    rb_timer_init(&request->timed.timer, RB_JS_TIMER_API);
    rb_list_append(&api->requests, &request->link);
    api->request_count++;
    api->query_count += (endpoint->flags & RB_JS_QUERY) != 0;
    return request;
}

struct rb_js_request *rb_js_request_validated(struct rb_js_account *account, struct rb_slice type,
                                              struct rb_slice stream, struct rb_slice reply,
                                              struct rb_slice client)
{
    struct rb_js_api *api = rb_js_api_of(account);
    char path[RB_JS_NAME_MAX + 64];
    const struct rb_js_endpoint *endpoint = rb_js_endpoint_of_type(type);
    if (api == NULL || endpoint == NULL) {
        return NULL;
    }
    int len = snprintf(path, sizeof(path), "%.*s%.*s", (int)strlen(endpoint->subject) - 1,
                       endpoint->subject, RB_S_ARG(stream));
    struct parts parts = { .path = rb_slice_of(path, (size_t)len),
                           .reply = reply,
                           .client = client };
    return request_create(api, endpoint, &parts);
}

static void change_done(struct rb_js_change *change, struct rb_js_stream *stream,
                        const struct rb_js_outcome *outcome)
{
    struct rb_js_request *request = RB_CONTAINER(change, struct rb_js_request, change);
    if (request->account == NULL) {
        rb_js_request_free(request); /* rule 2 of api_inside.h */
    } else if (outcome->error.code != 0) {
        rb_js_answer_error(request, &outcome->error);
    } else {
        request->finish(request, stream, outcome);
    }
}

struct rb_js_change *rb_js_request_change(struct rb_js_request *request, rb_js_finish finish)
{
    request->finish = finish;
    request->change.done = change_done;
    return &request->change;
}

/* ---- answers ---- */

void rb_js_answer_begin(struct rb_js_request *request, struct rb_out *out)
{
    rb_out_init(out, request->js->budget);
    rb_out_printf(out, "{\"type\":\"io.nats.jetstream.api.v1.%s_response\"",
                  request->endpoint->type);
}

static void send(struct rb_js_request *request, struct rb_out *out, struct rb_slice headers,
                 bool failed)
{
    struct rb_js_account *account = request->account;
    rb_out_put(out, RB_S("}"));
    if (out->failed) {
        rb_out_deinit(out); /* no memory: the client's request times out */
        rb_js_request_free(request);
        return;
    }
    struct rb_slice body = rb_out_slice(out);
    if (request->of_system) {
        rb_js_forward_answer(request, body);
    } else if (request->reply.len > 0 && headers.len == 0) {
        (void)rb_js_send(account, request->reply, RB_S(""), RB_S(""), 0, body);
    } else if (request->reply.len > 0) {
        struct rb_out with;
        rb_out_init(&with, request->js->budget);
        rb_out_put(&with, headers);
        rb_out_put(&with, body);
        if (!with.failed) {
            (void)rb_js_send(account, request->reply, RB_S(""), RB_S(""), (uint32_t)headers.len,
                             rb_out_slice(&with));
        }
        rb_out_deinit(&with);
    }
    uint32_t flags = request->endpoint->flags;
    if (!request->of_system &&
        ((flags & RB_JS_NO_AUDIT) == 0 || (failed && (flags & RB_JS_AUDIT_ERRORS) != 0))) {
        struct rb_js *js = request->js;
        account->api_total++;
        atomic_fetch_add_explicit(&js->shared->api_total, 1, memory_order_relaxed);
        rb_counter_add(&js->stats.api_total, 1);
        if (failed) {
            account->api_errors++;
            atomic_fetch_add_explicit(&js->shared->api_errors, 1, memory_order_relaxed);
            rb_counter_add(&js->stats.api_errors, 1);
        }
        rb_js_advise_audit(request, body);
    }
    rb_out_deinit(out);
    rb_js_request_free(request);
}

void rb_js_answer_send(struct rb_js_request *request, struct rb_out *out, struct rb_slice headers)
{
    send(request, out, headers, false);
}

static void begin_error(struct rb_js_request *request, const struct rb_js_error *error,
                        struct rb_out *out)
{
    rb_js_answer_begin(request, out);
    rb_out_put(out, RB_S(",\"error\":"));
    rb_js_error_write(out, error);
    rb_out_put(out, rb_slice_text(request->endpoint->tail));
}

void rb_js_answer_error(struct rb_js_request *request, const struct rb_js_error *error)
{
    struct rb_out out;
    begin_error(request, error, &out);
    send(request, &out, RB_S(""), true);
}

void rb_js_answer_code(struct rb_js_request *request, uint16_t code, const char *detail)
{
    struct rb_js_error error;
    rb_js_error_set(&error, code, detail);
    rb_js_answer_error(request, &error);
}

void rb_js_answer_page(struct rb_out *out, uint64_t total, uint64_t offset, uint32_t limit)
{
    rb_out_printf(out, ",\"total\":%" PRIu64 ",\"offset\":%" PRIu64 ",\"limit\":%" PRIu32, total,
                  offset, limit);
}

void rb_js_answer_success(struct rb_js_request *request)
{
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_out_put(&out, RB_S(",\"success\":true"));
    rb_js_answer_send(request, &out, RB_S(""));
}

static void answer_unknown(struct rb_js_request *request, uint16_t code)
{
    if ((request->endpoint->flags & RB_JS_SILENT_UNKNOWN) != 0) {
        rb_js_request_free(request);
    } else {
        rb_js_answer_code(request, code, NULL);
    }
}

struct rb_js_stream *rb_js_request_stream(struct rb_js_request *request)
{
    struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    if (stream == NULL) {
        answer_unknown(request, RB_JS_E_NO_STREAM);
        return NULL;
    }
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        rb_js_answer_code(request, RB_JS_E_STREAM_OFFLINE_WHY, stream->why);
        return NULL;
    }
    if (stream->phase == RB_JS_STREAM_OPENING) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL);
        return NULL;
    }
    if (!rb_js_stream_leads(stream) &&
        !request->leaderless) { /* another replica knows what was changed last */
        rb_js_answer_code(
            request, rb_js_in_cluster(request->js) ? RB_JS_E_UNAVAILABLE : RB_JS_E_CLUSTER_CANNOT,
            NULL);
        return NULL;
    }
    return stream;
}

struct rb_js_consumer *rb_js_request_consumer(struct rb_js_request *request)
{
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return NULL;
    }
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, request->consumer);
    if (consumer == NULL) {
        answer_unknown(request, RB_JS_E_NO_CONSUMER);
    }
    return consumer;
}

bool rb_js_level_refused(struct rb_slice headers)
{
    struct rb_slice value =
        headers.len == 0 ? headers : rb_header_get(headers, RB_S("Nats-Required-Api-Level"));
    if (value.len == 0) {
        return false;
    }
    char text[24], *end;
    if (value.len >= sizeof(text)) {
        return true;
    }
    memcpy(text, value.ptr, value.len);
    text[value.len] = '\0';
    if (text[0] == ' ') {
        return true;
    }
    long level = strtol(text, &end, 10);
    return *end != '\0' || level > RB_JS_API_LEVEL;
}

/* ---- dispatch ---- */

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

static void dispatch(struct rb_js_barrier *barrier)
{
    struct rb_js_request *request = RB_CONTAINER(barrier, struct rb_js_request, barrier);
    struct rb_js *js = request->js;
    const struct rb_js_endpoint *endpoint = request->endpoint;
    bool clustered = rb_js_in_cluster(js);
    if (clustered && (endpoint->flags & RB_JS_OF_META) != 0 && !rb_js_meta_leads(js)) {
        rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL); /* it has just lost the lead */
    } else if (endpoint->run == NULL) {
        rb_js_answer_code(request, RB_JS_E_NOT_ENABLED, NULL);
    } else if ((endpoint->flags & RB_JS_CLUSTER_ONLY) != 0 && !clustered) {
        rb_js_answer_code(request, RB_JS_E_NEEDS_CLUSTER, NULL);
    } else if ((endpoint->flags & RB_JS_SILENT_UNKNOWN) == 0 &&
               rb_js_level_refused(request->headers)) {
        rb_js_answer_code(request, RB_JS_E_API_LEVEL, NULL);
    } else if ((endpoint->flags & RB_JS_LATE) != 0 || rb_js_request_enabled(request)) {
        endpoint->run(request);
    }
    rb_laps_take(&js->core->laps, js->env, endpoint->type);
}

/* Drops a request because the account has too many in progress; sends the advisory once a second at
 * most. */
static void drop_request(struct rb_js_api *api)
{
    struct rb_js *js = api->account->js;
    api->dropped++;
    if (js->now_ns - api->dropped_told_ns >= 1000000000u || api->dropped_told_ns == 0) {
        rb_js_advise_limit(api->account, api->dropped);
        api->dropped = 0;
        api->dropped_told_ns = js->now_ns;
    }
}

static bool has_room(const struct rb_js_api *api, const struct rb_js_endpoint *endpoint)
{
    const struct rb_js_settings *settings = api->account->js->settings;
    bool query = (endpoint->flags & RB_JS_QUERY) != 0;
    uint32_t most = query ? settings->queries_max : settings->requests_max;
    return (query ? api->query_count : api->request_count - api->query_count) <
           (most == 0 ? RB_JS_REQUESTS_MAX : most);
}

static struct rb_js_request *receive(struct rb_js_api *api, const struct rb_js_endpoint *endpoint,
                                     const struct rb_msg *msg, struct rb_slice path)
{
    uint8_t info[CLIENT_INFO_MAX];
    return request_create(api, endpoint,
                          &(struct parts){ .path = path,
                                           .reply = msg->reply,
                                           .payload = msg->payload,
                                           .client = client_of(msg, info, sizeof(info)),
                                           .header_len = msg->header_len });
}

static void begin(struct rb_js_request *request)
{
    request->barrier =
        (struct rb_js_barrier){ .account = request->account,
                                .stream = request->name,
                                .changes = (request->endpoint->flags & RB_JS_QUERY) == 0,
                                .run = dispatch };
    rb_list_init(&request->barrier.link);
    if (rb_js_in_cluster(request->js)) {
        rb_js_choose_responder(request);
    } else {
        rb_js_barrier_add(&request->barrier);
    }
}

static bool take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_api *api = ctx;
    struct rb_slice path = behind_prefix(api->account->js, msg->subject);
    bool system = rb_account_is_system(account);
    if (!system && (rb_slice_starts(path, RB_S("DIRECT.GET.")) ||
                    rb_slice_starts(path, RB_S("CONSUMER.MSG.NEXT.")))) {
        return false; /* received only if JetStream is disabled, when these have no responder */
    }
    if (!system && rb_slice_starts(path, RB_S("ACCOUNT.PURGE."))) {
        rb_js_api_purge_here(api->account, rb_slice_of(msg->payload.ptr + msg->header_len,
                                                       msg->payload.len - msg->header_len));
        return true;
    }
    bool clustered = rb_js_in_cluster(api->account->js);
    const struct rb_js_endpoint *endpoint =
        path.len == 0 ? NULL : rb_js_endpoint_find(path, system, clustered);
    if (endpoint == NULL) {
        return true;
    }
    struct rb_js_request *request =
        has_room(api, endpoint) ? receive(api, endpoint, msg, path) : NULL;
    if (request == NULL) {
        drop_request(api);
        return true;
    }
    if (!system && (endpoint->flags & RB_JS_OF_ACCOUNT) != 0 &&
        !rb_slice_equal(request->rest, account->name)) {
        rb_js_request_free(request); /* about another account */
    } else {
        begin(request);
    }
    return true;
}

void rb_js_api_take_forwarded(struct rb_js_account *account, struct rb_slice subject,
                              struct rb_slice reply, struct rb_slice client, struct rb_slice body)
{
    struct rb_js_api *api = rb_js_api_of(account);
    const struct parts parts = { .path = behind_prefix(account->js, subject),
                                 .reply = reply,
                                 .payload = body,
                                 .client = client };
    const struct rb_js_endpoint *endpoint = rb_js_endpoint_find(parts.path, false, true);
    struct rb_js_request *request =
        api != NULL && has_room(api, endpoint) ? request_create(api, endpoint, &parts) : NULL;
    if (request != NULL) {
        request->of_system = true;
        begin(request);
    }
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
        rb_list_init(&api->requests);
        rb_js_directs_init(api);
        rb_list_init(&api->gets);
        rb_list_init(&api->transfers);
        rb_list_init(&api->gathers);
        rb_list_init(&api->listings);
        rb_js_purges_init(api);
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

static enum rb_err listen_under(struct rb_js_api *api, struct rb_slice prefix)
{
    for (size_t i = 0; i < (api->whole ? LISTENED : 1); i++) {
        char subject[DOMAIN_MAX + 64];
        int len = snprintf(subject, sizeof(subject), "%.*s%s", RB_S_ARG(prefix),
                           api->whole ? listened[i] : ">");
        struct rb_special *special = &api->listens[api->listen_count];
        special->take = take;
        special->ctx = api;
        enum rb_err err =
            rb_account_listen(api->account->account, rb_slice_of(subject, (size_t)len), special);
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
    if (api->listens != NULL && api->whole == account->enabled) {
        return RB_OK;
    }
    stop_listening(api);
    api->whole = account->enabled;
    api->listen_cap = 2 * (api->whole ? LISTENED : 1);
    api->listens = rb_alloc(js->budget, api->listen_cap * sizeof(*api->listens));
    enum rb_err err = api->listens == NULL ? RB_ERR_MEMORY : listen_under(api, RB_S("$JS.API."));
    struct rb_slice domain = js->settings->domain;
    if (err == RB_OK && domain.len > 0 && domain.len <= DOMAIN_MAX) {
        char prefix[DOMAIN_MAX + 16];
        int len = snprintf(prefix, sizeof(prefix), "$JS.%.*s.API.", RB_S_ARG(domain));
        err = listen_under(api, rb_slice_of(prefix, (size_t)len));
    }
    if (err == RB_OK) {
        rb_js_follow(api);
    } else {
        stop_listening(api);
    }
    return err;
}

/* Answers with E10008, and keeps the request: its client stays connected to another server. */
static void tell_unknown_outcome(struct rb_js_request *request)
{
    struct rb_js_error error;
    struct rb_out out;
    rb_js_error_set(&error, RB_JS_E_UNAVAILABLE, NULL);
    begin_error(request, &error, &out);
    rb_out_put(&out, RB_S("}"));
    if (!out.failed && !request->of_system && request->reply.len > 0) {
        (void)rb_js_send(request->account, request->reply, RB_S(""), RB_S(""), 0,
                         rb_out_slice(&out));
    }
    rb_out_deinit(&out);
}

/* Frees the account's requests; those with a change under way are freed when its outcome comes. */
static void end_requests(struct rb_js_api *api)
{
    struct rb_list *at;
    while ((at = rb_list_pop(&api->requests)) != NULL) {
        struct rb_js_request *request = RB_CONTAINER(at, struct rb_js_request, link);
        if (request->finish != NULL || request->proposes) {
            if (request->js->closing && rb_js_in_cluster(request->js)) {
                tell_unknown_outcome(request);
            }
            rb_js_gather_end(request);
            request->account = NULL;
            uncount(api, request);
            rb_list_append(&request->js->orphans, at);
        } else if (request->left_here && request->js->closing) {
            rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL); /* no other server will answer */
        } else {
            rb_js_request_free(request);
        }
    }
}

void rb_js_api_close(struct rb_js_account *account)
{
    struct rb_js_api *api = account->api;
    if (api == NULL) {
        return;
    }
    struct rb_budget *budget = account->js->budget;
    stop_listening(api);
    rb_js_deferred_end(account);
    rb_js_transfers_end(api, NULL);
    rb_js_listings_end(api);
    rb_wheel_disarm(&account->js->wheel, &api->following.timer);
    rb_js_purges_end(api);
    rb_js_directs_close(api);
    end_requests(api);
    rb_out_deinit(&api->scratch);
    rb_free(budget, api, sizeof(*api));
    account->api = NULL;
}

void rb_js_api_abandon(struct rb_js *js)
{
    while (!rb_list_empty(&js->orphans)) {
        rb_js_request_free(RB_CONTAINER(js->orphans.next, struct rb_js_request, link));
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
