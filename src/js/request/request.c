/* request.c - what handlers begin with: a request's memory, its body as a document, and common
 * checks. */
#include <stdio.h>
#include <string.h>

#include "js/api/api_inside.h"
#include "proto/gojson.h"

struct rb_arena *rb_js_request_arena(struct rb_js_request *request)
{
    if (request->arena == NULL && rb_arena_create(2048, &request->arena) != RB_OK) {
        request->arena = NULL;
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    }
    return request->arena;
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
    size_t at = 0;
    while (at < body.len && strchr(" \t\r\n\v\f", body.ptr[at]) != NULL && body.ptr[at] != 0) {
        at++;
    }
    return at < body.len && (body.ptr[at] == '{' || body.ptr[at] == '[');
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
