/* barrier.h - delays a request until the commands under way at its arrival are applied, so that its
 * answer reflects everything sent before it.
 *
 *   arrives --> end of the turn: do commands of its stream wait?
 *                 --no--> runs
 *                 --yes--> they are applied, or 2 s have passed --> runs
 *
 * 1. Requests about one stream run in the order in which they came. Those about all streams may be
 *    overtaken.
 * 2. A request does not wait for later publishes: under load a request costs the latency of one
 *    write of the log.
 * 3. A waiting request has names of stream and consumer, not pointers, and looks them up when it
 *    runs, since they may be deleted meanwhile.
 * 4. If the disk writes nothing for 2 s, the request is answered from the commands applied so far.
 * 5. Each account has a queue of its own, and the accounts take turns.
 * 6. Work that outlasts the turn of its request meets other accounts in shared queues: those of the disk, the
 *    meta group, other homes and servers. Such a request needs some of its account's slots until it is freed.
 *    While it waits for them, the account's later requests are held behind it.
 * 7. If requests keep all slots for RB_JS_SLOTS_FULL_NS, they lose them: the queue begins a new epoch, and counts only
 *    the slots taken in it. So requests that wait for an offline server do not block their account.
 * 8. A removal of messages does not wait for commands, so that many share one write: the log keeps the order, and
 *    the command is checked when it is applied. It does wait in a stream of counters, where a delete reads the total
 *    before, and in an object store, where metadata that came earlier may still wait for its chunks.
 */
#pragma once

#include "js/stream/stream.h"

/**
 * Limit for deferred messages of one account in a home; further requests are answered at once from the applied
 * state.
 */
#define RB_JS_DEFERRED_MAX 10000
/** Of an account, in all homes of a server; the same while no other account has JetStream. */
#define RB_JS_SLOTS 8
#define RB_JS_SLOTS_ALONE 512
#define RB_JS_SLOTS_FULL_NS UINT64_C(250000000)

/** Embedded in the request that waits. */
struct rb_js_barrier {
    struct rb_list link; /* in account->queue */
    struct rb_js_account *account;
    struct rb_slice stream; /* borrowed; empty: every stream of the account */
    uint64_t since_ns;      /* arrival, env's clock; 0: the turn of the arrival is not over */
    bool changes;           /* the request proposes a command, for which later requests wait, too */
    bool removes;           /* it deletes a message or purges (rule 8) */
    uint8_t slot_count;     /* that it needs (rule 6) */
    uint64_t epoch;         /* of its slot; 0: it has got none */
    uint64_t added_ns, held_ns; /* when it was queued; how long it has waited for its slot since */
    void (*run)(struct rb_js_barrier *barrier);
};

struct rb_js_barriers {
    struct rb_list queues; /* struct rb_js_barrier_queue.link, in the order of their turns */
    uint64_t pass;         /* counts the passes over the queues */
    bool more;             /* more requests could run than one turn takes */
};
void rb_js_barriers_init(struct rb_js_barriers *barriers);

/**
 * Queues a request. rb_js_barriers_turn calls `barrier->run`, unless the link is removed before.
 * The caller has set the other members.
 */
void rb_js_barrier_add(struct rb_js_barrier *barrier);
/** Frees the slots of a request that ends. */
void rb_js_barrier_release(const struct rb_js_barrier *barrier);
/** True while a request or a deferred message about the stream is queued. */
bool rb_js_barrier_has(const struct rb_js_stream *stream);
/**
 * Runs requests that need not wait any longer. `worked`: commands may have been applied since the
 * last call. True: some ran.
 */
bool rb_js_barriers_turn(struct rb_js *js, bool worked);
/** When rb_js_barriers_turn has work even if no command is applied. */
uint64_t rb_js_barriers_due(const struct rb_js *js);

/**
 * Handles a deferred message. `stream` NULL: the stream was deleted. `name` is the one given to
 * rb_js_defer.
 */
typedef void (*rb_js_deferred_take)(struct rb_js_account *account, struct rb_js_stream *stream,
                                    struct rb_slice name, const struct rb_msg *msg);
/**
 * For requests that arrive at a subscription of the stream: if earlier commands are under way, keeps a
 * copy of `msg` and calls `take` later. False: no command is under way, or there is no room; then
 * the caller handles the message at once.
 */
bool rb_js_defer(struct rb_js_stream *stream, struct rb_slice name, const struct rb_msg *msg,
                 rb_js_deferred_take take);
/** True if commands are under way, but none of them can change the subject's last message. Its get need not be deferred. */
bool rb_js_is_settled(const struct rb_js_stream *stream, struct rb_slice subject);
/**
 * Only makes the copy. The caller keeps it in a list until rb_js_barrier_add() or rb_js_deferred_refuse(). NULL: there
 * is no room.
 */
struct rb_js_barrier *rb_js_deferred_create(struct rb_js_stream *stream, struct rb_slice name,
                                            const struct rb_msg *msg, rb_js_deferred_take take);
/** Answers with a status, and frees the copy. */
void rb_js_deferred_refuse(struct rb_js_barrier *barrier, struct rb_slice line);
/** Refuses the deferred messages of an account that is turned off, with status 503. */
void rb_js_deferred_end(struct rb_js_account *account);
