/* role.c - a consumer is opened when its stream takes the lead, and shut when it loses the lead. */
#include "base/number.h"
#include "js/applied/held.h"
#include "js/consumer/consumer_inside.h"
#include "js/consumer/tombstones.h"
#include "js/delivery/leader.h"
#include "js/stream/metadata.h"

/* If the stream has lost delivered messages, the consumer continues at the stream's end. */
static void repair(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    const struct rb_msgstore_state state = rb_js_store_state(consumer->stream);
    if (applied->delivered.consumer_seq > 0 && applied->next_seq > state.last_seq + 1) {
        applied->next_seq = state.last_seq + 1;
        applied->delivered.stream_seq = rb_min(applied->delivered.stream_seq, state.last_seq);
        applied->ack_floor.stream_seq = rb_min(applied->ack_floor.stream_seq, state.last_seq);
    }
    struct rb_js_unacked_entry *entry = rb_js_unacked_first(&applied->unacked);
    while (entry != NULL) {
        struct rb_js_unacked_entry *next = rb_js_unacked_after(&applied->unacked, entry);
        if (!rb_js_unacked_removed(entry) &&
            !rb_msgstore_has(consumer->stream->store, entry->seq)) {
            rb_js_consumer_end_unacked(consumer, entry, false);
        }
        entry = next;
    }
    if (applied->held != NULL && rb_msgstore_lacks(consumer->stream->store)) {
        rb_js_held_doubt(consumer);
    }
}

static void warn_of_metadata(const struct rb_js_consumer *consumer)
{
    const struct rb_js_stream *stream = consumer->stream;
    const struct rb_js *js = stream->account->js;
    struct rb_js_error error;
    if (!rb_js_consumer_metadata_check(stream->name, consumer->config, &error)) {
        rb_log_wrn(js->text_log, RB_JS_STREAM_TEXT ", consumer \"%.*s\": %s",
                   RB_JS_STREAM_ARGS(stream), RB_S_ARG(consumer->name), error.text);
    }
}

void rb_js_consumer_imported(struct rb_js_consumer *consumer)
{
    consumer->life->restored = false;
}

void rb_js_consumer_opened(struct rb_js_consumer *consumer)
{
    if (consumer->opened) {
        return; /* a command created it after the stream took the lead */
    }
    consumer->opened = true;
    bool alone = !consumer->stream->replicated;
    if (consumer->life->restored && alone) {
        repair(consumer);
    }
    rb_js_consumer_leader_open(consumer);
    if (consumer->life->restored && alone && consumer->stream->config->num_replicas <= 1 &&
        consumer->config->mem_storage && rb_js_consumer_propose_end(consumer)) {
        return; /* its state was lost with the server process that created it */
    }
    warn_of_metadata(consumer);
    rb_js_consumer_recount(consumer);
    rb_js_consumer_listen(consumer);
    rb_js_tombstone_remove(consumer->stream->account, consumer->stream->name, consumer->name);
    rb_js_consumer_end_overheard(consumer, true);
    rb_js_consumer_use_config(consumer);
    if (consumer->leader->flow != NULL) {
        consumer->leader->flow->compares = rb_js_consumer_feeds_copy(consumer);
        rb_js_consumer_await_last(consumer);
    }
    rb_js_consumer_arm(consumer, rb_js_consumer_js(consumer)->now_ns);
    rb_js_consumer_ready(consumer);
}

bool rb_js_consumer_is_open(const struct rb_js_consumer *consumer)
{
    return consumer->opened;
}

void rb_js_consumer_shut(struct rb_js_consumer *consumer)
{
    rb_js_consumer_overhear(consumer);
    if (!consumer->opened) {
        return;
    }
    if (consumer->leader->uncounted && !consumer->applied.seeks) {
        rb_msgstore_scan_destroy(consumer->life->scan);
        consumer->life->scan = NULL;
    }
    rb_js_consumer_leader_shut(consumer);
    consumer->opened = false;
}

static void consumers_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        struct rb_js_consumer_leader *const leader = consumer->leader;
        leader->look |= leader->watch != NULL; /* its next run watches again */
        rb_js_consumer_unwatch(consumer);
        rb_js_consumer_move_windows(consumer, rb_window_leave);
        rb_msgstore_forget(&leader->wait);
        rb_list_remove(&consumer->link);
        rb_wheel_park(&stream->account->js->wheel, &leader->alarm.timer, &transit->timers);
    }
}

/* The turn of the home passes over the consumers of a paused stream. */
static void pause_consumers(struct rb_js_stream *stream, bool is_paused)
{
    if (is_paused) {
        return;
    }
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (consumer->opened) {
            rb_js_consumer_move_windows(consumer, rb_window_arrive);
            rb_js_consumer_ready(consumer);
        }
    }
}

/* The store has reported the removals, so they end with it. */
static void close_consumers(struct rb_js_stream *stream, struct rb_slice line)
{
    struct rb_js_removals *const removals = &stream->consumers.removals;
    rb_js_stream_close_consumers(stream, line);
    removals->gone_count = 0;
    removals->gone_all = removals->gone_whole = removals->purged = removals->wants_subjects = false;
    removals->looked = nullptr;
}

const struct rb_js_stream_part rb_js_consumers_part = {
    .close = close_consumers,
    .pause = pause_consumers,
    .leave = consumers_leave,
    .free = rb_js_consumers_deinit,
};
