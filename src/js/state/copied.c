/* copied.c - applies the messages of mirrors, sources and restores, and moves their positions (source/source.h). */
#include "js/doc/msg_headers.h"
#include "js/state/publish.h"
#include "js/state/state_inside.h"

void rb_js_ask_again(struct rb_js_outcome *outcome)
{
    if (outcome->error.code == 0) {
        rb_js_error_set(&outcome->error, RB_JS_E_STORE,
                        "message of another stream is out of order");
    }
    outcome->resend = true;
}

static bool lacks_space(const struct rb_js_error *error)
{
    return error->code == RB_JS_E_STORE || error->code == RB_JS_E_RESOURCES ||
           error->code == RB_JS_E_ACCOUNT_RESOURCES;
}

static void record_epochs(struct rb_js_stream *stream, const struct rb_command_origin *origin,
                          const struct rb_js_source_header *key)
{
    if (origin->has_epochs) {
        const struct rb_js_epochs epochs = rb_js_epochs_of(origin->epochs);
        rb_js_position_set_epochs(&stream->state->positions, key, &epochs);
    }
}

void rb_js_copied_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                        struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    rb_assert((command->flags & RB_PUBLISH_KEEP_SEQ) != 0);
    struct rb_msgstore_state state;
    struct rb_js_source_header source;
    rb_msgstore_state(stream->store, &state);
    if (command->seq <= state.last_seq ||
        (command->expected_seq != 0 && command->expected_seq != state.last_seq)) {
        rb_js_ask_again(outcome);
        return;
    }
    bool sourced = rb_js_headers_has(headers, RB_JS_H_STREAM_SOURCE) &&
                   rb_js_source_header_parse(headers->value[RB_JS_H_STREAM_SOURCE], &source);
    rb_js_check_and_store(stream, command, headers, outcome);
    /* From here on `headers` may point into a freed copy. */
    struct rb_js_source_header mirror = RB_JS_MIRROR_KEY;
    const struct rb_command_origin origin = rb_publish_origin(command);
    mirror.identity = origin.identity;
    source.time_ns = command->time_ns;
    source.approximate = true;
    if (outcome->error.code != 0) {
        rb_js_ask_again(outcome);
    } else if ((sourced && !rb_js_position_set(&stream->state->positions, &source)) ||
               (mirror.identity.len > 0 &&
                !rb_js_position_set(&stream->state->positions, &mirror))) {
        rb_js_publish_give_up(stream, outcome);
    } else {
        record_epochs(stream, &origin, &mirror);
    }
}

void rb_js_sourced_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    rb_assert((command->flags & (RB_PUBLISH_SOURCED | RB_PUBLISH_KEEP_SEQ)) == RB_PUBLISH_SOURCED);
    struct rb_js_positions *positions = &stream->state->positions;
    struct rb_js_source_header source;
    if (!rb_js_headers_has(headers, RB_JS_H_STREAM_SOURCE) ||
        !rb_js_source_header_parse(headers->value[RB_JS_H_STREAM_SOURCE], &source)) {
        rb_js_ask_again(outcome);
        return;
    }
    struct rb_js_source_header position = source;
    const struct rb_command_origin origin = rb_publish_origin(command);
    const bool timed = command->origin.len > 0;
    source.time_ns = origin.message_ns;
    source.bound_ns = timed ? 0 : stream->clock_ns;
    rb_js_position_get(positions, &position);
    if (position.seq != command->expected_seq ||
        (timed && position.time_ns != origin.position_ns)) {
        rb_js_ask_again(outcome);
        return;
    }
    rb_js_check_and_store(stream, command, headers, outcome);
    if (timed ? outcome->error.code != 0 : lacks_space(&outcome->error)) {
        rb_js_ask_again(outcome);
    } else if (!rb_js_position_set(positions, &source)) {
        rb_js_publish_give_up(stream, outcome);
    } else {
        record_epochs(stream, &origin, &source);
    }
}
