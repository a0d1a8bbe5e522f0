/* apply.c - applies commands to consumers; the same on every replica.
 *
 * Nothing here depends on settings, clocks or clients, and messages are sent only while the stream
 * serves.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer_inside.h"
#include "ringbus/check.h"

void rb_js_consumer_go_offline(struct rb_js_consumer *consumer)
{
    char why[160];
    struct rb_slice name = consumer->name;
    name.len = name.len < 64 ? name.len : 64;
    (void)snprintf(why, sizeof(why), "memory was refused for the state of consumer \"%.*s\"",
                   RB_S_ARG(name));
    rb_js_stream_go_offline(consumer->stream, why);
}

/* Where it starts */

/* Finds the last message of each subject, in slices. Meanwhile the consumer delivers nothing and
 * the stream applies no other command, so the list shows a single moment. */
#define LISTED_MAX 64u
struct rb_js_last_listing {
    struct rb_msgstore_subjects at;
    uint32_t filter; /* index in `subjects` of the filter being walked */
    uint64_t from;   /* older messages are left out */
    struct rb_js_starts_sort sort;
};

void rb_js_consumer_end_listing(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    if (in->listing != NULL) {
        rb_js_starts_sort_end(&in->starts, &in->listing->sort);
        rb_free(rb_js_consumer_js(consumer)->budget, in->listing, sizeof(*in->listing));
        in->listing = NULL;
    }
}

static enum rb_js_starts_sorted list_some(struct rb_js_consumer *consumer, uint32_t steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_last_listing *listing = in->listing;
    struct rb_msgstore_subject subjects[LISTED_MAX];
    while (listing->filter < in->filter_slots) {
        uint32_t count, before = steps;
        enum rb_msgstore_walk found =
            rb_msgstore_list_subjects(consumer->stream->store, in->subjects[listing->filter],
                                      &listing->at, &steps, subjects, LISTED_MAX, &count);
        rb_js_steps_take(consumer->stream, 1 + before - steps);
        for (uint32_t i = 0; i < count; i++) {
            if (subjects[i].last_seq >= listing->from &&
                !rb_js_starts_add(&in->starts, subjects[i].last_seq)) {
                return RB_JS_STARTS_MEMORY;
            }
        }
        if (found == RB_MSGSTORE_PAUSED) {
            return RB_JS_STARTS_MORE;
        }
        if (found == RB_MSGSTORE_END) {
            memset(&listing->at, 0, sizeof(listing->at));
            listing->filter++;
        }
    }
    return rb_js_starts_sort(&in->starts, &listing->sort, steps);
}

/* Begins to list last messages from `from` on. `step` calls listed() until that returns true. */
static void begin_listing(struct rb_js_consumer *consumer, const struct rb_command *command,
                          uint64_t from, rb_js_work_step step)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    rb_js_starts_clear(&in->starts);
    in->listing = rb_alloc(rb_js_consumer_js(consumer)->budget, sizeof(*in->listing)); /* 4 KiB */
    if (in->listing != NULL) {
        in->listing->from = from;
    }
    rb_js_stream_go_on(consumer->stream, command, "listing the last messages of subjects", step);
}

/* Continues the list. False: there is more to do. *ret_failed: memory was refused. */
static bool listed(struct rb_js_consumer *consumer, uint32_t steps, bool *ret_failed)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_msgstore_state state;
    enum rb_js_starts_sorted sorted =
        in->listing == NULL ? RB_JS_STARTS_MEMORY : list_some(consumer, steps);
    if (sorted == RB_JS_STARTS_MORE) {
        return false;
    }
    rb_js_consumer_end_listing(consumer);
    rb_msgstore_state(consumer->stream->store, &state);
    rb_js_applied_start(consumer, state.last_seq + 1);
    *ret_failed = sorted == RB_JS_STARTS_MEMORY;
    if (*ret_failed) {
        rb_js_consumer_go_offline(consumer);
    }
    return true;
}

/* True if a list is needed. If each subject has one message at most, all messages are last ones. */
static bool starts_with_lasts(const struct rb_js_consumer *consumer)
{
    return consumer->config->deliver_policy == RB_JS_DELIVER_LAST_PER_SUBJECT &&
           consumer->stream->config->max_msgs_per_subject != 1;
}

static void start_at(struct rb_js_consumer *consumer, uint64_t start)
{
    struct rb_js_consumer_applied *applied = &consumer->inside->applied;
    applied->delivered.stream_seq = applied->ack_floor.stream_seq = start - 1;
    rb_js_consumer_follow(consumer);
}

/* Requests rb_js_consumer_count(), which runs before the command that is being applied ends. */
static void count_later(struct rb_js_consumer *consumer)
{
    struct rb_js_stream *stream = consumer->stream;
    if (stream->uncounted != NULL && stream->uncounted != consumer) { /* a stream is being opened */
        uint32_t steps;
        do {
            steps = UINT32_MAX;
        } while (!rb_js_consumer_count(stream->uncounted, &steps));
    }
    stream->uncounted = consumer;
}

static void find_start(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    const struct rb_js_consumer_config *config = consumer->config;
    struct rb_msgstore *store = consumer->stream->store;
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state);
    uint64_t first = state.first_seq > 0 ? state.first_seq : 1, start = first, found;
    switch (config->deliver_policy) {
    case RB_JS_DELIVER_LAST:
        in->seeks = true;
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
    rb_js_applied_start(consumer, start);
    start_at(consumer, start);
}

void rb_js_consumer_recount(struct rb_js_consumer *consumer)
{
    if (consumer->inside->opened) {
        consumer->inside->uncounted = true;
        count_later(consumer);
    }
}

/* Queries the store about the messages that the filters match. False: the query continues in the
 * next slice. */
static bool ask(struct rb_js_consumer *consumer, enum rb_msgstore_question question, uint64_t bound,
                uint32_t *steps, uint64_t *ret_answer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_msgstore *store = consumer->stream->store;
    if (in->scan == NULL &&
        (in->filter_count == 0 ||
         rb_msgstore_scan_create(store, question, in->subjects, in->filter_count, bound,
                                 &in->scan) != RB_OK)) {
        /* without filters the answer is immediate; without memory it takes longer */
        in->scan = NULL;
        *ret_answer = question == RB_MSGSTORE_LAST
                          ? rb_msgstore_last(store, in->subjects, in->filter_count, bound)
                          : rb_msgstore_count(store, in->subjects, in->filter_count, bound);
        return true;
    }
    if (!rb_msgstore_scan(in->scan, steps, ret_answer)) {
        return false;
    }
    rb_msgstore_scan_destroy(in->scan);
    in->scan = NULL;
    return true;
}

bool rb_js_consumer_count(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_msgstore_state state;
    uint64_t answer;
    if (in->seeks) {
        rb_msgstore_state(consumer->stream->store, &state);
        if (!ask(consumer, RB_MSGSTORE_LAST, state.last_seq, steps, &answer)) {
            return false;
        }
        in->seeks = false;
        if (answer != 0) {
            rb_js_applied_start(consumer, answer);
            start_at(consumer, answer);
        }
    }
    if (in->order != NULL && (!rb_js_held_count(consumer, steps) ||
                              (in->uncounted && !rb_js_order_open(consumer, steps)))) {
        return false;
    }
    if (in->uncounted) {
        if (!ask(consumer, RB_MSGSTORE_COUNT, in->next_seq, steps, &answer)) {
            return false;
        }
        in->uncounted = false;
        in->pending = in->starts.left + answer + (in->order != NULL ? in->order->own.held : 0);
        rb_js_consumer_ready(consumer);
    }
    return true;
}

/* Commands */

void rb_js_consumer_tell_pause(struct rb_js_consumer *consumer)
{
    rb_js_consumer_advise(consumer, "ADVISORY.CONSUMER.PAUSE",
                          "io.nats.jetstream.advisory.v1.consumer_pause",
                          &(struct rb_js_advisory_facts){ .pause = true });
}

static bool update(struct rb_js_consumer *consumer, struct rb_js_coming *coming)
{
    const struct rb_js_consumer_config *config = coming->config;
    struct rb_js_consumer_inside *in = consumer->inside;
    bool filters_changed = !rb_js_same_filters(consumer->config, config);
    bool moved = rb_js_consumer_is_push(consumer) &&
                 !rb_slice_equal(consumer->config->deliver_subject, config->deliver_subject);
    if (!rb_js_consumer_configure(consumer, coming)) {
        rb_js_consumer_go_offline(consumer);
        return false;
    }
    if (filters_changed) {
        rb_js_consumer_recount(consumer);
        rb_js_consumer_refiltered(consumer);
    }
    rb_js_unacked_reorder(&in->unacked);
    rb_js_meta_copy_changed(consumer);
    in->full_ns = 0;
    if (moved) {
        rb_js_times_moved(consumer);
    }
    if (in->opened) {
        if (moved) {
            rb_js_consumer_expire_all(consumer);
        }
        rb_js_consumer_use_config(consumer);
        rb_js_consumer_arm(consumer, rb_js_consumer_js(consumer)->now_ns);
        rb_js_consumer_ready(consumer);
    }
    return true;
}

/* Ends the creation of a consumer, whose start is known: clients may use it. */
static void created(struct rb_js_consumer *consumer, const struct rb_command_consumer *command,
                    struct rb_js_outcome *outcome)
{
    struct rb_js_stream *stream = consumer->stream;
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    consumer->inside->replay_until =
        consumer->config->replay_policy == RB_JS_REPLAY_ORIGINAL ? state.last_seq : 0;
    if (command->state.len > 0) {
        consumer->inside->seeks = false;
    }
    if (command->state.len > 0 && !rb_js_consumer_import_state(consumer, command->state)) {
        rb_js_consumer_free(consumer);
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
        return;
    }
    if (consumer->inside->order != NULL && command->state.len > 0) {
        rb_js_held_doubt(consumer); /* an archive has no counts */
        count_later(consumer);
    }
    outcome->consumer = consumer;
    outcome->created = true;
    rb_js_meta_copy_changed(consumer);
    if (rb_js_stream_leads(stream)) {
        rb_js_consumer_opened(consumer);
        if (consumer->inside->flow != NULL) {
            consumer->inside->flow->compares = false; /* the answer has the epochs */
        }
        if (!consumer->config->direct) {
            if (stream->replicated) {
                stream->account->js->api.lead_changed(stream, consumer, true);
            }
            rb_js_advise_consumer(stream, consumer->name, "create");
        }
        if (consumer->inside->paused) {
            rb_js_consumer_tell_pause(consumer);
        }
    }
}

static bool create_listed(struct rb_js_stream *stream, struct rb_js_work *work,
                          struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, work->command.consumer.name);
    struct rb_msgstore_state state;
    bool failed;
    if (!listed(consumer, steps, &failed)) {
        return true;
    }
    if (failed) {
        rb_js_consumer_free(consumer);
        return rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
    }
    rb_msgstore_state(stream->store, &state);
    uint64_t first = rb_js_starts_next(&consumer->inside->starts);
    start_at(consumer, first != 0 ? first : state.last_seq > 0 ? state.last_seq : 1);
    created(consumer, &work->command.consumer, outcome);
    return false;
}

static void create_consumer(struct rb_js_stream *stream, const struct rb_command *command,
                            struct rb_js_outcome *outcome)
{
    struct rb_js_consumer *consumer =
        rb_js_consumer_make(stream, command->consumer.name, stream->coming);
    if (consumer == NULL) {
        rb_js_stream_go_offline(stream, "memory was refused for a consumer");
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
        return;
    }
    consumer->id = ++stream->next_consumer_id;
    consumer->created_ns = command->consumer.created_ns;
    consumer->inside->restored = rb_js_stream_recovers(stream);
    if (starts_with_lasts(consumer)) {
        begin_listing(consumer, command, 0, create_listed);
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
    struct rb_js_coming *coming = stream->coming;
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
    if (!rb_js_coming_begin(stream, command->consumer.json)) {
        rb_js_stream_go_offline(stream, "the configuration of a consumer cannot be read");
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
        return;
    }
    const struct rb_js_consumer *existing = rb_js_consumer_find(stream, command->consumer.name);
    /* only PAUSE changes this field, even if proposed after this command was checked */
    if (existing != NULL) {
        rb_js_consumer_set_pause(stream->coming->config, existing->config->pause_until);
    }
    rb_js_stream_go_on(stream, command, "adding the filters of a consumer", apply_some);
}

static void apply_delete(struct rb_js_consumer *consumer)
{
    struct rb_js_stream *stream = consumer->stream;
    if (rb_js_stream_leads(stream) && !consumer->config->direct) {
        rb_js_advise_consumer(stream, consumer->name, "delete");
    }
    rb_js_meta_copy_changed(consumer);
    rb_js_consumer_released(consumer);
}

static void apply_pause(struct rb_js_consumer *consumer, uint64_t until_ns)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    int64_t was = in->config->pause_until;
    rb_js_consumer_set_pause(in->config, until_ns == 0 ? RB_DOC_NO_TIME : (int64_t)until_ns);
    rb_js_meta_copy_changed(consumer);
    if (!in->opened) {
        return;
    }
    in->paused = until_ns > js->wall_ns;
    if (was != in->config->pause_until) {
        rb_js_consumer_tell_pause(consumer);
    }
    rb_js_consumer_arm(consumer, js->now_ns);
    rb_js_consumer_ready(consumer);
}

static void reset_done(struct rb_js_consumer *consumer)
{
    rb_js_consumer_recount(consumer);
    if (consumer->inside->flow != NULL) {
        consumer->inside->flow->compares = false;
    }
    if (consumer->inside->opened) {
        rb_js_consumer_ready(consumer);
    }
}

static bool reset_listed(struct rb_js_stream *stream, struct rb_js_work *work,
                         struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(stream, work->command.to_consumer.name);
    bool failed;
    if (!listed(consumer, steps, &failed)) {
        return true;
    }
    if (!failed) {
        reset_done(consumer);
    }
    return false;
}

/* Applies RESET. With last_per_subject, the last message of each subject is determined anew, so the
 * list includes messages stored and delivered since the consumer was created. */
static void apply_reset(struct rb_js_consumer *consumer, const struct rb_command *command,
                        struct rb_js_outcome *outcome)
{
    rb_assert(command->type == RB_COMMAND_RESET && command->to_consumer.id == consumer->id);
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    uint64_t floor = in->applied.ack_floor.stream_seq;
    uint64_t seq = command->to_consumer.reset_seq == 0 ? floor + 1 : command->to_consumer.reset_seq;
    outcome->seq = seq;
    rb_js_outbox_flush(consumer, UINT64_MAX); /* their DELIVERED would be ignored */
    in->epoch++;
    rb_js_dead_clear(consumer);
    rb_js_unacked_clear(&in->unacked);
    if (in->order != NULL) {
        rb_js_order_clear(consumer);
    }
    rb_js_ranges_clear(&in->deliveries, js->budget);
    if (in->batch != NULL) {
        rb_js_acks_free(in->batch);
        in->batch = NULL;
    }
    in->applied.delivered = in->applied.ack_floor =
        (struct rb_js_consumer_position){ .consumer_seq = 0, .stream_seq = seq - 1 };
    in->applied.next_seq = seq;
    rb_js_consumer_follow(consumer);
    in->silent = false;
    in->resume_ns = in->acked_through = in->again_from = 0;
    in->replay_time_ns = 0;
    if (starts_with_lasts(consumer)) {
        begin_listing(consumer, command, seq, reset_listed);
        return;
    }
    rb_js_starts_clear(&in->starts);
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
        rb_js_consumer_apply_delivered(consumer, command);
        break;
    case RB_COMMAND_ACKED:
        rb_js_consumer_apply_acked(consumer, command);
        break;
    case RB_COMMAND_DEAD:
        if (command->to_consumer.epoch == consumer->inside->epoch) {
            rb_js_dead_apply(consumer, &command->to_consumer);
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
