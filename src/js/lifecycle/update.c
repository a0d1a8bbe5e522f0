/* update.c - checks and proposes a new configuration of a stream that is served. */
#include <stdio.h>

#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/source/source.h"
#include "js/leader/letters.h"

#define NAMES_MAX (RB_JS_ERROR_TEXT_MAX - 100)
#define MORE_MAX 24 /* " and 4294967295 more" */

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
    if (violators.limits->inactive_threshold <= 0 && violators.limits->max_ack_pending <= 0) {
        return true;
    }
    rb_js_consumers_sort(stream);
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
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
    rb_js_change_applied(&change->waiter, err, outcome);
}

static void propose_config(struct rb_js_stream *stream, struct rb_arena *arena,
                           struct rb_js_stream_config *config, const struct rb_command *command,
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
        const bool starts_ttl = config->allow_msg_ttl && !stream->next_config->allow_msg_ttl;
        const struct rb_command command = {
            .type = RB_COMMAND_CONFIG,
            .config = { .time_ns = stream->account->js->wall_ns,
                        .json = rb_out_slice(&out),
                        .limits_as_discard = true,
                        .starts_ttl = starts_ttl },
        };
        propose_config(stream, arena, config, &command, change);
    }
    rb_out_deinit(&out);
}

void rb_js_stream_update(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                         struct rb_js_change *change)
{
    struct rb_js_admission *admission = rb_js_admission_create(config, stream, change);
    if (admission == NULL) {
        return;
    }
    admission->before = rb_js_stream_copy_config(stream->next_config, admission->arena);
    if (admission->before == NULL) {
        rb_arena_destroy(admission->arena);
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return;
    }
    admission->exists = true;
    if (rb_js_stream_consumers_fit(stream, config, &admission->of_consumers) &&
        rb_js_config_offloads(stream->next_config) && !rb_js_config_offloads(config)) {
        (void)rb_js_remote_fits_back(stream, &admission->of_consumers);
    }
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

void rb_js_stream_restored(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                           struct rb_js_change *change)
{
    rb_js_stream_ends_restore(stream);
    rb_js_stream_update(stream, config, change);
}
