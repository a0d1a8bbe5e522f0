/* reserved.h - subjects at which the server itself listens. Clients must not name them as the
 * destination of an answer or delivery, because the server would then send requests and
 * acknowledgements there with its own rights.
 */
#pragma once

#include "ringbus/slice.h"

/** Of gateways between clusters: no client may publish there. */
bool rb_reserved_gateway(struct rb_slice subject);
/** No client may name it as reply subject: anything of JetStream, of service imports and of
 * gateways. */
bool rb_reserved_reply(struct rb_slice reply);
/** No stream or consumer may send there: as above, but of JetStream only what has an effect. */
bool rb_reserved_target(struct rb_slice subject);
/** Of JetStream, and with an effect: requests, acknowledgements, flow control, snapshots,
 * events. */
bool rb_reserved_js(struct rb_slice subject);
/** A request to JetStream: "$JS.API." or "$JS.<domain>.API.". */
bool rb_reserved_js_api(struct rb_slice subject);
/** A reply subject that JetStream makes: of a delivery, of flow control, or of a backup's chunk. */
bool rb_reserved_ack(struct rb_slice subject);
/** A server carries out what it gets there: requests to JetStream and to the system, acks, and raft's frames. */
bool rb_reserved_request(struct rb_slice subject);

#define RB_BATCH_SUFFIX RB_S(".$FI")
/** True for the reply subject of a message in a fast batch, whose last tokens describe the message. */
static inline bool rb_is_batch_reply(struct rb_slice reply)
{
    return reply.len > RB_BATCH_SUFFIX.len && rb_slice_ends(reply, RB_BATCH_SUFFIX);
}
