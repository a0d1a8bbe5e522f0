/* leader.h - what only the leader of a consumer has. No log has it, so it is lost with the lead.
 *
 * 1. The leader runs ahead of the commands: a delivery counts when it was sent, and its DELIVERED follows in the same
 *    turn. In a group of several members the message itself stays in the outbox until that is applied.
 * 2. An ack takes effect when its ACKED is applied; meanwhile a mark on the entry prevents redelivery.
 * 3. rb_js_send may call back into the consumer (an ack, a pull, a change of interest). During a
 *    run such calls only record what is to be done: nothing is freed, and another run is requested.
 * 4. A consumer that is not open delivers nothing, counts nothing and has no timer.
 */
#pragma once

#include "core/conn/feeders.h"
#include "js/applied/progress.h"
#include "js/delivery/delivery.h"

/** Flow control of a push consumer; allocated when it is configured. */
struct rb_js_flow {
    uint64_t window, sent; /* bytes; `sent`: not confirmed yet */
    uint64_t asked; /* bytes that the outstanding request will confirm; 0: none is outstanding */
    char token[4];
    bool compares; /* see push.c */
};

/** Messages for clients, in order, of which the first waits for a DELIVERED to be committed. */
struct rb_js_outbox {
    struct rb_js_outbox_block *first, *last;
    uint32_t count, bytes;
    uint32_t again_count; /* of them redeliveries */
};

/** A CONSUMER or CONSUMER_DELETE that is proposed and not applied yet. */
struct rb_js_consumer_proposal {
    struct rb_list link; /* in stream->consumers.proposed */
    struct rb_slice name;
    const struct rb_js_consumer_config *config; /* NULL: the consumer is deleted */
};

struct rb_js_consumer_leader {
    struct rb_js_alarm alarm; /* its owner is the consumer */
    bool running, run_again;  /* invariant 3 */
    bool paused;
    bool doomed;        /* the consumer's deletion was proposed */
    uint64_t active_ns; /* last activity of a client, monotonic */

    /* which message goes next, and when */
    uint64_t pending;          /* matching messages not delivered yet */
    bool uncounted;            /* `pending` is to be counted; no deliveries before */
    struct rb_js_order *order; /* NULL: no order per key */
    uint64_t again_from;       /* unacked messages from here on go before new ones; 0: none */
    struct rb_msgstore_wait wait;
    struct rb_msgstore_ahead ahead;
    uint64_t resume_ns;      /* rate limit, replay or new leader: no delivery before this */
    uint64_t awaits_last_ns; /* until then it waits for the former leader's flow control request */
    uint64_t replay_at_ns;   /* monotonic time of the last delivery */
    uint64_t replay_time_ns; /* stored time of the last message */
    uint64_t full_ns;        /* rate limit: when the bucket will be full again */
    uint64_t rate_full_ns;   /* the same for max_deliver_rate (rate.c) */
    uint64_t rate_due_ns;    /* when that empty bucket has a token again; 0: it has one */
    bool has_repeated;       /* its last delivery was a redelivery, and it has a rate */
    uint64_t sending; /* sequence in rb_js_send, 0: none. Its ack may come before that returns */
    /* All redeliveries; the message that it has last delivered for a third time or more. */
    uint64_t redelivery_count, repeated_seq;
    uint64_t spent_until_ns; /* when `lately_spent` of its health ends */
    uint32_t lately_spent;

    /* what is on its way to the log */
    struct rb_js_ranges deliveries;
    uint64_t deliveries_first, deliveries_ns; /* consumer sequence and time of the first of them */
    uint64_t deliveries_from;                 /* next_seq when the previous ones were proposed */
    struct rb_js_outbox outbox;
    struct rb_js_acks *batch;
    uint64_t acked_through;   /* policies all and flow_control: the highest ack, applied or not */
    uint64_t position_due_ns; /* when the position is to be logged; 0: it is logged */
    uint64_t retry_ns;        /* when to propose again after the log refused; 0: not needed */
    bool silent;              /* there were deliveries or acks that the log has not got */

    /* of a pull consumer */
    struct rb_list pulls;
    uint32_t waiting;
    uint64_t pruned_ns;
    struct rb_js_pin *pin;
    struct rb_js_sticky *sticky; /* NULL: keys go to any worker */

    /* of a push consumer */
    struct rb_js_watch *watch; /* NULL also if memory was refused */
    struct rb_list of_watch;
    struct rb_js_flow *flow;
    struct rb_window window;
    uint64_t sent_ns; /* last message or heartbeat */
    bool active;      /* a client listens to the deliver subject */
    bool look;        /* interest changed: check whether a client listens */
    bool may_move;    /* an update was proposed, which may have another deliver subject */
};

/* The view and its runs */
/** Sends the advisory of a pause that began or ended. */
void rb_js_consumer_tell_pause(struct rb_js_consumer *consumer);
void rb_js_consumer_leader_init(struct rb_js_consumer *consumer);
/** Begins the leader's view with what commands say, and gives unacked messages their times. */
void rb_js_consumer_leader_open(struct rb_js_consumer *consumer);
/** Call after an open consumer got a new configuration: updates derived values. */
void rb_js_consumer_use_config(struct rb_js_consumer *consumer);
/** Forgets the deliveries and acks that are not proposed yet. */
void rb_js_consumer_leader_reset(struct rb_js_consumer *consumer);
/** Gives back timer, interest and memory; pulls have ended before. */
void rb_js_consumer_leader_release(struct rb_js_consumer *consumer);
/** The leader's part of rb_js_consumer_shut(). */
void rb_js_consumer_leader_shut(struct rb_js_consumer *consumer);
/** As rb_js_consumer_ready(), if the consumer may deliver and a client waits. */
void rb_js_consumer_wake(struct rb_js_consumer *consumer);
/** Call when a message that the consumer's filters match was stored. */
void rb_js_consumer_stored(struct rb_js_consumer *consumer, uint64_t seq);
/** Arms the timer to fire at `due_ns` (monotonic) or before. */
void rb_js_consumer_arm(struct rb_js_consumer *consumer, uint64_t due_ns);

/* Clients */
void rb_js_pulls_end(struct rb_js_consumer *consumer, struct rb_slice line);
/** Of a new pull with this body; all zero: it cannot be read. */
struct rb_js_pull_rest rb_js_pull_rest_of(struct rb_slice text);
/** True for a pull consumer that has one replica in its client's view, and so no leader that could change. */
bool rb_js_consumer_hides_leader(const struct rb_js_consumer *consumer);
/** Ends a pull that a change of leader has left unserved, so that its client asks again. */
void rb_js_pull_turn_away(struct rb_js_consumer *consumer, struct rb_slice reply,
                          struct rb_js_pull_rest rest);
/** Does so for the leader's own pulls. */
void rb_js_pulls_turn_away(struct rb_js_consumer *consumer);
/** Handles a message to MSG.NEXT that has a reply subject. */
void rb_js_pull_on_message(struct rb_js_consumer *consumer, const struct rb_msg *msg);
bool rb_js_group_name_valid(struct rb_slice name);
/** True if a client listens to the deliver subject of such a consumer. */
bool rb_js_consumer_heard(const struct rb_js_stream *stream,
                          const struct rb_js_consumer_config *config);
/** For a move: calls rb_window_leave() or rb_window_arrive() for each of the consumer's windows. */
void rb_js_consumer_move_windows(struct rb_js_consumer *consumer,
                                 void (*step)(struct rb_core *core, struct rb_window *window));
/** Stops watching interest in the deliver subject. */
void rb_js_consumer_unwatch(struct rb_js_consumer *consumer);
/** Watches interest in the deliver subject, and checks who listens now. */
void rb_js_consumer_look_for_interest(struct rb_js_consumer *consumer);
/** A new leader waits until the client has confirmed the last delivery of the former one. */
void rb_js_consumer_await_last(struct rb_js_consumer *consumer);

/* Delivered messages */
/** Outside of a run: sends all up to this consumer sequence. */
void rb_js_outbox_flush(struct rb_js_consumer *consumer, uint64_t through);
/** Percentage in sample_freq; -1: not a number. */
int32_t rb_js_sample_percent(struct rb_slice freq);
/** As rb_js_consumer_drop(), and tells those who watch. */
void rb_js_consumer_lost(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
/** Makes all unacked messages be redelivered in order, because no client listened where they were sent. */
void rb_js_consumer_expire_all(struct rb_js_consumer *consumer);
/** Forgets the attempts so far, and ignores their answers. */
void rb_js_dead_stop(struct rb_js_consumer *consumer);
/** Forgets what only the leader knew, before the table of unacked messages does. */
void rb_js_dead_shut(struct rb_js_consumer *consumer);

/* Proposals */
/** A command for this consumer, with its id and epoch. */
struct rb_command rb_js_consumer_command(const struct rb_js_consumer *consumer, uint8_t type);
/** Proposes the consumer's deletion. False: refused. */
bool rb_js_consumer_propose_end(struct rb_js_consumer *consumer);
/** The latest proposal for a consumer; NULL: none. */
const struct rb_js_consumer_proposal *rb_js_consumer_proposed(const struct rb_js_stream *stream,
                                                              struct rb_slice name);
