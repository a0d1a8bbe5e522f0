/* api_stream.c - $JS.API.STREAM.*: create, update, delete, restore, purge. */
#include <inttypes.h>
#include <string.h>

#include "js/api/api_inside.h"
#include "js/backup/backup.h"
#include "js/control/control.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta.h"
#include "js/stream/rules.h"
#include "proto/subject.h"

/* StreamConfig with the fields that only requests have. */
struct config_request {
    struct rb_js_stream_config config;
    bool pedantic;
};
static const struct rb_doc_field config_request_fields[] = {
    { NULL, RB_DOC_INLINE, 0, offsetof(struct config_request, config), NULL,
      &rb_js_stream_config_type },
    { "pedantic", RB_DOC_BOOL, RB_DOC_NO_WRITE, offsetof(struct config_request, pedantic) },
};
static const struct rb_doc_type config_request_type =
    RB_DOC_TYPE("StreamConfigRequest", struct config_request, config_request_fields);

struct purge_request {
    uint64_t seq, keep;
    struct rb_slice filter;
};
static const struct rb_doc_field purge_request_fields[] = {
    { "seq", RB_DOC_U64, 0, offsetof(struct purge_request, seq) },
    { "filter", RB_DOC_STRING, 0, offsetof(struct purge_request, filter) },
    { "keep", RB_DOC_U64, 0, offsetof(struct purge_request, keep) },
};
static const struct rb_doc_type purge_request_type =
    RB_DOC_TYPE("JSApiStreamPurgeRequest", struct purge_request, purge_request_fields);

/* ---- create, update, delete ---- */

static void configured(struct rb_js_request *request, struct rb_js_stream *stream,
                       const struct rb_js_outcome *outcome)
{
    bool creates = request->endpoint->run == rb_js_api_stream_create;
    if (stream == NULL) {
        rb_js_answer_code(request, RB_JS_E_NO_STREAM,
                          NULL); /* the stream was deleted before the answer */
    } else {
        rb_js_answer_stream(request, stream, creates, creates);
    }
}

/* NULL: there is no such stream. */
static const struct rb_js_stream_config *config_now(const struct rb_js_request *request)
{
    if (rb_js_in_cluster(request->js)) {
        return rb_js_config_of(request->account, request->name);
    }
    const struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    return stream == NULL ? NULL : stream->config;
}

/* Reads the configuration. A create of a stream that exists is compared with it as it is. NULL: answered. */
static struct rb_js_stream_config *read_config(struct rb_js_request *request, bool updates)
{
    struct config_request *doc = rb_js_request_take(request, sizeof(*doc));
    if (doc == NULL || !rb_js_request_read(request, &config_request_type, false, doc)) {
        return NULL;
    }
    struct rb_js_error error;
    if (!rb_js_metadata_respell(&doc->config.metadata, request->arena, RB_JS_E_STREAM_CONFIG,
                                &error) ||
        !rb_js_defaults_check(request->account, &doc->config, &error)) {
        rb_js_answer_error(request, &error);
        return NULL;
    }
    const struct rb_js_stream_config *const stored = config_now(request);
    if (!rb_js_stream_metadata_merge(&doc->config.metadata, stored, request->arena) ||
        ((updates || stored == nullptr) &&
         !rb_js_defaults_add(request->account, &doc->config, request->arena))) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return NULL;
    }
    doc->config.pedantic = doc->pedantic;
    return &doc->config;
}

static bool is_named(struct rb_js_request *request, const struct rb_js_stream_config *config)
{
    if (!rb_slice_equal(config->name, request->name)) {
        rb_js_answer_code(request, RB_JS_E_STREAM_NAME_MISMATCH, NULL);
        return false;
    }
    return true;
}

static uint32_t transform_count(const struct rb_js_stream_config *config)
{
    uint32_t count = config->mirror == NULL ? 0 : config->mirror->subject_transforms.count;
    const struct rb_js_source_config *sources = config->sources.items;
    for (uint32_t i = 0; i < config->sources.count; i++) {
        count += sources[i].subject_transforms.count;
    }
    return count;
}

/* `stored`: the configuration in force, or NULL. */
static bool fits(struct rb_js_request *request, const struct rb_js_stream_config *config,
                 const struct rb_js_stream_config *stored)
{
    static const struct rb_js_stream_config none;
    stored = stored == NULL ? &none : stored;
    return rb_js_request_fits(request, config->subjects.count, stored->subjects.count,
                              "subjects") &&
           rb_js_request_fits(request, config->sources.count, stored->sources.count, "sources") &&
           rb_js_request_fits(request, transform_count(config), transform_count(stored),
                              "subject transforms");
}

/* False: answered, since a recovery from the bucket is about to bring a stream of that name. */
static bool is_name_free(struct rb_js_request *request)
{
    const struct rb_js_stream_config *const stored = config_now(request);
    if ((stored == nullptr || rb_js_metadata_is_recovering(&stored->metadata)) &&
        rb_js_ledger_is_reserved(request->account->ledger, request->name)) {
        rb_js_answer_code(request, RB_JS_E_STREAM_CREATE,
                          "the stream is being recovered from the bucket");
        return false;
    }
    return true;
}

void rb_js_api_stream_create(struct rb_js_request *request)
{
    struct rb_js_stream_config *config = is_name_free(request) ? read_config(request, false) : NULL;
    if (config == NULL || !is_named(request, config) || !fits(request, config, NULL)) {
        return;
    }
    if (rb_js_has_separator(config->name)) {
        rb_js_answer_code(request, RB_JS_E_STREAM_NAME_PATH, NULL);
    } else if (config->sealed) {
        rb_js_answer_code(request, RB_JS_E_STREAM_CONFIG,
                          "stream configuration for create can not be sealed");
    } else if (config->mirror_direct && config->mirror == NULL) {
        rb_js_answer_code(request, RB_JS_E_STREAM_CONFIG,
                          "stream has no mirror but does have mirror direct");
    } else if (rb_js_in_cluster(request->js)) {
        rb_js_validate_create(request, config);
    } else {
        rb_js_stream_create(request->account, config, rb_js_request_change(request, configured));
    }
}

void rb_js_api_stream_update(struct rb_js_request *request)
{
    struct rb_js_stream_config *config = read_config(request, true);
    struct rb_js_error error;
    if (config == NULL) {
        return;
    }
    if (!fits(request, config, config_now(request))) {
        return;
    }
    struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    if (!rb_js_in_cluster(request->js) && stream != NULL && stream->phase == RB_JS_STREAM_SERVING &&
        rb_js_stream_leads(stream) && rb_slice_equal(config->name, request->name)) {
        rb_js_stream_update(stream, config, rb_js_request_change(request, configured));
        return;
    }
    if (!rb_js_stream_config_valid(request->account, config, request->arena, &error)) {
        rb_js_answer_error(request, &error);
        return;
    }
    if (!is_named(request, config)) {
        return;
    }
    if (rb_js_in_cluster(request->js)) {
        rb_js_validate_update(request, config);
        return;
    }
    stream = rb_js_request_stream(request);
    if (stream != NULL) {
        rb_js_stream_update(stream, config, rb_js_request_change(request, configured));
    }
}

void rb_js_api_stream_delete(struct rb_js_request *request)
{
    if (!rb_js_request_empty(request)) {
        return;
    }
    if (rb_js_in_cluster(request->js)) {
        rb_js_validate_delete(request);
        return;
    }
    struct rb_js_stream *stream = rb_js_stream_find(request->account, request->name);
    if (stream == NULL) {
        rb_js_answer_code(request, RB_JS_E_NO_STREAM, NULL);
        return;
    }
    /* offline streams can be deleted, too */
    rb_js_stream_delete(stream, rb_js_request_change(request, rb_js_finish_success));
}

static void restore_fits(struct rb_js_request *request, struct rb_js_stream *stream,
                         const struct rb_js_outcome *outcome)
{
    rb_js_restore_begin(request, request->state);
}

void rb_js_api_restore(struct rb_js_request *request)
{
    struct rb_js_stream_config *const config =
        is_name_free(request) ? rb_js_restore_read(request) : NULL;
    if (config != NULL && rb_js_in_cluster(request->js)) {
        rb_js_validate_restore(request, config);
    } else if (config != NULL) {
        request->state = config;
        rb_js_stream_check_limits(request->account, config,
                                  rb_js_request_change(request, restore_fits));
    }
}

/* ---- purge ---- */

static void purged(struct rb_js_request *request, struct rb_js_stream *stream,
                   const struct rb_js_outcome *outcome)
{
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_json_set_bool(&out, "success", true);
    rb_json_set_uint(&out, "purged", outcome->value);
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_api_stream_purge(struct rb_js_request *request)
{
    struct purge_request doc;
    if (!rb_js_request_read_optional(request, &purge_request_type, &doc)) {
        return;
    }
    if (doc.seq > 0 && doc.keep > 0) {
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    if (stream->config->sealed) {
        rb_js_answer_code(request, RB_JS_E_SEALED, NULL);
    } else if (stream->config->deny_purge) {
        rb_js_answer_code(request, RB_JS_E_PURGE, "stream purge not permitted");
    } else {
        rb_js_stream_purge(stream, doc.filter, doc.seq, doc.keep,
                           rb_js_request_change(request, purged));
    }
}
