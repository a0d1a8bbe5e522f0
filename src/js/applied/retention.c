/* retention.c - interest streams and work queues remove the messages that no consumer needs. */
#include <string.h>

#include "base/number.h"
#include "js/applied/held.h"
#include "proto/protocol.h"

bool rb_js_consumer_holds(const struct rb_js_consumer *consumer, uint64_t seq)
{
    const struct rb_js_unacked_table *table = &consumer->applied.unacked;
    const struct rb_js_unacked_entry *entry = rb_js_unacked_find(table, seq);
    return (entry != NULL && rb_js_unacked_logged(entry) > 0) ||
           rb_js_spent_has(&table->spent, seq);
}

bool rb_js_consumer_needs(const struct rb_js_consumer *consumer, uint64_t seq)
{
    return seq >= consumer->applied.next_seq ||
           (consumer->applied.starts.logged_left > 0 &&
            rb_js_starts_has(&consumer->applied.starts, seq)) ||
           rb_js_consumer_holds(consumer, seq) ||
           (consumer->applied.held != NULL && rb_js_held_has(consumer, seq));
}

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
    const struct rb_match *match = rb_sublist_match(stream->consumers.filters, subject);
    uint32_t at = stream->consumers.removals.needed_at;
    for (uint32_t left = match->plain_count; left > 0; left--, at++) {
        at = at < match->plain_count ? at : 0;
        const struct rb_js_consumer *consumer = rb_js_filter_of(match->plain[at])->consumer;
        if (consumer != except && counts(stream, consumer) && rb_js_consumer_needs(consumer, seq)) {
            stream->consumers.removals.needed_at = at;
            return true;
        }
    }
    return false;
}

/* True if the end of `consumer` may release a message. A work queue keeps one that no other consumer has had. */
static bool may_release(struct rb_js_stream *stream, struct rb_slice subject,
                        const struct rb_js_consumer *consumer)
{
    const struct rb_match *match = rb_sublist_match(stream->consumers.filters, subject);
    bool own = false, other = stream->config->retention != RB_JS_WORKQUEUE;
    for (uint32_t i = 0; i < match->plain_count && !(own && other); i++) {
        const struct rb_js_consumer *found = rb_js_filter_of(match->plain[i])->consumer;
        own |= found == consumer;
        other |= found != consumer && counts(stream, found);
    }
    return own && other;
}

void rb_js_stream_acked(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    if (stream->config->retention == RB_JS_LIMITS) {
        return;
    }
    struct rb_slice subject = rb_msgstore_subject_of(stream->store, seq, bytes);
    const bool shared = stream->config->retention == RB_JS_INTEREST || stream->consumers.count > 1;
    if (subject.len == 0 || (shared && needed(stream, seq, subject, consumer))) {
        return;
    }
    stream->consumers.removals.acking = consumer;
    (void)rb_msgstore_remove(stream->store, seq, false);
    stream->consumers.removals.acking = NULL;
}

/* True if a consumer needs a message of an interest stream. `consumer` NULL: decided by the filters
 * of all consumers. Otherwise that consumer's filters changed, and messages that wait for its ack
 * stay; or it `leaves`, and only messages that it may have needed are checked. */
static bool is_needed(struct rb_js_stream *stream, uint64_t seq,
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

/* True if only the consumer that leaves had interest, and that in all messages. */
static bool is_all_unwanted(const struct rb_js_stream *stream,
                            const struct rb_js_release_walk *walk)
{
    const struct rb_list *consumers = &stream->consumers.all;
    if (!walk->leaves) {
        return rb_list_empty(consumers);
    }
    const struct rb_js_consumer_config *config = walk->consumer->config;
    struct rb_slice filter = config->filter_subject;
    /* counting them needs a walk */
    if (consumers->next != consumers->prev || config->filter_subjects.count > 0 ||
        (filter.len > 0 && memchr(filter.ptr, '*', filter.len) != NULL)) {
        return false;
    }
    return filter.len == 0 ||
           rb_msgstore_count(stream->store, &filter, 1, 0) == rb_js_store_state(stream).messages;
}

/* False: the steps are used up. */
static bool find_checked(const struct rb_js_stream *stream, const struct rb_js_release_walk *walk,
                         uint32_t *steps, uint64_t *ret_seq)
{
    if (walk->cursor == NULL) {
        *ret_seq = rb_msgstore_next(stream->store, walk->at + 1);
        return true;
    }
    return rb_msgstore_cursor_find(walk->cursor, walk->at + 1, steps, ret_seq);
}

/* The consumer keeps no message below this in an interest stream. One whose start lay in the future has also kept
 * messages before it, and the last consumer takes all with it. */
static uint64_t first_kept(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_applied *const applied = &consumer->applied;
    if (applied->held != NULL || applied->starts.logged_left > 0 || applied->epoch > 0 ||
        consumer->config->deliver_policy == RB_JS_DELIVER_BY_START_SEQUENCE ||
        consumer->stream->consumers.all.next == consumer->stream->consumers.all.prev) {
        return 1;
    }
    const struct rb_js_unacked_entry *const unacked = rb_js_unacked_first_logged(&applied->unacked);
    const struct rb_js_spent *const spent = rb_js_spent_from(&applied->unacked.spent, 1);
    return rb_min(applied->next_seq, rb_min(unacked == NULL ? UINT64_MAX : unacked->seq,
                                            spent == NULL ? UINT64_MAX : spent->seq));
}

/* Before RB_FEATURE_NARROW_RELEASE a walk also removed unneeded messages that this consumer had not kept. */
void rb_js_release_prepare(struct rb_js_consumer *consumer, bool leaves)
{
    struct rb_js_stream *const stream = consumer->stream;
    const bool narrow =
        stream->config->retention == RB_JS_INTEREST &&
        (!stream->replicated || rb_protocol_has(stream->group.version, RB_FEATURE_NARROW_RELEASE));
    stream->consumers.removals.release = (struct rb_js_release_walk){
        .consumer = consumer,
        .leaves = leaves,
        .cursor = leaves || narrow ? consumer->cursor : NULL,
        .at = narrow ? first_kept(consumer) - 1 : 0,
    };
}

void rb_js_release_end(struct rb_js_stream *stream)
{
    rb_msgstore_cursor_destroy(stream->consumers.removals.release.former);
    stream->consumers.removals.release.former = NULL;
}

/* Removes messages of an interest stream that no consumer needs; with walk->consumer, only those
 * that this one may have needed. Likewise those that a work queue has kept only for a mirror or source. */
bool rb_js_remove_unwanted(struct rb_js_stream *stream, struct rb_js_release_walk *walk,
                           uint32_t *steps)
{
    const bool interest = stream->config->retention == RB_JS_INTEREST;
    if (!interest && !(stream->config->retention == RB_JS_WORKQUEUE && walk->leaves &&
                       walk->consumer->config->sourcing && !walk->consumer->config->direct)) {
        return true;
    }
    if (interest && walk->at == 0 && is_all_unwanted(stream, walk) &&
        rb_js_stream_clear(stream, 0, &walk->removed)) {
        return true;
    }
    stream->consumers.removals.acking = walk->leaves ? walk->consumer : NULL;
    bool done = false;
    while (!done && *steps > 0) {
        uint64_t seq;
        if (!find_checked(stream, walk, steps, &seq)) {
            break;
        }
        (void)rb_js_take_step(stream, steps); /* the search may have had the last one */
        done = seq == 0;
        if (!done && !is_needed(stream, seq, walk->consumer, walk->leaves)) {
            walk->removed += rb_msgstore_remove(stream->store, seq, false);
        }
        walk->at = seq;
    }
    stream->consumers.removals.acking = NULL;
    return done;
}

bool rb_js_release_some(struct rb_js_stream *stream, struct rb_js_work *work,
                        struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_release_walk *const walk = &stream->consumers.removals.release;
    if (!rb_js_remove_unwanted(stream, walk, &steps)) {
        return true;
    }
    rb_js_release_end(stream);
    outcome->value = walk->removed;
    return false;
}

void rb_js_consumer_refiltered(struct rb_js_consumer *consumer)
{
    rb_js_stream_go_on(consumer->stream, &(struct rb_command){ 0 }, "changing a consumer",
                       rb_js_release_some);
}

bool rb_js_stream_needs(struct rb_js_stream *stream, uint64_t seq)
{
    return is_needed(stream, seq, NULL, false);
}

bool rb_js_stream_wanted(struct rb_js_stream *stream, struct rb_slice subject)
{
    return rb_sublist_match(stream->consumers.filters, subject)->plain_count > 0;
}

bool rb_js_stream_clear(struct rb_js_stream *stream, uint64_t keep, uint64_t *removed)
{
    uint64_t count;
    const struct rb_msgstore_state state = rb_js_store_state(stream);
    if (stream->consumers.ordered_count > 0) {
        return false; /* those consumers need the subject of each message */
    }
    if (keep > RB_JS_CLEAR_KEPT_MAX ||
        state.messages <= keep + stream->account->js->core->chores.slice_steps) {
        return false;
    }
    stream->consumers.removals.gone_all = true;
    stream->consumers.removals.gone_whole = false;
    if (rb_msgstore_clear(stream->store, keep, &count) != RB_OK) {
        return false;
    }
    rb_js_steps_take(stream, (uint32_t)keep);
    *removed += count;
    return true;
}
