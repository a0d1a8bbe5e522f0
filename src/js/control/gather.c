/* gather.c - questions to other homes, and the answers to them.
 *
 *   question: kind, ticket, account, payload        answer: ticket, account, payload
 *
 * The ticket is a random number, so an answer that is late finds nobody. */
#include <string.h>

#include "core/account/account.h"
#include "core/account/bindings.h"
#include "js/control/gather_inside.h"
#include "js/meta/meta.h"

#define ANSWER RB_JS_QUESTIONS /* the first byte of an answer */
#define STRANDED (ANSWER + 1)  /* of rb_js_report_stranded() */
#define PASSED (ANSWER + 2)    /* of rb_js_send_passed() */
#define HEAD_BYTES (1 + 8 + 2)

struct asked {
    uint64_t node; /* 0: this server */
    bool replied;
};

struct rb_js_gather {
    struct rb_js_api_timed timed;
    struct rb_list link; /* account->requests.gathers */
    struct rb_js_request *request;
    struct rb_js_gather_options options;
    uint64_t ticket, until_ns, sender;
    uint32_t count;
    struct asked asked[RB_JS_SERVERS_MAX];
    size_t bytes;
    uint8_t payload[];
};

/* ---- notes ---- */

static enum rb_err send(struct rb_js_account *account, uint64_t node, uint8_t kind, uint64_t ticket,
                        struct rb_slice payload)
{
    struct rb_js *js = account->js;
    struct rb_slice name = account->ledger->name;
    size_t len = HEAD_BYTES + name.len + payload.len;
    if (len >= RB_REPLICATION_FRAME_MAX) {
        return RB_ERR_LIMIT;
    }
    uint8_t *bytes = rb_alloc(js->budget, len);
    if (bytes == NULL) {
        return RB_ERR_MEMORY;
    }
    struct rb_writer out = rb_writer_over(bytes, len);
    rb_write_u8(&out, kind);
    rb_write_u64(&out, ticket);
    rb_write_u16(&out, (uint16_t)name.len);
    rb_write_slice(&out, name);
    rb_write_slice(&out, payload);
    enum rb_err err =
        rb_js_note_send(js, node, rb_slice_hash(name), RB_JS_NOTE_API, rb_slice_of(bytes, len));
    rb_free(js->budget, bytes, len);
    return err;
}

static struct rb_js_gather *find_gather(const struct rb_js_account *account, uint64_t ticket)
{
    RB_LIST_EACH (struct rb_js_gather, gather, &account->requests.gathers, link) {
        if (gather->ticket == ticket) {
            return gather;
        }
    }
    return NULL;
}

/* Notes which server has answered. Infos come one by one, so nobody knows which is the last. */
static bool is_new(struct rb_js_gather *gather, uint64_t node, bool *ret_last)
{
    bool found = gather->options.question == RB_JS_ASK_INFOS;
    *ret_last = !found;
    for (uint32_t i = 0; i < gather->count && gather->options.question != RB_JS_ASK_INFOS; i++) {
        struct asked *asked = &gather->asked[i];
        if (asked->node == node && !asked->replied) {
            found = asked->replied = true;
        }
        *ret_last = *ret_last && asked->replied;
    }
    return found;
}

static void take_answer(struct rb_js_account *account, uint64_t node, uint64_t ticket,
                        struct rb_slice payload)
{
    struct rb_js_gather *gather = find_gather(account, ticket);
    bool last;
    if (gather == NULL || !is_new(gather, node, &last)) {
        return;
    }
    struct rb_js_request *request = gather->request;
    void (*done)(struct rb_js_request *, bool) = gather->options.done;
    gather->sender = node != 0 ? node : account->js->node;
    if (gather->options.take(request, payload) || last) {
        rb_js_gather_end(request);
        done(request, true);
    }
}

static void take_own_answer(struct rb_js *js, struct rb_js_call *call)
{
    take_answer(call->account, 0, call->number, call->body);
}

enum rb_err rb_js_gather_reply(const struct rb_js_asker *asker, struct rb_slice answer)
{
    if (asker->node != 0) {
        return send(asker->account, asker->node, ANSWER, asker->ticket, answer);
    }
    if (asker->account->is_home) {
        take_answer(asker->account, 0, asker->ticket, answer);
        return RB_OK;
    }
    struct rb_js_call call = rb_js_call_to_account(asker->account, take_own_answer);
    call.number = asker->ticket;
    call.body = answer;
    return rb_js_call_send(asker->account->js, &call) ? RB_OK : RB_ERR_MEMORY;
}

static void take_stranded(struct rb_js *js, struct rb_js_call *call)
{
    rb_js_rescue_stranded(call->account, call->body);
}

void rb_js_report_stranded(const struct rb_js_stream *stream)
{
    struct rb_slice leader = rb_slice_text(rb_js_meta_status_of(stream->account->js)->leader);
    if (rb_js_meta_leads(stream->account->js)) {
        struct rb_js_call call = rb_js_call_to_account(stream->account, take_stranded);
        call.body = stream->name;
        (void)rb_js_call_send(stream->account->js, &call);
    } else if (leader.len > 0) {
        (void)send(stream->account, rb_js_server_number(leader), STRANDED, 0, stream->name);
    }
}

bool rb_js_send_passed(struct rb_js_account *account, uint64_t node, struct rb_slice payload)
{
    return send(account, node, PASSED, 0, payload) == RB_OK;
}

void rb_js_control_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body)
{
    struct rb_reader in = rb_reader_over(body);
    uint8_t kind = rb_read_u8(&in);
    uint64_t ticket = rb_read_u64(&in);
    struct rb_slice name = rb_read_slice(&in, rb_read_u16(&in));
    if (!rb_reader_ok(&in) || kind > PASSED || js->closing || !js->ready_to_serve ||
        rb_js_note_pass(js, name, from, RB_JS_NOTE_API, body)) {
        return;
    }
    struct rb_account *account = rb_bindings_find_js_account(js->core, name);
    struct rb_js_account *own = account == NULL ? NULL : rb_js_account_of(js, account);
    struct rb_slice payload = rb_reader_rest(&in);
    if (own != NULL && kind == ANSWER) {
        take_answer(own, from.node, ticket, payload);
    } else if (own != NULL && kind == STRANDED) {
        rb_js_rescue_stranded(own, payload);
    } else if (own != NULL && kind == PASSED) {
        rb_js_take_passed(own, payload);
    } else if (own != NULL) {
        rb_js_reply_to_question(&(struct rb_js_asker){ own, from.node, ticket },
                                (enum rb_js_question)kind, payload);
    }
}

/* ---- asking ---- */

static void ask_all(struct rb_js_gather *gather)
{
    struct rb_js_account *account = gather->request->account;
    struct rb_slice payload = rb_slice_of(gather->payload, gather->bytes);
    for (uint32_t i = 0; i < gather->count; i++) {
        uint64_t node = gather->asked[i].node;
        if (!gather->asked[i].replied && node != 0) {
            (void)send(account, node, (uint8_t)gather->options.question, gather->ticket, payload);
        }
    }
    for (uint32_t i = 0; i < gather->count; i++) {
        if (!gather->asked[i].replied && gather->asked[i].node == 0) {
            /* the answer may end the request */
            rb_js_reply_to_question(&(struct rb_js_asker){ account, 0, gather->ticket },
                                    gather->options.question, payload);
            return;
        }
    }
}

static void on_gather_timer(struct rb_js_api_timed *timed)
{
    struct rb_js_gather *gather = RB_CONTAINER(timed, struct rb_js_gather, timed);
    struct rb_js_request *request = gather->request;
    struct rb_js *js = request->js;
    if (js->now_ns >= gather->until_ns ||
        (gather->options.is_hopeless != NULL && gather->options.is_hopeless(request))) {
        void (*done)(struct rb_js_request *, bool) = gather->options.done;
        rb_js_gather_end(request);
        done(request, false);
        return;
    }
    const struct rb_js_gather_options *options = &gather->options;
    uint64_t waited_ns = js->now_ns + options->wait_ns - gather->until_ns;
    uint64_t next_ns = js->now_ns + (options->hurries ? rb_js_pause_ns(waited_ns, options->again_ns)
                                                      : options->again_ns);
    rb_wheel_arm(&js->wheel, &gather->timed.timer,
                 next_ns < gather->until_ns ? next_ns : gather->until_ns);
    ask_all(gather);
}

static void list_servers(struct rb_js_gather *gather, const struct rb_js_servers *servers)
{
    const struct rb_doc_strings *wanted = gather->options.servers;
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct rb_js_server *server = &servers->items[i];
        bool asked =
            wanted == NULL ? server->online : rb_js_is_among(wanted, rb_slice_text(server->name));
        if (i == 0 || asked) {
            gather->asked[gather->count++] =
                (struct asked){ .node = i == 0 ? 0 : server->number, .replied = !asked && i == 0 };
        }
    }
}

enum rb_err rb_js_gather_begin(struct rb_js_request *request,
                               const struct rb_js_gather_options *options)
{
    struct rb_js *js = request->js;
    struct rb_js_gather *gather = rb_alloc(js->budget, sizeof(*gather) + options->payload.len);
    if (gather == NULL) {
        return RB_ERR_MEMORY;
    }
    gather->options = *options;
    gather->request = request;
    gather->bytes = options->payload.len;
    if (gather->bytes > 0) {
        memcpy(gather->payload, options->payload.ptr, gather->bytes);
    }
    if (rb_js_in_cluster(js)) {
        list_servers(gather, rb_js_meta_servers(js));
    } else {
        gather->count = 1; /* this server */
    }
    js->env->entropy(js->env->ctx, &gather->ticket, sizeof(gather->ticket));
    gather->until_ns = js->now_ns + options->wait_ns;
    gather->timed.fired = on_gather_timer;
    rb_timer_init(&gather->timed.timer, RB_JS_TIMER_API);
    rb_list_append(&request->account->requests.gathers, &gather->link);
    request->gather = gather;
    request->end_gather = rb_js_gather_end;
    /* Asks in this turn, but not before the caller is done with the request. */
    rb_wheel_arm(&js->wheel, &gather->timed.timer, js->now_ns);
    return RB_OK;
}

uint64_t rb_js_gather_sender(const struct rb_js_request *request)
{
    return request->gather->sender;
}

void rb_js_gather_end(struct rb_js_request *request)
{
    struct rb_js_gather *gather = request->gather;
    if (gather != NULL) {
        request->gather = NULL;
        rb_list_remove(&gather->link);
        rb_wheel_disarm(&request->js->wheel, &gather->timed.timer);
        rb_free(request->js->budget, gather, sizeof(*gather) + gather->bytes);
    }
}
