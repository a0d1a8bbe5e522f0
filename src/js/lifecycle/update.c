/* update.c - changes of a stream that is served: configurations, deleted messages and purges are
 * proposed, then applied. */
#include <stdio.h>

#include "js/consumer/consumer.h"
#include "js/source/source.h"
#include "js/leader/letters.h"
#include "js/stream/stream_inside.h"

#define NAMES_MAX (RB_JS_ERROR_TEXT_MAX - 100)
#define MORE_MAX 24 /* " and 4294967295 more" */

static void changed(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct rb_js_change *change = RB_CONTAINER(waiter, struct rb_js_change, waiter);
    if (err == RB_OK) {
        change->done(change, change->stream, outcome);
        return;
    }
    struct rb_js_outcome failed = { .seq = 0 };
    rb_js_stream_error(&failed.error, err);
    change->done(change, change->stream, &failed);
}

static void propose(struct rb_js_stream *stream, struct rb_command *command,
                    struct rb_js_change *change)
{
    change->stream = stream;
    change->waiter.done = changed;
    if (command->time_ns == 0) {
        command->time_ns = stream->account->js->wall_ns;
    }
    enum rb_err err = rb_js_stream_propose(stream, command, &change->waiter);
    if (err != RB_OK) {
        changed(&change->waiter, err, NULL);
    }
}

void rb_js_stream_delete_message(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 struct rb_js_change *change)
{
    struct rb_command command = { .type = RB_COMMAND_DELETE,
                                  .flags = erase ? RB_COMMAND_ERASE : 0,
                                  .seq = seq };
    propose(stream, &command, change);
}

void rb_js_stream_delete_counted(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 const struct rb_js_counter_value *before, uint64_t before_seq,
                                 struct rb_js_change *change)
{
    struct rb_command command = { .type = RB_COMMAND_DELETE,
                                  .flags = erase ? RB_COMMAND_ERASE : 0,
                                  .seq = seq,
                                  .value = before_seq,
                                  .subject = before->sources,
                                  .text = before->total };
    propose(stream, &command, change);
}

void rb_js_stream_purge(struct rb_js_stream *stream, struct rb_slice filter, uint64_t below,
                        uint64_t keep, struct rb_js_change *change)
{
    struct rb_command command = {
        .type = RB_COMMAND_PURGE, .seq = below, .value = keep, .text = filter
    };
    propose(stream, &command, change);
}

void rb_js_stream_publish(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_change *change)
{
    struct rb_command copy = *command;
    const uint8_t excused = copy.type == RB_COMMAND_LETTER ? rb_js_letter_excuses(stream) : 0;
    if ((copy.flags & RB_COMMAND_KEEP_SEQ) == 0) {
        rb_js_stream_stamp(stream, &copy);
    }
    copy.flags &= (uint8_t)~excused;
    propose(stream, &copy, change);
}

/* Lists the consumers that exceed a new limit. */
struct violators {
    const struct rb_js_consumer_limits *limits;
    size_t len;
    uint32_t more; /* further ones, for whose names the text has no room */
    char names[NAMES_MAX];
};

static void look_for_violation(struct violators *violators,
                               const struct rb_js_consumer_config *config)
{
    const struct rb_js_consumer_limits *limits = violators->limits;
    bool over =
        config != NULL &&
        ((limits->inactive_threshold > 0 &&
          config->inactive_threshold > limits->inactive_threshold) ||
         (limits->max_ack_pending > 0 && config->max_ack_pending > limits->max_ack_pending));
    if (over && violators->len + config->name.len + 3 + MORE_MAX > sizeof(violators->names)) {
        violators->more++;
    } else if (over) {
        violators->len += (size_t)snprintf(violators->names + violators->len,
                                           sizeof(violators->names) - violators->len, "%s%.*s",
                                           violators->len > 0 ? ", " : "", RB_S_ARG(config->name));
    }
}

bool rb_js_stream_consumers_fit(struct rb_js_stream *stream,
                                const struct rb_js_stream_config *config, struct rb_js_error *error)
{
    struct violators violators = { .limits = &config->consumer_limits };
    rb_js_consumers_sort(stream);
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers, of_stream) {
        look_for_violation(&violators, rb_js_consumer_config_to_come(stream, consumer->name));
    }
    const struct rb_js_consumer_config *coming;
    struct rb_list *at = NULL;
    while ((coming = rb_js_consumer_next_coming(stream, &at)) != NULL) {
        look_for_violation(&violators, coming);
    }
    if (violators.len == 0) {
        return true;
    }
    if (violators.more > 0) {
        (void)snprintf(violators.names + violators.len, sizeof(violators.names) - violators.len,
                       " and %u more", violators.more);
    }
    return rb_js_error_format(error, RB_JS_E_STREAM_UPDATE,
                              "change to limits violates consumers: %s", violators.names);
}

/* A proposed configuration that is not applied yet: stream->next_config, unless another follows.
 * Allocated in its own arena. */
struct coming_config {
    struct rb_js_waiter waiter;
    struct rb_js_change *change;
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
};

static void configured(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct coming_config *coming = RB_CONTAINER(waiter, struct coming_config, waiter);
    struct rb_js_change *change = coming->change;
    struct rb_js_stream *stream = change->stream;
    if (stream->next_config == coming->config) {
        stream->next_config = stream->config;
        if (err != RB_OK && stream->phase != RB_JS_STREAM_DELETING) {
            stream->account->js->api.tell_state(stream->account, stream->name);
            rb_js_stream_reserve(stream);
        }
    }
    rb_arena_destroy(coming->arena);
    changed(&change->waiter, err, outcome);
}

static void propose_config(struct rb_js_stream *stream, struct rb_arena *arena,
                           struct rb_js_stream_config *config, struct rb_command *command,
                           struct rb_js_change *change)
{
    struct coming_config *coming = rb_arena_take(arena, sizeof(*coming));
    if (coming == NULL) {
        rb_arena_destroy(arena);
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return;
    }
    *coming = (struct coming_config){ { configured }, change, arena, config };
    change->stream = stream;
    command->time_ns = stream->account->js->wall_ns;
    stream->next_config = config;
    rb_js_stream_reserve(stream);
    enum rb_err err = rb_js_stream_propose(stream, command, &coming->waiter);
    if (err != RB_OK) {
        configured(&coming->waiter, err, NULL);
    }
}

void rb_js_stream_write_config(struct rb_js_stream *stream, struct rb_arena *arena,
                               struct rb_js_stream_config *config, struct rb_js_change *change)
{
    struct rb_out out;
    rb_out_init(&out, stream->account->js->budget);
    rb_doc_write(&out, &rb_js_stream_config_type, config);
    if (out.failed) {
        rb_arena_destroy(arena);
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
    } else {
        struct rb_command command = { .type = RB_COMMAND_CONFIG,
                                      .flags = RB_COMMAND_LIMITS_AS_DISCARD,
                                      .text = rb_out_slice(&out) };
        propose_config(stream, arena, config, &command, change);
    }
    rb_out_deinit(&out);
}

void rb_js_stream_update(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                         struct rb_js_change *change)
{
    struct rb_js_stream_config *before;
    struct rb_js_admission *admission = rb_js_admission_create(config, stream, change);
    if (admission == NULL) {
        return;
    }
    if (!rb_js_stream_copy_config(stream->next_config, admission->arena, &before,
                                  &admission->error)) {
        rb_arena_destroy(admission->arena);
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return;
    }
    admission->before = before;
    admission->exists = true;
    (void)rb_js_stream_consumers_fit(stream, config, &admission->of_consumers);
    stream->account->js->api.admit(stream->account, admission, change);
}

void rb_js_stream_configure_replica(struct rb_js_stream *stream,
                                    const struct rb_js_stream_config *config,
                                    struct rb_js_change *change)
{
    struct rb_js_admission *admission = rb_js_admission_create(config, stream, change);
    if (admission != NULL) {
        rb_js_stream_write_config(stream, admission->arena, admission->config, change);
    }
}

void rb_js_stream_ends_restore(struct rb_js_stream *stream)
{
    stream->inside->ends_restore = true;
}

void rb_js_stream_restored(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                           struct rb_js_change *change)
{
    rb_js_stream_ends_restore(stream);
    rb_js_stream_update(stream, config, change);
}

/* ---- applying ---- */

/* For a counter, the newest message of a subject is deleted only if the command has the total of
 * the one that becomes the newest. */
static void delete_message(struct rb_js_stream *stream, const struct rb_command *command,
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
    if (before != 0 && before != command->value) {
        rb_js_error_set(&outcome->error, RB_JS_E_MSG_DELETE,
                        "the message before it was deleted at the same time, try again");
        return;
    }
    if (!rb_msgstore_remove(stream->store, command->seq,
                            (command->flags & RB_COMMAND_ERASE) != 0)) {
        rb_js_error_format(&outcome->error, RB_JS_E_NO_SEQUENCE, "%llu",
                           (unsigned long long)command->seq);
        return;
    }
    const struct rb_js_counter_value value = { command->text, command->subject };
    if (before != 0 && !rb_js_counter_note(stream, subject, before, &value)) {
        rb_js_stream_go_offline(stream, "memory was refused while a message was deleted");
    }
}

bool rb_js_delete_reaches(const struct rb_js_stream *stream, uint64_t seq,
                          struct rb_js_error *error)
{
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

void rb_js_delete_apply(struct rb_js_stream *stream, const struct rb_command *command,
                        struct rb_js_outcome *outcome)
{
    outcome->seq = command->seq;
    (void)rb_js_stream_clock(stream, command);
    if (stream->config->sealed) {
        rb_js_error_set(&outcome->error, RB_JS_E_SEALED, NULL);
    } else if (stream->config->deny_delete) {
        rb_js_error_set(&outcome->error, RB_JS_E_MSG_DELETE, "message delete not permitted");
    } else if (rb_js_delete_reaches(stream, command->seq, &outcome->error)) {
        delete_message(stream, command, outcome);
    }
}

void rb_js_purge_apply(struct rb_js_stream *stream, const struct rb_command *command,
                       struct rb_js_outcome *outcome)
{
    struct rb_msgstore_state state;
    struct rb_slice filter = command->text;
    (void)rb_js_stream_clock(stream, command);
    rb_msgstore_state(stream->store, &state);
    if (stream->config->sealed) {
        rb_js_error_set(&outcome->error, RB_JS_E_SEALED, NULL);
        return;
    }
    if (stream->config->deny_purge) {
        rb_js_error_set(&outcome->error, RB_JS_E_PURGE, "stream purge not permitted");
        return;
    }
    struct rb_js_trim trim = { .subject = filter, .seq = command->seq, .keep = command->value };
    if (filter.len > 0 && !rb_slice_equal(filter, RB_S(">"))) {
        trim.todo = RB_JS_TRIM_FILTER | (trim.keep > 0 ? RB_JS_TRIM_FIND_KEPT : 0);
    } else if (trim.keep > 0) {
        trim.todo = RB_JS_TRIM_OLDEST;
    } else {
        trim.todo = RB_JS_TRIM_BELOW;
        trim.seq = command->seq > 0 ? command->seq : state.last_seq + 1;
    }
    rb_js_trim(stream, &trim, "purging a stream");
}

void rb_js_config_apply(struct rb_js_stream *stream, const struct rb_command *command,
                        struct rb_js_outcome *outcome)
{
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    uint8_t retention = stream->config->retention;
    int64_t max_age = stream->config->max_age;
    enum rb_err err = rb_js_stream_read_config(command->text, &arena, &config);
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
    if (!config->allow_batched) {
        rb_js_fast_drop(stream);
    }
    bool as_discard = (command->flags & RB_COMMAND_LIMITS_AS_DISCARD) != 0;
    struct rb_js_trim trim = { .todo = RB_JS_TRIM_FULL_SUBJECTS, .most = UINT64_MAX };
    if (!as_discard || config->discard == RB_JS_DISCARD_OLD) {
        trim.todo |= RB_JS_TRIM_EXCESS;
    }
    if (config->max_age != max_age) {
        rb_js_expiry_again(&stream->inside->expiry);
        trim.todo |= as_discard ? RB_JS_TRIM_EXPIRED : 0;
        trim.now_ns = as_discard ? rb_js_stream_clock(stream, command) : 0;
    }
    if (config->retention != retention) {
        trim.todo |= RB_JS_TRIM_UNWANTED;
    }
    rb_js_trim(stream, &trim, "changing a stream's limits");
    if (!rb_js_stream_leads(stream)) {
        return;
    }
    if (config->retention != retention) { /* until now, not every delivery was logged */
        rb_js_grow_log_consumers(stream);
    }
    if (!rb_js_stream_subscribe(stream)) {
        return;
    }
    rb_js_stream_arm(stream);
    if (!stream->inside->ends_restore) {
        rb_js_advise_stream(stream, "modify");
    }
    stream->inside->ends_restore = false;
}
