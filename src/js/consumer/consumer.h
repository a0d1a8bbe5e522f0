/* consumer.h - one consumer: its position in the stream, unacknowledged messages, and pull
 * requests.
 *
 * Only commands change state that survives a restart (CONSUMER, DELIVERED, ACKED, PAUSE, RESET);
 * pulls, timers and interest exist on the leader only and are lost with it. Deliveries are
 * proposed in the turn that made them (one DELIVERED per consumer and turn), and clients wait for that
 * only if the stream has other replicas; acks take effect, and are confirmed, when ACKED is applied. Consumers with ack
 * none or mem_storage propose no deliveries at each turn: their position is saved at most once a
 * second or not at all.
 *
 * applied/shared.h names its three parts. rb_js_consumer_why() tells why a consumer is not delivering.
 */
#pragma once

#include "js/applied/shared.h"
#include "js/delivery/delivery.h"

enum rb_js_consumer_action { RB_JS_CONSUMER_ANY, RB_JS_CONSUMER_CREATE, RB_JS_CONSUMER_UPDATE };

/* Life cycle */
/** Closes the stream's consumers; their waiting pull requests get the status `line`. */
void rb_js_stream_close_consumers(struct rb_js_stream *stream, struct rb_slice line);
/** Call for a consumer that a take-over has made: no earlier run of this server has lost any of its state. */
void rb_js_consumer_imported(struct rb_js_consumer *consumer);
/** Starts the consumer when the stream leads: subscribes, arms timers. */
void rb_js_consumer_opened(struct rb_js_consumer *consumer);
/** False on a follower, and until a new leader has opened it. */
bool rb_js_consumer_is_open(const struct rb_js_consumer *consumer);
/** Call when the stream loses the lead: pulls end, and what the log lacks is forgotten. */
void rb_js_consumer_shut(struct rb_js_consumer *consumer);
/** True once the clients of a new leader have had the time to pull again. From then on, a consumer that is shut ends the pulls that the leader may have missed. */
bool rb_js_follower_has_settled(const struct rb_js_stream *stream,
                                const struct rb_js_group_status *status);

/* A planned change of leader (handover/succession.h) */
/** As rb_js_pulls_give(); this replica then knows those pulls as a follower does. */
void rb_js_consumer_give_pulls(struct rb_js_consumer *consumer, struct rb_out *out);
/** Call when the heir will not serve the given and diverted pulls, which then end. */
void rb_js_consumers_end_given(struct rb_js_stream *stream);
/** An open consumer takes a pull that was diverted to this replica. */
void rb_js_consumer_take_diverted(struct rb_js_consumer *consumer, const struct rb_msg *msg);
/** Any other consumer ends it, so that its client asks again. */
void rb_js_consumer_refuse_diverted(struct rb_js_consumer *consumer, const struct rb_msg *msg);

/* Requests of the API */
/**
 * Sets defaults and checks the rules. `existing`: the configuration in force of a consumer with
 * that name, or NULL; `updates`: that consumer is to get this configuration.
 */
bool rb_js_consumer_config_check(struct rb_js_stream *stream, struct rb_js_consumer_config *config,
                                 struct rb_arena *arena, bool pedantic,
                                 const struct rb_js_consumer_config *existing, bool updates,
                                 struct rb_js_error *error);
/** Checks the configuration, then proposes the command; change->done() gets outcome->consumer. `config` is copied. */
void rb_js_consumer_create(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                           enum rb_js_consumer_action action, bool pedantic,
                           struct rb_js_change *change);
/** The same, with the state that rb_js_consumer_put_state() wrote. */
void rb_js_consumer_restore(struct rb_js_stream *stream, const struct rb_js_consumer_config *config,
                            struct rb_slice state, struct rb_js_change *change);
void rb_js_consumer_delete(struct rb_js_consumer *consumer, struct rb_js_change *change);
void rb_js_consumer_pause(struct rb_js_consumer *consumer, int64_t until_ns,
                          struct rb_js_change *change);
/** Resets the consumer; outcome->seq is the sequence it was reset to. */
void rb_js_consumer_reset(struct rb_js_consumer *consumer, uint64_t seq,
                          struct rb_js_change *change);

/* Checkpoints and archives */
/** Writes the consumer's state for the checkpoint. */
void rb_js_consumer_save(const struct rb_js_consumer *consumer, struct rb_out *out);
/** Reads one consumer from a checkpoint and links it into the stream. */
[[nodiscard]] enum rb_err rb_js_consumer_load(struct rb_js_stream *stream,
                                              struct rb_reader *reader);
/**
 * Writes "state":{"delivered":...} as in nats-server's archives, for an archive with messages up to
 * `last_seq`. With order per key that state ends before the first held message, so that other servers lose none, and
 * "state_by_key" has the whole.
 */
void rb_js_consumer_write_state(struct rb_out *out, const struct rb_js_consumer *consumer,
                                uint64_t last_seq);
/** Writes the consumer's whole entry of such an archive: configuration and state. */
void rb_js_consumer_write_archived(struct rb_out *out, const struct rb_js_consumer *consumer,
                                   uint64_t last_seq);

/* Commands, and the messages that they remove */
/**
 * Finds the consumer's start and counts its pending messages, if that is still to be done. False:
 * call again with the next slice.
 */
bool rb_js_consumer_count(struct rb_js_consumer *consumer, uint32_t *steps);
void rb_js_consumer_apply(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_outcome *outcome);
/** Abandons the CONSUMER command that is being applied, if there is one. */
void rb_js_coming_end(struct rb_js_stream *stream);
/** The store's callback for a message that it removes; `owner` is a struct rb_js_store_owner. */
void rb_js_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
/** Call when a purge begins: consumers move to the stream's beginning and recount. */
void rb_js_stream_purged(struct rb_js_stream *stream);
/** After a command that removed many messages: lets consumers recount. False: call again with the next slice. */
bool rb_js_consumers_look_over(struct rb_js_stream *stream, uint32_t steps);
/** Tells consumers, all at once, which messages were removed since the last call. */
void rb_js_consumers_settle(struct rb_js_stream *stream);

/* The meta group keeps a copy of the consumers of a stream with one replica in memory. */
void rb_js_meta_copy_write(struct rb_js_stream *stream, struct rb_out *out);
/** Gives a stream that was made anew those of `text`, once. False: call again, with the same text. */
bool rb_js_meta_copy_restore(struct rb_js_stream *stream, struct rb_slice text);

#ifdef RB_SLOW_CHECKS
void rb_js_check_consumer(const struct rb_js_consumer *consumer);
#else
static inline void rb_js_check_consumer(const struct rb_js_consumer *consumer)
{
}
#endif

/** The consumers as a part of their stream. */
extern const struct rb_js_stream_part rb_js_consumers_part;
