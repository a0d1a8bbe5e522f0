/* home.c - a home's part of each phase of a take-over. It imports one stream at a time, in slices, while earlier ones
 * write their checkpoints. */
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/spare.h"
#include "js/meta/meta.h"
#include "js/takeover/takeover_inside.h"

#define FINISHING_MAX 32u
#define ITEMS_MAX 64u /* stored messages between two looks at the clock */
#define BEHIND_BYTES (32u << 20)
#define WAIT_NS UINT64_C(1000000)

static void key_of(const struct rb_js_stream *stream, char out[RB_JS_MARKER_KEY_BYTES])
{
    rb_js_marker_key(stream->account->ledger->name, stream->name, stream->created_ns, out);
}

enum rb_js_takeover_left rb_js_takeover_left(const struct rb_js_stream *stream)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const struct rb_js_takeover *takeover = stream->account->js->homes->takeover;
    if (takeover == NULL) {
        return RB_JS_LEFT_NOTHING;
    }
    key_of(stream, key);
    if (json_object_get(takeover->left, key) == NULL) {
        return RB_JS_LEFT_NOTHING;
    }
    const bool sound = stream->phase == RB_JS_STREAM_OPENING && !stream->life->damaged &&
                       !rb_msgstore_lacks(stream->store);
    return takeover->left_copies && sound ? RB_JS_LEFT_COPY : RB_JS_LEFT_DEBRIS;
}

/* Call before the first import. */
static bool is_copy(const struct rb_js_stream *stream)
{
    return stream->phase == RB_JS_STREAM_OPENING && stream->life->imported;
}

/* ---- STARTS ---- */

static json_t *member(json_t *object, struct rb_slice key, json_t *(*make)(void))
{
    if (json_object_getn(object, (const char *)key.ptr, key.len) == NULL) {
        (void)json_object_setn_new_nocheck(object, (const char *)key.ptr, key.len, make());
    }
    return json_object_getn(object, (const char *)key.ptr, key.len);
}

static bool has_records(const struct rb_js_stream *meta)
{
    return meta->store != NULL &&
           rb_msgstore_subject_count(meta->store, RB_S(">")) >
               rb_msgstore_subject_count(meta->store, RB_S(RB_JS_SERVER_SUBJECT ">"));
}

static void tell_copy(struct rb_js_takeover *takeover, const struct rb_js_stream *stream)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const struct rb_slice account = stream->account->ledger->name;
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    key_of(stream, key);
    json_t *const copy = member(takeover->found, rb_slice_text(key), json_object);
    (void)json_object_set_new(copy, "used", json_boolean(state.messages > 0 || state.last_ns > 0));
    (void)json_object_set_new(copy, "account",
                              json_stringn_nocheck((const char *)account.ptr, account.len));
    (void)json_object_set_new(
        copy, "name", json_stringn_nocheck((const char *)stream->name.ptr, stream->name.len));
}

static void tell_streams(struct rb_js *js, struct rb_js_takeover *takeover)
{
    pthread_mutex_lock(&takeover->lock);
    RB_LIST_EACH (const struct rb_js_account, account, &js->accounts.all, link) {
        RB_LIST_EACH (const struct rb_js_stream, stream, &account->streams, link) {
            if (is_copy(stream)) {
                tell_copy(takeover, stream);
                continue;
            }
            takeover->has_streams |= !account->hidden || has_records(stream);
            json_t *subjects =
                account->hidden ? NULL
                                : member(member(takeover->own, account->ledger->name, json_object),
                                         stream->name, json_array);
            for (uint32_t i = 0; subjects != NULL && i < stream->config->subjects.count; i++) {
                const struct rb_slice subject = stream->config->subjects.items[i];
                (void)json_array_append_new(
                    subjects, json_stringn_nocheck((const char *)subject.ptr, subject.len));
            }
        }
    }
    pthread_mutex_unlock(&takeover->lock);
}

/* ---- DROPS ---- */

/* True: the names of dropped streams are free. */
static bool has_dropped(struct rb_js *js)
{
    const bool all = rb_list_empty(&js->streams->dropped);
    js->taking->due_ns = all ? js->taking->due_ns : js->now_ns + WAIT_NS;
    return all;
}

static bool drop_copies(struct rb_js *js)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const json_t *const unwanted = js->taking->takeover->found;
    uint32_t count = json_object_size(unwanted) == 0 ? FINISHING_MAX : 0;
    RB_JS_EACH_STREAM (stream, js) {
        if (count < FINISHING_MAX && is_copy(stream)) {
            key_of(stream, key);
            if (json_object_get(unwanted, key) != nullptr) {
                rb_js_stream_drop(stream);
                count++;
            }
        }
    }
    return has_dropped(js);
}

/* ---- IMPORTS ---- */

/* False: the item is to be taken again. */
static bool take_item(struct rb_js *js, const struct rb_js_import_item *item)
{
    struct rb_js_taking *taking = js->taking;
    if (item->step == RB_JS_IMPORT_BEGIN) {
        taking->current = rb_js_import_begin(js, &item->begin);
        if (taking->current == NULL) {
            rb_js_takeover_fail(taking->takeover, "memory was refused for a stream of nats-server");
        }
        return true;
    }
    if (!rb_js_import_take(taking->current, item)) {
        return false;
    }
    if (item->step == RB_JS_IMPORT_END) {
        rb_list_append(&taking->finishing, &taking->current->link);
        taking->finishing_count++;
        taking->takeover->made_count++;
        taking->current = NULL;
    }
    return true;
}

static bool may_take(const struct rb_js_taking *taking)
{
    return taking->takeover->phase == RB_JS_TAKEOVER_IMPORTS &&
           (taking->current == NULL ? taking->finishing_count < FINISHING_MAX
                                    : rb_js_import_ready(taking->current));
}

/* Sets when the next turn is due. True: the pipe has ended. */
static bool take_items(struct rb_js *js, struct rb_pass *pass)
{
    struct rb_js_taking *taking = js->taking;
    struct rb_js_pipe *pipe = &taking->takeover->pipes[js->options.home];
    bool ended = false;
    while (rb_pass_goes_on(pass)) {
        if (taking->items.len == 0) {
            taking->items = rb_js_pipe_peek(pipe, &ended);
        }
        if (taking->items.len == 0) {
            return ended;
        }
        if (taking->current != NULL && taking->current->stage == RB_JS_IMPORT_CLEANS &&
            rb_js_import_finish(taking->current)) {
            continue;
        }
        if (!may_take(taking) || rb_msgstore_home_behind(js->store_home) > BEHIND_BYTES) {
            taking->due_ns = js->now_ns + WAIT_NS;
            return false;
        }
        struct rb_js_import_item item = { RB_JS_IMPORT_READ, .read.step = RB_NATSSTORE_STORED };
        for (uint32_t i = 0;
             i < ITEMS_MAX && item.step == RB_JS_IMPORT_READ &&
             item.read.step == RB_NATSSTORE_STORED && taking->items.len > 0 && may_take(taking);
             i++) {
            struct rb_slice rest = taking->items;
            rb_js_import_item_read(&rest, &item);
            if (take_item(js, &item)) {
                taking->items = rest;
            }
        }
        if (taking->items.len == 0) {
            rb_js_pipe_release(pipe);
        }
    }
    taking->due_ns = js->now_ns;
    return false;
}

/* A spare copy has neither consumers nor limits, so no start may serve it. A start drops the streams that the marker
 * lists, but the commit empties that list. So the home drops the copy's stream before the commit, and keeps its files. */
static void keep_saved(struct rb_js_taking *taking, struct rb_js_import *import)
{
    if (import->take->kind != RB_JS_TAKE_SPARE) {
        rb_list_append(&taking->saved, &import->link);
        return;
    }
    if (import->stream != nullptr) {
        rb_js_spare_make(import->stream);
    }
    rb_js_import_free(import);
}

/* True: all streams of the home are durable, and the log has recorded that those of its spare copies are dropped. */
static bool import_streams(struct rb_js *js)
{
    struct rb_js_taking *taking = js->taking;
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    if (js->space.full) {
        rb_js_takeover_fail(
            taking->takeover,
            "too little room to take over nats-server's store: the disk of \"%s\" is full",
            taking->takeover->options.directory);
        return false;
    }
    rb_js_reserve_open(js, true);
    const bool ended = take_items(js, &pass);
    RB_LIST_EACH_SAFE (struct rb_js_import, import, &taking->finishing, link) {
        const uint64_t due_ns = js->now_ns + (rb_js_import_finish(import) ? 0 : WAIT_NS);
        taking->due_ns = due_ns < taking->due_ns ? due_ns : taking->due_ns;
        if (import->stage == RB_JS_IMPORT_SAVED) {
            rb_list_remove(&import->link);
            keep_saved(taking, import);
            taking->finishing_count--;
        }
    }
    rb_js_reserve_open(js, false);
    return ended && taking->finishing_count == 0 && has_dropped(js);
}

/* ---- OPENS ---- */

static void open_taken(struct rb_js_stream *stream, const struct rb_js_take *take)
{
    const json_t *const holders = json_object_get(take->stream, "holders");
    rb_assert(take->kind != RB_JS_TAKE_SPARE);
    for (size_t i = 0; i < json_array_size(holders); i++) {
        rb_js_spare_name_holder(stream,
                                rb_slice_text(json_string_value(json_array_get(holders, i))));
    }
    rb_js_stream_opened(stream);
}

static bool open_streams(struct rb_js *js)
{
    struct rb_js_taking *taking = js->taking;
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    while (!rb_list_empty(&taking->saved) && rb_pass_goes_on(&pass)) {
        struct rb_js_import *import =
            RB_CONTAINER(rb_list_pop(&taking->saved), struct rb_js_import, link);
        if (import->stream != NULL) {
            open_taken(import->stream, import->take);
        }
        rb_js_import_free(import);
    }
    taking->due_ns = js->now_ns;
    js->assigning->awaits_records = js->meta != NULL;
    return rb_list_empty(&taking->saved);
}

/* ---- SERVES ---- */

/* A single server has nothing that could take a stream or consumer away. */
static bool look_for_streams(struct rb_js *js)
{
    struct rb_js_taking *taking = js->taking;
    struct rb_js_takeover *const takeover = taking->takeover;
    const uint32_t count = js->meta == NULL ? 0 : takeover->take_count;
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    while (taking->served_count < count && rb_pass_goes_on(&pass)) {
        const struct rb_js_take *const take = &takeover->takes[taking->served_count++];
        if (take->home == js->options.home && take->kind == RB_JS_TAKE_WHOLE) {
            takeover->unserved_count += rb_js_compare_served(js, take->stream);
        }
    }
    taking->due_ns = js->now_ns;
    return taking->served_count == count;
}

/* ---- the turn ---- */

/* True: the home is done with the phase. */
static bool run_phase(struct rb_js *js, enum rb_js_takeover_phase phase)
{
    switch (phase) {
    case RB_JS_TAKEOVER_STARTS:
        if (!has_dropped(js)) {
            return false;
        }
        tell_streams(js, js->taking->takeover);
        return true;
    case RB_JS_TAKEOVER_EXCHANGES:
    case RB_JS_TAKEOVER_ENDED:
        rb_js_exchange_turn(js);
        return false;
    case RB_JS_TAKEOVER_DROPS:
        return drop_copies(js);
    case RB_JS_TAKEOVER_IMPORTS:
        return import_streams(js);
    case RB_JS_TAKEOVER_OPENS:
        return open_streams(js);
    case RB_JS_TAKEOVER_SERVES:
        return !js->assigning->awaits_records && look_for_streams(js);
    case RB_JS_TAKEOVER_DECLINED:
    case RB_JS_TAKEOVER_FAILED:
        break;
    }
    return false;
}

bool rb_js_takeover_turn(struct rb_js *js)
{
    struct rb_js_takeover *takeover = js->homes->takeover;
    if (takeover == NULL || !js->ready_to_serve || js->close_begun ||
        rb_js_home_retires(js->homes, js->options.home)) {
        return false;
    }
    const enum rb_js_takeover_phase phase = takeover->phase;
    if ((phase == RB_JS_TAKEOVER_ENDED && !takeover->awaits) || phase == RB_JS_TAKEOVER_DECLINED) {
        rb_js_takeover_end(js);
        return false;
    }
    if (js->taking == NULL) {
        js->taking = rb_alloc(js->budget, sizeof(*js->taking));
        if (js->taking == NULL) {
            rb_js_takeover_fail(takeover, "%s", rb_err_text(RB_ERR_MEMORY));
            return false;
        }
        js->taking->takeover = takeover;
        rb_list_init(&js->taking->finishing);
        rb_list_init(&js->taking->saved);
    }
    js->taking->due_ns = UINT64_MAX;
    if (js->taking->done != phase + 1u && run_phase(js, phase)) {
        js->taking->done = phase + 1u;
        rb_js_takeover_reach(takeover);
    }
    return js->taking->due_ns == js->now_ns;
}

uint64_t rb_js_takeover_due(const struct rb_js *js)
{
    return js->taking == NULL || js->close_begun ? UINT64_MAX : js->taking->due_ns;
}

void rb_js_takeover_end(struct rb_js *js)
{
    struct rb_js_taking *taking = js->taking;
    if (taking == NULL) {
        return;
    }
    rb_js_exchange_end(js);
    rb_js_import_free(taking->current);
    rb_list_splice(&taking->saved, &taking->finishing);
    for (struct rb_list *link; (link = rb_list_pop(&taking->saved)) != NULL;) {
        rb_js_import_free(RB_CONTAINER(link, struct rb_js_import, link));
    }
    rb_free(js->budget, taking, sizeof(*taking));
    js->taking = NULL;
}
