/* source_set.c - the set of a stream's mirror and sources: created and ended by its configuration,
 * shown in stream info. */
#include <stdio.h>

#include "base/duration.h"
#include "base/map.h"
#include "base/steps.h"
#include "js/doc/short_hash.h"
#include "js/source/source_inside.h"
#include "js/state/state.h"
#include "js/stream/growth.h"
#include "proto/transform.h"
#include "ringbus/check.h"

#define ARENA_BYTES 1024
#define MADE_AT_ONCE 64u /* more sources are created in slices */
#define MAKE_STEPS 8u    /* steps of a chore for creating a source */
#define DROP_STEPS 8u /* steps for ending one, whose origin gets a request to delete the consumer */

static struct rb_js_source *of_stream(struct rb_list *link)
{
    return RB_CONTAINER(link, struct rb_js_source, of_stream);
}

static struct rb_slice key_of(const struct rb_js_source_config *config)
{
    return rb_slice_of(config, sizeof(*config));
}

static bool equal_config(const void *item, struct rb_slice key)
{
    return rb_doc_equal(&rb_js_source_config_type, item, key.ptr);
}

static bool equal_source(const void *item, struct rb_slice key)
{
    return equal_config(((const struct rb_js_source *)item)->config, key);
}

static uint64_t hash_source(const void *item)
{
    return rb_js_source_config_hash(((const struct rb_js_source *)item)->config);
}

static enum rb_js_source_role role_in(const struct rb_js_stream *stream)
{
    return stream->config->mirror != NULL ? RB_JS_MIRROR : RB_JS_SOURCE;
}

static struct rb_js_source *find(const struct rb_js_stream *stream,
                                 const struct rb_js_source_config *config)
{
    struct rb_js_source *source =
        stream->sources == NULL
            ? NULL
            : rb_map_find(&stream->sources->map, rb_js_source_config_hash(config), key_of(config));
    return source != NULL && source->role == role_in(stream) ? source : NULL;
}

static bool go_on_making(struct rb_chore *chore, uint32_t steps);

/* False: memory refused. */
static bool need_set(struct rb_js_stream *stream)
{
    struct rb_budget *const budget = stream->budget;
    if (stream->sources == NULL &&
        (stream->sources = rb_alloc(budget, sizeof(*stream->sources))) != NULL) {
        stream->sources->stream = stream;
        rb_chore_init(&stream->sources->making, "making sources", go_on_making);
        rb_timer_init(&stream->sources->retry.timer, RB_JS_TIMER_SOURCES);
        stream->sources->retry.owner = stream;
        rb_list_init(&stream->sources->list);
        rb_map_init(&stream->sources->map, budget, 0, RB_MAP_BY(equal_source, hash_source));
    }
    return stream->sources != NULL;
}

void rb_js_source_free(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    (void)rb_map_remove(&source->stream->sources->map, hash_source(source), source);
    rb_js_source_unlisten(source);
    rb_wheel_disarm(&js->wheel, &source->alarm.timer);
    rb_list_remove(&source->of_account);
    rb_list_remove(&source->of_stream);
    for (uint32_t i = 0; i < source->config->subject_transforms.count; i++) {
        rb_transform_destroy(source->transforms[i]);
    }
    rb_arena_destroy(source->arena);
    rb_free(source->stream->budget, source, sizeof(*source));
}

static void end(struct rb_js_source *source, bool drop)
{
    if (source->state == RB_JS_SOURCE_ENDED) {
        return;
    }
    rb_js_source_unlisten(source);
    rb_wheel_disarm(&rb_js_source_js(source)->wheel, &source->alarm.timer);
    if (drop) {
        rb_js_source_give_up(source);
    }
    source->state = RB_JS_SOURCE_ENDED;
    (void)rb_map_remove(&source->stream->sources->map, hash_source(source), source);
    if (source->applied == source->proposed) {
        rb_js_source_free(source);
    }
}

static struct rb_slice joined(struct rb_arena *arena, const struct rb_js_source_config *config,
                              bool destination)
{
    const struct rb_js_transform *items = config->subject_transforms.items;
    uint32_t count = config->subject_transforms.count;
    size_t len = 1;
    for (uint32_t i = 0; i < count; i++) {
        len += (destination ? items[i].dest.len : items[i].src.len) + 2;
    }
    uint8_t *text = rb_arena_take(arena, len);
    if (text == NULL) {
        return rb_slice_of(NULL, 0);
    }
    struct rb_writer out = rb_writer_over(text, len);
    for (uint32_t i = 0; i < count; i++) {
        struct rb_slice part = destination ? items[i].dest : items[i].src;
        if (i > 0) {
            rb_write_u8(&out, '\f');
        }
        rb_write_slice(&out, part.len == 0 ? RB_S(">") : part);
    }
    return rb_slice_of(text, rb_writer_len(&out));
}

static void put_hash(struct rb_writer *out, struct rb_slice before, struct rb_slice text)
{
    char hash[RB_JS_SHORT_HASH_LEN + 1];
    (void)rb_js_short_hash(text, hash);
    rb_write_slice(out, before);
    rb_write_slice(out, rb_slice_of(hash, RB_JS_SHORT_HASH_LEN));
}

bool rb_js_source_key(const struct rb_js_source_config *config, struct rb_arena *arena,
                      struct rb_js_source_header *key)
{
    size_t cap = config->name.len + sizeof(":hash5678:C=hash5678");
    uint8_t *text = rb_arena_take(arena, cap);
    if (text == NULL) {
        return false;
    }
    struct rb_writer out = rb_writer_over(text, cap);
    rb_write_slice(&out, config->name);
    if (config->external != NULL) {
        put_hash(&out, RB_S(":"), config->external->api);
    }
    if (config->consumer != NULL) {
        put_hash(&out, RB_S(":C="), config->consumer->name);
    }
    key->origin = rb_slice_of(text, rb_writer_len(&out));
    key->filter = config->filter_subject.len > 0 ? config->filter_subject : RB_S(">");
    key->destination = RB_S(">");
    if (config->subject_transforms.count > 0) {
        key->filter = joined(arena, config, false);
        key->destination = joined(arena, config, true);
    }
    return key->filter.len > 0 && key->destination.len > 0;
}

static bool compile(struct rb_js_source *source)
{
    const struct rb_js_source_config *config = source->config;
    const struct rb_js_transform *items = config->subject_transforms.items;
    uint32_t count = config->subject_transforms.count;
    source->transforms = rb_arena_take(source->arena, (count + 1) * sizeof(*source->transforms));
    for (uint32_t i = 0; source->transforms != NULL && i < count; i++) {
        if (rb_js_transform_compile(items[i].src, items[i].dest, &source->transforms[i]) != RB_OK) {
            return false;
        }
    }
    return source->transforms != NULL;
}

static void link_source(struct rb_js_source *source)
{
    struct rb_js_account *const account = source->stream->account;
    account->ledger->source_homes |= UINT64_C(1) << account->js->options.home;
    rb_list_append(&account->sources, &source->of_account);
}

static enum rb_err make(struct rb_js_stream *stream, const struct rb_js_source_config *config)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_source *source = rb_alloc(stream->budget, sizeof(*source));
    if (source == NULL) {
        return RB_ERR_MEMORY;
    }
    source->stream = stream;
    source->role = role_in(stream);
    source->made_ns = js->now_ns;
    rb_timer_init(&source->alarm.timer, RB_JS_TIMER_SOURCE);
    source->alarm.owner = source;
    if (rb_arena_create(ARENA_BYTES, &source->arena) != RB_OK) {
        rb_free(stream->budget, source, sizeof(*source));
        return RB_ERR_MEMORY;
    }
    struct rb_js_source_config *copy = rb_arena_take(source->arena, sizeof(*copy));
    if (copy == NULL || !rb_doc_copy(source->arena, &rb_js_source_config_type, config, copy)) {
        rb_arena_destroy(source->arena);
        rb_free(stream->budget, source, sizeof(*source));
        return RB_ERR_MEMORY;
    }
    source->config = copy;
    link_source(source);
    rb_list_append(&stream->sources->list, &source->of_stream);
    if (!compile(source) || !rb_js_source_key(source->config, source->arena, &source->key) ||
        rb_map_insert(&stream->sources->map, hash_source(source), source) != RB_OK) {
        if (source->transforms == NULL) {
            copy->subject_transforms.count = 0; /* prevents that they are freed */
        }
        rb_js_source_free(source);
        return RB_ERR_MEMORY;
    }
    source->try_ns = js->now_ns;
    rb_js_source_arm(source, js->now_ns);
    return RB_OK;
}

/* Ends sources that are no longer configured. */
static enum rb_err end_others(struct rb_js_stream *stream)
{
    struct rb_list *all = &stream->sources->list;
    enum rb_err err = RB_OK;
    struct rb_map configured;
    rb_map_init(&configured, stream->budget, 0, RB_MAP_BY(equal_config, rb_js_source_config_hash));
    for (uint32_t n = 0; err == RB_OK && n < rb_js_source_count(stream->config); n++) {
        const struct rb_js_source_config *const config = rb_js_nth_source(stream->config, n);
        err =
            rb_map_insert(&configured, rb_js_source_config_hash(config), (void *)(uintptr_t)config);
    }
    for (struct rb_list *link = all->next, *next; link != all && err == RB_OK; link = next) {
        struct rb_js_source *source = of_stream(link);
        next = link->next;
        if (source->role != role_in(stream) ||
            rb_map_find(&configured, rb_js_source_config_hash(source->config),
                        key_of(source->config)) == NULL) {
            end(source, true);
        }
    }
    rb_map_deinit(&configured);
    return err;
}

/* Creates up to `most` missing sources, continuing where it stopped. True: more can follow at once. */
static bool make_some(struct rb_js_stream *stream, uint32_t most)
{
    struct rb_js *const js = stream->account->js;
    uint32_t *at = &stream->sources->made;
    for (uint32_t i = 0; i < most && *at < rb_js_source_count(stream->config); i++) {
        const struct rb_js_source_config *const config = rb_js_nth_source(stream->config, *at);
        rb_steps_take(1);
        if (find(stream, config) == NULL &&
            (!rb_js_has_memory(js, RB_JS_ORDINARY, false, *at * sizeof(struct rb_js_source)) ||
             make(stream, config) != RB_OK)) {
            (void)rb_js_growth_report(stream, RB_GROWTH_STREAMS, RB_ERR_MEMORY);
            rb_wheel_arm(&js->wheel, &stream->sources->retry.timer, js->now_ns + RB_SECOND_NS);
            return false;
        }
        (*at)++;
    }
    return *at < rb_js_source_count(stream->config);
}

static bool go_on_making(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_stream *stream = RB_CONTAINER(chore, struct rb_js_sources, making)->stream;
    return stream->phase != RB_JS_STREAM_DELETING && make_some(stream, steps / MAKE_STEPS + 1);
}

static void stop_making(struct rb_js_sources *sources)
{
    rb_chore_cancel(&sources->making);
    rb_wheel_disarm(&sources->stream->account->js->wheel, &sources->retry.timer);
}

void rb_js_sources_timer(struct rb_js_stream *stream)
{
    rb_chores_add(&stream->account->js->core->chores, &stream->sources->making);
}

enum rb_err rb_js_sources_configure(struct rb_js_stream *stream)
{
    if (stream->sources == NULL && rb_js_source_count(stream->config) == 0) {
        return RB_OK;
    }
    if (!need_set(stream)) {
        return RB_ERR_MEMORY;
    }
    stream->sources->made = 0;
    enum rb_err err = end_others(stream);
    if (err == RB_OK && make_some(stream, MADE_AT_ONCE)) {
        rb_chores_add(&stream->account->js->core->chores, &stream->sources->making);
    }
    return err;
}

static void stop_sources(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (cause == RB_JS_STOP_FOR_GOOD && !stream->account->js->closing) {
        return; /* they end in slices, by rb_js_sources_drop() */
    }
    stream->gets.has_caught_up = false;
    if (stream->sources == NULL) {
        return;
    }
    stop_making(stream->sources);
    RB_LIST_EACH_SAFE (struct rb_js_source, source, &stream->sources->list, of_stream) {
        end(source, false);
    }
}

bool rb_js_sources_drop(struct rb_js_stream *stream, uint32_t steps)
{
    if (stream->sources == NULL) {
        return false;
    }
    struct rb_list *all = &stream->sources->list;
    for (uint32_t i = 0; i <= steps / DROP_STEPS && !rb_list_empty(all); i++) {
        struct rb_js_source *source = of_stream(all->next);
        rb_steps_take(DROP_STEPS);
        rb_js_source_unlisten(source);
        rb_js_source_give_up(source);
        rb_js_source_free(source);
    }
    return !rb_list_empty(all);
}

/* Nothing may be in flight, or nothing in flight ever returns. */
static void free_sources(struct rb_js_stream *stream)
{
    if (stream->sources == NULL) {
        return;
    }
    struct rb_list *all = &stream->sources->list;
    stop_making(stream->sources);
    while (!rb_list_empty(all)) {
        rb_js_source_free(of_stream(all->next));
    }
    rb_map_deinit(&stream->sources->map);
    rb_free(stream->budget, stream->sources, sizeof(*stream->sources));
    stream->sources = NULL;
}

void rb_js_sources_resume(struct rb_js_stream *stream)
{
    if (stream->sources == NULL) {
        return;
    }
    RB_LIST_EACH (struct rb_js_source, source, &stream->sources->list, of_stream) {
        rb_js_source_again(source, 0);
    }
}

static void wake_here(struct rb_js_account *account, struct rb_slice origin)
{
    RB_LIST_EACH (struct rb_js_source, source, &account->sources, of_account) {
        struct rb_js_stream *stream = source->stream;
        if (source->config->external != NULL || !rb_slice_equal(source->config->name, origin)) {
            continue;
        }
        source->failures = 0;
        rb_js_source_again(source, 0);
        if (stream->gets.is_open && stream->config->mirror_direct) {
            (void)account->js->api.direct_open(stream); /* its origin may have changed */
        }
    }
}

static void take_wake(struct rb_js *js, struct rb_js_call *call)
{
    if (!js->closing) {
        wake_here(call->account, call->body);
    }
}

void rb_js_sources_wake(struct rb_js_account *account, struct rb_slice origin)
{
    struct rb_js *js = account->js;
    const struct rb_js_call call = { .take = take_wake,
                                     .account_name = account->ledger->name,
                                     .body = origin };
    wake_here(account, origin);
    rb_js_call_send_all(js, call,
                        account->ledger->source_homes & ~(UINT64_C(1) << js->options.home));
}

const struct rb_js_source_config *rb_js_source_watch(const struct rb_js_stream *stream, uint32_t n,
                                                     uint64_t *ret_lag, int64_t *ret_active_ns)
{
    const struct rb_js_source_config *config = rb_js_nth_source(stream->config, n);
    const struct rb_js_source *source = find(stream, config);
    *ret_lag = source == NULL ? 0 : source->lag + source->proposed - source->applied;
    /* Never 0, as in nats-server, though the clock stands still within a turn. */
    *ret_active_ns = source != NULL && source->heard
                         ? (int64_t)(stream->account->js->now_ns - source->heard_ns) + 1
                         : -1;
    return config;
}

struct rb_slice rb_js_source_why(const struct rb_js_stream *stream, uint32_t n, char *out,
                                 size_t cap)
{
    const struct rb_js_source_config *config = rb_js_nth_source(stream->config, n);
    const struct rb_js_source *source = find(stream, config);
    if (source == NULL) {
        const bool waits = stream->sources != NULL && rb_timer_armed(&stream->sources->retry.timer);
        return waits ? RB_S("the server has no memory for it") : RB_S("");
    }
    if (source->error.code != 0) {
        return rb_slice_text(source->error.text);
    }
    const uint64_t silent_ns =
        stream->account->js->now_ns - (source->heard ? source->heard_ns : source->made_ns);
    if (silent_ns <= rb_js_source_silence_ns(source)) {
        return RB_S("");
    }
    (void)snprintf(out, cap, "it has been silent for %llu s",
                   (unsigned long long)(silent_ns / 1000000000));
    return rb_slice_text(out);
}

bool rb_js_source_may_be_cut_off(const struct rb_js_stream *stream, uint32_t n)
{
    const struct rb_js_source *const source = find(stream, rb_js_nth_source(stream->config, n));
    return source != NULL && !source->blocked && source->error.code != RB_JS_E_NO_STREAM;
}

void rb_js_source_write(struct rb_out *out, const struct rb_js_stream *stream, uint32_t n)
{
    const struct rb_js_source_config *config = rb_js_nth_source(stream->config, n);
    const struct rb_js_source *source = find(stream, config);
    uint64_t lag;
    int64_t active_ns;
    (void)rb_js_source_watch(stream, n, &lag, &active_ns);
    rb_json_object(out);
    rb_json_set_string(out, "name", config->name);
    if (config->external != NULL) {
        rb_json_set_object(out, "external");
        rb_json_set_string(out, "api", config->external->api);
        rb_json_set_string(out, "deliver", config->external->deliver);
        rb_json_object_end(out);
    }
    rb_json_key(out, "lag");
    rb_json_uint(out, lag);
    uint64_t seq = role_in(stream) == RB_JS_MIRROR || source == NULL
                       ? 0
                       : rb_js_position_of(&stream->state->positions, &source->key, NULL);
    rb_json_opt_uint(out, "seq", seq);
    rb_json_set_int(out, "active", active_ns);
    if (source != NULL && source->error.code != 0) {
        rb_json_key(out, "error");
        rb_js_error_write(out, &source->error);
    }
    rb_json_opt_string(out, "filter_subject", config->filter_subject);
    if (config->subject_transforms.count > 0) {
        const struct rb_js_transform *const transforms = config->subject_transforms.items;
        rb_json_set_array(out, "subject_transforms");
        for (uint32_t i = 0; i < config->subject_transforms.count; i++) {
            rb_json_object(out);
            rb_json_set_string(out, "src", transforms[i].src);
            rb_json_set_string(out, "dest", transforms[i].dest);
            rb_json_object_end(out);
        }
        rb_json_array_end(out);
    }
    rb_json_object_end(out);
}

static bool sources_are_idle(struct rb_js_stream *stream)
{
    return stream->sources == NULL || !rb_chore_waits(&stream->sources->making);
}

static void sources_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_list *const timers = &transit->timers;
    struct rb_wheel *const wheel = &stream->account->js->wheel;
    if (stream->sources == NULL) {
        return;
    }
    rb_msgstore_forget(&stream->sources->compared);
    rb_wheel_park(wheel, &stream->sources->retry.timer, timers);
    RB_LIST_EACH (struct rb_js_source, source, &stream->sources->list, of_stream) {
        rb_wheel_park(wheel, &source->alarm.timer, timers);
        rb_list_remove(&source->of_account);
    }
}

static void sources_arrive(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    if (stream->sources != NULL) {
        RB_LIST_EACH (struct rb_js_source, source, &stream->sources->list, of_stream) {
            link_source(source);
        }
    }
}

const struct rb_js_stream_part rb_js_sources_part = {
    .stop = stop_sources,
    .is_idle = sources_are_idle,
    .leave = sources_leave,
    .arrive = sources_arrive,
    .free = free_sources,
};
