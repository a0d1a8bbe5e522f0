/* handover.h - which replica of a stream listens, and how the lead goes from one to the next without a lost message.
 *
 * listen.c has a leader's subscriptions, handover.c the rules of each change, and succession.h the planned change that
 * no client notices. This room hands the messages to the room leader (leader/intake.h). Its state is in stream->lead.
 */
#pragma once

#include "js/stream/stream.h"

/** What the planned changes of a home share (giver.c). */
struct rb_js_successions {
    uint32_t giver_count; /* those before their transfer */
    uint64_t giver_ns;    /* when the last one began that did not exceed their limit */
    uint64_t stop_ns;     /* when the first one of a stop began; 0: none has */
};

/* listen.c; only for a stream that leads */

/** Subscribes to the subjects of the configuration, and to those of its consumers' acks. */
[[nodiscard]] enum rb_err rb_js_stream_listen(struct rb_js_stream *stream);
/** Ends those subscriptions, and a change of leader that has not handed the lead over. */
void rb_js_stream_unlisten(struct rb_js_stream *stream);

/* handover.c */

/**
 * Subscribes anew, for the stream's present subjects. Call it before the leader subscribes to them.
 * False: memory was refused, and the handover has ended.
 */
bool rb_js_handover_listen(struct rb_js_stream *stream);
/** True if no other leader has the messages that this one could not propose. */
bool rb_js_handover_is_sure(const struct rb_js_stream *stream);
/** Handles RB_JS_TIMER_HANDOVER. */
void rb_js_handover_timer(struct rb_js_stream *stream);
/** Call before the stream that takes the lead listens. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_handover_lead(struct rb_js_stream *stream);
/* The three steps of a planned change, as struct rb_js_replica_hooks describes them. */
[[nodiscard]] enum rb_err rb_js_handover_withdraw(struct rb_js_stream *stream);
bool rb_js_handover_is_ready(const struct rb_js_stream *stream);
void rb_js_handover_transfer(struct rb_js_stream *stream);
/** Call while the stream that loses the lead, or closes, still listens. */
void rb_js_handover_begin(struct rb_js_stream *stream);
/** True if it has given the lead away, and has not heard that the next leader listens. */
bool rb_js_handover_waits(const struct rb_js_stream *stream);
void rb_js_handover_end(struct rb_js_stream *stream);
/** True if the stream has just given its lead away, and stays a current replica: its reads and backups go on. */
bool rb_js_handover_keeps_reads(const struct rb_js_stream *stream);

/* succession.h */

/** As rb_js_replica_move(), for a stream that leads. A move of the balancer is given up unless it needs no refusal. */
[[nodiscard]] enum rb_err rb_js_stream_give_lead(struct rb_js_stream *stream, uint64_t node,
                                                 enum rb_js_lead_reason reason);
/** Why the stream gives its lead away, if it does. */
enum rb_js_lead_reason rb_js_stream_lead_reason(const struct rb_js_stream *stream);
/** The hook prepare() of struct rb_js_replica_hooks. */
bool rb_js_giver_begin(struct rb_js_stream *stream, uint64_t heir);
void rb_js_succession_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body);
/** Handles RB_JS_TIMER_SUCCESSION. */
void rb_js_succession_timer(struct rb_timer *timer);

/** This room as a part of a stream. */
extern const struct rb_js_stream_part rb_js_handover_part;
