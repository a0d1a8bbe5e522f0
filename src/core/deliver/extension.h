/* extension.h - requests to a JetStream that extends over leaf node links (docs/internals/leafnodes.md).
 *
 * Every server of a JetStream has to get every request. Routes and gateways carry it in its account. A
 * leaf node link may not exist for that account. So the server at which a request enters also sends it
 * through the system account, under the account's JetStream name (core/account/bindings.h).
 */
#pragma once

#include "core/deliver/service.h"

/** Subjects of the system account that only ringbus servers use. */
#define RB_TUNNEL_PREFIX "$NRG.RB."
#define RB_EXTENSION_SUBJECT_MAX 48
/* Only edges want the second, so a JetStream without edges sends neither. */
#define RB_EXTENSION_FROM_EDGES "API.UP"
#define RB_EXTENSION_FROM_HUB "API.DOWN"

/** Returns the subject with that `name` for the servers of this domain. */
struct rb_slice rb_extension_subject(const struct rb_core *core, const char *name,
                                     char out[RB_EXTENSION_SUBJECT_MAX]);
/** True for this server's cluster, and for those behind its gateways. */
bool rb_extension_is_near(const struct rb_core *core, struct rb_slice cluster);
/** True for a subject below "$JS.API." that only the servers with the stream subscribe to. */
bool rb_extension_is_direct(struct rb_slice subject);
/**
 * Sends a message that has entered the cluster here, if it is a request. If the account has no JetStream
 * name, refuses one that was not `delivered` in it. True: some server wants it, or it is refused.
 */
bool rb_extension_forward(struct rb_account *account, const struct rb_msg *msg, bool delivered);
/** Returns the JetStream name in a request that was sent so, and its cluster; empty: it is none. */
struct rb_slice rb_extension_source(const struct rb_msg *msg, struct rb_slice *ret_cluster);
/** Returns a subject of the system account on which an edge can answer to `reply`; empty: no memory. */
struct rb_slice rb_extension_await(struct rb_account *account, struct rb_slice reply,
                                   char out[RB_SERVICE_REPLY_MAX]);
/** rb_internal_take of those requests: gives them to this server's JetStream. */
bool rb_extension_take(struct rb_account *system, void *ctx, const struct rb_msg *msg);
