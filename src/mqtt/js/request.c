/* request.c - requests to an account's streams, and their answers.
 *
 * 1. An answer may come inside the call that sends its request.
 * 2. The subjects of the streams cross leaf node connections, so another domain's stream may answer
 *    as well. Such an answer is ignored: it says nothing about this domain's disk.
 */
#include "mqtt/js/js.h"

#include <stdio.h>

#include "base/nuid.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "mqtt/wire/topic.h"
#include "proto/json_read.h"

#define SUBJECT_MAX (RB_MQTT_TOPIC_MAX + RB_MQTT_DOMAIN_MAX + 64)
#define BATCH_MAX 1024

static const struct {
    const char *name;
    struct rb_slice prefix;
} streams[RB_MQTT_STREAM_COUNT] = {
#define STREAM(name, prefix) { name, { (const uint8_t *)(prefix), sizeof(prefix) - 1 } }
    [RB_MQTT_SESSIONS] = STREAM("$MQTT_sess", "$MQTT.sess."),
    [RB_MQTT_MESSAGES] = STREAM("$MQTT_msgs", RB_MQTT_MESSAGES_PREFIX),
    [RB_MQTT_HELD] = STREAM("$MQTT_qos2in", "$MQTT.qos2.in."),
    [RB_MQTT_RETAINED] = STREAM("$MQTT_rmsgs", "$MQTT.rmsgs."),
    [RB_MQTT_PUBRELS] = STREAM("$MQTT_out", "$MQTT.out."),
};

enum kind { STORE, GET, ASK, TELL };

struct request {
    struct rb_mqtt_timer timer;
    struct rb_mqtt_js *js;
    uint64_t number;
    struct rb_mqtt_call call;
    enum kind kind;
    enum rb_mqtt_stream stream;
};

const char *rb_mqtt_stream_name(enum rb_mqtt_stream stream)
{
    return streams[stream].name;
}

/* Empty: it is too long. */
static struct rb_slice subject_of(const struct rb_mqtt_js *js, enum rb_mqtt_stream stream,
                                  struct rb_slice key, uint8_t out[SUBJECT_MAX])
{
    struct rb_writer writer = rb_writer_over(out, SUBJECT_MAX);
    rb_write_slice(&writer, streams[stream].prefix);
    if (stream == RB_MQTT_SESSIONS && js->domain.len > 0) {
        rb_write_slice(&writer, js->domain);
        rb_write_u8(&writer, '.');
    }
    rb_write_slice(&writer, key);
    return rb_slice_of(out, writer.ok ? rb_writer_len(&writer) : 0);
}

void rb_mqtt_js_put_subject(const struct rb_mqtt_js *js, struct rb_out *out,
                            enum rb_mqtt_stream stream, struct rb_slice key)
{
    uint8_t subject[SUBJECT_MAX];
    rb_out_string(out, subject_of(js, stream, key, subject));
}

/* Answers */

static uint64_t request_hash(const void *item)
{
    return rb_map_hash_number(((const struct request *)item)->number);
}

static bool request_equal(const void *item, struct rb_slice key)
{
    return memcmp(&((const struct request *)item)->number, key.ptr, sizeof(uint64_t)) == 0;
}

static struct request *find(const struct rb_mqtt_js *js, uint64_t number)
{
    return rb_map_find(&js->requests, rb_map_hash_number(number),
                       rb_slice_of(&number, sizeof(number)));
}

static void answer_call(const struct rb_mqtt_call *call, const struct rb_mqtt_answer *answer)
{
    rb_mqtt_wait_release(call->wait, call->answered == NULL ? answer->result
                                                            : call->answered(call->item, answer));
}

static void finish(struct request *request, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_js *js = request->js;
    const struct rb_mqtt_call call = request->call;
    rb_wheel_disarm(&js->core->wheel, &request->timer.timer);
    (void)rb_map_remove(&js->requests, rb_map_hash_number(request->number), request);
    rb_free(js->core->budget, request, sizeof(*request));
    answer_call(&call, answer);
}

static void explain(const struct request *request, struct rb_slice why)
{
    uint8_t line[160];
    (void)snprintf(request->js->why, sizeof(request->js->why), "stream %s: %.*s",
                   streams[request->stream].name, (int)rb_format_line(line, sizeof(line), why),
                   (const char *)line);
}

static void fail(struct request *request, struct rb_slice why)
{
    if (request->kind != TELL) {
        request->js->ready = false; /* a person may have deleted or changed the stream */
    }
    explain(request, why);
    finish(request, &(struct rb_mqtt_answer){ .result = RB_MQTT_RETRY });
}

static void time_out(struct rb_mqtt_timer *timer)
{
    fail(RB_CONTAINER(timer, struct request, timer), RB_S("no answer within js_api_timeout"));
}

static bool passes(uint32_t error)
{
    return error == RB_MQTT_E_UNAVAILABLE || error == RB_MQTT_E_NOT_LEADER ||
           error == RB_MQTT_E_CONSUMER_IN_USE || error == RB_MQTT_E_STREAM_IN_USE ||
           error == RB_MQTT_E_NO_STREAM || error == RB_MQTT_E_WRONG_SEQUENCE ||
           error == RB_MQTT_E_BUSY || error == RB_MQTT_E_NO_PEERS;
}

static void take_document(struct request *request, struct rb_slice body, bool by_leaf)
{
    struct rb_mqtt_answer answer = { .document = rb_json_load(body), .by_leaf = by_leaf };
    const json_t *error = json_object_get(answer.document, "error");
    if (answer.document == NULL) {
        fail(request, RB_S("its answer is no JSON"));
        return;
    }
    if (error != NULL) {
        answer.error = (uint32_t)rb_mqtt_json_number(json_object_get(error, "err_code"));
        answer.result = passes(answer.error) ? RB_MQTT_RETRY : RB_MQTT_REFUSED;
        request->js->ready &= answer.error != RB_MQTT_E_NO_STREAM;
        explain(request, rb_mqtt_json_text(json_object_get(error, "description")));
    }
    finish(request, &answer);
    json_decref(answer.document);
}

/* Returns what stands between `before` and the next of the bytes `ends`. */
static struct rb_slice member(struct rb_slice body, struct rb_slice before, const char *ends)
{
    const uint8_t *at = memmem(body.ptr, body.len, before.ptr, before.len);
    struct rb_slice value = rb_slice_of(at == NULL ? body.ptr : at + before.len, 0);
    while (at != NULL && value.ptr + value.len < body.ptr + body.len &&
           strchr(ends, value.ptr[value.len]) == NULL) {
        value.len++;
    }
    return value;
}

/* One comes for each message, so a success is read without a JSON parser. */
static void take_pub_ack(struct request *request, struct rb_slice body, bool by_leaf)
{
    const struct rb_mqtt_js *js = request->js;
    struct rb_mqtt_answer answer = { .result = RB_MQTT_DONE };
    if (by_leaf && !js->by_leaf) {
        return; /* invariant 2 */
    }
    if (!rb_slice_starts(body, RB_S("{\"stream\":"))) {
        take_document(request, body, by_leaf);
    } else if (js->domain.len == 0 ||
               rb_slice_equal(member(body, RB_S("\"domain\":\""), "\""), js->domain)) {
        (void)rb_slice_decimal(member(body, RB_S("\"seq\":"), ",}"), 18, &answer.seq);
        finish(request, &answer);
    }
}

static void take_found(struct request *request, const struct rb_msg *msg, uint32_t status)
{
    const struct rb_slice header = rb_slice_of(msg->payload.ptr, msg->header_len);
    uint8_t bytes[SUBJECT_MAX];
    uint64_t number = 0;
    if (status != 0) {
        (void)rb_slice_decimal(rb_header_get(header, RB_S("Nats-Num-Pending")), 18, &number);
        finish(request, &(struct rb_mqtt_answer){ .more = number > 0 });
        return;
    }
    const struct rb_slice subject = rb_header_get(header, RB_S("Nats-Subject"));
    const struct rb_slice prefix = subject_of(request->js, request->stream, RB_S(""), bytes);
    if (subject.len > prefix.len && rb_slice_starts(subject, prefix) &&
        rb_slice_decimal(rb_header_get(header, RB_S("Nats-Sequence")), 18, &number)) {
        const struct rb_mqtt_message message = {
            .subject = rb_slice_of(subject.ptr + prefix.len, subject.len - prefix.len),
            .payload = msg->payload,
            .header_len = msg->header_len,
        };
        request->call.found(request->call.item, number, &message);
    }
}

static bool take_answer(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    const size_t skip = RB_MQTT_INBOX_LEN + 1;
    const struct rb_slice header = rb_slice_of(msg->payload.ptr, msg->header_len);
    const struct rb_slice body =
        rb_slice_of(msg->payload.ptr + header.len, msg->payload.len - header.len);
    const uint32_t status = header.len == 0 ? 0 : rb_header_status(header);
    const bool by_leaf = msg->origin.kind == RB_ORIGIN_LEAF;
    uint64_t number = 0;
    (void)rb_slice_decimal(rb_slice_of(msg->subject.ptr + skip, msg->subject.len - skip), 18,
                           &number);
    struct request *request = find(ctx, number);
    if (request == NULL) {
        return true;
    }
    if (request->kind == GET && (status == 0 || status == 204 || status == 404)) {
        take_found(request, msg, status);
    } else if (status != 0) {
        char why[32];
        (void)snprintf(why, sizeof(why), "status %u", status);
        fail(request, status == 503 ? RB_S("no responders") : rb_slice_text(why));
    } else if (request->kind == STORE) {
        take_pub_ack(request, body, by_leaf);
    } else if (request->kind == ASK) {
        take_document(request, body, by_leaf);
    } else {
        finish(request, &(struct rb_mqtt_answer){ .result = RB_MQTT_DONE });
    }
    return true;
}

/* Requests */

/* `msg` NULL: there was no memory for it. */
static void send_request(const struct request *model, struct rb_msg *msg, uint64_t timeout_ns)
{
    struct rb_mqtt_js *js = model->js;
    struct rb_core *core = js->core;
    const uint64_t number = ++js->request_count;
    struct request *request =
        msg == NULL ? NULL : rb_realloc(core->budget, NULL, 0, sizeof(*request));
    rb_mqtt_wait_hold(model->call.wait);
    if (request != NULL) {
        *request = *model;
        request->number = number;
    }
    if (request == NULL ||
        rb_map_insert(&js->requests, rb_map_hash_number(number), request) != RB_OK) {
        rb_free(core->budget, request, sizeof(*request));
        explain(model, RB_S("memory budget spent"));
        answer_call(&model->call, &(struct rb_mqtt_answer){ .result = RB_MQTT_RETRY });
        return;
    }
    rb_mqtt_timer_init(&request->timer, time_out);
    rb_wheel_arm(&core->wheel, &request->timer.timer, core->now_ns + timeout_ns);
    uint8_t reply[RB_MQTT_INBOX_LEN + 21];
    memcpy(reply, js->inbox, RB_MQTT_INBOX_LEN);
    reply[RB_MQTT_INBOX_LEN] = '.';
    msg->reply = rb_slice_of(reply, RB_MQTT_INBOX_LEN + 1 +
                                        rb_format_decimal(reply + RB_MQTT_INBOX_LEN + 1, number));
    msg->published_ns = core->now_ns;
    const bool heard = rb_deliver_publish(js->account, msg);
    msg->reply = RB_S("");
    if (!heard && (request = find(js, number)) != NULL) { /* invariant 1 */
        fail(request, RB_S("no responders"));
    }
}

void rb_mqtt_js_store(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice key,
                      const struct rb_mqtt_message *message, const struct rb_mqtt_call *call)
{
    const struct request model = { .js = js, .call = *call, .kind = STORE, .stream = stream };
    const uint64_t timeout_ns = rb_mqtt_api_timeout_ns(rb_mqtt_options(js->core));
    uint8_t subject[SUBJECT_MAX];
    if (message == NULL) {
        send_request(&model, NULL, timeout_ns);
        return;
    }
    struct rb_msg msg = { .subject = subject_of(js, stream, key, subject),
                          .payload = message->payload,
                          .header_len = message->header_len };
    if (call->publisher != NULL) {
        msg.origin = (struct rb_origin){ .kind = RB_ORIGIN_CLIENT,
                                         .cid = call->publisher->cid,
                                         .shard = (uint16_t)js->core->options.shard_index };
    }
    send_request(&model, &msg, timeout_ns);
}

void rb_mqtt_js_store_with(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice key,
                           const struct rb_mqtt_message *message, struct rb_out *lines,
                           const struct rb_mqtt_call *call)
{
    struct rb_mqtt_message *copy =
        lines->failed ? NULL : rb_mqtt_message_copy(lines->budget, message, rb_out_slice(lines));
    rb_mqtt_js_store(js, stream, key, copy, call);
    rb_mqtt_message_free(lines->budget, copy);
    rb_out_deinit(lines);
}

static void send_to_api(const struct request *model, const char *verb, const char *consumer,
                        struct rb_out *body)
{
    const struct rb_mqtt_js *js = model->js;
    char subject[RB_MQTT_DOMAIN_MAX + 160];
    (void)snprintf(
        subject, sizeof(subject), "$JS.%.*s%sAPI.%s.%s%s%s", js->remote ? (int)js->domain.len : 0,
        js->remote ? (const char *)js->domain.ptr : "", js->remote ? "." : "", verb,
        streams[model->stream].name, consumer == NULL ? "" : ".", consumer == NULL ? "" : consumer);
    struct rb_msg msg = { .subject = rb_slice_text(subject),
                          .payload = body->len == 0 ? RB_S("") : rb_out_slice(body) };
    send_request(model, body->failed ? NULL : &msg,
                 rb_mqtt_api_timeout_ns(rb_mqtt_options(js->core)));
    rb_out_deinit(body);
}

void rb_mqtt_js_ask(struct rb_mqtt_js *js, const char *verb, enum rb_mqtt_stream stream,
                    const char *consumer, struct rb_out *body, const struct rb_mqtt_call *call)
{
    send_to_api(&(struct request){ .js = js, .call = *call, .kind = ASK, .stream = stream }, verb,
                consumer, body);
}

void rb_mqtt_js_get(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                    uint64_t seq, uint32_t bytes_max, const struct rb_mqtt_call *call)
{
    struct rb_out body = { .budget = js->core->budget };
    rb_out_printf(&body, "{\"seq\":%llu,\"batch\":%d,\"max_bytes\":%u,\"next_by_subj\":",
                  (unsigned long long)seq, BATCH_MAX, bytes_max);
    rb_mqtt_js_put_subject(js, &body, stream, filter);
    rb_out_put(&body, RB_S("}"));
    send_to_api(&(struct request){ .js = js, .call = *call, .kind = GET, .stream = stream },
                "DIRECT.GET", NULL, &body);
}

void rb_mqtt_js_purge(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                      const struct rb_mqtt_call *call)
{
    struct rb_out body = { .budget = js->core->budget };
    rb_out_put(&body, RB_S("{\"filter\":"));
    rb_mqtt_js_put_subject(js, &body, stream, filter);
    rb_out_put(&body, RB_S("}"));
    rb_mqtt_js_ask(js, "STREAM.PURGE", stream, NULL, &body, call);
}

void rb_mqtt_js_tell(struct rb_mqtt_js *js, struct rb_slice subject, struct rb_slice body,
                     uint64_t timeout_ns, const struct rb_mqtt_call *call)
{
    send_request(
        &(struct request){ .js = js, .call = *call, .kind = TELL, .stream = RB_MQTT_MESSAGES },
        &(struct rb_msg){ .subject = subject, .payload = body }, timeout_ns);
}

/* Start and end */

/* As nats-server: the account's default_js_domain, then js_domain, then the server's own. */
static struct rb_slice domain_of(const struct rb_account *account, bool *ret_remote)
{
    const struct rb_core_settings *settings = account->core->settings;
    const struct rb_slice own = account->core->options.info.domain;
    struct rb_slice domain = settings->mqtt->js_domain;
    bool named = domain.len > 0;
    for (uint32_t i = 0; i < settings->js_domain_count; i++) {
        if (rb_slice_equal(settings->js_domain_accounts[i], account->name)) {
            named = true;
            domain = settings->js_domains[i].len > 0 ? settings->js_domains[i] : domain;
        }
    }
    *ret_remote = domain.len > 0 && !rb_slice_equal(domain, own);
    return named ? domain : own;
}

enum rb_err rb_mqtt_js_init(struct rb_mqtt_js *js, struct rb_account *account)
{
    struct rb_core *core = account->core;
    char id[RB_NUID_LEN], subject[sizeof(js->inbox) + 2];
    js->core = core;
    rb_map_init(&js->requests, core->budget, 0, request_equal, request_hash);
    rb_nuid(core->env, id);
    (void)snprintf(js->inbox, sizeof(js->inbox), RB_MQTT_INBOX "%.16s", id);
    (void)snprintf(subject, sizeof(subject), "%s.*", js->inbox);
    js->answers = (struct rb_internal_sub){ .take = take_answer, .ctx = js };
    if (!rb_slice_set(core->budget, &js->domain, domain_of(account, &js->remote)) ||
        rb_account_listen(account, rb_slice_text(subject), &js->answers) != RB_OK) {
        rb_slice_free(core->budget, &js->domain);
        return RB_ERR_MEMORY;
    }
    js->account = rb_account_hold(account);
    return RB_OK;
}

void rb_mqtt_js_deinit(struct rb_mqtt_js *js)
{
    uint32_t at = 0;
    for (struct request *request; (request = rb_map_next(&js->requests, &at)) != NULL;) {
        rb_wheel_disarm(&js->core->wheel, &request->timer.timer);
        rb_free(js->core->budget, request, sizeof(*request));
    }
    rb_map_deinit(&js->requests);
    rb_slice_free(js->core->budget, &js->domain);
    rb_account_unlisten(js->account, &js->answers);
    rb_account_release(js->account);
}
