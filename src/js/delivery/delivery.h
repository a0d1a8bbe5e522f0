/* delivery.h - what the rest of the server asks of the leader of a consumer: acks, runs, figures. */
#pragma once

#include "js/applied/shared.h"

/** The token of the flow control request behind a leader's last delivery before a planned change. */
#define RB_JS_HANDOVER_TOKEN "_end"

struct rb_js_consumer_info {
    uint64_t ack_pending, redelivered, waiting, pending;
    bool push_bound, paused;
    int64_t pause_remaining_ns;
    struct rb_slice pinned_id; /* empty: none */
    int64_t pinned_ns;
};

/** What the leader of a consumer can tell of its workers. */
struct rb_js_consumer_health {
    /** The time since its last delivery or ack; 0 while it is paused or delays deliveries on purpose. */
    uint64_t still_ns;
    uint64_t redelivery_count; /* by this server */
    uint64_t repeated_count;   /* unacked messages that were delivered more than once */
    uint64_t worst_seq;        /* an unacked one with three deliveries or more; 0: none */
    uint32_t worst_deliveries;
    /* Messages that have used up max_deliver on this leader, with less than five minutes between them and since. */
    uint32_t lately_spent;
    uint32_t spent_jobs; /* of a work queue: they have used up max_deliver, and stay */
    bool is_abandoned;   /* it has no client, and will delete itself */
    bool rests;          /* it is paused, or of an MQTT session: its backlog may grow by design */
};

/** True if the consumer takes acks; those with ack policy none or flow_control do not. */
static inline bool rb_js_consumer_hears_acks(const struct rb_js_consumer *consumer)
{
    return consumer->config->ack_policy == RB_JS_ACK_EXPLICIT ||
           consumer->config->ack_policy == RB_JS_ACK_ALL;
}

/* Runs */
/** Has the consumer run in this turn or the next. */
void rb_js_consumer_ready(struct rb_js_consumer *consumer);
/** Tells consumers that a message was stored. */
void rb_js_stream_announce(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq);
/** Stops all deliveries before a planned change of the leader, or lets them go on. */
void rb_js_consumers_rest(struct rb_js_stream *stream, bool rest);
/** Counts as an activity of a client. */
void rb_js_consumer_use(struct rb_js_consumer *consumer);
/** The time of day of the last activity, or of this leader's start. */
uint64_t rb_js_consumer_used_ns(const struct rb_js_consumer *consumer);
void rb_js_consumer_timer(struct rb_js_consumer *consumer, struct rb_timer *timer);
/**
 * Logs what the log gets only now and then: positions of consumers without acks. Call before a planned
 * change of the leader, and before the server closes.
 */
void rb_js_stream_log_all(struct rb_js_stream *stream);
/** Proposes what consumers have kept to themselves; call when the stream gains replicas or its retention changes. */
void rb_js_consumers_log_more(struct rb_js_stream *stream);
/** Delivers at most `max` messages. True: more could follow; keep the consumer in js->ready. */
bool rb_js_consumer_run(struct rb_js_consumer *consumer, uint32_t max);

/* What clients send */
/** False: error is set. */
bool rb_js_consumer_unpin(struct rb_js_consumer *consumer, struct rb_slice group,
                          struct rb_js_error *error);
/**
 * Makes consumers with deliver subject `subject` check whether somebody listens. Costs one look-up
 * for any number of consumers; the account calls it only while there are push consumers
 * (rb_account_watch).
 */
void rb_js_watches_interest(struct rb_js_account *account, struct rb_slice subject);
/** Call before the account moves to another one of the core: its push consumers look anew. */
void rb_js_watches_reset(struct rb_js_account *account);
/**
 * Handles the answer to a flow control request. `token` is the last one of its subject; `payload` has
 * headers and body as they came.
 */
void rb_js_consumer_flow(struct rb_js_consumer *consumer, struct rb_slice token,
                         uint32_t header_len, struct rb_slice payload);
/** Handles an ack that arrived at $JS.ACK.<stream>.<consumer>...; the stream's leader has parsed the subject. */
void rb_js_consumer_ack(struct rb_js_consumer *consumer, uint64_t stream_seq, uint64_t consumer_seq,
                        uint64_t delivery_count, struct rb_slice reply, struct rb_slice payload);

/* For requests and documents */
/**
 * The configuration that a consumer will have when all proposed commands are applied; NULL: there
 * will be no such consumer.
 */
const struct rb_js_consumer_config *rb_js_consumer_config_to_come(struct rb_js_stream *stream,
                                                                  struct rb_slice name);
/** Walks consumers that are proposed and not yet created: `at` NULL first. NULL: no more. */
const struct rb_js_consumer_config *rb_js_consumer_next_coming(struct rb_js_stream *stream,
                                                               struct rb_list **at);
void rb_js_consumer_info(struct rb_js_consumer *consumer, struct rb_js_consumer_info *ret_info);
/**
 * Says in a short English sentence why nothing is being delivered; empty: the consumer is
 * delivering, or has nothing to deliver.
 */
struct rb_slice rb_js_consumer_why(struct rb_js_consumer *consumer, char *out, size_t cap);
struct rb_js_consumer_health rb_js_consumer_health(const struct rb_js_consumer *consumer);

/** What a pull may still get. */
struct rb_js_pull_rest {
    uint64_t wait_ns, batch, bytes;
};

/** Writes the consumer's pin and waiting pulls for the next leader. Each pull ends in silence, after `given`. */
void rb_js_pulls_give(struct rb_js_consumer *consumer, struct rb_out *out,
                      void (*given)(struct rb_js_consumer *consumer, struct rb_slice reply,
                                    struct rb_js_pull_rest rest));
/** An open consumer takes those bytes, which are input, and were written at `given_ns`. */
void rb_js_pulls_take(struct rb_js_consumer *consumer, struct rb_slice bytes, uint64_t given_ns);
