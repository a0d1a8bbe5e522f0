/* leader.h - what only the leader of a stream does: it takes messages, proposes commands, answers publishers,
 * and keeps the timers of lifetimes and schedules.
 *
 *   a message on its subjects --ingest.c--> PUBLISH --group--> applied (state/state.h) --> PubAck
 *
 * 1. The state makes all decisions. The leader refuses only what cannot be proposed.
 * 2. stream->leader exists while the stream leads, and nothing of it survives the lead. Publishers still get answers
 *    afterwards, from stream->fast and stream->lead.handover.
 * 3. Unless a comment says otherwise, a function may be called for a stream that does not lead.
 */
#pragma once

#include "base/zone.h"
#include "js/stream/epochs.h"
#include "js/stream/stream.h"

struct rb_js_schedule;
struct rb_js_upload;

/** What the leaders of a home's streams share. */
struct rb_js_leaders {
    struct rb_list braking; /* struct rb_js_brake.link: streams that hold clients back */
    struct rb_zones zones;  /* that schedules named */
    struct rb_log_limit republish_limit;
};
void rb_js_leaders_init(struct rb_js_leaders *leaders, struct rb_budget *budget);

/** Sets stream->leader. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_leader_acquire(struct rb_js_stream *stream);
/** Stops and frees it. */
void rb_js_leader_release(struct rb_js_stream *stream);
/** Takes these effects of a command (enum rb_js_effect). */
void rb_js_leader_carry_out(struct rb_js_stream *stream, uint8_t effects);
/** Makes stream->ack_head. False: memory refused. */
bool rb_js_puback_prepare(struct rb_js_stream *stream);
/**
 * The stream's epochs. The last is that of this server's latest lead, also before its first message. A former leader
 * answers with them, too: it applies its own commands before any of its successor's.
 */
struct rb_js_epochs rb_js_stream_epochs(const struct rb_js_stream *stream);

/* Only for a stream that leads */

/** Arms the timers, many of them in slices; called when the stream leads. */
void rb_js_schedules_open(struct rb_js_stream *stream);
/** A stream that is being restored expires no message, fires no schedule and republishes nothing. */
void rb_js_leader_restoring(struct rb_js_stream *stream, bool restoring);
/** Call when a chunk of the object is loaded. */
void rb_js_upload_resume(struct rb_js_upload *upload);

/* Timers */

/** Arms the timer for the next message that expires, or batch that ends. */
void rb_js_stream_arm(struct rb_js_stream *stream);
/** Handles RB_JS_TIMER_STREAM. */
void rb_js_stream_timer(struct rb_js_stream *stream);
/** Call when its timer fires, or its message is loaded. */
void rb_js_schedule_timer(struct rb_js_schedule *schedule);
/**
 * Before a recovered stream is served: proposes to remove all messages that expired while the
 * server was down. True: done() follows, with a struct rb_js_replier whose `ctx` is the stream.
 */
bool rb_js_stream_expire_first(struct rb_js_stream *stream,
                               void (*done)(struct rb_js_waiter *waiter, enum rb_err err,
                                            const void *outcome));

/* Proposals */

/** The subject under which a message is stored: `subject`, or its transform in `out`. */
struct rb_slice rb_js_stream_map(struct rb_js_stream *stream, struct rb_slice subject,
                                 uint8_t out[RB_MSGSTORE_SUBJECT_MAX]);
/**
 * Refuses messages that apply() could not handle; errors as of rb_js_group_propose(). RB_ERR_MISSING: the operator
 * has yet to accept the loss of a file of the log. RB_ERR_BUSY: the stream awaits a majority of its replicas.
 */
[[nodiscard]] enum rb_err rb_js_stream_may_store(const struct rb_js_stream *stream, bool shrinks);
/** As rb_js_stream_error(), also for the errors of rb_js_stream_may_store(). */
void rb_js_stream_store_error(const struct rb_js_stream *stream, struct rb_js_error *error,
                              enum rb_err err);
/** The same for a message that no client publishes; reports a refusal. */
[[nodiscard]] enum rb_err rb_js_stream_admit_own(const struct rb_js_stream *stream);
/**
 * Fills a PUBLISH command of a message with its time and the flags of account and server limits.
 */
void rb_js_stream_stamp(struct rb_js_stream *stream, struct rb_command_publish *command);
/** RB_PUBLISH_ALL_HEADERS, if it can matter. */
uint8_t rb_js_header_flags(const struct rb_js_stream *stream);
/** Call before a message is proposed, and before a consumer for a mirror or source is made or reset. */
void rb_js_epoch_begin(struct rb_js_stream *stream);
/** Proposes the command as it is; `change` hears of its outcome. */
void rb_js_propose_change(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_change *change);
void rb_js_stream_delete_message(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 struct rb_js_change *change);
/**
 * Deletes a message of a counter whose subject has older messages: `before` is the total in the
 * newest of them, at before_seq.
 */
void rb_js_stream_delete_counted(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 const struct rb_js_counter_value *before, uint64_t before_seq,
                                 struct rb_js_change *change);
void rb_js_stream_purge(struct rb_js_stream *stream, struct rb_slice filter, uint64_t below,
                        uint64_t keep, struct rb_js_change *change);
/** Writes a message's own headers, then its stream, subject, sequence and time. The last line has no end yet. */
void rb_js_put_stored_headers(struct rb_out *out, const struct rb_js_stream *stream,
                              const struct rb_message *message);
/** The `done` of a change's waiter. */
void rb_js_change_applied(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome);
bool rb_js_stream_is_restoring(const struct rb_js_stream *stream);
/** The next configuration ends a restore, so no advisory tells of it. */
void rb_js_stream_ends_restore(struct rb_js_stream *stream);

/* leader.c; the stream need not lead. */

/** What the last backup of this lead has left out, in words; empty: nothing. */
void rb_js_leader_note_backup(struct rb_js_stream *stream, struct rb_slice gaps);
struct rb_slice rb_js_leader_backup_gaps(const struct rb_js_stream *stream);

/** The leader as a part of its stream. */
extern const struct rb_js_stream_part rb_js_leader_part;
