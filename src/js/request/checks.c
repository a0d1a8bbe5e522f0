/* checks.c - what handlers begin with: a request's memory, its body as a document, and common
 * checks. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/ascii.h"
#include "js/meta/assignment.h"
#include "js/request/request.h"
#include "json/syntax.h"
#include "proto/header.h"

struct rb_arena *rb_js_request_arena(struct rb_js_request *request)
{
    if (request->arena == NULL && rb_arena_create(2048, &request->arena) != RB_OK) {
        request->arena = NULL;
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
    return request->arena;
}

void *rb_js_request_take(struct rb_js_request *request, size_t bytes)
{
    if (rb_js_request_arena(request) == NULL) {
        return NULL;
    }
    void *taken = rb_arena_take(request->arena, bytes);
    if (taken == NULL) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
    return taken;
}

bool rb_js_has_separator(struct rb_slice name)
{
    return name.len > 0 &&
           (memchr(name.ptr, '/', name.len) != NULL || memchr(name.ptr, '\\', name.len) != NULL);
}

bool rb_js_request_fits(struct rb_js_request *request, uint32_t count, uint32_t stored,
                        const char *what)
{
    char text[96];
    if (count <= RB_JS_LIST_MAX || count <= stored) {
        return true;
    }
    (void)snprintf(text, sizeof(text), "%u %s, maximum allowed are %u", count, what,
                   RB_JS_LIST_MAX);
    rb_js_answer_code(request, RB_JS_E_STREAM_CONFIG, text);
    return false;
}

bool rb_js_request_read(struct rb_js_request *request, const struct rb_doc_type *type, bool lenient,
                        void *doc)
{
    char why[RB_DOC_ERROR_MAX];
    struct rb_arena *arena = rb_js_request_arena(request);
    if (arena == NULL) {
        return false;
    }
    /* A server that is not strict tries strict reading first, since that accepts an empty body as
     * an empty document. */
    if ((!lenient && rb_doc_read(arena, type, request->body, true, doc, why)) ||
        ((lenient || !request->js->settings->strict) &&
         rb_doc_read(arena, type, request->body, false, doc, why))) {
        return true;
    }
    rb_js_answer_code(request, RB_JS_E_JSON, why);
    return false;
}

/* True if the body begins like an object or array. */
static bool is_document(struct rb_slice body)
{
    const struct rb_slice text = rb_slice_trim(body, rb_is_white);
    return text.len > 0 && (text.ptr[0] == '{' || text.ptr[0] == '[');
}

bool rb_js_request_read_optional(struct rb_js_request *request, const struct rb_doc_type *type,
                                 void *doc)
{
    if (!is_document(request->body)) {
        rb_doc_init(type, doc);
        return true;
    }
    return rb_js_request_read(request, type, false, doc);
}

bool rb_js_body_is_empty(struct rb_slice body)
{
    char why[RB_GOJSON_ERROR_MAX];
    if (body.len == 0) {
        return true;
    }
    if (!rb_gojson_valid(body, why)) {
        return false;
    }
    /* The text is valid JSON, so an empty object is two brackets among blanks. */
    size_t open = 0, close = 0;
    for (size_t i = 0; i < body.len; i++) {
        if (body.ptr[i] == '{') {
            open++;
        } else if (body.ptr[i] == '}') {
            close++;
        } else if (strchr(" \t\r\n", body.ptr[i]) == NULL) {
            return false;
        }
    }
    return open == 1 && close == 1;
}

bool rb_js_request_read_required(struct rb_js_request *request, const struct rb_doc_type *type,
                                 void *doc)
{
    if (rb_js_body_is_empty(request->body)) {
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return false;
    }
    return rb_js_request_read(request, type, false, doc);
}

bool rb_js_request_empty(struct rb_js_request *request)
{
    if (!rb_js_body_is_empty(request->body)) {
        rb_js_answer_code(request, RB_JS_E_NOT_EMPTY, NULL);
        return false;
    }
    return true;
}

bool rb_js_request_enabled(struct rb_js_request *request)
{
    if (!request->account->enabled) {
        rb_js_answer_code(request, RB_JS_E_NOT_ENABLED, NULL);
        return false;
    }
    return true;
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
        /* The replica may have moved away while the request waited. */
        const bool exists = rb_js_in_cluster(request->js) &&
                            rb_js_assignment_find(request->account, request->name) != NULL;
        answer_unknown(request, exists ? RB_JS_E_UNAVAILABLE : RB_JS_E_NO_STREAM);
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
