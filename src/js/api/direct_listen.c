/* direct_listen.c - subscriptions for $JS.API.DIRECT.GET: those of a stream, and those of a missing or
 * offline origin for which a mirror answers. */
#include <stdio.h>
#include <string.h>

#include "core/account/account.h"
#include "js/api/api_inside.h"
#include "js/api/direct_confirm.h"
#include "js/backup/backup.h"
#include "js/control/control.h"
#include "js/meta/meta.h"
#include "js/stream/metadata.h"
#include "js/leader/mqtt_fence.h"

#define SUBJECTS 4 /* with and without a subject at the end, with and without domain */

/* The subjects of one stream. */
struct direct {
    struct rb_list link; /* in api->directs */
    struct rb_js_stream *stream;
    struct rb_slice name; /* the stream's, or that of the origin of a mirror; allocated */
    struct rb_internal_sub internals[SUBJECTS];
    uint32_t listening;
    struct rb_js_confirm confirm;
};

/* The part of the subject after the stream's name; may be empty. */
static struct rb_slice subject_behind(const struct direct *direct, struct rb_slice subject)
{
    static const char words[] = ".DIRECT.GET.";
    const uint8_t *at = memmem(subject.ptr, subject.len, words, sizeof(words) - 1);
    size_t ahead = (size_t)(at - subject.ptr) + sizeof(words) - 1 + direct->name.len;
    return ahead < subject.len ? rb_slice_of(subject.ptr + ahead + 1, subject.len - ahead - 1)
                               : rb_slice_of(NULL, 0);
}

static struct direct *find(const struct rb_js_api *api, struct rb_slice name)
{
    return rb_map_find(&api->direct_map, rb_slice_hash(name), name);
}

static void take_deferred(struct rb_js_account *account, struct rb_js_stream *stream,
                          struct rb_slice name, const struct rb_msg *msg)
{
    const struct direct *direct = find(account->api, name);
    if (direct != NULL) {
        rb_js_direct_request(direct->stream, subject_behind(direct, msg->subject), msg);
    } else { /* as for a request that arrives now */
        rb_js_send_status(account, msg->reply, RB_S(""), RB_S("503"), RB_S(""));
    }
}

static bool take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct direct *direct = ctx;
    struct rb_js_stream *stream = direct->stream;
    if (!stream->account->enabled || stream->phase == RB_JS_STREAM_OFFLINE) {
        return false;
    }
    if (msg->reply.len == 0) {
        return true;
    }
    if (stream->read_after_write && stream->group.replica != NULL) {
        rb_js_confirm_get(&direct->confirm, stream, msg, take_deferred);
    } else if (!rb_js_defer(stream, direct->name, msg, take_deferred)) {
        rb_js_direct_request(stream, subject_behind(direct, msg->subject), msg);
    }
    return true;
}

static bool direct_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(((const struct direct *)item)->name, key);
}

static uint64_t direct_hash(const void *item)
{
    return rb_slice_hash(((const struct direct *)item)->name);
}

void rb_js_directs_init(struct rb_js_api *api)
{
    rb_list_init(&api->directs);
    rb_map_init(&api->direct_map, api->account->js->budget, 0, direct_equal, direct_hash);
}

static void close_direct(struct rb_js_api *api, struct direct *direct)
{
    struct rb_account *account = api->account->account;
    for (uint32_t i = 0; i < direct->listening; i++) {
        rb_account_unlisten(account, &direct->internals[i]);
    }
    rb_js_confirm_deinit(&direct->confirm);
    (void)rb_map_remove(&api->direct_map, direct_hash(direct), direct);
    rb_list_remove(&direct->link);
    rb_slice_free(api->account->js->budget, &direct->name);
    rb_free(api->account->js->budget, direct, sizeof(*direct));
}

void rb_js_directs_close(struct rb_js_api *api)
{
    rb_js_gets_end(api, NULL);
    for (struct rb_list *at = api->directs.next, *next; at != &api->directs; at = next) {
        next = at->next;
        close_direct(api, RB_CONTAINER(at, struct direct, link));
    }
    rb_map_deinit(&api->direct_map);
}

static enum rb_err listen(struct rb_js_api *api, struct direct *direct)
{
    struct rb_slice domain = api->account->js->settings->domain;
    bool shared = (rb_js_in_cluster(api->account->js) && !direct->stream->traits.mqtt) ||
                  !rb_slice_equal(direct->name, direct->stream->name);
    for (int i = 0; i < (domain.len > 0 ? SUBJECTS : 2); i++) {
        char subject[2 * RB_JS_NAME_MAX + 64];
        int len = snprintf(subject, sizeof(subject), "$JS.%.*s%sAPI.DIRECT.GET.%.*s%s",
                           i < 2 ? 0 : (int)domain.len, (const char *)domain.ptr, i < 2 ? "" : ".",
                           RB_S_ARG(direct->name), i % 2 == 0 ? "" : ".>");
        struct rb_internal_sub *internal = &direct->internals[i];
        internal->take = take;
        internal->ctx = direct;
        internal->queue = shared ? RB_REPLICA_QUEUE : RB_S("");
        enum rb_err err = len >= (int)sizeof(subject)
                              ? RB_ERR_INVALID
                              : rb_account_listen(api->account->account,
                                                  rb_slice_of(subject, (size_t)len), internal);
        if (err != RB_OK) {
            return err;
        }
        direct->listening++;
    }
    return RB_OK;
}

/* Makes `stream` answer for `name`, in place of any other stream. */
static enum rb_err open_as(struct rb_js_api *api, struct rb_js_stream *stream, struct rb_slice name)
{
    struct rb_budget *budget = api->account->js->budget;
    struct direct *direct = find(api, name);
    if (direct != NULL) {
        direct->stream = stream;
        return RB_OK;
    }
    direct = rb_alloc(budget, sizeof(*direct));
    uint8_t *copy = rb_alloc(budget, name.len);
    if (direct == NULL || copy == NULL) {
        rb_free(budget, direct, sizeof(*direct));
        rb_free(budget, copy, name.len);
        return RB_ERR_MEMORY;
    }
    memcpy(copy, name.ptr, name.len);
    direct->stream = stream;
    direct->name = rb_slice_of(copy, name.len);
    rb_js_confirm_init(&direct->confirm);
    rb_list_append(&api->directs, &direct->link);
    enum rb_err err = rb_map_insert(&api->direct_map, direct_hash(direct), direct);
    if (err == RB_OK) {
        err = listen(api, direct);
    }
    if (err != RB_OK) {
        close_direct(api, direct);
    }
    return err;
}

/* Removes all subscriptions of `stream`, except those for its own name if `keep_own`. */
static void close_all(struct rb_js_api *api, const struct rb_js_stream *stream, bool keep_own)
{
    for (struct rb_list *at = api->directs.next, *next; at != &api->directs; at = next) {
        struct direct *direct = RB_CONTAINER(at, struct direct, link);
        next = at->next;
        if (direct->stream == stream && !(keep_own && rb_slice_equal(direct->name, stream->name))) {
            close_direct(api, direct);
        }
    }
}

/* In the account's home. An origin with read after write has no answer rather than a mirror's. */
static bool is_gone(const struct rb_js_account *account, struct rb_slice name)
{
    const struct rb_js_assignment *origin = rb_js_assignment_find(account, name);
    return origin == NULL || (rb_js_all_offline(account->js, origin) &&
                              !rb_js_reads_after_write(&origin->doc->config));
}

static bool may_stand_in(const struct rb_js_stream_config *config)
{
    return config != NULL && config->mirror != NULL && config->mirror->external == NULL &&
           config->mirror_direct;
}

/* True if a mirror answers for its origin, because that does not exist or its servers are down. */
static bool stands_in(const struct rb_js_stream *stream)
{
    struct rb_js_account *account = stream->account;
    if (!may_stand_in(stream->config) || stream->unconfirmed) {
        return false; /* before its own record, that of the origin may be missing, too */
    }
    struct rb_slice origin = stream->config->mirror->name;
    if (!rb_js_in_cluster(account->js)) {
        return rb_js_stream_any(account, origin) == NULL &&
               rb_js_other_home(account, origin) == RB_JS_NO_HOME;
    }
    return account->is_home ? is_gone(account, origin) : stream->origin_gone;
}

static void stand_in(struct rb_js_stream *stream)
{
    struct rb_js_api *api = stream->account->api;
    if (api == NULL || !stream->reads || stream->config->mirror == NULL) {
        return;
    }
    struct direct *direct = find(api, stream->config->mirror->name);
    bool stands = stands_in(stream);
    if (direct == NULL && stands) {
        (void)open_as(api, stream, stream->config->mirror->name); /* or at the next look */
    } else if (direct != NULL && direct->stream == stream && !stands &&
               !rb_slice_equal(direct->name, stream->name)) {
        close_direct(api, direct);
    }
}

static void take_origin_state(struct rb_js *js, struct rb_js_call *call)
{
    struct rb_js_stream *stream = rb_js_stream_find(call->account, call->body);
    if (stream != NULL && stream->phase == RB_JS_STREAM_SERVING) {
        stream->origin_gone = call->number != 0;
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
    answer.number = may_stand_in(config) && is_gone(call->account, config->mirror->name);
    (void)rb_js_call_send(js, &answer);
}

static void ask_about_origin(const struct rb_js_stream *stream)
{
    const struct rb_js_account *account = stream->account;
    if (stream->reads && may_stand_in(stream->config) && rb_js_in_cluster(account->js) &&
        !account->is_home) {
        struct rb_js_call call = rb_js_call_to_account(account, take_origin_question);
        call.body = stream->name;
        (void)rb_js_call_send(account->js, &call);
    }
}

void rb_js_direct_stand_in(struct rb_js_stream *stream)
{
    ask_about_origin(stream);
    stand_in(stream);
}

/* Clients look an object up with a direct get, and then read its chunks from the leader. A follower's answer would
 * save nothing, and might name no object, or one whose chunks are gone. A follower cannot confirm a read while its
 * leader may be of release 0.2.0. An MQTT session must not wait for a silent replica: each server that takes itself
 * for the leader gets its request. */
static bool answers(const struct rb_js_stream *stream)
{
    bool leader_only = stream->traits.objects || stream->traits.mqtt ||
                       (stream->read_after_write && !rb_js_metadata_usable(stream->account->js));
    return stream->config->allow_direct && (rb_js_stream_leads(stream) || !leader_only);
}

enum rb_err rb_js_direct_open(struct rb_js_stream *stream)
{
    struct rb_js_api *api = rb_js_api_of(stream->account);
    if (api == NULL) {
        return RB_ERR_MEMORY;
    }
    stream->reads = true;
    ask_about_origin(stream);
    close_all(api, stream, answers(stream));
    enum rb_err err = RB_OK;
    if (answers(stream)) {
        err = open_as(api, stream, stream->name);
    }
    if (err == RB_OK && stands_in(stream) && find(api, stream->config->mirror->name) == NULL) {
        err = open_as(api, stream, stream->config->mirror->name);
    }
    return err;
}

enum rb_err rb_js_directs_reopen(struct rb_js_account *account)
{
    enum rb_err err = RB_OK;
    RB_LIST_EACH (struct rb_js_stream, stream, &account->streams, link) {
        if (err == RB_OK && stream->reads && answers(stream)) {
            err = open_as(account->api, stream, stream->name);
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
        close_all(api, stream, false);
    }
}
