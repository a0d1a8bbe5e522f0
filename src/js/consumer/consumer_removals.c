/* consumer_removals.c - removes messages by limits, lifetimes and acks, and tells consumers about them.
 *
 * 1. The store must not be called from its own callbacks: so rb_js_removed() only notes the
 *    consumers to tell, and rb_js_stream_settle() tells them when the command is done.
 * 2. Consumers are told of single messages if those are few; else they recount once. Both have the
 *    same effect, since a replica may have no memory for the list.
 */
#include <stdio.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/doc/duration.h"
#include "js/source/source.h"
#include "js/stream/stream_inside.h"
#include "js/stream/tiers.h"
#include "ringbus/check.h"

#define GONE_FIRST 64u
#define GONE_MAX 4096u
#define EXPIRE_MAX 4096u    /* removed by one command; fixed for those that do not say how many */
#define EXPIRE_COMMANDS 16u /* proposed at a time */
#define EXPIRE_SLICE_NS UINT64_C(4000000)
#define REARM_NS UINT64_C(250000000)
#define WINDOW_SLACK_NS UINT64_C(10000000000)

static struct rb_js_filter *filter_of(struct rb_sub_ref *ref)
{
    return RB_CONTAINER(ref, struct rb_js_filter, ref);
}

/* The consumer of filter `at` of a match; NULL: an earlier filter belongs to the same consumer,
 * which is told once. */
static struct rb_js_consumer *consumer_at(const struct rb_match *match, uint32_t at)
{
    const struct rb_js_filter *filter = filter_of(match->plain[at]);
    for (uint32_t i = 0; filter->overlaps && i < at; i++) {
        if (filter_of(match->plain[i])->consumer == filter->consumer) {
            return NULL;
        }
    }
    return filter->consumer;
}

/* ---- who is told ---- */

static void note_gone(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_stream_inside *inside = stream->inside;
    if (inside->gone_count == inside->gone_cap &&
        (inside->gone_cap == GONE_MAX ||
         !RB_GROW(stream->account->js->budget, inside->gone, inside->gone_cap, GONE_FIRST))) {
        inside->gone_all = true;
        return;
    }
    inside->gone[inside->gone_count++] = (struct rb_js_gone){ consumer, seq };
}

void rb_js_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject)
{
    struct rb_js_stream *stream = ((struct rb_js_store_owner *)owner)->stream;
    if (stream == NULL) {
        return;
    }
    struct rb_js_stream_inside *inside = stream->inside;
    bool ordered = stream->ordered_count > 0;
    if ((inside->gone_all && !ordered) || rb_list_empty(&stream->consumers)) {
        return;
    }
    const struct rb_match *match = rb_sublist_match(stream->filters, subject);
    for (uint32_t i = 0; i < match->plain_count && (ordered || !inside->gone_all); i++) {
        struct rb_js_consumer *consumer = consumer_at(match, i);
        if (consumer != NULL && ordered) {
            rb_js_order_removed(consumer, seq, subject);
        }
        if (consumer != NULL && consumer != inside->acking && !inside->gone_all) {
            note_gone(stream, consumer, seq);
        }
    }
}

void rb_js_stream_purged(struct rb_js_stream *stream)
{
    stream->inside->gone_all = stream->inside->purged = true;
}

static void add_to(_Atomic int64_t *sum, int64_t more)
{
    if (more != 0) {
        atomic_fetch_add_explicit(sum, more, memory_order_relaxed);
    }
}

void rb_js_tally_flush(struct rb_js *js)
{
    struct rb_js_tally *tally = &js->tally;
    if (tally->account == NULL) {
        return;
    }
    for (uint32_t memory = 0; memory < 2; memory++) {
        tally->account->bytes += tally->bytes[memory];
        add_to(&tally->account->ledger->bytes[memory], tally->bytes[memory]);
        add_to(&tally->account->ledger->replicated_bytes[tally->tier][memory],
               tally->replicated_bytes[memory]);
        add_to(memory ? &js->shared->memory : &js->shared->storage, tally->bytes[memory]);
    }
    add_to(&js->shared->messages, tally->messages);
    *tally = (struct rb_js_tally){ .waits = tally->waits };
}

static void count_in_tier(struct rb_js_stream *stream, uint64_t bytes, uint64_t messages)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js *js = stream->account->js;
    struct rb_js_tally *tally = &js->tally;
    if (stream->account->hidden) {
        return;
    }
    if (tally->account != stream->account || tally->tier != stream->tier) {
        rb_js_tally_flush(js);
        tally->account = stream->account;
        tally->tier = stream->tier;
    }
    uint64_t replicated_bytes = bytes * (uint64_t)stream->config->num_replicas;
    bool memory = stream->config->storage == RB_JS_MEMORY;
    tally->bytes[memory] += (int64_t)(bytes - inside->counted_bytes);
    tally->replicated_bytes[memory] +=
        (int64_t)(replicated_bytes - inside->counted_replicated_bytes);
    tally->messages += (int64_t)(messages - inside->counted_messages);
    inside->counted_bytes = bytes;
    inside->counted_replicated_bytes = replicated_bytes;
    inside->counted_messages = messages;
    if (!tally->waits) {
        rb_js_tally_flush(js);
    }
}

static void count_as(struct rb_js_stream *stream, uint64_t bytes, uint64_t messages)
{
    uint32_t tier = rb_js_tier(stream->config->num_replicas);
    if (tier != stream->tier) {
        count_in_tier(stream, 0, 0);
        stream->account->ledger->led_consumers[stream->tier] -= stream->led_count;
        stream->account->ledger->led_consumers[tier] += stream->led_count;
        stream->tier = (uint8_t)tier;
    }
    count_in_tier(stream, bytes, messages);
}

/* Updates the sums of account and server with the store's present figures. */
static void count(struct rb_js_stream *stream)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    count_as(stream, state.bytes, state.messages);
}

void rb_js_stream_uncount(struct rb_js_stream *stream)
{
    count_as(stream, 0, 0);
}

/* Tells consumers of single removed messages. */
static void tell_gone(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    while (!inside->gone_all && inside->gone_count > 0) {
        struct rb_js_gone gone = inside->gone[--inside->gone_count];
        rb_js_consumer_removed(gone.consumer, gone.seq);
    }
}

bool rb_js_stream_look_over(struct rb_js_stream *stream, uint32_t steps)
{
    struct rb_js_stream_inside *inside = stream->inside;
    if (stream->store == NULL) {
        return true;
    }
    if (stream->uncounted != NULL) {
        tell_gone(stream); /* before the remaining messages are counted */
        if (!rb_js_consumer_count(stream->uncounted, &steps)) {
            return false;
        }
        stream->uncounted = NULL;
    }
    if (!inside->gone_all) {
        return true;
    }
    if (inside->looked == NULL) {
        inside->gone_count = 0;
        rb_js_expiry_purged(&inside->expiry, stream->store);
        /* now, because a request that lists them would sort them between slices */
        rb_js_consumers_sort(stream);
        inside->looked = stream->consumers.next;
    }
    for (; inside->looked != &stream->consumers; inside->looked = inside->looked->next) {
        struct rb_js_consumer *consumer =
            RB_CONTAINER(inside->looked, struct rb_js_consumer, of_stream);
        if (steps == 0 || !rb_js_consumer_purged(consumer, inside->purged, &steps)) {
            return false;
        }
        steps -= steps > 0;
    }
    inside->looked = NULL;
    inside->gone_all = inside->purged = false;
    return true;
}

void rb_js_stream_settle(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    if (stream->store == NULL) {
        return;
    }
    bool consumers = !rb_list_empty(&stream->consumers);
    if (consumers != inside->wants_subjects) {
        inside->wants_subjects = consumers;
        rb_msgstore_want_subjects(stream->store, consumers);
    }
    while (inside->gone_all || stream->uncounted != NULL || inside->gone_count > 0) {
        if (inside->gone_all || stream->uncounted != NULL) {
            (void)rb_js_stream_look_over(stream, UINT32_MAX);
            continue;
        }
        tell_gone(stream);
    }
    count(stream);
}

void rb_js_stream_announce(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq)
{
    if (rb_list_empty(&stream->consumers)) {
        return;
    }
    const struct rb_match *match = rb_sublist_match(stream->filters, subject);
    for (uint32_t i = 0; i < match->plain_count; i++) {
        struct rb_js_consumer *consumer = consumer_at(match, i);
        if (consumer != NULL) {
            rb_js_consumer_stored(consumer, seq);
        }
    }
}

bool rb_js_stream_wanted(struct rb_js_stream *stream, struct rb_slice subject)
{
    return rb_sublist_match(stream->filters, subject)->plain_count > 0;
}

/* ---- lifetimes ---- */

static void expire_one(struct rb_js_stream *stream, uint64_t seq, uint64_t now_ns)
{
    struct rb_msgstore_subject info;
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_slice_of(NULL, 0);
    bool mark = stream->config->subject_delete_marker_ttl > 0 &&
                !rb_js_expiry_is_quiet(&stream->inside->expiry, seq);
    if (mark) {
        subject = rb_msgstore_subject_of(stream->store, seq, bytes);
    }
    bool removed = rb_msgstore_remove(stream->store, seq, false);
    rb_assert(removed);
    if (mark && !rb_msgstore_subject(stream->store, subject, &info)) {
        rb_js_publish_marker(stream, subject, now_ns);
    }
}

bool rb_js_stream_expire_next(struct rb_js_stream *stream, uint64_t now_ns, uint64_t *removed)
{
    uint64_t seq;
    if (!rb_js_expiry_next(&stream->inside->expiry, stream->store, now_ns,
                           (uint64_t)stream->config->max_age, &seq)) {
        return false;
    }
    if (seq != 0) {
        expire_one(stream, seq, now_ns);
        (*removed)++;
    }
    return true;
}

void rb_js_expire_apply(struct rb_js_stream *stream, const struct rb_command *command)
{
    bool ids = (command->flags & RB_COMMAND_FORGET_IDS) != 0;
    rb_js_trim(stream,
               &(struct rb_js_trim){ .todo = RB_JS_TRIM_EXPIRED | (ids ? RB_JS_TRIM_IDS : 0),
                                     .now_ns = rb_js_stream_clock(stream, command),
                                     .most = command->value > 0 ? command->value : EXPIRE_MAX },
               "expiring messages");
}

/* Next time when messages expire, or message ids that no publish has removed. */
static uint64_t due_ns(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    if (inside->restoring) {
        return UINT64_MAX;
    }
    uint64_t due =
        rb_js_expiry_due(&inside->expiry, stream->store, (uint64_t)stream->config->max_age);
    uint64_t oldest = rb_js_dedup_oldest(&inside->dedup);
    if (oldest == UINT64_MAX) {
        return due;
    }
    uint64_t forget = oldest + (uint64_t)stream->config->duplicate_window + WINDOW_SLACK_NS;
    return forget < due ? forget : due;
}

static void expired(struct rb_js_waiter *waiter, enum rb_err err, const void *given);

/* Proposes `count` commands, each for EXPIRE_MAX messages at most; expired() follows the last
 * one. */
static void propose_expire(struct rb_js_stream *stream, uint64_t count)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js *js = stream->account->js;
    struct rb_command command = { .type = RB_COMMAND_EXPIRE,
                                  .flags = RB_COMMAND_FORGET_IDS,
                                  .time_ns = js->wall_ns,
                                  .value = EXPIRE_MAX };
    inside->expire_waiter.done = expired;
    inside->expire_ns = js->now_ns;
    inside->expiring = true;
    for (; inside->expiring && count > 0; count--) {
        inside->expiring =
            rb_js_stream_propose(stream, &command, count == 1 ? &inside->expire_waiter : NULL) ==
            RB_OK;
    }
}

bool rb_js_stream_expire_first(struct rb_js_stream *stream,
                               void (*done)(struct rb_js_waiter *waiter, enum rb_err err,
                                            const void *outcome))
{
    struct rb_js_stream_inside *inside = stream->inside;
    const struct rb_command command = { .type = RB_COMMAND_EXPIRE,
                                        .flags = RB_COMMAND_FORGET_IDS,
                                        .time_ns = stream->account->js->wall_ns,
                                        .value = UINT64_MAX };
    inside->expire_waiter.done = done;
    return !stream->replicated && due_ns(stream) <= command.time_ns &&
           rb_js_group_propose(&stream->group, &command, &inside->expire_waiter) == RB_OK;
}

/* If the last command removed as many messages as it may, more are due. The next commands follow at
 * once, and the longer the log takes for one, the more of them: publishers send as much as a slow
 * disk takes at a time. */
static void expired(struct rb_js_waiter *waiter, enum rb_err err, const void *given)
{
    struct rb_js_stream_inside *inside =
        RB_CONTAINER(waiter, struct rb_js_stream_inside, expire_waiter);
    struct rb_js_stream *stream = inside->stream;
    const struct rb_js_outcome *outcome = given;
    inside->expiring = false;
    if (stream->phase != RB_JS_STREAM_SERVING) {
        return;
    }
    if (err == RB_OK && outcome->value == EXPIRE_MAX) {
        uint64_t count = 1 + (stream->account->js->now_ns - inside->expire_ns) / EXPIRE_SLICE_NS;
        propose_expire(stream, count < EXPIRE_COMMANDS ? count : EXPIRE_COMMANDS);
    }
    rb_js_stream_arm(stream);
}

void rb_js_stream_arm(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js *js = stream->account->js;
    if (stream->store == NULL || js->closing || !rb_js_stream_leads(stream)) {
        return;
    }
    if (inside->saving.paused) { /* the search would change the state that is being saved */
        rb_wheel_arm(&js->wheel, &inside->alarm.timer, js->now_ns + REARM_NS);
        return;
    }
    uint64_t due = inside->expiring ? UINT64_MAX : due_ns(stream);
    uint64_t at = UINT64_MAX;
    if (due != UINT64_MAX) { /* wall time to the wheel's; no more often than nats-server looks */
        at = js->now_ns + (due > js->wall_ns ? due - js->wall_ns : 0);
        at = at < inside->fired_ns + REARM_NS ? inside->fired_ns + REARM_NS : at;
    }
    uint64_t batches = rb_js_batches_due(stream);
    at = batches < at ? batches : at;
    uint64_t fast = rb_js_fast_due(stream);
    at = fast < at ? fast : at;
    if (at == UINT64_MAX) {
        rb_wheel_disarm(&js->wheel, &inside->alarm.timer);
    } else if (inside->alarm.timer.due_ns != at) {
        rb_wheel_arm(&js->wheel, &inside->alarm.timer, at);
    }
}

void rb_js_stream_restoring(struct rb_js_stream *stream, bool restoring)
{
    stream->inside->restoring = restoring;
    if (restoring) {
        rb_js_schedules_stop(stream);
    } else {
        rb_js_schedules_open(stream);
        stream->inside->ends_restore = false; /* also if no command was applied */
        rb_js_sources_resume(stream);
    }
    rb_js_stream_arm(stream);
}

void rb_js_stream_timer(struct rb_js_stream *stream, struct rb_timer *timer)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js *js = stream->account->js;
    if (timer != &inside->alarm.timer) {
        rb_js_late_timer(stream);
        return;
    }
    if (stream->phase != RB_JS_STREAM_SERVING || stream->store == NULL || js->closing) {
        return;
    }
    if (inside->saving.paused) {
        rb_js_stream_arm(stream);
        return;
    }
    inside->fired_ns = js->now_ns;
    if (!inside->expiring && due_ns(stream) <= js->wall_ns) {
        propose_expire(stream, 1);
    }
    rb_js_stream_arm(stream);
}

/* ---- interest and work queues ---- */

/* A work queue keeps nothing for a consumer without acknowledgements. */
static bool counts(const struct rb_js_stream *stream, const struct rb_js_consumer *consumer)
{
    return !consumer->config->direct || stream->config->retention != RB_JS_WORKQUEUE;
}

/* True if a consumer other than `except` still needs the message. The search begins where the last
 * one succeeded, so that the acks of many consumers do not each pass all those that are done. */
static bool needed(struct rb_js_stream *stream, uint64_t seq, struct rb_slice subject,
                   const struct rb_js_consumer *except)
{
    const struct rb_match *match = rb_sublist_match(stream->filters, subject);
    uint32_t at = stream->inside->needed_at;
    for (uint32_t left = match->plain_count; left > 0; left--, at++) {
        at = at < match->plain_count ? at : 0;
        const struct rb_js_consumer *consumer = filter_of(match->plain[at])->consumer;
        if (consumer != except && counts(stream, consumer) && rb_js_consumer_needs(consumer, seq)) {
            stream->inside->needed_at = at;
            return true;
        }
    }
    return false;
}

/* True if the end of `consumer` may release a message. A work queue keeps one that no other consumer has had. */
static bool may_release(struct rb_js_stream *stream, struct rb_slice subject,
                        const struct rb_js_consumer *consumer)
{
    const struct rb_match *match = rb_sublist_match(stream->filters, subject);
    bool own = false, other = stream->config->retention != RB_JS_WORKQUEUE;
    for (uint32_t i = 0; i < match->plain_count && !(own && other); i++) {
        const struct rb_js_consumer *found = filter_of(match->plain[i])->consumer;
        own |= found == consumer;
        other |= found != consumer && counts(stream, found);
    }
    return own && other;
}

void rb_js_stream_acked(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_stream_inside *inside = stream->inside;
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    if (stream->config->retention == RB_JS_LIMITS) {
        return;
    }
    struct rb_slice subject = rb_msgstore_subject_of(stream->store, seq, bytes);
    const bool shared = stream->config->retention == RB_JS_INTEREST || stream->consumer_count > 1;
    if (subject.len == 0 || (shared && needed(stream, seq, subject, consumer))) {
        return;
    }
    inside->acking = consumer;
    (void)rb_msgstore_remove(stream->store, seq, false);
    inside->acking = NULL;
}

bool rb_js_stream_needs(struct rb_js_stream *stream, uint64_t seq,
                        const struct rb_js_consumer *consumer, bool leaves)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_msgstore_subject_of(stream->store, seq, bytes);
    if (leaves) {
        return !may_release(stream, subject, consumer) || needed(stream, seq, subject, consumer);
    }
    return needed(stream, seq, subject, NULL) ||
           (consumer != NULL && rb_js_consumer_holds(consumer, seq));
}

void rb_js_stream_released(struct rb_js_stream *stream, struct rb_js_consumer *consumer)
{
    rb_js_trim(
        stream,
        &(struct rb_js_trim){ .todo = RB_JS_TRIM_UNWANTED, .consumer = consumer, .leaves = true },
        "ending a consumer");
}

void rb_js_stream_refiltered(struct rb_js_stream *stream, struct rb_js_consumer *consumer)
{
    rb_js_trim(stream, &(struct rb_js_trim){ .todo = RB_JS_TRIM_UNWANTED, .consumer = consumer },
               "changing a consumer");
}
