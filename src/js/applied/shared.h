/* shared.h - what all parts of a consumer share. Three rooms have a struct each, all in one allocation:
 *
 *   applied/applied.h           what commands have made; the same on each replica
 *   delivery/leader.h           what only the leader has: pulls, timer, interest, outbox
 *   consumer/consumer_inside.h  the life cycle: configuration, roles, subscriptions
 *
 * The life cycle calls both others, and the leader calls this room. The only call upwards is `on_unacked_end`.
 */
#pragma once

#include "js/applied/applied.h"

struct rb_js_consumer {
    struct rb_list link;      /* in js->ready */
    struct rb_list of_stream; /* in the stream */
    struct rb_js_stream *stream;
    struct rb_slice name;
    uint32_t id;
    bool opened; /* this replica leads, and serves its clients */
    uint64_t created_ns;

    const struct rb_js_consumer_config *config;
    const struct rb_slice *subjects;      /* its filters; one ">" when there are none */
    uint32_t subject_count, filter_count; /* equal, or 1 and 0 */
    struct rb_msgstore_cursor *cursor;    /* over the messages that they match */
    struct rb_slice dead_letter_stream;   /* in `config`; empty: none */
    uint32_t max_deliver_rate;            /* a second; 0: no limit */

    /* The positions that clients see: those of `applied`, and what the leader has sent since. */
    struct rb_js_consumer_position delivered, ack_floor;
    uint64_t next_seq;

    struct rb_js_consumer_leader *leader;
    struct rb_js_consumer_life *life;
    /** Tells the leader that a dead letter or a message with a key is `settled` by ACKED, or else was removed. */
    void (*on_unacked_end)(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                           bool settled);
    struct rb_js_consumer_applied applied;
};

/** A message removed during a call of the store; its consumer is told afterwards. */
struct rb_js_gone {
    struct rb_js_consumer *consumer;
    uint64_t seq;
};

/** A filter of a consumer, in stream->consumers.filters. */
struct rb_js_filter {
    struct rb_sub_ref ref;
    struct rb_js_consumer *consumer;
    bool overlaps; /* another filter of the consumer may match the same message */
};

static inline struct rb_js_filter *rb_js_filter_of(struct rb_sub_ref *ref)
{
    return RB_CONTAINER(ref, struct rb_js_filter, ref);
}
/** The consumer of filter `at` of a match; NULL: an earlier filter belongs to the same consumer,
 * which is told once. */
static inline struct rb_js_consumer *rb_js_matched_consumer(const struct rb_match *match,
                                                            uint32_t at)
{
    const struct rb_js_filter *filter = rb_js_filter_of(match->plain[at]);
    for (uint32_t i = 0; filter->overlaps && i < at; i++) {
        if (rb_js_filter_of(match->plain[i])->consumer == filter->consumer) {
            return NULL;
        }
    }
    return filter->consumer;
}

static inline struct rb_js *rb_js_consumer_js(const struct rb_js_consumer *consumer)
{
    return consumer->stream->account->js;
}
static inline bool rb_js_consumer_is_push(const struct rb_js_consumer *consumer)
{
    return consumer->config->deliver_subject.len > 0;
}
/** True if the consumer's state is lost on restart. */
static inline bool rb_js_consumer_is_volatile(const struct rb_js_consumer *consumer)
{
    return consumer->config->mem_storage && !consumer->stream->replicated &&
           consumer->stream->config->retention == RB_JS_LIMITS && consumer->applied.held == NULL &&
           consumer->dead_letter_stream.len == 0 && consumer->applied.letters == NULL;
}
/** True for the consumer of a mirror or source. */
static inline bool rb_js_consumer_feeds_copy(const struct rb_js_consumer *consumer)
{
    return consumer->config->direct || consumer->config->ack_policy == RB_JS_ACK_FLOW_CONTROL;
}
/** True if deliveries are logged with each turn, not just now and then. */
static inline bool rb_js_consumer_logs(const struct rb_js_consumer *consumer)
{
    return !rb_js_consumer_is_volatile(consumer) &&
           (consumer->config->ack_policy != RB_JS_ACK_NONE ||
            consumer->stream->config->retention != RB_JS_LIMITS);
}

/** As rb_js_take_step(), but the store's work does not count. */
static inline bool rb_js_count_step(const struct rb_js_stream *stream, uint32_t *steps)
{
    if (*steps == 0) {
        return false;
    }
    (*steps)--;
    rb_js_steps_take(stream, 1);
    return true;
}

static inline struct rb_msgstore_state rb_js_store_state(const struct rb_js_stream *stream)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    return state;
}
