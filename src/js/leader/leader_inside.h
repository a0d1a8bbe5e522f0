/* leader_inside.h - the leader's state, and declarations shared by the files of this room. */
#pragma once

#include "js/leader/brake.h"
#include "js/leader/intake.h"
#include "js/leader/leader.h"
#include "js/state/publish.h"
#include "js/state/state.h"

/** A write that a leader has proposed as a plain message, and the letter that it had to follow. */
struct rb_js_passed {
    uint64_t sender, number, previous;
};

#define RB_JS_PASSED_COUNT 1024u

/** The metadata of an object, on its way to the log. */
struct rb_js_put {
    struct rb_command_publish command;
    struct rb_slice reply;
    struct rb_slice chunks; /* their subject */
    uint64_t chunk_count;   /* 0: there is nothing to count, as for a link or a deletion */
    bool contested;         /* while it waits: as the stream's when it came */
};

/** puts.c */
struct rb_js_puts {
    struct rb_list waiting;
    size_t waiting_bytes;
    struct rb_chore chore;
    uint64_t proposed_index, applied_index; /* of the last single message */
    /* The commands from run_first to proposed_index are plain messages of one subject. 0: none. */
    uint64_t run_first, run_hash;
};

struct rb_js_leader {
    struct rb_js_stream *stream;
    struct rb_js_brake brake;
    bool owes_epoch;             /* it has not proposed stream->lead.epoch */
    bool restoring;              /* rb_js_leader_restoring() */
    bool ends_restore;           /* the next configuration ends a restore: no advisory */
    struct rb_slice backup_gaps; /* rb_js_leader_note_backup(); allocated */
    /* timer.c */
    struct rb_js_alarm alarm;
    bool expiring;
    uint64_t expire_ns; /* when the expiry was proposed */
    uint64_t fired_ns;  /* when the alarm last fired */
    /* schedules.c */
    uint64_t opening; /* a schedule's timer counts only if it has this number; 0: none counts */
    struct rb_js_arming *arming; /* arms many timers in slices; NULL: all are armed */
    /* batch.c */
    struct rb_list batches; /* struct rb_js_batch, longest silent first */
    uint32_t batch_count;
    struct rb_js_passed *passed; /* mqtt_fence.c; may be NULL */
    struct rb_js_puts puts;
    /* uploads.c */
    struct rb_list uploads, busy_uploads;
    struct rb_map uploads_by_subject;
    struct rb_js_outcome *refusal; /* the last one of a proposed message; may be NULL */
    uint64_t refusal_ns;
    uint64_t new_until_ns;   /* so long it verifies each of them */
    uint64_t unhashed_bytes; /* by which they have outrun their verification */
    uint64_t chunk_index;    /* of the last chunk that it has proposed for one of them */
    uint64_t unchecked_seq;  /* chunks up to this one may belong to a put that is not among them */
};

/* ingest.c */
/** Proposes a single message, whose publisher then gets the outcome. Errors as of rb_js_group_propose(). */
[[nodiscard]] enum rb_err rb_js_ingest_propose(struct rb_js_stream *stream,
                                               struct rb_command_publish *command,
                                               struct rb_slice reply);

/* puts.c: for an object store */
void rb_js_puts_init(struct rb_js_leader *leader);
/** As rb_js_ingest_propose(). It may copy the metadata, and propose or refuse it later. */
[[nodiscard]] enum rb_err rb_js_puts_propose(struct rb_js_leader *leader, struct rb_js_put *put);
/** Call when a single message was proposed, and when it is applied or the log has failed. */
void rb_js_puts_proposed(struct rb_js_leader *leader, const struct rb_command_publish *command);
void rb_js_puts_applied(struct rb_js_leader *leader, bool has_failed);
/** True while metadata waits for earlier messages. */
static inline bool rb_js_puts_wait(const struct rb_js_leader *leader)
{
    return !rb_list_empty(&leader->puts.waiting);
}
/** Metadata that waits gets no answer. */
void rb_js_puts_drop(struct rb_js_leader *leader);

/* uploads.c */
/** Call after rb_js_handover_lead(). */
void rb_js_uploads_init(struct rb_js_leader *leader);
/** As rb_js_ingest_propose(), for an object store. It may hold an object's metadata back, and propose or refuse it later. */
[[nodiscard]] enum rb_err rb_js_uploads_propose(struct rb_js_leader *leader,
                                                struct rb_command_publish *command,
                                                const struct rb_msg *msg);
/** Call when a proposed message has an outcome; NULL: the log has failed. */
void rb_js_uploads_applied(struct rb_js_leader *leader, const struct rb_js_outcome *outcome);
/** True if it hashes no chunk at the moment. */
bool rb_js_uploads_are_idle(const struct rb_js_leader *leader);
/** Metadata that waits gets no answer. */
void rb_js_uploads_drop(struct rb_js_leader *leader);

/* propose.c */
/** RB_PUBLISH_NO_SPACE and RB_PUBLISH_OVER_ACCOUNT, if so many bytes came behind those that wait. */
uint8_t rb_js_stream_space_flags(const struct rb_js_stream *stream, uint64_t server_bytes,
                                 uint64_t account_bytes);

/* puback.c */
/** Sends a PubAck, also for a stream with no_ack. `batch.ptr` NULL: of a single message. */
void rb_js_puback_send(struct rb_js_stream *stream, struct rb_slice reply, uint64_t seq,
                       bool duplicate, struct rb_slice batch, uint64_t count);
/** Sends the PubAck of an outcome. `batch` empty: none. */
void rb_js_stream_answer(struct rb_js_stream *stream, struct rb_slice reply,
                         const struct rb_js_outcome *outcome, struct rb_slice batch,
                         uint64_t count);

/* republish.c */
void rb_js_republish(struct rb_js_stream *stream, const struct rb_message *message,
                     uint64_t last_seq);

/* schedules.c */
void rb_js_schedules_stop(struct rb_js_stream *stream);
/**
 * RB_PUBLISH_NO_ZONE if the headers name a time zone that this machine does not know, else 0. Call
 * before the proposal.
 */
uint8_t rb_js_schedule_flags(struct rb_js_stream *stream, struct rb_slice block);
/** Arms those of the state's effects; without a leader it only forgets them. */
void rb_js_schedules_arm_changed(struct rb_js_stream *stream);

/* batch.c */
/** Takes a message with Nats-Batch-Id; `headers` are its headers. */
void rb_js_batch_add(struct rb_js_stream *stream, struct rb_command_publish *command,
                     struct rb_slice reply, const struct rb_js_headers *headers);
/** Drops every open batch without an answer. */
void rb_js_batches_drop(struct rb_js_stream *stream);
/**
 * Abandons batches that are too old. Returns when the next one will be (by js->now_ns); UINT64_MAX:
 * never.
 */
uint64_t rb_js_batches_due(struct rb_js_stream *stream);

/* fast_batch.c */
/**
 * Takes a message with such a reply subject, which may be proposed. `headers` NULL: it has none.
 */
void rb_js_fast_add(struct rb_js_stream *stream, struct rb_command_publish *command,
                    struct rb_slice reply, const struct rb_js_headers *headers);
/**
 * Removes Nats-Required-Api-Level from a message of a batch, since it is not stored.
 * The command's text is then the returned copy, which comes from the pools and is as large as the
 * text was. NULL: memory refused.
 */
uint8_t *rb_js_without_level(struct rb_js_stream *stream, struct rb_command_publish *command);
/**
 * Ends every batch without an answer. A batch with messages on their way to the log ends when those
 * are stored.
 */
void rb_js_fast_drop(struct rb_js_stream *stream);
/**
 * Ends batches that were silent too long. Returns when the next one will be (by js->now_ns);
 * UINT64_MAX: never.
 */
uint64_t rb_js_fast_due(struct rb_js_stream *stream);

/** Call when no message of a batch waits for the log. */
void rb_js_fast_deinit(struct rb_js_stream *stream);
