/* propose.c - the leader makes commands: it stamps messages with what replicas cannot know, and proposes the changes
 * that requests ask for. */
#include "js/leader/leader_inside.h"
#include "js/leader/letters.h"
#include "js/stream/tiers.h"
#include "js/stream/growth.h"

/* An MQTT client has to store its session before it can take the messages that wait for it. So those
 * leave room for that. */
static bool over(const struct rb_js_stream *stream, int64_t limit, int64_t used, uint64_t more)
{
    limit -= stream->traits.mqtt_messages ? limit / 16 : 0;
    return limit >= 0 && used + (int64_t)more > limit;
}

uint8_t rb_js_stream_space_flags(const struct rb_js_stream *stream, uint64_t server_bytes,
                                 uint64_t account_bytes)
{
    const struct rb_js_account *account = stream->account;
    struct rb_js *js = account->js;
    bool memory = stream->config->storage == RB_JS_MEMORY;
    rb_js_tally_flush(js);
    uint64_t more = stream->group.pending_bytes + account_bytes;
    uint8_t flags = 0;
    int64_t server = atomic_load_explicit(memory ? &js->shared->memory : &js->shared->storage,
                                          memory_order_relaxed);
    if (over(stream, memory ? js->settings->max_memory : js->settings->max_storage, server,
             stream->group.pending_bytes + server_bytes)) {
        flags |= RB_PUBLISH_NO_SPACE;
    }
    int64_t replicas = stream->config->num_replicas,
            limit = rb_js_bytes_limit(account, replicas, memory);
    if (limit >= 0 && over(stream, limit, rb_js_bytes_used(account, replicas, memory),
                           more * (uint64_t)replicas)) {
        flags |= RB_PUBLISH_OVER_ACCOUNT;
    }
    return flags;
}

void rb_js_epoch_begin(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    if (leader != NULL && leader->owes_epoch && stream->config->mirror == NULL) {
        const struct rb_command command = { .type = RB_COMMAND_EPOCH,
                                            .epoch.id = stream->lead.epoch };
        leader->owes_epoch = rb_js_stream_propose(stream, &command, NULL) != RB_OK;
    }
}

struct rb_js_epochs rb_js_stream_epochs(const struct rb_js_stream *stream)
{
    return stream->config->mirror != NULL ? (struct rb_js_epochs){ 0 }
                                          : rb_js_epochs_with(stream, stream->lead.epoch);
}

uint8_t rb_js_header_flags(const struct rb_js_stream *stream)
{
    const struct rb_js_stream_config *config = stream->next_config;
    const bool copies = config->mirror != NULL || config->sources.count > 0;
    return ((config->retention == RB_JS_INTEREST && config->allow_rollup_hdrs) ||
            (copies && !config->allow_msg_ttl))
               ? RB_PUBLISH_ALL_HEADERS
               : 0;
}

void rb_js_stream_stamp(struct rb_js_stream *stream, struct rb_command_publish *command)
{
    struct rb_js *js = stream->account->js;
    uint64_t bytes = command->subject.len + command->payload.len;
    command->time_ns = js->wall_ns;
    rb_js_counter_stamp(stream, command);
    if (command->header_len > 0) {
        command->flags |= rb_js_schedule_flags(stream, rb_publish_headers(command));
        command->flags |= rb_js_header_flags(stream);
    }
    if (command->shrinks) {
        command->exempt = stream->config->discard == RB_JS_DISCARD_NEW;
    } else {
        command->flags |= rb_js_stream_space_flags(stream, 0, bytes);
    }
    if (!stream->in_memory) {
        rb_js_space_use(js, 1, bytes);
    }
    rb_js_epoch_begin(stream); /* last, so that its command takes no room from the message */
}

/* A missing file of the log does not tell which sequences it had. A mirror has those of its origin, and a restore
 * those of its archive. */
static bool may_repeat_sequences(const struct rb_js_stream *stream)
{
    return rb_js_home_was_missing(stream->account->js) && !stream->replicated &&
           !stream->in_memory && stream->config->mirror == NULL &&
           !rb_js_stream_is_restoring(stream) && stream->refill != RB_JS_REFILL_RUNS;
}

void rb_js_stream_store_error(const struct rb_js_stream *stream, struct rb_js_error *error,
                              enum rb_err err)
{
    const struct rb_js *const js = stream->account->js;
    if (err == RB_ERR_BUSY && stream->lead.awaits_majority) {
        rb_js_error_set(error, RB_JS_E_UNAVAILABLE, nullptr);
        return;
    }
    if (err != RB_ERR_MISSING || !rb_js_home_was_missing(js)) {
        rb_js_stream_error(error, err);
        return;
    }
    rb_js_error_format(error, RB_JS_E_STORE,
                       "a log file was missing, so the stream might give out a sequence twice: to "
                       "accept the loss, remove the file jetstream/" RB_JS_MISSING_HOME
                       "%u in the store directory of server %.*s, and restart it",
                       js->options.home, RB_S_ARG(js->settings->server_name));
}

enum rb_err rb_js_stream_may_store(const struct rb_js_stream *stream, bool shrinks)
{
    if (stream->phase != RB_JS_STREAM_SERVING || stream->account->js->closing) {
        return RB_ERR_CANCELED;
    }
    if (may_repeat_sequences(stream)) {
        return RB_ERR_MISSING;
    }
    const enum rb_err err = stream->group.no_space && !shrinks
                                ? RB_ERR_SPACE
                                : rb_js_growth_check(stream, RB_GROWTH_MESSAGES,
                                                     shrinks ? RB_JS_CRITICAL : RB_JS_ORDINARY, 0);
    return err == RB_OK && stream->lead.awaits_majority ? RB_ERR_BUSY : err;
}

enum rb_err rb_js_stream_admit_own(const struct rb_js_stream *stream)
{
    return rb_js_growth_report(stream, RB_GROWTH_MESSAGES, rb_js_stream_may_store(stream, false));
}

void rb_js_change_applied(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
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

void rb_js_propose_change(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_change *change)
{
    change->stream = stream;
    change->waiter.done = rb_js_change_applied;
    enum rb_err err = rb_js_stream_propose(stream, command, &change->waiter);
    if (err != RB_OK) {
        rb_js_change_applied(&change->waiter, err, NULL);
    }
}

void rb_js_stream_delete_message(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 struct rb_js_change *change)
{
    rb_js_stream_delete_counted(stream, seq, erase, &(struct rb_js_counter_value){ 0 }, 0, change);
}

void rb_js_stream_delete_counted(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 const struct rb_js_counter_value *before, uint64_t before_seq,
                                 struct rb_js_change *change)
{
    const struct rb_command command = {
        .type = RB_COMMAND_DELETE,
        .deletion = { .time_ns = stream->account->js->wall_ns,
                      .seq = seq,
                      .erase = erase,
                      .previous_seq = before_seq,
                      .previous_total = before->total,
                      .previous_sources = before->sources },
    };
    rb_js_propose_change(stream, &command, change);
}

void rb_js_stream_purge(struct rb_js_stream *stream, struct rb_slice filter, uint64_t below,
                        uint64_t keep, struct rb_js_change *change)
{
    const struct rb_command command = {
        .type = RB_COMMAND_PURGE,
        .purge = { .time_ns = stream->account->js->wall_ns,
                   .filter = filter,
                   .below_seq = below,
                   .keep_count = keep },
    };
    rb_js_propose_change(stream, &command, change);
}
