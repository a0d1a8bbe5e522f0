/* stream.c - one stream: creation, look-up, configuration, dispatch of commands, end. Its life
 * cycle is in change.c, updates in update.c, messages in publish.c, leading and following in role.c.
 *
 *   OPENING --logged and store opened, or replayed--> SERVING
 *   SERVING --delete--> DELETING --drop durable, files removed--> freed
 *   any     --damage, an unknown command, memory refused in apply--> OFFLINE
 */
#include "js/stream/stream.h"

#include <stdio.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/stream/metadata.h"
#include "js/stream/stream_inside.h"
#include "js/state/tables.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define ARENA_BYTES 128 /* texts of a usual configuration; thousands of streams keep one each */

static bool consumer_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(((const struct rb_js_consumer *)item)->name, key);
}

static uint64_t consumer_hash(const void *item)
{
    return rb_slice_hash(((const struct rb_js_consumer *)item)->name);
}

/* ---- names ---- */

struct rb_js_stream *rb_js_stream_any(struct rb_js_account *account, struct rb_slice name)
{
    return rb_map_find(&account->stream_map, rb_slice_hash(name), name);
}

struct rb_js_stream *rb_js_stream_find(struct rb_js_account *account, struct rb_slice name)
{
    struct rb_js_stream *stream = rb_js_stream_any(account, name);
    bool made = stream != NULL &&
                (stream->phase != RB_JS_STREAM_OPENING || stream->inside->recovery != NULL);
    return made ? stream : NULL;
}

struct rb_js_stream *rb_js_stream_after(struct rb_js_account *account, struct rb_slice name)
{
    const struct rb_js_stream *there = rb_js_stream_any(account, name);
    struct rb_list *at = there != NULL ? there->link.next : account->streams.next;
    while (there == NULL && at != &account->streams &&
           rb_slice_order(RB_CONTAINER(at, struct rb_js_stream, link)->name, name) <= 0) {
        at = at->next; /* the stream was deleted */
    }
    return at == &account->streams ? NULL : RB_CONTAINER(at, struct rb_js_stream, link);
}

static enum rb_err name_stream(struct rb_js_stream *stream)
{
    struct rb_js_account *account = stream->account;
    enum rb_err err = rb_map_insert(&account->stream_map, rb_slice_hash(stream->name), stream);
    if (err != RB_OK) {
        return err;
    }
    struct rb_list *at = account->streams.prev;
    while (at != &account->streams &&
           rb_slice_order(RB_CONTAINER(at, struct rb_js_stream, link)->name, stream->name) > 0) {
        at = at->prev;
    }
    rb_list_append(at->next, &stream->link); /* before the one that follows */
    account->stream_count++;
    rb_js_tidy_add(account->js, &stream->inside->tidied);
    account->ledger->streams++;
    atomic_fetch_add_explicit(&account->js->shared->streams, !account->hidden,
                              memory_order_relaxed);
    return RB_OK;
}

/* Counts the bytes that the configuration reserves in account and server. */
static void reserve(struct rb_js_stream *stream, int64_t bytes)
{
    struct rb_js_account *account = stream->account;
    struct rb_js_shared *shared = account->js->shared;
    bool memory = stream->config->storage == RB_JS_MEMORY;
    int64_t more = bytes - stream->inside->reserved;
    stream->inside->reserved = bytes;
    account->ledger->reserved_bytes[memory] += more;
    atomic_fetch_add_explicit(memory ? &shared->reserved_memory : &shared->reserved_storage, more,
                              memory_order_relaxed);
}

void rb_js_stream_reserve(struct rb_js_stream *stream)
{
    int64_t bytes = stream->next_config->max_bytes;
    reserve(stream, bytes > 0 ? bytes : 0);
}

void rb_js_stream_unname(struct rb_js_stream *stream)
{
    struct rb_js_account *account = stream->account;
    if (rb_list_empty(&stream->link)) {
        return;
    }
    rb_js_stream_unlisten(stream);
    rb_js_late_end(stream);
    if (account->js->closing) {
        rb_js_sources_stop(stream); /* otherwise sources end in slices, when the stream is freed */
    }
    rb_js_schedules_stop(stream);
    rb_js_batches_drop(stream);
    if (account->js->api.snapshots_end != NULL) {
        account->js->api.snapshots_end(stream);
    }
    rb_wheel_disarm(&account->js->wheel, &stream->inside->alarm.timer);
    bool found = rb_map_remove(&account->stream_map, rb_slice_hash(stream->name), stream);
    rb_assert(found);
    rb_list_remove(&stream->link);
    account->js->api.tell_state(account, stream->name);
    account->stream_count--;
    rb_js_tidy_remove(account->js, &stream->inside->tidied);
    account->ledger->streams--;
    atomic_fetch_sub_explicit(&account->js->shared->streams, !account->hidden,
                              memory_order_relaxed);
    reserve(stream, 0);
}

void rb_js_stream_directory(uint64_t id, char out[RB_JS_DIRECTORY_MAX])
{
    (void)snprintf(out, RB_JS_DIRECTORY_MAX, "streams/%llu", (unsigned long long)id);
}

uint64_t rb_js_stream_files(const struct rb_js_stream *stream)
{
    return stream->inside->store_id != 0 ? stream->inside->store_id : stream->group.options.id;
}

/* ---- configuration ---- */

/* {"stream":"S","domain":"D","seq": */
static bool make_ack_head(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    uint8_t head[4 * RB_JS_NAME_MAX + 600];
    size_t cap = sizeof(head), at = 0;
    at += (size_t)snprintf((char *)head, cap, "{\"stream\":\"");
    at += rb_format_quoted(head + at, 4 * RB_JS_NAME_MAX, stream->name);
    at += (size_t)snprintf((char *)head + at, cap - at, "\"");
    if (js->settings->domain.len > 0) {
        at += (size_t)snprintf((char *)head + at, cap - at, ",\"domain\":\"");
        at += rb_format_quoted(head + at, 500, js->settings->domain);
        at += (size_t)snprintf((char *)head + at, cap - at, "\"");
    }
    at += (size_t)snprintf((char *)head + at, cap - at, ",\"seq\":");
    uint8_t *copy = rb_alloc(js->budget, at);
    if (copy == NULL) {
        return false;
    }
    memcpy(copy, head, at);
    stream->inside->ack_head = rb_slice_of(copy, at);
    return true;
}

static enum rb_err compile(struct rb_slice src, struct rb_slice dest,
                           struct rb_transform **ret_transform)
{
    char text[RB_TRANSFORM_ERROR_MAX];
    *ret_transform = NULL;
    if (dest.len == 0) {
        return RB_OK; /* the subject itself */
    }
    return rb_transform_create(RB_TRANSFORM_ANY, src.len == 0 ? RB_S(">") : src, dest,
                               ret_transform, text);
}

enum rb_err rb_js_stream_read_config(struct rb_slice json, struct rb_arena **ret_arena,
                                     struct rb_js_stream_config **ret_config)
{
    struct rb_arena *arena;
    enum rb_err err = rb_arena_create(ARENA_BYTES, &arena);
    if (err != RB_OK) {
        return err;
    }
    char text[RB_DOC_ERROR_MAX];
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    if (config == NULL ||
        !rb_doc_read(arena, &rb_js_stream_config_type, json, true, config, text)) {
        rb_arena_destroy(arena);
        return config == NULL ? RB_ERR_MEMORY : RB_ERR_CORRUPT;
    }
    *ret_arena = arena;
    *ret_config = config;
    return RB_OK;
}

/* The store chooses its own format for "s2", since no other program reads its files. */
static void set_compression(struct rb_js_stream *stream)
{
    if (stream->store != NULL) {
        rb_msgstore_compress(stream->store, stream->config->compression == RB_JS_COMPRESSION_S2);
    }
}

enum rb_err rb_js_stream_set_config(struct rb_js_stream *stream, struct rb_arena *arena,
                                    const struct rb_js_stream_config *config)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_transform *transform = NULL, *republish = NULL;
    enum rb_err err = RB_OK;
    if (config->subject_transform != NULL) {
        err = compile(config->subject_transform->src, config->subject_transform->dest, &transform);
    }
    if (err == RB_OK && config->republish != NULL && config->republish->dest.len > 0) {
        err = compile(config->republish->src, config->republish->dest, &republish);
    }
    if (err != RB_OK) {
        rb_transform_destroy(transform);
        return err;
    }
    rb_transform_destroy(inside->transform);
    rb_transform_destroy(inside->republish);
    inside->transform = transform;
    inside->republish = republish;
    if (stream->config_arena != NULL) {
        rb_arena_destroy(stream->config_arena);
    }
    stream->config_arena = arena;
    if (stream->next_config == stream->config) {
        stream->next_config = config;
    }
    stream->config = config;
    stream->read_after_write = rb_js_reads_after_write(config);
    if (!rb_list_empty(&stream->link)) { /* the stream is not new */
        stream->account->js->api.tell_state(stream->account, stream->name);
    }
    set_compression(stream);
    rb_js_stream_reserve(stream);
    return RB_OK;
}

/* ---- made and freed ---- */

static void free_inside(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js *js = stream->account->js;
    rb_transform_destroy(inside->transform);
    rb_transform_destroy(inside->republish);
    rb_slice_free(js->budget, &inside->ack_head);
    (void)rb_js_remember_id(stream, RB_S(""));
    rb_js_dedup_deinit(&inside->dedup);
    rb_js_counters_deinit(&inside->counters);
    rb_js_places_deinit(&inside->places);
    (void)rb_js_senders_free(&inside->senders, js->budget, UINT32_MAX);
    rb_js_schedules_stop(stream);
    rb_js_schedule_set_deinit(&inside->schedules.set);
    (void)rb_js_tables_free(stream, UINT32_MAX);
    rb_js_fast_deinit(stream);
    rb_js_parts_drop(stream);
    rb_js_sources_free(stream);
    rb_js_expiry_deinit(&inside->expiry);
    rb_js_grow_free(stream);
    rb_js_staging_free(stream);
    rb_slice_free(js->budget, &inside->replica);
    rb_free(js->budget, inside->gone, inside->gone_cap * sizeof(*inside->gone));
    rb_free(js->budget, inside, sizeof(*inside));
}

void rb_js_stream_free(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    rb_js_stream_unname(stream);
    rb_list_remove(&stream->inside->step_link);
    rb_list_remove(&stream->inside->close_link);
    rb_list_remove(&stream->inside->drop_link);
    rb_chore_cancel(&stream->inside->work.chore);
    rb_js_work_deinit(stream);
    rb_chore_cancel(&stream->inside->saving.chore);
    rb_chore_cancel(&stream->inside->role_chore);
    rb_js_saving_stop(stream);
    rb_js_saving_written(stream);
    rb_assert(rb_list_empty(&stream->consumers));
    rb_js_group_deinit(&stream->group);
    /* After a failed drop the log still has the stream, so no other home must get its name. */
    if (stream->phase != RB_JS_STREAM_DELETING || stream->inside->progress.err == RB_OK) {
        rb_js_location_release(stream->inside->location);
    }
    free_inside(stream);
    rb_map_deinit(&stream->consumer_map);
    rb_sublist_destroy(stream->filters);
    if (stream->config_arena != NULL) {
        rb_arena_destroy(stream->config_arena);
    }
    rb_slice_free(js->budget, &stream->name);
    rb_account_release(stream->account->account);
    rb_free(js->budget, stream, sizeof(*stream));
}

static enum rb_err fill(struct rb_js_stream *stream, const struct rb_js_stream_config *config)
{
    struct rb_js *js = stream->account->js;
    struct rb_arena *arena;
    enum rb_err err = rb_sublist_create(js->budget, 1, &stream->filters);
    if (err != RB_OK || !make_ack_head(stream)) {
        return RB_ERR_MEMORY;
    }
    err = rb_arena_create(ARENA_BYTES, &arena);
    if (err != RB_OK) {
        return err;
    }
    struct rb_js_stream_config *copy = rb_arena_take(arena, sizeof(*copy));
    if (copy == NULL || !rb_doc_copy(arena, &rb_js_stream_config_type, config, copy)) {
        err = RB_ERR_MEMORY;
    } else {
        stream->config = stream->next_config = copy; /* the reserved bytes depend on it */
        err = rb_js_stream_set_config(stream, arena, copy);
    }
    if (err != RB_OK) {
        rb_arena_destroy(arena);
        stream->config = stream->next_config = NULL;
    }
    return err;
}

/* Messages that are not in their segment yet stay in memory, so further commands wait until they
 * are. */
static bool stores_are_behind(const struct rb_msgstore_home *home)
{
    return rb_msgstore_home_pressure(home) && !rb_msgstore_home_full(home);
}

static bool must_wait(const void *owner)
{
    const struct rb_js_stream *stream = owner;
    return stores_are_behind(stream->account->js->store_home) || rb_js_staging_holds(stream);
}

static enum rb_err locate(struct rb_js_stream *stream)
{
    uint32_t home = stream->account->js->options.home;
    if (stream->account->hidden) {
        return RB_OK;
    }
    struct rb_js_location *location =
        rb_js_location_hold(stream->account->ledger, stream->name, home);
    stream->inside->location = location;
    return location == NULL ? RB_ERR_MEMORY : location->home == home ? RB_OK : RB_ERR_IN_USE;
}

enum rb_err rb_js_stream_make(struct rb_js_account *account, uint64_t group, uint64_t created_ns,
                              const struct rb_js_stream_config *config,
                              struct rb_js_stream **ret_stream)
{
    struct rb_js *js = account->js;
    struct rb_js_stream *stream = rb_alloc(js->budget, sizeof(*stream));
    struct rb_js_stream_inside *inside = rb_alloc(js->budget, sizeof(*inside));
    uint8_t *name = rb_alloc(js->budget, config->name.len);
    if (stream == NULL || inside == NULL || name == NULL) {
        rb_free(js->budget, stream, sizeof(*stream));
        rb_free(js->budget, inside, sizeof(*inside));
        rb_free(js->budget, name, config->name.len);
        return RB_ERR_MEMORY;
    }
    memcpy(name, config->name.ptr, config->name.len);
    *stream = (struct rb_js_stream){ .account = account,
                                     .name = rb_slice_of(name, config->name.len),
                                     .created_ns = created_ns,
                                     .inside = inside };
    (void)rb_account_hold(account->account);
    inside->stream = inside->store_owner.stream = stream;
    inside->made_ns = rb_env_now(js->env);
    rb_list_init(&stream->link);
    rb_list_init(&stream->consumers);
    rb_list_init(&stream->consumers_coming);
    rb_list_init(&inside->batches);
    rb_js_fast_init(stream);
    rb_list_init(&inside->brake.link);
    rb_list_init(&inside->step_link);
    rb_list_init(&inside->close_link);
    rb_list_init(&inside->damaged_link);
    rb_list_init(&inside->drop_link);
    rb_map_init(&stream->consumer_map, js->budget, 0, consumer_equal, consumer_hash);
    rb_js_dedup_init(&inside->dedup, &js->pools);
    rb_js_counters_init(&inside->counters, &js->pools);
    rb_js_places_init(&inside->places, js->budget);
    rb_js_schedule_set_init(&inside->schedules.set, js->budget);
    rb_js_sources_init(stream);
    rb_js_expiry_init(&inside->expiry, js->budget);
    rb_timer_init(&inside->alarm.timer, RB_JS_TIMER_STREAM);
    rb_js_work_init(&inside->work);
    rb_js_saving_init(&inside->saving);
    rb_js_role_init(stream);
    rb_out_init(&inside->parts.text, js->budget);
    inside->alarm.owner = stream;
    bool memory = stream->in_memory = config->storage == RB_JS_MEMORY;
    struct rb_js_group_options options = {
        .log = memory ? NULL : js->log,
        .pools = &js->pools,
        .env = js->env,
        .ready = &js->groups_ready,
        .commit_ns = &js->stats.commit_ns,
        .pace = memory ? NULL : &js->pace,
        .lazy = !memory && !account->hidden &&
                (js->settings->lazy || config->persist_mode == RB_JS_PERSIST_ASYNC),
        .as_memory = memory,
        .id = group,
        .owner = stream,
        .apply = rb_js_stream_apply,
        .must_wait = memory ? NULL : must_wait,
        .pending_max = js->settings->max_buffered_msgs,
        .pending_bytes_max = js->settings->max_buffered_bytes,
    };
    rb_js_group_init(&stream->group, &options);
    enum rb_err err = locate(stream);
    if (err == RB_OK) {
        err = fill(stream, config);
    }
    if (err == RB_OK) {
        err = name_stream(stream);
    }
    if (err != RB_OK) {
        if (stream->config != NULL) {
            reserve(stream, 0);
        }
        rb_js_stream_free(stream);
        return err;
    }
    *ret_stream = stream;
    return RB_OK;
}

void rb_js_stream_be_durable(struct rb_js_stream *stream)
{
    struct rb_js_group_options *options = &stream->group.options;
    struct rb_js *js = stream->account->js;
    stream->in_memory = options->lazy = false;
    options->log = js->log;
    options->pace = &js->pace;
    options->must_wait = must_wait;
}

enum rb_err rb_js_stream_open_store(struct rb_js_stream *stream)
{
    char directory[RB_JS_DIRECTORY_MAX];
    uint64_t group = stream->group.options.id;
    stream->inside->store_id = stream->group.options.log == NULL
                                   ? group
                                   : rb_js_store_of(stream->group.options.log, group);
    rb_js_stream_directory(stream->inside->store_id, directory);
    struct rb_msgstore_options options = {
        .owner = &stream->inside->store_owner,
        .directory = stream->in_memory ? NULL : directory,
        .removed = rb_js_removed,
    };
    enum rb_err err = rb_msgstore_open(stream->account->js->store_home, &options, &stream->store);
    stream->inside->progress.opening_store = err == RB_OK;
    set_compression(stream);
    return err;
}

void rb_js_stream_go_offline(struct rb_js_stream *stream, const char *why)
{
    struct rb_js *js = stream->account->js;
    if (stream->phase == RB_JS_STREAM_OFFLINE || stream->phase == RB_JS_STREAM_DELETING) {
        return;
    }
    (void)snprintf(stream->why, sizeof(stream->why), "%s", why);
    rb_log_err(js->text_log, RB_JS_STREAM_TEXT " is offline: %s", RB_JS_STREAM_ARGS(stream), why);
    stream->phase = RB_JS_STREAM_OFFLINE;
    rb_js_stream_count_led(stream);
    js->api.tell_state(stream->account, stream->name);
    rb_js_stream_unlisten(stream);
    rb_js_sources_stop(stream);
    rb_js_schedules_stop(stream);
    rb_js_batches_drop(stream);
    rb_js_group_stop(&stream->group, RB_ERR_CORRUPT);
    rb_wheel_disarm(&js->wheel, &stream->inside->alarm.timer);
}

void rb_js_stream_close_consumers(struct rb_js_stream *stream, struct rb_slice line)
{
    while (!rb_list_empty(&stream->consumers)) {
        rb_js_consumer_close(RB_CONTAINER(stream->consumers.next, struct rb_js_consumer, of_stream),
                             line);
    }
}

/* ---- apply ---- */

uint64_t rb_js_stream_time(const struct rb_js_stream *stream)
{
    return stream->inside->clock_ns;
}

uint64_t rb_js_stream_clock(struct rb_js_stream *stream, const struct rb_command *command)
{
    struct rb_js_stream_inside *inside = stream->inside;
    if (command->time_ns > inside->clock_ns) {
        inside->clock_ns = command->time_ns;
    }
    return inside->clock_ns;
}

void rb_js_stream_apply(void *owner, const struct rb_command *command, uint64_t index,
                        const void **ret_outcome)
{
    struct rb_js_stream *stream = owner;
    struct rb_js_outcome *outcome = stream->account->js->outcome;
    rb_js_outcome_begin(outcome);
    *ret_outcome = outcome;
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        rb_js_error_format(&outcome->error, RB_JS_E_STREAM_OFFLINE_WHY, "%s", stream->why);
        return;
    }
    if (stream->inside->parts.count > 0 && command->type != RB_COMMAND_BATCH_PART) {
        rb_js_parts_drop(stream);
    }
    if (stream->group.options.as_memory) {
        rb_msgstore_count_as_memory(stream->store, command->as_memory);
    }
    switch ((enum rb_command_type)command->type) {
    case RB_COMMAND_PUBLISH:
        rb_js_publish_apply(stream, command, outcome);
        break;
    case RB_COMMAND_BATCH:
        rb_js_publish_batch(stream, command, outcome);
        break;
    case RB_COMMAND_BATCH_PART:
        rb_js_publish_part(stream, command, index, outcome);
        break;
    case RB_COMMAND_LETTER:
        rb_js_letter_apply(stream, command, outcome);
        break;
    case RB_COMMAND_DELETE:
        rb_js_delete_apply(stream, command, outcome);
        break;
    case RB_COMMAND_PURGE:
        rb_js_purge_apply(stream, command, outcome);
        break;
    case RB_COMMAND_CONFIG:
        rb_js_config_apply(stream, command, outcome);
        break;
    case RB_COMMAND_EXPIRE:
        rb_js_expire_apply(stream, command);
        break;
    case RB_COMMAND_SKIP:
        if (command->value != 0) {
            rb_js_epoch_apply(stream, (uint32_t)command->value);
        } else if (command->time_ns == 0) {
            rb_msgstore_skip(stream->store, command->seq);
        } else {
            rb_msgstore_skip_at(stream->store, command->seq, command->time_ns);
        }
        break;
    case RB_COMMAND_CONSUMER:
    case RB_COMMAND_CONSUMER_DELETE:
    case RB_COMMAND_DELIVERED:
    case RB_COMMAND_DELIVERED_BY_KEY:
    case RB_COMMAND_ACKED:
    case RB_COMMAND_DEAD:
    case RB_COMMAND_PAUSE:
    case RB_COMMAND_RESET:
        rb_js_consumer_apply(stream, command, outcome);
        break;
    }
    if (!rb_js_work_begin(stream)) {
        return; /* the rest of the command follows in slices */
    }
    rb_js_stream_settle(stream);
    if (!rb_js_stream_recovers(stream)) {
        rb_js_checkpoint(stream, false);
    }
}

enum rb_err rb_js_stream_propose(struct rb_js_stream *stream, const struct rb_command *command,
                                 struct rb_js_waiter *waiter)
{
    if (stream->phase != RB_JS_STREAM_SERVING || stream->account->js->closing) {
        return RB_ERR_IO;
    }
    if (!rb_js_stream_leads(stream)) {
        return RB_ERR_LEADER;
    }
    return rb_js_group_propose(&stream->group, command, waiter);
}

uint64_t rb_js_stream_refused(const struct rb_js_stream *stream)
{
    return stream->inside->refused;
}
