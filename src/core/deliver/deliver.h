/* deliver.h - fan-out: delivers one message to the connections and shards with matching
 * subscriptions. */
#pragma once

#include "core/core.h"

/**
 * Delivers a message published in `account` on this shard: to local subscribers, one member of each
 * queue group, other shards, imports. True if a subscriber got it.
 */
bool rb_deliver_publish(struct rb_account *account, const struct rb_msg *msg);
/**
 * Delivers a message from another shard to every plain subscriber of this shard, and to one member
 * of each queue group named.
 */
void rb_deliver_mail(struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_slice *queues, uint32_t queue_count);
/**
 * Delivers a message from another server of the cluster to every plain subscriber of this node, and
 * to one member of each queue group named. `hint` is the route's.
 */
bool rb_deliver_routed(struct rb_account *account, const struct rb_msg *msg,
                       const struct rb_slice *queues, uint32_t queue_count,
                       struct rb_match_hint *hint);
/** The same as rb_deliver_publish and rb_deliver_mail, for a message with `trace`. */
bool rb_deliver_traced(struct rb_account *account, const struct rb_msg *msg);
void rb_deliver_traced_mail(struct rb_account *account, const struct rb_msg *msg,
                            const struct rb_slice *queues, uint32_t queue_count);
/** Removes `special` from deliveries under way: its owner may then free it. */
void rb_deliver_forget(struct rb_core *core, const struct rb_special *special);
/** Sends the 503 for a request without subscribers. */
void rb_deliver_no_responders(struct rb_conn *conn, struct rb_slice reply, struct rb_slice subject);
