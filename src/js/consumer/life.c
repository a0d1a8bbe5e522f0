/* life.c - life cycle of a consumer: created by a command (apply.c), opened when the
 * stream serves; its timer; its end.
 *
 *   CONSUMER applied, or loaded --> [closed to clients] --rb_js_consumer_opened()--> serves
 *   serves --CONSUMER_DELETE applied, rb_js_consumer_close()--> freed
 *
 * 1. Before rb_js_consumer_opened(), which a leader calls, a consumer sends nothing, counts nothing
 *    and has no timer.
 * 2. A consumer has one timer, armed for its next due event or earlier. When it fires, the consumer
 *    handles all due events and finds the next. Serving requests only moves the timer to an earlier
 *    time, so a busy consumer rarely touches the wheel.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "core/account/account.h"
#include "js/consumer/consumer_inside.h"
#include "js/consumer/tombstones.h"
#include "js/stream/tiers.h"
#include "ringbus/check.h"

#define SUBJECT_BYTES (2 * RB_JS_NAME_MAX + 300)

struct consumer_block {
    struct rb_js_consumer consumer;
    struct rb_js_consumer_inside inside;
    uint8_t name[];
};

void rb_js_consumer_ready(struct rb_js_consumer *consumer)
{
    if (consumer->inside->running) {
        consumer->inside->run_again = true;
    } else if (rb_list_empty(&consumer->link)) {
        rb_list_append(&rb_js_consumer_js(consumer)->ready, &consumer->link);
    }
}

void rb_js_consumer_arm(struct rb_js_consumer *consumer, uint64_t due_ns)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    if (due_ns != UINT64_MAX && in->opened &&
        (in->alarm.timer.due_ns == 0 || due_ns < in->alarm.timer.due_ns)) {
        rb_wheel_arm(&rb_js_consumer_js(consumer)->wheel, &in->alarm.timer, due_ns);
    }
}

void rb_js_consumer_advise(struct rb_js_consumer *consumer, const char *kind, const char *type,
                           const struct rb_js_advisory_facts *facts)
{
    const struct rb_js_stream *const stream = consumer->stream;
    if (!rb_js_stream_leads(stream)) {
        return;
    }
    char subject[SUBJECT_BYTES];
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.%s.%.*s.%.*s", kind, RB_S_ARG(stream->name),
                   RB_S_ARG(consumer->name));
    if (!rb_account_wanted(stream->account->account, rb_slice_text(subject))) {
        return;
    }
    struct rb_out members = { .budget = stream->account->js->budget };
    rb_json_opt_string(&members, "account", facts->account);
    rb_json_set_string(&members, "stream", stream->name);
    rb_json_set_string(&members, "consumer", consumer->name);
    for (const struct rb_js_advisory_number *number = facts->numbers; number->key != NULL;
         number++) {
        rb_json_set_uint(&members, number->key, number->value);
    }
    if (facts->pause) {
        rb_json_set_bool(&members, "paused", consumer->inside->paused);
        rb_json_key(&members, "pause_until");
        rb_json_time(&members, consumer->config->pause_until);
    }
    rb_json_opt_string(&members, "group", facts->group);
    rb_json_opt_string(&members, "pinned_id", facts->pinned_id);
    rb_json_opt_string(&members, "reason", facts->reason);
    if (!members.failed) {
        rb_js_advise(stream->account, rb_slice_text(subject), rb_slice_text(type),
                     rb_out_slice(&members));
    }
    rb_out_deinit(&members);
}

/* Making and freeing */

static void count_in_tier(const struct rb_js_consumer *consumer, int32_t by)
{
    if (!consumer->config->direct && consumer->config->num_replicas > 0) {
        consumer->stream->tiered_counts[rb_js_tier(consumer->config->num_replicas)] += (uint32_t)by;
    }
}

bool rb_js_consumer_configure(struct rb_js_consumer *consumer, struct rb_js_coming *coming)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_filters *filters = &coming->filters;
    struct rb_js_consumer_config *config = coming->config;
    bool all = config->filter_subjects.count == 0 && config->filter_subject.len == 0;
    struct rb_msgstore_cursor *cursor;
    if (filters->refused || rb_msgstore_cursor_create(consumer->stream->store, filters->subjects,
                                                      all ? 0 : filters->count, &cursor) != RB_OK) {
        return false;
    }
    const struct rb_js_consumer_settings settings =
        rb_js_consumer_settings(consumer->stream->name, config);
    if (!rb_js_order_configure(consumer, settings.order_tokens)) {
        rb_msgstore_cursor_destroy(cursor);
        return false;
    }
    for (uint32_t i = 0; i < filters->count; i++) {
        filters->added[i].consumer = consumer;
    }
    if (in->filters != NULL) {
        rb_js_filters_drop(consumer->stream, in->filters, in->filter_slots, in->filter_slots);
    }
    if (in->cursor != NULL) {
        rb_msgstore_cursor_destroy(in->cursor);
    }
    rb_js_consumer_unwatch(consumer);
    if (in->letters != NULL &&
        !rb_slice_equal(in->dead_letter_stream, settings.dead_letter_stream)) {
        rb_js_dead_stop(consumer);
    }
    in->dead_letter_stream = settings.dead_letter_stream;
    const bool counted = consumer->config != NULL;
    if (counted) {
        count_in_tier(consumer, -1);
    }
    rb_arena_destroy(consumer->config_arena);
    in->filters = filters->added;
    in->filter_slots = filters->count;
    in->filter_count = all ? 0 : filters->count;
    in->subjects = filters->subjects;
    in->cursor = cursor;
    in->config = config;
    consumer->config = config;
    consumer->config_arena = coming->arena;
    if (counted) {
        count_in_tier(consumer, 1);
        rb_js_stream_count_led(consumer->stream);
    }
    filters->added = NULL;
    coming->arena = NULL;
    return true;
}

static void count_consumer(struct rb_js_consumer *consumer, int32_t by)
{
    struct rb_js_stream *stream = consumer->stream;
    if (!consumer->config->direct) {
        stream->consumer_count += (uint32_t)by;
        count_in_tier(consumer, by);
        stream->account->ledger->consumers += by;
        rb_js_stream_count_led(stream);
        atomic_fetch_add_explicit(&rb_js_consumer_js(consumer)->shared->consumers, by,
                                  memory_order_relaxed);
    } else {
        stream->account->ledger->direct_consumers += by;
    }
}

static void free_block(struct rb_js *js, struct rb_js_consumer *consumer)
{
    rb_free(js->budget, consumer, sizeof(struct consumer_block) + consumer->name.len);
}

struct rb_js_consumer *rb_js_consumer_make(struct rb_js_stream *stream, struct rb_slice name,
                                           struct rb_js_coming *coming)
{
    struct rb_js *js = stream->account->js;
    struct consumer_block *block = rb_alloc(js->budget, sizeof(*block) + name.len);
    if (block == NULL) {
        return NULL;
    }
    struct rb_js_consumer *consumer = &block->consumer;
    struct rb_js_consumer_inside *in = &block->inside;
    memcpy(block->name, name.ptr, name.len);
    consumer->name = rb_slice_of(block->name, name.len);
    consumer->stream = stream;
    consumer->inside = in;
    rb_list_init(&consumer->link);
    rb_list_init(&consumer->of_stream);
    in->consumer = consumer;
    rb_list_init(&in->of_watch);
    in->alarm.owner = consumer;
    rb_timer_init(&in->alarm.timer, RB_JS_TIMER_CONSUMER);
    in->wait = (struct rb_msgstore_wait){ .owner = consumer, .tag = RB_JS_WAIT_CONSUMER };
    rb_list_init(&in->pulls);
    rb_js_starts_init(&in->starts, js->budget);
    rb_js_unacked_init(&in->unacked, js->budget);
    if (!rb_js_consumer_configure(consumer, coming)) {
        free_block(js, consumer);
        return NULL;
    }
    if (rb_map_insert(&stream->consumer_map, rb_slice_hash(name), consumer) != RB_OK) {
        (void)rb_js_order_configure(consumer, 0);
        rb_js_filters_drop(stream, in->filters, in->filter_slots, in->filter_slots);
        rb_msgstore_cursor_destroy(in->cursor);
        rb_arena_destroy(consumer->config_arena);
        free_block(js, consumer);
        return NULL;
    }
    rb_js_consumers_link(stream, consumer);
    count_consumer(consumer, 1);
    rb_list_init(&consumer->inside->overheard);
    rb_js_consumer_overhear(consumer);
    return consumer;
}

static void unlisten(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_account *account = consumer->stream->account->account;
    if (in->next.take != NULL) {
        rb_account_unlisten(account, &in->next);
        in->next.take = NULL;
    }
    if (in->next_domain != NULL) {
        rb_account_unlisten(account, in->next_domain);
        rb_free(rb_js_consumer_js(consumer)->budget, in->next_domain, sizeof(*in->next_domain));
        in->next_domain = NULL;
    }
}

void rb_js_consumer_free(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_stream *stream = consumer->stream;
    struct rb_js *js = rb_js_consumer_js(consumer);
    rb_assert(!in->running && rb_list_empty(&in->pulls) && in->outbox.count == 0);
    rb_js_dead_free(consumer);
    unlisten(consumer);
    rb_js_consumer_end_overheard(consumer, false);
    rb_js_consumer_unwatch(consumer);
    rb_wheel_disarm(&js->wheel, &in->alarm.timer);
    rb_msgstore_forget(&in->wait);
    rb_list_remove(&consumer->link);
    rb_list_remove(&consumer->of_stream);
    (void)rb_map_remove(&stream->consumer_map, rb_slice_hash(consumer->name), consumer);
    count_consumer(consumer, -1);
    rb_js_filters_drop(stream, in->filters, in->filter_slots, in->filter_slots);
    rb_msgstore_cursor_destroy(in->cursor);
    (void)rb_js_order_configure(consumer, 0);
    rb_js_unacked_deinit(&in->unacked);
    rb_js_ranges_deinit(&in->deliveries, js->budget);
    if (in->batch != NULL) {
        rb_js_acks_free(in->batch);
    }
    rb_js_consumer_end_listing(consumer);
    rb_msgstore_scan_destroy(in->scan);
    stream->uncounted = stream->uncounted == consumer ? NULL : stream->uncounted;
    rb_js_starts_clear(&in->starts);
    rb_free(js->budget, in->flow, in->flow == NULL ? 0 : sizeof(*in->flow));
    rb_free(js->budget, in->pin, in->pin == NULL ? 0 : sizeof(*in->pin));
    rb_arena_destroy(consumer->config_arena);
    free_block(js, consumer);
}

void rb_js_consumer_close(struct rb_js_consumer *consumer, struct rb_slice line)
{
    rb_js_pulls_end(consumer, line.len > 0 ? line : RB_S("409 Consumer Deleted"));
    rb_js_consumer_free(consumer);
}

/* Open for clients */

enum rb_err rb_js_listen_for_pulls(struct rb_js_account *account, struct rb_slice domain,
                                   struct rb_slice stream, struct rb_slice consumer,
                                   struct rb_internal_sub *internal)
{
    char subject[SUBJECT_BYTES + RB_JS_NAME_MAX];
    const int len =
        snprintf(subject, sizeof(subject), "$JS.%.*s%sAPI.CONSUMER.MSG.NEXT.%.*s.%.*s",
                 RB_S_ARG(domain), domain.len > 0 ? "." : "", RB_S_ARG(stream), RB_S_ARG(consumer));
    const enum rb_err err =
        (size_t)len >= sizeof(subject)
            ? RB_ERR_INVALID
            : rb_js_listen(account, rb_slice_of(subject, (size_t)len), internal);
    if (err != RB_OK) {
        internal->take = NULL;
    }
    return err;
}

static enum rb_err listen_next(struct rb_js_consumer *consumer, struct rb_internal_sub *internal,
                               struct rb_slice domain)
{
    const struct rb_js_stream *stream = consumer->stream;
    internal->take = rb_js_pull_on_message;
    internal->ctx = consumer;
    return rb_js_listen_for_pulls(stream->account, domain, stream->name, consumer->name, internal);
}

static void listen_all(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (in->next.take != NULL) {
        return;
    }
    enum rb_err err = listen_next(consumer, &in->next, RB_S(""));
    if (err == RB_OK && js->settings->domain.len > 0) {
        in->next_domain = rb_alloc(js->budget, sizeof(*in->next_domain));
        err = in->next_domain == NULL
                  ? RB_ERR_MEMORY
                  : listen_next(consumer, in->next_domain, js->settings->domain);
        if (err != RB_OK) {
            rb_free(js->budget, in->next_domain, sizeof(*in->next_domain));
            in->next_domain = NULL;
        }
    }
    if (err != RB_OK) {
        rb_log_err(js->text_log,
                   "jetstream: a consumer takes no pull requests stream=%.*s consumer=%.*s "
                   "reason=\"%s\"",
                   RB_S_ARG(consumer->stream->name), RB_S_ARG(consumer->name), rb_err_text(err));
    }
}

/* If the stream has lost delivered messages, the consumer continues at the stream's end. */
static void repair(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_consumer_applied *applied = &in->applied;
    struct rb_msgstore_state state;
    rb_msgstore_state(consumer->stream->store, &state);
    if (applied->delivered.consumer_seq > 0 && applied->next_seq > state.last_seq + 1) {
        applied->next_seq = state.last_seq + 1;
        if (applied->delivered.stream_seq > state.last_seq) {
            applied->delivered.stream_seq = state.last_seq;
        }
        if (applied->ack_floor.stream_seq > state.last_seq) {
            applied->ack_floor.stream_seq = state.last_seq;
        }
    }
    struct rb_js_unacked_entry *entry = rb_js_unacked_first(&in->unacked);
    while (entry != NULL) {
        struct rb_js_unacked_entry *next = rb_js_unacked_after(&in->unacked, entry);
        if (!rb_js_unacked_removed(entry) &&
            !rb_msgstore_has(consumer->stream->store, entry->seq)) {
            rb_js_dead_end(consumer, entry, false);
            rb_js_unacked_drop(&in->unacked, entry);
        }
        entry = next;
    }
    if (in->order != NULL && rb_msgstore_lacks(consumer->stream->store)) {
        rb_js_held_doubt(consumer);
    }
}

/* The leader's own view begins with what commands say. */
static void begin_view(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    rb_js_consumer_follow(consumer);
    rb_js_starts_follow(&in->starts);
    rb_js_unacked_follow(&in->unacked);
    rb_js_times_open(consumer);
}

static bool propose_end(struct rb_js_consumer *consumer)
{
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_CONSUMER_DELETE);
    enum rb_err err = rb_js_stream_propose(consumer->stream, &command, NULL);
    if (err == RB_OK) {
        consumer->inside->doomed = true;
    }
    return err == RB_OK;
}

void rb_js_consumer_use_config(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    const struct rb_js_consumer_config *config = consumer->config;
    in->paused =
        config->pause_until != RB_DOC_NO_TIME && config->pause_until > (int64_t)js->wall_ns;
    if (config->flow_control && in->flow == NULL) {
        /* without memory there is no flow control */
        in->flow = rb_alloc(js->budget, sizeof(*in->flow));
    }
    rb_js_consumer_look_for_interest(consumer);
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
    consumer->inside->restored = false;
}

void rb_js_consumer_use(struct rb_js_consumer *consumer)
{
    consumer->inside->active_ns = rb_js_consumer_js(consumer)->now_ns;
}

uint64_t rb_js_consumer_used_ns(const struct rb_js_consumer *consumer)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    return js->wall_ns - (js->now_ns - consumer->inside->active_ns);
}

void rb_js_consumer_opened(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (in->opened) {
        return; /* a command created it after the stream took the lead */
    }
    in->opened = true;
    in->active_ns = in->sent_ns = js->now_ns;
    bool alone = !consumer->stream->replicated;
    if (in->restored && alone) {
        repair(consumer);
    }
    begin_view(consumer);
    if (in->restored && alone && consumer->stream->config->num_replicas <= 1 &&
        consumer->config->mem_storage && propose_end(consumer)) {
        return; /* its state was lost with the server process that created it */
    }
    warn_of_metadata(consumer);
    rb_js_consumer_recount(consumer);
    listen_all(consumer);
    rb_js_tombstone_remove(consumer->stream->account, consumer->stream->name, consumer->name);
    rb_js_consumer_end_overheard(consumer, true);
    rb_js_consumer_use_config(consumer);
    if (in->flow != NULL) {
        in->flow->compares = rb_js_consumer_feeds_copy(consumer);
        rb_js_consumer_await_last(consumer);
    }
    rb_js_consumer_arm(consumer, js->now_ns);
    rb_js_consumer_ready(consumer);
}

bool rb_js_consumer_is_open(const struct rb_js_consumer *consumer)
{
    return consumer->inside->opened;
}

void rb_js_consumer_overhear(struct rb_js_consumer *consumer)
{
    const struct rb_js_stream *stream = consumer->stream;
    if (stream->replicated && !rb_js_stream_leads(stream) && !stream->deaf &&
        !rb_js_consumer_is_push(consumer)) {
        listen_all(consumer);
    } else {
        unlisten(consumer);
        rb_js_consumer_end_overheard(consumer, true);
    }
}

void rb_js_consumer_shut(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    rb_js_consumer_overhear(consumer);
    if (!in->opened) {
        return;
    }
    rb_assert(!in->running);
    rb_js_pulls_end(consumer, RB_S("409 Leadership Change"));
    rb_js_consumer_unwatch(consumer);
    rb_wheel_disarm(&js->wheel, &in->alarm.timer);
    rb_msgstore_forget(&in->wait);
    rb_list_remove(&consumer->link);
    rb_js_ranges_clear(&in->deliveries, js->budget);
    if (in->batch != NULL) {
        rb_js_acks_refuse(in->batch);
        rb_js_acks_free(in->batch);
        in->batch = NULL;
    }
    rb_free(js->budget, in->flow, in->flow == NULL ? 0 : sizeof(*in->flow));
    rb_free(js->budget, in->pin, in->pin == NULL ? 0 : sizeof(*in->pin));
    in->flow = NULL;
    in->pin = NULL;
    rb_js_dead_shut(consumer);
    rb_js_consumer_follow(consumer);
    rb_js_starts_follow(&in->starts);
    rb_js_unacked_follow(&in->unacked);
    if (in->order != NULL) {
        rb_js_order_shut(consumer);
    }
    if (in->uncounted && !in->seeks) {
        rb_msgstore_scan_destroy(in->scan);
        in->scan = NULL;
    }
    in->uncounted = false;
    in->pending = in->again_from = in->acked_through = 0;
    in->resume_ns = in->full_ns = in->replay_time_ns = in->position_due_ns = in->retry_ns = 0;
    in->opened = in->run_again = in->active = in->look = in->paused = in->doomed = in->silent =
        false;
}

/* Time */

static uint64_t pause_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (!in->paused) {
        return UINT64_MAX;
    }
    uint64_t until_ns = (uint64_t)consumer->config->pause_until;
    if (until_ns > js->wall_ns) {
        return js->now_ns + (until_ns - js->wall_ns);
    }
    in->paused = false;
    rb_js_consumer_tell_pause(consumer);
    rb_js_consumer_ready(consumer);
    return UINT64_MAX;
}

/* When the consumer will have been unused for inactive_threshold, and is deleted. */
static uint64_t inactive_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    uint64_t threshold_ns = (uint64_t)consumer->config->inactive_threshold,
             since_ns = in->active_ns;
    if (threshold_ns == 0 || in->doomed || (rb_js_consumer_is_push(consumer) && in->active)) {
        return UINT64_MAX;
    }
    if (in->letters != NULL && in->letters->map.count > 0) {
        return js->now_ns + threshold_ns; /* they would end with it */
    }
    if (in->waiting > 0) {
        rb_js_pulls_prune(consumer);
        if (in->waiting > 0) {
            return js->now_ns + threshold_ns;
        }
    }
    if (in->unacked.live > 0 && !rb_js_consumer_is_push(consumer)) {
        uint64_t age_ns = js->wall_ns - rb_min(js->wall_ns, (uint64_t)consumer->delivered.last_ns);
        uint64_t wait_ns = rb_js_pending_wait_ns(consumer->config, UINT32_MAX);
        uint64_t waited_ns = js->now_ns - rb_min(js->now_ns, age_ns) + wait_ns;
        since_ns = waited_ns > since_ns ? waited_ns : since_ns;
    }
    if (js->now_ns < since_ns + threshold_ns) {
        return since_ns + threshold_ns;
    }
    return propose_end(consumer) ? UINT64_MAX : js->now_ns + RB_SECOND_NS;
}

static uint64_t position_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (in->position_due_ns == 0) {
        return UINT64_MAX;
    }
    if (js->now_ns >= in->position_due_ns) {
        in->position_due_ns = rb_js_consumer_log_position(consumer) ? 0 : js->now_ns + RB_SECOND_NS;
    }
    return in->position_due_ns == 0 ? UINT64_MAX : in->position_due_ns;
}

static uint64_t wait_due(struct rb_js_consumer *consumer, uint64_t *due_ns)
{
    if (*due_ns == 0) {
        return UINT64_MAX;
    }
    if (*due_ns > rb_js_consumer_js(consumer)->now_ns) {
        return *due_ns;
    }
    *due_ns = 0;
    rb_js_consumer_ready(consumer);
    return UINT64_MAX;
}

void rb_js_consumer_timer(struct rb_js_consumer *consumer, struct rb_timer *timer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    rb_assert(timer == &in->alarm.timer && in->opened && !in->running);
    if (!rb_js_stream_leads(consumer->stream)) {
        return; /* it will be shut */
    }
    in->running = true; /* sending may call back; such calls only record their effect */
    in->run_again = false;
    uint64_t due_ns = pause_due(consumer);
    due_ns = rb_min(due_ns, rb_js_consumer_overdue(consumer));
    due_ns = rb_min(due_ns, rb_js_consumer_pin_due(consumer));
    due_ns = rb_min(due_ns, rb_js_consumer_is_push(consumer) ? rb_js_consumer_beat_due(consumer)
                                                             : rb_js_pulls_due(consumer));
    due_ns = rb_min(due_ns, wait_due(consumer, &in->resume_ns));
    due_ns = rb_min(due_ns, wait_due(consumer, &in->retry_ns));
    due_ns = rb_min(due_ns, position_due(consumer));
    due_ns = rb_min(due_ns, in->letters == NULL ? UINT64_MAX : rb_js_dead_due(consumer));
    in->running = false;
    if (in->run_again) {
        rb_js_consumer_ready(consumer);
    }
    due_ns = rb_min(due_ns, inactive_due(consumer));
    rb_js_consumer_arm(consumer, due_ns);
}
