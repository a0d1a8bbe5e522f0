/* direct_listen.c - subscriptions for $JS.API.DIRECT.GET: those of a stream, and those of the origin for which
 * a mirror answers. All that answer for one name are a queue group, so a client gets the nearest.
 *
 * 1. A mirror's leader answers for its origin once it has caught up. Not for an origin that promises
 *    its readers the latest value.
 * 2. Each replica of a mirror answers for an origin that is missing or offline.
 * 3. A mirror of an external stream never takes the name of a local one.
 * 4. Where only the leader answers, a planned change leaves no gap: the former leader answers until the next one
 *    listens, and the heir of an object store answers before it leads. Both confirm each answer by read after write.
 */
#include <stdio.h>
#include <string.h>

#include "core/account/account.h"
#include "js/api/api_inside.h"
#include "js/api/direct_confirm.h"
#include "js/backup/backup.h"
#include "js/control/control.h"
#include "js/handover/handover.h"
#include "js/meta/meta.h"
#include "js/stream/metadata.h"
#include "js/stream/rules.h"
#include "js/leader/mqtt_fence.h"

#define SUBJECTS 4 /* with and without a subject at the end, with and without domain */
#define KEY_MAX (RB_JS_NAME_MAX + 2)

/* The subjects of one stream. */
struct direct {
    struct rb_list link; /* in api->directs */
    struct rb_js_stream *stream;
    struct rb_slice key; /* key_of(); allocated */
    uint32_t name_len;   /* in its subjects */
    struct rb_internal_sub internals[SUBJECTS];
    uint32_t listening;
    struct rb_js_confirm confirm;
};

/* The part of the subject after the stream's name; may be empty. */
static struct rb_slice subject_behind(const struct direct *direct, struct rb_slice subject)
{
    static const char words[] = ".DIRECT.GET.";
    const uint8_t *at = memmem(subject.ptr, subject.len, words, sizeof(words) - 1);
    size_t ahead = (size_t)(at - subject.ptr) + sizeof(words) - 1 + direct->name_len;
    return ahead < subject.len ? rb_slice_of(subject.ptr + ahead + 1, subject.len - ahead - 1)
                               : rb_slice_of(NULL, 0);
}

/* No name of a stream has a dot. */
static struct rb_slice key_of(const struct rb_js_stream *stream, bool for_origin, char out[KEY_MAX])
{
    (void)snprintf(out, KEY_MAX, "%.*s%s", RB_S_ARG(stream->name), for_origin ? "." : "");
    return rb_slice_text(out);
}

static struct direct *find(const struct rb_js_api *api, struct rb_slice key)
{
    return rb_map_find(&api->direct_map, rb_slice_hash(key), key);
}

/* Clients look an object up with a direct get, and then read its chunks from the leader. A follower's answer would
 * save nothing, and might name no object, or one whose chunks are gone. An MQTT session must not wait for a silent
 * replica: each server that takes itself for the leader gets its request. */
static bool answers(const struct rb_js_stream *stream)
{
    bool leader_only = stream->traits.objects || stream->traits.mqtt;
    return stream->config->allow_direct && (rb_js_stream_leads(stream) || !leader_only);
}

/* Rule 4. */
static bool listens(const struct rb_js_stream *stream)
{
    return answers(stream) ||
           (stream->config->allow_direct && stream->traits.objects && stream->lead.heir != NULL);
}

static void take_deferred(struct rb_js_account *account, struct rb_js_stream *stream,
                          struct rb_slice key, const struct rb_msg *msg)
{
    const struct direct *direct = find(account->api, key);
    if (direct != NULL) {
        rb_js_direct_request(direct->stream, subject_behind(direct, msg->subject), msg);
    } else { /* as for a request that arrives now */
        rb_js_send_status(account, msg->reply, RB_S(""), RB_S("503"), RB_S(""));
    }
}

static bool on_direct_get(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct direct *direct = ctx;
    struct rb_js_stream *stream = direct->stream;
    if (!stream->account->enabled || stream->phase == RB_JS_STREAM_OFFLINE) {
        return false;
    }
    if (msg->reply.len == 0) {
        return true;
    }
    rb_js_stream_works(stream, 0, msg->from);
    const struct rb_slice subject = subject_behind(direct, msg->subject);
    const bool is_deputy =
        stream->config->allow_direct && !answers(stream) && direct->key.len == stream->name.len;
    if ((stream->read_after_write || is_deputy) && stream->group.replica != NULL) {
        rb_js_confirm_get(&direct->confirm, stream, direct->key, msg, take_deferred);
    } else if (rb_js_is_settled(stream, subject) ||
               !rb_js_defer(stream, direct->key, msg, take_deferred)) {
        rb_js_direct_request(stream, subject, msg);
    }
    return true;
}

void rb_js_directs_init(struct rb_js_api *api)
{
    rb_list_init(&api->directs);
    rb_map_init(&api->direct_map, api->account->js->budget, 0, RB_MAP_SLICE(struct direct, key));
}

static void unlisten_direct(struct rb_js_api *api, struct direct *direct)
{
    for (uint32_t i = 0; i < direct->listening; i++) {
        rb_account_unlisten(api->account->account, &direct->internals[i]);
    }
    direct->listening = 0;
}

bool rb_js_direct_withdraw(struct rb_js_stream *stream)
{
    struct rb_js_api *const api = stream->account->api;
    struct direct *const direct = api == NULL ? NULL : find(api, stream->name);
    if (direct == NULL || !stream->replicated || rb_js_stream_leads(stream) ||
        rb_js_handover_waits(stream)) {
        return false;
    }
    const bool was_open = direct->listening > 0;
    unlisten_direct(api, direct);
    return was_open || rb_js_api_has_reads(stream);
}

static void close_direct(struct rb_js_api *api, struct direct *direct)
{
    unlisten_direct(api, direct);
    rb_js_confirm_deinit(&direct->confirm);
    (void)rb_map_remove(&api->direct_map, rb_map_hash_of(&api->direct_map, direct), direct);
    rb_list_remove(&direct->link);
    rb_slice_free(api->account->js->budget, &direct->key);
    rb_free(api->account->js->budget, direct, sizeof(*direct));
}

void rb_js_directs_close(struct rb_js_api *api)
{
    rb_js_gets_end(api, NULL);
    RB_LIST_EACH_SAFE (struct direct, direct, &api->directs, link) {
        close_direct(api, direct);
    }
    rb_map_deinit(&api->direct_map);
}

static enum rb_err listen(struct rb_js_api *api, struct direct *direct, struct rb_slice name)
{
    struct rb_slice domain = api->account->js->settings->domain;
    for (int i = 0; i < (domain.len > 0 ? SUBJECTS : 2); i++) {
        char subject[2 * RB_JS_NAME_MAX + 64];
        int len = snprintf(subject, sizeof(subject), "$JS.%.*s%sAPI.DIRECT.GET.%.*s%s",
                           i < 2 ? 0 : (int)domain.len, (const char *)domain.ptr, i < 2 ? "" : ".",
                           RB_S_ARG(name), i % 2 == 0 ? "" : ".>");
        struct rb_internal_sub *internal = &direct->internals[i];
        internal->take = on_direct_get;
        internal->ctx = direct;
        internal->set = &direct->stream->subs;
        internal->queue = direct->stream->traits.mqtt ? RB_S("") : RB_REPLICA_QUEUE;
        enum rb_err err =
            len >= (int)sizeof(subject)
                ? RB_ERR_INVALID
                : rb_js_listen(api->account, rb_slice_of(subject, (size_t)len), internal);
        if (err != RB_OK) {
            return err;
        }
        direct->listening++;
    }
    return RB_OK;
}

/* Makes `stream` answer, in place of any other stream of its name. */
static enum rb_err open_direct(struct rb_js_api *api, struct rb_js_stream *stream, bool for_origin)
{
    struct rb_budget *budget = api->account->js->budget;
    char text[KEY_MAX];
    const struct rb_slice key = key_of(stream, for_origin, text);
    const struct rb_slice name = for_origin ? stream->config->mirror->name : stream->name;
    struct direct *direct = find(api, key);
    if (direct != NULL && direct->stream == stream) {
        return direct->listening > 0 ? RB_OK : listen(api, direct, name);
    }
    if (direct != NULL) {
        close_direct(api, direct);
    }
    direct = rb_alloc(budget, sizeof(*direct));
    if (direct == NULL || !rb_slice_set(budget, &direct->key, key)) {
        rb_free(budget, direct, sizeof(*direct));
        return RB_ERR_MEMORY;
    }
    direct->stream = stream;
    direct->name_len = (uint32_t)name.len;
    rb_js_confirm_init(&direct->confirm);
    rb_list_append(&api->directs, &direct->link);
    enum rb_err err =
        rb_map_insert(&api->direct_map, rb_map_hash_of(&api->direct_map, direct), direct);
    if (err == RB_OK) {
        err = listen(api, direct, name);
    }
    if (err != RB_OK) {
        close_direct(api, direct);
    }
    return err;
}

static void close_for(struct rb_js_api *api, const struct rb_js_stream *stream, bool for_origin)
{
    char text[KEY_MAX];
    struct direct *direct = find(api, key_of(stream, for_origin, text));
    if (direct != NULL && direct->stream == stream) {
        close_direct(api, direct);
    }
}

/* ---- a mirror's origin ---- */

static bool wants_origin(const struct rb_js_stream_config *config)
{
    return config != NULL && config->mirror != NULL && config->mirror_direct &&
           rb_js_name_valid(config->mirror->name);
}

/* In the account's home, which knows all streams. */
static enum rb_js_origin_state state_of(struct rb_js_account *account,
                                        const struct rb_js_source_config *mirror)
{
    const struct rb_js_stream_config *origin = rb_js_config_of(account, mirror->name);
    const struct rb_js_assignment *assignment =
        rb_js_in_cluster(account->js) ? rb_js_assignment_find(account, mirror->name) : NULL;
    if (mirror->external != NULL) {
        return origin == NULL ? RB_JS_ORIGIN_SHARED : RB_JS_ORIGIN_ALONE;
    }
    if (origin != NULL && rb_js_reads_after_write(origin)) {
        return RB_JS_ORIGIN_ALONE; /* it has no answer rather than a mirror's */
    }
    if (origin == NULL || (assignment != NULL && rb_js_all_offline(account->js, assignment))) {
        return RB_JS_ORIGIN_GONE;
    }
    return rb_slice_starts(mirror->name, RB_S("OBJ_")) ? RB_JS_ORIGIN_ALONE : RB_JS_ORIGIN_SHARED;
}

static bool stands_in(const struct rb_js_stream *stream)
{
    /* Before its own record, that of the origin may be missing, too. */
    return wants_origin(stream->config) && !stream->unconfirmed &&
           (stream->gets.origin_state == RB_JS_ORIGIN_GONE ||
            (stream->gets.origin_state == RB_JS_ORIGIN_SHARED && stream->gets.has_caught_up &&
             rb_js_stream_leads(stream)));
}

static void stand_in(struct rb_js_stream *stream)
{
    struct rb_js_api *api = stream->account->api;
    if (api == NULL || !stream->gets.is_open) {
        return;
    }
    if (stands_in(stream)) {
        (void)open_direct(api, stream, true); /* or at the next look */
    } else {
        close_for(api, stream, true);
    }
}

static void take_origin_state(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_stream *stream = rb_js_stream_find(call->account, call->body);
    if (stream != NULL && stream->phase == RB_JS_STREAM_SERVING) {
        stream->gets.origin_state = (enum rb_js_origin_state)call->number;
        stand_in(stream);
    }
}

/* The body is a mirror's name. */
static void take_origin_question(struct rb_js *js, struct rb_js_call *call)
{
    const struct rb_js_stream_config *config = rb_js_config_of(call->account, call->body);
    struct rb_js_call answer = *call;
    answer.take = take_origin_state;
    answer.to = call->from;
    answer.number =
        wants_origin(config) ? state_of(call->account, config->mirror) : RB_JS_ORIGIN_ALONE;
    (void)rb_js_call_send(js, &answer);
}

void rb_js_direct_stand_in(struct rb_js_stream *stream)
{
    struct rb_js_account *account = stream->account;
    if (stream->gets.is_open && wants_origin(stream->config) && account->is_home) {
        stream->gets.origin_state = state_of(account, stream->config->mirror);
    } else if (stream->gets.is_open && wants_origin(stream->config)) {
        struct rb_js_call call = rb_js_call_to_account(account, take_origin_question);
        call.body = stream->name;
        (void)rb_js_call_send(account->js, &call);
    }
    stand_in(stream);
}

/* ---- a stream's own name ---- */

enum rb_err rb_js_direct_open(struct rb_js_stream *stream)
{
    struct rb_js_api *api = rb_js_api_of(stream->account);
    if (api == NULL) {
        return RB_ERR_MEMORY;
    }
    stream->gets.is_open = true;
    rb_js_direct_stand_in(stream);
    if (!listens(stream)) {
        close_for(api, stream, false);
        return RB_OK;
    }
    return open_direct(api, stream, false);
}

void rb_js_direct_follow(struct rb_js_stream *stream)
{
    if (stream->gets.is_open && !listens(stream) && !rb_js_handover_waits(stream) &&
        !rb_js_direct_withdraw(stream)) {
        close_for(stream->account->api, stream, false);
    }
}

enum rb_err rb_js_directs_reopen(struct rb_js_account *account)
{
    enum rb_err err = RB_OK;
    RB_LIST_EACH (struct rb_js_stream, stream, &account->streams, link) {
        if (err == RB_OK && stream->gets.is_open && listens(stream)) {
            err = open_direct(account->api, stream, false);
        }
        stand_in(stream);
    }
    return err;
}

void rb_js_direct_close(struct rb_js_stream *stream)
{
    struct rb_js_api *api = stream->account->api;
    if (api != NULL) {
        rb_js_gets_end(api, stream);
    }
    rb_js_message_gets_end(stream);
    rb_js_transfers_end(stream->account, stream);
    if (api != NULL) {
        close_for(api, stream, false);
        close_for(api, stream, true);
    }
}

static bool confirms(const struct rb_js_stream *stream, bool for_origin)
{
    char text[KEY_MAX];
    const struct direct *const direct =
        find(stream->account->api, key_of(stream, for_origin, text));
    return direct != NULL &&
           !(rb_list_empty(&direct->confirm.next) && rb_list_empty(&direct->confirm.covered));
}

bool rb_js_api_has_reads(const struct rb_js_stream *stream)
{
    const struct rb_js_account *const account = stream->account;
    if (rb_js_barrier_has(stream)) {
        return true;
    }
    return account->api != NULL && (rb_js_has_gets(account->api, stream) ||
                                    confirms(stream, false) || confirms(stream, true));
}

void rb_js_direct_stop(struct rb_js_stream *stream)
{
    if (stream->gets.is_open) {
        stream->gets.is_open = false;
        rb_js_direct_close(stream);
    }
}

static void stop_gets(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (cause == RB_JS_STOP_FOR_GOOD || !rb_js_handover_keeps_reads(stream)) {
        rb_js_direct_stop(stream);
    }
}

/* A follower that gets another store opens them again when it has caught up. */
static void close_gets(struct rb_js_stream *stream, struct rb_slice line)
{
    stream->gets.is_open = false;
    rb_js_direct_close(stream);
}

const struct rb_js_stream_part rb_js_gets_part = {
    .stop = stop_gets,
    .close = close_gets,
};
