/* throttle.h - holds a connection back while the publish rate limits of its user or account demand it
 * (docs/internals/connections.md, "Rate limits").
 *
 *   a message is parsed --> paid in each bucket --> published
 *          ^                    `--a bucket is empty--> the message goes back into the input, which
 *          `-------------------- its time has come ---- is held (input.c)
 *
 * 1. A message is paid before it is published, so new connections gain nothing.
 * 2. It pays one limit after the other, the user's first: a connection that waits for its user takes
 *    nothing from its account.
 * 3. A connection that has to wait pays for a whole turn, since timers are too coarse for single
 *    messages. The turns of all connections that wait for a bucket are equal, and 10 ms together.
 * 4. It has credit only while it waits or has held input, and gives the rest back.
 * 5. Its backlog stays in its socket, which the budget can limit (sockets.h). Held input would use memory up.
 *    Only a fast publisher is read freely, until it has to wait.
 * 6. While its buckets have room, it leases a millisecond of each at once, and gives the rest back at the end of its input.
 *    A message within the lease needs no look at mappings and imports: if those make it an ack or pull, it is repaid.
 * 7. A client may close while its messages still wait. From then on it does not count for max_connections, so it keeps no
 *    other user out. Its own user is refused once it has left too many such connections.
 */
#pragma once

#include "core/account/exempt.h"
#include "core/conn/conn.h"

/** Invariant 6. A throttle begins with it. */
struct rb_throttle_lease {
    uint64_t left[RB_RATE_UNITS];
    bool covers_last; /* it has paid for the last message */
};

/** Invariant 7: a user may leave so many, or as many as max_connections if that is more. */
#define RB_THROTTLE_CLOSED_MIN 128

struct rb_throttle_rates {
    struct rb_rates user, account;
};

void rb_throttles_init(struct rb_core *core);
/**
 * Gives a connection the limits of its present identity and account; conn->throttle is NULL if there
 * are none. A connection that waits for a changed limit tries again. Without memory it ends.
 */
void rb_throttle_set(struct rb_conn *conn, const struct rb_throttle_rates *rates);
void rb_throttle_drop(struct rb_conn *conn);
/** As rb_conn_count_bytes(), for a move. The shard that stops counting also stops the timer. */
void rb_throttle_count(const struct rb_conn *conn, bool counts);

/** Pays for a message of a connection with a throttle. False: put it back into the input. */
[[nodiscard]] bool rb_throttle_pay(struct rb_conn *conn, uint32_t payload_bytes);
/** The slow parts of the next two functions. */
[[nodiscard]] bool rb_throttle_judge(struct rb_conn *conn, const struct rb_published *msg);
void rb_throttle_repay(struct rb_conn *conn, const struct rb_published *msg);

static inline bool rb_throttle_use_lease(struct rb_conn *conn, uint64_t payload_bytes)
{
    struct rb_throttle_lease *const lease = (struct rb_throttle_lease *)conn->client.throttle;
    if (lease->left[RB_RATE_MSGS] == 0 || lease->left[RB_RATE_BYTES] < payload_bytes) {
        return false;
    }
    lease->left[RB_RATE_MSGS]--;
    lease->left[RB_RATE_BYTES] -= payload_bytes;
    lease->covers_last = true;
    return true;
}

/** As rb_throttle_pay, but acks and pulls pass for free (account/exempt.h). */
[[nodiscard]] static inline bool rb_throttle_admits(struct rb_conn *conn, struct rb_slice subject,
                                                    struct rb_slice payload, uint32_t header_len)
{
    const bool may_be_js = subject.len > 1 && subject.ptr[0] == '$' && subject.ptr[1] == 'J';
    return (!may_be_js && rb_throttle_use_lease(conn, payload.len)) ||
           rb_throttle_judge(conn, &(struct rb_published){ subject, payload, header_len });
}

/** Call when a mapping or import has given `subject` to the message that the connection publishes. */
static inline void rb_throttle_rename(struct rb_conn *conn, struct rb_slice subject,
                                      struct rb_slice payload, uint32_t header_len)
{
    if (conn->client.throttle != NULL && subject.ptr[0] == '$') {
        rb_throttle_repay(conn, &(struct rb_published){ subject, payload, header_len });
    }
}

/**
 * Pays for a message that is not in the input, such as a will; true without a throttle. False: the connection
 * is paused, and its kind's `may_pay` is called when it may try again.
 */
[[nodiscard]] bool rb_throttle_pay_paused(struct rb_conn *conn, uint32_t payload_bytes);
/** True if the connection's time has not come. A timer then puts it into core->stalled. */
bool rb_throttle_waits(struct rb_conn *conn);
/** Call at the end of input, when none is held. */
void rb_throttle_rest(struct rb_conn *conn);
/** Invariant 7, for a client that logs in. */
bool rb_throttle_has_left_too_many(const struct rb_conn *conn);
/** True if it waits, or has waited within `span_ns`. */
bool rb_throttle_was_held(const struct rb_conn *conn, uint64_t span_ns);

/** Waits with shorter pauses between them count as one time of being held back. */
#define RB_THROTTLE_PAUSE_NS UINT64_C(250000000)

struct rb_throttle_report rb_throttle_report_of(const struct rb_conn *conn);
