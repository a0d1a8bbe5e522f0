/* applied.h - the state that commands have made of a consumer (docs/internals/pull.md).
 *
 * 1. It is equal on each replica. Only it decides about the stream's messages, and checkpoints have nothing else.
 * 2. The leader puts a delivery into `unacked` when it sends the message, so that applying needs no memory. That table,
 *    `starts` and `letters` mark what the log does not have yet; invariant 1 is about the rest.
 * 3. A DELIVERED or ACKED of another consumer of the same name, or from before a reset, is ignored:
 *    commands carry id and epoch.
 */
#pragma once

#include "js/applied/starts.h"
#include "js/applied/unacked.h"
#include "js/stream/stream.h"

struct rb_js_range;

struct rb_js_consumer_position {
    uint64_t consumer_seq, stream_seq;
    int64_t last_ns; /* wall; 0: never */
};

/** Progress of a consumer in dropping removed messages, after many were removed. */
struct rb_js_sweep {
    uint64_t seq; /* `part` is done up to this */
    uint32_t at;
    uint8_t part; /* 0: not under way */
};

struct rb_js_consumer_applied {
    struct rb_js_consumer_position delivered, ack_floor;
    uint64_t next_seq;     /* lowest sequence that was not delivered, after `starts` */
    uint64_t replay_until; /* replay policy original: the last message at its original speed */
    uint32_t epoch;        /* resets so far */
    struct rb_js_unacked_table unacked;
    struct rb_js_starts starts;    /* last_per_subject: the messages delivered first */
    struct rb_js_held_set *held;   /* NULL: no order per key */
    struct rb_js_letters *letters; /* NULL: it has had no dead letter */
    /* Of a command that is applied in slices; nothing is delivered meanwhile. */
    struct rb_js_last_listing *listing; /* set while `starts` is made */
    bool seeks; /* next_seq is to become the last matching message, or the Nth last */
    struct rb_js_sweep sweep;
};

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

enum rb_js_settled {
    RB_JS_SETTLED,
    RB_JS_SETTLED_PART, /* an ack of everything up to a message needs another slice */
    RB_JS_SETTLED_NONE, /* the consumer never delivered these messages */
};

/** rb_js_stream_clear() keeps no more messages than these. */
#define RB_JS_CLEAR_KEPT_MAX 256u

/* The consumers of a stream */
/** RB_ERR_MEMORY; rb_js_consumers_deinit() follows in any case. */
[[nodiscard]] enum rb_err rb_js_consumers_init(struct rb_js_stream *stream);
void rb_js_consumers_deinit(struct rb_js_stream *stream);
struct rb_js_consumer *rb_js_consumer_find(struct rb_js_stream *stream, struct rb_slice name);
void rb_js_consumers_link(struct rb_js_stream *stream, struct rb_js_consumer *consumer);
/** Sorts the stream's consumers by name, since they are created in any order; call before listing them. */
void rb_js_consumers_sort(struct rb_js_stream *stream);
/**
 * The first consumer after `name` in the order of names; NULL: none. No consumer need have that
 * name. For walks in slices.
 */
struct rb_js_consumer *rb_js_consumer_after(struct rb_js_stream *stream, struct rb_slice name);
/**
 * Takes the stream offline, because memory was refused while a command was applied: the command is
 * half done, and a replay would do all of it.
 */
void rb_js_consumer_go_offline(struct rb_js_consumer *consumer);

/* Deliveries and acks */
/** Sets the positions that clients see to the applied ones. */
void rb_js_consumer_follow(struct rb_js_consumer *consumer);
/** Counts everything below `below` as delivered, though no command says so. */
void rb_js_applied_adopt(struct rb_js_consumer *consumer, uint64_t below, uint64_t time_ns);
void rb_js_consumer_apply_delivered(struct rb_js_consumer *consumer,
                                    const struct rb_command *command);
/**
 * Call when the message with this consumer sequence left the table: moves the ack floor if
 * possible. 0: check in any case. `logged`: also that of the log, which had the message.
 */
void rb_js_consumer_move_floor(struct rb_js_consumer *consumer, uint64_t consumer_seq, bool logged);
/** The message is `settled` by an ack, or else was removed: drops its entry, unless its key waits for the worker. */
void rb_js_consumer_end_unacked(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                                bool settled);
/** Applies one range of acks. `logged`: of a command; otherwise of a volatile consumer. */
enum rb_js_settled rb_js_consumer_settle(struct rb_js_consumer *consumer,
                                         const struct rb_js_range *range, uint64_t time_ns,
                                         bool logged, uint32_t *steps);
/** Ends an unacked message that was removed from the stream, and moves the ack floor. */
void rb_js_consumer_drop(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
/** Writes that the entry is to get this `logged_ns`. */
void rb_js_times_put(struct rb_out *times, const struct rb_js_unacked_entry *entry,
                     uint64_t logged_ns);
void rb_js_times_apply(struct rb_js_consumer *consumer, struct rb_reader *reader);
/** Applies a new deliver subject: all unacked messages are due. */
void rb_js_times_moved(struct rb_js_consumer *consumer);
/** The entry's `time_ns`, as the log gives it. */
uint64_t rb_js_times_start(const struct rb_js_consumer *consumer,
                           const struct rb_js_unacked_entry *entry);

/* Work in slices */
/** Abandons the making of `starts`. */
void rb_js_lasts_end(struct rb_js_consumer *consumer);
/** Begins to list last messages from `from` on; `step` calls rb_js_lasts_continue(). */
void rb_js_lasts_begin(struct rb_js_consumer *consumer, const struct rb_command *command,
                       uint64_t from, rb_js_work_step step);
/** Continues the list. If memory is refused, the stream goes offline. */
enum rb_js_starts_sorted rb_js_lasts_continue(struct rb_js_consumer *consumer, uint32_t steps);
/** Continues `sweep`, which begins with part 1. False: call again with the next slice. */
bool rb_js_applied_sweep(struct rb_js_consumer *consumer, uint32_t *steps);
/** After the sweep of a purge: moves the positions to the stream's beginning. */
void rb_js_applied_purge(struct rb_js_consumer *consumer, uint64_t first_seq);

/* Which messages the stream keeps */
/** True if the log has a delivery of this message and no ack, whatever the consumer's filters are. */
bool rb_js_consumer_holds(const struct rb_js_consumer *consumer, uint64_t seq);
/** Interest retention: true if the consumer still needs this message, which its filters match. */
bool rb_js_consumer_needs(const struct rb_js_consumer *consumer, uint64_t seq);
/** Called at apply when a consumer is done with a message (acked or terminated). Retention may remove the message. */
void rb_js_stream_acked(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq);
/** Removes messages that no consumer needs, as the stream's retention says. False: call again with the next slice. */
bool rb_js_remove_unwanted(struct rb_js_stream *stream, struct rb_js_release_walk *walk,
                           uint32_t *steps);
/** Sets stream->consumers.removals.release to the messages that the consumer keeps; call before it changes or `leaves`. */
void rb_js_release_prepare(struct rb_js_consumer *consumer, bool leaves);
/** Frees what that walk holds. */
void rb_js_release_end(struct rb_js_stream *stream);
/** rb_js_remove_unwanted() for stream->consumers.removals.release, as a step of rb_js_stream_go_on(). */
bool rb_js_release_some(struct rb_js_stream *stream, struct rb_js_work *work,
                        struct rb_js_outcome *outcome, uint32_t steps);
/**
 * Follows rb_js_release_prepare() when filters or position changed. An interest stream removes
 * messages that only the old filters wanted, except those that wait for an ack. Runs in slices, at
 * the end of apply.
 */
void rb_js_consumer_refiltered(struct rb_js_consumer *consumer);
/** True if the filters of a consumer match the message, and that consumer still needs it. */
bool rb_js_stream_needs(struct rb_js_stream *stream, uint64_t seq);
/** True if filters of a consumer match `subject`. */
bool rb_js_stream_wanted(struct rb_js_stream *stream, struct rb_slice subject);
/**
 * Removes all messages but the newest `keep` with one call of the store, if that saves a slice, and adds their number to
 * *removed. False: they have to be removed one by one.
 */
bool rb_js_stream_clear(struct rb_js_stream *stream, uint64_t keep, uint64_t *removed);

/* The state as bytes */
/** True if it has a setting in its metadata, or had dead letters. */
bool rb_js_consumer_has_settings(const struct rb_js_consumer *consumer);
/** Writes the applied state, or (`own`) also what the leader has sent since. */
void rb_js_consumer_put_view(const struct rb_js_consumer *consumer, struct rb_out *out, bool own);
struct rb_js_consumer_position rb_js_consumer_read_position(struct rb_reader *reader);
/** Applies what a leader wrote as its own view; messages may have been removed since. */
[[nodiscard]] enum rb_err rb_js_consumer_learn_state(struct rb_js_consumer *consumer,
                                                     struct rb_reader *reader);
/** Gives a new consumer its applied state. RB_ERR_CORRUPT, RB_ERR_MEMORY. */
enum rb_err rb_js_consumer_read_state(struct rb_reader *reader, struct rb_js_consumer *consumer);
/** Writes an archive's state for rb_js_consumer_restore(). */
void rb_js_consumer_put_state(struct rb_out *out, const struct rb_js_consumer_state *state);
