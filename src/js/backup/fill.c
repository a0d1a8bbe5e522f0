/* fill.c - fills a stream before it opens (fill.h). */
#include "js/backup/fill.h"

#include <stdio.h>

#include "js/backup/backup.h"
#include "js/consumer/consumer.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/state/publish.h"

constexpr size_t FILL_ARENA_BYTES = 2048;
constexpr uint32_t INDEX_BYTES =
    32; /* of a message; as its bytes in the log, they pace checkpoints */

enum rb_err rb_js_fill_begin(struct rb_js_account *account, uint64_t created_ns,
                             const struct rb_js_stream_config *config, struct rb_js_change *change)
{
    struct rb_js_stream *stream;
    const enum rb_err err = rb_js_stream_any(account, config->name) != nullptr
                                ? RB_ERR_IN_USE
                                : rb_js_stream_make(account, 0, created_ns, config, &stream);
    if (err == RB_OK) {
        stream->life->imported = true;
        stream->life->waiting = change;
        rb_js_stream_step(stream);
    }
    return err;
}

struct rb_js_stream_config rb_js_fill_config(const struct rb_js_stream_config *config,
                                             bool keeps_limits)
{
    struct rb_js_stream_config working = *config;
    working.sealed = working.deny_delete = working.deny_purge = false;
    working.subject_delete_marker_ttl = 0;
    working.max_consumers = -1;
    if (working.discard == RB_JS_DISCARD_NEW && !keeps_limits) {
        working.discard = RB_JS_DISCARD_OLD;
        working.discard_new_per_subject = false;
        working.max_msgs = working.max_bytes = -1;
    }
    return working;
}

const struct rb_js_outcome *rb_js_fill_apply(struct rb_js_stream *stream,
                                             const struct rb_command *command)
{
    const void *outcome;
    rb_js_group_pass(&stream->group, stream->group.applied + 1);
    stream->group.log_bytes += INDEX_BYTES;
    rb_js_stream_apply(stream, command, stream->group.applied, &outcome);
    return outcome;
}

bool rb_js_fill_message(struct rb_js_stream *stream, const struct rb_command_publish *command)
{
    struct rb_js_headers headers;
    const bool stored = rb_js_fill_apply(stream, RB_COMMAND_OF(command))->error.code == 0;
    if (command->header_len == 0 || !stored || stream->state->frozen) {
        return stored;
    }
    rb_js_forget_old_ids(stream);
    if (stream->config->allow_msg_schedules) {
        rb_js_headers_scan(rb_publish_headers(command), &headers);
        rb_js_schedule_follow(stream, &headers);
    }
    return true;
}

static const char *add_filled_consumer(struct rb_js_stream *stream, struct rb_arena *arena,
                                       struct rb_js_filled_consumer consumer,
                                       char why[RB_DOC_ERROR_MAX])
{
    const struct rb_js *const js = stream->account->js;
    struct rb_js_consumer_config config, checked;
    struct rb_js_error error;
    struct rb_out state = { .budget = js->budget }, json = state;
    const struct rb_js_outcome *outcome = nullptr;
    if (consumer.name.len <= RB_JS_NAME_MAX &&
        rb_js_archived_consumer(stream, arena, consumer.json, consumer.created_ns, &config, &state,
                                why)) {
        config.name = consumer.name;
        config.num_replicas =
            js->meta == nullptr && config.num_replicas > 1 ? 0 : config.num_replicas;
        const bool valid =
            rb_doc_copy(arena, &rb_js_consumer_config_type, &config, &checked) &&
            rb_js_consumer_config_check(stream, &checked, arena, false, nullptr, false, &error);
        rb_doc_write(&json, &rb_js_consumer_config_type, valid ? &checked : &config);
        const struct rb_command command = {
            .type = RB_COMMAND_CONSUMER,
            .consumer = { .created_ns = consumer.created_ns,
                          .name = consumer.name,
                          .json = rb_out_slice(&json),
                          .state = rb_out_slice(&state),
                          .consumers_max = INT64_MAX,
                          .action = RB_JS_CONSUMER_CREATE },
        };
        outcome = json.failed ? nullptr : rb_js_fill_apply(stream, &command);
    }
    if (outcome != nullptr && outcome->error.code == 0) {
        rb_js_consumer_imported(outcome->consumer);
    }
    rb_out_deinit(&state);
    rb_out_deinit(&json);
    return outcome == nullptr ? why : outcome->error.code != 0 ? outcome->error.text : nullptr;
}

const char *rb_js_fill_consumer(struct rb_js_stream *stream,
                                const struct rb_js_stream_config *working,
                                struct rb_js_filled_consumer consumer, char why[RB_DOC_ERROR_MAX])
{
    struct rb_arena *arena;
    (void)snprintf(why, RB_DOC_ERROR_MAX, "its name is too long, or memory was refused");
    if (rb_arena_create(FILL_ARENA_BYTES, &arena) != RB_OK) {
        return why;
    }
    const char *refusal = add_filled_consumer(stream, arena, consumer, why);
    /* By updates, the consumers of nats-server's work queues can come to share subjects. */
    struct rb_js_stream_config lenient = *working;
    lenient.retention = RB_JS_LIMITS;
    if (refusal != nullptr && consumer.has_state && working->retention == RB_JS_WORKQUEUE &&
        stream->phase == RB_JS_STREAM_OPENING &&
        rb_js_stream_use_config(stream, &lenient) == RB_OK) {
        refusal = add_filled_consumer(stream, arena, consumer, why);
        if (rb_js_stream_use_config(stream, working) != RB_OK) {
            rb_js_stream_go_offline(stream, "memory was refused for its configuration");
        }
    }
    rb_arena_destroy(arena);
    return refusal;
}

void rb_js_fill_end(struct rb_js_stream *stream)
{
    rb_js_group_pass(&stream->group, stream->group.applied + 1);
}

enum rb_err rb_js_fill_save(struct rb_js_stream *stream)
{
    struct rb_wal_group_info info;
    if (stream->life->checkpoint_failed_ns != 0) {
        return RB_ERR_IO;
    }
    if (stream->life->checkpointing || stream->life->prefix_write.in_flight) {
        return RB_ERR_BUSY;
    }
    if (rb_msgstore_durable_index(stream->store) < stream->group.applied ||
        !rb_wal_group(stream->account->js->log, stream->group.options.id, &info) ||
        info.base < stream->group.applied) {
        rb_js_checkpoint(stream, true);
        return RB_ERR_BUSY;
    }
    return RB_OK;
}
