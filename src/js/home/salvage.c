/* salvage.c - a stream whose store has lost both checkpoints, and whose log does not go back to its beginning.
 * The store has found its messages by a scan.
 *
 *   with an outline: the stream is as of that checkpoint, except that messages which were deleted singly are back
 *   without one:     a server leaves the stream offline. An inspection gets its messages and nothing else
 *
 * 1. Without an outline nobody knows which entries the segments have, so the messages' times decide.
 * 2. Nor is the configuration known that the log has dropped. So limits and retention remove nothing.
 */
#include "js/home/home_inside.h"
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/outline.h"
#include "js/state/state.h"

uint64_t rb_js_salvage_outline(struct rb_js_recovery *job)
{
    struct rb_js_stream *const stream = job->stream;
    struct rb_js_outline outline;
    struct rb_msgstore_state state;
    if (!rb_js_outline_read(rb_out_slice(&job->outline), &outline) ||
        (outline.messages > 0 && !rb_msgstore_lacks(stream->store))) {
        return 0; /* no segment is left either */
    }
    (void)rb_msgstore_purge_below(stream->store, outline.first_seq);
    rb_msgstore_skip(stream->store, outline.last_seq);
    if (rb_js_stream_load(stream, outline.blob) != RB_OK) {
        return 0;
    }
    rb_msgstore_state(stream->store, &state);
    rb_log_err(
        job->js->text_log,
        RB_JS_STREAM_TEXT " has lost its checkpoints, and goes on from the log: the last one "
                          "had %llu messages, its files have %llu%s",
        RB_JS_STREAM_ARGS(stream), (unsigned long long)outline.messages,
        (unsigned long long)state.messages, outline.lacks_ids ? "; message ids are forgotten" : "");
    stream->life->damaged = true;
    /* A duplicate that was refused is stored now, and shifts the sequences behind it. */
    job->unsure_until = outline.lacks_ids ? job->info.last : 0;
    return outline.index;
}

/* Invariant 2. */
static void configure(struct rb_js_stream *stream, struct rb_slice json)
{
    struct rb_arena *arena;
    struct rb_js_stream_config *config;
    if (rb_js_stream_read_config(json, &arena, &config) != RB_OK) {
        return;
    }
    config->retention = RB_JS_LIMITS;
    config->max_msgs = config->max_bytes = config->max_msgs_per_subject = -1;
    config->max_age = 0;
    config->discard_new_per_subject = false;
    if (rb_js_stream_set_config(stream, arena, config) != RB_OK) {
        rb_arena_destroy(arena);
    }
}

void rb_js_salvage_begin(struct rb_js_recovery *job)
{
    struct rb_js_stream *const stream = job->stream;
    struct rb_msgstore_state state;
    struct rb_out json;
    rb_log_err(job->js->text_log,
               RB_JS_STREAM_TEXT
               " has lost its state: it has its messages, but no consumers and no limits",
               RB_JS_STREAM_ARGS(stream));
    rb_out_init(&json, job->js->budget);
    rb_doc_write(&json, &rb_js_stream_config_type, stream->config);
    configure(stream, rb_out_slice(&json));
    rb_out_deinit(&json);
    rb_msgstore_state(stream->store, &state);
    job->salvages = true;
    job->salvaged_ns = state.messages > 0 ? state.last_ns : 0;
    job->salvaged_count = state.messages > 0
                              ? rb_msgstore_count(stream->store, NULL, 0,
                                                  rb_msgstore_at_time(stream->store, state.last_ns))
                              : 0;
}

/* Invariant 1. */
static bool is_stored(struct rb_js_recovery *job, const struct rb_command *command,
                      uint64_t time_ns)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(job->stream->store, &state);
    if (command->type == RB_COMMAND_PUBLISH &&
        (command->publish.flags & RB_PUBLISH_KEEP_SEQ) != 0) {
        return command->publish.seq <= state.last_seq;
    }
    if (time_ns < job->salvaged_ns) {
        return true;
    }
    if (time_ns > job->salvaged_ns || job->salvaged_count == 0) {
        job->salvaged_ns = job->salvaged_count = 0;
        return false;
    }
    job->salvaged_count -= command->type != RB_COMMAND_BATCH_PART;
    return true;
}

bool rb_js_salvage_passes(struct rb_js_recovery *job, const struct rb_wal_record *record)
{
    struct rb_command command;
    if (!job->salvages || rb_command_decode(record->type, record->body, &command) != RB_OK) {
        return false;
    }
    switch (command.type) {
    case RB_COMMAND_PUBLISH:
        return is_stored(job, &command, command.publish.time_ns);
    case RB_COMMAND_BATCH:
        return is_stored(job, &command, command.batch.time_ns);
    case RB_COMMAND_BATCH_PART:
        return is_stored(job, &command, command.batch_part.time_ns);
    case RB_COMMAND_LETTER:
    case RB_COMMAND_SEQUENCED:
        return is_stored(job, &command, command.letter.message.time_ns);
    case RB_COMMAND_DELETE:
    case RB_COMMAND_SKIP:
    case RB_COMMAND_EPOCH:
    case RB_COMMAND_VERSION:
        return false;
    case RB_COMMAND_CONFIG:
        configure(job->stream, command.config.json);
        return true;
    default:
        return true;
    }
}
