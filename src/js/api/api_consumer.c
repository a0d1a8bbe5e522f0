/* api_consumer.c - $JS.API.CONSUMER.*: create (in three forms), list, info, pause, unpin, reset,
 * delete. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "js/api/api_inside.h"
#include "js/doc/short_hash.h"
#include "js/leader/leader.h"
#include "js/meta/meta.h"
#include "js/stream/epochs.h"
#include "js/stream/metadata.h"
#include "js/leader/mqtt_fence.h"
#include "js/stream/rules.h"
#include "proto/header.h"

#define GROUP_NAME_MAX 16
#define HEADERS_BYTES (80 + RB_JS_EPOCHS_TEXT_BYTES)

static const char *const actions[] = { "", "create", "update", NULL };

struct create_request {
    struct rb_slice stream_name;
    struct rb_js_consumer_config config;
    uint8_t action;
    bool pedantic;
};
static const struct rb_doc_field create_fields[] = {
    { "stream_name", RB_DOC_STRING, 0, offsetof(struct create_request, stream_name) },
    { "config", RB_DOC_INLINE, 0, offsetof(struct create_request, config), NULL,
      &rb_js_consumer_config_type },
    { "action", RB_DOC_ENUM, 0, offsetof(struct create_request, action), actions, NULL,
      "unknown consumer action: " },
    { "pedantic", RB_DOC_BOOL, 0, offsetof(struct create_request, pedantic) },
};
static const struct rb_doc_type create_type =
    RB_DOC_TYPE("CreateConsumerRequest", struct create_request, create_fields);

struct list_request {
    struct rb_js_paged paged;
};
static const struct rb_doc_field list_fields[] = {
    { NULL, RB_DOC_INLINE, 0, offsetof(struct list_request, paged), NULL, &rb_js_paged_type },
};
static const struct rb_doc_type list_type =
    RB_DOC_TYPE("JSApiConsumersRequest", struct list_request, list_fields);

struct pause_request {
    int64_t pause_until;
};
static const struct rb_doc_field pause_fields[] = {
    { "pause_until", RB_DOC_TIME, 0, offsetof(struct pause_request, pause_until) },
};
static const struct rb_doc_type pause_type =
    RB_DOC_TYPE("JSApiConsumerPauseRequest", struct pause_request, pause_fields);

struct unpin_request {
    struct rb_slice group;
};
static const struct rb_doc_field unpin_fields[] = {
    { "group", RB_DOC_STRING, 0, offsetof(struct unpin_request, group) },
};
static const struct rb_doc_type unpin_type =
    RB_DOC_TYPE("JSApiConsumerUnpinRequest", struct unpin_request, unpin_fields);

struct reset_request {
    uint64_t seq;
};
static const struct rb_doc_field reset_fields[] = {
    { "seq", RB_DOC_U64, 0, offsetof(struct reset_request, seq) },
};
static const struct rb_doc_type reset_type =
    RB_DOC_TYPE("JSApiConsumerResetRequest", struct reset_request, reset_fields);

/* ---- create ---- */

enum create_form { FORM_LEGACY, FORM_DURABLE, FORM_NAMED };

/* Checks that the names in subject and document agree. */
static bool check_names(const struct rb_js_request *request, const struct create_request *doc,
                        enum create_form form, struct rb_js_error *error)
{
    const struct rb_js_consumer_config *config = &doc->config;
    bool durable = config->durable_name.len > 0;
    struct rb_slice name = form == FORM_LEGACY ? config->name : request->consumer;
    const struct rb_js_rule rules[] = {
        { !rb_slice_equal(doc->stream_name, request->name), RB_JS_E_STREAM_NAME_MISMATCH },
        { rb_js_has_separator(name), RB_JS_E_CONSUMER_NAME_PATH },
        { form == FORM_DURABLE && !durable, RB_JS_E_DURABLE_NAME_MISSING },
        { form != FORM_LEGACY && durable && !rb_slice_equal(config->durable_name, name),
          RB_JS_E_CONSUMER_NAME_MISMATCH },
        { form == FORM_LEGACY && durable, RB_JS_E_EPHEMERAL_WITH_NAME },
        { request->rest.len > 0 && config->filter_subjects.count > 0, RB_JS_E_FILTERS_IN_SUBJECT },
        { request->rest.len > 0 && !rb_slice_equal(config->filter_subject, request->rest),
          RB_JS_E_FILTER_MISMATCH },
        { config->num_replicas > 1 && request->js->meta == NULL, RB_JS_E_REPLICAS_NEED_CLUSTER },
    };
    return RB_JS_RULES_HOLD(rules, error);
}

/* Identity of the stream that the request means; .ptr is NULL if the request names none. */
static struct rb_slice identity_of(const struct rb_js_request *request)
{
    return rb_header_get(request->headers, RB_S("Nats-Stream-Identity"));
}

/* A source that has followed the stream on a nats-server knows it by that server's form, a hash of its time of creation. */
static void find_identity(const struct rb_js_request *request, const struct rb_js_stream *stream,
                          char out[9])
{
    struct rb_slice wanted = identity_of(request);
    struct rb_out time;
    rb_out_init(&time, request->js->budget);
    if (wanted.len > 0) {
        rb_out_time(&time, (int64_t)stream->created_ns);
    }
    if (time.len == 0 || !rb_js_short_hash(rb_out_slice(&time), out) ||
        !rb_slice_equal(wanted, rb_slice_text(out))) {
        rb_js_stream_identity(stream, out);
    }
    rb_out_deinit(&time);
}

static void write_history(const struct rb_js_request *request, const struct rb_js_stream *stream,
                          char headers[HEADERS_BYTES])
{
    char identity[9], text[RB_JS_EPOCHS_TEXT_BYTES];
    const struct rb_js_epochs epochs = rb_js_stream_epochs(stream);
    find_identity(request, stream, identity);
    (void)rb_js_epochs_print(&epochs, text);
    (void)snprintf(headers, HEADERS_BYTES,
                   "NATS/1.0\r\nNats-Stream-Identity: %s\r\n" RB_JS_EPOCHS_HEADER ": %s\r\n\r\n",
                   identity, text);
}

/* Checks the incarnation of the stream that a mirror or source asks for. */
static bool check_identity(struct rb_js_request *request, const struct rb_js_stream *stream)
{
    struct rb_slice wanted = identity_of(request);
    char identity[9];
    find_identity(request, stream, identity);
    if (wanted.len > 0 && !rb_slice_equal(wanted, rb_slice_text(identity))) {
        rb_js_answer_code(request, RB_JS_E_STREAM_IDENTITY, identity);
        return false;
    }
    return true;
}

static void created(struct rb_js_request *request, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    struct rb_js_consumer *consumer = outcome->consumer;
    if (stream == NULL || consumer == NULL) {
        rb_js_answer_code(request, stream == NULL ? RB_JS_E_NO_STREAM : RB_JS_E_NO_CONSUMER, NULL);
        return;
    }
    char headers[HEADERS_BYTES] = "";
    if (consumer->config->direct || consumer->config->sourcing) {
        write_history(request, stream, headers);
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_write_consumer_info(&out, consumer, true);
    rb_js_answer_send(request, &out, rb_slice_text(headers));
}

/* Adapts the consumer that a mirror or source creates. On a stream that removes acknowledged
 * messages, the consumer is permanent and confirms by flow control. On others it gets a unique
 * name, because its predecessor may still exist. False: answered. */
static bool adapt_sourcing(struct rb_js_request *request, const struct rb_js_stream *stream,
                           struct rb_js_consumer_config *config)
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    if (stream->config->retention != RB_JS_LIMITS) {
        config->durable_name = config->name;
        config->direct = false;
        config->mem_storage = false;
        config->ack_policy = RB_JS_ACK_FLOW_CONTROL;
        config->ack_wait = 0;
        config->max_deliver = -1;
        config->inactive_threshold = 0;
        config->deliver_policy = RB_JS_DELIVER_ALL;
        config->opt_start_seq = 0;
        config->opt_start_time = RB_DOC_NO_TIME;
        return true;
    }
    size_t len = config->name.len + 5;
    uint8_t *name = rb_js_request_take(request, len);
    if (name == NULL) {
        return false;
    }
    memcpy(name, config->name.ptr, config->name.len);
    name[config->name.len] = '-';
    for (size_t i = config->name.len + 1; i < len; i++) {
        name[i] = (uint8_t)digits[rb_env_below(request->js->env, 62)];
    }
    config->name = rb_slice_of(name, len);
    return true;
}

/* Updates a consumer after its reset, which makes it continue after the last confirmed message; the
 * update may change its deliver subject. */
static void reset_first(struct rb_js_request *request, struct rb_js_stream *stream,
                        const struct rb_js_outcome *outcome)
{
    struct create_request *doc = request->state;
    if (stream == NULL) {
        rb_js_answer_code(request, RB_JS_E_NO_STREAM, NULL);
        return;
    }
    rb_js_consumer_create(stream, &doc->config, doc->action, doc->pedantic,
                          rb_js_request_change(request, created));
}

/* A sender without the right to a stream for dead letters may only keep it. False: answered. */
static bool check_letters(struct rb_js_request *request, const struct rb_js_consumer *stored,
                          const struct rb_js_consumer_config *config)
{
    const struct rb_slice wanted =
        rb_js_consumer_settings(request->name, config).dead_letter_stream;
    if (!request->denies_letters || wanted.len == 0 ||
        (stored != NULL &&
         rb_slice_equal(
             wanted, rb_js_consumer_settings(request->name, stored->config).dead_letter_stream))) {
        return true;
    }
    struct rb_js_error error;
    (void)rb_js_error_format(&error, RB_JS_E_CONSUMER_CREATE, RB_JS_LETTERS_DENIED "%.*s",
                             RB_S_ARG(wanted));
    rb_js_answer_error(request, &error);
    return false;
}

static void create(struct rb_js_request *request, enum create_form form)
{
    struct create_request *doc = rb_js_request_take(request, sizeof(*doc));
    if (doc == NULL || !rb_js_request_read(request, &create_type, false, doc) ||
        !rb_js_request_enabled(request)) {
        return;
    }
    struct rb_js_error error;
    if (!check_names(request, doc, form, &error) ||
        !rb_js_metadata_respell(&doc->config.metadata, request->arena, RB_JS_E_CONSUMER_CREATE,
                                &error)) {
        rb_js_answer_error(request, &error);
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL || !check_identity(request, stream)) {
        return;
    }
    if (form != FORM_LEGACY) {
        doc->config.name = request->consumer;
    }
    struct rb_js_consumer *stored = rb_js_consumer_find(stream, doc->config.name);
    if (stored != NULL && stream->traits.mqtt) {
        rb_js_consumer_use(stored); /* for rb_js_mqtt_keeps() */
    }
    if (!rb_js_consumer_metadata_merge(&doc->config.metadata, stream->name,
                                       rb_js_consumer_config_to_come(stream, doc->config.name),
                                       request->arena)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return;
    }
    if (!rb_js_request_fits(request, doc->config.filter_subjects.count,
                            stored == NULL ? 0 : stored->config->filter_subjects.count,
                            "filter subjects") ||
        !check_letters(request, doc->config.direct ? NULL : stored, &doc->config)) {
        return;
    }
    if (doc->config.direct && doc->config.sourcing && doc->config.name.len > 0) {
        if (!adapt_sourcing(request, stream, &doc->config)) {
            return;
        }
        rb_js_epoch_begin(stream);
        struct rb_js_consumer *existing = rb_js_consumer_find(stream, doc->config.name);
        if (existing != NULL && !existing->config->direct) {
            request->state = doc;
            rb_js_consumer_reset(existing, 0, rb_js_request_change(request, reset_first));
            return;
        }
    }
    rb_js_consumer_create(stream, &doc->config, doc->action, doc->pedantic,
                          rb_js_request_change(request, created));
}

void rb_js_api_consumer_create_legacy(struct rb_js_request *request)
{
    create(request, FORM_LEGACY);
}

void rb_js_api_consumer_create_durable(struct rb_js_request *request)
{
    create(request, FORM_DURABLE);
}

void rb_js_api_consumer_create(struct rb_js_request *request)
{
    create(request, FORM_NAMED);
}

/* ---- lists ---- */

/* In a cluster, a stream that does not exist has an empty list, though not of names, as in nats-server. */
static bool answer_missing(struct rb_js_request *request, uint32_t limit, bool whole)
{
    struct rb_out out;
    if (!whole || !rb_js_in_cluster(request->js) ||
        rb_js_config_of(request->account, request->name) != NULL) {
        return false;
    }
    rb_js_answer_begin(request, &out);
    rb_js_answer_page(&out, 0, 0, limit);
    rb_json_set_array(&out, "consumers");
    rb_json_array_end(&out);
    rb_js_answer_send(request, &out, RB_S(""));
    return true;
}

static void list_consumers(struct rb_js_request *request, uint32_t limit, bool whole)
{
    struct list_request doc;
    if (!rb_js_request_read_optional(request, &list_type, &doc) ||
        answer_missing(request, limit, whole)) {
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    uint64_t total = 0, index = 0;
    rb_js_consumers_sort(stream);
    RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        total += !consumer->config->direct; /* those of mirrors and sources are hidden */
    }
    uint64_t offset = doc.paged.offset < 0 ? 0 : (uint64_t)doc.paged.offset;
    offset = offset > total ? total : offset;
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_answer_page(&out, total, offset, limit);
    rb_json_set_array(&out, "consumers");
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (index == offset + limit) {
            break;
        }
        if (consumer->config->direct || index++ < offset) {
            continue;
        }

        if (whole) {
            rb_json_object(&out);
            rb_js_write_consumer_info(&out, consumer, false);
            rb_json_object_end(&out);
        } else {
            rb_json_string(&out, consumer->name);
        }
    }
    rb_json_array_end(&out);
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_api_consumer_names(struct rb_js_request *request)
{
    list_consumers(request, RB_JS_PAGE_NAMES, false);
}

void rb_js_api_consumer_list(struct rb_js_request *request)
{
    list_consumers(request, RB_JS_PAGE_INFOS, true);
}

/* ---- one consumer ---- */

void rb_js_api_consumer_info(struct rb_js_request *request)
{
    if (!rb_js_request_empty(request) || !rb_js_request_enabled(request)) {
        return;
    }
    struct rb_js_consumer *consumer = rb_js_request_consumer(request);
    if (consumer == NULL) {
        return;
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_write_consumer_info(&out, consumer, true);
    if (rb_js_consumer_has_settings(consumer)) { /* others have only the members of nats-server */
        rb_js_write_consumer_why(&out, consumer);
    }
    if (rb_js_mqtt_fences(consumer->stream, request->reply)) {
        rb_json_set_bool(&out, RB_MQTT_FENCED, true);
    }
    struct rb_out headers = { .budget = request->js->budget };
    rb_js_write_why_header(&headers, consumer);
    rb_js_answer_send(request, &out, headers.failed ? RB_S("") : rb_out_slice(&headers));
    rb_out_deinit(&headers);
}

void rb_js_api_consumer_delete(struct rb_js_request *request)
{
    if (!rb_js_request_empty(request)) {
        return;
    }
    struct rb_js_consumer *consumer = rb_js_request_consumer(request);
    if (consumer != NULL && rb_js_mqtt_keeps(consumer, request->reply)) {
        rb_js_answer_code(request, RB_JS_E_CONSUMER_NAME_IN_USE, NULL);
    } else if (consumer != NULL) {
        rb_js_consumer_delete(consumer, rb_js_request_change(request, rb_js_finish_success));
    }
}

static void paused(struct rb_js_request *request, struct rb_js_stream *stream,
                   const struct rb_js_outcome *outcome)
{
    const int64_t *until = request->state;
    int64_t now = (int64_t)request->js->wall_ns;
    bool is_paused = *until != RB_DOC_NO_TIME && *until > now;
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_json_set_bool(&out, "paused", is_paused);
    rb_json_key(&out, "pause_until");
    rb_json_time(&out, *until);
    if (is_paused) {
        rb_json_set_int(&out, "pause_remaining", *until - now);
    }
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_api_consumer_pause(struct rb_js_request *request)
{
    struct pause_request *doc = rb_js_request_take(request, sizeof(*doc));
    if (doc == NULL || !rb_js_request_read_optional(request, &pause_type, doc)) {
        return;
    }
    struct rb_js_consumer *consumer = rb_js_request_consumer(request);
    if (consumer == NULL) {
        return;
    }
    request->state = &doc->pause_until;
    rb_js_consumer_pause(consumer, doc->pause_until, rb_js_request_change(request, paused));
}

static bool is_group_name(struct rb_slice name)
{
    bool ok = name.len <= GROUP_NAME_MAX;
    for (size_t i = 0; ok && i < name.len; i++) {
        uint8_t c = name.ptr[i];
        ok = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
             (c != 0 && strchr("-_/=)+", c) != NULL);
    }
    return ok;
}

void rb_js_api_consumer_unpin(struct rb_js_request *request)
{
    struct unpin_request doc;
    struct rb_js_error error;
    if (!rb_js_request_read(request, &unpin_type, true, &doc)) {
        return;
    }
    if (doc.group.len == 0) {
        rb_js_answer_code(request, RB_JS_E_JSON, "consumer group not specified");
        return;
    }
    if (!is_group_name(doc.group)) {
        rb_js_answer_code(request, RB_JS_E_GROUP_NAME, NULL);
        return;
    }
    if (!rb_js_request_enabled(request)) {
        return;
    }
    struct rb_js_consumer *consumer = rb_js_request_consumer(request);
    if (consumer == NULL) {
        return;
    }
    if (!rb_js_consumer_unpin(consumer, doc.group, &error)) {
        rb_js_answer_error(request, &error);
        return;
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_answer_send(request, &out, RB_S(""));
}

static void was_reset(struct rb_js_request *request, struct rb_js_stream *stream,
                      const struct rb_js_outcome *outcome)
{
    struct rb_js_consumer *consumer =
        stream == NULL ? NULL : rb_js_consumer_find(stream, request->consumer);
    if (consumer == NULL) {
        rb_js_answer_code(request, RB_JS_E_NO_CONSUMER, NULL);
        return;
    }
    char headers[HEADERS_BYTES] = "";
    /* any value: from the answer a source sees whether the identity changed */
    if (identity_of(request).ptr != NULL) {
        write_history(request, stream, headers);
    }
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_js_write_consumer_info(&out, consumer, true);
    rb_json_set_uint(&out, "reset_seq", outcome->seq);
    rb_js_answer_send(request, &out, rb_slice_text(headers));
}

void rb_js_api_consumer_reset(struct rb_js_request *request)
{
    struct reset_request doc;
    rb_doc_init(&reset_type, &doc);
    if (!request->account->enabled) {
        rb_js_request_free(request); /* there is no consumer that could answer */
        return;
    }
    struct rb_js_consumer *consumer = rb_js_request_consumer(request);
    if (consumer == NULL) {
        return;
    }
    if (rb_js_level_refused(request->headers)) {
        rb_js_answer_code(request, RB_JS_E_API_LEVEL, NULL);
        return;
    }
    if (request->body.len > 0 && !rb_js_request_read(request, &reset_type, true, &doc)) {
        return;
    }
    rb_js_epoch_begin(consumer->stream);
    rb_js_consumer_reset(consumer, doc.seq, rb_js_request_change(request, was_reset));
}
