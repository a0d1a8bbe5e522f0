/* apply.c - applies a command to a stream's state. Messages are in publish.c, consumers in their own room. */
#include "js/consumer/consumer.h"
#include "js/state/state_inside.h"

/* For a counter, the newest message of a subject is deleted only if the command has the total of
 * the one that becomes the newest. */
static void delete_message(struct rb_js_stream *stream, const struct rb_command_delete *command,
                           struct rb_js_outcome *outcome)
{
    struct rb_msgstore_subject info;
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_slice_of(NULL, 0);
    uint64_t before = 0;
    if (stream->config->allow_msg_counter) {
        subject = rb_msgstore_subject_of(stream->store, command->seq, bytes);
        if (subject.len > 0 && rb_msgstore_subject(stream->store, subject, &info) &&
            info.last_seq == command->seq && info.count > 1) {
            before = rb_msgstore_last(stream->store, &subject, 1, command->seq - 1);
        }
    }
    if (before != 0 && before != command->previous_seq) {
        rb_js_error_set(&outcome->error, RB_JS_E_MSG_DELETE,
                        "the message before it was deleted at the same time, try again");
        return;
    }
    if (!rb_msgstore_remove(stream->store, command->seq, command->erase)) {
        rb_js_error_format(&outcome->error, RB_JS_E_NO_SEQUENCE, "%llu",
                           (unsigned long long)command->seq);
        return;
    }
    if (command->erase) {
        rb_js_objects_erased(&stream->state->objects, command->seq);
    }
    const struct rb_js_counter_value value = { command->previous_total, command->previous_sources };
    if (before != 0 && !rb_js_counter_note(stream, subject, before, &value)) {
        rb_js_stream_go_offline(stream, "memory was refused while a message was deleted");
    }
}

bool rb_js_delete_check(const struct rb_js_stream *stream, uint64_t seq, struct rb_js_error *error)
{
    if (stream->config->sealed) {
        return rb_js_error_set(error, RB_JS_E_SEALED, NULL);
    }
    if (stream->config->deny_delete) {
        return rb_js_error_set(error, RB_JS_E_MSG_DELETE, "message delete not permitted");
    }
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    if (seq >= state.first_seq && seq <= state.last_seq) {
        return true;
    }
    if (stream->config->storage == RB_JS_MEMORY) {
        rb_js_error_format(error, RB_JS_E_NO_SEQUENCE, "%llu", (unsigned long long)seq);
    } else {
        rb_js_error_set(error, RB_JS_E_MSG_DELETE,
                        seq > state.last_seq ? "stream store EOF" : "no message found");
    }
    return false;
}

static void apply_delete(struct rb_js_stream *stream, const struct rb_command_delete *command,
                         struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream));
    outcome->seq = command->seq;
    (void)rb_js_stream_clock(stream, command->time_ns);
    if (rb_js_delete_check(stream, command->seq, &outcome->error)) {
        delete_message(stream, command, outcome);
    }
}

static void apply_purge(struct rb_js_stream *stream, const struct rb_command_purge *command,
                        struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream));
    struct rb_msgstore_state state;
    struct rb_slice filter = command->filter;
    (void)rb_js_stream_clock(stream, command->time_ns);
    rb_msgstore_state(stream->store, &state);
    if (stream->config->sealed) {
        rb_js_error_set(&outcome->error, RB_JS_E_SEALED, NULL);
        return;
    }
    if (stream->config->deny_purge) {
        rb_js_error_set(&outcome->error, RB_JS_E_PURGE, "stream purge not permitted");
        return;
    }
    struct rb_js_trim trim = { .subject = filter,
                               .seq = command->below_seq,
                               .keep = command->keep_count };
    if (filter.len > 0 && !rb_slice_equal(filter, RB_S(">"))) {
        trim.todo = RB_JS_TRIM_FILTER | (trim.keep > 0 ? RB_JS_TRIM_FIND_KEPT : 0);
    } else if (trim.keep > 0) {
        trim.todo = RB_JS_TRIM_OLDEST;
    } else {
        trim.todo = RB_JS_TRIM_BELOW;
        trim.seq = command->below_seq > 0 ? command->below_seq : state.last_seq + 1;
    }
    if ((trim.todo & RB_JS_TRIM_FILTER) == 0) {
        rb_js_objects_purged(&stream->state->objects, stream->clock_ns);
    }
    rb_js_trim(stream, &trim, "purging a stream");
}

static void apply_config(struct rb_js_stream *stream, const struct rb_command_config *command,
                         struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream));
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    uint8_t retention = stream->config->retention;
    int64_t max_age = stream->config->max_age;
    enum rb_err err = rb_js_stream_read_config(command->json, &arena, &config);
    if (err == RB_OK) {
        err = rb_js_stream_set_config(stream, arena, config);
        if (err != RB_OK) {
            rb_arena_destroy(arena);
        }
    }
    if (err != RB_OK) {
        rb_js_stream_go_offline(stream, err == RB_ERR_MEMORY
                                            ? "memory was refused for its configuration"
                                            : "its configuration is not known to this version");
        rb_js_error_set(&outcome->error, RB_JS_E_STREAM_UPDATE, rb_err_text(err));
        return;
    }
    if (rb_js_offloads(&stream->local)) { /* replicas may evict again */
        stream->state->objects.recalled_seq = 0;
    }
    const bool as_discard = command->limits_as_discard;
    struct rb_js_trim trim = { .todo = RB_JS_TRIM_FULL_SUBJECTS, .most = UINT64_MAX };
    if (!as_discard || config->discard == RB_JS_DISCARD_OLD) {
        trim.todo |= RB_JS_TRIM_EXCESS;
    }
    if (config->max_age != max_age) {
        rb_js_expiry_again(&stream->state->expiry);
        trim.todo |= as_discard ? RB_JS_TRIM_EXPIRED : 0;
        trim.now_ns = as_discard ? rb_js_stream_clock(stream, command->time_ns) : 0;
    }
    if (command->starts_ttl) {
        trim.todo |= RB_JS_TRIM_EXPIRED;
        trim.now_ns = rb_js_stream_clock(stream, command->time_ns);
    }
    if (config->retention != retention) {
        trim.todo |= RB_JS_TRIM_UNWANTED;
    }
    rb_js_trim(stream, &trim, "changing a stream's limits");
    stream->state->effects.flags |=
        RB_JS_EFFECT_CONFIGURED | (config->retention != retention ? RB_JS_EFFECT_RETENTION : 0);
}

static void apply_skip(struct rb_js_stream *stream, const struct rb_command_skip *command)
{
    rb_assert(rb_js_may_apply(stream));
    if (command->time_ns == 0) {
        rb_msgstore_skip(stream->store, command->seq);
    } else {
        rb_msgstore_skip_at(stream->store, command->seq, command->time_ns);
    }
}

static void apply_version(struct rb_js_stream *stream, const struct rb_command_version *command)
{
    rb_assert(rb_js_may_apply(stream) && command->version <= RB_PROTOCOL_NEWEST);
    if (command->version > stream->group.version) {
        stream->group.version = command->version;
    }
}

void rb_js_state_apply(struct rb_js_stream *stream, const struct rb_command *command,
                       uint64_t index, struct rb_js_outcome *outcome)
{
    rb_assert(outcome->error.code == 0);
    if (stream->state->parts.count > 0 && command->type != RB_COMMAND_BATCH_PART) {
        rb_js_parts_drop(stream);
    }
    if (stream->group.options.as_memory) {
        rb_msgstore_count_as_memory(stream->store, command->as_memory);
    }
    switch ((enum rb_command_type)command->type) {
    case RB_COMMAND_PUBLISH:
        rb_js_publish_apply(stream, &command->publish, outcome);
        break;
    case RB_COMMAND_BATCH:
        rb_js_publish_batch(stream, &command->batch, outcome);
        break;
    case RB_COMMAND_BATCH_PART:
        rb_js_publish_part(stream, &command->batch_part, index, outcome);
        break;
    case RB_COMMAND_LETTER:
    case RB_COMMAND_SEQUENCED:
        rb_js_letter_apply(stream, &command->letter, outcome);
        break;
    case RB_COMMAND_DELETE:
        apply_delete(stream, &command->deletion, outcome);
        break;
    case RB_COMMAND_PURGE:
        apply_purge(stream, &command->purge, outcome);
        break;
    case RB_COMMAND_CONFIG:
        apply_config(stream, &command->config, outcome);
        break;
    case RB_COMMAND_EXPIRE:
        rb_js_expire_apply(stream, &command->expire);
        break;
    case RB_COMMAND_SKIP:
        apply_skip(stream, &command->skip);
        break;
    case RB_COMMAND_EPOCH:
        rb_js_epoch_apply(stream, command->epoch.id);
        break;
    case RB_COMMAND_VERSION:
        apply_version(stream, &command->version);
        break;
    case RB_COMMAND_OBJECTS:
        rb_js_objects_apply(stream, &command->objects, index);
        break;
    case RB_COMMAND_RECALL:
        rb_js_recall_apply(stream, &command->recall);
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
}

/* Call before consumers are told: that ends what the removals say. */
static void forget_lifetimes(struct rb_js_stream *stream)
{
    if (stream->consumers.removals.gone_all && stream->consumers.removals.looked == NULL) {
        rb_js_expiry_purged(&stream->state->expiry, stream->store);
    }
}

bool rb_js_state_go_on(struct rb_js_stream *stream, struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_work *const work = &stream->work;
    while (work->step != NULL) {
        if (work->step(stream, work, outcome, steps)) {
            return false;
        }
        work->step = work->next_step;
        work->next_step = NULL;
    }
    if (stream->store == NULL) {
        return true;
    }
    forget_lifetimes(stream);
    return rb_js_consumers_look_over(stream, steps);
}

void rb_js_state_end_work(struct rb_js_stream *stream)
{
    struct rb_js_trim *const trim = &stream->state->trim;
    rb_js_coming_end(stream);
    rb_free(NULL, trim->walk, sizeof(*trim->walk));
    trim->walk = NULL;
}

void rb_js_stream_settle(struct rb_js_stream *stream)
{
    if (stream->store != NULL) {
        forget_lifetimes(stream);
        rb_js_consumers_settle(stream);
        rb_js_stream_count(stream);
        rb_js_stream_count_objects(stream, rb_js_objects_counted_bytes(&stream->state->objects));
        rb_js_state_count(stream);
    }
}
