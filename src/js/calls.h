/* calls.h - a home has a function run by another home of its server.
 *
 * 1. A home takes its calls in the order in which they were sent, by whichever homes. Mail has an order for each
 *    pair of shards only, and is published later.
 * 2. A call may pass through the shard that a client's request came from. It then arrives behind all mail that this
 *    shard had sent: the client's publishes, and its subscription for the answer.
 * 3. A call is lost only when memory is refused, or when its receiver has ended. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/list.h"
#include "ringbus/mem.h"

#define RB_JS_CALL_SHARES 64u

struct rb_js;
struct rb_js_account;

struct rb_js_call {
    struct rb_list link; /* free for a receiver that keeps the call */
    /** Runs in a turn of the home `to`. */
    void (*take)(struct rb_js *js, struct rb_js_call *call);
    uint32_t to, from;
    struct rb_slice account_name;  /* empty: it concerns none */
    struct rb_js_account *account; /* of the receiver, for take() */
    uint64_t number;
    struct rb_slice body;
    /** Belongs to the call, unless take() sets it to NULL. `data` is in it. NULL: there is none. */
    struct rb_arena *arena;
    void *data;
    bool kept;    /* take() sets it, and calls rb_js_call_free() later */
    bool lent;    /* rb_js_call_lend() */
    bool bounded; /* calls.c: it counts in the receiver's `request_bytes` */
};

struct rb_js_inbox {
    pthread_mutex_t lock; /* over `calls` */
    struct rb_list calls;
    _Atomic bool has_calls;
    _Atomic uint64_t request_bytes;                    /* on their way here */
    _Atomic uint64_t account_bytes[RB_JS_CALL_SHARES]; /* the same, by the hash of their account */
};

void rb_js_inbox_init(struct rb_js_inbox *inbox);
void rb_js_inbox_deinit(struct rb_js_inbox *inbox);

/** Copies `call` with its texts, and takes its arena in any case. False: memory refused. */
bool rb_js_call_send(struct rb_js *js, const struct rb_js_call *call);
/** The same for a client's request, through `shard` (rule 2). False also while too many wait for the receiver, and its account has its share of them. */
bool rb_js_call_send_through(struct rb_js *js, const struct rb_js_call *call, uint32_t shard);
/** Sends a call without an arena to each of `homes`, which are bits. */
void rb_js_call_send_all(struct rb_js *js, struct rb_js_call call, uint64_t homes);
/** Sends `call` itself, which names no account, and lends it until take() begins. Cannot fail. */
void rb_js_call_lend(struct rb_js *js, struct rb_js_call *call);
/** A copy with its texts, which is in no list. NULL: memory refused. */
struct rb_js_call *rb_js_call_copy(const struct rb_js *js, const struct rb_js_call *call);
void rb_js_call_free(struct rb_js_call *call);

/* For the home */

/** Fetches its calls; call before the shard takes its mail. */
void rb_js_calls_begin(struct rb_js *js);
/** Runs those calls, as many as fit a turn. True: there were some. */
bool rb_js_calls_turn(struct rb_js *js);
/** Passes on at once all fetched calls that only go through this shard: a client is about to leave it. */
void rb_js_calls_pass_on(struct rb_js *js);
bool rb_js_calls_wait(const struct rb_js *js);
void rb_js_calls_deinit(struct rb_js *js);
