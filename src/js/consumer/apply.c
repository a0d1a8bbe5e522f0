/* apply.c - applies commands to consumers; the same on every replica.
 *
 * Nothing here depends on settings, clocks or clients, and messages are sent only while the stream
 * serves.
 */
#include "base/varint.h"
#include "js/applied/letters.h"
#include "js/consumer/consumer_inside.h"
#include "js/consumer/tombstones.h"
#include "js/delivery/leader.h"
#include "js/delivery/order.h"
#include "js/stream/metadata.h"
#include "ringbus/check.h"

/* Messages that one ack with policy all settles before others have their turn. */
#define SETTLED_AT_ONCE 1024u

/* Where it starts */

/* True if a list is needed. If each subject has one message at most, all messages are last ones. */
static bool starts_with_lasts(const struct rb_js_consumer *consumer)
{
    return consumer->config->deliver_policy == RB_JS_DELIVER_LAST_PER_SUBJECT &&
           consumer->stream->config->max_msgs_per_subject != 1;
}

static void start_at(struct rb_js_consumer *consumer, uint64_t start)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    applied->delivered.stream_seq = applied->ack_floor.stream_seq = start - 1;
    rb_js_consumer_follow(consumer);
    consumer->leader->deliveries_from = consumer->next_seq;
}

/* Requests rb_js_consumer_count(), which runs before the command that is being applied ends. */
static void count_later(struct rb_js_consumer *consumer)
{
    struct rb_js_stream *stream = consumer->stream;
    if (stream->consumers.uncounted != NULL &&
        stream->consumers.uncounted != consumer) { /* a stream is being opened */
        uint32_t steps;
        do {
            steps = UINT32_MAX;
        } while (!rb_js_consumer_count(stream->consumers.uncounted, &steps));
    }
    stream->consumers.uncounted = consumer;
}

static void find_start(struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_config *config = consumer->config;
    struct rb_msgstore *store = consumer->stream->store;
    const struct rb_msgstore_state state = rb_js_store_state(consumer->stream);
    uint64_t first = state.first_seq > 0 ? state.first_seq : 1, start = first, found;
    switch (config->deliver_policy) {
    case RB_JS_DELIVER_LAST:
        consumer->applied.seeks = true;
        count_later(consumer);
        break;
    case RB_JS_DELIVER_NEW:
        start = state.last_seq + 1;
        break;
    case RB_JS_DELIVER_BY_START_SEQUENCE:
        start = config->opt_start_seq < state.first_seq ? state.first_seq : config->opt_start_seq;
        break;
    case RB_JS_DELIVER_BY_START_TIME:
        found = config->opt_start_time <= 0
                    ? rb_msgstore_next(store, 1)
                    : rb_msgstore_at_time(store, (uint64_t)config->opt_start_time);
        start = found == 0 ? state.last_seq + 1 : found;
        break;
    default:
        break;
    }
    consumer->applied.next_seq = start;
    start_at(consumer, start);
}

void rb_js_consumer_recount(struct rb_js_consumer *consumer)
{
    if (consumer->opened) {
        consumer->leader->uncounted = true;
        count_later(consumer);
    }
}

/* Queries the store about the messages that the filters match. False: the query continues in the
 * next slice. */
static bool ask(struct rb_js_consumer *consumer, enum rb_msgstore_question question, uint64_t bound,
                uint32_t *steps, uint64_t *ret_answer)
{
    struct rb_js_consumer_life *life = consumer->life;
    struct rb_msgstore *store = consumer->stream->store;
    const bool needs_scan = question == RB_MSGSTORE_NTH_LAST;
    if (life->scan == NULL &&
        ((consumer->filter_count == 0 && !needs_scan) ||
         rb_msgstore_scan_create(store, question, consumer->subjects, consumer->filter_count, bound,
                                 &life->scan) != RB_OK)) {
        /* without filters the answer is immediate; without memory it takes longer */
        life->scan = NULL;
        if (needs_scan) {
            rb_js_consumer_go_offline(consumer);
            *ret_answer = 0;
            return true;
        }
        *ret_answer =
            question == RB_MSGSTORE_LAST
                ? rb_msgstore_last(store, consumer->subjects, consumer->filter_count, bound)
                : rb_msgstore_count(store, consumer->subjects, consumer->filter_count, bound);
        return true;
    }
    if (!rb_msgstore_scan(life->scan, steps, ret_answer)) {
        return false;
    }
    rb_msgstore_scan_destroy(life->scan);
    life->scan = NULL;
    return true;
}

bool rb_js_consumer_count(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    struct rb_js_consumer_leader *leader = consumer->leader;
    uint64_t answer;
    if (applied->seeks) {
        const uint32_t count =
            rb_js_consumer_settings(consumer->stream->name, consumer->config).last_count;
        if (!ask(consumer, count > 1 ? RB_MSGSTORE_NTH_LAST : RB_MSGSTORE_LAST,
                 count > 1 ? count : rb_js_store_state(consumer->stream).last_seq, steps,
                 &answer)) {
            return false;
        }
        applied->seeks = false;
        if (answer != 0) {
            applied->next_seq = answer;
            start_at(consumer, answer);
        }
    }
    if (applied->held != NULL && (!rb_js_held_count(consumer, steps) ||
                                  (leader->uncounted && !rb_js_order_open(consumer, steps)))) {
        return false;
    }
    if (leader->uncounted) {
        if (!ask(consumer, RB_MSGSTORE_COUNT, consumer->next_seq, steps, &answer)) {
            return false;
        }
        leader->uncounted = false;
        leader->pending =
            applied->starts.left + answer + (leader->order != NULL ? leader->order->own.held : 0);
        rb_js_consumer_ready(consumer);
    }
    return true;
}

/* Commands */

static bool update(struct rb_js_consumer *consumer, struct rb_js_coming *coming)
{
    const struct rb_js_consumer_config *config = coming->config;
    bool filters_changed = !rb_js_same_filters(consumer->config, config);
    bool moved = rb_js_consumer_is_push(consumer) &&
                 !rb_slice_equal(consumer->config->deliver_subject, config->deliver_subject);
    struct rb_msgstore_cursor *const former = consumer->cursor;
    rb_js_metadata_log_removals(consumer->stream, consumer->name, &consumer->config->metadata,
                                &config->metadata);
    rb_js_release_prepare(consumer, false);
    if (!rb_js_consumer_configure(consumer, coming)) {
        rb_js_consumer_go_offline(consumer);
        return false;
    }
    if (filters_changed) {
        rb_js_consumer_recount(consumer);
        consumer->stream->consumers.removals.release.former = former;
        rb_js_consumer_refiltered(consumer);
    } else {
        rb_msgstore_cursor_destroy(former);
    }
    rb_js_unacked_reorder(&consumer->applied.unacked);
    rb_js_meta_copy_changed(consumer);
    consumer->leader->full_ns = 0;
    if (moved) {
        rb_js_times_moved(consumer);
    }
    if (consumer->opened) {
        if (moved) {
            rb_js_consumer_expire_all(consumer);
        }
        rb_js_consumer_use_config(consumer);
        rb_js_consumer_arm(consumer, rb_js_consumer_js(consumer)->now_ns);
        rb_js_consumer_ready(consumer);
    }
    return true;
}

/* Gives a new consumer the state that rb_js_consumer_put_state() wrote. */
static bool import_state(struct rb_js_consumer *consumer, struct rb_slice state)
{
    struct rb_reader reader = rb_reader_over(state);
    consumer->applied.seeks = false;
    rb_js_starts_clear(&consumer->applied.starts);
    const enum rb_err err = rb_js_consumer_read_state(&reader, consumer);
    if (err == RB_ERR_MEMORY) {
        rb_js_consumer_go_offline(consumer);
    } else if (err == RB_OK && consumer->applied.held != NULL) {
        rb_js_held_doubt(consumer); /* an archive has no counts */
        count_later(consumer);
    }
    return err == RB_OK;
}

/* Ends the creation of a consumer, whose start is known: clients may use it. */
static void created(struct rb_js_consumer *consumer, const struct rb_command_consumer *command,
                    struct rb_js_outcome *outcome)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_stream *stream = consumer->stream;
    const struct rb_msgstore_state state = rb_js_store_state(stream);
    consumer->applied.replay_until =
        consumer->config->replay_policy == RB_JS_REPLAY_ORIGINAL ? state.last_seq : 0;
    if (command->state.len > 0 && !import_state(consumer, command->state)) {
        rb_js_consumer_free(consumer);
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
        return;
    }
    outcome->consumer = consumer;
    outcome->created = true;
    rb_js_meta_copy_changed(consumer);
    if (rb_js_stream_leads(stream)) {
        rb_js_consumer_opened(consumer);
        leader->rate_full_ns = 0; /* no leader has delivered before */
        if (leader->flow != NULL) {
            leader->flow->compares = false; /* the answer has the epochs */
        }
        if (!consumer->config->direct) {
            if (stream->replicated) {
                stream->account->js->api.lead_changed(stream, consumer, true);
            }
            rb_js_advise_consumer(stream, consumer->name, "create");
        }
        if (leader->paused) {
            rb_js_consumer_tell_pause(consumer);
        }
    }
}

static bool create_listed(struct rb_js_stream *stream, struct rb_js_work *work,
                          struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, work->command.consumer.name);
    const enum rb_js_starts_sorted sorted = rb_js_lasts_continue(consumer, steps);
    if (sorted == RB_JS_STARTS_MORE) {
        return true;
    }
    if (sorted == RB_JS_STARTS_MEMORY) {
        rb_js_consumer_free(consumer);
        return rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
    }
    const struct rb_msgstore_state state = rb_js_store_state(stream);
    uint64_t first = rb_js_starts_next(&consumer->applied.starts);
    start_at(consumer, first != 0 ? first : state.last_seq > 0 ? state.last_seq : 1);
    created(consumer, &work->command.consumer, outcome);
    return false;
}

static void create_consumer(struct rb_js_stream *stream, const struct rb_command *command,
                            struct rb_js_outcome *outcome)
{
    struct rb_js_consumer *consumer =
        rb_js_consumer_make(stream, command->consumer.name, stream->consumers.coming);
    if (consumer == NULL) {
        rb_js_stream_go_offline(stream, "memory was refused for a consumer");
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
        return;
    }
    consumer->id = ++stream->consumers.next_id;
    consumer->created_ns = command->consumer.created_ns;
    consumer->life->restored = rb_js_stream_recovers(stream);
    if (starts_with_lasts(consumer)) {
        rb_js_lasts_begin(consumer, command, 0, create_listed);
    } else {
        find_start(consumer);
        created(consumer, &command->consumer, outcome);
    }
}

/* Compares the filters, unless that was done before the proposal. False: again with the next
 * slice. */
static bool compare(struct rb_js_coming *coming, const struct rb_command_consumer *command,
                    const struct rb_js_consumer *existing, uint32_t *steps)
{
    struct rb_js_filters *filters = &coming->filters;
    bool alone = filters->stream->config->retention == RB_JS_WORKQUEUE && !coming->config->direct;
    filters->sharer = command->shares ? coming->config : NULL;
    return (!command->many_filters || rb_js_filters_compare(filters, steps)) &&
           (!alone || rb_js_filters_compare_others(filters, existing, steps));
}

/* Decides about a CONSUMER command. True: create or change the consumer. */
static bool decide(struct rb_js_coming *coming, const struct rb_command_consumer *command,
                   struct rb_js_consumer *existing, struct rb_js_outcome *outcome)
{
    enum rb_js_consumer_action action = (enum rb_js_consumer_action)command->action;
    if (coming->filters.repeat) {
        return rb_js_error_set(&outcome->error, RB_JS_E_FILTER_OVERLAP, NULL);
    }
    if (!rb_js_consumer_may_create(coming->filters.stream, coming->config, &coming->filters,
                                   existing, action, command->consumers_max, &outcome->error)) {
        return false;
    }
    outcome->consumer = existing;
    return existing == NULL || action != RB_JS_CONSUMER_CREATE;
}

static bool apply_some(struct rb_js_stream *stream, struct rb_js_work *work,
                       struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_coming *coming = stream->consumers.coming;
    struct rb_js_consumer *existing = rb_js_consumer_find(stream, work->command.consumer.name);
    if (!coming->allowed) {
        if (!compare(coming, &work->command.consumer, existing, &steps)) {
            return true;
        }
        coming->allowed = decide(coming, &work->command.consumer, existing, outcome);
    }
    if (coming->allowed && !rb_js_filters_add(&coming->filters, &steps)) {
        return true;
    }
    if (coming->allowed && existing == NULL) {
        create_consumer(stream, &work->command, outcome);
    } else if (coming->allowed && !update(existing, coming)) {
        outcome->consumer = NULL;
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
    }
    rb_js_coming_end(stream);
    return false;
}

static void apply_consumer(struct rb_js_stream *stream, const struct rb_command *command,
                           struct rb_js_outcome *outcome)
{
    rb_assert(command->type == RB_COMMAND_CONSUMER);
    stream->consumers.coming = rb_alloc(NULL, sizeof(*stream->consumers.coming));
    rb_assert(stream->consumers.coming != NULL); /* a replay would do what this leaves undone */
    if (rb_js_coming_read(stream->consumers.coming, stream, command->consumer.json) != RB_OK) {
        rb_assert(stream->consumers.coming->arena != NULL);
        rb_js_coming_end(stream);
        rb_js_stream_go_offline(stream, "the configuration of a consumer cannot be read");
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
        return;
    }
    const struct rb_js_consumer *existing = rb_js_consumer_find(stream, command->consumer.name);
    /* only PAUSE changes this field, even if proposed after this command was checked */
    if (existing != NULL) {
        rb_js_consumer_set_pause(stream->consumers.coming->config, existing->config->pause_until);
    }
    rb_js_stream_go_on(stream, command, "adding the filters of a consumer", apply_some);
}

/* An interest stream first removes the messages that only this consumer wanted. */
static bool delete_some(struct rb_js_stream *stream, struct rb_js_work *work,
                        struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = stream->consumers.removals.release.consumer;
    if (rb_js_release_some(stream, work, outcome, steps)) {
        return true;
    }
    if (rb_js_stream_leads(stream) && !rb_js_consumer_is_push(consumer)) {
        rb_js_tombstone_add(stream->account, stream->name, consumer->name);
    }
    rb_js_consumer_close(consumer, RB_S(""));
    return false;
}

static void apply_delete(struct rb_js_consumer *consumer)
{
    struct rb_js_stream *stream = consumer->stream;
    if (rb_js_stream_leads(stream) && !consumer->config->direct) {
        rb_js_advise_consumer(stream, consumer->name, "delete");
    }
    rb_js_meta_copy_changed(consumer);
    rb_js_release_prepare(consumer, true);
    rb_js_stream_go_on(stream, &(struct rb_command){ 0 }, "ending a consumer", delete_some);
}

/* Applies the ranges from the `*done`th on. True: all are done. */
static bool settle_ranges(struct rb_js_consumer *consumer, struct rb_slice text, uint64_t *done,
                          uint32_t steps)
{
    struct rb_reader reader = rb_reader_over(text);
    struct rb_js_range range = { 0 };
    (void)rb_read_u8(&reader);
    uint64_t time_ns = rb_read_varint(&reader);
    for (uint64_t i = 0; rb_js_ranges_next(&reader, &range); i++) {
        if (i >= *done) {
            const enum rb_js_settled settled =
                rb_js_consumer_settle(consumer, &range, time_ns, true, &steps);
            if (settled == RB_JS_SETTLED_PART) {
                return false;
            }
            if (settled == RB_JS_SETTLED) {
                rb_js_consumer_wake(consumer);
            }
            (*done)++;
        }
    }
    return true;
}

static bool settle_more(struct rb_js_stream *stream, struct rb_js_work *work,
                        struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, work->command.to_consumer.name);
    return !settle_ranges(consumer, work->command.to_consumer.progress, &work->at, steps);
}

static void apply_acked(struct rb_js_consumer *consumer, const struct rb_command *command)
{
    rb_assert(command->type == RB_COMMAND_ACKED && command->to_consumer.id == consumer->id);
    struct rb_reader reader = rb_reader_over(command->to_consumer.progress);
    uint64_t done = 0;
    if (consumer->leader->outbox.again_count > 0) { /* none may follow its ack's confirmation */
        rb_js_outbox_flush(consumer, consumer->applied.delivered.consumer_seq);
    }
    if (rb_read_u8(&reader) == RB_JS_PROGRESS_VERSION &&
        command->to_consumer.epoch == consumer->applied.epoch &&
        !settle_ranges(consumer, command->to_consumer.progress, &done, SETTLED_AT_ONCE)) {
        /* Applying a range twice has no further effect. */
        rb_js_stream_go_on(consumer->stream, command, "acknowledging messages", settle_more);
    }
}

static void apply_pause(struct rb_js_consumer *consumer, uint64_t until_ns)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    int64_t was = consumer->life->config->pause_until;
    rb_js_consumer_set_pause(consumer->life->config,
                             until_ns == 0 ? RB_DOC_NO_TIME : (int64_t)until_ns);
    rb_js_meta_copy_changed(consumer);
    if (!consumer->opened) {
        return;
    }
    consumer->leader->paused = until_ns > js->wall_ns;
    if (was != consumer->life->config->pause_until) {
        rb_js_consumer_tell_pause(consumer);
    }
    rb_js_consumer_arm(consumer, js->now_ns);
    rb_js_consumer_ready(consumer);
}

static void reset_done(struct rb_js_consumer *consumer)
{
    rb_js_consumer_recount(consumer);
    if (consumer->leader->flow != NULL) {
        consumer->leader->flow->compares = false;
    }
    if (consumer->opened) {
        rb_js_consumer_ready(consumer);
    }
}

static bool reset_listed(struct rb_js_stream *stream, struct rb_js_work *work,
                         struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, work->command.to_consumer.name);
    const enum rb_js_starts_sorted sorted = rb_js_lasts_continue(consumer, steps);
    if (sorted == RB_JS_STARTS_SORTED) {
        reset_done(consumer);
    }
    return sorted == RB_JS_STARTS_MORE;
}

/* Applies RESET. With last_per_subject, the last message of each subject is determined anew, so the
 * list includes messages stored and delivered since the consumer was created. */
static void apply_reset(struct rb_js_consumer *consumer, const struct rb_command *command,
                        struct rb_js_outcome *outcome)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    rb_assert(command->type == RB_COMMAND_RESET && command->to_consumer.id == consumer->id);
    uint64_t floor = applied->ack_floor.stream_seq;
    uint64_t seq = command->to_consumer.reset_seq == 0 ? floor + 1 : command->to_consumer.reset_seq;
    outcome->seq = seq;
    rb_js_outbox_flush(consumer, UINT64_MAX); /* their DELIVERED would be ignored */
    rb_js_release_prepare(consumer, false);
    if (applied->unacked.logged + applied->unacked.spent.count > 0) {
        /* former filters may have matched those */
        consumer->stream->consumers.removals.release.cursor = NULL;
    }
    applied->epoch++;
    rb_js_dead_shut(consumer);
    rb_js_dead_clear(consumer);
    rb_js_unacked_clear(&applied->unacked);
    if (consumer->leader->order != NULL) {
        rb_js_order_clear(consumer);
    }
    applied->delivered = applied->ack_floor =
        (struct rb_js_consumer_position){ .consumer_seq = 0, .stream_seq = seq - 1 };
    applied->next_seq = seq;
    rb_js_consumer_follow(consumer);
    rb_js_consumer_leader_reset(consumer);
    if (starts_with_lasts(consumer)) {
        rb_js_lasts_begin(consumer, command, seq, reset_listed);
        return;
    }
    rb_js_starts_clear(&applied->starts);
    if (seq > floor + 1) { /* releases messages that only this consumer held */
        rb_js_consumer_refiltered(consumer);
    }
    reset_done(consumer);
}

void rb_js_consumer_apply(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_outcome *outcome)
{
    rb_assert(stream->store != NULL && !rb_js_group_suspended(&stream->group));
    if (command->type == RB_COMMAND_CONSUMER) {
        apply_consumer(stream, command, outcome);
        return;
    }
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, command->to_consumer.name);
    if (consumer == NULL || command->to_consumer.id != consumer->id) {
        rb_js_error_set(&outcome->error, RB_JS_E_NO_CONSUMER, NULL); /* deleted meanwhile */
        return;
    }
    outcome->consumer = consumer;
    switch (command->type) {
    case RB_COMMAND_CONSUMER_DELETE:
        outcome->consumer = NULL;
        apply_delete(consumer);
        break;
    case RB_COMMAND_DELIVERED:
    case RB_COMMAND_DELIVERED_BY_KEY:
        if (command->to_consumer.epoch == consumer->applied.epoch) {
            rb_js_consumer_apply_delivered(consumer, command);
            if (consumer->leader->outbox.count > 0) {
                rb_js_consumer_ready(consumer);
            }
        }
        break;
    case RB_COMMAND_ACKED:
        apply_acked(consumer, command);
        break;
    case RB_COMMAND_DEAD:
        if (command->to_consumer.epoch == consumer->applied.epoch &&
            rb_js_dead_apply(consumer, &command->to_consumer) && consumer->opened) {
            rb_js_consumer_ready(consumer);
        }
        break;
    case RB_COMMAND_PAUSE:
        apply_pause(consumer, command->to_consumer.pause_until_ns);
        break;
    case RB_COMMAND_RESET:
        apply_reset(consumer, command, outcome);
        break;
    default:
        rb_unreachable("not a command of consumers");
    }
}
