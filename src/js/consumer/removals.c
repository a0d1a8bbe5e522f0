/* removals.c - tells consumers about the messages that their stream removes.
 *
 * 1. The store must not be called from its own callbacks: so rb_js_removed() only records the
 *    consumers to tell, and rb_js_consumers_settle() tells them when the command is done.
 * 2. Consumers are told of single messages if those are few; else they recount once. Both have the
 *    same effect, since a replica may have no memory for the list.
 * 3. A purge moves the positions of all consumers, but they recount only if it has removed many of
 *    their messages.
 */
#include "base/number.h"
#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "js/delivery/order.h"
#include "js/states.h"

#define GONE_FIRST 64u
#define GONE_MAX 4096u

static bool records_gone(const struct rb_js_removals *removals)
{
    return !removals->gone_all || removals->gone_whole;
}

static void record_gone(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_removals *const removals = &stream->consumers.removals;
    if (removals->gone_count == removals->gone_cap &&
        (removals->gone_cap == GONE_MAX ||
         !RB_GROW(stream->budget, removals->gone, removals->gone_cap, GONE_FIRST))) {
        removals->gone_all = true;
        removals->gone_whole = false;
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
    struct rb_js_removals *const removals = &stream->consumers.removals;
    bool ordered = stream->consumers.ordered_count > 0;
    if ((!records_gone(removals) && !ordered) || rb_list_empty(&stream->consumers.all)) {
        return;
    }
    const struct rb_match *match = rb_sublist_match(stream->consumers.filters, subject);
    for (uint32_t i = 0; i < match->plain_count && (ordered || records_gone(removals)); i++) {
        struct rb_js_consumer *consumer = rb_js_matched_consumer(match, i);
        if (consumer != NULL && consumer->applied.held != NULL) {
            const uint64_t hash = rb_js_key_hash(consumer->applied.held->tokens, subject);
            if (consumer->leader->order->open) {
                rb_js_order_forget(consumer, seq, hash);
            }
            rb_js_held_removed(consumer, seq, hash);
        }
        if (consumer != NULL && consumer != removals->acking && records_gone(removals)) {
            record_gone(stream, consumer, seq);
        }
    }
}

void rb_js_stream_purged(struct rb_js_stream *stream)
{
    stream->consumers.removals.gone_whole = records_gone(&stream->consumers.removals);
    stream->consumers.removals.gone_all = stream->consumers.removals.purged = true;
}

void rb_js_consumer_removed(struct rb_js_consumer *consumer, uint64_t seq)
{
    if ((consumer->applied.starts.logged_left > 0 &&
         rb_js_starts_remove(&consumer->applied.starts, seq)) ||
        seq >= consumer->next_seq) {
        consumer->leader->pending -= consumer->leader->pending > 0;
        return;
    }
    (void)rb_js_spent_remove(&consumer->applied.unacked.spent, seq);
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry != NULL) {
        rb_js_consumer_lost(consumer, entry);
    }
}

/* Tells consumers of single removed messages. */
static void tell_gone(struct rb_js_stream *stream)
{
    struct rb_js_removals *const removals = &stream->consumers.removals;
    while (!removals->gone_all && removals->gone_count > 0) {
        struct rb_js_gone gone = removals->gone[--removals->gone_count];
        rb_js_consumer_removed(gone.consumer, gone.seq);
    }
}

/* True if its pending messages are just those from next_seq on, so that it can subtract the purged ones. */
static bool subtracts(const struct rb_js_consumer *consumer)
{
    return consumer->stream->consumers.removals.gone_whole && consumer->applied.held == NULL &&
           consumer->applied.starts.logged_left == 0;
}

static void subtract_gone(struct rb_js_removals *removals)
{
    while (removals->gone_whole && removals->gone_count > 0) {
        const struct rb_js_gone gone = removals->gone[--removals->gone_count];
        struct rb_js_consumer *const consumer = gone.consumer;
        if (consumer->opened && subtracts(consumer) && gone.seq >= consumer->next_seq) {
            consumer->leader->pending -= consumer->leader->pending > 0;
            rb_js_consumer_ready(consumer);
        }
    }
    removals->gone_count = 0;
}

/* Updates a consumer after many removals. False: call again with the next slice. */
static bool look_over(struct rb_js_consumer *consumer, uint64_t first_seq, uint32_t *steps)
{
    const struct rb_js_unacked_table *const unacked = &consumer->applied.unacked;
    if (consumer->applied.sweep.part == 0) {
        consumer->next_seq = rb_max(consumer->next_seq, first_seq);
        if (!subtracts(consumer)) {
            rb_js_consumer_recount(consumer); /* so nothing is delivered until the end */
        } else if (unacked->live + unacked->spent.count == 0) {
            rb_js_applied_purge(consumer, first_seq);
            return true;
        }
        consumer->applied.sweep = (struct rb_js_sweep){ .part = 1 };
    }
    if (!rb_js_applied_sweep(consumer, steps) || !rb_js_consumer_count(consumer, steps)) {
        return false;
    }
    consumer->applied.sweep.part = 0;
    if (consumer->stream->consumers.removals.purged) {
        rb_js_applied_purge(consumer, first_seq);
    }
    if (consumer->opened) {
        rb_js_consumer_ready(consumer);
    }
    return true;
}

bool rb_js_consumers_look_over(struct rb_js_stream *stream, uint32_t steps)
{
    struct rb_js_removals *const removals = &stream->consumers.removals;
    if (stream->consumers.uncounted != NULL) {
        removals->gone_whole &= removals->looked != NULL; /* or it would subtract them twice */
        tell_gone(stream); /* before the remaining messages are counted */
        if (!rb_js_consumer_count(stream->consumers.uncounted, &steps)) {
            return false;
        }
        stream->consumers.uncounted = NULL;
    }
    if (!removals->gone_all) {
        return true;
    }
    if (removals->looked == NULL) {
        subtract_gone(removals);
        /* now, because a request that lists them would sort them between slices */
        rb_js_consumers_sort(stream);
        removals->looked = stream->consumers.all.next;
    }
    const uint64_t first_seq = rb_js_store_state(stream).first_seq;
    for (; removals->looked != &stream->consumers.all; removals->looked = removals->looked->next) {
        struct rb_js_consumer *consumer =
            RB_CONTAINER(removals->looked, struct rb_js_consumer, of_stream);
        if (steps == 0 || !look_over(consumer, first_seq, &steps)) {
            return false;
        }
        steps -= steps > 0;
    }
    removals->looked = NULL;
    removals->gone_all = removals->gone_whole = removals->purged = false;
    return true;
}

void rb_js_consumers_settle(struct rb_js_stream *stream)
{
    struct rb_js_removals *const removals = &stream->consumers.removals;
    bool consumers = !rb_list_empty(&stream->consumers.all);
    if (consumers != removals->wants_subjects) {
        removals->wants_subjects = consumers;
        rb_msgstore_want_subjects(stream->store, consumers);
    }
    while (removals->gone_all || stream->consumers.uncounted != NULL || removals->gone_count > 0) {
        if (removals->gone_all || stream->consumers.uncounted != NULL) {
            (void)rb_js_consumers_look_over(stream, UINT32_MAX);
            continue;
        }
        tell_gone(stream);
    }
}
