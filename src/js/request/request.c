/* request.c - the life of a request: its endpoint is found, it is created, its handler runs, it is
 * freed. */
#include "js/request/request.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/deliver/letter_guard.h"
#include "proto/subject.h"
#include "ringbus/budget.h"

/* While memory is short, an account may still have FEW_REQUESTS with a shorter payload. */
#define LARGE_REQUEST_BYTES 4096u
#define FEW_REQUESTS 256u
#define LIST_SLOTS 4 /* a list makes a call or note of each info */

/* Wildcards in requests ("CONSUMER.CREATE.S.C.>") are ordinary words. */
const struct rb_js_endpoint *rb_js_endpoint_find(const struct rb_js *js, struct rb_slice path,
                                                 bool system)
{
    const struct rb_js_endpoint *endpoint = js->api.endpoints;
    bool clustered = rb_js_in_cluster(js);
    for (; endpoint->run != NULL; endpoint++) {
        bool of_this_account =
            endpoint == js->api.endpoints || system == ((endpoint->flags & RB_JS_SYSTEM_ONLY) != 0);
        bool is_known = clustered || (endpoint->flags & RB_JS_IN_CLUSTER) == 0;
        if (of_this_account && is_known &&
            rb_subject_match(rb_slice_text(endpoint->subject), path)) {
            return endpoint;
        }
    }
    bool cluster = rb_slice_starts(path, RB_S("META.")) || rb_slice_starts(path, RB_S("SERVER.")) ||
                   rb_slice_starts(path, RB_S("ACCOUNT."));
    return system && (clustered || !cluster) ? endpoint : NULL;
}

static void dispatch(struct rb_js_barrier *barrier)
{
    struct rb_js_request *request = RB_CONTAINER(barrier, struct rb_js_request, barrier);
    struct rb_js *js = request->js;
    const struct rb_js_endpoint *endpoint = request->endpoint;
    bool clustered = rb_js_in_cluster(js);
    request->since_ns += barrier->held_ns; /* its time limits begin when it has its slots */
    if (request->lacks_memory) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    } else if (clustered && (endpoint->flags & RB_JS_OF_META) != 0 && !rb_js_meta_leads(js) &&
               (request->account->enabled || (endpoint->flags & RB_JS_LATE) != 0)) {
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

static bool is_allowed(const struct rb_js_account *account, const struct rb_js_endpoint *endpoint)
{
    const struct rb_js_settings *settings = account->js->settings;
    bool query = (endpoint->flags & RB_JS_QUERY) != 0;
    uint32_t most = query ? settings->queries_max : settings->requests_max;
    return (query ? account->requests.query_count
                  : account->requests.count - account->requests.query_count) <
           (most == 0 ? RB_JS_REQUESTS_MAX : most);
}

static bool has_memory_for_request(const struct rb_js_account *account,
                                   const struct rb_js_request_parts *parts)
{
    return (parts->payload.len < LARGE_REQUEST_BYTES && account->requests.count < FEW_REQUESTS) ||
           rb_account_admit_request(account->account, account->requests.bytes,
                                    "requests to JetStream");
}

static uint8_t slot_count_of(const struct rb_js_endpoint *endpoint)
{
    return (endpoint->flags & RB_JS_GATHERS) != 0
               ? LIST_SLOTS
               : (endpoint->flags & (RB_JS_MAKES | RB_JS_FREES)) != 0;
}

struct rb_js_request *rb_js_request_create(struct rb_js_account *account,
                                           const struct rb_js_endpoint *endpoint,
                                           const struct rb_js_request_parts *parts)
{
    struct rb_js *js = account->js;
    struct rb_slice prefix = RB_S("$JS.API.");
    size_t extra = prefix.len + parts->path.len + parts->reply.len + parts->payload.len +
                   parts->client.len + parts->alternates.len;
    struct rb_js_request *request = rb_alloc(js->budget, sizeof(*request) + extra);
    if (request == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(request + 1, extra);
    request->bytes = sizeof(*request) + extra;
    request->js = js;
    request->account = account;
    request->endpoint = endpoint;
    request->subject = rb_slice_of(rb_js_copy_into(&out, prefix).ptr, prefix.len + parts->path.len);
    request->path = rb_js_copy_into(&out, parts->path);
    split_names(request, request->path);
    request->reply = rb_js_copy_into(&out, parts->reply);
    struct rb_slice payload = rb_js_copy_into(&out, parts->payload);
    request->headers = rb_slice_of(payload.ptr, parts->header_len);
    request->body = rb_slice_of(payload.ptr + parts->header_len, payload.len - parts->header_len);
    request->denies_letters = rb_letter_guard_is_marked(request->headers);
    request->client = rb_js_copy_into(&out, parts->client);
    request->alternates = rb_js_copy_into(&out, parts->alternates);
    request->shard = js->core->mail_from;
    request->of_system = parts->of_system;
    request->lacks_memory = parts->lacks_memory;
    for (uint32_t i = 0; i < RB_JS_REQUEST_LISTS; i++) {
        rb_out_init(&request->lists[i], js->budget);
    }
    rb_list_init(&request->chore.link);
    request->barrier = (struct rb_js_barrier){ .account = account,
                                               .stream = request->name,
                                               .changes = (endpoint->flags & RB_JS_QUERY) == 0,
                                               .removes = (endpoint->flags & RB_JS_REMOVES) != 0,
                                               .slot_count = slot_count_of(endpoint),
                                               .run = dispatch };
    rb_list_init(&request->barrier.link);
    rb_list_init(&request->behind);
    rb_list_init(&request->read.link);
    rb_timer_init(&request->timed.timer, RB_JS_TIMER_API);
    rb_list_append(&account->requests.all, &request->link);
    account->requests.count++;
    account->requests.bytes += request->bytes;
    account->requests.query_count += (endpoint->flags & RB_JS_QUERY) != 0;
    return request;
}

void rb_js_request_dropped(struct rb_js_account *account)
{
    struct rb_js *js = account->js;
    struct rb_js_requests *requests = &account->requests;
    requests->dropped++;
    if (js->now_ns - requests->dropped_told_ns >= 1000000000u || requests->dropped_told_ns == 0) {
        struct rb_out members;
        rb_out_init(&members, js->budget);
        rb_json_set_string(&members, "server", js->settings->server_name);
        rb_json_set_uint(&members, "dropped", requests->dropped);
        rb_js_send_advisory(js, NULL, "$JS.EVENT.ADVISORY.API.LIMIT_REACHED", "api_limit_reached",
                            &members);
        requests->dropped = 0;
        requests->dropped_told_ns = js->now_ns;
    }
}

/* In a cluster another server may carry the request out, so an error could be wrong. */
void rb_js_request_give_up(struct rb_js_request *request)
{
    if (!rb_js_in_cluster(request->js) && !rb_budget_is_ample(request->js->budget)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
    } else {
        rb_js_request_dropped(request->account);
        rb_js_request_free(request);
    }
}

struct rb_js_request *rb_js_request_receive(struct rb_js_account *account,
                                            const struct rb_js_endpoint *endpoint,
                                            const struct rb_js_request_parts *parts)
{
    if (!is_allowed(account, endpoint)) {
        rb_js_request_dropped(account);
        return NULL;
    }
    struct rb_js_request *const request = has_memory_for_request(account, parts)
                                              ? rb_js_request_create(account, endpoint, parts)
                                              : NULL;
    if (request != NULL) {
        return request;
    }
    const struct rb_js_request_parts bare = { .path = parts->path,
                                              .reply = parts->reply,
                                              .of_system = parts->of_system,
                                              .lacks_memory = true };
    struct rb_js_request *const refused = rb_js_request_create(account, endpoint, &bare);
    if (refused == NULL) {
        rb_js_request_dropped(account);
    } else if (rb_js_in_cluster(account->js)) {
        return refused;
    } else {
        rb_js_request_give_up(refused);
    }
    return NULL;
}

struct rb_js_request *rb_js_request_validated(struct rb_js_account *account, struct rb_slice type,
                                              struct rb_slice stream, struct rb_slice reply,
                                              struct rb_slice client)
{
    char path[RB_JS_NAME_MAX + 64];
    for (const struct rb_js_endpoint *at = account->js->api.endpoints; at->run != NULL; at++) {
        const char *star = strchr(at->subject, '*');
        if (star != NULL && star[1] == '\0' && rb_slice_equal(rb_slice_text(at->type), type)) {
            (void)snprintf(path, sizeof(path), "%.*s%.*s", (int)(star - at->subject), at->subject,
                           RB_S_ARG(stream));
            const struct rb_js_request_parts parts = { .path = rb_slice_text(path),
                                                       .reply = reply,
                                                       .client = client };
            return rb_js_request_create(account, at, &parts);
        }
    }
    return NULL;
}

/* The request ceases to be one of its account's. */
static void detach(struct rb_js_request *request)
{
    if (request->gather != NULL) {
        request->end_gather(request);
    }
    rb_list_remove(&request->link);
    if (request->account != NULL && request->ticket != 0) {
        request->js->api.end_ticket(request->account, request->ticket);
    }
    if (request->account != NULL) {
        rb_js_barrier_release(&request->barrier);
        request->account->requests.count--;
        request->account->requests.bytes -= request->bytes;
        request->account->requests.query_count -= (request->endpoint->flags & RB_JS_QUERY) != 0;
        request->account = NULL;
    }
}

void rb_js_request_free(struct rb_js_request *request)
{
    if (request->holds_lead) {
        request->js->shared->meta_lead.request_count--;
    }
    rb_msgstore_forget(&request->wait.wait);
    rb_list_remove(&request->barrier.link);
    rb_list_remove(&request->behind);
    rb_list_remove(&request->read.link);
    detach(request);
    rb_wheel_disarm(&request->js->wheel, &request->timed.timer);
    rb_chore_cancel(&request->chore);
    rb_msgstore_scan_destroy(request->scan);
    for (uint32_t i = 0; i < RB_JS_REQUEST_LISTS; i++) {
        rb_out_deinit(&request->lists[i]);
    }
    rb_arena_destroy(request->arena);
    rb_free(request->js->budget, request, request->bytes);
}

void rb_js_requests_end(struct rb_js_account *account)
{
    struct rb_list *at;
    rb_out_deinit(&account->requests.marks);
    while ((at = rb_list_pop(&account->requests.all)) != NULL) {
        struct rb_js_request *request = RB_CONTAINER(at, struct rb_js_request, link);
        if (request->finish != NULL || request->proposes) {
            if (request->js->closing && rb_js_in_cluster(request->js)) {
                rb_js_answer_unknown_outcome(request);
            }
            detach(request);
            rb_list_append(&request->js->accounts.orphans, at);
        } else if (request->left_here && request->js->closing) {
            rb_js_answer_code(request, RB_JS_E_UNAVAILABLE, NULL); /* no other server will answer */
        } else {
            rb_js_request_free(request);
        }
    }
}

static void change_done(struct rb_js_change *change, struct rb_js_stream *stream,
                        const struct rb_js_outcome *outcome)
{
    struct rb_js_request *request = RB_CONTAINER(change, struct rb_js_request, change);
    if (request->account == NULL) {
        rb_js_request_free(request); /* rule 2 of request.h */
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
    request->change.ticket = request->ticket;
    return &request->change;
}

void rb_js_request_in_slices(struct rb_js_request *request, const char *what,
                             bool (*go_on)(struct rb_chore *chore, uint32_t steps))
{
    rb_chore_init(&request->chore, what, go_on);
    if (go_on(&request->chore, request->js->core->chores.slice_steps)) {
        rb_js_account_add_chore(request->account, &request->chore);
    }
}
