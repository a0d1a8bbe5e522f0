/* request.c - requests to an account's streams, and their answers.
 *
 * 1. An answer may come inside the call that sends its request.
 * 2. The subjects of the streams cross leaf node connections, so another domain's stream may answer
 *    as well. Such an answer is ignored: it says nothing about this domain's disk.
 * 3. The tag of a reply subject is "ID-ATTEMPT", and then the numbers of a lane's write. An answer
 *    to any attempt counts, and a get takes each message once.
 */
#include "mqtt/js/request.h"

#include <stdio.h>

#include "base/nuid.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "core/deliver/service.h"
#include "mqtt/wire/topic.h"
#include "json/tree.h"

#define SUBJECT_MAX (RB_MQTT_TOPIC_MAX + RB_MQTT_DOMAIN_MAX + 64)
#define BATCH_MAX 1024
#define SILENCE_NS UINT64_C(500000000) /* before the next attempt, and as much again for each */
#define SILENCE_BYTES (128u << 10)
#define PAUSE_NS UINT64_C(20000000)    /* after an error */
#define MISSING_NS UINT64_C(200000000) /* without responders, before the streams are checked */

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

const char *rb_mqtt_stream_name(enum rb_mqtt_stream stream)
{
    return streams[stream].name;
}

struct rb_slice rb_mqtt_stream_prefix(enum rb_mqtt_stream stream)
{
    return streams[stream].prefix;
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
    rb_json_string(out, subject_of(js, stream, key, subject));
}

/* The life of a request */

/** An attempt that is being delivered. */
struct rb_mqtt_sent {
    struct rb_mqtt_sent *outer;
    const struct rb_mqtt_request *request;
    bool ended; /* the request remains to be freed */
};

struct rb_mqtt_request *rb_mqtt_request_find(const struct rb_mqtt_js *js, uint64_t id)
{
    return rb_map_find(&js->requests, rb_map_hash_number(id), rb_slice_of(&id, sizeof(id)));
}

static void answer_call(const struct rb_mqtt_call *call, const struct rb_mqtt_answer *answer)
{
    rb_mqtt_wait_release(call->wait, call->answered == NULL ? answer->result
                                                            : call->answered(call->item, answer));
}

static void free_request(struct rb_mqtt_request *request)
{
    rb_free(request->js->core->budget, request,
            sizeof(*request) + request->subject_len + request->payload_len);
}

void rb_mqtt_request_end(struct rb_mqtt_request *request, const struct rb_mqtt_answer *answer)
{
    const struct rb_mqtt_call call = request->call;
    rb_list_remove(&request->link);
    (void)rb_map_remove(&request->js->requests, rb_map_hash_of(&request->js->requests, request),
                        request);
    rb_wheel_disarm(&request->js->core->wheel, &request->timer.timer);
    struct rb_mqtt_sent *sent = request->js->sent;
    while (sent != NULL && sent->request != request) {
        sent = sent->outer;
    }
    if (sent == NULL) {
        free_request(request);
    } else {
        sent->ended = true;
    }
    answer_call(&call, answer);
}

static void explain(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice why)
{
    uint8_t line[160];
    (void)snprintf(js->why, sizeof(js->why), "stream %s: %.*s", streams[stream].name,
                   (int)rb_format_line(line, sizeof(line), why), (const char *)line);
}

static void give_up(struct rb_mqtt_request *request)
{
    if (request->kind != RB_MQTT_TELL) {
        request->js->ready = false; /* a person may have deleted or changed the stream */
    }
    if (request->call.lane != NULL) {
        rb_mqtt_lane_break(request->call.lane);
    } else {
        rb_mqtt_request_end(request, &(struct rb_mqtt_answer){ .result = RB_MQTT_RETRY });
    }
}

static void arm(struct rb_mqtt_request *request, uint64_t after_ns)
{
    struct rb_core *core = request->js->core;
    const uint64_t due_ns = core->now_ns + after_ns,
                   end_ns = request->since_ns + request->timeout_ns;
    rb_wheel_arm(&core->wheel, &request->timer.timer,
                 due_ns < end_ns && !request->call.once ? due_ns : end_ns);
}

void rb_mqtt_request_await(struct rb_mqtt_request *request)
{
    const uint64_t part_ns = request->timeout_ns / 8;
    request->silent = true;
    arm(request,
        (part_ns < SILENCE_NS ? part_ns : SILENCE_NS) * (1 + request->payload_len / SILENCE_BYTES));
}

/* An attempt has failed for a reason that passes, such as an election. */
static void put_off(struct rb_mqtt_request *request, struct rb_slice why)
{
    explain(request->js, request->stream, why);
    if (request->call.once) {
        give_up(request);
        return;
    }
    const uint64_t pause_ns = PAUSE_NS + (request->js->core->now_ns - request->since_ns) / 8;
    request->silent = false;
    arm(request, pause_ns < SILENCE_NS ? pause_ns : SILENCE_NS);
}

static void take_no_responders(struct rb_mqtt_request *request)
{
    struct rb_mqtt_js *js = request->js;
    const bool checks = request->kind != RB_MQTT_ASK && !request->call.once &&
                        js->core->now_ns - request->since_ns >= MISSING_NS;
    if (request->kind == RB_MQTT_TELL) { /* its consumer or owner may be gone for good */
        explain(js, request->stream, RB_S("no responders"));
        give_up(request);
        return;
    }
    put_off(request, RB_S("no responders"));
    if (checks) {
        rb_mqtt_js_check(js);
    }
}

static void fire(struct rb_mqtt_timer *timer)
{
    struct rb_mqtt_request *request = RB_CONTAINER(timer, struct rb_mqtt_request, timer);
    if (request->js->core->now_ns >= request->since_ns + request->timeout_ns) {
        if (request->silent) {
            explain(request->js, request->stream, RB_S("no answer within js_api_timeout"));
        }
        give_up(request);
        return;
    }
    if (request->js->core->mail_tight) {
        arm(request, 1);
    } else if (request->call.lane != NULL) {
        rb_mqtt_lane_repeat(request);
    } else {
        rb_mqtt_request_await(request);
        rb_mqtt_request_send(request, 0);
    }
}

/* Answers */

/* `last`: as for rb_mqtt_lane_answered(). */
static void finish(struct rb_mqtt_request *request, struct rb_mqtt_answer *answer, uint32_t attempt,
                   uint64_t last)
{
    answer->repeated = request->attempt > 1;
    if (request->call.lane != NULL) {
        rb_mqtt_lane_answered(request, answer, attempt, last);
    } else {
        rb_mqtt_request_end(request, answer);
    }
}

/* True if the same request may succeed later. */
static bool passes(uint32_t error)
{
    return error == RB_MQTT_E_UNAVAILABLE || error == RB_MQTT_E_NOT_LEADER ||
           error == RB_MQTT_E_BUSY || error == RB_MQTT_E_SUBJECT_BUSY;
}

/* True if another one may, after a look at the state. */
static bool conflicts(uint32_t error)
{
    return error == RB_MQTT_E_CONSUMER_IN_USE || error == RB_MQTT_E_STREAM_IN_USE ||
           error == RB_MQTT_E_NO_STREAM || error == RB_MQTT_E_WRONG_SEQUENCE ||
           error == RB_MQTT_E_NO_PEERS;
}

static void take_document(struct rb_mqtt_request *request, struct rb_slice body, bool by_leaf,
                          uint32_t attempt)
{
    struct rb_mqtt_answer answer = { .document = rb_json_load(body), .by_leaf = by_leaf };
    const json_t *error = json_object_get(answer.document, "error");
    const struct rb_slice description = rb_mqtt_json_text(json_object_get(error, "description"));
    answer.error = (uint32_t)rb_mqtt_json_number(json_object_get(error, "err_code"));
    if (answer.document == NULL || passes(answer.error)) {
        put_off(request, answer.document == NULL ? RB_S("its answer is no JSON") : description);
    } else {
        if (error != NULL && answer.error != RB_MQTT_E_NO_MESSAGE) {
            answer.result = conflicts(answer.error) ? RB_MQTT_RETRY : RB_MQTT_REFUSED;
            request->js->ready &= answer.error != RB_MQTT_E_NO_STREAM ||
                                  request->call.wait == &request->js->checking_optional;
            if (answer.error != RB_MQTT_E_NO_STREAM || !request->call.probes) {
                explain(request->js, request->stream, description);
            }
        }
        finish(request, &answer, attempt, 0);
    }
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
static void take_pub_ack(struct rb_mqtt_request *request, struct rb_slice body, bool by_leaf,
                         uint32_t attempt)
{
    struct rb_mqtt_js *js = request->js;
    const bool stored = rb_slice_starts(body, RB_S("{\"stream\":"));
    struct rb_mqtt_answer answer = { .result = RB_MQTT_DONE };
    if ((by_leaf && !js->by_leaf[request->stream]) ||
        (stored && js->domain.len > 0 &&
         !rb_slice_equal(member(body, RB_S("\"domain\":\""), "\""), js->domain))) {
        return; /* invariant 2 */
    }
    uint64_t error = 0;
    if (!stored && rb_slice_decimal(member(body, RB_S("\"err_code\":"), ",}"), 9, &error)) {
        js->serial |= error == RB_MQTT_E_SUBJECT_BUSY && request->call.mark_offset != 0;
    }
    if (request->call.lane != NULL && !rb_mqtt_lane_hears(request, attempt)) {
        return;
    }
    if (!stored) {
        take_document(request, body, by_leaf, attempt);
        return;
    }
    const bool names = body.ptr[body.len - 2] == '"';
    const struct rb_slice forgotten =
        names ? member(body, RB_S("\"forgotten\":\""), "\"") : RB_S("");
    if (forgotten.len > 0 && request->call.lane != NULL) {
        rb_mqtt_lane_behind(request, rb_mqtt_read_digits(forgotten));
        return;
    }
    (void)rb_slice_decimal(member(body, RB_S("\"seq\":"), ",}"), 18, &answer.seq);
    finish(request, &answer, attempt,
           names ? rb_mqtt_read_digits(member(body, RB_S("\"last\":\""), "\"")) : 0);
}

static void take_found(struct rb_mqtt_request *request, const struct rb_msg *msg, uint32_t status)
{
    const struct rb_slice header = rb_slice_of(msg->payload.ptr, msg->header_len);
    uint8_t bytes[SUBJECT_MAX];
    uint64_t number = 0;
    if (status != 0) {
        (void)rb_slice_decimal(rb_header_get(header, RB_S("Nats-Num-Pending")), 18, &number);
        rb_mqtt_request_end(request, &(struct rb_mqtt_answer){ .more = number > 0 });
        return;
    }
    const struct rb_slice subject = rb_header_get(header, RB_S("Nats-Subject"));
    const struct rb_slice prefix = subject_of(request->js, request->stream, RB_S(""), bytes);
    if (subject.len > prefix.len && rb_slice_starts(subject, prefix) &&
        rb_slice_decimal(rb_header_get(header, RB_S("Nats-Sequence")), 18, &number) &&
        number > request->found_seq) {
        const struct rb_mqtt_message message = {
            .subject = rb_slice_of(subject.ptr + prefix.len, subject.len - prefix.len),
            .payload = msg->payload,
            .header_len = msg->header_len,
        };
        request->found_seq = number;
        request->since_ns = request->js->core->now_ns;
        rb_mqtt_request_await(request);
        request->call.found(request->call.item, number, &message);
    }
}

/* Invariant 3. */
static struct rb_mqtt_request *request_of(const struct rb_mqtt_js *js, struct rb_slice tag,
                                          uint32_t *ret_attempt)
{
    struct rb_slice first, second;
    uint64_t id, attempt;
    if (!rb_slice_next_part(&tag, '-', &first) ||
        !rb_slice_next_part(&tag, RB_MQTT_MARK, &second) || !rb_slice_decimal(first, 18, &id) ||
        !rb_slice_decimal(second, 9, &attempt)) {
        return NULL;
    }
    *ret_attempt = (uint32_t)attempt;
    return rb_mqtt_request_find(js, id);
}

static bool take_answer(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    const struct rb_slice header = rb_slice_of(msg->payload.ptr, msg->header_len);
    const struct rb_slice body = rb_msg_body(msg);
    const uint32_t status = header.len == 0 ? 0 : rb_header_status(header);
    const bool by_leaf = msg->origin.kind == RB_ORIGIN_LEAF;
    uint32_t attempt;
    struct rb_mqtt_request *request = request_of(ctx, tag, &attempt);
    if (request == NULL) {
        return true;
    }
    if (request->kind == RB_MQTT_GET && (status == 0 || status == 204 || status == 404)) {
        take_found(request, msg, status);
    } else if (status == 0 && request->kind == RB_MQTT_STORE) {
        take_pub_ack(request, body, by_leaf, attempt);
    } else if (status == 0 && request->kind == RB_MQTT_ASK) {
        request->js->far |= by_leaf || msg->origin.kind == RB_ORIGIN_GATEWAY;
        take_document(request, body, by_leaf, attempt);
    } else if (status == 0) {
        rb_mqtt_request_end(request, &(struct rb_mqtt_answer){ .result = RB_MQTT_DONE });
    } else if (request->call.lane != NULL && !rb_mqtt_lane_hears(request, attempt)) {
        return true;
    } else if (status == 503) {
        take_no_responders(request);
    } else {
        char why[32];
        (void)snprintf(why, sizeof(why), "status %u", status);
        put_off(request, rb_slice_text(why));
    }
    return true;
}

/* Requests */

/* The client info of a request to the API. The meta leader places a new stream in its cluster. */
static struct rb_slice describe_sender(const struct rb_mqtt_js *js, uint8_t bytes[RB_SENDER_MAX])
{
    const struct rb_info *const info = &js->core->options.info;
    struct rb_out out = rb_out_over(bytes, RB_SENDER_MAX);
    rb_json_object(&out);
    rb_json_set_string(&out, "acc", js->account->name);
    rb_json_set_string(&out, "server", info->server_name);
    rb_json_opt_string(&out, "cluster", info->cluster);
    rb_json_object_end(&out);
    return rb_slice_of(bytes, out.failed ? 0 : out.len);
}

void rb_mqtt_request_send(struct rb_mqtt_request *request, uint64_t previous)
{
    struct rb_mqtt_js *js = request->js;
    const struct rb_mqtt_lane *lane = request->call.lane;
    const uint64_t id = request->id;
    const uint32_t attempt = ++request->attempt;
    uint8_t tag[2 * 21 + RB_MQTT_ORDER_LEN], sender[RB_SENDER_MAX];
    uint8_t *at = tag + rb_format_decimal(tag, id);
    *at++ = '-';
    at += rb_format_decimal(at, attempt);
    if (request->call.number != 0 || request->call.stamp != 0) {
        rb_mqtt_put_order(
            at, (struct rb_mqtt_order){ lane == NULL ? request->call.ended : lane->sender,
                                        request->call.number, previous, request->call.stamp });
        at += RB_MQTT_ORDER_LEN;
    }
    const struct rb_msg msg = {
        .subject = rb_slice_of(request->bytes, request->subject_len),
        .payload = rb_slice_of(request->bytes + request->subject_len, request->payload_len),
        .header_len = request->header_len,
        .origin = request->origin,
        .sender = request->kind == RB_MQTT_ASK ? describe_sender(js, sender) : RB_S(""),
    };
    /* Invariant 1: other subscribers may get the bytes after the answer. */
    struct rb_mqtt_sent sent = { .outer = js->sent, .request = request };
    js->sent = &sent;
    const bool heard = rb_inbox_ask(&js->inbox, rb_slice_of(tag, (size_t)(at - tag)), msg);
    js->sent = sent.outer;
    if (sent.ended) {
        free_request(request);
    } else if (!heard && (lane == NULL || rb_mqtt_lane_hears(request, attempt))) {
        take_no_responders(request);
    }
}

/* `message` NULL: there was no memory for it. */
static void begin_request(const struct rb_mqtt_request *model,
                          const struct rb_mqtt_message *message)
{
    struct rb_mqtt_js *js = model->js;
    struct rb_core *core = js->core;
    const size_t bytes =
        message == NULL ? 0 : sizeof(*model) + message->subject.len + message->payload.len;
    struct rb_mqtt_request *request = bytes == 0 ? NULL : rb_realloc(core->budget, NULL, 0, bytes);
    rb_mqtt_wait_hold(model->call.wait);
    if (request != NULL) {
        *request = *model;
        request->id = ++js->request_count;
    }
    if (request == NULL ||
        rb_map_insert(&js->requests, rb_map_hash_of(&js->requests, request), request) != RB_OK) {
        rb_free(core->budget, request, bytes);
        explain(js, model->stream, RB_S("memory budget spent"));
        if (model->call.lane != NULL) {
            rb_mqtt_lane_break(model->call.lane);
        }
        answer_call(&model->call, &(struct rb_mqtt_answer){ .result = RB_MQTT_RETRY });
        return;
    }
    struct rb_writer writer = rb_writer_over(request->bytes, bytes - sizeof(*model));
    rb_write_slice(&writer, message->subject);
    rb_write_slice(&writer, message->payload);
    request->subject_len = (uint32_t)message->subject.len;
    request->payload_len = (uint32_t)message->payload.len;
    request->header_len = message->header_len;
    request->first_attempt = 1;
    request->since_ns = core->now_ns;
    if (request->timeout_ns == 0) {
        request->timeout_ns = rb_mqtt_api_timeout_ns(rb_mqtt_options(core));
    }
    rb_list_init(&request->link);
    rb_mqtt_timer_init(&request->timer, fire);
    if (request->call.lane != NULL) {
        rb_mqtt_lane_add(request);
    } else {
        rb_mqtt_request_await(request);
        rb_mqtt_request_send(request, 0);
    }
}

void rb_mqtt_js_store(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice key,
                      const struct rb_mqtt_message *message, const struct rb_mqtt_call *call)
{
    struct rb_mqtt_request model = {
        .js = js, .call = *call, .kind = RB_MQTT_STORE, .stream = stream
    };
    uint8_t subject[SUBJECT_MAX];
    if (call->publisher != NULL) {
        model.origin = (struct rb_origin){ .kind = RB_ORIGIN_CLIENT,
                                           .cid = call->publisher->client.cid,
                                           .shard = (uint8_t)js->core->options.shard_index };
    }
    begin_request(&model, message == NULL ? NULL
                                          : &(struct rb_mqtt_message){
                                                .subject = subject_of(js, stream, key, subject),
                                                .payload = message->payload,
                                                .header_len = message->header_len });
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

static void send_to_api(const struct rb_mqtt_request *model, const char *verb, const char *consumer,
                        struct rb_out *body)
{
    const struct rb_mqtt_js *js = model->js;
    char subject[RB_MQTT_DOMAIN_MAX + 160];
    (void)snprintf(
        subject, sizeof(subject), "$JS.%.*s%sAPI.%s.%s%s%s", js->remote ? (int)js->domain.len : 0,
        js->remote ? (const char *)js->domain.ptr : "", js->remote ? "." : "", verb,
        streams[model->stream].name, consumer == NULL ? "" : ".", consumer == NULL ? "" : consumer);
    const struct rb_mqtt_message message = { .subject = rb_slice_text(subject),
                                             .payload =
                                                 body->len == 0 ? RB_S("") : rb_out_slice(body) };
    begin_request(model, body->failed ? NULL : &message);
    rb_out_deinit(body);
}

void rb_mqtt_js_ask(struct rb_mqtt_js *js, const char *verb, enum rb_mqtt_stream stream,
                    const char *consumer, struct rb_out *body, const struct rb_mqtt_call *call)
{
    send_to_api(
        &(struct rb_mqtt_request){ .js = js, .call = *call, .kind = RB_MQTT_ASK, .stream = stream },
        verb, consumer, body);
}

void rb_mqtt_js_get(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                    uint64_t seq, uint32_t bytes_max, const struct rb_mqtt_call *call)
{
    struct rb_out body = { .budget = js->core->budget };
    rb_json_object(&body);
    rb_json_set_uint(&body, "seq", seq);
    rb_json_set_int(&body, "batch", BATCH_MAX);
    rb_json_set_uint(&body, "max_bytes", bytes_max);
    rb_json_key(&body, "next_by_subj");
    rb_mqtt_js_put_subject(js, &body, stream, filter);
    rb_json_object_end(&body);
    send_to_api(
        &(struct rb_mqtt_request){ .js = js, .call = *call, .kind = RB_MQTT_GET, .stream = stream },
        "DIRECT.GET", NULL, &body);
}

void rb_mqtt_js_find(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                     uint64_t seq, const struct rb_mqtt_call *call)
{
    struct rb_out body = { .budget = js->core->budget };
    rb_json_object(&body);
    rb_json_set_uint(&body, "seq", seq);
    rb_json_key(&body, "next_by_subj");
    rb_mqtt_js_put_subject(js, &body, stream, filter);
    rb_json_object_end(&body);
    rb_mqtt_js_ask(js, "STREAM.MSG.GET", stream, NULL, &body, call);
}

enum rb_mqtt_result rb_mqtt_js_missed(struct rb_mqtt_js *js, enum rb_mqtt_stream stream,
                                      const struct rb_mqtt_answer *answer)
{
    if (answer->result != RB_MQTT_DONE || answer->error == RB_MQTT_E_NO_MESSAGE) {
        return answer->result;
    }
    explain(js, stream, RB_S("a follower lags"));
    return RB_MQTT_RETRY;
}

void rb_mqtt_js_purge(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                      uint64_t last_seq, const struct rb_mqtt_call *call)
{
    struct rb_out body = { .budget = js->core->budget };
    rb_json_object(&body);
    rb_json_set_uint(&body, "seq", last_seq + (last_seq > 0));
    rb_json_key(&body, "filter");
    rb_mqtt_js_put_subject(js, &body, stream, filter);
    rb_json_object_end(&body);
    rb_mqtt_js_ask(js, "STREAM.PURGE", stream, NULL, &body, call);
}

void rb_mqtt_js_tell(struct rb_mqtt_js *js, struct rb_slice subject, struct rb_slice body,
                     uint64_t timeout_ns, const struct rb_mqtt_call *call)
{
    begin_request(&(struct rb_mqtt_request){ .js = js,
                                             .call = *call,
                                             .timeout_ns = timeout_ns,
                                             .kind = RB_MQTT_TELL,
                                             .stream = RB_MQTT_MESSAGES },
                  &(struct rb_mqtt_message){ .subject = subject, .payload = body });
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
    char id[RB_NUID_LEN];
    js->core = core;
    rb_map_init(&js->requests, core->budget, 0, RB_MAP_BYTES(struct rb_mqtt_request, id));
    rb_nuid(core->env, id);

    if (!rb_slice_set(core->budget, &js->domain, domain_of(account, &js->remote)) ||
        !rb_inbox_open(&js->inbox, account, take_answer, js, RB_MQTT_INBOX "%.16s.*", id)) {
        rb_slice_free(core->budget, &js->domain);
        return RB_ERR_MEMORY;
    }
    js->account = rb_account_hold(account);
    return RB_OK;
}

void rb_mqtt_js_deinit(struct rb_mqtt_js *js)
{
    uint32_t at = 0;
    for (struct rb_mqtt_request *request; (request = rb_map_next(&js->requests, &at)) != NULL;) {
        rb_wheel_disarm(&js->core->wheel, &request->timer.timer);
        free_request(request);
    }
    rb_map_deinit(&js->requests);
    rb_slice_free(js->core->budget, &js->domain);
    rb_inbox_close(&js->inbox);
    rb_account_release(js->account);
}
