/* latency_remote.h - latency of a responder on another server: that server measures it and tells the
 * requestor's server.
 *
 *   requestor's server                         responder's server
 *     request, reply "_R_.<..>.<hash>.T" ----->  note the time of delivery
 *     answer: the total time  <---------------   the client answers: tell the responder's time
 *     with both times: one metric  <----------'  on "$SYS.LATENCY.M2.<hash>"
 */
#pragma once

#include "core/account/account.h"

struct rb_far_requests;

/** Notes that this shard delivers a request of another server with such a reply subject. */
void rb_far_request_note(struct rb_account *account, struct rb_slice reply);
/**
 * A client of this shard answers to `subject`; `responder` is its client info as JSON. Tells the
 * requestor's server how long the client needed, if the request was noted.
 */
void rb_far_request_answered(struct rb_account *account, struct rb_slice subject,
                             struct rb_slice responder);
void rb_far_requests_deinit(struct rb_core *core);

/** The round trip time in client info. */
uint64_t rb_latency_rtt(struct rb_slice info);
