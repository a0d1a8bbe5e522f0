/* repeats.h - keeps a publish that a client repeats after "no responders" from being stored behind its successors.
 *
 *   rb_repeats_begin() --> the request is delivered --> rb_repeats_end()
 *
 * This server may not know whether a stream gets the request. So it delivers an overtaken repeat like any other
 * message, but with a Nats-Expected-Stream that no stream can have. Streams of any server and release refuse that.
 */
#pragma once

#include "core/conn/refusals.h"
#include "core/deliver/state.h"

#define RB_OVERTAKEN_STREAM RB_S("none (overtaken)")

/** A request that a connection has brought, during its delivery. The caller sets the first three members. */
struct rb_attempt {
    struct rb_conn *conn;
    const struct rb_account *account;
    struct rb_msg *msg;
    struct rb_buf *marked; /* the payload with that header */
    bool refused;
};

/** The slow part of rb_repeats_begin(). */
[[nodiscard]] bool rb_repeats_mark(struct rb_attempt *attempt);

/**
 * Call before the delivery; an overtaken request gets its header. Lends `attempt` until rb_repeats_end().
 * False: there is no room for the header, and the caller drops the request.
 */
[[nodiscard]] static inline bool rb_repeats_begin(struct rb_attempt *attempt)
{
    if (attempt->conn->client.refusals != NULL && !rb_repeats_mark(attempt)) {
        return false;
    }
    attempt->conn->core->deliver_room->attempt = attempt;
    return true;
}

/** Call before a delivery answers `msg` with "no responders". False: it must not, since the repeat would pass unmarked. */
[[nodiscard]] bool rb_repeats_refuse(struct rb_core *core, const struct rb_msg *msg);

/** Call after the delivery. `unheard`: nobody got the request. True: the caller may answer it with "no responders". */
static inline bool rb_repeats_end(struct rb_attempt *attempt, bool unheard)
{
    struct rb_conn *const conn = attempt->conn;
    conn->core->deliver_room->attempt = NULL;
    if (unheard) {
        unheard = rb_refusals_add(conn, attempt->account, attempt->msg);
    } else if (conn->client.refusals != NULL && !attempt->refused) {
        rb_refusals_pass(conn, attempt->account, attempt->msg);
    }
    if (attempt->marked != NULL) {
        rb_buf_release(attempt->marked);
    }
    return unheard;
}
