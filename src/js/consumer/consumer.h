/* consumer.h - one consumer: its position in the stream, unacknowledged messages, and pull
 * requests.
 *
 * Only commands change state that survives a restart (CONSUMER, DELIVERED, ACKED, PAUSE, RESET);
 * requests, timers and interest exist on the leader only and are lost with it. Deliveries are
 * proposed in the turn that made them (one DELIVERED per consumer and turn), and clients wait for that
 * only if the stream has other replicas; acks take effect, and are confirmed, when ACKED is applied. Consumers with ack
 * none or mem_storage propose no deliveries at each turn: their position is saved at most once a
 * second or not at all.
 *
 * rb_js_consumer_why() tells why a consumer is not delivering.
 */
#pragma once

#include "js/stream/stream.h"

struct rb_js_consumer_position {
    uint64_t consumer_seq, stream_seq;
    int64_t last_ns; /* wall; 0: never */
};

struct rb_js_consumer {
    struct rb_list link;      /* in js->ready */
    struct rb_list of_stream; /* in the stream */
    struct rb_js_stream *stream;
    struct rb_slice name; /* allocated */
    uint32_t id;
    uint64_t created_ns;
    struct rb_arena *config_arena;
    const struct rb_js_consumer_config *config;
    struct rb_js_consumer_position delivered, ack_floor;
    struct rb_js_consumer_inside *inside; /* consumer_inside.h */
};

#ifdef RB_SLOW_CHECKS
void rb_js_check_consumer(const struct rb_js_consumer *consumer);
#else
static inline void rb_js_check_consumer(const struct rb_js_consumer *consumer)
{
}
#endif

enum rb_js_consumer_action { RB_JS_CONSUMER_ANY, RB_JS_CONSUMER_CREATE, RB_JS_CONSUMER_UPDATE };

/**
 * Sets defaults and checks the rules. `existing`: the configuration in force of a consumer with
 * that name, or NULL; `updates`: that consumer is to get this configuration.
 */
bool rb_js_consumer_config_check(struct rb_js_stream *stream, struct rb_js_consumer_config *config,
                                 struct rb_arena *arena, bool pedantic,
                                 const struct rb_js_consumer_config *existing, bool updates,
                                 struct rb_js_error *error);
struct rb_js_consumer *rb_js_consumer_find(struct rb_js_stream *stream, struct rb_slice name);
/**
 * The configuration that a consumer will have when all proposed commands are applied; NULL: there
 * will be no such consumer.
 */
const struct rb_js_consumer_config *rb_js_consumer_config_to_come(struct rb_js_stream *stream,
                                                                  struct rb_slice name);
/** Walks consumers that are proposed and not yet created: `at` NULL first. NULL: no more. */
const struct rb_js_consumer_config *rb_js_consumer_next_coming(struct rb_js_stream *stream,
                                                               struct rb_list **at);
/**
 * Checks the configuration, then proposes the command; change->done() gets outcome->consumer.
 * `config` is copied.
 */
void rb_js_consumer_create(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                           enum rb_js_consumer_action action, bool pedantic,
                           struct rb_js_change *change);
/** The same, with the state that rb_js_consumer_put_state() wrote. */
void rb_js_consumer_restore(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                            struct rb_slice state, struct rb_js_change *change);
/** In the time of an unacked message: the other bits say when it is due, not when its ack wait began. */
#define RB_JS_DUE_AT (UINT64_C(1) << 63)
static inline uint64_t rb_js_due_at(uint64_t due_ns)
{
    return due_ns < RB_JS_DUE_AT ? RB_JS_DUE_AT | due_ns : UINT64_MAX;
}
/** Ack wait of a message after so many deliveries. */
uint64_t rb_js_pending_wait_ns(const struct rb_js_consumer_config *config, uint32_t count);
/** A message that waits for its ack, in archives. */
struct rb_js_unacked {
    uint64_t seq, consumer_seq, time_ns;
    uint32_t count; /* deliveries, at least 1 */
};
/** The state of a consumer in an archive. The lists ascend. */
struct rb_js_consumer_state {
    struct rb_js_consumer_position delivered, floor;
    const struct rb_js_unacked *unacked, *spent; /* spent: they have used up max_deliver */
    uint32_t unacked_count, spent_count;
    /* With order per key: `seq` is the hash of a key, whose messages are held from `consumer_seq` on. */
    const struct rb_js_unacked *held;
    uint32_t held_count;
};
/** Writes it for rb_js_consumer_restore(). */
void rb_js_consumer_put_state(struct rb_out *out, const struct rb_js_consumer_state *state);
/**
 * Writes "state":{"delivered":...} as in nats-server's archives, for an archive with messages up to
 * `last_seq`. With order per key that state ends before the first held message, so that other servers lose none, and
 * "state_by_key" has the whole.
 */
void rb_js_consumer_write_state(struct rb_out *out, const struct rb_js_consumer *consumer,
                                uint64_t last_seq);
/** Call for a consumer that a take-over has made: no earlier run of this server has lost any of its state. */
void rb_js_consumer_imported(struct rb_js_consumer *consumer);
/** Counts as an activity of a client. */
void rb_js_consumer_use(struct rb_js_consumer *consumer);
/** The time of day of the last one, or of this leader's start. */
uint64_t rb_js_consumer_used_ns(const struct rb_js_consumer *consumer);
void rb_js_consumer_delete(struct rb_js_consumer *consumer, struct rb_js_change *change);
void rb_js_consumer_pause(struct rb_js_consumer *consumer, int64_t until_ns,
                          struct rb_js_change *change);
/** Resets the consumer; outcome->seq is the sequence it was reset to. */
void rb_js_consumer_reset(struct rb_js_consumer *consumer, uint64_t seq,
                          struct rb_js_change *change);
/** False: error is set. */
bool rb_js_consumer_unpin(struct rb_js_consumer *consumer, struct rb_slice group,
                          struct rb_js_error *error);

/* Applying commands (called by stream.c) */
void rb_js_consumer_apply(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_outcome *outcome);

/** Abandons the CONSUMER command that is being applied, if there is one. */
void rb_js_coming_end(struct rb_js_stream *stream);

/* Calls from the stream */

/**
 * Finds the consumer's start and counts its pending messages, if that is still to be done. False:
 * call again with the next slice.
 */
bool rb_js_consumer_count(struct rb_js_consumer *consumer, uint32_t *steps);
/** Starts the consumer when the stream leads: subscribes, arms timers. */
void rb_js_consumer_opened(struct rb_js_consumer *consumer);
/**
 * Call when the stream's retention changed: logs deliveries that the log did not have to have one
 * by one.
 */
void rb_js_consumer_log_more(struct rb_js_consumer *consumer);
/**
 * Ends that when the stream loses the lead: pull requests get 409 Leadership Change, and what the
 * log does not have is forgotten.
 */
void rb_js_consumer_shut(struct rb_js_consumer *consumer);
/** Logs what the log does not have yet; call before the server closes. */
void rb_js_consumer_log_all(struct rb_js_consumer *consumer);
/** Frees the consumer; pull requests get 409 Consumer Deleted (or `line`). */
void rb_js_consumer_close(struct rb_js_consumer *consumer, struct rb_slice line);
/** Writes the consumer's state for the checkpoint. */
void rb_js_consumer_save(const struct rb_js_consumer *consumer, struct rb_out *out);
/** True if it has order per key or dead letters, or had some: release 0.2.0 cannot read its state. */
bool rb_js_consumer_has_settings(const struct rb_js_consumer *consumer);
/** Reads one consumer from a checkpoint and links it into the stream. */
RB_MUST_CHECK enum rb_err rb_js_consumer_load(struct rb_js_stream *stream,
                                              struct rb_reader *reader);

/** True if the consumer takes acks; those with ack policy none or flow_control do not. */
static inline bool rb_js_consumer_hears_acks(const struct rb_js_consumer *consumer)
{
    return consumer->config->ack_policy == RB_JS_ACK_EXPLICIT ||
           consumer->config->ack_policy == RB_JS_ACK_ALL;
}
/**
 * Handles an ack that arrived at $JS.ACK.<stream>.<consumer>...; the stream's leader has parsed the
 * subject.
 */
void rb_js_consumer_ack(struct rb_js_consumer *consumer, uint64_t stream_seq, uint64_t consumer_seq,
                        uint64_t delivery_count, struct rb_slice reply, struct rb_slice payload);
/**
 * Handles the answer to a flow control request. `token` is the last one of its subject; `payload` has
 * headers and body as they came.
 */
void rb_js_consumer_flow(struct rb_js_consumer *consumer, struct rb_slice token,
                         uint32_t header_len, struct rb_slice payload);
/** Delivers at most `max` messages. True: more could follow; keep the consumer in js->ready. */
bool rb_js_consumer_run(struct rb_js_consumer *consumer, uint32_t max);
void rb_js_consumer_timer(struct rb_js_consumer *consumer, struct rb_timer *timer);
/** Has the consumer run in this turn or the next. */
void rb_js_consumer_ready(struct rb_js_consumer *consumer);
/**
 * Makes consumers with deliver subject `subject` check whether somebody listens. Costs one look-up
 * for any number of consumers; the account calls it only while there are push consumers
 * (rb_account_watch).
 */
void rb_js_watches_interest(struct rb_js_account *account, struct rb_slice subject);
/** Call before the account moves to another one of the core: its push consumers look anew. */
void rb_js_watches_reset(struct rb_js_account *account);
/**
 * Sorts the stream's consumers by name, since they are created in any order; call before listing
 * them.
 */
void rb_js_consumers_sort(struct rb_js_stream *stream);
/**
 * The first consumer after `name` in the order of names; NULL: none. No consumer need have that
 * name. For walks in slices.
 */
struct rb_js_consumer *rb_js_consumer_after(struct rb_js_stream *stream, struct rb_slice name);

/* For documents */
struct rb_js_consumer_info {
    uint64_t ack_pending, redelivered, waiting, pending;
    bool push_bound, paused;
    int64_t pause_remaining_ns;
    struct rb_slice pinned_id; /* empty: none */
    int64_t pinned_ns;
};
void rb_js_consumer_info(struct rb_js_consumer *consumer, struct rb_js_consumer_info *ret_info);
/**
 * Says in a short English sentence why nothing is being delivered; empty: the consumer is
 * delivering, or has nothing to deliver.
 */
struct rb_slice rb_js_consumer_why(struct rb_js_consumer *consumer, char *out, size_t cap);
/** What the leader of a consumer can tell of its workers. */
struct rb_js_consumer_health {
    /** The time since its last delivery or ack; 0 while it is paused or delays deliveries on purpose. */
    uint64_t still_ns;
    uint64_t redelivery_count; /* by this server */
    uint64_t repeated_count;   /* unacked messages that were delivered more than once */
    uint64_t worst_seq;        /* an unacked one with three deliveries or more; 0: none */
    uint32_t worst_deliveries;
};
struct rb_js_consumer_health rb_js_consumer_health(const struct rb_js_consumer *consumer);

/* All consumers of a stream */

/** RB_ERR_MEMORY; rb_js_consumers_deinit() follows in any case. */
RB_MUST_CHECK enum rb_err rb_js_consumers_init(struct rb_js_stream *stream);
void rb_js_consumers_deinit(struct rb_js_stream *stream);
/** Closes the stream's consumers; their waiting pull requests get the status `line`. */
void rb_js_stream_close_consumers(struct rb_js_stream *stream, struct rb_slice line);
/** Proposes what consumers have kept to themselves as long as the stream was alone. */
void rb_js_consumers_log_more(struct rb_js_stream *stream);
/**
 * Logs what the log gets only now and then: positions of consumers without acks. Call before a planned
 * change of the leader, and before the server closes.
 */
void rb_js_stream_log_all(struct rb_js_stream *stream);
/** False on a follower, and until a new leader has opened it. */
bool rb_js_consumer_is_open(const struct rb_js_consumer *consumer);
/** Stops all deliveries before a planned change of the leader, or lets them go on. */
void rb_js_consumers_rest(struct rb_js_stream *stream, bool rest);
/** The token of the flow control request that a leader then sends behind its last delivery. */
#define RB_JS_HANDOVER_TOKEN "_end"
/** The store's callback for a message that it removes; `owner` is a struct rb_js_store_owner. */
void rb_js_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
/** Tells consumers that a message was stored. */
void rb_js_stream_announce(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq);
/** True if filters of a consumer match `subject`. */
bool rb_js_stream_wanted(struct rb_js_stream *stream, struct rb_slice subject);
/** Call when a purge begins: consumers move to the stream's beginning and recount. */
void rb_js_stream_purged(struct rb_js_stream *stream);
/**
 * After a command that removed many messages: lets consumers recount. False: call again with the
 * next slice.
 */
bool rb_js_consumers_look_over(struct rb_js_stream *stream, uint32_t steps);
/** Tells consumers, all at once, which messages were removed since the last call. */
void rb_js_consumers_settle(struct rb_js_stream *stream);
#define RB_JS_CLEAR_KEPT_MAX 256u
/**
 * Removes all messages but the newest `keep` with one call of the store, if that saves a slice, and adds their number to
 * *removed. False: they have to be removed one by one.
 */
bool rb_js_stream_clear(struct rb_js_stream *stream, uint64_t keep, uint64_t *removed);
/** Removes messages that no consumer needs, as the stream's retention says. False: call again with the next slice. */
bool rb_js_remove_unwanted(struct rb_js_stream *stream, struct rb_js_release_walk *walk,
                           uint32_t *steps);

/* The meta group keeps a copy of the consumers of a stream with one replica in memory. */

void rb_js_meta_copy_write(struct rb_js_stream *stream, struct rb_out *out);
/** Gives a stream that was made anew those of `text`, once. False: call again, with the same text. */
bool rb_js_meta_copy_restore(struct rb_js_stream *stream, struct rb_slice text);

/** Interest retention: true if the consumer still needs this message, which its filters match. */
bool rb_js_consumer_needs(const struct rb_js_consumer *consumer, uint64_t seq);
/**
 * True if the log has a delivery of this message and no ack, whatever the consumer's filters are.
 */
bool rb_js_consumer_holds(const struct rb_js_consumer *consumer, uint64_t seq);
/** True if the filters of a consumer match the message, and that consumer still needs it. */
bool rb_js_stream_needs(struct rb_js_stream *stream, uint64_t seq);
