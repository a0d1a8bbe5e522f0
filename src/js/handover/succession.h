/* succession.h - a planned change of leader that no client notices. The server at which a publish, pull or request
 * enters the cluster diverts it to the next leader (core/deliver/handover.c), which holds it until it leads.
 *
 *   the leader (giver.c)                            its heir (heir.c)
 *   joins its group, and serves     -- ASK ---->    joins its group; a fence
 *   diverts and withdraws           <-- READY --    holds what names its group
 *   two fences; answers all it has
 *   seals its log                   -- STATE -->    a fence
 *   transfers the lead              <-- TAKEN --    leads, and takes the state, then what it holds
 *
 * 1. A diverted message has RB_MSG_REFUSED, so only the heir takes it. All others follow the rules of handover.c.
 * 2. One subscription begins the diversion for all subjects. Otherwise a publish could overtake one to another subject.
 * 3. The heir stores what it holds only if its term begins right behind the sealed log. Otherwise a leader may have
 *    stored later messages, and the heir refuses them.
 * 4. Fences and timeouts decide only whether a client gets an error.
 */
#pragma once

#include "base/duration.h"
#include "js/group/saved.h"
#include "js/stream/stream.h"

enum rb_js_succession_kind : uint8_t {
    RB_JS_SUCCESSION_ASK, /* number: enum rb_js_lead_reason */
    RB_JS_SUCCESSION_STATE, /* numbers: the sealed index, 1 if it has all pulls, its length, the offset of this piece */
    RB_JS_SUCCESSION_CANCEL,
    RB_JS_SUCCESSION_READY, /* from here on, of the heir */
    RB_JS_SUCCESSION_TAKEN,
    RB_JS_SUCCESSION_DECLINE,
};

/** Names one attempt, and the other side. */
struct rb_js_succession_id {
    uint64_t group, term, nonce;
    struct rb_home_id other;
};

struct rb_js_succession_note {
    enum rb_js_succession_kind kind;
    uint64_t numbers[4];
    struct rb_slice piece;
};

/** What giver and heir have in common. */
struct rb_js_party {
    struct rb_js_alarm alarm; /* its owner is the stream */
    void (*step)(struct rb_js_stream *stream);
    struct rb_js_succession_id id;
    uint64_t since_ns; /* of its stage */
    char queue[sizeof(RB_HEIR_QUEUE_PREFIX) + RB_SUCCESSION_ID_LEN];
    rb_internal_take take;
    struct rb_internal_sub *subs;
    uint32_t sub_count, sub_cap;
    uint64_t subjects_hash;
    struct {
        uint64_t time_ns; /* 0: it has not begun */
        uint64_t called_ns,
            ticket; /* of the call to the account's home; ticket 0: it has returned */
    } fence;
};

/** False if the replica cannot be a giver or an heir now. */
bool rb_js_may_take_part(const struct rb_js_stream *stream);
/** The caller has set `step`, `id` and `take`. `prefix` is that of its queue group. */
void rb_js_party_init(struct rb_js_party *party, struct rb_js_stream *stream, const char *prefix);
void rb_js_party_deinit(struct rb_js_party *party);
/** Joins its group on the stream's present subjects, and on those of its requests. False: memory was refused. */
bool rb_js_party_join(struct rb_js_party *party);
/** Begins a stage, with a new fence. */
void rb_js_party_restart(struct rb_js_party *party);
/** Has step() called in a later turn: soon at first, less often in a long stage. */
void rb_js_party_poll(struct rb_js_party *party);
/**
 * Call in each step(). True: all servers that divert have what this one sent before the stage began, and the stream
 * has what they sent until then.
 */
bool rb_js_party_fence(struct rb_js_party *party);
/** False: the note is lost for sure. */
bool rb_js_succession_send(struct rb_js *js, const struct rb_js_succession_id *id,
                           struct rb_js_succession_note note);

/** True if the next lead of a server that leaves is to wait for earlier ones. */
bool rb_js_givers_are_many(const struct rb_js *js);

/* giver.c. In this part and the next, a function that returns bool needs a stream that has that role. */
/** NULL: the stream does not have that role. */
struct rb_js_party *rb_js_giver_party(const struct rb_js_stream *stream);
void rb_js_giver_note(struct rb_js_stream *stream, struct rb_home_id from,
                      enum rb_js_succession_kind kind);
/** True if the message's server may have diverted earlier ones, and then lost its route to this one. */
bool rb_js_giver_may_overtake(const struct rb_js_stream *stream, const struct rb_msg *msg);
void rb_js_giver_follow_subjects(struct rb_js_stream *stream);
void rb_js_giver_end(struct rb_js_stream *stream);

/* heir.c */
struct rb_js_party *rb_js_heir_party(const struct rb_js_stream *stream);
void rb_js_heir_begin(struct rb_js_stream *stream, const struct rb_js_succession_id *id,
                      uint64_t reason);
void rb_js_heir_take_state(struct rb_js_stream *stream, const struct rb_js_succession_note *note);
/** Call when the stream takes the lead, before it proposes. */
void rb_js_heir_lead(struct rb_js_stream *stream);
/** True if the new leader has taken all that it held. */
bool rb_js_heir_is_done(const struct rb_js_stream *stream);
/** True: a publish that was not diverted waits behind those that were. */
bool rb_js_heir_queues(struct rb_js_stream *stream, const struct rb_msg *msg);
void rb_js_heir_follow_subjects(struct rb_js_stream *stream);
/** Refuses what it holds. */
void rb_js_heir_end(struct rb_js_stream *stream);
