/* delivery_inside.h - what the files of a consumer's leader share. */
#pragma once

#include <string.h>

#include "base/nuid.h"
#include "js/delivery/leader.h"

/** Wait before a command that the log refused is proposed again. */
#define RB_JS_RETRY_NS 10000000u
#define RB_JS_SCOPE_MAX (RB_JS_NAME_MAX + 16)

/**
 * A pull request. Sizes and counts are what remains to be served; times are of the monotonic clock,
 * 0: none.
 */
struct rb_js_pull {
    struct rb_list link;
    struct rb_window window;
    uint64_t batch, bytes;
    uint64_t expires_ns, beat_ns, next_beat_ns;
    uint64_t min_pending, min_ack_pending;
    uint64_t worker, full_ns; /* sticky.c: the hash of `reply`; since when `window` is full */
    uint32_t alloc_bytes;
    uint16_t reply_len, pin_len;
    uint8_t priority;
    bool no_wait, sized, served;
    bool is_single; /* it has asked for one message */
    /* the pull named no batch: one message, and its final status counts none as missing */
    bool unsaid;
    uint8_t text[]; /* reply, pin */
};

static inline struct rb_slice rb_js_pull_reply(const struct rb_js_pull *pull)
{
    return rb_slice_of(pull->text, pull->reply_len);
}

/** Fields of a pull request that concern its priority group. */
struct rb_js_pull_group {
    struct rb_slice group, id;
    int64_t min_pending, min_ack_pending, priority;
};

enum rb_js_eligible { RB_JS_ELIGIBLE, RB_JS_WAITS, RB_JS_WRONG_PIN };

enum rb_js_pull_state : uint8_t {
    RB_JS_PULL_IS_READY,
    RB_JS_PULL_IS_FULL, /* its window */
    RB_JS_PULL_WAITS,   /* for its priority group */
    RB_JS_PULL_HAS_ENDED,
};

/** Of the leader of a consumer with sticky keys. */
struct rb_js_sticky {
    struct rb_list busy; /* workers */
    uint32_t busy_count;
    uint64_t due_ns; /* when a message that waits for its worker tries again; 0: none waits */
};

/** The pinned client; allocated with the first pin. */
struct rb_js_pin {
    char id[22]; /* first byte 0: no client is pinned */
    int64_t since_ns;
    uint64_t due_ns; /* monotonic: the pin ends */
};

struct rb_js_outgoing {
    struct rb_slice to, subject, reply, payload;
    uint32_t header_len;
    uint32_t feeder;       /* of its window; 0: it has none */
    uint64_t consumer_seq; /* it waits until this delivery is committed; 0: only for earlier ones */
    bool again;            /* a redelivery */
    bool ends;             /* the last that a pull request gets */
};

/** What an advisory says beside the names of stream and consumer. Empty texts are left out. */
struct rb_js_advisory_facts {
    struct rb_js_advisory_number {
        const char *key; /* NULL after the last */
        uint64_t value;
    } numbers[5];
    struct rb_slice account, group, pinned_id, reason;
    bool pause; /* whether the consumer is paused, and until when */
};

static inline uint64_t rb_js_consumer_unacked(const struct rb_js_consumer *consumer)
{
    return consumer->applied.unacked.live - consumer->applied.unacked.acking;
}

/** Answers a pull request with a status. Returns false, for a check to pass on. */
static inline bool rb_js_pull_refuse(struct rb_js_consumer *consumer, struct rb_slice reply,
                                     struct rb_slice line)
{
    rb_js_send_status(consumer->stream->account, reply, RB_S(""), line, RB_S(""));
    return false;
}

/** True if the log may accept the same command later. */
static inline bool rb_js_refused_for_now(enum rb_err err)
{
    return err == RB_ERR_FULL || err == RB_ERR_SPACE || err == RB_ERR_MEMORY;
}

/** Returns the end of the copy. */
static inline uint8_t *rb_js_put(uint8_t *at, struct rb_slice text)
{
    if (text.len > 0) {
        memcpy(at, text.ptr, text.len);
    }
    return at + text.len;
}

/* Advisories and runs */
/** The leader publishes it to "$JS.EVENT.<kind>.<stream>.<consumer>". */
void rb_js_consumer_advise(struct rb_js_consumer *consumer, const char *kind, const char *type,
                           const struct rb_js_advisory_facts *facts);
/** True if a run would send a message now, or end a pull. */
bool rb_js_consumer_could_run(const struct rb_js_consumer *consumer);
/** Runs the consumer again after `wait_ns`. */
void rb_js_consumer_retry(struct rb_js_consumer *consumer, uint64_t wait_ns);
/** Writes "<domain>.<account hash>." if subjects of acks and flow control have it; returns the length. */
size_t rb_js_consumer_scope(const struct rb_js_consumer *consumer, uint8_t out[RB_JS_SCOPE_MAX]);

/* pull.c */
/** Ends a pull with a status (empty: without). `with_rest`: its headers say what was not served. */
void rb_js_pull_end(struct rb_js_consumer *consumer, struct rb_js_pull *pull, struct rb_slice line,
                    bool with_rest);
/** Drops pulls whose client no longer listens. */
void rb_js_pulls_prune(struct rb_js_consumer *consumer);
/** Handles a pull, whose messages go to `reply`. `origin` may be NULL. `deferred`: it has waited for earlier commands. */
void rb_js_pull_on_request(struct rb_js_consumer *consumer, const struct rb_origin *origin,
                           struct rb_slice reply, struct rb_slice text, bool deferred);
/** Begins a window that wakes the consumer; see rb_window_init(). */
void rb_js_consumer_init_window(struct rb_js_consumer *consumer, struct rb_window *window,
                                const struct rb_origin *request, struct rb_slice subject);
/** Whether a pull can be served now. Ends one that never can. */
enum rb_js_pull_state rb_js_pull_check(struct rb_js_consumer *consumer, struct rb_js_pull *pull);
/** The pull to serve next; NULL: none can be served now. */
struct rb_js_pull *rb_js_pulls_next(struct rb_js_consumer *consumer);
/** Number of messages that the pulls ask for, `max` at most. */
uint64_t rb_js_pulls_asked(const struct rb_js_consumer *consumer, uint64_t max);
/** Counts a message of `bytes` that was sent for the pull. */
void rb_js_pull_served(struct rb_js_consumer *consumer, struct rb_js_pull *pull, uint64_t bytes);
/** Call when there is nothing to deliver: ends pulls that do not wait. */
void rb_js_pulls_nothing_left(struct rb_js_consumer *consumer);
/** Call when the rate holds messages back: ends pulls that do not wait and have got a message. */
void rb_js_pulls_held_back(struct rb_js_consumer *consumer);
/** Ends expired pulls and sends heartbeats. Returns when to check again. */
uint64_t rb_js_pulls_due(struct rb_js_consumer *consumer);

/* priority.c */
/** Id of the pinned client; empty: none. */
struct rb_slice rb_js_consumer_pinned(const struct rb_js_consumer *consumer);
/** False: the pull was refused, with a status. */
bool rb_js_pull_check_group(struct rb_js_consumer *consumer, struct rb_slice reply,
                            const struct rb_js_pull_group *group);
enum rb_js_eligible rb_js_pull_eligible(struct rb_js_consumer *consumer, struct rb_js_pull *pull);
/** The pin's id for the next message: the present one, or a new one in `out`. Empty: memory was refused. */
struct rb_slice rb_js_consumer_next_pin(struct rb_js_consumer *consumer, char out[RB_NUID_LEN]);
/** Call when the pull has got that message: pins its client if none is pinned. */
void rb_js_consumer_pin_to(struct rb_js_consumer *consumer, struct rb_js_pull *pull,
                           struct rb_slice id);
/** Ends a pin that has expired. Returns when the pin will expire; UINT64_MAX: never. */
uint64_t rb_js_consumer_pin_due(struct rb_js_consumer *consumer);

/* sticky.c */
/** Sets leader->sticky as the configuration says. */
void rb_js_sticky_configure(struct rb_js_consumer *consumer);
void rb_js_sticky_end(struct rb_js_consumer *consumer);
/** The pull that gets the message in the place of `any`, which is ready. NULL: the message waits for its worker. */
struct rb_js_pull *rb_js_sticky_choose(struct rb_js_consumer *consumer, uint64_t seq,
                                       struct rb_js_pull *any);
/** Call before a pull ends because it has got all that it can take. */
void rb_js_sticky_used_up(struct rb_js_consumer *consumer, struct rb_js_pull *pull);

/* push.c */
/** True if flow control and interest allow a message now. */
bool rb_js_consumer_push_open(const struct rb_js_consumer *consumer);
/** A leader that gives its lead away asks the client to confirm its last delivery. */
void rb_js_consumer_mark_last(struct rb_js_consumer *consumer);
void rb_js_consumer_pushed(struct rb_js_consumer *consumer, uint64_t bytes);
/** Sends a flow control request if needed (ack policy flow_control, nothing to deliver or too much pending). */
void rb_js_consumer_flow_idle(struct rb_js_consumer *consumer);
/** Sends an idle heartbeat to the deliver subject, or to the reply subject of a pull. */
void rb_js_consumer_heartbeat(struct rb_js_consumer *consumer, struct rb_slice to);
/** Sends the heartbeat of a push consumer if due. Returns when to check again. */
uint64_t rb_js_consumer_beat_due(struct rb_js_consumer *consumer);

/* rate.c */
/** Gives a new leader its bucket. */
void rb_js_rate_open(struct rb_js_consumer *consumer);
/** How many messages a consumer with a rate may send now, `max` at most. */
uint32_t rb_js_rate_allows(const struct rb_js_consumer *consumer, uint32_t max);
/** Pays for those that it has sent. If it may send no more, it runs again when it may. */
void rb_js_rate_pay(struct rb_js_consumer *consumer, uint32_t count);

/* outbox.c */
/** True if no further delivery may be added. */
bool rb_js_outbox_full(const struct rb_js_outbox *outbox);
/** Sends a message, or copies it if it has to wait. RB_ERR_MISSING: nobody listens. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_outbox_deliver(struct rb_js_consumer *consumer,
                                               const struct rb_js_outgoing *message);
/** As rb_js_send_status(), behind the deliveries that wait. `ends`: it ends a pull request. */
void rb_js_outbox_status(struct rb_js_consumer *consumer, struct rb_slice to, struct rb_slice reply,
                         struct rb_slice line, struct rb_slice fields, bool ends);
/** In a run: sends up to `max` messages that are committed. True: there are more. */
bool rb_js_outbox_send(struct rb_js_consumer *consumer, uint32_t max);
/** Sends what is committed and drops the rest; pull requests that lose their end get `line`. */
void rb_js_outbox_end(struct rb_js_consumer *consumer, struct rb_slice line);
/** Likewise, but it sends the statuses, and gives each dropped message back to its pull as a rest. */
void rb_js_outbox_refund(struct rb_js_consumer *consumer);

/* ack.c */
/** Confirms an ack, or (not `stored`) tells its client to repeat it. `reply` may be empty. */
void rb_js_ack_answer(struct rb_js_account *account, struct rb_slice reply, bool stored);
void rb_js_acks_free(struct rb_js_acks *acks);
/** As rb_js_ack_answer() for each ack of the batch. */
void rb_js_acks_answer(const struct rb_js_acks *acks, bool stored);
/** Proposes the acks of this turn; false: the log refused, and they are kept. */
bool rb_js_consumer_flush_acks(struct rb_js_consumer *consumer);
/** Records that the consumer is done with a message: acked, terminated, gone. */
void rb_js_consumer_done_with(struct rb_js_consumer *consumer, uint64_t seq);
/** Handles an ack of everything up to `seq` (policies all and flow_control). */
void rb_js_consumer_ack_through(struct rb_js_consumer *consumer, uint64_t seq,
                                struct rb_slice reply);
/** Records that it has given a message up, which stays in the stream. False: memory refused. */
bool rb_js_consumer_spend(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry);

/* redeliver.c */
void rb_js_consumer_restart_ack_wait(struct rb_js_consumer *consumer,
                                     struct rb_js_unacked_entry *entry);
/** Queues a message for redelivery, or ends it if it is removed or has used up max_deliver. */
void rb_js_consumer_queue_again(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
/** Gives up the first queued message if a lowered max_deliver forbids its delivery. False: it does not. */
bool rb_js_consumer_give_up_queued(struct rb_js_consumer *consumer,
                                   struct rb_js_unacked_entry *first);
/** Queues overdue messages for redelivery. Returns when to check again (monotonic); UINT64_MAX: never. */
uint64_t rb_js_consumer_overdue(struct rb_js_consumer *consumer);

/* dead_letters.c */
/** In a run: sends the letters that may go. */
void rb_js_dead_send(struct rb_js_consumer *consumer);
/** Handles the timer. Returns when to check again. */
uint64_t rb_js_dead_due(struct rb_js_consumer *consumer);
/** Makes an unacked message a letter. False: refused for now. */
bool rb_js_dead_propose(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                        bool terminated, struct rb_slice reason);
/** Call when the ack wait of a letter's message is over. True: the log has lost its DEAD, and it is a letter no more. */
bool rb_js_dead_overdue(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
/** Keeps the reply subject of an ack until the letter is stored. */
void rb_js_dead_await(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice reply);
/** Logs that a message was removed, and gets no letter. */
void rb_js_dead_missed(struct rb_js_consumer *consumer, uint64_t seq);
/** Call before a letter is removed. `settled`: by ACKED; otherwise its message was removed. */
void rb_js_dead_end(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry,
                    bool settled);

/* propose.c */
/** Records for the log a delivery that was counted, or a held message; after rb_js_deliveries_reserve(). */
void rb_js_deliveries_record(struct rb_js_consumer *consumer, enum rb_js_range_op op, uint64_t seq,
                             uint64_t count);
/** Proposes the deliveries since the last call; false: the log refused, and they are kept. */
bool rb_js_consumer_log_deliveries(struct rb_js_consumer *consumer);
/** Reserves memory for rb_js_deliveries_record(). */
bool rb_js_deliveries_reserve(struct rb_js_consumer *consumer);
/** Proposes only the consumer's position. */
bool rb_js_consumer_log_position(struct rb_js_consumer *consumer);
/** Proposes the leader's whole view, if the log does not have all of it. */
bool rb_js_consumer_log_state(struct rb_js_consumer *consumer);
/** Proposes what rb_js_times_put() has written. False: the log refused. */
bool rb_js_consumer_log_times(struct rb_js_consumer *consumer, struct rb_slice times);
/** Proposes `ranges` as ACKED. */
[[nodiscard]] enum rb_err rb_js_consumer_log_acks(struct rb_js_consumer *consumer,
                                                  struct rb_js_ranges *ranges,
                                                  struct rb_js_waiter *waiter);
