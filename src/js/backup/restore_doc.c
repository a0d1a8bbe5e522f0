/* restore_doc.c - reads the request $JS.API.STREAM.RESTORE, and state.json of an archive. */
#include "js/backup/transfer_inside.h"
#include "js/stream/rules.h"

struct lost_data {
    uint64_t bytes;
};
static const struct rb_doc_field lost_fields[] = {
    { "msgs", RB_DOC_U64S },
    { "bytes", RB_DOC_U64, 0, offsetof(struct lost_data, bytes) },
};
static const struct rb_doc_type lost_type =
    RB_DOC_TYPE("LostStreamData", struct lost_data, lost_fields);
struct archived_state {
    uint64_t messages, bytes, first_seq, last_seq;
    int64_t first_ts, last_ts, num_subjects, num_deleted, consumer_count;
    struct lost_data *lost;
};
#define STATE(field) offsetof(struct archived_state, field)
static const struct rb_doc_field state_fields[] = {
    { "messages", RB_DOC_U64, 0, STATE(messages) },
    { "bytes", RB_DOC_U64, 0, STATE(bytes) },
    { "first_seq", RB_DOC_U64, 0, STATE(first_seq) },
    { "first_ts", RB_DOC_TIME, 0, STATE(first_ts) },
    { "last_seq", RB_DOC_U64, 0, STATE(last_seq) },
    { "last_ts", RB_DOC_TIME, 0, STATE(last_ts) },
    { "num_subjects", RB_DOC_INT, 0, STATE(num_subjects) },
    { "subjects", RB_DOC_COUNTS },
    { "num_deleted", RB_DOC_INT, 0, STATE(num_deleted) },
    { "deleted", RB_DOC_U64S },
    { "lost", RB_DOC_OBJECT, 0, STATE(lost), NULL, &lost_type },
    { "consumer_count", RB_DOC_INT, 0, STATE(consumer_count) },
};
static const struct rb_doc_type state_type =
    RB_DOC_TYPE("StreamState", struct archived_state, state_fields);
struct restore_request {
    struct rb_js_stream_config config;
    struct archived_state state;
};
static const struct rb_doc_field request_fields[] = {
    { "config", RB_DOC_INLINE, 0, offsetof(struct restore_request, config), NULL,
      &rb_js_stream_config_type },
    { "state", RB_DOC_INLINE, 0, offsetof(struct restore_request, state), NULL, &state_type },
};
static const struct rb_doc_type request_type =
    RB_DOC_TYPE("JSApiStreamRestoreRequest", struct restore_request, request_fields);

bool rb_js_restore_read_state(struct rb_arena *arena, struct rb_slice text, uint64_t *ret_last_seq,
                              char why[RB_DOC_ERROR_MAX])
{
    struct archived_state state;
    if (!rb_doc_read(arena, &state_type, text, false, &state, why)) {
        return false;
    }
    *ret_last_seq = state.last_seq;
    return true;
}

/* Checks a request before the transfer begins; false: answered. */
static bool check_request(struct rb_js_request *request, struct rb_js_stream_config *config)
{
    struct rb_js_error error;
    if (config->name.len == 0) {
        config->name = request->name;
    }
    if (!rb_js_offload_check(request->account, config, NULL, &error)) {
        rb_log_wrn(request->js->text_log,
                   "JetStream stream \"%.*s\" is restored with all its messages on the disk: %s",
                   RB_S_ARG(request->name), error.text);
        rb_js_local_limits_remove(config);
    }
    struct rb_js_stream_config *const copy = rb_js_stream_copy_config(config, request->arena);
    const struct rb_js_rule rules[] = {
        { !rb_slice_equal(config->name, request->name), RB_JS_E_STREAM_NAME_MISMATCH },
        { rb_js_has_separator(config->name), RB_JS_E_STREAM_NAME_PATH },
        { rb_js_stream_find(request->account, request->name) != NULL, RB_JS_E_RESTORE_NAME_IN_USE },
        { copy == NULL, RB_JS_E_MEMORY },
    };
    if (!RB_JS_RULES_HOLD(rules, &error) ||
        !rb_js_stream_config_check(request->account, copy, request->arena, NULL, &error)) {
        rb_js_answer_error(request, &error);
        return false;
    }
    return true;
}

struct rb_js_stream_config *rb_js_restore_read(struct rb_js_request *request)
{
    request->denies_letters |= request->reply.len == 0; /* letter_guard.c has not looked at it */
    struct restore_request *doc = rb_js_request_take(request, sizeof(*doc));
    bool good = doc != NULL && rb_js_request_read_required(request, &request_type, doc) &&
                check_request(request, &doc->config);
    return good ? &doc->config : NULL;
}
