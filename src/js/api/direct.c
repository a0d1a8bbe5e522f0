/* direct.c - $JS.API.DIRECT.GET: returns messages as they are, without an API request.
 *
 * The server works on a get at once. If that takes longer (a body must be read from disk, a batch
 * is long), the get goes into the account's list `gets`, and its body or its timer continues it. A
 * batch sends at most TURN_BYTES per turn, so that the receiver's output is flushed in between and
 * the shard can do other work. It waits while its window is full (core/conn/feeders.h).
 *
 *   single:  find -> send
 *   batch:   from `at` on: next message that matches -> send; at the end of `left`, bytes or
 *            messages -> EOB
 *   multi:   find the last sequences of all subjects in slices (direct_multi.h) -> send each
 *            -> EOB
 */
#include <inttypes.h>
#include <stdio.h>

#include "core/account/account.h"
#include "core/conn/feeders.h"
#include "js/api/api_inside.h"
#include "js/api/direct_multi.h"
#include "js/api/message_get.h"
#include "js/leader/leader.h"
#include "proto/subject.h"

#define TURN_BYTES (512u << 10)
#define TURN_MESSAGES 512
#define TICK_NS 1000000u
/** Limit for waiting gets of one account. */
#define GETS_MAX 10000
#define SCRATCH_KEEP (256u << 10)

struct get {
    struct rb_list link; /* in api->gets while the get waits */
    struct rb_js_body_wait wait;
    struct rb_js_api_timed timed;
    struct rb_js_api *api;
    struct rb_js_stream *stream;
    struct rb_slice reply, filter;     /* filter: of batches; empty: all */
    struct rb_msgstore_cursor *cursor; /* of such a batch, once it had to wait; NULL: no cursor */
    struct rb_msgstore_ahead ahead;
    struct rb_window window; /* of a batch */
    bool batch, no_hdr;
    uint64_t at;         /* next sequence to check; for a single get the requested one */
    int64_t left;        /* messages left of the batch */
    uint64_t bytes_left; /* bytes left of max_bytes */
    uint64_t pending;    /* value of Nats-Num-Pending */
    uint64_t last_sent, sent;
    struct rb_chore chore; /* while sequences are looked up */
    /* determines `at`, or `pending` of a batch; NULL: both are known */
    struct rb_msgstore_scan *scan;
    struct rb_js_multi *multi; /* search for several subjects; NULL: not such a get */
    const uint64_t *seqs;      /* result of `multi`, ascending; NULL: not yet known */
    uint32_t seq_count, seq_index;
    uint64_t from_seq;  /* lower sequences are left out */
    uint64_t up_to_seq; /* of multi; 0: no multi */
    size_t bytes;       /* of this allocation; 0: on the stack */
};

enum get_step { STEP_DONE, STEP_BODY, STEP_LATER, STEP_SLICE, STEP_WINDOW };

/* ---- answers ---- */

static void send_status(struct get *get, const char *line, struct rb_slice fields)
{
    rb_js_send_status(get->api->account, get->reply, RB_S(""), rb_slice_text(line), fields);
}

static void put_fields(struct rb_out *out, const struct get *get, const struct rb_message *message)
{
    rb_js_put_stored_headers(out, get->stream, message);
    if (get->batch) {
        rb_out_put(out, RB_S("\r\nNats-Num-Pending: "));
        rb_out_decimal(out, get->pending);
        rb_out_put(out, RB_S("\r\nNats-Last-Sequence: "));
        rb_out_decimal(out, get->last_sent);
    }
    rb_out_put(out, RB_S("\r\n\r\n"));
}

static void send_message(struct get *get, const struct rb_message *message)
{
    struct rb_slice body = rb_slice_of(message->payload.ptr + message->header_len,
                                       message->payload.len - message->header_len);
    if (get->no_hdr) {
        (void)rb_js_send_in_window(get->api->account, get->reply, RB_S(""), RB_S(""), 0, body,
                                   get->window.feeder);
    } else {
        struct rb_out *out = &get->api->scratch;
        get->pending -= get->pending > 0;
        out->len = 0;
        put_fields(out, get, message);
        uint32_t header_len = (uint32_t)out->len;
        rb_out_put(out, body);
        if (!out->failed) {
            (void)rb_js_send_in_window(get->api->account, get->reply, RB_S(""), RB_S(""),
                                       header_len, rb_out_slice(out), get->window.feeder);
        }
        if (out->failed || out->cap > SCRATCH_KEEP) {
            rb_out_deinit(out);
        }
    }
    uint64_t size = message->subject.len + message->payload.len;
    get->bytes_left -= size < get->bytes_left ? size : get->bytes_left;
    get->last_sent = message->seq;
    get->sent++;
    get->left--;
}

static void send_end(struct get *get)
{
    char fields[128];
    int len = snprintf(fields, sizeof(fields),
                       "Nats-Num-Pending: %" PRIu64 "\r\nNats-Last-Sequence: %" PRIu64 "\r\n",
                       get->pending, get->last_sent);
    if (get->up_to_seq > 0) {
        len += snprintf(fields + len, sizeof(fields) - (size_t)len,
                        "Nats-UpTo-Sequence: %" PRIu64 "\r\n", get->up_to_seq);
    }
    send_status(get, "204 EOB", rb_slice_of(fields, (size_t)len));
}

/* ---- one step after the other ---- */

static void free_get(struct get *get)
{
    struct rb_js *js = get->api->account->js;
    rb_js_multi_destroy(get->multi);
    rb_msgstore_scan_destroy(get->scan);
    rb_msgstore_cursor_destroy(get->cursor);
    if (get->bytes == 0) {
        return;
    }
    rb_chore_cancel(&get->chore);
    rb_window_cancel(&get->window);
    rb_msgstore_forget(&get->wait.wait);
    rb_wheel_disarm(&js->wheel, &get->timed.timer);
    rb_list_remove(&get->link);
    get->api->get_count--;
    rb_free(js->budget, get, get->bytes);
}

/* Finds the next sequence to send; 0: none. False: the search needs more than `steps`. */
static bool next_seq(struct get *get, uint32_t *steps, uint64_t *ret_seq)
{
    if (get->up_to_seq > 0) {
        *ret_seq = get->seq_index < get->seq_count ? get->seqs[get->seq_index] : 0;
    } else if (get->cursor != NULL) {
        return rb_msgstore_cursor_find(get->cursor, get->at, steps, ret_seq);
    } else if (get->filter.len > 0) {
        *ret_seq = rb_msgstore_first(get->stream->store, &get->filter, 1, get->at);
    } else {
        *ret_seq = rb_msgstore_next(get->stream->store, get->at);
    }
    return true;
}

/* Starts to read further bodies from disk while the first one is awaited. */
static void read_ahead(struct get *get)
{
    uint64_t known[RB_MSGSTORE_AHEAD_MAX];
    uint64_t most = get->left < RB_MSGSTORE_AHEAD_MAX ? (uint64_t)get->left : RB_MSGSTORE_AHEAD_MAX;
    const uint64_t *seqs = known;
    uint32_t count = 0;
    if (get->up_to_seq > 0) {
        seqs = get->seqs + get->seq_index;
        count = get->seq_count - get->seq_index;
        count = count < most ? count : (uint32_t)most;
    } else if (get->cursor != NULL) {
        count = rb_msgstore_cursor_known(get->cursor, get->at, known, (uint32_t)most);
    }
    rb_msgstore_read_ahead(get->stream->store, &get->ahead, seqs, count);
}

/* Loads a body. RB_ERR_BUSY: the get has to wait, and continues when the body is loaded. */
static enum rb_err get_body(struct get *get, uint64_t seq, struct rb_message *ret_message)
{
    struct rb_msgstore *store = get->stream->store;
    enum rb_err err = rb_msgstore_get(store, seq, NULL, ret_message);
    if (err != RB_ERR_BUSY || get->bytes == 0) {
        return err;
    }
    if (get->batch) {
        read_ahead(get);
    }
    get->wait.wait.reading = get->batch ? RB_READS_BATCH : RB_READS_ONE;
    return rb_msgstore_get(store, seq, &get->wait.wait, ret_message);
}

/* Answers that there is no message, unless the store has just lost its index. */
static void send_none(struct get *get)
{
    send_status(get,
                rb_msgstore_lost(get->stream->store) ? "500 message is damaged"
                                                     : "404 Message Not Found",
                RB_S(""));
}

static enum get_step run_single(struct get *get)
{
    struct rb_message message;
    enum rb_err err = get->at == 0 ? RB_ERR_MISSING : get_body(get, get->at, &message);
    if (err == RB_ERR_BUSY) {
        return STEP_BODY;
    }
    if (err == RB_OK) {
        send_message(get, &message);
    } else if (err == RB_ERR_MISSING) {
        send_none(get);
    } else {
        send_status(get, err == RB_ERR_IO ? "500 " RB_JS_NO_OBJECT : "500 message is damaged",
                    RB_S(""));
    }
    return STEP_DONE;
}

static enum get_step run_batch(struct get *get)
{
    struct rb_core *const core = get->api->account->js->core;
    uint64_t sent_bytes = 0;
    uint32_t steps = core->chores.slice_steps;
    for (uint32_t count = 0; get->left > 0 && get->bytes_left > 0; count++) {
        struct rb_message message;
        uint64_t seq;
        if (!next_seq(get, &steps, &seq)) {
            return count > 0 ? STEP_LATER : STEP_SLICE;
        }
        if (seq == 0) {
            break;
        }
        if (count >= TURN_MESSAGES || sent_bytes >= TURN_BYTES || core->mail_tight) {
            return STEP_LATER;
        }
        if (rb_window_is_full(core, &get->window)) {
            return STEP_WINDOW;
        }
        enum rb_err err = get_body(get, seq, &message);
        if (err == RB_ERR_BUSY) {
            return STEP_BODY;
        }
        if (err == RB_ERR_IO) {
            send_status(get, "500 " RB_JS_NO_OBJECT, RB_S(""));
            return STEP_DONE;
        }
        get->at = seq + 1;
        get->seq_index++;
        if (err == RB_OK) {
            sent_bytes += message.payload.len;
            send_message(get, &message);
        }
    }
    if (get->sent == 0 && get->left > 0 && get->up_to_seq == 0) {
        send_none(get);
    } else {
        send_end(get);
    }
    return STEP_DONE;
}

/* Runs the query of the store. True: the result is known. */
static bool ask_store(struct get *get)
{
    uint32_t steps = get->api->account->js->core->chores.slice_steps;
    if (!rb_msgstore_scan(get->scan, &steps, get->batch ? &get->pending : &get->at)) {
        return false;
    }
    rb_msgstore_scan_destroy(get->scan);
    get->scan = NULL;
    return true;
}

/* Finds the sequences to send. */
static enum get_step find_seqs(struct get *get)
{
    uint32_t steps = get->api->account->js->core->chores.slice_steps;
    switch (rb_js_multi_go_on(get->multi, get->stream->store, steps)) {
    case RB_JS_MULTI_MORE:
        return STEP_SLICE;
    case RB_JS_MULTI_TOO_MANY:
        send_status(get, "413 Too Many Results", RB_S(""));
        return STEP_DONE;
    case RB_JS_MULTI_DONE:
        break;
    }
    get->seqs = rb_js_multi_seqs(get->multi, &get->seq_count);
    if (get->seq_count == 0) {
        send_status(get, "404 No Results", RB_S(""));
        return STEP_DONE;
    }
    while (get->seq_index < get->seq_count && get->seqs[get->seq_index] < get->from_seq) {
        get->seq_index++;
    }
    get->pending = get->seq_count - get->seq_index;
    return run_batch(get);
}

static enum get_step run(struct get *get)
{
    if (get->scan != NULL && !ask_store(get)) {
        return STEP_SLICE;
    }
    return get->multi != NULL && get->seqs == NULL ? find_seqs(get)
           : get->batch                            ? run_batch(get)
                                                   : run_single(get);
}

/* Makes a get wait according to `step`, or ends it. */
static void wait_for(struct get *get, enum get_step step)
{
    struct rb_js *js = get->api->account->js;
    switch (step) {
    case STEP_DONE:
        free_get(get);
        break;
    case STEP_LATER:
        rb_wheel_arm(&js->wheel, &get->timed.timer, js->now_ns + TICK_NS);
        break;
    /* the wait or the window continues it */
    case STEP_BODY:
    case STEP_WINDOW:
        break;
    case STEP_SLICE:
        rb_chores_add(&js->core->chores, &get->chore);
        break;
    }
}

static void continue_get(struct get *get)
{
    wait_for(get, run(get));
}

static bool get_slice(struct rb_chore *chore, uint32_t steps)
{
    struct get *get = RB_CONTAINER(chore, struct get, chore);
    enum get_step step = run(get);
    if (step != STEP_SLICE) {
        wait_for(get, step);
    }
    return step == STEP_SLICE;
}

static void get_loaded(struct rb_js_body_wait *wait)
{
    continue_get(RB_CONTAINER(wait, struct get, wait));
}

static void window_opened(void *get)
{
    wait_for(get, STEP_SLICE);
}

static void get_fired(struct rb_js_api_timed *timed)
{
    continue_get(RB_CONTAINER(timed, struct get, timed));
}

/* Creates the cursor of a batch by subject; without one the batch takes longer. */
static void make_cursor(struct get *get)
{
    if (get->batch && get->filter.len > 0 &&
        rb_msgstore_cursor_create(get->stream->store, &get->filter, 1, &get->cursor) != RB_OK) {
        get->cursor = NULL;
    }
}

/* Makes a get wait. `get` is on the caller's stack and points into the request, so this makes a
 * lasting copy. */
static void put_aside(struct get *get, enum get_step step)
{
    struct rb_js_api *api = get->api;
    struct rb_js *js = api->account->js;
    size_t bytes = sizeof(*get) + get->reply.len + get->filter.len;
    if (step == STEP_WINDOW) {
        rb_window_cancel(&get->window);
    }
    struct get *copy =
        api->get_count < GETS_MAX && rb_account_admit_request(api->account->account,
                                                              api->get_count * bytes, "direct gets")
            ? rb_alloc(js->budget, bytes)
            : NULL;
    if (copy == NULL) {
        send_status(get, "429 Too Many Requests", RB_S(""));
        free_get(get);
        return;
    }
    *copy = *get;
    copy->bytes = bytes;
    struct rb_writer out = rb_writer_over(copy + 1, get->reply.len + get->filter.len);
    copy->reply = rb_js_copy_into(&out, get->reply);
    copy->filter = rb_js_copy_into(&out, get->filter);
    rb_js_body_wait_init(&copy->wait, get_loaded);
    copy->window.opened = window_opened;
    copy->window.ctx = copy;
    rb_list_init(&copy->window.link);
    copy->timed.fired = get_fired;
    rb_timer_init(&copy->timed.timer, RB_JS_TIMER_API);
    rb_chore_init(&copy->chore, "looking up messages by subject", get_slice);
    rb_list_append(&api->gets, &copy->link);
    api->get_count++;
    if (copy->cursor == NULL) {
        make_cursor(copy);
    }
    if (step == STEP_BODY || step == STEP_WINDOW) {
        continue_get(copy); /* asks again, with a wait this time */
    } else {
        wait_for(copy, step);
    }
}

static void begin(struct get *get)
{
    enum get_step step = run(get);
    if (step == STEP_DONE) {
        free_get(get);
    } else {
        put_aside(get, step);
    }
}

bool rb_js_api_awaits_reader(const struct rb_js_stream *stream)
{
    const struct rb_js_api *const api = stream->account->api;
    if (api == NULL) {
        return false;
    }
    RB_LIST_EACH (const struct get, get, &api->gets, link) {
        if (get->stream == stream && rb_window_waits(&get->window)) {
            return true;
        }
    }
    return false;
}

bool rb_js_has_gets(const struct rb_js_api *api, const struct rb_js_stream *stream)
{
    RB_LIST_EACH (const struct get, get, &api->gets, link) {
        if (get->stream == stream) {
            return true;
        }
    }
    return false;
}

void rb_js_gets_end(struct rb_js_api *api, const struct rb_js_stream *stream)
{
    RB_LIST_EACH_SAFE (struct get, get, &api->gets, link) {
        if (stream == NULL || get->stream == stream) {
            send_status(get, "503", RB_S(""));
            free_get(get);
        }
    }
}

/* ---- multi_last ---- */

/* Prepares a get for several subjects. Returns an error status, or NULL. */
static const char *prepare_multi(struct get *get, const struct rb_js_message_get *doc)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(get->stream->store, &state);
    get->up_to_seq = state.last_seq;
    if (doc->up_to_seq > 0) {
        get->up_to_seq = doc->up_to_seq;
    } else if (doc->up_to_time != RB_DOC_NO_TIME) {
        uint64_t first_after = rb_msgstore_at_time(
            get->stream->store, doc->up_to_time < 0 ? 0 : (uint64_t)doc->up_to_time);
        if (first_after != 0) {
            get->up_to_seq = first_after - 1;
        }
    }
    if (state.messages == 0 || get->up_to_seq < state.first_seq ||
        get->up_to_seq > state.last_seq) {
        return "404 No Results";
    }
    get->multi = rb_js_multi_create(get->api->account->js->budget, doc->multi_last.items,
                                    doc->multi_last.count, get->up_to_seq);
    get->from_seq = doc->seq;
    get->no_hdr = false; /* does not apply to these gets */
    get->left = doc->batch > 0 ? doc->batch : INT64_MAX;
    return get->multi == NULL ? "413 Too Many Results" : NULL;
}

/* ---- requests ---- */

static bool is_bad(const struct rb_js_message_get *doc)
{
    bool last = doc->last_by_subj.len > 0, next = doc->next_by_subj.len > 0;
    bool multi = doc->multi_last.count > 0;
    return rb_js_message_get_conflicts(doc) || (last && doc->batch > 0) ||
           (multi && (last || next)) || (doc->up_to_seq > 0 && doc->up_to_time != RB_DOC_NO_TIME);
}

static bool is_nothing(const struct rb_js_message_get *doc)
{
    return doc->seq == 0 && doc->last_by_subj.len == 0 && doc->next_by_subj.len == 0 &&
           doc->multi_last.count == 0 && doc->start_time == RB_DOC_NO_TIME;
}

/* Begins a get, unless its preparation failed with `err`. */
static void begin_unless(struct get *get, enum rb_err err)
{
    if (err == RB_OK) {
        begin(get);
    } else {
        send_status(get, "429 Too Many Requests", RB_S(""));
        free_get(get);
    }
}

static void begin_batch(struct get *get, const struct rb_js_message_get *doc)
{
    const struct rb_msgstore *store = get->stream->store;
    enum rb_err err = RB_OK;
    get->at = doc->seq > 0 ? doc->seq : 1;
    if (doc->start_time != RB_DOC_NO_TIME) {
        get->at = rb_msgstore_at_time(store, doc->start_time < 0 ? 0 : (uint64_t)doc->start_time);
        if (get->at == 0) {
            get->at = UINT64_MAX; /* after all messages */
        }
    }
    get->filter = doc->next_by_subj;
    get->left = doc->batch;
    if (rb_subject_has_wildcard(get->filter)) { /* maybe of a million subjects */
        make_cursor(get);
        err =
            rb_msgstore_scan_create(store, RB_MSGSTORE_COUNT, &get->filter, 1, get->at, &get->scan);
    } else {
        get->pending = rb_msgstore_count(store, &get->filter, get->filter.len > 0 ? 1 : 0, get->at);
    }
    begin_unless(get, err);
}

/* Begins a get; `doc` is in the caller's arena. */
static void begin_get(struct get *get, const struct rb_js_message_get *doc,
                      const struct rb_origin *origin)
{
    uint64_t most = get->api->account->js->core->options.max_pending;
    get->bytes_left = most > 0 ? most : UINT64_MAX;
    if (doc->max_bytes != 0) { /* a negative one is used up by the first message */
        get->bytes_left = doc->max_bytes > 0 ? (uint64_t)doc->max_bytes : 1;
    }
    get->no_hdr = doc->no_hdr;
    get->batch = doc->batch != 0 || doc->multi_last.count > 0;
    if (get->batch) {
        rb_window_init(&get->window, get->api->account->account, origin, get->reply);
    }
    if (doc->multi_last.count > 0) {
        const char *refusal = prepare_multi(get, doc);
        if (refusal == NULL) {
            begin(get);
        } else {
            send_status(get, refusal, RB_S(""));
            free_get(get);
        }
    } else if (get->batch) {
        begin_batch(get, doc);
    } else {
        begin_unless(get, rb_js_message_get_find(doc, get->stream->store, &get->at, &get->scan));
    }
}

static const char *read_request(struct rb_arena *arena, struct rb_slice subject,
                                const struct rb_msg *msg, struct rb_js_message_get *doc)
{
    char why[RB_DOC_ERROR_MAX];
    struct rb_slice body = rb_msg_body(msg);
    if (rb_js_level_refused(rb_slice_of(msg->payload.ptr, msg->header_len))) {
        return "412 Required Api Level";
    }
    rb_doc_init(&rb_js_message_get_type, doc);
    if (body.len == 0 && subject.len == 0) {
        return "408 Empty Request";
    }
    if (body.len > 0 && !rb_doc_read(arena, &rb_js_message_get_type, body, false, doc, why)) {
        return "408 Malformed Request";
    }
    if (subject.len > 0) {
        if (!is_nothing(doc) || doc->batch != 0 || doc->up_to_seq > 0 ||
            doc->up_to_time != RB_DOC_NO_TIME) {
            return "408 Bad Request";
        }
        doc->last_by_subj = subject;
        return NULL;
    }
    return is_nothing(doc) ? "408 Empty Request" : is_bad(doc) ? "408 Bad Request" : NULL;
}

void rb_js_direct_request(struct rb_js_stream *stream, struct rb_slice subject,
                          const struct rb_msg *msg)
{
    struct get get = { .api = stream->account->api, .stream = stream, .reply = msg->reply };
    struct rb_arena *arena = NULL; /* only a body needs one */
    if (msg->payload.len > msg->header_len && rb_arena_create(1024, &arena) != RB_OK) {
        send_status(&get, "429 Too Many Requests", RB_S(""));
        return;
    }
    struct rb_js_message_get doc;
    const char *refusal = read_request(arena, subject, msg, &doc);
    if (refusal != NULL) {
        send_status(&get, refusal, RB_S(""));
    } else {
        begin_get(&get, &doc, &msg->origin);
    }
    rb_arena_destroy(arena);
}
