/* trace.h - message tracing: reports the way of a message to a subject that its publisher names
 * (docs/monitoring.md). */
#pragma once

#include <stdint.h>

#include "core/account/account.h"
#include "core/core.h"
#include "proto/parse.h"
#include "proto/trace_header.h"

struct rb_conn;
struct rb_trace;

/** Kinds of connections, with nats-server's numbers. */
enum rb_trace_kind : uint8_t {
    RB_TRACE_CLIENT = 0,
    RB_TRACE_ROUTE = 1,
    RB_TRACE_GATEWAY = 2,
    RB_TRACE_LEAF = 4
};

enum rb_trace_verdict {
    RB_TRACE_NO,      /* an ordinary message */
    RB_TRACE_YES,     /* *ret_trace is set */
    RB_TRACE_DISABLE, /* an ordinary message, but its headers must become RB_TRACE_DISABLED */
    RB_TRACE_SKIP,    /* drop it; the reason was sent or logged */
};
/**
 * Reads the headers of a message for a trace, and checks that `conn` may request it. `header` may
 * be cut short (a message refused before all of it came); `error` is then the reason, else empty.
 * Ownership: gives *ret_trace, to be ended with rb_trace_end.
 */
enum rb_trace_verdict rb_trace_begin(struct rb_conn *conn, const struct rb_op *op,
                                     struct rb_slice header, struct rb_slice error,
                                     struct rb_trace **ret_trace);
/** The same for a message that another server sent. */
enum rb_trace_verdict rb_trace_begin_inbound(struct rb_conn *link, struct rb_slice peer_name,
                                             struct rb_account *account, const struct rb_msg *msg,
                                             struct rb_trace **ret_trace);
/** True if the message is only traced, not delivered. */
bool rb_trace_only(const struct rb_trace *trace);
/** Returns the number of servers that the message may have been sent to so far. */
uint32_t rb_trace_hops(const struct rb_trace *trace);
/**
 * Returns the subject that gets the traces of a message with `header`, in the message's account.
 */
struct rb_slice rb_trace_destination(const struct rb_trace *trace, struct rb_slice header);
/** Adds the refusal of the message: "Permissions Violation for WHAT "NAME"". */
void rb_trace_violation(struct rb_trace *trace, const char *what, struct rb_slice name);

/* Add events, in the order of the calls. */
void rb_trace_mapping(struct rb_trace *trace, struct rb_slice to);
void rb_trace_stream_export(struct rb_trace *trace, const struct rb_account *importer,
                            struct rb_slice to);
void rb_trace_service_import(struct rb_trace *trace, const struct rb_account *exporter,
                             struct rb_slice from, struct rb_slice to);
/** `error` NULL: delivered. `subject` and `queue` are the subscription's. */
void rb_trace_egress(struct rb_trace *trace, const struct rb_conn *conn, struct rb_slice subject,
                     struct rb_slice queue, const char *error);

/**
 * Adds that a stream captured the message, or would have: `subject` as stored (empty: refused
 * before that), `error` empty: none.
 */
void rb_trace_stream(struct rb_trace *trace, struct rb_slice stream, struct rb_slice subject,
                     bool nobody, struct rb_slice error);

/**
 * Returns a copy of `msg` with the header set; the caller releases it. NULL: no memory. A malformed block gets no
 * new line, but a value that it has is replaced, so that nobody takes the client's value for the server's.
 */
struct rb_buf *rb_trace_set_header(struct rb_core *core, const struct rb_msg *msg,
                                   struct rb_slice key, struct rb_slice value,
                                   struct rb_msg *ret_msg);
/**
 * Copies `msg` with headers that name another destination; the events of this trace keep theirs.
 * NULL: no memory. The caller releases the block.
 */
struct rb_buf *rb_trace_redirect(struct rb_core *core, const struct rb_msg *msg,
                                 struct rb_slice destination, struct rb_msg *ret_msg);

/** Sends a traced message to another shard and expects its report. False: not sent. */
bool rb_trace_send(struct rb_core *core, uint32_t shard, const struct rb_forward *forward,
                   uint32_t account, const struct rb_msg *msg, const struct rb_slice *queues,
                   uint32_t queue_count);
/** Sets `count` numbers of hops aside for another shard; returns the one before the first. */
uint32_t rb_trace_reserve_hops(struct rb_trace *trace, uint32_t count);
/**
 * Lets `send` send a traced message to another server, which makes a document of its own. False: not
 * sent.
 */
bool rb_trace_leave(const struct rb_msg *msg, const struct rb_peer_about *about,
                    bool (*send)(void *ctx, const struct rb_msg *msg), void *ctx);
/** Begins this shard's part of another shard's trace. NULL: no memory. */
struct rb_trace *rb_trace_join(struct rb_core *core, const struct rb_forward *forward,
                               const struct rb_msg *msg);
/** Takes another shard's report on the publisher's shard. */
void rb_trace_reported(struct rb_core *core, const struct rb_trace_tag *tag,
                       struct rb_trace_report report, struct rb_slice events);
/**
 * Ends this shard's events: publishes them, waits for other shards' reports, or reports to the
 * sending shard. Takes `trace`.
 */
void rb_trace_end(struct rb_trace *trace);
/** Ends the wait for other shards: `timer`, of kind RB_TIMER_TRACE, fired. */
void rb_trace_timer(struct rb_core *core, struct rb_timer *timer);
/** Frees all waiting traces. */
void rb_traces_deinit(struct rb_core *core);
