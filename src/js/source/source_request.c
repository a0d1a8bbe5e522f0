/* source_request.c - requests of a mirror or source to its origin's API, and their answers. */
#include <stdio.h>
#include <string.h>

#include "js/doc/short_hash.h"
#include "js/source/source_inside.h"
#include "js/state/state.h"
#include "proto/header.h"

#define REQUEST_ARENA_BYTES 2048

/* A stream from nats-server may have left a durable consumer at its origin, whose name that server made in its own way. */
static void name_as_nats(const struct rb_js_source *source, char out[RB_JS_NAME_MAX + 1])
{
    const struct rb_js_stream *stream = source->stream;
    const struct rb_slice domain = rb_js_source_js(source)->settings->domain;
    const struct rb_js_source_config *sources = stream->config->sources.items;
    char hash[RB_JS_SHORT_HASH_LEN + 1];
    struct rb_out text = { .budget = rb_js_source_js(source)->budget };
    uint32_t of_origin = 0;
    for (uint32_t i = 0; i < stream->config->sources.count; i++) {
        of_origin += rb_slice_equal(sources[i].name, source->config->name);
    }
    rb_out_printf(&text, "%.*s %.*s%s%.*s", RB_S_ARG(stream->name),
                  RB_S_ARG(stream->account->ledger->name), domain.len > 0 ? " " : "",
                  RB_S_ARG(domain));
    (void)rb_js_short_hash(rb_out_slice(&text), hash);
    if (source->role == RB_JS_SOURCE) {
        text.len = 0;
        rb_out_put(&text, rb_slice_text(hash));
        if (of_origin > 1) {
            rb_out_printf(&text, " %.*s %.*s %.*s", RB_S_ARG(source->key.origin),
                          RB_S_ARG(source->key.filter), RB_S_ARG(source->key.destination));
        }
        (void)rb_js_short_hash(rb_out_slice(&text), hash);
    }
    rb_out_deinit(&text);
    (void)snprintf(out, RB_JS_NAME_MAX + 1, "%s_%s",
                   source->role == RB_JS_MIRROR ? "JS_MIRROR" : "JS_SRC", hash);
}

static void name_consumer(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    char text[4 * RB_JS_NAME_MAX], hash[RB_JS_SHORT_HASH_LEN + 1];
    int len =
        snprintf(text, sizeof(text), "%.*s %.*s %.*s ", RB_S_ARG(js->settings->domain),
                 RB_S_ARG(source->stream->account->ledger->name), RB_S_ARG(source->stream->name));
    size_t at = len < (int)sizeof(text) ? (size_t)len : sizeof(text) - 1;
    for (int i = 0; i < 3; i++) {
        struct rb_slice part = i == 0   ? source->key.origin
                               : i == 1 ? source->key.filter
                                        : source->key.destination;
        size_t more = part.len < sizeof(text) - at ? part.len : sizeof(text) - at;
        memcpy(text + at, part.ptr, more);
        at += more;
    }
    (void)rb_js_short_hash(rb_slice_of(text, at), hash);
    (void)snprintf(source->consumer, sizeof(source->consumer), "%s_%s",
                   source->role == RB_JS_MIRROR ? "JS_MIRROR" : "JS_SRC", hash);
}

struct rb_js_source_header rb_js_position_since(const struct rb_js_source_config *config)
{
    const struct rb_slice filter = rb_js_source_filter(config, 0);
    return (struct rb_js_source_header){ .origin = RB_S("."),
                                         .filter = config->name,
                                         .destination = filter.len > 0 ? filter : RB_S(">") };
}

static void put_start(struct rb_out *out, struct rb_js_source *source)
{
    const struct rb_js_source_config *config = source->config;
    const uint64_t from = rb_js_history_start(source);
    const enum rb_js_source_start start = source->history.start;
    const struct rb_js_source_header since = rb_js_position_since(config);
    const int64_t since_ns =
        (int64_t)rb_js_position_of(&source->stream->state->positions, &since, NULL);
    const bool resumes = source->expected == 0 && since_ns > 0 && since_ns > config->opt_start_time;
    const uint64_t seq = start == RB_JS_START_FIRST && !resumes ? config->opt_start_seq
                         : start == RB_JS_START_BY_SEQ || start == RB_JS_START_AT_FORK ? from
                                                                                       : 0;
    const int64_t time_ns = resumes                        ? since_ns
                            : start == RB_JS_START_BY_TIME ? (int64_t)from
                                                           : config->opt_start_time;
    if (seq > 0) {
        rb_json_set_text(out, "deliver_policy", "by_start_sequence");
        rb_json_set_uint(out, "opt_start_seq", seq);
    } else if (time_ns != RB_DOC_NO_TIME) {
        rb_json_set_text(out, "deliver_policy", "by_start_time");
        rb_json_key(out, "opt_start_time");
        rb_json_time(out, time_ns);
    } else {
        rb_json_set_text(out, "deliver_policy", "all");
    }
}

static void put_filters(struct rb_out *out, const struct rb_js_source_config *config)
{
    uint32_t count = config->subject_transforms.count;
    if (count > 1) {
        rb_json_set_array(out, "filter_subjects");
        for (uint32_t i = 0; i < count; i++) {
            rb_json_string(out, rb_js_source_filter(config, i));
        }
        rb_json_array_end(out);
    } else if (rb_js_source_filter(config, 0).len > 0) {
        rb_json_set_string(out, "filter_subject", rb_js_source_filter(config, 0));
    }
}

static void put_metadata(struct rb_out *out, const struct rb_js_source *source)
{
    const bool mirror = source->role == RB_JS_MIRROR;
    rb_json_set_object(out, "metadata");
    rb_json_set_string(out, mirror ? "_nats.mirror.acc" : "_nats.src.acc",
                       source->stream->account->ledger->name);
    rb_json_opt_string(out, mirror ? "_nats.mirror.domain" : "_nats.src.domain",
                       rb_js_source_js(source)->settings->domain);
    rb_json_set_string(out, mirror ? "_nats.mirror.stream" : "_nats.src.stream",
                       source->stream->name);
    rb_json_object_end(out);
}

static void put_request(struct rb_out *out, struct rb_js_source *source)
{
    rb_json_object(out);
    rb_json_set_string(out, "stream_name", source->config->name);
    rb_json_set_object(out, "config");
    rb_json_set_text(out, "name", source->consumer);
    rb_json_set_text(out, "deliver_subject", source->deliver);
    put_start(out, source);
    put_filters(out, source->config);
    rb_json_set_text(out, "ack_policy", "none");
    rb_json_set_uint(out, "ack_wait", 79200000000000);
    rb_json_set_uint(out, "max_deliver", 1);
    rb_json_set_text(out, "replay_policy", "instant");
    rb_json_set_bool(out, "flow_control", true);
    rb_json_set_uint(out, "idle_heartbeat", 1000000000);
    rb_json_set_bool(out, "direct", true);
    rb_json_set_uint(out, "inactive_threshold", rb_js_source_silence_ns(source));
    rb_json_opt_bool(out, "sourcing", !source->plain);
    put_metadata(out, source);
    rb_json_object_end(out);
    rb_json_set_text(out, "action", "");
    rb_json_object_end(out);
}

static struct rb_slice api_of(const struct rb_js_source *source)
{
    return source->config->external != NULL ? source->config->external->api : RB_S("$JS.API");
}

static void put_subject(struct rb_out *out, const struct rb_js_source *source, uint32_t form)
{
    struct rb_slice filter = rb_js_source_filter(source->config, 0);
    rb_out_put(out, api_of(source));
    if (source->config->consumer != NULL) {
        rb_out_put(out, RB_S(".CONSUMER.RESET."));
        rb_out_put(out, source->config->name);
        rb_out_printf(out, ".%s", source->consumer);
        return;
    }
    rb_out_put(out, RB_S(".CONSUMER.CREATE."));
    rb_out_put(out, source->config->name);
    const bool filtered = source->config->subject_transforms.count <= 1 && filter.len > 0;
    if (filtered || (form & RB_JS_FORM_NAMED) != 0) {
        rb_out_printf(out, ".%s", source->consumer);
    }
    if (filtered) {
        rb_out_put(out, RB_S("."));
        rb_out_put(out, filter);
    }
}

bool rb_js_source_ask(struct rb_js_source *source, uint32_t form)
{
    struct rb_budget *budget = rb_js_source_js(source)->budget;
    const struct rb_js_source_consumer *configured = source->config->consumer;
    const struct rb_slice identity =
        source->history.replaced ? RB_S("") : rb_js_history_place(source).identity;
    struct rb_out subject, message;
    if (!rb_js_source_listen(source, form)) {
        return false;
    }
    rb_out_init(&subject, budget);
    rb_out_init(&message, budget);
    if (configured == NULL && source->named_as_nats) {
        name_as_nats(source, source->consumer);
    } else if (configured == NULL) {
        name_consumer(source);
    } else {
        (void)snprintf(source->consumer, sizeof(source->consumer), "%.*s",
                       RB_S_ARG(configured->name));
    }
    put_subject(&subject, source, form);
    /* a reset with this header gets an answer with the identity */
    if (identity.len > 0 || configured != NULL) {
        rb_out_printf(&message, "NATS/1.0\r\nNats-Stream-Identity: %.*s\r\n\r\n",
                      RB_S_ARG(identity));
    }
    uint32_t header_len = (uint32_t)message.len;
    if (configured == NULL) {
        put_request(&message, source);
    }
    bool sent = !subject.failed && !message.failed &&
                rb_inbox_ask(&source->answers[form], RB_S(""),
                             (struct rb_msg){ .subject = rb_out_slice(&subject),
                                              .payload = rb_out_slice(&message),
                                              .header_len = header_len });
    rb_out_deinit(&subject);
    rb_out_deinit(&message);
    return sent;
}

/* The answer does not matter. */
static void delete_consumer(struct rb_js_source *source, const char *name)
{
    char reply[RB_JS_SOURCE_REPLY_BYTES];
    struct rb_out subject;
    rb_out_init(&subject, rb_js_source_js(source)->budget);
    rb_out_put(&subject, api_of(source));
    rb_out_put(&subject, RB_S(".CONSUMER.DELETE."));
    rb_out_put(&subject, source->config->name);
    rb_out_printf(&subject, ".%s", name);
    if (!subject.failed) {
        (void)rb_account_request(source->stream->account->account, rb_out_slice(&subject),
                                 rb_js_source_reply(source, source->form, reply), 0,
                                 rb_slice_of(NULL, 0));
    }
    rb_out_deinit(&subject);
}

void rb_js_source_give_up(struct rb_js_source *source)
{
    if ((source->state == RB_JS_SOURCE_PULLING || source->confirms) &&
        !rb_js_source_js(source)->closing &&
        source->config->consumer == NULL) { /* a pre-configured consumer belongs to its creator */
        delete_consumer(source, source->consumer);
    }
}

/* ---- answers ---- */

struct answer_error {
    int64_t code, err_code;
    struct rb_slice description;
};
static const struct rb_doc_field error_fields[] = {
    { "code", RB_DOC_INT, 0, offsetof(struct answer_error, code) },
    { "err_code", RB_DOC_INT, 0, offsetof(struct answer_error, err_code) },
    { "description", RB_DOC_STRING, 0, offsetof(struct answer_error, description) },
};
static const struct rb_doc_type error_type = { "ApiError", sizeof(struct answer_error),
                                               error_fields, 3 };
struct answer_config {
    struct rb_slice ack_policy, deliver_subject;
    int64_t idle_heartbeat;
};
static const struct rb_doc_field config_fields[] = {
    { "ack_policy", RB_DOC_STRING, 0, offsetof(struct answer_config, ack_policy) },
    { "deliver_subject", RB_DOC_STRING, 0, offsetof(struct answer_config, deliver_subject) },
    { "idle_heartbeat", RB_DOC_INT, 0, offsetof(struct answer_config, idle_heartbeat) },
};
static const struct rb_doc_type config_type = { "ConsumerConfig", sizeof(struct answer_config),
                                                config_fields, 3 };
struct answer_delivered {
    uint64_t consumer_seq, stream_seq;
};
static const struct rb_doc_field delivered_fields[] = {
    { "consumer_seq", RB_DOC_U64, 0, offsetof(struct answer_delivered, consumer_seq) },
    { "stream_seq", RB_DOC_U64, 0, offsetof(struct answer_delivered, stream_seq) },
};
static const struct rb_doc_type delivered_type = { "SequenceInfo", sizeof(struct answer_delivered),
                                                   delivered_fields, 2 };
struct source_answer {
    struct answer_error *error;
    struct answer_delivered *delivered;
    struct answer_config *config;
    struct rb_slice name;
    uint64_t pending;
    int64_t now_ns;
};
static const struct rb_doc_field answer_fields[] = {
    { "error", RB_DOC_OBJECT, 0, offsetof(struct source_answer, error), NULL, &error_type },
    { "config", RB_DOC_OBJECT, 0, offsetof(struct source_answer, config), NULL, &config_type },
    { "delivered", RB_DOC_OBJECT, 0, offsetof(struct source_answer, delivered), NULL,
      &delivered_type },
    { "name", RB_DOC_STRING, 0, offsetof(struct source_answer, name) },
    { "num_pending", RB_DOC_U64, 0, offsetof(struct source_answer, pending) },
    { "ts", RB_DOC_TIME, 0, offsetof(struct source_answer, now_ns) },
};
static const struct rb_doc_type answer_type = { "JSApiConsumerCreateResponse",
                                                sizeof(struct source_answer), answer_fields, 6 };

/* Handles an error of the origin. A source waits for a missing origin; after two requests, stream
 * info shows the error. */
static void refused(struct rb_js_source *source, const struct answer_error *error)
{
    bool mirror = source->role == RB_JS_MIRROR;
    if (error->err_code == RB_JS_E_STREAM_IDENTITY && !source->history.replaced) {
        source->history.replaced = true;
        rb_js_source_again(source, 0);
        return;
    }
    if ((error->err_code == RB_JS_E_JSON || error->err_code == RB_JS_E_API_LEVEL) &&
        !source->plain) {
        source->plain = true;
        rb_js_source_again(source, 0);
        return;
    }
    if (error->err_code == RB_JS_E_WORKQUEUE_UNFILTERED ||
        error->err_code == RB_JS_E_WORKQUEUE_OVERLAP) { /* perhaps with nats-server's consumer */
        source->named_as_nats = !source->named_as_nats;
        if (source->named_as_nats && source->failures == 0) {
            rb_js_source_again(source, 0);
            return;
        }
    }
    source->error.code = 0;
    source->blocked = false;
    if (error->err_code == RB_JS_E_NO_STREAM && source->failures > 0) {
        rb_js_error_set(&source->error, RB_JS_E_NO_STREAM, NULL);
    } else if (error->err_code != RB_JS_E_NO_STREAM) {
        rb_js_error_format(&source->error, mirror ? RB_JS_E_MIRROR_SETUP : RB_JS_E_SOURCE_SETUP,
                           "%.*s", RB_S_ARG(error->description));
    }
    rb_js_source_failed(source);
}

/* Checks that a pre-configured consumer keeps messages at the origin until they are stored here
 * (ack policy flow_control). */
static bool confirms(struct rb_js_source *source, const struct source_answer *answer)
{
    source->confirms = rb_slice_equal(answer->config->ack_policy, RB_S("flow_control"));
    if (source->config->consumer == NULL || source->confirms) {
        return true;
    }
    rb_js_error_set(
        &source->error,
        source->role == RB_JS_MIRROR ? RB_JS_E_MIRROR_ACK_POLICY : RB_JS_E_SOURCE_ACK_POLICY, NULL);
    rb_js_source_failed(source);
    return false;
}

/* Uses up sequences in the mirror that the origin has no messages for, since the mirror may become
 * a stream of its own before any message arrives. Only a new consumer shows the gap; after one that
 * delivered before, messages may be repeated. */
static void skip(struct rb_js_source *source, const struct answer_delivered *delivered)
{
    if (source->role != RB_JS_MIRROR || delivered->consumer_seq != 0 ||
        delivered->stream_seq <= source->expected) {
        return;
    }
    const struct rb_command command = { .type = RB_COMMAND_SKIP,
                                        .skip.seq = delivered->stream_seq };
    if (rb_js_stream_propose(source->stream, &command, NULL) == RB_OK) {
        source->expected = delivered->stream_seq; /* otherwise the first message does that */
    }
}

/* An interest stream would keep all messages for the consumer that nats-server has left. The new one has the same. */
static void drop_predecessor(struct rb_js_source *source)
{
    char name[RB_JS_NAME_MAX + 1];
    if (source->config->consumer == NULL && !source->named_as_nats && !source->dropped &&
        source->confirms) {
        source->dropped = true;
        name_as_nats(source, name);
        delete_consumer(source, name);
    }
}

static void granted(struct rb_js_source *source, const struct source_answer *answer,
                    const struct rb_msg *msg)
{
    const struct rb_slice block = rb_slice_of(msg->payload.ptr, msg->header_len);
    const struct rb_slice identity = rb_header_get(block, RB_S("Nats-Stream-Identity"));
    source->epochs = rb_js_epochs_parse(rb_header_get(block, RB_S(RB_JS_EPOCHS_HEADER)));
    source->owes_epochs = true;
    (void)snprintf(source->identity, sizeof(source->identity), "%.*s", RB_S_ARG(identity));
    if (answer->name.len > 0 && answer->name.len < sizeof(source->consumer)) {
        (void)snprintf(source->consumer, sizeof(source->consumer), "%.*s", RB_S_ARG(answer->name));
    }
    if (!rb_js_history_accepts(source, answer->delivered->stream_seq, answer->now_ns)) {
        delete_consumer(source, source->consumer);
        rb_js_source_again(source, 0);
        return;
    }
    source->state = RB_JS_SOURCE_GRANTED;
    source->sign_ns = rb_js_source_js(source)->now_ns;
    rb_js_source_arm(source, source->sign_ns);
    skip(source, answer->delivered);
    drop_predecessor(source);
    source->heartbeat_ns = answer->config->idle_heartbeat;
    source->error.code = source->blocked ? source->error.code : 0;
    source->lag = answer->pending;
}

/* `form`: that of the request, which need not be the last one. */
static void take_answer(struct rb_js_source *source, const struct source_answer *answer,
                        const struct rb_msg *msg, uint32_t form)
{
    source->form = form;
    source->unanswered = 0;
    rb_js_source_waited(source, source->asked_ns);
    if (answer->error != NULL) {
        refused(source, answer->error);
    } else if (answer->config == NULL || answer->delivered == NULL) {
        rb_js_source_fail(source, "the origin's answer describes no consumer");
    } else if (source->config->consumer == NULL &&
               !rb_slice_equal(answer->config->deliver_subject, rb_slice_text(source->deliver))) {
        rb_js_source_again(source,
                           0); /* a later request has changed the consumer, or it has expired */
    } else if (confirms(source, answer)) {
        granted(source, answer, msg);
    }
}

bool rb_js_source_take_answer(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    struct rb_js_source *source = ctx;
    struct rb_slice body = rb_msg_body(msg);
    char why[RB_DOC_ERROR_MAX];
    struct rb_arena *arena;
    struct source_answer answer;
    if (source->state != RB_JS_SOURCE_ASKED || source->stream->phase == RB_JS_STREAM_DELETING) {
        return true;
    }
    if (rb_arena_create(REQUEST_ARENA_BYTES, &arena) != RB_OK) {
        rb_js_source_failed(source);
        return true;
    }
    if (rb_doc_read(arena, &answer_type, body, false, &answer, why)) {
        take_answer(source, &answer, msg,
                    msg->subject.ptr[msg->subject.len - 1] % RB_JS_FORM_COUNT);
    } else { /* a status: no server answers for that API */
        rb_js_source_unanswered(source);
        source->unanswered++;
        rb_js_source_failed(source);
    }
    rb_arena_destroy(arena);
    return true;
}
