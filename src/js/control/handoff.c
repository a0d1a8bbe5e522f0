/* handoff.c - the account's home gets all its requests, and hands those about a stream to the stream's home.
 *
 * 1. A request travels through the shard that it came from (calls.h), so the stream's home has all that the
 *    connection published before.
 * 2. On a server that is alone, a request about all streams first waits at the barrier of each home that has some.
 *    That *fence* costs two calls for each home, so the requests of a flood share fences. */
#include "js/control/control_inside.h"
#include "js/group/saved.h"

#define FENCE_NS UINT64_C(2500000000) /* longer than a barrier waits */
#define FENCES_MAX 4u /* of an account under way; beyond that, one for each shard of its clients */

/* ---- requests about a stream ---- */

void rb_js_request_pack(const struct rb_js_request *request, struct rb_slice alternates,
                        struct rb_out *out)
{
    rb_out_init(out, request->js->budget);
    rb_js_put_text(out, request->path);
    rb_js_put_text(out, request->reply);
    rb_js_put_text(out, request->client);
    rb_js_put_text(out,
                   rb_slice_of(request->headers.ptr, request->headers.len + request->body.len));
    rb_js_put_text(out, alternates);
    const uint64_t numbers[] = { request->headers.len, request->since_ns, request->elected,
                                 request->of_system, request->lacks_memory };
    rb_out_put(out, rb_slice_of(numbers, sizeof(numbers)));
}

struct rb_js_request *rb_js_request_unpack(struct rb_js_account *account, struct rb_slice packed)
{
    struct rb_reader in = rb_reader_over(packed);
    uint64_t numbers[5];
    struct rb_js_request_parts parts = { .path = rb_js_get_text(&in) };
    parts.reply = rb_js_get_text(&in);
    parts.client = rb_js_get_text(&in);
    parts.payload = rb_js_get_text(&in);
    parts.alternates = rb_js_get_text(&in);
    memcpy(numbers, in.at, sizeof(numbers));
    parts.header_len = (uint32_t)numbers[0];
    parts.of_system = numbers[3] != 0;
    parts.lacks_memory = numbers[4] != 0;
    const struct rb_js_endpoint *endpoint = rb_js_endpoint_find(account->js, parts.path, false);
    struct rb_js_request *request = rb_js_request_receive(account, endpoint, &parts);
    if (request != NULL) {
        uint64_t now_ns = account->js->now_ns; /* may be a turn behind the other shard's */
        request->since_ns = numbers[1] < now_ns ? numbers[1] : now_ns;
        request->elected = numbers[2] != 0;
    }
    return request;
}

static void take_request(struct rb_js *js, struct rb_js_call *call)
{
    if (!call->account->enabled) { /* at a start or reload, the account's home may be ahead */
        rb_js_account_review(js, call->account->account);
    }
    struct rb_js_request *request = rb_js_request_unpack(call->account, call->body);
    if (request == NULL) {
        rb_js_admit_answered(call->account, call->number);
        return;
    }
    request->handed = true;
    request->ticket = call->number;
    if (js->closing) {
        rb_js_request_free(request);
    } else if (rb_js_in_cluster(js)) {
        rb_js_choose_responder(request);
    } else {
        rb_js_barrier_add(&request->barrier);
    }
}

bool rb_js_hand_off(struct rb_js_request *request, uint32_t home)
{
    struct rb_js *js = request->js;
    struct rb_out alternates, out;
    if (home == RB_JS_NO_HOME || home == js->options.home) {
        return false;
    }
    rb_out_init(&alternates, js->budget);
    if (rb_js_in_cluster(js) && (request->endpoint->flags & RB_JS_OF_REPLICA) != 0) {
        rb_js_write_alternates(&alternates, request->account, request->name, request->client);
    }
    request->since_ns = request->since_ns == js->now_ns ? 0 : request->since_ns;
    rb_js_request_pack(request, rb_out_slice(&alternates), &out);
    const struct rb_js_call call = { .take = take_request,
                                     .to = home,
                                     .account_name = request->account->ledger->name,
                                     .number = request->ticket,
                                     .body = rb_out_slice(&out) };
    if (!out.failed && !alternates.failed && rb_js_call_send_through(js, &call, request->shard)) {
        request->ticket = 0;
        rb_js_request_free(request);
    } else {
        rb_js_request_give_up(request);
    }
    rb_out_deinit(&alternates);
    rb_out_deinit(&out);
    return true;
}

/* ---- requests about all streams: invariant 2 ---- */

static void send_fence(struct rb_js_request *request);

/* Those behind it that came after its fence had left need another one. */
static void end_fence(struct rb_js_api_timed *timed)
{
    struct rb_js_request *const request = RB_CONTAINER(timed, struct rb_js_request, timed);
    rb_wheel_disarm(&request->js->wheel, &request->timed.timer);
    rb_list_remove(&request->barrier.link);
    rb_js_barrier_add(&request->barrier);
    for (struct rb_list *link; (link = rb_list_pop(&request->behind)) != NULL;) {
        struct rb_js_request *const next = RB_CONTAINER(link, struct rb_js_request, barrier.link);
        if (next->fence == request->fence) {
            rb_js_barrier_add(&next->barrier);
        } else {
            rb_list_splice(&next->behind, &request->behind);
            send_fence(next);
        }
    }
}

static void take_passed(struct rb_js *js, struct rb_js_call *call)
{
    RB_LIST_EACH (struct rb_js_request, request, &call->account->requests.fenced, barrier.link) {
        if (request->fence == call->number) {
            if (--request->fence_count == 0) {
                end_fence(&request->timed);
            }
            return;
        }
    }
}

static void pass_fence(struct rb_js_request *request)
{
    struct rb_js_call call = rb_js_call_to_account(request->account, take_passed);
    call.number = request->fence;
    (void)rb_js_call_send(request->js, &call); /* else its time ends */
    rb_js_request_free(request);
}

static void take_fence(struct rb_js *js, struct rb_js_call *call)
{
    static const struct rb_js_endpoint fence = { "", "fence", "", RB_JS_QUERY | RB_JS_LATE,
                                                 pass_fence };
    struct rb_js_request *request =
        js->closing
            ? NULL
            : rb_js_request_create(call->account, &fence, &(struct rb_js_request_parts){ 0 });
    if (request != NULL) {
        request->fence = call->number;
        rb_js_barrier_add(&request->barrier);
    }
}

/* For the request and all behind it. */
static void send_fence(struct rb_js_request *request)
{
    struct rb_js *js = request->js;
    struct rb_js_account *account = request->account;
    struct rb_js_call call = { .take = take_fence,
                               .account_name = account->ledger->name,
                               .number = ++js->streams->last_number };
    for (uint64_t homes = rb_js_other_homes(account); homes != 0; homes &= homes - 1) {
        call.to = (uint32_t)__builtin_ctzll(homes);
        request->fence_count += rb_js_call_send_through(js, &call, request->shard);
    }
    request->fence = call.number;
    RB_LIST_EACH (struct rb_js_request, other, &request->behind, barrier.link) {
        other->fence = call.number;
    }
    request->timed.fired = end_fence;
    rb_wheel_arm(&js->wheel, &request->timed.timer,
                 js->now_ns + (request->fence_count > 0 ? FENCE_NS : 0));
    rb_list_append(&account->requests.fenced, &request->barrier.link);
}

/* False: the request needs none. */
static bool begin_fence(struct rb_js_request *request)
{
    struct rb_js_request *newest = NULL;
    uint32_t count = 0;
    if (rb_js_other_homes(request->account) == 0) {
        return false;
    }
    RB_LIST_EACH (struct rb_js_request, other, &request->account->requests.fenced, barrier.link) {
        newest = other->shard == request->shard ? other : newest;
        count++;
    }
    if (count >= FENCES_MAX && newest != NULL) {
        rb_list_append(&newest->behind, &request->barrier.link);
    } else {
        send_fence(request);
    }
    return true;
}

/* ---- a server that is alone ---- */

/* The home in which the request runs; RB_JS_NO_HOME: any. */
static uint32_t choose_home(struct rb_js_request *request)
{
    struct rb_js_account *account = request->account;
    uint32_t flags = request->endpoint->flags;
    if ((flags & (RB_JS_MAKES | RB_JS_FREES)) == 0) {
        return rb_js_ledger_find(account->ledger, request->name);
    }
    struct rb_js_location *location = rb_js_location_hold(
        account->ledger, request->name,
        (flags & RB_JS_MAKES) != 0 ? rb_js_new_home(request->js) : RB_JS_NO_HOME);
    if (location == NULL) {
        return RB_JS_NO_HOME;
    }
    uint32_t home = location->home;
    request->ticket = rb_js_admit_ticket(account, location);
    return home;
}

void rb_js_choose_home(struct rb_js_request *request)
{
    bool spread = request->js->homes->options.home_count > 1 && request->account->enabled;
    if (!spread || !(request->name.len == 0 ? begin_fence(request)
                                            : rb_js_hand_off(request, choose_home(request)))) {
        rb_js_barrier_add(&request->barrier);
    }
}
