/* removals.c - tells consumers about the messages that their stream stores and removes.
 *
 * 1. The store must not be called from its own callbacks: so rb_js_removed() only records the
 *    consumers to tell, and rb_js_consumers_settle() tells them when the command is done.
 * 2. Consumers are told of single messages if those are few; else they recount once. Both have the
 *    same effect, since a replica may have no memory for the list.
 */
#include <stdio.h>
#include <string.h>

#include "js/consumer/consumer_inside.h"
#include "js/states.h"
#include "ringbus/check.h"

#define GONE_FIRST 64u
#define GONE_MAX 4096u

/* The consumer of filter `at` of a match; NULL: an earlier filter belongs to the same consumer,
 * which is told once. */
static struct rb_js_consumer *consumer_at(const struct rb_match *match, uint32_t at)
{
    const struct rb_js_filter *filter = rb_js_filter_of(match->plain[at]);
    for (uint32_t i = 0; filter->overlaps && i < at; i++) {
        if (rb_js_filter_of(match->plain[i])->consumer == filter->consumer) {
            return NULL;
        }
    }
    return filter->consumer;
}

static void record_gone(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_removals *const removals = &stream->removals;
    if (removals->gone_count == removals->gone_cap &&
        (removals->gone_cap == GONE_MAX ||
         !RB_GROW(stream->account->js->budget, removals->gone, removals->gone_cap, GONE_FIRST))) {
        removals->gone_all = true;
        return;
    }
    removals->gone[removals->gone_count++] = (struct rb_js_gone){ consumer, seq };
}

void rb_js_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject)
{
    struct rb_js_stream *stream = ((struct rb_js_store_owner *)owner)->stream;
    if (stream == NULL) {
        return;
    }
    struct rb_js_removals *const removals = &stream->removals;
    bool ordered = stream->ordered_count > 0;
    if ((removals->gone_all && !ordered) || rb_list_empty(&stream->consumers)) {
        return;
    }
    const struct rb_match *match = rb_sublist_match(stream->filters, subject);
    for (uint32_t i = 0; i < match->plain_count && (ordered || !removals->gone_all); i++) {
        struct rb_js_consumer *consumer = consumer_at(match, i);
        if (consumer != NULL && ordered) {
            rb_js_order_removed(consumer, seq, subject);
        }
        if (consumer != NULL && consumer != removals->acking && !removals->gone_all) {
            record_gone(stream, consumer, seq);
        }
    }
}

void rb_js_stream_purged(struct rb_js_stream *stream)
{
    stream->removals.gone_all = stream->removals.purged = true;
}

/* Tells consumers of single removed messages. */
static void tell_gone(struct rb_js_stream *stream)
{
    struct rb_js_removals *const removals = &stream->removals;
    while (!removals->gone_all && removals->gone_count > 0) {
        struct rb_js_gone gone = removals->gone[--removals->gone_count];
        rb_js_consumer_removed(gone.consumer, gone.seq);
    }
}

bool rb_js_consumers_look_over(struct rb_js_stream *stream, uint32_t steps)
{
    struct rb_js_removals *const removals = &stream->removals;
    if (stream->uncounted != NULL) {
        tell_gone(stream); /* before the remaining messages are counted */
        if (!rb_js_consumer_count(stream->uncounted, &steps)) {
            return false;
        }
        stream->uncounted = NULL;
    }
    if (!removals->gone_all) {
        return true;
    }
    if (removals->looked == NULL) {
        removals->gone_count = 0;
        /* now, because a request that lists them would sort them between slices */
        rb_js_consumers_sort(stream);
        removals->looked = stream->consumers.next;
    }
    for (; removals->looked != &stream->consumers; removals->looked = removals->looked->next) {
        struct rb_js_consumer *consumer =
            RB_CONTAINER(removals->looked, struct rb_js_consumer, of_stream);
        if (steps == 0 || !rb_js_consumer_purged(consumer, removals->purged, &steps)) {
            return false;
        }
        steps -= steps > 0;
    }
    removals->looked = NULL;
    removals->gone_all = removals->purged = false;
    return true;
}

void rb_js_consumers_settle(struct rb_js_stream *stream)
{
    struct rb_js_removals *const removals = &stream->removals;
    bool consumers = !rb_list_empty(&stream->consumers);
    if (consumers != removals->wants_subjects) {
        removals->wants_subjects = consumers;
        rb_msgstore_want_subjects(stream->store, consumers);
    }
    while (removals->gone_all || stream->uncounted != NULL || removals->gone_count > 0) {
        if (removals->gone_all || stream->uncounted != NULL) {
            (void)rb_js_consumers_look_over(stream, UINT32_MAX);
            continue;
        }
        tell_gone(stream);
    }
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

bool rb_js_stream_clear(struct rb_js_stream *stream, uint64_t keep, uint64_t *removed)
{
    struct rb_msgstore_state state;
    uint64_t count;
    rb_msgstore_state(stream->store, &state);
    if (stream->ordered_count > 0) {
        return false; /* those consumers need the subject of each message */
    }
    if (keep > RB_JS_CLEAR_KEPT_MAX ||
        state.messages <= keep + stream->account->js->core->chores.slice_steps) {
        return false;
    }
    stream->removals.gone_all = true;
    if (rb_msgstore_clear(stream->store, keep, &count) != RB_OK) {
        return false;
    }
    rb_js_steps_take(stream, (uint32_t)keep);
    *removed += count;
    return true;
}
