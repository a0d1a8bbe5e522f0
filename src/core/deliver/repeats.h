/* repeats.h - keeps a publish that a client repeats after "no responders" from being stored behind its successors.
 *
 *   rb_repeats_begin() --> the request is delivered --> rb_repeats_end()
 *
 * This server may not know whether a stream gets the request. So it delivers an overtaken repeat like any other
 * message, but with a Nats-Expected-Stream that no stream can have. Streams of any server and release refuse that.
 */
#pragma once

#include "core/conn/refusals.h"

#define RB_OVERTAKEN_STREAM RB_S("none (overtaken)")

/** The slow part of rb_repeats_begin(). */
RB_MUST_CHECK bool rb_repeats_mark(struct rb_conn *conn, struct rb_msg *msg,
                                   struct rb_buf **ret_buf);

/**
 * Call before a request that `conn` has brought is delivered. An overtaken one gets its header, and its new block
 * goes to `ret_buf`. False: there is no room for the header, and the caller drops the request.
 */
RB_MUST_CHECK static inline bool rb_repeats_begin(struct rb_conn *conn, struct rb_msg *msg,
                                                  struct rb_buf **ret_buf)
{
    conn->core->refused_cid = 0;
    return conn->refusals == NULL || rb_repeats_mark(conn, msg, ret_buf);
}

/**
 * Call after the delivery; takes the block, which may be NULL. `unheard`: nobody got the request.
 * True: the caller may answer it with "no responders".
 */
static inline bool rb_repeats_end(struct rb_conn *conn, const struct rb_msg *msg,
                                  struct rb_buf *buf, bool unheard)
{
    if (unheard || conn->core->refused_cid == conn->cid) {
        unheard &= rb_refusals_add(conn, msg);
    } else if (conn->refusals != NULL) {
        rb_refusals_pass(conn, msg);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return unheard;
}
