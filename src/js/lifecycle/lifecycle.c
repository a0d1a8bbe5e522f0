/* lifecycle.c - a stream's memory and its store, from the beginning to the end; and the checks of its rules. */
#include <string.h>

#include "js/lifecycle/lifecycle_inside.h"
#include "proto/mqtt_order.h"
#include "ringbus/check.h"
#include "js/stream/growth.h"

#define PRESSED_COMMANDS_MAX 16u

/** The parts of a stream that last as long as it does. */
struct stream_block {
    struct rb_js_stream stream;
    struct rb_js_state state;
    struct rb_js_life life;
    struct rb_js_remote_user remote;
    struct rb_budget budget;
    struct rb_js_pools pools;
    uint8_t name[];
};

void rb_js_stream_withdraw(struct rb_js_stream *stream)
{
    if (!rb_list_empty(&stream->link)) {
        rb_js_stream_stop(stream, RB_JS_STOP_FOR_GOOD);
        rb_js_stream_unname(stream);
    }
}

void rb_js_stream_free(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_life *const life = stream->life;
    rb_js_stream_withdraw(stream);
    rb_list_remove(&stream->step_link);
    rb_list_remove(&life->close_link);
    rb_list_remove(&life->drop_link);
    rb_list_remove(&life->wanting_link);
    rb_js_stream_free_parts(stream);
    rb_survey_forget(js->core->survey, stream);
    /* After a failed drop the log still has the stream, so no other home must get its name. */
    if (stream->phase != RB_JS_STREAM_DELETING || life->err == RB_OK) {
        rb_js_location_release(life->location);
    }
    rb_transform_destroy(stream->transform);
    rb_transform_destroy(stream->republish);
    rb_slice_free(stream->budget, &stream->ack_head);
    rb_slice_free(stream->budget, &stream->group_origin);
    rb_arena_destroy(stream->config_arena);
    rb_js_account_release(stream->account);
    rb_assert_slow(stream->budget->used_bytes == sizeof(struct stream_block) + stream->name.len);
    rb_free(js->budget, stream, stream->budget->used_bytes);
}

/* Messages that are not in their segment yet stay in memory, so further commands wait until they
 * are. */
static bool stores_are_behind(const struct rb_msgstore_home *home)
{
    return rb_msgstore_home_pressure(home) && !rb_msgstore_home_full(home);
}

/* Each command may change pages of the index, which stay in memory until two checkpoints have them. */
static bool index_is_behind(const struct rb_js_stream *stream)
{
    return rb_js_index_presses(stream) &&
           (stream->life->checkpointing ||
            stream->group.pending_count - stream->group.unsent_count >= PRESSED_COMMANDS_MAX);
}

static bool must_wait(const void *owner)
{
    const struct rb_js_stream *stream = owner;
    return stores_are_behind(stream->account->js->store_home) || index_is_behind(stream) ||
           rb_js_staging_holds(stream);
}

static enum rb_err locate(struct rb_js_stream *stream)
{
    uint32_t home = stream->account->js->options.home;
    if (stream->account->hidden) {
        return RB_OK;
    }
    struct rb_js_location *location =
        rb_js_location_hold(stream->account->ledger, stream->name, home);
    stream->life->location = location;
    return location == NULL ? RB_ERR_MEMORY : location->home == home ? RB_OK : RB_ERR_IN_USE;
}

/* Makes the stream's group, with this server as its only voter. */
static void init_group(struct rb_js_stream *stream, uint64_t group,
                       const struct rb_js_stream_config *config)
{
    const struct rb_js_account *const account = stream->account;
    struct rb_js *const js = account->js;
    const bool memory = stream->in_memory;
    struct rb_js_group_options options = {
        .log = memory ? NULL : js->log,
        .pools = &js->pools,
        .env = js->env,
        .ready = &js->streams->groups_ready,
        .commit_ns = &js->stats.commit_ns,
        .pace = memory ? NULL : &js->space.pace,
        .lazy = !memory && !account->hidden &&
                (js->settings->lazy || config->persist_mode == RB_JS_PERSIST_ASYNC),
        .as_memory = memory,
        .urgent = account->hidden,
        .id = group,
        .owner = stream,
        .apply = rb_js_stream_apply,
        .must_wait = memory ? NULL : must_wait,
        .pending_max = js->settings->max_buffered_msgs,
        .pending_bytes_max = js->settings->max_buffered_bytes,
    };
    rb_js_group_init(&stream->group, &options);
}

static void init_life(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    life->stream = life->store_owner.stream = stream;
    rb_list_init(&life->close_link);
    rb_list_init(&life->damaged_link);
    rb_list_init(&life->wanting_link);
    rb_list_init(&life->drop_link);
    rb_js_saving_init(&life->saving);
    rb_js_role_init(stream);
}

static struct rb_js_traits traits_of(struct rb_slice name)
{
    return (struct rb_js_traits){ .mqtt = rb_slice_starts(name, RB_S(RB_MQTT_STREAM_PREFIX)),
                                  .mqtt_messages = rb_slice_equal(name, RB_S("$MQTT_msgs")),
                                  .objects = rb_slice_starts(name, RB_S("OBJ_")) };
}

enum rb_err rb_js_stream_make(struct rb_js_account *account, uint64_t group, uint64_t created_ns,
                              const struct rb_js_stream_config *config,
                              struct rb_js_stream **ret_stream)
{
    struct rb_js *const js = account->js;
    struct stream_block *const block = rb_alloc(js->budget, sizeof(*block) + config->name.len);
    if (block == NULL) {
        return RB_ERR_MEMORY;
    }
    struct rb_js_stream *const stream = &block->stream;
    memcpy(block->name, config->name.ptr, config->name.len);
    block->budget =
        (struct rb_budget){ .used_bytes = sizeof(*block) + config->name.len, .whole = js->budget };
    block->pools = (struct rb_js_pools){ .budget = &block->budget, .whole = &js->pools };
    *stream = (struct rb_js_stream){ .account = account,
                                     .budget = &block->budget,
                                     .pools = &block->pools,
                                     .name = rb_slice_of(block->name, config->name.len),
                                     .traits = traits_of(config->name),
                                     .created_ns = created_ns,
                                     .made_ns = rb_env_now(js->env),
                                     .in_memory = config->storage == RB_JS_MEMORY,
                                     .state = &block->state,
                                     .life = &block->life,
                                     .remote = &block->remote };
    rb_js_account_hold(account);
    rb_list_init(&stream->link);
    rb_list_init(&stream->step_link);
    rb_list_init(&stream->subs.subs);
    rb_js_work_init(&stream->work);
    rb_js_state_init(stream);
    rb_js_remote_init(stream);
    init_life(stream);
    init_group(stream, group, config);
    enum rb_err err = rb_js_consumers_init(stream);
    err = err == RB_OK ? locate(stream) : err;
    err = err == RB_OK && !rb_js_puback_prepare(stream) ? RB_ERR_MEMORY : err;
    err = err == RB_OK ? rb_js_stream_use_config(stream, config) : err;
    err = err == RB_OK ? rb_js_stream_name(stream) : err;
    if (err != RB_OK) {
        if (stream->config != NULL) {
            rb_js_stream_unreserve(stream);
        }
        rb_js_stream_free(stream);
        return err;
    }
    rb_js_reclaim_add(js, &stream->life->waste);
    rb_js_growth_count(stream);
    rb_js_space_use(js, 0, stream->usage.unsaved_bytes / 2);
    *ret_stream = stream;
    return RB_OK;
}

void rb_js_stream_be_durable(struct rb_js_stream *stream)
{
    struct rb_js_group_options *options = &stream->group.options;
    struct rb_js *js = stream->account->js;
    stream->in_memory = options->lazy = false;
    options->must_wait = must_wait;
    rb_js_group_set_log(&stream->group, js->log, &js->space.pace);
}

uint64_t rb_js_stream_files(const struct rb_js_stream *stream)
{
    return stream->life->store_id != 0 ? stream->life->store_id : stream->group.options.id;
}

enum rb_err rb_js_stream_open_store(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    char directory[RB_JS_DIRECTORY_MAX];
    const uint64_t group = stream->group.options.id;
    life->store_id = stream->group.options.log == NULL
                         ? group
                         : rb_js_store_of(stream->group.options.log, group);
    rb_js_store_directory(life->store_id, directory);
    const struct rb_msgstore_options options = {
        .owner = &life->store_owner,
        .directory = stream->in_memory ? NULL : directory,
        .removed = rb_js_removed,
    };
    const enum rb_err err =
        rb_msgstore_open(stream->account->js->store_home, &options, &stream->store);
    life->awaits = err == RB_OK ? RB_JS_AWAITS_STORE : RB_JS_AWAITS_NOTHING;
    rb_js_stream_set_compression(stream);
    return err;
}

void rb_js_stream_close_store(struct rb_js_stream *stream, struct rb_slice line)
{
    rb_js_stream_close_parts(stream, line);
    if (stream->store != nullptr) {
        rb_msgstore_close(stream->store);
        stream->store = NULL;
        stream->life->step = RB_JS_LIFE_STORE_CLOSES;
    }
}

#ifdef RB_SLOW_CHECKS

/* Walks few consumers only, so that a step stays cheap beside thousands. */
#define WALKED_MAX 16u

/* Checks that the counts of consumers agree with their list and their map. */
static void check_consumers(const struct rb_js_stream *stream)
{
    const bool counted = stream->phase == RB_JS_STREAM_SERVING && rb_js_stream_leads(stream);
    rb_assert(stream->consumers.count <= stream->consumers.by_name.count);
    rb_assert(stream->consumers.ordered_count <= stream->consumers.by_name.count);
    uint32_t led = 0;
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        led += stream->consumers.led_counts[tier];
    }
    rb_assert(led == (counted ? stream->consumers.count : 0));
    rb_assert(stream->store != NULL || stream->consumers.by_name.count == 0);
    if (stream->consumers.by_name.count <= WALKED_MAX) {
        rb_assert(rb_list_count(&stream->consumers.all) == stream->consumers.by_name.count);
        RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
            rb_js_check_consumer(consumer);
        }
    }
}

void rb_js_check_stream(const struct rb_js_stream *stream)
{
    const struct rb_js_life *const life = stream->life;
    const bool deleting = stream->phase == RB_JS_STREAM_DELETING;
    const bool ended = deleting || stream->phase == RB_JS_STREAM_OFFLINE;
    rb_assert(rb_js_stream_leads(stream) == (stream->leader != NULL));
    rb_assert(rb_list_empty(&stream->link) == deleting);
    rb_assert(rb_list_empty(&life->drop_link) != deleting);
    rb_assert(!ended || rb_js_group_stopped(&stream->group));
    rb_assert(!deleting || life->step > RB_JS_LIFE_LIVES);
    rb_assert(stream->phase != RB_JS_STREAM_SERVING ||
              (life->step >= RB_JS_LIFE_LIVES && !rb_js_stream_recovers(stream)));
    rb_assert(life->step < RB_JS_LIFE_STORE_CLOSES || stream->store == NULL);
    rb_assert(stream->group.replica == NULL || stream->group_origin.len > 0);
    rb_assert(stream->group.state != RB_JS_GROUP_READY ||
              (!stream->state->frozen && life->changing == NULL));
    rb_assert(stream->work.step == NULL || ended || rb_js_group_suspended(&stream->group));
    rb_assert(!stream->state->effects.wants_stored || stream->leader != NULL);
    check_consumers(stream);
}

#endif
