/* api_message.c - $JS.API.STREAM.MSG.*: gets one message as a document, or deletes it. */
#include <inttypes.h>
#include <stdio.h>

#include "js/api/api_inside.h"
#include "js/api/message_get.h"
#include "js/leader/letters.h"
#include "js/state/state.h"
#include "proto/subject.h"

#define AT(field) offsetof(struct rb_js_message_get, field)
static const struct rb_doc_field get_fields[] = {
    { "seq", RB_DOC_U64, 0, AT(seq) },
    { "last_by_subj", RB_DOC_STRING, 0, AT(last_by_subj) },
    { "next_by_subj", RB_DOC_STRING, 0, AT(next_by_subj) },
    { "batch", RB_DOC_INT, 0, AT(batch) },
    { "max_bytes", RB_DOC_INT, 0, AT(max_bytes) },
    { "start_time", RB_DOC_TIME, 0, AT(start_time) },
    { "multi_last", RB_DOC_STRINGS, 0, AT(multi_last) },
    { "up_to_seq", RB_DOC_U64, 0, AT(up_to_seq) },
    { "up_to_time", RB_DOC_TIME, 0, AT(up_to_time) },
    { "no_hdr", RB_DOC_BOOL, 0, AT(no_hdr) },
};
const struct rb_doc_type rb_js_message_get_type =
    RB_DOC_TYPE("JSApiMsgGetRequest", struct rb_js_message_get, get_fields);

struct delete_request {
    uint64_t seq;
    bool no_erase;
};
static const struct rb_doc_field delete_fields[] = {
    { "seq", RB_DOC_U64, 0, offsetof(struct delete_request, seq) },
    { "no_erase", RB_DOC_BOOL, 0, offsetof(struct delete_request, no_erase) },
};
static const struct rb_doc_type delete_type =
    RB_DOC_TYPE("JSApiMsgDeleteRequest", struct delete_request, delete_fields);

bool rb_js_message_get_conflicts(const struct rb_js_message_get *get)
{
    bool last = get->last_by_subj.len > 0, next = get->next_by_subj.len > 0;
    bool timed = get->start_time != RB_DOC_NO_TIME;
    return (get->seq > 0 && (last || timed)) || (last && (timed || next));
}

enum rb_err rb_js_message_get_find(const struct rb_js_message_get *get,
                                   const struct rb_msgstore *store, uint64_t *ret_seq,
                                   struct rb_msgstore_scan **ret_scan)
{
    bool last = get->last_by_subj.len > 0;
    const struct rb_slice *subject = last ? &get->last_by_subj : &get->next_by_subj;
    uint64_t from = get->seq;
    *ret_scan = NULL;
    if (!last && get->start_time != RB_DOC_NO_TIME) {
        from = rb_msgstore_at_time(store, get->start_time < 0 ? 0 : (uint64_t)get->start_time);
        if (from == 0) {
            subject = &get->last_by_subj; /* all messages are older */
        }
    }
    if (rb_subject_has_wildcard(*subject)) {
        return rb_msgstore_scan_create(store, last ? RB_MSGSTORE_LAST : RB_MSGSTORE_FIRST, subject,
                                       1, last ? UINT64_MAX : from, ret_scan);
    }
    *ret_seq = subject->len == 0 ? from
               : last            ? rb_msgstore_last(store, subject, 1, UINT64_MAX)
                                 : rb_msgstore_first(store, subject, 1, from);
    return RB_OK;
}

/* ---- get ---- */

/* State of a request while its message is being read. */
struct get_state {
    uint64_t seq;
    bool no_hdr;
};

static void answer_message(struct rb_js_request *request, const struct rb_message *message,
                           bool no_hdr)
{
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_json_set_object(&out, "message");
    rb_json_set_string(&out, "subject", message->subject);
    rb_json_set_uint(&out, "seq", message->seq);
    rb_json_opt_base64(&out, "hdrs",
                       rb_slice_of(message->payload.ptr, no_hdr ? 0 : message->header_len));
    if (message->payload.len > message->header_len) {
        rb_json_opt_base64(&out, "data",
                           rb_slice_of(message->payload.ptr + message->header_len,
                                       message->payload.len - message->header_len));
    }
    rb_json_key(&out, "time");
    rb_json_time(&out, (int64_t)message->time_ns);
    rb_json_object_end(&out);
    rb_js_answer_send(request, &out, RB_S(""));
}

/* Answers with the message, or waits for its body. */
static void get_message(struct rb_js_request *request)
{
    const struct get_state *state = request->state;
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    struct rb_message message;
    request->wait.wait.reading = RB_READS_ONE;
    enum rb_err err =
        state->seq == 0 ? RB_ERR_MISSING
                        : rb_msgstore_get(stream->store, state->seq, &request->wait.wait, &message);
    if (err == RB_ERR_MISSING && rb_msgstore_lost(stream->store)) {
        err = RB_ERR_CORRUPT; /* the store has just lost its index, so the message may exist */
    }
    switch (err) {
    case RB_OK:
        answer_message(request, &message, state->no_hdr);
        break;
    /* the wait calls again */
    case RB_ERR_BUSY:
        request->reading = stream;
        break;
    case RB_ERR_MISSING:
        rb_js_answer_code(request, RB_JS_E_NO_MESSAGE, NULL);
        break;
    default:
        rb_js_answer_code(request, RB_JS_E_STREAM,
                          err == RB_ERR_IO ? RB_JS_NO_OBJECT : "message is damaged");
        break;
    }
}

static void message_loaded(struct rb_js_body_wait *wait)
{
    get_message(RB_CONTAINER(wait, struct rb_js_request, wait));
}

/* Searches for the message, in slices. */
static bool go_on_looking(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_request *request = RB_CONTAINER(chore, struct rb_js_request, chore);
    struct get_state *state = request->state;
    if (request->scan != NULL && !rb_msgstore_scan(request->scan, &steps, &state->seq)) {
        return true;
    }
    get_message(request);
    return false;
}

void rb_js_message_gets_end(const struct rb_js_stream *stream)
{
    RB_LIST_EACH_SAFE (struct rb_js_request, request, &stream->account->requests.all, link) {
        if (request->reading == stream) {
            bool stays = !rb_js_stream_leads(stream) || stream->account->js->close_begun;
            rb_js_answer_code(request, stays ? RB_JS_E_UNAVAILABLE : RB_JS_E_NO_STREAM, NULL);
        }
    }
}

void rb_js_api_message_get(struct rb_js_request *request)
{
    struct rb_js_message_get get;
    if (!rb_js_request_read_required(request, &rb_js_message_get_type, &get)) {
        return;
    }
    bool nothing = get.seq == 0 && get.last_by_subj.len == 0 && get.next_by_subj.len == 0 &&
                   get.start_time == RB_DOC_NO_TIME;
    if (nothing || get.batch > 0 || get.max_bytes > 0 || rb_js_message_get_conflicts(&get)) {
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    struct get_state *state = rb_js_request_take(request, sizeof(*state));
    if (state == NULL) {
        return;
    }
    state->no_hdr = get.no_hdr;
    if (rb_js_message_get_find(&get, stream->store, &state->seq, &request->scan) != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
        return;
    }
    request->state = state;
    rb_js_body_wait_init(&request->wait, message_loaded);
    request->reading = stream;
    rb_js_request_in_slices(request, "looking up a message by subject", go_on_looking);
}

/* ---- delete ---- */

/* Deletes the message, answers, or waits for a body. */
static void delete_message(struct rb_js_request *request)
{
    const struct delete_request *state = request->state;
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    request->reading = NULL;
    enum rb_err err =
        rb_js_message_remove(stream, state->seq, !state->no_erase, &request->wait.wait,
                             rb_js_request_change(request, rb_js_finish_success));
    if (err == RB_ERR_BUSY) {
        request->reading = stream;
    } else if (err != RB_OK) {
        rb_js_answer_code(request, RB_JS_E_MEMORY, NULL);
    } /* otherwise the request may be freed already */
}

static void before_loaded(struct rb_js_body_wait *wait)
{
    delete_message(RB_CONTAINER(wait, struct rb_js_request, wait));
}

/* True if a proposed command may yet store that message; the delete's own command then finds out. Not among counters,
 * whose delete must know the subject. */
static bool may_be_under_way(const struct rb_js_stream *stream, uint64_t seq)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    return seq > state.last_seq && rb_js_group_busy(&stream->group) &&
           !stream->config->allow_msg_counter;
}

void rb_js_api_message_delete(struct rb_js_request *request)
{
    struct delete_request doc;
    if (!rb_js_request_read_required(request, &delete_type, &doc)) {
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    struct rb_js_error error;
    if (!may_be_under_way(stream, doc.seq) && !rb_js_delete_check(stream, doc.seq, &error)) {
        rb_js_answer_error(request, &error);
    } else {
        struct delete_request *left = rb_js_request_take(request, sizeof(*left));
        if (left == NULL) {
            return;
        }
        *left = doc;
        request->state = left;
        rb_js_body_wait_init(&request->wait, before_loaded);
        delete_message(request);
    }
}

/* ---- dead letters ---- */

void rb_js_api_dead_letter(struct rb_js_request *request)
{
    if (request->client.len > 0) { /* only consumers send these */
        rb_js_answer_code(request, RB_JS_E_BAD_REQUEST, NULL);
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream != NULL) {
        rb_js_letter_propose(stream, request->body,
                             rb_js_request_change(request, rb_js_finish_success));
    }
}
