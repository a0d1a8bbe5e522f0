/* service.h - service imports: requests from one account to another, and their answers. */
#pragma once

#include <stdint.h>

#include "core/account/account.h"

/** rb_internal_take of a service import, which is `ctx`. */
bool rb_service_take_request(struct rb_account *account, void *ctx, const struct rb_msg *msg);
/**
 * Sends `request`, which has the exporter's subject already, from `account` into `exporter` as
 * `service` says; answers return to its reply subject. True: a subscriber got the request.
 */
bool rb_service_request(struct rb_account *account, const struct rb_service_import *service,
                        struct rb_account *exporter, const struct rb_msg *request);
/** The same without its trace, which other servers would send to a subject of the exporter. */
bool rb_service_request_untraced(struct rb_account *account,
                                 const struct rb_service_import *service,
                                 struct rb_account *exporter, struct rb_msg request);
#define RB_SERVICE_REPLY_MAX 24
/**
 * Returns a subject of `exporter` whose first message goes to `reply` in `account`, as the answer to a
 * request of `service` does. Empty: no memory.
 */
struct rb_slice rb_service_await(struct rb_account *account,
                                 const struct rb_service_import *service,
                                 struct rb_account *exporter, struct rb_slice reply,
                                 char out[RB_SERVICE_REPLY_MAX]);
/**
 * False if `subject` is the reply subject of an imported request that awaits no more answers. True
 * for every other subject.
 */
bool rb_service_wanted(struct rb_account *account, struct rb_slice subject);
/** Ends the wait for a response: `timer`, of kind RB_TIMER_RESPONSE, fired. */
void rb_service_timer(struct rb_core *core, struct rb_timer *timer);
/** Forgets every awaited answer. */
void rb_services_deinit(struct rb_core *core);
/**
 * rb_internal_take of "$SYS.LATENCY.M2.<hash of this server>" in the system account, on every shard:
 * takes the times that responders on other servers needed. `ctx` is the core.
 */
bool rb_service_take_far(struct rb_account *account, void *ctx, const struct rb_msg *msg);
#define RB_SENDER_MAX 4096
/**
 * True for a request of JetStream that needs `sender`: its home may be another shard, where the connection is not
 * known. Not for subjects that come per message.
 */
bool rb_is_js_request(struct rb_slice subject);
/**
 * A request of JetStream that is about to leave for other servers says who sent it, as nats-server tells them.
 * Returns the buffer of *ret_msg, which the caller releases; NULL: `msg` goes as it is.
 */
struct rb_buf *rb_service_name_sender(struct rb_core *core, const struct rb_msg *msg,
                                      struct rb_msg *ret_msg);
/** True for "_R_. ... .T": the answer of a responder whose latency is measured. */
bool rb_service_measured(struct rb_slice subject);
