/* wire_log.h - the protocol in the log (`trace: true`): a line per operation and payload, as
 * nats-server writes them.
 *
 * All functions print nothing when the trace is off; on a message's way ask rb_wire_logged()
 * first.
 */
#pragma once

#include "core/conn/conn.h"

static inline bool rb_wire_logged(const struct rb_conn *conn)
{
    return conn->core->log->trace;
}

/** "<<- [PUB SUBJECT REPLY SIZE]", and so on: PUB, SUB, UNSUB, PING and PONG. */
void rb_wire_log_op(struct rb_conn *conn, const struct rb_op *op);
/** "<<- [CONNECT {...}]" without secrets. */
void rb_wire_log_connect(struct rb_conn *conn, struct rb_slice json);
/** "<<- [MAPPING FROM -> TO]" */
void rb_wire_log_mapping(struct rb_conn *conn, struct rb_slice from, struct rb_slice to);
/** "->> [TEXT]", the parts in a row. */
void rb_wire_log_sent(struct rb_conn *conn, const struct rb_slice *parts, uint32_t count);
/**
 * "<<- MSG_PAYLOAD: ["..."]", or "->> " if `delivered`. With trace_headers only the first
 * `header_len` bytes; cut at max_traced_msg_len and at the end of a log line.
 */
void rb_wire_log_payload(struct rb_conn *conn, bool delivered, struct rb_slice payload,
                         uint32_t header_len);
/** "<-> [DELSUB SID]" */
void rb_wire_log_unsubscribed(struct rb_conn *conn, struct rb_slice sid);
